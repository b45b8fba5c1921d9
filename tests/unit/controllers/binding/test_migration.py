"""Runs the binding controller for a migration against fake clusters whose agents wait for the target to open."""

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.binding.controller import RESPONSE_GRACE_SECONDS
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name
from etcd_operator.core.apiserver.identity import client_secret_of
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import Result
from support.manifests import secret_data
from unit.controllers.binding import fakes as hosted
from unit.controllers.binding.kubeadm_nodes import LOCAL, URLS, static_pod
from unit.controllers.binding.kubeadm_world import NODES, CrashPoint
from unit.controllers.binding.migration_world import CHECK, READY, STANDBY, UNAVAILABLE, Migration


@pytest.fixture
def migration(monkeypatch: pytest.MonkeyPatch) -> Migration:
    return Migration(monkeypatch)


@pytest.fixture
def standby(migration: Migration) -> Migration:
    migration.bind(migration=STANDBY)
    assert (migration.verdict, migration.states) == (READY, ["Waiting"] * 3)
    return migration


@pytest.mark.parametrize(
    "settings",
    [
        {"migration": {"name": "m", "stage": "Standby"}},
        {"migration": {"stage": "Unknown"}},
        {"migration": STANDBY, "allowDifferentData": True},
        {"migration": STANDBY, "allowHostCluster": True},
        {"migration": STANDBY, "deletionPolicy": "Revert"},
        {"migration": STANDBY, "stackedEtcd": "Retire"},
    ],
)
def test_invalid_instructions_or_settings_change_nothing(migration: Migration, settings: dict[str, Any]) -> None:
    before = repr(migration.tenant.objects)
    migration.bind(**settings)
    assert migration.verdict == ("False", "InvalidSpec")
    assert repr(migration.tenant.objects) == before


def test_check_changes_nothing_and_reserves_nothing(migration: Migration) -> None:
    before = repr(migration.tenant.objects)
    migration.bind(migration=CHECK)
    assert migration.verdict == READY
    assert repr(migration.tenant.objects) == before
    assert migration.host.writes == ["status b"]
    assert migration.binding.status["targetUID"] == KUBE_SYSTEM
    assert "arguments" not in migration.binding.status


def serve(*flags: str, node: str = "n2", ready: bool = True) -> Callable[[Migration], None]:
    pod = static_pod(*flags, annotations={"kubernetes.io/config.mirror": "1"})
    return lambda migration: migration.tenant.serve(node, pod.raw, ready=ready)


def become_host(migration: Migration) -> None:
    migration.host.put("Namespace", KUBE_SYSTEM, {}, None)


def set_extra_argument(migration: Migration) -> None:
    data = migration.tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM)["data"]
    data["ClusterConfiguration"] = "apiServer: {extraArgs: [{name: etcd-servers, value: 'https://127.0.0.1:2379'}]}"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (become_host, "HostCluster"),
        (set_extra_argument, "OverridesSet"),
        (serve(*LOCAL, "--etcd-servers-overrides=/events#https://a"), "OverridesSet"),
        (serve(*LOCAL, "--etcd-prefix=/other"), "InvalidSpec"),
        (serve(*LOCAL, ready=False), "ApiServerNotReady"),
        (serve(*LOCAL, node="unlabeled"), "SplitBrainRisk"),
        (serve(f"--etcd-servers={URLS[0]}"), "AlreadyBound"),
        (lambda migration: migration.cluster["status"]["endpoints"].pop("external"), "ClusterNotExposed"),
    ],
)
def test_check_reports_blockers(migration: Migration, change: Callable[[Migration], None], reason: str) -> None:
    change(migration)
    migration.bind(2, migration=CHECK)
    assert migration.verdict == ("False", reason)
    assert "allowHostCluster" not in migration.binding.status["message"]


def test_agents_get_the_confined_certificate_of_the_binding(migration: Migration) -> None:
    migration.cluster["spec"]["accessControl"]["enabled"] = True
    migration.bind(migration=STANDBY)
    assert migration.verdict == ("Unknown", "ClusterNotReady")
    name = client_secret_of(migration.cluster, migration.binding.raw)
    migration.host.put("Secret", name, hosted.secret(hosted.ACCESS | {"tls.key": b"confined"}))
    migration.run()
    assert migration.verdict == READY
    assert secret_data(migration.tenant.named("Secret", agent_name("n1"), KUBE_SYSTEM))["tls.key"] == b"confined"


def run_to_the_end(migration: Migration, *, is_canceled: bool) -> None:
    migration.bind(migration=STANDBY)
    assert migration.verdict == READY
    migration.fence()
    migration.run(1)
    if is_canceled:
        migration.cancel()
        migration.delete()
        assert not migration.tenant.agents()
        assert not migration.tenant.restarts
    else:
        migration.open()
        migration.run(4)  # The record of the served data takes one reconcile, and so does a crash.
        assert migration.binding.status["migration"]["switched"]
        migration.bind(17)
        assert migration.scenario.is_bound_to(*URLS)
        assert migration.tenant.restarts == list(NODES)
        assert "migration" not in migration.binding.status
    assert not migration.scenario.secrets()
    assert not migration.binding.metadata.get("finalizers")


@pytest.mark.parametrize("is_canceled", [False, True], ids=["completed", "canceled"])
def test_migration_restarts_each_api_server_once_or_not_at_all(migration: Migration, is_canceled: bool) -> None:
    run_to_the_end(migration, is_canceled=is_canceled)


@pytest.mark.slow
@pytest.mark.parametrize("after", [False, True], ids=["before a write", "after a write"])
@pytest.mark.parametrize("is_canceled", [False, True], ids=["completed", "canceled"])
def test_migration_finishes_after_crash_at_any_write(
    monkeypatch: pytest.MonkeyPatch, is_canceled: bool, after: bool
) -> None:
    for write_index in itertools.count():
        migration = Migration(monkeypatch, CrashPoint(at=write_index, after=after))
        run_to_the_end(migration, is_canceled=is_canceled)
        if migration.crash_point.writes <= write_index:
            break
    assert write_index > 4 * len(NODES)


@pytest.mark.parametrize("endpoints", ["Proxy", "Members"])
def test_restore_neither_replaces_agents_nor_fails_the_check(migration: Migration, endpoints: str) -> None:
    migration.bind(migration=STANDBY, endpoints=endpoints)
    migration.fence()
    migration.set_target(fenced=True, restore="Starting")
    del migration.cluster["status"]["members"][1:]
    del migration.cluster["status"]["endpoints"]["external"]
    migration.host.writes.clear()
    migration.run()
    assert migration.verdict == READY
    assert migration.host.writes == []


@pytest.mark.parametrize("is_fenced", [False, True])
@pytest.mark.parametrize("changed", ["ca.crt", "tls.crt", "address"])
def test_changed_settings_are_reported_and_the_agents_stay(standby: Migration, changed: str, is_fenced: bool) -> None:
    before = repr(standby.tenant.agents())
    if is_fenced:
        standby.fence()
    if changed == "address":
        standby.cluster["status"]["endpoints"]["external"] = ["https://192.0.2.9:1"]
    else:
        standby.host.put("Secret", "a-client", hosted.secret(hosted.ACCESS | {changed: b"new"}))
    standby.run()
    assert standby.verdict == ("False", "AgentOutdated")
    assert repr(standby.tenant.agents()) == before


@pytest.mark.parametrize("is_fenced", [False, True])
def test_silent_agent_is_never_confirmed_and_soon_fails(standby: Migration, is_fenced: bool) -> None:
    if is_fenced:
        standby.fence()
    standby.tenant.down.add("n2")
    standby.run(1)
    assert standby.verdict == ("Unknown", "AgentStuck")
    standby.seconds += RESPONSE_GRACE_SECONDS
    standby.run(2)
    assert (standby.verdict, standby.states) == (("False", "AgentStuck"), ["Waiting", "Failed", "Waiting"])


def test_unreachable_api_server_is_never_confirmed_and_soon_fails(standby: Migration) -> None:
    async def time_out(*_: object) -> None:
        raise UNAVAILABLE

    standby.monkeypatch.setattr(standby.tenant, "get", time_out)
    standby.run(1)
    assert standby.verdict == ("Unknown", "ApiServerUnreachable")
    standby.seconds += RESPONSE_GRACE_SECONDS
    standby.run(1)
    assert standby.verdict == ("False", "ApiServerUnreachable")
    assert standby.binding.status["arguments"]


def test_agent_that_never_starts_fails_after_the_ready_timeout(migration: Migration) -> None:
    migration.tenant.down.add("n3")
    migration.bind(migration=STANDBY)
    migration.seconds = 60
    migration.run(1)
    assert migration.verdict == ("Unknown", "AgentsStarting")
    migration.seconds = 200
    migration.run(1)
    assert migration.verdict == ("False", "AgentStuck")


def test_rejected_agent_pod_is_reported(migration: Migration) -> None:
    async def forbid(*_: object) -> None:
        raise Forbidden(status=403, reason="Forbidden", message="violates PodSecurity", request="POST")

    migration.monkeypatch.setattr(migration.tenant, "create", forbid)
    migration.bind(migration=STANDBY)
    assert migration.verdict == ("False", "RequestRejected")


def test_failed_agent_is_replaced_only_by_another_attempt(standby: Migration) -> None:
    standby.tenant.fail("n1", Result(result="Refused", reason=Reason.CLUSTER_ID_MISMATCH, message="Another etcd."))
    standby.run()
    assert standby.verdict == ("False", "ClusterIDMismatch")
    standby.bind(migration=STANDBY | {"fenceID": "2"})
    assert standby.verdict == READY
    assert {getattr(standby.tenant.task(node).cutover, "fence_id", None) for node in NODES} == {"2"}


def test_new_node_gets_an_agent_unless_the_target_is_fenced(standby: Migration) -> None:
    standby.add_node("n4")
    standby.run(1)
    assert standby.verdict == ("Unknown", "AgentsStarting")
    assert standby.tenant.task("n4").cutover
    standby.add_node("n5")
    standby.fence()
    standby.monkeypatch.delitem(standby.tenant.objects, ("Node", None, "n4"))
    standby.run(1)
    assert standby.verdict == ("False", "AgentOutdated")


def test_node_that_is_down_keeps_its_agent_and_switches_later(standby: Migration) -> None:
    standby.fence()
    standby.open()
    standby.tenant.down.add("n3")
    standby.run()
    standby.seconds = 3600
    standby.run()
    assert standby.binding.status["phase"] == "Updating"
    assert not standby.binding.status["migration"]["switched"]
    assert URLS[0] in standby.kubeadm_config()
    standby.tenant.down.clear()
    standby.run(2)
    assert standby.binding.status["migration"]["switched"]


def test_failed_agent_is_replaced_after_another_node_has_switched(standby: Migration) -> None:
    standby.tenant.fail("n3", Result(result="Refused", reason=Reason.FILES_UNREADABLE, message="Gone."))
    standby.open()
    standby.run()
    assert standby.states == ["Switched", "Switched", "Failed"]
    standby.seconds = 60
    standby.run()
    assert standby.states == ["Switched"] * 3


@pytest.mark.parametrize(
    "settings", [{"stackedEtcd": "Retire"}, {"deletionPolicy": "Revert"}, {"allowDifferentData": True}]
)
def test_refused_setting_does_not_stop_the_switch(standby: Migration, settings: dict[str, Any]) -> None:
    standby.tenant.fail("n3", Result(result="Refused", reason=Reason.FILES_UNREADABLE, message="Gone."))
    standby.open()
    standby.bind(migration=STANDBY, **settings)
    standby.seconds = 60
    standby.run()
    assert standby.states == ["Switched"] * 3
    assert not any(task.allow_different_data or task.retire_stacked_etcd for task in standby.tenant.completed)
    assert standby.verdict[1] == "InvalidSpec"
    assert "Unset allowDifferentData" in standby.binding.status["message"]


def test_agent_that_cannot_confirm_the_fence_is_reported(standby: Migration) -> None:
    standby.tenant.problem = "No member responds."
    standby.run(1)
    assert standby.verdict == ("False", "FenceUnconfirmed")


def test_last_confirmation_requires_that_every_agent_sees_the_fence(standby: Migration) -> None:
    standby.fence()
    standby.tenant.reaches_source = False
    standby.bind(1, migration=STANDBY | {"probe": 1})
    assert standby.verdict == ("Unknown", "FenceUnconfirmed")
    standby.seconds += RESPONSE_GRACE_SECONDS
    standby.run(1)
    assert standby.verdict == ("False", "FenceUnconfirmed")
    standby.tenant.reaches_source = True
    standby.run(1)
    assert standby.verdict == READY


def test_blocker_names_the_field_of_the_migration(migration: Migration) -> None:
    for name in NODES:
        migration.tenant.put("Node", name, {"metadata": {"labels": {}}}, None)
        del migration.tenant.objects["Pod", KUBE_SYSTEM, f"kube-apiserver-{name}"]
    migration.bind(1, migration=CHECK)
    assert "spec.kubeadm.nodeSelector of the EtcdMigration" in migration.binding.status["message"]


def test_return_to_check_deletes_the_agents_after_the_rollback(standby: Migration) -> None:
    standby.fence()
    standby.bind(migration=CHECK)
    assert len(standby.tenant.agents()) == 3
    standby.cancel()
    standby.run()
    assert (standby.tenant.agents(), standby.scenario.secrets(), standby.verdict) == ({}, [], READY)
    assert not standby.binding.metadata.get("finalizers")


@pytest.mark.parametrize("down", [{"n3"}, set(NODES)], ids=["some have switched", "none has reported"])
def test_deletion_keeps_waiting_agents_once_the_target_has_opened(standby: Migration, down: set[str]) -> None:
    standby.fence()
    standby.delete()
    assert standby.binding.metadata["finalizers"]
    standby.open()
    standby.tenant.is_fenced = False
    standby.tenant.down = down
    standby.tenant.tick()
    standby.run()
    assert not standby.binding.metadata.get("finalizers")
    assert "n3" in standby.tenant.agents()
    assert agent_name("n3") in standby.scenario.secrets()


def test_deletion_does_not_wait_forever_for_a_fenced_target(standby: Migration) -> None:
    standby.fence()
    standby.seconds = 3600
    standby.delete()
    assert not standby.binding.metadata.get("finalizers")
    assert "Cannot delete the node agents" in standby.host.events[-1]


def test_stacked_etcd_is_retired_only_after_every_api_server_has_left_it(migration: Migration) -> None:
    migration.bind(40, stackedEtcd="Retire")
    assert [task.retire_stacked_etcd for task in migration.tenant.completed] == [False] * 3 + [True] * 3
    assert migration.binding.status["stackedEtcd"] == "Retired"
    assert migration.tenant.restarts == list(NODES)
    assert sum(event.startswith("StackedEtcdRetired") for event in migration.host.events) == 1


@pytest.mark.merge
@pytest.mark.parametrize("change", ["migration ends", "certificate is renewed", "stacked etcd is retired"])
def test_binding_stays_bound_while_agents_restart_no_api_server(standby: Migration, change: str) -> None:
    """`kubectl etcd migrate retire`, the alerts and the GitOps health checks all read the phase."""
    standby.fence()
    standby.open()
    standby.run()
    standby.bind(0)
    standby.tenant.down.add("n1")
    standby.run()
    standby.tenant.down.clear()
    standby.run(0 if change == "migration ends" else 40)
    if change == "certificate is renewed":
        standby.host.put("Secret", "a-client", hosted.secret(hosted.ACCESS | {"tls.key": b"renewed"}))
    elif change == "stacked etcd is retired":
        standby.bind(0, stackedEtcd="Retire")
    standby.tenant.completed.clear()

    for _ in range(40):
        standby.run(1)
        assert (standby.binding.status["phase"], standby.binding.condition("Bound").status) == ("Bound", "True")
        has_retired_all = sum(task.retire_stacked_etcd for task in standby.tenant.completed) == len(NODES)
        assert has_retired_all or "stackedEtcd" not in standby.binding.status
    assert len(standby.tenant.completed) == len(NODES)
    assert standby.tenant.restarts == list(NODES)


def test_plain_binding_of_stacked_control_plane_points_to_migration(migration: Migration) -> None:
    migration.bind(1, allowDifferentData=True)
    assert "EtcdMigration" in migration.binding.condition("Bound").message
    migration.tenant.down.add("n1")
    migration.bind()
    migration.tenant.fail("n1", Result(result="Refused", reason=Reason.DIFFERENT_DATA, message="The objects differ."))
    migration.run()
    assert migration.binding.condition("Bound").reason == "DifferentData"
    assert "EtcdMigration" in migration.binding.condition("Bound").message
