"""Runs `kubectl etcd restore --from-file` against a real API server, with a snapshot of a real etcd.

There is no kubelet. A wrapper around kubectl marks the upload pod as running, and runs the real agent for `exec`.
"""

import gzip
import json
import os
import zlib
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from devtools.project import ROOT
from integration.etcd_processes import local_etcd
from integration.kubectl import Kubectl
from integration.plugin_process import assert_one_line_error, kubectl, plugin, running, set_status
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress
from support.restores import LONG_AGO, REQUEST_ID, manifest

__all__ = ["kubectl", "plugin"]
pytestmark = pytest.mark.slow

#: The commands in TRANSFER and RESPONSE stand for the two directions of the connection.
WRAPPER = """#!/usr/bin/env bash
if [[ "$2" == exec ]]; then
  while [[ "$1" != receive ]]; do shift; done
  agent=("$PYTHON" -m etcd_operator.agent receive "$VOLUME/${2##*/}" "${@:3}")
  eval "${TRANSFER:-cat}" | "${agent[@]}" | eval "${RESPONSE:-cat}"
  exit 0
elif [[ "$2 $3" == "get pod" ]]; then
  "$KUBECTL" "$1" patch pod "$4" --subresource=status --type=merge --patch="$POD_STATUS" >/dev/null
fi
exec "$KUBECTL" "$@"
"""
RUNNING = {"name": "upload", "state": {"running": {}}, "image": "i", "imageID": "", "ready": True, "restartCount": 0}


@pytest.fixture
def volume(plugin: Plugin, kubectl: Kubectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory that stands for the claim, in a namespace that enforces restricted Pod Security."""
    kubectl.ok("label", "namespace", plugin.namespace, "pod-security.kubernetes.io/enforce=restricted")
    set_status(kubectl, "etcdcluster/a", {"helpers": {"image": "operator:1"}})
    for name in ("bin", "volume"):
        (tmp_path / name).mkdir()
    (tmp_path / "bin" / "kubectl").write_text(WRAPPER)
    (tmp_path / "bin" / "kubectl").chmod(0o755)
    monkeypatch.setenv("KUBECTL", str(ensure_kubectl(Progress())))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("PYTHON", str(ROOT / "hack" / "python"))
    monkeypatch.setenv("VOLUME", str(tmp_path / "volume"))
    monkeypatch.setenv("POD_STATUS", json.dumps({"status": {"containerStatuses": [RUNNING]}}))
    return tmp_path / "volume"


@pytest.fixture
async def snapshot(tmp_path: Path) -> Path:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        await etcd.client.put(etcd.endpoint("m0"), b"key", os.urandom(1 << 20))
        await etcd.etcdctl("snapshot", "save", str(tmp_path / "snapshot.db"))
    return tmp_path / "snapshot.db"


def remaining(kubectl: Kubectl) -> dict[str, str]:
    """Return the name of each object by its kind. No controller removes the finalizer of a deleted claim."""
    items = json.loads(kubectl.ok("get", "pods,pvc,etcdrestores", "-o", "json"))["items"]
    return {item["kind"]: item["metadata"]["name"] for item in items if "deletionTimestamp" not in item["metadata"]}


def test_file_is_uploaded_and_its_claim_is_announced(
    plugin: Plugin, kubectl: Kubectl, volume: Path, snapshot: Path
) -> None:
    snapshot.write_bytes(gzip.compress(snapshot.read_bytes()))
    result = plugin.try_run("restore", "a", "--from-file", snapshot, "--name", "r", "--yes", "--no-wait", "-o", "json")
    assert result.returncode == 0, result.stderr
    location = json.loads(result.stdout)["spec"]["from"]
    claim = location["store"]["volume"]["claimName"]
    assert (volume / location["snapshot"]["path"]).read_bytes() == snapshot.read_bytes()
    assert remaining(kubectl) == {"PersistentVolumeClaim": claim, "EtcdRestore": "r"}
    assert f"kubectl delete pvc {claim} -n {plugin.namespace}" in result.stderr
    assert_one_line_error(plugin.try_run("restore", "a", "--from-file", snapshot, "--yes"), "r has not finished")


@pytest.mark.usefixtures("volume")
def test_upload_can_meet_the_limits_of_the_namespace(plugin: Plugin, kubectl: Kubectl, snapshot: Path) -> None:
    def limit(cpu: str) -> None:
        limits = [
            {"type": "PersistentVolumeClaim", "min": {"storage": "20Gi"}},
            {"type": "Container", "max": {"cpu": cpu}},
        ]
        limit_range = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "limits"}}
        kubectl.ok("apply", "-f", "-", stdin={**limit_range, "spec": {"limits": limits}})

    snapshot.write_bytes(zlib.compress(snapshot.read_bytes()))
    command = ("restore", "a", "--from-file", snapshot, "--yes", "--no-wait")
    limit(cpu="500m")
    assert_one_line_error(plugin.try_run(*command, "--dry-run"), "pass --storage-class or --storage-size")
    assert_one_line_error(plugin.try_run(*command, "--storage-size=1Ki"), "too small")
    assert_one_line_error(plugin.try_run(*command, "--storage-size=20Gi", "--storage-class=UPPER"), "storageClassName")
    helpers = {"helpers": {"resources": {"limits": {"cpu": "1"}}}}
    kubectl.ok("patch", "etcdcluster/a", "--type=merge", "-p", json.dumps({"spec": helpers}))
    assert_one_line_error(plugin.try_run(*command, "--storage-size=20Gi"), "set them in spec.helpers")
    assert kubectl.ok("get", "pods,pvc,etcdrestores", "-o", "name") == ""

    kubectl.ok("patch", "etcdcluster/a", "--type=merge", "-p", json.dumps({"spec": {"helpers": None}}))
    plugin.run(*command, "--storage-size=20Gi", "--storage-class=cheap")
    (claim,) = json.loads(kubectl.ok("get", "pvc", "-o", "json"))["items"]
    assert (claim["spec"]["storageClassName"], claim["spec"]["resources"]["requests"]["storage"]) == ("cheap", "20Gi")


@pytest.mark.usefixtures("volume")
def test_claim_without_a_safety_snapshot_is_deleted_afterward(plugin: Plugin, kubectl: Kubectl, snapshot: Path) -> None:
    flags = ("--name", "r", "--no-safety-snapshot", "--yes", "--timeout", "1m")
    with running(plugin, "restore", "a", "--from-file", str(snapshot), *flags) as output:
        assert any("etcdrestore/r created" in line for line in output)
        assert "PersistentVolumeClaim" in remaining(kubectl)
        set_status(kubectl, "etcdrestore/r", {"observedGeneration": 1, "phase": "Completed"})
        assert "Deleting PVC" in output.read()
    assert remaining(kubectl) == {"EtcdRestore": "r"}


@pytest.mark.usefixtures("volume")
def test_failed_upload_starts_no_restore_and_leaves_nothing(
    plugin: Plugin, kubectl: Kubectl, snapshot: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for variable, value, text in [
        ("TRANSFER", "head -c 5000", "ended after 5000 of"),
        ("TRANSFER", "tr a b", "damaged in transit"),
        ("RESPONSE", "cat >/dev/null", "ended without a result"),
        ("TRANSFER", "kill -TERM $PPID", "Creating the PVC"),
        ("POD_STATUS", '{"status": {"phase": "Failed", "message": "Evicted"}}', "Evicted"),
    ]:
        with monkeypatch.context() as patch:
            patch.setenv(variable, value)
            result = plugin.try_run("restore", "a", "--from-file", snapshot, "--yes")
        assert result.returncode != 0
        assert text in result.stderr
        assert remaining(kubectl) == {}, value


@pytest.mark.usefixtures("volume")
def test_nothing_is_created_for_a_bad_file_or_without_confirmation(
    plugin: Plugin, kubectl: Kubectl, snapshot: Path, tmp_path: Path
) -> None:
    content, file = snapshot.read_bytes(), tmp_path / "file"
    command = ("restore", "a", "--from-file", file)
    assert_one_line_error(plugin.try_run(*command, "--yes"), "does not exist")
    for data, flags, text in [
        (b"apiVersion: v1", (), "not an etcd snapshot"),
        (gzip.compress(content)[:-100], (), "truncated"),
        (content, ("--sha256", "0" * 64), "has the SHA-256 digest"),
        (content, ("--name", "UPPER"), "is invalid"),
        (content[:-32], (), "pass --allow-missing-checksum"),
    ]:
        file.write_bytes(data)
        assert_one_line_error(plugin.try_run(*command, *flags, "--yes"), text)
    assert "allowMissingChecksum: true" in plugin.run(*command, "--allow-missing-checksum", "--dry-run")
    assert "Pass --yes" in plugin.try_run(*command, "--allow-missing-checksum").stderr
    assert kubectl.ok("get", "pods,pvc,etcdrestores", "-o", "name") == ""


def test_restore_of_a_migration_is_not_rolled_back(plugin: Plugin, kubectl: Kubectl) -> None:
    raw = manifest(for_migration=True, safetySnapshot=False)
    metadata = {key: raw["metadata"][key] for key in ("name", "annotations")}
    kubectl.ok("create", "-f", "-", stdin={**raw, "metadata": metadata})
    progress = {"id": REQUEST_ID, "phase": "Completed", "message": "Done.", "since": LONG_AGO, "clusterID": "c1"}
    set_status(kubectl, "etcdcluster/a", {"restore": progress})
    assert_one_line_error(plugin.try_run("restore", "a", "--rollback", "--yes"), "belongs to an EtcdMigration")


def test_rollback_of_a_deleted_restore_is_a_new_restore(plugin: Plugin, kubectl: Kubectl) -> None:
    progress = {"id": REQUEST_ID, "phase": "Completed", "message": "Done.", "since": LONG_AGO, "clusterID": "c1"}
    set_status(kubectl, "etcdcluster/a", {"restore": progress})
    output = plugin.run("restore", "a", "--rollback", "--expires-after", "2h", "--yes", "--no-wait", "-o", "json")
    spec = json.loads(output)["spec"]
    assert (spec["from"], spec["expiresAfter"]) == ({"beforeRestore": "back"}, "2h")
