"""Groups a catalog into timelines, and finds those that have not ended.

A *timeline* is one sequence of revisions. Each restore, rollback and quorum recovery starts a child of the timeline
that its data comes from, whose ID is the new etcd cluster ID. A copy of the volumes starts a timeline with a random ID,
which has no parent and ends nothing. A timeline has *ended* if one of these is true:

- Its EtcdCluster replaced it, and was not a copy of its volumes in another site.
- A child started, and the timeline has stored nothing since. Otherwise both lived on, as after a restore drill.
- The user accepted other data of its EtcdCluster, and the timeline has stored nothing since. A choice that is applied
  again, as from Git after the next disaster, keeps the time of its first use.
- It has stored nothing, and its EtcdCluster has forked again. That fork names the parent, which had the same data.

A restore can be a drill beside a timeline of another *site* (Kubernetes cluster) that has merely not been backed up
since. Its fork and its choice therefore end such a timeline only in the restored cluster's own view, or once that
cluster has outlasted the timeline by `MAX_DRILL_DURATION`. An accepted backup counts in all sites.

A timeline that has not ended is a *head*. "The latest" has a meaning only if there is one head. Revisions of different
timelines are never compared, because the revision bump of a restore follows the clock.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property, lru_cache
from itertools import chain, groupby, takewhile
from typing import Self

from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.restore_history import (
    Acceptance,
    Fork,
    acceptances,
    forks,
    former_timeline_ids,
    lineage,
    sites,
)
from etcd_operator.core.catalog.listing import Catalog, timeline_of_backup
from etcd_operator.core.continuous.segments import (
    Recording,
    from_milliseconds,
    namespace_of,
    timeline_id_in,
    timeline_of,
)
from etcd_operator.core.kube.timestamps import parse_timestamp

#: A copy has taken over once it or a descendant has stored a file this long after its start, and after the last file of
#: its original. An original that is still running takes a backup in that time even on a monthly schedule.
MAX_DRILL_DURATION = timedelta(days=32)


@dataclass(frozen=True, kw_only=True, slots=True)
class KnownCluster:
    """What Kubernetes still knows about the EtcdCluster whose data is wanted.

    Attributes:
        key: "NAMESPACE/NAME", or "" if there is no such cluster.
        timeline_id: The ID of its present timeline, or "".
        history: Entries of its restore history. The store lacks those that followed the last backup.
    """

    key: str = ""
    timeline_id: str = ""
    history: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class Timeline:
    """What is known about one timeline.

    Attributes:
        cluster: "NAMESPACE/NAME" of its EtcdCluster, or "" if only segments show that the timeline existed.
        last_time: The last second in which it is known to have existed.
        is_stored: It has segments with writes, or a backup other than a safety snapshot.
        has_data: One of these has a key.
        has_safety_snapshot: It has one. That alone makes it no history, but a child can continue it.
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
        """Whether the timeline can be one of the EtcdCluster "NAMESPACE/NAME"."""
        return self.cluster == cluster if self.cluster else namespace_of(self.name) == cluster.partition("/")[0]


@dataclass(frozen=True, kw_only=True, slots=True)
class Ancestor:
    """A timeline, and the last of its revisions that a descendant has. `revision` is None for all of them."""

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
        """Group the catalog. `known` adds to it only if the store knows a cluster with that name."""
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
        """Return the timelines that could be the latest, in the order in which a message without room omits them.

        Possible drills precede their originals. Otherwise, the oldest is first.

        A cluster that was created again and is still empty does not compete with data, unless the user has accepted
        it. Nor does a child that has stored nothing, unless it has taken the place of its parent.
        """
        open_timelines = [timeline for timeline in self.all if not self.has_ended(timeline)]
        heads = [timeline for timeline in open_timelines if timeline.is_stored or self._has_taken_over(timeline)]
        heads = [head for head in heads if self.has_data(head) or self.accepted_at(head)] or heads[-1:]
        return sorted(heads, key=lambda head: len(self.drills_behind(head)), reverse=True)

    def has_data(self, timeline: Timeline) -> bool:
        """Whether the timeline has stored keys, or has inherited those of a parent."""
        return timeline.has_data or self._fork_of(timeline) is not None

    def ancestry(self, timeline: Timeline) -> list[Ancestor]:
        """Return the timeline, and then those that its data comes from, as far as they are known."""
        ancestors, names = [Ancestor(timeline=timeline)], {timeline.name}
        while (fork := self._fork_of(ancestors[-1].timeline)) and (parent := self.find(fork.parent)):
            if parent.name in names:  # Anyone who can write to the store can lie.
                break
            names.add(parent.name)
            ancestors.append(Ancestor(timeline=parent, revision=fork.revision))
        return ancestors

    def hidden_by(self, head: Timeline) -> Timeline | None:
        """Return the last timeline with data, if the head goes back to an empty cluster that nobody has accepted."""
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
        """Return the forks between sites that the timeline's data has passed through, and that may be drills."""
        ancestors = (ancestor.timeline for ancestor in self.ancestry(timeline))
        unaccepted = takewhile(lambda item: item.timeline_id not in self._accepted_while_running, ancestors)
        own_forks = filter(None, map(self._fork_of, unaccepted))
        return [fork for fork in own_forks if self._may_be_drill_beside(fork, fork.parent)]

    def has_ended(self, timeline: Timeline) -> bool:
        if (timeline.timeline_id, timeline.cluster) == (self.known.timeline_id, self.known.key):
            return False
        return any(self._is_ended_by(cluster, timeline) for cluster in self.histories)

    def _is_ended_by(self, cluster: str, timeline: Timeline) -> bool:
        """Whether something that the EtcdCluster `cluster` did has ended the timeline."""
        history, is_own = self.histories[cluster], timeline.may_belong_to(cluster)
        is_replaced = is_own and timeline.timeline_id in former_timeline_ids(history)
        if is_replaced and not self._ended_in_copy(cluster, timeline):
            return True
        successions = [fork for fork in _forks(history) if not self._may_be_drill_beside(fork, timeline.timeline_id)]
        times = []
        # A child with another name succeeds its parent only in its own eyes. To others, it may be a mere copy.
        if is_own or cluster == self.known.key:
            times += [fork.time for fork in successions if fork.parent == timeline.timeline_id]
        if is_own:
            times += [choice.time for choice in _choices(history) if self._choice_can_end(cluster, choice, timeline)]
        if is_own and not timeline.is_stored:
            times += [fork.time for fork in successions if fork.time > timeline.last_time]
        return any(timeline.last_time <= time for time in times)

    def _ended_in_copy(self, cluster: str, timeline: Timeline) -> bool:
        """Whether all forks since the timeline's start were in other sites, where only a copy can have replaced it."""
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
        # A drill can rehearse the restore of a chosen point, even in the site that production has left.
        return not (fork and came_with(choice, fork) and self._may_be_drill_beside(fork, timeline.timeline_id))

    def _may_be_drill_beside(self, fork: Fork, timeline_id: str) -> bool:
        """Whether the fork happened in another site than that timeline's, which may therefore still be running."""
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
        """The IDs of the known cluster's own forks, and of those that it descends from under the same name."""
        history = self.known.history
        related = lineage(self.known.timeline_id, history).union(fork.child for fork in forks(history))
        return related.intersection(self._forks_by_child.get(self.known.key, {}))

    @cached_property
    def _accepted_while_running(self) -> frozenset[str]:
        """The timeline IDs with an accepted backup, as opposed to a choice that came with their restore."""
        return frozenset(
            choice.timeline_id
            for cluster, history in self.histories.items()
            for choice in acceptances(history)
            if not came_with(choice, self._forks_by_child[cluster].get(choice.timeline_id))
        )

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


@lru_cache(maxsize=16)  # Each timeline asks several times.
def _forks(history: frozenset[str]) -> tuple[Fork, ...]:
    return tuple(forks(history))


@lru_cache(maxsize=16)
def _choices(history: frozenset[str]) -> tuple[Acceptance, ...]:
    """Return the acceptances. Those of restores of the same point all have the time of the first."""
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
    """Whether the choice is that of the restore which caused the fork, as opposed to a later accepted backup."""
    return fork is not None and choice.time <= fork.time


def has_recorded_writes(recording: Recording, timeline: str) -> bool:
    return any(span.first_revision <= span.last_revision for span in recording.of_timeline(timeline))


def _stored_timelines(catalog: Catalog) -> Iterator[Timeline]:
    manifests, recording = catalog.manifests, catalog.recording
    for name in {
        *(timeline_of_backup(manifest) for manifest in manifests),
        *(span.timeline for span in recording.spans),
    }:
        backups = [manifest for manifest in manifests if timeline_of_backup(manifest) == name]
        # A safety snapshot has the data that the user has asked to replace.
        regular = [backup for backup in backups if not backup.safety_snapshot]
        has_writes = has_recorded_writes(recording, name)
        times = [parse_timestamp(backup.started_at) for backup in backups]
        times += [from_milliseconds(span.until_ms) for span in recording.of_timeline(name)]
        yield Timeline(
            name=name,
            cluster=backups[-1].cluster_key if backups else "",
            last_time=max(times).replace(microsecond=0),
            is_stored=has_writes or bool(regular),
            has_data=has_writes or any(backup.keys for backup in regular),
            has_safety_snapshot=len(regular) < len(backups),
        )
