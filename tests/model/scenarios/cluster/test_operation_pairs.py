"""Any two operations both finish, so they do not wait for each other through a check outside the gate table."""

from itertools import permutations

import pytest

from model.scenarios.builders import run, steady_cluster
from model.scenarios.operations import OPERATIONS, run_to, status


@pytest.mark.sampled(every=15)
@pytest.mark.parametrize("head_start_seconds", [0, 3])
@pytest.mark.parametrize(("first", "second"), list(permutations(OPERATIONS, 2)))
def test_both_operations_finish(first: str, second: str, head_start_seconds: int) -> None:
    names = {first, second}
    world = steady_cluster(tls="CA rotation" in names)
    world.store.expandable = "restore" in names  # A volume with retained data is not replaced.
    OPERATIONS[first](world)
    run(world, head_start_seconds)
    OPERATIONS[second](world)
    run(world, 1)
    run_to(world, "Ready")
    world.settle()
    final = status(world)
    assert (final["phase"], final.get("pendingChanges")) == ("Ready", None)
    assert final["quorum"] == ("5/5" if "membership change" in names else "3/3")
    assert final["version"] == world.spec.version
    if "defragmentation" in names:
        assert final["defragmentation"]["run"]["phase"] == "Completed"
    if "restore" in names:
        assert final["restore"]["phase"] in ("Completed", "Failed")
    world.close()
