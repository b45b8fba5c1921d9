"""Records a new etcd cluster ID after a restore or a quorum recovery.

The ID is stored in the ConfigMap, the StatefulSet, the claims and the status. These copies are called records. Before
the ID changes, the new data has been staged: written to a new data directory next to the old one.
"""

from collections.abc import Mapping

from etcd_operator.controllers.cluster.operations.common.shutdown import (
    correct_config_map,
    correct_stateful_set,
    pods_using_member_volumes,
    shutdown_blocker,
)
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Plan, Step
from etcd_operator.controllers.cluster.operations.storage.retention import reserve_directory, retain_previous_directory
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.records.cluster import replaced_ids
from etcd_operator.controllers.cluster.state.records.volumes import MEMBER_REMOVED, volume_annotations
from etcd_operator.core.kube import names as n


def record_new_cluster_id(state: ClusterState, operation: str) -> Plan | None:
    """Write a new cluster ID to every record before a member starts, so that losing one record later does no harm.

    Returns `None` when all records agree. `operation` is the prefix of progress messages.
    """
    files = correct_config_map(state, "Recording the new cluster ID in the ConfigMap.")
    if steps := (*files, *correct_stateful_set(state, "Recording the new cluster ID in the StatefulSet.")):
        return Plan(steps=steps)
    if blocker := shutdown_blocker(state, pods_using_member_volumes(state)):
        return Plan(waiting=f"{operation} {blocker.message}")
    if steps := _annotate_claims(state, include_unrecorded=True):
        return Plan(steps=steps)
    reported = state.observed.cluster.status.bootstrap
    if reported is None or reported.cluster_id != state.applied.cluster_id:
        # Wait until the status update at the end of this reconcile has recorded the new ID.
        return Plan(waiting=f"{operation} The members are about to start.")
    return None


def finish_recording_cluster_id(state: ClusterState) -> Plan | None:
    """Finish updating the claims if the ConfigMap and the StatefulSet were lost while the new ID was being recorded."""
    if state.applied.is_switching:
        return None  # `record_new_cluster_id` updates the StatefulSet before the volumes.
    steps = _annotate_claims(state, include_unrecorded=False) if replaced_ids(state.observed) else ()
    return Plan.if_any(steps)


def claims_have_new_cluster_id(state: ClusterState) -> bool:
    """Whether the new cluster ID is recorded on every claim that needs it."""
    return not _annotate_claims(state, include_unrecorded=True)


def _annotate_claims(state: ClusterState, *, include_unrecorded: bool) -> tuple[Step, ...]:
    """Record the new cluster ID and data directory on each claim, and retain the previous directory as old data.

    Args:
        include_unrecorded: Also annotate claims that have no cluster ID, assuming that they hold the new data.
            This is valid only if no claim was created after the data was staged.
    """
    applied, replaced = state.applied, replaced_ids(state.observed)
    steps = []
    for name, claim in state.observed.objects.claims.items():
        member, claim_annotations = applied.names.member_of_claim(name), claim.annotations
        previous_id = claim_annotations.get(n.CLUSTER_ID, "")
        needs_new_id = previous_id in replaced or (include_unrecorded and not previous_id)
        if member is None or claim.is_terminating or not needs_new_id:
            continue
        former = {n.PREVIOUS_CLUSTER_ID: previous_id} if previous_id else {}
        if member in applied.members and applied.member_record(member).directory_id == applied.bootstrap_id:
            wanted = volume_annotations(applied, member, applied.member_record(member).member_id)
            annotations = _with_unused_directory(applied, member, claim_annotations)
            wanted |= retain_previous_directory(annotations, applied.bootstrap_id, state.observed.at) | former
        elif previous_id:
            removed = {n.CLUSTER_ID: applied.cluster_id, n.MEMBER_STATE: MEMBER_REMOVED}
            wanted = removed | retain_previous_directory(claim_annotations, "", state.observed.at) | former
        else:
            continue
        reason = f"The volume now belongs to etcd cluster {applied.cluster_id}. Its previous data is retained."
        steps.append(Annotate.of(claim, reason, annotations=wanted))
    # Annotate the current members' claims first. If only a removed member's claim had the new cluster ID and the
    # EtcdCluster were recreated, there would be no claim from which to start a member.
    member_steps = [step for step in steps if applied.names.member_of_claim(step.name) in applied.members]
    return tuple(member_steps or steps)


def _with_unused_directory(
    applied: AppliedCluster, member: str, claim_annotations: Mapping[str, str]
) -> Mapping[str, str]:
    """Return the claim's annotations, with an unused data directory listed for cleanup.

    In a cluster that is created from a backup, etcd starts before the data is staged. It exits because its data
    directory is empty (the bootstrap guard, see `resources.config_map`), and leaves that directory behind.
    """
    restored = applied.restored
    if restored is None or restored.previous_cluster_id:
        return claim_annotations
    directory = next(
        (entry.partition("/")[2] for entry in restored.retained_directories if entry.startswith(f"{member}/")), ""
    )
    return {**claim_annotations, **reserve_directory(claim_annotations, directory)} if directory else claim_annotations
