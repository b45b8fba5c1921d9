"""Deleting a cluster ends a rollback. The EtcdRestore neither denies that it ran nor runs again."""

from collections.abc import Iterator

import pytest

from model.scenarios.builders_restore import cluster_with_backup, spec
from model.scenarios.restore.test_consent import (
    begin_rollback_with_snapshot,
    reason,
    reconcile_restores,
    request_rollback,
    restore_without_starting,
    run,
    set_field_time,
    status,
)
from model.scenarios.restore.test_recreated_objects import restore_manifest
from model.simulator.world import World


@pytest.fixture(params=["Retain", "Delete"])
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    world = cluster_with_backup(members=1)
    world.apply(spec(members=1, storage={"deletionPolicy": request.param}))
    world.settle()
    yield world
    world.close()


def outcome(world: World) -> tuple[str, str]:
    return status(world)["phase"], reason(world)


def restore(world: World, backup: str = "old") -> None:
    world.store.create(restore_manifest("one", backup))
    run(world)


def delete_cluster(world: World) -> None:
    world.delete("EtcdCluster", "a")
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    world.tick(5)


def assert_new_cluster_is_left_alone(world: World, expected: tuple[str, str], reason_without_rollback: str) -> None:
    world.apply(spec(members=1))
    world.settle()
    cluster_id = world.cluster_id
    run(world, 10)
    assert outcome(world) == expected
    world.edit("EtcdRestore", "one", {"spec": {"rollback": False}})
    run(world, 10)
    assert outcome(world) == (expected[0], reason_without_rollback)
    assert world.cluster_id == cluster_id


@pytest.mark.parametrize(
    ("phase", "final_reason"), [("Completed", "Completed"), ("Failed", "Failed"), ("Skipped", "AlreadyFinished")]
)
def test_finished_restore_keeps_its_phase(world: World, phase: str, final_reason: str) -> None:
    restore(world, "missing" if phase == "Failed" else "old")
    if phase == "Skipped":
        world.delete("EtcdRestore", "one")
        run(world, 3)
        restore(world)
    delete_cluster(world)
    request_rollback(world)
    run(world, 3)
    assert outcome(world) == (phase, "CannotRollBack")
    assert_new_cluster_is_left_alone(world, (phase, "CannotRollBack"), final_reason)


@pytest.mark.parametrize("stage", ["snapshot", "submitted"])
def test_waiting_rollback_is_rejected(world: World, stage: str) -> None:
    restore(world)
    if stage == "snapshot":
        begin_rollback_with_snapshot(world)
    else:
        request_rollback(world)
        reconcile_restores(world)
    delete_cluster(world)
    run(world, 3)
    assert_new_cluster_is_left_alone(world, ("Completed", "CannotRollBack"), "Completed")


@pytest.mark.parametrize("is_absence_seen", [True, False])
@pytest.mark.parametrize("stage", ["restore starts", "rollback runs", "rollback is withdrawn"])
def test_interrupted_switch_has_an_unknown_outcome(world: World, stage: str, is_absence_seen: bool) -> None:
    if stage == "restore starts":
        restore_without_starting(world)
    else:
        restore(world)
        request_rollback(world)
        run(world, until=lambda: status(world)["phase"] == "RollingBack")
    delete_cluster(world)
    world.edit("EtcdRestore", "one", {"spec": {"rollback": stage != "rollback is withdrawn"}})
    run(world, 3 if is_absence_seen else 0)
    assert_new_cluster_is_left_alone(world, ("Failed", "ClusterDeleted"), "ClusterDeleted")


def test_canceled_restore_does_not_promise_to_run(world: World) -> None:
    world.store.create(restore_manifest("one", rollback=True))
    run(world, 3)
    delete_cluster(world)
    run(world, 3)
    assert outcome(world) == ("Canceled", "Canceled")
    assert "does not exist" in status(world)["message"]


def test_waiting_rollback_does_not_run_on_an_adopted_cluster(world: World) -> None:
    restore(world)
    cluster_id = world.cluster_id
    request_rollback(world)
    reconcile_restores(world)
    world.store.delete("EtcdCluster", "a", propagation="Orphan")
    world.settle()
    world.tick(5)
    assert_new_cluster_is_left_alone(world, ("Completed", "CannotRollBack"), "Completed")
    assert world.cluster_id == cluster_id

    request_rollback(world)
    run(world, 60)
    assert outcome(world) == ("RolledBack", "RolledBack")


@pytest.mark.parametrize("phase", ["Completed", "Failed"])
@pytest.mark.parametrize("change", ["cluster is recreated", "another restore runs"])
def test_withdrawn_rollback_keeps_an_outcome_that_the_cluster_no_longer_shows(
    world: World, phase: str, change: str
) -> None:
    restore(world, "missing" if phase == "Failed" else "old")
    if change == "cluster is recreated":
        delete_cluster(world)
        world.apply(spec(members=1))
    else:
        world.store.create(restore_manifest("two"))
    run(world)
    request_rollback(world)
    reconcile_restores(world)
    assert status(world)["phase"] == phase
    world.edit("EtcdRestore", "one", {"spec": {"rollback": False}})
    run(world, 5)
    assert outcome(world) == (phase, phase)
    assert "Waiting" not in status(world)["message"]


def test_interrupted_restore_is_not_reported_as_rolled_back_on_a_new_cluster(world: World) -> None:
    restore_without_starting(world)
    delete_cluster(world)
    run(world, 3)
    world.apply(spec(members=1))
    run(world)
    request_rollback(world)
    run(world, 5)
    assert outcome(world) == ("Failed", "CannotRollBack")


def test_running_rollback_does_not_continue_on_an_adopted_cluster(world: World) -> None:
    restore(world)
    request_rollback(world)
    run(world, until=lambda: status(world)["phase"] == "RollingBack")
    world.store.delete("EtcdCluster", "a", propagation="Orphan")
    world.settle()
    world.tick(5)
    assert_new_cluster_is_left_alone(world, ("Failed", "ClusterDeleted"), "ClusterDeleted")

    world.apply(spec(members=1, paused=True))
    for rollback in (True, False):
        world.edit("EtcdRestore", "one", {"spec": {"rollback": rollback}})
        run(world, 3)
    assert "did not complete" in status(world)["message"]


def test_later_edit_does_not_renew_a_rollback_for_an_adopted_cluster(world: World) -> None:
    restore(world)
    request_rollback(world)
    reconcile_restores(world)
    world.store.delete("EtcdCluster", "a", propagation="Orphan")
    world.settle()
    world.apply(spec(members=1))
    world.settle()
    set_field_time(world, "EtcdRestore", "one", {"f:rollback": {}})  # The same client changes a label.
    assert_new_cluster_is_left_alone(world, ("Completed", "CannotRollBack"), "Completed")


def test_interrupted_rollback_names_its_own_safety_snapshot(world: World) -> None:
    restore(world)
    snapshot = begin_rollback_with_snapshot(world)["metadata"]["name"]
    world.set_backup_status(snapshot, phase="Completed")
    run(world, until=lambda: status(world)["phase"] == "RollingBack")
    delete_cluster(world)
    run(world, 3)
    assert snapshot in status(world)["message"]
