"""A binding whose workload does not follow says so, and names the next action."""

import pytest

from etcd_operator.controllers.binding.state.client_config import BOUND_BY
from etcd_operator.core.kube.names import CLUSTER_ID, Manifest
from support.merge_patch import merged
from unit.controllers.binding.fakes import put_cluster
from unit.controllers.binding.hosted_world import HostedWorld


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> HostedWorld:
    created = HostedWorld(monkeypatch)
    created.bind()
    return created


def undo_restart(world: HostedWorld) -> None:
    world.workload["spec"]["template"]["metadata"]["annotations"].pop(CLUSTER_ID, None)


def test_restart_that_is_undone_once_is_repeated(world: HostedWorld) -> None:
    put_cluster(world.kube, "2", uid="second", accepted="second")
    world.run()
    undo_restart(world)
    world.restart_operator()
    world.run()
    assert world.state == ("Updating", "Updating")
    assert world.workload["spec"]["template"]["metadata"]["annotations"][CLUSTER_ID] == "2"


def test_restart_that_is_always_undone_is_reported(world: HostedWorld) -> None:
    put_cluster(world.kube, "2", uid="second", accepted="second")
    for _ in range(6):
        world.run(1)
        undo_restart(world)
        assert world.condition("Bound")["status"] == "False"
    assert world.state == ("Degraded", "RepeatedDrift")
    world.delete_pod("first")
    world.start_pod("second")
    world.run()
    assert world.state == ("Bound", "Bound")


def test_annotations_that_are_always_removed_are_reported(world: HostedWorld) -> None:
    for _ in range(6):
        world.workload["metadata"]["annotations"].pop(BOUND_BY, None)
        world.run(1)
    assert world.state == ("Degraded", "RepeatedDrift")


QUOTA = {"type": "ReplicaFailure", "status": "True", "message": "exceeded quota"}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "kubectl describe deployment/api"),
        ({"spec": {"paused": True}}, "kubectl rollout resume deployment/api"),
        ({"status": {"conditions": [QUOTA]}}, "exceeded quota"),
        ({"spec": {"updateStrategy": {"type": "OnDelete"}}}, "Delete them"),
        ({"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}, "partition"),
    ],
)
def test_stuck_rollout_names_its_obstacle(world: HostedWorld, changes: Manifest, expected: str) -> None:
    world.kube.named("Pod", "first")["metadata"]["annotations"] = {}
    world.kube.put("Deployment", "api", merged(world.workload, changes))
    world.run()
    assert expected in world.status["message"]
