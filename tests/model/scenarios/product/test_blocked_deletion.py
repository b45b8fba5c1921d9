"""A deletion that waited for a binding deletes no volume that an API server may still use."""

import pytest

from model.scenarios.product.builders import DELETE_VOLUMES, start_api_server, start_cluster
from model.simulator.product.simulation import Simulation

CLUSTER, BINDING = ("EtcdCluster", "a"), ("ApiServerBinding", "red")


@pytest.fixture(autouse=True)
def bound(world: Simulation) -> None:
    start_cluster(world, "Provided", storage=DELETE_VOLUMES)
    start_api_server(world)


def delete_by_mistake(world: Simulation) -> None:
    world.user.delete(*CLUSTER)
    world.user.apply_again(*CLUSTER)
    world.settle()


@pytest.mark.parametrize("order", [(CLUSTER, BINDING), (BINDING, CLUSTER)], ids=["cluster first", "binding first"])
def test_volumes_of_a_running_api_server_are_kept_for_good(
    world: Simulation, order: tuple[tuple[str, str], ...]
) -> None:
    keys = world.keys("a")
    for kind, name in order:
        world.user.delete(kind, name)
        world.settle()
    assert (world.store.get(*CLUSTER), len(world.claims("a"))) == (None, 1)
    assert any(event.startswith("Warning RetainingVolume") and "data-a-0" in event for event in world.operator.events)
    world.user.scale_api_server("red", 0)
    world.settle()
    world.user.apply_again(*CLUSTER)
    world.settle()
    assert keys <= world.keys("a")


def test_phase_shows_the_deletion(world: Simulation) -> None:
    delete_by_mistake(world)
    assert (world.phase(*CLUSTER), world.is_ready(*CLUSTER)) == ("Terminating", False)
    assert "--cascade=orphan" in world.status(*CLUSTER)["message"]


@pytest.mark.parametrize("unknown", ["a manual target", "a deleted record"])
def test_api_server_that_cannot_be_seen_is_not_taken_for_stopped(world: Simulation, unknown: str) -> None:
    world.user.bind("blue", "a", target={"manual": {}})
    world.settle()
    delete_by_mistake(world)
    world.user.scale_api_server("red", 0)
    world.user.delete(*BINDING)
    if unknown == "a manual target":
        world.user.delete("ApiServerBinding", "blue")
    else:
        world.user.delete_namespace("blue")
    world.settle()
    assert (world.store.get(*CLUSTER), len(world.claims("a"))) == (None, 1)


def test_documented_procedure_keeps_the_cluster(world: Simulation) -> None:
    delete_by_mistake(world)
    member = world.leader("a")
    world.store.delete(*CLUSTER, propagation="Orphan")
    world.user.delete(*BINDING)
    world.settle()
    world.user.apply_again(*CLUSTER)
    world.user.apply_again(*BINDING)
    world.settle()
    assert (world.is_ready(*CLUSTER), world.is_ready(*BINDING), world.leader("a") is member) == (True, True, True)
