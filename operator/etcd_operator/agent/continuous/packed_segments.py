"""Deletes the loose segments that a pack repeats. It needs no private key.

This only saves space and listings. If the store denies or locks a deletion, the segments expire like any others.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from typing import Final

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.prune import delete_files
from etcd_operator.agent.store.checksums import checksum_of, verify_checksum
from etcd_operator.agent.store.damage import check_file, write_markers
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError
from etcd_operator.agent.store.interface import BackupStore, Readable
from etcd_operator.agent.store.pack_table import PackTable, decode_table
from etcd_operator.agent.store.segments import damage_markers, scan_files, stored_name
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.store.segments import Pack, Segment, Span, segment_folder, to_milliseconds

#: A reader that listed the store before the pack existed has this long to download the loose segments.
GRACE_PERIOD: Final = timedelta(hours=1)
#: This is less than the pod's deadline. The next run continues.
_TIMEOUT_SECONDS: Final = 1200


async def delete_packed_segments(store: BackupStore, schedule: str, now: datetime) -> None:
    """Go through the schedule's packs, oldest first, until the store refuses. Errors are only printed."""
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            for pack, last_segment in await _find_repeating_packs(store, schedule, now - GRACE_PERIOD):
                locked_until = await store.locked_until(stored_name(schedule, last_segment))
                if (locked_until and locked_until > now) or not await _delete_segments_of(store, schedule, pack):
                    print("The remaining packed segments are locked.", flush=True)
                    return
    except (StoreError, TimeoutError) as error:
        print(f"The remaining packed segments are not deleted. {error}", flush=True)


async def _find_repeating_packs(store: BackupStore, schedule: str, before: datetime) -> list[tuple[Pack, str]]:
    """Return the packs that end before the time and whose last segment is still loose, with that segment's name.

    A directory lists in no order, and can have too many segments for memory. This therefore lists the folder twice.
    """
    packs = [pack async for names in scan_files(store, schedule) for pack in filter(None, map(Pack.parse, names))]
    due = {_end_of(pack.span): pack for pack in packs if pack.span.until_ms <= to_milliseconds(before)}
    found: list[tuple[Pack, str]] = []
    async for names in store.scan(segment_folder(schedule)):
        segments = filter(None, map(Segment.parse, names))
        found += [(pack, segment.name) for segment in segments if (pack := due.get(_end_of(segment.span)))]
    return sorted(found, key=lambda item: item[0].span.until_ms)


def _end_of(span: Span) -> tuple[str, int, int]:
    return span.timeline, span.last_revision, span.until_ms


async def _delete_segments_of(store: BackupStore, schedule: str, pack: Pack) -> bool:
    """Return False if a segment is locked. The last one is deleted last, so that a later run finds the others."""
    try:
        table = await verify_pack(store, schedule, pack)
    except (DamagedError, AgentError) as error:
        if isinstance(error, StoreError) and not isinstance(error, ObjectNotFoundError):
            raise
        print(f"Pack {pack.name} is not usable, so its segments stay loose. {error}", flush=True)
        if isinstance(error, DamagedError):
            findings = await check_file(store, stored_name(schedule, pack.name), pack, pack.size_bytes, None)
            await write_markers(store, damage_markers(schedule, findings.damaged))
        return True
    *others, last = (stored_name(schedule, entry.segment.name) for entry in table.segments)
    return await delete_files(store, others) and await delete_files(store, [last])


async def verify_pack(store: Readable, schedule: str, pack: Pack) -> PackTable:
    """Download a whole pack, and verify each of its bytes. Memory holds one segment at a time.

    Raises:
        DamagedError: A part of the pack is damaged.
        AgentError: The store fails, or the pack has an unknown format.
    """
    async with contextlib.aclosing(store.read(stored_name(schedule, pack.name))) as chunks:
        file = _Parts(chunks)
        table = decode_table(pack, await file.read(pack.table_bytes))
        if checksum_of(await file.read(pack.index_bytes)) != table.index_checksum:
            raise DamagedError("Its index does not match its checksum.")
        for entry in table.segments:
            verify_checksum(entry.segment, await file.read(entry.size_bytes))
        if checksum_of(await file.read(pack.table_bytes + 1)) != pack.checksum:
            raise DamagedError("It does not end with a copy of its table.")
    return table


class _Parts:
    """Divides a download into parts of given sizes. A part is shorter if the file ends."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self._chunks = chunks
        self._unread = bytearray()

    async def read(self, size_bytes: int) -> bytes:
        while len(self._unread) < size_bytes and (chunk := await anext(self._chunks, None)) is not None:
            self._unread += chunk
        part = bytes(memoryview(self._unread)[:size_bytes])
        del self._unread[:size_bytes]
        return part
