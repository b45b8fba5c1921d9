"""Plans a binding that an EtcdMigration controls, and its condition ReadyForCutover.

The migration copies a kubeadm cluster's etcd (the source) into the EtcdCluster. Both are fenced until the migration
opens the EtcdCluster.

In stage Check, the binding only inspects the control plane. In stage Standby, it starts an agent pod on every node.
Each agent decides by itself when to switch its API server to the EtcdCluster (`agent.apiserver.standby`), so the
operator only starts and observes the agents.

An agent of the current cutover is never replaced before an API server has switched. The source may already be fenced
although the EtcdCluster's status does not show that yet, and Kubernetes could then not start the replacement.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta

from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, UNREADABLE_MIGRATION, BindingMigration, MigrationNodeState
from etcd_operator.api.pods import HelperSpec
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.control_plane import api_server_containers, check_target_uid
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch, overriding_flags
from etcd_operator.controllers.binding.plan.messages import cluster_name, waiting_reason
from etcd_operator.controllers.binding.plan.steps import (
    AgentStep,
    BindingPlan,
    DeleteAgent,
    DeleteAgentSecret,
    StartAgent,
    patch_kubeadm_config,
)
from etcd_operator.controllers.binding.resources import AGENT_FENCE_ANNOTATION, agent_name
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import ControlPlaneNode, Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, Cutover, Task
from etcd_operator.core.helper.settings import helper_problems
from etcd_operator.core.helper.status import has_finished
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import BINDING_FINALIZER
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Step

#: Delay before a failed agent is replaced once the EtcdCluster accepts writes. The node's API server serves stale data
#: meanwhile.
_RETRY_DELAY = timedelta(seconds=30)
#: Problems that are expected briefly, while an API server stops or has not loaded its RBAC rules yet.
_INTERRUPTIONS = (Reason.API_SERVER_UNREACHABLE, Reason.KUBECONFIG_FORBIDDEN)
#: The spec fields that would change the cutover or undo it, with the only values that a migration accepts.
_REQUIRED_SETTINGS = {
    "allow_different_data": False,
    "allow_host_cluster": False,
    "deletion_policy": "Retain",
    "overrides": (),
    "allow_shared_prefix": False,
    "stacked_etcd": "Retain",
}
_ACTIVE_RESTORE_PHASES = ("Staging", "Stopping", "Starting")


@dataclass(frozen=True, kw_only=True, slots=True)
class MigrationPlan(BindingPlan):
    """What to do for the migration's instructions, and what to report.

    Attributes:
        problem: Makes ReadyForCutover False.
        waiting_for: Makes ReadyForCutover Unknown if there is no problem.
        is_unresponsive: An agent, the API server or the source etcd should have responded, and did not.
        nodes: The state of each node by name.
    """

    waiting_for: Problem | None = None
    is_unresponsive: bool = False
    nodes: Mapping[str, MigrationNodeState] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _NodePlan:
    state: MigrationNodeState
    step: AgentStep | None = None
    problem: Problem | None = None
    waiting_for: Problem | None = None
    is_unresponsive: bool = False


def plan_migration(observed: Observation, desired: EtcdClientConfig | None, *, is_overdue: bool) -> MigrationPlan:
    """Plan one reconcile. `is_overdue` means that a response has been missing for too long, which is a problem."""
    migration = observed.binding.migration
    assert migration is not None
    refusal = _check_settings(observed)
    if refusal and observed.is_standby and has_opened(observed):
        # The migration cannot cancel anymore. An API server that does not switch would stay on the fenced source.
        plan = plan_migration(_without_refused_settings(observed), desired, is_overdue=is_overdue)
        message = sentences(plan.waiting_for.message if plan.waiting_for else None, refusal.message)
        return replace(plan, waiting_for=replace(refusal, message=message))
    problem = refusal or rules.find_problem(observed, desired) or _find_problem(observed, migration)
    if migration.stage == "Check":
        plan = _report_problem(problem) if problem else MigrationPlan()
        nodes: dict[str, MigrationNodeState] = {node.name: "Pending" for node in observed.nodes}
        steps = None if check_target_uid(observed, desired) else plan_withdrawal(observed)
        return replace(plan, steps=steps or (), nodes=nodes)
    if problem is None:
        assert desired is not None
        return _plan_standby(observed, desired, migration, is_overdue=is_overdue)
    if problem.reason in _INTERRUPTIONS:
        problem = replace(problem, transient=True)
        plan = MigrationPlan(problem=problem if is_overdue else None, waiting_for=problem, is_unresponsive=True)
    else:
        plan = _report_problem(problem)
    return replace(plan, nodes=_previous_states(observed))


def plan_withdrawal(observed: Observation) -> tuple[AgentStep, ...] | None:
    """Return the steps that delete the binding's waiting agents, or None if the deletion must wait.

    The agents are kept after the EtcdCluster has opened, because a node that is down needs its agent to switch later.
    """
    if BINDING_FINALIZER not in observed.binding.metadata.finalizers:  # It is set before the first agent starts.
        return ()
    if observed.control_plane is None:
        return None
    agents = {
        node.name: node.agent
        for node in observed.nodes
        if node.agent is not None and _is_own(observed, node.agent) and AGENT_FENCE_ANNOTATION in node.agent.annotations
    }
    # The operator can crash between creating a Secret and its pod.
    nodes = [node.name for node in observed.nodes if node.name in agents or node.agent is None]
    steps: list[AgentStep] = [
        DeleteAgentSecret(name=name) for name in map(agent_name, nodes) if name in observed.control_plane.secrets
    ]
    steps += [DeleteAgent(node=name, pod=pod) for name, pod in agents.items() if not pod.is_terminating]
    if not steps or has_opened(observed):
        return ()
    return None if is_fenced(observed) else tuple(steps)


def is_fenced(observed: Observation) -> bool:
    """Return whether the EtcdCluster is fenced or restoring, which means that the source may be fenced too.

    A migration never fences the source before it has fenced the EtcdCluster.
    """
    if observed.cluster is None:
        return False
    status = observed.cluster.status
    is_restoring = status.restore is not None and status.restore.phase in _ACTIVE_RESTORE_PHASES
    return is_restoring or bool(status.fences)


def has_opened(observed: Observation) -> bool:
    """Return whether the EtcdCluster may have the source's data and accept writes."""
    if _has_any_switched(observed):
        return True
    restore = observed.cluster.status.restore if observed.cluster else None
    created_at = observed.binding.metadata.creation_timestamp
    if restore is None or restore.phase != "Completed" or restore.rollback:
        return False
    return restore.since >= (created_at or restore.since) and not is_fenced(observed)


def _has_switched(observed: Observation, node: ControlPlaneNode) -> bool:
    try:
        return kubeadm.uses_cluster(observed, node)
    except UnreadableArgumentsError:
        return False


def _has_any_switched(observed: Observation) -> bool:
    return any(_has_switched(observed, node) for node in observed.nodes)


def _report_problem(problem: Problem) -> MigrationPlan:
    return (
        MigrationPlan(waiting_for=problem)
        if problem.reason == Reason.CLUSTER_NOT_READY
        else MigrationPlan(problem=problem)
    )


def _previous_states(observed: Observation) -> dict[str, MigrationNodeState]:
    status = observed.binding.status.migration
    return {node.name: node.state for node in status.nodes} if status else {}


def _check_settings(observed: Observation) -> Problem | None:
    """Refuse unreadable instructions, and the fields that would change the cutover or undo it."""
    if observed.binding.migration == UNREADABLE_MIGRATION:
        message = f"Cannot read the annotation {MIGRATION_INSTRUCTIONS}. Only an EtcdMigration may set it."
        return Problem(reason=Reason.INVALID_SPEC, message=message)
    if any(getattr(observed.binding.spec, name) != value for name, value in _REQUIRED_SETTINGS.items()):
        return Problem(
            reason=Reason.INVALID_SPEC,
            message="Unset allowDifferentData, allowHostCluster, deletionPolicy, overrides, allowSharedPrefix and"
            " stackedEtcd in the spec until the EtcdMigration has completed.",
        )
    return None


def _without_refused_settings(observed: Observation) -> Observation:
    spec = observed.binding.spec.model_copy(update=_REQUIRED_SETTINGS)
    return replace(observed, binding=observed.binding.model_copy(update={"spec": spec}))


def _find_problem(observed: Observation, migration: BindingMigration) -> Problem | None:
    """Return the first problem that only a migration has. The general rules must have passed."""
    if problems := helper_problems(observed.binding.spec.helpers or HelperSpec(), "spec.kubeadm.helpers"):
        return Problem(reason=Reason.INVALID_SPEC, message=sentences(*problems))
    for location, container in api_server_containers(observed):
        _, prefix = arguments.servers_and_prefix(container)
        if prefix != observed.binding.spec.prefix:
            return Problem(
                reason=Reason.INVALID_SPEC,
                message=f"The API server on {location} stores its objects under {prefix}, not under"
                f" {observed.binding.spec.prefix}. Set spec.kubeadm.prefix of the EtcdMigration to {prefix}.",
            )
    if flags := overriding_flags(observed.kubeadm_config):
        return Problem(
            reason=Reason.OVERRIDES_SET,
            message=f"ConfigMap kube-system/kubeadm-config sets {', '.join(flags)} in apiServer.extraArgs, so kubeadm"
            " upgrade would return to the previous etcd. Remove those entries.",
        )
    if migration.stage == "Standby":
        return None
    for node in observed.nodes:
        if _has_switched(observed, node):
            return Problem(
                reason=Reason.ALREADY_BOUND,
                message=f"The API server on node {node.name} already uses {cluster_name(observed)}. Create an"
                " ApiServerBinding instead of an EtcdMigration.",
            )
    return next(filter(None, map(_check_ready, observed.nodes)), None)


def _check_ready(node: ControlPlaneNode) -> Problem | None:
    if node.ready and node.api_server is not None and node.api_server.is_ready:
        return None
    subject = f"The API server on node {node.name}" if node.ready else f"Node {node.name}"
    return Problem(
        reason=Reason.API_SERVER_NOT_READY,
        message=f"{subject} is not ready. All API servers must switch together. Repair the node, or remove it from the"
        " cluster.",
        transient=True,
    )


def _plan_standby(
    observed: Observation, desired: EtcdClientConfig, migration: BindingMigration, *, is_overdue: bool
) -> MigrationPlan:
    assert observed.control_plane is not None
    assert migration.fence_id is not None
    assert migration.source_cluster_id is not None
    cutover = Cutover(
        fence_id=migration.fence_id,
        source_cluster_id=migration.source_cluster_id,
        cluster_uid=observed.control_plane.uid,
    )
    files = kubeadm.certificate_files(observed, desired)
    has_switched = _has_any_switched(observed)
    plans: dict[str, _NodePlan] = {}
    for node in observed.nodes:
        task = kubeadm.build_task(observed, node, desired).model_copy(update={"cutover": cutover})
        message = f"Started an agent on node {node.name} that waits for the cutover."
        event = Event(type="Normal", reason="ConfiguringNode", message=message)
        start = StartAgent(node=node.name, task=task, files=files, event=event)
        if has_switched:
            plans[node.name] = _plan_node_after_opening(observed, node, start)
        else:
            plans[node.name] = _plan_node_before_opening(observed, node, start, is_overdue=is_overdue)
    problem = next((plan.problem for plan in plans.values() if plan.problem), None)
    steps: tuple[Step, ...] = tuple(plan.step for plan in plans.values() if plan.step)
    if not kubeadm.is_reservation_published(observed, desired):
        steps = tuple(step for step in steps if not isinstance(step, StartAgent))
    if has_switched:
        # Do not wait for the other nodes, which may be down. Until this write, kubeadm join would add a member to the
        # source.
        steps += patch_kubeadm_config(
            observed, kubeadm_config_patch(observed.kubeadm_config, desired, observed.identity)
        )
    return MigrationPlan(
        steps=steps if has_switched or problem is None else (),
        problem=problem,
        waiting_for=next((plan.waiting_for for plan in plans.values() if plan.waiting_for), None),
        is_unresponsive=any(plan.is_unresponsive for plan in plans.values()),
        nodes={name: plan.state for name, plan in plans.items()},
    )


def _is_own(observed: Observation, agent: Pod) -> bool:
    return agent.annotations.get(AGENT_BINDING_ANNOTATION) == observed.identity


def _find_current_agent(observed: Observation, node: ControlPlaneNode, task: Task) -> Pod | None:
    """Return the node's agent if it belongs to this cutover attempt and is not terminating."""
    assert task.cutover is not None
    agent = node.agent
    if agent is None or agent.is_terminating or not _is_own(observed, agent):
        return None
    return agent if agent.annotations.get(AGENT_FENCE_ANNOTATION) == task.cutover.fence_id else None


def _plan_node_before_opening(
    observed: Observation, node: ControlPlaneNode, start: StartAgent, *, is_overdue: bool
) -> _NodePlan:
    """Plan a node while no API server is known to have switched."""
    agent = _find_current_agent(observed, node, start.task)
    if agent is None:
        if is_fenced(observed):
            message = (
                f"Node {node.name} has no agent to switch its API server, and none can be started during the cutover."
                " Finish adding or repairing control plane nodes, then repeat the cutover."
            )
            return _NodePlan("Failed", problem=Problem(reason=Reason.AGENT_OUTDATED, message=message))
        problem = _check_ready(node)
        return _NodePlan("Pending", problem=problem) if problem else _plan_start(node, start)
    if has_finished(agent):
        return _plan_finished(node, agent)
    if kubeadm.task_digest(agent) != start.task.digest(start.files):
        message = (
            f"The addresses or certificates of {cluster_name(observed)} changed after the agent on node {node.name}"
            " had started. Wait until the cluster is ready, then repeat the cutover."
        )
        return _NodePlan("Failed", problem=Problem(reason=Reason.AGENT_OUTDATED, message=message))
    if node.heartbeat is None:
        return _plan_unresponsive(observed, node, agent, is_overdue=is_overdue)
    plan = _plan_running(node)
    if plan.state == "Waiting" and not plan.problem and not node.heartbeat.sees_fence and _is_confirming(observed):
        return _plan_unconfirmed_fence(node, is_overdue=is_overdue)
    return plan


def _is_confirming(observed: Observation) -> bool:
    """Return whether the migration waits for the agents to confirm that they see the source's fence."""
    migration = observed.binding.migration
    return migration is not None and migration.probe != 0 and not has_opened(observed)


def _plan_unconfirmed_fence(node: ControlPlaneNode, *, is_overdue: bool) -> _NodePlan:
    message = (
        f"The agent on node {node.name} cannot confirm that writes to the source etcd are blocked, so its API server"
        " would not switch. A load balancer may have stopped forwarding to the source's members. Let the node reach"
        " the members' advertised client URLs, then repeat the cutover."
    )
    problem = Problem(reason=Reason.FENCE_UNCONFIRMED, message=message)
    return _NodePlan("Waiting", problem=problem if is_overdue else None, waiting_for=problem, is_unresponsive=True)


def _plan_node_after_opening(observed: Observation, node: ControlPlaneNode, start: StartAgent) -> _NodePlan:
    """Plan a node after an API server has switched. Kubernetes accepts writes again, so agents can be replaced."""
    if _has_switched(observed, node):
        return _NodePlan("Switched")
    agent = _find_current_agent(observed, node, start.task)
    if agent is None:
        return _plan_start(node, start)
    delete = DeleteAgent(node=node.name, pod=agent)
    if has_finished(agent):
        plan = _plan_finished(node, agent)
        is_retry_due = kubeadm.time_since_finish(observed, agent) >= _RETRY_DELAY
        return replace(plan, step=delete) if plan.problem and is_retry_due else plan
    # Replace an outdated agent only on a ready Node. A kubelet that uses its node's own API server still reads the
    # fenced source, so it would not see the replacement. Its Node is not ready.
    if node.ready and node.heartbeat is not None and kubeadm.task_digest(agent) != start.task.digest(start.files):
        return replace(_plan_running(node), step=delete)
    if node.heartbeat is not None:
        return _plan_running(node)
    return _NodePlan("Switching" if node.ready else "Failed", waiting_for=_switching(node))


def _switching(node: ControlPlaneNode) -> Problem:
    message = (
        f"Waiting for node {node.name} to switch. If the node is down, start it or remove it from the cluster."
        f" Otherwise, check pod kube-system/{agent_name(node.name)}."
    )
    return Problem(reason=Reason.UPDATING, message=message)


def _plan_start(node: ControlPlaneNode, start: StartAgent) -> _NodePlan:
    """Start the agent after the node's previous agent is gone.

    An unfinished agent that does not belong to a migration is not deleted, because it may have to roll back its change.
    """
    agent = node.agent
    step: AgentStep | None = None
    if agent is None:
        step = start
    elif not agent.is_terminating and (has_finished(agent) or AGENT_FENCE_ANNOTATION in agent.annotations):
        step = DeleteAgent(node=node.name, pod=agent)
    return _NodePlan("Pending", step=step, waiting_for=_starting(node))


def _starting(node: ControlPlaneNode) -> Problem:
    detail = waiting_reason(node.agent) if node.agent else ""
    message = f"Waiting for pod kube-system/{agent_name(node.name)} to start on node {node.name}{detail}."
    return Problem(reason=Reason.AGENTS_STARTING, message=f"{message} If it does not, check its events and the node.")


def _plan_finished(node: ControlPlaneNode, agent: Pod) -> _NodePlan:
    result = kubeadm.agent_result(agent)
    if result.succeeded:  # The kubelet has not updated the mirror pod yet.
        return _NodePlan("Switching")
    message = f"Cannot switch node {node.name}. {result.message}"
    return _NodePlan("Failed", problem=Problem(reason=result.reason, message=message))


def _plan_running(node: ControlPlaneNode) -> _NodePlan:
    assert node.heartbeat is not None
    if not node.heartbeat.problem:
        return _NodePlan(node.heartbeat.state)
    message = f"Cannot switch node {node.name}. {node.heartbeat.problem}"
    return _NodePlan("Waiting", problem=Problem(reason=Reason.FENCE_UNCONFIRMED, message=message))


def _plan_unresponsive(observed: Observation, node: ControlPlaneNode, agent: Pod, *, is_overdue: bool) -> _NodePlan:
    """Plan a node whose agent has no recent heartbeat."""
    previous = _previous_states(observed).get(node.name, "Pending")
    pod = f"Pod kube-system/{agent.name} on node {node.name}"
    if has_opened(observed):  # The API servers restart, and the agents stop reporting when they finish.
        return _NodePlan(previous, waiting_for=_switching(node))
    if previous == "Pending" and node.ready and not is_fenced(observed):
        timeout = kubeadm.readiness_timeout(observed)
        if agent.age(observed.control_plane_time) <= timeout:
            return _NodePlan("Pending", waiting_for=_starting(node))
        message = (
            f"{pod} did not report within {timeout.total_seconds():.0f} seconds{waiting_reason(agent)}. Check its"
            " events in the kubeadm cluster, and that kubectl logs works for it."
        )
        return _NodePlan("Pending", problem=Problem(reason=Reason.AGENT_STUCK, message=message))
    message = f"{pod} does not report, so its API server would not switch. Check the node, then repeat the cutover."
    problem = Problem(reason=Reason.AGENT_STUCK, message=message)
    if is_overdue:
        return _NodePlan("Failed", problem=problem, is_unresponsive=True)
    return _NodePlan(previous, waiting_for=problem, is_unresponsive=True)
