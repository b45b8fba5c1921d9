"""Builds the NetworkPolicies, which allow all traffic that a cluster needs in a namespace that denies by default.

Kubelets need no rule, because a node can always reach its own pods. No policy selects the user's client pods, because
that would restrict all their other traffic.
"""

from collections.abc import Sequence

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_object
from etcd_operator.controllers.cluster.resources.haproxy import STATS_PORT
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import RELAY_PORT
from etcd_operator.core.kube.names import (
    CLIENT_OF,
    CLIENT_PORT,
    CLUSTER_LABEL,
    HTTP_PORT,
    METRICS_PORT,
    PEER_PORT,
    PURPOSE_LABEL,
    Manifest,
    etcdctl_labels,
    proxy_selector,
    selector_labels,
)
from etcd_operator.core.kube.network_policy import (
    allow_dns,
    allow_from,
    allow_object_store,
    allow_to,
    namespace,
    operator_pods,
    pods,
    policy_spec,
    user_peers,
)


def network_policies(desired: DesiredCluster) -> list[Manifest]:
    """Build the policies that the cluster needs now. There are none if `spec.access.networkPolicy` is Disabled."""
    if desired.spec.access.network_policy == "Disabled":
        return []
    policies = [_members_policy(desired), _etcdctl_policy(desired)]
    if desired.proxy.enabled:
        policies.append(_proxy_policy(desired))
    if desired.restore is not None:
        policies.append(_restore_policy(desired))
    return policies


def _members_policy(desired: DesiredCluster) -> Manifest:
    """Admit peers, proxies, the operator, clients and metrics scrapers. Members connect only to each other.

    Clients are allowed even with a proxy, because they connect directly while no proxy is ready. On some networks,
    removing that rule later would break established connections. Clients and proxies are denied only while the users
    and roles of access control are not applied yet.
    """
    members, proxies = selector_labels(desired.names.name), proxy_selector(desired.names.name)
    is_open = not desired.is_closed_to_clients
    ingress = [
        allow_from([pods(members)], PEER_PORT),
        *([allow_from([pods(proxies)], CLIENT_PORT, HTTP_PORT, METRICS_PORT)] if is_open else []),
        allow_from([operator_pods(desired.operator_namespace)], CLIENT_PORT, HTTP_PORT, METRICS_PORT, PEER_PORT),
        *([_client_rule(desired)] if is_open else []),
        *_metrics_rules(desired, METRICS_PORT),
    ]
    egress = [allow_to(pods(members), PEER_PORT), *allow_dns()]
    return _policy(desired, desired.names.members_policy, {"matchLabels": members}, ingress, egress)


def _proxy_policy(desired: DesiredCluster) -> Manifest:
    """Admit clients, and the operator, which tests the address of a binding and drains members."""
    members, proxies = selector_labels(desired.names.name), proxy_selector(desired.names.name)
    ingress = [
        _client_rule(desired),
        allow_from([operator_pods(desired.operator_namespace)], CLIENT_PORT, STATS_PORT),
        *_metrics_rules(desired, STATS_PORT),
    ]
    egress = [allow_to(pods(members), CLIENT_PORT, HTTP_PORT, METRICS_PORT), *allow_dns()]
    return _policy(desired, desired.names.proxy, {"matchLabels": proxies}, ingress, egress)


def _etcdctl_policy(desired: DesiredCluster) -> Manifest:
    """Let the pods of the kubectl plugin reach the members."""
    selector = {"matchLabels": etcdctl_labels(desired.names.name)}
    egress = [allow_to(pods(selector_labels(desired.names.name)), CLIENT_PORT), *allow_dns()]
    return _policy(desired, desired.names.etcdctl_policy, selector, [], egress)


def _restore_policy(desired: DesiredCluster) -> Manifest:
    """Let the pods that restore a backup download it from an object store or from the relay pod.

    The relay pod serves a backup from a volume (see `helpers.relay_pod`). No other pods can reach it.
    """
    cluster = {CLUSTER_LABEL: desired.names.name}
    staging_pods = pods({**cluster, PURPOSE_LABEL: Purpose.RESTORE.value})
    relay = pods({**cluster, PURPOSE_LABEL: Purpose.RELAY.value})
    purposes = {"key": PURPOSE_LABEL, "operator": "In", "values": [Purpose.RELAY.value, Purpose.RESTORE.value]}
    selector = {"matchLabels": cluster, "matchExpressions": [purposes]}
    ingress = [allow_from([staging_pods], RELAY_PORT)]
    egress = [allow_to(relay, RELAY_PORT), allow_object_store(desired.spec.access), *allow_dns()]
    return _policy(desired, desired.names.restore_policy, selector, ingress, egress)


def _policy(
    desired: DesiredCluster, name: str, selector: Manifest, ingress: Sequence[Manifest], egress: Sequence[Manifest]
) -> Manifest:
    return owned_object(desired, "NetworkPolicy", name, spec=policy_spec(selector, ingress=ingress, egress=egress))


def _metrics_rules(desired: DesiredCluster, port: int) -> list[Manifest]:
    peers = [*user_peers(desired.spec.access.metrics_from), *map(namespace, desired.metrics_namespaces)]
    return [allow_from(peers, port)] if peers else []


def _client_rule(desired: DesiredCluster) -> Manifest:
    """Allow `spec.access.from`, labeled client pods and binding namespaces, or all sources if `from` is empty."""
    access = desired.spec.access
    labeled_clients = pods({CLIENT_OF: desired.names.name})
    binding_namespaces = [namespace(name) for name in sorted(access.binding_namespaces)]
    peers = [*user_peers(access.from_), labeled_clients, *binding_namespaces] if access.from_ else []
    return allow_from(peers, CLIENT_PORT, HTTP_PORT)
