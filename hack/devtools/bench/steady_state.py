"""Measures the operator's requests and resource usage in steady state, from two samples of its /metrics.

The operator counts its own writes, so a count of zero is also verified against the objects' resource versions.
"""

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from prometheus_client.parser import text_string_to_metric_families

from devtools import environment, kube

NAMESPACE = "bench-steady-state"
STARTUP_TIMEOUT_SECONDS = 300.0
#: The clusters are in steady state after this long without a watch event.
QUIET_PERIOD_SECONDS = 15.0

#: Values of the metric's `verb` label. All other verbs count as writes.
READ_VERBS = frozenset({"get", "list", "watch"})
#: The operator uses this verb only for its Lease.
LEASE_WRITE = "replace"
REQUESTS = "external_etcd_operator_api_requests_total"


@dataclass(frozen=True, kw_only=True, slots=True)
class Shape:
    """The number of members of each EtcdCluster, and whether it has proxies."""

    members: int
    proxy: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """Benchmark results. `writes` excludes the leader election Lease."""

    clusters: int
    seconds: float
    writes: int
    reads: int
    cpu_percent: float
    rss_mib: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Sample:
    """The operator's counters at one moment."""

    at: float
    writes: float
    reads: float
    cpu_seconds: float
    rss_bytes: float


def read_sample(text: str, *, at: float) -> Sample:
    """Parse the text of /metrics. Raises KeyError if the process metrics are missing."""
    writes = reads = 0.0
    process: dict[str, float] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            if sample.name == REQUESTS:
                if sample.labels["verb"] in READ_VERBS:
                    reads += sample.value
                elif sample.labels["verb"] != LEASE_WRITE:
                    writes += sample.value
            elif sample.name.startswith("process_"):
                process[sample.name] = sample.value
    return Sample(
        at=at,
        writes=writes,
        reads=reads,
        cpu_seconds=process["process_cpu_seconds_total"],
        rss_bytes=process["process_resident_memory_bytes"],
    )


def compare(before: Sample, after: Sample, *, clusters: int) -> Report:
    """Return the difference between two samples of one process. Memory is the larger of the two values."""
    seconds = after.at - before.at
    return Report(
        clusters=clusters,
        seconds=round(seconds, 1),
        writes=round(after.writes - before.writes),
        reads=round(after.reads - before.reads),
        cpu_percent=round(100 * (after.cpu_seconds - before.cpu_seconds) / seconds, 2),
        rss_mib=round(max(before.rss_bytes, after.rss_bytes) / 2**20, 1),
    )


def measure(cluster: kube.Cluster, shape: Shape, *, clusters: int, seconds: float) -> Report:
    """Create the EtcdClusters, wait for steady state, and measure for `seconds`.

    Raises AssertionError if the operator restarts or loses leadership, or if an object changes with no write counted.
    """
    names = [f"idle-{number}" for number in range(1, clusters + 1)]
    environment.make_namespace(cluster, NAMESPACE)
    try:
        cluster.apply(*(etcd_cluster(name, shape) for name in names), namespace=NAMESPACE)
        for name in names:
            cluster.wait_for_one(
                environment.is_available, "etcdclusters", NAMESPACE, name, timeout=STARTUP_TIMEOUT_SECONDS
            )
        wait_for_steady_state(cluster)
        pod = environment.leader_pod(cluster)
        versions = resource_versions(cluster)
        before = sample(cluster, pod)
        time.sleep(seconds)
        after = sample(cluster, pod)
        if after.cpu_seconds < before.cpu_seconds or environment.leader_pod(cluster) != pod:
            raise AssertionError("The operator restarted or lost leadership during the measurement.")
        # Count the EtcdClusters in all namespaces, because they all contribute to the cost.
        report = compare(before, after, clusters=len(cluster.list("etcdclusters")))
        modified_names = changed_names(versions, resource_versions(cluster))
        if modified_names and not report.writes:
            raise AssertionError(f"Objects changed, but the operator counted no write: {', '.join(modified_names)}")
        return report
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def etcd_cluster(name: str, shape: Shape) -> kube.Manifest:
    """Return a small EtcdCluster. Its volumes are deleted with it."""
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": {"name": name},
        "spec": {
            "members": shape.members,
            "proxy": {"enabled": shape.proxy},
            "storage": {"size": "8Gi", "deletionPolicy": "Delete"},
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
        },
    }


def sample(cluster: kube.Cluster, pod: str) -> Sample:
    """Read the current counters of an operator pod."""
    return read_sample(environment.operator_metrics(cluster, pod), at=time.monotonic())


def wait_for_steady_state(cluster: kube.Cluster) -> None:
    """Wait until no EtcdCluster has changed for QUIET_PERIOD_SECONDS. Raises kube.Timeout."""
    for _ in range(int(STARTUP_TIMEOUT_SECONDS / QUIET_PERIOD_SECONDS)):
        if cluster.stays_unchanged("etcdclusters", NAMESPACE, timeout=QUIET_PERIOD_SECONDS):
            return
    raise kube.Timeout(f"The EtcdClusters did not reach a steady state within {STARTUP_TIMEOUT_SECONDS:g} s.")


def resource_versions(cluster: kube.Cluster) -> dict[str, str]:
    """Return the resource versions of the objects that only the operator could change in steady state."""
    workloads = ("etcdclusters", "statefulsets", "deployments")
    plurals = (*workloads, "configmaps", "secrets", "services", "poddisruptionbudgets", "networkpolicies")
    return {
        f"{plural}/{item['metadata']['name']}": item["metadata"]["resourceVersion"]
        for plural in plurals
        for item in cluster.list(plural, NAMESPACE)
    }


def changed_names(before: Mapping[str, str], after: Mapping[str, str]) -> Iterable[str]:
    """Return the names that were added, removed or changed."""
    return sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))
