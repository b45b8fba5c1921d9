"""Which result of a search or a replay may replace the data of a cluster."""

from dataclasses import replace
from typing import Any

import pytest
from etcd_operator.core.continuous.source_search import found_source, search_task

from etcd_operator.api.restore import EtcdRestore
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.continuous.replay_pod import recovered_source
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.problem import Problem
from support.backups import SAVE_RESULT
from support.builders import etcd_cluster
from support.helpers import agent_error, agent_result
from support.restores import LOCATION, LONG_AGO, NOW, manifest, store_run

FOUND = SAVE_RESULT | {"name": "b", "replayed_from": "", "namespace": "ns", "cluster": "a"}
LATEST = {"store": as_json(LOCATION.store)}
SCHEDULE = {"from": {"scheduleRef": {"name": "a"}}}
CLUSTER = etcd_cluster(
    status={"bootstrap": {"clusterID": "c1", "id": "i"}, "restoreHistory": ["c0/replaced"]},
    access={"backupsTo": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
)


def restore(**spec: Any) -> EtcdRestore:
    return EtcdRestore.model_validate(manifest(**{"from": LATEST, **spec}))


def refusal(search: StoreRun, **spec: Any) -> str:
    source = found_source(restore(**spec), search, CLUSTER, NOW)
    return source.reason if isinstance(source, Problem) else ""


@pytest.mark.parametrize(
    ("found", "spec", "reason"),
    [
        ({}, {}, ""),
        ({"cluster": "other"}, {}, "BackupAmbiguous"),
        ({"namespace": "other"}, {}, "BackupAmbiguous"),
        ({"cluster": "other", "cluster_id": "c0"}, {}, ""),
        ({"cluster": "other"}, {"from": as_json(LOCATION)}, ""),
        ({"cluster_id": "c1"}, SCHEDULE, ""),
        ({"cluster_id": "c0", "replayed_from": "b"}, SCHEDULE, "BackupAmbiguous"),
        ({"cluster_id": "c0"}, {"from": SCHEDULE["from"] | {"revision": 7}}, ""),
        ({"cluster_id": "c0"}, SCHEDULE | {"from": {"backupRef": {"name": "b"}}}, ""),
    ],
)
def test_foreign_or_outdated_data_is_restored_only_by_name(
    found: dict[str, str], spec: dict[str, Any], reason: str
) -> None:
    assert refusal(store_run(agent_result(FOUND | found)), **spec) == reason


@pytest.mark.parametrize(
    ("code", "reason"),
    [("StoreError", "WaitingForBackup"), ("BackupAmbiguous", "BackupAmbiguous"), ("BackupNotFound", "BackupAmbiguous")],
)
def test_search_does_not_wait_for_a_later_backup(code: str, reason: str) -> None:
    assert refusal(store_run(agent_error("", code=code))) == reason


def test_replay_of_damaged_segments_is_not_retried() -> None:
    assert not isinstance(recovered_source(store_run(agent_result(FOUND)), NOW), Problem)
    source = recovered_source(store_run(agent_error("", code="SegmentDamaged")), NOW)
    assert isinstance(source, Problem)
    assert source.reason == "TargetNotRecoverable"


def test_result_of_another_task_or_of_a_deleted_pod_is_ignored() -> None:
    search = store_run(agent_result(FOUND))
    assert refusal(search) == ""
    assert refusal(replace(search, task=replace(search.task, arguments=("other",)))) == "WaitingForBackup"
    assert refusal(store_run(agent_result(FOUND), deletionTimestamp=LONG_AGO)) == "WaitingForBackup"


def test_search_has_the_egress_limits_of_the_cluster_that_it_replaces() -> None:
    assert search_task(restore(), LOCATION.store, CLUSTER).access == CLUSTER.spec.access
