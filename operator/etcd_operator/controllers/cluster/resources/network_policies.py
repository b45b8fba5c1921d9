"""Builds the NetworkPolicies, which allow all traffic that a cluster needs in a namespace that denies by default.

Kubelets need no rule, because a node can always reach its own pods. No policy selects the user's client pods, because
that would restrict all their other traffic.
"""

from collections.abc import Sequence

from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, owned_object
from etcd_operator.controllers.cluster.resources.haproxy import LOGIN_PORT, STATS_PORT
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.progress import allow_progress_reads
from etcd_operator.core.helper.protocol import RELAY_PORT
from etcd_operator.core.kube.names import (
    CLIENT_OF,
    CLIENT_PORT,
    CLUSTER_LABEL,
    EVENTS_CLIENT_OF,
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


def network_policies(applied: AppliedCluster) -> list[Manifest]:
    """Build the policies that the cluster needs now. There are none if `spec.network.policy.enabled` is false."""
    if not applied.spec.network.policy.enabled:
        return []
    policies = [_members_policy(applied), _etcdctl_policy(applied)]
    if applied.proxy.enabled:
        policies.append(_proxy_policy(applied))
    if applied.restore is not None:
        policies.append(_restore_policy(applied))
    return policies


def _members_policy(applied: AppliedCluster) -> Manifest:
    """Admit peers, proxies, the operator, clients and metrics scrapers. Members connect only to each other.

    Clients are allowed even with a proxy, because they connect directly while no proxy is ready. On some networks,
    removing that rule later would break established connections. Clients and proxies are denied only while the users
    and roles of access control are not applied yet.
    """
    members, proxies = selector_labels(applied.names.name), proxy_selector(applied.names.name)
    is_open = not applied.is_closed_to_clients
    ingress = [
        allow_from([pods(members)], PEER_PORT),
        *([allow_from([pods(proxies)], CLIENT_PORT, HTTP_PORT, METRICS_PORT)] if is_open else []),
        allow_from([operator_pods(applied.operator_namespace)], CLIENT_PORT, HTTP_PORT, METRICS_PORT, PEER_PORT),
        *([_client_rule(applied)] if is_open else []),
        *_metrics_rules(applied, METRICS_PORT),
    ]
    egress = [allow_to(pods(members), PEER_PORT), *allow_dns()]
    return _policy(applied, applied.names.members_policy, {"matchLabels": members}, ingress, egress)


def _proxy_policy(applied: AppliedCluster) -> Manifest:
    """Admit clients, and the operator, which tests the address of a binding and drains members."""
    members, proxies = selector_labels(applied.names.name), proxy_selector(applied.names.name)
    ingress = [
        _client_rule(applied),
        allow_from([operator_pods(applied.operator_namespace)], CLIENT_PORT, STATS_PORT),
        *_metrics_rules(applied, STATS_PORT),
    ]
    if applied.password_login.enabled:
        sources = [pods({CLIENT_OF: applied.names.name}), *user_peers(applied.password_login.from_)]
        ingress.append(allow_from(sources, LOGIN_PORT))
    egress = [allow_to(pods(members), CLIENT_PORT, HTTP_PORT, METRICS_PORT), *allow_dns()]
    return _policy(applied, applied.names.proxy, {"matchLabels": proxies}, ingress, egress)


def _etcdctl_policy(applied: AppliedCluster) -> Manifest:
    """Let the pods of the kubectl plugin reach the members."""
    selector = {"matchLabels": etcdctl_labels(applied.names.name)}
    egress = [allow_to(pods(selector_labels(applied.names.name)), CLIENT_PORT), *allow_dns()]
    return _policy(applied, applied.names.etcdctl_policy, selector, [], egress)


def _restore_policy(applied: AppliedCluster) -> Manifest:
    """Let the pods that restore a backup download it from an object store or from the relay pod.

    The relay pod serves a backup from a volume (see `helpers.relay_pod`). No other pods can reach it.
    """
    cluster = {CLUSTER_LABEL: applied.names.name}
    staging_pods = pods({**cluster, PURPOSE_LABEL: Purpose.RESTORE.value})
    relay = pods({**cluster, PURPOSE_LABEL: Purpose.RELAY.value})
    purposes = {"key": PURPOSE_LABEL, "operator": "In", "values": [Purpose.RELAY.value, Purpose.RESTORE.value]}
    selector = {"matchLabels": cluster, "matchExpressions": [purposes]}
    ingress = [
        allow_from([staging_pods], RELAY_PORT),
        allow_progress_reads(applied.operator_namespace),
    ]
    egress = [allow_to(relay, RELAY_PORT), allow_object_store(applied.spec.network), *allow_dns()]
    return _policy(applied, applied.names.restore_policy, selector, ingress, egress)


def _policy(
    applied: AppliedCluster, name: str, selector: Manifest, ingress: Sequence[Manifest], egress: Sequence[Manifest]
) -> Manifest:
    return owned_object(applied, "NetworkPolicy", name, spec=policy_spec(selector, ingress=ingress, egress=egress))


def _metrics_rules(applied: AppliedCluster, port: int) -> list[Manifest]:
    peers = [*user_peers(applied.spec.network.metrics_from), *map(namespace, applied.metrics_namespaces)]
    return [allow_from(peers, port)] if peers else []


def _client_rule(applied: AppliedCluster) -> Manifest:
    """Allow `spec.network.from`, labeled client pods and binding namespaces, or all sources if `from` is empty."""
    network = applied.spec.network
    name = applied.names.name
    labeled_clients = [pods({CLIENT_OF: name}), pods({EVENTS_CLIENT_OF: name})]
    binding_namespaces = map(namespace, sorted(applied.spec.binding_namespaces))
    peers = [*user_peers(network.from_), *labeled_clients, *binding_namespaces] if network.from_ else []
    return allow_from(peers, CLIENT_PORT, HTTP_PORT)
