"""Tells an outage that is expected, such as a first start or a planned restart, from a failure.

The answers only choose the reasons and messages of conditions and events. No rule uses them.
"""

from datetime import timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.rollout.restart import is_restarting
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.core.kube.conditions import STALE_REASONS, find_condition

#: How long members may take to start before the status reports a failure, unless they are loading data.
MEMBER_STARTUP_GRACE_PERIOD = timedelta(seconds=60)

#: Reasons of the Available condition that mean that clients have never had access.
_REASONS_BEFORE_CLIENTS = {
    Reason.BOOTSTRAPPING,
    Reason.STARTING,
    Reason.INVALID_SPEC,
    Reason.COPIED_DATA,
    Reason.NAME_CONFLICT,
    Reason.RECORD_UNREADABLE,
    Reason.UNEXPECTED_DATA,
}


def has_had_clients(state: ClusterState) -> bool:
    """Whether the user has been told that clients have access."""
    status = state.observed.cluster.status
    available = find_condition(status.conditions, "Available")
    if available is None or (status.phase is None and available.reason in STALE_REASONS):
        return False
    return available.reason not in _REASONS_BEFORE_CLIENTS


def is_starting(state: ClusterState) -> bool:
    """Whether the members are starting on retained volumes within the grace period, before clients have had access."""
    if has_had_clients(state) or state.membership.quorum is Quorum.HEALTHY:
        return False
    stateful_set = state.observed.stateful_set
    timeout = _start_timeout(state, *state.membership.members)
    return stateful_set is None or stateful_set.age(state.observed.at) < timeout


def is_outage_planned(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is unavailable because of a defragmentation or a rolling restart, and not for too long."""
    if member.is_defragmenting:
        return not member.is_defragmentation_slow(state.observed.at)
    if not is_restarting(state, member) or member.lasting_problem or _is_reported_unhealthy(state, member):
        return False
    pod = member.pod
    return pod is None or state.observed.at - (pod.deleted_at or pod.created_at) < _start_timeout(state, member)


def is_first_start(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is starting for the first time on its data, and not for too long.

    The members of a new or restored cluster do not start at the same instant. A new learner exits if it starts before
    its peers can be resolved or reached, and the kubelet retries.
    """
    status, pod = state.observed.cluster.status, member.pod
    was_healthy = any(reported.name == member.name and reported.healthy for reported in status.members)
    if pod is None or pod.is_ready or was_healthy or _is_reported_unhealthy(state, member):
        return False
    if member.role == "Learner":
        is_expected = member.unhealthy_reason == Reason.PEERS_UNREACHABLE
    else:
        is_expected = status.phase in ("Creating", "Restoring") and not member.lasting_problem
    return is_expected and pod.age(state.observed.at) < _start_timeout(state, member)


def is_only_member_restarting(state: ClusterState) -> bool:
    """Whether a planned restart of the only member explains the outage. The time limit also covers a missing pod."""
    members = state.membership.members
    if len(members) != 1 or not is_outage_planned(state, members[0]):
        return False
    previous = find_condition(state.observed.cluster.status.conditions, "Available")
    if previous is None or previous.status != "False":
        return True
    return state.observed.at - previous.last_transition_time < _start_timeout(state, *members)


def _start_timeout(state: ClusterState, *members: MemberState) -> timedelta:
    return MEMBER_STARTUP_GRACE_PERIOD + state.extra_start_time(*members)


def _is_reported_unhealthy(state: ClusterState, member: MemberState) -> bool:
    """Whether the status already reports the member as unhealthy. If so, it stays reported through a restart."""
    status = state.observed.cluster.status
    is_degraded = any(condition.reason == Reason.MEMBERS_UNHEALTHY for condition in status.conditions)
    return is_degraded and any(reported.name == member.name and not reported.healthy for reported in status.members)
