"""A stand-in for the API server behind `Kube`: objects with versions, labels and preconditions, and who wrote what."""

import copy
from typing import Any

from etcd_operator.clients.kube import Conflict, Invalid, Manifest, NotFound
from etcd_operator.clients.kube.resources import Resource, resource_of
from support.merge_patch import merged

Address = tuple[str, str, str]


class Api:
    """The objects by kind, namespace and name; `writes` and `events` tell what the controllers did."""

    def __init__(self) -> None:
        self.objects: dict[Address, Manifest] = {}
        self.writes: list[str] = []
        self.events: list[str] = []
        self.reads = 0
        #: What is refused: a kind, and the message.
        self.refuses: dict[str, str] = {}
        #: The time that new objects get.
        self.now = "2026-11-21T09:00:00Z"
        self._version = 0

    def put(self, manifest: Manifest) -> Manifest:
        """Have an object be just so."""
        self._version += 1
        given = manifest["metadata"]
        usual = {"namespace": "ns", "uid": f"u-{given['name']}", "generation": 1, "creationTimestamp": self.now}
        made = copy.deepcopy({**manifest, "metadata": {**usual, **given, "resourceVersion": str(self._version)}})
        self.objects[made["kind"], made["metadata"]["namespace"], given["name"]] = made
        return copy.deepcopy(made)

    def named(self, kind: str, name: str) -> Manifest:
        return self.objects[kind, "ns", name]

    def change(self, kind: str, name: str, patch: Manifest) -> None:
        """As a person, or another controller, patches it."""
        self.put(merged(self.named(kind, name), patch))

    # --- as `Kube`

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        self.reads += 1
        return copy.deepcopy(self.objects.get((resource.kind, namespace, name)))

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: dict[str, str] | None = None, **_: Any
    ) -> list[Manifest]:
        self.reads += 1
        found = [
            each
            for (kind, home, _), each in sorted(self.objects.items())
            if kind == resource.kind
            and namespace in (None, home)
            and (labels or {}).items() <= (each["metadata"].get("labels") or {}).items()
        ]
        return copy.deepcopy(found)

    async def create(self, manifest: Manifest) -> Manifest:
        metadata, kind = manifest["metadata"], manifest["kind"]
        if kind in self.refuses:
            raise Invalid(status=422, reason="Invalid", message=self.refuses[kind])
        if (kind, metadata["namespace"], metadata["name"]) in self.objects:
            raise Conflict(status=409, reason="AlreadyExists", message="there is one")
        self.writes.append(f"create {kind} {metadata['name']}")
        return self.put(manifest)

    async def patch(self, resource: Resource, namespace: str, name: str, patch: Manifest, *, kind: str) -> Manifest:
        assert kind == "merge"
        standing = self.objects.get((resource.kind, namespace, name))
        if standing is None:
            raise NotFound(status=404, reason="NotFound", message=name)
        version = patch.get("metadata", {}).get("resourceVersion")
        if version not in (None, standing["metadata"]["resourceVersion"]):
            raise Conflict(status=409, reason="Conflict", message="somebody was faster")
        self.writes.append(f"patch {resource.kind} {name}")
        return self._settled(merged(standing, patch))

    async def delete(
        self, resource: Resource, namespace: str, name: str, *, uid: str | None = None, propagation: str = ""
    ) -> bool:
        standing = self.objects.get((resource.kind, namespace, name))
        if standing is None or uid not in (None, standing["metadata"]["uid"]):
            return False
        self.writes.append(f"delete {resource.kind} {name}")
        self._settled(merged(standing, {"metadata": {"deletionTimestamp": self.now}}))
        return True

    def _settled(self, manifest: Manifest) -> Manifest:
        """Put it, unless it is being deleted and nothing holds it any more."""
        made, metadata = self.put(manifest), manifest["metadata"]
        if metadata.get("deletionTimestamp") and not metadata.get("finalizers"):
            del self.objects[made["kind"], metadata["namespace"], metadata["name"]]
        return made

    async def apply_status(self, manifest: Manifest) -> Manifest:
        metadata, kind = manifest["metadata"], resource_of(manifest).kind
        standing = self.objects.get((kind, metadata["namespace"], metadata["name"]))
        if standing is None:
            raise NotFound(status=404, reason="NotFound", message=metadata["name"])
        self.writes.append(f"status {kind} {metadata['name']}")
        return self.put({**standing, "status": manifest["status"]})

    # --- as `EventRecorder`

    def emit(self, _: Manifest, __: str, reason: str, message: str) -> None:
        self.events.append(f"{reason}: {message}")
