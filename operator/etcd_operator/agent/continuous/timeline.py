"""Reads the segments that follow a base backup, from the folders of all schedules."""

import asyncio
import contextlib
import os
from collections import deque
from collections.abc import AsyncGenerator, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final, NamedTuple, Self

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.continuous.codec import decrypt, read_records
from etcd_operator.agent.store.encryption import mounted_identities
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError
from etcd_operator.agent.store.interface import SegmentStore
from etcd_operator.agent.store.segments import (
    read_recordings,
    read_segment,
    recording_schedules,
    scan_segments,
    stored_name,
)
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.continuous.branches import Branch, find_route
from etcd_operator.core.continuous.segments import (
    MAX_INTERRUPTION_MS,
    Recording,
    Segment,
    Span,
    from_milliseconds,
    timeline_of,
    to_milliseconds,
)
from etcd_operator.core.continuous.windows import Base
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.kube.timestamps import timestamp

#: Each download holds a segment of up to `MAX_SEGMENT_BYTES` in memory.
MAX_CONCURRENT_DOWNLOADS: Final = 4
_MARKER_TIMEOUT_SECONDS: Final = 20.0


@dataclass(frozen=True, slots=True)
class StoredSegment:
    """A segment in the folder of a schedule."""

    schedule: str
    segment: Segment

    @property
    def span(self) -> Span:
        return self.segment.span

    def __str__(self) -> str:
        return stored_name(self.schedule, self.segment.name)


class Unusable(NamedTuple):
    """Why a segment cannot be replayed, as a sentence. `error` is set for a store or decryption error."""

    cause: str
    error: AgentError | None = None


def cannot_replay(cause: str, nearest_revision: int) -> AgentError:
    message = f"{cause} The nearest restorable point is revision {nearest_revision}."
    return AgentError(ErrorCode.SEGMENT_DAMAGED, message, retryable=False)


class Timeline:
    """A timeline's segments from a base backup or a fork onward. All methods can raise `AgentError`."""

    def __init__(self, store: SegmentStore, segments: Iterable[StoredSegment]) -> None:
        self._store = store
        self._identities, _ = mounted_identities(os.environ)
        self._damaged: list[StoredSegment] = []
        self._retryable_errors: dict[StoredSegment, AgentError] = {}
        #: The order does not depend on the listing, so that all members choose the same segments.
        self.segments = sorted(segments, key=lambda stored: (stored.segment.name, stored.schedule))

    @classmethod
    async def of_base(cls, store: SegmentStore, base: BackupManifest) -> Self:
        """List the store."""
        return await cls._list(store, timeline_of(base.namespace, base.timeline_id), base.revision)

    @classmethod
    async def of_branch(cls, store: SegmentStore, branch: Branch) -> Self:
        """List the store."""
        return await cls._list(store, branch.timeline, branch.origin.revision)

    @classmethod
    async def _list(cls, store: SegmentStore, timeline: str, revision: int) -> Self:
        segments: list[StoredSegment] = []
        for schedule in await recording_schedules(store):
            async for page in scan_segments(store, schedule, timeline):
                segments += (StoredSegment(schedule, item) for item in page if item.span.last_revision >= revision)
        return cls(store, segments)

    async def route_to(self, revision: int, base: BackupManifest) -> list[Branch]:
        """Return the result of `find_route` for this timeline's base backup."""
        if any(revision <= stored.span.last_revision for stored in self.segments):
            return []  # This is the usual case, which needs no second listing.
        return find_route(Base.of(base), revision, Recording.join((await read_recordings(self._store)).values()))

    async def download(self, stored: StoredSegment) -> bytes | Unusable:
        """Return the input for `read_records`."""
        try:
            content = await read_segment(self._store, stored.schedule, stored.segment)
            return decrypt(stored.segment, content, self._identities)
        except ObjectNotFoundError:
            return Unusable(f"Segment {stored} was deleted.")
        except DamagedError as error:
            return self.note_damage(stored, error)
        except AgentError as error:  # Another schedule may have the same revisions.
            if error.retryable:
                self._retryable_errors[stored] = error
            return Unusable(str(error), error)

    async def download_each(self, segments: Sequence[StoredSegment]) -> AsyncGenerator[bytes | Unusable, None]:
        """Yield the result of `download` for each segment in order, and prefetch the following segments."""
        downloads: deque[asyncio.Task[bytes | Unusable]] = deque()
        try:
            for stored in segments:
                downloads.append(asyncio.create_task(self.download(stored)))
                if len(downloads) > MAX_CONCURRENT_DOWNLOADS:
                    yield await downloads.popleft()
            while downloads:
                yield await downloads.popleft()
        finally:
            for download in downloads:
                download.cancel()
            await asyncio.gather(*downloads, return_exceptions=True)

    def note_damage(self, stored: StoredSegment, error: DamagedError) -> Unusable:
        self._damaged.append(stored)
        return Unusable(f"Segment {stored} is damaged. {error}")

    async def give_up(self, problem: Unusable | None, nearest_revision: int) -> AgentError:
        """Return the error for a stuck replay. Try to mark the damaged segment, which triggers a new base backup."""
        for stored, error in self._retryable_errors.items():
            if stored.span.first_revision <= nearest_revision + 1 <= stored.span.last_revision:
                return error  # A retry of this segment may succeed, even if overlapping segments are damaged.
        if problem and problem.error:
            return problem.error
        intact = (stored.span for stored in self.segments if stored not in self._damaged)
        since_ms = max((span.until_ms for span in intact if span.last_revision <= nearest_revision), default=0)
        for stored in self._damaged:
            if stored.span.first_revision <= nearest_revision + 1 <= stored.span.last_revision:
                marker = replace(stored.span, first_revision=nearest_revision + 1, since_ms=since_ms).invalid_marker
                with contextlib.suppress(StoreError, TimeoutError):  # A replay needs only read access.
                    async with asyncio.timeout(_MARKER_TIMEOUT_SECONDS):
                        await self._store.put(stored_name(stored.schedule, marker), b"")
        cause = problem.cause if problem else f"The segment with revision {nearest_revision + 1} was deleted."
        return cannot_replay(cause, nearest_revision)

    async def read_arrivals(self, stored: StoredSegment) -> list[int] | Unusable:
        """Return when each revision of the segment arrived, in Unix milliseconds."""
        content = await self.download(stored)
        if isinstance(content, Unusable):
            return content
        try:
            return [record.arrived_ms for record in read_records(stored.span, content)]
        except DamagedError as error:
            return self.note_damage(stored, error)


async def locate(
    store: SegmentStore, base: BackupManifest, *, time: datetime | None, revision: int | None
) -> tuple[int, datetime | None]:
    """Resolve a recovery point after the base backup to a revision and a time. Reads only the segment with it.

    Args:
        time: Return the last revision that had arrived by this time, and the time up to which no write is missing.
            The latter is earlier if the recorder was interrupted.
        revision: If `time` is None, return this revision, with its arrival time if a segment records it.

    Raises:
        AgentError: The segment is missing or damaged, no key decrypts it, or the base backup is newer than `time`.
    """
    timeline = await Timeline.of_base(store, base)
    if revision and (route := await timeline.route_to(revision, base)):
        branch = await Timeline.of_branch(store, route[-1])
        return revision, await _read_arrival(branch, revision, start=route[-1].origin.revision)
    recording = Recording().with_spans(stored.span for stored in timeline.segments)
    reach = recording.reach(timeline_of(base.namespace, base.timeline_id), base.latest_revision)
    if time is None:
        assert revision is not None, "the caller must specify a time or a revision"
        return revision, await _find_arrival(timeline, base, revision, reach)
    return await _find_revision(timeline, base, time, reach)


async def _find_revision(timeline: Timeline, base: BackupManifest, time: datetime, reach: int) -> tuple[int, datetime]:
    time_ms = to_milliseconds(time)
    reachable = [stored for stored in timeline.segments if stored.span.first_revision <= reach + 1]
    holders, complete_ms = _find_holders(reachable, time_ms)
    problem, nearest = None, reach
    for stored in holders:
        span = stored.span
        arrivals = await timeline.read_arrivals(stored)
        if isinstance(arrivals, Unusable):
            problem, nearest = arrivals, max(span.first_revision - 1, base.latest_revision)
            continue
        revision = span.first_revision - 1 + sum(arrived_ms <= time_ms for arrived_ms in arrivals)
        if revision < span.first_revision and not span.is_timed:
            continue
        if revision < base.latest_revision:
            raise _base_is_too_recent(base, time)
        return revision, from_milliseconds(complete_ms)
    later = (stored.span for stored in timeline.segments if stored.span.since_ms > time_ms)
    if problem is None and any(span.first_revision <= base.latest_revision for span in later):
        raise _base_is_too_recent(base, time)
    raise await timeline.give_up(problem or Unusable("The segment with that time was deleted."), nearest)


def _find_holders(segments: Sequence[StoredSegment], time_ms: int) -> tuple[list[StoredSegment], int]:
    """Return the segments that may have the last revision before `time_ms`, and until when no write is missing.

    During a short interruption, these are the catch-up segments, newest first, and then the last segment before it.
    """
    timed = [stored for stored in segments if stored.span.is_timed]
    if covering := [stored for stored in timed if stored.span.since_ms <= time_ms <= stored.span.until_ms]:
        return covering, time_ms
    earlier = [stored for stored in timed if time_ms - MAX_INTERRUPTION_MS <= stored.span.until_ms < time_ms]
    later = [stored for stored in timed if time_ms < stored.span.since_ms]
    if not earlier or not later:
        return [], time_ms
    last = max(earlier, key=lambda stored: stored.span.until_ms)
    missed = range(last.span.last_revision + 1, later[0].span.first_revision)
    caught_up = [stored for stored in segments if not stored.span.is_timed and stored.span.last_revision in missed]
    return [*reversed(caught_up), last], last.span.until_ms


def _base_is_too_recent(base: BackupManifest, time: datetime) -> AgentError:
    message = (
        f"Backup {base.name} has writes that were recorded after {timestamp(time)}. The clocks of the nodes may differ."
        f" Name an earlier backup to start from. The nearest restorable point is revision {base.latest_revision}."
    )
    return AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)


async def _find_arrival(timeline: Timeline, base: BackupManifest, revision: int, reach: int) -> datetime | None:
    if revision <= base.revision:
        return None  # The base backup has this revision, so a damaged segment must not fail the restore.
    if revision > reach:
        raise await timeline.give_up(None, reach)
    return await _read_arrival(timeline, revision, start=base.latest_revision)


async def _read_arrival(timeline: Timeline, revision: int, *, start: int) -> datetime | None:
    """`start` is the highest revision that may need no segment of this timeline."""
    holders = [item for item in timeline.segments if item.span.first_revision <= revision <= item.span.last_revision]
    problem, nearest = None, start
    for stored in sorted(holders, key=lambda stored: not stored.span.is_timed):
        arrivals = await timeline.read_arrivals(stored)
        if not isinstance(arrivals, Unusable):
            return from_milliseconds(arrivals[revision - stored.span.first_revision]) if stored.span.is_timed else None
        problem, nearest = arrivals, max(stored.span.first_revision - 1, start)
    if revision <= start:
        return None
    raise await timeline.give_up(problem, nearest)
