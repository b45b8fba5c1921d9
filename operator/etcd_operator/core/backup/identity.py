"""Decides which backup in a store belongs to an EtcdBackup object.

The ID of a stored backup is the UID of the EtcdBackup that wrote it. An EtcdBackup that is exported and created
again gets a new UID, so a finished EtcdBackup keeps the ID in an annotation. The annotation includes the namespace and
name. A copy with another namespace or name therefore cannot claim or delete the original's data.
"""

import re

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL
from etcd_operator.core.kube.names import BACKUP_ID, OWNS_STORED_BACKUP

_HOOK_ANNOTATIONS = ("helm.sh/hook", "argocd.argoproj.io/hook")


def backup_id_annotation(backup: EtcdBackup, backup_id: str) -> str:
    """Return the value of the `BACKUP_ID` annotation."""
    return f"{backup.metadata.namespace}/{backup.metadata.name}/{backup_id}"


def has_unreadable_id(backup: EtcdBackup) -> bool:
    """Return whether the annotation exists and does not have the form NAMESPACE/NAME/ID."""
    value = backup.metadata.annotations.get(BACKUP_ID)
    return value is not None and not re.fullmatch(r"[^/]+/[^/]+/[\w-]+", value)


def stored_backup_id(backup: EtcdBackup) -> str:
    """Return the ID of the only stored backup that this object may delete."""
    value = backup.metadata.annotations.get(BACKUP_ID, "")
    backup_id = value.rpartition("/")[2]
    if has_unreadable_id(backup) or value != backup_id_annotation(backup, backup_id):
        return backup.metadata.uid
    return backup_id


def owns_stored_backup(backup: EtcdBackup) -> bool:
    """Return whether `deletionPolicy: Delete` applies to the stored backup.

    The original of a recreated object may still exist in another Kubernetes cluster. A recreated object therefore owns
    the data only if the user sets the `OWNS_STORED_BACKUP` annotation to the object's UID. That consent does not carry
    over if the object is recreated again, because the UID changes.
    """
    return not is_recreated(backup) or backup.metadata.annotations.get(OWNS_STORED_BACKUP) == backup.metadata.uid


def is_recreated(backup: EtcdBackup) -> bool:
    """Return whether the object refers to a backup that an earlier object with its name wrote."""
    return stored_backup_id(backup) != backup.metadata.uid


def needs_new_snapshot(backup: EtcdBackup) -> bool:
    """Return whether the backup is a deployment hook or a safety snapshot, for which an earlier snapshot is useless.

    Any other EtcdBackup whose name is in the store may have been reapplied by GitOps, and must stay restorable.
    """
    is_hook = any(key in backup.metadata.annotations for key in _HOOK_ANNOTATIONS)
    return is_hook or SAFETY_SNAPSHOT_LABEL in backup.metadata.labels
