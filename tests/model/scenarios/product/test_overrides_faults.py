"""Overrides when a step of the operator fails, a cluster is down, or the user changes their mind."""

import pytest

from model.scenarios.product.test_overrides import (
    PODS,
    SECOND,
    bind_manually,
    clusters_in_use,
    reason,
    start_clusters,
    start_with,
)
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


@pytest.mark.parametrize("resources", [(), (PODS,)], ids=["move back", "follow"])
def test_bindings_on_one_prefix_are_not_ready_until_both_have_moved(
    world: Simulation, resources: tuple[str, ...]
) -> None:
    start_clusters(world)
    start_with(world, sharePrefix=True)
    world.user.bind_second_api_server("red", sharePrefix=True)
    world.settle()
    world.user.override(SECOND, PODS)
    move(world, PODS)
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "MoveNotAccepted")
    world.user.override(SECOND)
    world.settle()
    assert (reason(world), reason(world, SECOND)) == ("PrefixConflict", "PrefixConflict")
    move(world, *resources, binding=SECOND if resources else "red")
    assert (reason(world), reason(world, SECOND)) == ("Bound", "Manual")


def test_new_binding_does_not_join_a_prefix_ahead_of_a_move(world: Simulation) -> None:
    start_clusters(world)
    bind_manually(world, "red-one", shares=True)
    world.settle()
    world.user.override("red-one", PODS)
    world.settle()
    world.user.sync_api_server("red")
    world.user.bind("red", "a", sharePrefix=True, overrides=overrides_for("a", PODS))
    world.settle()
    assert (reason(world), template_flag(world, "etcd-servers")) == ("PrefixConflict", "")
    world.user.accept_move("red-one")
    world.settle()
    assert (reason(world), reason(world, "red-one")) == ("Bound", "Manual")


def test_consent_on_one_manual_binding_moves_all_on_its_prefix(world: Simulation) -> None:
    start_clusters(world)
    for name in ("red-one", "red-two"):
        bind_manually(world, name, shares=True)
    world.settle()
    world.user.override("red-two", PODS)
    move(world, PODS, binding="red-one")
    assert (reason(world, "red-one"), reason(world, "red-two")) == ("Manual", "Manual")
    assert "/pods#" in world.status(BINDING, "red-two")["arguments"][-1]
