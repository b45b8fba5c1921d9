"""Declares the membership change."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.membership.changes import (
    describe_membership_change,
    is_changing_membership,
)
from etcd_operator.controllers.cluster.operations.membership.data_loss import describe_data_at_risk
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def _reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_data_at_risk(state):
        yield Report(ReportKind.URGENT, Reason.VOLUME_DELETED, message)


MEMBERSHIP_CHANGE = Operation(
    name=OperationName.MEMBERSHIP_CHANGE,
    is_active=is_changing_membership,
    progress=Progress(Reason.CHANGING_MEMBERS, describe_membership_change),
    reports=_reports,
)
