"""Which safety snapshots allow a key restore in the mode Replace. The simulator covers the other rules."""

from typing import Any

import pytest

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.controllers.keyrestore.plan import plan_key_restore
from etcd_operator.controllers.keyrestore.state import Observation
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.timestamps import timestamp
from support.restores import NOW, SOURCE, cluster

METADATA = {"name": "keys", "namespace": "ns", "uid": "u", "resourceVersion": "1", "creationTimestamp": timestamp(NOW)}


@pytest.mark.parametrize(
    ("snapshot_status", "is_usable"),
    [({}, True), ({"revision": 8}, False), ({"clusterID": "c2"}, False), ({"warning": "Corrupt"}, False)],
)
def test_safety_snapshot_must_have_the_previewed_keys(snapshot_status: dict[str, Any], is_usable: bool) -> None:
    reference = {"clusterRef": {"name": "a"}}
    spec = {"from": {"backupRef": {"name": "old"}}, "keys": {"prefix": "/app"}, "mode": "Replace", "confirm": "id"}
    status = {
        "phase": "Snapshotting",
        "clusterID": "c1",
        "source": as_json(SOURCE),
        "preview": {"id": "id", "revision": 9},
    }
    snapshot = {
        "metadata": METADATA,
        "spec": {**reference, "store": as_json(SOURCE.location.store)},
        "status": {"phase": "Completed", "revision": 9, "clusterID": "c1", **snapshot_status},
    }
    observed = Observation(
        restore=EtcdKeyRestore.model_validate({"metadata": METADATA, "spec": {**reference, **spec}, "status": status}),
        at=NOW,
        cluster=cluster(),
        source=SOURCE,
        snapshot=EtcdBackup.model_validate(snapshot),
    )
    problem = plan_key_restore(observed).problem
    assert problem is not None
    assert (problem.reason != "SnapshotFailed") == is_usable
