"""Removes surplus members one at a time, and shrinks the StatefulSet in the same reconcile.

`changes` defines the safety conditions for every removal.
"""

from collections.abc import Set
from dataclasses import replace
from itertools import takewhile

from etcd_operator.controllers.cluster.plan.common.drift import apply_steps, only_shrinks
from etcd_operator.controllers.cluster.plan.common.steps import Plan, RemoveMember, Step
from etcd_operator.controllers.cluster.plan.membership.changes import (
    desired_member_names,
    missing_members,
    plan_member_removal,
    surplus_members,
)
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def remove_surplus_members(state: ClusterState) -> Plan | None:
    """Remove surplus members in this order: learners, unhealthy voters, healthy followers, the leader.

    Healthy voters stay until pending replacements have joined, unless the replacements cannot start.
    """
    surplus, leader = surplus_members(state), state.membership.leader
    wanted = desired_member_names(state)
    joining = [
        candidate for candidate in state.membership.learners if candidate.name in wanted and not candidate.cannot_start
    ]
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
    plans = [(member, plan) for member in order if (plan := plan_member_removal(state, member, surplus, reason))]
    if not plans or not _removes_member(plans[0][1]):
        return plans[0][1] if plans else None
    # If a member hangs right after the observation, etcd counts it as connected for 5 s and accepts the next removal
    # (ConnReadTimeout, server/etcdserver/api/rafthttp/peer.go). A batch leaves three voters, which tolerate that.
    members = state.membership
    max_removals = members.voter_count - 3 if len(members.healthy) == members.voter_count else 1
    removals = list(takewhile(lambda candidate: _removes_member(candidate[1]), plans))[: max(max_removals, 1)]
    first, *others = (plan.steps for _, plan in removals)
    return Plan(steps=first, then=(*others, _shrink_workload(state, {member.name for member, _ in removals})))


def _removes_member(plan: Plan) -> bool:
    return any(isinstance(step, RemoveMember) for step in plan.steps)


def _shrink_workload(state: ClusterState, removed_names: Set[str]) -> tuple[Step, ...]:
    """Drop the members from the ConfigMap and the StatefulSet. Returns no steps unless the StatefulSet only shrinks.

    The next reconcile would do the same. However, etcd exits on removal, and by then the kubelet would restart it.
    """
    desired, objects = state.desired, state.observed.objects
    remaining_names = tuple(name for name in desired.members if name not in removed_names)
    smaller = replace(
        desired,
        members=remaining_names,
        member_records={name: desired.member_record(name) for name in remaining_names},
        next_member="",
    )
    wanted = stateful_set(smaller)
    if not only_shrinks(objects.stateful_sets.get(desired.names.stateful_set), wanted):
        return ()
    return (
        *apply_steps(state, objects.config_maps, [config_map(smaller)]),
        *apply_steps(state, objects.stateful_sets, [wanted]),
    )
