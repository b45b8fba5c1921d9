"""`kubectl etcd restore --from-file`, in a namespace that enforces restricted Pod Security."""

import gzip
import hashlib
import json
import os
import shlex
from pathlib import Path

import pytest

from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd
from etcd_operator.core.kube.names import PURPOSE_LABEL

pytestmark = pytest.mark.slow

WAIT = ("--yes", "--timeout", "5m")


def wait_until_uploads_are_gone(etcd: Etcd, plural: str) -> None:
    etcd.cluster.wait_for(
        lambda found: not found, plural, etcd.namespace, labels=f"{PURPOSE_LABEL}=upload", what=f"no upload {plural}"
    )


def test_local_file_is_restored_and_the_safety_snapshot_survives(etcd: Etcd, tmp_path: Path) -> None:
    etcd.create(members=1)
    plugin, file = Plugin(etcd.cluster.kubeconfig, etcd.namespace), tmp_path / "snapshot"
    etcd.put("greeting", "old")
    # Random values keep the compressed file larger than the buffers between kubectl and the pod.
    for index in range(4):
        plugin.run("ctl", "a", "--", "put", f"filler-{index}", stdin=os.urandom(600_000).hex())
    plugin.run("snapshot", "a", file)
    etcd.put("greeting", "new")

    compressed = tmp_path / "snapshot (copy).gz"
    compressed.write_bytes(gzip.compress(file.read_bytes()))
    digest = hashlib.sha256(compressed.read_bytes()).hexdigest()
    result = plugin.try_run(
        "restore", "a", "--from-file", compressed, "--sha256", digest, "--name", "r", *WAIT, "-ojson"
    )
    assert result.returncode == 0, result.stderr
    assert etcd.read("greeting") == "old"
    wait_until_uploads_are_gone(etcd, "pods")

    etcd.cluster.kubectl("delete", "etcdrestore", "r", "-n", etcd.namespace)
    safety_snapshot = json.loads(result.stdout)["status"]["safetySnapshot"]
    plugin.run("restore", "a", "--from", safety_snapshot, "--no-safety-snapshot", "--name", "back", *WAIT)
    assert etcd.read("greeting") == "new"

    commands = [shlex.split(line)[1:] for line in result.stderr.splitlines() if line.startswith("  kubectl delete")]
    assert len(commands) == 2
    for command in commands:
        etcd.cluster.kubectl(*command)
    wait_until_uploads_are_gone(etcd, "persistentvolumeclaims")

    plugin.run("restore", "a", "--from-file", file, "--no-safety-snapshot", *WAIT)
    assert etcd.read("greeting") == "old"
    wait_until_uploads_are_gone(etcd, "persistentvolumeclaims")
