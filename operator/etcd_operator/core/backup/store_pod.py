"""Builds and tracks the pods that access only a backup store, for example to test it or to list its backups."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api.cluster.network import NetworkSpec
from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import AGENT_USER, StoreAccess, store_access
from etcd_operator.core.helper.pod import Purpose, agent_container, helper_pod, purpose_labels, task_of
from etcd_operator.core.helper.progress import PROGRESS_POLL_SECONDS, Stage, TaskProgress, allow_progress_reads
from etcd_operator.core.helper.protocol import Failed, Succeeded
from etcd_operator.core.helper.settings import CPU_LIMIT_CORES, HELPER_CONTAINER, apply_settings
from etcd_operator.core.helper.status import describe_start_problem, last_outcome
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.merge import keyed_items
from etcd_operator.core.kube.names import HELPER_FOR, SETTINGS_DIGEST, STORE_POD_LABEL, Manifest
from etcd_operator.core.kube.network_policy import allow_dns, allow_object_store, policy_spec
from etcd_operator.core.kube.pod_security import restricted_pod
from etcd_operator.core.kube.pod_setup import describe_setup
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.core.steps import ApplyPolicy, Create, Delete, Step

STORE_CONTAINER = "store"
#: The seconds between reconciles while a pod has no result. No watch reports the Events that explain a delay.
STORE_POD_POLL_SECONDS = 15.0
#: Ends a pod that hangs, for example on a volume. A controller then creates another.
_DEADLINE_SECONDS = 1800


def store_container(access: StoreAccess, image: str, name: str, *arguments: str) -> Manifest:
    """Build a container that runs the agent with access to a store."""
    # CPU time is shared in proportion to requests, so a small request favors etcd members on a busy node.
    requests = {"cpu": "10m", "memory": "96Mi"}
    resources = {"requests": requests, "limits": {"cpu": str(CPU_LIMIT_CORES), "memory": "256Mi"}}
    mounts = list(access.mounts)
    return agent_container(name, image, arguments, env=list(access.env), resources=resources, volumeMounts=mounts)


def has_extra_containers(settings: HelperSpec) -> bool:
    """Return whether the settings add containers, which would share the network access of a helper pod."""
    pod = settings.pod_template.spec
    containers = {container["name"] for container in keyed_items(pod.get("containers"), "name")}
    return bool(containers - {HELPER_CONTAINER} or pod.get("initContainers"))


def may_have_egress_rules(settings: HelperSpec, network: NetworkSpec) -> bool:
    """Whether the pod may get egress rules. With open egress, an added container could bypass namespace policies."""
    return bool(network.backups_to) or not has_extra_containers(settings)


@dataclass(frozen=True, kw_only=True, slots=True)
class StoreTask:
    """A run of the agent against a store.

    Attributes:
        name: The name of the pod and of its NetworkPolicy.
        arguments: The agent's subcommand and its flags.
        network: The EtcdCluster's network settings. None leaves the pod without a NetworkPolicy.
        backup: The name of the backup that the agent reads, if it reads a single backup.
        stages: Empty if the pod reports no progress.
    """

    name: str
    store: Store
    arguments: Sequence[str]
    settings: HelperSpec
    network: NetworkSpec | None
    backup: str = ""
    deadline_seconds: int = _DEADLINE_SECONDS
    stages: Sequence[Stage] = ()

    @property
    def id(self) -> str:
        """A digest of the inputs that determine the result."""
        store = self.store.model_dump(mode="json", exclude_defaults=True)
        return digest({"name": self.name, "store": store, "arguments": self.arguments})

    @property
    def settings_digest(self) -> str:
        """A digest of the remaining settings of the pod and its NetworkPolicy."""
        network = self.network.model_dump(mode="json") if self.network else None
        return digest({"settings": self.settings.model_dump(mode="json"), "network": network})

    def build_containers(self, access: StoreAccess, image: str) -> tuple[StoreAccess, list[Manifest]]:
        """Return the access with the volumes that the containers need, and the containers in their order."""
        return access, [store_container(access, image, STORE_CONTAINER, *self.arguments)]

    def build_pod(self, image: str, metadata: Manifest, **spec: object) -> Manifest:
        """Build the pod. `metadata` and `spec` are further fields."""
        access, containers = self.build_containers(
            store_access(self.store, self.backup or f"store-check-{self.id}"), image
        )
        labels = {**access.labels, STORE_POD_LABEL: self.name}
        annotations = {**metadata.get("annotations", {}), SETTINGS_DIGEST: self.settings_digest}
        pod = helper_pod(
            Purpose.STORE,
            self.id,
            metadata={**metadata, "name": self.name, "labels": labels, "annotations": annotations},
            spec={
                "terminationGracePeriodSeconds": 1,
                "securityContext": restricted_pod(AGENT_USER),
                "volumes": list(access.volumes),
                **spec,
            },
            containers=containers,
        )
        pod = apply_settings(pod, self.settings)
        if access.service_account:
            pod["spec"]["serviceAccountName"] = access.service_account
        return pod

    def egress_rules(self) -> list[Manifest]:
        """Return the pod's egress rules. Without any rule, it needs no NetworkPolicy."""
        assert self.network is not None
        return [] if self.store.volume else [*allow_dns(), allow_object_store(self.network)]

    def build_policy(self, metadata: Manifest, operator_namespace: str = "") -> Manifest | None:
        """Build the NetworkPolicy that lets the pod reach the store, or return None if it needs none.

        The policy also lets the operator in `operator_namespace` read the pod's progress.
        """
        if self.network is None or not self.network.policy.enabled or not self.egress_rules():
            return None
        labels = {**self.settings.pod_template.metadata.get("labels", {}), **purpose_labels(Purpose.STORE)}
        selector = {"matchLabels": {STORE_POD_LABEL: self.name}}
        ingress = [allow_progress_reads(operator_namespace)] if self.stages else []
        return {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {**metadata, "name": self.name, "labels": labels},
            "spec": policy_spec(selector, ingress=ingress, egress=self.egress_rules()),
        }


@dataclass(frozen=True, kw_only=True, slots=True)
class StoreRun:
    """A task of a controller, and its pod. The kubelet restarts a failed container, and rereads the Secrets each time.

    Attributes:
        image: The agent's image, or "" if it is unknown.
        warnings: The Warning events of a pod that has not started.
    """

    owner: CustomResource
    task: StoreTask
    image: str = ""
    pod: Pod | None = None
    warnings: Iterable[WarningEvent] = ()
    progress: TaskProgress | None = None
    operator_namespace: str = ""

    @property
    def poll_seconds(self) -> float:
        """The seconds until the next reconcile while the pod has no result."""
        return PROGRESS_POLL_SECONDS if self.progress else STORE_POD_POLL_SECONDS

    @property
    def _current_pod(self) -> Pod | None:
        """The pod, unless it is for another task or is being deleted."""
        pod = self.pod
        return pod if pod and not pod.is_terminating and task_of(pod, Purpose.STORE) == self.task.id else None

    @property
    def result(self) -> Succeeded | Failed | None:
        """The outcome of the last attempt that has ended, or None if there is none."""
        return last_outcome(self._current_pod) if self._current_pod else None

    def describe_problem(self, now: datetime) -> str:
        """Return why the task has not succeeded, or "" if it has or is proceeding normally."""
        if result := self.result:
            return result.message if isinstance(result, Failed) else ""
        if not self.image:
            return "The operator cannot determine the image for helper pods. Set AGENT_IMAGE in its Deployment."
        return describe_start_problem(self._current_pod, self.warnings, now) if self._current_pod else ""

    def describe_progress(self, now: datetime) -> str:
        """Return the progress of the task or of its pod's setup, or "" if none is known."""
        return str(self.progress or describe_setup(self._current_pod, self.warnings, now))

    def steps(self) -> tuple[Step, ...]:
        """Create the pod, or delete it if it can no longer produce the result."""
        if self.pod is None:
            return self._create() if self.image else ()
        if isinstance(self.result, Succeeded):
            return ()
        is_usable = self._current_pod and not self.pod.is_finished
        has_current_settings = self.pod.annotations.get(SETTINGS_DIGEST) == self.task.settings_digest
        return () if is_usable and has_current_settings else self.cleanup_steps()

    def cleanup_steps(self) -> tuple[Step, ...]:
        """Delete the pod and its NetworkPolicy."""
        return delete_store_pod(self.pod)

    def _create(self) -> tuple[Step, ...]:
        metadata = owned_metadata(self.owner)
        pod = self.task.build_pod(
            self.image, metadata, restartPolicy="OnFailure", activeDeadlineSeconds=self.task.deadline_seconds
        )
        policy = self.task.build_policy(metadata, self.operator_namespace)
        # A policy can remain from a pod that was rejected. It must not apply to a pod with other containers.
        return ApplyPolicy(manifest=policy) if policy else _delete_policy(self.task.name), Create(manifest=pod)


def delete_store_pod(pod: Pod | None) -> tuple[Step, ...]:
    """Delete the pod of a `StoreTask` and its NetworkPolicy, if the pod exists."""
    if pod is None or pod.is_terminating:
        return ()
    return _delete_policy(pod.name), Delete(kind="Pod", name=pod.name, uid=pod.uid)


def _delete_policy(name: str) -> Step:
    return Delete(kind="NetworkPolicy", name=name, is_optional=True)


def store_pod_name(owner: CustomResource, task: str = "store") -> str:
    """Return the name of the pod that a controller runs for an object. It is short enough for a label."""
    return f"{owner.metadata.name[:42]}-{owner.metadata.uid[:8]}-{task}"


def owned_metadata(owner: CustomResource) -> Manifest:
    """Return the metadata, without a name, of a helper object whose changes requeue its owner."""
    reference = {"apiVersion": owner.api_version, "kind": owner.kind, "name": owner.metadata.name}
    return {
        "namespace": owner.metadata.namespace,
        "annotations": {HELPER_FOR: f"{owner.kind}/{owner.metadata.name}"},
        "ownerReferences": [{**reference, "uid": owner.metadata.uid, "controller": True}],
    }
