"""Computes the Available condition, which reports whether clients can write."""

from datetime import timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.membership.data_loss import (
    describe_memory_data_loss,
    members_without_data,
)
from etcd_operator.controllers.cluster.operations.recovery.preconditions import describe_lost_writes, quorum_loss_advice
from etcd_operator.controllers.cluster.operations.restore.progress import cutover_delay_message, is_in_cutover
from etcd_operator.controllers.cluster.operations.rollout.restart import is_restarting
from etcd_operator.controllers.cluster.state.access_control import access_control_problem, are_clients_kept_out
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_only_unready_sidecars
from etcd_operator.controllers.cluster.state.fence import migration_fences, stale_fences
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.proxies import should_route_through_proxy
from etcd_operator.controllers.cluster.status.reports import Reports
from etcd_operator.core.kube.conditions import STALE_REASONS, ConditionState, find_condition
from etcd_operator.core.problem import sentences

#: How long members may take to start before the status reports a failure, unless they are loading data.
MEMBER_STARTUP_GRACE_PERIOD = timedelta(seconds=60)
CUTOVER_MESSAGE = "The members are restarting with the restored data."
_FENCED_MESSAGE = (
    "A migration has fenced the cluster, so it rejects writes and its pods are not ready. The data is intact. "
    "If this cluster is the migration's target, it accepts writes when the EtcdMigration ends. If it is the source, "
    "it keeps rejecting writes after a successful migration."
)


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
    """Whether the user has been told that clients have access. This only chooses the words of the next report."""
    status = state.observed.cluster.status
    available = find_condition(status.conditions, "Available")
    if available is None or (status.phase is None and available.reason in STALE_REASONS):
        return False
    return available.reason not in _REASONS_BEFORE_CLIENTS


def available_condition(state: ClusterState, reports: Reports) -> ConditionState:
    members = state.membership
    responding = sentences(
        f"{members.responding_count} of {len(members.members)} members respond.", members.start_delay
    )
    if state.problems and not state.initialized:
        return _unavailable(Reason.INVALID_SPEC, "The cluster is not created until the spec is corrected.")
    if (outage := reports.first(ReportKind.OUTAGE)) and members.quorum is not Quorum.HEALTHY:
        return _unavailable(outage.reason, outage.message)
    if not state.applied.bootstrapped:
        silent = ", ".join(member.name for member in members.members if member.report is None)
        waiting = f"Waiting for {silent}." if silent and members.responding_count else None
        access = "Clients get access when all members have joined."
        return _unavailable(Reason.BOOTSTRAPPING, responding, waiting, access)
    if members.quorum is Quorum.HEALTHY and are_clients_kept_out(state):
        return _closed_to_clients(state)
    if members.quorum is Quorum.HEALTHY and (missing := _describe_missing_access(state)):
        return _unavailable(Reason.CLIENT_ACCESS_MISSING if has_had_clients(state) else Reason.STARTING, missing)
    if is_in_cutover(state):
        reason = Reason.RESTORING if has_had_clients(state) else Reason.STARTING
        return _unavailable(reason, cutover_delay_message(state) or CUTOVER_MESSAGE, members.start_delay)
    if is_starting(state):
        return _unavailable(Reason.STARTING, "The members are starting on retained volumes.", responding)
    match members.quorum:
        case Quorum.HEALTHY:
            return _with_quorum(state, reports)
        case Quorum.LOST:
            return _without_quorum(state)
        case Quorum.UNKNOWN if all(member.is_defragmenting for member in members.members):
            return _unavailable(members.members[0].unhealthy_reason, members.unhealthy_message)
        case Quorum.UNKNOWN:
            message = f"The operator cannot determine whether clients can write. {members.unhealthy_message}"
            return ConditionState("Available", "Unknown", Reason.QUORUM_UNKNOWN, message)


def _unavailable(reason: str, *messages: str | None) -> ConditionState:
    return ConditionState("Available", "False", reason, sentences(*messages))


def _closed_to_clients(state: ClusterState) -> ConditionState:
    restored = state.applied.restored
    if not has_had_clients(state):
        reason = Reason.STARTING
    elif restored is not None and restored.phase == "Starting":
        reason = Reason.RESTORING
    else:
        reason = Reason.CLIENT_ACCESS_MISSING
    message = "The cluster has a quorum, but clients cannot connect until the operator has applied the users and roles."
    remedy = "Set spec.paused to false." if state.observed.cluster.spec.paused else access_control_problem(state)
    return _unavailable(reason, message, remedy)


def _with_quorum(state: ClusterState, reports: Reports) -> ConditionState:
    alarm = reports.first(ReportKind.WRITES_REJECTED)
    if alarm and state.membership.has_corruption_alarm:
        return _unavailable(alarm.reason, alarm.message)
    if migration_fences(state):
        return _unavailable(Reason.FENCED, _FENCED_MESSAGE)
    if stale_fences(state):
        message = (
            "The restored data contains a fence, which is an alarm that a migration raised to block writes. The "
            "cluster rejects writes until the operator disarms the alarm."
        )
        return _unavailable(Reason.RESTORING if has_had_clients(state) else Reason.STARTING, message)
    if alarm:
        return _unavailable(alarm.reason, alarm.message)
    if no_endpoints := _describe_missing_endpoints(state):
        return _unavailable(Reason.CLIENT_ACCESS_MISSING if has_had_clients(state) else Reason.STARTING, no_endpoints)
    members = state.membership
    leader = f"The leader is {members.leader.name}." if members.leader else "A leader election is in progress."
    message = f"{len(members.healthy)} of {members.voter_count} voters are healthy. {leader}"
    stopped = [member.name for member in members.voters if member.down and not _has_pending_pod(member)]
    if members.voter_count - len(stopped) < members.quorum_size:
        message = f"The cluster is about to lose its quorum. These voters are stopping: {', '.join(stopped)}."
    return ConditionState("Available", "True", Reason.QUORUM_HEALTHY, message)


def _without_quorum(state: ClusterState) -> ConditionState:
    members, recovery = state.membership, state.applied.recovery
    if loss := describe_memory_data_loss(state):
        is_all_data_lost = len(members_without_data(state)) == len(members.voters)
        return _unavailable(Reason.DATA_LOST if is_all_data_lost else Reason.QUORUM_LOST, loss)
    if recovery and state.is_active(OperationName.RECOVERY):
        message = f"Recovering the cluster from member {recovery.member}."
        return _unavailable(Reason.QUORUM_LOST, message, describe_lost_writes(recovery))
    if _is_only_member_restarting(state):
        message = "The only member is restarting as planned. Requests fail until it is back."
        return _unavailable(Reason.QUORUM_LOST, message, members.start_delay)
    message = f"The quorum is lost. Writes require {members.quorum_size} of {members.voter_count} voters."
    return _unavailable(Reason.QUORUM_LOST, message, members.unhealthy_message, quorum_loss_advice(state))


def _is_only_member_restarting(state: ClusterState) -> bool:
    """Whether a planned restart of the only member explains the outage. The time limit also covers a missing pod."""
    members = state.membership.members
    if len(members) != 1 or not is_outage_planned(state, members[0]):
        return False
    previous = find_condition(state.observed.cluster.status.conditions, "Available")
    if previous is None or previous.status != "False":
        return True
    return state.observed.at - previous.last_transition_time < _start_timeout(state, *members)


def is_outage_planned(state: ClusterState, member: MemberState) -> bool:
    """Whether the member is unavailable because of a defragmentation or a rolling restart, and not for too long."""
    if member.is_defragmenting:
        return not member.is_defragmentation_slow(state.observed.at)
    if not is_restarting(state, member) or member.lasting_problem or _is_reported_unhealthy(state, member):
        return False
    pod = member.pod
    return pod is None or state.observed.at - (pod.deleted_at or pod.created_at) < _start_timeout(state, member)


def _start_timeout(state: ClusterState, *members: MemberState) -> timedelta:
    return MEMBER_STARTUP_GRACE_PERIOD + state.extra_start_time(*members)


def _is_reported_unhealthy(state: ClusterState, member: MemberState) -> bool:
    """Whether the status already reports the member as unhealthy. If so, it stays reported through a restart."""
    status = state.observed.cluster.status
    is_degraded = any(condition.reason == Reason.MEMBERS_UNHEALTHY for condition in status.conditions)
    return is_degraded and any(reported.name == member.name and not reported.healthy for reported in status.members)


def _has_pending_pod(member: MemberState) -> bool:
    """Whether the pod is starting. etcd can join a quorum before the kubelet reports its container as running."""
    pod = member.pod
    return pod is not None and not pod.is_terminating and pod.phase == "Pending"


def is_starting(state: ClusterState) -> bool:
    """Whether the members are starting on retained volumes within the grace period, before clients have had access."""
    if has_had_clients(state) or state.membership.quorum is Quorum.HEALTHY:
        return False
    stateful_set = state.observed.stateful_set
    timeout = _start_timeout(state, *state.membership.members)
    return stateful_set is None or stateful_set.age(state.observed.at) < timeout


def _describe_missing_access(state: ClusterState) -> str | None:
    names = state.applied.names
    missing = []
    if names.client_service not in state.observed.objects.services:
        missing.append(f"Service {names.client_service}")
    if names.client_access not in state.observed.objects.secrets:
        missing.append(f"Secret {names.client_access}")
    if not missing:
        return None
    message = (
        f"The cluster has a quorum, but clients cannot connect until the operator creates {' and '.join(missing)}."
    )
    return f"{message} Set spec.paused to false." if state.observed.cluster.spec.paused else message


def _describe_missing_endpoints(state: ClusterState) -> str | None:
    """Explain that sidecars keep all members out of the client Service. A proxy does not need ready pods."""
    members = state.membership.members
    affected = [member for member in members if member.pod and has_only_unready_sidecars(member.pod)]
    if not affected or any(member.is_pod_ready for member in members) or should_route_through_proxy(state):
        return None
    prefix = f"The cluster has a quorum, but Service {state.applied.names.client_service} has no endpoint."
    return sentences(prefix, *(member.unready_message for member in affected), "Correct spec.podTemplate.")
