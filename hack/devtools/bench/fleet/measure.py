"""Grows the fleet, measures the operator at each size, and times one real cluster, the probe.

Every wait has a deadline. A value that could not be measured in time is None, and the run continues.
"""

import json
import statistics
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from typing import Any

import requests

from devtools import environment, kube
from devtools.bench import baseline, lifecycle, steady_state
from devtools.bench.fleet import audit
from devtools.bench.fleet.simulation import Simulation, etcd_cluster, poll
from devtools.project import OPERATOR
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.runtime.object_metrics import PHASE, PREFIX

#: The name of every simulated cluster. Each has its own namespace, like the etcd of a hosted control plane.
NAME = "etcd"
STUCK_NAMESPACE = "stuck"
OPERATOR_LABELS = f"app.kubernetes.io/name={OPERATOR}"
#: Enough clusters to keep the operator busy while some wait for Kubernetes.
CONCURRENT_CREATES = 40
CREATE_TIMEOUT_SECONDS = 180.0
STUCK_TIMEOUT_SECONDS = 180.0
SETTLE_TIMEOUT_SECONDS = 90.0
RESTART_TIMEOUT_SECONDS = 180.0
PROGRESS_INTERVAL_SECONDS = 15.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Settings:
    """What to measure. `sizes` are ascending. `growth_seconds` limits the total time for creating the fleet."""

    sizes: Sequence[int]
    shape: steady_state.Shape
    stuck: int
    rounds: int
    window_seconds: float
    growth_seconds: float


@dataclass(kw_only=True, slots=True)
class SizeResult:
    """The results at one size. docs/content/fleet-benchmark.md defines them."""

    clusters: int = 0
    cpu_percent: float | None = None
    rss_mib: float | None = None
    requests_per_s: float | None = None
    writes: int | None = None
    restart_s: float | None = None
    requests_per_create: float | None = None
    growth_s: float = 0.0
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
    results: list[SizeResult] = []
    created = 0
    for size in settings.sizes:
        remaining_seconds = settings.growth_seconds - sum(result.growth_s for result in results)
        result = measure_size(simulation, settings, range(created, size), remaining_seconds)
        results.append(result)
        log(json.dumps(asdict(result)))
        created = size
        if result.clusters < size:
            log(f"Only {result.clusters} of {size} clusters are Ready. The fleet does not grow further.")
            break
    stuck = create_stuck_clusters(simulation.cluster, settings) if settings.rounds else 0
    beside_stuck = run_probe(simulation, settings.rounds)
    return {
        **asdict(results[-1]),
        "create_ratio": ratio(beside_stuck.create_s, alone.create_s, rounds=settings.rounds),
        "heal_ratio": ratio(beside_stuck.heal_s, alone.heal_s, rounds=settings.rounds),
        "stuck": stuck,
        "probe_alone": asdict(alone),
        "probe_beside_stuck": asdict(beside_stuck),
        "sizes": [asdict(result) for result in results],
    }


def ratio(loaded: Sequence[float], alone: Sequence[float], *, rounds: int) -> float | None:
    """Return the ratio of the medians, or None unless all rounds finished. The missing rounds were the slowest."""
    if not rounds or len(loaded) < rounds or len(alone) < rounds:
        return None
    return round(statistics.median(loaded) / statistics.median(alone), 2)


def measure_size(simulation: Simulation, settings: Settings, numbers: range, growth_seconds: float) -> SizeResult:
    """Add the clusters with these numbers within `growth_seconds`, then measure the whole fleet."""
    cluster = simulation.cluster
    result = SizeResult()
    with report_failure("the creation"):
        simulation.audit_log.read_new()
        started = time.monotonic()
        created = grow(cluster, settings.shape, numbers, deadline=started + growth_seconds)
        result.growth_s = round(time.monotonic() - started, 1)
        sent = read_until_quiet(simulation.audit_log)
        if created:
            result.requests_per_create = round(len(sent) / created, 1)
            log(f"Requests per create: {audit.breakdown(sent, per=created)}")
    with report_failure("the number of clusters"):
        result.clusters = sum(map(is_ready, list_fleet(cluster)))
    with report_failure("the steady state"):
        measure_steady_state(simulation, settings.window_seconds, result)
    with report_failure("the number of crashes"):
        result.operator_crashes = count_crashes(cluster)
    with report_failure("the restart"):
        result.restart_s = time_restart(simulation, result.clusters)
    return result


def grow(cluster: kube.Cluster, shape: steady_state.Shape, numbers: range, *, deadline: float) -> int:
    """Create simulated clusters and wait until they are Ready. Return how many were created.

    It creates no more after the monotonic `deadline`, and returns early if a cluster does not become Ready.
    """
    waiting = deque(f"fleet-{number}" for number in numbers)
    starting: deque[str] = deque()
    reported_at = time.monotonic()
    log(f"Growing to {numbers.stop} clusters.")
    while True:
        while waiting and len(starting) < CONCURRENT_CREATES and time.monotonic() < deadline:
            namespace = waiting.popleft()
            create(cluster, "namespaces", None, {"metadata": {"name": namespace}})
            create(cluster, "etcdclusters", namespace, etcd_cluster(NAME, shape))
            starting.append(namespace)
        if not starting:
            break
        oldest = starting.popleft()
        if not poll_cluster(cluster, oldest, NAME, is_ready, timeout=CREATE_TIMEOUT_SECONDS):
            break
        if time.monotonic() - reported_at > PROGRESS_INTERVAL_SECONDS:
            reported_at = time.monotonic()
            log(f"{numbers.stop - len(waiting) - len(starting)} of {numbers.stop} clusters are Ready.")
    return len(numbers) - len(waiting)


def poll_cluster(
    cluster: kube.Cluster, namespace: str, name: str, condition: Callable[[kube.Manifest], bool], *, timeout: float
) -> bool:
    """Return whether an EtcdCluster meets the condition in time. If not, print its Ready condition.

    Polling one object takes much less CPU time from the operator than watching all of them.
    """
    if poll(lambda: condition(cluster.get("etcdclusters", namespace, name) or {}), timeout=timeout):
        return True
    ready = kube.condition_of(cluster.get("etcdclusters", namespace, name) or {}, "Ready")
    log(f"Timed out waiting for EtcdCluster {namespace}/{name}. Its Ready condition: {ready or 'none'}")
    return False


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


def time_restart(simulation: Simulation, clusters: int) -> float:
    """Stop all replicas. Return the seconds from starting them again until every cluster was observed.

    A cluster counts when the stand-in has answered for its quorum and for each member, and the leader's metrics
    report it as Ready. Raises kube.Timeout.
    """
    cluster = simulation.cluster
    log("Restarting the operator.")
    deployment = cluster.get("deployments", OPERATOR, OPERATOR) or {}
    scale_operator(cluster, 0)
    try:
        cluster.wait_until_gone("pods", OPERATOR, labels=OPERATOR_LABELS)
        simulation.reset_observed()
    finally:
        started = time.monotonic()
        scale_operator(cluster, deployment["spec"]["replicas"])

    def are_all_observed() -> bool:
        # The metrics are expensive for the operator, so they are read last.
        if simulation.count_observed() < clusters:
            return False
        return count_ready_series(environment.operator_metrics(cluster, environment.leader_pod(cluster))) >= clusters

    if not poll(are_all_observed, timeout=RESTART_TIMEOUT_SECONDS):
        observed = simulation.count_observed()
        raise kube.Timeout(f"The operator queried {observed} of {clusters} clusters in {RESTART_TIMEOUT_SECONDS:g} s.")
    return round(time.monotonic() - started, 1)


def scale_operator(cluster: kube.Cluster, replicas: int) -> None:
    cluster.kubectl("scale", "-n", OPERATOR, f"deployment/{OPERATOR}", f"--replicas={replicas}")


def count_ready_series(metrics: str) -> int:
    """Return the number of clusters in the phase Ready, according to the text of the operator's /metrics."""
    return sum(line.startswith(f"{PREFIX}_{PHASE.name}{{") and 'phase="Ready"' in line for line in metrics.splitlines())


def create_stuck_clusters(cluster: kube.Cluster, settings: Settings) -> int:
    """Create clusters in a namespace whose quota rejects all pods. Return how many were created.

    Wait until they report the quota, because the probe measures clusters that are stuck and not a burst of creations.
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
            if not poll_cluster(cluster, STUCK_NAMESPACE, name, is_stuck, timeout=deadline - time.monotonic()):
                break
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


def list_fleet(cluster: kube.Cluster) -> list[kube.Manifest]:
    """Return the simulated EtcdClusters, without the probe."""
    return [etcd for etcd in cluster.list("etcdclusters") if etcd["metadata"]["name"] == NAME]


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
    except (AssertionError, requests.RequestException, kube.KubectlError) as error:
        log(f"Could not measure {subject}: {error}")


def log(message: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {message}", flush=True)
