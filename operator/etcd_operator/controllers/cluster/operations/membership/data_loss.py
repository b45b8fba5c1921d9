"""Detects member data that is lost, or that will be lost when a pod terminates.

In-memory data is on a tmpfs, which survives container restarts but not the pod. The member record therefore stores the
pod's UID. Once that pod is terminating or gone, the member can never serve again.

A deleted claim keeps its data until the pod that uses it terminates. The operator does not delete such a pod until
other members have the data. If the data cannot be replicated, the status tells the user how to save it.

The operator detects an emptied volume from the exit that the bootstrap guard causes.
"""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.core.kube.names import BOOTSTRAP_GUARD
from etcd_operator.core.kube.views import annotations_of
from etcd_operator.core.problem import sentences

#: For a member with a bootstrap guard, these problems prove that its data directory is empty or unusable.
DATA_LOSS_REASONS = {Reason.DATA_MISSING, Reason.DATA_CORRUPT}


def memory_loss_reason(state: ClusterState, member: MemberState) -> str | None:
    """Return why the member's in-memory data is lost or certain to be lost, or `None` if it may still exist."""
    pod_uid, pod = state.applied.member_record(member.name).pod, member.pod
    if not state.applied.in_memory or not pod_uid:
        return None
    if pod is None or pod.uid != pod_uid:
        return "Its data was in the memory of a pod that no longer exists."
    if pod.is_terminating:
        return "Its data is in the memory of a pod that is terminating."
    return "Its data was in the memory of a pod that has terminated." if pod.is_finished else None


def has_bootstrap_guard(state: ClusterState, member: MemberState) -> bool:
    """Whether the pod is marked as having the bootstrap guard of this member."""
    marker = state.applied.bootstrap_guard_marker(member.name)
    return bool(marker) and annotations_of(member.pod).get(BOOTSTRAP_GUARD) == marker


def bootstrap_guard_error(state: ClusterState, member: MemberState) -> str | None:
    """Return etcd's error if it refused to start on an empty or unusable data directory, otherwise `None`.

    The error proves data loss only if the pod has the bootstrap guard, and etcd is not currently trying to start again.
    """
    conclusive = has_bootstrap_guard(state, member) and member.cannot_start and not member.healthy
    if conclusive and member.problem and member.problem.reason in DATA_LOSS_REASONS:
        return member.problem.message
    return None


def members_without_data(state: ClusterState) -> tuple[MemberState, ...]:
    """Return the voters that lost their in-memory data."""
    if not state.applied.in_memory:
        return ()
    return tuple(
        voter
        for voter in state.membership.voters
        if memory_loss_reason(state, voter) or bootstrap_guard_error(state, voter)
    )


def describe_memory_data_loss(state: ClusterState) -> str | None:
    """Describe the loss if too few members have their in-memory data to form a quorum again, or return `None`."""
    members, lost_members = state.membership, members_without_data(state)
    survivors = [member.name for member in members.voters if member not in lost_members]
    if not lost_members or members.voter_count - len(lost_members) >= members.quorum_size:
        return None
    message = (
        f"The in-memory data of {', '.join(member.name for member in lost_members)} was lost when the pods terminated."
    )
    advice = (
        "The operator does not bootstrap the cluster again. To start an empty cluster, delete the EtcdCluster and "
        "apply it again."
    )
    if survivors:
        return (
            f"{message} The data remains only in {', '.join(survivors)}. Save it before another pod terminates. "
            f"{advice}"
        )
    return f"{message} All data is lost. {advice}"


def deleted_claim(state: ClusterState, member: MemberState) -> str | None:
    """Return the name of the member's claim if it was deleted and the pod still uses it, otherwise `None`."""
    return member.claim.name if member.pod and member.claim and member.claim.is_terminating else None


def irreplaceable_members(state: ClusterState) -> tuple[MemberState, ...]:
    """Return the members that have a terminating claim and are still required for quorum."""
    members = state.membership
    return tuple(
        member for member in members.members if deleted_claim(state, member) and not members.has_quorum_without(member)
    )


def describe_data_at_risk(state: ClusterState) -> str | None:
    """Describe the data that will be lost when a pod terminates, and how to save it. `None` if no data is at risk."""
    if not state.applied.bootstrapped or not irreplaceable_members(state):
        return None
    members = irreplaceable_members(state)
    risks = (
        f"PersistentVolumeClaim {deleted_claim(state, member)} was deleted, so its data is lost when pod "
        f"{member.name} terminates."
        for member in members
    )
    return sentences(*risks, *(_advice_to_save_data(state, member) for member in members))


def _advice_to_save_data(state: ClusterState, member: MemberState) -> str:
    if state.membership.quorum is Quorum.HEALTHY:
        if state.observed.cluster.spec.members == 1:
            return "Set spec.members to 3, and back to 1 after the member has been replaced."
        return "The operator replaces the member as soon as that is safe for the quorum."
    if member.report is not None:
        return "Save the data with an EtcdBackup first. Then delete the pod and create an EtcdRestore."
    claim = state.observed.objects.claims[state.applied.names.claim(member.name)]
    volume = claim.volume_name
    return f"To keep the data, first set persistentVolumeReclaimPolicy of PersistentVolume {volume} to Retain."
