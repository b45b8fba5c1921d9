"""Runs every `kubectl etcd` command through kubectl, in a namespace that enforces restricted Pod Security."""

import base64
import json
import subprocess
import tarfile
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd
from integration.etcd_processes import NEWEST_ETCD_VERSION, etcd_program

pytestmark = pytest.mark.slow

CANARY = "confidential-7f3a9c"


@pytest.fixture
def plugin(etcd: Etcd) -> Plugin:
    return Plugin(etcd.cluster.kubeconfig, etcd.namespace)


def read(plugin: Plugin, key: str, *flags: str) -> str:
    return plugin.run("ctl", "a", "--", "get", key, "--print-value-only", *flags).strip()


def client_pods(etcd: Etcd) -> list[object]:
    return list(etcd.cluster.list("pods", etcd.namespace, labels="app.kubernetes.io/name=etcdctl"))


def check_snapshot(plugin: Plugin, file: Path, value: bytes) -> None:
    plugin.run("snapshot", "a", file)
    assert file.stat().st_mode & 0o777 == 0o600
    assert value in file.read_bytes()
    etcdutl = etcd_program(NEWEST_ETCD_VERSION, "etcdutl")
    subprocess.run([etcdutl, "snapshot", "restore", file, f"--data-dir={file}.data"], check=True, capture_output=True)


def check_report(etcd: Etcd, plugin: Plugin, file: Path) -> None:
    plugin.run("report", "a", "--file", file)
    with tarfile.open(file) as tar:
        files = {entry.name.partition("/")[2]: data.read() for entry in tar if (data := tar.extractfile(entry))}
    assert {"objects/etcdcluster.yaml", "objects/events.yaml", "logs/a-0/etcd.log"} <= files.keys()
    assert any(name.endswith("/operator.log") for name in files)
    assert b"API_TOKEN" in files["objects/configmaps.yaml"], "the applied spec is included"
    confidential = [CANARY.encode(), b"PRIVATE KEY"]
    for secret in etcd.cluster.list("secrets", etcd.namespace):
        for key, encoded in secret["data"].items():
            if key.endswith((".key", "password")):
                confidential += [encoded.encode(), max(base64.b64decode(encoded).splitlines(), key=len)]
    assert len(confidential) > 10
    assert [name for name, content in files.items() if any(value in content for value in confidential)] == []


def test_access_with_tls_and_authentication(etcd: Etcd, plugin: Plugin, tmp_path: Path) -> None:
    template = {"spec": {"containers": [{"name": "etcd", "env": [{"name": "API_TOKEN", "value": CANARY}]}]}}
    etcd.create(members=1, podTemplate=template, proxy={"replicas": 1, "service": {"type": "NodePort"}})
    etcd.wait_status(lambda status: status.get("phase") == "Ready", timeout=120)
    status = plugin.run("status", "a")
    assert status.startswith(f"EtcdCluster {etcd.namespace}/a: Ready\n")
    assert "unknown" not in status
    plugin.run("ctl", "a", "--", "put", "greeting", stdin="from stdin")
    # etcdctl exits with 128 for invalid arguments.
    assert plugin.try_run("ctl", "a", "--", "get").returncode == 128

    plugin.run("ctl", "a", "--", "user", "add", "root", "--no-password")
    plugin.run("ctl", "a", "--", "auth", "enable")
    assert read(plugin, "greeting") == "from stdin"
    assert client_pods(etcd) == []
    watch = plugin.command("ctl", "a", "--", "watch", "greeting", "--rev=1")
    with subprocess.Popen(watch, env=plugin.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"PUT\n"
            assert len(client_pods(etcd)) == 1
        finally:
            process.terminate()
    assert client_pods(etcd) == []
    check_snapshot(plugin, tmp_path / "a.db", b"from stdin")

    plugin.run("export", "a", "--for", "env", "--dir", tmp_path)
    script = f". {tmp_path}/etcd.env && {etcd_program(NEWEST_ETCD_VERSION, 'etcdctl')} get greeting"
    assert subprocess.check_output(["/bin/sh", "-c", script], text=True, env={}) == "greeting\nfrom stdin\n"
    check_report(etcd, plugin, tmp_path / "report.tar.gz")


def test_backup_and_restore_without_client_tls(etcd: Etcd, plugin: Plugin, tmp_path: Path) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim}
    etcd.cluster.apply(manifest, namespace=etcd.namespace)
    etcd.create(members=1, tls={"client": {"mode": "Disabled"}})
    plugin.run("ctl", "a", "--", "put", "key", "before")
    check_snapshot(plugin, tmp_path / "a.db", b"before")
    backup = json.loads(plugin.run("backup", "a", "--pvc", "backups", "-o", "json"))
    assert backup["status"]["phase"] == "Completed"
    assert backup["metadata"]["name"] in plugin.run("backups", "a")
    plugin.run("ctl", "a", "--separate-pod", "--", "put", "key", "after")

    plugin.run("restore", "a", "--latest", "--no-safety-snapshot", "--yes")
    assert read(plugin, "key") == "before"
    plugin.run("restore", "a", "--rollback", "--yes")
    assert read(plugin, "key") == "after"


def test_maintenance_commands_return_after_their_effect(etcd: Etcd, plugin: Plugin) -> None:
    etcd.create(members=1)
    old_uid = etcd.pods()["a-0"]["metadata"]["uid"]
    plugin.run("restart", "a")
    assert etcd.pods()["a-0"]["metadata"]["uid"] != old_uid

    old_ca = etcd.secret("peer")["ca.crt"]
    plugin.run("rotate-ca", "a", "--ca", "peer", "--yes")
    assert old_ca not in etcd.secret("peer")["ca.crt"]

    plugin.run("pause", "a")
    assert etcd.status()["phase"] == "Paused"
    plugin.run("resume", "a")
    assert etcd.status()["phase"] == "Ready"


def test_suggested_commands_recover_from_quorum_loss(etcd: Etcd, plugin: Plugin, tmp_path: Path) -> None:
    # The operator ignores this request, because it lacks the ID of the loss.
    etcd.create(recovery={"forceFrom": "a-2", "confirm": "earlier"})
    plugin.run("ctl", "a", "--member", "a-2", "--", "put", "key", "survives")
    plugin.run("ctl", "a", "--", "user", "add", "root", "--no-password")
    plugin.run("ctl", "a", "--", "auth", "enable")
    plugin.run("pause", "a")
    for member in ("a-0", "a-1"):
        etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, f"data-{member}")
        etcd.kill(member, grace=0)
    etcd.wait_status(lambda status: "quorumLost" in status)
    plugin.run("resume", "a", "--no-wait")
    reasons = ["DataMissing", "DataMissing", "NoLeader"]
    etcd.wait_status(lambda status: [member.get("reason") for member in status["members"]] == reasons, timeout=120)

    assert f"kubectl etcd recover-quorum a -n {etcd.namespace}" in plugin.run("status", "a")
    assert read(plugin, "key", "--consistency=s") == "survives"
    check_snapshot(plugin, tmp_path / "a.db", b"survives")

    plugin.run("recover-quorum", "a", "--yes")
    assert etcd.status()["quorum"] == "3/3"
    assert "forceFrom" not in etcd.get()["spec"]["recovery"]
    assert read(plugin, "key") == "survives"
