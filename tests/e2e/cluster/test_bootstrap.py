"""A bootstrap that is interrupted at any stage ends in a healthy cluster. A recorded cluster ID never changes.

Each stage has its own cluster in a shared namespace. The simulator covers operator crashes during a bootstrap.
"""

from collections.abc import Callable

import pytest

from devtools import feed
from e2e.framework.cluster import SMALL_RESOURCES, Cluster, Etcd, Manifest, suspend_operator
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def is_running(pod: Manifest) -> bool:
    return any("running" in status["state"] for status in pod["status"].get("containerStatuses", []))


def recorded_cluster_id(observed: feed.ResourceSnapshots) -> str:
    """The cluster ID on the StatefulSet; empty before bootstrap was recorded there."""
    for item in observed.get("statefulsets", {}).values():
        if cluster_id := item["metadata"].get("annotations", {}).get("externaletcd.io/cluster-id"):
            return str(cluster_id)
    return ""


#: Predicates that detect each bootstrap stage. The keys are also the cluster names.
BOOTSTRAP_STAGES: dict[str, Callable[[feed.ResourceSnapshots], bool]] = {
    "files-made": lambda seen: bool(seen.get("configmaps")),
    "pods-wanted": lambda seen: bool(seen.get("statefulsets")),
    "first-pod-runs": lambda seen: any(is_running(pod) for pod in seen.get("pods", {}).values()),
    "all-pods-run": lambda seen: sum(is_running(pod) for pod in seen.get("pods", {}).values()) == 3,
    "recorded": lambda seen: bool(recorded_cluster_id(seen)),
}


def kill_pods(etcd: Etcd, _: LocalCluster) -> None:
    for pod in etcd.pods():
        etcd.cluster.delete("pods", etcd.namespace, pod, gracePeriodSeconds=0)


def kill_processes(etcd: Etcd, local: LocalCluster) -> None:
    """Send SIGKILL to every etcd process. The containers restart in the same pods with the data written so far."""
    for pod, manifest in etcd.pods().items():
        if is_running(manifest):
            node, container = etcd.container(pod)
            local.exec(node, ["ctr", "-n", "k8s.io", "tasks", "kill", "-s", "SIGKILL", container])


def delete_objects(etcd: Etcd, _: LocalCluster) -> None:
    etcd.cluster.delete("statefulsets", etcd.namespace, etcd.name)
    etcd.cluster.delete("configmaps", etcd.namespace, f"{etcd.name}-config")
    delete_status(etcd)


def delete_status(etcd: Etcd) -> None:
    patch = '[{"op": "remove", "path": "/status"}]'
    subject = f"etcd/{etcd.name}"
    # The patch fails if there is no status yet, which is fine.
    etcd.cluster.try_kubectl("-n", etcd.namespace, "patch", subject, "--subresource=status", "--type=json", "-p", patch)


def inject_all_faults(etcd: Etcd, local: LocalCluster) -> None:
    delete_objects(etcd, local)
    kill_pods(etcd, local)


FAULTS: dict[str, Callable[[Etcd, LocalCluster], None]] = {
    "pods killed": kill_pods,
    "processes killed": kill_processes,
    "objects and status deleted": delete_objects,
    "everything at once": inject_all_faults,
}
#: Early stages have no pods to kill, and test_objects covers clusters that already serve clients.
STAGES_BY_FAULT = {
    "pods killed": ("first-pod-runs", "all-pods-run", "recorded"),
    "processes killed": ("first-pod-runs", "all-pods-run", "recorded"),
    "objects and status deleted": ("files-made", "pods-wanted", "all-pods-run", "recorded"),
    "everything at once": ("first-pod-runs", "all-pods-run", "recorded"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_interrupted_bootstrap_ends_in_healthy_cluster(
    cluster: Cluster, namespace: str, local: LocalCluster, fault: str
) -> None:
    stages = STAGES_BY_FAULT[fault]
    etcds = [Etcd(cluster=cluster, namespace=namespace, name=stage) for stage in stages]
    recorded_ids = {etcd.name: interrupt_bootstrap(etcd, FAULTS[fault], local) for etcd in etcds}
    for etcd in etcds:
        status = etcd.wait_three_ready()["status"]
        assert recorded_ids[etcd.name] in ("", status["clusterID"]), (
            f"{etcd.name}: the cluster ID differs from the recorded one"
        )
        assert {member["name"] for member in status["members"]} == {f"{etcd.name}-{number}" for number in range(3)}
    written = etcds[0]
    written.put("greeting", "hello")
    assert written.read("greeting") == "hello"


def interrupt_bootstrap(etcd: Etcd, fault: Callable[[Etcd, LocalCluster], None], local: LocalCluster) -> str:
    """Apply the cluster and inject the fault at the stage it is named after. Return the recorded cluster ID, or ""."""
    etcd.apply(resources=SMALL_RESOURCES)
    kinds = ["configmaps", "statefulsets", "pods"]
    labels = f"{etcd.labels},app.kubernetes.io/name=etcd"
    for live in feed.watch_resources(etcd.cluster.kubeconfig, kinds, etcd.namespace, labels=labels, timeout=240):
        if BOOTSTRAP_STAGES[etcd.name](live):
            fault(etcd, local)
            return recorded_cluster_id(live)
    raise AssertionError(f"never observed: {etcd.name}")


def test_cluster_applied_before_operator_starts_is_created(etcd: Etcd) -> None:
    with suspend_operator(etcd.cluster):
        etcd.apply(members=1)
        assert etcd.status() == {"observedGeneration": -1}
    etcd.wait_available()
