"""What the operator would do about an observation, for tests of its rules."""

from typing import Any

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Plan
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import judged, live, with_object


def planned(observed: Observation) -> Plan:
    """The plan, with the name of the rule that spoke."""
    return plan(judged(observed))


def the_step(observed: Observation) -> Any:
    """The only step of the plan."""
    (step,) = planned(observed).steps
    return step


def carried_out(observed: Observation) -> Observation:
    """The objects after the steps that are planned now were applied, round by round."""
    for _ in range(5):
        steps = planned(observed).steps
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
