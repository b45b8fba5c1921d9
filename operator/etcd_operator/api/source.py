"""The source of an EtcdRestore, of an EtcdKeyRestore, and of the initial data of an EtcdCluster."""

from typing import Annotated, ClassVar

from pydantic import Field

from etcd_operator.api.base import ApiModel, LocalObjectReference, Rule, Time
from etcd_operator.api.cel import exactly_one_of
from etcd_operator.api.store import BackupLocation, BackupName, SnapshotFile, Store

_POINT_RULES = (
    Rule(
        "!has(self.backupRef) || !has(self.name) && !has(self.time) && !has(self.revision)",
        "cannot be combined with name, time or revision. To restore later writes, use scheduleRef or store",
        field_path=".backupRef",
    ),
    Rule(
        "!has(self.snapshot) || has(self.store)",
        "requires store, which says where the file is. Use it instead of backupRef or scheduleRef",
        field_path=".snapshot",
    ),
    Rule(
        "!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)",
        "cannot be combined with name, time or revision, because a file is imported as it is. Remove those fields",
        field_path=".snapshot",
    ),
    Rule(
        "!has(self.time) || !has(self.revision)",
        "cannot be combined with time. Remove one of them",
        field_path=".revision",
    ),
)


def is_latest_source(path: str) -> str:
    """Return the CEL expression for `Source.is_latest` of the source at this path."""
    return " && ".join(f"!has({path}.{field})" for field in ("backupRef", "name", "snapshot", "time", "revision"))


class Source(ApiModel):
    """The data to restore: a location, and optionally a recovery point. The default is the latest data there."""

    rules: ClassVar[tuple[Rule, ...]] = (exactly_one_of("backupRef", "scheduleRef", "store"), *_POINT_RULES)

    backup_ref: LocalObjectReference | None = None
    """An EtcdBackup in the same namespace. The restore waits until it exists and is Completed."""
    schedule_ref: LocalObjectReference | None = None
    """An EtcdBackupSchedule in the same namespace, whose store has the data."""
    store: Store | None = None
    """Storage that has the data, for example that of another Kubernetes cluster."""
    name: BackupName | None = None
    """Name of a stored backup, which is that of the EtcdBackup that created it.

    With time or revision, this is the base backup onto which the later writes are replayed.
    """
    snapshot: SnapshotFile | None = None
    """A snapshot file in store to import, instead of a backup that this operator created."""
    time: Time | None = None
    """Time for a point-in-time recovery, such as 2026-01-31T14:02:00Z. It requires continuous backup."""
    # Helm and the API server read the limit as a float, which is exact up to this value.
    revision: Annotated[int, Field(ge=1, le=2**53)] | None = None
    """Restore all writes up to and including this etcd revision."""

    @property
    def is_latest(self) -> bool:
        """Whether the source has no point, and so means the newest restorable revision."""
        return not (self.backup_ref or self.name or self.snapshot or self.time or self.revision)

    @property
    def location(self) -> BackupLocation | None:
        """The stored backup or file, if this source alone identifies it."""
        if self.store is None or self.time or self.revision or not (self.name or self.snapshot):
            return None
        return BackupLocation(store=self.store, name=self.name, snapshot=self.snapshot)

    @property
    def needs_selection(self) -> bool:
        """Whether a pod must read the store to find out which data this source means."""
        return bool(self.schedule_ref or self.store) and self.location is None


class InPlaceSource(Source):
    """The data to restore in place: that of a backup store, or that from before an earlier restore."""

    rules: ClassVar[tuple[Rule, ...]] = (
        exactly_one_of("backupRef", "scheduleRef", "store", "beforeRestore"),
        Rule(
            "!has(self.beforeRestore) || !has(self.name) && !has(self.time) && !has(self.revision)",
            "cannot be combined with name, time or revision. Remove those fields",
            field_path=".beforeRestore",
        ),
        *_POINT_RULES,
    )

    before_restore: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """Name of the EtcdRestore to roll back, even if that object was deleted. It must be the cluster's last restore.

    The cluster returns to the data that this restore replaced, which is retained on the members' volumes.
    """
