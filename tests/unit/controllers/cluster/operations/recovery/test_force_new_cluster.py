"""Tests for quorum recovery from one member with `spec.recovery.forceFrom`."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import yaml

from etcd_operator.api.base import ObjectMeta
from etcd_operator.api.cluster.recovery import QuorumLost
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply, Delete, Outcome, Plan
from etcd_operator.controllers.cluster.operations.recovery.force_new_cluster import recovery_rejection_reason
from etcd_operator.controllers.cluster.operations.recovery.preconditions import recovery_source_problem
from etcd_operator.controllers.cluster.operations.recovery.recovery_pod import recovery_log_pod
from etcd_operator.controllers.cluster.resources.config_map import RECOVERY_FILE
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.confirmation import Unconfirmed, new_confirmation_id
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem, sentences
from support.builders import (
    FRESH_BOOTSTRAP_ID,
    NAMES,
    NOW,
    UID,
    answer,
    down,
    edited,
    leaderless,
    live,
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
from support.plans import plan_for
from support.records import record_fields
from support.status import ready_condition, status_for
from unit.controllers.cluster.operations.recovery.builders import (
    LOSS,
    LOSS_ID,
    SINCE,
    live_recovery_pod,
    record_of,
    recovery,
    recovery_in_state,
    request,
    with_lost_quorum,
    with_recovery_spec,
    with_reported_loss,
    with_source_claim_marked,
    with_status,
)

DIRECTORY = "/var/lib/etcd/a-peers.ns.svc.cluster.local/first"
GUARD_ERROR = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'

RECOVERY_RULES = ("begin_recovery", "recover_quorum")
NEW_ID = new_confirmation_id(ObjectMeta(name="a", uid=UID), FRESH_BOOTSTRAP_ID)


def recovery_step(observed: Observation) -> Any:
    plan = plan_for(observed)
    assert plan.rule in RECOVERY_RULES, plan
    (step,) = plan.steps
    return step


def reported_status(observed: Observation) -> EtcdClusterStatus:
    state = make_state(observed)
    return status_for(state)


def reported_loss(observed: Observation) -> QuorumLost:
    loss = reported_status(observed).quorum_lost
    assert loss is not None
    return loss


def condition(observed: Observation, type_: str) -> tuple[str, str]:
    result = next(entry for entry in reported_status(observed).conditions if entry.type == type_)
    return result.reason, result.message


# --- reporting quorum loss --------------------------------------------------------------------------------------------


def test_quorum_loss_reports_down_members_and_remediation() -> None:
    observed = with_lost_quorum("a-0", "a-1", named=False)
    reason, message = condition(observed, "Available")
    assert reason == "QuorumLost"
    assert message.startswith("Quorum lost: a-0 and a-1 have no volume. If their volumes cannot be repaired, run")
    assert "run 'kubectl etcd recover-quorum a --member a-2 -n ns'" in message
    assert "loses writes after revision 50 that did not reach a-2" in message
    quorum_lost = reported_status(observed).quorum_lost
    assert quorum_lost is not None
    assert (quorum_lost.since, quorum_lost.members, quorum_lost.id) == (NOW, ("a-0", "a-1"), NEW_ID)


def test_checking_the_volumes_is_advised_before_a_restore() -> None:
    observed = without(with_lost_quorum("a-0", "a-1", "a-2"), "claims")
    message = condition(observed, "Available")[1]
    assert "a-0, a-1 and a-2 have no volume. Check that the original volumes are attached" in message
    assert "If the data is lost, run 'kubectl etcd restore a --latest" in message
    assert "delete" not in message.lower()


def test_quorum_loss_is_recorded_until_quorum_returns() -> None:
    observed = with_lost_quorum("a-0", "a-1")
    assert (quorum_lost := reported_status(observed).quorum_lost) is not None
    assert f"{quorum_lost.since:%H:%M}" == "11:00"
    assert reported_status(with_status(observation(), quorum_lost=LOSS)).quorum_lost is None


def test_force_from_is_reported_as_ignored_with_quorum() -> None:
    reason, message = condition(observation(recovery={"forceFrom": "a-2"}), "Progressing")
    assert reason == "Reconciled"
    assert "spec.recovery.forceFrom: a-2 has no effect while there is a quorum" in message
    lost_again = with_status(observation(recovery={"forceFrom": "a-2"}), quorum_lost=LOSS)
    assert condition(lost_again, "Progressing")[0] == "Reconciled"


def test_recovery_does_not_start_without_request() -> None:
    plan = plan_for(with_lost_quorum("a-0", "a-1"))
    assert plan.rule not in RECOVERY_RULES
    assert not [step for step in plan.steps if isinstance(step, Delete)]


def test_recovery_is_not_suggested_when_no_member_responds() -> None:
    assert "etcd recover-quorum" not in condition(with_lost_quorum("a-0", "a-1", "a-2"), "Available")[1]


# --- requesting recovery ----------------------------------------------------------------------------------------------


def test_request_is_recorded_before_members_stop() -> None:
    step = recovery_step(with_lost_quorum("a-0", "a-1", **request("a-2")))
    assert isinstance(step, Apply)
    assert step.manifest["kind"] == "ConfigMap"
    fields = {"quorumLostAt": SINCE, "confirmedId": LOSS_ID, "member": "a-2", "phase": "Stopping", "revision": 50}
    assert record_of(step.manifest).items() >= fields.items()
    assert "candidates" not in record_of(step.manifest), "no other member remains"
    assert set(step.manifest["data"]) == {"a-0.yaml", "a-1.yaml", "a-2.yaml"}
    assert "The recovery loses writes after revision 50 that did not reach a-2" in step.reason


def test_request_from_before_the_loss_is_ignored() -> None:
    observed = with_lost_quorum("a-0", "a-1", named=False, **request("a-2"))
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert reported_loss(observed).id == NEW_ID


@pytest.mark.parametrize("confirm", [None, "", "typo", "true"])
def test_request_without_the_id_is_rejected_and_keeps_the_id(confirm: str | None) -> None:
    observed = with_lost_quorum("a-0", "a-1", forceFrom="a-2", confirm=confirm, acceptDataLoss=LOSS_ID)
    assert plan_for(observed).rule not in RECOVERY_RULES
    reason, message = condition(observed, "Progressing")
    assert reason == "RecoveryRejected"
    assert message.endswith(f"recover-quorum a -n ns --member a-2', or set spec.recovery.confirm to {LOSS_ID}.")
    assert (reported_loss(observed).id, reported_loss(observed).expires_at) == (LOSS_ID, None)


def test_request_expires_after_the_last_read_that_lacked_it() -> None:
    read_at = NOW - timedelta(minutes=1)
    observed = with_lost_quorum("a-0", "a-1", **request("a-2"))
    observed = replace(observed, unconfirmed=Unconfirmed(id=LOSS_ID, at=read_at))
    assert reported_loss(observed).expires_at == read_at + timedelta(minutes=10)


def test_request_ends_with_a_restart_of_the_operator() -> None:
    observed = replace(with_lost_quorum("a-0", "a-1", **request("a-2")), unconfirmed=None)
    observed = with_status(observed, quorum_lost={"id": LOSS_ID, "since": NOW - timedelta(minutes=1)})
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert reported_loss(observed).id == NEW_ID


def test_expired_request_is_told_the_new_id() -> None:
    observed = with_status(with_lost_quorum("a-0", "a-1", **request("a-2")), quorum_lost=LOSS | {"expiresAt": NOW})
    assert (reported_loss(observed).id, reported_loss(observed).expires_at) == (NEW_ID, None)
    assert condition(observed, "Progressing")[1].endswith(f"set spec.recovery.confirm to {NEW_ID}.")


@pytest.mark.parametrize("removed", ["forceFrom", "confirm"])
def test_withdrawn_request_retires_its_id(removed: str) -> None:
    observed = with_lost_quorum("a-0", "a-1", **request("a-2") | {removed: None})
    observed = with_status(observed, quorum_lost=LOSS | {"expiresAt": NOW + timedelta(minutes=5)})
    assert reported_loss(observed).id == NEW_ID


def test_recovery_is_refused_unless_quorum_is_known_lost() -> None:
    healthy = with_recovery_spec(with_reported_loss(observation()), **request("a-2"))
    assert plan_for(healthy).rule not in RECOVERY_RULES
    assert not recovery_rejection_reason(make_state(healthy))
    unknown = with_recovery_spec(with_reported_loss(observation()), **request("a-2", accepted=True))
    for member in ("a-0", "a-1"):
        unknown = with_answer(unknown, member, no_response())
    unknown = with_answer(unknown, "a-2", leaderless(answer(make_applied(), "a-2")))
    assert plan_for(unknown).rule not in RECOVERY_RULES
    assert "quorum loss is not confirmed" in (recovery_rejection_reason(make_state(unknown)) or "")


@pytest.mark.parametrize(
    ("asked", "why"),
    [
        ("a-5", "no member a-5. Set spec.recovery.forceFrom to one of a-0, a-1, a-2"),
        ("a-1", "a-1 has no data to recover from. Its PersistentVolumeClaim does not exist"),
    ],
)
def test_unusable_source_is_refused_despite_accept_data_loss(asked: str, why: str) -> None:
    observed = with_lost_quorum("a-0", "a-1", **request(asked, accepted=True))
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert why in condition(observed, "Progressing")[1]


@pytest.mark.parametrize("accepted", [False, True])
def test_request_waits_while_a_new_pod_makes_the_quorum_unknown(accepted: bool) -> None:
    now = timestamp(NOW)
    starting = pod("a-1", created=now, ready=False)
    starting["status"]["conditions"][0]["lastTransitionTime"] = now
    starting["status"]["containerStatuses"][0]["started"] = False
    observed = with_object(with_lost_quorum("a-0", **request("a-2", accepted=accepted)), "pods", starting)
    observed = with_answer(observed, "a-1", no_response())
    observed = with_answer(observed, "a-2", leaderless(answer(make_applied(), "a-2")))
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert condition(observed, "Progressing")[0] == "PodStarting"


def with_silent_pod(observed: Observation, manifest: Manifest) -> Observation:
    """Give a-1 this pod, and leave a-2 as the only member that responds."""
    observed = with_pod(with_object(observed, "pods", manifest), "a-2", ready=False)
    return with_answer(with_answer(observed, "a-1", None), "a-2", leaderless(answer(make_applied(), "a-2")))


@pytest.mark.parametrize(("age_seconds", "reason"), [(3, "PodStarting"), (61, "RecoveryRejected")])
def test_request_waits_until_a_new_empty_pod_is_marked_as_guarded(age_seconds: int, reason: str) -> None:
    created = timestamp(NOW - timedelta(seconds=age_seconds))
    unmarked = pod("a-1", state=terminated(GUARD_ERROR), created=created, ready=False)
    observed = with_silent_pod(with_lost_quorum("a-0", **request("a-2")), unmarked)
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert condition(observed, "Progressing")[0] == reason


@pytest.mark.parametrize(("overdue_seconds", "begins"), [(0, False), (31, True)])
def test_request_waits_for_the_next_pod_of_a_silent_source(overdue_seconds: int, begins: bool) -> None:
    terminating = pod("a-1", ready=False, deletionTimestamp=timestamp(NOW - timedelta(seconds=overdue_seconds)))
    observed = with_silent_pod(with_lost_quorum("a-0", **request("a-1", accepted=True)), terminating)
    assert (plan_for(observed).rule == "begin_recovery") is begins


def test_a_member_whose_directory_is_empty_is_refused() -> None:
    observed = down(observation(), "a-0")
    observed = with_pod(observed, "a-1", state=terminated(GUARD_ERROR), ready=False)
    observed = with_answer(with_answer(observed, "a-1", None), "a-2", leaderless(answer(make_applied(), "a-2")))
    assert "a-1 has no data to recover from. The etcd process in pod a-1 exited: the data directory is empty" in (
        recovery_source_problem(make_state(observed), "a-1") or ""
    )


def test_unreachable_member_with_data_requires_accept_data_loss() -> None:
    observed = with_object(
        with_lost_quorum("a-0", "a-1", **request("a-2")), "claims", observation().objects.claims["data-a-1"].raw
    )
    assert plan_for(observed).rule not in RECOVERY_RULES
    message = recovery_rejection_reason(make_state(observed)) or ""
    assert "a-1 may have newer data but does not respond. Repair it" in message
    assert "delete" not in message.lower()
    assert "The recovery loses writes after revision 50 that did not reach a-2, even if they reached a-1" in message
    assert plan_for(with_recovery_spec(observed, **request("a-2", accepted=True))).rule == "begin_recovery"


def test_corrupt_member_is_not_skipped_without_accept_data_loss() -> None:
    """Its log can be intact. etcd also reports an invalid database if the disk fails to read it."""
    log = '{"level":"panic","msg":"failed to open database","error":"invalid database"}'
    observed = with_pod(with_lost_quorum("a-0", **request("a-2")), "a-1", state=terminated(log), ready=False)
    observed = with_pod(observed, "a-2", ready=False)
    observed = with_answer(with_answer(observed, "a-1", None), "a-2", leaderless(answer(make_applied(), "a-2")))
    assert "a-1 may have newer data" in (recovery_rejection_reason(make_state(observed)) or "")
    assert plan_for(with_recovery_spec(observed, **request("a-2", accepted=True))).rule == "begin_recovery"


def test_lagging_source_requires_accept_data_loss() -> None:
    behind = leaderless(answer(make_applied(members=5), "a-2", raft_index=90, revision=40))
    ahead = leaderless(answer(make_applied(members=5), "a-1", raft_index=95, revision=45))
    observed = without(observation(members=5), "claims", *(f"data-a-{i}" for i in (0, 3, 4)))
    observed = replace(observed, answers={}, agent_image="operator:1")
    observed = with_answer(with_answer(down(observed, "a-0", "a-3", "a-4"), "a-2", behind), "a-1", ahead)
    observed = with_reported_loss(observed)
    assert "a-1 has newer data (revisions 41 to 45). Set spec.recovery.forceFrom to a-1" in (
        recovery_source_problem(make_state(observed), "a-2") or ""
    )
    assert not recovery_source_problem(make_state(observed), "a-1")
    accepted = with_recovery_spec(observed, **request("a-2", accepted=True))
    lost = "The recovery loses writes after revision 40 that did not reach a-2, even if they reached a-1"
    assert lost in recovery_step(accepted).reason


def two_of_five(**recovery: Any) -> Observation:
    """Build two survivors of five members that report the same committed index."""
    observed = without(observation(members=5), "claims", *(f"data-a-{i}" for i in (0, 3, 4)))
    observed = down(replace(observed, answers={}, agent_image="operator:1"), "a-0", "a-3", "a-4")
    for name in ("a-1", "a-2"):
        observed = with_answer(observed, name, leaderless(answer(make_applied(members=5), name)))
    return with_recovery_spec(with_reported_loss(observed), **recovery)


def test_survivor_logs_are_compared_unless_data_loss_is_accepted() -> None:
    step = recovery_step(two_of_five(**request("a-2")))
    assert record_of(step.manifest)["candidates"] == ["a-1", "a-2"]
    assert "did not reach a-2 or a-1." in step.reason
    accepted = recovery_step(two_of_five(**request("a-2", accepted=True)))
    assert "did not reach a-2, even if they reached a-1" in accepted.reason


# --- recovery in progress ---------------------------------------------------------------------------------------------


def test_recovery_stops_all_members_first() -> None:
    observed = recovery_in_state("Stopping", pods=("a-1", "a-2"), claims=("a-1", "a-2"))
    observed = with_object(observed, "stateful_sets", observation().objects.stateful_sets["a"].raw)
    step = recovery_step(observed)
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 0)


@pytest.mark.parametrize("kind", ["pods", "other_pods"])
def test_recovery_waits_for_old_member_pods(kind: str) -> None:
    old = pod("a-1", deletionTimestamp="2026-11-21T11:59:00Z", node="n7")
    observed = with_object(recovery_in_state("Stopping"), kind, old)
    plan = plan_for(observed)
    assert (plan.rule, plan.steps) == ("recover_quorum", ())
    assert "a-1 is still terminating. If node n7 is permanently shut down, delete the Node" in plan.waiting
    assert condition(observed, "Progressing") == ("RecoveringQuorum", sentences(plan.waiting))
    assert reported_status(observed).phase == "Recovering"


def test_recovery_waits_for_any_pod_that_mounts_member_volume() -> None:
    unowned = pod("debug")
    unowned["spec"]["volumes"] = [{"name": "x", "persistentVolumeClaim": {"claimName": "data-a-1"}}]
    assert plan_for(with_object(recovery_in_state("Stopping"), "other_pods", unowned)).waiting


@pytest.mark.parametrize("removed", ["forceFrom", "confirm"])
@pytest.mark.parametrize("is_applied_again", [False, True])
def test_recovery_can_be_canceled_while_stopping(removed: str, is_applied_again: bool) -> None:
    observed = with_recovery_spec(recovery_in_state("Stopping"), **request("a-2") | {removed: None})
    assert plan_for(observed).steps == (), "the status must first retire the ID"
    assert reported_loss(observed).id == NEW_ID
    observed = with_status(observed, quorum_lost=LOSS | {"id": NEW_ID})
    step = recovery_step(with_recovery_spec(observed, **request("a-2")) if is_applied_again else observed)
    assert "recovery" not in record_fields(step.manifest)
    assert "its request has ended" in step.reason


def test_started_recovery_does_not_expire() -> None:
    observed = with_status(recovery_in_state("Stopping"), quorum_lost=LOSS | {"expiresAt": NOW})
    assert reported_loss(observed).id == LOSS_ID
    assert record_of(recovery_step(observed).manifest)["phase"] == "ForcingNewCluster"


def test_recovery_is_canceled_when_quorum_returns() -> None:
    observed = replace(recovery_in_state("Stopping", pods=("a-0", "a-1", "a-2")), answers=observation().answers)
    assert plan_for(observed).steps == (), "the status must first report the end of this quorum loss"
    assert reported_status(observed).quorum_lost is None
    assert "the quorum has returned" in recovery_step(with_status(observed, quorum_lost=None)).reason


def test_canceled_request_does_not_apply_to_next_loss() -> None:
    """Members that were already stopping exit right after the quorum has returned and acknowledged writes."""
    stopped = with_status(recovery_in_state("Stopping"), quorum_lost=None)
    assert reported_status(stopped).quorum_lost is None
    step = recovery_step(stopped)
    assert "recovery" not in record_fields(step.manifest)
    after = with_object(stopped, "config_maps", live(step.manifest))
    assert plan_for(after).rule not in RECOVERY_RULES
    assert (quorum_lost := reported_status(after).quorum_lost) is not None
    assert (quorum_lost.since, quorum_lost.id) == (NOW, NEW_ID)


def test_source_becomes_only_recorded_member_after_pods_stop() -> None:
    step = recovery_step(recovery_in_state("Stopping", claims=("a-1", "a-2")))
    manifest = step.manifest
    assert record_of(manifest)["phase"] == "ForcingNewCluster"
    assert set(record_fields(manifest)["members"]) == {"a-2"}
    assert set(manifest["data"]) == {"a-2.yaml", RECOVERY_FILE}
    file = yaml.safe_load(manifest["data"][RECOVERY_FILE])
    assert file["force-new-cluster"] is True
    assert all("127.0.0.1" in file[key] for key in ("listen-peer-urls", "listen-client-urls"))
    assert "force-new-cluster" not in manifest["data"]["a-2.yaml"]


def test_other_volumes_are_marked_removed_before_forcing() -> None:
    plan = plan_for(recovery_in_state("ForcingNewCluster", claims=("a-1", "a-2")))
    fields = {step.name: dict(step.annotations) for step in plan.steps if isinstance(step, Annotate)}
    assert fields == {
        "data-a-1": {n.MEMBER_STATE: "removed", n.OLD_DATA: "first=2026-11-21T12:00:00Z"},
        "data-a-2": {n.MEMBER_STATE: "member", n.MEMBERS: "a-2"},
    }
    assert len(plan.steps) == 2


def test_recovery_pod_forces_new_cluster() -> None:
    step = recovery_step(with_source_claim_marked(recovery_in_state("ForcingNewCluster")))
    manifest = step.manifest
    assert (manifest["kind"], manifest["metadata"]["name"], step.absent) == ("Pod", "a-2-recovery", True)
    (etcd,) = manifest["spec"]["containers"]
    assert etcd["command"][-1] == f"--config-file=/etc/etcd/$(POD_NAMESPACE)/{RECOVERY_FILE}"
    assert etcd["readinessProbe"]["httpGet"]["path"] == "/readyz?exclude=data_corruption"
    (before,) = manifest["spec"]["initContainers"]
    assert (before["image"], before["command"][-2:]) == (
        "operator:1",
        ["commit", DIRECTORY],
    )
    assert before["securityContext"] == etcd["securityContext"]
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "data-a-2"}} in manifest["spec"]["volumes"]
    assert not n.selector_labels("a").items() <= manifest["metadata"]["labels"].items()


def test_recovery_requires_agent_image() -> None:
    asked = replace(with_lost_quorum("a-0", "a-1", **request("a-2")), agent_image="")
    assert plan_for(asked).rule not in RECOVERY_RULES
    assert "Set AGENT_IMAGE" in condition(asked, "Progressing")[1]
    plan = plan_for(replace(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), agent_image=""))
    assert (plan.rule, plan.steps) == ("recover_quorum", ())
    assert "Set AGENT_IMAGE" in plan.waiting


def test_recovery_waits_for_recovery_pod_readiness() -> None:
    plan = plan_for(
        with_object(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), "other_pods", live_recovery_pod())
    )
    assert not plan.steps
    assert plan.waiting == "Recovering quorum from a-2: making it the only member. Pod a-2-recovery is starting."


def test_recovery_pod_failure_is_reported() -> None:
    failing = live_recovery_pod()
    failing["status"] = pod("a-2", state=terminated('{"level":"fatal","msg":"crc mismatch","error":"x"}'))["status"]
    failing["status"]["conditions"] = []
    waiting = plan_for(
        with_object(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), "other_pods", failing)
    ).waiting
    assert "a-2-recovery exited: the write-ahead log is corrupt" in waiting
    assert "To use another member" in waiting


def test_ready_recovery_pod_advances_state_and_removes_its_config() -> None:
    step = recovery_step(
        with_object(
            with_source_claim_marked(recovery_in_state("ForcingNewCluster")),
            "other_pods",
            live_recovery_pod(ready=True),
        )
    )
    assert record_of(step.manifest)["phase"] == "BumpingRevision"
    assert set(step.manifest["data"]) == {"a-2.yaml"}


def test_members_stay_stopped_until_recovery_pod_is_gone() -> None:
    observed = with_object(recovery_in_state("Completed"), "other_pods", live_recovery_pod(ready=True))
    step = recovery_step(observed)
    assert (step.kind, step.name, step.uid) == ("Pod", "a-2-recovery", "uid-Pod-a-2-recovery")
    terminating = live_recovery_pod(ready=True, deletionTimestamp="2026-11-21T11:59:00Z")
    plan = plan_for(with_object(observed, "other_pods", terminating))
    assert (plan.rule, plan.steps) == ("recover_quorum", ())
    assert reported_status(observed).phase == "Recovering"


def test_stateful_set_scales_up_after_recovery() -> None:
    stopped = recovery_in_state("ForcingNewCluster").objects.stateful_sets["a"].raw
    plan = plan_for(with_object(recovery_in_state("Completed"), "stateful_sets", stopped))
    (step,) = plan.steps
    assert isinstance(step, Apply)
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 3)


def test_recovery_runs_once_per_quorum_loss() -> None:
    observed = recovery_in_state("Completed", pods=("a-2",))
    assert plan_for(observed).rule not in RECOVERY_RULES
    assert not recovery_rejection_reason(make_state(observed))
    result = reported_status(observed).recovery
    assert result is not None
    assert (result.force_from, result.phase, result.revision) == ("a-2", "Completed", 50)


def test_failed_start_after_recovery_is_a_new_quorum_loss() -> None:
    observed = recovery_in_state("Completed")
    late = with_object(
        observed, "pods", pod("a-2", created=f"{NOW - timedelta(minutes=2):%Y-%m-%dT%H:%M:%SZ}", ready=False)
    )
    assert (quorum_lost := reported_status(late).quorum_lost) is not None
    assert (quorum_lost.since, quorum_lost.id) == (NOW, NEW_ID)
    assert plan_for(late).rule not in RECOVERY_RULES


def test_changing_source_requires_accept_data_loss() -> None:
    observed = with_recovery_spec(
        with_source_claim_marked(recovery_in_state("ForcingNewCluster", claims=("a-1", "a-2"))), **request("a-1")
    )
    assert "can no longer be read" in (recovery_rejection_reason(make_state(observed)) or "")
    accepted = with_recovery_spec(observed, **request("a-1", accepted=True))
    step = recovery_step(accepted)
    fields = {"quorumLostAt": SINCE, "confirmedId": LOSS_ID, "member": "a-1", "phase": "Stopping", "irreversible": True}
    assert record_of(step.manifest) == fields


def test_recovery_pod_of_previous_source_is_deleted_first() -> None:
    foreign = live_recovery_pod(name="a-1-recovery")
    observed = with_object(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), "other_pods", foreign)
    step = recovery_step(observed)
    assert (step.kind, step.name) == ("Pod", "a-1-recovery")


def test_recovery_record_is_read_from_stateful_set_without_config_map() -> None:
    observed = without(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), "config_maps")
    plan = plan_for(observed)
    assert plan.rule == "recover_quorum"
    assert all(isinstance(step, Apply) and step.manifest["kind"] == "ConfigMap" for step in plan.steps)


def test_nothing_is_done_while_paused() -> None:
    observed = with_spec(with_lost_quorum("a-0", "a-1"), paused=True, recovery=request("a-2"))
    assert plan_for(observed).rule == "wait_when_paused"


def test_recovery_pod_name_is_not_a_member_name() -> None:
    assert NAMES.ordinal(NAMES.recovery_pod("a-2")) is None


def test_external_scale_up_during_recovery_is_reverted() -> None:
    def scale(manifest: Manifest) -> None:
        manifest["spec"]["replicas"] = 3

    step = recovery_step(
        edited(with_source_claim_marked(recovery_in_state("ForcingNewCluster")), "stateful_sets", "a", scale)
    )
    assert (step.manifest["kind"], step.manifest["spec"]["replicas"]) == ("StatefulSet", 0)


def test_log_pod_uses_member_node_selector() -> None:
    selector = {"kubernetes.io/arch": "amd64"}
    manifest = recovery_log_pod(
        make_applied(podTemplate={"spec": {"nodeSelector": selector}}), recovery("Stopping"), "a-1", "o:1"
    )
    assert manifest["spec"]["nodeSelector"] == selector
    assert "affinity" not in manifest["spec"], "the pod needs no anti-affinity to members"


def test_members_stay_stopped_when_the_config_map_loses_its_annotations() -> None:
    observed = edited(
        recovery_in_state("ForcingNewCluster"),
        "config_maps",
        "a-config",
        lambda live: live["metadata"].pop("annotations"),
    )
    assert make_state(observed).applied.replicas == 0


def test_node_deletion_is_not_suggested_during_the_grace_period() -> None:
    old = pod("a-1", deletionTimestamp="2026-11-21T12:00:20Z", node="n7")
    waiting = plan_for(with_object(recovery_in_state("Stopping"), "pods", old)).waiting
    assert "Waiting for pod a-1 to stop." in waiting
    assert "delete the Node" not in waiting


def test_summary_of_a_blocked_recovery_gives_the_cause() -> None:
    rejection = Problem(reason="Forbidden", message="Cannot apply Pod a-0-recovery: exceeded quota.")
    ready = ready_condition(
        make_state(recovery_in_state("ForcingNewCluster")), Outcome(plan=Plan(), rejection=rejection)
    )
    assert ready.message == f"The quorum recovery is blocked. {rejection.message}"


def test_summary_says_why_a_requested_recovery_has_not_started() -> None:
    state = make_state(with_lost_quorum("a-0", "a-1", **request("a-2")))
    rejection = Problem(reason="Forbidden", message="Cannot apply Pod a-2-recovery: exceeded quota.")
    ready = ready_condition(state, Outcome(plan=Plan(), rejection=rejection))
    assert ready.message.startswith("Quorum lost: a-0 and a-1 have")
    assert ready.message.endswith(f"The quorum recovery is blocked. {rejection.message}")
    assert "kubectl etcd recover-quorum" not in ready.message
