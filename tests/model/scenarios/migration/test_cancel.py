"""A canceled cutover ends with a writable source and an empty, open target."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden, Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.migration.observe import Observer
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.kube.names import OLD_DATA, Manifest
from model.scenarios.builders_migration import CANCELABLE, migration_in
from model.simulator.migration_world import KUBEADM, MIGRATION, MigrationWorld
from model.simulator.operator import Fault
from model.simulator.sweep import sweep_writes

RUNNING = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}


def _fail_node(world: MigrationWorld) -> None:
    world.is_guest_node_down = True
    world.step_target()


def _delete_target(world: MigrationWorld) -> None:
    world.delete("EtcdCluster", "a")


def _delete_in_foreground(world: MigrationWorld) -> None:
    world.delete("EtcdMigration", "m", "Foreground")
    world.tick()


#: Each interruption, and the reason for the cancellation. None means that it depends on the phase or cannot be read.
INTERRUPTIONS: dict[str, tuple[Callable[[MigrationWorld], None], str | None]] = {
    "cancel": (lambda world: world.set_spec(confirm=None), "Canceled"),
    "delete": (lambda world: world.delete("EtcdMigration", "m"), None),
    "delete in the foreground": (_delete_in_foreground, None),
    "deadline": (lambda world: world.stop_operator(700), "DeadlineExceeded"),
    "node failure": (_fail_node, None),
    "target deleted": (_delete_target, None),
}


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("phase", CANCELABLE[::-1])
@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_interruption_cancels_the_cutover(interruption: str, phase: str) -> None:
    world = migration_in(phase, kubeadm=KUBEADM)
    interrupt, reason = INTERRUPTIONS[interruption]
    interrupt(world)
    world.assert_canceled(reason)


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("delay", range(18))
def test_cancel_at_any_point_of_the_restore(delay: int) -> None:
    world = migration_in("Restoring")
    world.reconcile_migration()
    for _ in range(delay):
        world.step_target()
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")


@pytest.mark.parametrize("fault", ["crash after", "fail after"])
def test_cancellation_survives_a_fault_at_every_write(fault: Fault) -> None:
    world = migration_in("Verifying", kubeadm=KUBEADM)
    world.fault = fault
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash before", "fail before", "between"])
def test_cancellation_survives_one_fault_at_any_write(fault: Fault) -> None:
    world = migration_in("Verifying", kubeadm=KUBEADM)
    with sweep_writes(world.operator, fault, key=MIGRATION):
        world.set_spec(confirm=None)
        world.assert_canceled("Canceled")


def test_second_attempt_after_a_rollback_completes() -> None:
    world = migration_in("Restoring", kubeadm=KUBEADM)
    first = world.status.attempt
    world.pods.finds_mismatch = True
    world.assert_canceled("VerificationFailed")
    world.pods.finds_mismatch = False
    world.step(3600)
    assert (world.status.phase, world.reconcile_migration()) == ("Canceled", [])
    world.set_spec(confirm=None)
    world.run_to("ReadyForCutover")
    world.confirm()
    world.assert_completed()
    assert first is not None
    assert int(first.fence_id, 16) not in world.source.fences


@pytest.mark.parametrize(
    ("program", "reason"), [("migration-copy", "CopyFailed"), ("migration-verify", "VerificationFailed")]
)
def test_failing_pod_cancels_the_cutover(program: str, reason: str) -> None:
    world = migration_in("Copying")
    world.pods.failures = {program: 99, "migration-lift": 2}
    world.assert_canceled(reason)


@pytest.mark.parametrize("phase", ["Restoring", "Verifying", "Switching"])
def test_fence_that_was_lifted_by_hand_cancels_the_cutover(phase: str) -> None:
    world = migration_in(phase)
    world.stop_operator(40)
    world.source.fences.clear()
    world.assert_canceled("FenceLifted")


def test_lift_is_repeated_until_a_lost_copy_pod_has_stopped() -> None:
    world = migration_in("Copying")
    world.step()
    (uid,) = (pod["metadata"]["uid"] for pod in world.pods_named("m-copy"))
    world.pods.stalled.add(uid)
    world.set_spec(confirm=None)
    world.run_until(lambda: world.condition("Degraded") == ("True", "CopyPodStuck"))
    world.pods.run_step(uid)
    assert world.source.fences
    world.run_until(lambda: not world.source.fences, steps=15)
    assert world.status.phase == "Canceling"
    world.pods.stalled.clear()
    world.assert_canceled("Canceled")


def test_lift_that_started_before_the_copy_pod_stopped_is_not_final() -> None:
    world = migration_in("Copying")
    world.step()
    (uid,) = (pod["metadata"]["uid"] for pod in world.pods_named("m-copy"))
    world.pods.stalled.add(uid)
    world.set_spec(confirm=None)
    world.run_until(lambda: any(pod["status"]["phase"] == "Succeeded" for pod in world.pods_named("m-lift")))
    world.pods.run_step(uid)
    world.pods.stalled.clear()
    world.tick()
    world.assert_canceled("Canceled")


def test_force_deleted_copy_pod_does_not_fence_the_source_after_the_cancellation() -> None:
    world = migration_in("Copying")
    world.reconcile_migration()
    (pod,) = world.pods_named("m-copy")
    world.store.remove(pod)
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")
    world.pods.run_deleted(pod)
    assert not world.source.fences


@pytest.mark.parametrize("cause", ["failing pods", "hanging pods", "failing webhook"])
def test_cancellation_that_cannot_lift_the_fence_is_degraded_and_backs_off(cause: str) -> None:
    world = migration_in("Restoring")
    world.source.is_reachable = False
    if cause == "failing webhook":
        world.operator.kube.denied["create Pod"] = Unavailable(status=500, reason="InternalError", message="webhook")
    world.set_spec(confirm=None)
    world.run_to("Canceling")
    names = set()
    for step in range(60):
        world.reconcile_migration()
        names |= {pod["metadata"]["name"] for pod in world.pods_named("m-lift")}
        if cause == "hanging pods":
            for pod in world.pods_named("m-lift"):
                pod["status"] = {"phase": "Running", "containerStatuses": [{"name": "migration", "state": RUNNING}]}
                world.pods.stalled.add(pod["metadata"]["uid"])
        assert step < 7 or world.condition("Degraded") == ("True", "LiftFailed")
        world.tick(5)
        world.tick(5)
    assert len(names) <= 12
    world.reconcile_migration()
    assert (world.operator.result.requeue_after or 0) >= 2


def test_rejection_that_names_the_pod_does_not_change_the_status_on_every_retry() -> None:
    world = migration_in("Restoring")
    world.set_spec(confirm=None)
    world.run_to("Canceling")

    async def reject(manifest: Manifest) -> Manifest:
        raise Forbidden(status=403, reason="Forbidden", message=f"pods {manifest['metadata']['name']} is forbidden")

    world.operator.kube.create = reject  # type: ignore[method-assign,assignment]
    for _ in range(3):
        world.step()
    assert "apply status" not in world.reconcile_migration()


def test_lift_pod_on_a_failed_node_is_replaced() -> None:
    world = migration_in("Restoring")
    world.set_spec(confirm=None)
    world.run_until(lambda: world.pods_named("m-lift"))
    world.pods.stalled = {pod["metadata"]["uid"] for pod in world.pods_named("m-lift")}
    world.run_until(lambda: not world.source.fences, seconds=10, steps=12)


def test_source_is_lifted_while_the_target_cannot_roll_back() -> None:
    world = migration_in("Verifying")
    world.edit("EtcdCluster", "a", {"spec": {"paused": True}})
    world.set_spec(confirm=None)
    world.run_until(lambda: world.condition("SourceFenced")[0] == "False", steps=6)
    world.step()
    assert (world.status.phase, world.condition("Degraded")) == ("Canceling", ("True", "TargetNotReset"))
    assert "Set its spec.paused to false." in (world.status.message or "")
    assert "PersistentVolumeClaims" not in (world.status.message or "")
    world.edit("EtcdCluster", "a", {"spec": {"paused": False}})
    world.assert_canceled("Canceled")


def test_refused_rollback_is_reported_and_can_be_retried() -> None:
    world = migration_in("Verifying")
    claim = world.store.get("PersistentVolumeClaim", "data-a-0")
    assert claim is not None
    old_data = {OLD_DATA: claim["metadata"]["annotations"][OLD_DATA]}
    world.set_spec(confirm=None)
    world.reconcile_migration()
    world.reconcile_migration()
    world.operator.kube.denied["patch PersistentVolumeClaim"] = Forbidden(status=403, reason="Forbidden", message="no")
    world.edit("PersistentVolumeClaim", "data-a-0", {"metadata": {"annotations": {OLD_DATA: None}}})
    world.run_until(lambda: world.condition("Degraded") == ("True", "TargetNotReset"), steps=10)
    world.operator.kube.denied.clear()
    world.edit("PersistentVolumeClaim", "data-a-0", {"metadata": {"annotations": old_data}})
    world.delete("EtcdRestore", world.status.restore or "")
    world.assert_canceled("Canceled")


@pytest.mark.parametrize("cause", ["rejected pod", "unreachable source"])
def test_deletion_waits_and_shows_the_command_while_the_lift_fails(cause: str) -> None:
    world = migration_in("Restoring")
    if cause == "rejected pod":
        world.operator.kube.denied["create Pod"] = Forbidden(status=403, reason="Forbidden", message="exceeded quota")
    else:
        world.source.is_reachable = False
    world.delete("EtcdMigration", "m")
    world.run_until(lambda: world.condition("Degraded") == ("True", "LiftFailed"), steps=10)
    flags = "--endpoints=https://192.0.2.1:2379 --cacert=ca.crt --cert=tls.crt --key=tls.key"
    assert world.status.lift_fence_command == f"etcdctl {flags} alarm disarm"
    world.operator.kube.denied.clear()
    world.source.is_reachable = True
    world.assert_canceled()


@pytest.mark.parametrize(
    ("phase", "kind", "reason"),
    [
        ("Copying", "PersistentVolumeClaim", "CopyFailed"),
        ("Copying", "Pod", "CopyFailed"),
        ("Restoring", "EtcdRestore", "RestoreFailed"),
        ("Restoring", "ApiServerBinding", "ControlPlaneNotReady"),
    ],
)
def test_deleted_object_cancels_the_cutover(phase: str, kind: str, reason: str) -> None:
    world = migration_in(phase, kubeadm=KUBEADM)
    for _ in range(1 if phase == "Copying" else 3):
        world.step()
    for raw in world.store.all(kind, {"externaletcd.io/migration": "m"}):
        world.delete(kind, raw["metadata"]["name"])
    world.assert_canceled(reason)


def test_copy_is_rolled_back_after_its_restore_was_deleted() -> None:
    world = migration_in("Verifying")
    world.delete("EtcdRestore", world.status.restore or "")
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")


def test_rejected_restore_cancels_at_once() -> None:
    world = migration_in("Preparing")
    world.operator.kube.denied["create EtcdRestore"] = Forbidden(status=403, reason="Forbidden", message="quota")
    world.assert_canceled("RequestRejected")


def test_target_that_is_opened_before_it_has_the_copy_cancels_the_cutover() -> None:
    world = migration_in("Copying")
    world.step()
    assert world.status.attempt is not None
    world.lift_fence(int(world.status.attempt.fence_id, 16))
    world.assert_canceled("TargetChanged")


def test_copy_that_is_opened_during_a_cancellation_is_neither_rolled_back_nor_lifted() -> None:
    world = migration_in("Verifying")
    world.set_spec(confirm=None)
    world.run_to("Canceling")
    assert world.status.attempt is not None
    world.is_opened_by_hand = True
    world.lift_fence(int(world.status.attempt.fence_id, 16))
    world.run_to("Canceled")
    assert world.condition("Degraded") == ("True", "OpenedByHand")
    assert world.source.fences
    assert world.write()


def test_copy_that_is_opened_while_its_rollback_is_pending_keeps_the_source_fenced() -> None:
    world = migration_in("Verifying")
    world.set_spec(confirm=None)
    world.run_until(lambda: world.pods_named("m-lift"), seconds=0)
    world.pods.stalled = {pod["metadata"]["uid"] for pod in world.pods_named("m-lift")}
    world.run_until(lambda: world.restore["phase"] == "Staging")
    assert world.status.attempt is not None
    world.is_opened_by_hand = True
    world.lift_fence(int(world.status.attempt.fence_id, 16))
    world.run_to("Canceled")
    assert world.condition("Degraded") == ("True", "OpenedByHand")
    assert world.source.fences


def test_copy_that_only_the_verify_pod_saw_open_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    world = migration_in("Restoring")
    world.run_until(lambda: world.pods_named("m-verify"))
    world.pods.stalled = {pod["metadata"]["uid"] for pod in world.pods_named("m-verify")}
    world.run_to("Verifying")
    assert world.status.attempt is not None
    world.is_opened_by_hand = True
    world.lift_fence(int(world.status.attempt.fence_id, 16))
    world.pods.stalled.clear()

    async def time_out(*_: object, **__: object) -> None:
        raise EtcdError(ErrorKind.TIMEOUT, "timed out")

    monkeypatch.setattr(Observer, "_query", time_out)
    world.run_to("Completed")
    assert world.condition("Degraded") == ("True", "OpenedByHand")
    assert world.source.fences


def test_no_command_is_offered_that_would_clear_another_fence() -> None:
    world = migration_in("Copying")
    world.source.fences.add(7)
    world.run_to("Canceling")
    assert world.condition("Degraded") == ("True", "SourceAlarm")
    assert world.status.lift_fence_command is None
    world.run_to("Canceled")
    assert world.source.fences == {7}


def test_lift_command_includes_corrected_endpoints() -> None:
    world = migration_in("Restoring")
    world.set_spec(confirm=None)
    world.run_to("Canceling")
    world.set_spec(source={"endpoints": ["https://192.0.2.9:2379"]})
    world.reconcile_migration()
    assert "https://192.0.2.9:2379" in (world.status.lift_fence_command or "")


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        ("EtcdCluster", "Canceled"),
        ("EtcdRestore", "DeadlineExceeded"),
        ("ApiServerBinding", "Canceled"),
        ("Secret", "DeadlineExceeded"),
    ],
)
def test_unreadable_object_does_not_prevent_the_lift(monkeypatch: pytest.MonkeyPatch, kind: str, reason: str) -> None:
    world = migration_in("Verifying", kubeadm=KUBEADM)
    kube_type = type(world.operator.kube)
    original = kube_type.get

    async def get(kube: Any, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        if resource.kind == kind == "Secret":
            raise Forbidden(status=403, reason="Forbidden", message="forbidden")
        raw = await original(kube, resource, namespace, name)
        return {**raw, "status": {"observedGeneration": "x"}} if raw and resource.kind == kind else raw

    with monkeypatch.context() as patch:
        patch.setattr(kube_type, "get", get)
        world.reconcile_migration()
        assert (world.status.phase, world.condition("Degraded")) == ("Verifying", ("True", "ObjectUnreadable"))
        if reason == "Canceled":
            world.set_spec(confirm=None)
        else:
            world.tick(700)
        for _ in range(8):
            world.reconcile_migration()
            world.tick()
        assert (world.status.phase, world.source.fences) == ("Canceling", set())
    world.assert_canceled(reason)
