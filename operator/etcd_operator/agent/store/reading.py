"""Streams a backup from its store, decompressing it and verifying it against its manifest."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Iterator

from etcd_operator.agent.common.outcome import FailedError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.store.backends import Readable
from etcd_operator.agent.store.stream import DamagedError, Unpacker
from etcd_operator.core.backup.metadata import BackupManifest, UnreadableManifestError, manifest_name
from etcd_operator.core.helper.protocol import data_name


async def stored_manifest(store: Readable, name: str) -> BackupManifest | None:
    """Return the backup's manifest, or None if the backup does not exist. Raises `FailedError`."""
    text = await store.get(manifest_name(name))
    try:
        return BackupManifest.parse(text) if text is not None else None
    except UnreadableManifestError as error:
        raise FailedError(str(error), final=True) from error


async def read_stored_snapshot(
    store: Readable, manifest: BackupManifest, progress: Progress | None = None
) -> AsyncGenerator[bytes, None]:
    """Yield the snapshot in chunks. The data is valid only if the iteration ends without `DamagedError`."""
    unpacker = Unpacker()
    async with contextlib.aclosing(store.read(data_name(manifest.name, manifest.backup))) as parts:
        async for part in parts:
            async for chunk in _iterate_in_thread(unpacker.unpack(part)):
                yield chunk
                if unpacker.snapshot.size > manifest.snapshot_bytes:
                    raise DamagedError("the snapshot is larger than what etcd sent")
                if progress:
                    progress.done = unpacker.snapshot.size
    unpacker.finish(sha256=manifest.snapshot_sha256, stored_sha256=manifest.stored_sha256)


async def _iterate_in_thread(steps: Iterator[bytes]) -> AsyncGenerator[bytes, None]:
    """Yield the iterator's items, computing each in a worker thread."""
    while (chunk := await asyncio.to_thread(next, steps, None)) is not None:
        yield chunk
