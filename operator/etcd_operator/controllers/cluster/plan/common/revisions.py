"""The highest known revision of a cluster, and the bump that exceeds it."""

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.backup.revision_bump import revision_bump


def highest_revision(state: ClusterState) -> int:
    """Return the highest revision that the cluster is known to have reached."""
    restored = state.desired.restored
    revisions = [m.report.revision for m in state.membership.members if m.report]
    if (recovery := state.desired.recovery) and not recovery.active:
        revisions.append(recovery.revision + recovery.revision_bump)
    if restored:
        revisions.append(restored.revision)
    # A migration's copy continues the revisions of its source, which can be below those of the data that it replaced.
    if restored and not restored.migration_fences:
        revisions.append(restored.revision_before)
    return max(revisions, default=0)


def bump_for(state: ClusterState, source_revision: int) -> int:
    """Return the revision bump for data at `source_revision` that replaces the cluster's data now."""
    return revision_bump(
        source=source_revision,
        highest=highest_revision(state),
        now=state.observed.at,
        configured=state.observed.cluster.spec.recovery.revision_bump,
    )
