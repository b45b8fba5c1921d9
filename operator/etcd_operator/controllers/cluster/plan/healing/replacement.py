"""Replacing members that stay away or whose node is gone: who is given up when, and what becomes of the volume.

Pure. etcd's list changes first: once the removal of a member is acknowledged, it can never take part again, whatever
still runs of it on a node that nobody reaches. Only then its pod and its claim are taken away, so that Kubernetes can
make new ones elsewhere; the old volume is kept. A claim carries the mark of the member that was given up on it, so that
each step follows from what is seen.
"""

from collections.abc import Container, Iterable
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Delete, Plan, RetainVolume, Step
from etcd_operator.controllers.cluster.plan.healing.grace_period import (
    Cure,
    cure,
    cure_due,
    has_just_started,
    is_cut_off,
    unwell_for,
    whereabouts,
)
from etcd_operator.controllers.cluster.plan.membership.changes import (
    behind,
    kept_data,
    missing_members,
    removal,
    restart_goes_first,
    too_few_to_add,
    wanted_members,
)
from etcd_operator.controllers.cluster.plan.rollout import move_file
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import AWAY, Nodes, Placement
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import is_ready

#: A process that began so lately may be about to be well.
STARTING = timedelta(seconds=60)
#: How long a pod may outlast its deletion where nothing is known of its node.
OVERDUE = timedelta(seconds=30)


def replace_member_of_a_lost_node(state: ClusterState) -> Plan | None:
    """Replace a member at once whose volume is tied to nodes of which none exists any more."""
    for member in state.membership.members:
        place = state.observed.places.get(member.name)
        if place is None or place.home is not Nodes.GONE or member.healthy or _is_given_up(state, member):
            continue
        reason = f"its volume is on {place.homes}, which is no node of this Kubernetes any more"
        if member.name in wanted_members(state) and (plan := _replacement(state, member, reason)):
            return plan
    return None


def restart_member_that_hangs(state: ClusterState) -> Plan | None:
    """Give a member a new process that hangs since it was restarted for a change: that waits for it, and so do others.

    A liveness probe cannot do that: it would end members while a quorum is lost.
    """
    for member in state.membership.members:
        if not _is_due(state, member, Cure.RESTART) or member.pod is None:
            continue
        if has_just_started(member, state.observed.at, STARTING) or not state.membership.survives_without(member):
            continue
        desired, patience = state.desired, state.observed.cluster.spec.healing.replace_after
        reason = f"hangs since its restart, for longer than spec.healing.replaceAfter ({patience}): {member.why}"
        own = desired.revision_of(member.name)
        if desired.template_revision != own:
            if own != desired.target_revision or desired.member_record(member.name).replaces(member.pod):
                continue  # the template is that of one that lacks its pod: what that needs is other rules' work
            return Plan(steps=(move_file(desired, member, f"{member.name} {reason}"),))
        return Plan(steps=(Delete.of("Pod", member.pod, f"it {reason}"),))
    return None


def _is_due(state: ClusterState, member: MemberState, wanted: Cure) -> bool:
    due = cure_due(state, member)
    return due is not None and due <= state.observed.at and cure(state, member) is wanted


def replace_unwell_member(state: ClusterState) -> Plan | None:
    """Replace the member that has been unwell for spec.healing.replaceAfter; the one that has been for longest."""
    for member in sorted(state.membership.members, key=lambda each: unwell_for(state, each), reverse=True):
        if not _is_due(state, member, Cure.REPLACE) or _waits_its_turn(state, member):
            continue
        if member.name not in wanted_members(state):
            continue
        if has_just_started(member, state.observed.at, STARTING) and not is_cut_off(state, member):
            continue
        where = whereabouts(state, member)
        patience = state.observed.cluster.spec.healing.replace_after
        reason = f"unwell for longer than spec.healing.replaceAfter ({patience}): {member.why}{where}"
        if plan := _replacement(state, member, reason):
            return plan
    return None


def _is_waited_for(state: ClusterState, member: MemberState) -> bool:
    """Whether those that are to be added wait for this member to be well, or for another in its place."""
    return member.name in behind(state) or too_few_to_add(state) or restart_goes_first(state)


def _waits_its_turn(state: ClusterState, member: MemberState) -> bool:
    """One voter at a time. A learner waits for nobody: no quorum counts on it, and others may be waiting for it."""
    if member.role == "Learner":
        return False
    return bool(state.membership.learners or (missing_members(state) and not _is_waited_for(state, member)))


def _replacement(state: ClusterState, member: MemberState, reason: str) -> Plan | None:
    """Mark the claim of a member whose node is away, then remove the member; the next looks do the rest."""
    kept = "" if is_cut_off(state, member) else kept_data(state, member)
    plan = removal(state, member, (), reason + kept)
    claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
    if plan is None or claim is None or is_terminating(claim) or not is_cut_off(state, member):
        return plan
    mark = _mark(member)
    if annotations(claim).get(n.ABANDONED) == mark:
        return plan
    told = f"member {member.name} is given up: {reason}"
    return Plan(steps=(Annotate.of("PersistentVolumeClaim", claim, told, annotations={n.ABANDONED: mark}),))


def _mark(member: MemberState) -> str:
    """Which member is given up, and the pod that ran it; of a later pod of the name the mark says nothing."""
    pod = member.pod["metadata"]["uid"] if member.pod else ""
    return f"{hex_id(member.listed.id) if member.listed else ''}/{pod}"


def _abandoned(state: ClusterState, member: str) -> tuple[str, str]:
    """The member ID and the pod that a member's claim was given up with, once etcd has removed it; else nothing."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(member))
    given_up, _, pod = annotations(claim).get(n.ABANDONED, "").partition("/")
    members = state.membership
    if not given_up or not members.confirmed or members.list is None:
        return "", ""
    return ("", "") if any(hex_id(each.id) == given_up for each in members.list.members) else (given_up, pod)


def _is_given_up(state: ClusterState, member: MemberState) -> bool:
    """Whether the claim is that of a member that was removed already: it goes, and tells nothing of the new one."""
    claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
    return is_terminating(claim) or bool(_abandoned(state, member.name)[0])


def move_volumes_of_removed_members(state: ClusterState) -> Plan | None:
    """Take the claim away that holds a new member on a node that is gone or away; its PersistentVolume is kept.

    Where the node came back meanwhile, the new member starts there, in a directory of its own.
    """
    # Before its file is written, a pod that was made would read the one before.
    joining = [name for name in wanted_members(state) if state.desired.member_record(name).joining]
    return _departures(state, (name for name in joining if _abandoned(state, name)[0]), AWAY)


def move_founders_of_lost_nodes(state: ClusterState) -> Plan | None:
    """Take the claim away that holds a founder on a node that is gone for good, or the bootstrap waits for ever.

    Where etcd takes its new, empty directory for that of a member that lost its data, the bootstrap starts over.
    """
    if state.desired.bootstrapped:
        return None
    return _departures(state, state.desired.members, (Nodes.GONE,))


def _departures(state: ClusterState, members: Iterable[str], homes: Container[Nodes]) -> Plan | None:
    """Let those leave their claims whose volumes are bound to such nodes."""
    steps: list[Step] = []
    for name in members:
        claim, place = (
            state.observed.objects.claims.get(state.desired.names.claim(name)),
            state.observed.places.get(name),
        )
        if claim is None or place is None or is_terminating(claim) or place.home not in homes:
            continue
        # A pending claim can name a PersistentVolume that is bound to another claim.
        if claim.get("status", {}).get("phase") == "Bound" and place.volume == claim["spec"].get("volumeName"):
            steps.append(_departure(claim, place, name))
    return Plan(steps=tuple(steps)) if steps else None


def _departure(claim: n.Manifest, place: Placement, member: str) -> Step:
    where = f"on {place.homes}, which is {'no node any more' if place.home is Nodes.GONE else 'not ready'}"
    if not place.retained:
        reason = f"it holds the old data of {member}, {where}"
        return RetainVolume(volume=place.volume, uid=place.uid, reason=f"{reason}; delete it when nobody needs that")
    reason = f"{member} is replaced on another node; the old volume {place.volume} is kept {where}"
    return Delete.of("PersistentVolumeClaim", claim, reason)


def free_names_of_stranded_pods(state: ClusterState) -> Plan | None:
    """Take away pods of removed members that no kubelet will: a StatefulSet makes no second pod of the name.

    What may still run there is no member of the etcd any more, so it does no harm.
    """
    steps = tuple(
        Delete.of("Pod", member.pod, "the member that it ran was removed, and its node does not answer", grace=0)
        for member in state.membership.members
        if member.pod is not None and _was_removed(state, member) and _is_stranded(state, member)
    )
    return Plan(steps=steps) if steps else None


def _was_removed(state: ClusterState, member: MemberState) -> bool:
    """Whether the pod ran a member that etcd's list does not have any more: it had a fuse, or bears the mark."""
    if not state.membership.confirmed or member.pod is None:
        return False
    if _abandoned(state, member.name)[1] == member.pod["metadata"]["uid"]:
        return True
    had_fuse = bool(annotations(member.pod).get(n.FILES_REFRESHED))
    return had_fuse and state.desired.member_record(member.name).joining


def _is_stranded(state: ClusterState, member: MemberState) -> bool:
    place = state.observed.places.get(member.name)
    if place is not None and place.node is not None:
        return place.node in AWAY
    deleted = (member.pod or {})["metadata"].get("deletionTimestamp")
    return bool(deleted) and state.observed.at - datetime.fromisoformat(deleted) > OVERDUE


def forget_what_was_given_up(state: ClusterState) -> Plan | None:
    """Take the mark off a claim on which the new member serves."""
    steps = []
    for member in state.membership.members:
        claim = state.observed.objects.claims.get(state.desired.names.claim(member.name))
        if claim is None or not annotations(claim).get(n.ABANDONED) or is_terminating(claim):
            continue
        if member.healthy and member.pod is not None and is_ready(member.pod):
            reason = f"member {member.name} serves from this volume"
            steps.append(Annotate.of("PersistentVolumeClaim", claim, reason, annotations={n.ABANDONED: ""}))
    return Plan(steps=tuple(steps)) if steps else None
