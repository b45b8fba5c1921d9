"""What follows from etcd's corruption alarm: a member whose keys differ from the majority's is replaced.

Pure. While the alarm is raised, every member refuses writes (applierV3Corrupt, server/etcdserver/apply/corrupt.go), but
changes of members go through. So the member goes first and the alarm after it: the other way round its data would be
served again. An alarm names one member only where etcd found a majority that agrees, from 3.6 on; 3.5 names nobody,
and a check that the user switched on whom the leader disagrees with, who may be the only one that is right. So the keys
of all members are compared first, and nothing is done that this does not confirm.
"""

from collections import Counter

from etcd_operator.controllers.cluster.plan.common.steps import DisarmAlarm, Plan
from etcd_operator.controllers.cluster.plan.membership.changes import (
    kept_data,
    missing_members,
    removal,
    told_through,
    wanted_members,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.core.etcd.model import Alarm, AlarmKind, hex_id
from etcd_operator.core.etcd.options import minor_number

LAST_MINOR_THAT_NAMES_NOBODY = (3, 5)


def replace_corrupt_member(state: ClusterState) -> Plan | None:
    """Remove the one member whose keys differ from those of a majority, unless the alarm names another one."""
    member = _culprit(state)
    if member is None or missing_members(state) or member.name not in wanted_members(state):
        return None
    reason = f"its data differs from that of the others, and etcd raised its alarm{kept_data(state, member)}"
    return removal(state, member, (), reason)


def disarm_alarms_that_are_over(state: ClusterState) -> Plan | None:
    """Take back alarms of members that are none any more, as etcd keeps them, and what they forbid, for good; and the
    one of 3.5 for data that differs, once all members have the same.

    None of NOSPACE while data differs: with the last of them, 3.5 takes writes again although an alarm CORRUPT stands
    (applierV3backend.Alarm, server/etcdserver/apply.go).
    """
    through, members = told_through(state), state.membership
    if through is None or members.list is None:
        return None
    known = {member.id for member in members.list.members} | {0}
    kinds = {AlarmKind.CORRUPT} if _named(state) else {AlarmKind.CORRUPT, AlarmKind.NOSPACE}
    steps = tuple(
        DisarmAlarm(member=hex_id(alarm.member_id), alarm=alarm, through=through.name, reason="that member was removed")
        for alarm in sorted(members.alarms, key=lambda alarm: (alarm.member_id, alarm.kind))
        if alarm.member_id not in known and alarm.kind in kinds
    )
    if not steps and _names_nobody(state) and _agreed(state) == {member.name for member in members.voters}:
        alarm = Alarm(member_id=0, kind=AlarmKind.CORRUPT)
        steps = (DisarmAlarm(member="0", alarm=alarm, through=through.name, reason="all members have the same data"),)
    return Plan(steps=steps) if steps else None


def corruption(state: ClusterState) -> str:
    """What the alarm means for the user, in a sentence; empty while there is none."""
    if not state.membership.alarmed:
        return ""
    refuses = "etcd refuses writes as its members' data differs (alarm CORRUPT)"
    if culprit := _culprit(state):
        return f"{refuses}: {culprit.name} differs from the others, and is replaced"
    if state.observed.hashes is None:
        return f"{refuses}: the keys of all members are being compared"
    named = [member.name for member in state.membership.members if member.listed and member.listed.id in _named(state)]
    if not _named(state):
        return f"{refuses}: the member that differed was removed, and the alarm is disarmed"
    whom = f"it names {' and '.join(named)}" if named else "it names no member"
    return (
        f"{refuses}; {whom}, and {_compared(state)}. Nothing is done by itself: delete the PersistentVolumeClaim of a "
        "member that is wrong and it is replaced, or restore a backup; then disarm the alarm (etcdctl alarm disarm)"
    )


def _named(state: ClusterState) -> set[int]:
    """Whom corruption alarms name, 0 for nobody; those that were removed do not count."""
    members = state.membership
    known = {member.id for member in members.list.members} | {0} if members.list else {0}
    return {alarm.member_id for alarm in members.alarms if alarm.kind is AlarmKind.CORRUPT} & known


def _names_nobody(state: ClusterState) -> bool:
    """Whether it is the alarm of etcd 3.5, which tells that members differ and not who. A newer one that names nobody
    found no majority, and what is compared later does not make up for that.
    """
    return _named(state) == {0} and minor_number(state.desired.oldest_version) <= LAST_MINOR_THAT_NAMES_NOBODY


def _culprit(state: ClusterState) -> MemberState | None:
    """The one member that a majority with the same keys does not agree with, and that the alarm names where it can."""
    named, right = _named(state), _agreed(state)
    if not right:
        return None
    if _names_nobody(state):
        others = [each for each in state.membership.voters if each.name in (state.observed.hashes or {}).keys() - right]
        return others[0] if len(others) == 1 else None
    member = next((each for each in state.membership.members if each.listed and {each.listed.id} == named), None)
    return member if member is not None and member.name not in right else None


def _agreed(state: ClusterState) -> set[str]:
    """The voters that are a majority with the same keys; empty where there is none."""
    voters = {member.name for member in state.membership.voters}
    keys = {
        name: (told.hash, told.compact_revision)
        for name, told in (state.observed.hashes or {}).items()
        if name in voters
    }
    found = Counter(keys.values()).most_common(1)
    if not found or found[0][1] < state.membership.needed:
        return set()
    return {name for name, key in keys.items() if key == found[0][0]}


def _compared(state: ClusterState) -> str:
    right, hashes = _agreed(state), state.observed.hashes or {}
    if not right:
        return "no majority of the members was found to have the same keys"
    wrong = sorted(hashes.keys() - right)
    agree = f"the keys of {' and '.join(sorted(right))} are the same"
    return f"{agree}, those of {' and '.join(wrong)} are not" if wrong else agree
