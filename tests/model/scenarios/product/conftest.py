"""Fixtures for the scenarios of the whole product."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from model.simulator.product.simulation import Simulation


@pytest.fixture
def world() -> Iterator[Simulation]:
    with closing(Simulation()) as simulation:
        yield simulation
