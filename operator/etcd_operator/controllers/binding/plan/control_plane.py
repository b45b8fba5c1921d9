"""Preconditions that apply only to kubeadm targets. The `rules` module defines their order."""

from collections.abc import Iterator

from etcd_operator.controllers.binding.plan.messages import MIGRATION_HINT, cluster_name, target_name
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.storage_location import stores_events_as_requested
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.helper.status import has_finished
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem


def api_server_containers(observed: Observation) -> Iterator[tuple[str, Manifest]]:
    """Yield (location, container) for every API server, including those on nodes that the binding does not select."""
    if observed.container is not None:
        yield target_name(observed.binding), observed.container
    pods = [(node.name, node.api_server) for node in observed.nodes]
    pods += [(pod.node, pod) for pod in observed.unselected_api_servers]
    for name, pod in pods:
        if pod and (container := observed.container_of(pod)):
            yield f"node {name}", container


def check_etcd_exposed(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Require an external address. Nodes cannot resolve Service names, and other clusters cannot reach cluster IPs."""
    cluster = observed.cluster
    if observed.binding.spec.target.kubeadm is None or cluster is None or client_config.desired_servers(observed):
        return None
    uses_members = observed.binding.spec.endpoints == "Members"
    if uses_members and cluster.spec.network.member_exposure == "Internal":
        remedy = "Set its spec.network.memberExposure to NodePort."
    elif not uses_members and (not cluster.spec.proxy.enabled or cluster.spec.proxy.service.type == "ClusterIP"):
        remedy = "Enable its proxy and set spec.proxy.service.type to NodePort or LoadBalancer."
    elif cluster.status.bootstrap is not None:
        remedy = "Check that its Services have a port or an address, and that the operator can read nodes."
    else:
        return None
    return Problem(
        reason=Reason.CLUSTER_NOT_EXPOSED,
        message=f"{cluster_name(observed)} has no external address for the control plane nodes. {remedy}",
    )


def check_target_reachable(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    return observed.unreachable


def check_target_uid(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Reject a kubeconfig that now points to a different cluster. `spec.target` is immutable, but the Secret is not."""
    bound_uid = observed.binding.status.target_uid
    if observed.control_plane is None or bound_uid in (None, observed.control_plane.uid):
        return None
    return Problem(
        reason=Reason.TARGET_CLUSTER_CHANGED,
        message="The kubeconfig now points to a different cluster: the UID of kube-system is"
        f" {observed.control_plane.uid} instead of {bound_uid}. Restore the original kubeconfig, or create a new"
        " binding.",
    )


def check_split_brain(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Prevent API servers from writing to two etcd clusters with different data while nodes switch one at a time.

    The agent that edits a node's manifest normally compares the data first. This rule covers the cases in which it
    does not: `spec.allowDifferentData` is true, or an API server has no --etcd-servers.
    """
    cluster = observed.cluster
    if cluster is None or len(observed.nodes) + len(observed.unselected_api_servers) < 2:
        return None
    api_servers = list(api_server_containers(observed))
    will_compare = not observed.binding.spec.allow_different_data and all(
        arguments.servers_and_prefix(spec)[0] for _, spec in api_servers
    )
    for location, container in () if will_compare else api_servers:
        if client_config.uses_other_etcd(container, cluster, observed.binding.spec.prefix):
            servers, _ = arguments.servers_and_prefix(container)
            return Problem(
                reason=Reason.SPLIT_BRAIN_RISK,
                message=f"The API server on {location} uses another etcd ({servers}), so the control plane would write"
                f" to two etcd clusters. {MIGRATION_HINT}",
            )
    return None


def check_unselected_nodes(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Require API servers outside the node selector to use this etcd and prefix, because no agent checks them.

    One known endpoint is enough. The binding does not update these nodes, so they may still list a removed member.
    """
    cluster = observed.cluster
    if cluster is None:
        return None
    for pod in observed.unselected_api_servers:
        container = observed.container_of(pod) or {}
        servers, prefix = arguments.servers_and_prefix(container)
        has_other_events = not stores_events_as_requested(observed, container)
        uses_cluster = any(client_config.is_cluster_endpoint(url, cluster) for url in arguments.split_servers(servers))
        if servers and (has_other_events or not uses_cluster or prefix != observed.binding.spec.prefix):
            return Problem(
                reason=Reason.SPLIT_BRAIN_RISK,
                message=f"The API server on node {pod.node} is outside the nodeSelector and may use different data"
                f" ({servers}, prefix {prefix}). Label the node so that the binding checks and updates it.",
            )
    return None


def check_nodes_exist(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    target = observed.binding.spec.target.kubeadm
    if target is None:
        return None
    labels = ",".join(f"{key}={value}" if value else key for key, value in sorted(target.node_selector.items()))
    if not observed.nodes:
        remedy = "Recreate the binding with a different nodeSelector."
        if observed.binding.migration:
            remedy = "Correct spec.kubeadm.nodeSelector of the EtcdMigration."
        return Problem(
            reason=Reason.TARGET_NOT_FOUND,
            message=f"No node in the kubeadm cluster has the labels {labels}. {remedy}",
        )
    if not any(node.api_server for node in observed.nodes):
        return Problem(
            reason=Reason.TARGET_NOT_FOUND,
            message="No kube-apiserver static pod runs on the nodes"
            f" {', '.join(node.name for node in observed.nodes)}. The operator looks in kube-system for the labels"
            " component=kube-apiserver and tier=control-plane.",
            # The kubelet replaces the mirror pod after an agent has changed the manifest.
            transient=any(node.agent and not has_finished(node.agent) for node in observed.nodes),
        )
    return None


def check_agent_image(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.binding.spec.target.kubeadm is None or observed.agent_image:
        return None
    return Problem(
        reason=Reason.IMAGE_UNKNOWN,
        message="Cannot start the node agent, because the operator cannot determine its own image. Set the"
        " environment variable AGENT_IMAGE on the operator.",
    )


def check_node_conflict(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Reject nodes that another existing binding manages, even through a different kubeconfig."""
    others = {other.identity for other in observed.other_bindings}
    for node in observed.nodes:
        for owner in sorted(node.owners):
            if owner in others:
                return Problem(
                    reason=Reason.TARGET_CONFLICT,
                    message=f"ApiServerBinding {owner} already manages the API server on node {node.name}. Delete one"
                    " of the two bindings.",
                )
    return None
