"""Tests for the backup commands with a directory store. Integration tests cover real etcd and S3."""

import asyncio
import errno
import json
import os
import re
import shutil
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import obstore
import pytest
from obstore.exceptions import GenericError, PermissionDeniedError

from etcd_operator.agent.__main__ import main
from etcd_operator.agent.backup import source
from etcd_operator.agent.backup.compare import compare
from etcd_operator.agent.backup.member_choice import (
    MAX_SOURCE_LAG_ENTRIES,
    choose_member,
    describe_ineligible_members,
    is_corrupt,
)
from etcd_operator.agent.backup.remove import remove
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress, serve_reports
from etcd_operator.agent.replay.fetch import fetch
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.bucket import _create_obstore
from etcd_operator.agent.store.errors import ObjectNotFoundError, StoreError, translate_store_errors
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.settings import BucketSettings
from etcd_operator.api.store import Store
from etcd_operator.clients import progress as progress_client
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.progress import fetch_progress
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.etcd.auth import AuthStatus
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, KeyHash, MemberProbe, MemberReport
from etcd_operator.core.helper.progress import NoProgress, ProgressReport
from etcd_operator.core.helper.protocol import (
    EXIT_PERMANENT,
    EXIT_RETRYABLE,
    NAME_VARIABLE,
    STORE_VARIABLE,
    ErrorCode,
    data_name,
)
from etcd_operator.core.store.metadata import BackupManifest, UnreadableManifestError, manifest_name
from support.helpers import agent_error
from unit.agent.backup.helpers import SNAPSHOT, store_backup


def files(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


async def test_fetch_returns_original_snapshot(tmp_path: Path) -> None:
    store, _ = await store_backup(tmp_path / "store")
    result = await fetch(store, "nightly", tmp_path / "snapshot.db")
    assert files(tmp_path) == {"snapshot.db": SNAPSHOT}
    assert result["revision"] == 7


@pytest.mark.parametrize(
    ("damage", "expected_text"),
    [
        (lambda stored: stored[:-9], r"The stored object is truncated after \d+ bytes"),
        (lambda stored: b"", "The stored object is truncated after 0 bytes"),
        (
            lambda stored: stored[:40] + bytes([stored[40] ^ 1]) + stored[41:],
            "The stored object cannot be decompressed",
        ),
    ],
    ids=["cut", "empty", "flipped"],
)
async def test_damaged_backup_fails_permanently_and_leaves_no_file(
    tmp_path: Path, damage: Callable[[bytes], bytes], expected_text: str
) -> None:
    store, _ = await store_backup(tmp_path / "store")
    data = tmp_path / "store" / data_name("nightly", "uid", encrypted=False)
    data.write_bytes(damage(data.read_bytes()))
    with pytest.raises(AgentError, match=f"^Backup nightly is damaged. {expected_text}.$") as failed:
        await fetch(store, "nightly", tmp_path / "snapshot.db")
    assert not failed.value.retryable
    assert failed.value.code is ErrorCode.BACKUP_DAMAGED
    assert not files(tmp_path)


async def test_backup_without_its_data_file_is_damaged(tmp_path: Path) -> None:
    store, _ = await store_backup(tmp_path / "store")
    (tmp_path / "store" / data_name("nightly", "uid", encrypted=False)).unlink()
    with pytest.raises(AgentError, match="does not exist") as failed:
        await fetch(store, "nightly", tmp_path / "snapshot.db")
    assert (failed.value.code, failed.value.retryable) == (ErrorCode.BACKUP_DAMAGED, False)


@pytest.mark.parametrize(("free", "code"), [(14, EXIT_RETRYABLE), (15.1, EXIT_RETRYABLE), (16, 0)])
def test_fetch_keeps_free_space_above_eviction_threshold(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free: float, code: int
) -> None:
    asyncio.run(store_backup(tmp_path / "store"))
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path / "store")}))
    monkeypatch.setenv(NAME_VARIABLE, "nightly")
    disk = SimpleNamespace(total=100 * 2**30, free=int(free * 2**30))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    assert main(["fetch", str(tmp_path / "snapshot.db"), "--result", str(tmp_path / "result")]) == code
    assert (tmp_path / "snapshot.db").exists() is (code == 0)
    assert (f"The node's disk has {disk.free // 2**20} MiB free" in (tmp_path / "result").read_text()) is (
        code == EXIT_RETRYABLE
    )


LOCAL_ENDPOINT = Endpoint(address="127.0.0.1:1")


class FakeRestoredEtcd:
    """A fake client for an etcd that was restored from a backup."""

    def __init__(self, *, keys: int = 5, value: int = 1, compacted: int = 3) -> None:
        self.keys = keys
        self.found = KeyHash(revision=7, hash=value, compact_revision=compacted)

    async def get(self, _endpoint: Endpoint, _key: bytes) -> None:
        return None

    async def count(self, _endpoint: Endpoint, *, revision: int, **_: float) -> tuple[int, int]:
        return self.keys, revision

    async def hash_kv(self, _endpoint: Endpoint, _revision: int, **_: float) -> KeyHash:
        return self.found


@pytest.mark.parametrize(
    ("differs", "expected_text"),
    [
        ({"keys": 4}, "The test restore has 4 keys at revision 7, but etcd had 5"),
        ({"compacted": 2}, "The test restore is compacted at revision 2, not 3"),
        ({"value": 9}, "The test restore's keys hash to 9, but etcd reported 1"),
    ],
)
async def test_backup_that_fails_comparison_cannot_be_fetched(
    tmp_path: Path, differs: dict[str, int], expected_text: str
) -> None:
    store, _ = await store_backup(tmp_path / "store")
    assert (await compare(store, "nightly", cast(EtcdClient, FakeRestoredEtcd()), LOCAL_ENDPOINT))[
        "verified"
    ] == "Restore"
    with pytest.raises(AgentError, match=expected_text) as failed:
        await compare(store, "nightly", cast(EtcdClient, FakeRestoredEtcd(**differs)), LOCAL_ENDPOINT)
    assert not failed.value.retryable
    with pytest.raises(AgentError, match=f"must not be used. {expected_text}"):
        await fetch(store, "nightly", tmp_path / "snapshot.db")


async def test_failed_comparison_is_final_on_immutable_store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store, _ = await store_backup(tmp_path / "store")

    async def refuse(_name: str, _content: bytes) -> None:
        raise StoreError("the object is under retention")

    monkeypatch.setattr(store, "put", refuse)
    with pytest.raises(AgentError, match=r"The test restore has 4 keys.*the object is under retention") as failed:
        await compare(store, "nightly", cast(EtcdClient, FakeRestoredEtcd(keys=4)), LOCAL_ENDPOINT)
    assert not failed.value.retryable


async def test_failed_or_missing_backup_is_not_fetched(tmp_path: Path) -> None:
    store, _ = await store_backup(tmp_path / "store", verification_error="The keys differ.")
    with pytest.raises(AgentError, match=r"must not be used\. The keys differ."):
        await fetch(store, "nightly", tmp_path / "snapshot.db")
    with pytest.raises(AgentError, match="Backup other does not exist"):
        await fetch(store, "other", tmp_path / "snapshot.db")


async def test_backup_is_deleted_only_with_matching_uid(tmp_path: Path) -> None:
    store, _ = await store_backup(tmp_path)
    assert await remove(store, "nightly", backup="another") == {"deleted": False, "freed": True}
    assert len(files(tmp_path)) == 2
    assert await remove(store, "nightly", backup="uid") == {"deleted": True, "freed": True}
    assert await remove(store, "nightly", backup="uid") == {"deleted": True, "freed": True}
    assert not files(tmp_path)


async def test_missing_parent_directories_are_created(tmp_path: Path) -> None:
    store = Folder(tmp_path / "tenants" / "a")
    assert await store.get(manifest_name("nightly")) is None
    await store.put(manifest_name("nightly"), b"{}")
    assert await store.get(manifest_name("nightly")) == b"{}"


async def test_interrupted_write_keeps_previous_file(tmp_path: Path) -> None:
    async def breaks() -> AsyncIterator[bytes]:
        yield b"half"
        raise EtcdError(ErrorKind.UNAVAILABLE, "the connection broke")

    store = Folder(tmp_path)
    await store.put("a", b"whole")
    with pytest.raises(EtcdError):
        await store.write("a", breaks())
    assert files(tmp_path) == {"a": b"whole"}


async def test_manifest_round_trips_and_rejects_unknown_formats(tmp_path: Path) -> None:
    _, manifest = await store_backup(tmp_path)
    assert BackupManifest.parse(manifest.to_json()) == manifest
    with pytest.raises(UnreadableManifestError, match="format 3"):
        BackupManifest.parse(replace(manifest, format=3).to_json())
    for garbage in ("", "[]", "{}", '{"format": 1}', manifest.to_json().replace("118", "x")[:-9]):
        with pytest.raises(UnreadableManifestError):
            BackupManifest.parse(garbage)


async def test_bit_flip_in_manifest_is_detected_or_harmless(tmp_path: Path) -> None:
    _, manifest = await store_backup(tmp_path)
    content, refused = bytearray(manifest.to_json().encode()), 0
    for at, bit in product(range(len(content)), range(8)):
        content[at] ^= 1 << bit
        try:
            assert BackupManifest.parse(bytes(content)) == manifest
        except UnreadableManifestError:
            refused += 1
        content[at] ^= 1 << bit
    assert refused > 6 * len(content)


async def test_manifest_without_digest_is_rejected(tmp_path: Path) -> None:
    _, manifest = await store_backup(tmp_path)
    fields = json.loads(manifest.to_json())
    del fields["digest"]
    with pytest.raises(UnreadableManifestError, match="digest does not match"):
        BackupManifest.parse(json.dumps(fields))


def test_store_errors_are_translated() -> None:
    cases = [
        (
            PermissionDeniedError("<Code>InvalidKey</Code><Message>No such key.</Message>"),
            r"No such key \(InvalidKey\)",
        ),
        (GenericError("<Code>Malformed</Code><Message>Region &#34;a&#34; is wrong</Message>"), 'Region "a" is wrong'),
        (GenericError("<Code>ServerBusy</Code><Message>Busy.\nRequestId:0a1d</Message>"), r"Busy \(ServerBusy\)\.$"),
        (PermissionDeniedError("<Message>Server failed to authenticate the request."), "Check the Azure credentials"),
        (FileNotFoundError("... <Code>NoSuchBucket</Code> ..."), "Create the bucket"),
        (OSError(errno.ENOSPC, "No space left on device"), "The volume is full"),
        (GenericError("Generic S3 error:  something\nnew\n\nDebug source: ..."), "Generic S3 error: something new"),
    ]
    for error, expected_text in cases:
        with pytest.raises(StoreError, match=expected_text) as raised, translate_store_errors("read", "etcd/nightly"):
            raise error
        assert not isinstance(raised.value, ObjectNotFoundError)


@pytest.mark.parametrize(
    ("code", "expected_text"),
    [
        ("InvalidAccessKeyId", "Correct AWS_ACCESS_KEY_ID."),
        (
            "SignatureDoesNotMatch",
            "Correct AWS_SECRET_ACCESS_KEY.",
        ),
        ("InvalidToken", "Correct AWS_SESSION_TOKEN."),
        (
            "ExpiredToken",
            "Renew AWS_SESSION_TOKEN and its keys.",
        ),
        ("AccessDenied", "Check the permissions of the credentials, and the bucket policy."),
    ],
)
def test_credential_errors_include_remediation(code: str, expected_text: str) -> None:
    answer = f"Client error with status 403 Forbidden: <Error><Code>{code}</Code><Message>No.</Message></Error>"
    message = f"Cannot read etcd/nightly: No ({code}). {expected_text}"
    with pytest.raises(StoreError, match=f"^{re.escape(message)}$"), translate_store_errors("read", "etcd/nightly"):
        raise PermissionDeniedError(answer)


@pytest.mark.parametrize(
    ("expected", "address"),
    [
        ({}, "https://s3.eu-central-1.amazonaws.com/etcd/a"),
        ({"pathStyle": False}, "https://etcd.s3.eu-central-1.amazonaws.com/a"),
        ({"endpoint": "https://s3.example:9000"}, "https://s3.example:9000/etcd/a"),
        ({"endpoint": "https://s3.example:9000", "pathStyle": False}, "https://etcd.s3.example:9000/a"),
    ],
)
def test_s3_url_respects_region_and_path_style(
    monkeypatch: pytest.MonkeyPatch, expected: dict[str, Any], address: str
) -> None:
    for key in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(key, "k")
    store = Store.model_validate({"s3": {"bucket": "etcd", "region": "eu-central-1", **expected}})
    environment = {item["name"]: item["value"] for item in store_access(store, "nightly").env}
    created = _create_obstore(BucketSettings(**json.loads(environment[STORE_VARIABLE])), has_checksum=False)
    url, _, query = obstore.sign(created, "GET", "a", timedelta(minutes=1)).partition("?")
    assert url == address
    assert "%2Feu-central-1%2Fs3%2F" in query


def test_malformed_credentials_are_retryable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", "no key at all")
    config = {"kind": "azure", "bucket": "b", "prefix": "", "url": "", "config": {"account_name": "a"}}
    with pytest.raises(StoreError, match="Invalid Access Key") as failed:
        open_store({STORE_VARIABLE: json.dumps(config)})
    assert failed.value.retryable


@pytest.mark.parametrize(("retryable", "code"), [(True, EXIT_RETRYABLE), (False, EXIT_PERMANENT)])
def test_failure_sets_termination_message_and_exit_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, retryable: bool, code: int
) -> None:
    async def fails() -> dict[str, Any]:
        raise AgentError(ErrorCode.STORE_ERROR, "No bucket.", retryable=retryable)

    monkeypatch.setattr("etcd_operator.agent.backup.save.main", fails)
    assert main(["save", f"--result={tmp_path / 'result'}"]) == code
    assert json.loads((tmp_path / "result").read_text()) == agent_error(
        "No bucket.", retryable=retryable, code="StoreError"
    )


def test_sigterm_runs_cleanup_and_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    in_order = []

    async def goes_on() -> dict[str, Any]:
        try:
            os.kill(os.getpid(), 15)
            await asyncio.sleep(60)
        finally:
            in_order.append(True)
        return {}

    monkeypatch.setattr("etcd_operator.agent.backup.save.main", goes_on)
    assert main(["save", f"--result={tmp_path / 'result'}"]) == EXIT_RETRYABLE
    assert in_order
    assert "stopped" in (tmp_path / "result").read_text()


async def test_progress_is_served_over_tcp() -> None:
    async with await serve_reports(lambda: Progress(phase="Saving", done=3, total=9), port=0) as server:
        port = next(item for item in server.sockets if item.family == socket.AF_INET).getsockname()[1]
        assert await fetch_progress("127.0.0.1", port) == ProgressReport(phase="Saving", done=3, total=9)
    assert await fetch_progress("127.0.0.1", port) is NoProgress.UNKNOWN


@pytest.mark.merge
@pytest.mark.parametrize(("has_proxy", "expected"), [(False, NoProgress.SILENT), (True, NoProgress.UNKNOWN)])
async def test_silent_pod_is_distinguished_from_a_silent_proxy(
    monkeypatch: pytest.MonkeyPatch, has_proxy: bool, expected: NoProgress
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen, socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        if has_proxy:
            other.listen()
        monkeypatch.setattr(progress_client, "UNUSED_PORT", other.getsockname()[1])
        assert await fetch_progress("127.0.0.1", frozen.getsockname()[1]) is expected


async def test_progress_is_cached(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answers = iter(ProgressReport(phase="Saving", done=done, total=9) for done in range(9))

    async def ask(_: str) -> ProgressReport:
        return next(answers)

    progresses = progress_client.ProgressReader(ask, lambda: 0.0)
    assert [(await progresses.get("10.0.0.1")).done for _ in range(3)] == [0, 0, 0]  # type: ignore[union-attr]
    monkeypatch.setattr(progress_client, "PROGRESS_TTL_SECONDS", 0.0)
    assert (await progresses.get("10.0.0.1")).done == 1  # type: ignore[union-attr]


def answer(
    member: int, *, applied: int = 5000, leader: int = 1, learner: bool = False, healthy: bool = True
) -> MemberProbe:
    report = MemberReport(
        cluster_id=0xC1,
        member_id=member,
        version="3.7.5",
        leader_id=leader,
        is_learner=learner,
        raft_index=applied,
        raft_applied_index=applied,
        raft_term=2,
        revision=7,
        db_size=1,
        db_size_in_use=1,
    )
    return MemberProbe(status=report, members=None, linearizable=healthy, error=None, asked_at=datetime.now(UTC))


def refused_answer() -> MemberProbe:
    error = EtcdError(ErrorKind.REFUSED, "connection refused")
    return MemberProbe(status=None, members=None, linearizable=False, error=error, asked_at=datetime.now(UTC))


def test_caught_up_follower_is_preferred_source() -> None:
    assert choose_member({"a": answer(1), "b": answer(2), "c": answer(3, applied=5001)}, cluster_id="c1") == "c"


def test_leader_is_preferred_to_lagging_or_partitioned_follower() -> None:
    assert (
        choose_member({"a": answer(1), "b": answer(2, applied=4999 - MAX_SOURCE_LAG_ENTRIES)}, cluster_id="c1") == "a"
    )
    assert choose_member({"a": answer(1), "b": answer(2, healthy=False)}, cluster_id="c1") == "a"


def test_learner_or_foreign_member_is_never_chosen() -> None:
    answers = {"a": answer(2, learner=True), "b": refused_answer()}
    assert choose_member(answers, cluster_id="c1") is None
    assert (
        describe_ineligible_members(answers, cluster_id="c1")
        == "Member a is a learner. Member b is unavailable: connection refused."
    )
    assert choose_member({"a": answer(1)}, cluster_id="c2") is None
    assert "cluster ID c1 instead of c2" in describe_ineligible_members({"a": answer(1)}, cluster_id="c2")


def test_most_advanced_member_is_chosen_without_quorum() -> None:
    assert (
        choose_member({"a": answer(1, healthy=False), "b": answer(2, healthy=False, applied=5001)}, cluster_id="c1")
        == "b"
    )


@pytest.mark.parametrize(("member", "corrupt"), [("", {"a", "b"}), ("memberID:2 ", {"b"})])
def test_corrupt_alarm_marks_named_member_or_all_members(member: str, corrupt: set[str]) -> None:
    answers = {"a": answer(1), "b": answer(2)}
    assert answers["a"].status
    alarmed = replace(answers["a"].status, errors=(f"{member}alarm:CORRUPT ",))
    answers["a"] = replace(answers["a"], status=alarmed)
    assert {name for name in answers if is_corrupt(answers, name)} == corrupt


async def test_snapshot_that_never_starts_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """This happens when the member's disk hangs, because etcd writes to disk before it sends a snapshot."""
    ended = []

    async def fake_ask(*_: Any) -> dict[str, MemberProbe]:
        return {"a-0": answer(1)}

    async def hangs(*_: object) -> AsyncIterator[tuple[bytes, int]]:
        try:
            await asyncio.sleep(60)
            yield b"", 0
        finally:
            ended.append(True)

    class Client(EtcdClient):
        async def count(self, *_: Any, **__: Any) -> tuple[int, int]:
            return 5, 1

        async def auth_status(self, *_: Any, **__: Any) -> AuthStatus:
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")

    monkeypatch.setattr(source, "probe_members", fake_ask)
    monkeypatch.setattr(source, "snapshot", hangs)
    monkeypatch.setattr(source, "SNAPSHOT_IDLE_TIMEOUT_SECONDS", 0.05)
    members = {"a-0": Endpoint(address="127.0.0.1:1")}
    with pytest.raises(AgentError, match="a-0 failed: etcd sent no data for"):
        async with asyncio.timeout(5):
            await source.find_source(Client(), members, cluster_id="c1", with_hash=False)
    assert ended
