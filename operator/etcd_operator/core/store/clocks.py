"""Finds the times in a store that a wrong clock may have written. Revisions have a certain order, and times do not.

The store does not show which of two clocks was right. A search by time therefore refuses, and never chooses one.
"""

from collections.abc import Sequence
from typing import Final

from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.continuous import IDLE_SEGMENT_SECONDS
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import Span, find_step_back, from_milliseconds, to_milliseconds
from etcd_operator.core.store.windows import Base

#: A longer segment is from a release before 0.3.0, and spans an outage or a jump of the recorder's clock.
MAX_SEGMENT_MS: Final = (IDLE_SEGMENT_SECONDS + 30) * 1000
#: How far the recorder's clock may differ from that of a backup's pod, or from the operator's.
MAX_NODE_SKEW_MS: Final = 60_000


def describe_doubt(spans: Sequence[Span], backup: BackupManifest, time_ms: int) -> str:
    """Say why a replay from the backup cannot find the revision at this time, or return "" if it can.

    Args:
        spans: Those that the replay could read. A pack for which `needs_segments` is true is replaced by its segments.
    """
    timed = [span for span in spans if span.is_timed]
    if time_ms < min((to_milliseconds(Base.of(backup).started_at), *(span.since_ms for span in timed))):
        return ""
    holders = [span for span in timed if span.since_ms <= time_ms <= span.until_ms]
    step = find_step_back(timed)
    if step and max((time_ms, *(span.until_ms for span in holders))) > step.since_ms:
        return str(step)
    if long := next((span for span in holders if span.until_ms - span.since_ms > MAX_SEGMENT_MS), None):
        start, end = (timestamp(from_milliseconds(ms)) for ms in (long.since_ms, long.until_ms))
        return f"From {start} to {end}, the recorder paused or its clock jumped, at revision {long.last_revision}."
    if any(_contradicts(span, backup) for span in timed):
        return f"The clocks of the recorder and of backup {backup.name} disagree about revision {backup.revision}."
    return ""


def needs_segments(pack: Span, backup: BackupManifest, time_ms: int, ends_ms: set[int]) -> bool:
    """Whether the pack's name could hide a wrong time. `ends_ms` has the end of each file of the timeline."""
    has_time = pack.since_ms <= time_ms <= pack.until_ms
    has_backup = backup.revision in pack.revisions or backup.latest_revision + 1 in pack.revisions
    follows_restart = pack.since_ms <= time_ms and pack.since_ms not in ends_ms
    return has_time or has_backup or follows_restart


def _contradicts(span: Span, backup: BackupManifest) -> bool:
    """Whether the backup has a write from long after its own time, or lacks one from long before it."""
    base = Base.of(backup)
    if span.first_revision <= base.revision:
        return span.since_ms > to_milliseconds(base.usable_from) + MAX_NODE_SKEW_MS
    lacks_writes = backup.confirmed and base.latest_revision < span.first_revision - 1
    return lacks_writes and span.since_ms < to_milliseconds(base.started_at) - MAX_NODE_SKEW_MS
