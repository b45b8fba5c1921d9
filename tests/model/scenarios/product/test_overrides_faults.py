"""Overrides when a step of the operator fails, a cluster is down, or the user changes their mind."""

from model.scenarios.product.test_overrides import PODS, clusters_in_use, start_clusters, start_with
from model.scenarios.product.test_promises import BINDING
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import overrides_for


def move(world: Simulation, *resources: str, binding: str = "red") -> None:
    world.user.override(binding, *resources)
    world.settle()
    world.user.accept_move(binding)
    world.settle()


def template_flag(world: Simulation, name: str) -> str:
    (container,) = (world.api_servers["red"].deployment or {})["spec"]["template"]["spec"]["containers"]
    return str(dict(argument.split("=", 1) for argument in container["args"]).get(f"--{name}", ""))


def test_revert_does_not_restore_an_override_that_was_removed(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, PODS)
    world.user.delete(BINDING, "red")
    world.settle()
    world.user.bind("red", "a", deletionPolicy="Revert", overrides=overrides_for("a", PODS))
    world.settle()
    move(world)
    world.user.delete(BINDING, "red")
    world.settle()
    assert (world.store.get(BINDING, "red"), clusters_in_use(world)) == (None, {"": "a"})
