"""Tests each guard of the quorum recovery on its own."""

import json
from dataclasses import replace
from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.steps import Annotate
from etcd_operator.controllers.cluster.operations.recovery.force_new_cluster import begin_recovery, recover_quorum
from etcd_operator.controllers.cluster.operations.recovery.preconditions import (
    is_recovering_quorum,
    is_recovery_canceled,
    survivors,
    unresolved_quorum_loss,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.confirmation import Unconfirmed
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import TASK_ANNOTATION, Manifest
from support import given
from support.builders import EARLIER, NAMES, NOW, make_applied, member_list, pod, terminated, with_object
from support.guards import Change, assert_causes, assert_prevents, cases, steps_of, written
from support.helpers import agent_result
from unit.controllers.cluster.operations.recovery.builders import (
    LOSS,
    LOSS_ID,
    SINCE,
    live_recovery_pod,
    recovery_in_state,
    request,
    with_lost_quorum,
    with_source_claim_marked,
)

REQUESTED = given.cluster(with_lost_quorum, "a-0", "a-1", **request("a-2"))
ACCEPTED = given.spec(recovery=request("a-2", accepted=True))
STOPPED = given.cluster(recovery_in_state, "Stopping", claims=("a-1", "a-2"))
POD = NAMES.recovery_pod("a-2")


def log_position(member: str, *, term: int, index: int) -> Change:
    name = NAMES.recovery_pod(member)
    result = terminated(json.dumps(agent_result({"term": term, "index": index})), code=0)
    reader = given.helper(name, Purpose.RECOVERY, f"comparing {SINCE}", phase="Succeeded")
    return reader + given.patch(
        "other_pods", name, status={"containerStatuses": [{"name": "read-log", "state": result}]}
    )


def next_record(state: ClusterState) -> Manifest:
    return written(recover_quorum(state), "recovery")


@cases(
    expired=given.status(quorum_lost=LOSS | {"expiresAt": NOW}),
    other_id=given.spec(recovery=request("a-2", accepted=True) | {"confirm": "earlier"}),
    status_of_another_object=given.metadata(uid="recreated"),
    operator_restarted=given.edit(replace, unconfirmed=None),
    operator_was_absent=given.edit(replace, unconfirmed=Unconfirmed(id=LOSS_ID, at=NOW - timedelta(minutes=10))),
    id_was_not_seen=given.edit(replace, unconfirmed=Unconfirmed(id="other", at=NOW)),
    in_memory=given.IN_MEMORY,
    learner=given.member("a-2", list_entry=member_list(make_applied(), learners=["a-2"]).members[2]),
    foreign=given.member("a-2", foreign=True),
    lost_volume=given.claim_phase("a-2", "Lost"),
)
def test_recovery_does_not_begin(change: Change) -> None:
    base = REQUESTED + ACCEPTED
    assert_prevents(change, begin_recovery, base)


def test_recovery_from_a_silent_member_needs_consent() -> None:
    assert_prevents(given.silent("a-2"), begin_recovery, REQUESTED)


def test_acceptance_of_an_earlier_loss_does_not_count() -> None:
    earlier = given.spec(recovery=request("a-2") | {"acceptDataLoss": "earlier"})
    assert_prevents(earlier, begin_recovery, REQUESTED + ACCEPTED + given.silent("a-2"))


def test_foreign_member_is_no_survivor() -> None:
    assert_prevents(given.member("a-2", foreign=True), survivors, REQUESTED)


@cases(
    no_consent=given.spec(recovery=request("a-1")),
    earlier_consent=given.spec(recovery=request("a-1") | {"acceptDataLoss": "earlier"}),
    no_claim=given.missing("claims", "data-a-1"),
    deleted_claim=given.deleted_claim("a-1"),
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    switching=given.record("recovery", phase="Switching"),
)
def test_source_does_not_change(change: Change) -> None:
    base = STOPPED + given.spec(recovery=request("a-1", accepted=True))
    assert_prevents(change, lambda state: next_record(state).get("member") == "a-1", base)


def test_change_of_source_keeps_the_recovery_irreversible() -> None:
    base = STOPPED + given.spec(recovery=request("a-1", accepted=True))
    assert_causes(
        given.record("recovery", irreversible=True), lambda state: next_record(state).get("irreversible"), base
    )


@cases(
    irreversible=given.record("recovery", irreversible=True),
    data_was_changed=given.record("recovery", phase="ForcingNewCluster"),
)
def test_returning_quorum_does_not_cancel(change: Change) -> None:
    base = STOPPED + given.membership(confirmed=True)
    assert_prevents(change, is_recovery_canceled, base)


@cases(
    logs_not_compared=given.record("recovery", candidates=("a-1", "a-2")) + given.STORED,
    log_reader_remains=log_position("a-2", term=2, index=9),
)
def test_new_cluster_is_not_forced_yet(change: Change) -> None:
    assert_prevents(change, lambda state: next_record(state).get("phase") == "ForcingNewCluster", STOPPED)


COMPARED = (
    STOPPED
    + given.record("recovery", candidates=("a-1", "a-2"))
    + given.STORED
    + log_position("a-1", term=2, index=9)
    + log_position("a-2", term=2, index=9)
)


@cases(
    no_reader=given.missing("other_pods", NAMES.recovery_pod("a-1")),
    unreadable_log=log_position("a-1", term=0, index=0),
    member_runs=given.edit(with_object, "pods", pod("a-0")),
)
def test_source_is_not_chosen_yet(change: Change) -> None:
    assert_prevents(change, next_record, COMPARED)


@cases(longer=log_position("a-1", term=2, index=10), later_term=log_position("a-1", term=3, index=8))
def test_member_with_the_newer_log_becomes_the_source(change: Change) -> None:
    assert_causes(change, lambda state: next_record(state)["member"] == "a-1", COMPARED)


@cases(
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    unreadable=given.claim_record("a-1", old_data="?"),
    deleted_claim=given.deleted_claim("a-1"),
)
def test_other_claim_is_not_marked_as_removed(change: Change) -> None:
    base = given.cluster(recovery_in_state, "ForcingNewCluster", claims=("a-1", "a-2")) + given.edit(
        with_source_claim_marked
    )
    assert_prevents(change, lambda state: steps_of(recover_quorum(state), Annotate), base)


@cases(
    pod_terminates=given.terminating("other_pods", POD),
    pod_failed=given.patch("other_pods", POD, status={"phase": "Failed"}),
    pod_of_earlier_recovery=given.patch("other_pods", POD, metadata={"annotations": {TASK_ANNOTATION: EARLIER}}),
)
def test_revision_bump_does_not_begin(change: Change) -> None:
    base = (
        given.cluster(recovery_in_state, "ForcingNewCluster")
        + given.edit(with_source_claim_marked)
        + given.edit(with_object, "other_pods", live_recovery_pod(ready=True))
    )
    assert_prevents(change, next_record, base)


@cases(
    unfinished=given.helper(POD, Purpose.RECOVERY, "copy"),
    other_directory=given.helper(POD, Purpose.RECOVERY, "other", phase="Succeeded"),
    pod_terminates=given.terminating("other_pods", POD),
    no_claim=given.missing("claims"),
    deleted_claim=given.deleted_claim("a-2"),
    unreserved_directory=given.claim_record("a-2", old_data=None),
    record_not_stored=given.record("recovery", revision_bump=1),
    skipped=given.spec(recovery=request("a-2") | {"allowRevisionDecrease": True}),
)
def test_member_does_not_switch_to_the_bumped_copy(change: Change) -> None:
    base = (
        given.cluster(recovery_in_state, "BumpingRevision")
        + given.record("recovery", directory_id="copy")
        + given.STORED
        + given.claim_record("a-2", old_data=f"copy={EARLIER}")
        + given.helper(POD, Purpose.RECOVERY, "copy", phase="Succeeded")
    )
    assert_prevents(change, lambda state: next_record(state).get("phase") == "Switching", base)


def test_recovery_completes_only_after_the_cluster_id_is_recorded() -> None:
    base = given.cluster(recovery_in_state, "Switching")
    assert_prevents(given.status(bootstrap=None), next_record, base)


def test_chosen_source_is_kept() -> None:
    base = STOPPED + given.spec(recovery=request("a-1", accepted=True))
    assert_prevents(ACCEPTED, lambda state: next_record(state)["phase"] == "Stopping", base)


def test_earlier_recovery_does_not_resolve_a_later_loss() -> None:
    base = STOPPED + given.record("recovery", phase="Completed")
    assert_prevents(
        given.record("recovery", quorum_lost_at=EARLIER), lambda state: unresolved_quorum_loss(state) is None, base
    )


def test_recovery_counts_as_active() -> None:
    assert_causes(STOPPED, is_recovering_quorum)


def test_pods_of_the_recovery_are_checked_first() -> None:
    base = REQUESTED + given.spec(recovery=request("a-2") | {"allowRevisionDecrease": True})
    assert_causes(
        ACCEPTED, lambda state: (plan := begin_recovery(state)) and "--bump-revision" in str(plan.checks), base
    )


def test_recovery_deletes_only_its_own_pods() -> None:
    base = STOPPED + given.helper(POD, Purpose.RECOVERY, "earlier")
    assert_prevents(given.helper(POD, Purpose.RESTORE, "earlier"), recover_quorum, base)
