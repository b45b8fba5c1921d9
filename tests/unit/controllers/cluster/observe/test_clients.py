"""Tests for observing client Secrets and for deleting their copies when an EtcdCluster is finalized."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, cast

import pytest

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError, TooLarge, Unavailable
from etcd_operator.clients.kube.resources import SECRETS, Resource
from etcd_operator.controllers.cluster.controller.finalizer import CLEANUP_TIMEOUT_SECONDS, CopiesFinalizer
from etcd_operator.controllers.cluster.observe.clients import CLIENT_CACHE_TTL_SECONDS, ClientObserver
from etcd_operator.controllers.cluster.state.observation import NamespacedName, ObservedClientSecrets
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.clock import Clock
from support.builders import UID, etcd_cluster
from support.fakes.context import make_context

COPY_KEY: NamespacedName = ("shop", "ns.a-client-web")
FORBIDDEN = Forbidden(status=403, reason="Forbidden", message="no right to")
UNAVAILABLE = Unavailable(status=0, reason="Timeout", message="no answer")
LABELS = {n.CLIENT_CLUSTER: "a", n.CLIENT_NAMESPACE: "ns"}
ACCESS: dict[str, Manifest] = {"a-client": {}}


class Stub:
    """A fake API server. Reading an object that is stored as an error raises that error."""

    def __init__(self, **namespaces: str) -> None:
        self.now = 1000.0
        self.clock = Clock(monotonic=lambda: self.now)
        self.objects: dict[tuple[str, str | None, str], Manifest | KubeError] = {}
        self.errors: dict[str | None, KubeError] = {}
        self.requests: list[str] = []
        for name, accepts in namespaces.items():
            self.put("Namespace", None, name, labels={n.ACCEPTS_CLIENTS: accepts})

    def put(self, kind: str, namespace: str | None, name: str, **metadata: Any) -> None:
        fields = {"name": name, "namespace": namespace, "uid": f"uid-{name}", "resourceVersion": "7", **metadata}
        self.objects[kind, namespace, name] = {"kind": kind, "apiVersion": "v1", "metadata": fields, "data": {}}

    def put_copy(self, uid: str = UID) -> None:
        self.put("Secret", *COPY_KEY, labels=LABELS, annotations={n.CLIENT_UID: uid})

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        self.requests.append(f"{resource.kind} {name}")
        result = self.objects.get((resource.kind, namespace, name))
        if isinstance(result, KubeError):
            raise result
        return result

    async def list(
        self,
        resource: Resource,
        namespace: str | None,
        *,
        labels: Mapping[str, str],
        metadata_only: bool,
        keep: Callable[[Manifest], bool],
    ) -> list[Manifest]:
        assert metadata_only
        self.requests.append(f"Secrets in {namespace or 'all'}")
        if namespace in self.errors:
            raise self.errors[namespace]
        return [
            {"metadata": item["metadata"]}
            for (kind, of, _), item in self.objects.items()
            if kind == resource.kind and namespace in (None, of) and isinstance(item, dict)
            if labels.items() <= (item["metadata"].get("labels") or {}).items() and keep(item)
        ]

    async def delete(self, resource: Resource, namespace: str, name: str, *, uid: str) -> bool:
        if namespace in self.errors:
            raise self.errors[namespace]
        return self.objects.pop((resource.kind, namespace, name), None) is not None

    async def patch(self, resource: Resource, namespace: str, name: str, patch: Manifest) -> Manifest:
        result = self.objects[resource.kind, namespace, name]
        assert isinstance(result, dict)
        assert patch["metadata"].pop("resourceVersion") == result["metadata"]["resourceVersion"]
        result["metadata"] |= patch["metadata"]
        return result


def cluster(*namespaces: str, has_finalizer: bool = False, clients: bool = True) -> EtcdCluster:
    wanted = [{"name": "web", "namespaces": list(namespaces)}] if clients else []
    result = etcd_cluster(clients=wanted)
    finalizers = (n.CLIENT_COPIES_FINALIZER,) if has_finalizer else ()
    return result.model_copy(update={"metadata": result.metadata.model_copy(update={"finalizers": finalizers})})


def observer(stub: Stub, *watched: str) -> ClientObserver:
    cache = WatchCache(cast(Kube, stub))
    cache.expect(SECRETS, None)
    cache.set_watching(SECRETS, None, True)
    for (kind, _, _), item in stub.objects.items():
        if kind == SECRETS.kind and isinstance(item, dict):
            cache.put(SECRETS, Entry.of(SECRETS, item))
    context = make_context(stub, cache=cache, clock=stub.clock)
    return ClientObserver(replace(context, settings=context.settings.model_copy(update={"watch_namespaces": watched})))


def observe_clients(
    stub: Stub,
    of: EtcdCluster,
    client_observer: ClientObserver | None = None,
    *,
    refresh: bool = True,
    own: Any = ACCESS,
) -> ObservedClientSecrets:
    stub.requests.clear()
    return asyncio.run((client_observer or observer(stub)).observe(of, own, refresh=refresh))


def test_nothing_is_read_without_clients() -> None:
    assert observe_clients(stub := Stub(), cluster(clients=False)) == ObservedClientSecrets()
    assert stub.requests == []


def test_local_client_with_secret_needs_no_reads() -> None:
    observe_clients(stub := Stub(), cluster(), own={"a-client": {}, "a-client-web": {}})
    assert stub.requests == []


def test_only_unowned_secret_is_a_name_conflict() -> None:
    (stub := Stub()).put("Secret", "ns", "a-client-web")
    assert observe_clients(stub, cluster()).name_conflicts == {"a-client-web"}
    stub.put("Secret", "ns", "a-client-web", ownerReferences=[{"kind": "EtcdCluster", "uid": UID}])
    assert observe_clients(stub, cluster()).name_conflicts == frozenset()
    assert observe_clients(stub, cluster(), own={}).name_conflicts == frozenset()
    assert stub.requests == []  # Client Secrets are not issued yet.


def test_namespaces_copies_and_conflicts_are_observed() -> None:
    (stub := Stub(shop="ns", other="")).put_copy()
    observed = observe_clients(stub, cluster("shop", "other", "none", "ns"))
    assert (set(observed.namespaces), observed.namespaces["none"]) == ({"shop", "other", "none"}, None)
    assert set(observed.copies) == {COPY_KEY}
    assert "data" in observed.copies[COPY_KEY].raw
    stub.put("Secret", *COPY_KEY)
    assert set(observe_clients(stub, cluster("shop")).copies) == {COPY_KEY}
    assert "Secret ns.a-client-web" in stub.requests


@pytest.mark.parametrize("refresh", [True, False])
def test_foreign_secrets_with_the_copy_labels_are_not_read(refresh: bool) -> None:
    (stub := Stub(shop="ns")).put_copy()
    stub.put("Secret", "hostile", "forged", labels=LABELS, annotations={n.CLIENT_UID: "x" * 200_000})
    observed = observe_clients(stub, cluster("shop"), refresh=refresh)
    assert (set(observed.copies), observed.list_error) == ({COPY_KEY}, "")
    assert "Secret forged" not in stub.requests
    assert ("Secrets in all" in stub.requests) == refresh


def test_secrets_are_ignored_in_namespace_without_opt_in() -> None:
    (stub := Stub(shop="")).put("Secret", *COPY_KEY)
    assert observe_clients(stub, cluster("shop")).copies == {}


def test_copies_are_listed_while_finalizer_is_set() -> None:
    (stub := Stub()).put_copy()
    assert set(observe_clients(stub, cluster(clients=False, has_finalizer=True)).copies) == {COPY_KEY}


def test_steady_state_rereads_only_namespaces_periodically() -> None:
    (stub := Stub(shop="ns")).put_copy()
    client_observer = observer(stub)
    own: dict[str, Manifest] = {"a-client": {}, "a-client-web": {}}
    observe_clients(stub, cluster("shop"), client_observer, own=own)
    observe_clients(stub, cluster("shop"), client_observer, refresh=False, own=own)
    assert stub.requests == []
    stub.put("Namespace", None, "shop", labels={})
    stub.now += CLIENT_CACHE_TTL_SECONDS
    observed = observe_clients(stub, cluster("shop"), client_observer, refresh=False, own=own)
    assert stub.requests == ["Namespace shop"]
    namespace = observed.namespaces["shop"]
    assert namespace is not None
    assert namespace.raw == stub.objects["Namespace", None, "shop"]
    assert set(observed.copies) == {COPY_KEY}


def test_deleted_conflicting_secret_is_noticed_in_steady_state() -> None:
    (stub := Stub(shop="ns")).put("Secret", *COPY_KEY, labels={**LABELS, n.CLIENT_NAMESPACE: "other"})
    client_observer = observer(stub)
    assert observe_clients(stub, cluster("shop"), client_observer).copies
    del stub.objects["Secret", *COPY_KEY]
    stub.now += CLIENT_CACHE_TTL_SECONDS
    assert observe_clients(stub, cluster("shop"), client_observer, refresh=False).copies == {}


def test_forbidden_namespace_is_reported_without_blocking_others() -> None:
    (stub := Stub(shop="ns")).objects["Namespace", None, "far"] = FORBIDDEN
    observed = observe_clients(stub, cluster("shop", "far"))
    assert observed.read_errors == {
        "far": "no right to. Grant the operator access there, or remove the namespace from spec.clients."
    }
    assert set(observed.namespaces) == {"shop"}


def test_api_server_outage_keeps_cached_observation() -> None:
    client_observer = observer(stub := Stub(shop="ns"))
    before = observe_clients(stub, cluster("shop"), client_observer)
    stub.objects["Namespace", None, "shop"] = UNAVAILABLE
    stub.now += CLIENT_CACHE_TTL_SECONDS
    assert observe_clients(stub, cluster("shop"), client_observer, refresh=False) == before
    assert observe_clients(stub, cluster("shop")).read_errors == {
        "shop": "The API server is unavailable. The operator retries."
    }


def test_copies_are_listed_only_in_watched_namespaces() -> None:
    stub = Stub(shop="ns")
    stub.errors["shop"] = FORBIDDEN
    assert observe_clients(stub, cluster("shop"), observer(stub, "ns", "shop", "more")).list_error == "no right to"
    assert [item for item in stub.requests if item.startswith("Secrets")] == ["Secrets in shop", "Secrets in more"]


def test_unwatched_namespace_is_reported_and_not_read() -> None:
    stub = Stub(shop="ns", far="ns")
    observed = observe_clients(stub, cluster("shop", "far"), observer(stub, "ns", "shop"))
    assert list(observed.read_errors) == ["far"]
    assert "Add it to the chart's watchNamespaces value" in observed.read_errors["far"]
    assert set(observed.namespaces) == {"shop"}
    assert not [item for item in stub.requests if "far" in item]


# --- finalization -----------------------------------------------------------------------------------------------------


class Events:
    def __init__(self) -> None:
        self.messages: list[str] = []

    def emit(self, involved: Manifest, type_: str, reason: str, message: str) -> None:
        self.messages.append(f"{type_} {reason}: {message}")


def put_deleted_cluster(stub: Stub, *, finalizers: tuple[str, ...] = ("mine", n.CLIENT_COPIES_FINALIZER)) -> None:
    stub.put("EtcdCluster", "ns", "a", uid=UID, finalizers=list(finalizers), deletionTimestamp="2026-11-21T12:00:00Z")


def finalizers(stub: Stub) -> list[str]:
    raw = stub.objects["EtcdCluster", "ns", "a"]
    assert isinstance(raw, dict)
    result: list[str] = raw["metadata"]["finalizers"]
    return result


def make_finalizer(stub: Stub, events: Events) -> CopiesFinalizer:
    return CopiesFinalizer(make_context(stub, events=events, clock=stub.clock), observer(stub))


def run_finalizer(stub: Stub, cluster_finalizer: CopiesFinalizer) -> bool:
    raw = stub.objects["EtcdCluster", "ns", "a"]
    assert isinstance(raw, dict)
    return asyncio.run(cluster_finalizer.finalize({**raw, "apiVersion": API_VERSION}))


def test_finalize_deletes_copies_and_removes_finalizer() -> None:
    put_deleted_cluster(stub := Stub())
    stub.put_copy()
    assert run_finalizer(stub, make_finalizer(stub, events := Events()))
    assert ("Secret", *COPY_KEY) not in stub.objects
    assert finalizers(stub) == ["mine"]
    assert events.messages == []


def test_flood_of_labeled_secrets_does_not_delay_finalize() -> None:
    put_deleted_cluster(stub := Stub())
    stub.put_copy()
    stub.errors[None] = TooLarge("the list of secrets is too large to read", request="GET /")
    assert run_finalizer(stub, make_finalizer(stub, events := Events()))
    assert ("Secret", *COPY_KEY) not in stub.objects
    assert events.messages == []


def test_finalize_keeps_copy_of_another_cluster() -> None:
    put_deleted_cluster(stub := Stub())
    stub.put_copy(uid="uid-of-another")
    assert run_finalizer(stub, make_finalizer(stub, Events()))
    assert ("Secret", *COPY_KEY) in stub.objects
    assert finalizers(stub) == ["mine"]


def test_finalize_requires_finalizer() -> None:
    put_deleted_cluster(stub := Stub(), finalizers=("mine",))
    stub.put_copy()
    assert run_finalizer(stub, make_finalizer(stub, Events()))
    assert ("Secret", *COPY_KEY) in stub.objects


@pytest.mark.parametrize(("place", "error"), [("shop", FORBIDDEN), ("shop", UNAVAILABLE), (None, FORBIDDEN)])
def test_undeletable_copy_delays_finalize_for_a_minute_then_warns(place: str | None, error: KubeError) -> None:
    put_deleted_cluster(stub := Stub())
    stub.put_copy()
    stub.errors[place] = error
    cluster_finalizer = make_finalizer(stub, events := Events())
    assert not run_finalizer(stub, cluster_finalizer)
    stub.now += CLEANUP_TIMEOUT_SECONDS - 1
    assert not run_finalizer(stub, cluster_finalizer)
    assert n.CLIENT_COPIES_FINALIZER in finalizers(stub)
    assert events.messages == []
    stub.now += 1
    assert run_finalizer(stub, cluster_finalizer)
    assert finalizers(stub) == ["mine"]
    (message,) = events.messages
    assert message.startswith("Warning ClientSecretCleanupFailed: ")
    assert error.message in message
