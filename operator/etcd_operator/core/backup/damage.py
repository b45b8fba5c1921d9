"""Marks an EtcdBackup whose stored data a restore, a key restore or a new cluster has found damaged or missing."""

from datetime import datetime

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.restore import RestoreProgress
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.restore import RestoreSource
from etcd_operator.core.backup.missing import set_presence
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.backup.restorable import damaged_backup_status
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.kube.conditions import Event, as_json
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import sentences
from etcd_operator.core.steps import SetStatus


def staging_failure(progress: RestoreProgress | None, source: RestoreSource) -> Failed | None:
    """Return the error with which an EtcdCluster failed to stage this source, or None."""
    if progress is None or progress.reason is None or progress.backup != source.location.stored_name:
        return None
    return Failed(progress.reason, progress.error or progress.message, retryable=False)


def shows_damage(failure: Failed, source: RestoreSource) -> bool:
    """Whether the failure proves that the source's stored backup is unusable. An unreachable store proves nothing.

    A backup whose digest was never known may be missing only because it had not completed yet.
    """
    is_lost = failure.code == ErrorCode.BACKUP_NOT_FOUND and source.sha256 is not None
    return not failure.retryable and (is_lost or failure.code == ErrorCode.BACKUP_DAMAGED)


def mark_damaged(
    raw: Manifest, source: RestoreSource, failure: Failed, finder: CustomResource, now: datetime
) -> SetStatus | None:
    """Return the step that marks the EtcdBackup, or None if it is not Completed or is a different backup."""
    backup = EtcdBackup.model_validate(raw)
    is_same = backup.spec.store == source.location.store and source.sha256 in (None, backup.status.snapshot_sha256)
    if backup.status.phase != "Completed" or not is_same:
        return None
    if failure.code == ErrorCode.BACKUP_NOT_FOUND:
        return set_presence(raw, is_present=False, at=now)
    reason = f"{finder.kind} {finder.metadata.name} rejected this backup: {sentences(failure.message)}"
    status = as_json(damaged_backup_status(backup, failure.message, now))
    event = Event(type="Warning", reason=BackupReason.DAMAGED, message=reason)
    return SetStatus(manifest=raw, status=status, own_event=event, reason=reason)
