"""An in-place restore leaves either the old cluster or the restored one, regardless of faults."""

import pytest

from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import CLUSTER_LABEL
from model.scenarios.builders_restore import (
    FAULTS,
    assert_restore_result,
    cluster_with_backup,
    directories,
    run_until_restore_state,
    run_with_faults,
    spec,
    writes_in_backup,
)
from model.simulator.etcd import Data
from model.simulator.operator import Fault
from model.simulator.world import World
from support.records import record_fields


def test_restore_serves_backup_data_at_a_higher_revision() -> None:
    world = cluster_with_backup()
    before, old, newer_writes = world.cluster_id, writes_in_backup(world), world.acknowledged - writes_in_backup(world)
    assert old
    assert newer_writes
    world.request_restore("one", "old")
    world.settle()
    assert_restore_result(world, "Completed", has=old, lacks=newer_writes)
    assert world.cluster_id != before
    assert world.restore["revision"] > 1_000_000_000
    assert all(process.data.revision > 1_000_000_000 for process in world.etcd.processes.values())
    assert directories(world) == [2, 2, 2]
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("fault", "nth"), [*((fault, 1) for fault in FAULTS), ("crash after", 2)])
def test_restore_and_rollback_survive_a_fault_at_any_write(fault: Fault, nth: int) -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    run_with_faults(world, fault, nth, rounds=25)
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world), lacks=newer_writes - writes_in_backup(world))
    highest = max(process.data.revision for process in world.etcd.processes.values())
    world.request_restore("one", rollback=True)
    run_with_faults(world, fault, nth, rounds=25)
    world.settle()
    assert_restore_result(world, "RolledBack", has=newer_writes)
    assert min(process.data.revision for process in world.etcd.processes.values()) > highest + 900_000
    world.close()


@pytest.mark.slow
def test_repeated_restore_raises_the_revision_each_time() -> None:
    world = cluster_with_backup()
    for name in ("one", "two", "three"):
        highest = max(process.data.revision for process in world.etcd.processes.values())
        world.request_restore(name, "old")
        world.settle()
        assert_restore_result(world, "Completed", has=writes_in_backup(world))
        assert world.restore["revision"] >= highest + 1_000_000
    world.close()


def test_completed_request_is_not_repeated() -> None:
    world = cluster_with_backup()
    world.request_restore("one", "old")
    world.settle()
    world.request_restore("two", "old")
    world.settle()
    now = world.cluster_id
    world.request_restore("one", "old")
    world.settle()
    assert world.cluster_id == now
    world.close()


@pytest.mark.parametrize("at", ["Staging", "Stopping"])
def test_restore_can_be_withdrawn_before_cutover(at: str) -> None:
    world = cluster_with_backup(healing={"oldDataRetention": "Forever"})
    before, all_ = world.cluster_id, set(world.acknowledged)
    world.request_restore("one", "old")
    run_until_restore_state(world, at)
    for _ in range(2 if at == "Staging" else 0):
        world.reconcile()
        world.tick()
    world.withdraw_restore()
    world.settle()
    assert world.cluster_id == before
    assert all_ <= world.acknowledged
    assert directories(world) == [1, 1, 1]
    assert not world.restore
    world.close()


def test_second_request_replaces_the_first() -> None:
    world = cluster_with_backup()
    world.back_up("new")
    for _ in range(3):
        world.tick()
    world.request_restore("one", "old")
    run_until_restore_state(world, "Stopping")
    world.request_restore("two", "new")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world, "new"))
    assert world.restore["id"] == "two"
    world.close()


def test_first_restore_can_be_rolled_back_after_second_is_withdrawn() -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    world.settle()
    world.request_restore("two", "old")
    run_until_restore_state(world, "Stopping")
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "RolledBack", has=newer_writes)
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [0, 2, *range(5, 15)])
def test_early_rollback_keeps_pre_restore_data(rounds: int) -> None:
    """Includes a rollback requested during the cutover. Before the switch, there is nothing to roll back."""
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    for _ in range(rounds):
        world.reconcile()
        world.tick()
    has_switched = bool(record_fields(world.store.get("ConfigMap", "a-config")).get("restored"))
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "RolledBack" if has_switched else "Failed", has=newer_writes)
    world.close()


@pytest.mark.slow
def test_unreachable_store_does_not_block_healing() -> None:
    world = cluster_with_backup()
    world.kubernetes.backups.unreachable = True
    world.request_restore("one", "old")
    run_until_restore_state(world, "Staging")
    messages = []
    for _ in range(15):
        world.reconcile()
        world.tick()
        messages.append(world.restore["message"])
    assert any("store timed out" in message for message in messages)
    world.lose_claim("a-1")
    world.apply(spec(members=5))
    for _ in range(100):
        world.reconcile()
        world.tick()
    assert len(world.membership.voters) == 5
    assert world.restore["phase"] == "Staging"
    world.kubernetes.backups.unreachable = False
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [2, 5, 7, 9, 11])
def test_restore_survives_volume_loss(rounds: int) -> None:
    world = cluster_with_backup()
    world.request_restore("one", "old")
    for _ in range(rounds):
        world.reconcile()
        world.tick()
    world.lose_claim("a-1")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("rounds", [0, 4, 8])
@pytest.mark.parametrize("members", [1, 5])
def test_restore_during_scaling_reaches_the_desired_size(members: int, rounds: int) -> None:
    world = cluster_with_backup()
    world.apply(spec(members=members))
    for _ in range(rounds):
        world.reconcile()
        world.tick()
    world.request_restore("one", "old")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    assert len(world.membership.voters) == members
    world.close()


def test_cutover_waits_for_an_unlabeled_pod_to_stop() -> None:
    world = cluster_with_backup()
    world.edit("Pod", "a-2", {"metadata": {"labels": {CLUSTER_LABEL: None}}})
    world.request_restore("one", "old")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    world.close()


def test_restore_succeeds_after_quorum_loss() -> None:
    world = cluster_with_backup()
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    for _ in range(10):
        world.reconcile()
        world.tick()
    assert world.has_condition_reason("QuorumLost")
    world.request_restore("one", "old")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    assert "quorumLost" not in (world.cluster or {})["status"]
    world.close()


def test_restore_does_not_stop_the_last_member_on_a_deleted_claim() -> None:
    """The pod keeps running until a user deletes it."""
    world = cluster_with_backup()
    world.lose_claim("a-2", with_pod=False)
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    world.request_restore("one", "old")
    for _ in range(40):
        world.reconcile()
        world.tick()
    assert world.has_condition_reason("VolumeDeleted")
    assert list(world.etcd.processes) == ["a-2"]
    world.delete("Pod", "a-2")
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    world.close()


def test_quorum_recovery_takes_priority_over_a_stalled_restore() -> None:
    world = cluster_with_backup()
    world.kubernetes.backups.unreachable = True
    world.request_restore("one", "old")
    run_until_restore_state(world, "Staging")
    world.lose_claim("a-0")
    world.lose_claim("a-1")
    for _ in range(10):
        world.reconcile()
        world.tick()
    world.apply(spec(recovery=world.recovery_request("a-2", accept_data_loss=True)))
    for _ in range(60):
        world.reconcile()
        world.tick()
    assert world.forced_members
    world.kubernetes.backups.unreachable = False
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
    world.close()


def test_restored_cluster_without_quorum_can_be_rolled_back() -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    run_until_restore_state(world, "Starting")
    for pod in ("a-1", "a-2"):
        world.kubernetes.nodes.unschedulable.add(pod)
        world.delete("Pod", pod)
    for _ in range(70):
        world.reconcile()
        world.tick()
    assert "from.beforeRestore: one." in world.restore["message"], world.restore
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "RolledBack", has=newer_writes)
    world.close()


def test_damaged_backup_fails_and_leaves_no_staged_data() -> None:
    world = cluster_with_backup()
    before = world.cluster_id
    world.kubernetes.backups.broken.add("old")
    world.request_restore("one", "old")
    world.settle()
    assert world.restore["phase"] == "Failed"
    assert "damaged" in world.restore["message"]
    assert (world.restore["reason"], world.restore["backup"]) == ("BackupDamaged", "old")
    assert world.restore["message"].endswith("Restore another backup.")
    assert (world.cluster_id, directories(world)) == (before, [1, 1, 1])
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kind", ["ConfigMap", "StatefulSet", "both", "EtcdCluster"])
@pytest.mark.parametrize("rounds", range(1, 5))
def test_data_survives_object_deletion_during_cutover(kind: str, rounds: int) -> None:
    world = cluster_with_backup()
    world.request_restore("one", "old")
    run_until_restore_state(world, "Stopping")
    for _ in range(rounds):
        world.reconcile()
        world.tick()
    for object_kind, name in (("ConfigMap", "a-config"), ("StatefulSet", "a"), ("EtcdCluster", "a")):
        if (kind in (object_kind, "both") and object_kind != "EtcdCluster") or kind == object_kind:
            world.delete(object_kind, name)
    for _ in range(10):
        world.tick()
    if world.cluster is None:
        world.apply(spec())
    world.settle()
    assert writes_in_backup(world) <= world.acknowledged
    world.close()


def pre_restore_data(world: World, member: str) -> list[Data]:
    volume = world.kubernetes.volume_of(member)
    assert volume is not None
    return [data for data in volume.directories.values() if hex_id(data.cluster_id) != world.cluster_id]


def corrupt_old_data(world: World, *members: str) -> None:
    """Make the members' pre-restore data unreadable."""
    for member in members:
        world.kubernetes.backups.unreadable_data += pre_restore_data(world, member)


def test_rollback_falls_back_to_a_member_with_readable_data() -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    world.settle()
    corrupt_old_data(world, "a-0", "a-1")
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "RolledBack", has=newer_writes)
    assert "The latest writes may be missing" in world.restore["message"]
    assert "the database cannot be opened" in world.restore["message"]
    world.close()


def test_rollback_waits_for_data_that_it_may_not_read() -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    world.settle()
    for data in (*pre_restore_data(world, "a-0"), *pre_restore_data(world, "a-1")):
        data.access_denied = True
    world.request_restore("one", rollback=True)
    for _ in range(15):
        world.reconcile()
        world.tick(2)
    assert "Permission denied" in world.restore["message"]
    world.restore_access()
    world.tick(60)
    world.settle()
    assert_restore_result(world, "RolledBack", has=newer_writes)
    assert "may be missing" not in world.restore["message"]
    world.close()


def test_rollback_includes_writes_acknowledged_during_shutdown() -> None:
    world = cluster_with_backup()
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    world.settle()
    for member in ("a-1", "a-2"):
        (old,) = pre_restore_data(world, member)
        old.log.append((old.term, "put last"))
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "RolledBack", has={*newer_writes, "last"})
    assert "may be missing" not in world.restore["message"]
    world.close()


def test_rollback_without_readable_data_fails_and_changes_nothing() -> None:
    world = cluster_with_backup()
    world.request_restore("one", "old")
    world.settle()
    now = world.cluster_id
    corrupt_old_data(world, "a-0", "a-1", "a-2")
    world.request_restore("one", rollback=True)
    world.settle()
    assert_restore_result(world, "Failed", has=writes_in_backup(world))
    assert "cannot be read on any volume" in world.restore["message"]
    assert all(member in world.restore["message"] for member in ("a-0", "a-1", "a-2"))
    assert world.cluster_id == now
    assert not [pod for pod in world.store.all("Pod") if pod["metadata"]["name"].endswith("-restore")]
    world.close()


@pytest.mark.parametrize("rollback", [True, False])
def test_scale_down_keeps_volumes_while_rollback_is_possible(rollback: bool) -> None:
    world = cluster_with_backup(storage={"deletionPolicy": "Delete"})
    newer_writes = set(world.acknowledged)
    world.request_restore("one", "old")
    world.settle()
    world.apply(spec(members=1, storage={"deletionPolicy": "Delete"}))
    world.settle()
    assert len(world.membership.voters) == 1
    assert directories(world) == [2, 2, 2]
    if rollback:
        corrupt_old_data(world, "a-0")  # Force the rollback to use a removed member's data.
        world.request_restore("one", rollback=True)
        world.settle()
        assert_restore_result(world, "RolledBack", has=newer_writes)
        assert world.membership.voters
    world.tick(8 * 24 * 3600)
    world.settle()
    assert [claim["metadata"]["name"] for claim in world.store.all("PersistentVolumeClaim")] == ["data-a-0"]
    assert directories(world) == [1]
    world.close()


def test_backup_of_a_restored_cluster_does_not_double_the_revision() -> None:
    world = cluster_with_backup(members=1)
    world.request_restore("one", "old")
    world.settle()
    first = world.restore["revision"]
    world.back_up("new")
    world.request_restore("two", "new")
    world.settle()
    assert first < world.restore["revision"] < first + 6_000_000
    world.close()


def test_staged_data_of_a_withdrawn_restore_is_deleted_despite_a_cleaner() -> None:
    world = cluster_with_backup()
    world.has_cleaner = True
    world.request_restore("r", "old")
    run_until_restore_state(world, "Stopping")
    assert directories(world) == [2, 2, 2]
    world.withdraw_restore()
    world.settle()
    assert directories(world) == [1, 1, 1]
