"""Limits the rate of requests to the API server, and divides that rate equally among the flows that are waiting.

A flow is a group of callers, such as the reconciles of one namespace that have the same priority.
"""

import asyncio
from collections.abc import Callable, Hashable
from contextvars import ContextVar

from etcd_operator.core.fairness import RoundRobin

#: The flow of the current task's requests. The namespace in a request's path cannot serve as the flow, because
#: one object can cause requests in many namespaces. The operator's own background tasks share the default.
REQUEST_FLOW: ContextVar[Hashable] = ContextVar("request_flow", default=None)


class RateLimiter:
    """A token bucket that serves the waiting flows round-robin. Use it on one event loop.

    Args:
        rate: Requests per second.
        burst: Requests that can be sent at once after an idle period.
        observer: Called with the seconds that a request had to wait.
    """

    def __init__(self, *, rate: float, burst: int, observer: Callable[[float], None] = lambda seconds: None) -> None:
        self._rate = rate
        self._burst = burst
        self._observer = observer
        self._loop = asyncio.get_running_loop()
        self._tokens = float(burst)
        self._refilled_at = self._loop.time()
        #: A timer is pending whenever this is not empty.
        self._waiting: RoundRobin[asyncio.Future[None]] = RoundRobin()

    async def acquire(self) -> None:
        """Wait until the current task may send one request."""
        if not self._waiting:
            self._refill()
            if self._tokens >= 1:
                self._tokens -= 1
                return
            self._admit_later()
        turn: asyncio.Future[None] = self._loop.create_future()
        self._waiting.push(REQUEST_FLOW.get(), turn)
        started_at = self._loop.time()
        await turn
        self._observer(self._loop.time() - started_at)

    def _refill(self) -> None:
        now = self._loop.time()
        self._tokens = min(self._burst, self._tokens + (now - self._refilled_at) * self._rate)
        self._refilled_at = now

    def _admit_later(self) -> None:
        self._loop.call_later((1 - self._tokens) / self._rate, self._admit)

    def _admit(self) -> None:
        self._refill()
        while self._waiting and self._tokens >= 1:
            turn = self._waiting.pop()
            if not turn.cancelled():
                self._tokens -= 1
                turn.set_result(None)
        if self._waiting:
            self._admit_later()
