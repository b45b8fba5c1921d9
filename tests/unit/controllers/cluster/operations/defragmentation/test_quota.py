"""Tests for a database that is near or at its quota."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import (
    CommitDatabase,
    DisarmAlarm,
    MoveLeader,
    Outcome,
    Plan,
)
from etcd_operator.controllers.cluster.operations.defragmentation.runs import Defragment
from etcd_operator.controllers.cluster.state.observation import Observation, RequestResult
from etcd_operator.core.etcd.model import Alarm, AlarmKind
from support.builders import answer, down, make_applied, make_state, observation
from support.plans import only_step, plan, plan_for
from support.status import (
    available_condition,
    degraded_condition,
    progressing_condition,
    status_for,
    with_reported_status,
)

GI = 2**30
ALARM = "memberID:17 alarm:NOSPACE "  # a-1, whose ID is 0x11


def with_db_sizes(*sizes: tuple[float, float], errors: tuple[str, ...] = (ALARM,)) -> Observation:
    """Build three members with a 2Gi quota. Each pair is a member's database size and size in use, in GiB."""
    applied = make_applied()
    answers = {
        name: answer(applied, name, db_size=int(size * GI), db_size_in_use=int(in_use * GI), errors=errors)
        for name, (size, in_use) in zip(applied.members, sizes, strict=True)
    }
    return replace(observation(), answers=answers)


def alarm_message(observed: Observation) -> str:
    state = make_state(observed)
    needs_attention = degraded_condition(state, Outcome(plan=Plan()))
    assert available_condition(state).reason == needs_attention.reason == "NoSpaceAlarm"
    assert (available_condition(state).status, needs_attention.status) == ("False", "True")
    assert status_for(state).phase == "Unavailable"
    return available_condition(state).message


def test_full_members_are_defragmented_leader_last() -> None:
    observed = with_db_sizes((2, 1), (2, 1), (2, 1))
    assert "The operator must defragment the members" in alarm_message(observed)
    step = only_step(with_reported_status(observed))
    assert isinstance(step, Defragment)
    assert (step.member, step.via_member) == ("a-1", "a-1")
    last = only_step(with_db_sizes((2, 1), (1, 1), (1, 1)))
    assert isinstance(last, MoveLeader)
    assert (last.member, last.via_member) == ("a-1", "a-0")


def test_alarm_is_disarmed_when_all_members_have_space() -> None:
    step = only_step(with_db_sizes((1, 1), (1.7, 1), (1, 1)))
    assert isinstance(step, DisarmAlarm)
    assert step.alarm == Alarm(member_id=0x11, kind=AlarmKind.NOSPACE)
    assert step.reason == "The database is below its quota of 2Gi again."


def test_corruption_blocks_quota_remediation() -> None:
    """etcd 3.5 accepts writes again once the last alarm of either kind is disarmed."""
    differs = (ALARM, "alarm:CORRUPT ")
    for observed in (
        with_db_sizes((1, 1), (1, 1), (1, 1), errors=differs),
        with_db_sizes((2, 1), (2, 1), (2, 1), errors=differs),
    ):
        assert plan_for(with_reported_status(observed)).steps == ()


def test_ineffective_defragmentation_is_not_repeated() -> None:
    observed = with_reported_status(with_db_sizes((1, 1), (2, 1), (2, 1)))
    result = RequestResult(attempt=only_step(observed).attempt, error=None)
    observed = with_reported_status(replace(observed, last_result=result))
    assert plan_for(observed).steps == ()
    assert "Defragmenting a-1 freed no space" in alarm_message(observed)


def test_database_full_of_live_data_requires_user_action() -> None:
    observed = with_db_sizes((2, 1.9), (2, 1.9), (2, 1.9))
    assert isinstance(only_step(observed), CommitDatabase)  # A client may have compacted the history.
    assert "Raise spec.options.quotaBackendBytes, or delete keys and compact the history" in alarm_message(observed)
    assert "backup" not in alarm_message(observed)
    assert "A running backup may be the cause" in alarm_message(replace(observed, is_backup_running=True))
    assert progressing_condition(make_state(observed), Outcome(plan=plan(make_state(observed)))).status == "False"


def test_no_defragmentation_while_a_member_is_down() -> None:
    observed = down(with_reported_status(with_db_sizes((2, 1), (2, 1), (2, 1))), "a-2")
    assert not any(isinstance(step, CommitDatabase | Defragment | DisarmAlarm) for step in plan_for(observed).steps)


@pytest.mark.parametrize(("size", "reason"), [(1.5, "AllHealthy"), (1.7, "QuotaNearlyFull")])
def test_nearly_full_database_is_reported(size: float, reason: str) -> None:
    state = make_state(with_db_sizes((1, 1), (size, 1), (1, 1), errors=()))
    assert available_condition(state).status == "True"
    condition = degraded_condition(state, Outcome(plan=Plan()))
    assert (condition.status, condition.reason) == ("False", reason)
    if reason == "QuotaNearlyFull":
        assert condition.message.startswith("The database of a-1 takes more than 80% of its quota of 2Gi")
