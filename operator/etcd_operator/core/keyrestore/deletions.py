"""Searches a continuous backup for the revision at which the last deletion of the named objects began.

An object with finalizers first gets a `deletionTimestamp`. Its contents or dependents are deleted next, and its own key
last. The deletion therefore begins with the first write that has that timestamp.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from etcd_operator.core.keyrestore.scope import is_object, named_objects
from etcd_operator.core.keyspace.layout import CRDS, NAMESPACES, KeyLayout, Location, guess_locations
from etcd_operator.core.keyspace.objects import read_object
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.kube.timestamps import timestamp

#: Deletions further apart are separate accidents. Undoing both at once would lose the later object's last changes.
MAX_DELETION_SPREAD: Final = timedelta(minutes=5)
#: How far the clocks of the API server and the recorder may differ.
_CLOCK_TOLERANCE: Final = timedelta(minutes=5)


@dataclass(frozen=True, kw_only=True, slots=True)
class DeletionQuery:
    """Asks for the last deletion of the named objects before `requested_at`."""

    selection: Selection
    requested_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Deletion:
    """The earliest known write of one deletion.

    Attributes:
        time: When the recorder received that write.
        ended_at: When it received the removal of the key.
        marked_at: The object's `deletionTimestamp`, if a write with that field was seen.
        is_complete: The preceding write of the key was seen too, so `revision` is final.
    """

    revision: int
    time: datetime
    ended_at: datetime
    marked_at: datetime | None = None
    is_complete: bool = False


class DeletionSearch:
    """Scans the writes from newest to oldest. Only keys that end with one of `suffixes` are relevant."""

    def __init__(self, selection: Selection) -> None:
        self._selection = selection
        self._references = named_objects(selection)
        self._deletions: dict[bytes, Deletion] = {}
        self._found: set[str] = set()
        self.suffixes = tuple(f"/{reference.partition('/')[2]}".encode() for reference in self._references)

    def is_relevant(self, key: bytes) -> bool:
        """Whether `add` can have a use for a write of the key."""
        return key.endswith(self.suffixes) and bool(self._references_to(key))

    def add(self, key: bytes, value: bytes | None, revision: int, time: datetime) -> None:
        """Add the next older write. `value` is None for the removal of the key."""
        known = self._deletions.get(key)
        if known is None:
            if value is None and (references := self._references_to(key) - self._found):
                self._found |= references
                self._deletions[key] = Deletion(revision=revision, time=time, ended_at=time)
        elif not known.is_complete and revision < known.revision:  # Segments can overlap.
            stored = read_object(value) if value else None
            if stored and stored.deleted_at:
                self._deletions[key] = replace(known, revision=revision, time=time, marked_at=stored.deleted_at)
            elif stored is None and value and known.time - time < MAX_DELETION_SPREAD and self._may_finalize(key):
                raise RefusedError(
                    f"The deletion ended at {timestamp(known.time)}, but encryption at rest hides when it began. "
                    "Choose a time before it began."
                )
            else:
                self._deletions[key] = replace(known, is_complete=True)

    def _references_to(self, key: bytes) -> set[str]:
        return {
            reference
            for location in self._possible_locations(key)
            for reference in self._references
            if is_object(reference, self._selection, location, key)
        }

    def _has_contents(self, key: bytes) -> bool:
        return any(location.resource in (NAMESPACES, CRDS) for location in self._possible_locations(key))

    def _may_finalize(self, key: bytes) -> bool:
        """Whether the object may have had finalizers. Secrets and ConfigMaps rarely have any."""
        return all(location.resource not in ("secrets", "configmaps") for location in self._possible_locations(key))

    def _possible_locations(self, key: bytes) -> list[Location]:
        """Segments do not reveal the API server's prefix, and the removal of a key has no value."""
        if not self._selection.prefix:
            return guess_locations(key)
        location = KeyLayout((), [self._selection.directory]).locate(key)
        return [location] if location else []

    def needs_earlier_writes(self, time: datetime | None, base_revision: int | None) -> bool:
        """Whether the search must continue with the writes before `time`.

        Args:
            time: None if it is unknown, because the recorder caught up on the writes later.
            base_revision: The revision of the oldest base backup that the search has passed, if any. That backup
                shows whether an object was already terminating, so earlier segments need not be read. A Namespace
                or CRD always terminates first, so the search continues until it finds that write.
        """

        def may_begin_earlier(key: bytes) -> bool:
            deletion = self._deletions[key]
            if deletion.marked_at:
                earliest = deletion.marked_at - _CLOCK_TOLERANCE
                is_clock_behind = deletion.time < earliest
                return time is None or time > earliest or is_clock_behind
            return self._has_contents(key) or base_revision is None or base_revision >= deletion.revision

        unfinished = (key for key, deletion in self._deletions.items() if not deletion.is_complete)
        return not self._found.issuperset(self._references) or any(map(may_begin_earlier, unfinished))

    def result(self) -> Deletion | None:
        """Return the earliest deletion, or None if none was found. Raises `RefusedError`."""
        deletions = sorted(self._deletions.values(), key=lambda deletion: deletion.revision)
        if deletions and deletions[-1].time - deletions[0].ended_at > MAX_DELETION_SPREAD:
            raise RefusedError(
                f"The objects were deleted at different times, from {timestamp(deletions[0].time)} to "
                f"{timestamp(deletions[-1].time)}. Undo each deletion separately, or choose a time."
            )
        return deletions[0] if deletions else None
