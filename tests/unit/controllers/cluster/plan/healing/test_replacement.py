"""Tests for the grace period and replacement of unhealthy members, and for the cleanup of their pods and volumes."""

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
    """Make a member unresponsive and its pod unready."""
    seen = with_pod(with_answer(seen, member, silent()), member, **{"ready": False, **pod})
    return seen if place is None else replace(seen, places={**seen.places, member: place})


def counted(
    observed: Observation, member: str = "a-1", *, since: datetime = LONG_AGO, until: datetime = NOW, of: str = ""
) -> Observation:
    """Record in the status that the member has been unhealthy for this interval."""
    listed = next(item for answer in observed.answers.values() if answer.members for item in answer.members.members)
    assert listed
    own = next(hex_id(item.id) for item in PLAN_LIST if item.name == member)
    entry = {"name": member, "id": of or own, "unwellSince": since, "unwellUntil": until}
    others = [item for item in observed.cluster.status.members if item.name != member]
    status = EtcdClusterStatus.model_validate(
        {**observed.cluster.status.model_dump(by_alias=True), "members": [*others, entry]}
    )
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))


PLAN_LIST = next(each.members for each in observation(members=7).answers.values() if each.members).members


def count(observed: Observation, member: str = "a-1") -> tuple[datetime, datetime] | None:
    state = judged(observed)
    result = unwell(state, next(entry for entry in state.membership.members if entry.name == member))
    return (result.since, result.until) if result else None


# --- grace period timer -----------------------------------------------------------------------------------------------


def test_timer_starts_when_member_is_unready_and_unresponsive() -> None:
    assert count(ill(observation())) == (NOW, NOW)
    assert count(with_answer(observation(), "a-1", silent())) is None, "ready for Kubernetes: only the operator is deaf"
    assert count(with_pod(observation(), "a-1", ready=False)) is None, "it answers"
    assert count(observation()) is None


def test_unready_sidecar_does_not_start_timer() -> None:
    def only_the_exporter(pod: Any) -> None:
        pod["status"]["conditions"] += [{"type": "ContainersReady", "status": "False"}]
        pod["status"]["containerStatuses"][0]["ready"] = True
        pod["status"]["containerStatuses"].append({"name": "exporter", "ready": False, "state": {"running": {}}})

    assert count(edited(ill(observation()), "pods", "a-1", only_the_exporter)) is None
    assert count(edited(ill(observation(), place=AWAY), "pods", "a-1", only_the_exporter)), "its node is to blame"
    assert planned(counted(edited(ill(observation()), "pods", "a-1", only_the_exporter))).steps == ()


def test_member_is_not_replaced_during_defragmentation() -> None:
    assert isinstance(the_step(counted(ill(observation()))), RemoveMember)
    busy = replace(observation(), defragmented={"a-1": None})
    assert count(counted(ill(busy))) is None
    assert planned(counted(ill(busy))).steps == ()
    assert count(counted(ill(busy, place=AWAY))), "its node is to blame"


def test_replace_after_never_disables_timer() -> None:
    assert count(ill(with_spec(observation(), healing={"replaceAfter": "Never"}))) is None


def test_timer_is_persisted_at_intervals() -> None:
    since = NOW - timedelta(minutes=2)
    assert count(counted(ill(observation()), since=since, until=NOW - timedelta(seconds=29))) == (
        since,
        NOW - timedelta(seconds=29),
    )
    assert count(counted(ill(observation()), since=since, until=NOW - timedelta(seconds=30))) == (since, NOW)


def test_observation_gap_counts_as_at_most_one_interval() -> None:
    since, until = NOW - timedelta(minutes=20), NOW - timedelta(minutes=15)
    observed = counted(ill(observation()), since=since, until=until)
    assert count(observed) == (NOW, NOW), "nobody attests that it was not well meanwhile: the count starts over"

    def not_ready_since(moment: datetime) -> Observation:
        def edit(pod: Any) -> None:
            pod["status"]["conditions"][0]["lastTransitionTime"] = moment.isoformat()

        return edited(observed, "pods", "a-1", edit)

    assert count(not_ready_since(until)) == (since + timedelta(minutes=14, seconds=30), NOW), "moved on by the rest"
    assert count(not_ready_since(until + timedelta(seconds=1))) == (NOW, NOW)


def test_normal_reconcile_interval_does_not_reset_timer() -> None:
    step = timedelta(seconds=30)
    since = NOW - timedelta(minutes=2)
    assert count(counted(ill(observation()), since=since, until=NOW - step - BREAK)) == (NOW, NOW)
    almost = NOW - step - BREAK + timedelta(seconds=1)
    assert count(counted(ill(observation()), since=since, until=almost)) == (since, NOW)


def test_timer_pauses_without_quorum() -> None:
    since, until = NOW - timedelta(minutes=2), NOW - timedelta(minutes=1)
    alone = with_answer(observation(), "a-0", leaderless(answer(PLAN, "a-0")))
    observed = counted(ill(down(alone, "a-2")), since=since, until=until)
    assert count(observed) == (since, until)
    assert not any(isinstance(step, RemoveMember) for step in planned(counted(ill(down(alone, "a-2")))).steps)


def test_timer_resets_for_other_member_id_or_future_timestamp() -> None:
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
def test_timer_runs_only_if_replacement_would_help(state: dict[str, Any], curable: bool) -> None:
    observed = counted(ill(observation(), state=state))
    assert (count(observed) is not None) == curable
    assert (planned(observed).rule == "replace_unwell_member") == curable


def test_unschedulable_pod_counts_only_if_volume_is_unreachable() -> None:
    unplaced = [{"type": "PodScheduled", "status": "False", "message": "0/4 nodes are available"}]
    assert count(counted(ill(observation(), conditions=unplaced))) is None
    assert count(counted(ill(observation(), conditions=unplaced, place=AWAY))) is not None


def test_terminating_pod_on_ready_node_does_not_count() -> None:
    terminating: dict[str, Any] = {"deletionTimestamp": "2026-11-21T11:00:00Z"}
    assert count(counted(ill(observation(), **terminating))) is None
    assert count(counted(ill(observation(), place=AWAY, **terminating))) is not None
    assert count(counted(ill(observation(), place=None, **terminating))) is not None, "nothing is known of nodes"


# --- replacement after the grace period -------------------------------------------------------------------------------


def test_member_on_ready_node_is_replaced_on_same_volume() -> None:
    step = the_step(counted(ill(observation())))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id, step.through) == ("a-1", 0x11, "a-0")
    assert "spec.healing.replaceAfter (5m)" in step.reason
    assert step.reason.endswith("; its old directory first stays on data-a-1 (spec.healing.keepOldData: 168h)")


def test_member_is_not_replaced_within_grace_period() -> None:
    observed = ill(observation())
    assert planned(counted(observed, since=NOW - timedelta(seconds=299))).rule == "wait_for_members"
    assert planned(counted(observed, since=NOW - timedelta(seconds=300))).rule == "replace_unwell_member"
    patient = with_spec(observed, healing={"replaceAfter": "2h"})
    assert planned(counted(patient)).rule == "wait_for_members"


def test_recently_started_member_is_not_replaced() -> None:
    began = (NOW - timedelta(seconds=59)).isoformat()
    assert planned(counted(ill(observation(), state={"running": {"startedAt": began}}))).steps == ()
    began = (NOW - timedelta(seconds=61)).isoformat()
    assert planned(counted(ill(observation(), state={"running": {"startedAt": began}}))).steps


def test_member_on_unready_node_is_marked_then_removed() -> None:
    observed = counted(ill(observation(), place=AWAY))
    mark = the_step(observed)
    assert isinstance(mark, Annotate)
    assert (mark.kind, mark.name, dict(mark.annotations)) == ("PersistentVolumeClaim", "data-a-1", {n.ABANDONED: MARK})
    step = the_step(annotated(observed, "claims", "data-a-1", abandoned=MARK))
    assert isinstance(step, RemoveMember)
    assert "not ready" in step.reason


def test_paused_cluster_replaces_no_member() -> None:
    observed = counted(ill(with_spec(observation(), paused=True)))
    assert count(observed) is None
    assert planned(observed).steps == ()


def test_longest_unhealthy_member_is_removed_first() -> None:
    observed = ill(ill(observation(members=5), "a-1"), "a-2")
    observed = counted(counted(observed, "a-1"), "a-2", since=LONG_AGO - timedelta(minutes=1))
    step = the_step(observed)
    assert step.member == "a-2"
    left = MemberList(
        cluster_id=int(blueprint(members=5).cluster_id, 16),
        members=tuple(item for item in PLAN_LIST[:5] if item.name != "a-2"),
    )
    answers = {name: replace(item, members=left) if item.members else item for name, item in observed.answers.items()}
    left_without = judged(replace(observed, answers=answers))
    assert add_missing_members(left_without) is None
    then = replace_unwell_member(left_without)
    assert then is not None
    assert [step.member for step in then.steps if isinstance(step, RemoveMember)] == ["a-1"]


def test_unhealthy_member_is_replaced_despite_pending_restart() -> None:
    observed = with_spec(observation(members=5), members=7, options={"snapshotCount": 5000})
    observed = counted(ill(observed, "a-3", place=AWAY), "a-3")
    marked = the_step(observed)
    assert isinstance(marked, Annotate)
    step = the_step(
        edited(
            observed,
            "claims",
            "data-a-3",
            lambda manifest: manifest["metadata"]["annotations"].update(marked.annotations),
        )
    )
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"


def test_active_leader_does_not_start_timer() -> None:
    assert count(counted(ill(observation(), "a-0"), "a-0"), "a-0") is None


def ill_since_its_restart(*, patience: str = "5m", members: int = 3, **how: Any) -> Observation:
    """Build a rolling restart that is blocked because a-1 is unresponsive with the new option."""
    observed = restarted(with_spec(observation(members=members), options=OPTIONS), "a-1")
    observed = with_spec(observed, healing={"replaceAfter": patience})
    state = judged(observed)
    assert state.desired.revision_of("a-1") == state.desired.target_revision != state.desired.revision
    own = {key: observed.objects.pods["a-1"]["metadata"][key] for key in ("uid", "annotations")}
    return settled(counted(ill(observed, **own, **how)))


def test_member_hung_after_restart_is_restarted_again() -> None:
    """A replacement would run the same change, so discarding the member's data would not help."""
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


def test_each_restart_gets_full_grace_period() -> None:
    def running_for(seconds: int, replace_after: str = "5m") -> Observation:
        began = (NOW - timedelta(seconds=seconds)).isoformat()
        return ill_since_its_restart(patience=replace_after, state={"running": {"startedAt": began}})

    assert planned(running_for(299)).steps == ()
    assert degraded(judged(running_for(299)), Outcome(plan=Plan())).message.endswith(
        "; it is restarted once more unless it is back by 2026-11-21T12:00:01Z"
    )
    assert planned(running_for(300)).rule == "restart_member_that_hangs"
    assert planned(running_for(59, "20s")).steps == ()
    assert planned(running_for(60, "20s")).rule == "restart_member_that_hangs"


def test_crashed_or_starting_member_is_not_restarted_again() -> None:
    bad = '{"level":"fatal","msg":"failed to verify flags","error":"expected bool"}'
    for state in (terminated("", code=2), terminated(bad)):
        observed = ill_since_its_restart(state=state)
        assert count(observed) is None
        assert planned(observed).steps == ()

    def still_reads_its_log(pod: Any) -> None:
        pod["status"]["containerStatuses"][0]["started"] = False

    assert planned(edited(ill_since_its_restart(), "pods", "a-1", still_reads_its_log)).steps == ()


def test_hung_member_is_not_restarted_if_needed_for_quorum() -> None:
    assert planned(ill(ill_since_its_restart(), "a-2")).steps == ()


def test_member_that_is_catching_up_is_not_restarted() -> None:
    """While a member receives a snapshot, it reports its status and leader but fails linearizable reads."""
    observed = ill_since_its_restart()

    def answering(**report: Any) -> Observation:
        result = replace(answer(PLAN, "a-1", **report), linearizable=False, error=EtcdError("timeout", "timeout"))
        return with_answer(observed, "a-1", result)

    ahead = with_answer(observed, "a-0", answer(PLAN, "a-0", raft_index=9000, raft_applied_index=9000)).answers["a-0"]
    assert planned(answering(leader_id=0)).rule == "restart_member_that_hangs"
    assert planned(answering()).rule == "restart_member_that_hangs", "it has all, and serves nobody"
    assert planned(with_answer(answering(), "a-0", ahead)).steps == ()


def test_hung_member_does_not_block_another_replacement() -> None:
    """The template follows the member that has no pod, so the hung member must wait until that pod exists."""
    observed = ill_since_its_restart(members=5)
    observed = counted(ill(observed, "a-3", place=AWAY, deletionTimestamp=LONG_AGO.isoformat()), "a-3")
    assert planned(observed).rule == "restart_member_that_hangs"
    observed = settled(applied(observed))
    assert planned(observed).rule == "replace_unwell_member"


def test_ca_rotation_does_not_spread_change_to_second_hung_member(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(test_ca_rotation, "PLAN", blueprint(members=5))
    observed = following(observation(members=5), in_phase("client", Phase.TRUST))
    existing = {"type": "Progressing", "status": "True", "reason": RESTARTING, "lastTransitionTime": LONG_AGO}
    conditions = EtcdClusterStatus.model_validate({"conditions": [{"message": "", **existing}]}).conditions
    status = observed.cluster.status.model_copy(update={"conditions": conditions})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))
    observed = settled(down(restarted(with_spec(observed, options=OPTIONS), "a-1"), "a-1"))
    observed = counted(ill(observed, "a-2"), "a-2")
    member = next(entry for entry in judged(observed).membership.members if entry.name == "a-2")
    assert cure(judged(observed), member) is Cure.RESTART
    assert planned(observed).steps == ()


def test_hung_member_stays_degraded_during_second_restart() -> None:
    def degraded_reason(observed: Observation) -> str:
        return degraded(judged(observed), Outcome(plan=Plan())).reason

    begun = ill_since_its_restart(created=NOW.isoformat())
    assert degraded_reason(begun) == "Restarting"
    hung = status(judged(ill_since_its_restart()), Outcome(plan=Plan()))
    begun = replace(begun, cluster=begun.cluster.model_copy(update={"status": hung}))
    assert degraded_reason(begun) == "MembersUnhealthy"


# --- deleted nodes ----------------------------------------------------------------------------------------------------


def test_member_on_deleted_node_is_replaced_immediately() -> None:
    observed = ill(observation(), place=GONE)
    assert isinstance(the_step(observed), Annotate)
    step = the_step(annotated(observed, "claims", "data-a-1", abandoned=MARK))
    assert isinstance(step, RemoveMember)
    assert step.reason == "its volume is on n2, which is no node of this Kubernetes any more"


def test_healthy_member_on_deleted_node_is_kept() -> None:
    assert planned(replace(observation(), places={"a-1": GONE})).steps == ()


def test_member_on_deleted_node_is_kept_if_needed_for_quorum() -> None:
    observed = ill(down(observation(), "a-2"), place=GONE)
    assert not any(isinstance(step, RemoveMember) for step in planned(observed).steps)


# --- cleanup after removal --------------------------------------------------------------------------------------------


def given_up(placement: Placement = AWAY, *, mark: str = MARK, **pod: Any) -> Observation:
    """Build a cluster in which a-1 was re-added and has a new config file, but its old pod and claim still exist."""
    observed = ill(observation(), place=placement, **pod)
    joiner = Member(id=0xABC1, name="", peer_urls=(PLAN.peer_url("a-1"),), is_learner=True)
    others = tuple(item for item in PLAN_LIST[:3] if item.name != "a-1")
    listed = MemberList(cluster_id=int(PLAN.cluster_id, 16), members=(*others, joiner))
    answers = {name: replace(item, members=listed) if item.members else item for name, item in observed.answers.items()}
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
def test_volume_is_retained_before_claim_is_deleted(place: Placement) -> None:
    step = the_step(given_up(place))
    assert isinstance(step, RetainVolume)
    assert (step.volume, step.uid) == ("pv-a-1", "uid-pv")
    step = the_step(given_up(replace(place, retained=True)))
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.grace) == ("PersistentVolumeClaim", "data-a-1", None)


def test_pod_is_force_deleted_after_claim() -> None:
    observed = given_up(replace(AWAY, retained=True))
    observed = edited(
        observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(deletionTimestamp="2026-11-21T11:00:00Z")
    )
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.uid, step.grace) == ("Pod", "a-1", "uid-Pod-a-1", 0)


def test_replacement_stays_on_recovered_node() -> None:
    step = the_step(given_up(HERE))
    assert isinstance(step, Delete)
    assert (step.kind, step.grace) == ("Pod", None)


def test_mismatched_abandoned_annotation_deletes_nothing() -> None:
    plan = planned(given_up(AWAY, mark="10/uid-Pod-a-0", annotations={}))
    assert not any(isinstance(step, Delete | RetainVolume) for step in plan.steps), plan
    plan = planned(given_up(replace(AWAY, home=Nodes.READY), mark="11/other", annotations={}))
    assert not any(isinstance(step, Delete) for step in plan.steps), plan


def test_without_node_access_only_overdue_pod_is_force_deleted() -> None:
    observed = replace(given_up(AWAY, deletionTimestamp=(NOW - timedelta(seconds=31)).isoformat()), places={})
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.grace) == ("Pod", 0)
    observed = replace(given_up(AWAY, deletionTimestamp=(NOW - timedelta(seconds=29)).isoformat()), places={})
    assert not planned(observed).steps


def test_abandoned_annotation_is_cleared_when_replacement_is_healthy() -> None:
    observed = annotated(observation(), "claims", "data-a-1", abandoned="abc/uid")
    step = the_step(observed)
    assert isinstance(step, Annotate)
    assert dict(step.annotations) == {n.ABANDONED: ""}
    assert planned(annotated(observation(), "claims", "data-a-1", abandoned="")).steps == ()


# --- status -----------------------------------------------------------------------------------------------------------


def test_status_reports_timer_and_replacement_deadline() -> None:
    observed = counted(ill(observation()), since=NOW - timedelta(minutes=1), until=NOW - timedelta(seconds=1))
    result = next(
        member for member in status(judged(observed), Outcome(plan=planned(observed))).members if member.name == "a-1"
    )
    assert (result.unwell_since, result.unwell_until) == (NOW - timedelta(minutes=1), NOW - timedelta(seconds=1))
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
def test_learners_on_unready_nodes_are_replaced(learners: tuple[str, ...], started: bool, wanted: int) -> None:
    observed, five = with_spec(observation(members=5), members=wanted), blueprint(members=5)
    known = observed.answers["a-0"].members
    assert known is not None
    differs: dict[str, Any] = {"is_learner": True, **({} if started else {"name": "", "client_urls": ()})}
    members = tuple(replace(member, **differs) if member.name in learners else member for member in known.members)
    answers = {name: answer(five, name, listed=replace(known, members=members)) for name in observed.answers}
    observed = replace(observed, answers=answers)
    for name in learners:
        observed = counted(ill(observed, name, place=AWAY), name)
    plan = replace_unwell_member(judged(observed))
    assert plan is not None
    assert f"member {learners[0]} is given up" in plan.steps[0].reason
