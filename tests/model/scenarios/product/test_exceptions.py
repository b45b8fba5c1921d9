"""A controller with a bug reports it, and disturbs neither the data nor the other kinds."""

import pytest

from etcd_operator.core.kube.names import ROTATE_CLIENT
from model.scenarios.product.builders import BINDING, CLUSTER, start_api_server, start_cluster
from model.simulator.operator import InjectedBugError
from model.simulator.product.simulation import Simulation


@pytest.mark.parametrize(("kind", "name"), [(CLUSTER, "a"), (BINDING, "red")])
def test_object_is_not_ready_while_its_controller_fails(world: Simulation, kind: str, name: str) -> None:
    start_cluster(world, "Managed")
    start_api_server(world)
    world.operator.buggy_kinds.add(kind)
    world.store.patch(CLUSTER, "a", {"metadata": {"annotations": {ROTATE_CLIENT: "1"}}})
    world.run_until(lambda: "ReconcileFailed" in str(world.store.get(kind, name)))
    world.run(5, seconds=30)
    assert not world.is_ready(kind, name)
    world.faults.repair_operator()
    world.run_until(lambda: world.is_ready(CLUSTER, "a") and world.is_ready(BINDING, "red"))


def test_creation_after_a_failed_start_is_not_reported_as_an_outage(world: Simulation) -> None:
    world.operator.buggy_kinds.add(CLUSTER)
    world.user.create_cluster("a", "Managed")
    world.run_until(lambda: "ReconcileFailed" in str(world.store.get(CLUSTER, "a")))
    world.faults.repair_operator()
    world.operator.events.clear()
    world.run_until(lambda: world.is_ready(CLUSTER, "a"))
    assert not [event for event in world.operator.events if event.startswith("Warning")]


def test_live_read_takes_over_from_a_failing_cached_evaluation(
    world: Simulation, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object, **__: object) -> None:
        raise InjectedBugError

    monkeypatch.setattr(world.operator.controller, "sync_cached", fail)
    world.user.create_cluster("a", "Managed")
    world.run_until(lambda: world.is_ready(CLUSTER, "a"))
    assert any(event.startswith("Warning ReconcileFailed") for event in world.operator.events)
