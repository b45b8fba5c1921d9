"""Tests the backup save and fetch programs against real etcd clusters and a real S3 server."""

import asyncio
import contextlib
import hashlib
import json
import re
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
from aetcd import rpc

from devtools.s3_server import S3Server
from etcd_operator.agent.backup import source
from etcd_operator.agent.backup.source import compacted_revision, read_key_ages
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.etcd.model import Page
from etcd_operator.core.helper.protocol import EXIT_PERMANENT, EXIT_RETRYABLE, TASK_VARIABLE
from integration.agent.backup_harness import BUCKET, MIB, BackupHarness, run, status_of
from integration.etcd_processes import VERSIONS, LocalEtcd, etcd_program, local_etcd

#: etcd's default limit for a request.
MAX_VALUE_MIB = 1.5


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    server = S3Server(tmp_path_factory.mktemp("s3"))
    server.bucket(BUCKET)
    server.start()
    yield server
    server.stop()


@pytest.fixture
async def bench(tmp_path: Path, s3: S3Server) -> AsyncIterator[BackupHarness]:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(3)
        yield BackupHarness(etcd, s3, tmp_path)


async def test_saved_backup_is_fetched_as_a_valid_snapshot(bench: BackupHarness) -> None:
    await bench.write_keys(30)
    done = (await bench.save("whole")).done
    assert (done["keys"], done["revision"], done["confirmed"], done["verified"]) == (30, 31, True, "Checksum")
    assert done["member"] != await bench.etcd.leader()
    assert bench.object_path("whole.uid.db.zst").stat().st_size == done["stored_bytes"]

    fetched = await bench.fetch("whole", bench.folder / "snapshot.db")
    assert fetched.done["snapshot_sha256"] == hashlib.sha256((bench.folder / "snapshot.db").read_bytes()).hexdigest()
    assert status_of(bench.folder / "snapshot.db")["revision"] == 31


@pytest.mark.parametrize("version", VERSIONS)
async def test_backup_records_the_ages_of_the_keys_without_a_lease(tmp_path: Path, s3: S3Server, version: str) -> None:
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        harness, endpoint = BackupHarness(etcd, s3, tmp_path), etcd.endpoint(await etcd.leader())
        await harness.write_keys(250, size=1)
        lease = rpc.LeaseGrantRequest(ID=7, TTL=600)
        await etcd.client._call(endpoint, "Lease", "LeaseGrant", lease, rpc.LeaseGrantResponse, 5.0)
        await etcd.etcdctl("put", "00000000", "leased", "--lease=7")
        await etcd.etcdctl("put", "00000001", "overwritten")
        await etcd.etcdctl("del", "00000002")
        await etcd.etcdctl("put", "00000002", "created again")

        done = (await harness.save(f"ages-{version}")).done

    assert done["key_ages"] == {"keys": 249, "oldest_revisions": [3, 7, 19, 67], "sampled": False, "total": None}


async def test_key_ages_of_a_large_cluster_are_sampled_in_small_pages(tmp_path: Path) -> None:
    """etcd loads all values of a page at once. With 200 large values, it exceeded a memory limit of 512Mi."""
    pages: list[tuple[int, Page]] = []

    class RecordingClient(EtcdClient):
        async def range(self, *arguments: Any, **options: Any) -> Page:
            page = await super().range(*arguments, **options)
            pages.append((options["limit"], page))
            return page

    async with local_etcd(tmp_path) as etcd, RecordingClient() as client:
        await etcd.bootstrap(1)
        endpoint = etcd.endpoint(await etcd.leader())
        # The 100 oldest keys come last in key order.
        newer = (parent + b"%d" % batch for parent in (b"/jobs/", b"/locks/\xff") for batch in range(30))
        for prefix in (b"/users", *newer):
            keys = (prefix + b"/%d" % number for number in range(100))
            await asyncio.gather(*(etcd.client.put(endpoint, key, b"x", timeout=20) for key in keys))

        ages = await read_key_ages(client, endpoint, snapshot_keys=6100)
        assert await read_key_ages(client, endpoint, snapshot_keys=20_000) is None, "most keys were deleted meanwhile"

    read = [pair.key for _, page in pages for pair in page.pairs]
    assert max(limit for limit, _ in pages) * MAX_VALUE_MIB <= 32
    assert len(set(read)) == len(read) <= 4096 + 16
    assert ages is not None
    assert (ages.keys, ages.sampled) == (len(read), True)
    assert ages.max_keys_from(101) is None, "the sample has 64 of the oldest keys"
    assert ages.max_keys_from(1) == 0
    assert ages.total == 6100


async def test_keys_with_a_lease_do_not_crowd_the_others_out_of_the_key_ages(tmp_path: Path) -> None:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        endpoint = etcd.endpoint(await etcd.leader())
        lease = rpc.LeaseGrantRequest(ID=7, TTL=600)
        await etcd.client._call(endpoint, "Lease", "LeaseGrant", lease, rpc.LeaseGrantResponse, 5.0)
        secrets = [rpc.PutRequest(key=b"/registry/secrets/%d" % number) for number in range(300)]
        names = (hashlib.sha256(b"%d" % number).hexdigest() for number in range(6000))
        puts = [*secrets, *(rpc.PutRequest(key=f"/locks/{name}".encode(), lease=7) for name in names)]
        for start in range(0, len(puts), 100):
            batch = puts[start : start + 100]
            await asyncio.gather(*(etcd.client._call(endpoint, "KV", "Put", put, rpc.PutResponse, 20) for put in batch))

        ages = await read_key_ages(etcd.client, endpoint, snapshot_keys=len(puts))

    assert ages is not None
    assert (ages.keys, ages.sampled) == (300, False)


@pytest.mark.parametrize("version", VERSIONS)
async def test_sample_comes_with_the_number_of_all_keys_without_a_lease(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    monkeypatch.setattr(source, "SAMPLE_KEYS", 50)
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        endpoint = etcd.endpoint(await etcd.leader())
        for lease_id in range(1, 21):
            lease = rpc.LeaseGrantRequest(ID=lease_id, TTL=600)
            await etcd.client._call(endpoint, "Lease", "LeaseGrant", lease, rpc.LeaseGrantResponse, 5.0)
        for lease_id in range(21):
            puts = (rpc.PutRequest(key=b"/%d/%d" % (number, lease_id), lease=lease_id) for number in range(100))
            await asyncio.gather(*(etcd.client._call(endpoint, "KV", "Put", put, rpc.PutResponse, 20) for put in puts))

        ages = await read_key_ages(etcd.client, endpoint, snapshot_keys=2100)

    assert ages is not None
    assert (ages.sampled, ages.total) == (True, 100)


async def test_save_is_idempotent_and_does_not_overwrite_another_backup(bench: BackupHarness) -> None:
    first = (await bench.save("again")).done
    await bench.write_keys(1)
    assert (await bench.save("again")).done == first
    assert (await bench.save("again", uid="recreated")).done == first
    environ = await bench.environ("again", uid="another")
    environ[TASK_VARIABLE] = json.dumps({**json.loads(environ[TASK_VARIABLE]), "namespace": "another"})
    other = await run("save", environ, bench.folder / "save.json")
    assert other.code == EXIT_PERMANENT
    assert "Choose another name" in other.output["error"]["message"]
    assert (await bench.fetch("again", bench.folder / "s.db")).done == {**first, "inherited": ""}


@pytest.mark.merge
async def test_backup_without_quorum_is_saved_as_unconfirmed(bench: BackupHarness) -> None:
    await bench.write_keys(5)
    environ = await bench.environ("rescue")
    for name in ("m0", "m1"):
        await bench.etcd.members[name].stop()
    done = (await run("save", environ, bench.folder / "save.json")).done
    assert (done["member"], done["confirmed"], done["keys"]) == ("m2", False, 5)
    assert done["key_ages"]["keys"] == 5


@pytest.mark.parametrize(
    ("differs", "keys", "expected_text"),
    [
        ({"bucket": "nowhere"}, {}, "(NoSuchBucket). Create the bucket"),
        ({}, {"AWS_SECRET_ACCESS_KEY": "wrong"}, "SignatureDoesNotMatch"),
        ({}, {"AWS_ACCESS_KEY_ID": "wrong"}, "No user exists"),
    ],
)
async def test_store_errors_have_short_messages(
    bench: BackupHarness,
    monkeypatch: pytest.MonkeyPatch,
    differs: dict[str, str],
    keys: dict[str, str],
    expected_text: str,
) -> None:
    environ = await bench.environ("refused", **differs)
    result = await run("save", {**environ, **keys}, bench.folder / "save.json")
    assert result.code == EXIT_RETRYABLE
    assert expected_text in result.output["error"]["message"]
    assert len(result.output["error"]["message"]) < 400
    for name, value in {**environ, **keys}.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(StoreError, match=re.escape(expected_text)):  # An import starts with this request.
        await anext(open_store(environ).read("snapshot.db"))


async def test_untrusted_s3_certificate_is_rejected(bench: BackupHarness) -> None:
    environ = await bench.environ("refused")
    environ["BACKUP_STORE"] = re.sub(r'"ca": "[^"]*", ', "", environ["BACKUP_STORE"])
    result = await run("save", environ, bench.folder / "save.json")
    assert result.code == EXIT_RETRYABLE
    assert "signed by an unknown CA" in result.output["error"]["message"]


@pytest.mark.parametrize(
    ("damage", "expected_text"),
    [
        ("cut", "is damaged. The stored object is truncated"),
        ("flipped", "is damaged. The stored object"),
        ("gone", "tenant-a/gone.uid.db.zst does not exist"),
    ],
)
async def test_fetch_rejects_a_damaged_object(bench: BackupHarness, damage: str, expected_text: str) -> None:
    await bench.write_keys(50)
    await bench.save(damage)
    data = bench.object_path(f"{damage}.uid.db.zst")
    content = bytearray(data.read_bytes())
    if damage == "gone":
        data.unlink()
    else:
        content[len(content) // 2] ^= 1
        data.write_bytes(content if damage == "flipped" else content[:-100])
    result = await bench.fetch(damage, bench.folder / "s.db")
    assert result.code in (EXIT_RETRYABLE, EXIT_PERMANENT)
    assert expected_text in result.output["error"]["message"]
    assert not (bench.folder / "s.db").exists()


@pytest.mark.merge
async def test_member_killed_during_snapshot_leaves_no_partial_backup(bench: BackupHarness) -> None:
    await bench.write_keys(60, MIB)
    saving = asyncio.create_task(bench.save("torn"))
    follower = await _wait_for_snapshot_sender(bench)
    await bench.etcd.members[follower].stop()
    result = await saving
    assert result.code == EXIT_RETRYABLE
    assert result.output["error"]["message"].startswith(f"The snapshot of member {follower} failed")
    assert not bench.object_path("torn.json").exists()
    assert not bench.object_path("torn.uid.db.zst").exists()
    assert (await bench.save("torn")).done["member"] != follower


@pytest.mark.merge
async def test_snapshot_from_a_hung_member_can_be_canceled(bench: BackupHarness) -> None:
    await bench.write_keys(60, MIB)

    async def read() -> None:
        async with asyncio.timeout(2), contextlib.aclosing(snapshot(bench.etcd.endpoint("m0"))) as pieces:
            await anext(pieces)
            bench.etcd.members["m0"].freeze()
            async for _ in pieces:
                pass

    async with asyncio.timeout(20):  # `asyncio.run` returns only after the reader thread exits.
        with pytest.raises(TimeoutError):
            await asyncio.to_thread(asyncio.run, read())


async def _wait_for_snapshot_sender(bench: BackupHarness) -> str:
    """Wait until a member logs that it is sending a snapshot, and return its name."""
    async with asyncio.timeout(30):
        while True:
            for name, member in bench.etcd.members.items():
                if b"sending database snapshot to client" in member.log.read_bytes():
                    return name
            await asyncio.sleep(0.005)


@pytest.mark.slow
async def test_memory_does_not_grow_with_the_data(bench: BackupHarness) -> None:
    await bench.write_keys(150, MIB)
    saved = await bench.save("large")
    assert saved.done["snapshot_bytes"] > 150 * MIB
    fetched = await bench.fetch("large", bench.folder / "s.db")
    assert fetched.done
    assert saved.peak_mib < 150
    assert fetched.peak_mib < 150


@pytest.mark.parametrize("version", VERSIONS)
async def test_the_compacted_revision_is_found(tmp_path: Path, version: str) -> None:
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        endpoint = etcd.endpoint("m0")
        for _ in range(40):
            newest = await etcd.client.put(endpoint, b"k", b"v")
        assert await compacted_revision(etcd.client, endpoint, newest) == 0
        for revision in (2, 17, newest):
            compact(etcd, revision)
            assert await compacted_revision(etcd.client, endpoint, newest) == revision


def compact(etcd: LocalEtcd, revision: int) -> None:
    tls = [f"--{option}={etcd.tls / 'server' / file}" for option, file in _TLS]
    command = [str(etcd_program(etcd.version, "etcdctl")), *tls, f"--endpoints={etcd.members['m0'].client_url}"]
    subprocess.run([*command, "compact", "--physical", str(revision)], check=True, capture_output=True)


_TLS = (("cacert", "ca.crt"), ("cert", "tls.crt"), ("key", "tls.key"))
