"""The operator's Kubernetes client. It copies responses into the watch cache, so cached reads see its own writes."""

from collections.abc import Mapping
from typing import Any

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.resources import Resource, resource_of
from etcd_operator.core.kube.names import Manifest


class CachingKube(Kube):
    """Sends every request to the API server, and records the responses in `cache`. See `Kube` for the methods.

    Reads include the finished helper pods and Jobs that someone else has deleted. See `finished_helpers`.
    """

    def __init__(self, connection: Connection, **options: Any) -> None:
        super().__init__(connection, **options)
        self.cache = WatchCache(self)

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        expected = self.cache.entries(resource, namespace, name=name)
        raw = await super().get(resource, namespace, name)
        self.cache.record_read(resource, expected, [raw] if raw else [])
        return next(iter(self.cache.with_finished(resource, namespace, [raw] if raw else [], name=name)), None)

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: Mapping[str, str] | None = None, **options: Any
    ) -> list[Manifest]:
        if any(options.values()):  # The result is filtered or incomplete.
            return await super().list(resource, namespace, labels=labels, **options)
        expected = self.cache.entries(resource, namespace, labels=labels)
        omitted: set[str] = set()
        manifests = await super().list(resource, namespace, labels=labels, omitted_namespaces=omitted)
        expected = [entry for entry in expected if entry.namespace not in omitted]
        self.cache.record_read(resource, expected, manifests)
        return [*self.cache.with_finished(resource, namespace, manifests, labels=labels)]

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        created = await super().create(manifest, dry_run=dry_run)
        return created if dry_run else self._record(created)

    async def apply(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        applied = await super().apply(manifest, dry_run=dry_run)
        return applied if dry_run else self._record(applied)

    async def apply_status(self, manifest: Manifest) -> Manifest:
        return self._record(await super().apply_status(manifest))

    async def patch(
        self, resource: Resource, namespace: str | None, name: str, patch: Manifest, **options: Any
    ) -> Manifest:
        return self._record(await super().patch(resource, namespace, name, patch, **options))

    async def delete(self, resource: Resource, namespace: str | None, name: str, **options: Any) -> bool:
        try:
            return await super().delete(resource, namespace, name, **options)
        finally:
            # The object is now gone or terminating, and even a request that failed may have taken effect.
            self.cache.invalidate(resource, namespace, name)

    def _record(self, raw: Manifest) -> Manifest:
        self.cache.record(resource_of(raw), raw)
        return raw
