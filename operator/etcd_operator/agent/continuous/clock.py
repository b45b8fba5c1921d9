"""The recorder's time, which does not follow a brief jump of the node's clock."""

from collections.abc import Callable
from typing import Final

#: A larger change of the node's clock between two readings is a jump.
_MAX_STEP_SECONDS: Final = 5.0
#: A jump that lasts this long is taken for a correction.
SETTLE_SECONDS: Final = 300.0


class SteadyClock:
    """Follows the node's clock. While that has jumped, the time continues from the monotonic clock.

    Args:
        read_unix, read_monotonic: Return the seconds of the node's two clocks.
    """

    def __init__(self, read_unix: Callable[[], float], read_monotonic: Callable[[], float]) -> None:
        self._read_unix = read_unix
        self._read_monotonic = read_monotonic
        self._adopt()

    def _adopt(self) -> None:
        self._agreed_at = self._read_monotonic()
        self._offset_seconds = self._read_unix() - self._agreed_at
        self._latest_ms = 0

    @property
    def has_jumped(self) -> bool:
        return abs(self._read_unix() - self._read_monotonic() - self._offset_seconds) > _MAX_STEP_SECONDS

    def now_ms(self) -> int:
        """Return the Unix time. Only `adopt_lasting_jump` can make it decrease."""
        monotonic = self._read_monotonic()
        offset_seconds = self._read_unix() - monotonic
        if abs(offset_seconds - self._offset_seconds) <= _MAX_STEP_SECONDS:
            self._offset_seconds, self._agreed_at = offset_seconds, monotonic
        self._latest_ms = max(self._latest_ms, int((monotonic + self._offset_seconds) * 1000))
        return self._latest_ms

    def adopt_lasting_jump(self) -> None:
        if self._read_monotonic() - self._agreed_at > SETTLE_SECONDS:
            self._adopt()
