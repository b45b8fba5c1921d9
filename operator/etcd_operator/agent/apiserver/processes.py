"""Lists the node's kube-apiserver processes from /proc."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import PROGRAM, UnreadableArgumentsError

#: Index of `starttime` among the fields after the command name in /proc/PID/stat (field 22 in proc(5)).
_START_TIME_INDEX = 19


@dataclass(frozen=True, order=True, slots=True)
class ProcessID:
    """Identifies a process despite PID reuse: boot ID, PID, and start time in clock ticks since boot."""

    boot: str
    pid: int
    start: int


def list_api_server_processes(proc: Path) -> dict[ProcessID, Mapping[str, str]]:
    """Return the etcd flags of each kube-apiserver process. `proc` is /proc of the host PID namespace."""
    boot = (proc / "sys/kernel/random/boot_id").read_text().strip()
    processes: dict[ProcessID, Mapping[str, str]] = {}
    for folder in proc.iterdir():
        if not folder.name.isdecimal():
            continue
        try:
            words = (folder / "cmdline").read_bytes().decode(errors="replace").split("\0")[:-1]
            if not any(word.rpartition("/")[2] == PROGRAM for word in words):
                continue
            flags = arguments.flags({"name": PROGRAM, "command": words})
            start = (folder / "stat").read_text().rpartition(")")[2].split()[_START_TIME_INDEX]
        except (OSError, UnreadableArgumentsError):  # The process exited, or only mentions the name, as a shell does.
            continue
        processes[ProcessID(boot, int(folder.name), int(start))] = flags
    return processes


def find_processes(proc: Path, commands: Collection[Sequence[str]]) -> list[int]:
    """Return the PIDs of the API servers that have the arguments of one of the commands.

    The etcd flags alone are not enough, because the node's pods can run the API servers of other clusters.
    """
    wanted = {"\0".join((*command[1:], "")).encode() for command in commands}
    pids = []
    for process in list_api_server_processes(proc):
        with suppress(OSError):  # The process exited.
            if (proc / str(process.pid) / "cmdline").read_bytes().partition(b"\0")[2] in wanted:
                pids.append(process.pid)
    return pids


def has_flags(flags: Mapping[str, str], expected: Mapping[str, str]) -> bool:
    """Return whether a process has exactly the expected etcd flags. A value with `$(NAME)` matches anything."""
    return flags.keys() == expected.keys() and all(
        "$(" in value or flags[name] == value for name, value in expected.items()
    )
