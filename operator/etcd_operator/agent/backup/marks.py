"""Compares etcd with what the schedule and the store have saved from it. See `core.etcd.marks`."""

import time
from collections.abc import Callable
from datetime import timedelta
from typing import Final

from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import read_recording, recording_schedules
from etcd_operator.clients.etcd.history import HistoryReader
from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.restore_history import LostRevision, lost_revisions
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.catalog.listing import timeline_of_backup
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.marks import Marks, mark_lease_ids
from etcd_operator.core.kube.timestamps import parse_timestamp

#: A scheduled backup without a mark does not expire, so an election must not be enough to cause one.
MARK_ATTEMPTS: Final = 3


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


async def find_lost_recording(reader: HistoryReader, store: BackupStore, backup: BackupManifest) -> LostRevision | None:
    """Return the end of a recording whose mark etcd has lost, unless the backup's history already has that loss.

    Raises:
        EtcdError, StoreError: The comparison is incomplete.
    """
    timeline, own_schedule = timeline_of_backup(backup), parse_schedule_name(backup.name)
    for schedule in await recording_schedules(store):
        lease_ids = mark_lease_ids("recorder", schedule)
        if schedule != own_schedule and not await reader.read_mark(lease_ids):
            continue  # That folder is most likely another cluster's, and can take minutes to list.
        recording = await read_recording(store, schedule)
        # The mark is read after the listing, because a running recorder advances both.
        if await reader.read_mark(lease_ids) < recording.last_mark(timeline):
            lost = recording.end_of(timeline, parse_timestamp(backup.started_at) - timedelta(seconds=1))
            if not any(map(lost.is_same_revision, lost_revisions(backup.history))):
                noticed = lost_revisions(marker.entry for marker in recording.history)
                return next(filter(lost.is_same_revision, noticed), lost)
    return None
