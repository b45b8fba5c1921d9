"""A cluster comes back with nothing but the store's Secrets."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import (
    apply_backup,
    apply_s3_secrets,
    restore,
    store_of,
    stored_files,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import OPERATOR, Etcd, Manifest, fresh_namespace, suspend_operator
from etcd_operator.clients.kube.site import ROOT_CA_CONFIG_MAP

pytestmark = pytest.mark.slow


def test_backups_are_listed_verified_and_restored_from_the_store_alone(
    etcd: Etcd, s3: S3Server, tmp_path: Path
) -> None:
    """Both namespaces limit containers to less CPU than helper pods ask for by default."""
    store = store_of(etcd, s3)
    etcd.create(members=1)
    limit_cpu(etcd)
    apply_s3_secrets(etcd, s3)
    for name in ("monday", "friday"):
        etcd.put("day", name)
        apply_backup(etcd, name, store)
        wait_backup_state(etcd, name, "Completed")
    file = tmp_path / "store.yaml"
    file.write_text(json.dumps(store))

    with fresh_namespace(etcd.cluster) as namespace:
        new = replace(etcd, namespace=namespace)
        plugin = Plugin(etcd.cluster.kubeconfig, namespace)
        limit_cpu(new)
        apply_s3_secrets(new, s3)
        *_, monday, friday = plugin.run("backups", "--store", file, "--verify=Checksum").splitlines()
        assert (monday.split()[0], monday.endswith(" ChecksumOK"), friday.endswith("Latest, ChecksumOK")) == (
            "monday",
            True,
            True,
        )

        restore(new, "back", clusterRef={"name": new.name}, **{"from": {"store": store}})
        new.create(members=1)
        assert wait_restore_state(new, "back", "Completed")["backup"] == "friday"
        assert new.read("day") == "friday"

        plugin.run("restore", new.name, "--store", file, "--from", "monday", "--no-safety-snapshot", "--yes")
        assert new.read("day") == "monday"

        data = next(
            path for name, path in stored_files(s3).items() if name.startswith("friday.") and name.endswith(".zst")
        )
        data.write_bytes(data.read_bytes()[:-9])
        result = plugin.try_run("backups", "--store", file, "--verify=Checksum")
        assert result.returncode == 1
        assert "1 of 2 backups cannot be restored" in result.stderr


def test_rebuild_does_not_take_a_drill_for_the_original(etcd: Etcd, s3: S3Server) -> None:
    """The drill has the original's name and prefix, and the original stores nothing after it."""
    source: Manifest = {"store": store_of(etcd, s3)}
    apply_s3_secrets(etcd, s3)
    for name, bootstrap in (("original", {}), ("drill", {"from": source})):
        etcd.create(members=1, bootstrap=bootstrap, storage={"size": "1Gi", "deletionPolicy": "Delete"})
        etcd.put("writer", name)
        apply_backup(etcd, name, source["store"])
        wait_backup_state(etcd, name, "Completed")
        etcd.cluster.delete("etcdbackups", etcd.namespace, name)
        etcd.delete_client_pod()  # The next cluster has other certificates.
        etcd.delete()
        etcd.cluster.wait_until_gone("persistentvolumeclaims", etcd.namespace, labels=etcd.labels)
        replace_site_ids(etcd, OPERATOR, etcd.namespace)

    etcd.apply(members=1, bootstrap={"from": source})
    message = etcd.wait_condition("BackupUnavailable", "2 timelines", timeout=90)
    assert re.search(r"a drill or a failover\): `[^`]* --from drill ", message), message
    revision = re.findall(r"1 key: `[^`]* --from original --at (\d+)", message)[0]
    etcd.create(members=1, bootstrap={"from": {**source, "name": "original", "revision": int(revision)}})
    assert etcd.read("writer") == "original"


def test_another_site_is_told_from_a_reinstalled_operator(etcd: Etcd, s3: S3Server) -> None:
    source: Manifest = {"store": store_of(etcd, s3)}
    apply_s3_secrets(etcd, s3)
    etcd.create(members=1)

    def back_up(name: str) -> None:
        etcd.put("writer", name)
        apply_backup(etcd, name, source["store"])
        wait_backup_state(etcd, name, "Completed")

    def restore_latest(name: str, phase: str) -> Manifest:
        restore(etcd, name, clusterRef={"name": etcd.name}, safetySnapshot=False, **{"from": source})
        return wait_restore_state(etcd, name, phase)

    back_up("first")
    replace_site_ids(etcd, OPERATOR)
    back_up("reinstalled")
    assert restore_latest("same-site", "Completed")["backup"] == "reinstalled"

    back_up("original")
    replace_site_ids(etcd, OPERATOR, etcd.namespace)
    etcd.cluster.delete("etcdbackups", etcd.namespace, "original")
    apply_backup(etcd, "original", source["store"])
    assert "The store already has backup original" in wait_backup_state(etcd, "original", "Failed")["message"]


def replace_site_ids(etcd: Etcd, *namespaces: str) -> None:
    """Give the namespaces the IDs that they would have in another Kubernetes cluster."""
    with suspend_operator(etcd.cluster):  # Kubernetes creates the ConfigMaps again.
        for namespace in namespaces:
            etcd.cluster.delete("configmaps", namespace, ROOT_CA_CONFIG_MAP)


def limit_cpu(etcd: Etcd) -> None:
    metadata = {"name": "small", "namespace": etcd.namespace}
    limits = [{"type": "Container", "max": {"cpu": "1"}, "defaultRequest": {"cpu": "10m"}}]
    etcd.cluster.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": limits}})
