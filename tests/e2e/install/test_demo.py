"""Runs hack/demo against an existing cluster."""

import base64
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from devtools import kube
from devtools.demo.context import NAMESPACE
from devtools.project import OPERATOR, ROOT

pytestmark = pytest.mark.merge


def with_credential_plugin(kubeconfig: Path, folder: Path) -> Path:
    """Return a kubeconfig that gets its client certificate from a program, as those of access proxies do."""
    config = yaml.safe_load(kubeconfig.read_text())
    (user,) = config["users"]
    version = "client.authentication.k8s.io/v1"
    status = {
        "clientCertificateData": base64.b64decode(user["user"]["client-certificate-data"]).decode(),
        "clientKeyData": base64.b64decode(user["user"]["client-key-data"]).decode(),
    }
    credential = folder / "credential.json"
    credential.write_text(json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": status}))
    plugin = {"apiVersion": version, "command": "cat", "args": [str(credential)], "interactiveMode": "Never"}
    user["user"] = {"exec": plugin}
    path = folder / "my kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return path


def test_demo_runs_on_an_existing_cluster_and_keeps_its_operator(
    cluster: kube.Cluster, operator_image: str, tmp_path: Path
) -> None:
    kubeconfig = with_credential_plugin(cluster.kubeconfig, tmp_path)
    command = [str(ROOT / "hack" / "demo"), "--kubeconfig", str(kubeconfig), "--image", "another-operator:1"]
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=300 * cluster.timeout_factor(), check=False, cwd=ROOT
        )
        assert result.returncode == 0, result.stdout + result.stderr
        # Expected order: the cluster is healthy, a key is read, size 4 is rejected, and the key survives leader loss.
        pattern = (
            r"All members are healthy.*\bgreeting\n\W*hello\b.*an even number.*the leader.*healthy again.*\bhello\b"
        )
        assert re.search(pattern, result.stdout, re.DOTALL), result.stdout
        # The history shows the bad change, and the revert undoes it.
        pattern = (
            r"Updated +shop +configmap/prices.*2 differences.*-  book: 0 EUR\n\+  book: 42 EUR"
            r".*shop reverted.*\n42 EUR.*9\."
        )
        assert re.search(pattern, result.stdout, re.DOTALL), result.stdout
        # The namespace of the bound API server is gone, and returns with its contents.
        assert re.search(r"Bound.*shop. not found.*Restored \d+ keys.*\b42 EUR", result.stdout, re.DOTALL), (
            result.stdout
        )
        assert "\033" not in result.stdout, "redirected output must not contain colors"
        # The suggested commands work as printed.
        script = result.stdout.partition("Try next:")[2].partition("\n")[2]
        output = subprocess.check_output(["sh", "-ec", script], stdin=subprocess.DEVNULL, text=True, timeout=120)
        assert f"EtcdCluster {NAMESPACE}/sample: Ready" in output
        pods = cluster.list("pods", OPERATOR)
        assert {pod["spec"]["containers"][0]["image"] for pod in pods} == {operator_image}
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--wait=false")
