"""Quorum recovery starts only on request, and completes despite crashes."""

import copy
from collections.abc import Callable

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.backup.revision_bump import MIN_GAP_REVISIONS
from model.scenarios.builders import TLS_OFF, run, run_until
from model.scenarios.cluster.helpers import node_of
from model.scenarios.restore.quorum_loss import cluster_without_quorum, lose_nodes, lose_volumes, request_recovery, spec
from model.simulator.etcd import Data
from model.simulator.operator import Fault
from model.simulator.world import World

FAULTS: tuple[Fault, ...] = ("crash after", "fail before", "fail after", "between")


def rewind_commit_index(world: World) -> set[str]:
    """Simulate a-2 crashing before it stored its last commit index, and return the writes in its log."""
    data = world.etcd.processes["a-2"].data
    data.commit -= 1
    return puts(data)


def puts(data: Data) -> set[str]:
    """Return the client writes in a log. Membership changes do not survive the revision bump."""
    return {entry for entry in data.entries if entry.startswith("put ")}


def assert_all_members_have(world: World, writes: set[str]) -> None:
    assert any(entry.startswith("put ") for entry in writes)
    assert len(world.etcd.processes) == 3
    for process in world.etcd.processes.values():
        assert process.data.entries >= writes


@pytest.mark.parametrize("lose", [lose_volumes, lose_nodes])
def test_recovery_keeps_surviving_writes_and_runs_once(lose: Callable[[World], None]) -> None:
    world = cluster_without_quorum(lose)
    before, writes = world.cluster_id, rewind_commit_index(world)
    request_recovery(world)
    run_until(world, lambda: bool(world.forced_members))
    world.settle()
    assert world.cluster_id != before
    assert all(10**9 < process.data.revision < 10**14 for process in world.etcd.processes.values())
    assert_all_members_have(world, writes)
    assert len(set(world.forced_members)) == 1
    times = len(world.forced_members)
    lose(world)
    for _ in range(40):
        world.tick(10)
        world.reconcile()
    assert world.has_condition_reason("QuorumLost")
    assert world.has_condition_reason("RecoveryRejected")
    assert len(world.forced_members) == times
    world.close()


@pytest.mark.parametrize("lose", [lose_volumes, lose_nodes])
def test_recovery_does_not_start_automatically(lose: Callable[[World], None]) -> None:
    world = cluster_without_quorum(lose)
    world.operator.restart()
    for _ in range(30):
        world.tick(10)
        world.reconcile()
    assert world.has_condition_reason("QuorumLost")
    assert not world.forced_members
    world.close()


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("nth", [1, 2])
@pytest.mark.parametrize("fault", FAULTS)
def test_recovery_survives_a_fault_at_any_write(fault: Fault, nth: int) -> None:
    """Every other reconcile has a fault at its first or second write."""
    world = cluster_without_quorum(lose_volumes)
    before, writes = world.cluster_id, rewind_commit_index(world)
    request_recovery(world)
    begin_before_crashes(world, fault)
    run_with_faults(world, fault, nth, rounds=60)
    world.settle()
    assert world.cluster_id != before
    assert len(set(world.forced_members)) == 1
    assert_all_members_have(world, writes)
    world.close()


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("fault", ["crash before", "crash after"])
@pytest.mark.parametrize("back", range(1, 12))
def test_members_returning_during_recovery_do_not_form_a_second_quorum(fault: Fault, back: int) -> None:
    """The old members still have their data. They must either belong to the current cluster or be replaced."""
    world = cluster_without_quorum(lose_nodes)
    before, writes = world.cluster_id, rewind_commit_index(world)
    request_recovery(world)
    begin_before_crashes(world, fault)
    run_with_faults(world, fault, 1, rounds=back - 1)
    world.kubernetes.nodes.unschedulable.clear()
    run_with_faults(world, fault, 1, rounds=10)
    world.settle()
    assert (world.cluster_id != before) == bool(world.forced_members)
    assert_all_members_have(world, writes)
    world.close()


def begin_before_crashes(world: World, fault: Fault) -> None:
    """Run until the members begin to stop, if the fault is a crash. An earlier crash would end the request."""
    if fault.startswith("crash"):
        run_until(world, lambda: (world.store.get("StatefulSet", "a") or {})["spec"]["replicas"] == 0)


def run_with_faults(world: World, fault: Fault, nth: int, *, rounds: int) -> None:
    """Inject the fault at the nth write of every other reconcile."""
    for _ in range(rounds):
        world.reconcile({nth: fault})
        world.tick()
        world.reconcile()
        world.tick()


def redirected_recovery() -> World:
    """Start a recovery whose pod is unschedulable, then select another member."""
    world = cluster_without_quorum(lose_nodes)
    world.kubernetes.nodes.unschedulable.add("a-2-recovery")
    request_recovery(world)
    run_until(world, lambda: world.store.get("Pod", "a-2-recovery") is not None)
    world.apply(spec(**world.recovery_request("a-1", accept_data_loss=True)))
    run_until(world, lambda: "Stopping" in world.recovery())
    return world


def test_stuck_recovery_can_switch_to_another_member() -> None:
    world = redirected_recovery()
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    assert len(world.forced_members) == 1
    assert len(world.etcd.processes) == 3
    world.close()


def test_recovery_cannot_be_canceled_after_members_are_dropped() -> None:
    """The member records and claim annotations list only one member, so the others could never start again."""
    world = redirected_recovery()
    world.apply(spec())
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    assert len(world.forced_members) == 1
    assert len(world.etcd.processes) == 3
    world.close()


def test_dropped_members_stay_removed_after_objects_are_deleted() -> None:
    """Their volumes hold an older state of the same cluster, under removed member IDs."""
    world = cluster_without_quorum(lose_nodes)
    writes = rewind_commit_index(world)
    request_recovery(world)
    run_until(world, lambda: "Completed" in world.recovery())
    for _ in range(3):
        world.tick()
        world.reconcile()
    world.delete("ConfigMap", "a-config")
    world.delete("StatefulSet", "a")
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    assert_all_members_have(world, writes)
    world.close()


def test_data_retained_by_recovery_delays_volume_replacement() -> None:
    def expanded_spec(**more: object) -> EtcdClusterSpec:
        never = {"healing": {"oldDataRetention": "Forever"}, "storage": {"size": "20Gi"}}
        return EtcdClusterSpec.model_validate({"members": 3, "tls": TLS_OFF, **never, **more})

    def directory_counts(world: World) -> list[int]:
        return sorted(len(volume.directories) for volume in world.kubernetes.nodes.volumes.values())

    world = cluster_without_quorum(lose_nodes)
    request_recovery(world)
    run_until(world, lambda: bool(world.forced_members))
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    assert directory_counts(world) == [2, 2, 2]
    world.store.expandable = False
    world.apply(expanded_spec())
    for _ in range(60):
        world.reconcile()
        world.tick(2)
    assert directory_counts(world) == [2, 2, 2]
    assert world.has_condition_reason("VolumeChangeBlocked")
    world.apply(expanded_spec(healing={"oldDataRetention": "0s"}))
    world.settle()
    assert directory_counts(world) == [1, 1, 1]
    world.close()


def request_five_member_recovery(world: World, member: str, *, accept_data_loss: bool = False) -> None:
    spec = {"members": 5, "tls": TLS_OFF, "recovery": world.recovery_request(member, accept_data_loss=accept_data_loss)}
    world.apply(EtcdClusterSpec.model_validate(spec))


def two_left_of_five() -> tuple[World, Data, set[str]]:
    """Lose three of five members, and return the world, the data of a-4, and the writes in its log.

    Only a-4 still has the last acknowledged write, but it reports the same commit index as a-3.
    """
    world = World()
    world.apply(EtcdClusterSpec.model_validate({"members": 5, "tls": TLS_OFF}))
    world.settle()
    behind, ahead = (world.etcd.processes[name] for name in ("a-3", "a-4"))
    behind.lagging = True
    assert world.write()
    behind.lagging = False
    ahead.data.commit = behind.data.commit
    writes = puts(ahead.data)
    assert writes > puts(behind.data)
    for member in ("a-0", "a-1", "a-2"):
        world.lose_claim(member)
    run_until(world, lambda: "quorumLost" in (world.cluster or {})["status"])
    return world, ahead.data, writes


def assert_recovered_from(world: World, ahead: Data, writes: set[str]) -> None:
    world.settle()
    assert set(world.forced_members) == {ahead.member_id}
    assert len(world.etcd.processes) == 5
    assert all(process.data.entries >= writes for process in world.etcd.processes.values())
    assert not world.has_condition_reason("RecoveryRejected")
    world.close()


def progressing_message(world: World) -> str:
    conditions = {
        condition["type"]: condition["message"] for condition in (world.cluster or {})["status"]["conditions"]
    }
    return str(conditions["Progressing"])


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("fault", [None, *FAULTS])
def test_recovery_uses_the_most_recent_log(fault: Fault | None) -> None:
    world, ahead, writes = two_left_of_five()
    request_five_member_recovery(world, "a-3")
    if fault is not None:
        begin_before_crashes(world, fault)
        run_with_faults(world, fault, 1, rounds=60)
    assert_recovered_from(world, ahead, writes)


def test_unreadable_log_blocks_recovery() -> None:
    world, ahead, writes = two_left_of_five()
    ahead.unreadable = True
    request_five_member_recovery(world, "a-3")
    for _ in range(30):
        world.reconcile()
        world.tick(5)
    assert "The log of a-4 cannot be read" in progressing_message(world)
    assert not world.forced_members
    ahead.unreadable = False
    assert_recovered_from(world, ahead, writes)


def test_accept_data_loss_uses_the_named_member_if_the_best_is_stuck() -> None:
    world, ahead, _ = two_left_of_five()
    request_five_member_recovery(world, "a-3")
    run_until(world, lambda: "ForcingNewCluster" in world.recovery())
    world.kubernetes.nodes.unschedulable.add("a-4-recovery")
    for _ in range(10):
        world.reconcile()
        world.tick(10)
    assert not world.forced_members
    request_five_member_recovery(world, "a-3", accept_data_loss=True)
    run_until(world, lambda: bool(world.forced_members))
    assert ahead.member_id not in world.forced_members
    world.settle()
    world.close()


def test_node_failure_during_log_inspection_is_reported() -> None:
    world, _, _ = two_left_of_five()
    request_five_member_recovery(world, "a-3")
    run_until(world, lambda: world.store.get("Pod", "a-4-recovery") is not None)
    world.tick()
    node = node_of(world, "a-4")
    world.kubernetes.fail_node(node)
    world.reconcile()
    world.tick(61)
    world.reconcile()
    assert f"a-4-recovery has not reported a result. Check node {node}." in progressing_message(world)
    world.delete("Pod", "a-4-recovery")
    world.tick(61)
    world.reconcile()
    assert f"If node {node} is permanently shut down, delete the Node" in progressing_message(world)
    world.close()


def test_clients_cannot_write_before_the_revision_is_bumped() -> None:
    world = cluster_without_quorum(lose_volumes)
    revision = world.etcd.processes["a-2"].data.revision
    world.apply(spec(**world.recovery_request("a-2", accept_data_loss=True)))
    run_until(world, lambda: "ForcingNewCluster" in world.recovery())
    run_until(world, world.write)
    assert world.etcd.processes["a-2"].data.revision > revision + MIN_GAP_REVISIONS
    world.close()


def test_revision_bump_that_fails_late_is_reported_throughout_its_retries() -> None:
    world = cluster_without_quorum(lose_volumes)
    data = world.etcd.processes["a-2"].data
    request_recovery(world)
    run_until(world, lambda: "BumpingRevision" in world.recovery())
    data.access_denied = True
    for _ in range(10):  # Each attempt takes minutes.
        world.tick(120)
        for _ in range(3):
            world.reconcile()
        if "Permission denied" in progressing_message(world):
            break
    for _ in range(15):
        assert all(text in progressing_message(world) for text in ("Permission denied", "allowRevisionDecrease"))
        world.tick(10)
        for _ in range(5):
            world.reconcile()

    data.access_denied = False
    run_until(world, world.write)
    world.close()


def test_failing_revision_bump_is_reported_and_can_be_skipped() -> None:
    world = cluster_without_quorum(lose_volumes)
    cluster_id = world.cluster_id
    writes = rewind_commit_index(world)
    world.kubernetes.backups.unreadable_data.append(world.etcd.processes["a-2"].data)
    request_recovery(world)
    run_until(world, lambda: "allowRevisionDecrease" in progressing_message(world))
    world.apply(spec(**world.recovery_request("a-2", accept_data_loss=True), allowRevisionDecrease=True))
    world.settle()
    assert world.cluster_id == cluster_id
    assert_all_members_have(world, writes)
    world.close()


@pytest.mark.slow
@pytest.mark.parametrize("rounds", range(7))
@pytest.mark.parametrize(("kind", "name"), [("ConfigMap", "a-config"), ("EtcdCluster", "a")])
def test_data_survives_losing_objects_during_the_switch(kind: str, name: str, rounds: int) -> None:
    world = cluster_without_quorum(lose_nodes)
    writes = rewind_commit_index(world)
    manifest = spec(**world.recovery_request("a-2", accept_data_loss=True))
    world.apply(manifest)
    run_until(world, lambda: "Switching" in world.recovery())
    for _ in range(rounds):
        world.reconcile({1: "crash after"})
        world.tick()
    world.delete(kind, name)
    for _ in range(10):
        world.tick()
    world.apply(manifest)
    world.settle()
    assert_all_members_have(world, writes)
    world.close()


def stopping_recovery() -> World:
    world = cluster_without_quorum(lose_nodes)
    request_recovery(world)
    world.reconcile({2: "crash before"})
    assert world.recovery() == "Stopping"
    return world


def test_withdrawal_cancels_the_recovery_although_the_status_is_rejected() -> None:
    world = stopping_recovery()
    world.operator.kube.denied["apply status"] = Forbidden(status=403, reason="Forbidden", message="denied")
    world.apply(spec())
    run(world, 20)
    assert (world.recovery(), world.forced_members) == ("", [])


def test_recreated_object_does_not_continue_with_the_consent_of_the_earlier_one() -> None:
    world = stopping_recovery()
    exported = copy.deepcopy(world.cluster)
    assert exported is not None
    world.delete("EtcdCluster", "a", propagation="Orphan")
    world.tick(86400)
    world.store.create(exported)
    world.operator.restart()
    run(world, 20)
    assert (world.recovery(), world.forced_members) == ("", [])


def test_logs_are_compared_despite_a_cleaner() -> None:
    world, ahead, writes = two_left_of_five()
    world.has_cleaner = True
    request_five_member_recovery(world, "a-3")
    assert_recovered_from(world, ahead, writes)
