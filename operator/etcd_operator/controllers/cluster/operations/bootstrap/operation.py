"""Declares the bootstrap."""

from etcd_operator.controllers.cluster.operations.common.operation import Operation
from etcd_operator.controllers.cluster.operations.gates import OperationName

BOOTSTRAP = Operation(name=OperationName.BOOTSTRAP, is_active=lambda state: not state.applied.bootstrapped)
