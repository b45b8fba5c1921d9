"""Computes the status of an EtcdRestore from one observation and the problem that blocks it, if any."""

from datetime import datetime

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.restore import RESTORE_ABANDONED, ROLLBACK_FAILED
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestoreStatus, RestoreSource
from etcd_operator.api.units import Quantity
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.kube.conditions import STALE_REASONS, ConditionState, conditions, find_condition
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem, sentences

#: Reasons that imply a specific phase. Other problems mean that the restore has not started.
_PHASE_BY_REASON: dict[str, str] = {
    RestoreReason.SNAPSHOTTING: "Snapshotting",
    RestoreReason.CANCELED: "Canceled",
    RestoreReason.CLUSTER_DELETED: "Failed",
    RestoreReason.SUPERSEDED: "Failed",
    RestoreReason.BACKUP_AMBIGUOUS: "Failed",
    RestoreReason.TARGET_NOT_RESTORABLE: "Failed",
    RestoreReason.CLUSTER_INACTIVE: "Failed",
    RestoreReason.REFUSED: "Failed",
    RestoreReason.EXPIRED: "Failed",
    RestoreReason.ALREADY_FINISHED: "Skipped",
    RestoreReason.ROLLBACK_SKIPPED: "Skipped",
}
#: Why a rollback can wait before it is submitted. The restore keeps its phase meanwhile.
_ROLLBACK_WAITS = (
    RestoreReason.SNAPSHOTTING,
    RestoreReason.SNAPSHOT_FAILED,
    RestoreReason.AVAILABILITY_UNKNOWN,
    RestoreReason.WAITING_FOR_OTHER_RESTORE,
    RestoreReason.REQUEST_REJECTED,
)
#: The value of `status.rollback`, by the reason of the problem.
_ROLLBACK_BY_REASON: dict[str, str] = {
    RestoreReason.CANNOT_ROLL_BACK: "Rejected",
    RestoreReason.CLUSTER_DELETED: "Rejected",
    RestoreReason.ROLLBACK_SKIPPED: "Skipped",
}


def build_status(observed: Observation, problem: Problem | None) -> EtcdRestoreStatus:
    """Build the status of an unfinished restore."""
    previous = observed.restore.status
    progress = observed.progress
    snapshot = previous.safety_snapshot
    if observed.snapshot and not observed.restore.spec.rollback:
        snapshot = observed.snapshot.metadata.name if observed.snapshot.status.phase != "Failed" else None
    if problem:
        phase = _phase_for(observed, problem)
        reason = problem.reason
        message = problem.message
        is_blocked = not problem.transient
    else:
        phase = reason = _reported_phase(observed)
        message = _progress_message(observed, snapshot)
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
        expires_at=_expires_at(observed, phase, reason),
        backup=source.location.stored_name if source else None,
        source=source,
        safety_snapshot=snapshot,
        size=Quantity.from_bytes(source.snapshot_bytes) if source and source.snapshot_bytes else None,
        completed_at=previous.completed_at or (progress.since if progress and phase == "Completed" else None),
        rollback=_ROLLBACK_BY_REASON.get(reason) if observed.restore.spec.rollback else None,
        conditions=_conditions(observed, phase, reason, message, is_blocked=is_blocked),
    )


def _reported_phase(observed: Observation) -> str:
    """Return the phase in the EtcdCluster's status, unless that still describes a rollback that it has refused."""
    progress = observed.progress
    if progress and progress.reason == ROLLBACK_FAILED and not progress.cluster_id:
        return observed.restore.status.phase or "Pending"
    if progress:
        return progress.phase
    # A finished restore keeps its outcome until the EtcdCluster answers the request for a rollback.
    previous = observed.restore.status.phase
    return previous if previous in FINISHED_RESTORE_PHASES and not observed.restore.is_for_migration else "Pending"


def _expires_at(observed: Observation, phase: str, reason: str) -> datetime | None:
    """Return `status.expiresAt`. A rollback keeps it until the field is unset, so that it is not renewed."""
    if not observed.restore.spec.rollback:
        return observed.expires_at if phase in ("Pending", "Snapshotting", "Staging", "Stopping") else None
    if observed.expires_at and reason == RestoreReason.CANNOT_ROLL_BACK:
        # A rejected rollback expires now. Otherwise, any later change of the spec could start it.
        return min(observed.expires_at, observed.at)
    return observed.expires_at if reason != RestoreReason.ROLLBACK_SKIPPED else None


def refresh_finished_status(observed: Observation) -> EtcdRestoreStatus:
    """Update a finished restore's conditions after a spec change. `kubectl wait` ignores older generations."""
    status = observed.restore.status
    generation = observed.restore.metadata.generation
    restored = find_condition(status.conditions, "Restored")
    if status.observed_generation == generation or status.phase is None or restored is None:
        return status
    reason, message = restored.reason, restored.message
    # In a finished restore, only a rollback has an expiry. The deletion of the cluster is an outcome of its own.
    had_rollback = status.expires_at is not None or status.rollback == "Rejected" or reason in _ROLLBACK_WAITS
    describes_rollback = had_rollback and reason != RestoreReason.CLUSTER_DELETED
    if status.phase == "Completed":  # A rollback that was pending or rejected is no longer requested.
        reason, message = "Completed", "The backup was restored."
    elif status.phase == "Failed" and describes_rollback:
        reason = "Failed"
        message = "The restore or its rollback did not complete. Check the cluster's data."
        if observed.progress and observed.progress.phase == "Failed":
            message = observed.progress.message
    elif status.phase == "Skipped" and describes_rollback:
        reason, message = RestoreReason.ALREADY_FINISHED, "This object changed no data."
    refreshed = _conditions(observed, status.phase, reason, message, is_blocked=False)
    update = {"observed_generation": generation, "message": message, "expires_at": None, "conditions": refreshed}
    if status.rollback == "Rejected":
        update["rollback"] = None
    return status.model_copy(update=update)


def _conditions(
    observed: Observation, phase: str, reason: str, message: str, *, is_blocked: bool
) -> tuple[Condition, ...]:
    """Build the conditions. Ready means that the outcome matches the spec, and Degraded that the user needs to act."""
    restore = observed.restore
    is_ready = phase == ("RolledBack" if restore.spec.rollback else "Completed")
    ready = ConditionState("Ready", "True" if is_ready else "False", reason, message)
    restored = ConditionState("Restored", "True" if phase == "Completed" else "False", reason, message)
    degraded = ConditionState("Degraded", "False", RestoreReason.AS_EXPECTED, "No action is required.")
    is_as_requested = reason in (RestoreReason.CANCELED, RestoreReason.ALREADY_FINISHED, RestoreReason.ROLLBACK_SKIPPED)
    if phase == "Failed" or (is_blocked and not is_as_requested):
        degraded = ConditionState("Degraded", "True", reason, message)
    states = (restored, degraded, ready)
    return conditions(states, restore.status.conditions, generation=restore.metadata.generation, at=observed.at)


def _source(observed: Observation) -> RestoreSource | None:
    """Return the selected backup, if there is one."""
    if observed.restore.spec.rollback:
        return observed.restore.status.source
    return observed.source if isinstance(observed.source, RestoreSource) else observed.restore.status.source


def _phase_for(observed: Observation, problem: Problem) -> str:
    previous = observed.restore.status
    if problem.reason == RestoreReason.CLUSTER_BLOCKED:
        return previous.phase or "Pending"
    if problem.reason == RestoreReason.REQUEST_REJECTED and previous.phase in FINISHED_RESTORE_PHASES:
        return previous.phase
    has_run = observed.id in observed.history or previous.phase in FINISHED_RESTORE_PHASES
    is_rollback_waiting = observed.restore.spec.rollback and has_run and problem.reason in _ROLLBACK_WAITS
    if problem.reason != RestoreReason.CANNOT_ROLL_BACK and not is_rollback_waiting:
        return _PHASE_BY_REASON.get(problem.reason, "Pending")
    progress = observed.progress
    if progress and progress.cluster_id and progress.reason == ROLLBACK_FAILED:
        return "Failed"  # The members have already switched back, so the restored data is no longer served.
    # Return to the phase from before the rollback request, which may have changed it to Pending or RollingBack.
    # Otherwise the restore would never finish, and its request would block all other restores.
    if previous.phase in FINISHED_RESTORE_PHASES:
        return previous.phase
    if previous.completed_at:
        return "Completed"
    if progress and previous.source and observed.id in observed.history and not observed.restore.is_for_migration:
        if progress.cluster_id:  # The restore has switched, and continues.
            return progress.phase
        if progress.reason == ROLLBACK_FAILED:  # Its progress returns when the rejected request is withdrawn.
            return previous.phase or "Starting"
    return "Failed" if previous.source else "Skipped"  # A skipped restore never selects a backup.


def _cluster_failure(observed: Observation) -> str:
    """Return why the progress in the EtcdCluster's status is out of date, or "" if it is current."""
    ready = find_condition(observed.cluster.status.conditions, "Ready") if observed.cluster else None
    if ready is None or ready.reason not in STALE_REASONS:
        return ""
    return f"EtcdCluster {observed.cluster_name} is blocked: {ready.message}"


def _progress_message(observed: Observation, snapshot: str | None) -> str:
    """Extend the EtcdCluster's progress message with the user's options."""
    progress = observed.progress
    if progress is None or (progress.phase == "Completed" and observed.restore.spec.rollback):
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
    elif progress.phase == "Failed" and spec.from_.store and not progress.cluster_id:
        if not observed.restore.is_for_migration and progress.reason != RESTORE_ABANDONED:
            message += " To try again, create an EtcdRestore with a different name."
    elif progress.phase == "Completed" and not observed.restore.is_for_migration:
        message += " To return to the previous data, set spec.rollback to true."
        if snapshot:
            message += f" EtcdBackup {snapshot} also contains the previous data."
    elif progress.phase == "RolledBack" and observed.snapshot and observed.snapshot.status.phase == "Completed":
        message += f" EtcdBackup {observed.snapshot.metadata.name} contains the data from before the rollback."
    return message
