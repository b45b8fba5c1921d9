"""Tests for how many members the PodDisruptionBudget allows a drain to evict."""

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Apply
from etcd_operator.controllers.cluster.operations.workload.rules import desired_max_unavailable
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import make_state, observation, with_object, with_spec, without
from support.plans import plan_for


def members_on_nodes(*nodes: str, budget: int = 1) -> Observation:
    """Build one member per node name. "" means that the pod is not scheduled."""
    observed = observation(members=len(nodes))
    for number, node in enumerate(nodes):
        pod = observed.objects.pods[f"a-{number}"].raw
        spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
        observed = with_object(observed, "pods", {**pod, "spec": {**spec, **({"nodeName": node} if node else {})}})
    live = observed.objects.disruption_budgets["a"].raw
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
    assert desired_max_unavailable(make_state(members_on_nodes(*nodes))) == at_once


@pytest.mark.parametrize(("budget", "at_once"), [(1, 1), (2, 2), (5, 2)])
def test_unscheduled_member_does_not_lower_budget_during_drain(budget: int, at_once: int) -> None:
    assert desired_max_unavailable(make_state(members_on_nodes("", "x", "y", "y2", "z", budget=budget))) == at_once


def test_missing_budget_defaults_to_one() -> None:
    observed = without(members_on_nodes("", "x", "y"), "disruption_budgets")
    assert desired_max_unavailable(make_state(observed)) == 1


def test_budget_is_lowered_before_scale_down() -> None:
    plan = plan_for(with_spec(members_on_nodes("x", "x", "y", "y", "z", budget=2), members=3))
    assert plan.rule == "lower_disruption_budget"
    assert [step.manifest["spec"]["maxUnavailable"] for step in plan.steps if isinstance(step, Apply)] == [1]


def test_percentage_budget_is_ignored() -> None:
    observed = members_on_nodes("", "x", "x", "y", "z")
    live = observed.objects.disruption_budgets["a"].raw
    observed = with_object(observed, "disruption_budgets", {**live, "spec": {**live["spec"], "maxUnavailable": "50%"}})
    assert desired_max_unavailable(make_state(observed)) == 2
