"""Members that are slow, stalled or partly cut off get the cheapest remedy that works, and only once."""

from collections.abc import Iterator
from typing import Any, Literal

import pytest

from etcd_operator.controllers.cluster.operations.membership.leadership import MAX_MOVES_FOR_FAULTS
from etcd_operator.core.kube.names import RESTART
from model.scenarios.builders import condition, member_ids, run, spec, steady_cluster
from model.simulator.etcd import Process
from model.simulator.world import World

SLOW_SECONDS = 0.16


@pytest.fixture
def world() -> Iterator[World]:
    created = steady_cluster(healing={"replaceAfter": "2m"})
    run(created, 60)
    yield created
    created.close()


def leader(world: World) -> str:
    (process,) = world.etcd.leaders.values()
    return process.name


def followers(world: World) -> list[str]:
    return sorted(world.etcd.processes.keys() - {leader(world)})


def member_status(world: World, name: str) -> dict[str, Any]:
    assert world.cluster is not None
    return next(dict(member) for member in world.cluster["status"]["members"] if member["name"] == name)


def avoided_by_proxy(world: World) -> set[str]:
    pods = world.store.all("Pod")
    return {pod["metadata"]["name"] for pod in pods if pod["metadata"]["labels"]["externaletcd.io/preferred"] != "true"}


def request_restart(world: World) -> None:
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTART: "1"}}})


# --- Slow disks


def test_slow_leader_loses_the_leadership_and_its_clients(world: World) -> None:
    slow, before = leader(world), member_ids(world)

    world.etcd.fsync_seconds[slow] = SLOW_SECONDS
    run(world, 40)

    assert leader(world) != slow
    assert avoided_by_proxy(world) == {slow}
    assert member_status(world, slow).items() >= {"reason": "SlowDisk", "fsyncLatency": "160ms"}.items()
    assert (condition(world, "Degraded")["status"], condition(world, "Degraded")["reason"]) == ("True", "SlowDisk")
    assert run(world, 300) == []
    assert (member_ids(world), world.deleted_pods) == (before, [])


def test_member_is_used_again_after_its_disk_has_recovered(world: World) -> None:
    world.etcd.fsync_seconds[followers(world)[0]] = SLOW_SECONDS
    run(world, 40)

    world.etcd.fsync_seconds.clear()
    run(world, 150)

    assert condition(world, "Ready")["status"] == "True"
    assert (avoided_by_proxy(world), world.etcd.transfers) == (set(), [])


def test_short_spike_changes_nothing(world: World) -> None:
    world.etcd.fsync_seconds[leader(world)] = 1.0
    writes = run(world, 1)
    world.etcd.fsync_seconds.clear()

    assert writes + run(world, 60) == []


def test_cluster_whose_disks_are_all_slow_is_reported_and_left_alone(world: World) -> None:
    world.etcd.fsync_seconds = {leader(world): 1.0} | dict.fromkeys(followers(world), SLOW_SECONDS)

    assert set(run(world, 120)) == {"apply status"}
    assert condition(world, "Degraded")["reason"] == "SlowDisk"
    assert condition(world, "Ready")["status"] == "True"


def test_proxy_never_avoids_enough_members_to_form_a_quorum(world: World) -> None:
    world.etcd.fsync_seconds = dict.fromkeys(followers(world), SLOW_SECONDS)

    run(world, 40)

    assert len(avoided_by_proxy(world)) == 1


def test_new_member_does_not_count_as_fast_before_it_is_measured(world: World) -> None:
    world.etcd.fsync_seconds = dict.fromkeys(world.etcd.processes, SLOW_SECONDS)
    run(world, 30)

    world.wipe(followers(world)[0])
    for _ in range(40):
        run(world, 1)
        assert avoided_by_proxy(world) == set()


def test_slowness_that_follows_the_leadership_does_not_move_it_in_circles(world: World) -> None:
    for _ in range(600):
        world.etcd.fsync_seconds = {leader(world): SLOW_SECONDS}
        run(world, 1)

    assert len(world.etcd.transfers) == 2


def test_slow_member_stays_reported_through_a_restart_of_the_operator(world: World) -> None:
    world.etcd.fsync_seconds[followers(world)[0]] = SLOW_SECONDS
    run(world, 40)

    world.operator.restart()

    assert run(world, 60) == []


def test_metrics_of_an_idle_cluster_are_not_read(world: World) -> None:
    world.reconcile()
    world.tick(10)
    world.reconcile()
    before = world.operator.metrics_reads

    for _ in range(30):
        world.advance(10)
        world.reconcile()

    assert world.operator.metrics_reads == before


@pytest.mark.parametrize("slow_count", [1, 2])
def test_rollout_prefers_a_fast_leader_but_does_not_wait_for_one(world: World, slow_count: int) -> None:
    slow = followers(world)[:slow_count]
    world.etcd.fsync_seconds = dict.fromkeys(slow, SLOW_SECONDS)
    run(world, 40)

    request_restart(world)
    run(world, 120)

    assert sorted(world.deleted_pods) == ["a-0", "a-1", "a-2"]
    assert leader(world) not in slow
    assert len(world.etcd.transfers) == slow_count


def test_paused_cluster_keeps_its_slow_leader(world: World) -> None:
    world.apply(spec(paused=True))
    world.etcd.fsync_seconds[leader(world)] = SLOW_SECONDS

    assert set(run(world, 60)) == {"apply status"}


# --- Stalled disks


def test_stalled_leader_loses_the_leadership_and_then_restarts(world: World) -> None:
    stalled, before = leader(world), member_ids(world)

    world.etcd.processes[stalled].stalled = True
    run(world, 3)
    assert (leader(world) != stalled, world.deleted_pods) == (True, [])
    run(world, 90)

    assert world.steady_state_problem() is None
    assert (member_ids(world), world.deleted_pods) == (before, [stalled])


def test_member_that_stalls_again_after_its_restart_is_replaced(world: World) -> None:
    stalled, before = followers(world)[0], member_ids(world)

    def stall(process: Process) -> None:
        process.stalled = process.data.member_id == before[stalled]

    world.etcd.on_start = stall
    stall(world.etcd.processes[stalled])
    run(world, 170)

    assert world.steady_state_problem() is None
    assert member_ids(world)[stalled] != before[stalled]
    assert world.deleted_pods == [stalled, stalled], "one restart, and one pod for the replacement"
    assert world.etcd.transfers == []


def test_stalled_leader_restarts_soon_if_it_does_not_give_up_the_leadership(world: World) -> None:
    """With authentication enabled, etcd reads its database to authorize the request."""
    stalled = leader(world)
    world.etcd.transfer_leadership = lambda leader, to: False  # type: ignore[method-assign]

    world.etcd.processes[stalled].stalled = True
    for _ in range(20):
        world.reconcile()  # The controller reconciles again at once after a failed request.
        run(world, 1)

    assert world.deleted_pods == [stalled]


def test_leader_that_only_the_operator_cannot_reach_is_left_alone(world: World) -> None:
    world.etcd.processes[leader(world)].address = "10.9.9.9"

    assert set(run(world, 200)) == {"apply status"}


def test_stall_that_follows_the_leadership_stops_moving_it(world: World) -> None:
    for _ in range(50):
        for name, process in world.etcd.processes.items():
            process.stalled = name == leader(world)
        run(world, 1)

    assert (len(world.etcd.transfers), world.deleted_pods) == (MAX_MOVES_FOR_FAULTS, [])


# --- Cut links


@pytest.mark.parametrize("members", [3, 5])
def test_single_cut_link_moves_the_leadership_and_nothing_else(members: int) -> None:
    world = steady_cluster(members=members, healing={"replaceAfter": "30s"})
    before, link = member_ids(world), frozenset({leader(world), followers(world)[0]})

    world.etcd.cut_links.add(link)
    run(world, 200)

    assert world.steady_state_problem() is None
    assert leader(world) not in link
    assert (member_ids(world), world.deleted_pods, len(world.etcd.transfers)) == (before, [], 1)


def test_leadership_returns_if_another_link_is_cut_later(world: World) -> None:
    first_leader, follower = leader(world), followers(world)[0]

    for _ in range(2):
        world.etcd.cut_links = {frozenset({leader(world), follower})}
        run(world, 20)
        world.etcd.cut_links.clear()
        run(world, 2)

    assert (len(world.etcd.transfers), leader(world)) == (2, first_leader)
    assert condition(world, "Ready")["status"] == "True"


def test_leader_is_not_blamed_for_a_follower_that_reaches_nobody(world: World) -> None:
    for isolated in (followers(world)[0], leader(world)):
        world.etcd.cut_links = {frozenset({isolated, other}) for other in world.etcd.processes.keys() - {isolated}}
        run(world, 10)
        world.etcd.cut_links.clear()
        run(world, 20)

    request_restart(world)
    run(world, 40)

    assert sorted(world.deleted_pods) == ["a-0", "a-1", "a-2"]


def test_follower_that_restarts_behind_a_cut_link_is_not_replaced(world: World) -> None:
    """etcd reports no status until it has had a leader."""
    before, follower = member_ids(world), followers(world)[0]
    world.etcd.cut_links.add(frozenset({leader(world), follower}))
    process = world.etcd.processes[follower]

    for _ in range(200):
        process.stalled = world.etcd.leader_of(process) is None
        run(world, 1)

    assert (member_ids(world), world.deleted_pods, len(world.etcd.transfers)) == (before, [], 1)


def test_member_that_is_cut_off_from_all_others_does_not_move_the_leadership_again(world: World) -> None:
    before, isolated = member_ids(world), followers(world)[0]

    world.etcd.cut_links |= {frozenset({isolated, other}) for other in world.etcd.processes.keys() - {isolated}}
    run(world, 200)

    assert len(world.etcd.transfers) == 1
    assert member_ids(world).get(isolated) != before[isolated]


def test_rollout_does_not_stop_the_only_member_that_reaches_both_others(world: World) -> None:
    before = member_ids(world)
    world.etcd.cut_links.add(frozenset({leader(world), followers(world)[0]}))
    run(world, 20)
    bridge = leader(world)

    request_restart(world)
    for _ in range(300):
        run(world, 1)
        assert world.write()

    assert bridge not in world.deleted_pods
    assert len(world.etcd.transfers) == 3
    assert "kubectl etcd move-leader" in condition(world, "Degraded")["message"]
    world.etcd.end_faults()
    world.tick(1800)
    world.settle()
    assert (member_ids(world), bridge in world.deleted_pods) == (before, True)


# --- Members that load a large database


@pytest.mark.parametrize(
    ("work", "message"), [("database", "is starting"), ("snapshot", "is receiving the leader's snapshot")]
)
def test_loading_member_gets_time_for_its_data_but_not_forever(
    world: World, work: Literal["database", "snapshot"], message: str
) -> None:
    for process in world.etcd.processes.values():
        process.data.size = 2**30
    name = followers(world)[0]
    process, before = world.etcd.processes[name], member_ids(world)

    world.etcd.load_slowly(name, work)
    run(world, 240)

    assert world.etcd.processes[name] is process
    assert message in member_status(world, name)["message"]

    run(world, 600, until=lambda: world.etcd.processes.get(name) is not process)
    assert world.etcd.processes.get(name) is not process
    world.settle()
    assert member_ids(world) == before
