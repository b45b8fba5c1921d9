"""After a power cut, an intact member without a quorum does not respond. The status must still name the way out."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.scenarios.builders import TLS_OFF, condition, run_until
from model.scenarios.cluster.helpers import node_of
from model.simulator.advice import advised_recovery
from model.simulator.world import World

Damage = Callable[[World, str], None]


@pytest.fixture
def world() -> Iterator[World]:
    with closing(World()) as created:
        yield created


def start(world: World, members: int = 3) -> None:
    world.apply(EtcdClusterSpec.model_validate({"members": members, "tls": TLS_OFF}))
    world.settle()


def cut_power(world: World, damaged: Iterable[int], damage: Damage = World.corrupt) -> None:
    for name in list(world.etcd.processes):
        world.kubernetes.crash(name, 255)
    for ordinal in damaged:
        damage(world, f"a-{ordinal}")


def advice(world: World) -> str:
    """Return the message after the members have had time to start."""
    for _ in range(12):
        world.tick(10)
        world.reconcile()
    return condition(world, "Ready")["message"]


def assert_advice_keeps_all_writes(world: World) -> None:
    acknowledged, request = set(world.acknowledged), advised_recovery(world.cluster or {})
    assert request is not None
    world.apply(EtcdClusterSpec.model_validate({"members": world.size, "tls": TLS_OFF, "recovery": request}))
    run_until(world, lambda: bool(world.forced_members))
    world.settle()
    assert world.steady_state_problem() is None
    assert world.acknowledged >= acknowledged


@pytest.mark.parametrize("damage", [World.corrupt, World.wipe])
@pytest.mark.parametrize(("members", "intact"), [(3, 0), (3, 2), (5, 3)])
def test_status_names_the_only_member_with_data(world: World, members: int, intact: int, damage: Damage) -> None:
    start(world, members)
    cut_power(world, set(range(members)) - {intact}, damage)
    message = advice(world)
    assert f"'kubectl etcd recover-quorum a --member a-{intact} --accept-data-loss -n ns'" in message
    assert f"Writes that did not reach a-{intact} will be lost" in message
    assert_advice_keeps_all_writes(world)


@pytest.mark.parametrize(
    ("members", "damaged", "silent"), [(5, (0, 2, 3), "a-1, a-4"), (7, (0, 1, 2, 6), "a-3, a-4, a-5")]
)
def test_status_does_not_rank_silent_members(world: World, members: int, damaged: list[int], silent: str) -> None:
    start(world, members)
    cut_power(world, damaged)
    assert f"It is unknown which of {silent} has the newest data" in advice(world)
    assert_advice_keeps_all_writes(world)


def test_command_accepts_the_loss_of_corrupt_logs_if_the_survivor_responds(world: World) -> None:
    start(world)
    world.corrupt("a-0")
    world.corrupt("a-1")
    assert "loses writes after revision" in advice(world)
    assert_advice_keeps_all_writes(world)


def test_command_accepts_no_loss_if_the_logs_can_be_compared(world: World) -> None:
    start(world, 5)
    for name in ("a-0", "a-1", "a-2"):
        world.wipe(name)
    assert "--accept-data-loss" not in advice(world)
    assert_advice_keeps_all_writes(world)


@pytest.mark.parametrize("fault", ["node", "access"])
def test_member_that_is_only_down_does_not_rule_out_a_quorum(world: World, fault: str) -> None:
    start(world)
    cut_power(world, [0])
    if fault == "node":
        world.kubernetes.fail_node(node_of(world, "a-1"))
    else:
        world.deny_access("a-1")
    message = advice(world)
    assert "kubectl etcd" not in message
    assert "The quorum can return without a recovery if these members still have their data: a-1, a-2." in message
    world.restore_access()
    world.settle()
    assert (world.steady_state_problem(), world.forced_members) == (None, [])


def test_member_that_runs_is_preferred_to_one_that_is_down(world: World) -> None:
    start(world, 5)
    cut_power(world, [0, 1, 2])
    world.deny_access("a-3")
    message = advice(world)
    assert "--member a-4" in message
    assert "It is unknown which of a-3, a-4 has the newest data" in message


def test_only_member_with_data_must_be_repaired_first(world: World) -> None:
    start(world)
    cut_power(world, [0, 1])
    world.kubernetes.fail_node(node_of(world, "a-2"))
    message = advice(world)
    assert "First repair a-2" in message
    assert "kubectl etcd restore a --latest" in message


def test_quorum_returns_by_itself_if_a_minority_is_damaged(world: World) -> None:
    start(world, 5)
    cut_power(world, [0, 4])
    for _ in range(30):
        world.tick(2)
        world.reconcile()
        assert advised_recovery(world.cluster or {}) is None
    world.settle()
    assert world.steady_state_problem() is None


@pytest.mark.parametrize(("damage", "flag"), [(World.corrupt, " --no-safety-snapshot"), (World.wipe, "")])
@pytest.mark.parametrize("members", [1, 3])
def test_restore_is_advised_if_all_members_are_damaged(world: World, members: int, damage: Damage, flag: str) -> None:
    start(world, members)
    cut_power(world, range(members), damage)
    message = advice(world)
    assert f"'kubectl etcd restore a --latest{flag} -n ns'" in message
    assert "etcd recover-quorum" not in message
