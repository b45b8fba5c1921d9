"""The main operations with default pod settings, beside admission policies and a cleaner of finished pods and Jobs."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from devtools.migration.driver import open_migration
from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework import chart_etcd
from e2e.framework.backups import apply_backup, restore, start_recording, wait_backup_state, wait_restore_state
from e2e.framework.cluster import Etcd, is_true
from e2e.framework.neighbors import enforce_common_policies, run_cleaner
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

OPERATION_SECONDS = 120.0


@pytest.fixture
def cleaned(etcd: Etcd) -> Iterator[list[str]]:
    with enforce_common_policies(etcd.cluster, etcd.namespace), run_cleaner(etcd.cluster, etcd.namespace) as deleted:
        yield deleted


def test_create_back_up_restore_undelete_and_migrate(
    etcd: Etcd, cleaned: list[str], s3: S3Server, local: LocalCluster, tmp_path: Path
) -> None:
    # The source and the target of the migration start beside the first cluster, which saves time.
    target = replace(etcd, name="b")
    etcd.cluster.apply(etcd.manifest(storage={"size": "1Gi"}, proxy={"replicas": 1}))
    target.apply(members=1)
    source = chart_etcd.deploy(etcd.cluster, etcd.namespace)
    source.run("put", "greeting", "migrated")
    wait_ready(etcd)

    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace, timeout=2 * OPERATION_SECONDS)
    plugin.run("ctl", "a", "--separate-pod", "--", "put", "/app/greeting", "old")
    back_up(etcd)
    chart_etcd.client_of(etcd, tmp_path).run("put", "/app/greeting", "new")

    restore(etcd, "back", clusterRef={"name": "a"}, **{"from": {"backupRef": {"name": "old"}}})
    wait_restore_state(etcd, "back", "Completed")
    wait_ready(etcd)
    client = chart_etcd.client_of(etcd, tmp_path)
    assert client.run("get", "/app/greeting", "--print-value-only") == "old"

    client.run("del", "/app/greeting")
    plugin.run("undelete", "a", "--prefix=/app/", "--from=old", "--yes")
    assert client.run("get", "/app/greeting", "--print-value-only") == "old"

    start_recording(etcd, s3)  # Ready also means that the schedule's dry run of a restore was not rejected.
    assert "/app/greeting" in plugin.run("get", "a", "--prefix=/app/")

    migrate(target, local)
    assert chart_etcd.client_of(target, tmp_path).run("get", "greeting", "--print-value-only") == "migrated"

    # The operator may delete some pods first, but a cleaner that never wins would prove nothing.
    assert any(name.endswith("-restore") for name in cleaned), cleaned


def back_up(etcd: Etcd) -> None:
    """Back up to a volume, from which a restore also needs the relay pod."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": spec}
    etcd.cluster.apply(claim, namespace=etcd.namespace)
    apply_backup(etcd, "old", {"volume": {"claimName": "backups"}}, verify="Restore")
    assert wait_backup_state(etcd, "old", "Completed", timeout=OPERATION_SECONDS)["verified"] == "Restore"


def migrate(target: Etcd, local: LocalCluster) -> None:
    wait_ready(target)
    with open_migration(target.cluster, local, namespace=target.namespace, name="move", target="b") as migration:
        migration.start("--endpoints", f"http://{chart_etcd.NAME}.{target.namespace}.svc.cluster.local:2379")
        with migration.cutover():
            pass


def wait_ready(etcd: Etcd) -> None:
    etcd.wait(lambda observed: is_true(observed, "Ready"), what=f"{etcd.name} is ready", timeout=OPERATION_SECONDS)
