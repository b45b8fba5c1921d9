"""Tests that the watches and the operator's own requests keep the cache equal to a real API server."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from etcd_operator.clients.kube.cache_store import MAX_OBJECT_BYTES
from etcd_operator.clients.kube.caching_client import CachingKube
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.decoding import OBJECT_BUDGET
from etcd_operator.clients.kube.errors import TooLarge
from etcd_operator.clients.kube.resources import CONFIGMAPS, DEPLOYMENTS, ETCDCLUSTERS, PODS, STATEFULSETS, Resource
from etcd_operator.core.budget import MIB, Budget
from etcd_operator.core.helper.pod import Purpose, agent_container, helper_pod
from etcd_operator.core.kube.names import CLUSTER_LABEL, Manifest, object_labels
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.watches import workarounds
from etcd_operator.runtime.watches.watcher import Watcher
from integration.api_server import ApiServer
from integration.faulty_proxy import FaultyProxy
from integration.running_operator import etcd_cluster
from integration.support import until


def config_map(namespace: str, name: str, value: str = "1", *, cluster: str = "a") -> Manifest:
    metadata = {"name": name, "namespace": namespace, "labels": object_labels(cluster)}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"value": value}}


class Client:
    """The operator's client and cache. `requests` has the verbs of the client's requests, without the watches'."""

    def __init__(self, connection: Connection, namespace: str) -> None:
        self.requests: list[str] = []
        self.changes: list[Key] = []
        self.kube = CachingKube(connection, observer=lambda verb, code: self.requests.append(verb))
        self._namespace = namespace

    async def values(self, cluster: str = "a") -> dict[str, str]:
        listed = await self.kube.cache.list(CONFIGMAPS, self._namespace, labels={CLUSTER_LABEL: cluster})
        return {raw["metadata"]["name"]: raw["data"]["value"] for raw in listed}

    async def wait_for(self, expected: dict[str, str]) -> None:
        async def is_current() -> bool:
            return self.kube.cache.is_synced(CONFIGMAPS, self._namespace) and await self.values() == expected

        await until(is_current, seconds=30)


@pytest.fixture
async def proxy(api_server: ApiServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[FaultyProxy]:
    async with FaultyProxy(api_server.url, api_server.tls()) as faulty:
        monkeypatch.setenv("KUBECONFIG", str(faulty.kubeconfig(tmp_path)))
        yield faulty


@asynccontextmanager
async def watching(namespace: str, *kinds: str) -> AsyncIterator[Client]:
    client = Client(await Connection.open(), namespace)
    watcher = Watcher(
        kinds, (namespace,), cache=client.kube.cache, on_change=client.changes.append, on_list=lambda: None
    )
    task = asyncio.create_task(watcher.run())
    try:
        await client.kube.cache.wait_for_lists(30)
        yield client
    finally:
        watcher.stop()
        await asyncio.wait_for(task, 30)
        await client.kube.close()


async def test_cache_follows_changes_without_requests(proxy: FaultyProxy, kube: Kube, namespace: str) -> None:
    for name in ("changed", "deleted", "unlabeled"):
        await kube.apply(config_map(namespace, name))
    async with watching(namespace) as client:
        assert await client.values() == {"changed": "1", "deleted": "1", "unlabeled": "1"}
        await kube.apply(config_map(namespace, "changed", "2"))
        await kube.apply(config_map(namespace, "new"))
        await kube.delete(CONFIGMAPS, namespace, "deleted")
        await kube.patch(CONFIGMAPS, namespace, "unlabeled", {"metadata": {"labels": None}})
        await client.wait_for({"changed": "2", "new": "1"})
        assert client.requests == []


async def test_finished_helper_is_read_after_a_cleaner_deletes_it(
    proxy: FaultyProxy, kube: Kube, namespace: str
) -> None:
    async with watching(namespace, "EtcdCluster") as client:
        cluster = await client.kube.create(etcd_cluster(namespace, "a"))
        owner = {key: cluster[key] for key in ("apiVersion", "kind")} | {"name": "a", "uid": cluster["metadata"]["uid"]}
        metadata = {"name": "p", "namespace": namespace, "labels": {CLUSTER_LABEL: "a"}, "ownerReferences": [owner]}
        container = agent_container("main", "agent", ["clean"])
        await client.kube.create(
            helper_pod(Purpose.CLEANUP, "t", metadata=metadata, spec={"nodeName": "n1"}, containers=[container])
        )
        await kube.patch(PODS, namespace, "p", {"status": {"phase": "Succeeded"}}, subresource="status")
        await kube.delete(PODS, namespace, "p")

        async def is_gone() -> bool:
            return not client.kube.cache.entries(PODS, namespace)

        await until(is_gone, seconds=30)
        assert await kube.get(PODS, namespace, "p") is None
        (pod,) = await client.kube.list(PODS, namespace, labels={CLUSTER_LABEL: "a"})
        assert (pod["status"]["phase"], pod["metadata"].get("deletionTimestamp")) == ("Succeeded", None)
        assert await client.kube.get(PODS, namespace, "p") == pod
        client.changes.clear()
        await client.kube.delete(PODS, namespace, "p")
        assert Key("EtcdCluster", namespace, "a") in client.changes
        assert await client.kube.get(PODS, namespace, "p") is None


@pytest.mark.parametrize("resource", [DEPLOYMENTS, STATEFULSETS])
async def test_workloads_of_users_are_reported_but_not_stored(
    proxy: FaultyProxy, kube: Kube, namespace: str, resource: Resource
) -> None:
    async def apply(name: str, labels: dict[str, str]) -> None:
        template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
        spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
        metadata = {"name": name, "namespace": namespace, "labels": labels}
        await kube.apply({"apiVersion": "apps/v1", "kind": resource.kind, "metadata": metadata, "spec": spec})

    await apply("listed", {})
    for name in ("own", "unlabeled"):
        await apply(name, object_labels(name))
    async with watching(namespace) as client:
        await apply("unlabeled", {})
        await apply("new", {})

        async def is_reported() -> bool:
            return {Key(resource.kind, namespace, "new"), Key("EtcdCluster", namespace, "unlabeled")} <= {
                *client.changes
            }

        await until(is_reported)
        assert await client.kube.cache.names(resource, namespace) == [(namespace, "own")]


async def test_broken_watch_is_bypassed_and_its_missed_deletion_is_found(
    proxy: FaultyProxy, kube: Kube, namespace: str
) -> None:
    await kube.apply(config_map(namespace, "deleted"))
    async with watching(namespace) as client:
        proxy.fault = lambda request: 403 if request.headers["User-Agent"].endswith("/watch") else None
        await proxy.expire_watches()

        async def is_broken() -> bool:
            return not client.kube.cache.synced_kinds()["ConfigMap"]

        await until(is_broken)
        await kube.apply(config_map(namespace, "new"))
        assert await client.values() == {"deleted": "1", "new": "1"}
        await kube.delete(CONFIGMAPS, namespace, "deleted")
        proxy.fault = lambda request: None
        await client.wait_for({"new": "1"})
        assert client.requests == ["list"]


@pytest.mark.parametrize(
    "budget", [Budget(max_bytes=MAX_OBJECT_BYTES, max_values=1000), Budget(max_bytes=4 * MIB, max_values=10)]
)
async def test_large_objects_are_listed_in_small_pages_and_not_stored(
    proxy: FaultyProxy, kube: Kube, namespace: str, monkeypatch: pytest.MonkeyPatch, budget: Budget
) -> None:
    monkeypatch.setattr(workarounds, "PAGE_BUDGET", budget)
    large = {f"large-{number}": "x" * MAX_OBJECT_BYTES for number in range(3)}
    for name, value in large.items():
        await kube.apply(config_map(namespace, name, value, cluster="b"))
    await kube.apply(config_map(namespace, "small"))
    limits: list[str] = []
    proxy.fault = lambda request: limits.append(request.query.get("limit", ""))
    async with watching(namespace) as client:
        assert "1" in limits
        assert await client.values() == {"small": "1"}
        assert client.requests == []
        assert await client.values("b") == large
        assert client.requests == ["list"]


async def test_own_requests_update_the_cache_before_the_watch(proxy: FaultyProxy, kube: Kube, namespace: str) -> None:
    client = Client(await Connection.open(), namespace)
    client.kube.cache.expect(CONFIGMAPS, None)
    client.kube.cache.set_watching(CONFIGMAPS, None, True)  # A watch that delivers nothing.
    await client.kube.create(config_map(namespace, "created"))
    await client.kube.apply(config_map(namespace, "applied"))
    await client.kube.apply(config_map(namespace, "dry-run"), dry_run=True)
    await client.kube.patch(CONFIGMAPS, namespace, "applied", {"data": {"value": "2"}})
    assert await client.values() == {"created": "1", "applied": "2"}
    await client.kube.delete(CONFIGMAPS, namespace, "created")
    assert await client.values() == {"applied": "2"}
    await kube.delete(CONFIGMAPS, namespace, "applied")
    assert await client.values() == {"applied": "2"}
    assert await client.kube.get(CONFIGMAPS, namespace, "applied") is None
    assert await client.values() == {}
    await client.kube.close()


@pytest.mark.merge
@pytest.mark.parametrize("is_listed", [True, False], ids=["list", "watch"])
async def test_hostile_resources_do_not_affect_other_objects(
    proxy: FaultyProxy, kube: Kube, namespace: str, is_listed: bool
) -> None:
    hostile_names = ("labeled", "deep", "wide")

    async def create_clusters() -> None:
        deep = json.loads("[" * 500 + "]" * 500)
        labeled = etcd_cluster(namespace, "labeled")
        labeled["metadata"]["labels"] = {f"l{number}": "" for number in range(OBJECT_BUDGET.max_values)}
        with pytest.raises(TooLarge):
            await kube.create(labeled)
        for name, content in {"deep": deep, "wide": [{}] * 100_000}.items():
            with pytest.raises(TooLarge):
                await kube.create({**etcd_cluster(namespace, name), "spec": {"podTemplate": {"spec": {"x": content}}}})
        await kube.create(etcd_cluster(namespace, "normal"))

    if is_listed:
        await create_clusters()
    async with watching(namespace, "EtcdCluster") as client:
        if not is_listed:
            await create_clusters()
        cache = client.kube.cache

        async def has_all() -> bool:
            return cache.is_synced(ETCDCLUSTERS, namespace) and len(await cache.names(ETCDCLUSTERS, namespace)) == 4

        await until(has_all, seconds=30)
        assert await cache.get(ETCDCLUSTERS, namespace, "normal")
        assert client.requests == []
        assert cache.total_bytes < 10_000
        for name in hostile_names:
            with pytest.raises(TooLarge, match=f"the object {name} "):
                await cache.get(ETCDCLUSTERS, namespace, name)
    for name in hostile_names:
        with suppress(TooLarge):
            await kube.delete(ETCDCLUSTERS, namespace, name)
