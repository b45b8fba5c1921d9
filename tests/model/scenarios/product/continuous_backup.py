"""Runs continuous backup and point-in-time restores in the whole-product simulator."""

from typing import Any

from etcd_operator.core.kube.names import Manifest
from model.simulator.product.simulation import Simulation
from model.simulator.product.user import STORE

SCHEDULE, RESTORE = ("EtcdBackupSchedule", "a-auto"), ("EtcdRestore", "a-back")
FROM_SCHEDULE, FROM_STORE = {"scheduleRef": {"name": "a-auto"}}, {"store": STORE}
LATEST: Manifest = {}


def record(world: Simulation, keep_last: int = 2, **fields: Any) -> None:
    world.user.schedule("a", keep_last, continuous={"enabled": True}, **fields)
    wait_until_recording(world)


def wait_until_recording(world: Simulation) -> None:
    world.run(15, seconds=3)
    assert world.is_ready(*SCHEDULE), world.describe()
    assert "end" not in windows(world)[-1]


def windows(world: Simulation) -> list[Manifest]:
    return list(world.status(*SCHEDULE).get("recoveryWindows", ()))


def keys(world: Simulation) -> frozenset[str]:
    leader = world.leader("a")
    assert leader is not None
    return frozenset(leader.data.keys)


def restore(world: Simulation, target: Manifest, source: Manifest = FROM_SCHEDULE, name: str = "a-back") -> str:
    world.user.restore(name, {**source, **target})
    world.settle()
    return world.phase("EtcdRestore", name)
