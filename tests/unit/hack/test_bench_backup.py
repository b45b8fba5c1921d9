"""Tests how `hack/bench backup` divides a restore into phases and measures its write gap."""

import time
from collections.abc import Iterator, Mapping
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from devtools import kube, writers
from devtools.bench import backup
from etcd_operator.api.backup import EtcdBackupSpec
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.restore import EtcdRestoreSpec
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint

STORE = {"s3": {"bucket": "b"}}
PROXIES = {"proxy": Endpoint(address="127.0.0.1:1")}


class ScriptedCluster(kube.Cluster):
    """Reports the given phases for an applied object, one for each watch event. None stands for no status."""

    def __init__(self, *phases: str | None) -> None:
        self.phases = phases
        self.timeout_factor = lambda: 1.0
        self.applied_spec: kube.Manifest = {}
        self.event_count = 0
        self.stopped_at: float | None = None

    def apply(self, *manifests: Mapping[str, Any] | str, namespace: str | None = None) -> str:
        (manifest,) = manifests
        assert not isinstance(manifest, str)
        self.applied_spec = manifest["spec"]
        return ""

    def snapshots(self, *_: object, **__: object) -> Iterator[kube.Snapshot]:
        for phase in self.phases:
            self.event_count += 1
            if phase == "Stopping":
                self.stopped_at = time.monotonic()
            yield {backup.NAME: {"status": {"phase": phase}} if phase else {}}


def test_each_phase_lasts_until_the_next_one_is_observed(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = ScriptedCluster(None, "Staging", "Staging", "Stopping", "Staging", "Stopping", "Starting", "Completed")
    monkeypatch.setattr(backup, "time", SimpleNamespace(monotonic=lambda: float(cluster.event_count)))
    phases, status = backup._time_phases(cluster, "EtcdRestore", "etcdrestores", {})
    assert phases == {"Pending": 2, "Staging": 3, "Stopping": 2, "Starting": 1}
    assert status == {"phase": "Completed"}


def test_failed_restore_is_not_reported_as_a_result() -> None:
    with pytest.raises(AssertionError, match="Failed"):
        backup._time_phases(ScriptedCluster("Staging", "Failed"), "EtcdRestore", "etcdrestores", {})


@pytest.mark.merge
def test_write_gap_includes_the_time_after_the_restore_has_completed(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, outage_seconds = ScriptedCluster("Staging", "Stopping", "Starting", "Completed"), 0.4

    async def put(*_: object, **__: object) -> None:
        if cluster.stopped_at is not None and time.monotonic() < cluster.stopped_at + outage_seconds:
            raise EtcdError(ErrorKind.UNAVAILABLE, "the connection was lost")

    def endpoints(*, application: str, **_: object) -> SimpleNamespace:
        assert application == "etcd-proxy"
        return SimpleNamespace(read=lambda: PROXIES, current=PROXIES, start=lambda: None, stop=lambda: None)

    monkeypatch.setattr(EtcdClient, "put", put)
    monkeypatch.setattr(backup, "Endpoints", endpoints)
    monkeypatch.setattr(writers, "Endpoints", endpoints)
    monkeypatch.setattr(backup, "open_watches", nullcontext)
    phases, gap_seconds = backup._time_restore(cluster, STORE)
    assert list(phases) == ["Pending", "Staging", "Stopping", "Starting"]
    assert gap_seconds >= outage_seconds
    assert not EtcdRestoreSpec.model_validate(cluster.applied_spec).safety_snapshot


def test_cluster_and_backup_manifests_are_valid() -> None:
    assert EtcdClusterSpec.model_validate(backup.large_cluster(1024)["spec"]).proxy.enabled
    cluster = ScriptedCluster("Running", "Completed")
    backup._time_backup(cluster, STORE)
    assert EtcdBackupSpec.model_validate(cluster.applied_spec).verify == "None"
