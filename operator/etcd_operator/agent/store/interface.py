"""The interface of backup stores in object storage and on volumes. An object is visible only when it is complete.

The name of an object can start with one subdirectory, as in "folder/name".
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple, Protocol

READ_CHUNK_BYTES = 4 * 1024 * 1024
SCAN_PAGE_NAMES = 1000
#: Size limit for objects that `get` reads into memory.
MAX_SMALL_OBJECT_BYTES = 1024 * 1024

#: Receives the last name of a page, and returns a name up to which the listing may omit the objects, or None.
Skip = Callable[[str], str | None]


class FileInfo(NamedTuple):
    modified_at: datetime
    size_bytes: int


class Readable(Protocol):
    """Read access to backups. Every method can raise `StoreError`."""

    def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """Yield the object's content in order."""
        ...

    async def get(self, name: str) -> bytes | None:
        """Return a small object, or None if it does not exist."""
        ...


class SegmentStore(Readable, Protocol):
    """Read access to backups and segments. Every method can raise `StoreError`."""

    async def folders(self) -> Sequence[str]:
        """Return the names of the subdirectories."""
        ...

    def scan(self, folder: str, skip: Skip | None = None) -> AsyncGenerator[Mapping[str, int], None]:
        """Yield the sizes of the objects in a subdirectory by their names in it. Memory holds one page at a time.

        Only a store that lists in the order of the names, and can start after any name, calls `skip`.
        """
        ...

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        """Return the bytes from `start` up to `end` with one request. They are fewer if the object is shorter."""
        ...


class ReadOnlyStore(SegmentStore, Protocol):
    """Read access to a whole store. Every method can raise `StoreError`."""

    async def list(self) -> dict[str, FileInfo]:
        """Return the objects by name. Objects in subdirectories are omitted."""
        ...


class BackupStore(ReadOnlyStore, Protocol):
    """Read and write access to backups. Every method can raise `StoreError`."""

    async def put(self, name: str, content: bytes) -> None:
        """Write a small object."""
        ...

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Write an object of any size. It atomically replaces an existing object.

        Raises:
            ChecksumRejectedError: The content was consumed. Another call with new content may succeed.
        """
        ...

    async def create(self, name: str, content: bytes) -> bool:
        """Write a small object unless it exists. Return whether it was written."""
        ...

    async def delete(self, *names: str) -> bool:
        """Delete the objects that exist, in order. Return False if S3 is known to keep them as earlier versions.

        Raises:
            ObjectLockedError: The store protects an object. If S3 reports the lock in advance, nothing was deleted.
        """
        ...

    async def locked_until(self, name: str) -> datetime | None:
        """Return the end of an object's retention period, or None if it has none or the store does not report it."""
        ...
