"""Schedules test their stores and respect locks, and a restore needs nothing but the store."""

from datetime import timedelta

import pytest

from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE

SCHEDULE = ("EtcdBackupSchedule", "a-auto")
LATEST = {"store": STORE}


@pytest.fixture(autouse=True)
def cluster(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.fill("a", 100)


def store_objects(world: Simulation) -> list[Manifest]:
    return [raw for kind in ("Pod", "NetworkPolicy") for raw in world.store.all(kind, {PURPOSE_LABEL: Purpose.STORE})]


def back_up(world: Simulation, name: str) -> None:
    world.user.back_up(name)
    world.run_until(lambda: world.is_ready("EtcdBackup", name))
    world.run(4)


def test_new_schedule_reports_a_bad_store_before_its_first_run(world: Simulation) -> None:
    world.bucket.set_state("read-only")
    world.user.schedule("a", 2)
    world.run(1)
    assert not world.is_ready(*SCHEDULE)
    world.run(3)
    assert world.phase(*SCHEDULE) == "Degraded"
    assert "The store denied access" in world.status(*SCHEDULE)["message"]
    world.bucket.set_state("up")
    world.run(4)
    assert world.is_ready(*SCHEDULE)
    assert (store_objects(world), world.store.all("EtcdBackup")) == ([], [])


def test_store_is_tested_again_only_after_a_change(world: Simulation) -> None:
    world.user.schedule("a", 2)
    world.run(5)
    world.bucket.set_state("unreachable")
    world.operator.restart()
    world.user.edit(*SCHEDULE, retention={"keepLast": 3})
    world.run(5)
    assert world.is_ready(*SCHEDULE)
    world.user.edit(*SCHEDULE, store={"s3": {"proxyURL": "http://typo:3128"}})
    world.run(5)
    assert world.phase(*SCHEDULE) == "Degraded"
    world.user.edit(*SCHEDULE, store={"s3": {"proxyURL": None}})
    world.run(3)
    assert world.is_ready(*SCHEDULE)
    assert store_objects(world) == []


def test_hibernation_ends_the_store_test_until_the_cluster_resumes(world: Simulation) -> None:
    world.bucket.set_state("unreachable")
    world.user.schedule("a", 2)
    world.run(5)
    world.user.edit("EtcdCluster", "a", hibernation={"enabled": True})
    world.settle()
    assert store_objects(world) == []
    world.user.edit("EtcdCluster", "a", hibernation={"enabled": False})
    world.settle()
    assert "has not passed its test" in world.status(*SCHEDULE)["message"]


def test_hanging_store_test_does_not_delay_a_backup(world: Simulation) -> None:
    world.jobs.hang = True
    world.user.schedule("a", 2)
    world.run(2)
    world.step(1800)
    world.run(2, seconds=60)
    assert len(world.store.all("EtcdBackup")) == 1


def test_hanging_store_test_names_its_pod(world: Simulation) -> None:
    world.jobs.hang = True
    world.user.schedule("a", 2)
    world.run(4, seconds=60)
    assert world.status(*SCHEDULE)["message"] == "Testing the store."
    world.run(3, seconds=60)
    (pod,) = world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    assert world.phase(*SCHEDULE) == "Degraded"
    assert f"kubectl logs {pod['metadata']['name']}" in world.status(*SCHEDULE)["message"]
    world.jobs.hang = False
    world.run(4)
    assert world.is_ready(*SCHEDULE)


def test_retention_reports_locked_backups_and_deletes_them_afterward(world: Simulation) -> None:
    world.bucket.lock_period = timedelta(hours=6)
    world.user.schedule("a", 1)
    world.run(1)
    world.wait_for_scheduled_backups(3)
    assert world.is_ready(*SCHEDULE)
    assert "Object Lock keeps 2 expired backups" in world.status(*SCHEDULE)["message"]
    assert not any(raw["metadata"].get("deletionTimestamp") for raw in world.store.all("EtcdBackup"))
    world.user.edit(*SCHEDULE, suspend=True)
    world.run(2)
    world.step(7 * 3600)
    world.settle()
    assert len(world.bucket.backups) == len(world.store.all("EtcdBackup")) == 1


def test_deletion_of_a_locked_backup_names_the_lock(world: Simulation) -> None:
    world.bucket.lock_period = timedelta(hours=1)
    world.user.back_up("a-1", deletionPolicy="Delete")
    world.run_until(lambda: world.is_ready("EtcdBackup", "a-1"))
    world.user.delete("EtcdBackup", "a-1")
    world.run(8, seconds=2)
    assert "Object Lock protects a-1.json until" in world.status("EtcdBackup", "a-1")["message"]
    world.step(3600)
    world.run(10, seconds=2)
    assert not world.bucket.backups


def test_latest_backup_is_restored_without_any_object(world: Simulation) -> None:
    for name in ("a-old", "a-new"):
        world.user.fill("a", 1)
        back_up(world, name)
        world.user.delete("EtcdBackup", name)
    world.user.delete("EtcdCluster", "a")
    world.settle()
    world.user.delete_data("a")
    world.settle()
    world.user.rebuild("a", LATEST)
    world.settle()
    assert (world.keys("a"), store_objects(world)) == (world.bucket.backups["a-new"].keys, [])


def test_latest_backup_of_another_cluster_does_not_replace_the_data(world: Simulation) -> None:
    world.user.create_neighbor("a", members=1)
    world.settle()
    back_up(world, "e-1")
    world.user.restore("a-back", LATEST)
    world.settle()
    assert world.phase("EtcdRestore", "a-back") == "Failed"
    assert "e-1 is from ns/e" in world.status("EtcdRestore", "a-back")["message"]


def test_schedule_is_ready_only_while_its_cluster_exists(world: Simulation) -> None:
    world.user.schedule("e", 2)
    world.run(5)
    assert world.phase("EtcdBackupSchedule", "e-auto") == "Degraded"
    world.user.create_neighbor("a", members=1)
    world.settle()
    assert world.is_ready("EtcdBackupSchedule", "e-auto")


def test_safety_snapshot_is_not_the_latest_backup(world: Simulation) -> None:
    back_up(world, "a-1")
    for name in ("a-first", "a-second"):
        world.user.restore(name, LATEST)
        world.run_until(lambda: world.is_ready("EtcdRestore", name))  # noqa: B023
        assert world.status("EtcdRestore", name)["backup"] == "a-1"


def test_backup_of_a_recreated_empty_cluster_is_not_selected(world: Simulation) -> None:
    back_up(world, "a-real")
    world.user.delete("EtcdCluster", "a")
    world.settle()
    world.user.delete_data("a")
    world.settle()
    world.user.create_cluster("a")
    world.settle()
    back_up(world, "a-empty")
    world.user.restore("a-back", LATEST)
    world.settle()
    status = world.status("EtcdRestore", "a-back")
    assert (status["phase"], status["backup"], store_objects(world)) == ("Completed", "a-real", [])


def test_search_names_the_store_error_and_expires(world: Simulation) -> None:
    back_up(world, "a-1")
    world.bucket.set_state("unreachable")
    world.user.restore("a-back", LATEST)
    world.run(5)
    assert "The request to the store timed out" in world.status("EtcdRestore", "a-back")["message"]
    world.step(1800)
    world.bucket.set_state("up")
    world.settle()
    assert (world.phase("EtcdRestore", "a-back"), store_objects(world)) == ("Failed", [])
