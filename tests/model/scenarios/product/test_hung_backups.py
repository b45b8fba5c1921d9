"""A backup that hangs releases what it holds, and says why."""

import pytest

from etcd_operator.core.helper.progress import NoProgress, ProgressReport
from model.simulator.product.simulation import Simulation

BACKUP = "EtcdBackup"
HALF_SAVED = ProgressReport(phase="Saving", done=5, total=10)


@pytest.fixture(autouse=True)
def hanging_jobs(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.jobs.hang = True


def message(world: Simulation) -> str:
    return str(world.status(BACKUP, "a-1")["message"])


def failed_pods(world: Simulation) -> int:
    return sum(job.get("status", {}).get("failed", 0) for job in world.store.all("Job"))


@pytest.mark.parametrize("response", [NoProgress.SILENT, HALF_SAVED])
def test_hung_attempt_is_stopped_and_retried(world: Simulation, response: ProgressReport | NoProgress) -> None:
    world.jobs.hang_response = response
    world.user.back_up("a-1")
    world.run(11, seconds=10)
    assert failed_pods(world) == 0
    world.run(6, seconds=10)
    assert failed_pods(world) == 1
    assert any(event.startswith("Warning Retrying: The pod made no progress") for event in world.operator.events)
    world.operator.restart()
    world.run(2)
    assert "The last attempt failed: The pod made no progress for 2 minutes" in message(world)
    world.faults.end_all()
    world.run_until(lambda: world.is_ready(BACKUP, "a-1"))


def test_backup_fails_if_every_attempt_hangs(world: Simulation) -> None:
    world.user.back_up("a-1")
    world.run(45, seconds=30)
    assert world.phase(BACKUP, "a-1") == "Failed"
    assert "made no progress" in message(world)


def test_slow_upload_is_not_stopped(world: Simulation) -> None:
    world.user.back_up("a-1")
    for done in range(10):
        world.jobs.hang_response = ProgressReport(phase="Saving", done=done, total=10)
        world.run(2, seconds=50)
    assert failed_pods(world) == 0


def test_unreachable_pod_is_reported_but_not_stopped(world: Simulation) -> None:
    world.jobs.hang_response = NoProgress.UNKNOWN
    world.user.back_up("a-1")
    world.run(15, seconds=60)
    assert failed_pods(world) == 0
    assert "cannot read its progress on port 8082" in message(world)


def test_hung_deletion_is_reported_and_retried(world: Simulation) -> None:
    world.jobs.hang = False
    world.user.back_up("a-1", deletionPolicy="Delete")
    world.run_until(lambda: world.is_ready(BACKUP, "a-1"))
    world.jobs.hang = True
    world.user.delete(BACKUP, "a-1")
    world.run(15, seconds=60)
    assert "no progress for 10 minutes while deleting the stored backup" in message(world)
    world.faults.end_all()
    world.run_until(lambda: world.store.get(BACKUP, "a-1") is None)


def test_replace_cancels_every_hung_backup(world: Simulation) -> None:
    world.jobs.hang_response = NoProgress.UNKNOWN
    world.user.schedule("a", keep_last=3)
    world.user.edit("EtcdBackupSchedule", "a-auto", concurrencyPolicy="Replace")
    world.wait_for_scheduled_backups(4)
    assert sum("BackupReplaced" in event for event in world.operator.events) == 1
    world.jobs.hang_response = HALF_SAVED
    world.run(8, seconds=30)
    assert sum("BackupReplaced" in event for event in world.operator.events) >= 2
