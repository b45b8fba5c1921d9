"""Makes the proxies stop sending new connections to a member (drain it) while it stops or is defragmented.

Draining is best effort. Without it, a new connection can reach a stopping member or an unused address, and then fails
or is delayed by a second (observed in experiments). The operator sets the member's health in HAProxy to NOLB (no new
connections). The next successful health check resets that state within a second, so the operator keeps repeating the
command. If the operator crashes, the drain therefore ends automatically.
"""

import asyncio
import csv
import io
from base64 import b64encode
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from itertools import compress, product
from typing import Self

import aiohttp
import structlog

from etcd_operator.clients.http import read_body
from etcd_operator.controllers.cluster.resources.haproxy import BACKENDS, STATS_PATH, STATS_PORT
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.proxies import ready_proxies
from etcd_operator.core.etcd.model import Endpoint, bracket_ipv6

log = structlog.get_logger(__name__)

#: The longest time that an unresponsive proxy can delay a restart.
PROXY_TIMEOUT_SECONDS = 1.0
#: How often and for how long the drain is renewed. At shutdown, etcd waits 7 seconds for long-running requests.
DRAIN_INTERVAL_SECONDS, MAX_DRAIN_SECONDS = 0.2, 20.0
#: Limits for the statistics page, which is not trusted because the user chooses the proxy image. HAProxy 3.0 reports
#: up to 40 rows and 200 columns, in 20 KiB.
MAX_STATISTICS_BYTES = 64 * 1024
MAX_STATISTICS_ROWS = 64
MAX_STATISTICS_COLUMNS = 512
#: Limits how many pods are contacted, because anyone in the namespace can give a pod the proxies' labels. The value is
#: twice the maximum of spec.proxy.replicas, to allow for a rollout.
MAX_PROXIES = 18

#: The active drains, by member address. This keeps the tasks alive, since the event loop has only weak references.
_drain_tasks: dict[str, asyncio.Task[None]] = {}


@dataclass(frozen=True, slots=True)
class Proxies:
    """The stats page URLs of a cluster's ready proxies, and the Authorization header for them."""

    stats_urls: tuple[str, ...] = ()
    authorization: str = ""
    #: The HAProxy admin actions that drain a member, in order.
    actions: tuple[str, ...] = ("hnolb",)

    @classmethod
    def of(cls, state: ClusterState) -> Self:
        """Return the cluster's ready proxies. The result is empty if the stats credentials are missing."""
        login = state.observed.objects.secret_data(state.applied.names.proxy)
        if "username" not in login or "password" not in login:
            return cls()
        addresses = [pod.ip for pod in ready_proxies(state)][:MAX_PROXIES]
        pages = tuple(f"http://{bracket_ipv6(ip)}:{STATS_PORT}{STATS_PATH}" for ip in addresses)
        return cls(pages, f"Basic {b64encode(login['username'] + b':' + login['password']).decode()}")

    async def drain(self, member: Endpoint | None) -> None:
        """Route new connections away from the member. The drain continues in the background. Never raises."""
        if member is None:
            return
        address = _host(member.address)
        if previous_task := _drain_tasks.pop(address, None):  # A rejected step is being retried.
            previous_task.cancel()
        remaining = await self._send_drain(address)
        if remaining.stats_urls:
            _drain_tasks[address] = asyncio.create_task(remaining._keep_drained(address), name=f"drain {address}")

    @asynccontextmanager
    async def disconnected(self, member: Endpoint | None) -> AsyncIterator[None]:
        """Drain the member for the duration of the block, and close its open connections.

        A member that stops closes its connections itself. A member that is being defragmented does not, so its
        connections would stall until two health checks have timed out. Requests in flight fail, and their clients
        reconnect to other members.
        """
        await replace(self, actions=("hnolb", "shutdown")).drain(member)
        try:
            yield
        finally:
            if member is not None and (task := _drain_tasks.pop(_host(member.address), None)):
                task.cancel()

    async def _keep_drained(self, address: str) -> None:
        remaining, deadline = self, asyncio.get_running_loop().time() + MAX_DRAIN_SECONDS
        while remaining.stats_urls and asyncio.get_running_loop().time() < deadline:
            await asyncio.sleep(DRAIN_INTERVAL_SECONDS)
            remaining = await remaining._send_drain(address)
        _drain_tasks.pop(address, None)

    async def _send_drain(self, address: str) -> Self:
        """Drain the member at each proxy, and return the proxies that do not yet consider it down."""
        if not self.stats_urls:
            return self
        headers = {"Authorization": self.authorization, "Accept-Encoding": "identity"}
        async with aiohttp.ClientSession(
            headers=headers, auto_decompress=False, cookie_jar=aiohttp.DummyCookieJar()
        ) as session:
            still_active = await asyncio.gather(
                *(_drain(session, page, address, self.actions) for page in self.stats_urls)
            )
        return replace(self, stats_urls=tuple(compress(self.stats_urls, still_active)))


async def _drain(session: aiohttp.ClientSession, page: str, address: str, actions: Sequence[str]) -> bool:
    """Drain the member at one proxy. Return False on an error, or if the member is already down or absent."""
    try:
        async with asyncio.timeout(PROXY_TIMEOUT_SECONDS):
            async with session.get(f"{page};csv", allow_redirects=False, raise_for_status=True) as response:
                members = parse_backend_servers((await read_body(response, MAX_STATISTICS_BYTES)).decode())
            for (backend, server_name), action in product(servers_to_drain(address, members), actions):
                command = {"s": server_name, "action": action, "b": backend}
                async with session.post(page, data=command, allow_redirects=False, raise_for_status=True) as response:
                    result = response.headers.get("Location", "").rpartition("=")[2]
                if result != "DONE":
                    log.info("proxy.drain_failed", proxy=page, member=address, error=result)
    except (aiohttp.ClientError, TimeoutError, csv.Error, LookupError, ValueError) as error:  # It may not be HAProxy.
        log.info("proxy.drain_failed", proxy=page, member=address, error=str(error) or type(error).__name__)
        return False
    return any(member.address == address and not member.status.startswith(_DOWN_STATUSES) for member in members)


@dataclass(frozen=True, slots=True)
class BackendServer:
    """A member's server entry in an HAProxy backend. `status` is HAProxy's, such as `UP`, `UP 1/2` or `NOLB`."""

    backend: str
    name: str
    status: str
    address: str


_DOWN_STATUSES = ("DOWN", "MAINT")


def parse_backend_servers(statistics: str) -> Sequence[BackendServer]:
    """Parse HAProxy's CSV statistics, and return the member entries that have an address.

    Raises:
        ValueError: There are too many rows or columns.
    """
    if (
        statistics.count("\n") > MAX_STATISTICS_ROWS
        or statistics.partition("\n")[0].count(",") > MAX_STATISTICS_COLUMNS
    ):
        raise ValueError("the statistics have too many rows or columns")
    rows = csv.DictReader(io.StringIO(statistics.removeprefix("# ")))
    servers = (
        BackendServer(row["pxname"], row["svname"], row["status"] or "", _host(row["addr"] or "")) for row in rows
    )
    return [member for member in servers if member.backend in BACKENDS and member.address]


def servers_to_drain(address: str, members: Sequence[BackendServer]) -> Sequence[tuple[str, str]]:
    """Return the (backend, server name) pairs that still send new connections to the address.

    A backend is skipped if no other member is up, because the last member may still accept a connection.
    """
    up = [(server.backend, server.address == address) for server in members if server.status == "UP"]
    return [
        (server.backend, server.name)
        for server in members
        if server.address == address and server.status.startswith("UP") and (server.backend, False) in up
    ]


def _host(address: str) -> str:
    """Return the IP address in `host:port`."""
    return address.rpartition(":")[0].strip("[]")
