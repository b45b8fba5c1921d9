"""Tests for the order of updates to the watch cache, its indexes, and its size limits."""

import secrets
from typing import Any, cast

import pytest

from etcd_operator.clients.kube import cache_store
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import MAX_OBJECT_BYTES, Entry
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import CONFIGMAPS
from etcd_operator.core.kube.names import CLUSTER_LABEL, Manifest, object_labels
from support.fakes.api import Api


def config_map(version: int, *, namespace: str = "ns", value: str = "", **metadata: Any) -> Manifest:
    defaults = {"name": "c", "namespace": namespace, "labels": object_labels("a"), "resourceVersion": str(version)}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {**defaults, **metadata}, "data": {"value": value}}


def entry(version: int, **fields: Any) -> Entry:
    return Entry.of(CONFIGMAPS, config_map(version, **fields))


def synced_cache(api: Api | None = None) -> WatchCache:
    cache = WatchCache(cast(Kube, api))
    cache.expect(CONFIGMAPS, None)
    cache.set_watching(CONFIGMAPS, None, True)
    return cache


async def versions(cache: WatchCache, cluster: str = "a", namespace: str = "ns") -> list[int]:
    listed = await cache.list(CONFIGMAPS, namespace, labels={CLUSTER_LABEL: cluster})
    return [int(raw["metadata"]["resourceVersion"]) for raw in listed]


async def test_old_events_do_not_replace_an_own_write() -> None:
    cache = synced_cache()
    cache.record(CONFIGMAPS, config_map(10))
    cache.put(CONFIGMAPS, entry(8))
    cache.delete(CONFIGMAPS, ("ns", "c"), 9)
    assert await versions(cache) == [10]


async def test_late_response_does_not_bring_back_a_deleted_object() -> None:
    cache = synced_cache()
    cache.delete(CONFIGMAPS, ("ns", "c"), 10)
    cache.record(CONFIGMAPS, config_map(9))
    assert await versions(cache) == []
    cache.put(CONFIGMAPS, entry(11))
    assert await versions(cache) == [11]


async def test_list_drops_missed_deletions_and_keeps_later_writes() -> None:
    cache = synced_cache()
    cache.put(CONFIGMAPS, entry(1, name="deleted"))
    cache.begin_list(CONFIGMAPS, None)
    cache.record(CONFIGMAPS, config_map(2, name="late-during-list"))
    cache.record(CONFIGMAPS, config_map(11, name="written"))
    cache.add_page(CONFIGMAPS, None, [entry(3, name="listed")])
    cache.end_list(CONFIGMAPS, None, 10)
    cache.record(CONFIGMAPS, config_map(4, name="late-after-list"))
    cache.set_watching(CONFIGMAPS, None, True)
    assert await versions(cache) == [3, 11]


async def test_list_after_an_api_server_restore_lowers_the_versions() -> None:
    cache = synced_cache()
    cache.put(CONFIGMAPS, entry(100))
    cache.begin_list(CONFIGMAPS, None)
    cache.add_page(CONFIGMAPS, None, [entry(5)])
    cache.end_list(CONFIGMAPS, None, 10)
    cache.set_watching(CONFIGMAPS, None, True)
    assert await versions(cache) == [5]


async def test_slow_live_read_does_not_drop_an_object_that_was_created_meanwhile() -> None:
    cache = synced_cache()
    cache.put(CONFIGMAPS, entry(1))
    expected = cache.entries(CONFIGMAPS, "ns", name="c")
    cache.put(CONFIGMAPS, entry(3))
    cache.record_read(CONFIGMAPS, expected, [])
    assert await versions(cache) == [3]


async def test_index_follows_the_labels() -> None:
    cache = synced_cache()
    cache.put(CONFIGMAPS, entry(1))
    cache.put(CONFIGMAPS, entry(2, namespace="other"))
    cache.put(CONFIGMAPS, entry(3, labels=object_labels("b")))
    assert (await versions(cache), await versions(cache, "b"), await versions(cache, "a", "other")) == ([], [3], [2])
    cache.record(CONFIGMAPS, config_map(4, labels={CLUSTER_LABEL: "b"}))  # The watch will not report it again.
    assert await versions(cache, "b") == []


async def test_namespace_without_a_working_watch_is_read_live() -> None:
    api = Api()
    api.put(config_map(0, namespace="closed"))
    cache = WatchCache(cast(Kube, api))
    for namespace, is_watching in (("closed", False), ("open", True)):
        cache.expect(CONFIGMAPS, namespace)
        cache.set_watching(CONFIGMAPS, namespace, is_watching)
    await cache.wait_for_lists(3600)
    assert (await versions(cache, namespace="open"), api.reads) == ([], 0)
    assert (await versions(cache, namespace="closed"), api.reads) == ([1], 1)
    assert cache.synced_kinds() == {"ConfigMap": False}


async def test_large_object_is_read_live() -> None:
    api = Api()
    stored = api.put(config_map(0, value="x" * MAX_OBJECT_BYTES))
    cache = synced_cache(api)
    cache.record(CONFIGMAPS, stored)
    assert cache.total_bytes == 0
    assert await cache.get(CONFIGMAPS, "ns", "c") == stored


async def test_full_namespace_does_not_displace_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache_store, "MAX_NAMESPACE_BYTES", 10_000)
    cache = synced_cache()
    for number in range(1, 20):
        cache.put(CONFIGMAPS, entry(number, namespace="full", name=f"c{number}", value=secrets.token_hex(2000)))
    assert cache.total_bytes <= 10_000
    cache.put(CONFIGMAPS, entry(20))
    assert await versions(cache) == [20]
    cache.begin_list(CONFIGMAPS, None)
    assert cache.total_bytes == 0
