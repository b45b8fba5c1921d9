"""Computes the status of an EtcdRestore from one observation and the problem that blocks it, if any."""

from dataclasses import dataclass

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.restore import RESTORE_ABANDONED, RestoreProgress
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
    RestoreReason.POINT_NOT_RESTORABLE: "Failed",
    RestoreReason.CLUSTER_INACTIVE: "Failed",
    RestoreReason.REFUSED: "Failed",
    RestoreReason.EXPIRED: "Failed",
    RestoreReason.ALREADY_FINISHED: "Skipped",
}
#: The phases in which the members have not restarted with the restored data.
_EXPIRING_PHASES = ("Pending", "Snapshotting", "Staging", "Stopping")


@dataclass(frozen=True, slots=True)
class _Report:
    """The phase, with the reason and message for the conditions. A blocked restore needs the user to act."""

    phase: str
    reason: str
    message: str
    is_blocked: bool


def build_status(observed: Observation, problem: Problem | None) -> EtcdRestoreStatus:
    """Build the status of an unfinished restore."""
    report = _report_problem(observed, problem) if problem else _report_progress(observed)
    source = None if report.phase == "Skipped" else _source(observed)
    completed_at = observed.progress.since if observed.progress and report.phase == "Completed" else None
    return EtcdRestoreStatus(
        observed_generation=observed.restore.metadata.generation,
        phase=report.phase,
        message=report.message,
        cluster=observed.cluster_name,
        cluster_id=observed.requested_cluster_id,
        for_migration=observed.restore.is_for_migration or None,
        expires_at=observed.expires_at if report.phase in _EXPIRING_PHASES else None,
        backup=source.location.stored_name if source else None,
        source=source,
        safety_snapshot=_safety_snapshot(observed),
        size=Quantity.from_bytes(source.snapshot_bytes) if source and source.snapshot_bytes else None,
        completed_at=observed.restore.status.completed_at or completed_at,
        conditions=_conditions(observed, report),
    )


def refresh_finished_status(observed: Observation) -> EtcdRestoreStatus:
    """Acknowledge a spec change that arrived just before the final status. `kubectl wait` ignores older generations."""
    status, update = observed.restore.status, {"observed_generation": observed.restore.metadata.generation}
    refreshed = tuple(condition.model_copy(update=update) for condition in status.conditions)
    return status.model_copy(update={**update, "conditions": refreshed})


def _report_problem(observed: Observation, problem: Problem) -> _Report:
    previous = observed.restore.status.phase
    keeps_phase = previous == "Starting" or problem.reason == RestoreReason.CLUSTER_BLOCKED
    phase = _PHASE_BY_REASON.get(problem.reason, previous if previous and keeps_phase else "Pending")
    return _Report(phase, problem.reason, problem.message, is_blocked=not problem.transient and phase != "Skipped")


def _report_progress(observed: Observation) -> _Report:
    """Pass on the progress that the EtcdCluster reports, with the user's options."""
    progress = observed.progress
    phase = progress.phase if progress else "Pending"
    if phase not in FINISHED_RESTORE_PHASES and (failure := _cluster_failure(observed)):
        return _Report(phase, phase, failure, is_blocked=True)
    if progress is None:
        cluster = observed.cluster
        obstacle = cluster.status.message if cluster and not cluster.status.is_settled else None
        message = sentences(f"Waiting for EtcdCluster {observed.cluster_name} to process the request.", obstacle)
        return _Report(phase, phase, message, is_blocked=False)
    requested, source = observed.restore.spec.from_, observed.restore.status.source
    recovery_point = ""
    if phase == "Completed" and source and (requested.time or requested.revision):
        recovery_point = f"Restored revision {source.revision}, as of {timestamp(source.time)}."
    message = sentences(
        recovery_point,
        progress.message,
        _advise(observed, progress),
        progress.warning if phase in FINISHED_RESTORE_PHASES else "",
    )
    return _Report(phase, phase, message, is_blocked=bool(progress.error))


def _conditions(observed: Observation, report: _Report) -> tuple[Condition, ...]:
    restore = observed.restore
    ready = ConditionState("Ready", "True" if report.phase == "Completed" else "False", report.reason, report.message)
    restored = ConditionState("Restored", ready.status, report.reason, report.message)
    states = (restored, _degraded_condition(observed, report), ready)
    return conditions(states, restore.status.conditions, generation=restore.metadata.generation, at=observed.at)


def _degraded_condition(observed: Observation, report: _Report) -> ConditionState:
    if report.phase == "Failed" or report.is_blocked:
        return ConditionState("Degraded", "True", report.reason, report.message)
    if observed.progress and (warning := observed.progress.warning):
        return ConditionState("Degraded", "False", RestoreReason.CONTROLLERS_NOT_RESTARTED, warning)
    return ConditionState("Degraded", "False", RestoreReason.AS_EXPECTED, "")


def _source(observed: Observation) -> RestoreSource | None:
    """Return the selected backup, if there is one."""
    return observed.source if isinstance(observed.source, RestoreSource) else observed.restore.status.source


def _safety_snapshot(observed: Observation) -> str | None:
    """Return the name of the safety snapshot, unless it has failed."""
    if observed.snapshot is None:
        return observed.restore.status.safety_snapshot
    return None if observed.snapshot.status.phase == "Failed" else observed.snapshot.metadata.name


def _cluster_failure(observed: Observation) -> str:
    """Return why the progress in the EtcdCluster's status is out of date, or "" if it is current."""
    ready = find_condition(observed.cluster.status.conditions, "Ready") if observed.cluster else None
    if ready is None or ready.reason not in STALE_REASONS:
        return ""
    return f"EtcdCluster {observed.cluster_name} is blocked: {ready.message}"


def _advise(observed: Observation, progress: RestoreProgress) -> str:
    """Return what the user can do next, or "" if the restore only needs time."""
    if progress.phase == "Failed":
        if earlier := _earlier_snapshot(observed):
            return f"To get the previous data back, restore EtcdBackup {earlier}."
        if observed.restore.is_for_migration or progress.reason == RESTORE_ABANDONED:
            return ""
        if observed.restore.spec.from_.store and not progress.cluster_id:
            return "To try again, create an EtcdRestore with a different name."
        return ""
    if progress.error:
        cause = "" if progress.error in sentences(progress.message) else f"The restore is blocked: {progress.error}"
        return sentences(cause, "The restore continues when the cause is fixed.")
    if observed.seconds_until_staging_is_slow == 0:
        return f"If this does not advance, check the store, then delete pod {observed.cluster_name}-N-restore to retry."
    if progress.phase == "Completed" and not observed.restore.is_for_migration:
        snapshot = _safety_snapshot(observed)
        return sentences(
            f"The previous data is in EtcdBackup {snapshot}." if snapshot else "",
            f"To roll back, create an EtcdRestore with from.beforeRestore: {observed.restore.metadata.name}.",
        )
    return ""


def _earlier_snapshot(observed: Observation) -> str | None:
    """Return the name of the safety snapshot of the restore that this one rolls back."""
    names = (
        backup.metadata.name
        for backup in observed.backups
        if backup.metadata.labels.get(SAFETY_SNAPSHOT_LABEL) == observed.undone_restore
    )
    return next(names, None)
