"""Who may reach members and proxies over the network; `None` where the operator is to keep no NetworkPolicies.

Pure. Kubelets need not be named: a node always reaches its own pods.
"""

from collections.abc import Sequence

from etcd_operator.api import NetworkPolicyPeer
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_metadata
from etcd_operator.core.kube.names import CLIENT_OF, Manifest, helper_labels, proxy_selector, selector_labels

#: Set by Kubernetes on every namespace.
NAMESPACE_NAME = "kubernetes.io/metadata.name"


def members_policy(desired: DesiredCluster) -> Manifest | None:
    """Members reach each other, proxies all that clients use and their health, and the operator all.

    Clients may come to them in any case: they are led there while no proxy is ready, and what is closed behind them
    when one is may cut connections that stand (on some networks).
    """
    own, proxies = selector_labels(desired.names.name), proxy_selector(desired.names.name)
    rules = [
        _rule([_pods(own)], "peer"),
        _rule([_pods(proxies)], "client", "http", "metrics"),
        _rule([_operator(desired)], "client", "http", "metrics", "peer"),
        _clients(desired),
        *_metrics(desired, "metrics"),
    ]
    return _policy(desired, desired.names.members_policy, own, rules)


def proxy_policy(desired: DesiredCluster) -> Manifest | None:
    """Clients may come to the proxies, and the operator to where it tells them who is about to stop."""
    if not desired.proxy.enabled:
        return None
    selector = proxy_selector(desired.names.name)
    rules = [_clients(desired), _rule([_operator(desired)], "stats"), *_metrics(desired, "stats")]
    return _policy(desired, desired.names.proxy, selector, rules)


def relay_policy(desired: DesiredCluster) -> Manifest | None:
    """Only the pods that fill this etcd's volumes come to the relay of a backup."""
    fillers, relay = (helper_labels(desired.names.name, purpose) for purpose in ("restore", "relay"))
    return _policy(desired, desired.names.relay, relay, [_rule([_pods(fillers)], "relay")])


def _policy(desired: DesiredCluster, name: str, selector: dict[str, str], rules: list[Manifest]) -> Manifest | None:
    if desired.spec.access.network_policy == "Off":
        return None
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": owned_metadata(desired, name),
        "spec": {"podSelector": {"matchLabels": selector}, "policyTypes": ["Ingress"], "ingress": rules},
    }


def _rule(peers: Sequence[Manifest], *ports: str) -> Manifest:
    """Those who may reach these ports, by their names on the pods; everybody, where nobody is named."""
    reached = [{"protocol": "TCP", "port": port} for port in ports]
    return {"from": list(peers), "ports": reached} if peers else {"ports": reached}


def _metrics(desired: DesiredCluster, port: str) -> list[Manifest]:
    peers = _peers(desired.spec.access.metrics_from)
    return [_rule(peers, port)] if peers else []


def _clients(desired: DesiredCluster) -> Manifest:
    """Whom the user names, clients beside the etcd by their label, and namespaces whose API servers may be bound."""
    access = desired.spec.access
    beside = _pods({CLIENT_OF: desired.names.name})
    bound = [{"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: each}}} for each in sorted(access.bindings)]
    return _rule([*_peers(access.from_), beside, *bound] if access.from_ else [], "client", "http")


def _pods(labels: dict[str, str]) -> Manifest:
    return {"podSelector": {"matchLabels": labels}}


def _operator(desired: DesiredCluster) -> Manifest:
    """The operator's namespace: how its pods are labelled is for whoever installs it to say."""
    return {"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: desired.operator_namespace}}}


def _peers(peers: Sequence[NetworkPolicyPeer]) -> list[Manifest]:
    return [peer.model_dump(by_alias=True, exclude_none=True, mode="json") for peer in peers]
