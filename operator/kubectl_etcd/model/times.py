"""Parses the values of `--at`, `--since` and `--until`."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final

from dateutil import parser, tz

from etcd_operator.core.store.windows import Target

_UNITS: Final = {
    "weeks": "eeks?",
    "days": "ays?",
    "hours": "ours?",
    "minutes": "in(?:ute)?s?",
    "seconds": "ec(?:ond)?s?",
}
_AGO: Final = re.compile(
    "".join(rf"(?:(\d{{1,9}}) ?{unit[0]}(?:{rest})? ?)?" for unit, rest in _UNITS.items()) + " ago"
)
#: The part of ISO 8601 that has one reading. `datetime` would also take 14.30 for 14:00, and 14-15 for a time zone.
_ZONED_TIME: Final = re.compile(
    r"(\d{4}-?\d\d-?\d\d[Tt ]\d\d:?\d\d)(?:(:?\d\d)(?:[.,]\d+)?)? ?(Z|UTC|[+-](?:0\d|1[0-4])(?::?[0-5]\d)?)"
)
#: The library would also guess the order in a date such as 1/2, and ignore a time zone that it does not know.
_CLOCK_TIME: Final = re.compile(
    r"(?:(?P<day>today|yesterday) )?"
    r"(?P<time>(?P<date>\d{4}-\d\d-\d\d[T ])?(?:\d\d?:\d\d(?::\d\d)?(?: ?[ap]m)?|\d\d? ?[ap]m))(?P<utc> ?Z| UTC)?",
    re.IGNORECASE,
)


def parse_target(text: str, now: datetime, zone: tzinfo = UTC, flag: str = "--at") -> Target:
    """Parse a revision or a time. `zone` applies if the text has none. Raises ValueError."""
    if re.fullmatch("[1-9][0-9]{0,14}", text):
        return Target(revision=int(text))
    if time := _parse_time(text, now, zone, flag):
        return Target(time=time)
    raise ValueError(
        f'{flag} must be a time such as "15m ago", 14:05, "yesterday 14:00" or 2026-01-31T14:02:00Z, or a revision.'
    )


def parse_since(text: str, now: datetime, zone: tzinfo = UTC) -> datetime:
    """Parse a duration or a time. Raises ValueError."""
    if time := _parse_time(f"{text} ago", now, zone, "--since") or _parse_time(text, now, zone, "--since"):
        return time
    raise ValueError("--since must be a duration such as 2h or 1w, or a time such as 14:05 or 2026-01-31T14:02:00Z.")


def is_clock_time(text: str) -> bool:
    """Whether the result depends on the local time zone or on the date, so that the user should see it."""
    return _CLOCK_TIME.fullmatch(text) is not None and not _ZONED_TIME.fullmatch(text)


def _parse_time(text: str, now: datetime, zone: tzinfo, flag: str) -> datetime | None:
    if (match := _AGO.fullmatch(text)) and any(match.groups()):
        with suppress(OverflowError):
            age = timedelta(**{unit: int(count or 0) for unit, count in zip(_UNITS, match.groups(), strict=True)})
            return (now - age).replace(microsecond=0)
    with suppress(ValueError, OverflowError):
        if match := _ZONED_TIME.fullmatch(text):
            return datetime.fromisoformat("".join(match.groups("")).replace("UTC", "Z")).astimezone(UTC)
    time = None
    with suppress(ValueError, OverflowError):
        if match := _CLOCK_TIME.fullmatch(text):
            time = _parse_clock_time(match, now.astimezone(UTC if match["utc"] else zone))
    if time and (tz.datetime_ambiguous(time) or not tz.datetime_exists(time)):
        raise ValueError(
            f"The clocks changed around {flag} {text}. Give the date, the time and an offset such as +01:00."
        )
    return time and time.astimezone(UTC)


def _parse_clock_time(match: re.Match[str], now: datetime) -> datetime:
    """Without a day, it is the last time that the clock showed this."""
    time: datetime = parser.parse(match["time"], default=now.replace(minute=0, second=0, microsecond=0))
    day = (match["day"] or "").lower()
    is_yesterday = day == "yesterday" or (not day and time > now)
    return time - timedelta(days=1) if is_yesterday and not match["date"] else time
