"""The data that one reconcile observes about an EtcdCluster. It is the only input of `plan` and `status`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum

from etcd_operator.api import EtcdCluster, RestoreRequest
from etcd_operator.controllers.cluster.resources.proxy import Login
from etcd_operator.controllers.cluster.resources.secrets import Side
from etcd_operator.core.backup.restorable import Obstacle
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Handshake, KeyHash
from etcd_operator.core.kube.names import DIGEST, Manifest, Names

Named = Mapping[str, Manifest]


@dataclass(frozen=True, kw_only=True, slots=True)
class Objects:
    """A snapshot of one cluster's Kubernetes objects, by kind and name."""

    stateful_sets: Named = field(default_factory=dict)
    config_maps: Named = field(default_factory=dict)
    services: Named = field(default_factory=dict)
    secrets: Named = field(default_factory=dict)
    disruption_budgets: Named = field(default_factory=dict)
    deployments: Named = field(default_factory=dict)
    network_policies: Named = field(default_factory=dict)
    pods: Named = field(default_factory=dict)
    #: Pods with the cluster's label that are not members: proxies, helper pods, and pods of an earlier StatefulSet.
    other_pods: Named = field(default_factory=dict)
    claims: Named = field(default_factory=dict)
    #: Objects that have a name that the cluster may need, and no proof that they are ours. See `ownership`.
    foreign: tuple[Manifest, ...] = ()

    def all(self) -> list[Manifest]:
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


@dataclass(frozen=True, kw_only=True, slots=True)
class WarningEvent:
    """A Kubernetes Warning event about one of the cluster's objects, such as a provisioning failure."""

    kind: str
    name: str
    reason: str
    message: str


class Nodes(Enum):
    """The combined state of the nodes to which a pod or volume is bound."""

    READY = "ready"  # At least one is ready, or there is no node constraint.
    NOT_READY = "not ready"
    GONE = "gone"  # None of the Node objects exists.


AWAY = frozenset({Nodes.GONE, Nodes.NOT_READY})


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
    home: Nodes | None = None
    homes: str = ""
    node: Nodes | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ResizeRefusal:
    """The API server's rejection of a request to expand a claim to `size`."""

    size: str
    message: str
    at: datetime


#: The addresses of more nodes would make the certificate too large for a practical TLS handshake.
MOST_NAMED = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class Node:
    """A Kubernetes node. The preferred address for clients is first."""

    name: str
    addresses: tuple[str, ...]
    ready: bool


#: The namespace and name of a Secret outside the cluster's namespace.
NamespacedName = tuple[str, str]


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryRefusal:
    """The API server's rejection of a request to write or delete a client Secret's copy."""

    message: str
    again_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Elsewhere:
    """The additional objects that `spec.clients` depends on. They are read only when needed."""

    #: Secrets that are labeled as this cluster's copies, or that have the name of a requested copy.
    copies: Mapping[NamespacedName, Manifest] = field(default_factory=dict)
    #: Namespaces that the spec names, `None` for one that does not exist.
    namespaces: Mapping[str, Manifest | None] = field(default_factory=dict)
    #: The error for each namespace that could not be read, or whose Secrets could not be read.
    unreadable: Mapping[str, str] = field(default_factory=dict)
    #: Why the copies could not be listed, or "".
    unlisted: str = ""
    #: Unowned Secrets in the cluster's namespace that have the name of a client Secret.
    taken: frozenset[str] = frozenset()
    refusals: Mapping[NamespacedName, DeliveryRefusal] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True, slots=True)
class RestoredKeys:
    """The data that verifies a restore.

    Attributes:
        hashes: The hash of all keys at one revision, by member.
        count: The number of keys that the backup had, or `None` if etcd can no longer report it.
    """

    hashes: Mapping[str, KeyHash]
    count: int | None


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """One observation of a cluster. `answers` has an entry for every member that could be queried."""

    at: datetime
    #: The API server's time in its last response, or `None` if unknown.
    server_time: datetime | None = None
    cluster: EtcdCluster
    names: Names
    objects: Objects
    answers: Mapping[str, Answer] = field(default_factory=dict)
    complaints: tuple[WarningEvent, ...] = ()
    #: By member, for unhealthy pods. Empty without permission to read Nodes and PersistentVolumes.
    places: Mapping[str, Placement] = field(default_factory=dict)
    operator_namespace: str = ""
    #: Read if a Service has type NodePort. `None` if unknown, and incomplete if longer than `MAX_CERTIFICATE_NODES`.
    nodes: tuple[Node, ...] | None = ()
    #: The etcd URLs that bound API servers use or are configured to use, or `None` if unknown. Read only while a
    #: Service exists for a member that may have been removed.
    listed_servers: frozenset[str] | None = None
    #: Key hashes at one revision, by member. Requested only during a CORRUPT alarm, and `None` while in progress.
    hashes: Mapping[str, KeyHash] | None = field(default_factory=dict)
    #: etcd's error if it denied access to the hashes for `hashes` or `restored_keys`.
    hash_denial: EtcdError | None = None
    #: Secrets from earlier reconciles that have since disappeared. A CA's key exists nowhere else.
    remembered: Named = field(default_factory=dict)
    #: Objects that the API server mutated when they were applied, by kind and name. The value is the desired hash and
    #: the resulting `write_version`. Applying them again would change nothing.
    accepted: Mapping[tuple[str, str], tuple[str, str]] = field(default_factory=dict)
    #: etcd's recent rejection of a membership change, or "" if a change may be attempted.
    refusal: str = ""
    #: Members that were recently asked to defragment. They are not asked again if their database did not shrink.
    #: The value is the error with which the request ended, if any.
    defragmented: Mapping[str, EtcdError | None] = field(default_factory=dict)
    #: Rejected volume expansions, by claim UID.
    resizes: Mapping[str, ResizeRefusal] = field(default_factory=dict)
    #: The API server's dry-run rejections of the pod template, by spec revision. See `observe.template_check`.
    refused_pods: Mapping[str, str] = field(default_factory=dict)
    #: The members whose pod has not been created from a new template in time. See `plan.revert`.
    overdue_pods: frozenset[str] = frozenset()
    #: During a CA rotation, the result of a handshake with each member, using a certificate from the newest CA.
    handshakes: Mapping[tuple[Side, str], Handshake] = field(default_factory=dict)
    #: During a client CA rotation, the bindings whose API servers do not all trust the current CAs.
    api_servers_behind: tuple[str, ...] = ()
    #: The user-provided CA Secrets that exist.
    provided: Mapping[Side, Manifest] = field(default_factory=dict)
    #: The backup that `spec.bootstrap.from` refers to, or why the reference cannot be resolved.
    backup: RestoreRequest | None = None
    no_backup: Obstacle | None = None
    #: Requested only while restored data is verified, and `None` while in progress.
    restored_keys: RestoredKeys | None = None
    elsewhere: Elsewhere = field(default_factory=Elsewhere)
    #: The image of `etcd_operator.agent`, or "" if it is unknown or not needed.
    agent_image: str = ""
    #: A random ID for a new data directory. The observer generates it, so that planning is deterministic.
    fresh_incarnation: str
    #: Random credentials for the proxy, in case new ones are needed.
    fresh_login: Login = field(repr=False)

    def is_accepted(self, desired: Manifest, live: Manifest | None) -> bool:
        """Whether `live` is still the result of applying `desired`, as the API server mutated it."""
        if live is None:
            return False
        key = (desired["kind"], desired["metadata"]["name"])
        return self.accepted.get(key) == (desired["metadata"]["annotations"][DIGEST], state_of(live))


def state_of(manifest: Manifest) -> str:
    """Return a value that changes when the object is written, but not when a controller updates its status."""
    metadata = manifest["metadata"]
    return f"{metadata['uid']}/{metadata.get('generation') or metadata['resourceVersion']}"
