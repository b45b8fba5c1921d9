"""A quorum that is lost for good: which loss it is, from whom the etcd may be rebuilt, and what that would cost.

Pure; it decides nothing by itself. A rebuild keeps all that the member has in its log. How far that goes nobody can
ask: etcd's Status, which is answered without a quorum, tells what the member knows to be committed, and the log goes
on behind that, by what was under way when the quorum was lost. So the member with the highest index is the one to name:
it has all that any member that answers knows to be committed. Of five or seven members several may be left; their logs
are compared when they have stopped (`recovery_logs`). What follows is done by `recovery_rules`.
"""

from datetime import datetime, timedelta

from etcd_operator.api import QuorumLost, RecoveryStatus
from etcd_operator.controllers.cluster.plan.membership.data_loss import data_at_risk, fuse_tripped
from etcd_operator.controllers.cluster.resources.desired import Recovery
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.members import Quorum, SeenMember
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating, timestamp
from etcd_operator.core.etcd.model import MemberReport

FIELD, ACCEPT = "spec.recovery.forceFrom", "spec.recovery.acceptDataLoss"
NO_IMAGE = (
    "the operator's own image is not known, and without a program of it etcd would drop the writes that the member had "
    "last; set AGENT_IMAGE on the operator"
)
#: How long the member that an etcd was rebuilt from may take to start before the quorum is told as lost once more.
COMES_UP = timedelta(seconds=60)


def standing_loss(judged: Judged) -> QuorumLost | None:
    """The loss that the status names already; `None` once a rebuild has answered it."""
    told = judged.seen.cluster.status.quorum_lost
    return None if told is None or _is_answered(judged, told) else told


def _is_answered(judged: Judged, loss: QuorumLost) -> bool:
    recovery = judged.blueprint.recovery
    return recovery is not None and not recovery.active and recovery.loss == timestamp(loss.since)


def is_rebuilding(judged: Judged) -> bool:
    """Whether a rebuild is under way, up to the moment when its member serves, or should have by now."""
    recovery, told = judged.blueprint.recovery, judged.seen.cluster.status.quorum_lost
    if recovery is None or recovery.active:
        return recovery is not None
    if told is None or not _is_answered(judged, told) or judged.membership.quorum is Quorum.HEALTHY:
        return False
    pod = judged.seen.objects.pods.get(recovery.member)
    if pod is None or is_terminating(pod):
        return True
    return judged.seen.at - datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) < COMES_UP


def is_called_off(judged: Judged) -> bool:
    """Whether a quorum answers, or has, since the members are being stopped for a rebuild: that loss is over.

    The status tells it first, as it names the loss no more. Else the request would count again once they have stopped.
    """
    recovery = judged.blueprint.recovery
    if recovery is None or recovery.state != "Stopping" or recovery.alone:
        return False
    return judged.membership.confirmed or judged.seen.cluster.status.quorum_lost is None


def named_loss(judged: Judged, *, lost: bool) -> QuorumLost | None:
    """The loss that the status is to name; `lost`: the quorum is told as lost in this very look.

    It stands until a quorum answers. What is asked for when it is first named was not asked because of it.
    """
    told, recovery = judged.seen.cluster.status.quorum_lost, judged.blueprint.recovery
    asked = judged.seen.cluster.spec.recovery.force_from
    if not judged.blueprint.bootstrapped or is_called_off(judged):
        return None
    if is_rebuilding(judged) and recovery is not None:
        return told or QuorumLost(since=datetime.fromisoformat(recovery.loss))
    if judged.membership.quorum is Quorum.HEALTHY:
        return None
    if told is not None and not _is_answered(judged, told):
        ignored = told.ignored_force_from if told.ignored_force_from == asked else None
        return told.model_copy(update={"ignored_force_from": ignored})
    if not lost:
        return None
    down = tuple(member.name for member in judged.membership.voters if member.down and _report(member) is None)
    return QuorumLost(since=judged.seen.at, members=down, ignored_force_from=asked)


def told_recovery(judged: Judged) -> RecoveryStatus | None:
    """The last rebuild, for the status."""
    recovery = judged.blueprint.recovery
    if recovery is None:
        return None
    return RecoveryStatus(
        force_from=recovery.member,
        loss=datetime.fromisoformat(recovery.loss),
        state=recovery.state,
        revision=recovery.revision or None,
    )


def way_out(judged: Judged) -> str:
    """What a person can do about a lost quorum, and what it would cost; empty where nobody answers who could help."""
    voters = judged.membership.voters
    if judged.blueprint.in_memory:
        return ""
    if best := max(survivors(judged), key=_index, default=None):
        return (
            f"; only if they are lost for good: {FIELD}: {best.name} rebuilds the etcd from that member's data, and "
            f"{cost(judged, best.name)}"
        )
    if at_risk := data_at_risk(judged):
        return f"; {at_risk}"
    if voters and all(without_data(judged, member) for member in voters):
        return (
            "; no member has any data left: restore a backup (EtcdRestore), put a volume that has it back, or, to "
            "begin with an empty etcd, delete the EtcdCluster and its PersistentVolumeClaims and apply it again"
        )
    return ""


def survivors(judged: Judged) -> list[SeenMember]:
    """The voters that answer, and whose data stays when they stop."""
    return [member for member in _answering(judged) if not without_data(judged, member)]


def cost(judged: Judged, name: str, *, accepted: bool = False) -> str:
    """What a rebuild from a member would lose, by what it says in this look.

    accepted: that the others may have more, so that nobody compares their logs.
    """
    report = report_of(judged, name)
    if report is None:
        return "how much of what was acknowledged is lost is not known"
    accepted = accepted or judged.seen.cluster.spec.recovery.accept_data_loss
    compared = [name] if accepted else [name, *(each.name for each in survivors(judged) if each.name != name)]
    others = [member.name for member in _answering(judged) if member.name not in compared]
    also = f", even if it reached {' or '.join(others)}" if others else ""
    reached = " or ".join(compared)
    return f"what was acknowledged after revision {report.revision} and never reached {reached} is lost{also}"


def loses(recovery: Recovery) -> str:
    """What a rebuild that is under way loses."""
    after = f"after revision {recovery.revision} " if recovery.revision else ""
    return f"writes acknowledged {after}that {recovery.member} has not got are lost"


def objection(judged: Judged, name: str) -> str:
    """Why the etcd must not be rebuilt from that member; empty when it may."""
    member = next((member for member in judged.membership.members if member.name == name), None)
    if member is None:
        return f"{name} is no member; the members are {', '.join(judged.blueprint.members)}"
    if judged.blueprint.in_memory:
        return f"{name} has its data in memory, where nothing can be rebuilt from: it would go with the pod"
    if gone := without_data(judged, member):
        return f"{name} has no data to rebuild from: {gone}"
    if member.role == "Learner":
        return f"{name} is a learner, which etcd cannot make the only voter"
    if member.foreign:
        return f"{name} serves another etcd cluster's data"
    if judged.seen.cluster.spec.recovery.accept_data_loss:
        return ""
    return _costs_too_much(judged, member)


def _costs_too_much(judged: Judged, member: SeenMember) -> str:
    """Why another member may be the better one, or is."""
    accept = f"or set {ACCEPT} to true"
    own = _report(member)
    if own is None:
        why = member.trouble.message if member.trouble else f"{member.name}: {member.why}"
        return f"how far the data of {member.name} goes is not known ({why}); wait until it answers, {accept}"
    best = max(_answering(judged), key=_index)
    report = _report(best)
    if report is not None and _index(best) > _index(member):
        lost = f"revisions {own.revision + 1} to {report.revision}" if report.revision > own.revision else "its changes"
        instead = f"set {FIELD} to {best.name}"
        if gone := without_data(judged, best):
            instead = f"{gone}: save it with an EtcdBackup"
        return f"{best.name} has newer data, {lost}; {instead}, {accept} and lose them"
    for other in judged.membership.voters:
        if _report(other) is None and not without_data(judged, other):
            return (
                f"{other.name} may have newer data and cannot be asked ({other.why}); wait until it answers, delete "
                f"PersistentVolumeClaim {judged.blueprint.names.claim(other.name)} if its data is lost for good, "
                f"{accept}: then {cost(judged, member.name, accepted=True)}"
            )
    return ""


def without_data(judged: Judged, member: SeenMember) -> str:
    """Why a member is proved to have no data that could be served; empty where it may have some."""
    claim = judged.seen.objects.claims.get(judged.blueprint.names.claim(member.name))
    if claim is None:
        return "its volume is gone"
    if is_terminating(claim):
        return "its volume was deleted, and goes with its pod"
    if claim.get("status", {}).get("phase") == "Lost":
        return "its volume is lost"
    return fuse_tripped(judged, member) if _report(member) is None else ""


def report_of(judged: Judged, name: str) -> MemberReport | None:
    """What a member said of itself in this look."""
    return next((_report(member) for member in judged.membership.members if member.name == name), None)


def _answering(judged: Judged) -> list[SeenMember]:
    return [member for member in judged.membership.voters if _report(member) is not None and not member.foreign]


def _report(member: SeenMember) -> MemberReport | None:
    return member.answer.status if member.answer else None


def _index(member: SeenMember) -> int:
    report = _report(member)
    return report.raft_index if report else 0
