"""Report a member's last WAL entry: `python3 -m etcd_operator.agent.datadir.last_entry DIRECTORY`.

In any majority, the member whose last entry has the highest (term, index) has every acknowledged write. Raft elects
leaders by the same rule. The program is read-only.
"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.outcome import exit_immediately, run_on_directory
from etcd_operator.agent.datadir.commit import list_wal_segments, read_log
from etcd_operator.agent.datadir.protobuf import DamagedError


def last_entry(directory: Path) -> dict[str, Any]:
    """Return the term and index of the last entry that `commit_all` keeps, or zeros and the read error."""
    problem = "there is none"
    try:
        if paths := list_wal_segments(directory):
            with paths[-1].open("rb") as last:
                log = read_log(paths[:-1], last)
            return {"term": log.term, "index": log.end}
    except (DamagedError, OSError) as error:
        problem = str(error)
    return {"term": 0, "index": 0, "unread": problem}


def main(arguments: Sequence[str]) -> int:
    """Return exit code 0, even for an unreadable WAL."""
    return run_on_directory("etcd_operator.agent.datadir.last_entry", __doc__, arguments, last_entry)


if __name__ == "__main__":
    exit_immediately(main(sys.argv[1:]))
