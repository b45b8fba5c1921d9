"""Finds the sites (Kubernetes clusters) that have run copies of the same volumes, for example after a Velero restore.

Such copies have one etcd cluster ID, so they share a timeline, and no fork tells their data apart. A segment names no
site, so only the site that has begun to record a timeline continues it. A backup does name its site.

A store cannot tell a drill from a move. The rules are therefore those for a fork in another site: a copy is
*superseded* once the user has kept another one, or another one has outlasted it by `MAX_DRILL_DURATION`. Until then,
the copies are *rivals*.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from typing import Self

from etcd_operator.core.backup.metadata import BackupManifest
from etcd_operator.core.backup.restore_history import acceptances, forks, former_cluster_ids, sites
from etcd_operator.core.catalog.listing import Catalog
from etcd_operator.core.catalog.timelines import MAX_DRILL_DURATION, KnownCluster, came_with
from etcd_operator.core.continuous.segments import Recording
from etcd_operator.core.kube.timestamps import parse_timestamp


@dataclass(frozen=True, eq=False)
class SiteBackups:
    """The usable backups that one site has taken of an EtcdCluster, oldest first."""

    backups: tuple[BackupManifest, ...]

    @cached_property
    def names(self) -> frozenset[str]:
        return frozenset(backup.name for backup in self.backups)

    @cached_property
    def cluster_ids(self) -> frozenset[str]:
        """The IDs that the site's volumes have had. A restore from a backup does not add the IDs of its source."""
        return former_cluster_ids(self._history).union(backup.cluster_id for backup in self.backups)

    @property
    def last_backup(self) -> BackupManifest:
        """The newest backup. A safety snapshot counts only if there is no other."""
        return max(reversed(self.backups), key=lambda backup: not backup.safety_snapshot)

    def shares_volumes_with(self, other: Self) -> bool:
        """A copy in another namespace has its own timelines, and does not count."""
        is_same_cluster = self.backups[0].cluster_key == other.backups[0].cluster_key
        return self is not other and is_same_cluster and not self.cluster_ids.isdisjoint(other.cluster_ids)

    def supersedes(self, other: Self, known: KnownCluster) -> bool:
        own_time, other_time = (parse_timestamp(site.backups[-1].started_at) for site in (self, other))
        is_kept = any(other_time < time <= own_time for time in self._acceptance_times(known))
        return is_kept or own_time - other_time >= MAX_DRILL_DURATION

    def _acceptance_times(self, known: KnownCluster) -> Iterator[datetime]:
        """Yield the times of the choices for this site's data. The cluster ID of an acceptance names no site."""
        fork_of = {fork.child: fork for fork in forks(self._history)}
        own_ids = {fork.child for fork in forks(known.history)}
        for choice in acceptances(self._history):
            # A drill can rehearse the restore of a chosen point, so that counts only in its own view.
            is_rehearsed = choice.cluster_id not in own_ids and came_with(choice, fork_of.get(choice.cluster_id))
            is_inherited = choice.time < parse_timestamp(self.backups[0].started_at)
            if not is_rehearsed and not is_inherited:
                yield choice.time
        starts = {(backup.cluster_id, parse_timestamp(backup.started_at)) for backup in self.backups}
        yield from (choice.time for choice in acceptances(known.history) if (choice.cluster_id, choice.time) in starts)

    @cached_property
    def _history(self) -> frozenset[str]:
        return frozenset(entry for backup in self.backups for entry in backup.history)


@dataclass(frozen=True, kw_only=True, slots=True)
class VolumeCopies:
    """The sites in a catalog that share volumes with another one.

    Attributes:
        all: Sorted by their first backups. They can be of several EtcdClusters.
        superseded: The names of the backups that a superseded copy has added to the timelines of another.
        undecided: Those of `all` that are not superseded.
    """

    all: tuple[SiteBackups, ...]
    superseded: frozenset[str]
    undecided: tuple[SiteBackups, ...]

    @classmethod
    def of(cls, catalog: Catalog, known: KnownCluster) -> Self:
        groups = list(_group_by_site(catalog))
        pairs = [(site, other) for site in groups for other in groups if site.shares_volumes_with(other)]
        winners = {site: other for site, other in pairs if other.supersedes(site, known)}
        copies = sorted(
            {site for site, _ in pairs}, key=lambda site: (site.backups[0].started_at, site.backups[0].name)
        )
        superseded = (
            backup.name
            for site, winner in winners.items()
            for backup in site.backups
            if backup.cluster_id in winner.cluster_ids
        )
        undecided = tuple(site for site in copies if site not in winners)
        return cls(all=tuple(copies), superseded=frozenset(superseded), undecided=undecided)

    def rivals_with(self, backup: BackupManifest) -> list[SiteBackups]:
        """Return the backup's own site and its rivals, in the order of `all`. Return [] if it has no rival."""
        own = next((site for site in self.undecided if backup.name in site.names), None)
        rivals = [site for site in self.undecided if own and (site is own or own.shares_volumes_with(site))]
        return rivals if len(rivals) > 1 else []

    def without_superseded(self, catalog: Catalog) -> Catalog:
        return replace(catalog, backups=tuple(item for item in catalog.backups if item.name not in self.superseded))


def recording_sites(recording: Recording, cluster: str) -> dict[str, set[str]]:
    """Return the IDs of the site that records each etcd cluster ID of the EtcdCluster "NAMESPACE/NAME"."""
    return sites(marker.entry for marker in recording.history if marker.cluster_key == cluster)


def _group_by_site(catalog: Catalog) -> Iterator[SiteBackups]:
    """A site's IDs can change one at a time, so two backups are also in one group if a third one links them."""
    keys = {
        backup.name: frozenset((backup.cluster_key, item) for item in sites(backup.history).get(backup.cluster_id, ()))
        for backup in catalog.manifests
    }
    groups: list[frozenset[tuple[str, str]]] = []
    for own in filter(None, set(keys.values())):
        linked = own.union(*(group for group in groups if group & own))
        groups = [*(group for group in groups if not group & own), linked]
    for group in groups:
        if backups := tuple(backup for backup in catalog.bases if keys[backup.name] & group):
            yield SiteBackups(backups)
