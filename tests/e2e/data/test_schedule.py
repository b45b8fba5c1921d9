"""Scheduled backups and their retention."""

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import apply_backup, apply_s3_secrets, s3_store, stored_files, wait_backup_state
from e2e.framework.cluster import Etcd, Manifest

pytestmark = pytest.mark.slow

OLD = "a-20260101-0000"


def schedule(etcd: Etcd, store: Manifest, **spec: object) -> Manifest:
    """Build an EtcdBackupSchedule that has the cluster's name and runs every minute."""
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackupSchedule",
        "metadata": {"name": etcd.name, "namespace": etcd.namespace},
        "spec": {"clusterRef": {"name": etcd.name}, "schedule": "* * * * *", "store": store, **spec},
    }


def test_schedule_creates_backup_and_prunes_old_one(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    apply_backup(etcd, OLD, s3_store(s3))
    etcd.cluster.kubectl("-n", etcd.namespace, "label", "etcdbak", OLD, f"externaletcd.io/schedule={etcd.name}")
    wait_backup_state(etcd, OLD, "Completed")
    etcd.cluster.apply(schedule(etcd, s3_store(s3), retention={"keepLast": 1}))

    def has_new_backup(observed: Manifest) -> bool:
        return bool(observed.get("status", {}).get("lastBackup", {}).get("name", OLD) != OLD)

    target = ("etcdbackupschedules", etcd.namespace, etcd.name)
    status = etcd.cluster.wait_for_one(has_new_backup, *target, what="a scheduled backup", timeout=150)["status"]
    etcd.cluster.apply(schedule(etcd, s3_store(s3), retention={"keepLast": 1}, suspend=True))
    assert {item["type"]: item["status"] for item in status["conditions"]} == {
        "UpToDate": "True",
        "Degraded": "False",
        "Ready": "True",
    }
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name=OLD, timeout=60)
    left = stored_files(s3)
    assert f"{status['lastBackup']['name']}.json" in left
    assert not [name for name in left if name.startswith(OLD)]
