"""Bootstrapping a new cluster from a backup."""

import pytest

from model.scenarios.builders_restore import (
    assert_restore_result,
    cluster_with_backup,
    directories,
    run_with_faults,
    spec,
    writes_in_backup,
)
from model.simulator.operator import KEY, Fault
from model.simulator.world import World


def from_backup(name: str) -> dict[str, object]:
    return {"from": {"store": {"s3": {"bucket": "b"}}, "name": name}}


@pytest.mark.parametrize("fault", ["crash after", "fail before"])
def test_bootstrap_succeeds_after_backup_name_is_corrected(fault: Fault) -> None:
    world = cluster_with_backup()
    backups = world.kubernetes.backups.by_name
    old = writes_in_backup(world)
    world.close()
    world = World()
    world.kubernetes.backups.by_name = backups
    world.apply(spec(bootstrap=from_backup("typo")))
    for _ in range(20):
        world.reconcile()
        world.tick()
    assert world.restore["phase"] == "Failed"
    assert not world.cluster_id
    assert not world.etcd.processes
    world.apply(spec(bootstrap=from_backup("old")))
    run_with_faults(world, fault, 1, rounds=30)
    world.settle()
    assert_restore_result(world, "Completed", has=old)
    assert directories(world) == [1, 1, 1]
    world.close()


def test_bootstrap_retries_until_backup_is_in_the_store() -> None:
    other = cluster_with_backup()
    backup, old = other.kubernetes.backups.by_name["old"], writes_in_backup(other)
    other.close()
    world = World()
    world.apply(spec(bootstrap=from_backup("old")))
    for _ in range(20):
        world.reconcile()
        world.tick()
    assert world.restore["phase"] == "Failed"
    world.kubernetes.backups.by_name["old"] = backup
    world.tick(5 * 60)
    world.settle()
    assert_restore_result(world, "Completed", has=old)
    world.close()


def condition(world: World, type_: str) -> tuple[str, str]:
    assert world.cluster is not None
    match = next(entry for entry in world.cluster["status"]["conditions"] if entry["type"] == type_)
    return match["status"], match["reason"]


def test_bootstrap_waits_for_referenced_backup_to_complete() -> None:
    world = cluster_with_backup()
    backups, old = world.kubernetes.backups.by_name, writes_in_backup(world)
    world.close()
    world = World()
    world.kubernetes.backups.by_name = backups
    world.apply(spec(bootstrap={"from": {"backupRef": {"name": "old"}}}))
    stages: list[tuple[dict[str, object] | None, str, tuple[str, str]]] = [
        (None, "EtcdBackup old does not exist in this namespace", ("True", "BackupUnavailable")),
        ({"phase": "Running"}, "Waiting for EtcdBackup old to complete.", ("False", "Bootstrapping")),
        (
            {"phase": "Failed", "message": "No such bucket."},
            "EtcdBackup old cannot be restored. No such bucket. To restore, choose another backup.",
            ("True", "BackupUnavailable"),
        ),
    ]
    for status, expected_text, degraded in stages:
        if status is not None:
            world.set_backup_status("old", **status)
        for _ in range(15):
            world.reconcile()
            world.tick()
        assert expected_text in world.restore["message"]
        assert expected_text in (world.cluster or {})["status"]["message"]
        assert condition(world, "Degraded") == degraded
        assert not world.etcd.processes
        assert world.operator.dependents("EtcdBackup", "old") == [KEY]
    world.set_backup_status("old", phase="Completed", revision=backups["old"].revision)
    world.settle()
    assert_restore_result(world, "Completed", has=old)
    assert not world.operator.dependents("EtcdBackup", "old")
    world.close()


def recreate_cluster(world: World, **more: object) -> None:
    """Delete the EtcdCluster, keep its volumes, and create another with the same name."""
    world.delete("EtcdCluster", "a")
    for _ in range(10):
        world.reconcile()
        world.tick()
    world.apply(spec(**more))
    world.settle()


def warnings(world: World) -> int:
    return sum(event.startswith("Warning BackupNotRestored") for event in world.operator.events)


def test_retained_volumes_override_bootstrap_backup_with_a_warning() -> None:
    world = cluster_with_backup()
    now, late = world.cluster_id, set(world.acknowledged)
    recreate_cluster(world, bootstrap=from_backup("old"))
    assert_restore_result(world, "Failed", has=late)
    assert "retained volumes of an earlier EtcdCluster" in world.restore["message"]
    assert "EtcdRestore with clusterRef" in world.restore["message"]
    assert (world.cluster_id, warnings(world)) == (now, 1)
    world.operator.restart()
    world.settle()
    assert (world.restore["phase"], warnings(world)) == ("Failed", 1)
    world.request_restore("one", "old")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world), lacks=late - writes_in_backup(world))
    world.close()


def test_recreated_cluster_warns_only_about_a_different_backup() -> None:
    world = cluster_with_backup()
    backups = world.kubernetes.backups.by_name
    world.close()
    world = World()
    world.kubernetes.backups.by_name = backups
    world.apply(spec(bootstrap=from_backup("old")))
    world.settle()
    recreate_cluster(world, bootstrap=from_backup("old"))
    assert (world.restore, warnings(world)) == ({}, 0)
    recreate_cluster(world, bootstrap=from_backup("newer"))
    assert (world.restore["phase"], warnings(world)) == ("Failed", 1)
    world.close()
