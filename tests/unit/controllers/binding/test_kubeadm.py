"""Tests for planning the node-by-node rollout of a binding to a kubeadm control plane."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import yaml

from etcd_operator.api.pods import HelperSpec
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch, kubeadm_revert_patch
from etcd_operator.controllers.binding.plan.steps import BindingPlan, DeleteAgent, DeleteAgentSecret, StartAgent
from etcd_operator.controllers.binding.resources import agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import BindingSummary, ControlPlaneNode, Observation
from etcd_operator.controllers.binding.status import build_status
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, PKI_FOLDER, Result
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem
from support.helpers import agent_result, status_with_sidecar
from support.merge_patch import merged
from unit.controllers.binding.builders import AT, binding
from unit.controllers.binding.kubeadm_nodes import (
    LOCAL,
    TARGET,
    URLS,
    V1BETA3,
    V1BETA4,
    agent,
    config_map,
    configured_node,
    configured_pod,
    desired_config,
    expect_start_agent,
    exposed_cluster,
    next_step,
    node,
    observe_nodes,
    static_pod,
    with_status,
    without_annotations,
)


def test_certificate_is_placed_in_kubeadm_pki_directory() -> None:
    step = expect_start_agent(observe_nodes(node("n1"), node("n2")))
    assert step.node == "n1"
    assert step.task.flags["etcd-servers"] == ",".join(URLS)
    assert step.task.flags["etcd-cafile"] == f"{PKI_FOLDER}/ca.crt"
    assert sorted(step.files) == ["ca.crt", "tls.crt", "tls.key"]
    assert step.task.observed_flags["etcd-servers"] == "https://127.0.0.1:2379"
    assert set(step.task.known_endpoints) == set(URLS)


def test_nodes_are_configured_one_at_a_time() -> None:
    observed = observe_nodes(node("n1"), node("n2"), node("n3"))
    step = expect_start_agent(observed)
    running = node("n1", agent=agent(step, observed))
    assert isinstance(
        next_step(observe_nodes(running, node("n2"), node("n3"), secrets=(agent_name("n1"),))), BindingPlan
    )
    first = configured_node("n1")
    assert next_step(observe_nodes(first, node("n2"), secrets=(agent_name("n1"),))) == DeleteAgentSecret(
        name=agent_name("n1")
    )
    assert expect_start_agent(observe_nodes(first, node("n2"), node("n3"))).node == "n2"
    assert next_step(observe_nodes(configured_node("n1"), configured_node("n2"), configured_node("n3"))) is None


def test_unhealthy_api_server_goes_first_and_blocks_others() -> None:
    unhealthy = static_pod(*LOCAL, ready=False)
    assert expect_start_agent(observe_nodes(node("n1"), node("n2", unhealthy))).node == "n2"
    assert isinstance(next_step(observe_nodes(configured_node("n1", ready=False), node("n2"))), BindingPlan)


def test_rollout_waits_for_unready_node() -> None:
    down = node("n1", static_pod(*LOCAL, ready=False), ready=False)
    for others in ((node("n2"),), (configured_node("n2"),)):
        step = next_step(observe_nodes(down, *others))
        assert isinstance(step, BindingPlan)
        assert step.waiting.startswith("Waiting for node n1 to become ready.")


def test_unready_node_does_not_block_certificate_renewal() -> None:
    renewed = {"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}
    down = replace(configured_node("n1", ready=False), ready=False)
    step = next_step(observe_nodes(down, configured_node("n2"), configured_node("n3"), client_secret_data=renewed))
    assert isinstance(step, DeleteAgent)
    assert step.node == "n2"
    assert (
        expect_start_agent(
            observe_nodes(
                down, replace(configured_node("n2"), agent=None), configured_node("n3"), client_secret_data=renewed
            )
        ).node
        == "n2"
    )
    another = {**renewed, "ca.crt": b"another"}
    assert isinstance(
        next_step(observe_nodes(down, configured_node("n2"), configured_node("n3"), client_secret_data=another)),
        BindingPlan,
    )


def test_node_lost_during_agent_run_blocks_rollout() -> None:
    observed = observe_nodes(node("n1"), node("n2"))
    lost = replace(
        node("n1", static_pod(*LOCAL, ready=False), agent(expect_start_agent(observed), observed)), ready=False
    )
    step = next_step(observe_nodes(lost, node("n2")))
    assert isinstance(step, BindingPlan)
    assert "is running on node n1" in step.waiting
    result = Result(result="RolledBack", reason=Reason.REVERT_FAILED, message="m")
    assert isinstance(
        next_step(
            observe_nodes(replace(lost, agent=agent(expect_start_agent(observed), observed, result, ago=1)), node("n2"))
        ),
        Problem,
    )


def test_stale_mirror_pod_counts_as_drift_after_grace_period() -> None:
    observed = observe_nodes(node("n1"))
    fresh = agent(expect_start_agent(observed), observed, Result(result="Applied"), ago=5)
    assert isinstance(next_step(observe_nodes(node("n1", agent=fresh))), BindingPlan)
    long_ago = agent(expect_start_agent(observed), observed, Result(result="Applied"), ago=600)
    step = next_step(observe_nodes(node("n1", agent=long_ago)))
    assert isinstance(step, DeleteAgent)
    assert step.drifted


@pytest.mark.parametrize(
    ("access", "endpoints"), [({"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}, "Proxy"), (None, "Members")]
)
def test_changed_certificate_or_endpoints_rerun_agent(access: Any, endpoints: str) -> None:
    changed = observe_nodes(
        configured_node("n1"),
        binding=binding(target=TARGET, endpoints=endpoints),
        cluster=exposed_cluster(exposure="NodePort"),
    )
    changed = replace(changed, client_secret_data=access or changed.client_secret_data)
    step = next_step(changed)
    assert isinstance(step, DeleteAgent)
    assert not step.drifted
    assert changed.control_plane
    without = replace(changed.control_plane, nodes=(node("n1", configured_node("n1").api_server),))
    again = expect_start_agent(replace(changed, control_plane=without))
    assert json.loads(again.task.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_voters_are_listed_by_node_port() -> None:
    observed = observe_nodes(
        node("n1"),
        binding=binding(target=TARGET, endpoints="Members"),
        cluster=exposed_cluster(exposure="NodePort"),
    )
    assert desired_config(observed).servers == tuple(f"https://192.0.2.{index + 1}:3000{index}" for index in range(3))


@pytest.mark.parametrize(
    ("result", "ago", "is_retried"),
    [
        (Result(result="RolledBack", reason=Reason.API_SERVER_NOT_READY, message="readyz says 500"), 300, False),
        (Result(result="RolledBack", reason=Reason.API_SERVER_NOT_READY, message="readyz says 500"), 700, True),
        (Result(result="Refused", reason=Reason.ENDPOINT_UNREACHABLE, message="no route"), 10, False),
        (Result(result="Refused", reason=Reason.ENDPOINT_UNREACHABLE, message="no route"), 31, True),
        (Result(result="Refused", reason=Reason.MANIFEST_CHANGED, message="others"), 61, True),
    ],
)
def test_failed_node_is_reported_and_retried_later(result: Result, ago: float, is_retried: bool) -> None:
    observed = observe_nodes(node("n1"))
    failed = node("n1", agent=agent(expect_start_agent(observed), observed, result, ago=ago))
    step = next_step(observe_nodes(failed, node("n2")))
    if is_retried:
        assert isinstance(step, DeleteAgent)
    else:
        assert isinstance(step, Problem)
        assert (step.reason, step.message) == (result.reason, f"Cannot update node n1. {result.message}")


@pytest.mark.parametrize("offset", [timedelta(days=3), timedelta(days=-3)], ids=str)
@pytest.mark.parametrize(("ago", "is_retried"), [(300, False), (700, True)])
def test_retry_uses_the_clock_of_the_kubeadm_cluster(offset: timedelta, ago: float, is_retried: bool) -> None:
    result = Result(result="RolledBack", reason=Reason.API_SERVER_NOT_READY, message="readyz says 500")
    observed = observe_nodes(node("n1"))
    observed = observe_nodes(node("n1", agent=agent(expect_start_agent(observed), observed, result, ago=ago)))
    assert observed.control_plane is not None
    observed = replace(observed, at=AT + offset, control_plane=replace(observed.control_plane, server_time=AT))
    assert isinstance(next_step(observed), DeleteAgent) == is_retried


def test_allowing_different_data_retries_immediately() -> None:
    observed = observe_nodes(node("n1"))
    refused = node(
        "n1",
        agent=agent(
            expect_start_agent(observed), observed, Result(result="Refused", reason=Reason.DIFFERENT_DATA), ago=1
        ),
    )
    assert isinstance(next_step(observe_nodes(refused)), Problem)
    accepted = observe_nodes(refused, binding=binding(target=TARGET, allowDifferentData=True))
    assert isinstance(next_step(accepted), DeleteAgent)


def test_pending_agent_is_reported_and_replaced_on_plan_change() -> None:
    observed = observe_nodes(node("n1"))
    pod = agent(expect_start_agent(observed), observed, phase="Pending")
    waiting = {"reason": "ErrImageNeverPull", "message": "no such image"}
    pod.raw["status"]["containerStatuses"] = [{"name": "agent", "state": {"waiting": waiting}}]
    step = next_step(observe_nodes(node("n1", agent=pod)))
    assert isinstance(step, BindingPlan)
    assert "ErrImageNeverPull: no such image" in step.waiting
    assert isinstance(
        next_step(
            replace(
                observe_nodes(node("n1", agent=pod)),
                client_secret_data={**observed.client_secret_data, "tls.crt": b"x"},
            )
        ),
        DeleteAgent,
    )
    assert isinstance(next_step(observe_nodes(node("n1", agent=pod), agent_image="operator:2")), DeleteAgent)
    assert isinstance(
        next_step(
            observe_nodes(node("n1", agent=agent(expect_start_agent(observed), observed)), agent_image="operator:2")
        ),
        BindingPlan,
    )


@pytest.mark.parametrize("state", [{"waiting": {"reason": "CrashLoopBackOff"}}, {"running": {}}])
def test_error_of_a_restarting_agent_is_reported(state: dict[str, object]) -> None:
    observed = observe_nodes(node("n1"))
    pod = agent(expect_start_agent(observed), observed)
    error = {"exitCode": 1, "message": Failed(ErrorCode.INTERRUPTED, "No space left on device.").to_json()}
    pod.raw["status"]["containerStatuses"] = [{"name": "agent", "state": state, "lastState": {"terminated": error}}]
    step = next_step(observe_nodes(node("n1", agent=pod)))
    assert isinstance(step, BindingPlan)
    assert "No space left on device" in step.waiting


def test_pending_agent_is_deleted_if_another_api_server_is_unhealthy() -> None:
    observed = observe_nodes(node("n1"), node("n2"))
    pending_node = node("n1", agent=agent(expect_start_agent(observed), observed, phase="Pending"))
    assert isinstance(next_step(observe_nodes(pending_node, node("n2"))), BindingPlan)
    unhealthy = node("n2", static_pod(*LOCAL, ready=False))
    assert isinstance(next_step(observe_nodes(pending_node, unhealthy)), DeleteAgent)
    assert expect_start_agent(observe_nodes(node("n1"), unhealthy)).node == "n2"


def test_stuck_renewal_is_reported_and_does_not_block_other_nodes() -> None:
    renewed = {"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}
    observed = observe_nodes(
        replace(configured_node("n1"), agent=None), configured_node("n2"), client_secret_data=renewed
    )
    stuck_agent = agent(expect_start_agent(observed), observed, phase="Pending")
    waiting = {"reason": "ImagePullBackOff", "message": "no such image"}
    stuck_agent.raw["status"]["containerStatuses"] = [{"name": "agent", "state": {"waiting": waiting}}]
    stuck = replace(configured_node("n1"), agent=stuck_agent)
    assert isinstance(next_step(observe_nodes(stuck, configured_node("n2"), client_secret_data=renewed)), BindingPlan)
    later = AT + timedelta(hours=1)
    step = next_step(replace(observe_nodes(stuck, configured_node("n2"), client_secret_data=renewed), at=later))
    assert isinstance(step, DeleteAgent)
    assert step.node == "n2"
    last = observe_nodes(replace(configured_node("n2"), agent=None), client_secret_data=renewed)
    renewed_node = replace(
        configured_node("n2"), agent=agent(expect_start_agent(last), last, Result(result="Unchanged"))
    )
    problem = next_step(replace(observe_nodes(stuck, renewed_node, client_secret_data=renewed), at=later))
    assert isinstance(problem, Problem)
    assert (problem.reason, problem.transient) == ("AgentStuck", False)
    assert "ImagePullBackOff: no such image" in problem.message
    corrected = replace(
        observe_nodes(stuck, renewed_node, client_secret_data=renewed), at=later, agent_image="operator:2"
    )
    assert isinstance(next_step(corrected), DeleteAgent)


def test_evicted_agent_is_reported() -> None:
    observed = observe_nodes(node("n1"))
    pod = agent(expect_start_agent(observed), observed)
    pod.raw["status"] = {"phase": "Failed", "reason": "Evicted", "startTime": AT.isoformat()}
    step = next_step(observe_nodes(node("n1", agent=pod)))
    assert isinstance(step, Problem)
    assert step.message.endswith("failed: Evicted.")


def test_revert_restores_arguments_node_by_node() -> None:
    observed = observe_nodes(configured_node("n1"), node("n2"))
    step = kubeadm.plan_revert_step(observed)
    assert isinstance(step, DeleteAgent)
    bare = observe_nodes(node("n1", configured_node("n1").api_server), node("n2"))
    again = kubeadm.plan_revert_step(bare)
    assert isinstance(again, StartAgent)
    assert again.task.flags["etcd-servers"] == "https://127.0.0.1:2379"
    assert again.task.flags["etcd-keyfile"] is None
    assert set(again.task.annotations.values()) == {None}
    assert not again.task.verify_target
    left = agent(again, bare, Result(result="Applied"))
    assert isinstance(kubeadm.plan_revert_step(observe_nodes(node("n1", agent=left), node("n2"))), DeleteAgent)
    assert kubeadm.plan_revert_step(observe_nodes(node("n1"), node("n2"))) is None


def test_revert_waits_for_stale_mirror_pod() -> None:
    observed = observe_nodes(node("n1"))
    first_step = expect_start_agent(observed)
    step = kubeadm.plan_revert_step(
        observe_nodes(node("n1", agent=agent(first_step, observed, Result(result="Applied"), ago=5)))
    )
    assert isinstance(step, BindingPlan)
    again = kubeadm.plan_revert_step(observe_nodes(node("n1", configured_pod(first_step))))
    assert isinstance(again, StartAgent)
    reverted = agent(again, observed, Result(result="Applied"), ago=5)
    assert isinstance(kubeadm.plan_revert_step(observe_nodes(node("n1", agent=reverted))), DeleteAgent)


def test_private_key_appears_only_in_secret() -> None:
    step = expect_start_agent(observe_nodes(node("n1")))
    assert "key" not in json.dumps(
        agent_pod("n1", step.task, step.files, binding="ns/b", image="i", settings=HelperSpec())["metadata"]
    )
    assert set(agent_secret("n1", step.task, step.files)["data"]) == {"task.json", "ca.crt", "tls.crt", "tls.key"}
    assert "tls.key" not in repr(step).replace(f"{PKI_FOLDER}/tls.key", "")


def test_agent_restarts_on_failure_and_pins_plan_digest() -> None:
    step = expect_start_agent(observe_nodes(node("n1")))
    spec = agent_pod("n1", step.task, step.files, binding="ns/b", image="i", settings=HelperSpec())["spec"]
    assert spec["restartPolicy"] == "OnFailure"
    assert "activeDeadlineSeconds" not in spec
    assert spec["containers"][0].keys() >= {"livenessProbe", "readinessProbe"}
    assert spec["containers"][0]["command"][-1] == f"--digest={step.task.digest(step.files)}"


def competing_binding(name: str) -> BindingSummary:
    return BindingSummary.from_manifest(
        {"metadata": {"name": name, "namespace": "ns"}, "spec": {"clusterRef": {"name": "x"}, "target": TARGET}}
    )


FOREIGN = static_pod(*LOCAL, annotations={client_config.BOUND_BY: "ns/other"})


@pytest.mark.parametrize(
    ("at", "expected"),
    [
        (observe_nodes(cluster=exposed_cluster(service="ClusterIP")), "ClusterNotExposed"),
        (observe_nodes(binding=binding(target=TARGET, endpoints="Members")), "ClusterNotExposed"),
        (observe_nodes(), "TargetNotFound"),
        (observe_nodes(ControlPlaneNode(name="n1", ready=True, api_server=None, agent=None)), "TargetNotFound"),
        (observe_nodes(node("n1"), agent_image=""), "ImageUnknown"),
        (observe_nodes(node("n1", static_pod("--etcd-servers-overrides=/events#https://x:2379"))), "OverridesSet"),
        (observe_nodes(node("n1", static_pod("--etcd-servers"))), "ArgumentsUnreadable"),
        (observe_nodes(node("n1", FOREIGN), other_bindings=(competing_binding("other"),)), "TargetConflict"),
        (observe_nodes(node("n1", FOREIGN)), ""),
        (
            observe_nodes(
                node("n1", agent=Pod({"metadata": {"annotations": {AGENT_BINDING_ANNOTATION: "ns/o"}}})),
                other_bindings=(competing_binding("o"),),
            ),
            "TargetConflict",
        ),
        (
            observe_nodes(control_plane=None, unreachable=Problem(reason=Reason.KUBECONFIG_INVALID, message="m")),
            "KubeconfigInvalid",
        ),
    ],
)
def test_each_problem_has_expected_reason(at: Observation, expected: str) -> None:
    problem = rules.find_problem(at, client_config.desired_client_config(at))
    assert (problem.reason if problem else "") == expected


def test_host_cluster_is_identified_by_uid() -> None:
    own = observe_nodes(node("n1"))
    assert own.control_plane
    own = replace(own, control_plane=replace(own.control_plane, is_host=True))
    problem = rules.find_problem(own, desired_config(own))
    assert problem
    assert problem.reason == "HostCluster"
    assert (
        rules.find_problem(observe_nodes(node("n1"), host_addresses=frozenset({"192.0.2.1"})), desired_config(own))
        is None
    )


def test_status_reports_rollout_progress_and_wait_reason() -> None:
    observed = observe_nodes(configured_node("n1"), node("n2"), node("n3"))
    result = build_status(observed, desired_config(observed), None, note="Waiting for node n2.")
    assert (result.phase, result.message) == (
        "Updating",
        "1 of 3 instances is ready and uses EtcdCluster a. Waiting for node n2.",
    )
    assert result.ready_instances == "1/3"


def test_unreachable_control_plane_gives_unknown_status() -> None:
    observed = observe_nodes(
        control_plane=None, unreachable=Problem(reason=Reason.API_SERVER_UNREACHABLE, message="m", transient=True)
    )
    result = build_status(observed, desired_config(observed), rules.find_problem(observed, desired_config(observed)))
    assert {item.type: item.status for item in result.conditions} == {
        "Ready": "False",
        "Bound": "Unknown",
        "Degraded": "False",
    }


# Safety checks


def test_kubeconfig_for_another_cluster_is_refused() -> None:
    observed = with_status(observe_nodes(configured_node("n1")))
    assert rules.find_problem(observed, desired_config(observed)) is None
    problem = rules.find_problem(with_status(observed, targetUID="another"), desired_config(observed))
    assert problem
    assert problem.reason == "TargetClusterChanged"


def test_multiple_nodes_are_not_moved_to_different_data() -> None:
    accepting = binding(target=TARGET, allowDifferentData=True)
    for nodes, expected in (
        ((node("n1"), node("n2")), "SplitBrainRisk"),
        ((node("n1"),), ""),
        ((configured_node("n1"),) * 2, ""),
    ):
        observed = observe_nodes(*nodes, binding=accepting)
        problem = rules.find_problem(observed, desired_config(observed))
        assert (problem.reason if problem else "") == expected


def test_api_server_without_etcd_is_not_split_from_others() -> None:
    """This node has no data to compare, so it would switch. The other nodes would then be refused."""
    lost = node("n1", static_pod(ready=False))
    observed = observe_nodes(lost, node("n2"))
    problem = rules.find_problem(observed, desired_config(observed))
    assert problem
    assert (problem.reason, "node n2 uses another etcd" in problem.message) == ("SplitBrainRisk", True)
    assert expect_start_agent(observe_nodes(lost, configured_node("n2"))).node == "n1"


def test_safety_checks_include_unselected_nodes() -> None:
    outside = static_pod(*LOCAL)
    outside.spec["nodeName"] = "n9"
    observed = observe_nodes(configured_node("n1"), binding=binding(target=TARGET, allowDifferentData=True))
    assert observed.control_plane
    with_unselected = replace(
        observed, control_plane=replace(observed.control_plane, unselected_api_servers=(outside,))
    )
    problem = rules.find_problem(with_unselected, desired_config(with_unselected))
    assert problem
    assert "node n9 uses another etcd" in problem.message
    unhealthy = static_pod(f"--etcd-servers={URLS[0]}", ready=False)
    unhealthy.spec["nodeName"] = "n9"
    observed = observe_nodes(node("n1"))
    assert observed.control_plane
    assert isinstance(
        next_step(
            replace(observed, control_plane=replace(observed.control_plane, unselected_api_servers=(unhealthy,)))
        ),
        BindingPlan,
    )


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        pytest.param(LOCAL, "SplitBrainRisk", id="another etcd"),
        pytest.param((f"--etcd-servers={URLS[0]}", "--etcd-prefix=/other"), "SplitBrainRisk", id="another prefix"),
        pytest.param((f"--etcd-servers={URLS[0]},https://192.0.2.9:30004",), "Bound", id="lists a removed member"),
    ],
)
def test_unselected_node_must_use_the_same_data(flags: tuple[str, ...], reason: str) -> None:
    observed = observe_nodes(configured_node("n1"))
    assert observed.control_plane
    plane = replace(observed.control_plane, unselected_api_servers=(static_pod(*flags),))
    observed = replace(observed, control_plane=plane)
    desired = desired_config(observed)
    assert build_status(observed, desired, rules.find_problem(observed, desired)).conditions[0].reason == reason


def test_unknown_host_cluster_requires_allow_host_cluster() -> None:
    observed = observe_nodes(node("n1"))
    assert observed.control_plane
    host_unknown = replace(observed, control_plane=replace(observed.control_plane, is_host=None))
    assert rules.find_problem(host_unknown, desired_config(host_unknown))
    allowed = replace(host_unknown, binding=binding(target=TARGET, allowHostCluster=True))
    assert rules.find_problem(allowed, desired_config(allowed)) is None


def test_recreated_binding_has_new_identity() -> None:
    observed = observe_nodes(configured_node("n1"))
    raw = json.loads(json.dumps(observed.raw))
    raw["metadata"]["uid"] = "another-one"
    later = replace(observed, binding=type(observed.binding).model_validate(raw), raw=raw)
    assert later.identity != observed.identity
    assert isinstance(kubeadm.plan_node_step(later, desired_config(later)), DeleteAgent)


@pytest.mark.parametrize(
    ("at", "kept"),
    [
        (observe_nodes(ControlPlaneNode(name="n1", ready=True, api_server=None, agent=None)), True),
        (observe_nodes(configured_node("n1")), True),
        (observe_nodes(control_plane=None), True),
        (observe_nodes(node("n1")), False),
    ],
)
def test_reservation_is_held_while_api_server_may_use_it(at: Observation, kept: bool) -> None:
    assert rules.holds_reservation(with_status(at)) is kept
    assert not rules.holds_reservation(at)


def test_joined_node_inherits_original_arguments() -> None:
    joined = node("n2", without_annotations(configured_node("n1").api_server))
    observed = with_status(observe_nodes(configured_node("n1"), joined))
    step = kubeadm.plan_node_step(observed, desired_config(observed))
    assert isinstance(step, StartAgent)
    assert step.node == "n2"
    assert json.loads(step.task.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_joined_node_without_pod_inherits_original_arguments() -> None:
    observed = with_status(
        observe_nodes(configured_node("n1"), ControlPlaneNode(name="n2", ready=True, api_server=None, agent=None))
    )
    step = kubeadm.plan_node_step(observed, desired_config(observed))
    assert isinstance(step, StartAgent)
    assert json.loads(step.task.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_multi_node_revert_must_stay_on_same_etcd() -> None:
    first = replace(configured_node("n1"), agent=None)
    for nodes, stay in (((first,), False), ((first, node("n2", without_annotations(first.api_server))), True)):
        step = kubeadm.plan_revert_step(with_status(observe_nodes(*nodes)))
        assert isinstance(step, StartAgent)
        assert step.task.require_same_etcd is stay


def upgraded_control_plane(*, etcd: str = "  local:\n    dataDir: /var/lib/etcd\n") -> tuple[Observation, Manifest]:
    """Return a bound control plane whose manifests kubeadm has rewritten, and the original kubeadm ConfigMap."""
    observed = with_status(observe_nodes(configured_node("n1"), configured_node("n2")))
    kubeadm_config = config_map(f"apiVersion: kubeadm.k8s.io/v1beta4\netcd:\n{etcd}")
    patch = kubeadm_config_patch(kubeadm_config, desired_config(observed), observed.identity)
    assert patch
    assert observed.control_plane
    rewritten = tuple(node(item.name, without_annotations(item.api_server)) for item in observed.nodes)
    plane = replace(observed.control_plane, nodes=rewritten, configuration=merged(kubeadm_config, patch))
    return replace(observed, control_plane=plane), kubeadm_config


def test_revert_after_upgrade_uses_kubeadm_config() -> None:
    observed, _ = upgraded_control_plane()
    step = kubeadm.plan_revert_step(observed)
    assert isinstance(step, StartAgent)
    assert step.task.flags["etcd-servers"] == "https://127.0.0.1:2379"
    assert step.task.flags["etcd-cafile"] == "/etc/kubernetes/pki/etcd/ca.crt"
    assert step.task.flags["etcd-prefix"] is None


@pytest.mark.parametrize(
    ("services", "url"),
    [
        ("fd00::/108", "https://[::1]:2379"),
        ("fd00::/108,10.96.0.0/16", "https://[::1]:2379"),
        ("10.96.0.0/16,fd00::/108", "https://127.0.0.1:2379"),
    ],
)
def test_revert_to_stacked_etcd_uses_the_primary_ip_family(services: str, url: str) -> None:
    observed, _ = upgraded_control_plane(etcd=f"  local: {{}}\nnetworking:\n  serviceSubnet: {services}\n")
    step = kubeadm.plan_revert_step(observed)
    assert isinstance(step, StartAgent)
    assert step.task.flags["etcd-servers"] == url


def test_revert_finishes_if_original_etcd_is_the_bound_one() -> None:
    external = "".join(f"      - {url}\n" for url in URLS)
    observed, _ = upgraded_control_plane(
        etcd=f"  external:\n    endpoints:\n{external}    caFile: /ca\n    certFile: /c\n    keyFile: /k\n"
    )
    step = kubeadm.plan_revert_step(observed)
    assert isinstance(step, StartAgent)
    flags = [f"--{name}={value}" for name, value in step.task.flags.items() if value is not None]
    reverted = tuple(node(item.name, static_pod(*flags)) for item in observed.nodes)
    assert observed.control_plane
    assert (
        kubeadm.plan_revert_step(replace(observed, control_plane=replace(observed.control_plane, nodes=reverted)))
        is None
    )


def test_revert_to_differing_etcds_is_refused() -> None:
    first, second = configured_node("n1"), configured_node("n2")
    recorded = json.loads(second.annotations[client_config.ORIGINAL])
    recorded["etcd-servers"] = "https://elsewhere:2379"
    assert second.api_server
    second.api_server.metadata["annotations"][client_config.ORIGINAL] = json.dumps(recorded)
    with pytest.raises(ValueError, match="would split the control plane"):
        kubeadm.plan_revert_step(with_status(observe_nodes(first, second)))


# The kubeadm ConfigMap


@pytest.mark.parametrize("text", [V1BETA3, V1BETA4])
@pytest.mark.parametrize("prefix", ["/registry", "/tenants/a"])
def test_kubeadm_config_is_updated_and_restored(text: str, prefix: str) -> None:
    observed = observe_nodes(node("n1"), binding=binding(target=TARGET, prefix=prefix))
    before = config_map(text)
    patch = kubeadm_config_patch(before, desired_config(observed), observed.identity)
    assert patch
    assert patch["metadata"]["resourceVersion"] == "9"
    after = merged(before, patch)
    config = yaml.safe_load(after["data"]["ClusterConfiguration"])
    assert config["etcd"]["external"]["endpoints"] == URLS
    assert config["etcd"]["external"]["keyFile"] == f"{PKI_FOLDER}/tls.key"
    assert "local" not in config["etcd"]
    assert ("/tenants/a" in json.dumps(config)) is (prefix != "/registry")
    assert kubeadm_config_patch(after, desired_config(observed), observed.identity) is None
    reverted = kubeadm_revert_patch(after, observed.identity)
    assert reverted
    original = yaml.safe_load(merged(after, reverted)["data"]["ClusterConfiguration"])
    original.get("apiServer", {}).pop("extraArgs", None) if text == V1BETA3 else None
    assert {key: value for key, value in original.items() if value != {}} == yaml.safe_load(text)
    assert kubeadm_revert_patch(before, observed.identity) is None
    assert kubeadm_revert_patch(after, "ns/b/another") is None


@pytest.mark.parametrize("text", ["", "- a", "{"])
def test_invalid_kubeadm_config_is_not_patched(text: str) -> None:
    assert kubeadm_config_patch(config_map(text), desired_config(observe_nodes(node("n1"))), "i") is None
    assert kubeadm_config_patch({}, desired_config(observe_nodes(node("n1"))), "i") is None


def test_bound_status_reports_wait_reason() -> None:
    observed = observe_nodes(configured_node("n1"))
    note = "Pod kube-system/external-etcd-n1 is pending on node n1 (ImagePullBackOff)."
    result = build_status(observed, desired_config(observed), None, note=note)
    assert (result.phase, result.message) == ("Bound", f"1 of 1 instance is ready and uses EtcdCluster a. {note}")


def test_agent_finishes_while_injected_sidecar_runs() -> None:
    observed = observe_nodes(node("n1"))
    step = expect_start_agent(observed)
    pod = agent(step, observed).raw
    status = status_with_sidecar(pod, agent_result(Result(result="Applied").model_dump(by_alias=True)))
    assert next_step(observe_nodes(node("n1", configured_pod(step), Pod({**pod, "status": status})))) is None


def with_agent_settings(observed: Observation, **settings: Any) -> Observation:
    spec = observed.binding.spec.model_copy(update={"helpers": HelperSpec.model_validate(settings)})
    return replace(observed, binding=observed.binding.model_copy(update={"spec": spec}))


@pytest.mark.parametrize("is_running", [False, True])
def test_changed_settings_replace_only_an_agent_that_has_not_started(is_running: bool) -> None:
    """A sidecar that cannot start keeps the phase Pending, although the agent runs."""
    observed = observe_nodes(node("n1"))
    pod = agent(expect_start_agent(observed), observed).raw
    status = {**(status_with_sidecar(pod) if is_running else {}), "phase": "Pending"}
    observed = observe_nodes(node("n1", None, Pod({**pod, "status": status})))
    step = next_step(with_agent_settings(observed, resources={"limits": {"cpu": "1"}}))
    assert isinstance(step, BindingPlan if is_running else DeleteAgent)


def test_invalid_agent_settings_are_reported() -> None:
    step = next_step(with_agent_settings(observe_nodes(node("n1")), podTemplate={"spec": {"hostNetwork": False}}))
    assert isinstance(step, Problem)
    assert "spec.helpers.podTemplate.spec.hostNetwork" in step.message
