"""Mark a member's whole WAL as committed.

This runs before `etcd --force-new-cluster`, which discards entries above the stored commit index. That index lags:
a member learns of a commit from a later Raft message, and persists the index only with its next entry. The log of a
killed member can therefore hold acknowledged writes above that index. Committing the whole log keeps these writes, as a
newly elected leader would. Unacknowledged writes may be committed too.

The program is safe to kill and rerun. It leaves a damaged WAL unchanged, so that etcd reports the error.
"""

import fcntl
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, BinaryIO

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.datadir.clean import check_not_in_use
from etcd_operator.agent.datadir.wal import Kind, Log
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.protobuf import DamagedError

_SEGMENT = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.wal")


def commit_all(directory: Path) -> dict[str, Any]:
    """Mark the whole WAL as committed. Return the old and new commit index, or the reason for doing nothing.

    Raises `AgentError` if etcd is using the directory, and `OSError` if a file operation fails.
    """
    check_not_in_use(directory)
    paths = list_wal_segments(directory)
    if not paths:
        return {"skipped": "The write-ahead log does not exist."}
    *older, newest = paths
    with newest.open("r+b") as last:
        try:
            fcntl.lockf(last, fcntl.LOCK_EX | fcntl.LOCK_NB)  # etcd needs the same lock, so it cannot start now.
        except BlockingIOError:
            raise AgentError(ErrorCode.DATA_IN_USE, f"Data directory {directory} is in use by etcd.") from None
        try:
            log = read_log(older, last)
        except DamagedError as error:
            return {"skipped": f"The write-ahead log is damaged: {error}."}
        state = log.with_all_committed()
        if state != log.state:
            _append(last, log.offset, state.record(log.crc))
    return {"previously_committed": log.state.commit, "committed": state.commit}


def last_entry(directory: Path) -> dict[str, Any]:
    """Return the term and index of the last entry that `commit_all` would keep, or zeros and why there is none.

    In any majority, the member whose last entry has the highest (term, index) has every acknowledged write. Raft elects
    leaders by the same rule. This function is read-only.

    Raises:
        OSError: The log is not accessible. It may still be the most recent one, so callers must not skip it.
    """
    problem = "the write-ahead log does not exist"
    try:
        if paths := list_wal_segments(directory):
            with paths[-1].open("rb") as last:
                log = read_log(paths[:-1], last)
            return {"term": log.term, "index": log.end}
    except DamagedError as error:
        problem = str(error)
    return {"term": 0, "index": 0, "read_error": problem}


def list_wal_segments(directory: Path) -> list[Path]:
    """Return a member's WAL files, oldest first. Raises `OSError` if they cannot be listed, which `glob` would hide."""
    try:
        return sorted(path for path in (directory / "member" / "wal").iterdir() if _SEGMENT.fullmatch(path.name))
    except FileNotFoundError:
        return []


def read_log(older: Sequence[Path], last: BinaryIO) -> Log:
    """Read enough of the newest segments to find an entry and a hard state. The last may have no entry yet."""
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
