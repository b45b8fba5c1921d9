"""Reads the catalog of a store."""

import asyncio
import re
from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.errors import is_refusal
from etcd_operator.agent.store.interface import FileInfo, ReadOnlyStore
from etcd_operator.agent.store.reading import describe_misplaced, stored_manifest
from etcd_operator.agent.store.segments import SegmentListing
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.damage_markers import damage_marker
from etcd_operator.core.store.listing import Catalog, StoredBackup
from etcd_operator.core.store.metadata import BackupManifest, UnknownFormatError, UnreadableManifestError, manifest_name
from etcd_operator.core.store.presence import DATA_NAME

MAX_CONCURRENT_READS = 8
#: A manifest has about a kilobyte.
_MAX_CONCURRENT_MANIFESTS = 32
_MANIFEST_NAME = re.compile(r"([a-z0-9.-]+)\.json")
#: Any other file that is named like the data of a backup. A newer release may compress it differently.
_OTHER_DATA_NAME = re.compile(r"([a-z0-9][a-z0-9.-]*)\.[0-9a-f]{8}\.db\.[\w.-]+", re.ASCII)

#: The manifests that an earlier listing has read, by the name of the backup and the time and size of their file.
ManifestCache = dict[tuple[str, FileInfo], BackupManifest]


async def read_catalog(store: ReadOnlyStore, listing: SegmentListing | None = None) -> Catalog:
    """Return the backups and segments. `listing` keeps their current names for a reader. Raises `StoreError`."""
    listing = listing or SegmentListing(store)
    listing.forget()
    catalog = await read_backups(store, await store.list(), {})
    return replace(catalog, recordings=await listing.read_recordings())


async def read_backups(store: ReadOnlyStore, files: Mapping[str, FileInfo], cache: ManifestCache) -> Catalog:
    """Return a catalog of the listed files without the segments, and update the cache. Raises `StoreError`."""
    data_files = {
        match[1]: file for file in files if (match := DATA_NAME.fullmatch(file) or _OTHER_DATA_NAME.fullmatch(file))
    }
    names = [match[1] for file in files if (match := _MANIFEST_NAME.fullmatch(file))]
    for name, file in list(cache):
        if files.get(manifest_name(name)) != file:
            del cache[name, file]
    backups = []
    for start in range(0, len(names), _MAX_CONCURRENT_MANIFESTS):
        batch = names[start : start + _MAX_CONCURRENT_MANIFESTS]
        backups += await asyncio.gather(
            *(_describe(store, name, files, data_files.get(name, ""), cache) for name in batch)
        )
    backups += [_without_manifest(name, data_files[name], files) for name in data_files.keys() - names]
    catalog = Catalog(backups=tuple(sorted(filter(None, backups), key=_position)), has_unreadable_files=None in backups)
    return catalog.with_namespaces()


def _without_manifest(name: str, file: str, files: Mapping[str, FileInfo]) -> StoredBackup:
    """Describe data without a manifest. Even Object Lock lets anyone hide the manifest behind a delete marker."""
    problem = f"The backup is still running or has failed, or its file {manifest_name(name)} was deleted."
    if not DATA_NAME.fullmatch(file):
        problem = f"The file {file} has a format that this release cannot read."
    return StoredBackup(name=name, time=timestamp(files[file].modified_at), manifest=None, problem=problem)


def _describe_renamed(name: str, manifest: BackupManifest, files: Mapping[str, FileInfo]) -> StoredBackup | None:
    """Return None for a copy beside its original, and for a backup under a longer or shorter prefix."""
    if manifest_name(manifest.name) in files or name.endswith(manifest.name) or manifest.name.endswith(name):
        return None
    problem = f"These are the renamed files of backup {manifest.name}. Give them their original names."
    return StoredBackup(name=name, time=manifest.started_at, manifest=None, problem=problem)


def _position(backup: StoredBackup) -> tuple[str, int]:
    return backup.time, backup.manifest.revision if backup.manifest else 0


async def _describe(
    store: ReadOnlyStore, name: str, files: Mapping[str, FileInfo], data_file: str, cache: ManifestCache
) -> StoredBackup | None:
    key = name, files[manifest_name(name)]
    try:
        manifest = cache.get(key) or await stored_manifest(store, name)
    except AgentError as error:
        if not is_refusal(error):
            raise
        time = timestamp(files[manifest_name(name)].modified_at)
        is_newer = isinstance(error.__cause__, UnknownFormatError)
        is_damaged = isinstance(error.__cause__, UnreadableManifestError) and not is_newer
        backup = StoredBackup(name=name, time=time, manifest=None, problem=str(error), is_damaged=is_damaged)
        return backup if data_file or is_newer else None
    if manifest is None:  # It was just deleted.
        return None
    if manifest.name != name and data_file and f".{manifest.backup[:8]}." not in data_file:
        problem = describe_misplaced(name, manifest)
        return StoredBackup(
            name=name, time=timestamp(files[manifest_name(name)].modified_at), manifest=None, problem=problem
        )
    if manifest.name != name:
        return _describe_renamed(name, manifest, files)
    cache[key] = manifest
    missing = "" if manifest.data_name in files else f"The file {manifest.data_name} does not exist."
    damage = "" if missing or manifest.verification_error else _describe_damage(manifest, files)
    problem = manifest.verification_error or missing or damage
    return StoredBackup(
        name=name, time=manifest.started_at, manifest=manifest, problem=problem, is_damaged=bool(damage)
    )


def _describe_damage(manifest: BackupManifest, files: Mapping[str, FileInfo]) -> str:
    """A marker does not apply to a file that was replaced later, because a locked store may have to keep it."""
    data, marker = files[manifest.data_name], damage_marker(manifest.name)
    if data.size_bytes != manifest.stored_bytes:
        return f"The file {manifest.data_name} is damaged: it has {data.size_bytes} of {manifest.stored_bytes} bytes."
    if marker in files and data.modified_at <= files[marker].modified_at:
        advice = f"If it may be intact, run 'kubectl etcd backups' with --verify Checksum, or delete {marker}."
        return f"The file {manifest.data_name} was found to be damaged. {advice}"
    return ""
