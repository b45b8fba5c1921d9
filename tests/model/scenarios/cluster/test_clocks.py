"""A cluster does not depend on the clock of the operator's node."""

from datetime import timedelta

import pytest

from model.scenarios.builders import run, spec
from model.simulator.world import World


@pytest.mark.parametrize("offset", [timedelta(days=3), timedelta(days=-3)], ids=str)
def test_cluster_starts_and_stays_quiet_despite_a_wrong_operator_clock(offset: timedelta) -> None:
    world = World()
    world.operator.clock_offset = offset
    world.apply(spec(1, tls=True))
    world.settle()
    assert not [event for event in world.operator.events if event.startswith("Warning")]
    world.operator.clock_offset = timedelta()
    assert run(world, 5) == []
