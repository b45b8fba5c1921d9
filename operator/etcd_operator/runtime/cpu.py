"""Measures the CPU time of the event loop, which all reconciles share.

The loop runs its ready tasks in the order of arrival. Each await of a reconcile therefore waits for all other running
reconciles, even if the work queue started them in a fair order.
"""

import asyncio
from collections.abc import Coroutine, Generator
from contextvars import ContextVar
from dataclasses import dataclass
from time import monotonic, thread_time
from typing import Any

#: The loop counts as idle if it uses less than this much CPU time during a sleep of the same length.
IDLE_SAMPLE_SECONDS = 0.001


@dataclass(slots=True)
class CpuMeter:
    """The CPU time that a task and the tasks that it created have used."""

    seconds: float = 0.0


#: The meter that the current task is charged to. It takes effect on a loop that uses `create_metered_task`.
CPU_METER: ContextVar[CpuMeter | None] = ContextVar("cpu_meter", default=None)


def create_metered_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    """A task factory for `loop.set_task_factory` that charges each task to its `CPU_METER`."""
    context = options.get("context")
    meter = CPU_METER.get() if context is None else context.get(CPU_METER)
    return asyncio.Task(coroutine if meter is None else _MeteredCoroutine(coroutine, meter), loop=loop, **options)


async def wait_for_idle_loop(max_seconds: float) -> None:
    """Return when the other tasks have nothing to compute, or after `max_seconds`."""
    deadline = monotonic() + max_seconds
    while monotonic() < deadline:
        before = thread_time()
        await asyncio.sleep(IDLE_SAMPLE_SECONDS)
        if thread_time() - before < IDLE_SAMPLE_SECONDS:
            return


class _MeteredCoroutine(Coroutine[Any, Any, Any]):
    def __init__(self, coroutine: Coroutine[Any, Any, Any], meter: CpuMeter) -> None:
        self._coroutine = coroutine
        self._meter = meter

    def send(self, value: Any) -> Any:
        before = thread_time()
        try:
            return self._coroutine.send(value)
        finally:
            self._meter.seconds += thread_time() - before

    def throw(self, *error: Any) -> Any:
        before = thread_time()
        try:
            return self._coroutine.throw(*error)
        finally:
            self._meter.seconds += thread_time() - before

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, Any]:
        return self._coroutine.__await__()
