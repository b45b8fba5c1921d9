"""The phases Copying, Restoring and Verifying, in which the source is fenced and any failure cancels the cutover.

A helper pod fences the source etcd and saves its snapshot. An EtcdRestore loads the snapshot into the target
EtcdCluster, and a second pod verifies that this copy equals the source.
"""

from dataclasses import replace

from etcd_operator.controllers.migration.plan.helpers import (
    cancellation_reason,
    delete_pods,
    failure_of,
    find_start_problem,
    instruct_binding,
    standby_instructions,
    start_pod,
)
from etcd_operator.controllers.migration.plan.steps import Plan, cancel, enter
from etcd_operator.controllers.migration.plan.verify import Comparison, compare
from etcd_operator.controllers.migration.resources import attempt_name, source_connection, target_connection
from etcd_operator.controllers.migration.state import Observation, deadline_of
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.status import has_finished, helper_status
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.timestamps import timestamp_or
from etcd_operator.core.migration.protocol import CopyResult, CopyTask, decode_result
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem


def plan_fenced_phase(observed: Observation) -> Plan:
    """Plan the phase Copying, Restoring or Verifying."""
    if problem := _find_target_change(observed) or _find_control_plane_problem(observed):
        return cancel(observed, problem.reason, problem.message)
    if observed.rejection:
        return cancel(observed, MigrationReason.REQUEST_REJECTED, observed.rejection)
    plan = _plan_copying(observed) if observed.status.phase == "Copying" else _plan_restoring(observed)
    return enforce_deadline(observed, plan)


def enforce_deadline(observed: Observation, plan: Plan) -> Plan:
    """Return the plan, or a cancellation if `spec.fenceTimeout` has expired."""
    deadline = deadline_of(observed.migration, observed.attempt)
    if deadline is None or observed.at < deadline or plan.changes.get("phase") == "Canceling":
        return plan
    message = (
        f"The cutover was still in the phase {observed.status.phase} when spec.fenceTimeout "
        f"({observed.migration.spec.fence_timeout}) expired. Increase the timeout before you try again."
    )
    cause = plan.problem.message if plan.problem else observed.pod_setup
    return cancel(observed, MigrationReason.DEADLINE_EXCEEDED, message, cause)


def _find_target_change(observed: Observation) -> Problem | None:
    cluster, target, attempt = observed.cluster, observed.target, observed.attempt
    if cluster is None or cluster.metadata.uid != attempt.target_uid or cluster.metadata.deletion_timestamp:
        cause = "was deleted"
    elif target and not observed.is_target_fenced:
        cause = "lost its fence, or someone else restored it"
    elif observed.name_conflicts:
        message = f"{observed.name_conflicts[0]} belongs to something else."
        return Problem(reason=MigrationReason.NAME_CONFLICT, message=message)
    else:
        return None
    return Problem(reason=MigrationReason.TARGET_CHANGED, message=f"EtcdCluster {observed.cluster_name} {cause}.")


def _find_control_plane_problem(observed: Observation) -> Problem | None:
    if observed.migration.spec.kubeadm is None:
        return None
    binding, readiness = observed.binding, observed.binding_readiness
    instructions = standby_instructions(observed, observed.source.cluster_id)
    if binding is None or binding.metadata.deletion_timestamp or binding.migration != instructions:
        message = f"ApiServerBinding {observed.migration.metadata.name} was deleted or changed."
        return Problem(reason=MigrationReason.CONTROL_PLANE_NOT_READY, message=message)
    if readiness and readiness.status == "False":
        return Problem(reason=MigrationReason.CONTROL_PLANE_NOT_READY, message=readiness.message)
    return None


def _describe_lost_claim(observed: Observation) -> str:
    if observed.claim and not observed.claim.is_terminating:
        return ""
    return f"PersistentVolumeClaim {attempt_name(observed.migration, observed.attempt)} was deleted."


def _plan_copying(observed: Observation) -> Plan:
    if cause := _describe_lost_claim(observed):
        return cancel(observed, MigrationReason.COPY_FAILED, cause)
    if cause := describe_restore_failure(observed):
        return cancel(observed, MigrationReason.RESTORE_FAILED, cause)
    pods = observed.pods_for(Purpose.MIGRATION_COPY, observed.attempt.id)
    if not pods:
        # The relay pod has mounted the snapshot's volume, which only one node can do at a time.
        node = next((relay.node for relay in observed.restore_pods(Purpose.RELAY)), "")
        start = start_pod(observed, _copy_task(observed), observed.attempt.id, node=node)
        return Plan(steps=(*start, *delete_pods(observed)))
    pod = pods[0]
    status = helper_status(pod)
    if isinstance(status, Succeeded) and (result := decode_result(CopyResult, status.result)):
        facts = {"revision": result.revision, "keys": result.keys, "leases": result.leases}
        return enter(
            "Restoring",
            attempt=observed.attempt.model_copy(update={"fenced_revision": result.revision}),
            source=observed.source.model_copy(update=facts),
            fenced_at=pod.plausible_time(timestamp_or(result.fenced_at, observed.at), observed.at),
        )
    if pod.is_terminating:
        return cancel(observed, MigrationReason.COPY_FAILED, f"Pod {pod.name} was deleted.")
    if failure := failure_of(pod):
        return cancel(observed, cancellation_reason(failure, MigrationReason.COPY_FAILED), failure.message)
    if has_finished(pod):
        return cancel(observed, MigrationReason.COPY_FAILED, f"Pod {pod.name} reported no result.")
    return Plan(problem=find_start_problem(observed, pod))


def _copy_task(observed: Observation) -> CopyTask:
    metadata = observed.migration.metadata
    return CopyTask(
        source=source_connection(observed.migration, observed.source.endpoints),
        source_cluster_id=observed.source.cluster_id,
        fence_id=observed.fence.member_id,
        backup_name=attempt_name(observed.migration, observed.attempt),
        uid=metadata.uid,
        namespace=metadata.namespace,
        name=metadata.name,
        target=target_connection(observed.member_urls),
    )


def describe_restore_failure(observed: Observation) -> str:
    """Return why the target did not receive or keep the copy, or "".

    The target's status is checked too, because it still reports the restore after the EtcdRestore was deleted.
    """
    restore, progress = observed.restore, observed.progress
    name = attempt_name(observed.migration, observed.attempt)
    if observed.has_rolled_back:
        return f"EtcdRestore {name} was rolled back."
    if progress and progress.phase == "Failed":
        return f"The restore into the target failed: {progress.error or progress.message}"
    if observed.has_loaded_copy:
        return ""
    is_missing = restore is None and observed.status.phase != "Preparing"
    if is_missing or (restore and (restore.metadata.deletion_timestamp or restore.status.phase == "Skipped")):
        return f"EtcdRestore {name} was deleted."
    if restore and restore.status.phase == "Failed":
        return f"The restore into the target failed: {restore.status.message}"
    return _describe_lost_claim(observed)


def _plan_restoring(observed: Observation) -> Plan:
    """Restore and verify at the same time. The verify pod waits for the copy, so its start adds no downtime."""
    if cause := describe_restore_failure(observed):
        return cancel(observed, MigrationReason.RESTORE_FAILED, cause)
    is_restored = observed.progress is not None and observed.progress.phase == "Completed"
    comparison = compare(observed, needs_proof=is_restored)
    if failure := comparison.failure or comparison.repeated_error:
        return cancel(observed, failure.reason, failure.message)
    if is_restored and observed.status.phase == "Restoring":
        return enter("Verifying")
    plan = _confirm(observed, comparison)
    if is_restored:
        return plan or enter("Switching", verification=comparison.proof)
    steps = plan.steps if plan else comparison.steps
    if observed.progress and observed.progress.error:
        problem = Problem(reason=MigrationReason.RESTORE_FAILED, message=observed.progress.error)
        return Plan(steps=steps, problem=problem)
    progress = observed.progress or (observed.restore.status if observed.restore else None)
    return Plan(steps=steps, waiting=(progress.message or "") if progress else "", problem=comparison.problem)


def _confirm(observed: Observation, comparison: Comparison) -> Plan | None:
    """Return what to wait for before the target may accept writes, or None if nothing is missing.

    The verification must have succeeded, and the target must respond with the verified cluster ID. For kubeadm, every
    node agent must also have confirmed since then that it sees the source's fence.
    """
    plan = Plan(steps=comparison.steps, problem=comparison.problem)
    if comparison.proof is None:
        return plan
    if observed.migration.spec.kubeadm:
        # Each verification gives a new number, which requests a new confirmation. 0 would skip the fence check.
        probe = int(digest({"pod": comparison.proof_pod})[:7], 16) + 1
        instructions = standby_instructions(observed, observed.source.cluster_id).model_copy(update={"probe": probe})
        steps = instruct_binding(observed, instructions)
        if steps or observed.binding_readiness is None:
            waiting = "The data is equal. Waiting for the node agents to confirm that they see the source's fence."
            return replace(plan, steps=(*steps, *plan.steps), waiting=waiting)
    if observed.target is None or observed.target.cluster_id != comparison.proof.cluster_id:
        return replace(plan, waiting=f"The data is equal. Waiting for the target to respond. {observed.target_error}")
    return None
