"""Who may reach members and proxies."""

from dataclasses import replace
from typing import Any

from etcd_operator.controllers.backup.resources import saving_job
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.network_policies import members_policy, proxy_policy
from etcd_operator.core.kube.names import Manifest
from support.backups import seen
from support.builders import blueprint, etcd_cluster

PROMETHEUS = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}
BESIDE = {"podSelector": {"matchLabels": {"externaletcd.io/client-of": "a"}}}
NETWORK = {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}}
EVERYBODY = "everybody"


def allowed(policy: Manifest | None) -> dict[str, list[Any]]:
    """Who may reach each port."""
    assert policy is not None
    assert policy["spec"]["policyTypes"] == ["Ingress"]
    found: dict[str, list[Any]] = {}
    for rule in policy["spec"]["ingress"]:
        for port in rule["ports"]:
            found.setdefault(port["port"], []).extend(map(_name, rule["from"]) if "from" in rule else [EVERYBODY])
    return found


def _name(peer: Manifest) -> Any:
    match peer:
        case {"podSelector": {"matchLabels": {"app.kubernetes.io/name": name}}}:
            return name
        case {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "operators"}}}:
            return "operator"
    return peer


def plan(**spec: Any) -> DesiredCluster:
    return replace(blueprint(**spec), operator_namespace="operators")


def test_clients_may_come_to_members_too_as_they_are_led_there_while_no_proxy_is_ready() -> None:
    made = plan(proxy={"enabled": True})
    assert allowed(members_policy(made)) == {
        "peer": ["etcd", "operator"],
        "client": ["etcd-proxy", "operator", EVERYBODY],
        "http": ["etcd-proxy", "operator", EVERYBODY],
        "metrics": ["etcd-proxy", "operator"],
    }
    assert allowed(proxy_policy(made)) == {"client": [EVERYBODY], "http": [EVERYBODY], "stats": ["operator"]}


def test_whom_the_user_names_and_bound_api_servers_beside_the_etcd() -> None:
    made = plan(proxy={"enabled": True}, access={"from": [NETWORK], "metricsFrom": [PROMETHEUS]})
    members, proxies = allowed(members_policy(made)), allowed(proxy_policy(made))
    assert members["client"] == members["http"] == ["etcd-proxy", "operator", NETWORK, BESIDE]
    assert members["metrics"] == ["etcd-proxy", "operator", PROMETHEUS]
    assert members["peer"] == ["etcd", "operator"]
    assert proxies == {"client": [NETWORK, BESIDE], "http": [NETWORK, BESIDE], "stats": ["operator", PROMETHEUS]}


def test_none_where_none_are_wanted() -> None:
    made = plan(proxy={"enabled": True}, access={"networkPolicy": "Off"})
    assert members_policy(made) is proxy_policy(made) is None
    assert proxy_policy(plan()) is None


def test_namespaces_whose_api_servers_are_bound_need_not_be_named_twice() -> None:
    bound = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "tenant"}}}
    named = plan(proxy={"enabled": True}, access={"from": [NETWORK], "bindings": ["tenant"]})
    assert allowed(members_policy(named))["client"] == ["etcd-proxy", "operator", NETWORK, BESIDE, bound]
    assert allowed(proxy_policy(named))["client"] == [NETWORK, BESIDE, bound]
    everybody = plan(proxy={"enabled": True}, access={"bindings": ["tenant"]})
    assert allowed(proxy_policy(everybody))["client"] == [EVERYBODY]


def test_the_pods_of_backup_jobs_have_the_label_that_lets_them_in() -> None:
    assert BESIDE in allowed(members_policy(plan(access={"from": [NETWORK]})))["client"]
    pod = saving_job(seen().backup, etcd_cluster(), image="operator:1")["spec"]["template"]
    assert BESIDE["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
