"""An etcd that is to begin with a backup: what it waits for, and what goes before the backup."""

import pytest

from model.scenarios.builders_restore import backed_up, check_at, directories, saved, spec, stumble
from model.simulator.operator import KEY, Fault
from model.simulator.world import World


def from_backup(name: str) -> dict[str, object]:
    return {"from": {"location": {"store": {"s3": {"bucket": "b"}}, "name": name}}}


@pytest.mark.parametrize("fault", ["crash after", "fail before"])
def test_an_etcd_begins_with_a_backup_once_it_can_be_read(fault: Fault) -> None:
    world = backed_up()
    kept = world.kubernetes.backups.kept
    old = saved(world)
    world.close()
    world = World()
    world.kubernetes.backups.kept = kept
    world.apply(spec(bootstrap=from_backup("typo")))
    for _ in range(20):
        world.round()
        world.tick()
    assert world.restore["state"] == "Failed"
    assert not world.recorded
    assert not world.etcd.processes
    world.apply(spec(bootstrap=from_backup("old")))
    stumble(world, fault, 1, rounds=30)
    world.settle()
    check_at(world, "Done", has=old)
    assert directories(world) == [1, 1, 1]
    world.close()


def test_an_etcd_begins_with_a_backup_that_reaches_its_store_later() -> None:
    other = backed_up()
    backup, old = other.kubernetes.backups.kept["old"], saved(other)
    other.close()
    world = World()
    world.apply(spec(bootstrap=from_backup("old")))
    for _ in range(20):
        world.round()
        world.tick()
    assert world.restore["state"] == "Failed"
    world.kubernetes.backups.kept["old"] = backup
    world.tick(5 * 60)
    world.settle()
    check_at(world, "Done", has=old)
    world.close()


def condition(world: World, type_: str) -> tuple[str, str]:
    assert world.cluster is not None
    found = next(each for each in world.cluster["status"]["conditions"] if each["type"] == type_)
    return found["status"], found["reason"]


def test_an_etcd_waits_for_the_backup_that_it_is_to_begin_with_and_goes_on_by_itself() -> None:
    world = backed_up()
    kept, old = world.kubernetes.backups.kept, saved(world)
    world.close()
    world = World()
    world.kubernetes.backups.kept = kept
    world.apply(spec(bootstrap={"from": {"backupRef": {"name": "old"}}}))
    failed = {"type": "Failed", "status": "True", "reason": "Failed", "message": "no such bucket"}
    stages: list[tuple[dict[str, object] | None, str, tuple[str, str]]] = [
        (None, "there is no EtcdBackup old in this namespace", ("True", "EtcdBackupNotFound")),
        ({"state": "Running"}, "EtcdBackup old is not complete yet", ("False", "Bootstrapping")),
        (
            {"state": "Failed", "conditions": [{**failed, "lastTransitionTime": "2026-01-01T00:00:00Z"}]},
            "EtcdBackup old failed: no such bucket; choose another one",
            ("True", "BackupFailed"),
        ),
    ]
    for status, words, degraded in stages:
        if status is not None:
            world.tell_backup("old", **status)
        for _ in range(15):
            world.round()
            world.tick()
        assert words in world.restore["message"]
        assert (world.cluster or {})["status"]["summary"].startswith(
            f"Waiting for a backup to begin with: {words[:20]}"
        )
        assert condition(world, "Degraded") == degraded
        assert not world.etcd.processes
        assert world.operator.followers("EtcdBackup", "old") == [KEY]
    world.tell_backup("old", state="Complete", revision=kept["old"].revision)
    world.settle()
    check_at(world, "Done", has=old)
    assert not world.operator.followers("EtcdBackup", "old")
    world.close()


def applied_again(world: World, **more: object) -> None:
    """The EtcdCluster is deleted, its volumes stay, and another one of the name is applied."""
    world.delete("EtcdCluster", "a")
    for _ in range(10):
        world.round()
        world.tick()
    world.apply(spec(**more))
    world.settle()


def warnings(world: World) -> int:
    return sum(told.startswith("Warning BackupNotRestored") for told in world.operator.story)


def test_kept_volumes_go_before_a_backup_and_that_is_told_with_what_to_do() -> None:
    world = backed_up()
    now, late = world.recorded, set(world.acknowledged)
    applied_again(world, bootstrap=from_backup("old"))
    check_at(world, "Failed", has=late)
    assert "volumes of a former EtcdCluster of this name were kept" in world.restore["message"]
    assert "EtcdRestore with clusterRef" in world.restore["message"]
    assert (world.recorded, warnings(world)) == (now, 1)
    world.operator.restart()
    world.settle()
    assert (world.restore["state"], warnings(world)) == ("Failed", 1)
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=saved(world), lacks=late - saved(world))
    world.close()


def test_an_etcd_that_began_with_a_backup_goes_on_and_only_another_one_is_told_as_not_restored() -> None:
    world = backed_up()
    kept = world.kubernetes.backups.kept
    world.close()
    world = World()
    world.kubernetes.backups.kept = kept
    world.apply(spec(bootstrap=from_backup("old")))
    world.settle()
    applied_again(world, bootstrap=from_backup("old"))
    assert (world.restore, warnings(world)) == ({}, 0)
    applied_again(world, bootstrap=from_backup("newer"))
    assert (world.restore["state"], warnings(world)) == ("Failed", 1)
    world.close()
