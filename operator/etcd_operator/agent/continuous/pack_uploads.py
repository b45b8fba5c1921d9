"""Uploads a recorder's packs. A pack only repeats loose segments, so its failure is no problem of the recording."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from typing import Final

from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.packer import PACK_SECONDS, FinishedPack, Packer
from etcd_operator.agent.store.checksums import verify_checksum
from etcd_operator.agent.store.errors import ObjectLockedError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import read_segment, stored_name
from etcd_operator.core.store.segments import Segment

MAX_ATTEMPTS: Final = 3
RETRY_SECONDS: Final = 60.0
#: While the store is away, the indexes of the waiting packs may take this much memory. Further packs are dropped.
_MAX_WAITING_BYTES: Final = 16 * 2**20


class PackUploads:
    """The packs of one recorder, from their first record until they are in the store.

    Attributes:
        packer: It must receive each record before the cutter does.
        has_uploaded: Whether the store has a pack of this recorder.
    """

    def __init__(self, schedule: str, recipients: Sequence[str], buffer: SegmentBuffer) -> None:
        self.packer = Packer(recipients, PACK_SECONDS)
        self.has_uploaded = False
        self._schedule = schedule
        self._buffer = buffer
        self._waiting: deque[FinishedPack] = deque()
        self._failures = 0
        self._is_store_up = asyncio.Event()

    def add_segment(self, segment: Segment, size_bytes: int) -> None:
        finished = self.packer.add_segment(segment, size_bytes)
        if finished and sum(waiting.pack.head_bytes for waiting in self._waiting) < _MAX_WAITING_BYTES:
            self._waiting.append(finished)

    def note_uploaded_segment(self) -> None:
        self._is_store_up.set()

    async def upload_forever(self, current_store: Callable[[], BackupStore]) -> None:
        """Try only after the store has accepted a segment, so that an outage does not use up a pack's attempts."""
        while True:
            await self._is_store_up.wait()
            if not await self.upload_ready(current_store()):
                await asyncio.sleep(RETRY_SECONDS)
            self._is_store_up.clear()

    async def upload_ready(self, store: BackupStore) -> bool:
        """Upload the packs whose segments are all in the store. Return False after a failure."""
        while self._waiting and not self._buffer.is_pending(self._waiting[0].segments[-1]):
            finished = self._waiting[0]
            try:
                with suppress(ObjectLockedError):  # An attempt that seemed to fail has succeeded.
                    await store.write(stored_name(self._schedule, finished.pack.name), self._read(finished, store))
                self.has_uploaded = True
            except Exception as error:  # noqa: BLE001 - the store's library wraps the errors of the content
                print(f"Cannot store pack {finished.pack.name}. Its segments stay loose. {error}", flush=True)
                self._failures += 1
                if self._failures < MAX_ATTEMPTS:
                    return False
            self._failures = 0
            self._waiting.popleft()
        return True

    async def _read(self, finished: FinishedPack, store: BackupStore) -> AsyncIterator[bytes]:
        """Yield the pack's content. Its segments are downloaded, so that a healthy recorder needs no disk."""

        async def read(segment: Segment) -> bytes:
            content = await read_segment(store, self._schedule, segment)
            verify_checksum(segment, content)
            return content

        for chunk in finished.chunks(read):
            yield chunk if isinstance(chunk, bytes) else await chunk
