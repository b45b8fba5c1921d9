"""Tests for the addresses that clients outside the Kubernetes cluster use."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.access import proxy
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete
from etcd_operator.controllers.cluster.resources.services import member_services
from etcd_operator.controllers.cluster.state.external_addresses import (
    discover_external_sans,
    external_member_urls,
    external_urls,
)
from etcd_operator.controllers.cluster.state.observation import MAX_CERTIFICATE_NODES, Node, Observation
from etcd_operator.core.kube.names import POD_NAME, Manifest
from support.builders import UID, live, make_applied, make_state, observation, with_object

MEMBERS = ("a-0", "a-1", "a-2")


def nodes(*numbers: int, ready: bool = True) -> tuple[Node, ...]:
    """Build nodes n1, n2, ..., each with an internal and an external address."""
    return tuple(
        Node(name=f"n{number}", addresses=(f"192.0.2.{number}", f"198.51.100.{number}"), ready=ready)
        for number in numbers
    )


def exposed(*numbers: int, service: str = "NodePort", status: Any = None) -> Observation:
    wanted = {"enabled": True, "service": {"type": service}}
    return replace(observation(proxy=wanted, status=status), nodes=nodes(*numbers))


def with_port(observed: Observation, name: str, port: int, **more: Any) -> Observation:
    manifest: Manifest = live(
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": name, "ownerReferences": [{"kind": "EtcdCluster", "uid": UID}]},
        }
    )
    return with_object(
        observed,
        "services",
        {**manifest, "spec": {"ports": [{"name": "client", "port": 2379, "nodePort": port}]}, **more},
    )


def test_at_most_three_node_urls_are_published() -> None:
    observed = with_port(exposed(1, 2, 3, 4), "a", 32379)
    assert external_urls(observed, "https") == tuple(f"https://192.0.2.{item}:32379" for item in (1, 2, 3))


def test_published_node_is_kept_while_it_exists() -> None:
    published = {"endpoints": {"external": ["https://192.0.2.9:32379", "https://192.0.2.4:32379"]}}
    observed = with_port(exposed(1, 2, 3, 4, status=published), "a", 32379)
    assert external_urls(observed, "https") == tuple(f"https://192.0.2.{item}:32379" for item in (1, 2, 4))


def test_unready_node_is_not_newly_published() -> None:
    observed = replace(with_port(exposed(), "a", 32379), nodes=(*nodes(1, ready=False), *nodes(2)))
    assert external_urls(observed, "https") == ("https://192.0.2.2:32379",)


def test_load_balancer_urls_use_client_port() -> None:
    ingress = {
        "loadBalancer": {"ingress": [{"ip": "203.0.113.7"}, {"hostname": "lb.example.com"}, {"ip": "2001:db8::7"}]}
    }
    observed = with_port(exposed(1, service="LoadBalancer"), "a", 30000, status=ingress)
    assert external_urls(observed, "https") == (
        "https://203.0.113.7:2379",
        "https://lb.example.com:2379",
        "https://[2001:db8::7]:2379",
    )


@pytest.mark.parametrize("observed", [exposed(1), exposed(1, service="ClusterIP"), observation()])
def test_no_external_urls_without_node_port(observed: Observation) -> None:
    assert external_urls(observed, "https") == ()
    assert external_member_urls(observed, "https", MEMBERS) == {}


def with_member_node_ports(*numbers: int, **status: Any) -> Observation:
    observed = replace(observation(network={"memberExposure": "NodePort"}, status=status), nodes=nodes(*numbers))
    for index, member in enumerate(MEMBERS):
        observed = with_port(observed, f"{member}-node-port", 30000 + index)
    return observed


def test_members_are_spread_over_nodes() -> None:
    urls = external_member_urls(with_member_node_ports(1, 2), "https", MEMBERS)
    assert urls == {
        "a-0": "https://192.0.2.1:30000",
        "a-1": "https://192.0.2.2:30001",
        "a-2": "https://192.0.2.1:30002",
    }


def test_member_keeps_its_published_node() -> None:
    published = [
        {"name": "a-2", "external": "https://192.0.2.7:30002"},
        {"name": "a-0", "external": "https://192.0.2.9:30000"},
    ]
    urls = external_member_urls(with_member_node_ports(1, 2, 7, members=published), "https", ("a-0", "a-2"))
    assert urls == {"a-0": "https://192.0.2.1:30000", "a-2": "https://192.0.2.7:30002"}


def test_node_port_access_builds_one_service_per_member() -> None:
    result = member_services(make_applied(network={"memberExposure": "NodePort"}))
    assert [item["metadata"]["name"] for item in result] == [f"{member}-node-port" for member in MEMBERS]
    assert [item["spec"]["selector"][POD_NAME] for item in result] == list(MEMBERS)
    assert member_services(make_applied()) == []
    assert member_services(make_applied(cluster_id=None, network={"memberExposure": "NodePort"})) == []


def test_services_follow_the_members() -> None:
    wanted = proxy.sync_member_services(make_state(observation(network={"memberExposure": "NodePort"})))
    assert wanted
    assert {step.manifest["metadata"]["name"] for step in wanted.steps if isinstance(step, Apply)} == {
        f"{member}-node-port" for member in MEMBERS
    }


def test_service_of_removed_member_is_deleted_only_if_owned() -> None:
    observed = replace(with_port(observation(), "a-7-node-port", 30007), bound_etcd_urls=frozenset())
    gone = proxy.sync_member_services(make_state(observed))
    assert gone
    assert [(step.kind, step.name) for step in gone.steps if isinstance(step, Delete)] == [("Service", "a-7-node-port")]
    foreign = with_object(observed, "services", live({"kind": "Service", "metadata": {"name": "a-7-node-port"}}))
    assert proxy.sync_member_services(make_state(foreign)) is None


@pytest.mark.parametrize(
    ("listed", "stays"),
    [
        (None, True),
        (frozenset({"https://192.0.2.9:30007", "https://192.0.2.9:30001"}), True),
        (frozenset({"https://[2001:db8::1]:30007"}), True),
        (frozenset({"https://192.0.2.9:30008", "https://nonsense:port"}), False),
    ],
)
def test_service_is_kept_while_api_server_may_use_its_port(listed: frozenset[str] | None, stays: bool) -> None:
    observed = replace(with_port(observation(), "a-7-node-port", 30007), bound_etcd_urls=listed)
    assert (proxy.sync_member_services(make_state(observed)) is None) == stays


def test_obsolete_service_without_node_port_is_deleted() -> None:
    assert proxy.sync_member_services(make_state(with_port(observation(), "a-7-node-port", 0)))


def test_node_sans_are_kept_while_member_service_exists() -> None:
    observed = replace(with_port(observation(), "a-0-node-port", 30000), nodes=nodes(1))
    assert discover_external_sans(observed) == ("192.0.2.1", "198.51.100.1")
    assert discover_external_sans(replace(observation(), nodes=nodes(1))) == ()


# --- unknown nodes ----------------------------------------------------------------------------------------------------

PUBLISHED_STATUS = {"endpoints": {"external": [f"https://192.0.2.{each}:32379" for each in (7, 8, 9)]}}
MANY_NODES = nodes(*range(1, MAX_CERTIFICATE_NODES + 2))


def test_published_urls_are_kept_while_nodes_are_unknown() -> None:
    observed = replace(with_port(exposed(status=PUBLISHED_STATUS), "a", 32379), nodes=None)
    assert external_urls(observed, "https") == tuple(PUBLISHED_STATUS["endpoints"]["external"])
    assert external_urls(with_port(observed, "a", 32380), "https") == ()
    assert external_urls(replace(observed, nodes=()), "https") == ()


def test_member_urls_are_kept_while_nodes_are_unknown() -> None:
    published = [
        {"name": "a-0", "external": "https://192.0.2.9:30000"},
        {"name": "a-1", "external": "https://192.0.2.9:31111"},
        {"name": "a-2", "external": "https://[2001:db8::1]:30002"},
    ]
    observed = replace(with_member_node_ports(members=published), nodes=None)
    assert external_member_urls(observed, "https", MEMBERS) == {
        "a-0": "https://192.0.2.9:30000",
        "a-2": "https://[2001:db8::1]:30002",
    }
    assert external_member_urls(replace(observed, nodes=()), "https", MEMBERS) == {}


def test_large_cluster_uses_three_nodes_for_urls_and_sans() -> None:
    observed = replace(with_port(exposed(), "a", 32379), nodes=MANY_NODES)
    urls = tuple(f"https://192.0.2.{item}:32379" for item in (1, 2, 3))
    assert external_urls(observed, "https") == urls
    named = {address for node in nodes(1, 2, 3) for address in node.addresses}
    assert named <= {*discover_external_sans(observed)}
    assert "192.0.2.4" not in discover_external_sans(observed)


def test_large_cluster_keeps_published_nodes() -> None:
    published = {"endpoints": {"external": ["https://192.0.2.50:32379", "https://203.0.113.1:32379"]}}
    observed = replace(with_port(exposed(status=published), "a", 32379), nodes=MANY_NODES)
    hosts = ("192.0.2.1", "192.0.2.2", "192.0.2.50", "203.0.113.1")
    assert external_urls(observed, "https") == tuple(f"https://{host}:32379" for host in hosts)
    assert {*hosts} <= {*discover_external_sans(observed)}


def test_large_cluster_member_urls_are_covered_by_sans() -> None:
    published = [{"name": "a-1", "external": "https://203.0.113.1:30001"}]
    observed = replace(with_member_node_ports(members=published), nodes=MANY_NODES)
    urls = external_member_urls(observed, "https", MEMBERS)
    assert urls == {
        "a-0": "https://192.0.2.1:30000",
        "a-1": "https://203.0.113.1:30001",
        "a-2": "https://192.0.2.2:30002",
    }
    assert {"192.0.2.1", "203.0.113.1", "192.0.2.2"} <= {*discover_external_sans(observed)}
