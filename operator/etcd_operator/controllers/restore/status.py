"""Computes the status of an EtcdRestore from one observation and the problem that blocks it, if any."""

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.restore import RESTORE_ABANDONED
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, SAFETY_SNAPSHOT_LABEL, EtcdRestoreStatus, RestoreSource
from etcd_operator.api.units import Quantity
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.kube.conditions import STALE_REASONS, ConditionState, conditions, find_condition
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem, sentences

#: Reasons that imply a specific phase. Other problems mean that the restore has not started.
_PHASE_BY_REASON: dict[str, str] = {
    RestoreReason.SNAPSHOTTING: "Snapshotting",
    RestoreReason.CLUSTER_DELETED: "Failed",
    RestoreReason.SUPERSEDED: "Failed",
    RestoreReason.BACKUP_AMBIGUOUS: "Failed",
    RestoreReason.TARGET_NOT_RESTORABLE: "Failed",
    RestoreReason.CLUSTER_INACTIVE: "Failed",
    RestoreReason.REFUSED: "Failed",
    RestoreReason.EXPIRED: "Failed",
    RestoreReason.ALREADY_FINISHED: "Skipped",
}


def build_status(observed: Observation, problem: Problem | None) -> EtcdRestoreStatus:
    """Build the status of an unfinished restore."""
    previous = observed.restore.status
    progress = observed.progress
    snapshot = previous.safety_snapshot
    if observed.snapshot:
        snapshot = observed.snapshot.metadata.name if observed.snapshot.status.phase != "Failed" else None
    if problem:
        phase = _phase_for(observed, problem)
        reason = problem.reason
        message = problem.message
        is_blocked = not problem.transient
    else:
        phase = reason = progress.phase if progress else "Pending"
        message = _progress_message(observed, snapshot)
        if progress and phase in FINISHED_RESTORE_PHASES:
            message = sentences(message, progress.warning)
        is_blocked = bool(progress and progress.error)
        if phase not in FINISHED_RESTORE_PHASES and (failure := _cluster_failure(observed)):
            message = failure
            is_blocked = True
    source = None if phase == "Skipped" else _source(observed)
    return EtcdRestoreStatus(
        observed_generation=observed.restore.metadata.generation,
        phase=phase,
        message=message,
        cluster=observed.cluster_name,
        cluster_id=observed.requested_cluster_id,
        for_migration=observed.restore.is_for_migration or None,
        expires_at=observed.expires_at if phase in ("Pending", "Snapshotting", "Staging", "Stopping") else None,
        backup=source.location.stored_name if source else None,
        source=source,
        safety_snapshot=snapshot,
        size=Quantity.from_bytes(source.snapshot_bytes) if source and source.snapshot_bytes else None,
        completed_at=previous.completed_at or (progress.since if progress and phase == "Completed" else None),
        conditions=_conditions(observed, phase, reason, message, is_blocked=is_blocked),
    )


def refresh_finished_status(observed: Observation) -> EtcdRestoreStatus:
    """Acknowledge a spec change that arrived just before the final status. `kubectl wait` ignores older generations."""
    status, update = observed.restore.status, {"observed_generation": observed.restore.metadata.generation}
    refreshed = tuple(condition.model_copy(update=update) for condition in status.conditions)
    return status.model_copy(update={**update, "conditions": refreshed})


def _conditions(
    observed: Observation, phase: str, reason: str, message: str, *, is_blocked: bool
) -> tuple[Condition, ...]:
    """Build the conditions. Degraded means that the user needs to act."""
    restore = observed.restore
    ready = ConditionState("Ready", "True" if phase == "Completed" else "False", reason, message)
    restored = ConditionState("Restored", ready.status, reason, message)
    degraded = ConditionState("Degraded", "False", RestoreReason.AS_EXPECTED, "No action is required.")
    if observed.progress and (warning := observed.progress.warning):
        degraded = ConditionState("Degraded", "False", RestoreReason.CONTROLLERS_NOT_RESTARTED, warning)
    if phase == "Failed" or (is_blocked and phase != "Skipped"):
        degraded = ConditionState("Degraded", "True", reason, message)
    states = (restored, degraded, ready)
    return conditions(states, restore.status.conditions, generation=restore.metadata.generation, at=observed.at)


def _source(observed: Observation) -> RestoreSource | None:
    """Return the selected backup, if there is one."""
    return observed.source if isinstance(observed.source, RestoreSource) else observed.restore.status.source


def _phase_for(observed: Observation, problem: Problem) -> str:
    previous = observed.restore.status.phase
    keeps_phase = previous == "Starting" or problem.reason == RestoreReason.CLUSTER_BLOCKED
    return _PHASE_BY_REASON.get(problem.reason, previous if previous and keeps_phase else "Pending")


def _cluster_failure(observed: Observation) -> str:
    """Return why the progress in the EtcdCluster's status is out of date, or "" if it is current."""
    ready = find_condition(observed.cluster.status.conditions, "Ready") if observed.cluster else None
    if ready is None or ready.reason not in STALE_REASONS:
        return ""
    return f"EtcdCluster {observed.cluster_name} is blocked: {ready.message}"


def _progress_message(observed: Observation, snapshot: str | None) -> str:
    """Extend the EtcdCluster's progress message with the user's options."""
    progress = observed.progress
    if progress is None:
        cluster = observed.cluster
        obstacle = cluster.status.message if cluster and not cluster.status.is_settled else None
        return sentences(f"Waiting for EtcdCluster {observed.cluster_name} to process the request.", obstacle)
    message, spec = sentences(progress.message), observed.restore.spec
    if (
        progress.phase == "Completed"
        and (spec.from_.time or spec.from_.revision)
        and (source := observed.restore.status.source)
    ):
        message = f"Restored revision {source.revision}, as of {timestamp(source.time)}. {message}"
    if progress.error and progress.phase != "Failed":
        if progress.error not in message:
            message += f" The restore is blocked: {sentences(progress.error)}"
        message += " The restore continues when the cause is fixed."
    elif observed.seconds_until_staging_is_slow == 0:
        name = observed.cluster_name
        message += (
            f" If this does not advance, run `kubectl etcd status {name}`, and check the store. "
            f"To stage a volume again, delete its pod {name}-N-restore."
        )
    elif progress.phase == "Failed" and (earlier := _earlier_snapshot(observed)):
        message += f" To get the previous data back, restore EtcdBackup {earlier}."
    elif progress.phase == "Failed" and spec.from_.store and not progress.cluster_id:
        if not observed.restore.is_for_migration and progress.reason != RESTORE_ABANDONED:
            message += " To try again, create an EtcdRestore with a different name."
    elif progress.phase == "Completed" and not observed.restore.is_for_migration:
        message += f" To undo this, create an EtcdRestore with from.beforeRestore: {observed.restore.metadata.name}."
        if snapshot:
            message += f" EtcdBackup {snapshot} also contains the previous data."
    return message


def _earlier_snapshot(observed: Observation) -> str | None:
    """Return the name of the safety snapshot of the restore that this one rolls back."""
    names = (
        backup.metadata.name
        for backup in observed.backups
        if backup.metadata.labels.get(SAFETY_SNAPSHOT_LABEL) == observed.undone_restore
    )
    return next(names, None)
