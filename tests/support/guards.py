"""Tests one guard of a cluster rule at a time. `support.given` has the changes.

Guards shadow each other, so these tests call a rule directly: once as a control, and once with one more change.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Apply, Plan, Step
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.names import Manifest
from support.builders import make_state, observation
from support.records import record_fields


@dataclass(frozen=True)
class Change:
    """A difference from the healthy cluster. `+` combines two.

    Attributes:
        observed: Edits the observation, from which the state is then derived.
        derived: Edits the derived state, so that no other value follows. This isolates a guard that another shadows.
    """

    observed: Callable[[Observation], Observation] = lambda observed: observed
    derived: Callable[[ClusterState], ClusterState] = lambda state: state

    def __add__(self, other: "Change") -> "Change":
        return Change(
            lambda observed: other.observed(self.observed(observed)), lambda state: other.derived(self.derived(state))
        )


HEALTHY = Change()


def state_with(change: Change) -> ClusterState:
    return change.derived(make_state(change.observed(observation())))


def cases(**changes: Change) -> pytest.MarkDecorator:
    """Run a test once for each named change."""
    return pytest.mark.parametrize("change", changes.values(), ids=list(changes))


def assert_prevents(change: Change, rule: Callable[[ClusterState], object], base: Change = HEALTHY) -> None:
    """Check that the rule has steps or a true result for `base`, and no longer after the change."""
    control = rule(state_with(base))
    assert _applies(control), f"the control does not apply: {control}"
    result = rule(state_with(base + change))
    assert not _applies(result), f"the change has no effect: {result}"


def assert_causes(change: Change, rule: Callable[[ClusterState], object], base: Change = HEALTHY) -> None:
    """Check that the rule has steps or a true result only after the change."""
    control = rule(state_with(base))
    assert not _applies(control), f"the control already applies: {control}"
    result = rule(state_with(base + change))
    assert _applies(result), f"the change has no effect: {result}"


def _applies(result: object) -> bool:
    return bool(result.steps if isinstance(result, Plan) else result)


def steps_of(plan: Plan | None, kind: type[Step] = Step) -> list[Any]:
    return [step for step in plan.steps if isinstance(step, kind)] if plan else []


def written(plan: Plan | None, section: str) -> Manifest:
    """Return a section of the cluster record that the plan writes, or {} if it writes none."""
    records = (record_fields(step.manifest) for step in steps_of(plan, Apply))
    return next((record[section] for record in records if section in record), {})
