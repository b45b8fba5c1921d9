"""Chooses the one plan of a reconcile for a binding that is not being deleted.

A plan has up to two parts: the record of stray writes, and then either the next change or, while a problem prevents
changes, the renewal of the certificate. A rejected write stops the plan. The next reconcile follows at once, leaves out
the part with that write, and reports it as a problem. The other part continues. New arguments wait, because
the status does not publish them during a problem.
"""

from collections.abc import Iterable
from dataclasses import replace

from etcd_operator.controllers.binding.plan import migration, renewal, rules, served_data, stray_writes
from etcd_operator.controllers.binding.plan.configuration import Missing, plan_configuration, plan_restart
from etcd_operator.controllers.binding.plan.steps import BindingPlan, PatchRecordFirst, patch_object
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.kube.names import BINDING_FINALIZER
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import MergePatch, Step, update_metadata

RENEWAL_POLL_SECONDS = 1.0


def plan_binding(observed: Observation, desired: EtcdClientConfig | None) -> BindingPlan | Missing:
    """Return the plan, or what the caller must read before it calls this function again."""
    if observed.binding.migration is not None:
        return _plan_for_migration(observed, desired)
    plan = _plan_change(observed, desired)
    if isinstance(plan, Missing):
        return plan
    if plan.problem and not plan.steps:
        plan = _plan_renewal(observed, desired, plan.problem)
    return _with_stray_record(observed, plan)


def _plan_change(observed: Observation, desired: EtcdClientConfig | None) -> BindingPlan | Missing:
    """Protect the data that the API server already uses, despite any problem. Then configure it, if there is none."""
    problem = rules.find_problem(observed, desired)
    if protection := _plan_records(observed) or plan_restart(observed) or _plan_tenant_markers(observed):
        if obstacle := protection.problem or _find_rejection(observed, protection.steps):
            return BindingPlan(problem=_combine(problem, obstacle))
        return replace(protection, problem=problem)
    if problem or desired is None:
        return BindingPlan(problem=problem)
    plan = plan_configuration(observed, desired)
    if isinstance(plan, BindingPlan) and (rejection := _find_rejection(observed, plan.steps)):
        return BindingPlan(problem=rejection)
    return plan


def _plan_for_migration(observed: Observation, desired: EtcdClientConfig | None) -> BindingPlan:
    """Write the records and the finalizer before any agent starts. A rejected record does not hold up the cutover."""
    records = _plan_records(observed) or _plan_tenant_markers(observed)
    if records and not _find_rejection(observed, records.steps):
        return records
    plan = migration.plan_migration(observed, desired, is_overdue=observed.is_response_overdue)
    needs_finalizer = observed.is_standby or migration.plan_withdrawal(observed) != ()
    finalizer_steps = update_metadata(observed.binding, finalizers={BINDING_FINALIZER: needs_finalizer})
    if rejection := _find_rejection(observed, finalizer_steps or plan.steps):
        return replace(plan, steps=(), problem=rejection)
    return BindingPlan(steps=finalizer_steps, defers_status=True) if finalizer_steps else plan


def _plan_records(observed: Observation) -> BindingPlan | None:
    """Update the records of the served data. The other rules and the status read them, and must wait."""
    steps = served_data.update_records(observed)
    return BindingPlan(steps=steps, defers_status=True) if steps else None


def _plan_tenant_markers(observed: Observation) -> BindingPlan | None:
    """Create the markers once in each process. They are lost if the operator's namespace is recreated."""
    if observed.is_tenant_marked or observed.data_record is None:
        return None
    steps = served_data.mark_tenants(observed)
    return BindingPlan(steps=steps, defers_status=True, marks_tenants=True) if steps else None


def _plan_renewal(observed: Observation, desired: EtcdClientConfig | None, problem: Problem) -> BindingPlan:
    steps = renewal.plan_renewal(observed, desired)
    if rejection := _find_rejection(observed, steps):
        message = sentences(problem.message, rejection.message, "The client certificate is not renewed.")
        return BindingPlan(problem=replace(problem, message=message, transient=False))
    return BindingPlan(steps=steps, problem=problem, requeue_after=RENEWAL_POLL_SECONDS if steps else None)


def _with_stray_record(observed: Observation, plan: BindingPlan) -> BindingPlan:
    """Store the record of stray writes first, because a change of the API server removes the evidence."""
    is_blocked = plan.problem is not None
    record = stray_writes.plan_record(observed, is_configured=plan.is_configured, is_blocked=is_blocked)
    body = stray_writes.record_patch(observed, record, is_blocked=is_blocked)
    is_urgent = plan.steps or is_blocked or record.incident
    steps = patch_object(observed.record_config_map, body, PatchRecordFirst if is_urgent else MergePatch)
    if rejection := _find_rejection(observed, steps):
        return replace(plan, problem=plan.problem or rejection, requeue_after=None)
    return replace(plan, steps=(*steps, *plan.steps))


def _find_rejection(observed: Observation, steps: Iterable[Step]) -> Problem | None:
    return next(filter(None, (observed.rejections.get(step.action()) for step in steps)), None)


def _combine(precondition: Problem | None, obstacle: Problem) -> Problem:
    """Keep a failed precondition from hiding that a restart or a record is missing too."""
    if precondition is None:
        return obstacle
    message = sentences(obstacle.message, precondition.message)
    return replace(precondition, message=message, transient=precondition.transient and obstacle.transient)
