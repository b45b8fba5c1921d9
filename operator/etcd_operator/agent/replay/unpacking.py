"""Turns any mix of packs and loose segments into one sorted sequence of segments, without downloading them."""

import asyncio
import contextlib
import heapq
from collections.abc import AsyncGenerator, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.pack_index import IndexedWrite, PackIndex, UnusableIndexError, decode_index
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import SegmentStore
from etcd_operator.agent.store.pack_table import PackTable, read_table
from etcd_operator.agent.store.prefetch import Download, prefetch
from etcd_operator.agent.store.segments import StoredFile, StoredPack, StoredSegment, parse_files
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.store.segments import Span, name_after_segments, name_before_segments, segment_folder

_SortKey = tuple[int, int, int, int, int, str, str]


class Unusable(NamedTuple):
    """A file that cannot be read. `error` is a `DamagedError`, or the error of the store or of the decryption."""

    stored: StoredFile
    error: AgentError | DamagedError

    @classmethod
    def of(cls, stored: StoredFile, error: AgentError | DamagedError) -> "Unusable":
        return cls(stored, error.with_traceback(None))  # The traceback would keep the content in memory.

    @property
    def is_lost(self) -> bool:
        """Whether neither a retry nor another key can help."""
        return isinstance(self.error, DamagedError | ObjectNotFoundError)

    @property
    def concerns_one_file(self) -> bool:
        """Whether another copy may be readable. None is if the store is unavailable, or the key is wrong."""
        return self.is_lost or (isinstance(self.error, StoreError) and is_refusal(self.error))

    def __str__(self) -> str:
        if isinstance(self.error, DamagedError):
            return f"{self.stored} is damaged. {self.error}"
        return f"{self.stored} was deleted." if self.is_lost else str(self.error)


@dataclass(frozen=True, kw_only=True, slots=True)
class IndexQuery:
    """What a command wants to know. A packed segment is downloaded only if its pack's index cannot tell that.

    Attributes:
        has_key: Whether the key's writes matter.
        needs_value: Whether the value of such a write matters too.
    """

    has_key: Callable[[bytes], bool]
    needs_value: Callable[[IndexedWrite], bool]


class Outline(NamedTuple):
    """What an index says about a segment. `writes` are those that matter to an `IndexQuery`."""

    previous_fingerprint: int
    last_fingerprint: int
    writes: Sequence[IndexedWrite]


class _SearchedIndex:
    """A pack's index, and where it has the keys of a query."""

    def __init__(self, index: PackIndex, query: IndexQuery) -> None:
        numbers = [number for number, key in enumerate(index.keys) if query.has_key(key)]
        self._index = index
        self._query = query
        self._keys = {index.keys[number] for number in numbers}
        self._positions = set(index.find_segments(numbers))

    def outline(self, position: int) -> Outline | None:
        """Return None if the query needs the segment itself."""
        writes = []
        if position in self._positions:
            writes = [write for write in self._index.read_writes(position) if write.key in self._keys]
        if any(map(self._query.needs_value, writes)):
            return None
        segment = self._index.segments[position]
        return Outline(segment.previous_fingerprint, segment.last_fingerprint, writes)


class Entry(NamedTuple):
    """A segment, or a pack whose segments are unknown because of `problem`."""

    stored: StoredFile
    outline: Callable[[], Outline | None] | None = None
    problem: Unusable | None = None

    @property
    def span(self) -> Span:
        return self.stored.span


def sort_key(stored: StoredFile, *, reverse: bool = False) -> _SortKey:
    """The order does not depend on the listing or on packs, so that all members choose the same segments."""
    span = stored.span
    start = -span.last_revision if reverse else span.first_revision
    checksum = stored.segment.checksum if isinstance(stored, StoredSegment) else ""
    return start, span.first_revision, span.last_revision, span.since_ms, span.until_ms, checksum, stored.schedule


class Unpacker:
    """Reads the tables and indexes of one timeline's packs. All methods can raise `StoreError`."""

    def __init__(self, store: SegmentStore, identities: Sequence[Any]) -> None:
        self._store = store
        self._identities = identities

    async def read_entries(
        self, files: Sequence[StoredFile], query: IndexQuery | None = None, *, reverse: bool = False
    ) -> AsyncGenerator[Entry, None]:
        """Yield each segment once, in the order of `sort_key`. A packed copy is preferred to a loose one."""
        key = partial(sort_key, reverse=reverse)
        files = sorted(files, key=lambda stored: (key(stored)[0], isinstance(stored, StoredSegment)))
        waiting: dict[_SortKey, Entry] = {}
        order: list[_SortKey] = []
        async with contextlib.aclosing(prefetch(self._head_downloads(files, query))) as heads:
            for stored in files:
                start = key(stored)[0]
                while order and order[0][0] < start:
                    yield waiting.pop(heapq.heappop(order))
                if isinstance(stored, StoredPack):
                    entries = await self._unpack(stored, await anext(heads), query)
                else:
                    entries = [Entry(stored)]
                for entry in entries:
                    if waiting.setdefault(position := key(entry.stored), entry) is entry:
                        heapq.heappush(order, position)
        for position in sorted(order):
            yield waiting[position]

    async def _head_downloads(
        self, files: Sequence[StoredFile], query: IndexQuery | None
    ) -> AsyncGenerator[Download[bytes | Unusable], None]:
        for stored in files:
            if isinstance(stored, StoredPack):
                size_bytes = stored.pack.head_bytes if query else stored.pack.table_bytes
                yield size_bytes, partial(read_part, self._store, stored, 0, size_bytes)

    async def _unpack(self, stored: StoredPack, head: bytes | Unusable, query: IndexQuery | None) -> list[Entry]:
        if isinstance(head, Unusable):
            return await self._replace(stored, head)
        try:
            table = await read_table(self._store, stored.path, stored.pack, head)
        except (AgentError, DamagedError) as error:
            return await self._replace(stored, Unusable.of(stored, error))
        segments = [
            StoredSegment(stored.schedule, segment, size_bytes, stored.pack, offset)
            for segment, offset, size_bytes in table.segments
        ]
        if query is None:
            return list(map(Entry, segments))
        try:
            index = await asyncio.to_thread(self._search_index, table, head[stored.pack.table_bytes :], query)
        except UnusableIndexError:
            return list(map(Entry, segments))
        return [Entry(segment, partial(index.outline, position)) for position, segment in enumerate(segments)]

    def _search_index(self, table: PackTable, content: bytes, query: IndexQuery) -> _SearchedIndex:
        return _SearchedIndex(decode_index(table, content, self._identities), query)

    async def _replace(self, stored: StoredPack, problem: Unusable) -> list[Entry]:
        """Return the problem, and the pack's segments that are still loose. The first listing may have skipped them."""
        span, entries = stored.span, [Entry(stored, problem=problem)]
        start, end = (
            name_before_segments(span.timeline, revision) for revision in (span.first_revision, span.last_revision + 2)
        )

        def skip(last_name: str) -> str:
            return start if last_name < end else name_after_segments(span.timeline)

        async for sizes in self._store.scan(segment_folder(stored.schedule), skip):
            for file in parse_files(stored.schedule, sizes, span.timeline, span.first_revision - 1):
                is_inside = (
                    span.first_revision <= file.span.first_revision and file.span.last_revision <= span.last_revision
                )
                if is_inside and isinstance(file, StoredSegment):
                    entries.append(Entry(file))
        return entries


async def read_part(store: SegmentStore, stored: StoredFile, start: int, end: int) -> bytes | Unusable:
    """Download a range of the object that has the file."""
    try:
        return await store.read_range(stored.path, start, end)
    except AgentError as error:
        return Unusable.of(stored, error)
