"""A cluster comes back in a new namespace that has nothing but the store's Secrets."""

import json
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
from e2e.framework.cluster import Etcd, fresh_namespace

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
        assert (monday.split()[0], monday.endswith(" Verified"), friday.endswith("Latest, Verified")) == (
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


def limit_cpu(etcd: Etcd) -> None:
    metadata = {"name": "small", "namespace": etcd.namespace}
    limits = [{"type": "Container", "max": {"cpu": "1"}, "defaultRequest": {"cpu": "10m"}}]
    etcd.cluster.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": limits}})
