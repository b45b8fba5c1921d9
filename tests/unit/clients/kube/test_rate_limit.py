"""Tests for the rate limit of API requests."""

import asyncio
from time import monotonic

from etcd_operator.clients.kube.rate_limit import REQUEST_FLOW, RateLimiter


async def request(limiter: RateLimiter, flow: str, sent: list[str]) -> None:
    REQUEST_FLOW.set(flow)
    await limiter.acquire()
    sent.append(flow)


async def test_only_requests_beyond_the_burst_wait() -> None:
    waits: list[float] = []
    limiter = RateLimiter(rate=100, burst=5, observer=waits.append)
    started_at = monotonic()
    for _ in range(5):
        await limiter.acquire()
    assert waits == []
    await asyncio.gather(*(limiter.acquire() for _ in range(20)))
    assert monotonic() - started_at >= 0.19
    assert len(waits) >= 15


async def test_request_does_not_wait_for_the_backlog_of_another_flow() -> None:
    limiter = RateLimiter(rate=1000, burst=1)
    sent: list[str] = []
    await asyncio.gather(*(request(limiter, flow, sent) for flow in [*["storm"] * 100, "quiet"]))
    assert sent.index("quiet") < 20


async def test_canceled_requests_use_no_tokens() -> None:
    limiter = RateLimiter(rate=20, burst=1)
    await limiter.acquire()
    canceled = [asyncio.create_task(limiter.acquire()) for _ in range(100)]
    await asyncio.sleep(0)
    for task in canceled:
        task.cancel()
    await asyncio.wait_for(limiter.acquire(), 2)
