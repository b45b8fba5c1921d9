"""Rebuilding the etcd from one member's data, after the quorum was lost for good and a person asked for it.

Pure. Five states, each written on ConfigMap and StatefulSet before anything is done that belongs to it:

Stopping: the StatefulSet runs nobody any more. Until every pod that could be an old member is gone from the API server,
nothing is changed: old voters could still form the old quorum, under the same cluster ID. Where several members are
left, their logs are compared then. All this can be taken back.
Forcing: the roster has the one member, the other volumes are marked as removed members', and a pod beside the
StatefulSet makes the member the only one. That pod is ready when it answers a linearizable read all alone.
Bumping, Switched: the data is copied with a higher revision, see `recovery_bump`.
Rebuilt: the StatefulSet runs again: the one member with its fuse, and the others as new
members in new directories, as in any growth.

Nothing here is done unless the status named the loss first and the request came after that.
"""

from dataclasses import replace

from etcd_operator.controllers.cluster.plan.common.shutdown import (
    correct_config_map,
    correct_stateful_set,
    going,
    record,
    standing_pods,
    still_there,
)
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.plan.recovery.bump import begin_bump, bump_revision, complete_switch
from etcd_operator.controllers.cluster.plan.recovery.preconditions import (
    ACCEPT,
    FIELD,
    NO_IMAGE,
    cost,
    is_called_off,
    loses,
    objection,
    report_of,
    standing_loss,
    survivors,
)
from etcd_operator.controllers.cluster.plan.recovery.source_selection import compare_logs, is_comparing, reads_log
from etcd_operator.controllers.cluster.plan.storage.retention import put_aside
from etcd_operator.controllers.cluster.resources.desired import MemberRecord, Recovery
from etcd_operator.controllers.cluster.resources.helpers.recovery_pod import recovery_pod
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import pod_trouble
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.controllers.cluster.state.records.cluster import (
    MEMBER,
    MEMBER_REMOVED,
    annotations,
    is_terminating,
    timestamp,
    volume_record,
)
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.views import is_ready


def recover(state: ClusterState) -> Plan | None:
    """The next step of a rebuild that was asked for or is under way; no other rule speaks meanwhile."""
    recovery = state.desired.recovery
    if recovery is None or not recovery.active:
        return _take_away_pods(state) or _begin(state)
    if recovery.state == "Switched":
        return _take_away_pods(state) or complete_switch(state, recovery)
    if (again := _begin_from_another(state, recovery)) is not None:
        return again
    if recovery.state == "Stopping":
        return _stop(state, recovery)
    if recovery.state == "Bumping":
        return bump_revision(state, recovery)
    return _force(state, recovery)


def refusal(state: ClusterState) -> str:
    """Why what spec.recovery asks for is not done; empty when it is done, or nothing is asked for."""
    asked, loss, recovery = (
        state.observed.cluster.spec.recovery.force_from,
        standing_loss(state),
        state.desired.recovery,
    )
    if not asked or loss is None or not state.desired.bootstrapped:
        return ""
    if recovery is not None and recovery.active:
        return "" if _is_done(state, recovery) else _no_other(state, recovery, asked)
    if state.membership.quorum is Quorum.HEALTHY:
        return ""
    if asked == loss.ignored_force_from:
        return (
            f"{FIELD} was {asked} before this loss was named, and does not count for it: take it out and set it again "
            "if this loss is for good as well"
        )
    if state.membership.quorum is Quorum.UNKNOWN:
        return "it is not known whether the quorum is lost: some members are silent and may serve clients"
    return NO_IMAGE if not state.observed.agent_image else objection(state, asked)


def idle_wish(state: ClusterState) -> str:
    """That a wish for a rebuild stands in the spec and does nothing, to end a sentence; empty where none does."""
    asked, recovery = state.observed.cluster.spec.recovery.force_from, state.desired.recovery
    if not asked or state.membership.quorum is not Quorum.HEALTHY or (recovery is not None and recovery.active):
        return ""
    return f"; {FIELD}: {asked} does nothing while there is a quorum, and will not count for a later loss: take it out"


def _begin(state: ClusterState) -> Plan | None:
    """Write down that the etcd is to be rebuilt, for which loss and from whom; from here on the request is used up."""
    asked, loss = state.observed.cluster.spec.recovery.force_from, standing_loss(state)
    if not asked or loss is None or state.membership.quorum is not Quorum.LOST or refusal(state):
        return None
    report, left = report_of(state, asked), tuple(member.name for member in survivors(state))
    recovery = Recovery(
        loss=timestamp(loss.since),
        member=asked,
        state="Stopping",
        revision=report.revision if report else 0,
        rivals=left if set(left) > {asked} else (),
    )
    lost = cost(state, asked)
    reason = f"rebuilding the etcd from {asked} alone, as {FIELD} asks: {lost}; all members are stopped first"
    return record(replace(state.desired, recovery=recovery), reason)


def _begin_from_another(state: ClusterState, recovery: Recovery) -> Plan | None:
    """Start over from another member, when the user names one and accepts what is lost: nobody can be asked now."""
    asked = state.observed.cluster.spec.recovery.force_from
    if not asked or _is_done(state, recovery) or _no_other(state, recovery, asked):
        return None
    alone = recovery.alone or recovery.state != "Stopping"
    other = replace(recovery, member=asked, state="Stopping", revision=0, alone=alone, rivals=(), asked="")
    reason = f"rebuilding the etcd from {asked} instead of {recovery.member}, as {FIELD} asks now: {cost(state, asked)}"
    return record(replace(state.desired, recovery=other), reason)


def _is_done(state: ClusterState, recovery: Recovery) -> bool:
    """Whether a rebuild under way is what the spec asks for: from the member that it names, or from a better one."""
    wish = state.observed.cluster.spec.recovery
    return wish.force_from == recovery.member or (wish.force_from == recovery.asked and not wish.accept_data_loss)


def _no_other(state: ClusterState, recovery: Recovery, asked: str) -> str:
    """Why a rebuild that has begun does not go on from another member."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(asked))
    if claim is None or is_terminating(claim) or annotations(claim).get(n.CLUSTER_ID) != state.desired.cluster_id:
        return f"the rebuild from {recovery.member} goes on: {asked} has no volume with this etcd's data"
    if not state.observed.cluster.spec.recovery.accept_data_loss:
        return (
            f"the rebuild from {recovery.member} goes on: how far the data of {asked} goes cannot be asked any more; "
            "set spec.recovery.acceptDataLoss to true to rebuild from it all the same"
        )
    return ""


def _stop(state: ClusterState, recovery: Recovery) -> Plan:
    """Stop all members, unless a quorum is back or the request was taken back; go on when every old pod is gone."""
    desired = state.desired
    if is_called_off(state) and state.observed.cluster.status.quorum_lost is not None:
        return Plan(waiting=f"{_stage(recovery)}: a quorum answers again")  # the status is written after each look
    withdrawn = "" if state.observed.cluster.spec.recovery.force_from else f"{FIELD} was taken out"
    back = "a quorum answers again" if is_called_off(state) else withdrawn
    if back and not recovery.alone:
        return record(replace(desired, recovery=None), f"the etcd is not rebuilt: {back}")
    if steps := correct_stateful_set(state, f"the members are stopped, to rebuild the etcd from {recovery.member}"):
        return Plan(steps=steps)
    comparing = is_comparing(state, recovery)
    standing = [pod for pod in standing_pods(state) if not (comparing and reads_log(pod, recovery))]
    if awaited := still_there(state, standing):
        return Plan(steps=_deletions(state, standing), waiting=f"{_stage(recovery)}: {awaited}")
    if comparing:
        return compare_logs(state, recovery)
    seat = desired.member_records.get(recovery.member) or _seat_on_volume(state, recovery.member)
    alone = replace(
        desired,
        members=(recovery.member,),
        member_records={recovery.member: replace(seat, joining=False)},
        recovery=replace(recovery, state="Forcing"),
    )
    return record(alone, f"no old member runs any more: {recovery.member} becomes the only one")


def _force(state: ClusterState, recovery: Recovery) -> Plan:
    """Mark the other volumes, then make the member the only one; when it is, write that down."""
    desired, names = state.desired, state.desired.names
    files = correct_config_map(state, "the file that makes a member the only one")
    if steps := (*files, *correct_stateful_set(state, "the members stay stopped")):
        return Plan(steps=steps)
    mine = names.recovery_pod(recovery.member)
    if standing := [pod for pod in standing_pods(state) if not _is_of(pod, mine, recovery)]:
        return Plan(steps=_deletions(state, standing), waiting=f"{_stage(recovery)}: {going(standing[0])}")
    if steps := _marks(state, recovery):
        return Plan(steps=steps)
    pod = state.observed.objects.other_pods.get(mine)
    if pod is None and not state.observed.agent_image:
        return Plan(waiting=f"{_stage(recovery)}: {NO_IMAGE}")
    if pod is None:
        manifest = with_hash(recovery_pod(desired, recovery, state.observed.agent_image))
        reason = f"pod {mine} makes {recovery.member} the only member: {loses(recovery)}"
        return Plan(steps=(Apply(manifest=manifest, absent=True, reason=reason),))
    if is_terminating(pod) or pod.get("status", {}).get("phase") in ("Failed", "Succeeded"):
        return Plan(steps=_deletions(state, [pod]), waiting=f"{_stage(recovery)}: {going(pod)}")
    if not is_ready(pod):
        return Plan(waiting=f"{_stage(recovery)}: {_trouble(state, pod) or f'{mine} starts'}")
    return begin_bump(state, recovery)


def _take_away_pods(state: ClusterState) -> Plan | None:
    """Let the pods of a rebuild that is over go, before any member runs from the same volume."""
    over = [pod for pod in state.observed.objects.other_pods.values() if n.RECOVERY in annotations(pod)]
    if not over:
        return None
    return Plan(steps=_deletions(state, over), waiting=f"Starting the members after the rebuild: {going(over[0])}")


def _is_of(pod: n.Manifest, name: str, recovery: Recovery) -> bool:
    return _name(pod) == name and annotations(pod).get(n.RECOVERY) == recovery.loss


def _deletions(state: ClusterState, pods: list[n.Manifest]) -> tuple[Step, ...]:
    """Take away pods of a rebuild; members' own are left to their StatefulSet."""
    return tuple(
        Delete.of("Pod", pod, "the rebuild does not need it any more")
        for pod in pods
        if n.RECOVERY in annotations(pod) and not is_terminating(pod)
    )


def _marks(state: ClusterState, recovery: Recovery) -> tuple[Step, ...]:
    """Record on the volumes who is a member now, so that no adoption ever starts the old ones again."""
    steps = []
    for name, claim in state.observed.objects.claims.items():
        member = state.desired.names.member_of_claim(name)
        if member is None or is_terminating(claim):
            continue
        found = annotations(claim)
        wanted = {n.MEMBER_STATE: MEMBER, n.MEMBERS: recovery.member}
        wanted |= put_aside(found, found.get(n.INCARNATION, ""), state.observed.at)
        if member != recovery.member:
            record = volume_record(claim, member)
            if record is None or record.cluster_id != state.desired.cluster_id:
                continue
            wanted = {n.MEMBER_STATE: MEMBER_REMOVED, **put_aside(found, "", state.observed.at)}
        if any(found.get(key) != value for key, value in wanted.items()):
            reason = f"{recovery.member} is to be the only member; what is on this volume is kept aside"
            steps.append(Annotate.of("PersistentVolumeClaim", claim, reason, annotations=wanted))
    return tuple(steps)


def _seat_on_volume(state: ClusterState, member: str) -> MemberRecord:
    """Where a member's data is that the roster has no more, because another one was to be the only one before."""
    found = annotations(state.observed.objects.claims.get(state.desired.names.claim(member)))
    incarnation = found.get(n.INCARNATION) or state.desired.bootstrap_id
    return MemberRecord(directory_id=incarnation, member_id=found.get(n.MEMBER_ID, ""))


def _trouble(state: ClusterState, pod: n.Manifest) -> str:
    problem = pod_trouble(pod, state.observed.complaints, state.observed.at)
    other = f"another member can be named in {FIELD}, with {ACCEPT}: true"
    return f"{problem.message}; {other}" if problem else ""


def _stage(recovery: Recovery) -> str:
    if recovery.state == "Stopping":
        return f"Rebuilding from {recovery.member}: stopping all members"
    return f"Rebuilding from {recovery.member}: making it the only member"


def _name(pod: n.Manifest) -> str:
    return str(pod["metadata"]["name"])
