"""Tests for draining a member at the proxies before it stops. A proxy failure must not block the operation."""

import asyncio
import socket
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import LeadershipLost
from etcd_operator.controllers.cluster.execute.executor import ClusterExecutor
from etcd_operator.controllers.cluster.execute.proxy_drain import Proxies, parse_backend_servers, servers_to_drain
from etcd_operator.controllers.cluster.operations.common.steps import RemoveMember
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.rejections import FailedWrites
from support.builders import answer, edited, make_applied, make_state, observation
from support.fakes.context import make_context
from support.proxies import proxied
from unit.controllers.cluster.proxy_stats import UP, csv


def slots_for(address: str, *rows: str) -> Sequence[tuple[str, str]]:
    return servers_to_drain(address, parse_backend_servers(csv(*rows)))


def test_member_is_found_in_each_backend_by_address() -> None:
    assert slots_for("10.0.0.1", *UP) == [("members", "member1"), ("members-http", "member2")]
    assert slots_for("10.0.0.9", *UP) == []
    assert slots_for("fd00::1", "members,member4,UP,1,[fd00::1]:2379", *UP) == [("members", "member4")]


@pytest.mark.parametrize("other", ["DOWN", "MAINT (resolution)", "NOLB", "DRAIN"])
def test_last_serving_member_is_not_drained(other: str) -> None:
    rows = ("members,member1,UP,1,10.0.0.1:2379", f"members,member2,{other},1,10.0.0.2:2379", "members,BACKEND,UP,1,")
    assert slots_for("10.0.0.1", *rows) == []


def test_only_ready_proxies_are_contacted() -> None:
    observed = proxied()
    pages = Proxies.of(make_state(observed)).stats_urls
    assert pages
    assert all(page.endswith(":9000/haproxy_stats") for page in pages)
    name = next(iter(observed.objects.other_pods))
    unready = edited(observed, "other_pods", name, lambda pod: pod["status"]["conditions"][0].update(status="False"))
    assert len(Proxies.of(make_state(unready)).stats_urls) == len(pages) - 1
    assert Proxies.of(make_state(observation())) == Proxies()


def test_unreachable_proxy_does_not_block_drain() -> None:
    with socket.create_server(("127.0.0.1", 0)) as closed:
        port = closed.getsockname()[1]
    gone = Proxies((f"http://127.0.0.1:{port}/haproxy_stats",), "Basic c3RhdHM6c2VjcmV0")
    asyncio.run(gone.drain(Endpoint(address="10.0.0.1:2379")))
    asyncio.run(gone.drain(None))


@pytest.mark.merge
@pytest.mark.parametrize(("page", "most"), [(csv(*UP), 1), ("<html>\n<body>\n", 0)])
async def test_slow_or_invalid_proxy_does_not_block_drain(page: str, most: int) -> None:
    orders = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal orders
        while request := await reader.read(4096):
            orders += b"POST" in request
            await asyncio.sleep(0.6)
            writer.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(page)}\r\n\r\n{page}".encode())
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        await Proxies((f"http://127.0.0.1:{port}/haproxy_stats",), "").drain(Endpoint(address="10.0.0.1:2379"))
    assert orders <= most, "all members share one delay"


@pytest.mark.merge
async def test_drain_is_repeated_if_health_check_reverts_it() -> None:
    observed, orders, gone = iter(("UP", "NOLB", "UP 1/2", "NOLB", "DOWN")), 0, asyncio.Event()

    async def statistics(_: web.Request) -> web.Response:
        if (status := next(observed)) == "DOWN":
            gone.set()
        return web.Response(text=csv(f"members,member1,{status},1,10.0.0.1:2379", "members,member2,UP,1,10.0.0.2:2379"))

    async def order(request: web.Request) -> web.Response:
        nonlocal orders
        orders += (await request.post())["s"] == "member1"
        return web.Response(status=303, headers={"Location": "/;st=DONE"})

    pages = web.Application()
    pages.add_routes([web.get("/haproxy_stats;csv", statistics), web.post("/haproxy_stats", order)])
    async with TestServer(pages) as server:
        await Proxies((str(server.make_url("/haproxy_stats")),), "").drain(Endpoint(address="10.0.0.1:2379"))
        assert orders == 1, "the member must be drained before it is disrupted"
        async with asyncio.timeout(10):
            await gone.wait()
    assert orders == 2


async def test_repeated_drains_share_one_background_task() -> None:
    async def statistics(_: web.Request) -> web.Response:
        return web.Response(text=csv("members,member1,NOLB,1,10.0.0.1:2379"))

    pages = web.Application()
    pages.add_routes([web.get("/haproxy_stats;csv", statistics)])
    async with TestServer(pages) as server:
        for _ in range(3):
            await Proxies((str(server.make_url("/haproxy_stats")),), "").drain(Endpoint(address="10.0.0.1:2379"))
            await asyncio.sleep(0)
        keeping = [task for task in asyncio.all_tasks() if task.get_name() == "drain 10.0.0.1"]
        assert len(keeping) == 1
        keeping[0].cancel()


async def test_member_is_not_removed_after_lease_is_lost_during_drain() -> None:
    applied, kube = make_applied(), Kube(cast(Any, None))

    async def status(_: Endpoint) -> Any:
        return answer(applied, "a-0").status

    async def drain(_: Endpoint | None) -> None:
        kube.may_write = lambda: False

    client = EtcdClient(before_write=kube.require_leadership)
    etcd, proxies = SimpleNamespace(status=status, member_remove=client.member_remove), SimpleNamespace(drain=drain)
    endpoints = {name: Endpoint(address="10.0.0.1:2379") for name in applied.members}
    executor = ClusterExecutor(
        context=make_context(kube, etcd=etcd),
        raw={},
        failed_writes=FailedWrites(),
        endpoints=endpoints,
        cluster_id=applied.cluster_id,
        proxies=cast(Any, proxies),
    )
    step = RemoveMember(member="a-2", member_id=0x12, via_member="a-0", reason="")
    with pytest.raises(LeadershipLost):
        await executor.attempt(step)
    assert client.open_connections == 0
