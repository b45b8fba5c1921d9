"""Tests for leader election with an in-memory Lease and a fake clock."""

import asyncio
import copy
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Conflict, Unavailable
from etcd_operator.runtime.leader import RENEW_DEADLINE_FRACTION, WRITE_DEADLINE_FRACTION, LeaderElector, LeaseLostError
from etcd_operator.runtime.watchdog import UNREACHABLE_TIMEOUT_SECONDS, ApiServerUnreachableError

LEASE_DURATION_SECONDS = 15.0


class LeaseServer:
    """One Lease, with the API server's optimistic locking; `down` makes every request fail."""

    def __init__(self) -> None:
        self.lease: dict[str, Any] | None = None
        self.version = 0
        self.down = False

    async def get(self, *_: Any) -> dict[str, Any] | None:
        self._check()
        return copy.deepcopy(self.lease)

    async def create(self, lease: dict[str, Any]) -> dict[str, Any]:
        self._check()
        if self.lease is not None:
            raise Conflict(status=409, reason="AlreadyExists", message="exists")
        return self._store(lease)

    async def replace(self, lease: dict[str, Any]) -> dict[str, Any]:
        self._check()
        if self.lease is None or lease["metadata"]["resourceVersion"] != self.lease["metadata"]["resourceVersion"]:
            raise Conflict(status=409, reason="Conflict", message="changed")
        return self._store(lease)

    def _store(self, lease: dict[str, Any]) -> dict[str, Any]:
        self.version += 1
        self.lease = copy.deepcopy(lease)
        self.lease["metadata"]["resourceVersion"] = str(self.version)
        return self.lease

    def _check(self) -> None:
        if self.down:
            raise Unavailable(status=503, reason="Down", message="down")


class World:
    """A Lease server and a fake clock that all candidates share."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1000.0
        self.server = LeaseServer()
        self.slept: list[float] = []
        monkeypatch.setattr(asyncio, "sleep", self.sleep)

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        self.now += seconds
        if len(self.slept) > 200:
            raise asyncio.CancelledError

    def candidate(self, name: str) -> LeaderElector:
        return LeaderElector(
            self.server,  # type: ignore[arg-type]
            namespace="ns",
            name="lease",
            identity=name,
            duration=LEASE_DURATION_SECONDS,
            clock=lambda: self.now,
        )


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


async def test_first_candidate_leads_immediately(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    assert first.is_leader
    assert first.may_write()
    assert world.slept == []


async def test_unreachable_lease_is_reported_until_recovery(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    first = world.candidate("first")
    world.server.down = True
    problems: list[str | None] = []

    async def recover(_: float) -> None:
        problems.append(first.problem)
        world.server.down = False

    monkeypatch.setattr(asyncio, "sleep", recover)
    await first.acquire()
    assert problems == ["Cannot read or update Lease ns/lease: 503 Down: down"]
    assert first.problem is None


async def test_candidate_may_not_write_before_leading(world: World) -> None:
    assert not world.candidate("first").may_write()


async def test_killed_leader_is_replaced_only_after_lease_expires(world: World) -> None:
    await world.candidate("first").acquire()
    start_time = world.now
    second = world.candidate("second")
    await second.acquire()
    assert LEASE_DURATION_SECONDS <= world.now - start_time < LEASE_DURATION_SECONDS + 1.5
    assert second.is_leader


async def test_a_takeover_counts_as_a_transition(world: World) -> None:
    await world.candidate("first").acquire()
    await world.candidate("second").acquire()
    assert world.server.lease is not None
    assert world.server.lease["spec"]["leaseTransitions"] == 1


async def test_takeover_ignores_holder_clock_skew(world: World) -> None:
    await world.candidate("first").acquire()
    assert world.server.lease is not None
    world.server.lease["spec"]["renewTime"] = "1999-01-01T00:00:00.000000Z"  # its clock is decades behind
    start_time = world.now
    await world.candidate("second").acquire()
    assert world.now - start_time >= LEASE_DURATION_SECONDS


async def test_released_lease_is_acquired_on_next_poll(world: World) -> None:
    first, second = world.candidate("first"), world.candidate("second")
    await first.acquire()
    assert await second._try_acquire_or_renew() != second.identity
    await first.release()
    assert not first.may_write()
    start_time = world.now
    await second.acquire()
    assert world.now - start_time < 1.0


async def test_release_keeps_lease_of_another_holder(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    assert world.server.lease is not None
    world.server.lease["spec"]["holderIdentity"] = "other"
    await first.release()
    assert world.server.lease["spec"]["holderIdentity"] == "other"


async def test_renewing_leader_keeps_lease(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    with pytest.raises(asyncio.CancelledError):
        await first.renew_forever()
    assert world.now > 1000 + 10 * LEASE_DURATION_SECONDS
    assert first.may_write()


async def test_leader_steps_down_before_lease_expires(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    world.server.down = True
    with pytest.raises(LeaseLostError, match="could not be renewed"):
        await first.renew_forever()
    assert world.now - 1000 == pytest.approx(RENEW_DEADLINE_FRACTION * LEASE_DURATION_SECONDS, abs=0.1)
    assert not first.may_write()


async def test_leader_survives_short_outage(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    first = world.candidate("first")
    await first.acquire()
    world.server.down = True
    sleep = world.sleep

    async def sleep_and_recover(seconds: float) -> None:
        await sleep(seconds)
        world.server.down = world.now < 1009

    monkeypatch.setattr(asyncio, "sleep", sleep_and_recover)
    with pytest.raises(asyncio.CancelledError):
        await first.renew_forever()
    assert first.may_write()


async def test_leader_stops_when_lease_has_another_holder(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    assert world.server.lease is not None
    world.server.lease["spec"]["holderIdentity"] = "other"
    world.server._store(world.server.lease)
    with pytest.raises(LeaseLostError, match="held by other"):
        await first.renew_forever()
    assert not first.may_write()


async def test_paused_leader_may_not_write(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    world.now += WRITE_DEADLINE_FRACTION * LEASE_DURATION_SECONDS - 0.1
    assert first.may_write()
    world.now += 0.2
    assert not first.may_write()


async def test_holder_recreates_deleted_lease(world: World) -> None:
    first = world.candidate("first")
    await first.acquire()
    world.server.lease = None
    assert await first._try_acquire_or_renew() == first.identity
    assert world.server.lease is not None


async def test_standby_waits_for_deleted_lease_to_expire(world: World) -> None:
    first, second = world.candidate("first"), world.candidate("second")
    await first.acquire()
    assert await second._try_acquire_or_renew() == first.identity
    world.server.lease = None
    assert await second._try_acquire_or_renew() == first.identity
    assert world.server.lease is None
    start_time = world.now
    await second.acquire()
    assert LEASE_DURATION_SECONDS <= world.now - start_time < LEASE_DURATION_SECONDS + 1.5
    assert not first.may_write()


async def test_standby_requests_restart_after_minute_without_response(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def silent(*_: Any) -> None:
        raise Unavailable(status=0, reason="ConnectionFailed", message="certificate verify failed")

    monkeypatch.setattr(world.server, "get", silent)
    with pytest.raises(
        ApiServerUnreachableError, match=r"has not responded for 60 seconds: .*certificate verify failed"
    ):
        await world.candidate("first").acquire()
    assert world.now - 1000 == pytest.approx(UNREACHABLE_TIMEOUT_SECONDS, abs=1)


async def test_standby_keeps_retrying_on_error_responses(world: World) -> None:
    world.server.down = True
    with pytest.raises(asyncio.CancelledError):
        await world.candidate("first").acquire()
    assert world.now - 1000 > UNREACHABLE_TIMEOUT_SECONDS


async def test_concurrent_candidates_elect_one_leader(world: World) -> None:
    candidates = [world.candidate(name) for name in "abc"]
    await asyncio.gather(*(item._try_acquire_or_renew() for item in candidates))
    assert sum(item.is_leader for item in candidates) == 1
