"""Chooses the steps of a terminating binding. A plan without `requeue_after` ends the deletion."""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.controllers.binding.plan import kubeadm, migration, overrides
from etcd_operator.controllers.binding.plan.control_plane import check_target_uid
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_revert_patch
from etcd_operator.controllers.binding.plan.steps import BindingPlan, patch_kubeadm_config, patch_object
from etcd_operator.controllers.binding.state.client_config import ORIGINAL, workload_revert_patch
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.problem import Problem

DELETION_POLL_SECONDS = 1.0
#: How long a terminating binding tries to delete the node agents of a canceled migration. Agents that are left behind
#: never switch their API servers.
WITHDRAWAL_TIMEOUT = timedelta(minutes=10)
#: The deletion continues in the next reconcile.
RETRY = BindingPlan(requeue_after=DELETION_POLL_SECONDS)
_RETAIN_HINT = "To delete the binding without reverting, set spec.deletionPolicy to Retain."


def withdraw_agents(observed: Observation) -> BindingPlan:
    """Delete the node agents that wait for a migration."""
    steps = migration.plan_withdrawal(observed)
    problem = observed.unreachable or check_target_uid(observed, None)
    return BindingPlan(steps=steps) if steps is not None and problem is None else retry_withdrawal(observed, problem)


def retry_withdrawal(observed: Observation, problem: Problem | None) -> BindingPlan:
    """Wait while the problem may end, or else leave the agents to the user. Without a problem, a fence is the cause."""
    may_recover = problem is None or (problem.transient and problem.reason != Reason.KUBECONFIG_INVALID)
    deleted_at = observed.binding.metadata.deletion_timestamp or observed.at
    cause = problem.message if problem else "The EtcdCluster is still fenced."
    if may_recover and observed.at - deleted_at < WITHDRAWAL_TIMEOUT:
        minutes = WITHDRAWAL_TIMEOUT.seconds // 60
        return replace(RETRY, waiting=f"Waiting up to {minutes} minutes to delete the node agents. {cause}")
    message = (
        f"Cannot delete the node agents. {cause} If the migration was canceled, delete the pods and Secrets"
        " kube-system/external-etcd-NODE in the kubeadm cluster."
    )
    return BindingPlan(events=(_revert_failed(message),))


def revert_arguments(observed: Observation) -> BindingPlan:
    """Restore the API server's original arguments, unless it has overrides that the operator does not support."""
    try:
        if overrides.check_supported(observed, None):
            return abandon_revert(
                "The API server has overrides other than Events. Restore the arguments yourself, from the annotation"
                f" {ORIGINAL} of its workload or static pods."
            )
        if observed.binding.spec.target.kubeadm:
            return _revert_nodes(observed)
        patch = workload_revert_patch(observed)
    except (UnreadableArgumentsError, ValueError) as error:
        return abandon_revert(str(error))
    if patch is None:
        return BindingPlan()
    event = Event(type="Normal", reason="Reverted", message="Restored the original etcd arguments.")
    return BindingPlan(steps=patch_object(observed.workload, patch), events=(event,))


def abandon_revert(cause: str) -> BindingPlan:
    """Report a failure that a retry cannot fix. It must not block the deletion of the binding or its namespace."""
    return BindingPlan(events=(_revert_failed(f"Cannot restore the original etcd arguments. {cause}"),))


def _revert_nodes(observed: Observation) -> BindingPlan:
    """Revert the next node. An unreachable cluster or a failing node is retried until the user sets Retain."""
    if problem := check_target_uid(observed, None):
        return abandon_revert(problem.message)
    unreachable = observed.unreachable
    if unreachable and unreachable.reason not in (Reason.API_SERVER_UNREACHABLE, Reason.TARGET_RESPONSE_INVALID):
        return abandon_revert(unreachable.message)
    match unreachable or kubeadm.plan_revert_step(observed):
        case Problem() as obstacle:
            obstacle = replace(obstacle, message=f"{obstacle.message} {_RETAIN_HINT}")
            return replace(RETRY, problem=obstacle, events=(_revert_failed(obstacle.message),))
        case BindingPlan(waiting=waiting):
            return replace(RETRY, waiting=f"{waiting} {_RETAIN_HINT}")
        case None:
            drops_overrides = kubeadm.has_dropped_overrides(observed)
            patch = kubeadm_revert_patch(observed.kubeadm_config, observed.identity, drops_overrides=drops_overrides)
            event = Event(
                type="Normal", reason="Reverted", message="Restored the original etcd arguments on all nodes."
            )
            return BindingPlan(steps=patch_kubeadm_config(observed, patch), events=(event,))
        case step:
            return replace(RETRY, steps=(step,))


def _revert_failed(message: str) -> Event:
    return Event(type="Warning", reason="RevertFailed", message=message)
