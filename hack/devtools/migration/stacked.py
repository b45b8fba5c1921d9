"""A local cluster with stacked etcd as the source of a migration."""

import json
import re
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from devtools import environment, kube
from devtools.migration.pod_logs import PodLogs
from devtools.timeouts import TimeoutFactor
from localcluster import cluster as localcluster
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.errors import ClusterError
from localcluster.nodes.diagnose import log_of
from localcluster.nodes.node import Node
from localcluster.progress import Progress

#: The value of `--etcd-servers` that kubeadm generates for a stacked etcd.
STACKED_SERVERS = "https://127.0.0.1:2379"
#: etcdctl for the stacked etcd, as a shell command on a control plane node.
ETCDCTL = (
    f"etcdctl --endpoints={STACKED_SERVERS} --cacert=/etc/kubernetes/pki/etcd/ca.crt"
    " --cert=/etc/kubernetes/pki/apiserver-etcd-client.crt --key=/etc/kubernetes/pki/apiserver-etcd-client.key"
)
READY_TIMEOUT_SECONDS = 180.0
AGENT_LOG_LINES, STATIC_POD_LOG_LINES = 25, 6


def source_arguments(local: LocalCluster) -> list[str | Path]:
    """Return the options of `kubectl etcd migrate start` for the cluster's stacked etcd."""
    endpoints = ",".join(f"https://{node.address}:2379" for node in local.nodes if node.is_control_plane)
    pki = local.nodes[0].kubernetes / "pki"
    return [
        *("--endpoints", endpoints),
        *("--cacert", pki / "etcd" / "ca.crt"),
        *("--cert", pki / "apiserver-etcd-client.crt"),
        *("--key", pki / "apiserver-etcd-client.key"),
        *("--kubeadm-kubeconfig", local.kubeconfig),
    ]


def container_id(pod: kube.Manifest) -> str:
    """Return containerd's ID for the only container of a started pod."""
    return str(pod["status"]["containerStatuses"][0]["containerID"]).removeprefix("containerd://")


def etcd_servers(node: Node) -> str:
    """Return `--etcd-servers` from the node's kube-apiserver manifest, or "" if there is none."""
    with suppress(FileNotFoundError):
        manifest = (node.kubernetes / "manifests" / "kube-apiserver.yaml").read_text()
        if match := re.search(r"""--etcd-servers=([^\s"']+)""", manifest):
            return match[1]
    return ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Guest:
    """A kubeadm cluster whose nodes are all control planes. Use `open_guest` to get one."""

    local: LocalCluster
    cluster: kube.Cluster
    agent_logs: PodLogs

    def run(self, node: Node, script: str) -> str:
        """Run a shell script on a node, and return its output. Raises AssertionError if it fails."""
        result = self.local.exec(node.name, ["sh", "-ec", script])
        assert result.returncode == 0, f"A script failed on {node.name}: {script}\n{result.stdout}{result.stderr}"
        return result.stdout

    def is_fenced(self) -> bool:
        """Whether the stacked etcd has a CORRUPT alarm."""
        return "CORRUPT" in self.run(self.local.nodes[0], f"{ETCDCTL} alarm list")

    def stacked_revision(self) -> int:
        response = self.run(self.local.nodes[0], f"{ETCDCTL} get / --write-out=json")
        return int(json.loads(response)["header"]["revision"])

    def wait_for_static_pods(self, component: str, *, replacing: Collection[str] = ()) -> dict[str, str]:
        """Wait until a control plane component is ready on all nodes. Return its container IDs by node name.

        `replacing` has the IDs of containers that must be gone, because a stopped container is reported as ready for
        some time. Raises kube.Timeout.
        """

        def ready_containers(pods: kube.Snapshot) -> dict[str, str]:
            return {pod["spec"]["nodeName"]: container_id(pod) for pod in pods.values() if kube.is_ready_pod(pod)}

        pods = self.cluster.wait_for(
            lambda pods: len(set(ready_containers(pods).values()) - set(replacing)) == len(self.local.nodes),
            "pods",
            "kube-system",
            labels=f"component={component}",
            timeout=READY_TIMEOUT_SECONDS,
            what=f"{component} to be ready on all nodes",
        )
        return ready_containers(pods)

    def report(self) -> str:
        """Describe the pods, each node's static pods, and the logs of the node agents."""
        parts = []
        with suppress(subprocess.TimeoutExpired):
            pods = self.cluster.try_kubectl("get", "nodes,pods", "-A", "-o", "wide", timeout=15)
            parts.append(pods.stdout + pods.stderr)
        for node in self.local.nodes:
            manifests = sorted(path.name for path in (node.kubernetes / "manifests").iterdir())
            parts.append(f"--- {node.name} has {manifests} and --etcd-servers={etcd_servers(node)}")
            for program in ("kube-apiserver", "etcd", "kubelet"):
                with suppress(ClusterError, FileNotFoundError):
                    tail = log_of(node, program).read_text(errors="replace").splitlines()[-STATIC_POD_LOG_LINES:]
                    parts += [f"{program}: {line[:400]}" for line in tail]
        return "\n".join([*parts, self.agent_logs.report(lines=AGENT_LOG_LINES)])


@contextmanager
def open_guest(name: str, *, control_planes: int, keep: bool = False) -> Iterator[Guest]:
    """Create a cluster that has the operator's image, and remove it afterward.

    With `keep`, the cluster remains, and the next call reuses it if it still runs on its stacked etcd.
    """
    if not (keep and _is_reusable(name)):
        localcluster.remove(name)
    try:
        local = environment.local_cluster(name, control_planes, Progress(), control_planes=control_planes)
        local.load(artifacts.ensure_operator_image(Progress())[1])
        with PodLogs(local, "kube-system_external-etcd-*") as agent_logs:
            cluster = kube.Cluster(local.kubeconfig, timeout_factor=TimeoutFactor())
            guest = Guest(local=local, cluster=cluster, agent_logs=agent_logs)
            guest.wait_for_static_pods("kube-apiserver")
            yield guest
    finally:
        if not keep:
            localcluster.remove(name)


def _is_reusable(name: str) -> bool:
    if not environment.exists(name):
        return False
    local = LocalCluster.find(name)
    if any(etcd_servers(node) != STACKED_SERVERS for node in local.nodes) or local.find_problems():
        return False
    alarms = local.exec(local.nodes[0].name, ["sh", "-ec", f"{ETCDCTL} alarm list"])
    return alarms.returncode == 0 and not alarms.stdout.strip()
