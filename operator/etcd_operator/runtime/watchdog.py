"""Detects when the operator should restart because the API server does not respond.

A restart can help, because the operator reads the API server's address and CA only at startup. The API server may be
healthy, but have a new address or CA.
"""

from collections.abc import Callable
from time import monotonic

from etcd_operator.clients.kube.errors import KubeError

#: More than one restart may be needed, because the files mounted in a pod take a minute or two to update.
UNREACHABLE_TIMEOUT_SECONDS = 60.0


class ApiServerUnreachableError(Exception):
    """The API server has not responded for too long, and the process should restart."""


class ApiServerWatchdog:
    """Tracks how long consecutive requests have received no response."""

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self._clock = clock
        self._since: float | None = None

    def record_result(self, error: KubeError | None) -> None:
        """Record a request's error, or None for success. Raises `ApiServerUnreachableError` after the timeout."""
        if error is None or error.status:
            self._since = None
            return
        self._since = self._clock() if self._since is None else self._since
        if self._clock() - self._since >= UNREACHABLE_TIMEOUT_SECONDS:
            raise ApiServerUnreachableError(
                f"The API server has not responded for {UNREACHABLE_TIMEOUT_SECONDS:.0f} seconds: {error}"
            )
