"""A sweep visits every write, and reports the failure of any copy."""

import os
from pathlib import Path

import pytest

from model.scenarios.builders import spec, steady_cluster
from model.simulator.sweep import is_swept, run_in_copy, sweep_writes


def test_each_copy_crashes_at_another_write(tmp_path: Path) -> None:
    world, crashes = steady_cluster(members=1), tmp_path / "crashes"
    world.apply(spec(1, options={"snapshotCount": 5}))
    with sweep_writes(world.operator, "crash after") as sweep:
        for _ in range(8):
            process, writes = world.operator.kube, world.reconcile()
            if world.operator.kube is not process:
                with crashes.open("a") as file:
                    print(sweep.writes + len(writes), file=file)
            world.tick()
    assert sweep.writes > 4
    assert list(map(int, crashes.read_text().split())) == list(filter(is_swept, range(1, sweep.writes + 1)))


def test_failure_after_a_fault_fails_the_sweep() -> None:
    def fail_in_each_copy() -> None:
        with sweep_writes(world.operator, "crash after") as sweep:
            world.reconcile()
            assert not sweep.is_injected, "the cause"

    world = steady_cluster(members=1)
    world.apply(spec(3))
    with pytest.raises(AssertionError, match=r"(?s)crash after write 1 .*the cause"):
        fail_in_each_copy()


def test_copy_that_exits_early_has_failed() -> None:
    with pytest.raises(AssertionError, match="exit code 0"):
        run_in_copy(lambda: os._exit(0), "exit")
