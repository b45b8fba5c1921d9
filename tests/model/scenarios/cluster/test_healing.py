"""Failed members are replaced and their old data is cleaned up, even if the operator crashes."""

from collections.abc import Iterator
from contextlib import closing
from unittest import mock

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders import fault_at_any_write, member_ids
from model.scenarios.cluster.helpers import node_of
from model.simulator.operator import Fault
from model.simulator.world import World

SPEC = {
    "members": 3,
    "tls": {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}},
    "healing": {"replaceAfter": "10s"},
}


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.apply(EtcdClusterSpec.model_validate(SPEC))
    created.settle()
    yield created
    created.close()


def run_seconds(world: World, seconds: int) -> None:
    for _ in range(seconds):
        world.reconcile()
        world.tick()


def test_member_on_failed_node_is_replaced_on_another_node(world: World) -> None:
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    run_seconds(world, 8)
    assert member_ids(world) == before
    run_seconds(world, 20)
    assert world.steady_state_problem() is None
    now = member_ids(world)
    assert {name for name in now if now[name] != before[name]} == {"a-1"}
    assert node_of(world, "a-1") != node
    assert len(world.kubernetes.nodes.retained_volumes) == 1, "the old volume is kept"
    world.kubernetes.recover_node(node)
    world.settle()
    assert member_ids(world) == now


def test_member_is_kept_if_its_node_recovers_in_time(world: World) -> None:
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    run_seconds(world, 8)
    world.kubernetes.recover_node(node)
    run_seconds(world, 20)
    assert member_ids(world) == before


def test_member_on_deleted_node_is_replaced_immediately(world: World) -> None:
    before = member_ids(world)
    world.lose_node("a-1")
    run_seconds(world, 5)
    assert member_ids(world).get("a-1") != before["a-1"]
    world.settle()
    assert {name for name, member in member_ids(world).items() if member != before[name]} == {"a-1"}


def test_no_member_is_replaced_without_quorum(world: World) -> None:
    before = member_ids(world)
    for pod in ("a-1", "a-2"):
        world.kubernetes.fail_node(node_of(world, pod))
    run_seconds(world, 60)
    assert member_ids(world) == before
    world.settle()
    assert member_ids(world) == before


def test_operator_downtime_does_not_count_toward_grace_period(world: World) -> None:
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    run_seconds(world, 4)
    for _ in range(60):
        world.tick()
    world.operator.restart()
    run_seconds(world, 4)
    assert member_ids(world) == before


def test_member_is_replaced_despite_repeated_operator_restarts(world: World) -> None:
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    for _ in range(30):
        world.operator.restart()
        run_seconds(world, 1)
    assert member_ids(world)["a-1"] != before["a-1"]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after", "between"])
@pytest.mark.parametrize("scenario", ["away", "gone"])
def test_replacement_survives_a_fault_at_any_write(fault: Fault, scenario: str) -> None:
    """Run the scenario once for each write, with the fault at that write."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate(SPEC))
    world.settle()
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    if scenario == "gone":
        world.lose_node("a-1")
    with fault_at_any_write(world, fault, min_writes=10):
        run_seconds(world, 30)
        assert world.steady_state_problem() is None
        assert {name for name, member in member_ids(world).items() if member != before[name]} == {"a-1"}
        world.settle()
    world.close()


def directories(world: World, member: str) -> int:
    volume = world.kubernetes.volume_of(member)
    assert volume is not None
    return len(volume.directories)


def replace_on_its_volume(world: World, member: str) -> None:
    """Freeze a member until it is replaced, using a new directory on the same volume."""
    before = member_ids(world)[member]
    world.etcd.processes[member].frozen = True
    for _ in range(60):
        if process := world.etcd.processes.get(member):
            process.frozen = member_ids(world).get(member, before) == before
        run_seconds(world, 1)
        if member_ids(world).get(member, before) != before and world.steady_state_problem() is None:
            break
    assert directories(world, member) == 2


def test_initial_member_on_deleted_node_starts_on_another_node() -> None:
    """Clients have no access until the bootstrap is recorded, so the lost volume has no client data."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate(SPEC))
    run_seconds(world, 4)
    assert node_of(world, "a-0")
    assert not world.has_condition_reason("Reconciled")
    world.lose_node("a-0")
    world.store.delete("Pod", "a-0")
    run_seconds(world, 60)
    assert world.steady_state_problem() is None
    assert len(world.kubernetes.nodes.retained_volumes) == 1, "the old volume must still be retained"
    world.close()


def test_member_that_hangs_during_rollout_is_restarted(world: World) -> None:
    """The rolling restart waits for this member, and a replacement would start without data."""
    before, old = member_ids(world), set(map(id, world.etcd.processes.values()))
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "options": {"snapshotCount": 5000}}))
    hung = None
    for _ in range(200):
        run_seconds(world, 1)
        new = [process for process in world.etcd.processes.values() if id(process) not in old]
        if hung is None and new:
            hung = new[0]
            hung.frozen = hung.passes_liveness = True
        if hung is not None and world.steady_state_problem() is None:
            break
    assert hung is not None
    assert world.steady_state_problem() is None
    assert hung not in world.etcd.processes.values()
    assert member_ids(world) == before
    assert all(directories(world, member) == 1 for member in before)


@pytest.mark.slow
def test_node_failure_is_healed_during_a_stuck_rollout(world: World) -> None:
    """The two repairs could deadlock: one waits for the pod template, the other for all members to catch up."""
    spec = {**SPEC, "members": 5}
    world.apply(EtcdClusterSpec.model_validate(spec))
    world.settle()
    before, old = member_ids(world), list(world.etcd.processes.values())
    world.apply(EtcdClusterSpec.model_validate({**spec, "options": {"snapshotCount": 5000}}))
    while not (new := [member for member in world.etcd.processes.values() if member not in old]):
        run_seconds(world, 1)
    new[0].frozen = new[0].passes_liveness = True
    run_seconds(world, 55)
    world.kubernetes.fail_node(node_of(world, "a-3"))
    world.delete("Pod", "a-3")
    run_seconds(world, 90)
    assert world.steady_state_problem() is None
    assert {name for name, member in member_ids(world).items() if member != before[name]} == {"a-3"}


def test_old_data_is_deleted_after_retention_period(world: World) -> None:
    replace_on_its_volume(world, "a-1")
    world.tick(6.9 * 86400)
    world.settle()
    assert directories(world, "a-1") == 2
    world.tick(86400)
    world.settle()
    assert [directories(world, f"a-{ordinal}") for ordinal in range(3)] == [1, 1, 1]
    assert world.store.get("Pod", "a-1-cleanup") is None


def test_old_data_is_kept_if_retention_is_unlimited(world: World) -> None:
    world.apply(
        EtcdClusterSpec.model_validate({**SPEC, "healing": {"replaceAfter": "10s", "oldDataRetention": "Forever"}})
    )
    replace_on_its_volume(world, "a-1")
    world.tick(400 * 86400)
    world.settle()
    assert directories(world, "a-1") == 2


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after", "between"])
def test_cleanup_survives_a_fault_at_any_write(fault: Fault) -> None:
    world = World()
    world.apply(EtcdClusterSpec.model_validate(SPEC))
    world.settle()
    replace_on_its_volume(world, "a-1")
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"oldDataRetention": "0s"}}))
    with fault_at_any_write(world, fault, min_writes=3):
        world.settle()
        assert directories(world, "a-1") == 1
    world.close()


def test_node_failure_during_cleanup_does_not_block_healing(world: World) -> None:
    replace_on_its_volume(world, "a-1")
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"replaceAfter": "10s", "oldDataRetention": "0s"}}))
    for _ in range(10):
        if world.store.get("Pod", "a-1-cleanup") is not None:
            break
        world.reconcile()
    before, node = member_ids(world), node_of(world, "a-1")
    world.kubernetes.fail_node(node)
    run_seconds(world, 40)
    assert world.steady_state_problem() is None
    assert member_ids(world)["a-1"] != before["a-1"]
    assert node_of(world, "a-1") != node


def test_cleanup_pod_rejected_by_kubelet_is_retried_after_a_delay(world: World) -> None:
    def reject(pod: Manifest, directory_ids: list[str]) -> None:
        if pod["status"]["phase"] != "Failed":
            pod["status"] = {"phase": "Failed", "reason": "OutOfcpu"}
            world.store.touch(pod)

    replace_on_its_volume(world, "a-1")
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "healing": {"oldDataRetention": "0s"}}))
    writes = list[str]()
    with mock.patch.object(world.kubernetes, "clean", reject):
        for _ in range(60):
            writes += world.reconcile()
            world.tick()
    assert writes.count("apply Pod") == 1
    world.tick(660)
    world.settle()
    assert directories(world, "a-1") == 1


@pytest.mark.slow
@pytest.mark.parametrize(("members", "away"), [(3, ("a-0", "a-1")), (5, ("a-1",))])
def test_scaling_completes_with_members_down(members: int, away: tuple[str, ...]) -> None:
    """Scaling and healing must not deadlock: from 5 to 3 with two members down, and from 3 to 5 with one down."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": 8 - members}))
    world.settle()
    for node in [node_of(world, pod) for pod in away]:
        world.kubernetes.fail_node(node)
    for pod in away:
        if (stuck := world.store.get("Pod", pod)) is not None and members > 3:
            world.store.remove(stuck)  # kubectl delete pod --force
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": members}))
    run_seconds(world, 120)
    assert world.steady_state_problem() is None
    assert set(member_ids(world)) == {f"a-{ordinal}" for ordinal in range(members)}
    world.close()


def test_single_member_with_deleted_claim_keeps_its_data() -> None:
    """A rolling restart must wait until other members have joined."""
    world = World()
    world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": 1}))
    world.settle()
    world.lose_claim("a-0", with_pod=False)
    changed = {**SPEC, "options": {"snapshotCount": 5000}}
    world.apply(EtcdClusterSpec.model_validate({**changed, "members": 1}))
    run_seconds(world, 20)
    assert world.has_condition_reason("VolumeDeleted")
    world.apply(EtcdClusterSpec.model_validate(changed))
    world.settle()
    written = {f"put {value}" for value in world.acknowledged}
    assert written
    assert all(process.data.entries >= written for process in world.etcd.processes.values())
    world.close()


def test_two_of_five_members_are_replaced_on_an_etcd_that_needs_all_voters_for_an_addition() -> None:
    with closing(World()) as world:
        world.apply(EtcdClusterSpec.model_validate({**SPEC, "members": 5, "version": "3.6.10"}))
        world.settle()
        before = member_ids(world)
        for name in ("a-1", "a-2"):
            world.kubernetes.fail_node(node_of(world, name))
        run_seconds(world, 90)
        assert world.steady_state_problem() is None
        assert {name for name, member in member_ids(world).items() if member != before[name]} == {"a-1", "a-2"}
