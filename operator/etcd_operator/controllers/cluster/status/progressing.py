"""Computes the Progressing condition, which reports the current operation or what blocks it."""

from etcd_operator.controllers.cluster.plan.common.steps import CommitDatabase, Operation, Outcome
from etcd_operator.controllers.cluster.plan.membership.changes import change_of_membership
from etcd_operator.controllers.cluster.plan.recovery.force_new_cluster import idle_wish, refusal
from etcd_operator.controllers.cluster.plan.recovery.preconditions import is_rebuilding
from etcd_operator.controllers.cluster.plan.revert import reverted_rollout
from etcd_operator.controllers.cluster.plan.rollout import RESTARTING, restart_under_way, why
from etcd_operator.controllers.cluster.plan.storage.expansion import growth_problem, growth_under_way, in_lower
from etcd_operator.controllers.cluster.plan.tls.ca_rotation import rotation_under_way
from etcd_operator.controllers.cluster.state.clients import client_problems
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.upgrade import unraised
from etcd_operator.controllers.cluster.state.diagnosis import Problem, refused_pods
from etcd_operator.controllers.cluster.status.etcd_errors import denied_read
from etcd_operator.controllers.cluster.status.restore import refusal as refused_restore
from etcd_operator.core.kube.conditions import ConditionState


def progressing(state: ClusterState, outcome: Outcome) -> ConditionState:
    """Return the result of the first check that applies.

    A rejected write of a supporting object is only appended, because the rollout rules read this condition's reason.
    """
    condition, rejection = _progressing(state, outcome), outcome.rejection
    if rejection is None or condition.reason == rejection.reason:
        return condition
    if condition.reason == "AsSpecified":
        return ConditionState("Progressing", "False", rejection.reason, rejection.message)
    return ConditionState(
        "Progressing", condition.status, condition.reason, f"{condition.message}; beside that: {rejection.message}"
    )


def _progressing(state: ClusterState, outcome: Outcome) -> ConditionState:
    checks = (_paused, _disputed, _invalid, _refused, _failed, _restoring, _recovering, _blocked, _ungrown, _working)
    for check in (*checks, _reverted, _pending, _unserved):
        if condition := check(state, outcome):
            return condition
    return ConditionState("Progressing", "False", "AsSpecified", f"the cluster is as its spec asks{idle_wish(state)}")


def _paused(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if not state.observed.cluster.spec.paused:
        return None
    return ConditionState(
        "Progressing", "False", "Paused", "spec.paused is true: the operator reports and changes nothing"
    )


def _disputed(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if not state.proof.disputes:
        return None
    return ConditionState("Progressing", "False", "RecordsDisagree", "; ".join(state.proof.disputes))


def _invalid(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if not state.problems:
        return None
    effect = (
        ""
        if outcome.plan.operation is Operation.INVALID_SPEC
        else "; the members keep their settings until that is corrected"
    )
    change = change_of_membership(state) if state.desired.bootstrapped else ""
    suffix = f"; meanwhile: {in_lower(change)}" if change else ""
    return ConditionState("Progressing", "False", "InvalidSpec", "; ".join(state.problems) + effect + suffix)


def _refused(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if not state.refused:
        return None
    return ConditionState(
        "Progressing", "False", "UpgradeRefused", f"{state.refused}; the members keep running as before"
    )


def _failed(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if outcome.error is None:
        return None
    return ConditionState("Progressing", "False", outcome.error.reason, outcome.error.message)


def _restoring(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    """Report a restore that is in progress or was refused."""
    if cause := refused_restore(state):
        return ConditionState("Progressing", "False", "RestoreRefused", cause)
    if outcome.plan.operation is not Operation.RESTORE:
        return None
    message = outcome.plan.waiting or "; ".join(dict.fromkeys(step.reason for step in outcome.plan.steps))
    return ConditionState("Progressing", "True", "Restoring", message)


def _recovering(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    """Report a quorum recovery that is in progress or was refused."""
    plan = outcome.plan
    if cause := refusal(state):
        return ConditionState("Progressing", "False", "RecoveryRefused", cause)
    if plan.operation is not Operation.QUORUM_RECOVERY and not is_rebuilding(state):
        return None
    message = plan.waiting or "; ".join(dict.fromkeys(step.reason for step in plan.steps)) or "its member starts"
    return ConditionState("Progressing", "True", "Recovering", message)


def _blocked(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    """Report an error from Kubernetes or etcd that waiting does not resolve."""
    if denial := denied_read(state):
        return ConditionState("Progressing", "False", denial.reason, denial.message)
    problem = first_trouble(state)
    if problem is None or change_of_membership(state):
        return None
    suffix = "; no other member is restarted until it is back" if restart_under_way(state) else ""
    return ConditionState("Progressing", "False", problem.reason, problem.message + suffix)


def _ungrown(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    problem = growth_problem(state)
    return ConditionState("Progressing", "False", "VolumesNotGrown", problem) if problem else None


def _working(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    plan = outcome.plan
    if not plan.waiting and all(isinstance(step, CommitDatabase) for step in plan.steps):
        return None  # The plan is empty, or only checks whether database space was freed externally.
    if detail := growth_under_way(state):
        return ConditionState("Progressing", "True", "GrowingVolumes", detail)
    if detail := change_of_membership(state):
        if state.desired.in_memory and restart_under_way(state):
            detail = f"{detail}; members are replaced one by one: {why(state)}"
        return ConditionState("Progressing", "True", "ChangingMembers", detail)
    if detail := restart_under_way(state):
        return ConditionState("Progressing", "True", RESTARTING, detail)
    if detail := rotation_under_way(state):
        return ConditionState("Progressing", "True", "RotatingAuthority", detail)
    reason = "Reconciling" if state.desired.bootstrapped else "Bootstrapping"
    message = plan.waiting or "; ".join(dict.fromkeys(step.reason for step in plan.steps))
    return ConditionState("Progressing", "True", reason, message)


def _reverted(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    problem = reverted_rollout(state)
    return ConditionState("Progressing", "False", problem.reason, problem.message) if problem else None


def _pending(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    if not state.pending:
        return None
    message = (
        f"{'; '.join(pending_changes(state))}; the members keep running as before, and setting the fields back "
        "withdraws the change"
    )
    return ConditionState("Progressing", "False", "ChangePending", message)


def _unserved(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    problem = client_problems(state)
    return ConditionState("Progressing", "False", "ClientsNotServed", problem) if problem else None


def pending_changes(state: ClusterState) -> tuple[str, ...]:
    """Describe each pending spec change and what it waits for."""
    restart_paths = [path for path in state.pending if path != "spec.members"]
    messages = []
    if expansion := growth_problem(state) or growth_under_way(state):
        messages.append(f"spec.storage.size: {expansion}")
    if restart_paths:
        wait_message = (
            "" if restart_under_way(state) else unraised(state.observed, state.desired, state.observed.cluster.spec)
        )
        default_reason = "the members are restarted for it, one by one"
        if state.desired.reverted:
            default_reason = "the rollout is stopped, because a new pod was not created"
        reason = state.refused or "; ".join(state.problems) or wait_message or default_reason
        messages.append(f"{', '.join(restart_paths)}: {reason}")
    return tuple(messages)


def first_trouble(state: ClusterState) -> Problem | None:
    """Return the StatefulSet's failure to create pods, or else the first problem of an unhealthy member."""
    problems = [member.problem for member in state.membership.members if member.problem and not member.healthy]
    return refused_pods(state.observed.complaints) or (problems[0] if problems else None)
