"""Download a backup: `python3 -m etcd_operator.agent.restore.fetch PATH`.

Environment variables name the store and the backup (see `core.backup.store_access`). The snapshot appears at PATH in
the format of `etcdctl snapshot save`, only after it is verified against the manifest. It is not fsynced, because it is
used immediately and the work restarts after a node crash. The termination message contains the manifest.
"""

import argparse
import asyncio
import contextlib
import os
import shutil
import sys
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, exit_immediately, run
from etcd_operator.agent.store.backends import Readable, open_store, write_all
from etcd_operator.agent.store.errors import translate_store_errors
from etcd_operator.agent.store.reading import read_stored_snapshot, stored_manifest
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.helper.protocol import NAME_VARIABLE, damaged_message_prefix

#: Share of the node's disk that a test restore leaves free. By default, the kubelet evicts pods below it
#: (imagefs.available<15%). An eviction does not count as an attempt, so this pod would repeat it on the next node.
MIN_FREE_DISK_FRACTION = 0.15


def check_node_space(folder: Path, snapshot_bytes: int) -> None:
    """Raise `FailedError` unless the node's disk can hold the snapshot and the restored database."""
    disk = shutil.disk_usage(folder)
    needed = 2 * snapshot_bytes + int(MIN_FREE_DISK_FRACTION * disk.total)
    if disk.free < needed:
        raise FailedError(
            f"the node's disk has {disk.free // 2**20} MiB left, and a trial restore needs {needed // 2**20} MiB,"
            f" {MIN_FREE_DISK_FRACTION:.0%} of the disk included that stay free"
        )


async def fetch(store: Readable, name: str, path: Path) -> dict[str, Any]:
    """Download and verify the snapshot, write it to `path`, and return its manifest. Raises `FailedError`."""
    manifest = await stored_manifest(store, name)
    if manifest is None:
        raise FailedError(f"there is no backup {name} in the store", final=True)
    if manifest.failed:
        raise FailedError(f"backup {name} must not be restored: {manifest.failed}", final=True)
    partial = path.with_name(f".{path.name}.partial")
    try:
        with translate_store_errors(str(path)), partial.open("wb", buffering=0) as file:
            async with contextlib.aclosing(read_stored_snapshot(store, manifest)) as chunks:
                async for chunk in chunks:
                    await asyncio.to_thread(write_all, file.fileno(), chunk)
            partial.replace(path)
    except DamagedError as error:
        raise FailedError(f"{damaged_message_prefix(name)}: {error}; restore another one", final=True) from error
    finally:
        partial.unlink(missing_ok=True)
    return asdict(manifest)


def main(arguments: Sequence[str]) -> int:
    """Write the snapshot and a loopback certificate to the node's disk for a test restore. Return the exit code."""
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.restore.fetch", description=__doc__)
    parser.add_argument("path", type=Path, metavar="PATH")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    args = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        store, name = open_store(os.environ), os.environ[NAME_VARIABLE]
        if manifest := await stored_manifest(store, name):
            check_node_space(args.path.parent, manifest.snapshot_bytes)
        write_identity(args.path.parent / "tls")
        return await fetch(store, name, args.path)

    return run(work, result_path=args.result)


if __name__ == "__main__":
    exit_immediately(main(sys.argv[1:]))
