"""The volumes outlive their claims, and no cluster starts with older data than they have unless its user chose that."""

import copy
from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.state.observation import Objects, ObservedVolumes
from etcd_operator.controllers.cluster.state.retained_volumes import volume_patches
from etcd_operator.core.kube.names import CLUSTER_FINALIZER, CLUSTER_ID, DELETE_WITH_CLAIM, REPLACE_VOLUME
from etcd_operator.core.kube.retained_volumes import PersistentVolume
from etcd_operator.core.kube.views import Claim, KubeObject
from kubectl_etcd.model.volumes import binding_patch, claim_for
from model.scenarios.builders_schedule import CLUSTER, FROM_SCHEDULE, RECORDING, SCHEDULE, restore, start
from model.scenarios.product.builders import DELETE_VOLUMES, start_cluster
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE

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
    world.user.adopt_volumes("a", count)
    world.settle()


def states(world: Simulation) -> set[str]:
    return set(world.user.leftovers("a").values())


def assert_serves(world: Simulation, keys: frozenset[str]) -> None:
    world.run(3, seconds=60)
    world.settle()
    assert world.is_ready(*CLUSTER), world.describe()
    assert world.keys("a") == keys


def let_time_pass(world: Simulation) -> None:
    world.run(4, seconds=600)


@pytest.mark.parametrize("is_operator_down", [False, True])
def test_volumes_outlive_the_namespace_and_are_handed_over(world: Simulation, is_operator_down: bool) -> None:
    start_cluster(world, members=3)
    keys, before = stop_writing(world), volumes(world)
    if is_operator_down:
        world.faults.stop_operator()
    lose_namespace(world)
    world.faults.repair_operator()
    let_time_pass(world)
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
    let_time_pass(world)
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


def test_disposable_cluster_starts_in_every_run(world: Simulation) -> None:
    start_cluster(world)
    before = volumes(world)
    lose_namespace(world)
    apply_again(world)
    assert "set spec.storage.deletionPolicy to Delete" in world.status(*CLUSTER)["message"]
    assert [event for event in world.operator.events if "Warning" in event and "UnexpectedData" in event]
    world.applications.clear()
    world.user.edit(*CLUSTER, storage=DELETE_VOLUMES)
    for _ in range(2):
        assert_serves(world, frozenset())
        lose_namespace(world)
        assert world.user.leftovers("a") == dict.fromkeys(before, "Superseded")
        apply_again(world)


# --- A store and volumes

REBUILD = {"from": FROM_SCHEDULE, "startEmptyIfNoBackup": True}


def start_production(world: Simulation, **schedule: Any) -> tuple[frozenset[str], frozenset[str]]:
    """Back up and write. Return the keys of the backup, and all keys."""
    world.user.create_cluster("a", bootstrap=REBUILD)
    world.user.schedule("a", 2, **schedule)
    world.settle()
    world.user.fill("a", 10)
    world.wait_for_scheduled_backups(1)
    saved = world.keys("a")
    world.user.fill("a", 1)
    world.run(5, seconds=3)
    return saved, world.keys("a")


def apply_production(world: Simulation) -> None:
    world.user.apply_again(*SCHEDULE)
    apply_again(world)


def test_snapshot_that_is_seconds_older_than_the_volumes_is_not_restored(world: Simulation) -> None:
    _, keys = start_production(world)
    lose_namespace(world)
    apply_production(world)
    assert_waits_for_volumes(world)
    message, (backup,) = world.status(*CLUSTER)["message"], list(world.bucket.backups.values())[-1:]
    (volume,) = world.store.all(VOLUME)
    assert backup.manifest.started_at in message
    assert volume["status"]["lastPhaseTransitionTime"] in message
    assert f"'kubectl etcd restore a -n ns --from {backup.manifest.name}'" in message
    hand_over(world)  # The cluster has created nothing that is in the way.
    assert_serves(world, keys)


def test_named_backup_is_restored_although_the_volumes_are_newer(world: Simulation) -> None:
    saved, _ = start_production(world)
    lose_namespace(world)
    apply_production(world)
    world.user.correct_bootstrap("a", {**FROM_SCHEDULE, "name": list(world.bucket.backups)[-1]})
    world.settle()
    assert_serves(world, saved)
    assert states(world) == {"Superseded"}


def test_continuous_backup_is_restored_and_its_old_volumes_are_never_offered_again(world: Simulation) -> None:
    _, keys = start_production(world, **RECORDING)
    old_volumes = volumes(world)
    lose_namespace(world)
    apply_production(world)
    assert_serves(world, keys)
    assert not [event for event in world.operator.events if "UnexpectedData" in event]

    lose_namespace(world)
    world.user.delete_volumes(volumes(world) - old_volumes)
    world.user.create_cluster("a", bootstrap={"from": FROM_SCHEDULE})
    world.settle()
    assert "adopt-volumes" not in world.status(*CLUSTER)["message"]
    assert world.user.leftovers("a") == dict.fromkeys(old_volumes, "Superseded")


def test_continuous_backup_that_ended_early_is_not_restored(world: Simulation) -> None:
    start_production(world, **RECORDING)
    world.recorders.hang = True
    world.user.fill("a", 1)
    world.run(4, seconds=60)
    lose_namespace(world)
    world.recorders.hang = False
    apply_production(world)
    assert_waits_for_volumes(world)


@pytest.mark.parametrize("change", [{"suspend": True}, {"continuous": {"enabled": False}}], ids=str)
def test_continuous_backup_that_was_just_stopped_is_not_restored(world: Simulation, change: dict[str, Any]) -> None:
    start_production(world, **RECORDING)
    world.user.edit(*SCHEDULE, **change)
    world.run(4)
    world.user.fill("a", 1)
    lose_namespace(world)
    apply_production(world)
    assert_waits_for_volumes(world)


def test_choice_of_superseded_volumes_counts_only_once_the_cluster_runs_on_them(world: Simulation) -> None:
    start_cluster(world, members=3)
    old_keys, old = (
        stop_writing(world),
        sorted(world.store.all(VOLUME), key=lambda raw: raw["spec"]["claimRef"]["name"]),
    )
    lose_namespace(world)
    apply_again(world)
    world.user.accept_other_data("a")
    assert_serves(world, frozenset())
    lose_namespace(world)
    apply_again(world)
    before = world.user.leftovers("a")

    def adopt_first() -> None:
        volume = PersistentVolume(world.store.get(VOLUME, old[0]["metadata"]["name"]))
        claim = Claim(world.store.create(claim_for(volume, "a")))
        world.store.patch(VOLUME, volume.name, binding_patch(volume, claim))
        world.settle()
        assert_waits_for_volumes(world)

    adopt_first()
    world.user.delete_claims("a")
    world.settle()
    assert world.user.leftovers("a") == before
    adopt_first()
    hand_over(world)
    assert_serves(world, old_keys)
    assert world.user.leftovers("a") == {name: "Superseded" for name, state in before.items() if state == "Waiting"}


def test_later_backup_of_another_cluster_does_not_replace_the_volumes(world: Simulation) -> None:
    world.user.create_cluster("e")
    world.settle()
    world.user.fill("e", 5)
    world.user.back_up("e-first")
    world.settle()
    start_cluster(world, bootstrap={"from": {"store": STORE}})
    delete_cluster_and_claims(world)
    world.user.back_up("e-second")
    world.settle()
    apply_again(world)
    assert_waits_for_volumes(world)


def test_consent_for_earlier_data_does_not_hide_the_volumes_of_later_data(world: Simulation) -> None:
    start_cluster(world)
    world.user.accept_other_data("a")
    stop_writing(world)
    world.user.delete_claims("a")
    world.store.delete("Pod", "a-0")
    world.run(10, seconds=15)
    assert COMMAND in world.status(*CLUSTER)["message"]


def test_store_without_backups_does_not_let_the_cluster_start_empty(world: Simulation) -> None:
    start_cluster(world)
    lose_namespace(world)
    world.user.create_cluster("a", bootstrap=REBUILD)
    world.user.schedule("a", 2)
    world.settle()
    assert_waits_for_volumes(world)


def test_cluster_that_waits_for_its_store_can_adopt_the_volumes(world: Simulation) -> None:
    _, keys = start_production(world)
    lose_namespace(world)
    apply_again(world)
    assert COMMAND in world.status(*CLUSTER)["message"]
    hand_over(world)
    assert_serves(world, keys)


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
def test_deleted_claims_of_a_deleted_cluster_keep_their_disks(
    world: Simulation, meanwhile: Callable[[Simulation], None]
) -> None:
    start_cluster(world)
    keys = stop_writing(world)
    delete_cluster_and_claims(world)
    meanwhile(world)
    let_time_pass(world)
    apply_again(world)
    assert_waits_for_volumes(world)
    hand_over(world)
    assert_serves(world, keys)


def test_hibernated_cluster_resumes_on_the_volumes_of_its_deleted_claims(world: Simulation) -> None:
    start_cluster(world, members=3)
    keys = stop_writing(world)
    world.user.edit(*CLUSTER, hibernation={"enabled": True})
    world.settle()
    world.user.delete_claims("a")
    let_time_pass(world)
    world.user.edit(*CLUSTER, hibernation={"enabled": False})
    world.settle()
    assert COMMAND in world.status(*CLUSTER)["message"]
    hand_over(world, count=2)
    assert not world.members("a")
    hand_over(world)
    assert_serves(world, keys)


@pytest.mark.parametrize("is_paused", [False, True])
def test_running_cluster_that_loses_all_claims_names_its_volumes(world: Simulation, is_paused: bool) -> None:
    start_cluster(world, members=3)
    keys, before = stop_writing(world), volumes(world)
    world.user.edit(*CLUSTER, paused=is_paused)
    world.user.delete_claims("a")
    for number in range(3):
        world.store.delete("Pod", f"a-{number}")
    world.run(10)
    let_time_pass(world)
    assert world.user.leftovers("a") == dict.fromkeys(before, "Waiting")
    advice = f"its new PVCs (data-a-0, data-a-1, data-a-2), and have an administrator run {COMMAND}"
    assert advice in world.status(*CLUSTER)["message"]
    delete_cluster_and_claims(world)
    hand_over(world)
    world.user.rebuild("a", None)
    assert_serves(world, keys)


def test_cluster_starts_without_one_of_three_claims_and_frees_its_disk(world: Simulation) -> None:
    start_cluster(world, members=3)
    keys, volume = stop_writing(world), Claim(world.claims("a")[0]).volume_name
    world.user.delete(*CLUSTER)
    world.run(5)
    world.store.delete(CLAIM, "data-a-0")
    apply_again(world)
    assert_serves(world, keys)
    assert volume not in volumes(world)


def test_volume_stays_after_its_member_starts_from_a_copy_that_may_be_older(world: Simulation) -> None:
    start_cluster(world)
    keys = stop_writing(world)
    (claim,) = copy.deepcopy(world.claims("a"))
    delete_cluster_and_claims(world)
    original = claim["spec"]["volumeName"]
    world.kubernetes.nodes.volumes["copy"] = copy.deepcopy(world.kubernetes.nodes.volumes[original])
    spec = world.store.get(VOLUME, original)["spec"] | {"claimRef": {"namespace": "ns", "name": "data-a-0"}}
    world.store.create({"kind": VOLUME, "metadata": {"name": "copy"}, "spec": spec})
    metadata = {key: claim["metadata"][key] for key in ("name", "namespace", "labels", "annotations")}
    world.store.create({"kind": CLAIM, "metadata": metadata, "spec": claim["spec"] | {"volumeName": "copy"}})
    apply_again(world)
    assert_serves(world, keys)
    assert world.user.leftovers("a") == {original: "Superseded"}


@pytest.mark.parametrize("allow_decrease", [False, True])
def test_volumes_stay_after_a_quorum_recovery_without_them(world: Simulation, allow_decrease: bool) -> None:
    start_cluster(world, members=3)
    stop_writing(world)
    lost = [Claim(raw).volume_name for raw in world.claims("a")[:2]]
    for number in range(2):
        world.store.delete(CLAIM, f"data-a-{number}")
        world.store.delete("Pod", f"a-{number}")
    world.run(10, seconds=15)
    world.user.edit(*CLUSTER, recovery={"allowRevisionDecrease": allow_decrease})
    world.user.recover("a", "a-2", accept_data_loss=True)
    world.settle()
    let_time_pass(world)
    assert world.is_ready(*CLUSTER), world.describe()
    assert world.user.leftovers("a") == dict.fromkeys(lost, "Superseded")


def test_administrator_can_keep_the_volume_of_a_running_cluster(world: Simulation) -> None:
    start_cluster(world, members=3)
    volume = Claim(world.claims("a")[0]).volume_name
    world.store.patch(VOLUME, volume, {"metadata": {"annotations": {DELETE_WITH_CLAIM: None}}})
    world.store.delete(CLAIM, "data-a-0")
    world.store.delete("Pod", "a-0")
    world.settle()
    assert world.user.leftovers("a") == {volume: "Superseded"}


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
    world.user.edit(*CLUSTER, storage=DELETE_VOLUMES)
    world.settle()
    lose_namespace(world)
    apply_again(world)
    assert before < volumes(world)
    assert world.is_ready(*CLUSTER)


def test_volume_of_a_replaced_member_stays_and_is_not_handed_over(world: Simulation) -> None:
    start_cluster(world, members=3)
    keys, claim = stop_writing(world), Claim(world.claims("a")[0])
    world.user.annotate(*CLUSTER, REPLACE_VOLUME, claim.uid)
    world.settle()
    let_time_pass(world)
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
