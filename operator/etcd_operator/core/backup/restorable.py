"""Which EtcdBackups can be restored, and what speaks against the others.

Pure. One judgement for all who name a backup: an EtcdRestore, and an EtcdCluster that begins with one. Whether it was
read back before (`spec.verify`) does not count: all of it is read and compared whenever it is restored, before any
member stops.
"""

from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api import EtcdBackup, EtcdBackupStatus, RestoreRequest, RestoreSource
from etcd_operator.core.etcd.options import minor_number
from etcd_operator.core.kube.conditions import ConditionState, conditions


@dataclass(frozen=True, kw_only=True, slots=True)
class Obstacle:
    """Why nothing goes on now; `waits`: it passes without a person; again: seconds until time alone may change it."""

    reason: str
    summary: str
    message: str
    waits: bool = False
    again: float | None = None


def source_of(backup: EtcdBackup) -> RestoreSource | Obstacle:
    """What an EtcdBackup has to restore from, or why it has nothing."""
    name, status = backup.metadata.name, backup.status
    if status.state == "Failed":
        message = f"EtcdBackup {name} failed: {failure_of(backup)}; choose another one"
        return Obstacle(reason="BackupFailed", summary=f"EtcdBackup {name} failed", message=message)
    if status.state != "Complete":
        message = f"EtcdBackup {name} is not complete yet"
        return Obstacle(reason="BackupRuns", summary=f"Waiting for EtcdBackup {name}", message=message, waits=True)
    return RestoreSource(
        location=backup.location,
        time=status.started_at or backup.metadata.creation_timestamp,
        revision=status.revision,
        keys=status.keys,
        sha256=status.snapshot_sha256,
        etcd_version=status.etcd_version,
        snapshot_bytes=status.snapshot_bytes,
    )


def not_there(kind: str, name: str) -> Obstacle:
    """An object that is named does not exist."""
    message = f"there is no {kind} {name} in this namespace; a backup that lies in a store is named by from.location"
    return Obstacle(reason=f"{kind}NotFound", summary=f"No {kind} {name}", message=message)


def failure_of(backup: EtcdBackup) -> str:
    """Why an EtcdBackup failed, in its own words."""
    conditions = backup.status.conditions
    return next((each.message for each in conditions if each.type == "Failed" and each.status == "True"), "unknown why")


def as_damaged(backup: EtcdBackup, why: str, at: datetime) -> EtcdBackupStatus:
    """The status of an EtcdBackup that was complete, and is found damaged where it is stored: it failed after all.

    What is known of it stays told: a schedule judges by that which etcd it was of.
    """
    message = f"{why}. What is stored is left there, and no restore takes it"
    told = (
        ConditionState(type="Complete", status="False", reason="Damaged", message=message),
        ConditionState(type="Failed", status="True", reason="Damaged", message=message),
    )
    before, generation = backup.status, backup.metadata.generation
    update = {
        "observed_generation": generation,
        "state": "Failed",
        "summary": "Failed: a restore found it damaged",
        "conditions": conditions(told, before.conditions, generation=generation, at=at),
    }
    return before.model_copy(update=update)


def request_for(source: RestoreSource, *, request: str) -> RestoreRequest:
    """What an EtcdCluster is asked for under the name `request`, to get the data of that backup."""
    return RestoreRequest(
        id=request,
        location=source.location,
        revision=source.revision,
        keys=source.keys,
        sha256=source.sha256,
        etcd_version=source.etcd_version,
        snapshot_bytes=source.snapshot_bytes,
    )


def version_problem(backup: str, runs: str) -> str:
    """Why an etcd cannot serve a backup of that version; empty where it can, or that is not known."""
    if not backup:
        return ""
    (_, old), (_, new) = minor_number(backup), minor_number(runs)
    if old > new:
        return f"the backup is of etcd {backup}, whose data etcd {runs} cannot read; set spec.version to {backup} first"
    if old < new - 1:
        return (
            f"the backup is of etcd {backup}, and etcd goes up one minor version at a time, not to {runs} at once; "
            "restore it into a new EtcdCluster with that version, which can be upgraded then"
        )
    return ""
