"""Removing members that are not wanted any more, one after the other, and what is left of them in the same round.

Pure. See `membership_rules` for what every removal is judged by.
"""

from collections.abc import Set
from dataclasses import replace
from itertools import takewhile

from etcd_operator.controllers.cluster.plan.common.drift import applies, only_shrinks
from etcd_operator.controllers.cluster.plan.common.steps import Plan, RemoveMember, Step
from etcd_operator.controllers.cluster.plan.membership.changes import (
    missing_members,
    removal,
    surplus_members,
    wanted_members,
)
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def remove_members_scaled_away(state: ClusterState) -> Plan | None:
    """Remove who is not wanted any more: learners first, then voters that are ill, then the others, the leader last.

    Voters stay until members that are being replaced have joined, unless those cannot start.
    """
    surplus, leader = surplus_members(state), state.membership.leader
    wanted = wanted_members(state)
    joining = [each for each in state.membership.learners if each.name in wanted and not each.cannot_start]
    if joining or missing_members(state):
        surplus = tuple(member for member in surplus if member.role == "Learner" or not member.healthy)
    order = sorted(
        surplus,
        key=lambda member: (
            member.role == "Voter",
            member.healthy,
            member is leader,
            -(state.desired.names.ordinal(member.name) or 0),
        ),
    )
    reason = f"spec.members is {state.observed.cluster.spec.members}"
    plans = [(member, plan) for member in order if (plan := removal(state, member, surplus, reason))]
    if not plans or not _removes(plans[0][1]):
        return plans[0][1] if plans else None
    # A member that hangs just after the look counts as connected for etcd for 5 s more, and the next removal passes
    # (ConnReadTimeout, server/etcdserver/api/rafthttp/peer.go): three that were healthy are a quorum without it.
    members = state.membership
    most = members.voter_count - 3 if len(members.healthy) == members.voter_count else 1
    leaving = list(takewhile(lambda each: _removes(each[1]), plans))[: max(most, 1)]
    first, *others = (plan.steps for _, plan in leaving)
    return Plan(steps=first, then=(*others, _without(state, {member.name for member, _ in leaving})))


def _removes(plan: Plan) -> bool:
    return any(isinstance(step, RemoveMember) for step in plan.steps)


def _without(state: ClusterState, leaving: Set[str]) -> tuple[Step, ...]:
    """ConfigMap and StatefulSet without those members; nothing where the StatefulSet would not just have fewer pods.

    The next look would ask for the same, but a round later: long enough for etcd, which ends once it is no member any
    more, to be started again for nothing.
    """
    desired, objects = state.desired, state.observed.objects
    staying = tuple(name for name in desired.members if name not in leaving)
    smaller = replace(
        desired, members=staying, member_records={name: desired.member_record(name) for name in staying}, upcoming=""
    )
    wanted = stateful_set(smaller)
    if not only_shrinks(objects.stateful_sets.get(desired.names.stateful_set), wanted):
        return ()
    return (
        *applies(state, objects.config_maps, [config_map(smaller)]),
        *applies(state, objects.stateful_sets, [wanted]),
    )
