"""The slow round: one list that fails holds up no other, and is asked for again until it succeeds."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import cast

import pytest
import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.runtime import resync
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.dispatcher import Reconciler
from etcd_operator.runtime.resync import Resync

NAMESPACES = ("closed", "open")


class ApiServer:
    """Knows one EtcdCluster in each namespace, and refuses to list those of `closed` ones."""

    def __init__(self) -> None:
        self.closed = {"closed"}

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[tuple[str, str]]:
        assert namespace is not None
        if namespace in self.closed:
            raise Forbidden(status=403, reason="Forbidden", message="cannot list resource")
        return [(namespace, "a")]


class Queue:
    """Stands for the Reconciler: what was listed, in order."""

    kinds = ("EtcdCluster",)

    def __init__(self) -> None:
        self.added: asyncio.Queue[Key] = asyncio.Queue()

    async def add_all(self, kind: str, namespace: str | None, listed: Sequence[Key]) -> None:
        for key in listed:
            self.added.put_nowait(key)


@contextmanager
def running(api: ApiServer, queue: Queue) -> Iterator[Resync]:
    made = Resync(cast(Kube, api), cast(Reconciler, queue), namespaces=NAMESPACES, interval=600)
    task = asyncio.create_task(made.run())
    try:
        yield made
    finally:
        task.cancel()


async def test_a_namespace_without_rights_holds_up_no_other_and_is_served_once_it_has_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resync, "RETRY", (0.01, 0.02))
    api, queue = ApiServer(), Queue()
    with structlog.testing.capture_logs() as lines, running(api, queue):
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "open", "a")
        api.closed.clear()
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "closed", "a")
    assert queue.added.empty(), "what was listed is not listed again with what failed"
    told = [line for line in lines if line["event"] == "resync.failed"]
    assert [line["namespace"] for line in told] == ["closed"]
    assert "deploy/watched-namespace" in told[0]["what_to_do"]


async def test_a_round_that_is_wanted_does_not_wait_for_a_list_that_keeps_failing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resync, "RETRY", (60.0, 60.0))
    monkeypatch.setattr(resync, "SETTLE", 0.01)
    queue = Queue()
    with running(ApiServer(), queue) as made:
        await asyncio.wait_for(queue.added.get(), 5)
        made.request()
        assert await asyncio.wait_for(queue.added.get(), 5) == Key("EtcdCluster", "open", "a")
