"""Tests for adding, promoting and removing members."""

from dataclasses import replace
from datetime import timedelta
from itertools import chain
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Annotate,
    Apply,
    Delete,
    MoveLeader,
    PromoteMember,
    RemoveMember,
)
from etcd_operator.controllers.cluster.plan.membership.changes import (
    add_missing_members,
    change_of_membership,
    restart_pods_of_older_members,
)
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import Answer, hex_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NAMES,
    NOW,
    annotated,
    answer,
    blueprint,
    claim,
    down,
    edited,
    judged,
    leaderless,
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
from support.lists import ADDED, added, removed, the_list
from support.plans import carried_out, planned, the_step

FUSE = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'
LOST = '{"level":"panic","msg":"tocommit(9) is out of range [lastIndex(3)]. Was the raft log corrupted?"}'


def learner(name: str, *, applied: int = 100) -> Answer:
    result = answer(
        blueprint(),
        "a-0",
        member_id=ADDED + NAMES.members(7).index(name),
        is_learner=True,
        raft_applied_index=applied,
    )
    return replace(result, members=None, linearizable=False)


# --- scaling up -------------------------------------------------------------------------------------------------------


def test_next_learner_is_added_after_previous_one_starts() -> None:
    observed = with_spec(observation(), members=5)
    first = the_step(observed)
    assert isinstance(first, AddMember)
    assert (first.member, first.through) == ("a-3", "a-0"), "through the leader"
    assert first.peer_url == blueprint().peer_url("a-3")
    plan = planned(added(observed, "a-3"))
    assert [step.manifest["kind"] for step in plan.steps if isinstance(step, Apply)] == ["ConfigMap"]
    second = the_step(with_answer(added(observed, "a-3", started=True), "a-3", learner("a-3")))
    assert isinstance(second, AddMember)
    assert second.member == "a-4"


def test_no_learner_is_added_while_a_promotion_would_restore_fault_tolerance() -> None:
    observed = added(removed(with_spec(observation(), members=5), "a-2"), "a-2", started=True)
    assert add_missing_members(judged(with_answer(observed, "a-2", learner("a-2")))) is None


def test_no_third_learner_is_added_while_two_can_be_promoted() -> None:
    observed = added(with_spec(observation(), members=7), "a-3", "a-4", started=True)
    for name in ("a-3", "a-4"):
        observed = with_answer(with_object(observed, "pods", pod(name)), name, learner(name))
    assert add_missing_members(judged(observed)) is None


def test_joining_member_gets_full_member_list_and_new_directory() -> None:
    step = the_step(added(with_spec(observation(), members=5), "a-3", "a-4"))
    files = step.manifest["data"]
    for name in ("a-3", "a-4"):
        own = hex_id(ADDED + NAMES.members(7).index(name))
        assert '"existing"' in files[f"{name}.yaml"]
        assert f'"/var/lib/etcd/a-peers.ns.svc.cluster.local/{own}"' in files[f"{name}.yaml"]
        for member in NAMES.members(5):
            assert f"{member}={blueprint().peer_url(member)}" in files[f"{name}.yaml"]
    assert f'initial-cluster: "a-0={blueprint().peer_url("a-0")}"' in files["a-0.yaml"], "the others keep their fuse"


def test_stateful_set_scales_after_config_files_are_written() -> None:
    observed = added(with_spec(observation(), members=5), "a-3", "a-4")
    observed = with_object(observed, "config_maps", live(the_step(observed).manifest))
    step = the_step(observed)
    assert step.manifest["kind"] == "StatefulSet"
    assert step.manifest["spec"]["replicas"] == 5


def test_no_member_is_added_while_another_is_starting() -> None:
    observed = carried_out(added(with_spec(observation(), members=5), "a-3", "a-4"))
    plan = planned(with_spec(observed, members=7))
    assert plan.rule == "wait_for_membership"
    assert "a-5 is to be added" in plan.waiting


@pytest.mark.parametrize(("version", "waits"), [("3.5.35", True), ("3.6.16", False)])
def test_etcd_3_5_takes_one_learner_at_a_time(version: str, waits: bool) -> None:
    """Except on etcd 3.5, the next learner is added while the previous one catches up."""
    observed = added(with_spec(observation(version=version), members=5, version=version), "a-3", started=True)
    assert adds(with_answer(observed, "a-3", learner("a-3"))) == ([] if waits else ["a-4"])


def test_no_member_is_added_while_a_voter_is_unhealthy() -> None:
    plan = planned(down(with_spec(observation(), members=5), "a-1"))
    assert plan.steps == ()
    assert "waiting until more voters are well" in plan.waiting


def adds(observed: Observation) -> list[str]:
    return [step.member for step in planned(observed).steps if isinstance(step, AddMember)]


def test_no_member_is_added_while_a_voter_may_have_stale_list() -> None:
    whole = observation(members=5)
    observed = removed(whole, "a-2")
    assert adds(observed) == ["a-2"]
    assert adds(with_answer(observed, "a-4", replace(observed.answers["a-4"], linearizable=False))) == ["a-2"]
    for behind in (silent(), replace(observed.answers["a-4"], members=the_list(whole), linearizable=False)):
        waiting = with_answer(observed, "a-4", behind)
        assert not adds(waiting)
        message = change_of_membership(judged(waiting))
        assert message.endswith("a-2 is to be added; waiting for a-4, which may not know who is a member now")


def test_no_member_is_added_while_a_learner_may_have_stale_list() -> None:
    observed = added(with_spec(observation(), members=5), "a-3", started=True)
    assert adds(with_answer(observed, "a-3", learner("a-3"))) == ["a-4"]
    assert not adds(with_answer(observed, "a-3", learner("a-3", applied=-2000)))
    assert not adds(with_answer(observed, "a-3", silent()))


def test_rejected_membership_change_does_not_block_other_rules() -> None:
    observed = replace(with_spec(observation(), members=5), refusal="etcd asks to wait")
    plan = planned(without(observed, "disruption_budgets"))
    assert plan.rule == "keep_supporting_objects"
    assert planned(observed).waiting.endswith("etcd asks to wait")


# --- promotion --------------------------------------------------------------------------------------------------------


def joined(*, applied: int = 100, refreshed: bool = True) -> Observation:
    """Build a cluster in which a-3 and a-4 are running learners with the bootstrap guard in their config files."""
    observed = added(with_spec(observation(), members=5), "a-3", "a-4", started=True)
    for name in ("a-3", "a-4"):
        observed = with_answer(observed, name, learner(name, applied=applied))
        fields = {**observed.objects.pods["a-0"]["metadata"]["annotations"], n.FILES_REFRESHED: ""}
        observed = with_object(observed, "pods", pod(name, annotations=fields))
        observed = with_object(observed, "claims", learner_claim(name))
    observed = carried_out(observed)
    if refreshed:
        for name in ("a-3", "a-4"):
            observed = annotated(observed, "pods", name, files_refreshed=judged(observed).desired.refreshed(name))
    for name in NAMES.members(5):
        observed = annotated(observed, "claims", f"data-{name}", members=",".join(NAMES.members(5)))
    return observed


def learner_claim(name: str) -> Manifest:
    own = hex_id(ADDED + NAMES.members(7).index(name))
    marks = {n.MEMBER_ID: own, n.INCARNATION: own}
    manifest = claim(replace(blueprint(), members=NAMES.members(5)), name)
    return {
        **manifest,
        "metadata": {**manifest["metadata"], "annotations": {**manifest["metadata"]["annotations"], **marks}},
    }


def test_caught_up_learner_is_promoted() -> None:
    step = the_step(joined())
    assert isinstance(step, PromoteMember)
    assert step.member == "a-3"


def test_learner_is_not_promoted_before_bootstrap_guard_is_mounted() -> None:
    plan = planned(joined(refreshed=False))
    assert plan.rule == "refresh_mounted_files"


def test_lagging_learner_is_not_promoted() -> None:
    observed = joined(applied=100)
    for name in NAMES.members(3):
        observed = with_answer(
            observed, name, replace(observed.answers[name], status=_at(observed.answers[name], 5000))
        )
    plan = planned(observed)
    assert plan.steps == ()
    assert "learner a-3 is 0% in sync" in plan.waiting


def _at(answered: Answer, index: int) -> Any:
    assert answered.status is not None
    return replace(answered.status, raft_index=index, raft_applied_index=index)


def test_learner_is_not_promoted_without_resulting_quorum() -> None:
    """One healthy voter plus the learner would be two of four voters, which is not a quorum."""
    observed = joined()
    for name in ("a-1", "a-2"):
        observed = with_answer(observed, name, leaderless(observed.answers[name]))
    assert not any(isinstance(step, PromoteMember) for step in planned(observed).steps)


# --- scaling down -----------------------------------------------------------------------------------------------------


def test_scale_down_starts_at_highest_ordinal_and_moves_leadership() -> None:
    step = the_step(with_spec(observation(members=5), members=3))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id) == ("a-4", 0x14)
    led_by_last = observation(members=3)
    for name in NAMES.members(3):
        led_by_last = with_answer(led_by_last, name, answer(blueprint(), name, leader_id=0x12))
    step = the_step(removed(with_spec(led_by_last, members=1), "a-1"))
    assert isinstance(step, MoveLeader)
    assert (step.member, step.through) == ("a-0", "a-2")


def test_healthy_scale_down_is_planned_in_one_reconcile() -> None:
    observed = with_spec(observation(members=5), members=3)
    plan = planned(observed)
    *others, objects = plan.then
    leaving = [step.member for group in (plan.steps, *others) for step in group if isinstance(step, RemoveMember)]
    assert (leaving, len(plan.steps)) == (["a-4", "a-3"], 1), "etcd is asked for one at a time"
    then = [step.manifest for step in objects if isinstance(step, Apply)]
    assert [manifest["kind"] for manifest in then] == ["ConfigMap", "StatefulSet"]
    assert then[1]["spec"]["replicas"] == 3
    asked = [
        step.manifest for step in planned(removed(removed(observed, "a-4"), "a-3")).steps if isinstance(step, Apply)
    ]
    assert [manifest for manifest in asked if manifest["kind"] != "PodDisruptionBudget"] == then


def test_unhealthy_cluster_removes_one_member_per_reconcile() -> None:
    plan = planned(down(with_spec(observation(members=5), members=3), "a-0"))
    assert [type(step) for step in (*plan.steps, *chain(*plan.then))] == [RemoveMember, Apply, Apply]


def test_leader_is_removed_in_later_reconcile() -> None:
    led_by_last = observation(members=3)
    for name in NAMES.members(3):
        led_by_last = with_answer(led_by_last, name, answer(blueprint(), name, leader_id=0x12))
    plan = planned(with_spec(led_by_last, members=1))
    assert [step.member for step in plan.steps if isinstance(step, RemoveMember)] == ["a-1"]
    assert plan.then == ((),), "a StatefulSet has no gaps"


def test_unhealthy_voter_is_removed_first_and_its_pod_last() -> None:
    observed = down(with_spec(observation(members=5), members=3), "a-3")
    step = the_step(observed)
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"
    assert planned(observed).then == ((),), "a StatefulSet has no gaps"


def test_voter_is_not_removed_if_needed_for_quorum() -> None:
    observed = down(with_spec(observation(), members=1), "a-0")
    plan = planned(observed)
    assert not any(isinstance(step, RemoveMember) for step in plan.steps), "a-0 would be left alone, and it is down"


def test_unconfirmed_lists_change_nothing() -> None:
    observed = with_spec(observation(), members=5)
    for name in NAMES.members(3):
        observed = with_answer(observed, name, replace(observed.answers[name], linearizable=False))
    assert planned(observed).steps == ()


def scaled_away(policy: str, **spec: Any) -> Observation:
    """Build a cluster that was scaled from three members to one."""
    observed = removed(with_spec(observation(storage={"deletionPolicy": policy}, **spec), members=1), "a-2")
    observed = removed(observed, "a-1")
    observed = replace(observed, answers={"a-0": observed.answers["a-0"]})
    if policy == "Delete":
        for name in NAMES.members(3):
            observed = edited(observed, "claims", f"data-{name}", _owned)
    observed = without(carried_out(observed), "pods", "a-1", "a-2")
    return annotated(observed, "claims", "data-a-0", members="a-0")


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
def test_the_volume_of_a_removed_member_follows_the_policy(policy: str) -> None:
    plan = planned(scaled_away(policy))
    assert plan.rule == "retire_volumes_of_removed_members"
    assert {step.name for step in plan.steps if isinstance(step, Annotate | Delete)} == {"data-a-1", "data-a-2"}
    assert all(isinstance(step, Delete if policy == "Delete" else Annotate) for step in plan.steps)


def test_removed_members_claim_is_kept_until_old_data_expires() -> None:
    old = {"old_data": "before=2026-11-20T12:00:00Z"}
    at_once = annotated(scaled_away("Delete", healing={"keepOldData": "0s"}), "claims", "data-a-1", **old)
    assert all(isinstance(step, Delete) for step in planned(at_once).steps)
    observed = annotated(scaled_away("Delete"), "claims", "data-a-1", **old)
    marks, goes = planned(observed).steps
    assert isinstance(marks, Annotate)
    assert isinstance(goes, Delete)
    noted = {key.partition("/")[2].replace("-", "_"): value for key, value in marks.annotations}
    observed = annotated(without(observed, "claims", "data-a-2"), "claims", "data-a-1", **noted)
    assert planned(observed).steps == ()
    (goes,) = planned(replace(observed, at=NOW + timedelta(days=7))).steps
    assert isinstance(goes, Delete)


def _owned(manifest: Manifest) -> None:
    manifest["metadata"]["ownerReferences"] = [
        {"kind": "EtcdCluster", "uid": "uid-a", "name": "a", "controller": False}
    ]


# --- replacing --------------------------------------------------------------------------------------------------------


def without_data(message: str = FUSE) -> Observation:
    """Make a-1 exit with a message that indicates missing or unusable data."""
    observed = with_pod(observation(), "a-1", state=terminated(message), ready=False)
    return with_answer(observed, "a-1", None)


@pytest.mark.parametrize("said", [FUSE, LOST])
def test_member_without_data_is_removed_and_readded(said: str) -> None:
    observed = without_data(said)
    step = the_step(observed)
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id) == ("a-1", 0x11)
    step = the_step(removed(observed, "a-1"))
    assert isinstance(step, AddMember)
    assert step.peer_url == blueprint().peer_url("a-1")
    observed = carried_out(added(removed(observed, "a-1"), "a-1"))
    files = observed.objects.config_maps["a-config"]["data"]
    assert f'"/var/lib/etcd/a-peers.ns.svc.cluster.local/{hex_id(ADDED + 1)}"' in files["a-1.yaml"]
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-1"), "its pod belongs to the member that was removed"
    observed = annotated(observed, "pods", "a-1", files_refreshed=None)
    assert restart_pods_of_older_members(judged(observed)) is not None, "it may have read an older file"
    alone = replace(
        observed, answers={name: leaderless(response) for name, response in observed.answers.items() if response}
    )
    assert restart_pods_of_older_members(judged(alone)) is None, "without a quorum nobody can join"


def test_guard_error_is_ignored_before_guard_is_mounted() -> None:
    observed = annotated(without_data(), "pods", "a-1", files_refreshed=None)
    assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


def trying_once_more(observed: Observation, member: str) -> Observation:
    """Put the member's terminated container into a restart that has not passed its startup probe."""

    def again(manifest: Manifest) -> None:
        (container,) = manifest["status"]["containerStatuses"]
        container |= {"lastState": container["state"], "state": {"running": {"startedAt": EARLIER}}, "started": False}

    return edited(observed, "pods", member, again)


def test_guard_error_is_ignored_while_etcd_restarts() -> None:
    observed = trying_once_more(without_data(), "a-1")
    assert judged(observed).membership.members[1].problem, "it is told all the same"
    assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


def test_restarting_learner_blocks_next_addition() -> None:
    joiner = pod("a-3", state=terminated(FUSE), ready=False)
    observed = with_object(added(with_spec(observation(), members=5), "a-3"), "pods", joiner)
    assert adds(observed) == ["a-4"], "one that cannot start holds nobody up"
    trying = trying_once_more(observed, "a-3")
    assert not adds(trying)
    assert not any(isinstance(step, Delete) for step in planned(trying).steps)


def test_member_without_data_is_kept_without_quorum() -> None:
    observed = down(without_data(), "a-2")
    assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


def test_missing_or_unresponsive_member_is_not_removed() -> None:
    for observed in (down(observation(), "a-1"), with_answer(observation(), "a-1", None)):
        assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


def test_member_with_terminating_claim_is_replaced() -> None:
    observed = edited(observation(), "claims", "data-a-0", _going)
    step = the_step(observed)
    assert isinstance(step, MoveLeader), "it leads"
    assert step.member in ("a-1", "a-2")
    observed = edited(observation(), "claims", "data-a-2", _going)
    assert isinstance(the_step(observed), RemoveMember)


@pytest.mark.parametrize("ahead", ["a-1", "a-2"])
def test_leadership_moves_to_voter_with_highest_applied_index(ahead: str) -> None:
    observed = edited(observation(), "claims", "data-a-0", _going)
    for name in ("a-1", "a-2"):
        answered = observed.answers[name]
        observed = with_answer(observed, name, replace(answered, status=_at(answered, 95 if name == ahead else 90)))
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    assert (step.member, step.member_id) == (ahead, 0x10 + int(ahead[-1]))


def _going(manifest: Manifest) -> None:
    manifest["metadata"]["deletionTimestamp"] = EARLIER


def test_failing_learner_pod_is_recreated_after_delay() -> None:
    observed = carried_out(added(with_spec(observation(), members=5), "a-3", "a-4"))
    young = NOW.strftime("%Y-%m-%dT%H:%M:%SZ")
    for created, gone in ((young, False), (EARLIER, True)):
        fields = {n.REVISION: blueprint().revision}
        failing = pod("a-3", state=terminated(FUSE), ready=False, created=created, annotations=fields)
        step = next(iter(planned(with_object(observed, "pods", failing)).steps), None)
        assert isinstance(step, Delete) == gone
