"""The verified reader of segments. Every command that uses recorded writes gets them from `SegmentReader`.

It passes on each revision once, and only if the segment's checksum is valid, no revision is missing before it, and its
fingerprints agree with the adjacent and overlapping segments. Another segment with the same revisions, such as one of
another schedule, replaces an unusable segment.

With an `IndexQuery`, the index of a pack stands in for the segments whose values the command does not need. Their first
and last fingerprints are checked all the same.
"""

import asyncio
import contextlib
import os
from array import array
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Generic, NamedTuple, Self, TypeVar

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.codec import Record, read_records
from etcd_operator.agent.replay.downloads import Content, Downloader, Request
from etcd_operator.agent.replay.pack_index import IndexedWrite
from etcd_operator.agent.replay.spool import Spool
from etcd_operator.agent.replay.unpacking import Entry, IndexQuery, Outline, Unpacker, Unusable, sort_key
from etcd_operator.agent.store.checksums import ChecksumError
from etcd_operator.agent.store.encryption import mounted_identities
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.segments import (
    SegmentListing,
    StoredFile,
    StoredPack,
    UnusableSegmentError,
    damage_markers,
    stored_name,
)
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.etcd.fingerprint import can_be_same_revision, without_key_count
from etcd_operator.core.store.branches import Branch, find_route
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import Recording, Span, timeline_of
from etcd_operator.core.store.windows import Base

#: It agrees with every fingerprint.
_UNKNOWN_FINGERPRINT: Final = without_key_count(0)
_UNKNOWN_FINGERPRINTS: Final = array("Q", [_UNKNOWN_FINGERPRINT])

T = TypeVar("T")
#: Runs in a thread for each verified record, and returns the items to keep. It can raise `DamagedError`.
Visitor = Callable[[Span, Record], Iterable[T]]


class Anchor(NamedTuple):
    """A revision whose fingerprint is known from a base backup or a fork."""

    revision: int
    fingerprint: int


@dataclass(slots=True)
class Batch(Generic[T]):
    """The revisions that were read from one segment.

    Attributes:
        items: Those of the visitor.
        indexed: The writes that matter to an `IndexQuery`, if the index stood in for the segment.
        problem: It has ended the revisions early.
    """

    stored: StoredFile
    revisions: range
    items: list[T] = field(default_factory=list)
    indexed: Sequence[IndexedWrite] = ()
    problem: Unusable | None = None


class SegmentReader:
    """Reads a timeline's segments from the folders of all schedules. All methods can raise `AgentError`."""

    def __init__(self, listing: SegmentListing, files: Iterable[StoredFile]) -> None:
        identities, _ = mounted_identities(os.environ)
        self._listing = listing
        self._unpacker = Unpacker(listing.store, identities)
        self._downloader = Downloader(listing.store, identities)
        self._files = sorted(files, key=sort_key)

    @classmethod
    async def open(cls, listing: SegmentListing, timeline: str, revision: int) -> Self:
        """Find the segments from the revision onward."""
        return cls(listing, await listing.find_files(timeline, revision))

    @classmethod
    async def of_base(cls, listing: SegmentListing, base: BackupManifest) -> Self:
        return await cls.open(listing, timeline_of(base.namespace, base.timeline_id), base.revision)

    @classmethod
    async def of_branch(cls, listing: SegmentListing, branch: Branch) -> Self:
        return await cls.open(listing, branch.timeline, branch.origin.revision)

    @property
    def spans(self) -> list[Span]:
        """Those of the packs and the loose segments."""
        return [stored.span for stored in self._files]

    async def unpack(self, is_wanted: Callable[[Span], bool]) -> list[Entry]:
        """Return the files in the order of `sort_key`, with the wanted packs replaced by their segments."""
        others = [Entry(stored) for stored in self._files if not is_wanted(stored.span)]
        wanted = [stored for stored in self._files if is_wanted(stored.span)]
        entries = [entry async for entry in self._unpacker.read_entries(wanted)]
        return sorted((*others, *entries), key=lambda entry: sort_key(entry.stored))

    async def route_to(self, revision: int, base: BackupManifest) -> list[Branch]:
        """Return the result of `find_route` for this timeline's base backup."""
        if any(revision <= stored.span.last_revision for stored in self._files):
            return []  # This is the usual case, which needs no other timeline.
        return find_route(Base.of(base), revision, Recording.join((await self._listing.read_recordings()).values()))

    async def read_forward(
        self,
        visit: Visitor[T],
        *,
        after: int,
        until: int,
        anchor: Anchor,
        query: IndexQuery | None = None,
        spool: Spool | None = None,
    ) -> AsyncGenerator[Batch[T], None]:
        """Visit each revision from `after` + 1 to `until` in order, or raise where that becomes impossible.

        The spool receives the segments that have been visited, for `read_again`.
        """
        revisions = range(after + 1, until + 1)
        chain, reached, problems = _Chain(after, step=1), after, []
        if after <= anchor.revision <= until:
            chain.add(*anchor)
        requests = self._plan(revisions, query, indexed=range(max(after, anchor.revision) + 1, until + 1))
        async with contextlib.aclosing(self._downloader.read_each(requests)) as contents:
            async for stored, content in contents:
                if stored.span.first_revision > reached + 1:
                    break
                checked, unread = _intersect(stored.span.revisions, revisions), range(reached + 1, until + 1)
                batch = await chain.read(stored, content, checked, unread, visit)
                if batch.problem:
                    problems.append(batch.problem)
                if batch.revisions:
                    reached = batch.revisions[-1]
                    if spool and isinstance(content, bytes):
                        spool.add(stored, content)
                    yield batch
        if reached < until:
            raise self.explain(_holding(reached + 1, problems), reached)

    async def read_backward(self, visit: Visitor[T], query: IndexQuery) -> AsyncGenerator[Batch[T], None]:
        """Visit the segments from the newest to the first gap, or raise at an unusable one. Items are oldest first."""
        newest_unread = max((stored.span.last_revision for stored in self._files if stored.span.revisions), default=0)
        chain, problems, revisions = _Chain(newest_unread, step=-1), [], range(newest_unread + 1)
        requests = self._plan(revisions, query, indexed=revisions, reverse=True)
        async with contextlib.aclosing(self._downloader.read_each(requests)) as contents:
            async for stored, content in contents:
                if stored.span.last_revision < newest_unread:
                    break
                batch = await chain.read(stored, content, stored.span.revisions, range(newest_unread + 1), visit)
                if batch.problem:
                    problems.append(batch.problem)
                elif batch.revisions:
                    newest_unread = batch.revisions.start - 1
                    yield batch
        if problems := _holding(newest_unread, problems):
            raise _curable_error(problems) or UnusableSegmentError(str(problems[-1]))

    async def _plan(
        self, revisions: range, query: IndexQuery | None, *, indexed: range, reverse: bool = False
    ) -> AsyncGenerator[Request, None]:
        """Yield the segments with one of the revisions. An index can stand in for those that `indexed` includes.

        A segment that overlaps an earlier one is always downloaded, because an index has too few fingerprints to
        compare the two.
        """
        files = [stored for stored in self._files if _intersect(stored.span.revisions, revisions)]
        async with contextlib.aclosing(self._unpacker.read_entries(files, query, reverse=reverse)) as entries:
            async for stored, outline, problem in entries:
                own = stored.span.revisions
                if not _intersect(own, revisions):
                    continue
                can_outline = indexed.start <= own.start and own.stop <= indexed.stop
                yield stored, outline() if outline and can_outline else problem
                indexed = _intersect(indexed, range(own.start) if reverse else range(own.stop, indexed.stop))

    async def preview(self, has_key: Callable[[bytes], bool], until_ms: int) -> AsyncGenerator[IndexedWrite, None]:
        """Yield the writes before a time that the indexes have for some keys. Only `read_forward` verifies them."""
        packs = [stored for stored in self._files if isinstance(stored, StoredPack) and stored.span.since_ms < until_ms]
        query = IndexQuery(has_key=has_key, needs_value=lambda _: False)
        async with contextlib.aclosing(self._unpacker.read_entries(packs, query)) as entries:
            async for entry in entries:
                outline = entry.outline() if entry.outline else None
                for write in outline.writes if outline else ():
                    if write.arrived_ms >= until_ms:
                        return
                    yield write

    async def read_one(self, entry: Entry, visit: Visitor[T]) -> Batch[T]:
        """Visit one segment, without comparing it with the others. The batch is complete unless it has a problem."""
        requests = _as_stream([(entry.stored, entry.problem)])
        ((stored, content),) = [result async for result in self._downloader.read_each(requests)]
        revisions = stored.span.revisions
        return await _Chain(revisions.start - 1, step=1).read(stored, content, revisions, revisions, visit)

    async def read_again(self, batches: Sequence[Batch[T]], spool: Spool) -> AsyncGenerator[Iterator[Record], None]:
        """Yield the records of each earlier batch. The checksums prove that they are the same as before."""
        requests = _as_stream([(batch.stored, None) for batch in batches if batch.stored not in spool])
        async with contextlib.aclosing(self._downloader.read_each(requests)) as contents:
            for batch in batches:
                content = spool.read(batch.stored) if batch.stored in spool else (await anext(contents))[1]
                if isinstance(content, Unusable):
                    raise _curable_error([content]) or StoreError(f"The store changed during the replay. {content}")
                assert isinstance(content, bytes), "only a query yields outlines"
                yield _records_in(batch.revisions, batch.stored, content)

    def explain(self, problems: Sequence[Unusable], nearest_revision: int) -> AgentError:
        """Return the error for a read that cannot get past the revision, given the segments that it has tried."""
        if error := _curable_error(problems):
            return error
        earlier = (stored.span for stored in self._files if stored.span.last_revision <= nearest_revision)
        since_ms = max((span.until_ms for span in earlier), default=0)
        markers = []
        for stored, cause in problems:
            if isinstance(cause, ChecksumError):
                markers += damage_markers(stored.schedule, stored.names)
            elif isinstance(cause, DamagedError) and nearest_revision + 1 in stored.span.revisions:
                # Within a pack, the previous segment ends when this one starts.
                after_ms = max(since_ms, stored.span.since_ms if stored.pack else 0)
                span = replace(stored.span, first_revision=nearest_revision + 1, since_ms=after_ms)
                markers += [stored_name(stored.schedule, name) for name in span.invalid_markers]
        text = str(problems[-1]) if problems else f"The segment with revision {nearest_revision + 1} was deleted."
        return UnusableSegmentError(text, nearest_revision, markers)


class _Chain:
    """The fingerprints of the revisions from `start` in the direction of `step`. Each must agree with earlier ones."""

    def __init__(self, start: int, *, step: int) -> None:
        self._start = start
        self._step = step
        self._fingerprints = array("Q")

    def add(self, revision: int, fingerprint: int) -> bool:
        """Remember the first fingerprint of each revision. Return whether this one agrees with it."""
        fingerprints, index = self._fingerprints, (revision - self._start) * self._step
        if index >= len(fingerprints):
            fingerprints.extend(_UNKNOWN_FINGERPRINTS * (index + 1 - len(fingerprints)))
        if fingerprints[index] == _UNKNOWN_FINGERPRINT:
            fingerprints[index] = fingerprint
        return can_be_same_revision(fingerprints[index], fingerprint)

    async def read(
        self, stored: StoredFile, content: Content, checked: range, unread: range, visit: Visitor[T]
    ) -> Batch[T]:
        """Verify the `checked` revisions of a segment, and visit those that are also `unread`.

        The segments must come in the order of `sort_key`.
        """
        self._forget_before(checked.start - 1 if self._step > 0 else checked.stop - 1)
        first = max(checked.start, unread.start)
        batch: Batch[T] = Batch(stored, range(first, first))
        if isinstance(content, Unusable):
            batch.problem = content
        elif isinstance(content, Outline):
            self._verify(stored, checked, content.previous_fingerprint, content.last_fingerprint)
            batch.revisions, batch.indexed = checked, content.writes
        else:
            await asyncio.to_thread(self._read_records, batch, content, checked, unread, visit)
        return batch

    def _forget_before(self, revision: int) -> None:
        del self._fingerprints[: (revision - self._start) * self._step]
        self._start = revision

    def _read_records(self, batch: Batch[T], content: bytes, checked: range, unread: range, visit: Visitor[T]) -> None:
        stored, span = batch.stored, batch.stored.span
        try:
            for record in _records_in(checked, stored, content):
                change = record.change
                revisions = range(change.revision, change.revision + 1)
                self._verify(stored, revisions, change.previous_fingerprint, change.fingerprint)
                if change.revision in unread:
                    batch.items += visit(span, record)
                    batch.revisions = range(batch.revisions.start, revisions.stop)
        except DamagedError as error:
            batch.problem = Unusable.of(stored, error)

    def _verify(self, stored: StoredFile, revisions: range, previous_fingerprint: int, last_fingerprint: int) -> None:
        previous = revisions.start - 1
        if not self.add(previous, previous_fingerprint) or not self.add(revisions.stop - 1, last_fingerprint):
            cause = f"{stored} is from another timeline, as when etcd's volumes were reverted."
            raise UnusableSegmentError(cause, previous if self._step > 0 else None)


async def _as_stream(requests: Iterable[Request]) -> AsyncGenerator[Request, None]:
    for request in requests:
        yield request


def _records_in(revisions: range, stored: StoredFile, content: bytes) -> Iterator[Record]:
    """Yield these revisions, and decode nothing after them. Raises `DamagedError`."""
    for record in read_records(stored.span, content):
        if record.change.revision >= revisions.start:
            yield record
        if record.change.revision == revisions[-1]:
            return


def _intersect(first: range, second: range) -> range:
    return range(max(first.start, second.start), min(first.stop, second.stop))


def _holding(revision: int, problems: Iterable[Unusable]) -> list[Unusable]:
    return [problem for problem in problems if revision in problem.stored.span.revisions]


def _curable_error(problems: Iterable[Unusable]) -> AgentError | None:
    """Return an error that a retry can cure, or else one that needs another key or release."""
    errors = [problem.error for problem in problems if isinstance(problem.error, AgentError) and not problem.is_lost]
    return max(errors, key=lambda error: error.retryable, default=None)
