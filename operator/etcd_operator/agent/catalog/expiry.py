"""Delete stored backups that have no EtcdBackup, because they have expired or the user has named them."""

import os
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from pydantic import TypeAdapter

from etcd_operator.agent.continuous.packed_segments import delete_packed_segments
from etcd_operator.agent.continuous.prune import prune
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.errors import ObjectLockedError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.survey import Survey
from etcd_operator.core.store.damage_markers import damage_marker
from etcd_operator.core.store.expiry import ExpiryTask, find_expired, find_released_segments
from etcd_operator.core.store.listing import Catalog
from etcd_operator.core.store.metadata import manifest_name
from etcd_operator.core.store.presence import DATA_NAME


async def expire(task: ExpiryTask, store: BackupStore, now: datetime) -> None:
    """Delete the expired orphaned backups and segments. A locked file waits for a later run. Raises `StoreError`."""
    if catalog := await Survey(task.schedule, task.cluster).read(store, await store.list()):
        expiry = find_expired(catalog, task, now)
        for segments in expiry.segments:
            await prune(segments, store)
        with suppress(ObjectLockedError):
            await delete_backups(store, catalog, expiry.backups)


async def delete_backups(store: BackupStore, catalog: Catalog, names: Sequence[str]) -> None:
    """Delete the backups, and the segments that no other backup needs. Raises `StoreError`.

    The manifests are deleted last, so that a retry can still identify the remaining files.
    """
    for task in find_released_segments(catalog, set(names)):
        await prune(task, store)
    files = await store.list()
    data_files = [match for file in files if (match := DATA_NAME.fullmatch(file))]
    lock = None
    for name in names:
        try:
            markers = files.keys() & {damage_marker(name)}
            await store.delete(*(match[0] for match in data_files if match[1] == name), *markers, manifest_name(name))
            print(f"Deleted backup {name}.", flush=True)
        except ObjectLockedError as error:  # A legal hold on one backup must not block the deletion of the others.
            lock = error
    if lock:
        raise lock


async def expire_main(task: str, packs_of: str = "") -> None:
    """Run an `ExpiryTask` in JSON, and delete a schedule's packed segments. Either can be "".

    The environment names the store.
    """
    store, now = open_store(os.environ), datetime.now(UTC)
    if task:
        await expire(TypeAdapter(ExpiryTask).validate_json(task), store, now)
    if packs_of:
        await delete_packed_segments(store, packs_of, now)


async def delete_main(names: Sequence[str]) -> dict[str, Any]:
    """Delete backups from the store that the environment names."""
    store = open_store(os.environ)
    await delete_backups(store, await read_catalog(store), names)
    return {"count": len(names)}
