"""What follows from etcd's alarm NOSPACE: a database has reached its quota, and every member refuses writes.

Pure. What counts is the size of the file (BackendQuota, server/storage/quota.go), which deleting and compacting keys
leaves as it is: only defragmenting gives the space back, and the alarm stands until somebody disarms it. A
kube-apiserver compacts by itself: what is left for a person is to raise the quota, or to find out who writes so much.
A member answers nobody while it is defragmented, which costs clients little here: they cannot write anyhow.
"""

from etcd_operator.api.units import Quantity
from etcd_operator.controllers.cluster.plan.common.steps import CommitDatabase, Defragment, DisarmAlarm, Plan
from etcd_operator.controllers.cluster.plan.membership.changes import is_caught_up, move_leader, told_through
from etcd_operator.controllers.cluster.plan.rollout import members_to_restart
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.core.etcd.model import Alarm, AlarmKind, MemberReport, hex_id

#: How much of the quota may be in use when the alarm is disarmed: with less room it would soon be raised again.
ROOM = 0.9
#: From which part of the quota on people are told that it will be used up.
NEARLY = 0.8


def make_room(state: ClusterState) -> Plan | None:
    """Defragment one member after the other, the leader last, when it leads no more; disarm the alarm once all of them
    have room.

    Until then this always speaks, now and then: so it is asked after all rules that change anything else.
    """
    alarms, through, members = _raised(state), told_through(state), state.membership
    if members.alarmed:  # 3.5 takes writes again with the last alarm of *either* kind, see `corruption_rules`
        return None
    if not alarms or through is None or members_to_restart(state):  # they may restart for a larger quota
        return None
    if any(not member.healthy or not is_caught_up(state, member) for member in members.members):
        return None
    full = [(member, report) for member, report in _databases(state) if not _has_room(state, report.db_size)]
    if not full:
        reason = f"there is room in {_quota(state)} again"
        disarm = (
            DisarmAlarm(member=hex_id(alarm.member_id), alarm=alarm, through=through.name, reason=reason)
            for alarm in alarms
        )
        return Plan(steps=tuple(disarm))
    freeable = [(member, report) for member, report in full if _has_room(state, report.db_size_in_use)]
    if not freeable:
        reason = "members tell what is in use as of their last commit, and nobody writes"
        return Plan(steps=(CommitDatabase(member=through.name, through=through.name, reason=reason),))
    due = [each for each in freeable if each[0].name not in state.observed.defragmented]
    if not due:
        return None
    member, report = min(due, key=lambda each: each[0] is members.leader)
    if member is members.leader and len(members.members) > 1:
        return move_leader(state, member, (member,), f"{member.name} is to be defragmented")
    size, in_use = Quantity.from_bytes(report.db_size), Quantity.from_bytes(report.db_size_in_use)
    reason = f"its database takes {size} of {_quota(state)}, and only {in_use} of that is in use"
    return Plan(steps=(Defragment(member=member.name, through=member.name, reason=reason),))


def no_space(state: ClusterState) -> str:
    """What the alarm means for the user, in a sentence; empty while there is none."""
    if not _raised(state):
        return ""
    refuses = f"etcd refuses writes as its database has reached {_quota(state)} (alarm NOSPACE)"
    if all(_has_room(state, report.db_size_in_use) for _, report in _databases(state)):
        if failure := _defragmentation_failure(state):
            return f"{refuses}. {failure}"
        if stay := _defragmented_in_vain(state):
            return (
                f"{refuses}; defragmenting {' and '.join(stay)} gave nothing back: that takes room for the database a "
                "second time on the volume, so raise spec.storage.size, or else spec.options.quotaBackendBytes"
            )
        return f"{refuses}; writes resume after the operator has defragmented the members and disarmed the alarm"
    return (
        f"{refuses}: raise spec.options.quotaBackendBytes, or delete keys and compact the history; "
        "writes go on by themselves once there is room"
    )


def _defragmentation_failure(state: ClusterState) -> str:
    """Describe a recent defragmentation that failed and left its member too large. Empty if there is none."""
    for member in _defragmented_in_vain(state):
        error = state.observed.defragmented[member]
        if error is None:
            continue
        remedy = f"Check the logs of pod {member}."
        if "no space left on device" in error.detail:
            remedy = "The volume must hold a second copy of the database, so raise spec.storage.size."
        return f"Cannot defragment member {member}: {error.original_message}. {remedy}"
    return ""


def _defragmented_in_vain(state: ClusterState) -> list[str]:
    """Members that are as large as before: etcd does not tell why where it takes longer than one waits for it.

    While it takes, the member is not healthy.
    """
    return [
        member.name
        for member, report in _databases(state)
        if member.name in state.observed.defragmented and member.healthy and not _has_room(state, report.db_size)
    ]


def nearly_full(state: ClusterState) -> str:
    """That the quota will be used up soon, in a sentence; empty while there is room."""
    most = NEARLY * state.desired.spec.options.quota_backend_bytes.bytes
    near = [member.name for member, report in _databases(state) if report.db_size > most]
    if not near:
        return ""
    return (
        f"the database of {' and '.join(near)} takes more than {NEARLY:.0%} of {_quota(state)}: "
        "etcd refuses writes when all of it is used up"
    )


def _databases(state: ClusterState) -> list[tuple[MemberState, MemberReport]]:
    """What the members that answer tell of themselves, their databases' sizes among it."""
    members = state.membership.members
    return [(member, member.answer.status) for member in members if member.answer and member.answer.status]


def _raised(state: ClusterState) -> list[Alarm]:
    """Alarms of members that are some still; those of others are disarmed in any case."""
    listed = state.membership.list
    known = {member.id for member in listed.members} if listed else set()
    found = (alarm for alarm in state.membership.alarms if alarm.kind is AlarmKind.NOSPACE)
    return sorted((alarm for alarm in found if alarm.member_id in known), key=lambda alarm: alarm.member_id)


def _has_room(state: ClusterState, size: int) -> bool:
    return size <= ROOM * state.desired.spec.options.quota_backend_bytes.bytes


def _quota(state: ClusterState) -> str:
    return f"its quota of {state.desired.spec.options.quota_backend_bytes}"
