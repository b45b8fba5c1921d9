"""The real HAProxy, with the generated configuration, moves its clients away from a member for a defragmentation."""

import asyncio
import contextlib
import os
import re
from base64 import b64encode
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import aiohttp
import pytest

from etcd_operator.api.cluster.proxy import ProxySpec
from etcd_operator.controllers.cluster.execute.proxy_drain import Proxies, parse_backend_servers
from etcd_operator.controllers.cluster.resources import haproxy
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT, METRICS_PORT, Names
from integration.controllers.test_proxy_listeners import root  # noqa: F401
from integration.etcd_processes import free_ports
from integration.support import until
from localcluster.build.haproxy import PROGRAM

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="chroot requires root.")]

MEMBERS = ("127.0.0.2", "127.0.0.3")


async def serve_member(address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Pass health checks, and answer any other line with the member's address."""
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while line := await reader.readline():
            if line.startswith(b"GET"):
                writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
                return
            writer.write(f"{address}\n".encode())


async def are_members_up(proxies: Proxies) -> bool:
    """Whether all members have passed a health check. Until then, none is drained."""
    with contextlib.suppress(aiohttp.ClientConnectionError):
        async with (
            aiohttp.ClientSession(headers={"Authorization": proxies.authorization}) as session,
            session.get(f"{proxies.stats_urls[0]};csv") as response,
        ):
            servers = parse_backend_servers(await response.text())
        return [server.status for server in servers if server.backend == "members"] == ["UP"] * len(MEMBERS)
    return False


@pytest.fixture
async def proxy(root: Path) -> AsyncIterator[tuple[Proxies, int]]:  # noqa: F811
    """Yield the proxy and its client port. Free ports and fixed addresses replace the standard ports and DNS."""
    client_port, http_port, stats_port, member_port = free_ports(4)
    config = haproxy.haproxy_config(Names(name="a", namespace="ns", domain="cluster.local"), ProxySpec())
    for standard, free in ((CLIENT_PORT, client_port), (HTTP_PORT, http_port), (haproxy.STATS_PORT, stats_port)):
        config = config.replace(f":{standard}", f":{free}")
    servers = "\n  ".join(f"server member{slot} {address}:{member_port}" for slot, address in enumerate(MEMBERS))
    config = re.sub("server-template .*", servers, config.replace(f"port {METRICS_PORT}", f"port {member_port}"))
    (root / "haproxy.cfg").write_text(config)
    environment = {haproxy.POD_IP: "127.0.0.4", haproxy.POD_IPS: "127.0.0.4", "PATH": os.environ["PATH"]}
    environment |= {haproxy.STATS_USER: "user", haproxy.STATS_PASSWORD: "password"}
    members = [await asyncio.start_server(partial(serve_member, address), address, member_port) for address in MEMBERS]
    process = await asyncio.create_subprocess_exec("chroot", root, PROGRAM, "-f", "/haproxy.cfg", env=environment)
    try:
        stats_url = f"http://127.0.0.1:{stats_port}{haproxy.STATS_PATH}"
        proxies = Proxies((stats_url,), f"Basic {b64encode(b'user:password').decode()}")
        await until(partial(are_members_up, proxies))
        yield proxies, client_port
    finally:
        process.kill()
        await process.wait()
        for member in members:
            member.close()


async def ask(connection: tuple[asyncio.StreamReader, asyncio.StreamWriter]) -> str:
    """Return the address of the member behind the connection, or "" if it was closed."""
    reader, writer = connection
    with contextlib.suppress(ConnectionError):
        writer.write(b"who\n")
        return (await asyncio.wait_for(reader.readline(), 10)).decode().strip()
    return ""


async def test_connections_leave_a_disconnected_member_and_return(proxy: tuple[Proxies, int]) -> None:
    proxies, port = proxy
    connections: dict[str, tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}
    with contextlib.ExitStack() as stack:

        async def reaches(member: str) -> bool:
            """Open a connection, and keep it by the address of its member."""
            connection = await asyncio.open_connection("127.0.0.1", port)
            stack.callback(connection[1].close)
            address = await ask(connection)
            connections[address] = connection
            return address == member

        busy, other = MEMBERS
        for member in MEMBERS:
            await until(partial(reaches, member))
        async with proxies.disconnected(Endpoint(address=f"{busy}:{CLIENT_PORT}")):
            assert await ask(connections[busy]) == ""
            assert await ask(connections[other]) == other
        await until(partial(reaches, busy), seconds=10)
