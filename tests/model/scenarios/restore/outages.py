"""Runs EtcdRestores during an outage, and reads their status."""

from collections.abc import Callable

from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import Key
from model.scenarios.builders import condition
from model.scenarios.restore.manifests import restore_manifest
from model.simulator.world import World
from support.manifests import annotations

DAY_SECONDS = 86400


def reconcile_restores(world: World) -> None:
    for restore in world.store.all("EtcdRestore"):
        for _ in range(3):
            world.operator.run(key=Key("EtcdRestore", "ns", restore["metadata"]["name"]))


def run(world: World, rounds: int = 30, *, seconds: float = 1.0, until: Callable[[], bool] = lambda: False) -> None:
    """Run both controllers. The cluster's goes first, so that it cannot rely on the withdrawal of a request."""
    for _ in range(rounds):
        if until():
            return
        world.reconcile()
        reconcile_restores(world)
        world.tick(seconds)


def status(world: World, name: str = "one") -> Manifest:
    return dict((world.store.get("EtcdRestore", name) or {}).get("status") or {})


def reason(world: World, name: str = "one") -> str:
    return str(status(world, name)["conditions"][0]["reason"])


def assert_never_runs(world: World, expected_reason: str) -> None:
    cluster_id, writes = world.cluster_id, set(world.acknowledged)
    run(world)
    assert world.cluster_id == cluster_id
    assert writes <= world.acknowledged
    assert (status(world)["phase"], reason(world)) == ("Failed", expected_reason)
    assert RESTORE_ANNOTATION not in annotations(world.cluster)
    assert world.write()


def have_outage(world: World) -> None:
    world.kubernetes.nodes.unschedulable.add("a-0")
    world.delete("Pod", "a-0")
    run(world, 10, seconds=10)
    assert condition(world, "Available")["status"] == "False"


def restore_without_starting(world: World) -> None:
    """Switch to the restored data, and keep the member from starting."""
    world.store.create(restore_manifest("one"))
    run(world, until=lambda: status(world).get("phase") == "Stopping")
    world.kubernetes.nodes.unschedulable.add("a-0")
    run(world, until=lambda: status(world).get("phase") == "Starting")
