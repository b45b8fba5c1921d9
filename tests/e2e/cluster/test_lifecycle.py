"""One etcd cluster behind its proxies is scaled, healed, restarted, backed up and restored."""

import pytest

from devtools.s3_server import S3Server
from e2e.framework import backups, members, proxies
from e2e.framework.cluster import Etcd, Manifest, identity
from e2e.framework.rollouts import MEMBERS, Restarts, quotas
from e2e.framework.writers import run_writers


@pytest.fixture(scope="module")
def shared_spec() -> Manifest:
    return {"proxy": proxies.PROXY}


@pytest.fixture
def etcd(shared: Etcd) -> Etcd:
    proxies.wait_serving(shared)
    return shared


def test_scaling_loses_no_writes_and_proxies_follow(etcd: Etcd) -> None:
    original = identity(etcd)
    proxy_containers = proxies.containers(etcd)
    with run_writers(etcd) as writers:
        for size in (5, 3):
            etcd.scale(size)
            members.check_cluster_size(etcd, size)
            proxies.wait_members(etcd, size)
    writers.check()
    members.wait_for_removed_volumes(etcd, "Retain", 3, 4)
    assert identity(etcd) == original
    assert proxies.containers(etcd) == proxy_containers
    for reason in ("AddingMember", "PromotingMember", "RemovingMember"):
        for member in ("a-3", "a-4"):
            etcd.wait_event(reason, member, timeout=10)


def test_leader_with_lost_volume_is_replaced(etcd: Etcd) -> None:
    status, member_ids = etcd.status(), etcd.member_ids()
    with run_writers(etcd) as writers:
        members.delete_claim_and_pod(etcd, status["leader"])
        members.check_replaced(etcd, status["leader"], member_ids, status["clusterID"])
    writers.check()
    proxies.wait_members(etcd, 3)


def test_option_change_triggers_rolling_restart(etcd: Etcd) -> None:
    original = identity(etcd)
    with run_writers(etcd) as writers, Restarts(etcd=etcd) as restarts:
        etcd.patch({"spec": {"options": {"quotaBackendBytes": "1Gi"}}})
        etcd.wait_reconciled()
    restarts.check()
    writers.check()
    etcd.wait_event(
        "Deleting", "The member must restart. The spec changed (spec.options.quotaBackendBytes).", timeout=10
    )
    assert quotas(etcd) == {1024**3}
    files = etcd.cluster.get("configmaps", etcd.namespace, "a-config")
    assert files is not None
    assert all("1073741824" in files["data"][f"{member}.yaml"] for member in MEMBERS)
    assert identity(etcd) == original
    assert etcd.read("kept") == "yes"


def test_s3_backup_is_restored_in_place(etcd: Etcd, s3: S3Server) -> None:
    client_configuration = backups.client_settings(etcd)
    backups.apply_s3_secrets(etcd, s3)
    etcd.put("greeting", "before the backup")
    backups.apply_backup(etcd, "manual", backups.s3_store(s3))
    backup = backups.wait_backup_state(etcd, "manual", "Completed", timeout=90)
    assert "manual.json" in backups.stored_files(s3)
    etcd.put("greeting", "after the backup")

    backups.restore(etcd, "revert", clusterRef={"name": etcd.name}, **{"from": {"backupRef": {"name": "manual"}}})
    restore = backups.wait_restore_state(etcd, "revert", "Completed")
    etcd.cluster.kubectl("-n", etcd.namespace, "wait", "--for=condition=Ready", "etcdbak/manual", "etcdrestore/revert")

    assert etcd.read("greeting") == "before the backup"
    assert backups.wait_backup_state(etcd, restore["safetySnapshot"], "Completed")["revision"] > backup["revision"]
    assert etcd.wait_reconciled()["status"]["clusterID"] != backup["clusterID"]
    assert backups.client_settings(etcd) == client_configuration
    etcd.put("greeting", "after the restore")
