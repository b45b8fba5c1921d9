"""Tests for the cluster ID and data checks that run before an API server switches to another etcd."""

from types import SimpleNamespace
from typing import Any

import pytest

from etcd_operator.agent.apiserver import preflight
from etcd_operator.agent.apiserver.preflight import PreflightProbe, probe_etcd
from etcd_operator.clients.etcd.keyspace import StorageConfig
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint


class FakeEtcdClient:
    """Maps addresses to cluster IDs. Other addresses refuse connections. Every cluster is empty at revision 1."""

    ids: dict[str, int] = {}  # noqa: RUF012 - each test sets its own

    async def __aenter__(self) -> "FakeEtcdClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def status(self, endpoint: Endpoint) -> Any:
        if endpoint.address not in self.ids:
            raise EtcdError(ErrorKind.REFUSED, "nothing listens there")
        return SimpleNamespace(cluster_id=self.ids[endpoint.address])

    async def get(self, endpoint: Endpoint, key: bytes) -> None:
        await self.status(endpoint)

    async def range(self, endpoint: Endpoint, *_: object, **__: object) -> Any:
        await self.status(endpoint)
        return SimpleNamespace(revision=1, pairs=(), more=False)


@pytest.fixture(autouse=True)
def etcds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight, "EtcdClient", FakeEtcdClient)


def storage(*servers: str, prefix: str = "/registry") -> StorageConfig:
    return StorageConfig(servers=tuple(f"http://{item}:1" for item in servers), tls=None, prefix=prefix)


def run_probe(current: StorageConfig | None, monkeypatch: pytest.MonkeyPatch, **ids: int) -> PreflightProbe:
    """Run the preflight check with `a` and `b` as the desired endpoints."""
    monkeypatch.setattr(FakeEtcdClient, "ids", {f"{name}:1": number for name, number in ids.items()})
    return probe_etcd(storage("a", "b"), current)


def has_same_cluster_id(probe: PreflightProbe) -> bool:
    return probe.is_same_keyspace(storage("x"), storage("a", "b"))


def test_cluster_id_is_read_from_each_endpoint(monkeypatch: pytest.MonkeyPatch) -> None:
    probe = run_probe(storage("x", "y"), monkeypatch, a=0xC0FFEE, b=0xC0FFEE, x=0xC0FFEE)
    assert probe.target_ids == dict.fromkeys(("http://a:1", "http://b:1"), "c0ffee")
    assert probe.current_ids == {"http://x:1": "c0ffee"}
    assert probe.current_errors == {"http://y:1": "nothing listens there"}
    assert has_same_cluster_id(probe)
    assert probe.comparison is None
    assert not has_same_cluster_id(run_probe(storage("x", "y"), monkeypatch, a=1, b=1, x=1, y=2))
    assert not has_same_cluster_id(run_probe(storage("x"), monkeypatch, a=1, b=1))


def test_data_is_compared_if_cluster_or_prefix_differs(monkeypatch: pytest.MonkeyPatch) -> None:
    for other in (
        run_probe(storage("x"), monkeypatch, a=1, b=1, x=2),
        run_probe(storage("x", prefix="/other"), monkeypatch, a=1, b=1, x=1),
        run_probe(storage("x", "y"), monkeypatch, a=1, b=1, x=1, y=2),
    ):
        assert other.comparison
        assert not other.comparison.same_etcd
        assert other.comparison.before == other.comparison.target


def test_unreachable_endpoint_skips_comparison(monkeypatch: pytest.MonkeyPatch) -> None:
    probe = run_probe(storage("x"), monkeypatch, a=1, x=2)
    assert probe.target_errors == {"http://b:1": "nothing listens there"}
    assert probe.current_ids == {"http://x:1": "2"}
    assert probe.comparison is None
    assert run_probe(storage("x"), monkeypatch, a=1, b=1).comparison is None
    assert run_probe(storage("x"), monkeypatch, x=1).current_ids == {}
    assert run_probe(None, monkeypatch, a=1, b=1, x=1).current_ids == {}
