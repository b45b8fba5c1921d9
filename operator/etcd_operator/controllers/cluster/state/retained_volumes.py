"""Decides which PersistentVolumes to retain, and keeps a cluster from starting with less data than its leftovers have.

`core.kube.retained_volumes` explains the design.
"""

from collections.abc import Mapping
from datetime import timedelta

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import RestoreSource
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.observation import Objects, Observation, ObservedVolumes
from etcd_operator.core.apiserver.served_data import describe_consent, is_other_data_accepted
from etcd_operator.core.backup.selection_pod import recorded_cluster_id, selected_origin
from etcd_operator.core.kube.names import CLUSTER_ID, CONTINUOUS_BACKUP, Manifest
from etcd_operator.core.kube.retained_volumes import (
    PersistentVolume,
    describe_age,
    find_handover,
    find_waiting,
    last_release,
    record_of,
    release_patch,
    retention_patch,
)
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim
from etcd_operator.core.problem import list_names, sentences

#: A deleted namespace stops the recorder together with the members, and releases their volumes up to this much later.
#: A snapshot or a recorder that was stopped earlier gets no such allowance, because clients can have written since.
TERMINATION_ALLOWANCE = timedelta(minutes=3)
_DISPOSABLE_ADVICE = "If this cluster's data is always disposable, set spec.storage.deletionPolicy to Delete."


def recorded_claims(objects: Objects) -> list[Claim]:
    """Return the bound claims on which a member has run."""
    return [claim for claim in objects.claims.values() if claim.is_bound and CLUSTER_ID in claim.annotations]


def volume_patches(cluster: EtcdCluster, objects: Objects, volumes: ObservedVolumes) -> dict[str, Manifest]:
    """Return the merge patches that apply `spec.storage.deletionPolicy` to the members' volumes, by volume name."""
    patches = {}
    for claim in recorded_claims(objects):
        volume = volumes.by_name.get(claim.volume_name)
        if volume is None or not volume.is_bound_to(claim):
            continue
        if cluster.spec.storage.deletion_policy == "Delete":
            patches[volume.name] = release_patch(volume)
        elif patch := retention_patch(
            volume, claim, cluster.metadata.name, volumes.namespace_id, has_recorder=volumes.has_recorder
        ):
            patches[volume.name] = patch
    return patches


def waiting_volumes(observed: Observation) -> dict[str, PersistentVolume]:
    """Return the leftovers that the cluster should get, by claim name, unless the user has given them up."""
    if is_other_data_accepted(observed.cluster):
        return {}
    return find_handover(observed.volumes.leftovers, observed.objects.claims.values())


def describe_pending_handover(observed: Observation, applied: AppliedCluster) -> str | None:
    """Return why the cluster must not start before it gets the waiting volumes, or `None` if it may."""
    cluster, waiting = observed.cluster, waiting_volumes(observed)
    if not waiting or (cluster.status.bootstrap is not None and not applied.is_hibernated):
        return None
    if _is_handover_incomplete(observed.objects.claims, waiting):
        return _describe_refusal(observed, "The cluster does not start.", describe_consent(cluster))
    if not applied.bootstrapped:
        return _describe_older_start(observed, applied)
    unclaimed = {name: volume for name, volume in waiting.items() if name not in observed.objects.claims}
    if _are_needed_for_quorum(unclaimed, applied):
        return _describe_refusal(observed, "The cluster does not start without its PVCs.", describe_consent(cluster))
    return None


def _is_handover_incomplete(claims: Mapping[str, Claim], waiting: Mapping[str, PersistentVolume]) -> bool:
    pairs = [(volume, claims[name]) for name, volume in waiting.items() if name in claims]
    named = [(volume, claim) for volume, claim in pairs if claim.volume_name == volume.name]
    if named and len(pairs) < len(waiting):
        return True  # The StatefulSet would give the other members empty volumes.
    # A claim from a Velero backup has the record of that time, which can name the data from before a restore.
    return any(not volume.is_bound_to(claim) or record_of(claim) != record_of(volume) for volume, claim in named)


def _are_needed_for_quorum(volumes: Mapping[str, PersistentVolume], applied: AppliedCluster) -> bool:
    own = {name for name, volume in volumes.items() if volume.cluster_id == applied.cluster_id}
    return 2 * len(own.intersection(map(applied.names.claim, applied.members))) > len(applied.members)


def _describe_older_start(observed: Observation, applied: AppliedCluster) -> str | None:
    """Return why a new cluster would lose data that the waiting volumes have, or `None` if the user has chosen that."""
    cluster, initial = observed.cluster, observed.initial_data
    source = cluster.spec.bootstrap.from_
    if source is None:
        if cluster.spec.storage.deletion_policy == "Delete":
            return None
        return _describe_refusal(observed, "The cluster does not start.", describe_consent(cluster), _DISPOSABLE_ADVICE)
    if initial.empty_store or applied.empty_start:
        state = f"The cluster does not start empty, although {initial.empty_store or 'its store'} has no backup."
        return _describe_refusal(observed, state, describe_consent(cluster))
    if not source.is_latest or initial.source is None or _is_as_new_as_volumes(observed, initial.source):
        return None
    metadata, point = cluster.metadata, initial.source
    as_of = f", from {timestamp(point.time)}," if point.time else ""
    state = f"The cluster does not start, because the latest point in its store{as_of} may lack writes."
    command = f"kubectl etcd restore {metadata.name} -n {metadata.namespace} --from {point.location.stored_name}"
    at = f" --at {point.location.revision}" if point.location.revision else ""
    return _describe_refusal(observed, state, f"To give up those writes, run '{command}{at}'.")


def _is_as_new_as_volumes(observed: Observation, point: RestoreSource) -> bool:
    """A later point of another EtcdCluster does not count, because this one has written to its own copy since."""
    volumes, run = waiting_volumes(observed).values(), observed.initial_data.run
    released_at, metadata = last_release(volumes), observed.cluster.metadata
    if released_at is None or point.time is None or selected_origin(run) != f"{metadata.namespace}/{metadata.name}":
        return False
    cluster_id = recorded_cluster_id(run)
    is_recorded = all(volume.cluster_id == cluster_id and CONTINUOUS_BACKUP in volume.annotations for volume in volumes)
    return point.time > released_at - (TERMINATION_ALLOWANCE if is_recorded else timedelta())


def _describe_refusal(observed: Observation, state: str, *alternatives: str) -> str:
    return sentences(state, _describe_offer(observed, waiting_volumes(observed)), *alternatives)


def offer_volumes(observed: Observation, applied: AppliedCluster) -> str | None:
    """Name the waiting volumes and the command that hands them over, if the cluster has no data without them."""
    # A consent that the cluster needed for its start does not cover the volumes on which it has run since.
    waiting = find_waiting(observed.volumes.leftovers) if applied.bootstrapped else waiting_volumes(observed)
    if waiting and (applied.awaits_backup or _are_needed_for_quorum(waiting, applied)):
        return _describe_offer(observed, waiting)
    return None


def _describe_offer(observed: Observation, waiting: Mapping[str, PersistentVolume]) -> str:
    metadata, claims = observed.cluster.metadata, observed.objects.claims
    taken = sorted(name for name in waiting if name in claims and claims[name].volume_name != waiting[name].name)
    first = f"delete this EtcdCluster and its new PVCs ({list_names(taken)}), and " if taken else ""
    volumes = sorted(volume.name for volume in waiting.values())
    return sentences(
        f"The cluster's earlier data is in PersistentVolumes {list_names(volumes, limit=3)}.",
        describe_age(waiting.values()),
        f"To use them, {first}have an administrator run "
        f"'kubectl etcd adopt-volumes {metadata.name} -n {metadata.namespace}'.",
    )
