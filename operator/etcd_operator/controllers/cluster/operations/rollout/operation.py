"""Declares the rolling restart."""

from datetime import datetime

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.rollout.restart import describe_rolling_restart, is_restarting_members
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def _started_at(state: ClusterState) -> datetime | None:
    """Return when the restart began. A member that fails with a known problem no longer counts as restarting."""
    if not is_restarting_members(state) or any(member.problem for member in state.membership.unhealthy):
        return None
    return state.observed.cluster.status.restart_started_at or state.observed.at


RESTART = Operation(
    name=OperationName.RESTART,
    is_active=is_restarting_members,
    progress=Progress(Reason.RESTARTING_MEMBERS, describe_rolling_restart),
    status_fields=lambda state: {"restart_started_at": _started_at(state)},
)
