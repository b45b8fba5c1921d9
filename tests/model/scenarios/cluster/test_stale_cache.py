"""A watch cache that lags or misses events delays the operator, but causes no wrong write and no wrong status."""

from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.scenarios.builders import condition
from model.simulator.watches import WATCHED_KINDS
from model.simulator.world import CLAIM, World


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.apply(EtcdClusterSpec(members=3))
    yield created
    created.close()


def run(world: World, rounds: int) -> list[str]:
    """Alternate between the operator and Kubernetes, and return the attempted writes."""
    writes = []
    for _ in range(rounds):
        writes += world.reconcile()
        world.tick()
    return writes


def run_until_exists(world: World, kind: str, name: str) -> None:
    for _ in range(20):
        world.reconcile()
        if world.store.get(kind, name) is not None:
            return
        world.tick()
    raise AssertionError(f"{kind} {name} was not created")


def run_until_restart_is_next(world: World) -> None:
    """Stop before the first pod deletion, with a new operator process, which starts from the cache."""
    for _ in range(30):
        if world.reconcile({1: "crash before"}) == ["delete Pod"]:
            return
        world.reconcile()
        world.tick()
    raise AssertionError("no restart was planned")


def test_routine_steps_of_a_new_cluster_have_no_events(world: World) -> None:
    world.settle()
    reasons = [event.partition(":")[0].removeprefix("Normal ") for event in world.operator.events]
    assert reasons == ["Bootstrapping", "Bootstrapped", "Starting", "Available"]


def test_restarted_operator_observes_a_healthy_cluster_without_requests(world: World) -> None:
    world.settle()
    world.operator.restart()
    assert (world.reconcile(), world.operator.kube.reads) == ([], 0)


def test_paused_cluster_is_not_changed_while_the_pause_is_not_cached(world: World) -> None:
    world.settle()
    world.operator.watches.lagging = {"EtcdCluster"}
    world.apply(EtcdClusterSpec(members=3, paused=True))
    world.delete("Service", "a-peers")
    assert set(run(world, 5)) == {"apply status"}


def test_withdrawn_scale_down_removes_no_member(world: World) -> None:
    world.settle()
    members = set(world.membership.members)
    world.apply(EtcdClusterSpec(members=1))
    world.operator.watches.record_changes()
    world.operator.watches.deliver()
    world.operator.watches.lagging = {"EtcdCluster"}
    world.apply(EtcdClusterSpec(members=3))
    run(world, 5)
    assert set(world.membership.members) == members


@pytest.mark.parametrize("member_hangs", [False, True])
def test_restart_is_not_based_on_responses_from_before_slow_reads(
    world: World, monkeypatch: pytest.MonkeyPatch, member_hangs: bool
) -> None:
    world.settle()
    world.apply(EtcdClusterSpec.model_validate({"members": 3, "options": {"extra": {"log-level": "debug"}}}))
    run_until_restart_is_next(world)
    leader = next(process for process in world.etcd.processes.values() if world.etcd.leader_of(process) is process)
    restarted = min(name for name in world.etcd.processes if name != leader.name)
    other = next(process for name, process in world.etcd.processes.items() if name not in (leader.name, restarted))
    get = world.operator.kube.get

    async def throttled_get(*arguments: Any) -> Any:
        other.frozen = member_hangs
        world.now += timedelta(seconds=3)
        return await get(*arguments)

    monkeypatch.setattr(world.operator.kube, "get", throttled_get)
    world.reconcile()
    pods = [pod["metadata"] for pod in world.store.all("Pod")]
    deleted = {"a-0", "a-1", "a-2"} - {pod["name"] for pod in pods if "deletionTimestamp" not in pod}
    assert deleted == (set() if member_hangs else {restarted})


def test_replaced_pod_is_not_reported_as_unhealthy_from_its_cached_predecessor(world: World) -> None:
    world.settle()
    world.delete("Pod", "a-1")
    world.tick()
    world.operator.watches.record_changes()
    world.operator.watches.deliver()
    world.operator.watches.lagging = {"Pod"}
    for _ in range(5):
        world.tick()
    run(world, 3)
    assert world.cluster is not None
    assert world.cluster["status"]["readyMembers"] == 3
    assert not [event for event in world.operator.events if event.startswith("Warning")]


def test_missed_deletion_is_repaired_after_the_next_list(world: World) -> None:
    world.settle()
    world.delete("Service", "a-peers")
    world.operator.watches.lose_events("Service")
    assert run(world, 2) == []
    world.settle()
    assert world.store.get("Service", "a-peers") is not None


def test_object_that_is_deleted_right_after_its_creation_is_recreated(world: World) -> None:
    run_until_exists(world, "ConfigMap", "a-config")
    world.delete("ConfigMap", "a-config")
    world.settle()
    assert world.store.get("ConfigMap", "a-config") is not None


def test_failed_watch_is_bypassed(world: World) -> None:
    world.settle()
    world.operator.watches.fail("Service")
    world.delete("Service", "a-peers")
    assert "apply Service" in run(world, 2)


def test_old_events_do_not_undo_own_writes(world: World) -> None:
    watches = world.operator.watches
    run_until_exists(world, "ConfigMap", "a-config")
    watches.lagging = {"EtcdCluster", "ConfigMap", "Secret", "Service", "StatefulSet"}
    run(world, 25)
    assert condition(world, "Ready")["status"] == "True"
    for _ in range(3):
        for kind in watches.lagging:
            watches.deliver_oldest(kind, 1)
        assert (world.reconcile(), world.operator.kube.reads) == ([], 0)


def test_bootstrap_record_with_a_lost_response_is_kept(world: World) -> None:
    run_until_exists(world, "StatefulSet", "a")
    world.operator.watches.lagging = {"EtcdCluster"}
    recorded = None
    for _ in range(25):
        world.tick()
        world.reconcile(None if recorded else {1: "fail after"})
        assert world.cluster is not None
        bootstrap = world.cluster["status"].get("bootstrap")
        assert recorded in (None, bootstrap)
        recorded = bootstrap
    assert recorded is not None


@pytest.mark.parametrize(("kind", "name"), [(CLAIM, "data-a-1"), ("Service", "a-peers"), ("Secret", "a-peer-ca")])
def test_unwatched_object_that_takes_a_name_during_creation_is_not_used(world: World, kind: str, name: str) -> None:
    run_until_exists(world, "ConfigMap", "a-config")
    world.store.add_foreign(kind, name)
    run(world, 10)
    assert world.has_condition_reason("NameConflict")
    assert world.store.get("StatefulSet", "a") is None


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("kind", WATCHED_KINDS)
def test_invariants_hold_while_one_watch_is_frozen(world: World, kind: str) -> None:
    world.reconcile()
    world.operator.watches.lagging = {kind}
    run(world, 25)
    world.lose_claim("a-1")
    run(world, 25)
    world.apply(EtcdClusterSpec(members=5))
    run(world, 25)
    world.settle()
