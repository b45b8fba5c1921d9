"""When the real HAProxy closes a connection. The members are plain sockets, so that the tests control each packet."""

import asyncio
import contextlib
import ctypes
import os
import socket
import struct
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import web

from etcd_operator.controllers.cluster.resources.haproxy import DEAD_PEER_SECONDS
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.names import CLIENT_PORT
from integration.etcd_processes import free_ports
from integration.haproxy_process import MAX_TIMER_SECONDS, Ports, RunningProxy, running_proxy
from integration.support import until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="chroot requires root.")]

MEMBERS = ("127.0.0.2", "127.0.0.3")
PORT_NAMES = ("client", "http")


@dataclass(frozen=True)
class Connection:
    """Both ends of a connection through the proxy."""

    client: socket.socket
    member: socket.socket

    @property
    def member_address(self) -> str:
        return str(self.member.getsockname()[0])

    async def is_open(self) -> bool:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(ConnectionError):
            await loop.sock_sendall(self.member, b"x")
            return await asyncio.wait_for(loop.sock_recv(self.client, 1), 30) == b"x"
        return False


class Members:
    """Members that accept connections without reading from them. The addresses in `unhealthy` fail health checks."""

    def __init__(self, cleanup: contextlib.AsyncExitStack) -> None:
        self.ports = Ports(*free_ports(3))
        self._cleanup = cleanup
        self.unhealthy: set[str] = set()
        self._accepted: asyncio.Queue[socket.socket] = asyncio.Queue()

    async def start(self) -> None:
        async def report_ready(request: web.BaseRequest) -> web.Response:
            address, _ = request.get_extra_info("sockname")
            return web.Response(status=503 if address in self.unhealthy else 200)

        runner = web.ServerRunner(web.Server(report_ready))
        await runner.setup()
        self._cleanup.push_async_callback(runner.cleanup)
        loop = asyncio.get_running_loop()
        for address in MEMBERS:
            await web.TCPSite(runner, address, self.ports.metrics).start()
            for port in (self.ports.client, self.ports.http):
                listener = self._cleanup.enter_context(socket.create_server((address, port)))
                loop.add_reader(listener, self._accept, listener)
                self._cleanup.callback(loop.remove_reader, listener)

    def _accept(self, listener: socket.socket) -> None:
        self._accepted.put_nowait(self._cleanup.enter_context(listener.accept()[0]))

    async def connect(self, proxy: RunningProxy, port_name: str = "client") -> Connection:
        client = self._cleanup.enter_context(socket.create_connection(("127.0.0.1", getattr(proxy.ports, port_name))))
        member = await asyncio.wait_for(self._accepted.get(), 30)
        client.setblocking(False)
        member.setblocking(False)
        return Connection(client, member)


@pytest.fixture
async def members() -> AsyncIterator[Members]:
    async with contextlib.AsyncExitStack() as cleanup:
        started = Members(cleanup)
        await started.start()
        yield started


@pytest.fixture
async def proxy(tmp_path: Path, members: Members) -> AsyncIterator[RunningProxy]:
    async with running_proxy(tmp_path, members.ports) as started:
        await started.route_to(*MEMBERS)
        yield started


def drop_packets(peer: socket.socket) -> None:
    """Make a socket ignore all packets, like a host that lost power. See SO_ATTACH_FILTER in socket(7)."""
    return_value, attach_filter = 0x06, 26
    code = ctypes.create_string_buffer(struct.pack("HBBI", return_value, 0, 0, 0))
    peer.setsockopt(socket.SOL_SOCKET, attach_filter, struct.pack("HP", 1, ctypes.addressof(code)))


def send_to_dead_client(connection: Connection) -> None:
    """Leave data unacknowledged, which stops keepalive probes. A watch with progress notifications does this."""
    drop_packets(connection.client)
    connection.member.send(b"x")


FAULTS: dict[str, Callable[[Connection], None]] = {
    "dead client": lambda connection: drop_packets(connection.client),
    "dead member": lambda connection: drop_packets(connection.member),
    "data for a dead client": send_to_dead_client,
    "half-closed by the client": lambda connection: connection.client.shutdown(socket.SHUT_WR),
    "half-closed by the member": lambda connection: connection.member.shutdown(socket.SHUT_WR),
}


async def wait_for_connections(proxy: RunningProxy, count: int, seconds: float) -> None:
    async def has_count() -> bool:
        return await proxy.count("scur") == count

    await until(has_count, seconds=seconds, every=0.2)


async def test_idle_connections_outlast_every_timer(proxy: RunningProxy, members: Members) -> None:
    unused = [await members.connect(proxy, name) for name in PORT_NAMES]
    used = [await members.connect(proxy, name) for name in PORT_NAMES]
    assert all([await connection.is_open() for connection in used])
    await asyncio.sleep(3 * MAX_TIMER_SECONDS)
    assert all([await connection.is_open() for connection in (*unused, *used)])


@pytest.mark.parametrize("fault", FAULTS)
async def test_dead_or_half_closed_peer_is_disconnected(proxy: RunningProxy, members: Members, fault: str) -> None:
    healthy = await members.connect(proxy)
    for name in PORT_NAMES:
        connection = await members.connect(proxy, name)
        assert await connection.is_open()
        FAULTS[fault](connection)
    await wait_for_connections(proxy, 1, seconds=5 * MAX_TIMER_SECONDS)
    assert await healthy.is_open()


async def test_data_for_a_dead_member_does_not_keep_its_connections(proxy: RunningProxy, members: Members) -> None:
    await proxy.route_to(MEMBERS[0])
    for name in PORT_NAMES:
        connection = await members.connect(proxy, name)
        drop_packets(connection.member)
        connection.client.send(b"x")
    await wait_for_connections(proxy, len(PORT_NAMES), seconds=10)
    members.unhealthy.add(MEMBERS[0])
    await wait_for_connections(proxy, 0, seconds=30)


async def test_peers_are_disconnected_within_minutes_with_the_real_timers(tmp_path: Path, members: Members) -> None:
    async with running_proxy(tmp_path, members.ports, accelerated=False) as proxy:
        await proxy.route_to(*MEMBERS)
        healthy = await members.connect(proxy)
        for cause_fault in FAULTS.values():
            connection = await members.connect(proxy)
            assert await connection.is_open()
            cause_fault(connection)
        await wait_for_connections(proxy, 1, seconds=DEAD_PEER_SECONDS + 30)
        assert await healthy.is_open()


async def test_connections_leave_a_disconnected_member_and_return(proxy: RunningProxy, members: Members) -> None:
    busy, other = await members.connect(proxy), await members.connect(proxy)
    assert busy.member_address != other.member_address
    async with proxy.admin.disconnected(Endpoint(address=f"{busy.member_address}:{CLIENT_PORT}")):
        assert not await busy.is_open()
        assert await other.is_open()

    async def reaches_busy_member() -> bool:
        return (await members.connect(proxy)).member_address == busy.member_address

    await until(reaches_busy_member, seconds=10)
