"""The observed Kubernetes state of an ApiServerBinding, which is the input to its rules and status."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime

from etcd_operator.api.binding import ApiServerBinding, WorkloadTarget
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.overrides import (
    as_binding_of,
    clusters_of_binding,
    published_events_cluster,
    requested_events_cluster,
)
from etcd_operator.core.apiserver.served_data import ServedData, is_other_data_accepted
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, BOUND_BY, Heartbeat
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.kube.names import Manifest, cluster_of_binding
from etcd_operator.core.kube.views import KubeObject, Pod, Secret, Workload
from etcd_operator.core.problem import Problem


@dataclass(frozen=True, kw_only=True, slots=True)
class BindingSummary:
    """The fields of a binding that are needed to detect conflicts with other bindings.

    Attributes:
        age: (creation timestamp, UID). Older bindings sort first.
        prefix: The etcd key prefix of its API server.
        has_reservation: Whether it has reserved the prefix by publishing `status.arguments`.
        is_running: Whether its API server was seen using the EtcdCluster. A manual target is assumed to do so.
        shares_prefix: Its `spec.allowSharedPrefix`.
        layout: The name of its main EtcdCluster, and that of the one for Events.
        published_layout: Like `layout`, but from `status.arguments`.
    """

    namespace: str
    name: str
    age: tuple[str, str]
    cluster: tuple[str, str]
    target: Manifest
    prefix: str
    has_reservation: bool
    is_running: bool
    shares_prefix: bool
    layout: tuple[str, str | None]
    published_layout: tuple[str, str | None]

    @classmethod
    def from_manifest(cls, raw: Manifest, cluster: tuple[str, str] | None = None) -> "BindingSummary":
        """Read a binding without validating it, because any operator release may have written it.

        If the binding uses `cluster` through an override, the result describes that use.
        """
        layout = cluster_of_binding(raw)[1], requested_events_cluster(raw)
        published_layout = cluster_of_binding(raw)[1], published_events_cluster(raw)
        if cluster is not None and cluster in clusters_of_binding(raw):
            raw = as_binding_of(raw, cluster[1])
        metadata, spec = raw["metadata"], raw.get("spec") or {}
        status, target = raw.get("status") or {}, spec.get("target") or {}
        published = [str(argument) for argument in status.get("arguments") or ()]
        return cls(
            namespace=metadata["namespace"],
            name=metadata["name"],
            age=(str(metadata.get("creationTimestamp") or ""), str(metadata.get("uid") or "")),
            cluster=cluster_of_binding(raw),
            target=target,
            prefix=published_flags(published).get("etcd-prefix") or spec.get("prefix") or arguments.DEFAULT_PREFIX,
            has_reservation=bool(published),
            is_running="manual" in target or any(entry.get("verified") for entry in status.get("instances") or ()),
            shares_prefix=bool(spec.get("allowSharedPrefix")),
            layout=layout,
            published_layout=published_layout,
        )

    def may_share_with(self, other: "BindingSummary") -> bool:
        """Whether both bindings have opted in to use the same prefix. They must be in one namespace."""
        has_same_keys = (self.namespace, self.prefix) == (other.namespace, other.prefix)
        return has_same_keys and self.shares_prefix and other.shares_prefix

    @property
    def identity(self) -> str:
        """A unique ID, which also differs from earlier bindings with this name and from those in other clusters."""
        return f"{self.namespace}/{self.name}/{self.age[1][:8]}"

    @property
    def workload(self) -> tuple[str, str, str] | None:
        """(namespace, kind, name) of the Deployment, StatefulSet, or kubeconfig Secret. None for a manual target."""
        for kind in ("deployment", "statefulSet"):
            if kind in self.target:
                return self.namespace, kind, str(self.target[kind].get("name", ""))
        if "kubeadm" in self.target:
            return self.namespace, "kubeadm", str((self.target["kubeadm"].get("kubeconfigRef") or {}).get("name", ""))
        return None


@dataclass(frozen=True, kw_only=True, slots=True)
class ControlPlaneNode:
    """A control plane node of the kubeadm cluster.

    Attributes:
        ready: Whether the Node is Ready.
        api_server: The kube-apiserver mirror pod, if any.
        agent: The pod that is editing or last edited the kube-apiserver manifest, if any.
        heartbeat: The status that the agent logged in the last few seconds. Read only while it waits for a migration.
    """

    name: str
    ready: bool
    api_server: Pod | None
    agent: Pod | None
    heartbeat: Heartbeat | None = None

    @property
    def annotations(self) -> Mapping[str, str]:
        """The annotations of the mirror pod. Empty if there is none."""
        return self.api_server.annotations if self.api_server else {}

    @property
    def flags(self) -> dict[str, str]:
        """The etcd flags of the mirror pod. Empty if there is none. Raises `UnreadableArgumentsError`."""
        container = _find_container(self.api_server, arguments.PROGRAM) if self.api_server else None
        return arguments.flags(container) if container else {}

    def has_flags(self, flags: Mapping[str, str | None]) -> bool:
        """Return whether the mirror pod has these values. None requires that the flag is absent."""
        current = self.flags
        return all(current.get(name) == value for name, value in flags.items())

    @property
    def owners(self) -> set[str]:
        """The identities of the bindings that configured the API server or started the agent."""
        agent_owner = self.agent.annotations.get(AGENT_BINDING_ANNOTATION) if self.agent else None
        return {owner for owner in (self.annotations.get(BOUND_BY), agent_owner) if owner}


@dataclass(frozen=True, kw_only=True, slots=True)
class ControlPlane:
    """The observed control plane of a kubeadm cluster.

    Attributes:
        uid: UID of the kube-system namespace, which identifies the cluster.
        is_host: Whether the operator runs in this cluster. None if it lacks the permission to check.
        secrets: Names of the existing agent Secrets.
        configuration: The kubeadm-config ConfigMap.
        unselected_api_servers: Mirror pods on nodes that the binding does not select.
        server_time: The time on the clock of this cluster's API server. None if it is unknown.
    """

    uid: str
    is_host: bool | None
    nodes: tuple[ControlPlaneNode, ...]
    secrets: frozenset[str]
    configuration: Manifest | None
    unselected_api_servers: tuple[Pod, ...] = ()
    server_time: datetime | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class LeaseEvidence:
    """What the EtcdCluster shows about the pods that were not verified before.

    Attributes:
        renewed: Names of the pods that have written a lease there.
        overdue: Names of the pods that have been ready for long without doing so.
        error: Why the leases could not be read, or "".
    """

    renewed: frozenset[str] = frozenset()
    overdue: frozenset[str] = frozenset()
    error: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class TemplateRevision:
    """A current or earlier pod template of the workload.

    Attributes:
        other_location: The etcd and prefix that it names, or None if they are the binding's.
        is_watched: Whether this operator process saw it as the current template, and so has observed its pods.
    """

    number: int
    other_location: str | None
    is_watched: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class RecentDrift:
    """What this operator process remembers about external edits of the API server's arguments.

    Attributes:
        contenders: Who made the last edit, by node, where the limit of corrections is reached. "" is the workload.
        applied_digest: The last configuration applied to the workload. Replacing a workload drops its annotations.
        was_bound: Whether the API server used the desired data until a moment ago. Its data is then still there.
    """

    contenders: Mapping[str, str] = field(default_factory=dict)
    applied_digest: str = ""
    was_bound: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """The Kubernetes objects that one reconcile read. Fields that were not read are None or empty.

    An EtcdCluster for Events has its own `Observation`, whose `binding` and `raw` refer to that cluster (see
    `core.apiserver.overrides`). A rule about one EtcdCluster therefore applies to all of them.
    """

    binding: ApiServerBinding
    raw: Manifest
    at: datetime
    #: None if the EtcdCluster does not exist or does not allow the binding's namespace.
    cluster: EtcdCluster | None = None
    #: Data of the Secret that the EtcdCluster provides for this binding. Empty if the Secret is missing. It has no
    #: certificates without TLS.
    client_secret_data: Mapping[str, bytes] = field(default_factory=dict)
    #: The client Secret's copy in the binding's namespace, for a cross-namespace EtcdCluster.
    secret_copy: Secret | None = None
    #: The content of the ConfigMap that records which data the API server uses, if it exists.
    data_record: ServedData | None = None
    #: That ConfigMap, which also has the record of stray writes.
    record_config_map: KubeObject | None = None
    #: Other bindings that reference the same EtcdCluster or workload, and that their own EtcdCluster allows.
    other_bindings: tuple[BindingSummary, ...] = ()
    #: The namespaces that the EtcdCluster allows, but whose bindings could not be read into `other_bindings`.
    unreadable_namespaces: frozenset[str] = frozenset()
    #: The Deployment or StatefulSet. None if it does not exist or the target is not a workload.
    workload: Workload | None
    #: Pending and running API server pods. Includes terminating pods, which can still write.
    pods: tuple[Pod, ...]
    #: The pods that `spec.controllerSelector` selects.
    controller_pods: tuple[Pod, ...] = ()
    leases: LeaseEvidence = LeaseEvidence()
    #: The workload's revisions, oldest first.
    revisions: tuple[TemplateRevision, ...] = ()
    #: API server addresses of the host cluster, in which the operator runs. None if it cannot read them.
    host_addresses: frozenset[str] | None = frozenset()
    #: For a kubeadm target, either the control plane or the reason it cannot be read.
    control_plane: ControlPlane | None = None
    unreachable: Problem | None = None
    #: Empty if the image is unknown or not needed.
    agent_image: str = ""
    operator_namespace: str = ""
    drift: RecentDrift = field(default_factory=RecentDrift)
    #: The writes that were rejected since the last reconcile that reported a status, by `Step.action`.
    rejections: Mapping[str, Problem] = field(default_factory=dict)
    #: Whether this operator process has created the tenant markers.
    is_tenant_marked: bool = False
    #: Whether an agent or the API server of a migration has failed to respond for too long.
    is_response_overdue: bool = False
    #: The error of each etcd endpoint, or "" if it responds. Read only when a plan asks for it.
    probe_errors: Mapping[str, str] | None = None
    #: The comparison of the current and the desired etcd. Read only when a plan asks for it.
    comparison: Comparison | None = None
    #: The EtcdCluster in `spec.overrides`.
    events: "Observation | None" = None
    #: The previous one, while it is in use or has a record. There are several if the spec changed during the rollout.
    former_events: tuple["Observation", ...] = ()
    #: Whether this is the `events` or one of the `former_events` of another observation.
    is_override: bool = False
    #: For such a cluster, whether it is the `ServedData.settled_events_cluster`.
    is_settled: bool = False

    @property
    def cluster_name(self) -> str:
        return self.binding.spec.cluster_ref.name

    @property
    def etcd_cluster_id(self) -> str:
        """The ID of the EtcdCluster's present data in hexadecimal, or "" if it has not started."""
        bootstrap = self.cluster.status.bootstrap if self.cluster else None
        return bootstrap.cluster_id if bootstrap else ""

    @property
    def events_clusters(self) -> tuple["Observation", ...]:
        """`events`, if any, and then `former_events`."""
        return (self.events, *self.former_events) if self.events else self.former_events

    @property
    def requested_clusters(self) -> tuple["Observation", ...]:
        """The main cluster, and then `events`, if any."""
        return (self, self.events) if self.events else (self,)

    @property
    def control_plane_time(self) -> datetime:
        """The current time for the age of an object in a kubeadm cluster, which has its own clock."""
        return (self.control_plane.server_time if self.control_plane else None) or self.at

    @property
    def target(self) -> WorkloadTarget | None:
        """The Deployment or StatefulSet reference, or None for other targets."""
        return self.binding.spec.target.deployment or self.binding.spec.target.stateful_set

    @property
    def served_data(self) -> ServedData | None:
        """The data that the API server uses in the EtcdCluster. None before its first switch."""
        return self.data_record or ServedData.from_status(self.raw)

    def is_stale(self, pod: Pod) -> bool:
        """Return whether the pod ran before the user accepted other data, and so still caches the old objects."""
        return any(cluster.is_stale_in_cluster(pod) for cluster in self.requested_clusters)

    def is_stale_in_cluster(self, pod: Pod) -> bool:
        """Like `is_stale`, but only for this observation's own EtcdCluster."""
        served, cluster = self.served_data, self.cluster
        if served is None or cluster is None or self.workload is None:
            return False
        if pod.metadata.get("uid") in served.stale_pods:
            return True
        # Until the record has followed the accepted data, it lists no pod.
        is_accepted = cluster.status.bootstrap is not None and is_other_data_accepted(cluster)
        return is_accepted and not served.is_ancestor_of(cluster_lineage(cluster.status))

    @property
    def lacks_controllers(self) -> bool:
        """Whether `spec.controllerSelector` selects nothing, although the API server should run."""
        should_run = self.workload is not None and self.workload.replicas > 0
        return should_run and self.binding.spec.controller_selector is not None and not self.controller_pods

    @property
    def container_name(self) -> str:
        return self.target.container if self.target else arguments.PROGRAM

    @property
    def has_cluster_addresses(self) -> bool:
        """Whether the EtcdCluster's addresses are known, so that those of another etcd can be recognized."""
        return self.cluster is not None and self.cluster.status.endpoints is not None

    @property
    def is_confined(self) -> bool:
        """Whether the API server gets its own etcd user, which can use only the keys under its prefix."""
        return self.cluster is not None and self.cluster.spec.access_control.enabled

    @property
    def is_standby(self) -> bool:
        """Whether a migration has asked for an agent on every node that waits to switch the API server."""
        migration = self.binding.migration
        return migration is not None and migration.stage == "Standby"

    @property
    def identity(self) -> str:
        """The binding's unique ID in annotations. A recreated binding has a different ID."""
        return self.binding_summary.identity

    @property
    def nodes(self) -> tuple[ControlPlaneNode, ...]:
        """The selected control plane nodes. Empty if the control plane was not read."""
        return self.control_plane.nodes if self.control_plane else ()

    @property
    def unselected_api_servers(self) -> tuple[Pod, ...]:
        return self.control_plane.unselected_api_servers if self.control_plane else ()

    @property
    def binding_summary(self) -> BindingSummary:
        """This binding in the form that is compared with other bindings."""
        return BindingSummary.from_manifest(self.raw)

    @property
    def container(self) -> Manifest | None:
        """The API server's container in the workload's template."""
        if self.target is None or self.workload is None:
            return None
        return self.container_of(self.workload.template)

    def container_of(self, pod: Pod) -> Manifest | None:
        """Return the API server's container in a pod or pod template, or None if it is missing."""
        return _find_container(pod, self.container_name)

    @property
    def kubeadm_config(self) -> Manifest:
        """The kubeadm-config ConfigMap. Empty if it does not exist or was not read."""
        return (self.control_plane.configuration if self.control_plane else None) or {}

    @property
    def workload_annotations(self) -> Mapping[str, str]:
        return self.workload.annotations if self.workload else {}


def published_flags(published: Iterable[str]) -> dict[str, str]:
    """Parse `status.arguments` into values by flag name, without the leading dashes."""
    parts = (argument.partition("=") for argument in published)
    return {name.removeprefix("--"): value for name, _, value in parts}


def _find_container(pod: Pod, name: str) -> Manifest | None:
    return next((container for container in pod.spec["containers"] if container["name"] == name), None)
