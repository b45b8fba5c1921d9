"""A kubeadm cluster that migrates from stacked etcd, and the real binding controller."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS
from etcd_operator.clients.kube.errors import Unavailable
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.binding.observe import control_plane
from etcd_operator.controllers.binding.resources import CONTAINER, KUBE_SYSTEM, agent_name
from etcd_operator.core.apiserver import static_pod as manifest
from etcd_operator.core.apiserver.task import TASK_FILE, Heartbeat, Result, Task
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.clock import Clock
from support.fakes.context import make_context
from support.manifests import secret_data
from unit.controllers.binding.kubeadm_nodes import LOCAL, static_pod
from unit.controllers.binding.kubeadm_world import (
    CONTROL_PLANE,
    KEY,
    CrashingKube,
    CrashPoint,
    Killed,
    Scenario,
    Tenant,
)

CHECK = {"name": "m", "stage": "Check"}
STANDBY = {"name": "m", "stage": "Standby", "fenceID": "fe9ce00000000001", "sourceClusterID": "50"}
UNAVAILABLE = Unavailable(status=0, reason="Timeout", message="timed out", request="GET")
READY = ("True", "WaitingForCutover")


class StackedTenant(Tenant):
    """A kubeadm cluster whose agents wait for a cutover. It records the tasks that they complete."""

    def __init__(self) -> None:
        super().__init__()
        self.is_fenced = False
        self.is_open = False
        self.down: set[str] = set()
        self.restarts: list[str] = []
        self.completed: list[Task] = []
        self.problem = ""
        self.reaches_source = True

    def task(self, node: str) -> Task:
        return Task.parse(secret_data(self.named("Secret", agent_name(node), KUBE_SYSTEM))[TASK_FILE])

    def tick(self) -> None:
        for node, pod in self.agents().items():
            has_secret = ("Secret", KUBE_SYSTEM, agent_name(node)) in self.objects
            if node in self.down or pod.get("status", {}).get("phase") == "Succeeded" or not has_secret:
                continue
            task = self.task(node)
            if task.cutover and (not self.is_open or self.problem):
                pod["status"] = {"phase": "Running"}
                continue
            self.is_fenced = False
            after = manifest.apply_task(self.server(node), task)
            if after is not self.server(node):
                self.restarts.append(node)
                self.serve(node, after, ready=True)
            self.completed.append(task)
            self._end(node, pod)

    def fail(self, node: str, result: Result) -> None:
        self._end(node, self.agents()[node])
        (status,) = self.agents()[node]["status"]["containerStatuses"]
        status["state"]["terminated"]["message"] = Succeeded(result.model_dump(by_alias=True)).to_json()

    async def recent_log(self, namespace: str, pod: str, container: str, **_: int) -> bytes:
        agent = self.named("Pod", pod, namespace)
        assert container == CONTAINER
        if agent["spec"]["nodeName"] in self.down or "status" not in agent:
            raise UNAVAILABLE
        heartbeat = Heartbeat(state="Waiting", problem=self.problem, sees_fence=self.is_fenced and self.reaches_source)
        return f"{heartbeat.to_json()}\nother output\n".encode()

    def put(self, kind: str, name: str, manifest: Manifest, namespace: str | None = "ns") -> None:
        assert not getattr(self, "is_fenced", False), f"{kind} {name} was written to the fenced cluster"
        super().put(kind, name, manifest, namespace)

    async def delete(self, *arguments: Any, **options: Any) -> None:
        assert not self.is_fenced, "an object was deleted in the fenced cluster"
        await super().delete(*arguments, **options)


@dataclass
class Migration:
    """Acts as the migration controller and as the target. An operator that is killed restarts at once."""

    monkeypatch: pytest.MonkeyPatch
    crash_point: CrashPoint = field(default_factory=CrashPoint)
    tenant: StackedTenant = field(default_factory=StackedTenant)
    seconds: float = 0.0

    def __post_init__(self) -> None:
        self.scenario = Scenario(monkeypatch=self.monkeypatch, tenant=self.tenant)
        self.host = self.scenario.host
        self.monkeypatch.setattr(control_plane, "Kube", lambda *_, **__: CrashingKube(self.tenant, self.crash_point))
        self._start_operator()

    def _start_operator(self) -> None:
        clock = Clock(now=lambda: datetime.now(UTC) + timedelta(seconds=self.seconds), monotonic=lambda: self.seconds)
        context = make_context(CrashingKube(self.host, self.crash_point), events=self.host, clock=clock)
        self.controller = ApiServerBindingController(context)

    def run(self, reconciles: int = 6) -> None:
        async def loop() -> None:
            for _ in range(reconciles):
                try:
                    await self.controller.reconcile(KEY, changed=True)
                except Killed:
                    self._start_operator()
                self.tenant.tick()

        asyncio.run(loop())

    def bind(self, reconciles: int = 6, *, migration: Mapping[str, object] | None = None, **spec: Any) -> None:
        self.scenario.bind(**spec)
        self.binding.metadata["annotations"] = {MIGRATION_INSTRUCTIONS: json.dumps(migration)} if migration else {}
        self.run(reconciles)

    @property
    def binding(self) -> KubeObject:
        return KubeObject(self.host.named("ApiServerBinding", "b"))

    @property
    def cluster(self) -> Manifest:
        return self.host.named("EtcdCluster", "a")

    @property
    def verdict(self) -> tuple[str, str]:
        condition = self.binding.condition("ReadyForCutover")
        return condition.status, condition.reason

    @property
    def states(self) -> list[str]:
        return [node["state"] for node in self.binding.status["migration"]["nodes"]]

    def set_target(self, *, fenced: bool, restore: str | None = None) -> None:
        status = self.cluster["status"]
        status["fences"] = [STANDBY["fenceID"]] if fenced else []
        if restore:
            status["restore"] = {"id": "r", "phase": restore, "message": "", "since": "2100-01-01T00:00:00Z"}
            status["bootstrap"]["clusterID"] = "2"

    def fence(self) -> None:
        self.set_target(fenced=True, restore="Completed")
        self.tenant.is_fenced = True

    def open(self) -> None:
        self.set_target(fenced=False)
        self.tenant.is_open = True

    def cancel(self) -> None:
        self.set_target(fenced=False, restore="Completed")
        self.cluster["status"]["restore"]["rollback"] = True
        self.tenant.is_fenced = False

    def delete(self) -> None:
        self.binding.metadata["deletionTimestamp"] = datetime.now(UTC).isoformat()
        self.run()

    def add_node(self, name: str) -> None:
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        self.tenant.put("Node", name, {"metadata": {"labels": CONTROL_PLANE}, "status": status}, None)
        self.tenant.serve(name, static_pod(*LOCAL).raw, ready=True)

    def kubeadm_config(self) -> str:
        return str(self.tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM)["data"]["ClusterConfiguration"])
