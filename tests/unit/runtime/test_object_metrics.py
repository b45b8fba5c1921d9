"""Tests for the gauges that are derived from custom resources."""

from typing import Any

from etcd_operator.controllers.cluster.operations.common.steps import Outcome
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.object_metrics import GAUGES, PREFIX
from support.builders import down, make_state, observation
from support.plans import plan
from support.status import status_for


def series(metrics: Metrics, name: str) -> dict[tuple[str, ...], float]:
    family = next(family for family in metrics.registry.collect() if family.name == f"{PREFIX}_{name}")
    return {tuple(sample.labels.values()): sample.value for sample in family.samples}


def record(metrics: Metrics, kind: str, name: str, condition: str, **status: Any) -> None:
    """Record an object that refers to cluster `a` and has one condition, such as `Ready=True`."""
    type_, value = condition.split("=")
    status["conditions"] = [{"type": type_, "status": value, "reason": "Example"}]
    metrics.record_object(Key(kind, "ns", name), {"spec": {"clusterRef": {"name": "a"}}, "status": status})


def test_cluster_gauges_follow_status_until_deletion() -> None:
    metrics = Metrics()
    key = Key("EtcdCluster", "ns", "a")
    for observed in (observation(), down(observation(), "a-2")):
        state = make_state(observed)
        status = status_for(state, Outcome(plan=plan(state)))
        metrics.record_object(key, {"status": as_json(status)})
    assert series(metrics, "cluster_phase") == {("ns", "a", "Degraded"): 1}
    assert series(metrics, "cluster_voters") == {("ns", "a"): 3}
    assert series(metrics, "cluster_healthy_voters") == {("ns", "a"): 2}
    assert series(metrics, "cluster_tolerated_failures") == {("ns", "a"): 0}
    assert series(metrics, "cluster_condition")["ns", "a", "Degraded", "True", "MembersUnhealthy"] == 1
    assert status.certificates
    for certificate in status.certificates:
        labels = ("ns", "a", certificate.name, certificate.type)
        assert series(metrics, "certificate_expiry_timestamp_seconds")[labels] == certificate.not_after.timestamp()
        assert series(metrics, "certificate_renewal_timestamp_seconds")[labels] == certificate.renewal_time.timestamp()
    metrics.record_object(key, None)
    assert not any(series(metrics, gauge.name) for gauge in GAUGES)


def test_unmanaged_etcd_has_its_own_condition_gauge_and_no_renewal_time() -> None:
    metrics = Metrics()
    status = {
        "phase": "Degraded",
        "quorum": "2/3",
        "certificateExpiresAt": "1970-01-01T00:00:20Z",
        "conditions": [{"type": "Degraded", "status": "True", "reason": "Alarm"}],
    }
    metrics.record_object(Key("UnmanagedEtcd", "ns", "a"), {"spec": {"tlsRef": {"name": "tls"}}, "status": status})
    assert {gauge.name: samples for gauge in GAUGES if (samples := series(metrics, gauge.name))} == {
        "objects": {("UnmanagedEtcd", "Degraded", "True"): 1},
        "unmanaged_condition": {("ns", "a", "Degraded", "True", "Alarm"): 1},
        "certificate_expiry_timestamp_seconds": {("ns", "a", "tls", "Leaf"): 20},
    }


def test_objects_are_counted_only_while_leading() -> None:
    metrics = Metrics()
    for name, condition in (("a", "Ready=True"), ("b", "Ready=True"), ("c", "Ready=False")):
        record(metrics, "EtcdCluster", name, condition)
    assert series(metrics, "objects") == {("EtcdCluster", "Ready", "True"): 2, ("EtcdCluster", "Ready", "False"): 1}
    metrics.set_leader(False)
    assert not any(series(metrics, gauge.name) for gauge in GAUGES)


def test_last_backup_is_newest_usable_backup_that_exists() -> None:
    metrics = Metrics()
    record(metrics, "EtcdBackup", "new", "Ready=False", phase="Completed", startedAt="1970-01-01T00:00:20Z")
    record(metrics, "EtcdBackup", "old", "Ready=True", phase="Completed", startedAt="1970-01-01T00:00:10Z")
    later = "1970-01-01T00:00:30Z"
    record(metrics, "EtcdBackup", "corrupt", "Ready=False", phase="Completed", warning="Corrupt", startedAt=later)
    record(metrics, "EtcdBackup", "damaged", "Ready=False", phase="Failed", startedAt=later)
    assert series(metrics, "last_backup_timestamp_seconds") == {("ns", "a"): 20}
    metrics.record_object(Key("EtcdBackup", "ns", "new"), None)
    assert series(metrics, "last_backup_timestamp_seconds") == {("ns", "a"): 10}


def test_binding_is_labeled_with_cluster_in_other_namespace() -> None:
    metrics = Metrics()
    binding = {
        "spec": {"clusterRef": {"name": "a", "namespace": "ns"}},
        "status": {"conditions": [{"type": "Ready", "status": "True", "reason": "Bound"}]},
    }
    metrics.record_object(Key("ApiServerBinding", "tenant", "api"), binding)
    assert series(metrics, "binding_condition") == {("ns", "a", "tenant", "api", "Ready", "True", "Bound"): 1}


def test_binding_that_is_not_allowed_adds_no_series_to_cluster() -> None:
    metrics = Metrics()
    binding = {
        "spec": {"clusterRef": {"name": "a", "namespace": "ns"}},
        "status": {"conditions": [{"type": "Ready", "status": "False", "reason": "NamespaceNotAllowed"}]},
    }
    metrics.record_object(Key("ApiServerBinding", "tenant", "api"), binding)
    assert [labels[:4] for labels in series(metrics, "binding_condition")] == [("tenant", "", "tenant", "api")]


def test_migration_downtime_ends_when_the_source_or_the_target_accepts_writes() -> None:
    metrics, time = Metrics(), "1970-01-01T00:00:10Z"
    for status, expected in (
        ({"attempt": {}}, {}),
        ({"attempt": {"copyStartedAt": time}}, {("ns", "a", "m"): 10}),
        ({"attempt": {"copyStartedAt": time, "liftedAt": time}}, {}),
        ({"attempt": {"copyStartedAt": time}, "openedAt": time}, {}),
    ):
        migration: dict[str, object] = {"spec": {"clusterRef": {"name": "a"}}, "status": status}
        metrics.record_object(Key("EtcdMigration", "ns", "m"), migration)
        assert series(metrics, "migration_downtime_start_timestamp_seconds") == expected


def test_labels_do_not_collide_with_target_labels() -> None:
    target_labels = {"namespace", "cluster", "job", "instance", "pod", "container", "endpoint", "service"}
    assert not {label for gauge in GAUGES for label in gauge.labels} & target_labels


def test_last_defragmentation_has_its_result() -> None:
    metrics = Metrics()
    run = {"phase": "Failed", "finishedAt": "1970-01-01T00:00:20Z"}
    record(metrics, "EtcdCluster", "a", "Ready=True", defragmentation={"run": run})
    assert series(metrics, "last_defragmentation_timestamp_seconds") == {("ns", "a", "Failed"): 20}
