"""The answer to a request for a quorum recovery does not depend on the moment in a member's crash loop."""

from collections.abc import Callable, Iterator
from datetime import timedelta

import pytest

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.core.kube.views import Pod
from kubectl_etcd.model.progress import OperationError, recovery_progress
from model.scenarios.builders import TLS_OFF, run, run_until
from model.simulator.world import World

Damage = Callable[[World, str], None]


@pytest.fixture
def world() -> Iterator[World]:
    world = World()
    yield world
    world.close()


def spec(members: int = 3, **recovery: object) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate({"members": members, "tls": TLS_OFF, "recovery": recovery})


def cluster_of(world: World) -> EtcdCluster:
    return EtcdCluster.model_validate(world.cluster)


def is_running(world: World, member: str) -> bool:
    return Pod(world.store.get("Pod", member) or {}).container("etcd").running is not None


def lose_quorum(world: World, damage: Damage, *, attempt: int, exit_seconds: int = 8) -> None:
    """Damage a-0 and a-1, and return during the given attempt of a-0 to start."""
    world.apply(spec())
    world.settle()
    world.kubernetes.exit_delay = timedelta(seconds=exit_seconds)
    damage(world, "a-0")
    damage(world, "a-1")
    run_until(world, lambda: cluster_of(world).status.quorum_lost is not None and is_running(world, "a-0"))
    for _ in range(attempt - 1):
        run_until(world, lambda: not is_running(world, "a-0"))
        run_until(world, lambda: is_running(world, "a-0"))


def recover(world: World, member: str, *, accept_data_loss: bool = False) -> None:
    """Request a recovery, and follow it as the plugin does. Raises `OperationError` after a rejection."""
    loss = cluster_of(world).status.quorum_lost
    assert loss is not None
    world.apply(spec(3, **world.recovery_request(member, accept_data_loss=accept_data_loss)))
    for _ in range(150):
        run(world, 1)
        if recovery_progress(loss.since, cluster_of(world)).done:
            return
    raise AssertionError(cluster_of(world).status.message)


@pytest.mark.parametrize(("damage", "attempt"), [(World.wipe, 2), (World.lose_claim, 1), (World.lose_claim, 2)])
def test_request_waits_until_the_empty_members_have_exited(world: World, damage: Damage, attempt: int) -> None:
    lose_quorum(world, damage, attempt=attempt)
    recover(world, "a-2")
    assert world.forced_members


def test_waiting_request_explains_itself_and_stops_no_member(world: World) -> None:
    lose_quorum(world, World.wipe, attempt=2)
    world.apply(spec(3, **world.recovery_request("a-2")))
    run(world, 2)
    status = cluster_of(world).status
    assert (status.phase, status.recovery) == ("QuorumLost", None)
    assert "The quorum recovery waits for a-0, a-1 to start or exit" in (status.message or "")


@pytest.mark.parametrize("attempt", [1, 2])
@pytest.mark.parametrize("damage", [World.wipe, World.lose_claim, World.corrupt])
def test_source_without_data_does_not_stop_the_survivor(world: World, damage: Damage, attempt: int) -> None:
    lose_quorum(world, damage, attempt=attempt)
    survivor = world.etcd.processes["a-2"]
    with pytest.raises(OperationError, match="a-0 has no data to recover from"):
        recover(world, "a-0", accept_data_loss=True)
    assert world.etcd.processes["a-2"] is survivor


@pytest.mark.parametrize("damage", [World.corrupt, World.deny_access])
def test_members_that_may_have_a_log_still_need_consent(world: World, damage: Damage) -> None:
    lose_quorum(world, damage, attempt=2)
    with pytest.raises(OperationError, match="a-0 may have newer data"):
        recover(world, "a-2")
    for _ in range(40):
        run(world, 1)
        assert world.has_condition_reason("RecoveryRejected")
    assert not world.recovery()


@pytest.mark.parametrize(("damage", "attempt"), [(World.corrupt, 2), (World.lose_claim, 1), (World.lose_claim, 2)])
def test_rejection_of_a_source_without_data_asks_for_no_consent(world: World, damage: Damage, attempt: int) -> None:
    lose_quorum(world, damage, attempt=attempt)
    with pytest.raises(OperationError, match="a-0 has no data to recover from"):
        recover(world, "a-0")


def test_wait_ends_if_a_member_neither_starts_nor_exits(world: World) -> None:
    lose_quorum(world, World.lose_claim, attempt=1, exit_seconds=3600)
    with pytest.raises(OperationError, match="a-0 may have newer data"):
        recover(world, "a-2")


def test_accepted_loss_does_not_wait_for_the_other_members(world: World) -> None:
    lose_quorum(world, World.wipe, attempt=2)
    world.apply(spec(3, **world.recovery_request("a-2", accept_data_loss=True)))
    run(world, 1)
    assert world.recovery()


def test_advice_does_not_ask_for_more_consent_while_an_empty_member_retries(world: World) -> None:
    world.apply(spec(5))
    world.settle()
    for member in ("a-0", "a-1", "a-2"):
        world.wipe(member)
    run(world, 3)
    world.wipe("a-3")
    run(world, 30)
    world.kubernetes.exit_delay = timedelta(seconds=2)
    for _ in range(30):
        run(world, 1)
        assert "recover-quorum a --member a-4 -n" in (cluster_of(world).status.message or "")
