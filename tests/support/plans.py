"""Helpers that run the cluster planner on an observation."""

from typing import Any

from etcd_operator.controllers.cluster.operations.common.steps import Apply, Plan
from etcd_operator.controllers.cluster.operations.order import decide
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import live, make_state, with_object


def plan_for(observed: Observation) -> Plan:
    """Return the plan, including the name of the rule that produced it."""
    return plan(make_state(observed))


def only_step(observed: Observation) -> Any:
    """Return the plan's step, and fail unless there is exactly one."""
    (step,) = plan_for(observed).steps
    return step


def apply_plans(observed: Observation) -> Observation:
    """Simulate up to five reconciles, for as long as the plan contains only Apply steps."""
    for _ in range(5):
        steps = plan_for(observed).steps
        applies = [step for step in steps if isinstance(step, Apply)]
        if not applies or len(applies) < len(steps):
            return observed
        kinds = {
            "ConfigMap": "config_maps",
            "StatefulSet": "stateful_sets",
            "PodDisruptionBudget": "disruption_budgets",
            "NetworkPolicy": "network_policies",
        }
        for step in applies:
            observed = with_object(observed, kinds[step.manifest["kind"]], live(step.manifest))
    return observed


def plan(state: ClusterState) -> Plan:
    """Return the next steps for a cluster without rejected writes."""
    return decide(state, {}).plan
