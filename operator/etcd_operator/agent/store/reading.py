"""Reading a backup back: decompressed and compared with its manifest as it passes."""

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
    """What stands beside the backup; `None` where there is no such backup. Raises `FailedError`."""
    text = await store.get(manifest_name(name))
    try:
        return BackupManifest.parse(text) if text is not None else None
    except UnreadableManifestError as error:
        raise FailedError(str(error), final=True) from error


async def snapshot_of(
    store: Readable, manifest: BackupManifest, progress: Progress | None = None
) -> AsyncGenerator[bytes, None]:
    """The snapshot, piece by piece. It is whole and true only when this ends without `DamagedError`."""
    unpacker = Unpacker()
    async with contextlib.aclosing(store.read(data_name(manifest.name, manifest.backup))) as parts:
        async for part in parts:
            async for piece in _in_thread(unpacker.unpack(part)):
                yield piece
                if unpacker.snapshot.size > manifest.snapshot_bytes:
                    raise DamagedError("the snapshot is larger than what etcd sent")
                if progress:
                    progress.done = unpacker.snapshot.size
    unpacker.finish(sha256=manifest.snapshot_sha256, stored_sha256=manifest.stored_sha256)


async def _in_thread(steps: Iterator[bytes]) -> AsyncGenerator[bytes, None]:
    """What an iterator gives, each step of it in a thread."""
    while (got := await asyncio.to_thread(next, steps, None)) is not None:
        yield got
