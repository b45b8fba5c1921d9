"""Groups the segments of a recorder into packs. It has no clock: the segments' own times say when an hour is over.

The recorder cannot decrypt a segment, so it must index each record while it records.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeVar

from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.replay.pack_index import IndexEncoder, SegmentWrites
from etcd_operator.agent.store.pack_table import encode_table
from etcd_operator.core.store.segments import Pack, Segment, Span

PACK_SECONDS: Final = 3600
#: A reader downloads and decodes all segments that have no pack yet. A busy cluster's packs therefore end sooner.
MAX_PACK_BYTES: Final = 48 * 2**20
FULL_PACK_WRITES: Final = 40_000
#: An hour at the shortest interval.
MAX_PACK_SEGMENTS: Final = 3600
#: Fewer segments stay loose.
MIN_PACK_SEGMENTS: Final = 2

T = TypeVar("T")


@dataclass(frozen=True, kw_only=True, slots=True)
class FinishedPack:
    """A pack without the content of its segments, which is too large for memory."""

    pack: Pack
    table: bytes
    index: bytes
    segments: Sequence[Segment]

    def chunks(self, read: Callable[[Segment], T]) -> Iterator[bytes | T]:
        """Yield the file's content. `read` returns a segment as it is stored, or an awaitable of that."""
        yield self.table + self.index
        yield from map(read, self.segments)
        yield self.table


@dataclass(slots=True)
class _OpenPack:
    segments: list[tuple[Segment, int]] = field(default_factory=list)
    size_bytes: int = 0
    write_count: int = 0
    index: IndexEncoder = field(default_factory=IndexEncoder)


class Packer:
    """Receives each record before the cutter does, and then each segment that the cutter emits.

    A segment stays loose if its times are unknown, or if it has more writes or larger ones than an index allows.
    """

    def __init__(self, recipients: Sequence[str], pack_seconds: float = PACK_SECONDS) -> None:
        self._recipients = recipients
        self._pack_ms = pack_seconds * 1000
        self._writes = SegmentWrites()
        self._open = _OpenPack()

    def add_record(self, record: Record) -> None:
        self._writes.add(record)

    def add_segment(self, segment: Segment, size_bytes: int) -> FinishedPack | None:
        """Add the segment that has the records since the previous one. Return the pack that ends before it, if any."""
        writes, self._writes = self._writes, SegmentWrites()
        if not segment.span.is_timed or not writes.is_complete(segment.span):
            return self.finish()
        can_extend = self._can_extend(segment.span, size_bytes) and self._open.index.has_room_for(writes)
        finished = None if can_extend else self.finish()
        if can_extend or self._open.index.has_room_for(writes):
            self._open.segments.append((segment, size_bytes))
            self._open.size_bytes += size_bytes
            self._open.write_count += len(writes.keys)
            self._open.index.add(writes)
        return finished

    def _can_extend(self, span: Span, size_bytes: int) -> bool:
        segments = self._open.segments
        if not 0 < len(segments) < MAX_PACK_SEGMENTS or self._open.size_bytes + size_bytes > MAX_PACK_BYTES:
            return False
        if self._open.write_count >= FULL_PACK_WRITES and len(segments) >= MIN_PACK_SEGMENTS:
            return False
        first, last = segments[0][0].span, segments[-1][0].span
        is_next = (span.timeline, span.first_revision) == (last.timeline, last.last_revision + 1)
        return is_next and span.since_ms == last.until_ms and span.since_ms - first.since_ms < self._pack_ms

    def finish(self) -> FinishedPack | None:
        """End the open pack. Return None if it has too few segments."""
        segments = [segment for segment, _ in self._open.segments]
        ended, self._open = self._open, _OpenPack()
        if len(segments) < MIN_PACK_SEGMENTS:
            return None
        index = ended.index.finish(self._recipients)
        pack, table = encode_table(ended.segments, index)
        return FinishedPack(pack=pack, table=table, index=index, segments=segments)
