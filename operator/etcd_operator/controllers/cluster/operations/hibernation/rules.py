"""Stops all pods of a cluster, and starts them again on the same volumes.

Each state is recorded on the ConfigMap and the StatefulSet before its work begins:

- Hibernated: The StatefulSet has no replicas, and the proxy has no Deployment. Only the rules that need no member run.
  Certificates are therefore still renewed. Once this state is recorded, `hibernation_blocker` is not checked again.
- Resuming: The members start with the spec that they had. A member is not replaced for being slow, and a missing quorum
  is not reported as lost yet. The state ends when the members are healthy, or at the latest after
  `state.applied.cluster.RESUME_GRACE_PERIOD`.

Hibernation sends no request to etcd. For the members, it is the same as a restart of all pods.
"""

from dataclasses import replace

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.shutdown import record_applied_state
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.gates import Action, Blocker, Need, OperationName, find_blocker
from etcd_operator.controllers.cluster.operations.membership.data_loss import deleted_claim
from etcd_operator.controllers.cluster.operations.recovery.preconditions import missing_data_reason
from etcd_operator.controllers.cluster.resources.records import Hibernation
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fence import describe_lifting, migration_fences
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem, list_names, sentences

_FORCE_HINT = "To hibernate anyway, set spec.hibernation.allowDisruption to true."
#: The operations that restart members. No member restarts while the cluster has a fence.
_OPERATIONS_STOPPED_BY_FENCE = (OperationName.CA_ROTATION, OperationName.DOWNGRADE, OperationName.RESTART)


def hibernate(state: ClusterState) -> Plan | None:
    """Record the hibernation. This rule runs after all rules that change members or their records."""
    if not _is_requested(state) or hibernation_blocker(state):
        return None
    reason = "Stopping all pods because spec.hibernation.enabled is true."
    return _record(state, Hibernation(phase="Hibernated"), reason)


def resume(state: ClusterState) -> Plan | None:
    """Advance a resume: enter the state Resuming, start its grace period, or leave the state early."""
    record, observed = state.applied.hibernation, state.observed
    if record is None:
        return None
    if record.phase == "Hibernated":
        if observed.cluster.spec.hibernation.enabled:
            return None
        resuming = Hibernation(phase="Resuming") if state.applied.bootstrapped else None
        return _record(state, resuming, "Starting the members because spec.hibernation.enabled is false.")
    if state.membership.confirmed and not state.membership.unhealthy:
        return _record(state, None, "The members have resumed.")
    if lacks_data_for_quorum(state):
        return _record(state, None, "The cluster cannot resume, because too few members have their data.")
    if not record.started_at and observed.objects.replicas(observed.names):
        # The members may have waited for a certificate or for the operator. The grace period excludes that time.
        return _record(state, replace(record, started_at=timestamp(observed.at)), "The members are starting.")
    return None


def _record(state: ClusterState, hibernation: Hibernation | None, reason: str) -> Plan:
    return record_applied_state(replace(state.applied, hibernation=hibernation), reason)


def _is_requested(state: ClusterState) -> bool:
    return state.observed.cluster.spec.hibernation.enabled and not state.applied.is_hibernated


def hibernation_blocker(state: ClusterState) -> Problem | None:
    """Return why a requested hibernation does not begin, or `None`. A transient problem needs no user action."""
    if not _is_requested(state):
        return None
    if risk := _describe_data_risk(state):
        return _blocked(risk)
    is_forced = state.observed.cluster.spec.hibernation.allow_disruption
    consumers = state.observed.consumers
    if not is_forced and consumers is not None and consumers.bindings:
        return _blocked(
            f"The API servers of ApiServerBinding {list_names(consumers.bindings)} use it.",
            "Scale them to 0, or stop them and delete the bindings.",
            _FORCE_HINT,
        )
    if blocker := find_blocker(state, Action.FORCE_HIBERNATION):
        if blocker.cause in _OPERATIONS_STOPPED_BY_FENCE and migration_fences(state):
            return _blocked(
                f"The {blocker.cause} cannot finish, because a migration has fenced the cluster.",
                "Revert the change that requested it, or delete the cluster if you no longer need it.",
                describe_lifting(state),
            )
        return _pending(_describe_wait(blocker))
    if changed := _members_of_halted_rollout(state):
        # All members would resume from one template. That could complete an upgrade, or run an older etcd on new data.
        return _blocked(
            f"A rolling restart has stopped after it changed these members: {list_names(changed)}.",
            "Finish or revert the change first.",
        )
    if is_forced:
        return None
    if blocker := find_blocker(state, Action.HIBERNATE):
        return _pending(_describe_wait(blocker), _FORCE_HINT)
    if consumers is None:
        return _blocked("The operator cannot list its ApiServerBindings or EtcdBackups. See its log.", _FORCE_HINT)
    if consumers.backups:
        return _pending(f"The cluster hibernates after EtcdBackup {list_names(consumers.backups)} has finished.")
    return None


def _describe_wait(blocker: Blocker) -> str:
    if isinstance(blocker.cause, Need):
        return f"The cluster hibernates when {blocker.cause.value}."
    return f"The cluster hibernates after the {blocker.cause}."


def _members_of_halted_rollout(state: ClusterState) -> tuple[str, ...]:
    applied = state.applied
    return tuple(member for member in applied.members if applied.hash_of(member) != applied.template_hash)


def _blocked(*messages: str) -> Problem:
    return Problem(reason=Reason.HIBERNATION_BLOCKED, message=sentences("The cluster cannot hibernate.", *messages))


def _pending(*messages: str) -> Problem:
    return Problem(reason=Reason.HIBERNATION_PENDING, message=sentences(*messages), transient=True)


def _describe_data_risk(state: ClusterState) -> str | None:
    """Describe why the members would lose data, or might not start again, if their pods were deleted."""
    if state.applied.in_memory:
        return "Its data is in memory and would be lost. Remove spec.hibernation."
    if state.preflight_problem is not None:
        return f"First resolve the {state.preflight_problem.reason} problem, which the Degraded condition describes."
    for member in state.membership.members:
        if claim := deleted_claim(state, member):
            return f"PersistentVolumeClaim {claim} was deleted, so member {member.name} must be replaced first."
    return None


def describe_lost_volumes(state: ClusterState) -> list[str]:
    """Describe each voter that is proven to have no data."""
    voters = state.membership.voters if state.applied.bootstrapped else ()
    return [
        f"Member {voter.name} has no data. {cause}" for voter in voters if (cause := missing_data_reason(state, voter))
    ]


def lacks_data_for_quorum(state: ClusterState) -> bool:
    """Whether too few voters may still have their data to form a quorum."""
    return state.membership.voter_count - len(describe_lost_volumes(state)) < state.membership.quorum_size
