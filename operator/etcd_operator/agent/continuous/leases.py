"""Keep all leases of the scratch etcd alive. An expired lease would delete keys in a revision that the source lacks.

This container starts before etcd, because a lease in the base can expire within seconds.
"""

import asyncio
import contextlib
import time
from pathlib import Path
from typing import Final

from etcd_operator.agent.backup.save import read_tls_identity
from etcd_operator.clients.etcd.history import ScratchEtcd
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.protocol import LEASES_PORT, SCRATCH_ADDRESS, SCRATCH_TLS

#: Well below the shortest TTL, which is 2 seconds with etcd's default election timeout.
POLL_SECONDS: Final = 0.2


async def keep_leases_alive(endpoint: Endpoint) -> None:
    """Renew each lease after a third of its TTL, until the task is canceled."""
    while True:
        # A new connection avoids gRPC's reconnect backoff while etcd starts.
        with contextlib.suppress(EtcdError):
            async with ScratchEtcd(endpoint) as scratch:
                await _renew_forever(scratch)
        await asyncio.sleep(POLL_SECONDS)


async def _renew_forever(scratch: ScratchEtcd) -> None:
    due_times: dict[int, float] = {}
    while True:
        now = time.monotonic()
        due_times = {lease_id: due_times.get(lease_id, now) for lease_id in await scratch.lease_ids()}
        if due := [lease_id for lease_id, due_time in due_times.items() if due_time <= now]:
            ttls = await scratch.renew_leases(due)
            due_times |= {lease_id: now + ttl / 3 for lease_id, ttl in ttls.items()}
        await asyncio.sleep(POLL_SECONDS)


async def main(folder: Path) -> None:
    """Listen for the startup probe, which lets etcd start, and then renew the leases."""
    endpoint = Endpoint(address=SCRATCH_ADDRESS, tls=read_tls_identity(folder / SCRATCH_TLS))
    async with await asyncio.start_server(lambda _, writer: writer.close(), None, LEASES_PORT):
        await keep_leases_alive(endpoint)
