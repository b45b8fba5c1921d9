"""Tests for recording and deleting old data directories."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply, Delete
from etcd_operator.controllers.cluster.operations.common.volume_pod import build_cleanup_pod
from etcd_operator.controllers.cluster.operations.storage.retention import reserve_directory, retain_previous_directory
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.volumes import old_data
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.timestamps import timestamp
from support.builders import (
    BOOTSTRAP_ID,
    NAMES,
    NOW,
    annotated,
    down,
    edited,
    live,
    make_applied,
    make_state,
    no_response,
    observation,
    terminated,
    with_answer,
    with_object,
    with_pod,
    with_spec,
)
from support.plans import only_step, plan_for
from unit.controllers.cluster.operations.storage import builders as growth
from unit.controllers.cluster.operations.storage.builders import OLD, WEEK, YOUNG, with_old_directories


def with_cleanup_pod(
    observed: Observation, phase: str = "Running", directories: str = "before", **metadata: Any
) -> Observation:
    """Add a cleanup pod for a-1 that deletes these comma-separated directories."""
    manifest = build_cleanup_pod(make_applied(), "a-1", directories.split(","), node="node-a-1", image="operator:1")
    state = {"terminated": {"exitCode": 0}} if phase == "Succeeded" else {"waiting": {"message": "no such image"}}
    status = {"phase": phase, "containerStatuses": [{"name": "clean", "state": state}]}
    pod = live(manifest, **{"creationTimestamp": timestamp(NOW - timedelta(minutes=1)), **metadata})
    return with_object(observed, "other_pods", {**pod, "status": status})


# --- the record -------------------------------------------------------------------------------------------------------


def test_previous_directory_is_recorded_with_timestamp() -> None:
    since = timestamp(NOW)
    assert retain_previous_directory({n.DIRECTORY_ID_ANNOTATION: "first"}, "second", NOW) == {
        n.OLD_DATA: f"first={since}"
    }
    fields = {n.DIRECTORY_ID_ANNOTATION: "second", n.OLD_DATA: OLD}
    assert retain_previous_directory(fields, "third", NOW) == {n.OLD_DATA: f"{OLD},second={since}"}


def test_unchanged_directory_is_not_recorded() -> None:
    assert retain_previous_directory({}, "first", NOW) == {}
    assert retain_previous_directory({n.DIRECTORY_ID_ANNOTATION: "first"}, "first", NOW) == {}
    assert retain_previous_directory({n.DIRECTORY_ID_ANNOTATION: "first", n.OLD_DATA: OLD}, "first", NOW) == {}


def test_reused_directory_is_removed_from_old_data() -> None:
    fields = {n.DIRECTORY_ID_ANNOTATION: "second", n.OLD_DATA: f"first={timestamp(NOW - WEEK)}"}
    assert retain_previous_directory(fields, "first", NOW) == {n.OLD_DATA: f"second={timestamp(NOW)}"}


def test_unreadable_record_selects_nothing_for_deletion() -> None:
    assert old_data({n.OLD_DATA: "a,b=soon,=,c=2026-11-21T12:00:00Z"}) == {}


def test_replacement_records_previous_directory() -> None:
    step = only_step(annotated(observation(), "claims", "data-a-1", data_directory="before", member_id="99"))
    assert isinstance(step, Annotate)
    recorded = dict(step.annotations)
    assert (recorded[n.DIRECTORY_ID_ANNOTATION], recorded[n.OLD_DATA]) == (BOOTSTRAP_ID, f"before={timestamp(NOW)}")


@pytest.mark.parametrize(
    ("refusal", "kept"), [(growth.QUOTA, f"before={timestamp(NOW)}"), (growth.RESIZE_UNSUPPORTED, None)]
)
def test_old_data_is_kept_unless_small_volume_is_unexpandable(refusal: str, kept: str | None) -> None:
    observed = growth.with_rejected_resize(growth.larger(), refusal)
    step = only_step(annotated(observed, "claims", "data-a-1", data_directory="before", member_id="99"))
    assert isinstance(step, Annotate)
    assert dict(step.annotations).get(n.OLD_DATA) == kept


# --- expiry -----------------------------------------------------------------------------------------------------------


def test_expired_data_is_deleted_on_member_node() -> None:
    step = only_step(with_old_directories(observation(), OLD, YOUNG))
    assert isinstance(step, Apply)
    assert step.absent
    spec, metadata = step.manifest["spec"], step.manifest["metadata"]
    (container,) = spec["containers"]
    assert metadata["name"] == "a-1-cleanup"
    assert NAMES.ordinal(metadata["name"]) is None
    assert container["command"][-2:] == ["/var/lib/etcd/a-peers.ns.svc.cluster.local", "before"]
    assert (container["image"], spec["nodeName"]) == ("operator:1", "node-a-1")
    assert spec["volumes"] == [{"name": "data", "persistentVolumeClaim": {"claimName": "data-a-1"}}]
    assert "(before) on data-a-1. The retention period in spec.healing.oldDataRetention (168h)" in step.reason


@pytest.mark.parametrize(
    ("keep", "gone"), [("168h", True), ("169h", False), ("0s", True), ("1m", True), ("Forever", False)]
)
def test_keep_old_data_sets_retention(keep: str, gone: bool) -> None:
    assert (
        bool(plan_for(with_spec(with_old_directories(observation(), OLD), healing={"oldDataRetention": keep})).steps)
        is gone
    )


def test_volumes_are_cleaned_one_at_a_time() -> None:
    observed = with_old_directories(with_old_directories(observation(), OLD), OLD, member="a-2")
    assert [step.manifest["metadata"]["name"] for step in plan_for(observed).steps if isinstance(step, Apply)] == [
        "a-1-cleanup"
    ]
    assert plan_for(with_cleanup_pod(observed)).rule == "steady_state"


CLEANUP_BLOCKERS: dict[str, Any] = {
    "nothing is old enough": lambda: with_old_directories(observation(), YOUNG),
    "no image is known": lambda: replace(with_old_directories(observation(), OLD), agent_image=""),
    "another member is silent": lambda: with_answer(with_old_directories(observation(), OLD), "a-2", no_response()),
    "another member is down": lambda: down(with_old_directories(observation(), OLD), "a-2"),
    "a pod is not ready": lambda: with_pod(with_old_directories(observation(), OLD), "a-0", ready=False),
    "it is paused": lambda: with_spec(with_old_directories(observation(), OLD), paused=True),
    "members are to be added": lambda: with_spec(with_old_directories(observation(), OLD), members=5),
    "members are to go": lambda: with_spec(with_old_directories(observation(), OLD), members=1),
    "the volume goes": lambda: edited(
        with_old_directories(observation(), OLD),
        "claims",
        "data-a-1",
        lambda claim: claim["metadata"].update(deletionTimestamp="now"),
    ),
    "it is what the member serves from": lambda: with_old_directories(
        observation(), f"{BOOTSTRAP_ID}={timestamp(NOW - WEEK)}"
    ),
    "another etcd's data is there": lambda: with_old_directories(
        annotated(observation(), "claims", "data-a-1", cluster_id="beef"), OLD
    ),
}


@pytest.mark.parametrize("why", CLEANUP_BLOCKERS)
def test_cleanup_does_not_run_unless_preconditions_hold(why: str) -> None:
    observed = CLEANUP_BLOCKERS[why]()
    steps = [step for step in plan_for(observed).steps if isinstance(step, Apply) and step.manifest["kind"] == "Pod"]
    assert steps == []
    if why != "no image is known":
        assert isinstance(plan_for(with_cleanup_pod(observed)).steps[0], Delete), "work in progress must stop too"


# --- cleanup pod ------------------------------------------------------------------------------------------------------


def test_record_is_updated_before_cleanup_pod_is_deleted() -> None:
    observed = with_cleanup_pod(with_old_directories(observation(), OLD, YOUNG), "Succeeded")
    step = only_step(observed)
    assert isinstance(step, Annotate)
    assert (step.name, dict(step.annotations)) == ("data-a-1", {n.OLD_DATA: YOUNG})
    after = only_step(with_cleanup_pod(with_old_directories(observation(), YOUNG), "Succeeded"))
    assert isinstance(after, Delete)
    assert (after.kind, after.name, after.reason) == ("Pod", "a-1-cleanup", "The old data was deleted.")


def test_record_of_recreated_claim_is_unchanged() -> None:
    observed = with_cleanup_pod(
        with_old_directories(observation(), OLD), "Succeeded", creationTimestamp="2026-11-21T08:59:59Z"
    )
    assert isinstance(only_step(observed), Delete)


@pytest.mark.parametrize("phase", ["Pending", "Running", "Failed"])
def test_stuck_cleanup_pod_is_replaced_after_timeout(phase: str) -> None:
    assert plan_for(with_cleanup_pod(with_old_directories(observation(), OLD), phase)).rule == "steady_state"
    ago = timestamp(NOW - timedelta(minutes=10, seconds=1))
    step = only_step(with_cleanup_pod(with_old_directories(observation(), OLD), phase, creationTimestamp=ago))
    assert isinstance(step, Delete)
    assert step.grace_seconds == 0
    assert (
        step.reason
        == "The deletion of old data timed out and will be retried. Container clean cannot start: no such image."
    )


def test_cleanup_pod_of_deleted_cluster_is_deleted() -> None:
    older = [{"kind": "EtcdCluster", "uid": "uid-older", "name": "a"}]
    step = only_step(
        with_cleanup_pod(with_old_directories(observation(), OLD), directories="other", ownerReferences=older)
    )
    assert isinstance(step, Delete)


def test_injected_sidecar_does_not_block_completion() -> None:
    observed = edited(
        with_cleanup_pod(with_old_directories(observation(), OLD), "Succeeded"),
        "other_pods",
        "a-1-cleanup",
        lambda pod: pod["status"].update(phase="Running"),
    )
    assert isinstance(only_step(observed), Annotate)


def test_old_data_that_fills_the_disk_can_be_deleted() -> None:
    full = terminated('{"level":"fatal","msg":"failed to save","error":"write: no space left on device"}')
    observed = with_answer(
        with_pod(with_old_directories(observation(), OLD), "a-1", state=full, ready=False),
        "a-1",
        no_response(ErrorKind.REFUSED),
    )
    assert make_state(observed).membership.members[1].problem.reason == "DiskFull"  # type: ignore[union-attr]
    observed = annotated(observed, "pods", "a-1", full_at_capacity=str(8 * 2**30))
    assert isinstance(only_step(observed), Apply)
    assert not [step for step in plan_for(down(observed, "a-2")).steps if isinstance(step, Apply)]


def test_cleanup_pod_for_other_directories_is_deleted() -> None:
    assert isinstance(
        only_step(with_cleanup_pod(with_old_directories(observation(), OLD), directories="before,more")), Delete
    )


def test_running_cleanup_pod_blocks_nothing() -> None:
    assert plan_for(with_cleanup_pod(with_old_directories(observation(), OLD))).rule == "steady_state"


def test_terminating_cleanup_pod_is_force_deleted() -> None:
    step = only_step(
        with_cleanup_pod(with_old_directories(observation(), OLD), deletionTimestamp="2026-11-21T12:00:00Z")
    )
    assert isinstance(step, Delete)
    assert step.grace_seconds == 0


def test_unused_staged_data_is_reported_as_restore_leftover() -> None:
    step = only_step(with_old_directories(observation(), reserve_directory({}, "filled")[n.OLD_DATA], YOUNG))
    assert "(filled) on data-a-1. The data has no retention period" in step.reason
