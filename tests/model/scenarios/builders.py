"""Builders, run loops and fault injection for simulator scenarios."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.simulator.operator import Fault
from model.simulator.sweep import sweep_writes
from model.simulator.world import World

TLS_OFF = {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}}
MEMORY = {"medium": "Memory", "size": "512Mi"}


def spec(members: int = 3, *, tls: bool = False, **fields: object) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": members, "tls": {} if tls else TLS_OFF, **fields})


def steady_cluster(**fields: object) -> World:
    """Return a world with a cluster in steady state. The arguments are those of `spec`."""
    world = World()
    world.apply(spec(**fields))  # type: ignore[arg-type] # as `spec` takes them
    world.settle()
    return world


def run_until(world: World, predicate: Callable[[], bool]) -> None:
    for _ in range(60):
        if predicate():
            return
        world.reconcile()
        if not predicate():
            world.tick()
    raise AssertionError("the expected state was not reached")


def run(world: World, seconds: int, until: Callable[[], bool] = lambda: False) -> list[str]:
    """Reconcile once a second, and return all attempted writes."""
    writes: list[str] = []
    for _ in range(seconds):
        if until():
            break
        writes += world.reconcile()
        world.tick()
    return writes


@contextmanager
def fault_at_any_write(world: World, fault: Fault, *, min_writes: int = 1, limit: int | None = None) -> Iterator[None]:
    """Run the block after the fault, once for each write of the next 40 reconciles, and once without a fault."""
    with sweep_writes(world.operator, fault, limit=limit) as sweep:
        for _ in range(40):
            world.reconcile()
            if sweep.is_injected:
                break
            world.tick()
        else:
            assert sweep.writes >= min_writes
        sweep.is_stopped = True
        yield


def request_larger_volumes(world: World, *, expandable: bool) -> None:
    """Request larger volumes, and set whether the StorageClass allows expansion."""
    world.store.expandable = expandable
    world.apply(spec(3, storage={"size": "9Gi"}))


def run_for(world: World, seconds: int) -> set[str]:
    """Reconcile once per second, and return the kinds of writes that the operator made."""
    writes: set[str] = set()
    for _ in range(seconds):
        writes.update(world.reconcile())
        world.tick()
    return writes


def condition(world: World, type_: str) -> dict[str, str]:
    assert world.cluster is not None
    return next(dict(entry) for entry in world.cluster["status"]["conditions"] if entry["type"] == type_)


def member_ids(world: World) -> dict[str, int]:
    """Return the IDs in etcd's member list by name. Members that have never started share the name ""."""
    return {member.name: member.id for member in world.membership.members.values()}
