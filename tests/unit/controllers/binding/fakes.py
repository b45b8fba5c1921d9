"""A fake Kubernetes API with a hosted API server, and fixtures that run the binding controller against it."""

import asyncio
import base64
import copy
from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Conflict
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.binding.observe.observer import Observer
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.core.kube.names import GIVE_UP_PREVIOUS_DATA, Manifest, object_labels
from etcd_operator.runtime.controller import Key, Result
from support.fakes.cache import sync_cache
from support.fakes.context import make_context
from support.merge_patch import merged

KEY = Key("ApiServerBinding", "ns", "b")
OWN = "externaletcd.io/v1alpha1"
VERSIONS = {
    "ApiServerBinding": OWN,
    "EtcdCluster": OWN,
    "Deployment": "apps/v1",
    "StatefulSet": "apps/v1",
    "Secret": "v1",
    "ConfigMap": "v1",
    "ReplicaSet": "apps/v1",
    "ControllerRevision": "apps/v1",
    "Node": "v1",
    "Pod": "v1",
    "Namespace": "v1",
}
URL = "https://a.ns.svc:2379"
ACCESS = {"ca.crt": b"ca", "tls.crt": b"cert", "tls.key": b"key"}
ReconcileRunner = Callable[..., list[Result]]


class FakeKube:
    """A fake API server that stores objects by kind, namespace, and name, and records writes."""

    def __init__(self) -> None:
        self.objects: dict[tuple[str, str | None, str], Manifest] = {}
        self.writes: list[str] = []
        self.events: list[str] = []
        #: Whether the watch cache misses all changes after the first reconcile of a controller.
        self.is_watch_frozen = False
        #: Kinds that were listed.
        self.listed: list[str] = []
        self._version = 0

    def put(self, kind: str, name: str, manifest: Manifest, namespace: str | None = "ns") -> None:
        self._version += 1
        metadata = {"name": name, "namespace": namespace, "uid": name, "generation": 1, **manifest.get("metadata", {})}
        metadata["resourceVersion"] = str(self._version)
        created = {**copy.deepcopy(manifest), "apiVersion": VERSIONS[kind], "kind": kind, "metadata": metadata}
        self.objects[kind, namespace, name] = created

    def named(self, kind: str, name: str, namespace: str = "ns") -> Manifest:
        return self.objects[kind, namespace, name]

    # The `Kube` interface

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        return copy.deepcopy(self.objects.get((resource.kind, namespace, name)))

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: dict[str, str] | None = None, **_: object
    ) -> list[Manifest]:
        self.listed.append(resource.kind)
        found = [item for (kind, _, _), item in self.objects.items() if kind == resource.kind]
        in_namespace = [item for item in found if namespace in (None, item["metadata"]["namespace"])]
        desired = (labels or {}).items()
        return copy.deepcopy([item for item in in_namespace if desired <= item["metadata"].get("labels", {}).items()])

    async def patch(
        self, resource: Resource, namespace: str, name: str, patch: Manifest, *, subresource: str | None = None
    ) -> None:
        existing = self.objects[resource.kind, namespace, name]
        if patch["metadata"]["resourceVersion"] != existing["metadata"]["resourceVersion"]:
            raise Conflict(status=409, reason="Conflict", message="edited", details={}, request="patch")
        self.writes.append(f"patch {resource.kind} {name}")
        self.put(resource.kind, name, merged(existing, patch), namespace)

    async def create(self, manifest: Manifest) -> None:
        metadata = manifest["metadata"]
        if (manifest["kind"], metadata["namespace"], metadata["name"]) in self.objects:
            raise Conflict(status=409, reason="AlreadyExists", message="the object exists")
        self.writes.append(f"create {manifest['kind']} {metadata['name']}")
        self.put(manifest["kind"], metadata["name"], manifest, metadata["namespace"])

    async def apply(self, manifest: Manifest) -> None:
        metadata = manifest["metadata"]
        self.writes.append(f"apply {manifest['kind']} {metadata['name']}")
        before = self.objects.get((manifest["kind"], metadata["namespace"], metadata["name"]), {})
        self.put(manifest["kind"], metadata["name"], merged(before, manifest), metadata["namespace"])

    async def delete(self, resource: Resource, namespace: str, name: str, **_: Any) -> None:
        self.writes.append(f"delete {resource.kind} {name}")
        self.objects.pop((resource.kind, namespace, name), None)

    async def apply_status(self, manifest: Manifest) -> None:
        metadata = manifest["metadata"]
        self.writes.append(f"status {metadata['name']}")
        existing = self.objects["ApiServerBinding", metadata["namespace"], metadata["name"]]
        self.put(
            "ApiServerBinding", metadata["name"], {**existing, "status": manifest["status"]}, metadata["namespace"]
        )

    def emit(self, _: Manifest, __: str, reason: str, message: str) -> None:
        self.events.append(f"{reason}: {message}")


def binding(name: str = "b", **spec: Any) -> Manifest:
    fields = {"clusterRef": {"name": "a"}, "target": {"deployment": {"name": "api"}}, "prefix": "/registry", **spec}
    return {"spec": fields}


def cluster(scheme: str = "https") -> Manifest:
    endpoints = {"client": f"{scheme}://a.ns.svc:2379", "members": []}
    return {"spec": {}, "status": {"endpoints": endpoints, "bootstrap": {"clusterID": "1", "id": "i"}}}


def deployment(*arguments: str) -> Manifest:
    container = {"name": "kube-apiserver", "command": ["kube-apiserver"], "args": list(arguments)}
    template = {"spec": {"containers": [container]}}
    return {"spec": {"replicas": 0, "selector": {"matchLabels": {"app": "api"}}, "template": template}}


def secret(data: dict[str, bytes]) -> Manifest:
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    return {"metadata": {"labels": object_labels("a")}, "data": encoded}


@pytest.fixture
def kube() -> FakeKube:
    created = FakeKube()
    created.put("EtcdCluster", "a", cluster())
    created.put("Secret", "a-client", secret(ACCESS))
    created.put("Deployment", "api", deployment("--v=2"))
    created.put("ApiServerBinding", "b", binding())
    return created


@pytest.fixture(params=[True, False], ids=["watch event", "poll"])
def reconcile(kube: FakeKube, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> ReconcileRunner:
    """Return a function that reconciles a binding `times` times and calls `between` before each reconcile."""

    async def probe_endpoints(
        self: Observer, observed: object, desired: client_config.EtcdClientConfig
    ) -> dict[str, str]:
        return dict.fromkeys(desired.servers, "")

    monkeypatch.setattr(Observer, "probe_endpoints", probe_endpoints)
    for name in ("MIN_WATCHED_SECONDS", "WATCHED_SECONDS_PER_BINDING"):  # `test_polls` covers the skipped polls.
        monkeypatch.setattr(f"{ApiServerBindingController.__module__}.{name}", 0.0)

    def run(times: int, key: Key = KEY, between: Callable[[], None] = lambda: None) -> list[Result]:
        async def run_all() -> list[Result]:
            controller = ApiServerBindingController(make_context(kube))
            results: list[Result] = []
            for _ in range(times):
                between()
                if not (kube.is_watch_frozen and results):
                    sync_cache(controller._cache, kube.objects.values())
                results.append(await controller.reconcile(key, changed=request.param))
            return results

        return asyncio.run(run_all())

    return run


def arguments(kube: FakeKube, kind: str = "Deployment") -> list[str]:
    args: list[str] = kube.named(kind, "api")["spec"]["template"]["spec"]["containers"][0]["args"]
    return args


def bound_reason(kube: FakeKube, name: str = "b") -> str:
    conditions = kube.named("ApiServerBinding", name)["status"]["conditions"]
    return str(next(item["reason"] for item in conditions if item["type"] == "Bound"))


def put_cluster(kube: FakeKube, cluster_id: str, *history: str, uid: str = "a", accepted: str = "") -> None:
    manifest = cluster()
    manifest["metadata"] = {"uid": uid, "annotations": {GIVE_UP_PREVIOUS_DATA: accepted} if accepted else {}}
    manifest["status"] |= {"bootstrap": {"clusterID": cluster_id, "id": "i"}, "restoreHistory": list(history)}
    kube.put("EtcdCluster", "a", manifest)
