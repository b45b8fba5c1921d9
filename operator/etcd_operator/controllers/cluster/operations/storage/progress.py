"""Describes the progress of a volume change, and what the user must do if it is blocked."""

from etcd_operator.api.units import Quantity
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.membership.changes import (
    describe_membership_change,
    desired_member_names,
)
from etcd_operator.controllers.cluster.operations.rollout.restart import describe_rolling_restart
from etcd_operator.controllers.cluster.operations.storage.expansion import resize_failure, resize_progress
from etcd_operator.controllers.cluster.operations.storage.replacement import (
    cannot_retain,
    holds_only_known_data,
    may_give_up_volume,
    members_to_replace,
    next_to_replace,
    replacement_blocker,
)
from etcd_operator.controllers.cluster.operations.storage.retention import unexpired_directories
from etcd_operator.controllers.cluster.operations.storage.volume_change import (
    Refusal,
    describe_volume,
    desired_size,
    expanding_claims,
    find_refusal,
    is_change_approved,
    is_changing_volumes,
    is_permanent,
    member_claims,
    named_claims,
    needed_volume_bytes,
    needs_volume_check,
    recent_rejection,
    replacement_cause,
    requested_claims,
    small_claims,
    unsuitable_claims,
    volume_check_pod,
    waits_for_spec,
)
from etcd_operator.controllers.cluster.state.applied.volume_sizes import wanted_storage
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.core.helper.status import describe_start_problem
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT, REPLACE_VOLUME
from etcd_operator.core.problem import sentences


def describe_volume_change(state: ClusterState) -> str | None:
    """Describe the progress of the volume change, or return `None` if there is none."""
    storage = wanted_storage(state.observed)
    if needs_volume_check(state) and not is_change_approved(state) and find_refusal(state) is None:
        return f"Checking that a volume of {describe_volume(storage)} can be provisioned."
    if not is_changing_volumes(state):
        return None
    expanding = expanding_claims(state)
    pending = {*small_claims(state), *expanding, *unsuitable_claims(state)}
    done = len(member_claims(state).keys() - pending)
    message = f"Changing the volumes to {describe_volume(storage)}: {done} of {len(desired_member_names(state))} done."
    if requested := requested_claims(state):
        message = f"Moving {', '.join(requested)} to a new volume."
    elif change := describe_membership_change(state):
        return sentences(message, change)
    elif expanding:
        return sentences(message, *map(resize_progress, expanding.values()))
    elif restart := describe_rolling_restart(state):
        return sentences(message, restart)
    member = next_to_replace(state)
    if member is None:
        return message
    if waits_for_spec(state):
        return sentences(message, "The problem that blocks the spec must be corrected first.")
    blocker = replacement_blocker(state, member)
    return sentences(message, f"Waiting to replace {member.name}.", blocker.message if blocker else None)


def describe_volume_problem(state: ClusterState) -> str | None:
    """Return why the volume change needs the user's action, or `None` if it does not."""
    if not state.applied.bootstrapped:
        return None
    if problem := _full_volume_problem(state) or _describe_refusal(state) or _volume_check_problem(state):
        return problem
    if state.is_active(OperationName.MEMBERSHIP_CHANGE):
        return None
    for claim in expanding_claims(state).values():
        if failure := resize_failure(claim):
            return failure
    for claim in small_claims(state).values():
        rejection = recent_rejection(state, claim)
        if rejection and not is_permanent(rejection):
            return f"PersistentVolumeClaim {claim.name} cannot be expanded: {sentences(rejection.message)}"
    problems = (_replacement_problem(state, member) for member in members_to_replace(state))
    return next(filter(None, problems), None)


def _describe_refusal(state: ClusterState) -> str | None:
    storage = wanted_storage(state.observed)
    match find_refusal(state):
        case Refusal.ONLY_MEMBER:
            return (
                f"The only member cannot move to a volume of {describe_volume(storage)}, because no other member "
                "would have its data. Set spec.members to 3 until all volumes are replaced, or revert spec.storage."
            )
        case Refusal.LACK_OF_SPACE:
            needed = Quantity.from_bytes(needed_volume_bytes(state))
            return (
                f"The data does not fit into spec.storage.size ({storage.size_or_default}). With its logs and room for "
                f"a restore, a member needs {needed}. Raise the size, or defragment."
            )
        case None:
            return None


def _volume_check_problem(state: ClusterState) -> str | None:
    observed, pod = state.observed, volume_check_pod(state)
    cause = describe_start_problem(pod, observed.warning_events, observed.at) if pod else None
    if pod is None or not cause:
        return None
    volume = describe_volume(wanted_storage(observed))
    return sentences(
        f"No member is replaced, because pod {pod.name} has not got a volume of {volume}.",
        cause,
        f"Run 'kubectl describe pvc {pod.name}-data', and correct spec.storage. The check needs one more PVC than "
        f"the members. To skip it, set the annotation {ALLOW_UNCHECKED_REPLACEMENT} to true.",
    )


def _replacement_problem(state: ClusterState, member: MemberState) -> str | None:
    prefix = f"PersistentVolumeClaim {state.applied.names.claim(member.name)} cannot be replaced"
    cause = replacement_cause(state, member.name)
    if state.membership.voter_count < 2:
        return f"{prefix}, because no other member has its data. {cause} To replace it, set spec.members to 3 for now."
    if cannot_retain(state, member.name):
        return (
            f"{prefix}, because spec.storage.deletionPolicy is Retain and the operator cannot read its "
            f"PersistentVolume. {cause} Set the policy to Delete, or retain the volume and delete the PVC yourself."
        )
    if may_give_up_volume(state, member.name, member.member_id):
        return None
    if directories := unexpired_directories(state, member.name):
        retention_period = state.observed.cluster.spec.healing.old_data_retention
        return (
            f"{prefix} while it holds old data ({', '.join(directories)}). {cause} To replace it sooner, reduce "
            f"spec.healing.oldDataRetention (currently {retention_period})."
        )
    if member.name in requested_claims(state):
        return (
            f"{prefix}, because its content is unknown. Set spec.storage.deletionPolicy to Retain, or delete the PVC."
        )
    return None


def _full_volume_problem(state: ClusterState) -> str | None:
    """Describe a full volume that can be neither expanded nor replaced, or return `None` if there is none."""
    for full in members_to_replace(state):
        member = full.name
        if full.is_disk_full and member in small_claims(state) and state.membership.quorum is Quorum.LOST:
            return (
                f"The full volume of {member} cannot be expanded, and it cannot be replaced without a quorum. Keep the "
                "PVCs. Enable allowVolumeExpansion in the StorageClass if the driver supports it, or enlarge the "
                "volumes in the storage system."
            )
        if not full.is_disk_full or full.list_entry is None or unexpired_directories(state, member):
            continue
        if member in small_claims(state) and not holds_only_known_data(state, member, full.member_id):
            claim = state.applied.names.claim(member)
            return (
                f"PersistentVolumeClaim {claim} is full and cannot be expanded to {desired_size(state)}. It is not "
                f"replaced, because it may hold more than the data of {member}. If you do not need the data, delete "
                f"the PVC and then Pod {member}."
            )
    return None


def describe_expired_request(state: ClusterState) -> str | None:
    """Explain that a requested replacement did not begin in time, or return `None`."""
    members = named_claims(state).keys() - requested_claims(state).keys()
    if not members:
        return None
    (member,) = members
    return (
        f"The request to replace the volume of {member} has expired. Run 'kubectl etcd replace {member}' again, or "
        f"remove the annotation {REPLACE_VOLUME}."
    )
