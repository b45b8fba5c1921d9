"""Restores from backups end well whatever dies on the way: the old etcd is there or the restored one, never neither."""

import pytest

from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import CLUSTER_LABEL
from model.scenarios.builders_restore import FAULTS, backed_up, check_at, directories, go_on_until, saved, spec, stumble
from model.simulator.etcd import Data
from model.simulator.operator import Fault
from model.simulator.world import World


def test_a_restore_brings_the_backup_back_above_all_revisions() -> None:
    world = backed_up()
    before, old, late = world.recorded, saved(world), world.acknowledged - saved(world)
    assert old
    assert late
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=old, lacks=late)
    assert world.recorded != before
    assert world.restore["revision"] > 1_000_000_000
    assert all(process.data.revision > 1_000_000_000 for process in world.etcd.processes.values())
    assert directories(world) == [2, 2, 2]
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("fault", "nth"), [*((fault, 1) for fault in FAULTS), ("crash after", 2)])
def test_the_operator_may_die_at_any_write_of_a_restore_and_of_its_rollback(fault: Fault, nth: int) -> None:
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    stumble(world, fault, nth, rounds=25)
    world.settle()
    check_at(world, "Done", has=saved(world), lacks=late - saved(world))
    highest = max(process.data.revision for process in world.etcd.processes.values())
    world.ask_restore("one", rollback=True)
    stumble(world, fault, nth, rounds=25)
    world.settle()
    check_at(world, "RolledBack", has=late)
    assert min(process.data.revision for process in world.etcd.processes.values()) > highest + 900_000
    world.close()


@pytest.mark.slow
def test_the_same_old_backup_can_be_restored_again_and_lies_above_all_again() -> None:
    world = backed_up()
    for name in ("one", "two", "three"):
        highest = max(process.data.revision for process in world.etcd.processes.values())
        world.ask_restore(name, "old")
        world.settle()
        check_at(world, "Done", has=saved(world))
        assert world.restore["revision"] >= highest + 1_000_000
    world.close()


def test_a_request_that_was_carried_out_does_nothing_again() -> None:
    world = backed_up()
    world.ask_restore("one", "old")
    world.settle()
    world.ask_restore("two", "old")
    world.settle()
    now = world.recorded
    world.ask_restore("one", "old")
    world.settle()
    assert world.recorded == now
    world.close()


@pytest.mark.parametrize("at", ["Filling", "Stopping"])
def test_a_restore_can_be_withdrawn_until_the_members_are_switched(at: str) -> None:
    world = backed_up(healing={"keepOldData": "Never"})
    before, all_ = world.recorded, set(world.acknowledged)
    world.ask_restore("one", "old")
    go_on_until(world, at)
    for _ in range(2 if at == "Filling" else 0):
        world.round()
        world.tick()
    world.withdraw_restore()
    world.settle()
    assert world.recorded == before
    assert all_ <= world.acknowledged
    assert directories(world) == [1, 1, 1]
    assert not world.restore
    world.close()


def test_a_second_request_takes_the_place_of_the_first() -> None:
    world = backed_up()
    world.back_up("new")
    for _ in range(3):
        world.tick()
    world.ask_restore("one", "old")
    go_on_until(world, "Stopping")
    world.ask_restore("two", "new")
    world.settle()
    check_at(world, "Done", has=saved(world, "new"))
    assert world.restore["id"] == "two"
    world.close()


def test_a_second_restore_that_is_withdrawn_leaves_the_first_its_rollback() -> None:
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    world.ask_restore("two", "old")
    go_on_until(world, "Stopping")
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=late)
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [0, 2, *range(5, 10)])
def test_a_rollback_right_after_a_request_ends_with_the_data_of_before(rounds: int) -> None:
    """Also in the very round of the switch."""
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    for _ in range(rounds):
        world.round()
        world.tick()
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=late)
    world.close()


@pytest.mark.slow
def test_a_store_that_does_not_answer_holds_up_no_healing() -> None:
    world = backed_up()
    world.kubernetes.backups.away = True
    world.ask_restore("one", "old")
    go_on_until(world, "Filling")
    for _ in range(5):
        world.round()
        world.tick()
    assert "no answer in time" in world.restore["message"]
    world.lose_claim("a-1")
    world.apply(spec(members=5))
    for _ in range(100):
        world.round()
        world.tick()
    assert len(world.roster.voters) == 5
    assert world.restore["state"] == "Filling"
    world.kubernetes.backups.away = False
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [2, 5, 7, 9, 11])
def test_a_volume_that_is_lost_meanwhile_is_filled_anew(rounds: int) -> None:
    world = backed_up()
    world.ask_restore("one", "old")
    for _ in range(rounds):
        world.round()
        world.tick()
    world.lose_claim("a-1")
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [0, 4, 8])
@pytest.mark.parametrize("members", [1, 5])
def test_a_restore_amid_a_change_of_members_ends_with_those_that_are_wanted(members: int, rounds: int) -> None:
    world = backed_up()
    world.apply(spec(members=members))
    for _ in range(rounds):
        world.round()
        world.tick()
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=saved(world))
    assert len(world.roster.voters) == members
    world.close()


def test_no_member_is_switched_while_one_runs_that_lost_its_label() -> None:
    world = backed_up()
    world.edit("Pod", "a-2", {"metadata": {"labels": {CLUSTER_LABEL: None}}})
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


def test_an_etcd_whose_quorum_is_lost_is_rescued_by_a_backup() -> None:
    world = backed_up()
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    for _ in range(10):
        world.round()
        world.tick()
    assert world.told("QuorumLost")
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=saved(world))
    assert "quorumLost" not in (world.cluster or {})["status"]
    world.close()


def test_what_the_last_member_has_on_a_volume_that_goes_comes_back_from_a_backup() -> None:
    """Its pod ends when a person says so, and not before."""
    world = backed_up()
    world.lose_claim("a-2", with_pod=False)
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    world.ask_restore("one", "old")
    for _ in range(40):
        world.round()
        world.tick()
    assert world.told("VolumeDeleted")
    assert list(world.etcd.processes) == ["a-2"]
    world.delete("Pod", "a-2")
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


def test_a_rebuild_from_one_member_goes_before_a_restore_that_cannot_go_on() -> None:
    world = backed_up()
    world.kubernetes.backups.away = True
    world.ask_restore("one", "old")
    go_on_until(world, "Filling")
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    for _ in range(10):
        world.round()
        world.tick()
    world.apply(spec(recovery={"forceFrom": "a-2", "acceptDataLoss": True}))
    for _ in range(60):
        world.round()
        world.tick()
    assert world.forced
    world.kubernetes.backups.away = False
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


def test_a_restored_etcd_that_loses_its_quorum_can_be_rolled_back() -> None:
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    go_on_until(world, "Starting")
    for pod in ("a-1", "a-2"):
        world.kubernetes.nodes.unplaced.add(pod)
        world.delete("Pod", pod)
    for _ in range(70):
        world.round()
        world.tick()
    assert "spec.rollback: true" in world.restore["message"], world.restore
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=late)
    world.close()


def test_a_damaged_backup_is_refused_for_good_and_leaves_nothing_behind() -> None:
    world = backed_up()
    before = world.recorded
    world.kubernetes.backups.broken.add("old")
    world.ask_restore("one", "old")
    world.settle()
    assert world.restore["state"] == "Failed"
    assert "damaged" in world.restore["message"]
    assert (world.recorded, directories(world)) == (before, [1, 1, 1])
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kind", ["ConfigMap", "StatefulSet", "both", "EtcdCluster"])
@pytest.mark.parametrize("rounds", range(1, 5))
def test_objects_that_are_lost_in_the_midst_of_a_switch_leave_one_etcd_or_the_other(kind: str, rounds: int) -> None:
    world = backed_up()
    world.ask_restore("one", "old")
    go_on_until(world, "Stopping")
    for _ in range(rounds):
        world.round()
        world.tick()
    for each, name in (("ConfigMap", "a-config"), ("StatefulSet", "a"), ("EtcdCluster", "a")):
        if (kind in (each, "both") and each != "EtcdCluster") or kind == each:
            world.delete(each, name)
    for _ in range(10):
        world.tick()
    if world.cluster is None:
        world.apply(spec())
    world.settle()
    assert saved(world) <= world.acknowledged
    world.close()


def data_of_before(world: World, member: str) -> list[Data]:
    volume = world.kubernetes.volume_of(member)
    assert volume is not None
    return [each for each in volume.directories.values() if hex_id(each.cluster_id) != world.recorded]


def spoil(world: World, *members: str) -> None:
    """The data that these had before the restore cannot be read any more."""
    for member in members:
        world.kubernetes.backups.spoiled += data_of_before(world, member)


def test_a_rollback_takes_what_another_member_had_where_the_first_data_cannot_be_read() -> None:
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    spoil(world, "a-0", "a-1")
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=late)
    assert "its last writes may be missing" in world.restore["message"]
    assert "its database cannot be opened" in world.restore["message"]
    world.close()


def test_a_rollback_has_what_a_quorum_acknowledged_after_another_member_had_stopped() -> None:
    world = backed_up()
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    for member in ("a-1", "a-2"):
        (old,) = data_of_before(world, member)
        old.log.append((old.term, "put last"))
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has={*late, "last"})
    assert "may be missing" not in world.restore["message"]
    world.close()


def test_a_rollback_whose_data_nobody_can_read_ends_and_changes_nothing() -> None:
    world = backed_up()
    world.ask_restore("one", "old")
    world.settle()
    now = world.recorded
    spoil(world, "a-0", "a-1", "a-2")
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "Failed", has=saved(world))
    assert "cannot be read on any volume any more" in world.restore["message"]
    assert all(member in world.restore["message"] for member in ("a-0", "a-1", "a-2"))
    assert world.recorded == now
    assert not [pod for pod in world.store.all("Pod") if pod["metadata"]["name"].endswith("-restore")]
    world.close()


@pytest.mark.parametrize("way_back", [True, False])
def test_volumes_that_go_with_their_members_stay_while_a_restore_can_be_rolled_back(way_back: bool) -> None:
    world = backed_up(storage={"deletionPolicy": "Delete"})
    late = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    world.apply(spec(members=1, storage={"deletionPolicy": "Delete"}))
    world.settle()
    assert len(world.roster.voters) == 1
    assert directories(world) == [2, 2, 2]
    if way_back:
        spoil(world, "a-0")  # so that it has to come from a member that is none any more
        world.ask_restore("one", rollback=True)
        world.settle()
        check_at(world, "RolledBack", has=late)
        assert world.roster.voters
    world.tick(8 * 24 * 3600)
    world.settle()
    assert [claim["metadata"]["name"] for claim in world.store.all("PersistentVolumeClaim")] == ["data-a-0"]
    assert directories(world) == [1]
    world.close()


@pytest.mark.parametrize("bump", [None, 5_000_000])
def test_backup_of_a_restored_cluster_does_not_double_the_revision(bump: int | None) -> None:
    world = backed_up(members=1, recovery={"revisionBump": bump})
    world.ask_restore("one", "old")
    world.settle()
    first = world.restore["revision"]
    assert bump is None or bump < first < bump + 100
    world.back_up("new")
    world.ask_restore("two", "new")
    world.settle()
    assert first < world.restore["revision"] < first + 6_000_000
    world.close()


def test_restore_finishes_when_clients_overtake_a_small_bump() -> None:
    world = backed_up(members=1, recovery={"revisionBump": 2})
    world.ask_restore("one", "old")
    go_on_until(world, "Done")
    assert 1_000_000 < world.restore["revision"] < 10_000_000
    world.close()
