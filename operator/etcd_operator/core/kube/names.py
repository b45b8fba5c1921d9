"""The single definition of the object names, labels and annotations that several modules share.

A helper pod performs one task for the operator, such as saving a backup. A claim is a PersistentVolumeClaim. A binding
is an ApiServerBinding. The proxy is an optional Deployment between the clients and the members.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

#: A Kubernetes object as decoded JSON.
Manifest = dict[str, Any]

GROUP = "externaletcd.io"
MANAGER = "external-etcd-operator"
#: The value of MANAGED_BY_LABEL on the objects that the kubectl plugin creates.
PLUGIN_MANAGER = "kubectl-etcd"

#: On every object and pod: the EtcdCluster that it belongs to.
CLUSTER_LABEL = f"{GROUP}/cluster"
MANAGED_BY_LABEL = "app.kubernetes.io/managed-by"
#: On member pods: clients reach only the pods with "true". The operator sets "false" on a member that has the data of
#: another etcd cluster. New pods start with "false" until the operator has set up etcd's users and roles, if required.
SERVING_LABEL = f"{GROUP}/serving"
#: On member pods: the proxy uses only the pods with "true". The operator sets "false" on a member with a slow disk.
PREFERRED_LABEL = f"{GROUP}/preferred"
#: With "true", Velero leaves the object out of its backups.
VELERO_EXCLUDE_LABEL = "velero.io/exclude-from-backup"
#: On pods, set by the StatefulSet controller: their own name.
POD_NAME = "statefulset.kubernetes.io/pod-name"

#: On PersistentVolumeClaims: the name of the data directory that the member uses. A volume can hold several.
DIRECTORY_ID_ANNOTATION = f"{GROUP}/data-directory"
#: On StatefulSet and ConfigMap: the `ClusterRecord` as JSON. It has the applied spec and the progress of operations.
CLUSTER_RECORD = f"{GROUP}/cluster-record"
#: On the EtcdCluster: "true" skips the dry runs that check, before a working member is stopped, that the API server
#: would accept its replacement.
ALLOW_UNCHECKED_REPLACEMENT = f"{GROUP}/allow-unchecked-replacement"
#: On member pods: the revision of the pod template that they were created from. This is not an etcd revision.
TEMPLATE_HASH = f"{GROUP}/template-hash"
#: On an EtcdCluster: a new value requests a rolling restart.
RESTART = f"{GROUP}/restart"
#: On an EtcdCluster: the UID of a claim whose member must be replaced on a new volume. A slash and any text may follow,
#: so that an expired request can be renewed.
REPLACE_VOLUME = f"{GROUP}/replace-volume"
#: On an EtcdCluster: a new value requests a defragmentation.
DEFRAGMENT = f"{GROUP}/defragment"
#: On an EtcdCluster: set to the value of `status.operatorRollout.id` to start or skip that operator rollout. An
#: operator rollout is the rolling restart after an operator upgrade has changed the pods.
APPROVE_ROLLOUT = f"{GROUP}/approve-rollout"
SKIP_ROLLOUT = f"{GROUP}/skip-rollout"
#: On an EtcdCluster: an integer. Clusters with a lower value get an operator rollout first.
ROLLOUT_ORDER = f"{GROUP}/rollout-order"
#: On the proxy ConfigMap: the spec that the proxies were generated from, and a hash of the result.
PROXY_SOURCE = f"{GROUP}/proxy-source"
PROXY_HASH = f"{GROUP}/proxy-hash"
#: On pod templates: set by `kubectl rollout restart`.
KUBECTL_RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
#: On an EtcdCluster: the restore request (`api.cluster.restore`).
RESTORE = f"{GROUP}/restore"
#: On an EtcdCluster: the ID in its UnexpectedData message. It keeps data that differs from the requested backup.
KEEP_CURRENT_DATA = f"{GROUP}/keep-current-data"
#: On an EtcdCluster: the ID with which a restore or recovery asks whether kube-controller-manager is stopped.
CONTROLLERS_STOPPED = f"{GROUP}/controllers-stopped"
#: On an EtcdCluster: the ID of a timeline whose recorded writes etcd no longer has. A schedule sets it.
DIVERGED_TIMELINE = f"{GROUP}/diverged-timeline"
#: On the operator's Lease: the time up to which the leader has started every reconcile that was due.
CONFIRMED_AT = f"{GROUP}/confirmed-at"
#: On a recreated EtcdCluster: its UID. It may serve other data than its API servers used before.
GIVE_UP_PREVIOUS_DATA = f"{GROUP}/give-up-previous-data"
#: On an ApiServerBinding: the ID in `status.strayWrites`, whose writes to another etcd the user has saved or given up.
ACKNOWLEDGE_STRAY_WRITES = f"{GROUP}/acknowledge-stray-writes"
#: On helper pods: the kind of work, and an identifier of the specific task. See `core.helper.pod.Purpose`.
PURPOSE_LABEL = f"{GROUP}/purpose"
TASK_ANNOTATION = f"{GROUP}/task"
#: On helper pods: the comma-separated names of the operator's containers, in the order in which they run.
TASK_CONTAINERS = f"{GROUP}/task-containers"
#: Set by Kubernetes on a Job's pods.
JOB_NAME_LABEL = "batch.kubernetes.io/job-name"
#: On a pod that uses only a backup store: its own name, by which its NetworkPolicy selects it.
STORE_POD_LABEL = f"{GROUP}/store-pod"
#: On helper pods whose resources the user has set. The operator does not fit those into a LimitRange.
CUSTOM_RESOURCES = f"{GROUP}/custom-resources"
#: On a backup's pod that the operator stopped because it made no progress: the message for the status.
STALL_MESSAGE = f"{GROUP}/stall-message"
#: On helper pods, Jobs, claim templates and scheduled EtcdBackups: a digest of the user's settings at their creation.
SETTINGS_DIGEST = f"{GROUP}/settings-digest"
#: On an EtcdBackup or EtcdMigration: its cluster's settings for helper pods as JSON, for use after the cluster is gone.
INHERITED_SETTINGS = f"{GROUP}/inherited-settings"
#: On claims and Secrets: the keys that came from `spec.objectMetadata`, so that they can be removed again.
EXTRA_LABELS = f"{GROUP}/extra-labels"
EXTRA_ANNOTATIONS = f"{GROUP}/extra-annotations"
#: On StatefulSet, ConfigMap and PersistentVolumeClaims: the restore history, see `restore_history`.
#: On an EtcdBackup: the cluster IDs in that history when the backup was taken.
RESTORE_HISTORY = f"{GROUP}/restore-history"
#: On a finished EtcdRestore: its request ID. Unlike the status, an annotation survives an export and import.
FINISHED_REQUEST = f"{GROUP}/finished-request"
#: On a finished EtcdBackup: `NAMESPACE/NAME/ID` of its stored backup, see `core.backup.identity`.
BACKUP_ID = f"{GROUP}/backup-id"
#: On an EtcdBackup that is no longer a base: the segments that end before this revision are deleted, at the latest
#: with the backup.
PRUNE_SEGMENTS = f"{GROUP}/prune-segments-before"
#: On a scheduled EtcdBackup: the comma-separated names of the unfinished backups that it replaced.
REPLACES_ANNOTATION = f"{GROUP}/replaces"
#: On a recreated EtcdBackup: its own UID, set by the user to allow the deletion of the stored backup.
OWNS_STORED_BACKUP = f"{GROUP}/owns-stored-backup"
#: On the unencrypted EtcdBackup that saves the current data before a restore: the name of the stored backup that will
#: be restored. The current data is saved without encryption only if that stored backup is not encrypted either.
RESTORE_SOURCE = f"{GROUP}/restore-source"
#: On PersistentVolumeClaims: the claim's own UID. It differs on a copy. On PersistentVolumes: the UID of their claim.
CLAIM_UID = f"{GROUP}/claim-uid"
#: On PersistentVolumes: identifies the namespace of their claim. See `core.kube.retained_volumes`.
NAMESPACE_ID = f"{GROUP}/namespace-id"
#: On PersistentVolumes: the operator has changed the reclaim policy to Retain. It undoes that if the claim is deleted
#: and a healthy cluster has replaced the member.
DELETE_WITH_CLAIM = f"{GROUP}/delete-with-pvc"
#: On PersistentVolumes: the cluster has a recorder, or had one until its namespace or the EtcdCluster was deleted.
CONTINUOUS_BACKUP = f"{GROUP}/continuous-backup"
#: On PersistentVolumes: a cluster of this name has run without the volume since its release.
SUPERSEDED = f"{GROUP}/superseded"
#: On PersistentVolumeClaims: the cluster ID before a restore replaced it.
PREVIOUS_CLUSTER_ID = f"{GROUP}/previous-cluster-id"
#: On StatefulSet, ConfigMap and PersistentVolumeClaims after bootstrap: etcd's cluster ID in hex, as etcdctl prints it.
#: On an API server's pod template: the ID of the other data that the user accepted, which triggers a restart.
CLUSTER_ID = f"{GROUP}/cluster-id"
#: On StatefulSet, ConfigMap and PersistentVolumeClaims: the cluster that they were written for. See `Names.origin`.
ORIGIN = f"{GROUP}/origin"
#: On claims, set to "true" by the user: a new cluster may start on this volume, whatever it contains.
ALLOW_BOOTSTRAP = f"{GROUP}/allow-bootstrap"
#: On PersistentVolumeClaims: the member and cluster settings that the data belongs to.
MEMBER_ID = f"{GROUP}/member-id"
MEMBER_STATE = f"{GROUP}/member-state"
MEMBERS = f"{GROUP}/members"
ETCD_VERSION = f"{GROUP}/etcd-version"
TLS_MODES = f"{GROUP}/tls-modes"
#: On PersistentVolumeClaims: `MEMBER_ID/POD_UID` of a member that is being replaced because its node is unavailable.
ABANDONED = f"{GROUP}/abandoned-member"
#: On PersistentVolumeClaims and their template: `SIZE/STORAGE_CLASS` as the operator requested it. A webhook or an
#: automatic resizer may have changed the claim's own fields.
STORAGE_REQUEST = f"{GROUP}/storage-request"
#: On PersistentVolumeClaims: the retained data directories of former members, and when their retention began.
OLD_DATA = f"{GROUP}/old-data"
#: On pods: the cluster ID and data directory ID at the time when the member's configuration file got the bootstrap
#: guard (see `core.etcd.config`). Setting the annotation makes the kubelet refresh the mounted file, and permanently
#: records which member the pod ran as. It is not in the pod template, because any change there would make the running
#: pods outdated.
BOOTSTRAP_GUARD = f"{GROUP}/bootstrap-guard"
#: On pods: the capacity of the volume when etcd ran out of space.
FULL_AT_CAPACITY = f"{GROUP}/full-at-capacity"
#: On the StatefulSet: when the operator last triggered a sync by the StatefulSet controller.
SYNC_REQUESTED_AT = f"{GROUP}/sync-requested-at"
#: On pods: a digest of the CA bundle that etcd trusts. etcd reads the bundle only at startup.
PEER_CA_DIGEST = f"{GROUP}/peer-ca-digest"
CLIENT_CA_DIGEST = f"{GROUP}/client-ca-digest"
#: On an EtcdCluster: a new value requests a CA rotation. On the CA Secret: the value of the last rotation started.
ROTATE_PEER = f"{GROUP}/rotate-peer-ca"
ROTATE_CLIENT = f"{GROUP}/rotate-client-ca"
#: On an EtcdCluster: set to the value of `status.clientCARotation.id` to stop that rotation from waiting for bindings.
FORCE_CA_ROTATION = f"{GROUP}/force-ca-rotation"
#: On the client CA Secret and the PVCs: the digest of a CA to rotate, because access control was enabled after API
#: servers could get its root certificate.
SHARED_ROOT = f"{GROUP}/shared-root"
#: On an EtcdCluster: the digest of such a CA, whose root certificates may stay valid.
ACCEPT_SHARED_ROOT = f"{GROUP}/accept-shared-root"
#: On a CA Secret: the user's Secret that it was copied from.
PROVIDED_BY = f"{GROUP}/provided-by"
#: On pods: the certificate that the kubelet was last asked to mount. Setting it triggers an immediate refresh.
CERTIFICATES_REFRESHED = f"{GROUP}/certificates-refreshed"
#: On Secrets: when their content was issued.
ISSUED_AT = f"{GROUP}/issued-at"
#: On proxies: a digest of the configuration that they were started with.
CONFIG_DIGEST = f"{GROUP}/config-digest"
#: On proxies that serve password logins: the transport, and a digest of the certificate that they were started with.
LOGIN_DIGEST = f"{GROUP}/login-digest"
#: On cross-namespace copies of a client Secret: labels with the EtcdCluster's name and namespace, for lookup, and an
#: annotation with its UID, the only proof of ownership. CLUSTER_LABEL would assign a copy to another EtcdCluster.
#: The labels are also on the ConfigMaps of `core.apiserver.served_data`, and on retained PersistentVolumes.
CLIENT_CLUSTER = f"{GROUP}/client-cluster"
CLIENT_NAMESPACE = f"{GROUP}/client-namespace"
CLIENT_UID = f"{GROUP}/client-uid"
#: On client pods in an EtcdCluster's namespace: the cluster whose NetworkPolicies always admit these pods. Unlike
#: CLUSTER_LABEL, it does not imply ownership.
CLIENT_OF = f"{GROUP}/client-of"
#: The same for the EtcdCluster in which an API server stores its Events.
EVENTS_CLIENT_OF = f"{GROUP}/events-client-of"
#: On namespaces, set by their owners: the namespaces whose EtcdClusters may copy client Secrets there.
ACCEPTS_CLIENTS = f"{GROUP}/accept-clients-from"
#: Separates the values in that label. A namespace name cannot contain it.
ACCEPTS_SEPARATOR = "_"
#: Blocks the deletion of an EtcdCluster until no binding uses it and `spec.storage.deletionPolicy` is applied.
CLUSTER_FINALIZER = f"{GROUP}/cluster"
#: Blocks the deletion of an ApiServerBinding until the API server's original arguments are restored
#: (`spec.deletionPolicy: Revert`), or until the node agents of a migration are deleted.
BINDING_FINALIZER = f"{GROUP}/binding"
#: Blocks the deletion of an EtcdCluster until its cross-namespace Secret copies are deleted.
CLIENT_COPIES_FINALIZER = f"{GROUP}/client-secret-copies"
#: On helper Jobs and pods that work for a resource other than an EtcdCluster: that resource, such as `EtcdBackup/name`.
#: It is in the same namespace.
HELPER_FOR = f"{GROUP}/helper-for"
#: Annotation on a client Secret copy: the name of its binding.
COPY_BINDING_ANNOTATION = f"{GROUP}/binding"
#: Blocks the deletion of an EtcdMigration while a switch from the source etcd to the target is in progress.
MIGRATION_FINALIZER = f"{GROUP}/migration"
#: Blocks the deletion of an EtcdBackup until its stored data is deleted.
STORED_BACKUP_FINALIZER = f"{GROUP}/stored-backup"
#: On every applied object: a hash of its desired manifest.
DIGEST = f"{GROUP}/manifest-digest"

#: Where pods mount a member's volume.
DATA_MOUNT_PATH = "/var/lib/etcd"
#: Where etcd looks for its configuration file. The kubelet substitutes the namespace that the pod runs in, so a pod
#: that was copied to another namespace does not find the files at `Names.config_mount_path` and exits.
CONFIG_LOOKUP_PATH = "/etc/etcd/$(POD_NAMESPACE)"

CLIENT_PORT = 2379
PEER_PORT = 2380
METRICS_PORT = 2381
HTTP_PORT = 2382

#: The API rejects larger clusters, whose replication cost outweighs the added fault tolerance (etcd's FAQ).
MAX_MEMBERS = 7


#: Blocks the deletion of an EtcdRestore until its request is removed from the EtcdCluster.
RESTORE_FINALIZER = f"{GROUP}/restore"


def refers_to(manifest: Manifest, cluster: str, kind: str | None = None) -> bool:
    """Whether spec.clusterRef has this name, and this kind if one is given. Any release may have written the object."""
    reference = manifest["spec"].get("clusterRef") or {}  # The EtcdRestores of early builds can lack it.
    return reference.get("name") == cluster and kind in (None, reference.get("kind", "EtcdCluster"))


def cluster_of_binding(binding: Manifest) -> tuple[str, str]:
    """Return the namespace and name in `spec.clusterRef` of a raw ApiServerBinding of any release."""
    reference = (binding.get("spec") or {}).get("clusterRef") or {}
    return str(reference.get("namespace") or binding["metadata"]["namespace"]), str(reference.get("name", ""))


def allows_bindings_from(cluster: Manifest, namespace: str) -> bool:
    """Return whether ApiServerBindings in `namespace` may use a raw EtcdCluster.

    A binding from any other namespace must have no effect on other objects, whatever its status says.
    """
    return namespace in binding_namespaces(cluster)


def binding_namespaces(cluster: Manifest, watched: Sequence[str] = ()) -> list[str]:
    """Return the namespaces whose ApiServerBindings may use a raw EtcdCluster. `watched` limits them if not empty."""
    listed = (cluster.get("spec") or {}).get("bindingNamespaces") or ()
    allowed = {cluster["metadata"]["namespace"], *listed}
    return sorted(allowed.intersection(watched) if watched else allowed)


@dataclass(frozen=True, kw_only=True, slots=True)
class Names:
    """The names derived from an EtcdCluster's name and namespace and the Kubernetes cluster domain."""

    name: str
    namespace: str
    domain: str

    @property
    def stateful_set(self) -> str:
        return self.name

    @property
    def client_service(self) -> str:
        return self.name

    @property
    def disruption_budget(self) -> str:
        return self.name

    @property
    def peer_service(self) -> str:
        return f"{self.name}-peers"

    @property
    def config_map(self) -> str:
        return f"{self.name}-config"

    @property
    def in_use(self) -> str:
        """The ConfigMap that is the second owner of the cluster's objects while a binding uses the cluster."""
        return f"{self.name}-in-use"

    @property
    def orphan_marker(self) -> str:
        """The ConfigMap that shows whether a bound cluster was deleted with `--cascade=orphan`."""
        return f"{self.name}-orphan-marker"

    @property
    def peer_ca(self) -> str:
        return f"{self.name}-peer-ca"

    @property
    def client_ca(self) -> str:
        return f"{self.name}-client-ca"

    @property
    def peer_certificate(self) -> str:
        return f"{self.name}-peer"

    @property
    def server_certificate(self) -> str:
        return f"{self.name}-server"

    @property
    def request_keys(self) -> str:
        """The Secret with the private keys of pending cert-manager CertificateRequests."""
        return f"{self.name}-request-keys"

    @property
    def login(self) -> str:
        """The Service for password logins, and the Secret with the proxy's certificate for them."""
        return f"{self.name}-login"

    @property
    def token_key(self) -> str:
        """The Secret with the key that signs the tokens of password logins."""
        return f"{self.name}-token-key"

    @property
    def client_access(self) -> str:
        return f"{self.name}-client"

    def client_secret(self, client: str) -> str:
        """The Secret of one of `spec.clients`, in the cluster's own namespace."""
        return f"{self.client_access}-{client}"

    def client_copy(self, client: str) -> str:
        """A cross-namespace copy of a client Secret. Namespace names contain no dot, so copies cannot collide."""
        return f"{self.namespace}.{self.client_secret(client)}"

    def client_of_secret(self, secret: str) -> str | None:
        """The inverse of `client_secret`, or None for any other Secret."""
        client = secret.removeprefix(f"{self.client_access}-")
        return client if client != secret and secret != self.client_ca else None

    @property
    def binding_secret_prefix(self) -> str:
        """The start of the name of each Secret with an API server's own certificate. A hash follows."""
        return f"{self.name}-binding-"

    @property
    def members_service(self) -> str:
        """The headless Service through which the proxy finds the members."""
        return f"{self.name}-members"

    @property
    def members_policy(self) -> str:
        """The members' NetworkPolicy."""
        return f"{self.name}-members"

    @property
    def etcdctl_policy(self) -> str:
        """The NetworkPolicy of the kubectl plugin's pods."""
        return f"{self.name}-etcdctl"

    @property
    def restore_policy(self) -> str:
        """The NetworkPolicy of the pods that perform a restore. See `staging_pod` and `relay`."""
        return f"{self.name}-restore"

    @property
    def proxy(self) -> str:
        """The proxy's Deployment, PodDisruptionBudget and ConfigMap, and the Secret of its statistics page."""
        return f"{self.name}-proxy"

    @property
    def relay(self) -> str:
        """The pod that reads a backup from a volume during a restore, and serves it to the pods on other nodes."""
        return f"{self.name}-restore-relay"

    @property
    def volume_check(self) -> str:
        """The pod that shows whether a volume of the requested size and StorageClass can be provisioned."""
        return f"{self.name}-volume-check"

    @property
    def members_domain(self) -> str:
        """The domain in which the proxy finds the members."""
        return f"{self.members_service}.{self.namespace}.svc.{self.domain}"

    @property
    def peer_domain(self) -> str:
        """The DNS domain of the members' peer host names."""
        return f"{self.peer_service}.{self.namespace}.svc.{self.domain}"

    @property
    def peer_common_name(self) -> str:
        """The common name that the peer port requires. It is unique even within the limit of 64 characters.

        Running members reject a renewed certificate with another name, so a release must not change it.
        """
        name = f"etcd-peer.{self.name}.{self.namespace}"
        return name if len(name) <= 64 else f"{name[:53]}-{hashlib.sha256(name.encode()).hexdigest()[:10]}"

    @property
    def address(self) -> str:
        """The namespace, name and cluster domain in one string. The members' peer URLs depend on these values."""
        return f"{self.namespace}/{self.name}/{self.domain}"

    @property
    def origin(self) -> str:
        """`address` and its checksum. A wrong checksum reveals a manifest that was copied with search and replace."""
        return f"{self.address}/{hashlib.sha256(self.address.encode()).hexdigest()[:10]}"

    @property
    def config_mount_path(self) -> str:
        """Where pods mount the ConfigMap. See `CONFIG_LOOKUP_PATH`."""
        return f"/etc/etcd/{self.namespace}"

    @property
    def data_root(self) -> str:
        """The directory that contains this cluster's data directories on a mounted volume.

        etcd stores the peer URLs in its data, and dials them whatever its configuration says. The path contains the
        peer domain, so a configuration for another name, namespace or cluster domain never opens this data.
        """
        return f"{DATA_MOUNT_PATH}/{self.peer_domain}"

    def data_directory(self, directory_id: str) -> str:
        """The absolute path of one etcd data directory on a mounted volume."""
        return f"{self.data_root}/{directory_id}"

    def member(self, ordinal: int) -> str:
        return f"{self.name}-{ordinal}"

    def members(self, count: int) -> tuple[str, ...]:
        return tuple(self.member(ordinal) for ordinal in range(count))

    def ordinal(self, member: str) -> int | None:
        """The ordinal in a member name, or None if the name does not belong to this cluster."""
        prefix, _, number = member.rpartition("-")
        return int(number) if prefix == self.name and number.isdecimal() else None

    def claim(self, member: str) -> str:
        """The PersistentVolumeClaim that the StatefulSet controller makes for a member."""
        return f"data-{member}"

    def member_service(self, member: str) -> str:
        """The Service that exposes one member outside the Kubernetes cluster."""
        return f"{member}-node-port"

    def member_of_service(self, service: str) -> str | None:
        member = service.removesuffix("-node-port")
        return member if member != service and self.ordinal(member) is not None else None

    def recovery_pod(self, member: str) -> str:
        """The quorum recovery pod. Its name cannot collide with a StatefulSet's pod."""
        return f"{member}-recovery"

    def cleanup_pod(self, member: str) -> str:
        """The pod that deletes old data from a member's volume."""
        return f"{member}-cleanup"

    def staging_pod(self, member: str) -> str:
        """The pod that restores a backup into a new data directory on a member's volume."""
        return f"{member}-restore"

    def member_of_claim(self, claim: str) -> str | None:
        member = claim.removeprefix("data-")
        return member if member != claim and self.ordinal(member) is not None else None

    def host(self, member: str) -> str:
        return f"{member}.{self.peer_domain}"

    def client_host(self) -> str:
        """The host name for clients. It omits the cluster domain, which is in every pod's DNS search list."""
        return f"{self.client_service}.{self.namespace}.svc"

    def sorted(self, members: Iterable[str]) -> tuple[str, ...]:
        """Member names in the order of their ordinals (`a-2` before `a-10`)."""
        return tuple(
            sorted(members, key=lambda member: (self.ordinal(member) is None, self.ordinal(member) or 0, member))
        )


def selector_labels(cluster: str) -> dict[str, str]:
    """Return the selector for member pods. Do not extend it, because a StatefulSet's selector is immutable.

    The StatefulSet controller copies the selector to the claims, which have no owner. The selector therefore omits the
    usual `app.kubernetes.io/instance`. With that label, an Argo CD Application that has the cluster's name would prune
    the claims.
    """
    return {"app.kubernetes.io/name": "etcd", CLUSTER_LABEL: cluster}


def helper_labels(cluster: str, purpose: str) -> dict[str, str]:
    """Return the labels of a helper pod. They match the operator's watches but not the member selector."""
    return {
        "app.kubernetes.io/name": f"etcd-{purpose}",
        CLUSTER_LABEL: cluster,
        MANAGED_BY_LABEL: MANAGER,
    }


def proxy_selector(cluster: str) -> dict[str, str]:
    """Return the selector for proxy pods. Do not extend it, because a Deployment's selector is immutable."""
    return {"app.kubernetes.io/name": "etcd-proxy", CLUSTER_LABEL: cluster}


def etcdctl_labels(cluster: str) -> dict[str, str]:
    """Return the labels of the pods in which the kubectl plugin runs etcdctl."""
    return {"app.kubernetes.io/name": "etcdctl", MANAGED_BY_LABEL: PLUGIN_MANAGER, CLIENT_OF: cluster}


def object_labels(cluster: str) -> dict[str, str]:
    """Return the labels for a cluster's objects, which the operator's watches select on."""
    return {**selector_labels(cluster), MANAGED_BY_LABEL: MANAGER}


def client_labels(namespace: str, cluster: str) -> dict[str, str]:
    """Return the labels that refer to an EtcdCluster from any namespace. See `CLIENT_CLUSTER`."""
    return {CLIENT_CLUSTER: cluster, CLIENT_NAMESPACE: namespace}
