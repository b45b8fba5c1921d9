"""Import a snapshot that another tool wrote. Unlike the operator's backups, it has no manifest (metadata file).

The file is downloaded before it is unpacked, because a zip archive is read from its end. Its digest is therefore
verified before it is decompressed. The download is deleted before etcdutl runs, so it needs no additional space.
"""

import asyncio
import contextlib
import hashlib
import shutil
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.restore.space import check_quota, check_volume_space
from etcd_operator.agent.store.errors import translate_store_errors
from etcd_operator.agent.store.interface import Readable
from etcd_operator.core.helper.protocol import ErrorCode, ImportOptions
from etcd_operator.core.snapshot.bbolt import HEADER_BYTES, parse_header
from etcd_operator.core.snapshot.database import read_contents, read_settings
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.snapshot.formats import detect_format, unpack_database
from etcd_operator.core.snapshot.space import required_bytes

#: Messages ask for a new EtcdRestore, because `spec.from` of the existing one is immutable.
_WHERE = "in a new EtcdRestore or, for a new cluster, in spec.bootstrap.from of the EtcdCluster"
_OPT_IN = f" To accept the copy, set snapshot.path and snapshot.allowMissingChecksum: true {_WHERE}."


async def import_snapshot(
    store: Readable, name: str, path: Path, options: ImportOptions, quota_bytes: int, progress: Progress | None = None
) -> dict[str, Any]:
    """Write the database in the stored file `name` to `path`. Return the fields of a manifest that a restore needs.

    Raises:
        ObjectNotFoundError: The file does not exist.
        AgentError: The file cannot be read or restored, or its data does not fit.
    """
    download = path.with_name("download")
    try:
        with translate_store_errors("write", str(path)):
            sha256 = await _download(store, name, download, progress or Progress())
            if options.sha256 and options.sha256.lower() != sha256:
                raise InvalidSnapshotError(
                    ErrorCode.DIGEST_MISMATCH,
                    f"The file has the SHA-256 digest {sha256}, not {options.sha256}. Upload it again, or set "
                    f"snapshot.sha256 to the digest of the stored file {_WHERE}.",
                )
            await asyncio.to_thread(_unpack, download, path, options)
            return await asyncio.to_thread(_describe, path, quota_bytes) | {"snapshot_sha256": sha256}
    except InvalidSnapshotError as error:
        remedy = _OPT_IN if error.code is ErrorCode.CHECKSUM_MISSING else ""
        raise AgentError(error.code, f"Cannot import {name}. {error}{remedy}", retryable=False) from error
    finally:
        download.unlink(missing_ok=True)


async def _download(store: Readable, name: str, path: Path, progress: Progress) -> str:
    """Download the file and return its SHA-256. Stop early if the file is not a snapshot or is too large.

    The progress has a measure only for an uncompressed file, whose header gives its size.
    """
    sha256, size, head = hashlib.sha256(), 0, b""
    progress.begin("Downloading")
    with path.open("wb") as file:
        async with contextlib.aclosing(store.read(name)) as parts:
            async for part in parts:
                if len(head) < HEADER_BYTES:
                    head += part[: HEADER_BYTES - len(head)]
                if len(head) == HEADER_BYTES:
                    database_bytes = parse_header(head).size_bytes if detect_format(head) == "raw" else 0
                    _check_space(path.parent, max(database_bytes, size + len(part)), size)
                    progress.update(size, database_bytes)
                await asyncio.to_thread(sha256.update, part)
                size += await asyncio.to_thread(file.write, part)
    return sha256.hexdigest()


def _unpack(download: Path, path: Path, options: ImportOptions) -> None:
    with download.open("rb") as source, path.open("wb") as file:
        chunks = unpack_database(source, allow_missing_checksum=options.allow_missing_checksum)
        with contextlib.closing(chunks):
            first = next(chunks)
            _check_space(path.parent, parse_header(first).size_bytes, download.stat().st_size)
            file.write(first)
            file.writelines(chunks)


def _check_space(folder: Path, snapshot_bytes: int, downloaded_bytes: int) -> None:
    """Fail permanently if even the empty volume would be too small, because each attempt repeats the download."""
    try:
        check_volume_space(folder, snapshot_bytes, downloaded_bytes=downloaded_bytes)
    except AgentError as error:
        error.retryable = required_bytes(snapshot_bytes) <= shutil.disk_usage(folder).total
        raise


def _describe(path: Path, quota_bytes: int) -> dict[str, Any]:
    with path.open("rb") as file:
        settings = read_settings(file)
        contents = read_contents(file)
    check_quota(contents.size_bytes, contents.current_bytes, quota_bytes)
    return {
        "revision": contents.stored_revision,
        "latest_revision": max(contents.stored_revision, settings.compacted_revision, 1),  # An empty etcd is at 1.
        "keys": contents.keys,
        "etcd_version": settings.version,
        "auth_enabled": settings.is_auth_enabled,
    }
