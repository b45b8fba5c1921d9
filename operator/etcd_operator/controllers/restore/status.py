"""The status of an EtcdRestore, from one observation and the step that follows from it.

Pure.
"""

from etcd_operator.api import RESTORE_OVER, EtcdRestoreStatus, Quantity, RestoreSource
from etcd_operator.controllers.restore.plan import Move, TakeSnapshot, snapshotting
from etcd_operator.controllers.restore.state import (
    ALREADY_FINISHED,
    CANNOT_BEGIN,
    CANNOT_ROLL_BACK,
    OVERTAKEN,
    ROLLBACK_SKIPPED,
    Observation,
)
from etcd_operator.core.backup.restorable import Obstacle
from etcd_operator.core.kube.conditions import ConditionState, conditions
from etcd_operator.core.kube.names import COPIED_DATA, RECORD_UNREADABLE

#: What the STATUS column says while the EtcdCluster is at work, and afterwards.
_SUMMARIES = {
    "Waiting": "Waiting for the EtcdCluster",
    "Stopping": "Restoring: the members stop",
    "Starting": "Restoring: the members start",
    "Done": "Done",
    "RolledBack": "Rolled back",
}
#: Obstacles that are states of their own; with all others nothing has begun.
_STATES = {
    "Snapshotting": "Snapshotting",
    "Withdrawn": "Withdrawn",
    "ClusterDeleted": "Failed",
    CANNOT_BEGIN: "Filling",
    OVERTAKEN: "Failed",
    ALREADY_FINISHED: "Skipped",
    ROLLBACK_SKIPPED: "Skipped",
}
#: Of a reason in the STATUS column, so many characters; the conditions have it whole.
LONGEST_SUMMARY = 80


def status(seen: Observation, step: Move) -> EtcdRestoreStatus:
    """What has become of the restore, and what a person can do."""
    if isinstance(step, TakeSnapshot):
        step = snapshotting(step.name, "begins")
    before, state = seen.restore.status, _state(seen, step)
    source = None if state == "Skipped" else _source(seen)
    snapshot = before.safety_snapshot
    if seen.snapshot:
        snapshot = seen.snapshot.name if seen.snapshot.state != "Failed" else None
    progress, summary, message = seen.progress, *_words(seen, step, state, snapshot)
    held_up = not step.waits if isinstance(step, Obstacle) else bool(progress and progress.trouble)
    needs_person = state == "Failed" or (held_up and state not in ("Withdrawn", "Skipped"))
    reason = step.reason if isinstance(step, Obstacle) else state
    restored = ConditionState(
        type="Restored", status="True" if state == "Done" else "False", reason=reason, message=message
    )
    degraded = ConditionState(
        type="Degraded",
        status="True" if needs_person else "False",
        reason=reason if needs_person else "AsExpected",
        message=message if needs_person else "nothing needs a person",
    )
    return EtcdRestoreStatus(
        observed_generation=seen.restore.metadata.generation,
        state=state,
        summary=summary,
        cluster=seen.cluster_name,
        backup=source.location.name if source else None,
        source=source,
        safety_snapshot=snapshot,
        size=Quantity.from_bytes(source.snapshot_bytes) if source and source.snapshot_bytes else None,
        completed_at=before.completed_at or (progress.since if progress and state == "Done" else None),
        conditions=conditions(
            (restored, degraded), before.conditions, generation=seen.restore.metadata.generation, at=seen.at
        ),
    )


def _source(observed: Observation) -> RestoreSource | None:
    """The backup that was chosen; or the one that a person has put in its place, in the EtcdCluster that was made."""
    if observed.restore.spec.rollback:
        return observed.restore.status.source
    chosen = observed.source if isinstance(observed.source, RestoreSource) else observed.restore.status.source
    if chosen is None or observed.cluster is None or not observed.made_cluster:
        return chosen
    named = observed.cluster.spec.bootstrap.from_
    if named is None or named.location is None or named.location == chosen.location:
        return chosen
    return RestoreSource(location=named.location)


def _state(observed: Observation, step: Move) -> str:
    if isinstance(step, Obstacle):
        if step.reason in (RECORD_UNREADABLE, COPIED_DATA):
            return observed.restore.status.state or "Waiting"
        return _standing(observed) if step.reason == CANNOT_ROLL_BACK else _STATES.get(step.reason, "Waiting")
    return observed.progress.state if observed.progress else "Waiting"


def _standing(observed: Observation) -> str:
    """What a restore is whose rollback was refused: what it was before somebody asked for that.

    Asking may have made it "Waiting" or "RollingBack" meanwhile, with which it would never be over, and its request
    would stand in the way of all others.
    """
    before = observed.restore.status
    if before.state in RESTORE_OVER:
        return before.state
    if before.completed_at:
        return "Done"
    return "Failed" if before.source else "Skipped"  # A skipped restore never selects a backup.


def _words(observed: Observation, step: Move, state: str, snapshot: str | None) -> tuple[str, str]:
    """For the STATUS column, and for the conditions."""
    if isinstance(step, Obstacle):
        return _short(step.summary), step.message
    if observed.progress is None:
        return _SUMMARIES[state], f"EtcdCluster {observed.cluster_name} is asked for it"
    message = observed.progress.message
    if observed.progress.trouble:
        return _short(
            f"Held up: {observed.progress.trouble}"
        ), f"{message}; it goes on by itself once the cause is gone"
    if state in ("Filling", "RollingBack"):
        return _short(message[:1].upper() + message[1:]), message
    if state == "Failed":
        return _short(f"Failed: {message.partition('; ')[0]}"), message
    if state == "Done" and observed.restore.spec.cluster_ref:
        kept = f"; EtcdBackup {snapshot} has that as well, until you delete it" if snapshot else ""
        return _SUMMARIES[state], f"{message}; spec.rollback: true brings back what the etcd had before{kept}"
    return _SUMMARIES[state], message


def _short(text: str) -> str:
    return text if len(text) <= LONGEST_SUMMARY else text[: LONGEST_SUMMARY - 1] + "…"
