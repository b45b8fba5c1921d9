"""Tests for creating the next member's pod before the member is added to etcd."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import Delete
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NAMES,
    claim,
    edited,
    make_desired,
    make_state,
    observation,
    pod,
    terminated,
    with_object,
    with_spec,
)
from support.lists import with_learners
from support.plans import apply_plans, plan_for

NO_FILE = '{"level":"warn","msg":"failed to verify flags","error":"open /etc/etcd/a-3.yaml: no such file or directory"}'
MEMORY = {"limits": {"memory": "4Gi"}}


def joining(*, phase: str = "Bound", members: int = 5, **spec: Any) -> Observation:
    """Build a scale-up in which a-3 is added but has not started. `phase` is the phase of its new claim."""
    observed = with_learners(with_spec(observation(**spec), members=members), "a-3")
    return with_object(observed, "claims", new_claim("a-3", phase=phase))


def new_claim(name: str, *, phase: str = "Bound", **metadata: Any) -> Manifest:
    """Build a claim without a volume record, as the StatefulSet creates it."""
    manifest = claim(replace(make_desired(), members=NAMES.members(7)), name, phase=phase)
    return {**manifest, "metadata": {**manifest["metadata"], "annotations": {}, **metadata}}


def desired_replicas(observed: Observation) -> int:
    replicas: int = stateful_set(make_state(observed).desired)["spec"]["replicas"]
    return replicas


def test_next_pod_is_created_once_previous_claim_is_bound() -> None:
    assert desired_replicas(with_learners(with_spec(observation(), members=5), "a-3")) == 4
    assert desired_replicas(joining(phase="Pending")) == 4
    assert desired_replicas(joining()) == 5
    assert desired_replicas(joining(members=7)) == 5, "one at a time"
    assert desired_replicas(with_spec(joining(), members=3)) == 4, "nobody is to be added any more"


def test_the_next_pod_has_no_file_before_etcd_lists_its_member() -> None:
    assert "a-4.yaml" not in config_map(make_state(joining()).desired)["data"]


def test_the_next_pod_stays_while_the_member_before_it_becomes_a_voter() -> None:
    started = with_learners(with_spec(observation(), members=5), "a-3", started=True)
    assert desired_replicas(started) == 4
    assert desired_replicas(with_object(started, "pods", pod("a-4"))) == 5


@pytest.mark.parametrize(
    "held",
    [
        {"annotations": {n.CLUSTER_ID: "abc"}},
        {"deletionTimestamp": EARLIER},
    ],
)
def test_no_early_pod_for_used_or_terminating_claim(held: dict[str, Any]) -> None:
    result = with_object(with_object(joining(), "pods", pod("a-4")), "claims", new_claim("a-4"))
    assert desired_replicas(result) == 5
    assert desired_replicas(with_object(result, "claims", new_claim("a-4", **held))) == 4


def test_no_early_pod_if_member_would_have_to_wait() -> None:
    assert desired_replicas(with_spec(joining(), storage={"size": "64Gi"})) == 4, "its volume would be too small"
    assert desired_replicas(with_spec(joining(), options={"heartbeatInterval": "200ms"})) == 4, "members restart first"
    assert desired_replicas(joining(version="3.5.35")) == 4, "one learner at a time"
    assert desired_replicas(joining(storage={"medium": "Memory"}, resources=MEMORY)) == 4, "it has no volume to make"


def started_too_early(*, waits: bool) -> Observation:
    """Build a pod a-3 that exited before its member was added. If `waits`, it is in CrashLoopBackOff."""
    ended = terminated(NO_FILE)
    observed = with_object(joining(), "pods", pod("a-3", ready=False, state=ended))
    if waits:
        status = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended}
        observed = edited(
            observed, "pods", "a-3", lambda manifest: manifest["status"]["containerStatuses"][0].update(status)
        )
    return observed


def test_early_pod_is_not_a_problem_and_is_deleted_only_in_backoff() -> None:
    for waits in (False, True):
        observed = started_too_early(waits=waits)
        member = next(entry for entry in make_state(observed).membership.members if entry.name == "a-3")
        assert member.problem is None
        ends = [step.reason for step in plan_for(apply_plans(observed)).steps if isinstance(step, Delete)]
        assert ends == (["it started before its member was added"] if waits else [])


def test_exited_early_pod_is_removed_and_not_recreated() -> None:
    observed = with_object(joining(), "claims", new_claim("a-4"))
    assert desired_replicas(observed) == 4
    assert desired_replicas(with_object(observed, "pods", pod("a-4"))) == 5
    assert desired_replicas(with_object(observed, "pods", pod("a-4", state=terminated(NO_FILE)))) == 4
