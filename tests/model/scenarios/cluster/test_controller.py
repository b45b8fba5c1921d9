"""The complete reconcile: caching, events, and reporting of rejected requests."""

from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.controllers.cluster.execute.executor import ClusterExecutor
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError, error_from
from etcd_operator.core.etcd.model import Endpoint, MemberReport
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders import condition
from model.simulator.etcd import Etcd, Process
from model.simulator.etcd_client import ModelClient
from model.simulator.world import World


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.apply(EtcdClusterSpec(members=3))
    yield created
    created.close()


def test_steady_state_makes_no_kubernetes_requests(world: World) -> None:
    world.settle()
    assert world.reconcile() == []
    assert world.operator.kube.reads == 0


def phases_until_ready(world: World) -> set[str]:
    """Run until `kubectl wait --for=condition=Ready` would return, and verify that no work remains."""
    phases: set[str] = set()
    for _ in range(200):
        world.reconcile()
        assert world.cluster is not None
        ready = condition(world, "Ready")
        if ready["status"] == "True" and ready["observedGeneration"] == world.cluster["metadata"]["generation"]:
            assert world.store.get("Secret", "a-client") is not None
            world.tick()
            assert world.reconcile() == []
            return phases
        phases.add(world.cluster["status"]["phase"])
        world.tick()
    raise AssertionError(f"The cluster did not become ready: {ready}")


def test_ready_is_true_only_when_the_spec_is_applied(world: World) -> None:
    assert phases_until_ready(world) == {"Creating"}
    world.apply(EtcdClusterSpec(members=3, version="3.7.2"))
    assert phases_until_ready(world) == {"Updating"}
    world.apply(EtcdClusterSpec(members=5, version="3.7.2"))
    assert phases_until_ready(world) - {"Updating"} == {"Scaling"}
    assert len(world.etcd.processes) == 5


def test_hung_member_is_detected_without_a_watch_event(world: World) -> None:
    world.settle()
    world.etcd.processes["a-1"].frozen = True
    world.etcd.step()
    assert world.reconcile() == ["apply status"]
    assert condition(world, "Degraded")["reason"] == "MembersUnhealthy"
    assert condition(world, "Available")["status"] == "True"


def test_unresponsive_cluster_is_detected_without_a_watch_event(world: World) -> None:
    world.settle()
    for process in world.etcd.processes.values():
        process.frozen = True
    world.reconcile()
    assert (condition(world, "Available")["status"], condition(world, "Available")["reason"]) == (
        "Unknown",
        "QuorumUnknown",
    )


def test_cached_objects_are_refreshed_before_acting(world: World) -> None:
    """Objects are cached in steady state. The operator must read them again before it changes anything."""
    world.settle()
    for pod in ("a-0", "a-1", "a-2"):
        world.delete("Pod", pod)
    world.kubernetes.run()
    world.reconcile(watch_lags=True)
    assert world.operator.kube.reads > 0


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (Invalid(status=422, reason="Invalid", message="spec: no such class"), "APIRequestFailed"),
        (Forbidden(status=403, reason="Forbidden", message="exceeded quota"), "Forbidden"),
    ],
)
def test_rejected_write_is_reported_until_it_succeeds(
    world: World, monkeypatch: pytest.MonkeyPatch, error: Exception, reason: str
) -> None:
    apply = world.store.apply

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        if manifest["kind"] == "StatefulSet":
            raise error
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", refuse)
    for _ in range(6):
        world.reconcile()
        world.tick()
    assert condition(world, "Progressing")["reason"] == reason
    monkeypatch.undo()
    world.settle()


def refuse_service(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Reject writes to the client Service, as if its node port were already allocated."""
    apply = world.store.apply

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        if (manifest["kind"], manifest["metadata"]["name"]) == ("Service", "a"):
            raise Invalid(status=422, reason="Invalid", message="nodePort: provided port is already allocated")
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", refuse)


@pytest.mark.slow
def test_rejected_service_does_not_block_healing_or_rollout(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.settle()
    refuse_service(world, monkeypatch)
    world.apply(EtcdClusterSpec.model_validate({"options": {"snapshotCount": 5000}}))
    world.edit("Service", "a", {"spec": {"type": "NodePort"}})  # The drift forces a write.
    former = set(world.membership.members)
    world.lose_claim("a-1")
    for _ in range(200):
        world.reconcile()
        world.tick()
    assert "already allocated" in condition(world, "Progressing")["message"]
    assert world.steady_state_problem() is None
    assert len(former - set(world.membership.members)) == 1


@pytest.mark.slow
def test_rejected_service_does_not_hide_rolling_restart_progress(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The planner uses the Progressing reason to distinguish restarting members from unhealthy ones."""
    world.settle()
    refuse_service(world, monkeypatch)
    world.edit("Service", "a", {"spec": {"type": "NodePort"}})
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {"externaletcd.io/rotate-peer-ca": "now"}}})
    degraded_reasons: list[str] = []
    progress: list[str] = []
    for _ in range(100):
        world.reconcile()
        world.tick()
        degraded_reasons.append(condition(world, "Degraded")["reason"])
        progress.append(condition(world, "Progressing")["reason"])
    assert "RestartingMembers" in progress
    assert set(degraded_reasons) == {"APIRequestFailed"}
    assert "already allocated" in condition(world, "Progressing")["message"]


def test_operator_stops_writing_in_a_terminating_namespace(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.settle()

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        cause = {"reason": "NamespaceTerminating", "field": "metadata.namespace"}
        raise Forbidden(status=403, reason="Forbidden", message="it is being terminated", details={"causes": [cause]})

    monkeypatch.setattr(world.store, "apply", refuse)
    world.delete("Service", "a-peers")
    assert world.reconcile() == ["apply Service"]
    for gone in ("a", "a-config"):
        world.delete("Service" if gone == "a" else "ConfigMap", gone)
        assert world.reconcile() == []


def test_lifecycle_events_are_recorded_once(world: World) -> None:
    world.settle()
    reasons = [recorded.split(":")[0] for recorded in world.operator.events]
    assert reasons.count("Normal Bootstrapped") == 1
    assert reasons.count("Normal Available") == 1
    assert not [recorded for recorded in world.operator.events if recorded.startswith("Warning")]
    recorded = len(world.operator.events)
    world.operator.restart()
    world.settle()
    assert len(world.operator.events) == recorded


def test_event_is_recorded_for_a_change_that_timed_out_but_succeeded(world: World) -> None:
    world.settle()
    world.wipe("a-1")
    for _ in range(20):
        world.reconcile({1: "fail after"})
        world.tick()
    world.settle()
    reasons = [event.split(":")[0] for event in world.operator.events]
    for reason in ("RemovingMember", "AddingMember", "PromotingMember"):
        assert f"Normal {reason}" in reasons, reasons


@pytest.fixture
def unreachable_while_executing(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """Make the identity check before every etcd change time out."""
    acting = ContextVar("acting", default=False)
    original_send = ClusterExecutor.send
    original_status = ModelClient.status

    async def tracking_send(*arguments: Any) -> None:
        acting.set(True)
        try:
            await original_send(*arguments)
        finally:
            acting.set(False)

    async def status(self: ModelClient, endpoint: Endpoint, **limits: float) -> MemberReport:
        if acting.get():
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")
        return await original_status(self, endpoint, **limits)

    monkeypatch.setattr(ClusterExecutor, "send", tracking_send)
    monkeypatch.setattr(ModelClient, "status", status)
    return monkeypatch


def count_events(world: World, word: str) -> int:
    return sum(word in event for event in world.operator.events)


def test_no_event_is_recorded_for_an_unsent_request(
    world: World, unreachable_while_executing: pytest.MonkeyPatch
) -> None:
    world.settle()
    world.wipe("a-1")
    for _ in range(20):
        world.reconcile()
        world.tick()
    assert count_events(world, "RemovingMember") == 0
    unreachable_while_executing.undo()
    world.settle()
    assert count_events(world, "RemovingMember") == 1


def test_webhook_mutation_does_not_cause_a_write_loop(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The operator accepts a mutating webhook's change, but reverts a manual edit."""
    apply = world.store.apply

    def rewrite(manifest: Manifest, *, status: bool = False) -> Manifest:
        if manifest["kind"] == "PodDisruptionBudget":
            manifest = {**manifest, "spec": {**manifest["spec"], "maxUnavailable": 2}}
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", rewrite)
    world.settle()
    assert [world.reconcile() for _ in range(3)] == [[], [], []]
    world.operator.restart()
    assert "apply PodDisruptionBudget" in world.reconcile()
    world.settle()
    world.edit("PodDisruptionBudget", "a", {"spec": {"maxUnavailable": 3}})
    assert "apply PodDisruptionBudget" in world.reconcile()
    world.settle()


def test_failed_defragmentation_is_retried_after_a_delay(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each attempt blocks the member's requests and fills the volume that its log needs."""
    world.settle()
    report, tries = Etcd.report, list[str]()

    def full(self: Etcd, process: Process) -> MemberReport:
        original = report(self, process)
        size = 2**31 if process.name == "a-1" else 2**30
        return replace(
            original, db_size=size, db_size_in_use=2**30, errors=(f"memberID:{original.member_id} alarm:NOSPACE ",)
        )

    async def defragment(self: ModelClient, endpoint: Endpoint) -> None:
        tries.append(endpoint.address)
        raise error_from("UNKNOWN", "write /var/lib/etcd/first/member/snap/db.tmp.1: no space left on device")

    monkeypatch.setattr(Etcd, "report", full)
    monkeypatch.setattr(ModelClient, "defragment", defragment, raising=False)
    for _ in range(60):
        world.reconcile()
        world.tick()
    assert len(tries) == 1
    assert "raise spec.storage.size" in condition(world, "Available")["message"]
    world.tick(600)
    for _ in range(5):
        world.reconcile()
        world.tick()
    assert len(tries) == 2
