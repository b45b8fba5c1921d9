"""Gauges that are derived from the operator's custom resources.

The objects are the only source, apart from the lag of recorders and the leftover volumes, so a new leader exports the
same values as its predecessor. The label names avoid `namespace` and `cluster`, which Prometheus installations add to
every series.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from etcd_operator.api.units import Duration
from etcd_operator.core.apiserver.reasons import Reason as BindingReason
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.kube.conditions import STALE_REASONS
from etcd_operator.core.kube.names import Manifest, cluster_of_binding
from etcd_operator.runtime.controller import Key

PREFIX = "external_etcd_operator"
#: Identify an EtcdCluster. The chart's PodMonitors add the same labels to the series of members and proxies.
CLUSTER_LABELS = ("etcd_namespace", "etcd_cluster")
_CONDITION_LABELS = ("condition", "status", "reason")


@dataclass(frozen=True)
class Gauge:
    """The definition of a gauge. Its exported name starts with `PREFIX`."""

    name: str
    help: str
    labels: tuple[str, ...] = CLUSTER_LABELS
    #: Combines the values of several objects that contribute to one series.
    combine: Callable[[list[float]], float] = max


OBJECTS = Gauge(
    "objects", "Number of objects by kind, condition type and condition status.", ("kind", "condition", "status"), sum
)
PHASE = Gauge("cluster_phase", "1 for the current phase of the EtcdCluster.", (*CLUSTER_LABELS, "phase"))
CONDITION = Gauge(
    "cluster_condition",
    "1 for the current status and reason of each condition of the EtcdCluster.",
    (*CLUSTER_LABELS, *_CONDITION_LABELS),
)
VOTERS = Gauge("cluster_voters", "Number of voting members.")
HEALTHY_VOTERS = Gauge("cluster_healthy_voters", "Number of healthy voting members.")
TOLERATED_FAILURES = Gauge(
    "cluster_tolerated_failures", "Number of additional members that can fail without loss of quorum."
)


SLOW_FSYNC = Gauge(
    "member_slow_fsync_seconds",
    "Mean fsync latency of a member whose disk is slow. Absent for other members.",
    (*CLUSTER_LABELS, "member"),
)

EXPIRY = Gauge(
    "certificate_expiry_timestamp_seconds",
    "Unix time when the CA or certificate in the Secret expires.",
    (*CLUSTER_LABELS, "secret", "type"),
)
RENEWAL = Gauge(
    "certificate_renewal_timestamp_seconds",
    "Unix time when the CA or certificate in the Secret is due for renewal.",
    EXPIRY.labels,
)
LAST_DEFRAGMENTATION = Gauge(
    "last_defragmentation_timestamp_seconds",
    "Unix time when the most recent defragmentation ended, with its result. Absent while one is running.",
    (*CLUSTER_LABELS, "result"),
)
LAST_BACKUP = Gauge(
    "last_backup_timestamp_seconds",
    "Unix time of the snapshot in the newest Completed EtcdBackup that is not marked Corrupt, scheduled or not.",
)
BACKUP_TOO_OLD = Gauge(
    "backup_too_old",
    "1 if the schedule is invalid or its last successful backup is too old, otherwise 0.",
    (*CLUSTER_LABELS, "schedule"),
)
RETENTION_PAUSED = Gauge(
    "backup_retention_paused",
    "1 if the cluster may lack the data of earlier backups or of another history, so that none expires, otherwise 0.",
    BACKUP_TOO_OLD.labels,
)
RECORDER_LAG = Gauge(
    "recorder_lag_seconds",
    "Age of the oldest write that may not be restorable. Absent unless the schedule should be recording.",
    BACKUP_TOO_OLD.labels,
)
LAST_GAP = Gauge(
    "recorder_last_gap_timestamp_seconds",
    "Unix time of the end of the latest period between two recovery windows with the same etcd cluster ID. A "
    "hibernation does not count.",
    BACKUP_TOO_OLD.labels,
)
LAST_GAP_DURATION = Gauge("recorder_last_gap_seconds", "Length of that period.", BACKUP_TOO_OLD.labels)
BINDING_CONDITION = Gauge(
    "binding_condition",
    "1 for the current status and reason of each condition of the ApiServerBinding. If the EtcdCluster does not "
    "allow the binding's namespace, etcd_namespace is the binding's namespace and etcd_cluster is empty.",
    (*CLUSTER_LABELS, "binding_namespace", "binding", *_CONDITION_LABELS),
)
MIGRATION_CONDITION = Gauge(
    "migration_condition",
    "1 for the current status and reason of each condition of the EtcdMigration. The reason of Ready is the phase.",
    (*CLUSTER_LABELS, "migration", *_CONDITION_LABELS),
)
MIGRATION_DOWNTIME_START = Gauge(
    "migration_downtime_start_timestamp_seconds",
    "Unix time when the migration began to block writes to the source. Absent once the source or the target accepts "
    "writes.",
    (*CLUSTER_LABELS, "migration"),
)
UNMANAGED_CONDITION = Gauge(
    "unmanaged_condition",
    "1 for the current status and reason of each condition of the UnmanagedEtcd, whose name is in etcd_cluster.",
    CONDITION.labels,
)
LEFTOVER_VOLUMES = Gauge(
    "leftover_volumes",
    "Number of PersistentVolumes that have outlived their PVC, by state (Waiting, Superseded, Deleting). The "
    "EtcdCluster may no longer exist. Updated once a minute.",
    (*CLUSTER_LABELS, "state"),
    sum,
)
GAUGES = (
    OBJECTS,
    PHASE,
    CONDITION,
    VOTERS,
    HEALTHY_VOTERS,
    TOLERATED_FAILURES,
    SLOW_FSYNC,
    EXPIRY,
    RENEWAL,
    LAST_DEFRAGMENTATION,
    LAST_BACKUP,
    BACKUP_TOO_OLD,
    RETENTION_PAUSED,
    RECORDER_LAG,
    LAST_GAP,
    LAST_GAP_DURATION,
    BINDING_CONDITION,
    MIGRATION_CONDITION,
    MIGRATION_DOWNTIME_START,
    UNMANAGED_CONDITION,
    LEFTOVER_VOLUMES,
)


class Sample(NamedTuple):
    """What one object contributes to one series."""

    gauge: Gauge
    labels: tuple[str, ...]
    value: float


class ObjectCollector(Collector):
    """Combines the samples of all objects on each scrape, so that deleted objects leave no stale series."""

    def __init__(self) -> None:
        self._samples: dict[Key, tuple[Sample, ...]] = {}
        self._lags: dict[Key, tuple[Sample, ...]] = {}
        self._leftovers: tuple[Sample, ...] = ()

    def set(self, key: Key, manifest: Manifest | None) -> None:
        """Replace the samples of an object. None removes them."""
        if manifest is None:
            self._samples.pop(key, None)
            self._lags.pop(key, None)
        else:
            self._samples[key] = tuple(_object_samples(key, manifest))

    def set_recorder_lag(self, key: Key, cluster: str, seconds: float | None) -> None:
        labels = (key.namespace, cluster, key.name)
        self._lags[key] = () if seconds is None else (Sample(RECORDER_LAG, labels, seconds),)

    def set_leftover_volumes(self, volumes: Iterable[tuple[str, str, str]]) -> None:
        self._leftovers = tuple(Sample(LEFTOVER_VOLUMES, labels, 1) for labels in volumes)

    def clear(self) -> None:
        self._leftovers = ()
        self._samples.clear()
        self._lags.clear()

    def collect(self) -> Iterable[Metric]:
        series: defaultdict[tuple[Gauge, tuple[str, ...]], list[float]] = defaultdict(list)
        for samples in (*self._samples.values(), *self._lags.values(), self._leftovers):
            for sample in samples:
                series[sample.gauge, sample.labels].append(sample.value)
        families = {
            gauge: GaugeMetricFamily(f"{PREFIX}_{gauge.name}", gauge.help, labels=gauge.labels) for gauge in GAUGES
        }
        for (gauge, labels), values in series.items():
            families[gauge].add_metric(labels, gauge.combine(values))
        return families.values()


def _object_samples(key: Key, manifest: Manifest) -> Iterator[Sample]:
    status = manifest.get("status") or {}
    for condition in status.get("conditions", ()):
        yield Sample(OBJECTS, (key.kind, condition["type"], condition["status"]), 1)
    match key.kind:
        case "EtcdCluster":
            yield from _cluster_samples((key.namespace, key.name), status)
        case "UnmanagedEtcd":
            yield from _unmanaged_samples((key.namespace, key.name), manifest["spec"], status)
        case "EtcdBackup":
            yield from _backup_samples((key.namespace, manifest["spec"]["clusterRef"]["name"]), status)
        case "EtcdBackupSchedule":
            yield from _schedule_samples((key.namespace, manifest["spec"]["clusterRef"]["name"], key.name), status)
        case "EtcdMigration":
            yield from _migration_samples((key.namespace, manifest["spec"]["clusterRef"]["name"], key.name), status)
        case "ApiServerBinding":
            # A binding from a namespace that the cluster does not allow must not add series or alerts to the cluster.
            reasons = {condition["reason"] for condition in status.get("conditions", ())}
            is_refused = BindingReason.NAMESPACE_NOT_ALLOWED in reasons
            cluster = (key.namespace, "") if is_refused else cluster_of_binding(manifest)
            labels = (*cluster, key.namespace, key.name)
            yield from _condition_samples(BINDING_CONDITION, labels, status)


def _cluster_samples(labels: tuple[str, ...], status: Manifest) -> Iterator[Sample]:
    yield from _condition_samples(CONDITION, labels, status)
    if "phase" in status:
        yield Sample(PHASE, (*labels, status["phase"]), 1)
    healthy, _, voters = status.get("quorum", "").partition("/")
    if healthy.isdecimal() and voters.isdecimal():
        yield Sample(HEALTHY_VOTERS, labels, int(healthy))
        yield Sample(VOTERS, labels, int(voters))
    if "toleratedFailures" in status:
        yield Sample(TOLERATED_FAILURES, labels, status["toleratedFailures"])
    for member in status.get("members", ()):
        if "fsyncLatency" in member:
            yield Sample(SLOW_FSYNC, (*labels, member["name"]), Duration(member["fsyncLatency"]).total_seconds())
    run = status.get("defragmentation", {}).get("run", {})
    if "finishedAt" in run:
        yield Sample(LAST_DEFRAGMENTATION, (*labels, run["phase"]), _unix_time(run["finishedAt"]))
    for certificate in status.get("certificates", ()):
        certificate_labels = (*labels, certificate["name"], certificate["type"])
        yield Sample(EXPIRY, certificate_labels, _unix_time(certificate["notAfter"]))
        yield Sample(RENEWAL, certificate_labels, _unix_time(certificate["renewalTime"]))


def _unmanaged_samples(labels: tuple[str, ...], spec: Manifest, status: Manifest) -> Iterator[Sample]:
    yield from _condition_samples(UNMANAGED_CONDITION, labels, status)
    if "tlsRef" in spec and "certificateExpiresAt" in status:
        yield Sample(EXPIRY, (*labels, spec["tlsRef"]["name"], "Leaf"), _unix_time(status["certificateExpiresAt"]))


def _backup_samples(labels: tuple[str, ...], status: Manifest) -> Iterator[Sample]:
    if status.get("phase") == "Completed" and status.get("warning") != "Corrupt" and "startedAt" in status:
        yield Sample(LAST_BACKUP, labels, _unix_time(status["startedAt"]))


def _schedule_samples(labels: tuple[str, ...], status: Manifest) -> Iterator[Sample]:
    if up_to_date := _find_condition(status, "UpToDate"):
        # A stopped schedule counts as too old, because no reconcile would notice the last backup aging.
        is_stale = _find_condition(status, "Ready").get("reason") in STALE_REASONS
        is_stopped = is_stale or up_to_date["reason"] == ScheduleReason.INVALID_SPEC
        is_too_old = up_to_date["status"] == "False" or is_stopped
        yield Sample(BACKUP_TOO_OLD, labels, is_too_old)
        yield Sample(RETENTION_PAUSED, labels, bool(status.get("heldBackups")))
    for earlier, later in reversed(list(pairwise(status.get("recoveryWindows", ())))):
        if earlier["clusterID"] == later["clusterID"] and "end" in earlier and not later.get("afterHibernation"):
            yield Sample(LAST_GAP, labels, _unix_time(later["start"]))
            yield Sample(LAST_GAP_DURATION, labels, _unix_time(later["start"]) - _unix_time(earlier["end"]))
            break


def _migration_samples(labels: tuple[str, ...], status: Manifest) -> Iterator[Sample]:
    yield from _condition_samples(MIGRATION_CONDITION, labels, status)
    attempt = status.get("attempt", {})
    if "copyStartedAt" in attempt and "liftedAt" not in attempt and "openedAt" not in status:
        yield Sample(MIGRATION_DOWNTIME_START, labels, _unix_time(attempt["copyStartedAt"]))


def _condition_samples(gauge: Gauge, labels: tuple[str, ...], status: Manifest) -> Iterator[Sample]:
    for condition in status.get("conditions", ()):
        yield Sample(gauge, (*labels, condition["type"], condition["status"], condition["reason"]), 1)


def _find_condition(status: Manifest, type_: str) -> Manifest:
    return next((condition for condition in status.get("conditions", ()) if condition["type"] == type_), {})


def _unix_time(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp).timestamp()
