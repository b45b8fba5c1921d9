"""Verify a test restore against its manifest: `python3 -m etcd_operator.agent.backup.compare CERTIFICATE`.

An etcd in the same pod serves the downloaded snapshot on the loopback address, with its original revisions.
CERTIFICATE is the directory with the certificate that both sides use (`agent.common.loopback`). A mismatch is recorded
in the manifest, which prevents restores of the backup.
"""

import argparse
import asyncio
import os
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

from etcd_operator.agent.backup.save import read_tls_identity
from etcd_operator.agent.common.outcome import TERMINATION_LOG, FailedError, exit_immediately, run
from etcd_operator.agent.store.backends import BackupStore, open_store
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.backup.metadata import BackupManifest, manifest_name
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.protocol import NAME_VARIABLE

RESTORED_ETCD_ADDRESS: Final = "127.0.0.1:2379"
#: Time limits for the restored etcd to start serving and to read all its keys.
STARTUP_TIMEOUT_SECONDS, READ_TIMEOUT_SECONDS = 300.0, 600.0


async def compare(
    store: BackupStore,
    name: str,
    client: EtcdClient,
    endpoint: Endpoint,
    *,
    timeout_seconds: float = STARTUP_TIMEOUT_SECONDS,
) -> dict[str, Any]:
    """Record the verification result in the stored manifest and return the manifest. Raises `FailedError`."""
    manifest = await stored_manifest(store, name)
    if manifest is None:
        raise FailedError(f"there is no backup {name} in the store any more", final=True)
    if manifest.failed:
        raise FailedError(manifest.failed, final=True)
    await _wait_until_serving(client, endpoint, timeout_seconds)
    try:
        mismatch = await _find_mismatch(manifest, client, endpoint)
    except EtcdError as error:
        raise FailedError(f"the restored etcd cannot be compared: {error}") from error
    updated_manifest = replace(manifest, failed=mismatch) if mismatch else replace(manifest, verified="Restore")
    try:
        await store.put(manifest_name(name), updated_manifest.to_json().encode())
    except StoreError as error:
        if mismatch:  # The backup must fail even if the store rejects the manifest update.
            raise FailedError(f"{mismatch}; the store does not take note of that: {error}", final=True) from error
        raise
    if mismatch:
        raise FailedError(mismatch, final=True)
    return asdict(updated_manifest)


async def _wait_until_serving(client: EtcdClient, endpoint: Endpoint, timeout_seconds: float) -> None:
    """Wait until the single-member etcd serves a linearizable read."""
    deadline = asyncio.get_running_loop().time() + timeout_seconds
    while True:
        try:
            await client.get(endpoint, b"\0")
            return
        except EtcdError as error:
            if asyncio.get_running_loop().time() > deadline:
                raise FailedError(f"the restored etcd does not serve: {error}") from error
        await asyncio.sleep(0.2)


async def _find_mismatch(manifest: BackupManifest, client: EtcdClient, endpoint: Endpoint) -> str:
    """Describe how the restored data differs from the manifest, or return "". Raises `EtcdError`."""
    keys, _ = await client.count(endpoint, revision=manifest.revision, timeout=READ_TIMEOUT_SECONDS)
    if keys != manifest.keys:
        return f"restored, it has {keys} keys at revision {manifest.revision}, and etcd had {manifest.keys}"
    if manifest.hash is None:
        return ""
    actual = await client.hash_kv(endpoint, manifest.hash.revision, timeout=READ_TIMEOUT_SECONDS)
    if actual.compact_revision != manifest.hash.compacted:
        return f"restored, it was compacted at {actual.compact_revision}, and etcd at {manifest.hash.compacted}"
    if actual.hash != manifest.hash.value:
        return (
            f"restored, its keys hash to {actual.hash} at revision {manifest.hash.revision}, not {manifest.hash.value}"
        )
    return ""


def main(arguments: Sequence[str]) -> int:
    """Return exit code 0 if the restored data matches."""
    parser = argparse.ArgumentParser(prog="etcd_operator.agent.backup.compare", description=__doc__)
    parser.add_argument("certificate", type=Path, metavar="CERTIFICATE")
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    args = parser.parse_args(arguments)

    async def work() -> dict[str, Any]:
        restored = Endpoint(address=RESTORED_ETCD_ADDRESS, tls=read_tls_identity(args.certificate))
        async with EtcdClient() as client:
            return await compare(open_store(os.environ), os.environ[NAME_VARIABLE], client, restored)

    return run(work, result_path=args.result)


if __name__ == "__main__":
    exit_immediately(main(sys.argv[1:]))
