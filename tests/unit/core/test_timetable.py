"""Tests for cron schedules in time zones, including daylight saving time changes."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.core.timetable import InvalidScheduleError, Timetable

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Kathmandu"]
EXPRESSIONS = ["*/30 * * * *", "30 2 * * *", "15,45 1-3 * * *", "0 */2 * * *", "0 0 * * 0", "5 4 1 * *", "@hourly"]
A_YEAR = datetime(2026, 1, 1, tzinfo=UTC)
run_times = st.integers(0, 2 * 365 * 86400).map(lambda seconds: A_YEAR + timedelta(seconds=seconds))
timetables = st.builds(Timetable, st.sampled_from(EXPRESSIONS), st.sampled_from(ZONES))


def at(text: str) -> datetime:
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("expression", "zone", "after", "expected"),
    [
        ("*/30 * * * *", "UTC", "2026-11-21 09:00", "2026-11-21 09:30"),
        ("0 3 * * *", "Europe/Berlin", "2026-11-21 09:00", "2026-11-22 02:00"),
        ("@daily", "Asia/Kathmandu", "2026-11-21 09:00", "2026-11-21 18:15"),
        # 02:30 does not exist on this Sunday: the clock jumps from 02:00 to 03:00.
        ("30 2 * * *", "Europe/Berlin", "2026-03-29 00:59", "2026-03-29 01:00"),
        ("30 2 * * *", "Europe/Berlin", "2026-03-29 01:00", "2026-03-30 00:30"),
        # 02:30 occurs twice on this Sunday, and the schedule fires once.
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 00:00", "2026-10-25 00:30"),
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 00:30", "2026-10-26 01:30"),
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 01:10", "2026-10-26 01:30"),
        # A half-hourly schedule keeps firing in the repeated hour.
        ("*/30 * * * *", "Europe/Berlin", "2026-10-25 00:30", "2026-10-25 01:00"),
        ("*/30 * * * *", "Europe/Berlin", "2026-10-25 01:00", "2026-10-25 01:30"),
        # Midnight does not exist on this day. A fixed-time run is made up, but an interval run is skipped.
        ("0 0 * * *", "Africa/Cairo", "2026-04-23 16:00", "2026-04-23 22:00"),
        ("0 */6 * * *", "Africa/Cairo", "2026-04-23 16:00", "2026-04-24 03:00"),
    ],
)
def test_next_run_respects_time_zone(expression: str, zone: str, after: str, expected: str) -> None:
    assert Timetable(expression, zone).next(at(after)) == at(expected)


@pytest.mark.parametrize(
    ("expression", "zone", "expected"),
    [
        ("61 * * * *", "UTC", "Schedule '61 * * * *' is invalid: Bad minute"),
        ("* * * *", "UTC", "is invalid: Wrong number of fields"),
        ("0 0 31 2 *", "UTC", "is invalid: Bad day-of-month"),
        ("0 0 * * *", "Europe/Bonn", "Time zone 'Europe/Bonn' is unknown. Set spec.timeZone to an IANA name"),
        ("0 0 * * *", "Europe", "is unknown"),
        ("0 0 * * *", "../../etc/passwd", "is unknown"),
        ("0 0 * * *", "", "is unknown"),
    ],
)
def test_invalid_expression_or_zone_is_rejected(expression: str, zone: str, expected: str) -> None:
    with pytest.raises(InvalidScheduleError) as error:
        Timetable(expression, zone)
    assert expected in str(error.value)


@given(timetables, run_times, st.data())
def test_next_run_is_stable_between_runs(timetable: Timetable, after: datetime, data: st.DataObject) -> None:
    upcoming = timetable.next(after)
    assert upcoming is not None
    assert upcoming > after
    between = data.draw(st.integers(0, int((upcoming - after).total_seconds()) - 1))
    assert timetable.next(after + timedelta(seconds=between)) == upcoming


@given(timetables, run_times, st.integers(0, 40 * 86400))
def test_last_returns_latest_run_in_interval(timetable: Timetable, after: datetime, seconds: int) -> None:
    until = after + timedelta(seconds=seconds)
    found = timetable.last(after, until)
    following = timetable.next(found or after)
    assert following is not None
    assert following > until
    assert found is None or after < found <= until


def test_last_is_cheap_over_long_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    calls = 0
    timetable = Timetable("* * * * *", "Europe/Berlin")
    original = Timetable.next

    def counted(self: Timetable, after: datetime) -> datetime | None:
        nonlocal calls
        calls += 1
        return original(self, after)

    monkeypatch.setattr(Timetable, "next", counted)
    assert timetable.last(at("2006-01-01 00:00"), at("2026-11-21 09:00")) == at("2026-11-21 09:00")
    assert calls < 100
