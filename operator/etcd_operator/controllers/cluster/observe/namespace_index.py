"""Reduces the requests with which a new cluster checks that the names of its objects are free.

One metadata list per kind shows which objects exist, so the names that do not exist need no request of their own.
"""

import asyncio
from collections.abc import Mapping

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import TooLarge
from etcd_operator.clients.kube.resources import CLUSTER_KINDS, Resource
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject

#: A kind with this many objects in the namespace is not indexed. Each of its names costs one request.
MAX_INDEXED_OBJECTS = 100


class NamespaceIndex:
    """Reads from the API server in one namespace. It skips a request if the metadata lists show no matching object."""

    def __init__(self, kube: Kube, metadata: Mapping[Resource, Mapping[str, KubeObject]]) -> None:
        self._kube = kube
        self._metadata = metadata

    @classmethod
    async def read(cls, kube: Kube, namespace: str) -> "NamespaceIndex":
        """Index the kinds that a cluster consists of, with one request each. Raises `KubeError`."""
        resources = CLUSTER_KINDS.values()
        lists = await asyncio.gather(*(_list_metadata(kube, resource, namespace) for resource in resources))
        complete = {
            resource: KubeObject.by_name(items)
            for resource, items in zip(resources, lists, strict=True)
            if items is not None and len(items) < MAX_INDEXED_OBJECTS
        }
        return cls(kube, complete)

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        known = self._metadata.get(resource)
        if known is not None and name not in known:
            return None
        return await self._kube.get(resource, namespace, name)

    async def list(self, resource: Resource, namespace: str, *, labels: Mapping[str, str]) -> list[Manifest]:
        known = self._metadata.get(resource)
        if known is not None and not any(labels.items() <= item.labels.items() for item in known.values()):
            return []
        return await self._kube.list(resource, namespace, labels=labels)


async def _list_metadata(kube: Kube, resource: Resource, namespace: str) -> list[Manifest] | None:
    try:
        return await kube.list(resource, namespace, metadata_only=True, limit=MAX_INDEXED_OBJECTS)
    except TooLarge:
        return None  # The large objects may be unrelated to the cluster.
