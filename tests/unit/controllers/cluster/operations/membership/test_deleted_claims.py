"""Tests that the operator keeps a pod running while its deleted claim holds the last copy of the data."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import AddMember, Apply, Delete, MoveLeader, RemoveMember
from etcd_operator.controllers.cluster.operations.recovery.preconditions import recovery_source_problem
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.kube import names as n
from support.builders import (
    EARLIER,
    answer,
    down,
    edited,
    leaderless,
    make_applied,
    make_state,
    no_response,
    observation,
    terminated,
    with_answer,
    with_pod,
    with_spec,
    without,
)
from support.plans import plan_for
from support.status import status_for
from unit.controllers.cluster.operations.builders import BAD_FILE, OPTIONS, apply_next_plan, led_by, with_recreated_pod

DELETED = "PersistentVolumeClaim data-{0} was deleted, so its data is lost when pod {0} terminates. "


def with_deleted_claims(observed: Observation, *members: str) -> Observation:
    """Mark the claims of these running members as terminating."""
    for member in members:
        observed = edited(
            observed, "claims", f"data-{member}", lambda claim: claim["metadata"].update(deletionTimestamp=EARLIER)
        )
    return observed


def condition(observed: Observation, type_: str) -> tuple[str, str]:
    state = make_state(observed)
    cluster_status = status_for(state)
    result = next(entry for entry in cluster_status.conditions if entry.type == type_)
    return result.reason, result.message


# --- with quorum ------------------------------------------------------------------------------------------------------


def test_only_member_with_deleted_claim_is_not_restarted() -> None:
    observed = with_spec(with_deleted_claims(observation(members=1), "a-0"), options=OPTIONS)
    plan = plan_for(observed)
    assert (plan.rule, plan.steps) == ("wait_for_operations", ())
    assert "a-0 cannot restart yet. PersistentVolumeClaim data-a-0 was deleted, so its data is lost" in plan.waiting


def test_crashing_member_with_deleted_claim_is_not_restarted() -> None:
    observed = with_deleted_claims(observation(members=1), "a-0")
    observed = with_answer(with_pod(observed, "a-0", state=terminated(BAD_FILE), ready=False), "a-0", None)
    assert plan_for(with_spec(observed, options=OPTIONS)).steps == ()
    wanted = (
        DELETED.format("a-0")
        + "To keep the data, first set persistentVolumeReclaimPolicy of PersistentVolume pv-a-0 to Retain"
    )
    assert condition(observed, "Degraded")[1].startswith(wanted)


def test_member_with_deleted_claim_is_not_restarted_for_lost_ca() -> None:
    applied = make_applied(members=1)
    old = {
        n.TEMPLATE_HASH: applied.template_hash,
        n.BOOTSTRAP_GUARD: applied.bootstrap_guard_marker("a-0"),
        n.PEER_CA_DIGEST: "old",
    }
    observed = with_answer(observation(members=1), "a-0", no_response(ErrorKind.REFUSED))
    observed = with_pod(observed, "a-0", annotations=old, ready=False)
    assert plan_for(observed).rule == "restart_all_after_ca_loss"
    assert plan_for(with_deleted_claims(observed, "a-0")).steps == ()


def test_deleted_claim_of_only_member_is_reported_with_remediation() -> None:
    observed = with_deleted_claims(observation(members=1), "a-0")
    way = "Set spec.members to 3, and back to 1 after the member has been replaced"
    assert condition(observed, "Degraded") == ("VolumeDeleted", DELETED.format("a-0") + way + ".")
    assert status_for(make_state(observed)).phase == "Degraded"


def test_scale_up_proceeds_despite_blocked_restart() -> None:
    (step, *_) = plan_for(
        with_spec(with_deleted_claims(observation(members=1), "a-0"), options=OPTIONS, members=3)
    ).steps
    assert isinstance(step, AddMember)


def test_member_with_deleted_claim_is_replaced_before_scale_up() -> None:
    """The rolling restart waits for the replacement, and the scale-up waits for the rolling restart."""
    observed = with_spec(with_deleted_claims(observation(), "a-1"), options=OPTIONS, members=5)
    for _ in range(20):
        plan = plan_for(observed)
        assert plan.steps, plan.waiting
        (step, *_) = plan.steps
        match step:
            case RemoveMember():
                assert step.member == "a-1"
                return
            case Apply():
                observed = apply_next_plan(observed)
            case Delete():
                observed = with_recreated_pod(observed, step.name)
            case MoveLeader():
                observed = led_by(observed, step.member)
            case _:
                raise AssertionError(step)
    raise AssertionError("the plan does not terminate")


def test_deleted_claim_of_redundant_member_is_not_degraded() -> None:
    assert condition(with_deleted_claims(observation(), "a-1"), "Degraded")[0] == "AllHealthy"


# --- without quorum ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("gone", [("data-a-0", "data-a-1"), ("none",)])
def test_backup_is_advised_for_last_member_with_deleted_claim(gone: tuple[str, ...]) -> None:
    """This applies whether the other members lost their volumes or their nodes."""
    observed = without(with_deleted_claims(down(observation(), "a-0", "a-1"), "a-2"), "claims", *gone)
    message = condition(observed, "Available")[1]
    assert DELETED.format("a-2") + "Save the data with an EtcdBackup first" in message
    assert "If the data is lost" not in message
    assert "etcd recover-quorum" not in message


def test_member_with_deleted_claim_is_not_suggested_for_recovery() -> None:
    observed = with_deleted_claims(down(observation(members=5), "a-2", "a-3", "a-4"), "a-0")
    observed = without(observed, "claims", "data-a-2", "data-a-3", "data-a-4")
    assert "kubectl etcd recover-quorum a --member a-1 -n" in condition(observed, "Available")[1]
    ahead = leaderless(answer(make_applied(members=5), "a-0", raft_index=120, revision=60))
    observed = with_answer(replace(observed, agent_image="operator:1"), "a-0", ahead)
    assert recovery_source_problem(make_state(observed), "a-1") == (
        "Member a-0 has newer data (revisions 51 to 60). Its volume is being deleted and is lost when its pod stops. "
        "Save the data with an EtcdBackup, or set spec.recovery.acceptDataLoss to status.quorumLost.id to discard "
        "the newer data."
    )
