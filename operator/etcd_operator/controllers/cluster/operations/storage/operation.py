"""Declares the volume expansion and the deletion of old data."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.storage.expansion import (
    describe_expansion,
    describe_expansion_problem,
    is_expanding,
)
from etcd_operator.controllers.cluster.operations.storage.retention import describe_cleanup_problem
from etcd_operator.controllers.cluster.state.cluster import ClusterState

_SIZE_FIELD = "spec.storage.size"


def _expansion_reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_expansion_problem(state):
        yield Report(ReportKind.FAILED, Reason.VOLUME_EXPANSION_FAILED, message, field=_SIZE_FIELD)


def _cleanup_reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_cleanup_problem(state):
        yield Report(ReportKind.MINOR, Reason.CLEANUP_FAILING, message)


EXPANSION = Operation(
    name=OperationName.EXPANSION,
    is_active=is_expanding,
    progress=Progress(Reason.EXPANDING_VOLUMES, describe_expansion, field=_SIZE_FIELD),
    reports=_expansion_reports,
)
CLEANUP = Operation(name=OperationName.CLEANUP, reports=_cleanup_reports)
