"""The reconcile as a whole: what it reads, what it spares, and what it tells when Kubernetes says no."""

from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.clients.kube import Forbidden, Invalid
from etcd_operator.controllers.cluster.execute.executor import act
from etcd_operator.core.etcd.errors import EtcdError, error_from
from etcd_operator.core.etcd.model import Endpoint, MemberReport
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders import condition
from model.simulator.etcd import Etcd, Process
from model.simulator.etcd_client import ModelClient
from model.simulator.world import World


@pytest.fixture
def world() -> Iterator[World]:
    made = World()
    made.apply(EtcdClusterSpec(members=3))
    yield made
    made.close()


def test_a_resting_cluster_costs_kubernetes_nothing(world: World) -> None:
    world.settle()
    assert world.round() == []
    assert world.operator.kube.reads == 0


def test_a_member_that_hangs_is_noticed_without_any_event(world: World) -> None:
    world.settle()
    world.etcd.processes["a-1"].frozen = True
    world.etcd.step()
    assert world.round() == ["apply status"]
    assert condition(world, "Degraded")["reason"] == "MembersUnhealthy"
    assert condition(world, "Available")["status"] == "True"


def test_a_dead_quorum_is_noticed_without_any_event(world: World) -> None:
    world.settle()
    for process in world.etcd.processes.values():
        process.frozen = True
    world.round()
    assert (condition(world, "Available")["status"], condition(world, "Available")["reason"]) == ("Unknown", "NoAnswer")


def test_steps_are_never_taken_on_an_old_picture(world: World) -> None:
    """The picture is kept while a cluster rests; what it seems to ask for is looked up again before it is done."""
    world.settle()
    for pod in ("a-0", "a-1", "a-2"):
        world.delete("Pod", pod)
    world.kubernetes.run()
    world.round(watch_lags=True)
    assert world.operator.kube.reads > 0


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (Invalid(status=422, reason="Invalid", message="spec: no such class"), "Refused"),
        (Forbidden(status=403, reason="Forbidden", message="exceeded quota"), "Forbidden"),
    ],
)
def test_what_the_api_server_refuses_stands_in_the_status_until_it_does_not(
    world: World, monkeypatch: pytest.MonkeyPatch, error: Exception, reason: str
) -> None:
    apply = world.store.apply

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        if manifest["kind"] == "StatefulSet":
            raise error
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", refuse)
    for _ in range(6):
        world.round()
        world.tick()
    assert condition(world, "Progressing")["reason"] == reason
    monkeypatch.undo()
    world.settle()


def refuse_service(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """From now on, that for clients: as one with a node port that another Service has."""
    apply = world.store.apply

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        if (manifest["kind"], manifest["metadata"]["name"]) == ("Service", "a"):
            raise Invalid(status=422, reason="Invalid", message="nodePort: provided port is already allocated")
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", refuse)


@pytest.mark.slow
def test_a_service_that_is_refused_keeps_no_member_from_being_replaced_or_restarted(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.settle()
    refuse_service(world, monkeypatch)
    world.apply(EtcdClusterSpec.model_validate({"options": {"snapshotCount": 5000}}))
    world.edit("Service", "a", {"spec": {"type": "NodePort"}})  # so that it has to be set right
    former = set(world.roster.members)
    world.lose_claim("a-1")
    for _ in range(200):
        world.round()
        world.tick()
    assert "already allocated" in condition(world, "Progressing")["message"]
    assert world.problem_at_rest() is None
    assert len(former - set(world.roster.members)) == 1


@pytest.mark.slow
def test_what_is_refused_around_the_members_does_not_hide_that_they_restart_as_planned(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Rules judge by that who is away for a restart, and who is ill and to be replaced."""
    world.settle()
    refuse_service(world, monkeypatch)
    world.edit("Service", "a", {"spec": {"type": "NodePort"}})
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {"externaletcd.io/rotate-peer": "now"}}})
    told: list[str] = []
    progress: list[str] = []
    for _ in range(100):
        world.round()
        world.tick()
        told.append(condition(world, "Degraded")["reason"])
        progress.append(condition(world, "Progressing")["reason"])
    assert "RestartingMembers" in progress
    assert set(told) == {"Refused"}
    assert "already allocated" in condition(world, "Progressing")["message"]


def test_an_etcd_that_goes_with_its_namespace_is_left_to_it(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.settle()

    def refuse(manifest: Manifest, *, status: bool = False) -> Manifest:
        cause = {"reason": "NamespaceTerminating", "field": "metadata.namespace"}
        raise Forbidden(status=403, reason="Forbidden", message="it is being terminated", details={"causes": [cause]})

    monkeypatch.setattr(world.store, "apply", refuse)
    world.delete("Service", "a-peers")
    assert world.round() == ["apply Service"]
    for gone in ("a", "a-config"):
        world.delete("Service" if gone == "a" else "ConfigMap", gone)
        assert world.round() == []


def test_the_story_of_a_cluster_is_told_once(world: World) -> None:
    world.settle()
    story = [told.split(":")[0] for told in world.operator.story]
    assert story.count("Normal Bootstrapped") == 1
    assert story.count("Normal Available") == 1
    assert not [told for told in world.operator.story if told.startswith("Warning")]
    told = len(world.operator.story)
    world.operator.restart()
    world.settle()
    assert len(world.operator.story) == told


def test_what_etcd_did_without_answering_in_time_is_told_as_well(world: World) -> None:
    world.settle()
    world.wipe("a-1")
    for _ in range(20):
        world.round({1: "fail after"})
        world.tick()
    world.settle()
    story = [told.split(":")[0] for told in world.operator.story]
    for reason in ("RemovingMember", "AddingMember", "PromotingMember"):
        assert f"Normal {reason}" in story, story


@pytest.fixture
def silent_when_told(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """No member answers when it is to prove whose it is, before it is told of a change."""
    acting = ContextVar("acting", default=False)
    ask = ModelClient.status

    async def carry_out(*arguments: Any) -> None:
        acting.set(True)
        try:
            await act(*arguments)
        finally:
            acting.set(False)

    async def status(self: ModelClient, endpoint: Endpoint, **limits: float) -> MemberReport:
        if acting.get():
            raise EtcdError("timeout", "no answer in time")
        return await ask(self, endpoint, **limits)

    monkeypatch.setattr("etcd_operator.controllers.cluster.controller.reconciler.act", carry_out)
    monkeypatch.setattr(ModelClient, "status", status)
    return monkeypatch


def told(world: World, word: str) -> int:
    return sum(word in each for each in world.operator.story)


def test_what_etcd_was_never_asked_for_is_not_told(world: World, silent_when_told: pytest.MonkeyPatch) -> None:
    world.settle()
    world.wipe("a-1")
    for _ in range(20):
        world.round()
        world.tick()
    assert told(world, "RemovingMember") == 0
    silent_when_told.undo()
    world.settle()
    assert told(world, "RemovingMember") == 1


def test_an_object_that_the_api_server_rewrites_is_not_fought_over(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A mutating webhook has the last word; a person's edit has not."""
    apply = world.store.apply

    def rewrite(manifest: Manifest, *, status: bool = False) -> Manifest:
        if manifest["kind"] == "PodDisruptionBudget":
            manifest = {**manifest, "spec": {**manifest["spec"], "maxUnavailable": 2}}
        return apply(manifest, status=status)

    monkeypatch.setattr(world.store, "apply", rewrite)
    world.settle()
    assert [world.round() for _ in range(3)] == [[], [], []]
    world.operator.restart()
    assert "apply PodDisruptionBudget" in world.round()
    world.settle()
    world.edit("PodDisruptionBudget", "a", {"spec": {"maxUnavailable": 3}})
    assert "apply PodDisruptionBudget" in world.round()
    world.settle()


def test_a_member_that_cannot_be_defragmented_is_not_told_so_again_and_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It answers nobody while it tries, and each try fills up the volume that its log needs."""
    world.settle()
    report, tries = Etcd.report, list[str]()

    def full(self: Etcd, process: Process) -> MemberReport:
        said = report(self, process)
        size = 2**31 if process.name == "a-1" else 2**30
        return replace(said, db_size=size, db_size_in_use=2**30, errors=(f"memberID:{said.member_id} alarm:NOSPACE ",))

    async def defragment(self: ModelClient, endpoint: Endpoint) -> None:
        tries.append(endpoint.address)
        raise error_from("UNKNOWN", "write /var/lib/etcd/first/member/snap/db.tmp.1: no space left on device")

    monkeypatch.setattr(Etcd, "report", full)
    monkeypatch.setattr(ModelClient, "defragment", defragment, raising=False)
    for _ in range(60):
        world.round()
        world.tick()
    assert len(tries) == 1
    assert "raise spec.storage.size" in condition(world, "Available")["message"]
    world.tick(600)
    world.round()
    assert len(tries) == 2
