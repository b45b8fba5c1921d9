"""Which e2e tests run side by side."""

import fcntl
import threading
import time
from pathlib import Path

from e2e.framework.exclusive import turn


def test_one_that_runs_alone_waits_for_those_that_run_and_keeps_later_ones_out(tmp_path: Path) -> None:
    order: list[str] = []

    def run(name: str, alone: bool) -> None:
        with turn(tmp_path, alone=alone):
            order.append(name)

    single, later = (threading.Thread(target=run, args=each) for each in (("alone", True), ("later", False)))
    with turn(tmp_path, alone=False), turn(tmp_path, alone=False):
        single.start()
        while not is_next(tmp_path):
            time.sleep(0.01)
        later.start()
        order.append("before")
    single.join()
    later.join()
    assert order == ["before", "alone", "later"]


def is_next(folder: Path) -> bool:
    """Whether somebody waits until nobody runs."""
    with (folder / "next").open("w") as queue:
        try:
            fcntl.flock(queue, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
