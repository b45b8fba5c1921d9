"""A restore keeps its outage short, and a fault while the members stop costs at most one restart."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field, replace

import pytest

from etcd_operator.clients.kube.errors import Invalid
from etcd_operator.controllers.cluster.observe import restore
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, KeyHash
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT
from model.scenarios.builders import run, run_until
from model.scenarios.builders_restore import (
    assert_restore_result,
    cluster_with_backup,
    run_until_restore_state,
    writes_in_backup,
)
from model.simulator.etcd_client import ModelClient
from model.simulator.operator import Fault
from model.simulator.world import World

DENIAL = Invalid(status=422, reason="Invalid", message="replicas must be at least 1")
#: The writes of the reconcile that stops the members.
STOP_WRITES = ["delete Pod", "delete Pod", "delete Pod", "apply StatefulSet"]


@pytest.fixture
def world() -> Iterator[World]:
    """A cluster whose next reconcile stops the members for a restore."""
    with closing(cluster_with_backup()) as world:
        world.request_restore("one", "old")
        run_until_restore_state(world, "Stopping")
        while len(world.store.all("Pod")) > 3:  # The staging pods are deleted first.
            world.reconcile()
            world.tick()
        yield world


def test_members_get_a_short_grace_period(world: World) -> None:
    assert world.reconcile()[:4] == STOP_WRITES
    assert [pod["metadata"]["deletionGracePeriodSeconds"] for pod in world.store.all("Pod")] == [1, 1, 1]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("nth", range(1, len(STOP_WRITES) + 1))
@pytest.mark.parametrize("fault", ["crash before", "fail before"])
@pytest.mark.parametrize("outcome", ["withdrawn", "rolled back"])
def test_no_write_is_lost_after_a_fault_while_stopping(world: World, fault: Fault, nth: int, outcome: str) -> None:
    world.reconcile({nth: fault})
    for _ in range(5):  # The StatefulSet may start the members again, and clients then write to them.
        world.tick()
    cluster_id, acknowledged = world.cluster_id, set(world.acknowledged)
    if outcome == "withdrawn":
        world.withdraw_restore()
        world.settle()
        assert world.cluster_id == cluster_id
        assert acknowledged <= world.acknowledged
    else:
        world.settle()
        assert_restore_result(world, "Completed", has=writes_in_backup(world))
        world.request_restore("one", rollback=True)
        world.settle()
        assert_restore_result(world, "RolledBack", has=acknowledged)


@pytest.mark.parametrize(("dry_run", "deleted_pods"), [(True, 0), (False, 3)])
def test_denied_scaling_restarts_the_members_at_most_once(world: World, dry_run: bool, deleted_pods: int) -> None:
    if not dry_run:
        world.edit("EtcdCluster", "a", {"metadata": {"annotations": {ALLOW_UNCHECKED_REPLACEMENT: "true"}}})
    world.operator.kube.denied["apply StatefulSet"] = DENIAL
    assert run(world, 20).count("delete Pod") == deleted_pods
    assert world.write()
    assert DENIAL.message in world.restore["error"]
    world.operator.kube.denied.clear()
    world.tick(30)
    world.settle()
    assert_restore_result(world, "Completed", has=writes_in_backup(world))


@dataclass
class SlowHashes:
    """The hash requests that the members have received. Each waits until the test calls `finish`."""

    requests: list[asyncio.Future[str]] = field(default_factory=list)

    def finish(self, world: World, outcome: str = "equal") -> None:
        """Wait for the next request, check that it is the only one, and answer it."""
        run_until(world, lambda: not all(request.done() for request in self.requests))
        run(world, 3)
        (request,) = (request for request in self.requests if not request.done())
        request.set_result(outcome)


@pytest.fixture
def hashes(monkeypatch: pytest.MonkeyPatch) -> SlowHashes:
    hashes, hash_kv = SlowHashes(), ModelClient.hash_kv

    async def slow_hash_kv(client: ModelClient, endpoint: Endpoint, revision: int = 0, **_: float) -> KeyHash:
        result = await hash_kv(client, endpoint, revision)
        hashes.requests.append(asyncio.get_running_loop().create_future())
        outcome = await hashes.requests[-1]
        if outcome == "timeout":
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")
        return replace(result, hash=result.hash + 1) if outcome == "different" else result

    monkeypatch.setattr(ModelClient, "hash_kv", slow_hash_kv)
    monkeypatch.setattr(restore, "HASH_WAIT_SECONDS", 0.001)
    return hashes


def test_slow_members_are_hashed_once_and_one_at_a_time(world: World, hashes: SlowHashes) -> None:
    for _ in range(3):
        hashes.finish(world)
    run_until_restore_state(world, "Completed")
    assert len(hashes.requests) == 3


def test_comparison_continues_while_the_hashing_member_does_not_respond(world: World, hashes: SlowHashes) -> None:
    hashes.finish(world)
    run_until(world, lambda: len(hashes.requests) == 2)
    world.etcd.processes["a-1"].frozen = True
    run(world, 3)
    world.etcd.processes["a-1"].frozen = False
    for _ in range(2):
        hashes.finish(world)
    run_until_restore_state(world, "Completed")
    assert len(hashes.requests) == 3


@pytest.mark.parametrize("outcome", ["timeout", "different"])
def test_comparison_without_a_match_is_repeated(world: World, hashes: SlowHashes, outcome: str) -> None:
    for result in (outcome, "equal", "equal", "equal", "equal"):
        hashes.finish(world, result)
    assert world.restore["phase"] == "Starting"
    hashes.finish(world)
    run_until_restore_state(world, "Completed")
