"""A binding refuses a workload whose etcd it cannot determine, and is Bound only after etcd has confirmed each pod."""

from typing import Any

import pytest

from etcd_operator.core.apiserver.leases import endpoint_lease_key, identity_lease_key
from etcd_operator.core.kube.names import Manifest
from unit.controllers.binding.fakes import ACCESS, URL, secret
from unit.controllers.binding.hosted_world import OLD_ETCD, HostedWorld

BOUND = ("Bound", "Bound")
WAITING = ("Updating", "Updating")


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> HostedWorld:
    return HostedWorld(monkeypatch)


def assert_refused(world: HostedWorld, reason: str) -> None:
    world.run()
    assert world.state[1] == reason
    assert "patch Deployment api" not in world.kube.writes


def set_container_state(pod: Manifest, **states: Manifest) -> None:
    pod["status"]["containerStatuses"] = [{"name": "kube-apiserver", **states}]


def exited_after(seconds: int) -> Manifest:
    times = {"startedAt": "2026-11-30T00:00:00Z", "finishedAt": f"2026-11-30T00:00:{seconds:02}Z"}
    return {"terminated": {"exitCode": 1, **times}}


@pytest.mark.parametrize("replicas", [0, 1])
@pytest.mark.parametrize(
    ("command", "args"),
    [
        (["/entrypoint.sh"], []),
        (["/entrypoint.sh"], [f"--etcd-servers={URL}"]),
        (["/entrypoint.sh", "kube-apiserver"], ["--v=2"]),
        (["sh", "/scripts/start.sh"], []),
        (["sh", "/scripts/kube-apiserver"], []),
        (["k3s", "server"], ["--config=/etc/config.yaml"]),
        (["tini", "--", "/entrypoint.sh"], []),
        (["konnectivity-server"], ["--v=2"]),
        (["$(PROGRAM)"], []),
        ([], []),
        ([], ["--v=2"]),
        ([], ["kube-apiserver", "--v=2"]),
        (["kube-apiserver"], ["--profiling", "$(ETCD_FLAG)"]),
    ],
    ids=str,
)
def test_command_that_can_hide_flags_is_refused(
    world: HostedWorld, command: list[str], args: list[str], replicas: int
) -> None:
    world.apply_binding(allowDifferentData=True)
    world.container.update(command=command, args=args)
    world.workload["spec"]["replicas"] = replicas
    assert_refused(world, "ArgumentsUnreadable")


@pytest.mark.parametrize(
    "command", [["/usr/local/bin/kube-apiserver"], ["/go-runner", "kube-apiserver"], ["tini", "--", "kube-apiserver"]]
)
def test_direct_start_is_bound(world: HostedWorld, command: list[str]) -> None:
    world.container["command"] = command
    world.bind()


def test_mounted_script_named_like_the_program_is_refused(world: HostedWorld) -> None:
    world.container.update(command=["/scripts/kube-apiserver"], volumeMounts=[{"name": "s", "mountPath": "/scripts"}])
    world.workload["spec"]["template"]["spec"]["volumes"] = [{"name": "s", "configMap": {"name": "scripts"}}]
    assert_refused(world, "ArgumentsUnreadable")


def test_second_api_server_in_the_pod_is_refused(world: HostedWorld) -> None:
    second = {"name": "second", "command": ["kube-apiserver", OLD_ETCD]}
    world.workload["spec"]["template"]["spec"]["containers"].append(second)
    assert_refused(world, "ArgumentsUnreadable")


@pytest.mark.parametrize("args", [["--etcd-servers=$(ETCD)"], [f"--etcd-servers={URL}", "--etcd-prefix=/$(TENANT)"]])
def test_location_from_the_environment_is_not_compared(world: HostedWorld, args: list[str]) -> None:
    world.container["args"] = args
    assert_refused(world, "ComparisonFailed")
    assert "refers to a variable" in world.status["message"]


@pytest.mark.parametrize("earlier", [{"args": [OLD_ETCD]}, {"command": ["/entrypoint.sh"]}])
def test_stopped_workload_whose_earlier_revision_had_an_etcd_is_not_new(world: HostedWorld, earlier: Manifest) -> None:
    world.container.update(earlier)
    world.record_revision()
    world.container.update(command=["kube-apiserver"], args=[])
    assert_refused(world, "CurrentEtcdUnknown")


def test_api_server_that_serves_without_etcd_flags_is_not_new_even_after_it_stops(world: HostedWorld) -> None:
    world.container["readinessProbe"] = {"tcpSocket": {"port": 6443}}
    world.start_pod("old", uses_cluster=False)
    assert_refused(world, "CurrentEtcdUnknown")
    world.delete_pod("old")
    assert_refused(world, "CurrentEtcdUnknown")


def test_another_problem_does_not_erase_that_the_api_server_had_an_etcd(world: HostedWorld) -> None:
    world.container["readinessProbe"] = {"tcpSocket": {"port": 6443}}
    world.start_pod("old", uses_cluster=False)
    assert_refused(world, "CurrentEtcdUnknown")
    world.delete_pod("old")
    world.container["command"] = ["/entrypoint.sh"]
    assert_refused(world, "ArgumentsUnreadable")
    world.container["command"] = ["kube-apiserver"]
    assert_refused(world, "CurrentEtcdUnknown")


def test_api_server_that_waited_for_an_etcd_before_it_exited_is_not_new(world: HostedWorld) -> None:
    pod = world.start_pod("old", ready=False, uses_cluster=False)
    set_container_state(pod, state={"waiting": {"reason": "CrashLoopBackOff"}}, lastState=exited_after(21))
    assert_refused(world, "ArgumentsUnreadable")


def test_new_api_server_is_configured_once_it_has_exited(world: HostedWorld) -> None:
    pod = world.start_pod("new", uses_cluster=False)  # Without a probe, a running container is ready.
    assert_refused(world, "ArgumentsUnreadable")
    set_container_state(pod, state=exited_after(1))
    world.run()
    assert world.is_configured


@pytest.mark.parametrize("mutation", [{"args": [OLD_ETCD]}, {"command": ["/vault/vault-env", "kube-apiserver"]}])
def test_pod_that_a_webhook_changed_is_refused(world: HostedWorld, mutation: dict[str, Any]) -> None:
    world.container["args"] = [f"--etcd-servers={URL}"]
    world.start_pod("old", uses_cluster=False)["spec"]["containers"][0].update(mutation)
    assert_refused(world, "CurrentEtcdUnknown")


def test_ready_pod_that_ignores_its_arguments_is_never_bound(world: HostedWorld) -> None:
    world.run()
    world.start_pod("first", uses_cluster=False)
    world.run()
    assert world.state == WAITING
    world.run(seconds=20)
    assert (world.state, world.condition("Bound")["status"]) == (("Degraded", "LeaseNotRenewed"), "False")
    assert world.status["readyInstances"] == "0/1"


def test_lease_from_a_copy_of_the_data_is_no_evidence(world: HostedWorld) -> None:
    world.run()
    world.etcd.write(identity_lease_key("/registry", "first"))
    world.start_pod("first", uses_cluster=False)
    world.run()
    assert world.state == WAITING


@pytest.mark.parametrize("key", [identity_lease_key("/other", "first"), identity_lease_key("/registry", "second")])
def test_lease_of_another_prefix_or_pod_is_no_evidence(world: HostedWorld, key: bytes) -> None:
    world.run()
    world.start_pod("first")
    world.leases["first"] = key
    world.run()
    assert world.state == WAITING


@pytest.mark.parametrize(
    ("spec", "key"),
    [
        ({}, endpoint_lease_key("/registry", "192.0.2.1")),
        ({"hostname": "api"}, identity_lease_key("/registry", "api")),
        ({"hostNetwork": True, "nodeName": "n1.example"}, identity_lease_key("/registry", "n1")),
        (
            {"subdomain": "api", "setHostnameAsFQDN": True},
            identity_lease_key("/registry", "first.api.ns.svc.cluster.local"),
        ),
    ],
)
def test_any_lease_of_the_pod_is_evidence(world: HostedWorld, spec: Manifest, key: bytes) -> None:
    world.run()
    world.start_pod("first")["spec"].update(spec)
    world.leases["first"] = key
    world.run()
    assert world.state == BOUND


def test_replacement_with_the_same_name_needs_its_own_evidence(world: HostedWorld) -> None:
    world.bind()
    world.start_pod("first", uses_cluster=False)
    world.run()
    assert world.state == WAITING


def test_unreadable_etcd_is_reported_as_such(world: HostedWorld) -> None:
    world.run()
    world.etcd.is_down = True
    world.start_pod("first")
    world.run(seconds=30)
    assert world.state == WAITING
    assert "connection refused" in world.status["message"]
    world.etcd.is_down = False
    world.run()
    assert world.state == BOUND


def test_missing_evidence_does_not_delay_a_ca_rotation(world: HostedWorld) -> None:
    world.bind()
    before = world.status["internal"]["caBundleDigest"]
    world.kube.put("Secret", "a-client", secret({**ACCESS, "ca.crt": b"a rotated CA"}))
    world.run()
    world.start_pod("first", uses_cluster=False)
    world.run()
    assert world.status["internal"]["caBundleDigest"] != before


def test_steady_state_has_no_writes_and_no_etcd_requests_after_an_operator_restart(world: HostedWorld) -> None:
    world.bind()
    world.restart_operator()
    world.kube.writes.clear()
    world.etcd.requests = 0
    world.run(seconds=60)
    assert (world.state, world.kube.writes, world.etcd.requests) == (BOUND, [], 0)
