"""Record every revision of an etcd cluster in the store, until the pod is stopped.

The recorder needs no state apart from the store, and only ever adds files. It can therefore be killed at any time, and
several can run at once. It follows the cluster through restores, because it reads the cluster ID from etcd. After each
restore, the operator also replaces the pod, so that the new recorder stores the fork. If etcd's revisions diverge from
the stored revisions, the recorder reports that, and waits to be replaced.
"""

import asyncio
import contextlib
import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter

from etcd_operator.agent.common.credentials import read_endpoint
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import serve_reports
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.clock import SteadyClock
from etcd_operator.agent.continuous.cutter import MAX_DELAY_MS, Cutter
from etcd_operator.agent.continuous.pack_uploads import PackUploads
from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ObjectLockedError, StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import list_folder, stored_name
from etcd_operator.agent.store.settings import MountedCredentials
from etcd_operator.agent.store.survey import Survey
from etcd_operator.clients.etcd.auth import AuthVersionReader
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.history import (
    MAX_BACKLOG_REVISIONS,
    HistoryReader,
    ResponseTooLargeError,
    WatchedRevision,
)
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id
from etcd_operator.core.helper.protocol import CREDENTIALS_PATH, TASK_VARIABLE
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, sentences
from etcd_operator.core.snapshot.merge import ENDED_LEASE
from etcd_operator.core.store.continuous import MAX_REPORTED_SPANS, Listing, RecorderReport, RecorderTask
from etcd_operator.core.store.owners import OwnerRoles
from etcd_operator.core.store.presence import MAX_REPORTED, present_backups
from etcd_operator.core.store.restore_history import timeline_id_of
from etcd_operator.core.store.segments import HistoryMarker, Recording, Segment, Span, timeline_of
from etcd_operator.core.store.summary import summarize

CONFIRM_SECONDS: Final = 1.0
#: A change of a user or role causes no watch event. Each check costs one Raft entry.
AUTH_CHECK_SECONDS: Final = 10.0
#: The minimum time between two batches of revisions. Each costs one Raft entry, which lists the roles.
BATCH_SECONDS: Final = 0.25
#: The TTLs of the leases in this many small revisions are requested at once. Some clients grant a lease for each put.
_MAX_GROUP_REVISIONS: Final = 64
_SMALL_REVISION_BYTES: Final = 64 * 1024
RETRY_SECONDS: Final = 1.0
#: Each login costs etcd a bcrypt comparison.
LOGIN_RETRY_SECONDS: Final = 10.0
STORE_RETRY_SECONDS: Final = 5.0
#: The store's client retries for minutes before it reports an error. The report names the store after this time.
SLOW_UPLOAD_SECONDS: Final = 20.0
_WATCH_STALL_SECONDS: Final = 30.0
#: While its buffer is full, the recorder stops reading. After this time it also closes its watch, which could otherwise
#: resume with a backlog of any size.
_BACKPRESSURE_SECONDS: Final = 3.0
#: How often the store is listed again, to notice files that were deleted, marked as invalid, or added by others.
LIST_SECONDS: Final = 300.0
#: The pod that a new recorder replaces stores its last segment after the new one's first listing, and within this time.
HANDOVER_SECONDS: Final = 30.0
#: A segment folder with more names is listed less often, but at least every five hours.
NAMES_PER_LISTING: Final = 600
_MAX_SKIPPED_LISTINGS: Final = 59
#: In between, only the markers are listed. On average, both get this many names each time, or this part of the folder.
_MIN_LISTING_BUDGET_NAMES: Final = 1700
_LISTING_BUDGET_DIVISOR: Final = 50
#: After SIGTERM, the recorder gives up once the store has accepted nothing for this time.
SHUTDOWN_SECONDS: Final = 8.0
#: The disk then has this long to take the rest, for the pod's next container.
_LAST_SPILL_SECONDS: Final = 1.0
_CLOCK_PROBLEM: Final = (
    "The clock of the recorder's node has jumped. For up to five minutes, new writes can be restored only by"
    " revision. Check the node's time synchronization."
)


class _BacklogError(Exception):
    """The store does not accept the segments as fast as they are produced."""


@dataclass(frozen=True, slots=True)
class _Upload:
    """A segment that awaits upload. `preceding_idle` is the cutter's `idle_span` before it, if that is known."""

    segment: Segment
    preceding_idle: Span | None


class Recorder:
    """Copies revisions from etcd to the store.

    Args:
        connect: Opens the store, or raises `StoreError`. It is called again after each error of the store.
        clock: Returns the Unix time in seconds.
        buffer: By default, it uses only memory.
        monotonic: Returns the seconds of a clock that never jumps.
    """

    def __init__(
        self,
        task: RecorderTask,
        connect: Callable[[], BackupStore],
        clock: Callable[[], float] = time.time,
        buffer: SegmentBuffer | None = None,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._task = task
        self._addresses = deque((task.address, *task.other_addresses))
        self._connect = connect
        self._store = connect()
        self._monotonic = monotonic
        self._clock = SteadyClock(clock, monotonic)
        self._started_at = self._monotonic()
        self._recording: Recording | None = None
        self._cluster_key = f"{task.namespace}/{task.cluster}"
        self._survey = Survey(task.schedule, self._cluster_key)
        self._listing: Listing | None = None
        self._listed_at = 0.0
        self._listings_to_skip = 0
        self._marker_listings_to_skip = 0
        self._marker_budget_names = _MIN_LISTING_BUDGET_NAMES
        #: The spans that were uploaded since the current listing began.
        self._recent_spans: list[Span] = []
        self._cutter: Cutter | None = None
        self._buffer = buffer or SegmentBuffer()
        self._packs = PackUploads(task.schedule, task.recipients, self._buffer)
        self._pending: deque[_Upload] = deque()
        self._unstored_history: list[HistoryMarker] = []
        self._has_pending = asyncio.Event()
        #: The end of the last gap that a response over the limit has caused. It may be that large revision itself.
        self._oversized_revision = 0
        self._diverged_timeline = ""
        self._auth_version: str | None = None
        self._etcd_problem = ""
        self._store_problem = ""
        self._upload_started_at = 0.0

    def report(self) -> RecorderReport:
        idle = self._cutter.idle_span if self._cutter else None
        if self._pending:
            idle = self._pending[0].preceding_idle
        complete_ms = idle.until_ms if idle else 0
        now = self._monotonic()
        lag_seconds = max(self._now_ms() - complete_ms, 0) / 1000 if complete_ms else now - self._started_at
        return RecorderReport(
            recording=_newest(self._recording) if self._recording is not None else None,
            listing=replace(self._listing, age_seconds=now - self._listed_at) if self._listing else None,
            idle=idle if complete_ms else None,
            lag_seconds=lag_seconds,
            problem=self._describe_problem(),
            diverged_timeline=self._diverged_timeline,
            auth_version=self._auth_version,
            has_packs=self._packs.has_uploaded,
        )

    def _describe_problem(self) -> str:
        """A limited buffer matters only during a backlog. The status must not cut it off after a long cause."""
        cause = self._store_problem or self._describe_slow_upload() or self._etcd_problem
        if not (cause and self._pending and self._buffer.problem):
            return cause
        return sentences(cause[: MAX_CAUSE_CHARACTERS - len(self._buffer.problem) - len(". ")], self._buffer.problem)

    def _describe_slow_upload(self) -> str:
        is_slow = self._upload_started_at and self._monotonic() - self._upload_started_at > SLOW_UPLOAD_SECONDS
        return "The store has not accepted the last segment yet. Check its endpoint and its load." if is_slow else ""

    async def run(self) -> None:
        """Record until the task is canceled, and then upload the buffered revisions."""
        await self._prepare()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._record_forever())
                tasks.create_task(self._upload_forever())
                tasks.create_task(self._packs.upload_forever(lambda: self._store))
                tasks.create_task(self._buffer.spill_forever())
                tasks.create_task(self._list_forever())
        except asyncio.CancelledError:
            if self._cutter:
                self._cutter.flush(self._now_ms())
            await self._drain()
            raise

    async def _drain(self) -> None:
        """Upload for as long as the store makes progress. A rollout can end just after a long outage."""
        with contextlib.suppress(TimeoutError):
            while self._has_unstored_files:
                await asyncio.wait_for(self._retry_next_upload(), SHUTDOWN_SECONDS)
        if self._pending:
            print(f"The store does not respond. Segments that are not stored: {len(self._pending)}.", flush=True)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._buffer.spill(), _LAST_SPILL_SECONDS)

    async def _prepare(self) -> None:
        """Find out what has been recorded. An earlier container of the pod can have left segments in the buffer."""
        for segment in await self._buffer.recover():
            self._pending.append(_Upload(segment, None))
            self._has_pending.set()
        while self._recording is None:
            await self._list_segments()

    def _now_ms(self) -> int:
        return self._clock.now_ms()

    # --- etcd

    async def _record_forever(self) -> None:
        while True:
            delay_seconds = RETRY_SECONDS
            try:
                if not self._buffer.is_full:
                    await self._record()
            except* EtcdError as errors:
                error = errors.exceptions[0]
                self._note_etcd_problem(f"Cannot watch etcd at {self._addresses[0]}: {error}.")
                self._addresses.rotate(-1)
                if isinstance(error, EtcdError) and "authentication failed" in error.detail:
                    delay_seconds = LOGIN_RETRY_SECONDS
            except* AgentError as errors:
                self._note_etcd_problem(str(errors.exceptions[0]))
            except* _BacklogError:
                self._note_etcd_problem("The store is too slow for the rate of writes.")
            if self._cutter:
                self._cutter.flush(self._now_ms())  # etcd may never return.
            await asyncio.sleep(delay_seconds)

    async def _record(self) -> None:
        """Record until the connection fails. Each connection reads the credentials again."""
        endpoint = read_endpoint(self._addresses[0], self._task.certificate, self._task.password)
        self._auth_version = None  # The connection may lead to other data.
        async with EtcdClient() as client, HistoryReader(endpoint, await client.log_in(endpoint)) as reader:
            cluster_id, revision = await reader.head()
            if self._task.cluster_id not in ("", hex_id(cluster_id)):
                raise EtcdError(
                    ErrorKind.OTHER, f"it has the cluster ID {hex_id(cluster_id)}, which has no timeline yet"
                )
            cutter = self._cutter_for(cluster_id, await reader.oldest_revision(revision), revision)
            if not await reader.is_backlog_small(cluster_id, cutter.last_revision, revision):
                cutter = self._skip_to(revision, "they are compacted, or too many to read without delaying etcd")
            has_advanced = asyncio.Event()
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follow(reader, cluster_id, cutter, has_advanced))
                tasks.create_task(self._confirm_forever(reader, cluster_id, cutter, has_advanced))
                tasks.create_task(self._check_auth_forever(client, endpoint))

    async def _check_auth_forever(self, client: EtcdClient, endpoint: Endpoint) -> None:
        """Follow the version of the users and roles, which segments lack. An error does not stop the recording."""
        reader = AuthVersionReader(client, endpoint, is_managed=self._task.is_managed)
        while True:
            try:
                self._auth_version = await reader.read()
            except EtcdError as error:
                print(f"Cannot read the users and roles: {error}.", flush=True)
            await asyncio.sleep(AUTH_CHECK_SECONDS)

    def _cutter_for(self, cluster_id: int, oldest_revision: int, revision: int) -> Cutter:
        """Return the cutter that continues the timeline. The arguments come from etcd. Raises `EtcdError`."""
        timeline = timeline_of(self._task.namespace, timeline_id_of(hex_id(cluster_id), self._task.history))
        if self._cutter is None or self._cutter.timeline != timeline:
            recording = self._recording_with_pending()
            # After a restore, the first base backup may precede the recorder, which must therefore catch up. When
            # continuous backup is first enabled, it starts at the current revision, to spare a busy cluster.
            start_revision = oldest_revision if recording.spans else revision
            self._start_after(
                timeline, recording.last_revision(timeline) or start_revision, recording.last_tag(timeline)
            )
        assert self._cutter is not None
        if revision < self._cutter.last_revision:
            self._diverged_timeline = timeline
        if timeline == self._diverged_timeline:  # It stays diverged after etcd passes that revision again.
            raise self._divergence_error(self._cutter)
        return self._cutter

    def _divergence_error(self, cutter: Cutter) -> EtcdError:
        cause = f"it no longer has the recorded revision {cutter.last_revision}, as after a rollback of its volumes"
        return EtcdError(
            ErrorKind.OTHER, f"{cause}. Continuous backup resumes when the operator has started a new timeline"
        )

    def _recording_with_pending(self) -> Recording:
        assert self._recording is not None
        return self._recording.with_spans(upload.segment.span for upload in self._pending)

    def _marker_of(self, entry: str) -> HistoryMarker:
        return HistoryMarker(namespace=self._task.namespace, cluster=self._task.cluster, entry=entry)

    def _skip_to(self, revision: int, cause: str) -> Cutter:
        """Leave a gap in the segments. The schedule then takes a new base backup."""
        assert self._cutter is not None
        if revision > self._cutter.last_revision:
            print(f"Revisions {self._cutter.last_revision + 1} to {revision} are not recorded: {cause}.", flush=True)
        return self._start_after(self._cutter.timeline, revision)

    def _start_after(self, timeline: str, revision: int, tag: str = "") -> Cutter:
        if self._cutter:
            self._cutter.flush(self._now_ms())
        self._cutter = Cutter(
            timeline,
            revision,
            interval_ms=int(self._task.interval_seconds * 1000),
            recipients=self._task.recipients,
            emit=self._enqueue,
            tag_key=self._task.tag_key,
            last_tag=tag,
        )
        return self._cutter

    async def _follow(
        self, reader: HistoryReader, cluster_id: int, cutter: Cutter, has_advanced: asyncio.Event
    ) -> None:
        owners, batch_due, group = OwnerRoles(), 0.0, list[WatchedRevision]()
        watch = reader.watch(cluster_id, cutter.last_revision, reread=cutter.last_revision != self._oversized_revision)
        try:
            async with contextlib.aclosing(watch) as changes:
                async for change in changes:
                    if owners.revision < change.revision:
                        await asyncio.sleep(batch_due - time.monotonic())
                        owners = await reader.owners(cluster_id)
                        batch_due = time.monotonic() + BATCH_SECONDS
                    group.append(change)
                    if change.revision >= owners.revision or not _should_extend(group):
                        complete_group, group = group, []
                        await self._add(reader, cutter, complete_group, owners)
                        has_advanced.set()
                        await self._wait_for_store()
        except EtcdError as error:
            if error.kind == ErrorKind.COMPACTED and (head := await reader.head())[0] == cluster_id:
                await self._add(reader, cutter, group, owners)
                self._skip_to(head[1], error.message)
                if isinstance(error, ResponseTooLargeError):
                    self._oversized_revision = head[1]
            raise

    async def _add(
        self, reader: HistoryReader, cutter: Cutter, changes: Sequence[WatchedRevision], owners: OwnerRoles
    ) -> None:
        """Record the changes with the TTLs of their leases. No TTL is cached, because a client can reuse a lease ID."""
        lease_ids = list({lease_id for change in changes for lease_id in change.lease_ids})
        granted = await asyncio.gather(*map(reader.granted_ttl, lease_ids)) if lease_ids else ()
        ttls = dict(zip(lease_ids, granted, strict=True))
        for change in changes:
            self._check_continuity(cutter, change)
            lease_ttls = {lease_id: ttls[lease_id] or ENDED_LEASE for lease_id in change.lease_ids}
            record = Record(change=change, arrived_ms=self._now_ms(), lease_ttls=lease_ttls, owners=owners)
            self._packs.packer.add_record(record)
            cutter.add(record)

    async def _wait_for_store(self) -> None:
        """Return once more segments may be queued, or raise `_BacklogError`."""
        while self._buffer.is_full:
            self._buffer.has_shrunk.clear()
            try:
                async with asyncio.timeout(_BACKPRESSURE_SECONDS):
                    await self._buffer.has_shrunk.wait()
            except TimeoutError:
                raise _BacklogError from None

    def _check_continuity(self, cutter: Cutter, change: WatchedRevision) -> None:
        """Raise an `EtcdError` unless the change continues the recorded history."""
        if cutter.is_next(change):
            return
        if change.revision == cutter.last_revision + 1:  # etcd has reused the last revision.
            self._diverged_timeline = cutter.timeline
            raise self._divergence_error(cutter)
        raise EtcdError(ErrorKind.COMPACTED, f"revision {change.revision} does not continue the recorded timeline")

    async def _confirm_forever(
        self, reader: HistoryReader, cluster_id: int, cutter: Cutter, has_advanced: asyncio.Event
    ) -> None:
        """Compare the watch with etcd's revision. This also detects a connection or a watch that hangs."""
        while True:
            asked_ms = self._now_ms()
            present_id, revision = await reader.head()
            if present_id != cluster_id or revision - cutter.last_revision > MAX_BACKLOG_REVISIONS:
                raise EtcdError(ErrorKind.UNAVAILABLE, "the watch no longer follows the cluster")
            while cutter.last_revision < revision:
                has_advanced.clear()
                try:
                    # In Python 3.11, `wait_for` loses a cancellation that coincides with the event.
                    async with asyncio.timeout(_WATCH_STALL_SECONDS):
                        await has_advanced.wait()
                except TimeoutError:
                    raise EtcdError(ErrorKind.TIMEOUT, "the watch receives no events") from None
            if self._clock.has_jumped:
                self._note_etcd_problem(_CLOCK_PROBLEM)
                cutter.forget_time(self._now_ms())
                self._clock.adopt_lasting_jump()
                await asyncio.sleep(self._task.interval_seconds)
            elif self._now_ms() - asked_ms <= MAX_DELAY_MS:
                cutter.cover_idle_pause(self._now_ms())
                cutter.confirm(self._now_ms())
                self._note_etcd_problem("")
                await asyncio.sleep(CONFIRM_SECONDS)

    def _note_etcd_problem(self, problem: str) -> None:
        if problem != self._etcd_problem:
            print(problem or "The watch is current.", flush=True)
        self._etcd_problem = problem

    # --- The store

    def _enqueue(self, segment: Segment, content: bytes) -> None:
        assert self._cutter is not None
        self._packs.add_segment(segment, len(content))
        if not self._buffer.is_pending(segment):
            self._buffer.add(segment, content)
            self._pending.append(_Upload(segment, self._cutter.idle_span))
            self._has_pending.set()

    @property
    def _has_unstored_files(self) -> bool:
        return bool(self._unstored_history or self._pending)

    async def _upload_forever(self) -> None:
        while True:
            await self._has_pending.wait()
            while self._has_unstored_files:
                await self._retry_next_upload()
            self._has_pending.clear()

    async def _retry_next_upload(self) -> None:
        while True:
            try:
                return await self._upload_next()
            except StoreError as error:
                await self._pause_after(error)

    async def _upload_next(self) -> None:
        """Store the history, and then the oldest segment, so that a crash leaves no gap. Raises `StoreError`."""
        await self._upload_history()
        if self._pending:
            segment = self._pending[0].segment
            await self._upload_segment(segment)
            self._pending.popleft()
            self._buffer.mark_uploaded(segment)
            self._packs.note_uploaded_segment()

    async def _upload_segment(self, segment: Segment) -> None:
        """A segment that the disk has lost leaves a gap. The schedule then takes a new base backup."""
        if (content := await self._buffer.read(segment)) is None:
            print(f"Segment {segment.name} is not stored, because the node's disk has lost or damaged it.", flush=True)
            return
        await self._put(segment.name, content)
        assert self._recording is not None
        self._recording = self._recording.with_spans([segment.span])
        self._recent_spans.append(segment.span)

    async def _upload_history(self) -> None:
        while self._unstored_history:
            marker = self._unstored_history[0]
            await self._put(marker.name, b"")
            self._unstored_history = [other for other in self._unstored_history if other != marker]

    async def _put(self, file: str, content: bytes) -> None:
        self._upload_started_at = self._monotonic()
        # An upload that seemed to fail may have succeeded. Repeating it writes the same content.
        with contextlib.suppress(ObjectLockedError):
            await self._store.put(stored_name(self._task.schedule, file), content)
        self._upload_started_at = 0.0
        self._store_problem = ""

    async def _list_forever(self) -> None:
        await self._list_backups()
        await asyncio.sleep(HANDOVER_SECONDS)
        await self._list_segments()
        while True:
            await asyncio.sleep(LIST_SECONDS)
            await self._list_store()

    async def _list_store(self) -> None:
        if self._listings_to_skip:
            self._listings_to_skip -= 1
            await self._list_markers()
        else:
            await self._list_segments()
        await self._list_backups()

    async def _list_backups(self) -> None:
        """Update the listing. After an error, keep the stale listing and continue to record."""
        started_at, schedule = self._monotonic(), self._task.schedule
        try:
            files = await self._store.list()
            catalog = await self._survey.read(self._store, files, self._recording)
            summary = summarize(catalog, schedule, self._cluster_key) if catalog else None
        except Exception as error:  # noqa: BLE001 - anyone who can write to the store can cause unforeseen errors
            print(f"Cannot list the backups: {error!r}", flush=True)
            return
        present = tuple(sorted(present_backups(files, catalog.damaged_backups if catalog else ())))
        self._listing = Listing(present=present if len(present) <= MAX_REPORTED else None, catalog=summary)
        self._listed_at = started_at

    async def _list_segments(self) -> None:
        self._recent_spans.clear()
        try:
            folder = await list_folder(self._store, self._task.schedule)
        except StoreError as error:
            await self._pause_after(error)
            return
        self._listings_to_skip = min(folder.name_count // NAMES_PER_LISTING, _MAX_SKIPPED_LISTINGS)
        budget_names = max(_MIN_LISTING_BUDGET_NAMES, folder.name_count // _LISTING_BUDGET_DIVISOR)
        self._marker_budget_names = budget_names - folder.name_count // (self._listings_to_skip + 1)
        self._recording = folder.recording.with_spans(self._recent_spans)
        markers = set(map(self._marker_of, self._task.history))
        self._unstored_history = sorted(markers.difference(folder.recording.history))
        if self._unstored_history:
            self._has_pending.set()
        elif not self._pending:
            self._store_problem = ""

    async def _list_markers(self) -> None:
        """Notice new markers and damage in the current timeline, after which the schedule takes a base backup."""
        if self._marker_listings_to_skip:
            self._marker_listings_to_skip -= 1
            return
        if self._cutter is None:
            return
        try:
            folder = await list_folder(self._store, self._task.schedule, markers_of=self._cutter.timeline)
        except StoreError as error:
            print(f"Cannot list the markers. {error}", flush=True)
            return
        assert self._recording is not None
        self._recording = self._recording.with_files(span.invalid_marker for span in folder.recording.invalid)
        if not set(folder.recording.damaged).issubset(self._recording.damaged):
            await self._list_segments()  # Only a full listing shows whether other files have these revisions.
        self._marker_listings_to_skip = folder.name_count // self._marker_budget_names

    async def _pause_after(self, error: Exception) -> None:
        print(error, flush=True)
        self._store_problem = str(error)
        await asyncio.sleep(STORE_RETRY_SECONDS)
        with contextlib.suppress(StoreError):
            self._store = self._connect()  # The credentials or the CA may have been rotated.


def _should_extend(group: Sequence[WatchedRevision]) -> bool:
    """Whether to batch the next change with this group, so that their leases are looked up together."""
    is_small = len(group) < _MAX_GROUP_REVISIONS and len(group[-1].events) <= _SMALL_REVISION_BYTES
    return bool(group[0].lease_ids) and is_small


def _newest(recording: Recording) -> Recording:
    """Limit a report to the most recent spans. Revisions are comparable only within a timeline."""
    ends_ms = {span.timeline: span.until_ms for span in sorted(recording.spans, key=lambda span: span.until_ms)}
    spans = sorted(recording.spans, key=lambda span: (ends_ms[span.timeline], span.last_revision))[-MAX_REPORTED_SPANS:]
    invalid = sorted(recording.invalid, key=lambda span: span.since_ms)[-MAX_REPORTED_SPANS:]
    return replace(Recording().with_spans(spans), invalid=tuple(invalid))


def open_with_current_credentials(credentials: MountedCredentials) -> BackupStore:
    """Open the store that the environment names. Raises `StoreError`."""
    credentials.load()
    return open_store(os.environ)


async def main() -> None:
    """Run the task in the environment, and serve its report."""
    task = TypeAdapter(RecorderTask).validate_json(os.environ[TASK_VARIABLE])
    connect = partial(open_with_current_credentials, MountedCredentials(Path(CREDENTIALS_PATH)))
    recorder = Recorder(task, connect, buffer=SegmentBuffer.of_pod(os.environ))
    async with await serve_reports(recorder.report):
        await recorder.run()
