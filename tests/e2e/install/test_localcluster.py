"""Tests the local cluster on real nodes: up, repair, stop, partition, load and down.

The tests use separate clusters (`lab` and `other`) to avoid disrupting other tests. One test removes them
and compares the host with its initial state.
"""

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from localcluster import cluster, versions
from localcluster.build import artifacts
from localcluster.cluster import Cluster
from localcluster.host import cgroups, network
from localcluster.nodes.node import running_pid
from localcluster.progress import Progress

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
#: Time for Kubernetes to detect a lost node: the grace period plus a margin for a busy machine.
NODE_TIMEOUT_SECONDS = 60

#: Prefix and suffix around a cluster's name in directory paths, network namespace names and cgroup paths.
NAME_AFFIXES = (("clusters/", "/"), ("external-etcd-", "-"), ("external-etcd/", "-"))

WEB = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: web}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  serviceName: web
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: lab-2}
      terminationGracePeriodSeconds: 0
      containers:
        - name: web
          image: @IMAGE@
          imagePullPolicy: Never
          command: [sh, -c, "[ -e /data/first ] || hostname > /data/first; exec httpd -f -p 8080 -h /data"]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: web}}]
"""


@dataclass(frozen=True)
class Machine:
    """What a cluster could leave behind on this machine."""

    namespaces: set[str]
    links: set[str]
    routes: str
    mounts: set[str]
    cgroups: set[str]
    processes: set[str]
    parameters: dict[str, str]

    @classmethod
    def now(cls) -> "Machine":
        # The machine may be shared, so count only resources with our clusters' names. Processes in a node's
        # containers lack these names, but the cgroup check covers them: only empty cgroups can be removed.
        ours = tuple(f"{prefix}{name}{end}" for name in ("lab", "other") for prefix, end in NAME_AFFIXES)
        lines = subprocess.run(["ps", "-eo", "args"], capture_output=True, text=True, check=True).stdout.splitlines()
        mounts = Path("/proc/self/mountinfo").read_text().splitlines()
        names = ("kernel/panic", "kernel/panic_on_oops", "vm/overcommit_memory", "fs/inotify/max_user_instances")
        return cls(
            namespaces={name for name in network.namespaces() if any(word in name for word in ours)},
            links={path.name for path in Path("/sys/class/net").iterdir()},
            routes=subprocess.run(["ip", "route"], capture_output=True, text=True, check=True).stdout,
            mounts={line for line in mounts if any(word in line for word in ours)},
            cgroups={
                str(path)
                for root, _ in cgroups.host_hierarchies()
                for path in root.glob(f"{cgroups.PARENT_CGROUP}/*/")
                if any(word in str(path) for word in ours)
            },
            processes={line for line in lines if any(word in line for word in ours)},
            parameters={name: Path("/proc/sys", name).read_text() for name in names},
        )


def kubectl(on: Cluster, *words: str, text: str | None = None) -> str:
    """Run kubectl; fails the test when kubectl fails."""
    result = subprocess.run(
        on.kubectl.argv(*words), input=text, capture_output=True, text=True, timeout=150, check=False
    )
    assert result.returncode == 0, f"kubectl {' '.join(words)}: {result.stderr}"
    return result.stdout


def wait_node_readiness(on: Cluster, name: str, ready: str) -> None:
    kubectl(on, "wait", f"node/{name}", f"--for=condition=Ready={ready}", f"--timeout={NODE_TIMEOUT_SECONDS}s")


def reaches(on: Cluster, node: str, address: str, *, again: bool = False) -> bool:
    """Whether a TCP connection can be made from inside the node.

    Set `again` to retry right after a reconnect, when an earlier neighbor lookup can still fail ("no route").
    """
    host, port = address.rsplit(":", 1)
    script = f"exec 3<>/dev/tcp/{host}/{port}"
    if again:
        script = f"until (exec 3<>/dev/tcp/{host}/{port}) 2>&-; do sleep 0.1; done"
    return on.exec(node, ["timeout", "5", "bash", "-c", script]).returncode == 0


def fetch_test_file(on: Cluster, url: str) -> str:
    """Fetch the test file from the web server, from inside the control plane node."""
    host = url.removeprefix("http://").split("/")[0]
    address, _, port = host.partition(":")
    script = f"exec 3<>/dev/tcp/{address}/{port or 80}; printf 'GET /first HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"
    result = on.exec(on.nodes[0].name, ["timeout", "10", "bash", "-c", script])
    return result.stdout.splitlines()[-1] if result.returncode == 0 and result.stdout else f"nothing ({result.stderr})"


def serves_again(on: Cluster, url: str) -> bool:
    """Whether the web server responds within 60 s. The nodes need time to learn its new address."""
    deadline = time.monotonic() + 60
    while fetch_test_file(on, url) != "web-0":
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True


@pytest.fixture(scope="module")
def before() -> Iterator[Machine]:
    """The host without the clusters of this file, which are also removed after its tests."""
    for name in ("lab", "other"):
        cluster.remove(name)
    yield Machine.now()
    for name in ("other", "lab"):
        cluster.remove(name)


@pytest.fixture
def lab(before: Machine) -> Cluster:
    """The healthy cluster `lab`. It is created only if it does not exist."""
    return Cluster.up("lab", 2, Progress())


@pytest.fixture
def web(lab: Cluster) -> str:
    """Ensure that a web server with a volume runs on lab-2, and return its Service IP."""
    kubectl(lab, "apply", "-f", "-", text=WEB.replace("@IMAGE@", versions.BUSYBOX_IMAGE))
    wait_web_ready(lab)
    return kubectl(lab, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")


def wait_web_ready(on: Cluster) -> None:
    """Wait until the current web server pod is ready."""
    kubectl(on, "rollout", "status", "statefulset/web", "--timeout=120s")
    kubectl(on, "wait", "pod/web-0", "--for=condition=Ready", "--timeout=120s")


def test_up_on_healthy_cluster_is_a_fast_no_op(lab: Cluster) -> None:
    pids = [running_pid(node) for node in lab.nodes]
    started = os.times()
    again = Cluster.up("lab", None, Progress())
    # This takes a second on an idle machine. Measure CPU time, because other tests may keep the machine busy.
    assert sum(os.times()[:4]) - sum(started[:4]) < 1.5
    assert again.find_problems() == []
    assert [running_pid(node) for node in again.nodes] == pids


def test_the_kubeconfig_is_named_after_the_cluster_and_private(lab: Cluster) -> None:
    config: dict[str, Any] = yaml.safe_load(lab.kubeconfig.read_text())
    assert config["current-context"] == "lab"
    assert lab.kubeconfig.stat().st_mode & 0o077 == 0


def test_commands_run_inside_the_node(lab: Cluster) -> None:
    assert lab.exec("lab-2", ["hostname"]).stdout == "lab-2\n"
    assert "kubelet" in lab.exec("lab-2", ["ps", "-eo", "args"]).stdout
    assert "lab-1" not in lab.exec("lab-2", ["ps", "-eo", "args"]).stdout
    assert lab.exec("lab-2", ["sh", "-c", "exit 3"]).returncode == 3
    # A node that mounted other nodes' network namespaces would keep them alive after their removal.
    assert f" {network.NETNS_FOLDER} " not in lab.exec("lab-2", ["cat", "/proc/self/mountinfo"]).stdout


def test_pods_services_dns_and_volumes_work_across_nodes(lab: Cluster, web: str) -> None:
    assert fetch_test_file(lab, f"http://{web}") == "web-0"
    pod = kubectl(lab, "get", "pod", "web-0", "-o", "jsonpath={.status.podIP}")
    assert fetch_test_file(lab, f"http://{pod}:8080") == "web-0"
    inside = ["exec", "web-0", "--", "wget", "-qO-", "http://web.default.svc.cluster.local/first"]
    assert kubectl(lab, *inside) == "web-0\n"


def test_services_work_after_kube_proxy_resync(lab: Cluster, web: str) -> None:
    kubectl(lab, "-n", "kube-system", "rollout", "restart", "daemonset/kube-proxy")  # Force the hourly resync.
    kubectl(lab, "-n", "kube-system", "rollout", "status", "daemonset/kube-proxy", "--timeout=120s")
    kubectl(lab, "expose", "service/web", "--name=newer", "--port=80", "--target-port=8080")
    newer = kubectl(lab, "get", "service", "newer", "-o", "jsonpath={.spec.clusterIP}")
    assert serves_again(lab, f"http://{newer}")  # This proves that the rules were rewritten.
    assert fetch_test_file(lab, f"http://{web}") == "web-0"


def test_cluster_has_no_external_dns_or_route(lab: Cluster, web: str) -> None:
    lookup = subprocess.run(
        lab.kubectl.argv("exec", "web-0", "--", "nslookup", "example.com"), capture_output=True, text=True, check=False
    )
    assert "NXDOMAIN" in lookup.stdout + lookup.stderr
    route_command = ["ip", "-n", network.SWITCH_NETNS, "route", "get", "203.0.113.1"]
    assert subprocess.run(route_command, capture_output=True, check=False).returncode != 0


def test_loaded_image_is_on_all_nodes(lab: Cluster) -> None:
    lab.load(artifacts.ensure_haproxy_image(Progress()))
    for node in lab.nodes:
        assert versions.HAPROXY_IMAGE in lab.exec(node.name, ["ctr", "-n", "k8s.io", "images", "ls", "-q"]).stdout


def test_partitioned_node_is_isolated_until_healed(lab: Cluster) -> None:
    api = f"{lab.nodes[0].address}:6443"
    assert reaches(lab, "lab-2", api)
    lab.partition("lab-2")
    assert not reaches(lab, "lab-2", api)
    assert lab.find_problems() == ["node lab-2 is partitioned"]
    wait_node_readiness(lab, "lab-2", "Unknown")
    lab.heal("lab-2")
    assert reaches(lab, "lab-2", api, again=True)
    wait_node_readiness(lab, "lab-2", "True")


def test_stopped_node_keeps_its_volumes(lab: Cluster, web: str) -> None:
    lab.stop_node("lab-2")
    assert not cgroups.exists("lab-2")
    assert lab.find_problems() == ["node lab-2 is stopped"]
    wait_node_readiness(lab, "lab-2", "Unknown")
    lab.start_node("lab-2")
    wait_web_ready(lab)
    assert serves_again(lab, f"http://{web}")
    assert Cluster.up("lab", None, Progress()).find_problems() == []


def test_control_plane_node_can_be_restarted(lab: Cluster, web: str) -> None:
    lab.stop_node("lab-1")
    assert "node lab-1 is stopped" in lab.find_problems()
    lab.start_node("lab-1")
    wait_node_readiness(lab, "lab-1", "True")
    wait_web_ready(lab)


def test_up_repairs_crashed_cluster_and_keeps_data(lab: Cluster, web: str) -> None:
    kubectl(lab, "create", "configmap", "kept", "--from-literal=key=value")
    for node in lab.nodes:
        pid = running_pid(node)
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        network.remove_namespace(node.netns)
    lab.kubeconfig.unlink()
    assert Cluster.up("lab", None, Progress()).find_problems() == []
    assert kubectl(lab, "get", "configmap", "kept", "-o", "jsonpath={.data.key}") == "value"
    wait_web_ready(lab)
    assert fetch_test_file(lab, f"http://{web}") == "web-0"


def test_interrupted_up_resumes_and_clusters_reach_each_other(lab: Cluster) -> None:
    argv = [str(ROOT / "hack" / "cluster"), "up", "--name", "other"]
    process = subprocess.Popen(argv, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
    assert process.stderr is not None
    for line in process.stderr:
        if "Setting up the control plane" in line:
            break
    process.send_signal(signal.SIGINT)
    rest = process.stderr.read()
    assert process.wait(timeout=60) != 0
    assert "Interrupted" in rest
    assert "Traceback" not in rest
    other = Cluster.up("other", None, Progress())
    assert other.find_problems() == []
    assert reaches(lab, "lab-2", f"{other.nodes[0].address}:6443")
    assert reaches(other, "other-1", f"{lab.nodes[0].address}:6443")


def test_down_leaves_nothing_behind(lab: Cluster, before: Machine) -> None:
    for name in ("other", "lab"):
        cluster.remove(name)
        assert cluster.leftovers(name) == []
        assert cluster.remove(name) is False
    assert Machine.now() == before
