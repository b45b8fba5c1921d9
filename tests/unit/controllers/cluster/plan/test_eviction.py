"""How many members a drain may take at once."""

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import Apply
from etcd_operator.controllers.cluster.plan.workload import evicted_at_once
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import judged, observation, with_object, with_spec, without
from support.plans import planned


def placed(*nodes: str, budget: int = 1) -> Observation:
    """Members on these nodes; the empty one is none yet."""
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
def test_as_many_as_share_a_node_and_never_a_quorum(nodes: tuple[str, ...], at_once: int) -> None:
    assert evicted_at_once(judged(placed(*nodes))) == at_once


@pytest.mark.parametrize(("budget", "at_once"), [(1, 1), (2, 2), (5, 2)])
def test_who_waits_for_a_node_that_is_drained_does_not_hold_up_its_drain(budget: int, at_once: int) -> None:
    assert evicted_at_once(judged(placed("", "x", "y", "y2", "z", budget=budget))) == at_once


def test_without_a_budget_one_goes_at_a_time() -> None:
    observed = without(placed("", "x", "y"), "disruption_budgets")
    assert evicted_at_once(judged(observed)) == 1


def test_a_drain_may_take_less_before_members_are_removed() -> None:
    made = planned(with_spec(placed("x", "x", "y", "y", "z", budget=2), members=3))
    assert made.rule == "lower_budget"
    assert [step.manifest["spec"]["maxUnavailable"] for step in made.steps if isinstance(step, Apply)] == [1]


def test_a_budget_that_somebody_wrote_as_a_share_counts_for_nothing() -> None:
    observed = placed("", "x", "x", "y", "z")
    live = observed.objects.disruption_budgets["a"]
    observed = with_object(observed, "disruption_budgets", {**live, "spec": {**live["spec"], "maxUnavailable": "50%"}})
    assert evicted_at_once(judged(observed)) == 2
