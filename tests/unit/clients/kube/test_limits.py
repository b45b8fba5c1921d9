"""Tests for the budgets of responses from the host cluster and from a server that a user chose."""

import asyncio
import gzip
import json
import threading
from dataclasses import replace
from typing import Any, cast

import pytest
from aiohttp import web

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.clients.kube import client, decoding
from etcd_operator.clients.kube.bindings import find_bindings
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry
from etcd_operator.clients.kube.client import MAX_RESPONSE_BYTES, MAX_UNTRUSTED_ITEMS, UNTRUSTED_BUDGET
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.decoding import OBJECT_BUDGET, check_event, check_object
from etcd_operator.clients.kube.errors import MAX_ERROR_MESSAGE_CHARS, KubeError, TooLarge, Unavailable
from etcd_operator.clients.kube.kubeconfig import KUBECONFIG_BUDGET, KubeconfigError
from etcd_operator.clients.kube.lists import LIST_BUDGET
from etcd_operator.clients.kube.resources import APISERVERBINDINGS, CONFIGMAPS, ETCDCLUSTERS, NODES, PODS
from etcd_operator.clients.kube.warning_events import MAX_EVENTS_READ, MAX_WARNINGS, list_warnings
from etcd_operator.core.kube.names import CLUSTER_LABEL, proxy_selector
from etcd_operator.core.kube.views import KubeObject
from support.memory import allocates_at_most
from unit.clients.kube import scripted_api
from unit.clients.kube.kubeconfigs import CERTIFICATE, encoded, kubeconfig
from unit.clients.kube.scripted_api import Answer, Script, ok, pod, refuse, text

api = scripted_api.api

MANY_OBJECTS = f"[{'{},' * 399_999}{{}}]"
DEEP_LIST = "[" * 9000 + "]" * 9000


def cluster(spec: str, metadata: str = '"name":"a"') -> str:
    return f'{{"apiVersion":"{API_VERSION}","kind":"EtcdCluster","metadata":{{{metadata}}},"spec":{spec}}}'


def paged(items: list[str]) -> Answer:
    """Serve a list in pages, as the API server does."""

    async def answer(request: web.Request) -> web.Response:
        start = int(request.query.get("continue", 0))
        end = start + int(request.query["limit"])
        token = end if end < len(items) else ""
        return web.Response(text=f'{{"items":[{",".join(items[start:end])}],"metadata":{{"continue":"{token}"}}}}')

    return answer


def stream(chunk: bytes, status: int = 200, delay: float = 0.0) -> Answer:
    async def answer(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(status=status)
        await response.prepare(request)
        while True:
            await response.write(chunk)
            await asyncio.sleep(delay)

    return answer


# A server that a user chose


@pytest.mark.parametrize(
    ("largest", "too_large"),
    [
        (b"{}".ljust(UNTRUSTED_BUDGET.max_bytes), b"{}".ljust(UNTRUSTED_BUDGET.max_bytes + 1)),
        (json.dumps({"a": [[0]] * 9999 + [0]}), json.dumps({"a": [[0]] * 10_000})),
        (f'{{"a":{"[" * 63}{"]" * 63}}}', f'{{"a":{"[" * 64}{"]" * 64}}}'),
    ],
    ids=["bytes", "values", "depth"],
)
async def test_untrusted_object_limits(api: Any, largest: bytes | str, too_large: bytes | str) -> None:
    async with api(Script(text(largest), text(too_large)), untrusted=True) as kube:
        with allocates_at_most(4):
            assert await kube.get(PODS, "ns", "a") == json.loads(largest)
            with pytest.raises(TooLarge):
                await kube.get(PODS, "ns", "a")


@pytest.mark.parametrize("status", [200, 500])
async def test_endless_untrusted_response_is_not_buffered(api: Any, status: int) -> None:
    script = Script(stream(b"{}," * 10_000, status))
    async with api(script, untrusted=True) as kube:
        with allocates_at_most(3), pytest.raises(TooLarge, match="larger than 512 KiB"):
            await kube.list(NODES, None)
    assert len(script.requests) == 1


async def test_untrusted_list_item_limit(api: Any) -> None:
    script = Script(paged(["{}"] * MAX_UNTRUSTED_ITEMS), paged(["{}"] * (MAX_UNTRUSTED_ITEMS + 1)))
    async with api(script, untrusted=True) as kube:
        assert len(await kube.list(NODES, None)) == MAX_UNTRUSTED_ITEMS
        with pytest.raises(TooLarge, match="more than 100 items"):
            await kube.list(NODES, None)


@pytest.mark.parametrize(
    "items", [[{"a": "x" * 200_000}], [{"a": [0] * 8000}], [{}] * 40], ids=["bytes", "values", "items"]
)
async def test_untrusted_budget_covers_all_pages(api: Any, items: list[Any]) -> None:
    script = Script(ok({"metadata": {"continue": "more"}, "items": items}))
    async with api(script, untrusted=True) as kube:
        with pytest.raises(TooLarge):
            await kube.list(NODES, None)
    assert len(script.requests) == 3


async def test_untrusted_response_is_not_decompressed(api: Any) -> None:
    bomb = gzip.compress(b"{}".ljust(32 * 1024**2), 1)
    script = Script(text(bomb, 200, **{"Content-Encoding": "gzip"}))
    async with api(script, untrusted=True, retry_delays=()) as kube:
        with allocates_at_most(3), pytest.raises(KubeError):
            await kube.get(PODS, "ns", "a")
    assert script.headers[0]["Accept-Encoding"] == "identity"


async def test_timeout_covers_a_slow_body(api: Any) -> None:
    async with api(Script(stream(b" ", delay=0.01)), untrusted=True, retry_delays=(), timeout=0.2) as kube:
        with pytest.raises(Unavailable, match="timed out"):
            await kube.get(PODS, "ns", "a")


@pytest.mark.parametrize("headers", [{"A": "x" * 9000}, {f"A{n}": "x" for n in range(200)}], ids=["size", "count"])
async def test_oversized_headers_are_rejected(api: Any, headers: dict[str, str]) -> None:
    async with api(Script(text("{}", 200, **headers)), untrusted=True, retry_delays=()) as kube:
        with pytest.raises(Unavailable):
            await kube.get(PODS, "ns", "a")


async def test_error_text_is_truncated(api: Any) -> None:
    async with api(Script(refuse(403, "y" * 100_000, message="x" * 100_000)), untrusted=True) as kube:
        with pytest.raises(KubeError) as raised:
            await kube.get(PODS, "ns", "a")
    assert len(str(raised.value)) < MAX_ERROR_MESSAGE_CHARS + 200


async def test_kubeconfig_size_limit() -> None:
    await Connection.from_kubeconfig(kubeconfig().ljust(KUBECONFIG_BUDGET.max_bytes), origin="a test").close()
    with pytest.raises(KubeconfigError, match="larger than 64 KiB"):
        Connection.from_kubeconfig(kubeconfig().ljust(KUBECONFIG_BUDGET.max_bytes + 1), origin="a test")


def test_kubeconfig_with_a_huge_key_is_rejected() -> None:
    with pytest.raises(KubeconfigError, match="key is too large"):
        Connection.from_kubeconfig(
            kubeconfig(user={**CERTIFICATE, "client-key-data": encoded(b"x" * 20_000)}), origin="a test"
        )


# The host cluster


async def test_host_redirect_is_not_followed(api: Any) -> None:
    script = Script(text("", 307, Location="/elsewhere"), ok(pod()))
    async with api(script) as kube:
        with pytest.raises(KubeError, match="307"):
            await kube.get(PODS, "ns", "a")
    assert len(script.requests) == 1


async def test_compressed_host_response_is_limited_after_decompression(api: Any) -> None:
    bomb = gzip.compress(b"{}".ljust(16 * MAX_RESPONSE_BYTES), 1)
    async with api(Script(text(bomb, 200, **{"Content-Encoding": "gzip"}))) as kube:
        with allocates_at_most(20), pytest.raises(TooLarge, match="larger than 4 MiB"):
            await kube.get(PODS, "ns", "a")


@pytest.mark.parametrize("content", [MANY_OBJECTS, DEEP_LIST], ids=["many objects", "deep"])
def test_oversized_object_is_not_parsed(content: str) -> None:
    raw = cluster(f'{{"members":5,"podTemplate":{{"spec":{{"x":{content}}}}}}}', '"name":"a"').encode()
    with allocates_at_most(12):
        checked = check_object(raw)
        assert checked.parse() == {"metadata": {"name": "a", "labels": {}}, TOO_LARGE: True}
    assert checked.problem


def test_oversized_object_in_a_watch_keeps_its_identity() -> None:
    labels = {**{f"l{n}": "" for n in range(30_000)}, CLUSTER_LABEL: "a"}
    event = json.loads(check_event(json.dumps({"type": "ADDED", "object": pod(labels=labels)}).encode()))
    metadata = {"name": "a", "namespace": "ns", "labels": {CLUSTER_LABEL: "a"}}
    assert event == {"type": "ADDED", "object": {"metadata": metadata, TOO_LARGE: True}}


async def test_host_object_limit(api: Any) -> None:
    largest = {**pod(), "data": [0] * (OBJECT_BUDGET.max_values - 6)}
    too_large = {**pod(), "data": [0] * (OBJECT_BUDGET.max_values - 5)}
    async with api(Script(ok(largest), ok(too_large), ok({"items": [pod("b"), too_large]}))) as kube:
        assert await kube.get(PODS, "ns", "a") == largest
        with pytest.raises(TooLarge, match="the object a has more than 20000 values"):
            await kube.get(PODS, "ns", "a")
        with pytest.raises(TooLarge, match="the object a "):  # A list must not omit it.
            await kube.list(PODS, "ns")


async def test_large_page_is_requested_again_with_fewer_items(api: Any) -> None:
    items = [json.dumps({"metadata": {"name": str(n)}, "data": "x" * 60_000}) for n in range(100)]
    async with api(Script(paged(items))) as kube:
        listed = await kube.list(CONFIGMAPS, "ns")
        assert [item["metadata"]["name"] for item in listed] == [str(n) for n in range(100)]
        assert len(await kube.list(CONFIGMAPS, "ns", limit=90)) == 90


async def test_host_list_limit(api: Any) -> None:
    items = [json.dumps({"data": [0] * 999})] * (LIST_BUDGET.max_values // 1000)
    async with api(Script(paged(items), paged([*items, "{}"]))) as kube:
        assert len(await kube.list(CONFIGMAPS, "ns")) == len(items)
        with pytest.raises(TooLarge, match="the list of configmaps has more than 100000 values"):
            await kube.list(CONFIGMAPS, "ns")


async def test_large_response_is_checked_outside_the_event_loop(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    threads = []

    def check(content: bytes) -> decoding.CheckedObject:
        threads.append(threading.current_thread())
        return check_object(content)

    monkeypatch.setattr(client, "check_object", check)
    async with api(Script(text(cluster(f'{{"podTemplate":{{"spec":{{"x":{MANY_OBJECTS}}}}}}}')))) as kube:
        with pytest.raises(TooLarge):
            await kube.get(ETCDCLUSTERS, "ns", "a")
    assert threads
    assert threading.current_thread() not in threads


async def test_warning_events_are_limited(api: Any) -> None:
    event = {"lastTimestamp": "2026-11-21T09:00:00Z", "reason": "Failed", "message": "x" * 2000}
    many = paged([json.dumps(event)] * (10 * MAX_EVENTS_READ))
    script = Script(many, ok({"items": [{**event, "metadata": {"labels": [0] * 30_000}}]}))
    async with api(script) as kube:
        warnings = await list_warnings(kube, "ns", KubeObject(pod(uid="u")), None)
        assert [len(warning.message) for warning in warnings] == [1024] * MAX_WARNINGS
        assert len(script.requests) == 1
        assert await list_warnings(kube, "ns", KubeObject(pod(uid="u")), None) == []


def config_map(namespace: str, number: int, values: int) -> dict[str, Any]:
    metadata = {"namespace": namespace, "name": f"c{number}", "resourceVersion": "1"}
    return {"metadata": metadata, "data": [{}] * (values // 2)}


@pytest.mark.parametrize(("count", "values"), [(1, 30_000), (6, 19_000)], ids=["large object", "many objects"])
async def test_one_namespace_cannot_fail_a_list_of_all_namespaces(api: Any, count: int, values: int) -> None:
    hostile = [config_map("b", number, values) for number in range(count)]
    items = [config_map("a", 0, 10), *hostile, config_map("b", 99, 10), config_map("c", 0, 10)]
    omitted: set[str] = set()
    async with api(Script(ok({"items": items}))) as kube:
        listed = await kube.list(CONFIGMAPS, None, omitted_namespaces=omitted)
    assert [item["metadata"]["namespace"] for item in listed] == ["a", "c"]
    assert omitted == {"b"}


async def test_cached_list_is_limited_before_parsing() -> None:
    """Such objects compress so well that the cache has room for all of them."""
    cache = WatchCache(cast(Any, None))
    large = Entry.of(CONFIGMAPS, config_map("b", 0, 19_000))
    entries = [replace(large, name=f"c{number}") for number in range(1000)]
    cache.expect(CONFIGMAPS, None)
    cache.add_page(CONFIGMAPS, None, [Entry.of(CONFIGMAPS, config_map("a", 0, 10)), *entries])
    cache.set_watching(CONFIGMAPS, None, True)
    with allocates_at_most(1):
        assert len(await cache.list(CONFIGMAPS, None)) == 1
        with pytest.raises(TooLarge):
            await cache.list(CONFIGMAPS, "b")


def watched(kube: Any, resource: Any, items: list[dict[str, Any]]) -> WatchCache:
    cache = WatchCache(kube)
    cache.expect(resource, None)
    checked = (check_object(json.dumps(item).encode()).parse() for item in items)
    cache.add_page(resource, None, [Entry.of(resource, raw) for raw in checked])
    cache.set_watching(resource, None, True)
    return cache


async def test_scan_reads_more_than_fits_in_a_list(api: Any) -> None:
    items = [config_map("a", number, 19_000) for number in range(8)]
    async with api(Script(ok({"items": items}))) as kube:
        for reader in (kube, watched(None, CONFIGMAPS, items)):
            with pytest.raises(TooLarge):
                await reader.list(CONFIGMAPS, "a")
            assert await reader.scan(CONFIGMAPS, "a", lambda raw: len(raw["data"])) == [9500] * 8


async def test_evicted_proxy_pods_do_not_count_against_the_budget(api: Any) -> None:
    def large_pod(name: str, phase: str, labels: dict[str, str]) -> dict[str, Any]:
        metadata = {"namespace": "ns", "name": name, "resourceVersion": "1", "labels": labels}
        return {"metadata": metadata, "spec": {"volumes": [{}] * 9000}, "status": {"phase": phase}}

    items = [large_pod(f"evicted-{number}", "Failed", proxy_selector("a")) for number in range(8)]
    items += [large_pod("helper", "Failed", {CLUSTER_LABEL: "a"}), large_pod("proxy", "Running", proxy_selector("a"))]
    async with api(Script(ok({"items": items}))) as kube:
        for reader in (kube, watched(None, PODS, items)):
            listed = await reader.list(PODS, "ns", labels={CLUSTER_LABEL: "a"})
            assert [raw["metadata"]["name"] for raw in listed] == ["helper", "proxy"]


@pytest.mark.parametrize("refresh", [True, False])
async def test_bindings_of_many_namespaces_need_at_most_one_request(api: Any, refresh: bool) -> None:
    def binding(namespace: str, values: int = 0) -> dict[str, Any]:
        return {**config_map(namespace, 0, values), "spec": {"clusterRef": {"namespace": "home", "name": "a"}}}

    allowed = [f"guest-{number}" for number in range(100)]
    items = [binding("guest-1"), binding("guest-2", 30_000), binding("stranger"), binding("hostile", 30_000)]
    async with api(script := Script(ok({"items": items}))) as kube:
        cache = watched(kube, APISERVERBINDINGS, items)
        listed = await find_bindings(cache, allowed, ("home", "a"), refresh=refresh)
    assert [raw["metadata"]["namespace"] for raw in listed.items] == ["guest-1"]
    assert listed.oversized == {"guest-2"}
    assert len(script.requests) == int(refresh)
