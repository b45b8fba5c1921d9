"""Scales test timeouts on an overloaded machine.

The factor depends on the load average and, in a virtual machine, on CPU steal time. It applies only to tests, which
check behavior. hack/bench measures speed.
"""

import os
import threading
import time
from collections import deque
from pathlib import Path
from typing import NamedTuple, Self

#: The load while a few etcd clusters start together. Only a higher load extends timeouts.
NORMAL_LOAD_PER_CORE = 4.0
#: The period over which steal time is measured.
STEAL_WINDOW_SECONDS = 60.0
#: At this factor or above, etcd has spontaneous leader elections and controllers lose their Leases. A factor just
#: above 1 is not significant, because any steal time causes it.
OVERLOADED_TIMEOUT_FACTOR = 2.0
MAX_TIMEOUT_FACTOR = 5.0


class Ticks(NamedTuple):
    """Clock ticks since boot, all cores together (proc(5), /proc/stat)."""

    busy: int
    stolen: int

    @classmethod
    def parse(cls, line: str) -> Self:
        """Parse the line `cpu  user nice system idle iowait irq softirq steal guest guest_nice`."""
        user, nice, system, _idle, _iowait, irq, softirq, steal, *_ = map(int, line.split()[1:])
        return cls(busy=user + nice + system + irq + softirq, stolen=steal)

    @classmethod
    def now(cls) -> Self:
        """Read this machine's current counters."""
        with Path("/proc/stat").open() as file:
            return cls.parse(file.readline())


def calculate_timeout_factor(load: float, cores: int, before: Ticks, after: Ticks) -> float:
    """Return a factor between 1 and MAX_TIMEOUT_FACTOR. `load` is the one-minute load average."""
    busy, stolen = after.busy - before.busy, after.stolen - before.stolen
    slowdown = (busy + stolen) / busy if busy > 0 else 1.0
    return min(MAX_TIMEOUT_FACTOR, max(1.0, load / (NORMAL_LOAD_PER_CORE * cores)) * max(1.0, slowdown))


class TimeoutFactor:
    """A thread-safe callable that returns this machine's current timeout factor."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._samples = deque([(time.monotonic(), Ticks.now())])

    def __call__(self) -> float:
        now, ticks = time.monotonic(), Ticks.now()
        with self._lock:
            self._samples.append((now, ticks))
            while len(self._samples) > 2 and self._samples[1][0] < now - STEAL_WINDOW_SECONDS:
                self._samples.popleft()
            before = self._samples[0][1]
        return calculate_timeout_factor(os.getloadavg()[0], os.cpu_count() or 1, before, ticks)
