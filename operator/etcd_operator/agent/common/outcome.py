"""How a program that works on backups tells how it ended: a termination message and an exit code.

The message is one JSON object: `{"done": {...}}`, or `{"error": "...", "final": true}` where another try would meet the
same. Kubernetes keeps 4,096 bytes of it.
"""

import argparse
import asyncio
import json
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any, NoReturn

from etcd_operator.core.helper.protocol import AGAIN, FINAL

#: Where the kubelet reads a container's last words (core/v1, Container.terminationMessagePath).
TERMINATION_LOG = Path("/dev/termination-log")
_LONGEST = 1500


class FailedError(Exception):
    """The work cannot be done; the message is for people. final: nor later."""

    def __init__(self, message: str, *, final: bool = False) -> None:
        super().__init__(message)
        self.final = final


def run(work: Callable[[], Coroutine[Any, Any, dict[str, Any]]], *, told_to: Path = TERMINATION_LOG) -> int:
    """Do the work and tell how it ended; the exit code. SIGTERM ends the work in good order."""
    code = 0
    try:
        told: dict[str, Any] = {"done": asyncio.run(_until_stopped(work))}
    except FailedError as error:
        told, code = {"error": str(error)[:_LONGEST], "final": error.final}, FINAL if error.final else AGAIN
    except asyncio.CancelledError:
        told, code = {"error": "it was stopped before it was done", "final": False}, AGAIN
    except Exception as error:  # noqa: BLE001 - a pod that ends without a word tells nobody what to do
        told, code = {"error": f"{type(error).__name__}: {error}"[:_LONGEST], "final": False}, AGAIN
    text = json.dumps(told)
    print(text, file=sys.stderr if code else sys.stdout)
    print(f"peak memory {peak_memory() >> 20} MiB")
    told_to.write_text(text)
    return code


def run_on_directory(
    program: str, description: str | None, arguments: Sequence[str], work: Callable[[Path], dict[str, Any]]
) -> int:
    """`run` for a program that is told nothing but a member's directory: `PROGRAM DIRECTORY`."""
    parser = argparse.ArgumentParser(prog=program, description=description)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    told = parser.parse_args(arguments)

    async def on_it() -> dict[str, Any]:
        return work(told.directory)

    return run(on_it, told_to=told.result)


def leave(code: int) -> NoReturn:
    """End the process with that code at once, without taking the interpreter apart.

    A thread of the stores' library that comes back with an answer meanwhile would abort the process, and work that is
    done would count as failed (github.com/PyO3/pyo3-async-runtimes/issues/40).
    """
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def peak_memory() -> int:
    """Bytes that this process has held at most (getrusage would count what its parent held as well)."""
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM:"))


async def _until_stopped(work: Callable[[], Coroutine[Any, Any, dict[str, Any]]]) -> dict[str, Any]:
    task = asyncio.ensure_future(work())
    # The first process of a container is not ended by a signal that it does not handle.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    return await task
