"""hack/demo on a cluster that one has already, as its reader would run it."""

import re
import subprocess

from devtools import kube
from devtools.demo.main import NAMESPACE
from devtools.project import OPERATOR, ROOT


def test_the_demo_plays_on_a_cluster_and_with_an_image_of_ones_own(cluster: kube.Cluster, operator_image: str) -> None:
    command = [str(ROOT / "hack" / "demo"), "--kubeconfig", str(cluster.kubeconfig), "--image", operator_image]
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=300 * cluster.patience(), check=False, cwd=ROOT
        )
        assert done.returncode == 0, done.stdout + done.stderr
        # In this order: the sample stands, a key is read, four members are refused, and the key outlives the leader.
        shown = r"All members healthy.*\bgreeting\n\W*hello\b.*an even number.*the leader.*Back, all members.*\bhello\b"
        assert re.search(shown, done.stdout, re.DOTALL), done.stdout
        assert "\033" not in done.stdout, "colours are for terminals"
        # The operator that it leaves is the one that was asked for.
        pods = cluster.list("pods", OPERATOR)
        assert {pod["spec"]["containers"][0]["image"] for pod in pods} == {operator_image}
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--wait=false")
