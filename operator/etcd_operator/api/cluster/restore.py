"""EtcdCluster fields for in-place restores and for bootstrapping from a backup.

The EtcdRestore controller requests an in-place restore with an annotation. The request is not in the spec, because
reapplying a manifest must not restore old data again.

Staging writes the backup to each member's volume, next to the current data. The members then restart with the
staged data.
"""

from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, ValidationError, model_validator

from etcd_operator.api.base import ApiModel, Rule, Time
from etcd_operator.api.conversion import convert_restore_progress, convert_restore_request
from etcd_operator.api.encryption import Decryption
from etcd_operator.api.limits import LongText, ShortText
from etcd_operator.api.restore import RestoreSource
from etcd_operator.api.source import Source
from etcd_operator.api.store import BackupLocation

#: EtcdCluster annotation that contains a `RestoreRequest` as JSON. Until the members switch, removal cancels it.
RESTORE_ANNOTATION = "externaletcd.io/restore"
#: The request ID that represents `spec.bootstrap.from`.
BOOTSTRAP_REQUEST_ID = "bootstrap"


class RestoreRequest(ApiModel):
    """Value of the `externaletcd.io/restore` annotation."""

    _convert = model_validator(mode="before")(convert_restore_request)

    id: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9][A-Za-z0-9.-]*$")]
    """Identifies the request. A request that completed under this ID does not run again."""
    location: BackupLocation | None = None
    """Location of the backup. Not needed for a rollback."""
    decryption: Decryption | None = None
    """Private keys for an encrypted backup."""
    before_restore: str | None = None
    """For a rollback, the name of the EtcdRestore whose previous data returns. It must be the last restore."""
    for_migration: bool = False
    """Restore an exact copy for a migration, or roll that copy back.

    The copy keeps the source's revisions, history and fence. The EtcdCluster must have that fence before the restore.
    A rollback returns to the previous data and lifts the fence. It is refused once the copy has accepted writes.
    """
    expires_at: Time | None = None
    """Time on the API server's clock from which the members no longer switch to the requested data."""
    cluster_id: Annotated[str | None, Field(alias="clusterID")] = None
    """etcd cluster ID of the data that the request may replace."""
    selected_at: Time | None = None
    """Time when the data was the latest in its store. The request does not give up what was stored afterward."""
    accepted_at: Time | None = None
    """Time until which the user has chosen this data over all other histories of the cluster in its stores."""
    only_if_empty: bool | None = None
    """Whether the request ends as soon as a key has been written to the cluster."""
    revision: int | None = None
    """etcd revision of the backup, if known."""
    keys: int | None = None
    """Number of keys in the backup, if known."""
    sha256: str | None = None
    """SHA-256 digest of the uncompressed snapshot, if known. A snapshot with another digest is rejected."""
    etcd_version: str | None = None
    """etcd version that produced the snapshot, if known."""
    snapshot_bytes: int | None = None
    """Uncompressed size of the snapshot in bytes, if known."""

    @classmethod
    def from_annotations(cls, annotations: Mapping[str, str]) -> Self | None:
        """Parse the request in an EtcdCluster's annotations. Return None if it is missing or invalid."""
        try:
            return cls.model_validate_json(annotations.get(RESTORE_ANNOTATION, ""))
        except ValidationError:
            return None


RestorePhase = Literal["Staging", "Stopping", "Starting", "Completed", "Failed", "Skipped"]
#: The value of `RestoreProgress.reason` for a request that failed earlier, and does not run again.
RESTORE_ABANDONED = "RestoreAbandoned"


class RestoreProgress(ApiModel):
    """Progress of the most recent restore."""

    _convert = model_validator(mode="before")(convert_restore_progress)

    id: ShortText
    """ID of the restore request, or "bootstrap" for spec.bootstrap.from."""
    phase: RestorePhase
    """Phase of the restore. It can be canceled until the members switch to the restored data.

    Staging: the backup is being written next to the current data while the members keep serving. Stopping: all members
    are stopping. Starting: the restored cluster is starting and being checked. Completed: it serves the restored data.
    Failed: the message gives the cause and says which data is served. Skipped: the cluster started empty
    (spec.bootstrap.startEmptyIfNoBackup).
    """
    reason: ShortText | None = None
    """Machine-readable cause of the Failed phase, such as BackupDamaged or DecryptionKeyMissing.

    RestoreFailed is used if there is no more specific reason.
    """
    backup: ShortText | None = None
    """Name of the stored backup that could not be restored. Set only in the Failed phase."""
    source: RestoreSource | None = None
    """The data that spec.bootstrap.from has selected. An EtcdRestore has this in its own status."""
    message: LongText
    """Human-readable description of the current step, anything that blocks it, and any action to take."""
    error: LongText | None = None
    """Problem that prevents staging of the backup, if any. The operator retries unless the phase is Failed."""
    warning: LongText | None = None
    """The controllers of Kubernetes control planes that you must restart yourself, and the commands for that."""
    cluster_id: Annotated[ShortText | None, Field(alias="clusterID")] = None
    """etcd cluster ID of the restored cluster. Set after the members switch to the restored data."""
    rollback: bool | None = None
    """Whether the restored data is that from before an earlier restore. Set after the members switch to it."""
    revision: int | None = None
    """Starting revision of the restored data. It is higher than any revision that clients of this cluster have seen.

    A restore for a migration keeps the revision of the backup instead.
    """
    since: Time
    """Time when the restore entered the current state."""


class BootstrapSpec(ApiModel):
    """Initial data for a new cluster."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.decryption) || has(self.from)",
            "has no effect without spec.bootstrap.from, and the cluster would start empty. Name the backup",
            field_path=".decryption",
        ),
        Rule(
            "!self.startEmptyIfNoBackup || has(self.from) && !has(self.from.backupRef) && !has(self.from.snapshot)",
            "requires spec.bootstrap.from with store or scheduleRef, and without snapshot. Remove this field",
            field_path=".startEmptyIfNoBackup",
        ),
        Rule(
            "!self.startEmptyIfNoBackup || !has(self.from) || !has(self.from.store) || !has(self.from.store.volume)",
            "requires an object store: a volume without backups may only be a new or wrong one. Remove this field",
            field_path=".startEmptyIfNoBackup",
        ),
    )

    from_: Annotated[Source | None, Field(alias="from")] = None
    """Source of the initial data. If omitted, the cluster starts empty.

    After bootstrap, it restores nothing. Then remove it, or set only scheduleRef or store for disaster recovery.
    Data on retained volumes of an EtcdCluster with the same name takes precedence, and status.restore reports this.
    """
    start_empty_if_no_backup: bool = False
    """Whether to start empty if the object store is readable and has no trace of a backup or of a restore.

    One manifest then serves the first installation and disaster recovery. A mistyped prefix looks like a first
    installation, so status.restore and a Warning event report an empty start. It has no effect after bootstrap, or
    while spec.bootstrap.from has a name, time or revision.
    """
    decryption: Decryption | None = None
    """Private keys, which an encrypted backup requires.

    While spec.bootstrap.from means the latest backup of this cluster, its schedule is Degraded without a matching key.
    Otherwise, you can remove this field and the Secret after bootstrap.
    """
