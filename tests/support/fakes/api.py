"""A fake `Kube` that supports resource versions, label selectors and preconditions."""

import copy
from collections.abc import Callable, Sequence
from typing import Any

from etcd_operator.clients.kube.errors import Conflict, Invalid, NotFound
from etcd_operator.clients.kube.resources import Resource, resource_of
from etcd_operator.core.kube.names import Manifest
from support.merge_patch import merged

Address = tuple[str, str, str]


class Api:
    """Stores objects by kind, namespace and name, and logs controller activity in `writes` and `events`."""

    def __init__(self) -> None:
        self.objects: dict[Address, Manifest] = {}
        self.writes: list[str] = []
        self.events: list[str] = []
        self.reads = 0
        #: Kinds that `create` and `apply` reject, mapped to the error message.
        self.rejected_kinds: dict[str, str] = {}
        #: The timestamp for creations and deletions.
        self.now = "2026-11-21T09:00:00Z"
        self._version = 0

    def put(self, manifest: Manifest) -> Manifest:
        """Store an object without checking preconditions or logging a write."""
        self._version += 1
        given = manifest["metadata"]
        defaults = {"namespace": "ns", "uid": f"u-{given['name']}", "generation": 1, "creationTimestamp": self.now}
        stored = copy.deepcopy({**manifest, "metadata": {**defaults, **given, "resourceVersion": str(self._version)}})
        self.objects[stored["kind"], stored["metadata"]["namespace"], given["name"]] = stored
        return copy.deepcopy(stored)

    def named(self, kind: str, name: str) -> Manifest:
        return self.objects[kind, "ns", name]

    def change(self, kind: str, name: str, patch: Manifest) -> None:
        """Apply a merge patch as an external change."""
        self.put(merged(self.named(kind, name), patch))

    # --- `Kube` interface

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        self.reads += 1
        return copy.deepcopy(self.objects.get((resource.kind, namespace, name)))

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: dict[str, str] | None = None, **_: Any
    ) -> list[Manifest]:
        self.reads += 1
        result = [
            item
            for (kind, object_namespace, _), item in sorted(self.objects.items())
            if kind == resource.kind
            and namespace in (None, object_namespace)
            and (labels or {}).items() <= (item["metadata"].get("labels") or {}).items()
        ]
        return copy.deepcopy(result)

    async def scan(
        self, resource: Resource, namespace: str, summarize: Callable[[Manifest], Any], **selection: Any
    ) -> Sequence[Any]:
        summaries = map(summarize, await self.list(resource, namespace, **selection))
        return [summary for summary in summaries if summary is not None]

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        metadata, kind = manifest["metadata"], manifest["kind"]
        if kind in self.rejected_kinds:
            raise Invalid(status=422, reason="Invalid", message=self.rejected_kinds[kind])
        if (kind, metadata["namespace"], metadata["name"]) in self.objects:
            raise Conflict(status=409, reason="AlreadyExists", message="there is one")
        if dry_run:
            return manifest
        self.writes.append(f"create {kind} {metadata['name']}")
        return self.put(manifest)

    async def apply(self, manifest: Manifest) -> Manifest:
        kind = manifest["kind"]
        if kind in self.rejected_kinds:
            raise Invalid(status=422, reason="Invalid", message=self.rejected_kinds[kind])
        self.writes.append(f"apply {kind} {manifest['metadata']['name']}")
        return self.put(manifest)

    async def patch(
        self, resource: Resource, namespace: str, name: str, patch: Manifest, *, subresource: str = ""
    ) -> Manifest:
        existing = self.objects.get((resource.kind, namespace, name))
        if existing is None:
            raise NotFound(status=404, reason="NotFound", message=name)
        version = patch.get("metadata", {}).get("resourceVersion")
        if version not in (None, existing["metadata"]["resourceVersion"]):
            raise Conflict(status=409, reason="Conflict", message="somebody was faster")
        self.writes.append(f"patch {resource.kind} {name}")
        return self._store_or_remove(merged(existing, patch))

    async def delete(self, resource: Resource, namespace: str, name: str, *, uid: str | None = None, **_: Any) -> bool:
        existing = self.objects.get((resource.kind, namespace, name))
        if existing is None or uid not in (None, existing["metadata"]["uid"]):
            return False
        self.writes.append(f"delete {resource.kind} {name}")
        self._store_or_remove(merged(existing, {"metadata": {"deletionTimestamp": self.now}}))
        return True

    def _store_or_remove(self, manifest: Manifest) -> Manifest:
        """Store the object, or remove it if it is terminating and has no finalizers."""
        made, metadata = self.put(manifest), manifest["metadata"]
        if metadata.get("deletionTimestamp") and not metadata.get("finalizers"):
            del self.objects[made["kind"], metadata["namespace"], metadata["name"]]
        return made

    async def apply_status(self, manifest: Manifest) -> Manifest:
        metadata, kind = manifest["metadata"], resource_of(manifest).kind
        existing = self.objects.get((kind, metadata["namespace"], metadata["name"]))
        if existing is None:
            raise NotFound(status=404, reason="NotFound", message=metadata["name"])
        self.writes.append(f"status {kind} {metadata['name']}")
        return self.put({**existing, "status": manifest["status"]})

    # --- `EventRecorder` interface

    def emit(self, _: Manifest, __: str, reason: str, message: str) -> None:
        self.events.append(f"{reason}: {message}")
