"""Events and progress messages are for people, so they leave out the updates of the operator's own records."""

import re
from collections.abc import Iterator

import pytest

from model.scenarios.builders import spec
from model.scenarios.operations import OPERATIONS, restore, status
from model.simulator.world import World

BOOKKEEPING = re.compile(
    r"Updating (ConfigMap|StatefulSet|NetworkPolicy|the)|metadata|Recording|NetworkPolicy a-restore|no longer needed"
)


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.apply(spec(3))
    created.settle()
    created.operator.events.clear()
    yield created
    created.close()


@pytest.mark.parametrize("operation", ["membership change", "rolling restart", "restore", "CA rotation"])
def test_updates_of_records_have_no_event(world: World, operation: str) -> None:
    OPERATIONS[operation](world)
    world.settle()
    assert world.operator.events
    assert [event for event in world.operator.events if BOOKKEEPING.search(event)] == []


def test_reverted_external_change_has_an_event(world: World) -> None:
    world.edit("StatefulSet", "a", {"spec": {"replicas": 4}})
    world.settle()
    assert "Normal Applying: Reverting an external change of StatefulSet a: spec.replicas." in world.operator.events


def test_phase_stays_restoring_throughout_a_restore(world: World) -> None:
    restore(world)
    phases = []
    for _ in range(100):
        world.reconcile()
        phases.append(status(world)["phase"])
        world.tick()
    assert phases[-1] == "Ready"
    last = len(phases) - phases[::-1].index("Restoring")
    assert set(phases[phases.index("Restoring") : last]) == {"Restoring"}
