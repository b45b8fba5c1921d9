"""What is in the way of binding the API servers of another cluster, which kubeadm made.

Pure. One small function for each reason; `rules` has their order.
"""

from etcd_operator.controllers.binding.plan.problem import Obstacle, cluster_name, containers
from etcd_operator.controllers.binding.resources import BINDING
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import Wiring
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments


def not_exposed(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """Names and addresses of Services are worth nothing on nodes of other clusters, and names not even on our own."""
    cluster = observed.cluster
    if wanted is not None or observed.binding.spec.target.kubeadm is None or cluster is None:
        return None
    members = observed.binding.spec.endpoints == "Members"
    if members and cluster.spec.access.members == "Internal":
        remedy = "set spec.access.members of the EtcdCluster to NodePort"
    elif not members and (not cluster.spec.proxy.enabled or cluster.spec.proxy.service.type == "ClusterIP"):
        remedy = "set spec.proxy.service.type of the EtcdCluster to NodePort or LoadBalancer"
    elif cluster.status.bootstrap is not None:
        remedy = "its Services have no port or address yet, or the operator may not read nodes"
    else:
        return None
    return Obstacle(
        reason="NotExposed",
        summary="The etcd is not reached from outside",
        message=f"{cluster_name(observed)} is reached within its own Kubernetes only, not from a node: {remedy}",
    )


def target_unreachable(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.unreachable is None:
        return None
    told = observed.unreachable
    summaries = {"ApiServerUnreachable": "The API server does not answer", "KubeconfigNotFound": "Kubeconfig not found"}
    return Obstacle(
        reason=told.reason,
        summary=summaries.get(told.reason, "The kubeconfig cannot be used"),
        message=told.message,
        waits=told.waits,
    )


def another_cluster(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """The target is immutable, the Secret that leads there is not."""
    bound = observed.binding.status.cluster_uid
    if observed.control_plane is None or bound in (None, observed.control_plane.uid):
        return None
    return Obstacle(
        reason="AnotherCluster",
        summary="The kubeconfig names another cluster",
        message=f"the kubeconfig leads to another cluster than the one that was bound (kube-system has the UID"
        f" {observed.control_plane.uid}, not {bound}): put the right one back, or create another binding",
    )


def would_split(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """Nodes change one after the other: until the last has, two etcds with different data would be written to.

    Each node compares the data of its own API server's etcd first. That says nothing where different data is accepted,
    or where an API server names no etcd; and a node that the binding leaves out is never asked.
    """
    plane, cluster = observed.control_plane, observed.cluster
    if plane is None or cluster is None or len(plane.nodes) + len(plane.others) < 2:
        return None
    every = list(containers(observed))
    compared = not observed.binding.spec.accept_different_data and all(arguments.current(each)[0] for _, each in every)
    for named, container in () if compared else every:
        if client_config.uses_another(container, cluster, observed.binding.spec.prefix):
            servers, _ = arguments.current(container)
            return Obstacle(
                reason="WouldSplit",
                summary="API servers would use two etcds at once",
                message=f"{named} uses another etcd ({servers}), and of several nodes one is changed after the other:"
                " stop all API servers, bring their data into the EtcdCluster, start them with"
                " status.endpoints.external of it, and take spec.acceptDifferentData away",
            )
    return None


def no_nodes(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    target = observed.binding.spec.target.kubeadm
    if target is None:
        return None
    labels = ",".join(f"{key}={value}" if value else key for key, value in sorted(target.node_selector.items()))
    if not observed.nodes:
        return Obstacle(
            reason="NoControlPlane",
            summary="No control-plane nodes",
            message=f"no node of that cluster has the labels {labels}: name others in a new binding",
        )
    if not any(node.api_server for node in observed.nodes):
        return Obstacle(
            reason="NoControlPlane",
            summary="No static API servers",
            message=f"none of the nodes {', '.join(node.name for node in observed.nodes)} runs a kube-apiserver as a static"
            " pod, as kubeadm makes them (labels component=kube-apiserver, tier=control-plane in kube-system)",
        )
    return None


def no_image(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.binding.spec.target.kubeadm is None or observed.agent_image:
        return None
    return Obstacle(
        reason="AgentImageUnknown",
        summary="The operator's image is not known",
        message="what changes manifests on nodes runs from the operator's image, which cannot be read from its own pod:"
        " set AGENT_IMAGE on the operator",
    )


def control_plane_taken(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """The same of another cluster's nodes, however two bindings may call that cluster; whoever is gone has nothing."""
    others = {other.identity for other in observed.others}
    for node in observed.nodes:
        for holder, key in ((node.api_server, client_config.BOUND_BY), (node.agent, BINDING)):
            named = client_config.annotations(holder or {}).get(key, "")
            if named in others:
                return Obstacle(
                    reason="TargetTaken",
                    summary=f"Node {node.name} is bound already",
                    message=f"ApiServerBinding {named} wires the API server on node {node.name}: delete one of the two",
                )
    return None
