"""Tests `spec.overrides` for the targets and settings that the product simulator lacks."""

import json
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

from etcd_operator.controllers.binding.resources import KUBE_SYSTEM
from etcd_operator.controllers.binding.state.client_config import ORIGINAL
from etcd_operator.core.apiserver.arguments import flags
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData
from etcd_operator.core.kube.names import ACCEPT_DATA, CLIENT_OF, OVERRIDE_CLIENT_PREFIX, Manifest
from etcd_operator.core.pki.issuing import generate_ca, issue
from unit.controllers.binding.test_controller import (
    FakeKube,
    ReconcileRunner,
    arguments,
    binding,
    bound_reason,
    cluster,
    kube,
    reconcile,
    secret,
)
from unit.controllers.binding.test_operator_crashes import NODES, CrashPoint, Killed, Scenario, delete_binding, is_bound

__all__ = ["kube", "reconcile"]

INTERNAL_URL, EXTERNAL_URL = "https://e.ns.svc:2379", "https://192.0.2.1:32400"


def overrides(*resources: str) -> list[Manifest]:
    return [{"resource": resource, "clusterRef": {"name": "e"}} for resource in resources]


def add_second_cluster(kube: FakeKube, url: str = INTERNAL_URL) -> None:
    """Add the EtcdCluster `e`, and give both clusters certificates from one CA."""
    now = datetime.now(UTC)
    ca = generate_ca("shared", now)
    leaf = issue(ca, common_name="root", now=now, lifetime=timedelta(days=1), server=False, client=True)
    for name in "ae":
        kube.put("Secret", f"{name}-client", secret({"ca.crt": ca.cert_pem, "tls.crt": leaf.cert_pem, "tls.key": b"k"}))
    second = cluster()
    second["status"]["endpoints"] = {"client": url, "members": [], "external": [EXTERNAL_URL]}
    second["status"]["bootstrap"]["clusterID"] = "e1"
    kube.put("EtcdCluster", "e", second)


def status(kube: FakeKube) -> Manifest:
    return dict(kube.named("ApiServerBinding", "b").get("status", {}))


def set_overrides(kube: FakeKube, *resources: str) -> None:
    live = kube.named("ApiServerBinding", "b")
    live["spec"]["overrides"] = overrides(*resources)
    live["metadata"]["generation"] += 1


def accept_move(kube: FakeKube) -> None:
    kube.named("ApiServerBinding", "b")["metadata"]["annotations"] = {ACCEPT_DATA: status(kube)["moveID"]}


def test_pods_have_a_network_policy_label_for_each_cluster_in_the_spec(
    kube: FakeKube, reconcile: ReconcileRunner
) -> None:
    def labels() -> Manifest:
        return dict(kube.named("Deployment", "api")["spec"]["template"]["metadata"]["labels"])

    add_second_cluster(kube)
    set_overrides(kube, "events")
    reconcile(8)
    assert f"--{OVERRIDES_FLAG}=/events#{INTERNAL_URL}" in arguments(kube)
    assert labels() == {CLIENT_OF: "a", f"{OVERRIDE_CLIENT_PREFIX}e": "true"}
    set_overrides(kube)
    reconcile(8)
    assert labels() == {CLIENT_OF: "a"}


def test_manual_target_gets_the_arguments_of_a_move_only_after_consent(
    kube: FakeKube, reconcile: ReconcileRunner
) -> None:
    add_second_cluster(kube)
    kube.put("ApiServerBinding", "b", binding(target={"manual": {}}))
    reconcile(5)
    before = status(kube)["arguments"]
    set_overrides(kube, "secrets")
    reconcile(5)
    assert (bound_reason(kube), status(kube)["arguments"]) == ("MoveNotAccepted", before)
    accept_move(kube)
    reconcile(5)
    assert status(kube)["arguments"] == [*before, f"--{OVERRIDES_FLAG}=/secrets#{INTERNAL_URL}"]
    assert "moveID" not in status(kube)


def test_cluster_without_tls_cannot_be_combined_with_one_that_has_it(
    kube: FakeKube, reconcile: ReconcileRunner
) -> None:
    add_second_cluster(kube, "http://e.ns.svc:2379")
    kube.put("Secret", "e-client", secret({}))
    set_overrides(kube, "events")
    reconcile(5)
    assert (bound_reason(kube), arguments(kube)) == ("InvalidSpec", ["--v=2"])


def test_flag_that_the_status_would_truncate_is_refused(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    add_second_cluster(kube, f"https://{'e' * 4096}:2379")
    set_overrides(kube, "events")
    reconcile(5)
    assert "more than 4096 characters" in status(kube)["message"]


# --- kubeadm


def node_overrides(scenario: Scenario) -> list[str | None]:
    return [flags(scenario.tenant.server(node)["spec"]["containers"][0]).get(OVERRIDES_FLAG) for node in NODES]


def kubeadm_config(scenario: Scenario) -> str:
    return json.dumps(scenario.tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM)["data"])


def has_overrides(scenario: Scenario, value: str | None) -> bool:
    """Whether the nodes and kubeadm-config have this value of the flag, and the binding is Bound."""
    is_in_config = value in kubeadm_config(scenario) if value else OVERRIDES_FLAG not in kubeadm_config(scenario)
    return is_bound(scenario) and node_overrides(scenario) == [value] * 3 and is_in_config


@pytest.fixture
def scenario(monkeypatch: pytest.MonkeyPatch) -> Scenario:
    """A kubeadm control plane that is bound to `a`."""
    created = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(created.host)
    created.bind(deletionPolicy="Revert")
    created.run_operator(CrashPoint(), is_bound)
    return created


@pytest.mark.parametrize("crash_at", [None, *range(6)])
def test_kubeadm_nodes_follow_an_override_and_its_removal(scenario: Scenario, crash_at: int | None) -> None:
    set_overrides(scenario.host, "events")
    for crash in (CrashPoint(at=crash_at, after=True), CrashPoint()):
        with suppress(Killed):
            scenario.run_operator(crash, lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    expected = {"name": "e", "resources": ["events"], "servers": [EXTERNAL_URL], "etcdClusterID": "e1"}
    assert status(scenario.host)["overrides"] == [expected]

    def is_removed(_: Scenario) -> bool:
        assert "overrides" in status(scenario.host) or not any(node_overrides(scenario))
        return has_overrides(scenario, None) and "overrides" not in status(scenario.host)

    set_overrides(scenario.host)
    for crash in (CrashPoint(at=crash_at, after=True), CrashPoint()):
        with suppress(Killed):
            scenario.run_operator(crash, is_removed)
    assert len([key for key in scenario.host.objects if key[0] == "ConfigMap"]) == 1


def test_kubeadm_move_needs_consent_and_is_no_incident(scenario: Scenario) -> None:
    set_overrides(scenario.host, "pods")
    scenario.run_operator(CrashPoint(), lambda _: bound_reason(scenario.host) == "MoveNotAccepted")
    assert not any(node_overrides(scenario))
    accept_move(scenario.host)
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/pods#{EXTERNAL_URL}"))
    assert "strayWrites" not in status(scenario.host)


def test_revert_removes_the_overrides_from_nodes_and_kubeadm_config(scenario: Scenario) -> None:
    set_overrides(scenario.host, "events")
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    delete_binding(scenario)
    scenario.run_operator(CrashPoint(), Scenario.is_reverted)
    assert not any(node_overrides(scenario))
    assert OVERRIDES_FLAG not in kubeadm_config(scenario)


def test_revert_does_not_give_the_nodes_an_override_that_was_removed(scenario: Scenario) -> None:
    for node in NODES:
        annotations = scenario.tenant.server(node)["metadata"]["annotations"]
        original = json.loads(annotations[ORIGINAL]) | {OVERRIDES_FLAG: f"/pods#{EXTERNAL_URL}"}
        annotations[ORIGINAL] = json.dumps(original)
    delete_binding(scenario)
    scenario.run_operator(
        CrashPoint(), lambda _: not scenario.host.named("ApiServerBinding", "b")["metadata"].get("finalizers")
    )
    assert not any(node_overrides(scenario))


def test_kubeadm_move_that_is_undone_while_the_agent_runs_needs_consent(scenario: Scenario) -> None:
    set_overrides(scenario.host, "pods")
    scenario.run_operator(CrashPoint(), lambda _: bound_reason(scenario.host) == "MoveNotAccepted")
    accept_move(scenario.host)
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(scenario.tenant, "tick", lambda: None)
        scenario.run_operator(CrashPoint(), lambda _: bool(scenario.secrets()))
        assert not status(scenario.host)["overrides"][0].get("resources")
        for agent in scenario.tenant.agents().values():
            agent.setdefault("status", {"phase": "Running"})
        set_overrides(scenario.host)
        scenario.run_operator(
            CrashPoint(),
            lambda _: "is running" in status(scenario.host)["message"] and "moveID" not in status(scenario.host),
        )
    scenario.run_operator(CrashPoint(), lambda _: bound_reason(scenario.host) == "MoveNotAccepted")
    assert status(scenario.host)["overrides"][0]["resources"] == ["pods"]


@pytest.mark.parametrize("resource", ["events", "pods"])
def test_first_kubeadm_switch_is_not_recorded_while_the_agent_can_refuse_it(
    monkeypatch: pytest.MonkeyPatch, resource: str
) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(scenario.host)
    scenario.bind(overrides=overrides(resource))
    if resource != "events":
        scenario.run_operator(CrashPoint(), lambda _: "moveID" in status(scenario.host))
        accept_move(scenario.host)
    scenario.run_operator(CrashPoint(), lambda _: bool(scenario.tenant.agents()))
    assert not [key for key in scenario.host.objects if key[0] == "ConfigMap"]
    assert "etcdClusterID" not in json.dumps(status(scenario.host))
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/{resource}#{EXTERNAL_URL}"))
    expected = {"name": "e", "resources": [resource], "servers": [EXTERNAL_URL], "etcdClusterID": "e1"}
    assert status(scenario.host)["overrides"] == [expected]


@pytest.mark.parametrize("resources", [(), ("pods",)])
def test_kubeadm_successor_inherits_the_overrides(monkeypatch: pytest.MonkeyPatch, resources: tuple[str, ...]) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(scenario.host)
    earlier = ApiServer(namespace="ns", cluster=("ns", "a"), kind="manual", name="", container="", prefix="/registry")
    record = ServedData(api_server=earlier, cluster_id="1", overrides={"pods": "e"}, move_count=1)
    scenario.host.put("ConfigMap", earlier.record_name, record.to_config_map())
    scenario.bind(overrides=overrides(*resources))
    if not resources:
        scenario.run_operator(CrashPoint(), lambda _: "moveID" in status(scenario.host))
        accept_move(scenario.host)
    flag = f"/pods#{EXTERNAL_URL}" if resources else None
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, flag))
    assert status(scenario.host)["etcdClusterID"] == "1"
