"""A schedule reports what its store has: other histories, held backups, and backups whose files are gone."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.metadata import BackupManifest, manifest_name
from etcd_operator.core.store.selection import Query, select
from model.scenarios.builders_schedule import (
    BOTH_KINDS,
    CLUSTER,
    FROM_SCHEDULE,
    RECORDING,
    SCHEDULE,
    accept_as_printed,
    delete_backup_objects,
    is_paused,
    key_count,
    last_backup,
    message,
    printed_source,
    reason,
    restore,
    run_schedule,
    start,
)
from model.simulator.product.continuous import run_async
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE


def wait_for_listing(world: Simulation) -> None:
    world.run(20, seconds=20)
    world.settle()


def apply_namespace_again(world: Simulation, **cluster_fields: Any) -> None:
    """Lose all objects and volumes, and apply the schedule before its cluster."""
    world.user.delete(*SCHEDULE)
    world.user.delete(*CLUSTER)
    delete_backup_objects(world)
    world.settle()
    world.user.delete_data("a")
    world.settle()
    world.user.apply_again(*SCHEDULE)
    world.settle()
    assert not world.status(*SCHEDULE).get("heldBackups")
    world.user.create(*CLUSTER, {**world.user.specs[CLUSTER], **cluster_fields})
    world.settle()


def store_backup_of_drill(world: Simulation, source: BackupManifest) -> str:
    """Store what the same schedule stores in another Kubernetes cluster, which was restored from `source`."""
    now = timestamp(world.now)
    fork = f"{source.cluster_id}.{source.revision}.d1.{int(world.now.timestamp()) - 60}/source"
    name = f"a-auto-{world.now:%Y%m%d-%H%M-%S}"
    manifest = replace(source, name=name, cluster_id="d1", started_at=now, completed_at=now, history=(fork,))
    run_async(world.bucket.put(manifest.data_name, run_async(world.bucket.get(source.data_name))))
    run_async(world.bucket.put(manifest_name(name), manifest.to_json().encode()))
    return name


def lose_files(world: Simulation, *names: str) -> dict[str, bytes]:
    """Delete files as a lifecycle rule would, and return their contents."""
    return {name: world.bucket._objects.pop(name) for name in names}


# --- Other histories


@BOTH_KINDS
def test_namespace_that_was_applied_again_is_reported_until_the_printed_restore(
    world: Simulation, fields: Manifest
) -> None:
    start(world, **fields)
    real = set(world.bucket.backups)
    apply_namespace_again(world)
    assert is_paused(world)
    run_schedule(world, 3)
    assert is_paused(world)
    assert real < set(world.bucket.backups)
    assert restore(world, printed_source(world)) == "Completed"
    assert (key_count(world), is_paused(world)) == (100, False)
    run_schedule(world)
    assert not is_paused(world)


@BOTH_KINDS
def test_acceptance_outlives_its_backup_and_all_objects(world: Simulation, fields: Manifest) -> None:
    start(world, **fields)
    apply_namespace_again(world)
    world.user.fill("a", 30)
    run_schedule(world)
    accepted = world.user.accept("a")
    world.settle()
    assert not is_paused(world)
    run_schedule(world)
    world.user.edit("EtcdBackup", accepted, deletionPolicy="Delete")
    world.run(2)
    world.user.delete("EtcdBackup", accepted)
    run_schedule(world, 3)
    assert accepted not in world.bucket.backups
    assert not is_paused(world)
    assert any(entry.endswith("/accepted") for entry in last_backup(world).history)
    apply_namespace_again(world, bootstrap={"from": {"store": STORE}})
    assert (key_count(world), is_paused(world)) == (30, False)


def test_data_can_be_accepted_before_the_first_run(world: Simulation) -> None:
    start(world)
    apply_namespace_again(world)
    world.user.back_up("a-now")
    world.settle()
    assert is_paused(world)
    accept_as_printed(world)
    assert not is_paused(world)


@BOTH_KINDS
def test_drill_is_reported_again_if_it_writes_after_the_acceptance(world: Simulation, fields: Manifest) -> None:
    start(world, **fields)
    world.run(5, seconds=30)
    first = store_backup_of_drill(world, last_backup(world))
    if fields:
        wait_for_listing(world)
        assert "If a drill shares this store" in message(world)
    run_schedule(world)
    assert (is_paused(world), printed_source(world)["name"]) == (True, first)
    accept_as_printed(world)
    assert not is_paused(world)
    world.run(5, seconds=30)
    second = store_backup_of_drill(world, last_backup(world))
    run_schedule(world)
    assert (is_paused(world), printed_source(world)["name"]) == (True, second)
    assert isinstance(select(run_async(read_catalog(world.bucket)), Query(), world.now), Failed)


def test_reported_history_causes_no_further_writes(world: Simulation) -> None:
    start(world, **RECORDING, schedule="@yearly")
    apply_namespace_again(world)
    wait_for_listing(world)
    assert is_paused(world)
    assert [world.step(20) for _ in range(40)] == [[]] * 40
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})


@BOTH_KINDS
def test_ordinary_use_is_never_reported(world: Simulation, fields: Manifest) -> None:
    def check_schedule() -> None:
        assert not world.status(*SCHEDULE).get("heldBackups"), world.describe()

    world.observers.append(check_schedule)
    start(world, keep_last=5, **fields)
    first = last_backup(world).name
    world.applications.add("a")
    world.user.create_cluster("b")
    world.user.schedule("b", 2, **fields)
    assert restore(world, {"backupRef": {"name": first}}) == "Completed"
    wait_for_listing(world)
    world.user.roll_back("a-back")
    wait_for_listing(world)
    for enabled in (True, False):
        world.user.edit(*CLUSTER, hibernation={"enabled": enabled})
        world.settle()
    world.applications.clear()
    run_schedule(world)
    assert restore(world, FROM_SCHEDULE, "a-again") == "Completed"
    run_schedule(world)
    apply_namespace_again(world, bootstrap={"from": FROM_SCHEDULE})
    wait_for_listing(world)
    run_schedule(world)
    assert world.is_ready(*SCHEDULE)


def test_history_in_a_previous_store_is_forgotten(world: Simulation) -> None:
    start(world)
    apply_namespace_again(world)
    run_schedule(world)
    assert is_paused(world)
    world.bucket.lose_all_objects()
    world.user.edit(*SCHEDULE, store={"s3": {"bucket": "other"}})
    world.settle()
    assert not is_paused(world)


# --- Held backups


def test_held_backup_without_an_object_is_reported_like_the_refusal(world: Simulation) -> None:
    start(world)
    held = last_backup(world).name
    delete_backup_objects(world)
    world.user.delete_all_keys("a")
    run_schedule(world)
    assert [backup["name"] for backup in world.status(*SCHEDULE)["heldBackups"]] == [held]
    assert "is refused" in message(world)
    assert restore(world, FROM_SCHEDULE) == "Failed"
    accept_as_printed(world)
    assert not is_paused(world)
    assert restore(world, FROM_SCHEDULE, "a-again") == "Completed"


def test_restore_of_a_held_backup_ends_the_report_and_does_not_expire_it(world: Simulation) -> None:
    start(world)
    held = last_backup(world).name
    world.user.delete_all_keys("a")
    run_schedule(world, 3)
    assert restore(world, printed_source(world)) == "Completed"
    assert (key_count(world), is_paused(world)) == (100, False)
    run_schedule(world)
    assert (held in world.bucket.backups, is_paused(world)) == (True, False)


# --- Files that are gone


@pytest.mark.parametrize("lost", ["both", "manifest", "data"])
def test_missing_base_closes_its_window_and_is_replaced(world: Simulation, lost: str) -> None:
    start(world, **RECORDING, schedule="@yearly")
    base, lost_at = last_backup(world), world.now
    files = {"manifest": manifest_name(base.name), "data": base.data_name}
    lose_files(world, *(files.values() if lost == "both" else [files[lost]]))
    wait_for_listing(world)
    assert (world.is_ready("EtcdBackup", base.name), reason(world, "EtcdBackup", base.name)) == (False, "Missing")
    (window,) = world.status(*SCHEDULE)["recoveryWindows"]
    assert window["start"] > timestamp(lost_at)
    assert world.is_ready(*SCHEDULE)
    assert restore(world, FROM_SCHEDULE) == "Completed"


def test_missing_segments_close_the_window_and_cause_a_base(world: Simulation) -> None:
    start(world, **RECORDING, schedule="@yearly")
    world.user.fill("a", 10)
    world.run(5, seconds=10)
    lost_at = world.now
    lose_files(world, *world.bucket.segment_names())
    wait_for_listing(world)
    assert all(window["start"] > timestamp(lost_at) for window in world.status(*SCHEDULE)["recoveryWindows"])
    assert restore(world, FROM_SCHEDULE) == "Completed"
    assert key_count(world) == 110


def test_missing_backup_expires_no_other_and_counts_again_when_it_is_back(world: Simulation) -> None:
    start(world)
    first = last_backup(world).name
    world.user.back_up("a-manual")
    run_schedule(world)
    second = last_backup(world)
    files = lose_files(world, second.data_name, manifest_name("a-manual"))
    run_schedule(world)
    assert {reason(world, "EtcdBackup", name) for name in (second.name, "a-manual")} == {"Missing"}
    assert first in world.bucket.backups
    world.bucket._objects.update(files)
    world.user.back_up("a-next")
    world.settle()
    assert all(world.is_ready("EtcdBackup", name) for name in (second.name, "a-manual"))
    assert first not in world.bucket.backups


def test_restore_that_misses_the_last_backup_causes_a_new_one(world: Simulation) -> None:
    start(world)
    lost = last_backup(world)
    lose_files(world, lost.data_name, manifest_name(lost.name))
    del world.kubernetes.backups.by_name[lost.name]
    world.user.restore("a-back", {"backupRef": {"name": lost.name}})
    world.run_until(lambda: world.status("EtcdRestore", "a-back").get("phase") == "Staging")
    world.jobs.are_backups_slow = True  # The new backup starts as soon as the restore has failed.
    world.settle()
    assert world.phase("EtcdRestore", "a-back") == "Failed"
    assert not world.is_ready("EtcdBackup", lost.name)
    assert "lastBackup" not in world.status(*SCHEDULE)
    world.jobs.are_backups_slow = False
    wait_for_listing(world)
    assert last_backup(world).name != lost.name
    assert world.is_ready(*SCHEDULE)


def test_unreadable_store_and_old_listing_prove_nothing(world: Simulation) -> None:
    def check_backups() -> None:
        assert "Missing" not in world.describe()

    world.observers.append(check_backups)
    start(world, **RECORDING)
    for _ in range(3):
        world.run(3, seconds=100)
        world.wait_for_scheduled_backups(1)
    world.bucket.set_state("unreachable")
    world.run(20, seconds=60)
