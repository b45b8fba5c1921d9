"""The phases Switching and Completed, in which the target EtcdCluster takes over from the source etcd.

Switching opens the target. It cancels only if the target is still fenced, because the target may otherwise have writes
that the source lacks.
"""

from datetime import timedelta

from etcd_operator.controllers.migration.plan.cutover import describe_restore_failure
from etcd_operator.controllers.migration.plan.helpers import (
    delete_pods,
    instruct_binding,
    patch_instructions,
    standby_instructions,
)
from etcd_operator.controllers.migration.plan.record import delete_record, withdraw_lift_command
from etcd_operator.controllers.migration.plan.steps import OpenTarget, Plan, cancel, enter
from etcd_operator.controllers.migration.plan.verify import compare, lease_pods
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.helper.status import has_finished
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem, sentences

#: All API servers restart at once, so the binding's report that it cannot reach them is expected for this long.
_API_SERVER_RESTART_GRACE_PERIOD = timedelta(minutes=1)
_MANUAL_LIFT_HINT = (
    "It may have accepted writes, so the source stays fenced. If you are sure that no client has used the target, run "
    "`etcdctl alarm disarm` on the source."
)


def plan_switching(observed: Observation) -> Plan:
    """Let the target accept writes, then wait until the API servers of a kubeadm cluster use it."""
    if observed.status.opened_at:
        if steps := delete_record(observed):
            return Plan(steps=steps)
        return _hand_over_binding(observed) or enter("Completed")
    if observed.is_copy_open:
        return enter("Switching", opened_at=observed.at)
    subject = f"EtcdCluster {observed.cluster_name}"
    if observed.cluster is None:
        return _blocked(f"{subject} was deleted", _MANUAL_LIFT_HINT)
    if observed.target is None:
        advice = "Repair that cluster. Do not lift the source's fence."
        return _blocked(f"{subject} does not respond", observed.target_error, advice)
    if not observed.is_target_fenced:
        return _blocked(f"{subject} no longer has the verified copy", _MANUAL_LIFT_HINT)
    if observed.cluster.metadata.deletion_timestamp:
        return cancel(observed, MigrationReason.TARGET_CHANGED, f"{subject} is being deleted.")
    if cause := describe_restore_failure(observed):
        return cancel(observed, MigrationReason.RESTORE_FAILED, cause)
    comparison = compare(observed, needs_proof=True)
    if comparison.failure:
        return cancel(observed, comparison.failure.reason, comparison.failure.message)
    proof = comparison.proof
    if proof is None or proof.cluster_id != observed.target.cluster_id:
        waiting = (
            "Verifying again that the target matches the source, because the last result has expired or the target's "
            "cluster ID has changed."
        )
        if comparison.running_pod:  # Neither cluster accepts writes, and spec.fenceTimeout no longer applies.
            waiting += f" If pod {comparison.running_pod} makes no progress, delete it to start another."
        return Plan(steps=comparison.steps, waiting=waiting, problem=comparison.repeated_error or comparison.problem)
    if proof.cluster_id != observed.copy_cluster_id:
        return enter("Switching", verification=proof)  # A quorum recovery has changed the ID.
    if steps := withdraw_lift_command(observed):
        return Plan(steps=steps)
    return Plan(steps=(OpenTarget(endpoint=observed.target.endpoint, fence=observed.fence),))


def _blocked(*messages: str) -> Plan:
    return Plan(problem=Problem(reason=MigrationReason.OPEN_BLOCKED, message=sentences(*messages)))


def _hand_over_binding(observed: Observation) -> Plan | None:
    """Remove the instructions from the binding after its API servers have switched to the target.

    The binding then manages them like any other binding. Returns None once it is Bound, or if none is needed.
    """
    binding, name = observed.binding, observed.migration.metadata.name
    if observed.migration.spec.kubeadm is None:
        return None
    if observed.name_conflicts:
        message = f"{observed.name_conflicts[0]} belongs to something else. Check that the API servers use the target."
        return Plan(problem=Problem(reason=MigrationReason.NAME_CONFLICT, message=message))
    if binding is None:
        return Plan(steps=instruct_binding(observed, standby_instructions(observed, observed.source.cluster_id)))
    status = binding.status
    is_current = status.observed_generation == binding.metadata.generation
    if binding.migration and status.migration and status.migration.switched:
        return Plan(steps=(patch_instructions(binding, None),))
    if binding.migration is None and is_current and status.phase == "Bound":
        return None
    degraded = find_condition(status.conditions, "Degraded")
    if degraded and degraded.status == "True":
        message = f"ApiServerBinding {name} needs attention: {degraded.message}"
        return Plan(problem=Problem(reason=MigrationReason.CONTROL_PLANE_NOT_READY, message=message))
    assert observed.status.opened_at is not None
    if observed.at - observed.status.opened_at < _API_SERVER_RESTART_GRACE_PERIOD:
        return Plan(waiting="Waiting for the API servers to restart.")
    return Plan(waiting=sentences(f"Waiting for ApiServerBinding {name}", status.message))


def plan_completed(observed: Observation) -> Plan:
    """Delete the helper pods, except for a running pod that renews leases. That pod ends by itself."""
    return Plan(steps=delete_pods(observed, keep=(pod for pod in lease_pods(observed) if not has_finished(pod))))
