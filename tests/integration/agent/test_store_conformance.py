"""Runs the same tests against every kind of store, and against S3 servers that act as providers are reported to."""

import asyncio
import base64
import json
import os
import random
import subprocess
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from aiohttp import web

from devtools.project import ROOT
from devtools.s3_server import S3_ACCESS_KEY, S3_SECRET_KEY, S3Server
from etcd_operator.agent.backup import save
from etcd_operator.agent.backup.check import check
from etcd_operator.agent.backup.remove import remove
from etcd_operator.agent.catalog.listing import verify_backup
from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.continuous.buffer import SegmentBuffer
from etcd_operator.agent.continuous.pack_uploads import PackUploads
from etcd_operator.agent.continuous.packed_segments import delete_packed_segments
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.bucket import _RETRY_CONFIG, UPLOAD_PART_BYTES
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.errors import ObjectLockedError, ObjectNotFoundError, StoreError
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.segments import stored_name
from etcd_operator.agent.store.settings import BucketSettings
from etcd_operator.agent.store.versions import open_versions
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.helper.protocol import STORE_VARIABLE, data_name
from etcd_operator.core.store.presence import fingerprint
from etcd_operator.core.store.segments import segment_folder
from etcd_operator.core.store.selection import Query
from integration import azurite
from integration.etcd_processes import free_ports
from integration.seaweedfs import run_seaweedfs, s3_client
from integration.store_front import (
    Front,
    Request,
    Rule,
    as_gcs,
    azure_batch_refusal,
    immutable_azure,
    immutable_gcs,
    refusal,
    run_front,
    run_tunnel_proxy,
    throttle,
)
from support.certificates import ACCEPTED, CASES
from support.docs import code_blocks
from support.histories import History
from support.packs import record_history
from support.stored_backups import save_backup

pytestmark = pytest.mark.slow

#: Opens the store with a value of `spec.store`, as a pod would.
Connect = Callable[[Mapping[str, Any]], BackupStore]
LARGE = 2 * UPLOAD_PART_BYTES + 1


@dataclass(frozen=True)
class Cloud:
    """An empty GCS or Azure store, opened with the client of that cloud."""

    kind: str
    front: Front
    store: BackupStore

    def lock(self) -> Rule:
        self.front.rules.append(immutable_gcs() if self.kind == "gcs" else immutable_azure())
        return self.front.rules[-1]


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as url:
        yield url


@pytest.fixture(scope="module")
def versitygw(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    server = S3Server(tmp_path_factory.mktemp("versitygw"))
    server.start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def azure_endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with azurite.run_azurite(tmp_path_factory.mktemp("azurite")) as url:
        yield url


@pytest.fixture
def connect(tmp_path: Path, versitygw: S3Server, monkeypatch: pytest.MonkeyPatch) -> Connect:
    """Provide the credentials of all stores. `tmp_path` stands in for each of the pod's volumes."""
    (tmp_path / "ca.crt").write_bytes(versitygw.ca.cert_pem)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", S3_ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", S3_SECRET_KEY)
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", azurite.ACCOUNT_KEY)

    def open_as_pod(spec: Mapping[str, Any]) -> BackupStore:
        access = store_access(Store.model_validate(spec), "unused")
        settings = next(variable["value"] for variable in access.env if variable["name"] == STORE_VARIABLE)
        for mount in access.mounts:
            settings = settings.replace(f'"{mount["mountPath"]}', f'"{tmp_path}')
        return open_store({STORE_VARIABLE: settings})

    return open_as_pod


def new_bucket(seaweedfs: str, **options: Any) -> str:
    name = f"bucket-{uuid4().hex[:8]}"
    s3_client(seaweedfs).create_bucket(Bucket=name, **options)
    return name


@pytest.fixture
async def front(seaweedfs: str) -> AsyncIterator[Front]:
    async with run_front(seaweedfs) as running:
        yield running


def requires_checksum(request: Request) -> web.Response | None:
    """Amazon S3, if the bucket has a default retention period."""
    if request.method != "PUT" or request.has_checksum:
        return None
    message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests with Object Lock parameters"
    return refusal(400, "InvalidRequest", message)


def rejects_checksum(request: Request) -> web.Response | None:
    """Backblaze B2 until 2025, and others."""
    return refusal(400, "InvalidArgument", "Unsupported header received.") if request.has_checksum else None


def rejects_part_checksum(request: Request) -> web.Response | None:
    return rejects_checksum(request) if request.method == "PUT" else None


def lacks_bulk_delete(request: Request) -> web.Response | None:
    """Alibaba OSS, and the S3 mode of GCS."""
    return refusal(501, "NotImplemented", "Not implemented.") if "delete" in request.query else None


S3_RULES = {
    rule.__name__: rule for rule in (requires_checksum, rejects_checksum, rejects_part_checksum, lacks_bulk_delete)
}


@pytest.fixture(params=["volume", "versitygw", "seaweedfs", "versioned", "azurite", "gcs", *S3_RULES])
async def store(
    request: pytest.FixtureRequest, connect: Connect, versitygw: S3Server, seaweedfs: str, tmp_path: Path
) -> AsyncIterator[BackupStore]:
    """An empty store. Its prefix does not end with a slash."""
    kind, common = request.param, {"prefix": f"{uuid4().hex[:8]}/a-", "caRef": {"name": "ca"}}
    if kind == "volume":
        yield connect({"volume": {"claimName": "backups", "path": "a"}})
    elif kind == "azurite":
        account = {"account": azurite.ACCOUNT, "container": azurite.CONTAINER}
        yield connect(
            {"azure": {**account, "prefix": common["prefix"], "endpoint": request.getfixturevalue("azure_endpoint")}}
        )
    elif kind == "versitygw":
        versitygw.bucket("etcd")
        yield connect({"s3": {**common, "bucket": "etcd", "endpoint": versitygw.url}})
    elif kind == "gcs":
        async with run_front(seaweedfs, as_gcs, certificate=versitygw.folder) as front:
            write_gcs_credentials(tmp_path, front.url)
            yield connect({"gcs": {**common, "bucket": new_bucket(seaweedfs), "credentialsRef": {"name": "key"}}})
    else:
        bucket = versioned_bucket(seaweedfs) if kind == "versioned" else new_bucket(seaweedfs)
        rules = [S3_RULES[kind]] if kind in S3_RULES else []
        async with run_front(seaweedfs, *rules, certificate=versitygw.folder) as front:
            yield connect({"s3": {**common, "bucket": bucket, "endpoint": front.url}})


def write_gcs_credentials(folder: Path, url: str) -> None:
    """Write a key file that names another server and skips the login. No test covers the login."""
    key = {"gcs_base_url": url, "disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}
    (folder / "credentials.json").write_text(json.dumps(key))


def versioned_bucket(seaweedfs: str) -> str:
    bucket = new_bucket(seaweedfs)
    s3_client(seaweedfs).put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def versions_in(seaweedfs: str, bucket: str) -> tuple[int, int]:
    """Return the number of versions and of delete markers."""
    listing = s3_client(seaweedfs).list_object_versions(Bucket=bucket)
    return len(listing.get("Versions", ())), len(listing.get("DeleteMarkers", ()))


# --- Every store


async def test_large_backup_is_saved_listed_verified_and_deleted(store: BackupStore) -> None:
    assert (await read_catalog(store)).is_empty
    saved = await save_backup(store, "nightly", size=LARGE)
    assert saved["stored_bytes"] > 2 * UPLOAD_PART_BYTES
    (listed,) = (await read_catalog(store)).backups
    assert (listed.name, (await verify_backup(store, listed)).problem) == ("nightly", "")
    assert (await select_point(Query(), store))["snapshot_sha256"] == saved["snapshot_sha256"]
    for _ in range(2):
        assert await remove(store, "nightly", backup=saved["backup"]) == {"deleted": True, "freed": True}
    assert await store.list() == {}


async def test_segments_are_scanned_apart_from_the_backups(store: BackupStore) -> None:
    async def scan(folder: str) -> list[str]:
        return sorted([name async for page in store.scan(folder) for name in page])

    folder = segment_folder("auto")
    assert await scan(folder) == []
    for name in (f"{folder}/a", f"{folder}/b", f"{segment_folder('auto-2')}/c", "backup.json"):
        await store.put(name, b"")
    assert (await scan(folder), set(await store.list())) == (["a", "b"], {"backup.json"})
    assert sorted(await store.folders()) == [segment_folder("auto-2"), folder]
    await store.delete(f"{folder}/a")
    assert await scan(folder) == ["b"]


async def test_range_ends_with_the_object(store: BackupStore) -> None:
    name = f"{segment_folder('auto')}/a"
    await store.put(name, b"0123456789")
    assert [page async for page in store.scan(segment_folder("auto"))] == [{"a": 10}]
    ranges = [(0, 10), (2, 5), (3, 3), (8, 20), (10, 20), (15, 20)]
    assert [await store.read_range(name, *bounds) for bounds in ranges] == [b"0123456789", b"234", b"", b"89", b"", b""]
    with pytest.raises(ObjectNotFoundError):
        await store.read_range("absent", 0, 1)


async def test_create_does_not_overwrite(store: BackupStore) -> None:
    assert [await store.create("taken.json", content) for content in (b"first", b"second")] == [True, False]
    assert await store.get("taken.json") == b"first"


async def test_missing_object_is_reported_as_missing(store: BackupStore) -> None:
    assert await store.get("absent.json") is None
    with pytest.raises(ObjectNotFoundError):
        await anext(store.read("absent.db.zst"))


async def test_interrupted_upload_leaves_no_object(store: BackupStore) -> None:
    async def interrupted() -> AsyncIterator[bytes]:
        for _ in range(4):
            yield bytes(UPLOAD_PART_BYTES)
        raise RuntimeError("the member stopped")

    await store.put("first.json", b"{}")  # This shows whether the store accepts checksums.
    with pytest.raises(RuntimeError, match="the member stopped"):
        await store.write("torn.db.zst", interrupted())
    assert (await store.list()).keys() == {"first.json"}


async def test_store_check_passes_and_leaves_nothing(store: BackupStore) -> None:
    await check(store, "store-check", needs_deletion=True)
    assert await store.list() == {}


# --- Checksums, encryption and storage classes. SeaweedFS is more lenient than Amazon S3, so these check the requests.


def s3(front: Front, bucket: str, **fields: Any) -> dict[str, Any]:
    return {"s3": {"bucket": bucket, "endpoint": front.url, **fields}}


def is_probe(request: Request) -> bool:
    return request.headers.get("Content-Length") == "1"


def azure(front: Front, **fields: Any) -> dict[str, Any]:
    endpoint = f"{front.url}/{azurite.ACCOUNT}"
    return {"azure": {"account": azurite.ACCOUNT, "container": azurite.CONTAINER, "endpoint": endpoint, **fields}}


@pytest.mark.parametrize(
    ("fields", "is_sent"), [({}, True), ({"checksum": "SHA256"}, True), ({"checksum": "None"}, False)]
)
async def test_every_upload_has_a_checksum_unless_it_is_disabled(
    connect: Connect, front: Front, seaweedfs: str, fields: dict[str, str], is_sent: bool
) -> None:
    await save_backup(connect(s3(front, new_bucket(seaweedfs), **fields)), "a", size=LARGE)
    uploads = [request for request in front.requests if request.method == "PUT" and not is_probe(request)]
    assert [request.has_checksum for request in uploads] == [is_sent] * 4


async def test_directory_marker_is_not_a_file(connect: Connect, front: Front, seaweedfs: str) -> None:
    bucket, folder = new_bucket(seaweedfs), segment_folder("auto")
    s3_client(seaweedfs).put_object(Bucket=bucket, Key=f"p/{folder}/", ContentType="application/x-directory")
    store = connect(s3(front, bucket, prefix="p/"))
    await store.put(f"{folder}/a", b"")
    assert [name async for page in store.scan(folder) for name in page] == ["a"]


async def test_required_checksum_is_not_dropped(connect: Connect, front: Front, seaweedfs: str) -> None:
    front.rules.append(rejects_checksum)
    with pytest.raises(StoreError, match="Unsupported header"):
        await save_backup(connect(s3(front, new_bucket(seaweedfs), checksum="SHA256")), "a")


async def test_attempt_without_checksum_does_not_hide_the_cause(connect: Connect, front: Front, seaweedfs: str) -> None:
    def disabled_key(request: Request) -> web.Response | None:
        return refusal(400, "KMS.DisabledException", "The key is disabled.") if request.method == "PUT" else None

    front.rules += [requires_checksum, disabled_key]
    with pytest.raises(StoreError, match=r"The key is disabled \(KMS.DisabledException\)"):
        await save_backup(connect(s3(front, new_bucket(seaweedfs))), "a")


async def test_new_objects_request_the_encryption_and_storage_class(
    connect: Connect, front: Front, seaweedfs: str
) -> None:
    fields = {"serverSideEncryption": "aws:kms", "kmsKeyID": "alias/etcd", "storageClass": "STANDARD_IA"}
    front.rules.append(lambda request: refusal(403, "AccessDenied", "Stop.") if request.creates_object else None)
    store = connect(s3(front, new_bucket(seaweedfs), **fields))
    for upload in (save_backup(store, "a"), store.create("a.json", b"{}"), store.put("a.json", b"{}")):
        with pytest.raises(StoreError, match="Stop"):
            await upload
    names = ("x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id", "x-amz-storage-class")
    _probe, *uploads = (request for request in front.requests if request.creates_object)
    assert [[request.headers[name] for name in names] for request in uploads] == [list(fields.values())] * 3


async def test_policy_that_requires_encryption_is_explained(connect: Connect, front: Front, seaweedfs: str) -> None:
    front.rules.append(
        lambda request: refusal(403, "AccessDenied", "Access Denied") if request.creates_object else None
    )
    bucket = new_bucket(seaweedfs)
    expected = (
        rf"^Cannot write s3://{bucket}/a\.\S+\.db\.zst: Access Denied \(AccessDenied\)\..* set serverSideEncryption"
    )
    with pytest.raises(StoreError, match=expected):
        await save_backup(connect(s3(front, bucket)), "a")


async def test_azure_blobs_get_the_access_tier(connect: Connect, azure_endpoint: str) -> None:
    async with run_front(azure_endpoint) as front:
        await save_backup(connect(azure(front, storageClass="Cool")), "cool")
    assert [request.headers.get("x-ms-access-tier") for request in front.requests].count("Cool") == 2


# --- Versions and locks


async def test_deletion_frees_all_versions(connect: Connect, front: Front, seaweedfs: str) -> None:
    bucket = versioned_bucket(seaweedfs)
    store = connect(s3(front, bucket))
    saved = await save_backup(store, "a")
    await store.put("a.json", await store.get("a.json") or b"")  # A test restore writes the manifest again.
    assert versions_in(seaweedfs, bucket) == (3, 0)
    await remove(store, "a", backup=saved["backup"])
    assert versions_in(seaweedfs, bucket) == (0, 0)


async def test_deletion_keeps_the_data_of_an_earlier_backup(connect: Connect, front: Front, seaweedfs: str) -> None:
    bucket, client = versioned_bucket(seaweedfs), s3_client(seaweedfs)
    store = connect(s3(front, bucket))
    earlier = await save_backup(store, "a")
    client.delete_object(Bucket=bucket, Key="a.json")
    await remove(store, "a", backup=(await save_backup(store, "a"))["backup"])
    # Unlike Amazon S3, SeaweedFS shows the earlier manifest again, although a delete marker follows it.
    assert (await store.list()).keys() - {"a.json"} == {f"a.{earlier['backup'][:8]}.db.zst"}


async def test_versions_that_may_not_be_deleted_are_hidden_and_reported(
    connect: Connect, front: Front, seaweedfs: str
) -> None:
    front.rules.append(
        lambda request: refusal(403, "AccessDenied", "Denied.") if "versionId" in request.query else None
    )
    bucket = versioned_bucket(seaweedfs)
    store = connect(s3(front, bucket))
    saved = await save_backup(store, "a")
    assert await remove(store, "a", backup=saved["backup"]) == {"deleted": True, "freed": False}
    assert (versions_in(seaweedfs, bucket), await store.list()) == ((2, 2), {})


async def test_locked_backup_reports_its_lock_and_stays_visible(connect: Connect, front: Front, seaweedfs: str) -> None:
    bucket = new_bucket(seaweedfs, ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 2}}
    configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3_client(seaweedfs).put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=configuration)
    front.rules.append(requires_checksum)
    store = connect(s3(front, bucket))
    saved = await save_backup(store, "a", size=LARGE)
    remaining = datetime.fromisoformat(saved["locked_until"]) - datetime.now(UTC)
    assert timedelta(hours=47) < remaining <= timedelta(hours=48)
    with pytest.raises(ObjectLockedError, match=f"Object Lock protects s3://{bucket}/a.json until"):
        await remove(store, "a", backup=saved["backup"])
    assert versions_in(seaweedfs, bucket) == (2, 0)
    for _ in range(2):
        await check(store, "store-check", needs_deletion=True)
    assert versions_in(seaweedfs, bucket) == (4, 0)


async def test_legal_hold_on_the_data_also_keeps_the_manifest(connect: Connect, front: Front, seaweedfs: str) -> None:
    bucket = new_bucket(seaweedfs, ObjectLockEnabledForBucket=True)
    store, client = connect(s3(front, bucket)), s3_client(seaweedfs)
    saved = await save_backup(store, "a")
    key = f"a.{saved['backup'][:8]}.db.zst"
    client.put_object_legal_hold(Bucket=bucket, Key=key, LegalHold={"Status": "ON"})
    with pytest.raises(ObjectLockedError, match="legal hold"):
        await remove(store, "a", backup=saved["backup"])
    assert (await select_point(Query(), store))["name"] == "a"
    client.put_object_legal_hold(Bucket=bucket, Key=key, LegalHold={"Status": "OFF"})
    await remove(store, "a", backup=saved["backup"])
    assert versions_in(seaweedfs, bucket) == (0, 0)


@pytest.mark.parametrize(
    ("status", "code", "message"),
    [
        (403, "AccessDenied", "Access Denied because object protected by object lock."),
        (400, "InvalidRequest", "Object is WORM protected and cannot be overwritten"),
        (403, "AccessDenied", "forbidden by object lock"),
    ],
    ids=["amazon", "minio", "ceph"],
)
async def test_lock_that_is_reported_only_by_the_deletion_is_recognized(
    connect: Connect, front: Front, seaweedfs: str, status: int, code: str, message: str
) -> None:
    front.rules.append(lambda request: refusal(status, code, message) if request.method == "DELETE" else None)
    store = connect(s3(front, versioned_bucket(seaweedfs)))
    saved = await save_backup(store, "a")
    with pytest.raises(ObjectLockedError):
        await remove(store, "a", backup=saved["backup"])


@pytest.fixture(params=["azure", "gcs"])
async def cloud(
    request: pytest.FixtureRequest, connect: Connect, seaweedfs: str, tmp_path: Path
) -> AsyncIterator[Cloud]:
    if request.param == "gcs":
        ACCEPTED["ordinary CA"].write(tmp_path)
        async with run_front(seaweedfs, as_gcs, certificate=tmp_path) as front:
            write_gcs_credentials(tmp_path, front.url)
            gcs = {"bucket": new_bucket(seaweedfs), "credentialsRef": {"name": "key"}, "caRef": {"name": "ca"}}
            yield Cloud("gcs", front, connect({"gcs": gcs}))
    else:
        async with run_front(request.getfixturevalue("azure_endpoint")) as front:
            yield Cloud("azure", front, connect(azure(front, prefix=f"{uuid4().hex[:8]}/")))


async def test_immutable_store_passes_the_check_and_reports_locks(cloud: Cloud) -> None:
    cloud.lock()
    for _ in range(2):
        await check(cloud.store, "store-check", needs_deletion=True)
    saved = await save_backup(cloud.store, "a")
    with pytest.raises(ObjectLockedError, match=r"immutable due to a policy|retention policy"):
        await remove(cloud.store, "a", backup=saved["backup"])
    assert await pack_and_delete(cloud.store) == (2, 1)


@pytest.mark.parametrize("cloud", ["azure"], indirect=True)
async def test_throttled_part_of_a_batch_is_retried(cloud: Cloud) -> None:
    refusals = [azure_batch_refusal(503, "ServerBusy", "The server is busy.") for _ in range(3)]
    await cloud.store.put("a", b"")
    cloud.front.rules.append(lambda request: refusals.pop() if refusals and "comp" in request.query else None)
    await cloud.store.delete("a")
    assert (await cloud.store.get("a"), refusals) == (None, [])


@pytest.mark.parametrize("cloud", ["azure"], indirect=True)
async def test_backup_is_deleted_although_the_listing_fails(cloud: Cloud) -> None:
    saved, denial = await save_backup(cloud.store, "a"), (403, "AccessDenied", "Access denied.")
    cloud.front.rules.append(lambda request: refusal(*denial) if request.query.get("comp") == "list" else None)
    await remove(cloud.store, "a", backup=saved["backup"])
    cloud.front.rules.clear()
    assert await cloud.store.list() == {}


@pytest.mark.parametrize("failures", [1, 2])
async def test_backup_is_retried_after_its_data_was_locked(cloud: Cloud, failures: int) -> None:
    def denies_manifest(request: Request) -> web.Response | None:
        is_manifest = request.method == "PUT" and request.path.endswith(".json")
        return refusal(403, "AccessDenied", "Access denied.") if is_manifest else None

    store, uid = cloud.store, uuid4().hex
    cloud.front.rules.insert(0, denies_manifest)
    lock = cloud.lock()
    for _ in range(failures):
        with pytest.raises(StoreError, match=r"a\.json: Access denied"):
            await save_backup(store, "a", backup_uid=uid)
    cloud.front.rules.remove(denies_manifest)

    expected = [fingerprint(data_name("a", uid, encrypted=False))]
    saved = await save_backup(store, "a", backup_uid=uid, expected=expected)
    assert saved["missing"] == "0"
    (listed,) = (await read_catalog(store)).backups
    assert (await verify_backup(store, listed)).problem == ""
    assert (await select_point(Query(), store))["snapshot_sha256"] == saved["snapshot_sha256"]
    assert len(await store.list()) == failures + 2

    cloud.front.rules.remove(lock)
    await remove(store, "a", backup=uid)
    assert await store.list() == {}


async def test_locked_manifest_of_a_pod_that_was_presumed_dead_completes_the_backup(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.lock()
    first = await save_backup(cloud.store, "a")
    create, get = cloud.store.create, cloud.store.get

    async def find_nothing(name: str) -> None:
        return None

    async def create_too_late(name: str, content: bytes) -> bool:
        monkeypatch.setattr(cloud.store, "get", get)
        return await create(name, content)

    monkeypatch.setattr(cloud.store, "get", find_nothing)
    monkeypatch.setattr(cloud.store, "create", create_too_late)
    second = await save_backup(cloud.store, "a", backup_uid=first["backup"])
    assert second["snapshot_sha256"] == first["snapshot_sha256"]
    (listed,) = (await read_catalog(cloud.store)).backups
    assert (await verify_backup(cloud.store, listed)).problem == ""


async def pack_and_delete(store: BackupStore) -> tuple[int, int]:
    """Upload two segments and their pack, and delete what it repeats. Return the numbers of segments and packs."""
    history, buffer = History(), SegmentBuffer()
    history.write_randomly(random.Random(1), 6)
    uploads = PackUploads("auto", (), buffer)
    for segment, content in record_history(history, segment_seconds=6).segments.items():
        await store.put(stored_name("auto", segment.name), content)
        for revision in segment.span.revisions:
            uploads.packer.add_record(history.record(revision))
        uploads.add_segment(segment, len(content))
    uploads.add_segment(replace(segment, span=replace(segment.span, since_ms=0, until_ms=0)), 0)  # It ends the pack.
    assert await uploads.upload_ready(store)
    await delete_packed_segments(store, "auto", datetime.now(UTC))
    names = [name async for page in store.scan(segment_folder("auto")) for name in page]
    return sum(name.endswith(".zst") for name in names), sum(name.endswith(".pack") for name in names)


async def test_pack_replaces_its_segments(store: BackupStore) -> None:
    assert await pack_and_delete(store) == (0, 1)
    assert await store.list() == {}


@pytest.mark.parametrize("is_locked", [True, False], ids=["Object Lock", "no permission"])
async def test_packed_segments_stay_if_the_store_refuses_to_delete(
    connect: Connect, front: Front, seaweedfs: str, is_locked: bool
) -> None:
    bucket = new_bucket(seaweedfs, ObjectLockEnabledForBucket=is_locked)
    if is_locked:
        configuration = {
            "ObjectLockEnabled": "Enabled",
            "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 2}},
        }
        s3_client(seaweedfs).put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=configuration)
    else:
        front.rules.append(lambda request: refusal(403, "AccessDenied", "No.") if request.method == "DELETE" else None)
    assert await pack_and_delete(connect(s3(front, bucket))) == (2, 1)


async def test_archived_backup_does_not_hide_later_ones(connect: Connect, front: Front, seaweedfs: str) -> None:
    store = connect(s3(front, new_bucket(seaweedfs)))
    await save_backup(store, "old")
    await asyncio.sleep(1.1)  # Times have whole seconds.
    await save_backup(store, "new")
    front.rules.append(
        lambda request: refusal(403, "InvalidObjectState", "Archived.") if "/old." in request.path else None
    )
    old, new = (await read_catalog(store)).backups
    assert ("InvalidObjectState" in old.problem, new.problem) == (True, "")
    assert (await select_point(Query(), store))["name"] == "new"


# --- Retries


async def test_throttling_for_15_seconds_fails_nothing(connect: Connect, seaweedfs: str) -> None:
    async def run(applies: Callable[[Request], bool]) -> None:
        async with run_front(seaweedfs, throttle(15, applies)) as front:
            store = connect(s3(front, versioned_bucket(seaweedfs)))
            saved = await save_backup(store, "a")
            assert len((await read_catalog(store)).backups) == 1
            assert [page async for page in store.scan("folder")] == []
            assert await remove(store, "a", backup=saved["backup"]) == {"deleted": True, "freed": True}
        assert any(map(applies, front.requests))

    kinds: dict[str, Callable[[Request], bool]] = {
        "all": lambda _: True,
        "part": lambda request: "partNumber" in request.query,
        "completion": lambda request: request.method == "POST" and "uploadId" in request.query,
        "head": lambda request: request.method == "HEAD",
        "range": lambda request: "Range" in request.headers,
        "manifest": lambda request: "If-None-Match" in request.headers,
        "list": lambda request: "delimiter" in request.query,
        "scan": lambda request: request.query.get("prefix") == "folder/",
        "version": lambda request: "versionId" in request.query,
    }
    find_source = save.find_source
    errors = await asyncio.gather(*map(run, kinds.values()), return_exceptions=True)
    assert save.find_source is find_source, "Later tests would save the stand-in's snapshot."
    assert {kind: error for kind, error in zip(kinds, errors, strict=True) if error} == {}


async def test_store_that_restarts_for_15_seconds_fails_nothing(connect: Connect, versitygw: S3Server) -> None:
    versitygw.bucket("etcd")
    store = connect({"s3": {"bucket": "etcd", "endpoint": versitygw.url, "caRef": {"name": "ca"}}})
    await store.put("restart", b"content")
    versitygw.stop()
    reading = asyncio.ensure_future(store.read_range("restart", 0, 7))
    await asyncio.sleep(15)
    versitygw.start()
    assert await reading == b"content"


@pytest.mark.parametrize(
    "is_unsupported",
    [
        pytest.param(lambda request: request.has_checksum, id="checksum"),
        pytest.param(lambda request: request.has_checksum and request.method == "PUT", id="checksum of a part"),
        pytest.param(lambda request: "If-None-Match" in request.headers, id="condition"),
    ],
)
async def test_unimplemented_header_is_not_retried_for_a_minute(
    connect: Connect, front: Front, seaweedfs: str, is_unsupported: Callable[[Request], bool]
) -> None:
    message = "A header you provided implies functionality that is not implemented."
    front.rules.append(lambda request: refusal(501, "NotImplemented", message) if is_unsupported(request) else None)
    bucket, started = new_bucket(seaweedfs), time.monotonic()
    await save_backup(connect(s3(front, bucket)), "a")
    assert time.monotonic() - started < 30
    assert "Uploads" not in s3_client(seaweedfs).list_multipart_uploads(Bucket=bucket)


# --- The errors of each provider


async def test_denied_request_names_the_cause_and_the_role(cloud: Cloud) -> None:
    def deny(request: Request) -> web.Response:
        if cloud.kind == "gcs":
            details = "a@b.iam.gserviceaccount.com does not have storage.objects.create access to the object."
            return refusal(403, "AccessDenied", "Access denied.", details=details)
        build = azure_batch_refusal if request.query.get("comp") == "batch" else refusal
        message = "This request is not authorized to perform this operation using this permission."
        return build(403, "AuthorizationPermissionMismatch", message)

    expected = {
        "gcs": r": Access denied\. a@b\S+ does not have storage.objects.create .* roles/storage.objectUser[^.]*\.$",
        "azure": r": This request is not authorized .* Storage Blob Data Contributor[^.]*\.$",
    }
    await cloud.store.put("a", b"")
    cloud.front.rules.append(lambda request: None if request.method == "HEAD" else deny(request))
    for request in (cloud.store.put("a", b""), save_backup(cloud.store, "a"), cloud.store.delete("a")):
        with pytest.raises(StoreError, match=expected[cloud.kind]):
            await request


async def test_refused_login_names_the_cause(connect: Connect, front: Front, monkeypatch: pytest.MonkeyPatch) -> None:
    description = "AADSTS7000222: The provided client secret keys for app 'a' are expired.\r\nTrace ID: 1"
    body = {"error": "invalid_client", "error_description": description, "error_codes": [7000222]}
    front.rules.append(lambda _: web.json_response(body, status=401))
    monkeypatch.delenv("AZURE_STORAGE_ACCOUNT_KEY")
    monkeypatch.setenv("AZURE_AUTHORITY_HOST", front.url)
    for name in ("AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID"):
        monkeypatch.setenv(name, "dummy")
    with pytest.raises(StoreError, match=r": AADSTS7000222: The provided .* are expired \(invalid_client\)\.$"):
        await connect(azure(front)).get("a.json")


@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("SecondLevelDomainForbidden", "Please use virtual hosted style to access."),
        ("PathStyleDomainForbidden", "The bucket must be addressed using COS virtual-styled domain."),
        ("VirtualHostDomainRequired", "Virtual host domain is required while accessing a specific bucket."),
        ("InvalidPathAccess", "Forbidden path to access server."),
    ],
    ids=["alibaba", "tencent", "huawei", "volcengine"],
)
async def test_refused_path_style_is_explained(connect: Connect, front: Front, code: str, message: str) -> None:
    front.rules.append(lambda _: refusal(403, code, message))
    with pytest.raises(StoreError, match="Set pathStyle to false"):
        await connect(s3(front, "etcd")).get("a.json")


@pytest.mark.parametrize(
    ("region", "path_style", "host"),
    [
        ("eu-central-1", True, "s3.eu-central-1.amazonaws.com"),
        ("cn-north-1", True, "s3.cn-north-1.amazonaws.com.cn"),
        ("cn-northwest-1", False, "etcd.s3.cn-northwest-1.amazonaws.com.cn"),
        ("eusc-de-east-1", True, "s3.eusc-de-east-1.amazonaws.eu"),
    ],
)
async def test_default_endpoint_is_in_the_partition_of_the_region(
    connect: Connect, front: Front, region: str, path_style: bool, host: str
) -> None:
    """The proxy refuses every request, so none leaves this computer."""
    front.rules.append(lambda _: web.Response(status=403))
    with pytest.raises(StoreError):
        await connect(
            {"s3": {"bucket": "etcd", "region": region, "pathStyle": path_style, "proxyURL": front.url}}
        ).list()
    assert {request.headers["Host"] for request in front.requests} == {f"{host}:443"}


@pytest.mark.parametrize("headers", [{}, {"ETag": '"a"', "Last-Modified": "Sat, 31 Jan 2026 14:00:00 GMT"}])
async def test_web_page_is_not_an_empty_store(connect: Connect, front: Front, headers: dict[str, str]) -> None:
    front.rules.append(lambda _: web.Response(text="<html><body>Log in</body></html>", headers=headers))
    with pytest.raises(StoreError, match="like a web page"):
        await connect({"s3": {"bucket": "etcd", "endpoint": front.url}}).list()


@pytest.mark.parametrize("endpoint", [{}, {"endpoint": "https://private.example"}])
async def test_role_is_assumed_in_the_partition_of_the_region(
    connect: Connect, front: Front, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, endpoint: dict[str, str]
) -> None:
    front.rules.append(lambda _: web.Response(status=403))
    (tmp_path / "token").write_text("dummy")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws-cn:iam::1:role/dummy")
    monkeypatch.setenv("AWS_METADATA_ENDPOINT", front.url)
    with pytest.raises(StoreError):
        await connect({"s3": {"bucket": "etcd", "region": "cn-north-1", "proxyURL": front.url, **endpoint}}).list()
    assert {request.headers["Host"] for request in front.requests} == {"sts.cn-north-1.amazonaws.com.cn:443"}


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])
async def test_variable_does_not_override_the_endpoint(
    connect: Connect, front: Front, seaweedfs: str, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    async with run_front(seaweedfs) as other:
        monkeypatch.setenv(variable, other.url)
        await check(connect(s3(front, versioned_bucket(seaweedfs))), "store-check", needs_deletion=True)
    assert other.requests == []


# --- Proxies and credentials


async def test_all_requests_use_the_proxy_and_its_login(
    connect: Connect, front: Front, seaweedfs: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    login = f"Basic {base64.b64encode(b'user:p@ss/word').decode()}"
    front.rules.append(
        lambda request: None if request.headers.get("Proxy-Authorization") == login else web.Response(status=407)
    )
    bucket = versioned_bucket(seaweedfs)
    # Only the proxy can reach this endpoint.
    spec = {"s3": {"bucket": bucket, "endpoint": f"http://127.0.0.1:{free_ports(1)[0]}", "proxyURL": front.url}}
    monkeypatch.setenv("PROXY_CREDENTIALS", "user:wrong-password")
    with pytest.raises(StoreError, match=f"through the proxy {front.url}.*PROXY_CREDENTIALS") as raised:
        await connect(spec).get("a.json")
    assert "wrong-password" not in str(raised.value)
    monkeypatch.setenv("PROXY_CREDENTIALS", "user:p@ss/word\n")
    saved = await save_backup(connect(spec), "a")
    await remove(connect(spec), "a", backup=saved["backup"])
    assert versions_in(seaweedfs, bucket) == (0, 0)


async def test_tls_is_tunneled_through_the_proxy(connect: Connect, seaweedfs: str, versitygw: S3Server) -> None:
    bucket = versioned_bucket(seaweedfs)
    async with (
        run_front(seaweedfs, certificate=versitygw.folder) as front,
        run_tunnel_proxy(int(front.url.rpartition(":")[2])) as proxy,
    ):
        spec = {"bucket": bucket, "endpoint": f"https://127.0.0.1:{free_ports(1)[0]}", "proxyURL": proxy}
        store = connect({"s3": {**spec, "caRef": {"name": "ca"}}})
        await remove(store, "a", backup=(await save_backup(store, "a"))["backup"])
        with pytest.raises(StoreError, match=r"failed \(UnknownIssuer\).* Name that CA in caRef"):
            await connect({"s3": spec}).get("a.json")
    assert versions_in(seaweedfs, bucket) == (0, 0)


async def save_and_remove_over_tls(connect: Connect, seaweedfs: str, certificate: Path) -> None:
    """Use a bucket with versions, which needs both obstore and botocore."""
    bucket = versioned_bucket(seaweedfs)
    async with run_front(seaweedfs, certificate=certificate) as front:
        store = connect({"s3": {"bucket": bucket, "endpoint": front.url, "caRef": {"name": "ca"}}})
        await remove(store, "a", backup=(await save_backup(store, "a"))["backup"])
    assert versions_in(seaweedfs, bucket) == (0, 0)


@pytest.mark.parametrize("name", [name for name in ACCEPTED if name != "self-signed CA"])
async def test_certificate_is_accepted(connect: Connect, seaweedfs: str, tmp_path: Path, name: str) -> None:
    ACCEPTED[name].write(tmp_path)
    await save_and_remove_over_tls(connect, seaweedfs, tmp_path)


async def test_documented_self_signed_certificate_is_accepted(connect: Connect, seaweedfs: str, tmp_path: Path) -> None:
    blocks = code_blocks((ROOT / "docs/content/reference/backups.md").read_text(), "sh")
    (command,) = (block.replace("DNS:s3.example", "IP:127.0.0.1") for block in blocks if "openssl req" in block)
    await asyncio.to_thread(subprocess.run, ["sh", "-euc", command], cwd=tmp_path, check=True)
    (tmp_path / "ca.crt").write_bytes((tmp_path / "tls.crt").read_bytes())
    await save_and_remove_over_tls(connect, seaweedfs, tmp_path)


@pytest.mark.parametrize("kind", ["s3", "gcs", "azure", "proxy"])
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("self-signed CA", r"\(CaUsedAsEndEntity\).* is marked as a CA.*CA:FALSE"),
        ("expired", "has expired"),
        ("not yet valid", "is not yet valid"),
        ("wrong name", "not valid for the host name"),
        ("no alternative name", "subjectAltName"),
        ("client certificate", "serverAuth"),
        ("unknown CA", "unknown CA"),
        ("replaced CA", "unknown CA"),
        ("unknown self-signed", "unknown CA"),
    ],
)
async def test_rejected_certificate_is_explained(
    connect: Connect,
    seaweedfs: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    kind: str,
    name: str,
    expected: str,
) -> None:
    monkeypatch.setitem(_RETRY_CONFIG, "max_retries", 0)
    CASES[name].write(tmp_path)
    async with run_front(seaweedfs, certificate=tmp_path) as front:
        write_gcs_credentials(tmp_path, front.url)
        ca = {"caRef": {"name": "ca"}}
        specs = {
            "s3": {"s3": {**ca, "bucket": "etcd", "endpoint": front.url}},
            "gcs": {"gcs": {**ca, "bucket": "etcd", "credentialsRef": {"name": "key"}}},
            "azure": {"azure": {**ca, "account": azurite.ACCOUNT, "container": "etcd", "endpoint": front.url}},
            "proxy": {"s3": {**ca, "bucket": "etcd", "endpoint": "https://127.0.0.1:1", "proxyURL": front.url}},
        }
        store = connect(specs[kind])
        for request in (store.list, lambda: store.get("a"), lambda: store.put("a", b""), lambda: store.delete("a")):
            with pytest.raises(StoreError, match=expected):
                await request()
    assert not front.requests


@pytest.mark.usefixtures("connect")
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("expired", "has expired"),
        ("wrong name", "doesn't match"),
        ("replaced CA", "local issuer"),
        ("unknown self-signed", "self.signed"),
    ],
)
async def test_certificate_is_verified_for_versions(
    seaweedfs: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, expected: str
) -> None:
    monkeypatch.setattr("etcd_operator.agent.store.versions._MAX_ATTEMPTS", 1)
    CASES[name].write(tmp_path)
    config = {"region": "us-east-1", "virtual_hosted_style_request": False}
    async with run_front(seaweedfs, certificate=tmp_path) as front:
        settings = BucketSettings(
            kind="s3", bucket="etcd", prefix="", url="", config=config, endpoint=front.url, ca=str(tmp_path / "ca.crt")
        )
        with open_versions(settings) as versions, pytest.raises(StoreError, match=expected):
            await asyncio.to_thread(versions.current, "a")


async def test_conflict_is_no_proof_that_an_object_exists(connect: Connect, front: Front, seaweedfs: str) -> None:
    """versitygw responds with the status 409 if its directory is immutable."""
    store = connect(s3(front, new_bucket(seaweedfs)))
    conflict = ("ExistingObjectIsDirectory", "Conflict.")
    front.rules.append(lambda request: refusal(409, *conflict) if request.method == "PUT" else None)
    with pytest.raises(StoreError, match="ExistingObjectIsDirectory"):
        await store.create("a.json", b"")


async def test_port_without_a_certificate_is_explained(
    connect: Connect, seaweedfs: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(_RETRY_CONFIG, "max_retries", 0)
    with pytest.raises(StoreError, match=r"failed \(InvalidContentType\)\. The server does not use TLS"):
        await connect({"s3": {"bucket": "etcd", "endpoint": seaweedfs.replace("http:", "https:")}}).get("a")


@pytest.mark.parametrize("template", ["{}\n", "{}\r\n", " {} "])
async def test_white_space_around_credentials_is_ignored(
    connect: Connect, front: Front, seaweedfs: str, monkeypatch: pytest.MonkeyPatch, template: str
) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.setenv(name, template.format(os.environ.get(name, "")))
    await check(connect(s3(front, versioned_bucket(seaweedfs))), "store-check", needs_deletion=True)
    assert all("x-amz-security-token" not in request.headers for request in front.requests)


def test_line_break_inside_a_credential_is_named(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "first\nsecond")
    with pytest.raises(StoreError, match=r"^The value of AWS_ACCESS_KEY_ID contains a line break"):
        connect({"s3": {"bucket": "etcd"}})


async def test_network_error_names_the_operation_the_object_and_the_cause(connect: Connect) -> None:
    endpoint = f"http://127.0.0.1:{free_ports(1)[0]}"
    expected = (
        rf"^Cannot read s3://etcd/a.json: The request to {endpoint} failed \(Connection refused\)\. Check the endpoint"
    )
    with pytest.raises(StoreError, match=expected):
        await connect({"s3": {"bucket": "etcd", "endpoint": endpoint}}).get("a.json")


async def test_denied_deletion_fails_the_check_only_if_retention_needs_it(
    connect: Connect, front: Front, seaweedfs: str
) -> None:
    front.rules.append(lambda request: refusal(403, "AccessDenied", "Denied.") if request.method == "DELETE" else None)
    store = connect(s3(front, new_bucket(seaweedfs)))
    await check(store, "store-check", needs_deletion=False)
    with pytest.raises(StoreError, match=r"^Cannot delete s3://.*store-check: Denied"):
        await check(store, "store-check", needs_deletion=True)
