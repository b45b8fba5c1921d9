"""A volume that takes long to attach is progress with a cause. One that never attaches is explained."""

from collections.abc import Callable
from datetime import timedelta

import pytest

from model.scenarios.builders import condition, run_for, spec, steady_cluster
from model.scenarios.operations import OPERATIONS, change, run_to, status
from model.simulator.advice import messages_of
from model.simulator.kubernetes import ATTACH_ERROR
from model.simulator.world import World


def creation() -> World:
    world = World()
    world.apply(spec())
    return world


def wake(world: World) -> None:
    change(world, hibernation={"enabled": True})
    run_to(world, "Hibernated")
    change(world, hibernation={"enabled": False})


def recreate(world: World) -> None:
    world.delete("EtcdCluster", "a")
    for _ in range(5):
        world.tick()
    world.apply(spec())


REQUESTS: dict[str, Callable[[World], None]] = {
    **{name: OPERATIONS[name] for name in ("membership change", "rolling restart", "restore")},
    "replacement": lambda world: world.request_new_volume("a-1"),
    "wake": wake,
    "retained volumes": recreate,
}


def begin(operation: str, attach_time: timedelta, *, warns: bool) -> World:
    world = creation() if operation == "creation" else steady_cluster()
    if request := REQUESTS.get(operation):
        request(world)
    world.kubernetes.attach_time = attach_time
    world.kubernetes.warns_while_attaching = warns
    return world


@pytest.mark.parametrize("warns", [True, False], ids=["retried", "silent"])
@pytest.mark.parametrize("operation", ["creation", *REQUESTS])
def test_slow_attachment_is_progress_with_a_cause(operation: str, warns: bool) -> None:
    world = begin(operation, timedelta(seconds=90), warns=warns)
    cause, has_named_cause = ATTACH_ERROR if warns else "volumes, network", False
    for _ in range(150):
        world.reconcile()
        world.tick(5)
        degraded = condition(world, "Degraded")
        assert status(world)["phase"] not in ("Blocked", "QuorumLost"), status(world)["message"]
        assert degraded["status"] == "False" or degraded["reason"] == "MembersIncomplete", degraded
        assert not world.restore.get("error")
        has_named_cause |= cause in condition(world, "Ready")["message"]
        if has_named_cause and status(world)["phase"] == "Ready":
            return
    pytest.fail(f"the cause was not named, or the operation did not end: {status(world)}")


@pytest.mark.parametrize("warns", [True, False], ids=["retried", "silent"])
@pytest.mark.parametrize("operation", ["creation", *REQUESTS])
def test_attachment_that_never_succeeds_is_explained(operation: str, warns: bool) -> None:
    world = begin(operation, timedelta.max, warns=warns)
    expected = f"cannot start (FailedAttachVolume): {ATTACH_ERROR}" if warns else "kubectl describe pod a-"
    for _ in range(50):
        world.reconcile()
        world.tick(5)
        if expected in messages_of(world.cluster or {}):
            break
    else:
        pytest.fail(f"the obstacle was not reported: {status(world)}")
    if warns:
        assert condition(world, "Degraded")["status"] == "True" or world.restore.get("error")
    world.settle()


@pytest.mark.parametrize("is_late", [False, True], ids=["in time", "late"])
@pytest.mark.parametrize("operation", ["restore", "retained volumes"])
def test_member_that_starts_after_the_others_causes_a_warning_only_if_it_is_late(operation: str, is_late: bool) -> None:
    world = begin(operation, timedelta(seconds=200 if is_late else 20), warns=False)
    world.kubernetes.fast_pods = {"a-0", "a-1", "a-0-restore", "a-1-restore", "a-2-restore"}
    world.operator.events.clear()
    for _ in range(100):
        world.reconcile()
        world.tick(5)
        assert status(world)["phase"] != "Ready" or all(member["healthy"] for member in status(world)["members"])
    warnings = [event for event in world.operator.events if event.startswith("Warning Members")]
    assert bool(warnings) == is_late, warnings
    assert status(world)["phase"] == "Ready"


def test_even_number_of_voters_during_a_scale_up_causes_no_warning() -> None:
    world = begin("membership change", timedelta(seconds=20), warns=False)
    world.kubernetes.fast_pods = {"a-3"}
    run_for(world, 60)
    assert status(world)["readyMembers"] == 5
    assert any(event.startswith("Normal MembersIncomplete") for event in world.operator.events)
    assert not [event for event in world.operator.events if event.startswith("Warning")]
