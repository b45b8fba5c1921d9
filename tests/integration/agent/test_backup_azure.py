"""Tests the agent's backup programs against a real etcd and Azurite, the emulator of Azure Blob Storage."""

import base64
import hashlib
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from etcd_operator.agent.backup.compare import compare
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.bucket import UPLOAD_PART_BYTES
from etcd_operator.agent.store.errors import ObjectNotFoundError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.core.helper.protocol import EXIT_RETRYABLE, TASK_VARIABLE, UID_VARIABLE, data_name
from integration.agent.backup_harness import MIB, environment, run, run_restored_etcd, save_task
from integration.azurite import ACCOUNT, ACCOUNT_KEY, CONTAINER, run_azurite
from integration.etcd_processes import LocalEtcd, local_etcd
from support.encryption import KEY_FILE, RECIPIENT, identity_environment

pytestmark = pytest.mark.slow

KEY_VARIABLE = "AZURE_STORAGE_ACCOUNT_KEY"
WRONG_KEY = base64.b64encode(b"wrong").decode()


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_azurite(tmp_path_factory.mktemp("azurite")) as url:
        yield url


@pytest.fixture
async def etcd(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    async with local_etcd(tmp_path) as opened:
        await opened.bootstrap(1)
        yield opened


@pytest.fixture
def store(endpoint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BackupStore:
    """The store that the programs use, opened in this process."""
    monkeypatch.setenv(KEY_VARIABLE, ACCOUNT_KEY)
    return open_store(store_environment(endpoint, "unused", tmp_path))


def store_environment(
    endpoint: str, name: str, folder: Path, *, key: str = ACCOUNT_KEY, container: str = CONTAINER
) -> dict[str, str]:
    azure = {"account": ACCOUNT, "container": container, "prefix": "tenant-a/", "endpoint": endpoint}
    return environment({"azure": azure}, name, folder, {KEY_VARIABLE: key, UID_VARIABLE: "uid"}, b"")


@pytest.mark.parametrize("recipients", [(), (RECIPIENT,)], ids=["plain", "encrypted"])
async def test_backup_is_saved_verified_fetched_and_deleted(
    etcd: LocalEtcd, endpoint: str, store: BackupStore, recipients: tuple[str, ...]
) -> None:
    for number in range(14):
        await etcd.client.put(etcd.endpoint("m0"), f"{number}".encode(), os.urandom(MIB), timeout=20)
    environ = store_environment(endpoint, "whole", etcd.folder)
    environ[TASK_VARIABLE] = await save_task(etcd, "whole", "uid", verify="Restore", recipients=recipients)
    environ |= identity_environment(etcd.folder, KEY_FILE)
    result, snapshot = etcd.folder / "result.json", etcd.folder / "snapshot.db"

    saved = (await run("save", environ, result)).done
    assert (saved["keys"], saved["verified"]) == (14, "Checksum")
    assert saved["stored_bytes"] > 2 * UPLOAD_PART_BYTES

    assert (await run("fetch", environ, result, str(snapshot))).done
    assert hashlib.sha256(snapshot.read_bytes()).hexdigest() == saved["snapshot_sha256"]
    async with run_restored_etcd(etcd.folder, etcd.version) as restored:
        assert (await compare(store, "whole", etcd.client, restored))["verified"] == "Restore"

    assert (await run("remove", environ, result)).done == {"deleted": True, "freed": True}
    assert await store.get("whole.json") is None
    with pytest.raises(ObjectNotFoundError):
        await anext(store.read(data_name("whole", "uid", encrypted=bool(recipients))))
    assert (await run("remove", environ, result)).done == {"deleted": True, "freed": True}


@pytest.mark.parametrize("program", ["save", "fetch", "remove"])
@pytest.mark.parametrize(
    ("settings", "expected_text"),
    [
        pytest.param({"key": WRONG_KEY}, "Check the Azure credentials", id="wrong key"),
        pytest.param({"container": "nowhere"}, "Create the Azure container", id="missing container"),
    ],
)
async def test_store_errors_name_the_cause(
    etcd: LocalEtcd, endpoint: str, program: str, settings: dict[str, str], expected_text: str
) -> None:
    environ = store_environment(endpoint, "refused", etcd.folder, **settings)
    environ[TASK_VARIABLE] = await save_task(etcd, "refused", "uid", verify="Checksum")
    arguments = [str(etcd.folder / "snapshot.db")] if program == "fetch" else []
    result = await run(program, environ, etcd.folder / "result.json", *arguments)
    assert result.code == EXIT_RETRYABLE
    assert expected_text in result.output["error"]["message"]
