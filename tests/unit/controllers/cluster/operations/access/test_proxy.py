"""Tests for the proxy's lifecycle, client routing and status."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Outcome, Plan
from etcd_operator.controllers.cluster.resources.proxy import Login
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.names import Manifest, proxy_selector
from etcd_operator.core.kube.timestamps import timestamp
from support.builders import (
    NOW,
    down,
    edited,
    live,
    make_state,
    observation,
    with_object,
    with_spec,
    with_warning_event,
    without,
)
from support.manifests import secret_data
from support.plans import plan_for
from support.proxies import FIELD_BY_KIND, proxied, proxy_pod, with_proxy_config
from support.status import degraded_condition

PROXY = {"enabled": True}


def names(plan: Plan) -> list[str]:
    """Return the kind and name of each object that the plan applies or deletes."""
    result = []
    for step in plan.steps:
        match step:
            case Apply():
                result.append(f"{step.manifest['kind']} {step.manifest['metadata']['name']}")
            case Delete():
                result.append(f"{step.kind} {step.name}")
    return result


def selector(observed: Observation) -> Any:
    """Return the selector that the plan sets on the client Service."""
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    assert (step.manifest["kind"], step.manifest["metadata"]["name"]) == ("Service", "a")
    return step.manifest["spec"]["selector"]


def test_up_to_date_proxy_needs_no_steps() -> None:
    assert plan_for(proxied()) == Plan(rule="steady_state")


def test_deployment_is_created_after_its_dependencies() -> None:
    observed = observation(proxy=PROXY)
    first = plan_for(observed)
    assert names(first) == ["Secret a-proxy", "ConfigMap a-proxy", "Service a-members"]
    for step in first.steps:
        assert isinstance(step, Apply)
        observed = with_object(observed, FIELD_BY_KIND[step.manifest["kind"]], live(step.manifest))
    assert names(plan_for(observed)) == [
        "Deployment a-proxy",
        "PodDisruptionBudget a-proxy",
    ]


def test_disabled_proxy_is_not_created() -> None:
    assert plan_for(observation()) == Plan(rule="steady_state")


@pytest.mark.parametrize(
    ("kind", "name", "again"),
    [
        ("secrets", "a-proxy", "Secret a-proxy"),
        ("config_maps", "a-proxy", "ConfigMap a-proxy"),
        ("services", "a-members", "Service a-members"),
        ("deployments", "a-proxy", "Deployment a-proxy"),
        ("disruption_budgets", "a-proxy", "PodDisruptionBudget a-proxy"),
    ],
)
def test_deleted_proxy_object_is_recreated(kind: str, name: str, again: str) -> None:
    assert names(plan_for(without(proxied(), kind, name))) == [again]


def test_user_and_password_are_generated_once() -> None:
    observed = replace(proxied(), fresh_login=Login("somebody", "another"))
    assert plan_for(observed) == Plan(rule="steady_state")
    (step,) = plan_for(without(observed, "secrets", "a-proxy")).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == {"username": b"somebody", "password": b"another"}


def test_proxy_change_restarts_no_member() -> None:
    observed = with_spec(proxied(), proxy={**PROXY, "image": "mirror/haproxy:3.2"})
    assert names(plan_for(observed)) == ["ConfigMap a-proxy"]
    assert make_state(observed).pending == ()


def test_service_selects_proxies_once_one_is_ready() -> None:
    assert selector(proxied(ready=1, through_proxy=False)) == proxy_selector("a")


def test_service_selects_members_until_proxy_is_ready() -> None:
    assert plan_for(proxied(ready=0, through_proxy=False)).rule == "steady_state"


def test_service_falls_back_to_members_without_ready_proxy() -> None:
    assert selector(proxied(ready=0))["app.kubernetes.io/name"] == "etcd"


def test_service_is_unchanged_when_all_members_are_down() -> None:
    observed = down(proxied(ready=0), "a-0", "a-1", "a-2")
    assert "Service a" not in names(plan_for(observed))


def test_disabled_proxy_is_deleted_after_service_switches() -> None:
    observed = with_spec(proxied(), proxy={"enabled": False})
    assert selector(observed)["app.kubernetes.io/name"] == "etcd"
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    led_past = with_object(observed, "services", live(step.manifest))
    assert names(plan_for(led_past)) == [
        "Deployment a-proxy",
        "PodDisruptionBudget a-proxy",
        "NetworkPolicy a-proxy",
        "ConfigMap a-proxy",
        "Secret a-proxy",
        "Service a-members",
    ]


def test_disabled_network_policies_are_deleted() -> None:
    observed = with_proxy_config(with_spec(proxied(), network={"policy": {"enabled": False}}))
    assert names(plan_for(observed)) == ["NetworkPolicy a-proxy", "NetworkPolicy a-members", "NetworkPolicy a-etcdctl"]


def test_network_policies_are_applied_before_members_are_restarted() -> None:
    observed = without(proxied(), "network_policies", "a-members", "a-proxy")
    assert names(plan_for(observed)) == ["NetworkPolicy a-members", "NetworkPolicy a-proxy"]
    assert plan_for(observed).rule == "sync_network_policies"
    assert plan_for(with_spec(observed, members=5)).rule == "add_missing_members"
    assert plan_for(with_spec(observed, options={"snapshotCount": 5000})).rule == "sync_network_policies"


def test_unowned_object_with_proxy_name_is_kept() -> None:
    unowned: Manifest = {"kind": "Secret", "metadata": {"name": "a-proxy", "uid": "x", "ownerReferences": []}}
    assert plan_for(with_object(observation(), "secrets", unowned)).rule == "steady_state"


def test_single_proxy_has_no_disruption_budget() -> None:
    observed = with_proxy_config(with_spec(proxied(), proxy={**PROXY, "replicas": 1}))
    assert names(plan_for(observed)) == ["Deployment a-proxy"]
    observed = proxied(replicas=1)
    assert "a-proxy" not in observed.objects.disruption_budgets


@pytest.mark.parametrize(
    ("observed", "expected_text"),
    [
        (proxied(), ""),
        (with_object(proxied(), "other_pods", proxy_pod(1, ready=False, created="2026-11-21T11:59:55Z")), ""),
        (
            with_object(proxied(), "other_pods", proxy_pod(1, ready=False, waiting="ImagePullBackOff")),
            "1 of 2 proxies are ready. Pod a-proxy-1 cannot pull image docker.io/library/haproxy:3.0:"
            " reported by the kubelet. Correct spec.proxy.image or spec.image.pullSecrets.",
        ),
        (
            with_object(proxied(), "other_pods", proxy_pod(2, ready=False, waiting="ErrImagePull")),
            "2 of 2 proxies are ready. Pod a-proxy-2 cannot pull image docker.io/library/haproxy:3.0:"
            " reported by the kubelet. Correct spec.proxy.image or spec.image.pullSecrets.",
        ),
        (
            proxied(ready=0),
            "0 of 2 proxies are ready. Pod a-proxy-0 is not ready. Pod a-proxy-1 is not ready. Clients connect directly"
            " to the members until a proxy is ready.",
        ),
    ],
)
def test_unready_proxies_are_reported(observed: Observation, expected_text: str) -> None:
    condition = degraded_condition(make_state(observed), Outcome(plan=Plan()))
    assert (condition.status, condition.message if expected_text else "") == (
        "True" if expected_text else "False",
        expected_text,
    )
    assert (condition.reason == "ProxiesUnhealthy") is bool(expected_text)


@pytest.mark.parametrize(("age_seconds", "is_degraded"), [(90, False), (150, True)])
def test_retried_setup_of_a_proxy_is_a_problem_only_when_overdue(age_seconds: int, is_degraded: bool) -> None:
    created = timestamp(NOW - timedelta(seconds=age_seconds))
    pending = proxy_pod(1, ready=False, waiting="ContainerCreating", created=created)
    pending["status"]["phase"] = "Pending"
    observed = with_object(proxied(), "other_pods", pending)
    observed = with_warning_event(observed, "Pod", "a-proxy-1", "FailedCreatePodSandBox", "no IP address")
    condition = degraded_condition(make_state(observed), Outcome(plan=Plan()))
    assert condition.status == str(is_degraded)
    assert ("no IP address" in condition.message) is is_degraded


def test_proxy_replica_failure_is_reported() -> None:
    failure = {"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: small"}
    observed = without(proxied(), "other_pods", "a-proxy-0", "a-proxy-1")
    observed = edited(
        observed, "deployments", "a-proxy", lambda manifest: manifest.update(status={"conditions": [failure]})
    )
    state = make_state(observed)
    condition = degraded_condition(state, Outcome(plan=plan_for(observed)))
    assert condition.reason == "ProxiesUnhealthy"
    assert (
        "0 of 2 proxies are ready. The Deployment cannot create pods: exceeded quota: small. Clients"
        in condition.message
    )
