"""Builders for the renewal of a binding's client certificate."""

from dataclasses import replace
from typing import Any

from etcd_operator.controllers.binding.plan import renewal
from etcd_operator.controllers.binding.state.observation import ControlPlaneNode, Observation
from unit.controllers.binding import kubeadm_nodes as nodes
from unit.controllers.binding.builders import binding as parsed_binding

RENEWED = {"ca.crt": b"two CAs", "tls.crt": b"renewed", "tls.key": b"new key"}


def observe(*control_plane: ControlPlaneNode, **spec: Any) -> Observation:
    """Observe an accepted binding whose EtcdCluster has renewed the certificate and added a CA."""
    base = parsed_binding(target=nodes.TARGET, **spec)
    published = nodes.desired_config(nodes.observe_nodes()).arguments
    status = base.status.model_copy(update={"target_uid": "k", "cluster_id": "1", "arguments": published})
    accepted = base.model_copy(update={"status": status})
    return nodes.observe_nodes(*control_plane, binding=accepted, client_secret_data=RENEWED)


def renewal_steps(observed: Observation) -> tuple[object, ...]:
    return renewal.plan_renewal(observed, nodes.desired_config(observed))


def without_agent(name: str) -> ControlPlaneNode:
    return replace(nodes.configured_node(name), agent=None)
