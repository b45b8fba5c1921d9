"""A restore that hits a fault reports it while etcd keeps serving, and continues if the fault can be fixed."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from devtools.s3_server import BUCKET, S3Server
from e2e.framework.backups import (
    RESTORE_TIMEOUT_SECONDS,
    apply_backup,
    back_up_greeting,
    location_of,
    restore,
    store_of,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import Etcd, find_condition_text
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

#: These tests do not need the pre-restore data, so they skip the safety snapshot.
WITHOUT_SAFETY_SNAPSHOT = {"clusterRef": {"name": "a"}, "safetySnapshot": False}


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


def test_only_one_of_two_concurrent_restores_runs(shared: Etcd, s3: S3Server) -> None:
    name = back_up_greeting(shared, s3)
    apply_backup(shared, "newer", store_of(shared, s3))
    wait_backup_state(shared, "newer", "Completed", timeout=90)
    restore(shared, "one", **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": name}}})
    restore(shared, "two", **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": "newer"}}})
    requests = ("one", "two")
    outcomes = {"Completed", "Failed"}
    ended = shared.cluster.wait_for(
        lambda observed: {observed[request].get("status", {}).get("phase") for request in requests} == outcomes,
        "etcdrestores",
        shared.namespace,
        what="one restore to complete and the other to fail",
        timeout=2 * RESTORE_TIMEOUT_SECONDS,
    )
    names = {ended[request]["status"]["phase"]: request for request in requests}
    assert find_condition_text(ended[names["Failed"]], "after this restore was requested")
    assert shared.read("greeting") == {"one": "old", "two": "new"}[names["Completed"]]
    shared.wait_reconciled()


def test_backup_from_newer_etcd_is_rejected_without_outage(shared: Etcd, s3: S3Server, old_etcd_images: None) -> None:
    name = back_up_greeting(shared, s3)
    older = Etcd(cluster=shared.cluster, namespace=shared.namespace, name="older")
    older.create(members=1, version="3.6.18")
    older.put("greeting", "of 3.6")
    restore(
        older,
        name,
        **{**WITHOUT_SAFETY_SNAPSHOT, "clusterRef": {"name": "older"}, "from": location_of(shared, s3, name)},
    )
    wait_restore_state(older, name, "Failed")
    assert "3.7" in wait_restore_condition(older, name, "spec.version")
    assert older.read("greeting") == "of 3.6"
    older.delete(wait=False)


def test_corrupt_backup_is_rejected_before_cutover(shared: Etcd, s3: S3Server) -> None:
    name = back_up_greeting(shared, s3)
    (path,) = (s3.data / BUCKET / shared.namespace).glob(f"{name}.*.zst")
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    before = shared.status()["clusterID"]
    restore(shared, name, **WITHOUT_SAFETY_SNAPSHOT, **{"from": {"backupRef": {"name": name}}})
    wait_restore_state(shared, name, "Failed")
    wait_restore_condition(shared, name, f"Backup {name} is damaged")
    assert (shared.read("greeting"), shared.status()["clusterID"]) == ("new", before)
    wait_backup_state(shared, name, "Failed")  # Schedules no longer count it as a valid backup.


def test_restore_waits_for_unreachable_store_while_etcd_serves(shared: Etcd, s3: S3Server) -> None:
    name = back_up_greeting(shared, s3)
    s3.stop()
    try:
        restore(shared, name, **WITHOUT_SAFETY_SNAPSHOT, **{"from": location_of(shared, s3, name)})
        wait_restore_condition(shared, name, "Connection refused")
        shared.put("greeting", "newer")
    finally:
        s3.start()
    wait_restore_state(shared, name, "Completed")
    assert shared.read("greeting") == "old"


@contextmanager
def limit_volume_space(etcd: Etcd, local: LocalCluster, member: str) -> Iterator[None]:
    """Mount a 64 MiB tmpfs over a member's data. New pods see the tmpfs, but the running member does not."""
    node, folder = etcd.pods()[member]["spec"]["nodeName"], etcd.volume_folder(member)
    assert local.exec(node, ["mount", "-t", "tmpfs", "-o", "size=64m,mode=0777", "tmpfs", folder]).returncode == 0
    try:
        yield
    finally:
        local.exec(node, ["umount", "-l", folder])


def test_insufficient_space_is_reported_and_staging_is_retried(shared: Etcd, s3: S3Server, local: LocalCluster) -> None:
    name = back_up_greeting(shared, s3)
    with limit_volume_space(shared, local, "a-1"):
        restore(shared, name, **WITHOUT_SAFETY_SNAPSHOT, **{"from": location_of(shared, s3, name)})
        wait_restore_condition(shared, name, "a-1: The volume has 6", "Increase spec.storage.size")
        assert shared.read("greeting") == "new"
    wait_restore_state(shared, name, "Completed")
    assert shared.read("greeting") == "old"


@pytest.mark.usefixtures("discard_shared")
def test_scale_up_completes_after_restore(shared: Etcd, s3: S3Server) -> None:
    name = back_up_greeting(shared, s3)
    shared.scale(5)
    restore(shared, name, **WITHOUT_SAFETY_SNAPSHOT, **{"from": location_of(shared, s3, name)})
    wait_restore_state(shared, name, "Completed")
    shared.wait_reconciled()
    assert len(shared.voters()) == 5
    assert shared.read("greeting") == "old"
