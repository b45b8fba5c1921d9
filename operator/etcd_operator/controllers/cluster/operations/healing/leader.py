"""Moves the leadership away from a leader that harms the cluster. This is the cheapest remedy, so it comes first.

Raft replaces only a leader that stops sending heartbeats. A leader with a slow or stalled disk keeps sending them, and
so does one that reaches only a majority. Each rule here needs evidence from the kubelet or from etcd, because the
operator's own connection may be at fault.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.gates import Action, OperationName, find_blocker
from etcd_operator.controllers.cluster.operations.healing.grace_period import is_stalled
from etcd_operator.controllers.cluster.operations.healing.slow_disks import describe_slow_disk, is_much_faster
from etcd_operator.controllers.cluster.operations.membership.leadership import (
    has_failed_as_leader,
    have_moves_failed,
    healthy_followers,
    id_of,
    possible_leaders,
    transfer_leadership,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import LEADER_MOVE_MEMORY, LeaderMove
from etcd_operator.core.kube.timestamps import timestamp

#: How long a slow leader keeps the leadership after any move. The previous leader may be about to restart.
MOVE_INTERVAL = timedelta(seconds=30)
_OPERATIONS_THAT_STOP_THE_LEADER = (
    OperationName.RESTART,
    OperationName.MEMBERSHIP_CHANGE,
    OperationName.VOLUME_CHANGE,
    OperationName.DEFRAGMENTATION,
)


def move_stalled_leader(state: ClusterState) -> Plan | None:
    """Move the leadership from a leader that serves no requests. Leases expire, because only it can renew them."""
    leader = _movable_leader(state)
    if leader is None or not is_stalled(state, leader):
        return None
    move = LeaderMove(at=state.observed.at, previous_leader_id=id_of(leader), fault="disk")
    reason = f"The leader {leader.name} fails its health check and its readiness probe. Its disk may be stalled."
    return transfer_leadership(state, leader, possible_leaders(state) or healthy_followers(state), move, reason)


def move_leader_to_connected_member(state: ClusterState) -> Plan | None:
    """Move the leadership once if a voter has no leader. It may still reach the other members.

    etcd's metrics of its peer connections do not show a link that drops packets (observed on 3.7). The move itself is
    therefore the test. If it does not help, the voter is restarted and replaced like any other.
    """
    leader = _movable_leader(state)
    if leader is None or not leader.healthy:
        return None
    for member in state.membership.voters:
        if member.down and _has_no_leader(state, member) and not _was_leader_moved_for(state, member):
            move = LeaderMove(
                at=state.observed.at, previous_leader_id=id_of(leader), fault="link", unreached_id=id_of(member)
            )
            reason = (
                f"Member {member.name} does not hear from the leader {leader.name}. Check the network between them."
            )
            return transfer_leadership(state, leader, possible_leaders(state) or healthy_followers(state), move, reason)
    return None


def _has_no_leader(state: ClusterState, member: MemberState) -> bool:
    if member.problem or member.foreign or not is_stalled(state, member):
        return False
    if member.report is None:
        return id_of(member) in state.observed.leaderless_ids
    return member.report.member_id == id_of(member) and not member.report.leader_id


def _was_leader_moved_for(state: ClusterState, member: MemberState) -> bool:
    return any(move.unreached_id == id_of(member) for move in state.observed.leader_moves)


def move_slow_leader(state: ClusterState) -> Plan | None:
    """Move the leadership to a member with a much faster disk. A follower's slow disk delays no write.

    If the slowness follows the leadership, the moves end once each member has had it.
    """
    leader, observed = _movable_leader(state), state.observed
    if (
        leader is None
        or not leader.healthy
        or any(observed.at - move.at < MOVE_INTERVAL for move in observed.leader_moves)
    ):
        return None
    candidates = [
        member
        for member in healthy_followers(state)
        if is_much_faster(member, leader) and member.defragmentation is None and not has_failed_as_leader(state, member)
    ]
    move = LeaderMove(at=observed.at, previous_leader_id=id_of(leader), fault="disk")
    return transfer_leadership(state, leader, candidates, move, describe_slow_disk(leader))


def _movable_leader(state: ClusterState) -> MemberState | None:
    if not state.applied.bootstrapped or have_moves_failed(state) or find_blocker(state, Action.MOVE_LEADER):
        return None
    return state.membership.leader


def describe_indispensable_leader(state: ClusterState) -> str | None:
    """Explain that an operation must stop the leader, and no follower may get the leadership. Otherwise `None`."""
    leader, followers = state.membership.leader, healthy_followers(state)
    if leader is None or not followers or possible_leaders(state):
        return None
    if not any(map(state.is_active, _OPERATIONS_THAT_STOP_THE_LEADER)):
        return None
    until = min(move.at for move in state.observed.leader_moves if move.fault == "link") + LEADER_MOVE_MEMORY
    return (
        f"As the leader, {' and '.join(member.name for member in followers)} could not reach all members. Member "
        f"{leader.name} therefore keeps the leadership and does not stop until {timestamp(until)}. Check the network "
        "between the members. When it is repaired, run 'kubectl etcd move-leader' to continue sooner."
    )
