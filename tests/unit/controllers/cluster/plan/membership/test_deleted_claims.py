"""Claims that were deleted by mistake: nobody ends the pod that keeps the last of the data."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Apply,
    Delete,
    MoveLeader,
    Outcome,
    RemoveMember,
)
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.plan.recovery.preconditions import objection
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.report import status
from etcd_operator.core.kube import names as n
from support.builders import (
    EARLIER,
    answer,
    blueprint,
    down,
    edited,
    judged,
    leaderless,
    observation,
    silent,
    terminated,
    with_answer,
    with_pod,
    with_spec,
    without,
)
from support.plans import planned
from unit.controllers.cluster.plan.test_rollout import BAD_FILE, OPTIONS, applied, led_by, recreated

DELETED = "PersistentVolumeClaim data-{0} was deleted, and goes with all data when pod {0} ends: "


def deleted(seen: Observation, *members: str) -> Observation:
    """Somebody deleted the claims of these members, whose pods run."""
    for member in members:
        seen = edited(
            seen, "claims", f"data-{member}", lambda claim: claim["metadata"].update(deletionTimestamp=EARLIER)
        )
    return seen


def condition(observed: Observation, type_: str) -> tuple[str, str]:
    looked = judged(observed)
    told = status(looked, Outcome(plan=plan(looked)))
    found = next(each for each in told.conditions if each.type == type_)
    return found.reason, found.message


def summary(observed: Observation) -> str | None:
    looked = judged(observed)
    return status(looked, Outcome(plan=plan(looked))).summary


# --- a quorum answers -------------------------------------------------------------------------------------------------


def test_the_only_member_is_not_restarted_while_its_volume_would_go_with_its_pod() -> None:
    observed = with_spec(deleted(observation(members=1), "a-0"), options=OPTIONS)
    made = planned(observed)
    assert (made.rule, made.steps) == ("wait_for_restart", ())
    assert "a-0 waits: PersistentVolumeClaim data-a-0 was deleted, and goes with all data" in made.waiting


def test_nor_is_it_where_it_cannot_run_as_it_is() -> None:
    observed = deleted(observation(members=1), "a-0")
    observed = with_answer(with_pod(observed, "a-0", state=terminated(BAD_FILE), ready=False), "a-0", None)
    assert planned(with_spec(observed, options=OPTIONS)).steps == ()
    wanted = DELETED.format("a-0") + "set persistentVolumeReclaimPolicy of PersistentVolume pv-a-0 to Retain"
    assert condition(observed, "Degraded")[1].startswith(wanted)


def test_nor_is_it_for_an_authority_that_is_gone() -> None:
    made = blueprint(members=1)
    old = {n.REVISION: made.revision, n.FILES_REFRESHED: made.refreshed("a-0"), n.PEER_AUTHORITY: "old"}
    observed = with_answer(observation(members=1), "a-0", silent("refused"))
    observed = with_pod(observed, "a-0", annotations=old, ready=False)
    assert planned(observed).rule == "restart_members_of_a_lost_authority"
    assert planned(deleted(observed, "a-0")).steps == ()


def test_what_to_do_about_the_only_member_is_told() -> None:
    observed = deleted(observation(members=1), "a-0")
    way = "set spec.members to 3, and back to 1 when a new member has taken its place"
    assert condition(observed, "Degraded") == ("VolumeDeleted", DELETED.format("a-0") + way)
    assert summary(observed) == "Available; the volume of a-0 was deleted"


def test_others_join_it_although_a_restart_is_waited_for() -> None:
    (step, *_) = planned(with_spec(deleted(observation(members=1), "a-0"), options=OPTIONS, members=3)).steps
    assert isinstance(step, AddMember)


def test_it_is_replaced_before_further_members_join_after_the_restart() -> None:
    """The restart waits for the new member, and further ones for the restart."""
    observed = with_spec(deleted(observation(), "a-1"), options=OPTIONS, members=5)
    for _ in range(20):
        made = planned(observed)
        assert made.steps, made.waiting
        (step, *_) = made.steps
        match step:
            case RemoveMember():
                assert step.member == "a-1"
                return
            case Apply():
                observed = applied(observed)
            case Delete():
                observed = recreated(observed, step.name)
            case MoveLeader():
                observed = led_by(observed, step.member)
            case _:
                raise AssertionError(step)
    raise AssertionError("it goes on without an end")


def test_a_member_that_others_can_do_without_is_no_reason_to_worry() -> None:
    assert condition(deleted(observation(), "a-1"), "Degraded")[0] == "AllHealthy"


# --- the quorum is lost -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("gone", [("data-a-0", "data-a-1"), ("none",)])
def test_the_last_member_is_to_be_saved_before_its_pod_ends(gone: tuple[str, ...]) -> None:
    """Whether the others' volumes are gone, or on nodes that are."""
    observed = without(deleted(down(observation(), "a-0", "a-1"), "a-2"), "claims", *gone)
    message = condition(observed, "Available")[1]
    assert DELETED.format("a-2") + "save it with an EtcdBackup first" in message
    assert "no member has any data left" not in message
    assert "forceFrom" not in message


def test_a_member_whose_volume_goes_is_not_named_to_rebuild_from() -> None:
    observed = deleted(down(observation(members=5), "a-2", "a-3", "a-4"), "a-0")
    observed = without(observed, "claims", "data-a-2", "data-a-3", "data-a-4")
    assert "spec.recovery.forceFrom: a-1 rebuilds" in condition(observed, "Available")[1]
    ahead = leaderless(answer(blueprint(members=5), "a-0", raft_index=120, revision=60))
    observed = with_answer(replace(observed, agent_image="operator:1"), "a-0", ahead)
    assert objection(judged(observed), "a-1") == (
        "a-0 has newer data, revisions 51 to 60; its volume was deleted, and goes with its pod: save it with an "
        "EtcdBackup, or set spec.recovery.acceptDataLoss to true and lose them"
    )
