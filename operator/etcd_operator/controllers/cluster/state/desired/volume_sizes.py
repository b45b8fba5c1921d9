"""Reads the requested and actual sizes of claims. A size is `None` if it is not set."""

from etcd_operator.api import EtcdClusterSpec, Quantity
from etcd_operator.core.kube.names import Manifest


def size_of_new_volumes(stateful_set: Manifest | None) -> Quantity | None:
    """Return the storage request of a StatefulSet's claim template."""
    templates = ((stateful_set or {}).get("spec") or {}).get("volumeClaimTemplates") or []
    return requested(templates[0]) if templates else None


def is_small(claim: Manifest, spec: EtcdClusterSpec) -> bool:
    """Whether the claim requests less than `spec.storage.size`."""
    size = requested(claim)
    return size is not None and size < spec.storage.size


def requested(claim: Manifest) -> Quantity | None:
    return _quantity((((claim.get("spec") or {}).get("resources") or {}).get("requests") or {}).get("storage"))


def granted(claim: Manifest) -> Quantity | None:
    return _quantity(((claim.get("status") or {}).get("capacity") or {}).get("storage"))


def _quantity(text: object) -> Quantity | None:
    return Quantity(str(text)) if text is not None else None
