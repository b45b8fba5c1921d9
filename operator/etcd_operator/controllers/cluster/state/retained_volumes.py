"""Decides which PersistentVolumes to retain, and keeps a new cluster from ignoring those of a deleted namespace.

`core.kube.retained_volumes` explains the design.
"""

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.observation import Objects, Observation, ObservedVolumes
from etcd_operator.core.apiserver.served_data import describe_consent
from etcd_operator.core.kube.names import CLUSTER_ID, Manifest
from etcd_operator.core.kube.retained_volumes import (
    PersistentVolume,
    describe_orphan_age,
    record_of,
    release_patch,
    retention_patch,
)
from etcd_operator.core.kube.views import Claim
from etcd_operator.core.problem import list_names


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
        elif patch := retention_patch(volume, claim, cluster.metadata.name, volumes.namespace_id):
            patches[volume.name] = patch
    return patches


def describe_pending_handover(observed: Observation, applied: AppliedCluster) -> str | None:
    """Return why the cluster must not start before it gets the orphaned volumes, or `None` if it may."""
    has_source = observed.cluster.spec.bootstrap.from_ is not None and not applied.empty_start
    if not applied.bootstrapped and not has_source:
        return describe_orphans(observed)
    orphans = observed.volumes.orphans.items()
    is_pending = any(_awaits_handover(volume, observed.objects.claims.get(name), applied) for name, volume in orphans)
    return describe_orphans(observed) if is_pending else None


def _awaits_handover(volume: PersistentVolume, claim: Claim | None, applied: AppliedCluster) -> bool:
    if claim is None:
        # The handover has begun with another member. The StatefulSet would give this one an empty volume.
        return volume.annotations.get(CLUSTER_ID) == applied.cluster_id
    if claim.volume_name != volume.name:
        return False
    # A claim from a Velero backup has the record of that time, which can name the data from before a restore.
    return not volume.is_bound_to(claim) or record_of(claim) != record_of(volume)


def describe_orphans(observed: Observation) -> str | None:
    """Name the orphaned volumes and the ways to proceed, or return `None` if there are none."""
    offer = offer_orphans(observed)
    return offer and f"The cluster does not start. {offer} {describe_consent(observed.cluster)}"


def offer_orphans(observed: Observation) -> str | None:
    """Name the orphaned volumes and the command that hands them over, or return `None` if there are none."""
    volumes = sorted(volume.name for volume in observed.volumes.orphans.values())
    if not volumes:
        return None
    metadata = observed.cluster.metadata
    has_new_claims = any(claim.volume_name not in volumes for claim in observed.objects.claims.values())
    first = "delete this EtcdCluster and its new PVCs, and " if has_new_claims else ""
    return (
        f"A deleted namespace left the cluster's data in PersistentVolumes {list_names(volumes, limit=3)}. "
        f"{describe_orphan_age(observed.volumes.namespace_id)} To use them, "
        f"{first}have an administrator run 'kubectl etcd adopt-volumes {metadata.name} -n {metadata.namespace}'."
    )
