"""Choose the base for a replay, and download it with its segments. This is the first container of a replay pod.

Everything that can be wrong with the store is found here, before the scratch etcd starts. The pod's folder receives the
snapshot, the decrypted segments and a `ReplayPlan`.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple

from pydantic import TypeAdapter

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.continuous.codec import can_decrypt, decrypt, read_records
from etcd_operator.agent.restore.fetch import check_node_space, fetch
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.encryption import mounted_identities
from etcd_operator.agent.store.errors import ObjectLockedError, ObjectNotFoundError, StoreError, translate_store_errors
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import restorable_manifest
from etcd_operator.agent.store.segments import read_recording, read_segment, scan_segments, stored_name
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.continuous.protocol import ReplayTask
from etcd_operator.core.continuous.segments import Recording, Segment, Span, from_milliseconds, to_milliseconds
from etcd_operator.core.continuous.windows import Base, Target
from etcd_operator.core.etcd.model import version_key
from etcd_operator.core.helper.protocol import SCRATCH_SNAPSHOT, SCRATCH_TLS, TASK_VARIABLE, ErrorCode
from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.snapshot.database import read_contents, read_settings

PLAN_FILE: Final = "plan.json"
MAX_CONCURRENT_DOWNLOADS: Final = 4


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayPlan:
    """What the first container has prepared.

    Attributes:
        base_revision: The true revision of the base's snapshot.
        revision, time: The point to reach.
        segments: The names of the files with the revisions in between, in order. They can overlap.
        recipients: The public keys to encrypt the result for.
    """

    base: BackupManifest
    base_revision: int
    revision: int
    time: datetime
    segments: tuple[str, ...]
    recipients: tuple[str, ...]


class Position(NamedTuple):
    """A revision and its fingerprint. See `Change`."""

    revision: int
    fingerprint: int


class _Entry(NamedTuple):
    """A `Record` without its events."""

    arrived_ms: int
    fingerprint: int
    previous_fingerprint: int


async def prepare(task: ReplayTask, store: BackupStore, folder: Path, progress: Progress) -> None:
    """Download all that the replay needs into the folder. Raises `AgentError`."""
    target = (
        Target(revision=(await restorable_manifest(store, task.expected)).revision) if task.expected else task.target
    )
    manifest, recording = await _choose(task, target, store)
    base = Base.of(manifest)
    if version_key(manifest.etcd_version)[:2] > version_key(task.etcd_version)[:2]:
        message = f"Backup {base.name} is from etcd {manifest.etcd_version}. Raise the cluster's spec.version first."
        raise AgentError(ErrorCode.INVALID_ARGUMENT, message, retryable=False)
    check_node_space(folder, manifest.snapshot_bytes)
    await fetch(store, base.name, folder / SCRATCH_SNAPSHOT, progress)
    progress.begin("Collecting")
    start = await asyncio.to_thread(read_position, folder / SCRATCH_SNAPSHOT)
    base_revision = start.revision
    reach = recording.reach(base.timeline, base.revision)
    segments = _SegmentFiles(store, parse_schedule_name(base.name), folder)
    await segments.list(base.timeline, base.revision)
    wanted = await segments.revision_at(target.time, reach) if target.time else target.revision or reach
    if target.time and wanted < base_revision:
        message = (
            f"Backup {base.name} has writes that were recorded after {target}. The clocks of the nodes may differ. "
            f"Name an earlier backup to start from. The nearest recoverable point is revision {base_revision}."
        )
        raise AgentError(ErrorCode.TARGET_NOT_RECOVERABLE, message, retryable=False)
    revision = max(wanted, base_revision)
    names, arrived_at = await segments.download(start, revision, progress)
    plan = ReplayPlan(
        base=manifest,
        base_revision=base_revision,
        revision=revision,
        time=target.time or arrived_at or parse_timestamp(manifest.started_at),
        segments=tuple(names),
        recipients=await segments.choose_recipients(names, manifest),
    )
    write_identity(folder / SCRATCH_TLS)
    (folder / PLAN_FILE).write_bytes(TypeAdapter(ReplayPlan).dump_json(plan))


def read_position(snapshot: Path) -> Position:
    """Return where etcd starts. Asking etcd would be too late, because it may expire a lease first."""
    with snapshot.open("rb") as file:
        compacted_revision, contents = read_settings(file).compacted_revision, read_contents(file)
    revision = max(compacted_revision, contents.stored_revision, 1)
    return Position(revision, contents.fingerprint if revision == contents.stored_revision else 0)


async def _choose(task: ReplayTask, target: Target, store: BackupStore) -> tuple[BackupManifest, Recording]:
    recording = await read_recording(store, parse_schedule_name(task.base))
    # A repeated test must not fail on the marker that its first attempt has written.
    return await restorable_manifest(store, task.base), replace(recording, invalid=())


class _SegmentFiles:
    """Downloads segments into the folder. Of overlapping segments, any intact one will do."""

    def __init__(self, store: BackupStore, schedule: str, folder: Path) -> None:
        self._store = store
        self._schedule = schedule
        self._folder = folder
        self._identities, _ = mounted_identities(os.environ)
        self._segments: list[Segment] = []
        self._damaged: list[Span] = []

    async def list(self, timeline: str, revision: int) -> None:
        async for page in scan_segments(self._store, self._schedule, timeline):
            self._segments += [segment for segment in page if segment.span.last_revision >= revision]
        self._segments.sort(key=lambda segment: segment.span.first_revision)

    async def revision_at(self, time: datetime, reach: int) -> int:
        """Return the last revision that had arrived at that time. Raises `AgentError`."""
        time_ms, problem, nearest = to_milliseconds(time), "Its segment was deleted.", reach
        for segment in self._segments:
            span = segment.span
            if span.since_ms <= time_ms <= span.until_ms and span.first_revision <= reach + 1:
                if isinstance(entries := await self._read(segment), str):
                    problem, nearest = entries, span.first_revision - 1
                    continue
                revision = span.first_revision - 1 + sum(entry.arrived_ms <= time_ms for entry in entries)
                if revision <= reach:
                    return revision
        raise await self._give_up(problem, nearest)

    async def download(self, start: Position, until: int, progress: Progress) -> tuple[Sequence[str], datetime | None]:
        """Return the files with the revisions after `start`, and the last known time of one. Raises `AgentError`."""
        needed = [item for item in self._segments if _has_revisions_in(item.span, start.revision, until)]
        names, reached, arrived_at, problem = [], start, None, ""
        for offset in range(0, len(needed), MAX_CONCURRENT_DOWNLOADS):
            progress.update(offset, len(needed))
            batch = needed[offset : offset + MAX_CONCURRENT_DOWNLOADS]
            for segment, entries in zip(batch, await asyncio.gather(*map(self._read, batch)), strict=True):
                span, end = segment.span, min(segment.span.last_revision, until)
                if not span.first_revision - 1 <= reached.revision < end:
                    continue
                if isinstance(entries, str):
                    problem = entries
                elif entries[reached.revision + 1 - span.first_revision].previous_fingerprint != reached.fingerprint:
                    problem = f"Segment {segment.name} has another history, as after a rollback of etcd's volumes."
                else:
                    last = entries[end - span.first_revision]
                    names.append(segment.name)
                    reached, problem = Position(end, last.fingerprint), ""
                    arrived_at = from_milliseconds(last.arrived_ms) if span.is_timed else arrived_at
        if reached.revision < until:
            cause = problem or f"The segment with revision {reached.revision + 1} was deleted."
            raise await self._give_up(cause, reached.revision)
        return names, arrived_at

    async def choose_recipients(self, names: Sequence[str], base: BackupManifest) -> tuple[str, ...]:
        """Return those of the user's keys that can decrypt the latest input, or all if it is not encrypted.

        A retired key must not get later writes. The manifest alone cannot decide, because anyone who can write to the
        store could add a recipient. Raises `AgentError`.
        """
        keys = {str(identity.to_public()): identity for identity in self._identities}
        segment = Segment.parse(names[-1]) if names else None
        if segment is None or not segment.is_encrypted:
            return tuple(key for key in keys if key in base.recipients or not base.recipients)
        stored = await read_segment(self._store, self._schedule, segment)
        return tuple(key for key, identity in keys.items() if can_decrypt(stored, identity))

    async def _give_up(self, cause: str, nearest_revision: int) -> AgentError:
        """Return the error. Mark a damaged segment that blocks the way, so that the schedule takes a new base."""
        earlier = (item.span for item in self._segments if item.span.last_revision <= nearest_revision)
        since_ms = max((span.until_ms for span in earlier if span not in self._damaged), default=0)
        for span in self._damaged:
            if span.first_revision <= nearest_revision + 1 <= span.last_revision:
                marker = replace(span, first_revision=nearest_revision + 1, since_ms=since_ms).invalid_marker
                with suppress(StoreError):  # The damage matters more than a store that refuses the marker.
                    await self._store.put(stored_name(self._schedule, marker), b"")
        message = f"{cause} The nearest recoverable point is revision {nearest_revision}."
        return AgentError(ErrorCode.SEGMENT_DAMAGED, message, retryable=False)

    async def _read(self, segment: Segment) -> Sequence[_Entry] | str:
        """Store the decrypted segment. Return an entry for each revision, or why the segment is unusable."""
        name, path = stored_name(self._schedule, segment.name), self._folder / segment.name
        try:
            content = decrypt(segment, await read_segment(self._store, self._schedule, segment), self._identities)
            entries = [
                _Entry(record.arrived_ms, record.change.fingerprint, record.change.previous_fingerprint)
                for record in read_records(segment.span, content)
            ]
        except ObjectNotFoundError:
            return f"Segment {name} was deleted."
        except DamagedError as error:
            self._damaged.append(segment.span)
            return f"Segment {name} is damaged. {error}"
        check_node_space(self._folder, len(content))
        with translate_store_errors("write", str(path)):
            path.write_bytes(content)
        return entries


def _has_revisions_in(span: Span, after: int, until: int) -> bool:
    return max(span.first_revision, after + 1) <= min(span.last_revision, until)


@asynccontextmanager
async def invalidating_on_failure(task: ReplayTask, store: BackupStore) -> AsyncIterator[None]:
    """If a test finds the segments at fault, forbid replays of the revisions that it has covered."""
    try:
        yield
    except AgentError as error:
        if task.expected and error.code is ErrorCode.SEGMENT_DAMAGED:
            await _invalidate(task, store)
        raise


async def _invalidate(task: ReplayTask, store: BackupStore) -> None:
    base, expected = [await restorable_manifest(store, name) for name in (task.base, task.expected)]
    span = Span(
        timeline=Base.of(base).timeline,
        first_revision=base.latest_revision + 1,
        last_revision=expected.revision,
        since_ms=to_milliseconds(parse_timestamp(base.started_at)),
    )
    with suppress(ObjectLockedError):  # An earlier attempt has written the marker.
        await store.put(stored_name(parse_schedule_name(task.base), span.invalid_marker), b"")


def read_task() -> ReplayTask:
    return TypeAdapter(ReplayTask).validate_json(os.environ[TASK_VARIABLE])


def read_plan(folder: Path) -> ReplayPlan:
    return TypeAdapter(ReplayPlan).validate_json((folder / PLAN_FILE).read_bytes())


async def main(folder: Path) -> None:
    """Prepare the task in the environment."""
    task, store = read_task(), open_store(os.environ)
    async with invalidating_on_failure(task, store), served_progress() as progress:
        await prepare(task, store, folder, progress)
