"""When a scheduled backup begins: missed runs, clocks that jump, operators that are away, runs that go on."""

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


def test_a_new_schedule_does_not_begin_with_a_run_of_before_it_was_made() -> None:
    assert due(seen(at=BORN + timedelta(minutes=1)), HALF_HOURS) is None


def test_a_run_begins_at_its_time_and_once() -> None:
    assert moment(due(seen(), HALF_HOURS)) == NINE
    assert due(seen(made(NINE, state="running")), HALF_HOURS) is None
    assert due(seen(status={"lastScheduleTime": "2026-11-21T09:00:00Z"}), HALF_HOURS) is None


def test_runs_of_one_minute_begin_at_a_second_of_each_schedules_own() -> None:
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
    delays = Counter(replace(just, schedule=each).delay for each in others)
    assert len(delays) == 60
    assert max(delays.values()) < 40


def test_after_days_without_an_operator_the_last_run_is_made_up_once() -> None:
    back = NOW + 3 * DAY
    assert moment(due(seen(made(), at=back), HALF_HOURS)) == NINE + 3 * DAY
    assert due(seen(made(), made(NINE + 3 * DAY), at=back), HALF_HOURS) is None


def test_a_run_that_is_too_late_is_left_out() -> None:
    found = due(seen(at=NINE + timedelta(minutes=11), startingDeadline="10m"), HALF_HOURS)
    assert found == Waits("the run of 2026-11-21 09:00 UTC was left out: spec.startingDeadline was over")
    assert moment(due(seen(at=NINE + timedelta(minutes=10), startingDeadline="10m"), HALF_HOURS)) == NINE


def test_nothing_begins_while_it_is_suspended() -> None:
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
def test_a_run_beside_one_that_goes_on(policy: str, running: dict[str, Any], expected: Run | Waits) -> None:
    assert due(seen(made(state="running", **running), concurrencyPolicy=policy), HALF_HOURS) == expected


@pytest.mark.parametrize("policy", ["Allow", "Forbid", "Replace"])
def test_a_backup_that_only_waits_makes_room_for_the_next_one_whatever_the_policy(policy: str) -> None:
    waits = made(state="running", waiting="no Secret s3", replaces=frozenset({"a-20261121-0800"}))
    assert due(seen(waits, concurrencyPolicy=policy), HALF_HOURS) == Run(moment=NINE, replaces=(waits,))


def test_a_clock_that_was_a_year_ahead_does_not_hold_the_schedule_for_a_year() -> None:
    ahead = NINE + 365 * DAY
    assert (
        moment(due(seen(made(ahead), status={"lastScheduleTime": f"{ahead:%Y-%m-%dT%H:%M:%SZ}"}), HALF_HOURS)) == NINE
    )


def test_an_operator_whose_clock_is_behind_the_schedules_birth_makes_backups_all_the_same() -> None:
    behind = NOW - DAY
    assert moment(due(seen(at=behind), HALF_HOURS)) == NINE - DAY
    first = made(NINE - DAY, created=NOW)
    assert due(seen(first, at=behind), HALF_HOURS) is None
    assert moment(due(seen(first, at=behind + timedelta(minutes=30)), HALF_HOURS)) == NINE - DAY + timedelta(minutes=30)


def test_a_backup_is_too_old_by_the_users_limit_or_after_three_runs_in_vain() -> None:
    assert too_old_at(seen(made(), maxBackupAge="2h"), HALF_HOURS) == BORN + timedelta(hours=2)
    failed = [made(BORN + number * timedelta(minutes=30), state="failed") for number in (1, 2, 3)]
    third = failed[2].created
    assert too_old_at(seen(made(), *failed, at=third), HALF_HOURS) == third


def test_a_run_that_has_not_ended_is_in_vain_only_when_the_next_one_is_due() -> None:
    failed = [made(BORN + number * timedelta(minutes=30), state="failed") for number in (1, 2)]
    third = BORN + timedelta(minutes=90)
    running = made(third, state="running")
    for backups in ((made(),), (made(), *failed), (made(), *failed, running)):
        assert too_old_at(seen(*backups, at=third), HALF_HOURS) == third + timedelta(minutes=30)


def test_a_backup_of_a_time_that_is_yet_to_come_does_not_pass_for_new_until_then() -> None:
    ahead = made(NOW + 365 * DAY)
    assert too_old_at(seen(made(), ahead), HALF_HOURS) == BORN + timedelta(hours=2)
    assert too_old_at(seen(ahead), HALF_HOURS) == BORN + timedelta(hours=2)


def test_the_next_look_is_when_something_is_due_or_too_old() -> None:
    assert next_look(seen(made(NINE)), HALF_HOURS) == pytest.approx(29 * 60 + DELAY.total_seconds(), abs=1)
    assert next_look(seen(made(), maxBackupAge="40m"), HALF_HOURS) == pytest.approx(9 * 60, abs=1)
    assert next_look(seen(made(), suspend=True, maxBackupAge="10m"), HALF_HOURS) is None


class Life:
    """A schedule through looks at whatever times, with every write lost or not, as a crash has it."""

    def __init__(self) -> None:
        self.backups: list[Made] = []
        self.told: datetime | None = None
        self.begun: list[datetime] = []

    def look(self, at: datetime, *, status_is_written: bool) -> Observation:
        told = {"lastScheduleTime": f"{self.told:%Y-%m-%dT%H:%M:%SZ}"} if self.told else None
        found = seen(*self.backups, at=at, status=told)
        if (run := due(found, HALF_HOURS)) and isinstance(run, Run):
            self.begun.append(run.moment)
            self.backups.append(made(run.moment, created=at))
            if status_is_written:
                self.told = run.moment
        return found


steps = st.lists(st.tuples(st.integers(1, 3 * 86400), st.booleans()), min_size=1, max_size=30)


@given(steps)
def test_whenever_it_is_looked_at_no_run_is_made_twice_and_the_last_one_never_missed(
    looks: list[tuple[int, bool]],
) -> None:
    life, at = Life(), BORN
    for seconds, written in looks:
        at += timedelta(seconds=seconds)
        life.look(at, status_is_written=written)
        last = HALF_HOURS.last(BORN, at - DELAY)
        assert last is None or life.begun[-1] == last
    assert len(set(life.begun)) == len(life.begun)
    assert life.begun == sorted(life.begun)


@given(st.lists(st.integers(-3 * 86400, 3 * 86400), max_size=20))
def test_however_a_clock_jumps_the_run_of_now_is_made(jumps: list[int]) -> None:
    life, at = Life(), BORN + DAY
    for seconds in jumps:
        at = max(BORN, at + timedelta(seconds=seconds))
        life.look(at, status_is_written=True)
    at += timedelta(minutes=31)
    life.look(at, status_is_written=True)
    # Where the clock was right before it jumped, the run after that one may have been made already, within its delay.
    last = HALF_HOURS.last(BORN, at - DELAY)
    assert last is not None
    assert any(last <= each.scheduled <= at for each in life.backups)
