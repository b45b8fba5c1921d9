"""Grows the fleet, measures the operator at each size, and times one real cluster, the probe.

Every wait has a deadline. A value that could not be measured in time is None, and the run continues.
"""

import json
import os
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from typing import Any

import grpc
import requests

from devtools import environment, kube
from devtools.bench import baseline, lifecycle, steady_state
from devtools.bench.fleet import audit, copies, digests, tenants
from devtools.bench.fleet.simulation import Simulation, etcd_cluster, poll
from devtools.project import OPERATOR
from devtools.timeouts import Ticks
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.runtime.object_metrics import PHASE, PREFIX

#: The name of every simulated cluster. Each has its own namespace, like the etcd of a hosted control plane.
NAME = "etcd"
STUCK_NAMESPACE = "stuck"
OPERATOR_LABELS = f"app.kubernetes.io/name={OPERATOR}"
CREATE_TIMEOUT_SECONDS = 180.0
STUCK_TIMEOUT_SECONDS = 600.0
SETTLE_TIMEOUT_SECONDS = 90.0
RESTART_TIMEOUT_SECONDS = 600.0
#: The control plane has processed the copies when the machine uses less than this many cores.
IDLE_CORES = 0.7
IDLE_SAMPLE_SECONDS = 3.0
#: Polls become due while the operator renders its metrics, so the queue of a large fleet never looks empty.
SHORT_QUEUE_KEYS = 30
QUEUE_POLL_SECONDS = 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Settings:
    """What to measure. `sizes` are ascending. The operator creates `creates` more clusters at each size."""

    sizes: Sequence[int]
    shape: steady_state.Shape
    stuck: int
    rounds: int
    window_seconds: float
    creates: int


@dataclass(kw_only=True, slots=True)
class SizeResult:
    """The results at one size. docs/content/benchmarks.md explains the main ones."""

    clusters: int = 0
    bindings: int = 0
    cpu_percent: float | None = None
    rss_mib: float | None = None
    requests_per_s: float | None = None
    writes: int | None = None
    restart_s: float | None = None
    requests_per_create: float | None = None
    operator_crashes: int | None = None


@dataclass(kw_only=True, slots=True)
class ProbeResult:
    """One value for each round of the probe. A round that timed out has none."""

    create_s: list[float] = field(default_factory=list)
    heal_s: list[float] = field(default_factory=list)
    requests_per_create: list[int] = field(default_factory=list)


def measure(simulation: Simulation, settings: Settings) -> dict[str, Any]:
    """Run the whole benchmark and return the report. Each result is also printed as soon as it is known."""
    environment.make_namespace(simulation.cluster, baseline.NAMESPACE)
    alone = run_probe(simulation, settings.rounds)
    original = create_original(simulation, settings.shape)
    results: list[SizeResult] = []
    for size in settings.sizes:
        results.append(measure_size(simulation, settings, original, size))
        log(json.dumps(asdict(results[-1])))
    stuck = create_stuck_clusters(simulation.cluster, settings) if settings.rounds else 0
    beside_stuck = run_probe(simulation, settings.rounds)
    final_rss_mib = None
    with report_failure("the memory beside the stuck clusters"):
        usage = steady_state.sample(simulation.cluster, environment.leader_pod(simulation.cluster))
        final_rss_mib = round(usage.rss_bytes / 2**20, 1)
    return {
        **asdict(results[-1]),
        "create_ratio": ratio(beside_stuck.create_s, alone.create_s, rounds=settings.rounds),
        "heal_ratio": ratio(beside_stuck.heal_s, alone.heal_s, rounds=settings.rounds),
        "stuck": stuck,
        "rss_beside_stuck_mib": final_rss_mib,
        "probe_alone": asdict(alone),
        "probe_beside_stuck": asdict(beside_stuck),
        "sizes": [asdict(result) for result in results],
    }


def ratio(loaded: Sequence[float], alone: Sequence[float], *, rounds: int) -> float | None:
    """Return the ratio of the medians, or None unless all rounds finished. The missing rounds were the slowest."""
    if not rounds or len(loaded) < rounds or len(alone) < rounds:
        return None
    return round(statistics.median(loaded) / statistics.median(alone), 2)


def create_original(simulation: Simulation, shape: steady_state.Shape) -> copies.Original:
    """Let the operator create the first simulated cluster. Raises kube.Timeout."""
    log("Creating the first simulated cluster.")
    create_clusters(simulation.cluster, shape, range(1))
    tenant = tenants.create_tenant(simulation.cluster, namespace_of(0), NAME)
    read_until_quiet(simulation.audit_log)
    observed = digests.observe(simulation.cluster, namespace_of(0), NAME)
    return copies.read_original(copies.Storage(simulation.control_plane), observed, tenant)


def measure_size(simulation: Simulation, settings: Settings, original: copies.Original, size: int) -> SizeResult:
    """Grow the fleet to `size` with copies and measure it. Then let the operator create further clusters."""
    cluster = simulation.cluster
    result = SizeResult()
    with report_failure("the restart"):
        with stop_operator(cluster):
            add_copies(simulation, original, range(count_fleet(cluster), size))
            simulation.reset_observed()
            total = count_fleet(cluster)
            started = time.monotonic()
        wait_until_observed(simulation, total)
        result.restart_s = round(time.monotonic() - started, 1)
        log(f"The operator observed {total} clusters in {result.restart_s} s.")
    with report_failure("the steady state"):
        wait_until_queue_is_short(cluster)
        sent = read_until_quiet(simulation.audit_log)
        log(f"Requests since the restart: {audit.breakdown(sent, per=1)}")
        corrected = {item.namespace for item in sent if (item.verb, item.resource) == ("patch", "statefulsets")}
        assert not corrected, f"The operator had to correct {len(corrected)} copies. Update fleet/digests.py."
        result.clusters = sum(
            is_ready(etcd) for etcd in cluster.list("etcdclusters") if etcd["metadata"]["name"] == NAME
        )
        result.bindings = sum(map(is_ready, cluster.list("apiserverbindings")))
        measure_steady_state(simulation, settings.window_seconds, result)
    with report_failure("the requests per create"):
        log(f"Creating {settings.creates} clusters.")
        first = count_fleet(cluster)
        simulation.audit_log.read_new()
        create_clusters(cluster, settings.shape, range(first, first + settings.creates))
        sent = read_until_quiet(simulation.audit_log)
        result.requests_per_create = round(len(sent) / settings.creates, 1)
        log(f"Requests per create: {audit.breakdown(sent, per=settings.creates)}")
    with report_failure("the number of crashes"):
        result.operator_crashes = count_crashes(cluster)
    return result


def namespace_of(number: int) -> str:
    """Return the namespace of a simulated cluster. All have the same length, which `copies` requires."""
    return f"fleet-{number:05}"


def count_fleet(cluster: kube.Cluster) -> int:
    return sum(namespace["metadata"]["name"].startswith("fleet-") for namespace in cluster.list("namespaces"))


def add_copies(simulation: Simulation, original: copies.Original, numbers: range) -> None:
    """Add the clusters with these numbers, and wait until the control plane has processed them."""
    log(f"Adding {len(numbers)} copies.")
    with simulation.stop_controller_manager():
        namespaces = {number: namespace_of(number) for number in numbers}
        copies.write_copies(copies.Storage(simulation.control_plane), original, namespaces)
        log("Starting kube-controller-manager.")
    if not poll(is_machine_idle, timeout=SETTLE_TIMEOUT_SECONDS):
        log(f"The machine is still busy after {SETTLE_TIMEOUT_SECONDS:g} s.")


def is_machine_idle() -> bool:
    before = Ticks.now()
    time.sleep(IDLE_SAMPLE_SECONDS)
    busy_seconds = (Ticks.now().busy - before.busy) / os.sysconf("SC_CLK_TCK")
    return busy_seconds / IDLE_SAMPLE_SECONDS < IDLE_CORES


def create_clusters(cluster: kube.Cluster, shape: steady_state.Shape, numbers: range) -> None:
    """Create simulated clusters, all at once, and wait until they are Ready. Raises kube.Timeout."""
    deadline = time.monotonic() + CREATE_TIMEOUT_SECONDS
    for namespace in map(namespace_of, numbers):
        create(cluster, "namespaces", None, {"metadata": {"name": namespace}})
        create(cluster, "etcdclusters", namespace, etcd_cluster(NAME, shape))
    for namespace in map(namespace_of, numbers):
        cluster.wait_for_one(is_ready, "etcdclusters", namespace, NAME, timeout=deadline - time.monotonic())


def read_until_quiet(audit_log: audit.AuditLog) -> list[audit.Request]:
    """Return the unread requests and those that follow, until the operator stops writing or the deadline passes."""
    sent = audit_log.read_new()
    started = written_at = time.monotonic()
    while time.monotonic() - written_at < steady_state.QUIET_PERIOD_SECONDS:
        if time.monotonic() - started > SETTLE_TIMEOUT_SECONDS:
            log(f"The operator is still writing after {SETTLE_TIMEOUT_SECONDS:g} s.")
            break
        time.sleep(1)
        new = audit_log.read_new()
        sent += new
        if audit.count_writes(new):
            written_at = time.monotonic()
    return sent


def measure_steady_state(simulation: Simulation, seconds: float, result: SizeResult) -> None:
    """Add the leader's CPU and memory usage and the requests of all replicas to the result."""
    cluster = simulation.cluster
    log(f"Measuring the steady state of {result.clusters} clusters for {seconds:g} s.")
    leader = environment.leader_pod(cluster)
    crashes = count_crashes(cluster)
    before = steady_state.sample(cluster, leader)
    simulation.audit_log.read_new()
    time.sleep(seconds)
    sent = simulation.audit_log.read_new()
    result.requests_per_s = round(len(sent) / seconds, 2)
    result.writes = audit.count_writes(sent)
    log(f"Requests per second: {audit.breakdown(sent, per=seconds)}")
    after = steady_state.sample(cluster, leader)
    if count_crashes(cluster) != crashes or environment.leader_pod(cluster) != leader:
        raise AssertionError("The operator restarted or lost leadership.")
    usage = steady_state.compare(before, after, clusters=result.clusters)
    result.cpu_percent = usage.cpu_percent
    result.rss_mib = usage.rss_mib


def count_crashes(cluster: kube.Cluster) -> int:
    """Return how often the containers of the current operator pods were restarted, for example for lack of memory."""
    pods = cluster.list("pods", OPERATOR, labels=OPERATOR_LABELS)
    return sum(status["restartCount"] for pod in pods for status in pod["status"].get("containerStatuses", []))


@contextmanager
def stop_operator(cluster: kube.Cluster) -> Iterator[None]:
    """Scale the operator to zero during the block. It does not wait for the new replicas. Raises kube.Timeout."""
    deployment = cluster.get("deployments", OPERATOR, OPERATOR) or {}
    scale_operator(cluster, 0)
    try:
        cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_LABELS)
        yield
    finally:
        scale_operator(cluster, deployment["spec"]["replicas"])


def wait_until_observed(simulation: Simulation, clusters: int) -> None:
    """Wait until the operator has observed this many clusters. Raises kube.Timeout.

    A cluster counts when the stand-in has answered for its quorum and for each member, and the leader's metrics
    report it as Ready.
    """
    cluster = simulation.cluster
    log("Starting the operator.")

    def are_all_observed() -> bool:
        # The metrics are expensive for the operator, so they are read last.
        if simulation.count_observed() < clusters:
            return False
        return count_ready_series(environment.operator_metrics(cluster, environment.leader_pod(cluster))) >= clusters

    if not poll(are_all_observed, timeout=RESTART_TIMEOUT_SECONDS):
        observed = simulation.count_observed()
        raise kube.Timeout(f"The operator queried {observed} of {clusters} clusters in {RESTART_TIMEOUT_SECONDS:g} s.")


def wait_until_queue_is_short(cluster: kube.Cluster) -> None:
    """Wait for the first reconciles of the bindings and schedules, which follow those of the clusters."""
    started = time.monotonic()
    while time.monotonic() - started < RESTART_TIMEOUT_SECONDS:
        lines = environment.operator_metrics(cluster, environment.leader_pod(cluster)).splitlines()
        depth = sum(float(line.split()[-1]) for line in lines if line.startswith(f"{PREFIX}_queue_depth{{"))
        if depth <= SHORT_QUEUE_KEYS:
            log(f"The work queue was short after another {time.monotonic() - started:.0f} s.")
            return
        time.sleep(QUEUE_POLL_SECONDS)
    log(f"The work queue is still long after {RESTART_TIMEOUT_SECONDS:g} s.")


def scale_operator(cluster: kube.Cluster, replicas: int) -> None:
    cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", f"--replicas={replicas}")


def count_ready_series(metrics: str) -> int:
    """Return the number of clusters in the phase Ready, according to the text of the operator's /metrics."""
    return sum(line.startswith(f"{PREFIX}_{PHASE.name}{{") and 'phase="Ready"' in line for line in metrics.splitlines())


def create_stuck_clusters(cluster: kube.Cluster, settings: Settings) -> int:
    """Create clusters in a namespace whose quota rejects all pods. Return how many were created.

    Wait until they report the quota and have all of their objects, because the probe measures clusters that are stuck
    and not a burst of creations. The proxy Deployment is created last, after the quota is reported.
    """
    log(f"Creating {settings.stuck} stuck clusters.")
    names: list[str] = []
    with report_failure("the stuck clusters"):
        create(cluster, "namespaces", None, {"metadata": {"name": STUCK_NAMESPACE}})
        quota = {"metadata": {"name": "no-pods"}, "spec": {"hard": {"pods": "0"}}}
        create(cluster, "resourcequotas", STUCK_NAMESPACE, quota)
        cluster.wait_for_one(lambda live: "hard" in live["status"], "resourcequotas", STUCK_NAMESPACE, "no-pods")
        deadline = time.monotonic() + STUCK_TIMEOUT_SECONDS
        for name in (f"stuck-{number}" for number in range(settings.stuck)):
            create(cluster, "etcdclusters", STUCK_NAMESPACE, etcd_cluster(name, settings.shape))
            names.append(name)
        for name in names:
            cluster.wait_for_one(is_stuck, "etcdclusters", STUCK_NAMESPACE, name, timeout=deadline - time.monotonic())
        if settings.shape.proxy:
            cluster.wait_for(
                lambda deployments: len(deployments) == len(names),
                "deployments",
                STUCK_NAMESPACE,
                timeout=deadline - time.monotonic(),
                what="the proxy Deployments of the stuck clusters",
            )
    return len(names)


def run_probe(simulation: Simulation, rounds: int) -> ProbeResult:
    """Time the creation of a real three-member cluster, and the replacement of its leader after a lost volume."""
    cluster = simulation.cluster
    result = ProbeResult()
    with report_failure("the probe"):
        for number in range(1, rounds + 1):
            simulation.audit_log.read_new()
            started = time.monotonic()
            lifecycle.create(cluster, baseline.VERSION)
            result.create_s.append(round(time.monotonic() - started, 2))
            time.sleep(lifecycle.HEALTH_INTERVAL_WAIT_SECONDS)
            sent = simulation.audit_log.read_new()
            own = [request for request in sent if request.namespace == baseline.NAMESPACE]
            result.requests_per_create.append(len(own))
            others_per_second = (len(sent) - len(own)) / (time.monotonic() - started)
            log(f"Probe {number}: created in {result.create_s[-1]} s. Requests: {audit.breakdown(own, per=1)}")
            log(f"Probe {number}: {others_per_second:.1f} other requests per second.")
            result.heal_s.append(round(lifecycle.delete_leader_volume(cluster), 2))
            log(f"Probe {number}: healed in {result.heal_s[-1]} s.")
            cluster.delete("etcdclusters", baseline.NAMESPACE, lifecycle.NAME)
            baseline.wait_until_clean(cluster)
    return result


def create(cluster: kube.Cluster, plural: str, namespace: str | None, manifest: kube.Manifest) -> None:
    response = cluster.request("POST", kube.path_of(plural, namespace), json=manifest, timeout=CREATE_TIMEOUT_SECONDS)
    if not response.ok:
        raise AssertionError(f"Cannot create {plural}/{manifest['metadata']['name']}: {response.text}")


def is_ready(etcd: Mapping[str, Any]) -> bool:
    return kube.condition_of(etcd, "Ready").get("status") == "True"


def is_stuck(etcd: Mapping[str, Any]) -> bool:
    return kube.condition_of(etcd, "Degraded").get("reason") == Reason.POD_CREATION_FAILED


@contextmanager
def report_failure(subject: str) -> Iterator[None]:
    """Print a missed deadline or a failed request instead of raising it, so that the other results are kept."""
    try:
        yield
    except (AssertionError, requests.RequestException, grpc.RpcError, *environment.SETUP_ERRORS) as error:
        log(f"Could not measure {subject}: {error}")


def log(message: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {message}", flush=True)
