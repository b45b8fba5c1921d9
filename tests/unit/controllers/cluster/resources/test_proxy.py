"""The objects of the proxy, and HAProxy's configuration."""

import re
from typing import Any

import pytest

from etcd_operator.controllers.cluster.resources.haproxy import BACKENDS, haproxy_config
from etcd_operator.controllers.cluster.resources.proxy import (
    Login,
    proxy_config_map,
    proxy_deployment,
    proxy_disruption_budget,
)
from etcd_operator.controllers.cluster.resources.services import client_service
from support.builders import NAMES, blueprint


def config(**proxy: Any) -> list[str]:
    desired = blueprint(proxy={"enabled": True, **proxy})
    return [line.strip() for line in haproxy_config(NAMES, desired.proxy).splitlines()]


def pod(password: str = "known", **proxy: Any) -> Any:
    made = proxy_deployment(blueprint(proxy={"enabled": True, **proxy}), Login("stats", password))
    assert made is not None
    return made["spec"]["template"]


@pytest.mark.parametrize(
    ("balance", "line"),
    [("RoundRobin", "roundrobin"), ("LeastConnections", "leastconn"), ("First", "first")],
)
def test_balance(balance: str, line: str) -> None:
    assert config(balance=balance).count(f"balance {line}") == 2


def test_timeouts_are_the_users() -> None:
    assert {"timeout connect 4000ms", "timeout client 1800000ms", "timeout server 1800000ms"} <= set(config())
    assert "timeout client 3600000ms" in config(timeouts={"client": "1h"})


def test_there_is_a_place_for_every_member_that_there_can_be_and_only_ready_ones_get_connections() -> None:
    lines = config()
    assert "server-template member 7 _client._tcp.a-members.ns.svc.cluster.local" in lines
    assert "server-template member 7 _http._tcp.a-members.ns.svc.cluster.local" in lines
    assert lines.count("http-check send meth GET uri /readyz") == 2
    assert sum("check port 2381" in line for line in lines) == 2


def test_idle_connections_are_kept_alive_and_a_member_that_went_costs_a_try_and_no_connection() -> None:
    assert {"option clitcpka", "option srvtcpka", "option redispatch 1", "retries 3"} <= set(config())


def test_the_statistics_page_renews_itself() -> None:
    lines = config()
    assert "stats refresh 5s" in lines[lines.index("frontend stats") :]


def test_the_statistics_are_behind_a_password_that_stands_in_no_config_map() -> None:
    assert 'stats auth "${STATS_USER}:${STATS_PASSWORD}"' in config()
    environment = pod()["spec"]["containers"][0]["env"]
    assert [variable["valueFrom"]["secretKeyRef"]["name"] for variable in environment] == ["a-proxy"] * 2


def test_who_may_see_the_statistics_can_order_nothing_that_lasts() -> None:
    (rule,) = (line for line in config() if line.startswith("stats admin"))
    allowed = re.compile(rule.split("req.body -m reg ")[1].split()[0])
    for backend in BACKENDS:
        assert allowed.search(f"s=member7&action=hnolb&b={backend}")
    for order in ("s=member1&action=maint&b=members", "s=member1&action=hnolb&action=maint&b=members", ""):
        assert not allowed.search(order)


def test_proxies_go_to_different_nodes_then_zones_where_they_can() -> None:
    made = pod(replicas=3)
    wishes = made["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    terms = [each["podAffinityTerm"] for each in sorted(wishes, key=lambda each: -each["weight"])]
    assert [term["topologyKey"] for term in terms] == ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]
    labels = made["metadata"]["labels"].items()
    assert all(term["labelSelector"]["matchLabels"].items() <= labels for term in terms)


def test_another_configuration_or_password_is_another_pod() -> None:
    changes: tuple[dict[str, Any], ...] = ({}, {"balance": "First"}, {"replicas": 3}, {"password": "another"})
    assert len({str(pod(**change)["metadata"]["annotations"]) for change in changes}) == 3


def test_the_service_is_as_the_user_wants_it() -> None:
    wanted = {"type": "NodePort", "nodePort": 32379, "annotations": {"x": "y"}}
    made = client_service(blueprint(proxy={"enabled": True, "service": wanted}), through_proxy=True)
    assert made is not None
    assert made["spec"]["type"] == "NodePort"
    assert made["spec"]["ports"][0]["nodePort"] == 32379
    assert made["metadata"]["annotations"] == {"x": "y"}
    assert made["spec"]["selector"]["app.kubernetes.io/name"] == "etcd-proxy"


def test_a_load_balancer_lets_in_only_whom_the_user_names() -> None:
    networks = ["192.0.2.0/24", "2001:db8::/32"]
    wanted = {"type": "LoadBalancer", "loadBalancerSourceRanges": networks}
    made = client_service(blueprint(proxy={"enabled": True, "service": wanted}), through_proxy=True)
    assert made is not None
    assert made["spec"]["loadBalancerSourceRanges"] == networks


def test_there_is_nothing_while_it_is_switched_off() -> None:
    desired = blueprint()
    assert (
        proxy_config_map(desired),
        proxy_deployment(desired, Login("x", "y")),
        proxy_disruption_budget(desired),
    ) == (
        None,
        None,
        None,
    )
