"""The EtcdCluster resource and its spec, from which `crds/etcdclusters.yaml` is generated."""

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import (
    AGE_COLUMN,
    BY_NAME,
    MESSAGE_COLUMN,
    SET,
    STATUS_COLUMN,
    ApiModel,
    Column,
    KindInfo,
    LocalObjectReference,
    Rule,
)
from etcd_operator.api.cel import at_least, immutable
from etcd_operator.api.cluster.access import (
    KUBERNETES_PREFIX,
    MIN_ACCESS_CONTROL_VERSIONS,
    AccessControlSpec,
    ClientAccess,
    NamespaceName,
)
from etcd_operator.api.cluster.defragmentation import DefragmentationSpec
from etcd_operator.api.cluster.metadata import ObjectMetadata
from etcd_operator.api.cluster.network import NetworkSpec
from etcd_operator.api.cluster.options import EtcdOptions
from etcd_operator.api.cluster.proxy import ProxySpec
from etcd_operator.api.cluster.recovery import HealingSpec, RecoverySpec
from etcd_operator.api.cluster.resources import ResourceRequirements
from etcd_operator.api.cluster.restore import BootstrapSpec
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.api.cluster.tls import TLSSpec
from etcd_operator.api.pods import IMAGE_PATTERN, HelperSpec, PodTemplate, UserPodTemplate
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.source import is_latest_source
from etcd_operator.api.units import Quantity

#: The latest etcd version that this release was tested with.
DEFAULT_VERSION = "3.7.5"
#: Minor versions whose configuration and known issues the operator handles.
SUPPORTED_MINORS = ("3.5", "3.6", "3.7")
#: The first release with the /livez and /readyz endpoints, which the probes and the proxy use.
MIN_VERSION = "3.5.11"

#: A StatefulSet labels its pods with "<name>-<hash of up to 10 characters>", and a label value is limited to 63.
#: The remainder is reserved for future name suffixes, because this limit can be raised but never lowered.
MAX_CLUSTER_NAME_LENGTH = 48


#: Maps a minor version to the (minimum, recommended) release from which to upgrade to the next minor version.
#: Source: the etcd guides "Upgrading etcd from 3.5 to 3.6" and "from 3.6 to 3.7".
MIN_UPGRADE_VERSIONS = {(3, 5): ("3.5.32", "3.5.37"), (3, 6): ("3.6.11", "3.6.18")}


def _minimum_patch_rules() -> Iterator[Rule]:
    """Yield EtcdCluster rules that reject a minor upgrade if status.version is below the minimum patch release."""
    for (major, minor), (minimum, recommended) in MIN_UPGRADE_VERSIONS.items():
        current, patch = "oldSelf.status.version", minimum.rpartition(".")[2]
        yield Rule(
            f"!has(oldSelf.status) || !has({current}) || self.spec.version == oldSelf.spec.version"
            f" || !self.spec.version.startsWith('{major}.{minor + 1}.') || !{current}.startsWith('{major}.{minor}.')"
            f" || int({current}.split('.')[2]) >= {patch}",
            f"an upgrade to {major}.{minor + 1} requires at least {minimum}. Set {recommended} first, and wait until "
            "all members run it",
            field_path=".spec.version",
        )


def _access_control_rules() -> Iterator[Rule]:
    """Yield the EtcdCluster rules that apply while spec.accessControl.enabled is true."""
    is_off = "!self.spec.accessControl.enabled"
    yield Rule(
        f"{is_off} || self.spec.tls.client.mode != 'Disabled'",
        "must be false while spec.tls.client.mode is Disabled: client certificates identify the users",
        field_path=".spec.accessControl.enabled",
    )
    yield Rule(
        f"{is_off} || !has(self.spec.clients) || self.spec.clients.all(client, has(client.permissions))",
        "must each have permissions while spec.accessControl.enabled is true. For a client whose etcd user you manage "
        "yourself, set permissions to []",
        field_path=".spec.clients",
    )
    yield Rule(
        "!self.spec.accessControl.passwordLogin.enabled || self.spec.proxy.enabled",
        "must be true while spec.accessControl.passwordLogin.enabled is true: the proxy serves that endpoint",
        field_path=".spec.proxy.enabled",
    )
    # A cluster that already has access control may keep its version, or return to the one that it still runs.
    keeps_version = (
        "oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled"
        " && (self.spec.version == oldSelf.value().spec.version"
        " || self.spec.version == oldSelf.value().?status.?version.orValue(''))"
    )
    for (major, minor), minimum in MIN_ACCESS_CONTROL_VERSIONS.items():
        yield Rule(
            f"{is_off} || !self.spec.version.matches('^{major}[.]{minor}[.][0-9]{{1,3}}$')"
            f" || int(self.spec.version.substring(4)) >= {minimum.rpartition('.')[2]} || {keeps_version}",
            f"must be at least {minimum} while spec.accessControl.enabled is true: clients can bypass permissions in "
            f"older {major}.{minor} releases",
            field_path=".spec.version",
            optional_old_self=True,
        )


def _open_access_rules() -> Iterator[Rule]:
    """Yield the EtcdCluster rules that apply while spec.accessControl.enabled is false.

    Release 0.1.0 lacked them. A cluster that violates them stays editable, but cannot give full access to anyone new.
    """
    has_permissions = "has({0}.permissions) && size({0}.permissions) > 0"
    yield from _rules_for_new_entries(
        "self.spec.accessControl.enabled || !has(self.spec.clients)"
        f" || self.spec.clients.all(client, !({has_permissions.format('client')}) || IS_STORED)",
        is_stored="!oldSelf.spec.accessControl.enabled && has(oldSelf.spec.clients)"
        f" && oldSelf.spec.clients.exists(old, old.name == client.name && {has_permissions.format('old')})",
        message="must be true while an entry of spec.clients has permissions: that client could otherwise use all keys",
        field_path=".spec.accessControl.enabled",
    )
    is_safe = "({0}.spec.accessControl.enabled || {0}.spec.accessControl.?allowRootForBindings.orValue(false))"
    yield from _rules_for_new_entries(
        f"{is_safe.format('self')} || !has(self.spec.bindingNamespaces)"
        " || self.spec.bindingNamespaces.all(name, IS_STORED)",
        is_stored=f"!{is_safe.format('oldSelf')} && has(oldSelf.spec.bindingNamespaces)"
        " && name in oldSelf.spec.bindingNamespaces",
        message="would give these namespaces the root certificate, which can use all keys. Set "
        "spec.accessControl.enabled to true to limit each binding to its prefix, or consent with "
        "spec.accessControl.allowRootForBindings",
        field_path=".spec.bindingNamespaces",
    )


def _client_copy_rules() -> Iterator[Rule]:
    """Yield the rules that require consent to copy the Secret of a client with all keys to another namespace.

    Release 0.2.0 lacked them. A cluster that violates them stays editable, but cannot add a namespace or a client.
    """
    has_consent = "{0}.spec.accessControl.?allowRootForBindings.orValue(false)"
    is_broad = (
        f"has({{0}}.permissions) && {{0}}.permissions.exists(item, '{KUBERNETES_PREFIX}'.startsWith(item.prefix))"
    )
    yield from _rules_for_new_entries(
        f"{has_consent.format('self')} || !has(self.spec.clients)"
        " || self.spec.clients.all(client, !has(client.namespaces) || size(client.namespaces) == 0"
        f" || self.spec.accessControl.enabled && !({is_broad.format('client')}) || IS_STORED)",
        is_stored=f"!{has_consent.format('oldSelf')} && has(oldSelf.spec.clients)"
        " && oldSelf.spec.clients.exists(old, old.name == client.name"
        f" && (!oldSelf.spec.accessControl.enabled || self.spec.accessControl.enabled && {is_broad.format('old')})"
        " && has(old.namespaces) && client.namespaces.all(name, name in old.namespaces))",
        message="would give other namespaces access to all keys, including Kubernetes Secrets. Set "
        "spec.accessControl.enabled to true and limit each client with namespaces to its own prefix, or consent with "
        "spec.accessControl.allowRootForBindings",
        field_path=".spec.clients",
    )


def _rules_for_new_entries(cel: str, *, is_stored: str, message: str, field_path: str) -> Iterator[Rule]:
    """Yield `cel` as a rule for updates and a rule for creation. IS_STORED in it exempts a list entry that is not new.

    One rule would exceed the cost limit, because the API server does not know the size of a list in an optional value.
    """
    yield Rule(cel.replace("IS_STORED", is_stored), message, field_path)
    yield Rule(cel.replace("IS_STORED", "oldSelf.hasValue()"), message, field_path, optional_old_self=True)


class ImageSpec(ApiModel):
    """Container image for etcd."""

    repository: Annotated[
        str,
        Field(min_length=1, max_length=512),
        Rule(
            f"self.matches('{IMAGE_PATTERN}')",
            "must be an image reference, such as registry.example/etcd, registry.k8s.io/etcd:3.7.5-0 or "
            "registry.example/etcd@sha256: followed by 64 hexadecimal digits",
        ),
    ] = "gcr.io/etcd-development/etcd"
    """Image repository, optionally with a tag, a digest or both, such as registry.k8s.io/etcd:3.7.5-0.

    Without a tag or digest, the tag is spec.version prefixed with "v". Otherwise, change both fields together. The
    image must contain the etcd release in spec.version, with etcd, etcdctl and etcdutl on its PATH.
    """
    pull_policy: Literal["Always", "IfNotPresent", "Never"] = "IfNotPresent"
    """Image pull policy: Always, IfNotPresent or Never."""
    pull_secrets: Annotated[tuple[LocalObjectReference, ...], Field(max_length=16, json_schema_extra=BY_NAME)] = ()
    """Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for a private registry."""

    @property
    def is_pinned(self) -> bool:
        """Whether the reference has a tag or a digest, and so does not follow `spec.version`."""
        return ":" in self.repository.rpartition("/")[2]

    def reference(self, version: str) -> str:
        """Return the image for an etcd version such as `3.7.5`. A pinned image is the same for all versions."""
        return self.repository if self.is_pinned else f"{self.repository}:v{version}"


class StorageSpec(ApiModel):
    """Storage for each member."""

    size: (
        Annotated[
            Quantity,
            Rule(
                at_least("128Mi"),
                "must be a quantity of at least 128Mi, such as 8Gi: etcd preallocates two 64 MB write-ahead log files",
            ),
        ]
        | None
    ) = None
    """Size of each member's volume. If omitted, a new cluster gets 8Gi, and an existing one keeps its size.

    A larger size expands the volumes. If the StorageClass cannot do that, or if the size is smaller, the operator
    replaces the members one at a time with new volumes, which requires at least three members.

    Allow twice spec.options.quotaBackendBytes, because defragmentation writes a second copy of the database. Add room
    for the write-ahead log: 384 MB, plus spec.options.snapshotCount times the size of a write. That is at most 3.3Gi
    with the defaults.
    """
    storage_class_name: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """StorageClass of the volumes. If omitted, the default StorageClass is used.

    If you set another class, the operator replaces the members one at a time with new volumes. If you remove the
    field, the existing volumes stay.

    etcd syncs every write to disk. Local SSDs work best, and network file systems are not suitable.
    """
    medium: Annotated[
        Literal["Disk", "Memory"],
        immutable("to use another medium, restore a backup into a new EtcdCluster"),
    ] = "Disk"
    """Storage medium. Disk gives each member a persistent volume. Memory uses a tmpfs of the given size. Immutable.

    Use Memory only for data that you can afford to lose. A member whose pod is deleted loses its data and is replaced,
    which requires at least three members. If more than half of the pods are lost at once, all data is lost permanently.
    The data counts toward the memory usage of the etcd container, so include it in spec.resources.limits.memory.
    """
    deletion_policy: Literal["Retain", "Delete"] = "Retain"
    """What happens to member volumes when the EtcdCluster is deleted or scaled down, or when a volume is replaced.

    Retain keeps them, and a new EtcdCluster with the same name adopts them and their data. Delete deletes them. After
    a scale-down, a volume with old data, such as pre-restore data, is kept until spec.healing.oldDataRetention expires.
    When a volume is replaced, or the PVCs or the namespace are deleted, Retain keeps the PersistentVolume without its
    PVC. With Delete and no spec.bootstrap.from, a new cluster starts empty even if an earlier one has left volumes.
    The value at the end of a deletion applies. A deletion with --cascade=orphan keeps the volumes, and so does one
    while an API server that was bound may still run.
    """

    @property
    def size_or_default(self) -> Quantity:
        """The size for a new cluster. The CRD has no default, because an existing cluster keeps its volumes."""
        return self.size or Quantity("8Gi")


class HibernationSpec(ApiModel):
    """Stops all pods and keeps the volumes.

    While the cluster is hibernated, certificates are renewed, and changes to the members wait until it resumes.
    """

    enabled: bool = False
    """If true, all pods stop. Set it back to false to resume the cluster with the same cluster ID and data.

    A hibernation is refused while bound API servers use the cluster. It waits for running backups, for unhealthy
    members, and for an operation in progress, such as a restore or a rolling restart.
    """
    allow_disruption: bool = False
    """If true, the cluster hibernates despite bound API servers, running backups and unhealthy members. It still waits
    for an operation in progress. This applies to every hibernation until you remove it.
    """


_MEMBERS_RULES = (
    Rule(
        "self < 1 || self > 7 || self % 2 == 1",
        "must be 1, 3, 5 or 7: an even number of members adds no fault tolerance",
    ),
    Rule(
        "self <= 7",
        "must be 1, 3, 5 or 7: more than 7 members slow down writes",
    ),
    Rule(
        "self >= 1",
        "must be 1, 3, 5 or 7: to stop the cluster and keep its data, set spec.hibernation.enabled to true",
    ),
)
_VERSION_RULES = (
    Rule(
        "self.matches('^3[.][567][.](0|[1-9][0-9]{0,2})$')",
        f"must be a full version of etcd {', '.join(SUPPORTED_MINORS[:-1])} or {SUPPORTED_MINORS[-1]} without a "
        f"leading v, such as {DEFAULT_VERSION}. To choose an image tag, set spec.image.repository",
    ),
    Rule(
        "!self.matches('^3[.]5[.]([0-9]|10)$')",
        f"must be at least {MIN_VERSION}: older releases lack the health endpoints /livez and /readyz",
    ),
)


class EtcdClusterSpec(ApiModel):
    """Desired state of the etcd cluster. For production, also set resources and create an EtcdBackupSchedule."""

    members: Annotated[int, *_MEMBERS_RULES] = 3
    """Number of members: 1, 3, 5 or 7, which tolerate 0, 1, 2 or 3 failures. Use 1 only for testing.

    Even numbers are rejected because they add no fault tolerance. You can also set this field with kubectl scale.
    """
    version: Annotated[str, Field(min_length=1, max_length=32), *_VERSION_RULES] = DEFAULT_VERSION
    """etcd version, without a leading "v". Releases from 3.5.11 to 3.7 are accepted. Prefer the latest patches.

    A running cluster can change to another patch release or to the next minor version, with a rolling restart. You can
    return to the previous version while at least one member still runs it. After that, returning to the previous minor
    version requires spec.allowDowngradeTo.
    """
    allow_downgrade_to: Literal["3.5", "3.6"] | None = None
    """Consent to downgrade to this minor version, such as "3.6". Set it together with spec.version, and remove it
    afterward. To cancel the downgrade, set spec.version back.

    Backups from the newer minor version cannot be restored into the downgraded cluster. A cluster with in-memory
    storage cannot be downgraded.
    """
    image: ImageSpec = Field(default_factory=ImageSpec)
    """Container image for etcd."""
    storage: StorageSpec = Field(default_factory=StorageSpec)
    """Storage for each member."""
    resources: ResourceRequirements = ResourceRequirements(requests={"cpu": "100m", "memory": "256Mi"})
    """Compute resources of each member's etcd container."""
    options: EtcdOptions = Field(default_factory=EtcdOptions)
    """etcd configuration."""
    tls: TLSSpec = Field(default_factory=TLSSpec)
    """TLS encryption and authentication. Enabled by default."""
    proxy: ProxySpec = Field(default_factory=ProxySpec)
    """HAProxy load balancer in front of the members."""
    network: NetworkSpec = Field(default_factory=NetworkSpec)
    """Network access to the cluster."""
    binding_namespaces: Annotated[tuple[NamespaceName, ...], Field(max_length=256, json_schema_extra=SET)] = ()
    """Other namespaces whose ApiServerBindings may use this cluster.

    This requires spec.accessControl.enabled, which limits each binding to its prefix, or
    spec.accessControl.allowRootForBindings.
    """
    clients: Annotated[tuple[ClientAccess, ...], Field(max_length=32, json_schema_extra=BY_NAME)] = ()
    """Applications that each receive a certificate or a password in a Secret, also in other namespaces that opt in.

    Every client can read and write all keys unless spec.accessControl.enabled is true.
    """
    access_control: AccessControlSpec = Field(default_factory=AccessControlSpec)
    """etcd users and roles for spec.clients and for ApiServerBindings."""
    pod_template: UserPodTemplate = Field(default_factory=PodTemplate)
    """Customizations for member pods, such as labels, a node selector, tolerations or additional containers.

    Proxies and helper pods inherit the labels, annotations, node placement, pull secrets and security settings. By
    default, members prefer different nodes, then different zones. To require this, set topologySpreadConstraints or
    affinity.
    """
    helpers: HelperSpec = Field(default_factory=HelperSpec)
    """Customizations for the pods that run backups, restores, quorum recovery and cleanup. They take precedence over
    what these pods inherit from spec.podTemplate. A change restarts no member.

    A pod that mounts a member's volume always has that member's node placement and security context.
    """
    object_metadata: ObjectMetadata = Field(default_factory=ObjectMetadata)
    """Labels and annotations for generated objects, such as PersistentVolumeClaims, Services and Secrets."""
    healing: HealingSpec = Field(default_factory=HealingSpec)
    """Automatic replacement of failed members."""
    defragmentation: DefragmentationSpec = Field(default_factory=DefragmentationSpec)
    """Automatic defragmentation of the database files. A change restarts no member."""
    recovery: RecoverySpec = Field(default_factory=RecoverySpec)
    """Recovery from a permanent loss of quorum."""
    bootstrap: BootstrapSpec = Field(default_factory=BootstrapSpec)
    """Initial data for a new cluster. If omitted, the cluster starts empty."""
    paused: bool = False
    """If true, the operator reports status but makes no changes. Use it during manual maintenance.

    A paused cluster is not Ready, even if it is healthy. The Available condition reports whether clients can write.
    """
    hibernation: HibernationSpec = Field(default_factory=HibernationSpec)
    """Stops all pods of a cluster that is not needed for a while, and keeps its data."""

    @property
    def stops_when_unused(self) -> bool:
        """Whether the members must stop as soon as no API server or backup uses them."""
        return self.hibernation.enabled and not self.hibernation.allow_disruption

    @property
    def signs_tokens(self) -> bool:
        """Whether members with this spec have the operator's key for JSON Web Tokens."""
        return self.access_control.password_login.enabled

    @property
    def defragments_automatically(self) -> bool:
        """The value of `defragmentation.enabled`. Off by default with one member, where it would cause an outage."""
        enabled = self.defragmentation.enabled
        return self.members > 1 if enabled is None else enabled


class EtcdCluster(CustomResource):
    """EtcdCluster is an etcd cluster that the operator creates, secures with TLS and keeps healthy.

    A minimal example:

        apiVersion: externaletcd.io/v1alpha1
        kind: EtcdCluster
        metadata: {name: tenant-a}
        spec: {members: 3}

    Clients connect to the Service with the same name, using the certificates in the Secret <name>-client.
    """

    info: ClassVar[KindInfo] = KindInfo(
        kind="EtcdCluster",
        plural="etcdclusters",
        short_names=("etcd",),
        columns=(
            Column("Members", "integer", ".spec.members", "Desired members"),
            Column("Ready", "integer", ".status.readyMembers", "Healthy voters"),
            Column("Tolerates", "integer", ".status.toleratedFailures", "Members that can fail without loss of quorum"),
            Column("Leader", "string", ".status.leader", "Name of the leader"),
            Column("Version", "string", ".status.version", "Lowest running version"),
            STATUS_COLUMN,
            AGE_COLUMN,
            MESSAGE_COLUMN,
        ),
        scale=(".spec.members", ".status.readyMembers", ".status.selector"),
    )
    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"size(self.metadata.name) <= {MAX_CLUSTER_NAME_LENGTH} && "
            f"self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
            "metadata.name must consist of lowercase letters, digits and hyphens, start with a letter, and have at "
            f"most {MAX_CLUSTER_NAME_LENGTH} characters",
        ),
        Rule(
            "self.spec.storage.medium != 'Memory' || self.spec.members >= 3",
            "must be 3, 5 or 7 while spec.storage.medium is Memory: a single member would lose all data when its pod"
            " is deleted",
            field_path=".spec.members",
        ),
        Rule(
            "self.spec.storage.medium != 'Memory' || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)",
            "cannot be set while spec.storage.medium is Memory: a backup is restored to volumes. Use the medium Disk",
            field_path=".spec.bootstrap.from",
        ),
        Rule(
            "self.spec.storage.medium != 'Memory' || !self.spec.hibernation.enabled",
            "must be false while spec.storage.medium is Memory: all data would be lost when the pods stop",
            field_path=".spec.hibernation.enabled",
        ),
        Rule(
            "!has(oldSelf.status) || !has(oldSelf.status.bootstrap)"
            " || !(oldSelf.spec.version.startsWith('3.5.') && self.spec.version.startsWith('3.7.')"
            " || oldSelf.spec.version.startsWith('3.7.') && self.spec.version.startsWith('3.5.'))"
            # Always allow a return to the running minor version, so that a rejected change can be reverted.
            " || has(oldSelf.status.version)"
            " && oldSelf.status.version.substring(0, 4) == self.spec.version.substring(0, 4)",
            "cannot skip a minor version. Set a 3.6 version first, and wait until all members run it",
            field_path=".spec.version",
        ),
        *_minimum_patch_rules(),
        *_access_control_rules(),
        *_open_access_rules(),
        *_client_copy_rules(),
        Rule(
            "self.spec.image.repository.find(':v?3[.][0-9]+[.][0-9]+')"
            " in ['', ':' + self.spec.version, ':v' + self.spec.version]",
            "has the tag of another etcd version than spec.version. Set both fields to the same version",
            field_path=".spec.image.repository",
        ),
        # Releases before 3.5.15 accept any certificate of the peer CA. See ALLOWED_CN_VERSION in `core.etcd.config`.
        Rule(
            "!self.spec.version.matches('^3[.]5[.]1[1-4]$') || self.spec.tls.peer.mode in ['Managed', 'Disabled']",
            "can be Provided or Issuer only with etcd 3.5.15 or later: older releases accept any certificate of that "
            "CA as a member. Upgrade etcd first, or use Managed",
            field_path=".spec.tls.peer.mode",
        ),
        Rule(
            "!has(self.spec.clients) || size(self.spec.clients) == 0 || self.spec.tls.client.mode != 'Disabled'",
            "must be empty while spec.tls.client.mode is Disabled: client certificates require TLS",
            field_path=".spec.clients",
        ),
        Rule(
            "!has(self.spec.recovery) || !has(self.spec.recovery.forceFrom)"
            " || self.spec.recovery.forceFrom.startsWith(self.metadata.name + '-')"
            " && size(self.spec.recovery.forceFrom) == size(self.metadata.name) + 2",
            "must be a member of this EtcdCluster: the cluster name, a hyphen, and an ordinal from 0 to 6",
            field_path=".spec.recovery.forceFrom",
        ),
        # The operator cannot enforce this, because the cluster may be resumed before it reads the request.
        Rule(
            "!self.spec.paused || !has(self.spec.recovery) || !has(self.spec.recovery.confirm)"
            " || !has(oldSelf.status) || !has(oldSelf.status.quorumLost)"
            " || self.spec.recovery.confirm != oldSelf.status.quorumLost.id"
            " || has(oldSelf.spec.recovery) && has(oldSelf.spec.recovery.confirm)"
            " && self.spec.recovery.confirm == oldSelf.spec.recovery.confirm",
            "cannot be set while spec.paused is true. Resume the cluster first",
            field_path=".spec.recovery.confirm",
        ),
        Rule(
            "!has(oldSelf.status) || !has(oldSelf.status.bootstrap)"
            " || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)"
            f" || {is_latest_source('self.spec.bootstrap.from')}"
            " || has(oldSelf.spec.bootstrap) && has(oldSelf.spec.bootstrap.from)"
            " && self.spec.bootstrap.from == oldSelf.spec.bootstrap.from",
            "cannot name another backup or point after bootstrap. To restore into this cluster, create an EtcdRestore",
            field_path=".spec.bootstrap",
        ),
    )

    kind: Literal["EtcdCluster"] = "EtcdCluster"
    spec: EtcdClusterSpec = Field(default_factory=EtcdClusterSpec)
    """Desired state of the etcd cluster."""
    status: EtcdClusterStatus = Field(default_factory=EtcdClusterStatus)
    """Observed state of the etcd cluster."""
