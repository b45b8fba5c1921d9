"""Delays that grow while a problem lasts."""

from dataclasses import dataclass
from datetime import timedelta
from typing import Generic, TypeVar

#: Seconds, or a timedelta.
Duration = TypeVar("Duration", float, timedelta)


@dataclass(frozen=True, kw_only=True, slots=True)
class Backoff(Generic[Duration]):
    """A delay that is `factor` times the time already waited, within bounds."""

    minimum: Duration
    maximum: Duration
    factor: float = 2.0

    def after(self, waited: Duration) -> Duration:
        """Return the next delay.

        Args:
            waited: The previous delay, or zero for the first one. A caller that remembers no delay passes the age of
                the problem instead, which survives a restart of the operator.
        """
        return min(max(self.factor * waited, self.minimum), self.maximum)
