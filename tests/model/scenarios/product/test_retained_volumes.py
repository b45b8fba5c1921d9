"""The volumes outlive a deleted namespace, and an import of old objects does not serve old data."""

from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.state.observation import Objects, ObservedVolumes
from etcd_operator.controllers.cluster.state.retained_volumes import volume_patches
from etcd_operator.core.kube.names import (
    CLUSTER_FINALIZER,
    CLUSTER_ID,
    DELETE_WITH_CLAIM,
    REPLACE_VOLUME,
    client_labels,
)
from etcd_operator.core.kube.retained_volumes import PersistentVolume, find_orphans
from etcd_operator.core.kube.views import Claim, KubeObject
from kubectl_etcd.model.volumes import binding_patch, claim_for, record_patch
from model.scenarios.builders_schedule import CLUSTER, FROM_SCHEDULE, restore, start
from model.scenarios.product.builders import DELETE_VOLUMES, start_cluster
from model.simulator.product.simulation import Simulation

CLAIM, VOLUME = "PersistentVolumeClaim", "PersistentVolume"
COMMAND = "'kubectl etcd adopt-volumes a -n ns'"


def volumes(world: Simulation) -> set[str]:
    return {raw["metadata"]["name"] for raw in world.store.all(VOLUME)}


def stop_writing(world: Simulation) -> frozenset[str]:
    """Return the cluster's final keys."""
    world.applications.clear()
    world.settle()
    return world.keys("a")


def lose_namespace(world: Simulation) -> None:
    world.user.delete_namespace("ns")
    world.settle()


def apply_again(world: Simulation) -> None:
    world.user.apply_again(*CLUSTER)
    world.settle()


def assert_waits_for_volumes(world: Simulation) -> None:
    assert (world.phase(*CLUSTER), world.members("a")) == ("Blocked", []), world.describe()
    assert COMMAND in world.status(*CLUSTER)["message"]


def hand_over(world: Simulation, count: int | None = None) -> None:
    """Do what `kubectl etcd adopt-volumes` does, for the first `count` volumes."""
    store = world.store
    listed = map(PersistentVolume, store.all(VOLUME, client_labels("ns", "a")))
    orphans = find_orphans(listed, KubeObject(store.get("Namespace", "ns") or {}))
    for name, volume in sorted(orphans.items())[:count]:
        if raw := store.get(CLAIM, name):
            store.patch(CLAIM, name, record_patch(volume, Claim(raw)))
        else:
            raw = store.create(claim_for(volume, "a"))
        store.patch(VOLUME, volume.name, binding_patch(volume, Claim(raw)))
    world.settle()


def assert_serves(world: Simulation, keys: frozenset[str]) -> None:
    world.run(3, seconds=60)
    world.settle()
    assert world.is_ready(*CLUSTER), world.describe()
    assert world.keys("a") == keys


def wait_for_reclaimer(world: Simulation) -> None:
    world.run(8, seconds=60)


@pytest.mark.parametrize("is_operator_down", [False, True])
def test_volumes_outlive_the_namespace_and_are_handed_over(world: Simulation, is_operator_down: bool) -> None:
    start_cluster(world, members=3)
    keys, before = stop_writing(world), volumes(world)
    if is_operator_down:
        world.faults.stop_operator()
    lose_namespace(world)
    world.faults.repair_operator()
    wait_for_reclaimer(world)
    assert volumes(world) == before

    apply_again(world)
    assert_waits_for_volumes(world)
    hand_over(world, count=2)
    assert_waits_for_volumes(world)
    hand_over(world)
    assert_serves(world, keys)
    assert volumes(world) == before
    assert not [event for event in world.operator.events if "TimelineStarted" in event]


def test_namespace_that_is_deleted_after_its_cluster_leaves_the_volumes(world: Simulation) -> None:
    start_cluster(world)
    world.user.delete(*CLUSTER)
    world.settle()
    lose_namespace(world)
    wait_for_reclaimer(world)
    apply_again(world)
    assert_waits_for_volumes(world)


def test_consent_starts_empty_and_the_next_handover_has_the_newer_data(world: Simulation) -> None:
    start_cluster(world)
    old_keys, old_volumes = stop_writing(world), volumes(world)
    lose_namespace(world)
    apply_again(world)
    world.user.accept_other_data("a")
    assert_serves(world, frozenset())
    world.user.fill("a", 3)
    keys = stop_writing(world)
    assert keys.isdisjoint(old_keys)

    lose_namespace(world)
    apply_again(world)
    assert_waits_for_volumes(world)
    hand_over(world)
    assert_serves(world, keys)
    assert old_volumes < volumes(world)


def test_store_without_backups_does_not_let_the_cluster_start_empty(world: Simulation) -> None:
    start_cluster(world)
    lose_namespace(world)
    world.user.create_cluster("a", bootstrap={"from": FROM_SCHEDULE, "startEmptyIfNoBackup": True})
    world.user.schedule("a", 2)
    world.settle()
    assert not world.members("a")
    assert f"its new PVCs, and have an administrator run {COMMAND}" in world.status(*CLUSTER)["message"]


def test_cluster_that_waits_for_its_backup_names_the_volumes(world: Simulation) -> None:
    start_cluster(world)
    keys = stop_writing(world)
    lose_namespace(world)
    world.user.create_cluster("a", bootstrap={"from": FROM_SCHEDULE})
    world.settle()
    assert f"its new PVCs, and have an administrator run {COMMAND}" in world.status(*CLUSTER)["message"]
    world.user.delete(*CLUSTER)
    for claim in world.store.all(CLAIM):
        world.user.delete(CLAIM, claim["metadata"]["name"])
    world.settle()
    hand_over(world)
    world.user.create_cluster("a")
    assert_serves(world, keys)


def test_offer_of_volumes_that_a_later_cluster_has_outlived_says_how_old_they_are(world: Simulation) -> None:
    start_cluster(world)
    stop_writing(world)
    lose_namespace(world)
    apply_again(world)
    recreated_at = world.store.get("Namespace", "ns")["metadata"]["creationTimestamp"]
    world.user.accept_other_data("a")
    assert_serves(world, frozenset())
    world.user.delete(*CLUSTER)
    for claim in world.store.all(CLAIM):
        world.user.delete(CLAIM, claim["metadata"]["name"])
    world.settle()
    world.user.create_cluster("a", bootstrap={"from": FROM_SCHEDULE})
    world.settle()
    assert f"They have no write after {recreated_at}" in world.status(*CLUSTER)["message"]


def test_cluster_from_before_the_upgrade_gets_its_volumes_retained(world: Simulation) -> None:
    start_cluster(world)
    before, pods = volumes(world), [raw["metadata"]["uid"] for raw in world.store.all("Pod")]
    world.faults.stop_operator()
    for name in before:
        unmarked = {"labels": None, "annotations": None}
        world.store.patch(VOLUME, name, {"metadata": unmarked, "spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    world.faults.repair_operator()
    world.run(12, seconds=60)
    assert [raw["metadata"]["uid"] for raw in world.store.all("Pod")] == pods
    lose_namespace(world)
    assert volumes(world) == before


# --- Freeing the disk


@pytest.mark.parametrize("is_changed_later", [False, True])
def test_policy_delete_frees_the_disks_with_the_namespace(world: Simulation, is_changed_later: bool) -> None:
    start_cluster(world, storage={} if is_changed_later else DELETE_VOLUMES)
    world.user.edit(*CLUSTER, storage=DELETE_VOLUMES)
    world.settle()
    lose_namespace(world)
    assert not volumes(world)


def test_policy_delete_that_only_the_finalizer_sees_frees_the_disks_at_once(world: Simulation) -> None:
    start_cluster(world)
    world.faults.stop_operator()
    world.store.patch(*CLUSTER, {"metadata": {"finalizers": [CLUSTER_FINALIZER]}})  # As for a binding.
    world.user.edit(*CLUSTER, storage=DELETE_VOLUMES)
    world.user.delete(*CLUSTER)
    world.faults.repair_operator()
    world.run(10)
    assert not volumes(world)


def test_deleted_claim_of_a_running_cluster_frees_its_disk(world: Simulation) -> None:
    start_cluster(world, members=3)
    volume = Claim(world.claims("a")[0]).volume_name
    world.store.delete(CLAIM, "data-a-0")
    world.store.delete("Pod", "a-0")
    world.settle()
    assert volume not in volumes(world)


def delete_cluster_and_claims(world: Simulation) -> None:
    world.user.delete(*CLUSTER)
    world.run(5)
    world.user.delete_claims("a")
    world.run(5)


@pytest.mark.parametrize(
    "meanwhile",
    [lambda world: None, lambda world: world.operator.restart(), lose_namespace],
    ids=["nothing", "operator restarts", "namespace is deleted"],
)
def test_deleted_claims_of_a_deleted_cluster_free_their_disks(
    world: Simulation, meanwhile: Callable[[Simulation], None]
) -> None:
    start_cluster(world)
    delete_cluster_and_claims(world)
    meanwhile(world)
    wait_for_reclaimer(world)
    assert not volumes(world)
    apply_again(world)
    assert world.is_ready(*CLUSTER)


@pytest.mark.parametrize(
    "patch", [{"metadata": {"annotations": {DELETE_WITH_CLAIM: None}}}, {"spec": {"claimRef": {"uid": None}}}]
)
def test_administrator_can_keep_the_volume_of_a_deleted_claim(world: Simulation, patch: dict[str, Any]) -> None:
    start_cluster(world)
    before = volumes(world)
    delete_cluster_and_claims(world)
    for name in before:
        world.store.patch(VOLUME, name, patch)
    wait_for_reclaimer(world)
    assert volumes(world) == before


def test_claim_that_names_the_volume_of_another_claim_does_not_change_it(world: Simulation) -> None:
    start_cluster(world)
    (claim,) = map(Claim, world.claims("a"))
    spec = {"claimRef": {"uid": "other"}, "persistentVolumeReclaimPolicy": "Delete"}
    volume = PersistentVolume(world.store.patch(VOLUME, claim.volume_name, {"spec": spec}))
    cluster = EtcdCluster.model_validate(world.store.get(*CLUSTER))
    observed = ObservedVolumes(by_name={volume.name: volume})
    assert not volume_patches(cluster, Objects(claims={claim.name: claim}), observed)


def test_storage_class_that_retains_is_not_overruled(world: Simulation) -> None:
    world.kubernetes.reclaim_policy = "Retain"
    start_cluster(world)
    before = volumes(world)
    delete_cluster_and_claims(world)
    wait_for_reclaimer(world)
    lose_namespace(world)
    apply_again(world)
    assert before < volumes(world)
    assert world.is_ready(*CLUSTER)


def test_volume_of_a_replaced_member_stays_and_is_not_handed_over(world: Simulation) -> None:
    start_cluster(world, members=3)
    keys, claim = stop_writing(world), Claim(world.claims("a")[0])
    world.user.annotate(*CLUSTER, REPLACE_VOLUME, claim.uid)
    world.settle()
    wait_for_reclaimer(world)
    current = {Claim(raw).volume_name for raw in world.claims("a")}
    assert volumes(world) - current == {claim.volume_name}
    lose_namespace(world)
    apply_again(world)
    hand_over(world)
    assert_serves(world, keys)
    assert {Claim(raw).volume_name for raw in world.claims("a")} == current


def test_operator_without_the_permission_says_so(world: Simulation) -> None:
    def refuse(kind: str) -> None:
        if kind == VOLUME:
            raise Forbidden(status=403, reason="Forbidden", message="no")

    world.operator.kube.before_read = refuse
    start_cluster(world)
    assert world.is_ready(*CLUSTER)
    assert "rbac.clusterResources" in KubeObject(world.store.get(*CLUSTER) or {}).condition("SpecWarning").message


# --- Velero


def back_up_objects_and_restore_data(world: Simulation) -> tuple[Callable[[], None], frozenset[str]]:
    """Return the import of the objects from before a restore, and the keys after it."""
    start(world)
    import_objects = world.faults.back_up_with_velero("ns")
    assert restore(world, FROM_SCHEDULE) == "Completed"
    world.user.fill("a", 3)
    return import_objects, stop_writing(world)


def forbid_other_data(world: Simulation) -> None:
    cluster_id = Claim(world.claims("a")[0]).annotations[CLUSTER_ID]

    def check() -> None:
        assert {f"{process.data.cluster_id:x}" for process in world.members("a")} <= {cluster_id}

    world.observers.append(check)


def test_old_velero_backup_does_not_serve_the_data_from_before_a_restore(world: Simulation) -> None:
    import_objects, keys = back_up_objects_and_restore_data(world)
    forbid_other_data(world)
    world.user.delete(*CLUSTER)
    world.settle()
    world.faults.stop_operator()
    import_objects()
    world.run(10)
    world.faults.repair_operator()
    assert_serves(world, keys)


@pytest.mark.parametrize("is_bound_manually", [False, True])
def test_claims_from_an_old_velero_backup_get_the_current_record(world: Simulation, is_bound_manually: bool) -> None:
    import_objects, keys = back_up_objects_and_restore_data(world)
    forbid_other_data(world)
    lose_namespace(world)
    import_objects()
    for name in volumes(world) if is_bound_manually else ():
        world.store.patch(VOLUME, name, {"spec": {"claimRef": {"uid": None}}})
    world.settle()
    assert_waits_for_volumes(world)
    hand_over(world)
    assert_serves(world, keys)
