"""Print the catalog of a store for the plugin. `core.store.listing_log` has the format."""

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import compress
from typing import Any

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.continuous.packed_segments import verify_pack
from etcd_operator.agent.replay.codec import has_known_format
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.catalog import MAX_CONCURRENT_READS, read_catalog
from etcd_operator.agent.store.checksums import verify_checksum
from etcd_operator.agent.store.damage import check_file, write_markers
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, is_refusal
from etcd_operator.agent.store.interface import BackupStore, ReadOnlyStore
from etcd_operator.agent.store.reading import verify_stored_backup
from etcd_operator.agent.store.segments import StoredSegment, damage_markers, stored_name
from etcd_operator.agent.store.stream import DamagedError
from etcd_operator.core.store.damage_markers import damage_marker, marked_name
from etcd_operator.core.store.listing import StoredBackup
from etcd_operator.core.store.listing_log import format_backup, format_summary
from etcd_operator.core.store.segments import Pack, Recording, Segment, Span, segment_folder


async def print_catalog(store: BackupStore, *, verify: bool) -> int:
    """Return the number of backups. With `verify`, download all files and mark the damage. Raises `StoreError`."""
    catalog, markers = await read_catalog(store), list[str]()
    for position, listed in enumerate(catalog.backups, 1):
        backup = await verify_backup(store, listed) if verify else listed
        if backup.is_damaged and not listed.is_damaged:
            markers.append(damage_marker(backup.name))
        elif listed.is_damaged and not backup.problem:
            with suppress(StoreError):  # The next listing then names the marker.
                await store.delete(damage_marker(backup.name))
        print(format_backup(backup, position, len(catalog.backups)), flush=True)
    if verify:
        intact = {schedule: await _FolderCheck(store, schedule, markers).run() for schedule in catalog.recordings}
        catalog = replace(catalog, recordings=intact)
    print(format_summary(catalog, is_remembered=await write_markers(store, markers)), flush=True)
    return len(catalog.backups)


async def verify_backup(store: ReadOnlyStore, backup: StoredBackup) -> StoredBackup:
    """Download the backup, and return it with any damage as its problem. Raises `StoreError`."""
    if backup.manifest is None or (backup.problem and not backup.is_damaged):
        return backup
    try:
        await verify_stored_backup(store, backup.manifest, Progress())
    except (DamagedError, ObjectNotFoundError) as error:
        return replace(backup, problem=str(error), is_damaged=isinstance(error, DamagedError))
    except StoreError as error:
        if not is_refusal(error):
            raise
        return replace(backup, problem=str(error))
    return replace(backup, problem="", is_damaged=False)


@dataclass
class _FolderCheck:
    """Downloads a schedule's segments and packs, and adds the markers for their damage to `markers`."""

    store: BackupStore
    schedule: str
    markers: list[str]
    _damaged: list[Segment | Pack] = field(default_factory=list)
    _unrecognized: list[str] = field(default_factory=list)
    _limit: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT_READS))

    async def run(self) -> Recording:
        """Summarize the intact segments, and delete the markers of repaired files. Raises `StoreError`."""
        recording, earlier_markers = Recording(), set[str]()
        async for sizes in self.store.scan(segment_folder(self.schedule)):
            earlier_markers.update(damage_markers(self.schedule, filter(None, map(marked_name, sizes))))
            names, segments = [], []
            for name, size_bytes in sizes.items():
                if segment := Segment.parse(name):
                    segments.append(StoredSegment(self.schedule, segment, size_bytes))
                elif (pack := Pack.parse(name)) and not await self._is_pack_intact(pack):
                    recording = recording.with_spans(await self._find_intact_spans(pack, size_bytes))
                else:
                    names.append(name)
            intact = compress(segments, await asyncio.gather(*map(self._is_intact, segments)))
            recording = recording.with_files(names).with_spans(stored.span for stored in intact)
        if outdated := earlier_markers.difference(self.markers):
            with suppress(StoreError):  # They only cost each listing some downloads.
                await self.store.delete(*outdated)
        return recording.with_unrecognized(self._unrecognized).with_damaged(self._damaged)

    async def _is_pack_intact(self, pack: Pack) -> bool:
        try:
            await verify_pack(self.store, self.schedule, pack)
        except ObjectNotFoundError:  # Retention has just deleted it.
            return False
        except DamagedError:
            self._damaged.append(pack)
            return False
        except StoreError:
            raise
        except AgentError:
            self._unrecognized.append(pack.name)
            return False
        return True

    async def _find_intact_spans(self, pack: Pack, size_bytes: int) -> list[Span]:
        if pack not in self._damaged:
            return []
        findings = await check_file(self.store, stored_name(self.schedule, pack.name), pack, size_bytes, None)
        self.markers += damage_markers(self.schedule, findings.damaged)
        return findings.intact

    async def _is_intact(self, stored: StoredSegment) -> bool:
        try:
            async with self._limit:
                content = await self.store.read_range(stored.path, 0, stored.size_bytes)
            verify_checksum(stored.segment, content)
        except ObjectNotFoundError:
            return False
        except DamagedError:
            self._damaged.append(stored.segment)
            self.markers += damage_markers(self.schedule, stored.names)
            return False
        if stored.segment.is_encrypted or has_known_format(content):
            return True
        self._unrecognized.append(stored.segment.name)
        return False


async def main(*, verify: bool) -> dict[str, Any]:
    """List the store that the environment names."""
    return {"count": await print_catalog(open_store(os.environ), verify=verify)}
