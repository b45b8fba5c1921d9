"""What a restore needs next, what stands in its way, and what its status tells of both."""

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


def reason(found: Observation) -> str:
    """Of what is in the way."""
    step = move(found)
    assert isinstance(step, Obstacle), step
    return step.reason


def test_a_restore_tells_its_backup_takes_a_snapshot_and_asks() -> None:
    assert reason(seen(cluster(), status={})) == "BackupChosen"
    step = move(seen(cluster()))
    assert isinstance(step, TakeSnapshot)
    assert step.name.startswith("back-before-")
    step = move(seen(cluster(), snapshot=GOOD))
    assert isinstance(step, Ask)
    assert (step.request.id, step.request.location, step.request.revision) == (REQUEST_ID, SOURCE.location, 7)
    assert step.without == ""


@pytest.mark.parametrize("state", ["Filling", "Stopping", "Starting", "Done", "Failed"])
def test_once_it_is_asked_for_the_cluster_has_the_word(state: str) -> None:
    found = seen(cluster(state=state, request=ASKED), source=RUNS, holder="")
    assert move(found) == Follow()
    assert status(found, move(found)).state == state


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
def test_what_stands_in_the_way(found: Observation, expected: str) -> None:
    assert reason(found) == expected
    told = status(found, move(found))
    assert told.conditions[0].status == "False"
    assert told.conditions[0].reason == expected


def test_an_etcd_that_is_down_is_restored_without_a_snapshot_and_that_is_told() -> None:
    step = move(seen(cluster(available="False")))
    assert isinstance(step, Ask)
    assert step.without == "no member of the etcd answers"


def test_an_etcd_that_is_full_can_be_backed_up_like_any_other() -> None:
    full = cluster(available="False", why="NoSpaceAlarm")
    assert isinstance(move(seen(full)), TakeSnapshot)
    assert reason(seen(full, snapshot=Snapshot(name="s", state="Failed", message="no such bucket"))) == "SnapshotFailed"


def test_what_a_last_member_has_is_saved_and_nobody_is_kept_waiting_where_that_fails() -> None:
    survivor = {"name": "a-1", "version": "3.7.3"}
    down = cluster(available="False", members=[survivor])
    assert isinstance(move(seen(down)), TakeSnapshot)
    step = move(seen(down, snapshot=Snapshot(name="s", state="Failed", message="no such bucket")))
    assert isinstance(step, Ask)
    assert step.without == "no such bucket"


def test_nobody_is_asked_for_a_snapshot_that_is_not_wanted() -> None:
    step = move(seen(cluster(available="Unknown"), safetySnapshot=False))
    assert isinstance(step, Ask)
    assert step.without == ""


def test_another_etcd_of_the_name_gets_a_snapshot_of_its_own() -> None:
    before = seen(cluster())
    after = seen(cluster().model_copy(update={"status": cluster().status.model_copy(update={"cluster_id": "c2"})}))
    assert before.snapshot_name != after.snapshot_name


@pytest.mark.parametrize("state", ["", "Filling", "Stopping", "Starting", "Done", "Failed"])
def test_the_way_back_is_asked_for_whatever_the_cluster_is_at(state: str) -> None:
    found = seen(cluster(state=state, request=ASKED), rollback=True)
    assert move(found) == Ask(RestoreRequest(id=REQUEST_ID, rollback=True))
    stale = {"state": "Failed", "conditions": [CONDITION]}
    assert move(seen(cluster(state=state, request={"rollback": True}), rollback=True, status=stale)) == Follow()


def test_nothing_is_asked_for_where_nothing_was_restored() -> None:
    found = seen(cluster(), rollback=True)
    assert reason(found) == "Withdrawn"
    assert status(found, move(found)).conditions[1].status == "False"


@pytest.mark.parametrize("state", ["Done", "RollingBack"])
def test_a_way_back_that_is_not_wanted_any_more_is_withdrawn(state: str) -> None:
    assert move(seen(cluster(state=state, request={"rollback": True}))) == Withdraw()


def test_a_rollback_that_the_cluster_refuses_leaves_a_restore_that_is_done() -> None:
    done = {"state": "Done", "source": SOURCE.model_dump(by_alias=True, mode="json")}
    found = seen(cluster(state="Failed", request={"rollback": True}), rollback=True, status=done)
    assert reason(found) == "CannotRollBack"
    told = status(found, move(found))
    assert (told.state, told.conditions[0].status, told.conditions[1].status) == ("Done", "True", "True")


@pytest.mark.parametrize("meanwhile", ["Waiting", "RollingBack"])
def test_a_refused_rollback_is_over_whatever_asking_for_it_had_made_of_the_status(meanwhile: str) -> None:
    """Otherwise its request stays on the EtcdCluster, and every other restore waits for it."""
    asked: dict[str, Any] = {"state": meanwhile, "completedAt": "2026-11-21T08:59:00Z"}
    asked |= {"source": SOURCE.model_dump(by_alias=True, mode="json")}
    found = seen(cluster(state="Failed", request={"rollback": True}), rollback=True, status=asked)
    told = status(found, move(found))
    assert told.state == "Done"
    assert is_over(found.restore.model_copy(update={"status": told}))


def test_the_way_back_waits_for_another_restore() -> None:
    assert reason(seen(cluster(state="Done"), rollback=True, holder="EtcdRestore other")) == "OtherRestore"


def test_a_new_cluster_is_created_and_followed() -> None:
    assert move(seen(None, newCluster=NEW)) == CreateCluster(SOURCE)
    made = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Starting", of="bootstrap", founded=False)
    assert move(seen(made, newCluster=NEW)) == Follow()
    assert status(seen(made, newCluster=NEW), Follow()).state == "Starting"


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (seen(cluster(), newCluster=NEW), "NameTaken"),
        (seen(None, status={"state": "Filling"}, newCluster=NEW), "ClusterDeleted"),
        (seen(None, source=RUNS, newCluster=NEW), "BackupRuns"),
        (seen(None, newCluster={"name": "b", "spec": {"version": "3.6.16"}}), "OtherVersion"),
    ],
)
def test_what_keeps_a_new_cluster_from_being_made(found: Observation, expected: str) -> None:
    assert reason(found) == expected


@pytest.mark.parametrize("version", ["v3.7.3", "latest", "3"])
def test_a_version_that_is_none_is_left_for_the_api_server_to_refuse(version: str) -> None:
    assert move(seen(None, newCluster={"name": "b", "spec": {"version": version}})) == CreateCluster(SOURCE)


def test_a_new_cluster_that_cannot_begin_yet_is_no_restore_that_is_over() -> None:
    """Its EtcdCluster can be corrected, and begins then."""
    made = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Failed", of="bootstrap", founded=False)
    found = seen(made, status={"state": "Filling"}, newCluster=NEW)
    told = status(found, move(found))
    assert (told.state, told.summary, told.conditions[1].status) == ("Filling", "Cannot begin: as told", "True")
    assert "correct that in EtcdCluster b" in told.conditions[1].message
    kept = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Failed", of="bootstrap")
    assert status(seen(kept, newCluster=NEW), move(seen(kept, newCluster=NEW))).state == "Failed"


@pytest.mark.parametrize(("switched", "state"), [("c2", "Failed"), (None, "Waiting")])
def test_a_new_cluster_that_was_restored_once_more_ends_the_restore_that_made_it(
    switched: str | None, state: str
) -> None:
    """Not before its members have other data: until then the later one may be withdrawn."""
    made = cluster(made_by=NEW_CLUSTER_REQUEST_ID, state="Starting", of="later")
    assert made.status.restore
    later = made.status.restore.model_copy(update={"cluster_id": switched})
    found = seen(made.model_copy(update={"status": made.status.model_copy(update={"restore": later})}), newCluster=NEW)
    assert status(found, move(found)).state == state


def test_an_etcd_of_the_name_that_never_began_is_told_with_what_to_do() -> None:
    left = cluster(made_by="another", founded=False)
    found = move(seen(left, newCluster=NEW))
    assert isinstance(found, Obstacle)
    assert "has no etcd yet: delete it, and this restore makes it anew" in found.message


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
def test_the_status_says_what_happens_and_what_can_be_done(found: Observation, summary: str, words: str) -> None:
    told = status(found, move(found))
    assert told.summary == summary
    assert told.conditions[0].message == words
    assert (told.cluster, told.backup, str(told.size)) == ("a", "a-20261121-0830", "24Mi")


def test_the_time_of_completion_is_the_clusters_and_stays() -> None:
    found = seen(cluster(state="Done"))
    told: dict[str, Any] = status(found, Follow()).model_dump(by_alias=True, mode="json")
    assert told["completedAt"] == "2026-11-21T08:59:00Z"
    assert status(seen(cluster(state="RolledBack"), status=told), Follow()).completed_at is not None


def test_members_that_were_switched_hold_up_nobody_once_their_restore_is_deleted() -> None:
    """Without a quorum they would never end."""
    assert others_of(cluster(state="Starting", of="other"), REQUEST_ID) == ()
    assert others_of(cluster(state="Starting", of="other", request={}), REQUEST_ID) == ("other",)
    assert others_of(cluster(state="Stopping", of="other"), REQUEST_ID) == ("other",)


def changed(there: EtcdCluster, **patch: Any) -> EtcdCluster:
    return EtcdCluster.model_validate(merged(there.model_dump(by_alias=True, exclude_none=True, mode="json"), patch))


def test_what_keeps_volumes_from_being_filled_comes_first_and_asks_for_a_person() -> None:
    filling = cluster(state="Filling", request=ASKED)
    assert status(seen(filling), Follow()).conditions[1].status == "False"
    told = status(seen(changed(filling, status={"restore": {"trouble": "a-1: no room"}})), Follow())
    assert (told.state, told.summary, told.conditions[1].status) == ("Filling", "Held up: a-1: no room", "True")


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
def test_a_safety_snapshot_that_gets_nowhere_asks_for_a_person(
    state: str, why: str, summary: str, seconds: int, degraded: bool
) -> None:
    complete = {"type": "Complete", "status": "False", "reason": why, "message": "the whole cause"}
    conditions = [{**complete, "lastTransitionTime": NOW - timedelta(seconds=seconds)}]
    backup = {
        "metadata": {"name": "before", "namespace": "ns", "uid": "u"},
        "spec": {"clusterRef": {"name": "a"}, "store": SOURCE.location.store},
        "status": {"state": state, "summary": summary, "conditions": conditions},
    }
    found = seen(cluster(), snapshot=snapshot_of(EtcdBackup.model_validate(backup)))
    told = status(found, move(found))
    assert (told.state, told.conditions[1].status) == ("Snapshotting", str(degraded))
    assert ("the whole cause; mend that, or set spec.safetySnapshot: false" in told.conditions[1].message) == degraded


@pytest.mark.parametrize(
    ("made_by", "backup"), [(NEW_CLUSTER_REQUEST_ID, "corrected"), ("another", SOURCE.location.name)]
)
def test_a_backup_that_was_corrected_in_the_new_cluster_is_the_one_that_is_told(made_by: str, backup: str) -> None:
    location = {"store": {"s3": {"bucket": "etcd"}}, "name": "corrected"}
    there = changed(cluster(made_by=made_by), spec={"bootstrap": {"from": {"location": location}}})
    found = seen(there, newCluster=NEW)
    assert status(found, move(found)).backup == backup
