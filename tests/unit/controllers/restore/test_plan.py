"""Tests for the planning and status of an EtcdRestore."""

from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api import EtcdBackup, EtcdCluster, RestoreRequest
from etcd_operator.controllers.restore.plan import Ask, CreateCluster, Follow, TakeSnapshot, Withdraw, move
from etcd_operator.controllers.restore.state import Observation, Snapshot, is_over, others_of, snapshot_of
from etcd_operator.controllers.restore.status import status
from etcd_operator.core.backup.restorable import Obstacle
from support.merge_patch import merged
from support.restores import NEW, NEW_CLUSTER_REQUEST_ID, NOW, REQUEST_ID, SOURCE, cluster, seen

GOOD = Snapshot(name="back-before-x", state="Good", message="")
RUNS = Obstacle(reason="BackupRuns", summary="s", message="m")
ASKED = {"rollback": False}
CONDITION = {"type": "Restored", "status": "False", "reason": "Failed", "message": "as told: it is served all the same"}
CONDITION |= {"lastTransitionTime": "2026-11-21T08:59:00Z"}


def reason(observed: Observation) -> str:
    """Return the reason of the problem that blocks the restore."""
    step = move(observed)
    assert isinstance(step, Obstacle), step
    return step.reason


def test_restore_records_backup_then_snapshots_then_requests() -> None:
    assert reason(seen(cluster(), status={})) == "BackupChosen"
    step = move(seen(cluster()))
    assert isinstance(step, TakeSnapshot)
    assert step.name.startswith("back-before-")
    step = move(seen(cluster(), snapshot=GOOD))
    assert isinstance(step, Ask)
    assert (step.request.id, step.request.location, step.request.revision) == (REQUEST_ID, SOURCE.location, 7)
    assert step.without == ""


@pytest.mark.parametrize("state", ["Filling", "Stopping", "Starting", "Done", "Failed"])
def test_requested_restore_mirrors_cluster_state(state: str) -> None:
    observed = seen(cluster(state=state, request=ASKED), source=RUNS, holder="")
    assert move(observed) == Follow()
    assert status(observed, move(observed)).state == state


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (seen(None), "ClusterNotFound"),
        (seen(cluster(founded=False)), "NotFounded"),
        (seen(cluster(), source=RUNS), "BackupRuns"),
        (seen(cluster(), holder="EtcdRestore other"), "OtherRestore"),
        (seen(cluster(version="3.6.16")), "OtherVersion"),
        (seen(cluster(), snapshot=Snapshot(name="s", state="Running", message="41%")), "Snapshotting"),
        (seen(cluster(), snapshot=Snapshot(name="s", state="Failed", message="no such bucket")), "SnapshotFailed"),
        (seen(cluster(available="Unknown")), "AvailabilityUnknown"),
        (seen(cluster(available="False", since="2026-11-21T08:59:50Z")), "AvailabilityUnknown"),
    ],
)
def test_blocking_problem_is_reported_in_condition(found: Observation, expected: str) -> None:
    assert reason(found) == expected
    result = status(found, move(found))
    assert result.conditions[0].status == "False"
    assert result.conditions[0].reason == expected


def test_safety_snapshot_is_skipped_if_no_member_responds() -> None:
    step = move(seen(cluster(available="False")))
    assert isinstance(step, Ask)
    assert step.without == "no member of the etcd answers"


def test_nospace_alarm_does_not_skip_safety_snapshot() -> None:
    full = cluster(available="False", why="NoSpaceAlarm")
    assert isinstance(move(seen(full)), TakeSnapshot)
    assert reason(seen(full, snapshot=Snapshot(name="s", state="Failed", message="no such bucket"))) == "SnapshotFailed"


def test_safety_snapshot_without_quorum_is_best_effort() -> None:
    survivor = {"name": "a-1", "version": "3.7.3"}
    down = cluster(available="False", members=[survivor])
    assert isinstance(move(seen(down)), TakeSnapshot)
    step = move(seen(down, snapshot=Snapshot(name="s", state="Failed", message="no such bucket")))
    assert isinstance(step, Ask)
    assert step.without == "no such bucket"


def test_disabled_safety_snapshot_is_skipped() -> None:
    step = move(seen(cluster(available="Unknown"), safetySnapshot=False))
    assert isinstance(step, Ask)
    assert step.without == ""


def test_safety_snapshot_name_depends_on_cluster_id() -> None:
    before = seen(cluster())
    after = seen(cluster().model_copy(update={"status": cluster().status.model_copy(update={"cluster_id": "c2"})}))
    assert before.snapshot_name != after.snapshot_name


@pytest.mark.parametrize("state", ["", "Filling", "Stopping", "Starting", "Done", "Failed"])
def test_rollback_is_requested_in_any_state(state: str) -> None:
    observed = seen(cluster(state=state, request=ASKED), rollback=True)
    assert move(observed) == Ask(RestoreRequest(id=REQUEST_ID, rollback=True))
    stale = {"state": "Failed", "conditions": [CONDITION]}
    assert move(seen(cluster(state=state, request={"rollback": True}), rollback=True, status=stale)) == Follow()


def test_rollback_before_restore_requests_nothing() -> None:
    observed = seen(cluster(), rollback=True)
    assert reason(observed) == "Withdrawn"
    assert status(observed, move(observed)).conditions[1].status == "False"


@pytest.mark.parametrize("state", ["Done", "RollingBack"])
def test_canceled_rollback_is_withdrawn(state: str) -> None:
    assert move(seen(cluster(state=state, request={"rollback": True}))) == Withdraw()


def test_refused_rollback_leaves_restore_done() -> None:
    done = {"state": "Done", "source": SOURCE.model_dump(by_alias=True, mode="json")}
    observed = seen(cluster(state="Failed", request={"rollback": True}), rollback=True, status=done)
    assert reason(observed) == "CannotRollBack"
    result = status(observed, move(observed))
    assert (result.state, result.conditions[0].status, result.conditions[1].status) == ("Done", "True", "True")


@pytest.mark.parametrize("meanwhile", ["Waiting", "RollingBack"])
def test_refused_rollback_ends_from_any_intermediate_state(meanwhile: str) -> None:
    """Otherwise its request stays on the EtcdCluster, and every other restore waits for it."""
    asked: dict[str, Any] = {"state": meanwhile, "completedAt": "2026-11-21T08:59:00Z"}
    asked |= {"source": SOURCE.model_dump(by_alias=True, mode="json")}
    observed = seen(cluster(state="Failed", request={"rollback": True}), rollback=True, status=asked)
    result = status(observed, move(observed))
    assert result.state == "Done"
    assert is_over(observed.restore.model_copy(update={"status": result}))


def test_rollback_waits_for_another_restore() -> None:
    assert reason(seen(cluster(state="Done"), rollback=True, holder="EtcdRestore other")) == "OtherRestore"


def test_a_new_cluster_is_created_and_followed() -> None:
    assert move(seen(None, newCluster=NEW)) == CreateCluster(SOURCE)
    new_cluster = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Starting", of="bootstrap", founded=False)
    assert move(seen(new_cluster, newCluster=NEW)) == Follow()
    assert status(seen(new_cluster, newCluster=NEW), Follow()).state == "Starting"


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (seen(cluster(), newCluster=NEW), "NameTaken"),
        (seen(None, status={"state": "Filling"}, newCluster=NEW), "ClusterDeleted"),
        (seen(None, source=RUNS, newCluster=NEW), "BackupRuns"),
        (seen(None, newCluster={"name": "b", "spec": {"version": "3.6.16"}}), "OtherVersion"),
    ],
)
def test_problem_blocks_new_cluster(found: Observation, expected: str) -> None:
    assert reason(found) == expected


@pytest.mark.parametrize("version", ["v3.7.3", "latest", "3"])
def test_invalid_version_is_left_to_api_server_validation(version: str) -> None:
    assert move(seen(None, newCluster={"name": "b", "spec": {"version": version}})) == CreateCluster(SOURCE)


def test_failed_bootstrap_does_not_end_restore() -> None:
    """The user can still correct the EtcdCluster, which then bootstraps."""
    new_cluster = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Failed", of="bootstrap", founded=False)
    observed = seen(new_cluster, status={"state": "Filling"}, newCluster=NEW)
    result = status(observed, move(observed))
    assert (result.state, result.summary, result.conditions[1].status) == ("Filling", "Cannot begin: as told", "True")
    assert "correct that in EtcdCluster b" in result.conditions[1].message
    kept = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Failed", of="bootstrap")
    assert status(seen(kept, newCluster=NEW), move(seen(kept, newCluster=NEW))).state == "Failed"


@pytest.mark.parametrize(("switched", "state"), [("c2", "Failed"), (None, "Waiting")])
def test_later_restore_ends_restore_that_created_cluster(switched: str | None, state: str) -> None:
    """This happens only at cutover, because the later restore can be withdrawn until then."""
    new_cluster = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Starting", of="later")
    assert new_cluster.status.restore
    later = new_cluster.status.restore.model_copy(update={"cluster_id": switched})
    observed = seen(
        new_cluster.model_copy(update={"status": new_cluster.status.model_copy(update={"restore": later})}),
        newCluster=NEW,
    )
    assert status(observed, move(observed)).state == state


def test_uninitialized_cluster_with_same_name_gets_deletion_hint() -> None:
    left = cluster(made_by="another", founded=False)
    problem = move(seen(left, newCluster=NEW))
    assert isinstance(problem, Obstacle)
    assert "has no etcd yet: delete it, and this restore makes it anew" in problem.message


@pytest.mark.parametrize(
    ("found", "summary", "words"),
    [
        (seen(cluster(state="Done")), "Done", "as told; spec.rollback: true brings back what the etcd had before"),
        (seen(cluster(state="Failed")), "Failed: as told", "as told"),
        (
            seen(cluster(), snapshot=Snapshot(name="s", state="Running", message="41%")),
            "Safety snapshot: 41%",
            "what the etcd has now is backed up first, as s: 41%",
        ),
        (
            seen(cluster(), holder="EtcdRestore other"),
            "Waiting for EtcdRestore other",
            "EtcdCluster a is being restored by EtcdRestore other; delete this one if that is enough",
        ),
    ],
)
def test_status_describes_state_and_next_action(found: Observation, summary: str, words: str) -> None:
    result = status(found, move(found))
    assert result.summary == summary
    assert result.conditions[0].message == words
    assert (result.cluster, result.backup, str(result.size)) == ("a", "a-20261121-0830", "24Mi")


def test_completion_time_comes_from_cluster_and_persists() -> None:
    observed = seen(cluster(state="Done"))
    result: dict[str, Any] = status(observed, Follow()).model_dump(by_alias=True, mode="json")
    assert result["completedAt"] == "2026-11-21T08:59:00Z"
    assert status(seen(cluster(state="RolledBack"), status=result), Follow()).completed_at is not None


def test_restore_deleted_after_cutover_does_not_block_others() -> None:
    """Without a quorum, the deleted restore would never finish."""
    assert others_of(cluster(state="Starting", of="other"), REQUEST_ID) == ()
    assert others_of(cluster(state="Starting", of="other", request={}), REQUEST_ID) == ("other",)
    assert others_of(cluster(state="Stopping", of="other"), REQUEST_ID) == ("other",)


def changed(target: EtcdCluster, **patch: Any) -> EtcdCluster:
    return EtcdCluster.model_validate(merged(target.model_dump(by_alias=True, exclude_none=True, mode="json"), patch))


def test_staging_problem_sets_degraded() -> None:
    staging = cluster(state="Filling", request=ASKED)
    assert status(seen(staging), Follow()).conditions[1].status == "False"
    result = status(seen(changed(staging, status={"restore": {"trouble": "a-1: no room"}})), Follow())
    assert (result.state, result.summary, result.conditions[1].status) == ("Filling", "Held up: a-1: no room", "True")


@pytest.mark.parametrize(
    ("state", "why", "summary", "seconds", "degraded"),
    [
        ("Waiting", "ClaimNotFound", "Waiting: no claim", 60, True),
        ("Running", "Starting", "Starting: no node", 60, True),
        ("Running", "Starting", "Starting: no node", 5, False),
        ("Running", "Starting", "Starting", 600, False),
        ("Running", "Saving", "Saving 5%", 600, False),
    ],
)
def test_stalled_safety_snapshot_sets_degraded(
    state: str, why: str, summary: str, seconds: int, degraded: bool
) -> None:
    complete = {"type": "Complete", "status": "False", "reason": why, "message": "the whole cause"}
    conditions = [{**complete, "lastTransitionTime": NOW - timedelta(seconds=seconds)}]
    backup = {
        "metadata": {"name": "before", "namespace": "ns", "uid": "u"},
        "spec": {"clusterRef": {"name": "a"}, "store": SOURCE.location.store},
        "status": {"state": state, "summary": summary, "conditions": conditions},
    }
    observed = seen(cluster(), snapshot=snapshot_of(EtcdBackup.model_validate(backup)))
    result = status(observed, move(observed))
    assert (result.state, result.conditions[1].status) == ("Snapshotting", str(degraded))
    assert ("the whole cause; mend that, or set spec.safetySnapshot: false" in result.conditions[1].message) == degraded


@pytest.mark.parametrize(
    ("made_by", "backup"), [(NEW_CLUSTER_REQUEST_ID, "corrected"), ("another", SOURCE.location.name)]
)
def test_status_reports_backup_corrected_in_new_cluster(made_by: str, backup: str) -> None:
    location = {"store": {"s3": {"bucket": "etcd"}}, "name": "corrected"}
    target = changed(cluster(made_by=made_by), spec={"bootstrap": {"from": {"location": location}}})
    observed = seen(target, newCluster=NEW)
    assert status(observed, move(observed)).backup == backup
