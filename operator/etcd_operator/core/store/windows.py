"""Computes the recovery windows from base backups and segments."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import accumulate
from typing import Self

from etcd_operator.core.kube.timestamps import parse_timestamp, timestamp
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import (
    MAX_INTERRUPTION_MS,
    Recording,
    Span,
    find_step_back,
    from_milliseconds,
    timeline_of,
    to_milliseconds,
)

_SECOND = timedelta(seconds=1)


@dataclass(frozen=True, kw_only=True, slots=True)
class Base:
    """A base backup, from which a replay can start.

    Attributes:
        revision, latest_revision: The bounds of the snapshot's revision. See `BackupManifest`.
        started_at, completed_at: Rounded down to a whole second.
    """

    name: str
    timeline: str
    revision: int
    latest_revision: int
    started_at: datetime
    completed_at: datetime

    @classmethod
    def of(cls, manifest: BackupManifest) -> Self:
        return cls(
            name=manifest.name,
            timeline=timeline_of(manifest.namespace, manifest.timeline_id),
            revision=manifest.revision,
            latest_revision=manifest.latest_revision,
            started_at=parse_timestamp(manifest.started_at),
            completed_at=parse_timestamp(manifest.completed_at),
        )

    @property
    def usable_from(self) -> datetime:
        """The earliest recovery time: a time after all revisions in the snapshot."""
        return self.completed_at + _SECOND

    def reach(self, recording: Recording) -> int:
        """Return the highest revision to which a replay can advance from this base."""
        return recording.reach(self.timeline, self.revision)


@dataclass(frozen=True, kw_only=True, slots=True)
class Window:
    """A recovery window. Any point in time from `start` to `end`, inclusive, can be restored."""

    timeline: str
    start: datetime
    end: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class UntimedPeriod:
    """A period in which these revisions were written, at unknown times."""

    start: datetime
    end: datetime
    first_revision: int
    last_revision: int

    def estimate_time(self, revision: int, since: datetime) -> datetime:
        """Spread the revisions evenly, so that they do not look like one burst. Each may follow `since`."""
        start = max(self.start, min(since, self.end))
        share = (revision - self.first_revision + 1) / (self.last_revision - self.first_revision + 1)
        return start + (self.end - start) * share

    def __str__(self) -> str:
        revisions = describe_revisions(self.first_revision, self.last_revision)
        return f"The period from {timestamp(self.start)} to {timestamp(self.end)} has {revisions}, without exact times."


def describe_revisions(first: int, last: int) -> str:
    return f"revision {first}" if first == last else f"revisions {first} to {last}"


@dataclass(frozen=True, kw_only=True, slots=True)
class Target:
    """The recovery point: a time or a revision. If neither is set, it is the latest point."""

    time: datetime | None = None
    revision: int | None = None

    def __str__(self) -> str:
        if self.time:
            return timestamp(self.time)
        return f"revision {self.revision}" if self.revision else "the latest revision"


def find_windows(bases: Sequence[Base], recording: Recording) -> list[Window]:
    """Return the recovery windows, oldest first. Times are whole seconds, so that a user can request them exactly."""
    windows: list[Window] = []
    parts = (window for base in bases for window in _windows_of_base(base, recording))
    for window in sorted(parts, key=lambda window: (window.timeline, window.start)):
        if windows and windows[-1].timeline == window.timeline and window.start <= windows[-1].end:
            windows[-1] = replace(windows[-1], end=max(windows[-1].end, window.end))
        else:
            windows.append(window)
    return sorted(windows, key=lambda window: window.start)


def _windows_of_base(base: Base, recording: Recording) -> Iterator[Window]:
    """Yield the periods that a replay from this base can restore."""
    reach = base.reach(recording)
    invalid_times = [span.since_ms for span in recording.invalid_after(base.timeline, base.revision)]
    spans = [
        span
        for span in recording.of_timeline(base.timeline)
        if span.is_timed and span.first_revision <= reach + 1 and base.latest_revision <= span.last_revision
    ]
    if step := find_step_back(spans):
        invalid_times.append(step.since_ms)
    for since_ms, until_ms in _join_periods(spans):
        start = max(base.usable_from, _round_up(from_milliseconds(since_ms)))
        end = from_milliseconds(min((until_ms, *invalid_times))).replace(microsecond=0)
        if start <= end:
            yield Window(timeline=base.timeline, start=start, end=end)


def _join_periods(spans: Sequence[Span]) -> list[tuple[int, int]]:
    """Return the periods that the spans cover in Unix milliseconds, including short interruptions between them."""
    periods: list[tuple[int, int]] = []
    for span in sorted(spans, key=lambda span: span.since_ms):
        if periods and span.since_ms <= periods[-1][1] + MAX_INTERRUPTION_MS:
            since_ms, until_ms = periods[-1]
            periods[-1] = since_ms, max(until_ms, span.until_ms)
        else:
            periods.append((span.since_ms, span.until_ms))
    return periods


def _round_up(time: datetime) -> datetime:
    return time.replace(microsecond=0) + _SECOND if time.microsecond else time


def can_reach(base: Base, target: Target, recording: Recording) -> bool:
    """Whether a replay from the base reaches exactly the target, which is a time or a revision."""
    if target.time:
        return any(window.start <= target.time <= window.end for window in _windows_of_base(base, recording))
    return base.latest_revision <= (target.revision or 0) <= base.reach(recording)


def find_rewind(manifest: BackupManifest, target: Target, recording: Recording) -> int | None:
    """Return the revision in the backup's own history from which the target is reached, or None if there is none.

    A snapshot has every revision since etcd's last compaction. A target time also needs a segment that shows it.
    """
    base, oldest = Base.of(manifest), max(manifest.compacted_revision, 1)
    if target.time is None:
        revision = target.revision or 0
        return revision if oldest <= revision < base.latest_revision and revision <= base.reach(recording) else None
    time_ms = to_milliseconds(target.time)
    for span in recording.of_timeline(base.timeline) if target.time < base.usable_from else ():
        start = span.first_revision - 1
        is_valid = recording.reach(base.timeline, start) >= span.last_revision
        if span.since_ms <= time_ms <= span.until_ms and oldest <= start <= base.revision and is_valid:
            return start
    return None


def find_untimed_periods(recording: Recording, timeline: str) -> Iterator[UntimedPeriod]:
    """Yield the periods in which the recorder was interrupted and etcd had writes, oldest first."""
    spans = [span for span in recording.of_timeline(timeline) if span.is_timed]
    for earlier, later in zip(accumulate(spans, _further), spans[1:], strict=False):
        if later.first_revision > earlier.last_revision + 1:
            yield UntimedPeriod(
                start=from_milliseconds(earlier.until_ms),
                end=from_milliseconds(later.since_ms),
                first_revision=earlier.last_revision + 1,
                last_revision=later.first_revision - 1,
            )


def describe_untimed_periods(
    manifests: Sequence[BackupManifest], recording: Recording
) -> Iterator[tuple[UntimedPeriod, str]]:
    """Describe the periods of these backups' timelines, with the revisions that cannot be restored."""
    bases = list(map(Base.of, manifests))
    for timeline in sorted({base.timeline for base in bases}):
        restorable = sorted(
            (manifest.compacted_revision, base.reach(recording))
            for manifest, base in zip(manifests, bases, strict=True)
            if base.timeline == timeline
        )
        for period in find_untimed_periods(recording, timeline):
            first = period.first_revision
            for oldest, newest in restorable:
                first = newest + 1 if oldest <= first <= newest else first
            last = min((period.last_revision, *(oldest - 1 for oldest, _ in restorable if oldest > first)))
            lost = f"No backup reaches {describe_revisions(first, last)}."
            yield period, f"{period} {lost if first <= last else 'Each can be restored by its number.'}"


def _further(first: Span, second: Span) -> Span:
    return max(first, second, key=lambda span: (span.last_revision, span.until_ms))


def describe_nearest(target: Target, manifests: Sequence[BackupManifest], recording: Recording) -> str:
    """Name the restorable points just before and just after the target."""
    bases = list(map(Base.of, manifests))
    if time := target.time:
        windows = find_windows(bases, recording)
        earlier = max((window.end for window in windows if window.end < time), default=None)
        later = min((window.start for window in windows if window.start > time), default=None)
        points = [timestamp(point) for point in (earlier, later) if point]
    else:
        revision = target.revision or 0
        ends = (max(base.reach(recording), base.latest_revision) for base in bases)
        lower = max((end for end in ends if end < revision), default=None)
        starts = (start for manifest in manifests for start in (manifest.compacted_revision, manifest.latest_revision))
        higher = min((start for start in starts if start > revision), default=None)
        points = [f"revision {point}" for point in (lower, higher) if point]
    if not points:
        return "There is no recovery window. Choose a backup by its name."
    if len(points) == 1:
        return f"The nearest recovery point is {points[0]}."
    return f"The nearest recovery points are {' and '.join(points)}."
