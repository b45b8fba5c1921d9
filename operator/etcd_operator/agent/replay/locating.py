"""Resolves a recovery point to a revision and a time. The replay to that revision verifies the timeline."""

from collections.abc import Sequence
from datetime import datetime

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.replay.reader import SegmentReader
from etcd_operator.agent.replay.unpacking import Entry
from etcd_operator.agent.store.segments import SegmentListing, UnusableSegmentError
from etcd_operator.core.etcd.fingerprint import key_count_of
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.clocks import describe_doubt, needs_segments
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import (
    MAX_INTERRUPTION_MS,
    MAX_SKEW_MS,
    Recording,
    Span,
    from_milliseconds,
    timeline_of,
    to_milliseconds,
)
from etcd_operator.core.store.selection import REVISION_ADVICE


async def locate(
    listing: SegmentListing, base: BackupManifest, *, time: datetime | None, revision: int | None
) -> tuple[int, datetime | None]:
    """Resolve a recovery point after the base backup to a revision and a time. Reads only the segment with it.

    Args:
        time: Return the last revision that had arrived by this time, and the time up to which no write is missing.
            The latter is earlier if the recorder was interrupted.
        revision: If `time` is None, return this revision, with its arrival time if a segment records it.

    Raises:
        AgentError: The segment is missing or damaged, no key decrypts it, or the base backup is newer than `time`.
    """
    reader = await SegmentReader.of_base(listing, base)
    if revision and (route := await reader.route_to(revision, base)):
        branch = await SegmentReader.of_branch(listing, route[-1])
        return revision, await _read_arrival(branch, revision, start=route[-1].origin.revision)
    recording = Recording().with_spans(reader.spans)
    reach = recording.reach(timeline_of(base.namespace, base.timeline_id), base.latest_revision)
    if time is None:
        assert revision is not None, "the caller must specify a time or a revision"
        return revision, await _find_arrival(reader, base, revision, reach)
    return await _find_revision(reader, base, time, reach)


async def check_clocks(listing: SegmentListing, backup: BackupManifest, time: datetime, *, start: int) -> None:
    """Raise `AgentError` if a wrong clock could mislead a search for the time that begins at the revision `start`."""
    reader = await SegmentReader.open(listing, timeline_of(backup.namespace, backup.timeline_id), start)
    time_ms, ends_ms = to_milliseconds(time), {span.until_ms for span in reader.spans}
    entries = await reader.unpack(lambda span: needs_segments(span, backup, time_ms, ends_ms))
    doubt = describe_doubt([entry.span for entry in entries if not entry.problem], backup, time_ms)
    if doubt := doubt or await _describe_held_clock(reader, entries, time_ms):
        message = f"Cannot tell which revision etcd had at {timestamp(time)}. {doubt} {REVISION_ADVICE}"
        raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)


async def _describe_held_clock(reader: SegmentReader, entries: Sequence[Entry], time_ms: int) -> str:
    """Find a short jump in the segments of 0.2.0, whose recorder held its time until the node's clock caught up.

    The first write after the jump then has exactly the time at which the previous segment ends.
    """
    holders = (entry.span for entry in entries if entry.span.since_ms <= time_ms < entry.span.until_ms)
    ends_ms = {span.until_ms for span in holders if span.until_ms - span.since_ms > MAX_SKEW_MS}
    for entry in entries:
        span = entry.span
        is_instant = span.revisions and span.since_ms == span.until_ms and span.until_ms in ends_ms
        if is_instant and span.until_ms in (await reader.read_one(entry, _arrival_ms)).items:
            end = timestamp(from_milliseconds(span.until_ms))
            return f"The recorder's clock jumped to {end} after revision {span.first_revision - 1}."
    return ""


async def count_keys(listing: SegmentListing, timeline: str, revision: int) -> int | None:
    """Return the number of keys after a revision, or None unless an intact segment has it. Raises `AgentError`."""
    reader = await SegmentReader.open(listing, timeline, revision)
    for entry in await reader.unpack(lambda span: revision in span.revisions):
        if revision in entry.span.revisions:
            batch = await reader.read_one(entry, lambda _, record: [record.change.fingerprint])
            if revision in batch.revisions:
                return key_count_of(batch.items[revision - batch.revisions.start])
    return None


async def _find_revision(
    reader: SegmentReader, base: BackupManifest, time: datetime, reach: int
) -> tuple[int, datetime]:
    time_ms = to_milliseconds(time)
    entries = await reader.unpack(lambda span: span.since_ms <= time_ms <= span.until_ms + MAX_INTERRUPTION_MS)
    reachable = [entry for entry in entries if entry.span.first_revision <= reach + 1]
    holders, complete_ms = _find_holders(reachable, time_ms)
    problems, nearest = [], reach
    for entry in holders:
        span = entry.span
        arrivals = await reader.read_one(entry, _arrival_ms)
        if arrivals.problem:
            problems.append(arrivals.problem)
            nearest = max(span.first_revision - 1, base.latest_revision)
            continue
        revision = span.first_revision - 1 + sum(arrived_ms <= time_ms for arrived_ms in arrivals.items)
        if revision < span.first_revision and not span.is_timed:
            continue
        if revision < base.latest_revision:
            raise _base_is_too_recent(base, time)
        return revision, from_milliseconds(complete_ms)
    if problems:
        raise reader.explain(problems, nearest)
    later = (entry.span for entry in entries if entry.span.since_ms > time_ms)
    if any(span.first_revision <= base.latest_revision for span in later):
        raise _base_is_too_recent(base, time)
    raise UnusableSegmentError("The segment with that time was deleted.", nearest)


def _arrival_ms(_: Span, record: Record) -> list[int]:
    return [record.arrived_ms]


def _find_holders(segments: Sequence[Entry], time_ms: int) -> tuple[list[Entry], int]:
    """Return the segments that may have the last revision before `time_ms`, and until when no write is missing.

    During a short interruption, these are the catch-up segments, newest first, and then the last segment before it.
    """
    timed = [entry for entry in segments if entry.span.is_timed]
    if covering := [entry for entry in timed if entry.span.since_ms <= time_ms <= entry.span.until_ms]:
        return covering, time_ms
    earlier = [entry for entry in timed if time_ms - MAX_INTERRUPTION_MS <= entry.span.until_ms < time_ms]
    later = [entry for entry in timed if time_ms < entry.span.since_ms]
    if not earlier or not later:
        return [], time_ms
    last = max(earlier, key=lambda entry: entry.span.until_ms)
    missed = range(last.span.last_revision + 1, later[0].span.first_revision)
    caught_up = [entry for entry in segments if not entry.span.is_timed and entry.span.last_revision in missed]
    return [*reversed(caught_up), last], last.span.until_ms


def _base_is_too_recent(base: BackupManifest, time: datetime) -> AgentError:
    message = (
        f"Backup {base.name} has writes that were recorded after {timestamp(time)}. The clocks of the nodes may differ."
        f" Name an earlier backup to start from. The nearest recovery point is revision {base.latest_revision}."
    )
    return AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)


async def _find_arrival(reader: SegmentReader, base: BackupManifest, revision: int, reach: int) -> datetime | None:
    if revision <= base.revision:
        return None  # The base backup has this revision, so a damaged segment must not fail the restore.
    if revision > reach:
        raise reader.explain((), reach)
    return await _read_arrival(reader, revision, start=base.latest_revision)


async def _read_arrival(reader: SegmentReader, revision: int, *, start: int) -> datetime | None:
    """`start` is the highest revision that may need no segment of this timeline."""
    entries = await reader.unpack(lambda span: revision in span.revisions)
    holders = [entry for entry in entries if revision in entry.span.revisions]
    problems, nearest = [], start
    for entry in sorted(holders, key=lambda entry: not entry.span.is_timed):
        arrivals = await reader.read_one(entry, _arrival_ms)
        if arrivals.problem is None:
            arrived_ms = arrivals.items[revision - entry.span.first_revision]
            return from_milliseconds(arrived_ms) if entry.span.is_timed else None
        problems.append(arrivals.problem)
        nearest = max(entry.span.first_revision - 1, start)
    if revision <= start:
        return None
    raise reader.explain(problems, nearest)
