"""Who is to be a member: scaling, and replacing members whose data is gone.

Pure. etcd's own list, confirmed by a quorum in this very look, is where every change starts and what it is judged by;
the objects follow it (`roster`). One voter at a time: voters are removed and learners promoted one by one, only while
the voters that remain are a quorum of healthy ones. A member joins as a learner, under a member ID and in a directory
that no one had before.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Delete,
    MoveLeader,
    Plan,
    PromoteMember,
    RemoveMember,
    Step,
)
from etcd_operator.controllers.cluster.plan.membership.data_loss import fuse_tripped, gone_with_its_pod, irreplaceable
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.volume_sizes import is_small
from etcd_operator.controllers.cluster.state.diagnosis import backs_off_without_file, is_running
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.etcd.options import MANY_LEARNERS, minor_number
from etcd_operator.core.kube import names as n

#: How far a learner's applied index may be behind the leader's last entry: etcd's own measure, 90% of the index, is no
#: bound on a log that is long.
IN_SYNC = 1000
#: What etcd's last words can mean of a member that is to join: it read an older file, or none.
STALE_FILE = {"DataMissing", "DataCorrupt", "MemberListRefused", "MemberRemoved", "InvalidOption"}
#: How long its pod may go on failing so before another takes its place: a joiner without a name service says the same.
STALE_AFTER = timedelta(seconds=10)


def wanted_members(state: ClusterState) -> tuple[str, ...]:
    return state.desired.names.members(state.observed.cluster.spec.members)


def missing_members(state: ClusterState) -> tuple[str, ...]:
    """Members that are wanted and that etcd's list does not have."""
    listed = {member.name for member in state.membership.members if member.listed}
    return tuple(name for name in wanted_members(state) if name not in listed)


def surplus_members(state: ClusterState) -> tuple[MemberState, ...]:
    """Members in etcd's list that are not wanted any more."""
    wanted = wanted_members(state)
    return tuple(member for member in state.membership.members if member.listed and member.name not in wanted)


def told_through(state: ClusterState) -> MemberState | None:
    """The member to tell etcd a change through; `None` unless a quorum confirmed the list of this look.

    Also `None` for the moment after etcd refused a change, so that all else goes on meanwhile.
    """
    members = state.membership
    if not state.desired.bootstrapped or not members.confirmed or members.list is None or state.observed.refusal:
        return None
    return members.connected


def replace_member_without_data(state: ClusterState) -> Plan | None:
    """Remove a member whose data is proved gone; the next look adds it anew."""
    for member in sorted(state.membership.members, key=lambda member: member.healthy):
        reason = _data_gone(state, member)
        if not reason or member.name not in wanted_members(state) or (member.healthy and _is_incomplete(state)):
            continue
        if plan := removal(state, member, (), reason + kept_data(state, member)):
            return with_checks(state, plan, pod_checks(state, member)) if member.healthy else plan
    return None


def kept_data(state: ClusterState, member: MemberState) -> str:
    """Where the old data of a member that is replaced stays, if it is anywhere, for the event about it."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
    gone = member.problem is not None and member.problem.reason == "DataMissing"
    if claim is None or gone or is_terminating(claim) or claim.get("status", {}).get("phase") != "Bound":
        return ""
    if is_small(claim, state.observed.cluster.spec):
        return ""  # the volume may have to go for a larger one
    keep = state.observed.cluster.spec.healing.keep_old_data
    directory, name = state.desired.member_record(member.name).directory_id, claim["metadata"]["name"]
    return f"; its old directory {directory} stays on {name} (spec.healing.keepOldData: {keep})"


def _is_incomplete(state: ClusterState) -> bool:
    """Whether a member is being replaced already: then one that still serves is not given up as well.

    Members that wait for a restart to be over are none that come: that may wait for this one.
    """
    return bool((missing_members(state) and not restart_goes_first(state)) or state.membership.learners)


def _data_gone(state: ClusterState, member: MemberState) -> str:
    """Why the member can never serve its data again; empty where that is not proved.

    The fuse's words prove it only of a member whose file it is: a joiner that finds no name service says the same.
    """
    if member.listed is None or (not member.listed.started and _is_joining(state, member)):
        return ""
    claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
    if is_terminating(claim):
        return "its volume was deleted"
    if claim is not None and claim.get("status", {}).get("phase") == "Lost":
        return "its volume is lost"
    return gone_with_its_pod(state, member) or fuse_tripped(state, member)


def removal(state: ClusterState, member: MemberState, surplus: Sequence[MemberState], reason: str) -> Plan | None:
    """Remove a member, the lead first moved off it; `None` where the voters that remain would be no healthy quorum."""
    members, through = state.membership, told_through(state)
    if through is None or member.listed is None:
        return None
    if member.role == "Voter" and not members.survives_without(member):
        return None
    if member is members.leader and member.role == "Voter":
        return move_leader(state, member, (*surplus, member), f"{member.name} is to be removed: {reason}")
    if member is through:
        return None  # who leads is not known just now
    step = RemoveMember(member=member.name, member_id=member.listed.id, through=through.name, reason=reason)
    return Plan(steps=(step,))


def move_leader(state: ClusterState, leader: MemberState, without: Iterable[MemberState], reason: str) -> Plan | None:
    """Move the lead to the most advanced healthy voter that is none of `without`."""
    if state.observed.refusal:
        return None
    staying = [member for member in state.membership.healthy if member not in tuple(without)]
    best = max(staying, key=_progress, default=None)
    if best is None or best.listed is None:
        return None
    step = MoveLeader(member=best.name, member_id=best.listed.id, through=leader.name, reason=reason)
    return Plan(steps=(step,))


def _progress(member: MemberState) -> tuple[int, int]:
    report = member.answer.status if member.answer else None
    return (report.raft_applied_index, report.raft_index) if report else (0, 0)


def add_missing_members(state: ClusterState) -> Plan | None:
    """Add the next member that is wanted, as a learner, once the one before has started; see also `ahead`.

    Before it starts, a joiner looks up the names of all members in etcd's list, and waits for each that is not known
    yet, as that of one without a pod. Then it asks each for its version, and one that listens but waits for others
    itself lets it wait for 7 s, in 3.7 twice (ReqTimeout; getMembersVersions, getDowngradeEnabledFromRemotePeers in
    server/etcdserver/cluster_util.go): two that were added together took 14 to 23 s to join, one after the other 6 s
    each (seen). Not while too many voters are ill for etcd, which then refuses, nor while somebody could tell the
    joiner who was a member before.
    """
    missing, through = missing_members(state), told_through(state)
    if through is None or not missing or too_few_to_add(state) or _promotion_goes_first(state):
        return None
    if any(_is_joining(state, member) and not member.cannot_start for member in state.membership.members):
        return None
    if minor_number(state.desired.oldest_version) < MANY_LEARNERS and state.membership.learners:
        return None
    if _waits_for_restart(state) or _strangers(state) or behind(state):
        return None
    name = missing[0]
    reason = f"{name} is to be one of {state.observed.cluster.spec.members} members"
    added = AddMember(member=name, peer_url=state.desired.peer_url(name), through=through.name, reason=reason)
    return Plan(steps=(added, *_pod_on_a_volume_that_goes(state, name)))


def _promotion_goes_first(state: ClusterState) -> bool:
    """Whether promoting the learners that are in sync would let the cluster tolerate one more failure."""
    members = state.membership
    ready = [
        learner
        for learner in members.learners
        if learner.name in wanted_members(state) and is_caught_up(state, learner) and members.survives_with(learner)
    ]
    required = 1 if members.voter_count % 2 == 0 else 2
    return len(ready) >= required


def _pod_on_a_volume_that_goes(state: ClusterState, name: str) -> tuple[Step, ...]:
    """The end of the pod that keeps a deleted volume alive, before the new member's file is written."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(name))
    return end_of_pod(state, name) if is_terminating(claim) else ()


def end_of_pod(state: ClusterState, name: str) -> tuple[Step, ...]:
    """The end of the pod of a member that etcd removed, where its volume goes.

    Its container is started again and again, with the newest file: the new member would begin on that volume and go
    with it (seen).
    """
    pod = state.observed.objects.pods.get(name)
    if pod is None or is_terminating(pod):
        return ()
    return (Delete.of("Pod", pod, "its member was removed from etcd, and its volume goes"),)


def _strangers(state: ClusterState) -> list[str]:
    """Members in etcd's list that are no pods of this cluster; who joins would have to name them."""
    known = {member.listed.id for member in state.membership.members if member.listed}
    listed = state.membership.list.members if state.membership.list else ()
    return [member.name or hex_id(member.id) for member in listed if member.id not in known]


def behind(state: ClusterState) -> list[str]:
    """Members that may not know yet that others were removed.

    A joiner takes its member ID from the first member that answers it, by its peer URL (GetClusterFromRemotePeers and
    ValidateClusterAndAssignIDs, server/etcdserver): from one that missed a removal, the ID of the member that had the
    same name before (seen). It would come back as that member without its data, and hang, as nobody else speaks to it.
    """
    now = {member.id for member in state.membership.list.members} if state.membership.list else set()
    return [
        member.name
        for member in state.membership.members
        if member.listed and member.listed.started and not _knows(state, member, now)
    ]


def _knows(state: ClusterState, member: MemberState, now: set[int]) -> bool:
    """Whether a member's own list is the newest, or it runs nowhere; a learner, which tells none, has it in sync."""
    if member.role == "Learner":
        return is_caught_up(state, member)
    if member.pod is None or not is_running(member.pod):
        return True
    answer = member.answer
    return answer is not None and answer.members is not None and {each.id for each in answer.members.members} == now


def restart_goes_first(state: ClusterState) -> bool:
    """Whether growing waits for a restart in order that is under way, an upgrade above all.

    Replacing a member does not: it leaves an even number of voters, or has added its learner already.
    """
    members = state.membership
    return _is_restart_under_way(state) and members.voter_count % 2 == 1 and not members.learners


def _waits_for_restart(state: ClusterState) -> bool:
    """Whether nobody is added before a restart is over but in the place of one that was removed meanwhile.

    That leaves an even number in etcd's list, which no spec asks for.
    """
    listed = state.membership.list.members if state.membership.list else ()
    return _is_restart_under_way(state) and len(listed) % 2 == 1


def _is_restart_under_way(state: ClusterState) -> bool:
    """Until all are back: who joins before that runs what was before."""
    desired, pods = state.desired, state.observed.objects.pods
    if irreplaceable(state):
        return False  # the restart waits for others to join
    return desired.target_revision not in ("", desired.revision) or any(
        desired.revision_of(member) != desired.revision or desired.member_record(member).replaces(pods.get(member))
        for member in desired.members
    )


def _is_joining(state: ClusterState, member: MemberState) -> bool:
    return state.desired.member_record(member.name).joining


def restart_pods_of_older_members(state: ClusterState) -> Plan | None:
    """Take away pods that run, or failed, as the member that had this name before; the next ones read the new file."""
    steps = tuple(
        Delete.of("Pod", member.pod, reason)
        for member in state.membership.members
        if member.pod is not None
        and not is_terminating(member.pod)
        and _is_joining(state, member)
        and (reason := _why_older(state, member, member.pod))
    )
    return Plan(steps=steps) if steps else None


def _why_older(state: ClusterState, member: MemberState, pod: n.Manifest) -> str:
    if annotations(pod).get(n.FILES_REFRESHED):  # it had a fuse: a member that joins has none yet
        return "it belongs to the member that was removed"
    if backs_off_without_file(pod):
        return "it started before its member was added"
    if not state.membership.confirmed:
        return ""  # nobody can join, whatever its file says
    age = state.observed.at - datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
    stale = member.cannot_start and member.problem is not None and member.problem.reason in STALE_FILE
    return "it belongs to the member that was removed" if stale and age > STALE_AFTER else ""


def promote_learners(state: ClusterState) -> Plan | None:
    """Make a voter of a learner that has caught up, once its own file is the fuse: then its votes cannot be lost."""
    through = told_through(state)
    for member in state.membership.learners:
        pod, fuse = member.pod, state.desired.refreshed(member.name)
        if through is None or member.listed is None or member.name not in wanted_members(state):
            continue
        if pod is None or not fuse or annotations(pod).get(n.FILES_REFRESHED) != fuse or is_terminating(pod):
            continue
        if is_caught_up(state, member) and state.membership.survives_with(member):
            step = PromoteMember(
                member=member.name, member_id=member.listed.id, through=through.name, reason="it has caught up"
            )
            return Plan(steps=(step,))
    return None


def is_caught_up(state: ClusterState, member: MemberState) -> bool:
    """Whether a member has applied nearly all that the leader has; unknown counts as not."""
    leader = state.membership.leader
    ahead = leader.answer.status if leader and leader.answer else None
    own = member.answer.status if member.answer else None
    return ahead is not None and own is not None and ahead.raft_index - own.raft_applied_index <= IN_SYNC


def wait_for_membership(state: ClusterState) -> Plan | None:
    told = change_of_membership(state)
    return Plan(waiting=told) if told else None


def change_of_membership(state: ClusterState) -> str:
    """What changes about the members just now, in a sentence; empty when nothing does."""
    if not state.desired.bootstrapped or state.membership.list is None:
        return ""
    size = state.observed.cluster.spec.members
    surplus, wanted, voters = surplus_members(state), wanted_members(state), state.membership.voter_count
    told = [_told(state, learner) for learner in state.membership.learners if learner.name in wanted]
    told += [f"{name} is to be added" for name in missing_members(state)]
    parts = [f"Adding members, {voters} of {size} vote: {'; '.join(told)}"] if told else []
    if surplus:
        parts.append(f"Scaling down to {size}: removing {', '.join(member.name for member in surplus)}")
    if missing_members(state) and too_few_to_add(state):
        parts.append("waiting until more voters are well")
    elif missing_members(state) and _waits_for_restart(state):
        goes_on = "" if state.desired.target_revision else ", which goes on when the spec is corrected"
        parts.append(f"waiting until the members have restarted{goes_on}")
    elif missing_members(state) and (strangers := _strangers(state)):
        parts.append(f"waiting until {', '.join(strangers)}, which somebody else added to etcd, is removed from it")
    elif missing_members(state) and (late := behind(state)):
        parts.append(f"waiting for {', '.join(late)}, which may not know who is a member now")
    if parts and state.observed.refusal:
        parts.append(state.observed.refusal)
    return "; ".join(parts)


def too_few_to_add(state: ClusterState) -> bool:
    """Whether so few voters are well that etcd adds nobody, not even a learner.

    isConnectedToQuorumAfterAddingNewMemberSince, server/etcdserver/util.go: three may not lack one, five may.
    """
    voters = state.membership.voter_count
    return voters > 1 and len(state.membership.healthy) < (voters + 1) // 2 + 1


def _told(state: ClusterState, learner: MemberState) -> str:
    if not learner.healthy:
        told = learner.problem.message if learner.problem else learner.why
        return told if told.startswith(learner.name) else f"{learner.name}: {told}"
    leader = state.membership.leader
    ahead = leader.answer.status if leader and leader.answer else None
    own = learner.answer.status if learner.answer else None
    if ahead is None or own is None:
        return f"learner {learner.name} joins"
    if is_caught_up(state, learner):
        return f"learner {learner.name} is in sync"
    # In tens, so that the status is not written for every entry.
    return f"learner {learner.name} is {own.raft_applied_index * 10 // max(ahead.raft_index, 1) * 10}% in sync"
