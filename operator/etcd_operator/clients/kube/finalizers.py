"""Finalizers: what keeps an object from going before all that it has elsewhere is gone, or put back."""

from collections.abc import Iterable

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import Resource, resource_of
from etcd_operator.core.kube.names import Manifest


async def set_finalizers(kube: Kube, resource: Resource, metadata: Manifest, finalizers: Iterable[str]) -> None:
    """Let the object have these and no others: it is one list, so that nobody else's may be lost.

    metadata: of the very object that was judged. Raises `Conflict` where somebody wrote to it since.
    """
    change = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"], "finalizers": list(finalizers)}
    await kube.patch(resource, metadata["namespace"], metadata["name"], {"metadata": change}, kind="merge")


async def keep_finalizer(kube: Kube, raw: Manifest, name: str, *, wanted: bool) -> bool:
    """Have ours on an object just while it is wanted; whether that was a change. Raises `Conflict`."""
    present = list(raw["metadata"].get("finalizers") or ())
    if wanted == (name in present):
        return False
    finalizers = [*present, name] if wanted else [each for each in present if each != name]
    await set_finalizers(kube, resource_of(raw), raw["metadata"], finalizers)
    return True
