"""A restore that hits a fault reports it while etcd keeps serving, and continues if the fault can be fixed."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from devtools.s3_server import BUCKET, S3Server
from e2e.data.test_backup import apply_backup, wait_backup_state
from e2e.data.test_restore import RESTORE_TIMEOUT_SECONDS, create_with_backup, restore, store_of, wait_restore_state
from e2e.framework.cluster import Etcd, Manifest, find_condition_text
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

#: These tests do not need the pre-restore data, so they skip the safety snapshot.
WITHOUT_SAFETY_SNAPSHOT = {"clusterRef": {"name": "a"}, "safetySnapshot": False}


def source_of(etcd: Etcd, s3: S3Server, name: str = "old") -> Manifest:
    """Refer to a backup by location only, so that its metadata is unknown until the download."""
    return {"location": {"store": store_of(etcd, s3), "name": name}}


def wait_restore_condition(etcd: Etcd, name: str, *expected_text: str) -> str:
    """Wait for an EtcdRestore condition that contains all `expected_text`, and return its text. Raises Timeout."""
    observed = etcd.cluster.wait_for_one(
        lambda observed: bool(find_condition_text(observed, *expected_text)),
        "etcdrestores",
        etcd.namespace,
        name,
        what=f"{name}: {expected_text}",
    )
    return find_condition_text(observed, *expected_text)


def test_only_one_of_two_concurrent_restores_runs(etcd: Etcd, s3: S3Server) -> None:
    create_with_backup(etcd, s3)
    apply_backup(etcd, "newer", store_of(etcd, s3))
    wait_backup_state(etcd, "newer", "Completed", timeout=90)
    restore(etcd, "one", **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": "old"}}})
    restore(etcd, "two", **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": "newer"}}})
    outcomes = {"Completed", "Failed"}
    ended = etcd.cluster.wait_for(
        lambda observed: {item.get("status", {}).get("phase") for item in observed.values()} == outcomes,
        "etcdrestores",
        etcd.namespace,
        what="one restore to complete and the other to fail",
        timeout=2 * RESTORE_TIMEOUT_SECONDS,
    )
    names = {item["status"]["phase"]: name for name, item in ended.items()}
    assert find_condition_text(ended[names["Failed"]], "after this restore was requested")
    assert etcd.read("greeting") == {"one": "old", "two": "new"}[names["Completed"]]
    etcd.wait_reconciled()


def test_scale_up_completes_after_restore(etcd: Etcd, s3: S3Server) -> None:
    create_with_backup(etcd, s3)
    etcd.scale(5)
    restore(etcd, "back", **WITHOUT_SAFETY_SNAPSHOT, **{"from": source_of(etcd, s3)})
    wait_restore_state(etcd, "back", "Completed")
    etcd.wait_reconciled()
    assert len(etcd.voters()) == 5
    assert etcd.read("greeting") == "old"


def test_backup_from_newer_etcd_is_rejected_without_outage(etcd: Etcd, s3: S3Server, old_etcd_images: None) -> None:
    create_with_backup(etcd, s3, version="3.7.3")
    older = Etcd(cluster=etcd.cluster, namespace=etcd.namespace, name="older")
    older.create(members=1, version="3.6.16")
    older.put("greeting", "of 3.6")
    restore(older, "back", **{**WITHOUT_SAFETY_SNAPSHOT, "clusterRef": {"name": "older"}, "from": source_of(etcd, s3)})
    wait_restore_state(older, "back", "Failed")
    assert "3.7" in wait_restore_condition(older, "back", "spec.version")
    assert older.read("greeting") == "of 3.6"


def test_corrupt_backup_is_rejected_before_cutover(etcd: Etcd, s3: S3Server) -> None:
    create_with_backup(etcd, s3)
    (path,) = (s3.data / BUCKET / etcd.namespace).glob("old.*.zst")
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    before = etcd.status()["clusterID"]
    restore(etcd, "back", **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": "old"}}})
    wait_restore_state(etcd, "back", "Failed")
    wait_restore_condition(etcd, "back", "Backup old is damaged")
    assert (etcd.read("greeting"), etcd.status()["clusterID"]) == ("new", before)
    wait_backup_state(etcd, "old", "Failed")  # Schedules no longer count it as a valid backup.


def test_restore_waits_for_unreachable_store_while_etcd_serves(etcd: Etcd, s3: S3Server) -> None:
    create_with_backup(etcd, s3)
    s3.stop()
    try:
        restore(etcd, "back", **WITHOUT_SAFETY_SNAPSHOT, **{"from": source_of(etcd, s3)})
        wait_restore_condition(etcd, "back", "The store refused the connection")
        etcd.put("greeting", "newer")
    finally:
        s3.start()
    wait_restore_state(etcd, "back", "Completed")
    assert etcd.read("greeting") == "old"


@contextmanager
def limit_volume_space(etcd: Etcd, local: LocalCluster, member: str) -> Iterator[None]:
    """Mount a 64 MiB tmpfs over a member's data. New pods see the tmpfs, but the running member does not."""
    node, folder = etcd.pods()[member]["spec"]["nodeName"], etcd.volume_folder(member)
    assert local.exec(node, ["mount", "-t", "tmpfs", "-o", "size=64m,mode=0777", "tmpfs", folder]).returncode == 0
    try:
        yield
    finally:
        local.exec(node, ["umount", "-l", folder])


def test_insufficient_space_is_reported_and_staging_is_retried(etcd: Etcd, s3: S3Server, local: LocalCluster) -> None:
    create_with_backup(etcd, s3)
    with limit_volume_space(etcd, local, "a-1"):
        restore(etcd, "back", **WITHOUT_SAFETY_SNAPSHOT, **{"from": source_of(etcd, s3)})
        wait_restore_condition(etcd, "back", "a-1: The volume has 6", "Increase spec.storage.size")
        assert etcd.read("greeting") == "new"
    wait_restore_state(etcd, "back", "Completed")
    assert etcd.read("greeting") == "old"
