"""Holds the Lease of a kube-controller-manager, so that it exits and no other one leads while keys are written.

The Lease keeps its short duration. If this process dies, a controller manager takes over as from any failed leader.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, GuardedWrite, KeyValue
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.keyspace.election import MAX_LEASE_SECONDS, seconds_to_outlast
from etcd_operator.core.keyspace.layout import range_of_key
from etcd_operator.core.keyspace.objects import Lease, read_lease, with_lease

_HOLDER_PREFIX = "etcdkeyrestore_"
_RENEWALS_PER_DURATION = 5
#: The kubelet can delay the restart of a controller manager for longer, if it has exited several times.
_SUCCESSOR_TIMEOUT_SECONDS = 60


class ControllerLease:
    """The Lease at `key`, for the EtcdKeyRestore with this `uid`. All methods raise `EtcdError`."""

    def __init__(self, client: EtcdClient, endpoint: Endpoint, key: bytes, uid: str) -> None:
        self._client = client
        self._endpoint = endpoint
        self._key = key
        self._holder = _HOLDER_PREFIX + uid
        self._is_taken = False

    @asynccontextmanager
    async def hold(self, progress: Progress) -> AsyncIterator[None]:
        """Run the block after the previous holder has exited. Without a usable Lease, run it at once."""
        progress.begin("Stopping")
        seconds = await self._take()
        if seconds is None:
            yield
            return
        self._is_taken = True
        renewals = asyncio.create_task(self._keep_renewing(seconds / _RENEWALS_PER_DURATION))
        try:
            await asyncio.sleep(seconds)
            yield
        finally:
            renewals.cancel()
            with suppress(EtcdError):  # The Lease then expires.
                await self._hand_over("")

    async def check(self) -> None:
        """Renew the Lease before a write, if it was taken. Raises `AgentError` if it has another holder."""
        if self._is_taken and not await self._hand_over(self._holder):
            message = "kube-controller-manager has started again, because its Lease was not renewed in time."
            raise AgentError(ErrorCode.ETCD_ERROR, message)

    async def wait_for_successor(self) -> None:
        """Wait for a limited time until a controller manager has taken the released Lease."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_SUCCESSOR_TIMEOUT_SECONDS):
                while self._is_taken and (found := await self._read()):
                    _, lease = found
                    if lease.holder:
                        return
                    await asyncio.sleep(seconds_to_outlast(lease) / _RENEWALS_PER_DURATION)

    async def _take(self) -> int | None:
        """Return how many seconds the previous holder may still run. Wait while another restore renews the Lease."""
        seen_revision, seen_at = 0, 0.0
        while found := await self._read():
            pair, lease = found
            if pair.mod_revision != seen_revision:
                seen_revision, seen_at = pair.mod_revision, time.monotonic()
            seconds = seconds_to_outlast(lease)
            is_other_restore = lease.holder.startswith(_HOLDER_PREFIX) and lease.holder != self._holder
            if is_other_restore and time.monotonic() - seen_at < seconds:
                await asyncio.sleep(seconds / _RENEWALS_PER_DURATION)
            elif await self._write(pair, lease, self._holder):
                return seconds
        return None

    async def _keep_renewing(self, interval_seconds: float) -> None:
        while True:
            await asyncio.sleep(interval_seconds)
            with suppress(EtcdError):  # `check` finds out whether the Lease was lost.
                await self._hand_over(self._holder)

    async def _hand_over(self, holder: str) -> bool:
        """Write the holder, and return True, unless the Lease is no longer this restore's."""
        while (found := await self._read()) and found[1].holder == self._holder:
            if await self._write(*found, holder):
                return True
        return False

    async def _read(self) -> tuple[KeyValue, Lease] | None:
        page = await self._client.range(self._endpoint, *range_of_key(self._key), limit=1)
        lease = read_lease(page.pairs[0].value) if page.pairs else None
        return (page.pairs[0], lease) if lease and lease.duration_seconds <= MAX_LEASE_SECONDS else None

    async def _write(self, pair: KeyValue, previous: Lease, holder: str) -> bool:
        """The duration stays, so that a later attempt still knows how long to wait."""
        lease = Lease(holder=holder, duration_seconds=seconds_to_outlast(previous), renewed_at=datetime.now(UTC))
        write = GuardedWrite(key=self._key, value=with_lease(pair.value, lease), mod_revision=pair.mod_revision)
        return all(await self._client.write_guarded(self._endpoint, [write]))
