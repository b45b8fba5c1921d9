"""Keeps the pod of a node agent running after the agent has exited, so that the operator can read the result."""

import time
from contextlib import suppress
from pathlib import Path

#: Covers the kubelet's report to an API server that has just restarted, and the operator's next poll.
HOLD_SECONDS = 30.0


def main(digest: str, proc: Path = Path("/proc")) -> None:
    """Return once no agent with this task has run for `HOLD_SECONDS`. `proc` is /proc of the host PID namespace."""
    deadline = time.monotonic() + HOLD_SECONDS
    while time.monotonic() < deadline:
        time.sleep(HOLD_SECONDS / 10)
        for path in proc.glob("[0-9]*"):
            with suppress(OSError):  # The process exited.
                if f"--digest={digest}".encode() in (path / "cmdline").read_bytes().split(b"\0"):
                    deadline = time.monotonic() + HOLD_SECONDS
