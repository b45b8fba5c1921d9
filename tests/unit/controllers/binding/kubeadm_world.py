"""A kubeadm cluster, and a binding controller that can crash at any write."""

import asyncio
import copy
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

import pytest

from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.binding.observe import control_plane
from etcd_operator.controllers.binding.resources import CONTAINER, KUBE_SYSTEM, agent_name
from etcd_operator.core.apiserver import static_pod as manifest
from etcd_operator.core.apiserver.arguments import flags
from etcd_operator.core.apiserver.task import TASK_FILE, Result, Task
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.kube.names import TASK_ANNOTATION, Manifest
from etcd_operator.runtime.controller import Key
from support.fakes.context import make_context
from support.manifests import secret_data
from unit.clients.kube.kubeconfigs import kubeconfig
from unit.controllers.binding import fakes as hosted
from unit.controllers.binding.kubeadm_nodes import LOCAL, URLS, V1BETA4, config_map, exposed_cluster, static_pod

KEY = Key("ApiServerBinding", "ns", "b")
NODES = ("n1", "n2", "n3")
TARGET = {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}
#: Every scenario must finish within this many reconciles, regardless of operator restarts.
MAX_RECONCILES = 80
WRITES = frozenset({"apply", "apply_status", "create", "delete", "patch"})
CONTROL_PLANE = {"node-role.kubernetes.io/control-plane": ""}
SERVERS = {"component": "kube-apiserver", "tier": "control-plane"}


class Killed(BaseException):
    """Simulates SIGKILL. The operator's exception handlers do not catch it."""


@dataclass(slots=True)
class CrashPoint:
    """Counts writes and kills the operator just before or after write number `at`."""

    at: int | None = None
    after: bool = False
    writes: int = 0

    async def execute(self, write: Callable[..., Awaitable[Any]], *args: Any, **options: Any) -> Any:
        self.writes += 1
        should_crash = self.writes - 1 == self.at
        if should_crash and not self.after:
            raise Killed
        response = await write(*args, **options)
        if should_crash:
            raise Killed
        return response


class CrashingKube:
    """Wraps a fake API server and passes every write through a crash point."""

    server_time = None

    def __init__(self, kube: hosted.FakeKube, crash_point: CrashPoint) -> None:
        self._world, self._crash_point = kube, crash_point

    def may_write(self) -> bool:
        return True

    async def close(self) -> None:
        pass

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._world, name)
        return (
            (lambda *args, **options: self._crash_point.execute(found, *args, **options)) if name in WRITES else found
        )


class Tenant(hosted.FakeKube):
    """A kubeadm cluster with three control plane nodes."""

    def __init__(self) -> None:
        super().__init__()
        self.put("Namespace", KUBE_SYSTEM, {}, None)
        for name in NODES:
            status = {"conditions": [{"type": "Ready", "status": "True"}]}
            self.put("Node", name, {"metadata": {"labels": CONTROL_PLANE}, "status": status}, None)
            self.serve(name, static_pod(*LOCAL).raw, ready=True)
        self.put("ConfigMap", "kubeadm-config", config_map(V1BETA4), KUBE_SYSTEM)

    def serve(self, node: str, pod: Manifest, *, ready: bool) -> None:
        """Set the node's kube-apiserver pod to the given manifest."""
        status = {"conditions": [{"type": "Ready", "status": str(ready)}]}
        metadata = {**pod["metadata"], "name": f"kube-apiserver-{node}", "labels": SERVERS}
        metadata["creationTimestamp"] = "2026-11-21T09:00:00Z"
        spec = {**pod["spec"], "nodeName": node}
        self.put("Pod", f"kube-apiserver-{node}", {"metadata": metadata, "spec": spec, "status": status}, KUBE_SYSTEM)

    def server(self, node: str) -> Manifest:
        return self.named("Pod", f"kube-apiserver-{node}", KUBE_SYSTEM)

    def agents(self) -> dict[str, Manifest]:
        found = {node: self.objects.get(("Pod", KUBE_SYSTEM, agent_name(node))) for node in NODES}
        return {node: pod for node, pod in found.items() if pod is not None}

    def tick(self) -> None:
        """Advance the kubelets. An agent replaces the manifest in one tick and observes readiness in the next."""
        running = {
            node: pod for node, pod in self.agents().items() if pod.get("status", {}).get("phase") != "Succeeded"
        }
        assert len(running) <= 1, "more than one agent is running"
        for node, pod in running.items():
            secret = self.objects.get(("Secret", KUBE_SYSTEM, agent_name(node)))
            assert secret is not None, "the Secret of a pending agent was deleted"
            assert pod["spec"]["imagePullSecrets"] == [{"name": "operator-registry"}]
            args = secret_data(secret)
            plan = Task.parse(args.pop(TASK_FILE))
            assert plan.digest(args) == pod["metadata"]["annotations"][TASK_ANNOTATION]
            before = self.server(node)
            after = manifest.apply_task(before, plan)
            self.serve(node, after, ready=after is before)
            if after is before:
                self._end(node, pod)
        unhealthy = [node for node in NODES if self.server(node)["status"]["conditions"][0]["status"] != "True"]
        assert len(unhealthy) <= 1, "more than one API server is down"

    def _end(self, node: str, pod: Manifest) -> None:
        terminated = {
            "finishedAt": datetime.now(UTC).isoformat(),
            "exitCode": 0,
            "message": Succeeded(Result(result="Applied").model_dump(by_alias=True)).to_json(),
        }
        status = {"phase": "Succeeded", "containerStatuses": [{"name": CONTAINER, "state": {"terminated": terminated}}]}
        self.put("Pod", agent_name(node), {**pod, "status": status}, KUBE_SYSTEM)

    # The `Kube` interface

    async def create(self, manifest: Manifest) -> None:
        metadata = manifest["metadata"]
        assert (manifest["kind"], metadata["namespace"], metadata["name"]) not in self.objects
        stamped = {**metadata, "creationTimestamp": datetime.now(UTC).isoformat()}
        self.put(manifest["kind"], metadata["name"], {**manifest, "metadata": stamped}, metadata["namespace"])

    async def delete(self, resource: Resource, namespace: str, name: str, **_: Any) -> None:
        self.objects.pop((resource.kind, namespace, name), None)


@dataclass(kw_only=True, slots=True)
class Scenario:
    """The host and tenant clusters, whose state survives operator restarts."""

    monkeypatch: pytest.MonkeyPatch
    host: hosted.FakeKube = field(default_factory=hosted.FakeKube)
    tenant: Tenant = field(default_factory=Tenant)

    def __post_init__(self) -> None:
        etcd = exposed_cluster(exposure="NodePort").model_dump(by_alias=True, exclude_none=True, mode="json")
        self.host.put("Namespace", KUBE_SYSTEM, {"metadata": {"uid": "another cluster"}}, None)
        self.host.put("EtcdCluster", "a", etcd)
        self.host.put("Secret", "a-client", hosted.secret(hosted.ACCESS))
        self.host.put("Secret", "admin", hosted.secret({"kubeconfig": kubeconfig()}))

    def bind(self, **spec: Any) -> None:
        """Create or update the binding, as a user would."""
        existing = self.host.objects.get(("ApiServerBinding", "ns", "b"), {})
        self.host.put("ApiServerBinding", "b", {**existing, **hosted.binding(target=TARGET, **spec)})

    def clone(self) -> "Scenario":
        created = Scenario(monkeypatch=self.monkeypatch)
        created.host.objects, created.tenant.objects = copy.deepcopy((self.host.objects, self.tenant.objects))
        return created

    def run_operator(self, crash_point: CrashPoint, until: "StopCondition") -> None:
        """Run a new operator until the condition holds or the operator is killed."""
        self.monkeypatch.setattr(control_plane, "Kube", lambda connection, **_: CrashingKube(self.tenant, crash_point))

        async def reconcile_loop() -> None:
            controller = ApiServerBindingController(
                make_context(CrashingKube(self.host, crash_point), events=self.host)
            )
            for _ in range(MAX_RECONCILES):
                if until(self):
                    return
                await controller.reconcile(KEY, changed=False)
                self.tenant.tick()
            raise AssertionError(f"the binding did not converge: {self.host.events[-3:]}")

        asyncio.run(reconcile_loop())

    def servers(self) -> list[str]:
        """Return the --etcd-servers value of each node."""
        return [flags(self.tenant.server(node)["spec"]["containers"][0])["etcd-servers"] for node in NODES]

    def is_bound_to(self, *servers: str) -> bool:
        """Whether the status, nodes, and kubeadm ConfigMap show a finished rollout, and no Secrets remain."""
        status = self.host.named("ApiServerBinding", "b").get("status", {})
        reasons = [item["reason"] for item in status.get("conditions", ())]
        known = self.tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM)["data"]["ClusterConfiguration"]
        all_use = status.get("readyInstances") == "3/3" and self.servers() == [",".join(servers)] * 3
        return all_use and "Bound" in reasons and all(server in known for server in servers) and not self.secrets()

    def is_reverted(self) -> bool:
        """Whether the finalizer is gone. If so, assert that all nodes and the kubeadm ConfigMap are reverted."""
        if self.host.named("ApiServerBinding", "b")["metadata"].get("finalizers"):
            return False
        assert self.servers() == ["https://127.0.0.1:2379"] * 3
        assert not self.tenant.agents()
        assert "external" not in json.dumps(self.tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM))
        return True

    def secrets(self) -> list[str]:
        """Return the names of the Secrets that remain in the tenant cluster."""
        return [name for kind, _, name in self.tenant.objects if kind == "Secret"]


StopCondition = Callable[[Scenario], bool]


def create_binding(scenario: Scenario) -> None:
    scenario.bind(deletionPolicy="Revert")


def delete_binding(scenario: Scenario) -> None:
    scenario.host.named("ApiServerBinding", "b")["metadata"]["deletionTimestamp"] = "2026-11-30T00:00:00Z"


def is_bound(scenario: Scenario) -> bool:
    return scenario.is_bound_to(*URLS)
