"""The phase Canceling, which returns the source and the target to their previous state, independently of each other.

The cancellation runs a pod that lifts the source's fence. It also removes the copy from the target, and disarms the
target's fence.
"""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.api.migration import Finding
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.controllers.migration.plan.findings import (
    find_image_blockers,
    find_pod_blockers,
    find_unreadable_object,
)
from etcd_operator.controllers.migration.plan.helpers import (
    active_pods,
    delete_binding,
    delete_pods,
    failure_of,
    find_start_problem,
    start_pod,
)
from etcd_operator.controllers.migration.plan.record import delete_record, record_lift_command
from etcd_operator.controllers.migration.plan.steps import (
    LiftSource,
    OpenTarget,
    Plan,
    delete_object,
    delete_resource,
    enter,
)
from etcd_operator.controllers.migration.resources import attempt_name, lift_connection, record_name
from etcd_operator.controllers.migration.state import Observation, has_other_alarm, may_be_fenced
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.settings import settings_digest
from etcd_operator.core.helper.status import has_finished, helper_status
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.conditions import as_json, find_condition
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.migration.protocol import LiftTask
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Create, Step

#: A new lift pod starts while the previous ones fail, or while the copy pod could still set the fence. The interval
#: grows with the time since the first one.
LIFT_BACKOFF = Backoff(minimum=timedelta(seconds=10), maximum=timedelta(minutes=2), factor=0.5)
#: How long the cancellation can delay the deletion of the namespace. The fence record remains after that.
NAMESPACE_DELETION_TIMEOUT = timedelta(minutes=2)
#: An unfinished lift pod is replaced at this age, because its node may have failed.
LIFT_TIMEOUT = timedelta(seconds=60)
#: How long the deletion of the copy pod can be overdue before the status reports it.
_COPY_POD_GRACE_PERIOD = timedelta(seconds=20)
_MANUAL_LIFT_HINT = "The operator retries. To lift the fence yourself, run the command in status.liftFenceCommand."
_OTHER_ALARM_HINT = (
    "The operator retries. The source has another alarm, which `etcdctl alarm disarm` would also clear. Check "
    "`etcdctl alarm list` before you lift the fence yourself."
)
_REPAIR_HINT = "Repair the EtcdCluster, or delete it and its PVCs."


def plan_canceling(observed: Observation) -> Plan:
    """Let the source accept writes again, and leave the target empty and without a fence."""
    unreadable = find_unreadable_object(observed)
    if observed.status.opened_at:
        steps = (*delete_pods(observed), *_delete_restore(observed.restore))  # This withdraws a pending rollback.
        steps += (*delete_record(observed), *delete_object("Secret", observed.replacement_secret))
        return Plan(steps=steps, problem=unreadable) if steps or unreadable else _finish(observed)
    if observed.is_copy_open:
        return _keep_open_target(observed)
    source = _lift_source(observed)
    if source and source.changes:
        return source
    if unreadable:  # While an object is unreadable, the only safe action is to lift the source's fence.
        return replace(source, problem=source.problem or unreadable) if source else Plan(problem=unreadable)
    return _combine(observed, source, _reset_target(observed))


def _combine(observed: Observation, source: Plan | None, target: Plan | None) -> Plan:
    """Run the plans of both sides, and clean up after each side that is done, which None indicates."""
    cleanup = delete_binding(observed)
    if source is None:
        cleanup += (*delete_pods(observed), *delete_record(observed))
        cleanup += delete_object("Secret", observed.replacement_secret)
    else:
        cleanup += record_lift_command(observed, observed.source)
    if target is None:
        cleanup += delete_object("PersistentVolumeClaim", observed.claim)
    plans = [plan for plan in (source, target) if plan]
    if not plans and not cleanup:
        return _finish(observed)
    problems = [plan.problem for plan in plans if plan.problem]
    if observed.rejection and not problems:
        problems.append(Problem(reason=MigrationReason.REQUEST_REJECTED, message=observed.rejection))
    return Plan(
        steps=(*(step for plan in plans for step in plan.steps), *cleanup),
        waiting=sentences(*(plan.waiting for plan in plans)),
        problem=next(iter(problems), None),
    )


def _finish(observed: Observation) -> Plan:
    return enter("Canceled", cutover_id=observed.new_cutover_id)


def _keep_open_target(observed: Observation) -> Plan:
    """Stop the cancellation, because someone has disarmed the fence of a target that has the copy.

    Lifting the source's fence would let both clusters accept writes. A rollback would discard the target's new writes.
    """
    message = (
        f"Someone disarmed the alarm that blocked writes to EtcdCluster {observed.cluster_name} while the cutover was "
        "being canceled. Both that cluster and the source may accept writes, and the operator changes neither. Decide "
        "which one to keep, and stop the other."
    )
    cause = Finding(reason=MigrationReason.OPENED_BY_HAND, message=message)
    return enter(
        "Canceling", opened_at=observed.at, attempt=observed.attempt.model_copy(update={"cancellation": cause})
    )


def running_copy_pod(observed: Observation) -> Pod | None:
    """Return the copy pod if it can still fence the source. A terminating pod may be running on an unreachable node."""
    pods = observed.pods_for(Purpose.MIGRATION_COPY, observed.attempt.id)
    return next((pod for pod in pods if not has_finished(pod)), None)


def _lift_source(observed: Observation) -> Plan | None:
    """Lift the source's fence at once, and again after the copy pod has stopped.

    Returns None if the source was never fenced, or once `attempt.lifted_at` records the final success.
    """
    attempt, copy_pod = observed.attempt, running_copy_pod(observed)
    if not may_be_fenced(observed.status):
        return None
    inputs = {
        "attempt": attempt.id,
        "is_final": copy_pod is None,
        "source": as_json(observed.migration.connection),
        "secrets": {name: secret.metadata["resourceVersion"] for name, secret in observed.secrets.items()},
        "settings": settings_digest(observed.builder.settings),
    }
    task_id = digest(inputs)
    pods = active_pods(observed, Purpose.MIGRATION_LIFT, task_id)
    reports = observed.source_reports
    is_fence_absent = bool(reports) and all(observed.fence not in report.alarms for report in reports)
    if copy_pod is None and (is_fence_absent or _has_any_succeeded(pods)):
        return enter("Canceling", attempt=attempt.model_copy(update={"lifted_at": observed.at}))
    if observed.is_namespace_terminating:
        return _lift_without_pod(observed)
    steps = delete_pods(observed, keep=(*pods[:1], *pods[-2:]))
    if not pods or pods[-1].age(observed.at) >= _lift_interval(pods):
        steps = (*_start_lift(observed, task_id, pods), *steps)
    problem = _find_lift_problem(observed, pods) or _find_stuck_copy_pod(observed, copy_pod)
    return Plan(steps=steps, waiting="Lifting the source's fence.", problem=problem)


def _has_any_succeeded(pods: list[Pod]) -> bool:
    return any(isinstance(helper_status(pod), Succeeded) for pod in pods)


def _lift_interval(pods: list[Pod]) -> timedelta:
    interval = LIFT_BACKOFF.after(pods[-1].created_at - pods[0].created_at)
    return interval if has_finished(pods[-1]) else max(interval, LIFT_TIMEOUT)


def _lift_without_pod(observed: Observation) -> Plan:
    """Lift the fence from the operator's process, because a namespace that is being deleted accepts no pod."""
    fenced = [report for report in observed.source_reports if observed.fence in report.alarms]
    steps = (
        *(LiftSource(endpoint=report.endpoint, fence=observed.fence) for report in fenced[:1]),
        *delete_pods(observed),
    )
    if observed.source_reports and not observed.rejection:
        return Plan(steps=steps, waiting="Lifting the source's fence.")
    message = sentences(
        "The source may still reject writes. No pod can lift its fence, because the namespace is being deleted",
        observed.rejection or "The operator cannot reach the source itself",
        f"Follow the instructions in Secret {record_name(observed.migration)} of namespace "
        f"{observed.operator_namespace}, which remains after the deletion",
    )
    return Plan(steps=steps, problem=Problem(reason=MigrationReason.LIFT_FAILED, message=message))


def leaves_fence_to_user(observed: Observation) -> bool:
    """Whether the deletion of the namespace has waited long enough for the lift, and the fence record will remain."""
    deleted_at = observed.migration.metadata.deletion_timestamp
    if deleted_at is None or observed.record is None or not observed.is_namespace_terminating:
        return False
    # After a long absence, the operator must still get its chance to lift the fence.
    return not observed.source_reports and observed.at - deleted_at >= NAMESPACE_DELETION_TIMEOUT


def _uses_recorded_credentials(observed: Observation) -> bool:
    return not observed.has_source_secrets and observed.record is not None and bool(observed.credentials)


def _retries_with_recorded_credentials(observed: Observation, pods: list[Pod]) -> bool:
    """An edit of a Secret can be a correction or a mistake, so the pods alternate between both versions."""
    if not pods or observed.credentials == observed.checked_credentials:
        return False
    mounted = (volume.get("secret", {}).get("secretName") for volume in pods[-1].spec.get("volumes") or ())
    return attempt_name(observed.migration, observed.attempt) not in mounted


def _start_lift(observed: Observation, task_id: str, pods: list[Pod]) -> tuple[Step, ...]:
    # The cluster ID keeps the pod from changing another etcd.
    task = LiftTask(
        source=lift_connection(observed.migration, observed.source),
        source_cluster_id=observed.source.cluster_id,
        fence_id=observed.fence.member_id,
    )
    if not _uses_recorded_credentials(observed) and not _retries_with_recorded_credentials(observed, pods):
        return start_pod(observed, task, task_id)
    secret = observed.builder.secret(observed.attempt, observed.checked_credentials)
    steps = start_pod(observed, task, task_id, credentials_secret=secret["metadata"]["name"])
    return steps if observed.replacement_secret else (Create(manifest=secret), *steps)


def _find_lift_problem(observed: Observation, pods: list[Pod]) -> Problem | None:
    blockers = find_image_blockers(observed) if _uses_recorded_credentials(observed) else find_pod_blockers(observed)
    causes = [blocker.message for blocker in blockers]
    if pods and (problem := find_start_problem(observed, pods[-1])):
        causes.append(problem.message)
    finished = [pod for pod in pods if has_finished(pod)]
    if finished and (failure := failure_of(finished[-1])):
        causes.append(failure.message)
    if observed.rejection and not pods:
        causes.append(observed.rejection)
    if pods and pods[0].age(observed.at) >= LIFT_TIMEOUT and not _has_any_succeeded(pods):
        causes.append(f"Pod {pods[0].name} did not finish within {LIFT_TIMEOUT.seconds} seconds")
    if not causes:
        return None
    message = sentences("The source may still reject writes, because its fence cannot be lifted", causes[0])
    message = sentences(message, _OTHER_ALARM_HINT if has_other_alarm(observed.attempt) else _MANUAL_LIFT_HINT)
    if observed.migration.spec.source.unmanaged_etcd_ref:
        message += " To use other addresses, set them in spec.source. An edit of the UnmanagedEtcd has no effect now."
    if observed.is_terminating:
        message += " After that, you can remove the finalizer of this EtcdMigration."
    return Problem(reason=MigrationReason.LIFT_FAILED, message=message)


def _find_stuck_copy_pod(observed: Observation, pod: Pod | None) -> Problem | None:
    if pod is None or pod.deleted_at is None or observed.at - pod.deleted_at < _COPY_POD_GRACE_PERIOD:
        return None
    message = (
        f"Pod {pod.name} has not stopped and could still fence the source, so the operator keeps lifting the fence. "
        f"If node {pod.node} is shut down, delete the pod with --force."
    )
    return Problem(reason=MigrationReason.COPY_POD_STUCK, message=message)


def _reset_target(observed: Observation) -> Plan | None:
    """Withdraw or roll back the restore, then disarm the empty target's fence. Return None when that is done."""
    cluster, restore, progress = observed.cluster, observed.restore, observed.progress
    command = f"kubectl etcd status -n {observed.migration.metadata.namespace} {observed.cluster_name}"
    message = f"Returning EtcdCluster {observed.cluster_name} to its empty state. If this lasts, run `{command}`."
    waiting = Plan(waiting=message)
    waiting_for_members = replace(waiting, problem=_find_pause_or_hibernation(observed))
    if cluster and observed.has_loaded_copy and not observed.has_rolled_back and not _is_superseded(observed):
        return replace(waiting, steps=_roll_back(observed), problem=_find_rollback_problem(observed))
    if progress and observed.has_rolled_back and progress.phase == "Starting":
        return waiting_for_members
    if restore:
        # The members may still switch to the copy before the request is withdrawn. A later reconcile then rolls the
        # restore back.
        return replace(waiting, steps=_delete_restore(restore))
    if cluster is None or observed.attempt.target_cluster_id is None:
        return None
    request = RestoreRequest.from_annotations(cluster.metadata.annotations)
    is_requested = request is not None and observed.is_own_request(request.id)
    if is_requested or (progress and progress.phase in ("Staging", "Stopping", "Starting")):
        return waiting_for_members
    if observed.target is None:
        if waiting_for_members.problem:
            return waiting_for_members
        # Members that were stopping for the restore need a moment to start again.
        degraded = find_condition(cluster.status.conditions, "Degraded")
        if degraded is not None and degraded.status == "True":
            return replace(waiting, problem=_not_reset(observed, observed.target_error))
        return Plan(waiting=sentences(waiting.waiting, observed.target_error))
    if not observed.is_target_fenced:
        return None
    if observed.target.cluster_id != observed.attempt.target_cluster_id:
        return replace(waiting, problem=_not_reset(observed, "It is fenced and may have the source's data"))
    return replace(waiting, steps=(OpenTarget(endpoint=observed.target.endpoint, fence=observed.fence),))


def _is_superseded(observed: Observation) -> bool:
    """Whether the target no longer has the copy, for example because the user has restored a backup."""
    return observed.progress is None and observed.target is not None and not observed.is_target_fenced


def _delete_restore(restore: EtcdRestore | None) -> tuple[Step, ...]:
    return delete_resource(restore.kind, restore.metadata) if restore else ()


def _roll_back(observed: Observation) -> tuple[Step, ...]:
    """Replace the copy's EtcdRestore with its rollback, which removes the fence together with the copy."""
    restore = observed.restore
    if restore is None:
        return (Create(manifest=observed.builder.restore(observed.attempt, rollback=True)),)
    return () if restore.spec.from_.before_restore else _delete_restore(restore)


def _find_rollback_problem(observed: Observation) -> Problem | None:
    restore, progress = observed.restore, observed.progress
    if problem := _find_pause_or_hibernation(observed):
        return problem
    if progress and progress.phase in ("Staging", "Stopping") and progress.error:
        return _not_reset(observed, progress.error)
    if restore and restore.spec.from_.before_restore and restore.status.phase == "Failed":
        retry = f"To retry the rollback, delete EtcdRestore {restore.metadata.name}."
        return _not_reset(observed, sentences(restore.status.message, retry))
    return None


def _find_pause_or_hibernation(observed: Observation) -> Problem | None:
    """Return the problem of a target that needs no repair, only a change of its spec."""
    cluster = observed.cluster
    if cluster and cluster.spec.paused:
        return _not_reset(observed, "It is paused", action="Set its spec.paused to false.")
    if cluster and cluster.spec.hibernation.enabled and cluster.status.is_down_for_hibernation:
        return _not_reset(observed, "It is hibernated", action="Remove its spec.hibernation.")
    return None


def _not_reset(observed: Observation, cause: str, *, action: str = _REPAIR_HINT) -> Problem:
    message = sentences(
        f"EtcdCluster {observed.cluster_name} cannot be returned to its empty state",
        cause,
        action,
        "Do not disarm its alarm.",
    )
    return Problem(reason=MigrationReason.TARGET_NOT_RESET, message=message)
