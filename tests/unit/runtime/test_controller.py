"""Tests for the behavior that all controllers inherit."""

import pytest
from pydantic import ValidationError

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.clients.kube.errors import Conflict, TooLarge
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import CONFLICT_RETRY_SECONDS, BaseController, Key, Memory, Result
from support.fakes.api import Api
from support.fakes.context import make_context

KEY = Key("EtcdCluster", "ns", "a")
BACKUP = Key("EtcdBackup", "ns", "b")


class Recorder(BaseController[Memory]):
    """Reconciles one EtcdCluster in a fake API server, and records which hooks run."""

    kind = "EtcdCluster"
    memory_type = Memory

    def __init__(self) -> None:
        self.api = Api()
        self.api.put({"apiVersion": API_VERSION, "kind": self.kind, "metadata": {"name": "a"}, "spec": {}})
        self.calls: list[str] = []
        self.statuses: list[Manifest | None] = []
        self.conflict = False
        super().__init__(
            make_context(self.api, on_object=lambda key, raw: self.statuses.append(raw and raw.get("status", {})))
        )

    @property
    def stored(self) -> Manifest:
        return self.api.named(self.kind, "a")

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        self.calls.append("sync")
        EtcdCluster.model_validate(raw)
        self._set_dependencies(memory, BACKUP, BACKUP)
        events = [Event(type="Warning", reason="QuorumLost", message=message) for message in ("First.", "Second.")]
        await self._write_status(memory.key, raw, EtcdClusterStatus(message="New."), events)
        return Result()

    async def poll(self, memory: Memory) -> Result:
        self.calls.append("poll")
        return Result()

    async def finalize(self, memory: Memory, raw: Manifest) -> Result:
        self.calls.append("finalize")
        if self.conflict:
            raise Conflict(status=409, reason="Conflict", message="changed")
        return Result()

    async def release(self, memory: Memory) -> None:
        self.calls.append("release")


async def test_status_change_emits_one_event_per_reason() -> None:
    controller = Recorder()
    await controller.reconcile(KEY, changed=True)
    await controller.reconcile(KEY, changed=True)
    assert controller.api.events == ["QuorumLost: First."]


async def test_hook_receives_stored_status_and_every_computed_status() -> None:
    controller = Recorder()
    controller.stored["status"] = {"message": "Old."}
    await controller.reconcile(KEY, changed=True)
    await controller.reconcile(KEY, changed=True)
    assert [status["message"] for status in controller.statuses if status] == ["Old.", "New.", "New."]


async def test_deleted_object_leaves_nothing_behind() -> None:
    controller = Recorder()
    await controller.reconcile(KEY, changed=True)
    assert list(controller.dependents(BACKUP)) == [KEY]
    controller.api.objects.clear()
    await controller.reconcile(KEY, changed=True)
    assert controller.calls == ["sync", "release"]
    assert controller.statuses[-1] is None
    assert not controller._memories
    assert not controller._dependents


async def test_recreated_object_starts_with_new_memory() -> None:
    controller = Recorder()
    await controller.reconcile(KEY, changed=True)
    controller.stored["metadata"]["uid"] = "another"
    await controller.reconcile(KEY, changed=True)
    assert controller.calls == ["sync", "release", "sync"]


async def test_finalize_is_retried_after_conflict_without_watch_event() -> None:
    controller = Recorder()
    await controller.reconcile(KEY, changed=True)
    await controller.reconcile(KEY, changed=False)
    controller.stored["metadata"]["deletionTimestamp"] = "2026-11-21T12:00:00Z"
    controller.conflict = True
    assert await controller.reconcile(KEY, changed=True) == Result(requeue_after=CONFLICT_RETRY_SECONDS)
    controller.conflict = False
    await controller.reconcile(KEY, changed=False)
    assert controller.calls == ["sync", "poll", "finalize", "finalize", "release"]


async def test_unparsable_object_is_reported_in_an_event() -> None:
    controller = Recorder()
    controller.stored["spec"]["members"] = "many"
    with pytest.raises(ValidationError):
        await controller.reconcile(KEY, changed=True)
    (event,) = controller.api.events
    assert "Cannot read spec.members of an EtcdCluster." in event


@pytest.mark.parametrize(
    ("field", "key", "value", "advice"),
    [
        ("annotations", "externaletcd.io/restarted", "1", "Did you mean externaletcd.io/restart?"),
        ("annotations", "externaletcd.io/paused", "true", "use the fields of the spec"),
        ("annotations", "externaletcd.io/allow-bootstrap", "true", "Set it on the PersistentVolumeClaim."),
        ("annotations", "externaletcd.io/allow-unchecked-replacement", "yes", 'must be "true" or "false"'),
        ("annotations", "externaletcd.io/owns-stored-backup", "ab", "Set it on the EtcdBackup."),
        ("annotations", "kubectl.kubernetes.io/restartedAt", "now", "set externaletcd.io/restart to a new value"),
        ("labels", "externaletcd.io/restart", "1", "Set it as an annotation"),
    ],
)
async def test_ignored_annotation_is_reported_once(field: str, key: str, value: str, advice: str) -> None:
    controller = Recorder()
    controller.stored["metadata"][field] = {key: value, "externaletcd.io/restore": "{}", "team": "a"}
    await controller.reconcile(KEY, changed=True)
    await controller.reconcile(KEY, changed=True)
    (event,) = [event for event in controller.api.events if event.startswith("AnnotationIgnored")]
    assert f"{key} has no effect" in event
    assert advice in event


async def test_oversized_object_is_reported_in_an_event(monkeypatch: pytest.MonkeyPatch) -> None:
    async def get(*_: object) -> None:
        raise TooLarge("the object a has more than 20000 values", request="GET /a", metadata={"uid": "u"})

    controller = Recorder()
    monkeypatch.setattr(controller.api, "get", get)
    with pytest.raises(TooLarge):
        await controller.reconcile(KEY, changed=True)
    (event,) = controller.api.events
    assert event.startswith("InputTooLarge: Cannot read the response to GET /a: the object a has more than 20000")
