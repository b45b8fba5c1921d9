"""Print what a store can recover: its backups, and then the windows of each schedule that has segments."""

import asyncio
import json
import os
from dataclasses import replace
from itertools import compress
from typing import Any

from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.continuous.codec import verify_checksum
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.catalog import MAX_CONCURRENT_READS, read_catalog
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import verify_stored_backup
from etcd_operator.agent.store.segments import read_recording, read_segment, stored_name
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.catalog.listing import StoredBackup
from etcd_operator.core.continuous.protocol import DAMAGED_LINE_PREFIX, WINDOW_LINE_PREFIX
from etcd_operator.core.continuous.segments import Recording, Segment, cluster_id_of, segment_folder
from etcd_operator.core.continuous.windows import Base, find_windows
from etcd_operator.core.kube.timestamps import timestamp


async def print_catalog(store: BackupStore, *, verify: bool) -> int:
    """Return the number of backups. With `verify`, the windows use only intact files. Raises `StoreError`."""
    backups = await print_backups(store, verify=verify)
    bases = [
        Base.of(item.manifest) for item in backups if item.manifest and not (item.problem or item.manifest.corrupt)
    ]
    read = _read_intact_recording if verify else read_recording
    for schedule in sorted({parse_schedule_name(base.name) for base in bases} - {""}):
        own_bases = [base for base in bases if parse_schedule_name(base.name) == schedule]
        for window in find_windows(own_bases, await read(store, schedule)):
            times = {"start": timestamp(window.start), "end": timestamp(window.end)}
            fields = {"schedule": schedule, "clusterID": cluster_id_of(window.timeline), **times}
            print(f"{WINDOW_LINE_PREFIX}{json.dumps(fields)}", flush=True)
    return len(backups)


async def print_backups(store: BackupStore, *, verify: bool) -> list[StoredBackup]:
    """Print a line `POSITION/COUNT JSON` for each backup, because a termination message has no room for them."""
    backups = list((await read_catalog(store)).backups)
    for position, backup in enumerate(backups):
        if verify:
            backups[position] = await verify_backup(store, backup)
        print(f"{position + 1}/{len(backups)} {backups[position].to_json()}", flush=True)
    return backups


async def verify_backup(store: BackupStore, backup: StoredBackup) -> StoredBackup:
    """Download the backup, and return it with any damage as its problem. Raises `StoreError`."""
    if backup.manifest is None or backup.problem:
        return backup
    try:
        await verify_stored_backup(store, backup.manifest, Progress())
    except (DamagedError, ObjectNotFoundError) as error:
        return replace(backup, problem=str(error))
    except StoreError as error:
        if not is_refusal(error):
            raise
        return replace(backup, problem=str(error))
    return backup


async def _read_intact_recording(store: BackupStore, schedule: str) -> Recording:
    """Download each segment, print those that are damaged, and summarize the others."""
    limit = asyncio.Semaphore(MAX_CONCURRENT_READS)

    async def is_intact(file: str) -> bool:
        try:
            if segment := Segment.parse(file):
                async with limit:
                    verify_checksum(segment, await read_segment(store, schedule, segment))
        except ObjectNotFoundError:  # Retention has just deleted it.
            return False
        except DamagedError:
            print(f"{DAMAGED_LINE_PREFIX}{stored_name(schedule, file)}", flush=True)
            return False
        return True

    recording = Recording()
    async for files in store.scan(segment_folder(schedule)):
        recording = recording.with_files(compress(files, await asyncio.gather(*map(is_intact, files))))
    return recording


async def main(*, verify: bool) -> dict[str, Any]:
    """List the store that the environment names."""
    return {"count": await print_catalog(open_store(os.environ), verify=verify)}
