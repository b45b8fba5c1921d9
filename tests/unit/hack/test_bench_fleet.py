"""Tests of the fleet benchmark's counting, deadlines and plot."""

import json
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import pytest

from devtools import kube
from devtools.bench import main
from devtools.bench.fleet import audit, measure, plot, simulation
from devtools.bench.steady_state import Shape
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.metrics import Metrics

SHAPE = Shape(members=3, proxy=True)


def audit_line(verb: str, stage: str = "ResponseComplete", **target: str) -> str:
    return json.dumps({"verb": verb, "stage": stage, "requestURI": "/version", "objectRef": target}) + "\n"


def test_audit_log_counts_each_request_once(tmp_path: Path) -> None:
    path = tmp_path / "log"
    path.write_text(
        audit_line("watch", "ResponseStarted", resource="pods")
        + audit_line("patch", resource="etcdclusters", subresource="status", namespace="a")
        + audit_line("get")
        + audit_line("watch", resource="pods")
    )
    log = audit.AuditLog(path)
    requests = log.read_new()
    assert requests == [("watch", "pods", ""), ("patch", "etcdclusters/status", "a"), ("get", "/version", "")]
    assert audit.count_writes(requests) == 1
    assert log.read_new() == []


def test_incomplete_audit_line_is_read_when_it_is_complete(tmp_path: Path) -> None:
    path = tmp_path / "log"
    line = audit_line("create", resource="events")
    log = audit.AuditLog(path)
    path.write_text(line[:20])
    assert log.read_new() == []
    path.write_text(line)
    assert log.read_new() == [("create", "events", "")]


def test_ratio_compares_the_medians() -> None:
    assert measure.ratio([12.0, 90.0, 15.0], [10.0, 1.0, 11.0], rounds=3) == 1.5


@pytest.mark.parametrize(("loaded", "alone", "rounds"), [([1.0], [1.0, 1.0], 2), ([1.0], [], 1), ([], [], 0)])
def test_ratio_is_unknown_unless_all_rounds_finished(loaded: list[float], alone: list[float], rounds: int) -> None:
    assert measure.ratio(loaded, alone, rounds=rounds) is None


def test_only_ready_clusters_count_in_the_metrics() -> None:
    metrics = Metrics()
    for namespace, phase in {"a": "Ready", "b": "Unknown", "c": "Ready"}.items():
        metrics.record_object(Key("EtcdCluster", namespace, "etcd"), {"status": {"phase": phase}})
    assert measure.count_ready_series(metrics.text().decode()) == 2


class FakeCluster(kube.Cluster):
    """Accepts every object. All EtcdClusters have the same Ready status."""

    def __init__(self, ready: str) -> None:
        self.ready = ready

    def request(self, method: str, path: str, **options: Any) -> Any:
        return SimpleNamespace(ok=True)

    def get(self, plural: str, namespace: str | None, name: str) -> kube.Manifest:
        return {"status": {"conditions": [{"type": "Ready", "status": self.ready}]}}


def test_growth_creates_the_missing_clusters() -> None:
    assert measure.grow(FakeCluster("True"), SHAPE, range(100, 300), deadline=time.monotonic() + 60) == 200


def test_growth_creates_nothing_after_its_deadline() -> None:
    assert measure.grow(FakeCluster("True"), SHAPE, range(100), deadline=time.monotonic()) == 0


def test_growth_stops_when_a_cluster_does_not_become_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(measure, "CREATE_TIMEOUT_SECONDS", 0.01)
    created = measure.grow(FakeCluster("False"), SHAPE, range(100), deadline=time.monotonic() + 60)
    assert created == measure.CONCURRENT_CREATES


def test_simulated_cluster_is_valid() -> None:
    manifest = simulation.etcd_cluster("etcd", Shape(members=1, proxy=False))
    manifest["metadata"] |= {"namespace": "a", "uid": "1", "generation": 1}
    spec = EtcdCluster.model_validate(manifest).spec
    assert (spec.members, spec.proxy.enabled) == (1, False)


def test_plot_scales_to_a_missed_target_and_omits_unknown_values() -> None:
    sizes = [
        {"clusters": 500, "cpu_percent": 15, "rss_mib": 200, "restart_s": None},
        {"clusters": 1000, "cpu_percent": 30, "rss_mib": None, "restart_s": None},
    ]
    lines = ElementTree.fromstring(plot.render(sizes)).findall(".//{*}polyline")
    assert [line.get("points") for line in lines] == ["140,120 250,60", "140,120", ""]


@pytest.mark.parametrize("argument", ["--sizes=0", "--sizes=1,2", "--stuck=-1", "--members=2"])
def test_invalid_argument_is_rejected(argument: str) -> None:
    with pytest.raises(SystemExit):
        main.parse(["fleet", argument])
