"""Cron in a time zone: through changes of clocks, and found again from wherever one looks."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.controllers.schedule.state.timetable import Timetable, UnusableError

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Kathmandu"]
EXPRESSIONS = ["*/30 * * * *", "30 2 * * *", "15,45 1-3 * * *", "0 */2 * * *", "0 0 * * 0", "5 4 1 * *", "@hourly"]
A_YEAR = datetime(2026, 1, 1, tzinfo=UTC)
moments = st.integers(0, 2 * 365 * 86400).map(lambda seconds: A_YEAR + timedelta(seconds=seconds))
timetables = st.builds(Timetable, st.sampled_from(EXPRESSIONS), st.sampled_from(ZONES))


def at(text: str) -> datetime:
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("expression", "zone", "after", "expected"),
    [
        ("*/30 * * * *", "UTC", "2026-11-21 09:00", "2026-11-21 09:30"),
        ("0 3 * * *", "Europe/Berlin", "2026-11-21 09:00", "2026-11-22 02:00"),
        ("@daily", "Asia/Kathmandu", "2026-11-21 09:00", "2026-11-21 18:15"),
        # Half past two does not come on that Sunday: three o'clock follows two o'clock at once.
        ("30 2 * * *", "Europe/Berlin", "2026-03-29 00:59", "2026-03-29 01:00"),
        ("30 2 * * *", "Europe/Berlin", "2026-03-29 01:00", "2026-03-30 00:30"),
        # It comes twice on this one, and counts once.
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 00:00", "2026-10-25 00:30"),
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 00:30", "2026-10-26 01:30"),
        ("30 2 * * *", "Europe/Berlin", "2026-10-25 01:10", "2026-10-26 01:30"),
        # What is to happen each half hour does.
        ("*/30 * * * *", "Europe/Berlin", "2026-10-25 00:30", "2026-10-25 01:00"),
        ("*/30 * * * *", "Europe/Berlin", "2026-10-25 01:00", "2026-10-25 01:30"),
        # Midnight does not come on that day: what names it is made up, and what is to happen every six hours is not.
        ("0 0 * * *", "Africa/Cairo", "2026-04-23 16:00", "2026-04-23 22:00"),
        ("0 */6 * * *", "Africa/Cairo", "2026-04-23 16:00", "2026-04-24 03:00"),
    ],
)
def test_the_next_moment(expression: str, zone: str, after: str, expected: str) -> None:
    assert Timetable(expression, zone).next(at(after)) == at(expected)


@pytest.mark.parametrize(
    ("expression", "zone", "told"),
    [
        ("61 * * * *", "UTC", "spec.schedule '61 * * * *' is no cron expression: Bad minute"),
        ("* * * *", "UTC", "is no cron expression: Wrong number of fields"),
        ("0 0 31 2 *", "UTC", "is no cron expression: Bad day-of-month"),
        ("0 0 * * *", "Europe/Bonn", "spec.timeZone 'Europe/Bonn' is no time zone; write it as Europe/Berlin or UTC"),
        ("0 0 * * *", "Europe", "is no time zone"),
        ("0 0 * * *", "../../etc/passwd", "is no time zone"),
        ("0 0 * * *", "", "is no time zone"),
    ],
)
def test_what_means_nothing_is_told(expression: str, zone: str, told: str) -> None:
    with pytest.raises(UnusableError) as error:
        Timetable(expression, zone)
    assert told in str(error.value)


@given(timetables, moments, st.data())
def test_wherever_one_looks_from_the_next_moment_is_the_same(
    timetable: Timetable, after: datetime, data: st.DataObject
) -> None:
    coming = timetable.next(after)
    assert coming is not None
    assert coming > after
    between = data.draw(st.integers(0, int((coming - after).total_seconds()) - 1))
    assert timetable.next(after + timedelta(seconds=between)) == coming


@given(timetables, moments, st.integers(0, 40 * 86400))
def test_the_last_moment_is_the_one_that_none_follows(timetable: Timetable, after: datetime, seconds: int) -> None:
    until = after + timedelta(seconds=seconds)
    found = timetable.last(after, until)
    following = timetable.next(found or after)
    assert following is not None
    assert following > until
    assert found is None or after < found <= until


def test_years_without_a_look_cost_no_time(monkeypatch: pytest.MonkeyPatch) -> None:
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
