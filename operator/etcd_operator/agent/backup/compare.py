"""Compare a restored etcd with its backup's manifest: `python3 -m etcd_operator.agent.backup.compare CERTIFICATE`.

That etcd runs beside this program, on the loopback, from the very bytes that the store gave back, and its revisions
are those of the etcd that was saved. CERTIFICATE is the folder with the one that both use (`agent.loopback`). What
differs is written into the manifest: no restore takes such a backup.
"""

import argparse
import asyncio
import os
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

from etcd_operator.agent.backup.save import identity
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, leave, run
from etcd_operator.agent.store.backends import BackupStore, open_store
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.backup.metadata import BackupManifest, manifest_name
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.protocol import NAME_VARIABLE

RESTORED: Final = "127.0.0.1:2379"
#: Seconds for the restored etcd to serve, and for it to read all of its keys.
PATIENCE, READING = 300.0, 600.0


async def compare(
    store: BackupStore, name: str, client: EtcdClient, endpoint: Endpoint, *, patience: float = PATIENCE
) -> dict[str, Any]:
    """The manifest, which says from now on that it was restored, or that it must not be. Raises `FailedError`."""
    manifest = await stored_manifest(store, name)
    if manifest is None:
        raise FailedError(f"there is no backup {name} in the store any more", final=True)
    if manifest.failed:
        raise FailedError(manifest.failed, final=True)
    await _serves(client, endpoint, patience)
    try:
        failed = await _difference(manifest, client, endpoint)
    except EtcdError as error:
        raise FailedError(f"the restored etcd cannot be compared: {error}") from error
    judged = replace(manifest, failed=failed) if failed else replace(manifest, verified="Restore")
    try:
        await store.put(manifest_name(name), judged.to_json().encode())
    except StoreError as error:
        if failed:  # it must not count as good because the store does not let it be marked
            raise FailedError(f"{failed}; the store does not take note of that: {error}", final=True) from error
        raise
    if failed:
        raise FailedError(failed, final=True)
    return asdict(judged)


async def _serves(client: EtcdClient, endpoint: Endpoint, patience: float) -> None:
    """Wait until the etcd answers through a quorum, which it is alone."""
    deadline = asyncio.get_running_loop().time() + patience
    while True:
        try:
            await client.get(endpoint, b"\0")
            return
        except EtcdError as error:
            if asyncio.get_running_loop().time() > deadline:
                raise FailedError(f"the restored etcd does not serve: {error}") from error
        await asyncio.sleep(0.2)


async def _difference(manifest: BackupManifest, client: EtcdClient, endpoint: Endpoint) -> str:
    """What is not as it was when the snapshot was taken; empty when all is. Raises `EtcdError`."""
    keys, _ = await client.count(endpoint, revision=manifest.revision, timeout=READING)
    if keys != manifest.keys:
        return f"restored, it has {keys} keys at revision {manifest.revision}, and etcd had {manifest.keys}"
    if manifest.hash is None:
        return ""
    found = await client.hash_kv(endpoint, manifest.hash.revision, timeout=READING)
    if found.compact_revision != manifest.hash.compacted:
        return f"restored, it was compacted at {found.compact_revision}, and etcd at {manifest.hash.compacted}"
    if found.hash != manifest.hash.value:
        return (
            f"restored, its keys hash to {found.hash} at revision {manifest.hash.revision}, not {manifest.hash.value}"
        )
    return ""


def main(arguments: Sequence[str]) -> int:
    """Run the program; 0 when nothing differs."""
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.backup.compare", description=__doc__)
    parser.add_argument("certificate", type=Path, metavar="CERTIFICATE")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    told = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        restored = Endpoint(address=RESTORED, tls=identity(told.certificate))
        async with EtcdClient() as client:
            return await compare(open_store(os.environ), os.environ[NAME_VARIABLE], client, restored)

    return run(work, told_to=told.result)


if __name__ == "__main__":
    leave(main(sys.argv[1:]))
