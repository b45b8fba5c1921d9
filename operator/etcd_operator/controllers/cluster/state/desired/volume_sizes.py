"""How large volumes are asked to be, and are.

Pure.
"""

from etcd_operator.api import EtcdClusterSpec, Quantity
from etcd_operator.core.kube.names import Manifest


def size_of_new_volumes(stateful_set: Manifest | None) -> Quantity | None:
    """What a StatefulSet's claim template asks for; `None` where there is none."""
    templates = ((stateful_set or {}).get("spec") or {}).get("volumeClaimTemplates") or []
    return requested(templates[0]) if templates else None


def is_small(claim: Manifest, wanted: EtcdClusterSpec) -> bool:
    """Whether a claim asks for less than the user does."""
    asked = requested(claim)
    return asked is not None and asked < wanted.storage.size


def requested(claim: Manifest) -> Quantity | None:
    """How much a volume claim asks for."""
    return _quantity((((claim.get("spec") or {}).get("resources") or {}).get("requests") or {}).get("storage"))


def granted(claim: Manifest) -> Quantity | None:
    """How much a volume claim was given so far."""
    return _quantity(((claim.get("status") or {}).get("capacity") or {}).get("storage"))


def _quantity(text: object) -> Quantity | None:
    return Quantity(str(text)) if text is not None else None
