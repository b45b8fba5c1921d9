"""Builds the parts of NetworkPolicies that the controllers share.

Rules use port numbers, because some network plugins do not support named ports, especially in egress rules.
"""

from collections.abc import Sequence

from etcd_operator.api.cluster.network import NetworkPolicyPeer, NetworkSpec
from etcd_operator.core.kube.names import MANAGER, Manifest

#: Set by Kubernetes on every namespace.
NAMESPACE_NAME = "kubernetes.io/metadata.name"
_DNS_PORT = 53


def policy_spec(selector: Manifest, *, ingress: Sequence[Manifest], egress: Sequence[Manifest] | None) -> Manifest:
    """Build the spec of a policy that allows only these rules for the pods of the label selector.

    An empty `egress` denies all egress. None leaves egress to the other policies of the namespace.
    """
    if egress is None:
        return {"podSelector": selector, "policyTypes": ["Ingress"], "ingress": list(ingress)}
    return {
        "podSelector": selector,
        "policyTypes": ["Ingress", "Egress"],
        "ingress": list(ingress),
        "egress": list(egress),
    }


def allow_from(peers: Sequence[Manifest], *ports: int) -> Manifest:
    """Build an ingress rule for TCP ports. Empty `peers` allows all sources."""
    return {"from": list(peers), "ports": _tcp(ports)} if peers else {"ports": _tcp(ports)}


def allow_to(peer: Manifest, *ports: int) -> Manifest:
    """Build an egress rule for TCP ports."""
    return {"to": [peer], "ports": _tcp(ports)}


def allow_dns() -> list[Manifest]:
    """Build the egress rules for name resolution.

    Port 53 is open to all destinations, because a pod selector cannot match a node-local DNS cache. A policy applies to
    a Service's target port, which differs from 53 in some distributions. All ports of the usual DNS pods are therefore
    open too.
    """
    any_server = {"ports": [{"protocol": protocol, "port": _DNS_PORT} for protocol in ("UDP", "TCP")]}
    kube_dns = namespace("kube-system") | pods({"k8s-app": "kube-dns"})
    return [any_server, {"to": [kube_dns, namespace("openshift-dns")]}]


def allow_object_store(network: NetworkSpec) -> Manifest:
    """Build the egress rule for `spec.network.backupsTo`.

    By default, the rule allows all destinations. A policy cannot select the store by its host name, and pods fetch
    cloud credentials from other addresses and ports.
    """
    return {"to": user_peers(network.backups_to)} if network.backups_to else {}


def pods(labels: dict[str, str]) -> Manifest:
    """Select the pods with these labels in the policy's namespace."""
    return {"podSelector": {"matchLabels": labels}}


def namespace(name: str) -> Manifest:
    """Select all pods in a namespace."""
    return {"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: name}}}


def operator_pods(operator_namespace: str) -> Manifest:
    """Select the operator by the label that the chart sets. Its namespace can contain unrelated pods."""
    return namespace(operator_namespace) | pods({"app.kubernetes.io/name": MANAGER})


def user_peers(peers: Sequence[NetworkPolicyPeer]) -> list[Manifest]:
    """Convert the peers of a field in `spec.network`."""
    return [peer.model_dump(by_alias=True, exclude_none=True, mode="json") for peer in peers]


def _tcp(ports: Sequence[int]) -> list[Manifest]:
    return [{"protocol": "TCP", "port": port} for port in ports]
