"""Executes the steps of an ApiServerBinding, guarding against concurrent edits."""

import base64
from contextlib import suppress

from etcd_operator.api.pods import HelperSpec
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict
from etcd_operator.clients.kube.resources import CONFIGMAPS, PODS, SECRETS, resource_of
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.plan.kubeadm import AgentStep, DeleteAgent, DeleteAgentSecret, StartAgent
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, is_cross_namespace
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.served_data import ServedData
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import GROUP, MANAGED_BY_LABEL, MANAGER, Manifest
from etcd_operator.core.kube.secrets import with_secret_type
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.settings import Settings

#: Annotation on a client Secret copy: the name of its binding.
COPY_BINDING_ANNOTATION = f"{GROUP}/binding"
#: Annotation on a client Secret copy: the source EtcdCluster as namespace/name.
COPY_SOURCE_ANNOTATION = f"{GROUP}/copied-from"


class SecretConflictError(Exception):
    """The name of the Secret copy is taken by an unowned Secret or by a copy from another EtcdCluster."""


def is_secret_copy_current(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Return whether the binding needs no copy of the client Secret, or has an exact one."""
    if not is_cross_namespace(observed) or desired.secret is None:
        return True
    live = observed.secret_copy.raw if observed.secret_copy else None
    return is_satisfied(_secret_copy(observed, desired.secret), live)


class Executor:
    """Performs a binding's writes in the operator's own cluster and in a target kubeadm cluster."""

    def __init__(self, kube: Kube, planes: ControlPlanes, settings: Settings) -> None:
        self._planes = planes
        self._kube = kube
        self._pull_secrets = settings.agent_pull_secrets
        self._operator_namespace = settings.lease_namespace

    async def sync_secret_copy(self, observed: Observation, desired: EtcdClientConfig) -> bool:
        """Copy a cross-namespace client Secret into the binding's namespace. Return whether the copy changed.

        The copy outlives the binding, because the API server's pods cannot start without it. It is never overwritten
        with another EtcdCluster's Secret, which would disconnect the API server from its current etcd.

        Raises:
            SecretConflictError: A different Secret has the name of the copy.
        """
        if desired.secret is None or is_secret_copy_current(observed, desired):
            return False
        manifest = _secret_copy(observed, desired.secret)
        desired_annotations = manifest["metadata"]["annotations"]
        annotations = observed.secret_copy.annotations if observed.secret_copy else desired_annotations
        if annotations.get(COPY_BINDING_ANNOTATION) != observed.binding.metadata.name:
            raise SecretConflictError(
                f"Secret {desired.secret} exists and does not belong to this binding. Delete the Secret, or recreate"
                " the binding with a different name."
            )
        source = annotations.get(COPY_SOURCE_ANNOTATION)
        if source not in (None, desired_annotations[COPY_SOURCE_ANNOTATION]):
            raise SecretConflictError(
                f"Secret {desired.secret} contains the certificate for EtcdCluster {source}, which an API server may"
                " still use. Recreate the binding with a different name, or delete the Secret when no pod mounts it."
            )
        live = observed.secret_copy.raw if observed.secret_copy else None
        await self._kube.apply(with_secret_type(manifest, live))
        return True

    async def record_served_data(self, served: ServedData) -> None:
        """Write the record. The tenant marker comes first, because the binding reads only the record."""
        await self.mark_tenant(served)
        await self._kube.apply(served.to_config_map())

    async def mark_tenant(self, served: ServedData) -> None:
        """Create the record's tenant marker if it needs one and has none."""
        if marker := served.to_tenant_marker(self._operator_namespace):
            with suppress(Conflict):
                await self._kube.create(marker)

    async def patch_record(self, observed: Observation, patch: Manifest) -> None:
        """Patch the ConfigMap with the API server's records. Raises `Conflict` if it changed since it was read."""
        config_map = observed.record_config_map
        assert config_map is not None
        await self._kube.patch(CONFIGMAPS, config_map.namespace, config_map.name, patch, kind="merge")

    async def patch_workload(self, observed: Observation, patch: Manifest) -> None:
        """Patch the workload. Raises `Conflict` if it changed since it was read."""
        workload = observed.workload
        assert workload is not None
        await self._kube.patch(resource_of(workload.raw), workload.namespace, workload.name, patch, kind="merge")

    async def execute(self, observed: Observation, step: AgentStep) -> None:
        """Execute one step. Raises `Conflict` on a concurrent write, or another `KubeError`."""
        kube = self._planes.client(observed.binding)
        match step:
            case StartAgent(node=node, task=task, files=files):
                assert observed.control_plane is not None
                # Only a Secret with our labels is overwritten. Creating one fails if the name is taken.
                write = kube.apply if agent_name(node) in observed.control_plane.secrets else kube.create
                await write(agent_secret(node, task, files))
                settings = observed.binding.spec.agent or HelperSpec()
                pod = agent_pod(
                    node, task, files, binding=observed.identity, image=observed.agent_image, settings=settings
                )
                await kube.create(with_pull_secrets(pod, self._pull_secrets))
            case DeleteAgent(pod=pod):
                await kube.delete(PODS, KUBE_SYSTEM, pod.name, uid=pod.uid)
            case DeleteAgentSecret(name=name):
                await kube.delete(SECRETS, KUBE_SYSTEM, name)

    async def patch_kubeadm_config(self, observed: Observation, patch: Manifest) -> None:
        """Patch the kubeadm-config ConfigMap. Raises `Conflict` if it changed since it was read."""
        name = KubeObject(observed.kubeadm_config).name
        await self._planes.client(observed.binding).patch(CONFIGMAPS, KUBE_SYSTEM, name, patch, kind="merge")


def _secret_copy(observed: Observation, name: str) -> Manifest:
    metadata = observed.binding.metadata
    reference = observed.binding.spec.cluster_ref
    source = f"{reference.namespace}/{reference.name}"
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name,
            "namespace": metadata.namespace,
            "labels": {MANAGED_BY_LABEL: MANAGER},
            "annotations": {COPY_SOURCE_ANNOTATION: source, COPY_BINDING_ANNOTATION: metadata.name},
        },
        "data": {key: base64.b64encode(value).decode() for key, value in observed.client_secret_data.items()},
    }
