"""Tests for when scheduled backups start, including missed runs, clock jumps, and concurrency policies."""

from collections import Counter
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.controllers.schedule.plan.runs import Run, Waits, coming, due, next_look, too_old_at
from etcd_operator.controllers.schedule.state.observation import Made, Observation
from etcd_operator.controllers.schedule.state.timetable import Timetable
from support.schedules import BORN, NOW, made, seen

HALF_HOURS = Timetable("*/30 * * * *", "UTC")
NINE = NOW.replace(minute=0)
DAY = timedelta(days=1)
DELAY = seen().delay


def moment(found: Run | Waits | None) -> datetime | None:
    return found.moment if isinstance(found, Run) else None


def test_new_schedule_skips_runs_before_its_creation() -> None:
    assert due(seen(at=BORN + timedelta(minutes=1)), HALF_HOURS) is None


def test_run_starts_once_at_scheduled_time() -> None:
    assert moment(due(seen(), HALF_HOURS)) == NINE
    assert due(seen(made(NINE, state="running")), HALF_HOURS) is None
    assert due(seen(status={"lastScheduleTime": "2026-11-21T09:00:00Z"}), HALF_HOURS) is None


def test_schedules_are_spread_across_the_minute() -> None:
    assert timedelta() < DELAY < timedelta(minutes=1)
    just = seen(at=NINE + DELAY - timedelta(seconds=1), startingDeadline="1m")
    assert due(just, HALF_HOURS) is None
    assert coming(just, HALF_HOURS) == NINE
    assert next_look(just, HALF_HOURS) == pytest.approx(1, abs=0.1)
    assert moment(due(replace(just, at=NINE + DELAY + timedelta(minutes=1)), HALF_HOURS)) == NINE
    metadata = just.schedule.metadata
    others = [
        just.schedule.model_copy(update={"metadata": metadata.model_copy(update={"uid": f"{n}"})}) for n in range(1000)
    ]
    delays = Counter(replace(just, schedule=item).delay for item in others)
    assert len(delays) == 60
    assert max(delays.values()) < 40


def test_only_latest_missed_run_is_started() -> None:
    back = NOW + 3 * DAY
    assert moment(due(seen(made(), at=back), HALF_HOURS)) == NINE + 3 * DAY
    assert due(seen(made(), made(NINE + 3 * DAY), at=back), HALF_HOURS) is None


def test_run_past_starting_deadline_is_skipped() -> None:
    found = due(seen(at=NINE + timedelta(minutes=11), startingDeadline="10m"), HALF_HOURS)
    assert found == Waits("the run of 2026-11-21 09:00 UTC was left out: spec.startingDeadline was over")
    assert moment(due(seen(at=NINE + timedelta(minutes=10), startingDeadline="10m"), HALF_HOURS)) == NINE


def test_suspended_schedule_starts_no_run() -> None:
    assert due(seen(suspend=True), HALF_HOURS) is None


@pytest.mark.parametrize(
    ("policy", "running", "expected"),
    [
        ("Allow", {}, Run(moment=NINE)),
        ("Forbid", {}, Waits("the next backup waits for a-20261121-0830")),
        ("Replace", {}, Run(moment=NINE, replaces=(made(state="running"),))),
        (
            "Replace",
            {"replaces": frozenset({"a-20261121-0800"})},
            Waits("the next backup waits for a-20261121-0830, which took the place of one that had not ended either"),
        ),
    ],
)
def test_concurrency_policy_applies_to_running_backup(
    policy: str, running: dict[str, Any], expected: Run | Waits
) -> None:
    assert due(seen(made(state="running", **running), concurrencyPolicy=policy), HALF_HOURS) == expected


@pytest.mark.parametrize("policy", ["Allow", "Forbid", "Replace"])
def test_waiting_backup_is_replaced_under_every_policy(policy: str) -> None:
    waits = made(state="running", waiting="no Secret s3", replaces=frozenset({"a-20261121-0800"}))
    assert due(seen(waits, concurrencyPolicy=policy), HALF_HOURS) == Run(moment=NINE, replaces=(waits,))


def test_future_last_schedule_time_does_not_block_runs() -> None:
    ahead = NINE + 365 * DAY
    assert (
        moment(due(seen(made(ahead), status={"lastScheduleTime": f"{ahead:%Y-%m-%dT%H:%M:%SZ}"}), HALF_HOURS)) == NINE
    )


def test_runs_start_when_clock_is_before_schedule_creation() -> None:
    behind = NOW - DAY
    assert moment(due(seen(at=behind), HALF_HOURS)) == NINE - DAY
    first = made(NINE - DAY, created=NOW)
    assert due(seen(first, at=behind), HALF_HOURS) is None
    assert moment(due(seen(first, at=behind + timedelta(minutes=30)), HALF_HOURS)) == NINE - DAY + timedelta(minutes=30)


def test_backup_is_too_old_after_max_age_or_three_failures() -> None:
    assert too_old_at(seen(made(), maxBackupAge="2h"), HALF_HOURS) == BORN + timedelta(hours=2)
    failed = [made(BORN + number * timedelta(minutes=30), state="failed") for number in (1, 2, 3)]
    third = failed[2].created
    assert too_old_at(seen(made(), *failed, at=third), HALF_HOURS) == third


def test_unfinished_run_counts_as_failed_when_next_is_due() -> None:
    failed = [made(BORN + number * timedelta(minutes=30), state="failed") for number in (1, 2)]
    third = BORN + timedelta(minutes=90)
    running = made(third, state="running")
    for backups in ((made(),), (made(), *failed), (made(), *failed, running)):
        assert too_old_at(seen(*backups, at=third), HALF_HOURS) == third + timedelta(minutes=30)


def test_future_dated_backup_does_not_count_as_recent() -> None:
    ahead = made(NOW + 365 * DAY)
    assert too_old_at(seen(made(), ahead), HALF_HOURS) == BORN + timedelta(hours=2)
    assert too_old_at(seen(ahead), HALF_HOURS) == BORN + timedelta(hours=2)


def test_requeue_is_at_next_run_or_age_limit() -> None:
    assert next_look(seen(made(NINE)), HALF_HOURS) == pytest.approx(29 * 60 + DELAY.total_seconds(), abs=1)
    assert next_look(seen(made(), maxBackupAge="40m"), HALF_HOURS) == pytest.approx(9 * 60, abs=1)
    assert next_look(seen(made(), suspend=True, maxBackupAge="10m"), HALF_HOURS) is None


class Life:
    """Reconciles a schedule at arbitrary times. A status write can be lost, as in a crash."""

    def __init__(self) -> None:
        self.backups: list[Made] = []
        self.told: datetime | None = None
        self.begun: list[datetime] = []

    def look(self, at: datetime, *, status_is_written: bool) -> Observation:
        status = {"lastScheduleTime": f"{self.told:%Y-%m-%dT%H:%M:%SZ}"} if self.told else None
        found = seen(*self.backups, at=at, status=status)
        if (run := due(found, HALF_HOURS)) and isinstance(run, Run):
            self.begun.append(run.moment)
            self.backups.append(made(run.moment, created=at))
            if status_is_written:
                self.told = run.moment
        return found


steps = st.lists(st.tuples(st.integers(1, 3 * 86400), st.booleans()), min_size=1, max_size=30)


@given(steps)
def test_no_run_is_duplicated_and_latest_is_never_missed(
    looks: list[tuple[int, bool]],
) -> None:
    simulation, at = Life(), BORN
    for seconds, written in looks:
        at += timedelta(seconds=seconds)
        simulation.look(at, status_is_written=written)
        last = HALF_HOURS.last(BORN, at - DELAY)
        assert last is None or simulation.begun[-1] == last
    assert len(set(simulation.begun)) == len(simulation.begun)
    assert simulation.begun == sorted(simulation.begun)


@given(st.lists(st.integers(-3 * 86400, 3 * 86400), max_size=20))
def test_current_run_starts_after_any_clock_jump(jumps: list[int]) -> None:
    simulation, at = Life(), BORN + DAY
    for seconds in jumps:
        at = max(BORN, at + timedelta(seconds=seconds))
        simulation.look(at, status_is_written=True)
    at += timedelta(minutes=31)
    simulation.look(at, status_is_written=True)
    # Before a clock jump, the following run may already have started within its delay.
    last = HALF_HOURS.last(BORN, at - DELAY)
    assert last is not None
    assert any(last <= item.scheduled <= at for item in simulation.backups)
