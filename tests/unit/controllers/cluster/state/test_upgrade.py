"""Tests for consecutive upgrades, where etcd cannot read log entries from two minor versions earlier."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import AddMember, Annotate, Apply, FillLog, MoveLeader
from etcd_operator.controllers.cluster.plan.rollout import restart_under_way
from etcd_operator.controllers.cluster.state.desired.upgrade import SNAPSHOT_COUNT, with_snapshots
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.progressing import pending_changes
from etcd_operator.core.etcd.model import Member
from etcd_operator.core.kube import names as n
from support.builders import (
    blueprint,
    edited,
    judged,
    observation,
    silent,
    with_answer,
    with_object,
    with_pod,
    with_spec,
)
from support.plans import planned, the_step
from unit.controllers.cluster.plan.test_rollout import applied, restarted, settled

TLS = {"peer": {"mode": "Off"}, "client": {"mode": "Off"}}


def running(seen: Observation, version: str, storage: str, *, leader: str = "a-0") -> Observation:
    """Make all members report this etcd version and storage version."""
    leads = seen.answers[leader].status
    assert leads is not None
    for member, response in seen.answers.items():
        assert response.status is not None
        status = replace(response.status, version=version, storage_version=storage, leader_id=leads.member_id)
        seen = with_answer(seen, member, replace(response, status=status))
    return seen


def rolled(observed: Observation, version: str, storage: str) -> Observation:
    """Simulate a rolling restart to this version, with a-0 last, including any required snapshots."""
    observed = running(observed, version, storage)
    for member in ("a-1", "a-2"):
        observed = settled(another(observed, member))
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    observed = settled(another(running(observed, version, storage, leader=step.member), "a-0"))
    if planned(observed).rule == "fill_log":
        observed = applied_up_to(observed, judged(observed).desired.log_index)
    return recorded(observed)


def applied_up_to(observed: Observation, index: int, *members: str) -> Observation:
    """Set the applied index of these members (default: all)."""
    for member in members or tuple(observed.answers):
        item = observed.answers[member]
        assert item.status is not None
        status = replace(item.status, raft_index=index, raft_applied_index=index)
        observed = with_answer(observed, member, replace(item, status=status))
    return observed


def another(observed: Observation, member: str) -> Observation:
    """Restart the member and give its pod an unused UID."""
    uid = f"{observed.objects.pods[member]['metadata']['uid']}-next"
    return edited(restarted(observed, member), "pods", member, lambda manifest: manifest["metadata"].update(uid=uid))


def recorded(observed: Observation) -> Observation:
    """Apply the planned claim annotations, then the resulting object updates."""
    for step in planned(observed).steps:
        if isinstance(step, Annotate):
            marks = dict(step.annotations)
            observed = edited(
                observed,
                "claims",
                step.name,
                lambda claim: claim["metadata"]["annotations"].update(marks),  # noqa: B023
            )
    return settled(observed)


def logged(observed: Observation) -> str | None:
    annotations: dict[str, str] = observed.objects.config_maps["a-config"]["metadata"]["annotations"]
    return annotations.get(n.LOG_VERSION)


def from_3_5() -> Observation:
    """Build a cluster that was created on 3.5, has just been upgraded to 3.6, and requests 3.7."""
    observed = running(with_spec(observation(version="3.5.35", tls=TLS), version="3.6.16"), "3.5.35", "3.5.0")
    observed = rolled(observed, "3.6.16", "3.5.0")
    assert (planned(observed).rule, logged(observed)) == ("at_rest", "3.5.35")
    return with_spec(observed, version="3.7.3")


def test_members_that_ran_3_5_restart_on_3_6_once_more_before_3_7() -> None:
    observed = running(from_3_5(), "3.6.16", "3.6.0")
    message = restart_under_way(judged(observed))
    assert "0 of 3 done: on 3.6.16 once more, as 3.7.3 cannot read logs of 3.5.35" in message
    observed = rolled(observed, "3.6.16", "3.6.0")
    assert (judged(observed).desired.spec.version, logged(observed)) == ("3.6.16", None)
    assert "0 of 3 done: spec.version changed" in restart_under_way(judged(observed))
    observed = rolled(observed, "3.7.3", "3.6.0")
    assert (judged(observed).desired.spec.version, logged(observed)) == ("3.7.3", None)
    assert planned(observed).rule == "at_rest"


@pytest.mark.parametrize("storage", ["3.5.0", None])
def test_upgrade_waits_for_storage_version(storage: str | None) -> None:
    observed = running(from_3_5(), "3.6.16", "3.6.0")
    status = observed.answers["a-2"].status
    assert status is not None
    late = replace(observed.answers["a-2"], status=replace(status, storage_version=storage))
    assert planned(observed).steps
    waiting = with_answer(observed, "a-2", late)
    assert not planned(waiting).steps
    message = "spec.version: the members restart for it once etcd has taken the storage of all of them to 3.6"
    assert pending_changes(judged(waiting)) == (message,)


def prepared() -> Observation:
    """Build the state after the extra restart on 3.6, between 3.5 and 3.7. The logs have 100 entries."""
    observed = up_to_the_leader(running(from_3_5(), "3.6.16", "3.6.0"), "3.6.16", "3.6.0")
    return settled(another(observed, "a-0"))


def test_upgrade_to_3_7_waits_for_snapshots_on_all_members() -> None:
    observed = prepared()
    desired = judged(observed).desired
    assert desired.revisions[desired.target_revision].options.snapshot_count == SNAPSHOT_COUNT
    assert desired.log_index == 100 + SNAPSHOT_COUNT + 1
    step = the_step(observed)
    assert isinstance(step, FillLog)
    assert (step.through, step.entries) == ("a-1", SNAPSHOT_COUNT + 1)
    assert "3 of 3 done: on 3.6.16 once more" in restart_under_way(judged(observed))
    late = applied_up_to(observed, desired.log_index, "a-0", "a-1")
    assert (planned(late).rule, logged(late)) == ("wait_for_restart", "3.5.35")
    assert planned(late).waiting.endswith("waiting until etcd has saved snapshots")
    observed = recorded(applied_up_to(late, desired.log_index, "a-2"))
    assert (judged(observed).desired.spec.version, logged(observed)) == ("3.6.16", None)
    assert judged(observed).desired.spec.options.snapshot_count == SNAPSHOT_COUNT
    observed = rolled(observed, "3.7.3", "3.6.0")
    assert judged(observed).desired.spec.options.snapshot_count == 10000
    assert judged(observed).desired.log_index == 0


def test_member_outage_resets_snapshot_target_index() -> None:
    observed = applied_up_to(prepared(), 150)
    away = settled(with_answer(with_pod(observed, "a-2", ready=False), "a-2", silent("refused")))
    assert judged(away).desired.log_index == 0
    assert not [step for step in planned(away).steps if isinstance(step, FillLog)]
    assert judged(settled(applied_up_to(observed, 170))).desired.log_index == 100 + SNAPSHOT_COUNT + 1
    again = settled(applied_up_to(with_object(away, "pods", observed.objects.pods["a-2"]), 170, "a-0", "a-1"))
    again = settled(applied_up_to(with_answer(again, "a-2", observed.answers["a-2"]), 170))
    assert judged(again).desired.log_index == 170 + SNAPSHOT_COUNT + 1


def test_lower_user_snapshot_count_is_kept() -> None:
    assert with_snapshots(blueprint(options={"snapshotCount": 50}).spec).options.snapshot_count == 50


def test_canceled_upgrade_restores_snapshot_count() -> None:
    observed = with_spec(rolled(running(from_3_5(), "3.6.16", "3.6.0"), "3.6.16", "3.6.0"), version="3.6.16")
    desired = judged(observed).desired
    assert desired.revisions[desired.target_revision].options.snapshot_count == 10000
    assert planned(observed).steps


def up_to_the_leader(observed: Observation, version: str, storage: str) -> Observation:
    """Restart the followers and move leadership away from a-0, which restarts next."""
    for member in ("a-1", "a-2"):
        observed = settled(another(observed, member))
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    return running(observed, version, storage, leader=step.member)


def adds(observed: Observation) -> bool:
    return any(isinstance(step, AddMember) for step in planned(observed).steps)


def test_no_member_joins_before_last_restart() -> None:
    observed = running(
        with_spec(observation(version="3.5.35", tls=TLS), version="3.6.16", members=5), "3.5.35", "3.5.0"
    )
    observed = up_to_the_leader(observed, "3.5.35", "3.5.0")
    while isinstance(planned(observed).steps[0], Apply):  # a-0 gets its new file while its old pod still runs.
        observed = applied(observed)
        assert not adds(observed)
    back = settled(another(observed, "a-0"))
    for starting in (with_answer(back, "a-0", silent("refused")), back):
        starting = settled(with_pod(starting, "a-0", ready=False, uid="new"))
        assert judged(starting).desired.spec.version == "3.5.35"
        assert not adds(starting), "it would join on 3.5, where etcd may have raised its version"
    assert adds(recorded(running(back, "3.6.16", "3.5.0", leader="a-1")))


def test_no_member_joins_between_3_6_and_3_7_restarts() -> None:
    observed = up_to_the_leader(running(with_spec(from_3_5(), members=5), "3.6.16", "3.6.0"), "3.6.16", "3.6.0")
    assert not adds(another(observed, "a-0"))


def test_target_revision_is_kept_while_a_member_is_down() -> None:
    observed = running(from_3_5(), "3.6.16", "3.6.0")
    observed = settled(another(observed, "a-1"))
    target = judged(observed).desired.target_revision
    away = with_answer(observed, "a-1", silent())
    assert judged(away).desired.target_revision == target != judged(away).desired.revision
    assert "a-1 comes back" in restart_under_way(judged(away))


def test_cluster_created_on_3_6_upgrades_directly() -> None:
    observed = running(with_spec(observation(version="3.6.16", tls=TLS), version="3.7.3"), "3.6.16", "3.6.0")
    observed = rolled(observed, "3.7.3", "3.6.0")
    assert (judged(observed).desired.spec.version, logged(observed)) == ("3.7.3", None)


def test_only_replacements_are_added_during_upgrade() -> None:
    wanted = with_spec(observation(version="3.6.16", tls=TLS), version="3.7.3", members=5)
    observed = settled(another(running(wanted, "3.6.16", "3.6.0"), "a-1"))
    listed = observed.answers["a-0"].members
    assert listed is not None

    def as_listed(members: tuple[Member, ...]) -> Observation:
        answers = {
            name: replace(item, members=replace(listed, members=members))
            for name, item in observed.answers.items()
            if name != "a-2"
        }
        return settled(replace(observed, answers={**answers, "a-2": silent()}))

    left = tuple(item for item in listed.members if item.name != "a-2")
    assert [step.member for step in planned(as_listed(left)).steps if isinstance(step, AddMember)] == ["a-2"]
    learner = replace(next(item for item in listed.members if item.name == "a-2"), id=0x99, is_learner=True)
    assert not adds(as_listed((*left, learner)))


def test_upgrade_cannot_be_reverted_once_all_members_run_it() -> None:
    observed = running(with_spec(observation(version="3.6.16", tls=TLS), version="3.7.3"), "3.6.16", "3.6.0")
    for member in ("a-1", "a-2"):
        observed = settled(another(observed, member))
    step = the_step(observed)
    assert isinstance(step, MoveLeader)
    observed = another(running(observed, "3.6.16", "3.6.0", leader=step.member), "a-0")
    late = with_spec(with_pod(running(observed, "3.7.3", "3.6.0"), "a-0", ready=False, uid="last"), version="3.6.16")
    assert "etcd refuses an older binary now; set spec.version back to 3.7.3" in judged(late).refused
    assert judged(late).desired.target_revision == judged(late).desired.revision_of("a-0")
    assert planned(late).steps == planned(with_spec(late, version="3.7.3")).steps
    last = late.answers["a-0"].status
    assert last is not None
    older = with_answer(late, "a-0", replace(late.answers["a-0"], status=replace(last, version="3.6.16")))
    assert judged(older).refused == ""
    assert judged(older).desired.target_revision == judged(older).desired.revision
