"""Carrying out what a binding needs, each write guarded against edits in between.

I/O with Kubernetes; decides nothing.

Carrying out what the control plane of another cluster needs.

I/O with that cluster; decides nothing.
"""

import base64

from etcd_operator.clients.kube import Kube, Manifest, Unavailable
from etcd_operator.clients.kube.finalizers import keep_finalizer
from etcd_operator.clients.kube.resources import CONFIGMAPS, PODS, SECRETS, resource_of
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.plan.kubeadm import DropAgent, DropSecret, StartAgent
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state.client_config import Wiring, annotations, is_elsewhere
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import GROUP, MANAGED_BY_LABEL, MANAGER

#: Holds a binding that is being deleted until the API server has its former arguments again (spec.onDelete: Restore).
FINALIZER = f"{GROUP}/binding"
#: On the copy of a client Secret: the binding that it is for.
BINDING = f"{GROUP}/binding"
#: On that copy as well: the EtcdCluster whose it is, with its namespace.
SOURCE = f"{GROUP}/copied-from"


class NotOursError(Exception):
    """A Secret of the name that a copy is to have is somebody else's, or another EtcdCluster's."""


class Hands:
    """What a binding's rounds may write."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube

    async def keep_finalizer(self, observed: Observation) -> bool:
        """Have our finalizer on the binding just while it is to be restored; whether that was a change."""
        wanted = observed.binding.spec.on_delete == "Restore"
        return await keep_finalizer(self._kube, observed.raw, FINALIZER, wanted=wanted)

    async def drop_finalizer(self, observed: Observation) -> None:
        """Let a binding go."""
        await keep_finalizer(self._kube, observed.raw, FINALIZER, wanted=False)

    async def keep_copy(self, observed: Observation, wanted: Wiring) -> bool:
        """Have the client Secret of an EtcdCluster elsewhere beside the binding; whether that was a change.

        It outlives the binding, as the API server does: without the Secret its pods could not start any more. A later
        binding of the name does not put another EtcdCluster's in its place: the API server would lose the etcd that it
        has. Raises `NotOursError`.
        """
        if not is_elsewhere(observed) or wanted.secret is None:
            return False
        noted = annotations(observed.copy or {})
        if observed.copy is not None and noted.get(BINDING) != observed.binding.metadata.name:
            raise NotOursError(f"Secret {wanted.secret} is not the operator's: delete or rename it")
        source = noted.get(SOURCE, _source(observed))
        if source != _source(observed):
            raise NotOursError(
                f"Secret {wanted.secret} holds the certificate for EtcdCluster {source}, which an API server may still"
                " use: give this binding another name, or delete that Secret once nothing mounts it"
            )
        desired = _copy(observed, wanted.secret)
        if is_satisfied(desired, observed.copy):
            return False
        await self._kube.apply(desired)
        return True

    async def patch(self, observed: Observation, patch: Manifest) -> None:
        """Patch the workload; raises `Conflict` when somebody edited it since it was read."""
        assert observed.workload is not None
        metadata = observed.workload["metadata"]
        await self._kube.patch(
            resource_of(observed.workload), metadata["namespace"], metadata["name"], patch, kind="merge"
        )


def _source(observed: Observation) -> str:
    reference = observed.binding.spec.cluster_ref
    return f"{reference.namespace}/{reference.name}"


def _copy(observed: Observation, name: str) -> Manifest:
    metadata = observed.binding.metadata
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name,
            "namespace": metadata.namespace,
            "labels": {MANAGED_BY_LABEL: MANAGER},
            "annotations": {SOURCE: _source(observed), BINDING: metadata.name},
        },
        "type": "Opaque",
        "data": {key: base64.b64encode(value).decode() for key, value in observed.access.items()},
    }


class NodeHands:
    """What a binding's rounds may write in the cluster that it names."""

    def __init__(self, planes: ControlPlanes) -> None:
        self._planes = planes

    async def carry_out(self, seen: Observation, step: StartAgent | DropAgent | DropSecret) -> None:
        """One step; raises `Conflict` where somebody was faster, and other `KubeError`s."""
        kube = self._kube(seen)
        match step:
            case StartAgent(node=node, plan=plan, files=files):
                assert seen.control_plane is not None
                # Only a Secret with our labels is overwritten. Creating one fails if the name is taken.
                write = kube.apply if agent_name(node) in seen.control_plane.secrets else kube.create
                await write(agent_secret(node, plan, files))
                await kube.create(agent_pod(node, plan, files, binding=seen.identity, image=seen.agent_image))
            case DropAgent(pod=pod):
                metadata = pod["metadata"]
                await kube.delete(PODS, KUBE_SYSTEM, metadata["name"], uid=metadata["uid"])
            case DropSecret(name=name):
                await kube.delete(SECRETS, KUBE_SYSTEM, name)

    async def configure(self, seen: Observation, patch: Manifest) -> None:
        """Patch what kubeadm knows; raises `Conflict` when it was edited since it was read."""
        assert seen.control_plane is not None
        assert seen.control_plane.configuration is not None
        name = seen.control_plane.configuration["metadata"]["name"]
        await self._kube(seen).patch(CONFIGMAPS, KUBE_SYSTEM, name, patch, kind="merge")

    def _kube(self, observed: Observation) -> Kube:
        """The cluster that was judged, and no other one that the Secret may name by now; raises `Unavailable`."""
        assert observed.control_plane is not None
        metadata = observed.binding.metadata
        kube = self._planes.client_of(metadata.namespace, metadata.name, observed.control_plane.access)
        if kube is None:
            raise Unavailable(status=0, reason="KubeconfigChanged", message="another kubeconfig is read now")
        return kube
