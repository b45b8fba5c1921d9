"""Computes the status of an EtcdBackup from one observation.

A Completed or Failed status is not evaluated again, because the Job may be gone by then. It changes afterward only if
the stored backup turns out to be damaged (see `core.backup.damage`) or missing (see `core.backup.missing`).
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from etcd_operator.api.backup import EtcdBackup, EtcdBackupStatus
from etcd_operator.api.units import Quantity
from etcd_operator.controllers.backup.plan.preconditions import find_pod_problem
from etcd_operator.controllers.backup.resources import CONTAINER, JOB_DEADLINE_SECONDS
from etcd_operator.controllers.backup.state import Observation, is_saving, last_started_container
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.backup.restorable import backup_conditions
from etcd_operator.core.backup.store_access import backup_url
from etcd_operator.core.backup.summary_status import parse_summary
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.helper.status import START_TIMEOUT, has_failed, has_started
from etcd_operator.core.kube.conditions import ConditionState, Event, conditions, transition_events
from etcd_operator.core.kube.names import OWNS_STORED_BACKUP
from etcd_operator.core.kube.pod_setup import describe_setup
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.percentage import format_percentage
from etcd_operator.core.problem import Problem, sentences

DELETION_BLOCKED_CONDITION = "DeletionBlocked"
#: Status fields that are recomputed on every reconcile. All other fields describe the stored backup.
_RECOMPUTED_FIELDS = {"observed_generation", "phase", "message", "url", "conditions"}
#: Condition reason and message for each value of `status.warning` that concerns the data.
_WARNINGS = {
    "Corrupt": (
        BackupReason.SOURCE_CORRUPT,
        "The data may be corrupt, because etcd had a CORRUPT alarm. Prefer an older backup.",
    ),
    "WithoutQuorum": (BackupReason.SAVED_WITHOUT_QUORUM, "The cluster had no quorum, so recent writes may be missing."),
}
_VERIFICATION_MESSAGES = {
    "None": "The backup was not verified.",
    "Checksum": "The checksum was verified.",
    "Restore": "The backup passed a test restore.",
}
#: Messages for the progress phases that precede the first byte of the snapshot.
_SETUP_PHASES = {"Opening": "Connecting to the store.", "Connecting": "Connecting to the members."}


@dataclass(frozen=True, slots=True)
class BackupReport:
    """The backup's phase, with the reason and message for its conditions."""

    phase: Literal["Pending", "Running", "Completed", "Failed"]
    reason: str
    message: str


def evaluate_backup(observed: Observation, problem: Problem | None) -> BackupReport:
    """Determine the backup's phase. `problem` is what prevents its Job from starting, if anything."""
    if problem is not None:
        return BackupReport("Pending", problem.reason, problem.message)
    if observed.is_saved:
        return _report_completion(observed)
    if observed.has_given_up:
        cause = observed.failure_cause
        if _backup_details(observed) and not observed.failed_permanently:
            return _report_completion(observed, test_restore_error=cause)
        message = f"The backup failed and will not be retried: {cause} Any data that it wrote remains in the store."
        if observed.has_etcd_error:
            message += f" To check the members, run `kubectl etcd status {observed.backup.spec.cluster_ref.name}`."
        return BackupReport("Failed", BackupReason.FAILED, message)
    if observed.stall:
        return BackupReport("Running", BackupReason.RETRYING, observed.stall)
    reason, message = _current_activity(observed)
    if observed.problem:
        message += f" The last attempt failed: {sentences(observed.problem)}"
    is_pending = reason in (BackupReason.POD_REJECTED, BackupReason.POD_PENDING) and _has_never_started(observed)
    return BackupReport("Pending" if is_pending else "Running", reason, message)


def build_status(observed: Observation, report: BackupReport) -> EtcdBackupStatus:
    """Build the complete status, including the details of the stored backup."""
    backup = observed.backup
    fields: dict[str, Any] = {}
    if report.phase in ("Completed", "Running"):
        fields = _backup_details(observed) or {"size": _saved_size(observed)}
    if report.reason == BackupReason.RESTORE_NOT_TESTED:
        fields = {**fields, "warning": "RestoreNotTested"}
    return EtcdBackupStatus(
        observed_generation=backup.metadata.generation,
        phase=report.phase,
        message=report.message,
        url=_data_url(observed),
        conditions=backup_conditions(
            backup, report.phase, report.reason, report.message, observed.at, is_adopted=observed.is_adopted
        ),
        **fields,
    )


def _data_url(observed: Observation) -> str | None:
    backup, manifest = observed.backup, observed.result or observed.stored_manifest or {}
    if backup.status.verified and not manifest:  # The pods are gone.
        return backup.status.url
    return backup_url(
        backup.spec.store,
        backup.metadata.name,
        observed.backup_id,
        encrypted=bool(backup.recipients),
        upload=manifest.get("upload", 1),
    )


def status_events(observed: Observation, status: EtcdBackupStatus, report: BackupReport) -> list[Event]:
    """Return the event for a backup that has just completed or had a new kind of failure."""
    is_failure = report.reason in (BackupReason.FAILED, BackupReason.RETRYING, BackupReason.POD_REJECTED)
    if not is_failure and report.phase != "Completed":
        return []
    before = observed.backup.status.conditions
    return transition_events(before, status.conditions, "Complete", warning=report.reason != BackupReason.SAVED)


def refresh_finished_status(backup: EtcdBackup) -> EtcdBackupStatus:
    """Set the current generation in a final status. `kubectl wait` ignores conditions of an older generation."""
    update = {"observed_generation": backup.metadata.generation}
    conditions = tuple(condition.model_copy(update=update) for condition in backup.status.conditions)
    return backup.status.model_copy(update={**update, "conditions": conditions})


def deletion_status(observed: Observation, problem: Problem | None) -> EtcdBackupStatus:
    """Return the status of a terminating backup. `problem` is why its stored data cannot be deleted, if anything."""
    backup, status = observed.backup, observed.backup.status
    others = tuple(condition for condition in status.conditions if condition.type != DELETION_BLOCKED_CONDITION)
    if problem is None:
        was_blocked = others != status.conditions
        update = {"conditions": others, "message": "Deleting the stored backup."}
        return status.model_copy(update=update) if was_blocked else status
    state = ConditionState(DELETION_BLOCKED_CONDITION, "True", problem.reason, problem.message)
    blocked = conditions([state], status.conditions, generation=backup.metadata.generation, at=observed.at)
    return status.model_copy(update={"conditions": (*others, *blocked), "message": problem.message})


def _saved_size(observed: Observation) -> Quantity | None:
    """Return the last known number of snapshot bytes written to the store."""
    if observed.progress is None or observed.progress.phase in _SETUP_PHASES:
        return observed.backup.status.size
    return Quantity.from_bytes(
        observed.progress.total if observed.progress.phase == "Verifying" else observed.progress.done
    )


def _report_completion(observed: Observation, *, test_restore_error: str = "") -> BackupReport:
    """Report a complete backup. `test_restore_error` explains why a requested test restore could not run."""
    details = _backup_details(observed)
    reason = BackupReason.SAVED
    if observed.is_adopted:
        origin = f"Found an existing backup with this name from {details['started_at']:%Y-%m-%d %H:%M} UTC."
    else:
        origin = f"Saved revision {details['revision']} from member {details['member']}."
    parts = [origin, _VERIFICATION_MESSAGES[details["verified"]]]
    if details["encrypted"]:
        parts.append("The backup is encrypted.")
    if details["locked_until"]:
        parts.append(f"The store locks it until {details['locked_until']:%Y-%m-%d %H:%M} UTC.")
    if test_restore_error:
        reason = BackupReason.RESTORE_NOT_TESTED
        parts.append(f"The test restore could not run: {_explain_untested(observed, test_restore_error)}")
    if details["warning"] in _WARNINGS:
        reason, warning = _WARNINGS[details["warning"]]
        parts.append(warning)
    parts.append(_describe_acceptance(observed, details))
    if observed.is_adopted:
        parts.append("No new snapshot was taken. To take one, use a different name.")
    if observed.is_adopted and observed.backup.spec.deletion_policy == "Delete":
        consent = f"{OWNS_STORED_BACKUP}={observed.backup.metadata.uid}"
        parts.append(f"The deletionPolicy Delete applies only with the annotation {consent}.")
    return BackupReport("Completed", reason, sentences(*parts))


def _explain_untested(observed: Observation, error: str) -> str:
    """A private key is never inherited, because the author of an EtcdBackup may have no access to its Secret."""
    if observed.lacks_decryption_key and observed.backup.spec.encryption is None:
        return "The backup inherited only public keys. To test the next one, set spec.encryption with an identityRef."
    return error


def _describe_acceptance(observed: Observation, details: Mapping[str, Any]) -> str:
    """Report the outcome of spec.acceptClusterID, or return "" if that is not set."""
    if details["accepted"]:
        return "The data is accepted as the cluster's latest, so its earlier backups can expire."
    cluster_id = observed.backup.spec.accept_cluster_id
    if not cluster_id:
        return ""
    if cluster_id != details["cluster_id"]:
        return f"The data was not accepted, because it has cluster ID {details['cluster_id']} instead of {cluster_id}."
    return "The data was not accepted, because that requires a new snapshot of a healthy cluster."


def _current_activity(observed: Observation) -> tuple[str, str]:
    """Return the reason and message for a Job that is running or about to start."""
    if progress := observed.progress:
        if progress.phase in _SETUP_PHASES:
            return BackupReason.CONNECTING, _SETUP_PHASES[progress.phase]
        reason = BackupReason.VERIFYING if progress.phase == "Verifying" else BackupReason.SAVING
        return reason, f"{reason} the snapshot {format_percentage(progress.done, progress.total)}."
    if observed.failed_permanently:
        return BackupReason.FAILING, "The backup cannot be retried."
    pod = observed.pods[-1] if observed.pods else None
    prefix = "The backup is stored, but its test restore is delayed. " if _backup_details(observed) else ""
    if pod is None or not is_saving(pod):
        if problem := find_pod_problem(observed):
            return problem.reason, prefix + problem.message
        if pod and observed.backup.spec.verify == "Restore" and not has_failed(pod) and last_started_container(pod):
            return BackupReason.TESTING_RESTORE, f"Running a test restore. {observed.test_progress or ''}".strip()
    elif _is_unobservable(observed, pod):
        return BackupReason.STARTING, (
            f"Pod {pod.name} is running, but the operator cannot read its progress on port {PROGRESS_PORT}, and stops "
            f"it only after {JOB_DEADLINE_SECONDS // 3600} hours. Check its logs, NetworkPolicies and service mesh."
        )
    setup = describe_setup(observed.active_pod, observed.warnings, observed.at)
    if observed.problem:
        return BackupReason.RETRYING, sentences(f"{prefix}The Job is retrying.", setup)
    message = setup or observed.missing_pod_message or "Waiting for the backup Job to report progress."
    return BackupReason.STARTING, message


def _is_unobservable(observed: Observation, pod: Pod) -> bool:
    """Whether the saving container should serve its progress by now, but the operator cannot reach it."""
    running = pod.container(CONTAINER).running
    if running is None or observed.is_silent or pod.is_terminating:
        return False
    return observed.at - pod.plausible_time(running.started_at, observed.at) > START_TIMEOUT


def _has_never_started(observed: Observation) -> bool:
    """Whether it is certain that no pod has written to the store. A schedule then has no stored data to delete."""
    has_failed_pods = observed.job is not None and bool(observed.job.status.get("failed"))
    if has_failed_pods or observed.backup.status.size is not None:
        return False
    return not any(map(has_started, observed.pods))


def _backup_details(observed: Observation) -> dict[str, Any]:
    """Return the status fields that describe the stored backup, or {} until it is fully stored.

    The values come from the Job's manifest, or from the previous status if the pods are gone.
    """
    if observed.result or observed.stored_manifest:
        result = {**(observed.stored_manifest or {}), **(observed.result or {})}  # Only the first has the lock.
        # The agent accepts an existing backup only if it has the recipients of the task.
        is_encrypted = bool(observed.backup.recipients)
        catalog = observed.backup.status.internal.catalog or parse_summary(result.get("catalog"), observed.at)
        internal = {
            "key_ages": result.get("key_ages"),
            "auth_version": result.get("auth_version"),
            "raft_position": result.get("raft_position"),
            "catalog": catalog,
            "orphaned_backups": result.get("orphaned") or None,
        }
        return {**_details_from_manifest(result), "encrypted": is_encrypted, "internal": internal}
    previous = observed.backup.status
    fields = EtcdBackupStatus.model_fields.keys() - _RECOMPUTED_FIELDS
    return {name: getattr(previous, name) for name in fields} if previous.verified else {}


def _details_from_manifest(result: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a serialized `BackupManifest` to status fields."""
    started_at = datetime.fromisoformat(result["started_at"])
    completed_at = datetime.fromisoformat(result["completed_at"])
    return {
        "size": Quantity.from_bytes(result["snapshot_bytes"]),
        "revision": result["revision"],
        "verified": result["verified"],
        "accepted": result.get("accepted"),
        "warning": _warning(result),
        "duration": format_age(int((completed_at - started_at).total_seconds())),
        "locked_until": datetime.fromisoformat(result["locked_until"]) if "locked_until" in result else None,
        "cluster_id": result["cluster_id"],
        "timeline_id": result.get("timeline_id"),
        "etcd_version": result["etcd_version"],
        "member": result["member"],
        "keys": result["keys"],
        "snapshot_bytes": result["snapshot_bytes"],
        "snapshot_sha256": result["snapshot_sha256"],
        "stored_bytes": result["stored_bytes"],
        "stored_sha256": result["stored_sha256"],
        "started_at": started_at,
        "completed_at": completed_at,
    }


def _warning(result: Mapping[str, Any]) -> str | None:
    if result.get("corrupt"):
        return "Corrupt"
    return None if result.get("confirmed", True) else "WithoutQuorum"


def format_age(seconds: int) -> str:
    """Format a duration like the ages in `kubectl get`: 2s, 3m20s, 2h5m."""
    minutes, extra_seconds = divmod(max(seconds, 0), 60)
    hours, extra_minutes = divmod(minutes, 60)
    if hours:
        return f"{hours}h{extra_minutes}m" if extra_minutes else f"{hours}h"
    if minutes:
        return f"{minutes}m{extra_seconds}s" if extra_seconds else f"{minutes}m"
    return f"{extra_seconds}s"
