"""Preconditions that apply only to kubeadm targets. The `rules` module defines their order."""

from etcd_operator.controllers.binding.plan.problem import Problem, api_server_containers, cluster_name
from etcd_operator.controllers.binding.resources import AGENT_BINDING_ANNOTATION
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments


def check_etcd_exposed(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Require an external address. Nodes cannot resolve Service names, and other clusters cannot reach cluster IPs."""
    cluster = observed.cluster
    if desired is not None or observed.binding.spec.target.kubeadm is None or cluster is None:
        return None
    uses_members = observed.binding.spec.endpoints == "Members"
    if uses_members and cluster.spec.access.members == "Internal":
        remedy = "set spec.access.members of the EtcdCluster to NodePort"
    elif not uses_members and (not cluster.spec.proxy.enabled or cluster.spec.proxy.service.type == "ClusterIP"):
        remedy = "set spec.proxy.service.type of the EtcdCluster to NodePort or LoadBalancer"
    elif cluster.status.bootstrap is not None:
        remedy = "its Services have no port or address yet, or the operator may not read nodes"
    else:
        return None
    return Problem(
        reason="NotExposed",
        summary="The etcd is not reached from outside",
        message=f"{cluster_name(observed)} is reached within its own Kubernetes only, not from a node: {remedy}",
    )


def check_target_reachable(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.unreachable is None:
        return None
    error = observed.unreachable
    summaries = {"ApiServerUnreachable": "The API server does not answer", "KubeconfigNotFound": "Kubeconfig not found"}
    return Problem(
        reason=error.reason,
        summary=summaries.get(error.reason, "The kubeconfig cannot be used"),
        message=error.message,
        transient=error.transient,
    )


def check_cluster_uid(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Reject a kubeconfig that now points to a different cluster. `spec.target` is immutable, but the Secret is not."""
    bound_uid = observed.binding.status.cluster_uid
    if observed.control_plane is None or bound_uid in (None, observed.control_plane.uid):
        return None
    return Problem(
        reason="AnotherCluster",
        summary="The kubeconfig names another cluster",
        message=f"the kubeconfig leads to another cluster than the one that was bound (kube-system has the UID"
        f" {observed.control_plane.uid}, not {bound_uid}): put the right one back, or create another binding",
    )


def check_split_brain(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Prevent API servers from writing to two etcd clusters with different data while nodes switch one at a time.

    Each agent normally compares the data first. That gives no protection if different data is accepted or an API
    server specifies no etcd. Nodes that the binding does not select are never compared.
    """
    plane, cluster = observed.control_plane, observed.cluster
    if plane is None or cluster is None or len(plane.nodes) + len(plane.unselected_api_servers) < 2:
        return None
    api_servers = list(api_server_containers(observed))
    will_compare = not observed.binding.spec.accept_different_data and all(
        arguments.servers_and_prefix(spec)[0] for _, spec in api_servers
    )
    for location, container in () if will_compare else api_servers:
        if client_config.uses_other_etcd(container, cluster, observed.binding.spec.prefix):
            servers, _ = arguments.servers_and_prefix(container)
            return Problem(
                reason="WouldSplit",
                summary="API servers would use two etcds at once",
                message=f"{location} uses another etcd ({servers}), and of several nodes one is changed after the"
                " other: stop all API servers, bring their data into the EtcdCluster, start them with"
                " status.endpoints.external of it, and take spec.acceptDifferentData away",
            )
    return None


def check_nodes_exist(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    target = observed.binding.spec.target.kubeadm
    if target is None:
        return None
    labels = ",".join(f"{key}={value}" if value else key for key, value in sorted(target.node_selector.items()))
    if not observed.nodes:
        return Problem(
            reason="NoControlPlane",
            summary="No control-plane nodes",
            message=f"no node of that cluster has the labels {labels}: name others in a new binding",
        )
    if not any(node.api_server for node in observed.nodes):
        return Problem(
            reason="NoControlPlane",
            summary="No static API servers",
            message=f"none of the nodes {', '.join(node.name for node in observed.nodes)} runs a kube-apiserver as a"
            " static pod, as kubeadm makes them (labels component=kube-apiserver, tier=control-plane in kube-system)",
        )
    return None


def check_agent_image(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.binding.spec.target.kubeadm is None or observed.agent_image:
        return None
    return Problem(
        reason="AgentImageUnknown",
        summary="The operator's image is not known",
        message="what changes manifests on nodes runs from the operator's image, which cannot be read from its own pod:"
        " set AGENT_IMAGE on the operator",
    )


def check_node_conflict(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Reject nodes that another existing binding manages, even through a different kubeconfig."""
    others = {other.identity for other in observed.other_bindings}
    for node in observed.nodes:
        for pod, key in ((node.api_server, client_config.BOUND_BY), (node.agent, AGENT_BINDING_ANNOTATION)):
            owner = client_config.annotations(pod or {}).get(key, "")
            if owner in others:
                return Problem(
                    reason="TargetTaken",
                    summary=f"Node {node.name} is bound already",
                    message=f"ApiServerBinding {owner} wires the API server on node {node.name}: delete one of the two",
                )
    return None
