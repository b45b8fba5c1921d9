"""Tests for the proxy's objects and HAProxy configuration."""

import re
from typing import Any

import pytest

from etcd_operator.controllers.cluster.resources import haproxy
from etcd_operator.controllers.cluster.resources.haproxy import BACKENDS, haproxy_config
from etcd_operator.controllers.cluster.resources.proxy import (
    Login,
    proxy_config_map,
    proxy_deployment,
    proxy_disruption_budget,
)
from etcd_operator.controllers.cluster.resources.services import client_service
from support.builders import NAMES, make_applied


def config() -> list[str]:
    return [line.strip() for line in haproxy_config(NAMES).splitlines()]


def pod(password: str = "known", **proxy: Any) -> Any:
    manifest = proxy_deployment(make_applied(proxy={"enabled": True, **proxy}), Login("stats", password))
    assert manifest is not None
    return manifest["spec"]["template"]


def test_only_the_stats_page_has_an_inactivity_timeout() -> None:
    lines = config()
    timeouts = {line.split()[1] for line in lines[: lines.index("frontend stats")] if line.startswith("timeout ")}
    assert timeouts == {"connect", "check", "client-fin", "server-fin", "resolve", "retry"}


def test_every_listener_limits_unacknowledged_data() -> None:
    sockets = [line for line in config() if line.startswith("bind ") and "abns@" not in line]
    assert len(sockets) == 15
    assert all("tcp-ut 120s" in line for line in sockets)


def test_backends_have_seven_slots_with_readiness_checks() -> None:
    lines = config()
    assert "server-template member 7 _client._tcp.a-members.ns.svc.cluster.local" in lines
    assert "server-template member 7 _http._tcp.a-members.ns.svc.cluster.local" in lines
    assert lines.count("http-check send meth GET uri /readyz") == 2
    assert sum(line.startswith('tcp-check send "GET /readyz ') for line in lines) == 2
    assert sum("check port 2381" in line for line in lines) == 4


def test_keepalive_and_redispatch_are_enabled() -> None:
    assert {"option clitcpka", "option srvtcpka", "option redispatch 1", "retries 3"} <= set(config())


def test_stats_page_refreshes_automatically() -> None:
    lines = config()
    assert "stats refresh 5s" in lines[lines.index("frontend stats") :]


def test_stats_credentials_come_from_secret() -> None:
    assert 'stats auth "${STATS_USER}:${STATS_PASSWORD}"' in config()
    environment = pod()["spec"]["containers"][0]["env"]
    credentials = [variable for variable in environment if variable["name"].startswith("STATS_")]
    assert [variable["valueFrom"]["secretKeyRef"]["name"] for variable in credentials] == ["a-proxy"] * 2


def test_stats_admin_allows_only_temporary_drain() -> None:
    (rule,) = (line for line in config() if line.startswith("stats admin"))
    allowed = re.compile(rule.split("req.body -m reg ")[1].split()[0])
    for backend in BACKENDS:
        assert allowed.search(f"s=member7&action=hnolb&b={backend}")
        assert allowed.search(f"s=member7&action=shutdown&b={backend}")
    for order in ("s=member1&action=maint&b=members", "s=member1&action=hnolb&action=maint&b=members", ""):
        assert not allowed.search(order)


def test_proxies_prefer_separate_nodes_then_zones() -> None:
    new_pod = pod(replicas=3)
    preferences = new_pod["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    terms = [item["podAffinityTerm"] for item in sorted(preferences, key=lambda item: -item["weight"])]
    assert [term["topologyKey"] for term in terms] == ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]
    labels = new_pod["metadata"]["labels"].items()
    assert all(term["labelSelector"]["matchLabels"].items() <= labels for term in terms)


def test_config_or_password_change_updates_pod_template(monkeypatch: pytest.MonkeyPatch) -> None:
    original = pod()["metadata"]["annotations"]
    assert pod(replicas=3)["metadata"]["annotations"] == original
    assert pod(password="another")["metadata"]["annotations"] != original
    monkeypatch.setattr(haproxy, "KEEPALIVE_SECONDS", 1)
    assert pod()["metadata"]["annotations"] != original


def test_service_matches_spec() -> None:
    wanted = {"type": "NodePort", "nodePort": 32379, "annotations": {"x": "y"}}
    manifest = client_service(make_applied(proxy={"enabled": True, "service": wanted}), through_proxy=True)
    assert manifest is not None
    assert manifest["spec"]["type"] == "NodePort"
    assert manifest["spec"]["ports"][0]["nodePort"] == 32379
    assert manifest["metadata"]["annotations"] == {"x": "y"}
    assert manifest["spec"]["selector"]["app.kubernetes.io/name"] == "etcd-proxy"


def test_load_balancer_source_ranges_are_applied() -> None:
    networks = ["192.0.2.0/24", "2001:db8::/32"]
    wanted = {"type": "LoadBalancer", "loadBalancerSourceRanges": networks}
    manifest = client_service(make_applied(proxy={"enabled": True, "service": wanted}), through_proxy=True)
    assert manifest is not None
    assert manifest["spec"]["loadBalancerSourceRanges"] == networks


def test_load_balancer_class_is_applied() -> None:
    wanted = {"type": "LoadBalancer", "loadBalancerClass": "example.com/internal"}
    manifest = client_service(make_applied(proxy={"enabled": True, "service": wanted}))
    assert manifest is not None
    assert manifest["spec"].get("loadBalancerClass") == "example.com/internal"


@pytest.mark.parametrize("has_proxy", [True, False])
def test_traffic_distribution_is_applied_with_and_without_the_proxy(has_proxy: bool) -> None:
    proxy = {"enabled": has_proxy, "service": {"trafficDistribution": "PreferSameZone"}}
    manifest = client_service(make_applied(proxy=proxy), through_proxy=has_proxy)
    assert manifest is not None
    assert manifest["spec"].get("trafficDistribution") == "PreferSameZone"


def test_disabled_proxy_has_no_objects() -> None:
    applied = make_applied()
    assert (
        proxy_config_map(applied),
        proxy_deployment(applied, Login("x", "y")),
        proxy_disruption_budget(applied),
    ) == (
        None,
        None,
        None,
    )
