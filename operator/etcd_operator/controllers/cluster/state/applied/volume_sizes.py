"""Compares claims and their template with `spec.storage`. A size is `None` if it is not set."""

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec, StorageSpec
from etcd_operator.api.units import Quantity, parse_quantity
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.volumes import MEMBER_REMOVED
from etcd_operator.core.kube.names import MEMBER_STATE, REPLACE_VOLUME, STORAGE_REQUEST
from etcd_operator.core.kube.views import Claim, Workload


def claim_template(stateful_set: Workload | None) -> Claim | None:
    templates = stateful_set.spec.get("volumeClaimTemplates") if stateful_set else None
    return Claim(templates[0]) if templates else None


def with_volume_settings_of(storage: StorageSpec, claim: Claim) -> StorageSpec:
    """Return the storage settings with the claim's size and StorageClass."""
    size = claim_requested_size(claim) or storage.size
    return storage.model_copy(update={"size": size, "storage_class_name": claim.spec.get("storageClassName")})


def wanted_storage(observed: Observation) -> StorageSpec:
    """Return the settings for a new volume. An omitted size is the largest that the operator has requested.

    The template alone would keep the size of a reduction that the user has canceled.
    """
    storage = observed.cluster.spec.storage
    claims = (
        claim for claim in observed.objects.claims.values() if claim.annotations.get(MEMBER_STATE) != MEMBER_REMOVED
    )
    largest = max(filter(None, (claim_template(observed.stateful_set), *claims)), key=_requested_bytes, default=None)
    if storage.size or largest is None:
        return storage
    return storage.model_copy(update={"size": claim_requested_size(largest)})


def _requested_bytes(claim: Claim) -> int:
    """Return what the operator has requested, or 0 if that is unknown. Someone else may have expanded the claim."""
    return int(parse_quantity(claim.annotations.get(STORAGE_REQUEST, "").partition("/")[0]) or 0)


def needs_other_volume(claim: Claim, spec: EtcdClusterSpec) -> bool:
    """Whether the spec asks for a volume that an expansion cannot provide."""
    return _is_oversized(claim, spec) or _has_other_class(claim, spec)


def _is_oversized(claim: Claim, spec: EtcdClusterSpec) -> bool:
    """Whether the operator requested more than `spec.storage.size`. It does not undo someone else's expansion."""
    return spec.storage.size is not None and _requested_bytes(claim) > spec.storage.size.bytes


def _has_other_class(claim: Claim, spec: EtcdClusterSpec) -> bool:
    """Whether the claim neither has nor requested the class. If a webhook changes it, a replacement is pointless."""
    wanted = spec.storage.storage_class_name
    return wanted is not None and wanted not in (claim.spec.get("storageClassName"), requested_class(claim))


def requested_class(claim: Claim) -> str:
    return claim.annotations.get(STORAGE_REQUEST, "").partition("/")[2]


def is_named_for_replacement(claim: Claim, cluster: EtcdCluster) -> bool:
    """Whether the user has requested the replacement of this claim. The request may have expired."""
    return cluster.metadata.annotations.get(REPLACE_VOLUME, "").partition("/")[0] == claim.uid


def may_be_replaced(claim: Claim, cluster: EtcdCluster) -> bool:
    spec = cluster.spec
    return is_undersized(claim, spec) or needs_other_volume(claim, spec) or is_named_for_replacement(claim, cluster)


def is_undersized(claim: Claim, spec: EtcdClusterSpec) -> bool:
    """Whether the claim requests less than `spec.storage.size`."""
    size = claim_requested_size(claim)
    return size is not None and spec.storage.size is not None and size < spec.storage.size


def claim_requested_size(claim: Claim) -> Quantity | None:
    return _quantity(((claim.spec.get("resources") or {}).get("requests") or {}).get("storage"))


def claim_capacity(claim: Claim) -> Quantity | None:
    return _quantity((claim.status.get("capacity") or {}).get("storage"))


def _quantity(text: object) -> Quantity | None:
    return Quantity(str(text)) if text is not None else None
