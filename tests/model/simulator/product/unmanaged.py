"""The episode of a random history in which an UnmanagedEtcd is backed up, next to the EtcdClusters."""

from collections.abc import Callable

from model.simulator.product.foreign_etcd import HOST, MIRROR
from model.simulator.product.mishaps import MISHAPS
from model.simulator.product.operations import Scene

Action = Callable[[Scene], object]
UNDELETE = f"{HOST}-keys"
#: The mishaps that affect every kind.
_COMMON_MISHAPS = (
    "the operator is down",
    "the operator's clock is wrong",
    "writes fail or crash the operator",
    "a watch lags or fails",
    "a recorder is killed",
    "the store is read-only",
    "the store is unreachable",
    "days pass",
)


def protect_etcd(scene: Scene) -> str:
    """Create an UnmanagedEtcd with a schedule, and return its name."""
    world, allow_undelete = scene.world, scene.chance(0.7)
    if scene.chance(0.25) and scene.status.get("phase") == "Ready":
        name = MIRROR
        world.user.describe_as_unmanaged(scene.cluster)
    else:
        name = HOST
        world.foreign.install()
        world.foreign.fill(50)
        world.applications.add(HOST)
        world.user.describe_foreign_etcd(allowUndelete=allow_undelete)
    world.user.schedule(name, scene.random.choice([1, 2]), continuous={"enabled": scene.chance(0.7)})
    world.user.back_up(f"{name}-manual")
    return name


def _restore_by_hand(scene: Scene) -> None:
    foreign = scene.world.foreign
    token = f"restored-{scene.world.steps}"
    foreign.restore(sorted(foreign.keys)[5:], token=token, revision=foreign.revision + 1_000_000)


def _reinstall(scene: Scene) -> None:
    """The cluster ID stays the same, so only a working monitor can tell that the data is new."""
    scene.world.monitors.hang = False
    scene.world.foreign.install()
    scene.world.foreign.fill(scene.random.choice([10, 100]))


def _undelete(scene: Scene) -> None:
    world = scene.world
    world.foreign.delete(sorted(world.foreign.keys)[:2])
    world.user.delete("EtcdKeyRestore", UNDELETE)
    world.run(2)
    world.user.restore_keys(UNDELETE, {"backupRef": {"name": f"{HOST}-manual"}})
    world.run(10)
    if scene.chance(0.8):
        world.user.confirm_key_restore(UNDELETE)


def _delete_and_apply_again(scene: Scene) -> None:
    for name in (HOST, MIRROR):
        scene.world.user.delete("UnmanagedEtcd", name)
    scene.world.run(scene.random.randrange(4))
    for name in (HOST, MIRROR):
        scene.world.user.apply_again("UnmanagedEtcd", name)


def _hang_monitors(scene: Scene) -> None:
    scene.world.monitors.hang = True


#: What can happen to any UnmanagedEtcd, and what can also happen to the foreign etcd.
EVENTS: dict[str, Action] = {
    **{name: MISHAPS[name] for name in _COMMON_MISHAPS},
    "monitors hang": _hang_monitors,
    "an UnmanagedEtcd is deleted and applied again": _delete_and_apply_again,
}
FOREIGN_EVENTS: dict[str, Action] = {
    "the foreign etcd is unreachable": lambda scene: scene.world.foreign.set_reachable(False),
    "the foreign etcd is restored": _restore_by_hand,
    "the foreign etcd is reinstalled": _reinstall,
    "a foreign member is replaced": lambda scene: scene.world.foreign.replace_oldest_member(),
    "foreign keys are undeleted": _undelete,
}
