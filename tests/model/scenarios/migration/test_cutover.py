"""A cutover completes without losing a write, whenever the operator crashes or a request fails."""

import pytest

from etcd_operator.api.binding import has_migration
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.kube.views import Pod
from model.scenarios.builders_access import bind
from model.scenarios.builders_migration import checked_migration, migration_in
from model.simulator.migration_world import KUBEADM, MIGRATION, MigrationWorld
from model.simulator.operator import Fault
from model.simulator.sweep import sweep_writes

FAULTS: tuple[Fault, ...] = ("crash before", "crash after", "fail before", "fail after", "between")


def test_cutover_records_each_phase_and_then_stays_quiet() -> None:
    world = migration_in("Preparing", members=3, tls=True)
    world.assert_completed()
    normal = [event.split()[1].rstrip(":") for event in world.operator.events if event.startswith("Normal")]
    expected = ["ReadyForCutover", "Preparing", "Copying", "Verifying", "Switching", "TargetOpened"]
    assert [reason for reason in normal if reason in expected] == expected
    status = world.status
    assert status.verification is not None
    assert (status.verification.keys, status.verification.revision) == (len(world.source.values), world.source.revision)
    assert (world.condition("SourceFenced")[0], world.condition("Degraded")[0]) == ("True", "False")
    started = sorted(name.removeprefix("migration-") for name in world.pods.started)
    assert started == ["check", "check", "copy", "leases", "verify"]
    assert world.reconcile_migration() == []
    assert world.operator.result.requeue_after is None


def test_restore_pods_start_before_the_source_is_fenced() -> None:
    world = migration_in("Copying", members=3)
    assert not world.source.fences
    (relay,) = (pod for pod in world.store.all("Pod") if task_of(Pod(pod), Purpose.RELAY))
    staging_pods = [pod for pod in world.store.all("Pod") if task_of(Pod(pod), Purpose.RESTORE)]
    assert [pod["status"]["phase"] for pod in staging_pods] == ["Running"] * 3
    world.reconcile_migration()
    (copy,) = world.pods_named("m-copy")
    assert copy["spec"]["nodeName"] == relay["spec"]["nodeName"]
    world.assert_completed()


def test_scaling_the_target_does_not_stall_the_preparation() -> None:
    world = checked_migration(members=3)
    world.kubernetes.nodes.unschedulable.add("a-1-restore")
    world.confirm()
    world.run_until(lambda: world.store.get("Pod", "a-1-restore") is not None)
    world.edit("EtcdCluster", "a", {"spec": {"members": 5}})
    world.run_until(lambda: world.cluster is not None and world.cluster["status"].get("quorum") == "5/5")
    world.kubernetes.nodes.unschedulable.clear()
    world.assert_completed()


def test_restore_pod_that_cannot_start_causes_no_downtime() -> None:
    world = checked_migration(members=3)
    world.kubernetes.nodes.unschedulable.add("a-1-restore")
    world.confirm()
    world.run_until(lambda: world.status.phase == "Canceling", seconds=20)
    world.assert_canceled("DeadlineExceeded")
    assert "migration-copy" not in world.pods.started


def test_copy_that_is_loaded_before_the_migration_notices_is_rolled_back_by_a_cancellation() -> None:
    world = migration_in("Copying")
    world.reconcile_migration()
    for _ in range(30):
        world.step_target()
    assert world.cluster is not None
    assert (world.status.phase, world.cluster["status"]["restore"]["phase"]) == ("Copying", "Completed")
    world.set_spec(confirm=None)
    world.assert_canceled("Canceled")


def test_deleting_a_completed_migration_keeps_the_fence_the_data_and_the_binding() -> None:
    world = migration_in("Preparing", kubeadm=KUBEADM)
    world.assert_completed()
    assert "migration-leases" not in world.pods.started
    world.delete("EtcdMigration", "m")
    world.run_until(lambda: not world.store.all("EtcdRestore"))
    (binding,) = world.store.all("ApiServerBinding")
    assert not has_migration(binding)
    assert world.source.fences
    assert world.write()


@pytest.mark.parametrize("fault", ["crash after", "fail after"])
def test_cutover_survives_a_fault_at_every_write(fault: Fault) -> None:
    world = checked_migration(kubeadm=KUBEADM)
    world.fault = fault
    world.confirm()
    world.assert_completed()
    assert world.pods.started.count("migration-copy") == 1


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_cutover_survives_one_fault_at_any_write(fault: Fault) -> None:
    world = checked_migration(kubeadm=KUBEADM)
    with sweep_writes(world.operator, fault, key=MIGRATION):
        world.confirm()
        world.assert_completed()


@pytest.mark.slow
@pytest.mark.parametrize("action", ["cancel", "delete", "lift by hand", "exceed the deadline"])
def test_interruption_while_the_operator_is_down_after_any_write(action: str) -> None:
    world = checked_migration(kubeadm=KUBEADM)
    with sweep_writes(world.operator, "crash after", key=MIGRATION) as sweep:
        world.confirm()
        world.run_until(lambda: sweep.is_injected or world.open_copies())
        if not world.open_copies():
            _interrupt(world, action)


def _interrupt(world: MigrationWorld, action: str) -> None:
    is_committed = world.status.phase == "Switching"
    world.stop_operator(700 if action == "exceed the deadline" else 40)
    is_canceled = not is_committed
    if action == "lift by hand":
        is_canceled = bool(world.source.fences)
        world.source.fences.clear()
    elif action == "delete":
        world.delete("EtcdMigration", "m")
    elif action == "cancel" and not is_committed:
        world.set_spec(confirm=None)
    if is_canceled:
        world.assert_canceled()
    else:
        world.run_until(lambda: world.migration is None or world.status.phase == "Completed")
        assert world.open_copies()


def test_old_proof_is_repeated_before_the_target_opens() -> None:
    world = migration_in("Switching")
    world.stop_operator(40)
    assert "disarm" not in world.reconcile_migration()
    world.assert_completed()
    assert world.pods.started.count("migration-verify") == 2


def test_cancel_that_arrives_with_the_commit_wins() -> None:
    world = migration_in("Verifying")
    for _ in range(5):
        world.tick()
    world.operator.kube.before_write = lambda: world.store.patch("EtcdMigration", "m", {"spec": {"confirm": None}})
    assert world.reconcile_migration() == ["apply status"]
    assert world.status.phase == "Verifying"
    world.assert_canceled("Canceled")


@pytest.mark.parametrize("phase", ["Preparing", "Verifying"])
def test_nothing_is_fenced_or_opened_while_the_status_is_rejected(phase: str) -> None:
    world = migration_in(phase)
    world.operator.kube.before_write = lambda: _reject_status(world)
    fences = set(world.source.fences)
    for _ in range(10):
        world.step()
    assert (world.source.fences, world.open_copies()) == (fences, [])
    warning = next(event for event in world.operator.events if "StatusRejected" in event)
    assert ("alarm disarm" in warning) == bool(fences)
    world.operator.restart()
    world.assert_completed()


def _reject_status(world: MigrationWorld) -> None:
    if world.operator.kube.writes[-1] == "apply status" and world.operator.key.kind == "EtcdMigration":
        raise Forbidden(status=403, reason="Forbidden", message="denied")


def test_evicted_verify_pod_is_replaced() -> None:
    world = migration_in("Restoring")
    world.pods.failures["migration-verify"] = 2
    world.assert_completed()


def test_target_that_is_opened_by_hand_is_kept_even_after_the_deadline() -> None:
    world = migration_in("Verifying")
    assert world.status.attempt is not None
    world.is_opened_by_hand = True
    world.lift_fence(int(world.status.attempt.fence_id, 16))
    world.stop_operator(700)
    world.assert_completed()
    assert world.condition("Degraded") == ("True", "OpenedByHand")


def test_source_stays_fenced_if_the_target_is_deleted_after_the_commit() -> None:
    world = migration_in("Switching")
    world.delete("EtcdCluster", "a")
    world.step(700)
    world.step()
    assert (world.status.phase, world.condition("Degraded")) == ("Switching", ("True", "OpenBlocked"))
    world.delete("EtcdMigration", "m")
    world.run_until(lambda: world.migration is None)
    assert world.source.fences


def test_cutover_cancels_before_it_opens_a_target_whose_deletion_waits() -> None:
    world = migration_in("Switching")
    bind(world, "api", "/registry", arguments=["--etcd-servers=https://a.ns.svc:2379"])
    world.step_target()
    world.delete("EtcdCluster", "a")
    assert world.cluster is not None
    world.run_until(lambda: world.status.phase == "Canceled", seconds=2)
    assert not world.source.fences


def test_node_that_fails_after_the_commit_delays_only_the_completion() -> None:
    world = migration_in("Switching", kubeadm=KUBEADM)
    world.is_guest_node_down = True
    for _ in range(4):
        world.step(300)
    assert world.status.phase == "Switching"
    assert world.write()
    world.is_guest_node_down = False
    world.assert_completed()


@pytest.mark.parametrize("phase", ["Restoring", "Completed"])
@pytest.mark.parametrize("has_new_uid", [True, False])
def test_object_without_its_status_changes_nothing(phase: str, has_new_uid: bool) -> None:
    world = migration_in(phase, kubeadm=KUBEADM)
    assert world.migration is not None
    del world.migration["status"]
    if has_new_uid:
        world.migration["metadata"]["uid"] = "restored"
    world.migration_writes.clear()
    for _ in range(5):
        world.step()
    assert set(world.migration_writes) <= {"apply status", "patch EtcdMigration"}
    assert world.condition("Degraded") == ("True", "CutoverNotRequested")
    assert world.source.fences


def test_snapshot_claim_can_have_its_own_storage_class() -> None:
    world = migration_in("Copying", snapshotStorageClassName="network")
    (claim,) = world.store.all("PersistentVolumeClaim", {"externaletcd.io/migration": "m"})
    assert claim["spec"]["storageClassName"] == "network"


def test_snapshot_claim_without_a_volume_names_the_remedy_before_the_fence() -> None:
    world = checked_migration()
    world.kubernetes.broken_classes.add("full")
    world.set_spec(snapshotStorageClassName="full")
    world.confirm()
    world.run_until(lambda: "spec.snapshotStorageClassName" in (world.status.message or ""))
    assert (world.status.phase, world.source.fences) == ("Preparing", set())


def test_pods_that_run_behind_the_fence_leave_a_failed_node_quickly() -> None:
    world = migration_in("Restoring")
    world.reconcile_migration()
    for prefix in ("m-verify", "m-leases"):
        (pod,) = world.pods_named(prefix)
        seconds = {item["key"]: item["tolerationSeconds"] for item in pod["spec"]["tolerations"]}
        assert seconds == {"node.kubernetes.io/not-ready": 5, "node.kubernetes.io/unreachable": 5}


def test_open_command_is_withdrawn_while_the_proof_is_too_old() -> None:
    world = migration_in("Switching")
    assert "alarm disarm" in (world.status.message or "")
    world.stop_operator(40)
    world.reconcile_migration()
    assert "Verifying again" in (world.status.message or "")
    assert "alarm disarm" not in (world.status.message or "")
    world.assert_completed()
    fenced = next(item for item in world.status.conditions if item.type == "SourceFenced")
    assert fenced.message.startswith("The source rejected writes at 2")
