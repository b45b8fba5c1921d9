"""Parses the values of `--at`, `--since` and `--until`.

Only the C library knows all forms of `TZ`, so local times are naive datetimes, which Python converts through it.
"""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from dateutil import parser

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


def parse_target(text: str, now: datetime, flag: str = "--at") -> Target:
    """Parse a revision or a time. A time without a zone is local. Raises ValueError."""
    if re.fullmatch("[1-9][0-9]{0,14}", text):
        return Target(revision=int(text))
    if time := _parse_time(text, now, flag):
        return Target(time=time)
    raise ValueError(
        f'{flag} must be a time such as "15m ago", 14:05, "yesterday 14:00" or 2026-01-31T14:02:00Z, or a revision.'
    )


def parse_since(text: str, now: datetime) -> datetime:
    """Parse a duration or a time. Raises ValueError."""
    if time := _parse_time(f"{text} ago", now, "--since") or _parse_time(text, now, "--since"):
        return time
    raise ValueError("--since must be a duration such as 2h or 1w, or a time such as 14:05 or 2026-01-31T14:02:00Z.")


def is_clock_time(text: str) -> bool:
    """Whether the result depends on the local time zone or on the date, so that the user should see it."""
    return _CLOCK_TIME.fullmatch(text) is not None and not _ZONED_TIME.fullmatch(text)


def _parse_time(text: str, now: datetime, flag: str) -> datetime | None:
    if (match := _AGO.fullmatch(text)) and any(match.groups()):
        with suppress(OverflowError):
            age = timedelta(**{unit: int(count or 0) for unit, count in zip(_UNITS, match.groups(), strict=True)})
            return (now - age).replace(microsecond=0)
    with suppress(ValueError, OverflowError):
        if match := _ZONED_TIME.fullmatch(text):
            return datetime.fromisoformat("".join(match.groups("")).replace("UTC", "Z")).astimezone(UTC)
    instants = []
    with suppress(ValueError, OverflowError):
        if match := _CLOCK_TIME.fullmatch(text):
            instants = _parse_clock_time(match, now)
    if len(instants) > 1:
        raise ValueError(
            f"The clocks changed around {flag} {text}. Give the date, the time and an offset such as +01:00."
        )
    return instants[0] if instants else None


def _parse_clock_time(match: re.Match[str], now: datetime) -> list[datetime]:
    """Return the possible instants. Without a day, it is the last time that the clock showed this."""
    zone = UTC if match["utc"] else None
    today = now.astimezone(zone).replace(minute=0, second=0, microsecond=0, tzinfo=zone)
    time: datetime = parser.parse(match["time"], default=today)
    day = (match["day"] or "").lower()
    is_yesterday = day == "yesterday" or (not day and _find_instants(time)[0] > now)
    return _find_instants(time - timedelta(days=1) if is_yesterday and not match["date"] else time)


def _find_instants(time: datetime) -> list[datetime]:
    """Return the time in UTC. There are two readings, oldest first, if daylight saving skips or repeats it."""
    return sorted({datetime.fromtimestamp(time.replace(fold=fold).timestamp(), UTC) for fold in (0, 1)})
