"""The condition Progressing of an EtcdCluster: what is under way, or what keeps it from what the user asked for.

Pure.
"""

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
    """What is under way, or what keeps the cluster from what the user asked for.

    What is refused around the members comes behind that: rules judge restarts by what is told of them here.
    """
    told, around = _progressing(state, outcome), outcome.rejection
    if around is None or told.reason == around.reason:
        return told
    if told.reason == "AsSpecified":
        return ConditionState("Progressing", "False", around.reason, around.message)
    return ConditionState("Progressing", told.status, told.reason, f"{told.message}; beside that: {around.message}")


def _progressing(state: ClusterState, outcome: Outcome) -> ConditionState:
    known = (_paused, _disputed, _invalid, _refused, _failed, _restoring, _recovering, _blocked, _ungrown, _working)
    for judge in (*known, _reverted, _pending, _unserved):
        if told := judge(state, outcome):
            return told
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
    goes_on = (
        ""
        if outcome.plan.operation is Operation.INVALID_SPEC
        else "; the members keep their settings until that is corrected"
    )
    change = change_of_membership(state) if state.desired.bootstrapped else ""
    meanwhile = f"; meanwhile: {in_lower(change)}" if change else ""
    return ConditionState("Progressing", "False", "InvalidSpec", "; ".join(state.problems) + goes_on + meanwhile)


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
    """A restore from a backup, or why it is not done."""
    if refused := refused_restore(state):
        return ConditionState("Progressing", "False", "RestoreRefused", refused)
    if outcome.plan.operation is not Operation.RESTORE:
        return None
    message = outcome.plan.waiting or "; ".join(dict.fromkeys(step.reason for step in outcome.plan.steps))
    return ConditionState("Progressing", "True", "Restoring", message)


def _recovering(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    """A rebuild from one member's data, or why it is not done."""
    plan = outcome.plan
    if refused := refusal(state):
        return ConditionState("Progressing", "False", "RecoveryRefused", refused)
    if plan.operation is not Operation.QUORUM_RECOVERY and not is_rebuilding(state):
        return None
    message = plan.waiting or "; ".join(dict.fromkeys(step.reason for step in plan.steps)) or "its member starts"
    return ConditionState("Progressing", "True", "Recovering", message)


def _blocked(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    """Kubernetes or etcd refuses something, and waiting alone will not help."""
    if denied := denied_read(state):
        return ConditionState("Progressing", "False", denied.reason, denied.message)
    problem = first_trouble(state)
    if problem is None or change_of_membership(state):
        return None
    stopped = "; no other member is restarted until it is back" if restart_under_way(state) else ""
    return ConditionState("Progressing", "False", problem.reason, problem.message + stopped)


def _ungrown(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    problem = growth_problem(state)
    return ConditionState("Progressing", "False", "VolumesNotGrown", problem) if problem else None


def _working(state: ClusterState, outcome: Outcome) -> ConditionState | None:
    plan = outcome.plan
    if not plan.waiting and all(isinstance(step, CommitDatabase) for step in plan.steps):
        return None  # nothing to do, or a look for space that somebody else may have freed
    if told := growth_under_way(state):
        return ConditionState("Progressing", "True", "GrowingVolumes", told)
    if told := change_of_membership(state):
        if state.desired.in_memory and restart_under_way(state):
            told = f"{told}; members are replaced one by one: {why(state)}"
        return ConditionState("Progressing", "True", "ChangingMembers", told)
    if told := restart_under_way(state):
        return ConditionState("Progressing", "True", RESTARTING, told)
    if told := rotation_under_way(state):
        return ConditionState("Progressing", "True", "RotatingAuthority", told)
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
    """Each edit that waits, with what it waits for."""
    restart = [path for path in state.pending if path != "spec.members"]
    told = []
    if growth := growth_problem(state) or growth_under_way(state):
        told.append(f"spec.storage.size: {growth}")
    if restart:
        late = "" if restart_under_way(state) else unraised(state.observed, state.desired, state.observed.cluster.spec)
        soon = "the members are restarted for it, one by one"
        if state.desired.reverted:
            soon = "the rollout is stopped, because a new pod was not created"
        reason = state.refused or "; ".join(state.problems) or late or soon
        told.append(f"{', '.join(restart)}: {reason}")
    return tuple(told)


def first_trouble(state: ClusterState) -> Problem | None:
    """The first thing that Kubernetes or etcd refuses, of all members."""
    troubles = [member.problem for member in state.membership.members if member.problem and not member.healthy]
    return refused_pods(state.observed.complaints) or (troubles[0] if troubles else None)
