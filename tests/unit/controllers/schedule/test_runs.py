"""Tests for when scheduled backups start, including missed runs, clock jumps, and concurrency policies."""

from collections import Counter
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.controllers.schedule.plan.runs import (
    Run,
    find_due_run,
    next_run_time,
    requeue_delay,
    run_not_started,
    too_old_at,
)
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.core.problem import Problem
from etcd_operator.core.timetable import Timetable
from support.schedules import NOW, SCHEDULE_CREATED_AT, make_backup, schedule_observation

HALF_HOURS = Timetable("*/30 * * * *", "UTC")
NINE = NOW.replace(minute=0)
DAY = timedelta(days=1)
DELAY = schedule_observation().jitter


def scheduled_time(found: Run | Problem | None) -> datetime | None:
    return found.scheduled_at if isinstance(found, Run) else None


def test_new_schedule_skips_runs_before_its_creation() -> None:
    assert find_due_run(schedule_observation(at=SCHEDULE_CREATED_AT + timedelta(minutes=1)), HALF_HOURS) is None


def test_run_starts_once_at_scheduled_time() -> None:
    assert scheduled_time(find_due_run(schedule_observation(), HALF_HOURS)) == NINE
    assert find_due_run(schedule_observation(make_backup(NINE, state="running")), HALF_HOURS) is None
    assert find_due_run(schedule_observation(status={"lastScheduleTime": "2026-11-21T09:00:00Z"}), HALF_HOURS) is None


def test_schedules_are_spread_across_the_minute() -> None:
    assert timedelta() < DELAY < timedelta(minutes=1)
    just = schedule_observation(at=NINE + DELAY - timedelta(seconds=1), startingDeadline="1m")
    assert find_due_run(just, HALF_HOURS) is None
    assert next_run_time(just, HALF_HOURS) == NINE
    assert requeue_delay(just, HALF_HOURS) == pytest.approx(1, abs=0.1)
    assert scheduled_time(find_due_run(replace(just, at=NINE + DELAY + timedelta(minutes=1)), HALF_HOURS)) == NINE
    metadata = just.schedule.metadata
    others = [
        just.schedule.model_copy(update={"metadata": metadata.model_copy(update={"uid": f"{n}"})}) for n in range(1000)
    ]
    delays = Counter(replace(just, schedule=item).jitter for item in others)
    assert len(delays) == 60
    assert max(delays.values()) < 40


def test_only_latest_missed_run_is_started() -> None:
    back = NOW + 3 * DAY
    assert scheduled_time(find_due_run(schedule_observation(make_backup(), at=back), HALF_HOURS)) == NINE + 3 * DAY
    assert find_due_run(schedule_observation(make_backup(), make_backup(NINE + 3 * DAY), at=back), HALF_HOURS) is None


def test_run_past_starting_deadline_is_skipped() -> None:
    found = find_due_run(schedule_observation(at=NINE + timedelta(minutes=11), startingDeadline="10m"), HALF_HOURS)
    assert found == run_not_started("The run at 2026-11-21 09:00 UTC missed spec.startingDeadline.")
    assert (
        scheduled_time(
            find_due_run(schedule_observation(at=NINE + timedelta(minutes=10), startingDeadline="10m"), HALF_HOURS)
        )
        == NINE
    )


def test_suspended_schedule_starts_no_run() -> None:
    assert find_due_run(schedule_observation(suspend=True), HALF_HOURS) is None


@pytest.mark.parametrize(
    ("policy", "running", "expected"),
    [
        ("Allow", {}, Run(scheduled_at=NINE)),
        ("Forbid", {}, run_not_started("The next backup is waiting for a-20261121-0830.")),
        ("Replace", {}, Run(scheduled_at=NINE, replaces=(make_backup(state="running"),))),
        (
            "Replace",
            {"replaces": frozenset({"a-20261121-0800"})},
            run_not_started(
                "The next backup is waiting for a-20261121-0830 to finish. So that slow backups can complete, "
                "spec.concurrencyPolicy Replace does not cancel a backup that itself replaced an earlier one."
            ),
        ),
    ],
)
def test_concurrency_policy_applies_to_running_backup(
    policy: str, running: dict[str, Any], expected: Run | Problem
) -> None:
    assert (
        find_due_run(
            schedule_observation(make_backup(state="running", **running), concurrencyPolicy=policy), HALF_HOURS
        )
        == expected
    )


@pytest.mark.parametrize("state", ["stalled", "retrying"])
def test_stuck_backup_is_replaced_or_named(state: str) -> None:
    fields: dict[str, Any] = {state: True, "replaces": frozenset({"a-20261121-0800"}), "message": "The cause."}
    stuck = make_backup(state="running", **fields)
    replacing = find_due_run(schedule_observation(stuck, concurrencyPolicy="Replace"), HALF_HOURS)
    assert replacing == Run(scheduled_at=NINE, replaces=(stuck,))
    waiting = find_due_run(schedule_observation(stuck), HALF_HOURS)
    assert waiting == run_not_started("The next backup is waiting for a-20261121-0830. The cause.")


@pytest.mark.parametrize("policy", ["Allow", "Forbid", "Replace"])
def test_waiting_backup_is_replaced_under_every_policy(policy: str) -> None:
    waiting = make_backup(state="running", pending=True, replaces=frozenset({"a-20261121-0800"}))
    assert find_due_run(schedule_observation(waiting, concurrencyPolicy=policy), HALF_HOURS) == Run(
        scheduled_at=NINE, replaces=(waiting,)
    )


def test_future_last_schedule_time_does_not_block_runs() -> None:
    ahead = NINE + 365 * DAY
    assert (
        scheduled_time(
            find_due_run(
                schedule_observation(make_backup(ahead), status={"lastScheduleTime": f"{ahead:%Y-%m-%dT%H:%M:%SZ}"}),
                HALF_HOURS,
            )
        )
        == NINE
    )


def test_runs_start_when_clock_is_before_schedule_creation() -> None:
    behind = NOW - DAY
    assert scheduled_time(find_due_run(schedule_observation(at=behind), HALF_HOURS)) == NINE - DAY
    first = make_backup(NINE - DAY, created_at=NOW)
    assert find_due_run(schedule_observation(first, at=behind), HALF_HOURS) is None
    assert scheduled_time(
        find_due_run(schedule_observation(first, at=behind + timedelta(minutes=30)), HALF_HOURS)
    ) == NINE - DAY + timedelta(minutes=30)


def test_backup_is_too_old_after_max_age_or_three_failures() -> None:
    assert too_old_at(
        schedule_observation(make_backup(), maxBackupAge="2h"), HALF_HOURS
    ) == SCHEDULE_CREATED_AT + timedelta(hours=2)
    failed = [make_backup(SCHEDULE_CREATED_AT + number * timedelta(minutes=30), state="failed") for number in (1, 2, 3)]
    third = failed[2].created_at
    assert too_old_at(schedule_observation(make_backup(), *failed, at=third), HALF_HOURS) == third


def test_unfinished_run_counts_as_failed_when_next_is_due() -> None:
    failed = [make_backup(SCHEDULE_CREATED_AT + number * timedelta(minutes=30), state="failed") for number in (1, 2)]
    third = SCHEDULE_CREATED_AT + timedelta(minutes=90)
    running = make_backup(third, state="running")
    for backups in ((make_backup(),), (make_backup(), *failed), (make_backup(), *failed, running)):
        assert too_old_at(schedule_observation(*backups, at=third), HALF_HOURS) == third + timedelta(minutes=30)


def test_future_dated_backup_does_not_count_as_recent() -> None:
    ahead = make_backup(NOW + 365 * DAY)
    assert too_old_at(schedule_observation(make_backup(), ahead), HALF_HOURS) == SCHEDULE_CREATED_AT + timedelta(
        hours=2
    )
    assert too_old_at(schedule_observation(ahead), HALF_HOURS) == SCHEDULE_CREATED_AT + timedelta(hours=2)


def test_requeue_is_at_next_run_or_age_limit() -> None:
    assert requeue_delay(schedule_observation(make_backup(NINE)), HALF_HOURS) == pytest.approx(
        29 * 60 + DELAY.total_seconds(), abs=1
    )
    assert requeue_delay(schedule_observation(make_backup(), maxBackupAge="40m"), HALF_HOURS) == pytest.approx(
        9 * 60, abs=1
    )
    assert requeue_delay(schedule_observation(make_backup(), suspend=True, maxBackupAge="10m"), HALF_HOURS) is None


class ScheduleSimulation:
    """Reconciles a schedule at arbitrary times. A status write can be lost, as in a crash."""

    def __init__(self) -> None:
        self.backups: list[BackupRecord] = []
        self.last_schedule_time: datetime | None = None
        self.started_runs: list[datetime] = []

    def reconcile(self, at: datetime, *, status_is_written: bool) -> Observation:
        status = (
            {"lastScheduleTime": f"{self.last_schedule_time:%Y-%m-%dT%H:%M:%SZ}"} if self.last_schedule_time else None
        )
        found = schedule_observation(*self.backups, at=at, status=status)
        if (run := find_due_run(found, HALF_HOURS)) and isinstance(run, Run):
            self.started_runs.append(run.scheduled_at)
            self.backups.append(make_backup(run.scheduled_at, created_at=at))
            if status_is_written:
                self.last_schedule_time = run.scheduled_at
        return found


steps = st.lists(st.tuples(st.integers(1, 3 * 86400), st.booleans()), min_size=1, max_size=30)


@pytest.mark.merge
@given(steps)
def test_no_run_is_duplicated_and_latest_is_never_missed(
    reconciles: list[tuple[int, bool]],
) -> None:
    simulation, at = ScheduleSimulation(), SCHEDULE_CREATED_AT
    for seconds, written in reconciles:
        at += timedelta(seconds=seconds)
        simulation.reconcile(at, status_is_written=written)
        last = HALF_HOURS.last(SCHEDULE_CREATED_AT, at - DELAY)
        assert last is None or simulation.started_runs[-1] == last
    assert len(set(simulation.started_runs)) == len(simulation.started_runs)
    assert simulation.started_runs == sorted(simulation.started_runs)


@pytest.mark.merge
@given(st.lists(st.integers(-3 * 86400, 3 * 86400), max_size=20))
def test_current_run_starts_after_any_clock_jump(jumps: list[int]) -> None:
    simulation, at = ScheduleSimulation(), SCHEDULE_CREATED_AT + DAY
    for seconds in jumps:
        at = max(SCHEDULE_CREATED_AT, at + timedelta(seconds=seconds))
        simulation.reconcile(at, status_is_written=True)
    at += timedelta(minutes=31)
    simulation.reconcile(at, status_is_written=True)
    # Before a clock jump, the following run may already have started within its delay.
    last = HALF_HOURS.last(SCHEDULE_CREATED_AT, at - DELAY)
    assert last is not None
    assert any(last <= item.scheduled_at <= at for item in simulation.backups)
