"""Combines the recorder's report with the schedule's backups into what can be restored."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise

from etcd_operator.api.continuous import RecoveryWindow
from etcd_operator.api.schedule import MAX_RECOVERY_WINDOWS
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.core.store.segments import (
    Recording,
    Span,
    find_step_back,
    from_milliseconds,
    timeline_id_in,
    timeline_of,
    to_milliseconds,
)
from etcd_operator.core.store.windows import Base, Window, find_windows

#: How far beyond its interval the recorder may be behind before the present window gets an end. An upload fits in this.
MAX_EXTRA_LAG_SECONDS = 5.0
#: A window that starts this close to the end of a hibernation follows that hibernation.
MAX_RESUME_DELAY = timedelta(minutes=10)


def should_record(observed: Observation) -> bool:
    is_enabled = observed.schedule.spec.continuous.enabled and not observed.is_suspended
    return is_enabled and observed.cluster.bootstrap is not None and bool(observed.cluster.access.clients)


def seconds_until_late(observed: Observation) -> float:
    """Return how much further the recorder may fall behind. The result is negative if it is late."""
    report, interval = observed.recorder.report, observed.schedule.spec.continuous.interval
    return interval.total_seconds() + MAX_EXTRA_LAG_SECONDS - (report.lag_seconds if report else 0)


def current_span(observed: Observation) -> Span | None:
    """Return the end of the recording if the recorder keeps up with the cluster's present data, otherwise None."""
    report = observed.recorder.report
    if not should_record(observed) or report is None or report.idle is None or seconds_until_late(observed) < 0:
        return None
    return report.idle if timeline_id_in(report.idle.timeline) == observed.timeline_id else None


def present_base(observed: Observation) -> BackupRecord | None:
    """Return the base of the open window. The segments reach a new backup only up to an interval later."""
    if (span := current_span(observed)) is None:
        return None
    until = from_milliseconds(span.until_ms)
    usable = (item for item in reversed(observed.base_backups) if base_of(observed, item).usable_from <= until)
    return next((item for item in usable if reaches(observed, item, span)), None)


def outdated_base(observed: Observation) -> str | None:
    """Return the name of the latest base if a recovery from it would undo a change of users or roles."""
    own = (backup for backup in reversed(observed.base_backups) if backup.timeline_id == observed.timeline_id)
    latest, report = next(own, None), observed.recorder.report
    if latest is None:
        return None
    if report is None or report.auth_version is None:  # An outage does not undo the change.
        return latest.name if latest.name == observed.schedule.status.internal.outdated_base else None
    return latest.name if latest.auth_version != report.auth_version else None


def base_of(observed: Observation, backup: BackupRecord) -> Base:
    """The status of an EtcdBackup lacks the upper bound of its revision, which only a replay needs."""
    return Base(
        name=backup.name,
        timeline=timeline_of(observed.schedule.metadata.namespace, backup.timeline_id),
        revision=backup.revision,
        latest_revision=backup.revision,
        started_at=backup.taken_at,
        completed_at=backup.completed_at or backup.created_at,
    )


def reaches(observed: Observation, backup: BackupRecord, span: Span) -> bool:
    """Whether a replay from the backup reaches the end of the span."""
    base, recording = base_of(observed, backup), observed.recorder.recording or Recording()
    return base.timeline == span.timeline and base.reach(recording) >= span.last_revision


def precedes_step_back(observed: Observation, backup: BackupRecord) -> bool:
    """Whether the recorder's clock went back after the backup, which ends its recovery window."""
    spans = (observed.recorder.recording or Recording()).of_timeline(base_of(observed, backup).timeline)
    return find_step_back(span for span in spans if span.last_revision >= backup.revision) is not None


def is_recording_restorable(observed: Observation) -> bool:
    """Whether the recorder has reported the end of its recording, and a replay from some base reaches it."""
    span = observed.recorder.report.idle if observed.recorder.report else None
    return span is not None and any(reaches(observed, backup, span) for backup in reversed(observed.base_backups))


def bases(observed: Observation) -> list[Base]:
    return [base_of(observed, backup) for backup in observed.base_backups]


def recovery_windows(observed: Observation) -> tuple[RecoveryWindow, ...]:
    """Return the value of `status.recoveryWindows`."""
    recording, span = replayable_recording(observed), current_span(observed)
    if recording is None:
        return tuple(
            filter(None, (_keep(observed, window) for window in observed.schedule.status.recovery_windows or ()))
        )
    windows = find_windows(bases(observed), recording.with_spans([span] if span else []))
    return tuple(
        RecoveryWindow(
            cluster_id=timeline_id_in(window.timeline),
            start=window.start,
            end=None if span and _grows_with(window, span) else window.end,
            after_hibernation=_follows_hibernation(observed, window, windows) or None,
        )
        for window in windows[-MAX_RECOVERY_WINDOWS:]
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
    resumed_at, reported = observed.cluster.resumed_at, observed.schedule.status.recovery_windows or ()
    if any(earlier.after_hibernation and earlier.start == window.start for earlier in reported):
        return True
    if resumed_at is None or abs(window.start - resumed_at) >= MAX_RESUME_DELAY:
        return False
    return window == next((item for item in windows if item.end >= resumed_at), None)


def _grows_with(window: Window, span: Span) -> bool:
    return window.timeline == span.timeline and window.end >= from_milliseconds(span.until_ms).replace(microsecond=0)


def _keep(observed: Observation, window: RecoveryWindow) -> RecoveryWindow | None:
    """Reduce a reported window to what is still certain, while no recorder has said what the store has.

    The operator created each backup, and would have closed the window then if the recorder had stopped.
    """
    backups = [backup for backup in observed.base_backups if backup.timeline_id == window.cluster_id]
    if not backups:
        return None
    start = max(window.start, base_of(observed, backups[0]).usable_from)
    end: datetime = window.end or max(start, backups[-1].created_at)
    return window.model_copy(update={"start": start, "end": end}) if start <= end else None
