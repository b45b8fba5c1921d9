"""Fetch a backup: `python3 -m etcd_operator.agent.restore.fetch PATH`.

The store and the backup's name come by the environment, see `resources.store_access`. The snapshot stands under PATH,
decompressed, as `etcdctl snapshot save` writes it, once all of it was compared with the manifest; never a part of it.
It is for a program that reads it at once, and is not forced to the disk: after a crash of the node all begins anew.
The termination message holds the manifest (see `outcome`).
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
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, leave, run
from etcd_operator.agent.store.backends import Readable, open_store, write_all
from etcd_operator.agent.store.errors import plain_error
from etcd_operator.agent.store.reading import snapshot_of, stored_manifest
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.helper.protocol import NAME_VARIABLE, damaged

#: Of a node's disk, the share that a trial restore leaves free. With less the kubelet evicts pods, by its defaults
#: (imagefs.available<15%): this one, which does not count as a try and is begun anew on the next node, and others.
LEFT_FREE = 0.15


def check_node(folder: Path, snapshot: int) -> None:
    """Raise `FailedError` unless the node's disk has room for a snapshot and the database that is made of it."""
    disk = shutil.disk_usage(folder)
    needed = 2 * snapshot + int(LEFT_FREE * disk.total)
    if disk.free < needed:
        raise FailedError(
            f"the node's disk has {disk.free // 2**20} MiB left, and a trial restore needs {needed // 2**20} MiB,"
            f" {LEFT_FREE:.0%} of the disk included that stay free"
        )


async def fetch(store: Readable, name: str, path: Path) -> dict[str, Any]:
    """Put the snapshot of that backup under `path`; its manifest. Raises `FailedError`."""
    manifest = await stored_manifest(store, name)
    if manifest is None:
        raise FailedError(f"there is no backup {name} in the store", final=True)
    if manifest.failed:
        raise FailedError(f"backup {name} must not be restored: {manifest.failed}", final=True)
    partial = path.with_name(f".{path.name}.partial")
    try:
        with plain_error(str(path)), partial.open("wb", buffering=0) as file:
            async with contextlib.aclosing(snapshot_of(store, manifest)) as pieces:
                async for piece in pieces:
                    await asyncio.to_thread(write_all, file.fileno(), piece)
            partial.replace(path)
    except DamagedError as error:
        raise FailedError(f"{damaged(name)}: {error}; restore another one", final=True) from error
    finally:
        partial.unlink(missing_ok=True)
    return asdict(manifest)


def main(arguments: Sequence[str]) -> int:
    """Run the program, for a trial restore on a node's own disk; 0 when the snapshot is there.

    Beside it is a certificate for the etcd that will serve it.
    """
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.restore.fetch", description=__doc__)
    parser.add_argument("path", type=Path, metavar="PATH")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    told = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        store, name = open_store(os.environ), os.environ[NAME_VARIABLE]
        if manifest := await stored_manifest(store, name):
            check_node(told.path.parent, manifest.snapshot_bytes)
        write_identity(told.path.parent / "tls")
        return await fetch(store, name, told.path)

    return run(work, told_to=told.result)


if __name__ == "__main__":
    leave(main(sys.argv[1:]))
