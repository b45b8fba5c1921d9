"""Decides when an attempt to save or delete a backup has stalled.

While a member sends a snapshot, it cannot reuse the pages that later writes free, so its database grows toward the
quota. Any attempt also holds its volume and delays the schedule. The controller enforces the limits, because a frozen
process cannot stop itself and an init container cannot have a probe.

The times are kept in memory. A restart of the operator therefore delays a stop, and never causes one.
"""

from dataclasses import dataclass, replace
from datetime import timedelta

from etcd_operator.controllers.backup.resources import CONTAINER
from etcd_operator.controllers.backup.state import Observation, last_started_container
from etcd_operator.core.etcd.durations import time_for_data
from etcd_operator.core.helper.progress import ProgressReport

#: Applies while the snapshot stream may be open. It exceeds the agent's own limit for a member that sends no data.
#: Progress is reported after each part of an upload, so a store must accept about 100 KiB/s.
STREAM_STALL_TIMEOUT = timedelta(minutes=2)
#: Applies to the other phases and to a deletion. It exceeds the agent's own limits for requests to etcd and the store.
STALL_TIMEOUT = timedelta(minutes=10)
#: Most containers of a test restore report no progress. Each may run this long, plus a time for each GiB of snapshot.
TEST_RESTORE_TIMEOUT, TEST_RESTORE_TIME_PER_GIB = timedelta(minutes=30), timedelta(hours=1)


@dataclass(frozen=True, kw_only=True, slots=True)
class Activity:
    """What the controller has observed of the running container. The times are monotonic seconds."""

    pod_uid: str
    container: str
    #: The last progress that the container reported, or None if it never did.
    progress: ProgressReport | None = None
    #: When `progress` last changed, or else when the container was first observed.
    changed_at: float
    #: Since when every request has found the container silent. None unless the last one did.
    silent_since: float | None = None


def track_activity(previous: Activity | None, observed: Observation, now: float) -> Activity | None:
    """Update the activity with an observation at the monotonic time `now`. Return None unless a container runs."""
    pod = observed.active_pod
    if pod is None or pod.is_terminating:
        return None
    container = last_started_container(pod)
    if not container or not pod.container(container).running:
        return None
    activity = previous
    if activity is None or (activity.pod_uid, activity.container) != (pod.uid, container):
        activity = Activity(pod_uid=pod.uid, container=container, changed_at=now)
    if observed.progress and observed.progress != activity.progress:
        activity = replace(activity, progress=observed.progress, changed_at=now)
    if not observed.is_silent:
        return replace(activity, silent_since=None)
    return replace(activity, silent_since=now) if activity.silent_since is None else activity


def find_stall(activity: Activity | None, observed: Observation, now: float) -> str:
    """Return the cause and the advice if the attempt has exceeded its limit at the monotonic time `now`, or else ""."""
    if activity is None:
        return ""
    unchanged_for = timedelta(seconds=now - activity.changed_at)
    if observed.backup.metadata.deletion_timestamp:
        return _describe(unchanged_for, STALL_TIMEOUT, "deleting the stored backup", "the store")
    if activity.container != CONTAINER:
        snapshot_bytes = observed.backup.status.snapshot_bytes or 0
        limit = TEST_RESTORE_TIMEOUT + TEST_RESTORE_TIME_PER_GIB * (snapshot_bytes / 2**30)
        if unchanged_for < limit:
            return ""
        return (
            f"Container {activity.container} of the test restore did not finish within {_format_minutes(limit)}. "
            "Check the store, the node's disk and spec.helpers.resources."
        )
    progress = activity.progress
    if activity.silent_since is not None:
        # The process may have opened the stream after its last report.
        limit = STALL_TIMEOUT if progress and _has_read_snapshot(progress) else STREAM_STALL_TIMEOUT
        silent_for = timedelta(seconds=now - activity.silent_since)
        return _describe(silent_for, limit, "its process did not respond", "the store's volume and the pod's node")
    if observed.progress is None or progress is None:
        return ""  # The backup may be advancing where the operator cannot see it.
    if progress.phase == "Connecting":
        # This includes hashing the keys, which the agent limits by the size of the database.
        limit = STALL_TIMEOUT + time_for_data(progress.total)
        return _describe(unchanged_for, limit, "connecting to the members", "the members")
    if progress.phase == "Saving" and not _has_read_snapshot(progress):
        return _describe(unchanged_for, STREAM_STALL_TIMEOUT, "saving the snapshot", "the store and the network to it")
    return _describe(unchanged_for, STALL_TIMEOUT, "waiting for the store", "the store and the network to it")


def _has_read_snapshot(progress: ProgressReport) -> bool:
    return progress.phase == "Verifying" or (progress.phase == "Saving" and progress.done >= progress.total)


def _describe(elapsed: timedelta, limit: timedelta, situation: str, suspects: str) -> str:
    if elapsed < limit:
        return ""
    return f"The pod made no progress for {_format_minutes(limit)} while {situation}. Check {suspects}."


def _format_minutes(duration: timedelta) -> str:
    return f"{duration // timedelta(minutes=1)} minutes"
