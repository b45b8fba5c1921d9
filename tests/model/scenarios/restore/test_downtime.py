"""A restore keeps its outage short, and a fault while the members stop costs at most one restart."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from etcd_operator.clients.kube.errors import Invalid
from etcd_operator.core.kube.names import SKIP_ADMISSION_CHECK
from model.scenarios.builders import run
from model.scenarios.builders_restore import (
    assert_restore_result,
    cluster_with_backup,
    run_until_restore_state,
    writes_in_backup,
)
from model.simulator.operator import Fault
from model.simulator.world import World

DENIAL = Invalid(status=422, reason="Invalid", message="replicas must be at least 1")
#: The writes of the reconcile that stops the members.
STOP_WRITES = ["delete Pod", "delete Pod", "delete Pod", "apply StatefulSet"]


@pytest.fixture
def world() -> Iterator[World]:
    """A cluster whose next reconcile stops the members for a restore."""
    with closing(cluster_with_backup()) as world:
        world.request_restore("one", "old")
        run_until_restore_state(world, "Stopping")
        while len(world.store.all("Pod")) > 3:  # The staging pods are deleted first.
            world.reconcile()
            world.tick()
        yield world


def test_members_get_a_short_grace_period(world: World) -> None:
    assert world.reconcile()[:4] == STOP_WRITES
    assert [pod["metadata"]["deletionGracePeriodSeconds"] for pod in world.store.all("Pod")] == [1, 1, 1]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("nth", range(1, len(STOP_WRITES) + 1))
@pytest.mark.parametrize("fault", ["crash before", "fail before"])
@pytest.mark.parametrize("outcome", ["withdrawn", "rolled back"])
def test_no_write_is_lost_after_a_fault_while_stopping(world: World, fault: Fault, nth: int, outcome: str) -> None:
    world.reconcile({nth: fault})
    for _ in range(5):  # The StatefulSet may start the members again, and clients then write to them.
        world.tick()
    cluster_id, acknowledged = world.cluster_id, set(world.acknowledged)
    if outcome == "withdrawn":
        world.withdraw_restore()
        world.settle()
        assert world.cluster_id == cluster_id
        assert acknowledged <= world.acknowledged
    else:
        world.settle()
        assert_restore_result(world, "Completed", has=writes_in_backup(world))
        world.request_restore("one", rollback=True)
        world.settle()
        assert_restore_result(world, "RolledBack", has=acknowledged)


@pytest.mark.parametrize(("dry_run", "deleted_pods"), [(True, 0), (False, 3)])
def test_denied_scaling_restarts_the_members_at_most_once(world: World, dry_run: bool, deleted_pods: int) -> None:
    if not dry_run:
        world.edit("EtcdCluster", "a", {"metadata": {"annotations": {SKIP_ADMISSION_CHECK: "true"}}})
    world.operator.kube.denied["apply StatefulSet"] = DENIAL
    assert run(world, 20).count("delete Pod") == deleted_pods
    assert world.write()
    assert DENIAL.message in world.restore["error"]
    world.operator.kube.denied.clear()
    world.tick(30)
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))
