"""Compares etcd with what the schedule and the store have saved from it. See `core.etcd.marks`."""

import asyncio
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Final

from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import read_recording, recording_schedules
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.restore_history import LostRevision, lost_revisions
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.catalog.listing import timeline_of_backup
from etcd_operator.core.continuous.segments import Recording
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.marks import Marks, mark_lease_ids
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.timestamps import parse_timestamp

#: A scheduled backup without a mark does not expire, so an election must not be enough to cause one.
MARK_ATTEMPTS: Final = 3
#: The backup is complete only after the comparison, and the operator stops a pod that makes no progress.
COMPARISON_TIMEOUT_SECONDS: Final = 60.0


async def advance_mark(connect: Callable[[], HistoryReader], backup: str, expected: int) -> Marks | None:
    """Leave a mark for the open snapshot of the backup with this name. Return None if etcd keeps failing."""
    lease_ids = mark_lease_ids("backup", parse_schedule_name(backup))
    for _ in range(MARK_ATTEMPTS):
        try:
            async with connect() as reader:
                return await reader.advance_mark(lease_ids, expected, time.time())
        except EtcdError as error:
            print(f"Cannot leave a mark in etcd: {error!r}", flush=True)
    return None


async def compare_recordings(
    connect: Callable[[], HistoryReader], store: BackupStore, backup: BackupManifest
) -> BackupManifest:
    """Add whether the store has recorded writes, and whether etcd has lost them. After an error, add nothing."""
    if backup.marks is None:
        return backup
    try:
        async with asyncio.timeout(COMPARISON_TIMEOUT_SECONDS), connect() as reader:
            recordings = await _read_recordings(reader, store, parse_schedule_name(backup.name))
            lost = await _find_loss(reader, recordings, backup)
    except (EtcdError, StoreError, TimeoutError) as error:
        print(f"Cannot compare etcd with the recorded writes: {error!r}", flush=True)
        return backup
    has_recording = any(recording.spans for recording in recordings.values())
    backup = replace(backup, marks=replace(backup.marks, has_recording=has_recording))
    return replace(backup, lost_revision=lost.entry, history=(*backup.history, lost.entry)) if lost else backup


async def _read_recordings(reader: HistoryReader, store: BackupStore, own_schedule: str) -> dict[str, Recording]:
    """A folder whose recorder has no mark in this etcd is most likely another cluster's, and can take long to list."""
    return {
        schedule: await read_recording(store, schedule)
        for schedule in await recording_schedules(store)
        if schedule == own_schedule or await reader.read_mark(mark_lease_ids("recorder", schedule))
    }


async def _find_loss(
    reader: HistoryReader, recordings: Mapping[str, Recording], backup: BackupManifest
) -> LostRevision | None:
    """Return the end of a recording whose mark etcd has lost, unless the backup's history already has that loss."""
    timeline = timeline_of_backup(backup)
    for schedule, recording in recordings.items():
        # The mark is read after the listing, because a running recorder advances both.
        if await reader.read_mark(mark_lease_ids("recorder", schedule)) >= recording.last_mark(timeline):
            continue
        cluster_id, _ = await reader.head()
        if hex_id(cluster_id) != backup.cluster_id:
            raise EtcdError(ErrorKind.UNAVAILABLE, "another etcd cluster responded")
        lost = recording.end_of(timeline, parse_timestamp(backup.started_at) - timedelta(seconds=1))
        if not any(map(lost.is_same_revision, lost_revisions(backup.history))):
            noticed = lost_revisions(marker.entry for marker in recording.history)
            return next(filter(lost.is_same_revision, noticed), lost)
    return None
