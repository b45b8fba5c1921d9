"""Tests that combinations of rules neither disrupt two members at once nor deadlock."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import AddMember, Apply, Delete, MoveLeader, RemoveMember
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import Member
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NAMES,
    NOW,
    annotated,
    edited,
    leaderless,
    make_applied,
    make_state,
    no_response,
    observation,
    pod,
    terminated,
    with_answer,
    with_object,
    with_record,
    with_spec,
    with_warning_event,
    without,
    without_status,
)
from support.lists import reported_member_list, with_learners, with_member_list, without_member
from support.plans import apply_plans, only_step, plan, plan_for
from support.records import record_fields
from unit.controllers.cluster.operations.builders import (
    BAD_FILE,
    OPTIONS,
    apply_next_plan,
    simulate_restart,
    sync_objects,
    with_changed_option,
)

OUT_OF_MEMORY = {"terminated": {"exitCode": 137, "reason": "OOMKilled", "message": ""}}


def terminating(observed: Observation, member: str) -> Observation:
    return edited(observed, "pods", member, lambda pod_: pod_["metadata"].update(deletionTimestamp=NOW.isoformat()))


def with_crashing_pod(observed: Observation, member: str, state: dict[str, Any] | None = None) -> Observation:
    """Make the member's existing pod crash."""
    before = observed.objects.pods[member].metadata
    marks = {"uid": before["uid"], "annotations": before["annotations"]}
    new_pod = pod(member, state=state or terminated(BAD_FILE), ready=False, **marks)
    return with_answer(with_object(observed, "pods", new_pod), member, None)


def halted_rollout() -> Observation:
    """Build a rolling restart that is halted because a-1 crashes with the change."""
    return with_crashing_pod(sync_objects(simulate_restart(with_changed_option(), "a-1")), "a-1")


def test_terminating_member_blocks_rollout_even_if_responsive() -> None:
    observed = sync_objects(apply_next_plan(apply_next_plan(with_changed_option())))
    observed = terminating(observed, "a-1")
    plan = plan_for(observed)
    assert plan.steps == ()
    assert plan.waiting.endswith(
        "0 of 3 are done (0%). The spec changed (spec.options.snapshotCount). "
        "Waiting for a-1 to become ready. Pod a-1 is terminating."
    )


def test_failed_change_does_not_spread_to_member_that_lost_its_pod() -> None:
    starting = pod("a-2", state={"waiting": {"reason": "ContainerCreating"}}, ready=False, uid="new")
    for observed in (without(halted_rollout(), "pods", "a-2"), with_object(halted_rollout(), "pods", starting)):
        assert not any(
            isinstance(step, Apply) and step.manifest["kind"] == "ConfigMap" for step in plan_for(observed).steps
        )


@pytest.mark.parametrize("how", ["leaderless", "silent"])
def test_leaderless_or_unresponsive_members_are_not_restarted(how: str) -> None:
    observed = with_changed_option()
    for member in list(observed.answers):
        observed = with_answer(
            observed, member, no_response() if how == "silent" else leaderless(observed.answers[member])
        )
    assert plan_for(observed).steps == ()


def test_oom_killed_members_are_updated_one_at_a_time() -> None:
    observed = with_spec(observation(), resources={"requests": {"memory": "1Gi"}})
    for member in list(observed.answers):
        observed = with_crashing_pod(observed, member, OUT_OF_MEMORY)
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    assert step.reason.startswith("Member a-0 restarts next")
    observed = sync_objects(simulate_restart(observed, "a-0"))
    starting = edited(observed, "pods", "a-0", lambda pod: pod["status"]["containerStatuses"][0].update(started=False))
    assert plan_for(starting).steps == (), "the first member must start before the second gets an unverified change"
    (step,) = plan_for(observed).steps  # Without a quorum, a-0 does not respond after its restart.
    assert step.reason.startswith("Member a-1 restarts next")


def test_rollout_switches_to_member_that_needs_the_change() -> None:
    observed = apply_next_plan(with_spec(observation(), resources={"requests": {"memory": "1Gi"}}))
    observed = sync_objects(with_crashing_pod(observed, "a-2", OUT_OF_MEMORY))
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    assert step.reason.startswith("Member a-2 restarts next")


def test_reverted_change_is_not_applied_to_template() -> None:
    """If the API server rejected the change, it would reject every retry too."""
    observed = apply_next_plan(with_changed_option())
    assert only_step(observed).manifest["kind"] == "StatefulSet"
    observed = with_spec(observed, options={})
    template = only_step(observed).manifest["spec"]["template"]
    assert template["metadata"]["annotations"][n.TEMPLATE_HASH] == make_applied().template_hash
    step = only_step(sync_objects(observed))
    assert step.manifest["kind"] == "ConfigMap", "only the member's configuration file is reverted"
    assert "snapshot-count: 5000" not in step.manifest["data"]["a-1.yaml"]


def test_invalid_spec_does_not_revert_updated_members() -> None:
    observed = sync_objects(simulate_restart(with_changed_option(), "a-1"))
    observed = with_spec(observed, options={**OPTIONS, "extra": {"no-such-thing": 1}})
    assert plan_for(observed).steps == ()


def test_members_with_deleted_claims_are_replaced_one_at_a_time() -> None:
    observed = observation()
    for member in NAMES.members(3):
        observed = edited(observed, "claims", f"data-{member}", _mark_terminating)
    (step,) = plan_for(observed).steps
    assert isinstance(step, MoveLeader | RemoveMember)
    plan = plan_for(without_member(observed, "a-1"))
    assert [(type(step), getattr(step, "name", "")) for step in plan.steps] == [(AddMember, ""), (Delete, "a-1")]
    plan = plan_for(with_learners(without_member(observed, "a-1"), "a-1"))
    assert not any(isinstance(step, RemoveMember | MoveLeader) for step in plan.steps)


def _mark_terminating(manifest: Manifest) -> None:
    manifest["metadata"]["deletionTimestamp"] = EARLIER


def test_old_pod_failure_does_not_remove_replacement() -> None:
    lost = '{"level":"panic","msg":"tocommit(9) is out of range [lastIndex(3)]. Was the raft log corrupted?"}'
    observed = with_crashing_pod(observation(), "a-1", terminated(lost))
    observed = apply_plans(with_learners(without_member(observed, "a-1"), "a-1"))
    (step,) = plan_for(observed).steps
    assert isinstance(step, Delete)
    assert step.kind == "Pod"


def test_scale_down_works_when_learner_pods_are_rejected() -> None:
    observed = apply_plans(with_learners(with_spec(observation(members=5), members=7), "a-5", "a-6"))
    observed = with_warning_event(observed, "StatefulSet", "a", "FailedCreate", "exceeded quota")
    assert "a-5" in [member.name for member in make_state(observed).membership.unhealthy]
    (step,) = plan_for(with_spec(observed, members=3)).steps
    assert isinstance(step, RemoveMember)


def test_externally_added_member_blocks_scale_up() -> None:
    observed = with_spec(observation(), members=5)
    unowned = Member(id=0x99, name="b-9", peer_urls=("https://b-9:2380",), client_urls=("https://b-9:2379",))
    before = reported_member_list(observed)
    observed = with_member_list(observed, replace(before, members=(*before.members, unowned)))
    plan = plan_for(observed)
    assert plan.steps == ()
    assert "which the operator did not add to etcd" in plan.waiting


def test_adoption_finds_initial_directory_after_member_replacement() -> None:
    observed = without_status(observation())
    for kind in ("stateful_sets", "config_maps", "pods"):
        observed = without(observed, kind)
    observed = replace(observed, answers={})
    observed = annotated(observed, "claims", "data-a-0", data_directory="abc0", member_id="abc0")
    observed = edited(observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(annotations={}))
    applied = make_state(observed).applied
    assert {name: applied.member_record(name).directory_id for name in applied.members} == {
        "a-0": "abc0",
        "a-1": "first",
        "a-2": "first",
    }


def test_pods_without_template_hash_are_not_restarted() -> None:
    observed = observation()
    for member in NAMES.members(3):
        observed = annotated(observed, "pods", member, template_hash=None)
    assert plan_for(observed).rule == "steady_state"


def test_removing_restart_annotation_restarts_no_member() -> None:
    observed = observation()
    for kind, name in (("config_maps", "a-config"), ("stateful_sets", "a")):
        observed = with_record(observed, kind, name, restart="yesterday")
    assert make_state(observed).applied.target_hash == make_applied().template_hash
    assert not any(isinstance(step, Delete) for step in plan(make_state(observed)).steps)
    assert "restart" in record_fields(observed.objects.config_maps["a-config"].raw)
