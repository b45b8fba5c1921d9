"""Members move to volumes of another size or StorageClass, and to a new volume on request."""

from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from model.scenarios.builders import condition, fault_at_any_write, member_ids, run, run_until, spec, steady_cluster
from model.simulator.etcd import Process
from model.simulator.operator import Fault
from model.simulator.world import CLAIM, World

FAST = {"storageClassName": "fast"}


def claim_uids(world: World) -> dict[str, str]:
    return {claim["metadata"]["name"]: claim["metadata"]["uid"] for claim in world.store.all(CLAIM)}


def replaced_claims(world: World, before: dict[str, str]) -> set[str]:
    return {name for name, uid in claim_uids(world).items() if uid != before[name]}


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize("storage", [FAST, {"size": "1Gi"}, {"size": "9Gi"}, {"size": "1Gi", **FAST}], ids=str)
def test_all_members_move_to_the_new_volumes(storage: dict[str, Any], policy: str) -> None:
    world = steady_cluster(storage={"deletionPolicy": policy})
    before = claim_uids(world)

    world.apply(spec(storage={**storage, "deletionPolicy": policy}))
    world.settle()

    assert replaced_claims(world, before) == before.keys()
    assert len(world.etcd.added_members) == 3
    assert len(world.kubernetes.nodes.retained_volumes) == (3 if policy == "Retain" else 0)


@pytest.mark.parametrize("size", ["32Gi", "6Gi"])
@pytest.mark.parametrize("is_recreated", [False, True])
def test_omitted_size_keeps_the_volumes_and_applies_to_new_members(size: str, is_recreated: bool) -> None:
    world = steady_cluster(storage={"size": size})
    before = claim_uids(world)
    if is_recreated:
        world.delete("EtcdCluster", "a")
        run(world, 10)
    world.apply(spec(5))
    world.settle()
    assert before.items() < claim_uids(world).items()
    assert {claim["spec"]["resources"]["requests"]["storage"] for claim in world.store.all(CLAIM)} == {size}
    assert condition(world, "Ready")["status"] == "True"


def test_omitted_size_cancels_a_reduction() -> None:
    world = steady_cluster(storage={"size": "32Gi"})
    world.apply(spec(storage={"size": "4Gi"}))
    run_until(world, lambda: len(world.membership.voters) == 2)
    world.apply(spec())
    world.settle()
    world.apply(spec(5))
    world.settle()
    assert {claim["spec"]["resources"]["requests"]["storage"] for claim in world.store.all(CLAIM)} == {"32Gi"}


def test_omitted_size_restarts_no_member_in_memory() -> None:
    world = steady_cluster(storage={"size": "32Gi", "medium": "Memory"})
    before = member_ids(world)
    world.apply(spec(storage={"medium": "Memory"}))
    world.settle()
    assert (member_ids(world), condition(world, "Ready")["status"]) == (before, "True")


def test_member_with_a_slow_disk_moves_first() -> None:
    world = steady_cluster()
    before = claim_uids(world)
    world.etcd.fsync_seconds["a-2"] = 0.2
    run_until(world, lambda: world.write() and condition(world, "Degraded")["reason"] == "SlowDisk")
    world.apply(spec(storage=FAST))
    run_until(world, lambda: claim_uids(world) != before)
    assert claim_uids(world).get("data-a-2") != before["data-a-2"]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after"])
def test_change_of_the_class_survives_a_fault_at_any_write(fault: Fault) -> None:
    world = steady_cluster()
    world.apply(spec(storage=FAST))
    with fault_at_any_write(world, fault, limit=25):
        world.settle()
        assert len(world.kubernetes.nodes.retained_volumes) == 3
    world.close()


def test_class_that_provisions_nothing_touches_no_member_and_does_not_block_healing() -> None:
    world = steady_cluster()
    before = member_ids(world)
    world.kubernetes.broken_classes.add("fsat")

    world.apply(spec(storage={"storageClassName": "fsat"}))
    run(world, 60)
    assert member_ids(world) == before
    assert "StorageClass fsat" in condition(world, "Ready")["message"]
    world.lose_node("a-1")
    run(world, 60)
    assert sum(map(world.etcd.is_ready, world.etcd.processes.values())) == 3

    world.apply(spec(storage=FAST))
    world.settle()


def test_recreated_cluster_checks_its_class_too() -> None:
    world = steady_cluster()
    before = member_ids(world)
    world.kubernetes.broken_classes.add("fsat")
    world.delete("EtcdCluster", "a")
    run(world, 10)

    world.apply(spec(storage={"storageClassName": "fsat"}))
    run(world, 90)

    assert member_ids(world) == before
    assert condition(world, "Ready")["reason"] == "VolumeChangeBlocked"


def test_revert_repairs_a_member_whose_new_class_has_stopped_working() -> None:
    world = steady_cluster(storage={"storageClassName": "old"})
    world.apply(spec(storage=FAST))
    run_until(world, lambda: len(world.membership.voters) == 2)
    world.kubernetes.broken_classes.add("fast")
    run(world, 60)
    assert len(world.membership.voters) == 2

    world.apply(spec(storage={"storageClassName": "old"}))
    world.settle()

    assert len(world.etcd.added_members) == 1


@pytest.mark.parametrize(
    ("members", "storage", "advice"),
    [(1, FAST, "spec.members"), (1, {"size": "4Gi"}, "spec.members"), (3, {"size": "1400Mi"}, "does not fit")],
)
def test_unsafe_change_is_refused_and_can_be_reverted(members: int, storage: dict[str, Any], advice: str) -> None:
    world = steady_cluster(members=members)
    for process in world.etcd.processes.values():
        process.data.size = 400 * 2**20

    world.apply(spec(members, storage=storage))

    assert set(run(world, 60)) == {"apply status"}
    assert advice in condition(world, "Ready")["message"]
    world.apply(spec(members))
    run(world, 5)
    assert condition(world, "Ready")["status"] == "True"


def test_volume_that_another_tool_has_expanded_is_kept() -> None:
    world = steady_cluster()
    world.store.expandable = True

    world.edit(CLAIM, "data-a-1", {"spec": {"resources": {"requests": {"storage": "20Gi"}}}})

    assert run(world, 60) == []


@pytest.mark.parametrize("is_requested", [False, True])
def test_data_that_needs_an_expansion_by_another_tool_keeps_its_volume(is_requested: bool) -> None:
    world = steady_cluster(storage={"size": "1Gi"})
    world.store.expandable = True
    before = member_ids(world)
    for name, process in world.etcd.processes.items():
        world.edit(CLAIM, f"data-{name}", {"spec": {"resources": {"requests": {"storage": "20Gi"}}}})
        process.data.size = 2**30
    world.tick()

    if is_requested:
        world.request_new_volume("a-1")
    else:
        world.apply(spec(storage={"size": "1Gi", **FAST}))
    run(world, 20)

    assert member_ids(world) == before
    assert "does not fit" in condition(world, "Ready")["message"]


def test_volume_that_the_operator_has_expanded_can_shrink_again() -> None:
    world = steady_cluster()
    world.store.expandable = True
    world.apply(spec(storage={"size": "80Gi"}))
    world.settle()

    world.apply(spec())

    world.settle()


def test_class_that_a_webhook_overrides_replaces_each_member_once() -> None:
    world = steady_cluster()

    world.apply(spec(storage=FAST))
    for _ in range(300):
        run(world, 1)
        for claim in world.store.all(CLAIM):
            claim["spec"]["storageClassName"] = "enforced"

    assert len(world.etcd.added_members) == 3
    assert condition(world, "Ready")["status"] == "True"


def test_no_member_is_removed_if_its_volume_cannot_be_retained() -> None:
    world = steady_cluster()
    before = member_ids(world)
    world.operator.kube.denied["patch PersistentVolume"] = Forbidden(status=403, reason="Forbidden", message="no")

    world.apply(spec(storage=FAST))
    run(world, 60)

    assert member_ids(world) == before
    assert "PersistentVolume" in condition(world, "Ready")["message"]


# --- On request


@pytest.mark.parametrize("is_stalled", [False, True])
@pytest.mark.parametrize("member", ["a-0", "a-1", "a-2"])
def test_requested_member_gets_a_new_volume_once(member: str, is_stalled: bool) -> None:
    world = steady_cluster()
    run(world, 20)
    before = claim_uids(world)
    world.etcd.processes[member].stalled = is_stalled

    world.request_new_volume(member)
    run(world, 90)

    assert world.steady_state_problem() is None
    assert replaced_claims(world, before) == {f"data-{member}"}
    assert len(world.etcd.added_members) == len(world.kubernetes.nodes.retained_volumes) == 1


def test_learner_that_hangs_on_its_volume_gets_a_new_one_on_request() -> None:
    world = steady_cluster(healing={"replaceAfter": "30s"})
    before, old_id = claim_uids(world), member_ids(world)["a-1"]

    def hang_on_bad_disk(process: Process) -> None:
        process.frozen = process.passes_liveness = claim_uids(world)[f"data-{process.name}"] == before["data-a-1"]

    world.etcd.on_start = hang_on_bad_disk
    hang_on_bad_disk(world.etcd.processes["a-1"])
    run(world, 240)
    assert old_id not in world.membership.members
    world.request_new_volume("a-1")
    run(world, 60)

    assert world.steady_state_problem() is None


def test_request_that_could_not_run_expires() -> None:
    world = steady_cluster(healing={"replaceAfter": "Never"})
    before = claim_uids(world)
    world.etcd.processes["a-2"].stalled = True

    world.request_new_volume("a-1")
    run(world, 10)
    assert "a-2" in condition(world, "Progressing")["message"]
    world.tick(600)
    world.operator.restart()
    world.settle()

    assert replaced_claims(world, before) == set()
    assert "has expired" in condition(world, "SpecWarning")["message"]
    world.corrupt("a-1")
    world.settle()
    assert replaced_claims(world, before) == set(), "another replacement has revived the request"
    world.request_new_volume("a-1")
    run(world, 60)
    assert replaced_claims(world, before) == {"data-a-1"}


def test_members_move_despite_a_cleaner() -> None:
    world = steady_cluster()
    world.has_cleaner = True
    before = claim_uids(world)
    world.apply(spec(storage=FAST))
    world.settle()
    assert replaced_claims(world, before) == before.keys()
