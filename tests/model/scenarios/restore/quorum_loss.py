"""Builders for scenarios in which a cluster loses its quorum."""

from collections.abc import Callable

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.scenarios.builders import TLS_OFF, run_until
from model.simulator.world import World


def spec(**recovery: object) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": 3, "tls": TLS_OFF, "recovery": recovery})


def lose_volumes(world: World) -> None:
    """Two of three volumes are deleted at once."""
    world.lose_claim("a-0")
    world.lose_claim("a-1")


def lose_nodes(world: World) -> None:
    """Make two of three members unschedulable. Their volumes and Raft state remain."""
    world.kubernetes.nodes.unschedulable |= {"a-0", "a-1"}
    world.delete("Pod", "a-0")
    world.delete("Pod", "a-1")


def cluster_without_quorum(lose: Callable[[World], None]) -> World:
    """Return a cluster whose status reports a lost quorum."""
    world = World()
    world.apply(spec())
    world.settle()
    assert world.acknowledged
    lose(world)
    run_until(world, lambda: "quorumLost" in (world.cluster or {})["status"])
    return world


def request_recovery(world: World) -> None:
    world.apply(spec(**world.recovery_request("a-2", accept_data_loss=True)))
