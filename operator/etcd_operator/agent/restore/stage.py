"""Stage restored data on a member's volume.

The member keeps serving from another directory. The data is built in `NAME.staging` and moves to NAME when complete.
Leftovers of an earlier attempt are deleted first.
"""

import os
import shutil
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.agent.datadir.clean import check_directory_id, check_not_in_use
from etcd_operator.agent.datadir.commit import commit_all
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.restore.relay import open_source
from etcd_operator.agent.store.backends import sync_path
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.core.helper.protocol import NAME_VARIABLE, STAGING_SUFFIX, ErrorCode

#: Free space required beyond the snapshot and the restored database. etcd preallocates two 64 MB WAL files at startup,
#: and the running member must not run out of space.
RESERVE_BYTES = 256 * 1024 * 1024


def prepare(volume: Path, name: str) -> Path:
    """Delete leftovers and return an empty working directory. Raises `AgentError` if etcd is using them."""
    check_directory_id(name)
    folder = volume / f"{name}{STAGING_SUFFIX}"
    for leftover in (volume / name, folder):
        check_not_in_use(leftover, retryable=False)
        shutil.rmtree(leftover, ignore_errors=True)
    folder.mkdir(mode=0o700, parents=True)
    return folder


def check_volume_space(volume: Path, snapshot_bytes: int) -> None:
    """Raise `AgentError` unless the volume has space for the snapshot and the restored database."""
    free = shutil.disk_usage(volume).free
    needed = 2 * snapshot_bytes + RESERVE_BYTES
    if free < needed:
        raise AgentError(
            ErrorCode.INSUFFICIENT_SPACE,
            f"The volume has {free // 2**20} MiB free, but {needed // 2**20} MiB are needed in addition to the"
            " current data. Increase spec.storage.size.",
        )


def prepare_copy(volume: Path, name: str, source: str) -> None:
    """Prepare to copy the retained directory `source`. Raises `AgentError` if it is missing or does not fit.

    This commits the source's WAL, and issues a certificate for the etcd that serves it during the copy.
    """
    folder = prepare(volume, name)
    check_directory_id(source)
    database = volume / source / "member" / "snap" / "db"
    if not database.is_file():
        raise AgentError(ErrorCode.DATA_NOT_FOUND, f"Data directory {source} no longer exists.", retryable=False)
    check_volume_space(volume, database.stat().st_size)
    write_identity(folder / "tls")
    commit_all(volume / source)


async def download_snapshot(volume: Path, name: str, max_revision: int | None) -> dict[str, Any]:
    """Download the snapshot to the volume and return its manifest. Raises `AgentError`.

    A backup above `max_revision` is not downloaded. The operator recomputes the revision bump from the returned
    manifest and replaces the pod.
    """
    folder = prepare(volume, name)
    store, backup = open_source(os.environ), os.environ[NAME_VARIABLE]
    manifest = await stored_manifest(store, backup)
    if manifest is not None:
        if max_revision is not None and manifest.revision > max_revision:
            return manifest.to_result()
        check_volume_space(volume, manifest.snapshot_bytes)
    return await fetch(store, backup, folder / "snapshot.db")


def finish(volume: Path, name: str) -> None:
    """Flush the staged directory to disk and move it to its final name.

    The snapshot is deleted first, so that its dirty pages are never written.
    """
    folder, target = volume / f"{name}{STAGING_SUFFIX}", volume / name
    (folder / "snapshot.db").unlink()
    for path in (folder / "data").rglob("*"):
        sync_path(path)
    sync_path(folder / "data")
    (folder / "data").rename(target)
    sync_path(volume)
    sync_path(volume.parent)  # `prepare` may have created the data root.
    shutil.rmtree(folder)
