"""A fence stays until a migration lifts it, and a migration's copy never accepts a write before that."""

from dataclasses import replace

import pytest

from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import Alarm, AlarmKind, hex_id
from model.scenarios.builders import condition, run, run_for, run_until, spec, steady_cluster
from model.scenarios.builders_access import client, controlled
from model.scenarios.builders_restore import FAULTS, restore_state, run_until_restore_state, run_with_faults
from model.simulator.operator import Fault
from model.simulator.restores import Backup
from model.simulator.world import World
from support.fakes.upgrades import change_member_pod
from support.records import record_fields

FENCE, LATER_FENCE = fence_id("first"), fence_id("second")
SOURCE_REVISION = 500
COPY = Backup(("put source-1", "put source-2"), SOURCE_REVISION, alarms=frozenset({fence_alarm(FENCE)}))
COPIED_WRITES = {"source-1", "source-2"}


def fenced(world: World) -> World:
    """Fence a cluster in steady state, and store the backup `copy` of a source with the same fence."""
    world.kubernetes.backups.by_name["copy"] = COPY
    world.fence(FENCE)
    world.settle()
    return world


def restore_copy(world: World, name: str = "one") -> None:
    world.request_restore(name, "copy", for_migration=True)
    world.settle()


def roll_back(world: World) -> None:
    world.request_restore("one", rollback=True, for_migration=True)
    world.expected_fences.clear()
    world.settle()


def start_restored_members(world: World, previous_id: str) -> None:
    """Run until the cutover has ended, then let the members start without the operator."""
    run_until(world, lambda: world.cluster_id != previous_id)
    run_until(world, lambda: world.store.all("StatefulSet")[0]["spec"]["replicas"] > 0)
    for _ in range(10):
        world.tick()


def set_frozen(world: World, *, frozen: bool) -> None:
    for process in world.etcd.processes.values():
        process.frozen = process.passes_liveness = frozen


def run_until_phase(world: World, phase: str) -> None:
    """Run until the record of the restore or rollback has this phase. "" does nothing."""
    if phase:
        run_until(world, lambda: recorded_phase(world) == phase)


def recorded_phase(world: World) -> str | None:
    phase: str | None = record_fields(world.store.get("ConfigMap", "a-config")).get("restore", {}).get("phase")
    return phase


def status(world: World) -> dict[str, object]:
    assert world.cluster is not None
    return dict(world.cluster["status"])


def revisions(world: World) -> list[int]:
    return [process.data.revision for process in world.etcd.processes.values()]


def alarms(world: World) -> set[Alarm]:
    return {alarm for process in world.etcd.processes.values() for alarm in process.data.applied.alarms}


def disarmed_clusters(world: World) -> set[str]:
    """Return the IDs of the etcd clusters, past and present, on which a fence was ever disarmed."""
    entry = f"disarm CORRUPT {FENCE}"
    return {hex_id(data.cluster_id) for data in world.data() if entry in data.entries}


def test_fenced_cluster_is_reported_and_left_alone() -> None:
    world = fenced(steady_cluster(healing={"replaceAfter": "1m"}))
    assert run_for(world, 90) == set()
    assert (status(world)["phase"], status(world)["fences"]) == ("Fenced", [hex_id(FENCE)])
    assert [condition(world, name)["reason"] for name in ("Ready", "Available")] == ["Fenced", "Fenced"]
    assert condition(world, "Degraded")["status"] == "False"
    assert not world.kubernetes.service_backends("a")
    world.lift_fence(FENCE)
    world.tick()
    world.reconcile()
    assert (status(world)["phase"], status(world).get("fences")) == ("Ready", None)
    assert world.write()
    world.close()


def test_rolling_restart_waits_until_the_fence_is_lifted() -> None:
    world = fenced(steady_cluster(members=1))
    process = world.etcd.processes["a-0"]
    world.apply(spec(1, options={"snapshotCount": 5000}))
    run(world, 10)
    assert world.etcd.processes["a-0"] is process
    assert "fenced" in condition(world, "Progressing")["message"]
    world.lift_fence(FENCE)
    world.settle()
    world.close()


def test_hung_member_of_a_fenced_cluster_is_reported_but_not_replaced() -> None:
    world = fenced(steady_cluster(healing={"replaceAfter": "1m"}))
    before = world.membership.voters
    follower = next(process for process in world.etcd.processes.values() if process not in world.etcd.leaders.values())
    follower.frozen = follower.passes_liveness = True
    run(world, 90)
    assert (status(world)["phase"], condition(world, "Degraded")["reason"]) == ("Fenced", "MembersUnhealthy")
    assert follower.name in condition(world, "Ready")["message"]
    assert world.membership.voters == before
    world.close()


def test_member_that_loses_its_data_is_replaced_behind_the_fence() -> None:
    world = fenced(steady_cluster())
    before = world.membership.voters
    world.wipe("a-1")
    world.settle()
    assert len(world.membership.voters - before) == 1
    assert not disarmed_clusters(world)
    world.close()


def test_unready_pods_of_a_fenced_cluster_do_not_prove_a_quorum_loss() -> None:
    world = fenced(steady_cluster())
    for process in world.etcd.processes.values():
        process.frozen = process.passes_liveness = True
    run(world, 20)
    assert (status(world)["phase"], status(world)["fences"]) == ("Unknown", [hex_id(FENCE)])
    world.close()


@pytest.mark.parametrize("is_removed", [False, True])
def test_nospace_alarm_stays_armed_behind_the_fence(is_removed: bool) -> None:
    """Disarming it would let etcd 3.5 accept writes."""
    world = fenced(steady_cluster(members=1))
    process = world.etcd.processes["a-0"]
    nospace = Alarm(member_id=7 if is_removed else process.data.member_id, kind=AlarmKind.NOSPACE)
    world.etcd.append(process, f"alarm NOSPACE {nospace.member_id}")
    assert not {"disarm", "commit", "defragment"} & run_for(world, 10)
    assert nospace in alarms(world)
    world.lift_fence(FENCE)
    world.settle()
    world.close()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("fault", "nth"), [*((fault, 1) for fault in FAULTS), ("crash after", 2)])
def test_copy_and_its_rollback_survive_a_fault_at_any_write(fault: Fault, nth: int) -> None:
    world = fenced(steady_cluster())
    previous_writes = set(world.acknowledged)
    world.request_restore("one", "copy", for_migration=True)
    run_with_faults(world, fault, nth, rounds=25)
    world.settle()
    assert (world.restore["phase"], world.restore["revision"]) == ("Completed", SOURCE_REVISION)
    assert world.acknowledged == COPIED_WRITES
    assert not any(process.data.compacted for process in world.etcd.processes.values())
    assert not disarmed_clusters(world)

    world.request_restore("one", rollback=True, for_migration=True)
    world.expected_fences.clear()
    run_with_faults(world, fault, nth, rounds=25)
    world.settle()
    assert restore_state(world) == "RolledBack"
    assert previous_writes <= world.acknowledged
    assert disarmed_clusters(world) == {world.cluster_id}
    world.close()


def test_rollback_is_reported_only_when_the_cluster_is_open() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    copy_id = world.cluster_id
    world.request_restore("one", rollback=True, for_migration=True)
    start_restored_members(world, copy_id)
    assert world.reconcile({1: "fail before"})[0] == "disarm"
    for _ in range(3):
        world.reconcile()
    assert alarms(world)
    assert (world.restore["phase"], status(world)["phase"]) == ("Starting", "Restoring")
    world.expected_fences.clear()
    world.settle()
    world.close()


def test_second_copy_lowers_the_revision_and_later_restores_still_raise_it() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    roll_back(world)
    assert min(revisions(world)) > 1_000_000_000
    world.fence(FENCE)
    restore_copy(world, "two")
    assert (world.restore["phase"], world.restore["revision"]) == ("Completed", SOURCE_REVISION)
    world.lift_fence(FENCE)
    world.settle()
    world.back_up("later")
    for rollback in (False, True):
        highest = max(revisions(world))
        world.request_restore("three", "later", rollback=rollback)
        world.settle()
        assert min(revisions(world)) > highest
    world.close()


@pytest.mark.parametrize(("at", "has_copy"), [("Staging", False), ("Stopping", False), ("Starting", True)])
def test_withdrawn_copy_leaves_the_cluster_fenced(at: str, has_copy: bool) -> None:
    world = fenced(steady_cluster(members=1))
    world.request_restore("one", "copy", for_migration=True)
    run_until_restore_state(world, at)
    world.withdraw_restore()
    world.settle()
    assert (world.acknowledged == COPIED_WRITES) == has_copy
    assert not disarmed_clusters(world)
    world.close()


@pytest.mark.parametrize("lifted", ["before", "during staging"])
def test_copy_is_refused_without_a_fence_on_the_cluster(lifted: str) -> None:
    world = fenced(steady_cluster(members=1))
    before = world.cluster_id
    world.request_restore("one", "copy", for_migration=True)
    if lifted == "during staging":
        run_until_restore_state(world, "Staging")
    world.lift_fence(FENCE)
    run(world, 10)
    assert (world.restore["phase"], world.cluster_id) == ("Failed", before)
    assert "requires a fenced cluster" in world.restore["message"]
    world.close()


def test_copy_without_a_fence_is_refused_before_the_members_stop() -> None:
    world = fenced(steady_cluster(members=1))
    process = world.etcd.processes["a-0"]
    world.kubernetes.backups.by_name["copy"] = replace(COPY, alarms=frozenset())
    restore_copy(world)
    assert "not taken behind a fence" in world.restore["message"]
    assert world.etcd.processes["a-0"] is process
    world.close()


def test_copy_does_not_replace_another_fenced_copy() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    restore_copy(world, "two")
    assert "Cancel its migration first" in world.restore["message"]
    world.close()


@pytest.mark.parametrize("auth_enabled", [False, True])
def test_access_control_is_applied_to_the_copy_behind_the_fence(auth_enabled: bool) -> None:
    world = World()
    world.apply(controlled(client("app")))
    world.settle()
    users = world.etcd.processes["a-0"].data.applied.users
    fenced(world)
    if auth_enabled:
        world.kubernetes.backups.by_name["copy"] = replace(COPY, auth_enabled=True, users=users)
    restore_copy(world)
    assert world.restore["phase"] == "Completed"
    applied = world.etcd.processes["a-0"].data.applied
    assert applied.auth_enabled
    assert "app" in applied.users.users
    world.lift_fence(FENCE)
    world.settle()
    world.close()


@pytest.mark.parametrize("fault", FAULTS)
def test_ordinary_restore_disarms_the_fence_in_its_backup(fault: Fault) -> None:
    world = steady_cluster(members=1)
    world.kubernetes.backups.by_name["copy"] = COPY
    world.request_restore("one", "copy")
    run_with_faults(world, fault, 1, rounds=20)
    world.settle()
    assert world.restore["phase"] == "Completed"
    assert world.acknowledged > COPIED_WRITES
    world.fence(FENCE)
    run(world, 5)
    assert status(world)["phase"] == "Fenced"
    world.close()


def test_new_cluster_disarms_the_fence_in_its_backup() -> None:
    world = World()
    world.kubernetes.backups.by_name["copy"] = COPY
    world.apply(spec(1, bootstrap={"from": {"store": {"s3": {"bucket": "b"}}, "name": "copy"}}))
    world.settle()
    assert world.acknowledged > COPIED_WRITES
    world.close()


@pytest.mark.parametrize("backup", [COPY, replace(COPY, alarms=frozenset())], ids=["fenced", "open"])
def test_fence_raised_before_the_operator_sees_the_restored_members_stays(backup: Backup) -> None:
    world = steady_cluster(members=1)
    before = world.cluster_id
    world.kubernetes.backups.by_name["copy"] = backup
    world.request_restore("one", "copy")
    start_restored_members(world, before)
    world.fence(LATER_FENCE)
    world.settle()
    assert (world.restore["phase"], status(world)["fences"]) == ("Completed", [hex_id(LATER_FENCE)])
    world.close()


def test_restore_without_a_quorum_removes_the_fence_and_its_rollback_returns_it() -> None:
    world = steady_cluster(members=1)
    world.back_up("old")
    fenced(world)
    set_frozen(world, frozen=True)
    world.request_restore("one", "old")
    run_until_restore_state(world, "Starting")
    world.expected_fences.clear()
    world.settle()
    world.request_restore("one", rollback=True)
    world.expected_fences.add(FENCE)
    world.settle()
    assert restore_state(world) == "RolledBack"
    world.close()


@pytest.mark.parametrize("phase", ["", "Staging", "Stopping"])
@pytest.mark.parametrize("rollback", [False, True])
def test_ordinary_restore_or_rollback_does_not_remove_a_fence(phase: str, rollback: bool) -> None:
    world = steady_cluster(members=1)
    world.back_up("old")
    if rollback:
        world.request_restore("one", "old")
        world.settle()
    before = world.cluster_id
    world.request_restore("one", "old", rollback=rollback)
    run_until_phase(world, phase)
    world.fence(FENCE)
    run(world, 20)
    assert (world.restore["phase"], world.cluster_id, status(world)["phase"]) == ("Failed", before, "Fenced")
    assert "kubectl etcd ctl a -n ns -- alarm disarm" in world.restore["message"]
    world.close()


@pytest.mark.parametrize("phase", ["", "Staging", "Stopping"])
def test_opened_copy_is_not_rolled_back(phase: str) -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    copy_id = world.cluster_id
    world.request_restore("one", rollback=True, for_migration=True)
    run_until_phase(world, phase)
    world.lift_fence(FENCE)
    run(world, 20)
    assert (world.restore["phase"], world.cluster_id) == ("Failed", copy_id)
    assert world.write()
    world.close()


def test_opened_copy_is_not_rolled_back_behind_the_fence_of_a_later_migration() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    copy_id = world.cluster_id
    world.lift_fence(FENCE)
    world.fence(LATER_FENCE)
    world.request_restore("one", rollback=True, for_migration=True)
    run(world, 20)
    assert (world.restore["phase"], world.cluster_id) == ("Failed", copy_id)
    world.close()


@pytest.mark.parametrize("is_opening_reported", [False, True])
def test_opened_copy_is_not_rolled_back_without_a_quorum(is_opening_reported: bool) -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    copy_id = world.cluster_id
    world.lift_fence(FENCE)
    if is_opening_reported:
        world.settle()
    set_frozen(world, frozen=True)
    world.request_restore("one", rollback=True, for_migration=True)
    run(world, 20)
    assert world.cluster_id == copy_id
    assert is_opening_reported or "Waiting for a quorum" in world.restore["error"]
    set_frozen(world, frozen=False)
    run(world, 10)
    assert (world.restore["phase"], world.cluster_id) == ("Failed", copy_id)
    world.close()


def test_only_a_migration_rolls_back_its_copy() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    copy_id = world.cluster_id
    set_frozen(world, frozen=True)
    world.request_restore("one", rollback=True)
    run(world, 20)
    assert (world.restore["phase"], world.cluster_id) == ("Failed", copy_id)
    assert "belongs to an EtcdMigration" in world.restore["message"]
    world.close()


def test_undoing_the_rollback_of_a_copy_does_not_open_that_copy() -> None:
    world = fenced(steady_cluster(members=1))
    restore_copy(world)
    roll_back(world)
    world.request_restore("undo-one", rollback=True)
    world.expected_fences.add(FENCE)
    world.settle()
    assert (world.acknowledged, status(world)["phase"]) == (COPIED_WRITES, "Fenced")
    world.close()


def test_copy_that_never_had_a_quorum_is_rolled_back() -> None:
    world = fenced(steady_cluster(members=1))
    before = world.cluster_id
    world.request_restore("one", "copy", for_migration=True)
    start_restored_members(world, before)
    set_frozen(world, frozen=True)
    copy_id = world.cluster_id
    world.request_restore("one", rollback=True, for_migration=True)
    run_until(world, lambda: world.cluster_id != copy_id)
    roll_back(world)
    assert restore_state(world) == "RolledBack"
    world.close()


def test_pending_restart_blocks_the_hibernation_until_it_is_reverted() -> None:
    world = fenced(steady_cluster(members=1))
    world.apply(spec(1, options={"snapshotCount": 5000}, hibernation={"enabled": True}))
    run(world, 5)
    assert condition(world, "Progressing")["reason"] == "HibernationBlocked"
    assert "Revert the change" in condition(world, "Progressing")["message"]
    world.apply(spec(1, hibernation={"enabled": True}))
    run_until(world, lambda: status(world)["phase"] == "Hibernated")
    world.close()


def test_started_operator_rollout_is_deferred_by_a_fence(monkeypatch: pytest.MonkeyPatch) -> None:
    world = steady_cluster()
    change_member_pod(monkeypatch)
    world.operator.restart()
    run_until(world, lambda: condition(world, "UpToDate")["reason"] == "RolloutInProgress")
    world.fence(FENCE)
    run(world, 5)
    assert condition(world, "UpToDate")["reason"] == "RolloutDeferred"
    assert "startedAt" not in str(status(world)["operatorRollout"])
    world.lift_fence(FENCE)
    run_until(world, lambda: condition(world, "UpToDate")["reason"] == "TemplatesCurrent")
    world.close()


def test_restore_without_a_quorum_may_use_the_requested_quota() -> None:
    world = steady_cluster(members=1, options={"quotaBackendBytes": "1Gi"})
    world.kubernetes.backups.by_name["large"] = replace(COPY, alarms=frozenset(), size_bytes=2**30)
    set_frozen(world, frozen=True)
    world.apply(spec(1, options={"quotaBackendBytes": "2Gi"}))
    world.request_restore("one", "large")
    run_until_restore_state(world, "Starting")
    world.settle()
    assert world.restore["phase"] == "Completed"
    world.close()
