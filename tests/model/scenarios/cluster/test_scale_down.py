"""Several members are removed by one look: a member that hangs meanwhile costs no quorum."""

from collections.abc import Iterator

import pytest

from model.scenarios.builders import spec
from model.simulator.etcd import Process
from model.simulator.etcd_client import ModelClient
from model.simulator.world import World


@pytest.fixture
def world() -> Iterator[World]:
    made = World()
    yield made
    made.close()


@pytest.mark.parametrize(("before", "after"), [(5, 3), (5, 1), (7, 3), (7, 1)])
def test_a_member_that_hangs_after_the_first_of_several_removals_costs_no_quorum(
    world: World, monkeypatch: pytest.MonkeyPatch, before: int, after: int
) -> None:
    """etcd takes it for connected for 5 s more (ConnReadTimeout, server/etcdserver/api/rafthttp/peer.go)."""
    heard = ModelClient._connected

    def connected(self: ModelClient, process: Process) -> set[int]:
        return heard(self, process) | {each.data.member_id for each in world.etcd.processes.values() if each.frozen}

    monkeypatch.setattr(ModelClient, "_connected", connected)
    world.apply(spec(before))
    world.settle()
    (leader,) = world.etcd.leaders.values()
    follower = next(each for name, each in sorted(world.etcd.processes.items()) if each is not leader)
    monkeypatch.setattr(world.operator.kube, "_meanwhile", lambda: setattr(follower, "frozen", True))
    world.apply(spec(after))
    assert world.round({1: "between"})[0] == "member_remove"
    for _ in range(10):
        world.tick()
        world.round()
    assert any(world.etcd.is_ready(each) for each in world.etcd.processes.values()), world.operator.story[-8:]
