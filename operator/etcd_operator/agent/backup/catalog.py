"""List and verify the backups in a store, or find the latest one."""

import asyncio
import os
import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import stored_manifest, verify_stored_backup
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.backup.catalog import StoredBackup, select_latest
from etcd_operator.core.backup.metadata import manifest_name
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.kube.timestamps import timestamp

MAX_CONCURRENT_READS = 8
#: See `core.helper.protocol.data_name`.
_DATA_NAME = re.compile(r"([a-z0-9.-]+)\.[^.]+\.db\.zst(\.age)?")
_MANIFEST_NAME = re.compile(r"([a-z0-9.-]+)\.json")


async def read_catalog(store: BackupStore) -> list[StoredBackup]:
    """Return the backups in the store, oldest first. Other files are ignored. Raises `StoreError`."""
    files = await store.list()
    data_times = {match[1]: time for file, time in files.items() if (match := _DATA_NAME.fullmatch(file))}
    names = [match[1] for file in files if (match := _MANIFEST_NAME.fullmatch(file))]
    backups = []
    for start in range(0, len(names), MAX_CONCURRENT_READS):
        batch = names[start : start + MAX_CONCURRENT_READS]
        backups += await asyncio.gather(*(_describe(store, name, files, name in data_times) for name in batch))
    backups += [_without_manifest(name, data_times[name]) for name in data_times.keys() - names]
    return sorted(filter(None, backups), key=_position)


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


async def find_latest(store: BackupStore) -> dict[str, Any]:
    """Return the manifest of the latest backup. Raises `AgentError`."""
    latest = select_latest(await read_catalog(store))
    if isinstance(latest, Failed):
        raise AgentError(ErrorCode(latest.code), latest.message, retryable=latest.retryable)
    return latest.to_result()


async def latest_main() -> dict[str, Any]:
    """Find the latest backup in the store that the environment names."""
    return await find_latest(open_store(os.environ))


async def print_backups(store: BackupStore, *, verify: bool) -> list[StoredBackup]:
    """Print a line `POSITION/COUNT JSON` for each backup, because a termination message has no room for them."""
    backups = await read_catalog(store)
    for position, backup in enumerate(backups):
        if verify:
            backups[position] = await verify_backup(store, backup)
        print(f"{position + 1}/{len(backups)} {backups[position].to_json()}", flush=True)
    return backups
