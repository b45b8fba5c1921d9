"""Fixtures and assertions that run `kubectl etcd` against a real API server."""

import json
import os
import pty
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

import pytest

from devtools.plugin import Plugin
from devtools.project import ROOT
from etcd_operator.agent.store.folder import Folder
from etcd_operator.api.base import API_VERSION
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from etcd_operator.core.kube.names import Manifest
from integration.kubectl import Kubectl
from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress
from support.plugin import healthy_status
from support.stored_backups import save_backup

STORE = {"s3": {"bucket": "etcd", "proxyURL": "http://proxy:3128"}}
SCHEDULE = {"scheduleRef": {"name": "s"}}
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
def kubectl(admin_kubeconfig: Path, namespace: str) -> Kubectl:
    return Kubectl(admin_kubeconfig, namespace)


@pytest.fixture
def plugin(admin_kubeconfig: Path, kubectl: Kubectl, monkeypatch: pytest.MonkeyPatch) -> Plugin:
    """The plugin in a namespace with the healthy EtcdCluster `a`."""
    # Appending keeps the Python that hack/python selects.
    monkeypatch.setenv("PATH", os.pathsep.join([os.environ["PATH"], str(ensure_kubectl(Progress()).parent)]))
    manifest = {"apiVersion": API_VERSION, "kind": "EtcdCluster", "metadata": {"name": "a"}, "spec": {}}
    kubectl.ok("create", "-f", "-", stdin=manifest)
    set_status(kubectl, "etcdcluster/a", healthy_status())
    return Plugin(admin_kubeconfig, kubectl.namespace)


def set_status(kubectl: Kubectl, name: str, status: Manifest) -> None:
    kubectl.ok("patch", name, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))


def assert_one_line_error(result: subprocess.CompletedProcess[str], text: str) -> None:
    assert (result.returncode, result.stdout) == (1, "")
    (line,) = result.stderr.splitlines()
    assert line.startswith("error: ")
    assert text in line


@contextmanager
def running(plugin: Plugin, *arguments: str) -> Iterator[IO[str]]:
    """Yield the combined output of a command while it runs."""
    with subprocess.Popen(
        plugin.command(*arguments), env=plugin.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        assert process.stdout is not None
        try:
            yield process.stdout
        finally:
            process.terminate()


@contextmanager
def terminal_with(answer: str) -> Iterator[int]:
    """Yield the file descriptor of a terminal on which the user has typed one line."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{answer}\n".encode())
        yield terminal
    finally:
        os.close(keyboard)
        os.close(terminal)


@pytest.fixture
async def store(plugin: Plugin, kubectl: Kubectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file for --store. Its store has two backups, and the namespace enforces restricted Pod Security."""
    kubectl.ok("label", "namespace", plugin.namespace, "pod-security.kubernetes.io/enforce=restricted")
    set_status(kubectl, "etcdcluster/a", {"helpers": {"image": "operator:1"}})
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
        await save_backup(Folder(tmp_path / "backups"), name, revision=revision, namespace=plugin.namespace)
    (tmp_path / "store.yaml").write_text(json.dumps(STORE))
    return tmp_path / "store.yaml"
