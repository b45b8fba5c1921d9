"""Tells the fences of migrations from those that came with restored data. See `core.etcd.fence`.

A backup that was taken behind a fence contains it. The staging pods report such fences, and the cutover records them as
stale. The cluster controller disarms only those, so a fence that a migration raises at any later time stays.
"""

from etcd_operator.controllers.cluster.state.cluster import ClusterState

FENCED_MESSAGE = "A migration has fenced the cluster."


def stale_fences(state: ClusterState) -> frozenset[str]:
    """Return the IDs of the active fences that the last restore or rollback must disarm."""
    restored = state.desired.restored
    return state.membership.fences.intersection(restored.stale_fences if restored else ())


def migration_fences(state: ClusterState) -> tuple[str, ...]:
    """Return the IDs of the fences that are not stale. Without a quorum, return those that were last reported."""
    if not state.membership.confirmed:
        return state.observed.cluster.status.fences or ()
    return tuple(sorted(state.membership.fences - stale_fences(state)))


def describe_lifting(state: ClusterState) -> str:
    """Tell the user how to lift the fence deliberately, and when that is safe (invariant 13)."""
    return (
        "If the other etcd of the migration accepts no writes, you can lift the fence with "
        f"'kubectl etcd ctl {state.desired.names.name} -n {state.observed.cluster.metadata.namespace} -- alarm disarm'."
    )
