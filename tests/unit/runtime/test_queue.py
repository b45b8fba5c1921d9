"""Tests for the work queue with a fake clock."""

import asyncio
import heapq
import itertools
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from etcd_operator.controllers.cluster.observe.members import MEMBER_REQUEST_TIMEOUT_SECONDS
from etcd_operator.runtime.controller import Key, Priority, Result
from etcd_operator.runtime.queue import FAILURE_BACKOFF, SLOW_RUN_SECONDS, WorkQueue

A = Key("EtcdCluster", "ns", "a")
B = Key("EtcdCluster", "ns", "b")


class FakeClock:
    """A clock that the test advances manually."""

    def __init__(self) -> None:
        self._now = 100.0
        self._timers: list[tuple[float, int, _Timer]] = []
        self._order = itertools.count()

    def time(self) -> float:
        return self._now

    def call_later(self, delay: float, callback: Callable[..., None], *args: Any) -> asyncio.TimerHandle:
        timer = _Timer(callback, args)
        heapq.heappush(self._timers, (self._now + delay, next(self._order), timer))
        return timer  # type: ignore[return-value]

    def advance(self, seconds: float) -> None:
        end = self._now + seconds
        while self._timers and self._timers[0][0] <= end:
            self._now, _, timer = heapq.heappop(self._timers)
            if not timer.cancelled:
                timer.callback(*timer.args)
        self._now = end


class _Timer:
    def __init__(self, callback: Callable[..., None], args: tuple[Any, ...]) -> None:
        self.callback, self.args, self.cancelled = callback, args, False

    def cancel(self) -> None:
        self.cancelled = True


class Runs:
    """Wraps a queue and records each run that it starts as (name, changed)."""

    def __init__(self, workers: int = 4, jitter: float = 1.0) -> None:
        self.clock = FakeClock()
        self.started: list[tuple[str, bool]] = []
        self.queue = WorkQueue(self._start_runs, workers=workers, clock=self.clock, jitter=lambda: jitter)

    def _start_runs(self) -> None:
        while run := self.queue.pop():
            self.started.append((run.key.name, run.changed))

    def fail(self, key: Key) -> None:
        self.queue.finish(key, None)

    def succeed(self, key: Key, requeue_after: float | None = None) -> None:
        self.queue.finish(key, Result(requeue_after=requeue_after))


def test_events_for_queued_key_are_coalesced() -> None:
    runs = Runs(workers=1)
    runs.queue.add(A)
    for _ in range(5):
        runs.queue.add(B)
    assert runs.queue.depth() == {"EtcdCluster": 1}
    runs.succeed(A)
    runs.succeed(B)
    assert runs.started == [("a", True), ("b", True)]


def test_events_for_a_running_key_make_it_run_once_more() -> None:
    runs = Runs()
    runs.queue.add(A)
    runs.queue.add(A)
    runs.queue.add(A)
    assert runs.started == [("a", True)]
    runs.succeed(A)
    assert runs.started == [("a", True)] * 2
    runs.succeed(A)
    assert len(runs.started) == 2


def test_requeue_runs_after_delay_without_changed_flag() -> None:
    runs = Runs()
    runs.queue.add(A)
    runs.succeed(A, requeue_after=0.05)
    runs.clock.advance(0.04)
    assert len(runs.started) == 1
    runs.clock.advance(0.02)
    assert runs.started == [("a", True), ("a", False)]


def test_event_cancels_pending_requeue() -> None:
    runs = Runs()
    runs.queue.add(A)
    runs.succeed(A, requeue_after=5)
    runs.queue.add(A)
    assert runs.started[1:] == [("a", True)]
    runs.succeed(A)
    runs.clock.advance(60)
    assert len(runs.started) == 2


def test_failures_back_off_exponentially_up_to_a_limit() -> None:
    runs = Runs()
    runs.queue.add(A)
    waits = []
    for _ in range(12):
        count, since = len(runs.started), runs.clock.time()
        runs.fail(A)
        while len(runs.started) == count:
            runs.clock.advance(0.01)
        waits.append(runs.clock.time() - since)
    assert waits[:4] == pytest.approx([0.2, 0.4, 0.8, 1.6], abs=0.02)
    assert waits[-2:] == pytest.approx([FAILURE_BACKOFF.maximum] * 2, abs=0.02)


def test_backoff_does_not_overflow() -> None:
    runs = Runs()
    runs.queue.add(A)
    for _ in range(1200):
        runs.fail(A)
        runs.clock.advance(FAILURE_BACKOFF.maximum + 1)
    assert len(runs.started) == 1201


def test_backoff_has_jitter_but_never_less_than_half() -> None:
    runs = Runs(jitter=0.0)
    runs.queue.add(A)
    runs.fail(A)
    runs.clock.advance(FAILURE_BACKOFF.minimum / 2 - 0.01)
    assert len(runs.started) == 1
    runs.clock.advance(0.02)
    assert len(runs.started) == 2


def test_retry_keeps_changed_flag() -> None:
    runs = Runs()
    runs.queue.add(A)
    runs.fail(A)
    runs.clock.advance(1)
    runs.succeed(A, requeue_after=1)
    runs.clock.advance(2)
    runs.fail(A)
    runs.clock.advance(2)
    assert [changed for _, changed in runs.started] == [True, True, False, False]


def test_event_shortens_backoff_to_one_second() -> None:
    runs = Runs()
    runs.queue.add(A)
    for _ in range(9):
        runs.fail(A)
        runs.clock.advance(FAILURE_BACKOFF.maximum + 1)
    runs.fail(A)
    count = len(runs.started)
    for _ in range(100):
        runs.queue.add(A)
    runs.clock.advance(0.9)
    assert len(runs.started) == count
    runs.clock.advance(0.2)
    assert len(runs.started) == count + 1


def test_success_resets_backoff() -> None:
    runs = Runs()
    runs.queue.add(A)
    for _ in range(8):
        runs.fail(A)
        runs.clock.advance(FAILURE_BACKOFF.maximum + 1)
    runs.succeed(A)
    runs.queue.add(A)
    count = len(runs.started)
    runs.fail(A)
    runs.clock.advance(FAILURE_BACKOFF.minimum + 0.01)
    assert len(runs.started) == count + 1


def test_slow_keys_use_at_most_half_of_workers() -> None:
    runs = Runs(workers=4)
    hanging = [Key("EtcdCluster", f"ns-{number}", f"hang-{number}") for number in range(100)]
    for key in hanging:
        runs.queue.add(key)
    hung: set[Key] = set()
    while len(hung) < 100:  # A key is known to be slow only after its first run.
        running = runs.queue.running_longer_than(-1)
        runs.clock.advance(SLOW_RUN_SECONDS + 1)
        for key in running:
            runs.fail(key)
        hung.update(running)
    for key in hanging:
        runs.queue.add(key)
    runs.clock.advance(2)
    assert len(runs.queue.running_longer_than(-1)) == 2
    assert runs.queue.depth()["EtcdCluster"] > 90
    runs.queue.add(A)
    runs.queue.add(B)
    assert [name for name, _ in runs.started[-2:]] == ["a", "b"]


def test_reconcile_with_hanging_member_counts_as_slow() -> None:
    runs = Runs(workers=3)
    for key in (A, B):
        runs.queue.add(key)
    runs.clock.advance(2 * MEMBER_REQUEST_TIMEOUT_SECONDS - 0.5)  # Each member is probed twice.
    for key in (A, B):
        runs.succeed(key, requeue_after=1)
    runs.clock.advance(1)
    assert len(runs.queue.running_longer_than(-1)) == 1


def test_closed_queue_starts_nothing() -> None:
    runs = Runs(workers=1)
    runs.queue.add(A)
    runs.queue.add(B)
    runs.queue.close()
    runs.fail(A)
    runs.queue.add(A)
    runs.clock.advance(100)
    assert runs.started == [("a", True)]


@pytest.mark.parametrize("seconds", [0, SLOW_RUN_SECONDS + 1])
def test_idle_key_is_forgotten(seconds: float) -> None:
    runs = Runs()
    runs.queue.add(A)
    runs.clock.advance(seconds)
    runs.succeed(A)
    assert not runs.queue._entries


def keys_in(namespace: str, count: int) -> list[Key]:
    return [Key("EtcdCluster", namespace, f"{namespace}-{number}") for number in range(count)]


def manual_queue(workers: int = 1) -> WorkQueue:
    """Return a queue whose runs the test starts with `start_next`."""
    return WorkQueue(lambda: None, workers=workers, clock=FakeClock())


def start_next(queue: WorkQueue) -> Key:
    run = queue.pop()
    assert run is not None
    return run.key


def cpu_shares(keys: list[Key], result: Callable[[Key], Result], cost: Callable[[Key], float]) -> dict[str, float]:
    """Run keys that always have more work, and return each namespace's fraction of the CPU time."""
    queue = manual_queue()
    for key in keys:
        queue.add(key)
    used = dict.fromkeys((key.namespace for key in keys), 0.0)
    for _ in range(3000):
        key = start_next(queue)
        used[key.namespace] += cost(key)
        queue.finish(key, result(key), cpu_seconds=cost(key))
    return {namespace: seconds / sum(used.values()) for namespace, seconds in used.items()}


def test_event_does_not_wait_for_the_backlog_of_another_namespace() -> None:
    queue = manual_queue()
    for key in keys_in("storm", 200):
        queue.add(key)
    running = start_next(queue)
    queue.add(A)
    queue.finish(running, Result())
    assert start_next(queue) == A


def test_namespaces_get_equal_cpu_time_whatever_the_number_and_cost_of_their_keys() -> None:
    shares = cpu_shares(
        [*keys_in("many", 200), *keys_in("costly", 1), *keys_in("modest", 1)],
        result=lambda key: Result(requeue_after=0),
        cost=lambda key: 0.3 if key.namespace == "costly" else 0.02,
    )
    assert shares == pytest.approx({"many": 1 / 3, "costly": 1 / 3, "modest": 1 / 3}, abs=0.03)


def test_endless_urgent_work_does_not_starve_other_priorities() -> None:
    shares = cpu_shares(
        [*keys_in("URGENT", 50), *keys_in("NORMAL", 1), *keys_in("BACKGROUND", 1)],
        result=lambda key: Result(requeue_after=0, priority=Priority[key.namespace]),
        cost=lambda key: 0.02,
    )
    assert shares == pytest.approx({"URGENT": 4 / 7, "NORMAL": 2 / 7, "BACKGROUND": 1 / 7}, abs=0.03)


def test_idle_namespace_does_not_save_up_credit() -> None:
    queue = manual_queue()
    queue.add(A)
    for _ in range(100):
        queue.finish(start_next(queue), Result(requeue_after=0), cpu_seconds=1)
    for key in keys_in("late", 10):
        queue.add(key)
    started: Counter[str] = Counter()
    for _ in range(10):
        key = start_next(queue)
        started[key.namespace] += 1
        queue.finish(key, Result(requeue_after=0), cpu_seconds=1)
    assert started["ns"] >= 4


def test_one_namespace_cannot_hold_all_workers() -> None:
    runs = Runs(workers=8)
    for key in keys_in("hanging", 20):
        runs.queue.add(key)
    assert len(runs.started) == 6
    runs.queue.add(A)
    assert runs.started[-1] == ("a", True)


def slow_queue(priorities: dict[Key, Priority]) -> WorkQueue:
    """Return a queue with 32 workers. Each key is slow, and runs with its priority after the test adds it."""
    clock = FakeClock()
    queue = WorkQueue(lambda: None, workers=32, clock=clock)
    for key, priority in priorities.items():
        queue.add(key)
        start_next(queue)
        clock.advance(SLOW_RUN_SECONDS + 1)
        queue.finish(key, Result(requeue_after=3600, priority=priority))
    return queue


@pytest.mark.parametrize(
    ("namespaces", "their_priority", "own_priority"),
    [
        (["other"], Priority.NORMAL, Priority.NORMAL),
        (["other"], Priority.URGENT, Priority.NORMAL),
        (["other"], Priority.URGENT, Priority.URGENT),
        ([A.namespace], Priority.NORMAL, Priority.URGENT),
        (["one", "two", "three", "four"], Priority.NORMAL, Priority.URGENT),
    ],
)
def test_slow_key_does_not_wait_for_a_backlog_of_slow_keys(
    namespaces: list[str], their_priority: Priority, own_priority: Priority
) -> None:
    backlog = [key for namespace in namespaces for key in keys_in(namespace, 30)]
    queue = slow_queue({**dict.fromkeys(backlog, their_priority), A: own_priority})
    for key in backlog:
        queue.add(key)
    assert list(iter(queue.pop, None))
    queue.add(A)
    assert start_next(queue) == A


def test_event_of_a_running_cluster_overtakes_its_own_namespace() -> None:
    queue = manual_queue()
    queue.add(A)
    queue.finish(start_next(queue), Result(requeue_after=60, priority=Priority.BACKGROUND, are_events_urgent=True))
    for key in keys_in("ns", 200):
        queue.add(key)
    queue.add(A)
    assert start_next(queue) == A


def test_event_moves_a_key_ahead_of_the_resync() -> None:
    queue = manual_queue()
    for key in (*keys_in("ns", 200), A):
        queue.add(key, resync=True)
    queue.add(A)
    assert start_next(queue) == A
    assert queue.depth() == {"EtcdCluster": 200}


def test_failed_run_keeps_its_priority() -> None:
    clock = FakeClock()
    queue = WorkQueue(lambda: None, workers=1, clock=clock)
    queue.add(A)
    queue.finish(start_next(queue), Result(requeue_after=0, priority=Priority.URGENT))
    queue.finish(start_next(queue), None)
    clock.advance(FAILURE_BACKOFF.minimum + 3)
    run = queue.pop()
    assert run is not None
    assert run.priority is Priority.URGENT
    assert run.waited_seconds == pytest.approx(3, abs=FAILURE_BACKOFF.minimum)


RESULTS = st.builds(
    Result,
    requeue_after=st.none() | st.floats(0, 10),
    priority=st.sampled_from(Priority),
    are_events_urgent=st.booleans(),
)


class QueueMachine(RuleBasedStateMachine):
    """Interleaves events, run completions, and clock advances in any order."""

    KEYS = tuple(Key("EtcdCluster", namespace, name) for namespace in "xy" for name in "abc")
    WORKERS = 3

    def __init__(self) -> None:
        super().__init__()
        self.clock = FakeClock()
        self.running: dict[Key, bool] = {}
        self.unseen: set[Key] = set()
        self.queue = WorkQueue(self.start_runs, workers=self.WORKERS, clock=self.clock)

    def start_runs(self) -> None:
        while run := self.queue.pop():
            self.start(run.key, run.changed)

    def start(self, key: Key, changed: bool) -> None:
        assert key not in self.running, "a key must not be reconciled concurrently"
        assert changed or key not in self.unseen, "a change must trigger a notification"
        self.running[key] = changed
        self.unseen.discard(key)

    @rule(key=st.sampled_from(KEYS), resync=st.booleans())
    def event(self, key: Key, resync: bool) -> None:
        if key not in self.running:
            self.unseen.add(key)
            self.queue.add(key, resync=resync)
        else:
            self.queue.add(key, resync=resync)
            self.unseen.add(key)

    @rule(seconds=st.floats(0, 100))
    def wait(self, seconds: float) -> None:
        self.clock.advance(seconds)

    @precondition(lambda self: self.running)
    @rule(pick=st.integers(0, 100), result=st.none() | RESULTS)
    def finish(self, pick: int, result: Result | None) -> None:
        key = sorted(self.running, key=str)[pick % len(self.running)]
        changed = self.running.pop(key)
        if result is None and changed:
            self.unseen.add(key)
        self.queue.finish(key, result)

    @invariant()
    def respects_worker_limit(self) -> None:
        assert len(self.running) <= self.WORKERS

    def teardown(self) -> None:
        """Check that once all runs succeed, every change is delivered and the queue drains."""
        for _ in range(100):
            for key in list(self.running):
                self.running.pop(key)
                self.queue.finish(key, Result())
            self.clock.advance(FAILURE_BACKOFF.maximum + 1)
            if not self.running:
                break
        assert not self.unseen
        assert not self.running
        assert not self.queue.depth()


TestQueueMachine = QueueMachine.TestCase
TestQueueMachine.settings = settings(max_examples=200, stateful_step_count=40, deadline=None)
