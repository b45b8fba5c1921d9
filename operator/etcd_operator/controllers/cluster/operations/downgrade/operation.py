"""Declares the downgrade. Once etcd is prepared, the rolling restart reports the progress."""

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress
from etcd_operator.controllers.cluster.operations.downgrade.rules import describe_downgrade_preparation
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.state.applied.downgrade import requested_downgrade

DOWNGRADE = Operation(
    name=OperationName.DOWNGRADE,
    is_active=lambda state: requested_downgrade(state.observed, state.applied) is not None,
    progress=Progress(Reason.PREPARING_DOWNGRADE, describe_downgrade_preparation),
)
