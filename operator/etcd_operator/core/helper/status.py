"""Reads the state of a helper pod, which performs one task for the operator. Callers decide when to retry or delete it.

A webhook can inject a sidecar that never exits, never starts or never becomes ready. The pod's phase then says nothing
about the task. These functions use the statuses of the operator's containers instead, which `TASK_CONTAINERS` lists.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.core.helper.protocol import ErrorCode, Failed, Succeeded, parse_result
from etcd_operator.core.kube.names import TASK_CONTAINERS
from etcd_operator.core.kube.pod_setup import (
    describe_setup,
    find_pod_warning,
    is_setup_overdue,
    setup_time,
    unbound_claim_hint,
)
from etcd_operator.core.kube.views import ContainerState, ContainerStatus, Pod
from etcd_operator.core.kube.warning_events import WARNING_GRACE_PERIOD, WarningEvent
from etcd_operator.core.problem import sentences

#: How long a pod may take to start before the status refers the user to its events, unless its setup is slow.
START_TIMEOUT = timedelta(seconds=60)
#: How long a failed pod is kept, so that the status shows its error.
RETRY_DELAY = timedelta(seconds=30)
#: A limit is needed, because users can edit the annotation that lists the containers.
_MAX_TASK_CONTAINERS = 16
_MAX_LOG_LINE_CHARS = 500


@dataclass(frozen=True, slots=True)
class Pending:
    """No container has started. `message` explains what prevents the start, or is "" if nothing is known."""

    message: str = ""


@dataclass(frozen=True, slots=True)
class Running:
    """A container has started. `message` explains why a container cannot start or restart, or is ""."""

    message: str = ""


def helper_status(pod: Pod, container: str | None = None) -> Pending | Running | Succeeded | Failed:
    """Return the state of a helper pod.

    The result can be `Failed` before the pod's phase is Failed. The kubelet may then still restart the container.

    Args:
        container: Report success as soon as this container has succeeded, with its result. The default is the
            container that completes the task.
    """
    terminated = pod.container(container).terminated if container else _task_exit(pod)
    if terminated and terminated.exit_code == 0:
        return _success([terminated])
    if pod.phase == "Succeeded":
        main_containers = [] if container else pod.containers[len(pod.init_containers) :]
        return _success([status.terminated for status in main_containers if status.terminated])
    if failure := _failure(pod):
        return failure
    return Running(_waiting_message(pod)) if has_started(pod) else Pending(_waiting_message(pod))


def last_outcome(pod: Pod) -> Succeeded | Failed | None:
    """Return the outcome of the last attempt that has ended, even if the kubelet has started another one."""
    if isinstance(status := helper_status(pod), Succeeded | Failed):
        return status
    exits = (container.last_exit for container in reversed(task_containers(pod)))
    return next((container_failure(state) for state in exits if state and state.exit_code), None)


def task_containers(pod: Pod) -> list[ContainerStatus]:
    """Return the statuses of the operator's containers in run order. Without `TASK_CONTAINERS`, return all statuses."""
    names = pod.annotations.get(TASK_CONTAINERS)
    return [pod.container(name) for name in names.split(",")[:_MAX_TASK_CONTAINERS]] if names else pod.containers


def has_started(pod: Pod) -> bool:
    """Whether one of the operator's containers runs or has run."""
    return any(status.running or status.last_exit for status in task_containers(pod))


def has_finished(pod: Pod) -> bool:
    """Whether the operator's containers have exited and will not be restarted."""
    terminated = _task_exit(pod)
    if terminated is None or pod.is_finished:
        return pod.is_finished
    policy = pod.spec.get("restartPolicy")
    return policy == "Never" or (policy == "OnFailure" and terminated.exit_code == 0)


def has_failed(pod: Pod) -> bool:
    """Whether the pod has finished without completing its task."""
    return has_finished(pod) and not isinstance(helper_status(pod), Succeeded)


def last_exit_time(pod: Pod, now: datetime) -> datetime:
    """Return when a container last exited, or the pod's creation time if no plausible exit is reported."""
    times = [container.terminated.finished_at for container in pod.containers if container.terminated]
    return pod.plausible_time(max(filter(None, times), default=None), now)


def is_retry_due(pod: Pod, now: datetime) -> bool:
    """Whether a failed pod may be replaced. The delay begins at the failure, which can come after a long run."""
    return now - last_exit_time(pod, now) > RETRY_DELAY


def has_sidecars(pod: Pod) -> bool:
    """Whether the pod has extra containers that can keep it running after the task has ended.

    Sidecars in `initContainers` do not count, because the kubelet stops them.
    """
    return len(_blocking_containers(pod)) < len(pod.containers)


def describe_start_problem(
    pod: Pod, events: Iterable[WarningEvent], now: datetime, *, is_node_unreachable: bool = False
) -> str:
    """Return why the pod makes no progress, or "" while it starts or runs normally. See also `describe_setup`.

    Args:
        events: Warning events, newest first. Only they report problems with volumes and the pod's network.
    """
    if describe_setup(pod, events, now) and not is_node_unreachable:
        return ""
    if cause := _reported_cause(pod, events, now):
        return cause
    if is_node_unreachable:
        return "The node is unreachable."
    if isinstance(helper_status(pod), Pending) and _is_start_overdue(pod, now):
        return f"The pod has not started. Run `kubectl describe pod {pod.name}` to find the cause."
    return ""


def _is_start_overdue(pod: Pod, now: datetime) -> bool:
    return is_setup_overdue(pod, now) or pod.age(now) > START_TIMEOUT + setup_time(pod, now)


def _reported_cause(pod: Pod, events: Iterable[WarningEvent], now: datetime) -> str:
    status = helper_status(pod)
    if isinstance(status, Succeeded):
        return ""
    if not isinstance(status, Pending):
        return status.message
    if pod.age(now) <= WARNING_GRACE_PERIOD:
        # A new pod is unschedulable until its claim is bound.
        return "" if pod.condition("PodScheduled").status == "False" else status.message
    if status.message:
        return status.message
    event = find_pod_warning(events, pod)
    return sentences(f"The pod cannot start ({event.reason}): {event.message}") if event else ""


def _task_exit(pod: Pod) -> ContainerState | None:
    """Return the exit of the container that completes the task, or None if it has not exited."""
    return task_containers(pod)[-1].terminated if pod.annotations.get(TASK_CONTAINERS) else None


def _blocking_containers(pod: Pod) -> list[ContainerStatus]:
    """Return the containers that the task depends on: all init containers, and the operator's main container."""
    names = {status.name for status in (*pod.init_containers, *task_containers(pod))}
    return [status for status in pod.containers if status.name in names]


def container_failure(terminated: ContainerState) -> Failed:
    """Return the error of a failed container. For programs other than the agent, it is the last line of the log."""
    if isinstance(report := parse_result(terminated.message), Failed):
        return report
    last_line = terminated.message.strip().rpartition("\n")[2][:_MAX_LOG_LINE_CHARS]
    cause = last_line or terminated.reason or "no cause was reported"
    return Failed(ErrorCode.UNKNOWN, sentences(f"The container exited with code {terminated.exit_code}: {cause}"))


def _success(exits: list[ContainerState]) -> Succeeded:
    reports = (parse_result(terminated.message) for terminated in exits)
    return next((report for report in reports if isinstance(report, Succeeded)), Succeeded({}))


def _failure(pod: Pod) -> Failed | None:
    """Prefer the agent's own error, then the kubelet's reason for failing the pod, then any other failed container."""
    containers = _blocking_containers(pod)
    exits = [status.terminated for status in containers if status.terminated and status.terminated.exit_code]
    for terminated in exits:
        if isinstance(parse_result(terminated.message), Failed):
            return container_failure(terminated)
    # After a failure, the operator sets a deadline to stop the sidecars. DeadlineExceeded is then not the cause.
    is_stopped = bool(exits) and has_sidecars(pod) and pod.status.get("reason") == "DeadlineExceeded"
    if pod.phase == "Failed" and not is_stopped and (cause := pod.status.get("message") or pod.status.get("reason")):
        return Failed(ErrorCode.UNKNOWN, sentences(f"The pod failed: {cause}"))
    if exits:
        # A sidecar is killed when a later container fails, so the last failed container is the cause.
        return container_failure(exits[-1])
    return Failed(ErrorCode.UNKNOWN, _waiting_message(pod) or "The pod failed.") if pod.phase == "Failed" else None


def _waiting_message(pod: Pod) -> str:
    for status in _blocking_containers(pod):
        if status.waiting is None or not status.is_stuck:
            continue
        if status.last_exit:
            return container_failure(status.last_exit).message
        cause = ": ".join(filter(None, (status.waiting.reason, status.waiting.message)))
        return sentences(f"Container {status.name} cannot start: {cause}")
    scheduled = pod.condition("PodScheduled")
    if scheduled.status == "False":
        return sentences(
            f"The pod cannot be scheduled: {scheduled.message or scheduled.reason}", unbound_claim_hint(pod)
        )
    return ""
