"""Tests for the lock that lets an end-to-end test run exclusively."""

import fcntl
import threading
import time
from pathlib import Path

from e2e.framework.exclusive import hold_run_lock


def test_exclusive_test_waits_for_running_tests_and_blocks_new_ones(tmp_path: Path) -> None:
    order: list[str] = []

    def run(name: str, alone: bool) -> None:
        with hold_run_lock(tmp_path, alone=alone):
            order.append(name)

    single, later = (threading.Thread(target=run, args=item) for item in (("alone", True), ("later", False)))
    with hold_run_lock(tmp_path, alone=False), hold_run_lock(tmp_path, alone=False):
        single.start()
        while not is_next(tmp_path):
            time.sleep(0.01)
        later.start()
        order.append("before")
    single.join()
    later.join()
    assert order == ["before", "alone", "later"]


def is_next(folder: Path) -> bool:
    """Whether a test is waiting for exclusive access."""
    with (folder / "next").open("w") as queue:
        try:
            fcntl.flock(queue, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
