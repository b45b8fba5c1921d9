"""The index of a pack: each write without its value. It is compressed and encrypted like a segment.

A reader learns from it which segments change a key, and can count the writes of any keys and times. The index only
repeats the segments, so a reader that cannot use it reads them instead.
"""

import struct
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from typing import Any, Final, NamedTuple

import pyrage

from etcd_operator.agent.replay.codec import Record, encrypt
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.agent.store.pack_table import PackTable
from etcd_operator.agent.store.stream import DamagedError, decompress_at_most
from etcd_operator.core.compression import zstd
from etcd_operator.core.keyspace.objects import is_terminating, may_be_object
from etcd_operator.core.store.segments import Span

#: Starts every index. Another format needs another value.
_MAGIC: Final = b"etcd-pack-index-1\n"
#: The size of an index before compression. A reader refuses a larger one.
MAX_INDEX_BYTES: Final = 16 * 2**20
#: The recorder and a reader keep an object for each key.
MAX_INDEX_KEYS: Final = 100_000
#: Decoding the events of a larger revision could exceed the recorder's memory. etcd's default limit for a put is lower.
_MAX_REVISION_BYTES: Final = 2 * 2**20
#: The numbers of segments and of keys.
_HEADER: Final = struct.Struct(">II")
#: A segment's number of writes, the previous fingerprint of its first record, and the fingerprint of its last.
_SEGMENT: Final = struct.Struct(">IQQ")
#: The sizes of a key's length, of its number, and of the milliseconds between two writes.
_LENGTH_BYTES: Final = 4
_NUMBER_BYTES: Final = 4
_DELAY_BYTES: Final = 8
_WRITE_BYTES: Final = _NUMBER_BYTES + _DELAY_BYTES + 1

#: The flags of a write. One that has neither of the first two is an update.
CREATED: Final = 1
DELETED: Final = 2
#: An update of an object with a `deletionTimestamp`.
TERMINATING: Final = 4
#: Without this flag, `read_identity` returns None for the value.
MAY_BE_OBJECT: Final = 8
#: The write has the same revision as the previous one.
SAME_REVISION: Final = 16


class UnusableIndexError(Exception):
    """The index is damaged, encrypted for other keys or of an unknown format. The segments may be intact."""


class IndexedWrite(NamedTuple):
    key: bytes
    flags: int
    revision: int
    arrived_ms: int


@dataclass(slots=True)
class SegmentWrites:
    """Collects the writes of the segment that is being recorded. It omits revisions that are too large or too many."""

    keys: list[bytes] = field(default_factory=list)
    flags: bytearray = field(default_factory=bytearray)
    arrivals_ms: list[int] = field(default_factory=list)
    previous_fingerprint: int = 0
    last_fingerprint: int = 0
    revision_count: int = 0

    def is_complete(self, span: Span) -> bool:
        return self.revision_count == len(span.revisions)

    def add(self, record: Record) -> None:
        if len(record.change.events) > _MAX_REVISION_BYTES or len(self.keys) > MAX_INDEX_KEYS:
            return
        try:
            self._add_writes(record)
        except Exception as error:  # noqa: BLE001 - clients choose the values, and none may stop the recording
            print(f"Cannot index revision {record.change.revision}, so its segment stays loose: {error!r}", flush=True)
        else:
            self.revision_count += 1

    def _add_writes(self, record: Record) -> None:
        if not self.keys:
            self.previous_fingerprint = record.change.previous_fingerprint
        self.last_fingerprint = record.change.fingerprint
        revision_flag = 0
        for event in record.decode_events():
            self.keys.append(event.kv.key)
            self.flags.append(revision_flag | flags_of(event))
            self.arrivals_ms.append(record.arrived_ms)
            revision_flag = SAME_REVISION


def flags_of(event: Any) -> int:
    """Return the flags of etcd's Event message, without `SAME_REVISION`."""
    if event.type:
        return DELETED
    version, value = event.kv.version, event.kv.value
    flags = MAY_BE_OBJECT if may_be_object(value) else 0
    if version == 1:
        return flags | CREATED
    return flags | TERMINATING if is_terminating(value) else flags


class IndexEncoder:
    """Builds one index. Each field of the writes has its own column, which compresses better than rows."""

    def __init__(self) -> None:
        self._numbers_by_key: dict[bytes, int] = {}
        self._segments: list[bytes] = []
        self._numbers = bytearray()
        self._delays = bytearray()
        self._flags = bytearray()
        self._size_bytes = len(_MAGIC) + _HEADER.size

    def has_room_for(self, writes: SegmentWrites) -> bool:
        new_keys = self._find_new_keys(writes)
        has_few_keys = len(self._numbers_by_key) + len(new_keys) <= MAX_INDEX_KEYS
        return has_few_keys and self._size_bytes + _added_bytes(writes, new_keys) <= MAX_INDEX_BYTES

    def add(self, writes: SegmentWrites) -> None:
        new_keys, count = self._find_new_keys(writes), len(writes.keys)
        self._size_bytes += _added_bytes(writes, new_keys)
        for key in new_keys:
            self._numbers_by_key[key] = len(self._numbers_by_key)
        self._segments.append(_SEGMENT.pack(count, writes.previous_fingerprint, writes.last_fingerprint))
        self._numbers += struct.pack(f">{count}I", *map(self._numbers_by_key.__getitem__, writes.keys))
        delays = (later - earlier for earlier, later in pairwise((0, *writes.arrivals_ms)))
        self._delays += struct.pack(f">{count}q", *delays)
        self._flags += writes.flags

    def _find_new_keys(self, writes: SegmentWrites) -> list[bytes]:
        return [key for key in dict.fromkeys(writes.keys) if key not in self._numbers_by_key]

    def finish(self, recipients: Sequence[str]) -> bytes:
        """Return the index as it is stored."""
        keys = self._numbers_by_key
        head = b"".join((_MAGIC, _HEADER.pack(len(self._segments), len(keys)), *self._segments))
        lengths = struct.pack(f">{len(keys)}I", *map(len, keys))
        compressor = zstd.ZstdCompressor()
        columns = (head, lengths, b"".join(keys), self._numbers, self._delays, self._flags)
        blocks = [compressor.compress(column, compressor.FLUSH_BLOCK) for column in columns]
        return encrypt(b"".join((*blocks, compressor.flush())), recipients)


def _added_bytes(writes: SegmentWrites, new_keys: Sequence[bytes]) -> int:
    key_bytes = sum(map(len, new_keys)) + len(new_keys) * _LENGTH_BYTES
    return _SEGMENT.size + key_bytes + len(writes.keys) * _WRITE_BYTES


@dataclass(frozen=True, kw_only=True, slots=True)
class IndexedSegment:
    """The writes of one segment. Their columns are decoded on demand.

    Attributes:
        previous_fingerprint, last_fingerprint: Those before its first and of its last revision, or 0 without writes.
        flags: One byte for each write.
    """

    first_revision: int
    previous_fingerprint: int
    last_fingerprint: int
    flags: bytes
    encoded_numbers: memoryview
    encoded_delays: memoryview

    def key_numbers(self) -> tuple[int, ...]:
        """Return the position of each write's key in `PackIndex.keys`."""
        return struct.unpack(f">{len(self.flags)}I", self.encoded_numbers)

    def arrivals_ms(self) -> Iterator[int]:
        return accumulate(struct.unpack(f">{len(self.flags)}q", self.encoded_delays))

    def revisions(self) -> Iterator[int]:
        revision = self.first_revision - 1
        for flags in self.flags:
            revision += not flags & SAME_REVISION
            yield revision


@dataclass(frozen=True, kw_only=True, slots=True)
class PackIndex:
    """`keys` has each changed key once, in the order of the first writes. `segments` has the order of the table."""

    keys: Sequence[bytes]
    segments: Sequence[IndexedSegment]

    def find_segments(self, key_numbers: Collection[int]) -> list[int]:
        """Return the positions of the segments that change one of the keys at these positions in `keys`."""
        wanted = frozenset(key_numbers)
        segments = enumerate(self.segments) if wanted else ()
        return [position for position, segment in segments if not wanted.isdisjoint(segment.key_numbers())]

    def read_writes(self, position: int) -> Iterator[IndexedWrite]:
        """Yield the writes of the segment at a position, in their order."""
        segment = self.segments[position]
        keys = map(self.keys.__getitem__, segment.key_numbers())
        return map(IndexedWrite, keys, segment.flags, segment.revisions(), segment.arrivals_ms())


def decode_index(table: PackTable, content: bytes, identities: Sequence[Any]) -> PackIndex:
    """Verify and decode the bytes of a pack between its table and its segments. Raises `UnusableIndexError`."""
    if checksum_of(content) != table.index_checksum:
        raise UnusableIndexError("The index does not match its checksum.")
    try:
        compressed = pyrage.decrypt(content, identities) if table.segments[0].segment.is_encrypted else content
        return _parse(table, decompress_at_most(compressed, MAX_INDEX_BYTES))
    except pyrage.DecryptError:
        raise UnusableIndexError("No private key can decrypt the index.") from None
    except (DamagedError, struct.error, ValueError):
        raise UnusableIndexError("The index cannot be decoded.") from None


def _parse(table: PackTable, data: bytes) -> PackIndex:
    """Raise `ValueError` or `struct.error` unless the data is an index of the table's segments."""
    segment_count, key_count = _HEADER.unpack_from(data, len(_MAGIC))
    if not data.startswith(_MAGIC) or segment_count != len(table.segments) or key_count > MAX_INDEX_KEYS:
        raise ValueError
    rows_offset = len(_MAGIC) + _HEADER.size
    lengths_offset = rows_offset + segment_count * _SEGMENT.size
    rows = list(_SEGMENT.iter_unpack(data[rows_offset:lengths_offset]))
    lengths = struct.unpack_from(f">{key_count}I", data, lengths_offset)
    key_offsets = list(accumulate(lengths, initial=lengths_offset + key_count * _LENGTH_BYTES))
    write_count = sum(count for count, _, _ in rows)
    if len(data) != key_offsets[-1] + write_count * _WRITE_BYTES:
        raise ValueError
    numbers = memoryview(data)[key_offsets[-1] :]
    delays = numbers[write_count * _NUMBER_BYTES :]
    flags = delays[write_count * _DELAY_BYTES :]
    segments, start = [], 0
    for entry, (count, previous_fingerprint, last_fingerprint) in zip(table.segments, rows, strict=True):
        end = start + count
        segment = IndexedSegment(
            first_revision=entry.segment.span.first_revision,
            previous_fingerprint=previous_fingerprint,
            last_fingerprint=last_fingerprint,
            flags=bytes(flags[start:end]),
            encoded_numbers=numbers[start * _NUMBER_BYTES : end * _NUMBER_BYTES],
            encoded_delays=delays[start * _DELAY_BYTES : end * _DELAY_BYTES],
        )
        if max(segment.key_numbers(), default=-1) >= key_count:
            raise ValueError
        segments.append(segment)
        start = end
    return PackIndex(keys=[data[first:last] for first, last in pairwise(key_offsets)], segments=segments)
