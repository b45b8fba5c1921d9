"""An in-place restore leaves either the old cluster or the restored one, regardless of faults."""

import pytest

from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import CLUSTER_LABEL
from model.scenarios.builders_restore import FAULTS, backed_up, check_at, directories, go_on_until, saved, spec, stumble
from model.simulator.etcd import Data
from model.simulator.operator import Fault
from model.simulator.world import World


def test_restore_serves_backup_data_at_a_higher_revision() -> None:
    world = backed_up()
    before, old, newer_writes = world.recorded, saved(world), world.acknowledged - saved(world)
    assert old
    assert newer_writes
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=old, lacks=newer_writes)
    assert world.recorded != before
    assert world.restore["revision"] > 1_000_000_000
    assert all(process.data.revision > 1_000_000_000 for process in world.etcd.processes.values())
    assert directories(world) == [2, 2, 2]
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("fault", "nth"), [*((fault, 1) for fault in FAULTS), ("crash after", 2)])
def test_restore_and_rollback_survive_a_fault_at_any_write(fault: Fault, nth: int) -> None:
    world = backed_up()
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    stumble(world, fault, nth, rounds=25)
    world.settle()
    check_at(world, "Done", has=saved(world), lacks=newer_writes - saved(world))
    highest = max(process.data.revision for process in world.etcd.processes.values())
    world.ask_restore("one", rollback=True)
    stumble(world, fault, nth, rounds=25)
    world.settle()
    check_at(world, "RolledBack", has=newer_writes)
    assert min(process.data.revision for process in world.etcd.processes.values()) > highest + 900_000
    world.close()


@pytest.mark.slow
def test_repeated_restore_raises_the_revision_each_time() -> None:
    world = backed_up()
    for name in ("one", "two", "three"):
        highest = max(process.data.revision for process in world.etcd.processes.values())
        world.ask_restore(name, "old")
        world.settle()
        check_at(world, "Done", has=saved(world))
        assert world.restore["revision"] >= highest + 1_000_000
    world.close()


def test_completed_request_is_not_repeated() -> None:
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
def test_restore_can_be_withdrawn_before_cutover(at: str) -> None:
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


def test_second_request_replaces_the_first() -> None:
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


def test_first_restore_can_be_rolled_back_after_second_is_withdrawn() -> None:
    world = backed_up()
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    world.ask_restore("two", "old")
    go_on_until(world, "Stopping")
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=newer_writes)
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [0, 2, *range(5, 10)])
def test_early_rollback_keeps_pre_restore_data(rounds: int) -> None:
    """Includes a rollback requested during the cutover."""
    world = backed_up()
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    for _ in range(rounds):
        world.round()
        world.tick()
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=newer_writes)
    world.close()


@pytest.mark.slow
def test_unreachable_store_does_not_block_healing() -> None:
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
def test_restore_survives_volume_loss(rounds: int) -> None:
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
def test_restore_during_scaling_reaches_the_desired_size(members: int, rounds: int) -> None:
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


def test_cutover_waits_for_an_unlabeled_pod_to_stop() -> None:
    world = backed_up()
    world.edit("Pod", "a-2", {"metadata": {"labels": {CLUSTER_LABEL: None}}})
    world.ask_restore("one", "old")
    world.settle()
    check_at(world, "Done", has=saved(world))
    world.close()


def test_restore_succeeds_after_quorum_loss() -> None:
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


def test_restore_does_not_stop_the_last_member_on_a_deleted_claim() -> None:
    """The pod keeps running until a user deletes it."""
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


def test_quorum_recovery_takes_priority_over_a_stalled_restore() -> None:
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


def test_restored_cluster_without_quorum_can_be_rolled_back() -> None:
    world = backed_up()
    newer_writes = set(world.acknowledged)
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
    check_at(world, "RolledBack", has=newer_writes)
    world.close()


def test_damaged_backup_fails_and_leaves_no_staged_data() -> None:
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
def test_data_survives_object_deletion_during_cutover(kind: str, rounds: int) -> None:
    world = backed_up()
    world.ask_restore("one", "old")
    go_on_until(world, "Stopping")
    for _ in range(rounds):
        world.round()
        world.tick()
    for object_kind, name in (("ConfigMap", "a-config"), ("StatefulSet", "a"), ("EtcdCluster", "a")):
        if (kind in (object_kind, "both") and object_kind != "EtcdCluster") or kind == object_kind:
            world.delete(object_kind, name)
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
    return [data for data in volume.directories.values() if hex_id(data.cluster_id) != world.recorded]


def spoil(world: World, *members: str) -> None:
    """Make the members' pre-restore data unreadable."""
    for member in members:
        world.kubernetes.backups.spoiled += data_of_before(world, member)


def test_rollback_falls_back_to_a_member_with_readable_data() -> None:
    world = backed_up()
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    spoil(world, "a-0", "a-1")
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has=newer_writes)
    assert "its last writes may be missing" in world.restore["message"]
    assert "its database cannot be opened" in world.restore["message"]
    world.close()


def test_rollback_includes_writes_acknowledged_during_shutdown() -> None:
    world = backed_up()
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    for member in ("a-1", "a-2"):
        (old,) = data_of_before(world, member)
        old.log.append((old.term, "put last"))
    world.ask_restore("one", rollback=True)
    world.settle()
    check_at(world, "RolledBack", has={*newer_writes, "last"})
    assert "may be missing" not in world.restore["message"]
    world.close()


def test_rollback_without_readable_data_fails_and_changes_nothing() -> None:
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
def test_scale_down_keeps_volumes_while_rollback_is_possible(way_back: bool) -> None:
    world = backed_up(storage={"deletionPolicy": "Delete"})
    newer_writes = set(world.acknowledged)
    world.ask_restore("one", "old")
    world.settle()
    world.apply(spec(members=1, storage={"deletionPolicy": "Delete"}))
    world.settle()
    assert len(world.roster.voters) == 1
    assert directories(world) == [2, 2, 2]
    if way_back:
        spoil(world, "a-0")  # Force the rollback to use a removed member's data.
        world.ask_restore("one", rollback=True)
        world.settle()
        check_at(world, "RolledBack", has=newer_writes)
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
