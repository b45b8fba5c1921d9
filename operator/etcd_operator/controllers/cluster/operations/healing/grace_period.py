"""Tracks how long a member has been unhealthy, and chooses a remediation.

A member that hangs is restarted after half of `spec.healing.replaceAfter`. It is replaced if that does not help.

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
from etcd_operator.controllers.cluster.operations.membership.data_loss import deleted_claim
from etcd_operator.controllers.cluster.operations.membership.leadership import have_moves_failed
from etcd_operator.controllers.cluster.operations.membership.learners import is_stuck_learner, join_timeout
from etcd_operator.controllers.cluster.operations.rollout.restart import is_unready_after_update
from etcd_operator.controllers.cluster.state.applied.quota import largest_database_bytes
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_been_ready, has_only_unready_sidecars
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.core.etcd.durations import time_for_data

#: How many times the timer is saved during `replaceAfter`, and the minimum interval between those writes.
CHECKPOINTS_PER_GRACE_PERIOD, MIN_CHECKPOINT_INTERVAL = 10, timedelta(seconds=2)
#: A checkpoint that is late by more than this counts as a gap in observation. A reconcile is scheduled for each
#: checkpoint, and takes about 4 s when members hang.
OBSERVATION_GAP = timedelta(seconds=8)
#: Problems that a replacement may fix. Only an unexplained exit is likely to be caused by the member's own data.
#: Other problems need the user's action, or have a known reason to wait.
REPLACEABLE_REASONS = {Reason.ETCD_EXITED}
#: After this time, a member that is still being defragmented counts as hung. The operator cannot tell slow from hung.
DEFRAGMENTATION_TIME_LIMIT = timedelta(hours=1)
#: How long a new etcd process may take to find the leader and to pass its readiness probe.
PROCESS_STARTUP = timedelta(seconds=15)
#: A process that started this recently may be about to become healthy, so it is neither restarted nor replaced.
STARTUP_GRACE_PERIOD = timedelta(seconds=60)
#: The longest wait before a stalled leader restarts, if it does not give up the leadership on request.
STALLED_LEADER_RESTART_DELAY = timedelta(seconds=10)


class Remediation(Enum):
    """The action to take on a member that stays unhealthy."""

    #: Replace it with a new member.
    REPLACE = "replace"
    #: Restart it on its existing data.
    RESTART = "restart"


@dataclass(frozen=True, kw_only=True, slots=True)
class UnhealthyPeriod:
    """A member's timer. `since` is its start, moved forward by each observation gap. `until` is the last checkpoint."""

    since: datetime
    until: datetime


def unhealthy_period(state: ClusterState, member: MemberState) -> UnhealthyPeriod | None:
    """Return the member's updated timer, or `None` if it is healthy or no remediation applies."""
    grace_period, now = state.observed.cluster.spec.healing.grace_period, state.observed.at
    if grace_period is None or member.list_entry is None or not state.applied.bootstrapped:
        return None
    if member.healthy and not is_stuck_learner(state, member):
        return None
    if member is state.membership.leader and not is_stalled(state, member):
        return None  # The other members follow it, even if the operator cannot reach it.
    previous = _recorded_period(state, member)
    if not state.membership.confirmed:
        return previous
    is_restarting = previous is not None and _is_starting_again(member)
    if not _is_not_ready(member) or (choose_remediation(state, member) is None and not is_restarting):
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

    A new process or pod always gets half of the grace period. A learner first gets the time to catch up, and a
    voter that may be busy with its data gets the time for that.
    """
    period, grace_period = unhealthy_period(state, member), state.observed.cluster.spec.healing.grace_period
    remediation = choose_remediation(state, member) if period and state.membership.confirmed else None
    if period is None or grace_period is None or remediation is None:
        return None
    delay, started_at = grace_period / 2, member.started_at(state.observed.at)
    if member.placement.is_unavailable:
        return period.since + grace_period
    if remediation is Remediation.RESTART and member is state.membership.leader and not have_moves_failed(state):
        return max(period.since, started_at or period.since) + min(delay, STALLED_LEADER_RESTART_DELAY)
    startup = join_timeout(state) if member.role == "Learner" else timedelta()
    times = [period.since + (delay if remediation is Remediation.RESTART else grace_period)]
    if started_at:
        times.append(started_at + STARTUP_GRACE_PERIOD)
    if member.role == "Voter" and _may_be_busy_with_data(state, member):
        times[0] += time_for_data(largest_database_bytes(state.observed))
    if remediation is Remediation.RESTART and started_at:
        times.append(started_at + startup + delay)
    if remediation is Remediation.REPLACE and member.active_pod:
        times.append(member.active_pod.created_at + startup + delay)
    return max(times)


def _may_be_busy_with_data(state: ClusterState, member: MemberState) -> bool:
    """Whether the member may be doing work that grows with the database.

    After loading, a member still applies the entries that it missed. A restored member compacts and hashes its keys.
    """
    pod, restored = member.active_pod, state.applied.restored
    is_starting = member.problem is None and pod is not None and not has_been_ready(pod)
    is_restored = restored is not None and restored.phase == "Starting"
    return member.is_loading or is_starting or is_restored or state.membership.is_catching_up(member)


def timer_deadlines(state: ClusterState) -> list[datetime]:
    """Return the times of the next checkpoint and of the remediation for each running timer. They may have passed."""
    grace_period = state.observed.cluster.spec.healing.grace_period
    deadlines: list[datetime] = []
    for member in state.membership.members:
        period, due_at = unhealthy_period(state, member), remediation_due_at(state, member)
        if grace_period is not None and period is not None and state.membership.confirmed:
            deadlines += filter(None, (period.until + _checkpoint_interval(grace_period), due_at))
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
    if member.placement.is_unavailable:
        return Remediation.REPLACE
    if state.membership.fences:
        return None  # A fence makes every pod unready, so unreadiness proves no failure.
    if member.defragmentation and not member.healthy:
        if state.observed.at - member.defragmentation.started_at < DEFRAGMENTATION_TIME_LIMIT:
            return None
        return Remediation.REPLACE if state.applied.in_memory else Remediation.RESTART
    if _is_expected_to_be_down(state, member):
        return None
    if is_unready_after_update(state, member) and not state.applied.in_memory:
        return Remediation.RESTART if _hangs_after_update(state, member) else None
    if _has_cause_outside_member(member):
        return None
    if _has_never_served(state, member):
        # No record lists the directory of such a member. Each replacement would leave one behind.
        return Remediation.RESTART if _runs_without_error(member) else None
    if _restart_may_help(state, member):
        return Remediation.RESTART
    if _replacement_could_join(state):
        return Remediation.REPLACE
    return None


def _is_expected_to_be_down(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is between two pods, or is a learner that still has time to catch up."""
    if member.pod is None or (member.role == "Learner" and not is_stuck_learner(state, member)):
        return True
    # If the node is known to be available, a new member would have to wait for the same pod.
    return member.pod.is_terminating and member.name in state.observed.placements


def _hangs_after_update(state: ClusterState, member: MemberState) -> bool:
    pod = member.active_pod
    has_started = pod is not None and pod.container("etcd").started
    return has_started and member.problem is None and not state.membership.is_catching_up(member)


def _has_cause_outside_member(member: MemberState) -> bool:
    """Whether the pod is unscheduled, or has a problem that a new process or data directory would have too."""
    return not member.node or (member.problem is not None and member.problem.reason not in REPLACEABLE_REASONS)


def _has_never_served(state: ClusterState, member: MemberState) -> bool:
    return member.role == "Learner" and state.applied.member_record(member.name).joining


def _runs_without_error(member: MemberState) -> bool:
    return member.problem is None and member.active_pod is not None


def _restart_may_help(state: ClusterState, member: MemberState) -> bool:
    """Whether the member hangs, has not been restarted yet, and would keep its data and its progress."""
    keeps_data = not state.applied.in_memory and not deleted_claim(state, member)
    is_lagging_voter = member.role == "Voter" and state.membership.is_catching_up(member)
    return _runs_without_error(member) and keeps_data and not is_lagging_voter and not _was_restarted(state, member)


def _replacement_could_join(state: ClusterState) -> bool:
    """Whether a new member could find its peers, which needs DNS."""
    return not state.observed.is_dns_failing


def _was_restarted(state: ClusterState, member: MemberState) -> bool:
    """Whether the member's pod was recreated since its timer began."""
    period = _recorded_period(state, member)
    return period is not None and member.pod is not None and member.pod.created_at >= period.since


def _is_starting_again(member: MemberState) -> bool:
    """Whether the member is between two pods, or joins again. Its timer must continue, or it would restart forever."""
    is_between_pods = member.active_pod is None or not member.active_pod.node
    return member.problem.transient if member.problem else is_between_pods or member.role == "Learner"


def is_stalled(state: ClusterState, member: MemberState) -> bool:
    """Whether etcd has run for a while, and fails both the operator's health check and the kubelet's probe.

    On an unreachable node, only the pod's condition changes, and not the status of its container.
    """
    pod, started_at = member.active_pod, member.started_at(state.observed.at)
    if member.healthy or pod is None or started_at is None or member.placement.is_unavailable:
        return False
    is_unready = not pod.is_ready and not pod.container("etcd").ready
    return is_unready and state.observed.at - started_at >= PROCESS_STARTUP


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
    ready = member.pod.condition("Ready")
    # A pod has no such condition until a kubelet starts it, for example while its volume is on a failed node.
    changed_at = ready.changed_at if ready.status else member.pod.created_at
    return changed_at is not None and max(member.pod.created_at, changed_at) <= moment
