"""The table of a pack: the name and the size of each segment. Like the names of loose segments, it is not encrypted."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.checksums import ChecksumError, checksum_of
from etcd_operator.agent.store.interface import SegmentStore
from etcd_operator.agent.store.stream import DamagedError, decompress_at_most
from etcd_operator.core.compression import zstd
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.segments import Pack, Recording, Segment, Span

#: The first line. Another format needs another value.
_MAGIC: Final = b"etcd-pack-1\n"
#: With the longest names, this allows for 16,000 segments. It applies before and after compression.
MAX_TABLE_BYTES: Final = 4 * 2**20


class PackedSegment(NamedTuple):
    """The bytes of a pack from `offset` to `end` are exactly those of the loose segment."""

    segment: Segment
    offset: int
    size_bytes: int

    @property
    def end(self) -> int:
        return self.offset + self.size_bytes


@dataclass(frozen=True, kw_only=True, slots=True)
class PackTable:
    """`segments` are in the order of their revisions and of their offsets."""

    index_checksum: str
    segments: Sequence[PackedSegment]


def encode_table(segments: Sequence[tuple[Segment, int]], index: bytes) -> tuple[Pack, bytes]:
    """Return a pack and its table, given consecutive segments with their sizes, and the index as it is stored."""
    lines = [checksum_of(index), *(f"{segment.name} {size_bytes}" for segment, size_bytes in segments)]
    table = zstd.compress(_MAGIC + "".join(f"{line}\n" for line in lines).encode())
    (span,) = _join_spans([segment for segment, _ in segments])
    pack = Pack(
        span=span,
        checksum=checksum_of(table),
        table_bytes=len(table),
        index_bytes=len(index),
        segments_bytes=sum(size_bytes for _, size_bytes in segments),
    )
    return pack, table


def decode_table(pack: Pack, content: bytes) -> PackTable:
    """Verify and decode the `table_bytes` at the start of the pack, or those at `table_copy_offset`.

    Raises:
        DamagedError: The table does not belong to the pack's name.
        AgentError: The table has an unknown format.
    """
    if checksum_of(content) != pack.checksum:
        raise ChecksumError("Its table does not match the checksum in its name.")
    text = decompress_at_most(content, MAX_TABLE_BYTES)
    if not text.startswith(_MAGIC):
        message = f"Pack {pack.name} has a format that this release cannot read. Use a newer release."
        raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)
    try:
        index_checksum, *lines = text.removeprefix(_MAGIC).decode("ascii").splitlines()
        entries = _parse_entries(lines, pack.head_bytes)
    except ValueError:
        raise DamagedError("Its table cannot be decoded.") from None
    spans = _join_spans([entry.segment for entry in entries])
    if spans != (pack.span,) or entries[-1].end != pack.table_copy_offset:
        raise DamagedError("Its table does not match the revisions, times and sizes in its name.")
    return PackTable(index_checksum=index_checksum, segments=entries)


async def read_table(store: SegmentStore, path: str, pack: Pack, head: bytes) -> PackTable:
    """Like `decode_table`, given the start of the pack. If that is damaged, download the table's copy."""
    try:
        return decode_table(pack, head[: pack.table_bytes])
    except DamagedError:
        return decode_table(pack, await store.read_range(path, pack.table_copy_offset, pack.size_bytes))


def _parse_entries(lines: Sequence[str], offset: int) -> list[PackedSegment]:
    """Raise `ValueError` unless the lines describe consecutive segments."""
    entries: list[PackedSegment] = []
    for line in lines:
        name, size = line.split(" ")
        segment = Segment.parse(name)
        if segment is None or not size.isdigit():
            raise ValueError(line)
        if entries and segment.span.first_revision != entries[-1].segment.span.last_revision + 1:
            raise ValueError(line)
        entries.append(PackedSegment(segment, offset, int(size)))
        offset = entries[-1].end
    return entries


def _join_spans(segments: Sequence[Segment]) -> tuple[Span, ...]:
    return Recording().with_spans(segment.span for segment in segments).spans
