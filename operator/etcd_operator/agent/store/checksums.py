"""The checksums in the names of segments and packs. They need no private key."""

import hashlib

from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.store.segments import CHECKSUM_CHARS, Segment


class ChecksumError(DamagedError):
    """The file differs from the one that was written, so a copy of the original repairs it."""


def checksum_of(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:CHECKSUM_CHARS]


def verify_checksum(segment: Segment, content: bytes) -> None:
    """Raise `ChecksumError` unless the content belongs to the name."""
    if checksum_of(content) != segment.checksum:
        raise ChecksumError("It does not match the checksum in its name.")
