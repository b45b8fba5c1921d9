"""Tell where a member's log ends: `python3 -m etcd_operator.agent.datadir.last_entry DIRECTORY`.

Of a majority of members, the one whose last entry has the highest term, and the highest index in that, has every write
that was acknowledged: so Raft elects its leaders. Nothing is changed.
"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.outcome import leave, run_on_directory
from etcd_operator.agent.datadir.commit import read_log, segments
from etcd_operator.agent.datadir.protobuf import DamagedError


def last_entry(directory: Path) -> dict[str, Any]:
    """Term and index of the last entry that `agent.commit` would keep; 0 where the log cannot be read, and why."""
    why = "there is none"
    try:
        if found := segments(directory):
            with found[-1].open("rb") as last:
                log = read_log(found[:-1], last)
            return {"term": log.term, "index": log.end}
    except (DamagedError, OSError) as error:
        why = str(error)
    return {"term": 0, "index": 0, "unread": why}


def main(arguments: Sequence[str]) -> int:
    """Run the program; 0 whatever the log is like."""
    return run_on_directory("etcd_operator.agent.datadir.last_entry", __doc__, arguments, last_entry)


if __name__ == "__main__":
    leave(main(sys.argv[1:]))
