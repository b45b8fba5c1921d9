"""Which tests may run side by side: all but those marked `alone`, beside which nobody else's runs.

Those judge for how long clients go without their etcd. Where two workers' tests starve each other, that tells of the
machine instead.
"""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def turn(folder: Path, *, alone: bool) -> Iterator[None]:
    """Wait until a test may run beside those that do; `folder` is shared by all workers."""
    with (folder / "running").open("w") as running:
        # Whoever waits keeps those that come later out, or a test that is to run alone would wait for all of them.
        with (folder / "next").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(running, fcntl.LOCK_EX if alone else fcntl.LOCK_SH)
        yield
