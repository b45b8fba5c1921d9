"""Stage restored data on a member's volume: `python3 -m etcd_operator.agent.restore.stage COMMAND VOLUME NAME`.

The member keeps serving from another directory. The data is built in `NAME.filling` and moves to NAME when complete.
Leftovers of an earlier attempt are deleted first.

- prepare: create the working directory. With --source, also check the free space, commit the source's WAL, and issue a
  certificate for the etcd that serves the source.
- fetch: create the working directory and download the backup that the environment names (`core.backup.store_access`).
- finish: move the directory that etcdutl created to NAME.
"""

import argparse
import os
import shutil
import sys
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, exit_immediately, run
from etcd_operator.agent.datadir.clean import DIRECTORY_ID_PATTERN, STAGING_SUFFIX, data_in_use_problem
from etcd_operator.agent.datadir.commit import commit_all
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.restore.relay import open_source
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.core.helper.protocol import NAME_VARIABLE

#: Free space required beyond the snapshot and the restored database. etcd preallocates two 64 MB WAL files at startup,
#: and the running member must not run out of space.
RESERVE_BYTES = 256 * 1024 * 1024


def prepare(volume: Path, name: str) -> Path:
    """Delete leftovers and return an empty working directory. Raises `FailedError` if etcd is using them."""
    if not DIRECTORY_ID_PATTERN.fullmatch(name):
        raise FailedError(f"{name!r} is no directory of a member", final=True)
    folder = volume / f"{name}{STAGING_SUFFIX}"
    for leftover in (volume / name, folder):
        if problem := data_in_use_problem(leftover):
            raise FailedError(problem, final=True)
        shutil.rmtree(leftover, ignore_errors=True)
    folder.mkdir(mode=0o700, parents=True)
    return folder


def check_volume_space(volume: Path, snapshot_bytes: int) -> None:
    """Raise `FailedError` unless the volume has space for the snapshot and the restored database."""
    free = shutil.disk_usage(volume).free
    needed = 2 * snapshot_bytes + RESERVE_BYTES
    if free < needed:
        raise FailedError(
            f"the volume has {free // 2**20} MiB left, and {needed // 2**20} MiB are needed beside the present data: "
            "set a larger spec.storage.size"
        )


def prepare_copy(volume: Path, name: str, source: str) -> None:
    """Prepare to copy the retained directory `source`. Raises `FailedError` if it is missing or does not fit."""
    folder = prepare(volume, name)
    database = volume / source / "member" / "snap" / "db"
    if not DIRECTORY_ID_PATTERN.fullmatch(source) or not database.is_file():
        raise FailedError(f"the data of before is gone: {source} is not on the volume", final=True)
    check_volume_space(volume, database.stat().st_size)
    write_identity(folder / "tls")
    commit_all(volume / source)


async def download_snapshot(volume: Path, name: str, max_revision: int | None) -> dict[str, Any]:
    """Download the snapshot to the volume and return its manifest. Raises `FailedError`.

    A backup above `max_revision` is not downloaded. The operator recomputes the revision bump from the returned
    manifest and replaces the pod.
    """
    folder = prepare(volume, name)
    store, backup = open_source(os.environ), os.environ[NAME_VARIABLE]
    manifest = await stored_manifest(store, backup)
    if manifest is not None:
        if max_revision is not None and manifest.revision > max_revision:
            return asdict(manifest)
        check_volume_space(volume, manifest.snapshot_bytes)
    return await fetch(store, backup, folder / "snapshot.db")


def finish(volume: Path, name: str) -> None:
    """Flush the staged directory to disk and move it to its final name.

    The snapshot is deleted first, so that its dirty pages are never written.
    """
    folder, target = volume / f"{name}{STAGING_SUFFIX}", volume / name
    (folder / "snapshot.db").unlink()
    for path in (folder / "data").rglob("*"):
        _sync(path)
    _sync(folder / "data")
    (folder / "data").rename(target)
    _sync(volume)
    _sync(volume.parent)  # `prepare` may have created the data root.
    shutil.rmtree(folder)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def main(arguments: Sequence[str]) -> int:
    """Return exit code 0 if the command succeeded."""
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.restore.stage", description=__doc__)
    parser.add_argument("command", choices=("prepare", "fetch", "finish"))
    parser.add_argument("volume", type=Path)
    parser.add_argument("name")
    parser.add_argument("--source", default="", help="the directory whose data is copied")
    parser.add_argument("--max-revision", type=int, help="do not download a backup with a higher revision")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    args = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        match args.command:
            case "fetch":
                return await download_snapshot(args.volume, args.name, args.max_revision)
            case "prepare" if args.source:
                prepare_copy(args.volume, args.name, args.source)
            case "prepare":
                prepare(args.volume, args.name)
            case _:
                finish(args.volume, args.name)
        return {}

    return run(work, result_path=args.result)


if __name__ == "__main__":
    exit_immediately(main(sys.argv[1:]))
