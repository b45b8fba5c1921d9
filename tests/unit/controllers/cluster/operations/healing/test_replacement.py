"""Tests for the grace period and replacement of unhealthy members, and for the cleanup of their pods and volumes."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.status import ClusterInternal
from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    Apply,
    Delete,
    Outcome,
    Plan,
    RemoveMember,
    RetainVolume,
)
from etcd_operator.controllers.cluster.operations.healing.grace_period import (
    OBSERVATION_GAP,
    Remediation,
    choose_remediation,
    unhealthy_period,
)
from etcd_operator.controllers.cluster.operations.healing.replacement import replace_unhealthy_member
from etcd_operator.controllers.cluster.operations.membership.changes import add_missing_members
from etcd_operator.controllers.cluster.state.ca import Phase
from etcd_operator.controllers.cluster.state.observation import NodeAvailability, Observation, Placement
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import MemberList
from etcd_operator.core.kube import names as n
from support.builders import (
    EARLIER,
    NOW,
    annotated,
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
)
from support.plans import only_step, plan_for
from support.status import degraded_condition, status_for
from unit.controllers.cluster.operations.builders import (
    OPTIONS,
    apply_next_plan,
    simulate_restart,
    sync_objects,
    template,
)
from unit.controllers.cluster.operations.healing.builders import (
    ABANDONED_MARK,
    ALL_MEMBERS,
    DESIRED,
    LONG_AGO,
    NODE_GONE,
    NODE_NOT_READY,
    NODE_READY,
    hung_in_second_pod,
    with_abandoned_member,
    with_unhealthy_interval,
    with_unhealthy_member,
)
from unit.controllers.cluster.operations.tls import builders as tls_builders
from unit.controllers.cluster.operations.tls.builders import in_phase, with_phase_applied


def timer_interval(observed: Observation, member: str = "a-1") -> tuple[datetime, datetime] | None:
    state = make_state(observed)
    result = unhealthy_period(state, next(entry for entry in state.membership.members if entry.name == member))
    return (result.since, result.until) if result else None


# --- grace period timer -----------------------------------------------------------------------------------------------


def test_timer_starts_when_member_is_unready_and_unresponsive() -> None:
    assert timer_interval(with_unhealthy_member(observation())) == (NOW, NOW)
    assert timer_interval(with_answer(observation(), "a-1", no_response())) is None, (
        "the pod is ready, and only the operator cannot reach it"
    )
    assert timer_interval(with_pod(observation(), "a-1", ready=False)) is None, "the member responds"
    assert timer_interval(observation()) is None


def test_unready_sidecar_does_not_start_timer() -> None:
    def only_the_exporter(pod: Any) -> None:
        pod["status"]["conditions"] += [{"type": "ContainersReady", "status": "False"}]
        pod["status"]["containerStatuses"][0]["ready"] = True
        pod["status"]["containerStatuses"].append({"name": "exporter", "ready": False, "state": {"running": {}}})

    assert timer_interval(edited(with_unhealthy_member(observation()), "pods", "a-1", only_the_exporter)) is None
    assert timer_interval(
        edited(with_unhealthy_member(observation(), place=NODE_NOT_READY), "pods", "a-1", only_the_exporter)
    ), "the node is the cause"
    assert (
        plan_for(
            with_unhealthy_interval(edited(with_unhealthy_member(observation()), "pods", "a-1", only_the_exporter))
        ).steps
        == ()
    )


def test_member_is_not_replaced_during_defragmentation() -> None:
    assert isinstance(only_step(with_unhealthy_interval(hung_in_second_pod(observation()))), RemoveMember)
    started_at = NOW - timedelta(minutes=59)
    attempt = {"name": "a-1", "startedAt": started_at, "processStartedAt": EARLIER, "dbSizeBytes": 1}
    run = {"phase": "Running", "trigger": "Request", "startedAt": EARLIER, "currentMember": attempt}
    busy = observation(status={"defragmentation": {"run": run}})
    assert timer_interval(with_unhealthy_interval(with_unhealthy_member(busy))) is None
    assert plan_for(with_unhealthy_interval(with_unhealthy_member(busy))).steps == ()
    assert timer_interval(with_unhealthy_interval(with_unhealthy_member(busy, place=NODE_NOT_READY))), (
        "the node is the cause"
    )


def test_replace_after_never_disables_timer() -> None:
    assert timer_interval(with_unhealthy_member(with_spec(observation(), healing={"replaceAfter": "Never"}))) is None


def test_timer_is_persisted_at_intervals() -> None:
    since = NOW - timedelta(minutes=2)
    assert timer_interval(
        with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=NOW - timedelta(seconds=29))
    ) == (
        since,
        NOW - timedelta(seconds=29),
    )
    assert timer_interval(
        with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=NOW - timedelta(seconds=30))
    ) == (since, NOW)


def test_observation_gap_counts_as_at_most_one_interval() -> None:
    since, until = NOW - timedelta(minutes=20), NOW - timedelta(minutes=15)
    observed = with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=until)
    assert timer_interval(observed) == (NOW, NOW), "the timer restarts after a gap in observations"

    def not_ready_since(moment: datetime) -> Observation:
        def edit(pod: Any) -> None:
            pod["status"]["conditions"][0]["lastTransitionTime"] = moment.isoformat()

        return edited(observed, "pods", "a-1", edit)

    assert timer_interval(not_ready_since(until)) == (since + timedelta(minutes=14, seconds=30), NOW), (
        "the cooldown delays the replacement"
    )
    assert timer_interval(not_ready_since(until + timedelta(seconds=1))) == (NOW, NOW)


@pytest.mark.parametrize(("age_minutes", "counted_minutes"), [(16, 5.5), (14, 0)])
def test_pod_that_never_started_was_not_ready_since_its_creation(age_minutes: int, counted_minutes: float) -> None:
    def unschedule(pod: Any) -> None:
        pod["metadata"]["creationTimestamp"] = (NOW - timedelta(minutes=age_minutes)).isoformat()
        pod["status"] = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False"}]}
        del pod["spec"]["nodeName"]

    since, until = NOW - timedelta(minutes=20), NOW - timedelta(minutes=15)
    observed = with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=until)
    observed = replace(edited(observed, "pods", "a-1", unschedule), placements={"a-1": NODE_NOT_READY})
    assert timer_interval(observed) == (NOW - timedelta(minutes=counted_minutes), NOW)


def test_normal_reconcile_interval_does_not_reset_timer() -> None:
    step = timedelta(seconds=30)
    since = NOW - timedelta(minutes=2)
    assert timer_interval(
        with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=NOW - step - OBSERVATION_GAP)
    ) == (NOW, NOW)
    almost = NOW - step - OBSERVATION_GAP + timedelta(seconds=1)
    assert timer_interval(with_unhealthy_interval(with_unhealthy_member(observation()), since=since, until=almost)) == (
        since,
        NOW,
    )


def test_timer_pauses_without_quorum() -> None:
    since, until = NOW - timedelta(minutes=2), NOW - timedelta(minutes=1)
    alone = with_answer(observation(), "a-0", leaderless(answer(DESIRED, "a-0")))
    observed = with_unhealthy_interval(with_unhealthy_member(down(alone, "a-2")), since=since, until=until)
    assert timer_interval(observed) == (since, until)
    assert not any(
        isinstance(step, RemoveMember)
        for step in plan_for(with_unhealthy_interval(with_unhealthy_member(down(alone, "a-2")))).steps
    )


def test_timer_resets_for_other_member_id_or_future_timestamp() -> None:
    assert timer_interval(with_unhealthy_interval(with_unhealthy_member(observation()), of="abc")) == (NOW, NOW)
    assert timer_interval(
        with_unhealthy_interval(with_unhealthy_member(observation()), until=NOW + timedelta(minutes=1))
    ) == (NOW, NOW)


@pytest.mark.parametrize(
    ("state", "recoverable"),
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
def test_timer_runs_only_if_healing_would_help(state: dict[str, Any], recoverable: bool) -> None:
    observed = with_unhealthy_interval(with_unhealthy_member(observation(), state=state))
    assert (timer_interval(observed) is not None) == recoverable
    assert (plan_for(observed).rule in ("restart_hung_member", "replace_unhealthy_member")) == recoverable


def test_unschedulable_pod_counts_only_if_volume_is_unreachable() -> None:
    unplaced = [{"type": "PodScheduled", "status": "False", "message": "0/4 nodes are available"}]
    assert timer_interval(with_unhealthy_interval(with_unhealthy_member(observation(), conditions=unplaced))) is None
    assert (
        timer_interval(
            with_unhealthy_interval(with_unhealthy_member(observation(), conditions=unplaced, place=NODE_NOT_READY))
        )
        is not None
    )


def test_member_whose_pod_terminates_on_a_ready_node_is_not_replaced() -> None:
    terminating: dict[str, Any] = {"deletionTimestamp": "2026-11-21T11:00:00Z"}
    assert timer_interval(with_unhealthy_member(observation(), **terminating)) is None
    assert plan_for(with_unhealthy_interval(with_unhealthy_member(observation(), **terminating))).steps == ()
    assert (
        timer_interval(
            with_unhealthy_interval(with_unhealthy_member(observation(), place=NODE_NOT_READY, **terminating))
        )
        is not None
    )
    assert (
        timer_interval(with_unhealthy_interval(with_unhealthy_member(observation(), place=None, **terminating)))
        is not None
    ), "node information is unavailable"


# --- replacement after the grace period -------------------------------------------------------------------------------


def test_member_on_ready_node_is_replaced_on_same_volume() -> None:
    step = only_step(with_unhealthy_interval(hung_in_second_pod(observation())))
    assert isinstance(step, RemoveMember)
    assert (step.member, step.member_id, step.via_member) == ("a-1", 0x11, "a-0")
    assert "spec.healing.replaceAfter (5m)" in step.reason
    assert step.reason.endswith(
        ". Its old data directory first stays on data-a-1 (spec.healing.oldDataRetention: 168h)."
    )


def test_hung_member_is_restarted_after_half_of_the_grace_period() -> None:
    observed = with_unhealthy_member(observation())
    assert plan_for(with_unhealthy_interval(observed, since=NOW - timedelta(seconds=149))).steps == ()
    step = only_step(with_unhealthy_interval(observed, since=NOW - timedelta(seconds=150)))
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-1")


def test_voter_that_is_catching_up_gets_the_whole_grace_period() -> None:
    lagging = replace(answer(DESIRED, "a-1"), linearizable=False, error=EtcdError(ErrorKind.TIMEOUT, "no answer"))
    observed = with_answer(with_unhealthy_member(observation()), "a-1", lagging)
    observed = with_answer(observed, "a-0", answer(DESIRED, "a-0", raft_index=9000, raft_applied_index=9000))
    assert plan_for(with_unhealthy_interval(observed, since=NOW - timedelta(seconds=299))).steps == ()


def test_failing_dns_does_not_explain_a_member_that_hangs_after_it_was_ready() -> None:
    def was_ready(pod: Any) -> None:
        pod["status"]["conditions"][0]["lastTransitionTime"] = LONG_AGO.isoformat()

    observed = replace(with_unhealthy_interval(with_unhealthy_member(observation())), is_dns_failing=True)
    assert plan_for(observed).steps == ()
    assert plan_for(edited(observed, "pods", "a-1", was_ready)).rule == "restart_hung_member"


def test_member_is_not_replaced_within_grace_period() -> None:
    observed = hung_in_second_pod(observation())
    assert plan_for(with_unhealthy_interval(observed, since=NOW - timedelta(seconds=299))).rule == "wait_for_members"
    assert (
        plan_for(with_unhealthy_interval(observed, since=NOW - timedelta(seconds=300))).rule
        == "replace_unhealthy_member"
    )
    patient = with_spec(observed, healing={"replaceAfter": "2h"})
    assert plan_for(with_unhealthy_interval(patient)).rule == "wait_for_members"


def test_recently_started_member_is_neither_restarted_nor_replaced() -> None:
    def running_for(seconds: int) -> Observation:
        state = {"running": {"startedAt": (NOW - timedelta(seconds=seconds)).isoformat()}}
        observed = with_spec(observation(), healing={"replaceAfter": "30s"})
        return with_unhealthy_interval(with_unhealthy_member(observed, state=state))

    assert plan_for(running_for(59)).steps == ()
    assert (
        "recovers by 2026-11-21T12:00:01Z"
        in degraded_condition(make_state(running_for(59)), Outcome(plan=Plan())).message
    )
    assert plan_for(running_for(61)).steps


def test_member_on_unready_node_is_marked_then_removed() -> None:
    observed = with_unhealthy_interval(with_unhealthy_member(observation(), place=NODE_NOT_READY))
    mark = only_step(observed)
    assert isinstance(mark, Annotate)
    assert (mark.kind, mark.name, dict(mark.annotations)) == (
        "PersistentVolumeClaim",
        "data-a-1",
        {n.ABANDONED: ABANDONED_MARK},
    )
    step = only_step(annotated(observed, "claims", "data-a-1", abandoned_member=ABANDONED_MARK))
    assert isinstance(step, RemoveMember)
    assert "not ready" in step.reason


def test_paused_cluster_replaces_no_member() -> None:
    observed = with_unhealthy_interval(with_unhealthy_member(with_spec(observation(), paused=True)))
    assert timer_interval(observed) is None
    assert plan_for(observed).steps == ()


def test_longest_unhealthy_member_is_removed_first() -> None:
    observed = hung_in_second_pod(hung_in_second_pod(observation(members=5), "a-1"), "a-2")
    observed = with_unhealthy_interval(
        with_unhealthy_interval(observed, "a-1"), "a-2", since=LONG_AGO - timedelta(minutes=1)
    )
    step = only_step(observed)
    assert step.member == "a-2"
    left = MemberList(
        cluster_id=int(make_applied(members=5).cluster_id, 16),
        members=tuple(item for item in ALL_MEMBERS[:5] if item.name != "a-2"),
    )
    answers = {name: replace(item, members=left) if item.members else item for name, item in observed.answers.items()}
    left_without = make_state(replace(observed, answers=answers))
    assert add_missing_members(left_without) is None
    then = replace_unhealthy_member(left_without)
    assert then is not None
    assert [step.member for step in then.steps if isinstance(step, RemoveMember)] == ["a-1"]


@pytest.mark.parametrize(
    ("version", "adds_first"),
    [("3.5.29", False), ("3.5.30", True), ("3.6.10", False), ("3.6.11", True), ("3.7.0", True)],
)
def test_second_lost_member_of_five_waits_only_for_an_addition_that_etcd_accepts(
    version: str, adds_first: bool
) -> None:
    observed = down(observation(members=5, version=version, healing={"replaceAfter": "2m"}), "a-1", "a-2")
    observed = replace(observed, placements={"a-1": NODE_NOT_READY})
    observed = with_unhealthy_interval(observed, "a-1", since=NOW - timedelta(minutes=3))
    left = MemberList(
        cluster_id=int(make_applied(members=5).cluster_id, 16),
        members=tuple(item for item in ALL_MEMBERS[:5] if item.name != "a-2"),
    )
    answers = {name: replace(item, members=left) if item.members else item for name, item in observed.answers.items()}
    state = make_state(replace(observed, answers=answers))
    assert (replace_unhealthy_member(state) is None) is adds_first
    assert (add_missing_members(state) is not None) is adds_first


def test_unhealthy_member_is_replaced_despite_pending_restart() -> None:
    observed = with_spec(observation(members=5), members=7, options={"snapshotCount": 5000})
    observed = with_unhealthy_interval(with_unhealthy_member(observed, "a-3", place=NODE_NOT_READY), "a-3")
    marked = only_step(observed)
    assert isinstance(marked, Annotate)
    step = only_step(
        edited(
            observed,
            "claims",
            "data-a-3",
            lambda manifest: manifest["metadata"]["annotations"].update(marked.annotations),
        )
    )
    assert isinstance(step, RemoveMember)
    assert step.member == "a-3"


def test_leader_starts_the_timer_only_if_its_kubelet_finds_it_stalled() -> None:
    def with_ready_container(pod: Any) -> None:
        pod["status"]["containerStatuses"][0]["ready"] = True

    stalled = with_unhealthy_member(observation(), "a-0")
    assert timer_interval(stalled, "a-0") == (NOW, NOW)
    assert timer_interval(edited(stalled, "pods", "a-0", with_ready_container), "a-0") is None
    assert timer_interval(with_unhealthy_member(observation(), "a-0", place=NODE_NOT_READY), "a-0") is None


def hung_after_restart(*, replace_after: str = "5m", members: int = 3, **how: Any) -> Observation:
    """Build a rolling restart that is blocked because a-1 is unresponsive with the new option."""
    observed = simulate_restart(with_spec(observation(members=members), options=OPTIONS), "a-1")
    observed = with_spec(observed, healing={"replaceAfter": replace_after})
    state = make_state(observed)
    assert state.applied.hash_of("a-1") == state.applied.target_hash != state.applied.template_hash
    own = {key: observed.objects.pods["a-1"].metadata[key] for key in ("uid", "annotations")}
    return sync_objects(with_unhealthy_interval(with_unhealthy_member(observed, **own, **how)))


def test_member_hung_after_restart_is_restarted_again() -> None:
    """A replacement would run the same change, so discarding the member's data would not help."""
    observed = hung_after_restart()
    marked = only_step(observed)
    assert isinstance(marked, Apply), "the template was reverted to the last known good one"
    assert marked.reason.startswith("Member a-1 has not recovered in time")
    known_to_work = template(observed)[n.TEMPLATE_HASH]
    observed = apply_next_plan(apply_next_plan(observed))
    assert template(observed)[n.TEMPLATE_HASH] == make_state(observed).applied.hash_of("a-1") != known_to_work
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.grace_seconds) == ("Pod", "a-1", 2)
    assert step.reason == (
        "Member a-1 has not recovered in time. Member a-1 failed its health check: the request timed out."
    )
    assert plan_for(hung_after_restart(place=NODE_NOT_READY)).rule == "replace_unhealthy_member", (
        "the node is the cause"
    )


@pytest.mark.merge
def test_each_restart_gets_half_of_the_grace_period() -> None:
    def running_for(seconds: int, replace_after: str = "5m") -> Observation:
        began = (NOW - timedelta(seconds=seconds)).isoformat()
        return hung_after_restart(replace_after=replace_after, state={"running": {"startedAt": began}})

    assert plan_for(running_for(149)).steps == ()
    assert degraded_condition(make_state(running_for(149)), Outcome(plan=Plan())).message.endswith(
        "The operator will restart a-1 unless it recovers by 2026-11-21T12:00:01Z."
    )
    assert plan_for(running_for(150)).rule == "restart_hung_member"
    assert plan_for(running_for(59, "20s")).steps == ()
    assert plan_for(running_for(60, "20s")).rule == "restart_hung_member"


def test_crashed_or_starting_member_is_not_restarted_again() -> None:
    bad = '{"level":"fatal","msg":"failed to verify flags","error":"expected bool"}'
    for state in (terminated("", code=2), terminated(bad)):
        observed = hung_after_restart(state=state)
        assert timer_interval(observed) is None
        assert plan_for(observed).steps == ()

    def still_reads_its_log(pod: Any) -> None:
        pod["status"]["containerStatuses"][0]["started"] = False

    assert plan_for(edited(hung_after_restart(), "pods", "a-1", still_reads_its_log)).steps == ()


def test_hung_member_is_not_restarted_if_needed_for_quorum() -> None:
    assert plan_for(with_unhealthy_member(hung_after_restart(), "a-2")).steps == ()


def test_member_that_is_catching_up_is_not_restarted() -> None:
    """While a member receives a snapshot, it reports its status and leader but fails linearizable reads."""
    observed = hung_after_restart()

    def answering(**report: Any) -> Observation:
        result = replace(
            answer(DESIRED, "a-1", **report), linearizable=False, error=EtcdError(ErrorKind.TIMEOUT, ErrorKind.TIMEOUT)
        )
        return with_answer(observed, "a-1", result)

    ahead = with_answer(observed, "a-0", answer(DESIRED, "a-0", raft_index=9000, raft_applied_index=9000)).answers[
        "a-0"
    ]
    assert plan_for(answering(leader_id=0)).rule == "move_leader_to_connected_member"
    assert plan_for(answering()).rule == "restart_hung_member", "the member is up to date but serves no clients"
    assert plan_for(with_answer(answering(), "a-0", ahead)).steps == ()


def test_hung_member_does_not_block_another_replacement() -> None:
    """The template follows the member that has no pod, so the hung member must wait until that pod exists."""
    observed = hung_after_restart(members=5)
    observed = with_unhealthy_interval(
        with_unhealthy_member(observed, "a-3", place=NODE_NOT_READY, deletionTimestamp=LONG_AGO.isoformat()), "a-3"
    )
    assert plan_for(observed).rule == "restart_hung_member"
    observed = sync_objects(apply_next_plan(observed))
    assert plan_for(observed).rule == "replace_unhealthy_member"


def test_ca_rotation_does_not_spread_change_to_second_hung_member(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls_builders, "PLAN", make_applied(members=5))
    observed = with_phase_applied(observation(members=5), in_phase("client", Phase.TRUST))
    status = observed.cluster.status.model_copy(update={"internal": ClusterInternal(restart_started_at=LONG_AGO)})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))
    observed = sync_objects(down(simulate_restart(with_spec(observed, options=OPTIONS), "a-1"), "a-1"))
    observed = with_unhealthy_interval(with_unhealthy_member(observed, "a-2"), "a-2")
    member = next(entry for entry in make_state(observed).membership.members if entry.name == "a-2")
    assert choose_remediation(make_state(observed), member) is Remediation.RESTART
    assert plan_for(observed).steps == ()


def test_hung_member_stays_degraded_during_second_restart() -> None:
    def degraded_reason(observed: Observation) -> str:
        return degraded_condition(make_state(observed), Outcome(plan=Plan())).reason

    begun = hung_after_restart(created=NOW.isoformat())
    assert degraded_reason(begun) == "RestartingMembers"
    hung = status_for(make_state(hung_after_restart()), Outcome(plan=Plan()))
    begun = replace(begun, cluster=begun.cluster.model_copy(update={"status": hung}))
    assert degraded_reason(begun) == "MembersUnhealthy"


# --- deleted nodes ----------------------------------------------------------------------------------------------------


def test_member_on_deleted_node_is_replaced_immediately() -> None:
    observed = with_unhealthy_member(observation(), place=NODE_GONE)
    assert isinstance(only_step(observed), Annotate)
    step = only_step(annotated(observed, "claims", "data-a-1", abandoned_member=ABANDONED_MARK))
    assert isinstance(step, RemoveMember)
    assert step.reason == "Its volume is on n2, which is no longer a node of this Kubernetes cluster."


def test_healthy_member_on_deleted_node_is_kept() -> None:
    assert plan_for(replace(observation(), placements={"a-1": NODE_GONE})).steps == ()


def test_member_on_deleted_node_is_kept_if_needed_for_quorum() -> None:
    observed = with_unhealthy_member(down(observation(), "a-2"), place=NODE_GONE)
    assert not any(isinstance(step, RemoveMember) for step in plan_for(observed).steps)


# --- cleanup after removal --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("place", [NODE_NOT_READY, NODE_GONE])
def test_volume_is_retained_before_claim_is_deleted(place: Placement) -> None:
    step = only_step(with_abandoned_member(place))
    assert isinstance(step, RetainVolume)
    assert (step.volume, step.uid) == ("pv-a-1", "uid-pv")
    step = only_step(with_abandoned_member(replace(place, retained=True)))
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.grace_seconds) == ("PersistentVolumeClaim", "data-a-1", None)


def test_pod_is_force_deleted_after_claim() -> None:
    observed = with_abandoned_member(replace(NODE_NOT_READY, retained=True))
    observed = edited(
        observed, "claims", "data-a-1", lambda claim: claim["metadata"].update(deletionTimestamp="2026-11-21T11:00:00Z")
    )
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name, step.uid, step.grace_seconds) == ("Pod", "a-1", "uid-Pod-a-1", 0)


def test_replacement_stays_on_recovered_node() -> None:
    step = only_step(with_abandoned_member(NODE_READY))
    assert isinstance(step, Delete)
    assert (step.kind, step.grace_seconds) == ("Pod", None)


def test_mismatched_abandoned_annotation_deletes_nothing() -> None:
    plan = plan_for(with_abandoned_member(NODE_NOT_READY, mark="10/uid-Pod-a-0", annotations={}))
    assert not any(isinstance(step, Delete | RetainVolume) for step in plan.steps), plan
    plan = plan_for(
        with_abandoned_member(
            replace(NODE_NOT_READY, volume_node_state=NodeAvailability.READY), mark="11/other", annotations={}
        )
    )
    assert not any(isinstance(step, Delete) for step in plan.steps), plan


def test_without_node_access_only_overdue_pod_is_force_deleted() -> None:
    observed = replace(
        with_abandoned_member(NODE_NOT_READY, deletionTimestamp=(NOW - timedelta(seconds=31)).isoformat()),
        placements={},
    )
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.grace_seconds) == ("Pod", 0)
    observed = replace(
        with_abandoned_member(NODE_NOT_READY, deletionTimestamp=(NOW - timedelta(seconds=29)).isoformat()),
        placements={},
    )
    assert not plan_for(observed).steps


def test_abandoned_annotation_is_cleared_when_replacement_is_healthy() -> None:
    observed = annotated(observation(), "claims", "data-a-1", abandoned_member="abc/uid")
    step = only_step(observed)
    assert isinstance(step, Annotate)
    assert dict(step.annotations) == {n.ABANDONED: ""}
    assert plan_for(annotated(observation(), "claims", "data-a-1", abandoned_member="")).steps == ()


# --- status -----------------------------------------------------------------------------------------------------------


def test_status_reports_timer_and_replacement_deadline() -> None:
    observed = with_unhealthy_interval(
        with_unhealthy_member(observation()), since=NOW - timedelta(minutes=1), until=NOW - timedelta(seconds=1)
    )
    result = next(
        member
        for member in status_for(make_state(observed), Outcome(plan=plan_for(observed))).members
        if member.name == "a-1"
    )
    assert (result.unhealthy_since, result.last_unhealthy_time) == (
        NOW - timedelta(minutes=1),
        NOW - timedelta(seconds=1),
    )
    assert degraded_condition(make_state(observed), Outcome(plan=Plan())).message.endswith(
        "The operator will restart a-1 unless it recovers by 2026-11-21T12:01:30Z."
    )
    assert answer(DESIRED, "a-1").status


# --- learners ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("learners", "started", "wanted"),
    [(("a-3", "a-4"), True, 5), (("a-4",), False, 7)],
    ids=["two at once", "more members pending"],
)
def test_learners_on_unready_nodes_are_replaced(learners: tuple[str, ...], started: bool, wanted: int) -> None:
    observed, five = with_spec(observation(members=5), members=wanted), make_applied(members=5)
    known = observed.answers["a-0"].members
    assert known is not None
    differs: dict[str, Any] = {"is_learner": True, **({} if started else {"name": "", "client_urls": ()})}
    members = tuple(replace(member, **differs) if member.name in learners else member for member in known.members)
    answers = {name: answer(five, name, listed=replace(known, members=members)) for name in observed.answers}
    observed = replace(observed, answers=answers)
    for name in learners:
        observed = with_unhealthy_interval(with_unhealthy_member(observed, name, place=NODE_NOT_READY), name)
    plan = replace_unhealthy_member(make_state(observed))
    assert plan is not None
    assert f"Replacing member {learners[0]}" in plan.steps[0].reason
