"""Runs hack/demo against an existing cluster."""

import re
import subprocess

from devtools import kube
from devtools.demo.context import NAMESPACE
from devtools.project import OPERATOR, ROOT


def test_demo_runs_with_existing_cluster_and_custom_image(cluster: kube.Cluster, operator_image: str) -> None:
    command = [str(ROOT / "hack" / "demo"), "--kubeconfig", str(cluster.kubeconfig), "--image", operator_image]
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
        # The namespace of the bound API server is gone, and returns with its contents.
        assert re.search(r"Bound.*shop. not found.*Restored \d+ keys.*\b42 EUR", result.stdout, re.DOTALL), (
            result.stdout
        )
        assert "\033" not in result.stdout, "redirected output must not contain colors"
        # The suggested commands work as printed.
        script = result.stdout.partition("Try next:")[2].partition("\n")[2]
        output = subprocess.check_output(["sh", "-ec", script], stdin=subprocess.DEVNULL, text=True, timeout=120)
        assert f"EtcdCluster {NAMESPACE}/sample: Ready" in output
        # The installed operator uses the requested image.
        pods = cluster.list("pods", OPERATOR)
        assert {pod["spec"]["containers"][0]["image"] for pod in pods} == {operator_image}
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--wait=false")
