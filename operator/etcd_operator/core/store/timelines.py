"""Groups a catalog into timelines, and finds the timelines that have not been superseded.

A *timeline* is one sequence of revisions. Each restore, rollback and quorum recovery *forks* a child timeline from the
timeline of its data. The child's ID is the new etcd cluster ID. A copy of the volumes starts a timeline with a random
ID, which has no parent and supersedes no other timeline. A timeline has *ended* if one of these is true:

- Its EtcdCluster replaced it, unless the replacement happened in a copy of the volumes in another site.
- It has no backup or segment that is newer than a child's fork. Otherwise both kept running, as after a restore drill.
- It has no backup or segment that is newer than the user's acceptance of another timeline of its EtcdCluster. An
  acceptance that is reapplied, as by GitOps after the next disaster, keeps its original time.
- It has no backup or segment at all, and its EtcdCluster has forked again. The new fork names the parent, which had the
  same data.

A restore in another *site* (Kubernetes cluster) may be a drill, while the original still runs and has merely had no
backup since. Such a fork, and the acceptance that comes with it, end the original timeline only for selections by the
restored cluster itself, or after `MAX_DRILL_DURATION`. An accepted backup applies to all sites.

A timeline that has not ended is a *head*. The latest recovery point is defined only if there is exactly one head.
Revisions of different timelines are never compared, because a restore's revision bump is derived from the clock.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property, lru_cache
from itertools import chain, groupby, takewhile
from typing import Self

from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.store.listing import Catalog, timeline_of_backup
from etcd_operator.core.store.metadata import BackupManifest
from etcd_operator.core.store.restore_history import (
    Acceptance,
    Fork,
    acceptances,
    forks,
    former_timeline_ids,
    lineage,
    sites,
)
from etcd_operator.core.store.segments import Recording, from_milliseconds, namespace_of, timeline_id_in, timeline_of

#: A fork in another site is no drill once it, or a descendant, writes to the store this long after both the fork and
#: the original's last write. A running original takes a backup within this time, even on a monthly schedule.
MAX_DRILL_DURATION = timedelta(days=32)


@dataclass(frozen=True, kw_only=True, slots=True)
class KnownCluster:
    """The facts from the status of the EtcdCluster whose data is to be restored.

    Attributes:
        key: "NAMESPACE/NAME", or "" if there is no such cluster.
        timeline_id: The ID of its current timeline, or "".
        history: Entries of its restore history. The store lacks the entries added since the last backup.
    """

    key: str = ""
    timeline_id: str = ""
    history: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class Timeline:
    """One timeline, as far as the store and the restore histories describe it.

    Attributes:
        cluster: "NAMESPACE/NAME" of its EtcdCluster, or "" if only segments show that the timeline existed.
        last_time: The last second in which it is known to have existed.
        is_stored: It has segments with writes, or a backup other than a safety snapshot.
        has_data: These segments or backups contain at least one key.
        has_safety_snapshot: A safety snapshot alone does not make it a head, but lets a child take its place.
    """

    name: str
    cluster: str
    last_time: datetime
    is_stored: bool = True
    has_data: bool = True
    has_safety_snapshot: bool = False

    @property
    def timeline_id(self) -> str:
        return timeline_id_in(self.name)

    def may_belong_to(self, cluster: str) -> bool:
        """Whether the timeline may belong to the EtcdCluster "NAMESPACE/NAME". Segments name only the namespace."""
        return self.cluster == cluster if self.cluster else namespace_of(self.name) == cluster.partition("/")[0]


@dataclass(frozen=True, kw_only=True, slots=True)
class Ancestor:
    """A timeline, and the revision at which a descendant forked from it. None means that it inherited all revisions."""

    timeline: Timeline
    revision: int | None = None

    def limit(self, revision: int) -> int:
        return revision if self.revision is None else min(revision, self.revision)

    def includes(self, backup: BackupManifest) -> bool:
        return timeline_of_backup(backup) == self.timeline.name and (
            self.revision is None or backup.revision <= self.revision
        )


@dataclass(frozen=True, kw_only=True)
class Timelines:
    """The timelines of a catalog, and how they are related.

    Attributes:
        all: Sorted by `last_time`. They include children that have stored nothing yet.
        histories: The entries of each EtcdCluster's restore history, by "NAMESPACE/NAME".
        last_sites: By timeline ID, the site IDs of its newest backup.
    """

    all: tuple[Timeline, ...]
    histories: Mapping[str, frozenset[str]]
    known: KnownCluster
    last_sites: Mapping[str, set[str]] = field(default_factory=dict)

    @classmethod
    def of(cls, catalog: Catalog, known: KnownCluster) -> Self:
        """Group the catalog. The history in `known` is merged in only if the store has a cluster with that name."""
        histories: dict[str, frozenset[str]] = {}
        for manifest in catalog.manifests:
            histories[manifest.cluster_key] = histories.get(manifest.cluster_key, frozenset()).union(manifest.history)
        for cluster, markers in groupby(catalog.recording.history, key=lambda marker: marker.cluster_key):
            histories[cluster] = histories.get(cluster, frozenset()).union(marker.entry for marker in markers)
        if known.key in histories:
            histories[known.key] = histories[known.key].union(known.history)
        timelines = {timeline.name: timeline for timeline in _stored_timelines(catalog)}
        for cluster, history in histories.items():
            for fork in _forks(history):
                name = timeline_of(cluster.partition("/")[0], fork.child)
                unstored = Timeline(name=name, cluster=cluster, last_time=fork.time, is_stored=False, has_data=False)
                timelines[name] = replace(timelines.get(name, unstored), cluster=cluster)
        ordered = sorted(timelines.values(), key=lambda timeline: (timeline.last_time, timeline.name))
        return cls(all=tuple(ordered), histories=histories, known=known, last_sites=_last_sites(catalog))

    def heads(self) -> list[Timeline]:
        """Return the timelines that could be the latest, least likely first: possible drills, then by age.

        The empty timeline of a recreated cluster is omitted if another head has data, unless the user has accepted it.
        A child without backups or segments is omitted unless it has superseded its parent.
        """
        open_timelines = [timeline for timeline in self.all if not self.has_ended(timeline)]
        heads = [timeline for timeline in open_timelines if timeline.is_stored or self._has_taken_over(timeline)]
        heads = [head for head in heads if self.has_data(head) or self.accepted_at(head)] or heads[-1:]
        return sorted(heads, key=lambda head: len(self.drills_behind(head)), reverse=True)

    def has_data(self, timeline: Timeline) -> bool:
        """Whether the timeline has stored keys, or has inherited those of a parent."""
        return timeline.has_data or self._fork_of(timeline) is not None

    def ancestry(self, timeline: Timeline) -> list[Ancestor]:
        """Return the timeline, followed by its known ancestors, nearest first."""
        ancestors, names = [Ancestor(timeline=timeline)], {timeline.name}
        while (fork := self._fork_of(ancestors[-1].timeline)) and (parent := self.find(fork.parent)):
            if parent.name in names:  # Forged store files could form a cycle.
                break
            names.add(parent.name)
            ancestors.append(Ancestor(timeline=parent, revision=fork.revision))
        return ancestors

    def hidden_by(self, head: Timeline) -> Timeline | None:
        """Return the last timeline with data, if `head` descends from an empty cluster that was never accepted."""
        ancestors = [ancestor.timeline for ancestor in self.ancestry(head)]
        if self._fork_of(ancestors[-1]) or any(item.has_data for item in ancestors) or self.accepted_at(head):
            return None
        return next((item for item in reversed(self.all) if item.has_data and item.may_belong_to(head.cluster)), None)

    def accepted_at(self, timeline: Timeline) -> datetime | None:
        """Return the last time at which the user accepted the data of the timeline or of an ancestor."""
        timeline_ids = {ancestor.timeline.timeline_id for ancestor in self.ancestry(timeline)}
        choices = (choice for history in self.histories.values() for choice in _choices(history))
        return max((choice.time for choice in choices if choice.timeline_id in timeline_ids), default=None)

    def drills_behind(self, timeline: Timeline) -> list[Fork]:
        """Return the cross-site forks in the timeline's ancestry that may be restore drills."""
        ancestors = (ancestor.timeline for ancestor in self.ancestry(timeline))
        unaccepted = takewhile(lambda item: item.timeline_id not in self._accepted_while_running, ancestors)
        own_forks = filter(None, map(self._fork_of, unaccepted))
        return [fork for fork in own_forks if self._may_be_drill_beside(fork, fork.parent)]

    def has_ended(self, timeline: Timeline) -> bool:
        if (timeline.timeline_id, timeline.cluster) == (self.known.timeline_id, self.known.key):
            return False
        return any(self._is_ended_by(cluster, timeline) for cluster in self.histories)

    def _is_ended_by(self, cluster: str, timeline: Timeline) -> bool:
        """Whether an entry in the restore history of the EtcdCluster `cluster` has ended the timeline."""
        history, is_own = self.histories[cluster], timeline.may_belong_to(cluster)
        is_replaced = is_own and timeline.timeline_id in former_timeline_ids(history)
        if is_replaced and not self._ended_in_copy(cluster, timeline):
            return True
        successions = [fork for fork in _forks(history) if not self._may_be_drill_beside(fork, timeline.timeline_id)]
        times = []
        # A child in another EtcdCluster may be a clone, so it supersedes its parent only in its own selections.
        if is_own or cluster == self.known.key:
            times += [fork.time for fork in successions if fork.parent == timeline.timeline_id]
        if is_own:
            times += [choice.time for choice in _choices(history) if self._choice_can_end(cluster, choice, timeline)]
        if is_own and not timeline.is_stored:
            times += [fork.time for fork in successions if fork.time > timeline.last_time]
        return any(timeline.last_time <= time for time in times)

    def _ended_in_copy(self, cluster: str, timeline: Timeline) -> bool:
        """Whether all later forks were in other sites, so that only a copy of the volumes was replaced."""
        start = self._fork_of(timeline)
        others = (fork for fork in _forks(self.histories[cluster]) if fork.child != timeline.timeline_id)
        later = [fork for fork in others if start is None or fork.time >= start.time]
        return bool(later) and all(
            fork.child in self._sites and self._may_be_drill_beside(fork, timeline.timeline_id) for fork in later
        )

    def _choice_can_end(self, cluster: str, choice: Acceptance, timeline: Timeline) -> bool:
        if choice.timeline_id == timeline.timeline_id:
            return False
        fork = self._forks_by_child[cluster].get(choice.timeline_id)
        # A drill can also restore an explicitly chosen point, even in a site that production has moved away from.
        return not (fork and came_with(choice, fork) and self._may_be_drill_beside(fork, timeline.timeline_id))

    def _may_be_drill_beside(self, fork: Fork, timeline_id: str) -> bool:
        """Whether the fork was in a different site than the timeline, which may therefore still be running."""
        last_sites = self.last_sites.get(timeline_id) or self._sites.get(timeline_id, set())
        is_same_site = not last_sites or bool(last_sites & self._sites.get(fork.child, set()))
        return not (is_same_site or fork.child in self._known_ids or self._has_outlasted(fork, self.find(timeline_id)))

    def _has_outlasted(self, fork: Fork, timeline: Timeline | None) -> bool:
        since = max(fork.time, timeline.last_time) if timeline else fork.time
        return self._last_stored_with_descendants.get(fork.child, since) - since >= MAX_DRILL_DURATION

    @cached_property
    def _last_stored_with_descendants(self) -> dict[str, datetime]:
        # The timelines are sorted by time, so the last value for each ID is the latest.
        stored = (timeline for timeline in self.all if timeline.is_stored)
        return {
            item.timeline.timeline_id: timeline.last_time for timeline in stored for item in self.ancestry(timeline)
        }

    @cached_property
    def _sites(self) -> dict[str, set[str]]:
        return sites(chain.from_iterable(self.histories.values()))

    @cached_property
    def _known_ids(self) -> frozenset[str]:
        """The timeline IDs that the known cluster's forks created, including forks of its same-named ancestors."""
        history = self.known.history
        related = lineage(self.known.timeline_id, history).union(fork.child for fork in forks(history))
        return related.intersection(self._forks_by_child.get(self.known.key, {}))

    @cached_property
    def _accepted_while_running(self) -> frozenset[str]:
        """The IDs of timelines that the user accepted through a backup, as opposed to through a restore's source."""
        choices = chain.from_iterable(map(backup_acceptances, self.histories.values()))
        return frozenset(choice.timeline_id for choice in choices)

    def _has_taken_over(self, timeline: Timeline) -> bool:
        ancestors = [ancestor.timeline for ancestor in self.ancestry(timeline)[1:]]
        stored = [ancestor for ancestor in ancestors if ancestor.is_stored]
        parents = stored or [ancestor for ancestor in ancestors if ancestor.has_safety_snapshot]
        return bool(parents) and self.has_ended(parents[0]) and self._is_ended_by(timeline.cluster, parents[0])

    def _fork_of(self, timeline: Timeline) -> Fork | None:
        return self._forks_by_child.get(timeline.cluster, {}).get(timeline.timeline_id)

    @cached_property
    def _forks_by_child(self) -> dict[str, dict[str, Fork]]:
        return {cluster: {fork.child: fork for fork in _forks(history)} for cluster, history in self.histories.items()}

    def find(self, timeline_id: str) -> Timeline | None:
        return self._by_timeline_id.get(timeline_id)

    @cached_property
    def _by_timeline_id(self) -> dict[str, Timeline]:
        return {timeline.timeline_id: timeline for timeline in reversed(self.all)}


@lru_cache(maxsize=16)  # Called several times for each timeline.
def _forks(history: frozenset[str]) -> tuple[Fork, ...]:
    return tuple(forks(history))


@lru_cache(maxsize=16)
def _choices(history: frozenset[str]) -> tuple[Acceptance, ...]:
    """Return the acceptances. Repeated restores of the same point all get the time of the first restore."""
    fork_of = {fork.child: fork for fork in _forks(history)}
    first_times: dict[tuple[str, int | None], datetime] = {}
    choices = []
    for choice in sorted(acceptances(history), key=lambda choice: choice.time):
        fork = fork_of.get(choice.timeline_id)
        if fork and came_with(choice, fork):
            choices.append(replace(choice, time=first_times.setdefault((fork.parent, fork.revision), choice.time)))
        else:
            choices.append(choice)
    return tuple(choices)


def _last_sites(catalog: Catalog) -> dict[str, set[str]]:
    newest = {manifest.timeline_id: manifest for manifest in catalog.manifests}
    return {timeline_id: sites(manifest.history).get(timeline_id, set()) for timeline_id, manifest in newest.items()}


def came_with(choice: Acceptance, fork: Fork | None) -> bool:
    """Whether the acceptance comes from the restore that caused the fork, as opposed to a later accepted backup."""
    return fork is not None and choice.time <= fork.time


def backup_acceptances(history: Collection[str]) -> list[Acceptance]:
    """Return the acceptances that backups recorded, without the acceptances that came with restores."""
    fork_of = {fork.child: fork for fork in forks(history)}
    return [choice for choice in acceptances(history) if not came_with(choice, fork_of.get(choice.timeline_id))]


def has_recorded_writes(recording: Recording, timeline: str) -> bool:
    return any(span.first_revision <= span.last_revision for span in recording.written_spans(timeline))


def _stored_timelines(catalog: Catalog) -> Iterator[Timeline]:
    manifests, recording = catalog.manifests, catalog.recording
    for name in {
        *(timeline_of_backup(manifest) for manifest in manifests),
        *(span.timeline for span in recording.spans),
        *(file.span.timeline for file in recording.damaged),
    }:
        backups = [manifest for manifest in manifests if timeline_of_backup(manifest) == name]
        # A safety snapshot has the data that the user has asked to replace.
        regular = [backup for backup in backups if not backup.safety_snapshot]
        has_writes = has_recorded_writes(recording, name)
        times = [parse_timestamp(backup.started_at) for backup in backups]
        times += [from_milliseconds(span.until_ms) for span in recording.written_spans(name)]
        yield Timeline(
            name=name,
            cluster=backups[-1].cluster_key if backups else "",
            last_time=max(times).replace(microsecond=0),
            is_stored=has_writes or bool(regular),
            has_data=has_writes or any(backup.keys for backup in regular),
            has_safety_snapshot=len(regular) < len(backups),
        )
