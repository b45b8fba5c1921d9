"""Backup Jobs whose pods are rejected, cannot start, or have an injected sidecar."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.controllers.schedule.plan.backups import parse_backup_record
from etcd_operator.controllers.schedule.status import build_status
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.timetable import Timetable
from support.backups import SAVE_RESULT
from support.helpers import agent_error, agent_result, status_with_sidecar
from support.merge_patch import merged
from support.schedules import schedule_observation
from unit.controllers.backup.world import World

QUOTA_ERROR = 'Error creating: pods "x" is forbidden: failed quota: compute: must specify limits.cpu'
LONG_AGO = "2020-01-01T00:00:00Z"


def started(**spec: Any) -> World:
    world = World(**spec)
    world.now = LONG_AGO
    world.create_cluster()
    world.settle()
    return world


def only(world: World, kind: str) -> Manifest:
    (manifest,) = [item for item in world.objects.values() if item["kind"] == kind]
    return manifest


def change(world: World, kind: str, patch: Manifest) -> None:
    world.put(merged(only(world, kind), patch))
    world.settle()


def warn(world: World, reason: str, message: str) -> None:
    world.put({"kind": "Event", "metadata": {"name": "e", "namespace": "home"}, "reason": reason, "message": message})
    world.settle()


def create_pod(world: World, report: Manifest | None = None, *, status: Manifest | None = None) -> None:
    """Create the Job's pod. By default, it has a running sidecar."""
    job = only(world, "Job")
    template = job["spec"]["template"]
    metadata = {"name": "p", "namespace": "home", "labels": {"batch.kubernetes.io/job-name": job["metadata"]["name"]}}
    status = status or status_with_sidecar(template, report)
    world.put(merged(template, {"kind": "Pod", "metadata": metadata, "status": status}))
    world.settle()


def schedule_message(world: World) -> str:
    observed = schedule_observation(parse_backup_record(only(world, "EtcdBackup")))
    conditions = build_status(observed, Timetable("*/30 * * * *", "UTC"), None).conditions
    return next(condition.message for condition in conditions if condition.type == "Degraded")


def test_rejected_pod_is_reported_on_the_backup_and_its_schedule() -> None:
    world = started()
    warn(world, "FailedCreate", QUOTA_ERROR)
    assert (world.status["phase"], world.status["conditions"][0]["reason"]) == ("Pending", "PodRejected")
    assert QUOTA_ERROR in world.status["message"]
    assert QUOTA_ERROR in schedule_message(world)
    assert world.reconcile().requeue_after == 5.0


def test_advice_for_a_rejected_pod_covers_restores_and_names_no_refused_field() -> None:
    world = started()
    warn(world, "FailedCreate", "a startup probe is required")
    advice = world.status["message"].partition("is required")[2]
    assert "for all pods with the label externaletcd.io/purpose" in advice
    assert "If it asks for resources, labels or annotations, set them in spec.helpers" in advice


def test_backup_that_may_have_written_data_is_not_pending() -> None:
    world = started()
    change(world, "Job", {"status": {"failed": 1}})
    warn(world, "FailedCreate", QUOTA_ERROR)
    assert world.status["phase"] == "Running"
    assert QUOTA_ERROR in schedule_message(world)


@pytest.mark.parametrize(
    "status",
    [
        {"conditions": [{"type": "PodScheduled", "status": "False", "message": "the cause"}]},
        {"containerStatuses": [{"name": "backup", "state": {"waiting": {"reason": "E", "message": "the cause"}}}]},
        {"initContainerStatuses": [{"name": "mesh", "state": {"waiting": {"reason": "E", "message": "the cause"}}}]},
    ],
)
def test_pod_that_cannot_start_is_reported(status: Manifest) -> None:
    world = started()
    create_pod(world, status={"phase": "Pending", **status})
    assert world.status["phase"] == "Pending"
    assert "the cause" in schedule_message(world)


def test_slow_attachment_is_progress() -> None:
    world = started()
    world.now = (datetime.now(UTC) - timedelta(seconds=70)).isoformat()
    create_pod(world, status={"phase": "Pending"})
    warn(world, "FailedAttachVolume", "Multi-Attach error")
    assert world.status["phase"] == "Running"
    assert "retrying (FailedAttachVolume): Multi-Attach error" in world.status["message"]
    assert "Multi-Attach" not in schedule_message(world)


def test_mount_failure_is_reported_from_events() -> None:
    world = started()
    create_pod(world, status={"phase": "Pending"})
    warn(world, "FailedAttachVolume", "Multi-Attach error")
    assert world.status["message"] == "The pod cannot start (FailedAttachVolume): Multi-Attach error."


@pytest.mark.parametrize("kind", ["EtcdCluster", "EtcdBackup"])
def test_changed_settings_replace_a_waiting_job(kind: str) -> None:
    world = started()
    resources = {"resources": {"limits": {"cpu": "100m"}}}
    change(world, kind, {"spec": {"helpers": resources}})
    assert only(world, "Job")["spec"]["template"]["spec"]["containers"][0]["resources"] == resources["resources"]


def test_changed_settings_do_not_interrupt_a_running_attempt() -> None:
    world = started()
    running = [{"name": "backup", "state": {"running": {}}}]
    create_pod(world, status={"phase": "Running", "containerStatuses": running})
    change(world, "EtcdBackup", {"spec": {"helpers": {"resources": {"limits": {"cpu": "100m"}}}}})
    assert not [write for write in world.writes if write.startswith("delete")]


def test_unusable_template_blocks_the_backup() -> None:
    world = started(helpers={"podTemplate": {"spec": {"restartPolicy": "Always"}}})
    assert (world.status["conditions"][0]["reason"], world.jobs()) == ("InvalidSpec", [])


@pytest.mark.parametrize("verify", ["Checksum", "Restore"])
def test_backup_completes_and_stops_a_running_sidecar(verify: str) -> None:
    world = started(verify=verify)
    create_pod(world, agent_result({**SAVE_RESULT, "verified": verify}))
    assert (world.status["phase"], world.status["verified"], world.jobs()) == ("Completed", verify, [])


def test_failed_attempt_with_a_running_sidecar_is_ended_once() -> None:
    world = started()
    create_pod(world, agent_error("the bucket does not exist"))
    assert "the bucket does not exist" in world.status["message"]
    assert only(world, "Pod")["spec"]["activeDeadlineSeconds"] == 1
    assert world.writes.count("patch Pod p") == 1


def test_deletion_completes_while_a_sidecar_runs() -> None:
    world = started(deletionPolicy="Delete")
    world.delete_backup()
    world.settle()
    create_pod(world, agent_result({"deleted": True}))
    assert ("EtcdBackup", "home", "nightly") not in world.objects


def test_rejected_deletion_is_reported_until_the_pod_exists() -> None:
    world = started(deletionPolicy="Delete")
    world.delete_backup()
    warn(world, "FailedCreate", QUOTA_ERROR)
    assert world.status["conditions"][-1]["type"] == "DeletionBlocked"
    assert QUOTA_ERROR in schedule_message(world)
    create_pod(world, status={"phase": "Running", "containerStatuses": [{"name": "backup", "state": {"running": {}}}]})
    assert world.status["message"] == "Deleting the stored backup."


def test_deletion_keeps_the_settings_of_a_deleted_cluster() -> None:
    world = World(deletionPolicy="Delete")
    world.create_cluster()
    template = {"userIDs": "Platform", "metadata": {"labels": {"team": "a"}}}
    change(world, "EtcdCluster", {"spec": {"podTemplate": template}})
    del world.objects["EtcdCluster", "home", "tenant-a"]
    world.delete_backup()
    world.settle()
    assert world.jobs() == ["remove"]
    pod = only(world, "Job")["spec"]["template"]
    assert pod["metadata"]["labels"]["team"] == "a"
    assert "runAsUser" not in pod["spec"]["securityContext"]
