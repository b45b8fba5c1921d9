"""A request that discards data expires, and applies only to the data that the cluster had when it was made."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from datetime import timedelta

import pytest

from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.kube.names import CLUSTER_RECORD, Manifest
from model.scenarios.builders import condition, run_until
from model.scenarios.builders_restore import cluster_with_backup, spec
from model.scenarios.restore import quorum_loss as recovery
from model.scenarios.restore.manifests import delete_all_but_volumes, restore_manifest, rollback_manifest
from model.scenarios.restore.outages import (
    DAY_SECONDS,
    assert_never_runs,
    have_outage,
    reason,
    reconcile_restores,
    restore_without_starting,
    run,
    status,
)
from model.simulator.world import World
from support.manifests import annotations


@pytest.fixture
def world() -> Iterator[World]:
    world = cluster_with_backup(members=1)
    yield world
    world.close()


@contextmanager
def unreadable_record(world: World) -> Iterator[None]:
    record = annotations(world.store.get("ConfigMap", "a-config"))[CLUSTER_RECORD]
    world.store.patch("ConfigMap", "a-config", {"metadata": {"annotations": {CLUSTER_RECORD: "{"}}})
    yield
    world.store.patch("ConfigMap", "a-config", {"metadata": {"annotations": {CLUSTER_RECORD: record}}})


@contextmanager
def rejected_status(world: World) -> Iterator[None]:
    world.operator.kube.denied["apply status"] = Forbidden(status=403, reason="Forbidden", message="denied")
    yield
    world.operator.kube.denied.clear()


# --- The safety snapshot


def test_outage_does_not_waive_a_failed_safety_snapshot(world: World) -> None:
    cluster_id = world.cluster_id
    world.store.create(restore_manifest("one", safetySnapshot=True))
    run(world, 2)
    world.set_backup_status(status(world)["safetySnapshot"], phase="Failed", message="The store is read-only.")
    have_outage(world)
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert (world.cluster_id, reason(world)) == (cluster_id, "SnapshotFailed")


def test_restore_requested_during_an_outage_waits_for_its_safety_snapshot(world: World) -> None:
    cluster_id = world.cluster_id
    have_outage(world)
    world.store.create(restore_manifest("one", safetySnapshot=True))
    run(world, 3)
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert (world.cluster_id, reason(world)) == (cluster_id, "Snapshotting")


def test_cluster_without_any_data_is_restored_without_a_safety_snapshot(world: World) -> None:
    world.wipe("a-0")
    run(world, 10, seconds=10)
    world.store.create(restore_manifest("one", safetySnapshot=True))
    run(world)
    assert status(world)["phase"] == "Completed"


# --- Expiry


@pytest.mark.parametrize("outcome", ["Failed", "Running"])
def test_restore_expires_while_it_waits_for_its_safety_snapshot(world: World, outcome: str) -> None:
    world.store.create(restore_manifest("one", safetySnapshot=True))
    run(world, 2)
    snapshot = status(world)["safetySnapshot"]
    world.set_backup_status(snapshot, phase=outcome)
    world.tick(DAY_SECONDS)
    world.set_backup_status(snapshot, phase="Completed")
    assert_never_runs(world, "Expired")


def test_restore_expires_while_its_backup_is_missing(world: World) -> None:
    manifest = restore_manifest("one")
    manifest["spec"]["from"] = {"backupRef": {"name": "old"}}
    world.store.create(manifest)
    run(world, 2)
    reconcile_restores(world)
    assert 0 < (world.operator.result.requeue_after or 0) <= 1801
    world.tick(DAY_SECONDS)
    world.set_backup_status("old", phase="Completed")
    assert_never_runs(world, "Expired")
    assert "EtcdBackup old does not exist" in status(world)["message"]


def test_restore_expires_while_the_store_is_unreachable(world: World) -> None:
    world.kubernetes.backups.unreachable = True
    world.store.create(restore_manifest("one"))
    run(world, 10, seconds=200)
    world.kubernetes.backups.unreachable = False
    assert_never_runs(world, "Expired")


@pytest.mark.parametrize(("phase", "clock_offset_days"), [(None, -2), ("Staging", -2), ("Stopping", 0)])
def test_restore_expires_while_the_operator_is_down(world: World, phase: str | None, clock_offset_days: int) -> None:
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world).get("phase") == phase)
    world.operator.restart()
    world.tick(DAY_SECONDS)
    world.operator.clock_offset = timedelta(days=clock_offset_days)
    assert_never_runs(world, "Expired")


def test_operator_clock_that_is_ahead_does_not_expire_a_restore(world: World) -> None:
    world.operator.clock_offset = timedelta(hours=2)
    world.store.create(restore_manifest("one"))
    run(world)
    assert status(world)["phase"] == "Completed"


def test_restore_that_switched_in_time_completes_later(world: World) -> None:
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world).get("phase") == "Starting")
    world.tick(DAY_SECONDS)
    run(world)
    assert status(world)["phase"] == "Completed"


def test_restore_expires_in_a_cluster_that_was_paused_during_staging(world: World) -> None:
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world).get("phase") == "Staging")
    world.reconcile()
    world.apply(spec(members=1, paused=True))
    run(world, 4, seconds=DAY_SECONDS)
    assert status(world)["phase"] == "Failed"
    world.apply(spec(members=1))
    assert_never_runs(world, "Expired")


def test_expired_restore_is_skipped_when_its_manifest_is_applied_again(world: World) -> None:
    cluster_id = world.cluster_id
    world.store.create(restore_manifest("one"))
    world.tick(DAY_SECONDS)
    run(world)
    delete_all_but_volumes(world)
    world.apply(spec(members=1))
    world.settle()
    world.store.create(restore_manifest("one"))
    run(world)
    assert (world.cluster_id, status(world)["phase"]) == (cluster_id, "Skipped")


# --- The cluster that the user meant


@pytest.mark.parametrize("stopped", [{"paused": True}, {"hibernation": {"enabled": True}}])
def test_resuming_a_cluster_does_not_start_a_restore(world: World, stopped: Manifest) -> None:
    world.apply(spec(members=1, **stopped))
    run(world, 10)
    world.store.create(restore_manifest("one"))
    run(world, 3)
    world.apply(spec(members=1))
    assert_never_runs(world, "ClusterInactive")


@pytest.mark.parametrize("outage_seconds", [0, 15])
@pytest.mark.parametrize("seconds_until_resume", [0, 15])
@pytest.mark.parametrize("is_pause_seen", [True, False])
@pytest.mark.parametrize("stopped", [{"paused": True}, {"hibernation": {"enabled": True}}])
def test_restore_from_a_pause_does_not_run_if_the_operator_was_down(
    world: World, stopped: Manifest, is_pause_seen: bool, seconds_until_resume: int, outage_seconds: int
) -> None:
    world.apply(spec(members=1, **stopped))
    run(world, 10 if is_pause_seen else 0)
    world.store.create(restore_manifest("one"))
    world.tick(seconds_until_resume)
    world.apply(spec(members=1))
    world.tick(outage_seconds)
    world.operator.restart()
    assert_never_runs(world, "ClusterInactive")


@pytest.mark.parametrize("is_rollback", [False, True])
def test_request_ends_if_the_status_did_not_show_the_hibernation_yet(world: World, is_rollback: bool) -> None:
    if is_rollback:
        world.store.create(restore_manifest("one"))
        run(world)
    cluster_id = world.cluster_id
    world.apply(spec(members=1, hibernation={"enabled": True}))
    world.reconcile({1: "crash after"})
    if is_rollback:
        world.store.create(rollback_manifest("two"))
    else:
        world.store.create(restore_manifest("two"))
    reconcile_restores(world)
    for _ in range(3):
        world.reconcile()
    world.apply(spec(members=1))
    run(world, 60)
    assert (world.cluster_id, reason(world, "two")) == (cluster_id, "ClusterInactive")


def test_restore_from_a_pause_does_not_run_after_the_cluster_is_repaired(world: World) -> None:
    world.apply(spec(members=1, paused=True))
    with unreadable_record(world):
        run(world, 3)
        world.store.create(restore_manifest("one"))
        run(world, 3)
    world.apply(spec(members=1))
    assert_never_runs(world, "ClusterInactive")


@pytest.mark.parametrize("outage_seconds", [1, 60])
@pytest.mark.parametrize("edit", ["before the request", "with the request", "after it was seen"])
def test_ordinary_edit_of_the_cluster_does_not_end_a_restore(world: World, edit: str, outage_seconds: int) -> None:
    edited = spec(members=1, healing={"replaceAfter": "10m"})
    if edit == "before the request":
        world.apply(edited)
        run(world, 1)
    world.store.create(restore_manifest("one", safetySnapshot=True))
    world.tick(outage_seconds)
    if edit == "with the request":
        world.apply(edited)
    run(world, 3, seconds=10)
    if edit == "after it was seen":
        world.apply(edited)
    run(world, 3, seconds=10)
    assert reason(world) == "Snapshotting"


def test_restore_runs_a_second_after_the_operator_has_seen_the_resume(world: World) -> None:
    for is_paused in (True, False):
        world.apply(spec(members=1, paused=is_paused))
        run(world, 1)
    world.store.create(restore_manifest("one"))
    run(world)
    assert status(world)["phase"] == "Completed"


@pytest.mark.parametrize("phase", [None, "Staging"])
def test_restore_does_not_follow_a_recreated_cluster(world: World, phase: str | None) -> None:
    world.kubernetes.backups.unreachable = True
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world).get("phase") == phase)
    world.delete("EtcdCluster", "a")
    world.settle()
    world.kubernetes.backups.unreachable = False
    world.apply(spec(members=1))
    world.settle()
    assert_never_runs(world, "Superseded")


def test_restore_does_not_run_on_a_cluster_that_was_applied_with_it(world: World) -> None:
    """Git applies both after all volumes were lost, and the cluster starts from a newer backup."""
    world.back_up("new")
    world.apply(spec(members=1, storage={"deletionPolicy": "Delete"}))
    world.settle()
    world.delete("EtcdCluster", "a")
    world.settle()
    source = {"store": {"s3": {"bucket": "b"}}, "name": "new"}
    world.apply(spec(members=1, bootstrap={"from": source}))
    world.store.create(restore_manifest("one"))
    reconcile_restores(world)
    world.settle()
    assert_never_runs(world, "Superseded")


def test_restore_does_not_overwrite_the_result_of_another_restore(world: World) -> None:
    world.store.create(restore_manifest("first"))
    run(world, 1)
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world, "first")["phase"] == "Completed")
    assert_never_runs(world, "Superseded")


def test_restore_does_not_overwrite_the_result_of_a_quorum_recovery() -> None:
    world = cluster_with_backup()
    recovery.lose_volumes(world)
    run_until(world, lambda: "quorumLost" in (world.cluster or {})["status"])
    world.kubernetes.backups.unreachable = True
    world.store.create(restore_manifest("one"))
    run(world, 5)
    recovery.request_recovery(world)
    run_until(world, lambda: "Completed" in world.recovery())
    world.kubernetes.backups.unreachable = False
    assert_never_runs(world, "Superseded")
    world.close()


# --- After the switch


def test_starting_restore_completes_without_its_request(world: World) -> None:
    restore_without_starting(world)
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTORE_ANNOTATION: None}}})
    world.kubernetes.nodes.unschedulable.clear()
    run(world)
    assert status(world)["phase"] == "Completed"


def test_starting_restore_does_not_deny_its_switch_after_the_cluster_is_recreated(world: World) -> None:
    restore_without_starting(world)
    world.delete("EtcdCluster", "a")
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    world.apply(spec(members=1))
    run(world)
    assert (status(world)["phase"], reason(world)) == ("Failed", "ClusterDeleted")


# --- Quorum recovery


def loss_id(world: World) -> str:
    return str((world.cluster or {})["status"]["quorumLost"]["id"])


def assert_only_a_new_confirmation_recovers(world: World, earlier: Manifest) -> None:
    for request in (earlier, {}, earlier):
        world.apply(recovery.spec(**request))
        run(world, 5)
        assert not world.recovery()
    assert f"set spec.recovery.confirm to {loss_id(world)}" in condition(world, "Progressing")["message"]
    recovery.request_recovery(world)
    run_until(world, lambda: bool(world.recovery()))
    world.close()


def test_rejected_recovery_does_not_start_when_the_obstacle_disappears_later() -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    request = world.recovery_request("a-2")
    world.apply(recovery.spec(**request))
    run(world, 70)  # Pending pods have a minute to start.
    assert "may have newer data" in condition(world, "Progressing")["message"]
    world.tick(DAY_SECONDS)
    recovery.lose_volumes(world)
    world.kubernetes.nodes.unschedulable.clear()
    run(world, 20)
    assert_only_a_new_confirmation_recovers(world, request)


@pytest.mark.parametrize("obstacle", ["restart", "hang"])
def test_recovery_that_the_operator_could_not_start_does_not_run_later(obstacle: str) -> None:
    world = recovery.cluster_without_quorum(recovery.lose_volumes)
    request = world.recovery_request("a-2", accept_data_loss=True)
    world.apply(recovery.spec(**request))
    world.tick(720)
    if obstacle == "restart":
        world.operator.restart()
    assert_only_a_new_confirmation_recovers(world, request)


@pytest.mark.parametrize("is_recorded", [False, True])
def test_resuming_a_cluster_does_not_start_a_recovery(is_recorded: bool) -> None:
    """Each pause follows its request, because the CRD rejects a request during a pause."""
    world = recovery.cluster_without_quorum(recovery.lose_volumes)
    if is_recorded:
        world.apply(recovery.spec(**world.recovery_request("a-2", accept_data_loss=True)))
        world.reconcile({1: "fail after"})
        assert world.recovery()
    for _ in range(2):  # The second time, the user confirms the ID that replaced the first one.
        request = world.recovery_request("a-2", accept_data_loss=True)
        world.apply(recovery.spec(**request))
        world.apply(recovery.spec(**request).model_copy(update={"paused": True}))
        run(world, 3)
    message = condition(world, "Ready")["message"]
    world.apply(recovery.spec(**request))
    run(world, 3)
    assert_only_a_new_confirmation_recovers(world, request)
    assert "A pause ends any request in spec.recovery." in message


@pytest.mark.parametrize("has_started", [False, True])
def test_withdrawn_recovery_does_not_run_when_its_manifest_is_applied_again(has_started: bool) -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    request = world.recovery_request("a-2", accept_data_loss=has_started)
    world.apply(recovery.spec(**request))
    world.reconcile({2: "crash before"})
    assert bool(world.recovery()) == has_started
    world.apply(recovery.spec())
    world.reconcile()
    world.apply(recovery.spec(**request))
    world.reconcile()
    assert_only_a_new_confirmation_recovers(world, request)


def test_quorum_loss_can_be_confirmed_hours_after_it_was_reported() -> None:
    world = recovery.cluster_without_quorum(recovery.lose_volumes)
    request = world.recovery_request("a-2")
    run(world, 20, seconds=60)
    for _ in range(60):
        assert "apply status" not in world.reconcile()
        world.tick(60)
    world.apply(recovery.spec(**request))
    run_until(world, lambda: bool(world.recovery()))
    world.close()


@pytest.mark.parametrize("tick_seconds", [10, 3600])
@pytest.mark.parametrize("stage", ["unsent", "sent", "seen", "recorded"])
def test_recovery_that_the_operator_missed_does_not_apply_to_a_later_outage(tick_seconds: int, stage: str) -> None:
    """`stage` is how far the request got before the operator stopped."""
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    request = world.recovery_request("a-2", accept_data_loss=True)
    if stage == "seen":
        world.apply(recovery.spec(**world.recovery_request("a-2")))
        run(world, 2)
        assert "expiresAt" in (world.cluster or {})["status"]["quorumLost"]
    if stage != "unsent":
        world.apply(recovery.spec(**request))
    if stage == "recorded":
        world.reconcile({1: "crash after"})
        assert world.recovery()
    world.kubernetes.nodes.unschedulable.clear()
    for _ in range(10):
        world.tick(tick_seconds)
    assert world.write()
    recovery.lose_nodes(world)
    world.tick()
    world.operator.restart()
    run(world, 3)
    assert_only_a_new_confirmation_recovers(world, request)


def test_operator_that_starts_while_blocked_does_not_adopt_the_id_of_a_loss() -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    request = world.recovery_request("a-2", accept_data_loss=True)
    with unreadable_record(world):
        world.operator.restart()
        run(world, 3)
        assert world.has_condition_reason("RecordUnreadable")
    assert_only_a_new_confirmation_recovers(world, request)


@pytest.mark.parametrize("obstacle", [unreadable_record, rejected_status])
def test_id_that_stayed_in_the_status_does_not_apply_to_a_later_outage(
    obstacle: Callable[[World], AbstractContextManager[None]],
) -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    request = world.recovery_request("a-2", accept_data_loss=True)
    with obstacle(world):
        world.kubernetes.nodes.unschedulable.clear()
        run(world, 10, seconds=360)
        assert world.write()
        if obstacle is unreadable_record:
            assert "quorumLost" not in (world.cluster or {})["status"]
        recovery.lose_nodes(world)
        run(world, 5, seconds=10)
    run(world, 5, seconds=60)
    assert_only_a_new_confirmation_recovers(world, request)


def test_consent_to_data_loss_from_an_earlier_outage_does_not_count() -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    earlier_id = loss_id(world)
    world.apply(recovery.spec(acceptDataLoss=earlier_id))
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    recovery.lose_nodes(world)
    run_until(world, lambda: "quorumLost" in (world.cluster or {})["status"])
    world.apply(recovery.spec(**world.recovery_request("a-2") | {"acceptDataLoss": earlier_id}))
    run(world, 70)  # Pending pods have a minute to start.
    assert not world.recovery()
    assert f"set spec.recovery.acceptDataLoss to {loss_id(world)}" in condition(world, "Progressing")["message"]
    recovery.request_recovery(world)
    run_until(world, lambda: bool(world.recovery()))
    world.close()
