"""The data that one reconcile observes about an EtcdCluster. It is the only input of `operations` and `status`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import Enum
from typing import Literal

from etcd_operator.api.base import ApiModel
from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.tls import CAReservation
from etcd_operator.api.restore import RestoreSource
from etcd_operator.controllers.cluster.resources.proxy import Login
from etcd_operator.controllers.cluster.resources.secrets import Side
from etcd_operator.controllers.cluster.state.ca import StoredCA
from etcd_operator.controllers.cluster.state.disks import Disk
from etcd_operator.controllers.cluster.state.snapshot_transfers import SnapshotTransfer
from etcd_operator.core.apiserver.controllers import Controllers
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.apiserver.served_data import ServedData
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.confirmation import Unconfirmed
from etcd_operator.core.etcd.auth import AuthStore
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Handshake, KeyHash, MemberProbe
from etcd_operator.core.helper.progress import TaskProgress
from etcd_operator.core.keyspace.election import ControlPlane
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import DIGEST, Manifest, Names
from etcd_operator.core.kube.retained_volumes import PersistentVolume
from etcd_operator.core.kube.views import Claim, KubeObject, Pod, Secret, Workload
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.core.problem import Problem
from etcd_operator.core.rejections import Rejections, WriteIdentity
from etcd_operator.core.steps import SetStatus

ObjectsByName = Mapping[str, KubeObject]


@dataclass(frozen=True, kw_only=True, slots=True)
class Objects:
    """A snapshot of one cluster's Kubernetes objects, by kind and name."""

    stateful_sets: Mapping[str, Workload] = field(default_factory=dict)
    config_maps: ObjectsByName = field(default_factory=dict)
    services: ObjectsByName = field(default_factory=dict)
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    disruption_budgets: ObjectsByName = field(default_factory=dict)
    deployments: Mapping[str, Workload] = field(default_factory=dict)
    network_policies: ObjectsByName = field(default_factory=dict)
    pods: Mapping[str, Pod] = field(default_factory=dict)
    #: Pods with the cluster's label that are not members: proxies, helper pods, and pods of an earlier StatefulSet.
    other_pods: Mapping[str, Pod] = field(default_factory=dict)
    claims: Mapping[str, Claim] = field(default_factory=dict)
    #: Objects that have a name that the cluster may need, but that do not provably belong to it. See `ownership`.
    foreign: tuple[KubeObject, ...] = ()

    def secret_data(self, name: str) -> dict[str, bytes]:
        """Return the decoded data of a Secret, which is empty if the Secret does not exist."""
        return self.secrets[name].data if name in self.secrets else {}

    def replicas(self, names: Names) -> int | None:
        """Return `spec.replicas` of the StatefulSet, or `None` if it does not exist."""
        stateful_set = self.stateful_sets.get(names.stateful_set)
        return stateful_set.replicas if stateful_set else None

    def all(self) -> list[KubeObject]:
        kinds = (
            self.stateful_sets,
            self.config_maps,
            self.services,
            self.secrets,
            self.disruption_budgets,
            self.deployments,
            self.network_policies,
            self.pods,
            self.other_pods,
            self.claims,
        )
        return [manifest for kind in kinds for manifest in kind.values()]


class NodeAvailability(Enum):
    """The combined state of the nodes to which a pod or volume is bound."""

    READY = "ready"  # At least one is ready, or there is no node constraint.
    NOT_READY = "not ready"
    GONE = "gone"  # None of the Node objects exists.


UNAVAILABLE_NODE_STATES = frozenset({NodeAvailability.GONE, NodeAvailability.NOT_READY})


@dataclass(frozen=True, kw_only=True, slots=True)
class Placement:
    """The nodes on which a member's volume and pod depend.

    Attributes:
        volume: Name of the PersistentVolume. `uid` is its UID.
        retained: The volume outlives its claim.
        volume_node_state: State of the nodes that can mount the volume, or `None` if unknown.
        volume_nodes: The names of those nodes.
        pod_node_state: State of the pod's node, or `None` if unknown.
    """

    volume: str = ""
    uid: str = ""
    retained: bool = False
    volume_node_state: NodeAvailability | None = None
    volume_nodes: str = ""
    pod_node_state: NodeAvailability | None = None

    @property
    def is_unavailable(self) -> bool:
        return self.volume_node_state in UNAVAILABLE_NODE_STATES or self.pod_node_state in UNAVAILABLE_NODE_STATES


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedVolumes:
    """The cluster's PersistentVolumes. See `core.kube.retained_volumes`."""

    #: Empty while the volumes are known to be up to date.
    by_name: Mapping[str, PersistentVolume] = field(default_factory=dict)
    #: The result of `find_leftovers`. Empty while all are known to be marked as superseded.
    leftovers: tuple[PersistentVolume, ...] = ()
    namespace_id: str = ""
    #: None if that is unknown, or if the namespace is being deleted.
    has_recorder: bool | None = None
    is_forbidden: bool = False


#: The reason of a rejected expansion that a retry cannot fix. Other rejections, such as by a quota, may be temporary.
EXPANSION_UNSUPPORTED = "ExpansionUnsupported"


def expansion_write(claim_uid: str) -> WriteIdentity:
    """Return the key of a claim's expansion in `Observation.handled_rejections`."""
    return WriteIdentity(rule="", action="expand", uid=claim_uid)


def copy_write(target: tuple[str, str]) -> WriteIdentity:
    """Return the key of a write to a client Secret's copy in `Observation.handled_rejections`."""
    return WriteIdentity(rule="", action=f"write {'/'.join(target)}")


#: The addresses of more nodes would make the certificate too large for a practical TLS handshake.
MAX_CERTIFICATE_NODES = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class Node:
    """A Kubernetes node. The preferred address for clients is first."""

    name: str
    addresses: tuple[str, ...]
    ready: bool


#: The namespace and name of a Secret outside the cluster's namespace.
NamespacedName = tuple[str, str]


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedClientSecrets:
    """The additional objects that `spec.clients` depends on. They are read only when needed."""

    #: Secrets that are labeled as this cluster's copies, or that have the name of a requested copy.
    copies: Mapping[NamespacedName, KubeObject] = field(default_factory=dict)
    #: Namespaces that the spec names, `None` for one that does not exist.
    namespaces: Mapping[str, KubeObject | None] = field(default_factory=dict)
    #: The cause and the remedy for each namespace that could not be read, or whose Secrets could not be read.
    read_errors: Mapping[str, str] = field(default_factory=dict)
    #: Why the copies could not be listed, or "".
    list_error: str = ""
    #: Unowned Secrets in the cluster's namespace that have the name of a client Secret.
    name_conflicts: frozenset[str] = frozenset()
    #: By client, the value that `password.secretRef` selects, or a random one if there is no reference.
    passwords: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    #: By client, why its `password.secretRef` has no value.
    password_errors: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedRequests:
    """The cluster's cert-manager CertificateRequests. They are read only while the Secret with their keys exists."""

    by_name: ObjectsByName = field(default_factory=dict)
    #: Why they could not be listed and what to do about it, or "".
    list_error: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class RivalReservation:
    """A CA reservation of an EtcdCluster in another namespace. No message may reveal anything about that cluster.

    `has_agreed` is True if that cluster lists this one's namespace in `spec.tls.sharedWithNamespaces`.
    """

    reservation: CAReservation
    namespace: str
    created_at: datetime
    has_agreed: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class RestoredKeys:
    """The data that verifies a restore.

    Attributes:
        hashes: The hash of all keys at one revision, by member.
        count: The number of keys that the backup had, or `None` if etcd can no longer report it.
    """

    hashes: Mapping[str, KeyHash]
    count: int | None

    @property
    def differ(self) -> bool:
        """Whether the members have different keys, or a compaction occurred between the requests."""
        return len({(key_hash.hash, key_hash.compact_revision) for key_hash in self.hashes.values()}) > 1


@dataclass(frozen=True, kw_only=True, slots=True)
class InitialData:
    """What `spec.bootstrap.from` means.

    Attributes:
        run: That of the pod that selects the data, if the source needs one.
        source, request: The data to restore.
        problem: Why it is not known yet, or cannot be restored.
        empty_store: The URL of the store, if it has no backup and the user then wants an empty cluster. Otherwise "".
        damage_marks: The step for the source EtcdBackup, if the staging found its data damaged or missing.
        unneeded_pod: The pod, after the cluster has bootstrapped.
    """

    run: StoreRun | None = None
    source: RestoreSource | None = None
    request: RestoreRequest | None = None
    problem: Problem | None = None
    empty_store: str = ""
    damage_marks: tuple[SetStatus, ...] = ()
    unneeded_pod: Pod | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class RequestResult:
    """The end of a request to etcd. `attempt` is the status entry that announced it. `error` is `None` on success."""

    attempt: ApiModel
    error: EtcdError | None


@dataclass(frozen=True, kw_only=True, slots=True)
class LeaderMove:
    """A transfer of the leadership that this operator process requested.

    Attributes:
        fault: The fault that caused the move, or `None` for a planned move. With "link", the previous leader did not
            reach one member. That becomes "follower" if the next leader does not reach it either.
        unreached_id: The ID of that member until it has a leader again, and otherwise 0.
    """

    at: datetime
    previous_leader_id: int
    fault: Literal["disk", "link", "follower"] | None = None
    unreached_id: int = 0


#: How long a move is remembered.
LEADER_MOVE_MEMORY = timedelta(minutes=30)


@dataclass(frozen=True, kw_only=True, slots=True)
class RotationPartner:
    """Another EtcdCluster that serves one of this cluster's API servers, and so must have the same client CA.

    Attributes:
        ca: Its client CA, or None if that is unreadable.
        completed_phase: Its `status.clientCARotation.completedPhase`, if that describes the rotation in `ca`.
    """

    name: str
    ca: StoredCA | None
    completed_phase: str | None


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedBinding:
    """An ApiServerBinding that may use the cluster.

    `has_reservation` is True if the binding has published `status.arguments`. Its API server may then already use its
    key prefix, so the binding takes precedence over others that request that prefix.
    """

    identity: BindingIdentity
    has_reservation: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterConsumers:
    """The ApiServerBindings whose API servers may be running, as namespace/name, and the running EtcdBackups."""

    bindings: tuple[str, ...] = ()
    backups: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class UpgradeBackup:
    """The backup that precedes a version upgrade.

    Attributes:
        schedules: The names of the EtcdBackupSchedules that take it. Empty if they cannot be read.
        is_complete: An EtcdBackup that was created since `status.internal.backupRequestedAt` can be restored.
        obstacle: Why it is not, or "" if no cause is known.
    """

    schedules: tuple[str, ...] = ()
    is_complete: bool = False
    obstacle: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class ApiServerUse:
    """The data that an API server used in an EtcdCluster with this name. The workload is read if no binding exists."""

    served: ServedData
    has_binding: bool
    workload: Workload | None = None
    #: If the workload is gone, the pods in its namespace that have a container of the API server's name.
    remaining_pods: tuple[Pod, ...] | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ApiServerUses:
    """The API servers of present and former tenants, the namespaces that cannot be read, and the bootstrap markers."""

    items: tuple[ApiServerUse, ...] = ()
    unreadable_namespaces: tuple[str, ...] = ()
    #: By the hash of a `spec.bootstrap.from`, the UID of the EtcdCluster that had it first. `None` if not read.
    bootstraps: Mapping[str, str] | None = None
    marker_namespace: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class BackupRevision:
    """The revision that an EtcdBackup has."""

    name: str
    timeline_id: str
    revision: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """One observation of a cluster. `answers` has the response or error of every member that could be queried."""

    at: datetime
    #: The time on the operator's node, or `None` if `at` is from that clock. Only certificate rules use it.
    local_time: datetime | None = None
    cluster: EtcdCluster
    names: Names
    objects: Objects
    answers: Mapping[str, MemberProbe] = field(default_factory=dict)
    #: The monotonic time at which the query for `answers` ended.
    answered_at: float = 0.0
    #: Set while an EtcdBackup of the running etcd cluster has a higher revision than the quorum.
    backup_ahead: BackupRevision | None = None
    #: By member ID. A disk is measured only while clients write.
    disks: Mapping[int, Disk] = field(default_factory=dict)
    #: The IDs of the members that report no status, and whose metrics say that they have no leader.
    leaderless_ids: frozenset[int] = frozenset()
    #: By member ID, for the members whose metrics say that they receive or load the leader's snapshot.
    snapshot_transfers: Mapping[int, SnapshotTransfer] = field(default_factory=dict)
    #: By pod name, for the pods that are writing a new data directory.
    staging_progress: Mapping[str, TaskProgress] = field(default_factory=dict)
    #: Whether the members' domain does not resolve. Checked only while a pod has been unready for some time.
    is_dns_failing: bool = False
    #: The moves within `LEADER_MOVE_MEMORY`, oldest first.
    leader_moves: tuple[LeaderMove, ...] = ()
    warning_events: tuple[WarningEvent, ...] = ()
    #: By member, for unhealthy pods. Empty without permission to read Nodes and PersistentVolumes.
    placements: Mapping[str, Placement] = field(default_factory=dict)
    volumes: ObservedVolumes = field(default_factory=ObservedVolumes)
    operator_namespace: str = ""
    metrics_namespaces: tuple[str, ...] = ()
    #: Read if a Service has type NodePort. `None` if unknown, and incomplete if longer than `MAX_CERTIFICATE_NODES`.
    nodes: tuple[Node, ...] | None = ()
    #: The etcd URLs that bound API servers use or are configured to use, or `None` if unknown. Read only while a
    #: Service exists for a member that may have been removed.
    bound_etcd_urls: frozenset[str] | None = None
    #: Key hashes at one revision, by member. Requested only during a CORRUPT alarm, and `None` while in progress.
    hashes: Mapping[str, KeyHash] | None = field(default_factory=dict)
    #: etcd's error if it denied access to the hashes for `hashes` or `restored_keys`.
    hash_denial: EtcdError | None = None
    #: The CA Secrets as earlier reconciles saw them. They are used to restore a Secret that was deleted or overwritten,
    #: because the key of a generated CA exists nowhere else.
    cached_secrets: Mapping[str, Secret] = field(default_factory=dict)
    #: Objects that the API server mutated when they were applied, by kind and name. The value is the hash of the
    #: desired object and the resulting `write_version`. Applying these objects again would change nothing.
    accepted_mutations: Mapping[tuple[str, str], tuple[str, str]] = field(default_factory=dict)
    #: The error after which all requests to etcd pause briefly, or "" if they may be sent.
    etcd_request_pause: str = ""
    #: How many requests have failed with `unhealthy cluster` since the last successful request to etcd.
    refused_changes: int = 0
    #: How this operator process's last announced request to etcd ended.
    last_result: RequestResult | None = None
    #: Whether a pod is known to be saving or verifying a backup of this cluster.
    is_backup_running: bool = False
    #: The rejected writes whose rule decides what follows. They block no other rule.
    handled_rejections: Rejections = field(default_factory=dict)
    #: Whether the API server rejects the writes of the status.
    is_status_rejected: bool = False
    #: The API server's dry-run rejections of the pod template, by template hash. See `observe.template_check`.
    template_rejections: Mapping[str, str] = field(default_factory=dict)
    #: Since when any member that should run has had no pod.
    pods_missing_since: datetime | None = None
    #: The members whose pod has not been created from a new template in time. See `operations.rollout.revert`.
    overdue_pods: frozenset[str] = frozenset()
    #: The applied Raft index of each new learner that serves only its metrics so far, by member ID.
    learner_indexes: Mapping[int, int] = field(default_factory=dict)
    #: During a CA rotation, the result of a handshake with each member, using a certificate from the newest CA.
    handshakes: Mapping[tuple[Side, str], Handshake] = field(default_factory=dict)
    #: During a client CA rotation, the bindings whose API servers do not all trust the current CAs.
    outdated_bindings: tuple[str, ...] = ()
    #: During a client CA rotation, the other EtcdClusters of those API servers.
    rotation_partners: tuple[RotationPartner, ...] = ()
    #: The bindings that a deletion of the cluster waits for, as namespace/name. `None` if unknown.
    accepted_bindings: tuple[str, ...] | None = ()
    #: Read only while `spec.stops_when_unused` is true and a member has a pod. `None` if unknown.
    consumers: ClusterConsumers | None = None
    #: `None` unless another version is requested, and the cluster has a schedule that is not suspended.
    upgrade_backup: UpgradeBackup | None = None
    #: Read only until the status records the bootstrap, and not if the user has accepted other data.
    api_server_uses: ApiServerUses = field(default_factory=ApiServerUses)
    #: The existing Secrets that `secretRef` or `caRef` names.
    provided_ca_secrets: Mapping[Side, Secret] = field(default_factory=dict)
    certificate_requests: ObservedRequests = field(default_factory=ObservedRequests)
    #: Read only while `status.internal.caReservations` has an undecided entry. `None` if unknown.
    rival_reservations: tuple[RivalReservation, ...] | None = None
    initial_data: InitialData = InitialData()
    #: Requested only while restored data is verified, and `None` while in progress.
    restored_keys: RestoredKeys | None = None
    #: Read only during a restore or a quorum recovery. They have pods only after the members have stopped.
    controllers: tuple[Controllers, ...] = ()
    #: Those in the current data. Read only while a restore is staged or a quorum recovery is requested.
    control_planes: tuple[ControlPlane, ...] = ()
    client_secrets: ObservedClientSecrets = field(default_factory=ObservedClientSecrets)
    #: Read only for access control or other namespaces. Bindings with a reservation come first, and each group is
    #: sorted oldest first. `None` if unknown.
    bindings: tuple[ObservedBinding, ...] | None = ()
    #: etcd's users and roles, or why they could not be read. Both are `None` if not needed, or without a quorum.
    auth: AuthStore | None = None
    auth_error: EtcdError | None = None
    #: With access control, the number of keys under each requested prefix that has no owner. Omitted if unknown.
    key_counts: Mapping[str, int] = field(default_factory=dict)
    #: The image of `etcd_operator.agent`, or "" if it is unknown.
    agent_image: str = ""
    agent_pull_secrets: tuple[str, ...] = ()
    #: When this process last saw `status.quorumLost.id` without a request.
    unconfirmed: Unconfirmed | None = None
    #: A random ID for a new data directory or quorum loss. The observer generates it to keep planning pure.
    fresh_id: str
    #: Random credentials for the proxy, in case new ones are needed.
    fresh_login: Login = field(repr=False)

    @property
    def stateful_set(self) -> Workload | None:
        return self.objects.stateful_sets.get(self.names.stateful_set)

    def result_of(self, attempt: ApiModel) -> RequestResult | None:
        """Return the result of the request that this status entry announced, or `None` if it is unknown."""
        return self.last_result if self.last_result and self.last_result.attempt == attempt else None

    def placement_of(self, member: str) -> Placement:
        """Return the member's placement. If it was not read, both node states are unknown."""
        return self.placements.get(member, Placement())

    def claim_of(self, member: str) -> Claim | None:
        return self.objects.claims.get(self.names.claim(member))

    def is_claim_terminating(self, member: str) -> bool:
        claim = self.claim_of(member)
        return claim is not None and claim.is_terminating

    def is_applied(self, wanted: Manifest, live: KubeObject | None) -> bool:
        """Whether `live` matches `wanted`, or is still what the API server mutated `wanted` into."""
        if live is None:
            return False
        if is_satisfied(wanted, live.raw):
            return True
        key = (wanted["kind"], wanted["metadata"]["name"])
        return self.accepted_mutations.get(key) == (wanted["metadata"]["annotations"][DIGEST], write_version(live))


def write_version(live: KubeObject) -> str:
    """Return a value that changes when the object is written, but not when a controller updates its status."""
    return f"{live.uid}/{live.metadata.get('generation') or live.metadata['resourceVersion']}"
