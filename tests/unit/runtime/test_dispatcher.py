"""Tests for dispatching reconciles and isolating failures between keys."""

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable

import pytest
import structlog

from etcd_operator.clients.kube.errors import Conflict
from etcd_operator.runtime.controller import Key, Priority, Result
from etcd_operator.runtime.dispatcher import Dispatcher

A = Key("EtcdCluster", "ns", "a")
B = Key("EtcdCluster", "ns", "b")


class StubController:
    """A controller that delegates each reconcile to the given function."""

    kind = "EtcdCluster"

    def __init__(self, do: Callable[[Key, bool], Awaitable[Result]]) -> None:
        self._do = do

    def dependents(self, key: Key) -> Iterable[Key]:
        return ()

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        return await self._do(key, changed)


def reconciler(do: Callable[[Key, bool], Awaitable[Result]], *, timeout: float = 5.0) -> tuple[Dispatcher, list[str]]:
    outcomes: list[str] = []
    dispatcher = Dispatcher(
        [StubController(do)],
        workers=4,
        timeout=timeout,
        observer=lambda kind, outcome, seconds: outcomes.append(outcome),
    )
    return dispatcher, outcomes


async def test_hanging_key_times_out_without_blocking_others() -> None:
    done = asyncio.Event()

    async def do(key: Key, changed: bool) -> Result:
        if key == A:
            await asyncio.Event().wait()
        done.set()
        return Result()

    dispatcher, outcomes = reconciler(do, timeout=0.3)
    dispatcher.add(A)
    dispatcher.add(B)
    await asyncio.wait_for(done.wait(), 0.2)
    await until(lambda: outcomes == ["ok", "timeout"])
    await dispatcher.stop(grace=0.1)


@pytest.mark.merge
async def test_failed_reconcile_is_retried_with_changed_flag() -> None:
    calls: list[bool] = []
    done = asyncio.Event()

    async def do(key: Key, changed: bool) -> Result:
        calls.append(changed)
        if len(calls) == 1:
            raise ZeroDivisionError
        if len(calls) == 2:
            raise Conflict(status=409, reason="Conflict", message="somebody was faster")
        done.set()
        return Result()

    dispatcher, outcomes = reconciler(do)
    dispatcher.add(A)
    await asyncio.wait_for(done.wait(), 5)
    await asyncio.sleep(0)
    assert calls == [True, True, True]
    assert outcomes == ["error", "error", "ok"]


async def test_controller_timeout_error_counts_as_error() -> None:
    async def do(key: Key, changed: bool) -> Result:
        raise TimeoutError("etcd did not answer")

    dispatcher, outcomes = reconciler(do)
    dispatcher.add(A)
    await until(lambda: bool(outcomes))
    assert outcomes == ["error"]
    await dispatcher.stop(grace=0)


async def test_stop_cancels_reconciles_after_grace_period() -> None:
    ended: list[str] = []

    async def do(key: Key, changed: bool) -> Result:
        try:
            await asyncio.sleep(0.05 if key == A else 60)
            ended.append(key.name)
        except asyncio.CancelledError:
            ended.append(f"{key.name} cancelled")
            raise
        return Result()

    dispatcher, _ = reconciler(do)
    dispatcher.add(A)
    dispatcher.add(B)
    await until(lambda: not dispatcher.queue.depth())
    await dispatcher.stop(grace=0.3)
    assert ended == ["a", "b cancelled"]


async def test_resync_reconciles_vanished_objects_once() -> None:
    reconciled: list[str] = []

    async def do(key: Key, changed: bool) -> Result:
        reconciled.append(key.name)
        return Result()

    dispatcher, _ = reconciler(do)
    dispatcher.add_all("EtcdCluster", None, [A, B])
    await until(lambda: len(reconciled) == 2)
    dispatcher.add_all("EtcdCluster", None, [B])
    await until(lambda: len(reconciled) == 4)
    assert sorted(reconciled[2:]) == ["a", "b"]
    dispatcher.add_all("EtcdCluster", "another", [])
    dispatcher.add_all("EtcdCluster", "ns", [])
    await until(lambda: len(reconciled) == 5)
    assert reconciled[4] == "b"


async def test_deleted_object_is_forgotten_after_resync() -> None:
    reconciled: list[str] = []

    async def do(key: Key, changed: bool) -> Result:
        reconciled.append(key.name)
        return Result()

    dispatcher, _ = reconciler(do)
    dispatcher.add_all("EtcdCluster", None, [A])
    dispatcher.add(A)  # The watch reports the deletion.
    for _ in range(4):
        dispatcher.add_all("EtcdCluster", None, [])
        await asyncio.sleep(0.01)
    assert len(reconciled) <= 3
    assert not dispatcher._known


async def test_periodic_resync_skips_keys_that_are_polled() -> None:
    reconciled: list[str] = []

    async def do(key: Key, changed: bool) -> Result:
        reconciled.append(key.name)
        return Result(requeue_after=600, priority=Priority.BACKGROUND if key == A else Priority.NORMAL)

    dispatcher, _ = reconciler(do)
    for is_periodic, expected in ((False, ["a", "b"]), (True, ["b"]), (False, ["a", "b"])):
        reconciled.clear()
        dispatcher.add_all("EtcdCluster", None, [A, B], is_periodic=is_periodic)
        await until(lambda: not dispatcher.queue.depth() and not dispatcher.queue.running_longer_than(-1))
        assert sorted(reconciled) == expected


async def test_event_does_not_wait_for_resync() -> None:
    reconciled: list[str] = []

    async def do(key: Key, changed: bool) -> Result:
        await asyncio.sleep(0.001)
        reconciled.append(key.name)
        return Result()

    dispatcher, _ = reconciler(do)
    many = [Key("EtcdCluster", "ns", f"resting-{number}") for number in range(100)]
    dispatcher.add_all("EtcdCluster", None, many)
    await until(lambda: bool(reconciled))
    dispatcher.add(A)
    await until(lambda: A.name in reconciled)
    assert reconciled.index(A.name) < 20
    await until(lambda: len(reconciled) == 101)


def compute(seconds: float) -> None:
    deadline = time.thread_time() + seconds
    while time.thread_time() < deadline:
        pass


async def test_running_reconcile_does_not_wait_for_a_backlog_at_each_await() -> None:
    storm_steps = 0
    steps_at_progress: list[int] = []

    async def do(key: Key, changed: bool) -> Result:
        nonlocal storm_steps
        if key == A:
            for _ in range(50):
                await asyncio.sleep(0)
                steps_at_progress.append(storm_steps)
            return Result()
        for _ in range(2):
            compute(0.002)
            storm_steps += 1
            await asyncio.sleep(0)
        return Result(requeue_after=0)

    dispatcher, _ = reconciler(do)
    for number in range(20):
        dispatcher.add(Key("EtcdCluster", "storm", str(number)))
    dispatcher.add(A)
    await until(lambda: len(steps_at_progress) == 50)
    await dispatcher.stop(grace=0.1)
    # If the storm filled its three workers, it would take 150 steps.
    assert steps_at_progress[-1] - steps_at_progress[0] < 30


async def test_cpu_time_of_subtasks_is_charged_to_the_namespace() -> None:
    runs: Counter[str] = Counter()

    async def parse() -> None:
        compute(0.02)

    async def do(key: Key, changed: bool) -> Result:
        runs[key.namespace] += 1
        if key.namespace == "costly":
            await asyncio.gather(parse())
        return Result(requeue_after=0)

    dispatcher, _ = reconciler(do)
    for namespace in ("costly", "cheap"):
        for number in range(5):
            dispatcher.add(Key("EtcdCluster", namespace, str(number)))
    await until(lambda: runs["cheap"] >= 60)
    await dispatcher.stop(grace=0.1)
    assert 1 <= runs["costly"] <= 15


async def test_keys_of_kinds_without_a_controller_are_ignored() -> None:
    async def do(key: Key, changed: bool) -> Result:
        raise AssertionError("the object is not managed by the operator")

    dispatcher, outcomes = reconciler(do)
    dispatcher.add(Key("EtcdBackup", "ns", "a"))
    await asyncio.sleep(0.01)
    assert outcomes == []


async def test_log_context_does_not_leak_between_reconciles() -> None:
    contexts: list[dict[str, object]] = []

    async def do(key: Key, changed: bool) -> Result:
        contexts.append(dict(structlog.contextvars.get_contextvars()))
        structlog.contextvars.bind_contextvars(step="remove")
        return Result(requeue_after=0.01 if len(contexts) == 1 else None)

    dispatcher, _ = reconciler(do)
    dispatcher.add(A)
    await until(lambda: len(contexts) == 2)
    assert contexts == [{"kind": "EtcdCluster", "namespace": "ns", "name": "a"}] * 2


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(5):
        while not condition():  # noqa: ASYNC110 - the conditions poll plain lists
            await asyncio.sleep(0.005)
