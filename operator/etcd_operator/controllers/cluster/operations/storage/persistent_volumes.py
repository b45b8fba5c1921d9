"""Retains the members' PersistentVolumes, and settles the leftovers. See `core.kube.retained_volumes`."""

from etcd_operator.controllers.cluster.operations.common.steps import Plan, SyncVolume
from etcd_operator.controllers.cluster.operations.gates import Action, find_blocker
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.retained_volumes import describe_pending_handover, volume_patches
from etcd_operator.core.kube.names import DELETE_WITH_CLAIM, MEMBER_ID, SUPERSEDED, Manifest
from etcd_operator.core.kube.retained_volumes import PersistentVolume, release_patch


def sync_persistent_volumes(state: ClusterState) -> Plan | None:
    """Make the volumes outlive their claims if `spec.storage.deletionPolicy` is Retain, and otherwise undo that."""
    observed = state.observed
    if describe_pending_handover(observed, state.applied):
        return None  # An imported claim can have an older record than its volume.
    return Plan.if_any(
        _patch(
            observed.volumes.by_name[name], patch, f"Applying spec.storage.deletionPolicy to PersistentVolume {name}."
        )
        for name, patch in volume_patches(observed.cluster, observed.objects, observed.volumes).items()
    )


def supersede_other_data(state: ClusterState) -> Plan | None:
    """Mark the leftovers that the cluster's data does not continue, before clients write to it.

    A quorum recovery can keep the cluster ID, although the leftovers have writes that it gives up.
    """
    applied = state.applied
    if state.observed.cluster.status.bootstrap is None or state.is_blocked(Scope.EVERYTHING) or state.proof.conflicts:
        return None
    is_recovering = applied.recovery is not None and applied.recovery.active and applied.recovery.phase != "Stopping"
    return Plan.if_any(
        _supersede(volume) for volume in _unsettled(state) if is_recovering or volume.cluster_id != applied.cluster_id
    )


def settle_own_leftovers(state: ClusterState) -> Plan | None:
    """Once the cluster is healthy without them, free the leftovers of replaced members, and mark the others."""
    leftovers = _unsettled(state)
    if not leftovers or not state.applied.bootstrapped or find_blocker(state, Action.DELETE_OLD_DATA):
        return None
    return Plan.if_any(_free(volume) if _was_replaced(state, volume) else _supersede(volume) for volume in leftovers)


def _unsettled(state: ClusterState) -> list[PersistentVolume]:
    claimed = {claim.volume_name for claim in state.observed.objects.claims.values()}
    released = (volume for volume in state.observed.volumes.leftovers if volume.released_at)
    return [volume for volume in released if not volume.is_marked_superseded and volume.name not in claimed]


def _was_replaced(state: ClusterState, volume: PersistentVolume) -> bool:
    """Whether the user deleted the volume's claim, and the running members have all its data.

    The cluster ID alone is no proof: members that start from older volume snapshots have it too, and the owner of a
    later namespace can write any record. So one of the members must have had its claim before the volume's release.
    """
    members, released_at = state.membership.members, volume.released_at
    is_continued = any(member.claim and released_at and member.claim.created_at < released_at for member in members)
    return (
        is_continued
        and volume.cluster_id == state.applied.cluster_id
        and volume.annotations.get(MEMBER_ID) not in {member.member_id for member in members}
        and volume.has_recorded_claim
        and DELETE_WITH_CLAIM in volume.annotations
    )


def _free(volume: PersistentVolume) -> SyncVolume:
    reason = f"Freeing PersistentVolume {volume.name}. Its PVC was deleted, and the members have its data."
    return _patch(volume, release_patch(volume), reason)


def _supersede(volume: PersistentVolume) -> SyncVolume:
    reason = f"Marking PersistentVolume {volume.name} as superseded, because the cluster runs without it."
    return _patch(volume, {"metadata": {"annotations": {SUPERSEDED: "true"}}}, reason)


def _patch(volume: PersistentVolume, body: Manifest, reason: str) -> SyncVolume:
    version = volume.metadata["resourceVersion"]
    return SyncVolume(kind=volume.kind, name=volume.name, resource_version=version, body=body, reason=reason)
