"""Calculates how far a restore or a quorum recovery must raise (bump) etcd's revision.

The new data must start above every revision that clients have seen. See `core.backup.revision_bump`.
"""

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.backup.revision_bump import revision_bump
from etcd_operator.core.etcd.model import INITIAL_REVISION


def highest_revision(state: ClusterState) -> int:
    """Return the highest revision that the cluster is known to have reached."""
    restored = state.applied.restored
    revisions = [m.report.revision for m in state.membership.members if m.report]
    if (recovery := state.applied.recovery) and not recovery.active:
        revisions.append(recovery.revision + recovery.revision_bump)
    if restored:
        revisions.append(restored.revision)
    # A migration's copy keeps the revisions of its source etcd, so the revision of the replaced data no longer counts.
    if restored and not restored.migration_fences:
        revisions.append(restored.revision_before)
    return max(revisions, default=0)


def has_had_writes(state: ClusterState) -> bool:
    """Whether a key is known to have been written or restored. Users, roles and leases do not raise the revision."""
    return highest_revision(state) > INITIAL_REVISION


def is_confirmed_empty(state: ClusterState) -> bool:
    """Whether a quorum confirms that no key has ever been written."""
    return state.applied.bootstrapped and state.membership.confirmed and highest_revision(state) == INITIAL_REVISION


def bump_for(state: ClusterState, source_revision: int) -> int:
    """Return the revision bump for data at `source_revision` that replaces the cluster's data now."""
    return revision_bump(source=source_revision, highest=highest_revision(state), now=state.observed.at)
