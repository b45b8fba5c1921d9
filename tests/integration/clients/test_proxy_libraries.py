"""Real client libraries keep idle watches and leases through the real HAProxy, and recover when a member leaves."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from etcd_operator.clients.etcd.probe import probe_members
from etcd_operator.core.etcd.config import Options
from etcd_operator.core.etcd.model import Endpoint
from integration.clients.credentials import client_secret
from integration.etcd_processes import LocalEtcd, MemberProcess, free_ports, local_etcd
from integration.haproxy_process import MAX_TIMER_SECONDS, Ports, RunningProxy, listen_on, running_proxy
from integration.support import until
from support.clients.libraries import LIBRARIES, LibraryClient, library_client, write_secret
from support.clients.library_client import KEY

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="chroot requires root."),
    pytest.mark.parametrize("library", LIBRARIES),
]

ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")


@dataclass(frozen=True)
class Setup:
    """Three members behind a proxy. The clients connect through the first member."""

    library: str
    etcd: LocalEtcd
    proxy: RunningProxy
    #: The directory with the client Secret, or "" if the members have no client TLS.
    tls: str

    @property
    def first_member(self) -> MemberProcess:
        return self.etcd.members["m0"]

    def endpoint(self, name: str) -> Endpoint:
        endpoint = self.etcd.endpoint(name)
        return endpoint if self.tls else replace(endpoint, tls=None)

    async def put(self, value: str) -> int:
        return await self.etcd.client.put(self.endpoint("m1"), KEY.encode(), value.encode(), timeout=30)

    async def wait_until_healthy(self) -> None:
        async def is_healthy() -> bool:
            probes = await probe_members(self.etcd.client, {name: self.endpoint(name) for name in self.etcd.members})
            return all(probe.linearizable for probe in probes.values())

        await until(is_healthy, seconds=60)

    @asynccontextmanager
    async def client(self) -> AsyncIterator[LibraryClient]:
        """Yield a client that has a lease, and a watch that has received the event `first`."""
        await self.wait_until_healthy()
        await self.proxy.route_to(ADDRESSES[0])
        port = self.proxy.ports.http if self.library == "etcd3gw" else self.proxy.ports.client
        async with library_client(self.library, port=port, **({"tls": self.tls} if self.tls else {})) as client:
            assert await client.send(f"watch {await self.put('first')}") == "ok"
            await client.wait_for("event first")
            assert await client.send("grant") == "ok"
            await self.proxy.route_to(*ADDRESSES)
            yield client


@pytest.fixture
async def setup(tmp_path: Path, library: str) -> AsyncIterator[Setup]:
    ports, has_tls = Ports(*free_ports(3)), library != "aetcd"
    async with local_etcd(tmp_path) as etcd, running_proxy(tmp_path, ports) as proxy:
        members = {address: etcd.add(f"m{index}") for index, address in enumerate(ADDRESSES)}
        for address, member in members.items():
            member.write(etcd.tls, initial_cluster=etcd.urls(), state="new", options=Options(), tls_client=has_tls)
            listen_on(member, address, ports)
            await member.start()
        tls = write_secret(tmp_path / "secret", client_secret(etcd, common_name="web")) if has_tls else ""
        yield Setup(library, etcd, proxy, tls)


async def test_idle_watch_and_lease_keep_their_connections(setup: Setup) -> None:
    async with setup.client() as client:
        connections = await setup.proxy.count("scur"), await setup.proxy.count("stot")
        await asyncio.sleep(3 * MAX_TIMER_SECONDS)
        assert (await setup.proxy.count("scur"), await setup.proxy.count("stot")) == connections

        await setup.put("later")
        await client.wait_for("event later")
        assert await client.send("renew") == "ok"
        assert client.notices == ["event first", "event later"]


@asynccontextmanager
async def hang(setup: Setup) -> AsyncIterator[None]:
    """The member's kernel still answers keepalive probes, so only the health check can notice this."""
    setup.first_member.freeze()
    yield
    setup.first_member.thaw()


@asynccontextmanager
async def restart(setup: Setup) -> AsyncIterator[None]:
    await setup.proxy.admin.drain(Endpoint(address=f"{ADDRESSES[0]}:2379"))
    await setup.first_member.stop(signal.SIGTERM)
    yield
    await setup.first_member.start()


@asynccontextmanager
async def hang_while_drained(setup: Setup) -> AsyncIterator[None]:
    await setup.proxy.admin.drain(Endpoint(address=f"{ADDRESSES[0]}:2379"))
    async with hang(setup):
        yield


@asynccontextmanager
async def leave_service(setup: Setup) -> AsyncIterator[None]:
    """The operator removes a member with a slow disk or foreign data from the Service. It stays healthy."""
    await setup.proxy.route_to(*ADDRESSES[1:])
    yield


DISTURBANCES: dict[str, Callable[[Setup], AbstractAsyncContextManager[None]]] = {
    "hang": hang,
    "restart": restart,
    "hang while drained": hang_while_drained,
    "leave the Service": leave_service,
    "defragmentation": lambda setup: setup.proxy.admin.disconnected(Endpoint(address=f"{ADDRESSES[0]}:2379")),
}


@pytest.mark.parametrize("disturbance", DISTURBANCES)
async def test_client_continues_with_another_member(setup: Setup, library: str, disturbance: str) -> None:
    async with setup.client() as client:
        used_servers = await setup.proxy.open_connections()
        assert used_servers

        async def is_disconnected() -> bool:
            return not used_servers & await setup.proxy.open_connections()

        async with DISTURBANCES[disturbance](setup):
            await until(is_disconnected)
            await client.send_until_ok("renew")
            revision = await setup.put("later")
            if library != "etcd3gw":  # Its watch ends without an error.
                await client.wait_for("ended")
            if library != "node-etcd3":  # Only this library resumes a watch.
                await client.send_until_ok(f"watch {revision}")
            await client.wait_for("event later")
