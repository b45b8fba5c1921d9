"""Short histories in which several kinds interact. The simulation checks the promises in every step."""

from datetime import timedelta

import pytest

from etcd_operator.core.kube.names import ROTATE_CLIENT, Manifest
from etcd_operator.runtime.controller import Key
from model.scenarios.product.builders import (
    BACKUP,
    BINDING,
    CLUSTER,
    DELETE_VOLUMES,
    RESTORE,
    SCHEDULE,
    start_api_server,
    start_cluster,
)
from model.simulator.product.promises import PUBLIC_PREFIX, READER
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION, ClientCA
from model.simulator.store import Propagation
from support.manifests import secret_data

ACCESS_CONTROL = {"enabled": True}


def fenced_migration(world: Simulation) -> None:
    world.user.create_cluster("b")
    world.user.create_migration()
    world.run_until(lambda: world.phase("EtcdMigration", MIGRATION) == "ReadyForCutover")
    world.user.confirm_cutover()
    world.run_until(lambda: world.source.fences)


def delete_target_in_phase(world: Simulation, phase: str) -> None:
    """Run for a minute, and delete the cluster `b` after each reconcile that leaves the migration in this phase."""
    check_status = world.queue.on_reconciled

    def delete_target(key: Key) -> None:
        check_status(key)
        if world.phase("EtcdMigration", MIGRATION) == phase:
            world.user.delete(CLUSTER, "b")

    world.queue.on_reconciled = delete_target
    world.run(60)
    world.queue.on_reconciled = check_status


# --- Promise 1: acknowledged data stays reachable


@pytest.mark.parametrize("client_ca", ["Disabled", "Managed", "Provided"])
@pytest.mark.parametrize("is_binding_applied_again", [False, True])
def test_api_server_does_not_follow_a_recreated_cluster(
    world: Simulation, client_ca: ClientCA, is_binding_applied_again: bool
) -> None:
    start_cluster(world, client_ca, storage=DELETE_VOLUMES)
    start_api_server(world)
    if is_binding_applied_again:
        world.user.delete(BINDING, "red")
    world.recreate_cluster("a")
    world.user.apply_again(BINDING, "red")
    world.settle()
    assert not world.is_ready(BINDING, "red")


@pytest.mark.parametrize("is_reinstalled", [False, True])
def test_api_server_does_not_follow_a_recreated_cluster_that_omits_its_namespace(
    world: Simulation, is_reinstalled: bool
) -> None:
    start_cluster(world)
    start_api_server(world)
    if is_reinstalled:
        world.faults.stop_operator()
        world.store.delete("ConfigMap", "etcd-tenant.ns.a.red")
        world.faults.end_all()
        world.run(5)
    world.user.delete_namespace("ns")
    world.settle()
    world.user.create_cluster("a", bindingNamespaces=[])
    world.settle()
    assert world.phase(CLUSTER, "a") == "Blocked"
    world.user.accept_other_data("a")
    world.settle()
    assert world.is_ready(CLUSTER, "a")


def test_orphaned_api_server_pod_does_not_follow_a_recreated_cluster(world: Simulation) -> None:
    start_cluster(world)
    start_api_server(world)
    world.user.delete(BINDING, "red")
    world.user.delete("Deployment", "red", "Orphan")
    world.recreate_cluster("a")
    assert world.phase(CLUSTER, "a") == "Blocked"
    (pod,) = world.api_servers["red"].instances
    world.user.delete("Pod", pod)
    world.run(4, seconds=60)
    world.run_until(lambda: world.is_ready(CLUSTER, "a"))


@pytest.mark.parametrize("first_start", ["from the backup", "on retained volumes"])
@pytest.mark.parametrize("has_binding", [False, True])
def test_backup_that_stays_in_the_manifest_does_not_reset_the_data_again(
    world: Simulation, first_start: str, has_binding: bool
) -> None:
    start_cluster(world)
    start_api_server(world)
    world.user.back_up("a-old")
    world.settle()
    if not has_binding:
        world.user.delete(BINDING, "red")
    world.user.delete(CLUSTER, "a")
    world.user.remove_finalizers(CLUSTER, "a")
    world.run(5)
    if first_start == "from the backup":
        world.user.delete_data("a")
        world.run(5)
    world.user.create_cluster("a", bootstrap={"from": {"backupRef": {"name": "a-old"}}})
    world.settle()
    assert world.write("a")
    world.run(10)

    world.recreate_cluster("a")
    assert "give-up-previous-data" in world.describe()
    assert not world.leader("a")
    world.user.accept_other_data("a")
    world.run_until(lambda: world.is_ready(CLUSTER, "a"))


def test_api_server_restarts_before_it_is_bound_to_accepted_data(world: Simulation) -> None:
    """Its watch cache would keep the old objects, because the revision has gone back."""
    start_cluster(world, "Provided")
    start_api_server(world)
    before = set(world.api_servers["red"].instances)
    world.recreate_cluster("a")
    world.user.accept_other_data("a")
    world.run_until(lambda: world.is_ready(BINDING, "red"))
    assert before.isdisjoint(world.api_servers["red"].instances)


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
def test_cluster_serves_while_its_deletion_waits_for_a_binding(world: Simulation, propagation: Propagation) -> None:
    start_cluster(world, "Managed", members=3, storage=DELETE_VOLUMES)
    start_api_server(world)
    world.user.delete(CLUSTER, "a", propagation)
    world.faults.wipe("a-1")
    world.settle()
    assert world.status(CLUSTER, "a").get("readyMembers") == 3
    assert world.write("a")
    world.user.delete(BINDING, "red")
    world.user.scale_api_server("red", 0)
    world.settle()
    assert world.store.get(CLUSTER, "a") is None
    assert not world.claims("a")


@pytest.mark.parametrize("kind", ["Deployment", BINDING])
def test_deletion_keeps_waiting_while_an_object_is_replaced(world: Simulation, kind: str) -> None:
    start_cluster(world, "Managed", storage=DELETE_VOLUMES)
    start_api_server(world)
    world.user.delete(CLUSTER, "a")
    world.settle()
    world.user.delete(kind, "red")
    if kind == BINDING:
        world.run(2, seconds=2)
        world.user.apply_again(BINDING, "red")
    world.run(6, seconds=10)
    world.user.sync_api_server("red")
    world.run_until(lambda: world.is_ready(BINDING, "red"), steps=40)
    assert world.write("a")


def test_tenant_leaves_one_object_outside_its_namespace(world: Simulation) -> None:
    start_cluster(world)
    before = len(world.store.all("ConfigMap"))
    for prefix in ("/one", "/two", "/three"):
        world.user.bind("red", "a", prefix=prefix, target={"manual": {}})
        world.run_until(lambda: world.is_ready(BINDING, "red"))
        world.user.delete(BINDING, "red")
    world.user.delete_namespace("red")
    world.user.edit(CLUSTER, "a", bindingNamespaces=[])
    world.settle()
    assert len(world.store.all("ConfigMap")) == before + 1
    world.recreate_cluster("a")
    assert world.is_ready(CLUSTER, "a")


@pytest.mark.parametrize("phase", ["Copying", "Switching"])
def test_deleting_the_target_cancels_a_cutover_although_the_deletion_waits(world: Simulation, phase: str) -> None:
    fenced_migration(world)
    world.store.patch(CLUSTER, "b", {"metadata": {"finalizers": ["example.com/wait"]}})
    delete_target_in_phase(world, phase)
    assert not world.source.fences


def test_retain_keeps_the_claims_although_the_operator_never_saw_it(world: Simulation) -> None:
    start_cluster(world, storage=DELETE_VOLUMES)
    world.faults.stop_operator()
    world.user.edit(CLUSTER, "a", storage={"deletionPolicy": "Retain"})
    world.user.delete(CLUSTER, "a")
    world.run(5)
    world.faults.end_all()
    world.settle()
    world.user.apply_again(CLUSTER, "a")
    world.settle()
    assert world.is_ready(CLUSTER, "a")


def test_canceled_migration_lifts_its_fence_although_the_operator_clock_is_ahead(world: Simulation) -> None:
    world.faults.set_operator_clock(timedelta(minutes=1))
    fenced_migration(world)
    world.user.edit("EtcdMigration", MIGRATION, confirm=None)
    world.run(40)
    assert not world.source.fences


def test_deleting_the_namespace_of_a_migration_lifts_its_fence(world: Simulation) -> None:
    fenced_migration(world)
    world.user.delete_namespace("ns-b")
    world.settle()
    assert not world.source.fences
    assert not world.store.contents("ns-b")


@pytest.mark.parametrize("phase", ["Copying", "Verifying"])
def test_target_that_is_recreated_on_fenced_volumes_says_what_to_do(world: Simulation, phase: str) -> None:
    fenced_migration(world)
    delete_target_in_phase(world, phase)
    assert world.store.get(CLUSTER, "b") is None
    world.user.apply_again(CLUSTER, "b")
    world.settle()
    assert world.phase("EtcdMigration", MIGRATION) == "Canceled"
    assert "If no migration is running, see Fenced" in world.status(CLUSTER, "b")["message"]

    world.recreate_cluster("b")
    world.user.confirm_cutover()
    world.settle()
    assert world.phase("EtcdMigration", MIGRATION) == "Completed"


def certificate_copy(world: Simulation) -> dict[str, bytes]:
    return secret_data(world.store.get("Secret", "red-etcd-client") or {})


def block_binding(world: Simulation) -> None:
    world.user.toggle_unsupported_flag("red")
    world.settle()
    assert "--etcd-servers-overrides" in world.status(BINDING, "red")["message"]


def wait_for_renewal(world: Simulation) -> None:
    world.step(timedelta(days=70).total_seconds())
    world.settle()
    world.run(2, seconds=120)


@pytest.mark.parametrize("has_access_control", [False, True])
def test_blocked_binding_renews_its_certificate_until_access_is_revoked(
    world: Simulation, has_access_control: bool
) -> None:
    start_cluster(world, "Managed", accessControl={"enabled": has_access_control})
    start_api_server(world)
    block_binding(world)
    first = certificate_copy(world)
    wait_for_renewal(world)
    world.promises.check_certificate_copies()
    renewed = certificate_copy(world)
    assert renewed["tls.crt"] != first["tls.crt"]

    world.user.edit(CLUSTER, "a", bindingNamespaces=[])
    wait_for_renewal(world)
    assert certificate_copy(world) == renewed


def test_blocked_binding_gets_a_new_ca_bundle(world: Simulation) -> None:
    start_cluster(world, "Managed")
    start_api_server(world)
    block_binding(world)
    before, pods = certificate_copy(world), set(world.api_servers["red"].instances)
    world.user.annotate(CLUSTER, "a", ROTATE_CLIENT)
    world.settle()
    world.run(2, seconds=120)
    assert certificate_copy(world)["ca.crt"] != before["ca.crt"]
    assert set(world.api_servers["red"].instances) == pods
    assert all(instance.etcd for instance in world.api_servers["red"].instances.values())


def test_blocked_binding_gets_no_certificate_of_a_recreated_cluster(world: Simulation) -> None:
    start_cluster(world, "Managed")
    start_api_server(world)
    block_binding(world)
    before = certificate_copy(world)
    world.recreate_cluster("a")
    world.run(2, seconds=120)
    assert certificate_copy(world) == before


# --- Promise 2: Ready is verified


def test_binding_reports_that_git_sent_the_api_server_to_the_old_etcd(world: Simulation) -> None:
    start_cluster(world)
    world.api_servers["red"].git_config = "old etcd"
    start_api_server(world, allowDifferentData=True)
    world.faults.stop_operator()
    world.user.sync_api_server("red")
    world.run(6)
    world.faults.end_all()
    world.settle()
    assert not world.is_ready(BINDING, "red")


def test_api_server_with_an_entry_point_script_is_not_bound(world: Simulation) -> None:
    start_cluster(world)
    world.api_servers["red"].git_config = "script"
    world.user.sync_api_server("red")
    world.run(4)
    world.user.bind("red", "a")
    world.settle()
    assert not world.is_ready(BINDING, "red")


def test_backup_that_a_hook_creates_again_is_not_ready_with_the_old_snapshot(world: Simulation) -> None:
    start_cluster(world)
    world.user.back_up("a-pre-upgrade")
    world.settle()
    assert world.is_ready(BACKUP, "a-pre-upgrade")
    world.user.delete(BACKUP, "a-pre-upgrade")
    world.user.apply_again(BACKUP, "a-pre-upgrade")
    world.settle()


def test_skipped_restore_is_not_ready(world: Simulation) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.user.restore("a-restore", {"backupRef": {"name": "a-old"}})
    world.settle()
    assert world.is_ready(RESTORE, "a-restore")
    world.user.delete(RESTORE, "a-restore")
    world.settle()
    world.user.apply_again(RESTORE, "a-restore")
    world.settle()
    assert world.phase(RESTORE, "a-restore") == "Skipped"


# --- Promise 3: consent is for the present


def test_refused_restore_does_not_run_in_a_later_outage(world: Simulation) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.settle()
    world.bucket.set_state("read-only")
    world.user.restore("a-restore", {"backupRef": {"name": "a-old"}})
    world.run_until(lambda: any(raw["status"]["phase"] == "Failed" for raw in world.store.all(BACKUP)))
    world.run(4)
    world.faults.outage("a")
    world.run(12, seconds=60)
    world.faults.end_all()
    world.settle()
    assert not world.is_ready(RESTORE, "a-restore")


def test_restore_does_not_run_days_later_when_its_backup_appears(world: Simulation) -> None:
    start_cluster(world)
    world.user.back_up("a-old")
    world.settle()
    world.bucket.set_state("unreachable")
    world.user.restore("a-restore", {"backupRef": {"name": "a-old"}}, safetySnapshot=False)
    world.run(10)
    world.run(6, seconds=86400)
    world.faults.end_all()
    world.settle()
    assert not world.is_ready(RESTORE, "a-restore")


# --- Promise 4: not knowing is not proof


def test_member_with_unreadable_files_returns_with_its_data(world: Simulation) -> None:
    start_cluster(world)
    world.faults.deny_access("a-0")
    world.run(30, seconds=10)
    world.faults.end_all()
    world.settle()
    assert world.is_ready(CLUSTER, "a")


# --- Promise 6: the last useful backup survives


def test_backups_of_a_recreated_cluster_expire_nothing(world: Simulation) -> None:
    start_cluster(world, storage=DELETE_VOLUMES)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=3)
    world.wait_for_scheduled_backups(4)
    real = set(world.bucket.backups)
    world.recreate_cluster("a")
    world.wait_for_scheduled_backups(4)
    assert real < set(world.bucket.backups)


@pytest.mark.parametrize("new_keys", [0, 200])
def test_backups_after_all_keys_were_deleted_expire_nothing(world: Simulation, new_keys: int) -> None:
    start_cluster(world)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=1)
    world.wait_for_scheduled_backups(2)
    real = set(world.bucket.backups)
    world.user.delete_all_keys("a")
    world.user.fill("a", new_keys)
    world.wait_for_scheduled_backups(3)
    assert real < set(world.bucket.backups)


@pytest.mark.parametrize("is_refilled", [True, False])
def test_backups_expire_nothing_until_the_key_ages_are_known(world: Simulation, is_refilled: bool) -> None:
    start_cluster(world)
    world.jobs.key_reads_time_out = True
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=1)
    world.wait_for_scheduled_backups(1)
    real = set(world.bucket.backups)
    if is_refilled:
        world.user.delete_all_keys("a")
        world.user.fill("a", 200)
    world.wait_for_scheduled_backups(2)
    assert real < set(world.bucket.backups)
    status = world.status(SCHEDULE, "a-auto")
    assert "The next backup tries again" in status["message"]
    assert status["heldBackups"][0]["name"] == min(real)

    world.jobs.key_reads_time_out = False
    world.wait_for_scheduled_backups(2)
    assert (real < set(world.bucket.backups)) == is_refilled


def test_backup_is_restored_after_the_source_of_a_recovery_loses_its_data(world: Simulation) -> None:
    start_cluster(world, members=3)
    world.user.back_up("a-backup")
    world.settle()
    for member in ("a-0", "a-2"):
        world.faults.wipe(member)
    world.run_until(lambda: world.status(CLUSTER, "a").get("quorumLost"))
    world.user.recover("a", "a-1")
    world.run_until(lambda: world.status(CLUSTER, "a").get("recovery", {}).get("phase") == "BumpingRevision")
    world.faults.wipe("a-1")
    world.run_until(lambda: "allowRevisionDecrease" in world.status(CLUSTER, "a")["message"])
    world.user.edit(CLUSTER, "a", recovery={"allowRevisionDecrease": True})
    world.settle()
    assert world.leader("a") is None, "the member does not start empty"

    world.user.restore("a-restore", {"backupRef": {"name": "a-backup"}}, safetySnapshot=False)
    world.settle()
    assert world.is_ready(RESTORE, "a-restore")


def restore_after_power_cut(world: Simulation, *damaged: str) -> None:
    start_cluster(world, members=3)
    world.user.back_up("a-backup")
    world.settle()
    world.faults.cut_power("a", damaged)
    world.user.restore("a-restore", {"backupRef": {"name": "a-backup"}})
    world.run(12, seconds=15)
    message = world.status(RESTORE, "a-restore")["message"]
    assert "kubectl etcd status a" in message
    assert "set spec.safetySnapshot to false" in message


@pytest.mark.parametrize("damaged", [("a-0", "a-1"), ("a-0", "a-1", "a-2")])
def test_restore_after_a_power_cut_continues_without_a_safety_snapshot(world: Simulation, damaged: list[str]) -> None:
    restore_after_power_cut(world, *damaged)
    world.user.edit(RESTORE, "a-restore", safetySnapshot=False)
    world.settle()
    assert world.is_ready(RESTORE, "a-restore")


def test_restore_that_waited_after_a_power_cut_does_not_replace_recovered_data(world: Simulation) -> None:
    restore_after_power_cut(world, "a-0", "a-1")
    keys = set(world.ledger.of_cluster["a"])
    world.user.recover("a", "a-2", accept_data_loss=True)
    world.settle()
    leader = world.leader("a")
    assert leader is not None, world.describe()
    assert leader.data.keys >= keys, world.describe()


def restore_from_schedule(world: Simulation, name: str, source: Manifest | None = None) -> None:
    world.user.restore(name, source or {"scheduleRef": {"name": "a-auto"}})
    world.settle()
    assert world.is_ready(RESTORE, name)
    world.wait_for_scheduled_backups(2)


def test_restore_ends_the_pause_after_all_keys_were_deleted(world: Simulation) -> None:
    start_cluster(world)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=1)
    world.wait_for_scheduled_backups(2)
    (real,) = world.bucket.backups
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(1)
    restore_from_schedule(world, "a-restore", {"backupRef": {"name": real}})
    assert world.phase(SCHEDULE, "a-auto") == "Active"


def test_schedule_restores_a_deleted_cluster_that_was_restored_before(world: Simulation) -> None:
    start_cluster(world, storage=DELETE_VOLUMES)
    world.user.fill("a", 200)
    world.user.schedule("a", keep_last=2)
    world.wait_for_scheduled_backups(2)
    restore_from_schedule(world, "a-first")
    world.user.delete(CLUSTER, "a")
    world.settle()
    world.user.rebuild("a", {"scheduleRef": {"name": "a-auto"}})
    world.settle()
    assert world.is_ready(CLUSTER, "a")
    world.wait_for_scheduled_backups(2)
    restore_from_schedule(world, "a-third")
    world.user.roll_back("a-third")
    world.settle()
    world.wait_for_scheduled_backups(1)
    assert world.phase(SCHEDULE, "a-auto") == "Active"


# --- Promise 7: a refusal grants nothing


def test_refused_tenant_does_not_inherit_the_keys_of_a_removed_tenant(world: Simulation) -> None:
    start_cluster(world, "Managed", accessControl=ACCESS_CONTROL)
    start_api_server(world, "red", prefix="/registry")
    world.user.sync_api_server("blue")
    world.user.bind("blue", "a", prefix="/registry")
    world.settle()
    world.user.edit(CLUSTER, "a", bindingNamespaces=["blue"])
    world.settle()
    assert not world.is_ready(BINDING, "blue")


@pytest.mark.parametrize("is_enabled_first", [True, False])
def test_refused_client_gets_no_certificate_of_a_foreign_user(world: Simulation, is_enabled_first: bool) -> None:
    start_cluster(world, "Managed", accessControl={"enabled": is_enabled_first})
    world.user.add_root_user("a", READER)
    world.user.edit(
        CLUSTER, "a", clients=[{"name": READER, "permissions": [{"prefix": PUBLIC_PREFIX, "access": "Read"}]}]
    )
    world.settle()
    world.user.edit(CLUSTER, "a", accessControl=ACCESS_CONTROL)
    world.settle()
    assert not world.is_ready(CLUSTER, "a")


def test_cluster_cannot_join_the_issuer_of_another_namespace(world: Simulation) -> None:
    start_cluster(world, "ClusterIssuer")
    world.user.create_cluster("b", "ClusterIssuer")
    world.settle()
    assert world.is_ready(CLUSTER, "a")
    assert not world.is_ready(CLUSTER, "b")
