"""The source of time for controllers. Tests replace it with a simulated clock.

Controllers use the API server's time. It is in every creationTimestamp and deletionTimestamp, and all replicas of the
operator share it, so the clock of the operator's node does not affect an age or a deadline. Pass a time that another
machine reported through `KubeObject.plausible_time`.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Self


@dataclass(frozen=True, kw_only=True, slots=True)
class Clock:
    """Wall-clock time in UTC for timestamps, and monotonic seconds for durations."""

    now: Callable[[], datetime] = lambda: datetime.now(UTC)
    monotonic: Callable[[], float] = time.monotonic
    #: The time on the operator's node, if `now` is from another clock. Certificates must be valid on both clocks.
    local_now: Callable[[], datetime | None] = lambda: None

    def following(self, server_time: Callable[[], datetime | None]) -> Self:
        """Return a clock that shows the API server's time, or this clock's time until that is known."""
        return replace(self, now=lambda: server_time() or self.now(), local_now=self.now)


SYSTEM_CLOCK = Clock()
