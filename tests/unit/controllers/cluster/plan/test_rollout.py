"""Who restarts, in which order, and what stops a restart; and which versions may follow which."""

import json
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Delete, MoveLeader, Outcome
from etcd_operator.controllers.cluster.plan.healing.grace_period import Cure, cure
from etcd_operator.controllers.cluster.plan.rollout import (
    RESTARTING,
    is_restarting,
    members_to_restart,
    restart_under_way,
)
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.conditions import ConditionState
from support.builders import (
    NAMES,
    NOW,
    answer,
    blueprint,
    edited,
    etcd_cluster,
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
from support.plans import planned, the_step

OPTIONS = {"snapshotCount": 5000}
BAD_FILE = '{"level":"fatal","msg":"failed to verify flags","error":"unknown"}'


def changed() -> Observation:
    """The user changed an option; a-0 leads."""
    return with_spec(observation(), options=OPTIONS)


def applied(observed: Observation) -> Observation:
    """What is applied next stands."""
    kinds = {"ConfigMap": "config_maps", "StatefulSet": "stateful_sets"}
    for step in planned(observed).steps:
        assert isinstance(step, Apply), step
        observed = with_object(observed, kinds[step.manifest["kind"]], live(step.manifest))
    return observed


def template(observed: Observation) -> dict[str, str]:
    found: dict[str, str] = observed.objects.stateful_sets["a"]["spec"]["template"]["metadata"]["annotations"]
    return found


def recreated(observed: Observation, member: str) -> Observation:
    """The member's pod was deleted, and a new one was made from the template of now."""
    before = observed.objects.pods[member]["metadata"]["annotations"]
    made = pod(member, uid=f"new-{member}", annotations={**before, **template(observed)})
    return with_object(observed, "pods", made)


def restarted(observed: Observation, member: str) -> Observation:
    """The whole restart of one member, which is next."""
    for _ in range(4):
        if isinstance(planned(observed).steps[0], Apply):
            observed = applied(observed)
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", member)
    return recreated(observed, member)


def settled(seen: Observation) -> Observation:
    for _ in range(4):
        if planned(seen).rule != "keep_objects_right":
            return seen
        seen = applied(seen)
    return seen


def led_by(observed: Observation, leader: str) -> Observation:
    number = 0x10 + NAMES.members(7).index(leader)
    for member in list(observed.answers):
        observed = with_answer(observed, member, answer(blueprint(), member, leader_id=number))
    return observed


def test_a_followers_file_changes_first_then_the_template_then_its_pod_goes() -> None:
    observed = changed()
    first = the_step(observed)
    assert isinstance(first, Apply)
    files = first.manifest["data"]
    assert "snapshot-count: 5000" in files["a-1.yaml"]
    assert "snapshot-count: 5000" not in files["a-0.yaml"] + files["a-2.yaml"], "one member at a time"
    observed = applied(observed)
    step = the_step(observed)
    assert step.manifest["kind"] == "StatefulSet"
    observed = applied(observed)
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-1")


def test_the_leader_comes_last_and_hands_over_first() -> None:
    observed = settled(restarted(changed(), "a-1"))
    observed = settled(restarted(observed, "a-2"))
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    assert step.through == "a-0"
    observed = settled(restarted(led_by(observed, step.member), "a-0"))
    assert planned(observed).rule == "at_rest"
    assert n.REVISIONS not in observed.objects.config_maps["a-config"]["metadata"]["annotations"], (
        "nothing is left over"
    )
    assert judged(observed).pending == ()


def test_between_two_restarts_new_pods_are_made_as_those_that_work() -> None:
    observed = restarted(changed(), "a-1")
    old = blueprint().revision
    assert template(observed)[n.REVISION] != old
    step = the_step(observed)
    assert step.manifest["spec"]["template"]["metadata"]["annotations"][n.REVISION] == old


@pytest.mark.parametrize("why", ["ill", "behind"])
def test_the_next_waits_until_the_one_before_is_back(why: str) -> None:
    observed = settled(restarted(changed(), "a-1"))
    found = observed.answers["a-1"].status
    assert found is not None
    late = replace(observed.answers["a-1"], status=replace(found, raft_applied_index=1))
    ahead = {
        member: replace(each, status=replace(each.status, raft_index=5000, raft_applied_index=5000))
        for member, each in observed.answers.items()
        if each.status
    }
    observed = replace(observed, answers={**ahead, "a-1": late if why == "behind" else silent()})
    made = planned(observed)
    assert made.steps == ()
    assert made.rule == "wait_for_restart"
    assert ("a-2 waits: a-1 is catching up" if why == "behind" else "a-1 comes back: no answer in time") in made.waiting


def test_a_restart_that_fails_stops_and_says_why_and_goes_on_when_corrected() -> None:
    observed = settled(restarted(changed(), "a-1"))
    broken = observed.objects.pods["a-1"]["metadata"]
    failing = pod("a-1", state=terminated(BAD_FILE), ready=False, uid=broken["uid"], annotations=broken["annotations"])
    observed = with_answer(with_object(observed, "pods", failing), "a-1", None)
    assert planned(observed).steps == ()
    told = progressing(judged(observed), Outcome(plan=planned(observed)))
    assert (told.status, told.reason) == ("False", "InvalidOption")
    assert "no other member is restarted until it is back" in told.message
    edits: tuple[dict[str, Any], ...] = ({"options": {"snapshotCount": 7000}}, {"options": {}})
    for spec in edits:
        step = the_step(with_spec(observed, **spec))
        assert isinstance(step, Apply), "the member that is down goes first"
        value = spec["options"].get("snapshotCount")
        assert ("snapshot-count: 5000" in step.manifest["data"]["a-1.yaml"]) is False
        assert value is None or f"snapshot-count: {value}" in step.manifest["data"]["a-1.yaml"]


def test_the_restarts_for_a_change_that_is_taken_back_are_planned_as_any() -> None:
    observed = with_spec(settled(restarted(changed(), "a-1")), options={})
    assert the_step(observed).reason == "a-1 is next: a change was taken back"
    told = progressing(judged(observed), Outcome(plan=planned(observed)))
    assert told.reason == RESTARTING
    standing = {"type": "Progressing", "status": "True", "reason": RESTARTING, "message": told.message}
    moment = "2026-11-21T11:59:59Z"
    conditions = etcd_cluster(status={"conditions": [{**standing, "lastTransitionTime": moment}]}).status.conditions
    status = observed.cluster.status.model_copy(update={"conditions": conditions})
    back = restarted(observed, "a-1")
    annotations = back.objects.pods["a-1"]["metadata"]["annotations"]
    starting = pod("a-1", ready=False, uid="new", created=moment, annotations=annotations)
    back = with_answer(with_object(back, "pods", starting), "a-1", silent("refused"))
    assert condition_of(back).reason == "MembersUnhealthy", "nothing says that it was restarted for this"
    back = replace(back, cluster=back.cluster.model_copy(update={"status": status}))
    assert condition_of(back).reason == "Restarting"


def test_what_is_told_of_restarts_does_not_keep_others_from_being_replaced() -> None:
    """Every seat names the pod of its last restart for good; what hangs now was not restarted for this."""
    observed = settled(restarted(settled(restarted(changed(), "a-1")), "a-2"))
    observed = with_spec(observed, options={})
    for name in ("a-1", "a-2"):
        again = edited(restarted(observed, name), "pods", name, lambda made: made["metadata"].update(uid="a third"))
        observed = settled(again)
    assert planned(observed).rule == "at_rest"
    standing = {"type": "Progressing", "status": "True", "reason": RESTARTING, "message": "", "lastTransitionTime": NOW}
    conditions = etcd_cluster(status={"conditions": [standing]}).status.conditions
    status = observed.cluster.status.model_copy(update={"conditions": conditions})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))
    assert judged(observed).desired.member_record("a-1").outdated_pod
    hung = with_pod(with_answer(observed, "a-1", silent()), "a-1", ready=False)
    known = judged(hung)
    member = next(each for each in known.membership.members if each.name == "a-1")
    assert not is_restarting(known, member)
    assert cure(known, member) is Cure.REPLACE
    assert restart_under_way(known) == ""


def condition_of(observed: Observation) -> ConditionState:
    return degraded(judged(observed), Outcome(plan=planned(observed)))


def test_what_needs_no_restart_causes_none() -> None:
    for spec in ({"storage": {"size": "9Gi"}}, {"storage": {"size": "8Gi", "deletionPolicy": "Retain"}}):
        assert not members_to_restart(judged(with_spec(observation(), **spec)))


def test_a_restart_can_be_asked_for() -> None:
    observed = observation()
    metadata = observed.cluster.metadata.model_copy(update={"annotations": {n.RESTART: "now"}})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))
    step = the_step(observed)
    assert step.reason == "a-1 is next: a restart was asked for"


def test_a_pod_made_from_another_spec_than_its_file_is_made_anew() -> None:
    observed = observation()
    before = observed.objects.pods["a-2"]["metadata"]["annotations"]
    observed = with_object(observed, "pods", pod("a-2", annotations={**before, n.REVISION: "other"}))
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert step.name == "a-2"


def test_a_bad_spec_restarts_nobody() -> None:
    observed = with_spec(observation(), options={"extra": {"no-such-thing": 1}})
    assert planned(observed).steps == ()


def test_a_member_that_runs_a_change_is_made_anew_with_it_while_the_spec_is_bad() -> None:
    """From the template of before it would be outdated again, and restart for ever."""
    observed = with_spec(settled(restarted(changed(), "a-1")), options={"extra": {"no-such-thing": 1}})
    gone = applied(without(observed, "pods", "a-1"))
    observed = applied(recreated(with_object(gone, "pods", observed.objects.pods["a-1"]), "a-1"))
    assert planned(observed).rule == "at_rest"


def test_seats_that_cannot_be_read_are_none() -> None:
    observed = changed()
    roster = json.loads(observed.objects.config_maps["a-config"]["metadata"]["annotations"][n.ROSTER])
    assert set(roster) == set(NAMES.members(3))
    assert judged(without(observed, "config_maps")).desired.members == NAMES.members(3)


# --- versions ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("running", "wanted", "words"),
    [
        ("3.6.16", "3.6.15", ""),
        ("3.6.16", "3.7.3", ""),
        ("3.5.35", "3.6.16", ""),
        ("3.5.35", "3.7.3", "set spec.version to 3.6.16 first"),
        ("3.5.20", "3.6.16", "set spec.version to 3.5.35 first"),
        ("3.6.9", "3.7.3", "at least 3.6.11"),
        ("3.7.3", "3.6.16", "etcdctl downgrade enable 3.6"),
        ("3.7.3", "3.5.35", "one minor version at a time; set spec.version back to 3.7.3"),
    ],
)
def test_which_version_may_follow(running: str, wanted: str, words: str) -> None:
    observed = with_spec(observation(version=running), version=wanted)
    for member in NAMES.members(3):
        observed = with_answer(observed, member, answer(blueprint(version=running), member))
    refused = judged(observed).refused
    assert words in refused
    assert bool(refused) == bool(words)
    assert bool(planned(observed).steps) == (not words)
    if words:
        told = progressing(judged(observed), Outcome(plan=planned(observed)))
        assert (told.status, told.reason) == ("False", "UpgradeRefused")


def test_going_back_is_possible_while_one_member_runs_the_older_version() -> None:
    observed = with_spec(observation(version="3.7.3"), version="3.6.16")
    observed = with_answer(observed, "a-2", answer(blueprint(), "a-2", version="3.6.16"))
    assert judged(observed).refused == ""


def downgrading(target: str, *storage: str) -> Observation:
    """The user wants 3.6 where all run 3.7; etcd's downgrade to the target is enabled, the storage of each as told."""
    observed = with_spec(observation(version="3.7.3"), version="3.6.16")
    for member, version in zip(NAMES.members(3), storage, strict=True):
        told = answer(blueprint(version="3.7.3"), member, downgrade_target=target, storage_version=version)
        observed = with_answer(observed, member, told)
    return observed


def test_going_back_is_possible_once_etcds_downgrade_has_reached_all_members() -> None:
    observed = downgrading("3.6.0", "3.6.0", "3.6.0", "3.6.0")
    assert judged(observed).refused == ""
    assert the_step(observed).reason == "a-1 is next: spec.version changed"
    begun = downgrading("3.6.0", "3.6.0", "3.6.0", "3.7.0")
    assert "once etcd has taken the storage of all of them to 3.6" in judged(begun).refused
    assert planned(begun).steps == ()


def test_a_downgrade_to_another_version_allows_nothing() -> None:
    assert "etcdctl downgrade enable 3.6" in judged(downgrading("3.5.0", "3.7.0", "3.7.0", "3.7.0")).refused
