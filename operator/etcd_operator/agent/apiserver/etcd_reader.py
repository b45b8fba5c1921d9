"""Blocking etcd reads that keep their connections open, for an agent that polls."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.model import Alarm, Endpoint

#: Short, because an address that drops packets stalls the polling loop in `standby` for this long.
_POLL_TIMEOUT_SECONDS = 1.0


class EtcdReader(Protocol):
    """Linearizable etcd reads. Every method can raise `EtcdError`."""

    def value(self, endpoint: Endpoint, key: bytes) -> bytes | None:
        """Return the value of the key, or None if it does not exist."""

    def alarms(self, endpoint: Endpoint) -> tuple[Alarm, ...]:
        """Return the active alarms."""

    def client_urls(self, endpoint: Endpoint) -> tuple[str, ...]:
        """Return the advertised client URLs of all members."""


@dataclass(frozen=True, slots=True)
class _NetworkReader:
    runner: asyncio.Runner
    etcd: EtcdClient

    def value(self, endpoint: Endpoint, key: bytes) -> bytes | None:
        page = self.runner.run(self.etcd.range(endpoint, key, key + b"\0", limit=1, timeout=_POLL_TIMEOUT_SECONDS))
        return page.pairs[0].value if page.pairs else None

    def alarms(self, endpoint: Endpoint) -> tuple[Alarm, ...]:
        return self.runner.run(self.etcd.alarms(endpoint))

    def client_urls(self, endpoint: Endpoint) -> tuple[str, ...]:
        listed = self.runner.run(self.etcd.members(endpoint, linearizable=True))
        return tuple(url for member in listed.members for url in member.client_urls)


@contextmanager
def open_etcd_reader() -> Iterator[EtcdReader]:
    """Yield a reader that uses the network. The calling thread must not run an event loop."""
    with asyncio.Runner() as runner:
        etcd = EtcdClient()
        try:
            yield _NetworkReader(runner, etcd)
        finally:
            runner.run(etcd.aclose())
