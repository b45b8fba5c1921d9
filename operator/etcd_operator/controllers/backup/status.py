"""The status of an EtcdBackup, from one observation.

Pure. Once it says Complete or Failed it is never judged again here: whatever ran may be gone by then. A restore that
finds the stored backup damaged has the last word (`resources.restorable`).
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

#: What of the status is no fact about the stored backup.
_OF_NOW = {"observed_generation", "state", "summary", "url", "conditions"}
#: The reason of a backup that nothing speaks against.
SAVED = "Saved"
#: What is told of a backup that something speaks against: reason, summary, and the end of the message.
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
#: The longest summary: what is longer stands in the condition.
_WIDEST = 90
#: How long a pod may take to mount its volumes and to get its image before a person is told where to look.
STARTS_WITHIN = timedelta(seconds=60)
#: What a program is at before the first byte of a snapshot, by its phase (`agent.progress`).
_BEFORE = {"Opening": "asking the store", "Connecting": "asking the members"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """What is told: the state, one word, a few words, a sentence."""

    state: State
    reason: str
    summary: str
    message: str


def verdict(observed: Observation, stands: Obstacle | None) -> Verdict:
    """What has become of the backup."""
    if stands is not None:
        return Verdict(state="Waiting", reason=stands.reason, summary=stands.summary, message=stands.message)
    # A pod says that it has ended some seconds after its program did; only a trial restore comes after that.
    if observed.result is not None or (observed.stored is not None and observed.backup.spec.verify != "Restore"):
        return _complete(observed)
    if observed.job_state == "Failed" or observed.lost_node:
        why = _why_given_up(observed)
        if _facts(observed) and not observed.refused:
            return _complete(observed, untried=why)
        return Verdict(
            state="Failed",
            reason="Failed",
            summary=f"Failed: {why}",
            message=f"{why}. What is in the store under the name of this backup, if anything, is left there, and no"
            " restore takes it. Create another EtcdBackup to try again",
        )
    return _running(observed)


def status(seen: Observation, told: Verdict) -> EtcdBackupStatus:
    """Everything that is known now."""
    backup = seen.backup
    known: dict[str, Any] = {}
    if told.state in ("Complete", "Running"):
        known = _facts(seen) or {"size": _saved_so_far(seen)}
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
        **known,
    )


def _saved_so_far(observed: Observation) -> Quantity | None:
    """How much of the snapshot is in the store, or was when that was last known."""
    if observed.progress is None or observed.progress.phase in _BEFORE:
        return observed.backup.status.size
    return Quantity.from_bytes(
        observed.progress.total if observed.progress.phase == "Verifying" else observed.progress.done
    )


def _complete(observed: Observation, *, untried: str = "") -> Verdict:
    """The backup is whole; untried: why it was not restored for a trial, where it should have been."""
    facts, backup = _facts(observed), observed.backup
    proof = {
        "None": "it was not read back, which only a restore will do",
        "Checksum": "all of it was read back and is what etcd sent",
        "Restore": "it was restored in an etcd of its own, which has the same keys",
    }.get(facts["verified"], "")
    reason, summary, doubt = _DOUBTS.get(facts["doubt"], (SAVED, "Complete", ""))
    if untried:
        reason, summary = (UNTRIED, "Complete, without a trial restore") if reason == SAVED else (reason, summary)
        doubt += f"; only its trial restore could not be done: {untried}"
    if observed.backup_id != backup.metadata.uid:
        taken = f"{facts['started_at']:%Y-%m-%d %H:%M} UTC"
        summary += f" (existing backup from {taken})"
        doubt += f". An earlier EtcdBackup with this name took it at {taken}. For a new snapshot, use a different name"
    return Verdict(
        state="Complete",
        reason=reason,
        summary=summary,
        message=f"the data of {facts['member']} at revision {facts['revision']} lies in"
        f" {place(backup.spec.store, backup.metadata.name, observed.backup_id)}; {proof}{doubt}",
    )


def _why_given_up(observed: Observation) -> str:
    if observed.lost_node:
        return f"its pod is on node {observed.lost_node}, which does not answer"
    return observed.problem or observed.job_problem or "its pods are gone, and nobody knows why"


def _running(observed: Observation) -> Verdict:
    """While the Job is at work, or about to be."""
    before = f"; the try before failed: {observed.problem}" if observed.problem else ""
    newest = observed.pods[-1] if observed.pods else None
    if newest and saves(newest) and observed.progress is not None and observed.progress.phase not in _BEFORE:
        share = 100 * observed.progress.done // max(observed.progress.total, 1)
        verb = observed.progress.phase
        return _at_work(verb, f"{verb} {share}%", f"{verb.lower()}, {share}% is done{before}")
    why = _why_pending(newest, observed.at) if newest and not saves(newest) else ""
    proving = (
        observed.backup.spec.verify == "Restore" and newest is not None and newest["status"].get("phase") != "Failed"
    )
    if proving and newest and stage(newest) and not saves(newest) and not why:
        return _at_work("Restoring", "Restoring a copy", f"restored in an etcd of its own, to be compared{before}")
    if observed.refused:
        return _at_work(
            "GivingUp", f"Failing: {observed.problem}", f"{observed.problem}; another try would end the same way"
        )
    if (problem := why or observed.problem) and _facts(observed):
        message = f"the backup is stored and was read back; its trial restore waits: {problem}"
        return _at_work("TryingAgain", f"Stored; its trial restore waits: {problem}", message)
    if observed.problem and not why:
        return _at_work(
            "TryingAgain", f"Trying again: {observed.problem}", f"{observed.problem}; Kubernetes tries again"
        )
    if newest and saves(newest):
        doing = _BEFORE[observed.progress.phase] if observed.progress else "its pod runs"
        return _at_work("Starting", f"Starting: {doing}" if observed.progress else "Starting", f"{doing}{before}")
    starts = f"its pod starts{why and f': {why}'}{before}"
    return _at_work("Starting", f"Starting: {why}" if why else "Starting", starts)


def _at_work(reason: str, summary: str, message: str) -> Verdict:
    return Verdict(state="Running", reason=reason, summary=summary, message=message)


def _why_pending(pod: Manifest, now: datetime) -> str:
    """What keeps a pod from starting: as its status tells it, or where else to look."""
    state = pod.get("status") or {}
    for container in containers(pod):
        waiting = (container.get("state") or {}).get("waiting") or {}
        if waiting.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
            return f"{waiting['reason']} {waiting.get('message', '')}".strip()
    for each in state.get("conditions") or ():
        if each["type"] == "PodScheduled" and each["status"] == "False":
            return str(each.get("message") or each.get("reason") or "")
    name, created = pod["metadata"]["name"], pod["metadata"].get("creationTimestamp")
    if not created or state.get("phase") != "Pending" or stage(pod):
        return ""
    # Such as that another node has the volume of the store: that stands in events alone.
    late = now - datetime.fromisoformat(created) > STARTS_WITHIN
    return f"`kubectl describe pod {name}` tells why it takes so long" if late else ""


def _facts(observed: Observation) -> dict[str, Any]:
    """What the status tells of a backup that is whole in the store; empty while it is not.

    By the word of the program that saved it, or as it was told before the pods were gone.
    """
    if result := observed.result or observed.stored:
        return _of_manifest(result)
    told = observed.backup.status
    known = EtcdBackupStatus.model_fields.keys() - _OF_NOW
    return {name: getattr(told, name) for name in known} if told.verified else {}


def _of_manifest(result: Mapping[str, Any]) -> dict[str, Any]:
    """See `agent.backup.BackupManifest`."""
    began, ended = datetime.fromisoformat(result["began_at"]), datetime.fromisoformat(result["ended_at"])
    return {
        "size": Quantity.from_bytes(result["snapshot_bytes"]),
        "revision": result["revision"],
        "verified": result["verified"],
        "doubt": _doubt(result),
        "took": span(int((ended - began).total_seconds())),
        "cluster_id": result["cluster_id"],
        "etcd_version": result["etcd_version"],
        "member": result["member"],
        "keys": result["keys"],
        "snapshot_bytes": result["snapshot_bytes"],
        "snapshot_sha256": result["snapshot_sha256"],
        "stored_bytes": result["stored_bytes"],
        "stored_sha256": result["stored_sha256"],
        "started_at": began,
        "completed_at": ended,
    }


def _doubt(result: Mapping[str, Any]) -> str | None:
    if result.get("corrupt"):
        return "Corrupt"
    return None if result.get("confirmed", True) else "WithoutQuorum"


def span(seconds: int) -> str:
    """As `kubectl get` writes ages: 2s, 3m20s, 2h5m."""
    minutes, rest = divmod(max(seconds, 0), 60)
    hours, left = divmod(minutes, 60)
    if hours:
        return f"{hours}h{left}m" if left else f"{hours}h"
    return f"{minutes}m{rest}s" if minutes and rest else f"{minutes}m" if minutes else f"{rest}s"
