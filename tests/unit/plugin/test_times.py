"""The values of --at and --since."""

import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.core.store.windows import Target
from kubectl_etcd.model.times import parse_since, parse_target
from kubectl_etcd.options import parse_point

NOW = datetime(2026, 1, 31, 14, tzinfo=UTC)
BERLIN_RULE = "CET-1CEST,M3.5.0,M10.5.0/3"
SetZone = Callable[[str], None]


@pytest.fixture(autouse=True)
def set_zone() -> Iterator[SetZone]:
    """Set TZ as if the process had started with it. The default is Berlin."""

    def set_variable(value: str) -> None:
        patch.setenv("TZ", value)
        time.tzset()

    with pytest.MonkeyPatch.context() as patch:
        set_variable("Europe/Berlin")
        yield set_variable
    time.tzset()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("15m ago", Target(time=NOW - timedelta(minutes=15))),
        ("1d2h ago", Target(time=NOW - timedelta(hours=26))),
        ("2026-01-31T15:00:00+01:00", Target(time=NOW)),
        ("2026-01-31 14:00:00 UTC", Target(time=NOW)),
        ("2026-01-31 14:00 UTC", Target(time=NOW)),
        ("2026-01-31 09:00:00.9 -0500", Target(time=NOW)),
        ("20260131T140000Z", Target(time=NOW)),
        ("1234", Target(revision=1234)),
    ],
)
def test_target_is_parsed(text: str, expected: Target) -> None:
    assert parse_target(text, NOW) == expected


@pytest.mark.parametrize(
    "text",
    [
        "15m",
        " ago",
        "15 ago",
        "0",
        "999999999w ago",
        "1/2 14:00",
        "14:00 CET",
        "25:00",
        "14.30",
        "tomorrow 14:00",
        "yesterday",
        "latest",
        "",
    ],
)
def test_ambiguous_target_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="--at"):
        parse_target(text, NOW)


@pytest.mark.parametrize(
    "text", ["14.30 UTC", "14,30Z", "14:30.45Z", "14-15", "14:30-45", "14:30+01.30", "14:30+01:90", "25:00Z"]
)
def test_time_that_would_be_misread_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="--at must be"):
        parse_target(f"2026-01-31 {text}", NOW)


def test_time_before_the_first_year_is_rejected() -> None:
    with pytest.raises(ValueError, match="--at must be"):
        parse_target("0001-01-01T00:00+01:00", NOW)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("14:05", "2026-01-31T13:05:00Z"),
        ("9:05:30", "2026-01-31T08:05:30Z"),
        ("23:50", "2026-01-30T22:50:00Z"),
        ("2pm", "2026-01-31T13:00:00Z"),
        ("13:05 UTC", "2026-01-31T13:05:00Z"),
        ("today 14:00", "2026-01-31T13:00:00Z"),
        ("Yesterday 14:00", "2026-01-30T13:00:00Z"),
        ("yesterday 16:00", "2026-01-30T15:00:00Z"),
        ("2025-07-01 14:00", "2025-07-01T12:00:00Z"),
        ("2026-01-31T14:00:00", "2026-01-31T13:00:00Z"),
        ("20 minutes ago", "2026-01-31T13:40:00Z"),
        ("1 hour ago", "2026-01-31T13:00:00Z"),
    ],
)
def test_time_without_a_zone_is_local(text: str, expected: str) -> None:
    assert parse_target(text, NOW).time == datetime.fromisoformat(expected)


@pytest.mark.parametrize("text", ["2025-10-26 02:30", "2025-03-30 02:30"])
@pytest.mark.parametrize("zone", ["Europe/Berlin", BERLIN_RULE])
def test_time_during_a_change_of_the_clocks_is_rejected(set_zone: SetZone, zone: str, text: str) -> None:
    set_zone(zone)
    with pytest.raises(ValueError, match="clocks changed"):
        parse_target(text, NOW)


def test_time_that_has_passed_once_in_a_repeated_hour_is_not_taken_for_yesterday() -> None:
    with pytest.raises(ValueError, match="clocks changed"):
        parse_target("02:30", datetime(2025, 10, 26, 1, 10, tzinfo=UTC))


def test_yesterday_has_its_own_offset() -> None:
    now = datetime(2025, 10, 26, 12, tzinfo=UTC)
    assert parse_target("14:00", now).time == datetime(2025, 10, 25, 12, tzinfo=UTC)


@pytest.mark.parametrize(("text", "hours"), [("1w", 168), ("1w2d", 216), ("2 hours", 2), ("2h ago", 2), ("12:00", 3)])
def test_since_takes_a_duration_or_a_time(text: str, hours: int) -> None:
    assert parse_since(text, NOW) == NOW - timedelta(hours=hours)


# The expected times are from GNU date.
@pytest.mark.parametrize(
    ("zone", "day", "offset", "utc"),
    [
        ("Asia/Tokyo", "2026-01-31", "+0900", "05:05"),
        ("UTC-8", "2026-01-31", "+0800", "06:05"),
        ("GMT+3", "2026-01-31", "-0300", "17:05"),
        ("<+0530>-5:30", "2026-01-31", "+0530", "08:35"),
        (BERLIN_RULE, "2026-01-31", "+0100", "13:05"),
        (BERLIN_RULE, "2026-07-31", "+0200", "12:05"),
        (":Europe/Berlin", "2026-07-31", "+0200", "12:05"),
        ("/usr/share/zoneinfo/Asia/Tokyo", "2026-01-31", "+0900", "05:05"),
        ("Asia/Almaty", "2024-01-31", "+0600", "08:05"),
        ("", "2026-01-31", "+0000", "14:05"),
    ],
)
def test_local_time_is_read_and_printed_by_the_rules_of_the_system(
    set_zone: SetZone, capsys: pytest.CaptureFixture[str], zone: str, day: str, offset: str, utc: str
) -> None:
    set_zone(zone)
    assert parse_point(f"{day} 14:05", "--at").time == datetime.fromisoformat(f"{day}T{utc}Z")
    assert f"means {day} 14:05:00 {offset}, which is {day}T{utc}:00Z" in capsys.readouterr().err
