"""Recreating objects from an export or from their original manifests does not repeat a one-shot request."""

import copy
from collections.abc import Iterator

import pytest

from etcd_operator.core.kube import names as n
from model.scenarios.builders import run_until
from model.scenarios.builders_restore import cluster_with_backup, spec
from model.scenarios.restore import quorum_loss as recovery
from model.scenarios.restore.manifests import (
    create,
    delete_all_but_volumes,
    delete_restores,
    reconcile_restores,
    restore_manifest,
    rollback_manifest,
    settle,
)
from model.simulator.world import CLAIM, World
from support.manifests import annotations
from support.records import record_fields

OWNED_KINDS = ("Secret", "ConfigMap", "StatefulSet")


@pytest.fixture
def world() -> Iterator[World]:
    world = cluster_with_backup(members=1)
    yield world
    world.close()


def export(world: World, *kinds: str, keep_owners: bool = False) -> list[n.Manifest]:
    manifests = [copy.deepcopy(manifest) for kind in kinds for manifest in world.store.all(kind)]
    for manifest in manifests:
        manifest.pop("status", None)
        if not keep_owners:
            manifest["metadata"].pop("ownerReferences", None)
    return manifests


def states(world: World) -> list[str]:
    return [restore["status"]["phase"] for restore in world.store.all("EtcdRestore")]


def message(world: World) -> str:
    return str(world.store.all("EtcdRestore")[0]["status"]["conditions"][0]["message"])


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("kinds", "keep_owners"), [((), False), (OWNED_KINDS, False), (OWNED_KINDS, True)])
def test_exported_restore_is_skipped(world: World, kinds: tuple[str, ...], keep_owners: bool) -> None:
    create(world, restore_manifest("one"))
    assert states(world) == ["Completed"]
    writes = set(world.acknowledged)
    exported = export(world, "EtcdRestore", *kinds, "EtcdCluster", keep_owners=keep_owners)
    delete_all_but_volumes(world)
    create(world, *exported)
    assert writes <= world.acknowledged
    assert world.steady_state_problem() is None
    assert states(world) == ["Skipped"]
    assert "different name" in message(world)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("cluster_first", [True, False])
def test_original_manifests_of_done_failed_and_rolled_back_restores_are_skipped(
    world: World, cluster_first: bool
) -> None:
    manifests = [restore_manifest("r1"), restore_manifest("r2"), restore_manifest("r3", "missing")]
    manifests.append(rollback_manifest("r4", "r2"))
    for manifest in manifests:
        create(world, manifest)
    assert states(world) == ["Completed", "Completed", "Failed", "Completed"]
    world.back_up("missing")
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    if cluster_first:
        world.apply(spec(members=1))
        world.settle()
    create(world, *manifests)
    world.apply(spec(members=1))
    settle(world)
    assert world.cluster_id == cluster_id
    assert states(world) == ["Skipped"] * 4


@pytest.mark.slow
def test_history_survives_the_replacement_of_every_volume(world: World) -> None:
    create(world, restore_manifest("one"))
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    world.apply(spec(members=3))
    world.settle()
    world.lose_claim("a-0")
    world.settle()
    delete_all_but_volumes(world)
    world.apply(spec(members=3))
    create(world, restore_manifest("one"))
    assert (world.cluster_id, states(world)) == (cluster_id, ["Skipped"])


def test_old_history_entries_are_not_evicted(world: World) -> None:
    older = {f"request-{number}" for number in range(100)}
    world.edit(CLAIM, "data-a-0", {"metadata": {"annotations": {n.RESTORE_HISTORY: ",".join(older)}}})
    create(world, restore_manifest("one"))
    assert older < set(world.store.all(CLAIM)[0]["metadata"]["annotations"][n.RESTORE_HISTORY].split(","))


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("name", "backup"), [("two", "old"), ("one", "new")])
def test_another_name_or_backup_is_a_new_request(world: World, name: str, backup: str) -> None:
    create(world, restore_manifest("one"))
    world.back_up("new")
    cluster_id = world.cluster_id
    (exported,) = export(world, "EtcdRestore")
    exported["metadata"]["name"] = name
    exported["spec"]["from"]["name"] = backup
    delete_restores(world)
    create(world, exported)
    assert states(world) == ["Completed"]
    assert world.cluster_id != cluster_id


def test_export_taken_during_a_restore_does_not_repeat_it(world: World) -> None:
    world.store.create(restore_manifest("one"))
    reconcile_restores(world)
    exported = export(world, "EtcdCluster", "EtcdRestore")
    settle(world)
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    create(world, *exported)
    assert (world.cluster_id, states(world)) == (cluster_id, ["Completed"])


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kinds", [(), ("Secret",), OWNED_KINDS])
def test_restart_rotation_and_quorum_recovery_are_not_repeated(kinds: tuple[str, ...]) -> None:
    world = World()
    world.apply(
        spec(
            members=1,
            tls={"client": {"rotationGracePeriod": "1s"}},
            recovery={"forceFrom": "a-0", "confirm": "earlier", "acceptDataLoss": "earlier"},
        )
    )
    requests = {n.RESTART: "1", n.ROTATE_PEER: "1", n.ROTATE_CLIENT: "1"}
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": requests}})
    world.settle()
    exported = export(world, *kinds, "EtcdCluster")
    delete_all_but_volumes(world)
    world.kubernetes.nodes.unschedulable.add("a-0")
    for manifest in exported:
        world.store.create(manifest)
    for _ in range(15):
        world.reconcile()
        world.tick(10)
    pods = [pod["metadata"]["uid"] for pod in world.store.all("Pod")]
    world.settle()
    assert world.steady_state_problem() is None
    assert [pod["metadata"]["uid"] for pod in world.store.all("Pod")] == pods
    assert not world.forced_members
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("stage", ["ForcingNewCluster", "", "BumpingRevision"])
def test_export_from_before_the_end_of_a_quorum_recovery_keeps_newer_writes(stage: str) -> None:
    world = recovery.cluster_without_quorum(recovery.lose_nodes)
    recovery.request_recovery(world)
    run_until(world, lambda: stage in world.recovery())
    exported = export(world, *OWNED_KINDS, "EtcdCluster")
    run_until(world, lambda: "Completed" in world.recovery())
    world.settle()
    before = (world.cluster_id, len(world.forced_members))
    delete_all_but_volumes(world)
    create(world, *exported)
    assert world.steady_state_problem() is None
    assert (world.cluster_id, len(world.forced_members)) == before
    world.close()


@pytest.mark.parametrize(("kind", "name"), [(CLAIM, "data-a-0"), ("ConfigMap", "a-config")])
def test_unreadable_history_is_preserved_and_blocks_restores(world: World, kind: str, name: str) -> None:
    world.edit(kind, name, {"metadata": {"annotations": {n.RESTORE_HISTORY: "one/unknown"}}})
    world.settle()
    create(world, restore_manifest("one"))
    assert states(world) == ["Pending"]
    assert n.RESTORE_HISTORY in message(world)
    assert annotations(world.store.get(kind, name))[n.RESTORE_HISTORY] == "one/unknown"
    world.edit(kind, name, {"metadata": {"annotations": {n.RESTORE_HISTORY: None}}})
    settle(world)
    assert states(world) == ["Completed"]


def test_unreadable_history_on_retained_volumes_does_not_repeat_a_restore(world: World) -> None:
    create(world, restore_manifest("one"))
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    world.edit(CLAIM, "data-a-0", {"metadata": {"annotations": {n.RESTORE_HISTORY: '["one"]'}}})
    world.apply(spec(members=1))
    world.store.create(restore_manifest("one"))
    for _ in range(10):
        world.reconcile()
        reconcile_restores(world)
        world.tick()
    assert annotations(world.store.get(CLAIM, "data-a-0"))[n.CLUSTER_ID] == cluster_id
    assert n.RESTORE_HISTORY in message(world)


def test_blocked_rollback_reports_the_unreadable_record_and_continues(world: World) -> None:
    create(world, restore_manifest("one"))
    valid = record_fields(world.store.get("ConfigMap", "a-config"))["restored"]
    world.edit_record("ConfigMap", "a-config", restored="{x")
    delete_restores(world)
    create(world, rollback_manifest())
    assert 'field "restored"' in message(world)
    world.edit_record("ConfigMap", "a-config", restored=valid)
    settle(world)
    assert states(world) == ["Completed"]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kinds", [(), OWNED_KINDS])
def test_old_export_does_not_resume_an_abandoned_restore(world: World, kinds: tuple[str, ...]) -> None:
    world.store.create(restore_manifest("one", "missing"))
    reconcile_restores(world)
    run_until(world, lambda: "restore" in record_fields(world.store.get("ConfigMap", "a-config")))
    exported = export(world, *kinds, "EtcdCluster", "EtcdRestore")
    settle(world)
    world.back_up("missing")
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    create(world, *exported)
    assert (world.cluster_id, states(world)) == (cluster_id, ["Failed"])
    assert "different name" in message(world)
    assert world.steady_state_problem() is None


def test_old_export_has_its_pods_restarted_on_the_restored_data(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    exported = export(world, *OWNED_KINDS, "Service", "EtcdCluster")
    create(world, restore_manifest("one"))
    cluster_id = world.cluster_id
    delete_all_but_volumes(world)
    for manifest in exported:
        world.store.create(manifest)
    writes = set(world.acknowledged)
    with monkeypatch.context() as patch:
        patch.setattr(world, "check", lambda: None)  # The old data runs until the operator sees the import.
        for _ in range(5):
            world.tick()
        assert world.etcd.processes
        run_until(world, lambda: not world.etcd.processes)
    world.acknowledged.intersection_update(writes)  # Writes to the old data are lost, which is a documented limit.
    world.settle()
    assert (world.cluster_id, world.steady_state_problem()) == (cluster_id, None)


@pytest.mark.parametrize("replacements", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_old_export_starts_the_members_that_replaced_its_own(replacements: int) -> None:
    world = cluster_with_backup()
    for _ in range(replacements):
        exported = export(world, *OWNED_KINDS, "Service", "EtcdCluster")
        for member in ("a-0", "a-1"):
            world.lose_claim(member)
            world.settle()
    voters = set(world.membership.voters)
    delete_all_but_volumes(world)
    for manifest in exported:
        world.store.create(manifest)
    for _ in range(5):
        world.tick()
    if replacements > 1:
        # Neither record is that of an initial member, and a member without a quorum serves no list.
        run_until(world, lambda: "delete its ConfigMap and StatefulSet" in str(world.cluster))
        world.apply(spec(paused=True))
        world.delete("ConfigMap", "a-config")
        world.delete("StatefulSet", "a")
        run_until(world, lambda: not world.etcd.processes)
        world.apply(spec())
    world.settle()
    assert world.steady_state_problem() is None
    assert set(world.membership.voters) == voters
    world.close()
