"""Samples the memory of the processes in the local cluster's pods. The host sees the processes of all nodes."""

import contextlib
import re
import threading
from collections.abc import Iterator
from pathlib import Path

SAMPLE_INTERVAL_SECONDS = 0.2


def classify(arguments: list[str]) -> str | None:
    """Return the role of a process with this command line, or None if the operator has no part in it."""
    program = Path(arguments[0]).name
    if program == "etcd" and "--data-dir=/var/lib/etcd" not in arguments:  # That one belongs to the control plane.
        return "scratch_etcd" if "--unsafe-no-fsync" in arguments else "etcd"
    if program in ("etcdutl", "haproxy"):
        return program
    return "agent" if "etcd_operator.agent" in arguments else None


@contextlib.contextmanager
def record_peaks() -> Iterator[dict[str, int]]:
    """Yield the highest anonymous memory in MiB of any one process so far, by role.

    Pages of mapped files, such as etcd's database, do not count. The kernel reclaims them before it kills a container.
    """
    peaks: dict[str, int] = {}
    stop = threading.Event()

    def sample() -> None:
        while not stop.wait(SAMPLE_INTERVAL_SECONDS):
            for role, mib in _read_processes():
                peaks[role] = max(peaks.get(role, 0), mib)

    thread = threading.Thread(target=sample, daemon=True, name="memory")
    thread.start()
    try:
        yield peaks
    finally:
        stop.set()
        thread.join()


def _read_processes() -> Iterator[tuple[str, int]]:
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited.
            role = classify((process / "cmdline").read_text(errors="replace").split("\0"))
            if role and (match := re.search(r"RssAnon:\s+(\d+) kB", (process / "status").read_text())):
                yield role, int(match[1]) >> 10
