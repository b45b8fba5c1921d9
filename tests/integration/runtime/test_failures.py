"""Every kind reports a reconcile that keeps failing, with a real API server."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast

import pytest
import yaml

from devtools.project import SAMPLES
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.controllers.backup.controller import EtcdBackupController
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.cluster.controller.reconciler import EtcdClusterController
from etcd_operator.controllers.keyrestore.controller import EtcdKeyRestoreController
from etcd_operator.controllers.migration.controller import EtcdMigrationController
from etcd_operator.controllers.restore.controller import EtcdRestoreController
from etcd_operator.controllers.schedule.controller import EtcdBackupScheduleController
from etcd_operator.controllers.unmanaged.controller import UnmanagedEtcdController
from etcd_operator.core.kube.conditions import status_manifest
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.clock import SYSTEM_CLOCK
from etcd_operator.runtime.controller import BaseController, Key, Memory, Result
from integration.support import MakeUser, open_kube
from support.fakes.api import Api
from support.fakes.context import make_context

#: The controller of each sample.
CONTROLLERS: dict[str, type[BaseController[Any]]] = {
    "etcdcluster-minimal": EtcdClusterController,
    "apiserverbinding-hosted": ApiServerBindingController,
    "etcdbackup-s3": EtcdBackupController,
    "etcdbackupschedule": EtcdBackupScheduleController,
    "etcdrestore": EtcdRestoreController,
    "etcdkeyrestore": EtcdKeyRestoreController,
    "etcdmigration": EtcdMigrationController,
    "unmanagedetcd": UnmanagedEtcdController,
}
SECRET = "hunter2"


class Subject:
    """A sample object and its controller, whose reconciles are `interval` seconds apart."""

    def __init__(self, kube: Kube, namespace: str, sample: str, operator: Kube | None = None) -> None:
        self.kube = kube
        self.recorder = Api()
        self.now = 0.0
        self.interval = 100.0
        clock = replace(SYSTEM_CLOCK, monotonic=lambda: self.now)
        self.controller: Any = CONTROLLERS[sample](make_context(operator or kube, events=self.recorder, clock=clock))
        self.key = Key(self.controller.kind, namespace, "a")
        documents = yaml.safe_load_all((SAMPLES / f"{sample}.yaml").read_text())
        self.manifest = next(item for item in documents if item["kind"] == self.key.kind)
        self.manifest["metadata"] = {"namespace": namespace, "name": "a"}

    async def create(self, phase: str = "", **conditions: str) -> KubeObject:
        raw = await self.kube.create(self.manifest)
        if phase:
            common = {"reason": "Stored", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}
            entries = [{**common, "type": type_, "status": status} for type_, status in conditions.items()]
            status = {"phase": phase, "message": "Stored.", "observedGeneration": 1, "conditions": entries}
            raw = await self.kube.apply_status(status_manifest(raw, status))
        return KubeObject(raw)

    async def reconcile(self, times: int = 3) -> KubeObject:
        for _ in range(times):
            self.now += self.interval
            with suppress(ZeroDivisionError, Forbidden):
                await self.controller.reconcile(self.key, changed=True)
        return KubeObject(await self.kube.get(OWN_KINDS[self.key.kind], self.key.namespace, "a") or {})

    @property
    def has_event(self) -> bool:
        return any(event.startswith("ReconcileFailed") for event in self.recorder.events)


async def fail(*_: object) -> Result:
    raise ZeroDivisionError(SECRET)


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize("sample", CONTROLLERS)
async def test_exception_is_reported_until_it_stops(kube: Kube, namespace: str, sample: str, is_new: bool) -> None:
    subject = Subject(kube, namespace, sample)
    if sample == "etcdkeyrestore" and not is_new:  # Without a cluster, its first reconcile would end it.
        before = await subject.create("Previewing", Ready="False")
    else:
        await subject.create()
        before = await subject.reconcile(0 if is_new else 3)
    subject.controller.sync = fail
    failed = await subject.reconcile()
    assert (failed.condition("Ready").status, failed.condition("Ready").reason) == ("Unknown", "ReconcileFailed")
    assert "ZeroDivisionError" in failed.status["message"]
    assert subject.has_event
    assert SECRET not in f"{failed.raw} {subject.recorder.events}"
    for name in before.status.keys() - {"phase", "message", "conditions"}:
        assert failed.status[name] == before.status[name]
    assert (await subject.reconcile()).raw == failed.raw

    del subject.controller.sync
    assert "ZeroDivisionError" not in str((await subject.reconcile()).status)


@pytest.mark.parametrize("sample", CONTROLLERS)
async def test_exception_during_deletion_is_reported(kube: Kube, namespace: str, sample: str) -> None:
    subject = Subject(kube, namespace, sample)
    subject.manifest["metadata"]["finalizers"] = ["example.com/hold"]
    await subject.create()
    resource = OWN_KINDS[subject.key.kind]
    await kube.delete(resource, namespace, "a")
    subject.controller.finalize = fail
    failed = await subject.reconcile()
    await kube.patch(resource, namespace, "a", {"metadata": {"finalizers": None}})
    assert failed.condition("Ready").reason == "ReconcileFailed"


@pytest.mark.parametrize(
    ("sample", "condition", "before", "after"),
    [
        ("etcdcluster-minimal", "Available", "Ready", "Unknown"),
        ("etcdcluster-minimal", "Available", "Restoring", "Restoring"),
        ("apiserverbinding-hosted", "Bound", "Bound", "Degraded"),
        ("etcdbackupschedule", "UpToDate", "Active", "Degraded"),
        ("unmanagedetcd", "Degraded", "Ready", "Unknown"),
    ],
)
async def test_ready_object_stops_being_ready_at_the_second_failure(
    kube: Kube, namespace: str, sample: str, condition: str, before: str, after: str
) -> None:
    subject = Subject(kube, namespace, sample)
    await subject.create(before, Ready="True", **{condition: "False" if condition == "Degraded" else "True"})
    subject.controller.sync = fail
    assert (await subject.reconcile(1)).is_ready
    failed = await subject.reconcile(1)
    assert failed.status["phase"] == after
    assert failed.condition("Ready").status == failed.condition(condition).status == "Unknown"


@pytest.mark.parametrize(
    ("sample", "phase", "conditions"),
    [
        ("etcdcluster-minimal", "", {}),
        ("etcdcluster-minimal", "Hibernated", {"Available": "False"}),
        ("etcdcluster-minimal", "QuorumLost", {"Available": "False", "Degraded": "True"}),
        ("etcdmigration", "Switching", {"SourceFenced": "True", "PreflightPassed": "True"}),
    ],
)
async def test_what_rules_and_other_controllers_read_is_kept(
    kube: Kube, namespace: str, sample: str, phase: str, conditions: dict[str, str]
) -> None:
    subject = Subject(kube, namespace, sample)
    before = await subject.create(phase, **conditions)
    subject.controller.sync = fail
    failed = await subject.reconcile()
    assert failed.condition("Ready").reason == "ReconcileFailed"
    assert failed.status.get("phase", "") == phase
    assert failed.status["message"].endswith(before.status.get("message", ""))
    assert all(condition in failed.conditions for condition in before.conditions)


@pytest.mark.parametrize("sample", ["etcdbackup-s3", "etcdrestore", "etcdkeyrestore", "etcdmigration"])
async def test_outcome_of_a_finished_task_is_kept(kube: Kube, namespace: str, sample: str) -> None:
    subject = Subject(kube, namespace, sample)
    before = await subject.create("Completed", Ready="True")
    subject.controller.sync = fail
    assert (await subject.reconcile()).raw == before.raw
    assert subject.has_event


async def test_exception_after_the_status_write_causes_no_writes(kube: Kube, namespace: str) -> None:
    async def fail_at_the_end(memory: Memory, raw: Manifest) -> Result:
        return await fail(await sync(memory, raw))

    subject = Subject(kube, namespace, "apiserverbinding-hosted")
    await subject.create()
    before = await subject.reconcile()
    sync, subject.controller.sync = subject.controller.sync, fail_at_the_end
    assert (await subject.reconcile()).raw == before.raw
    assert subject.has_event


async def test_exception_that_its_own_report_ends_causes_no_write_loop(kube: Kube, namespace: str) -> None:
    async def fail_unless_reported(memory: Memory, raw: Manifest) -> Result:
        return cast(Result, await (sync if "ReconcileFailed" in str(raw) else fail)(memory, raw))

    subject = Subject(kube, namespace, "apiserverbinding-hosted")
    subject.interval = 1.0
    await subject.create()
    sync, subject.controller.sync = subject.controller.sync, fail_unless_reported
    assert (await subject.reconcile(5)).raw == (await subject.reconcile(10)).raw
    assert subject.has_event


async def test_reconcile_that_keeps_timing_out_is_reported(kube: Kube, namespace: str) -> None:
    async def hang(*_: object) -> None:
        limit.reschedule(0)
        await asyncio.Event().wait()

    subject = Subject(kube, namespace, "etcdbackup-s3")
    await subject.create()
    subject.controller.sync = hang
    for _ in range(3):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as limit:
                await subject.reconcile(1)
    assert "took more than 60 seconds" in (await subject.reconcile(0)).status["message"]


async def test_read_that_stays_forbidden_is_reported(kube: Kube, namespace: str, make_user: MakeUser) -> None:
    operator = await open_kube(
        await make_user([{"apiGroups": ["externaletcd.io"], "resources": ["*"], "verbs": ["*"]}])
    )
    subject = Subject(kube, namespace, "etcdcluster-minimal", operator)
    await subject.create()
    subject.interval = 10.0
    assert (await subject.reconcile(3)).status == {"observedGeneration": -1}
    assert "403 Forbidden" in (await subject.reconcile(5)).status["message"]
    await operator.close()
