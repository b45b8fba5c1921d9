"""Finds how a replay reaches a timeline that has no base of its own, as just after a restore.

Such a timeline started with the data that its parent had at one revision. A replay can therefore begin with a base of
the parent, stop at that revision, repeat the revision bump, and continue with the segments of the child. The bump puts
the child's revisions above those of its ancestors, so a base and a revision still identify the point.
"""

from dataclasses import dataclass

from etcd_operator.core.backup.restore_history import Origin, forks, origins
from etcd_operator.core.continuous.segments import Recording, cluster_id_of, timeline_of
from etcd_operator.core.continuous.windows import Base


@dataclass(frozen=True, kw_only=True, slots=True)
class Branch:
    """A timeline whose origin the store knows. `parent` is an etcd cluster ID."""

    timeline: str
    parent: str
    origin: Origin

    @property
    def cluster_id(self) -> str:
        return cluster_id_of(self.timeline)

    def reaches(self, revision: int, recording: Recording) -> bool:
        return self.origin.revision <= revision <= recording.reach(self.timeline, self.origin.revision)


def find_branches(recording: Recording) -> dict[str, Branch]:
    """Return the branches by their cluster IDs."""
    origin_of = origins(marker.entry for marker in recording.history)
    return {
        fork.child: Branch(
            timeline=timeline_of(marker.namespace, fork.child), parent=fork.parent, origin=origin_of[fork.child]
        )
        for marker in recording.history
        for fork in forks([marker.entry])
        if fork.child in origin_of
    }


def find_route(base: Base, revision: int, recording: Recording) -> list[Branch]:
    """Return the branches through which a replay from the base reaches a write of a descendant, oldest first.

    The result is empty if there is no such route, or if the revision is not that of exactly one timeline.
    """
    branches = find_branches(recording)
    route = [
        item for item in branches.values() if item.origin.revision < revision and item.reaches(revision, recording)
    ]
    if len(route) != 1 or revision <= max(base.latest_revision, recording.last_revision(base.timeline)):
        return []
    while route[0].parent != cluster_id_of(base.timeline):  # The revisions decrease, so even forged markers end this.
        parent = branches.get(route[0].parent)
        if parent is None or not parent.reaches(route[0].origin.parent_revision, recording):
            return []
        route.insert(0, parent)
    # A backup that was restored by itself needs no segment, whichever revision it has within its bounds.
    reach = max(base.latest_revision, recording.reach(base.timeline, base.revision))
    return route if base.revision <= route[0].origin.parent_revision <= reach else []
