"""Declares the rolling restart."""

from collections.abc import Iterator
from datetime import datetime

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.rollout.image_check import image_check_problem
from etcd_operator.controllers.cluster.operations.rollout.restart import (
    describe_rolling_restart,
    is_restarting_members,
    is_unready_after_update,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState

#: The problems whose messages name no field of the spec.
_POD_REASONS = (Reason.IMAGE_UNAVAILABLE, Reason.POD_START_FAILED, Reason.UNSCHEDULABLE)


def restart_started_at(state: ClusterState) -> datetime | None:
    """Return when the restart began. A member that fails with a known problem no longer counts as restarting."""
    if not is_restarting_members(state) or any(member.lasting_problem for member in state.membership.unhealthy):
        return None
    return state.observed.cluster.status.internal.restart_started_at or state.observed.at


def _reports(state: ClusterState) -> Iterator[Report]:
    """Point to the change if an updated member fails without an error that names the field."""
    if problem := image_check_problem(state):
        yield Report(ReportKind.FAILED, problem.reason, problem.message)
    if not state.pending or not state.applied.is_rolling_out:
        return
    for member in state.membership.unhealthy:
        lacks_advice = member.problem is None or member.problem.reason in _POD_REASONS
        if lacks_advice and is_unready_after_update(state, member):
            fields = ", ".join(state.pending)
            advice = f"The member has not recovered since {fields} changed. If that change is the cause, revert it."
            yield Report(ReportKind.MEMBER_ADVICE, member.unhealthy_reason, advice, member=member.name)


RESTART = Operation(
    name=OperationName.RESTART,
    is_active=is_restarting_members,
    progress=Progress(Reason.RESTARTING_MEMBERS, describe_rolling_restart),
    reports=_reports,
)
