"""Compares etcd with what the schedule and the store have saved from it. See `core.etcd.marks`."""

import asyncio
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from etcd_operator.agent.store.catalog import select_schedules_of
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import read_recording, recording_schedules
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.restore_history import LostRevision, latest_lost_revisions, lost_revisions
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.catalog.listing import timeline_of_backup
from etcd_operator.core.continuous.segments import Recording, cluster_id_of
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.marks import Marks, mark_names
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.timestamps import parse_timestamp

#: A scheduled backup without a mark does not expire, so an election must not be enough to cause one.
MARK_ATTEMPTS: Final = 3
#: The backup is complete only after the comparison, and the operator stops a pod that makes no progress.
COMPARISON_TIMEOUT_SECONDS: Final = 60.0


async def advance_mark(
    connect: Callable[[], HistoryReader], backup: str, cluster_id: str, expected: int, *, has_keys: bool
) -> Marks | None:
    """Leave a mark for the open snapshot of the backup with this name. Return None if etcd keeps failing."""
    names = mark_names("backup", parse_schedule_name(backup), cluster_id)
    for _ in range(MARK_ATTEMPTS):
        try:
            async with connect() as reader:
                return await reader.advance_mark(names, expected, time.time(), has_seen_keys=has_keys)
        except EtcdError as error:
            print(f"Cannot leave a mark in etcd: {error!r}", flush=True)
    return None


async def compare_recordings(
    connect: Callable[[], HistoryReader], store: BackupStore, backup: BackupManifest
) -> BackupManifest:
    """Add whether the store has recorded writes, and whether etcd has lost them. After an error, add nothing."""
    if backup.marks is None:
        return backup
    schedule = parse_schedule_name(backup.name)
    try:
        async with asyncio.timeout(COMPARISON_TIMEOUT_SECONDS), connect() as reader:
            recordings = await read_other_recordings(reader, store, backup.cluster_key, backup.cluster_id, schedule)
            if schedule:
                recordings[schedule] = await read_recording(store, schedule)
            default_time = parse_timestamp(backup.started_at) - timedelta(seconds=1)
            losses = await find_lost_recordings(reader, recordings, timeline_of_backup(backup), default_time)
    except (EtcdError, StoreError, TimeoutError) as error:
        print(f"Cannot compare etcd with the recorded writes: {error!r}", flush=True)
        return backup
    known = lost_revisions(backup.history)
    entries = latest_lost_revisions(lost.entry for lost in losses if not any(map(lost.is_same_revision, known)))
    has_recording = any(recording.spans for recording in recordings.values())
    backup = replace(backup, marks=replace(backup.marks, has_recording=has_recording))
    return replace(backup, lost_revision=entries[-1], history=(*backup.history, *entries)) if entries else backup


async def read_other_recordings(
    reader: HistoryReader, store: BackupStore, cluster: str, cluster_id: str, own_schedule: str
) -> dict[str, Recording]:
    """Return the recordings of the other schedules of the EtcdCluster "NAMESPACE/NAME".

    A schedule counts if it has backups of the cluster, or if its recorder has a mark in etcd. Any other folder is most
    likely another cluster's, and can take long to list.

    Raises:
        EtcdError, StoreError: etcd or the store did not respond.
    """
    others = set(await recording_schedules(store)) - {own_schedule}
    with_backups = await select_schedules_of(store, cluster, others)
    return {
        schedule: await read_recording(store, schedule)
        for schedule in sorted(others)
        if schedule in with_backups or await reader.read_mark(mark_names("recorder", schedule, cluster_id))
    }


async def find_lost_recordings(
    reader: HistoryReader, recordings: Mapping[str, Recording], timeline: str, default_time: datetime
) -> list[LostRevision]:
    """Return the end of each recording of the timeline whose last mark etcd has lost. Raises `EtcdError`."""
    losses = []
    for schedule, recording in recordings.items():
        # The mark is read after the listing, because a running recorder advances both.
        names, expected = mark_names("recorder", schedule, cluster_id_of(timeline)), recording.last_mark(timeline)
        if await reader.read_mark(names, expected, recording.last_revision(timeline)) >= expected:
            continue
        cluster_id, _ = await reader.head()
        if hex_id(cluster_id) != cluster_id_of(timeline):
            raise EtcdError(ErrorKind.UNAVAILABLE, "another etcd cluster responded")
        lost = recording.end_of(timeline, default_time)
        noticed = lost_revisions(marker.entry for marker in recording.history)
        losses.append(next(filter(lost.is_same_revision, noticed), lost))
    return losses
