"""Shows that etcd has lost writes, however many others it has accepted since.

Rolled-back volumes keep the cluster ID and reuse revisions, so the keys alone can look like the result of ordinary
writes. Whoever has saved some writes therefore leaves a *mark* in etcd, and notes it next to them. Marks only increase.
If etcd later has a lower one, it has gone back to before the mark was left.

A mark is the TTL of a lease without keys. Such a lease changes no revision, and no watch reports it. A lease cannot be
changed, so each owner rotates through three lease IDs, of which it uses two at a time.
"""

import hashlib
from dataclasses import dataclass
from typing import Final, Literal

#: Marks count ticks since 2020. They are TTLs of decades, and stay below `_MAX_MARK` until 2091.
_EPOCH_SECONDS: Final = 1_577_836_800
_TICKS_PER_SECOND: Final = 4
#: The lease must not expire, even if the clock is wrong.
_MIN_MARK: Final = 10**8
#: etcd's `MaxLeaseTTL`. A client that grants such a lease with a mark's ID must not make all later grants fail.
_MAX_MARK: Final = 9 * 10**9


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


def mark_lease_ids(owner: Literal["backup", "recorder"], schedule: str) -> tuple[int, int, int]:
    """Return the lease IDs of a schedule's backups or of its recorder. For manual backups, `schedule` is ""."""
    digest = hashlib.sha256(f"externaletcd.io/{owner}/{schedule}".encode()).digest()
    first = int.from_bytes(digest[:8]) >> 2  # The IDs are positive, like those that etcd chooses.
    return first + 1, first + 2, first + 3


def next_mark(newest: int, now_seconds: float) -> int:
    """Return the mark that follows `newest`. It advances with the Unix time, so no mark is reused after a rollback."""
    ticks = int((now_seconds - _EPOCH_SECONDS) * _TICKS_PER_SECOND)
    return min(max(newest + 1, ticks, _MIN_MARK), _MAX_MARK)
