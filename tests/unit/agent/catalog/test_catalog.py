"""The backups in a store are listed, and the latest one is selected, from the store alone."""

import re
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.catalog.listing import verify_backup
from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.folder import Folder
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.store.listing import StoredBackup
from etcd_operator.core.store.metadata import BackupManifest, UnreadableManifestError
from etcd_operator.core.store.selection import Query
from support.stored_backups import save_backup


@pytest.fixture
async def store(tmp_path: Path) -> Folder:
    folder = Folder(tmp_path)
    await save_backup(folder, "z-first", age=timedelta(hours=1))
    return folder


def data_file(folder: Path, name: str) -> Path:
    return next(folder.glob(f"{name}.*.zst"))


async def refusal(store: Folder) -> str:
    with pytest.raises(AgentError) as raised:
        await select_point(Query(), store)
    assert raised.value.code in (ErrorCode.BACKUP_AMBIGUOUS, ErrorCode.POINT_NOT_RESTORABLE)
    return str(raised.value)


async def test_other_files_are_not_backups(store: Folder, tmp_path: Path) -> None:
    for name in ("notes.json", "snapshot.db", "z-first.1a2b3c4d.db.zst"):
        (tmp_path / name).write_text("{}")
    (tmp_path / "folder.json").mkdir()
    (backup,) = (await read_catalog(store)).backups
    assert backup.name == "z-first"
    assert StoredBackup.parse(backup.to_json()) == backup


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "a-second"),
        ({"cluster_id": "e2", "history": ["e1/replaced", "e1.1000.e2.1/source"]}, "a-second"),
    ],
    ids=["later", "restored"],
)
async def test_latest_is_selected_by_time(store: Folder, fields: dict[str, Any], expected: str) -> None:
    await save_backup(store, "a-second", revision=2000, **fields)
    assert (await select_point(Query(), store))["name"] == expected


@pytest.mark.parametrize(
    "fields", [{"cluster_id": "e2"}, {"keys": 3}, {"cluster": "b", "cluster_id": "b1"}, {"namespace": "other"}], ids=str
)
async def test_backup_that_may_lack_earlier_data_is_not_selected(store: Folder, fields: dict[str, Any]) -> None:
    await save_backup(store, "second", revision=2000, **fields)
    message = await refusal(store)
    assert "z-first" in message
    assert "second" in message


@pytest.mark.parametrize("damage", ["manifest", "hidden manifest", "data"])
async def test_unusable_latest_backup_is_not_skipped(store: Folder, tmp_path: Path, damage: str) -> None:
    await save_backup(store, "second", revision=2000)
    if damage == "manifest":
        (tmp_path / "second.json").write_text("{")
    elif damage == "hidden manifest":
        (tmp_path / "second.json").unlink()
    else:
        data_file(tmp_path, "second").unlink()
    assert re.search("Backup second .* cannot be used.*nearest recovery point.*z-first", await refusal(store))


async def test_unusable_earlier_backup_does_not_matter(store: Folder, tmp_path: Path) -> None:
    await save_backup(store, "second", revision=2000)
    data_file(tmp_path, "z-first").unlink()
    assert (await select_point(Query(), store))["name"] == "second"


async def test_missing_directory_has_no_backups(tmp_path: Path) -> None:
    with pytest.raises(AgentError, match="no backup"):
        await select_point(Query(), Folder(tmp_path / "typo"))


@pytest.mark.parametrize(
    ("file", "is_empty"),
    [("store-check-1", True), ("b.json", False), ("b.1a2b3c4d.db.zst", False), ("s.segments/damaged", False)],
)
async def test_store_with_any_remains_of_a_backup_is_not_empty(tmp_path: Path, file: str, is_empty: bool) -> None:
    await Folder(tmp_path).put(file, b"?")
    assert (await read_catalog(Folder(tmp_path))).is_empty == is_empty


async def test_verification_finds_damage(store: Folder, tmp_path: Path) -> None:
    data = data_file(tmp_path, "z-first")
    data.write_bytes(data.read_bytes()[:-9] + b"overwrite")
    (backup,) = (await read_catalog(store)).backups
    assert not backup.problem
    assert (await verify_backup(store, backup)).is_damaged


@pytest.mark.parametrize(
    "changes",
    [
        {"keys": -1},
        {"keys": 2**63},
        {"revision": 1.5},
        {"latest_revision": "1"},
        {"cluster": "\x1b[2J"},
        {"cluster": 1},
        {"cluster_id": "not hexadecimal"},
        {"completed_at": "invalid"},
    ],
)
async def test_forged_manifest_with_a_valid_digest_is_unreadable(store: Folder, changes: dict[str, Any]) -> None:
    (backup,) = (await read_catalog(store)).backups
    assert backup.manifest
    with pytest.raises(UnreadableManifestError, match="invalid"):
        BackupManifest.parse(replace(backup.manifest, **changes).to_json())
