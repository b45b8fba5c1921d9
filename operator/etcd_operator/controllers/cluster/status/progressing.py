"""Computes the Progressing condition, which reports the current operation or what blocks it."""

from dataclasses import replace

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.findings import Findings
from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    CommitDatabase,
    Delete,
    Operation,
    Outcome,
    Plan,
    Step,
)
from etcd_operator.controllers.cluster.state.access_control import access_control_problem
from etcd_operator.controllers.cluster.state.clients import client_problems
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.upgrade import storage_version_wait_message
from etcd_operator.controllers.cluster.state.diagnosis import diagnose_pod_creation
from etcd_operator.controllers.cluster.state.etcd_errors import denied_read
from etcd_operator.controllers.cluster.state.fence import migration_fences
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.problem import Problem, sentences


def progressing_condition(state: ClusterState, findings: Findings, outcome: Outcome) -> ConditionState:
    """Return the result of the first check that applies.

    A rejected write that does not block the current operation is only appended to the message. It must not change the
    condition's reason, because `operations.rollout` reads the reason to recognize a rolling restart.
    """
    condition = (
        _check_preconditions(state, findings, outcome)
        or _check_hibernation(findings)
        or _check_data_operations(findings, outcome.plan)
        or _check_members(state, findings)
        or _check_active_operation(state, findings, outcome.plan)
        or _check_unapplied_changes(state, findings)
    )
    rejection = outcome.rejection
    if rejection is None:
        return condition or _stopped(Reason.RECONCILED, "The cluster matches its spec.", findings.ignored_force_from)
    if condition is None:
        return _stopped(rejection.reason, rejection.message)
    return replace(condition, message=sentences(condition.message, rejection.message))


def _progressing(reason: str, *messages: str | None) -> ConditionState:
    return ConditionState("Progressing", "True", reason, sentences(*messages))


def _stopped(reason: str, *messages: str | None) -> ConditionState:
    return ConditionState("Progressing", "False", reason, sentences(*messages))


def _check_preconditions(state: ClusterState, findings: Findings, outcome: Outcome) -> ConditionState | None:
    if state.observed.cluster.spec.paused:
        return _stopped(Reason.PAUSED, "The operator makes no changes because spec.paused is true.")
    if state.proof.conflicts:
        return _stopped(Reason.CONFLICTING_RECORDS, *state.proof.conflicts)
    if state.problems:
        has_members = outcome.plan.operation is not Operation.INVALID_SPEC
        effect = "The members keep their settings until the spec is corrected." if has_members else ""
        return _stopped(Reason.INVALID_SPEC, *state.problems, effect, findings.membership_change)
    if rejected := state.version_problem:
        return _stopped(rejected.reason, rejected.message, "The members keep their current version.")
    if findings.members_await_issuer and findings.certificate_request_problem and not outcome.rejection:
        return _stopped(Reason.CERTIFICATE_NOT_ISSUED, findings.certificate_request_problem)
    return _stopped(outcome.error.reason, outcome.error.message) if outcome.error else None


def _check_hibernation(findings: Findings) -> ConditionState | None:
    if findings.hibernation is None:
        return None
    report = _stopped if findings.hibernation.reason == Reason.HIBERNATED else _progressing
    return report(findings.hibernation.reason, findings.hibernation.message)


def _check_data_operations(findings: Findings, plan: Plan) -> ConditionState | None:
    """Report a restore or a quorum recovery that is in progress or was rejected."""
    if findings.restore_rejection:
        return _stopped(Reason.RESTORE_REJECTED, findings.restore_rejection)
    if plan.operation is Operation.RESTORE:
        return _progressing(Reason.RESTORING, _describe_plan(plan))
    if findings.recovery_rejection:
        return _stopped(Reason.RECOVERY_REJECTED, findings.recovery_rejection)
    if plan.operation is Operation.QUORUM_RECOVERY or findings.active_recovery:
        return _progressing(Reason.RECOVERING_QUORUM, _describe_plan(plan) or "The recovered member is starting.")
    return None


def _check_members(state: ClusterState, findings: Findings) -> ConditionState | None:
    """Report an error from Kubernetes or etcd that waiting does not resolve."""
    if denial := denied_read(state):
        return _stopped(denial.reason, denial.message)
    if state.version_mismatch:
        effect = "No other member is restarted with this image." if findings.rolling_restart else ""
        return _stopped(Reason.VERSION_MISMATCH, state.version_mismatch, effect)
    problem = first_member_problem(state)
    is_being_fixed = problem is not None and problem.reason == Reason.DISK_FULL and bool(findings.expansion)
    if problem and not findings.membership_change and not is_being_fixed:
        effect = "No other member is restarted until this one recovers." if findings.rolling_restart else ""
        return _stopped(problem.reason, problem.message, effect)
    return _stopped(Reason.VOLUME_EXPANSION_FAILED, findings.expansion_problem) if findings.expansion_problem else None


def _check_active_operation(state: ClusterState, findings: Findings, plan: Plan) -> ConditionState | None:
    if (blocker := findings.hibernation_blocker) and not blocker.transient and migration_fences(state):
        return _stopped(blocker.reason, blocker.message)  # No member restarts while a migration blocks writes.
    if not plan.waiting and all(isinstance(step, CommitDatabase) for step in plan.steps):
        return None  # The plan is empty, or only checks whether database space was freed externally.
    if findings.expansion:
        return _progressing(Reason.EXPANDING_VOLUMES, findings.expansion)
    if findings.membership_change and findings.rolling_restart and state.desired.in_memory:
        method = "In-memory members are replaced one by one instead of being restarted."
        return _progressing(Reason.CHANGING_MEMBERS, findings.membership_change, findings.restart_cause, method)
    if findings.membership_change:
        return _progressing(Reason.CHANGING_MEMBERS, findings.membership_change)
    if findings.rolling_restart:
        return _progressing(Reason.RESTARTING_MEMBERS, findings.rolling_restart)
    if findings.downgrade_preparation:
        return _progressing(Reason.PREPARING_DOWNGRADE, findings.downgrade_preparation)
    if findings.ca_rotation:
        return _progressing(Reason.ROTATING_CA, findings.ca_rotation)
    if (run := findings.defragmentation.run) and run.phase == "Running":
        return _progressing(Reason.DEFRAGMENTING, run.message)
    reason = Reason.RECONCILING if state.desired.bootstrapped else Reason.BOOTSTRAPPING
    return _progressing(reason, _describe_plan(plan))


def _check_unapplied_changes(state: ClusterState, findings: Findings) -> ConditionState | None:
    if reverted := findings.reverted_rollout:
        return _stopped(reverted.reason, reverted.message)
    if state.pending:
        advice = "The members keep their current settings. To cancel the change, revert the fields."
        return _stopped(Reason.CHANGE_PENDING, *pending_changes(state, findings), advice)
    if problem := access_control_problem(state):
        return _stopped(Reason.ACCESS_CONTROL_BLOCKED, problem)
    if blocker := findings.hibernation_blocker:
        report = _progressing if blocker.transient else _stopped
        return report(blocker.reason, blocker.message)
    problem = client_problems(state)
    return _stopped(Reason.CLIENT_SECRET_SYNC_FAILED, problem) if problem else None


def _describe_plan(plan: Plan) -> str:
    return plan.waiting or sentences(*(sentence for step in plan.steps for sentence in _describe_step(step)))


def _describe_step(step: Step) -> tuple[str, ...]:
    """Return a step's reason. For a deletion or a metadata update, a sentence that names the object comes first."""
    match step:
        case Delete():
            return f"Deleting {step.kind} {step.name}.", step.reason
        case Annotate():
            return f"Updating the metadata of {step.kind} {step.name}.", step.reason
        case _:
            return (step.reason,)


def pending_changes(state: ClusterState, findings: Findings) -> tuple[str, ...]:
    """Describe each pending spec change and what it waits for."""
    if state.desired.is_hibernated:
        return _changes_after_resume(state, findings)
    messages = []
    if findings.hibernation_blocker:
        messages.append(f"spec.hibernation: {findings.hibernation_blocker.message}")
    if expansion := findings.expansion_problem or findings.expansion:
        messages.append(f"spec.storage.size: {sentences(expansion)}")
    if restart_paths := [path for path in state.pending if path != "spec.members"]:
        messages.append(f"{', '.join(restart_paths)}: {_describe_pending_restart(state, findings)}")
    return tuple(messages)


def _changes_after_resume(state: ClusterState, findings: Findings) -> tuple[str, ...]:
    paths = set(state.pending)
    if state.observed.cluster.spec.members != len(state.desired.members):
        paths.add("spec.members")
    if findings.expansion or findings.expansion_problem:
        paths.add("spec.storage.size")
    return (f"{', '.join(sorted(paths))}: The change is applied after the cluster resumes.",) if paths else ()


def _describe_pending_restart(state: ClusterState, findings: Findings) -> str:
    if state.version_problem:
        return state.version_problem.message
    if problem := state.version_mismatch or sentences(*state.problems) or findings.downgrade_preparation:
        return problem
    wait_message = storage_version_wait_message(state.observed, state.desired, state.observed.cluster.spec)
    if wait_message and not findings.rolling_restart:
        return wait_message
    if state.desired.reverted:
        return "The rollout is stopped, because a new pod was not created."
    return "A rolling restart applies the change."


def first_member_problem(state: ClusterState) -> Problem | None:
    """Return the StatefulSet's failure to create pods, or else the first problem of an unhealthy member."""
    problems = (member.problem for member in state.membership.members if member.problem and not member.healthy)
    return diagnose_pod_creation(state.observed.warning_events) or next(problems, None)
