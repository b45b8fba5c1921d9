"""Prometheus metrics of the operator.

Each `Metrics` instance has its own registry, so tests and multiple operators in one process do not share counters.
Other packages receive individual methods as callbacks instead of importing this module.
"""

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping

import prometheus_client as prometheus
from prometheus_client.core import GaugeMetricFamily, Metric

from etcd_operator.runtime.controller import Key

PREFIX = "external_etcd_operator"
#: A steady-state reconcile takes about 10 ms. One that waits for an unresponsive member takes several seconds.
RECONCILE_BUCKETS_SECONDS = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)


class Metrics:
    """All metrics of one operator. The methods are thread-safe."""

    def __init__(self) -> None:
        self.registry = registry = prometheus.CollectorRegistry()
        prometheus.ProcessCollector(registry=registry)
        self._reconciles = prometheus.Histogram(
            f"{PREFIX}_reconcile_seconds",
            "Duration of reconciles by kind and outcome (ok, requeued, error, timeout, cancelled).",
            ("kind", "outcome"),
            buckets=RECONCILE_BUCKETS_SECONDS,
            registry=registry,
        )
        self._requests = prometheus.Counter(
            f"{PREFIX}_api_requests",
            "Requests to the API server by verb and HTTP code (none: no answer).",
            ("verb", "code"),
            registry=registry,
        )
        self._etcd_calls = prometheus.Counter(
            f"{PREFIX}_etcd_calls",
            "Calls to etcd members by method and outcome.",
            ("method", "code"),
            registry=registry,
        )
        self._leader = prometheus.Gauge(f"{PREFIX}_leader", "1 while this replica leads, else 0.", registry=registry)
        self._conditions = _ConditionCollector()
        registry.register(self._conditions)
        self._backups = _BackupCollector()
        registry.register(self._backups)

    def record_reconcile(self, kind: str, outcome: str, seconds: float) -> None:
        self._reconciles.labels(kind, outcome).observe(seconds)

    def record_api_request(self, verb: str, code: str) -> None:
        self._requests.labels(verb, code).inc()

    def record_etcd_call(self, method: str, code: str) -> None:
        self._etcd_calls.labels(method, code).inc()

    def set_leader(self, is_leader: bool) -> None:
        self._leader.set(is_leader)

    def set_conditions(self, key: Key, conditions: Mapping[str, str] | None) -> None:
        """Record an object's conditions as a map from type to status. None removes a deleted object."""
        self._conditions.set(key, conditions)

    def set_last_backup(self, key: Key, state: tuple[float | None, bool] | None) -> None:
        """Record the Unix time of a schedule's latest successful backup, if any, and whether it is too old.

        A `state` of None removes a deleted schedule.
        """
        self._backups.set(key, state)

    def watch_queue(self, kinds: Iterable[str], depth: Callable[[], Mapping[str, int]]) -> None:
        """Register a callback that provides the queue depth on each scrape."""
        self.registry.register(_QueueDepthCollector(tuple(kinds), depth))

    def text(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        return prometheus.generate_latest(self.registry)


class _QueueDepthCollector(prometheus.registry.Collector):
    def __init__(self, kinds: tuple[str, ...], depth: Callable[[], Mapping[str, int]]) -> None:
        self._kinds = kinds
        self._depth = depth

    def collect(self) -> Iterable[Metric]:
        gauge = GaugeMetricFamily(
            f"{PREFIX}_queue_depth", "Keys that wait for a place to be reconciled.", labels=["kind"]
        )
        depth = self._depth()
        for kind in self._kinds:
            gauge.add_metric([kind], depth.get(kind, 0))
        yield gauge


class _ConditionCollector(prometheus.registry.Collector):
    """Counts objects by condition on each scrape, so that deleted objects leave no stale series."""

    def __init__(self) -> None:
        self._by_key: dict[Key, Mapping[str, str]] = {}
        self._lock = threading.Lock()

    def set(self, key: Key, conditions: Mapping[str, str] | None) -> None:
        with self._lock:
            if conditions is None:
                self._by_key.pop(key, None)
            else:
                self._by_key[key] = dict(conditions)

    def collect(self) -> Iterable[Metric]:
        gauge = GaugeMetricFamily(
            f"{PREFIX}_objects",
            "Objects by kind and what a condition of theirs says.",
            labels=["kind", "condition", "status"],
        )
        with self._lock:
            counts = Counter(
                (key.kind, type_, status)
                for key, conditions in self._by_key.items()
                for type_, status in conditions.items()
            )
        for labels, count in sorted(counts.items()):
            gauge.add_metric(list(labels), count)
        yield gauge


class _BackupCollector(prometheus.registry.Collector):
    """Reports each schedule's latest successful backup. Deleted schedules leave no stale series."""

    def __init__(self) -> None:
        self._by_key: dict[Key, tuple[float | None, bool]] = {}
        self._lock = threading.Lock()

    def set(self, key: Key, state: tuple[float | None, bool] | None) -> None:
        with self._lock:
            if state is None:
                self._by_key.pop(key, None)
            else:
                self._by_key[key] = state

    def collect(self) -> Iterable[Metric]:
        labels = ["namespace", "schedule"]
        last = GaugeMetricFamily(
            f"{PREFIX}_last_backup_timestamp_seconds",
            "When the last good backup of a schedule was made.",
            labels=labels,
        )
        old = GaugeMetricFamily(
            f"{PREFIX}_backup_too_old",
            "1 while the last good backup of a schedule is older than it may be, else 0.",
            labels=labels,
        )
        with self._lock:
            schedules = sorted(self._by_key.items(), key=lambda item: str(item[0]))
        for key, (timestamp, too_old) in schedules:
            if timestamp is not None:
                last.add_metric([key.namespace, key.name], timestamp)
            old.add_metric([key.namespace, key.name], too_old)
        yield last
        yield old
