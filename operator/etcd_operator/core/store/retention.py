"""Decides which backups of a schedule have expired, and which no longer keep their segments.

A backup stays if any rule keeps it: `keepLast`, `maxAge`, a tier, or the window of continuous backup.

A backup ages only while newer backups succeed. Nothing expires while backups fail or the operator is down, and the
first success afterward does not expire all older backups at once. A clock that jumps by years deletes nothing.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final, TypeVar

from etcd_operator.core.store.succession import Succession
from etcd_operator.core.timetable import Timetable

#: By tier, the `strftime` format whose values sort its periods. A week starts on Monday, as in ISO 8601.
_PERIOD_FORMATS: Final = {"hourly": "%F %H", "daily": "%F", "weekly": "%G-%V", "monthly": "%Y-%m", "yearly": "%Y"}
#: Time zones range from UTC-12 to UTC+14.
_MAX_ZONE_DIFFERENCE: Final = timedelta(hours=26)
#: The shortest recovery window of a schedule that has tiers and no `spec.continuous.window`.
DEFAULT_WINDOW: Final = timedelta(days=7)


@dataclass(frozen=True, kw_only=True, slots=True)
class Limits:
    """A schedule's retention policy, and the settings of its continuous backup.

    Attributes:
        tiers: How many periods each tier keeps, such as `{"daily": 7}`.
        window_seconds: The value of `spec.continuous.window`.
        recorded_until: The Unix time at which the segments end, if continuous backup has been disabled.
    """

    keep_last: int | None = None
    max_age_seconds: float | None = None
    tiers: Mapping[str, int] = field(default_factory=dict)
    is_continuous: bool = False
    window_seconds: float | None = None
    recorded_until: float = 0

    @property
    def window(self) -> "Limits | None":
        """The limits of the backups that keep their segments. None if segments stay as long as their backup does."""
        if self.window_seconds:
            return Limits(max_age_seconds=self.window_seconds, is_continuous=True)
        if not self.tiers:
            return None
        max_age_seconds = max(self.max_age_seconds or 0, DEFAULT_WINDOW.total_seconds())
        return Limits(keep_last=self.keep_last, max_age_seconds=max_age_seconds, is_continuous=True)


@dataclass(frozen=True, kw_only=True, slots=True)
class AgingBackup:
    """A scheduled backup, with the fields that retention depends on.

    Attributes:
        created_at: Creation time according to the API server. Without an EtcdBackup, the start of the snapshot.
        running: The backup has not finished. It may not have started.
        good: The backup is complete and verified, and etcd reported no corruption.
        confirmed: A quorum confirmed that no writes are missing, and the test restore ran if one was requested.
        revision: The etcd revision of the snapshot, or 0 until it is stored.
        is_extra: An additional base backup for continuous backup, taken outside the cron schedule.
        recreated: An earlier object with this name stored the backup. `created_at` is then the time of that backup.
    """

    name: str
    scheduled_at: datetime
    created_at: datetime
    running: bool = False
    good: bool
    confirmed: bool = True
    terminating: bool = False
    timeline_id: str = ""
    revision: int = 0
    etcd_version: str = ""
    is_extra: bool = False
    recreated: bool = False


B = TypeVar("B", bound=AgingBackup)


def expired_backups(
    backups: Sequence[B], limits: Limits, timetable: Timetable, succession: Succession
) -> tuple[B, ...]:
    """Return the backups to delete. Both the input and the result are sorted oldest first.

    A backup taken without a quorum causes no other backup to expire, because its member may have been days behind.
    """
    if not (limits.keep_last or limits.max_age_seconds or limits.tiers):
        return ()
    expired = _beyond_count_and_age(backups, limits, timetable, succession)
    if limits.window:
        outside = {backup.name for backup in _beyond_count_and_age(backups, limits.window, timetable, succession)}
        lasting = last_of_each_timeline(backups) | succession.references
        if _has_segments([item for item in backups if item.name not in outside and item.name not in lasting], limits):
            expired = tuple(backup for backup in expired if backup.name in outside)
    kept = set(_kept_by_tiers(backups, limits.tiers, timetable, succession.deficient))
    if limits.tiers:
        kept |= succession.find_links({backup.name for backup in expired} - kept)
    return tuple(backup for backup in expired if backup.name not in kept)


def _has_segments(window: Sequence[AgingBackup], limits: Limits) -> bool:
    """Whether segments may follow a backup of the window. The later backups then stay too, or it would not age."""
    return limits.is_continuous or any(backup.created_at.timestamp() <= limits.recorded_until for backup in window)


def backups_before_window(
    backups: Sequence[B], limits: Limits, timetable: Timetable, succession: Succession
) -> tuple[B, ...]:
    """Return the backups whose segments have expired. Both the input and the result are sorted oldest first."""
    if limits.window is None:
        return ()
    outside = _beyond_count_and_age(backups, limits.window, timetable, succession)
    names = {backup.name for backup in outside}
    outlived = outlived_references(backups, [backup for backup in outside if backup.good], succession)
    names |= {backup.name for backup in outlived} - last_of_each_timeline(backups)
    return tuple(backup for backup in backups if backup.name in names)


def outlived_references(backups: Sequence[B], expired: Sequence[B], succession: Succession) -> list[B]:
    """Return the references that precede the last `expired` backup of their timeline. They keep no segments.

    A reference outlives its period only for comparisons. It would otherwise keep all later segments forever.
    """
    revisions = {backup.timeline_id: backup.revision for backup in expired}
    references = (backup for backup in backups if backup.name in succession.references)
    return [backup for backup in references if backup.revision < revisions.get(backup.timeline_id, 0)]


def _kept_by_tiers(
    backups: Sequence[AgingBackup], tiers: Mapping[str, int], timetable: Timetable, deficient: frozenset[str]
) -> Iterator[str]:
    """Yield the names of the backups that the tiers keep. The rules are those of `restic forget --keep-daily`.

    Unlike restic, they also keep a usable backup of a period in which none counts, the end of a period in an earlier
    time zone, and the last backup of each etcd version. An older version cannot restore the backups from after an
    upgrade.
    """
    usable = [backup for backup in backups if backup.good and not backup.terminating]
    last_of_version = {backup.etcd_version: backup.name for backup in usable}
    for tier, count in tiers.items():
        periods: dict[str, list[AgingBackup]] = {}
        for backup in reversed(usable):
            periods.setdefault(_period_of(backup.scheduled_at, tier, timetable), []).append(backup)
        remaining = count
        following: AgingBackup | None = None
        for members in periods.values():
            counted = [backup for backup in members if _supersedes(backup, deficient) and not backup.is_extra]
            candidates = counted or members
            yield candidates[0].name
            if following and _may_end_previous_period(following, candidates[0], tier, timetable):
                yield following.name
            following = candidates[-1]
            yield from (backup.name for backup in members if backup.name == last_of_version[backup.etcd_version])
            remaining -= bool(counted)
            if not remaining:
                break
        if remaining and usable:
            yield usable[0].name  # A tier that is not full reaches as far back as possible.


def _may_end_previous_period(first: AgingBackup, previous: AgingBackup, tier: str, timetable: Timetable) -> bool:
    """Whether the `first` backup of a period may have ended the previous one, before `spec.timeZone` was changed.

    No backup records its time zone, so this looks for signs of another timetable. `previous` is the last backup before
    the period. If the runs after it failed, that looks the same, and `first` is then their best substitute.
    """
    period = _period_of(first.scheduled_at, tier, timetable)
    if _period_of(first.scheduled_at - _MAX_ZONE_DIFFERENCE, tier, timetable) == period:
        return False
    if timetable.next(first.scheduled_at - timedelta(seconds=1)) != first.scheduled_at:
        return True

    def period_of_next_run(backup: AgingBackup) -> str:
        return _period_of(timetable.next(backup.scheduled_at) or backup.scheduled_at, tier, timetable)

    # If the schedule now runs only once in a period, `previous` looks like a last run even if it was moved too.
    return period_of_next_run(previous) < period or period_of_next_run(first) > period


def _period_of(time: datetime, tier: str, timetable: Timetable) -> str:
    return time.astimezone(timetable.zone).strftime(_PERIOD_FORMATS[tier])


def _beyond_count_and_age(
    backups: Sequence[B], limits: Limits, timetable: Timetable, succession: Succession
) -> tuple[B, ...]:
    """Return the backups that have a successor, and that neither `keepLast`, `maxAge` nor a protection keeps."""
    if succession.held:
        return ()
    protected_names = last_of_each_timeline(backups) | succession.references
    # Keep a recreated EtcdBackup whose stored data could not be found or verified. That data may still be the last good
    # backup of an earlier timeline.
    protected_names |= {backup.name for backup in backups if backup.recreated and not backup.good}
    expired = tuple(
        record
        for record, newer_count, age in reversed(list(_with_ages(backups, timetable, succession.deficient)))
        if newer_count
        and not record.running
        and record.name not in protected_names
        and _is_expired(newer_count, age, limits)
    )
    if limits.is_continuous and limits.max_age_seconds:
        # Recovery to the start of the maxAge window needs a base backup from before it.
        oldest_base = [record for record in expired if record.good and not record.terminating][-1:]
        return tuple(record for record in expired if record not in oldest_base)
    return expired


def last_of_each_timeline(backups: Sequence[AgingBackup]) -> set[str]:
    """Return the names of each timeline's final backups. They preserve the writes that a restore discarded.

    These are the last good backup, the last confirmed backup, and the backup with the highest revision. They differ if
    a clock was wrong or etcd lost writes. They never expire.
    """
    good = [record for record in backups if record.good and not record.terminating]
    confirmed = [record for record in good if record.confirmed]
    by_revision = sorted(good, key=lambda record: record.revision)
    return {
        record.name
        for group in (good, confirmed, by_revision)
        for record in {record.timeline_id: record for record in group}.values()
    }


def _with_ages(
    backups: Sequence[B], timetable: Timetable, deficient: frozenset[str]
) -> Iterator[tuple[B, int, timedelta]]:
    """Yield (backup, number of newer good backups, age), newest first. Those named in `deficient` do not count as good.

    The age is measured back from the newest good backup. A gap between backups counts for at most the longest scheduled
    interval encountered so far, so that an outage does not make the backups before it expire.
    """
    newer_count, successor_age, max_interval = 0, timedelta(), timedelta()
    successor: B | None = None
    for record in reversed(backups):
        age = successor_age
        if successor is not None:
            gap = max(successor.created_at - record.created_at, timedelta())
            if gap > max_interval:
                max_interval = max(max_interval, timetable.interval(record.scheduled_at))
            age += min(gap, max_interval)
        yield record, newer_count, age
        if _supersedes(record, deficient):
            # Extra base backups can be frequent, and must not shorten the period that `keepLast` covers.
            newer_count, successor_age, successor = newer_count + (not record.is_extra), age, record


def _supersedes(backup: AgingBackup, deficient: frozenset[str]) -> bool:
    """Whether earlier backups may expire in favor of this one."""
    return backup.good and backup.confirmed and not backup.terminating and backup.name not in deficient


def _is_expired(newer_count: int, age: timedelta, limits: Limits) -> bool:
    """Return whether a backup exceeds every configured retention limit."""
    exceeds_count = limits.keep_last is None or newer_count >= limits.keep_last
    exceeds_age = limits.max_age_seconds is None or age.total_seconds() > limits.max_age_seconds
    return exceeds_count and exceeds_age
