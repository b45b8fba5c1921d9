"""Writing an annotation to an object that a user owns."""

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import resource_of
from etcd_operator.core.kube.names import Manifest


async def ensure_annotation(kube: Kube, raw: Manifest, key: str, value: str) -> Manifest:
    """Set an annotation unless it already has this value, and return the resulting object.

    Raises:
        Conflict: The object changed after it was read.
    """
    metadata = raw["metadata"]
    if (metadata.get("annotations") or {}).get(key) == value:
        return raw
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "annotations": {key: value}}}
    return await kube.patch(resource_of(raw), metadata["namespace"], metadata["name"], patch, kind="merge")
