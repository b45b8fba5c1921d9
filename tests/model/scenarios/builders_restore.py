"""Builders and assertions for restore scenarios."""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.scenarios.builders import TLS_OFF
from model.simulator.operator import Fault
from model.simulator.world import World

FAULTS: tuple[Fault, ...] = ("crash after", "fail before", "fail after", "between")


def spec(**more: object) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": 3, "tls": TLS_OFF, **more})


def cluster_with_backup(**more: object) -> World:
    """A cluster with a backup `old`, and writes that came after it."""
    world = World()
    world.apply(spec(**more))
    world.settle()
    world.back_up("old")
    for _ in range(3):
        world.tick()
    return world


def restore_state(world: World) -> str | None:
    """Return the phase in the cluster's status, or "RolledBack" for a completed rollback."""
    phase: str | None = world.restore.get("phase")
    return "RolledBack" if phase == "Completed" and world.restore.get("rollback") else phase


def run_until_restore_state(world: World, *states: str) -> None:
    for _ in range(80):
        if restore_state(world) in states:
            return
        world.reconcile()
        if restore_state(world) not in states:
            world.tick()
    raise AssertionError(f"the expected state was not reached: {world.restore}")


def run_with_faults(world: World, fault: Fault, nth: int, *, rounds: int) -> None:
    """Inject the fault at the nth write of every other reconcile."""
    for _ in range(rounds):
        world.reconcile({nth: fault})
        world.tick()
        world.reconcile()
        world.tick()


def directories(world: World) -> list[int]:
    """How many data directories each volume has."""
    return sorted(len(volume.directories) for volume in world.kubernetes.nodes.volumes.values())


def assert_restore_result(world: World, state: str, *, has: set[str], lacks: set[str] | None = None) -> None:
    """Assert the restore state, and which writes the cluster has and lacks."""
    assert restore_state(world) == state, world.restore
    assert has <= world.acknowledged
    assert not (lacks or set()) & world.acknowledged


def writes_in_backup(world: World, name: str = "old") -> set[str]:
    return {entry.removeprefix("put ") for entry in world.kubernetes.backups.by_name[name].entries}
