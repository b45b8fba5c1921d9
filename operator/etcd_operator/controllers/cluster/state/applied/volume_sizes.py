"""Reads the requested and actual sizes of claims. A size is `None` if it is not set."""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.units import Quantity
from etcd_operator.core.kube.views import Claim, Workload


def claim_template_size(stateful_set: Workload | None) -> Quantity | None:
    """Return the storage request of a StatefulSet's claim template."""
    templates = stateful_set.spec.get("volumeClaimTemplates") if stateful_set else None
    return claim_requested_size(Claim(templates[0])) if templates else None


def is_undersized(claim: Claim, spec: EtcdClusterSpec) -> bool:
    """Whether the claim requests less than `spec.storage.size`."""
    size = claim_requested_size(claim)
    return size is not None and size < spec.storage.size


def claim_requested_size(claim: Claim) -> Quantity | None:
    return _quantity(((claim.spec.get("resources") or {}).get("requests") or {}).get("storage"))


def claim_capacity(claim: Claim) -> Quantity | None:
    return _quantity((claim.status.get("capacity") or {}).get("storage"))


def _quantity(text: object) -> Quantity | None:
    return Quantity(str(text)) if text is not None else None
