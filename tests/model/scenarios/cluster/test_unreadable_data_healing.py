"""A member whose intact files cannot be read is never counted as having lost its data."""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from model.scenarios.builders import TLS_OFF, member_ids
from model.simulator.world import World


def spec(members: int, **recovery: object) -> EtcdClusterSpec:
    fields = {"members": members, "tls": TLS_OFF, "healing": {"replaceAfter": "10s"}, "recovery": recovery}
    return EtcdClusterSpec.model_validate(fields)


def settled_cluster(members: int) -> World:
    world = World()
    world.apply(spec(members))
    world.settle()
    return world


def run_past_grace_period(world: World) -> None:
    for _ in range(12):
        world.reconcile()
        world.tick(3)


def message_of(world: World, condition_type: str) -> str:
    conditions = (world.cluster or {})["status"]["conditions"]
    return str(next(condition["message"] for condition in conditions if condition["type"] == condition_type))


def assert_members_return_with_their_data(world: World, before: dict[str, int]) -> None:
    world.restore_access()
    world.settle()
    assert member_ids(world) == before
    world.close()


def test_only_member_is_reported_as_unreadable_and_not_as_lost() -> None:
    world = settled_cluster(1)
    before = member_ids(world)
    world.deny_access("a-0")
    run_past_grace_period(world)
    assert (world.cluster or {})["status"]["members"][0]["reason"] == "VolumeFailed"
    message = message_of(world, "Available")
    assert "member/snap/db: permission denied" in message
    assert "the pod's user owns its files" in message
    assert "delete" not in message.lower()
    assert "restore" not in message.lower()
    assert_members_return_with_their_data(world, before)


def test_unreadable_member_is_not_replaced() -> None:
    world = settled_cluster(3)
    before = member_ids(world)
    world.deny_access("a-1")
    run_past_grace_period(world)
    assert member_ids(world) == before
    assert "permission denied" in message_of(world, "Degraded")
    assert_members_return_with_their_data(world, before)


def test_recovery_does_not_skip_unreadable_members() -> None:
    world = settled_cluster(3)
    before = member_ids(world)
    world.deny_access("a-0")
    world.deny_access("a-1")
    run_past_grace_period(world)
    world.apply(spec(3, **world.recovery_request("a-2")))
    run_past_grace_period(world)
    assert not world.forced_members
    assert "a-0 may have newer data" in message_of(world, "Progressing")
    assert "delete" not in message_of(world, "Progressing").lower()
    assert "First repair the volume of a-0 and a-1" in message_of(world, "Available")
    world.apply(spec(3))
    assert_members_return_with_their_data(world, before)
