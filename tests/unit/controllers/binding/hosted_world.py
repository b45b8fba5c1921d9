"""A hosted API server whose pods write their leases to a fake etcd, and the real binding controller."""

import asyncio
import copy
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.binding.observe.destinations import Destinations, Resolution
from etcd_operator.core.apiserver.leases import identity_lease_key
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, KeyValue, Page
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.clock import Clock
from support.fakes.cache import sync_cache
from support.fakes.context import make_context
from unit.controllers.binding import fakes

START = datetime(2026, 11, 30, tzinfo=UTC)
OLD_ETCD = "--etcd-servers=http://old:2379"


@dataclass(slots=True)
class FakeEtcd:
    """The EtcdCluster's keys, each with the revision of its last write."""

    keys: dict[bytes, int] = field(default_factory=dict)
    revision: int = 1
    requests: int = 0
    is_down: bool = False

    def write(self, key: bytes) -> None:
        self.revision += 1
        self.keys[key] = self.revision

    async def get(self, endpoint: Endpoint, key: bytes) -> None:
        self._count_request()

    async def range(self, endpoint: Endpoint, start: bytes, end: bytes, **_: Any) -> Page:
        self._count_request()
        pairs = tuple(
            KeyValue(key=key, value=b"", lease=0, create_revision=1, mod_revision=revision, version=1)
            for key, revision in sorted(self.keys.items())
            if start <= key < end
        )
        return Page(pairs=pairs, more=False, revision=self.revision, count=len(pairs))

    def _count_request(self) -> None:
        self.requests += 1
        if self.is_down:
            raise EtcdError(ErrorKind.UNREACHABLE, "connection refused")


class HostedWorld:
    """EtcdCluster `a`, workload `api` with one replica, and binding `b`. Tests start and stop the pods."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, kind: str = "Deployment") -> None:
        async def resolve(_: Destinations, servers: tuple[str, ...], namespace: str) -> Resolution:
            if servers == (fakes.URL,):
                return Resolution(addresses={fakes.URL: "192.0.2.9:2379"})
            return Resolution(unavailable=dict.fromkeys(servers, "no pod is ready to serve this address"))

        monkeypatch.setattr(Destinations, "resolve", resolve)
        self.kind = kind
        self.kube = fakes.FakeKube()
        self.etcd = FakeEtcd()
        self.seconds = 0.0
        #: The key that each running API server renews in the EtcdCluster, by pod name.
        self.leases: dict[str, bytes] = {}
        self._revisions = 0
        self.kube.put("EtcdCluster", "a", fakes.cluster())
        self.kube.put("Secret", "a-client", fakes.secret(fakes.ACCESS))
        workload = fakes.deployment("--v=2")
        workload["spec"]["replicas"] = 1
        self.kube.put(kind, "api", workload)
        self.apply_binding()
        self.restart_operator()

    def apply_binding(self, uid: str = "b", **spec: Any) -> None:
        """Create the binding, or replace it with one that has no status."""
        target = {"deployment" if self.kind == "Deployment" else "statefulSet": {"name": "api"}}
        self.kube.put("ApiServerBinding", "b", {**fakes.binding(target=target, **spec), "metadata": {"uid": uid}})

    def restart_operator(self) -> None:
        clock = Clock(now=lambda: START + timedelta(seconds=self.seconds), monotonic=lambda: self.seconds)
        self._controller = ApiServerBindingController(make_context(self.kube, etcd=self.etcd, clock=clock))

    def run(self, times: int = 5, *, seconds: float = 1.0, changed: bool = True) -> None:
        """Reconcile repeatedly. Before each reconcile, `seconds` pass and the API servers renew their leases."""
        for _ in range(times):
            self.seconds += seconds
            for key in self.leases.values():
                self.etcd.write(key)
            self.record_revision()
            sync_cache(self._controller._cache, self.kube.objects.values())
            asyncio.run(self._controller.reconcile(fakes.KEY, changed=changed))

    def record_revision(self) -> None:
        """Give a changed pod template the next revision, as the workload's controller does."""
        template = self.workload["spec"]["template"]
        kind = "ReplicaSet" if self.kind == "Deployment" else "ControllerRevision"
        newest = self.kube.objects.get((kind, "ns", f"api-{self._revisions}"))
        if newest and newest["spec"]["template"] == template:
            return
        self._revisions += 1
        self.workload["metadata"]["generation"] += 1
        metadata = {
            "ownerReferences": [{"uid": self.workload["metadata"]["uid"]}],
            "annotations": {"deployment.kubernetes.io/revision": str(self._revisions)},
        }
        body = {"spec": {"template": template}}
        extra = {"data": body, "revision": self._revisions} if kind == "ControllerRevision" else {}
        self.kube.put(kind, f"api-{self._revisions}", {"metadata": metadata, **body, **extra})

    def start_pod(self, name: str, *, ready: bool = True, uses_cluster: bool = True) -> Manifest:
        """Start a pod from the current template, and return it. `uses_cluster` says where its process really writes."""
        self.seconds += 1
        now = (START + timedelta(seconds=self.seconds)).isoformat()
        template = copy.deepcopy(self.workload["spec"]["template"])
        container = {"name": "kube-apiserver", "ready": ready, "state": {"running": {"startedAt": now}}}
        status = {
            "podIP": "192.0.2.1",
            "startTime": now,
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}],
            "containerStatuses": [container],
        }
        metadata = {**template.get("metadata", {}), "uid": f"{name}-{now}", "creationTimestamp": now}
        self.kube.put("Pod", name, {"metadata": metadata, "spec": template["spec"], "status": status})
        self.leases.pop(name, None)
        if uses_cluster:
            self.leases[name] = identity_lease_key("/registry", name)
        return self.kube.named("Pod", name)

    def delete_pod(self, name: str) -> None:
        del self.kube.objects["Pod", "ns", name]
        self.leases.pop(name, None)

    def bind(self) -> None:
        """Let the binding configure the workload, and start the pod `first`."""
        self.run()
        self.start_pod("first")
        self.run()
        assert self.state == ("Bound", "Bound")

    @property
    def workload(self) -> Manifest:
        return self.kube.named(self.kind, "api")

    @property
    def container(self) -> Manifest:
        container: Manifest = self.workload["spec"]["template"]["spec"]["containers"][0]
        return container

    @property
    def status(self) -> Manifest:
        status: Manifest = self.kube.named("ApiServerBinding", "b")["status"]
        return status

    def condition(self, type_: str) -> Manifest:
        return next(condition for condition in self.status["conditions"] if condition["type"] == type_)

    @property
    def state(self) -> tuple[str, str]:
        """The phase, and the reason of the Ready condition."""
        return self.status["phase"], self.condition("Ready")["reason"]

    @property
    def is_configured(self) -> bool:
        """Whether the pod template names the EtcdCluster and the binding's prefix."""
        return {f"--etcd-servers={fakes.URL}", "--etcd-prefix=/registry"} <= set(self.container.get("args", ()))
