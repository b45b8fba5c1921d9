"""Decides whether the latest backup of an EtcdCluster supersedes the earlier backups.

It does not if its data is unrelated, for example because the EtcdCluster was deleted and recreated, or if the revision
or the Raft index decreased because older data was put back. Nor does it if most keys without a lease were deleted or
suddenly replaced in between, which a backup without key ages cannot rule out. The earlier backups are then *held*:
retention pauses, and no restore picks a backup by default. The user ends the hold with an `Acceptance`, which resets
the comparison.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum
from itertools import pairwise

from etcd_operator.core.problem import count_of
from etcd_operator.core.store.key_ages import RANKS, KeyAges
from etcd_operator.core.store.raft_position import RaftPosition
from etcd_operator.core.store.restore_history import (
    former_timeline_ids,
    lineage,
    recorded_losses,
    restored_revision,
    source_cluster_ids,
)

#: The key count has collapsed if it falls below this fraction of an earlier one.
COLLAPSE_FRACTION = 0.5
#: A key count above this fraction of an earlier one is ordinary turnover.
TURNOVER_FRACTION = 0.9
#: A replacement of the keys is ordinary turnover if the backups show that it took longer than this.
SUDDEN_PERIOD = timedelta(days=7)
_MAX_DESCRIBED = 5


class Loss(StrEnum):
    """Why the latest backup may lack the data of an earlier one, as a sentence for the user."""

    UNRELATED = "The latest data is unrelated to the earlier data, as when an EtcdCluster is created again."
    OTHER_VOLUMES = "Later backups are from a copy of the volumes, as after a restore by Velero."
    REVISION_DECREASED = "The revision or the Raft index decreased, as after a manual restore or a reverted disk."
    KEYS_DELETED = "Most keys without a lease were deleted."
    KEYS_REPLACED = "Most keys without a lease were replaced with new keys."
    ONLY_IN_SEGMENTS = "Only the segments have the keys that existed between the backups. Restore to a point in time."
    UNCHECKED = "The latest backup could not check whether keys were replaced. The next backup tries again."


@dataclass(frozen=True, kw_only=True, slots=True)
class Contents:
    """The facts about one backup's data. `timeline_id` is "" and `keys` is None if they are unknown."""

    name: str
    timeline_id: str = ""
    keys: int | None = None
    revision: int | None = None
    key_ages: KeyAges | None = None
    raft_position: RaftPosition | None = None
    started_at: datetime | None = None
    completed_at: datetime | None = None
    #: etcd reported that the members' data was inconsistent.
    is_corrupt: bool = False
    #: A quorum confirmed that no acknowledged write is missing.
    is_confirmed: bool = True
    #: The cluster's `restore_history` when the backup was taken. It outlives the EtcdCluster.
    history: frozenset[str] = frozenset()
    #: It is a base backup. The segments that follow it expire together with it.
    has_segments: bool = False
    #: The IDs of its site, if a copy of the volumes in another site would have the same timeline ID, as in 778d29a7.
    site: frozenset[str] = frozenset()

    def continues(self, earlier: "Contents") -> bool:
        """Return whether this backup's data is known to descend from that of the earlier backup."""
        if earlier.timeline_id == self.timeline_id:
            return True
        # The history has no order, so any foreign backup may have been restored last.
        former_ids, source_ids = former_timeline_ids(self.history), source_cluster_ids(self.history)
        foreign_sources = source_ids - former_ids - lineage(earlier.timeline_id, earlier.history)
        return earlier.timeline_id in former_ids | source_ids and not foreign_sources

    def was_undone(self, later_history: Iterable[str]) -> bool:
        """Return whether a later restore is known to have returned to a revision before this backup."""
        restored = restored_revision(later_history, self.timeline_id)
        return restored is not None and self.revision is not None and restored < self.revision

    def is_ahead_of(self, later: "Contents") -> bool:
        """Return whether older data was put back between the two backups, although they have the same timeline.

        Concurrent backups can read their revisions in either order, and a member without a quorum can lag.
        """
        if not (self.completed_at and later.started_at and self.revision and later.revision):
            return False
        is_comparable = self.completed_at < later.started_at and later.is_confirmed and not self.is_corrupt
        position = self.raft_position or RaftPosition(revision=self.revision)
        later_position = later.raft_position or RaftPosition(revision=later.revision)
        return is_comparable and self.timeline_id == later.timeline_id and not later_position.can_follow(position)

    @property
    def permanent_keys(self) -> int | None:
        """The number of keys without a lease, or None if it is unknown."""
        if self.key_ages is None:
            return None
        return self.key_ages.total if self.key_ages.sampled else self.key_ages.keys

    @property
    def max_permanent_keys(self) -> int | None:
        """The number of keys without a lease. Falls back to the total key count."""
        return self.keys if self.permanent_keys is None else self.permanent_keys

    def has_fewer_keys(self, other: "Contents", fraction: float) -> bool:
        """Return whether this backup is known to have less than `fraction` of the other's keys.

        Keys with a lease are expected to expire. They count only if the other backup has no separate count for them.
        """
        own = self.keys if other.permanent_keys is None else self.max_permanent_keys
        return own is not None and other.max_permanent_keys is not None and own < fraction * other.max_permanent_keys

    def has_lost_recorded_keys(self, earlier: "Contents") -> bool:
        """Return whether both backups are empty, although the segments between them have keys."""
        has_writes = self.timeline_id == earlier.timeline_id and (self.revision or 0) > (earlier.revision or 0)
        return earlier.has_segments and has_writes and self.keys == earlier.keys == 0

    def has_replaced_keys(self, earlier: "Contents") -> bool:
        """Return whether most keys of the earlier backup appear to be deleted, however many were created since."""
        if self.key_ages is None or earlier.revision is None or earlier.keys is None:
            return False
        remaining = self.key_ages.max_keys_from(earlier.revision)
        if remaining is None:
            return False
        if earlier.key_ages is not None:
            # The ages are read after the snapshot, so they can count keys that it does not have.
            return remaining < COLLAPSE_FRACTION * min(earlier.key_ages.keys, earlier.keys)
        # Most of the earlier keys may have had a lease, so only a very small remainder suggests a loss.
        return remaining < min(COLLAPSE_FRACTION * earlier.keys, RANKS[-1])


@dataclass(frozen=True, kw_only=True, slots=True)
class Succession:
    """The result of comparing a series of backups."""

    #: The best of the held backups for each timeline, oldest first. There is one after each loss of most keys and each
    #: revision decrease. The last backup before a decrease is included. Empty if no backup is held.
    held: tuple[Contents, ...] = ()
    #: Why each of them is held, by name.
    losses: Mapping[str, Loss] = field(default_factory=dict)
    #: Names of backups that may lack data which the latest one has. They must not cause others to expire.
    deficient: frozenset[str] = frozenset()
    #: Names of backups that later comparisons depend on. They must not expire.
    references: frozenset[str] = frozenset()
    #: The backups that were compared, oldest first.
    series: Sequence[Contents] = field(default=(), compare=False, repr=False)

    def find_links(self, expired: Set[str]) -> set[str]:
        """Return the names of the `expired` backups without which ordinary turnover would look like a sudden loss."""
        links = set[str]()
        last_kept: Contents | None = None
        for backup, following in zip(self.series, _next_checked(self.series), strict=True):
            if backup.name not in expired:
                last_kept = backup
            elif last_kept and following and following.has_replaced_keys(last_kept):
                links.add(backup.name)
                last_kept = backup
        return links


def restorable_series(backups: Iterable[Contents]) -> list[Contents]:
    """Return the backups up to the latest restorable backup. Input and result are sorted oldest first.

    Corrupt backups at the end are dropped. A backup without a quorum is omitted if an earlier backup has a higher
    revision, because its member lagged.
    """
    series, max_revisions = list[Contents](), dict[str, int]()
    for backup in backups:
        revision, max_revision = backup.revision or 0, max_revisions.get(backup.timeline_id, 0)
        if backup.is_confirmed or revision >= max_revision:
            series.append(backup)
        max_revisions[backup.timeline_id] = max(revision, max_revision)
    while series and series[-1].is_corrupt:
        series.pop()
    return series


def compare_backups(series: Sequence[Contents], *, are_related: bool = False) -> Succession:
    """Compare backups, which are sorted oldest first, with the last one.

    Args:
        are_related: The caller knows that the last backup descends from all others.
    """
    if not series:
        return Succession()
    latest = series[-1]
    related_ids = frozenset(backup.timeline_id for backup in series) if are_related else _related_timeline_ids(series)
    references = set[str]()
    # Keep the largest backup. If it expired, a gradual loss of keys would go undetected.
    largest = max(reversed(series), key=_key_count)
    if latest.has_fewer_keys(largest, TURNOVER_FRACTION):
        references.add(largest.name)
    deficient = _find_deficient(series, related_ids)
    unchecked = {backup.name for backup in series[1:] if backup.key_ages is None}
    rolled_back = find_rolled_back(series)
    before_copies = _find_before_copies(series)
    losses = _find_with_lost_keys(series, related_ids) | dict.fromkeys(rolled_back, Loss.REVISION_DECREASED)
    losses = dict.fromkeys((backup.name for backup in before_copies), Loss.OTHER_VOLUMES) | losses
    best = set(before_copies)
    for part in _split_at_losses(series):
        held = [backup for backup in part if backup.name in losses]
        # An unchecked backup has either the most recent real data or replaced keys, so the user gets both choices.
        best.update(_best_by_timeline_id(held, deficient), _best_by_timeline_id(held, deficient | unchecked))
        if part[-1].name in rolled_back:
            best.add(part[-1])
    return Succession(
        held=tuple(backup for backup in series if backup in best),
        losses={backup.name: losses[backup.name] for backup in best},
        deficient=deficient | unchecked,
        references=frozenset(references),
        series=series,
    )


def protect_passed_over(succession: Succession, backups: Sequence[Contents], chosen: Set[str]) -> Succession:
    """Extend the comparison of the `chosen` backups, whose data the user has restored or accepted, to all `backups`."""
    whole = compare_backups(backups)
    # Also compare within each timeline. A comparison with unrelated data misses a cluster that was wiped and refilled.
    held = {item.name for item in whole.held} | _find_held_within(backups, {item.timeline_id for item in whole.held})
    return replace(
        succession,
        # After a held backup is restored, the backups that lacked its data must still not cause it to expire.
        deficient=succession.deficient | (whole.deficient - chosen),
        # A user who restores other data may not know that a backup was held.
        references=succession.references | held,
    )


def _find_held_within(backups: Sequence[Contents], timeline_ids: Iterable[str]) -> frozenset[str]:
    """Return the names of the backups whose data the last backup of the same timeline may lack."""
    groups = ([backup for backup in backups if backup.timeline_id == timeline_id] for timeline_id in timeline_ids)
    return frozenset(backup.name for group in groups for backup in compare_backups(group).held)


def describe_backups(backups: Sequence[Contents]) -> str:
    """List the first backups with the facts that a user needs to choose one, and count the rest."""
    listing = ", ".join(
        f"{backup.name} (contents unknown)"
        if backup.keys is None
        else f"{backup.name} ({count_of(backup.keys, 'key')}, timeline {backup.timeline_id})"
        for backup in backups[:_MAX_DESCRIBED]
    )
    return f"{listing} and {len(backups) - _MAX_DESCRIBED} more" if len(backups) > _MAX_DESCRIBED else listing


def _related_timeline_ids(series: Sequence[Contents]) -> frozenset[str]:
    """Return the IDs of the last backup's timeline and of its known ancestors."""
    related = {series[-1].timeline_id: series[-1]}
    for backup in reversed(series):
        if backup.timeline_id not in related and any(later.continues(backup) for later in related.values()):
            related[backup.timeline_id] = backup
    return frozenset(related)


def _find_with_lost_keys(series: Sequence[Contents], related_ids: frozenset[str]) -> dict[str, Loss]:
    """Return the names of the backups most of whose keys the last one may lack.

    A rising key count does not end a collapse, because the new keys are not the lost keys. A restore ends it if it
    returns to a revision before the collapse, and recovers nearly all keys.
    """
    history = frozenset(entry for backup in series for entry in backup.history)
    latest = series[-1]
    losses: dict[str, Loss] = {}
    smallest_later = smallest_since_restore = latest
    replaced = _find_with_replaced_keys([backup for backup in series if backup.timeline_id in related_ids])
    for backup in reversed(series):
        has_collapsed = smallest_later.has_fewer_keys(backup, COLLAPSE_FRACTION)
        if backup.timeline_id not in related_ids and backup.max_permanent_keys != 0:
            losses[backup.name] = Loss.UNRELATED
        elif has_collapsed and smallest_since_restore.has_fewer_keys(backup, TURNOVER_FRACTION):
            losses[backup.name] = Loss.KEYS_DELETED
        elif backup.name in replaced:
            losses[backup.name] = Loss.KEYS_REPLACED
        elif smallest_since_restore.has_lost_recorded_keys(backup):
            losses[backup.name] = Loss.ONLY_IN_SEGMENTS
        elif latest.key_ages is None and backup is not latest and backup.max_permanent_keys != 0:
            losses[backup.name] = Loss.UNCHECKED
        if backup.timeline_id in related_ids:
            smallest_later = min(smallest_later, backup, key=_key_count)
        if backup.timeline_id in related_ids and not backup.was_undone(history):
            smallest_since_restore = min(smallest_since_restore, backup, key=_key_count)
    return losses


def _find_with_replaced_keys(series: Sequence[Contents]) -> set[str]:
    """Return the names of the backups whose keys the last one lacks, unless all of that was ordinary turnover.

    A replacement is sudden if it took at most `SUDDEN_PERIOD`, or if no backup in between shows its pace.
    """
    replaced = [index for index, backup in enumerate(series) if series[-1].has_replaced_keys(backup)]
    if not replaced:
        return set()
    following = _next_checked(series)
    checked = [backup for backup in series if backup.key_ages is not None]
    times = [backup.started_at for backup in checked if backup.started_at]
    has_reliable_times = len(times) == len(checked) and times == sorted(times)

    def is_sudden(index: int) -> bool:
        backup = series[index]
        if backup.started_at is None or not has_reliable_times:
            return True
        end = bisect_right(times, backup.started_at + SUDDEN_PERIOD)
        last_in_period = checked[end - 1] if end else None
        return any(later and later.has_replaced_keys(backup) for later in (following[index], last_in_period))

    last_sudden = next(filter(is_sudden, reversed(replaced)), -1)
    return {series[index].name for index in replaced if index <= last_sudden}


def _next_checked(series: Sequence[Contents]) -> list[Contents | None]:
    """Return, for each backup, the next one that has key ages."""
    found: list[Contents | None] = []
    following = None
    for backup in reversed(series):
        found.append(following)
        following = backup if backup.key_ages else following
    return found[::-1]


def find_rolled_back(series: Sequence[Contents]) -> set[str]:
    """Return the names of the backups after which their timeline got older data. The series is oldest first."""
    names = set()
    lowest_later: dict[str, Contents] = {}
    for backup in reversed(series):
        later = lowest_later.get(backup.timeline_id)
        if later and backup.is_ahead_of(later):
            names.add(backup.name)
        elif backup.is_confirmed and not backup.is_corrupt:
            lowest_later[backup.timeline_id] = min(later or backup, backup, key=_revision)
    return names


def _find_before_copies(series: Sequence[Contents]) -> list[Contents]:
    """Return the last backup before each switch to other volumes that 778d29a7 recorded within one timeline."""
    lost = recorded_losses({entry for backup in series for entry in backup.history})

    def is_switch(earlier: Contents, later: Contents) -> bool:
        if earlier.timeline_id != later.timeline_id or not (earlier.started_at and later.started_at):
            return False
        times = (time for timeline_id, time in lost if timeline_id == earlier.timeline_id)
        is_other_site = bool(earlier.site and later.site) and earlier.site.isdisjoint(later.site)
        return is_other_site or any(earlier.started_at <= time < later.started_at for time in times)

    return [earlier for earlier, later in pairwise(series) if is_switch(earlier, later)]


def _split_at_losses(series: Sequence[Contents]) -> list[list[Contents]]:
    """Split the series at each key loss or revision decrease. A backup supersedes only backups in its own part."""
    parts = [[series[0]]]
    for backup, following in pairwise(series):
        has_lost_keys = following.has_fewer_keys(backup, COLLAPSE_FRACTION) or following.has_replaced_keys(backup)
        if backup.is_ahead_of(following) or has_lost_keys:
            parts.append([])
        parts[-1].append(following)
    return parts


def _find_deficient(series: Sequence[Contents], related_ids: frozenset[str]) -> frozenset[str]:
    names, largest_earlier, last_complete = set(), series[0], series[0]
    for backup in series:
        has_collapsed = backup.has_fewer_keys(largest_earlier, COLLAPSE_FRACTION)
        if backup.timeline_id not in related_ids or has_collapsed or backup.has_replaced_keys(last_complete):
            names.add(backup.name)
        else:
            last_complete = backup
        largest_earlier = max(largest_earlier, backup, key=_key_count)
    return frozenset(names)


def _best_by_timeline_id(held: Sequence[Contents], deficient: frozenset[str]) -> tuple[Contents, ...]:
    """Return, for each timeline, the last backup that has about as many keys as the largest one.

    A deficient backup counts only if its timeline has no other.
    """
    intact_ids = {backup.timeline_id for backup in held if backup.name not in deficient}
    backups = [backup for backup in held if backup.name not in deficient or backup.timeline_id not in intact_ids]
    largest = {backup.timeline_id: backup for backup in sorted(backups, key=_key_count)}
    complete = [item for item in backups if not item.has_fewer_keys(largest[item.timeline_id], TURNOVER_FRACTION)]
    return tuple({backup.timeline_id: backup for backup in complete}.values())


def _revision(backup: Contents) -> int:
    return backup.revision or 0


def _key_count(backup: Contents) -> int:
    return backup.max_permanent_keys or 0
