"""Reads keys at a recovery point without building its database.

The first pass finds the last write of each key, mostly from the indexes of the packs, and checks that the key's
versions continue. The second one reads only the segments with those writes.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryFile
from typing import BinaryIO, NamedTuple

from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.replay.fetch import download_base
from etcd_operator.agent.replay.merging import MergeTarget, explaining_errors, merge_segments
from etcd_operator.agent.replay.pack_index import CREATED, DELETED, IndexedWrite
from etcd_operator.agent.replay.reader import Anchor, Batch, SegmentReader
from etcd_operator.agent.replay.spool import Spool
from etcd_operator.agent.replay.unpacking import IndexQuery
from etcd_operator.agent.store.errors import StoreError, translate_store_errors
from etcd_operator.agent.store.segments import SegmentListing
from etcd_operator.core.etcd.model import KeyValue
from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.snapshot.database import CurrentKeys, check_not_compacted, decode_key_value
from etcd_operator.core.snapshot.merge import DivergedError, fingerprint_of_writes, read_last_revision
from etcd_operator.core.store.listing import timeline_of_backup
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import Span


@contextlib.asynccontextmanager
async def open_keys(
    listing: SegmentListing,
    manifest: BackupManifest,
    target: MergeTarget | None,
    keys: KeyFilter,
    folder: Path,
    progress: Progress,
) -> AsyncIterator[tuple[Mapping[bytes, KeyValue], BackupManifest]]:
    """Yield at least the keys that the filter may select, and a manifest that names their timeline.

    The values are in files of the folder that have no name, so a killed process leaves no decrypted data behind.

    Raises:
        AgentError: The input is unusable, or does not fit.
        InvalidSnapshotError: The base backup is no valid database.
    """
    result: tuple[Mapping[bytes, KeyValue], BackupManifest]
    with contextlib.ExitStack() as files:
        with translate_store_errors("write", str(folder)):
            base, output = (files.enter_context(TemporaryFile(dir=folder)) for _ in range(2))
            await download_base(listing.store, manifest, base, progress, target)
            if target is None:
                result = await _index(base, progress), manifest
            elif target.revision <= read_last_revision(base)[0]:
                with explaining_errors(manifest):
                    check_not_compacted(base, target.revision)
                result = await _index(base, progress, target.revision), manifest
            else:
                with contextlib.closing(Spool(folder)) as spool:
                    replay = _Replay(keys=keys, target=target, output=output, spool=spool, progress=progress)
                    result = await replay.run(listing, manifest, base)
        yield result


@contextlib.asynccontextmanager
async def advance_keys(
    listing: SegmentListing,
    manifest: BackupManifest,
    earlier: Mapping[bytes, KeyValue],
    revision: int,
    target: MergeTarget,
    keys: KeyFilter,
    folder: Path,
    progress: Progress,
) -> AsyncIterator[Mapping[bytes, KeyValue]]:
    """Like `open_keys`, from the keys that it has yielded for an earlier revision. A segment must have that one too."""
    with contextlib.ExitStack() as files:
        with translate_store_errors("write", str(folder)), contextlib.closing(Spool(folder)) as spool:
            output = files.enter_context(TemporaryFile(dir=folder))
            replay = _Replay(keys=keys, target=target, output=output, spool=spool, progress=progress)
            reader = await SegmentReader.open(listing, timeline_of_backup(manifest), revision - 1)
            result = await replay.apply(reader, manifest, earlier, revision, None)
        yield result


async def _index(snapshot: BinaryIO, progress: Progress, last_revision: int = 0) -> CurrentKeys:
    progress.begin("Indexing")
    return await asyncio.to_thread(CurrentKeys, snapshot, progress.update, last_revision)


def read_anchor(snapshot: BinaryIO, key_count: int) -> Anchor:
    """Return the snapshot's last revision. Raises `InvalidSnapshotError`."""
    revision, writes = read_last_revision(snapshot)
    return Anchor(revision, fingerprint_of_writes(writes, key_count))


class _ReplayedKeys(Mapping[bytes, KeyValue]):
    """Some keys of a base backup with later changes, whose KeyValue messages are appended to a file."""

    def __init__(self, base: Mapping[bytes, KeyValue], keys: Iterable[bytes], file: BinaryIO) -> None:
        self._base = base
        self._file = file
        #: The offset and the size of each changed key's message. None for an unchanged key.
        self._places: dict[bytes, tuple[int, int] | None] = dict.fromkeys(keys)

    def remove(self, key: bytes) -> None:
        self._places.pop(key, None)

    def append(self, key: bytes, encoded: bytes) -> None:
        self._places[key] = self._file.seek(0, os.SEEK_END), len(encoded)
        self._file.write(encoded)

    def __len__(self) -> int:
        return len(self._places)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._places)

    def __contains__(self, key: object) -> bool:
        return key in self._places

    def __getitem__(self, key: bytes) -> KeyValue:
        if (place := self._places[key]) is None:
            return self._base[key]
        self._file.seek(place[0])
        return decode_key_value(self._file.read(place[1]))


class _Write(NamedTuple):
    """`version` is 0 for a deletion, and None for an update that only an index has described."""

    key: bytes
    revision: int
    version: int | None

    @classmethod
    def of(cls, write: IndexedWrite) -> "_Write":
        if write.flags & DELETED:
            return cls(write.key, write.revision, 0)
        return cls(write.key, write.revision, 1 if write.flags & CREATED else None)


class _LastPut(NamedTuple):
    revision: int
    version: int
    batch: Batch[_Write]


@dataclass(kw_only=True)
class _Replay:
    """Applies the recorded writes of some keys to those of a base backup."""

    keys: KeyFilter
    target: MergeTarget
    output: BinaryIO
    spool: Spool
    progress: Progress

    async def run(
        self, listing: SegmentListing, manifest: BackupManifest, snapshot: BinaryIO
    ) -> tuple[Mapping[bytes, KeyValue], BackupManifest]:
        reader = await SegmentReader.of_base(listing, manifest)
        if await reader.route_to(self.target.revision, manifest):
            # Only a merge verifies that a fork started with the keys that the store has.
            merged = await merge_segments(
                listing, manifest, snapshot, self.output, self.spool, self.target, self.progress
            )
            return await _index(self.output if merged else snapshot, self.progress), merged or manifest
        base = await _index(snapshot, self.progress)
        anchor = read_anchor(snapshot, len(base))
        await asyncio.to_thread(self.keys.learn_all, base)
        return await self.apply(reader, manifest, base, anchor.revision, anchor), manifest

    async def apply(
        self,
        reader: SegmentReader,
        manifest: BackupManifest,
        base: Mapping[bytes, KeyValue],
        revision: int,
        anchor: Anchor | None,
    ) -> _ReplayedKeys:
        """`base` is at `revision`. Without an anchor, that revision is read again to check its fingerprint."""
        query = IndexQuery(has_key=self.keys.may_select, needs_value=lambda _: False)
        with explaining_errors(manifest):
            try:
                return await self._apply(reader, base, revision, anchor, query)
            except StoreError:
                # Only without an index does the reader replace a segment with another schedule's, or report its damage.
                return await self._apply(reader, base, revision, anchor, None)

    async def _apply(
        self,
        reader: SegmentReader,
        base: Mapping[bytes, KeyValue],
        revision: int,
        anchor: Anchor | None,
        query: IndexQuery | None,
    ) -> _ReplayedKeys:
        result = await asyncio.to_thread(_ReplayedKeys, base, filter(self.keys.may_select, base), self.output)
        last_puts: dict[bytes, _LastPut] = {}
        after, until = revision if anchor else revision - 1, self.target.revision
        self.progress.begin("Collecting", until - after)
        batches = reader.read_forward(
            self._find_writes, after=after, until=until, anchor=anchor or Anchor(-1, 0), query=query, spool=self.spool
        )
        async with contextlib.aclosing(batches):
            async for batch in batches:
                _note_writes(batch, revision, result, last_puts)
                self.progress.done = batch.revisions[-1] - after
        await self._copy_values(reader, last_puts, result)
        return result

    def _find_writes(self, _: Span, record: Record) -> list[_Write]:
        if not self.keys.may_occur_in(record.change.events):
            return []
        pairs = ((event.kv, event.type) for event in record.decode_events())
        return [
            _Write(pair.key, pair.mod_revision, 0 if is_deletion else pair.version)
            for pair, is_deletion in pairs
            if self.keys.may_select(pair.key)
        ]

    async def _copy_values(
        self, reader: SegmentReader, last_puts: Mapping[bytes, _LastPut], result: _ReplayedKeys
    ) -> None:
        revisions = {put.revision for put in last_puts.values()}
        batches = {put.batch.revisions.start: put.batch for put in last_puts.values()}
        self.progress.begin("Reading", len(batches))
        async with contextlib.aclosing(
            reader.read_again([batches[start] for start in sorted(batches)], self.spool)
        ) as parts:
            async for records in parts:
                needed = (record for record in records if record.change.revision in revisions)
                encoded = await asyncio.to_thread(_encode_last_puts, needed, last_puts)
                self.target.check_size(sum(map(len, encoded.values())))
                for key, pair in encoded.items():
                    result.append(key, pair)
                self.progress.done += 1
        if missing := [put.revision for key, put in last_puts.items() if key not in result]:
            raise DivergedError(min(missing))


def _note_writes(batch: Batch[_Write], after: int, keys: _ReplayedKeys, last_puts: dict[bytes, _LastPut]) -> None:
    """Move each written key from `keys` to `last_puts`. Raises `DivergedError` unless its versions continue."""
    for key, revision, version in (*batch.items, *map(_Write.of, batch.indexed)):
        if revision <= after:
            continue
        if key in keys:
            previous = keys[key].version
            keys.remove(key)
        else:
            previous = last_puts.pop(key).version if key in last_puts else 0
        is_next = version == previous + 1 if version else previous > 0
        if not is_next:
            raise DivergedError(revision)
        if version != 0:
            last_puts[key] = _LastPut(revision, previous + 1, batch)
    batch.items, batch.indexed = [], ()


def _encode_last_puts(records: Iterable[Record], last_puts: Mapping[bytes, _LastPut]) -> dict[bytes, bytes]:
    """Return the KeyValue messages by key. One with an unexpected version is left out."""
    encoded = {}
    for record in records:
        for pair in (event.kv for event in record.decode_events()):
            put = last_puts.get(pair.key)
            if put and (put.revision, put.version) == (pair.mod_revision, pair.version):
                encoded[pair.key] = pair.SerializeToString()
    return encoded
