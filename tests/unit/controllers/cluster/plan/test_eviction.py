"""Tests for how many members the PodDisruptionBudget allows a drain to evict."""

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import Apply
from etcd_operator.controllers.cluster.plan.workload import evicted_at_once
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import judged, observation, with_object, with_spec, without
from support.plans import planned


def placed(*nodes: str, budget: int = 1) -> Observation:
    """Build one member per node name. "" means that the pod is not scheduled."""
    observed = observation(members=len(nodes))
    for number, node in enumerate(nodes):
        pod = observed.objects.pods[f"a-{number}"]
        spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
        observed = with_object(observed, "pods", {**pod, "spec": {**spec, **({"nodeName": node} if node else {})}})
    live = observed.objects.disruption_budgets["a"]
    return with_object(observed, "disruption_budgets", {**live, "spec": {**live["spec"], "maxUnavailable": budget}})


@pytest.mark.parametrize(
    ("nodes", "at_once"),
    [
        (("x", "y", "z"), 1),
        (("x", "x", "y"), 1),
        (("x", "x", "y", "y", "z"), 2),
        (("x", "x", "x", "y", "z"), 2),
        (("x", "x", "x", "y", "y", "z", "z"), 3),
        (("v", "w", "x", "y", "z"), 1),
    ],
)
def test_budget_covers_colocated_members_but_preserves_quorum(nodes: tuple[str, ...], at_once: int) -> None:
    assert evicted_at_once(judged(placed(*nodes))) == at_once


@pytest.mark.parametrize(("budget", "at_once"), [(1, 1), (2, 2), (5, 2)])
def test_unscheduled_member_does_not_lower_budget_during_drain(budget: int, at_once: int) -> None:
    assert evicted_at_once(judged(placed("", "x", "y", "y2", "z", budget=budget))) == at_once


def test_missing_budget_defaults_to_one() -> None:
    observed = without(placed("", "x", "y"), "disruption_budgets")
    assert evicted_at_once(judged(observed)) == 1


def test_budget_is_lowered_before_scale_down() -> None:
    plan = planned(with_spec(placed("x", "x", "y", "y", "z", budget=2), members=3))
    assert plan.rule == "lower_budget"
    assert [step.manifest["spec"]["maxUnavailable"] for step in plan.steps if isinstance(step, Apply)] == [1]


def test_percentage_budget_is_ignored() -> None:
    observed = placed("", "x", "x", "y", "z")
    live = observed.objects.disruption_budgets["a"]
    observed = with_object(observed, "disruption_budgets", {**live, "spec": {**live["spec"], "maxUnavailable": "50%"}})
    assert evicted_at_once(judged(observed)) == 2
