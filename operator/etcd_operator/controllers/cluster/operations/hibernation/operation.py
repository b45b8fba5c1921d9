"""Declares the hibernation."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Report, ReportKind
from etcd_operator.controllers.cluster.operations.common.shutdown import describe_stopping_pod, shutdown_blocker
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.hibernation.rules import (
    describe_lost_volumes,
    hibernation_blocker,
    lacks_data_for_quorum,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fence import migration_fences
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import sentences

#: How long a pod may outlast its termination grace period before the status reports it.
STOP_GRACE_PERIOD = timedelta(seconds=60)


def _reports(state: ClusterState) -> Iterator[Report]:
    if blocker := hibernation_blocker(state):
        report = Report(
            ReportKind.WAITING, blocker.reason, blocker.message, transient=blocker.transient, field="spec.hibernation"
        )
        yield report
        if not blocker.transient and migration_fences(state):
            yield replace(report, kind=ReportKind.FAILED)  # The operation that it waits for cannot continue either.
    if state.applied.is_hibernated:
        yield _report_shutdown(state)
        yield from _report_problems(state)
        for member in state.membership.members:
            if member.pod is None:
                yield Report(ReportKind.MEMBER_STATE, Reason.HIBERNATED, "", member=member.name)
    elif state.applied.hibernation is not None:
        message = sentences("The members are starting after hibernation.", state.membership.start_delay)
        yield Report(ReportKind.OUTAGE, Reason.RESUMING, message, transient=True)


def _report_shutdown(state: ClusterState) -> Report:
    if shutdown := _describe_shutdown(state):
        message = f"The cluster is stopping for hibernation. {shutdown}"
        return Report(ReportKind.OUTAGE, Reason.HIBERNATING, message, transient=True)
    data = "The volumes keep the data." if state.applied.bootstrapped else "It has not been bootstrapped yet."
    spec = state.observed.cluster.spec
    fields = "spec.hibernation and spec.paused" if spec.paused else "spec.hibernation"
    advice = f"To resume, remove {fields}."
    return Report(ReportKind.OUTAGE, Reason.HIBERNATED, f"The cluster is hibernated. {data} {advice}")


def _report_problems(state: ClusterState) -> Iterator[Report]:
    """Report the volumes and pods that need attention. A missing pod is not a problem."""
    if lost := describe_lost_volumes(state):
        effect = "After the cluster has resumed, the operator replaces each member that has no data."
        if lacks_data_for_quorum(state):
            effect = "The cluster will resume without a quorum. Then recover from a member or restore a backup."
        yield Report(ReportKind.OUTAGE_PROBLEM, Reason.VOLUME_DELETED, sentences(*lost, effect))
    for pod in _pods(state):
        if pod.deleted_at is not None and state.observed.at - pod.deleted_at >= STOP_GRACE_PERIOD:
            yield Report(ReportKind.OUTAGE_PROBLEM, Reason.POD_TERMINATING, describe_stopping_pod(state, pod))


def _pods(state: ClusterState) -> list[Pod]:
    """Return the pods of members, proxies and helpers, except those whose containers have ended for good."""
    objects = state.observed.objects
    return [*objects.pods.values(), *(pod for pod in objects.other_pods.values() if not pod.is_finished)]


def _describe_shutdown(state: ClusterState) -> str | None:
    names, objects = state.applied.names, state.observed.objects
    if objects.replicas(names) or names.proxy in objects.deployments:
        return "Waiting for the operator to scale down the members and the proxies."
    blocker = shutdown_blocker(state, _pods(state)[:1])
    return blocker.message if blocker else None


def _status_fields(state: ClusterState) -> dict[str, object]:
    fields: dict[str, object] = {"resumed_at": _resumed_at(state)}
    if state.applied.is_hibernated:
        fields["pending_changes"] = _changes_after_resume(state)
    return fields


def _resumed_at(state: ClusterState) -> datetime | None:
    if state.applied.hibernation is not None and state.membership.quorum is not Quorum.HEALTHY:
        return None
    previous = state.observed.cluster.status
    return state.observed.at if previous.is_down_for_hibernation else previous.resumed_at


def _changes_after_resume(state: ClusterState) -> tuple[str, ...]:
    paths = set(state.pending)
    if state.observed.cluster.spec.members != len(state.applied.members):
        paths.add("spec.members")
    if state.is_active(OperationName.VOLUME_CHANGE):
        paths.add("spec.storage")
    return (f"{', '.join(sorted(paths))}: The change is applied after the cluster resumes.",) if paths else ()


HIBERNATION = Operation(
    name=OperationName.HIBERNATION,
    is_active=lambda state: state.applied.hibernation is not None,
    reports=_reports,
    status_fields=_status_fields,
)
