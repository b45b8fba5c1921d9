"""Tests for volume expansion, in place and by member replacement."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.api.base import Condition
from etcd_operator.controllers.cluster.operations.common.steps import (
    AddMember,
    Annotate,
    Apply,
    Delete,
    ExpandVolume,
    MoveLeader,
    RemoveMember,
)
from etcd_operator.controllers.cluster.operations.healing.grace_period import choose_remediation
from etcd_operator.controllers.cluster.operations.storage.progress import describe_volume_problem
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import Member
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    down,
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
    with_pod,
    with_spec,
    without,
)
from support.plans import apply_plans, only_step, plan_for
from support.status import available_condition, progressing_condition, status_for
from unit.controllers.cluster.operations.storage.builders import (
    FULL,
    LARGER,
    QUOTA,
    larger,
    unexpandable,
    with_full_volumes,
    with_new_stateful_set,
    with_rejected_resize,
    with_resized_claims,
    without_member,
)


def progressing_of(observed: Observation) -> Condition:
    state = make_state(observed)
    return progressing_condition(state)


# --- in place ---------------------------------------------------------------------------------------------------------


def test_every_claim_is_expanded() -> None:
    steps = plan_for(larger()).steps
    assert {(step.claim, step.size) for step in steps if isinstance(step, ExpandVolume)} == {
        (f"data-a-{ordinal}", LARGER) for ordinal in range(3)
    }
    assert len(steps) == 3


def test_manually_expanded_claim_is_skipped() -> None:
    observed = with_resized_claims(larger(), "a-1", "a-2")
    assert only_step(observed).claim == "data-a-0"


def test_sizes_are_compared_as_amounts() -> None:
    assert plan_for(with_spec(observation(), storage={"size": "8192Mi"})).rule == "steady_state"


def test_unbound_claim_is_not_expanded() -> None:
    def unbind(claim: Manifest) -> None:
        claim["status"] = {"phase": "Pending"}

    observed = with_resized_claims(larger(), "a-1", "a-2")
    assert not any(
        isinstance(step, ExpandVolume) for step in plan_for(edited(observed, "claims", "data-a-0", unbind)).steps
    )


def test_stateful_set_is_recreated_without_deleting_pods() -> None:
    observed = with_resized_claims(larger(), "a-0", "a-1", "a-2", given=False)
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.propagation) == ("StatefulSet", "a", "Orphan")
    assert step.uid == observed.objects.stateful_sets["a"].uid
    result = only_step(without(observed, "stateful_sets"))
    assert isinstance(result, Apply)
    template = result.manifest["spec"]["volumeClaimTemplates"][0]
    assert template["spec"]["resources"]["requests"]["storage"] == LARGER
    assert result.manifest["spec"]["replicas"] == 3
    recorded = result.manifest["metadata"]["annotations"]
    for key in (n.CLUSTER_ID, n.CLUSTER_RECORD):
        assert recorded[key] == observed.objects.stateful_sets["a"].annotations[key]


def test_finished_expansion_reaches_steady_state() -> None:
    observed = with_new_stateful_set(with_resized_claims(larger(), "a-0", "a-1", "a-2"))
    assert plan_for(observed).rule == "steady_state"
    assert progressing_of(observed).reason == "Reconciled"
    assert not status_for(make_state(observed)).pending_changes


def test_the_old_stateful_set_is_waited_for() -> None:
    def mark_terminating(manifest: Manifest) -> None:
        manifest["metadata"]["deletionTimestamp"] = EARLIER

    observed = edited(with_resized_claims(larger(), "a-0", "a-1", "a-2"), "stateful_sets", "a", mark_terminating)
    assert plan_for(observed).rule == "wait_for_leftovers"


def test_resize_progress_is_reported() -> None:
    def resizing(claim: Manifest) -> None:
        message = "Waiting for the node to finish"
        claim["status"]["conditions"] = [{"type": "FileSystemResizePending", "status": "True", "message": message}]

    observed = with_resized_claims(with_resized_claims(larger(), "a-0"), "a-1", "a-2", given=False)
    observed = with_new_stateful_set(edited(observed, "claims", "data-a-1", resizing))
    assert progressing_of(observed).message == (
        "Changing the volumes to 9Gi: 1 of 3 done. PersistentVolumeClaim data-a-1: Waiting for the node to finish. "
        "PersistentVolumeClaim data-a-2: Waiting for the storage driver."
    )
    assert (progressing_of(observed).status, progressing_of(observed).reason) == ("True", "ChangingVolumes")
    assert status_for(make_state(observed)).pending_changes == (f"spec.storage: {progressing_of(observed).message}",)


@pytest.mark.parametrize(
    "status",
    [
        {"conditions": [{"type": "ControllerResizeError", "status": "True", "message": "the driver said no"}]},
        {"allocatedResourceStatuses": {"storage": "NodeResizeInfeasible"}},
    ],
)
def test_failed_resize_is_reported(status: Manifest) -> None:
    observed = with_new_stateful_set(with_resized_claims(larger(), "a-0", "a-1", "a-2", given=False))
    observed = edited(observed, "claims", "data-a-1", lambda claim: claim["status"].update(status))
    assert (progressing_of(observed).status, progressing_of(observed).reason) == ("False", "VolumeChangeBlocked")
    assert "PersistentVolumeClaim data-a-1 " in progressing_of(observed).message


def test_quota_rejection_is_reported_without_replacement() -> None:
    observed = with_rejected_resize(larger(), QUOTA)
    assert plan_for(observed).steps == ()
    assert (progressing_of(observed).reason, QUOTA in progressing_of(observed).message) == (
        "VolumeChangeBlocked",
        True,
    )


def test_rejected_resize_is_retried_when_due() -> None:
    observed = with_rejected_resize(larger(), QUOTA)
    due = {write: replace(rejection, retry_due=True) for write, rejection in observed.handled_rejections.items()}
    later = replace(observed, handled_rejections=due)
    assert len([step for step in plan_for(later).steps if isinstance(step, ExpandVolume)]) == 3


# --- by replacement ---------------------------------------------------------------------------------------------------


def test_template_is_updated_before_first_follower_is_replaced() -> None:
    observed = with_rejected_resize(larger())
    assert only_step(observed).kind == "StatefulSet"
    step = only_step(with_new_stateful_set(observed))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.via_member) == ("a-1", "a-0"), "a-0 leads"
    assert (
        progressing_of(with_new_stateful_set(observed)).message
        == "Changing the volumes to 9Gi: 0 of 3 done. Waiting to replace a-1."
    )


def test_old_claim_is_deleted_after_member_removal() -> None:
    steps = plan_for(without_member(unexpandable(), "a-1")).steps
    assert [(step.kind, step.name, step.uid) for step in steps if isinstance(step, Delete)] == [
        ("PersistentVolumeClaim", "data-a-1", "uid-PersistentVolumeClaim-data-a-1"),
        ("Pod", "a-1", "uid-Pod-a-1"),
    ]
    assert len(steps) == 2


def test_member_is_readded_while_old_claim_terminates() -> None:
    def mark_terminating(claim: Manifest) -> None:
        claim["metadata"]["deletionTimestamp"] = EARLIER

    observed = edited(without_member(unexpandable(), "a-1"), "claims", "data-a-1", mark_terminating)
    added, pod = plan_for(observed).steps
    assert isinstance(added, AddMember)
    assert added.member == "a-1"
    assert isinstance(pod, Delete), "a surviving pod would start the new member on the old volume"
    assert (pod.kind, pod.name) == ("Pod", "a-1")
    assert only_step(edited(observed, "pods", "a-1", mark_terminating)) == added
    assert only_step(without(observed, "pods", "a-1")) == added
    step = only_step(without(without_member(unexpandable(), "a-1"), "claims", "data-a-1"))
    assert isinstance(step, AddMember)


def test_resize_is_retried_after_operator_restart() -> None:
    observed = replace(without_member(unexpandable(), "a-1"), handled_rejections={})
    step = only_step(observed)
    assert isinstance(step, ExpandVolume)
    assert step.claim == "data-a-1"


def test_leader_is_replaced_last_after_leadership_transfer() -> None:
    observed = with_resized_claims(unexpandable(), "a-1", "a-2")
    step = only_step(observed)
    assert isinstance(step, MoveLeader)
    assert progressing_of(observed).message == "Changing the volumes to 9Gi: 2 of 3 done. Waiting to replace a-0."


def test_member_with_full_volume_is_replaced_first() -> None:
    step = only_step(with_full_volumes(unexpandable(), "a-2"))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-2"


def lagging(observed: Observation, member: str) -> Observation:
    """Put the member thousands of entries behind the leader."""
    for name, response in observed.answers.items():
        if response.status is not None:
            applied = 1000 if name == member else 9000
            status = replace(response.status, raft_index=9000, raft_applied_index=applied)
            observed = with_answer(observed, name, replace(response, status=status))
    return observed


def test_member_with_full_volume_is_kept_until_others_catch_up() -> None:
    observed = lagging(with_full_volumes(unexpandable(), "a-2"), "a-1")
    assert not plan_for(observed).steps
    assert "Waiting to replace a-2. Member a-1 is catching up" in plan_for(observed).waiting


def full_learner(observed: Observation, name: str) -> Observation:
    """Replace the member with a learner that cannot start on the same full volume."""
    observed = without_member(with_full_volumes(observed, name), name)
    learner = Member(id=0x99, name="", peer_urls=(make_applied().peer_url(name),), client_urls=(), is_learner=True)
    for member, response in observed.answers.items():
        if response.members is not None:
            listed = replace(response.members, members=(*response.members.members, learner))
            observed = with_answer(observed, member, replace(response, members=listed))

    def recreate(manifest: Manifest) -> None:
        manifest["metadata"]["annotations"].pop(n.BOOTSTRAP_GUARD, None)
        manifest["metadata"]["uid"] = "of the learner"

    return apply_plans(edited(observed, "pods", name, recreate))


def test_a_learner_on_a_full_volume_is_replaced_as_well() -> None:
    step = only_step(full_learner(unexpandable(), "a-2"))
    assert isinstance(step, RemoveMember)
    assert step.member_id == 0x99


def test_template_is_updated_while_learner_has_full_volume() -> None:
    small = with_rejected_resize(larger())
    step = only_step(full_learner(small, "a-1"))
    assert isinstance(step, Delete)
    assert (step.kind, step.propagation) == ("StatefulSet", "Orphan")


@pytest.mark.parametrize("record", [{}, {n.MEMBER_STATE: "removed"}], ids=["none", "of a member scaled away"])
def test_full_volume_with_unverified_data_is_kept_and_reported(
    record: dict[str, str],
) -> None:
    """Removing the member would not free the claim, so every replacement would start on the same full volume."""

    def recorded(claim: Manifest) -> None:
        remaining = claim["metadata"]["annotations"] if record else {}
        claim["metadata"]["annotations"] = {**remaining, **record}

    observed = edited(full_learner(unexpandable(), "a-2"), "claims", "data-a-2", recorded)
    assert not [step for step in plan_for(observed).steps if isinstance(step, RemoveMember | AddMember | Delete)]
    state = make_state(observed)
    assert "If you do not need the data, delete the PVC and then Pod a-2" in (describe_volume_problem(state) or "")


def test_two_of_five_members_on_full_volumes_are_replaced_one_after_the_other() -> None:
    observed = with_full_volumes(unexpandable(5), "a-3", "a-4")
    step = only_step(observed)
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"
    then = plan_for(apply_plans(without_member(observed, "a-3")))
    assert [(step.kind, step.name) for step in then.steps if isinstance(step, Delete)] == [
        ("PersistentVolumeClaim", "data-a-3"),
        ("Pod", "a-3"),
    ]


def test_a_member_that_cannot_run_for_another_reason_keeps_its_volume() -> None:
    """A new volume would not fix the problem and would discard the member's data."""
    refused = terminated('{"level":"fatal","msg":"failed to verify flags","error":"unknown"}')
    observed = with_answer(
        with_pod(unexpandable(), "a-2", state=refused, ready=False), "a-2", no_response(ErrorKind.REFUSED)
    )
    plan = plan_for(observed)
    assert not plan.steps
    assert "replace a-1. The etcd process in pod a-2 exited: etcd rejected its configuration" in plan.waiting


@pytest.mark.parametrize(
    "unhealthy",
    [
        lambda seen: down(seen, "a-2"),
        lambda seen: with_answer(seen, "a-2", no_response()),
        lambda seen: with_answer(seen, "a-1", no_response()),
        lambda seen: with_object(seen, "pods", pod("a-2", ready=False)),
        lambda seen: replace(seen, etcd_request_pause="unhealthy cluster"),
        lambda seen: with_spec(seen, options={"extra": {"no-such-thing": 1}}),
        lambda seen: with_spec(seen, options={"snapshotCount": 5000}),
        lambda seen: with_spec(seen, members=5),
    ],
)
def test_no_replacement_while_cluster_is_unhealthy_or_changing(unhealthy: Any) -> None:
    assert not [step for step in plan_for(unhealthy(unexpandable())).steps if isinstance(step, RemoveMember)]


@pytest.mark.parametrize(
    "unhealthy", ["a voter is unhealthy", "another etcd's data", "a member that was scaled away", "unknown"]
)
def test_claim_is_kept_unless_its_data_is_known_replicated(unhealthy: str) -> None:
    observed = without_member(unexpandable(5), "a-1")

    def of(key: str, value: str) -> Any:
        return lambda claim: claim["metadata"]["annotations"].update({key: value})

    match unhealthy:
        case "a voter is unhealthy":
            observed = with_answer(observed, "a-2", no_response())
        case "another etcd's data":
            observed = edited(observed, "claims", "data-a-1", of(n.CLUSTER_ID, "abc"))
        case "a member that was scaled away":
            observed = edited(observed, "claims", "data-a-1", of(n.MEMBER_STATE, "removed"))
        case "unknown":
            observed = edited(observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(annotations={}))
    steps = plan_for(observed).steps
    assert not [step for step in steps if isinstance(step, Delete)]
    if unhealthy != "a voter is unhealthy":  # An unhealthy voter might not know yet that a-1 was removed.
        assert isinstance(steps[0], AddMember), "the member restarts on its previous volume"


def test_claim_of_listed_member_is_kept() -> None:
    for step in plan_for(unexpandable()).steps:
        assert not isinstance(step, Delete)


def test_only_member_is_kept_and_remediation_is_reported() -> None:
    observed = unexpandable(1)
    assert plan_for(observed).steps == ()
    assert (progressing_of(observed).status, progressing_of(observed).reason) == ("False", "VolumeChangeBlocked")
    assert "set spec.members to 3" in progressing_of(observed).message


def test_expansion_message_includes_replacement_progress() -> None:
    observed = with_resized_claims(without_member(unexpandable(), "a-1"), "a-2")
    assert progressing_of(observed).message.startswith(
        "Changing the volumes to 9Gi: 1 of 3 done. Adding members (2 of 3 are voters). Member a-1"
    )


def test_claim_template_size_ignores_old_revisions() -> None:
    applied = make_applied()
    older = applied.spec.model_copy(update={"storage": applied.spec.storage.model_copy(update={"size": "7Gi"})})
    manifest = stateful_set(replace(applied, other_specs={"older": older}, stateful_set_hash="older"))
    (claim,) = manifest["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "8Gi"


def with_noted_capacity(observed: Observation, member: str) -> Observation:
    step = only_step(observed)
    assert isinstance(step, Annotate)
    return edited(observed, "pods", member, lambda pod: pod["metadata"]["annotations"].update(step.annotations))


RESIZE_PENDING = {"type": "FileSystemResizePending", "status": "True", "lastTransitionTime": "2026-11-21T11:00:00Z"}


@pytest.mark.parametrize("status", [{"capacity": {"storage": LARGER}}, {"conditions": [RESIZE_PENDING]}])
def test_member_with_full_volume_restarts_after_expansion(status: Manifest) -> None:
    observed = with_noted_capacity(with_full_volumes(observation(), "a-2"), "a-2")
    assert not plan_for(observed).steps
    step = only_step(edited(observed, "claims", "data-a-2", lambda claim: claim["status"].update(status)))
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-2")


@pytest.mark.parametrize(
    ("unready_since", "is_replaced"), [("2026-11-21T08:00:00Z", False), ("2026-11-21T11:00:00Z", True)]
)
def test_member_is_not_replaced_until_it_has_recovered_from_a_full_volume(
    unready_since: str, is_replaced: bool
) -> None:
    def restarted(manifest: Manifest) -> None:
        manifest["status"]["containerStatuses"][0]["lastState"] = terminated(FULL)
        manifest["status"]["conditions"] = [{"type": "Ready", "status": "False", "lastTransitionTime": unready_since}]

    state = make_state(with_answer(edited(observation(), "pods", "a-2", restarted), "a-2", no_response()))
    assert (choose_remediation(state, state.membership.members[2]) is not None) == is_replaced


def test_quorum_loss_from_full_volumes_does_not_suggest_a_forced_recovery() -> None:
    observed = with_full_volumes(observation(), "a-1", "a-2")
    observed = with_answer(observed, "a-0", leaderless(observed.answers["a-0"]))
    message = available_condition(make_state(observed)).message
    assert "a-1 and a-2 have a full volume. Raise spec.storage.size." in message
    assert "etcd recover-quorum" not in message


def test_unexpandable_full_volumes_are_kept_without_a_quorum() -> None:
    observed = with_full_volumes(unexpandable(), "a-0", "a-1", "a-2")
    assert not plan_for(observed).steps
    assert "cannot be replaced without a quorum" in progressing_of(observed).message
