"""Delete a backup that retention has expired, and the segments that no remaining base needs."""

import asyncio
import os
from contextlib import suppress
from typing import Any, Final

from pydantic import TypeAdapter

from etcd_operator.agent.backup import remove
from etcd_operator.agent.continuous.listing import scan_segments, stored_name
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import ObjectLockedError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.core.continuous.protocol import PruneTask
from etcd_operator.core.helper.protocol import PRUNE_VARIABLE

MAX_CONCURRENT_DELETIONS: Final = 4


async def prune(task: PruneTask, store: BackupStore) -> None:
    """Delete the segments that end before the task's revision. Raises `StoreError`."""

    async def delete(names: list[str]) -> None:
        # Later segments are locked for longer. They are deleted with a later base.
        with suppress(ObjectLockedError):
            await store.delete(*names)

    async for page in scan_segments(store, task.schedule, task.timeline):
        names = [stored_name(task.schedule, item.name) for item in page if item.span.last_revision < task.revision]
        shares = (names[start::MAX_CONCURRENT_DELETIONS] for start in range(MAX_CONCURRENT_DELETIONS))
        await asyncio.gather(*map(delete, shares))


async def main() -> dict[str, Any]:
    """Delete the backup that the environment names, and then the segments."""
    result = await remove.main()
    if result["deleted"]:
        await prune(TypeAdapter(PruneTask).validate_json(os.environ[PRUNE_VARIABLE]), open_store(os.environ))
    return result
