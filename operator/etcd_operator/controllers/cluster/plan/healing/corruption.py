"""Handles etcd's CORRUPT alarm by replacing the member whose keys differ from the majority's.

During the alarm, all members reject writes (applierV3Corrupt, server/etcdserver/apply/corrupt.go) but accept membership
changes. The member is removed before the alarm is disarmed, so that its data is not served again.

From 3.6 on, the alarm names a member only if etcd found an agreeing majority. On 3.5 it names no member. A check that
the user enabled names any member that differs from the leader, although that member may be the only correct one. The
operator therefore compares the key hashes of all members, and acts only on what the comparison confirms.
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
    """Disarm the alarms of removed members, and 3.5's CORRUPT alarm once all voters have the same data.

    etcd would enforce a removed member's alarms forever. NOSPACE stays armed while data differs, because 3.5 accepts
    writes after its last NOSPACE alarm is disarmed, despite CORRUPT (applierV3backend.Alarm,
    server/etcdserver/apply.go).
    """
    via_member, members = told_through(state), state.membership
    if via_member is None or members.list is None:
        return None
    known_ids = {member.id for member in members.list.members} | {0}
    kinds = {AlarmKind.CORRUPT} if _named(state) else {AlarmKind.CORRUPT, AlarmKind.NOSPACE}
    steps = tuple(
        DisarmAlarm(
            member=hex_id(alarm.member_id), alarm=alarm, through=via_member.name, reason="that member was removed"
        )
        for alarm in sorted(members.alarms, key=lambda alarm: (alarm.member_id, alarm.kind))
        if alarm.member_id not in known_ids and alarm.kind in kinds
    )
    if not steps and _names_nobody(state) and _agreed(state) == {member.name for member in members.voters}:
        alarm = Alarm(member_id=0, kind=AlarmKind.CORRUPT)
        steps = (
            DisarmAlarm(member="0", alarm=alarm, through=via_member.name, reason="all members have the same data"),
        )
    return Plan(steps=steps) if steps else None


def corruption(state: ClusterState) -> str:
    """Describe the CORRUPT alarm for the status, or return "" if there is none."""
    if not state.membership.alarmed:
        return ""
    prefix = "etcd refuses writes as its members' data differs (alarm CORRUPT)"
    if corrupt_member := _culprit(state):
        return f"{prefix}: {corrupt_member.name} differs from the others, and is replaced"
    if state.observed.hashes is None:
        return f"{prefix}: the keys of all members are being compared"
    named = [member.name for member in state.membership.members if member.listed and member.listed.id in _named(state)]
    if not _named(state):
        return f"{prefix}: the member that differed was removed, and the alarm is disarmed"
    detail = f"it names {' and '.join(named)}" if named else "it names no member"
    return (
        f"{prefix}; {detail}, and {_compared(state)}. Nothing is done by itself: delete the PersistentVolumeClaim of a "
        "member that is wrong and it is replaced, or restore a backup; then disarm the alarm (etcdctl alarm disarm)"
    )


def _named(state: ClusterState) -> set[int]:
    """Return the member IDs in CORRUPT alarms, excluding removed members. 0 means that an alarm names no member."""
    members = state.membership
    known_ids = {member.id for member in members.list.members} | {0} if members.list else {0}
    return {alarm.member_id for alarm in members.alarms if alarm.kind is AlarmKind.CORRUPT} & known_ids


def _names_nobody(state: ClusterState) -> bool:
    """Whether this is etcd 3.5's alarm, which does not say which member differs.

    On newer versions, an alarm without a member means that etcd found no majority. A later comparison does not
    override that.
    """
    return _named(state) == {0} and minor_number(state.desired.oldest_version) <= LAST_MINOR_THAT_NAMES_NOBODY


def _culprit(state: ClusterState) -> MemberState | None:
    """Return the one member that differs from the majority, or `None`. After 3.5, the alarm must also name it."""
    named, majority = _named(state), _agreed(state)
    if not majority:
        return None
    if _names_nobody(state):
        others = [
            candidate
            for candidate in state.membership.voters
            if candidate.name in (state.observed.hashes or {}).keys() - majority
        ]
        return others[0] if len(others) == 1 else None
    member = next(
        (candidate for candidate in state.membership.members if candidate.listed and {candidate.listed.id} == named),
        None,
    )
    return member if member is not None and member.name not in majority else None


def _agreed(state: ClusterState) -> set[str]:
    """Return the majority of voters that have the same keys, or an empty set if there is none."""
    voters = {member.name for member in state.membership.voters}
    keys = {
        name: (result.hash, result.compact_revision)
        for name, result in (state.observed.hashes or {}).items()
        if name in voters
    }
    most_common = Counter(keys.values()).most_common(1)
    if not most_common or most_common[0][1] < state.membership.needed:
        return set()
    return {name for name, key in keys.items() if key == most_common[0][0]}


def _compared(state: ClusterState) -> str:
    majority, hashes = _agreed(state), state.observed.hashes or {}
    if not majority:
        return "no majority of the members was found to have the same keys"
    minority = sorted(hashes.keys() - majority)
    agreement = f"the keys of {' and '.join(sorted(majority))} are the same"
    return f"{agreement}, those of {' and '.join(minority)} are not" if minority else agreement
