"""A local cluster with three control plane nodes behind a load balancer tolerates the loss of any one.

The tests use a separate cluster (`ha`), which is removed at the end.
"""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from localcluster import cluster, versions
from localcluster.cluster import Cluster
from localcluster.errors import ClusterError
from localcluster.host import network, processes
from localcluster.nodes import balancer
from localcluster.nodes.balancer import Balancer
from localcluster.nodes.node import running_pid
from localcluster.progress import Progress

pytestmark = pytest.mark.slow

NAME = "ha"
#: Time until kubectl works again after a control plane node fails. It covers detection by the load balancer (just
#: over 2 s), an etcd election, and a margin for a busy machine.
FAILOVER_TIMEOUT_SECONDS = 20.0

POD = """
apiVersion: v1
kind: Pod
metadata: {name: later}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: @IMAGE@
      imagePullPolicy: Never
      command: [sh, -c, "until nslookup kubernetes.default.svc.cluster.local; do sleep 1; done; touch /ok; sleep 3600"]
      readinessProbe: {exec: {command: [cat, /ok]}, periodSeconds: 1}
"""


def kubectl(on: Cluster, *words: str, text: str | None = None) -> str:
    """Run kubectl; fails the test when kubectl fails."""
    result = subprocess.run(
        on.kubectl.argv(*words), input=text, capture_output=True, text=True, timeout=150, check=False
    )
    assert result.returncode == 0, f"kubectl {' '.join(words)}: {result.stderr}"
    return result.stdout


def balancer_of(on: Cluster) -> Balancer:
    load_balancer = balancer.for_cluster(on.state)
    assert load_balancer is not None
    return load_balancer


def links() -> set[str]:
    """Return the names of the switch's network links, whether up or down."""
    listed = ["ip", "-n", network.SWITCH_NETNS, "-br", "link"]
    out = subprocess.run(listed, capture_output=True, text=True, check=False).stdout
    return {line.split("@")[0].split()[0] for line in out.splitlines()}


def etcd_members(on: Cluster, node: str) -> list[str]:
    """Return the voters of the stacked etcd, as reported by the member on `node`."""
    pki = "/etc/kubernetes/pki/etcd"
    files = [f"--cacert={pki}/ca.crt", f"--cert={pki}/server.crt", f"--key={pki}/server.key"]
    argv = ["etcdctl", "--endpoints=https://127.0.0.1:2379", *files, "member", "list"]
    lines = kubectl(on, "-n", "kube-system", "exec", f"etcd-{node}", "--", *argv).splitlines()
    return sorted(line.split(", ")[2] for line in lines if line.endswith("false"))


@pytest.fixture(scope="module")
def cleanup() -> Iterator[None]:
    cluster.remove(NAME)
    yield
    cluster.remove(NAME)


@pytest.fixture
def ha(cleanup: None) -> Cluster:
    """The healthy cluster. It is created only if it does not exist."""
    return Cluster.up(NAME, 4, Progress(), control_planes=3)


def test_three_control_planes_and_a_worker_are_ready_behind_the_balancer(ha: Cluster) -> None:
    assert ha.find_problems() == []
    planes = kubectl(ha, "get", "nodes", "-l", "node-role.kubernetes.io/control-plane", "-o", "name").split()
    assert planes == ["node/ha-1", "node/ha-2", "node/ha-3"]
    assert etcd_members(ha, "ha-3") == ["ha-1", "ha-2", "ha-3"]
    (known,) = yaml.safe_load(ha.kubeconfig.read_text())["clusters"]
    assert known["cluster"]["server"] == f"https://{balancer_of(ha).address}:6443"


def test_up_on_healthy_control_planes_changes_nothing(ha: Cluster) -> None:
    record = balancer_of(ha).record.read_text()
    pids = [running_pid(node) for node in ha.nodes]
    again = Cluster.up(NAME, None, Progress(), control_planes=3)
    assert [running_pid(node) for node in again.nodes] == pids
    assert balancer_of(again).record.read_text() == record
    with pytest.raises(ClusterError, match="control planes from 3 to 1"):
        Cluster.up(NAME, None, Progress(), control_planes=1)


def test_cluster_tolerates_loss_of_first_control_plane(ha: Cluster) -> None:
    ha.stop_node("ha-1")
    assert ha.find_problems() == ["node ha-1 is stopped"]
    assert ha.kubectl.wait_until_ready(FAILOVER_TIMEOUT_SECONDS)
    kubectl(ha, "apply", "-f", "-", text=POD.replace("@IMAGE@", versions.BUSYBOX_IMAGE))
    kubectl(ha, "wait", "pod/later", "--for=condition=Ready", "--timeout=120s")  # Requires the scheduler and DNS.
    ha.start_node("ha-1")
    assert Cluster.up(NAME, None, Progress()).find_problems() == []
    assert etcd_members(ha, "ha-1") == ["ha-1", "ha-2", "ha-3"]


def test_up_restarts_killed_balancer(ha: Cluster) -> None:
    pid = processes.read_running_pid(balancer_of(ha).record, "the balancer")
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    assert ha.find_problems() == ["ha-balancer is not running"]
    network.remove_namespace(balancer_of(ha).netns)
    assert Cluster.up(NAME, None, Progress()).find_problems() == []


def test_down_leaves_no_balancer_behind(ha: Cluster) -> None:
    load_balancer = balancer_of(ha)
    assert processes.rooted_in(load_balancer.root) != []
    assert cluster.remove(NAME)
    assert cluster.leftovers(NAME) == []
    assert processes.rooted_in(load_balancer.root) == []
    assert not Path(network.NETNS_FOLDER, load_balancer.netns).exists()
    assert load_balancer.link not in links()
