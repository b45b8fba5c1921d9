"""Declares the healing of unhealthy members."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.healing.corruption import describe_corruption
from etcd_operator.controllers.cluster.operations.healing.grace_period import (
    Remediation,
    choose_remediation,
    remediation_due_at,
    timer_deadlines,
)
from etcd_operator.controllers.cluster.operations.healing.leader import describe_indispensable_leader
from etcd_operator.controllers.cluster.operations.healing.replacement import MAX_REPLACEMENT_DEFERRAL, awaited_members
from etcd_operator.controllers.cluster.operations.healing.slow_disks import report_slow_disks
from etcd_operator.controllers.cluster.operations.membership.changes import desired_member_names
from etcd_operator.controllers.cluster.operations.membership.learners import is_stuck_learner
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, describe_unavailable_node
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import list_names, sentences


def _reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_corruption(state):
        yield Report(ReportKind.WRITES_REJECTED, Reason.CORRUPTION_ALARM, message)
    for member in state.membership.unhealthy:
        advice = sentences(describe_unavailable_node(member), _describe_remediation(state, member))
        yield Report(ReportKind.MEMBER_ADVICE, member.unhealthy_reason, advice, member=member.name)
    for learner in state.membership.learners:
        if learner.problem is None and is_stuck_learner(state, learner):
            problem = sentences(f"Learner {learner.name} has not caught up in time.", learner.unhealthy_message)
            advice = _describe_remediation(state, learner) or ""
            yield Report(ReportKind.NEEDS_ATTENTION, Reason.MEMBERS_UNHEALTHY, sentences(problem, advice))
    if message := describe_indispensable_leader(state):
        yield Report(ReportKind.NEEDS_ATTENTION, Reason.PEERS_UNREACHABLE, message)
    yield from report_slow_disks(state)


def _describe_remediation(state: ClusterState, member: MemberState) -> str | None:
    deadline = remediation_due_at(state, member)
    if deadline is None or member.name not in desired_member_names(state):
        return None
    action = "restart" if choose_remediation(state, member) is Remediation.RESTART else "replace"
    if deadline <= state.observed.at and action == "replace" and (awaited := awaited_members(state, member)):
        latest = timestamp(deadline + MAX_REPLACEMENT_DEFERRAL)
        return f"The operator will replace {member.name} after {list_names(awaited)} has joined, or at {latest}."
    if deadline <= state.observed.at:
        return f"The operator will {action} {member.name} as soon as that is safe for the quorum."
    return f"The operator will {action} {member.name} unless it recovers by {timestamp(deadline)}."


HEALING = Operation(
    name=OperationName.HEALING,
    reports=_reports,
    deadlines=lambda state, _status: timer_deadlines(state),
)
