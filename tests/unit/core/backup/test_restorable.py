"""Which EtcdBackups can be restored; who names one, an EtcdRestore or an EtcdCluster, is told the same."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.api import EtcdBackup, RestoreSource
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube import Kube
from etcd_operator.controllers.cluster.observe.restore import RestoreObserver
from etcd_operator.core.backup.restorable import Obstacle, not_there, request_for, source_of
from etcd_operator.core.kube.names import Manifest
from support.api import Api
from support.builders import etcd_cluster

FAILED = {"type": "Failed", "status": "True", "reason": "Failed", "message": "the bucket does not exist"}
FAILED |= {"lastTransitionTime": "2026-11-21T08:59:00Z"}
COMPLETE = {"state": "Complete", "revision": 7, "keys": 3, "snapshotSHA256": "ab", "etcdVersion": "3.7.3"}


def manifest(**status: Any) -> Manifest:
    spec = {"clusterRef": {"name": "a"}, "store": {"s3": {"bucket": "etcd"}}}
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {"name": "old"},
        "spec": spec,
        "status": status,
    }


@pytest.mark.parametrize("verified", ["None", "Checksum", "Restore"])
def test_every_complete_backup_can_be_restored_as_it_is_read_back_then_at_the_latest(verified: str) -> None:
    found = source_of(EtcdBackup.model_validate(manifest(**COMPLETE, verified=verified)))
    assert isinstance(found, RestoreSource)
    assert (found.revision, found.keys, found.sha256, found.etcd_version) == (7, 3, "ab", "3.7.3")


@pytest.mark.parametrize(
    ("status", "reason", "waits"),
    [
        ({}, "BackupRuns", True),
        ({"state": "Running"}, "BackupRuns", True),
        ({"state": "Failed", "conditions": [FAILED]}, "BackupFailed", False),
    ],
)
def test_others_are_told_with_what_becomes_of_them(status: dict[str, Any], reason: str, waits: bool) -> None:
    found = source_of(EtcdBackup.model_validate(manifest(**status)))
    assert isinstance(found, Obstacle)
    assert (found.reason, found.waits) == (reason, waits)


@pytest.mark.parametrize("status", [None, {"state": "Failed", "conditions": [FAILED]}, COMPLETE])
def test_an_etcd_that_begins_with_a_backup_is_judged_by_the_same_words(status: dict[str, Any] | None) -> None:
    api = Api()
    judged: RestoreSource | Obstacle = not_there("EtcdBackup", "old")
    if status is not None:
        judged = source_of(EtcdBackup.model_validate(api.put(manifest(**status))))
    observer = RestoreObserver(cast(Kube, api), cast(EtcdClient, SimpleNamespace()))
    found = asyncio.run(observer.backup(etcd_cluster(bootstrap={"from": {"backupRef": {"name": "old"}}})))
    if isinstance(judged, Obstacle):
        assert found == (None, judged)
    else:
        assert found == (request_for(judged, request="bootstrap"), None)
