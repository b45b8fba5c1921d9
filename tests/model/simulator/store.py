"""A simulated API server and garbage collector for one namespace.

It implements only what the operator relies on: UIDs, generations, finalizers, owners, field pruning in server-side
apply, preconditions, immutable fields, and the three deletion propagation policies.
"""

import copy
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Literal

from etcd_operator.api.units import Quantity
from etcd_operator.clients.kube.errors import Conflict, Forbidden, Invalid, NotFound
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from support.manifests import claim_requested_size, is_terminating

Propagation = Literal["Foreground", "Background", "Orphan"]
FOREGROUND, ORPHAN, PROTECTION = "foregroundDeletion", "orphan", "kubernetes.io/pvc-protection"
_PROPAGATION_FINALIZERS = {"Foreground": [FOREGROUND], "Orphan": [ORPHAN], "Background": []}
PRECONDITIONS = ("uid", "resourceVersion")
IMMUTABLE_STATEFUL_SET_FIELDS = ("serviceName", "podManagementPolicy", "selector", "volumeClaimTemplates")
LIST_KEYS: Mapping[str, tuple[str, ...]] = {
    "containers": ("name",),
    "volumes": ("name",),
    "env": ("name",),
    "volumeMounts": ("mountPath",),
    "ports": ("containerPort", "port"),
    "ownerReferences": ("uid",),
    "imagePullSecrets": ("name",),
    "topologySpreadConstraints": ("topologyKey",),
}


class Store:
    """All objects by kind and name. `version` increases with every change."""

    def __init__(self, clock: Callable[[], datetime], first_uid: int = 0) -> None:
        self._clock = clock
        self._first_uid = first_uid
        self._objects: dict[tuple[str, str], Manifest] = {}
        self._applied: dict[str, Manifest] = {}
        #: Objects of other applications as they were created. Only `get` finds them: no simulated controller runs them.
        self.foreign: dict[tuple[str, str], Manifest] = {}
        self._uids = 0
        self.version = 0
        #: Whether the StorageClass allows volume expansion.
        self.expandable = False
        #: The kinds whose CRD is not installed.
        self.unserved_kinds: set[str] = set()
        #: UIDs of the objects whose dependents the garbage collector has orphaned.
        self.orphaned_uids: set[str] = set()
        #: Called just before an object's deletion starts.
        self.on_delete: Callable[[Manifest], None] = lambda manifest: None
        #: Called just after an object is removed.
        self.on_gone: Callable[[Manifest], None] = lambda manifest: None

    @property
    def now(self) -> datetime:
        """The time on the API server's clock."""
        return self._clock()

    def get(self, kind: str, name: str) -> Manifest | None:
        return self._objects.get((kind, name))

    def all(
        self, kind: str | None = None, labels: Mapping[str, str] | None = None, *, with_foreign: bool = False
    ) -> list[Manifest]:
        wanted = (labels or {}).items()
        return [
            manifest
            for (object_kind, name), manifest in sorted(
                item for item in self._objects.items() if kind in (None, item[0][0])
            )
            if (with_foreign or (object_kind, name) not in self.foreign)
            and wanted <= (manifest["metadata"].get("labels") or {}).items()
        ]

    def admit(self, manifest: Manifest) -> None:
        """Raise `Forbidden` for a new object in a namespace that is being deleted."""
        if is_terminating(self.get("Namespace", manifest["metadata"].get("namespace", ""))):
            details = {"causes": [{"reason": "NamespaceTerminating"}]}
            raise Forbidden(status=403, reason="Forbidden", message="the namespace is terminating", details=details)

    def create(self, manifest: Manifest) -> Manifest:
        self.admit(manifest)
        stored = copy.deepcopy(manifest)
        if stored["kind"] == "Secret":
            stored["metadata"].setdefault("namespace", "ns")
            _validate_secret(stored, stored)
        self._uids += 1
        stored["metadata"] |= {
            "uid": f"uid-{self._first_uid + self._uids}",
            "creationTimestamp": timestamp(self._clock()),
            "generation": 1,
        }
        if stored["kind"] == "PersistentVolumeClaim":
            stored.setdefault("status", {"phase": "Pending"})
        if stored["kind"] in OWN_KINDS:
            stored.setdefault("status", {"observedGeneration": -1})  # The default in the CRDs.
        if stored["kind"] == "Service" and (spec := stored.get("spec")) and spec.get("clusterIP") != "None":
            spec["clusterIPs"] = [f"10.96.{self._uids // 250}.{self._uids % 250 + 1}"]
        self._objects[stored["kind"], stored["metadata"]["name"]] = stored
        return self.touch(stored)

    def add_foreign(self, kind: str, name: str, *, owner: Manifest | None = None, phase: str = "Bound") -> Manifest:
        """Create an object of another application, with the labels of an etcd that a Helm chart installed."""
        labels = {"app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": "a"}
        metadata: Manifest = {"name": name, "namespace": "ns", "labels": labels}
        if owner is not None:
            metadata["ownerReferences"] = [{"kind": owner["kind"], "uid": owner["metadata"]["uid"], "controller": True}]
        spec = {"resources": {"requests": {"storage": "1Gi"}}, "selector": {"app": "other"}, "volumes": []}
        manifest = {"kind": kind, "metadata": metadata, "spec": spec, "data": {}, "status": {"phase": phase}}
        self.foreign[kind, name] = self.create_new(manifest)
        return self.foreign[kind, name]

    def remove_foreign(self) -> None:
        """Uninstall the other applications."""
        while self.foreign:
            del self._objects[self.foreign.popitem()[0]]

    def snapshot(self) -> Callable[[], None]:
        """Return a function that returns all objects to their present state, as a restore of etcd does."""
        saved = copy.deepcopy((self._objects, self._applied))

        def rewind() -> None:
            self._objects, self._applied = copy.deepcopy(saved)
            for manifest in self._objects.values():
                self.touch(manifest)

        return rewind

    def create_new(self, manifest: Manifest) -> Manifest:
        """Create an object, or raise `Conflict` if it exists."""
        if self.get(manifest["kind"], manifest["metadata"]["name"]) is not None:
            raise Conflict(status=409, reason="AlreadyExists", message=f"{manifest['metadata']['name']} already exists")
        return copy.deepcopy(self.create(manifest))

    def touch(self, manifest: Manifest) -> Manifest:
        """Give the object a new resource version, after it was changed in place."""
        self.version += 1
        manifest["metadata"]["resourceVersion"] = str(self.version)
        return manifest

    def apply(self, manifest: Manifest, *, status: bool = False) -> Manifest:
        """Perform a forced server-side apply as the only field manager. `status` selects the status subresource."""
        metadata = manifest["metadata"]
        live = self.get(manifest["kind"], metadata["name"])
        manifest = {**manifest, "metadata": {key: value for key, value in metadata.items() if key not in PRECONDITIONS}}
        if live is None or ("uid" in metadata and metadata["uid"] != live["metadata"]["uid"]):
            if status:
                raise NotFound(status=404, reason="NotFound", message=f"{metadata['name']} not found")
            if "uid" in metadata:
                raise Conflict(status=409, reason="Conflict", message="Precondition failed: UID")
            live = self.create(manifest)
            self._applied[live["metadata"]["uid"]] = copy.deepcopy(manifest)
            return copy.deepcopy(live)
        if metadata.get("resourceVersion") not in (None, live["metadata"]["resourceVersion"]):
            raise Conflict(status=409, reason="Conflict", message="Precondition failed: resourceVersion")
        if status:
            return self._write(live, {**live, "status": copy.deepcopy(manifest["status"])})
        pruned = _prune(copy.deepcopy(live), self._applied.get(live["metadata"]["uid"], {}), manifest, "")
        written = self._write(live, _merge(pruned, copy.deepcopy(manifest), ""))
        self._applied[live["metadata"]["uid"]] = copy.deepcopy(manifest)
        return written

    def patch(self, kind: str, name: str, patch: Manifest) -> Manifest:
        """A JSON merge patch; UID and resource version in it are preconditions."""
        live = self.get(kind, name)
        if live is None:
            raise NotFound(status=404, reason="NotFound", message=f"{name} not found")
        for key in PRECONDITIONS:
            if patch.get("metadata", {}).get(key, live["metadata"][key]) != live["metadata"][key]:
                raise Conflict(status=409, reason="Conflict", message=f"Precondition failed: {key}")
        return self._write(live, _merge_patch(copy.deepcopy(live), patch))

    def _write(self, live: Manifest, new: Manifest) -> Manifest:
        if new != live:
            if live["kind"] == "StatefulSet":
                for field in IMMUTABLE_STATEFUL_SET_FIELDS:
                    if live["spec"].get(field) != new["spec"].get(field):
                        raise Invalid(status=422, reason="Invalid", message=f"spec.{field} is immutable")
            if live["kind"] == "Secret":
                _validate_secret(live, new)
            if live["kind"] == "PersistentVolumeClaim":
                self._check_size(live, new)
            if is_terminating(live) and not {*_finalizers(new)} <= {*_finalizers(live)}:
                raise Invalid(status=422, reason="Invalid", message="no new finalizers can be added")
            if new.get("spec") != live.get("spec"):
                new["metadata"]["generation"] = live["metadata"]["generation"] + 1
            self._objects[live["kind"], live["metadata"]["name"]] = self.touch(new)
            if _finalizers(live) and not _finalizers(new) and is_terminating(new):
                self.remove(new)
        return copy.deepcopy(new)

    def _check_size(self, live: Manifest, new: Manifest) -> None:
        """Simulate claim validation and the PersistentVolumeClaimResize admission plugin."""
        before, after = claim_requested_size(live) or Quantity(0), claim_requested_size(new) or Quantity(0)
        if after < before:
            raise Invalid(status=422, reason="Invalid", message="field can not be less than status.capacity")
        if after > before and live["status"]["phase"] != "Bound":
            raise Forbidden(
                status=403, reason="Forbidden", message="Only bound persistent volume claims can be expanded"
            )
        if after > before and not self.expandable:
            raise Forbidden(
                status=403,
                reason="Forbidden",
                message="only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc "
                "must support resize",
            )

    def delete(
        self,
        kind: str,
        name: str,
        uid: str | None = None,
        propagation: Propagation = "Background",
        *,
        grace: int | None = None,
    ) -> bool:
        """Start deleting an object, and return whether it was found.

        `grace` is a pod's grace period in seconds, which can only be shortened. 0 removes the pod immediately.
        For other kinds, another request for a terminating object replaces the propagation policy.
        """
        live = self.get(kind, name)
        if live is None or uid not in (None, live["metadata"]["uid"]):
            return False
        metadata = live["metadata"]
        if grace == 0:
            self.remove(live)
            return True
        others = [finalizer for finalizer in _finalizers(live) if finalizer not in (FOREGROUND, ORPHAN)]
        finalizers = [*others, *_PROPAGATION_FINALIZERS[propagation]]
        if metadata.get("deletionTimestamp"):
            if kind != "Pod" and finalizers != _finalizers(live):
                self._set_finalizers(live, finalizers)
            if grace is not None and grace < metadata.get("deletionGracePeriodSeconds", 0):
                metadata["deletionGracePeriodSeconds"] = grace
                self.touch(live)
            return True
        self.on_delete(live)
        metadata["finalizers"] = finalizers
        if finalizers or (kind == "Pod" and _needs_graceful_termination(live)):
            metadata["deletionTimestamp"] = timestamp(self._clock())
            if kind == "Pod":
                metadata["deletionGracePeriodSeconds"] = 30 if grace is None else grace
            self.touch(live)
        else:
            self.remove(live)
        return True

    def remove(self, live: Manifest) -> None:
        """Remove the object immediately, ignoring finalizers and grace periods."""
        self.version += 1
        self._objects.pop((live["kind"], live["metadata"]["name"]), None)
        self._applied.pop(live["metadata"]["uid"], None)
        self.on_gone(live)

    def _set_finalizers(self, terminating: Manifest, finalizers: list[str]) -> None:
        terminating["metadata"]["finalizers"] = finalizers
        if finalizers:
            self.touch(terminating)
        else:
            self.remove(terminating)

    def collect_garbage(self) -> None:
        """Check the owners of all objects, and process the built-in finalizers once."""
        by_uid = {manifest["metadata"]["uid"]: manifest for manifest in self.all()}
        for manifest in self.all():
            if _references(manifest) and not is_terminating(manifest):
                self._check_owners(manifest, by_uid)
        for manifest in filter(is_terminating, self.all()):
            for finalizer in _finalizers(manifest):
                if self._run_finalizer(manifest, finalizer):
                    self._set_finalizers(manifest, [name for name in _finalizers(manifest) if name != finalizer])

    def _check_owners(self, dependent: Manifest, by_uid: Mapping[str, Manifest]) -> None:
        """Follow attemptToDeleteItem in Kubernetes (pkg/controller/garbagecollector).

        An owner that is gone, or is being deleted in the foreground, does not keep an object, whatever other finalizers
        it has. If another owner keeps the object, it only loses the references to such owners.
        """
        references = _references(dependent)
        existing = [reference for reference in references if reference["uid"] in by_uid]
        solid = [reference for reference in existing if FOREGROUND not in _finalizers(by_uid[reference["uid"]])]
        if not solid:
            propagation: Propagation = "Foreground" if existing and self.dependents(dependent) else "Background"
            self.delete(dependent["kind"], dependent["metadata"]["name"], propagation=propagation)
        elif solid != references:
            dependent["metadata"]["ownerReferences"] = solid
            self.touch(dependent)

    def _run_finalizer(self, terminating: Manifest, finalizer: str) -> bool:
        """Do the work of a built-in finalizer, and return whether it has finished."""
        if finalizer == ORPHAN:
            self._orphan_dependents(terminating)
            return True
        if finalizer == FOREGROUND:
            uid = terminating["metadata"]["uid"]
            references = (reference for item in self.dependents(terminating) for reference in _references(item))
            return not any(entry["uid"] == uid and entry.get("blockOwnerDeletion") for entry in references)
        return finalizer == PROTECTION and not self._is_mounted(terminating)

    def _is_mounted(self, claim: Manifest) -> bool:
        """Whether a scheduled pod uses the claim."""
        member = claim["metadata"]["name"].removeprefix("data-")
        pods = (self.get("Pod", f"{member}{suffix}") for suffix in ("", "-recovery", "-cleanup", "-restore"))
        return any(pod["spec"].get("nodeName") for pod in pods if pod)

    def dependents(self, owner: Manifest) -> list[Manifest]:
        uid = owner["metadata"]["uid"]
        return [
            manifest
            for manifest in self.all()
            if any(reference["uid"] == uid for reference in manifest["metadata"].get("ownerReferences") or [])
        ]

    def _orphan_dependents(self, owner: Manifest) -> None:
        self.orphaned_uids.add(owner["metadata"]["uid"])
        for manifest in self.dependents(owner):
            metadata = manifest["metadata"]
            metadata["ownerReferences"] = [
                reference for reference in metadata["ownerReferences"] if reference["uid"] != owner["metadata"]["uid"]
            ]
            self.touch(manifest)


def _finalizers(manifest: Manifest) -> list[str]:
    return manifest["metadata"].get("finalizers") or []


def _references(manifest: Manifest) -> list[Manifest]:
    return manifest["metadata"].get("ownerReferences") or []


def _validate_secret(live: Manifest, new: Manifest) -> None:
    if new.get("type", "Opaque") != live.get("type", "Opaque"):
        raise Invalid(status=422, reason="Invalid", message="type: field is immutable")
    if new.get("type") == "kubernetes.io/tls" and not {"tls.crt", "tls.key"} <= new.get("data", {}).keys():
        raise Invalid(status=422, reason="Invalid", message="data: tls.crt and tls.key are required")


def _needs_graceful_termination(pod: Manifest) -> bool:
    finished = pod.get("status", {}).get("phase") in ("Failed", "Succeeded")
    return bool(pod["spec"].get("nodeName")) and not finished


def _merge_key(field: str, items: list[Any]) -> str | None:
    """Return the merge key of a list field, or None if the list is atomic."""
    for key in LIST_KEYS.get(field, ()):
        if all(isinstance(item, dict) and key in item for item in items):
            return key
    return None


def _prune(live: Any, before: Any, now: Any, field: str) -> Any:
    """Remove from `live` the fields that the previous apply set and the current one omits."""
    if isinstance(live, dict) and isinstance(before, dict) and isinstance(now, dict):
        for name, value in before.items():
            if name not in live:
                continue
            if name in now or isinstance(value, dict):
                live[name] = _prune(live[name], value, now.get(name, {}), name)
            if name not in now and not (isinstance(live[name], dict) and live[name]):
                del live[name]
        return live
    lists = isinstance(live, list) and isinstance(before, list) and isinstance(now, list)
    if lists and (key := _merge_key(field, [*live, *before, *now])):
        old, new = ({item[key]: item for item in items} for items in (before, now))
        kept = [item for item in live if item[key] in new or item[key] not in old]
        return [_prune(item, old.get(item[key], {}), new.get(item[key], {}), "") for item in kept]
    return live


def _merge(live: Any, new: Any, field: str) -> Any:
    if isinstance(live, dict) and isinstance(new, dict):
        return {**live, **{name: _merge(live.get(name), value, name) for name, value in new.items()}}
    if isinstance(live, list) and isinstance(new, list) and (key := _merge_key(field, [*live, *new])):
        changed = {item[key]: item for item in new}
        known = {item[key] for item in live}
        merged = [_merge(item, changed[item[key]], "") if item[key] in changed else item for item in live]
        return merged + [item for item in new if item[key] not in known]
    return new


def _merge_patch(live: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    result = live if isinstance(live, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = _merge_patch(result.get(name), value)
    return result
