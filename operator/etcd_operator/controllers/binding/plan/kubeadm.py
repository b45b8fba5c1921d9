"""Chooses the next step for a kubeadm control plane: one node at a time, an unhealthy node first.

An agent is a pod that edits one node's kube-apiserver manifest. All progress is visible in the kubeadm cluster, in the
mirror pods and the completed agent pods. An operator crash therefore costs at most one extra agent run that changes
nothing.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import timedelta

from etcd_operator.api.pods import HelperSpec
from etcd_operator.controllers.binding.plan.kubeadm_config import original_flags
from etcd_operator.controllers.binding.plan.messages import MIGRATION_HINT, waiting_reason
from etcd_operator.controllers.binding.plan.steps import (
    AgentStep,
    BindingPlan,
    DeleteAgent,
    DeleteAgentSecret,
    StartAgent,
)
from etcd_operator.controllers.binding.resources import AGENT_IMAGE_ANNOTATION, CONTAINER, agent_name
from etcd_operator.controllers.binding.state.client_config import (
    BOUND_BY,
    CA_DIGEST_ANNOTATION,
    ORIGINAL,
    EtcdClientConfig,
    external_servers,
    is_published,
    parse_original_flags,
    published_servers,
    track_flags,
)
from etcd_operator.controllers.binding.state.observation import ControlPlaneNode, Observation, published_flags
from etcd_operator.core.apiserver.arguments import (
    DEFAULT_PREFIX,
    ETCD_FLAGS,
    UnreadableArgumentsError,
    normalize_prefix,
    split_servers,
)
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG
from etcd_operator.core.apiserver.reasons import COMPARISON_REASONS, Reason
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, TLS_FILES_BY_FLAG, Result, Task
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.protocol import Failed, Succeeded
from etcd_operator.core.helper.settings import has_outdated_settings, helper_problems
from etcd_operator.core.helper.status import has_finished, has_started, helper_status
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem, sentences

#: Failure reasons that `spec.allowDifferentData` overrides.
_DATA_REASONS = COMPARISON_REASONS | {Reason.COMPARISON_FAILED}
#: Delay before a failed agent is retried, by failure reason. Other reasons use `_DEFAULT_RETRY_DELAY`.
_RETRY_DELAYS: dict[str, timedelta] = {
    **dict.fromkeys(_DATA_REASONS, timedelta(minutes=1)),
    Reason.ENDPOINT_UNREACHABLE: timedelta(seconds=30),
    Reason.CLUSTER_ID_MISMATCH: timedelta(minutes=1),
    Reason.FILES_UNREADABLE: timedelta(minutes=1),
    Reason.MANIFEST_CHANGED: timedelta(minutes=1),  # The kubelet has updated the mirror pod by then.
}
_DEFAULT_RETRY_DELAY = timedelta(minutes=10)
#: How long the kubelet can take to update the mirror pod after it starts a static pod.
_MIRROR_POD_LAG = timedelta(minutes=1)
#: Time for an agent to start and read both etcd clusters, in addition to its waits for API servers.
_AGENT_BASE_TIMEOUT = timedelta(minutes=10)
#: Poll interval while a node or its API server is not ready.
_NOT_READY_POLL_SECONDS = 5.0


#: A `BindingPlan` has no steps here. It says what the binding waits for.
NodeStep = AgentStep | BindingPlan | Problem


def plan_node_step(observed: Observation, desired: EtcdClientConfig) -> NodeStep | None:
    """Return the next step to configure the nodes, or None when done. Raises `UnreadableArgumentsError`."""
    files = certificate_files(observed, desired)
    tasks = {node.name: build_task(observed, node, desired) for node in observed.nodes}
    for node in observed.nodes:
        # Replacing the agent of a renewal at once would only start the renewal again while the problem lasts.
        renewal = _build_renewal_task(observed, node, desired)
        if renewal is None or node.agent is None or task_digest(node.agent) != renewal.digest(files):
            continue
        if not has_finished(node.agent) or not agent_result(node.agent).succeeded:
            tasks[node.name] = renewal
    return _next_step(observed, tasks, files)


def plan_renewal_step(observed: Observation, desired: EtcdClientConfig) -> AgentStep | None:
    """Return the next step to update only the certificate files on the nodes, or None if there is none now."""
    assert observed.control_plane is not None
    files = certificate_files(observed, desired)
    if not observed.agent_image or helper_problems(observed.binding.spec.helpers or HelperSpec(), "spec.helpers"):
        return None
    unfinished = (node.agent for node in observed.nodes if node.agent and not has_finished(node.agent))
    if any(agent.age(observed.control_plane_time) <= _agent_timeout(observed) for agent in unfinished):
        return None  # One node at a time, but a stuck agent must not keep the others from being renewed.
    for node in observed.nodes:
        task, agent = _build_renewal_task(observed, node, desired), node.agent
        if task is None or (agent and (agent.is_terminating or not has_finished(agent))):
            continue
        if agent is None:
            return StartAgent(node=node.name, task=task, files=files)
        if agent_name(node.name) in observed.control_plane.secrets:
            return DeleteAgentSecret(name=agent_name(node.name))
        if _is_renewal_due(observed, agent, task, files):
            return DeleteAgent(node=node.name, pod=agent)
    return None


def _is_renewal_due(observed: Observation, agent: Pod, task: Task, files: Mapping[str, bytes]) -> bool:
    """Return whether the node's last agent, which has finished, may have left other files."""
    result = agent_result(agent)
    if not result.succeeded:
        return _is_retry_due(observed, agent, result)
    retiring = task.model_copy(update={"retire_stacked_etcd": True})
    is_current = task_digest(agent) in (task.digest(files), retiring.digest(files))
    return not is_current and not _has_just_finished(observed, agent)


def _is_retry_due(observed: Observation, agent: Pod, result: Result) -> bool:
    return time_since_finish(observed, agent) >= _RETRY_DELAYS.get(result.reason, _DEFAULT_RETRY_DELAY)


def _build_renewal_task(observed: Observation, node: ControlPlaneNode, desired: EtcdClientConfig) -> Task | None:
    """Build the task that writes the certificate files and leaves the manifest as it is.

    Return None unless the node has a healthy API server that uses those files for the EtcdCluster and the prefix.
    """
    if not desired.ca_digest or not _api_server_health(observed)[node.name]:
        return None
    try:
        flags = node.flags
    except UnreadableArgumentsError:
        return None
    has_prefix = normalize_prefix(flags.get("etcd-prefix", DEFAULT_PREFIX)) == observed.binding.spec.prefix
    uses_files = node.has_flags({name: desired.flags[name] for name in TLS_FILES_BY_FLAG})
    if not (uses_cluster(observed, node) and has_prefix and uses_files):
        return None
    return Task(
        flags={name: flags.get(name) for name in desired.flags},
        annotations={name: node.annotations.get(name) for name in (BOUND_BY, CA_DIGEST_ANNOTATION)},
        observed_flags=flags,
        ready_timeout_seconds=readiness_timeout(observed).total_seconds(),
    )


def certificate_files(observed: Observation, desired: EtcdClientConfig) -> dict[str, bytes]:
    """Return the files that an agent writes, by name. There are none without TLS."""
    return {name: observed.client_secret_data[name] for name in TLS_FILES_BY_FLAG.values()} if desired.ca_digest else {}


def is_reservation_published(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Return whether the status names the kubeadm cluster and the arguments, as it must before a node changes."""
    plane = observed.control_plane
    return plane is not None and observed.binding.status.target_uid == plane.uid and is_published(observed, desired)


def is_retirement_due(observed: Observation) -> bool:
    """Return whether `spec.stackedEtcd` is Retire and all API servers use the EtcdCluster.

    The stacked etcd members must keep running on all nodes until the last API server has stopped using them.
    """
    return observed.binding.spec.stacked_etcd == "Retire" and all(
        uses_cluster(observed, node) for node in observed.nodes
    )


def plan_revert_step(observed: Observation) -> NodeStep | None:
    """Return the next step to restore the nodes' original arguments, or None when done and no agent remains.

    Raises:
        UnreadableArgumentsError: An API server's arguments cannot be parsed.
        ValueError: The recorded flags are unreadable, or the nodes originally used different etcd servers.
    """
    originals = _original_flags_by_node(observed)
    if len({flags.get("etcd-servers") for flags in originals.values()}) > 1:
        raise ValueError(
            "The nodes originally used different etcd servers, so reverting would split the control plane."
        )
    tasks = {
        node.name: Task(
            flags=originals[node.name],
            annotations=dict.fromkeys((ORIGINAL, BOUND_BY, CA_DIGEST_ANNOTATION)),
            observed_flags=node.flags,
            verify_target=False,
            require_same_etcd=len(_api_server_health(observed)) > 1,
            ready_timeout_seconds=readiness_timeout(observed).total_seconds(),
        )
        for node in observed.nodes
        if node.name in originals and not _is_reverted(observed, node, originals[node.name])
    }
    if step := _next_step(observed, tasks, {}):
        return step
    agents = ((node, node.agent) for node in observed.nodes if node.agent is not None)
    own_agents = [
        (node, pod) for node, pod in agents if pod.annotations.get(AGENT_BINDING_ANNOTATION) == observed.identity
    ]
    for node, pod in own_agents:
        if node.name not in originals and BOUND_BY in pod.annotations and _has_just_finished(observed, pod):
            return _wait(f"Waiting for node {node.name} to report its new API server pod.")
    return next((DeleteAgent(node=node.name, pod=pod) for node, pod in own_agents), None)


def has_dropped_overrides(observed: Observation) -> bool:
    """Return whether the binding has a cluster for Events that no node uses. Raises `UnreadableArgumentsError`."""
    return bool(observed.binding.status.overrides) and not any(OVERRIDES_FLAG in node.flags for node in observed.nodes)


def _has_just_finished(observed: Observation, pod: Pod) -> bool:
    """Return whether the agent finished so recently that the mirror pod may not show its change yet."""
    return has_finished(pod) and time_since_finish(observed, pod) < _MIRROR_POD_LAG


def _original_flags_by_node(observed: Observation) -> dict[str, dict[str, str | None]]:
    """Return the original flags of each node that uses this etcd because of the binding, by node name."""
    names = sorted(ETCD_FLAGS.intersection(published_flags(observed.binding.status.arguments)))
    annotated_nodes = [node for node in observed.nodes if node.annotations.get(BOUND_BY) == observed.identity]
    affected_nodes = [node for node in observed.nodes if node in annotated_nodes or uses_cluster(observed, node)]
    overrides = {node.flags.get(OVERRIDES_FLAG) for node in affected_nodes}
    is_split = bool(observed.binding.status.overrides) and len(overrides) > 1
    if not annotated_nodes and not is_split and original_flags(observed.kubeadm_config, observed.identity) is None:
        return {}
    originals = {
        node.name: parse_original_flags(_original_flags_json(observed, node, names)) for node in affected_nodes
    }
    if len(overrides | {flags.get(OVERRIDES_FLAG) for flags in originals.values()}) <= 1:
        return originals
    # The original etcd for Events may be deleted by now, and an API server would then not start.
    return {name: flags | {OVERRIDES_FLAG: None} for name, flags in originals.items()}


def _is_reverted(observed: Observation, node: ControlPlaneNode, original: Mapping[str, str | None]) -> bool:
    """Return whether the node has its original flags and no longer has this binding's annotation."""
    return node.has_flags(original) and node.annotations.get(BOUND_BY) != observed.identity


def build_task(observed: Observation, node: ControlPlaneNode, desired: EtcdClientConfig) -> Task:
    """Build the task that gives a node the desired settings. Raises `UnreadableArgumentsError`."""
    assert observed.cluster is not None
    flags, original = track_flags(desired.flags, node.flags, _original_flags_json(observed, node, list(desired.flags)))
    return Task(
        flags=flags,
        annotations={
            ORIGINAL: original,
            BOUND_BY: observed.identity,
            CA_DIGEST_ANNOTATION: desired.ca_digest or None,
        },
        observed_flags=node.flags,
        known_endpoints=tuple(sorted(external_servers(observed.cluster))),
        cluster_id=observed.etcd_cluster_id,
        events_cluster_id=observed.events.etcd_cluster_id if observed.events else "",
        allow_different_data=observed.binding.spec.allow_different_data,
        ready_timeout_seconds=readiness_timeout(observed).total_seconds(),
        retire_stacked_etcd=is_retirement_due(observed),
    )


def _original_flags_json(observed: Observation, node: ControlPlaneNode, names: Sequence[str]) -> str:
    """Return the flags that the node had before it was bound, as JSON.

    When kubeadm upgrades or joins a node, it writes a manifest with the new etcd but without our annotation. Such a
    node uses the original flags recorded on another node or on the kubeadm ConfigMap. So does a node that has just
    joined and has no mirror pod yet.
    """
    recorded = {
        other.name: other.annotations[ORIGINAL]
        for other in observed.nodes
        if other.annotations.get(BOUND_BY) == observed.identity and ORIGINAL in other.annotations
    }
    if node.name in recorded:
        return recorded[node.name]
    flags = node.flags
    if node.api_server is None or uses_cluster(observed, node):
        if recorded:
            return next(iter(recorded.values()))
        flags = original_flags(observed.kubeadm_config, observed.identity) or flags
    return json.dumps({name: flags.get(name) for name in names}, sort_keys=True)


def uses_cluster(observed: Observation, node: ControlPlaneNode) -> bool:
    """Return whether the node's API server uses only endpoints of this EtcdCluster."""
    servers = split_servers(node.flags.get("etcd-servers", ""))
    cluster_servers = {*published_servers(observed), *(external_servers(observed.cluster) if observed.cluster else ())}
    return bool(servers) and set(servers) <= cluster_servers


def readiness_timeout(observed: Observation) -> timedelta:
    target = observed.binding.spec.target.kubeadm
    assert target is not None
    return target.ready_timeout.as_timedelta()


def _agent_timeout(observed: Observation) -> timedelta:
    return _AGENT_BASE_TIMEOUT + 3 * readiness_timeout(observed)


def _next_step(observed: Observation, tasks: Mapping[str, Task], files: Mapping[str, bytes]) -> NodeStep | None:
    """Return the step for the next node. Arguments change on a node only while all other API servers are healthy.

    A kubelet may reach the cluster only through its local API server (kubeadm's ControlPlaneKubeletLocalMode), so a
    node that appears down may have been broken by our change. We wait for such a node, and for an unresponsive agent,
    so that one bad change cannot take down every node in turn.

    Certificate renewals continue even if a node fails. They restart nothing, and without them the remaining API servers
    would fail when their certificates expire.
    """
    unhealthy = [name for name, healthy in _api_server_health(observed).items() if not healthy]
    failed_renewals: list[Problem] = []
    outdated: list[ControlPlaneNode] = []
    renewable: list[ControlPlaneNode] = []
    for node in observed.nodes:
        task = tasks.get(node.name)
        digest = task.digest(files) if task else ""
        has_arguments = task is not None and _has_arguments(observed, node, task)
        may_start = has_arguments or set(unhealthy) <= {node.name}
        step = _handle_agent(observed, node, node.agent, digest, may_start=may_start) if node.agent else None
        is_current = has_arguments and node.agent is not None and task_digest(node.agent) == digest
        if isinstance(step, Problem) and has_arguments:
            failed_renewals.append(step)
        elif step:
            return step
        elif task and not is_current:
            outdated.append(node)
            if has_arguments and node.name not in unhealthy:
                renewable.append(node)

    blocker: Problem | BindingPlan | None
    if failed_renewals:
        blocker = failed_renewals[0]
    elif outdated:
        node = next((node for node in outdated if node.name in unhealthy), outdated[0])
        blocker = _wait_before_restart(observed, node, unhealthy)
        if blocker is None:
            return _run_agent(observed, node, tasks[node.name], files)
    else:
        return None
    return _run_agent(observed, renewable[0], tasks[renewable[0].name], files) if renewable else blocker


def _wait(message: str, *, seconds: float = 1.0) -> BindingPlan:
    return BindingPlan(waiting=message, requeue_after=seconds)


def _wait_before_restart(
    observed: Observation, node: ControlPlaneNode, unhealthy: Sequence[str]
) -> BindingPlan | Problem | None:
    """Wait until the node and all other API servers are ready. After `readyTimeout`, that is a problem."""
    others = [name for name in unhealthy if name != node.name]
    if node.ready and not others:
        return None
    subject = f"the API server on node {others[0]}" if others else f"node {node.name}"
    message = f"Waiting for {subject} to become ready. If it does not, repair the node or remove it from the cluster."
    pods = {other.name: other.api_server for other in observed.nodes}
    pods |= {pod.node: pod for pod in observed.unselected_api_servers}
    pod, now = pods[others[0] if others else node.name], observed.control_plane_time
    unready_since = pod.condition("Ready").changed_at if pod and not pod.is_ready else None
    if unready_since and now - unready_since > readiness_timeout(observed):
        return Problem(reason=Reason.API_SERVER_NOT_READY, message=message)
    return _wait(message, seconds=_NOT_READY_POLL_SECONDS)


def _run_agent(observed: Observation, node: ControlPlaneNode, task: Task, files: Mapping[str, bytes]) -> NodeStep:
    """Start an agent, or delete the previous agent first.

    If the previous agent has just run the same task, wait until the mirror pod shows its change.
    """
    if problems := helper_problems(observed.binding.spec.helpers or HelperSpec(), "spec.helpers"):
        return Problem(reason=Reason.INVALID_SPEC, message=sentences(*problems))
    if node.agent is None:
        return StartAgent(node=node.name, task=task, files=files)
    ran_same_task = task_digest(node.agent) == task.digest(files)
    if ran_same_task and _has_just_finished(observed, node.agent):
        return _wait(f"Waiting for node {node.name} to report its new API server pod.")
    return DeleteAgent(node=node.name, pod=node.agent, drifted=ran_same_task and not node.has_flags(task.flags))


def _api_server_health(observed: Observation) -> dict[str, bool]:
    """Return the health of every API server by node name, including nodes that the binding does not select."""
    health = {
        node.name: node.ready and node.api_server is not None and node.api_server.is_ready for node in observed.nodes
    }
    return health | {pod.node: pod.is_ready for pod in observed.unselected_api_servers}


def _handle_agent(
    observed: Observation, node: ControlPlaneNode, pod: Pod, digest: str, *, may_start: bool
) -> NodeStep | None:
    """Return the step for an existing agent pod, or None if it succeeded and its Secret is deleted.

    If `may_start` is False, a pending agent is deleted.
    """
    name = agent_name(node.name)
    if not has_finished(pod):
        return _handle_unfinished_agent(observed, node, pod, digest, may_start=may_start)
    if name in (observed.control_plane.secrets if observed.control_plane else ()):
        return DeleteAgentSecret(name=name)
    result = agent_result(pod)
    if result.succeeded:
        return None
    is_allowed = result.reason in _DATA_REASONS and observed.binding.spec.allow_different_data
    if is_allowed or _is_retry_due(observed, pod, result) or task_digest(pod) != digest:
        return DeleteAgent(node=node.name, pod=pod)
    hint = MIGRATION_HINT if result.reason in _DATA_REASONS else ""
    message = f"Cannot update node {node.name}. {result.message} {hint}".rstrip()
    return Problem(reason=result.reason, message=message, transient=result.reason == Reason.ENDPOINT_UNREACHABLE)


def _handle_unfinished_agent(
    observed: Observation, node: ControlPlaneNode, pod: Pod, digest: str, *, may_start: bool
) -> NodeStep:
    """Wait for a pending or running agent. Replace an outdated agent only if its container is not running."""
    name = agent_name(node.name)
    is_started = has_started(pod) or pod.phase != "Pending"
    image = pod.annotations.get(AGENT_IMAGE_ANNOTATION, observed.agent_image)
    outdated = task_digest(pod) != digest or observed.agent_image not in ("", image)
    outdated |= has_outdated_settings(pod, observed.binding.spec.helpers or HelperSpec())
    is_waiting = any(container.is_stuck for container in pod.containers) and pod.container(CONTAINER).running is None
    should_replace = outdated and (not is_started or is_waiting)
    if not pod.is_terminating and (should_replace or not (is_started or may_start)):
        return DeleteAgent(node=node.name, pod=pod)
    timeout = _agent_timeout(observed)
    if pod.age(observed.control_plane_time) > timeout:
        return Problem(
            reason=Reason.AGENT_STUCK,
            message=f"Pod kube-system/{name} on node {node.name} did not finish within"
            f" {timeout.total_seconds() / 60:.0f} minutes{waiting_reason(pod)}. Check its events in the target"
            " cluster.",
        )
    activity = "running" if is_started else "pending"
    return _wait(f"Pod kube-system/{name} is {activity} on node {node.name}{waiting_reason(pod)}.")


def _has_arguments(observed: Observation, node: ControlPlaneNode, task: Task) -> bool:
    """Return whether the node already matches the task, except possibly for the certificate files."""
    same_ca = node.annotations.get(CA_DIGEST_ANNOTATION, "") == (task.annotations.get(CA_DIGEST_ANNOTATION) or "")
    return node.has_flags(task.flags) and same_ca and node.annotations.get(BOUND_BY) == observed.identity


def time_since_finish(observed: Observation, agent: Pod) -> timedelta:
    now = observed.control_plane_time
    terminated = agent.container(CONTAINER).terminated
    return now - agent.plausible_time(terminated.finished_at if terminated else None, now)


def agent_result(pod: Pod) -> Result:
    """Return the result of a finished agent. A missing or unreadable result counts as a failure."""
    status = helper_status(pod, CONTAINER)
    if isinstance(status, Succeeded):
        with suppress(ValueError):
            return Result.model_validate(status.result)
    cause = status.message if isinstance(status, Failed) else "Its result is unreadable."
    message = f"Pod kube-system/{pod.name} did not complete its task. {cause}"
    return Result(result="Refused", reason=Reason.AGENT_FAILED, message=message)


def task_digest(pod: Pod) -> str:
    return task_of(pod, Purpose.NODE_AGENT)
