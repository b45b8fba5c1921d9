"""The end of etcd's log on the disk (WAL): what the log has, and how a record is added to it.

Pure but for the stream that it reads. etcd 3.5, 3.6 and 3.7 write and read it alike (encoder.go, decoder.go and wal.go
in server/storage/wal). A segment is a row of frames: eight bytes with the length, a protobuf message Record (type, crc,
data), padding to eight bytes. `crc` is the CRC-32C of the data of all records so far, through all segments, so whoever
adds a record needs to know that of the last one alone. Terms and indices are Raft's.
"""

import struct
from dataclasses import dataclass, field, replace
from enum import IntEnum
from itertools import pairwise
from typing import Any, BinaryIO

from etcd_operator.agent.datadir.protobuf import DamagedError, fields, message

#: The length of a record, and above it how much padding follows.
_HEAD = struct.Struct("<Q")
_LENGTH, _PADDED = (1 << 56) - 1, 0x80
_SECTOR = 512
#: The type of an entry that changes the membership, and of a change that removes a member (raft.proto).
_CONF_CHANGE, _REMOVE_NODE = 1, 1


class Kind(IntEnum):
    """Types of records."""

    METADATA = 1
    ENTRY = 2
    STATE = 3
    CRC = 4
    SNAPSHOT = 5


@dataclass(frozen=True, kw_only=True, slots=True)
class HardState:
    """What a member remembers of Raft beside its entries; `commit` is the last one that it knows to be committed."""

    term: int = 0
    vote: int = 0
    commit: int = 0

    def record(self, crc: int) -> bytes:
        """The frame that adds it to a log with that checksum."""
        return frame(Kind.STATE, message({1: self.term, 2: self.vote, 3: self.commit}), crc)


@dataclass(kw_only=True, slots=True)
class Log:
    """What the segments amount to that were read, one after the other.

    `term` and `index` are those of its last entry, or of a snapshot that took the place of all entries. `leaves` is the
    entry that removes the member itself, 0 where there is none. `found` has the types of the records. The next record
    goes to `offset` of the segment that was read last; `crc` is the checksum so far.
    """

    member: int = 0
    state: HardState = field(default_factory=HardState)
    term: int = 0
    index: int = 0
    leaves: int = 0
    found: set[int] = field(default_factory=set)
    offset: int = 0
    crc: int = 0

    def read(self, segment: BinaryIO, size: int, *, last: bool) -> None:
        """Read a segment of that many bytes up to where etcd stops: at its end, at a zero, or at a torn write.

        That is what a crash cut short, in the last segment: it reaches beyond the end, or one of its sectors is empty
        and its checksum wrong (isTornEntry in decoder.go). Other checksums are left to etcd, which stops for good at
        the first wrong one, whatever is behind it. Raises `DamagedError`.
        """
        self.offset = 0
        while (left := size - self.offset - _HEAD.size) > 0:
            (head,) = _HEAD.unpack(segment.read(_HEAD.size))
            length, padding = head & _LENGTH, head >> 56 & 7
            if head == 0 or (last and length + padding > left):
                return
            if length + padding > left:
                raise DamagedError("a record reaches beyond its segment")
            body = segment.read(length + padding)
            if last and _has_empty_sector(body, self.offset + _HEAD.size) and not self._goes_on(body[:length]):
                return
            try:
                self._add(fields(body[:length]))
            except TypeError as error:  # a number where bytes should be, or the other way round
                raise DamagedError("a field is of another type") from error
            self.offset += _HEAD.size + length + padding

    def _goes_on(self, record: bytes) -> bool:
        """Whether this is a whole record, and the next one."""
        try:
            found = fields(record)
            return found.get(1) == Kind.CRC or found.get(2) == crc32c(found.get(3, b""), self.crc)
        except (DamagedError, TypeError):
            return False

    def _add(self, record: dict[int, Any]) -> None:
        kind, data = record.get(1, 0), fields(record.get(3, b""))
        self.found.add(kind)
        self.crc = record.get(2, 0)
        match kind:
            case Kind.METADATA:
                self.member = data.get(1, 0)
            case Kind.STATE:
                self.state = HardState(term=data.get(1, 0), vote=data.get(2, 0), commit=data.get(3, 0))
            case Kind.ENTRY:
                self._append(data)
            case Kind.SNAPSHOT:
                self._take_snapshot(index=data.get(1, 0), term=data.get(2, 0))

    def _append(self, entry: dict[int, Any]) -> None:
        """An entry takes the place of those that had its index or a higher one."""
        self.term, self.index = entry.get(2, 0), entry.get(3, 0)
        if self.leaves >= self.index:
            self.leaves = 0
        if entry.get(1) == _CONF_CHANGE:
            change = fields(entry.get(4, b""))
            if (change.get(2), change.get(3)) == (_REMOVE_NODE, self.member):
                self.leaves = self.index

    def _take_snapshot(self, *, index: int, term: int) -> None:
        """A snapshot of the member's own changes nothing; a leader's, newer than the log, takes the place of it all."""
        if index > self.index or term > self.term:
            self.term, self.index, self.leaves = term, index, 0

    @property
    def end(self) -> int:
        """The last entry, but for the member's own removal and what follows that: etcd would end for good with it."""
        return self.leaves - 1 if self.leaves > self.state.commit else self.index

    def with_all_committed(self) -> HardState:
        """The state in which all of the log is committed, as it would be had the others elected this member.

        Where a crash cut off a state with a newer term, the entries tell the term, in which the member has not voted.
        """
        if self.end <= self.state.commit:
            return self.state
        return replace(self.state if self.term <= self.state.term else HardState(term=self.term), commit=self.end)


def frame(kind: Kind, data: bytes, crc: int) -> bytes:
    """A record as it stands in a segment, after records with that checksum."""
    record = message({1: kind, 2: crc32c(data, crc), 3: data})
    padding = -len(record) % 8
    head = len(record) | ((_PADDED | padding) << 56 if padding else 0)
    return _HEAD.pack(head) + record + bytes(padding)


def _has_empty_sector(body: bytes, offset: int) -> bool:
    """Whether all that one sector of the disk has of it is zeros."""
    if bytes(_HEAD.size) not in body:  # all is aligned to that
        return False
    starts = [0, *range(_SECTOR - offset % _SECTOR, len(body), _SECTOR)]
    return any(body.count(0, *part) == part[1] - part[0] for part in pairwise([*starts, len(body)]))


def _table() -> tuple[int, ...]:
    found = []
    for crc in range(256):
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
        found.append(crc)
    return tuple(found)


_TABLE = _table()


def crc32c(data: bytes, crc: int = 0) -> int:
    """The CRC-32C (Castagnoli) of what had that checksum with `data` after it."""
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc = _TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF
