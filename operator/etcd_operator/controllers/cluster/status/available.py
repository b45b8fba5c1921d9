"""Computes the Available condition, which reports whether clients can write.

`_with_quorum` and `_without_quorum` list the possible causes of an outage, and the first one that applies is reported.
Each `_check` function returns the condition for its cause, or `None`.
"""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.membership.data_loss import (
    describe_memory_data_loss,
    members_without_data,
)
from etcd_operator.controllers.cluster.operations.recovery.preconditions import describe_lost_writes, quorum_loss_advice
from etcd_operator.controllers.cluster.operations.restore.progress import cutover_delay_message, is_in_cutover
from etcd_operator.controllers.cluster.state.access_control import access_control_problem, are_clients_kept_out
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_only_unready_sidecars
from etcd_operator.controllers.cluster.state.failures import (
    describe_failures,
    summarize_failures,
    voters_that_broke_quorum,
)
from etcd_operator.controllers.cluster.state.fence import migration_fences, stale_fences
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.proxies import should_route_through_proxy
from etcd_operator.controllers.cluster.status.expected_outages import (
    has_had_clients,
    is_only_member_restarting,
    is_starting,
)
from etcd_operator.controllers.cluster.status.reports import Reports
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.problem import sentences

_CUTOVER_MESSAGE = "The members are restarting with the restored data."
_FENCED_MESSAGE = (
    "A migration has fenced the cluster, so it rejects writes. The data is intact. Run 'kubectl get etcdmigrations -A' "
    "in the Kubernetes cluster of the migration's target. If no migration is running, see Fenced in the "
    "troubleshooting guide."
)
_STALE_FENCE_MESSAGE = (
    "The restored data contains a fence, which is an alarm that a migration raised to block writes. The "
    "cluster rejects writes until the operator disarms the alarm."
)
_UNPAUSE_ADVICE = "Set spec.paused to false."


def available_condition(state: ClusterState, reports: Reports) -> ConditionState:
    """Return whether clients can write, and why not."""
    if state.problems and not state.initialized:
        return _unavailable(Reason.INVALID_SPEC, "The cluster is not created until the spec is corrected.")
    if state.membership.quorum is Quorum.HEALTHY:
        return _with_quorum(state, reports)
    return _without_quorum(state, reports)


def _with_quorum(state: ClusterState, reports: Reports) -> ConditionState:
    return (
        _check_bootstrap(state)
        or _check_access_control(state)
        or _check_client_objects(state)
        or _check_cutover(state)
        or _check_alarms(state, reports)
        or _check_endpoints(state)
        or _available(state)
    )


def _without_quorum(state: ClusterState, reports: Reports) -> ConditionState:
    """Explain a quorum that is lost or unknown."""
    return (
        _check_operations(reports)
        or _check_bootstrap(state)
        or _check_cutover(state)
        or _check_start(state)
        or _check_quorum_loss(state)
        or _check_defragmentation(state)
        or _unknown(state)
    )


def _check_operations(reports: Reports) -> ConditionState | None:
    """An operation, such as a hibernation, has stopped the members."""
    outage = reports.first(ReportKind.OUTAGE)
    return _unavailable(outage.reason, outage.message) if outage else None


def _check_bootstrap(state: ClusterState) -> ConditionState | None:
    """The members of a new cluster have not all joined."""
    if state.applied.bootstrapped:
        return None
    members = state.membership
    silent = ", ".join(member.name for member in members.members if member.report is None)
    waiting = f"Waiting for {silent}." if silent and members.responding_count else None
    access = "Clients get access when all members have joined."
    return _unavailable(Reason.BOOTSTRAPPING, _describe_responses(state), waiting, access)


def _check_access_control(state: ClusterState) -> ConditionState | None:
    """The operator keeps clients out until etcd has its users and roles."""
    if not are_clients_kept_out(state):
        return None
    restored = state.applied.restored
    is_restoring = restored is not None and restored.phase == "Starting"
    reason = Reason.RESTORING if is_restoring else Reason.CLIENT_ACCESS_MISSING
    message = "The cluster has a quorum, but clients cannot connect until the operator has applied the users and roles."
    advice = _UNPAUSE_ADVICE if state.observed.cluster.spec.paused else access_control_problem(state)
    return _unavailable(_reason_or_starting(state, reason), message, advice)


def _check_client_objects(state: ClusterState) -> ConditionState | None:
    """The clients' Service or Secret is missing."""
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
    advice = _UNPAUSE_ADVICE if state.observed.cluster.spec.paused else None
    return _unavailable(_reason_or_starting(state, Reason.CLIENT_ACCESS_MISSING), message, advice)


def _check_cutover(state: ClusterState) -> ConditionState | None:
    """The members are switching to restored data."""
    if not is_in_cutover(state):
        return None
    message = cutover_delay_message(state) or _CUTOVER_MESSAGE
    return _unavailable(_reason_or_starting(state, Reason.RESTORING), message, state.membership.start_delay)


def _check_alarms(state: ClusterState, reports: Reports) -> ConditionState | None:
    """An alarm makes etcd reject writes. Corruption comes first, then a fence, then a lack of space."""
    alarm = reports.first(ReportKind.WRITES_REJECTED)
    if alarm and state.membership.has_corruption_alarm:
        return _unavailable(alarm.reason, alarm.message)
    if migration_fences(state):
        return _unavailable(Reason.FENCED, _FENCED_MESSAGE)
    if stale_fences(state):
        return _unavailable(_reason_or_starting(state, Reason.RESTORING), _STALE_FENCE_MESSAGE)
    return _unavailable(alarm.reason, alarm.message) if alarm else None


def _check_endpoints(state: ClusterState) -> ConditionState | None:
    """Sidecars keep all members out of the client Service. A proxy does not need ready pods."""
    members = state.membership.members
    affected = [member for member in members if member.pod and has_only_unready_sidecars(member.pod)]
    if not affected or any(member.is_pod_ready for member in members) or should_route_through_proxy(state):
        return None
    return _unavailable(
        _reason_or_starting(state, Reason.CLIENT_ACCESS_MISSING),
        f"The cluster has a quorum, but Service {state.applied.names.client_service} has no endpoint.",
        *(member.unready_message for member in affected),
        "Correct spec.podTemplate.",
    )


def _check_start(state: ClusterState) -> ConditionState | None:
    """A new EtcdCluster has adopted volumes, and its members still have time to start."""
    if not is_starting(state):
        return None
    return _unavailable(Reason.STARTING, "The members are starting on retained volumes.", _describe_responses(state))


def _check_quorum_loss(state: ClusterState) -> ConditionState | None:
    """Too many voters are known to be down."""
    if state.membership.quorum is not Quorum.LOST:
        return None
    members, recovery = state.membership, state.applied.recovery
    if loss := describe_memory_data_loss(state):
        is_all_data_lost = len(members_without_data(state)) == len(members.voters)
        return _unavailable(Reason.DATA_LOST if is_all_data_lost else Reason.QUORUM_LOST, loss)
    if recovery and state.is_active(OperationName.RECOVERY):
        message = f"Recovering the cluster from member {recovery.member}."
        return _unavailable(Reason.QUORUM_LOST, message, describe_lost_writes(recovery))
    if is_only_member_restarting(state):
        message = "The only member is restarting as planned. Requests fail until it is back."
        return _unavailable(Reason.QUORUM_LOST, message, members.start_delay)
    without_volume = [voter.name for voter in members.voters if voter.claim is None and not state.applied.in_memory]
    message = f"Quorum lost: {summarize_failures(voters_that_broke_quorum(members), without_volume)}."
    return _unavailable(Reason.QUORUM_LOST, message, quorum_loss_advice(state))


def _check_defragmentation(state: ClusterState) -> ConditionState | None:
    """The only member does not respond because it is being defragmented."""
    members = state.membership
    if not all(member.is_defragmenting for member in members.members):
        return None
    return _unavailable(members.members[0].unhealthy_reason, describe_failures(members.unhealthy))


def _available(state: ClusterState) -> ConditionState:
    members = state.membership
    leader = f"The leader is {members.leader.name}." if members.leader else "A leader election is in progress."
    message = f"{len(members.healthy)} of {members.voter_count} voters are healthy. {leader}"
    stopped = [member.name for member in members.voters if member.down and not _has_pending_pod(member)]
    if members.voter_count - len(stopped) < members.quorum_size:
        message = f"The cluster is about to lose its quorum. These voters are stopping: {', '.join(stopped)}."
    return ConditionState("Available", "True", Reason.QUORUM_HEALTHY, message)


def _unknown(state: ClusterState) -> ConditionState:
    failures = describe_failures(state.membership.unhealthy)
    message = sentences("The operator cannot determine whether clients can write.", failures)
    return ConditionState("Available", "Unknown", Reason.QUORUM_UNKNOWN, message)


def _unavailable(reason: str, *messages: str | None) -> ConditionState:
    return ConditionState("Available", "False", reason, sentences(*messages))


def _reason_or_starting(state: ClusterState, reason: Reason) -> Reason:
    """Until clients have had access, an obstacle is part of the start and not an outage."""
    return reason if has_had_clients(state) else Reason.STARTING


def _describe_responses(state: ClusterState) -> str:
    members = state.membership
    return sentences(f"{members.responding_count} of {len(members.members)} members respond.", members.start_delay)


def _has_pending_pod(member: MemberState) -> bool:
    """Whether the pod is starting. etcd can join a quorum before the kubelet reports its container as running."""
    pod = member.pod
    return pod is not None and not pod.is_terminating and pod.phase == "Pending"
