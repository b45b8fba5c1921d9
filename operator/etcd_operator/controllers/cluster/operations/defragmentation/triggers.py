"""Decides whether a cluster needs a defragmentation, and when it is due.

A run is one defragmentation of several members in turn, and its trigger is the reason for it:

- Request: The user set an annotation.
- NoSpaceAlarm: A database file has reached the quota, and etcd rejects writes.
- NearQuota: A database file is near the quota, and enough of it is unused.
- UnusedSpace: Much of a database file is unused.

etcd reuses free pages, so unused space alone does no harm. UnusedSpace runs are therefore delayed, and hours apart. The
quota applies to the file size, however (BackendQuota, server/storage/quota.go). The pause between NearQuota runs is
therefore only a multiple of the last run's duration. A small database gets a short pause, which it needs because it can
fill within seconds.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import IntEnum

from etcd_operator.api.cluster.defragmentation import MAX_REQUEST_CHARACTERS, DefragmentationStatus, Trigger
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.operations.gates import Blocker
from etcd_operator.controllers.cluster.state.applied.window import opening_time
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.etcd.model import FULL_QUOTA_FRACTION, AlarmKind, MemberReport
from etcd_operator.core.kube.names import DEFRAGMENT
from etcd_operator.core.kube.timestamps import timestamp

#: Above this fraction of the quota, a file is near the quota.
NEAR_QUOTA_FRACTION = 0.8
#: The least unused space that is worth a defragmentation. A NearQuota run starts only if a file's unused space is at
#: least this fraction of the quota. An automatic run skips members in which less than this fraction of the file is
#: unused.
MIN_GAIN_FRACTION = 0.1

#: For UnusedSpace: how long the space must stay unused, and the shortest time between two runs.
UNUSED_SPACE_DELAY, UNUSED_SPACE_PAUSE = timedelta(minutes=10), timedelta(hours=6)
#: For NearQuota: the time between two runs as a multiple of the last run's duration, and its limits.
NEAR_QUOTA_PAUSE_FACTOR = 10
MIN_NEAR_QUOTA_PAUSE, MAX_NEAR_QUOTA_PAUSE = timedelta(seconds=10), timedelta(hours=1)
#: How long to wait after a failed run. Each attempt blocks the member and can fill its volume.
RETRY_DELAY = timedelta(minutes=10)


class Urgency(IntEnum):
    """How much a database file needs an automatic defragmentation."""

    NONE = 0
    UNUSED_SPACE = 1
    NEAR_QUOTA = 2
    NEARLY_FULL = 3


def _urgency(state: ClusterState, report: MemberReport) -> Urgency:
    spec = state.observed.cluster.spec
    if not spec.defragments_automatically:
        return Urgency.NONE
    quota_bytes = state.applied.spec.options.quota_backend_bytes.bytes
    size, unused = report.db_size, _unused_bytes(report)
    if size > NEAR_QUOTA_FRACTION * quota_bytes and unused >= MIN_GAIN_FRACTION * quota_bytes:
        return Urgency.NEARLY_FULL if size > FULL_QUOTA_FRACTION * quota_bytes else Urgency.NEAR_QUOTA
    limits = spec.defragmentation
    if unused >= limits.min_unused_size.bytes and 100 * unused >= limits.min_unused_percent * size:
        return Urgency.UNUSED_SPACE
    return Urgency.NONE


@dataclass(frozen=True, kw_only=True, slots=True)
class PendingDefragmentation:
    """A defragmentation of `members` that is needed or requested."""

    trigger: Trigger
    members: tuple[str, ...]
    #: The earliest start, apart from the maintenance window. `None` means now.
    not_before: datetime | None = None


def find_need(state: ClusterState, status: DefragmentationStatus) -> PendingDefragmentation | None:
    """Return the most urgent defragmentation that is needed or requested, or `None` if there is none.

    `status.fragmented_since` must be up to date.
    """
    request = requested_value(state.observed.cluster)
    if request is not None and request != status.accepted_request:
        return PendingDefragmentation(
            trigger="Request", members=tuple(member.name for member in state.membership.members)
        )
    last = status.run
    finished_at = last.finished_at if last else None
    retry_at = finished_at + RETRY_DELAY if last and finished_at and last.phase == "Failed" else None
    if has_nospace_alarm(state):
        members = members_with_reclaimable_space(state)
        not_before = retry_at if last and last.trigger == "NoSpaceAlarm" else None
        return (
            PendingDefragmentation(trigger="NoSpaceAlarm", members=members, not_before=not_before) if members else None
        )
    members = _members_with_unused_space(state)
    if cluster_urgency(state) >= Urgency.NEAR_QUOTA:
        not_before = finished_at + _near_quota_pause(finished_at - last.started_at) if last and finished_at else None
        return PendingDefragmentation(trigger="NearQuota", members=members, not_before=retry_at or not_before)
    if status.fragmented_since is None:
        return None
    not_before = status.fragmented_since + UNUSED_SPACE_DELAY
    if finished_at is not None:
        not_before = max(not_before, finished_at + UNUSED_SPACE_PAUSE)
    return PendingDefragmentation(trigger="UnusedSpace", members=members, not_before=not_before)


def _members_with_unused_space(state: ClusterState) -> tuple[str, ...]:
    """Return the members that are worth defragmenting.

    This includes members just below the thresholds that start a run. They would otherwise soon need another run.
    """
    return tuple(name for name, report in member_reports(state) if not is_compact(state, report))


def is_compact(state: ClusterState, report: MemberReport) -> bool:
    """Whether the file has too little unused space to be worth a defragmentation."""
    quota_bytes = state.applied.spec.options.quota_backend_bytes.bytes
    return _unused_bytes(report) < MIN_GAIN_FRACTION * min(report.db_size, quota_bytes)


def _near_quota_pause(last_duration: timedelta) -> timedelta:
    return min(max(NEAR_QUOTA_PAUSE_FACTOR * last_duration, MIN_NEAR_QUOTA_PAUSE), MAX_NEAR_QUOTA_PAUSE)


def due_time(state: ClusterState, trigger: Trigger, not_before: datetime | None = None) -> datetime | None:
    """Return the earliest time, from now on, to defragment a member. `None` if the maintenance window is invalid."""
    now, window = state.observed.at, state.observed.cluster.spec.defragmentation.window
    earliest = max(now, not_before or now)
    is_urgent = has_nospace_alarm(state) or cluster_urgency(state) is Urgency.NEARLY_FULL
    if window is None or trigger in ("Request", "NoSpaceAlarm") or is_urgent:
        return earliest
    opens_at = opening_time(window, earliest)
    return max(earliest, opens_at) if opens_at else None


def find_delay(state: ClusterState, need: PendingDefragmentation) -> Blocker | None:
    """Return until when the defragmentation must wait, or `None` if it is due."""
    due_at = due_time(state, need.trigger, need.not_before)
    if due_at is None:
        return Blocker(None, "The maintenance window is invalid.")
    if due_at <= state.observed.at:
        return None
    if due_at == need.not_before:
        return Blocker(None, f"The next defragmentation is due at {timestamp(due_at)}.")
    return Blocker(None, f"The maintenance window opens at {timestamp(due_at)}.")


def requested_value(cluster: EtcdCluster) -> str | None:
    """Return the annotation that requests a defragmentation, as the status stores it, or `None` if it is not set."""
    return cluster.metadata.annotations.get(DEFRAGMENT, "")[:MAX_REQUEST_CHARACTERS] or None


def cluster_urgency(state: ClusterState) -> Urgency:
    return max((_urgency(state, report) for _, report in member_reports(state)), default=Urgency.NONE)


def has_nospace_alarm(state: ClusterState) -> bool:
    return any(alarm.kind is AlarmKind.NOSPACE for alarm in state.membership.alarms)


def has_room(state: ClusterState, size_bytes: int) -> bool:
    """Whether a database of this size is far enough below the quota that a NOSPACE alarm would not soon return."""
    return size_bytes <= FULL_QUOTA_FRACTION * state.applied.spec.options.quota_backend_bytes.bytes


def members_with_reclaimable_space(state: ClusterState) -> tuple[str, ...]:
    """Return the members whose file is too close to the quota now, but would not be after a defragmentation."""
    return tuple(
        name
        for name, report in member_reports(state)
        if not has_room(state, report.db_size) and has_room(state, report.db_size_in_use)
    )


def member_reports(state: ClusterState) -> list[tuple[str, MemberReport]]:
    """Return the name of each responding member with its status, which includes the database size."""
    return [(member.name, member.report) for member in state.membership.members if member.report]


def _unused_bytes(report: MemberReport) -> int:
    return report.db_size - report.db_size_in_use
