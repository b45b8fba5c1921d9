"""Builds the helper pods, the claim, the NetworkPolicy, the EtcdRestore and the ApiServerBinding of a migration."""

import base64
import math
from collections.abc import Mapping
from dataclasses import dataclass

from etcd_operator.api.base import API_VERSION, MIGRATION_UID, EtcdReference
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, BindingMigration, KubeadmTarget
from etcd_operator.api.cluster.metadata import ExtraMetadata
from etcd_operator.api.cluster.network import NetworkSpec
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.migration import MIGRATION_LABEL, Attempt, EtcdMigration, SourceStatus
from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.restore import EtcdRestoreSpec
from etcd_operator.api.source import InPlaceSource
from etcd_operator.api.store import Store, VolumeStore
from etcd_operator.core.backup.store_access import AGENT_USER, secret_files, store_access
from etcd_operator.core.helper.pod import Purpose, agent_container, helper_pod
from etcd_operator.core.helper.progress import Stage, allow_progress_reads
from etcd_operator.core.helper.settings import CPU_LIMIT_CORES, apply_settings, helper_settings, recorded_settings
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import (
    CLIENT_OF,
    CLIENT_PORT,
    HELPER_FOR,
    MANAGED_BY_LABEL,
    MANAGER,
    Manifest,
    Names,
    selector_labels,
)
from etcd_operator.core.kube.network_policy import allow_dns, allow_object_store, allow_to, pods, policy_spec
from etcd_operator.core.kube.pod_security import restricted_pod
from etcd_operator.core.migration.protocol import (
    MIGRATION_TASK_VARIABLE,
    SOURCE_PASSWORD_PATH,
    SOURCE_TLS_PATH,
    TARGET_TLS_PATH,
    Connection,
    CopyTask,
    LeasesTask,
    LiftTask,
    MigrationTask,
    VerifyTask,
    encode_task,
)

CONTAINER = "migration"
#: The stages of the pod for which clients wait, by the phase of the migration.
POD_STAGES = {
    "Copying": (Purpose.MIGRATION_COPY, (Stage(CONTAINER, "Saving the snapshot", "Saving"),)),
    "Verifying": (
        Purpose.MIGRATION_VERIFY,
        (Stage(CONTAINER, "Reading the source", "Reading"), Stage(CONTAINER, "Reading the target", "Comparing")),
    ),
}
#: The claim has this multiple of the database size, because the source can grow until it is fenced.
_CLAIM_SIZE_FACTOR = 1.5
_GIB = 2**30
#: Evict a pod from a failed node after five seconds instead of the default five minutes. The operator replaces the pod
#: only after its eviction.
_FAST_EVICTION_TOLERATIONS = tuple(
    {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5}
    for taint in ("not-ready", "unreachable")
)


def attempt_name(migration: EtcdMigration, attempt: Attempt) -> str:
    """Return the name of an attempt's claim, stored backup, EtcdRestore and Secret."""
    return f"{migration.metadata.name}-{attempt.id}"


def policy_name(migration: EtcdMigration) -> str:
    return f"{migration.metadata.name}-migration-{migration.metadata.uid[:8]}"


def record_name(migration: EtcdMigration) -> str:
    """Return the name of the fence record, which is a Secret in the operator's namespace."""
    return f"etcd-fence-{migration.metadata.uid}"


def encode_secret_data(data: Mapping[str, bytes]) -> dict[str, str]:
    return {key: base64.b64encode(value).decode() for key, value in data.items()}


def client_secret_name(migration: EtcdMigration) -> str:
    """Return the name of the Secret with the target's `root` certificate."""
    return Names(name=migration.spec.cluster_ref.name, namespace=migration.metadata.namespace, domain="").client_access


def source_connection(migration: EtcdMigration, endpoints: tuple[str, ...]) -> Connection:
    source = migration.connection
    return Connection(
        endpoints=tuple(dict.fromkeys(url.removesuffix("/") for url in endpoints)),
        tls_folder=SOURCE_TLS_PATH if source.tls_ref else "",
        password_folder=SOURCE_PASSWORD_PATH if source.password_ref else "",
    )


def lift_connection(migration: EtcdMigration, source: SourceStatus) -> Connection:
    """Return the connection for lifting the fence. The user may have corrected the endpoints in the phase Canceling."""
    return source_connection(migration, (*source.endpoints, *migration.connection.endpoints))


def target_connection(member_urls: tuple[str, ...]) -> Connection:
    uses_tls = any(url.startswith("https://") for url in member_urls)
    return Connection(endpoints=member_urls, tls_folder=TARGET_TLS_PATH if uses_tls else "")


def restore_spec(migration: EtcdMigration, attempt: Attempt, *, rollback: bool = False) -> EtcdRestoreSpec:
    """Return the spec of the EtcdRestore that loads an attempt's snapshot, or of its rollback. Both have one name."""
    name = attempt_name(migration, attempt)
    return EtcdRestoreSpec(
        cluster_ref=EtcdReference(name=migration.spec.cluster_ref.name),
        from_=InPlaceSource(before_restore=name) if rollback else InPlaceSource(store=_store(name), name=name),
        safety_snapshot=False,
    )


def _store(claim_name: str) -> Store:
    return Store(volume=VolumeStore(claim_name=claim_name))


@dataclass(frozen=True, slots=True)
class Builder:
    """Builds the objects of one migration. `cluster` is None if the target does not exist."""

    migration: EtcdMigration
    cluster: EtcdCluster | None
    image: str
    #: A Secret to mount instead of those of the source, or "".
    credentials_secret: str = ""

    @property
    def settings(self) -> HelperSpec:
        """The target's settings for helper pods.

        If the target was deleted, the settings come from an annotation on the migration, because a pod must still lift
        the source's fence.
        """
        if self.cluster is None:
            return recorded_settings(self.migration.metadata.annotations)
        return helper_settings(self.cluster.spec)

    def pod(self, name: str, task: MigrationTask, task_id: str, node: str = "") -> Manifest:
        """Build the pod for a task. `task_id` lets the controller recognize it, and `node` bypasses the scheduler."""
        mounts, volumes = self._secret_volumes(task)
        env = [{"name": MIGRATION_TASK_VARIABLE, "value": encode_task(task)}]
        if isinstance(task, CopyTask):
            access = store_access(_store(task.backup_name), task.backup_name)
            env += access.env
            mounts += access.mounts
            volumes += access.volumes
        # Clients wait for these pods, so they request more CPU than a backup does.
        requests = {"cpu": "100m", "memory": "96Mi"}
        resources = {"requests": requests, "limits": {"cpu": str(CPU_LIMIT_CORES), "memory": "256Mi"}}
        container = agent_container(
            CONTAINER, self.image, [task.subcommand], env=env, resources=resources, volumeMounts=mounts
        )
        spec = {
            "restartPolicy": "OnFailure" if isinstance(task, LeasesTask) else "Never",
            # Short, because a cancellation cannot finish until the copy pod has stopped.
            "terminationGracePeriodSeconds": 1,
            "securityContext": restricted_pod(AGENT_USER),
            "volumes": volumes,
            **({"nodeName": node} if node else {}),
        }
        metadata = self._metadata(name, "Pod")
        metadata["labels"][CLIENT_OF] = self.migration.spec.cluster_ref.name
        pod = helper_pod(Purpose(task.subcommand), task_id, metadata=metadata, spec=spec, containers=[container])
        pod = apply_settings(pod, self.settings)
        if isinstance(task, VerifyTask | LeasesTask):
            # Kubernetes uses the first toleration that matches a taint.
            pod["spec"]["tolerations"] = [*_FAST_EVICTION_TOLERATIONS, *pod["spec"].get("tolerations", ())]
        return pod

    def _secret_volumes(self, task: MigrationTask) -> tuple[list[Manifest], list[Manifest]]:
        source = self.migration.connection
        files = []
        if source.tls_ref:
            files.append(secret_files("source-tls", SOURCE_TLS_PATH, self.credentials_secret or source.tls_ref.name))
        if source.password_ref:
            secret = self.credentials_secret or source.password_ref.name
            files.append(secret_files("source-password", SOURCE_PASSWORD_PATH, secret))
        if not isinstance(task, LiftTask) and task.target and task.target.tls_folder:
            files.append(secret_files("etcd-client", TARGET_TLS_PATH, client_secret_name(self.migration)))
        return [mount for (mount,), _ in files], [volume for _, (volume,) in files]

    def secret(self, attempt: Attempt, credentials: Mapping[str, bytes]) -> Manifest:
        """Build the Secret that replaces a deleted or edited Secret of the source during a cancellation."""
        metadata = self._metadata(attempt_name(self.migration, attempt), "Secret")
        return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": encode_secret_data(credentials)}

    def claim(self, attempt: Attempt, database_bytes: int) -> Manifest:
        """Build the claim for the snapshot."""
        size_gib = max(1, math.ceil(_CLAIM_SIZE_FACTOR * database_bytes / _GIB))
        spec: Manifest = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": f"{size_gib}Gi"}}}
        members_class = self.cluster.spec.storage.storage_class_name if self.cluster else None
        if storage_class := self.migration.spec.snapshot_storage_class_name or members_class:
            spec["storageClassName"] = storage_class
        return self._manifest("v1", "PersistentVolumeClaim", attempt_name(self.migration, attempt), spec)

    def policy(self, operator_namespace: str) -> Manifest | None:
        """Build the pods' NetworkPolicy, or return None if the target disables NetworkPolicies.

        The user chooses the source's address, like that of a backup store, so `spec.network.backupsTo` limits both.
        """
        network = self.cluster.spec.network if self.cluster else NetworkSpec()
        if not network.policy.enabled:
            return None
        members = pods(selector_labels(self.migration.spec.cluster_ref.name))
        egress = [allow_to(members, CLIENT_PORT), *allow_dns(), allow_object_store(network)]
        selector = {"matchLabels": {MIGRATION_LABEL: self.migration.metadata.name, MANAGED_BY_LABEL: MANAGER}}
        ingress = [allow_progress_reads(operator_namespace)]
        spec = policy_spec(selector, ingress=ingress, egress=egress)
        return self._manifest("networking.k8s.io/v1", "NetworkPolicy", policy_name(self.migration), spec)

    def restore(self, attempt: Attempt, *, rollback: bool = False) -> Manifest:
        spec = as_json(restore_spec(self.migration, attempt, rollback=rollback))
        return self._manifest(API_VERSION, "EtcdRestore", attempt_name(self.migration, attempt), spec)

    def binding(self, instructions: BindingMigration) -> Manifest:
        """Build the ApiServerBinding. It has no owner, because the API servers need it after the migration."""
        kubeadm = self.migration.spec.kubeadm
        assert kubeadm is not None
        target = kubeadm.model_dump(by_alias=True, mode="json", include=set(KubeadmTarget.model_fields))
        spec = {
            "clusterRef": {"name": self.migration.spec.cluster_ref.name},
            "endpoints": kubeadm.endpoints,
            "prefix": kubeadm.prefix,
            "target": {"kubeadm": target},
        }
        if kubeadm.helpers:
            spec["helpers"] = as_json(kubeadm.helpers)
        binding = self._manifest(API_VERSION, "ApiServerBinding", self.migration.metadata.name, spec)
        binding["metadata"]["annotations"][MIGRATION_INSTRUCTIONS] = instructions.to_annotation()
        binding["metadata"].pop("ownerReferences", None)
        return binding

    def _manifest(self, api_version: str, kind: str, name: str, spec: Manifest) -> Manifest:
        return {"apiVersion": api_version, "kind": kind, "metadata": self._metadata(name, kind), "spec": spec}

    def _metadata(self, name: str, kind: str) -> Manifest:
        owner = self.migration.metadata
        extra = ExtraMetadata()
        # The target's annotations for Secrets could make another tool publish the source's credentials.
        if self.cluster and kind not in ("Pod", "Secret"):
            extra = self.cluster.spec.object_metadata.of_kind(kind)
        annotations = {HELPER_FOR: f"{self.migration.kind}/{owner.name}", MIGRATION_UID: owner.uid}
        metadata: Manifest = {
            "name": name,
            "namespace": owner.namespace,
            "labels": {**extra.labels, MIGRATION_LABEL: owner.name, MANAGED_BY_LABEL: MANAGER},
            "annotations": {**extra.annotations, **annotations},
        }
        # A terminating migration does not own new objects. During a foreground deletion, the garbage collector would
        # otherwise delete the pod that lifts the fence.
        if owner.deletion_timestamp is None:
            reference = {"apiVersion": API_VERSION, "kind": self.migration.kind, "name": owner.name, "uid": owner.uid}
            metadata["ownerReferences"] = [{**reference, "controller": True}]
        return metadata
