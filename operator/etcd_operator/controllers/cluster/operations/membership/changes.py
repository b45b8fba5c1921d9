"""Adds, promotes and removes members, and replaces members that lost their data.

Every change starts from etcd's member list, as confirmed by a quorum in the same reconcile. The Kubernetes objects
follow that list. Voters are removed and learners are promoted one at a time, and only if a healthy quorum remains.
A new member joins as a learner, with a new member ID and a new data directory.
"""

from collections.abc import Sequence
from datetime import timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.operations.common.steps import (
    AddMember,
    Delete,
    Plan,
    PromoteMember,
    RemoveMember,
    Step,
)
from etcd_operator.controllers.cluster.operations.membership.data_loss import (
    bootstrap_guard_error,
    has_bootstrap_guard,
    irreplaceable_members,
    memory_loss_reason,
)
from etcd_operator.controllers.cluster.operations.membership.leadership import move_leader
from etcd_operator.controllers.cluster.operations.membership.learners import is_stuck_learner
from etcd_operator.controllers.cluster.state.applied.volume_sizes import may_be_replaced
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_exited_without_file, is_running
from etcd_operator.controllers.cluster.state.members import MemberState, describe_unavailable_node
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.etcd.options import MULTIPLE_LEARNERS_VERSION
from etcd_operator.core.etcd.version import minor, minor_number, needs_all_voters_to_add_member
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.percentage import format_percentage
from etcd_operator.core.problem import sentences

#: Problems that suggest that a joining member read an outdated configuration file, or none.
STALE_CONFIG_REASONS = {
    Reason.PEERS_UNREACHABLE,
    Reason.DATA_CORRUPT,
    Reason.CONFIGURATION_OUTDATED,
    Reason.INVALID_OPTION,
}
#: How long such a pod may fail before it is recreated.
STALE_CONFIG_TIMEOUT = timedelta(seconds=10)
#: The longer timeout for a pod that reports missing data, which a joining member also does if it cannot reach its
#: peers. DNS and NetworkPolicies learn a new pod's address with a delay, so a recreated pod would fail again. Container
#: restarts keep the address and can succeed. The kubelet's third attempt begins about 10 s after the first.
UNREACHABLE_PEERS_TIMEOUT = timedelta(seconds=30)


def desired_member_names(state: ClusterState) -> tuple[str, ...]:
    return state.applied.names.members(state.observed.cluster.spec.members)


def missing_members(state: ClusterState) -> tuple[str, ...]:
    """Return the desired members that are not in etcd's member list."""
    listed = {member.name for member in state.membership.members if member.list_entry}
    return tuple(name for name in desired_member_names(state) if name not in listed)


def surplus_members(state: ClusterState) -> tuple[MemberState, ...]:
    """Return the members in etcd's member list that are no longer desired."""
    wanted = desired_member_names(state)
    return tuple(member for member in state.membership.members if member.list_entry and member.name not in wanted)


def is_changing_membership(state: ClusterState) -> bool:
    """Whether a member has yet to be added, promoted or removed. False if etcd's member list is unknown."""
    if not state.applied.bootstrapped or state.membership.list is None:
        return False
    return bool(missing_members(state) or state.membership.learners or surplus_members(state))


def member_for_requests(state: ClusterState) -> MemberState | None:
    """Return the member to send changes to, or `None` unless a quorum confirmed the member list in this reconcile.

    The result is also `None` shortly after etcd rejected a change, so that other rules can run.
    """
    members = state.membership
    if not state.applied.bootstrapped or not members.confirmed or members.list is None:
        return None
    if state.observed.etcd_request_pause or _has_bootstrap_configuration(state):
        return None
    return next(iter(members.request_targets), None)


def _member_for_change(state: ClusterState, removed: MemberState | None = None) -> MemberState:
    """Return the member that receives an addition or a removal. Each refusal selects the next voter.

    The receiving member checks its own connections. It counts a restarted peer as disconnected indefinitely if a dial
    to the peer's old address fails after the new streams are established (etcd-io/etcd#14523).
    """
    targets = [member for member in state.membership.request_targets if member is not removed]
    return targets[state.observed.refused_changes % len(targets)]


def _has_bootstrap_configuration(state: ClusterState) -> bool:
    """Whether the ConfigMap still has the configuration for the initial bootstrap, without the bootstrap guard.

    No member may be replaced yet, because the replacement would start with the old member ID.
    """
    live = state.observed.objects.config_maps.get(state.applied.names.config_map)
    return live is not None and n.CLUSTER_RECORD in live.annotations and n.CLUSTER_ID not in live.annotations


def replace_member_without_data(state: ClusterState) -> Plan | None:
    """Remove a member whose data is proven lost. The next reconcile adds its replacement."""
    for member in sorted(state.membership.members, key=lambda member: member.healthy):
        reason = _data_loss_reason(state, member)
        if (
            not reason
            or member.name not in desired_member_names(state)
            or (member.healthy and _is_addition_pending(state))
        ):
            continue
        if plan := plan_member_removal(state, member, (), reason + describe_retained_data(state, member)):
            return with_checks(state, plan, pod_checks(state, member)) if member.healthy else plan
    return None


def describe_retained_data(state: ClusterState, member: MemberState) -> str:
    """Return an event suffix that says where a replaced member's data is retained, or "" if it is not."""
    claim = member.claim
    if claim is None or member.has_problem(Reason.DATA_MISSING) or claim.is_terminating or not claim.is_bound:
        return ""
    if may_be_replaced(claim, state.observed.cluster):
        return ""
    retention_period = state.observed.cluster.spec.healing.old_data_retention
    directory, name = state.applied.member_record(member.name).directory_id, claim.name
    return f" Its old data directory {directory} stays on {name} (spec.healing.oldDataRetention: {retention_period})."


def _is_addition_pending(state: ClusterState) -> bool:
    """Whether a member is already being added or replaced. If so, a member that still serves must not be removed.

    Additions that wait for a rolling restart do not count, because the restart may itself be waiting for the removal.
    """
    return bool((missing_members(state) and not restart_precedes_scale_up(state)) or state.membership.learners)


def _data_loss_reason(state: ClusterState, member: MemberState) -> str | None:
    """Return why the member can never serve its data again, or `None` if that is not proven.

    etcd's error about an empty data directory proves the loss only if the member has the bootstrap guard. A joining
    member that cannot resolve its peers reports the same error.
    """
    if member.list_entry is None or (not member.list_entry.started and _is_joining(state, member)):
        return None
    claim = member.claim
    if claim and claim.is_terminating:
        return "Its volume was deleted."
    if claim is not None and claim.phase == "Lost":
        return "Its volume is lost."
    return memory_loss_reason(state, member) or bootstrap_guard_error(state, member)


def remove_surplus_members(state: ClusterState) -> Plan | None:
    """Remove surplus members in this order: learners, unhealthy voters, healthy followers, the leader.

    Healthy voters stay until pending replacements have joined, unless the replacements cannot start.
    """
    surplus, leader = surplus_members(state), state.membership.leader
    wanted = desired_member_names(state)
    joining = [
        candidate
        for candidate in state.membership.learners
        if candidate.name in wanted and not is_stuck_learner(state, candidate)
    ]
    if joining or missing_members(state):
        surplus = tuple(member for member in surplus if member.role == "Learner" or not member.healthy)
    order = sorted(
        surplus,
        key=lambda member: (
            member.role == "Voter",
            member.healthy,
            member is leader,
            -(state.applied.names.ordinal(member.name) or 0),
        ),
    )
    reason = f"The cluster is scaling down because spec.members is {state.observed.cluster.spec.members}."
    for member in order:
        if plan := plan_member_removal(state, member, surplus, reason):
            return plan
    return None


def plan_member_removal(
    state: ClusterState, member: MemberState, surplus: Sequence[MemberState], reason: str
) -> Plan | None:
    """Remove a member, or first transfer its leadership to a voter that is not in `surplus`.

    Returns `None` if that is not possible now, for example because no healthy quorum would remain.
    """
    members, via_member = state.membership, member_for_requests(state)
    if via_member is None or member.list_entry is None:
        return None
    if member.role == "Voter" and not members.has_quorum_without(member):
        return None
    if member is members.leader and member.role == "Voter":
        return move_leader(state, member, (*surplus, member), f"Member {member.name} is removed next. {reason}")
    if member is via_member:
        return None  # The leader is currently unknown.
    via_member = _member_for_change(state, removed=member)
    step = RemoveMember(member=member.name, member_id=member.list_entry.id, via_member=via_member.name, reason=reason)
    return Plan.of(step)


def remove_stuck_learners(state: ClusterState) -> Plan | None:
    """Remove a stuck learner of a scale-up while a removed member waits to be added again.

    The learner would keep that member from joining: etcd 3.5 allows only one learner, and a joining member waits for
    every listed peer. The scale-up continues afterward.
    """
    missing, ordinal = missing_members(state), state.applied.names.ordinal
    for learner in reversed(state.membership.learners) if missing else ():
        if (ordinal(learner.name) or 0) > (ordinal(missing[0]) or 0) and is_stuck_learner(state, learner):
            reason = f"The learner is stuck, and {missing[0]} must be added first. {learner.unhealthy_message}"
            return plan_member_removal(state, learner, (), reason)
    return None


def add_missing_members(state: ClusterState) -> Plan | None:
    """Add the next missing member as a learner, once the previous one has started.

    Adding members in sequence is faster than adding them together: in experiments, two members took 6 s each in
    sequence, and 14 to 23 s together. A joining member waits until the names of all listed members resolve, which
    requires their pods. It then asks each peer for its version. A peer that is itself still waiting delays the joining
    member by 7 s, twice on 3.7 (ReqTimeout; getMembersVersions and getDowngradeEnabledFromRemotePeers in
    server/etcdserver/cluster_util.go). The previous learner need not serve clients yet, so the joins overlap.

    The rule waits while too few voters are healthy for etcd to accept a new member, or while any member may have a
    stale member list.
    """
    missing = missing_members(state)
    if not missing or member_for_requests(state) is None:
        return None
    if lacks_voters_to_add_member(state) or _should_promote_first(state):
        return None
    if any(_is_joining(state, member) and not is_stuck_learner(state, member) for member in state.membership.members):
        return None
    if minor_number(state.applied.oldest_version) < MULTIPLE_LEARNERS_VERSION and state.membership.learners:
        return None
    if _waits_for_restart(state) or _unmanaged_members(state) or members_with_stale_list(state):
        return None
    name, via_member = missing[0], _member_for_change(state)
    reason = f"The cluster needs {name} because spec.members is {state.observed.cluster.spec.members}."
    step = AddMember(
        member=name,
        peer_url=state.applied.peer_url(name),
        via_member=via_member.name,
        reason=reason,
        cancel_downgrade_first=_omits_downgrade_status(via_member),
    )
    if state.observed.is_claim_terminating(name):
        # The old pod keeps the claim from being deleted. Delete the pod before the new member's file is written.
        return Plan.of(step, *delete_removed_member_pod(state, name))
    return Plan.of(step)


def _omits_downgrade_status(member: MemberState) -> bool:
    """Whether the member runs etcd 3.5, which does not report whether a downgrade is enabled.

    `downgrade.cancel_downgrade` cannot see the downgrade then, so it is canceled before each addition. etcd disables a
    completed downgrade by itself after a few seconds, but never while a listed member has not started.
    """
    return member.report is not None and minor(member.report.version) == "3.5"


def _should_promote_first(state: ClusterState) -> bool:
    """Whether promoting the learners that are in sync would let the cluster tolerate one more failure."""
    members = state.membership
    ready = [
        learner
        for learner in members.learners
        if learner.name in desired_member_names(state)
        and state.membership.is_caught_up(learner)
        and members.has_quorum_with(learner)
    ]
    required = 1 if members.voter_count % 2 == 0 else 2
    return len(ready) >= required


def delete_removed_member_pod(state: ClusterState, name: str) -> tuple[Step, ...]:
    """Return the step that deletes the pod of a removed member whose volume is being deleted.

    The pod's container keeps restarting with the latest configuration file. If the pod stayed, the new member would
    start on the old volume, and lose its data when that volume is deleted. This has been observed.
    """
    pod = state.observed.objects.pods.get(name)
    if pod is None or pod.is_terminating:
        return ()
    return (Delete.of(pod, "Its member was removed from etcd, and its volume is being deleted."),)


def _unmanaged_members(state: ClusterState) -> list[str]:
    """Return the entries in etcd's member list that are not pods of this cluster.

    They block additions, because a joining member's configuration file would have to list them.
    """
    known_ids = {member.list_entry.id for member in state.membership.members if member.list_entry}
    return [member.name or hex_id(member.id) for member in state.membership.listed if member.id not in known_ids]


def members_with_stale_list(state: ClusterState) -> list[str]:
    """Return the members whose member list may still contain removed members.

    A joining member looks up its ID by peer URL on the first peer that responds (GetClusterFromRemotePeers and
    ValidateClusterAndAssignIDs, server/etcdserver). A peer that missed a removal returns the removed member's ID.
    The new member then starts under that ID without data and hangs, because the other peers ignore it. This has been
    observed.
    """
    return [
        member.name
        for member in state.membership.members
        if member.list_entry and member.list_entry.started and not _has_current_list(state, member)
    ]


def _has_current_list(state: ClusterState, member: MemberState) -> bool:
    """Whether the member has the current list or is not running. Learners serve no list, so they must be caught up."""
    if member.pod is None or not is_running(member.pod):
        return True
    if member.role == "Learner":
        return state.membership.is_caught_up(member) or _has_applied_log(state, member)
    own_list = member.answer.members if member.answer else None
    return own_list is not None and {entry.id for entry in own_list.members} == state.membership.listed_ids


def _has_applied_log(state: ClusterState, learner: MemberState) -> bool:
    """Whether the learner's metrics show that it has applied all that the leader had committed just before."""
    leader = state.membership.leader
    if leader is None or leader.report is None or learner.list_entry is None:
        return False
    return state.observed.learner_indexes.get(learner.list_entry.id, 0) >= leader.report.raft_index


def restart_precedes_scale_up(state: ClusterState) -> bool:
    """Whether scaling up must wait for a rolling restart in progress, such as an upgrade.

    The replacement of a removed member does not wait. An even number of voters or an existing learner indicates a
    replacement.
    """
    members = state.membership
    return _is_restart_in_progress(state) and members.voter_count % 2 == 1 and not members.learners


def _waits_for_restart(state: ClusterState) -> bool:
    """Whether adding a member must wait for a rolling restart.

    The replacement of a removed member does not wait. An even number of listed members indicates a replacement, because
    `spec.members` is always odd.
    """
    return _is_restart_in_progress(state) and len(state.membership.listed) % 2 == 1


def _is_restart_in_progress(state: ClusterState) -> bool:
    """Whether a rolling restart is unfinished. A member that joined now would run the previous spec."""
    applied, pods = state.applied, state.observed.objects.pods
    if irreplaceable_members(state):
        return False  # The restart is waiting for other members to join.
    return applied.is_rolling_out or any(
        applied.hash_of(member) != applied.template_hash
        or applied.member_record(member).is_outdated_pod(pods.get(member))
        for member in applied.members
    )


def _is_joining(state: ClusterState, member: MemberState) -> bool:
    return state.applied.member_record(member.name).joining


def restart_stale_joining_pods(state: ClusterState) -> Plan | None:
    """Delete the pods of joining members that started with a stale configuration. New pods read the current file."""
    return Plan.if_any(
        Delete.of(member.active_pod, "It may have started with an outdated configuration.")
        for member in state.membership.members
        if member.active_pod and _is_joining(state, member) and _is_pod_stale(state, member, member.active_pod)
    )


def _is_pod_stale(state: ClusterState, member: MemberState, pod: Pod) -> bool:
    if pod.annotations.get(n.BOOTSTRAP_GUARD):  # A joining member has no bootstrap guard, so this pod is older.
        return True
    if not state.membership.confirmed:
        return False  # Without a quorum, joining fails with any configuration.
    if has_exited_without_file(pod) and not is_running(pod):
        return True  # The pod has started before its member was added, to provision its volume.
    stale = member.cannot_start and member.has_problem(*STALE_CONFIG_REASONS)
    timeout = UNREACHABLE_PEERS_TIMEOUT if member.has_problem(Reason.PEERS_UNREACHABLE) else STALE_CONFIG_TIMEOUT
    return stale and pod.age(state.observed.at) > timeout


def promote_learners(state: ClusterState) -> Plan | None:
    """Promote a learner that has caught up and has its bootstrap guard.

    Without the guard, a voter that loses its disk could rejoin with no record of its votes.
    """
    via_member = member_for_requests(state)
    for member in state.membership.learners:
        if via_member is None or member.list_entry is None or member.name not in desired_member_names(state):
            continue
        if member.active_pod is None or not has_bootstrap_guard(state, member):
            continue
        if state.membership.is_caught_up(member) and state.membership.has_quorum_with(member):
            step = PromoteMember(
                member=member.name,
                member_id=member.list_entry.id,
                via_member=via_member.name,
                reason="It has caught up with the leader.",
            )
            return Plan.of(step)
    return None


def describe_membership_change(state: ClusterState) -> str | None:
    """Describe the membership change in progress, or return `None` if there is none."""
    if not is_changing_membership(state):
        return None
    size = state.observed.cluster.spec.members
    surplus, wanted, voters = surplus_members(state), desired_member_names(state), state.membership.voter_count
    additions = [_describe_learner(state, learner) for learner in state.membership.learners if learner.name in wanted]
    if missing := missing_members(state):
        additions.append(f"{'Members' if len(missing) > 1 else 'Member'} {', '.join(missing)} will be added.")
    parts = [f"Adding members ({voters} of {size} are voters). {sentences(*additions)}"] if additions else []
    if surplus:
        parts.append(f"Scaling down to {size} by removing {', '.join(member.name for member in surplus)}.")
    if missing_members(state) and lacks_voters_to_add_member(state):
        parts.append("Waiting until more voters are healthy.")
    elif missing_members(state) and _waits_for_restart(state):
        suffix = "" if state.applied.target_hash else " The restart continues when the spec is corrected."
        parts.append(f"Waiting until the members have restarted.{suffix}")
    elif missing_members(state) and (unmanaged := _unmanaged_members(state)):
        parts.append(f"Waiting for the removal of {', '.join(unmanaged)}, which the operator did not add to etcd.")
    elif missing_members(state) and (stale_members := members_with_stale_list(state)):
        parts.append(f"Waiting for {', '.join(stale_members)}, whose member list may be outdated.")
    if state.observed.etcd_request_pause:
        parts.append(state.observed.etcd_request_pause)
    return sentences(*parts)


def lacks_voters_to_add_member(state: ClusterState) -> bool:
    """Whether too few voters are healthy for etcd to add a member, even a learner.

    etcd requires 3 healthy voters of 3, or 4 of 5 (isConnectedToQuorumAfterAddingNewMemberSince in
    server/etcdserver/util.go). Older patches require all of them, and any healthy voter can receive the request.
    """
    voters, healthy = state.membership.voter_count, state.membership.healthy
    if any(member.report and needs_all_voters_to_add_member(member.report.version) for member in healthy):
        return len(healthy) < voters
    return voters > 1 and len(healthy) < (voters + 1) // 2 + 1


def _describe_learner(state: ClusterState, learner: MemberState) -> str:
    if not learner.healthy and (node := describe_unavailable_node(learner)):
        return sentences(learner.unhealthy_message, node)
    if learner.unhealthy_reason == Reason.HEALTH_CHECK_FAILED and not is_stuck_learner(state, learner):
        return f"Learner {learner.name} is joining. It responds when it has the leader's data."
    if not learner.healthy:
        return learner.unhealthy_message
    leader = state.membership.leader
    leader_report = leader.report if leader else None
    report = learner.report
    if leader_report is None or report is None:
        return f"Learner {learner.name} is joining."
    if state.membership.is_caught_up(learner):
        return f"Learner {learner.name} is in sync."
    # Round down to a multiple of 10%, so that the status is not written for every entry.
    tenths = report.raft_applied_index * 10 // max(leader_report.raft_index, 1)
    return f"Learner {learner.name} is catching up {format_percentage(tenths, 10)}."
