"""Tracks how long a member has been unhealthy, and chooses a remediation.

The timer is stored in the status, so it survives operator restarts. Unknown is not down: the timer advances only while
a quorum responds and Kubernetes also reports the member as not ready. A gap in observation counts as one checkpoint
interval. The timer restarts unless Kubernetes confirms that the member was not ready throughout the gap.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

from etcd_operator.api import MemberStatus
from etcd_operator.controllers.cluster.plan.membership.changes import is_caught_up
from etcd_operator.controllers.cluster.plan.rollout import runs_what_is_new
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import etcd_container, is_unready_for_others, ready_changed
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import AWAY
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.views import is_ready

#: How many times the timer is saved during `replaceAfter`, and the minimum interval between those writes.
STEP, SHORTEST_STEP = 10, timedelta(seconds=2)
#: A degraded cluster is reconciled at least every 4 s, and a reconcile takes about as long when members hang.
#: A longer interval is a gap in observation.
BREAK = timedelta(seconds=8)
#: Problems that a replacement may fix. Only an unexplained exit is likely to be caused by the member's own data.
#: Other problems need the user's action, or have a known reason to wait.
CURABLE = {"EtcdExited"}


class Cure(Enum):
    """The action to take on a member that stays unhealthy."""

    #: Replace it with a new member.
    REPLACE = "replace"
    #: Restart it on its existing data. Used during a rollout, when a replacement would run the same new spec.
    RESTART = "restart"


@dataclass(frozen=True, kw_only=True, slots=True)
class Unwell:
    """A member's timer. `since` is its start, moved forward by each observation gap. `until` is the last checkpoint."""

    since: datetime
    until: datetime


def unwell(state: ClusterState, member: MemberState) -> Unwell | None:
    """Return the member's updated timer, or `None` if it is healthy or no remediation applies."""
    grace_period, now = state.observed.cluster.spec.healing.patience, state.observed.at
    if grace_period is None or member.healthy or member.listed is None or not state.desired.bootstrapped:
        return None
    if member is state.membership.leader:
        return None  # The other members follow it, even if the operator cannot reach it.
    previous = _standing(state, member)
    if not state.membership.confirmed:
        return previous
    if not _is_not_ready(state, member) or cure(state, member) is None:
        return None
    if previous is None or previous.until > now:
        return Unwell(since=now, until=now)
    elapsed, interval = now - previous.until, max(SHORTEST_STEP, grace_period / STEP)
    if elapsed < interval:
        return previous
    if elapsed < interval + BREAK:
        return Unwell(since=previous.since, until=now)
    stayed_unready = _was_not_ready_since(member, previous.until)
    # With hung members in hundreds of clusters, every interval is a gap. The timer must still advance.
    return Unwell(since=previous.since + elapsed - interval if stayed_unready else now, until=now)


def unwell_for(state: ClusterState, member: MemberState) -> timedelta:
    """Return how long the member has been observed as continuously unhealthy."""
    period = unwell(state, member)
    return state.observed.at - period.since if period else timedelta(0)


def cure_due(state: ClusterState, member: MemberState) -> datetime | None:
    """Return when the member is remediated unless it recovers, or `None` if no remediation applies.

    A restarted process gets the full grace period again.
    """
    period, grace_period = unwell(state, member), state.observed.cluster.spec.healing.patience
    if period is None or grace_period is None or not state.membership.confirmed:
        return None
    started_at = _running_since(member) if cure(state, member) is Cure.RESTART else None
    return max(period.since, started_at or period.since) + grace_period


def cure(state: ClusterState, member: MemberState) -> Cure | None:
    """Return the action that may fix the member, or `None` if nothing is wrong or the user must act.

    If the node is unavailable, a replacement runs on another node. Otherwise it has the same node, image and settings,
    so it fixes only problems with the old process or data directory.
    """
    if state.observed.cluster.spec.paused or member.foreign or state.membership.alarmed:
        return None
    if is_cut_off(state, member):
        return Cure.REPLACE
    if member.name in state.observed.defragmented:
        return None  # A member does not respond during defragmentation.
    if member.role == "Learner" or member.pod is None:
        return None
    if is_terminating(member.pod) and member.name in state.observed.places:
        return None  # The node is available, so the pod terminates eventually.
    if runs_what_is_new(state, member) and not state.desired.in_memory:
        hangs = member.problem is None and etcd_container(member.pod).get("started") and not is_terminating(member.pod)
        return Cure.RESTART if hangs and not _catches_up(state, member) else None
    replaceable = "nodeName" in member.pod["spec"] and (member.problem is None or member.problem.reason in CURABLE)
    return Cure.REPLACE if replaceable else None


def _catches_up(state: ClusterState, member: MemberState) -> bool:
    """Whether the member has a leader but lags. It may be receiving a snapshot, which a restart would interrupt."""
    report = member.answer.status if member.answer else None
    return report is not None and report.leader_id != 0 and not is_caught_up(state, member)


def is_cut_off(state: ClusterState, member: MemberState) -> bool:
    """Whether no available node can mount the member's volume, or its pod's node is unavailable."""
    placement = state.observed.places.get(member.name)
    return placement is not None and not AWAY.isdisjoint({placement.home, placement.node})


def whereabouts(state: ClusterState, member: MemberState) -> str:
    """Return a message suffix that names the member's unavailable node, or "" if there is none."""
    placement = state.observed.places.get(member.name)
    if placement is not None and placement.node in AWAY:
        return f"; its node {member.node} is {placement.node.value}"
    return (
        f"; its volume is on {placement.homes}, which is {placement.home.value}"
        if placement and placement.home in AWAY
        else ""
    )


def has_just_started(member: MemberState, now: datetime, within: timedelta) -> bool:
    """Whether the etcd container started less than `within` ago, and so may be about to become healthy."""
    started_at = _running_since(member)
    return started_at is not None and now - started_at < within


def _running_since(member: MemberState) -> datetime | None:
    running = etcd_container(member.pod).get("state", {}).get("running") if member.pod else None
    return datetime.fromisoformat(running["startedAt"]) if running else None


def _standing(state: ClusterState, member: MemberState) -> Unwell | None:
    """Return the timer in the status, or `None` if there is none for this member ID."""
    status: MemberStatus | None = next(
        (entry for entry in state.observed.cluster.status.members if entry.name == member.name), None
    )
    if status is None or status.unwell_since is None or status.unwell_until is None or member.listed is None:
        return None
    return (
        Unwell(since=status.unwell_since, until=status.unwell_until) if status.id == hex_id(member.listed.id) else None
    )


def _is_not_ready(state: ClusterState, member: MemberState) -> bool:
    """Whether Kubernetes reports etcd itself as not ready, or its node as unavailable."""
    if member.pod is None or is_terminating(member.pod) or is_cut_off(state, member):
        return True
    return not is_ready(member.pod) and not is_unready_for_others(member.pod)


def _was_not_ready_since(member: MemberState, moment: datetime) -> bool:
    """Whether the pod already existed at `moment`, and its readiness has not changed since."""
    pod = member.pod or {}
    created_at, changed_at = pod.get("metadata", {}).get("creationTimestamp"), ready_changed(pod)
    return (
        created_at is not None
        and changed_at is not None
        and max(datetime.fromisoformat(created_at), changed_at) <= moment
    )
