"""A backup store on a volume."""

import asyncio
import errno
import os
import secrets
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

from etcd_operator.agent.common.disk import sync_path
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, translate_store_errors
from etcd_operator.agent.store.interface import (
    MAX_SMALL_OBJECT_BYTES,
    READ_CHUNK_BYTES,
    SCAN_PAGE_NAMES,
    FileInfo,
    Skip,
)

#: What link(2) returns on a file system without hard links. Some network file systems report a permission error.
_NO_HARD_LINK_ERRORS = (errno.EPERM, errno.EACCES, errno.EOPNOTSUPP, errno.ENOSYS, errno.EXDEV)


class Folder:
    """A directory on a volume. Each file is fsynced under a temporary name and then renamed."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        path = self._folder / name
        partial = path.with_name(f".{path.name}.partial")
        try:
            with translate_store_errors("write", str(path)):
                path.parent.mkdir(parents=True, exist_ok=True)
                with partial.open("wb") as file:
                    async for chunk in content:
                        await asyncio.to_thread(file.write, chunk)
                    file.flush()
                    await asyncio.to_thread(os.fsync, file.fileno())
                partial.replace(path)
                sync_path(path.parent)
        finally:
            with suppress(OSError):  # On a read-only volume, a failed unlink would hide the error of the write.
                partial.unlink()

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        path = self._folder / name
        with translate_store_errors("read", str(path)):
            _check_regular(path)
            with path.open("rb", buffering=0) as file:
                while chunk := await asyncio.to_thread(file.read, READ_CHUNK_BYTES):
                    yield chunk

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        path = self._folder / name
        with translate_store_errors("read", str(path)):
            return await asyncio.to_thread(_read_range, path, start, end)

    async def put(self, name: str, content: bytes) -> None:
        async def single_chunk() -> AsyncIterator[bytes]:
            yield content

        await self.write(name, single_chunk())

    async def create(self, name: str, content: bytes) -> bool:
        """Write under a unique name and then link, so that only one of several concurrent pods succeeds."""
        staged_name = f".{name}.{secrets.token_hex(4)}"
        try:
            await self.put(staged_name, content)
            with translate_store_errors("write", str(self._folder / name)):
                is_created = _link_unless_exists(self._folder / staged_name, self._folder / name)
                sync_path(self._folder)
                return is_created
        finally:
            with suppress(OSError):
                (self._folder / staged_name).unlink()

    async def get(self, name: str) -> bytes | None:
        path = self._folder / name
        with translate_store_errors("read", str(path)):
            try:
                size = path.stat().st_size  # Since Python 3.14, `exists` also returns False without permission.
            except (FileNotFoundError, NotADirectoryError):
                return None
            if size > MAX_SMALL_OBJECT_BYTES:
                raise StoreError(f"The file {path} is too large to be a backup manifest.", retryable=False)
            return path.read_bytes()

    async def delete(self, *names: str) -> bool:
        for name in names:
            with translate_store_errors("delete", str(self._folder / name)):
                (self._folder / name).unlink(missing_ok=True)
        return True

    async def locked_until(self, name: str) -> datetime | None:
        return None

    async def scan(self, folder: str, skip: Skip | None = None) -> AsyncGenerator[Mapping[str, int], None]:
        path = self._folder / folder
        with suppress(ObjectNotFoundError), translate_store_errors("list", str(path)), os.scandir(path) as entries:
            while page := _read_sizes(islice(entries, SCAN_PAGE_NAMES)):
                yield page

    async def folders(self) -> Sequence[str]:
        with suppress(ObjectNotFoundError), translate_store_errors("list", str(self._folder)):
            return [path.name for path in self._folder.iterdir() if path.is_dir()]
        return []

    async def list(self) -> dict[str, FileInfo]:
        files = {}
        with suppress(ObjectNotFoundError), translate_store_errors("list", str(self._folder)):
            for path in self._folder.iterdir():
                with suppress(FileNotFoundError):  # Retention deleted the file in the meantime.
                    if stat.S_ISREG((status := path.stat()).st_mode):
                        files[path.name] = FileInfo(datetime.fromtimestamp(status.st_mtime, UTC), status.st_size)
        return files


def _check_regular(path: Path) -> None:
    if not stat.S_ISREG(path.stat().st_mode):
        raise FileNotFoundError  # As in a bucket, a directory is not an object.


def _read_range(path: Path, start: int, end: int) -> bytes:
    _check_regular(path)
    with path.open("rb") as file:
        file.seek(start)
        return file.read(end - start)


def _read_sizes(entries: Iterable[os.DirEntry[str]]) -> dict[str, int]:
    """A file that was just deleted, or is a broken link, is listed too. Reading it reports the cause."""
    sizes = {}
    for entry in entries:
        sizes[entry.name] = 0
        with suppress(OSError):
            sizes[entry.name] = entry.stat().st_size
    return sizes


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
