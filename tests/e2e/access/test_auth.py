"""The operator keeps managing a cluster after a user enables etcd's authentication."""

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import (
    apply_backup,
    apply_s3_secrets,
    restore,
    store_of,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import Etcd


@pytest.mark.slow
def test_healing_backup_restore_and_scaling_work_with_auth_enabled(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=3)
    etcd.etcdctl("user", "add", "root", "--no-password")
    etcd.etcdctl("auth", "enable")
    etcd.put("greeting", "old")

    lost_id = etcd.member_ids()["a-1"]
    etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, "data-a-1")
    etcd.wait_replaced("a-1", etcd.kill("a-1"))
    etcd.wait_reconciled()
    assert etcd.member_ids()["a-1"] != lost_id
    assert etcd.read_from("a-1", "greeting") == "old"

    apply_s3_secrets(etcd, s3)
    apply_backup(etcd, "old", store_of(etcd, s3), verify="Restore")
    wait_backup_state(etcd, "old", "Completed", timeout=120)
    etcd.put("greeting", "new")
    etcd.etcdctl("auth", "disable")
    restore(etcd, "back", clusterRef={"name": "a"}, **{"from": {"backupRef": {"name": "old"}}})
    wait_restore_state(etcd, "back", "Completed")
    assert etcd.read("greeting") == "old"
    assert "Authentication Status: true" in etcd.etcdctl("auth", "status")

    etcd.scale(1)
    etcd.wait_reconciled()
    assert etcd.voters() == {"a-0"}
    assert "EtcdAccessDenied" not in etcd.event_reasons()
