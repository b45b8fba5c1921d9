"""EtcdCluster fields for in-place restores and for bootstrapping from a backup.

The EtcdRestore controller requests an in-place restore with an annotation. The request is not in the spec, because
reapplying a manifest must not restore old data again.

Staging writes the backup to each member's volume, next to the current data. The cutover then stops all members and
switches them to the staged data.
"""

from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, ValidationError

from etcd_operator.api.base import ApiModel, LocalObjectReference, Rule, Time
from etcd_operator.api.cel import exactly_one_of
from etcd_operator.api.continuous import RecoveryTarget
from etcd_operator.api.encryption import Decryption
from etcd_operator.api.limits import LongText, ShortText
from etcd_operator.api.store import BackupLocation, SourceLocation

#: EtcdCluster annotation that contains a `RestoreRequest` as JSON. Removing it before cutover cancels the request.
RESTORE_ANNOTATION = "externaletcd.io/restore"


class RestoreRequest(ApiModel):
    """Value of the `externaletcd.io/restore` annotation."""

    id: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9][A-Za-z0-9.-]*$")]
    """Identifies the request. A request that completed under this ID does not run again."""
    location: BackupLocation | None = None
    """Location of the backup. Not needed for a rollback."""
    decryption: Decryption | None = None
    """Private keys for an encrypted backup."""
    rollback: bool = False
    """Return to the data from before the cutover of restore `id`. Only the latest restore can be rolled back."""
    for_migration: bool = False
    """Restore an exact copy for a migration. Not needed for a rollback.

    The copy keeps the source's revisions, history and fence. The EtcdCluster must have that fence before the restore.
    A rollback returns to the previous data and lifts the fence. It is refused once the copy has accepted writes.
    """
    expires_at: Time | None = None
    """Time on the API server's clock from which the members no longer switch to the requested data."""
    cluster_id: Annotated[str | None, Field(alias="clusterID")] = None
    """etcd cluster ID of the data that the request may replace."""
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


RestorePhase = Literal["Staging", "Stopping", "Starting", "Completed", "Failed", "RollingBack", "RolledBack"]
#: The value of `RestoreProgress.reason` that distinguishes a failed rollback from a failure of its restore.
ROLLBACK_FAILED = "RollbackFailed"
#: The value of `RestoreProgress.reason` for a request that failed or was canceled earlier, and does not run again.
RESTORE_ABANDONED = "RestoreAbandoned"


class RestoreProgress(ApiModel):
    """Progress of the most recent restore."""

    id: ShortText
    """ID of the restore request, or "bootstrap" for spec.bootstrap.from."""
    phase: RestorePhase
    """Phase of the restore. It can be canceled until the members switch to the restored data.

    Staging: the backup is being written next to the current data while the members keep serving. Stopping: all members
    are stopping. Starting: the restored cluster is starting and being checked. Completed: it serves the restored data.
    Failed: the message gives the cause and says which data is served. RollingBack, RolledBack: the cluster is returning
    or has returned to its previous data.
    """
    reason: ShortText | None = None
    """Machine-readable cause of the Failed phase, such as BackupDamaged, DecryptionKeyMissing or RollbackFailed.

    RestoreFailed is used if there is no more specific reason.
    """
    backup: ShortText | None = None
    """Name of the stored backup that could not be restored. Set only in the Failed phase."""
    message: LongText
    """Human-readable description of the current step, anything that blocks it, and any action to take."""
    error: LongText | None = None
    """Problem that prevents staging of the backup, if any. The operator retries unless the phase is Failed."""
    cluster_id: Annotated[ShortText | None, Field(alias="clusterID")] = None
    """etcd cluster ID of the restored cluster. Set after the members switch to the restored data."""
    revision: int | None = None
    """Starting revision of the restored data. It is higher than any revision that clients of this cluster have seen.

    A restore for a migration keeps the revision of the backup instead.
    """
    since: Time
    """Time when the restore entered the current state."""


class BackupSource(ApiModel):
    """Backup that provides the initial data. Exactly one field must be set."""

    rules: ClassVar[tuple[Rule, ...]] = (exactly_one_of("location", "backupRef", "scheduleRef"),)

    location: SourceLocation | None = None
    """Location of a stored backup, for example from another Kubernetes cluster, or of a snapshot file to import."""
    backup_ref: LocalObjectReference | None = None
    """An EtcdBackup in the same namespace. Bootstrap waits until it exists and is Completed."""
    schedule_ref: LocalObjectReference | None = None
    """An EtcdBackupSchedule in the same namespace. It requires spec.bootstrap.recoveryTarget."""


class BootstrapSpec(ApiModel):
    """Initial data for a new cluster."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.decryption) || has(self.from)",
            "has no effect without spec.bootstrap.from, and the cluster would start empty. Name the backup",
            field_path=".decryption",
        ),
        Rule(
            "has(self.recoveryTarget) || !has(self.from) || !has(self.from.location)"
            " || has(self.from.location.name) || has(self.from.location.snapshot)",
            "must specify exactly one of name or snapshot",
            field_path=".from.location",
        ),
        Rule(
            "has(self.recoveryTarget) || !has(self.from) || !has(self.from.scheduleRef)",
            "requires spec.bootstrap.recoveryTarget. To start from one of the schedule's backups, use backupRef",
            field_path=".from.scheduleRef",
        ),
        Rule(
            "!has(self.recoveryTarget) || has(self.from)"
            " && (!has(self.from.location) || !has(self.from.location.snapshot))",
            "requires spec.bootstrap.from with a schedule, a store, or a backup of a schedule",
            field_path=".recoveryTarget",
        ),
    )

    from_: Annotated[BackupSource | None, Field(alias="from")] = None
    """Backup that provides the initial data. If omitted, the cluster starts empty. Immutable after bootstrap.

    Data on retained volumes of an EtcdCluster with the same name takes precedence, and status.restore reports this.
    """
    recovery_target: RecoveryTarget | None = None
    """Point in time to recover, from the segments of a schedule with spec.continuous. Immutable after bootstrap."""
    decryption: Decryption | None = None
    """Private keys, which an encrypted backup requires. After bootstrap, you can remove this field and the Secret."""
