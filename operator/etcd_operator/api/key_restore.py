"""The EtcdKeyRestore resource, from which `crds/etcdkeyrestores.yaml` is generated."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import (
    AGE_COLUMN,
    ATOMIC,
    MESSAGE_COLUMN,
    SET,
    STATUS_COLUMN,
    ApiModel,
    Column,
    EtcdReference,
    KindInfo,
    Rule,
    Time,
)
from etcd_operator.api.cel import duration_between, immutable
from etcd_operator.api.cluster.access import NamespaceName
from etcd_operator.api.encryption import Decryption
from etcd_operator.api.limits import LongText, ShortText, Truncated
from etcd_operator.api.resource import Conditions, CustomResource, ResourceStatus
from etcd_operator.api.restore import MAX_RESTORE_LIFETIME, RESTORE_NAME_RULE, EtcdRestore, RestoreSource
from etcd_operator.api.source import Source
from etcd_operator.api.units import Duration

KeyRestoreMode = Literal["Missing", "Replace"]
KeyRestorePhase = Literal[
    "Pending", "Previewing", "AwaitingConfirmation", "Snapshotting", "Restarting", "Restoring", "Completed", "Failed"
]

_IMMUTABLE = immutable("delete this EtcdKeyRestore and create another")
_ResourceName = Annotated[str, Field(min_length=1, max_length=253, pattern="^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")]
_ObjectName = Annotated[str, Field(max_length=507, pattern="^[a-z0-9][-a-z0-9.]*/[^/]+$")]
_Texts = Annotated[tuple[ShortText, ...], Truncated(64), Field(json_schema_extra=ATOMIC)]


class KeySelection(ApiModel):
    """The keys to restore. The fields narrow each other."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "has(self.prefix) || has(self.objects) || has(self.namespaces) || has(self.resources)",
            "must specify objects, namespaces, resources or prefix",
        ),
        Rule(
            "!has(self.objects) || !has(self.namespaces) || size(self.namespaces) == 1",
            "must have one entry if objects is set. Undo the deletion in each namespace separately",
            field_path=".namespaces",
        ),
        _IMMUTABLE,
    )

    prefix: Annotated[str, Field(min_length=1, max_length=256)] | None = None
    """Without the other fields, selects this key and all keys below it. Only whole path segments match, so /app does
    not select /apple. In the mode Missing, the keys must not be those of an API server.

    With the other fields, the prefix of the API server. It is then required only if several API servers share the etcd.
    """
    objects: Annotated[tuple[_ObjectName, ...], Field(min_length=1, max_length=64, json_schema_extra=SET)] | None = None
    """Deleted objects as TYPE/NAME, such as namespace/shop, configmap/settings or widgets.example.com/blue.

    Each returns with what its deletion took along: the contents of a namespace, the objects of a CRD, or dependents.
    """
    namespaces: (
        Annotated[tuple[NamespaceName, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] | None
    ) = None
    """Namespaces of the API server that uses the etcd. Without objects and resources, each means namespace/NAME."""
    resources: (
        Annotated[tuple[_ResourceName, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] | None
    ) = None
    """Types, such as secrets or widgets.example.com. Without objects, all missing objects of these types return."""


class EtcdKeyRestoreSpec(ApiModel):
    """Desired state of the key restore."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.from.snapshot)",
            "is not supported: a snapshot file does not show which cluster it is from. Use an EtcdRestore",
            field_path=".from.snapshot",
        ),
        Rule(
            "self.mode != 'Replace'"
            " || !has(self.keys.objects) && !has(self.keys.namespaces) && !has(self.keys.resources)",
            "may have only a prefix if mode is Replace",
            field_path=".keys",
        ),
        Rule(
            "self.mode != 'Replace' || self.clusterRef.kind != 'UnmanagedEtcd'",
            "must be Missing for an UnmanagedEtcd: the operator never overwrites or deletes its keys",
            field_path=".mode",
        ),
        Rule("has(self.expiresAfter) == has(oldSelf.expiresAfter)", _IMMUTABLE.message, field_path=".expiresAfter"),
    )

    cluster_ref: Annotated[EtcdReference, _IMMUTABLE]
    """EtcdCluster to write to, or an UnmanagedEtcd with spec.allowUndelete. It keeps running. Immutable."""
    from_: Annotated[Source, Field(alias="from"), _IMMUTABLE]
    """Data to read. It must be from this cluster, or from one that the cluster was restored from. Immutable.

    Without a point, it is the moment before the last deletion of keys.objects, if a continuous backup has it.
    """
    decryption: Decryption | None = None
    """Private keys, which an encrypted backup requires."""
    keys: KeySelection
    """The keys to restore. Keys with a lease, such as Events, are never restored. Immutable."""
    mode: Annotated[KeyRestoreMode, _IMMUTABLE] = "Missing"
    """Missing creates the keys that do not exist, and never overwrites or deletes. Immutable.

    Replace makes keys.prefix equal to the backup, which discards later writes. It takes a safety snapshot first. All
    clients of the prefix must be stopped from before the preview until the restore has completed.
    """
    confirm: Annotated[str, Field(max_length=64)] | None = None
    """Set to status.preview.id to write the keys. The ID belongs to this object, so a recreated one does not run."""
    expires_after: Annotated[Duration, duration_between("1m", str(MAX_RESTORE_LIFETIME), "1h"), _IMMUTABLE] | None = (
        None
    )
    """Time from the creation of this object within which the writing must start. Immutable.

    The default is 30 minutes, plus 2 minutes for each 240 MiB of the selected backup.
    """


class KeyCounts(ApiModel):
    """The planned changes to the keys of one resource."""

    name: ShortText
    """Name of the Kubernetes resource. Keys that no API server uses count as "(other)"."""
    create: int = 0
    """Number of keys to create."""
    overwrite: int = 0
    """Number of keys to overwrite."""
    delete: int = 0
    """Number of keys to delete."""
    skip: int = 0
    """Number of selected keys that exist, have a lease, or conflict with the current data."""


class KeyRestorePreview(ApiModel):
    """What a confirmation allows."""

    id: ShortText
    """Value for spec.confirm."""
    revision: int
    """Revision of the cluster with which the backup was compared."""
    api_server_prefix: ShortText | None = None
    """Key prefix of the API server, if the keys are Kubernetes objects."""
    controllers: Literal["Elected", "Unelected", "Embedded"] | None = None
    """How its kube-controller-manager runs.

    Elected: with a Lease, through which the restore restarts it. Unelected: without a usable Lease, or not at all.
    Embedded: with a Lease, but in the API server's process, which an undelete must not stop.
    """
    resources: Annotated[tuple[KeyCounts, ...], Truncated(64), Field(json_schema_extra=ATOMIC)] = ()
    """The changes by resource."""
    objects: _Texts = ()
    """The first objects or keys to write, starting with credentials and permissions. The pod's log has all of them."""
    conflicts: _Texts = ()
    """Objects that do not return as they were in the backup, each with the reason."""
    warnings: _Texts = ()
    """Effects that the preview cannot rule out."""


class KeyRestoreResult(ApiModel):
    """What was written."""

    keys: int
    """Number of keys that were created, overwritten or deleted."""
    objects: _Texts = ()
    """The first objects or keys that were created in the mode Missing. The pod's log has all keys."""
    skipped: _Texts = ()
    """Objects that were not written, because they conflict with one that was created after the preview."""
    deleted: _Texts = ()
    """Objects that were deleted again, for example because their owner does not exist. The restore then fails."""


class EtcdKeyRestoreStatus(ResourceStatus):
    """Observed state of the key restore."""

    phase: KeyRestorePhase | None = None
    """Phase of the restore. Keys are written only in the phase Restoring.

    Pending: the backup is being selected. Previewing: it is being compared with the cluster. AwaitingConfirmation: see
    status.message. Snapshotting: the current data is being backed up. Restarting: the pods in the binding's
    spec.controllerSelector are being replaced. Completed, Failed: the restore has ended.
    """
    message: LongText | None = None
    """Human-readable details of the phase, including any action to take."""
    warning: LongText | None = None
    """The controllers of a Kubernetes control plane that you must restart yourself."""
    cluster_id: Annotated[ShortText | None, Field(alias="clusterID")] = None
    """etcd cluster ID that the EtcdCluster had when the restore was requested. No other data is written to."""
    source: RestoreSource | None = None
    """The selected backup. Newer backups do not change the selection."""
    deleted_at: Time | None = None
    """When the deletion began, if it was found in a continuous backup. The source is then the revision before it."""
    preview: KeyRestorePreview | None = None
    """What a confirmation allows. The restore fails if the keys to write no longer match it."""
    safety_snapshot: ShortText | None = None
    """Name of the EtcdBackup of the data from before a Replace. It is retained until you delete it."""
    restarted_at: Time | None = None
    """When the phase Restarting began. The controllers' pods from before that time are replaced."""
    result: KeyRestoreResult | None = None
    """What was written. Present once the pod has finished writing."""
    conditions: Conditions = ()
    """Conditions of the restore. Ready: the keys were written. Degraded: a problem needs attention."""


class EtcdKeyRestore(CustomResource):
    """EtcdKeyRestore writes some keys of a backup to a running EtcdCluster, after a preview and a confirmation.

    Deleting it stops the restore. Keys that were already written remain.
    """

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdKeyRestore",
        plural="etcdkeyrestores",
        short_names=("etcdkeys",),
        columns=(
            Column("Cluster", "string", ".spec.clusterRef.name", "Target EtcdCluster"),
            Column("Backup", "string", ".status.source.location.name", "Selected backup"),
            Column("Mode", "string", ".spec.mode", "Missing or Replace"),
            STATUS_COLUMN,
            AGE_COLUMN,
            MESSAGE_COLUMN,
        ),
    )
    rules: ClassVar[tuple[Rule, ...]] = (RESTORE_NAME_RULE,)

    kind: Literal["EtcdKeyRestore"] = "EtcdKeyRestore"
    spec: EtcdKeyRestoreSpec
    """Desired state of the key restore."""
    status: EtcdKeyRestoreStatus = Field(default_factory=EtcdKeyRestoreStatus)
    """Observed state of the key restore."""

    @property
    def is_finished(self) -> bool:
        return self.status.phase in ("Completed", "Failed")


#: The kinds that select a backup with `spec.from`.
AnyRestore = EtcdRestore | EtcdKeyRestore
