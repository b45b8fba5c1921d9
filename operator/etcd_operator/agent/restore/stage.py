"""Make a directory for a restored etcd on a member's volume: `python3 -m etcd_operator.agent.restore.stage COMMAND VOLUME NAME`.

It runs beside a member that serves from another directory of the volume. All is made in `NAME.filling`, and gets the
name NAME when it is whole. What an earlier try left is deleted first.

prepare: make room, also for a copy of what another directory of the volume has, let nothing go of that
(`agent.commit`), and have a certificate for the etcd that serves it (`agent.loopback`). fetch: make room and bring a
backup's snapshot there; the environment tells which, see `resources.store_access`. finish: name the directory that
etcdutl has made.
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
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, leave, run
from etcd_operator.agent.datadir.clean import DIRECTORY, FILLING, refuse_data_in_use
from etcd_operator.agent.datadir.commit import commit_all
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.restore.relay import open_source
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.core.helper.protocol import NAME_VARIABLE

#: What is left free beside the snapshot and the database that is made of it: etcd sets aside two log files of 64 MB at
#: its start, and the member that serves from the volume must not run out of room.
RESERVE = 256 * 1024 * 1024


def prepare(volume: Path, name: str) -> Path:
    """The empty folder in which all is made; raises `FailedError` where an etcd runs on what would have to go."""
    if not DIRECTORY.fullmatch(name):
        raise FailedError(f"{name!r} is no directory of a member", final=True)
    folder = volume / f"{name}{FILLING}"
    for left in (volume / name, folder):
        if refused := refuse_data_in_use(left):
            raise FailedError(refused, final=True)
        shutil.rmtree(left, ignore_errors=True)
    folder.mkdir(mode=0o700, parents=True)
    return folder


def check_room(volume: Path, snapshot: int) -> None:
    """Raise `FailedError` unless the snapshot and its database fit beside what is there."""
    room = shutil.disk_usage(volume).free
    needed = 2 * snapshot + RESERVE
    if room < needed:
        raise FailedError(
            f"the volume has {room // 2**20} MiB left, and {needed // 2**20} MiB are needed beside the present data: "
            "set a larger spec.storage.size"
        )


def prepare_copy(volume: Path, name: str, source: str) -> None:
    """The empty folder for what a kept directory has; raises `FailedError` where that is gone or would not fit."""
    folder = prepare(volume, name)
    database = volume / source / "member" / "snap" / "db"
    if not DIRECTORY.fullmatch(source) or not database.is_file():
        raise FailedError(f"the data of before is gone: {source} is not on the volume", final=True)
    check_room(volume, database.stat().st_size)
    write_identity(folder / "tls")
    commit_all(volume / source)


async def bring(volume: Path, name: str, max_revision: int | None) -> dict[str, Any]:
    """Bring the snapshot to the volume; what its manifest says. Raises `FailedError`.

    A backup above `max_revision` is not downloaded. The operator recomputes the revision bump from the returned
    manifest and replaces the pod.
    """
    folder = prepare(volume, name)
    store, backup = open_source(os.environ), os.environ[NAME_VARIABLE]
    manifest = await stored_manifest(store, backup)
    if manifest is not None:
        if max_revision is not None and manifest.revision > max_revision:
            return asdict(manifest)
        check_room(volume, manifest.snapshot_bytes)
    return await fetch(store, backup, folder / "snapshot.db")


def finish(volume: Path, name: str) -> None:
    """Give the directory its name, once all of it is on the disk.

    The snapshot goes first, as what of it is not on the disk yet then never has to get there.
    """
    folder, whole = volume / f"{name}{FILLING}", volume / name
    (folder / "snapshot.db").unlink()
    for each in (folder / "data").rglob("*"):
        _sync(each)
    _sync(folder / "data")
    (folder / "data").rename(whole)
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
    """Run the program; 0 when it is done."""
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.restore.stage", description=__doc__)
    parser.add_argument("command", choices=("prepare", "fetch", "finish"))
    parser.add_argument("volume", type=Path)
    parser.add_argument("name")
    parser.add_argument("--source", default="", help="the directory whose data is copied")
    parser.add_argument("--max-revision", type=int, help="do not download a backup with a higher revision")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    told = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        match told.command:
            case "fetch":
                return await bring(told.volume, told.name, told.max_revision)
            case "prepare" if told.source:
                prepare_copy(told.volume, told.name, told.source)
            case "prepare":
                prepare(told.volume, told.name)
            case _:
                finish(told.volume, told.name)
        return {}

    return run(work, told_to=told.result)


if __name__ == "__main__":
    leave(main(sys.argv[1:]))
