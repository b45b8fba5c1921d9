"""Groups a catalog into timelines, and finds those that nothing has superseded.

A *timeline* is the history of one etcd cluster ID. Each restore, rollback and quorum recovery starts a child of the
timeline that its data comes from. A timeline has *ended* if one of these is true:

- Its EtcdCluster replaced it.
- A child started, and the timeline has stored nothing since. Otherwise both lived on, as after a restore drill.
- The user accepted other data of its EtcdCluster, and the timeline has stored nothing since. A choice that is applied
  again, as from Git after the next disaster, keeps the time of its first use.
- It has stored nothing, and its EtcdCluster has forked again. That fork names the parent, which had the same data.

A child in another *site* (Kubernetes cluster) is a *possible drill*, whose parent may merely not have been backed up
since. Neither its start nor the restores of its descendants end a timeline of another site. That doubt lasts until the
user accepts one of its backups, or for `MAX_DRILL_DURATION`. The child's own EtcdCluster never has it.

A timeline that has not ended is a *head*. "The latest" has a meaning only if there is one head. Revisions of different
timelines are never compared, because the revision bump of a restore follows the clock.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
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
    former_cluster_ids,
    sites,
    source_cluster_ids,
)
from etcd_operator.core.catalog.listing import Catalog, timeline_of_backup
from etcd_operator.core.continuous.segments import (
    Recording,
    cluster_id_of,
    from_milliseconds,
    namespace_of,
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
        cluster_id: The etcd cluster ID that it has now, or "".
        history: Entries of its restore history. The store lacks those that followed the last backup.
    """

    key: str = ""
    cluster_id: str = ""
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
    def cluster_id(self) -> str:
        return cluster_id_of(self.name)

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
    """

    all: tuple[Timeline, ...]
    histories: Mapping[str, frozenset[str]]
    known: KnownCluster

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
        return cls(all=tuple(ordered), histories=histories, known=known)

    def heads(self) -> list[Timeline]:
        """Return the timelines that could be the latest. Copies precede their originals, and then the oldest is first.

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

    def has_existed_since(self, timeline: Timeline, time: datetime) -> bool:
        """Whether it has started or stored anything at that time or later. Only its start has the operator's time."""
        fork = self._fork_of(timeline)
        return time <= timeline.last_time or (fork is not None and time <= fork.time)

    def accepted_at(self, timeline: Timeline) -> datetime | None:
        """Return the last time at which the user accepted the data of the timeline or of an ancestor."""
        cluster_ids = {ancestor.timeline.cluster_id for ancestor in self.ancestry(timeline)}
        choices = (choice for history in self.histories.values() for choice in _choices(history))
        return max((choice.time for choice in choices if choice.cluster_id in cluster_ids), default=None)

    def drills_behind(self, timeline: Timeline) -> list[Fork]:
        """Return the possible drills that the timeline's data has passed through since the user last accepted it."""
        cluster_ids = (ancestor.timeline.cluster_id for ancestor in self.ancestry(timeline))
        unaccepted = takewhile(lambda cluster_id: cluster_id not in self._accepted_while_running, cluster_ids)
        return [self._possible_drills[cluster_id] for cluster_id in unaccepted if cluster_id in self._possible_drills]

    def has_ended(self, timeline: Timeline) -> bool:
        if (timeline.cluster_id, timeline.cluster) == (self.known.cluster_id, self.known.key):
            return False
        return any(self._is_ended_by(cluster, timeline) for cluster in self.histories)

    def _is_ended_by(self, cluster: str, timeline: Timeline) -> bool:
        """Whether something that the EtcdCluster `cluster` did has ended the timeline."""
        history, is_own = self.histories[cluster], timeline.may_belong_to(cluster)
        if is_own and timeline.cluster_id in former_cluster_ids(history):
            return True
        successions = [fork for fork in _forks(history) if self._can_end(fork.child, timeline)]
        times = []
        # A child with another name succeeds its parent only in its own eyes. To others, it may be a mere copy.
        if is_own or cluster == self.known.key:
            times += [fork.time for fork in successions if fork.parent == timeline.cluster_id]
        if is_own:
            times += [choice.time for choice in _choices(history) if self._can_end(choice.cluster_id, timeline)]
        if is_own and not timeline.is_stored:
            times += [fork.time for fork in successions if fork.time > timeline.last_time]
        return any(timeline.last_time <= time for time in times)

    def _can_end(self, cluster_id: str, timeline: Timeline) -> bool:
        """Whether a fork to that etcd cluster, or a choice of it, counts against the timeline."""
        if cluster_id in self._drill_ids and self._has_run_elsewhere(timeline.cluster_id, than=cluster_id):
            return False
        return cluster_id != timeline.cluster_id

    @cached_property
    def _possible_drills(self) -> dict[str, Fork]:
        """The recent forks into another Kubernetes cluster, by their child. Each is a drill or a failover."""
        return {
            fork.child: fork
            for cluster, history in self.histories.items()
            for fork in _forks(history)
            if self._has_run_elsewhere(fork.parent, than=fork.child)
            and not self._has_led_to_known_cluster(cluster, fork)
            and not self._has_outlasted_parent(fork)
        }

    @cached_property
    def _drill_ids(self) -> frozenset[str]:
        return frozenset(item.cluster_id for item in self.all if self._possible_drills and self.drills_behind(item))

    @cached_property
    def _accepted_while_running(self) -> frozenset[str]:
        """The cluster IDs with an accepted backup, as opposed to a choice that came with their restore."""
        return frozenset(
            choice.cluster_id
            for cluster, history in self.histories.items()
            for choice in acceptances(history)
            if not _came_with(choice, self._forks_by_child[cluster].get(choice.cluster_id))
        )

    def _has_run_elsewhere(self, cluster_id: str, *, than: str) -> bool:
        """Whether the store shows that etcd cluster in a site in which it does not show the other one."""
        return not self._sites.get(cluster_id, set()) <= self._sites.get(than, set())

    @cached_property
    def _sites(self) -> dict[str, set[str]]:
        return sites(chain.from_iterable(self.histories.values()))

    def _has_led_to_known_cluster(self, cluster: str, fork: Fork) -> bool:
        history = self.known.history
        return cluster == self.known.key and (fork.entry in history or fork.child in source_cluster_ids(history))

    def _has_outlasted_parent(self, fork: Fork) -> bool:
        parent = self.find(fork.parent)
        since = max(fork.time, parent.last_time) if parent else fork.time
        return self._last_times_with_descendants.get(fork.child, since) - since >= MAX_DRILL_DURATION

    @cached_property
    def _last_times_with_descendants(self) -> dict[str, datetime]:
        # The timelines are sorted by time, so the last value for each cluster ID is the latest.
        return {
            item.timeline.cluster_id: timeline.last_time for timeline in self.all for item in self.ancestry(timeline)
        }

    def _has_taken_over(self, timeline: Timeline) -> bool:
        ancestors = [ancestor.timeline for ancestor in self.ancestry(timeline)[1:]]
        stored = [ancestor for ancestor in ancestors if ancestor.is_stored]
        parents = stored or [ancestor for ancestor in ancestors if ancestor.has_safety_snapshot]
        return bool(parents) and self.has_ended(parents[0]) and self._is_ended_by(timeline.cluster, parents[0])

    def _fork_of(self, timeline: Timeline) -> Fork | None:
        return self._forks_by_child.get(timeline.cluster, {}).get(timeline.cluster_id)

    @cached_property
    def _forks_by_child(self) -> dict[str, dict[str, Fork]]:
        return {cluster: {fork.child: fork for fork in _forks(history)} for cluster, history in self.histories.items()}

    def find(self, cluster_id: str) -> Timeline | None:
        return self._by_cluster_id.get(cluster_id)

    @cached_property
    def _by_cluster_id(self) -> dict[str, Timeline]:
        return {timeline.cluster_id: timeline for timeline in reversed(self.all)}


@lru_cache(maxsize=16)  # Each timeline asks several times.
def _forks(history: frozenset[str]) -> tuple[Fork, ...]:
    return tuple(forks(history))


def _choices(history: frozenset[str]) -> list[Acceptance]:
    """Return the acceptances. Those of restores of the same point all have the time of the first."""
    fork_of = {fork.child: fork for fork in _forks(history)}
    first_times: dict[tuple[str, int | None], datetime] = {}
    choices = []
    for choice in sorted(acceptances(history), key=lambda choice: choice.time):
        fork = fork_of.get(choice.cluster_id)
        if fork and _came_with(choice, fork):
            choices.append(replace(choice, time=first_times.setdefault((fork.parent, fork.revision), choice.time)))
        else:
            choices.append(choice)
    return choices


def _came_with(choice: Acceptance, fork: Fork | None) -> bool:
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
