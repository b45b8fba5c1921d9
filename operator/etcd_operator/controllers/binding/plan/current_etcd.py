"""Refuses an API server whose current etcd cannot be determined. The `rules` module defines the order of the checks.

Only an API server that cannot have started is new, and needs no comparison of its data.
"""

from datetime import timedelta

from etcd_operator.controllers.binding.plan.control_plane import api_server_containers
from etcd_operator.controllers.binding.plan.messages import target_name
from etcd_operator.controllers.binding.state.client_config import CONFIG_DIGEST_ANNOTATION, EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.storage_location import other_location
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.etcd_checks import ALLOW_DIFFERENT_DATA_HINT
from etcd_operator.core.apiserver.program import check_direct_start
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.views import ContainerStatus, Pod
from etcd_operator.core.problem import Problem

#: Without --etcd-servers, kube-apiserver exits at once. With an unreachable etcd, it exits after 20 seconds.
_MAX_RUN_WITHOUT_ETCD = timedelta(seconds=15)


def check_arguments_readable(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    for target, container in api_server_containers(observed):
        try:
            arguments.flags(container)
            if observed.workload is not None:  # On a kubeadm node, the agent reads the flags of the process instead.
                check_direct_start(observed.workload.template, container)
        except UnreadableArgumentsError as error:
            return Problem(
                reason=Reason.ARGUMENTS_UNREADABLE, message=f"Cannot parse the arguments of {target}. {error}"
            )
    return None


def check_current_etcd_known(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Block a workload whose pod template does not say where its data is, because that data cannot be compared."""
    if observed.container is None or observed.binding.spec.allow_different_data:
        return None
    if not arguments.servers_and_prefix(observed.container)[0]:
        return _check_workload_is_new(observed)
    if _was_accepted(observed):  # The pods from before a change may still be running.
        return None
    assert observed.workload is not None
    expected = (None, other_location(observed, observed.workload.template))
    for pod in observed.pods:
        if (location := other_location(observed, pod)) not in expected:
            return _unknown_etcd(f"pod {pod.name} uses {location}, unlike {target_name(observed.binding)}")
    return None


def _was_accepted(observed: Observation) -> bool:
    """Whether the workload has passed these checks before."""
    return bool(observed.binding.status.arguments) or CONFIG_DIGEST_ANNOTATION in observed.workload_annotations


def _check_workload_is_new(observed: Observation) -> Problem | None:
    """Block a workload without --etcd-servers whose pods have an etcd anyway.

    After those pods are gone, `status.internal.currentEtcd` can be the only remaining evidence.
    """
    state = f"{target_name(observed.binding)} has no --etcd-servers"
    for pod in observed.pods:
        if other_location(observed, pod):
            return _unknown_etcd(f"{state}, but pod {pod.name} still uses another etcd")
    for revision in () if _was_accepted(observed) or observed.served_data else observed.revisions:
        if revision.other_location:
            return _unknown_etcd(f"{state}, but its revision {revision.number} used {revision.other_location}")
    without_flag = [pod for pod in observed.pods if not _has_servers(observed, pod)]
    for pod in without_flag:
        if _has_passed_probe(observed, pod):
            return _unknown_etcd(f"{state}, but pod {pod.name} is ready, so a script in its image must provide them")
    if observed.binding.status.internal.current_etcd == "Unknown":
        return _unknown_etcd(f"{state}, but its previous pods used another etcd")
    for pod in without_flag:
        if _has_not_exited_at_once(pod.container(observed.container_name)):
            message = (
                f"Waiting for pod {pod.name} to exit at once, as an API server without --etcd-servers does. If it does"
                " not, a script in its image provides an etcd. Run the program directly, with that etcd's flags."
            )
            return Problem(reason=Reason.ARGUMENTS_UNREADABLE, message=message, transient=True)
    return None


def _has_servers(observed: Observation, pod: Pod) -> bool:
    return bool(arguments.servers_and_prefix(observed.container_of(pod) or {})[0])


def _has_passed_probe(observed: Observation, pod: Pod) -> bool:
    """Whether the container is ready and has a readiness probe. Without one, every running process is ready."""
    is_ready = pod.is_ready or pod.container(observed.container_name).ready
    return is_ready and "readinessProbe" in (observed.container_of(pod) or {})


def _has_not_exited_at_once(status: ContainerStatus) -> bool:
    """Whether the container is running, or its last run was long. On a busy node, that can be true of a new one."""
    if status.running:
        return True
    run = status.last_exit
    if run is None or run.started_at is None or run.finished_at is None:
        return False
    # The container runtime reports the epoch as the start time of a process that it could not start.
    return run.started_at.timestamp() > 0 and run.finished_at - run.started_at > _MAX_RUN_WITHOUT_ETCD


def _unknown_etcd(cause: str) -> Problem:
    return Problem(
        reason=Reason.CURRENT_ETCD_UNKNOWN,
        message=f"Cannot compare the data: {cause}. Put the arguments of the etcd that has the data in the pod"
        f" template, as literal values. {ALLOW_DIFFERENT_DATA_HINT}",
    )
