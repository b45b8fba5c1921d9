"""Print past values or a snapshot for the plugin. `core.history.protocol` has the task and the format."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import chain, starmap
from pathlib import Path
from tempfile import TemporaryFile
from typing import BinaryIO, Final, TypeVar

from pydantic import TypeAdapter

from etcd_operator.agent.catalog.selection import find_point, wait_for_next_segment
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.history.counting import WriteClassifier
from etcd_operator.agent.history.remote_store import connect_store
from etcd_operator.agent.keyspace.usage import download_from_member
from etcd_operator.agent.replay.base_history import read_arrivals, read_lead_in
from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.replay.fetch import check_node_space, fetch_into
from etcd_operator.agent.replay.keys import advance_keys, open_keys, read_anchor
from etcd_operator.agent.replay.locating import check_clocks, count_keys
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.replay.pack_index import DELETED
from etcd_operator.agent.replay.reader import Anchor, Batch, SegmentReader, Visitor
from etcd_operator.agent.replay.unpacking import IndexQuery
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.errors import translate_store_errors
from etcd_operator.agent.store.interface import ReadOnlyStore
from etcd_operator.agent.store.segments import SegmentListing, UnusableSegmentError
from etcd_operator.core.etcd.model import AlarmKind
from etcd_operator.core.helper.protocol import SCRATCH_SNAPSHOT, TASK_VARIABLE, ErrorCode
from etcd_operator.core.history.activity import ActivityCounter
from etcd_operator.core.history.earlier import EarlierWrites
from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.history.period import (
    LeadIn,
    can_advance,
    describe_unreadable_part,
    find_last_point,
    find_lead_in,
    is_before_window,
    list_untimed_periods,
    split_period,
)
from etcd_operator.core.history.protocol import (
    FileBlock,
    Gap,
    MemberState,
    Message,
    Position,
    ProgressUpdate,
    ReadTask,
    Write,
    format_message,
)
from etcd_operator.core.keyspace.selection import RefusedError
from etcd_operator.core.keyspace.usage import UsageTask
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import list_names, sentences
from etcd_operator.core.snapshot.database import CurrentKeys, check_not_compacted, read_contents, read_settings
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.store.listing import Catalog, timeline_of_backup
from etcd_operator.core.store.segments import Span, from_milliseconds, to_milliseconds
from etcd_operator.core.store.selection import SEGMENT_WAIT, Point, is_in_next_segment, select
from etcd_operator.core.store.windows import Target, UntimedPeriod, find_rewind

_BLOCK_BYTES: Final = 2**20
_PROGRESS_INTERVAL_SECONDS: Final = 1.0
_DEFAULT_PERIOD: Final = timedelta(hours=1)
#: An object that is deleted during the period can have been marked for deletion this much earlier.
_DELETION_LOOKBACK: Final = timedelta(minutes=10)

T = TypeVar("T")


async def main(folder: Path) -> None:
    """Run the task in the environment. `folder` receives a snapshot, and the caller deletes it. Raises `AgentError`."""
    task = TypeAdapter(ReadTask).validate_json(os.environ[TASK_VARIABLE])
    progress = Progress()
    reporter = asyncio.create_task(_report(progress))
    try:
        if task.members:
            await _send_member_snapshot(task.members, folder / SCRATCH_SNAPSHOT, progress)
            return
        async with connect_store(task.store_command) as store:
            listing = SegmentListing(store)
            catalog = await read_catalog(store, listing)
            await _Reader(task, store, listing, catalog, folder, progress).run()
    finally:
        reporter.cancel()


async def _send_member_snapshot(members: UsageTask, path: Path, progress: Progress) -> None:
    progress.begin("Saving")
    name, report = await download_from_member(members, path, progress)
    with path.open("rb") as file:
        await _send_file(file, progress)
    is_corrupt = any(alarm.kind is AlarmKind.CORRUPT for alarm in report.alarms)
    _send(MemberState(name=name, revision=report.revision, has_leader=bool(report.leader_id), is_corrupt=is_corrupt))


async def _send_file(file: BinaryIO, progress: Progress) -> None:
    progress.begin("Saving", os.fstat(file.fileno()).st_size)
    file.seek(0)
    while data := await asyncio.to_thread(file.read, _BLOCK_BYTES):
        _send(FileBlock(data=data))
        progress.done += len(data)


async def _report(progress: Progress) -> None:
    while True:
        _send(ProgressUpdate(**asdict(progress)))
        await asyncio.sleep(_PROGRESS_INTERVAL_SECONDS)


def _send(message: Message) -> None:
    print(format_message(message), flush=True)


@dataclass
class _Reader:
    task: ReadTask
    store: ReadOnlyStore
    listing: SegmentListing
    catalog: Catalog
    folder: Path
    progress: Progress
    keys: KeyFilter = field(init=False)

    def __post_init__(self) -> None:
        self.keys = KeyFilter(
            self.task.selection, self.task.known_prefixes, skips_heartbeats=self.task.skips_heartbeats
        )

    async def run(self) -> None:
        views = {
            "snapshot": self._send_snapshot,
            "verify": self._verify,
            "keys": self._send_keys,
            "differences": self._send_differences,
            "writes": self._send_writes,
            "activity": self._send_activity,
        }
        try:
            try:
                await views[self.task.view]()
            except UnusableSegmentError:
                if self.task.view not in ("snapshot", "keys") or not (name := self._find_later_base()):
                    raise
                self.task = replace(self.task, query=replace(self.task.query, name=name))
                await views[self.task.view]()
        except InvalidSnapshotError as error:
            raise AgentError(error.code, str(error)) from None
        except RefusedError as error:
            raise AgentError(ErrorCode.INVALID_ARGUMENT, str(error)) from None
        except AgentError as error:
            if error.code is not ErrorCode.DECRYPTION_KEY_MISSING:
                raise
            # The usual message names the fields of an EtcdRestore. The plugin adds the flag to use.
            bases = self.task.query.part_of(self.catalog).bases
            recipients = list_names(sorted({key for base in bases for key in base.recipients}), limit=3)
            message = f"No private key was provided that can decrypt the data. The store's recipients are {recipients}."
            raise AgentError(error.code, message) from None

    def _find_later_base(self) -> str:
        """Return the backup whose own history can replace the segments for the requested revision, or ""."""
        query = self.task.query
        catalog = query.part_of(self.catalog)
        point = select(self.catalog, query, datetime.now(UTC))
        if query.name or not query.target.revision or not isinstance(point, Point) or point.branch:
            return ""
        bases = catalog.of_timeline(timeline_of_backup(point.base)).bases
        return next((base.name for base in bases if find_rewind(base, query.target, catalog.recording)), "")

    async def _send_snapshot(self) -> None:
        point = await self._find_point()
        async with self._fetch(point) as file:
            await _send_file(file, self.progress)
        _send(self._position(point))

    async def _verify(self) -> None:
        point = await self._find_point()
        async with self._fetch(point) as file:
            self.progress.begin("Indexing")
            contents = await asyncio.to_thread(read_contents, file)
        _send(replace(self._position(point), keys=contents.keys))

    async def _send_keys(self) -> None:
        point = await self._find_point()
        target = self._prepare_download(point)
        async with open_keys(self.listing, point.base, target, self.keys, self.folder, self.progress) as (pairs, _):
            writes = await asyncio.to_thread(self.keys.select, pairs)
            _send(self.keys.resolve_types())
            for write in writes:
                _send(write)
        _send(self._position(point))

    async def _send_differences(self) -> None:
        started = datetime.now(UTC).replace(microsecond=0)
        await self._wait_for_recent_writes(started)
        start, end = await self._find_point(), await self._find_end()
        reading = (self.keys, self.folder, self.progress)
        async with AsyncExitStack() as files:
            opened = open_keys(self.listing, start.base, self._prepare_download(start), *reading)
            before, _ = await files.enter_async_context(opened)
            target = self._prepare_download(end)
            if target and can_advance(self.task.query.part_of(self.catalog), start, end):
                advanced = advance_keys(self.listing, start.base, before, start.revision or 0, target, *reading)
                after = await files.enter_async_context(advanced)
            else:
                after, _ = await files.enter_async_context(open_keys(self.listing, end.base, target, *reading))
            differences, unmatched = await asyncio.to_thread(self.keys.compare, before, after)
            _send(self.keys.resolve_types())
            for difference in differences:
                _send(difference)
            for write in chain.from_iterable(map(self.keys.find_system_namespaces, (before, after))):
                _send(write)
        _send(self._position(start))
        position = self._position(end, self.task.until)
        _send(replace(position, note=sentences(end.note, unmatched), is_current=end.time >= started))

    async def _wait_for_recent_writes(self, started: datetime) -> None:
        """Wait for the first point. While the recorder is active, also wait for the writes before the command."""
        query, time = self.task.query, self.task.query.target.time
        while True:
            catalog, now = query.part_of(self.catalog), datetime.now(UTC)
            is_active = now - SEGMENT_WAIT < catalog.recorded_until
            if time and time <= now and is_in_next_segment(time, catalog, now):
                await wait_for_next_segment()
            elif self.task.until == Target() and is_active and is_in_next_segment(started, catalog, now):
                await asyncio.sleep(1)
            else:
                return
            self.catalog = await read_catalog(self.store, self.listing)

    async def _find_end(self) -> Point:
        query = replace(self.task.query, name="", target=self.task.until)
        return find_last_point(self.catalog, query) or await find_point(query, self.store, self.listing, self.catalog)

    async def _send_writes(self) -> None:
        since, parts = await self._split_period()
        for part, lead_in in self._with_lead_ins(parts):
            async with self._fetch_base(part) as base:
                pairs, anchor, lead_in = await self._read_base(base, part, lead_in)
                writes = await asyncio.to_thread(self.keys.select, pairs)
                self.keys.resolve_types()
                for write in writes:
                    _send(replace(write, is_base_backup=True))
                _send(replace(self._start_position(part, lead_in, len(pairs)), period_start=since))
                for write in chain.from_iterable(starmap(self._decode, await self._read_lead_in(base, part, lead_in))):
                    if self.keys.selects(write.key):
                        _send(write)
            if (part.revision or 0) > lead_in.until:
                await self._send_recorded_writes(part, lead_in.until, anchor, since)
            _send(await self._end_position(part, precedes_gap=part is not parts[-1]))
        _send(self.keys.resolve_types())

    async def _send_recorded_writes(self, part: Point, after: int, anchor: Anchor, since: datetime) -> None:
        """A write before the period only provides an earlier value, so it is left out if a later put replaces it."""
        reader = await SegmentReader.open(self.listing, timeline_of_backup(part.base), after)
        last_puts = {
            write.key: write.revision
            async for write in reader.preview(self.keys.may_select, to_milliseconds(since))
            if not (write.flags & DELETED or self.keys.is_needed_crd(write.key))
            and write.revision <= (part.revision or 0)
        }
        query = IndexQuery(
            has_key=self.keys.may_select, needs_value=lambda write: write.revision >= last_puts.get(write.key, 0)
        )
        earlier = EarlierWrites(since)
        async for batch in self._read_writes(reader, part, after, anchor, self._decode, query):
            selected = (write for write in batch.items if self.keys.selects(write.key))
            for write in chain.from_iterable(map(earlier.add, selected)):
                _send(write)
        for write in earlier.release():
            _send(write)

    async def _send_activity(self) -> None:
        since, parts = await self._split_period()
        catalog = self.task.query.part_of(self.catalog)
        if not catalog.recording.spans:
            message = "The store has no continuous backup. Name an object or a prefix to compare it between backups."
            raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message)
        start = max(find_lead_in(catalog, None, parts[0]).start, since)
        counter = ActivityCounter(self.keys, start, max(start, parts[-1].time))
        writes = WriteClassifier(self.keys, since_ms=to_milliseconds(start - _DELETION_LOOKBACK))
        gaps, untimed, previous = list[Gap](), list[UntimedPeriod](), None
        for part, lead_in in self._with_lead_ins(parts):
            position = self._start_position(part, lead_in, part.base.keys)
            if previous is None or Gap.between(previous, position):
                counter.forget_terminating()
            if lead_in.after != part.base.revision or part.needs_replay:
                lead_in, key_count = await self._count_part(part, lead_in, counter, writes)
                position = self._start_position(part, lead_in, key_count)
            if previous and position.time > start and (gap := Gap.between(previous, position)):
                gaps.append(gap)
            untimed += (period for period in list_untimed_periods(catalog, lead_in, part) if period.end > start)
            previous = await self._end_position(part, precedes_gap=part is not parts[-1])
        self.keys.resolve_types()
        activity = counter.summarize(parts[-1].cluster_key, gaps, untimed)
        _send(replace(activity, note=parts[-1].note))

    async def _count_part(
        self, part: Point, lead_in: LeadIn, counter: ActivityCounter, writes: WriteClassifier
    ) -> tuple[LeadIn, int]:
        """Return the lead-in that was read, and the number of keys at its start."""
        async with self._fetch_base(part) as base:
            pairs, anchor, lead_in = await self._read_base(base, part, lead_in)
            # Only the keys of a backup show the prefixes of the API servers.
            await asyncio.to_thread(self.keys.learn_all, pairs)
            records = await self._read_lead_in(base, part, lead_in)
            await asyncio.to_thread(counter.add_all, writes.of_lead_in(records, lead_in, counter.start))
        if (part.revision or 0) > lead_in.until:
            reader = await SegmentReader.open(self.listing, timeline_of_backup(part.base), lead_in.until)
            batches = self._read_writes(
                reader, part, lead_in.until, anchor, writes.visit, writes.query, writes.since_ms
            )
            async for batch in batches:
                await asyncio.to_thread(counter.add_all, writes.of_batch(batch))
        return lead_in, len(pairs)

    async def _read_lead_in(self, base: BinaryIO, part: Point, lead_in: LeadIn) -> Iterator[tuple[Span, Record]]:
        return read_lead_in(base, lead_in, await read_arrivals(self.listing, timeline_of_backup(part.base), lead_in))

    def _with_lead_ins(self, parts: Sequence[Point]) -> list[tuple[Point, LeadIn]]:
        catalog = self.task.query.part_of(self.catalog)
        return [
            (part, find_lead_in(catalog, parts[index - 1] if index else None, part)) for index, part in enumerate(parts)
        ]

    def _start_position(self, part: Point, lead_in: LeadIn, key_count: int) -> Position:
        start = Point(base=part.base, revision=lead_in.after, time=lead_in.end)
        return replace(self._position(start), is_base_backup=True, keys=key_count)

    async def _end_position(self, part: Point, *, precedes_gap: bool) -> Position:
        return replace(self._position(part), keys=await self._count_keys(part) if precedes_gap else None)

    async def _count_keys(self, point: Point) -> int | None:
        if not point.needs_replay:
            return point.base.keys
        return await count_keys(self.listing, timeline_of_backup(point.base), point.revision or 0)

    async def _split_period(self) -> tuple[datetime, list[Point]]:
        """Return the start of the period, and its parts."""
        end = find_last_point(self.catalog, self.task.query) or await self._find_point()
        since = self.task.since or min(end.time, datetime.now(UTC).replace(microsecond=0)) - _DEFAULT_PERIOD
        if end.time < since:
            message = f"The period would end at {timestamp(end.time)}, before it starts. Pass an earlier --since."
            raise AgentError(ErrorCode.INVALID_ARGUMENT, message)
        parts = split_period(self.catalog, self.task.query, since, end)
        if message := describe_unreadable_part(self.task.query.part_of(self.catalog), since, parts):
            raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message)
        await check_clocks(self.listing, parts[0].base, since, start=parts[0].base.revision)
        return since, [*parts[:-1], await self._with_later_key_change(parts[-1])]

    async def _with_later_key_change(self, end: Point) -> Point:
        """If a gap follows the period, add to its note how many keys have come or gone. That shows a huge deletion."""
        timeline, query = timeline_of_backup(end.base), self.task.query
        last_revision = query.part_of(self.catalog).recording.last_revision(timeline)
        if query.name or query.target != Target() or last_revision <= (end.revision or 0):
            return end
        before, after = await self._count_keys(end), await count_keys(self.listing, timeline, last_revision)
        if before is None or after is None:
            return end
        return replace(end, note=sentences(end.note, f"They changed the number of keys by {after - before:+}."))

    async def _find_point(self) -> Point:
        return await find_point(self.task.query, self.store, self.listing, self.catalog)

    def _prepare_download(self, point: Point) -> MergeTarget | None:
        """Check the space for the point's base backup."""

        def check_space(size_bytes: int) -> None:
            if self.task.shares_node_disk:
                check_node_space(self.folder, size_bytes, copies=1)

        check_space(point.base.snapshot_bytes)
        if not point.needs_replay:
            return None
        return MergeTarget(revision=point.revision or 0, check_size=check_space, advice="pass --from, and pass --at")

    @asynccontextmanager
    async def _fetch(self, point: Point) -> AsyncIterator[BinaryIO]:
        """Yield the point's snapshot. The file has no name, so a killed process leaves no decrypted data behind."""
        target = self._prepare_download(point)
        with ExitStack() as files:
            with translate_store_errors("write", str(self.folder)):
                base, merged = (files.enter_context(TemporaryFile(dir=self.folder)) for _ in range(2))
                file, _ = await fetch_into(self.listing, point.base, (base, merged), self.folder, self.progress, target)
            if file is merged:
                base.close()
            yield file

    def _fetch_base(self, part: Point) -> AbstractAsyncContextManager[BinaryIO]:
        return self._fetch(Point(base=part.base, revision=part.base.revision, time=part.time))

    async def _read_base(self, snapshot: BinaryIO, part: Point, lead_in: LeadIn) -> tuple[CurrentKeys, Anchor, LeadIn]:
        """Return the keys at the start of the lead-in. The snapshot can be compacted further than its manifest says."""
        self.progress.begin("Indexing")
        lead_in = lead_in.without_compacted(min(read_settings(snapshot).compacted_revision, part.base.revision))
        if lead_in.after > (part.revision or 0):
            check_not_compacted(snapshot, part.revision or 0)
        pairs = await asyncio.to_thread(CurrentKeys, snapshot, self.progress.update)
        anchor = read_anchor(snapshot, len(pairs))
        if anchor.revision > lead_in.after:
            del pairs
            pairs = await asyncio.to_thread(CurrentKeys, snapshot, self.progress.update, lead_in.after)
        return pairs, anchor, lead_in

    async def _read_writes(
        self,
        reader: SegmentReader,
        part: Point,
        after: int,
        anchor: Anchor,
        visit: Visitor[T],
        query: IndexQuery,
        since_ms: int = 0,
    ) -> AsyncIterator[Batch[T]]:
        """Read up to the part's revision. The segments that end before `since_ms` are skipped."""
        assert part.revision is not None, "the point must be located"
        entries = await reader.unpack(lambda span: span.since_ms < since_ms <= span.until_ms)
        skipped = (entry.span.last_revision for entry in entries if 0 < entry.span.until_ms < since_ms)
        after = max((after, *skipped))
        self.progress.begin("Reading", part.revision - after)
        async for batch in reader.read_forward(visit, after=after, until=part.revision, anchor=anchor, query=query):
            yield batch
            self.progress.done = batch.revisions[-1] - after

    def _decode(self, span: Span, record: Record) -> list[Write]:
        if not self.keys.may_occur_in(record.change.events):
            return []
        writes = []
        for event in record.decode_events():
            pair = event.kv
            self.keys.learn(pair.key, pair.value)
            write = Write(
                key=pair.key,
                value=None if event.type else pair.value,
                revision=record.change.revision,
                version=pair.version,
                location=self.keys.locate(pair.key, pair.value),
                time=from_milliseconds(record.arrived_ms),
                is_time_exact=span.is_timed,
            )
            writes.append(write)
        return writes

    def _position(self, point: Point, target: Target | None = None) -> Position:
        catalog = self.task.query.part_of(self.catalog)
        revisions = [span.last_revision for span in catalog.recording.spans]
        revisions += [manifest.latest_revision for manifest in catalog.manifests]
        return Position(
            cluster=point.cluster_key,
            timeline_id=point.timeline_id,
            revision=point.revision or point.base.revision,
            time=point.time,
            highest_revision=max(revisions, default=0),
            is_time_known=not (point.rewind and (target or self.task.query.target).revision),
            note=point.note,
            base=point.base.name,
            is_before_window=is_before_window(catalog, point),
        )
