"""Chooses the base backups and the revisions that show what happened to a cluster during a period."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import pairwise
from typing import Final

from etcd_operator.core.kube.timestamps import parse_timestamp, timestamp
from etcd_operator.core.problem import sentences
from etcd_operator.core.store.listing import Catalog, StoredBackup, timeline_of_backup
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.segments import find_step_back, from_milliseconds
from etcd_operator.core.store.selection import Point, Query, describe_unrecognized, point_at
from etcd_operator.core.store.timelines import Timeline, Timelines
from etcd_operator.core.store.windows import Base, Target, UntimedPeriod, describe_revisions, find_untimed_periods

#: Reading this many revisions from the indexes of packs takes about as long as reading a base backup.
_REVISIONS_PER_BASE: Final = 500_000


def find_last_point(catalog: Catalog, query: Query) -> Point | None:
    """Return the last point of the only head, or None if `select` must choose or refuse.

    `select` refuses the latest point after a mass deletion or a gap. That is when users need the history most.
    """
    catalog = query.part_of(catalog)
    timelines = Timelines.of(catalog, query.cluster)
    heads = timelines.heads()
    if query.name or query.target != Target() or len(heads) != 1 or catalog.find_files_with_later_data():
        return None
    bases = catalog.of_timeline(heads[0].name).bases or _earlier_bases(catalog, timelines, heads[0].cluster)
    if not bases:
        return None
    point = point_at(catalog, bases[-1], catalog.reach(bases[-1]))
    return replace(point, note=_describe_later_writes(catalog, heads[0], point))


def _describe_later_writes(catalog: Catalog, head: Timeline, point: Point) -> str:
    """Name the unusable backup or the gap that follows the point, or return "" if there is none."""
    lost = [backup for backup in _lost_backups(catalog, point) if parse_timestamp(backup.time) >= point.time]
    if lost:
        return f"Later writes may be missing. {lost[-1].describe_problem()}"
    reached = max(point.revision or 0, point.base.latest_revision)
    recorded = catalog.recording.last_revision(head.name)
    if timeline_of_backup(point.base) == head.name and recorded > reached:
        revisions = describe_revisions(reached + 1, recorded)
        note = f"Later writes are missing. Because of a gap, only the next base backup makes {revisions} readable."
        return sentences(note, catalog.describe_damaged_files())
    return ""


def can_advance(catalog: Catalog, start: Point, end: Point) -> bool:
    """Whether the segments lead from one point to the other, and are faster to read than a second base backup."""
    timeline, first, last = timeline_of_backup(start.base), start.revision or 0, end.revision or 0
    if start.branch or end.branch or timeline != timeline_of_backup(end.base):
        return False
    is_near = max(start.base.latest_revision, end.base.revision - _REVISIONS_PER_BASE) <= first <= last
    return is_near and catalog.recording.reach(timeline, first - 1) >= last


def split_period(catalog: Catalog, query: Query, since: datetime, end: Point) -> list[Point]:
    """Return the parts of the period, oldest first. Each is a base backup, and the revision to read up to.

    A gap in the continuous backup separates two parts. So does a restore, because the period includes the cluster's
    earlier timelines with the writes that the restore discarded.
    """
    catalog = query.part_of(catalog)
    bases = _bases_until(catalog, Timelines.of(catalog, query.cluster), end)
    preceding = [index for index, base in enumerate(bases) if Base.of(base).usable_from <= since]
    parts: list[Point] = []
    for base in bases[max(preceding, default=0) :]:
        if parts and _includes(parts[-1], base):
            continue
        parts.append(point_at(catalog, base, catalog.reach(base)))
    if end.branch is None and end.revision is not None:
        parts[-1] = replace(end, base=parts[-1].base)
    causes = sentences(describe_unrecognized(catalog.unrecognized_files), catalog.describe_damaged_files())
    in_gaps = causes if len(parts) > 1 else ""
    spans = catalog.recording.of_timeline(timeline_of_backup(end.base))
    step = find_step_back(span for span in spans if span.last_revision >= parts[0].base.revision)
    return [*parts[:-1], replace(parts[-1], note=sentences(end.note, in_gaps, str(step or "")))]


@dataclass(frozen=True, kw_only=True, slots=True)
class LeadIn:
    """The start of a part: the keys at revision `after`, and the writes up to `until` from the base's own history.

    Attributes:
        start, end: The writes happened in this period.
        untimed: The parts of the period in which the recorder was interrupted.
    """

    after: int
    until: int
    start: datetime
    end: datetime
    untimed: tuple[UntimedPeriod, ...] = ()

    @property
    def revisions(self) -> range:
        return range(self.after + 1, self.until + 1)

    def without_compacted(self, revision: int) -> "LeadIn":
        """Start at etcd's compacted revision, if that is later."""
        return replace(self, after=max(self.after, revision), until=max(self.until, revision))

    def period_of(self, revision: int) -> UntimedPeriod:
        """Return the shortest period that is known to have the revision."""
        for period in self.untimed:
            if period.first_revision <= revision <= period.last_revision:
                return period
        return UntimedPeriod(start=self.start, end=self.end, first_revision=self.after + 1, last_revision=self.until)


def find_lead_in(catalog: Catalog, previous: Point | None, part: Point) -> LeadIn:
    """Start the part where the previous one ends, as far as its base backup has the revisions in between."""
    assert part.revision is not None, "the point must be located"
    base, timeline, last = part.base, timeline_of_backup(part.base), min(part.revision, part.base.revision)
    started_at = Base.of(base).started_at
    if previous is None or timeline_of_backup(previous.base) != timeline or is_before_window(catalog, previous):
        return LeadIn(after=last, until=last, start=min(started_at, part.time), end=min(started_at, part.time))
    after = min(max(previous.revision or 0, base.compacted_revision), last)
    spans = catalog.recording.of_timeline(timeline)
    starts = (max(span.first_revision - 1, after) for span in spans)
    until = min((last, *(start for start in starts if catalog.recording.reach(timeline, start) >= base.revision)))
    later = (from_milliseconds(span.since_ms) for span in spans if span.is_timed and span.first_revision > until)
    end, untimed = max(previous.time, min((started_at, *later))), find_untimed_periods(catalog.recording, timeline)
    return LeadIn(after=after, until=until, start=previous.time, end=end, untimed=tuple(untimed))


def list_untimed_periods(catalog: Catalog, lead_in: LeadIn, part: Point) -> Iterator[UntimedPeriod]:
    """Yield the periods of a part whose writes have no exact times."""
    for period in find_untimed_periods(catalog.recording, timeline_of_backup(part.base)):
        first, last = max(period.first_revision, lead_in.after + 1), min(period.last_revision, part.revision or 0)
        if first <= last:
            yield replace(period, first_revision=first, last_revision=last)


def describe_unreadable_part(catalog: Catalog, since: datetime, parts: Sequence[Point]) -> str:
    """Explain why the result of `split_period` omits writes that the store may have, or return "" if it omits none."""
    lost = _lost_backups(catalog, parts[-1])

    def describe(backup: StoredBackup, following: Point) -> str:
        start = timestamp(Base.of(following.base).usable_from)
        return f"Cannot read the whole period. {backup.describe_problem()} To start after it, pass --since {start}."

    for earlier, later in reversed(list(pairwise(parts))):
        start = Base.of(later.base).started_at
        in_gap = [item for item in lost if parse_timestamp(item.time) >= earlier.time and item.may_precede(start)]
        if in_gap:
            return describe(in_gap[-1], later)
    first = Base.of(parts[0].base)
    older = [backup for backup in lost if _precedes(catalog, backup, first)]
    return describe(older[-1], parts[0]) if older and since < first.started_at else ""


def is_before_window(catalog: Catalog, point: Point) -> bool:
    """Whether no segment of the point's timeline precedes or continues it."""
    spans = catalog.recording.of_timeline(timeline_of_backup(point.base))
    return all(span.first_revision > (point.revision or point.base.revision) + 1 for span in spans)


def _precedes(catalog: Catalog, backup: StoredBackup, first: Base) -> bool:
    """Whether a backup is older than the first usable one. If its start is unknown, earlier segments suggest that."""
    if backup.started_at:
        return backup.started_at < first.started_at
    has_earlier_writes = any(
        span.first_revision <= first.revision for span in catalog.recording.written_spans(first.timeline)
    )
    return has_earlier_writes or parse_timestamp(backup.time) < first.started_at


def _lost_backups(catalog: Catalog, point: Point) -> list[StoredBackup]:
    """Return the lost backups that may be of the point's cluster."""
    lost = (backup for backup in catalog.backups if backup.is_lost)
    return [backup for backup in lost if not backup.manifest or backup.manifest.cluster_key == point.base.cluster_key]


def _bases_until(catalog: Catalog, timelines: Timelines, end: Point) -> list[BackupManifest]:
    own_timeline = catalog.of_timeline(timeline_of_backup(end.base))
    own = [base for base in own_timeline.bases if base.revision < end.base.revision] + [end.base]
    earlier = _earlier_bases(catalog, timelines, end.base.cluster_key)
    return [*(base for base in earlier if base.started_at < own[0].started_at and base not in own_timeline.bases), *own]


def _earlier_bases(catalog: Catalog, timelines: Timelines, cluster: str) -> list[BackupManifest]:
    """Return the base backups of the cluster's timelines that have ended."""
    ended: Sequence[Timeline] = [timeline for timeline in timelines.all if timelines.has_ended(timeline)]
    names = {timeline.name for timeline in ended if timeline.cluster == cluster}
    return [base for base in catalog.bases if timeline_of_backup(base) in names]


def _includes(part: Point, base: BackupManifest) -> bool:
    is_same_timeline = timeline_of_backup(part.base) == timeline_of_backup(base)
    return is_same_timeline and base.revision <= (part.revision or 0)
