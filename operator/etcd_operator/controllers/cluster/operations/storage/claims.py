"""Records on each claim whose data it holds, and applies `spec.storage.deletionPolicy` after a scale-down.

Claims can outlive all other objects of a cluster. Their annotations then are the only record of the cluster, and a new
EtcdCluster of the same name uses them to adopt the data.
"""

from collections.abc import Mapping

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.membership.changes import (
    desired_member_names,
    member_for_requests,
    missing_members,
)
from etcd_operator.controllers.cluster.operations.storage.retention import (
    reserve_directory,
    retain_previous_directory,
    unexpired_directories,
)
from etcd_operator.controllers.cluster.operations.storage.volume_change import replacement_cause
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.deletion import has_never_served
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import has_data_of_other_cluster, volume_records
from etcd_operator.controllers.cluster.state.records.volumes import (
    MEMBER_REMOVED,
    old_data,
    unreadable_keys,
    volume_annotations,
)
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Claim


def record_volumes(state: ClusterState) -> Plan | None:
    """Record each member's identity on its claim, once it has responded as a member of this etcd cluster."""
    if not state.applied.bootstrapped or not state.membership.confirmed:
        return None
    return Plan.if_any(
        step for member in state.membership.members if (step := _record_volume(state, member, {n.MEMBERS}))
    )


def record_members_on_volumes(state: ClusterState) -> Plan | None:
    """Record the member list on each claim after a membership change.

    An EtcdCluster that later adopts the claims starts exactly these members.
    """
    applied = state.applied
    joining = any(applied.member_record(member).joining for member in applied.members)
    if not applied.bootstrapped or not state.membership.confirmed or joining:
        return None
    return Plan.if_any(step for member in state.membership.members if (step := _record_volume(state, member, set())))


def _record_volume(state: ClusterState, member: MemberState, deferred_keys: set[str]) -> Step | None:
    """Return the step that records the member on its claim, if needed. Changes to `deferred_keys` do not trigger it."""
    applied = state.applied
    claim = member.claim
    if claim is None or claim.is_terminating or not member.healthy or not member.report:
        return None
    wanted = volume_annotations(applied, member.name, hex_id(member.report.member_id))
    labels = n.object_labels(applied.names.name)
    claim_annotations = claim.annotations
    if has_data_of_other_cluster(claim, applied.cluster_id) or unreadable_keys(claim_annotations):
        return None
    up_to_date = all(
        claim_annotations.get(key) == value
        for key, value in wanted.items()
        if key not in deferred_keys or key not in claim_annotations
    )
    if up_to_date and labels.items() <= claim.labels.items():
        return None
    reason = f"Marking PVC {claim.name} as the volume of {member.name}."
    if not replacement_cause(state, member.name):  # Old data would keep the volume from being replaced.
        wanted |= retain_previous_directory(claim_annotations, wanted[n.DIRECTORY_ID_ANNOTATION], state.observed.at)
    return Annotate.of(claim, reason, annotations=wanted, labels=labels)


def retire_volumes_of_removed_members(state: ClusterState) -> Plan | None:
    """After a scale-down, delete the surplus claims or mark them as removed, according to spec.storage.deletionPolicy.

    The member must be gone from etcd's member list. Claims with another etcd cluster's data are never changed.
    """
    if member_for_requests(state) is None or missing_members(state):
        return None
    listed = {member.name for member in state.membership.members if member.list_entry}
    return Plan.if_any(
        step
        for name, claim in state.observed.objects.claims.items()
        if (member := state.applied.names.member_of_claim(name))
        and member not in {*listed, *desired_member_names(state)}
        and not claim.is_terminating
        and (step := _retire_claim(state, member, claim))
    )


def _retire_claim(state: ClusterState, member: str, claim: Claim) -> Step | None:
    record, claim_annotations = volume_records(state.observed).get(member), claim.annotations
    same_cluster = record is not None and record.cluster_id == state.applied.cluster_id
    should_delete, dirs = state.applied.spec.storage.deletion_policy == "Delete", unexpired_directories(state, member)
    if should_delete and state.membership.has_corruption_alarm:
        return None  # The removed member may have the only correct data.
    if should_delete and not dirs:
        never_served = has_never_served(claim, state.observed.cluster.metadata.creation_timestamp)
        if not (same_cluster or never_served or _was_kept_only_for_old_data(state, claim_annotations)):
            return None
        return Delete.of(claim, f"Member {member} was removed, and spec.storage.deletionPolicy is Delete.")
    if not same_cluster:
        return None
    updates = {n.MEMBER_STATE: MEMBER_REMOVED}
    if not should_delete:
        reason = f"Member {member} was removed, and spec.storage.deletionPolicy is Retain."
        return Annotate.of(claim, reason, annotations=updates)
    # The member's last directory gets no retention period. The claim is deleted once the older directories expire.
    updates |= reserve_directory(claim_annotations, claim_annotations[n.DIRECTORY_ID_ANNOTATION])
    reason = f"Member {member} was removed. Its old data ({', '.join(dirs)}) is kept for spec.healing.oldDataRetention."
    return Annotate.of(claim, reason, annotations=updates)


def _was_kept_only_for_old_data(state: ClusterState, claim_annotations: Mapping[str, str]) -> bool:
    """Whether a removed member's claim was kept only for its old data, and not because of the Retain policy."""
    is_removed = (
        claim_annotations.get(n.CLUSTER_ID) == state.applied.cluster_id
        and claim_annotations.get(n.MEMBER_STATE) == MEMBER_REMOVED
    )
    return is_removed and claim_annotations.get(n.DIRECTORY_ID_ANNOTATION) in old_data(claim_annotations)
