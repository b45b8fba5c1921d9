"""Runs `kubectl etcd backups --store` and `restore --store` against a real API server.

There is no kubelet. A wrapper around kubectl runs the real agent when the plugin first asks for its pod.
"""

import json
import os
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from devtools.project import ROOT
from etcd_operator.agent.store.folder import Folder
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from etcd_operator.core.kube.names import MANAGER
from integration.kubectl import Kubectl
from integration.test_plugin import assert_one_line_error, kubectl, plugin, set_status
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress
from support.stored_backups import save_backup

__all__ = ["kubectl", "plugin"]
pytestmark = pytest.mark.slow

WRAPPER = """#!/usr/bin/env bash
if [[ "$2" == logs ]]; then
  exec cat "$WORK/log"
elif [[ "$2 $3" == "get pod" ]]; then
  arguments=$("$KUBECTL" "$1" get pod "$4" --output='jsonpath={.spec.containers[0].command[1:]}')
  "$PYTHON" $arguments --result="$WORK/result" >"$WORK/log"
  status=$("$PYTHON" -c "$STATUS_PROGRAM" $? "$WORK/result")
  "$KUBECTL" "$1" patch pod "$4" --subresource=status --type=merge --patch="$status" >/dev/null
fi
exec "$KUBECTL" "$@"
"""
STATUS_PROGRAM = """
import json, sys
state = {"terminated": {"exitCode": int(sys.argv[1]), "message": open(sys.argv[2]).read()}}
container = {"name": "store", "state": state, "image": "i", "imageID": "", "ready": False, "restartCount": 0}
print(json.dumps({"status": {"containerStatuses": [container]}}))
"""


@pytest.fixture
async def store(plugin: Plugin, kubectl: Kubectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file for --store. Its store has two backups, and the namespace enforces restricted Pod Security."""
    kubectl.ok("label", "namespace", plugin.namespace, "pod-security.kubernetes.io/enforce=restricted")
    set_status(kubectl, "etcdcluster/a", {"agent": {"image": "operator:1"}})
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "kubectl").write_text(WRAPPER)
    (tmp_path / "bin" / "kubectl").chmod(0o755)
    monkeypatch.setenv("KUBECTL", str(ensure_kubectl(Progress())))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("PYTHON", str(ROOT / "hack" / "python"))
    monkeypatch.setenv("WORK", str(tmp_path))
    monkeypatch.setenv("STATUS_PROGRAM", STATUS_PROGRAM)
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path / "backups")}))
    for revision, name in enumerate(("monday", "friday"), 1000):
        await save_backup(Folder(tmp_path / "backups"), name, revision=revision)
    (tmp_path / "store.yaml").write_text("s3: {bucket: etcd, proxyURL: 'http://proxy:3128'}")
    return tmp_path / "store.yaml"


def test_stored_backups_are_listed_and_verified(plugin: Plugin, kubectl: Kubectl, store: Path, tmp_path: Path) -> None:
    _, monday, friday = plugin.run("backups", "--store", store).splitlines()
    assert monday.split()[:3] == ["monday", "ns/a", "3.7.3"]
    assert friday.endswith("Latest")
    next((tmp_path / "backups").glob("monday.*.zst")).write_bytes(b"damaged")
    result = plugin.try_run("backups", "--store", store, "--verify")
    assert (result.returncode, "cannot be decompressed" in result.stdout) == (1, True)
    assert "1 of 2 backups cannot be restored" in result.stderr
    assert kubectl.ok("get", "pods,networkpolicies", "-o", "name") == ""


def test_agent_of_another_version_is_named(plugin: Plugin, store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATUS_PROGRAM", STATUS_PROGRAM.replace(".read()", ".read().replace('count', 'total')"))
    result = plugin.try_run("backups", "--store", store)
    assert (result.returncode, "has the version of this plugin" in result.stderr) == (1, True)


def test_restore_names_the_backup_that_the_user_confirmed(plugin: Plugin, store: Path) -> None:
    result = plugin.try_run("restore", "a", "--store", store, "--latest", "--yes", "-o", "json")
    assert "All data is replaced with backup friday" in result.stderr
    location = json.loads(result.stdout)["spec"]["from"]
    assert (location["name"], location["store"]["s3"]["proxyURL"]) == ("friday", "http://proxy:3128")


def test_image_comes_only_from_a_pod_that_is_authorized_as_the_operator(
    plugin: Plugin, kubectl: Kubectl, store: Path
) -> None:
    kubectl.ok("delete", "etcdcluster/a")
    kubectl.ok("label", "namespace", plugin.namespace, "pod-security.kubernetes.io/enforce-")
    labels = {"app.kubernetes.io/name": MANAGER}
    for name in ("operator", "tenant"):
        kubectl.ok("create", "serviceaccount", name)
        spec = {"serviceAccountName": name, "containers": [{"name": "operator", "image": f"{name}:2"}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels}, "spec": spec}
        kubectl.ok("create", "-f", "-", stdin=pod)
    kubectl.ok("label", "pod", "operator", "app.kubernetes.io/name=other", "--overwrite")
    assert_one_line_error(plugin.try_run("backups", "--store", store), "Pass it with --image")

    kubectl.ok("label", "pod", "operator", f"app.kubernetes.io/name={MANAGER}", "--overwrite")
    kubectl.ok("create", "rolebinding", "operator", "--role=any", f"--serviceaccount={plugin.namespace}:operator")
    kubectl.ok("label", "rolebinding", "operator", f"app.kubernetes.io/name={MANAGER}")
    assert "(operator:2)" in plugin.try_run("backups", "--store", store).stderr


def test_mistakes_are_reported(plugin: Plugin, store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "has no backup sunday" in plugin.try_run("restore", "a", "--store", store, "--from", "sunday").stderr
    monkeypatch.setenv(STORE_VARIABLE, "{}")
    assert "error: The store settings are invalid" in plugin.try_run("backups", "--store", store).stderr
    store.write_text("s3: {bucket: etcd, prefx: a/}")
    assert_one_line_error(plugin.try_run("backups", "--store", store), "s3.prefx")
