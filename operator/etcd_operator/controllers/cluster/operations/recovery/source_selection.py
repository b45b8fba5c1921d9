"""Selects the survivor with the most up-to-date log as the source of a quorum recovery.

A survivor is a voter that still responded and had its data when the recovery began. The user names a member in
`spec.recovery.forceFrom`, but the last acknowledged write may be only in another survivor's log. A running member
reports only its commit index. After all members stop, a pod on each survivor's volume reports the last log entry.

Logs are compared as in a Raft election: by term, then by index. If a majority of the logs is compared, the most
up-to-date log has every acknowledged write. With fewer logs, it is still the best choice but gives no guarantee: after
leader changes without progress, a log with a later term may lack a write that another log has.

With acceptDataLoss, the recovery uses the requested member without a comparison.
"""

from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.helper_pods import (
    UNKNOWN_LOG_POSITION,
    diagnose_helper_pod,
    last_entry,
    log_read_error,
)
from etcd_operator.controllers.cluster.operations.common.shutdown import describe_stopping_pod, record_applied_state
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.recovery.preconditions import (
    NO_AGENT_IMAGE_MESSAGE,
    accepts_data_loss,
    describe_acceptance,
)
from etcd_operator.controllers.cluster.operations.recovery.recovery_pod import log_comparison_marker, recovery_log_pod
from etcd_operator.controllers.cluster.resources.records import Recovery
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import START_TIMEOUT, has_failed, is_retry_due
from etcd_operator.core.kube.pod_setup import setup_time
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import sentences


def is_comparing(state: ClusterState, recovery: Recovery) -> bool:
    """Whether the survivors' logs still have to be compared."""
    return bool(recovery.candidates) and not accepts_data_loss(state)


def reads_log(pod: Pod, recovery: Recovery) -> bool:
    """Whether the pod reads a log for this recovery. The recovery does not wait for these pods to terminate."""
    return task_of(pod, Purpose.RECOVERY) == log_comparison_marker(recovery)


def compare_logs(state: ClusterState, recovery: Recovery) -> Plan:
    """Read each candidate's log position, then record the source member."""
    applied, helper_pods = state.applied, state.observed.objects.other_pods
    pods = {member: helper_pods.get(applied.names.recovery_pod(member)) for member in recovery.candidates}
    positions = {member: last_entry(pod) or UNKNOWN_LOG_POSITION for member, pod in pods.items() if pod is not None}
    missing = {
        member: pod
        for member, pod in pods.items()
        if positions.get(member, UNKNOWN_LOG_POSITION) == UNKNOWN_LOG_POSITION
    }
    if missing:
        message = f"Recovering quorum: comparing the logs of {', '.join(pods)}."
        return _read_missing_logs(state, recovery, missing, message)
    best = max(positions, key=lambda member: (positions[member], member == recovery.member))
    if best == recovery.member:
        selection, reason = replace(recovery, candidates=()), f"Member {best} has the most up-to-date log."
    else:
        selection = replace(recovery, candidates=(), member=best, requested_member=recovery.member)
        reason = f"Recovering quorum from {best}, because its log is more up to date than that of {recovery.member}."
    return record_applied_state(replace(applied, recovery=selection), reason)


def _read_missing_logs(
    state: ClusterState, recovery: Recovery, missing: Mapping[str, Pod | None], message: str
) -> Plan:
    """Run the pods that read the missing log positions, and report their problems."""
    if not state.observed.agent_image:
        return Plan(waiting=f"{message} {NO_AGENT_IMAGE_MESSAGE}")
    steps = tuple(step for member, pod in missing.items() for step in _read_log(state, recovery, member, pod))
    problems = [
        problem
        for member, pod in missing.items()
        if pod is not None and (problem := _describe_pod_problem(state, member, pod))
    ]
    if problems:
        message += (
            f" {sentences(*problems)} To recover from {recovery.member} without the comparison, "
            f"{describe_acceptance(state)}."
        )
    return Plan(steps=steps, waiting=message)


def _read_log(state: ClusterState, recovery: Recovery, member: str, pod: Pod | None) -> tuple[Step, ...]:
    """Create the pod that reads a log, or delete a failed pod to retry after an eviction or a busy disk."""
    if pod is None:
        manifest = recovery_log_pod(state.applied, recovery, member, state.observed.agent_image)
        return (Apply.of(manifest, f"Reading the log position of {member}."),)
    if (has_failed(pod) or log_read_error(pod)) and not pod.is_terminating and is_retry_due(pod, state.observed.at):
        return (Delete.of(pod, "The pod could not read the log and will be recreated."),)
    return ()


def _describe_pod_problem(state: ClusterState, member: str, pod: Pod) -> str | None:
    if pod.is_terminating:
        return describe_stopping_pod(state, pod)
    if error := log_read_error(pod):
        return f"The log of {member} cannot be read: {error}"
    problem = diagnose_helper_pod(state, member, pod)
    timeout = START_TIMEOUT + setup_time(pod, state.observed.at)
    if not problem and pod.age(state.observed.at) > timeout:  # A node failure is detected only later.
        problem = f"Pod {pod.name} has not reported a result. Check node {pod.node}."
    return f"Member {member}: {problem}" if problem else None
