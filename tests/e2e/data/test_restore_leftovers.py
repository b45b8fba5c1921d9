"""One unchanged manifest with a schedule, after each of several losses of its namespace."""

import json
import re
import shlex

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import apply_s3_secrets, store_of
from e2e.framework.cluster import Etcd

pytestmark = pytest.mark.slow

BOOTSTRAP = {"from": {"scheduleRef": {"name": "a"}}, "startEmptyIfNoBackup": True}


def apply_all(etcd: Etcd, s3: S3Server) -> None:
    apply_s3_secrets(etcd, s3)
    schedule = {"clusterRef": {"name": "a"}, "schedule": "@yearly", "store": store_of(etcd, s3)}
    etcd.cluster.apply({**etcd.manifest(**schedule, allowUnencrypted=True), "kind": "EtcdBackupSchedule"})
    etcd.apply(members=1, bootstrap=BOOTSTRAP)


def lose_namespace(etcd: Etcd) -> None:
    etcd.cluster.kubectl("delete", "namespace", etcd.namespace, "--timeout=4m", timeout=250)
    etcd.cluster.kubectl("create", "namespace", etcd.namespace)


def run_printed(etcd: Etcd, plugin: Plugin, command: str) -> None:
    message = etcd.wait_condition("UnexpectedData", "adopt-volumes", timeout=120)
    (printed,) = re.findall(rf"'kubectl etcd ({command} [^']*)'", message)
    plugin.run(*shlex.split(printed), "--yes")
    wait_until_ready(etcd)


def wait_until_ready(etcd: Etcd) -> None:
    etcd.wait_status(lambda status: status.get("phase") == "Ready", timeout=180)


def test_volumes_with_later_writes_are_offered_until_they_are_superseded(etcd: Etcd, s3: S3Server) -> None:
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    apply_all(etcd, s3)
    wait_until_ready(etcd)
    etcd.put("key", "saved")
    plugin.run("backup", "a")
    etcd.put("key", "later")

    lose_namespace(etcd)
    apply_all(etcd, s3)
    run_printed(etcd, plugin, "adopt-volumes")
    assert etcd.read("key") == "later"

    lose_namespace(etcd)
    apply_all(etcd, s3)
    run_printed(etcd, plugin, "restore")
    assert etcd.read("key") == "saved"

    (leftover,) = json.loads(plugin.try_run("volumes", "-o", "json").stdout)["items"]
    assert leftover["state"] == "Superseded"
    plugin.run("volumes", "--free", "--yes")
    etcd.cluster.wait_until_gone("persistentvolumes", None, name=leftover["name"], timeout=90)
