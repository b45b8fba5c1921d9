"""Writes backups to a store with the agent's own code. Only etcd is replaced."""

import hashlib
import os
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch
from uuid import uuid4

from etcd_operator.agent.backup import save
from etcd_operator.agent.backup.source import SnapshotSource
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.snapshot import Block
from etcd_operator.core.store.key_ages import KeyAges

_PAGE_BYTES = 512
_STAND_IN: ContextVar[tuple[Callable[..., Any], timedelta]] = ContextVar(
    "stand_in", default=(save.find_source, timedelta())
)
_PATCH = patch.multiple(
    save,
    find_source=lambda *arguments, **options: _STAND_IN.get()[0](*arguments, **options),
    datetime=SimpleNamespace(now=lambda zone: datetime.now(zone) - _STAND_IN.get()[1]),
)
_active: list[object] = []


@contextmanager
def _standing_in(find_source: Callable[..., Any], age: timedelta) -> Iterator[None]:
    """Concurrent tasks share one patch. Patches that end in another order than they began would stay in place."""
    if not _active:
        _PATCH.start()
    _active.append(token := _STAND_IN.set((find_source, age)))
    try:
        yield
    finally:
        _STAND_IN.reset(token)
        _active.remove(token)
        if not _active:
            _PATCH.stop()


async def save_backup(
    store: BackupStore,
    name: str,
    *,
    size: int = 1,
    database: bytes = b"",
    keys: int = 100,
    revision: int = 1000,
    compacted_revision: int = 0,
    age: timedelta = timedelta(),
    oldest_revisions: tuple[int, ...] = (2, 5, 17, 65),
    **task_fields: Any,
) -> dict[str, Any]:
    """Save a snapshot of `database` or of at least `size` random bytes, and return the agent's result."""
    database = database or os.urandom(size + -size % _PAGE_BYTES)

    async def blocks() -> AsyncGenerator[Block, None]:
        yield hashlib.sha256(database).digest(), 0

    async def read_key_ages() -> KeyAges:
        return KeyAges(keys=keys, oldest_revisions=oldest_revisions, sampled=False)

    async def find_source(*_: Any, **__: Any) -> SnapshotSource:
        return SnapshotSource(
            member="a-0",
            members=("a-0",),
            etcd_version="3.7.5",
            revision=revision,
            latest_revision=revision,
            compacted_revision=compacted_revision,
            keys=keys,
            read_key_ages=read_key_ages,
            confirmed=True,
            hash=None,
            first=database,
            total=len(database),
            chunks=blocks(),
        )

    task = save.Task(name=name, backup_uid=uuid4().hex, namespace="ns", cluster="a", cluster_id="e1")
    with _standing_in(find_source, age):
        return await save.save(replace(task, **task_fields), store, cast(EtcdClient, None), Progress())
