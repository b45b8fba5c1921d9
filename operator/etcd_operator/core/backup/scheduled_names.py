"""The names of the backups that a schedule creates: its own name, and a time in UTC.

A run of the timetable has its scheduled minute. A second backup for the same run therefore causes a name conflict, so
the operator needs no other record to prevent duplicates. An extra base for continuous backup also has the second.
"""

import re
from datetime import UTC, datetime

_RUN_FORMAT, _EXTRA_FORMAT = "%Y%m%d-%H%M", "%Y%m%d-%H%M-%S"
_NAME_PATTERN = re.compile(r"(.+)-(\d{8}-\d{4})(-\d\d)?")


def scheduled_name(schedule: str, time: datetime, *, is_extra: bool = False) -> str:
    return f"{schedule}-{time:{_EXTRA_FORMAT if is_extra else _RUN_FORMAT}}"


def parse_schedule_name(name: str) -> str:
    """Return the schedule name within a backup's name, or "" if the name has a different format."""
    match = _NAME_PATTERN.fullmatch(name)
    return match[1] if match else ""


def is_extra_base(name: str) -> bool:
    match = _NAME_PATTERN.fullmatch(name)
    return bool(match and match[3])


def parse_scheduled_time(name: str) -> datetime | None:
    """Return the minute in a backup's name, or None if the name has a different format."""
    match = _NAME_PATTERN.fullmatch(name)
    try:
        return datetime.strptime(match[2], _RUN_FORMAT).replace(tzinfo=UTC) if match else None
    except ValueError:
        return None
