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
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.desired.upgrade import unraised
from etcd_operator.controllers.cluster.state.diagnosis import Trouble, refused_pods
from etcd_operator.controllers.cluster.status.etcd_errors import denied_read
from etcd_operator.controllers.cluster.status.restore import refusal as refused_restore
from etcd_operator.core.kube.conditions import Told


def progressing(judged: Judged, outcome: Outcome) -> Told:
    """What is under way, or what keeps the cluster from what the user asked for.

    What is refused around the members comes behind that: rules judge restarts by what is told of them here.
    """
    told, around = _progressing(judged, outcome), outcome.rejection
    if around is None or told.reason == around.reason:
        return told
    if told.reason == "AsSpecified":
        return Told("Progressing", "False", around.reason, around.message)
    return Told("Progressing", told.status, told.reason, f"{told.message}; beside that: {around.message}")


def _progressing(judged: Judged, outcome: Outcome) -> Told:
    known = (_paused, _disputed, _invalid, _refused, _failed, _restoring, _recovering, _blocked, _ungrown, _working)
    for judge in (*known, _reverted, _pending, _unserved):
        if told := judge(judged, outcome):
            return told
    return Told("Progressing", "False", "AsSpecified", f"the cluster is as its spec asks{idle_wish(judged)}")


def _paused(judged: Judged, outcome: Outcome) -> Told | None:
    if not judged.seen.cluster.spec.paused:
        return None
    return Told("Progressing", "False", "Paused", "spec.paused is true: the operator reports and changes nothing")


def _disputed(judged: Judged, outcome: Outcome) -> Told | None:
    if not judged.proof.disputes:
        return None
    return Told("Progressing", "False", "RecordsDisagree", "; ".join(judged.proof.disputes))


def _invalid(judged: Judged, outcome: Outcome) -> Told | None:
    if not judged.problems:
        return None
    goes_on = (
        ""
        if outcome.plan.operation is Operation.INVALID_SPEC
        else "; the members keep their settings until that is corrected"
    )
    change = change_of_membership(judged) if judged.blueprint.bootstrapped else ""
    meanwhile = f"; meanwhile: {in_lower(change)}" if change else ""
    return Told("Progressing", "False", "InvalidSpec", "; ".join(judged.problems) + goes_on + meanwhile)


def _refused(judged: Judged, outcome: Outcome) -> Told | None:
    if not judged.refused:
        return None
    return Told("Progressing", "False", "UpgradeRefused", f"{judged.refused}; the members keep running as before")


def _failed(judged: Judged, outcome: Outcome) -> Told | None:
    if outcome.error is None:
        return None
    return Told("Progressing", "False", outcome.error.reason, outcome.error.message)


def _restoring(judged: Judged, outcome: Outcome) -> Told | None:
    """A restore from a backup, or why it is not done."""
    if refused := refused_restore(judged):
        return Told("Progressing", "False", "RestoreRefused", refused)
    if outcome.plan.operation is not Operation.RESTORE:
        return None
    message = outcome.plan.waiting or "; ".join(dict.fromkeys(step.reason for step in outcome.plan.steps))
    return Told("Progressing", "True", "Restoring", message)


def _recovering(judged: Judged, outcome: Outcome) -> Told | None:
    """A rebuild from one member's data, or why it is not done."""
    plan = outcome.plan
    if refused := refusal(judged):
        return Told("Progressing", "False", "RecoveryRefused", refused)
    if plan.operation is not Operation.QUORUM_RECOVERY and not is_rebuilding(judged):
        return None
    message = plan.waiting or "; ".join(dict.fromkeys(step.reason for step in plan.steps)) or "its member starts"
    return Told("Progressing", "True", "Recovering", message)


def _blocked(judged: Judged, outcome: Outcome) -> Told | None:
    """Kubernetes or etcd refuses something, and waiting alone will not help."""
    if denied := denied_read(judged):
        return Told("Progressing", "False", denied.reason, denied.message)
    trouble = first_trouble(judged)
    if trouble is None or change_of_membership(judged):
        return None
    stopped = "; no other member is restarted until it is back" if restart_under_way(judged) else ""
    return Told("Progressing", "False", trouble.reason, trouble.message + stopped)


def _ungrown(judged: Judged, outcome: Outcome) -> Told | None:
    problem = growth_problem(judged)
    return Told("Progressing", "False", "VolumesNotGrown", problem) if problem else None


def _working(judged: Judged, outcome: Outcome) -> Told | None:
    plan = outcome.plan
    if not plan.waiting and all(isinstance(step, CommitDatabase) for step in plan.steps):
        return None  # nothing to do, or a look for space that somebody else may have freed
    if told := growth_under_way(judged):
        return Told("Progressing", "True", "GrowingVolumes", told)
    if told := change_of_membership(judged):
        if judged.blueprint.in_memory and restart_under_way(judged):
            told = f"{told}; members are replaced one by one: {why(judged)}"
        return Told("Progressing", "True", "ChangingMembers", told)
    if told := restart_under_way(judged):
        return Told("Progressing", "True", RESTARTING, told)
    if told := rotation_under_way(judged):
        return Told("Progressing", "True", "RotatingAuthority", told)
    reason = "Reconciling" if judged.blueprint.bootstrapped else "Bootstrapping"
    message = plan.waiting or "; ".join(dict.fromkeys(step.reason for step in plan.steps))
    return Told("Progressing", "True", reason, message)


def _reverted(state: Judged, outcome: Outcome) -> Told | None:
    trouble = reverted_rollout(state)
    return Told("Progressing", "False", trouble.reason, trouble.message) if trouble else None


def _pending(judged: Judged, outcome: Outcome) -> Told | None:
    if not judged.pending:
        return None
    message = (
        f"{'; '.join(pending_changes(judged))}; the members keep running as before, and setting the fields back "
        "withdraws the change"
    )
    return Told("Progressing", "False", "ChangePending", message)


def _unserved(judged: Judged, outcome: Outcome) -> Told | None:
    problem = client_problems(judged)
    return Told("Progressing", "False", "ClientsNotServed", problem) if problem else None


def pending_changes(judged: Judged) -> tuple[str, ...]:
    """Each edit that waits, with what it waits for."""
    restart = [path for path in judged.pending if path != "spec.members"]
    told = []
    if growth := growth_problem(judged) or growth_under_way(judged):
        told.append(f"spec.storage.size: {growth}")
    if restart:
        late = "" if restart_under_way(judged) else unraised(judged.seen, judged.blueprint, judged.seen.cluster.spec)
        soon = "the members are restarted for it, one by one"
        if judged.blueprint.reverted:
            soon = "the rollout is stopped, because a new pod was not created"
        reason = judged.refused or "; ".join(judged.problems) or late or soon
        told.append(f"{', '.join(restart)}: {reason}")
    return tuple(told)


def first_trouble(judged: Judged) -> Trouble | None:
    """The first thing that Kubernetes or etcd refuses, of all members."""
    troubles = [member.trouble for member in judged.membership.members if member.trouble and not member.healthy]
    return refused_pods(judged.seen.complaints) or (troubles[0] if troubles else None)
