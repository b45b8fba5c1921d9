"""Tests for consecutive upgrades, where etcd cannot read log entries from two minor versions earlier."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import AddMember, Annotate, Apply, FillLog, MoveLeader
from etcd_operator.controllers.cluster.operations.rollout.restart import describe_rolling_restart
from etcd_operator.controllers.cluster.state.applied.upgrade import UPGRADE_SNAPSHOT_ENTRIES, with_frequent_snapshots
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import Member
from support.builders import (
    edited,
    make_applied,
    make_state,
    no_response,
    observation,
    with_answer,
    with_object,
    with_pod,
    with_spec,
)
from support.plans import only_step, plan_for
from support.records import record_fields
from support.status import status_for
from unit.controllers.cluster.operations.builders import apply_next_plan, sync_objects
from unit.controllers.cluster.state.builders import restart_with_new_uid

TLS = {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}}


def with_versions(observed: Observation, version: str, storage: str, *, leader: str = "a-0") -> Observation:
    """Make all members report this etcd version and storage version."""
    leads = observed.answers[leader].status
    assert leads is not None
    for member, response in observed.answers.items():
        assert response.status is not None
        status = replace(response.status, version=version, storage_version=storage, leader_id=leads.member_id)
        observed = with_answer(observed, member, replace(response, status=status))
    return observed


def simulate_rollout(observed: Observation, version: str, storage: str) -> Observation:
    """Simulate a rolling restart to this version, with a-0 last, including any required snapshots."""
    observed = with_versions(observed, version, storage)
    for member in ("a-1", "a-2"):
        observed = sync_objects(restart_with_new_uid(observed, member))
    step = only_step(observed)
    assert isinstance(step, MoveLeader)
    observed = sync_objects(restart_with_new_uid(with_versions(observed, version, storage, leader=step.member), "a-0"))
    if plan_for(observed).rule == "pad_raft_log":
        observed = applied_up_to(observed, make_state(observed).applied.log_index)
    return apply_records(observed)


def applied_up_to(observed: Observation, index: int, *members: str) -> Observation:
    """Set the applied index of these members (default: all)."""
    for member in members or tuple(observed.answers):
        item = observed.answers[member]
        assert item.status is not None
        status = replace(item.status, raft_index=index, raft_applied_index=index)
        observed = with_answer(observed, member, replace(item, status=status))
    return observed


def apply_records(observed: Observation) -> Observation:
    """Apply the planned claim annotations, then the resulting object updates."""
    for step in plan_for(observed).steps:
        if isinstance(step, Annotate):
            marks = dict(step.annotations)
            observed = edited(
                observed,
                "claims",
                step.name,
                lambda claim: claim["metadata"]["annotations"].update(marks),  # noqa: B023
            )
    return sync_objects(observed)


def recorded_log_version(observed: Observation) -> str | None:
    return record_fields(observed.objects.config_maps["a-config"].raw).get("logVersion")


def from_3_5() -> Observation:
    """Build a cluster that was created on 3.5, has just been upgraded to 3.6, and requests 3.7."""
    observed = with_versions(with_spec(observation(version="3.5.37", tls=TLS), version="3.6.18"), "3.5.37", "3.5.0")
    observed = simulate_rollout(observed, "3.6.18", "3.5.0")
    assert (plan_for(observed).rule, recorded_log_version(observed)) == ("steady_state", "3.5.37")
    return with_spec(observed, version="3.7.5")


@pytest.mark.merge
def test_members_that_ran_3_5_restart_on_3_6_once_more_before_3_7() -> None:
    observed = with_versions(from_3_5(), "3.6.18", "3.6.0")
    message = describe_rolling_restart(make_state(observed))
    assert message is not None
    assert (
        "0 of 3 are done (0%). The members first restart on 3.6.18, because 3.7.5 cannot read logs of 3.5.37" in message
    )
    observed = simulate_rollout(observed, "3.6.18", "3.6.0")
    assert (make_state(observed).applied.spec.version, recorded_log_version(observed)) == ("3.6.18", None)
    assert "0 of 3 are done (0%). The spec changed (spec.version)." in (
        describe_rolling_restart(make_state(observed)) or ""
    )
    observed = simulate_rollout(observed, "3.7.5", "3.6.0")
    assert (make_state(observed).applied.spec.version, recorded_log_version(observed)) == ("3.7.5", None)
    assert plan_for(observed).rule == "steady_state"


@pytest.mark.parametrize("storage", ["3.5.0", None])
def test_upgrade_waits_for_storage_version(storage: str | None) -> None:
    observed = with_versions(from_3_5(), "3.6.18", "3.6.0")
    status = observed.answers["a-2"].status
    assert status is not None
    late = replace(observed.answers["a-2"], status=replace(status, storage_version=storage))
    assert plan_for(observed).steps
    waiting = with_answer(observed, "a-2", late)
    assert not plan_for(waiting).steps
    message = "spec.version: The members restart after etcd has migrated the storage of all members to 3.6."
    assert status_for(make_state(waiting)).pending_changes == (message,)


def after_extra_restart() -> Observation:
    """Build the state after the extra restart on 3.6, between 3.5 and 3.7. The logs have 100 entries."""
    observed = restart_followers(with_versions(from_3_5(), "3.6.18", "3.6.0"))
    return sync_objects(restart_with_new_uid(observed, "a-0"))


@pytest.mark.merge
def test_upgrade_to_3_7_waits_for_snapshots_on_all_members() -> None:
    observed = after_extra_restart()
    applied = make_state(observed).applied
    assert applied.other_specs[applied.target_hash].options.snapshot_count == UPGRADE_SNAPSHOT_ENTRIES
    assert applied.log_index == 100 + UPGRADE_SNAPSHOT_ENTRIES + 1
    step = only_step(observed)
    assert isinstance(step, FillLog)
    assert (step.via_member, step.entries) == ("a-1", UPGRADE_SNAPSHOT_ENTRIES + 1)
    assert "3 of 3 are done (99%). The members first restart on 3.6.18" in (
        describe_rolling_restart(make_state(observed)) or ""
    )
    late = applied_up_to(observed, applied.log_index, "a-0", "a-1")
    assert (plan_for(late).rule, recorded_log_version(late)) == ("wait_for_operations", "3.5.37")
    assert plan_for(late).waiting.endswith("a Raft snapshot, which the upgrade requires.")
    observed = apply_records(applied_up_to(late, applied.log_index, "a-2"))
    assert (make_state(observed).applied.spec.version, recorded_log_version(observed)) == ("3.6.18", None)
    assert make_state(observed).applied.spec.options.snapshot_count == UPGRADE_SNAPSHOT_ENTRIES
    observed = simulate_rollout(observed, "3.7.5", "3.6.0")
    assert make_state(observed).applied.spec.options.snapshot_count == 2000
    assert make_state(observed).applied.log_index == 0


@pytest.mark.merge
def test_member_outage_resets_snapshot_target_index() -> None:
    observed = applied_up_to(after_extra_restart(), 150)
    away = sync_objects(with_answer(with_pod(observed, "a-2", ready=False), "a-2", no_response(ErrorKind.REFUSED)))
    assert make_state(away).applied.log_index == 0
    assert not [step for step in plan_for(away).steps if isinstance(step, FillLog)]
    assert (
        make_state(sync_objects(applied_up_to(observed, 170))).applied.log_index == 100 + UPGRADE_SNAPSHOT_ENTRIES + 1
    )
    again = sync_objects(applied_up_to(with_object(away, "pods", observed.objects.pods["a-2"].raw), 170, "a-0", "a-1"))
    again = sync_objects(applied_up_to(with_answer(again, "a-2", observed.answers["a-2"]), 170))
    assert make_state(again).applied.log_index == 170 + UPGRADE_SNAPSHOT_ENTRIES + 1


def test_lower_user_snapshot_count_is_kept() -> None:
    assert with_frequent_snapshots(make_applied(options={"snapshotCount": 50}).spec).options.snapshot_count == 50


@pytest.mark.merge
def test_canceled_upgrade_restores_snapshot_count() -> None:
    observed = with_spec(
        simulate_rollout(with_versions(from_3_5(), "3.6.18", "3.6.0"), "3.6.18", "3.6.0"), version="3.6.18"
    )
    applied = make_state(observed).applied
    assert applied.other_specs[applied.target_hash].options.snapshot_count == 2000
    assert plan_for(observed).steps


def restart_followers(observed: Observation) -> Observation:
    """Restart the followers and move leadership away from a-0, which restarts next."""
    for member in ("a-1", "a-2"):
        observed = sync_objects(restart_with_new_uid(observed, member))
    step = only_step(observed)
    assert isinstance(step, MoveLeader)
    return with_leader(observed, step.member)


def with_leader(observed: Observation, leader: str) -> Observation:
    leader_status = observed.answers[leader].status
    assert leader_status is not None
    for member, response in observed.answers.items():
        assert response.status is not None
        status = replace(response.status, leader_id=leader_status.member_id)
        observed = with_answer(observed, member, replace(response, status=status))
    return observed


def adds_member(observed: Observation) -> bool:
    return any(isinstance(step, AddMember) for step in plan_for(observed).steps)


def test_no_member_joins_before_last_restart() -> None:
    observed = with_versions(
        with_spec(observation(version="3.5.37", tls=TLS), version="3.6.18", members=5), "3.5.37", "3.5.0"
    )
    observed = restart_followers(observed)
    while isinstance(plan_for(observed).steps[0], Apply):  # a-0 gets its new file while its old pod still runs.
        observed = apply_next_plan(observed)
        assert not adds_member(observed)
    back = sync_objects(restart_with_new_uid(observed, "a-0"))
    for starting in (with_answer(back, "a-0", no_response(ErrorKind.REFUSED)), back):
        starting = sync_objects(with_pod(starting, "a-0", ready=False, uid="new"))
        assert make_state(starting).applied.spec.version == "3.5.37"
        assert not adds_member(starting), "it would join on 3.5, where etcd may have raised its version"
    assert adds_member(apply_records(with_versions(back, "3.6.18", "3.5.0", leader="a-1")))


@pytest.mark.merge
def test_no_member_joins_between_3_6_and_3_7_restarts() -> None:
    observed = restart_followers(with_versions(with_spec(from_3_5(), members=5), "3.6.18", "3.6.0"))
    assert not adds_member(restart_with_new_uid(observed, "a-0"))


def test_target_revision_is_kept_while_a_member_is_down() -> None:
    observed = with_versions(from_3_5(), "3.6.18", "3.6.0")
    observed = sync_objects(restart_with_new_uid(observed, "a-1"))
    target = make_state(observed).applied.target_hash
    away = with_answer(observed, "a-1", no_response())
    assert make_state(away).applied.target_hash == target != make_state(away).applied.template_hash
    assert "Waiting for a-1 to become ready" in (describe_rolling_restart(make_state(away)) or "")


def test_cluster_created_on_3_6_upgrades_directly() -> None:
    observed = with_versions(with_spec(observation(version="3.6.18", tls=TLS), version="3.7.5"), "3.6.18", "3.6.0")
    observed = simulate_rollout(observed, "3.7.5", "3.6.0")
    assert (make_state(observed).applied.spec.version, recorded_log_version(observed)) == ("3.7.5", None)


def test_only_replacements_are_added_during_upgrade() -> None:
    wanted = with_spec(observation(version="3.6.18", tls=TLS), version="3.7.5", members=5)
    observed = sync_objects(restart_with_new_uid(with_versions(wanted, "3.6.18", "3.6.0"), "a-1"))
    listed = observed.answers["a-0"].members
    assert listed is not None

    def as_listed(members: tuple[Member, ...]) -> Observation:
        answers = {
            name: replace(item, members=replace(listed, members=members))
            for name, item in observed.answers.items()
            if name != "a-2"
        }
        return sync_objects(replace(observed, answers={**answers, "a-2": no_response()}))

    left = tuple(item for item in listed.members if item.name != "a-2")
    assert [step.member for step in plan_for(as_listed(left)).steps if isinstance(step, AddMember)] == ["a-2"]
    learner = replace(next(item for item in listed.members if item.name == "a-2"), id=0x99, is_learner=True)
    assert not adds_member(as_listed((*left, learner)))


def test_upgrade_cannot_be_reverted_once_all_members_run_it() -> None:
    observed = with_versions(with_spec(observation(version="3.6.18", tls=TLS), version="3.7.5"), "3.6.18", "3.6.0")
    observed = restart_with_new_uid(restart_followers(observed), "a-0")
    late = with_spec(
        with_pod(with_versions(observed, "3.7.5", "3.6.0"), "a-0", ready=False, uid="last"), version="3.6.18"
    )
    problem = make_state(late).version_problem
    assert problem is not None
    assert "without consent. Set spec.version back to 3.7.5" in problem.message
    assert make_state(late).applied.target_hash == make_state(late).applied.hash_of("a-0")
    assert plan_for(late).steps == plan_for(with_spec(late, version="3.7.5")).steps
    last = late.answers["a-0"].status
    assert last is not None
    older = with_answer(late, "a-0", replace(late.answers["a-0"], status=replace(last, version="3.6.18")))
    assert make_state(older).version_problem is None
    assert make_state(older).applied.target_hash == make_state(older).applied.template_hash
