"""The field types for a cron expression and its time zone. `core.timetable` evaluates them."""

from typing import Annotated

from pydantic import Field

from etcd_operator.api.base import Rule

#: Patterns for one value of each cron field: minute, hour, day of month, month, day of week.
_CRON_VALUES = (
    "[0-5]?[0-9]",
    "([01]?[0-9]|2[0-3])",
    "(0?[1-9]|[12][0-9]|3[01])",
    "(0?[1-9]|1[0-2]|[A-Za-z]{3})",
    "([0-7]|[A-Za-z]{3})",
)
_CRON_RANGES = tuple(f"([*]|{value}(-{value})?)(/[0-9]{{1,2}})?" for value in _CRON_VALUES)
_CRON_FIELDS = " +".join(f"{part}(,{part})*" for part in _CRON_RANGES)
#: Lets the API server reject malformed cron expressions. The controller reports other errors in the status.
_CRON_PATTERN = f"^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|{_CRON_FIELDS})$"

CronExpression = Annotated[
    str,
    Field(min_length=1, max_length=128),
    Rule(
        f"self.matches('{_CRON_PATTERN}')",
        "must be a cron expression of five fields (minute, hour, day of month, month, day of week), such as"
        " */30 * * * * for every half hour, or @hourly, @daily, @weekly, @monthly, @yearly",
    ),
]
TimeZone = Annotated[str, Field(min_length=1, max_length=64, pattern="^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$")]
