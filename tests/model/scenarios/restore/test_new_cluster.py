"""Bootstrapping a new cluster from a backup."""

from collections.abc import Iterator

import pytest

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.observe.restore import RestoreObserver
from etcd_operator.controllers.cluster.state.observation import InitialData
from model.scenarios.builders_restore import (
    FAULTS,
    assert_restore_result,
    cluster_with_backup,
    directories,
    run_with_faults,
    spec,
    writes_in_backup,
)
from model.scenarios.restore.manifests import from_backup
from model.simulator.operator import KEY, Fault
from model.simulator.world import World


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
    assert "create an EtcdRestore" in world.restore["message"]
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


@pytest.fixture
def new_world() -> Iterator[World]:
    """A world without a cluster, whose EtcdBackup `old` is from another one."""
    other = cluster_with_backup()
    other.close()
    world = World()
    backups = world.kubernetes.backups.by_name = other.kubernetes.backups.by_name
    world.set_backup_status(
        "old", phase="Completed", revision=backups["old"].revision, keys=len(backups["old"].entries)
    )
    yield world
    world.close()


def run(world: World) -> None:
    for _ in range(20):
        world.reconcile()
        world.tick()


def test_bootstrap_reports_its_source(new_world: World) -> None:
    backup = new_world.kubernetes.backups.by_name["old"]
    new_world.apply(spec(bootstrap={"from": {"backupRef": {"name": "old"}}}))
    run_with_faults(new_world, "crash after", 1, rounds=30)
    new_world.settle()
    source = new_world.restore["source"]
    assert (source["location"]["name"], source["revision"], source["keys"]) == (
        "old",
        backup.revision,
        len(backup.entries),
    )
    assert f"from backup old, at revision {backup.revision}, as of {source['time']}" in new_world.restore["message"]
    new_world.request_restore("one", "old")
    new_world.settle()
    assert "source" not in new_world.restore


@pytest.mark.parametrize("fault", ["damaged", "missing"])
def test_bootstrap_marks_an_unusable_backup(new_world: World, fault: str) -> None:
    new_world.set_backup_status("old", snapshotSHA256="ab")
    if fault == "damaged":
        new_world.kubernetes.backups.broken.add("old")
    else:
        del new_world.kubernetes.backups.by_name["old"]
    new_world.apply(spec(bootstrap={"from": {"backupRef": {"name": "old"}}}))
    run(new_world)
    assert (new_world.store.get("EtcdBackup", "old") or {})["status"]["phase"] == "Failed"
    assert condition(new_world, "Degraded") == ("True", "BackupUnavailable")
    assert "A restore rejected the stored data" in new_world.restore["error"]


@pytest.mark.parametrize("source", [{"backupRef": {"name": "old"}}, from_backup("old")["from"]])
def test_bootstrap_without_its_key_secret_stages_nothing(new_world: World, source: object) -> None:
    new_world.apply(spec(bootstrap={"from": source, "decryption": {"identityRef": {"name": "typo"}}}))
    run(new_world)
    assert "Secret typo does not exist" in new_world.restore["error"]
    assert new_world.store.get("Pod", "a-0-restore") is None


@pytest.mark.parametrize("nth", [1, 2])
@pytest.mark.parametrize("fault", FAULTS)
def test_empty_start_survives_a_fault_at_each_write(
    new_world: World, monkeypatch: pytest.MonkeyPatch, fault: Fault, nth: int
) -> None:
    """This world runs no selection pod, so the test supplies its result."""

    async def observe(_: object, cluster: EtcdCluster, now: object) -> InitialData:
        return InitialData(empty_store="" if cluster.status.bootstrap else "s3://b/")

    monkeypatch.setattr(RestoreObserver, "observe_initial_data", observe)
    bootstrap = {"from": {"store": {"s3": {"bucket": "b"}}}, "startEmptyIfNoBackup": True}
    new_world.apply(spec(bootstrap=bootstrap))
    run_with_faults(new_world, fault, nth, rounds=30)
    new_world.settle()
    assert "s3://b/ had no backup" in new_world.restore["message"]
    cluster_id = new_world.cluster_id
    recreate_cluster(new_world, bootstrap=bootstrap)
    assert (new_world.cluster_id, new_world.restore["phase"]) == (cluster_id, "Skipped")
    assert condition(new_world, "Degraded")[0] == "False"
