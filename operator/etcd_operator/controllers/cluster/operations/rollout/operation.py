"""Declares the rolling restart."""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.rollout.restart import describe_rolling_restart, is_restarting_members

RESTART = Operation(
    name=OperationName.RESTART,
    is_active=is_restarting_members,
    progress=Progress(Reason.RESTARTING_MEMBERS, describe_rolling_restart),
)
