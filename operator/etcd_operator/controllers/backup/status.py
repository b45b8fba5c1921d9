"""Computes the status of an EtcdBackup from one observation.

A Complete or Failed status is not evaluated again, because the Job may be gone by then. Only a restore that finds the
stored backup damaged changes it afterward (see `core.backup.restorable`).
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal

from etcd_operator.api import EtcdBackupStatus, Quantity
from etcd_operator.controllers.backup.plan import Obstacle
from etcd_operator.controllers.backup.state import Observation, containers, saves, stage
from etcd_operator.core.backup.store_access import place
from etcd_operator.core.kube.conditions import ConditionState, conditions
from etcd_operator.core.kube.names import CORRUPT, UNTRIED, WITHOUT_QUORUM, Manifest

State = Literal["Waiting", "Running", "Complete", "Failed"]

#: Status fields that are recomputed on every reconcile. All other fields describe the stored backup.
_OF_NOW = {"observed_generation", "state", "summary", "url", "conditions"}
#: Condition reason of a backup that completed without warnings.
SAVED = "Saved"
#: Condition reason, summary, and message suffix for each value of `status.doubt`.
_DOUBTS: dict[str | None, tuple[str, str, str]] = {
    "Corrupt": (
        CORRUPT,
        "Complete, of corrupt data",
        "; etcd says that its members' data differs (alarm CORRUPT): an older backup may be the better one",
    ),
    "WithoutQuorum": (
        WITHOUT_QUORUM,
        "Complete, without a quorum",
        "; etcd had no quorum, so the last writes before it may be missing",
    ),
}
#: Longer summaries are truncated. The condition has the full text.
_WIDEST = 90
#: Time for a pod to mount its volumes and pull its image before the status suggests `kubectl describe`.
STARTS_WITHIN = timedelta(seconds=60)
#: Descriptions of the progress phases that precede the first byte of the snapshot.
_BEFORE = {"Opening": "asking the store", "Connecting": "asking the members"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The backup's state, with a condition reason, a summary for the STATUS column, and a condition message."""

    state: State
    reason: str
    summary: str
    message: str


def verdict(observed: Observation, problem: Obstacle | None) -> Verdict:
    """Determine the backup's state. `problem` is what prevents its Job from starting, if anything."""
    if problem is not None:
        return Verdict(state="Waiting", reason=problem.reason, summary=problem.summary, message=problem.message)
    # The pod phase lags the container's exit by a few seconds. Wait for it only if a test restore follows.
    if observed.result is not None or (observed.stored is not None and observed.backup.spec.verify != "Restore"):
        return _complete(observed)
    if observed.job_state == "Failed" or observed.lost_node:
        cause = _why_given_up(observed)
        if _facts(observed) and not observed.refused:
            return _complete(observed, untried=cause)
        return Verdict(
            state="Failed",
            reason="Failed",
            summary=f"Failed: {cause}",
            message=f"{cause}. What is in the store under the name of this backup, if anything, is left there, and no"
            " restore takes it. Create another EtcdBackup to try again",
        )
    return _running(observed)


def status(seen: Observation, told: Verdict) -> EtcdBackupStatus:
    """Build the complete status, including the details of the stored backup."""
    backup = seen.backup
    fields: dict[str, Any] = {}
    if told.state in ("Complete", "Running"):
        fields = _facts(seen) or {"size": _saved_so_far(seen)}
    return EtcdBackupStatus(
        observed_generation=backup.metadata.generation,
        state=told.state,
        summary=told.summary if len(told.summary) <= _WIDEST else f"{told.summary[: _WIDEST - 1]}…",
        url=place(backup.spec.store, backup.metadata.name, seen.backup_id),
        conditions=conditions(
            [
                ConditionState(
                    type="Complete",
                    status="True" if told.state == "Complete" else "False",
                    reason=told.reason,
                    message=told.message,
                ),
                ConditionState(
                    type="Failed",
                    status="True" if told.state == "Failed" else "False",
                    reason=told.reason if told.state == "Failed" else "AsExpected",
                    message=told.message if told.state == "Failed" else "nothing has failed for good",
                ),
            ],
            backup.status.conditions,
            generation=backup.metadata.generation,
            at=seen.at,
        ),
        **fields,
    )


def _saved_so_far(observed: Observation) -> Quantity | None:
    """Return the last known number of snapshot bytes written to the store."""
    if observed.progress is None or observed.progress.phase in _BEFORE:
        return observed.backup.status.size
    return Quantity.from_bytes(
        observed.progress.total if observed.progress.phase == "Verifying" else observed.progress.done
    )


def _complete(observed: Observation, *, untried: str = "") -> Verdict:
    """Report a complete backup. `test_restore_error` explains why a requested test restore could not run."""
    details, backup = _facts(observed), observed.backup
    verification = {
        "None": "it was not read back, which only a restore will do",
        "Checksum": "all of it was read back and is what etcd sent",
        "Restore": "it was restored in an etcd of its own, which has the same keys",
    }.get(details["verified"], "")
    reason, summary, warning = _DOUBTS.get(details["doubt"], (SAVED, "Complete", ""))
    if untried:
        reason, summary = (UNTRIED, "Complete, without a trial restore") if reason == SAVED else (reason, summary)
        warning += f"; only its trial restore could not be done: {untried}"
    if observed.backup_id != backup.metadata.uid:
        taken_at = f"{details['started_at']:%Y-%m-%d %H:%M} UTC"
        summary += f" (existing backup from {taken_at})"
        warning += (
            f". An earlier EtcdBackup with this name took it at {taken_at}. For a new snapshot, use a different name"
        )
    return Verdict(
        state="Complete",
        reason=reason,
        summary=summary,
        message=f"the data of {details['member']} at revision {details['revision']} lies in"
        f" {place(backup.spec.store, backup.metadata.name, observed.backup_id)}; {verification}{warning}",
    )


def _why_given_up(observed: Observation) -> str:
    if observed.lost_node:
        return f"its pod is on node {observed.lost_node}, which does not answer"
    return observed.problem or observed.job_problem or "its pods are gone, and nobody knows why"


def _running(observed: Observation) -> Verdict:
    """Report a Job that is running or about to start."""
    retry_note = f"; the try before failed: {observed.problem}" if observed.problem else ""
    newest = observed.pods[-1] if observed.pods else None
    if newest and saves(newest) and observed.progress is not None and observed.progress.phase not in _BEFORE:
        percent = 100 * observed.progress.done // max(observed.progress.total, 1)
        verb = observed.progress.phase
        return _at_work(verb, f"{verb} {percent}%", f"{verb.lower()}, {percent}% is done{retry_note}")
    pending_cause = _why_pending(newest, observed.at) if newest and not saves(newest) else ""
    runs_test_restore = (
        observed.backup.spec.verify == "Restore" and newest is not None and newest["status"].get("phase") != "Failed"
    )
    if runs_test_restore and newest and stage(newest) and not saves(newest) and not pending_cause:
        return _at_work("Restoring", "Restoring a copy", f"restored in an etcd of its own, to be compared{retry_note}")
    if observed.refused:
        return _at_work(
            "GivingUp", f"Failing: {observed.problem}", f"{observed.problem}; another try would end the same way"
        )
    if (problem := pending_cause or observed.problem) and _facts(observed):
        message = f"the backup is stored and was read back; its trial restore waits: {problem}"
        return _at_work("TryingAgain", f"Stored; its trial restore waits: {problem}", message)
    if observed.problem and not pending_cause:
        return _at_work(
            "TryingAgain", f"Trying again: {observed.problem}", f"{observed.problem}; Kubernetes tries again"
        )
    if newest and saves(newest):
        activity = _BEFORE[observed.progress.phase] if observed.progress else "its pod runs"
        return _at_work(
            "Starting", f"Starting: {activity}" if observed.progress else "Starting", f"{activity}{retry_note}"
        )
    start_message = f"its pod starts{pending_cause and f': {pending_cause}'}{retry_note}"
    return _at_work("Starting", f"Starting: {pending_cause}" if pending_cause else "Starting", start_message)


def _at_work(reason: str, summary: str, message: str) -> Verdict:
    return Verdict(state="Running", reason=reason, summary=summary, message=message)


def _why_pending(pod: Manifest, now: datetime) -> str:
    """Return why the pod does not start, or where to find out. Return "" if nothing appears wrong."""
    state = pod.get("status") or {}
    for container in containers(pod):
        waiting = (container.get("state") or {}).get("waiting") or {}
        if waiting.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
            return f"{waiting['reason']} {waiting.get('message', '')}".strip()
    for condition in state.get("conditions") or ():
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            return str(condition.get("message") or condition.get("reason") or "")
    name, created = pod["metadata"]["name"], pod["metadata"].get("creationTimestamp")
    if not created or state.get("phase") != "Pending" or stage(pod):
        return ""
    # Some causes appear only in events, such as a store volume that is attached to another node.
    is_overdue = now - datetime.fromisoformat(created) > STARTS_WITHIN
    return f"`kubectl describe pod {name}` tells why it takes so long" if is_overdue else ""


def _facts(observed: Observation) -> dict[str, Any]:
    """Return the status fields that describe the stored backup, or {} until it is fully stored.

    The values come from the Job's manifest, or from the previous status if the pods are gone.
    """
    if result := observed.result or observed.stored:
        return _of_manifest(result)
    previous = observed.backup.status
    fields = EtcdBackupStatus.model_fields.keys() - _OF_NOW
    return {name: getattr(previous, name) for name in fields} if previous.verified else {}


def _of_manifest(result: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a serialized `BackupManifest` to status fields."""
    started_at, completed_at = datetime.fromisoformat(result["began_at"]), datetime.fromisoformat(result["ended_at"])
    return {
        "size": Quantity.from_bytes(result["snapshot_bytes"]),
        "revision": result["revision"],
        "verified": result["verified"],
        "doubt": _doubt(result),
        "took": span(int((completed_at - started_at).total_seconds())),
        "cluster_id": result["cluster_id"],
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


def _doubt(result: Mapping[str, Any]) -> str | None:
    if result.get("corrupt"):
        return "Corrupt"
    return None if result.get("confirmed", True) else "WithoutQuorum"


def span(seconds: int) -> str:
    """Format a duration like the ages in `kubectl get`: 2s, 3m20s, 2h5m."""
    minutes, extra_seconds = divmod(max(seconds, 0), 60)
    hours, extra_minutes = divmod(minutes, 60)
    if hours:
        return f"{hours}h{extra_minutes}m" if extra_minutes else f"{hours}h"
    return (
        f"{minutes}m{extra_seconds}s"
        if minutes and extra_seconds
        else f"{minutes}m"
        if minutes
        else f"{extra_seconds}s"
    )
