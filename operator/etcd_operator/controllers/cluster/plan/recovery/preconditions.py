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
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating, timestamp
from etcd_operator.core.etcd.model import MemberReport

FIELD, ACCEPT = "spec.recovery.forceFrom", "spec.recovery.acceptDataLoss"
NO_IMAGE = (
    "the operator's own image is not known, and without a program of it etcd would drop the writes that the member had "
    "last; set AGENT_IMAGE on the operator"
)
#: How long the member that an etcd was rebuilt from may take to start before the quorum is told as lost once more.
COMES_UP = timedelta(seconds=60)


def standing_loss(state: ClusterState) -> QuorumLost | None:
    """The loss that the status names already; `None` once a rebuild has answered it."""
    told = state.observed.cluster.status.quorum_lost
    return None if told is None or _is_answered(state, told) else told


def _is_answered(state: ClusterState, loss: QuorumLost) -> bool:
    recovery = state.desired.recovery
    return recovery is not None and not recovery.active and recovery.loss == timestamp(loss.since)


def is_rebuilding(state: ClusterState) -> bool:
    """Whether a rebuild is under way, up to the moment when its member serves, or should have by now."""
    recovery, told = state.desired.recovery, state.observed.cluster.status.quorum_lost
    if recovery is None or recovery.active:
        return recovery is not None
    if told is None or not _is_answered(state, told) or state.membership.quorum is Quorum.HEALTHY:
        return False
    pod = state.observed.objects.pods.get(recovery.member)
    if pod is None or is_terminating(pod):
        return True
    return state.observed.at - datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) < COMES_UP


def is_called_off(state: ClusterState) -> bool:
    """Whether a quorum answers, or has, since the members are being stopped for a rebuild: that loss is over.

    The status tells it first, as it names the loss no more. Else the request would count again once they have stopped.
    """
    recovery = state.desired.recovery
    if recovery is None or recovery.state != "Stopping" or recovery.alone:
        return False
    return state.membership.confirmed or state.observed.cluster.status.quorum_lost is None


def named_loss(state: ClusterState, *, lost: bool) -> QuorumLost | None:
    """The loss that the status is to name; `lost`: the quorum is told as lost in this very look.

    It stands until a quorum answers. What is asked for when it is first named was not asked because of it.
    """
    told, recovery = state.observed.cluster.status.quorum_lost, state.desired.recovery
    asked = state.observed.cluster.spec.recovery.force_from
    if not state.desired.bootstrapped or is_called_off(state):
        return None
    if is_rebuilding(state) and recovery is not None:
        return told or QuorumLost(since=datetime.fromisoformat(recovery.loss))
    if state.membership.quorum is Quorum.HEALTHY:
        return None
    if told is not None and not _is_answered(state, told):
        ignored = told.ignored_force_from if told.ignored_force_from == asked else None
        return told.model_copy(update={"ignored_force_from": ignored})
    if not lost:
        return None
    down = tuple(member.name for member in state.membership.voters if member.down and _report(member) is None)
    return QuorumLost(since=state.observed.at, members=down, ignored_force_from=asked)


def told_recovery(state: ClusterState) -> RecoveryStatus | None:
    """The last rebuild, for the status."""
    recovery = state.desired.recovery
    if recovery is None:
        return None
    return RecoveryStatus(
        force_from=recovery.member,
        loss=datetime.fromisoformat(recovery.loss),
        state=recovery.state,
        revision=recovery.revision or None,
    )


def way_out(state: ClusterState) -> str:
    """What a person can do about a lost quorum, and what it would cost; empty where nobody answers who could help."""
    voters = state.membership.voters
    if state.desired.in_memory:
        return ""
    if best := max(survivors(state), key=_index, default=None):
        return (
            f"; only if they are lost for good: {FIELD}: {best.name} rebuilds the etcd from that member's data, and "
            f"{cost(state, best.name)}"
        )
    if at_risk := data_at_risk(state):
        return f"; {at_risk}"
    if voters and all(without_data(state, member) for member in voters):
        return (
            "; no member has any data left: restore a backup (EtcdRestore), put a volume that has it back, or, to "
            "begin with an empty etcd, delete the EtcdCluster and its PersistentVolumeClaims and apply it again"
        )
    return ""


def survivors(state: ClusterState) -> list[MemberState]:
    """The voters that answer, and whose data stays when they stop."""
    return [member for member in _answering(state) if not without_data(state, member)]


def cost(state: ClusterState, name: str, *, accepted: bool = False) -> str:
    """What a rebuild from a member would lose, by what it says in this look.

    accepted: that the others may have more, so that nobody compares their logs.
    """
    report = report_of(state, name)
    if report is None:
        return "how much of what was acknowledged is lost is not known"
    accepted = accepted or state.observed.cluster.spec.recovery.accept_data_loss
    compared = [name] if accepted else [name, *(each.name for each in survivors(state) if each.name != name)]
    others = [member.name for member in _answering(state) if member.name not in compared]
    also = f", even if it reached {' or '.join(others)}" if others else ""
    reached = " or ".join(compared)
    return f"what was acknowledged after revision {report.revision} and never reached {reached} is lost{also}"


def loses(recovery: Recovery) -> str:
    """What a rebuild that is under way loses."""
    after = f"after revision {recovery.revision} " if recovery.revision else ""
    return f"writes acknowledged {after}that {recovery.member} has not got are lost"


def objection(state: ClusterState, name: str) -> str:
    """Why the etcd must not be rebuilt from that member; empty when it may."""
    member = next((member for member in state.membership.members if member.name == name), None)
    if member is None:
        return f"{name} is no member; the members are {', '.join(state.desired.members)}"
    if state.desired.in_memory:
        return f"{name} has its data in memory, where nothing can be rebuilt from: it would go with the pod"
    if gone := without_data(state, member):
        return f"{name} has no data to rebuild from: {gone}"
    if member.role == "Learner":
        return f"{name} is a learner, which etcd cannot make the only voter"
    if member.foreign:
        return f"{name} serves another etcd cluster's data"
    if state.observed.cluster.spec.recovery.accept_data_loss:
        return ""
    return _costs_too_much(state, member)


def _costs_too_much(state: ClusterState, member: MemberState) -> str:
    """Why another member may be the better one, or is."""
    accept = f"or set {ACCEPT} to true"
    own = _report(member)
    if own is None:
        why = member.problem.message if member.problem else f"{member.name}: {member.why}"
        return f"how far the data of {member.name} goes is not known ({why}); wait until it answers, {accept}"
    best = max(_answering(state), key=_index)
    report = _report(best)
    if report is not None and _index(best) > _index(member):
        lost = f"revisions {own.revision + 1} to {report.revision}" if report.revision > own.revision else "its changes"
        instead = f"set {FIELD} to {best.name}"
        if gone := without_data(state, best):
            instead = f"{gone}: save it with an EtcdBackup"
        return f"{best.name} has newer data, {lost}; {instead}, {accept} and lose them"
    for other in state.membership.voters:
        if _report(other) is None and not without_data(state, other):
            return (
                f"{other.name} may have newer data and cannot be asked ({other.why}); wait until it answers, delete "
                f"PersistentVolumeClaim {state.desired.names.claim(other.name)} if its data is lost for good, "
                f"{accept}: then {cost(state, member.name, accepted=True)}"
            )
    return ""


def without_data(state: ClusterState, member: MemberState) -> str:
    """Why a member is proved to have no data that could be served; empty where it may have some."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
    if claim is None:
        return "its volume is gone"
    if is_terminating(claim):
        return "its volume was deleted, and goes with its pod"
    if claim.get("status", {}).get("phase") == "Lost":
        return "its volume is lost"
    return fuse_tripped(state, member) if _report(member) is None else ""


def report_of(state: ClusterState, name: str) -> MemberReport | None:
    """What a member said of itself in this look."""
    return next((_report(member) for member in state.membership.members if member.name == name), None)


def _answering(state: ClusterState) -> list[MemberState]:
    return [member for member in state.membership.voters if _report(member) is not None and not member.foreign]


def _report(member: MemberState) -> MemberReport | None:
    return member.answer.status if member.answer else None


def _index(member: MemberState) -> int:
    report = _report(member)
    return report.raft_index if report else 0
