"""When to begin anew with an API server that says nothing.

It may be up: its address, and the authority that it is verified with, are read when a process starts, and may have been
replaced since.
"""

from collections.abc import Callable
from time import monotonic

from etcd_operator.clients.kube.errors import KubeError

#: Seconds without any answer after which a new process is to try. It may take more than one: a pod's files follow the
#: API server a minute or two later.
PATIENCE = 60.0


class SilenceError(Exception):
    """The API server has not answered for so long that a new process is to ask it."""


class Silence:
    """How long nothing has been heard, for one who goes on asking."""

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self._clock = clock
        self._since: float | None = None

    def heard(self, error: KubeError | None) -> None:
        """How the last request ended; raises `SilenceError` when there has been no answer for too long."""
        if error is None or error.status:
            self._since = None
            return
        self._since = self._clock() if self._since is None else self._since
        if self._clock() - self._since >= PATIENCE:
            raise SilenceError(f"the API server has not answered for {PATIENCE:.0f} s: {error}")
