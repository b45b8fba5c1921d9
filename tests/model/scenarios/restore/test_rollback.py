"""A rollback is an EtcdRestore whose source is the data from before an earlier one."""

from collections.abc import Iterator

import pytest

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders_restore import cluster_with_backup, spec
from model.scenarios.restore.manifests import (
    create,
    delete_all_but_volumes,
    delete_restores,
    restore_manifest,
    rollback_manifest,
)
from model.scenarios.restore.outages import (
    DAY_SECONDS,
    have_outage,
    reason,
    reconcile_restores,
    restore_without_starting,
    run,
    status,
)
from model.simulator.world import World
from support.encryption import RECIPIENT
from support.manifests import annotations


@pytest.fixture
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    world = cluster_with_backup(members=getattr(request, "param", 1))
    yield world
    world.close()


def outcome(world: World, name: str = "undo") -> tuple[str, str]:
    return status(world, name)["phase"], reason(world, name)


def restore_with_snapshot(world: World) -> str:
    """Complete the restore `one`, and return the name of its safety snapshot."""
    world.store.create(restore_manifest("one", safetySnapshot=True))
    run(world, 2)
    snapshot: str = status(world)["safetySnapshot"]
    world.set_backup_status(snapshot, phase="Completed")
    run(world)
    return snapshot


def begin_rollback_with_snapshot(world: World) -> Manifest:
    """Return the safety snapshot of a new rollback."""
    world.store.create(rollback_manifest(safetySnapshot=True))
    run(world, 3)
    snapshot = world.store.get("EtcdBackup", status(world, "undo")["safetySnapshot"])
    assert snapshot is not None
    assert snapshot["metadata"]["labels"][SAFETY_SNAPSHOT_LABEL] == "undo"
    return snapshot


def assert_rollback_ends(world: World, expected: tuple[str, str], text: str = "") -> None:
    """Assert that the rollback ends without changing data or blocking another restore."""
    cluster_id, writes = world.cluster_id, set(world.acknowledged)
    run(world)
    assert outcome(world) == expected
    assert text in status(world, "undo")["message"]
    assert (world.cluster_id, writes <= world.acknowledged) == (cluster_id, True)
    assert RESTORE_ANNOTATION not in annotations(world.cluster)


def test_rollback_returns_the_previous_data_and_leaves_the_earlier_restore_unchanged(world: World) -> None:
    writes = set(world.acknowledged)
    create(world, restore_manifest("one"))
    assert not writes <= world.acknowledged
    earlier = status(world)
    assert "from.beforeRestore: one." in earlier["message"]
    world.kubernetes.backups.unreachable = True
    create(world, rollback_manifest())
    assert writes <= world.acknowledged
    assert (outcome(world), status(world)) == (("Completed", "Completed"), earlier)


def test_deleted_restore_can_be_rolled_back(world: World) -> None:
    writes = set(world.acknowledged)
    snapshot = restore_with_snapshot(world)
    world.edit("EtcdBackup", snapshot, {"spec": {"encryption": {"recipients": [RECIPIENT]}}})
    delete_restores(world)
    own = begin_rollback_with_snapshot(world)
    assert (own["spec"]["store"]["s3"]["bucket"], own["spec"]["encryption"]) == ("b", {"recipients": [RECIPIENT]})
    world.set_backup_status(own["metadata"]["name"], phase="Completed")
    run(world)
    assert writes <= world.acknowledged
    assert own["metadata"]["name"] in status(world, "undo")["message"]


@pytest.mark.parametrize("world", [1, 3], indirect=True)
def test_each_rollback_can_be_rolled_back(world: World) -> None:
    replaced = set(world.acknowledged)
    create(world, restore_manifest("undo-0"))
    for number in range(1, 4):
        assert world.write()
        expected, replaced = replaced, set(world.acknowledged)
        create(world, rollback_manifest(f"undo-{number}", f"undo-{number - 1}"))
        assert outcome(world, f"undo-{number}") == ("Completed", "Completed")
        assert expected <= world.acknowledged
        assert not replaced <= world.acknowledged


# --- A rollback runs once


@pytest.mark.parametrize("loss", ["restores", "all but volumes"])
def test_manifests_that_are_applied_again_are_skipped(world: World, loss: str) -> None:
    create(world, restore_manifest("one"))
    create(world, rollback_manifest())
    if loss == "restores":
        delete_restores(world)
    else:
        delete_all_but_volumes(world)
        world.apply(spec(members=1))
    create(world, restore_manifest("one"), rollback_manifest())
    assert outcome(world, "one") == ("Skipped", "AlreadyFinished")
    assert_rollback_ends(world, ("Skipped", "AlreadyFinished"))


def test_rollback_that_was_applied_with_its_restore_never_runs(world: World) -> None:
    create(world, restore_manifest("one"), rollback_manifest())
    assert outcome(world, "one") == ("Completed", "Completed")
    assert_rollback_ends(world, ("Failed", "Refused"), "To cancel a restore that is still running, delete it.")
    delete_restores(world)
    create(world, rollback_manifest())
    assert_rollback_ends(world, ("Skipped", "AlreadyFinished"))


def test_expired_rollback_needs_another_name(world: World) -> None:
    create(world, restore_manifest("one"))
    world.store.create(rollback_manifest())
    reconcile_restores(world)
    world.tick(DAY_SECONDS)
    assert_rollback_ends(world, ("Failed", "Expired"))
    delete_restores(world)
    create(world, rollback_manifest())
    assert_rollback_ends(world, ("Skipped", "AlreadyFinished"))
    create(world, rollback_manifest("again"))
    assert outcome(world, "again") == ("Completed", "Completed")


# --- Refusals


def test_failed_restore_has_nothing_to_roll_back(world: World) -> None:
    create(world, restore_manifest("earlier"))
    create(world, restore_manifest("one", "missing"))
    world.store.create(rollback_manifest(safetySnapshot=True))
    assert_rollback_ends(world, ("Failed", "Refused"), "no EtcdRestore one has replaced the data")
    create(world, rollback_manifest("again", "earlier"))
    assert outcome(world, "again") == ("Completed", "Completed")


@pytest.mark.parametrize(
    ("obstacle", "cause"),
    [("later restore", "Only the last restore"), ("retention", "no longer available"), ("rebuild", "no longer has")],
)
def test_impossible_rollback_names_the_earlier_safety_snapshot(world: World, obstacle: str, cause: str) -> None:
    snapshot = restore_with_snapshot(world)
    if obstacle == "later restore":
        create(world, restore_manifest("two"))
    elif obstacle == "retention":
        world.tick(8 * DAY_SECONDS)
    else:
        delete_all_but_volumes(world)
        world.apply(spec(members=1))
    world.settle()
    world.tick()
    world.store.create(rollback_manifest())
    assert_rollback_ends(world, ("Failed", "Failed"), cause)
    assert f"restore EtcdBackup {snapshot}." in status(world, "undo")["message"]


def test_rollback_ends_if_another_restore_overtakes_it(world: World) -> None:
    restore_with_snapshot(world)
    snapshot = begin_rollback_with_snapshot(world)["metadata"]["name"]
    create(world, restore_manifest("two"))
    world.set_backup_status(snapshot, phase="Completed")
    assert_rollback_ends(world, ("Failed", "Superseded"))


@pytest.mark.parametrize("stopped", [{"paused": True}, {"hibernation": {"enabled": True}}])
def test_resuming_a_cluster_does_not_start_a_rollback(world: World, stopped: Manifest) -> None:
    create(world, restore_manifest("one"))
    world.apply(spec(members=1, **stopped))
    run(world, 10)
    world.store.create(rollback_manifest())
    run(world, 3)
    world.apply(spec(members=1))
    assert_rollback_ends(world, ("Failed", "ClusterInactive"))


@pytest.mark.parametrize("is_absence_seen", [True, False])
@pytest.mark.parametrize("phase", ["Pending", "Staging"])
def test_rollback_does_not_continue_on_an_adopted_cluster(world: World, phase: str, is_absence_seen: bool) -> None:
    create(world, restore_manifest("one"))
    world.store.create(rollback_manifest())
    reconcile_restores(world)
    run(world, until=lambda: status(world, "undo")["phase"] == phase)
    world.store.delete("EtcdCluster", "a", propagation="Orphan")
    world.settle()
    world.tick(5)
    run(world, 3 if is_absence_seen else 0)
    world.apply(spec(members=1))
    world.settle()
    assert_rollback_ends(world, ("Failed", "ClusterDeleted" if is_absence_seen else "Superseded"))


def test_deleting_a_rollback_cancels_it(world: World) -> None:
    create(world, restore_manifest("one"))
    cluster_id = world.cluster_id
    world.store.create(rollback_manifest())
    run(world, until=lambda: status(world, "undo").get("phase") == "Stopping")
    world.delete("EtcdRestore", "undo")
    reconcile_restores(world)
    run(world)
    assert (world.cluster_id, world.write()) == (cluster_id, True)


# --- Restored data that does not start


def test_stuck_restore_is_rolled_back_without_a_snapshot(world: World) -> None:
    writes = set(world.acknowledged)
    restore_without_starting(world)
    restored_id = world.cluster_id
    world.store.create(rollback_manifest(safetySnapshot=True))
    run(world, until=lambda: status(world, "undo").get("phase") == "Staging")
    assert (status(world)["phase"], status(world, "undo")["phase"]) == ("Starting", "Staging")
    run(world, until=lambda: world.cluster_id != restored_id)
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert writes <= world.acknowledged
    assert (outcome(world, "one"), outcome(world)) == (("Failed", "Superseded"), ("Completed", "Completed"))
    assert "EtcdRestore undo replaced it" in status(world)["message"]


@pytest.mark.parametrize("end", ["deleted", "expired", "paused"])
def test_stuck_restore_completes_if_its_rollback_does_not_run(world: World, end: str) -> None:
    restore_without_starting(world)
    restored_id = world.cluster_id
    world.apply(spec(members=1, paused=end == "paused"))
    world.store.create(rollback_manifest())
    run(world, 1)
    if end == "deleted":
        world.delete("EtcdRestore", "undo")
        reconcile_restores(world)
    world.tick(DAY_SECONDS)
    world.apply(spec(members=1))
    run(world, 5)
    assert status(world)["phase"] == "Starting"
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert (world.cluster_id, outcome(world, "one")) == (restored_id, ("Completed", "Completed"))


def test_only_its_rollback_overtakes_a_stuck_restore(world: World) -> None:
    create(world, restore_manifest("earlier"))
    restore_without_starting(world)
    for manifest in (restore_manifest("two"), rollback_manifest(before="earlier")):
        world.store.create(manifest)
    run(world, 5)
    assert {reason(world, "two"), reason(world, "undo")} == {"WaitingForOtherRestore"}


# --- The safety snapshot


@pytest.mark.parametrize("remedy", ["completed", "waived", "none"])
def test_rollback_waits_for_its_safety_snapshot(world: World, remedy: str) -> None:
    restore_with_snapshot(world)
    cluster_id, snapshot = world.cluster_id, begin_rollback_with_snapshot(world)["metadata"]["name"]
    world.set_backup_status(snapshot, phase="Failed", message="The store is read-only.")
    run(world, 10)
    assert (world.cluster_id, outcome(world)) == (cluster_id, ("Pending", "SnapshotFailed"))
    if remedy == "waived":
        world.edit("EtcdRestore", "undo", {"spec": {"safetySnapshot": False}})
    else:
        world.tick(DAY_SECONDS if remedy == "none" else 1)
        world.set_backup_status(snapshot, phase="Completed")
    run(world)
    assert (reason(world, "undo"), world.cluster_id == cluster_id) == (
        ("Expired", True) if remedy == "none" else ("Completed", False)
    )


def test_outage_does_not_waive_the_snapshot_of_a_rollback(world: World) -> None:
    restore_with_snapshot(world)
    cluster_id = world.cluster_id
    have_outage(world)
    world.store.create(rollback_manifest(safetySnapshot=True))
    run(world, 3)
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert (world.cluster_id, reason(world, "undo")) == (cluster_id, "Snapshotting")


def test_rollback_waits_for_a_store_for_its_snapshot(world: World) -> None:
    create(world, restore_manifest("one"))
    create(world, rollback_manifest(safetySnapshot=True))
    assert outcome(world) == ("Pending", "SnapshotFailed")
    assert "has no backup store" in status(world, "undo")["message"]
    world.set_backup_status("manual", phase="Completed")
    run(world, 2)
    assert reason(world, "undo") == "Snapshotting"


def test_rollback_saves_no_plain_text_without_the_private_key_that_it_names(world: World) -> None:
    restore_with_snapshot(world)
    create(world, rollback_manifest(safetySnapshot=True, decryption={"identityRef": {"name": "deleted"}}))
    assert (reason(world, "undo"), len(world.store.all("EtcdBackup"))) == ("SnapshotFailed", 1)


@pytest.mark.parametrize(
    ("fields", "bucket"),
    [
        ({}, "first"),
        ({"suspend": True}, "second"),
        ({"encryption": {"recipients": ["age1" + "q" * 58]}}, "second"),
    ],
    ids=["active", "suspended", "mistyped recipient"],
)
def test_rollback_saves_its_snapshot_in_the_store_of_a_working_schedule(
    world: World, fields: Manifest, bucket: str
) -> None:
    restore_with_snapshot(world)
    for name, extra in (("first", fields), ("second", {})):
        schedule = {"clusterRef": {"name": "a"}, "schedule": "@daily", "store": {"s3": {"bucket": name}}, **extra}
        world.store.create(
            {
                "apiVersion": API_VERSION,
                "kind": "EtcdBackupSchedule",
                "metadata": {"name": name, "namespace": "ns"},
                "spec": schedule,
            }
        )
    assert begin_rollback_with_snapshot(world)["spec"]["store"]["s3"]["bucket"] == bucket
