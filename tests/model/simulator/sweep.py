"""Repeats the rest of a scenario with one fault at each write.

A sweep runs the scenario once, and forks the process before each reconcile. Each copy gets the fault at another write,
and continues to the end of the sweep. The steps before a fault therefore run only once, instead of once for each write.
"""

import os
import random
import tempfile
import traceback
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import IO, Any
from unittest.mock import patch

from etcd_operator.runtime.controller import Key
from model.profiles import PROFILE
from model.simulator.operator import Fault, Operator

#: The first write at which each fault is injected when a sweep visits only every third write.
_FIRST_FAULT_POSITION: dict[Fault, int] = {
    "crash before": 1,
    "crash after": 1,
    "fail before": 2,
    "fail after": 3,
    "between": 2,
}
MAX_WRITES = 99
#: The exit codes of a copy. Any other code is a failure.
_PASSED, _FAULT_NOT_REACHED, _FAILED = 10, 11, 12


def is_swept(position: int, fault: Fault = "crash after") -> bool:
    """Return whether the active profile injects the fault at this position, which counts from 1."""
    return PROFILE.every_write or position % 3 == _FIRST_FAULT_POSITION[fault] % 3


class Sweep:
    """The state of a sweep in one process.

    Attributes:
        writes: The number of writes that the original process has made.
        is_injected: Whether this process is a copy that has had its fault.
        is_stopped: Set this to leave out the remaining writes.
    """

    def __init__(self) -> None:
        self.writes = 0
        self.is_injected = False
        self.is_stopped = False
        #: In a copy, the file for its failure.
        self._report: IO[str] | None = None

    def fork(self, description: str) -> int | None:
        """Return None in a new copy. Otherwise, wait for that copy and return its exit code, or raise its failure."""
        report, random_state = tempfile.TemporaryFile("w+"), random.getstate()  # noqa: SIM115 - a copy keeps it open
        with warnings.catch_warnings():
            # pytest-xdist has threads. A copy only computes, and never needs a lock that they may hold.
            warnings.simplefilter("ignore", DeprecationWarning)
            pid = os.fork()
        if pid == 0:
            random.setstate(random_state)  # A fork seeds the generator again.
            self._report = report
            return None
        with report:
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            report.seek(0)
            assert code in (_PASSED, _FAULT_NOT_REACHED), f"{description} (exit code {code}):\n{report.read()}"
        return code

    @contextmanager
    def end_copies(self) -> Iterator[None]:
        """End each copy when it leaves the block, so that it never returns to pytest."""
        try:
            yield
        except BaseException:
            if self._report is None:
                raise
            traceback.print_exc(file=self._report)
            self._report.flush()
            os._exit(_FAILED)
        if self._report is not None:
            os._exit(_PASSED)


def run_in_copy(rest: Callable[[], object], description: str) -> None:
    """Run a function in a copy of the process, which leaves every world unchanged. Raises its failure."""
    sweep = Sweep()
    with sweep.end_copies():
        if sweep.fork(description) is None:
            rest()


@contextmanager
def sweep_writes(
    operator: Operator, fault: Fault, *, key: Key | None = None, limit: int | None = None
) -> Iterator[Sweep]:
    """Run the block once for each write in it, with the fault at that write, and once without a fault.

    Args:
        key: The object whose writes count, as for `Operator.run`.
        limit: The last write that gets the fault. Without it, the block must make fewer than `MAX_WRITES`.
    """
    sweep, run = Sweep(), operator.run

    def run_with_copies(faults: Mapping[int, Fault] | None = None, **options: Any) -> list[str]:
        if sweep.is_injected or sweep.is_stopped or options.get("key") != key:
            return run(faults, **options)
        for position in range(sweep.writes + 1, (limit or MAX_WRITES) + 1):
            if not is_swept(position, fault):
                continue
            nth = position - sweep.writes
            code = sweep.fork(f"{fault} write {position}")
            if code is None:
                writes = run({nth: fault}, **options)
                if len(writes) < nth:
                    os._exit(_FAULT_NOT_REACHED)
                sweep.is_injected = True
                return writes
            if code == _FAULT_NOT_REACHED:
                break
        writes = run(faults, **options)
        sweep.writes += len(writes)
        assert limit or sweep.writes < MAX_WRITES, "the operator keeps writing"
        return writes

    with sweep.end_copies(), patch.object(operator, "run", run_with_copies):
        yield sweep
