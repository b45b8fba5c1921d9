"""Explains why a pod is not running, from its status, termination message and Warning events.

This module does not evaluate etcd's health. A function that returns a `Problem` returns `None` if it finds none.
A problem is transient while Kubernetes retries a step that often fails at first. The status reports that as progress.
"""

from datetime import datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.core.etcd.failures import FailureKind, diagnose_exit
from etcd_operator.core.helper.status import container_failure
from etcd_operator.core.kube.pod_setup import describe_setup, find_pod_warning, is_provisioning, is_setup_overdue
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.kube.warning_events import WARNING_GRACE_PERIOD, WarningEvent
from etcd_operator.core.problem import Problem, sentences

#: Kubernetes tries every 15 seconds to bind a claim to an existing volume.
STATIC_BINDING_TIMEOUT = timedelta(seconds=30)
#: The kubelet's waiting reasons for an unavailable image (from its image and container managers).
IMAGE_REASONS = {"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError"}
#: The kubelet's waiting reasons for a container that cannot be created from its spec.
CREATE_REASONS = {"CreateContainerConfigError", "CreateContainerError", "RunContainerError"}


#: A younger pod does not count as unschedulable, because the scheduler may see the pod before its claim (observed).
SCHEDULING_GRACE_PERIOD = timedelta(seconds=3)
#: The reason of a container's exit after it exceeded its memory limit.
OOM_KILLED = "OOMKilled"
VOLUME_REPAIR_ADVICE = (
    "The data may be intact. Check that the volume is mounted and writable, and that the pod's user owns its files."
)


def member_problem(reason: Reason, message: str) -> Problem:
    """Build a problem whose message may end with another program's error."""
    return Problem(reason=reason, message=sentences(message))


def is_running(pod: Pod) -> bool:
    return pod.container("etcd").running is not None


def has_only_unready_sidecars(pod: Pod, container: str = "etcd") -> bool:
    """Whether the operator's container is ready but another container keeps the pod unready.

    The container status alone is not enough. When a node becomes unreachable, only the Ready condition changes.
    """
    return pod.condition("ContainersReady").status == "False" and pod.container(container).ready


def is_serving(pod: Pod, container: str = "etcd") -> bool:
    """Whether the operator's container is ready on a reachable node, even if a sidecar is not."""
    return pod.is_ready or has_only_unready_sidecars(pod, container)


def diagnose_pod(pod: Pod, events: tuple[WarningEvent, ...], now: datetime) -> Problem | None:
    """Return the first problem in the order of pod startup, or `None` if the pod runs or starts normally."""
    problem = _find_pod_problem(pod, events, now)
    if problem and (setup := describe_setup(pod, events, now)):
        return _retrying(setup)
    return problem


def _retrying(message: str) -> Problem:
    return Problem(reason=Reason.POD_STARTING, message=sentences(message), transient=True)


def describe_start_delay(pod: Pod | None, problem: Problem | None, now: datetime) -> str:
    """Return why a pod that has not failed is slow to start, or "". `problem` is the diagnosis of the pod or claim."""
    if problem:
        return problem.message if problem.transient else ""
    if pod and is_setup_overdue(pod, now):
        return f"Pod {pod.name} has not started. Run `kubectl describe pod {pod.name}` to find the cause."
    return describe_setup(pod, (), now)


def _find_pod_problem(pod: Pod, events: tuple[WarningEvent, ...], now: datetime) -> Problem | None:
    name = pod.name
    if pod.age(now) > SCHEDULING_GRACE_PERIOD and (problem := diagnose_scheduling(name, pod)):
        return problem
    for check in (_diagnose_init_containers, diagnose_image, _diagnose_container_creation, _diagnose_crash):
        if problem := check(name, pod):
            return problem
    if not is_running(pod) and pod.age(now) > WARNING_GRACE_PERIOD and (event := find_pod_warning(events, pod)):
        return member_problem(Reason.POD_START_FAILED, f"Pod {name} cannot start ({event.reason}): {event.message}")
    return None


def diagnose_claim(claim: Claim, events: tuple[WarningEvent, ...], now: datetime) -> Problem | None:
    """Explain why a claim is not bound."""
    if claim.is_bound or claim.age(now) < WARNING_GRACE_PERIOD:
        return None
    name = claim.name
    for event in events:
        if event.kind == "PersistentVolumeClaim" and event.name == name:
            if is_provisioning(claim, event, now):
                return _retrying(f"The provisioner is retrying PersistentVolumeClaim {name}: {event.message}")
            return member_problem(
                Reason.VOLUME_UNAVAILABLE, f"PersistentVolumeClaim {name} is not bound: {event.message}"
            )
    # Kubernetes reports this only in a Normal event.
    has_source = claim.spec.get("storageClassName") or claim.spec.get("volumeName")
    if not has_source and claim.age(now) > STATIC_BINDING_TIMEOUT:
        return member_problem(
            Reason.VOLUME_UNAVAILABLE,
            f"PersistentVolumeClaim {name} has no StorageClass, and no PersistentVolume matches it. Mark a StorageClass"
            " as the default, or set spec.storage.storageClassName.",
        )
    return None


def diagnose_pod_creation(events: tuple[WarningEvent, ...]) -> Problem | None:
    """Explain why the StatefulSet cannot create pods, such as a quota, Pod Security or a missing service account."""
    for event in events:
        if event.kind == "StatefulSet" and event.reason == "FailedCreate":
            return member_problem(
                Reason.POD_CREATION_FAILED, f"StatefulSet {event.name} cannot create a pod: {event.message}"
            )
    return None


def has_nominated_node(pod: Pod) -> bool:
    """Whether the scheduler chose a node and waits for the volume. The PodScheduled condition is then stale."""
    return bool(pod.status.get("nominatedNodeName"))


def diagnose_scheduling(name: str, pod: Pod) -> Problem | None:
    """Return the scheduler's explanation if it finds no node for the pod."""
    condition = pod.condition("PodScheduled")
    if condition.status != "False" or has_nominated_node(pod):
        return None
    return member_problem(Reason.UNSCHEDULABLE, f"Pod {name} cannot be scheduled: {condition.message}")


def _diagnose_init_containers(name: str, pod: Pod) -> Problem | None:
    """Explain why an init container does not complete."""
    waiting = pod.container("etcd").waiting
    if waiting is None or waiting.reason != "PodInitializing":
        return None
    for status in pod.init_containers:
        container = status.name
        if problem := diagnose_image(name, pod, container) or _diagnose_container_creation(name, pod, container):
            return problem
        terminated = status.last_exit
        if not status.running and terminated and terminated.exit_code:
            return member_problem(
                Reason.POD_START_FAILED,
                f"Init container {container} of pod {name} failed: {container_failure(terminated).message}",
            )
    return None


def diagnose_image(name: str, pod: Pod, container: str = "etcd") -> Problem | None:
    """Explain why a container's image is unavailable."""
    waiting = pod.container(container).waiting
    if waiting is None or waiting.reason not in IMAGE_REASONS:
        return None
    cause = waiting.message or waiting.reason
    return member_problem(Reason.IMAGE_UNAVAILABLE, f"Pod {name} cannot pull image {_image(pod, container)}: {cause}")


def _image(pod: Pod, container: str) -> str:
    containers = (*pod.spec.get("initContainers", ()), *pod.spec["containers"])
    return next((c["image"] for c in containers if c["name"] == container), "?")


def _diagnose_container_creation(name: str, pod: Pod, container: str = "etcd") -> Problem | None:
    waiting = pod.container(container).waiting
    if waiting is None or waiting.reason not in CREATE_REASONS:
        return None
    return member_problem(Reason.POD_START_FAILED, f"Pod {name} cannot start: {waiting.message or waiting.reason}")


def _diagnose_crash(name: str, pod: Pod) -> Problem | None:
    """Explain etcd's last exit until its startup probe passes. A container in a crash loop also runs briefly."""
    status = pod.container("etcd")
    terminated = status.last_exit
    if terminated is None:
        return None
    failure = diagnose_exit(terminated.message, terminated.exit_code)
    # With little free space, etcd can start and still fail to store the snapshot that it needs to catch up.
    if failure.kind is FailureKind.NO_SPACE and not has_been_ready(pod):
        return member_problem(Reason.DISK_FULL, f"The volume of member {name} is full. Raise spec.storage.size.")
    # If several members were killed, this is still why they are unavailable while they wait for an election.
    if terminated.reason == OOM_KILLED and not has_been_ready(pod):
        return member_problem(Reason.OUT_OF_MEMORY, describe_out_of_memory(name))
    if status.running and status.started:
        return None
    if not terminated.exit_code:
        return None
    if failure.kind is FailureKind.VERSION_GUARD:
        return member_problem(
            Reason.VERSION_MISMATCH,
            f"Member {name} does not start, because image {_image(pod, 'etcd')} has another minor version of etcd "
            "than spec.version. Its data is unchanged. Correct spec.image.repository or spec.version.",
        )
    message = f"The etcd process in pod {name} exited: {failure.message}"
    if failure.kind is FailureKind.STORAGE:
        message = sentences(message, VOLUME_REPAIR_ADVICE)
    return member_problem(_CRASH_REASONS.get(failure.kind, Reason.ETCD_EXITED), message)


def has_exited_without_file(pod: Pod) -> bool:
    """Whether etcd's last exit was for lack of its configuration file."""
    last_exit = pod.container("etcd").last_exit
    failure = diagnose_exit(last_exit.message, last_exit.exit_code) if last_exit else None
    return failure is not None and failure.kind is FailureKind.CONFIG_MISSING


def describe_out_of_memory(member: str) -> str:
    return f"Member {member} exceeded its memory limit. Raise the limit in spec.resources."


def has_been_ready(pod: Pod) -> bool:
    """Whether etcd runs, and is or has been ready since it last started."""
    status, changed_at = pod.container("etcd"), pod.condition("Ready").changed_at
    if status.running is None or not status.started:
        return False
    if pod.is_ready or status.ready or status.running.started_at is None:
        return True
    return changed_at is not None and changed_at > status.running.started_at


_CRASH_REASONS = {
    FailureKind.BOOTSTRAP_GUARD: Reason.DATA_MISSING,
    FailureKind.CONFIG_MISSING: Reason.CONFIGURATION_OUTDATED,
    FailureKind.BAD_OPTION: Reason.INVALID_OPTION,
    FailureKind.CORRUPT: Reason.DATA_CORRUPT,
    FailureKind.ALREADY_BOOTSTRAPPED: Reason.DATA_MISSING,
    FailureKind.LOST_ENTRIES: Reason.DATA_CORRUPT,
    FailureKind.STORAGE: Reason.VOLUME_FAILED,
    FailureKind.TLS: Reason.INVALID_CERTIFICATE,
    FailureKind.ADDRESS_IN_USE: Reason.ADDRESS_IN_USE,
    FailureKind.WRONG_VERSION: Reason.INCOMPATIBLE_VERSION,
    FailureKind.REMOVED: Reason.CONFIGURATION_OUTDATED,
    FailureKind.MEMBER_LIST: Reason.CONFIGURATION_OUTDATED,
}
