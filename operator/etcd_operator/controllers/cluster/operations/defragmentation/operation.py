"""Declares the defragmentation, including the handling of the NOSPACE alarm."""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Literal

from etcd_operator.api.cluster.defragmentation import DefragmentationStatus
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress, Report, ReportKind
from etcd_operator.controllers.cluster.operations.defragmentation import triggers
from etcd_operator.controllers.cluster.operations.defragmentation.nospace import (
    describe_nospace_alarm,
    quota_usage_warning,
)
from etcd_operator.controllers.cluster.operations.defragmentation.runs import (
    defragmentation_status,
    describe_percentage,
    has_unwatched_blocker,
    running_defragmentation,
)
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import describe_defragmenting_member
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import sentences

#: How often a defragmentation that has not started checks whether a transient blocker has ended.
BLOCKER_POLL_INTERVAL = timedelta(seconds=5)
#: How long the pod of the last defragmented member may take to pass its readiness probe again.
READINESS_PROBE_DELAY = timedelta(seconds=30)
#: With fewer members, the defragmentation of one of them leaves no quorum.
MIN_MEMBERS_FOR_ROUTINE_RUN = 3


def _describe_run(state: ClusterState) -> str | None:
    run = running_defragmentation(state)
    return run.message if run else None


def _reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_nospace_alarm(state):
        yield Report(ReportKind.WRITES_REJECTED, Reason.NO_SPACE_ALARM, message)
    if message := quota_usage_warning(state):
        yield Report(ReportKind.WARNING, Reason.QUOTA_NEARLY_FULL, message)
    run = running_defragmentation(state)
    if len(state.membership.members) >= MIN_MEMBERS_FOR_ROUTINE_RUN and (run or _awaits_last_pod(state)):
        percentage = describe_percentage(state, run.remaining_members if run else ())
        yield Report(ReportKind.ROUTINE, Reason.DEFRAGMENTING, f"A defragmentation is in progress {percentage}.")
    for member in state.membership.members:
        if member.healthy and run and run.current_member and run.current_member.name == member.name:
            # Report it in advance. The reconcile that sends the request blocks until the request ends.
            message = describe_defragmenting_member(member.name)
            yield Report(ReportKind.MEMBER_STATE, Reason.DEFRAGMENTING, message, member=member.name)
        if member.defragmentation and member.is_defragmentation_slow(state.observed.at):
            risk = "That loses its in-memory data." if state.applied.in_memory else None
            advice = sentences(
                f"The defragmentation started at {timestamp(member.defragmentation.started_at)} and is unusually slow. "
                f"Check the member's disk, or delete pod {member.name} to abort it.",
                risk,
            )
            yield Report(ReportKind.MEMBER_ADVICE, Reason.DEFRAGMENTING, advice, member=member.name)


def _awaits_last_pod(state: ClusterState) -> bool:
    """Whether a run has just ended, and left one pod unready."""
    recorded = state.observed.cluster.status.defragmentation
    if recorded is None or recorded.run is None:
        return False
    finished_at = recorded.run.finished_at or state.observed.at  # The end may not be recorded yet.
    unready = [member for member in state.membership.members if not member.is_pod_ready]
    return len(unready) == 1 and state.observed.at - finished_at < READINESS_PROBE_DELAY


def _status_fields(state: ClusterState) -> dict[str, object]:
    status = defragmentation_status(state)
    return {"defragmentation": None if status == DefragmentationStatus() else status}


def _events(before: EtcdClusterStatus, after: EtcdClusterStatus) -> Iterator[Event]:
    """Report that a defragmentation has to wait, has moved on to the next member, or has ended."""
    old = before.defragmentation or DefragmentationStatus()
    new = after.defragmentation or DefragmentationStatus()
    if new.run is None or new.run == old.run:
        if new.waiting_for and not old.waiting_for:
            yield Event(type="Normal", reason="DefragmentationPending", message=new.waiting_for)
    elif new.run.phase != "Running":
        type_: Literal["Normal", "Warning"] = "Warning" if new.run.phase == "Failed" else "Normal"
        yield Event(type=type_, reason=f"Defragmentation{new.run.phase}", message=new.run.message)
    elif new.run.current_member and new.run.current_member != (old.run.current_member if old.run else None):
        yield Event(type="Normal", reason=Reason.DEFRAGMENTING, message=new.run.message)


def _deadlines(state: ClusterState, cluster_status: EtcdClusterStatus) -> Iterator[datetime]:
    status = cluster_status.defragmentation
    if status is None:
        return
    if status.run and status.run.finished_at and not all(member.is_pod_ready for member in state.membership.members):
        yield status.run.finished_at + READINESS_PROBE_DELAY
    need = triggers.find_need(state, status) if status.waiting_for else None
    due_at = triggers.due_time(state, need.trigger, need.not_before) if need else None
    if due_at and due_at > state.observed.at:
        yield due_at
    elif due_at and has_unwatched_blocker(state):
        yield due_at + BLOCKER_POLL_INTERVAL


DEFRAGMENTATION = Operation(
    name=OperationName.DEFRAGMENTATION,
    is_active=lambda state: running_defragmentation(state) is not None,
    progress=Progress(Reason.DEFRAGMENTING, _describe_run),
    reports=_reports,
    status_fields=_status_fields,
    events=_events,
    deadlines=_deadlines,
)
