"""Reads the catalog of a store."""

import asyncio
import re
from collections.abc import Mapping
from datetime import datetime

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.errors import is_refusal
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.agent.store.segments import read_recording, recording_schedules
from etcd_operator.core.backup.metadata import manifest_name
from etcd_operator.core.catalog.listing import Catalog, StoredBackup
from etcd_operator.core.kube.timestamps import timestamp

MAX_CONCURRENT_READS = 8
#: See `core.helper.protocol.data_name`.
_DATA_NAME = re.compile(r"([a-z0-9.-]+)\.[^.]+\.db\.zst(\.age)?")
_MANIFEST_NAME = re.compile(r"([a-z0-9.-]+)\.json")


async def read_catalog(store: BackupStore) -> Catalog:
    """Return the backups and the segments in the store. Other files are ignored. Raises `StoreError`."""
    files = await store.list()
    data_times = {match[1]: time for file, time in files.items() if (match := _DATA_NAME.fullmatch(file))}
    names = [match[1] for file in files if (match := _MANIFEST_NAME.fullmatch(file))]
    backups = []
    for start in range(0, len(names), MAX_CONCURRENT_READS):
        batch = names[start : start + MAX_CONCURRENT_READS]
        backups += await asyncio.gather(*(_describe(store, name, files, name in data_times) for name in batch))
    backups += [_without_manifest(name, data_times[name]) for name in data_times.keys() - names]
    return Catalog(
        backups=tuple(sorted(filter(None, backups), key=_position)),
        recordings={schedule: await read_recording(store, schedule) for schedule in await recording_schedules(store)},
        has_unreadable_files=None in backups,
    )


def _without_manifest(name: str, time: datetime) -> StoredBackup:
    """Describe data without a manifest. Even Object Lock lets anyone hide the manifest behind a delete marker."""
    problem = f"The backup is still running or has failed, or its file {manifest_name(name)} was deleted."
    return StoredBackup(name=name, time=timestamp(time), manifest=None, problem=problem)


def _position(backup: StoredBackup) -> tuple[str, int]:
    return backup.time, backup.manifest.revision if backup.manifest else 0


async def _describe(
    store: BackupStore, name: str, files: Mapping[str, datetime], has_data: bool
) -> StoredBackup | None:
    try:
        manifest = await stored_manifest(store, name)
    except AgentError as error:
        if not is_refusal(error):
            raise
        time = timestamp(files[manifest_name(name)])
        return StoredBackup(name=name, time=time, manifest=None, problem=str(error)) if has_data else None
    if manifest is None or manifest.name != name:  # It was just deleted, or it belongs to a longer prefix.
        return None
    missing = "" if manifest.data_name in files else f"The file {manifest.data_name} does not exist."
    return StoredBackup(
        name=name, time=manifest.started_at, manifest=manifest, problem=manifest.verification_error or missing
    )
