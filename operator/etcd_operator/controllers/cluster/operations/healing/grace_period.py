"""Tracks how long a member has been unhealthy, and chooses a remediation.

The timer is stored in the status, so it survives operator restarts. Each save of the timer is called a checkpoint. The
timer advances only while a quorum responds and Kubernetes also reports the member as not ready, because a member that
the operator cannot reach may still be working.

If a checkpoint is late, the operator did not observe the member for a while. Such a gap counts as only one checkpoint
interval if Kubernetes confirms that the member was not ready throughout the gap. Otherwise the timer restarts.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.gates import Action, find_blocker
from etcd_operator.controllers.cluster.operations.rollout.restart import is_unready_after_update
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_only_unready_sidecars
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import UNAVAILABLE_NODE_STATES

#: How many times the timer is saved during `replaceAfter`, and the minimum interval between those writes.
CHECKPOINTS_PER_GRACE_PERIOD, MIN_CHECKPOINT_INTERVAL = 10, timedelta(seconds=2)
#: A checkpoint that is late by more than this counts as a gap in observation. A reconcile is scheduled for each
#: checkpoint, and takes about 4 s when members hang.
OBSERVATION_GAP = timedelta(seconds=8)
#: Problems that a replacement may fix. Only an unexplained exit is likely to be caused by the member's own data.
#: Other problems need the user's action, or have a known reason to wait.
REPLACEABLE_REASONS = {Reason.ETCD_EXITED}
#: After this time, a member that is still in maintenance counts as hung. The operator cannot tell slow from hung.
MAX_MAINTENANCE = timedelta(hours=1)


class Remediation(Enum):
    """The action to take on a member that stays unhealthy."""

    #: Replace it with a new member.
    REPLACE = "replace"
    #: Restart it on its existing data. Used during a rollout, when a replacement would run the same new spec, and
    #: to abort a member's maintenance.
    RESTART = "restart"


@dataclass(frozen=True, kw_only=True, slots=True)
class UnhealthyPeriod:
    """A member's timer. `since` is its start, moved forward by each observation gap. `until` is the last checkpoint."""

    since: datetime
    until: datetime


def unhealthy_period(state: ClusterState, member: MemberState) -> UnhealthyPeriod | None:
    """Return the member's updated timer, or `None` if it is healthy or no remediation applies."""
    grace_period, now = state.observed.cluster.spec.healing.grace_period, state.observed.at
    if grace_period is None or member.healthy or member.list_entry is None or not state.applied.bootstrapped:
        return None
    if member is state.membership.leader:
        return None  # The other members follow it, even if the operator cannot reach it.
    previous = _recorded_period(state, member)
    if not state.membership.confirmed:
        return previous
    if not _is_not_ready(member) or choose_remediation(state, member) is None:
        return None
    if previous is None or previous.until > now:
        return UnhealthyPeriod(since=now, until=now)
    elapsed, interval = now - previous.until, _checkpoint_interval(grace_period)
    if elapsed < interval:
        return previous
    if elapsed < interval + OBSERVATION_GAP:
        return UnhealthyPeriod(since=previous.since, until=now)
    stayed_unready = _was_not_ready_since(member, previous.until)
    # If members hang in hundreds of clusters, every checkpoint is late. The timer must advance in that case too.
    return UnhealthyPeriod(since=previous.since + elapsed - interval if stayed_unready else now, until=now)


def unhealthy_duration(state: ClusterState, member: MemberState) -> timedelta:
    """Return how long the member has been observed as continuously unhealthy."""
    period = unhealthy_period(state, member)
    return state.observed.at - period.since if period else timedelta(0)


def remediation_due_at(state: ClusterState, member: MemberState) -> datetime | None:
    """Return when the member is remediated unless it recovers, or `None` if no remediation applies.

    If the remediation is a restart, the grace period begins again each time the etcd process starts.
    """
    period, grace_period = unhealthy_period(state, member), state.observed.cluster.spec.healing.grace_period
    if period is None or grace_period is None or not state.membership.confirmed:
        return None
    is_restart = choose_remediation(state, member) is Remediation.RESTART
    started_at = member.started_at(state.observed.at) if is_restart else None
    return max(period.since, started_at or period.since) + grace_period


def timer_deadlines(state: ClusterState) -> list[datetime]:
    """Return the times of the next checkpoint and of the remediation for each running timer. They may have passed."""
    grace_period = state.observed.cluster.spec.healing.grace_period
    deadlines = []
    for member in state.membership.members:
        period, due_at = unhealthy_period(state, member), remediation_due_at(state, member)
        if grace_period is not None and period is not None and due_at is not None:
            deadlines += [period.until + _checkpoint_interval(grace_period), due_at]
    return deadlines


def _checkpoint_interval(grace_period: timedelta) -> timedelta:
    return max(MIN_CHECKPOINT_INTERVAL, grace_period / CHECKPOINTS_PER_GRACE_PERIOD)


def choose_remediation(state: ClusterState, member: MemberState) -> Remediation | None:
    """Return the action that may fix the member, or `None` if nothing is wrong or the user must act.

    If the node is unavailable, a replacement runs on another node. Otherwise the replacement has the same node, image
    and settings, so it fixes only problems with the old process or data directory.
    """
    if member.foreign or find_blocker(state, Action.HEAL_MEMBER):
        return None
    if state.membership.fences and not member.placement.is_unavailable:
        # A fence makes every pod unready, so unreadiness proves no failure.
        return None
    if member.placement.is_unavailable:
        return Remediation.REPLACE
    if member.maintenance and not member.healthy:
        if state.observed.at - member.maintenance.started_at < MAX_MAINTENANCE:
            return None
        return Remediation.REPLACE if state.applied.in_memory else Remediation.RESTART
    if member.role == "Learner" or member.pod is None:
        return None
    if member.pod.is_terminating and member.name in state.observed.placements:
        return None  # The node is available, so the pod terminates eventually.
    if is_unready_after_update(state, member) and not state.applied.in_memory:
        hangs = member.problem is None and member.pod.container("etcd").started and not member.pod.is_terminating
        return Remediation.RESTART if hangs and not _is_catching_up(state, member) else None
    replaceable = member.pod.node and (member.problem is None or member.problem.reason in REPLACEABLE_REASONS)
    return Remediation.REPLACE if replaceable else None


def _is_catching_up(state: ClusterState, member: MemberState) -> bool:
    """Whether the member has a leader but lags. It may be receiving a snapshot, which a restart would interrupt."""
    report = member.report
    return report is not None and report.leader_id != 0 and not state.membership.is_caught_up(member)


def describe_unavailable_node(member: MemberState) -> str | None:
    """Describe the member's unavailable node, or return `None` if there is none."""
    placement = member.placement
    if placement.pod_node_state in UNAVAILABLE_NODE_STATES:
        return f"Its node {member.node} is {placement.pod_node_state.value}."
    if placement.volume_node_state in UNAVAILABLE_NODE_STATES:
        return f"Its volume is on {placement.volume_nodes}, which is {placement.volume_node_state.value}."
    return None


def _recorded_period(state: ClusterState, member: MemberState) -> UnhealthyPeriod | None:
    """Return the timer in the status, or `None` if there is none for this member ID."""
    for status in state.observed.cluster.status.members:
        is_same_member = status.name == member.name and status.id == member.member_id
        if is_same_member and status.unhealthy_since and status.last_unhealthy_time:
            return UnhealthyPeriod(since=status.unhealthy_since, until=status.last_unhealthy_time)
    return None


def _is_not_ready(member: MemberState) -> bool:
    """Whether Kubernetes reports etcd itself as not ready, or its node as unavailable."""
    if member.pod is None or member.pod.is_terminating or member.placement.is_unavailable:
        return True
    return not member.pod.is_ready and not has_only_unready_sidecars(member.pod)


def _was_not_ready_since(member: MemberState, moment: datetime) -> bool:
    """Whether the pod already existed at `moment`, and its readiness has not changed since."""
    if member.pod is None:
        return False
    changed_at = member.pod.condition("Ready").changed_at
    return changed_at is not None and max(member.pod.created_at, changed_at) <= moment
