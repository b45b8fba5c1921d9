"""Finds the volumes that do not match `spec.storage`, and decides whether they may be replaced.

No progress is recorded, because the claims and the claim template show what remains. `expansion` grows volumes in
place, `claim_template` prepares new volumes, and `replacement` moves the members to them.
"""

from collections.abc import Iterable
from datetime import timedelta
from enum import Enum, auto

from etcd_operator.api.cluster.defragmentation import MAX_REQUEST_CHARACTERS
from etcd_operator.api.cluster.spec import StorageSpec
from etcd_operator.api.cluster.status import VolumeReplacement
from etcd_operator.controllers.cluster.operations.membership.changes import desired_member_names
from etcd_operator.controllers.cluster.resources.stateful_set import storage_request
from etcd_operator.controllers.cluster.state.applied.quota import largest_database_bytes
from etcd_operator.controllers.cluster.state.applied.volume_sizes import (
    claim_capacity,
    claim_requested_size,
    claim_template,
    is_named_for_replacement,
    is_undersized,
    needs_other_volume,
    wanted_storage,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import EXPANSION_UNSUPPORTED, expansion_write
from etcd_operator.controllers.cluster.state.records.cluster import has_data_of_other_cluster
from etcd_operator.core.etcd.wal_size import TYPICAL_WAL_BYTES
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.status import helper_status
from etcd_operator.core.kube.managed_fields import field_set_at
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT, REPLACE_VOLUME, STORAGE_REQUEST
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.problem import Problem
from etcd_operator.core.snapshot.space import required_bytes

#: How long a requested replacement can wait. Later, the user may no longer want to give up the volume.
REQUEST_TIMEOUT = timedelta(minutes=10)


class Refusal(Enum):
    """Why the members cannot move to the wanted volumes."""

    ONLY_MEMBER = auto()
    LACK_OF_SPACE = auto()


def is_changing_volumes(state: ClusterState) -> bool:
    """Whether a claim or the claim template has yet to change. A refused or unchecked change delays nothing."""
    if not state.applied.bootstrapped:
        return False
    if small_claims(state) or expanding_claims(state) or requested_claims(state):
        return True
    return is_change_approved(state) and bool(unsuitable_claims(state) or is_template_outdated(state))


def desired_size(state: ClusterState) -> str:
    return str(wanted_storage(state.observed).size_or_default)


def member_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the desired members' claims by member name, except those terminating or with another cluster's data."""
    claims = {member: state.observed.claim_of(member) for member in desired_member_names(state)}
    return {
        member: claim
        for member, claim in claims.items()
        if claim is not None
        and not claim.is_terminating
        and not has_data_of_other_cluster(claim, state.applied.cluster_id)
    }


def small_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claims that request less than `spec.storage.size`."""
    spec = state.observed.cluster.spec
    if not state.applied.bootstrapped:
        return {}
    return {member: claim for member, claim in member_claims(state).items() if is_undersized(claim, spec)}


def expanding_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claims that request enough storage but do not have that capacity yet."""
    desired_size = wanted_storage(state.observed).size_or_default
    return {
        member: claim
        for member, claim in member_claims(state).items()
        if claim.is_bound
        and (requested_size := claim_requested_size(claim)) is not None
        and requested_size >= desired_size
        if (capacity := claim_capacity(claim)) is not None and capacity < desired_size
    }


def unsuitable_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claims that are too large or have another StorageClass."""
    spec, claims = state.observed.cluster.spec, member_claims(state) if state.applied.bootstrapped else {}
    return {member: claim for member, claim in claims.items() if needs_other_volume(claim, spec)}


def named_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claim whose replacement the user has requested, even if the request has expired."""
    cluster = state.observed.cluster
    return {member: claim for member, claim in member_claims(state).items() if is_named_for_replacement(claim, cluster)}


def requested_claims(state: ClusterState) -> dict[str, Claim]:
    """Return the claim whose replacement the user has requested. After the request's expiry, the claim is kept."""
    request = replacement_request(state)
    return named_claims(state) if request and state.observed.at < request.expires_at else {}


def replacement_request(state: ClusterState) -> VolumeReplacement | None:
    """Return the value of `status.volumeReplacement`."""
    cluster = state.observed.cluster
    if not named_claims(state):
        return None
    request = cluster.metadata.annotations[REPLACE_VOLUME][:MAX_REQUEST_CHARACTERS]
    stored = cluster.status.volume_replacement
    if stored is not None and stored.request == request:
        return stored
    set_at = field_set_at(cluster.metadata, "metadata", "annotations", REPLACE_VOLUME, now=state.observed.at)
    return VolumeReplacement(request=request, expires_at=set_at + REQUEST_TIMEOUT)


def replacement_cause(state: ClusterState, member: str) -> str | None:
    """Return why the member must move to a new volume, or `None` if it need not or may not."""
    claim, storage = member_claims(state).get(member), wanted_storage(state.observed)
    if claim and member in requested_claims(state) and not _would_lack_space(state, [claim]):
        return f"A new volume was requested with the annotation {REPLACE_VOLUME}."
    if claim is None or not is_change_approved(state):
        return None
    if member in unsuitable_claims(state):
        return f"The member needs a volume of {describe_volume(storage)}."
    if cannot_expand(state, claim):
        return f"The member needs a volume of {storage.size}, and its StorageClass cannot expand volumes."
    return None


def describe_volume(storage: StorageSpec) -> str:
    size = storage.size_or_default
    return f"{size} in StorageClass {storage.storage_class_name}" if storage.storage_class_name else str(size)


def is_template_outdated(state: ClusterState) -> bool:
    """Whether a new claim would not get the size and the StorageClass in the spec."""
    template = claim_template(state.observed.stateful_set)
    if template is None or not state.applied.bootstrapped:
        return False
    return template.annotations.get(STORAGE_REQUEST) != storage_request(wanted_storage(state.observed))


def is_change_approved(state: ClusterState) -> bool:
    """Whether the members may move to volumes with the size and the StorageClass in the spec."""
    pod = volume_check_pod(state)
    has_passed = pod is not None and isinstance(helper_status(pod), Succeeded)
    return find_refusal(state) is None and (has_passed or not needs_volume_check(state))


def find_refusal(state: ClusterState) -> Refusal | None:
    """Return why the members cannot move to the wanted volumes, or `None` if they can."""
    claims = [claim for claim in unsuitable_claims(state).values() if claim.is_bound]
    if claims and state.observed.cluster.spec.members == 1:
        return Refusal.ONLY_MEMBER
    if _would_lack_space(state, [*claims, *requested_claims(state).values()]):
        return Refusal.LACK_OF_SPACE
    return None


def _would_lack_space(state: ClusterState, claims: Iterable[Claim]) -> bool:
    """Whether new volumes would be smaller than these and too small. Another tool may have expanded them."""
    size = wanted_storage(state.observed).size_or_default
    is_smaller = any(size < (claim_capacity(claim) or size) for claim in claims)
    return is_smaller and size.bytes < needed_volume_bytes(state)


def needed_volume_bytes(state: ClusterState) -> int:
    """Return the space that a member needs. During a restore, it also has the download and the restored data."""
    database_bytes = largest_database_bytes(state.observed)
    return database_bytes + required_bytes(database_bytes) + TYPICAL_WAL_BYTES


def needs_volume_check(state: ClusterState) -> bool:
    """Whether the members must move to a kind of volume that none of them has yet. It may be impossible to get."""
    bound = {member for member, claim in member_claims(state).items() if claim.is_bound}
    is_skipped = state.observed.cluster.metadata.annotations.get(ALLOW_UNCHECKED_REPLACEMENT) == "true"
    return bool(bound) and bound <= unsuitable_claims(state).keys() and not is_skipped


def volume_check_pod(state: ClusterState) -> Pod | None:
    """Return the pod that checks the size and the StorageClass that the spec has now, or `None` if there is none."""
    pod = state.observed.objects.other_pods.get(state.applied.names.volume_check)
    is_current = pod and task_of(pod, Purpose.VOLUME_CHECK) == storage_request(wanted_storage(state.observed))
    return pod if is_current else None


def recent_rejection(state: ClusterState, claim: Claim) -> Problem | None:
    """Return the API server's recent rejection of the desired size for this claim, if any."""
    rejection = state.observed.handled_rejections.get(expansion_write(claim.uid))
    return rejection.problem if rejection and not rejection.retry_due else None


def is_permanent(rejection: Problem) -> bool:
    """Whether the rejection means that the volume does not support expansion."""
    return rejection.reason == EXPANSION_UNSUPPORTED


def cannot_expand(state: ClusterState, claim: Claim) -> bool:
    """Whether the volume is too small and cannot expand, so that it must be replaced."""
    rejection = recent_rejection(state, claim) if is_undersized(claim, state.observed.cluster.spec) else None
    return rejection is not None and is_permanent(rejection)


def waits_for_spec(state: ClusterState) -> bool:
    return bool(state.problems) or not state.applied.bootstrapped
