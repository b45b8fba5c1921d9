"""Keeps a recorder's segments until they are uploaded: in memory, and during a backlog also on the node's disk.

The files are as they will be stored, so those of an encrypted schedule are encrypted. They outlast a restart of the
container. Only threads use the disk, and nothing waits for it while memory has room.
"""

import asyncio
import errno
import math
import os
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Self, TypeVar

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.fetch import check_node_space
from etcd_operator.agent.store.checksums import checksum_of
from etcd_operator.core.store.continuous import BUFFER_PATH, MAX_BUFFER_BYTES, STORAGE_LIMIT_VARIABLE
from etcd_operator.core.store.segments import Segment

#: The buffer is full while memory has more than this. Above half of it, segments move to the disk at once.
MAX_MEMORY_BYTES: Final = 16 * 2**20
#: Each has about a kilobyte of memory. At the default interval, they cover more than two days.
MAX_PENDING_SEGMENTS: Final = 20_000
#: A segment that has waited this long for its upload is copied to the disk.
SPILL_SECONDS: Final = 2.0
SLOW_DISK_SECONDS: Final = 10.0
#: The kubelet counts whole blocks.
_BLOCK_BYTES: Final = 4096
#: For what other pods write during a backlog. A share of the disk would be too much: images may fill 80% to 85% of it.
_MARGIN_BYTES: Final = 1536 * 2**20
#: By default, the kubelet evicts pods below 5%.
_MIN_FREE_INODE_FRACTION: Final = 0.07

T = TypeVar("T")


class SegmentBuffer:
    """A segment is *pending* until it is uploaded.

    Args:
        folder: An existing directory that nothing else uses. Without one, only memory is used.

    Attributes:
        problem: Why the disk takes no more segments, or "".
        has_shrunk: Is set whenever the buffer may have stopped being full.
    """

    def __init__(self, folder: Path | None = None, max_disk_bytes: int = MAX_BUFFER_BYTES) -> None:
        self._folder = folder
        self._max_disk_bytes = max_disk_bytes
        self._pending: set[Segment] = set()
        self._in_memory: dict[Segment, bytes] = {}
        #: The space that each file takes.
        self._files: dict[Segment, int] = {}
        self._uploaded_files: deque[Segment] = deque()
        self._needs_room = asyncio.Event()
        #: One reads, and one writes. Unlike the loop's own threads, they cannot delay the exit.
        self._threads = ThreadPoolExecutor(2)
        self.memory_bytes = 0
        self.disk_bytes = 0
        self.problem = ""
        self.has_shrunk = asyncio.Event()

    @classmethod
    def of_pod(cls, environment: Mapping[str, str]) -> Self:
        """Use the pod's volume. Half of a limit on its ephemeral storage is left for logs, to prevent an eviction."""
        limit_bytes = int(environment.get(STORAGE_LIMIT_VARIABLE, "0"))
        max_disk_bytes = min(limit_bytes // 2, MAX_BUFFER_BYTES) if limit_bytes else MAX_BUFFER_BYTES
        return cls(Path(BUFFER_PATH) if STORAGE_LIMIT_VARIABLE in environment else None, max_disk_bytes)

    @property
    def is_full(self) -> bool:
        return self.memory_bytes > MAX_MEMORY_BYTES or len(self._pending) > MAX_PENDING_SEGMENTS

    @property
    def _is_memory_scarce(self) -> bool:
        return self.memory_bytes > MAX_MEMORY_BYTES // 2

    def is_pending(self, segment: Segment) -> bool:
        return segment in self._pending

    async def recover(self) -> list[Segment]:
        """Return the intact segments that an earlier container has left, in order. Delete all other files."""
        if self._folder is None:
            return []
        paths: list[Path] = []
        try:
            async with asyncio.timeout(2 * SLOW_DISK_SECONDS):
                paths = await self._in_thread(sorted, self._folder.glob("*"))
                await self._try_on_disk(_check_room, self._folder, 0)
        except (OSError, TimeoutError):
            self._note_problem("The node's disk cannot be read.")
        for path in paths:
            segment = Segment.parse(path.name)
            if segment and (content := await self._in_thread(_read_intact, path, segment)):
                self._pending.add(segment)
                self._note_file(segment, len(content))
            else:
                await self._in_thread(_delete, path)
        return list(self._files)

    def add(self, segment: Segment, content: bytes) -> None:
        """Add a segment that is not pending."""
        self._pending.add(segment)
        self._in_memory[segment] = content
        self.memory_bytes += len(content)
        if self._is_memory_scarce:
            self._needs_room.set()

    async def read(self, segment: Segment) -> bytes | None:
        """Return a pending segment, or None if the disk has lost or damaged the only copy."""
        if segment in self._in_memory:
            return self._in_memory[segment]
        return await self._in_thread(_read_intact, self._path(segment), segment)

    def mark_uploaded(self, segment: Segment) -> None:
        self._pending.remove(segment)
        self._drop_from_memory(segment)
        if segment in self._files:
            self._uploaded_files.append(segment)

    async def spill_forever(self) -> None:
        while True:
            waiting = list(self._in_memory)
            with suppress(TimeoutError):
                async with asyncio.timeout(SPILL_SECONDS):
                    await self._needs_room.wait()
            self._needs_room.clear()
            await self.spill(None if self._is_memory_scarce else waiting)

    async def spill(self, segments: Iterable[Segment] | None = None) -> None:
        """Delete the files of uploaded segments. Then copy these segments to the disk, or else all, until it fails."""
        if self._folder is None:
            return
        while self._uploaded_files:
            uploaded = self._uploaded_files.popleft()
            await self._in_thread(_delete, self._path(uploaded))
            self.disk_bytes -= self._files.pop(uploaded, 0)
        for segment in list(self._in_memory) if segments is None else segments:
            if segment in self._in_memory and segment not in self._files and not await self._spill_one(segment):
                return

    async def _spill_one(self, segment: Segment) -> bool:
        content = self._in_memory[segment]
        if self.disk_bytes + _space_for(len(content)) > self._max_disk_bytes:
            self._note_problem(f"It already has its {self._max_disk_bytes >> 20} MiB of the node's disk.")
            return False
        if not await self._try_on_disk(_write, self._path(segment), content):
            return False
        self._note_file(segment, len(content))
        if segment not in self._pending:
            self._uploaded_files.append(segment)
        elif self._is_memory_scarce:
            self._drop_from_memory(segment)
        return True

    async def _try_on_disk(self, function: Callable[..., None], *arguments: Any) -> bool:
        try:
            await self._in_thread(function, *arguments)
        except OSError as error:
            self._note_problem(f"Cannot write to the node's disk: {error.strerror}.")
        except AgentError as error:
            self._note_problem(str(error))
        else:
            self.problem = ""
        return not self.problem

    async def _in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        loop = asyncio.get_running_loop()
        alarm = loop.call_later(SLOW_DISK_SECONDS, self._note_problem, "The node's disk does not respond.")
        try:
            return await loop.run_in_executor(self._threads, function, *arguments)
        finally:
            alarm.cancel()

    def _note_problem(self, cause: str) -> None:
        was_fine = not self.problem
        self.problem = f"The buffer for new segments is limited to {MAX_MEMORY_BYTES >> 20} MiB of memory. {cause}"
        if was_fine:
            print(self.problem, flush=True)

    def _note_file(self, segment: Segment, size_bytes: int) -> None:
        self._files[segment] = _space_for(size_bytes)
        self.disk_bytes += _space_for(size_bytes)

    def _drop_from_memory(self, segment: Segment) -> None:
        self.memory_bytes -= len(self._in_memory.pop(segment, b""))
        self.has_shrunk.set()

    def _path(self, segment: Segment) -> Path:
        assert self._folder is not None
        return self._folder / segment.name


def _space_for(size_bytes: int) -> int:
    return math.ceil(size_bytes / _BLOCK_BYTES) * _BLOCK_BYTES


def _check_room(folder: Path, size_bytes: int) -> None:
    """Raise `OSError` or `AgentError` if such a file brings the node close to an eviction, which deletes the buffer."""
    check_node_space(folder, size_bytes, copies=1, margin_bytes=_MARGIN_BYTES)
    disk = os.statvfs(folder)
    if disk.f_ffree < _MIN_FREE_INODE_FRACTION * disk.f_files:
        raise OSError(errno.ENOSPC, f"Less than {_MIN_FREE_INODE_FRACTION:.0%} of its inodes are free")


def _write(path: Path, content: bytes) -> None:
    """Raises `OSError` or `AgentError`."""
    _check_room(path.parent, _space_for(len(content)))
    try:
        path.write_bytes(content)
    except OSError:
        _delete(path)
        raise


def _read_intact(path: Path, segment: Segment) -> bytes | None:
    try:
        content = path.read_bytes()
    except OSError:
        return None
    return content if checksum_of(content) == segment.checksum else None


def _delete(path: Path) -> None:
    with suppress(OSError):
        path.unlink()
