"""Computes the status of an ApiServerBinding from one observation and the outcome of the reconcile.

A condition keeps its transition time while its status is unchanged.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api.binding import (
    ApiServerBindingStatus,
    BindingMigrationStatus,
    BindingPhase,
    InstanceStatus,
    MigrationNodeStatus,
)
from etcd_operator.controllers.binding.plan.kubeadm import is_retirement_due
from etcd_operator.controllers.binding.plan.messages import cluster_name, target_name, waiting_reason
from etcd_operator.controllers.binding.plan.migration import MigrationPlan, has_opened
from etcd_operator.controllers.binding.plan.rules import holds_prefix_claim
from etcd_operator.controllers.binding.plan.served_data import check_same_data
from etcd_operator.controllers.binding.state.client_config import (
    CA_DIGEST_ANNOTATION,
    EtcdClientConfig,
    mounted_secret,
    was_applied,
)
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.reasons import COMPARISON_REASONS, Reason
from etcd_operator.core.kube.conditions import ConditionState, Status, as_json, conditions, without_assignment
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.pki.inspection import certificate_digest
from etcd_operator.core.problem import Problem, sentences


@dataclass(frozen=True, slots=True)
class _Report:
    """The phase, the status of the Bound condition, and the reason and message for both."""

    phase: BindingPhase
    bound: Status
    reason: str
    message: str


def _evaluate(
    observed: Observation,
    desired: EtcdClientConfig | None,
    problem: Problem | None,
    instances: tuple[InstanceStatus, ...],
    *,
    pending: bool,
    note: str,
) -> _Report:
    ready, total = _count_instances(observed, instances)
    if problem is not None:
        # With TargetConflict, the instances are bound by the other binding.
        is_bound = desired and total and ready == total and problem.reason != Reason.TARGET_CONFLICT
        bound: Status = "True" if is_bound and not check_same_data(observed, desired) else "False"
        phase: BindingPhase = "Pending" if problem.transient else "Degraded"
        return _Report(phase, "Unknown" if observed.unreachable else bound, problem.reason, problem.message)
    if observed.binding.spec.target.manual is not None:
        message = "Configure the API server with status.arguments and the files of the Secret in status.secretName."
        return _Report("Manual", "Unknown", Reason.MANUAL, message)
    cluster = cluster_name(observed)
    progress = f"{ready} of {total} instances are ready and use {cluster}."
    if not pending and ready == total and all(instance.bound for instance in instances):
        message = progress if total else f"The API server is scaled to 0. It will use {cluster} when it starts."
        return _Report("Bound", "True", Reason.BOUND, sentences(message, note))
    if pending and desired and observed.workload is not None and _is_checking(observed, desired):
        message = f"Checking {cluster} before changing {target_name(observed.binding)}."
        return _Report("Pending", "False", Reason.CHECKING, message)
    detail = note or _rollout_detail(observed, instances)
    return _Report("RollingOut", "False", Reason.ROLLING_OUT, f"{progress} {detail}".rstrip())


def _is_checking(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Whether the checks before a change are still running: the arguments are neither published nor in use."""
    previous = observed.binding.status
    is_published = previous.arguments == desired.arguments and all(
        condition.reason != Reason.CHECKING for condition in previous.conditions
    )
    return not is_published and not was_applied(observed, desired)


def build_status(
    observed: Observation,
    desired: EtcdClientConfig | None,
    problem: Problem | None,
    *,
    pending: bool = False,
    note: str = "",
) -> ApiServerBindingStatus:
    """Build the status.

    Args:
        pending: Whether this reconcile wrote something or is about to.
        note: A message about the control plane node that the rollout is waiting for, or "".
    """
    previous = observed.binding.status
    pods = _instances(observed, desired)
    report = _evaluate(observed, desired, problem, pods, pending=pending, note=note)
    converged = report.phase == "Bound" and not note
    status = _status(observed, desired, problem, pods, report, _condition_states(report))
    is_retired = previous.stacked_etcd is not None or (converged and is_retirement_due(observed))
    return status.model_copy(
        update={
            "certificate_digest": _certificate(observed) if converged else previous.certificate_digest,
            "stacked_etcd": "Retired" if is_retired else None,
        }
    )


def build_migration_status(
    observed: Observation, desired: EtcdClientConfig | None, plan: MigrationPlan
) -> ApiServerBindingStatus:
    """Build the status of a binding that has `spec.migration`.

    `status.arguments` is set only in stage Standby, in which node agents wait to switch the API servers. Publishing the
    arguments reserves the key prefix, and keeps a CA rotation of the EtcdCluster from finishing.
    """
    pods = _instances(observed, desired)
    ready_for_cutover = _ready_for_cutover(observed, plan)
    reason, message = ready_for_cutover.reason, ready_for_cutover.message
    if plan.problem is not None:
        report = _Report("Pending" if plan.problem.transient else "Degraded", "False", reason, message)
    elif observed.is_standby and has_opened(observed):
        detail = plan.waiting_for.message if plan.waiting_for else ""
        message = sentences(f"The API servers are switching to {cluster_name(observed)}.", detail)
        report = _Report("RollingOut", "False", Reason.ROLLING_OUT, message)
    else:
        report = _Report("Pending", "False", reason, message)
    states = (*_condition_states(report), ready_for_cutover)
    status = _status(observed, desired, plan.problem, pods, report, states)
    published: tuple[str, ...] = ()
    if observed.is_standby:
        published = desired.arguments if desired and not (plan.problem or plan.is_unresponsive) else ()
        published = published or observed.binding.status.arguments
    migration = BindingMigrationStatus(
        switched=set(plan.nodes.values()) == {"Switched"},
        nodes=tuple(MigrationNodeStatus(name=name, state=state) for name, state in plan.nodes.items()),
    )
    return status.model_copy(update={"arguments": published, "migration": migration})


def _ready_for_cutover(observed: Observation, plan: MigrationPlan) -> ConditionState:
    if cause := plan.problem or plan.waiting_for:
        return ConditionState("ReadyForCutover", "False" if plan.problem else "Unknown", cause.reason, cause.message)
    assert observed.binding.spec.migration is not None
    state = "Every node has an agent" if observed.is_standby else "The control plane passed the checks"
    message = f"{state}. The API servers switch at the cutover of EtcdMigration {observed.binding.spec.migration.name}."
    return ConditionState("ReadyForCutover", "True", Reason.WAITING_FOR_CUTOVER, message)


def _instances(observed: Observation, desired: EtcdClientConfig | None) -> tuple[InstanceStatus, ...]:
    by_name = sorted(observed.pods, key=lambda pod: pod.name)
    return tuple(_instance(observed, pod, desired) for pod in by_name if not pod.is_terminating)


def _status(
    observed: Observation,
    desired: EtcdClientConfig | None,
    problem: Problem | None,
    pods: tuple[InstanceStatus, ...],
    report: _Report,
    states: Iterable[ConditionState],
) -> ApiServerBindingStatus:
    """Build the fields that every binding has."""
    previous = observed.binding.status
    ready, total = _count_instances(observed, pods)
    return ApiServerBindingStatus(
        observed_generation=observed.binding.metadata.generation,
        target=target_name(observed.binding),
        phase=report.phase,
        message=report.message,
        ready_instances=None if observed.workload is None and observed.control_plane is None else f"{ready}/{total}",
        secret_name=desired.secret if desired else None,
        ca_bundle_digest=desired.ca_digest if desired and report.bound == "True" else previous.ca_bundle_digest,
        certificate_digest=previous.certificate_digest,
        cluster_uid=_cluster_uid(observed, problem),
        etcd_cluster_id=observed.served_data.cluster_id if observed.served_data else None,
        arguments=_arguments(observed, desired, problem),
        instances=pods,
        conditions=conditions(
            states,
            previous.conditions,
            generation=observed.binding.metadata.generation,
            at=observed.at,
        ),
    )


def _condition_states(report: _Report) -> Iterator[ConditionState]:
    is_ready = report.phase in ("Bound", "Manual")
    yield ConditionState("Ready", "True" if is_ready else "False", report.reason, report.message)
    yield ConditionState("Bound", report.bound, report.reason, report.message)
    if report.phase == "Degraded":
        yield ConditionState("Degraded", "True", report.reason, report.message)
    else:
        yield ConditionState("Degraded", "False", Reason.AS_EXPECTED, "No problem needs attention.")


def has_changed(new: ApiServerBindingStatus, observed: Observation) -> bool:
    """Return whether the status must be written. New etcd revisions in a message do not count as a change."""
    return _without_revisions(as_json(new)) != _without_revisions(observed.raw.get("status") or {})


def _without_revisions(status: Manifest) -> Manifest:
    """Blank the messages that contain revisions. `status.message` only repeats the message of a condition."""
    stable_conditions = [
        {**condition, "message": ""} if condition["reason"] in COMPARISON_REASONS else condition
        for condition in status.get("conditions") or ()
    ]
    return {**without_assignment(status), "message": "", "conditions": stable_conditions}


def _arguments(observed: Observation, desired: EtcdClientConfig | None, problem: Problem | None) -> tuple[str, ...]:
    """Return the arguments to publish. During a problem, keep the old ones while an API server may use them."""
    if desired and problem is None:
        return desired.arguments
    return observed.binding.status.arguments if holds_prefix_claim(observed) else ()


def _certificate(observed: Observation) -> str | None:
    """Return the digest of the certificate on the nodes. None for pods, which mount the current Secret."""
    return certificate_digest(observed.client_secret_data) if observed.control_plane else None


def _cluster_uid(observed: Observation, problem: Problem | None) -> str | None:
    """Return the target cluster's UID, which is recorded with the first arguments and never changes."""
    observed_uid = observed.control_plane.uid if observed.control_plane and problem is None else None
    return observed.binding.status.cluster_uid or observed_uid


def _instance(observed: Observation, pod: Pod, desired: EtcdClientConfig | None) -> InstanceStatus:
    container = observed.container_of(pod)
    try:
        flags = arguments.flags(container) if container else {}
    except UnreadableArgumentsError:
        flags = {}
    ca_digest = pod.annotations.get(CA_DIGEST_ANNOTATION, "")
    is_bound = desired is not None and ca_digest == desired.ca_digest
    is_bound = is_bound and all(flags.get(flag) == value for flag, value in (desired.flags if desired else {}).items())
    is_bound = is_bound and desired is not None and mounted_secret(pod) in (None, desired.secret)
    started = pod.status.get("startTime")
    return InstanceStatus(
        name=pod.name,
        node=pod.node or None,
        ready=pod.is_ready,
        bound=is_bound,
        etcd_servers=flags.get("etcd-servers"),
        since=datetime.fromisoformat(started) if started else None,
    )


def _count_instances(observed: Observation, pods: tuple[InstanceStatus, ...]) -> tuple[int, int]:
    """Return the number of ready and bound instances, and the desired number of instances."""
    replicas = observed.workload.replicas if observed.workload else len(observed.nodes)
    return sum(instance.ready and instance.bound for instance in pods), replicas


def _rollout_detail(observed: Observation, instances: tuple[InstanceStatus, ...]) -> str:
    """Describe the first bound pod that is not ready, or else the outdated pods, if any."""
    for instance in instances:
        if instance.bound and not instance.ready:
            pod = next(pod for pod in observed.pods if pod.name == instance.name)
            return f"Pod {instance.name} is not ready{waiting_reason(pod)}."
    outdated = [instance for instance in instances if not instance.bound]
    # Unless its policy is Parallel, a StatefulSet replaces no pod until all are ready (k8s.io/kubernetes,
    # pkg/controller/statefulset/stateful_set_control.go). An API server without its etcd never becomes ready.
    is_ordered = observed.workload is not None and observed.workload.spec.get("podManagementPolicy") != "Parallel"
    stuck = ", ".join(instance.name for instance in outdated if not instance.ready)
    if stuck and is_ordered and observed.binding.spec.target.stateful_set:
        return f"The StatefulSet replaces no pod until all are ready. Delete these outdated pods: {stuck}."
    return f"These pods are outdated: {', '.join(instance.name for instance in outdated)}." if outdated else ""
