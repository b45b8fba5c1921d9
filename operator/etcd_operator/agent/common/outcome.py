"""Reports an agent program's result as a termination message and an exit code.

The message is `{"done": {...}}` or `{"error": "...", "final": BOOL}`, where `final` means that a retry cannot succeed.
Kubernetes keeps 4,096 bytes of it.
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

from etcd_operator.core.helper.protocol import EXIT_PERMANENT, EXIT_RETRYABLE

#: Default of Container.terminationMessagePath (core/v1).
TERMINATION_LOG = Path("/dev/termination-log")
_MAX_MESSAGE_CHARS = 1500


class FailedError(Exception):
    """The program failed. The message is shown to the user. `final` means that a retry cannot succeed."""

    def __init__(self, message: str, *, final: bool = False) -> None:
        super().__init__(message)
        self.final = final


def run(work: Callable[[], Coroutine[Any, Any, dict[str, Any]]], *, result_path: Path = TERMINATION_LOG) -> int:
    """Run `work`, write the termination message, and return the exit code. SIGTERM cancels the work cleanly."""
    code = 0
    try:
        result: dict[str, Any] = {"done": asyncio.run(_run_until_sigterm(work))}
    except FailedError as error:
        result, code = (
            {"error": str(error)[:_MAX_MESSAGE_CHARS], "final": error.final},
            EXIT_PERMANENT if error.final else EXIT_RETRYABLE,
        )
    except asyncio.CancelledError:
        result, code = {"error": "it was stopped before it was done", "final": False}, EXIT_RETRYABLE
    except Exception as error:  # noqa: BLE001 - every failure must reach the termination message
        result, code = (
            {"error": f"{type(error).__name__}: {error}"[:_MAX_MESSAGE_CHARS], "final": False},
            EXIT_RETRYABLE,
        )
    text = json.dumps(result)
    print(text, file=sys.stderr if code else sys.stdout)
    print(f"peak memory {peak_memory_bytes() >> 20} MiB")
    result_path.write_text(text)
    return code


def run_on_directory(
    program: str, description: str | None, arguments: Sequence[str], work: Callable[[Path], dict[str, Any]]
) -> int:
    """Like `run`, for a program whose only positional argument is a member's data directory."""
    parser = argparse.ArgumentParser(prog=program, description=description)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--result", type=Path, default=TERMINATION_LOG)
    args = parser.parse_args(arguments)

    async def run_work() -> dict[str, Any]:
        return work(args.directory)

    return run(run_work, result_path=args.result)


def exit_immediately(code: int) -> NoReturn:
    """Exit without shutting down the interpreter.

    A store library thread that returns during shutdown would abort the process, so finished work would count as
    failed (github.com/PyO3/pyo3-async-runtimes/issues/40).
    """
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def peak_memory_bytes() -> int:
    """Return the peak resident memory of this process. getrusage would include the parent's memory."""
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM:"))


async def _run_until_sigterm(work: Callable[[], Coroutine[Any, Any, dict[str, Any]]]) -> dict[str, Any]:
    task = asyncio.ensure_future(work())
    # PID 1 in a container ignores signals for which it has no handler.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    return await task
