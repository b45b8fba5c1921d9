"""Overrides when a step of the operator fails, a cluster is down, or the user changes their mind."""

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.kube.names import ACCEPT_DATA, Manifest
from model.scenarios.product.test_overrides import (
    EVENTS,
    PODS,
    SECOND,
    bind_manually,
    clusters_in_use,
    reason,
    replace_flag,
    start_clusters,
    start_with,
)
from model.scenarios.product.test_promises import BINDING, CLUSTER
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import overrides_for

DENIAL = Forbidden(status=403, reason="Forbidden", message="denied by a webhook")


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


def placed_resources(world: Simulation) -> list[str]:
    entries = world.status(BINDING, "red").get("overrides", ())
    return [resource for entry in entries for resource in entry.get("resources", ())]


def accept_move_that_a_webhook_denies(world: Simulation, *resources: str) -> None:
    """The webhook is gone when this function returns."""
    world.user.override("red", *resources)
    world.settle()
    world.operator.kube.denied["patch Deployment"] = DENIAL
    world.user.accept_move("red")
    world.run(10, seconds=10)
    world.operator.kube.denied.clear()
    assert any(DENIAL.message in event for event in world.operator.events)


@pytest.mark.parametrize("consent", ["kept", "removed"])
@pytest.mark.parametrize(("before", "after"), [((), (PODS,)), ((PODS,), ())])
def test_denied_move_does_not_run_later(
    world: Simulation, before: tuple[str, ...], after: tuple[str, ...], consent: str
) -> None:
    start_clusters(world)
    start_with(world, *before)
    used = clusters_in_use(world)
    accept_move_that_a_webhook_denies(world, *after)
    assert placed_resources(world) == list(before)
    if consent == "removed":
        world.user.annotate(BINDING, "red", ACCEPT_DATA, None)
    world.run(10, seconds=120)
    assert (reason(world), clusters_in_use(world)) == ("MoveNotAccepted", used)
    world.user.accept_move("red")
    world.settle()
    assert (reason(world), placed_resources(world)) == ("Bound", list(after))


def test_denied_move_is_undone_without_consent_and_repeated_only_with_it(world: Simulation) -> None:
    start_clusters(world)
    start_with(world)
    accept_move_that_a_webhook_denies(world, PODS)
    world.user.override("red")
    world.settle()
    assert (reason(world), world.status(BINDING, "red").get("overrides")) == ("Bound", None)
    world.user.override("red", PODS)
    world.settle()
    assert (reason(world), clusters_in_use(world)) == ("MoveNotAccepted", {"": "a"})


@pytest.mark.parametrize("change", ["none", "undo", "new binding", "new binding and workload", "revert"])
def test_move_is_remembered_if_the_operator_stops_right_after_the_patch(world: Simulation, change: str) -> None:
    start_clusters(world)
    start_with(world, deletionPolicy="Revert" if change == "revert" else "Retain")
    world.user.override("red", PODS)
    world.settle()
    kube = world.operator.kube

    def deny_records_after_the_patch() -> None:
        if kube.writes[-1] == "patch Deployment":
            kube.denied["apply ConfigMap"] = DENIAL

    kube.before_write = deny_records_after_the_patch
    world.user.accept_move("red")
    world.run_until(lambda: template_flag(world, "etcd-servers-overrides"))
    kube.denied.clear()
    world.faults.stop_operator()
    assert placed_resources(world) == []
    world.run(10)
    if change == "undo":
        world.user.override("red")
    elif change != "none":
        world.user.delete(BINDING, "red")
    if change == "new binding and workload":
        world.user.delete("Deployment", "red")
        world.run(5)
    if change.startswith("new binding"):
        world.user.bind("red", "a")
    world.faults.end_all()
    world.settle()
    if change == "new binding and workload":
        world.user.sync_api_server("red")
        world.settle()
    else:
        assert clusters_in_use(world) == {"": "a", "/pods": "e"}
    if change != "revert":
        assert reason(world) == ("Bound" if change == "none" else "MoveNotAccepted")


@pytest.mark.parametrize(
    ("strategy", "expected_servers"),
    [({}, 5), ({"type": "Recreate"}, 3), ({"rollingUpdate": {"maxUnavailable": 1}}, 3)],
)
def test_main_cluster_is_followed_during_an_outage_of_events_unless_that_stops_the_last_pod(
    world: Simulation, strategy: Manifest, expected_servers: int
) -> None:
    start_clusters(world, members=3)
    start_with(world, EVENTS, endpoints="Members")
    world.store.patch("Deployment", "red", {"spec": {"strategy": strategy}})
    world.faults.outage("e")
    world.run(5)
    world.user.edit(CLUSTER, "a", members=5)
    world.run(60, seconds=5)
    assert len(template_flag(world, "etcd-servers").split(",")) == expected_servers
    assert not world.is_ready(BINDING, "red")


def test_drift_is_corrected_during_an_outage_of_events(world: Simulation) -> None:
    start_clusters(world)
    start_with(world, EVENTS)
    flag = template_flag(world, "etcd-servers-overrides")
    world.faults.outage("e")
    world.run(5)
    replace_flag(world, None)
    world.run(20, seconds=10)
    assert template_flag(world, "etcd-servers-overrides") == flag
    assert not world.is_ready(BINDING, "red")
