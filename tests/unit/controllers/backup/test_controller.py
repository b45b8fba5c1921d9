"""Tests for the backup controller with a fake API server and simulated Jobs."""

import json
from typing import Any

import pytest

from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.helper.protocol import TASK_VARIABLE, UID_VARIABLE
from etcd_operator.core.kube.names import BACKUP_ID, OWNS_STORED_BACKUP, STORED_BACKUP_FINALIZER, Manifest
from etcd_operator.runtime.controller import Key, Result
from support.backups import S3, SAVE_RESULT, raw_backup
from support.fakes.cache import sync_cache
from support.helpers import agent_error, agent_result
from support.restores import manifest as restore
from unit.controllers.backup.world import KEY, World


def test_backup_waits_for_cluster_and_watches_it() -> None:
    world = World()
    world.settle()
    assert world.status["phase"] == "Pending"
    assert list(world.controller.dependents(Key("EtcdCluster", "home", "tenant-a"))) == [KEY]
    world.create_cluster()
    world.settle()
    assert world.jobs() == ["save"]
    assert world.status["phase"] == "Running"
    assert not list(world.controller.dependents(Key("EtcdCluster", "home", "tenant-a")))


def test_finished_backup_stays_ready_after_spec_change() -> None:
    world = World()
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result(SAVE_RESULT))
    world.settle()
    assert world.status["phase"] == "Completed"
    backup = world.objects["EtcdBackup", "home", "nightly"]
    backup["spec"]["deletionPolicy"] = "Delete"
    backup["metadata"]["generation"] = 2
    world.settle()
    ready = world.status["conditions"][2]
    assert (ready["type"], ready["status"], ready["observedGeneration"]) == ("Ready", "True", 2)
    assert (world.status["observedGeneration"], world.status["revision"]) == (2, SAVE_RESULT["revision"])


def test_finished_backup_needs_no_requests() -> None:
    world = World()
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result(SAVE_RESULT))
    world.settle()
    assert world.status["phase"] == "Completed"
    world.restart()
    sync_cache(world.controller._cache, world.objects.values())
    world.reads, world.writes = 0, []
    assert world.reconcile() == Result()
    assert (world.reads, world.writes) == (0, [])


def test_operator_restart_does_not_duplicate_job() -> None:
    world = World()
    world.create_cluster()
    for _ in range(4):
        world.reconcile()
        world.restart()
    assert [write for write in world.writes if write.startswith("create")] == ["create Job nightly-0a1b2c3d-save"]


def test_job_without_termination_message_is_recreated() -> None:
    world = World()
    world.create_cluster()
    world.settle()
    world.finish_job(None)
    world.settle()
    assert world.writes.count("create Job nightly-0a1b2c3d-save") == 2
    assert world.status["phase"] == "Running"


def test_failed_backup_is_not_retried() -> None:
    world = World()
    world.create_cluster()
    world.settle()
    world.finish_job(agent_error("the bucket does not exist"), "Failed")
    world.settle()
    assert world.status["phase"] == "Failed"
    assert "will not be retried: the bucket does not exist." in world.status["message"]
    assert world.jobs() == ["save"]


def test_lost_node_fails_backup_and_deletes_job() -> None:
    world = World()
    world.create_cluster()
    world.settle()
    labels = {"batch.kubernetes.io/job-name": "nightly-0a1b2c3d-save"}
    gone = {"name": "x", "namespace": "home", "labels": labels, "deletionTimestamp": "2026-01-01T00:00:00Z"}
    fields = {"spec": {"nodeName": "worker-2"}, "status": {"phase": "Running"}}
    world.put({"apiVersion": "v1", "kind": "Pod", "metadata": gone, **fields})
    world.settle()
    assert (world.status["phase"], world.jobs()) == ("Failed", [])


@pytest.mark.parametrize("ended", [False, True])
def test_delete_policy_removes_stored_data_first(ended: bool) -> None:
    world = World(deletionPolicy="Delete")
    world.create_cluster()
    world.settle()
    assert world.objects["EtcdBackup", "home", "nightly"]["metadata"]["finalizers"] == [STORED_BACKUP_FINALIZER]
    if ended:
        world.finish_job(agent_result(SAVE_RESULT))
        world.settle()
    world.delete_backup()
    world.settle()
    assert world.jobs() == ["remove"]
    world.finish_job(agent_result({"deleted": True}))
    world.settle()
    assert ("EtcdBackup", "home", "nightly") not in world.objects


def test_unreachable_store_blocks_deletion_until_policy_is_retain() -> None:
    world = World(deletionPolicy="Delete")
    world.settle()
    world.delete_backup()
    world.settle()
    world.finish_job(agent_error("connection refused"), "Failed")
    world.reconcile()
    assert "connection refused. To delete only the EtcdBackup, set spec.deletionPolicy to Retain." in world.events[-1]
    backup = world.objects["EtcdBackup", "home", "nightly"]
    world.put({**backup, "spec": {**backup["spec"], "deletionPolicy": "Retain"}})
    world.reconcile()
    assert ("EtcdBackup", "home", "nightly") not in world.objects


def imported(backup_id: str) -> World:
    world = World(deletionPolicy="Delete")
    world.objects["EtcdBackup", "home", "nightly"]["metadata"]["annotations"] = {BACKUP_ID: backup_id}
    world.settle()
    return world


def job_variable(world: World, name: str) -> str:
    (job,) = [manifest for manifest in world.objects.values() if manifest["kind"] == "Job"]
    variables = job["spec"]["template"]["spec"]["containers"][0]["env"]
    return next(str(variable["value"]) for variable in variables if variable["name"] == name)


def test_imported_backup_completes_without_its_cluster() -> None:
    world = imported("home/nightly/original")
    task = json.loads(job_variable(world, TASK_VARIABLE))
    assert (task["backup_uid"], task["lookup_only"]) == ("original", True)
    world.finish_job(agent_result({**SAVE_RESULT, "backup": "original"}))
    world.settle()
    assert world.status["message"].startswith("Found an existing backup with this name from 2026-12-01 11:59 UTC.")
    assert world.status["url"].endswith("nightly.original.db.zst")


@pytest.mark.parametrize("annotations", [{}, {BACKUP_ID: "home/nightly/original"}], ids=["manifest", "export"])
def test_backup_that_took_no_snapshot_is_restorable_but_not_ready(annotations: dict[str, str]) -> None:
    world = World()
    world.objects["EtcdBackup", "home", "nightly"]["metadata"]["annotations"] = annotations
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result({**SAVE_RESULT, "backup": "original"}))
    world.settle()
    conditions = {entry["type"]: (entry["status"], entry["reason"]) for entry in world.status["conditions"]}
    assert world.status["phase"] == "Completed"
    assert (conditions["Complete"], conditions["Ready"]) == (("True", "Saved"), ("False", "AlreadyStored"))


@pytest.mark.parametrize(
    ("metadata", "must_be_new"),
    [
        ({}, False),
        ({"annotations": {"helm.sh/hook": "pre-upgrade"}}, True),
        ({"annotations": {"argocd.argoproj.io/hook": "PreSync"}}, True),
        ({"labels": {SAFETY_SNAPSHOT_LABEL: "back"}}, True),
    ],
)
def test_hook_and_safety_snapshot_require_a_new_snapshot(metadata: Manifest, must_be_new: bool) -> None:
    world = World()
    world.objects["EtcdBackup", "home", "nightly"]["metadata"].update(metadata)
    world.create_cluster()
    world.settle()
    assert json.loads(job_variable(world, TASK_VARIABLE))["must_be_new"] == must_be_new


def test_retain_wins_over_a_cached_delete_policy() -> None:
    world = World(deletionPolicy="Delete")
    world.settle()
    world.delete_backup()
    sync_cache(world.controller._cache, json.loads(json.dumps(list(world.objects.values()))))
    world.objects["EtcdBackup", "home", "nightly"]["spec"]["deletionPolicy"] = "Retain"
    world.settle()
    assert ("EtcdBackup", "home", "nightly") not in world.objects
    assert world.jobs() == []


def test_retain_stops_a_removal_that_has_begun() -> None:
    """The garbage collector would leave the Job running after `kubectl delete --cascade=orphan`."""
    world = World(deletionPolicy="Delete")
    world.settle()
    world.delete_backup()
    world.settle()
    world.objects["EtcdBackup", "home", "nightly"]["spec"]["deletionPolicy"] = "Retain"
    world.settle()
    assert "delete Job nightly-0a1b2c3d-remove" in world.writes


@pytest.mark.parametrize(
    "source", [{"backupRef": {"name": "nightly"}}, {"store": S3, "name": "nightly"}], ids=["ref", "store"]
)
def test_stored_data_is_not_deleted_while_a_restore_uses_it(source: Manifest) -> None:
    world = World(deletionPolicy="Delete")
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result(SAVE_RESULT))
    world.settle()
    user = {**restore(**{"from": source}), "metadata": {"name": "back", "namespace": "home"}}
    world.put(user)
    world.delete_backup()
    world.settle()
    assert "remove" not in world.jobs()
    assert "EtcdRestore back uses it" in world.status["message"]
    world.put({**user, "status": {"phase": "Completed"}})
    world.settle()
    assert world.jobs() == ["remove"]


@pytest.mark.parametrize("consent", [{}, {OWNS_STORED_BACKUP: "uid-before-the-export"}])
def test_recreated_backup_keeps_the_stored_data(consent: dict[str, str]) -> None:
    world = imported("home/nightly/original")
    world.finish_job(agent_result({**SAVE_RESULT, "backup": "original"}))
    world.settle()
    world.objects["EtcdBackup", "home", "nightly"]["metadata"]["annotations"].update(consent)
    world.delete_backup()
    world.settle()
    assert "remove" not in world.jobs()
    assert ("EtcdBackup", "home", "nightly") not in world.objects
    assert world.events[-1].startswith("StoredBackupKept")


def test_recreated_backup_deletes_the_stored_data_with_consent() -> None:
    world = World(deletionPolicy="Delete")
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result({**SAVE_RESULT, "backup": "original"}))
    world.settle()
    metadata = world.objects["EtcdBackup", "home", "nightly"]["metadata"]
    assert f"{OWNS_STORED_BACKUP}={metadata['uid']}" in world.status["message"]
    metadata["annotations"][OWNS_STORED_BACKUP] = metadata["uid"]
    world.delete_backup()
    world.settle()
    assert job_variable(world, UID_VARIABLE) == "original"


@pytest.mark.parametrize("backup_id", ["other/nightly/original", "home/other/original"])
def test_copy_does_not_delete_the_data_of_the_original(backup_id: str) -> None:
    world = imported(backup_id)
    world.delete_backup()
    world.settle()
    assert job_variable(world, UID_VARIABLE) == raw_backup()["metadata"]["uid"]


def test_unreadable_backup_id_blocks_saving_and_deleting() -> None:
    world = imported("v2:original")
    world.create_cluster()
    world.settle()
    assert (world.status["conditions"][0]["reason"], world.jobs()) == ("RecordUnreadable", [])
    world.delete_backup()
    world.settle()
    assert world.jobs() == []


@pytest.mark.parametrize("purpose", ["save", "remove"])
def test_jobs_can_pull_the_operator_image(purpose: str) -> None:
    world = World(deletionPolicy="Delete")
    world.create_cluster()
    world.settle()
    if purpose == "remove":
        world.delete_backup()
        world.settle()
    assert world.jobs() == [purpose]
    (job,) = [item for item in world.objects.values() if item["kind"] == "Job"]
    assert job["spec"]["template"]["spec"]["imagePullSecrets"] == [{"name": "operator-registry"}]


def test_rejected_job_keeps_the_backup_pending() -> None:
    world = World()
    world.rejected_kinds["Job"] = "exceeded quota"
    world.create_cluster()
    world.reconcile()
    assert (world.status["phase"], world.status["conditions"][0]["reason"]) == ("Pending", "JobRejected")


def test_backup_does_not_end_before_its_id_is_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    async def forbid(*_: Any, **__: Any) -> None:
        raise Forbidden(status=403, reason="Forbidden", message="denied by a policy")

    world = World()
    world.create_cluster()
    world.settle()
    world.finish_job(agent_result(SAVE_RESULT))
    monkeypatch.setattr(world, "patch", forbid)
    assert [world.reconcile().requeue_after for _ in range(3)] == pytest.approx([2, 4, 8])
    assert world.status["phase"] == "Running"
    assert world.events[-1].startswith("RequestRejected: Cannot patch EtcdBackup nightly: denied by a policy.")
