"""Tests for looking up the nodes and volumes of members."""

from collections.abc import Mapping
from typing import Any, cast

import pytest

from etcd_operator.clients.kube import Forbidden, Kube, Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.cluster.observe.nodes import FORBIDDEN_FOR, Places
from etcd_operator.controllers.cluster.state.observation import MOST_NAMED, Nodes, Objects, Observation, Placement
from etcd_operator.core.kube.names import Manifest
from support.builders import annotated, observation, with_pod, without

HOSTNAME = "kubernetes.io/hostname"


class Stub:
    """A fake API server. `nodes` maps each node name to the status of its Ready condition."""

    def __init__(self, nodes: Mapping[str, str], *volumes: Manifest, error: Exception | None = None) -> None:
        self.nodes: dict[str, Manifest] = {
            name: {
                "metadata": {"name": name, "labels": {HOSTNAME: name, "zone": "z"}},
                "status": {
                    "conditions": [{"type": "Ready", "status": status}],
                    "addresses": [
                        {"type": "Hostname", "address": name},
                        {"type": "InternalIP", "address": f"192.0.2.{len(name)}"},
                        {"type": "ExternalIP", "address": f"198.51.100.{len(name)}"},
                    ],
                },
            }
            for name, status in nodes.items()
        }
        self.volumes = {volume["metadata"]["name"]: volume for volume in volumes}
        self.error = error
        self.asked: list[str] = []

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        self.asked.append(f"{resource.kind} {name}")
        if self.error:
            raise self.error
        result: Mapping[str, Manifest] = self.nodes if resource.kind == "Node" else self.volumes
        return result.get(name)

    async def list(
        self,
        resource: Resource,
        namespace: str | None,
        *,
        labels: Mapping[str, str] | None = None,
        fields: str = "",
        most: int = 0,
    ) -> list[Manifest]:
        self.asked.append(f"Nodes {dict(labels or {})}{fields}")
        if self.error:
            raise self.error
        wanted = (labels or {}).items()
        result = [node for node in self.nodes.values() if wanted <= node["metadata"]["labels"].items()]
        return [node for node in result if not fields or fields == f"metadata.name={node['metadata']['name']}"][:most]


def places(stub: Stub, *, allowed: bool = True) -> Places:
    return Places(cast(Kube, stub), allowed=allowed)


def volume(*terms: Manifest, policy: str = "Delete") -> Manifest:
    spec: Manifest = {"persistentVolumeReclaimPolicy": policy}
    if terms:
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": list(terms)}}
    return {"metadata": {"name": "pv-a-1", "uid": "u"}, "spec": spec}


def tied(*values: str, key: str = HOSTNAME, operator: str = "In") -> Manifest:
    return {"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}


ILL = with_pod(observation(), "a-1", ready=False, node="n1")


async def place(stub: Stub, observed: Observation = ILL) -> Placement:
    result = await places(stub).of(observed.names, observed.objects, anew=True)
    assert set(result) == {"a-1"}
    return result["a-1"]


async def test_healthy_members_need_no_lookups() -> None:
    stub = Stub({})
    assert await places(stub).of(observation().names, observation().objects, anew=True) == {}
    assert stub.asked == []


async def test_retained_volume_is_looked_up_only_if_abandoned() -> None:
    observed, bigger = observation(), observation(members=5)
    objects = Objects(
        pods=observed.objects.pods, stateful_sets=observed.objects.stateful_sets, claims=bigger.objects.claims
    )
    assert await places(Stub({})).of(observed.names, objects, anew=True) == {}
    marked = annotated(bigger, "claims", "data-a-4", abandoned="ab/c").objects.claims
    objects = Objects(pods=observed.objects.pods, stateful_sets=observed.objects.stateful_sets, claims=marked)
    assert set(await places(Stub({})).of(observed.names, objects, anew=True)) == {"a-4"}


@pytest.mark.parametrize(
    ("ready", "home"), [("True", Nodes.READY), ("False", Nodes.NOT_READY), ("Unknown", Nodes.NOT_READY)]
)
async def test_local_volume_follows_node_readiness(ready: str, home: Nodes) -> None:
    result = await place(Stub({"n1": ready, "n2": "True"}, volume(tied("n1"))))
    assert result == Placement(volume="pv-a-1", uid="u", retained=False, home=home, homes="n1", node=home)


async def test_deleted_node_is_reported_as_gone() -> None:
    result = await place(Stub({"n2": "True"}, volume(tied("n1"), policy="Retain")))
    assert (result.home, result.node, result.retained) == (Nodes.GONE, Nodes.GONE, True)
    by_name = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
    assert (await place(Stub({"n2": "True"}, volume(by_name)))).home is Nodes.GONE
    assert (await place(Stub({"n1": "True"}, volume(by_name)))).home is Nodes.READY


async def test_one_ready_node_makes_volume_reachable() -> None:
    stub = Stub({"n1": "False", "n2": "True"}, volume(tied("n1"), tied("n2")))
    assert (await place(stub)).home is Nodes.READY
    stub = Stub({"n1": "False"}, volume(tied("n1", "n2")))
    assert (await place(stub)).home is Nodes.NOT_READY


async def test_volume_with_broad_or_no_affinity_is_reachable() -> None:
    assert (await place(Stub({}, volume()))).home is Nodes.READY
    stub = Stub({f"n{number}": "False" for number in range(9)}, volume(tied("z", key="zone")))
    assert (await place(stub)).home is Nodes.READY


@pytest.mark.parametrize(
    ("key", "home"),
    [
        ("topology.kubernetes.io/zone", Nodes.NOT_READY),
        ("topology.ebs.csi.aws.com/zone", Nodes.NOT_READY),
        ("cloud.google.com/gke-nodepool", Nodes.NOT_READY),
        (HOSTNAME, Nodes.GONE),
        ("topology.topolvm.io/node", Nodes.GONE),
        ("openebs.io/nodename", Nodes.GONE),
    ],
)
async def test_only_node_level_affinity_proves_volume_gone(key: str, home: Nodes) -> None:
    assert (await place(Stub({}, volume(tied("z", key=key))))).home is home


@pytest.mark.parametrize("term", [tied("n1", operator="NotIn"), {}, tied("n1", operator="Exists")])
async def test_unsupported_affinity_term_is_unknown(term: Manifest) -> None:
    assert (await place(Stub({}, volume(term)))).home is None


async def test_missing_volume_is_unknown() -> None:
    assert (await place(Stub({"n1": "True"}))) == Placement(node=Nodes.READY)
    observed = without(ILL, "pods", "a-1")
    assert (await place(Stub({}), observed)) == Placement()


async def test_lookups_are_cached_until_refresh() -> None:
    stub = Stub({"n1": "False"}, volume(tied("n1")))
    lookup = places(stub)
    for _ in range(3):
        await lookup.of(ILL.names, ILL.objects, anew=False)
    assert len(stub.asked) == 3
    await lookup.of(ILL.names, ILL.objects, anew=True)
    assert len(stub.asked) == 6


def refused(kind: type[Any], status: int) -> Exception:
    return cast(Exception, kind(status=status, reason="x", message="x"))


async def test_forbidden_lookup_is_not_repeated() -> None:
    stub = Stub({}, error=refused(Forbidden, 403))
    lookup = places(stub)
    assert [await lookup.of(ILL.names, ILL.objects, anew=True) for _ in range(3)] == [{}, {}, {}]
    assert len(stub.asked) == 1
    stub = Stub({})
    assert await places(stub, allowed=False).of(ILL.names, ILL.objects, anew=True) == {}
    assert stub.asked == []


async def test_lookup_is_retried_after_api_server_outage() -> None:
    stub = Stub({"n1": "True"}, error=refused(Unavailable, 503))
    lookup = places(stub)
    assert await lookup.of(ILL.names, ILL.objects, anew=True) == {}
    stub.error = None
    assert set(await lookup.of(ILL.names, ILL.objects, anew=True)) == {"a-1"}


async def test_internal_node_addresses_come_first() -> None:
    result = await places(Stub({"n1": "True", "no2": "False"})).nodes()
    assert result is not None
    assert [(item.name, item.ready) for item in result] == [("n1", True), ("no2", False)]
    assert [item.addresses for item in result] == [("192.0.2.2", "198.51.100.2"), ("192.0.2.3", "198.51.100.3")]


async def test_node_list_stops_one_past_certificate_limit() -> None:
    most = {f"n{number}": "True" for number in range(MOST_NAMED + 20)}
    result = await places(Stub(most)).nodes()
    assert result is not None
    assert len(result) == MOST_NAMED + 1


async def test_nodes_are_unknown_without_permission() -> None:
    stub = Stub({"n1": "True"}, error=refused(Forbidden, 403))
    lookup = places(stub)
    assert (await lookup.nodes(), await lookup.nodes()) == (None, None)
    assert len(stub.asked) == 1
    assert await places(Stub({"n1": "True"}), allowed=False).nodes() is None


async def test_forbidden_lookup_is_retried_after_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    stub, now = Stub({"n1": "True"}, error=refused(Forbidden, 403)), 1000.0
    lookup = places(stub)
    monkeypatch.setattr("etcd_operator.controllers.cluster.observe.nodes.monotonic", lambda: now)
    assert await lookup.nodes() is None
    stub.error = None
    now += FORBIDDEN_FOR - 1
    assert await lookup.nodes() is None
    now += 1
    assert await lookup.nodes()


async def test_node_list_is_retried_after_api_server_outage() -> None:
    stub = Stub({"n1": "True"}, error=refused(Unavailable, 503))
    lookup = places(stub)
    assert await lookup.nodes() is None
    stub.error = None
    assert await lookup.nodes()
