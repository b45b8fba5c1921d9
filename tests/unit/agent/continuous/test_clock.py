"""The recorder's time ignores a brief jump of the node's clock, and follows a lasting one."""

from dataclasses import dataclass

import pytest

from etcd_operator.agent.continuous.clock import SETTLE_SECONDS, SteadyClock


@dataclass
class Node:
    uptime: float = 0
    offset: float = 100_000

    def start_clock(self) -> SteadyClock:
        return SteadyClock(lambda: self.uptime + self.offset, lambda: self.uptime)


@pytest.mark.parametrize("seconds", [-7200, -6, 6, 7200])
def test_brief_jump_does_not_change_the_time(seconds: int) -> None:
    node = Node()
    clock = node.start_clock()
    node.offset += seconds
    node.uptime += 3
    clock.adopt_lasting_jump()
    assert (clock.has_jumped, clock.now_ms()) == (True, 100_003_000)
    node.offset -= seconds
    node.uptime += 1
    assert (clock.has_jumped, clock.now_ms()) == (False, 100_004_000)


@pytest.mark.parametrize("seconds", [-7200, 7200])
def test_lasting_jump_is_adopted(seconds: int) -> None:
    node = Node()
    clock = node.start_clock()
    node.offset += seconds
    node.uptime += SETTLE_SECONDS + 1
    assert clock.now_ms() == (100_000 + node.uptime) * 1000
    clock.adopt_lasting_jump()
    assert (clock.has_jumped, clock.now_ms()) == (False, (node.uptime + node.offset) * 1000)


@pytest.mark.parametrize("step", [-2, 2])
def test_small_corrections_are_followed_and_never_decrease_the_time(step: int) -> None:
    node, readings = Node(), []
    clock = node.start_clock()
    for _ in range(10):
        node.offset += step
        node.uptime += 1
        assert not clock.has_jumped
        readings.append(clock.now_ms())
    node.uptime += 60
    assert readings == sorted(readings)
    assert clock.now_ms() == (node.uptime + node.offset) * 1000
