"""Restarting members in order, for every change that a running etcd does not take by itself.

Pure. One member at a time: its file is changed, the pod template follows, then its pod is deleted, and the next one
waits until it is back. Members that are down go first, as the change may be what cures them; then followers; the
leader last, after it has handed over the lead. A restart that does not come back stops all that follow.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.admission import pod_checks, with_checks
from etcd_operator.controllers.cluster.plan.common.steps import Apply, Delete, FillLog, Plan
from etcd_operator.controllers.cluster.plan.membership.changes import (
    change_of_membership,
    is_caught_up,
    move_leader,
    removal,
    restart_goes_first,
)
from etcd_operator.controllers.cluster.plan.membership.data_loss import deleted_claim
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.state.ca import Phase, sides_to_restart_for
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.cluster import is_outdated
from etcd_operator.controllers.cluster.state.desired.upgrade import SNAPSHOT_COUNT, must_restart_first
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.views import is_ready

#: The reason that is told while members restart in order.
RESTARTING = "RestartingMembers"
#: After which a pod has the newest files in any case: mounted Secrets lag by up to 90 s.
MOUNTED_WITHIN = timedelta(minutes=2)


def members_to_restart(state: ClusterState) -> tuple[MemberState, ...]:
    """Members whose file or pod is not of the revision that is wanted; where none is, what was begun is finished."""
    desired = state.desired
    if not desired.bootstrapped:
        return ()
    return tuple(
        member
        for member in state.membership.members
        if (desired.target_revision and desired.revision_of(member.name) != desired.target_revision)
        or (member.pod is not None and not is_terminating(member.pod) and is_outdated(desired, member.name, member.pod))
        or _missed_new_authority(state, member)
    )


def _missed_new_authority(state: ClusterState, member: MemberState) -> bool:
    """Whether the member read older files than its pod tells when it started, as it refuses the new authority."""
    rotating, pod = state.rotating, member.pod
    if rotating is None or pod is None or is_terminating(pod):
        return False
    shook = state.observed.handshakes.get((rotating.side, member.name))
    age = state.observed.at - datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
    return shook is not None and not shook.accepted and age > MOUNTED_WITHIN


def restart_in_order(state: ClusterState) -> Plan | None:
    """The next step of the restart of the next member."""
    member = next_to_restart(state)
    if member is None or blocked_by(state, member):
        return None
    plan = _next_restart_step(state, member)
    if plan is None:
        return None
    return with_checks(state, plan, pod_checks(state, member, state.desired.target_revision))


def _next_restart_step(state: ClusterState, member: MemberState) -> Plan | None:
    desired, members = state.desired, state.membership
    if desired.in_memory and not desired.member_record(member.name).joining:
        return removal(state, member, (), f"it restarts: {why(state)}")  # its data goes with its pod
    if member is members.leader and members.voter_count > 1 and member.healthy:
        return move_leader(state, member, (member,), f"{member.name} is to be restarted: {why(state)}")
    if desired.target_revision and desired.revision_of(member.name) != desired.target_revision:
        return Plan(steps=(move_file(desired, member, f"{member.name} is next: {why(state)}"),))
    if member.pod is None or is_terminating(member.pod):
        return None
    return Plan(steps=(Delete.of("Pod", member.pod, f"it restarts: {why(state)}", drained=True),))


def next_to_restart(state: ClusterState) -> MemberState | None:
    """Who restarts next, or is restarting now.

    The first in the order who may; where nobody may, the first. While the members themselves change only who cannot run
    as it is: the restart may be what lets it join.
    """
    waiting = members_to_restart(state)
    if _members_change(state):
        waiting = tuple(member for member in waiting if member.cannot_run)
    if not waiting:
        return None
    desired, leader = state.desired, state.membership.leader
    order = sorted(
        waiting,
        key=lambda member: (
            desired.revision_of(member.name) != desired.target_revision,  # what was begun is finished
            not member.cannot_run,
            member is leader,
            desired.names.ordinal(member.name) or 0,
        ),
    )
    return next((member for member in order if not blocked_by(state, member)), order[0])


def _members_change(state: ClusterState) -> bool:
    if not state.membership.confirmed or restart_goes_first(state):
        return False
    return bool(change_of_membership(state))


def blocked_by(state: ClusterState, member: MemberState) -> str:
    """Why the member must not be restarted now; empty when it may.

    One that cannot run as it is serves nobody, and the restart may be what cures it; but a new spec reaches no second
    member before the first that runs it answers. One whose volume would go with its pod is replaced instead.
    """
    if claim := deleted_claim(state, member):
        return f"PersistentVolumeClaim {claim} was deleted, and goes with all data when its pod ends"
    if member.cannot_run:
        return _unproved(state, member)
    if state.membership.alarmed:
        return "the members' data differs (alarm CORRUPT)"
    for other in state.membership.members:
        if other is not member and not other.healthy:
            return other.problem.message if other.problem else f"{other.name}: {other.why}"
        if other is not member and not is_caught_up(state, other):
            return f"{other.name} is catching up"
        if other is not member and not (other.pod and is_ready(other.pod)):
            return f"{other.name} is not behind the Service yet"
    return "" if state.membership.confirmed else "no quorum answers"


def _unproved(state: ClusterState, member: MemberState) -> str:
    desired = state.desired
    if desired.target_revision == desired.revision:
        return ""
    for other in state.membership.members:
        answers = other.answer is not None and other.answer.status is not None
        if other is not member and desired.revision_of(other.name) == desired.target_revision and not answers:
            return other.problem.message if other.problem else f"{other.name}: {other.why}"
    return ""


def move_file(desired: DesiredCluster, member: MemberState, reason: str) -> Apply:
    """The member's file at the revision that is wanted, and its pod to be replaced: the pod template follows that."""
    pod = member.pod["metadata"]["uid"] if member.pod else ""
    seat = replace(desired.member_record(member.name), revision=desired.target_revision, outdated_pod=pod)
    moved = replace(desired, member_records={**desired.member_records, member.name: seat})
    return Apply(manifest=with_hash(config_map(moved)), absent=True, reason=reason)


def why(state: ClusterState) -> str:
    """What the restart is for, in the user's words."""
    if state.pending and must_restart_first(state.desired, state.observed.cluster.spec):
        running, older = state.desired.spec.version, state.desired.log_version
        return f"on {running} once more, as {state.observed.cluster.spec.version} cannot read logs of {older}"
    if state.pending:
        return f"{', '.join(state.pending)} changed"
    if state.desired.target_revision not in ("", state.desired.revision):
        return "a restart was asked for"
    if any(_is_taken_back(state, member) for member in state.membership.members):
        return "a change was taken back"
    if state.rotating is not None:
        return f"the {state.rotating.side} authority is rotated"
    return "a pod was made from another spec than its member's file"


def _is_taken_back(state: ClusterState, member: MemberState) -> bool:
    """Whether the member ran, or was to run, what the user wanted for a while, and restarts for what was there before.

    That it has been restarted already shows in the status that stands alone: then its file is the right one again, and
    its pod was made since.
    """
    desired, seat = state.desired, state.desired.member_record(member.name)
    if desired.target_revision != desired.revision:
        return False
    if desired.revision_of(member.name) != desired.revision:
        return True
    if seat.replaces(member.pod):
        return True
    since = _told_since(state)
    if since is None or not seat.outdated_pod or _is_back(member):
        return False
    return member.pod is None or datetime.fromisoformat(member.pod["metadata"]["creationTimestamp"]) >= since


def _is_back(member: MemberState) -> bool:
    return member.healthy and member.pod is not None and is_ready(member.pod)


def _told_since(state: ClusterState) -> datetime | None:
    """Since when something is under way, where the status that stands says that it is a restart in order."""
    standing = state.observed.cluster.status.conditions if state.observed.cluster.status else ()
    told = (each for each in standing if each.type == "Progressing" and each.reason == RESTARTING)
    return next((each.last_transition_time for each in told), None)


def restart_under_way(state: ClusterState) -> str:
    """How far a restart is, in a sentence; empty when none is."""
    desired, all_ = state.desired, state.membership.members
    waiting = members_to_restart(state)
    away = [member for member in all_ if member not in waiting and is_restarting(state, member)]
    if not desired.bootstrapped or not (waiting or away or desired.log_index):
        return ""
    told = _what_restarts(state, f"{len(all_) - len(waiting) - len(away)} of {len(all_)}")
    if not waiting and not away:
        return f"{told}; waiting until etcd has saved snapshots"
    if away:
        return f"{told}; {away[0].name} comes back: {away[0].why or 'it is not ready yet'}"
    member = next_to_restart(state)
    if member is None:
        return told
    reason = blocked_by(state, member)
    return f"{told}; {member.name} waits: {reason}" if reason else f"{told}; {member.name} restarts"


def _what_restarts(state: ClusterState, done: str) -> str:
    desired, rotating = state.desired, state.rotating
    if rotating is None or desired.target_revision not in ("", desired.revision):
        return f"Restarting members, {done} done: {why(state)}"
    purpose = "trust the new one" if rotating.phase is Phase.TRUST else "forget the old one"
    return f"Rotating the {rotating.side} authority: {done} restarted to {purpose}"


def is_restarting(state: ClusterState, member: MemberState) -> bool:
    """Whether the member was restarted for a change that is under way, and is not back yet."""
    return not _is_back(member) and (_is_taken_back(state, member) or runs_what_is_new(state, member))


def runs_what_is_new(state: ClusterState, member: MemberState) -> bool:
    """Whether the member was restarted for a change that is under way, which may be what ails it."""
    desired = state.desired
    under_way = desired.target_revision not in ("", desired.revision)
    moved = under_way and desired.revision_of(member.name) == desired.target_revision
    return not _is_back(member) and (moved or _restarts_for_trust(state, member))


def _restarts_for_trust(state: ClusterState, member: MemberState) -> bool:
    """Whether a rotation restarts members just now, by the status that stands, and this one has been."""
    if state.rotating is None or state.rotating.phase is Phase.REISSUE:
        return False
    if _told_since(state) is None:
        return False
    going = member.pod is None or is_terminating(member.pod)
    return going or not sides_to_restart_for(state.desired, member.pod or {})


def fill_log(state: ClusterState) -> Plan | None:
    """Bring on the snapshots that a restart is for, where clients do not write enough; see `upgrade.LOG_UNREADABLE`."""
    leader, index = state.membership.leader, state.desired.log_index
    report = leader.answer.status if leader and leader.answer else None
    if leader is None or report is None or not state.membership.confirmed or report.raft_applied_index >= index:
        return None
    if state.observed.refusal:
        return None
    entries = index - report.raft_applied_index
    reason = f"etcd saves a snapshot after every {SNAPSHOT_COUNT} entries"
    return Plan(steps=(FillLog(member=leader.name, entries=entries, through=leader.name, reason=reason),))


def wait_for_restart(state: ClusterState) -> Plan | None:
    told = restart_under_way(state)
    return Plan(waiting=told) if told else None
