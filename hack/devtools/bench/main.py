"""`hack/bench`: measures the operator's speed and steady-state cost on the local cluster.

`create` alternates between the handwritten baseline (`floor` in the JSON) and an EtcdCluster with the same version,
size, resources and StorageClass. For both, timing starts just before `kubectl apply` and ends on a watch event in the
same client. Each is removed completely before the next one starts.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from typing import Any

from devtools import environment, kube
from devtools.bench import backup as bench_backup
from devtools.bench import defrag as bench_defrag
from devtools.bench import faults as bench_faults
from devtools.bench import history as bench_history
from devtools.bench import large as bench_large
from devtools.bench import lifecycle as bench_lifecycle
from devtools.bench import migrate as bench_migrate
from devtools.bench import pitr as bench_pitr
from devtools.bench import proxy as bench_proxy
from devtools.bench import steady_state
from devtools.bench import usage as bench_usage
from devtools.bench.baseline import (
    BENCH_TIMEOUT_SECONDS,
    NAMESPACE,
    baseline_manifest,
    delete_baseline,
    etcd_cluster,
    wait_until_clean,
)
from devtools.bench.fleet import measure as fleet
from devtools.bench.fleet import simulation
from devtools.bench.store import measure as bench_store
from devtools.bench.store.recording import DAY_HOURS, RecordedStore
from localcluster.build import artifacts
from localcluster.build.cache import cache_dir
from localcluster.cluster import Cluster as LocalCluster
from localcluster.progress import Progress

#: The namespace for crash-looping clusters that run during the measurement.
CRASHING_NAMESPACE = f"{NAMESPACE}-crashing"


@dataclass(frozen=True, kw_only=True, slots=True)
class Summary:
    """The median seconds of the baseline (`floor_s`) and the operator (`ours_s`), and their ratio."""

    floor_s: float
    ours_s: float
    ratio: float


def summarize(baseline_times: list[float], operator_times: list[float]) -> Summary:
    """Return both medians, rounded to 0.01 seconds. The ratio uses the exact medians."""
    baseline, operator = statistics.median(baseline_times), statistics.median(operator_times)
    return Summary(floor_s=round(baseline, 2), ours_s=round(operator, 2), ratio=round(operator / baseline, 2))


def time_baseline(cluster: kube.Cluster, name: str) -> float:
    """Return the seconds from applying the baseline manifest until three pods are ready."""
    manifest = baseline_manifest(name)
    started = time.monotonic()
    cluster.apply(manifest, namespace=NAMESPACE)

    def three_ready(pods: kube.Snapshot) -> bool:
        return sum(map(kube.is_ready_pod, pods.values())) == 3

    cluster.wait_for(
        three_ready, "pods", NAMESPACE, labels=f"app={name}", timeout=BENCH_TIMEOUT_SECONDS, what="three ready pods"
    )
    elapsed = time.monotonic() - started
    delete_baseline(cluster, name, manifest)
    return elapsed


def time_operator(cluster: kube.Cluster, name: str) -> float:
    """Return the seconds from applying an EtcdCluster until all members are healthy and its client Secret exists."""
    manifest = etcd_cluster(name)
    started = time.monotonic()
    cluster.apply(manifest, namespace=NAMESPACE)
    cluster.wait_for_one(
        environment.is_available, "etcdclusters", NAMESPACE, name, timeout=BENCH_TIMEOUT_SECONDS, what="available"
    )
    cluster.wait_for_one(bool, "secrets", NAMESPACE, f"{name}-client", timeout=BENCH_TIMEOUT_SECONDS)
    elapsed = time.monotonic() - started
    cluster.delete("etcdclusters", NAMESPACE, name)
    return elapsed


def run_create(options: argparse.Namespace) -> None:
    """Benchmark cluster creation. Print each round, then the medians and their ratio."""
    cluster = open_cluster(options)
    sides: dict[str, Callable[[kube.Cluster, str], float]] = {"baseline": time_baseline, "operator": time_operator}
    times: dict[str, list[float]] = {side: [] for side in sides}
    environment.make_namespace(cluster, NAMESPACE)
    try:
        wait_until_clean(cluster)
        create_crashing_clusters(cluster, options.crashing)
        for number in range(1, options.rounds + 1):
            # Alternate the order, so that neither side always benefits from warm caches.
            for side in sorted(sides, reverse=number % 2 == 0):
                elapsed = sides[side](cluster, f"{side}-{number}")
                times[side].append(elapsed)
                print(f"round {number}  {side:8}  {elapsed:6.2f} s", flush=True)
                wait_until_clean(cluster)
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, CRASHING_NAMESPACE, "--wait=false", "--ignore-not-found")
    summary = summarize(times["baseline"], times["operator"])
    print(
        f"median   baseline {summary.floor_s:.2f} s   operator {summary.ours_s:.2f} s   ratio {summary.ratio:.2f}",
        flush=True,
    )
    if options.json:
        print(json.dumps(asdict(summary)), flush=True)


def create_crashing_clusters(cluster: kube.Cluster, count: int) -> None:
    """Create single-member EtcdClusters that crash on an invalid option, as background load for both sides."""
    if not count:
        return
    environment.make_namespace(cluster, CRASHING_NAMESPACE)
    for number in range(count):
        manifest = etcd_cluster(f"crashing-{number}")
        manifest["spec"] |= {"members": 1, "options": {"extra": {"log-level": "loud"}}}
        cluster.apply(manifest, namespace=CRASHING_NAMESPACE)

    def all_reported(snapshot: kube.Snapshot) -> bool:
        reasons = [kube.condition_of(etcd, "Degraded").get("reason") for etcd in snapshot.values()]
        return reasons == ["InvalidOption"] * count

    cluster.wait_for(
        all_reported,
        "etcdclusters",
        CRASHING_NAMESPACE,
        timeout=BENCH_TIMEOUT_SECONDS,
        what=f"{count} clusters to report crashing members",
    )


def run_steady_state(options: argparse.Namespace) -> None:
    """Benchmark the operator's requests and resource usage in steady state."""
    cluster = open_cluster(options)
    shape = steady_state.Shape(members=options.members, proxy=options.proxy)
    report = steady_state.measure(cluster, shape, clusters=options.clusters, seconds=options.seconds)
    print(
        f"{report.clusters} clusters in steady state for {report.seconds:.0f} s: {report.writes} writes "
        f"(excluding the Lease), {report.reads} reads, {report.cpu_percent:.2f}% of a core, "
        f"{report.rss_mib:.0f} MiB",
        flush=True,
    )
    if options.json:
        print(json.dumps(asdict(report)), flush=True)


def run_fleet(options: argparse.Namespace) -> None:
    """Benchmark the operator with many simulated clusters, on a local cluster of its own."""
    settings = fleet.Settings(
        sizes=sorted(set(options.sizes)),
        shape=steady_state.Shape(members=options.members, proxy=options.proxy),
        stuck=options.stuck,
        rounds=options.rounds,
        window_seconds=options.seconds,
        creates=options.creates,
    )
    with simulation.start(options.name, keep=options.keep) as simulated:
        report = fleet.measure(simulated, settings)
    print_report(report, options)


def run_lifecycle(options: argparse.Namespace) -> None:
    """Benchmark each change against its baseline, then under write load."""
    with bench_namespace(open_cluster(options, old_etcd=bench_lifecycle.UPGRADE_FROM_VERSION)) as cluster:
        report = asdict(bench_lifecycle.measure(cluster, LocalCluster.find(options.name), options.rounds))
    print_report({key: _round_floats(value) for key, value in report.items()}, options)


def run_proxy(options: argparse.Namespace) -> None:
    """Benchmark puts and ranges with and without the proxies."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_proxy.measure(cluster))
    print_report(report, options)


def run_backup(options: argparse.Namespace) -> None:
    """Benchmark a large backup and restore against etcd's own tools."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(
            bench_backup.measure(cluster, mib=options.mib, time_pod_startup=lambda: time_baseline(cluster, "baseline"))
        )
    print_report(report, options)


def run_large(options: argparse.Namespace) -> None:
    """Benchmark every operation whose cost grows with the data, on a database of production size."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_large.measure(cluster, gib=options.gib))
    print_report(report, options)


def run_pitr(options: argparse.Namespace) -> None:
    """Benchmark continuous backup and point-in-time recovery."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_pitr.measure(cluster, targets=options.targets, is_unmanaged=options.unmanaged))
    print_report(report, options)


def run_usage(options: argparse.Namespace) -> None:
    """Benchmark `kubectl etcd usage` against `etcdctl snapshot save`."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_usage.measure(cluster, mib=options.mib))
    print_report(report, options)


def run_history(options: argparse.Namespace) -> None:
    """Benchmark `kubectl etcd history` on a generated store, against a smaller one."""
    print_report(asdict(bench_history.measure(revisions=options.revisions)), options)


def run_speed(options: argparse.Namespace) -> None:
    """Benchmark the plugin, a backup and a restore against those of an earlier commit."""
    from devtools.bench import speed  # Only this benchmark needs the helpers of the integration tests.

    print_report(asdict(speed.measure(rounds=options.rounds)), options)


def run_store(options: argparse.Namespace) -> None:
    """Benchmark the plugin's reading commands on an old store, against the same data as loose segments."""
    store = RecordedStore(cache_folder=cache_dir() / "bench-store", hours=options.days * DAY_HOURS, rate=options.rate)
    print_report(bench_store.measure(store, keeps_segments=options.locked, has_baseline=options.baseline), options)


def run_defrag(options: argparse.Namespace) -> None:
    """Benchmark the write gap during a defragmentation, with and without the proxies."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_defrag.measure(cluster, mib=options.mib, rounds=options.rounds))
    print_report(report, options)


def run_faults(options: argparse.Namespace) -> None:
    """Benchmark the recovery from a leader with a slow disk, and from one with a stalled disk."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = asdict(bench_faults.measure(cluster))
    print_report(report, options)


def run_migrate(options: argparse.Namespace) -> None:
    """Benchmark the write gap of a migration from stacked to external etcd, on a second local cluster."""
    with bench_namespace(open_cluster(options)) as cluster:
        report = bench_migrate.measure(
            cluster,
            LocalCluster.find(options.name),
            control_planes=options.control_planes,
            members=options.members or options.control_planes,
            mib=options.mib,
        )
    print_report(asdict(report), options)


@contextlib.contextmanager
def bench_namespace(cluster: kube.Cluster) -> Iterator[kube.Cluster]:
    """Create the benchmark namespace, and delete it on exit."""
    environment.make_namespace(cluster, NAMESPACE)
    try:
        yield cluster
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def print_report(report: dict[str, Any], options: argparse.Namespace) -> None:
    """Print one result per line. With --json, also print all results as one line of JSON."""
    width = max(map(len, report))
    for key, value in report.items():
        print(f"{key:{width}} {value}", flush=True)
    if options.json:
        print(json.dumps(report), flush=True)


def _round_floats(value: object) -> object:
    if isinstance(value, dict):
        return {key: _round_floats(item) for key, item in value.items()}
    return round(value, 2) if isinstance(value, float) else value


def open_cluster(options: argparse.Namespace, *, old_etcd: str = "") -> kube.Cluster:
    """Start the local cluster if necessary, and install the operator. `old_etcd` is an extra etcd version to load."""
    progress = Progress()
    local = environment.local_cluster(options.name, options.nodes, progress)
    if old_etcd:
        local.load(artifacts.ensure_etcd_image(old_etcd, progress))
    cluster = kube.Cluster(local.kubeconfig)
    if not options.as_installed:
        environment.install(cluster, environment.load_images(local, progress))
    environment.wait_for_operator(cluster)
    return cluster


def at_least(minimum: int) -> Callable[[str], int]:
    """Return an argument type for whole numbers from `minimum` up."""

    def parse_number(text: str) -> int:
        if not text.isdecimal() or int(text) < minimum:
            raise argparse.ArgumentTypeError(f"must be a whole number of at least {minimum}, not {text!r}")
        return int(text)

    return parse_number


def add_shape_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--members", type=int, choices=(1, 3, 5, 7), default=3, help="members per cluster (default: %(default)s)"
    )
    parser.add_argument("--no-proxy", dest="proxy", action="store_false", help="create the clusters without proxies")


def add_fleet_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--name", default="fleet", help="local cluster to create and delete (default: %(default)s)")
    parser.add_argument("--keep", action="store_true", help="keep the local cluster and the simulation running")
    parser.add_argument(
        "--sizes",
        type=at_least(1),
        nargs="+",
        default=[100, 300, 1000],
        metavar="N",
        help="numbers of simulated clusters to measure (default: 100 300 1000)",
    )
    add_shape_arguments(parser)
    parser.add_argument(
        "--seconds", type=at_least(1), default=60, help="duration of each steady-state window (default: %(default)s)"
    )
    parser.add_argument(
        "--stuck", type=at_least(0), default=200, help="number of clusters that cannot start (default: %(default)s)"
    )
    parser.add_argument(
        "--rounds", type=at_least(0), default=3, help="rounds of the probe; 0 skips it (default: %(default)s)"
    )
    parser.add_argument(
        "--creates",
        type=at_least(1),
        default=10,
        help="number of clusters that the operator creates after measuring each size (default: %(default)s)",
    )


def add_store_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--days", type=at_least(1), default=14, help="age of the store (default: %(default)s)")
    parser.add_argument("--rate", type=at_least(1), default=10, help="writes per second (default: %(default)s)")
    parser.add_argument("--locked", action="store_true", help="keep the packed segments, as Object Lock does")
    parser.add_argument("--no-baseline", dest="baseline", action="store_false", help="skip the store without packs")


def add_migrate_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--control-planes", type=int, choices=(1, 3), default=1, help="stacked control planes (default: %(default)s)"
    )
    parser.add_argument(
        "--members", type=int, choices=(1, 3, 5, 7), help="members of the target (default: one per control plane)"
    )
    parser.add_argument("--mib", type=at_least(0), default=0, help="additional data in MiB (default: %(default)s)")


def parse(argv: list[str] | None) -> argparse.Namespace:
    output = argparse.ArgumentParser(add_help=False)
    output.add_argument("--json", action="store_true", help="print the results as JSON on the last line")
    common = argparse.ArgumentParser(add_help=False, parents=[output])
    common.add_argument("--name", default="dev", help="local cluster to use or create (default: %(default)s)")
    common.add_argument("--nodes", type=int, help="number of nodes (default: unchanged, or 3 for a new cluster)")
    common.add_argument("--as-installed", action="store_true", help="measure the operator that is already installed")
    parser = argparse.ArgumentParser(prog="hack/bench", description="Measure the operator on the local cluster.")
    commands = parser.add_subparsers(required=True)
    create_parser = commands.add_parser(
        "create", parents=[common], help="compare cluster creation time with a baseline"
    )
    create_parser.add_argument("--rounds", type=int, default=3, help="number of rounds (default: %(default)s)")
    create_parser.add_argument(
        "--crashing", type=int, default=0, help="number of additional, crashing EtcdClusters (default: %(default)s)"
    )
    create_parser.set_defaults(run=run_create)
    proxy_parser = commands.add_parser("proxy", parents=[common], help="measure the overhead of the proxy")
    proxy_parser.set_defaults(run=run_proxy)
    steady_state_parser = commands.add_parser(
        "steady-state", parents=[common], help="measure the resource usage of an idle operator"
    )
    steady_state_parser.add_argument("--seconds", type=float, default=120.0, help="duration (default: %(default)g)")
    steady_state_parser.add_argument(
        "--clusters", type=int, default=3, help="number of EtcdClusters (default: %(default)s)"
    )
    add_shape_arguments(steady_state_parser)
    steady_state_parser.set_defaults(run=run_steady_state)
    fleet_parser = commands.add_parser("fleet", parents=[output], help="measure the cost of many simulated clusters")
    add_fleet_arguments(fleet_parser)
    fleet_parser.set_defaults(run=run_fleet)
    backup_parser = commands.add_parser("backup", parents=[common], help="measure backup and restore times")
    backup_parser.add_argument("--mib", type=int, default=1024, help="data size in MiB (default: %(default)s)")
    backup_parser.set_defaults(run=run_backup)
    large_parser = commands.add_parser("large", parents=[common], help="measure all operations on a large database")
    large_parser.add_argument("--gib", type=float, default=2.0, help="database size in GiB (default: %(default)g)")
    large_parser.set_defaults(run=run_large)
    pitr_parser = commands.add_parser("pitr", parents=[common], help="measure continuous backup and its replay")
    pitr_parser.add_argument("--targets", type=at_least(1), default=20, help="revisions to compare (default: 20)")
    pitr_parser.add_argument("--unmanaged", action="store_true", help="back up the cluster as an UnmanagedEtcd")
    pitr_parser.set_defaults(run=run_pitr)
    usage_parser = commands.add_parser("usage", parents=[common], help="measure kubectl etcd usage on a large database")
    usage_parser.add_argument("--mib", type=at_least(1), default=1024, help="data size in MiB (default: %(default)s)")
    usage_parser.set_defaults(run=run_usage)
    history_parser = commands.add_parser(
        "history", parents=[output], help="measure kubectl etcd history on a long continuous backup, without a cluster"
    )
    history_parser.add_argument(
        "--revisions", type=at_least(10_000), default=1_000_000, help="number of revisions (default: %(default)s)"
    )
    history_parser.set_defaults(run=run_history)
    store_parser = commands.add_parser(
        "store", parents=[output], help="measure the reading of an old store with a bucket's latency, without a cluster"
    )
    add_store_arguments(store_parser)
    store_parser.set_defaults(run=run_store)
    defrag_parser = commands.add_parser("defrag", parents=[common], help="measure the write gap of a defragmentation")
    defrag_parser.add_argument("--mib", type=at_least(1), default=256, help="data size in MiB (default: %(default)s)")
    defrag_parser.add_argument("--rounds", type=at_least(1), default=3, help="number of rounds (default: %(default)s)")
    defrag_parser.set_defaults(run=run_defrag)
    speed_parser = commands.add_parser(
        "speed", parents=[output], help="compare the plugin and the agent with an earlier commit, without a cluster"
    )
    speed_parser.add_argument("--rounds", type=at_least(1), default=3, help="number of rounds (default: %(default)s)")
    speed_parser.set_defaults(run=run_speed)
    faults_parser = commands.add_parser(
        "faults", parents=[common], help="measure the repair of a slow or stalled leader"
    )
    faults_parser.set_defaults(run=run_faults)
    migrate_parser = commands.add_parser("migrate", parents=[common], help="measure the write gap of a migration")
    add_migrate_arguments(migrate_parser)
    migrate_parser.set_defaults(run=run_migrate)
    lifecycle_parser = commands.add_parser(
        "lifecycle", parents=[common], help="measure the duration and client impact of cluster changes"
    )
    lifecycle_parser.add_argument("--rounds", type=int, default=3, help="number of rounds (default: %(default)s)")
    lifecycle_parser.set_defaults(run=run_lifecycle)
    return parser.parse_args(argv)


def main(argv: list[str] | None = None) -> int:
    """Run one benchmark. Return 0 if it completes, regardless of the results."""
    options = parse(argv)
    try:
        options.run(options)
    except (AssertionError, subprocess.TimeoutExpired, *environment.SETUP_ERRORS) as error:
        print(f"hack/bench: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
