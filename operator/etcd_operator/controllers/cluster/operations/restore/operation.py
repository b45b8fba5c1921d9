"""Declares the restore. Its rules report their own progress, and `status` describes the outage of a cutover."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.restore.progress import describe_unexpected_data
from etcd_operator.controllers.cluster.resources.records import BOOTSTRAP_REQUEST_ID
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.conditions import Event


def _reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_unexpected_data(state):
        yield Report(ReportKind.NEEDS_ATTENTION, Reason.UNEXPECTED_DATA, message)


def _events(before: EtcdClusterStatus, after: EtcdClusterStatus) -> Iterator[Event]:
    """Warn once if the cluster runs without the backup that `spec.bootstrap.from` requested."""
    restore, previous = after.restore, before.restore
    if restore is None or after.bootstrap is None or (restore.id, restore.phase) != (BOOTSTRAP_REQUEST_ID, "Failed"):
        return
    if previous is None or (previous.id, previous.phase) != (restore.id, restore.phase):
        yield Event(type="Warning", reason="BackupNotRestored", message=restore.message)


RESTORE = Operation(
    name=OperationName.RESTORE,
    is_active=lambda state: state.applied.is_restoring,
    reports=_reports,
    events=_events,
)
