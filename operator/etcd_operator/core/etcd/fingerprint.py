"""Tells apart the writes that two histories have at one revision.

Rolled-back volumes keep the cluster ID and reuse revisions. A *fingerprint* is a 32-bit checksum of a revision's
writes. It is the same whether they come from a watch or from a snapshot.

In old etcd releases, a compaction removes the deletions at the compacted revision, and a watch that starts there omits
them (etcd-io/etcd#18089 and #19179). Deletions therefore count only in a revision without a put. If such a release has
removed only some of them so far, the revision looks like another one. That is safer than to join two histories.
"""

import zlib
from collections.abc import Sequence
from typing import Final

#: The fingerprint of a revision of which no write is left. It had no put, because a compaction keeps those.
UNKNOWN_FINGERPRINT: Final = 0
#: This bit is set if the revision has a put.
_PUT_BIT: Final = 1


def fingerprint_of(puts: Sequence[bytes], deleted_keys: Sequence[bytes]) -> int:
    """Return the fingerprint of a revision. `puts` are encoded KeyValue messages. The order of the writes matters."""
    checksum = UNKNOWN_FINGERPRINT
    for content in puts or deleted_keys:
        checksum = zlib.crc32(content, checksum)
    return checksum | _PUT_BIT if puts else checksum & ~_PUT_BIT


def can_be_same_revision(first: int, second: int) -> bool:
    """Return whether two fingerprints can stand for the same writes."""
    if UNKNOWN_FINGERPRINT in (first, second):
        return not (first | second) & _PUT_BIT
    return first == second
