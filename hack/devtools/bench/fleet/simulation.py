"""Creates a local cluster with the operator, and with simulated nodes, pods, volumes and etcd members.

kwok and the stand-in (hack/localcluster/go/extra/kwok/stand-in) run inside the control plane node. Deleting the local
cluster therefore removes everything that this module starts.
"""

import shutil
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import requests
import yaml

from devtools import environment, kube
from devtools.bench import steady_state
from devtools.bench.baseline import VERSION
from devtools.bench.fleet import audit
from etcd_operator.core.kube.names import CLIENT_PORT, METRICS_PORT
from localcluster.build import gobuild
from localcluster.cluster import Cluster as LocalCluster
from localcluster.cluster import remove
from localcluster.errors import ClusterError
from localcluster.host.shell import direct_environment, run
from localcluster.nodes.node import Node, command
from localcluster.progress import Progress

#: The name of the scheduler and the StorageClass of simulated pods, and the label and taint of their nodes.
SIMULATED = "simulated"
#: A thousand clusters have 5,000 pods, and a node usually runs at most 110.
NODE_NAMES = tuple(f"{SIMULATED}-{number}" for number in range(50))
#: In the range for tests that localcluster.host.addresses describes, and not used by real nodes or pods.
POD_CIDR = "198.18.0.0/17"
#: The stand-in's ports. The control plane's own etcd already has etcd's client port.
ETCD_PORT = 12379
CONTROL_PORT = 12380
#: The audit files, as the control plane node and the API server see them.
AUDIT_FOLDER = "/etc/kubernetes/audit"
CONTROLLER_MANAGER = "kube-controller-manager"
#: The operator reads nothing that these write. Without the last one, simulated nodes need no heartbeats.
DISABLED_CONTROLLERS = (
    "disruption-controller",
    "endpoints-controller",
    "endpointslice-mirroring-controller",
    "node-lifecycle-controller",
)
#: Makes Go programs collect garbage less often, which leaves more CPU time for the operator.
GOGC = "400"
STARTUP_TIMEOUT_SECONDS = 180.0
POLL_SECONDS = 0.25


@dataclass(frozen=True, kw_only=True, slots=True)
class Simulation:
    """A running simulation. Its methods raise requests.RequestException if the stand-in does not respond."""

    cluster: kube.Cluster
    control_plane: Node
    audit_log: audit.AuditLog

    @contextmanager
    def stop_controller_manager(self) -> Iterator[None]:
        """Stop kube-controller-manager during the block. Raises ClusterError."""
        node = self.control_plane
        path = _manifest_path(node, CONTROLLER_MANAGER)
        pod = yaml.safe_load(path.read_text())
        path.unlink()

        def has_stopped() -> bool:
            # The kubelet deletes the mirror pod before the process has exited.
            return not run(command(node, ["pidof", CONTROLLER_MANAGER]), check=False).stdout

        try:
            if not poll(has_stopped, timeout=STARTUP_TIMEOUT_SECONDS):
                raise ClusterError(f"{CONTROLLER_MANAGER} did not stop.", log=node.logs / "kubelet.log")
            yield
        finally:
            _start_static_pod(self.cluster, node, pod)

    def count_observed(self) -> int:
        """Return the number of clusters whose quorum and members were all queried since `reset_observed`."""
        return int(self._call_stand_in("GET"))

    def reset_observed(self) -> None:
        self._call_stand_in("DELETE")

    def _call_stand_in(self, method: str) -> str:
        url = f"http://{self.control_plane.address}:{CONTROL_PORT}/observed"
        response = requests.request(method, url, timeout=kube.REQUEST_TIMEOUT_SECONDS)
        response.raise_for_status()
        return response.text


@contextmanager
def start(name: str, *, keep: bool) -> Iterator[Simulation]:
    """Create the named local cluster, and delete it on exit unless `keep` is set. Raises environment.SETUP_ERRORS."""
    if environment.exists(name):
        raise ClusterError(
            f"Cluster {name} already exists, and this benchmark needs a new one. "
            f"Run `hack/cluster down --name {name}`, or choose another --name."
        )
    progress = Progress()
    programs = gobuild.extra_programs("kwok", progress)
    try:
        local = environment.local_cluster(name, environment.NODES, progress)
        cluster = kube.Cluster(local.kubeconfig)
        with progress.step("Restarting the control plane with an audit log", estimate=20):
            audit_log = _configure_control_plane(cluster, local.nodes[0])
        simulation = Simulation(cluster=cluster, control_plane=local.nodes[0], audit_log=audit_log)
        image = environment.load_images(local, progress)
        with progress.step("Starting the simulation and the operator", estimate=20):
            _start_simulators(simulation, local, programs)
            environment.install(cluster, image)
        yield simulation
    finally:
        if not keep:
            remove(name)


def etcd_cluster(name: str, shape: steady_state.Shape) -> kube.Manifest:
    """Return an EtcdCluster whose pods and volumes are simulated."""
    manifest = steady_state.etcd_cluster(name, shape)
    spec = manifest["spec"]
    spec["version"] = VERSION
    spec["storage"]["storageClassName"] = SIMULATED
    spec["podTemplate"] = {"spec": {"schedulerName": SIMULATED}}
    # kube-proxy ignores Services with this label.
    spec["objectMetadata"] = {"services": {"labels": {"service.kubernetes.io/service-proxy-name": SIMULATED}}}
    return manifest


def poll(condition: Callable[[], bool], *, timeout: float) -> bool:
    """Return whether the condition becomes true within `timeout` seconds. A failed request counts as false."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        with suppress(requests.RequestException):
            if condition():
                return True
        time.sleep(POLL_SECONDS)
    return False


def _configure_control_plane(cluster: kube.Cluster, node: Node) -> audit.AuditLog:
    """Enable the audit log and disable unneeded controllers."""
    # Only the node lifecycle controller removes the taint of a new node. A remaining taint evicts pods.
    cluster.wait_for(_has_no_taints, "nodes", None, what="the removal of the nodes' taints")
    folder = node.kubernetes / "audit"
    folder.mkdir()
    (folder / "policy.yaml").write_text(yaml.safe_dump(audit.POLICY))
    # kube-controller-manager comes first. If it starts while the API server is down, it exits and is delayed.
    controller_flags = [f"--controllers=-{controller}" for controller in DISABLED_CONTROLLERS]
    _restart_static_pod(cluster, node, CONTROLLER_MANAGER, controller_flags)
    audit_flags = [
        f"--audit-policy-file={AUDIT_FOLDER}/policy.yaml",
        f"--audit-log-path={AUDIT_FOLDER}/log",
        "--audit-log-maxsize=100000",  # In megabytes. The reader does not follow a rotation.
    ]
    _restart_static_pod(cluster, node, "kube-apiserver", audit_flags)
    return audit.AuditLog(folder / "log")


def _has_no_taints(nodes: kube.Snapshot) -> bool:
    return not any(node["spec"].get("taints") for node in nodes.values())


def _restart_static_pod(cluster: kube.Cluster, node: Node, program: str, flags: Sequence[str]) -> None:
    """Add flags to a control plane program, and wait until it is ready with them. Raises ClusterError."""
    pod = yaml.safe_load(_manifest_path(node, program).read_text())
    (container,) = pod["spec"]["containers"]
    container["command"] += flags
    container.setdefault("env", []).append({"name": "GOGC", "value": GOGC})
    container["volumeMounts"].append({"name": "audit", "mountPath": AUDIT_FOLDER})
    # kubeadm's startup probe runs only every ten seconds.
    container["startupProbe"] |= {"initialDelaySeconds": 0, "periodSeconds": 1, "failureThreshold": 240}
    pod["spec"]["volumes"].append({"name": "audit", "hostPath": {"path": AUDIT_FOLDER}})
    _start_static_pod(cluster, node, pod)


def _manifest_path(node: Node, program: str) -> Path:
    return node.kubernetes / "manifests" / f"{program}.yaml"


def _start_static_pod(cluster: kube.Cluster, node: Node, pod: kube.Manifest) -> None:
    """Write the manifest of a static pod, and wait until a new pod is ready. Raises ClusterError."""
    program = pod["metadata"]["name"]
    # With an unchanged manifest, the kubelet reports the status of the previous pod and delays the start.
    start_id = uuid.uuid4().hex
    pod["metadata"]["labels"]["start"] = start_id
    # The kubelet reads every file in its directory, and must not find an incomplete one.
    temporary = node.kubernetes / f"{program}.yaml"
    temporary.write_text(yaml.safe_dump(pod))
    temporary.replace(_manifest_path(node, program))

    def has_restarted() -> bool:
        return any(map(kube.is_ready_pod, cluster.list("pods", "kube-system", labels=f"start={start_id}")))

    if not poll(has_restarted, timeout=STARTUP_TIMEOUT_SECONDS):
        raise ClusterError(f"{program} did not restart.", log=node.logs / "kubelet.log")


def _start_simulators(simulation: Simulation, local: LocalCluster, programs: Path) -> None:
    control_plane = local.nodes[0]
    for node in local.nodes:
        _forward_to_stand_in(node, control_plane.address)
    simulation.cluster.apply(_storage_class(), *map(_node, NODE_NAMES))
    shutil.copy(Path(__file__).with_name("stages.yaml"), control_plane.kubernetes)
    _start_in_node(
        control_plane,
        programs / "kwok",
        "--config=/etc/kubernetes/stages.yaml",
        f"--manage-nodes-with-label-selector={SIMULATED}",
        f"--cidr={POD_CIDR}",
        "--v=WARN",
    )
    _start_in_node(
        control_plane,
        programs / "stand-in",
        f"--etcd-address=:{ETCD_PORT}",
        f"--control-address=:{CONTROL_PORT}",
        f"--etcd-version={VERSION}",
        f"--scheduler-name={SIMULATED}",
        f"--nodes={','.join(NODE_NAMES)}",
    )

    def are_nodes_ready() -> bool:
        return all(kube.is_true(node, "Ready") for node in simulation.cluster.list("nodes", labels=SIMULATED))

    if not poll(are_nodes_ready, timeout=STARTUP_TIMEOUT_SECONDS):
        raise ClusterError("The simulated nodes did not become Ready.", log=control_plane.logs / "kwok.log")
    if not poll(lambda: simulation.count_observed() == 0, timeout=STARTUP_TIMEOUT_SECONDS):
        raise ClusterError("The stand-in for etcd did not start.", log=control_plane.logs / "stand-in.log")


def _forward_to_stand_in(node: Node, address: str) -> None:
    """Forward the connections from this node's pods to any simulated member."""
    rules = f"""
    table ip {SIMULATED} {{
        chain prerouting {{
            type nat hook prerouting priority dstnat;
            ip daddr {POD_CIDR} tcp dport {CLIENT_PORT} dnat to {address}:{ETCD_PORT}
            ip daddr {POD_CIDR} tcp dport {METRICS_PORT} dnat to {address}:{CONTROL_PORT}
        }}
    }}
    """
    run(["ip", "netns", "exec", node.netns, "nft", "-f", "-"], text=rules)


def _start_in_node(node: Node, program: Path, *arguments: str) -> None:
    """Start a program that runs until the node stops. Its log is in the node's log directory."""
    # The node does not see the cache if that is below /var or /tmp.
    (node.folder / "tmp" / program.name).hardlink_to(program)
    with (node.logs / f"{program.name}.log").open("w") as log:
        subprocess.Popen(
            command(node, [f"GOGC={GOGC}", f"/tmp/{program.name}", *arguments]),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=direct_environment(),
            start_new_session=True,
        )


def _node(name: str) -> kube.Manifest:
    """Build a simulated node. Its taint keeps real pods away. It has no OS label, which kube-proxy's pods select."""
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {SIMULATED: "true", "kubernetes.io/hostname": name}},
        "spec": {"taints": [{"key": SIMULATED, "effect": "NoSchedule"}]},
    }


def _storage_class() -> kube.Manifest:
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": SIMULATED},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
