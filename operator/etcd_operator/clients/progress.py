"""Reads the progress that helper pods serve at their IP addresses.

A pod that does not respond is not an error: it may have just started, or a NetworkPolicy may block the operator.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, closing
from typing import TypeVar

from pydantic import TypeAdapter

from etcd_operator.core.budget import SMALL_DOCUMENT, parse_json
from etcd_operator.core.helper.progress import (
    NoProgress,
    ProgressReport,
    Stage,
    TaskProgress,
    is_reporting,
    measure_progress,
)
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.kube.views import Pod

#: Limits of a progress request. The timeout applies to connecting, and again to reading.
PROGRESS_TIMEOUT_SECONDS, MAX_PROGRESS_BYTES = 1.0, 1024
#: New progress changes the status, which triggers another reconcile. Without this cache, progress requests and status
#: writes would alternate in a tight loop.
PROGRESS_TTL_SECONDS = 1.0
#: How long `ProgressReader.measure` keeps a report while its pod is too busy to respond.
LAST_REPORT_TTL_SECONDS = 30.0
#: No container of a helper pod listens on this port.
UNUSED_PORT = 8089

#: Limits of a request for the report of a recorder or a monitor.
REPORT_TIMEOUT_SECONDS, MAX_REPORT_BYTES = 3.0, 128 * 1024

T = TypeVar("T")

#: Queries the pod with the given IP address. See `fetch_progress`.
ProgressFetcher = Callable[[str], Awaitable[ProgressReport | NoProgress]]


class ProgressReader:
    """Queries each pod at most once per `PROGRESS_TTL_SECONDS`. No method raises an error."""

    def __init__(self, fetch: ProgressFetcher, monotonic: Callable[[], float]) -> None:
        self._fetch = fetch
        self._monotonic = monotonic
        self._entries: dict[str, tuple[float, ProgressReport | NoProgress]] = {}
        #: By pod UID.
        self._last_reports: dict[str, tuple[float, ProgressReport]] = {}

    async def get(self, address: str) -> ProgressReport | NoProgress:
        """Return the latest report of the pod at this IP address."""
        now = self._monotonic()
        self._entries = {pod: entry for pod, entry in self._entries.items() if now - entry[0] < PROGRESS_TTL_SECONDS}
        if address not in self._entries:
            response = await self._fetch(address)
            self._entries[address] = (self._monotonic(), response)
        return self._entries[address][1]

    async def measure(self, stages: Sequence[Stage], pod: Pod) -> TaskProgress | None:
        """Return the progress of a pod's task. See `measure_progress`."""
        if not is_reporting(stages, pod):
            return measure_progress(stages, pod, None)
        response = await self.get(pod.ip)
        now = self._monotonic()
        self._last_reports = {
            uid: entry for uid, entry in self._last_reports.items() if now - entry[0] < LAST_REPORT_TTL_SECONDS
        }
        if isinstance(response, ProgressReport):
            self._last_reports[pod.uid] = (now, response)
        last = self._last_reports.get(pod.uid)
        return measure_progress(stages, pod, last[1] if last else None)


async def fetch_progress(address: str, port: int = PROGRESS_PORT) -> ProgressReport | NoProgress:
    """Query a pod for its progress. The result is `UNKNOWN` if it is unreachable or its response is invalid."""
    try:
        async with _connect(address, port) as reader:
            try:
                data = await asyncio.wait_for(reader.read(MAX_PROGRESS_BYTES), PROGRESS_TIMEOUT_SECONDS)
            except TimeoutError:
                return NoProgress.UNKNOWN if await _is_behind_proxy(address) else NoProgress.SILENT
        response = parse_json(data, SMALL_DOCUMENT)
        done, total = int(response["done"]), int(response["total"])
        if not all(0 <= value < 2**63 for value in (done, total)):
            return NoProgress.UNKNOWN
        return ProgressReport(phase=str(response["phase"])[:20], done=done, total=total)
    except (OSError, ValueError, KeyError, TypeError, OverflowError):  # TimeoutError is an OSError
        return NoProgress.UNKNOWN


async def _is_behind_proxy(address: str) -> bool:
    """Whether a proxy, such as a service mesh sidecar, accepts the pod's connections. It may then never respond."""
    try:
        async with _connect(address, UNUSED_PORT):
            return True
    except OSError:
        return False


@asynccontextmanager
async def _connect(address: str, port: int) -> AsyncIterator[asyncio.StreamReader]:
    reader, writer = await asyncio.wait_for(asyncio.open_connection(address, port), PROGRESS_TIMEOUT_SECONDS)
    try:
        yield reader
    finally:
        writer.close()


async def fetch_json(address: str, adapter: TypeAdapter[T], port: int = PROGRESS_PORT) -> T | None:
    """Ask a long-running helper pod for its report. Return None if it is unreachable or its response is invalid."""
    try:
        async with asyncio.timeout(REPORT_TIMEOUT_SECONDS):
            reader, writer = await asyncio.open_connection(address, port, limit=MAX_REPORT_BYTES)
            with closing(writer):
                return adapter.validate_json(await reader.readline())
    except (OSError, ValueError):  # TimeoutError is an OSError
        return None
