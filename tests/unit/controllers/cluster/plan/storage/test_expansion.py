"""Tests for volume expansion, in place and by member replacement."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Apply,
    Delete,
    GrowVolume,
    MoveLeader,
    Outcome,
    RemoveMember,
)
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.plan.storage.expansion import growth_problem
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation, ResizeRefusal
from etcd_operator.controllers.cluster.status.progressing import pending_changes, progressing
from etcd_operator.core.etcd.model import Member, MemberList
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NOW,
    blueprint,
    down,
    edited,
    judged,
    live,
    observation,
    pod,
    silent,
    terminated,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.plans import carried_out, planned, the_step

LARGER = "9Gi"
CANNOT = (
    'persistentvolumeclaims "data-a-0" is forbidden: only dynamically provisioned pvc can be resized and the '
    "storageclass that provisions the pvc must support resize"
)
QUOTA = "exceeded quota: small, requested: requests.storage=1Gi, used: requests.storage=24Gi, limited: 24Gi"
FULL = '{"level":"fatal","msg":"failed to create WAL","error":"write /var/lib/etcd: no space left on device"}'


def told(observed: Observation) -> ConditionState:
    state = judged(observed)
    return progressing(state, Outcome(plan=plan(state)))


def larger(members: int = 3, **spec: Any) -> Observation:
    """Build a cluster whose spec requests larger volumes."""
    observed = observation(members=members, **spec)
    return with_spec(observed, storage={**spec.get("storage", {}), "size": LARGER})


def refused(observed: Observation, message: str = CANNOT, *members: str) -> Observation:
    """Record that the API server rejected the expansion of these members' claims (default: all)."""
    answers = {
        claim["metadata"]["uid"]: ResizeRefusal(size=LARGER, message=message, at=NOW)
        for name, claim in observed.objects.claims.items()
        if not members or name.removeprefix("data-") in members
    }
    return replace(observed, resizes={**observed.resizes, **answers})


def asking(seen: Observation, *members: str, given: bool = True) -> Observation:
    """Set the larger size as the request of these members' claims and, if `given`, as their capacity."""

    def expand(claim: Manifest) -> None:
        claim["spec"]["resources"]["requests"]["storage"] = LARGER
        if given:
            claim["status"]["capacity"]["storage"] = LARGER

    for member in members:
        seen = edited(seen, "claims", f"data-{member}", expand)
    return seen


def renewed(observed: Observation) -> Observation:
    """Recreate the StatefulSet with the larger claim template."""
    manifest = with_hash(stateful_set(judged(without(observed, "stateful_sets")).desired))
    return with_object(observed, "stateful_sets", live(manifest))


def unexpandable(members: int = 3) -> Observation:
    """Build a cluster whose claims cannot be expanded and whose claim template already has the larger size."""
    return renewed(refused(larger(members)))


def removed(observed: Observation, name: str) -> Observation:
    """Remove a member from etcd's member list and make it unresponsive."""
    answers = {}
    for member, response in observed.answers.items():
        if response.members is not None:
            remaining = tuple(listed for listed in response.members.members if listed.name != name)
            response = replace(response, members=MemberList(cluster_id=response.members.cluster_id, members=remaining))
        answers[member] = response
    return with_answer(replace(observed, answers=answers), name, silent())


# --- in place ---------------------------------------------------------------------------------------------------------


def test_every_claim_is_expanded() -> None:
    steps = planned(larger()).steps
    assert {(step.claim, step.size) for step in steps if isinstance(step, GrowVolume)} == {
        (f"data-a-{ordinal}", LARGER) for ordinal in range(3)
    }
    assert len(steps) == 3


def test_manually_expanded_claim_is_skipped() -> None:
    observed = asking(larger(), "a-1", "a-2")
    assert the_step(observed).claim == "data-a-0"


def test_sizes_are_compared_as_amounts() -> None:
    assert planned(with_spec(observation(), storage={"size": "8192Mi"})).rule == "at_rest"


def test_unbound_claim_is_not_expanded() -> None:
    def unbind(claim: Manifest) -> None:
        claim["status"] = {"phase": "Pending"}

    observed = asking(larger(), "a-1", "a-2")
    assert not any(
        isinstance(step, GrowVolume) for step in planned(edited(observed, "claims", "data-a-0", unbind)).steps
    )


def test_stateful_set_is_recreated_without_deleting_pods() -> None:
    observed = asking(larger(), "a-0", "a-1", "a-2", given=False)
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.propagation) == ("StatefulSet", "a", "Orphan")
    assert step.uid == observed.objects.stateful_sets["a"]["metadata"]["uid"]
    result = the_step(without(observed, "stateful_sets"))
    assert isinstance(result, Apply)
    template = result.manifest["spec"]["volumeClaimTemplates"][0]
    assert template["spec"]["resources"]["requests"]["storage"] == LARGER
    assert result.manifest["spec"]["replicas"] == 3
    recorded = result.manifest["metadata"]["annotations"]
    for key in (n.CLUSTER_ID, n.INCARNATION, n.ROSTER, n.APPLIED_SPEC, n.REVISION):
        assert recorded[key] == observed.objects.stateful_sets["a"]["metadata"]["annotations"][key]


def test_finished_expansion_reaches_steady_state() -> None:
    observed = renewed(asking(larger(), "a-0", "a-1", "a-2"))
    assert planned(observed).rule == "at_rest"
    assert told(observed).reason == "AsSpecified"
    assert not pending_changes(judged(observed))


def test_the_old_stateful_set_is_waited_for() -> None:
    def mark_terminating(manifest: Manifest) -> None:
        manifest["metadata"]["deletionTimestamp"] = EARLIER

    observed = edited(asking(larger(), "a-0", "a-1", "a-2"), "stateful_sets", "a", mark_terminating)
    assert planned(observed).rule == "wait_for_leftovers"


def test_resize_progress_is_reported() -> None:
    def resizing(claim: Manifest) -> None:
        message = "Waiting for the node to finish"
        claim["status"]["conditions"] = [{"type": "FileSystemResizePending", "status": "True", "message": message}]

    observed = asking(asking(larger(), "a-0"), "a-1", "a-2", given=False)
    observed = renewed(edited(observed, "claims", "data-a-1", resizing))
    assert told(observed).message == (
        "Growing volumes to 9Gi: 1 of 3 done; data-a-1: Waiting for the node to finish; "
        "data-a-2: waiting for its StorageClass's driver"
    )
    assert (told(observed).status, told(observed).reason) == ("True", "GrowingVolumes")
    assert pending_changes(judged(observed)) == (f"spec.storage.size: {told(observed).message}",)


@pytest.mark.parametrize(
    "status",
    [
        {"conditions": [{"type": "ControllerResizeError", "status": "True", "message": "the driver said no"}]},
        {"allocatedResourceStatuses": {"storage": "NodeResizeInfeasible"}},
    ],
)
def test_failed_resize_is_reported(status: Manifest) -> None:
    observed = renewed(asking(larger(), "a-0", "a-1", "a-2", given=False))
    observed = edited(observed, "claims", "data-a-1", lambda claim: claim["status"].update(status))
    assert (told(observed).status, told(observed).reason) == ("False", "VolumesNotGrown")
    assert "PersistentVolumeClaim data-a-1: its volume" in told(observed).message


def test_quota_rejection_is_reported_without_replacement() -> None:
    observed = refused(larger(), QUOTA)
    assert planned(observed).steps == ()
    assert (told(observed).reason, QUOTA in told(observed).message) == ("VolumesNotGrown", True)


def test_rejected_resize_is_retried_after_delay_or_size_change() -> None:
    observed = refused(larger(), QUOTA)
    later = replace(observed, at=NOW + timedelta(minutes=6))
    assert len([step for step in planned(later).steps if isinstance(step, GrowVolume)]) == 3
    other = with_spec(observed, storage={"size": "10Gi"})
    assert len([step for step in planned(other).steps if isinstance(step, GrowVolume)]) == 3


# --- by replacement ---------------------------------------------------------------------------------------------------


def test_template_is_updated_before_first_follower_is_replaced() -> None:
    observed = refused(larger())
    assert the_step(observed).kind == "StatefulSet"
    step = the_step(renewed(observed))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.through) == ("a-1", "a-0"), "a-0 leads"
    assert told(renewed(observed)).message == "Growing volumes to 9Gi: 0 of 3 done; a-1 is to be replaced"


def test_old_claim_is_deleted_after_member_removal() -> None:
    steps = planned(removed(unexpandable(), "a-1")).steps
    assert [(step.kind, step.name, step.uid) for step in steps if isinstance(step, Delete)] == [
        ("PersistentVolumeClaim", "data-a-1", "uid-PersistentVolumeClaim-data-a-1"),
        ("Pod", "a-1", "uid-Pod-a-1"),
    ]
    assert len(steps) == 2


def test_member_is_readded_while_old_claim_terminates() -> None:
    def mark_terminating(claim: Manifest) -> None:
        claim["metadata"]["deletionTimestamp"] = EARLIER

    observed = edited(removed(unexpandable(), "a-1"), "claims", "data-a-1", mark_terminating)
    added, pod = planned(observed).steps
    assert isinstance(added, AddMember)
    assert added.member == "a-1"
    assert isinstance(pod, Delete), "a pod that lives on starts the new member on the volume that goes"
    assert (pod.kind, pod.name) == ("Pod", "a-1")
    assert the_step(edited(observed, "pods", "a-1", mark_terminating)) == added
    assert the_step(without(observed, "pods", "a-1")) == added
    step = the_step(without(removed(unexpandable(), "a-1"), "claims", "data-a-1"))
    assert isinstance(step, AddMember)


def test_resize_is_retried_after_operator_restart() -> None:
    observed = replace(removed(unexpandable(), "a-1"), resizes={})
    step = the_step(observed)
    assert isinstance(step, GrowVolume)
    assert step.claim == "data-a-1"


def test_leader_is_replaced_last_after_leadership_transfer() -> None:
    observed = asking(unexpandable(), "a-1", "a-2")
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    assert told(observed).message == "Growing volumes to 9Gi: 2 of 3 done; a-0 is to be replaced"


def test_member_with_full_volume_is_replaced_first() -> None:
    step = the_step(full(unexpandable(), "a-2"))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-2"


def full(observed: Observation, *members: str) -> Observation:
    """Make these members crash because their volumes are full."""
    for member in members:
        observed = with_answer(
            with_pod(observed, member, state=terminated(FULL), ready=False), member, silent("refused")
        )
    return observed


def lagging(observed: Observation, member: str) -> Observation:
    """Put the member thousands of entries behind the leader."""
    for name, response in observed.answers.items():
        if response.status is not None:
            applied = 1000 if name == member else 9000
            status = replace(response.status, raft_index=9000, raft_applied_index=applied)
            observed = with_answer(observed, name, replace(response, status=status))
    return observed


def test_member_with_full_volume_is_kept_until_others_catch_up() -> None:
    observed = lagging(full(unexpandable(), "a-2"), "a-1")
    assert not planned(observed).steps
    assert "a-2 waits: a-1 is catching up" in planned(observed).waiting


def full_learner(observed: Observation, name: str) -> Observation:
    """Replace the member with a learner that cannot start on the same full volume."""
    observed = removed(full(observed, name), name)
    learner = Member(id=0x99, name="", peer_urls=(blueprint().peer_url(name),), client_urls=(), is_learner=True)
    for member, response in observed.answers.items():
        if response.members is not None:
            listed = replace(response.members, members=(*response.members.members, learner))
            observed = with_answer(observed, member, replace(response, members=listed))

    def recreate(manifest: Manifest) -> None:
        manifest["metadata"]["annotations"].pop(n.FILES_REFRESHED, None)
        manifest["metadata"]["uid"] = "of the learner"

    return carried_out(edited(observed, "pods", name, recreate))


def test_a_learner_on_a_full_volume_is_replaced_as_well() -> None:
    step = the_step(full_learner(unexpandable(), "a-2"))
    assert isinstance(step, RemoveMember)
    assert step.member_id == 0x99


def test_template_is_updated_while_learner_has_full_volume() -> None:
    small = refused(larger())
    step = the_step(full_learner(small, "a-1"))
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
    assert not [step for step in planned(observed).steps if isinstance(step, RemoveMember | AddMember | Delete)]
    state = judged(observed)
    assert "if nobody needs it, delete it and then Pod a-2" in growth_problem(state)


def test_two_of_five_members_on_full_volumes_are_replaced_one_after_the_other() -> None:
    observed = full(unexpandable(5), "a-3", "a-4")
    step = the_step(observed)
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"
    then = planned(carried_out(removed(observed, "a-3")))
    assert [(step.kind, step.name) for step in then.steps if isinstance(step, Delete)] == [
        ("PersistentVolumeClaim", "data-a-3"),
        ("Pod", "a-3"),
    ]


def test_a_member_that_cannot_run_for_another_reason_keeps_its_volume() -> None:
    """A new volume would not fix the problem and would discard the member's data."""
    refused = terminated('{"level":"fatal","msg":"failed to verify flags","error":"unknown"}')
    observed = with_answer(with_pod(unexpandable(), "a-2", state=refused, ready=False), "a-2", silent("refused"))
    plan = planned(observed)
    assert not plan.steps
    assert "a-1 waits: a-2: etcd refuses its configuration" in plan.waiting


@pytest.mark.parametrize(
    "ill",
    [
        lambda seen: down(seen, "a-2"),
        lambda seen: with_answer(seen, "a-2", silent()),
        lambda seen: with_answer(seen, "a-1", silent()),
        lambda seen: with_object(seen, "pods", pod("a-2", ready=False)),
        lambda seen: replace(seen, refusal="unhealthy cluster"),
        lambda seen: with_spec(seen, options={"extra": {"no-such-thing": 1}}),
        lambda seen: with_spec(seen, options={"snapshotCount": 5000}),
        lambda seen: with_spec(seen, members=5),
    ],
)
def test_no_replacement_while_cluster_is_unhealthy_or_changing(ill: Any) -> None:
    assert not [step for step in planned(ill(unexpandable())).steps if isinstance(step, RemoveMember)]


@pytest.mark.parametrize("ill", ["a voter is ill", "another etcd's data", "a member that was scaled away", "unknown"])
def test_claim_is_kept_unless_its_data_is_known_replicated(ill: str) -> None:
    observed = removed(unexpandable(5), "a-1")

    def of(key: str, value: str) -> Any:
        return lambda claim: claim["metadata"]["annotations"].update({key: value})

    match ill:
        case "a voter is ill":
            observed = with_answer(observed, "a-2", silent())
        case "another etcd's data":
            observed = edited(observed, "claims", "data-a-1", of(n.CLUSTER_ID, "abc"))
        case "a member that was scaled away":
            observed = edited(observed, "claims", "data-a-1", of(n.MEMBER_STATE, "removed"))
        case "unknown":
            observed = edited(observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(annotations={}))
    steps = planned(observed).steps
    assert not [step for step in steps if isinstance(step, Delete)]
    if ill != "a voter is ill":  # An unhealthy voter might not know yet that a-1 was removed.
        assert isinstance(steps[0], AddMember), "it comes back on the volume that it had"


def test_claim_of_listed_member_is_kept() -> None:
    for step in planned(unexpandable()).steps:
        assert not isinstance(step, Delete)


def test_only_member_is_kept_and_remediation_is_reported() -> None:
    observed = unexpandable(1)
    assert planned(observed).steps == ()
    assert (told(observed).status, told(observed).reason) == ("False", "VolumesNotGrown")
    assert "set spec.members to 3, and back to 1 when all volumes have grown" in told(observed).message


def test_expansion_message_includes_replacement_progress() -> None:
    observed = asking(removed(unexpandable(), "a-1"), "a-2")
    assert told(observed).message.startswith("Growing volumes to 9Gi: 1 of 3 done; adding members, 2 of 3 vote: a-1")


def test_claim_template_size_ignores_old_revisions() -> None:
    desired = blueprint()
    older = desired.spec.model_copy(update={"storage": desired.spec.storage.model_copy(update={"size": "7Gi"})})
    manifest = stateful_set(replace(desired, revisions={"older": older}, template_revision="older"))
    (claim,) = manifest["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "8Gi"
