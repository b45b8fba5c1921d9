"""Retention in tiers, and the window of continuous backup."""

import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from itertools import pairwise
from typing import Any

import pytest

from etcd_operator.core.store.retention import AgingBackup, Limits, backups_before_window, expired_backups
from etcd_operator.core.store.succession import Contents, Succession
from etcd_operator.core.timetable import Timetable

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
DAILY = Timetable("@daily", "UTC")


def backup(time: datetime | str, **fields: Any) -> AgingBackup:
    time = datetime.fromisoformat(time).replace(tzinfo=UTC) if isinstance(time, str) else time
    good = AgingBackup(name=f"{time:%m-%d %H:%M}", scheduled_at=time, created_at=time, good=True)
    return replace(good, revision=int(time.timestamp()), **fields)


def january(last_day: int) -> list[AgingBackup]:
    return [backup(f"2026-01-{day:02}") for day in range(1, last_day + 1)]


def kept(backups: Sequence[AgingBackup], limits: Limits, timetable: Timetable = DAILY, **succession: Any) -> list[str]:
    expired = expired_backups(backups, limits, timetable, Succession(**succession))
    return [item.name for item in backups if item not in expired]


def days(names: Sequence[str]) -> list[int]:
    return [int(name[3:5]) for name in names]


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        (Limits(tiers={"daily": 3}), [18, 19, 20]),
        (Limits(tiers={"weekly": 3}), [11, 18, 20]),  # January 11 is a Sunday.
        (Limits(tiers={"daily": 3, "weekly": 3}), [11, 18, 19, 20]),
        (Limits(tiers={"monthly": 1}), [20]),
        (Limits(tiers={"monthly": 2}), [1, 20]),
        (Limits(tiers={"weekly": 3}, max_age_seconds=4 * 86400), [11, 16, 17, 18, 19, 20]),
        (Limits(tiers={"weekly": 3}, is_continuous=True), [11, *range(12, 21)]),
        (Limits(tiers={"weekly": 3}, is_continuous=True, window_seconds=2 * 86400), [11, 17, 18, 19, 20]),
        (Limits(keep_last=1, is_continuous=False, window_seconds=2 * 86400), [20]),
        (Limits(is_continuous=True, window_seconds=60), list(range(1, 21))),
    ],
)
def test_backup_stays_if_any_rule_keeps_it(limits: Limits, expected: list[int]) -> None:
    assert days(kept(january(20), limits)) == expected


@pytest.mark.parametrize("rule", [{"keep_last": 3}, {"keep_last": 15}, {"max_age_seconds": 3600}], ids=str)
def test_added_rule_deletes_no_more_backups_or_segments(rule: dict[str, Any]) -> None:
    backups, before = january(20), Limits(tiers={"weekly": 3}, is_continuous=True)
    for find in (expired_backups, backups_before_window):
        deleted = find(backups, replace(before, **rule), DAILY, Succession())
        assert set(deleted) <= set(find(backups, before, DAILY, Succession()))


def test_week_spans_the_new_year() -> None:
    backups = [backup(day) for day in ("2025-12-27", "2025-12-28", "2025-12-31", "2026-01-01")]
    assert kept(backups, Limits(tiers={"weekly": 2})) == ["12-28 00:00", "01-01 00:00"]


def test_days_are_those_of_the_time_zone() -> None:
    backups = [backup(f"2026-01-01T{hour}:00") for hour in (13, 14, 15, 16)]
    tokyo = Timetable("@hourly", "Asia/Tokyo")
    assert kept(backups, Limits(tiers={"daily": 2}), tokyo) == ["01-01 14:00", "01-01 16:00"]


def run_until(end: str, stored: Sequence[AgingBackup], limits: Limits, timetable: Timetable) -> tuple[AgingBackup, ...]:
    """Take the backups that follow the stored ones, and apply retention before the first and after each."""
    while True:
        expired = expired_backups(stored, limits, timetable, Succession())
        stored = tuple(item for item in stored if item not in expired)
        time = timetable.next(stored[-1].scheduled_at)
        if time is None or time > datetime.fromisoformat(end).replace(tzinfo=UTC):
            return stored
        stored = (*stored, backup(time, name=time.isoformat()))


@pytest.mark.parametrize("tier", ["daily", "weekly", "monthly", "yearly"])
@pytest.mark.parametrize(
    "timetables",
    [
        [("0 23 * * *", "UTC"), ("0 23 * * *", "Europe/Berlin")],
        [("0 23 * * *", "Europe/Berlin"), ("0 23 * * *", "UTC")],
        [("0 23 * * *", "America/Los_Angeles"), ("0 23 * * *", "UTC")],
        [("0 23 * * *", "Etc/GMT+12"), ("0 23 * * *", "Pacific/Kiritimati")],
        [("0 23 * * *", "UTC"), ("0 23 * * *", "Europe/Berlin"), ("0 23 * * *", "Asia/Tokyo")],
        [("0 23 * * *", "UTC"), ("0 23 * * *", "Europe/Berlin"), ("0 23 * * *", "UTC")],
        [("0 23 * * *", "UTC"), ("@daily", "Europe/Berlin")],
        [("0 23 * * *", "UTC"), ("@monthly", "Europe/Berlin")],
        [("0 23 * * *", "UTC"), ("@yearly", "Europe/Berlin")],
        [("0 23 * * *", "UTC"), ("0 3 * * *", "UTC")],
        [("0 5,11,17,23 * * *", "UTC"), ("0 5,11,17,23 * * *", "Etc/GMT-6")],
    ],
    ids=lambda timetables: " to ".join(map(" ".join, timetables)),
)
def test_edited_schedule_keeps_the_last_backup_of_each_past_period(
    tier: str, timetables: list[tuple[str, str]]
) -> None:
    first, *edits = (Timetable(*arguments) for arguments in timetables)
    limits = Limits(tiers={tier: 9})
    start = [backup(time) for time in ("2024-06-01T12:00", "2025-06-02T12:00", "2025-12-27T12:00")]
    stored = run_until("2026-01-14T12:00", start, limits, first)
    period_ends = set(stored[-4:-1])
    for day, timetable in enumerate(edits, start=16):
        stored = run_until(f"2026-01-{day}T12:00", stored, limits, timetable)
        assert period_ends <= set(stored)


@pytest.mark.parametrize("day", range(1, 6))
def test_year_end_stays_if_the_time_zone_changes_while_the_daily_tier_keeps_it(day: int) -> None:
    limits = Limits(tiers={"daily": 3, "yearly": 5})
    stored = run_until(f"2026-01-0{day}T12:00", [backup("2025-12-20T23:00")], limits, Timetable("0 23 * * *", "UTC"))
    stored = run_until("2026-01-20", stored, limits, Timetable("0 23 * * *", "Europe/Berlin"))
    assert "2025-12-31T23:00:00+00:00" in {item.name for item in stored}


def test_year_end_stays_if_a_weekly_backup_looks_like_the_last_run_of_an_edited_schedule() -> None:
    stored = [backup(f"{day}T23:00") for day in ("2024-12-31", "2025-12-28", "2025-12-31", "2026-01-04")]
    sundays = Timetable("0 23 * * 0", "Europe/Berlin")
    assert stored[2] in run_until("2026-03-01", stored, Limits(tiers={"weekly": 3, "yearly": 5}), sundays)


@pytest.mark.parametrize("cron", ["@daily", "0 0 * * 1-5", "@weekly", "@monthly", "0 */8 * * *"])
@pytest.mark.parametrize("tier", ["daily", "weekly", "monthly"])
def test_unchanged_schedule_keeps_one_backup_of_each_period(cron: str, tier: str) -> None:
    stored = run_until("2026-04-20", [backup("2026-01-01")], Limits(tiers={tier: 3}), Timetable(cron, "Europe/Berlin"))
    assert len(stored) == 3


def test_end_of_a_period_in_the_former_time_zone_expires_with_that_period() -> None:
    limits, berlin = Limits(tiers={"monthly": 3}), Timetable("0 23 * * *", "Europe/Berlin")
    stored = [backup(f"2026-{day}T23:00") for day in ("01-31", "02-28", "03-09")]
    stored = list(run_until("2026-04-30T22:00", stored, limits, berlin))
    assert "02-28 23:00" in {item.name for item in stored}
    stored = list(run_until("2026-05-02", stored, limits, berlin))
    assert [f"{item.scheduled_at:%m-%d}" for item in stored] == ["03-31", "04-30", "05-01"]


@pytest.mark.parametrize("fields", [{"good": False}, {"confirmed": False}, {"is_extra": True}, {}], ids=str)
def test_doubtful_or_extra_backup_does_not_take_the_place_of_an_earlier_one(fields: dict[str, Any]) -> None:
    backups = [backup("2026-01-01"), backup("2026-01-01T12:00", **fields), backup("2026-01-02")]
    deficient = frozenset() if fields else frozenset({backups[1].name})
    assert kept(backups, Limits(tiers={"daily": 2}), deficient=deficient) == ["01-01 00:00", "01-02 00:00"]


def test_backups_that_could_not_be_compared_still_fill_their_periods() -> None:
    """Those of an early build have no key ages."""
    backups = january(5)
    unchecked = frozenset(item.name for item in backups[1:4])
    assert days(kept(backups, Limits(tiers={"daily": 2}), deficient=unchecked)) == [1, 2, 3, 4, 5]


def test_last_backup_before_an_upgrade_stays_as_long_as_its_period() -> None:
    before = [
        backup("2026-01-01", etcd_version="3.6.18"),
        backup("2026-01-01T09:00", etcd_version="3.6.18", is_extra=True),
    ]
    after = [backup(time, etcd_version="3.7.5") for time in ("2026-01-01T12:00", "2026-01-02", "2026-01-03")]
    assert before[1].name in kept([*before, *after], Limits(tiers={"daily": 3}))
    assert before[1].name not in kept([*before, *after], Limits(tiers={"daily": 2}))


def test_nothing_expires_while_a_backup_is_held() -> None:
    limits, held = Limits(tiers={"daily": 1}, window_seconds=60), Succession(held=(Contents(name="01-01 00:00"),))
    assert expired_backups(january(9), limits, DAILY, held) == ()
    assert backups_before_window(january(9), limits, DAILY, held) == ()


@pytest.mark.parametrize(
    ("limits", "last_released_day"),
    [
        (Limits(keep_last=3, is_continuous=True), 0),
        (Limits(max_age_seconds=3 * 86400, is_continuous=True), 0),
        (Limits(keep_last=3, tiers={"monthly": 9}), 11),
        (Limits(max_age_seconds=86400, tiers={"monthly": 9}), 11),
        (Limits(keep_last=15, tiers={"monthly": 9}), 4),
        (Limits(max_age_seconds=14 * 86400, tiers={"monthly": 9}), 4),
        (Limits(tiers={"monthly": 9}), 11),
        (Limits(max_age_seconds=14 * 86400, window_seconds=2 * 86400), 16),
    ],
)
def test_segments_follow_the_window_or_else_count_and_age(limits: Limits, last_released_day: int) -> None:
    released = backups_before_window(january(20), limits, DAILY, Succession())
    assert days([item.name for item in released]) == list(range(1, last_released_day + 1))


def test_reference_keeps_no_segments_from_before_the_window() -> None:
    backups, limits = january(9), Limits(window_seconds=2 * 86400)
    succession = Succession(references=frozenset({backups[1].name, backups[7].name}))
    assert list(backups_before_window(backups, limits, DAILY, succession)) == backups[:5]


# --- Months of runs, compared with an oracle

#: By tier, the first day or the hour of the period that has a local time.
PERIODS: dict[str, Callable[[datetime], object]] = {
    "hourly": lambda time: (time.date(), time.hour),
    "daily": lambda time: time.date(),
    "weekly": lambda time: time.date() - time.weekday() * DAY,
    "monthly": lambda time: date(time.year, time.month, 1),
    "yearly": lambda time: time.year,
}
#: Each cron expression has its shortest interval, and how long to simulate it.
SCHEDULES = [("@hourly", HOUR, 45 * DAY), ("30 */6 * * *", 5 * HOUR, 150 * DAY), ("30 2 * * *", 23 * HOUR, 500 * DAY)]
ZONES = ["UTC", "Europe/Berlin", "America/Los_Angeles", "Australia/Lord_Howe", "Asia/Kathmandu"]


def counts(item: AgingBackup) -> bool:
    return item.good and item.confirmed and not item.is_extra


def kept_by_counts(history: list[AgingBackup], limits: Limits, timetable: Timetable) -> set[str]:
    """The oracle. It sees the deleted backups too, so it also finds a deletion that was premature."""
    counted, usable = list(filter(counts, history)), [item for item in history if item.good]
    last = limits.keep_last or 1
    wanted = history[history.index(counted[-last]) :] if len(counted) >= last else list(history)
    wanted += {item.timeline_id: item for item in usable}.values()
    wanted += {item.timeline_id: item for item in usable if item.confirmed}.values()
    for tier, count in limits.tiers.items():
        period = {item.name: PERIODS[tier](item.scheduled_at.astimezone(timetable.zone)) for item in usable}
        last_counted = {period[item.name]: item for item in counted}
        chosen = {period[item.name]: item for item in usable} | last_counted
        if len(last_counted) < count:
            wanted += [*chosen.values(), *usable[:1]]
        else:
            first = list(last_counted.values())[-count]
            wanted += (item for item in chosen.values() if item.created_at >= first.created_at)
    return {item.name for item in wanted}


def substitutes(history: list[AgingBackup], limits: Limits, timetable: Timetable) -> Iterator[str]:
    """Yield the first backup after each kept period whose last run has no backup, or if none counts in its own."""
    counted, usable = list(filter(counts, history)), [item for item in history if item.good]
    for tier, count in limits.tiers.items():

        def period(time: datetime | None, tier: str = tier) -> object:
            return time and PERIODS[tier](time.astimezone(timetable.zone))

        periods = dict.fromkeys(period(item.scheduled_at) for item in counted)
        candidates = [item for item in usable if counts(item) or period(item.scheduled_at) not in periods]
        expired = set(list(periods)[:-count])
        for last, first in pairwise(candidates):
            own = period(first.scheduled_at)
            if period(last.scheduled_at) == own or period(last.scheduled_at) in expired:
                continue
            if not counts(first) or period(timetable.next(last.scheduled_at)) != own:
                yield first.name


def random_limits(rng: random.Random) -> Limits:
    tiers = {tier: rng.randint(1, 9) for tier in rng.sample(sorted(PERIODS), rng.randint(1, 4))}
    return Limits(
        keep_last=rng.choice([None, None, 1, 5]),
        max_age_seconds=rng.choice([None, None, 2 * 86400]),
        tiers=tiers,
        is_continuous=rng.random() < 0.4,
        window_seconds=rng.choice([None, 86400, 3 * 86400]),
    )


def window_of(limits: Limits) -> timedelta:
    return timedelta(seconds=limits.window_seconds or max(limits.max_age_seconds or 0, 7 * 86400))


def check_backups(
    stored: list[AgingBackup], history: list[AgingBackup], limits: Limits, timetable: Timetable, interval: timedelta
) -> None:
    names, wanted = {item.name for item in stored}, kept_by_counts(history, limits, timetable)
    assert wanted <= names
    period = max(timedelta(seconds=limits.max_age_seconds or 0), window_of(limits) * limits.is_continuous)
    newest = next((item for item in reversed(history) if item.good and item.confirmed), history[0])
    if period:
        assert {item.name for item in history if newest.created_at - item.created_at <= period} <= names
    # An outage lengthens a period, but each successful run moves it forward by at least one interval.
    limit = max(period / interval, limits.keep_last or 0) + 3 if period else 0
    old = (item for index, item in enumerate(stored) if sum(map(counts, stored[index + 1 :])) >= limit)
    surplus = {item.name for item in old} - wanted
    if surplus:
        surplus -= set(substitutes(history, limits, timetable))
    # The last backup of a timeline does not count as the base before the window, so an earlier one can stay.
    has_ended_timeline = stored[0].timeline_id != stored[-1].timeline_id
    assert len(surplus) <= (1 if limits.is_continuous and has_ended_timeline else 0)


def check_window(stored: list[AgingBackup], history: list[AgingBackup], limits: Limits, timetable: Timetable) -> None:
    """The last base before the start of the window keeps its segments, and so do all later bases."""
    usable = [item for item in history if item.good]
    if not (limits.is_continuous and window_of(limits) and any(item.confirmed for item in usable)):
        return
    start = max(item.created_at for item in usable if item.confirmed) - window_of(limits)
    first = max((item.created_at for item in usable if item.created_at < start), default=start)
    released = backups_before_window(stored, limits, timetable, Succession())
    assert {item for item in usable if item.created_at >= first} <= set(stored) - set(released)


@pytest.mark.merge
@pytest.mark.parametrize("seed", range(12))
def test_months_of_runs_keep_what_the_oracle_keeps(seed: int) -> None:
    rng = random.Random(seed)
    cron, interval, length = SCHEDULES[seed % len(SCHEDULES)]
    timetable, limits = Timetable(cron, rng.choice(ZONES)), random_limits(rng)
    # Each simulation has a change of daylight saving time.
    time = datetime(2026, rng.choice([3, 10]), 1, tzinfo=UTC)
    end, timeline, stored, history = time + length, 0, list[AgingBackup](), list[AgingBackup]()
    while time < end:
        outage = rng.choice([interval, 9 * interval, 30 * interval]) if rng.random() < 0.02 else timedelta()
        time = timetable.next(time + outage) or end
        timeline += rng.random() < 0.01
        for start in [time, time + HOUR / 3] if rng.random() < 0.05 else [time]:
            taken = backup(
                start,
                name=start.isoformat(),
                created_at=start + timedelta(seconds=rng.randrange(60)),
                good=rng.random() > 0.1,
                confirmed=rng.random() > 0.05,
                is_extra=start != time,
                timeline_id=str(timeline),
            )
            stored.append(taken)
            history.append(taken)
        # Neither a backup that is found damaged nor another policy can bring back deleted backups.
        if rng.random() < 0.01:
            index = rng.randrange(len(stored))
            stored[index] = replace(stored[index], good=False)
            history = list(stored)
        if rng.random() < 0.01:
            limits, history = random_limits(rng), list(stored)
        expired = set(expired_backups(stored, limits, timetable, Succession()))
        stored = [item for item in stored if item not in expired]
        if rng.random() < 0.2:
            check_backups(stored, history, limits, timetable, interval)
            check_window(stored, history, limits, timetable)
