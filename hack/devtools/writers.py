"""An open-loop write load for tests and benchmarks: it writes to every member at a fixed rate.

An unresponsive member does not delay other writes, so the gap between acknowledged writes is what a client with all
endpoints would see. The endpoints are updated as pods change.
"""

import asyncio
import threading
import time
from dataclasses import dataclass, field
from typing import Self
from uuid import uuid4

from devtools import kube
from devtools.endpoints import Endpoints
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import read_pages
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint

WRITE_TIMEOUT_SECONDS = 1.0
#: A longer gap between acknowledged writes triggers a sample of the machine's load.
LONG_GAP_SECONDS = 1.0


@dataclass(kw_only=True, slots=True)
class Writers:
    """A context manager that writes to each member or proxy of a TLS-enabled EtcdCluster.

    `interval_seconds` is the time between writes to one pod. `application` selects the pods, as in `Endpoints`.
    """

    cluster: kube.Cluster
    namespace: str
    name: str
    interval_seconds: float = 0.02
    application: str = "etcd"
    #: The keys whose write was acknowledged.
    acknowledged: set[str] = field(default_factory=set)
    #: The number of failed writes, by error kind.
    error_counts: dict[str, int] = field(default_factory=dict)
    #: The longest time in seconds without any acknowledged write. Callers can reset it to zero.
    longest_gap: float = 0.0
    #: The longest time in seconds between acknowledged writes, by pod.
    longest_gaps: dict[str, float] = field(default_factory=dict)
    #: The highest timeout factor that was sampled after a long gap.
    timeout_factor: float = 1.0
    #: Each load has its own keys. Otherwise, those of an earlier load could hide lost writes.
    _prefix: str = field(default_factory=lambda: f"writers/{uuid4().hex[:8]}")
    _last_ack: float = 0.0
    _last_ack_by_pod: dict[str, float] = field(default_factory=dict)
    _endpoints: Endpoints = field(init=False)
    _acknowledgement: threading.Event = field(default_factory=threading.Event)
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread = field(init=False)

    def __enter__(self) -> Self:
        self._endpoints = Endpoints(
            cluster=self.cluster, namespace=self.namespace, name=self.name, application=self.application
        )
        self._endpoints.start()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._write()), daemon=True, name="writers")
        self._thread.start()
        self.wait_for_write(30)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(30)
        self._endpoints.stop()

    def wait_for_write(self, timeout: float) -> None:
        """Wait until the next write is acknowledged. Raises AssertionError after `timeout` seconds."""
        self._acknowledgement.clear()
        assert self._acknowledgement.wait(timeout), f"no write was acknowledged: {self.error_counts}"

    def find_lost_keys(self) -> set[str]:
        """Read the acknowledged keys through one member, and return those that are missing."""
        endpoint = next(iter(self._endpoints.current.values()))

        async def find_missing() -> set[str]:
            async with EtcdClient(idle=60) as client:
                start, end = f"{self._prefix}/".encode(), f"{self._prefix}0".encode()
                pages = read_pages(client, endpoint, start, end, revision=0, keys_only=True)
                return self.acknowledged - {pair.key.decode() async for page in pages for pair in page.pairs}

        return asyncio.run(find_missing())

    async def _write(self) -> None:
        due, number = time.monotonic(), 0
        async with EtcdClient(idle=60) as client, asyncio.TaskGroup() as puts:
            while not self._stop.is_set():
                number += 1
                for member, endpoint in self._endpoints.current.items():
                    puts.create_task(self._put(client, member, endpoint, number))
                due = max(due + self.interval_seconds, time.monotonic() - self.interval_seconds)
                await asyncio.sleep(max(0.0, due - time.monotonic()))
        self._record_gap(time.monotonic())

    async def _put(self, client: EtcdClient, member: str, endpoint: Endpoint, number: int) -> None:
        key = f"{self._prefix}/{number:06}/{member}"
        try:
            await client.put(endpoint, key.encode(), b"x", timeout=WRITE_TIMEOUT_SECONDS)
        except EtcdError as error:
            self.error_counts[error.kind] = self.error_counts.get(error.kind, 0) + 1
            return
        self.acknowledged.add(key)
        now = time.monotonic()
        self._record_gap(now)
        self._record_member_gap(member, now)
        self._acknowledgement.set()

    def _record_gap(self, now: float) -> None:
        if self._last_ack:
            self.longest_gap = max(self.longest_gap, self._sample_load_after(now - self._last_ack))
        self._last_ack = now

    def _record_member_gap(self, member: str, now: float) -> None:
        gap = self._sample_load_after(now - self._last_ack_by_pod.get(member, now))
        self.longest_gaps[member] = max(self.longest_gaps.get(member, 0.0), gap)
        self._last_ack_by_pod[member] = now

    def _sample_load_after(self, gap: float) -> float:
        if gap > LONG_GAP_SECONDS:
            self.timeout_factor = max(self.timeout_factor, self.cluster.timeout_factor())
        return gap
