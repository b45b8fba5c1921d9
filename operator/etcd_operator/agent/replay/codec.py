"""The content of a segment: a record for each revision, compressed with zstd, then optionally encrypted with age."""

import io
import struct
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import pyrage
from aetcd import rpc
from google.protobuf.message import DecodeError

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.checksums import checksum_of, verify_checksum
from etcd_operator.agent.store.stream import ZSTD_LEVEL, DamagedError
from etcd_operator.clients.etcd.history import WatchedRevision
from etcd_operator.core.compression import zstd
from etcd_operator.core.etcd.auth import decode_owner_role
from etcd_operator.core.etcd.fingerprint import without_key_count
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.owners import OwnerRoles
from etcd_operator.core.store.segments import Segment, Span

#: Starts every segment. Another format needs another value.
_MAGIC: Final = b"etcd-segment-1\n"
_READ_BUFFER_BYTES: Final = 64 * 1024
#: The revision, its arrival in Unix milliseconds, its two fingerprints, and the lengths of the leases and the events.
_RECORD_HEADER: Final = struct.Struct(">qqQQII")
#: Under the same magic, 7f57b4bd stored only the checksums of the two fingerprints, and no owner roles.
_SHORT_RECORD_HEADER: Final = struct.Struct(">qqIIII")
#: A list that was read after every revision changes no role of the base backup. See `advance_owners`.
_UNRECORDED_OWNERS: Final = OwnerRoles(revision=2**63 - 1)
#: A lease's ID and its granted TTL in seconds.
_LEASE: Final = struct.Struct(">qq")
#: Follows the events: the revision at which the owner roles were listed, and their number.
_OWNERS_HEADER: Final = struct.Struct(">qi")
#: Replaces the number of roles if they are unchanged since the previous record in the segment.
_SAME_OWNERS: Final = -1
#: Precedes each name.
_NAME_LENGTH: Final = struct.Struct(">H")


@dataclass(frozen=True, kw_only=True, slots=True)
class Record:
    """One revision.

    Attributes:
        lease_ttls: The granted TTL in seconds of each of `change.lease_ids`, or `core.snapshot.merge.ENDED_LEASE`.
        owners: The owner roles, as etcd listed them at this revision or a later one.
    """

    change: WatchedRevision
    arrived_ms: int
    lease_ttls: Mapping[int, int]
    owners: OwnerRoles = field(default_factory=OwnerRoles)

    def decode_events(self) -> Sequence[Any]:
        """Return etcd's Event messages. Raises `DamagedError`."""
        revision = self.change.revision
        try:
            events: Sequence[Any] = rpc.WatchResponse.FromString(self.change.events).events
        except DecodeError:
            raise DamagedError(f"Revision {revision} cannot be decoded.") from None
        if any(event.kv.mod_revision != revision for event in events):
            raise DamagedError(f"Revision {revision} has an event of another revision.")
        return events


class SegmentEncoder:
    """Builds one segment. Memory holds only its compressed content."""

    def __init__(self, recipients: Sequence[str]) -> None:
        self._recipients = recipients
        self._compressor = zstd.ZstdCompressor(level=ZSTD_LEVEL)
        self._parts = [self._compressor.compress(_MAGIC)]
        self._owner_names: frozenset[str] | None = None
        #: The size of the events so far, before compression.
        self.size_bytes = 0

    def add(self, record: Record) -> None:
        change = record.change
        fingerprints = (change.fingerprint, change.previous_fingerprint)
        lengths = (len(record.lease_ttls), len(change.events))
        header = _RECORD_HEADER.pack(change.revision, record.arrived_ms, *fingerprints, *lengths)
        leases = (_LEASE.pack(*lease) for lease in record.lease_ttls.items())
        owners = self._encode_owners(record.owners)
        if compressed := self._compressor.compress(b"".join((header, *leases, change.events, owners))):
            self._parts.append(compressed)
        self.size_bytes += len(change.events)

    def _encode_owners(self, owners: OwnerRoles) -> bytes:
        if owners.names == self._owner_names:
            return _OWNERS_HEADER.pack(owners.revision, _SAME_OWNERS)
        self._owner_names = owners.names
        names = [_NAME_LENGTH.pack(len(name)) + name for name in sorted(map(str.encode, owners.names))]
        return b"".join((_OWNERS_HEADER.pack(owners.revision, len(names)), *names))

    def finish(self, span: Span) -> tuple[Segment, bytes]:
        compressed = b"".join((*self._parts, self._compressor.flush()))
        self._parts.clear()
        content = encrypt(compressed, self._recipients)
        return Segment(span=span, checksum=checksum_of(content), is_encrypted=bool(self._recipients)), content


def encrypt(content: bytes, recipients: Sequence[str]) -> bytes:
    """Encrypt for age public keys. Without any, return the content unchanged."""
    keys = [pyrage.x25519.Recipient.from_str(key) for key in recipients]
    return bytes(pyrage.encrypt(content, keys)) if keys else content


def decrypt(segment: Segment, content: bytes, identities: Sequence[Any]) -> bytes:
    """Verify a stored segment, and return the input for `read_records`.

    Raises:
        DamagedError: The content does not match the checksum.
        AgentError: No identity can decrypt the segment, or it has an unknown format.
    """
    verify_checksum(segment, content)
    compressed = _decrypt(segment, content, identities) if segment.is_encrypted else content
    if not has_known_format(compressed):
        message = f"Segment {segment.name} has a format that this release cannot read. Use a newer release."
        raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)
    return compressed


def has_known_format(compressed: bytes) -> bool:
    """Whether this release reads the content. If it matches its checksum, another format is not damage."""
    try:
        return zstd.ZstdDecompressor().decompress(compressed, len(_MAGIC)) == _MAGIC
    except zstd.ZstdError:
        return False


def _decrypt(segment: Segment, content: bytes, identities: Sequence[Any]) -> bytes:
    try:
        return bytes(pyrage.decrypt(content, identities))
    except pyrage.DecryptError:
        message = (
            f"No private key can decrypt segment {segment.name}. Name a Secret with the key in "
            "spec.decryption.identityRef. If the schedule's recipients have changed, include the old and the new key."
        )
        raise AgentError(ErrorCode.DECRYPTION_KEY_MISSING, message, retryable=False) from None


def read_records(span: Span, compressed: bytes) -> Iterator[Record]:
    """Yield each revision of the span from the result of `decrypt`. Raises `DamagedError` if it has others."""
    try:
        is_short = not span.tag and _has_short_headers(span, compressed)
        layout = _SHORT_RECORD_HEADER if is_short else _RECORD_HEADER
        # Each read of a ZstdFile runs Python code, and a record needs several.
        with io.BufferedReader(zstd.ZstdFile(io.BytesIO(compressed)), _READ_BUFFER_BYTES) as file:
            file.read(len(_MAGIC))
            owners = None
            for expected in range(span.first_revision, span.last_revision + 1):
                header = layout.unpack(file.read(layout.size))
                revision, arrived_ms, fingerprint, previous_fingerprint, lease_count, length = header
                lease_ttls = dict(_LEASE.iter_unpack(_read_at_most(file, lease_count * _LEASE.size)))
                events = _read_at_most(file, length)
                if revision != expected or len(events) != length:
                    raise DamagedError(f"It lacks revision {expected}.")
                change = WatchedRevision(
                    revision=revision,
                    events=events,
                    lease_ids=tuple(lease_ttls),
                    fingerprint=without_key_count(fingerprint) if is_short else fingerprint,
                    previous_fingerprint=without_key_count(previous_fingerprint) if is_short else previous_fingerprint,
                )
                owners = _UNRECORDED_OWNERS if is_short else _read_owners(file, owners)
                yield Record(change=change, arrived_ms=arrived_ms, lease_ttls=lease_ttls, owners=owners)
    except (zstd.ZstdError, EOFError, struct.error):
        raise DamagedError("It cannot be decoded.") from None


def _read_at_most(file: io.BufferedIOBase, size_bytes: int) -> bytes:
    """`read` would allocate the whole size first, although the file may be much shorter."""
    if size_bytes <= _READ_BUFFER_BYTES:
        return file.read(size_bytes)
    content = bytearray()
    while chunk := file.read(min(size_bytes - len(content), _READ_BUFFER_BYTES)):
        content += chunk
    return bytes(content)


def _has_short_headers(span: Span, compressed: bytes) -> bool:
    """Whether the first record ends where a short header says: before the next revision, or at the end of the file."""
    if span.last_revision < span.first_revision:
        return False
    with zstd.ZstdFile(io.BytesIO(compressed)) as file:
        file.seek(len(_MAGIC))
        *_, lease_count, length = _SHORT_RECORD_HEADER.unpack(file.read(_SHORT_RECORD_HEADER.size))
        end = file.tell() + lease_count * _LEASE.size + length
        following = (span.first_revision + 1).to_bytes(8) if span.first_revision < span.last_revision else b""
        return length > 0 and file.seek(end) == end and file.read(8) == following


def _read_owners(file: io.BufferedIOBase, previous: OwnerRoles | None) -> OwnerRoles:
    revision, count = _OWNERS_HEADER.unpack(file.read(_OWNERS_HEADER.size))
    if count == _SAME_OWNERS and previous is not None:
        return OwnerRoles(revision, previous.names)
    if count < 0:
        raise DamagedError("It lacks the owners of the key prefixes.")
    return OwnerRoles(revision, frozenset(_read_owner_role(file) for _ in range(count)))


def _read_owner_role(file: io.BufferedIOBase) -> str:
    (length,) = _NAME_LENGTH.unpack(file.read(_NAME_LENGTH.size))
    encoded = file.read(length)
    name = decode_owner_role(encoded)
    if name is None or len(encoded) != length:
        raise DamagedError("It has a role that is not the owner of a key prefix.")
    return name
