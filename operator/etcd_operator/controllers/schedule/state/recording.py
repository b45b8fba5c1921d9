"""Combines the recorder's report with the schedule's backups into what can be restored."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import groupby, pairwise

from etcd_operator.api.continuous import RestoreWindow
from etcd_operator.api.schedule import MAX_RESTORE_WINDOWS
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.core.backup.restore_history import lost_revisions
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.continuous.segments import (
    Recording,
    Span,
    cluster_id_of,
    from_milliseconds,
    timeline_of,
    to_milliseconds,
)
from etcd_operator.core.continuous.windows import Base, Window, find_windows
from etcd_operator.core.etcd.marks import are_conclusive

#: How far beyond its interval the recorder may be behind before it counts as stopped. This covers an election, a
#: restart of its connection and a slow upload.
MAX_EXTRA_LAG_SECONDS = 30.0
#: A window that starts this close to the end of a hibernation follows that hibernation.
MAX_RESUME_DELAY = timedelta(minutes=10)


def should_record(observed: Observation) -> bool:
    is_enabled = observed.schedule.spec.continuous.enabled and not observed.is_suspended
    return is_enabled and observed.cluster_spec is not None and bool(client_url(observed))


def client_url(observed: Observation) -> str:
    endpoints = observed.cluster.endpoints
    return (endpoints.client if endpoints and observed.cluster.bootstrap else None) or ""


def current_span(observed: Observation) -> Span | None:
    """Return the end of the recording if the recorder keeps up with the cluster's present data, otherwise None."""
    report, interval = observed.recorder.report, observed.schedule.spec.continuous.interval
    if not should_record(observed) or report is None or report.idle is None:
        return None
    is_on_time = report.lag_seconds <= interval.total_seconds() + MAX_EXTRA_LAG_SECONDS
    return report.idle if is_on_time and cluster_id_of(report.idle.timeline) == observed.cluster.cluster_id else None


def unchecked_bases(observed: Observation) -> list[BackupRecord]:
    """Return the bases of recorded writes whose mark nobody has compared with etcd's, so a rollback may have lost them.

    Each backup compares the recording in its own store, and so does the recorder. The user can accept a later backup.
    """
    bases, accepted_at = list[BackupRecord](), observed.accepted_at
    runs = [list(run) for _, run in groupby(observed.good_backups, key=lambda item: (item.store, item.cluster_id))]
    for run in runs:
        is_present = run is runs[-1] and run[0].store == store_identity(observed.schedule.spec.store)
        if is_present and run[0].cluster_id == observed.cluster.cluster_id and current_span(observed):
            continue
        checked = [backup for backup in run if backup.has_recording is not None]
        if checked and checked[-1].has_recording and (not accepted_at or accepted_at <= checked[-1].taken_at):
            bases.append(checked[-1])
    return bases


def present_base(observed: Observation) -> BackupRecord | None:
    """Return the base of the open window. The segments reach a new backup only up to an interval later."""
    if (span := current_span(observed)) is None:
        return None
    until = from_milliseconds(span.until_ms)
    usable = (item for item in reversed(observed.base_backups) if base_of(observed, item).usable_from <= until)
    return next((item for item in usable if reaches(observed, item, span)), None)


def base_of(observed: Observation, backup: BackupRecord) -> Base:
    """The status of an EtcdBackup lacks the upper bound of its revision, which only a replay needs."""
    return Base(
        name=backup.name,
        timeline=timeline_of(observed.schedule.metadata.namespace, backup.cluster_id),
        revision=backup.revision,
        latest_revision=backup.revision,
        started_at=backup.taken_at,
        completed_at=backup.completed_at or backup.created_at,
        losses=tuple(lost_revisions(backup.contents.history)),
        has_conclusive_marks=are_conclusive(backup.contents.marks),
    )


def reaches(observed: Observation, backup: BackupRecord, span: Span) -> bool:
    """Whether a replay from the backup reaches the end of the span."""
    base, recording = base_of(observed, backup), observed.recorder.recording or Recording()
    return base.timeline == span.timeline and base.reach(recording) >= span.last_revision


def is_recording_restorable(observed: Observation) -> bool:
    """Whether the recorder has reported the end of its recording, and a replay from some base reaches it."""
    span = observed.recorder.report.idle if observed.recorder.report else None
    return span is not None and any(reaches(observed, backup, span) for backup in reversed(observed.base_backups))


def bases(observed: Observation) -> list[Base]:
    return [base_of(observed, backup) for backup in observed.base_backups]


def restore_windows(observed: Observation) -> tuple[RestoreWindow, ...]:
    """Return the value of `status.restoreWindows`."""
    recording, span = replayable_recording(observed), current_span(observed)
    if recording is None:
        return tuple(
            filter(None, (_keep(observed, window) for window in observed.schedule.status.restore_windows or ()))
        )
    windows = find_windows(bases(observed), recording.with_spans([span] if span else []))
    return tuple(
        RestoreWindow(
            cluster_id=cluster_id_of(window.timeline),
            start=window.start,
            end=None if span and _grows_with(window, span) else window.end,
            after_hibernation=_follows_hibernation(observed, window, windows) or None,
        )
        for window in windows[-MAX_RESTORE_WINDOWS:]
    )


def replayable_recording(observed: Observation) -> Recording | None:
    """Return the reported segments with all that is known to be invalid, or None if they are unknown."""
    recording = observed.recorder.recording
    return recording and replace(recording, invalid=(*recording.invalid, *_failed_test_spans(observed)))


def _failed_test_spans(observed: Observation) -> Iterator[Span]:
    """Yield what the last replay test has marked as invalid. The recorder finds that marker only minutes later."""
    test = observed.schedule.status.last_replay_test
    for first, second in pairwise(observed.base_backups):
        if test and test.error and test.backup == second.name:
            yield Span(
                timeline=base_of(observed, first).timeline,
                first_revision=first.revision + 1,
                last_revision=second.revision,
                since_ms=to_milliseconds(first.created_at),
            )


def _follows_hibernation(observed: Observation, window: Window, windows: Sequence[Window]) -> bool:
    """Whether this is the first window after a hibernation. A later gap has another cause."""
    resumed_at, reported = observed.cluster.resumed_at, observed.schedule.status.restore_windows or ()
    if any(earlier.after_hibernation and earlier.start == window.start for earlier in reported):
        return True
    if resumed_at is None or abs(window.start - resumed_at) >= MAX_RESUME_DELAY:
        return False
    return window == next((item for item in windows if item.end >= resumed_at), None)


def _grows_with(window: Window, span: Span) -> bool:
    return window.timeline == span.timeline and window.end >= from_milliseconds(span.until_ms).replace(microsecond=0)


def _keep(observed: Observation, window: RestoreWindow) -> RestoreWindow | None:
    """Reduce a reported window to what is still certain, while no recorder has said what the store has.

    The operator created each backup, and would have closed the window then if the recorder had stopped.
    """
    backups = [backup for backup in observed.base_backups if backup.cluster_id == window.cluster_id]
    if not backups:
        return None
    start = max(window.start, base_of(observed, backups[0]).usable_from)
    end: datetime = window.end or max(start, backups[-1].created_at)
    return window.model_copy(update={"start": start, "end": end}) if start <= end else None
