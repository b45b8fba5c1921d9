"""The programs that work on backups, with a folder as their store; real etcds and S3 are in the integration tests."""

import asyncio
import errno
import hashlib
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

from etcd_operator.agent.backup import source
from etcd_operator.agent.backup.compare import compare
from etcd_operator.agent.backup.member_choice import LAG, choose, is_corrupt, why_none
from etcd_operator.agent.backup.remove import remove
from etcd_operator.agent.common.outcome import FailedError, run
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.restore import fetch as fetching
from etcd_operator.agent.restore.fetch import fetch
from etcd_operator.agent.store.backends import Folder, _library_store, open_store
from etcd_operator.agent.store.errors import StoreError, plain_error
from etcd_operator.agent.store.stream import Packer
from etcd_operator.api import Store
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.controllers.backup import observe as telling
from etcd_operator.controllers.backup.observe import how_far
from etcd_operator.controllers.backup.state import HowFar
from etcd_operator.core.backup.metadata import BackupManifest, KeysHash, UnreadableManifestError, manifest_name
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Endpoint, KeyHash, MemberReport
from etcd_operator.core.helper.protocol import AGAIN, FINAL, NAME_VARIABLE, STORE_VARIABLE, data_name

DATABASE = hashlib.sha256(b"page").digest() * 16 * 300
SNAPSHOT = DATABASE + hashlib.sha256(DATABASE).digest()


async def pieces(*content: bytes) -> AsyncIterator[bytes]:
    for each in content:
        yield each


def files(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


async def stored(folder: Path, **differs: Any) -> tuple[Folder, BackupManifest]:
    """A backup called `nightly` in a store."""
    store, packer = Folder(folder), Packer()
    first = packer.pack(SNAPSHOT)
    last, sha256 = packer.finish()
    await store.write(data_name("nightly", "uid"), pieces(first, last))
    facts: dict[str, Any] = {
        "name": "nightly",
        "backup": "uid",
        "cluster": "a",
        "cluster_id": "c1",
        "member": "a-1",
        "members": ("a-0", "a-1"),
        "etcd_version": "3.7.3",
        "revision": 7,
        "latest_revision": 8,
        "compacted_revision": 3,
        "keys": 5,
        "confirmed": True,
        "snapshot_bytes": len(SNAPSHOT),
        "snapshot_sha256": sha256,
        "stored_bytes": packer.size,
        "stored_sha256": packer.stored_sha256,
        "began_at": "2026-12-01T12:00:00Z",
        "ended_at": "2026-12-01T12:00:02Z",
        "hash": KeysHash(value=1, revision=7, compacted=3),
    }
    manifest = BackupManifest(**(facts | differs))
    await store.put(manifest_name("nightly"), manifest.to_json().encode())
    return store, manifest


async def test_a_backup_is_fetched_as_etcd_sent_it(tmp_path: Path) -> None:
    store, _ = await stored(tmp_path / "store")
    told = await fetch(store, "nightly", tmp_path / "snapshot.db")
    assert files(tmp_path) == {"snapshot.db": SNAPSHOT}
    assert told["revision"] == 7


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda stored: stored[:-9], r"the stored object was cut short: only \d+ bytes of it are left"),
        (lambda stored: b"", "the stored object was cut short: only 0 bytes of it are left"),
        (
            lambda stored: stored[:40] + bytes([stored[40] ^ 1]) + stored[41:],
            "the stored object is not what was written: it cannot be decompressed",
        ),
    ],
    ids=["cut", "empty", "flipped"],
)
async def test_a_damaged_backup_leaves_no_file_and_is_told_as_one_to_be_replaced(
    tmp_path: Path, damage: Callable[[bytes], bytes], words: str
) -> None:
    store, _ = await stored(tmp_path / "store")
    data = tmp_path / "store" / data_name("nightly", "uid")
    data.write_bytes(damage(data.read_bytes()))
    with pytest.raises(FailedError, match=f"^backup nightly is damaged: {words}; restore another one$") as failed:
        await fetch(store, "nightly", tmp_path / "snapshot.db")
    assert failed.value.final
    assert not files(tmp_path)


@pytest.mark.parametrize(("free", "code"), [(14, AGAIN), (16, 0)])
def test_a_trial_restore_leaves_a_node_the_room_without_which_pods_are_evicted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free: int, code: int
) -> None:
    asyncio.run(stored(tmp_path / "store"))
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path / "store")}))
    monkeypatch.setenv(NAME_VARIABLE, "nightly")
    disk = SimpleNamespace(total=100 * 2**30, free=free * 2**30)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    assert fetching.main([str(tmp_path / "snapshot.db"), "--result", str(tmp_path / "told")]) == code
    assert (tmp_path / "snapshot.db").exists() is (code == 0)
    assert ("the node's disk has 14336 MiB left" in (tmp_path / "told").read_text()) is (code == AGAIN)


HERE = Endpoint(address="127.0.0.1:1")


class Restored:
    """Stands in for the etcd that was made of a backup."""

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
    ("differs", "words"),
    [
        ({"keys": 4}, "it has 4 keys at revision 7, and etcd had 5"),
        ({"compacted": 2}, "it was compacted at 2, and etcd at 3"),
        ({"value": 9}, "its keys hash to 9 at revision 7, not 1"),
    ],
)
async def test_a_backup_with_other_keys_than_the_etcd_had_is_refused_from_its_trial_on(
    tmp_path: Path, differs: dict[str, int], words: str
) -> None:
    store, _ = await stored(tmp_path / "store")
    assert (await compare(store, "nightly", cast(EtcdClient, Restored()), HERE))["verified"] == "Restore"
    with pytest.raises(FailedError, match=words) as failed:
        await compare(store, "nightly", cast(EtcdClient, Restored(**differs)), HERE)
    assert failed.value.final
    with pytest.raises(FailedError, match=f"must not be restored: restored, {words}"):
        await fetch(store, "nightly", tmp_path / "snapshot.db")


async def test_a_backup_with_other_keys_is_refused_also_by_a_store_that_lets_nothing_be_overwritten(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, _ = await stored(tmp_path / "store")

    async def refuse(_name: str, _content: bytes) -> None:
        raise StoreError("the object is under retention")

    monkeypatch.setattr(store, "put", refuse)
    with pytest.raises(FailedError, match=r"it has 4 keys.*the object is under retention") as failed:
        await compare(store, "nightly", cast(EtcdClient, Restored(keys=4)), HERE)
    assert failed.value.final


async def test_what_is_no_backup_is_not_fetched(tmp_path: Path) -> None:
    store, _ = await stored(tmp_path / "store", failed="its keys were others")
    with pytest.raises(FailedError, match="must not be restored: its keys were others"):
        await fetch(store, "nightly", tmp_path / "snapshot.db")
    with pytest.raises(FailedError, match="no backup other"):
        await fetch(store, "other", tmp_path / "snapshot.db")


async def test_a_backup_is_deleted_only_for_the_one_that_it_was_made_for(tmp_path: Path) -> None:
    store, _ = await stored(tmp_path)
    assert await remove(store, "nightly", backup="another") == {"deleted": False}
    assert len(files(tmp_path)) == 2
    assert await remove(store, "nightly", backup="uid") == {"deleted": True}
    assert await remove(store, "nightly", backup="uid") == {"deleted": True}
    assert not files(tmp_path)


async def test_a_folder_below_one_that_is_missing_is_made(tmp_path: Path) -> None:
    store = Folder(tmp_path / "tenants" / "a")
    assert await store.get(manifest_name("nightly")) is None
    await store.put(manifest_name("nightly"), b"{}")
    assert await store.get(manifest_name("nightly")) == b"{}"


async def test_half_a_file_is_never_seen_and_the_former_one_stays(tmp_path: Path) -> None:
    async def breaks() -> AsyncIterator[bytes]:
        yield b"half"
        raise EtcdError("unavailable", "the connection broke")

    store = Folder(tmp_path)
    await store.put("a", b"whole")
    with pytest.raises(EtcdError):
        await store.write("a", breaks())
    assert files(tmp_path) == {"a": b"whole"}


async def test_a_manifest_comes_back_as_it_was_and_a_newer_format_is_refused(tmp_path: Path) -> None:
    _, manifest = await stored(tmp_path)
    assert BackupManifest.parse(manifest.to_json()) == manifest
    with pytest.raises(UnreadableManifestError, match="format 2"):
        BackupManifest.parse(replace(manifest, format=2).to_json())
    for garbage in ("", "[]", "{}", '{"format": 1}', manifest.to_json().replace("118", "x")[:-9]):
        with pytest.raises(UnreadableManifestError):
            BackupManifest.parse(garbage)


async def test_whatever_bit_of_a_manifest_is_flipped_it_says_the_truth_or_nothing(tmp_path: Path) -> None:
    _, manifest = await stored(tmp_path)
    content, refused = bytearray(manifest.to_json().encode()), 0
    for at, bit in product(range(len(content)), range(8)):
        content[at] ^= 1 << bit
        try:
            assert BackupManifest.parse(bytes(content)) == manifest
        except UnreadableManifestError:
            refused += 1
        content[at] ^= 1 << bit
    assert refused > 6 * len(content)


async def test_a_manifest_of_before_there_was_a_digest_is_read(tmp_path: Path) -> None:
    _, manifest = await stored(tmp_path)
    facts = json.loads(manifest.to_json())
    del facts["digest"]
    assert BackupManifest.parse(json.dumps(facts)) == manifest


def test_the_words_of_stores_become_plain_ones() -> None:
    cases = [
        (
            PermissionDeniedError("<Code>InvalidKey</Code><Message>No such key.</Message>"),
            r"No such key \(InvalidKey\)",
        ),
        (GenericError("<Code>ServerBusy</Code><Message>Busy.\nRequestId:0a1d</Message>"), r"Busy \(ServerBusy\)$"),
        (PermissionDeniedError("<Message>Server failed to authenticate the request."), "^Azure does not accept"),
        (FileNotFoundError("... <Code>NoSuchBucket</Code> ..."), "the bucket does not exist"),
        (OSError(errno.ENOSPC, "No space left on device"), "the volume is full"),
        (GenericError("Generic S3 error:  something\nnew\n\nDebug source: ..."), "Generic S3 error: something new"),
    ]
    for error, words in cases:
        with pytest.raises(StoreError, match=words) as told, plain_error("etcd/nightly"):
            raise error
        assert not told.value.missing


@pytest.mark.parametrize(
    ("code", "words"),
    [
        ("InvalidAccessKeyId", "the access key is not known there (InvalidAccessKeyId): correct AWS_ACCESS_KEY_ID"),
        (
            "SignatureDoesNotMatch",
            "the secret key is wrong (SignatureDoesNotMatch): correct AWS_SECRET_ACCESS_KEY",
        ),
        ("InvalidToken", "the session token is wrong (InvalidToken): correct AWS_SESSION_TOKEN"),
        (
            "ExpiredToken",
            "the credentials have expired (ExpiredToken): renew AWS_SESSION_TOKEN and the keys that belong to it",
        ),
        ("AccessDenied", "the credentials do not allow it (AccessDenied): give them that right at the store"),
    ],
)
def test_wrong_credentials_are_told_with_what_to_correct(code: str, words: str) -> None:
    answer = f"Client error with status 403 Forbidden: <Error><Code>{code}</Code><Message>No.</Message></Error>"
    with pytest.raises(StoreError, match=f"^{re.escape(words)}$"), plain_error("etcd/nightly"):
        raise PermissionDeniedError(answer)


@pytest.mark.parametrize(
    ("told", "address"),
    [
        ({}, "https://s3.eu-central-1.amazonaws.com/etcd/a"),
        ({"pathStyle": False}, "https://etcd.s3.eu-central-1.amazonaws.com/a"),
        ({"endpoint": "https://s3.example:9000"}, "https://s3.example:9000/etcd/a"),
        ({"endpoint": "https://s3.example:9000", "pathStyle": False}, "https://etcd.s3.example:9000/a"),
    ],
)
def test_requests_go_to_the_region_and_name_the_bucket_where_the_user_wants_it(
    monkeypatch: pytest.MonkeyPatch, told: dict[str, Any], address: str
) -> None:
    for key in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(key, "k")
    store = Store.model_validate({"s3": {"bucket": "etcd", "region": "eu-central-1", **told}})
    environment = {each["name"]: each["value"] for each in store_access(store, "nightly").env}
    made = _library_store(json.loads(environment[STORE_VARIABLE]))
    url, _, query = obstore.sign(made, "GET", "a", timedelta(minutes=1)).partition("?")
    assert url == address
    assert "%2Feu-central-1%2Fs3%2F" in query


def test_credentials_that_make_no_sense_may_be_corrected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", "no key at all")
    told = {"kind": "azure", "bucket": "b", "prefix": "", "config": {"account_name": "a"}}
    with pytest.raises(StoreError, match="Invalid Access Key") as failed:
        open_store({STORE_VARIABLE: json.dumps(told)})
    assert not failed.value.final


@pytest.mark.parametrize(("final", "code"), [(False, AGAIN), (True, FINAL)])
def test_a_failure_is_told_in_the_last_words_and_by_the_exit_code(tmp_path: Path, final: bool, code: int) -> None:
    async def fails() -> dict[str, Any]:
        raise FailedError("the bucket does not exist", final=final)

    assert run(fails, told_to=tmp_path / "told") == code
    assert json.loads((tmp_path / "told").read_text()) == {"error": "the bucket does not exist", "final": final}


def test_a_program_that_is_stopped_says_so_after_putting_things_in_order(tmp_path: Path) -> None:
    in_order = []

    async def goes_on() -> dict[str, Any]:
        try:
            os.kill(os.getpid(), 15)
            await asyncio.sleep(60)
        finally:
            in_order.append(True)
        return {}

    assert run(goes_on, told_to=tmp_path / "told") == AGAIN
    assert in_order
    assert "stopped" in (tmp_path / "told").read_text()


async def test_progress_is_told_to_whoever_connects() -> None:
    async with await Progress(phase="Saving", done=3, total=9).serve(port=0) as server:
        port = next(each for each in server.sockets if each.family == socket.AF_INET).getsockname()[1]
        assert await how_far("127.0.0.1", port) == HowFar(phase="Saving", done=3, total=9)
    assert await how_far("127.0.0.1", port) is None


async def test_progress_is_not_asked_for_again_by_each_look_at_the_status_that_told_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answers = iter(HowFar(phase="Saving", done=done, total=9) for done in range(9))

    async def ask(_: str) -> HowFar:
        return next(answers)

    monkeypatch.setattr(telling, "how_far", ask)
    progresses = telling.Progresses()
    assert [(await progresses.at("10.0.0.1")).done for _ in range(3)] == [0, 0, 0]  # type: ignore[union-attr]
    monkeypatch.setattr(telling, "HOLDS", 0.0)
    assert (await progresses.at("10.0.0.1")).done == 1  # type: ignore[union-attr]


def answer(member: int, *, applied: int = 5000, leader: int = 1, learner: bool = False, well: bool = True) -> Answer:
    report = MemberReport(
        cluster_id=0xC1,
        member_id=member,
        version="3.7.3",
        leader_id=leader,
        is_learner=learner,
        raft_index=applied,
        raft_applied_index=applied,
        raft_term=2,
        revision=7,
        db_size=1,
        db_size_in_use=1,
    )
    return Answer(status=report, members=None, linearizable=well, error=None, asked_at=datetime.now(UTC))


def silent() -> Answer:
    error = EtcdError("refused", "connection refused")
    return Answer(status=None, members=None, linearizable=False, error=error, asked_at=datetime.now(UTC))


def test_a_follower_is_chosen_that_has_caught_up() -> None:
    assert choose({"a": answer(1), "b": answer(2), "c": answer(3, applied=5001)}, cluster_id="c1") == "c"


def test_the_leader_is_chosen_before_one_that_is_behind_or_cut_off() -> None:
    assert choose({"a": answer(1), "b": answer(2, applied=4999 - LAG)}, cluster_id="c1") == "a"
    assert choose({"a": answer(1), "b": answer(2, well=False)}, cluster_id="c1") == "a"


def test_no_learner_and_no_stranger_is_ever_chosen() -> None:
    answers = {"a": answer(2, learner=True), "b": silent()}
    assert choose(answers, cluster_id="c1") is None
    assert why_none(answers, cluster_id="c1") == "a is a learner; b: connection refused"
    assert choose({"a": answer(1)}, cluster_id="c2") is None
    assert "another etcd, c1" in why_none({"a": answer(1)}, cluster_id="c2")


def test_without_a_quorum_the_most_advanced_one_is_chosen() -> None:
    assert choose({"a": answer(1, well=False), "b": answer(2, well=False, applied=5001)}, cluster_id="c1") == "b"


@pytest.mark.parametrize(("member", "corrupt"), [("", {"a", "b"}), ("memberID:2 ", {"b"})])
def test_a_member_is_doubted_where_etcd_says_that_its_data_differs_or_cannot_tell_whose_does(
    member: str, corrupt: set[str]
) -> None:
    answers = {"a": answer(1), "b": answer(2)}
    assert answers["a"].status
    alarmed = replace(answers["a"].status, errors=(f"{member}alarm:CORRUPT ",))
    answers["a"] = replace(answers["a"], status=alarmed)
    assert {name for name in answers if is_corrupt(answers, name)} == corrupt


async def test_a_member_that_never_begins_to_send_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its disk hangs, to which etcd writes before it sends anything."""
    ended = []

    async def told(*_: Any) -> dict[str, Answer]:
        return {"a-0": answer(1)}

    async def hangs(_: Endpoint) -> AsyncIterator[tuple[bytes, int]]:
        try:
            await asyncio.sleep(60)
            yield b"", 0
        finally:
            ended.append(True)

    class Client(EtcdClient):
        async def count(self, *_: Any, **__: Any) -> tuple[int, int]:
            return 5, 1

    monkeypatch.setattr(source, "ask", told)
    monkeypatch.setattr(source, "snapshot", hangs)
    monkeypatch.setattr(source, "SILENCE", 0.05)
    members = {"a-0": Endpoint(address="127.0.0.1:1")}
    with pytest.raises(FailedError, match="a-0: etcd sent nothing for"):
        async with asyncio.timeout(5):
            await source.find_source(Client(), members, cluster_id="c1", with_hash=False)
    assert ended
