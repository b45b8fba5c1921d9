"""Tests for planning the node-by-node rollout of a binding to a kubeadm control plane."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import yaml

from etcd_operator.api import EtcdCluster
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm import DropAgent, DropSecret, Move, StartAgent, Wait
from etcd_operator.controllers.binding.plan.kubeadm_config import configured, restored
from etcd_operator.controllers.binding.plan.problem import Obstacle
from etcd_operator.controllers.binding.resources import BINDING, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import (
    ControlPlane,
    ControlPlaneNode,
    Observation,
    Rival,
    Unreachable,
)
from etcd_operator.controllers.binding.status import instances, status, verdict
from etcd_operator.core.apiserver.task import PKI_FOLDER, Result
from etcd_operator.core.kube.names import Manifest
from support.merge_patch import merged
from unit.controllers.binding.test_rules import AT, binding, cluster, seen

LOCAL = ("--etcd-servers=https://127.0.0.1:2379", "--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt")
URLS = ["https://192.0.2.1:32379", "https://192.0.2.2:32379"]
TARGET = {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}


def exposed(*, members: str = "Internal", service: str = "NodePort") -> EtcdCluster:
    made = cluster(access={"members": members}, proxy={"service": {"type": service}})
    raw = made.model_dump(by_alias=True, exclude_none=True, mode="json")
    raw["status"]["endpoints"]["external"] = URLS if service != "ClusterIP" else []
    for index, member in enumerate(raw["status"]["members"]):
        if members == "NodePort":
            member["external"] = f"https://192.0.2.{index + 1}:3000{index}"
    return EtcdCluster.model_validate(raw)


def static_pod(*flags: str, ready: bool = True, annotations: dict[str, str] | None = None) -> Manifest:
    container = {"name": "kube-apiserver", "command": ["kube-apiserver", "--v=2", *flags]}
    return {
        "metadata": {"name": "kube-apiserver", "annotations": annotations or {}},
        "spec": {"containers": [container]},
        "status": {"conditions": [{"type": "Ready", "status": "True" if ready else "False"}]},
    }


def node(
    name: str, server: Manifest | None = None, agent: Manifest | None = None, *, ready: bool = True
) -> ControlPlaneNode:
    return ControlPlaneNode(name=name, ready=ready, api_server=server or static_pod(*LOCAL), agent=agent)


def of(*nodes: ControlPlaneNode, secrets: tuple[str, ...] = (), **changes: Any) -> Observation:
    plane = ControlPlane(
        uid="k", access=("s", "1"), is_host=False, nodes=nodes, secrets=frozenset(secrets), configuration=None
    )
    pods = tuple(item.api_server for item in nodes if item.api_server)
    base = {"binding": binding(target=TARGET), "cluster": exposed(), "workload": None, "agent_image": "operator:1"}
    return seen(**{**base, "control_plane": plane, "pods": pods, **changes})


def wanted(observed: Observation) -> client_config.Wiring:
    config = client_config.wiring(observed)
    assert config is not None
    return config


def next_move(observed: Observation) -> Move | None:
    assert rules.obstacle(observed, client_config.wiring(observed)) is None
    return kubeadm.move(observed, wanted(observed))


def started(observed: Observation) -> StartAgent:
    step = next_move(observed)
    assert isinstance(step, StartAgent), step
    return step


def agent(
    step: StartAgent, observed: Observation, result: Result | None = None, *, ago: float = 3600, phase: str = ""
) -> Manifest:
    """Build the agent pod for a step. The pod has finished with `result`, or is in `phase` if `result` is None."""
    pod = agent_pod(step.node, step.plan, step.files, binding=observed.identity, image=observed.agent_image)
    pod["metadata"] |= {"uid": "u", "creationTimestamp": AT.isoformat()}
    if result is None:
        return {**pod, "status": {"phase": phase or "Running"}}
    ended = {"finishedAt": (AT - timedelta(seconds=ago)).isoformat(), "message": result.to_json()}
    statuses = [{"name": "wiring", "state": {"terminated": ended}}]
    return {**pod, "status": {"phase": "Succeeded", "containerStatuses": statuses}}


def wired(step: StartAgent, **more: Any) -> Manifest:
    """Build the static pod that results from the step."""
    flags = [f"--{name}={value}" for name, value in step.plan.flags.items() if value is not None]
    return static_pod(*flags, annotations={k: v for k, v in step.plan.annotations.items() if v}, **more)


def done(name: str, **more: Any) -> ControlPlaneNode:
    """Build a node that the agent configured an hour ago."""
    observed = of(node(name))
    step = started(observed)
    return node(name, wired(step, **more), agent(step, observed, Result(result="Applied")))


def test_certificate_is_placed_in_kubeadm_pki_directory() -> None:
    step = started(of(node("n1"), node("n2")))
    assert step.node == "n1"
    assert step.plan.flags["etcd-servers"] == ",".join(URLS)
    assert step.plan.flags["etcd-cafile"] == f"{PKI_FOLDER}/ca.crt"
    assert sorted(step.files) == ["ca.crt", "tls.crt", "tls.key"]
    assert step.plan.before["etcd-servers"] == "https://127.0.0.1:2379"
    assert set(step.plan.ours) == set(URLS)


def test_nodes_are_configured_one_at_a_time() -> None:
    observed = of(node("n1"), node("n2"), node("n3"))
    step = started(observed)
    works = node("n1", agent=agent(step, observed))
    assert isinstance(next_move(of(works, node("n2"), node("n3"), secrets=(agent_name("n1"),))), Wait)
    first = done("n1")
    assert next_move(of(first, node("n2"), secrets=(agent_name("n1"),))) == DropSecret(name=agent_name("n1"))
    assert started(of(first, node("n2"), node("n3"))).node == "n2"
    assert next_move(of(done("n1"), done("n2"), done("n3"))) is None


def test_unhealthy_api_server_goes_first_and_blocks_others() -> None:
    unhealthy = static_pod(*LOCAL, ready=False)
    assert started(of(node("n1"), node("n2", unhealthy))).node == "n2"
    assert isinstance(next_move(of(done("n1", ready=False), node("n2"))), Wait)


def test_rollout_waits_for_unready_node() -> None:
    down = node("n1", static_pod(*LOCAL, ready=False), ready=False)
    for others in ((node("n2"),), (done("n2"),)):
        step = next_move(of(down, *others))
        assert isinstance(step, Wait)
        assert step.message == "node n1 is not ready"


def test_unready_node_does_not_block_certificate_renewal() -> None:
    renewed = {"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}
    down = replace(done("n1", ready=False), ready=False)
    step = next_move(of(down, done("n2"), done("n3"), access=renewed))
    assert isinstance(step, DropAgent)
    assert step.node == "n2"
    assert started(of(down, replace(done("n2"), agent=None), done("n3"), access=renewed)).node == "n2"
    another = {**renewed, "ca.crt": b"another"}
    assert isinstance(next_move(of(down, done("n2"), done("n3"), access=another)), Wait)


def test_node_lost_during_agent_run_blocks_rollout() -> None:
    observed = of(node("n1"), node("n2"))
    lost = replace(node("n1", static_pod(*LOCAL, ready=False), agent(started(observed), observed)), ready=False)
    step = next_move(of(lost, node("n2")))
    assert isinstance(step, Wait)
    assert "works on node n1" in step.message
    result = Result(result="RolledBack", reason="NotRestored", message="m")
    assert isinstance(
        next_move(of(replace(lost, agent=agent(started(observed), observed, result, ago=1)), node("n2"))), Obstacle
    )


def test_stale_mirror_pod_counts_as_drift_after_grace_period() -> None:
    observed = of(node("n1"))
    fresh = agent(started(observed), observed, Result(result="Applied"), ago=5)
    assert isinstance(next_move(of(node("n1", agent=fresh))), Wait)
    long_ago = agent(started(observed), observed, Result(result="Applied"), ago=600)
    step = next_move(of(node("n1", agent=long_ago)))
    assert isinstance(step, DropAgent)
    assert step.drifted


@pytest.mark.parametrize(
    ("access", "endpoints"), [({"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}, "Proxy"), (None, "Members")]
)
def test_changed_certificate_or_endpoints_rerun_agent(access: Any, endpoints: str) -> None:
    changed = of(done("n1"), binding=binding(target=TARGET, endpoints=endpoints), cluster=exposed(members="NodePort"))
    changed = replace(changed, access=access or changed.access)
    step = next_move(changed)
    assert isinstance(step, DropAgent)
    assert not step.drifted
    assert changed.control_plane
    without = replace(changed.control_plane, nodes=(node("n1", done("n1").api_server),))
    again = started(replace(changed, control_plane=without))
    assert json.loads(again.plan.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_voters_are_listed_by_node_port() -> None:
    observed = of(node("n1"), binding=binding(target=TARGET, endpoints="Members"), cluster=exposed(members="NodePort"))
    assert wanted(observed).servers == tuple(f"https://192.0.2.{index + 1}:3000{index}" for index in range(3))


@pytest.mark.parametrize(
    ("result", "ago", "tries_again"),
    [
        (Result(result="RolledBack", reason="NotReady", message="readyz says 500"), 300, False),
        (Result(result="RolledBack", reason="NotReady", message="readyz says 500"), 700, True),
        (Result(result="Refused", reason="EndpointUnreachable", message="no route"), 10, False),
        (Result(result="Refused", reason="EndpointUnreachable", message="no route"), 31, True),
        (Result(result="Refused", reason="ManifestChanged", message="others"), 61, True),
    ],
)
def test_failed_node_is_reported_and_retried_later(result: Result, ago: float, tries_again: bool) -> None:
    observed = of(node("n1"))
    failed = node("n1", agent=agent(started(observed), observed, result, ago=ago))
    step = next_move(of(failed, node("n2")))
    if tries_again:
        assert isinstance(step, DropAgent)
    else:
        assert isinstance(step, Obstacle)
        assert (step.reason, step.message) == (result.reason, f"node n1: {result.message}")


def test_accepting_different_data_retries_immediately() -> None:
    observed = of(node("n1"))
    refused = node(
        "n1", agent=agent(started(observed), observed, Result(result="Refused", reason="DifferentData"), ago=1)
    )
    assert isinstance(next_move(of(refused)), Obstacle)
    accepted = of(refused, binding=binding(target=TARGET, acceptDifferentData=True))
    assert isinstance(next_move(accepted), DropAgent)


def test_pending_agent_is_reported_and_replaced_on_plan_change() -> None:
    observed = of(node("n1"))
    pod = agent(started(observed), observed, phase="Pending")
    waiting = {"reason": "ErrImageNeverPull", "message": "no such image"}
    pod["status"]["containerStatuses"] = [{"name": "wiring", "state": {"waiting": waiting}}]
    step = next_move(of(node("n1", agent=pod)))
    assert isinstance(step, Wait)
    assert "ErrImageNeverPull no such image" in step.message
    assert isinstance(
        next_move(replace(of(node("n1", agent=pod)), access={**observed.access, "tls.crt": b"x"})), DropAgent
    )
    assert isinstance(next_move(of(node("n1", agent=pod), agent_image="operator:2")), DropAgent)
    assert isinstance(
        next_move(of(node("n1", agent=agent(started(observed), observed)), agent_image="operator:2")), Wait
    )


def test_pending_agent_is_deleted_if_another_api_server_is_unhealthy() -> None:
    observed = of(node("n1"), node("n2"))
    waits = node("n1", agent=agent(started(observed), observed, phase="Pending"))
    assert isinstance(next_move(of(waits, node("n2"))), Wait)
    unhealthy = node("n2", static_pod(*LOCAL, ready=False))
    assert isinstance(next_move(of(waits, unhealthy)), DropAgent)
    assert started(of(node("n1"), unhealthy)).node == "n2"


def test_stuck_renewal_is_reported_and_does_not_block_other_nodes() -> None:
    renewed = {"ca.crt": b"ca", "tls.crt": b"new", "tls.key": b"new"}
    observed = of(replace(done("n1"), agent=None), done("n2"), access=renewed)
    hangs = agent(started(observed), observed, phase="Pending")
    waiting = {"reason": "ImagePullBackOff", "message": "no such image"}
    hangs["status"]["containerStatuses"] = [{"name": "wiring", "state": {"waiting": waiting}}]
    stuck = replace(done("n1"), agent=hangs)
    assert isinstance(next_move(of(stuck, done("n2"), access=renewed)), Wait)
    later = AT + timedelta(hours=1)
    step = next_move(replace(of(stuck, done("n2"), access=renewed), at=later))
    assert isinstance(step, DropAgent)
    assert step.node == "n2"
    last = of(replace(done("n2"), agent=None), access=renewed)
    has_it = replace(done("n2"), agent=agent(started(last), last, Result(result="Unchanged")))
    problem = next_move(replace(of(stuck, has_it, access=renewed), at=later))
    assert isinstance(problem, Obstacle)
    assert (problem.reason, problem.waits) == ("AgentStuck", False)
    assert "ImagePullBackOff no such image" in problem.message
    corrected = replace(of(stuck, has_it, access=renewed), at=later, agent_image="operator:2")
    assert isinstance(next_move(corrected), DropAgent)


def test_evicted_agent_is_reported() -> None:
    observed = of(node("n1"))
    pod = agent(started(observed), observed)
    pod["status"] = {"phase": "Failed", "reason": "Evicted", "startTime": AT.isoformat()}
    step = next_move(of(node("n1", agent=pod)))
    assert isinstance(step, Obstacle)
    assert step.message.endswith("failed: Evicted")


def test_revert_restores_arguments_node_by_node() -> None:
    observed = of(done("n1"), node("n2"))
    step = kubeadm.move_back(observed)
    assert isinstance(step, DropAgent)
    bare = of(node("n1", done("n1").api_server), node("n2"))
    again = kubeadm.move_back(bare)
    assert isinstance(again, StartAgent)
    assert again.plan.flags["etcd-servers"] == "https://127.0.0.1:2379"
    assert again.plan.flags["etcd-keyfile"] is None
    assert set(again.plan.annotations.values()) == {None}
    assert not again.plan.check
    left = agent(again, bare, Result(result="Applied"))
    assert isinstance(kubeadm.move_back(of(node("n1", agent=left), node("n2"))), DropAgent)
    assert kubeadm.move_back(of(node("n1"), node("n2"))) is None


def test_revert_waits_for_stale_mirror_pod() -> None:
    observed = of(node("n1"))
    first_step = started(observed)
    step = kubeadm.move_back(of(node("n1", agent=agent(first_step, observed, Result(result="Applied"), ago=5))))
    assert isinstance(step, Wait)
    again = kubeadm.move_back(of(node("n1", wired(first_step))))
    assert isinstance(again, StartAgent)
    back = agent(again, observed, Result(result="Applied"), ago=5)
    assert isinstance(kubeadm.move_back(of(node("n1", agent=back))), DropAgent)


def test_private_key_appears_only_in_secret() -> None:
    step = started(of(node("n1")))
    assert "key" not in json.dumps(agent_pod("n1", step.plan, step.files, binding="ns/b", image="i")["metadata"])
    assert set(agent_secret("n1", step.plan, step.files)["data"]) == {"plan.json", "ca.crt", "tls.crt", "tls.key"}
    assert "tls.key" not in repr(step).replace(f"{PKI_FOLDER}/tls.key", "")


def test_agent_restarts_on_failure_and_pins_plan_digest() -> None:
    step = started(of(node("n1")))
    spec = agent_pod("n1", step.plan, step.files, binding="ns/b", image="i")["spec"]
    assert spec["restartPolicy"] == "OnFailure"
    assert "activeDeadlineSeconds" not in spec
    assert spec["containers"][0]["command"][-1] == f"--digest={step.plan.digest(step.files)}"


def rival(name: str) -> Rival:
    return Rival.of(
        {"metadata": {"name": name, "namespace": "ns"}, "spec": {"clusterRef": {"name": "x"}, "target": TARGET}}
    )


FOREIGN = static_pod(*LOCAL, annotations={client_config.BOUND_BY: "ns/other"})


@pytest.mark.parametrize(
    ("at", "expected"),
    [
        (of(cluster=exposed(service="ClusterIP")), "NotExposed"),
        (of(binding=binding(target=TARGET, endpoints="Members")), "NotExposed"),
        (of(), "NoControlPlane"),
        (of(ControlPlaneNode(name="n1", ready=True, api_server=None, agent=None)), "NoControlPlane"),
        (of(node("n1"), agent_image=""), "AgentImageUnknown"),
        (of(node("n1", static_pod("--etcd-servers-overrides=/events#https://x:2379"))), "OverridesSet"),
        (of(node("n1", static_pod("--etcd-servers"))), "ArgumentsUnreadable"),
        (of(node("n1", FOREIGN), others=(rival("other"),)), "TargetTaken"),
        (of(node("n1", FOREIGN)), ""),
        (of(node("n1", agent={"metadata": {"annotations": {BINDING: "ns/o"}}}), others=(rival("o"),)), "TargetTaken"),
        (
            of(control_plane=None, unreachable=Unreachable(reason="KubeconfigInvalid", message="m", waits=False)),
            "KubeconfigInvalid",
        ),
    ],
)
def test_each_problem_has_expected_reason(at: Observation, expected: str) -> None:
    problem = rules.obstacle(at, client_config.wiring(at))
    assert (problem.reason if problem else "") == expected


def test_host_cluster_is_identified_by_uid() -> None:
    own = of(node("n1"))
    assert own.control_plane
    own = replace(own, control_plane=replace(own.control_plane, is_host=True))
    problem = rules.obstacle(own, wanted(own))
    assert problem
    assert problem.reason == "HostCluster"
    assert rules.obstacle(of(node("n1"), host_addresses=frozenset({"192.0.2.1"})), wanted(own)) is None


def test_status_reports_rollout_progress_and_wait_reason() -> None:
    observed = of(done("n1"), node("n2"), node("n3"))
    pods = instances(observed, wanted(observed))
    result = verdict(observed, wanted(observed), None, pods, pending=False, note="node n2 is not ready")
    assert (result.summary, result.message) == (
        "Rolling out: 1 of 3",
        "1 of 3 instances are ready and use EtcdCluster a; node n2 is not ready",
    )
    assert status(observed, wanted(observed), result, pods, allowed=True).ready == "1/3"


def test_unreachable_control_plane_gives_unknown_status() -> None:
    observed = of(control_plane=None, unreachable=Unreachable(reason="ApiServerUnreachable", message="m", waits=True))
    result = verdict(observed, wanted(observed), rules.obstacle(observed, wanted(observed)), (), pending=False)
    assert (result.bound, result.needs_person) == ("Unknown", False)


# Safety checks


def told(at: Observation, **status: Any) -> Observation:
    """Return the observation with the desired arguments recorded in the binding's status."""
    fields = {"arguments": list(wanted(at).arguments), "clusterUID": "k", **status}
    raw = at.binding.model_dump(by_alias=True, exclude_none=True, mode="json") | {"status": fields}
    return replace(at, binding=type(at.binding).model_validate(raw), raw=raw)


def test_kubeconfig_for_another_cluster_is_refused() -> None:
    observed = told(of(done("n1")))
    assert rules.obstacle(observed, wanted(observed)) is None
    problem = rules.obstacle(told(observed, clusterUID="another"), wanted(observed))
    assert problem
    assert problem.reason == "AnotherCluster"


def test_multiple_nodes_are_not_moved_to_different_data() -> None:
    accepting = binding(target=TARGET, acceptDifferentData=True)
    for nodes, expected in (((node("n1"), node("n2")), "WouldSplit"), ((node("n1"),), ""), ((done("n1"),) * 2, "")):
        observed = of(*nodes, binding=accepting)
        problem = rules.obstacle(observed, wanted(observed))
        assert (problem.reason if problem else "") == expected


def test_api_server_without_etcd_is_not_split_from_others() -> None:
    """This node has no data to compare, so it would switch. The other nodes would then be refused."""
    lost = node("n1", static_pod(ready=False))
    observed = of(lost, node("n2"))
    problem = rules.obstacle(observed, wanted(observed))
    assert problem
    assert (problem.reason, "node n2 uses another etcd" in problem.message) == ("WouldSplit", True)
    assert started(of(lost, done("n2"))).node == "n1"


def test_safety_checks_include_unselected_nodes() -> None:
    outside = static_pod(*LOCAL) | {"spec": static_pod(*LOCAL)["spec"] | {"nodeName": "n9"}}
    observed = of(done("n1"), binding=binding(target=TARGET, acceptDifferentData=True))
    assert observed.control_plane
    beside = replace(observed, control_plane=replace(observed.control_plane, others=(outside,)))
    problem = rules.obstacle(beside, wanted(beside))
    assert problem
    assert "node n9 uses another etcd" in problem.message
    unhealthy = outside | {"status": {}}
    observed = of(node("n1"))
    assert observed.control_plane
    assert isinstance(
        next_move(replace(observed, control_plane=replace(observed.control_plane, others=(unhealthy,)))), Wait
    )


def test_unknown_host_cluster_requires_allow_host_cluster() -> None:
    observed = of(node("n1"))
    assert observed.control_plane
    unsure = replace(observed, control_plane=replace(observed.control_plane, is_host=None))
    assert rules.obstacle(unsure, wanted(unsure))
    allowed = replace(unsure, binding=binding(target=TARGET, allowHostCluster=True))
    assert rules.obstacle(allowed, wanted(allowed)) is None


def test_recreated_binding_has_new_identity() -> None:
    observed = of(done("n1"))
    raw = json.loads(json.dumps(observed.raw))
    raw["metadata"]["uid"] = "another-one"
    later = replace(observed, binding=type(observed.binding).model_validate(raw), raw=raw)
    assert later.identity != observed.identity
    assert isinstance(kubeadm.move(later, wanted(later)), DropAgent)


@pytest.mark.parametrize(
    ("at", "kept"),
    [
        (of(ControlPlaneNode(name="n1", ready=True, api_server=None, agent=None)), True),
        (of(done("n1")), True),
        (of(control_plane=None), True),
        (of(node("n1")), False),
    ],
)
def test_claim_is_held_while_api_server_may_use_it(at: Observation, kept: bool) -> None:
    assert rules.holds_claim(told(at)) is kept
    assert not rules.holds_claim(at)


def without_note(server: Manifest | None) -> Manifest:
    """Return the static pod as kubeadm writes it during an upgrade or a join."""
    assert server
    return {**server, "metadata": {"name": "kube-apiserver"}}


def test_joined_node_inherits_original_arguments() -> None:
    joined = node("n2", without_note(done("n1").api_server))
    observed = told(of(done("n1"), joined))
    step = kubeadm.move(observed, wanted(observed))
    assert isinstance(step, StartAgent)
    assert step.node == "n2"
    assert json.loads(step.plan.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_joined_node_without_pod_inherits_original_arguments() -> None:
    observed = told(of(done("n1"), ControlPlaneNode(name="n2", ready=True, api_server=None, agent=None)))
    step = kubeadm.move(observed, wanted(observed))
    assert isinstance(step, StartAgent)
    assert json.loads(step.plan.annotations[client_config.ORIGINAL] or "")["etcd-servers"] == "https://127.0.0.1:2379"


def test_multi_node_revert_must_stay_on_same_etcd() -> None:
    first = replace(done("n1"), agent=None)
    for nodes, stay in (((first,), False), ((first, node("n2", without_note(first.api_server))), True)):
        step = kubeadm.move_back(told(of(*nodes)))
        assert isinstance(step, StartAgent)
        assert step.plan.stay is stay


def upgraded(*, etcd: str = "  local:\n    dataDir: /var/lib/etcd\n") -> tuple[Observation, Manifest]:
    """Return a bound control plane whose manifests kubeadm has rewritten, and the original kubeadm ConfigMap."""
    observed = told(of(done("n1"), done("n2")))
    kubeadm_config = config_map(f"apiVersion: kubeadm.k8s.io/v1beta4\netcd:\n{etcd}")
    patch = configured(kubeadm_config, wanted(observed), observed.identity)
    assert patch
    assert observed.control_plane
    rewritten = tuple(node(item.name, without_note(item.api_server)) for item in observed.nodes)
    plane = replace(observed.control_plane, nodes=rewritten, configuration=merged(kubeadm_config, patch))
    return replace(observed, control_plane=plane), kubeadm_config


def test_revert_after_upgrade_uses_kubeadm_config() -> None:
    observed, _ = upgraded()
    step = kubeadm.move_back(observed)
    assert isinstance(step, StartAgent)
    assert step.plan.flags["etcd-servers"] == "https://127.0.0.1:2379"
    assert step.plan.flags["etcd-cafile"] == "/etc/kubernetes/pki/etcd/ca.crt"
    assert step.plan.flags["etcd-prefix"] is None


def test_revert_finishes_if_original_etcd_is_the_bound_one() -> None:
    external = "".join(f"      - {url}\n" for url in URLS)
    observed, _ = upgraded(
        etcd=f"  external:\n    endpoints:\n{external}    caFile: /ca\n    certFile: /c\n    keyFile: /k\n"
    )
    step = kubeadm.move_back(observed)
    assert isinstance(step, StartAgent)
    flags = [f"--{name}={value}" for name, value in step.plan.flags.items() if value is not None]
    back = tuple(node(item.name, static_pod(*flags)) for item in observed.nodes)
    assert observed.control_plane
    assert kubeadm.move_back(replace(observed, control_plane=replace(observed.control_plane, nodes=back))) is None


def test_revert_to_differing_etcds_is_refused() -> None:
    first, second = done("n1"), done("n2")
    noted = json.loads(client_config.annotations(second.api_server or {})[client_config.ORIGINAL])
    noted["etcd-servers"] = "https://elsewhere:2379"
    assert second.api_server
    second.api_server["metadata"]["annotations"][client_config.ORIGINAL] = json.dumps(noted)
    with pytest.raises(ValueError, match="two clusters of one"):
        kubeadm.move_back(told(of(first, second)))


# The kubeadm ConfigMap


def config_map(text: str) -> Manifest:
    metadata = {"name": "kubeadm-config", "resourceVersion": "9"}
    return {"metadata": metadata, "data": {"ClusterConfiguration": text}}


V1BETA3 = (
    "apiVersion: kubeadm.k8s.io/v1beta3\netcd:\n  local:\n    dataDir: /var/lib/etcd\nkubernetesVersion: v1.30.0\n"
)
V1BETA4 = """apiVersion: kubeadm.k8s.io/v1beta4
etcd:
  local:
    dataDir: /var/lib/etcd
apiServer:
  extraArgs:
  - name: v
    value: '2'
"""


@pytest.mark.parametrize("text", [V1BETA3, V1BETA4])
@pytest.mark.parametrize("prefix", ["/registry", "/tenants/a"])
def test_kubeadm_config_is_updated_and_restored(text: str, prefix: str) -> None:
    observed = of(node("n1"), binding=binding(target=TARGET, prefix=prefix))
    before = config_map(text)
    patch = configured(before, wanted(observed), observed.identity)
    assert patch
    assert patch["metadata"]["resourceVersion"] == "9"
    after = merged(before, patch)
    config = yaml.safe_load(after["data"]["ClusterConfiguration"])
    assert config["etcd"]["external"]["endpoints"] == URLS
    assert config["etcd"]["external"]["keyFile"] == f"{PKI_FOLDER}/tls.key"
    assert "local" not in config["etcd"]
    assert ("/tenants/a" in json.dumps(config)) is (prefix != "/registry")
    assert configured(after, wanted(observed), observed.identity) is None
    back = restored(after, observed.identity)
    assert back
    former = yaml.safe_load(merged(after, back)["data"]["ClusterConfiguration"])
    former.get("apiServer", {}).pop("extraArgs", None) if text == V1BETA3 else None
    assert {key: value for key, value in former.items() if value != {}} == yaml.safe_load(text)
    assert restored(before, observed.identity) is None
    assert restored(after, "ns/b/another") is None


@pytest.mark.parametrize("text", ["", "- a", "{"])
def test_invalid_kubeadm_config_is_not_patched(text: str) -> None:
    assert configured(config_map(text), wanted(of(node("n1"))), "i") is None
    assert configured({}, wanted(of(node("n1"))), "i") is None
