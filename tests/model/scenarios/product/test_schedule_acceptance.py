"""A schedule prints `kubectl etcd accept` whenever a rebuild would ask, and until its store has the acceptance."""

from typing import Any

import pytest

from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders_schedule import (
    BOTH_KINDS,
    CLUSTER,
    FROM_SCHEDULE,
    SCHEDULE,
    accept_as_printed,
    is_paused,
    key_count,
    last_backup,
    message,
    run_schedule,
    start,
)
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE


def replace_all_keys(world: Simulation, **fields: Any) -> None:
    """Replace the 100 keys of a new cluster with 10 others, so that its earlier backups are held."""
    start(world, **fields)
    world.user.delete_all_keys("a")
    world.user.fill("a", 10)
    run_schedule(world)
    assert is_paused(world)


def stop_runs(world: Simulation) -> None:
    world.user.edit(*SCHEDULE, schedule="@yearly")
    world.settle()


def rebuild(world: Simulation, source: Manifest = FROM_SCHEDULE) -> list[Manifest]:
    """Lose all objects, apply the manifests again, and return the candidates of a refusal."""
    world.faults.lose_all_objects()
    world.run(2)
    world.user.apply_again(*SCHEDULE)
    world.user.create(
        *CLUSTER, {**world.user.specs[CLUSTER], "bootstrap": {"from": source, "startEmptyIfNoBackup": True}}
    )
    world.settle()
    return world.user.candidates(*CLUSTER)


@BOTH_KINDS
def test_rebuild_just_after_an_acceptance_does_not_ask(world: Simulation, fields: Manifest) -> None:
    replace_all_keys(world, **fields)
    stop_runs(world)
    accept_as_printed(world)
    assert not is_paused(world)
    assert rebuild(world) == []
    assert (key_count(world), is_paused(world)) == (10, False)


@BOTH_KINDS
def test_earlier_backups_expire_after_an_acceptance(world: Simulation, fields: Manifest) -> None:
    replace_all_keys(world, **fields)
    earlier = set(world.bucket.backups)
    accept_as_printed(world)
    run_schedule(world, 3)
    assert earlier.isdisjoint(world.bucket.backups)
    assert world.is_ready(*SCHEDULE), world.describe()


def test_loss_just_after_an_acceptance_is_reported(world: Simulation) -> None:
    replace_all_keys(world)
    accept_as_printed(world)
    world.user.delete_all_keys("a")
    run_schedule(world)
    assert [backup["keys"] for backup in world.status(*SCHEDULE)["heldBackups"]] == [10]


def test_acceptance_counts_only_when_the_store_has_it(world: Simulation) -> None:
    replace_all_keys(world)
    world.jobs.are_backups_slow = True
    name = world.user.accept("a")
    world.run(10)
    assert (world.phase("EtcdBackup", name), is_paused(world)) == ("Running", True)
    world.jobs.are_backups_slow = False
    world.settle()
    assert (world.status("EtcdBackup", name)["accepted"], is_paused(world)) == (True, False)


def test_acceptance_in_another_store_does_not_count(world: Simulation) -> None:
    replace_all_keys(world)
    name = world.user.accept("a", store={"s3": {"bucket": "other"}})
    world.settle()
    assert (world.status("EtcdBackup", name)["accepted"], is_paused(world)) == (True, True)
    run_schedule(world)
    assert is_paused(world)


def test_request_for_other_data_accepts_nothing(world: Simulation) -> None:
    replace_all_keys(world)
    world.user.back_up("a-copied", acceptClusterID="e1")
    world.settle()
    assert "The data was not accepted" in world.status("EtcdBackup", "a-copied")["message"]
    assert is_paused(world)
    assert len(rebuild(world)) == 2


def test_existing_backup_is_not_accepted_by_creating_its_object_again(world: Simulation) -> None:
    replace_all_keys(world)
    world.user.back_up("a-manual")
    world.settle()
    world.user.delete("EtcdBackup", "a-manual")
    world.user.back_up("a-manual", acceptClusterID=world.status(*CLUSTER)["clusterID"])
    world.settle()
    assert "The data was not accepted" in world.status("EtcdBackup", "a-manual")["message"]
    assert is_paused(world)


@BOTH_KINDS
def test_failover_is_reported_until_it_is_accepted(world: Simulation, fields: Manifest) -> None:
    start(world, **fields)
    world.faults.lose_all_objects()
    world.are_other_sites_faster = True
    site = world.open_site("a", FROM_SCHEDULE)
    world.run(25, seconds=3)
    world.wait_for_scheduled_backups(1)
    site.applications.clear()
    world.run(10, seconds=3)
    assert is_paused(site)
    assert "If it is a drill" in message(site)
    assert "kubectl etcd restore" not in message(site)
    accept_as_printed(site)
    assert not is_paused(site)
    expected = site.keys("a")
    world.close_other_sites()
    assert (rebuild(world), world.keys("a")) == ([], expected)


@pytest.mark.parametrize("source", [FROM_SCHEDULE, {"store": STORE}], ids=["schedule", "store"])
def test_choice_for_a_blocked_rebuild_reaches_the_store_at_once(world: Simulation, source: Manifest) -> None:
    replace_all_keys(world)
    stop_runs(world)
    held, _ = rebuild(world, source)
    place = "--schedule a-auto " if source == FROM_SCHEDULE else ""
    command = f"`kubectl etcd restore -n ns a {place}--from {held['name']} --at {held['revision']}`"
    assert command in world.status(*CLUSTER)["message"]
    world.user.correct_bootstrap("a", held)
    world.run_until(lambda: world.is_ready(*CLUSTER))
    world.user.edit(*CLUSTER, bootstrap={"from": {"name": None, "revision": None}})
    world.settle()
    assert (world.is_ready(*CLUSTER), key_count(world), is_paused(world)) == (True, 100, False)
    assert (rebuild(world, source), key_count(world)) == ([], 100)


def test_candidate_that_was_not_chosen_is_listed_as_held(world: Simulation) -> None:
    replace_all_keys(world)
    stop_runs(world)
    _, smaller = rebuild(world)
    world.jobs.are_backups_slow = True
    world.user.correct_bootstrap("a", smaller)
    world.run_until(lambda: world.is_ready(*CLUSTER))
    world.run(5)
    assert {backup["keys"] for backup in world.status(*SCHEDULE)["heldBackups"]} == {10, 100}


def test_cluster_with_a_point_never_starts_empty(world: Simulation) -> None:
    start(world)
    point = {"name": last_backup(world).name, "revision": last_backup(world).revision}
    world.faults.lose_all_objects()
    world.bucket.lose_all_objects()
    world.user.create_cluster("a", bootstrap={"from": {"store": STORE, **point}, "startEmptyIfNoBackup": True})
    world.run(30, seconds=5)
    assert (world.leader("a"), "has no backup" in world.status(*CLUSTER)["message"]) == (None, True)
