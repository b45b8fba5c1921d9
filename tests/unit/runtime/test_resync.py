"""Tests for the periodic resync when a list request fails."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import cast

import pytest
import structlog

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.kube.names import Manifest, object_labels
from etcd_operator.runtime import resync
from etcd_operator.runtime.controller import Key, Result
from etcd_operator.runtime.dispatcher import Dispatcher
from etcd_operator.runtime.resync import Resync
from support.fakes.cache import sync_cache

NAMESPACES = ("closed", "open")


class ApiServer:
    """A fake API server with one EtcdCluster per namespace. Listing a namespace in `closed` is forbidden."""

    def __init__(self) -> None:
        self.closed = {"closed"}

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[tuple[str, str]]:
        assert namespace is not None
        if namespace in self.closed:
            raise Forbidden(status=403, reason="Forbidden", message="cannot list resource")
        return [(namespace, "a")]


class Queue:
    """A fake dispatcher that records the listed keys in order."""

    kinds = ("EtcdCluster",)

    def __init__(self) -> None:
        self.added: asyncio.Queue[Key] = asyncio.Queue()

    def add_all(self, kind: str, namespace: str | None, listed: Sequence[Key], *, is_periodic: bool) -> None:
        assert not is_periodic, "after a list or a failure, every key may have changed"
        for key in listed:
            self.added.put_nowait(key)


@contextmanager
def running(api: ApiServer, queue: Queue) -> Iterator[Resync]:
    resyncer = Resync(WatchCache(cast(Kube, api)), cast(Dispatcher, queue), namespaces=NAMESPACES, interval=600)
    task = asyncio.create_task(resyncer.run())
    try:
        yield resyncer
    finally:
        task.cancel()


async def test_forbidden_namespace_is_retried_without_blocking_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resync, "RETRY_BACKOFF", Backoff(minimum=0.01, maximum=0.02))
    api, queue = ApiServer(), Queue()
    with structlog.testing.capture_logs() as lines, running(api, queue):
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "open", "a")
        api.closed.clear()
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "closed", "a")
    assert queue.added.empty(), "only the failed list must be retried"
    failures = [line for line in lines if line["event"] == "resync.failed"]
    assert [line["namespace"] for line in failures] == ["closed"]
    assert "watchNamespaces" in failures[0]["hint"]


async def test_requested_resync_does_not_wait_for_failing_list(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resync, "RETRY_BACKOFF", Backoff(minimum=60.0, maximum=60.0))
    monkeypatch.setattr(resync, "DEBOUNCE_SECONDS", 0.01)
    queue = Queue()
    with running(ApiServer(), queue) as resyncer:
        await asyncio.wait_for(queue.added.get(), 5)
        resyncer.request()
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "open", "a")


class RecordingController:
    """Records the namespaces of the reconciled clusters in order."""

    kind = "EtcdCluster"

    def __init__(self) -> None:
        self.namespaces: asyncio.Queue[str] = asyncio.Queue()

    def dependents(self, key: Key) -> Sequence[Key]:
        return ()

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        self.namespaces.put_nowait(key.namespace)
        return Result()


@pytest.mark.parametrize(
    "symptom",
    [
        {"kind": "EtcdCluster", "status": {"conditions": [{"type": "Degraded", "status": "True"}]}},
        {"kind": "StatefulSet", "spec": {"replicas": 3}, "status": {"readyReplicas": 2}},
    ],
)
async def test_unhealthy_cluster_is_reconciled_first(symptom: Manifest) -> None:
    metadata = {"name": "a", "resourceVersion": "1", "labels": object_labels("a")}
    clusters: list[Manifest] = [{"kind": "EtcdCluster", "metadata": {**metadata, "namespace": name}} for name in "abcz"]
    cache, controller = WatchCache(cast(Kube, None)), RecordingController()
    sync_cache(cache, [*clusters, clusters[-1] | symptom])
    dispatcher = Dispatcher([controller], workers=1, timeout=5)
    task = asyncio.create_task(Resync(cache, dispatcher, namespaces=(), interval=600).run())
    first = await asyncio.wait_for(controller.namespaces.get(), 5)
    task.cancel()
    await dispatcher.stop(grace=1)
    assert first == "z"
