"""Distinguishes the fences of migrations from stale fences, which came with restored data.

Alarms are part of etcd's database, so a backup of a fenced cluster contains the fence. The pods that prepare restored
data report the fences in it, and the restore records them as stale. The cluster controller disarms only stale fences,
so it never removes a fence that a migration raises later.
"""

from etcd_operator.controllers.cluster.state.cluster import ClusterState

FENCED_MESSAGE = "A migration has fenced the cluster, which blocks all writes."


def stale_fences(state: ClusterState) -> frozenset[str]:
    """Return the IDs of the active fences that the last restore or rollback must disarm."""
    restored = state.applied.restored
    return state.membership.fences.intersection(restored.stale_fences if restored else ())


def migration_fences(state: ClusterState) -> tuple[str, ...]:
    """Return the IDs of the fences that are not stale. Without a quorum, return those that were last reported."""
    if not state.membership.confirmed:
        return state.observed.cluster.status.fences or ()
    return tuple(sorted(state.membership.fences - stale_fences(state)))


def describe_lifting(state: ClusterState) -> str:
    """Tell the user how to lift the fence. The source and the target of a migration must never both accept writes."""
    return (
        "If the other etcd of the migration (its source or its target) will never accept writes again, and has none "
        "that you need, you can lift the fence with "
        f"'kubectl etcd ctl {state.applied.names.name} -n {state.observed.cluster.metadata.namespace} -- alarm disarm'."
    )
