"""Measures the memory that Python code allocates."""

import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def allocates_at_most(mebibytes: float) -> Iterator[None]:
    """Fail if the block's allocations, in all threads, exceed the limit at any time."""
    tracemalloc.start()
    try:
        yield
        peak = tracemalloc.get_traced_memory()[1] / 1024**2
    finally:
        tracemalloc.stop()
    assert peak <= mebibytes, f"the peak was {peak:.1f} MiB"
