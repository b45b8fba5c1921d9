"""The record on a PersistentVolume that lets a member's data outlive its namespace.

Deleting a namespace deletes its claims, also while the operator is down. With `deletionPolicy: Retain`, the volume
therefore gets the reclaim policy Retain in advance, and a copy of the claim's volume record. The copy names the
namespace by its UID, which distinguishes the two ways in which a claim can disappear:

- The namespace still exists, so someone deleted the claim on purpose. The volume gets its reclaim policy back.
- The namespace is gone. The volume is *orphaned*, and stays until an administrator hands it over or deletes it.
"""

from collections.abc import Iterable, Mapping

from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import Claim, KubeObject

#: The annotations from which a new EtcdCluster adopts the data of a claim. Its owner can write any other.
RECORD_KEYS = (
    n.ORIGIN,
    n.CLUSTER_ID,
    n.PREVIOUS_CLUSTER_ID,
    n.MEMBER_ID,
    n.MEMBER_STATE,
    n.DIRECTORY_ID_ANNOTATION,
    n.MEMBERS,
    n.ETCD_VERSION,
    n.TLS_MODES,
    n.RESTORE_HISTORY,
    n.OLD_DATA,
    n.STORAGE_REQUEST,
)


class PersistentVolume(KubeObject):
    """A PersistentVolume, with or without a record."""

    @property
    def claim_ref(self) -> Mapping[str, str]:
        return self.spec.get("claimRef") or {}

    @property
    def reclaim_policy(self) -> str:
        return str(self.spec.get("persistentVolumeReclaimPolicy", ""))

    @property
    def namespace_id(self) -> str:
        """The recorded result of `identify_namespace`, or ""."""
        return self.annotations.get(n.NAMESPACE_ID, "")

    @property
    def has_recorded_claim(self) -> bool:
        """Whether the volume still refers to the claim from which the record was copied. That claim may be gone."""
        return n.CLAIM_UID in self.annotations and self.annotations[n.CLAIM_UID] == self.claim_ref.get("uid")

    @property
    def is_deleted_with_claim(self) -> bool:
        return self.reclaim_policy != "Retain" or n.DELETE_WITH_CLAIM in self.annotations

    def is_bound_to(self, claim: Claim) -> bool:
        return claim.volume_name == self.name and self.claim_ref.get("uid") == claim.uid


def identify_namespace(namespace: KubeObject) -> str:
    """Return an ID that differs for a recreated namespace. The IDs sort by the time of creation."""
    return f"{namespace.metadata['creationTimestamp']}/{namespace.uid}"


def describe_orphan_age(namespace_id: str) -> str:
    """Say how recent orphaned volumes can be. `namespace_id` is that of the present namespace."""
    return f"They have no write after {namespace_id.partition('/')[0]}, so a later backup has newer data."


def record_of(live: KubeObject) -> dict[str, str | None]:
    """Return the record of a claim or a volume. As in a merge patch, an absent key has the value None."""
    return {key: live.annotations.get(key) for key in RECORD_KEYS}


def retention_patch(volume: PersistentVolume, claim: Claim, cluster: str, namespace_id: str) -> n.Manifest | None:
    """Return the merge patch that makes the volume outlive the claim's namespace, or None if it is up to date."""
    labels = n.client_labels(claim.namespace, cluster)
    annotations = record_of(claim) | {n.CLAIM_UID: claim.uid, n.NAMESPACE_ID: namespace_id}
    patch: n.Manifest = {"metadata": {"labels": labels, "annotations": annotations}}
    if volume.reclaim_policy == "Delete":
        annotations[n.DELETE_WITH_CLAIM] = "true"
        return patch | {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}
    has_record = all(volume.annotations.get(key) == value for key, value in annotations.items())
    return None if has_record and labels.items() <= volume.labels.items() else patch


def release_patch(volume: PersistentVolume) -> n.Manifest:
    """Return the merge patch that undoes `retention_patch`. A policy Retain that someone else has set stays."""
    labels = dict.fromkeys((n.CLIENT_NAMESPACE, n.CLIENT_CLUSTER))
    annotations = dict.fromkeys((*RECORD_KEYS, n.CLAIM_UID, n.NAMESPACE_ID, n.DELETE_WITH_CLAIM))
    version = volume.metadata["resourceVersion"]
    patch: n.Manifest = {"metadata": {"resourceVersion": version, "labels": labels, "annotations": annotations}}
    if n.DELETE_WITH_CLAIM in volume.annotations:
        patch["spec"] = {"persistentVolumeReclaimPolicy": "Delete"}
    return patch


def find_orphans(volumes: Iterable[PersistentVolume], namespace: KubeObject) -> dict[str, PersistentVolume]:
    """Return those of a cluster's volumes that the most recent earlier namespace has left, by the name of the claim."""
    orphans = [
        volume
        for volume in volumes
        if volume.namespace_id not in ("", identify_namespace(namespace))
        if volume.claim_ref.get("namespace") == namespace.name and not volume.is_terminating
    ]
    latest = max((volume.namespace_id for volume in orphans), default="")
    # If a member's claim was replaced, its newer volume wins.
    orphans.sort(key=lambda volume: volume.created_at)
    return {volume.claim_ref["name"]: volume for volume in orphans if volume.namespace_id == latest}
