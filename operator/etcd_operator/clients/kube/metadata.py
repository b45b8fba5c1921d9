"""Changes the finalizers and annotations of objects that a user owns."""

from collections.abc import Iterable, Mapping

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import Resource, resource_of
from etcd_operator.core.kube.names import Manifest


async def set_finalizers(kube: Kube, resource: Resource, metadata: Manifest, finalizers: Iterable[str]) -> None:
    """Replace the whole finalizer list, which must include the finalizers of other controllers.

    Raises `Conflict` if the object changed after `metadata` was read.
    """
    change = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"], "finalizers": list(finalizers)}
    await kube.patch(resource, metadata["namespace"], metadata["name"], {"metadata": change}, kind="merge")


async def ensure_finalizer(kube: Kube, raw: Manifest, name: str, *, wanted: bool) -> bool:
    """Add or remove one finalizer, and return whether the object changed. Raises `Conflict`."""
    current = list(raw["metadata"].get("finalizers") or ())
    if wanted == (name in current):
        return False
    finalizers = [*current, name] if wanted else [finalizer for finalizer in current if finalizer != name]
    await set_finalizers(kube, resource_of(raw), raw["metadata"], finalizers)
    return True


async def ensure_annotations(
    kube: Kube, raw: Manifest, annotations: Mapping[str, str], *, without_finalizer: str = ""
) -> None:
    """Set annotations and remove a finalizer in one write, unless nothing would change. Raises `Conflict`."""
    metadata = raw["metadata"]
    change: Manifest = {}
    if not annotations.items() <= (metadata.get("annotations") or {}).items():
        change["annotations"] = dict(annotations)
    if without_finalizer in metadata.get("finalizers", ()):
        change["finalizers"] = [name for name in metadata["finalizers"] if name != without_finalizer]
    if change:
        change |= {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}
        await kube.patch(resource_of(raw), metadata["namespace"], metadata["name"], {"metadata": change}, kind="merge")
