"""An EtcdRestore into a cluster that had no data when the restore was requested."""

from collections.abc import Callable, Iterator

import pytest

from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from model.scenarios.builders import condition
from model.scenarios.builders_restore import cluster_with_backup, spec, writes_in_backup
from model.scenarios.restore.manifests import delete_all_but_volumes, restore_manifest
from model.scenarios.restore.outages import assert_never_runs, reason, reconcile_restores, status
from model.simulator.world import World
from support.manifests import annotations


@pytest.fixture
def world() -> Iterator[World]:
    """A world without a cluster, whose store has the backup `old` of another one."""
    source = cluster_with_backup()
    backups = source.kubernetes.backups.by_name
    source.close()
    world = World()
    world.kubernetes.backups.by_name = backups
    yield world
    world.close()


def run_without_clients(world: World, rounds: int = 60, *, until: Callable[[], object] = lambda: False) -> None:
    for _ in range(rounds):
        if until():
            return
        world.reconcile()
        reconcile_restores(world)
        world.advance(1)


def is_reported_empty(world: World) -> bool:
    return bool((world.cluster or {}).get("status", {}).get("empty"))


@pytest.mark.parametrize("delay", [0, 3])
@pytest.mark.parametrize("first", ["restore", "cluster"])
def test_restore_and_cluster_are_applied_together(world: World, first: str, delay: int) -> None:
    steps: list[Callable[[], object]] = [
        lambda: world.store.create(restore_manifest("one", safetySnapshot=True)),
        lambda: world.apply(spec()),
    ]
    for step in steps if first == "restore" else reversed(steps):
        step()
        run_without_clients(world, delay)
    run_without_clients(world)
    assert status(world)["phase"] == "Completed", status(world)
    assert writes_in_backup(world) <= world.acknowledged
    assert not world.store.all("EtcdBackup"), "a safety snapshot would put an empty backup in the source's store"
    assert not is_reported_empty(world)


def test_status_reports_whether_a_key_was_ever_written(world: World) -> None:
    world.apply(spec())
    run_without_clients(world, 30)
    assert is_reported_empty(world)
    assert world.write()
    run_without_clients(world, 2)
    assert not is_reported_empty(world)


@pytest.mark.parametrize("moment", ["reported empty", "submitted", "Staging"])
def test_write_after_the_request_ends_the_restore(world: World, moment: str) -> None:
    world.store.create(restore_manifest("one"))
    reconcile_restores(world)
    world.apply(spec())
    for _ in range(30):
        world.reconcile()
        world.advance(1)
    if moment == "submitted":
        reconcile_restores(world)
        assert RESTORE_ANNOTATION in annotations(world.cluster)
    if moment == "Staging":
        run_without_clients(world, until=lambda: world.store.get("Pod", "a-0-restore"))
    assert world.write()
    assert_never_runs(world, "Superseded")
    assert "spec.bootstrap.from" in status(world)["message"]


def test_members_do_not_stop_unless_a_quorum_confirms_that_the_cluster_is_empty(world: World) -> None:
    world.kubernetes.backups.unreachable = True
    world.store.create(restore_manifest("one"))
    world.apply(spec(members=1))
    run_without_clients(world, until=lambda: world.store.get("Pod", "a-0-restore"))
    assert world.write()
    world.kubernetes.nodes.unschedulable.add("a-0")
    world.delete("Pod", "a-0")
    world.advance(1)
    world.kubernetes.backups.unreachable = False
    for _ in range(30):
        run_without_clients(world, 1)
        world.advance(20)
    assert condition(world, "Available")["status"] == "False"
    assert "confirm that the cluster is empty" in world.restore["error"]
    world.kubernetes.nodes.unschedulable.clear()
    assert_never_runs(world, "Superseded")


def test_retained_volumes_are_not_empty(world: World) -> None:
    world.apply(spec())
    world.settle()
    delete_all_but_volumes(world)
    world.store.create(restore_manifest("one"))
    world.advance(1)
    world.apply(spec())
    run_without_clients(world)
    assert_never_runs(world, "Superseded")


def test_named_backup_replaces_the_first_writes_of_an_existing_cluster(world: World) -> None:
    """The status can lag behind the writes that the user has seen."""
    world.apply(spec())
    run_without_clients(world, 30)
    assert world.write()
    world.store.create(restore_manifest("one"))
    reconcile_restores(world)
    run_without_clients(world)
    assert status(world)["phase"] == "Completed"


def test_cluster_in_memory_is_refused_before_the_safety_snapshot(world: World) -> None:
    world.apply(spec(storage={"medium": "Memory"}))
    world.settle()
    world.store.create(restore_manifest("one", safetySnapshot=True))
    reconcile_restores(world)
    assert (status(world)["phase"], reason(world)) == ("Failed", "Refused")
    assert not world.store.all("EtcdBackup")
