"""Restarts or replaces members that stay unhealthy, and replaces those whose node is gone.

The member is removed from etcd first. It can then never rejoin, even if it still runs on an unreachable node. If its
node is unavailable, its pod and claim are deleted next, so that Kubernetes can recreate them on another node. The
PersistentVolume is retained.

Before the removal, such a claim gets an annotation with the member ID and the pod UID, called the abandoned mark. Later
reconciles use the mark to recognize the claim and the pod of the removed member.
"""

from collections.abc import Container, Iterable
from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Delete, Plan, RetainVolume, Step
from etcd_operator.controllers.cluster.operations.healing.grace_period import (
    Remediation,
    choose_remediation,
    remediation_due_at,
    unhealthy_duration,
)
from etcd_operator.controllers.cluster.operations.membership.changes import (
    describe_retained_data,
    desired_member_names,
    lacks_voters_to_add_member,
    members_with_stale_list,
    missing_members,
    plan_member_removal,
    restart_precedes_scale_up,
)
from etcd_operator.controllers.cluster.operations.membership.learners import is_stuck_learner
from etcd_operator.controllers.cluster.operations.rollout.restart import update_member_config
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import (
    MemberState,
    describe_unavailable_node,
    is_termination_overdue,
)
from etcd_operator.controllers.cluster.state.observation import UNAVAILABLE_NODE_STATES, NodeAvailability, Placement
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Claim, annotations_of
from etcd_operator.core.problem import sentences

#: A hung etcd does not end on SIGTERM, and a leader keeps its role until it is killed (observed on 3.7).
HUNG_POD_GRACE_SECONDS = 2
#: How long an overdue replacement waits for other members to join.
MAX_REPLACEMENT_DEFERRAL = timedelta(minutes=5)


def replace_member_on_deleted_node(state: ClusterState) -> Plan | None:
    """Replace a member immediately if all nodes that could mount its volume have been deleted."""
    for member in state.membership.members:
        placement = member.placement
        is_node_gone = placement.volume_node_state is NodeAvailability.GONE
        if not is_node_gone or member.healthy or _is_claim_abandoned(state, member):
            continue
        reason = f"Its volume is on {placement.volume_nodes}, which is no longer a node of this Kubernetes cluster."
        if member.name in desired_member_names(state) and (plan := _plan_replacement(state, member, reason)):
            return plan
    return None


def restart_hung_member(state: ClusterState) -> Plan | None:
    """Restart a member that hangs. The new pod also gets a new network, and possibly another node.

    A liveness probe cannot do this, because it would also kill members while quorum is lost.
    """
    for member in state.membership.members:
        if not _is_due(state, member, Remediation.RESTART) or member.pod is None:
            continue
        if not _is_dispensable(state, member):
            continue
        applied = state.applied
        if member.is_defragmenting:
            reason = f"{member.unhealthy_message} That has taken too long, and the restart aborts it."
        else:
            reason = sentences(f"Member {member.name} has not recovered in time.", member.unhealthy_message)
        template_hash = applied.hash_of(member.name)
        if applied.stateful_set_hash != template_hash:
            if template_hash != applied.target_hash or applied.member_record(member.name).is_outdated_pod(member.pod):
                # The StatefulSet's pod template is set for another member, which has no pod. Other rules handle that.
                continue
            return update_member_config(applied, member, reason)
        return Plan.of(Delete.of(member.pod, reason, grace_seconds=HUNG_POD_GRACE_SECONDS))
    return None


def _is_dispensable(state: ClusterState, member: MemberState) -> bool:
    """Whether the other members are a healthy quorum. A stalled member can still vote and acknowledge writes."""
    return member.role == "Learner" or len(state.membership.healthy) >= state.membership.quorum_size


def _is_due(state: ClusterState, member: MemberState, remediation: Remediation) -> bool:
    due_at = remediation_due_at(state, member)
    return due_at is not None and due_at <= state.observed.at and choose_remediation(state, member) is remediation


def replace_unhealthy_member(state: ClusterState) -> Plan | None:
    """Replace the member that has been unhealthy the longest, once spec.healing.replaceAfter has passed."""
    for member in sorted(
        state.membership.members, key=lambda candidate: unhealthy_duration(state, candidate), reverse=True
    ):
        if not _is_due(state, member, Remediation.REPLACE) or awaited_members(state, member):
            continue
        if member.name not in desired_member_names(state):
            continue
        location = describe_unavailable_node(member)
        grace_period = state.observed.cluster.spec.healing.replace_after
        reason = sentences(
            f"The member has been unhealthy for longer than spec.healing.replaceAfter ({grace_period}).",
            member.unhealthy_message,
            location,
        )
        if plan := _plan_replacement(state, member, reason):
            return plan
    return None


def _blocks_additions(state: ClusterState, member: MemberState) -> bool:
    """Whether no member can be added until this one recovers or is replaced."""
    return (
        member.name in members_with_stale_list(state)
        or lacks_voters_to_add_member(state)
        or restart_precedes_scale_up(state)
    )


def awaited_members(state: ClusterState, member: MemberState) -> list[str]:
    """Return the members that must join before this one is replaced.

    Voters are replaced one at a time. A learner is replaced without waiting, because it does not count toward quorum
    and may block other membership changes. Nothing waits for a stuck learner, or for longer than a deadline.
    """
    due_at = remediation_due_at(state, member)
    if member.role == "Learner" or due_at is None or state.observed.at >= due_at + MAX_REPLACEMENT_DEFERRAL:
        return []
    if learners := state.membership.learners:
        return [learner.name for learner in learners if not is_stuck_learner(state, learner)]
    return [] if _blocks_additions(state, member) else list(missing_members(state))


def _plan_replacement(state: ClusterState, member: MemberState, reason: str) -> Plan | None:
    """Remove the member, after marking its claim if its node is unavailable. Later reconciles add the replacement."""
    retention_note = "" if member.placement.is_unavailable else describe_retained_data(state, member)
    plan = plan_member_removal(state, member, (), reason + retention_note)
    claim = member.claim
    if plan is None or claim is None or claim.is_terminating or not member.placement.is_unavailable:
        return plan
    mark = _abandoned_mark(member)
    if claim.annotations.get(n.ABANDONED) == mark:
        return plan
    message = f"Replacing member {member.name}. {reason}"
    return Plan.of(Annotate.of(claim, message, annotations={n.ABANDONED: mark}))


def _abandoned_mark(member: MemberState) -> str:
    """Return "<member ID>/<pod UID>". The UID keeps the mark from matching a later pod with the same name."""
    pod_uid = member.pod.uid if member.pod else ""
    return f"{member.member_id}/{pod_uid}"


def _read_abandoned_mark(state: ClusterState, member: str) -> tuple[str, str]:
    """Return the member ID and pod UID marked on the claim. Both are "" until etcd has removed that member."""
    claim = state.observed.claim_of(member)
    member_id, _, pod_uid = annotations_of(claim).get(n.ABANDONED, "").partition("/")
    members = state.membership
    if not member_id or not members.confirmed or members.list is None:
        return "", ""
    return ("", "") if member_id in map(hex_id, members.listed_ids) else (member_id, pod_uid)


def _is_claim_abandoned(state: ClusterState, member: MemberState) -> bool:
    """Whether the claim is terminating or belongs to a removed member, and so says nothing about the new member."""
    return state.observed.is_claim_terminating(member.name) or bool(_read_abandoned_mark(state, member.name)[0])


def delete_abandoned_claims(state: ClusterState) -> Plan | None:
    """Delete claims that tie a replacement member to an unavailable node. The PersistentVolumes are retained.

    If the node has recovered in the meantime, the new member starts there in a new data directory.
    """
    # Wait for the new member's configuration file. A pod created earlier would read the old one.
    joining = [name for name in desired_member_names(state) if state.applied.member_record(name).joining]
    return _plan_claim_deletions(
        state, (name for name in joining if _read_abandoned_mark(state, name)[0]), UNAVAILABLE_NODE_STATES
    )


def reschedule_initial_members(state: ClusterState) -> Plan | None:
    """Delete claims that tie an initial member to a deleted node. The bootstrap would otherwise never finish.

    If etcd then treats the member's new, empty directory as data loss, `operations.bootstrap` restarts the bootstrap.
    """
    if state.applied.bootstrapped:
        return None
    return _plan_claim_deletions(state, state.applied.members, (NodeAvailability.GONE,))


def _plan_claim_deletions(
    state: ClusterState, members: Iterable[str], node_states: Container[NodeAvailability]
) -> Plan | None:
    """Retain the volume, then delete the claim, of each member whose volume's nodes are in one of `node_states`."""
    steps: list[Step] = []
    for name in members:
        claim = state.observed.claim_of(name)
        placement = state.observed.placement_of(name)
        if claim is None or claim.is_terminating or placement.volume_node_state not in node_states:
            continue
        # A pending claim can name a PersistentVolume that is bound to another claim.
        if claim.is_bound and placement.volume == claim.volume_name:
            steps.append(_retain_volume_or_delete_claim(claim, placement, name))
    return Plan.if_any(steps)


def _retain_volume_or_delete_claim(claim: Claim, placement: Placement, member: str) -> Step:
    node_state = "no longer exists" if placement.volume_node_state is NodeAvailability.GONE else "is not ready"
    location = f"on {placement.volume_nodes}, which {node_state}"
    if not placement.retained:
        reason = f"It holds the old data of {member} {location}."
        return RetainVolume(
            volume=placement.volume, uid=placement.uid, reason=f"{reason} Delete it when you no longer need the data."
        )
    reason = f"Member {member} is being replaced on another node. The old volume {placement.volume} is kept {location}."
    return Delete.of(claim, reason)


def force_delete_stuck_pods(state: ClusterState) -> Plan | None:
    """Force-delete removed members' pods that cannot terminate, so that the StatefulSet can reuse their names.

    A process that still runs there is harmless, because it is no longer an etcd member.
    """
    return Plan.if_any(
        Delete.of(member.pod, "Its member was removed, and its node does not stop it.", grace_seconds=0)
        for member in state.membership.members
        if member.pod is not None and _was_removed(state, member) and _is_pod_stuck(state, member)
    )


def _was_removed(state: ClusterState, member: MemberState) -> bool:
    """Whether the member's pod belongs to a predecessor that was removed from etcd.

    Either the claim's abandoned mark names the pod, or the pod has a bootstrap guard (see `resources.config_map`) while
    a new member of the same name is joining. A joining member never has a guard. Nor has a predecessor that never
    started. Its pod has a deleted claim, on which the unstarted member must not start either.
    """
    if not state.membership.confirmed or member.pod is None:
        return False
    if _read_abandoned_mark(state, member.name)[1] == member.pod.uid:
        return True
    had_guard = bool(member.pod.annotations.get(n.BOOTSTRAP_GUARD))
    is_unstarted = member.list_entry is not None and not member.list_entry.started
    has_old_volume = is_unstarted and state.observed.is_claim_terminating(member.name)
    return (had_guard or has_old_volume) and state.applied.member_record(member.name).joining


def _is_pod_stuck(state: ClusterState, member: MemberState) -> bool:
    if member.placement.pod_node_state in UNAVAILABLE_NODE_STATES:
        return True
    # A process that waits for a stalled disk cannot be killed. A forced deletion does not remove finalizers.
    pod = member.pod
    return pod is not None and is_termination_overdue(pod, state.observed.at) and not pod.metadata.get("finalizers")


def clear_abandoned_marks(state: ClusterState) -> Plan | None:
    """Clear the abandoned mark on claims whose member is healthy and ready."""
    steps = []
    for member in state.membership.members:
        claim = member.claim
        if claim is None or not claim.annotations.get(n.ABANDONED) or claim.is_terminating:
            continue
        if member.healthy and member.is_pod_ready:
            reason = f"Marking PVC {claim.name} as the volume of {member.name}."
            steps.append(Annotate.of(claim, reason, annotations={n.ABANDONED: ""}))
    return Plan.if_any(steps)
