"""Runs `kubectl etcd` with --local, and measures the plugin and its agent."""

import contextlib
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from devtools.bench.memory import SAMPLE_INTERVAL_SECONDS

#: The launcher in hack/bin would add the time and the processes of its own checks.
_PLUGIN = (sys.executable, "-P", "-c", "from kubectl_etcd.main import main; main()")


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """One command. `cpu_s` is the sum for the plugin and the agent, and the other numbers are their peak memory."""

    seconds: float
    cpu_s: float
    plugin_rss_mib: int
    agent_rss_mib: int


def run_plugin(*arguments: str, environment: Mapping[str, str] | None = None) -> tuple[Run, str]:
    """Return the measurements and the output of a command that starts an agent. Raises AssertionError if it fails."""
    peaks: dict[int, int] = {}
    cpu_before = _children_cpu_seconds()
    started = time.monotonic()
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        with subprocess.Popen([*_PLUGIN, *arguments], env=environment, stdout=output, stderr=errors) as plugin:
            while plugin.returncode is None:
                peaks |= _read_peaks_mib(plugin.pid)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    plugin.wait(SAMPLE_INTERVAL_SECONDS)
        seconds = time.monotonic() - started
        output.seek(0)
        errors.seek(0)
        assert plugin.returncode == (arguments[0] == "diff"), f"kubectl etcd {arguments[0]} failed: {errors.read()}"
        plugin_mib = peaks.pop(plugin.pid)
        run = Run(
            seconds=round(seconds, 1),
            cpu_s=round(_children_cpu_seconds() - cpu_before, 1),
            plugin_rss_mib=plugin_mib,
            agent_rss_mib=max(peaks.values(), default=0),
        )
        return run, output.read()


def _children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _read_peaks_mib(parent: int) -> dict[int, int]:
    """Return the peak resident memory so far of a process and its children, by process ID."""
    peaks = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited.
            status = (process / "status").read_text(errors="replace")
            if f"Pid:\t{parent}\n" in status and (match := re.search(r"VmHWM:\s+(\d+) kB", status)):
                peaks[int(process.name)] = int(match[1]) >> 10
    return peaks
