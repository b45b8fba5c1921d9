"""Declares the restore. Its rules report their own progress, and `status` describes the outage of a cutover."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.restore import BOOTSTRAP_REQUEST_ID
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.restore.progress import describe_unexpected_data
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.apiserver.controllers import warning_events
from etcd_operator.core.kube.conditions import Event


def _reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_unexpected_data(state):
        yield Report(ReportKind.NEEDS_ATTENTION, Reason.UNEXPECTED_DATA, message)


def _events(before: EtcdClusterStatus, after: EtcdClusterStatus) -> Iterator[Event]:
    """Report the outcome of `spec.bootstrap.from` once. It has no EtcdRestore that would."""
    restore, previous = after.restore, before.restore
    if restore is None or restore.id != BOOTSTRAP_REQUEST_ID:
        return
    yield from warning_events(restore.warning, previous.warning if previous else None)
    if previous and (previous.id, previous.phase) == (restore.id, restore.phase):
        return
    if restore.phase == "Completed":
        yield Event(type="Normal", reason="Restored", message=restore.message)
    elif restore.phase == "Skipped" or (restore.phase == "Failed" and after.bootstrap):
        yield Event(type="Warning", reason="BackupNotRestored", message=restore.message)


RESTORE = Operation(
    name=OperationName.RESTORE,
    is_active=lambda state: state.applied.is_restoring,
    reports=_reports,
    events=_events,
)
