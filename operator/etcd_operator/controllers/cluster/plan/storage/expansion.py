"""Larger volumes: `spec.storage.size` grew, and the claims, their template and their volumes follow.

Pure. Every claim is asked to grow; whether its StorageClass can, the API server says, so that no right to read classes
is needed. Where it can, the volume grows under its member. Where it cannot, members are replaced one by one, each on a
new volume: a member is removed from etcd first, while all others are well, and only then its old volume goes. Nothing
is written down on the way: what is to be done shows in the sizes of claims and template.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.plan.common.admission import volume_checks, with_checks
from etcd_operator.controllers.cluster.plan.common.steps import CheckReplacement, Delete, GrowVolume, Plan, Step
from etcd_operator.controllers.cluster.plan.membership.changes import (
    change_of_membership,
    end_of_pod,
    is_caught_up,
    missing_members,
    removal,
    wanted_members,
)
from etcd_operator.controllers.cluster.plan.rollout import blocked_by, restart_under_way
from etcd_operator.controllers.cluster.plan.storage.retention import keeps_old_data
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.desired.volume_sizes import (
    granted,
    is_small,
    requested,
    size_of_new_volumes,
)
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.observation import ResizeRefusal
from etcd_operator.controllers.cluster.state.records.cluster import (
    has_data_of_other_cluster,
    is_terminating,
    volume_records,
)
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import Manifest

#: What the API server says of a claim whose StorageClass does not allow it to grow, or that has none
#: (plugin/pkg/admission/storage/persistentvolume/resize). All its other refusals may pass, such as that of a quota.
CANNOT_EXPAND = "must support resize"
#: How long a refusal is believed: quotas and StorageClasses are changed now and then.
ASK_AGAIN = timedelta(minutes=5)
#: Conditions of a claim that tell why its volume does not grow.
RESIZE_ERRORS = {"ControllerResizeError", "NodeResizeError"}
#: What a claim's status says of storage that will never be had.
INFEASIBLE = {"ControllerResizeInfeasible", "NodeResizeInfeasible"}


def grow_volumes(state: ClusterState) -> Plan | None:
    """Ask for the larger size on every claim that asks for less, unless the API server has just refused."""
    if _waits_for_spec(state):
        return None
    steps = tuple(
        _growth(state, claim)
        for member, claim in _small_claims(state).items()
        if member not in missing_members(state) and _is_bound(claim) and _refusal(state, claim) is None
    )
    return Plan(steps=steps) if steps else None


def renew_stateful_set_for_larger_volumes(state: ClusterState) -> Plan | None:
    """Take the StatefulSet away, but not its pods, when its claim template asks for too little: it is immutable.

    The next look makes it anew. All that it records stands on the ConfigMap and the volumes as well.
    """
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    if live is None or not _is_template_small(state) or _waits_for_spec(state) or _waits_for_others(state):
        return None
    if any(refusal and not _is_final(refusal) for refusal in _refusals(state).values()):
        return None  # a quota, say: a template that asks for more than it allows would only make matters worse
    reason = f"new volumes are to have {_size(state)}, and its template cannot be changed; its pods go on running"
    plan = Plan(steps=(Delete.of("StatefulSet", live, reason, propagation="Orphan"),))
    replacement = stateful_set(state.desired)
    replacement["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = _size(state)
    return with_checks(state, plan, [CheckReplacement(old=live, new=replacement)])


def replace_member_on_small_volume(state: ClusterState) -> Plan | None:
    """Remove the next member whose volume cannot grow; it comes back on a larger one."""
    if _waits_for_spec(state) or _waits_for_others(state) or _is_template_small(state) or _is_only_member(state):
        return None
    member = _next_to_replace(state)
    if member is None or _why_waits(state, member):
        return None
    reason = f"its volume is to have {_size(state)}, and its StorageClass cannot expand it"
    plan = removal(state, member, (), reason)
    return with_checks(state, plan, volume_checks(state, member)) if plan else None


def renew_volumes_of_missing_members(state: ClusterState) -> Plan | None:
    """Before a member is added anew: its volume grows, or goes where it cannot, once etcd has removed the member.

    It goes only while every voter is well and has all that the member had, and its pod with it: a container that is
    started once more would find the new member's file, and start it on the volume that goes (seen).
    """
    if not state.membership.confirmed or _waits_for_spec(state):
        return None
    small, steps = _small_claims(state), list[Step]()
    for member in missing_members(state):
        claim = small.get(member)
        if claim is None or not _is_bound(claim):
            continue
        refusal = _refusal(state, claim)
        if refusal is None:
            steps.append(_growth(state, claim))
        elif _is_final(refusal) and not _is_template_small(state) and _is_dispensable(state, member):
            steps += _deletion(state, member, claim)
    return Plan(steps=tuple(steps)) if steps else None


def wait_for_growth(state: ClusterState) -> Plan | None:
    told = growth_under_way(state)
    return Plan(waiting=told) if told else None


def growth_under_way(state: ClusterState) -> str:
    """How far the growth of the volumes is, in a sentence; empty when none is asked for."""
    if not state.desired.bootstrapped:
        return ""
    claims, small, growing = _claims(state), _small_claims(state), _growing_claims(state)
    if not small and not growing and not _is_template_small(state):
        return ""
    members = wanted_members(state)
    done = sum(member in claims and member not in small and member not in growing for member in members)
    told = f"Growing volumes to {_size(state)}: {done} of {len(members)} done"
    if change := change_of_membership(state):
        return f"{told}; {in_lower(change)}"
    if growing:
        return f"{told}; {'; '.join(map(_resize_progress, growing.values()))}"
    if restart := restart_under_way(state):
        return f"{told}; {in_lower(restart)}"
    member = _next_to_replace(state)
    if member is None:
        return told
    reason = _why_waits(state, member)
    return f"{told}; {member.name} waits: {reason}" if reason else f"{told}; {member.name} is to be replaced"


def growth_problem(state: ClusterState) -> str:
    """Why the volumes do not grow before somebody does something about it; empty while they do."""
    if not state.desired.bootstrapped:
        return ""
    if stuck := _stuck_on_full_volume(state):
        return stuck
    if change_of_membership(state):
        return ""
    for claim in _growing_claims(state).values():
        if failure := _resize_failure(claim):
            return failure
    for member, claim in _small_claims(state).items():
        refusal = _refusal(state, claim)
        if refusal and not _is_final(refusal):
            return f"PersistentVolumeClaim {claim['metadata']['name']} cannot grow: {refusal.message}"
        if refusal and _is_only_member(state):
            return (
                f"PersistentVolumeClaim {claim['metadata']['name']} cannot grow to {_size(state)}: its StorageClass "
                "cannot expand volumes, and the only member cannot be replaced; set spec.members to 3, and back to 1 "
                "when all volumes have grown, or allow volume expansion in the StorageClass where its driver can"
            )
        if refusal and (kept := keeps_old_data(state, member)):
            keep = state.observed.cluster.spec.healing.keep_old_data
            return (
                f"PersistentVolumeClaim {claim['metadata']['name']} cannot grow to {_size(state)}, and is not "
                "replaced while data of a former member is kept on it "
                f"({', '.join(kept)}): spec.healing.keepOldData is {keep}"
            )
    return ""


def _stuck_on_full_volume(state: ClusterState) -> str:
    """What to do about a full volume that cannot grow and may hold what nobody has seen; empty where there is none."""
    for member, refusal in _refusals(state).items():
        full = next((each for each in state.membership.members if each.name == member and each.is_full), None)
        if full is None or full.listed is None or refusal is None or not _is_final(refusal):
            continue
        if not _is_known(state, member, hex_id(full.listed.id)) and not keeps_old_data(state, member):
            claim = state.desired.names.claim(member)
            return (
                f"PersistentVolumeClaim {claim} is full and cannot grow to {_size(state)}, and is not replaced as it "
                f"may hold more than the data of {member}: if nobody needs it, delete it and then Pod {member}"
            )
    return ""


def _size(state: ClusterState) -> str:
    return str(state.observed.cluster.spec.storage.size)


def _claims(state: ClusterState) -> dict[str, Manifest]:
    """The claims of all members that are wanted, but those that are going, by member."""
    found = {
        member: state.observed.objects.claims.get(state.desired.names.claim(member)) for member in wanted_members(state)
    }
    return {
        member: claim
        for member, claim in found.items()
        if claim is not None
        and not is_terminating(claim)
        and not has_data_of_other_cluster(claim, state.desired.cluster_id)
    }


def _small_claims(state: ClusterState) -> dict[str, Manifest]:
    """The claims that ask for less than the user does."""
    wanted = state.observed.cluster.spec
    if not state.desired.bootstrapped:
        return {}
    return {member: claim for member, claim in _claims(state).items() if is_small(claim, wanted)}


def _growing_claims(state: ClusterState) -> dict[str, Manifest]:
    """The claims that ask for enough and do not have it yet."""
    wanted = state.observed.cluster.spec.storage.size
    return {
        member: claim
        for member, claim in _claims(state).items()
        if _is_bound(claim) and (asked := requested(claim)) is not None and asked >= wanted
        if (given := granted(claim)) is not None and given < wanted
    }


def _is_bound(claim: Manifest) -> bool:
    return (claim.get("status") or {}).get("phase") == "Bound"


def _is_template_small(state: ClusterState) -> bool:
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    made = size_of_new_volumes(live)
    return state.desired.bootstrapped and made is not None and made < state.observed.cluster.spec.storage.size


def _growth(state: ClusterState, claim: Manifest) -> GrowVolume:
    metadata, size = claim["metadata"], _size(state)
    return GrowVolume(claim=metadata["name"], uid=metadata["uid"], size=size, reason=f"spec.storage.size is {size} now")


def _deletion(state: ClusterState, member: str, claim: Manifest) -> list[Step]:
    reason = f"its member was removed from etcd, and comes back on a volume of {_size(state)}: this one cannot grow"
    return [Delete.of("PersistentVolumeClaim", claim, reason), *end_of_pod(state, member)]


def _is_dispensable(state: ClusterState, member: str) -> bool:
    """Whether a volume holds nothing but what all voters have: a member's that etcd removed, by its own confirmed list.

    What another etcd cluster is recorded on, or nothing, or a member that was scaled away, is not known to be that.
    """
    members = state.membership
    if members.list is None or members.alarmed or not _is_known(state, member):
        return False
    everyone = len(members.list.members) == len(members.members) and not members.learners
    return everyone and not _why_others_lack_data(state, members.members)


def _is_known(state: ClusterState, member: str, own: str = "") -> bool:
    """Whether a volume is known to hold the data of one member alone, which etcd has removed or whose ID is `own`."""
    record, list_ = volume_records(state.observed).get(member), state.membership.list
    if record is None or record.cluster_id != state.desired.cluster_id or keeps_old_data(state, member):
        return False
    listed = {hex_id(each.id) for each in list_.members} if list_ else {record.member_id}
    return record.member_id not in listed - {own}


def _refusal(state: ClusterState, claim: Manifest) -> ResizeRefusal | None:
    """What the API server answered to just this wish, not long ago."""
    refusal = state.observed.resizes.get(claim["metadata"]["uid"])
    if refusal is None or refusal.size != _size(state) or state.observed.at - refusal.at > ASK_AGAIN:
        return None
    return refusal


def _refusals(state: ClusterState) -> dict[str, ResizeRefusal | None]:
    return {member: _refusal(state, claim) for member, claim in _small_claims(state).items()}


def _is_final(refusal: ResizeRefusal) -> bool:
    """Whether this volume cannot grow at all, however long one waits."""
    return CANNOT_EXPAND in refusal.message


def cannot_grow(state: ClusterState, claim: Manifest) -> bool:
    """Whether a volume is too small and will stay so: a larger one takes its place."""
    refusal = _refusal(state, claim) if is_small(claim, state.observed.cluster.spec) else None
    return refusal is not None and _is_final(refusal)


def _is_only_member(state: ClusterState) -> bool:
    return state.membership.voter_count < 2


def _waits_for_spec(state: ClusterState) -> bool:
    return bool(state.problems) or not state.desired.bootstrapped


def _waits_for_others(state: ClusterState) -> bool:
    """Whether members change or restart already; one that cannot run on its small volume may be what that waits for."""
    small = _small_claims(state)
    if any(member.is_full and member.name in small for member in state.membership.members):
        joining = [learner for learner in state.membership.learners if not learner.is_full]
        return bool(missing_members(state) or joining)
    return bool(change_of_membership(state) or restart_under_way(state))


def _why_waits(state: ClusterState, member: MemberState) -> str:
    """Why the member is not replaced yet; empty when it may be.

    One whose volume is full serves nobody; but what it had goes with the volume, which would be in the way for good
    once etcd has removed the member.
    """
    if not member.is_full:
        return blocked_by(state, member)
    others = tuple(each for each in state.membership.members if each is not member)
    return blocked_by(state, member) or _why_others_lack_data(state, others)


def _why_others_lack_data(state: ClusterState, members: tuple[MemberState, ...]) -> str:
    """Who of those that can run at all may not have all data; empty where all have, which takes a quorum of them."""
    for member in members:
        if member.is_full:
            continue
        if not member.healthy:
            return member.problem.message if member.problem else f"{member.name}: {member.why}"
        if not is_caught_up(state, member):
            return f"{member.name} is catching up"
    return "" if state.membership.confirmed else "no quorum answers"


def _next_to_replace(state: ClusterState) -> MemberState | None:
    """Who goes next: a member that cannot run as its volume is full, then followers, the leader last.

    One that cannot run for another reason keeps its volume, as that would cost its data and cure nothing.
    """
    refused = {member for member, refusal in _refusals(state).items() if refusal and _is_final(refusal)}
    waiting = [
        member
        for member in state.membership.members
        if member.name in refused and member.listed and (member.healthy or member.is_full)
        if _is_known(state, member.name, hex_id(member.listed.id))
    ]
    leader = state.membership.leader
    return min(
        waiting,
        key=lambda each: (each.healthy, each is leader, state.desired.names.ordinal(each.name) or 0),
        default=None,
    )


def _resize_failure(claim: Manifest) -> str:
    """Why Kubernetes cannot give what the claim asks for, in its own words; empty while it may well."""
    status, name = claim.get("status") or {}, claim["metadata"]["name"]
    for condition in status.get("conditions") or []:
        if condition["type"] in RESIZE_ERRORS and condition["status"] == "True":
            return f"PersistentVolumeClaim {name}: its volume does not grow: {condition.get('message', '')}"
    if (status.get("allocatedResourceStatuses") or {}).get("storage") in INFEASIBLE:
        return f"PersistentVolumeClaim {name}: its volume cannot grow: see its events"
    return ""


def _resize_progress(claim: Manifest) -> str:
    told = [c for c in (claim.get("status") or {}).get("conditions") or [] if c["status"] == "True"]
    message = next((c.get("message") or c["type"] for c in reversed(told)), "waiting for its StorageClass's driver")
    return f"{claim['metadata']['name']}: {message}"


def in_lower(sentence: str) -> str:
    """A sentence as it stands behind another one."""
    return sentence[:1].lower() + sentence[1:]
