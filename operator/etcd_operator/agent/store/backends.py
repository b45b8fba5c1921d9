"""One interface for backup stores in object storage and on volumes.

An object becomes visible only when it is complete. Environment variables configure the store (see
`core.backup.store_access`), and obstore reads credentials from each cloud's standard variables. Memory use is constant,
because only a few parts are in flight at a time.
"""

import asyncio
import errno
import json
import os
import secrets
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from etcd_operator.agent.common.disk import sync_path
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, summarize_error, translate_store_errors
from etcd_operator.core.helper.protocol import STORE_VARIABLE

#: S3 allows 10,000 parts of at least 5 MiB. That gives about 60 GiB, far more than an etcd database.
UPLOAD_PART_BYTES = 6 * 1024 * 1024
READ_CHUNK_BYTES = 4 * 1024 * 1024
#: Memory holds one part for each request, plus the part that is being produced or consumed.
MAX_CONCURRENT_REQUESTS = 2
#: Size limit for objects that `get` reads into memory.
MAX_SMALL_OBJECT_BYTES = 1024 * 1024
#: What link(2) returns on a file system without hard links. Some network file systems report a permission error.
_NO_HARD_LINK_ERRORS = (errno.EPERM, errno.EACCES, errno.EOPNOTSUPP, errno.ENOSYS, errno.EXDEV)

#: The timeout allows for one part on a slow link. An unavailable store is retried for up to a minute.
_CLIENT_OPTIONS: dict[str, Any] = {"connect_timeout": "10s", "timeout": "180s"}
_RETRY_CONFIG: dict[str, Any] = {
    "max_retries": 6,
    "retry_timeout": timedelta(seconds=60),
    "backoff": {"init_backoff": timedelta(milliseconds=200), "max_backoff": timedelta(seconds=15), "base": 2},
}


class Readable(Protocol):
    """Read access to backups. Every method can raise `StoreError`."""

    def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """Yield the object's content in order."""
        ...

    async def get(self, name: str) -> bytes | None:
        """Return a small object, or None if it does not exist."""
        ...


class BackupStore(Readable, Protocol):
    """Read and write access to backups. Every method can raise `StoreError`."""

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Write an object of any size. It atomically replaces an existing object."""
        ...

    async def put(self, name: str, content: bytes) -> None:
        """Write a small object."""
        ...

    async def create(self, name: str, content: bytes) -> bool:
        """Write a small object unless it exists. Return whether it was written."""
        ...

    async def delete(self, name: str) -> None:
        """Delete an object if it exists."""
        ...


def open_store(environment: Mapping[str, str]) -> BackupStore:
    """Open the store that the environment configures. Raises `StoreError` if the configuration is invalid."""
    try:
        settings = json.loads(environment[STORE_VARIABLE])
        if settings["kind"] == "volume":
            return Folder(Path(settings["folder"]))
        return Bucket(_create_obstore(settings), settings["prefix"])
    except (KeyError, ValueError, BaseError, OSError) as error:
        raise StoreError(f"The store settings are invalid: {summarize_error(error)}.") from error


def _create_obstore(settings: Mapping[str, Any]) -> Any:
    config, client = dict(settings["config"]), dict(_CLIENT_OPTIONS)
    if str(config.get("endpoint", "")).startswith("http://"):
        client["allow_http"] = True
    if "ca" in settings:
        client["root_certificate"] = Path(settings["ca"]).read_bytes()
    kinds: dict[str, Any] = {"s3": S3Store, "gcs": GCSStore, "azure": AzureStore}
    return kinds[settings["kind"]](settings["bucket"], config=config, client_options=client, retry_config=_RETRY_CONFIG)


class Bucket:
    """An object store. This class prepends the prefix itself, because the prefix need not end with a slash."""

    def __init__(self, store: Any, prefix: str) -> None:
        self._store = store
        self._prefix = prefix

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Use a multipart upload, which stays invisible if it is interrupted."""
        with translate_store_errors(self._prefix + name):
            await obstore.put_async(
                self._store,
                self._prefix + name,
                content,
                use_multipart=True,
                chunk_size=UPLOAD_PART_BYTES,
                max_concurrency=MAX_CONCURRENT_REQUESTS,
            )

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """Read ahead with range requests, each of which is retried separately."""
        path = self._prefix + name
        with translate_store_errors(path):
            # Get the size with GET, because a response to HEAD has no body that explains an error.
            size = (await obstore.get_async(self._store, path)).meta["size"]
        pending: list[asyncio.Task[bytes]] = []
        try:
            for start in range(0, size, READ_CHUNK_BYTES):
                pending.append(asyncio.create_task(self._read_range(path, start, min(start + READ_CHUNK_BYTES, size))))
                if len(pending) == MAX_CONCURRENT_REQUESTS:
                    yield await pending.pop(0)
            while pending:
                yield await pending.pop(0)
        finally:
            for task in pending:
                task.cancel()

    async def _read_range(self, path: str, start: int, end: int) -> bytes:
        with translate_store_errors(path):
            return bytes(await obstore.get_range_async(self._store, path, start=start, end=end))

    async def put(self, name: str, content: bytes) -> None:
        with translate_store_errors(self._prefix + name):
            await obstore.put_async(self._store, self._prefix + name, content, use_multipart=False)

    async def create(self, name: str, content: bytes) -> bool:
        path = self._prefix + name
        try:
            with translate_store_errors(path):
                await obstore.put_async(self._store, path, content, use_multipart=False, mode="create")
        except StoreError as error:
            if isinstance(error.__cause__, AlreadyExistsError):
                return False
            if "NotImplemented" not in str(error.__cause__):
                raise
            # Some servers do not support If-None-Match. Fall back to a non-atomic check.
            if await self.get(name) is not None:
                return False
            await self.put(name, content)
        return True

    async def get(self, name: str) -> bytes | None:
        path = self._prefix + name
        with suppress(ObjectNotFoundError), translate_store_errors(path):
            response = await obstore.get_async(self._store, path)
            if response.meta["size"] > MAX_SMALL_OBJECT_BYTES:
                raise StoreError(f"The file {path} is too large to be a backup manifest.", retryable=False)
            return bytes(await response.bytes_async())
        return None

    async def delete(self, name: str) -> None:
        # For a missing object, S3 reports success, but GCS and Azure report an error.
        with suppress(ObjectNotFoundError), translate_store_errors(self._prefix + name):
            await obstore.delete_async(self._store, self._prefix + name)


class Folder:
    """A directory on a volume. Each file is fsynced under a temporary name and then renamed."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        path, partial = self._folder / name, self._folder / f".{name}.partial"
        try:
            with translate_store_errors(str(path)):
                self._folder.mkdir(parents=True, exist_ok=True)
                with partial.open("wb") as file:
                    async for chunk in content:
                        await asyncio.to_thread(file.write, chunk)
                    file.flush()
                    await asyncio.to_thread(os.fsync, file.fileno())
                partial.replace(path)
                sync_path(self._folder)
        finally:
            with suppress(OSError):  # On a read-only volume, a failed unlink would hide the error of the write.
                partial.unlink()

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        path = self._folder / name
        with translate_store_errors(str(path)):
            if not stat.S_ISREG(path.stat().st_mode):
                raise FileNotFoundError  # As in a bucket, a directory is not an object.
            with path.open("rb", buffering=0) as file:
                while chunk := await asyncio.to_thread(file.read, READ_CHUNK_BYTES):
                    yield chunk

    async def put(self, name: str, content: bytes) -> None:
        async def single_chunk() -> AsyncIterator[bytes]:
            yield content

        await self.write(name, single_chunk())

    async def create(self, name: str, content: bytes) -> bool:
        """Write under a unique name and then link, so that only one of several concurrent pods succeeds."""
        staged_name = f".{name}.{secrets.token_hex(4)}"
        try:
            await self.put(staged_name, content)
            with translate_store_errors(str(self._folder / name)):
                is_created = _link_unless_exists(self._folder / staged_name, self._folder / name)
                sync_path(self._folder)
                return is_created
        finally:
            with suppress(OSError):
                (self._folder / staged_name).unlink()

    async def get(self, name: str) -> bytes | None:
        path = self._folder / name
        with translate_store_errors(str(path)):
            try:
                size = path.stat().st_size  # Since Python 3.14, `exists` also returns False without permission.
            except (FileNotFoundError, NotADirectoryError):
                return None
            if size > MAX_SMALL_OBJECT_BYTES:
                raise StoreError(f"The file {path} is too large to be a backup manifest.", retryable=False)
            return path.read_bytes()

    async def delete(self, name: str) -> None:
        with translate_store_errors(str(self._folder / name)):
            (self._folder / name).unlink(missing_ok=True)


def _link_unless_exists(source: Path, destination: Path) -> bool:
    """Give `source` the name `destination` unless that exists. Return whether it did."""
    try:
        os.link(source, destination)
    except FileExistsError:
        return False
    except OSError as error:
        if error.errno not in _NO_HARD_LINK_ERRORS:
            raise
        # Some volumes, such as SMB shares, have no hard links. Fall back to a non-atomic check.
        if destination.exists():
            return False
        source.replace(destination)
    return True
