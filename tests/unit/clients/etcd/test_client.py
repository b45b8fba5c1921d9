"""Tests for the etcd client's connection handling, using loopback listeners that are not etcd servers."""

import asyncio
import socket
from collections.abc import Iterator
from dataclasses import replace

import pytest

from etcd_operator.clients.etcd.client import EtcdClient, _target
from etcd_operator.clients.etcd.probe import probe_members
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError, error_from
from etcd_operator.core.etcd.model import Endpoint, MemberList, MemberReport, TLSIdentity

REPORT = MemberReport(
    cluster_id=1,
    member_id=2,
    version="3.7.5",
    leader_id=2,
    is_learner=False,
    raft_index=1,
    raft_applied_index=1,
    raft_term=1,
    revision=1,
    db_size=1,
    db_size_in_use=1,
)


@pytest.fixture
def unresponsive() -> Iterator[Endpoint]:
    """An endpoint that accepts connections and never responds, like a stopped process."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield Endpoint(address=f"127.0.0.1:{server.getsockname()[1]}")


@pytest.mark.parametrize(
    ("address", "target"),
    [
        ("10.244.1.5:2379", "ipv4:10.244.1.5:2379"),
        ("[fd00::5]:2379", "ipv6:[fd00::5]:2379"),
        ("localhost:2379", "dns:///localhost:2379"),
        ("a-0.a-peers.ns.svc:2379", "dns:///a-0.a-peers.ns.svc:2379"),
    ],
)
def test_address_maps_to_grpc_target(address: str, target: str) -> None:
    assert _target(address) == target


async def test_unresponsive_member_times_out_after_two_attempts(unresponsive: Endpoint) -> None:
    counted: list[tuple[str, str]] = []
    async with EtcdClient(count=lambda method, outcome: counted.append((method, outcome))) as client:
        answers = await probe_members(client, {"a-0": unresponsive}, timeout=0.1)
        assert client.open_connections == 0, "a connection that failed is not used again"
    assert answers["a-0"].error is not None
    assert answers["a-0"].error.kind == ErrorKind.TIMEOUT
    assert answers["a-0"].status is None
    assert not answers["a-0"].linearizable
    assert counted == [("Status", "timeout")] * 2


async def test_broken_connection_is_retried() -> None:
    """The member stopped after the previous reconcile, so the first request fails on the old connection."""

    class LeftOver(EtcdClient):
        broke = False

        async def status(self, endpoint: Endpoint, **limits: float) -> MemberReport:
            if not self.broke:
                self.broke = True
                raise error_from("UNAVAILABLE", "Socket closed")
            return await super().status(endpoint, **limits)

    async with LeftOver() as client:
        answer = (await probe_members(client, {"a-0": Endpoint(address="127.0.0.1:1")}))["a-0"]
    assert answer.error is not None
    assert answer.error.kind == ErrorKind.REFUSED


@pytest.mark.parametrize("leaders", [[2, 3], [2, 0, 3], [2, 0, 0, 3]])
async def test_probe_waits_for_leader_election(leaders: list[int]) -> None:
    """etcd fails a read when the leader changes, although the member is healthy."""

    class Electing(EtcdClient):
        async def status(self, _: Endpoint, **__: float) -> MemberReport:  # type: ignore[override]
            return replace(REPORT, leader_id=leaders.pop(0))

        async def members(self, _: Endpoint, **__: float) -> MemberList:  # type: ignore[override]
            if leaders:
                raise error_from("UNAVAILABLE", "etcdserver: leader changed")
            return MemberList(cluster_id=1, members=())

    async with Electing() as client:
        answer = (await probe_members(client, {"a-0": Endpoint(address="127.0.0.1:1")}))["a-0"]
    assert answer.linearizable
    assert answer.status == replace(REPORT, leader_id=3)


@pytest.mark.merge
async def test_removed_member_does_not_delay_probe(unresponsive: Endpoint) -> None:
    """A removed member keeps responding for a while, but never has a leader again."""

    class Removed(EtcdClient):
        async def status(self, endpoint: Endpoint, **limits: float) -> MemberReport:
            return (
                await super().status(endpoint, **limits) if endpoint is unresponsive else replace(REPORT, leader_id=0)
            )

        async def members(self, _: Endpoint, **__: float) -> MemberList:  # type: ignore[override]
            return MemberList(cluster_id=1, members=())

    endpoints = {"a-3": Endpoint(address="127.0.0.1:1"), "a-4": unresponsive}
    async with Removed() as client, asyncio.timeout(10):
        answers = await probe_members(client, endpoints, leaving=endpoints, timeout=60, election=60, budget=120)
    assert {name: item.error and item.error.kind for name, item in answers.items()} == {
        "a-3": "no_leader",
        "a-4": "timeout",
    }


async def test_close_fails_pending_calls(unresponsive: Endpoint) -> None:
    client = EtcdClient()
    call = asyncio.create_task(client.status(unresponsive, timeout=30))
    while not client.open_connections:  # noqa: ASYNC110
        await asyncio.sleep(0)
    await asyncio.sleep(0.05)
    await client.aclose()
    with pytest.raises(EtcdError) as raised:
        await call
    assert raised.value.kind == ErrorKind.UNAVAILABLE
    assert not call.cancelled()
    with pytest.raises(EtcdError, match="closing"):
        await client.status(unresponsive)
    assert client.open_connections == 0


async def test_cancellation_propagates(unresponsive: Endpoint) -> None:
    counted: list[tuple[str, str]] = []
    async with EtcdClient(count=lambda method, outcome: counted.append((method, outcome))) as client:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.1):
                await client.status(unresponsive, timeout=30)
    assert counted == [("Status", "cancelled")]


async def test_probe_without_endpoints_returns_nothing() -> None:
    async with EtcdClient() as client:
        assert await probe_members(client, {}) == {}


def test_repr_omits_private_key() -> None:
    identity = TLSIdentity(ca=b"ca", cert=b"cert", key=b"-----SECRET")
    assert "SECRET" not in repr(Endpoint(address="a:1", tls=identity))


@pytest.mark.parametrize(
    ("error", "alarms"),
    [
        ("memberID:10501334649042878790 alarm:CORRUPT ", [(10501334649042878790, "CORRUPT")]),  # 3.5 and 3.6
        ("memberID:17  alarm:NOSPACE", [(17, "NOSPACE")]),  # 3.7, where whitespace varies
        ("alarm:CORRUPT", [(0, "CORRUPT")]),
        ("memberID:17 alarm:7", [(17, "OTHER")]),
        ("etcdserver: no leader", []),
    ],
)
def test_alarms_are_parsed_from_status_errors(error: str, alarms: list[tuple[int, str]]) -> None:
    assert [(alarm.member_id, alarm.kind) for alarm in replace(REPORT, errors=(error,)).alarms] == alarms
