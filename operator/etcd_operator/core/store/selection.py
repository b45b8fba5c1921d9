"""Chooses the recovery point from a catalog. Restores, new clusters, schedules and the plugin all use `select`.

A *head* is a timeline that no restore or acceptance has ended (see `timelines`). The *latest* point is the newest
restorable revision of the only head. If another point could have data that this one lacks, `select` refuses, and names
the candidates.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Self

from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.keyrestore.deletions import DeletionQuery
from etcd_operator.core.kube.timestamps import parse_timestamp, timestamp
from etcd_operator.core.problem import count_of, list_names, sentences
from etcd_operator.core.store.branches import Branch, find_branches, find_route
from etcd_operator.core.store.continuous import IDLE_SEGMENT_SECONDS
from etcd_operator.core.store.listing import Catalog, StoredBackup, timeline_of_backup
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.restore_history import site_ids
from etcd_operator.core.store.scheduled_names import parse_schedule_name
from etcd_operator.core.store.segments import MAX_SKEW_MS, find_step_back, from_milliseconds, to_milliseconds
from etcd_operator.core.store.succession import Contents, Loss, compare_backups, find_rolled_back, restorable_series
from etcd_operator.core.store.timelines import Ancestor, KnownCluster, Timeline, Timelines, has_recorded_writes
from etcd_operator.core.store.windows import (
    Base,
    Target,
    can_reach,
    describe_nearest,
    describe_untimed_periods,
    find_rewind,
    find_windows,
)

#: A termination message has room for this many candidates.
MAX_CANDIDATES = 3
#: For this long, data without a manifest is taken to be a backup that is being verified.
MANIFEST_WAIT = timedelta(minutes=5)
#: A target time can be more recent than the last segment. The next one is due within this period.
NEXT_SEGMENT_TIMEOUT = timedelta(seconds=IDLE_SEGMENT_SECONDS + 30)
#: A recorder stores a segment every ten seconds, and an API server renews its Lease as often.
SEGMENT_WAIT = timedelta(seconds=30)
#: A timeline that is still recorded this long after a safety snapshot has most likely not been replaced.
CANCELED_RESTORE_AGE = timedelta(minutes=30)
#: The names of the segments do not show which of them has a deletion, so a held backup is offered without a replay.
LATER_WRITES_ADVICE = "To also get the writes after a backup, choose a time just before the loss."
#: What the agent prints while `may_be_recorded_soon` is true.
WAITING_FOR_SEGMENT = "Waiting for the recorder to store the requested time."
REVISION_ADVICE = "Use a revision instead of a time. To list them, run `kubectl etcd history` with an earlier --since."
_PREFIX_ADVICE = "Check its prefix or path, or use another source."


@dataclass(frozen=True, kw_only=True, slots=True)
class Query:
    """What the user has asked for. Without `name` and `target`, that is the latest point.

    Attributes:
        cluster: The EtcdCluster of `schedule`, or else the one that receives the data.
        schedule: The schedule whose part of the store is searched, or "" for the whole store.
        name: The backup to restore, or to start from if there is a target.
        command: The start of the command that restores a candidate. If it is "", messages name the fields to set.
        deletion: If a segment has this deletion, the agent asks for the revision before it instead of the latest.
    """

    cluster: KnownCluster = field(default_factory=KnownCluster)
    schedule: str = ""
    name: str = ""
    target: Target = field(default_factory=Target)
    command: str = ""
    deletion: DeletionQuery | None = None

    def part_of(self, catalog: Catalog) -> Catalog:
        return catalog.of_schedule(self.schedule, self.cluster.key) if self.schedule else catalog


@dataclass(frozen=True, kw_only=True, slots=True)
class Point:
    """A recovery point: a base backup, and the revision up to which segments are replayed onto it.

    Attributes:
        revision: The revision to reach. None for a target time, whose revision only its segment shows.
        time: The time up to which the point is known to have all writes.
        branch: The point's timeline, if the base backup belongs to an ancestor of that timeline.
        rewind: The result of `find_rewind`, if the point precedes its base backup.
        note: What the user might not expect about this choice, or "".
    """

    base: BackupManifest
    revision: int | None
    time: datetime
    branch: Branch | None = None
    rewind: int | None = None
    note: str = ""

    @property
    def timeline_id(self) -> str:
        return self.branch.timeline_id if self.branch else self.base.timeline_id

    @property
    def cluster_key(self) -> str:
        """The EtcdCluster that had this data, as "NAMESPACE/NAME"."""
        owner = self.branch or self.base
        return f"{owner.namespace}/{owner.cluster}"

    @property
    def needs_replay(self) -> bool:
        return self.revision is None or self.revision > self.base.revision or self.rewind is not None

    def to_result(self) -> dict[str, Any]:
        """Return the fields for the agent's termination message."""
        replayed_revision = self.revision if self.needs_replay else None
        manifest = self.branch.adopt(self.base) if self.branch else self.base
        return {**manifest.to_result(), "replayed_revision": replayed_revision, "time": timestamp(self.time)}


@dataclass(frozen=True, kw_only=True, slots=True)
class Candidate:
    """What the user needs to know about a point to choose it.

    Attributes:
        cluster: "NAMESPACE/NAME" of its EtcdCluster, or "" if that needs no mention.
        name, keys, is_safety_snapshot: From the base backup. `name` is "" if the timeline has no usable backup.
        may_be_drill: See `Timelines.drills_behind`.
    """

    timeline_id: str
    time: datetime
    cluster: str = ""
    name: str = ""
    revision: int = 0
    keys: int = 0
    needs_replay: bool = False
    is_safety_snapshot: bool = False
    may_be_drill: bool = False

    @classmethod
    def of(cls, point: Point) -> Self:
        return cls(
            timeline_id=point.timeline_id,
            time=point.time,
            cluster=point.cluster_key,
            name=point.base.name,
            revision=point.revision or 0,
            keys=point.base.keys,
            needs_replay=point.needs_replay,
            is_safety_snapshot=point.base.safety_snapshot,
        )


def select(catalog: Catalog, query: Query, now: datetime) -> Point | Failed:
    """Return the point that the query means, or why there is none."""
    if catalog.is_empty:
        return _refuse(ErrorCode.STORE_EMPTY, "The store has no backup.", _PREFIX_ADVICE)
    clusters = sorted({manifest.cluster_key for manifest in catalog.manifests})
    unreadable = [backup for backup in catalog.backups if backup.manifest is None]
    catalog = query.part_of(catalog)
    if clusters and not catalog.backups and not catalog.recording.spans:
        return _refuse(
            ErrorCode.BACKUP_NOT_FOUND,
            f"The store has no backup of {query.cluster.key}, only of {list_names(clusters, limit=3)}.",
            _describe_unusable(unreadable) or _PREFIX_ADVICE,
            "To use another cluster's data, name the store instead of the schedule.",
        )
    if query.name:
        return _select_named(catalog, query)
    if query.target != Target():
        return _select_target(catalog, catalog.bases, query)
    return _select_latest(catalog, query, now)


def may_be_recorded_soon(refusal: Failed, query: Query, catalog: Catalog, now: datetime) -> bool:
    """Whether the refused target time has passed, and may be in a segment that the recorder has not stored yet."""
    time = query.target.time
    is_recent = time is not None and time <= now and is_in_next_segment(time, query.part_of(catalog), now)
    return is_recent and refusal.code == ErrorCode.POINT_NOT_RESTORABLE


def is_in_next_segment(time: datetime, catalog: Catalog, now: datetime) -> bool:
    """Whether the time follows the last segment, and another one is due."""
    end = catalog.recorded_until
    if end > now + timedelta(milliseconds=MAX_SKEW_MS):  # A wrong clock hides whether the time is stored.
        return now < time + SEGMENT_WAIT
    return end.replace(microsecond=0) < time and now < end + NEXT_SEGMENT_TIMEOUT


def find_held_backups(catalog: Catalog, cluster: KnownCluster) -> list[Candidate]:
    """Return the earlier backups because of which `select` refuses the latest point of the only head."""
    timelines = Timelines.of(catalog, cluster)
    heads = timelines.heads()
    ancestry = timelines.ancestry(heads[0]) if len(heads) == 1 else []
    if ancestry and (hidden := timelines.hidden_by(heads[0])):
        return [last_candidate(catalog, timelines, hidden)]
    point = _last_point(catalog, ancestry)
    return list(_find_held(catalog, ancestry, point, timelines.accepted_at(heads[0]))) if point else []


def last_candidate(catalog: Catalog, timelines: Timelines, head: Timeline) -> Candidate:
    """Return the last point of a timeline."""
    point = _last_point(catalog, timelines.ancestry(head)[: 1 if head.is_stored else None])
    if point is None:
        return Candidate(timeline_id=head.timeline_id, time=head.last_time)
    return replace(Candidate.of(point), may_be_drill=bool(timelines.drills_behind(head)))


def describe_histories(catalog: Catalog, query: Query, heads: Sequence[Timeline]) -> str:
    """Describe the last point of each timeline, and how to restore it."""
    timelines, shown = Timelines.of(catalog, query.cluster), heads[-MAX_CANDIDATES:]
    candidates = dict.fromkeys(last_candidate(catalog, timelines, head) for head in shown)
    return describe_candidates(candidates, query, omitted=len(heads) - len(shown))


def describe_candidates(candidates: Iterable[Candidate], query: Query, *, omitted: int = 0) -> str:
    """Describe each candidate, and how to restore it."""
    descriptions = (_describe_candidate(candidate, query) for candidate in candidates)
    return sentences(*descriptions, f"To see {omitted} more, use `kubectl etcd backups`." if omitted else None)


def schedule_restore_command(namespace: str, cluster: str, schedule: str) -> str:
    """Return the `Query.command` that restores from a schedule into the EtcdCluster `cluster`."""
    return f"kubectl etcd restore -n {namespace} {cluster} --schedule {schedule}"


def snapshot_command(scope: str, etcd: str) -> str:
    """Return the `Query.command` for an UnmanagedEtcd, which the user restores from a file. `scope` has the flags."""
    return f"kubectl etcd snapshot {scope} {etcd} {etcd}.db"


def _describe_point(point: Point, query: Query) -> str:
    return _describe_candidate(Candidate.of(point), query)


def _describe_candidate(candidate: Candidate, query: Query) -> str:
    origin = "" if candidate.cluster in ("", query.cluster.key) else f" of {candidate.cluster}"
    facts = f"Timeline {candidate.timeline_id}{origin}, until {timestamp(candidate.time)}"
    if not candidate.name:
        return f"{facts}: no usable backup."
    if candidate.is_safety_snapshot:
        facts += ", a safety snapshot"
    facts += f", {count_of(candidate.keys, 'key')}" + (" and later writes" if candidate.needs_replay else "")
    if candidate.may_be_drill:
        facts += ", copied from one Kubernetes cluster to another (a drill or a failover)"
    if query.command:
        return f"{facts}: `{query.command} --from {candidate.name} --at {candidate.revision}`."
    return f"{facts}: from.name {candidate.name} and from.revision {candidate.revision}."


def _refuse(code: ErrorCode, *parts: str) -> Failed:
    return Failed(code, sentences(*parts), retryable=False)


# --- A name, a time or a revision


def _select_named(catalog: Catalog, query: Query) -> Point | Failed:
    backup = next((backup for backup in catalog.backups if backup.name == query.name), None)
    if backup is None:
        return _refuse(ErrorCode.BACKUP_NOT_FOUND, f"The store has no backup {query.name}.")
    if backup.problem or backup.manifest is None:
        code = ErrorCode.BACKUP_DAMAGED if backup.manifest else ErrorCode.POINT_NOT_RESTORABLE
        return _refuse(code, backup.describe_problem())
    base = backup.manifest
    if query.target in (Target(), Target(revision=base.revision)):
        return point_at(catalog, base, base.revision)
    if query.target.revision == catalog.reach(base):
        return point_at(catalog, base, query.target.revision)
    return _select_target(catalog, [base], query)


def _select_target(catalog: Catalog, bases: Sequence[BackupManifest], query: Query) -> Point | Failed:
    """Select the requested time or revision, starting from one of the base backups."""
    target = query.target
    suitable = [base for base in bases if can_reach(Base.of(base), target, catalog.recording)]
    if not suitable and (point := _select_on_branch(catalog, bases, query)):
        return point
    best_by_timeline = {timeline_of_backup(base): base for base in sorted(suitable, key=_suitability_as_base)}
    best_by_timeline = _find_later_bases(catalog, bases, query) | best_by_timeline
    if not best_by_timeline:
        return _refuse_unreachable(catalog, bases, query)
    if len(best_by_timeline) > 1:
        return _refuse_several_timelines(list(best_by_timeline.values()), query)
    (base,) = best_by_timeline.values()
    rewind = None if base in suitable else find_rewind(base, target, catalog.recording)
    if target.time is None:
        return _rewind(catalog, base, rewind) if rewind else point_at(catalog, base, target.revision or 0)
    if refusal := _check_not_only_a_copy(catalog, base, query):
        return refusal
    note = _describe_interruption(catalog, base, target.time)
    return Point(base=base, revision=None, time=target.time, rewind=rewind, note=note)


def _find_later_bases(catalog: Catalog, bases: Sequence[BackupManifest], query: Query) -> dict[str, BackupManifest]:
    """Return, by timeline, the earliest backup whose own history has the target.

    A new etcd has every low revision. Before a timeline's first backup, it therefore counts only if it is the only one.
    """
    is_only_timeline = len(set(map(timeline_of_backup, bases))) == 1
    found: dict[str, BackupManifest] = {}
    for base in bases:
        rewind = find_rewind(base, query.target, catalog.recording)
        if rewind and (_earlier_backups(catalog, base, rewind) or (is_only_timeline and query.target.revision)):
            found.setdefault(timeline_of_backup(base), base)
    return found


def _earlier_backups(catalog: Catalog, base: BackupManifest, revision: int) -> list[BackupManifest]:
    manifests = catalog.of_timeline(timeline_of_backup(base)).manifests
    return [manifest for manifest in manifests if manifest.revision <= revision]


def _rewind(catalog: Catalog, base: BackupManifest, revision: int) -> Point:
    earlier = _earlier_backups(catalog, base, revision)
    note = f"The revision is from the history in backup {base.name}, and was written before {base.completed_at}."
    note += " In a restore, keys whose lease had ended by then expire after 10 minutes."
    return replace(point_at(catalog, earlier[-1] if earlier else base, revision), base=base, rewind=revision, note=note)


def _describe_pending_base(catalog: Catalog, bases: Sequence[BackupManifest], revision: int | None) -> str:
    if not (bases and revision):
        return ""
    last_revision = catalog.recording.last_revision(timeline_of_backup(bases[-1]))
    is_in_last_gap = catalog.reach(bases[-1]) < revision <= last_revision
    return "The next base backup may have it. To take one now, run `kubectl etcd backup`." if is_in_last_gap else ""


def _describe_step_back(catalog: Catalog, bases: Sequence[BackupManifest], time: datetime | None) -> str:
    for timeline in sorted(set(map(timeline_of_backup, bases)), reverse=True):
        step = find_step_back(catalog.recording.of_timeline(timeline))
        if step and time and to_milliseconds(time) >= step.since_ms:
            return f"{step} {REVISION_ADVICE}"
    return ""


def _describe_untimed(catalog: Catalog, bases: Sequence[BackupManifest], time: datetime | None) -> str:
    periods = describe_untimed_periods(bases, catalog.recording)
    return next((text for period, text in periods if time and period.start <= time <= period.end), "")


def _select_on_branch(catalog: Catalog, bases: Sequence[BackupManifest], query: Query) -> Point | None:
    """Select a revision of a timeline that has no base backup of its own, unless several timelines have it."""
    revision, recording = query.target.revision, catalog.recording
    if not revision or not (points := _points_on_branches(catalog, bases, revision)):
        return None
    holders = [branch for branch in find_branches(recording).values() if branch.reaches(revision, recording)]
    return points.popitem()[1] if query.name or len(holders) == 1 else None


def _refuse_unreachable(catalog: Catalog, bases: Sequence[BackupManifest], query: Query) -> Failed:
    window = f"the recovery window of backup {query.name}" if query.name else "the recovery window"
    cause = f"The requested point, {query.target}, is outside {window}."
    if not query.name and (unusable := _find_unusable_bases(catalog, query.target)):
        cause = f"No usable backup reaches {query.target}. {_describe_unusable(unusable)}"
    return _refuse(
        ErrorCode.POINT_NOT_RESTORABLE,
        cause,
        describe_nearest(query.target, bases, catalog.recording),
        _describe_step_back(catalog, bases, query.target.time) or _describe_untimed(catalog, bases, query.target.time),
        _describe_pending_base(catalog, bases, query.target.revision),
        _describe_last_backup(catalog, query),
        describe_unrecognized(catalog.unrecognized_files),
        catalog.describe_damaged_files(),
        "Choose another point.",
    )


def _find_unusable_bases(catalog: Catalog, target: Target) -> list[StoredBackup]:
    """Return the unusable backups that may precede the target, and have no usable backup between them and it."""

    def may_precede(backup: StoredBackup) -> bool:
        if target.time:
            return backup.may_precede(target.time)
        return backup.manifest is None or backup.manifest.revision <= (target.revision or 0)

    earlier = list(filter(may_precede, catalog.backups))
    last_usable = {
        timeline_of_backup(item.manifest): item.time for item in earlier if item.manifest and not item.problem
    }
    since = min(last_usable.values(), default="")
    return [backup for backup in earlier if backup.problem and backup.time >= since]


def _refuse_several_timelines(bases: Sequence[BackupManifest], query: Query) -> Failed:
    shown = bases[-MAX_CANDIDATES:]
    names = ", ".join(f"{base.name} of {base.cluster_key} (timeline {base.timeline_id})" for base in shown)
    return _refuse(
        ErrorCode.BACKUP_AMBIGUOUS,
        f"Several timelines contain {query.target}.",
        f"To choose one, also {_name_advice(query)} with one of the backups {names}.",
    )


def _check_not_only_a_copy(catalog: Catalog, base: BackupManifest, query: Query) -> Failed | None:
    """Refuse a time that only a copy of the cluster has, as in a drill, unless the user has named the copy's backup."""
    if query.name or not (originals := _find_living_ancestors(catalog, base, query.cluster)):
        return None
    return _refuse(
        ErrorCode.BACKUP_AMBIGUOUS,
        f"Only a copy of the cluster has recorded {query.target}.",
        f"To use the copy, also {_name_advice(query)} with {base.name}. The original has this last point.",
        describe_histories(catalog, query, originals),
    )


def _describe_interruption(catalog: Catalog, base: BackupManifest, time: datetime) -> str:
    """Say how much a restore to this time can lack if the recorder was interrupted. Otherwise, return ""."""
    time_ms = to_milliseconds(time)
    spans = catalog.recording.of_timeline(timeline_of_backup(base))
    recorded_until_ms = max(span.until_ms for span in spans if span.since_ms <= time_ms)
    if time_ms <= recorded_until_ms:
        return ""
    seconds = math.ceil((time_ms - recorded_until_ms) / 1000)
    return f"The recorder was interrupted at that time. Up to {seconds} s of earlier writes may be missing."


def _describe_last_backup(catalog: Catalog, query: Query) -> str:
    """Name the cluster's last backup before the target time if no window has it, as when its segments have expired."""
    time, cluster = query.target.time, query.cluster.key
    own = (backup for backup in catalog.bases if backup.cluster_key == cluster)
    earlier = [backup for backup in own if time and Base.of(backup).usable_from <= time]
    if time is None or not earlier:
        return ""
    last, windows = earlier[-1], find_windows(list(map(Base.of, earlier)), catalog.recording)
    if any(window.start <= time and Base.of(last).usable_from <= window.end for window in windows):
        return ""
    facts = f"timeline {last.timeline_id}, {count_of(last.keys, 'key')}, {last.started_at}"
    return f"The last backup of {cluster} before that time is {last.name} ({facts})."


def _name_advice(query: Query) -> str:
    return "pass --from" if query.command else "set from.name"


def _find_living_ancestors(catalog: Catalog, base: BackupManifest, cluster: KnownCluster) -> list[Timeline]:
    """Return the heads that the backup's data was copied from, as in a drill, unless the cluster has that data now."""
    timelines = Timelines.of(catalog, cluster)
    by_id = {timeline.timeline_id: timeline for timeline in timelines.all}
    own = timelines.ancestry(by_id[cluster.timeline_id]) if cluster.timeline_id in by_id else []
    if any(ancestor.includes(base) for ancestor in own):
        return []
    ancestors = [ancestor.timeline for ancestor in timelines.ancestry(by_id[base.timeline_id])[1:]]
    return [head for head in timelines.heads() if head in ancestors and head.cluster == base.cluster_key]


def _suitability_as_base(base: BackupManifest) -> tuple[bool, str]:
    """A schedule's backup is preferred to a later manual one, because it has the same encryption as the segments."""
    return bool(parse_schedule_name(base.name)), base.started_at


def point_at(catalog: Catalog, base: BackupManifest, revision: int, branch: Branch | None = None) -> Point:
    """Return the point at a revision, with the latest time that the names of the segments prove for it."""
    timeline = branch.timeline if branch else timeline_of_backup(base)
    spans = catalog.recording.of_timeline(timeline)
    if step := find_step_back(spans):
        spans = [span for span in spans if span.last_revision > step.revision or span.until_ms <= step.since_ms]
    ends = (from_milliseconds(span.until_ms) for span in spans if span.last_revision <= revision)
    time = max((parse_timestamp(base.started_at), *ends))
    return Point(base=base, revision=revision, time=time, branch=branch)


def _points_on_branches(catalog: Catalog, bases: Iterable[BackupManifest], revision: int) -> dict[str, Point]:
    """Return, by timeline ID, the points of descendants that a replay from one of the bases reaches at the revision."""
    routes = ((base, route) for base in bases if (route := find_route(Base.of(base), revision, catalog.recording)))

    def suitability(item: tuple[BackupManifest, list[Branch]]) -> tuple[bool, int, tuple[bool, str]]:
        base, route = item
        is_before_fork = base.latest_revision <= route[0].origin.parent_revision
        return is_before_fork, -len(route), _suitability_as_base(base)

    best = {route[-1]: base for base, route in sorted(routes, key=suitability)}
    return {branch.timeline_id: point_at(catalog, base, revision, branch) for branch, base in best.items()}


# --- The latest point


@dataclass(frozen=True, kw_only=True, slots=True)
class _Latest:
    """The last point of the only head, and the context that its checks need."""

    catalog: Catalog
    query: Query
    timelines: Timelines
    head: Timeline
    ancestry: Sequence[Ancestor]
    point: Point

    def find_held(self) -> dict[Candidate, Loss]:
        return _find_held(self.catalog, self.ancestry, self.point, self.timelines.accepted_at(self.head))


def _select_latest(catalog: Catalog, query: Query, now: datetime) -> Point | Failed:
    timelines = Timelines.of(catalog, query.cluster)
    heads = timelines.heads()
    if without_base := [head for head in heads if _lacks_base(catalog, timelines, head)]:
        return _refuse_missing_base(catalog, query, without_base, now)
    if len(heads) > 1:
        cause = f"The store has {len(heads)} timelines, and each could be the latest. Choose one."
        return _refuse(ErrorCode.BACKUP_AMBIGUOUS, cause, describe_histories(catalog, query, heads))
    ancestry = timelines.ancestry(heads[0]) if heads else []
    point = _last_point(catalog, ancestry)
    if point is None:
        return _refuse_without_point(catalog, query, timelines)
    latest = _Latest(catalog=catalog, query=query, timelines=timelines, head=heads[0], ancestry=ancestry, point=point)
    return (
        _check_no_unrecognized_files(latest)
        or _check_no_later_writes(latest, now)
        or _check_no_hidden_timeline(latest)
        or _check_no_held_backups(latest)
        or _check_no_unfinished_restore(latest)
        or replace(point, note=_describe_surprise(point, latest.head))
    )


def _check_no_unrecognized_files(latest: _Latest) -> Failed | None:
    if not (cause := describe_unrecognized(latest.catalog.find_files_with_later_data())):
        return None
    return _refuse(
        ErrorCode.POINT_NOT_RESTORABLE,
        cause,
        "This is the latest readable point.",
        _describe_point(latest.point, latest.query),
    )


def describe_unrecognized(files: Sequence[str]) -> str:
    if not files:
        return ""
    return (
        f"The store may have more writes in a format that this release cannot read: {list_names(files, limit=1)}. "
        "Use the release that wrote them, or move other programs' files out of the folder."
    )


def _check_no_later_writes(latest: _Latest, now: datetime) -> Failed | None:
    gap = _find_gap(latest.catalog, latest.ancestry, latest.point, now)
    if gap is None:
        return None
    choices = [*latest.find_held(), Candidate.of(latest.point)]
    advice = "Choose one." if len(choices) > 1 else "This is the nearest recovery point."
    return replace(gap, message=sentences(gap.message, advice, _describe_within_limit(choices, latest.query)))


def _check_no_hidden_timeline(latest: _Latest) -> Failed | None:
    if not (hidden := latest.timelines.hidden_by(latest.head)):
        return None
    return _refuse(
        ErrorCode.BACKUP_AMBIGUOUS,
        "The latest timeline has never had a key, but an earlier one has. Choose one.",
        describe_histories(latest.catalog, latest.query, [hidden, latest.head]),
    )


def _check_no_held_backups(latest: _Latest) -> Failed | None:
    if not (held := latest.find_held()):
        return None
    choices = largest_first(held)
    return _refuse(
        ErrorCode.BACKUP_AMBIGUOUS,
        "The latest backup may lack the data of earlier ones.",
        held[choices[0]],
        "Choose one.",
        _describe_within_limit([*choices, Candidate.of(latest.point)], latest.query),
        LATER_WRITES_ADVICE if latest.catalog.recording.spans else "",
    )


def _check_no_unfinished_restore(latest: _Latest) -> Failed | None:
    if not (snapshot := _find_snapshot_without_outcome(latest.catalog, latest.head, latest.query.cluster)):
        return None
    return _refuse(
        ErrorCode.BACKUP_AMBIGUOUS,
        f"The last backup is the safety snapshot {snapshot.name}, so a restore may have replaced this data.",
        "To repeat that restore, choose its source from `kubectl etcd backups`. This is the data from before it.",
        _describe_point(latest.point, latest.query),
    )


def _find_snapshot_without_outcome(catalog: Catalog, head: Timeline, cluster: KnownCluster) -> BackupManifest | None:
    """Return the head's last backup if an EtcdRestore took it, and nothing shows that the timeline went on.

    After a restore has completed or failed, a schedule stores the outcome with an extra backup.
    """
    backups = catalog.of_timeline(head.name).manifests
    if head.timeline_id == cluster.timeline_id or not backups or not backups[-1].precedes_fork:
        return None
    was_canceled = head.last_time - parse_timestamp(backups[-1].completed_at) > CANCELED_RESTORE_AGE
    return None if was_canceled else backups[-1]


def _refuse_without_point(catalog: Catalog, query: Query, timelines: Timelines) -> Failed:
    others = [timeline for timeline in timelines.all if timeline.is_stored or timeline.has_safety_snapshot]
    cause = "The store has no usable backup of the cluster's latest data."
    histories = describe_histories(catalog, query, others)
    return _refuse(
        ErrorCode.BACKUP_NOT_FOUND, cause, sentences(_describe_unusable(catalog.backups), histories) or _PREFIX_ADVICE
    )


def _lacks_base(catalog: Catalog, timelines: Timelines, head: Timeline) -> bool:
    """Whether the head has recorded writes but no usable backup, as after a restore that no backup has followed."""
    return has_recorded_writes(catalog.recording, head.name) and not last_candidate(catalog, timelines, head).name


def _refuse_missing_base(catalog: Catalog, query: Query, heads: Sequence[Timeline], now: datetime) -> Failed:
    """Name the writes that cannot be restored, and offer what would be the latest without them."""
    cause = _describe_missing_base(heads)
    if not catalog.backups:
        advice = "No earlier backup exists. Use another source. To start empty, use another prefix or path."
        return _refuse(ErrorCode.BACKUP_NOT_FOUND, cause, advice)
    unusable = _describe_unusable(catalog.backups)
    catalog = catalog.without_segments_of({head.name for head in heads})
    refusal = _select_latest(catalog, query, now)
    if isinstance(refusal, Point):
        offer = f"This is the latest point without those writes. {_describe_point(refusal, query)}"
        refusal = _refuse(ErrorCode.POINT_NOT_RESTORABLE, offer)
    return replace(refusal, message=sentences(cause, "" if unusable in refusal.message else unusable, refusal.message))


def _describe_missing_base(timelines: Sequence[Timeline]) -> str:
    """Name the recorded writes that any choice gives up, and how to save them."""
    timeline_ids = list_names([timeline.timeline_id for timeline in timelines], limit=MAX_CANDIDATES)
    last_time = timestamp(max(timeline.last_time for timeline in timelines))
    return (
        f"The writes of timeline {timeline_ids}, which were recorded until {last_time}, have no usable base backup. "
        "If that cluster still has its volumes, take a backup of it."
    )


def largest_first(held: Iterable[Candidate]) -> list[Candidate]:
    """Sort held backups so that the most likely choice is first: the newest of those with the most keys."""
    return sorted(held, key=lambda candidate: (candidate.keys, candidate.time), reverse=True)


def _describe_within_limit(candidates: Sequence[Candidate], query: Query) -> str:
    """Describe as many of the first candidates as fit before the last one, and count the rest."""
    *others, last = candidates
    shown = others[: MAX_CANDIDATES - 1]
    return describe_candidates([*shown, last], query, omitted=len(others) - len(shown))


def _describe_surprise(point: Point, head: Timeline) -> str:
    if point.timeline_id != head.timeline_id:
        return "The store has nothing that the cluster wrote since its last restore or recovery."
    if point.base.safety_snapshot and not point.needs_replay:
        return "This is the safety snapshot of an earlier restore. It has the data that the cluster had at that time."
    return ""


def _describe_unusable(backups: Iterable[StoredBackup]) -> str:
    """Name the last of the backups that has a problem, or return "" if there is none."""
    unusable = [backup for backup in backups if backup.problem]
    return unusable[-1].describe_problem() if unusable else ""


def _last_point(catalog: Catalog, ancestry: Sequence[Ancestor]) -> Point | None:
    """Return the newest restorable point of the first ancestor that has one."""
    for ancestor in ancestry:
        bases = _restorable(filter(ancestor.includes, catalog.bases))
        if not bases:
            if point := _last_point_without_base(catalog, ancestor):
                return point
            continue
        if ancestor.revision:  # If the revision has decreased, an earlier base backup can come closer to the fork.
            bases.sort(key=lambda base: (ancestor.limit(catalog.reach(base)), base.revision))
        elif find_rolled_back(list(map(stored_contents, bases))):
            bases = bases[-1:]  # A replay from an earlier base backup could follow the writes that etcd has lost.
        revision = ancestor.limit(catalog.reach(bases[-1]))
        if revision == bases[-1].revision:
            regular = [base for base in bases if base.revision == revision and not base.safety_snapshot]
            return point_at(catalog, (regular or bases)[-1], revision)
        suitable = (base for base in bases if base.revision <= revision <= catalog.reach(base))
        return point_at(catalog, max(suitable, key=_suitability_as_base), revision)
    return None


def _last_point_without_base(catalog: Catalog, ancestor: Ancestor) -> Point | None:
    branch = find_branches(catalog.recording).get(ancestor.timeline.timeline_id)
    if branch is None:
        return None
    revision = ancestor.limit(catalog.recording.reach(branch.timeline, branch.origin.revision))
    bases = catalog.bases if revision > branch.origin.revision else ()
    return _points_on_branches(catalog, bases, revision).get(branch.timeline_id)


def _restorable(backups: Iterable[BackupManifest]) -> list[BackupManifest]:
    by_name = {backup.name: backup for backup in backups}
    return [by_name[contents.name] for contents in restorable_series(map(stored_contents, by_name.values()))]


def _find_gap(catalog: Catalog, ancestry: Sequence[Ancestor], point: Point, now: datetime) -> Failed | None:
    """Return a refusal if the store shows later writes than the point has, which the user would silently lose."""
    for ancestor in ancestry:
        has_point = ancestor.timeline.timeline_id == point.timeline_id
        reached = max(point.revision or 0, point.base.latest_revision) if has_point else 0
        if backup := _find_lost_backup(catalog, ancestor, reached):
            cause = f"Backup {backup.name} has later writes, but cannot be used."
            return _refuse(ErrorCode.POINT_NOT_RESTORABLE, cause, backup.problem)
        has_later_segments = ancestor.limit(catalog.recording.last_revision(ancestor.timeline.name)) > reached
        if has_later_segments and has_point:
            return _refuse(
                ErrorCode.POINT_NOT_RESTORABLE,
                "Cannot reach the latest revision, because the continuous backup has a gap or an invalid segment, "
                "and no usable backup follows it. If the cluster still runs, take a backup.",
                catalog.describe_damaged_files(),
                _describe_unreadable_since(catalog, point),
            )
        if has_later_segments and has_recorded_writes(catalog.recording, ancestor.timeline.name):
            return _refuse(
                ErrorCode.POINT_NOT_RESTORABLE,
                _describe_missing_base([ancestor.timeline]),
                _describe_unreadable_since(catalog, point),
            )
        if has_point:
            break
    return _find_later_unreadable(catalog, _complete_until(ancestry, point), now)


def _describe_unreadable_since(catalog: Catalog, point: Point) -> str:
    return _describe_unusable(backup for backup in catalog.backups if backup.time >= point.base.started_at)


def _complete_until(ancestry: Sequence[Ancestor], point: Point) -> datetime | None:
    """Return the time until which no backup can have writes that the point lacks. An empty point rules out none."""
    if not point.base.keys and not point.needs_replay:
        return None
    starts = {(item.timeline.timeline_id, item.revision) for item in ancestry}
    is_start_of_child = (point.timeline_id, point.revision) in starts
    return ancestry[0].timeline.last_time if is_start_of_child else point.time


def _find_lost_backup(catalog: Catalog, ancestor: Ancestor, after_revision: int) -> StoredBackup | None:
    """Return the last backup that was once usable."""
    for backup in reversed(catalog.backups):
        manifest = backup.manifest
        if manifest is None or not backup.is_lost or manifest.safety_snapshot:
            continue
        if ancestor.includes(manifest) and manifest.revision > after_revision:
            return backup
    return None


def _find_later_unreadable(catalog: Catalog, since: datetime | None, now: datetime) -> Failed | None:
    for backup in reversed(catalog.backups):
        time = parse_timestamp(backup.time)
        if backup.manifest is None and (since is None or time >= since):
            message = f"Backup {backup.name} may be the latest, but cannot be used. {backup.problem}"
            return Failed(ErrorCode.BACKUP_AMBIGUOUS, message, retryable=abs(now - time) < MANIFEST_WAIT)
    return None


def _find_held(
    catalog: Catalog, ancestry: Sequence[Ancestor], point: Point, accepted_at: datetime | None
) -> dict[Candidate, Loss]:
    """Return the earlier points whose data this one may lack, and why. Those that a restore has undone do not count."""
    series = [
        base
        for ancestor in reversed(ancestry)
        for base in _restorable(filter(ancestor.includes, catalog.bases))
        if not base.safety_snapshot or base is point.base
    ]
    if accepted_at:
        series = _since_acceptance(series, ancestry, accepted_at)
    losses = compare_backups(list(map(stored_contents, series)), are_related=True).losses
    held = (base for base in series if base.name in losses)
    # They are offered without a replay, because the recorded writes can include the deletion of their keys.
    return {Candidate.of(point_at(catalog, base, base.revision)): losses[base.name] for base in held}


def _since_acceptance(
    series: list[BackupManifest], ancestry: Sequence[Ancestor], time: datetime
) -> list[BackupManifest]:
    """Omit the backups from before the user's acceptance. One that was chosen by restoring it remains."""
    earlier = [base for base in series if parse_timestamp(base.started_at) < time]
    later = series[len(earlier) :]
    # If the revision has decreased, the last backup need not be the restored one.
    same_cluster = (base for base in earlier if base.timeline_id == earlier[-1].timeline_id)
    nearest = sorted(same_cluster, key=lambda base: base.revision)[-1:]
    is_restored = any(item.includes(base) and item.revision for item in ancestry for base in nearest)
    is_accepted_backup = bool(later) and parse_timestamp(later[0].started_at) == time
    return [*nearest, *later] if is_restored and not is_accepted_backup else later


def stored_contents(manifest: BackupManifest) -> Contents:
    return Contents(
        name=manifest.name,
        timeline_id=manifest.timeline_id,
        keys=manifest.keys,
        revision=manifest.revision,
        key_ages=manifest.key_ages,
        raft_position=manifest.raft_position,
        started_at=parse_timestamp(manifest.started_at),
        completed_at=parse_timestamp(manifest.completed_at),
        is_corrupt=manifest.corrupt,
        is_confirmed=manifest.confirmed,
        history=frozenset(manifest.history),
        site=frozenset(site_ids(manifest.history) if manifest.has_marks else ()),
    )
