"""Shows that etcd has lost writes, however many others it has accepted since.

Rolled-back volumes keep the cluster ID and reuse revisions, so the keys alone can look like the result of ordinary
writes. Whoever has saved some writes therefore leaves a *mark* in etcd, and notes it next to them. Marks only increase.
If etcd later has a lower one, it has gone back to before the mark was left.

Without authentication, a mark is the TTL of a lease without keys. Such a lease changes no revision, and no watch
reports it. A lease cannot be changed, so each owner rotates through three lease IDs, of which it uses two at a time.

Any client can revoke and grant such a lease. If etcd has authentication, a mark is therefore the value of a key. That
mark is higher than any TTL, so no lease can stand in for it, and the owner then keeps using the key.
"""

import hashlib
import re
from dataclasses import dataclass
from typing import Final, Literal

#: Marks count ticks since 2020. They are TTLs of decades, and stay below `MAX_LEASE_MARK` until 2091.
_EPOCH_SECONDS: Final = 1_577_836_800
_TICKS_PER_SECOND: Final = 4
#: The lease must not expire, even if the clock is wrong.
_MIN_MARK: Final = 10**8
#: etcd's `MaxLeaseTTL`. Only a key can have a higher mark.
MAX_LEASE_MARK: Final = 9 * 10**9
_KEY_MARK_OFFSET: Final = 10**10
_KEY_MARK: Final = re.compile(rb"1\d{10}")
#: It has no slash, so neither the prefix of an API server nor the directory of an EtcdKeyRestore contains it.
KEY_PREFIX: Final = "~externaletcd.io:mark:"
_ENCODED_KEY_PREFIX: Final = KEY_PREFIX.encode()


@dataclass(frozen=True, kw_only=True, slots=True)
class MarkNames:
    """Where one owner leaves its marks."""

    lease_ids: tuple[int, int, int]
    key: bytes


@dataclass(frozen=True, kw_only=True, slots=True)
class Marks:
    """The mark that an owner expected in etcd, the one that it found, and the one that it left. 0 stands for none.

    Attributes:
        has_recording: For a backup that has also compared the recorders' marks, whether one of their folders has
            segments. None if that comparison failed.
    """

    expected: int = 0
    found: int
    left: int = 0
    has_recording: bool | None = None

    @property
    def is_missing(self) -> bool:
        return self.found < self.expected

    @property
    def newest(self) -> int:
        return max(self.found, self.left)


def are_conclusive(marks: Marks | None) -> bool:
    """Return whether a backup has left its mark and has compared the recorders' marks.

    The backup or the recorder then notices if the two have different histories, whichever of them comes later.
    """
    return bool(marks and marks.left and marks.has_recording is not None)


def mark_names(owner: Literal["backup", "recorder"], schedule: str, cluster_id: str) -> MarkNames:
    """Return the names for a schedule's backups or for its recorder. For manual backups, `schedule` is "".

    The key has etcd's cluster ID in hexadecimal, because `etcdctl make-mirror` would copy it to another etcd.
    """
    digest = hashlib.sha256(f"externaletcd.io/{owner}/{schedule}".encode()).digest()
    first = int.from_bytes(digest[:8]) >> 2  # The IDs are positive, like those that etcd chooses.
    key = f"{KEY_PREFIX}{cluster_id}:{owner}:{schedule}"
    return MarkNames(lease_ids=(first + 1, first + 2, first + 3), key=key.encode())


def is_mark_key(key: bytes) -> bool:
    return key.startswith(_ENCODED_KEY_PREFIX)


def is_recorder_mark_key(key: bytes, cluster_id: str) -> bool:
    return key.startswith(f"{KEY_PREFIX}{cluster_id}:recorder:".encode())


def is_key_mark(mark: int) -> bool:
    return mark > MAX_LEASE_MARK


def parse_key_mark(value: bytes) -> int:
    """Return the mark in the value of a key, or 0 if a client has written something else there."""
    return int(value) if _KEY_MARK.fullmatch(value) else 0


def next_mark(newest: int, now_seconds: float, *, is_key: bool = False) -> int:
    """Return the mark that follows `newest`. It advances with the Unix time, so no mark is reused after a rollback."""
    ticks = min(int((now_seconds - _EPOCH_SECONDS) * _TICKS_PER_SECOND), MAX_LEASE_MARK)
    return max(newest + 1, max(ticks, _MIN_MARK) + (_KEY_MARK_OFFSET if is_key else 0))
