"""The record on a PersistentVolume that lets a member's data outlive its claim.

Deleting a namespace deletes its claims, also while the operator is down. With `deletionPolicy: Retain`, the volume
therefore gets the reclaim policy Retain in advance, and a copy of the claim's volume record.

A volume whose claim is gone is a *leftover*. It is *waiting* while it may have the newest data of its cluster, and
*superseded* once a cluster of that name has run without it. A person adopts or frees a leftover. The operator frees one
only if a healthy cluster has replaced its member.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from enum import StrEnum

from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.timestamps import parse_timestamp, timestamp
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


class LeftoverState(StrEnum):
    WAITING = "Waiting"
    SUPERSEDED = "Superseded"
    #: The reclaim policy is Delete, and the provisioner has not erased the disk yet.
    DELETING = "Deleting"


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
    def cluster(self) -> tuple[str, str]:
        """The namespace and name of the EtcdCluster in the record."""
        return self.labels.get(n.CLIENT_NAMESPACE, ""), self.labels.get(n.CLIENT_CLUSTER, "")

    @property
    def cluster_id(self) -> str:
        return self.annotations.get(n.CLUSTER_ID, "")

    @property
    def released_at(self) -> datetime | None:
        """When the volume lost its claim, or None if it has one."""
        if self.status.get("phase") not in ("Released", "Failed"):
            return None
        time = self.status.get("lastPhaseTransitionTime")
        return parse_timestamp(time) if time else None

    @property
    def is_marked_superseded(self) -> bool:
        return n.SUPERSEDED in self.annotations

    @property
    def is_for_member(self) -> bool:
        """Whether the volume still refers to a claim of its cluster. An administrator can give it to another claim."""
        namespace, name = self.cluster
        member = n.Names(name=name, namespace=namespace, domain="").member_of_claim(self.claim_ref.get("name", ""))
        return bool(member) and self.claim_ref.get("namespace") == namespace

    @property
    def is_kept(self) -> bool:
        return self.reclaim_policy == "Retain" and not self.is_terminating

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


def record_of(live: KubeObject) -> dict[str, str | None]:
    """Return the record of a claim or a volume. As in a merge patch, an absent key has the value None."""
    return {key: live.annotations.get(key) for key in RECORD_KEYS}


def retention_patch(
    volume: PersistentVolume, claim: Claim, cluster: str, namespace_id: str, *, has_recorder: bool | None = None
) -> n.Manifest | None:
    """Return the merge patch that makes the volume outlive the claim's namespace, or None if it is up to date."""
    labels = n.client_labels(claim.namespace, cluster)
    annotations = record_of(claim) | {n.CLAIM_UID: claim.uid, n.NAMESPACE_ID: namespace_id, n.SUPERSEDED: None}
    if has_recorder is not None:
        annotations[n.CONTINUOUS_BACKUP] = "true" if has_recorder else None
    patch: n.Manifest = {"metadata": {"labels": labels, "annotations": annotations}}
    if volume.reclaim_policy == "Delete":
        annotations[n.DELETE_WITH_CLAIM] = "true"
        return patch | {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}
    has_record = all(volume.annotations.get(key) == value for key, value in annotations.items())
    return None if has_record and labels.items() <= volume.labels.items() else patch


def release_patch(volume: PersistentVolume) -> n.Manifest:
    """Return the merge patch that undoes `retention_patch`. A policy Retain that someone else has set stays."""
    labels = dict.fromkeys((n.CLIENT_NAMESPACE, n.CLIENT_CLUSTER))
    own_keys = (n.CLAIM_UID, n.NAMESPACE_ID, n.DELETE_WITH_CLAIM, n.CONTINUOUS_BACKUP, n.SUPERSEDED)
    annotations = dict.fromkeys((*RECORD_KEYS, *own_keys))
    version = volume.metadata["resourceVersion"]
    patch: n.Manifest = {"metadata": {"resourceVersion": version, "labels": labels, "annotations": annotations}}
    if n.DELETE_WITH_CLAIM in volume.annotations:
        patch["spec"] = {"persistentVolumeReclaimPolicy": "Delete"}
    return patch


def find_leftovers(volumes: Iterable[PersistentVolume], claims: Iterable[Claim]) -> list[PersistentVolume]:
    """Return the kept volumes whose recorded claim is gone. That includes one that is being handed over."""
    uids = {claim.uid for claim in claims}
    kept = (volume for volume in volumes if volume.is_kept and volume.is_for_member)
    return [volume for volume in kept if volume.annotations.get(n.CLAIM_UID) not in uids]


def find_waiting(leftovers: Iterable[PersistentVolume]) -> dict[str, PersistentVolume]:
    """Return the waiting volumes among the leftovers of one cluster, by the name of the claim.

    A later namespace or a later volume of the same member supersedes a leftover, even if no reconcile has marked it.
    """
    unmarked = [volume for volume in leftovers if not volume.is_marked_superseded]
    latest = max((volume.namespace_id for volume in unmarked), default="")
    return _newest_by_claim(volume for volume in unmarked if volume.namespace_id == latest)


def find_handover(leftovers: Collection[PersistentVolume], claims: Iterable[Claim]) -> dict[str, PersistentVolume]:
    """Return the volumes for a cluster's claims, by their names: the waiting ones, unless a claim names another."""
    waiting, claimed = find_waiting(leftovers), {claim.volume_name for claim in claims}
    others = claimed - {volume.name for volume in waiting.values()}
    chosen = [volume for volume in leftovers if volume.name in others]
    return with_same_data(leftovers, chosen) if chosen else waiting


def with_same_data(
    leftovers: Iterable[PersistentVolume], chosen: Sequence[PersistentVolume]
) -> dict[str, PersistentVolume]:
    """Return the chosen volumes, and each other member's newest leftover of the same etcd cluster, by claim name."""
    same_data = (volume for volume in leftovers if volume.cluster_id == chosen[0].cluster_id)
    return _newest_by_claim(same_data) | _newest_by_claim(chosen)


def _newest_by_claim(volumes: Iterable[PersistentVolume]) -> dict[str, PersistentVolume]:
    """Return the newest of the volumes that refer to each claim name."""
    return {volume.claim_ref["name"]: volume for volume in sorted(volumes, key=lambda volume: volume.created_at)}


def classify_released(volumes: Iterable[PersistentVolume]) -> list[tuple[PersistentVolume, LeftoverState]]:
    """Return the released volumes of any clusters, each with its state."""
    by_cluster: defaultdict[tuple[str, str], list[PersistentVolume]] = defaultdict(list)
    for volume in volumes:
        if volume.released_at and volume.is_for_member:
            by_cluster[volume.cluster].append(volume)
    classified = []
    for released in by_cluster.values():
        waiting = {volume.name for volume in find_waiting(volume for volume in released if volume.is_kept).values()}
        classified += [(volume, _state_of(volume, waiting)) for volume in released]
    return classified


def _state_of(volume: PersistentVolume, waiting_names: Collection[str]) -> LeftoverState:
    if not volume.is_kept:
        return LeftoverState.DELETING
    return LeftoverState.WAITING if volume.name in waiting_names else LeftoverState.SUPERSEDED


def last_release(volumes: Iterable[PersistentVolume]) -> datetime | None:
    """Return the time after which the volumes have no write, or None if one of them has a claim."""
    times = [volume.released_at for volume in volumes]
    return max(filter(None, times), default=None) if all(times) else None


def describe_age(volumes: Iterable[PersistentVolume]) -> str:
    time = last_release(volumes)
    return f"They were released at {timestamp(time)}, and have no later write." if time else ""
