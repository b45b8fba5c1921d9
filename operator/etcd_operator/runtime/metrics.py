"""Prometheus metrics of the operator.

Each `Metrics` instance has its own registry, so tests and multiple operators in one process do not share counters.
Other packages receive individual methods as callbacks instead of importing this module.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

import prometheus_client as prometheus
from prometheus_client.core import GaugeMetricFamily, Metric

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.object_metrics import PREFIX, ObjectCollector

#: A steady-state reconcile takes about 10 ms. One that waits for an unresponsive member takes several seconds.
RECONCILE_BUCKETS_SECONDS = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)


class Metrics:
    """All metrics of one operator. Only the counters may be used outside the controllers' event loop."""

    def __init__(self) -> None:
        self.registry = registry = prometheus.CollectorRegistry()
        prometheus.ProcessCollector(registry=registry)
        self._reconciles = prometheus.Histogram(
            f"{PREFIX}_reconcile_duration_seconds",
            "Duration of reconciles by kind and outcome (ok, requeued, error, timeout, cancelled).",
            ("kind", "outcome"),
            buckets=RECONCILE_BUCKETS_SECONDS,
            registry=registry,
        )
        self._queue_waits = prometheus.Histogram(
            f"{PREFIX}_queue_wait_seconds",
            "Time that reconciles waited in the work queue, by priority (urgent, normal, background).",
            ("priority",),
            buckets=RECONCILE_BUCKETS_SECONDS,
            registry=registry,
        )
        self._throttled_requests = prometheus.Histogram(
            f"{PREFIX}_api_throttle_seconds",
            "Time that API server requests waited for the rate limit. Requests that did not wait are not counted.",
            buckets=RECONCILE_BUCKETS_SECONDS,
            registry=registry,
        )
        self._requests = prometheus.Counter(
            f"{PREFIX}_api_requests",
            "Number of API server requests by verb and HTTP status code. The code is none if there was no response.",
            ("verb", "code"),
            registry=registry,
        )
        self._etcd_requests = prometheus.Counter(
            f"{PREFIX}_etcd_requests",
            "Number of etcd requests by gRPC method and result code.",
            ("method", "code"),
            registry=registry,
        )
        self._leader = prometheus.Gauge(
            f"{PREFIX}_leader", "1 if this replica is the leader, otherwise 0.", registry=registry
        )
        self._objects = ObjectCollector()
        registry.register(self._objects)
        self._cache_collector = _CacheCollector()
        registry.register(self._cache_collector)

    def record_reconcile(self, kind: str, outcome: str, seconds: float) -> None:
        self._reconciles.labels(kind, outcome).observe(seconds)

    def record_queue_wait(self, priority: str, seconds: float) -> None:
        self._queue_waits.labels(priority).observe(seconds)

    def record_throttled_request(self, seconds: float) -> None:
        self._throttled_requests.observe(seconds)

    def record_api_request(self, verb: str, code: str) -> None:
        self._requests.labels(verb, code).inc()

    def record_etcd_call(self, method: str, code: str) -> None:
        self._etcd_requests.labels(method, code).inc()

    def set_leader(self, is_leader: bool) -> None:
        """Record a change of leadership. Only the leader exports the metrics about custom resources."""
        self._leader.set(is_leader)
        if not is_leader:
            self._objects.clear()

    def record_object(self, key: Key, manifest: Manifest | None) -> None:
        """Record the latest state of an object of any kind. None removes the series of a deleted object."""
        self._objects.set(key, manifest)

    def record_recorder_lag(self, key: Key, cluster: str, seconds: float | None) -> None:
        """Record the lag of a schedule's recorder. None removes the series."""
        self._objects.set_recorder_lag(key, cluster, seconds)

    def record_leftover_volumes(self, volumes: Iterable[tuple[str, str, str]]) -> None:
        """Record the namespace, the cluster and the state of each leftover PersistentVolume."""
        self._objects.set_leftover_volumes(volumes)

    def watch_queue(self, kinds: Iterable[str], depth: Callable[[], Mapping[str, int]]) -> None:
        """Register a callback that provides the queue depth on each scrape."""
        gauge = prometheus.Gauge(
            f"{PREFIX}_queue_depth",
            "Number of objects that are waiting for a worker.",
            ["kind"],
            registry=self.registry,
        )
        for kind in kinds:
            gauge.labels(kind).set_function(partial(lambda name: depth().get(name, 0), kind))

    def watch_cache(self, cache: WatchCache | None) -> None:
        """Export the size and the state of this watch cache instead of the previous one."""
        self._cache_collector.cache = cache

    def text(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        return prometheus.generate_latest(self.registry)


class _CacheCollector(prometheus.registry.Collector):
    cache: WatchCache | None = None

    def collect(self) -> Iterable[Metric]:
        if self.cache is None:
            return
        yield GaugeMetricFamily(
            f"{PREFIX}_cache_size_bytes", "Compressed size of the objects in the watch cache.", self.cache.total_bytes
        )
        synced = GaugeMetricFamily(
            f"{PREFIX}_cache_synced",
            "1 if the watches of a kind work. Exported by the leader, and by a replica that cannot watch yet.",
            labels=["kind"],
        )
        for kind, is_synced in self.cache.synced_kinds().items():
            synced.add_metric([kind], is_synced)
        yield synced
