"""Delete an expired backup, and the segments and packs that no remaining base backup needs."""

import asyncio
import os
from collections.abc import Sequence
from typing import Any, Final

from pydantic import TypeAdapter

from etcd_operator.agent.backup import remove
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ObjectLockedError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import stored_name
from etcd_operator.core.helper.protocol import PRUNE_VARIABLE
from etcd_operator.core.store.continuous import PruneTask
from etcd_operator.core.store.damage_markers import marked_name
from etcd_operator.core.store.segments import Pack, Segment, segment_folder

MAX_CONCURRENT_DELETIONS: Final = 4


async def prune(task: PruneTask, store: BackupStore) -> None:
    """Delete the segments and packs that end before the task's revision, unless they are locked.

    Raises:
        StoreError: The store fails, or denies a deletion.
    """
    async for names in store.scan(segment_folder(task.schedule)):
        for parse in (Segment.parse, Pack.parse, _parse_marked):  # Their locks end in this order.
            spans = {name: file.span for name in names if (file := parse(name)) and file.span.timeline == task.timeline}
            expired = [name for name, span in spans.items() if span.last_revision < task.revision]
            await delete_files(store, [stored_name(task.schedule, name) for name in expired])


def _parse_marked(marker: str) -> Segment | Pack | None:
    return Segment.parse(marked_name(marker)) or Pack.parse(marked_name(marker))


async def delete_files(store: BackupStore, names: Sequence[str]) -> bool:
    """Delete files in concurrent batches, and return whether none is locked. Raises `StoreError`."""
    batches = filter(None, (names[start::MAX_CONCURRENT_DELETIONS] for start in range(MAX_CONCURRENT_DELETIONS)))
    return all(await asyncio.gather(*(_delete_until_locked(store, batch) for batch in batches)))


async def _delete_until_locked(store: BackupStore, names: Sequence[str]) -> bool:
    """Delete files, oldest first, and return whether all are gone. A later prune retries the locked files."""
    try:
        await store.delete(*names)
    except ObjectLockedError:  # One locked file prevents the whole request.
        middle = len(names) // 2
        if middle == 0 or not await _delete_until_locked(store, names[:middle]):
            return False
        return await _delete_until_locked(store, names[middle:])
    return True


async def main() -> dict[str, Any]:
    """Delete the backup that the environment names, and then the segments."""
    result = await remove.main()
    if result["deleted"]:
        await prune(TypeAdapter(PruneTask).validate_json(os.environ[PRUNE_VARIABLE]), open_store(os.environ))
    return result
