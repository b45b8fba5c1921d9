"""Chooses the next steps that point the API servers to the EtcdCluster. The preconditions in `rules` have passed."""

from dataclasses import replace
from enum import Enum, auto

from etcd_operator.controllers.binding.plan import field_managers, kubeadm, overrides, rules, served_data, stray_writes
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch
from etcd_operator.controllers.binding.plan.messages import target_name
from etcd_operator.controllers.binding.plan.secret_copy import sync_secret_copy
from etcd_operator.controllers.binding.plan.steps import (
    AgentStep,
    BindingPlan,
    DeleteAgent,
    DeleteAgentSecret,
    StartAgent,
    patch_kubeadm_config,
    patch_object,
)
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.storage_location import readable_container, stores_events_as_requested
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import BINDING_FINALIZER, Manifest
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Step, update_metadata


class Missing(Enum):
    """A part of the observation that a decision needs, and that is too expensive to read in every reconcile."""

    PROBE_ERRORS = auto()
    COMPARISON = auto()


def plan_configuration(observed: Observation, desired: EtcdClientConfig) -> BindingPlan | Missing:
    """Return the next steps, or what the caller must read before it calls this function again."""
    needs_finalizer = observed.binding.spec.deletion_policy == "Revert"
    if steps := update_metadata(observed.binding, finalizers={BINDING_FINALIZER: needs_finalizer}):
        return _proceed(*steps)
    if observed.control_plane is not None:
        return _plan_nodes(observed, desired)
    if copy := sync_secret_copy(observed, desired):
        return BindingPlan(problem=copy) if isinstance(copy, Problem) else _proceed(copy)
    return _plan_manual(observed, desired) if observed.workload is None else _plan_workload(observed, desired)


def plan_restart(observed: Observation) -> BindingPlan | None:
    """Restart the pods that cache other data, whether or not the preconditions pass. Return None if none is due."""
    steps = patch_object(observed.workload, served_data.restart_patch(observed))
    if not steps:
        return None
    if overrides.check_supported(observed, None):
        return _cannot_restart(observed, Reason.OVERRIDES_SET, "it has overrides other than Events")
    if observed.drift.contenders.get(""):
        cause = "another client keeps undoing changes of its pod template"
        return _cannot_restart(observed, Reason.REPEATED_DRIFT, cause)
    return BindingPlan(steps=steps, requeue_after=0.0, correction=("", "another client"))


def _cannot_restart(observed: Observation, reason: Reason, cause: str) -> BindingPlan:
    message = (
        f"Cannot restart {target_name(observed.binding)}, because {cause}. Its pods still serve the objects from before"
        " you accepted other data. Delete those pods."
    )
    return BindingPlan(problem=Problem(reason=reason, message=message))


def _proceed(*steps: Step) -> BindingPlan:
    return BindingPlan(steps=steps, requeue_after=0.0)


def _record_switch(observed: Observation) -> tuple[Step, ...]:
    return served_data.update_records(observed, is_switching=True)


def _settle_events(observed: Observation, desired: EtcdClientConfig) -> tuple[Step, ...]:
    """End a change of `spec.overrides` once all pods have followed it. The target must have the desired arguments."""
    steps = served_data.settle_events(observed)
    if not steps or not client_config.is_published(observed, desired):
        return ()
    if observed.binding.spec.target.manual is not None and rules.find_split_prefix(observed):
        return ()  # The manual bindings on a shared prefix have one record.
    containers = (readable_container(observed, pod) for pod in observed.pods)
    return steps if all(stores_events_as_requested(observed, container) for container in containers) else ()


def _plan_manual(observed: Observation, desired: EtcdClientConfig) -> BindingPlan | Missing:
    """Check the endpoints before the status publishes them."""
    if not client_config.is_published(observed, desired):
        if observed.probe_errors is None:
            return Missing.PROBE_ERRORS
        if problem := rules.find_etcd_problem(observed, observed.probe_errors, None):
            return BindingPlan(problem=problem)
    steps = _record_switch(observed) or _settle_events(observed, desired)
    return _proceed(*steps) if steps else BindingPlan(is_configured=True)


def _plan_workload(observed: Observation, desired: EtcdClientConfig) -> BindingPlan | Missing:
    patch = client_config.workload_patch(observed, desired)
    if patch is None:
        steps = _record_switch(observed) or _settle_events(observed, desired)
        return _proceed(*steps) if steps else BindingPlan(is_configured=True)
    was_applied = client_config.was_applied(observed, desired) or observed.drift.applied_digest == desired.digest
    # A patch of only the annotations takes over from an earlier binding, unless this process has already sent it.
    is_drift = was_applied and ("spec" in patch or observed.drift.applied_digest == desired.digest)
    if is_drift and (contender := observed.drift.contenders.get("")):
        return BindingPlan(problem=rules.contention_problem(observed, contender))
    if obstacle := _check_switch(observed):
        return BindingPlan(problem=obstacle) if isinstance(obstacle, Problem) else obstacle
    # Reserve the prefix in the status first. The next reconcile checks for other reservations before it patches.
    if not client_config.is_published(observed, desired):
        return _proceed(*_record_switch(observed))
    drifted_by = field_managers.manager_of_arguments(observed) if is_drift else ""
    return BindingPlan(
        steps=(*_record_switch(observed), *patch_object(observed.workload, patch)),
        requeue_after=0.0,
        events=_workload_events(observed, desired, patch, drifted_by),
        applied_digest=desired.digest,
        correction=("", drifted_by) if drifted_by else None,
    )


def _check_switch(observed: Observation) -> Problem | Missing | None:
    """Require the user's consent, reachable endpoints, and an etcd that has the workload's data."""
    may_switch_back = observed.drift.was_bound or stray_writes.may_switch_back(observed)
    if not may_switch_back and (missing_consent := stray_writes.check_consent(observed)):
        return missing_consent
    if observed.probe_errors is None:
        return Missing.PROBE_ERRORS
    if problem := rules.find_etcd_problem(observed, observed.probe_errors, observed.comparison):
        return problem
    if may_switch_back or observed.binding.spec.allow_different_data or not rules.needs_comparison(observed):
        return None
    return Missing.COMPARISON if observed.comparison is None else None


def _workload_events(
    observed: Observation, desired: EtcdClientConfig, patch: Manifest, drifted_by: str
) -> tuple[Event, ...]:
    target = target_name(observed.binding)
    if drifted_by:
        message = f"Corrected the etcd arguments of {target}, which {drifted_by} had changed."
        event = Event(type="Warning", reason="DriftCorrected", message=message)
    else:
        message = f"Set {_describe_servers(desired)} on {target}."
        event = Event(type="Normal", reason="Configured", message=message)
    if warning := field_managers.describe_takeover(observed, patch):
        return event, Event(type="Warning", reason="ArgumentsShared", message=warning)
    return (event,)


def _describe_servers(desired: EtcdClientConfig) -> str:
    return " and ".join(argument for argument in desired.arguments if argument.startswith("--etcd-servers"))


def _plan_nodes(observed: Observation, desired: EtcdClientConfig) -> BindingPlan:
    """Configure one node at a time, and kubeadm-config last. As for workloads, the status reserves the prefix first."""
    if missing_consent := stray_writes.check_consent(observed):
        return BindingPlan(problem=missing_consent)
    # The first record waits for the first node, because its agent can still refuse the data.
    if observed.served_data is not None and observed.events and (steps := _record_switch(observed)):
        return _proceed(*steps)
    step = kubeadm.plan_node_step(observed, desired)
    if isinstance(step, Problem):
        return BindingPlan(problem=step)
    if isinstance(step, BindingPlan):
        return step
    if step is None:
        patch = kubeadm_config_patch(observed.kubeadm_config, desired, observed.identity)
        steps = patch_kubeadm_config(observed, patch) or _settle_events(observed, desired)
        return _proceed(*steps) if steps else BindingPlan(is_configured=True)
    if not isinstance(step, DeleteAgentSecret) and (contender := observed.drift.contenders.get(step.node)):
        return BindingPlan(problem=rules.contention_problem(observed, contender))
    return _run_node_step(step, desired) if kubeadm.is_reservation_published(observed, desired) else _proceed()


def _run_node_step(step: AgentStep, desired: EtcdClientConfig) -> BindingPlan:
    plan = _proceed(step)
    match step:
        case StartAgent():
            message = f"Setting {_describe_servers(desired)} on node {step.node}."
            return replace(plan, events=(Event(type="Normal", reason="ConfiguringNode", message=message),))
        case DeleteAgent(drifted=True):
            actor = f"a process on node {step.node}"
            message = (
                f"Correcting the etcd arguments in the static pod manifest, which {actor} had changed."
                " This is expected once after kubeadm has rewritten the manifest."
            )
            event = Event(type="Warning", reason="DriftCorrected", message=message)
            return replace(plan, events=(event,), correction=(step.node, actor))
    return plan
