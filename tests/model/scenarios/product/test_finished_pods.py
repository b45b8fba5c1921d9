"""No operation depends on its finished pods and Jobs, and none of them keeps a PersistentVolumeClaim in use."""

from typing import Any

import pytest

from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from model.scenarios.builders_schedule import FROM_SCHEDULE, RECORDING, SCHEDULE, last_backup, run_schedule, start
from model.simulator.cleaner import delete_finished
from model.simulator.product.jobs import WRONG_REGION
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import MIGRATION

BACKUP, RESTORE, KEY_RESTORE = ("EtcdBackup", "a-old"), ("EtcdRestore", "a-back"), ("EtcdKeyRestore", "a-keys")
CLUSTER, CLAIM = ("EtcdCluster", "a"), ("PersistentVolumeClaim", "backups")
FROM_BACKUP = {"backupRef": {"name": "a-old"}}


def back_up(world: Simulation, **fields: Any) -> None:
    world.user.create_cluster("a", members=3)
    world.settle()
    world.user.fill("a", 10)
    world.user.back_up("a-old", **fields)
    world.settle()
    assert world.is_ready(*BACKUP), world.describe()


def restore_keys(world: Simulation, source: Manifest) -> None:
    world.user.delete_all_keys("a")
    world.user.restore_keys("a-keys", source)
    world.run_until(lambda: world.phase(*KEY_RESTORE) == "AwaitingConfirmation", 30)
    world.user.confirm_key_restore("a-keys")
    world.run_until(lambda: world.is_ready(*KEY_RESTORE), 30)


def volume_store(world: Simulation) -> Manifest:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    world.store.create({"kind": CLAIM[0], "metadata": {"name": CLAIM[1], "namespace": "ns"}, "spec": spec})
    return {"volume": {"claimName": CLAIM[1]}}


def claim_users(world: Simulation) -> list[str]:
    """Return the pods for which Kubernetes would delay the deletion of the store's claim. Finished ones count."""
    return [
        pod["metadata"]["name"]
        for pod in world.store.all("Pod")
        for volume in pod["spec"].get("volumes", ())
        if volume.get("persistentVolumeClaim", {}).get("claimName") == CLAIM[1]
    ]


def test_backup_is_saved_restored_and_deleted_despite_a_cleaner(world: Simulation) -> None:
    world.has_cleaner = True
    back_up(world, deletionPolicy="Delete")
    world.user.restore("a-back", FROM_BACKUP)
    world.run_until(lambda: world.is_ready(*RESTORE), 60)
    world.user.delete(*BACKUP)
    world.run_until(lambda: world.store.get(*BACKUP) is None, 10)
    world.settle()


def test_schedule_and_key_restore_work_despite_a_cleaner(world: Simulation) -> None:
    world.has_cleaner = True
    start(world, **RECORDING)
    run_schedule(world, 3)
    assert world.is_ready(*SCHEDULE)
    assert len(world.store.all("EtcdBackup")) == 2
    restore_keys(world, {**FROM_SCHEDULE, "name": last_backup(world).name})


def test_rebuild_selects_its_backup_despite_a_cleaner(world: Simulation) -> None:
    start(world)
    world.has_cleaner = True
    world.user.delete(*CLUSTER)
    world.settle()
    world.user.delete_data("a")
    world.run(5)
    world.user.rebuild("a", FROM_SCHEDULE)
    world.run_until(lambda: world.is_ready(*CLUSTER), 60)


def test_quorum_is_recovered_despite_a_cleaner(world: Simulation) -> None:
    back_up(world)
    world.has_cleaner = True
    world.faults.wipe("a-1")
    world.faults.wipe("a-2")
    world.run_until(lambda: world.phase(*CLUSTER) == "QuorumLost")
    world.user.recover("a", "a-0", accept_data_loss=True)
    world.run_until(lambda: world.status(*CLUSTER).get("recovery", {}).get("phase") == "Completed", 60)


def test_migration_completes_despite_a_cleaner(world: Simulation) -> None:
    world.has_cleaner = True
    world.user.create_cluster("b")
    world.user.create_migration()
    world.run_until(lambda: world.phase("EtcdMigration", MIGRATION) == "ReadyForCutover", 60)
    world.user.confirm_cutover()
    world.run_until(lambda: world.phase("EtcdMigration", MIGRATION) == "Completed", 90)
    world.settle()


def test_deleted_migration_lifts_its_fence_despite_a_cleaner(world: Simulation) -> None:
    world.has_cleaner = True
    world.user.create_cluster("b")
    world.user.create_migration()
    world.run_until(lambda: world.phase("EtcdMigration", MIGRATION) == "ReadyForCutover", 60)
    world.user.confirm_cutover()
    world.run_until(lambda: world.source.fences)
    world.user.delete("EtcdMigration", MIGRATION)
    world.run_until(lambda: world.store.get("EtcdMigration", MIGRATION) is None, 60)
    assert not world.source.fences


def test_failed_backup_names_its_cause_despite_a_cleaner(world: Simulation) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.has_cleaner = True
    world.user.back_up("a-old", store={"s3": {"bucket": "etcd", "region": WRONG_REGION}})
    world.run_until(lambda: world.phase(*BACKUP) == "Failed", 40)
    assert "another region" in world.status(*BACKUP)["message"]


def test_failed_restore_names_its_cause_despite_a_cleaner(world: Simulation) -> None:
    back_up(world)
    world.has_cleaner = True
    world.user.restore("a-back", FROM_BACKUP, safetySnapshot=False)
    world.bucket.set_state("unreachable")
    world.run_until(lambda: "when the cause is fixed" in world.status(*RESTORE).get("message", ""), 20)
    world.bucket.set_state("up")
    world.run_until(lambda: world.is_ready(*RESTORE), 90)


def test_results_that_a_restart_has_lost_are_produced_again(world: Simulation) -> None:
    back_up(world)
    world.has_cleaner = True
    world.user.restore("a-back", FROM_BACKUP)
    world.run_until(lambda: world.store.get("Pod", "a-0-restore"), 30)
    world.faults.stop_operator()
    world.run_until(lambda: world.store.get("Pod", "a-0-restore") is None, 10)
    world.faults.repair_operator()
    world.run_until(lambda: world.is_ready(*RESTORE), 60)


def test_deleted_pods_of_a_deleted_cluster_do_not_hold_up_its_successor(world: Simulation) -> None:
    back_up(world)
    world.has_cleaner = True
    world.kubernetes.nodes.unschedulable.add("a-2-restore")
    world.user.restore("a-back", FROM_BACKUP)
    world.run(20)
    world.user.delete(*CLUSTER)
    world.run(5)
    world.user.apply_again(*CLUSTER)
    world.run_until(lambda: world.is_ready(*CLUSTER), 60)


@pytest.mark.parametrize("is_operator_down", [False, True])
def test_finished_backup_releases_the_claim_of_its_store(world: Simulation, is_operator_down: bool) -> None:
    world.user.create_cluster("a")
    world.settle()
    world.user.back_up("a-old", store=volume_store(world))
    world.run_until(lambda: claim_users(world))
    if is_operator_down:
        world.faults.stop_operator()
    world.run(15)
    assert not claim_users(world)
    world.faults.repair_operator()
    world.run_until(lambda: world.is_ready(*BACKUP), 10)


def test_finished_restores_release_the_claim_of_their_store(world: Simulation) -> None:
    back_up(world, store=volume_store(world))
    restore_keys(world, FROM_BACKUP)
    assert "log" not in world.status(*KEY_RESTORE)["message"]
    world.run(15)
    assert not claim_users(world)


def test_backup_is_deleted_if_its_claim_vanishes_before_the_job_runs(world: Simulation) -> None:
    back_up(world, store=volume_store(world), deletionPolicy="Delete")
    world.jobs.is_unschedulable = True
    world.user.delete(*BACKUP)
    world.run_until(lambda: any(job["metadata"]["name"].endswith("-remove") for job in world.store.all("Job")), 10)
    world.store.delete(*CLAIM)
    world.run_until(lambda: world.store.get(*BACKUP) is None, 15)


def test_store_check_is_repeated_after_its_failed_pod_is_deleted(world: Simulation) -> None:
    world.user.create_cluster("a", network={"policy": {"enabled": False}})  # No other deletion causes an event.
    world.settle()
    world.user.schedule("a", 2, store={"s3": {"bucket": "etcd", "region": WRONG_REGION}})
    world.run(60)
    (pod,) = world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    pod["status"] |= {"phase": "Failed", "reason": "DeadlineExceeded"}
    world.store.touch(pod)
    delete_finished(world.store, world.operator.watches)
    world.run_until(lambda: world.store.get("Pod", pod["metadata"]["name"]), 5)
