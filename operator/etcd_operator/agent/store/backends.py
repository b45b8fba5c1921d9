"""Stores of backups as the programs in pods use them: object stores and folders, with one small interface.

What is written is visible only once it is whole. The store is told by the environment, see `resources.store_access`;
credentials stand there as well, by the names that the clouds' own tools know, and are read by the library.
Memory does not grow with what is written or read: parts of `PART` bytes, a few at a time.
"""

import asyncio
import json
import os
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from etcd_operator.agent.store.errors import StoreError, gist, plain_error
from etcd_operator.core.helper.protocol import STORE_VARIABLE

#: Bytes of a part that is written: S3 takes 10,000 parts of 5 MiB or more, so 60 GiB; etcd's database ends far below.
PART = 6 * 1024 * 1024
#: Bytes that one request reads.
READ = 4 * 1024 * 1024
#: Requests under way at once, beside the part that is being filled, or used.
AT_ONCE = 2
#: What is read as a whole must be smaller.
SMALL = 1024 * 1024

#: A slow line may take a while for one part; a store that is away is tried for a minute before the pod gives up.
_CLIENT: dict[str, Any] = {"connect_timeout": "10s", "timeout": "180s"}
_RETRY: dict[str, Any] = {
    "max_retries": 6,
    "retry_timeout": timedelta(seconds=60),
    "backoff": {"init_backoff": timedelta(milliseconds=200), "max_backoff": timedelta(seconds=15), "base": 2},
}


class Readable(Protocol):
    """Where backups can be read. Every method raises `StoreError`."""

    def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """The object's bytes in order."""
        ...

    async def get(self, name: str) -> bytes | None:
        """A small object, `None` where there is none."""
        ...


class BackupStore(Readable, Protocol):
    """Where backups lie. Every method raises `StoreError`."""

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Write an object of any size; it is there once this returns, and a former one of the name until then."""
        ...

    async def put(self, name: str, content: bytes) -> None:
        """Write a small object at once."""
        ...

    async def create(self, name: str, content: bytes) -> bool:
        """Write a small object unless there is one of the name; whether it was written."""
        ...

    async def delete(self, name: str) -> None:
        """Delete an object; one that is not there is no error."""
        ...


def open_store(environment: Mapping[str, str]) -> BackupStore:
    """The store that the environment tells. Raises `StoreError` for what cannot be used before somebody corrects it."""
    try:
        told = json.loads(environment[STORE_VARIABLE])
        if told["kind"] == "volume":
            return Folder(Path(told["folder"]))
        return Bucket(_library_store(told), told["prefix"])
    except (KeyError, ValueError, BaseError, OSError) as error:
        raise StoreError(f"the store cannot be used as it is told: {gist(error)}") from error


def _library_store(told: Mapping[str, Any]) -> Any:
    config, client = dict(told["config"]), dict(_CLIENT)
    if str(config.get("endpoint", "")).startswith("http://"):
        client["allow_http"] = True
    if "ca" in told:
        client["root_certificate"] = Path(told["ca"]).read_bytes()
    kinds: dict[str, Any] = {"s3": S3Store, "gcs": GCSStore, "azure": AzureStore}
    return kinds[told["kind"]](told["bucket"], config=config, client_options=client, retry_config=_RETRY)


class Bucket:
    """An object store; names are put together with the prefix here, as it need not end at a folder."""

    def __init__(self, store: Any, prefix: str) -> None:
        self._store = store
        self._prefix = prefix

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """A multipart upload: what was sent of one that ends early is never visible."""
        with plain_error(self._prefix + name):
            await obstore.put_async(
                self._store,
                self._prefix + name,
                content,
                use_multipart=True,
                chunk_size=PART,
                max_concurrency=AT_ONCE,
            )

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """Part by part, each a request that is repeated where it fails, the next ones ahead of who reads."""
        path = self._prefix + name
        with plain_error(path):
            size = (await obstore.head_async(self._store, path))["size"]
        starts = iter(range(0, size, READ))
        ahead: list[asyncio.Task[bytes]] = []
        try:
            while True:
                while len(ahead) < AT_ONCE and (start := next(starts, None)) is not None:
                    ahead.append(asyncio.create_task(self._range(path, start, min(start + READ, size))))
                if not ahead:
                    return
                yield await ahead.pop(0)
        finally:
            for task in ahead:
                task.cancel()

    async def _range(self, path: str, start: int, end: int) -> bytes:
        with plain_error(path):
            return bytes(await obstore.get_range_async(self._store, path, start=start, end=end))

    async def put(self, name: str, content: bytes) -> None:
        with plain_error(self._prefix + name):
            await obstore.put_async(self._store, self._prefix + name, content, use_multipart=False)

    async def create(self, name: str, content: bytes) -> bool:
        path = self._prefix + name
        try:
            with plain_error(path):
                await obstore.put_async(self._store, path, content, use_multipart=False, mode="create")
        except StoreError as error:
            if isinstance(error.__cause__, AlreadyExistsError):
                return False
            if "NotImplemented" not in str(error.__cause__):
                raise
            # Some servers know no conditions (If-None-Match): looking first is the best that they allow.
            if await self.get(name) is not None:
                return False
            await self.put(name, content)
        return True

    async def get(self, name: str) -> bytes | None:
        path = self._prefix + name
        try:
            with plain_error(path):
                found = await obstore.get_async(self._store, path)
                if found.meta["size"] > SMALL:
                    raise StoreError(f"{path} is too large for what it should be", final=True)
                return bytes(await found.bytes_async())
        except StoreError as error:
            if error.missing:
                return None
            raise

    async def delete(self, name: str) -> None:
        path = self._prefix + name
        try:
            with plain_error(path):
                await obstore.delete_async(self._store, path)
        except StoreError as error:
            if not error.missing:  # S3 answers that all is well, Google and Azure that there is none
                raise


class Folder:
    """A folder on a volume; files come in by being renamed, once they are on the disk."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        path, partial = self._folder / name, self._folder / f".{name}.partial"
        try:
            with plain_error(str(path)):
                self._folder.mkdir(parents=True, exist_ok=True)
                with partial.open("wb", buffering=0) as file:
                    async for chunk in content:
                        await asyncio.to_thread(write_all, file.fileno(), chunk)
                    await asyncio.to_thread(os.fsync, file.fileno())
                partial.replace(path)
                _sync_folder(self._folder)
        finally:
            partial.unlink(missing_ok=True)

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        with plain_error(str(self._folder / name)), (self._folder / name).open("rb", buffering=0) as file:
            while chunk := await asyncio.to_thread(file.read, READ):
                yield chunk

    async def put(self, name: str, content: bytes) -> None:
        async def once() -> AsyncIterator[bytes]:
            yield content

        await self.write(name, once())

    async def create(self, name: str, content: bytes) -> bool:
        with plain_error(str(self._folder / name)):
            if (self._folder / name).exists():
                return False
        await self.put(name, content)
        return True

    async def get(self, name: str) -> bytes | None:
        path = self._folder / name
        with plain_error(str(path)):
            if not path.exists():
                return None
            if path.stat().st_size > SMALL:
                raise StoreError(f"{path} is too large for what it should be", final=True)
            return path.read_bytes()

    async def delete(self, name: str) -> None:
        with plain_error(str(self._folder / name)):
            (self._folder / name).unlink(missing_ok=True)


def write_all(descriptor: int, chunk: bytes) -> None:
    """All of it, however little the system takes at once. Raises `OSError`."""
    rest = memoryview(chunk)
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def _sync_folder(folder: Path) -> None:
    """So that the new name outlives a power cut."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
