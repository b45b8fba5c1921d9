"""Tests for observing client Secrets and for deleting their copies when an EtcdCluster is finalized."""

import asyncio
from collections.abc import Mapping
from typing import Any, cast

import pytest

from etcd_operator.api import EtcdCluster
from etcd_operator.clients.kube import EventRecorder, Forbidden, Kube, KubeError, Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.cluster.controller import finalizer
from etcd_operator.controllers.cluster.controller.finalizer import PATIENCE, Farewell
from etcd_operator.controllers.cluster.observe import clients as client_observe
from etcd_operator.controllers.cluster.observe.clients import FRESH, ClientObserver
from etcd_operator.controllers.cluster.state.observation import DeliveryRefusal, Elsewhere, NamespacedName
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import NOW, UID, etcd_cluster

SPOT: NamespacedName = ("shop", "ns.a-client-web")
FORBIDDEN = Forbidden(status=403, reason="Forbidden", message="no right to")
AWAY = Unavailable(status=0, reason="Timeout", message="no answer")
LABELS = {n.CLIENT_CLUSTER: "a", n.CLIENT_NAMESPACE: "ns"}
ACCESS: dict[str, Manifest] = {"a-client": {}}


class Stub:
    """A fake API server. Reading an object that is stored as an error raises that error."""

    def __init__(self, **namespaces: str) -> None:
        self.objects: dict[tuple[str, str | None, str], Manifest | KubeError] = {}
        self.errors: dict[str | None, KubeError] = {}
        self.asked: list[str] = []
        for name, accepts in namespaces.items():
            self.put("Namespace", None, name, labels={n.ACCEPTS_CLIENTS: accepts})

    def put(self, kind: str, namespace: str | None, name: str, **metadata: Any) -> None:
        fields = {"name": name, "namespace": namespace, "uid": f"uid-{name}", "resourceVersion": "7", **metadata}
        self.objects[kind, namespace, name] = {"kind": kind, "apiVersion": "v1", "metadata": fields}

    def put_copy(self, uid: str = UID) -> None:
        self.put("Secret", *SPOT, labels=LABELS, annotations={n.CLIENT_UID: uid})

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        self.asked.append(f"{resource.kind} {name}")
        result = self.objects.get((resource.kind, namespace, name))
        if isinstance(result, KubeError):
            raise result
        return result

    async def list(self, resource: Resource, namespace: str | None, *, labels: Mapping[str, str]) -> list[Manifest]:
        self.asked.append(f"Secrets in {namespace or 'all'}")
        if namespace in self.errors:
            raise self.errors[namespace]
        return [
            item
            for (kind, of, _), item in self.objects.items()
            if kind == resource.kind and namespace in (None, of) and isinstance(item, dict)
            if labels.items() <= (item["metadata"].get("labels") or {}).items()
        ]

    async def delete(self, resource: Resource, namespace: str, name: str, *, uid: str) -> bool:
        if namespace in self.errors:
            raise self.errors[namespace]
        return self.objects.pop((resource.kind, namespace, name), None) is not None

    async def patch(self, resource: Resource, namespace: str, name: str, patch: Manifest, *, kind: str) -> Manifest:
        result = self.objects[resource.kind, namespace, name]
        assert isinstance(result, dict)
        assert patch["metadata"].pop("resourceVersion") == result["metadata"]["resourceVersion"]
        result["metadata"] |= patch["metadata"]
        return result


class Clock:
    """A monotonic clock that the test advances."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1000.0
        for module in (client_observe, finalizer):
            monkeypatch.setattr(module, "monotonic", lambda: self.now)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    return Clock(monkeypatch)


def cluster(*namespaces: str, held: bool = False, clients: bool = True) -> EtcdCluster:
    wanted = [{"name": "web", "namespaces": list(namespaces)}] if clients else []
    result = etcd_cluster(clients=wanted)
    finalizers = (n.CLIENTS_ELSEWHERE,) if held else ()
    return result.model_copy(update={"metadata": result.metadata.model_copy(update={"finalizers": finalizers})})


def observer(stub: Stub, *watched: str) -> ClientObserver:
    return ClientObserver(cast(Kube, stub), namespaces=watched)


def look(
    stub: Stub, of: EtcdCluster, client_observer: ClientObserver | None = None, *, anew: bool = True, own: Any = ACCESS
) -> Elsewhere:
    stub.asked.clear()
    return asyncio.run((client_observer or observer(stub)).elsewhere(of, own, anew=anew))


def test_nothing_is_read_without_clients() -> None:
    assert look(stub := Stub(), cluster(clients=False)) == Elsewhere()
    assert stub.asked == []


def test_local_client_with_secret_needs_no_reads() -> None:
    look(stub := Stub(), cluster(), own={"a-client": {}, "a-client-web": {}})
    assert stub.asked == []


def test_only_unowned_secret_is_a_name_conflict() -> None:
    (stub := Stub()).put("Secret", "ns", "a-client-web")
    assert look(stub, cluster()).taken == {"a-client-web"}
    stub.put("Secret", "ns", "a-client-web", ownerReferences=[{"kind": "EtcdCluster", "uid": UID}])
    assert look(stub, cluster()).taken == frozenset()
    assert look(stub, cluster(), own={}).taken == frozenset()
    assert stub.asked == []  # Client Secrets are not issued yet.


def test_namespaces_copies_and_conflicts_are_observed() -> None:
    (stub := Stub(shop="ns", other="")).put_copy()
    observed = look(stub, cluster("shop", "other", "none", "ns"))
    assert (set(observed.namespaces), observed.namespaces["none"]) == ({"shop", "other", "none"}, None)
    assert set(observed.copies) == {SPOT}
    assert "Secret ns.a-client-web" not in stub.asked
    stub.put("Secret", *SPOT)
    assert set(look(stub, cluster("shop")).copies) == {SPOT}
    assert "Secret ns.a-client-web" in stub.asked


def test_secrets_are_ignored_in_namespace_without_opt_in() -> None:
    (stub := Stub(shop="")).put("Secret", *SPOT)
    assert look(stub, cluster("shop")).copies == {}


def test_copies_are_listed_while_finalizer_is_set() -> None:
    (stub := Stub()).put_copy()
    assert set(look(stub, cluster(clients=False, held=True)).copies) == {SPOT}


def test_steady_state_rereads_only_namespaces_periodically(clock: Clock) -> None:
    (stub := Stub(shop="ns")).put_copy()
    client_observer = observer(stub)
    own: dict[str, Manifest] = {"a-client": {}, "a-client-web": {}}
    look(stub, cluster("shop"), client_observer, own=own)
    look(stub, cluster("shop"), client_observer, anew=False, own=own)
    assert stub.asked == []
    stub.put("Namespace", None, "shop", labels={})
    clock.now += FRESH
    observed = look(stub, cluster("shop"), client_observer, anew=False, own=own)
    assert stub.asked == ["Namespace shop"]
    assert observed.namespaces["shop"] == stub.objects["Namespace", None, "shop"]
    assert set(observed.copies) == {SPOT}


def test_deleted_conflicting_secret_is_noticed_in_steady_state(clock: Clock) -> None:
    (stub := Stub(shop="ns")).put("Secret", *SPOT, labels={**LABELS, n.CLIENT_NAMESPACE: "other"})
    client_observer = observer(stub)
    assert look(stub, cluster("shop"), client_observer).copies
    del stub.objects["Secret", *SPOT]
    clock.now += FRESH
    assert look(stub, cluster("shop"), client_observer, anew=False).copies == {}


def test_forbidden_namespace_is_reported_without_blocking_others() -> None:
    (stub := Stub(shop="ns")).objects["Namespace", None, "far"] = FORBIDDEN
    observed = look(stub, cluster("shop", "far"))
    assert observed.unreadable == {"far": "no right to"}
    assert set(observed.namespaces) == {"shop"}


def test_api_server_outage_keeps_cached_observation(clock: Clock) -> None:
    client_observer = observer(stub := Stub(shop="ns"))
    before = look(stub, cluster("shop"), client_observer)
    stub.objects["Namespace", None, "shop"] = AWAY
    clock.now += FRESH
    assert look(stub, cluster("shop"), client_observer, anew=False) == before
    assert look(stub, cluster("shop")).unreadable == {"shop": "the API server does not answer"}


def test_copies_are_listed_only_in_watched_namespaces() -> None:
    stub = Stub(shop="ns")
    stub.errors["shop"] = FORBIDDEN
    assert look(stub, cluster("shop"), observer(stub, "ns", "shop", "more")).unlisted == "no right to"
    assert [item for item in stub.asked if item.startswith("Secrets")] == ["Secrets in shop", "Secrets in more"]


def test_unwatched_namespace_is_reported_and_not_read() -> None:
    stub = Stub(shop="ns", far="ns")
    observed = look(stub, cluster("shop", "far"), observer(stub, "ns", "shop"))
    assert observed.unreadable == {"far": "its WATCH_NAMESPACES does not name it"}
    assert set(observed.namespaces) == {"shop"}
    assert not [item for item in stub.asked if "far" in item]


def test_rejections_are_dropped_for_copies_no_longer_requested() -> None:
    client_observer = observer(stub := Stub(shop="ns"))
    refusal = DeliveryRefusal(message="no", again_at=NOW)
    client_observer.refusals("ns", "a")[SPOT] = refusal
    assert look(stub, cluster("shop"), client_observer).refusals == {SPOT: refusal}
    assert look(stub, cluster(), client_observer).refusals == {}


# --- finalization -----------------------------------------------------------------------------------------------------


class Events:
    def __init__(self) -> None:
        self.told: list[str] = []

    def emit(self, involved: Manifest, type_: str, reason: str, message: str) -> None:
        self.told.append(f"{type_} {reason}: {message}")


def deleted(stub: Stub, *, going: bool = True, finalizers: tuple[str, ...] = ("mine", n.CLIENTS_ELSEWHERE)) -> None:
    at = {"deletionTimestamp": "2026-11-21T12:00:00Z"} if going else {}
    stub.put("EtcdCluster", "ns", "a", uid=UID, finalizers=list(finalizers), **at)


def finalizers(stub: Stub) -> list[str]:
    raw = stub.objects["EtcdCluster", "ns", "a"]
    assert isinstance(raw, dict)
    result: list[str] = raw["metadata"]["finalizers"]
    return result


def farewell(stub: Stub, events: Events) -> Farewell:
    return Farewell(cast(Kube, stub), cast(EventRecorder, events), observer(stub))


def said(cluster_finalizer: Farewell) -> bool:
    return asyncio.run(cluster_finalizer.said("ns", "a"))


def test_finalize_deletes_copies_and_removes_finalizer() -> None:
    deleted(stub := Stub())
    stub.put_copy()
    assert said(farewell(stub, events := Events()))
    assert ("Secret", *SPOT) not in stub.objects
    assert finalizers(stub) == ["mine"]
    assert events.told == []


def test_finalize_keeps_copy_of_another_cluster() -> None:
    deleted(stub := Stub())
    stub.put_copy(uid="uid-of-another")
    assert said(farewell(stub, Events()))
    assert ("Secret", *SPOT) in stub.objects
    assert finalizers(stub) == ["mine"]


@pytest.mark.parametrize("state", [{"going": False}, {"finalizers": ("mine",)}])
def test_finalize_requires_deletion_timestamp_and_finalizer(state: dict[str, Any]) -> None:
    deleted(stub := Stub(), **state)
    stub.put_copy()
    assert said(farewell(stub, Events()))
    assert ("Secret", *SPOT) in stub.objects
    assert said(farewell(Stub(), Events()))


@pytest.mark.parametrize(("place", "error"), [("shop", FORBIDDEN), ("shop", AWAY), (None, FORBIDDEN)])
def test_undeletable_copy_delays_finalize_for_a_minute_then_warns(
    clock: Clock, place: str | None, error: KubeError
) -> None:
    deleted(stub := Stub())
    stub.put_copy()
    stub.errors[place] = error
    cluster_finalizer = farewell(stub, events := Events())
    assert not said(cluster_finalizer)
    clock.now += PATIENCE - 1
    assert not said(cluster_finalizer)
    assert n.CLIENTS_ELSEWHERE in finalizers(stub)
    assert events.told == []
    clock.now += 1
    assert said(cluster_finalizer)
    assert finalizers(stub) == ["mine"]
    (message,) = events.told
    assert message.startswith("Warning ClientSecretsLeft: ")
    assert error.message in message
