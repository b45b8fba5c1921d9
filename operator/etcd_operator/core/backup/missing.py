"""Updates the status of a finished EtcdBackup when its files disappear from the store, or reappear.

A missing backup is Failed, so that retention and restores do not rely on it. It becomes Completed again if the files
return, because a deletion can be undone, and the wrong volume may have been mounted.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Self

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.core.backup.identity import is_recreated, stored_backup_id
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.backup.restorable import backup_conditions
from etcd_operator.core.helper.protocol import data_name
from etcd_operator.core.kube.conditions import Event, as_json, find_condition
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.steps import SetStatus
from etcd_operator.core.store.presence import fingerprint

_COMPLETION_REASONS = {
    None: BackupReason.SAVED,
    "Corrupt": BackupReason.SOURCE_CORRUPT,
    "WithoutQuorum": BackupReason.SAVED_WITHOUT_QUORUM,
    "RestoreNotTested": BackupReason.RESTORE_NOT_TESTED,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Presence:
    """Whether an EtcdBackup's status reports its files as present, and since when on the operator's clock."""

    fingerprint: str
    is_present: bool
    since: datetime

    @classmethod
    def of(cls, backup: EtcdBackup) -> Self | None:
        """Return None unless the backup is Completed or missing, or if it is being deleted along with its files."""
        complete = find_condition(backup.status.conditions, "Complete")
        if complete is None or backup.metadata.deletion_timestamp:
            return None
        if backup.status.phase != "Completed" and complete.reason != BackupReason.MISSING:
            return None
        file = data_name(backup.metadata.name, stored_backup_id(backup), encrypted=bool(backup.recipients))
        is_present = backup.status.phase == "Completed"
        return cls(fingerprint=fingerprint(file), is_present=is_present, since=complete.last_transition_time)

    def is_refuted(self, *, is_present: bool, listed_at: datetime) -> bool:
        """Whether a store listing contradicts the status. A listing that began before the status changed is stale."""
        return is_present != self.is_present and self.since < listed_at


def set_presence(raw: Manifest, *, is_present: bool, at: datetime) -> SetStatus:
    """Return the step that marks an EtcdBackup as missing, or as Completed again."""
    backup = EtcdBackup.model_validate(raw)
    phase, reason = "Failed", BackupReason.MISSING
    message = (
        "The store no longer has the manifest or the data of this backup, or one of them is damaged. Check whether a "
        "lifecycle rule or another client deletes or changes its files."
    )
    if is_present:
        phase, reason = "Completed", _COMPLETION_REASONS[backup.status.warning]
        message = "The files of this backup are in the store again."
    conditions = backup_conditions(backup, phase, reason, message, at, is_adopted=is_recreated(backup))
    update = {"observed_generation": backup.metadata.generation, "phase": phase, "message": message}
    status = backup.status.model_copy(update={**update, "conditions": conditions})
    event = Event(type="Normal" if is_present else "Warning", reason=reason, message=message)
    return SetStatus(manifest=raw, status=as_json(status), own_event=event, reason=message)
