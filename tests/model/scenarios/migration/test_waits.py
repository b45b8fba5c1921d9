"""A wait that `spec.fenceTimeout` does not limit names its obstacle and the next action."""

from etcd_operator.clients.kube.errors import Forbidden
from model.scenarios.builders import spec
from model.scenarios.builders_migration import migration_in
from model.simulator.migration_world import MigrationWorld


def _hang_pod(world: MigrationWorld, prefix: str, known: set[str]) -> str:
    """Wait for a new pod, and let it run without progress. Return its name."""
    world.run_until(lambda: any(pod["metadata"]["name"] not in known for pod in world.pods_named(prefix)))
    pod = next(pod for pod in world.pods_named(prefix) if pod["metadata"]["name"] not in known)
    state = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
    pod["status"] = {"phase": "Running", "containerStatuses": [{"name": "migration", "state": state}]}
    world.pods.stalled.add(pod["metadata"]["uid"])
    return str(pod["metadata"]["name"])


def test_hanging_check_becomes_a_blocker() -> None:
    world = MigrationWorld(spec(1, tls=False))
    world.create_migration()
    name = _hang_pod(world, "m-check", set())
    world.run_until(lambda: world.condition("Degraded") == ("True", "CheckFailed"), seconds=60, steps=10)
    assert name in str(world.status.message)


def test_slow_setup_of_the_check_pod_blocks_only_when_overdue() -> None:
    world = MigrationWorld(spec(1, tls=False))
    world.create_migration()
    _hang_pod(world, "m-check", set())
    (pod,) = world.pods_named("m-check")
    pod["spec"] = {**pod["spec"], "nodeName": "n0"}
    pod["status"] = {"phase": "Pending", "conditions": [{"type": "PodReadyToStartContainers", "status": "False"}]}
    world.tick(90)
    world.run_until(lambda: "waiting for its volumes" in str(world.status.message), steps=5)
    assert world.status.phase == "Checking"
    world.run_until(lambda: world.condition("Degraded") == ("True", "PodPending"), seconds=20, steps=5)


def test_hanging_second_verification_is_named() -> None:
    world = migration_in("Switching")
    known = {pod["metadata"]["name"] for pod in world.pods_named("m-verify")}
    world.tick(60)
    name = _hang_pod(world, "m-verify", known)
    world.run_until(lambda: f"If pod {name} makes no progress" in str(world.status.message), steps=5)


def test_rejected_second_verification_is_reported() -> None:
    world = migration_in("Switching")
    world.operator.kube.denied["create Pod"] = Forbidden(status=403, reason="Forbidden", message="exceeded quota")
    world.tick(60)
    world.run_until(lambda: world.condition("Degraded") == ("True", "RequestRejected"), steps=5)
    assert "exceeded quota" in str(world.status.message)
