"""Let no write go that a member has in its log: `python3 -m etcd_operator.agent.datadir.commit DIRECTORY`.

It runs before etcd is started with `--force-new-cluster`, which throws away what the member does not know to be
committed. Of that a member hears with the next message, and writes it down with the next entry: when it is killed, the
last writes that clients were told are safe stand in its log without that. So all of the log is noted as committed, as a
leader would do that the others had elected. A write that nobody was told of may then have been done as well.

Safe to be killed, and to run again at any time. What etcd could not read is left as it is: etcd tells why.
"""

import fcntl
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, BinaryIO

from etcd_operator.agent.common.outcome import FailedError, leave, run_on_directory
from etcd_operator.agent.datadir.clean import refuse_data_in_use
from etcd_operator.agent.datadir.protobuf import DamagedError
from etcd_operator.agent.datadir.wal import Kind, Log

_SEGMENT = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.wal")


def commit_all(directory: Path) -> dict[str, Any]:
    """Note all of the log in a member's data directory as committed; what was and is, or why nothing was done.

    Raises `FailedError` where an etcd has it open, `OSError` for what the file system refuses.
    """
    if refused := refuse_data_in_use(directory):
        raise FailedError(refused)
    found = segments(directory)
    if not found:
        return {"left": "there is no log"}
    *older, newest = found
    with newest.open("r+b") as last:
        try:
            fcntl.lockf(last, fcntl.LOCK_EX | fcntl.LOCK_NB)  # as etcd locks it, which cannot start meanwhile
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


def segments(directory: Path) -> list[Path]:
    """The files of a member's log, the newest last."""
    return sorted(each for each in (directory / "member" / "wal").glob("*.wal") if _SEGMENT.fullmatch(each.name))


def read_log(older: Sequence[Path], last: BinaryIO) -> Log:
    """What the log amounts to, from the newest segment on that tells its end: the last may have no entry yet."""
    for first in range(len(older), -1, -1):
        log = Log()
        for path in older[first:]:
            with path.open("rb") as segment:
                log.read(segment, _size(segment), last=False)
        last.seek(0)  # it is not opened again: the lock would go with the first one that is closed
        log.read(last, _size(last), last=True)
        if {Kind.ENTRY, Kind.STATE} <= log.found:
            break
    return log


def _append(segment: BinaryIO, offset: int, record: bytes) -> None:
    """Write a record where the log ends. A torn write behind that goes, as etcd has it go when it starts."""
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
    """Run the program; 0 when etcd may start."""
    return run_on_directory("etcd_operator.agent.datadir.commit", __doc__, arguments, commit_all)


if __name__ == "__main__":
    leave(main(sys.argv[1:]))
