"""The lifecycle of an EtcdBackup: creation, status, stored files and deletion."""

import json

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, apply_s3_secrets, s3_store, stored_files, wait_backup_state
from e2e.framework.cluster import Etcd

pytestmark = pytest.mark.slow


def test_backup_is_stored_in_bucket_and_deleted_by_policy(etcd: Etcd, s3: S3Server) -> None:
    apply_backup(
        etcd, "early", s3_store(s3), verify="Restore", deletionPolicy="Delete"
    )  # No cluster or credentials yet.
    assert "EtcdCluster a" in wait_backup_state(etcd, "early", "Pending")["message"]
    etcd.create(members=1)
    etcd.put("greeting", "hello")
    apply_s3_secrets(etcd, s3)

    status = wait_backup_state(etcd, "early", "Completed", timeout=90)
    assert (status["verified"], status["member"], status["clusterID"]) == ("Restore", "a-0", etcd.status()["clusterID"])
    assert json.loads(stored_files(s3)["early.json"].read_text())["stored_sha256"] == status["storedSHA256"]
    output = etcd.cluster.kubectl("-n", etcd.namespace, "get", "etcdbak", "early")
    assert "Completed" in output

    etcd.cluster.delete("etcdbackups", etcd.namespace, "early")
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name="early", timeout=60)
    assert not stored_files(s3)
