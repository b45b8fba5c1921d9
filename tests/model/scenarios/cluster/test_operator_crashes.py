"""Every operation on a cluster with data survives an operator crash at any write.

Quorum recovery, restores and CA rotation have separate crash tests, because they have additional invariants.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest

from model.scenarios.builders import MEMORY, die_at, larger, settled, spec
from model.scenarios.cluster.test_lifecycle import has_directories
from model.simulator.operator import Fault, writes_to_meet
from model.simulator.world import CLAIM, World

Change = Callable[[World], None]


@dataclass(frozen=True)
class Story:
    """A change or fault in a steady cluster with the given spec, which causes at least `min_writes` writes."""

    change: Change
    least: int = 4
    spec: dict[str, Any] = field(default_factory=dict)


def fill(world: World) -> None:
    """Exceed the backend quota, so that the members raise NOSPACE."""
    leader = next(iter(world.etcd.leaders.values()))
    world.etcd.append(leader, f"fill {leader.quota + 2**20}")
    assert not world.write()


def fill_and_give_room(world: World) -> None:
    fill(world)
    world.apply(spec(options={"quotaBackendBytes": "6Gi"}))


def fill_and_empty(world: World) -> None:
    fill(world)
    world.etcd.append(next(iter(world.etcd.leaders.values())), "compact")


def differ(world: World) -> None:
    """Make a follower's keys diverge, and raise the CORRUPT alarm."""
    (leader,) = world.etcd.leaders.values()
    wrong = next(process for process in world.etcd.processes.values() if process is not leader)
    wrong.data.differs = True
    world.etcd.append(leader, f"alarm CORRUPT {wrong.data.member_id}")


def upgrade(version: str) -> Change:
    return lambda world: world.apply(spec(version=version))


def upgrade_twice(world: World) -> None:
    upgrade("3.6.16")(world)
    world.settle()
    upgrade("3.7.3")(world)


def turn_back(world: World) -> None:
    """Revert an upgrade as soon as one member runs the new version."""
    upgrade("3.7.3")(world)
    while not any(process.version == "3.7.3" for process in world.etcd.processes.values()):
        world.round()
        world.tick()
    upgrade("3.6.16")(world)


def adopt(world: World) -> None:
    """Delete the EtcdCluster, and recreate it with more members on the retained volumes."""
    world.delete("EtcdCluster", "a")
    world.apply(spec(5, tls=True))


def let_old_data_go(world: World) -> None:
    """Replace a corrupt member on its volume, then end the retention of its old directory."""
    world.spoil("a-1")
    world.settle()
    assert has_directories(world) == 4
    world.apply(spec(healing={"keepOldData": "0s"}))


STORIES = {
    "up": Story(lambda world: world.apply(spec(5))),
    "down": Story(lambda world: world.apply(spec(3, storage={"deletionPolicy": "Delete"})), spec={"members": 5}),
    "lost volume": Story(lambda world: world.lose_claim("a-1")),
    "emptied": Story(lambda world: world.wipe("a-1")),
    "corrupt": Story(lambda world: world.spoil("a-1")),
    "differs": Story(differ),
    "full, and given more room": Story(fill_and_give_room),
    "full, and emptied": Story(fill_and_empty),
    "restart": Story(lambda world: world.apply(spec(3, options={"snapshotCount": 5}))),
    "scale and restart": Story(lambda world: world.apply(spec(1, options={"snapshotCount": 5}))),
    "larger": Story(lambda world: larger(world, expandable=True)),
    "larger by replacement": Story(lambda world: larger(world, expandable=False)),
    "3.5 to 3.6": Story(upgrade("3.6.16"), spec={"version": "3.5.35"}),
    "3.5 to 3.7": Story(upgrade_twice, spec={"version": "3.5.35"}),
    "3.6 to 3.7": Story(upgrade("3.7.3"), spec={"version": "3.6.16"}),
    "3.6 to 3.7 and back": Story(turn_back, spec={"version": "3.6.16"}),
}


def check(world: World, recorded: str) -> None:
    """Assert that the cluster becomes healthy and keeps its cluster ID."""
    world.settle()
    assert not world.damaged
    assert world.recorded == recorded
    world.close()


IN_MEMORY: dict[str, Change] = {
    "a pod goes": lambda world: world.delete("Pod", "a-1"),
    "restart": lambda world: world.apply(spec(3, storage=MEMORY, options={"snapshotCount": 5})),
}

#: Separate tests inject a single fault at each write of these scenarios.
OTHERS = {
    **{f"in memory, {name}": Story(change, spec={"storage": MEMORY}) for name, change in IN_MEMORY.items()},
    "lost node": Story(lambda world: world.lose_node("a-1")),
    "adopting": Story(adopt, least=10, spec={"tls": True}),
    "old data goes": Story(let_old_data_go, least=3),
}


@pytest.mark.parametrize("name", [*STORIES, *OTHERS])
def test_operation_survives_a_crash_after_every_write(name: str) -> None:
    """The operator keeps no in-memory state from one write to the next."""
    scenario = {**STORIES, **OTHERS}[name]
    world = settled(**scenario.spec)
    recorded, writes, quiet = world.recorded, 0, 0
    scenario.change(world)
    while quiet < 20:
        wrote = len(world.round({1: "crash after"}))
        writes, quiet = writes + wrote, 0 if wrote else quiet + 1
        world.tick()
    assert writes >= scenario.least
    check(world, recorded)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "between"])
@pytest.mark.parametrize("name", STORIES)
def test_operation_survives_a_fault_at_any_write(fault: Fault, name: str) -> None:
    """Run the scenario once for each write, with the fault at that write.

    "crash before" is omitted because it is equivalent to a crash after the previous write.
    """
    scenario = STORIES[name]
    for nth in writes_to_meet(fault):
        world = settled(**scenario.spec)
        recorded = world.recorded
        scenario.change(world)
        reached = die_at(world, nth, fault)
        check(world, recorded)
        if not reached:
            assert nth > scenario.least
            return
    raise AssertionError("never comes to rest")


@pytest.mark.sampled(every=8)
@pytest.mark.parametrize("fault", ["crash after", "fail before", "fail after", "between"])
@pytest.mark.parametrize("story", ["founding", "adopting"])
def test_bootstrap_and_adoption_survive_a_fault_at_any_write(fault: Fault, story: str) -> None:
    for nth in writes_to_meet(fault):
        world = World()
        world.apply(spec(3, tls=True))
        if story == "adopting":
            world.settle()
            world.delete("EtcdCluster", "a")
            world.apply(spec(5, tls=True))
        reached = die_at(world, nth, fault)
        world.settle()
        assert has_directories(world) == world.size, f"founded twice after {fault} write {nth}"
        world.close()
        if not reached:
            assert nth > 15
            return
    raise AssertionError("never comes to rest")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash after", "between"])
@pytest.mark.parametrize("story", IN_MEMORY)
def test_in_memory_replacement_survives_a_fault_at_any_write(fault: Fault, story: str) -> None:
    for nth in writes_to_meet(fault):
        world = settled(storage=MEMORY)
        before, writes = world.recorded, set(world.acknowledged)
        IN_MEMORY[story](world)
        reached = die_at(world, nth, fault)
        check(world, before)
        assert writes < world.acknowledged
        assert not world.store.all(CLAIM)
        if not reached:
            assert nth > 4
            return
    raise AssertionError("never comes to rest")
