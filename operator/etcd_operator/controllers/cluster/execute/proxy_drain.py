"""Taking a member out at the proxies from just before it stops until it is gone.

I/O, and nothing that anything waits for: without it a new connection may meet a member that just stops, or an address
that nobody has any more, and is a second late or breaks [seen]. HAProxy is told that the member's last check asked for
no new connections; the next one that passes, within a second, takes that back, and is answered by the same order again.
So a drain that nobody goes on with, as the operator died, ends by itself.
"""

import asyncio
import csv
import io
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import Self

import aiohttp
import structlog

from etcd_operator.controllers.cluster.resources.haproxy import BACKENDS, STATS_PATH, STATS_PORT
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.proxies import ready_proxies
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.views import secret_data

log = structlog.get_logger(__name__)

#: Seconds for which a restart may be held up by a proxy that does not answer, or not in time.
PATIENCE = 1.0
#: Seconds between two looks at a member that is to stay out, and for how long: etcd waits 7 s for calls that last.
PACE, LASTING = 0.2, 20.0

#: By address, the members that are kept out now; the event loop alone would forget its tasks.
_kept_out: dict[str, asyncio.Task[None]] = {}


@dataclass(frozen=True, slots=True)
class Proxies:
    """The statistics pages of the proxies that serve now, and the header that opens them."""

    pages: tuple[str, ...] = ()
    authorization: str = ""

    @classmethod
    def of(cls, state: ClusterState) -> Self:
        """Those of one cluster, as they were seen."""
        login = secret_data(state.observed.objects.secrets.get(state.desired.names.proxy))
        if "username" not in login or "password" not in login:
            return cls()
        addresses = [pod["status"]["podIP"] for pod in ready_proxies(state)]
        pages = tuple(f"http://{f'[{ip}]' if ':' in ip else ip}:{STATS_PORT}{STATS_PATH}" for ip in addresses)
        return cls(pages, f"Basic {b64encode(login['username'] + b':' + login['password']).decode()}")

    async def drain(self, member: Endpoint | None) -> None:
        """Send new connections past that member, until it is gone; returns once the proxies know, never raises."""
        if member is None:
            return
        address = _host(member.address)
        if before := _kept_out.pop(address, None):  # what was to be done to it was refused, and is tried again
            before.cancel()
        left = await self._tell(address)
        if left.pages:
            _kept_out[address] = asyncio.create_task(left._keep_out(address), name=f"drain {address}")

    async def _keep_out(self, address: str) -> None:
        left, until = self, asyncio.get_running_loop().time() + LASTING
        while left.pages and asyncio.get_running_loop().time() < until:
            await asyncio.sleep(PACE)
            left = await left._tell(address)
        _kept_out.pop(address, None)

    async def _tell(self, address: str) -> Self:
        """Have each proxy drain the member; those that still had it."""
        if not self.pages:
            return self
        async with aiohttp.ClientSession(headers={"Authorization": self.authorization}) as session:
            had = await asyncio.gather(*(_drain(session, page, address) for page in self.pages))
        return replace(self, pages=tuple(compress(self.pages, had)))


async def _drain(session: aiohttp.ClientSession, page: str, address: str) -> bool:
    """Whether that proxy still had the member."""
    try:
        async with asyncio.timeout(PATIENCE):
            async with session.get(f"{page};csv", raise_for_status=True) as answer:
                members = members_of(await answer.text())
            for backend, place in places_of(address, members):
                order = {"s": place, "action": "hnolb", "b": backend}
                async with session.post(page, data=order, allow_redirects=False, raise_for_status=True) as answer:
                    told = answer.headers.get("Location", "").rpartition("=")[2]
                if told != "DONE":
                    log.info("proxy.not_drained", proxy=page, member=address, error=told)
    except (aiohttp.ClientError, TimeoutError, csv.Error, LookupError, ValueError) as error:  # or it is no HAProxy
        log.info("proxy.not_drained", proxy=page, member=address, error=str(error) or type(error).__name__)
        return False
    return any(member.address == address and not member.status.startswith(_GONE) for member in members)


@dataclass(frozen=True, slots=True)
class Member:
    """A member as a proxy has it behind one of its ports. status: HAProxy's word, as `UP`, `UP 1/2` or `NOLB`."""

    backend: str
    place: str
    status: str
    address: str


_GONE = ("DOWN", "MAINT")


def members_of(statistics: str) -> Sequence[Member]:
    """Those that have an address, from a proxy's statistics as CSV."""
    rows = csv.DictReader(io.StringIO(statistics.removeprefix("# ")))
    found = (Member(row["pxname"], row["svname"], row["status"], _host(row["addr"] or "")) for row in rows)
    return [member for member in found if member.backend in BACKENDS and member.address]


def places_of(address: str, members: Sequence[Member]) -> Sequence[tuple[str, str]]:
    """By backend, the place from which new connections still go to that address; not where no other member is up.

    The last member is better than none: it may take a connection still.
    """
    up = [(each.backend, each.address == address) for each in members if each.status == "UP"]
    return [
        (each.backend, each.place)
        for each in members
        if each.address == address and each.status.startswith("UP") and (each.backend, False) in up
    ]


def _host(address: str) -> str:
    """The IP address of `host:port`."""
    return address.rpartition(":")[0].strip("[]")
