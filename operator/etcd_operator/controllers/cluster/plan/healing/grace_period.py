"""How long a member has been unwell, as far as the operator saw it; and what would help it.

Pure. The count stands in the status, so that it outlives the operator. Unknown is not down: it runs only in looks in
which a quorum answered the operator while Kubernetes too finds the member not ready. Of a break in which nobody looked
one step counts; and where Kubernetes does not attest that the member was not ready all through it, the count starts
over.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

from etcd_operator.api import MemberStatus
from etcd_operator.controllers.cluster.plan.membership.changes import is_caught_up
from etcd_operator.controllers.cluster.plan.rollout import runs_what_is_new
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import etcd_container, is_unready_for_others, ready_changed
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import AWAY
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.views import is_ready

#: The count is written down each time that this part of replaceAfter has passed, but not more often than that.
STEP, SHORTEST_STEP = 10, timedelta(seconds=2)
#: Looks at an ill cluster are four seconds apart at the most, and take about as long when members hang: a longer break
#: between two of them was one in which nobody looked.
BREAK = timedelta(seconds=8)
#: What a person has to mend, or waits for with a reason: told by `Trouble`. Of all that keeps a process from running
#: only an end that nobody can explain may well be one of the member's own data.
CURABLE = {"EtcdExited"}


class Cure(Enum):
    """What may well help a member that stays unwell."""

    #: Another member in its place.
    REPLACE = "replace"
    #: A new process on its data: it was restarted for a change, and a new member would run what is new as well.
    RESTART = "restart"


@dataclass(frozen=True, kw_only=True, slots=True)
class Unwell:
    """`since` when the count runs, moved on by every break, and `until` when that is written down."""

    since: datetime
    until: datetime


def unwell(state: ClusterState, member: MemberState) -> Unwell | None:
    """The count of this member as of this look; `None` for one that is well or would not be helped."""
    patience, now = state.observed.cluster.spec.healing.patience, state.observed.at
    if patience is None or member.healthy or member.listed is None or not state.desired.bootstrapped:
        return None
    if member is state.membership.leader:
        return None  # the others follow it, whoever else does not hear it
    standing = _standing(state, member)
    if not state.membership.confirmed:
        return standing
    if not _is_not_ready(state, member) or cure(state, member) is None:
        return None
    if standing is None or standing.until > now:
        return Unwell(since=now, until=now)
    passed, step = now - standing.until, max(SHORTEST_STEP, patience / STEP)
    if passed < step:
        return standing
    if passed < step + BREAK:
        return Unwell(since=standing.since, until=now)
    attested = _was_not_ready_since(member, standing.until)
    # Where hundreds of clusters have members that hang, every pause is a break: the count is to go on all the same.
    return Unwell(since=standing.since + passed - step if attested else now, until=now)


def unwell_for(state: ClusterState, member: MemberState) -> timedelta:
    """How long a member has been seen unwell without a break."""
    found = unwell(state, member)
    return state.observed.at - found.since if found else timedelta(0)


def cure_due(state: ClusterState, member: MemberState) -> datetime | None:
    """When the member gets its `cure` unless it recovers; `None` where nothing would help.

    Each new process has as long as the first one.
    """
    found, patience = unwell(state, member), state.observed.cluster.spec.healing.patience
    if found is None or patience is None or not state.membership.confirmed:
        return None
    began = _running_since(member) if cure(state, member) is Cure.RESTART else None
    return max(found.since, began or found.since) + patience


def cure(state: ClusterState, member: MemberState) -> Cure | None:
    """What may well make this member run; `None` where a person has to mend something, or nothing is wrong.

    Where its node is away, a new one runs on another. Else it would run in the same place, from the same image and
    settings: only what is wrong with the old process and its directory is cured.
    """
    if state.observed.cluster.spec.paused or member.foreign or state.membership.alarmed:
        return None
    if is_cut_off(state, member):
        return Cure.REPLACE
    if member.name in state.observed.defragmented:
        return None  # it answers nobody for as long as that takes
    if member.role == "Learner" or member.pod is None:
        return None
    if is_terminating(member.pod) and member.name in state.observed.places:
        return None  # its node is there, and ends it some time
    if runs_what_is_new(state, member) and not state.desired.in_memory:
        hangs = member.problem is None and etcd_container(member.pod).get("started") and not is_terminating(member.pod)
        return Cure.RESTART if hangs and not _catches_up(state, member) else None
    curable = "nodeName" in member.pod["spec"] and (member.problem is None or member.problem.reason in CURABLE)
    return Cure.REPLACE if curable else None


def _catches_up(state: ClusterState, member: MemberState) -> bool:
    """Whether it hears the leader and lags: it may be getting a snapshot, which each new process would begin anew."""
    report = member.answer.status if member.answer else None
    return report is not None and report.leader_id != 0 and not is_caught_up(state, member)


def is_cut_off(state: ClusterState, member: MemberState) -> bool:
    """Whether its volume can be mounted on no node just now, or the node of its pod is away."""
    place = state.observed.places.get(member.name)
    return place is not None and not AWAY.isdisjoint({place.home, place.node})


def whereabouts(state: ClusterState, member: MemberState) -> str:
    """Which node keeps a member away, to be added to a sentence about it; empty where none does."""
    place = state.observed.places.get(member.name)
    if place is not None and place.node in AWAY:
        return f"; its node {member.node} is {place.node.value}"
    return f"; its volume is on {place.homes}, which is {place.home.value}" if place and place.home in AWAY else ""


def has_just_started(member: MemberState, now: datetime, within: timedelta) -> bool:
    """Whether its container runs only since a moment ago, and may be about to be well."""
    began = _running_since(member)
    return began is not None and now - began < within


def _running_since(member: MemberState) -> datetime | None:
    running = etcd_container(member.pod).get("state", {}).get("running") if member.pod else None
    return datetime.fromisoformat(running["startedAt"]) if running else None


def _standing(state: ClusterState, member: MemberState) -> Unwell | None:
    """The count in the status that stands, if it is that of this very member."""
    told: MemberStatus | None = next(
        (each for each in state.observed.cluster.status.members if each.name == member.name), None
    )
    if told is None or told.unwell_since is None or told.unwell_until is None or member.listed is None:
        return None
    return Unwell(since=told.unwell_since, until=told.unwell_until) if told.id == hex_id(member.listed.id) else None


def _is_not_ready(state: ClusterState, member: MemberState) -> bool:
    """Whether Kubernetes finds etcd itself not ready, or its node away."""
    if member.pod is None or is_terminating(member.pod) or is_cut_off(state, member):
        return True
    return not is_ready(member.pod) and not is_unready_for_others(member.pod)


def _was_not_ready_since(member: MemberState, moment: datetime) -> bool:
    """Whether Kubernetes has found this very pod not ready ever since."""
    pod = member.pod or {}
    made, changed = pod.get("metadata", {}).get("creationTimestamp"), ready_changed(pod)
    return made is not None and changed is not None and max(datetime.fromisoformat(made), changed) <= moment
