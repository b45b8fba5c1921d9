"""Tests for interactions between the rules of different operations."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    Apply,
    Delete,
    Outcome,
    Plan,
    RemoveMember,
    Step,
)
from etcd_operator.controllers.cluster.operations.storage.progress import describe_volume_problem
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from support.builders import (
    NOW,
    annotated,
    claim,
    edited,
    make_applied,
    make_state,
    no_response,
    observation,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.lists import without_member
from support.plans import apply_plans, plan
from support.records import edited_record, record_fields
from support.status import degraded_condition
from unit.controllers.cluster.operations import builders as restart
from unit.controllers.cluster.operations.healing import builders as healing
from unit.controllers.cluster.operations.recovery import builders as recovery
from unit.controllers.cluster.operations.storage import builders as growth

LATELY, LONG_AGO = timestamp(NOW - timedelta(seconds=20)), timestamp(NOW - timedelta(hours=3))


def steps(observed: Observation) -> tuple[Step, ...]:
    return plan(make_state(observed)).steps


def deleted_claim_names(made: Iterable[Step]) -> set[str]:
    return {step.name for step in made if isinstance(step, Delete) and step.kind == "PersistentVolumeClaim"}


def corrupt(observed: Observation) -> Observation:
    """Raise a corruption alarm that names no member."""
    for name, answer in observed.answers.items():
        if answer.status is not None:
            observed = with_answer(
                observed, name, replace(answer, status=replace(answer.status, errors=("alarm:CORRUPT",)))
            )
    return observed


# --- volumes ----------------------------------------------------------------------------------------------------------


def test_corruption_blocks_deletion_of_small_volume() -> None:
    observed = growth.without_member(growth.unexpandable(), "a-1")
    assert deleted_claim_names(steps(observed)) == {"data-a-1"}
    assert not deleted_claim_names(steps(corrupt(observed))), "this member may have the correct data"


@pytest.mark.parametrize(("keep", "goes"), [("168h", False), ("Forever", False), ("1h", True)])
def test_small_volume_is_kept_until_old_data_expires(keep: str, goes: bool) -> None:
    retained = f"before={timestamp(NOW - timedelta(hours=1))}"
    observed = with_spec(growth.unexpandable(), healing={"oldDataRetention": keep})
    observed = annotated(observed, "claims", "data-a-1", old_data=retained)
    observed = replace(observed, agent_image="operator:1")
    assert bool(deleted_claim_names(steps(growth.without_member(observed, "a-1")))) is goes
    assert ("while it holds old data (before)" in (describe_volume_problem(make_state(observed)) or "")) is not goes
    chosen = [step.member for step in steps(observed) if isinstance(step, RemoveMember)]
    assert (chosen == ["a-1"]) is goes, "a follower without old data goes first"


def test_corruption_blocks_volume_deletion_after_scale_down() -> None:
    observed = observation(storage={"deletionPolicy": "Delete"})
    for name in ("a-1", "a-2"):
        observed = without_member(observed, name)
    observed = with_spec(replace(observed, answers={"a-0": observed.answers["a-0"]}), members=1)
    observed = annotated(without(apply_plans(observed), "pods", "a-1", "a-2"), "claims", "data-a-0", members="a-0")
    assert deleted_claim_names(steps(observed)) == {"data-a-1", "data-a-2"}
    assert not deleted_claim_names(steps(corrupt(observed)))
    retained = annotated(observed, "claims", "data-a-1", old_data="before=2026-11-20T12:00:00Z")
    assert [step.name for step in steps(retained) if isinstance(step, Annotate)] == ["data-a-1"]
    assert not [step for step in steps(corrupt(retained)) if isinstance(step, Annotate)]


def test_volume_retained_by_quorum_recovery_is_not_deleted() -> None:
    observed = observation(members=1, storage={"deletionPolicy": "Delete"})
    of_three = replace(make_applied(), cluster_id=make_state(observed).applied.cluster_id)
    retained = claim(of_three, "a-1", **{n.MEMBER_STATE: "removed"})
    assert not deleted_claim_names(steps(with_object(observed, "claims", retained)))


# --- unreachable members ----------------------------------------------------------------------------------------------


def with_unreachable_members(observed: Observation, *members: str) -> Observation:
    for name in members:
        observed = healing.with_unhealthy_interval(
            healing.with_unhealthy_member(observed, name, place=healing.NODE_NOT_READY), name
        )
    return observed


def test_unreachable_member_is_replaced_during_blocked_scale_down() -> None:
    observed = with_spec(with_unreachable_members(observation(members=5), "a-0", "a-1"), members=3)
    next_plan = plan(make_state(observed))
    assert next_plan.rule == "replace_unhealthy_member"


def test_unreachable_member_is_replaced_during_blocked_scale_up() -> None:
    observed = with_spec(with_unreachable_members(observation(), "a-1"), members=5)
    assert plan(make_state(observed)).rule == "replace_unhealthy_member"


def test_past_replacement_deadline_is_not_reported() -> None:
    observed = with_unreachable_members(observation(), "a-1", "a-2")
    message = degraded_condition(
        make_state(with_spec(observed, healing={"replaceAfter": "2h"})), Outcome(plan=Plan())
    ).message
    assert "unless it recovers by" in message
    message = degraded_condition(
        make_state(with_spec(with_unreachable_members(observation(members=5), "a-1"), members=5)), Outcome(plan=Plan())
    ).message
    assert "will replace a-1 as soon as that is safe for the quorum" in message


@pytest.mark.parametrize(("since", "planned"), [(LATELY, True), (LONG_AGO, False)])
def test_stuck_terminating_pod_stops_counting_as_planned_restart(since: str, planned: bool) -> None:
    observed = restart.apply_next_plan(restart.apply_next_plan(restart.with_changed_option()))
    observed = with_pod(with_answer(observed, "a-1", no_response()), "a-1", deletionTimestamp=since)
    condition = degraded_condition(make_state(observed), Outcome(plan=Plan()))
    assert (condition.reason == "RestartingMembers") is planned, condition


# --- quorum recovery --------------------------------------------------------------------------------------------------


def test_recovery_waits_for_stateful_set_observed_generation() -> None:
    def generations(manifest: Manifest) -> None:
        manifest["metadata"]["generation"] = 2
        manifest["status"] = {"observedGeneration": 1}

    late = edited(recovery.recovery_in_state("Stopping"), "stateful_sets", "a", generations)
    assert not steps(late)
    assert "Waiting for the StatefulSet controller" in plan(make_state(late)).waiting
    known = edited(late, "stateful_sets", "a", lambda manifest: manifest["status"].update(observedGeneration=2))
    assert steps(known)


def test_recovery_cannot_be_canceled_after_member_records_change() -> None:
    def apart(manifest: Manifest) -> None:
        annotations = manifest["metadata"]["annotations"]
        annotations[n.CLUSTER_RECORD] = edited_record(
            manifest, recovery=record_fields(manifest)["recovery"] | {"irreversible": True}
        )

    observed = edited(
        recovery.with_recovery_spec(recovery.recovery_in_state("Stopping")), "config_maps", "a-config", apart
    )
    (step,) = steps(observed)
    assert isinstance(step, Apply)
    assert recovery.record_of(step.manifest)["member"] == "a-2", "the StatefulSet follows the unchanged record"


def test_previous_recovery_pod_is_deleted_while_stopping() -> None:
    observed = with_object(recovery.recovery_in_state("Stopping"), "other_pods", recovery.live_recovery_pod())
    (step,) = steps(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-2-recovery")
