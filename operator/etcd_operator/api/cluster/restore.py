"""How an EtcdCluster is asked to go back to a backup, or to begin with one, and what it tells of that.

Pure. A restore in place is asked for by an annotation instead of the spec: it happens once, and a manifest that is
applied again later must not bring old data back. EtcdRestore writes that annotation.
"""

from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, ValidationError

from etcd_operator.api.base import ApiModel, LocalObjectReference, Rule, Time
from etcd_operator.api.store import BackupLocation

#: On an EtcdCluster: the JSON of a `RestoreRequest`. Taking it away withdraws the request, until the members are
#: switched to the restored data.
RESTORE_ANNOTATION = "externaletcd.io/restore"


class RestoreRequest(ApiModel):
    """What the annotation `externaletcd.io/restore` holds."""

    id: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9][A-Za-z0-9.-]*$")]
    """Identifies the request. A request that completed under this ID does not run again."""
    location: BackupLocation | None = None
    """The backup. Not needed for a rollback."""
    rollback: bool = False
    """Bring back what the etcd had when the restore of this `id` was switched to; only the last one can be."""
    revision: int | None = None
    """The backup's revision, where it is known."""
    keys: int | None = None
    """How many keys the backup has, where that is known."""
    sha256: str | None = None
    """The digest of the snapshot as etcd sent it, where it is known: nothing else is restored."""
    etcd_version: str | None = None
    """The version of the etcd that the backup is from, where it is known."""
    snapshot_bytes: int | None = None
    """Size of the snapshot, unpacked, where it is known."""

    @classmethod
    def on(cls, annotations: Mapping[str, str]) -> Self | None:
        """What an EtcdCluster with these annotations is asked for; `None` as well for what nobody can read."""
        try:
            return cls.model_validate_json(annotations.get(RESTORE_ANNOTATION, ""))
        except ValidationError:
            return None


RestoreState = Literal["Filling", "Stopping", "Starting", "Done", "Failed", "RollingBack", "RolledBack"]


class RestoreProgress(ApiModel):
    """How far the last restore of this etcd is."""

    id: str
    """Which request this is about, or `bootstrap` for the backup that the EtcdCluster began with."""
    state: RestoreState
    """Filling: directories with the backup's data are made beside the present ones, while the members serve on.

    Until they are switched to it, all can be withdrawn. Stopping: all members stop. Starting: the restored etcd starts
    and is checked. Done: it serves what the backup has. Failed: the message says why, and which data is served.
    RollingBack, RolledBack: the data of before.
    """
    message: str
    """What happens now, what keeps it from going on, and what can be done."""
    trouble: str | None = None
    """What keeps the volumes from being filled, if anything does; it is tried again, and may need a person."""
    cluster_id: Annotated[str | None, Field(alias="clusterID")] = None
    """etcd's cluster ID of the restored etcd, once the members are switched to it."""
    revision: int | None = None
    """The revision that the restored data begins at: above all that clients of this etcd have ever seen."""
    since: Time
    """When this state began."""


class BackupSource(ApiModel):
    """A backup to begin with: exactly one of these."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule("has(self.location) != has(self.backupRef)", "must have exactly one of location and backupRef"),
    )

    location: BackupLocation | None = None
    """The backup as it lies in a store; also one from another Kubernetes cluster."""
    backup_ref: LocalObjectReference | None = None
    """An EtcdBackup in the same namespace. Until it is there and complete, nothing is founded."""


class BootstrapSpec(ApiModel):
    """How the etcd begins."""

    from_: Annotated[BackupSource | None, Field(alias="from")] = None
    """The backup whose data the etcd begins with; absent, it begins empty.

    It can be corrected until the etcd was founded, and is immutable from then on. Where volumes of an EtcdCluster of
    this name were kept, their data goes before it, and status.restore says so.
    """
