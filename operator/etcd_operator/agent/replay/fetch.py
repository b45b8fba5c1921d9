"""Download a backup.

Environment variables name the store and the backup (see `core.backup.store_access`). The resulting file has the format
of `etcdctl snapshot save`. It gets its final name only after it is verified against the backup's manifest (its metadata
file). The file is not fsynced, because it is used immediately and the work restarts after a node crash. The termination
message contains the manifest.

With a revision, the backup is rewound to it, or the segments up to it are merged in. The returned manifest then
describes the merged file, which is the same in every pod.
"""

import asyncio
import contextlib
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, BinaryIO

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.agent.common.progress import Progress, served_progress
from etcd_operator.agent.replay.merging import MergeTarget, merge_segments
from etcd_operator.agent.replay.spool import Spool
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.damage import StoredDamageError
from etcd_operator.agent.store.errors import ObjectNotFoundError, translate_store_errors
from etcd_operator.agent.store.interface import Readable, SegmentStore
from etcd_operator.agent.store.reading import read_stored_snapshot, restorable_manifest
from etcd_operator.agent.store.segments import SegmentListing, marking_damage
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.helper.protocol import NAME_VARIABLE, REVISION_VARIABLE, SCRATCH_TLS, ErrorCode
from etcd_operator.core.store.damage_markers import damage_marker
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.restore_history import format_history, inherited_entries

#: Share of the node's disk that a helper pod leaves free. By default, the kubelet evicts pods if less is free
#: (imagefs.available<15%). An eviction does not count as a failed attempt, so the Job would fill node after node.
MIN_FREE_DISK_FRACTION = 0.15
#: For logs, the write-ahead log of a temporary etcd, and what other pods write during a short task.
_MARGIN_BYTES = 512 * 2**20
_MAX_MARGIN_FRACTION = 0.05


def check_node_space(folder: Path, snapshot_bytes: int, *, copies: int = 2, margin_bytes: int = _MARGIN_BYTES) -> None:
    """Raise `AgentError` unless the node's disk can hold that many copies. A restored database is the second one.

    Args:
        margin_bytes: The space to leave above the kubelet's eviction threshold. It is less on a small disk.
    """
    disk = shutil.disk_usage(folder)
    reserve = MIN_FREE_DISK_FRACTION * disk.total + min(margin_bytes, _MAX_MARGIN_FRACTION * disk.total)
    needed = copies * snapshot_bytes + int(reserve)
    if disk.free < needed:
        raise AgentError(
            ErrorCode.INSUFFICIENT_SPACE,
            f"The node's disk has {disk.free // 2**20} MiB free, but the pod needs {needed // 2**20} MiB."
            f" This includes a reserve of {int(reserve) // 2**20} MiB against evictions.",
        )


def requested_revision(environment: Mapping[str, str]) -> int | None:
    """Return the revision to which the backup must be advanced, if there is one."""
    return int(environment[REVISION_VARIABLE]) if REVISION_VARIABLE in environment else None


async def fetch(
    store: SegmentStore, name: str, path: Path, progress: Progress | None = None, target: MergeTarget | None = None
) -> dict[str, Any]:
    """Download and verify the snapshot, write it to `path`, and return its manifest. Raises `AgentError`.

    A backup that is later than `target` is rewound.
    """
    downloaded, merged = path.with_name(f".{path.name}.partial"), path.with_name(f".{path.name}.merged")
    manifest = await restorable_manifest(store, name)
    try:
        with translate_store_errors("write", str(path)), downloaded.open("w+b") as base, merged.open("w+b") as output:
            file, result = await fetch_into(
                SegmentListing(store), manifest, (base, output), path.parent, progress or Progress(), target
            )
            (merged if file is output else downloaded).replace(path)
    finally:
        downloaded.unlink(missing_ok=True)
        merged.unlink(missing_ok=True)
    keys = None if result.has_marks else result.keys
    return result.to_result() | {"keys": keys, "inherited": format_history(inherited_entries(result.history))}


async def fetch_into(
    listing: SegmentListing,
    manifest: BackupManifest,
    files: tuple[BinaryIO, BinaryIO],
    folder: Path,
    progress: Progress,
    target: MergeTarget | None,
) -> tuple[BinaryIO, BackupManifest]:
    """Like `fetch`, with two empty files that are open for reading and writing. Return the one with the snapshot.

    `folder` receives a `Spool`.
    """
    base, merged = files
    await download_base(listing.store, manifest, base, progress, target)
    if target is None or target.is_revision_of(manifest):
        return base, manifest
    with contextlib.closing(Spool(folder)) as spool:
        result = await merge_segments(listing, manifest, base, merged, spool, target, progress)
    return (merged, result) if result else (base, manifest)


async def download_base(
    store: Readable, manifest: BackupManifest, file: BinaryIO, progress: Progress, target: MergeTarget | None
) -> None:
    """Write the verified snapshot to an empty file, and seek to its start. Raises `AgentError`."""
    progress.begin("Downloading", manifest.snapshot_bytes)
    try:
        async with contextlib.aclosing(read_stored_snapshot(store, manifest, progress)) as chunks:
            async for chunk in chunks:
                await asyncio.to_thread(file.write, chunk)
    except (DamagedError, ObjectNotFoundError) as error:
        message = f"Backup {manifest.name} is damaged. {error}"
        if target:
            message += (
                " Another backup may reach the same point. Find one among the store's backups, "
                f"{target.advice} {target.revision}."
            )
        markers = [damage_marker(manifest.name)] if isinstance(error, DamagedError) else []
        raise StoredDamageError(ErrorCode.BACKUP_DAMAGED, message, markers) from error
    file.flush()
    file.seek(0)


async def main(path: Path) -> dict[str, Any]:
    """Write the snapshot and a loopback certificate to the node's disk for a test restore. Return the manifest."""
    store = open_store(os.environ)
    name = os.environ[NAME_VARIABLE]
    manifest = await restorable_manifest(store, name)
    check_node_space(path.parent, manifest.snapshot_bytes)
    write_identity(path.parent / SCRATCH_TLS)
    try:
        async with served_progress() as progress, marking_damage(store):
            return await fetch(store, name, path, progress)
    except AgentError as error:
        # A permanent failure of the Job marks the backup as unusable. A missing or wrong key is no proof of that.
        error.retryable |= error.code is ErrorCode.DECRYPTION_KEY_MISSING
        raise
