"""Why a binding is not carried out, as a value, and how messages name what it is about.

Pure.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from etcd_operator.api import ApiServerBinding
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.kube.names import Manifest


@dataclass(frozen=True, kw_only=True, slots=True)
class Obstacle:
    """Why nothing is changed now; `waits`: it passes without a person."""

    reason: str
    summary: str
    message: str
    waits: bool = False


def target_name(binding: ApiServerBinding) -> str:
    """The API server in a word."""
    target = binding.spec.target
    if target.deployment:
        return f"deployment/{target.deployment.name}"
    if target.kubeadm:
        return f"kubeadm/{target.kubeadm.kubeconfig_ref.name}"
    return f"statefulset/{target.stateful_set.name}" if target.stateful_set else "manual"


def cluster_name(observed: Observation) -> str:
    """The EtcdCluster as a message names it."""
    reference = observed.binding.spec.cluster_ref
    home = f" in namespace {reference.namespace}" if client_config.is_elsewhere(observed) else ""
    return f"EtcdCluster {reference.name}{home}"


def containers(observed: Observation) -> Iterator[tuple[str, Manifest]]:
    """The containers of API servers, and where they are; also those on nodes that the binding leaves out."""
    if observed.container is not None:
        yield target_name(observed.binding), observed.container
    for node in observed.nodes:
        if node.api_server is not None and (container := observed.container_of(node.api_server)):
            yield f"node {node.name}", container
    for pod in observed.control_plane.others if observed.control_plane else ():
        if container := observed.container_of(pod):
            yield f"node {pod['spec']['nodeName']}", container
