"""Who is replaced when etcd raises its corruption alarm, when nobody is, and when the alarm is taken back."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    DisarmAlarm,
    MoveLeader,
    Outcome,
    Plan,
    RemoveMember,
)
from etcd_operator.controllers.cluster.plan.healing.corruption import disarm_alarms_that_are_over
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.plan.rollout import blocked_by
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.available import available
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.summary import summary
from etcd_operator.core.etcd.model import Alarm, AlarmKind, KeyHash, MemberList
from support.builders import answer, blueprint, down, judged, member_list, observation
from support.plans import planned, the_step

RIGHT, WRONG = KeyHash(revision=9, hash=1, compact_revision=3), KeyHash(revision=9, hash=2, compact_revision=3)


def alarmed(hashes: Mapping[str, KeyHash], *errors: str, listed: MemberList | None = None, **spec: str) -> Observation:
    """A cluster in which every member tells of these alarms."""
    made = blueprint(**spec)
    answers = {name: answer(made, name, listed=listed, errors=errors) for name in made.members}
    return replace(observation(**spec), answers=answers, hashes=hashes)  # type: ignore[arg-type]


def of(member: int, kind: str = "CORRUPT") -> str:
    return f"memberID:{0x10 + member} alarm:{kind} "


def told(observed: Observation) -> str:
    known = judged(observed)
    assert available(known).reason == degraded(known, Outcome(plan=Plan())).reason == "CorruptionAlarm"
    assert (available(known).status, degraded(known, Outcome(plan=Plan())).status) == ("False", "True")
    assert "differs" in summary(known, Outcome(plan=plan(known)))
    return available(known).message


ONE_DIFFERS = {"a-0": RIGHT, "a-1": WRONG, "a-2": RIGHT}


def test_the_member_that_the_alarm_names_and_the_keys_confirm_is_removed() -> None:
    observed = alarmed(ONE_DIFFERS, of(1))
    step = the_step(observed)
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id, step.through) == ("a-1", 0x11, "a-0")
    assert told(observed).endswith("a-1 differs from the others, and is replaced")


def test_a_corrupt_leader_hands_over_first() -> None:
    step = the_step(alarmed({"a-0": WRONG, "a-1": RIGHT, "a-2": RIGHT}, of(0)))
    assert isinstance(step, MoveLeader)
    assert step.through == "a-0"


@pytest.mark.parametrize(
    ("hashes", "errors", "words"),
    [
        (ONE_DIFFERS, ["alarm:CORRUPT"], ["it names no member", "those of a-1 are not"]),
        (ONE_DIFFERS, [of(2)], ["it names a-2", "those of a-1 are not"]),
        (ONE_DIFFERS, [of(1), of(2)], ["it names a-1 and a-2"]),
        (dict.fromkeys(ONE_DIFFERS, RIGHT), [of(1)], ["it names a-1", "the keys of a-0 and a-1 and a-2 are the same"]),
        ({"a-0": RIGHT, "a-1": WRONG}, [of(1)], ["no majority of the members was found"]),
        ({}, [of(1)], ["no majority of the members was found"]),
        (
            {"a-0": RIGHT, "a-1": WRONG, "a-2": replace(RIGHT, compact_revision=4)},
            [of(1)],
            ["no majority of the members was found"],
        ),
    ],
)
def test_whoever_is_not_proved_to_be_wrong_is_left_alone(
    hashes: dict[str, KeyHash], errors: list[str], words: list[str]
) -> None:
    observed = alarmed(hashes, *errors)
    assert planned(observed).steps == ()
    for each in (*words, "Nothing is done by itself", "etcdctl alarm disarm"):
        assert each in told(observed)


def test_where_etcd_names_nobody_the_one_that_a_majority_disagrees_with_is_removed() -> None:
    """etcd 3.5, all of whose alarms are so."""
    step = the_step(alarmed(ONE_DIFFERS, "alarm:CORRUPT", version="3.5.35"))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-1"
    for unclear in ({"a-0": RIGHT, "a-1": WRONG}, {"a-0": RIGHT, "a-2": RIGHT}, {}):
        assert planned(alarmed(unclear, "alarm:CORRUPT", version="3.5.35")).steps == ()


def test_nobody_restarts_while_data_differs() -> None:
    """The kubelet finds members ready for some seconds more."""
    observed = alarmed({}, "alarm:CORRUPT")
    assert "alarm CORRUPT" in blocked_by(judged(observed), judged(observed).membership.members[1])


def test_an_alarm_that_names_nobody_is_taken_back_once_all_have_the_same() -> None:
    members = member_list(blueprint())
    left = replace(members, members=tuple(each for each in members.members if each.name != "a-1"))
    same = alarmed({"a-0": RIGHT, "a-2": RIGHT}, "alarm:CORRUPT", listed=left, version="3.5.35")
    made = disarm_alarms_that_are_over(judged(same))
    assert made is not None
    (step,) = made.steps
    assert isinstance(step, DisarmAlarm)
    assert step.alarm == Alarm(member_id=0, kind=AlarmKind.CORRUPT)
    for unclear in ({"a-0": RIGHT}, {"a-0": RIGHT, "a-2": WRONG}, None):
        assert disarm_alarms_that_are_over(judged(replace(same, hashes=unclear))) is None


def test_a_member_that_gives_no_hash_is_wrong_if_the_others_agree() -> None:
    assert isinstance(the_step(alarmed({"a-0": RIGHT, "a-2": RIGHT}, of(1))), RemoveMember)


def test_nobody_is_removed_where_the_others_are_no_quorum() -> None:
    observed = alarmed({"a-0": RIGHT, "a-2": RIGHT}, of(1))
    assert not any(isinstance(step, RemoveMember) for step in planned(down(observed, "a-2")).steps)


def test_the_alarm_is_taken_back_once_its_member_is_removed_before_a_new_one_joins() -> None:
    members = member_list(blueprint())
    left = replace(members, members=tuple(each for each in members.members if each.name != "a-1"))
    observed = alarmed(ONE_DIFFERS, of(1), listed=left)
    step = the_step(observed)
    assert isinstance(step, DisarmAlarm)
    assert (step.alarm, step.through) == (Alarm(member_id=0x11, kind=AlarmKind.CORRUPT), "a-0")
    assert isinstance(the_step(alarmed({}, listed=left)), AddMember)


def test_other_alarms_of_removed_members_go_as_well_but_for_those_that_nobody_knows() -> None:
    assert isinstance(the_step(alarmed({}, of(6, "NOSPACE"))), DisarmAlarm)
    assert planned(alarmed({}, of(6, "SOMETHING"))).steps == ()


def test_no_other_alarm_goes_while_the_data_differs() -> None:
    """With the last alarm of either kind, etcd 3.5 takes writes again."""
    assert planned(alarmed({}, "alarm:CORRUPT", of(6, "NOSPACE"))).steps == ()


def test_while_the_keys_are_compared_nobody_is_blamed() -> None:
    observed = replace(alarmed({}, of(1)), hashes=None)
    assert planned(observed).steps == ()
    assert told(observed).endswith("the keys of all members are being compared")


def test_nobody_is_replaced_for_being_away_while_the_data_differs() -> None:
    known = judged(alarmed({}, "alarm:CORRUPT"))
    assert all(each.healthy for each in known.membership.members)
    assert known.membership.alarmed
