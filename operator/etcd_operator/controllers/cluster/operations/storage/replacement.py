"""Moves the members to new volumes, one at a time.

A member is removed from etcd while all others are healthy, and then its claim is deleted. The membership rules add the
member again. With `deletionPolicy: Retain`, the PersistentVolume is first made to outlive its claim.
"""

from etcd_operator.controllers.cluster.operations.common.admission import volume_checks, with_checks
from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan, RetainVolume, Step
from etcd_operator.controllers.cluster.operations.gates import (
    Action,
    Blocker,
    Need,
    OperationName,
    check_need,
    find_unfinished_operation,
)
from etcd_operator.controllers.cluster.operations.membership.changes import (
    delete_removed_member_pod,
    missing_members,
    plan_member_removal,
)
from etcd_operator.controllers.cluster.operations.rollout.restart import restart_blocker
from etcd_operator.controllers.cluster.operations.storage.expansion import expand_claim
from etcd_operator.controllers.cluster.operations.storage.retention import unexpired_directories
from etcd_operator.controllers.cluster.operations.storage.volume_change import (
    describe_volume,
    is_template_outdated,
    member_claims,
    recent_rejection,
    replacement_cause,
    requested_claims,
    small_claims,
    unsuitable_claims,
    waits_for_spec,
)
from etcd_operator.controllers.cluster.state.applied.volume_sizes import wanted_storage
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import volume_records
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.views import Claim


def replace_next_volume(state: ClusterState) -> Plan | None:
    """Remove the next member that needs a new volume."""
    member = next_to_replace(state)
    if member is None or waits_for_spec(state) or state.membership.voter_count < 2:
        return None
    if not _is_template_ready(state, member.name) or replacement_blocker(state, member):
        return None
    if step := _retain_volume(state, member.name):
        return Plan.of(step)
    plan = plan_member_removal(state, member, (), replacement_cause(state, member.name) or "")
    return with_checks(state, plan, volume_checks(state, member)) if plan else None


def prepare_volumes_of_missing_members(state: ClusterState) -> Plan | None:
    """Before a removed member is added again, delete its claim if it needs a new volume, or else expand the claim.

    The claim is deleted only while all voters are healthy and caught up. The pod is deleted too, because a restarted
    container would read the new configuration and start the new member on the old volume.
    """
    if not state.membership.confirmed or waits_for_spec(state):
        return None
    steps: list[Step] = []
    for member in missing_members(state):
        claim = member_claims(state).get(member)
        if claim is None or not claim.is_bound:
            continue
        cause = replacement_cause(state, member)
        if cause and _is_template_ready(state, member) and _is_safe_to_delete(state, member):
            if step := _retain_volume(state, member):
                return Plan.of(step)
            steps += [
                Delete.of(claim, f"Member {member} was removed. {cause}"),
                *delete_removed_member_pod(state, member),
            ]
        elif member in small_claims(state) and recent_rejection(state, claim) is None:
            steps.append(expand_claim(state, claim))
    return Plan.if_any(steps)


def delete_unprovisioned_claims(state: ClusterState) -> Plan | None:
    """Delete the pending claims of new members if the spec now asks for another volume. Their pods go with them."""
    if is_template_outdated(state) or waits_for_spec(state):
        return None
    steps: list[Step] = []
    for member, claim in unprovisioned_claims(state).items():
        wanted = describe_volume(wanted_storage(state.observed))
        steps.append(Delete.of(claim, f"The PVC has no volume, and the spec now asks for {wanted}."))
        if (pod := state.observed.objects.pods.get(member)) and not pod.is_terminating:
            steps.append(Delete.of(pod, "Its PVC is being recreated."))
    return Plan.if_any(steps)


def unprovisioned_claims(state: ClusterState) -> dict[str, Claim]:
    return {
        member: claim
        for member, claim in unsuitable_claims(state).items()
        if not claim.volume_name and state.applied.member_record(member).joining
    }


def members_to_replace(state: ClusterState) -> list[MemberState]:
    return [member for member in state.membership.members if replacement_cause(state, member.name)]


def next_to_replace(state: ClusterState) -> MemberState | None:
    """Return the next member: the requested one, those with a full or slow volume, followers, and the leader.

    While a member is replaced, each write waits for the others, so a slow one must not be among them.
    A member that is down for another reason keeps its volume. Replacing it would lose its data and fix nothing.
    """
    requested, leader = requested_claims(state), state.membership.leader
    candidates = [
        member
        for member in members_to_replace(state)
        if member.list_entry and (member.healthy or member.is_disk_full or member.name in requested)
        if may_give_up_volume(state, member.name, member.member_id)
    ]

    def rank(member: MemberState) -> tuple[bool, ...]:
        return member.name not in requested, member.healthy, not member.disk.is_slow, member is leader

    return min(candidates, key=rank, default=None)  # The members are sorted by ordinal, which breaks ties.


def replacement_blocker(state: ClusterState, member: MemberState) -> Blocker | None:
    """Return why the member cannot be replaced yet, or `None` if it can.

    A member with a faulty volume serves no clients, but the others must still have all of its data. Otherwise its
    volume could not be deleted after the removal, and would block the replacement indefinitely.
    """
    action = Action.REPLACE_FAULTY_VOLUME if _faulty_members(state) else Action.REPLACE_VOLUME
    blocker = find_preceding_operation(state) or restart_blocker(state, member, action)
    return blocker or (None if member.healthy else _replication_blocker(state))


def find_preceding_operation(state: ClusterState) -> Blocker | None:
    """Return the operation that must finish before a volume or the StatefulSet is replaced.

    A faulty volume may be what blocks those operations. Then only member additions come first.
    """
    faulty = _faulty_members(state)
    if not faulty:
        return find_unfinished_operation(state, Action.REPLACE_VOLUME)
    joining = [learner for learner in state.membership.learners if learner not in faulty and not learner.is_disk_full]
    if missing_members(state) or joining:
        return Blocker(OperationName.MEMBERSHIP_CHANGE, "The new members must join first.")
    return None


def _faulty_members(state: ClusterState) -> list[MemberState]:
    """Return the members whose volume is full and too small, or whose replacement the user has requested."""
    small, requested = small_claims(state), requested_claims(state)
    members = state.membership.members
    return [member for member in members if member.name in requested or (member.is_disk_full and member.name in small)]


def _replication_blocker(state: ClusterState) -> Blocker | None:
    """Return why a member may lack data, or `None` if none does. Members with a faulty volume are ignored."""
    exempt = [*_faulty_members(state), *(member for member in state.membership.members if member.is_disk_full)]
    blockers = (check_need(state, need, exempt=exempt) for need in (Need.HEALTHY, Need.CAUGHT_UP, Need.QUORUM))
    return next(filter(None, blockers), None)


def _is_template_ready(state: ClusterState, member: str) -> bool:
    """Whether the member's new claim would be the wanted one. On request, any new volume will do."""
    return not is_template_outdated(state) or member in requested_claims(state)


def _is_safe_to_delete(state: ClusterState, member: str) -> bool:
    """Whether the volume may be given up, and all voters have the data of its removed member."""
    members = state.membership
    if members.list is None or members.has_corruption_alarm or not may_give_up_volume(state, member):
        return False
    all_are_voters = len(members.list.members) == len(members.members) and not members.learners
    return all_are_voters and not _replication_blocker(state)


def may_give_up_volume(state: ClusterState, member: str, member_id: str = "") -> bool:
    """Whether `spec.storage.deletionPolicy` can be honored, and no other data than the member's would be lost."""
    if cannot_retain(state, member):
        return False
    is_kept_on_request = _must_retain(state) and member in requested_claims(state)
    return is_kept_on_request or holds_only_known_data(state, member, member_id)


def holds_only_known_data(state: ClusterState, member: str, member_id: str = "") -> bool:
    """Whether the volume is known to hold only one member's data, and that member is removed or has `member_id`."""
    record, member_list = volume_records(state.observed).get(member), state.membership.list
    if record is None or record.cluster_id != state.applied.cluster_id or unexpired_directories(state, member):
        return False
    listed = {hex_id(candidate.id) for candidate in member_list.members} if member_list else {record.member_id}
    return record.member_id not in listed - {member_id}


def cannot_retain(state: ClusterState, member: str) -> bool:
    """Whether the member's PersistentVolume must be kept, and the operator cannot read it."""
    claim = member_claims(state)[member]
    return _must_retain(state) and claim.is_bound and state.observed.placement_of(member).volume != claim.volume_name


def _must_retain(state: ClusterState) -> bool:
    return state.observed.cluster.spec.storage.deletion_policy == "Retain"


def _retain_volume(state: ClusterState, member: str) -> Step | None:
    """Return the step that makes the member's PersistentVolume outlive its claim, if that is still needed."""
    placement = state.observed.placement_of(member)
    if not _must_retain(state) or placement.retained or not member_claims(state)[member].is_bound:
        return None
    reason = (
        f"Member {member} moves to a new volume, and spec.storage.deletionPolicy is Retain. Delete the old volume when "
        "you no longer need its data."
    )
    return RetainVolume(volume=placement.volume, uid=placement.uid, reason=reason)
