"""Computes the status and the events of an EtcdMigration from one observation and its plan."""

from collections.abc import Iterator

from etcd_operator.api.migration import COMMITTED_PHASES, EtcdMigrationStatus
from etcd_operator.controllers.migration.plan.record import lift_command
from etcd_operator.controllers.migration.plan.steps import Plan
from etcd_operator.controllers.migration.resources import attempt_name
from etcd_operator.controllers.migration.state import Observation, deadline_of, has_other_alarm, may_be_fenced
from etcd_operator.core.kube.conditions import ConditionState, Event, conditions, find_condition, transition_events
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.migration.reasons import CONSEQUENCE_REASONS, MigrationReason
from etcd_operator.core.problem import Problem, sentences

#: The phases in which the source may be fenced, and the target does not accept writes yet.
_FENCED_PHASES = ("Copying", "Restoring", "Verifying")
_PREFLIGHT_PHASES = ("Checking", "Blocked", "ReadyForCutover")


def build_status(observed: Observation, plan: Plan) -> EtcdMigrationStatus:
    """Apply the plan's changes, and derive the other fields."""
    migration = observed.migration
    status = observed.status.model_copy(update=plan.changes)
    if status.phase is None:
        status = status.model_copy(update={"phase": "Checking"})
    attempt = status.attempt
    problem = plan.problem or _lasting_problem(status)
    description = _describe_phase(observed, status, plan)
    progress = (observed.pod_progress or observed.pod_setup) if status.phase == observed.status.phase else None
    message = sentences(*description, str(progress or ""), plan.waiting, plan.problem.message if plan.problem else "")
    states = (
        _preflight_condition(status),
        _fenced_condition(status),
        _degraded_condition(problem),
        ConditionState("Ready", "True" if status.phase == "Completed" else "False", str(status.phase), message),
    )
    derived = {
        "observed_generation": migration.metadata.generation,
        "message": message,
        "expires_at": deadline_of(migration, attempt) if status.phase in _FENCED_PHASES else None,
        "lift_fence_command": _safe_lift_command(observed, status),
        "binding": observed.binding.metadata.name if observed.binding and status.phase != "Canceled" else None,
        "restore": attempt_name(migration, attempt) if attempt and observed.restore else None,
        "conditions": conditions(states, status.conditions, generation=migration.metadata.generation, at=observed.at),
    }
    if observed.unreadable:
        derived |= {"binding": status.binding, "restore": status.restore}
    return status.model_copy(update=derived)


def _safe_lift_command(observed: Observation, status: EtcdMigrationStatus) -> str | None:
    """Return the command that lifts the source's fence, while running it loses no data."""
    is_lifting = status.phase == "Canceling" and may_be_fenced(status) and not status.opened_at
    # The command clears every alarm, which can include the fence of another migration.
    is_safe = status.phase in _FENCED_PHASES or (is_lifting and not has_other_alarm(status.attempt))
    return lift_command(observed, status.source) if is_safe and status.source else None


def _describe_phase(observed: Observation, status: EtcdMigrationStatus, plan: Plan) -> Iterator[str]:
    target = f"EtcdCluster {observed.cluster_name}"
    match status.phase:
        case "Checking":
            yield "Checking the source and the target."
        case "Blocked":
            yield from (blocker.message for blocker in status.blockers[:3])
        case "ReadyForCutover":
            downtime = f"an estimated {status.estimated_downtime}, or longer with busy nodes or slow volumes"
            yield f"The checks passed. A cutover stops all writes for {downtime}."
            if observed.migration.spec.confirm not in (None, status.cutover_id):
                yield "spec.confirm does not match status.cutoverID."
            yield f"Review status.warnings, then {_describe_confirmation(observed, status)}."
            yield _describe_consequences(status)
        case "Preparing":
            yield "Preparing the cutover. The source still accepts writes."
        case "Copying":
            yield "Fencing the source to block its writes, and saving its snapshot."
        case "Restoring":
            yield f"The source is fenced. Loading its snapshot into {target}."
        case "Verifying":
            yield f"The source is fenced. Comparing it with {target}."
        case "Switching" if status.opened_at is None and (plan.problem or plan.waiting):
            yield f"The operator cannot enable writes on {target} yet."
            if plan.problem is None or plan.problem.reason != MigrationReason.OPEN_BLOCKED:  # It has its own advice.
                yield "Do not lift the source's fence."
        case "Switching" if status.opened_at is None:
            yield f"Enabling writes on {target}. Do not lift the source's fence."
            command = f"kubectl etcd ctl -n {observed.migration.metadata.namespace} {observed.cluster_name}"
            yield f"If the operator is unavailable, enable them with `{command} -- alarm disarm`."
        case "Switching":
            yield f"{target} accepts writes. Do not lift the source's fence."
        case "Completed":
            yield f"{target} has the data and accepts writes."
            yield "The source rejects writes, but still serves stale reads."
            yield _describe_next_action(observed)
            if reference := observed.migration.spec.source.unmanaged_etcd_ref:
                yield f"Suspend the backup schedules of UnmanagedEtcd {reference.name}."
        case "Canceling" | "Canceled":
            yield from _describe_cancellation(observed, status)


def _describe_confirmation(observed: Observation, status: EtcdMigrationStatus) -> str:
    metadata = observed.migration.metadata
    command = f"kubectl etcd migrate cutover {metadata.name} -n {metadata.namespace}"
    return f"run `{command}`, or set spec.confirm to {status.cutover_id}"


def _describe_consequences(status: EtcdMigrationStatus) -> str:
    messages = [warning.message for warning in status.warnings if warning.reason in CONSEQUENCE_REASONS]
    return sentences("By confirming, you accept the following.", *messages) if messages else ""


def _describe_next_action(observed: Observation) -> str:
    if observed.migration.spec.kubeadm is None:
        return "Move the clients to the target, then stop the source."
    name = observed.migration.metadata.name
    return f"To stop a stacked etcd, set spec.stackedEtcd to Retire in ApiServerBinding {name}."


def _describe_cancellation(observed: Observation, status: EtcdMigrationStatus) -> Iterator[str]:
    attempt = status.attempt
    assert attempt is not None
    yield "The cutover was canceled." if status.phase == "Canceled" else "Canceling the cutover."
    yield attempt.cancellation.message if attempt.cancellation else ""
    if status.opened_at:
        return
    if not may_be_fenced(status):
        yield "The source's fence is lifted." if attempt.lifted_at else "The source was not fenced."
    elif status.phase == "Canceling":
        yield "The source will then accept writes again."
    if status.phase == "Canceled" and observed.cluster is None and attempt.copy_started_at is not None:
        yield "Retained PVCs of the target may have a fenced copy. Delete them and their volumes to recreate it."
    if status.phase == "Canceled":
        yield f"To try again, {_describe_confirmation(observed, status)}."
        yield _describe_consequences(status)


def _lasting_problem(status: EtcdMigrationStatus) -> Problem | None:
    """Return the problem that follows from the status alone."""
    cause = status.attempt.cancellation if status.attempt else None
    if status.phase == "Blocked":
        return Problem(reason=status.blockers[0].reason, message=status.blockers[0].message)
    if status.phase in ("Canceling", "Canceled") and cause and cause.reason != MigrationReason.CANCELED:
        return Problem(reason=cause.reason, message=cause.message)
    if status.phase in COMMITTED_PHASES and status.verification is None:
        message = (
            "Someone disarmed the alarm that blocked writes to the target before the operator had finished verifying "
            "the data. Check that the target has the source's last writes, and that the source is still fenced."
        )
        return Problem(reason=MigrationReason.OPENED_BY_HAND, message=message)
    return None


def _preflight_condition(status: EtcdMigrationStatus) -> ConditionState:
    if status.blockers:
        return ConditionState("PreflightPassed", "False", status.blockers[0].reason, status.blockers[0].message)
    has_copied = status.attempt is not None and status.attempt.copy_started_at is not None
    if status.phase == "ReadyForCutover" or (has_copied and status.phase not in _PREFLIGHT_PHASES):
        return ConditionState("PreflightPassed", "True", MigrationReason.AS_EXPECTED, "")
    return ConditionState("PreflightPassed", "Unknown", "Checking", "The checks have not finished.")


def _fenced_condition(status: EtcdMigrationStatus) -> ConditionState:
    phase = str(status.phase)
    if any(blocker.reason == MigrationReason.CUTOVER_NOT_REQUESTED for blocker in status.blockers):
        return ConditionState("SourceFenced", "Unknown", phase, "An earlier migration may have fenced the source.")
    if not may_be_fenced(status):
        return ConditionState("SourceFenced", "False", phase, "This migration has no fence on the source.")
    if phase in COMMITTED_PHASES and status.verification:
        message = (
            f"The source rejected writes at {timestamp(status.verification.verified_at)}, when it was compared with "
            "the target. The operator does not check the source once the target accepts writes."
        )
        return ConditionState("SourceFenced", "True", phase, message)
    if phase in ("Restoring", "Verifying"):
        return ConditionState("SourceFenced", "True", phase, "The source rejects writes.")
    return ConditionState("SourceFenced", "Unknown", phase, "The source may reject writes.")


def _degraded_condition(problem: Problem | None) -> ConditionState:
    if problem is None:
        return ConditionState("Degraded", "False", MigrationReason.AS_EXPECTED, "")
    return ConditionState("Degraded", "True", problem.reason, problem.message)


def status_events(before: EtcdMigrationStatus, after: EtcdMigrationStatus) -> list[Event]:
    """Return the events for a new phase, for a target that has begun to accept writes, and for a new problem."""
    events = transition_events(before.conditions, after.conditions, "Ready", warning=False)
    if after.opened_at and not before.opened_at:
        events.append(Event(type="Normal", reason="TargetOpened", message="The target accepts writes."))
    degraded = find_condition(after.conditions, "Degraded")
    if degraded and degraded.status == "True":
        events += transition_events(before.conditions, after.conditions, "Degraded", warning=True)
    return events
