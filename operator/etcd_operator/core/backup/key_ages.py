"""Shows that a backup lacks the keys of an earlier one, even if it has as many keys.

etcd stores the revision at which each key was created. Each backup records that revision for a few of its oldest keys.
If its 16th oldest key was created after an earlier backup, at most 15 keys of that backup are left. Ordinary turnover,
such as that of pods, spares the oldest keys. Keys with a lease are left out, because they are meant to disappear.
"""

from collections.abc import Iterable, Sequence
from heapq import nsmallest
from typing import Final

#: The recorded keys, by their position from the oldest. A new Kubernetes cluster has over 100 permanent keys.
RANKS: Final = (1, 4, 16, 64)


def oldest_key_revisions(create_revisions: Iterable[int]) -> tuple[int, ...]:
    """Return the create revision at each of the `RANKS` for which there are enough keys."""
    oldest = nsmallest(RANKS[-1], create_revisions)
    return tuple(oldest[rank - 1] for rank in RANKS if rank <= len(oldest))


def max_keys_from(revision: int, oldest_revisions: Sequence[int]) -> int | None:
    """Return how many keys can at most have existed at `revision`, or None if all recorded keys did."""
    return next((rank - 1 for rank, created in zip(RANKS, oldest_revisions, strict=False) if created > revision), None)
