"""The state machine of an EtcdMigration.

A cutover fences both the source and the target. The operator must never disarm both fences while the target has the
source's data.

Each phase is written to the status before its work starts, with the resource version as a precondition. The copied data
accepts writes only after the status says Switching, and the source only after it says Canceling. Two competing
decisions therefore cannot both take effect.
"""

from dataclasses import replace

from etcd_operator.api.migration import CANCELABLE_PHASES
from etcd_operator.controllers.migration.plan.cancel import leaves_fence_to_user, plan_canceling, running_copy_pod
from etcd_operator.controllers.migration.plan.cutover import enforce_deadline, plan_fenced_phase
from etcd_operator.controllers.migration.plan.findings import find_unreadable_object
from etcd_operator.controllers.migration.plan.helpers import delete_binding, delete_pods
from etcd_operator.controllers.migration.plan.preflight import plan_preflight, refuse_cutover, start_cutover
from etcd_operator.controllers.migration.plan.prepare import plan_preparing
from etcd_operator.controllers.migration.plan.record import delete_record
from etcd_operator.controllers.migration.plan.steps import Plan, cancel, delete_object, enter
from etcd_operator.controllers.migration.plan.switch import plan_completed, plan_switching
from etcd_operator.controllers.migration.state import Observation, attempt_fence_id
from etcd_operator.core.kube.names import MIGRATION_FINALIZER
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Step, update_metadata

#: The phases in which the checks run. None is that of a new object.
CHECK_PHASES = (None, "Checking", "Blocked", "ReadyForCutover", "Preparing")
#: The phases in which the source or the target may be fenced, and the operator has work to do.
ACTIVE_PHASES = (*CANCELABLE_PHASES, "Switching", "Canceling")


def plan_migration(observed: Observation) -> Plan:
    """Return the next phase, or the next steps of the current one."""
    plan = _plan_next(observed)
    if observed.rejection and plan.steps and not plan.changes and plan.problem is None:
        # The phase repeats the request, so the rejection is what it waits for.
        return replace(plan, problem=Problem(reason=MigrationReason.REQUEST_REJECTED, message=observed.rejection))
    return plan


def _plan_next(observed: Observation) -> Plan:
    phase = observed.status.phase
    if _has_status_of_another_object(observed):
        return refuse_cutover()
    if observed.is_terminating and not _delays_deletion(observed):
        return _finalize(observed)
    if phase in CANCELABLE_PHASES and (plan := _stop_cutover(observed)):
        return plan
    finalizer = _update_finalizer(observed)
    if finalizer and phase in CHECK_PHASES:
        return Plan(steps=finalizer)  # It must exist before there is anything to clean up.
    plan = _plan_phase(observed)
    return replace(plan, steps=(*plan.steps, *finalizer))


def _has_status_of_another_object(observed: Observation) -> bool:
    """Whether the object was recreated with the status of an unfinished cutover, which may have ended since."""
    if observed.status.phase not in ACTIVE_PHASES or observed.status.attempt is None:
        return False
    return observed.attempt.fence_id != attempt_fence_id(observed.migration, observed.attempt.id)


def _plan_phase(observed: Observation) -> Plan:
    match observed.status.phase:
        case phase if phase in CANCELABLE_PHASES and observed.unreadable:
            return enforce_deadline(observed, Plan(problem=find_unreadable_object(observed)))
        case "Preparing":
            return plan_preparing(observed)
        case "Copying" | "Restoring" | "Verifying":
            return plan_fenced_phase(observed)
        case "Switching":
            return plan_switching(observed)
        case "Completed":
            return plan_completed(observed)
        case "Canceling" | "Canceled" if observed.attempt.lifted_at and running_copy_pod(observed):
            # A delayed request has created the copy pod, which can fence the source again.
            return enter("Canceling", attempt=observed.attempt.model_copy(update={"lifted_at": None}), cutover_id=None)
        case "Canceling":
            return plan_canceling(observed)
        case _ if observed.referenced_connection != observed.status.connection:
            return _adopt_connection(observed)
        case "Canceled":
            return _plan_canceled(observed)
        case _:
            return plan_preflight(observed)


def _stop_cutover(observed: Observation) -> Plan | None:
    """React to a user who has canceled the cutover, or has forced it by disarming the fence on the copied data."""
    if observed.is_copy_open:
        return enter("Switching", opened_at=observed.at)
    if observed.is_terminating:
        return cancel(observed, MigrationReason.CANCELED, "The EtcdMigration was deleted.")
    if not observed.is_confirmed:
        return cancel(observed, MigrationReason.CANCELED, "The confirmation in spec.confirm was withdrawn.")
    return None


def _adopt_connection(observed: Observation) -> Plan:
    """Copy the UnmanagedEtcd's connection to the status, and discard the check and the ID of the previous one."""
    # An object without an ID gets none here, because `plan_preflight` may have to refuse its `spec.confirm`.
    cutover_id = observed.new_cutover_id if observed.cutover_id else None
    cleared = dict.fromkeys(("source", "estimated_downtime", "fenced_at", "verification"))
    connection = observed.referenced_connection
    return enter("Checking", connection=connection, cutover_id=cutover_id, blockers=(), warnings=(), **cleared)


def _plan_canceled(observed: Observation) -> Plan:
    """Keep showing the outcome until the spec changes."""
    if observed.is_confirmed:
        return start_cutover(observed)
    if observed.status.observed_generation != observed.migration.metadata.generation or observed.cutover_id is None:
        return enter("Checking", source=None, blockers=(), fenced_at=None, verification=None)
    return Plan()


def _needs_finalizer(observed: Observation) -> bool:
    """Whether a deletion needs the operator: to end a cutover, or to delete a binding, which has no owner."""
    phase = observed.status.phase
    if phase in ("Completed", "Canceled"):
        return False
    return phase in ACTIVE_PHASES or observed.binding is not None or observed.migration.spec.kubeadm is not None


def _update_finalizer(observed: Observation) -> tuple[Step, ...]:
    """Add or remove the finalizer.

    This is skipped after the API server has rejected a request, so that the phase can report the rejection or cancel.
    """
    if observed.is_terminating or observed.rejection:
        return ()
    return update_metadata(observed.migration, finalizers={MIGRATION_FINALIZER: _needs_finalizer(observed)})


def _delays_deletion(observed: Observation) -> bool:
    """Whether the deletion of the migration must wait until the cutover has ended.

    In the phase Switching, it does not wait if the target or the binding that the next step needs is gone.
    """
    if observed.status.phase != "Switching":
        return observed.status.phase in ACTIVE_PHASES and not leaves_fence_to_user(observed)
    return observed.binding is not None if observed.status.opened_at else observed.cluster is not None


def _finalize(observed: Observation) -> Plan:
    """Delete the objects that may have no owner, then remove the finalizer."""
    steps = (*delete_pods(observed), *delete_object("NetworkPolicy", observed.policy))
    if observed.status.phase != "Switching":
        steps += delete_binding(observed)
    if observed.status.opened_at:
        steps += delete_record(observed)
    return Plan(steps=steps or update_metadata(observed.migration, finalizers={MIGRATION_FINALIZER: False}))
