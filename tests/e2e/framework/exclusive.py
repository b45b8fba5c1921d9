"""A lock that prevents tests marked `alone` from overlapping with tests of other workers.

These tests measure how long etcd is unavailable to clients. Competing for CPU would distort the result.
"""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def hold_run_lock(folder: Path, *, alone: bool) -> Iterator[None]:
    """Hold the lock, exclusively if `alone` is set. All workers must use the same `folder`."""
    with (folder / "running").open("w") as running:
        # A waiting test blocks later arrivals. Otherwise they could starve a test that needs the exclusive lock.
        with (folder / "next").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(running, fcntl.LOCK_EX if alone else fcntl.LOCK_SH)
        yield
