"""A binding reports that its API server ran on another etcd until the user acknowledges that incident."""

import copy
from datetime import timedelta

import pytest

from etcd_operator.core.kube.names import Manifest
from unit.controllers.binding import kubeadm_world as kubeadm
from unit.controllers.binding.changes import ACKNOWLEDGE, acknowledge, sync_git
from unit.controllers.binding.fakes import ACCESS, URL, secret
from unit.controllers.binding.hosted_world import OLD_ETCD, START, HostedWorld
from unit.controllers.binding.kubeadm_nodes import LOCAL, static_pod

BOUND = ("Bound", "Bound")
REPORTED = ("Degraded", "StrayWrites")


@pytest.fixture(params=["Deployment", "StatefulSet"])
def world(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> HostedWorld:
    created = HostedWorld(monkeypatch, request.param)
    created.bind()
    return created


def cause_incident(world: HostedWorld) -> None:
    sync_git(world)
    world.run()
    world.delete_pod("stray")
    world.run()


@pytest.mark.parametrize(
    ("args", "location"),
    [
        ([OLD_ETCD], "http://old:2379"),
        ([f"--etcd-servers={URL}", "--etcd-prefix=/old"], "/old"),
        ([f"--etcd-servers={URL}", OLD_ETCD], "http://old:2379"),
    ],
)
def test_ready_pod_on_another_etcd_is_reported_until_acknowledged(
    world: HostedWorld, args: list[str], location: str
) -> None:
    sync_git(world, *args)
    world.run()
    assert world.is_configured
    assert (world.state, world.condition("Bound")["status"]) == (REPORTED, "False")
    world.delete_pod("stray")
    world.run()
    world.restart_operator()
    world.kube.writes.clear()
    world.run(seconds=3600)
    assert (world.state, world.kube.writes) == (REPORTED, [])
    assert location in world.status["message"]
    assert f"{ACKNOWLEDGE}={world.status['strayWrites']['id']}" in world.status["message"]
    assert sum(event.startswith("StrayWrites") for event in world.kube.events) == 1
    acknowledge(world)
    world.run()
    assert world.state == BOUND
    world.apply_binding(uid="again")
    world.run()
    assert world.state == BOUND


def test_pod_that_never_became_ready_is_no_incident(world: HostedWorld) -> None:
    sync_git(world, ready=False)
    world.run()
    world.delete_pod("stray")
    world.run()
    assert (world.state, world.is_configured) == (BOUND, True)


def test_other_name_of_the_same_etcd_is_no_incident(world: HostedWorld) -> None:
    sync_git(world, "--etcd-servers=https://a:2379")
    world.run()
    world.delete_pod("stray")
    world.run()
    assert world.state == BOUND


def test_binding_is_not_ready_while_a_pod_on_another_etcd_terminates(world: HostedWorld) -> None:
    pod = sync_git(world, ready=False)
    world.run()
    pod["metadata"]["deletionTimestamp"] = START.isoformat()
    world.run()
    assert world.state == ("Updating", "Updating")
    world.delete_pod("stray")
    world.run()
    assert world.state == BOUND


def test_terminating_pod_that_was_ready_is_reported(world: HostedWorld) -> None:
    pod = sync_git(world, ready=False)
    world.run()
    later = (START + timedelta(seconds=world.seconds)).isoformat()
    pod["metadata"]["deletionTimestamp"] = later
    pod["status"]["conditions"][0]["lastTransitionTime"] = later
    world.run()
    assert world.state == REPORTED


@pytest.mark.parametrize("mutation", [{"args": [OLD_ETCD]}, {"command": ["/entrypoint.sh"]}])
def test_pod_that_differs_from_the_template_is_reported(world: HostedWorld, mutation: Manifest) -> None:
    world.start_pod("stray", uses_cluster=False)["spec"]["containers"][0].update(mutation)
    world.run()
    assert world.state == REPORTED


def test_pod_that_ignored_its_arguments_is_reported_after_it_is_gone(world: HostedWorld) -> None:
    world.start_pod("stray", uses_cluster=False)
    world.run(seconds=30)
    world.delete_pod("stray")
    world.run()
    assert world.state == REPORTED


@pytest.mark.parametrize("is_operator_down", [False, True])
def test_rollout_that_was_undone_before_the_operator_looked_is_reported(
    world: HostedWorld, is_operator_down: bool
) -> None:
    configured = world.container["args"]
    sync_git(world)
    world.delete_pod("stray")
    world.container["args"] = configured
    if is_operator_down:
        world.restart_operator()
    world.run()
    assert world.state == REPORTED
    acknowledge(world)
    world.run()
    world.restart_operator()
    world.run()
    assert world.state == BOUND


def test_pod_that_the_operator_could_not_watch_to_its_end_is_reported(world: HostedWorld) -> None:
    sync_git(world, ready=False)
    world.run(1)
    world.restart_operator()
    world.delete_pod("stray")
    world.run()
    assert world.state == REPORTED


@pytest.mark.parametrize("allows_different_data", [False, True])
def test_switching_back_after_an_operator_outage_needs_consent(world: HostedWorld, allows_different_data: bool) -> None:
    world.kube.named("ApiServerBinding", "b")["spec"]["allowDifferentData"] = allows_different_data
    world.workload["metadata"]["annotations"] = {}  # As after `kubectl rollout undo`.
    del world.workload["spec"]["template"]["spec"]["volumes"]
    sync_git(world)
    world.delete_pod("first")
    world.restart_operator()
    world.run()
    assert (world.state, world.is_configured) == (REPORTED, False)
    assert world.status["arguments"]
    acknowledge(world)
    world.run()
    assert world.is_configured
    world.delete_pod("stray")
    world.start_pod("second")
    world.run()
    assert world.state == BOUND


def test_consent_expires_if_the_switch_cannot_run(world: HostedWorld) -> None:
    sync_git(world)
    world.restart_operator()
    world.run()
    world.etcd.is_down = True
    acknowledge(world)
    world.run()
    world.etcd.is_down = False
    world.run()
    assert (world.state, world.is_configured) == (REPORTED, False)


@pytest.mark.parametrize("is_acknowledged_first", [False, True])
def test_acknowledgement_does_not_cover_a_later_incident(world: HostedWorld, is_acknowledged_first: bool) -> None:
    cause_incident(world)
    first = world.status["strayWrites"]["id"]
    if is_acknowledged_first:
        acknowledge(world)
        world.run()
    cause_incident(world)
    acknowledge(world, first)
    world.run()
    assert world.state == REPORTED


def test_report_survives_a_recreated_binding(world: HostedWorld) -> None:
    cause_incident(world)
    incident = world.status["strayWrites"]
    world.apply_binding(uid="again")
    world.run()
    assert (world.state, world.status["strayWrites"]) == (REPORTED, incident)


def test_report_survives_a_deleted_or_unreadable_record(world: HostedWorld) -> None:
    cause_incident(world)
    (key,) = (key for key in world.kube.objects if key[0] == "ConfigMap")
    del world.kube.objects[key]
    world.run()
    assert world.state == REPORTED
    record = world.kube.objects[key]
    world.kube.put("ConfigMap", key[2], {**record, "data": {**record["data"], "strayWrites": "{"}})
    world.apply_binding(uid="again")
    world.run()
    assert world.state == REPORTED


def test_binding_that_is_recreated_during_the_incident_does_not_hide_it(world: HostedWorld) -> None:
    sync_git(world)
    world.apply_binding(uid="again", allowDifferentData=True)
    world.run()
    assert (world.state, world.is_configured) == (REPORTED, False)


def test_report_does_not_block_a_ca_rotation(world: HostedWorld) -> None:
    cause_incident(world)
    before = world.status["internal"]["caBundleDigest"]
    world.kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    world.run()
    world.start_pod("first")
    world.run()
    assert world.status["internal"]["caBundleDigest"] != before
    assert world.state == REPORTED


def test_pods_from_before_an_accepted_switch_are_no_incident(monkeypatch: pytest.MonkeyPatch) -> None:
    world = HostedWorld(monkeypatch)
    world.apply_binding(allowDifferentData=True)
    old = sync_git(world, pod="old")
    world.run()
    world.start_pod("first")
    old["metadata"]["deletionTimestamp"] = START.isoformat()
    world.run()
    world.delete_pod("old")
    world.run()
    assert world.state == BOUND


def test_manifest_that_kubeadm_rewrote_for_another_etcd_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = kubeadm.Scenario(monkeypatch=monkeypatch)

    def status() -> Manifest:
        return dict(scenario.host.named("ApiServerBinding", "b")["status"])

    def run_until_message_has(text: str) -> None:
        scenario.run_operator(kubeadm.CrashPoint(), lambda _: text in status()["message"])

    scenario.bind()
    scenario.run_operator(kubeadm.CrashPoint(), kubeadm.is_bound)
    bound_manifest = copy.deepcopy(scenario.tenant.server("n2"))
    scenario.tenant.serve("n2", static_pod(*LOCAL).raw, ready=True)
    run_until_message_has("manifest on node n2")
    assert scenario.servers()[1] == "https://127.0.0.1:2379"

    scenario.tenant.serve("n2", bound_manifest, ready=True)
    scenario.host.put(
        "ApiServerBinding", "b", {**scenario.host.named("ApiServerBinding", "b"), "status": {"message": ""}}
    )
    run_until_message_has("3 of 3 instances")
    assert (status()["phase"], status()["strayWrites"]["source"]) == ("Degraded", "pod kube-apiserver-n2")
