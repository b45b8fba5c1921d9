"""Runs the operator runtime with the toy controller inside the test process."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.resources import CONFIGMAPS, ETCDCLUSTERS
from etcd_operator.main import Operator
from etcd_operator.runtime.controller import Controller, Key, Result
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.settings import Settings
from integration.support import until
from integration.toy_operator import ToyController


class RecordingController(ToyController):
    """A toy controller that records every reconcile."""

    def __init__(self, kube: Kube, events: EventRecorder) -> None:
        super().__init__(kube, events)
        self.calls: list[tuple[str, bool]] = []

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        self.calls.append((str(key), changed))
        return await super().reconcile(key, changed=changed)

    def count(self, key: str) -> int:
        return sum(call_key == key for call_key, _ in self.calls)


class RunningOperator:
    """An operator in this process."""

    def __init__(self) -> None:
        self.toy: RecordingController
        self.operator: Operator

    def compose(self, kube: Kube, events: EventRecorder, settings: Settings, metrics: Metrics) -> Sequence[Controller]:
        self.toy = RecordingController(kube, events)
        return [self.toy]

    async def read(self, path: str) -> tuple[int, str]:
        url = f"http://127.0.0.1:{self.operator.health_port}{path}"
        async with aiohttp.ClientSession() as session, session.get(url) as answer:
            return answer.status, await answer.text()


Run = Callable[..., AbstractAsyncContextManager[RunningOperator]]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, namespace: str) -> Run:
    """Provide `async with run(kubeconfig, **settings)`, which starts an operator and waits until it holds its Lease."""

    @asynccontextmanager
    async def start(kubeconfig: Path, *, must_lead: bool = True, **settings: Any) -> AsyncIterator[RunningOperator]:
        monkeypatch.setenv("KUBECONFIG", str(kubeconfig))
        running, stop = RunningOperator(), asyncio.Event()
        defaults = Settings(
            lease_namespace=namespace, health_port=0, health_address="127.0.0.1", watch_namespaces=(namespace,)
        )
        effective_settings = defaults.model_copy(update=settings)
        running.operator = Operator(effective_settings, running.compose)
        task = asyncio.create_task(running.operator.run(stop))

        async def has_started() -> bool:
            if task.done():
                task.result()
            if not running.operator.health_port:
                return False
            return not must_lead or "leader 1.0" in (await running.read("/metrics"))[1]

        try:
            await until(has_started)
            yield running
        finally:
            stop.set()
            async with asyncio.timeout(10):
                await asyncio.gather(task, return_exceptions=True)

    return start


def etcd_cluster(namespace: str, name: str, members: int = 3) -> dict[str, Any]:
    return {
        "apiVersion": ETCDCLUSTERS.api_version,
        "kind": "EtcdCluster",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"members": members},
    }


async def has_members(kube: Kube, namespace: str, name: str, members: int) -> bool:
    live = await kube.get(CONFIGMAPS, namespace, f"{name}-toy")
    return live is not None and live["data"] == {"members": str(members)}
