"""Shows that a backup lacks the keys of an earlier one, even if it has as many keys.

etcd stores the revision at which each key was created. Each backup records that revision for a few of its oldest keys.
If its 16th oldest key was created after an earlier backup, at most 15 keys of that backup are left. Ordinary turnover,
such as that of pods, spares the oldest keys. Keys with a lease are left out, because they are meant to disappear.

A backup of a large cluster reads a sample of the keys, which then stands for all of them.
"""

from collections.abc import Collection
from dataclasses import dataclass
from heapq import nsmallest
from typing import Final, Self

#: The recorded keys, by their position from the oldest. A new Kubernetes cluster has over 100 permanent keys.
RANKS: Final = (1, 4, 16, 64)


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyAges:
    """The number of keys without a lease, and the create revision at each of the `RANKS` that they reach.

    For a sample, `total` is the number of all keys without a lease, or None if they could not be counted.
    """

    keys: int
    oldest_revisions: tuple[int, ...]
    sampled: bool = False
    total: int | None = None

    @classmethod
    def of(cls, create_revisions: Collection[int], *, sampled: bool = False) -> Self:
        oldest = nsmallest(RANKS[-1], create_revisions)
        revisions = tuple(oldest[rank - 1] for rank in RANKS if rank <= len(oldest))
        return cls(keys=len(create_revisions), oldest_revisions=revisions, sampled=sampled)

    def max_keys_from(self, revision: int) -> int | None:
        """Return how many of the keys that were read can have existed at `revision`, or None if that says nothing."""
        ranked = zip(RANKS, self.oldest_revisions, strict=False)
        total = None if self.sampled else self.keys
        return next((rank - 1 for rank, created in ranked if created > revision), total)
