"""Tests for handling etcd's CORRUPT alarm."""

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
    """Build a cluster in which every member reports these alarms."""
    desired = blueprint(**spec)
    answers = {name: answer(desired, name, listed=listed, errors=errors) for name in desired.members}
    return replace(observation(**spec), answers=answers, hashes=hashes)  # type: ignore[arg-type]


def of(member: int, kind: str = "CORRUPT") -> str:
    return f"memberID:{0x10 + member} alarm:{kind} "


def told(observed: Observation) -> str:
    state = judged(observed)
    assert available(state).reason == degraded(state, Outcome(plan=Plan())).reason == "CorruptionAlarm"
    assert (available(state).status, degraded(state, Outcome(plan=Plan())).status) == ("False", "True")
    assert "differs" in summary(state, Outcome(plan=plan(state)))
    return available(state).message


ONE_DIFFERS = {"a-0": RIGHT, "a-1": WRONG, "a-2": RIGHT}


def test_member_is_removed_when_hashes_confirm_alarm() -> None:
    observed = alarmed(ONE_DIFFERS, of(1))
    step = the_step(observed)
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id, step.through) == ("a-1", 0x11, "a-0")
    assert told(observed).endswith("a-1 differs from the others, and is replaced")


def test_corrupt_leader_transfers_leadership_first() -> None:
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
def test_member_is_kept_without_proof_of_corruption(
    hashes: dict[str, KeyHash], errors: list[str], words: list[str]
) -> None:
    observed = alarmed(hashes, *errors)
    assert planned(observed).steps == ()
    for item in (*words, "Nothing is done by itself", "etcdctl alarm disarm"):
        assert item in told(observed)


def test_anonymous_alarm_removes_member_with_minority_hash() -> None:
    """In etcd 3.5, a corruption alarm never names a member."""
    step = the_step(alarmed(ONE_DIFFERS, "alarm:CORRUPT", version="3.5.35"))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-1"
    for unclear in ({"a-0": RIGHT, "a-1": WRONG}, {"a-0": RIGHT, "a-2": RIGHT}, {}):
        assert planned(alarmed(unclear, "alarm:CORRUPT", version="3.5.35")).steps == ()


def test_corruption_alarm_blocks_restarts() -> None:
    """The kubelet still reports members as ready for a few seconds after the alarm."""
    observed = alarmed({}, "alarm:CORRUPT")
    assert "alarm CORRUPT" in blocked_by(judged(observed), judged(observed).membership.members[1])


def test_anonymous_alarm_is_disarmed_when_hashes_match() -> None:
    members = member_list(blueprint())
    left = replace(members, members=tuple(member for member in members.members if member.name != "a-1"))
    same = alarmed({"a-0": RIGHT, "a-2": RIGHT}, "alarm:CORRUPT", listed=left, version="3.5.35")
    plan = disarm_alarms_that_are_over(judged(same))
    assert plan is not None
    (step,) = plan.steps
    assert isinstance(step, DisarmAlarm)
    assert step.alarm == Alarm(member_id=0, kind=AlarmKind.CORRUPT)
    for unclear in ({"a-0": RIGHT}, {"a-0": RIGHT, "a-2": WRONG}, None):
        assert disarm_alarms_that_are_over(judged(replace(same, hashes=unclear))) is None


def test_member_without_hash_is_removed_if_others_agree() -> None:
    assert isinstance(the_step(alarmed({"a-0": RIGHT, "a-2": RIGHT}, of(1))), RemoveMember)


def test_corrupt_member_is_kept_if_needed_for_quorum() -> None:
    observed = alarmed({"a-0": RIGHT, "a-2": RIGHT}, of(1))
    assert not any(isinstance(step, RemoveMember) for step in planned(down(observed, "a-2")).steps)


def test_alarm_is_disarmed_before_replacement_is_added() -> None:
    members = member_list(blueprint())
    left = replace(members, members=tuple(member for member in members.members if member.name != "a-1"))
    observed = alarmed(ONE_DIFFERS, of(1), listed=left)
    step = the_step(observed)
    assert isinstance(step, DisarmAlarm)
    assert (step.alarm, step.through) == (Alarm(member_id=0x11, kind=AlarmKind.CORRUPT), "a-0")
    assert isinstance(the_step(alarmed({}, listed=left)), AddMember)


def test_only_known_alarms_of_removed_members_are_disarmed() -> None:
    assert isinstance(the_step(alarmed({}, of(6, "NOSPACE"))), DisarmAlarm)
    assert planned(alarmed({}, of(6, "SOMETHING"))).steps == ()


def test_corruption_blocks_disarming_other_alarms() -> None:
    """etcd 3.5 accepts writes again once the last alarm of either kind is disarmed."""
    assert planned(alarmed({}, "alarm:CORRUPT", of(6, "NOSPACE"))).steps == ()


def test_no_member_is_removed_while_hashes_are_pending() -> None:
    observed = replace(alarmed({}, of(1)), hashes=None)
    assert planned(observed).steps == ()
    assert told(observed).endswith("the keys of all members are being compared")


def test_anonymous_alarm_leaves_members_healthy() -> None:
    state = judged(alarmed({}, "alarm:CORRUPT"))
    assert all(member.healthy for member in state.membership.members)
    assert state.membership.alarmed
