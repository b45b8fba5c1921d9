"""Start, stop and wipe a single node. The `kubeadm` module sets up Kubernetes on it.

A node is a process tree with its own cgroups and its own network, mount, PID, UTS and IPC namespaces. `node_init` is
its PID 1. The node's directory outlives its processes, so starting a node again is equivalent to a reboot.
"""

from __future__ import annotations

import json
import os
import select
import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from localcluster import versions
from localcluster.errors import ClusterError
from localcluster.host import cgroups, network, processes
from localcluster.host.addresses import SWITCH, node_address, node_pod_cidr
from localcluster.nodes import node_init
from localcluster.state import ClusterState

#: How long containerd may take to become ready after the node starts.
START_TIMEOUT_SECONDS = 60.0

CONTAINERD_TOML = """\
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.nri.v1.nri", "io.containerd.internal.v1.opt"]
[grpc]
  address = "/run/containerd/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "@PAUSE@"
  disable_apparmor = true
  # Without CAP_SYS_RESOURCE runc cannot lower an OOM score and would fail.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "/run/node/state/cni"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
      BinaryName = "/run/node/programs/runc"
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class Node:
    """A node of a cluster. Numbers start at 1, and control planes come first."""

    cluster: ClusterState
    number: int

    @property
    def name(self) -> str:
        return f"{self.cluster.name}-{self.number}"

    @property
    def address(self) -> str:
        return self.addresses[0]

    @property
    def addresses(self) -> list[str]:
        """One address of each family, the primary one first."""
        return self.cluster.ip_family.all_of(node_address(self.cluster.number, self.number))

    @property
    def pods(self) -> list[str]:
        """One pod CIDR of each family."""
        return self.cluster.ip_family.all_of(node_pod_cidr(self.cluster.number, self.number))

    @property
    def netns(self) -> str:
        return f"external-etcd-{self.name}"

    @property
    def link(self) -> str:
        """The name of the node's link in the switch namespace. Linux allows at most 15 characters."""
        return f"c{self.cluster.number}n{self.number}"

    @property
    def is_control_plane(self) -> bool:
        return self.number <= self.cluster.control_planes

    @property
    def folder(self) -> Path:
        return self.cluster.folder / "nodes" / self.name

    @property
    def kubernetes(self) -> Path:
        """The node's /etc/kubernetes."""
        return self.folder / "kubernetes"

    @property
    def logs(self) -> Path:
        return self.folder / "log"

    @property
    def has_joined(self) -> bool:
        """Whether `kubeadm init` or `kubeadm join` completed on this node."""
        return (self.folder / "member").exists()

    def mark_joined(self) -> None:
        """Record that kubeadm completed."""
        (self.folder / "member").touch()


def nodes_of(cluster: ClusterState) -> list[Node]:
    """All nodes of a cluster, the control planes first."""
    return [Node(cluster=cluster, number=number) for number in range(1, cluster.nodes + 1)]


def running_pid(node: Node) -> int | None:
    """Return the host PID of the node's init process, or None if the node is stopped.

    If the node was just killed, wait until all its processes have exited.
    """
    return processes.read_running_pid(node.folder / "process.json", f"node {node.name}")


def start(node: Node, programs: Path) -> None:
    """Boot the node and wait until containerd is ready. Raises ClusterError with the relevant log."""
    stop(node)
    _write_files(node)
    connect(node)
    spec = {
        "name": node.name,
        "address": node.address,
        "gateway": node.cluster.ip_family.primary(SWITCH),
        "netns": str(network.NETNS_FOLDER / node.netns),
        "cgroup_members": [str(path) for path in cgroups.create(node.name)],
        "state": str(node.folder),
        "programs": str(programs),
    }
    (node.folder / "spec.json").write_text(json.dumps(spec, indent=2))
    _launch(node)


def connect(node: Node) -> None:
    """Create any missing part of the node's network."""
    network.connect(
        netns=node.netns,
        link=node.link,
        family=node.cluster.ip_family,
        address=node_address(node.cluster.number, node.number),
        pods=node_pod_cidr(node.cluster.number, node.number),
    )


def programs_of(node: Node) -> Path | None:
    """Return the program directory of the node's last start, or None if it never started or the directory is gone."""
    try:
        programs = Path(json.loads((node.folder / "spec.json").read_text())["programs"])
    except FileNotFoundError:
        return None
    return programs if programs.exists() else None


def stop(node: Node) -> None:
    """Kill the node's processes and remove its cgroups and network. Its directory remains."""
    pid = running_pid(node)
    if pid is not None:
        processes.kill(pid, f"node {node.name}")
    (node.folder / "process.json").unlink(missing_ok=True)
    cgroups.remove(node.name)
    network.disconnect(netns=node.netns, link=node.link, pods=node.pods)


def wipe(node: Node) -> None:
    """Delete all data of a stopped node."""
    wipe_folder(node.folder)


def wipe_folder(folder: Path) -> None:
    """Remove a directory tree if it exists."""
    if folder.exists():
        shutil.rmtree(folder)


def command(node: Node, argv: Sequence[str]) -> list[str]:
    """Return the command line that runs `argv` inside the node. Raises ClusterError if the node is stopped."""
    pid = running_pid(node)
    if pid is None:
        raise ClusterError(f"Node {node.name} is stopped. Run `hack/cluster start-node {node.name}`.")
    path = f"{node_init.NODE}/programs:{node_init.NODE}/shims:{os.defpath}:/usr/local/bin:/usr/sbin:/sbin"
    env = ["env", f"PATH={path}", "KUBECONFIG=/etc/kubernetes/admin.conf"]
    return ["nsenter", "-t", str(pid), "-n", "-m", "-u", "-i", "-p", "--wd=/", "--", *env, *argv]


def _write_files(node: Node) -> None:
    for name in ("kubernetes", "var", "tmp", "log", "cni"):
        (node.folder / name).mkdir(parents=True, exist_ok=True)
    (node.folder / "tmp").chmod(0o1777)
    (node.folder / "containerd.toml").write_text(CONTAINERD_TOML.replace("@PAUSE@", versions.PAUSE_IMAGE))
    # Unlike bridge, ptp routes every packet, so Services work without br_netfilter. A reboot resets the IPAM state.
    ipam = {
        "type": "host-local",
        "dataDir": "/run/cni-ipam",
        "ranges": [[{"subnet": cidr}] for cidr in node.pods],
        "routes": [{"dst": "::/0" if ":" in cidr else "0.0.0.0/0"} for cidr in node.pods],
    }
    plugins = [
        {"type": "ptp", "ipMasq": False, "ipam": ipam},
        {"type": "portmap", "capabilities": {"portMappings": True}},
    ]
    conflist = {"cniVersion": "1.0.0", "name": "pods", "plugins": plugins}
    (node.folder / "cni" / "10-pods.conflist").write_text(json.dumps(conflist, indent=2))


def _launch(node: Node) -> None:
    """Start the init process in a new session, so that it outlives the caller."""
    log = node.logs / "init.log"
    reader, writer = os.pipe()
    argv = [sys.executable, "-I", "-S", node_init.__file__, "outside", str(node.folder / "spec.json"), str(writer)]
    with log.open("ab") as sink:
        subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=sink,
            stderr=sink,
            pass_fds=[writer],
            start_new_session=True,
            cwd="/",
        )
    os.close(writer)
    output = b""
    try:
        while b"ready\n" not in output:
            if not select.select([reader], [], [], START_TIMEOUT_SECONDS)[0]:
                raise ClusterError(
                    f"containerd on {node.name} did not respond within {START_TIMEOUT_SECONDS:.0f} s.",
                    log=node.logs / "containerd.log",
                )
            chunk = os.read(reader, 4096)
            if not chunk:
                raise ClusterError(f"Node {node.name} did not start.", log=log)
            output += chunk
            if output.startswith(b"pid ") and b"\n" in output:
                processes.write_record(node.folder / "process.json", int(output.split()[1]))
    finally:
        os.close(reader)
