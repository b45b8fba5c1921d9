"""Tests for staging a snapshot file, from the pod's environment to its result."""

import hashlib
import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.restore import stage
from etcd_operator.api.store import SnapshotFile
from etcd_operator.core.backup.store_access import StoreAccess, with_import
from etcd_operator.core.helper.protocol import IMPORT_VARIABLE, NAME_VARIABLE, STORE_VARIABLE, ErrorCode
from etcd_operator.core.snapshot.space import RESERVE_BYTES
from support.snapshots import ENCODINGS, database, meta_page, with_checksum
from unit.agent.backup.helpers import store_backup

MIB = 2**20
NAME = "snapshot.db"
SNAPSHOT = with_checksum(database())


@dataclass
class Pod:
    folder: Path
    monkeypatch: pytest.MonkeyPatch

    @property
    def staged_files(self) -> list[str]:
        return [path.name for path in (self.folder / "volume/restored.staging").iterdir()]

    def configure(self, **snapshot: Any) -> None:
        (variable,) = with_import(StoreAccess(env=()), SnapshotFile.model_validate({"path": NAME, **snapshot})).env
        self.monkeypatch.setenv(variable["name"], variable["value"])

    async def run(self, content: bytes | None, *, max_revision: int = 100, quota_bytes: int = MIB) -> dict[str, Any]:
        if content is not None:
            (self.folder / NAME).write_bytes(content)
        return await stage.download_snapshot(self.folder / "volume", "restored", max_revision, quota_bytes)

    async def error_of(self, content: bytes | None) -> AgentError:
        with pytest.raises(AgentError) as raised:
            await self.run(content)
        return raised.value


@pytest.fixture
def pod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pod:
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path)}))
    monkeypatch.setenv(NAME_VARIABLE, NAME)
    pod = Pod(tmp_path, monkeypatch)
    pod.configure()
    return pod


async def test_backup_name_does_not_select_a_file(pod: Pod) -> None:
    pod.monkeypatch.delenv(IMPORT_VARIABLE)
    error = await pod.error_of(SNAPSHOT)
    assert (error.code, error.retryable) == (ErrorCode.BACKUP_NOT_FOUND, False)
    assert "snapshot.path" in str(error)


async def test_snapshot_is_imported(pod: Pod) -> None:
    result = await pod.run(SNAPSHOT)
    assert (result["revision"], result["keys"], result["etcd_version"]) == (2, 1, "3.5")
    assert pod.staged_files == ["snapshot.db"]


async def test_snapshot_path_ignores_a_manifest_with_its_name(pod: Pod) -> None:
    (pod.folder / f"{NAME}.json").write_text("metadata of another tool")
    assert (await pod.run(SNAPSHOT))["keys"] == 1


async def test_empty_etcd_has_a_revision(pod: Pod) -> None:
    """The cutover takes a latest revision of 0 to mean that it is unknown."""
    result = await pod.run(with_checksum(database([])))
    assert (result["revision"], result["latest_revision"], result["keys"]) == (0, 1, 0)


@pytest.mark.parametrize("is_directory", [False, True])
async def test_missing_file_fails_permanently(pod: Pod, is_directory: bool) -> None:
    if is_directory:
        (pod.folder / NAME).mkdir()
    error = await pod.error_of(None)
    assert (error.code, error.retryable) == (ErrorCode.BACKUP_NOT_FOUND, False)


async def test_digest_is_that_of_the_stored_file(pod: Pod) -> None:
    compressed = ENCODINGS["gzip"](SNAPSHOT)
    pod.configure(sha256=hashlib.sha256(SNAPSHOT).hexdigest())
    error = await pod.error_of(compressed)
    assert (error.code, error.retryable) == (ErrorCode.DIGEST_MISMATCH, False)
    pod.configure(sha256=hashlib.sha256(compressed).hexdigest().upper())
    assert await pod.run(compressed)


async def test_copy_of_a_member_file_names_the_opt_in(pod: Pod) -> None:
    message = str(await pod.error_of(database()))
    assert "allowMissingChecksum: true in a new EtcdRestore" in message
    assert "spec.bootstrap.from of the EtcdCluster" in message
    pod.configure(allowMissingChecksum=True)
    assert (await pod.run(database()))["keys"] == 1


async def test_snapshot_above_the_expected_revision_is_reported_and_not_restored(pod: Pod) -> None:
    assert (await pod.run(SNAPSHOT, max_revision=1))["revision"] == 2
    assert not pod.staged_files


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize(("total_bytes", "retryable"), [(2**30, False), (2**50, True)])
async def test_size_in_the_header_is_checked_before_the_data_is_written(
    pod: Pod, encoding: str, total_bytes: int, retryable: bool
) -> None:
    pod.monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=2**30, total=total_bytes))
    error = await pod.error_of(ENCODINGS[encoding](2 * meta_page(2**20) + bytes(MIB)))
    assert (error.code, error.retryable) == (ErrorCode.INSUFFICIENT_SPACE, retryable)
    assert "8448 MiB are needed" in str(error)
    assert not sum(path.stat().st_size for path in (pod.folder / "volume").rglob("*") if path.is_file())


async def test_download_stops_before_it_fills_the_volume(pod: Pod) -> None:
    pod.monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=RESERVE_BYTES + MIB, total=2**30))
    assert (await pod.error_of(b"\x1f\x8b" + bytes(MIB))).code is ErrorCode.INSUFFICIENT_SPACE


LARGE = with_checksum(database([(b"a", bytes(MIB)), (b"b", bytes(MIB))]))


async def test_keys_beyond_the_quota_are_rejected(pod: Pod) -> None:
    error = await pod.error_of(LARGE)
    assert (error.code, error.retryable) == (ErrorCode.QUOTA_EXCEEDED, False)
    assert "quotaBackendBytes to more than 3Mi" in str(error)
    assert await pod.run(LARGE, quota_bytes=3 * MIB)


async def test_history_and_free_pages_do_not_count_against_the_quota(pod: Pod) -> None:
    assert await pod.run(with_checksum(database([(b"a", bytes(MIB // 2))] * 4, free_pages=500)))


async def test_quota_applies_to_a_backup_with_a_manifest(pod: Pod) -> None:
    await store_backup(pod.folder, LARGE)
    pod.monkeypatch.setenv(NAME_VARIABLE, "nightly")
    pod.monkeypatch.delenv(IMPORT_VARIABLE)
    assert (await pod.error_of(None)).code is ErrorCode.QUOTA_EXCEEDED
    assert await pod.run(None, max_revision=2**40, quota_bytes=3 * MIB)
