"""The moments that a cron expression names in a time zone.

Pure. As Debian's cron has it: what would begin in an hour that a change of clocks skips begins right after it, and what
names a single hour that comes twice begins once, in the first of the two. Neither holds where the field of the minute
or of the hour begins with `*`: that means every so often, and no time of the day.
"""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

#: What people write in place of five fields, as Kubernetes' CronJobs take it.
MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
#: How far back the last moment is looked for at first; longer each time, so that a schedule of every minute that was
#: not looked at for a year costs no more than a yearly one.
FIRST_WINDOW = timedelta(hours=1)
#: Where one begins to look for whether there is any moment at all.
_ANY_DAY = datetime(2026, 1, 1, tzinfo=UTC)


class UnusableError(Exception):
    """An expression or a time zone that means nothing; the text is for the user."""


class Timetable:
    """When something begins. Moments are in UTC, whole minutes."""

    def __init__(self, expression: str, zone: str) -> None:
        """Raises `UnusableError`."""
        self._expression = MACROS.get(expression.lower(), expression)
        try:
            self._zone = ZoneInfo(zone)
        except (KeyError, ValueError, OSError):  # a name that is unknown, none at all, or a folder's
            raise UnusableError(f"spec.timeZone {zone!r} is no time zone; write it as Europe/Berlin or UTC") from None
        try:
            CronSim(self._expression, _ANY_DAY)
        except CronSimError as error:
            raise UnusableError(f"spec.schedule {expression!r} is no cron expression: {error}") from None
        if self.next(_ANY_DAY) is None:
            raise UnusableError(f"spec.schedule {expression!r} names a day that never comes")

    def next(self, after: datetime) -> datetime | None:
        """The first moment after that one; `None` where there is none in fifty years."""
        # What follows the first pass of an hour that comes twice may lie before `after` in its second pass.
        for moment in CronSim(self._expression, after.astimezone(self._zone)):
            if (found := moment.astimezone(UTC)) > after:
                return found
        return None

    def pause(self, after: datetime) -> timedelta:
        """How long it is from a moment to the next."""
        found = self.next(after)
        return found - after if found else timedelta.max

    def last(self, after: datetime, until: datetime) -> datetime | None:
        """The last moment after the one and not after the other, if there is any between them."""
        window = FIRST_WINDOW
        while after < until:
            begin = max(after, until - window)
            found = None
            while (moment := self.next(found or begin)) is not None and moment <= until:
                found = moment
            if found is not None or begin == after:
                return found
            window *= 4
        return None
