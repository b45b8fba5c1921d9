"""Delete a backup from its store.

A backup with the same name that another EtcdBackup wrote is left alone. The backup's manifest (its metadata file) is
deleted first, because data without a manifest does not count as a backup.
"""

import os
from contextlib import suppress
from typing import Any

from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.reading import stored_manifest
from etcd_operator.core.helper.protocol import NAME_VARIABLE, UID_VARIABLE, data_name
from etcd_operator.core.store.damage_markers import damage_marker
from etcd_operator.core.store.metadata import manifest_name
from etcd_operator.core.store.presence import first_upload_name


async def remove(store: BackupStore, name: str, *, backup: str) -> dict[str, Any]:
    """Delete the stored objects that the EtcdBackup with the UID `backup` wrote. Raises `AgentError`.

    In the result, "deleted" is false if the stored backup `name` belongs to another EtcdBackup, and "freed" is
    false if the store keeps the objects as earlier versions.
    """
    manifest = await stored_manifest(store, name)
    is_ours = manifest is None or manifest.backup == backup
    names = [manifest_name(name)] if manifest is not None and is_ours else []
    # An incomplete backup has no manifest that says whether it is encrypted.
    data_files = [data_name(name, backup, encrypted=encrypted) for encrypted in (False, True)]
    names += [*data_files, manifest.data_name] if manifest and is_ours else data_files
    with suppress(StoreError):  # Few backups have a damage marker, or failed attempts in a locked store.
        others = [*data_files, damage_marker(name)] if is_ours else data_files
        names += [file for file in await store.list() if first_upload_name(file) in others]
    return {"deleted": is_ours, "freed": await store.delete(*dict.fromkeys(names))}


async def main() -> dict[str, Any]:
    """Delete the backup that the environment names."""
    return await remove(open_store(os.environ), os.environ[NAME_VARIABLE], backup=os.environ[UID_VARIABLE])
