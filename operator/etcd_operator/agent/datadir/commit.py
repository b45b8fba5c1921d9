"""Mark a member's whole WAL as committed: `python3 -m etcd_operator.agent.datadir.commit DIRECTORY`.

This runs before `etcd --force-new-cluster`, which discards entries above the stored commit index. A member learns the
commit index from the next message and persists it with the next entry. A killed member can therefore have acknowledged
writes above that index. Committing the whole log keeps them, as a newly elected leader would. Unacknowledged writes may
be committed too.

The program is safe to kill and rerun. It leaves an unreadable WAL unchanged, so that etcd reports the error.
"""

import fcntl
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, BinaryIO

from etcd_operator.agent.common.outcome import FailedError, exit_immediately, run_on_directory
from etcd_operator.agent.datadir.clean import data_in_use_problem
from etcd_operator.agent.datadir.protobuf import DamagedError
from etcd_operator.agent.datadir.wal import Kind, Log

_SEGMENT = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.wal")


def commit_all(directory: Path) -> dict[str, Any]:
    """Mark the whole WAL as committed. Return the old and new commit index, or the reason for doing nothing.

    Raises `FailedError` if etcd is using the directory, and `OSError` if a file operation fails.
    """
    if problem := data_in_use_problem(directory):
        raise FailedError(problem)
    paths = list_wal_segments(directory)
    if not paths:
        return {"left": "there is no log"}
    *older, newest = paths
    with newest.open("r+b") as last:
        try:
            fcntl.lockf(last, fcntl.LOCK_EX | fcntl.LOCK_NB)  # etcd needs the same lock, so it cannot start now.
        except BlockingIOError:
            raise FailedError(f"{directory} is in use: an etcd runs on it") from None
        try:
            log = read_log(older, last)
        except DamagedError as error:
            return {"left": f"the log is damaged: {error}"}
        state = log.with_all_committed()
        if state != log.state:
            _append(last, log.offset, state.record(log.crc))
    return {"was": log.state.commit, "committed": state.commit}


def list_wal_segments(directory: Path) -> list[Path]:
    """Return a member's WAL files, oldest first."""
    return sorted(path for path in (directory / "member" / "wal").glob("*.wal") if _SEGMENT.fullmatch(path.name))


def read_log(older: Sequence[Path], last: BinaryIO) -> Log:
    """Read enough of the newest segments to find an entry and a hard state. The last one may have no entry yet."""
    for first in range(len(older), -1, -1):
        log = Log()
        for path in older[first:]:
            with path.open("rb") as segment:
                log.read(segment, _size(segment), last=False)
        last.seek(0)  # Do not reopen the file: closing any of its descriptors releases the lock.
        log.read(last, _size(last), last=True)
        if {Kind.ENTRY, Kind.STATE} <= log.record_kinds:
            break
    return log


def _append(segment: BinaryIO, offset: int, record: bytes) -> None:
    """Append a record at `offset`. Discard any torn write after it, as etcd does at startup."""
    size = _size(segment)
    segment.truncate(offset)
    segment.truncate(size)
    segment.seek(offset)
    segment.write(record)
    segment.flush()
    os.fsync(segment.fileno())


def _size(segment: BinaryIO) -> int:
    return os.fstat(segment.fileno()).st_size


def main(arguments: Sequence[str]) -> int:
    """Return exit code 0 if etcd may start."""
    return run_on_directory("etcd_operator.agent.datadir.commit", __doc__, arguments, commit_all)


if __name__ == "__main__":
    exit_immediately(main(sys.argv[1:]))
