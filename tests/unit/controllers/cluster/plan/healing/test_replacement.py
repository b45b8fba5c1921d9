"""How long members may stay away, who is replaced then and who never, and what becomes of pods and volumes."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api import EtcdClusterStatus
from etcd_operator.controllers.cluster.plan.common.steps import (
    Annotate,
    Apply,
    Delete,
    Outcome,
    Plan,
    RemoveMember,
    RetainVolume,
)
from etcd_operator.controllers.cluster.plan.healing.grace_period import BREAK, Cure, cure, unwell
from etcd_operator.controllers.cluster.plan.healing.replacement import replace_unwell_member
from etcd_operator.controllers.cluster.plan.membership.changes import add_missing_members
from etcd_operator.controllers.cluster.plan.rollout import RESTARTING
from etcd_operator.controllers.cluster.state.ca import Phase
from etcd_operator.controllers.cluster.state.observation import Nodes, Observation, Placement
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.report import status
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Member, MemberList, hex_id
from etcd_operator.core.kube import names as n
from support.builders import (
    NOW,
    annotated,
    answer,
    blueprint,
    down,
    edited,
    judged,
    leaderless,
    live,
    observation,
    silent,
    terminated,
    with_answer,
    with_object,
    with_pod,
    with_spec,
)
from support.plans import planned, the_step
from unit.controllers.cluster.plan.test_rollout import OPTIONS, applied, restarted, settled, template
from unit.controllers.cluster.plan.tls import test_ca_rotation
from unit.controllers.cluster.plan.tls.test_ca_rotation import following, in_phase

PLAN = blueprint()
LONG_AGO = NOW - timedelta(hours=1)
MARK = "11/uid-Pod-a-1"
AWAY = Placement(volume="pv-a-1", uid="uid-pv", home=Nodes.NOT_READY, homes="n2", node=Nodes.NOT_READY)
GONE = replace(AWAY, home=Nodes.GONE, node=Nodes.GONE)
HERE = replace(AWAY, home=Nodes.READY, node=Nodes.READY)


def ill(seen: Observation, member: str = "a-1", *, place: Placement | None = HERE, **pod: Any) -> Observation:
    """A member that nobody hears and that Kubernetes finds not ready."""
    seen = with_pod(with_answer(seen, member, silent()), member, **{"ready": False, **pod})
    return seen if place is None else replace(seen, places={**seen.places, member: place})


def counted(
    observed: Observation, member: str = "a-1", *, since: datetime = LONG_AGO, until: datetime = NOW, of: str = ""
) -> Observation:
    """The status that stands has counted the member."""
    listed = next(each for answer in observed.answers.values() if answer.members for each in answer.members.members)
    assert listed
    own = next(hex_id(each.id) for each in PLAN_LIST if each.name == member)
    entry = {"name": member, "id": of or own, "unwellSince": since, "unwellUntil": until}
    kept = [each for each in observed.cluster.status.members if each.name != member]
    status = EtcdClusterStatus.model_validate(
        {**observed.cluster.status.model_dump(by_alias=True), "members": [*kept, entry]}
    )
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))


PLAN_LIST = next(each.members for each in observation(members=7).answers.values() if each.members).members


def count(observed: Observation, member: str = "a-1") -> tuple[datetime, datetime] | None:
    known = judged(observed)
    found = unwell(known, next(each for each in known.membership.members if each.name == member))
    return (found.since, found.until) if found else None


# --- the count --------------------------------------------------------------------------------------------------------


def test_the_count_begins_when_kubernetes_and_the_operator_both_find_a_member_unwell() -> None:
    assert count(ill(observation())) == (NOW, NOW)
    assert count(with_answer(observation(), "a-1", silent())) is None, "ready for Kubernetes: only the operator is deaf"
    assert count(with_pod(observation(), "a-1", ready=False)) is None, "it answers"
    assert count(observation()) is None


def test_a_container_beside_etcd_that_is_not_ready_is_no_proof_against_the_member() -> None:
    def only_the_exporter(pod: Any) -> None:
        pod["status"]["conditions"] += [{"type": "ContainersReady", "status": "False"}]
        pod["status"]["containerStatuses"][0]["ready"] = True
        pod["status"]["containerStatuses"].append({"name": "exporter", "ready": False, "state": {"running": {}}})

    assert count(edited(ill(observation()), "pods", "a-1", only_the_exporter)) is None
    assert count(edited(ill(observation(), place=AWAY), "pods", "a-1", only_the_exporter)), "its node is to blame"
    assert planned(counted(edited(ill(observation()), "pods", "a-1", only_the_exporter))).steps == ()


def test_a_member_that_is_being_defragmented_is_not_replaced_for_its_silence() -> None:
    assert isinstance(the_step(counted(ill(observation()))), RemoveMember)
    busy = replace(observation(), defragmented={"a-1": None})
    assert count(counted(ill(busy))) is None
    assert planned(counted(ill(busy))).steps == ()
    assert count(counted(ill(busy, place=AWAY))), "its node is to blame"


def test_never_means_that_nothing_is_counted() -> None:
    assert count(ill(with_spec(observation(), healing={"replaceAfter": "Never"}))) is None


def test_the_count_goes_on_and_is_written_down_in_steps() -> None:
    since = NOW - timedelta(minutes=2)
    assert count(counted(ill(observation()), since=since, until=NOW - timedelta(seconds=29))) == (
        since,
        NOW - timedelta(seconds=29),
    )
    assert count(counted(ill(observation()), since=since, until=NOW - timedelta(seconds=30))) == (since, NOW)


def test_of_a_break_in_which_nobody_looked_one_step_counts() -> None:
    since, until = NOW - timedelta(minutes=20), NOW - timedelta(minutes=15)
    observed = counted(ill(observation()), since=since, until=until)
    assert count(observed) == (NOW, NOW), "nobody attests that it was not well meanwhile: the count starts over"

    def not_ready_since(moment: datetime) -> Observation:
        def edit(pod: Any) -> None:
            pod["status"]["conditions"][0]["lastTransitionTime"] = moment.isoformat()

        return edited(observed, "pods", "a-1", edit)

    assert count(not_ready_since(until)) == (since + timedelta(minutes=14, seconds=30), NOW), "moved on by the rest"
    assert count(not_ready_since(until + timedelta(seconds=1))) == (NOW, NOW)


def test_the_longest_pause_between_two_looks_is_no_break() -> None:
    step = timedelta(seconds=30)
    since = NOW - timedelta(minutes=2)
    assert count(counted(ill(observation()), since=since, until=NOW - step - BREAK)) == (NOW, NOW)
    almost = NOW - step - BREAK + timedelta(seconds=1)
    assert count(counted(ill(observation()), since=since, until=almost)) == (since, NOW)


def test_without_a_quorum_the_count_stands_still() -> None:
    since, until = NOW - timedelta(minutes=2), NOW - timedelta(minutes=1)
    alone = with_answer(observation(), "a-0", leaderless(answer(PLAN, "a-0")))
    observed = counted(ill(down(alone, "a-2")), since=since, until=until)
    assert count(observed) == (since, until)
    assert not any(isinstance(step, RemoveMember) for step in planned(counted(ill(down(alone, "a-2")))).steps)


def test_a_count_of_the_member_before_or_from_a_clock_ahead_is_none() -> None:
    assert count(counted(ill(observation()), of="abc")) == (NOW, NOW)
    assert count(counted(ill(observation()), until=NOW + timedelta(minutes=1))) == (NOW, NOW)


@pytest.mark.parametrize(
    ("state", "curable"),
    [
        ({"running": {"startedAt": "2026-11-21T09:00:00Z"}}, True),
        (terminated("", code=2), True),
        (terminated("", reason="OOMKilled"), False),
        (terminated('{"level":"fatal","msg":"write: no space left on device"}'), False),
        (terminated('{"level":"fatal","msg":"failed to verify flags","error":"expected bool"}'), False),
        (terminated('{"level":"fatal","msg":"open db: input/output error"}'), False),
        ({"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}, False),
        ({"waiting": {"reason": "CreateContainerConfigError", "message": "no secret"}}, False),
    ],
)
def test_only_what_a_new_member_would_cure_is_counted(state: dict[str, Any], curable: bool) -> None:
    observed = counted(ill(observation(), state=state))
    assert (count(observed) is not None) == curable
    assert (planned(observed).rule == "replace_unwell_member") == curable


def test_a_pod_that_finds_no_node_is_counted_only_where_its_volume_is_what_keeps_it() -> None:
    unplaced = [{"type": "PodScheduled", "status": "False", "message": "0/4 nodes are available"}]
    assert count(counted(ill(observation(), conditions=unplaced))) is None
    assert count(counted(ill(observation(), conditions=unplaced, place=AWAY))) is not None


def test_a_pod_that_is_being_ended_by_its_kubelet_is_not_counted() -> None:
    going: dict[str, Any] = {"deletionTimestamp": "2026-11-21T11:00:00Z"}
    assert count(counted(ill(observation(), **going))) is None
    assert count(counted(ill(observation(), place=AWAY, **going))) is not None
    assert count(counted(ill(observation(), place=None, **going))) is not None, "nothing is known of nodes"


# --- replacing after a while ------------------------------------------------------------------------------------------


def test_a_member_that_stays_unwell_on_a_node_that_is_well_is_replaced_on_its_volume() -> None:
    step = the_step(counted(ill(observation())))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id, step.through) == ("a-1", 0x11, "a-0")
    assert "spec.healing.replaceAfter (5m)" in step.reason
    assert step.reason.endswith("; its old directory first stays on data-a-1 (spec.healing.keepOldData: 168h)")


def test_nobody_is_replaced_before_the_time_has_come() -> None:
    observed = ill(observation())
    assert planned(counted(observed, since=NOW - timedelta(seconds=299))).rule == "wait_for_members"
    assert planned(counted(observed, since=NOW - timedelta(seconds=300))).rule == "replace_unwell_member"
    patient = with_spec(observed, healing={"replaceAfter": "2h"})
    assert planned(counted(patient)).rule == "wait_for_members"


def test_a_process_that_has_just_begun_may_be_about_to_be_well() -> None:
    began = (NOW - timedelta(seconds=59)).isoformat()
    assert planned(counted(ill(observation(), state={"running": {"startedAt": began}}))).steps == ()
    began = (NOW - timedelta(seconds=61)).isoformat()
    assert planned(counted(ill(observation(), state={"running": {"startedAt": began}}))).steps


def test_a_member_whose_node_is_away_is_marked_then_removed() -> None:
    observed = counted(ill(observation(), place=AWAY))
    mark = the_step(observed)
    assert isinstance(mark, Annotate)
    assert (mark.kind, mark.name, dict(mark.annotations)) == ("PersistentVolumeClaim", "data-a-1", {n.ABANDONED: MARK})
    step = the_step(annotated(observed, "claims", "data-a-1", abandoned=MARK))
    assert isinstance(step, RemoveMember)
    assert "not ready" in step.reason


def test_a_paused_cluster_counts_and_replaces_nobody() -> None:
    observed = counted(ill(with_spec(observation(), paused=True)))
    assert count(observed) is None
    assert planned(observed).steps == ()


def test_only_one_at_a_time_the_longest_unwell_first_then_the_one_that_a_joiner_would_wait_for() -> None:
    observed = ill(ill(observation(members=5), "a-1"), "a-2")
    observed = counted(counted(observed, "a-1"), "a-2", since=LONG_AGO - timedelta(minutes=1))
    step = the_step(observed)
    assert step.member == "a-2"
    left = MemberList(
        cluster_id=int(blueprint(members=5).cluster_id, 16),
        members=tuple(each for each in PLAN_LIST[:5] if each.name != "a-2"),
    )
    answers = {name: replace(each, members=left) if each.members else each for name, each in observed.answers.items()}
    left_without = judged(replace(observed, answers=answers))
    assert add_missing_members(left_without) is None
    then = replace_unwell_member(left_without)
    assert then is not None
    assert [step.member for step in then.steps if isinstance(step, RemoveMember)] == ["a-1"]


def test_a_member_that_a_restart_waits_for_is_replaced_although_others_wait_for_that_restart() -> None:
    observed = with_spec(observation(members=5), members=7, options={"snapshotCount": 5000})
    observed = counted(ill(observed, "a-3", place=AWAY), "a-3")
    marked = the_step(observed)
    assert isinstance(marked, Annotate)
    step = the_step(
        edited(observed, "claims", "data-a-3", lambda made: made["metadata"]["annotations"].update(marked.annotations))
    )
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"


def test_a_leader_that_the_others_follow_is_not_counted() -> None:
    assert count(counted(ill(observation(), "a-0"), "a-0"), "a-0") is None


def ill_since_its_restart(*, patience: str = "5m", members: int = 3, **how: Any) -> Observation:
    """a-1 runs a new option and is silent; the others wait for it."""
    observed = restarted(with_spec(observation(members=members), options=OPTIONS), "a-1")
    observed = with_spec(observed, healing={"replaceAfter": patience})
    known = judged(observed)
    assert known.desired.revision_of("a-1") == known.desired.target_revision != known.desired.revision
    own = {key: observed.objects.pods["a-1"]["metadata"][key] for key in ("uid", "annotations")}
    return settled(counted(ill(observed, **own, **how)))


def test_a_member_that_hangs_since_its_restart_for_a_change_is_restarted_once_more() -> None:
    """A new one would run the same change: its data is not given up for that."""
    observed = ill_since_its_restart()
    marked = the_step(observed)
    assert isinstance(marked, Apply), "the template had gone back to what is known to work"
    assert marked.reason.startswith("a-1 hangs since its restart")
    known_to_work = template(observed)[n.REVISION]
    observed = applied(applied(observed))
    assert template(observed)[n.REVISION] == judged(observed).desired.revision_of("a-1") != known_to_work
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.grace) == ("Pod", "a-1", None)
    assert step.reason == (
        "it hangs since its restart, for longer than spec.healing.replaceAfter (5m): no answer in time"
    )
    assert planned(ill_since_its_restart(place=AWAY)).rule == "replace_unwell_member", "the node is to blame"


def test_each_new_process_has_as_long_as_the_first_one() -> None:
    def running_for(seconds: int, patience: str = "5m") -> Observation:
        began = (NOW - timedelta(seconds=seconds)).isoformat()
        return ill_since_its_restart(patience=patience, state={"running": {"startedAt": began}})

    assert planned(running_for(299)).steps == ()
    assert degraded(judged(running_for(299)), Outcome(plan=Plan())).message.endswith(
        "; it is restarted once more unless it is back by 2026-11-21T12:00:01Z"
    )
    assert planned(running_for(300)).rule == "restart_member_that_hangs"
    assert planned(running_for(59, "20s")).steps == ()
    assert planned(running_for(60, "20s")).rule == "restart_member_that_hangs"


def test_what_a_new_process_would_not_cure_waits_for_the_user_after_a_restart() -> None:
    bad = '{"level":"fatal","msg":"failed to verify flags","error":"expected bool"}'
    for state in (terminated("", code=2), terminated(bad)):
        observed = ill_since_its_restart(state=state)
        assert count(observed) is None
        assert planned(observed).steps == ()

    def still_reads_its_log(pod: Any) -> None:
        pod["status"]["containerStatuses"][0]["started"] = False

    assert planned(edited(ill_since_its_restart(), "pods", "a-1", still_reads_its_log)).steps == ()


def test_a_member_that_hangs_since_its_restart_stays_while_the_others_need_its_vote() -> None:
    assert planned(ill(ill_since_its_restart(), "a-2")).steps == ()


def test_a_member_that_catches_up_is_not_made_to_begin_anew() -> None:
    """While etcd gets a snapshot it hears the leader and tells of itself, but answers no linearizable read."""
    observed = ill_since_its_restart()

    def answering(**report: Any) -> Observation:
        told = replace(answer(PLAN, "a-1", **report), linearizable=False, error=EtcdError("timeout", "timeout"))
        return with_answer(observed, "a-1", told)

    ahead = with_answer(observed, "a-0", answer(PLAN, "a-0", raft_index=9000, raft_applied_index=9000)).answers["a-0"]
    assert planned(answering(leader_id=0)).rule == "restart_member_that_hangs"
    assert planned(answering()).rule == "restart_member_that_hangs", "it has all, and serves nobody"
    assert planned(with_answer(answering(), "a-0", ahead)).steps == ()


def test_a_member_that_hangs_since_its_restart_does_not_keep_another_one_from_being_replaced() -> None:
    """The pod template is that of the member that lacks its pod: until it has one, the other can only wait."""
    observed = ill_since_its_restart(members=5)
    observed = counted(ill(observed, "a-3", place=AWAY, deletionTimestamp=LONG_AGO.isoformat()), "a-3")
    assert planned(observed).rule == "restart_member_that_hangs"
    observed = settled(applied(observed))
    assert planned(observed).rule == "replace_unwell_member"


def test_a_rotation_takes_a_change_to_no_second_member_that_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(test_ca_rotation, "PLAN", blueprint(members=5))
    observed = following(observation(members=5), in_phase("client", Phase.TRUST))
    standing = {"type": "Progressing", "status": "True", "reason": RESTARTING, "lastTransitionTime": LONG_AGO}
    conditions = EtcdClusterStatus.model_validate({"conditions": [{"message": "", **standing}]}).conditions
    status = observed.cluster.status.model_copy(update={"conditions": conditions})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))
    observed = settled(down(restarted(with_spec(observed, options=OPTIONS), "a-1"), "a-1"))
    observed = counted(ill(observed, "a-2"), "a-2")
    member = next(each for each in judged(observed).membership.members if each.name == "a-2")
    assert cure(judged(observed), member) is Cure.RESTART
    assert planned(observed).steps == ()


def test_a_member_that_is_restarted_once_more_stays_told_until_it_is_back() -> None:
    def told(observed: Observation) -> str:
        return degraded(judged(observed), Outcome(plan=Plan())).reason

    begun = ill_since_its_restart(created=NOW.isoformat())
    assert told(begun) == "Restarting"
    hung = status(judged(ill_since_its_restart()), Outcome(plan=Plan()))
    begun = replace(begun, cluster=begun.cluster.model_copy(update={"status": hung}))
    assert told(begun) == "MembersUnhealthy"


# --- nodes that are gone ----------------------------------------------------------------------------------------------


def test_a_member_whose_node_was_deleted_is_replaced_at_once() -> None:
    observed = ill(observation(), place=GONE)
    assert isinstance(the_step(observed), Annotate)
    step = the_step(annotated(observed, "claims", "data-a-1", abandoned=MARK))
    assert isinstance(step, RemoveMember)
    assert step.reason == "its volume is on n2, which is no node of this Kubernetes any more"


def test_a_member_that_serves_is_left_where_it_is_whatever_became_of_its_node() -> None:
    assert planned(replace(observation(), places={"a-1": GONE})).steps == ()


def test_a_lost_node_is_no_reason_to_lose_the_quorum() -> None:
    observed = ill(down(observation(), "a-2"), place=GONE)
    assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


# --- moving on --------------------------------------------------------------------------------------------------------


def given_up(place: Placement = AWAY, *, mark: str = MARK, **pod: Any) -> Observation:
    """a-1 was removed and added anew, its file is written; the old pod and claim are still there."""
    observed = ill(observation(), place=place, **pod)
    joiner = Member(id=0xABC1, name="", peer_urls=(PLAN.peer_url("a-1"),), is_learner=True)
    kept = tuple(each for each in PLAN_LIST[:3] if each.name != "a-1")
    listed = MemberList(cluster_id=int(PLAN.cluster_id, 16), members=(*kept, joiner))
    answers = {name: replace(each, members=listed) if each.members else each for name, each in observed.answers.items()}
    observed = replace(observed, answers=answers)
    observed = annotated(observed, "claims", "data-a-1", abandoned=mark)
    for _ in range(3):
        steps = planned(observed).steps
        kinds = {
            "ConfigMap": "config_maps",
            "StatefulSet": "stateful_sets",
            "PodDisruptionBudget": "disruption_budgets",
        }
        for step in steps:
            if isinstance(step, Apply):
                observed = with_object(observed, kinds[step.manifest["kind"]], live(step.manifest))
    return observed


@pytest.mark.parametrize("place", [AWAY, GONE])
def test_the_old_volume_is_kept_before_its_claim_goes(place: Placement) -> None:
    step = the_step(given_up(place))
    assert isinstance(step, RetainVolume)
    assert (step.volume, step.uid) == ("pv-a-1", "uid-pv")
    step = the_step(given_up(replace(place, retained=True)))
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.grace) == ("PersistentVolumeClaim", "data-a-1", None)


def test_then_the_pod_goes_that_no_kubelet_ends() -> None:
    observed = given_up(replace(AWAY, retained=True))
    observed = edited(
        observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(deletionTimestamp="2026-11-21T11:00:00Z")
    )
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.uid, step.grace) == ("Pod", "a-1", "uid-Pod-a-1", 0)


def test_where_the_node_came_back_the_new_member_starts_there() -> None:
    step = the_step(given_up(HERE))
    assert isinstance(step, Delete)
    assert (step.kind, step.grace) == ("Pod", None)


def test_a_mark_of_another_pod_or_of_a_member_that_is_still_listed_takes_nothing() -> None:
    made = planned(given_up(AWAY, mark="10/uid-Pod-a-0", annotations={}))
    assert not any(isinstance(step, Delete | RetainVolume) for step in made.steps), made
    made = planned(given_up(replace(AWAY, home=Nodes.READY), mark="11/other", annotations={}))
    assert not any(isinstance(step, Delete) for step in made.steps), made


def test_where_nothing_is_known_of_nodes_only_a_pod_that_outlasts_its_deletion_is_taken_away() -> None:
    observed = replace(given_up(AWAY, deletionTimestamp=(NOW - timedelta(seconds=31)).isoformat()), places={})
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.grace) == ("Pod", 0)
    observed = replace(given_up(AWAY, deletionTimestamp=(NOW - timedelta(seconds=29)).isoformat()), places={})
    assert not planned(observed).steps


def test_the_mark_goes_when_the_new_member_serves() -> None:
    observed = annotated(observation(), "claims", "data-a-1", abandoned="abc/uid")
    step = the_step(observed)
    assert isinstance(step, Annotate)
    assert dict(step.annotations) == {n.ABANDONED: ""}
    assert planned(annotated(observation(), "claims", "data-a-1", abandoned="")).steps == ()


# --- what is told -----------------------------------------------------------------------------------------------------


def test_the_status_tells_the_count_and_when_the_member_is_replaced() -> None:
    observed = counted(ill(observation()), since=NOW - timedelta(minutes=1), until=NOW - timedelta(seconds=1))
    told = next(
        each for each in status(judged(observed), Outcome(plan=planned(observed))).members if each.name == "a-1"
    )
    assert (told.unwell_since, told.unwell_until) == (NOW - timedelta(minutes=1), NOW - timedelta(seconds=1))
    assert degraded(judged(observed), Outcome(plan=Plan())).message.endswith(
        "; a new member takes its place unless it is back by 2026-11-21T12:04:00Z"
    )
    assert answer(PLAN, "a-1").status


# --- learners ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("learners", "started", "wanted"),
    [(("a-3", "a-4"), True, 5), (("a-4",), False, 7)],
    ids=["two at once", "one that others are to follow"],
)
def test_learners_whose_nodes_stay_away_wait_for_nobody(learners: tuple[str, ...], started: bool, wanted: int) -> None:
    observed, five = with_spec(observation(members=5), members=wanted), blueprint(members=5)
    known = observed.answers["a-0"].members
    assert known is not None
    differs: dict[str, Any] = {"is_learner": True, **({} if started else {"name": "", "client_urls": ()})}
    members = tuple(replace(each, **differs) if each.name in learners else each for each in known.members)
    answers = {name: answer(five, name, listed=replace(known, members=members)) for name in observed.answers}
    observed = replace(observed, answers=answers)
    for name in learners:
        observed = counted(ill(observed, name, place=AWAY), name)
    made = replace_unwell_member(judged(observed))
    assert made is not None
    assert f"member {learners[0]} is given up" in made.steps[0].reason
