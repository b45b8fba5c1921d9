"""The EtcdBackup: one snapshot of an EtcdCluster, taken now and kept in a store.

Pure. The source of `crds/etcdbackups.yaml`; what is written here is what `kubectl explain` prints.
"""

from typing import Annotated, ClassVar, Literal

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
    Time,
)
from etcd_operator.api.cel import immutable
from etcd_operator.api.store import BackupLocation, Store
from etcd_operator.api.units import Quantity

_ONE_MOMENT = immutable("a backup is of one moment; create another one")

#: How a backup is proved.
Verification = Literal["None", "Checksum", "Restore"]


class EtcdBackupSpec(ApiModel):
    """What is saved, where, and how it is proved."""

    cluster_ref: Annotated[LocalObjectReference, _ONE_MOMENT]
    """The EtcdCluster, in the same namespace."""
    store: Annotated[Store, _ONE_MOMENT]
    """Where the backup is kept. It lies there under the name of this EtcdBackup."""
    verify: Annotated[Verification, _ONE_MOMENT] = "Checksum"
    """Checksum: all of it is read back from the store and compared with what etcd sent. None: only a restore reads it,
    and refuses it where it differs.

    Restore: besides, it is restored in an etcd of its own for a moment, and its keys are compared with those that were
    saved. That takes room for the data twice on the node's disk.
    """
    deletion_policy: Literal["Retain", "Delete"] = "Retain"
    """What becomes of the stored backup when this EtcdBackup is deleted.

    A recreated EtcdBackup keeps the stored backup unless annotation externaletcd.io/owns-stored-backup is its UID.
    """


class EtcdBackupStatus(ApiModel):
    """How far the backup is, and all that is known of it once it is complete."""

    observed_generation: int | None = None
    """The generation of the spec that this status speaks of."""
    state: Literal["Waiting", "Running", "Complete", "Failed"] | None = None
    """Only a backup that is Complete can be restored. It becomes Failed where a restore finds damaged what is stored;
    Failed is final.
    """
    summary: str | None = None
    """The state in a few words; the STATUS column of kubectl get."""
    size: Quantity | None = None
    """Of the snapshot, which is what a restore needs room for; while it runs, how much of it is saved."""
    revision: int | None = None
    """etcd's revision when the snapshot began: everything up to it is in the backup."""
    verified: Verification | None = None
    """How the backup was proved."""
    doubt: Literal["Corrupt", "WithoutQuorum"] | None = None
    """What speaks against the backup although it is whole. Corrupt: etcd said that its members' data differs.
    WithoutQuorum: the last writes before it may be missing.
    """
    took: str | None = None
    """How long it took, from the first byte to the proof."""
    url: str | None = None
    """Where the backup lies, such as s3://bucket/prefix/name.1a2b3c4d.db.zst."""
    cluster_id: Annotated[str | None, Field(alias="clusterID")] = None
    """etcd's cluster ID in hexadecimal, as etcdctl prints it."""
    etcd_version: str | None = None
    """The version of the etcd that was saved."""
    member: str | None = None
    """The member that the snapshot is from."""
    keys: int | None = None
    """How many keys etcd had at that revision."""
    snapshot_bytes: int | None = None
    """Size of the snapshot."""
    snapshot_sha256: str | None = Field(default=None, alias="snapshotSHA256")
    """SHA-256 of the snapshot as etcd sent it, and as a restore gets it."""
    stored_bytes: int | None = None
    """Size of what is stored."""
    stored_sha256: str | None = Field(default=None, alias="storedSHA256")
    """SHA-256 of what is stored."""
    started_at: Time | None = None
    """When the snapshot was begun."""
    completed_at: Time | None = None
    """When the backup was complete."""
    conditions: Annotated[tuple[Condition, ...], Field(json_schema_extra=BY_TYPE)] = ()
    """Complete: it is in the store, and proved. Failed: it will not be; the message says why and what is kept."""


class EtcdBackup(ApiModel):
    """A snapshot of an EtcdCluster in a store."""

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdBackup",
        plural="etcdbackups",
        short_names=("etcdbak",),
        columns=(
            Column(name="Cluster", type="string", path=".spec.clusterRef.name", description="The EtcdCluster"),
            Column(name="Status", type="string", path=".status.summary", description="The state in a few words"),
            Column(name="Size", type="string", path=".status.size", description="Size of the snapshot"),
            Column(name="Revision", type="integer", path=".status.revision", description="etcd's revision in it"),
            Column(name="Verified", type="string", path=".status.verified", description="How it was proved"),
            Column(name="Took", type="string", path=".status.took", description="How long it took"),
            Column(name="Age", type="date", path=".metadata.creationTimestamp", description="Time since creation"),
        ),
    )

    api_version: Literal["externaletcd.io/v1alpha1"] = API_VERSION
    kind: Literal["EtcdBackup"] = "EtcdBackup"
    metadata: ObjectMeta = Field(default_factory=ObjectMeta)
    spec: EtcdBackupSpec
    """The backup that is wanted."""
    status: EtcdBackupStatus = Field(default_factory=EtcdBackupStatus)
    """The backup as it is."""

    @property
    def location(self) -> BackupLocation:
        """Where the backup lies, or will: enough to restore it, also from another Kubernetes cluster."""
        return BackupLocation(store=self.spec.store, name=self.metadata.name)
