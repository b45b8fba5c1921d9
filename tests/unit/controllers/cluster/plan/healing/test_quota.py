"""What is done and told when etcd's database has reached its quota, and before that."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    CommitDatabase,
    Defragment,
    DisarmAlarm,
    MoveLeader,
    Outcome,
    Plan,
)
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.available import available
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.controllers.cluster.status.summary import summary
from etcd_operator.core.etcd.model import Alarm, AlarmKind
from support.builders import answer, blueprint, down, judged, observation
from support.plans import planned, the_step

GI = 2**30
ALARM = "memberID:17 alarm:NOSPACE "  # a-1, whose ID is 0x11


def sized(*sizes: tuple[float, float], errors: tuple[str, ...] = (ALARM,)) -> Observation:
    """Three members with a quota of 2Gi; of each the size of its database, and how much of that is in use, in GiB."""
    made = blueprint()
    answers = {
        name: answer(made, name, db_size=int(size * GI), db_size_in_use=int(in_use * GI), errors=errors)
        for name, (size, in_use) in zip(made.members, sizes, strict=True)
    }
    return replace(observation(), answers=answers)


def told(observed: Observation) -> str:
    known = judged(observed)
    needs_attention = degraded(known, Outcome(plan=Plan()))
    assert available(known).reason == needs_attention.reason == "NoSpaceAlarm"
    assert (available(known).status, needs_attention.status) == ("False", "True")
    assert summary(known, Outcome(plan=plan(known))) == "No writes: the quota of 2Gi is used up"
    return available(known).message


def test_members_give_back_what_is_not_in_use_one_by_one_and_the_leader_last() -> None:
    observed = sized((2, 1), (2, 1), (2, 1))
    assert "after the operator has defragmented the members" in told(observed)
    step = the_step(observed)
    assert isinstance(step, Defragment)
    assert (step.member, step.through) == ("a-1", "a-1")
    assert step.reason == "its database takes 2048Mi of its quota of 2Gi, and only 1024Mi of that is in use"
    last = the_step(sized((2, 1), (1, 1), (1, 1)))
    assert isinstance(last, MoveLeader)
    assert (last.member, last.through) == ("a-1", "a-0")


def test_the_alarm_is_taken_back_once_all_have_room() -> None:
    step = the_step(sized((1, 1), (1.7, 1), (1, 1)))
    assert isinstance(step, DisarmAlarm)
    assert step.alarm == Alarm(member_id=0x11, kind=AlarmKind.NOSPACE)
    assert step.reason == "there is room in its quota of 2Gi again"


def test_no_alarm_is_taken_back_while_the_members_data_differs() -> None:
    """With the last alarm of either kind, etcd 3.5 takes writes again."""
    differs = (ALARM, "alarm:CORRUPT ")
    for observed in (sized((1, 1), (1, 1), (1, 1), errors=differs), sized((2, 1), (2, 1), (2, 1), errors=differs)):
        assert planned(observed).steps == ()


def test_a_member_that_was_defragmented_in_vain_is_let_alone() -> None:
    observed = replace(sized((1, 1), (2, 1), (2, 1)), defragmented={"a-1": None})
    step = the_step(observed)
    assert isinstance(step, Defragment)
    assert step.member == "a-2"
    observed = replace(sized((1, 1), (2, 1), (1, 1)), defragmented={"a-1": None, "a-2": None})
    assert planned(observed).steps == ()
    assert "defragmenting a-1 gave nothing back" in told(observed)
    assert "raise spec.storage.size" in told(observed)


def test_what_is_in_use_is_the_users_business() -> None:
    observed = sized((2, 1.9), (2, 1.9), (2, 1.9))
    assert isinstance(the_step(observed), CommitDatabase)  # somebody may have compacted
    assert "raise spec.options.quotaBackendBytes, or delete keys and compact the history" in told(observed)
    assert progressing(judged(observed), Outcome(plan=plan(judged(observed)))).status == "False"


def test_no_member_is_kept_busy_while_another_is_away() -> None:
    observed = down(sized((2, 1), (2, 1), (2, 1)), "a-2")
    assert not any(isinstance(step, CommitDatabase | Defragment | DisarmAlarm) for step in planned(observed).steps)


@pytest.mark.parametrize(("size", "reason"), [(1.5, "AllHealthy"), (1.7, "NearlyFull")])
def test_it_is_told_before_the_quota_is_used_up(size: float, reason: str) -> None:
    known = judged(sized((1, 1), (size, 1), (1, 1), errors=()))
    assert available(known).status == "True"
    found = degraded(known, Outcome(plan=Plan()))
    assert (found.status, found.reason) == ("False", reason)
    if reason == "NearlyFull":
        assert found.message.startswith("the database of a-1 takes more than 80% of its quota of 2Gi")
