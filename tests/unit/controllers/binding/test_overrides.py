"""Tests `spec.overrides` for the targets that the product simulator lacks, and the refusal of other overrides."""

import itertools
import json
from contextlib import suppress
from copy import deepcopy

import pytest
import yaml

from etcd_operator.controllers.binding.resources import KUBE_SYSTEM
from etcd_operator.core.apiserver.arguments import flags
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG
from etcd_operator.core.kube.names import ACKNOWLEDGE_STRAY_WRITES, CLIENT_OF, EVENTS_CLIENT_OF, Manifest
from support.manifests import secret_data
from unit.controllers.binding.changes import (
    EXTERNAL_URL,
    INTERNAL_URL,
    add_second_cluster,
    held_clusters,
    overrides,
    set_overrides,
    status,
)
from unit.controllers.binding.fakes import (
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
from unit.controllers.binding.kubeadm_world import NODES, CrashPoint, Killed, Scenario, Tenant, delete_binding, is_bound
from unit.controllers.binding.migration_world import CHECK, STANDBY, Migration

__all__ = ["kube", "reconcile"]

THIRD_URL = "https://192.0.2.1:32500"


def add_third_cluster(kube: FakeKube) -> None:
    """Add the EtcdCluster `f`, with the CA of `e`."""
    kube.put("Secret", "f-client", secret(secret_data(kube.named("Secret", "e-client"))))
    third = cluster()
    third["status"]["endpoints"] = {"client": "https://f.ns.svc:2379", "members": [], "external": [THIRD_URL]}
    kube.put("EtcdCluster", "f", third)


def test_pods_have_a_network_policy_label_for_each_cluster_in_the_spec(
    kube: FakeKube, reconcile: ReconcileRunner
) -> None:
    def labels() -> Manifest:
        return dict(kube.named("Deployment", "api")["spec"]["template"]["metadata"]["labels"])

    add_second_cluster(kube)
    set_overrides(kube, "e")
    reconcile(8)
    assert f"--{OVERRIDES_FLAG}=/events#{INTERNAL_URL}" in arguments(kube)
    assert labels() == {CLIENT_OF: "a", EVENTS_CLIENT_OF: "e"}
    set_overrides(kube)
    reconcile(8)
    assert labels() == {CLIENT_OF: "a"}


@pytest.mark.parametrize("last", [("f",), ("e",), ()])
def test_previous_cluster_is_held_until_its_last_pod_is_gone(
    kube: FakeKube, reconcile: ReconcileRunner, last: tuple[str, ...]
) -> None:
    add_second_cluster(kube)
    add_third_cluster(kube)
    for name in "ef":
        set_overrides(kube, name)
        reconcile(8)
        assert f"--{OVERRIDES_FLAG}=/events#https://{name}.ns.svc:2379" in arguments(kube)
        template = kube.named("Deployment", "api")["spec"]["template"]
        kube.put("Pod", name, {**template, "status": {}})
    set_overrides(kube, *last)
    reconcile(8)
    assert held_clusters(kube) == ["e", "f"]
    for name in {"e", "f"} - set(last):
        del kube.objects["Pod", "ns", name]
    reconcile(4)
    assert held_clusters(kube) == list(last)
    assert len([key for key in kube.objects if key[0] == "ConfigMap"]) == 1 + len(last)


def test_cluster_without_tls_cannot_be_combined_with_one_that_has_it(
    kube: FakeKube, reconcile: ReconcileRunner
) -> None:
    add_second_cluster(kube, "http://e.ns.svc:2379")
    kube.put("Secret", "e-client", secret({}))
    set_overrides(kube, "e")
    reconcile(5)
    assert (bound_reason(kube), arguments(kube)) == ("InvalidSpec", ["--v=2"])


def test_flag_that_the_status_would_truncate_is_refused(kube: FakeKube, reconcile: ReconcileRunner) -> None:
    add_second_cluster(kube, f"https://{'e' * 4096}:2379")
    set_overrides(kube, "e")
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


@pytest.mark.merge
@pytest.mark.parametrize("crash_at", [None, *range(6)])
def test_kubeadm_nodes_follow_an_override_and_its_removal(scenario: Scenario, crash_at: int | None) -> None:
    set_overrides(scenario.host, "e")
    for crash in (CrashPoint(at=crash_at, after=True), CrashPoint()):
        with suppress(Killed):
            scenario.run_operator(crash, lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    expected = {"name": "e", "servers": [EXTERNAL_URL], "clusterID": "e1"}
    assert status(scenario.host)["overrides"] == [expected]

    def is_removed(_: Scenario) -> bool:
        assert "overrides" in status(scenario.host) or not any(node_overrides(scenario))
        return has_overrides(scenario, None) and "overrides" not in status(scenario.host)

    set_overrides(scenario.host)
    for crash in (CrashPoint(at=crash_at, after=True), CrashPoint()):
        with suppress(Killed):
            scenario.run_operator(crash, is_removed)
    assert len([key for key in scenario.host.objects if key[0] == "ConfigMap"]) == 1


@pytest.mark.merge
def test_revert_removes_the_overrides_from_nodes_and_kubeadm_config(scenario: Scenario) -> None:
    set_overrides(scenario.host, "e")
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    delete_binding(scenario)
    scenario.run_operator(CrashPoint(), Scenario.is_reverted)
    assert not any(node_overrides(scenario))
    assert OVERRIDES_FLAG not in kubeadm_config(scenario)


def replace_binding(scenario: Scenario, *clusters: str) -> None:
    """Let the binding separate Events into `e`, delete it without a revert, and create one with these overrides."""
    add_third_cluster(scenario.host)
    set_overrides(scenario.host, "e")
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    del scenario.host.objects["ApiServerBinding", "ns", "b"]
    scenario.bind(deletionPolicy="Revert", overrides=overrides(*clusters))
    scenario.host.named("ApiServerBinding", "b")["metadata"]["uid"] = "second binding"


def revert(scenario: Scenario) -> None:
    delete_binding(scenario)
    host = scenario.host
    scenario.run_operator(CrashPoint(), lambda _: not host.named("ApiServerBinding", "b")["metadata"].get("finalizers"))


@pytest.mark.merge
@pytest.mark.parametrize(("clusters", "url"), [((), None), (("f",), THIRD_URL), (("e",), EXTERNAL_URL)])
def test_revert_does_not_return_nodes_to_a_released_events_cluster(
    scenario: Scenario, clusters: tuple[str, ...], url: str | None
) -> None:
    replace_binding(scenario, *clusters)
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, url and f"/events#{url}"))
    revert(scenario)
    is_kept = url == EXTERNAL_URL
    assert node_overrides(scenario) == [f"/events#{url}" if is_kept else None] * 3
    assert (OVERRIDES_FLAG in kubeadm_config(scenario)) == is_kept


@pytest.mark.merge
def test_revert_during_a_change_of_overrides_treats_all_nodes_alike(scenario: Scenario) -> None:
    replace_binding(scenario, "f")
    scenario.run_operator(CrashPoint(), lambda _: f"/events#{THIRD_URL}" in node_overrides(scenario))
    revert(scenario)
    assert not any(node_overrides(scenario))
    assert OVERRIDES_FLAG not in kubeadm_config(scenario)


@pytest.mark.merge
def test_kubeadm_nodes_change_to_another_cluster(scenario: Scenario) -> None:
    add_third_cluster(scenario.host)
    set_overrides(scenario.host, "e")
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    set_overrides(scenario.host, "f")
    scenario.run_operator(CrashPoint(), lambda _: "e" not in held_clusters(scenario.host))
    assert has_overrides(scenario, f"/events#{THIRD_URL}")


def run(scenario: Scenario, reconciles: int = 8) -> None:
    counter = itertools.count()
    scenario.run_operator(CrashPoint(), lambda _: next(counter) == reconciles)


@pytest.mark.parametrize("is_first_switch", [False, True])
def test_override_can_be_removed_while_an_agent_adds_it(monkeypatch: pytest.MonkeyPatch, is_first_switch: bool) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(scenario.host)
    scenario.bind()
    if not is_first_switch:
        scenario.run_operator(CrashPoint(), is_bound)
    set_overrides(scenario.host, "e")
    with pytest.MonkeyPatch.context() as stalled:
        stalled.setattr(scenario.tenant, "tick", lambda: None)
        scenario.run_operator(CrashPoint(), lambda _: bool(scenario.secrets()))
        for agent in scenario.tenant.agents().values():
            agent.setdefault("status", {"phase": "Running"})
        set_overrides(scenario.host)
        run(scenario)
    assert held_clusters(scenario.host) == ["e"]
    scenario.run_operator(CrashPoint(), lambda _: not held_clusters(scenario.host))
    assert has_overrides(scenario, None)


def test_first_kubeadm_switch_is_not_recorded_while_the_agent_can_refuse_it(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(scenario.host)
    scenario.bind(overrides=overrides("e"))
    scenario.run_operator(CrashPoint(), lambda _: bool(scenario.tenant.agents()))
    assert not [key for key in scenario.host.objects if key[0] == "ConfigMap"]
    assert "clusterID" not in json.dumps(status(scenario.host))
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, f"/events#{EXTERNAL_URL}"))
    assert status(scenario.host)["overrides"] == [{"name": "e", "servers": [EXTERNAL_URL], "clusterID": "e1"}]


# --- Other overrides are refused

FLAG = f"--{OVERRIDES_FLAG}"
PODS, EVENTS = "/pods#https://other:2379", "/events#https://other:2379"
SPELLINGS = {
    "plain": [f"{FLAG}={PODS}"],
    "mixed": [f"{FLAG}={EVENTS},{PODS}"],
    "repeated": [f"{FLAG}={PODS}", f"{FLAG}={EVENTS}", f"{FLAG}="],
    "separate": [FLAG, PODS],
    "underscores": [f"--etcd_servers_overrides={PODS}"],
    "variable": [f"{FLAG}=$(OVERRIDES)"],
    "variable address": [f"{FLAG}=/events#$(URL)"],
    "variable flag": ["$(FLAG)"],
    "shell": ["sh", "-c", f"kube-apiserver {FLAG}={PODS}"],
}
EXTRA_ARGS = {
    "config": [{"name": OVERRIDES_FLAG, "value": PODS}],
    "config repeated": [{"name": OVERRIDES_FLAG, "value": value} for value in (EVENTS, PODS, EVENTS)],
    "config underscores": [{"name": "etcd_servers_overrides", "value": PODS}],
    "config v1beta3": {OVERRIDES_FLAG: f"{EVENTS},{PODS}"},
}
with_and_without_events = pytest.mark.parametrize("clusters", [(), ("e",)], ids=["no spec", "spec"])


def add_to_container(pod: Manifest, spelling: str) -> None:
    (container,) = pod["spec"]["containers"]
    if spelling == "shell":
        container["command"] = SPELLINGS[spelling]
    else:
        container["args"] = [*container.get("args", ()), *SPELLINGS[spelling]]


def add_to_control_plane(tenant: Tenant, spelling: str) -> None:
    """Add the override to only the last node, or to only kubeadm-config."""
    if spelling in SPELLINGS:
        add_to_container(tenant.server(NODES[-1]), spelling)
        return
    data = tenant.named("ConfigMap", "kubeadm-config", KUBE_SYSTEM)["data"]
    config = yaml.safe_load(data["ClusterConfiguration"]) | {"apiServer": {"extraArgs": EXTRA_ARGS[spelling]}}
    data["ClusterConfiguration"] = yaml.safe_dump(config)


def assert_refused(kube: FakeKube, spelling: str) -> None:
    if spelling in ("variable flag", "shell"):
        assert bound_reason(kube) == "ArgumentsUnreadable"
    else:
        assert bound_reason(kube) == "OverridesSet"
        advice = "Write its value" if "variable" in spelling else "Removing an entry hides the objects in its etcd"
        assert advice in status(kube)["message"]


def workloads_and_secrets(kube: FakeKube) -> list[Manifest]:
    return deepcopy([raw for raw in kube.objects.values() if raw["kind"] in ("Deployment", "Secret")])


@pytest.mark.merge
@with_and_without_events
@pytest.mark.parametrize("was_bound", [False, True])
@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.parametrize("reconcile", [True], indirect=True)
def test_workload_is_unchanged_until_its_other_override_is_removed(
    kube: FakeKube, reconcile: ReconcileRunner, spelling: str, was_bound: bool, clusters: tuple[str, ...]
) -> None:
    add_second_cluster(kube)
    set_overrides(kube, *clusters)
    reconcile(8 if was_bound else 0)
    supported = deepcopy(kube.named("Deployment", "api"))
    add_to_container(kube.named("Deployment", "api")["spec"]["template"], spelling)
    before = workloads_and_secrets(kube)
    reconcile(5)
    assert workloads_and_secrets(kube) == before
    assert_refused(kube, spelling)
    kube.put("Deployment", "api", supported)
    reconcile(8)
    assert bound_reason(kube) == "Bound"


@pytest.mark.parametrize("policy", ["Retain", "Revert"])
def test_deletion_leaves_a_workload_with_another_override_alone(
    kube: FakeKube, reconcile: ReconcileRunner, policy: str
) -> None:
    kube.put("ApiServerBinding", "b", binding(deletionPolicy=policy))
    reconcile(8)
    arguments(kube).extend(SPELLINGS["mixed"])
    before = workloads_and_secrets(kube)
    kube.named("ApiServerBinding", "b")["metadata"]["deletionTimestamp"] = "2026-11-21T10:00:00Z"
    reconcile(2)
    assert workloads_and_secrets(kube) == before
    assert not kube.named("ApiServerBinding", "b")["metadata"].get("finalizers")
    assert kube.events[-1].startswith("RevertFailed") == (policy == "Revert")


@with_and_without_events
@pytest.mark.parametrize("spelling", [*SPELLINGS, *EXTRA_ARGS])
def test_control_plane_with_another_override_is_not_bound(
    monkeypatch: pytest.MonkeyPatch, spelling: str, clusters: tuple[str, ...]
) -> None:
    scenario = Scenario(monkeypatch=monkeypatch)
    add_second_cluster(scenario.host)
    add_to_control_plane(scenario.tenant, spelling)
    before = deepcopy(scenario.tenant.objects)
    scenario.bind(overrides=overrides(*clusters))
    run(scenario, 4)
    assert scenario.tenant.objects == before
    assert_refused(scenario.host, spelling)


@pytest.mark.merge
@with_and_without_events
@pytest.mark.parametrize("spelling", ["plain", "config"])
def test_bound_control_plane_is_unchanged_until_its_other_override_is_removed(
    scenario: Scenario, spelling: str, clusters: tuple[str, ...]
) -> None:
    supported = deepcopy(scenario.tenant.objects)
    add_to_control_plane(scenario.tenant, spelling)
    before = deepcopy(scenario.tenant.objects)
    set_overrides(scenario.host, *clusters)
    run(scenario)
    assert scenario.tenant.objects == before
    assert_refused(scenario.host, spelling)
    scenario.tenant.objects = supported
    if spelling != "config":  # The node may have written to the other etcd.
        scenario.run_operator(CrashPoint(), lambda _: bound_reason(scenario.host) == "StrayWrites")
        consent = {ACKNOWLEDGE_STRAY_WRITES: status(scenario.host)["strayWrites"]["id"]}
        scenario.host.named("ApiServerBinding", "b")["metadata"]["annotations"] = consent
    flag = f"/events#{EXTERNAL_URL}" if clusters else None
    scenario.run_operator(CrashPoint(), lambda _: has_overrides(scenario, flag))


@pytest.mark.parametrize("spelling", ["mixed", "shell", "config"])
def test_control_plane_with_another_override_is_not_reverted(scenario: Scenario, spelling: str) -> None:
    add_to_control_plane(scenario.tenant, spelling)
    before = deepcopy(scenario.tenant.objects)
    delete_binding(scenario)
    run(scenario)
    assert scenario.tenant.objects == before
    assert not scenario.host.named("ApiServerBinding", "b")["metadata"].get("finalizers")
    assert scenario.host.events[-1].startswith("RevertFailed")


@pytest.mark.parametrize("stage", [CHECK, STANDBY], ids=["Check", "Standby"])
@pytest.mark.parametrize("spelling", ["mixed", "config"])
def test_migration_waits_until_another_override_is_removed(
    monkeypatch: pytest.MonkeyPatch, spelling: str, stage: Manifest
) -> None:
    migration = Migration(monkeypatch)
    supported = deepcopy(migration.tenant.objects)
    add_to_control_plane(migration.tenant, spelling)
    before = deepcopy(migration.tenant.objects)
    migration.bind(migration=stage)
    assert (migration.verdict, migration.tenant.objects) == (("False", "OverridesSet"), before)
    assert_refused(migration.host, spelling)
    migration.tenant.objects = supported
    migration.run()
    assert migration.verdict == ("True", "WaitingForCutover")
