"""A simulated object store, which the real agent code writes to and deletes from."""

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Literal

from etcd_operator.agent.store.errors import ObjectLockedError, ObjectNotFoundError, StoreError
from etcd_operator.agent.store.interface import FileInfo, Skip
from etcd_operator.clients.etcd.snapshot import Block
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import Segment, Span
from model.simulator.restores import Backup, Backups

StoreState = Literal["up", "read-only", "unreachable"]
#: The Secret with the private key of all encrypted backups of a cluster is named CLUSTER-age.
IDENTITY_SUFFIX = "-age"


@dataclass(frozen=True, kw_only=True)
class StoredBackup:
    """A complete backup. `serial` orders all backups by the true time of their snapshots."""

    manifest: BackupManifest
    keys: frozenset[str]
    serial: int


class ObjectStore:
    """One bucket. It implements the agent's `BackupStore`, and shows each complete backup to the staging pods."""

    def __init__(self, staged: Backups, clock: Callable[[], datetime]) -> None:
        self._clock = clock
        self._locks: dict[str, datetime] = {}
        #: The default retention period of Object Lock, or None if new objects are not locked.
        self.lock_period: timedelta | None = None
        self._staged = staged
        self._objects: dict[str, bytes] = {}
        self._written_at: dict[str, datetime] = {}
        #: The content of every snapshot that was taken, by its SHA-256.
        self._snapshots: dict[str, Backup] = {}
        #: The create revision by `put` entry. A restored key keeps the one from the snapshot that first had it.
        self.create_revisions: dict[str, int] = {}
        #: The objects that were ever lost or damaged.
        self._harmed: set[str] = set()
        #: The objects that something other than the product has deleted, and when it did.
        self.lost_at: dict[str, datetime] = {}
        self._is_read_only = False
        #: Whether the credentials lack the permission to delete.
        self.denies_deletions = False
        #: The complete backups by name, and all that were ever complete.
        self.backups: dict[str, StoredBackup] = {}
        self.history: list[StoredBackup] = []
        #: Called just before a complete backup is deleted.
        self.on_complete: Callable[[StoredBackup], None] = lambda backup: None
        self.on_delete: Callable[[StoredBackup], None] = lambda backup: None

    def share_objects_of(self, other: "ObjectStore") -> None:
        """Become another client of that bucket, with its own clock, faults and callbacks."""
        self._objects, self._written_at, self._locks = other._objects, other._written_at, other._locks
        self._snapshots, self.create_revisions = other._snapshots, other.create_revisions
        self.backups, self.history, self._harmed = other.backups, other.history, other._harmed
        self._staged.by_name = other._staged.by_name

    @property
    def has_lost_objects(self) -> bool:
        """Whether something other than the product has deleted or damaged an object."""
        return bool(self._harmed)

    @property
    def is_up(self) -> bool:
        return not self._is_read_only and not self._staged.unreachable

    @property
    def has_locks(self) -> bool:
        return any(until > self._clock() for until in self._locks.values())

    def set_state(self, state: StoreState) -> None:
        self._is_read_only = state == "read-only"
        self._staged.unreachable = state == "unreachable"

    def encode_snapshot(self, content: Backup, name: str = "") -> bytes:
        """Return a file that stands for the content, with the checksum that etcd appends. It is unique unless named."""
        database = (name or str(len(self._snapshots))).encode().ljust(512)
        file = database + hashlib.sha256(database).digest()
        sha256 = hashlib.sha256(file).hexdigest()
        self._snapshots[sha256] = replace(content, sha256=sha256)
        return file

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        content = await self.get(name)
        if content is None:
            raise ObjectNotFoundError(name)
        yield content

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        return b"".join([content async for content in self.read(name)])[start:end]

    async def get(self, name: str) -> bytes | None:
        self._connect(is_write=False)
        return self._objects.get(name)

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        await self.put(name, b"".join([chunk async for chunk in content]))

    async def put(self, name: str, content: bytes) -> None:
        self._connect(is_write=True)
        overwritten = [backup for backup in self.backups.values() if backup.manifest.data_name == name]
        assert not overwritten, f"the snapshot of the complete backup {name} was overwritten"
        self._objects[name] = content
        self._written_at[name] = self._clock()
        if self.lock_period:
            self._locks[name] = self._clock() + self.lock_period
        if name.endswith(".json"):
            self._complete(BackupManifest.parse(content))

    async def create(self, name: str, content: bytes) -> bool:
        if await self.get(name) is not None:
            return False
        await self.put(name, content)
        return True

    async def delete(self, *names: str) -> bool:
        self._connect(is_write=True)
        if self.denies_deletions:
            raise StoreError("The store denied access.")
        for name in names:
            if name in self._objects and (until := await self.locked_until(name)) and until > self._clock():
                raise ObjectLockedError(f"Object Lock protects {name} until {until:%Y-%m-%d %H:%M} UTC.")
        for name in names:
            backup_name = name.removesuffix(".json")
            if backup_name in self.backups:
                self.on_delete(self.backups[backup_name])
                del self.backups[backup_name], self._staged.by_name[backup_name]
            self._objects.pop(name, None)
        return True

    async def locked_until(self, name: str) -> datetime | None:
        self._connect(is_write=False)
        return self._locks.get(name)

    async def list(self) -> dict[str, FileInfo]:
        self._connect(is_write=False)
        return {
            name: FileInfo(self._written_at[name], len(data)) for name, data in self._objects.items() if "/" not in name
        }

    async def folders(self) -> Sequence[str]:
        self._connect(is_write=False)
        return sorted({name.partition("/")[0] for name in self.segment_names()})

    async def scan(self, folder: str, skip: Skip | None = None) -> AsyncGenerator[Mapping[str, int], None]:
        self._connect(is_write=False)
        names = (name for name in self.segment_names() if name.startswith(f"{folder}/"))
        yield {name.removeprefix(f"{folder}/"): len(self._objects[name]) for name in names}

    def segment_names(self) -> Sequence[str]:
        return [name for name in self._objects if "/" in name]

    def lose_all_objects(self) -> None:
        self.lose(*self._objects)

    def lose(self, *names: str) -> None:
        """Delete objects behind the product's back, as a lifecycle rule does."""
        self._harmed.update(names)
        self.lost_at |= dict.fromkeys(names, self._clock())
        for name in names:
            del self._objects[name]
            self.backups.pop(name.removesuffix(".json"), None)

    def damage(self, name: str) -> None:
        """Change the content, but not the size, so that only a download shows it."""
        self._harmed.add(name)
        self._objects[name] = b"?" * len(self._objects[name])

    def truncate(self, name: str) -> None:
        self._harmed.add(name)
        self._objects[name] = b""

    def intact_backups(self) -> Iterator[StoredBackup]:
        return (backup for backup in self.backups.values() if backup.manifest.data_name not in self._harmed)

    def intact_spans(self) -> Iterator[Span]:
        files = (name.partition("/")[2] for name in self.segment_names() if name not in self._harmed)
        return (segment.span for segment in map(Segment.parse, files) if segment)

    def content_of(self, snapshot: bytes) -> Backup:
        return self._snapshots[hashlib.sha256(snapshot).hexdigest()]

    def _complete(self, manifest: BackupManifest) -> None:
        content = self._snapshots[manifest.snapshot_sha256]
        backup = StoredBackup(manifest=manifest, keys=content.keys, serial=[*self._snapshots].index(content.sha256))
        assert self.backups.get(manifest.name, backup).serial == backup.serial, f"{manifest.name} was overwritten"
        self.backups[manifest.name] = backup
        self.history.append(backup)
        self.on_complete(backup)
        identity_secret = manifest.cluster + IDENTITY_SUFFIX if manifest.recipients else ""
        self._staged.by_name[manifest.name] = replace(content, identity_secret=identity_secret)

    def _connect(self, *, is_write: bool) -> None:
        if self._staged.unreachable:
            raise StoreError("The request to the store timed out.")
        if is_write and self._is_read_only:
            raise StoreError("The store denied access.")


async def no_blocks() -> AsyncGenerator[Block, None]:
    blocks: tuple[Block, ...] = ()
    for block in blocks:
        yield block
