"""The EtcdRestore: bring an EtcdCluster back to a backup, or a new one up from it.

Pure. The source of `crds/etcdrestores.yaml`; what is written here is what `kubectl explain` prints.
"""

import hashlib
from typing import Annotated, Any, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import (
    API_VERSION,
    BY_TYPE,
    ApiModel,
    Column,
    Condition,
    KindInfo,
    LocalObjectReference,
    ObjectMeta,
    Rule,
    Time,
)
from etcd_operator.api.store import BackupLocation
from etcd_operator.api.units import Quantity

#: As in EtcdCluster, whose names and Services follow from it.
_CLUSTER_NAME = Field(min_length=1, max_length=48, pattern="^[a-z]([-a-z0-9]*[a-z0-9])?$")
#: Its safety snapshot is named after it, and a Job after that.
LONGEST_RESTORE_NAME = 42

#: On the EtcdBackup that is made before a restore in place: the name of the EtcdRestore.
SAFETY_SNAPSHOT_LABEL = "externaletcd.io/safety-snapshot-of"

#: States in which a restore is over, whatever becomes of its EtcdCluster.
RESTORE_OVER = ("Done", "Failed", "RolledBack", "Skipped")

_IMMUTABLE = Rule("self == oldSelf", "is immutable: delete this EtcdRestore and create another")


class NewCluster(ApiModel):
    """An EtcdCluster that does not exist yet."""

    name: Annotated[str, _CLUSTER_NAME, _IMMUTABLE]
    """Its name."""
    spec: dict[str, Any] = Field(default_factory=dict)
    """Its spec, as in any EtcdCluster; bootstrap.from is set to the backup. What is refused can be corrected here.

    Its version must be of the minor version that the backup is of, or of the next one.
    """


class RestoreFrom(ApiModel):
    """Which backup: exactly one of these."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "[has(self.backupRef), has(self.scheduleRef), has(self.location)].filter(each, each).size() == 1",
            "must name exactly one of backupRef, scheduleRef and location",
        ),
        _IMMUTABLE,
    )

    backup_ref: LocalObjectReference | None = None
    """An EtcdBackup in the same namespace."""
    schedule_ref: LocalObjectReference | None = None
    """An EtcdBackupSchedule in the same namespace: its last good backup at the time when the restore begins."""
    location: BackupLocation | None = None
    """A backup in a store, such as one of another Kubernetes cluster."""


class EtcdRestoreSpec(ApiModel):
    """What is brought back, and where."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule("has(self.clusterRef) != has(self.newCluster)", "must name either clusterRef or newCluster"),
        Rule("has(self.clusterRef) == has(oldSelf.clusterRef)", _IMMUTABLE.message),
        Rule(
            "!has(self.newCluster) || !self.rollback",
            "rollback must be false with newCluster: there is nothing to go back to; delete the EtcdCluster instead",
        ),
    )

    cluster_ref: Annotated[LocalObjectReference, _IMMUTABLE] | None = None
    """The EtcdCluster that gets the backup's data in place of its own, which is kept beside it for a rollback.

    Its spec, names, Services, certificates and clients stay as they are. Writes after the backup was made are gone.
    """
    new_cluster: NewCluster | None = None
    """An EtcdCluster that is created with the backup's data. It stays when the EtcdRestore is deleted."""
    from_: Annotated[RestoreFrom, Field(alias="from")]
    """The backup."""
    safety_snapshot: bool = True
    """Back up what the etcd has now first, to the same store, if it still answers. It can be set to false later, for a
    snapshot that cannot be made.
    """
    rollback: bool = False
    """Set it to true to have the data back that the etcd had before this restore."""


class RestoreSource(ApiModel):
    """The backup that was chosen; it stays the one, whatever newer ones come."""

    location: BackupLocation
    """Where it is."""
    time: Time | None = None
    """When it was made, where that is known."""
    revision: int | None = None
    """Its revision, where that is known."""
    keys: int | None = None
    """How many keys it has, where that is known."""
    sha256: str | None = None
    """The digest of the snapshot, where it is known."""
    etcd_version: str | None = None
    """The version of the etcd that it is of, where that is known."""
    snapshot_bytes: int | None = None
    """Size of the snapshot, unpacked, where that is known."""


class EtcdRestoreStatus(ApiModel):
    """What became of the restore. It changes only when something changed."""

    observed_generation: int | None = None
    """The generation of the spec that this status speaks of."""
    state: (
        Literal[
            "Waiting",
            "Snapshotting",
            "Filling",
            "Stopping",
            "Starting",
            "Done",
            "Failed",
            "RollingBack",
            "RolledBack",
            "Withdrawn",
            "Skipped",
        ]
        | None
    ) = None
    """Waiting: nothing has changed yet. Snapshotting: what the etcd has now is backed up. Filling, Stopping, Starting:
    the backup's data is laid beside that of now, then all members change to it. Done, Failed, RolledBack, Withdrawn:
    it is over. Skipped: this object was recreated after the restore had finished, and the restore did not run again.
    """
    summary: str | None = None
    """The state in a few words; the STATUS column of kubectl get."""
    cluster: str | None = None
    """Name of the EtcdCluster."""
    backup: str | None = None
    """Name of the backup."""
    source: RestoreSource | None = None
    """The backup, from the moment that it was chosen."""
    safety_snapshot: str | None = None
    """Name of the EtcdBackup of what the etcd had before. It stays until you delete it."""
    size: Quantity | None = None
    """Size of the backup's snapshot, unpacked."""
    completed_at: Time | None = None
    """When the etcd served the backup's data."""
    conditions: Annotated[tuple[Condition, ...], Field(json_schema_extra=BY_TYPE)] = ()
    """Restored: the etcd serves the backup's data. Degraded: something needs a person."""


class EtcdRestore(ApiModel):
    """One restore of a backup, into an EtcdCluster or as a new one.

    It happens once. Deleted before the members change to the restored data, it is withdrawn and nothing has changed;
    deleted later, it goes on. Recreating it with the same name and backup does not repeat the restore.
    """

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdRestore",
        plural="etcdrestores",
        short_names=("etcdrestore",),
        columns=(
            Column(name="Cluster", type="string", path=".status.cluster", description="The EtcdCluster"),
            Column(name="Backup", type="string", path=".status.backup", description="The backup"),
            Column(name="Status", type="string", path=".status.summary", description="The state in a few words"),
            Column(name="Age", type="date", path=".metadata.creationTimestamp", description="Time since creation"),
        ),
    )
    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"size(self.metadata.name) <= {LONGEST_RESTORE_NAME}",
            f"metadata.name must have at most {LONGEST_RESTORE_NAME} characters: the safety snapshot is named after it",
        ),
    )

    api_version: Literal["externaletcd.io/v1alpha1"] = API_VERSION
    kind: Literal["EtcdRestore"] = "EtcdRestore"
    metadata: ObjectMeta = Field(default_factory=ObjectMeta)
    spec: EtcdRestoreSpec
    """The restore that is wanted."""
    status: EtcdRestoreStatus = Field(default_factory=EtcdRestoreStatus)
    """What became of it."""

    @property
    def request_id(self) -> str:
        """Identity of the request. Unlike the UID, it stays the same when the object is recreated.

        The store is not included, because its address and credentials can change in a migration. IDs are stored on
        volumes, so changing this computation would repeat finished restores.
        """
        source = self.spec.from_.backup_ref or self.spec.from_.schedule_ref or self.spec.from_.location
        cluster = self.spec.cluster_ref or self.spec.new_cluster
        names = "/".join(reference.name for reference in (cluster, source) if reference)
        return f"{self.metadata.name}-{hashlib.sha256(names.encode()).hexdigest()[:8]}"
