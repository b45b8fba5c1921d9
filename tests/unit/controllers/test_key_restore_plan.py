"""The refusals that keep an EtcdKeyRestore from writing keys."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.controllers.keyrestore.plan import plan_key_restore
from etcd_operator.controllers.keyrestore.state import Observation
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.kube.annotations import annotation_warnings
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import CONTROLLERS_STOPPED, Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem
from support.helpers import agent_error, agent_result
from support.merge_patch import merged
from support.restores import NOW, SOURCE, cluster, store_run

METADATA = {"name": "keys", "namespace": "ns", "uid": "u", "resourceVersion": "1", "creationTimestamp": timestamp(NOW)}


DELETED = {"deletionTimestamp": timestamp(NOW)}
LATE = NOW + timedelta(hours=1)


def observe(phase: str | None = "Restoring", **changes: Any) -> Observation:
    """Build a confirmed restore. `spec`, `status`, `cluster` and `snapshot` are patches, and None removes an object."""
    reference = {"clusterRef": {"name": "a"}}
    spec = {"from": {"backupRef": {"name": "old"}}, "keys": {"prefix": "/app"}, "mode": "Replace", "confirm": "id"}
    status = {"phase": phase, "clusterID": "c1", "source": as_json(SOURCE), "preview": {"id": "id", "revision": 9}}
    restore = {
        "metadata": METADATA | changes.pop("metadata", {}),
        "spec": reference | spec | changes.pop("spec", {}),
        "status": status | changes.pop("status", {}),
    }
    snapshot = {
        "metadata": METADATA,
        "spec": {**reference, "store": as_json(SOURCE.location.store)},
        "status": {"phase": "Completed", "revision": 9, "clusterID": "c1"},
    }
    snapshot = merged(snapshot, changes.pop("snapshot", {}))
    target = merged(as_json(cluster()), {"status": {"endpoints": {"client": "https://a:2379"}}})
    target = merged(target, changes.pop("cluster", {}))
    observed = Observation(
        restore=EtcdKeyRestore.model_validate(restore),
        at=NOW,
        cluster=ProtectedEtcd.of(EtcdCluster.model_validate(target)) if target else None,
        source=SOURCE,
        snapshot=EtcdBackup.model_validate(snapshot) if snapshot else None,
        run=replace(store_run(), pod=None),
    )
    return replace(observed, **changes)


def outcome(observed: Observation) -> tuple[str, str]:
    plan = plan_key_restore(observed)
    assert plan.problem is not None
    return plan.phase, plan.problem.reason


def actions(observed: Observation) -> list[str]:
    return [step.action() for step in plan_key_restore(observed).steps]


@pytest.mark.parametrize(
    ("snapshot_status", "is_usable"),
    [({}, True), ({"revision": 8}, False), ({"clusterID": "c2"}, False), ({"warning": "Corrupt"}, False)],
)
def test_safety_snapshot_must_have_the_previewed_keys(snapshot_status: dict[str, Any], is_usable: bool) -> None:
    _, reason = outcome(observe("Snapshotting", snapshot={"status": snapshot_status}))
    assert reason == ("Restoring" if is_usable else "SnapshotFailed")


@pytest.mark.parametrize(
    ("changes", "phase", "reason"),
    [
        ({"cluster": None}, "Failed", "ClusterNotFound"),
        ({"phase": None, "cluster": {"status": {"bootstrap": None}}}, "Failed", "ClusterNotReady"),
        ({"cluster": {"status": {"bootstrap": {"clusterID": "c2"}}}}, "Failed", "Superseded"),
        ({"cluster": {"spec": {"paused": True}}}, "Failed", "ClusterInactive"),
        ({"cluster": {"spec": {"hibernation": {"enabled": True}}}}, "Failed", "ClusterInactive"),
        ({"cluster": {"status": {"phase": "Hibernated", "conditions": []}}}, "Failed", "ClusterInactive"),
        ({"cluster": {"status": {"phase": "Restoring"}}}, "Restoring", "ClusterNotReady"),
        ({"cluster": {"status": {"phase": "Recovering"}}}, "Restoring", "ClusterNotReady"),
        ({"cluster": {"status": {"endpoints": {"client": None}}}}, "Restoring", "ClusterNotReady"),
        ({"at": LATE}, "Failed", "Expired"),
        ({"source": Problem(reason="BackupAmbiguous", message="")}, "Failed", "BackupAmbiguous"),
        ({"source": Problem(reason="WaitingForBackup", message="")}, "Pending", "WaitingForBackup"),
        ({"source": SOURCE.model_copy(update={"recipients": ("age1",)})}, "Restoring", "IdentityInvalid"),
        ({"phase": "Pending", "status": {"preview": None}}, "Previewing", "Previewing"),
        ({"phase": "Previewing", "spec": {"confirm": "another"}}, "AwaitingConfirmation", "AwaitingConfirmation"),
        ({"spec": {"confirm": None}}, "Failed", "Canceled"),
        ({"snapshot": None}, "Failed", "SnapshotFailed"),
        ({"snapshot": {"metadata": DELETED}}, "Failed", "SnapshotFailed"),
        ({"snapshot": {"status": {"phase": "Failed"}}}, "Failed", "SnapshotFailed"),
        ({"snapshot": {"status": {"phase": "Running"}}}, "Snapshotting", "Snapshotting"),
        ({"phase": "Snapshotting"}, "Restoring", "Restoring"),  # The phase is recorded before a key is written.
    ],
)
def test_no_pod_writes_keys_unless_it_is_safe(changes: dict[str, Any], phase: str, reason: str) -> None:
    assert "create Pod store" in actions(observe())
    assert actions(observe(**changes)) == []
    assert outcome(observe(**changes)) == (phase, reason)


def resumed(seconds_ago: int) -> Manifest:
    """Return the patch for a cluster whose resume the operator saw at this time."""
    internal = {"activeSince": timestamp(NOW - timedelta(seconds=seconds_ago))}
    return {"metadata": {"generation": 3}, "status": {"observedGeneration": 3, "internal": internal}}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, "ClusterInactive"),
        ({"cluster": resumed(61) | {"metadata": {"generation": 5}}}, "ClusterInactive"),
        ({"cluster": resumed(61) | {"metadata": {"generation": 4}}}, "Restoring"),
        ({"cluster": resumed(60)}, "ClusterInactive"),
        ({"cluster": resumed(61)}, "Restoring"),
        ({"status": {"observedGeneration": 2}}, "Restoring"),
        ({"phase": "Snapshotting"}, "Restoring"),
        ({"spec": {"confirm": "typo"}}, "AwaitingConfirmation"),
    ],
    ids=["resumed later", "pause not seen", "one edit", "same second", "resumed earlier", "seen", "started", "typo"],
)
def test_confirmation_from_an_unseen_pause_writes_no_keys(changes: dict[str, Any], reason: str) -> None:
    manager = {"time": timestamp(NOW - timedelta(seconds=60)), "fieldsV1": {"f:spec": {"f:confirm": {}}}}
    unseen = {
        "phase": "AwaitingConfirmation",
        "metadata": {"managedFields": [manager], "generation": 2},
        "status": {"observedGeneration": 1},
        "cluster": resumed(1),
    }
    assert outcome(observe(**unseen | changes))[1] == reason


def test_replacing_keys_begins_with_a_safety_snapshot() -> None:
    assert outcome(observe("AwaitingConfirmation", snapshot=None, spec={"mode": "Missing"}))[0] == "Restoring"
    assert actions(observe("AwaitingConfirmation", snapshot=None)) == ["create EtcdBackup keys-old-keys-u"]


@pytest.mark.parametrize(
    "changes", [{"phase": "Previewing"}, {"run": store_run(None, **DELETED)}, {"run": store_run(agent_error(""))}]
)
def test_only_a_pod_that_is_writing_outlasts_the_timeout(changes: dict[str, Any]) -> None:
    writing: dict[str, Any] = {"at": LATE, "run": store_run()}
    assert outcome(observe(**writing)) == ("Restoring", "Restoring")
    assert outcome(observe(**writing | changes)) == ("Failed", "Expired")


@pytest.mark.parametrize(
    ("report", "phase"),
    [
        (agent_result({"result": {"keys": 1}}), "Completed"),
        (agent_result({"result": {"keys": 1}, "refusal": "A client is writing."}), "Failed"),
        (agent_result({"result": {"keys": 1, "deleted": ["configmap/a"]}}), "Failed"),
        (agent_result({}), "Failed"),
        (agent_error("", retryable=False), "Failed"),
        (agent_error("", retryable=False, code="DecryptionKeyMissing"), "Restoring"),
    ],
)
def test_key_restore_completes_only_with_a_result(report: Manifest, phase: str) -> None:
    assert outcome(observe(run=store_run(report)))[0] == phase


@pytest.mark.parametrize(("phase", "is_warned"), [("Snapshotting", False), ("Restoring", True)])
def test_failure_warns_about_partly_replaced_keys(phase: str, is_warned: bool) -> None:
    problem = plan_key_restore(observe(phase, at=LATE)).problem
    assert ("Keep the clients of the prefix stopped" in str(problem)) == is_warned


@pytest.mark.parametrize("kind", ["EtcdCluster", "UnmanagedEtcd"])
@pytest.mark.parametrize(
    ("prefix", "controllers", "is_warned"),
    [("/registry", "Elected", False), ("/registry", "Unelected", True), ("/registry", None, True), (None, None, False)],
)
def test_undelete_advises_a_restart_only_without_a_lease(
    kind: str, prefix: str | None, controllers: str | None, is_warned: bool
) -> None:
    spec = {"clusterRef": {"kind": kind, "name": "a"}, "mode": "Missing"}
    preview = {"id": "id", "revision": 9, "apiServerPrefix": prefix, "controllers": controllers}
    warning = plan_key_restore(observe(spec=spec, status={"preview": preview})).warning or ""
    assert ("Stop kube-controller-manager" in warning) == is_warned


@pytest.mark.parametrize(
    ("kind", "mode"), [("EtcdCluster", "Missing"), ("EtcdCluster", "Replace"), ("UnmanagedEtcd", "Missing")]
)
@pytest.mark.parametrize(
    ("controllers", "stopped", "may_write"),
    [
        ("Elected", "", True),
        ("Unelected", "", False),
        (None, "", False),
        ("Unelected", "earlier", False),
        ("Unelected", "id", True),
    ],
)
def test_controllers_without_a_lease_need_a_second_confirmation(
    kind: str, mode: str, controllers: str | None, stopped: str, may_write: bool
) -> None:
    observed = observe(
        "AwaitingConfirmation",
        metadata={"annotations": {CONTROLLERS_STOPPED: stopped} if stopped else {}},
        spec={"clusterRef": {"kind": kind, "name": "a"}, "mode": mode},
        status={"preview": {"id": "id", "revision": 9, "apiServerPrefix": "/registry", "controllers": controllers}},
    )
    plan = plan_key_restore(observed)
    assert plan.problem is not None
    assert (plan.phase, plan.problem.transient) == ("Restoring" if may_write else "AwaitingConfirmation", may_write)
    command = f"kubectl annotate etcdkeyrestore keys -n ns --overwrite {CONTROLLERS_STOPPED}=id"
    assert (command in plan.problem.message) != may_write


@pytest.mark.parametrize(
    ("kind", "is_ignored"), [("EtcdKeyRestore", False), ("EtcdCluster", False), ("EtcdBackup", True)]
)
def test_confirmation_is_not_reported_as_a_misplaced_annotation(kind: str, is_ignored: bool) -> None:
    resource = KubeObject({"metadata": {"annotations": {CONTROLLERS_STOPPED: "id"}}})
    assert bool(annotation_warnings(kind, resource)) == is_ignored


def test_failure_names_the_objects_that_were_deleted_again() -> None:
    report = agent_result({"result": {"keys": 1, "deleted": ["configmap/a"]}})
    plan = plan_key_restore(observe(spec={"mode": "Missing"}, run=store_run(report)))
    assert plan.problem is not None
    assert plan.result is not None
    assert (plan.problem.reason, plan.result.deleted) == ("DeletedAgain", ("configmap/a",))
    assert "configmap/a" in plan.problem.message


def test_undelete_is_refused_while_k3s_runs_its_controllers() -> None:
    preview = {"id": "id", "revision": 9, "apiServerPrefix": "/registry", "controllers": "Embedded"}
    plan = plan_key_restore(observe("Previewing", run=store_run(agent_result({"preview": preview}))))
    assert plan.phase == "Failed"
    assert "--disable-controller-manager" in str(plan.problem)
