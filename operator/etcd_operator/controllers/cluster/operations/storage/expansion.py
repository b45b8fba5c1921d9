"""Expands the claims and the claim template after `spec.storage.size` increases.

The operator requests the new size on every claim. The API server's response shows whether the StorageClass supports
expansion, so the operator needs no permission to read StorageClasses. If it does, the volumes expand online. Otherwise
the members are replaced one at a time: a member is removed from etcd while all others are healthy, and then its claim
is deleted. No progress is recorded, because the sizes of the claims and the template show what remains.
"""

from etcd_operator.controllers.cluster.operations.common.admission import volume_checks, with_checks
from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    CheckReplacement,
    Delete,
    ExpandVolume,
    Plan,
    Step,
)
from etcd_operator.controllers.cluster.operations.gates import (
    Action,
    Blocker,
    Need,
    OperationName,
    check_need,
    find_unfinished_operation,
)
from etcd_operator.controllers.cluster.operations.membership.changes import (
    delete_removed_member_pod,
    describe_membership_change,
    desired_member_names,
    missing_members,
    plan_member_removal,
)
from etcd_operator.controllers.cluster.operations.rollout.restart import describe_rolling_restart, restart_blocker
from etcd_operator.controllers.cluster.operations.storage.retention import unexpired_directories
from etcd_operator.controllers.cluster.resources.stateful_set import claim_template_metadata, stateful_set
from etcd_operator.controllers.cluster.state.applied.volume_sizes import (
    claim_capacity,
    claim_requested_size,
    claim_template_size,
    is_undersized,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.observation import expansion_write
from etcd_operator.controllers.cluster.state.records.cluster import has_data_of_other_cluster, volume_records
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import FULL_AT_CAPACITY, SETTINGS_DIGEST
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.problem import Problem, sentences

#: Part of the API server's error for a claim that has no StorageClass, or one that does not allow expansion
#: (plugin/pkg/admission/storage/persistentvolume/resize). Other rejections, such as by a quota, may be temporary.
EXPANSION_UNSUPPORTED_MESSAGE = "must support resize"
#: Claim conditions that report a failed expansion.
RESIZE_ERRORS = {"ControllerResizeError", "NodeResizeError"}
#: Values in a claim's allocatedResourceStatuses that mean that the expansion can never succeed.
INFEASIBLE_RESIZE_STATUSES = {"ControllerResizeInfeasible", "NodeResizeInfeasible"}


def is_expanding(state: ClusterState) -> bool:
    """Whether a claim or the claim template has yet to reach `spec.storage.size`."""
    if not state.applied.bootstrapped:
        return False
    return bool(_small_claims(state) or _expanding_claims(state)) or _is_template_small(state)


def expand_volumes(state: ClusterState) -> Plan | None:
    """Request the new size on every undersized claim, unless the API server recently rejected it."""
    if _waits_for_spec(state):
        return None
    return Plan.if_any(
        _expand_claim(state, claim)
        for member, claim in _small_claims(state).items()
        if member not in missing_members(state) and claim.is_bound and _recent_rejection(state, claim) is None
    )


def restart_members_on_expanded_volumes(state: ClusterState) -> Plan | None:
    """Restart the members that a full volume has stopped, once the volume has been expanded.

    The restart is safe, because these members serve no clients. Without it, the kubelet would wait for up to five
    minutes before it restarts the container. Some drivers also resize the file system only when a new pod mounts it.
    """
    steps: list[Step] = []
    claims = _claims(state)
    for member in state.membership.members:
        pod, claim = member.active_pod, claims.get(member.name)
        capacity = claim_capacity(claim) if claim else None
        if pod is None or claim is None or capacity is None or not member.is_disk_full or cannot_expand(state, claim):
            continue
        if FULL_AT_CAPACITY not in pod.annotations:
            steps.append(Annotate.of(pod, "Its volume is full.", annotations={FULL_AT_CAPACITY: str(capacity.bytes)}))
        elif member.cannot_run and (
            pod.annotations[FULL_AT_CAPACITY] != str(capacity.bytes) or _awaits_mount(claim, pod)
        ):
            steps.append(Delete.of(pod, "Its volume was full and has been expanded."))
    return Plan.if_any(steps)


def _awaits_mount(claim: Claim, pod: Pod) -> bool:
    """Whether the volume was expanded after the pod mounted it, and its file system has not been resized yet."""
    pending = claim.condition("FileSystemResizePending")
    return pending.status == "True" and pending.changed_at is not None and pod.created_at < pending.changed_at


def recreate_stateful_set(state: ClusterState) -> Plan | None:
    """Delete the StatefulSet and orphan its pods if its immutable claim template is too small or has old metadata.

    The next reconcile recreates the StatefulSet. The ConfigMap and the claims have copies of the state that is stored
    in its annotations.
    """
    live = state.observed.stateful_set
    is_outdated = _is_template_small(state) or _has_outdated_claim_metadata(state)
    if live is None or not is_outdated or _waits_for_spec(state) or _waits_for_other_operation(state):
        return None
    rejections = (_recent_rejection(state, claim) for claim in _small_claims(state).values())
    if any(rejection and not _is_permanent(rejection) for rejection in rejections):
        return None  # If a quota rejects the size, a larger template would also block new claims.
    change = f"of {_desired_size(state)}" if _is_template_small(state) else "that has the current spec.objectMetadata"
    reason = f"It will be recreated with a volume claim template {change}. Its pods keep running."
    plan = Plan.of(Delete.of(live, reason, propagation="Orphan"))
    replacement = stateful_set(state.applied)
    template = replacement["spec"]["volumeClaimTemplates"][0]
    template["metadata"] = claim_template_metadata(state.applied)
    template["spec"]["resources"]["requests"]["storage"] = _desired_size(state)
    return with_checks(state, plan, [CheckReplacement(old=live.raw, new=replacement)])


def _has_outdated_claim_metadata(state: ClusterState) -> bool:
    """Whether the StatefulSet's claim template has outdated labels or annotations.

    Admission policies and provisioners read the metadata when a claim is created, so patching it later is not enough.
    """
    live = state.applied.live_claim_metadata
    if live is None:
        return False
    wanted = claim_template_metadata(state.applied)
    return bool((live.get("annotations") or {}).get(SETTINGS_DIGEST) != wanted["annotations"].get(SETTINGS_DIGEST))


def replace_member_on_small_volume(state: ClusterState) -> Plan | None:
    """Remove the next member whose volume cannot expand. Its replacement gets a larger volume."""
    if (
        _waits_for_spec(state)
        or _waits_for_other_operation(state)
        or _is_template_small(state)
        or state.membership.voter_count < 2
    ):
        return None
    member = _next_to_replace(state)
    if member is None or _replacement_blocker(state, member):
        return None
    reason = f"The member needs a volume of {_desired_size(state)}, and its StorageClass cannot expand volumes."
    plan = plan_member_removal(state, member, (), reason)
    return with_checks(state, plan, volume_checks(state, member)) if plan else None


def resize_volumes_of_missing_members(state: ClusterState) -> Plan | None:
    """Before a removed member is added again, expand its claim, or delete the claim if it cannot expand.

    The claim is deleted only while all voters are healthy and caught up. The pod is deleted too, because a restarted
    container would read the new configuration and start the new member on the old volume.
    """
    if not state.membership.confirmed or _waits_for_spec(state):
        return None
    small, steps = _small_claims(state), list[Step]()
    for member in missing_members(state):
        claim = small.get(member)
        if claim is None or not claim.is_bound:
            continue
        rejection = _recent_rejection(state, claim)
        if rejection is None:
            steps.append(_expand_claim(state, claim))
        elif _is_permanent(rejection) and not _is_template_small(state) and _is_safe_to_delete(state, member):
            size = _desired_size(state)
            reason = f"The volume cannot be expanded. Removed member {member} will rejoin on a volume of {size}."
            steps += [Delete.of(claim, reason), *delete_removed_member_pod(state, member)]
    return Plan.if_any(steps)


def describe_expansion(state: ClusterState) -> str | None:
    """Describe the progress of the volume expansion, or return `None` if there is none."""
    if not is_expanding(state):
        return None
    claims, small, expanding_claims = _claims(state), _small_claims(state), _expanding_claims(state)
    members = desired_member_names(state)
    done = sum(member in claims and member not in small and member not in expanding_claims for member in members)
    message = f"Expanding volumes to {_desired_size(state)}: {done} of {len(members)} done."
    if change := describe_membership_change(state):
        return sentences(message, change)
    if expanding_claims:
        return sentences(message, *map(_resize_progress, expanding_claims.values()))
    if restart := describe_rolling_restart(state):
        return sentences(message, restart)
    member = _next_to_replace(state)
    if member is None:
        return message
    blocker = _replacement_blocker(state, member)
    return sentences(message, f"Waiting to replace {member.name}.", blocker.message if blocker else None)


def describe_expansion_problem(state: ClusterState) -> str | None:
    """Return why the volume expansion needs the user's action, or `None` if it does not."""
    if not state.applied.bootstrapped:
        return None
    if stuck := _full_volume_problem(state):
        return stuck
    if state.is_active(OperationName.MEMBERSHIP_CHANGE):
        return None
    for claim in _expanding_claims(state).values():
        if failure := _resize_failure(claim):
            return failure
    for member, claim in _small_claims(state).items():
        rejection = _recent_rejection(state, claim)
        if rejection and not _is_permanent(rejection):
            return f"PersistentVolumeClaim {claim.name} cannot be expanded: {sentences(rejection.message)}"
        if rejection and state.membership.voter_count < 2:
            return (
                f"PersistentVolumeClaim {claim.name} cannot be expanded to {_desired_size(state)}. Its StorageClass "
                "cannot expand volumes, and the only member cannot be replaced. Enable allowVolumeExpansion if the "
                "driver supports it, or set spec.members to 3 until all volumes have the new size."
            )
        if rejection and (directories := unexpired_directories(state, member)):
            retention_period = state.observed.cluster.spec.healing.old_data_retention
            return (
                f"PersistentVolumeClaim {claim.name} cannot be expanded to {_desired_size(state)}. It is not replaced "
                f"while it holds old data ({', '.join(directories)}). To replace it sooner, reduce "
                f"spec.healing.oldDataRetention (currently {retention_period})."
            )
    return None


def _full_volume_problem(state: ClusterState) -> str | None:
    """Describe a full volume that can be neither expanded nor replaced, or return `None` if there is none."""
    for full in _members_on_unexpandable_volumes(state):
        member = full.name
        if full.is_disk_full and state.membership.quorum is Quorum.LOST:
            return (
                f"The full volume of {member} cannot be expanded, and it cannot be replaced without a quorum. Keep the "
                "claims. Enable allowVolumeExpansion in the StorageClass if the driver supports it, or enlarge the "
                "volumes in the storage system."
            )
        if not full.is_disk_full or full.list_entry is None or unexpired_directories(state, member):
            continue
        if not _holds_only_known_data(state, member, full.member_id):
            claim = state.applied.names.claim(member)
            return (
                f"PersistentVolumeClaim {claim} is full and cannot be expanded to {_desired_size(state)}. It is not "
                f"replaced, because it may hold more than the data of {member}. If you do not need the data, delete "
                f"the claim and then Pod {member}."
            )
    return None


def _desired_size(state: ClusterState) -> str:
    return str(state.observed.cluster.spec.storage.size)


def _claims(state: ClusterState) -> dict[str, Claim]:
    """Return the desired members' claims by member name, except those terminating or with another cluster's data."""
    claims = {member: state.observed.claim_of(member) for member in desired_member_names(state)}
    return {
        member: claim
        for member, claim in claims.items()
        if claim is not None
        and not claim.is_terminating
        and not has_data_of_other_cluster(claim, state.applied.cluster_id)
    }


def _small_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claims that request less than `spec.storage.size`."""
    spec = state.observed.cluster.spec
    if not state.applied.bootstrapped:
        return {}
    return {member: claim for member, claim in _claims(state).items() if is_undersized(claim, spec)}


def _expanding_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claims that request enough storage but do not have that capacity yet."""
    desired_size = state.observed.cluster.spec.storage.size
    return {
        member: claim
        for member, claim in _claims(state).items()
        if claim.is_bound
        and (requested_size := claim_requested_size(claim)) is not None
        and requested_size >= desired_size
        if (capacity := claim_capacity(claim)) is not None and capacity < desired_size
    }


def _is_template_small(state: ClusterState) -> bool:
    size = claim_template_size(state.observed.stateful_set)
    return state.applied.bootstrapped and size is not None and size < state.observed.cluster.spec.storage.size


def _expand_claim(state: ClusterState, claim: Claim) -> ExpandVolume:
    size = _desired_size(state)
    return ExpandVolume(claim=claim.name, uid=claim.uid, size=size, reason=f"Expanding {claim.name} to {size}.")


def _is_safe_to_delete(state: ClusterState, member: str) -> bool:
    """Whether the volume holds only the data of a member that etcd has removed, and all voters have that data.

    The result is false if the claim's annotations are missing, name another etcd cluster, or belong to a member that a
    scale-down removed.
    """
    members = state.membership
    if members.list is None or members.has_corruption_alarm or not _holds_only_known_data(state, member):
        return False
    all_are_voters = len(members.list.members) == len(members.members) and not members.learners
    return all_are_voters and not _replication_blocker(state)


def _holds_only_known_data(state: ClusterState, member: str, member_id: str = "") -> bool:
    """Whether the volume is known to hold only one member's data, and that member is removed or has `member_id`."""
    record, member_list = volume_records(state.observed).get(member), state.membership.list
    if record is None or record.cluster_id != state.applied.cluster_id or unexpired_directories(state, member):
        return False
    listed = {hex_id(candidate.id) for candidate in member_list.members} if member_list else {record.member_id}
    return record.member_id not in listed - {member_id}


def _recent_rejection(state: ClusterState, claim: Claim) -> Problem | None:
    """Return the API server's recent rejection of the desired size for this claim, if any."""
    rejection = state.observed.handled_rejections.get(expansion_write(claim.uid))
    return rejection.problem if rejection and not rejection.retry_due else None


def _members_on_unexpandable_volumes(state: ClusterState) -> list[MemberState]:
    names = {name for name, claim in _small_claims(state).items() if cannot_expand(state, claim)}
    return [member for member in state.membership.members if member.name in names]


def _is_permanent(rejection: Problem) -> bool:
    """Whether the rejection means that the volume does not support expansion."""
    return EXPANSION_UNSUPPORTED_MESSAGE in rejection.message


def cannot_expand(state: ClusterState, claim: Claim) -> bool:
    """Whether the volume is too small and cannot expand, so that it must be replaced."""
    rejection = _recent_rejection(state, claim) if is_undersized(claim, state.observed.cluster.spec) else None
    return rejection is not None and _is_permanent(rejection)


def _waits_for_spec(state: ClusterState) -> bool:
    return bool(state.problems) or not state.applied.bootstrapped


def _waits_for_other_operation(state: ClusterState) -> bool:
    """Whether a membership change or a rolling restart must finish before a volume or the StatefulSet is replaced.

    If an undersized volume is full, it may be what blocks those operations. Then only member additions come first.
    """
    if _has_full_small_volume(state):
        joining = [learner for learner in state.membership.learners if not learner.is_disk_full]
        return bool(missing_members(state) or joining)
    return find_unfinished_operation(state, Action.REPLACE_VOLUME) is not None


def _has_full_small_volume(state: ClusterState) -> bool:
    small = _small_claims(state)
    return any(member.is_disk_full and member.name in small for member in state.membership.members)


def _replacement_blocker(state: ClusterState, member: MemberState) -> Blocker | None:
    """Return why the member cannot be replaced yet, or `None` if it can.

    A member with a full volume serves no clients, but the others must still have all of its data. Otherwise its volume
    could not be deleted after the removal, and would block the replacement indefinitely.
    """
    action = Action.REPLACE_FULL_VOLUME if _has_full_small_volume(state) else Action.REPLACE_VOLUME
    if not member.is_disk_full:
        return restart_blocker(state, member, action)
    return restart_blocker(state, member, action) or _replication_blocker(state)


def _replication_blocker(state: ClusterState) -> Blocker | None:
    """Return why a member may lack data, or `None` if none does. Members with a full volume are ignored."""
    full = [member for member in state.membership.members if member.is_disk_full]
    blockers = (check_need(state, need, exempt=full) for need in (Need.HEALTHY, Need.CAUGHT_UP, Need.QUORUM))
    return next(filter(None, blockers), None)


def _next_to_replace(state: ClusterState) -> MemberState | None:
    """Return the next member to replace: first those with a full volume, then followers, then the leader.

    A member that is down for another reason keeps its volume. Replacing it would lose its data and fix nothing.
    """
    candidates = [
        member
        for member in _members_on_unexpandable_volumes(state)
        if member.list_entry and (member.healthy or member.is_disk_full)
        if _holds_only_known_data(state, member.name, member.member_id)
    ]
    leader = state.membership.leader
    # The members are sorted by ordinal, which breaks ties.
    return min(candidates, key=lambda member: (member.healthy, member is leader), default=None)


def _resize_failure(claim: Claim) -> str | None:
    """Return the expansion failure that Kubernetes reports on the claim, or `None` if there is none."""
    status, name = claim.status, claim.name
    for condition in claim.conditions:
        if condition.type in RESIZE_ERRORS and condition.status == "True":
            return f"The expansion of PersistentVolumeClaim {name} failed: {sentences(condition.message)}"
    if (status.get("allocatedResourceStatuses") or {}).get("storage") in INFEASIBLE_RESIZE_STATUSES:
        return f"PersistentVolumeClaim {name} cannot be expanded. Check its events."
    return None


def _resize_progress(claim: Claim) -> str:
    conditions = [c for c in claim.conditions if c.status == "True"]
    message = next((c.message or c.type for c in reversed(conditions)), "Waiting for the storage driver.")
    return f"PersistentVolumeClaim {claim.name}: {message}"
