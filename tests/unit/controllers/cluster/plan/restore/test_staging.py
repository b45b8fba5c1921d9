"""Tests for validating, staging and verifying restores."""

import json
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api import EtcdClusterStatus, RestoreProgress
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Apply, Outcome
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.plan.restore.request import asked, standing, wish_of
from etcd_operator.controllers.cluster.plan.restore.staging import fill_from_backup
from etcd_operator.controllers.cluster.plan.storage.claims import volume_annotations
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.restore_records import Restore, Restored
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Nodes, Observation, Placement, RestoredKeys
from etcd_operator.controllers.cluster.state.records.cluster import timestamp
from etcd_operator.controllers.cluster.status.report import status
from etcd_operator.core.backup.restorable import not_there
from etcd_operator.core.backup.revision_bump import revision_bump
from etcd_operator.core.etcd.model import KeyHash
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from support.builders import (
    NAMES,
    NOW,
    RECORDED,
    annotated,
    answer,
    blueprint,
    down,
    judged,
    live,
    observation,
    with_object,
    with_spec,
)
from support.merge_patch import merged
from support.plans import planned

STORE = {"s3": {"bucket": "b"}}
FACTS = {"revision": 40, "latest_revision": 40, "keys": 7, "etcd_version": "3.7.3", "snapshot_sha256": "ab"}


def asking(seen: Observation, *, text: str | None = None, **request: Any) -> Observation:
    """Add the annotation that requests a restore of the backup `old`."""
    fields = {"id": "one", "location": {"store": STORE, "name": "old"}, **request}
    annotations = {n.RESTORE: json.dumps(fields) if text is None else text}
    metadata = seen.cluster.metadata.model_copy(update={"annotations": annotations})
    cluster = seen.cluster.model_copy(update={"metadata": metadata})
    return replace(seen, cluster=cluster, agent_image="operator:1")


def told(observed: Observation) -> EtcdClusterStatus:
    state = judged(observed)
    return status(state, Outcome(plan=plan(state)))


def progress(observed: Observation) -> RestoreProgress:
    result = told(observed).restore
    assert result is not None
    return result


def applied(observed: Observation) -> Observation:
    """Apply the planned ConfigMap and any StatefulSet update that follows from it."""
    (step,) = planned(observed).steps
    assert isinstance(step, Apply)
    observed = with_object(observed, "config_maps", live(step.manifest))
    follows = planned(observed)
    if follows.rule == "keep_objects_right":
        (step,) = follows.steps
        assert isinstance(step, Apply)
        observed = with_object(observed, "stateful_sets", live(step.manifest))
    return observed


def filling(**request: Any) -> Observation:
    """Build a restore whose directories are reserved and whose staging pods exist."""
    observed = applied(asking(observation(), **request))
    for step in planned(observed).steps:
        assert isinstance(step, Annotate)
        claim = observed.objects.claims[step.name]
        noted = {**claim["metadata"]["annotations"], **dict(step.annotations)}
        observed = with_object(observed, "claims", live(claim, annotations=noted))
    pods = {}
    for step in planned(observed).steps:
        assert isinstance(step, Apply)
        pods[step.manifest["metadata"]["name"]] = live(step.manifest)
    return replace(observed, objects=replace(observed.objects, other_pods=pods))


def ended(observed: Observation, pod: str, message: dict[str, Any], *, code: int = 0) -> Observation:
    """Terminate the pod's first container with this message. Exit code 0 makes the whole pod succeed."""
    state = {
        "terminated": {"exitCode": code, "message": json.dumps(message), "finishedAt": f"{NOW:%Y-%m-%dT%H:%M:%SZ}"}
    }
    phase = "Failed" if code else "Succeeded"
    fields = {
        **observed.objects.other_pods[pod],
        "status": {"phase": phase, "initContainerStatuses": [{"name": "fetch", "state": state}]},
    }
    return replace(observed, objects=replace(observed.objects, other_pods={**observed.objects.other_pods, pod: fields}))


# --- no restore requested ---------------------------------------------------------------------------------------------


def test_cluster_without_restore_is_in_steady_state() -> None:
    assert planned(observation()).rule == "at_rest"
    assert told(observation()).restore is None


# --- staging ----------------------------------------------------------------------------------------------------------


def test_no_defragmentation_during_staging() -> None:
    """Staging and defragmentation each need space for a whole database next to the running member's log."""
    observed = filling()
    full: dict[str, Any] = {"db_size": 2 * 2**30, "db_size_in_use": 2**30, "errors": ("memberID:17 alarm:NOSPACE ",)}
    observed = replace(observed, answers={name: answer(blueprint(), name, **full) for name in observed.answers})
    assert planned(observed).rule == "wait_for_restore"
    assert {entry.type: entry.reason for entry in told(observed).conditions}["Progressing"] == "Restoring"


def test_restore_is_recorded_and_reserves_directories_before_staging() -> None:
    observed = asking(observation())
    plan = planned(observed)
    assert plan.rule == "fill_from_backup"
    assert [type(step) for step in planned(applied(observed)).steps] == [Annotate] * 3
    assert set(filling().objects.other_pods) == {"a-0-restore", "a-1-restore", "a-2-restore"}


def test_staging_pod_restores_member_with_revision_bump() -> None:
    pod = filling().objects.other_pods["a-1-restore"]
    fetch, restore = pod["spec"]["initContainers"]
    assert {"name": "BACKUP_NAME", "value": "old"} in fetch["env"]
    command = restore["command"]
    assert "--name=a-1" in command
    assert "--initial-cluster-token=a-fresh" in command
    assert "--mark-compacted" in command
    assert f"--bump-revision={revision_bump(source=0, highest=50, now=NOW, configured=None)}" in command
    assert pod["spec"]["nodeName"] == "node-a-1"


def test_staging_pods_use_store_service_account() -> None:
    store = {"s3": {"bucket": "b", "serviceAccountName": "backups"}}
    pods = filling(location={"store": store, "name": "old"}).objects.other_pods.values()
    assert {pod["spec"]["serviceAccountName"] for pod in pods} == {"backups"}


def test_staging_pods_get_azure_identity_label_and_no_member_labels() -> None:
    store = {"azure": {"account": "etcd", "container": "etcd", "serviceAccountName": "backups"}}
    for pod in filling(location={"store": store, "name": "old"}).objects.other_pods.values():
        labels = pod["metadata"]["labels"]
        assert labels.pop("azure.workload.identity/use") == "true"
        assert labels == n.helper_labels("a", "restore")


def test_healing_takes_priority_over_staging() -> None:
    observed = down(filling(), "a-1")
    plan = planned(observed)
    assert plan.rule != "fill_from_backup"


def test_store_timeout_is_reported_and_not_final() -> None:
    observed = ended(filling(), "a-1-restore", {"error": "no answer in time", "final": False}, code=1)
    assert planned(observed).steps == ()
    assert progress(observed).state == "Filling"
    assert "a-1: no answer in time" in progress(observed).message


def test_volume_is_staged_when_last_container_succeeds() -> None:
    observed = filling()
    for code, staged in ((1, 0), (0, 1)):
        last = {"name": "finish", "state": {"terminated": {"exitCode": code}}}
        pod = merged(
            observed.objects.other_pods["a-1-restore"], {"status": {"phase": "Running", "containerStatuses": [last]}}
        )
        result = replace(
            observed, objects=replace(observed.objects, other_pods={**observed.objects.other_pods, "a-1-restore": pod})
        )
        assert f"{staged} of 3 volumes filled" in progress(result).message


def test_slow_staging_pod_is_reported_with_hint() -> None:
    observed = filling()
    created_at = datetime.fromisoformat(observed.objects.other_pods["a-1-restore"]["metadata"]["creationTimestamp"])
    assert "kubectl" not in progress(replace(observed, at=created_at + timedelta(seconds=30))).message
    late = replace(observed, at=created_at + timedelta(minutes=2))
    assert "a-1: its pod does not start yet: `kubectl describe pod a-1-restore` tells why" in progress(late).message


def test_damaged_backup_fails_restore_and_deletes_staging_pods() -> None:
    observed = applied(ended(filling(), "a-1-restore", {"error": "backup old is damaged", "final": True}, code=1))
    assert progress(observed).state == "Failed"
    assert "backup old is damaged; the members serve what they did before" in progress(observed).message
    assert planned(observed).rule == "take_away_fillers"


def test_backup_version_is_checked_before_members_stop() -> None:
    observed = filling()
    for pod in observed.objects.other_pods:
        observed = ended(observed, pod, {"done": {**FACTS, "etcd_version": "3.8.0"}})
    assert "the backup is of etcd 3.8.0" in progress(applied(observed)).message


def test_members_stop_once_all_volumes_are_staged() -> None:
    observed = filling()
    for pod in list(observed.objects.other_pods):
        assert planned(observed).steps == ()
        observed = ended(observed, pod, {"done": FACTS})
    observed = applied(observed)
    assert progress(observed).state == "Stopping"
    observed = replace(observed, objects=replace(observed.objects, other_pods={}))
    (stop,) = planned(observed).steps
    assert isinstance(stop, Apply)
    assert (stop.manifest["kind"], stop.manifest["spec"]["replicas"]) == ("StatefulSet", 0)


def stopping() -> Observation:
    """Build a fully staged restore whose StatefulSet is scaled to zero but still has pods."""
    observed = filling()
    for pod in list(observed.objects.other_pods):
        observed = ended(observed, pod, {"done": FACTS})
    observed = applied(observed)
    observed = replace(observed, objects=replace(observed.objects, other_pods={}))
    (stop,) = planned(observed).steps
    assert isinstance(stop, Apply)
    return with_object(observed, "stateful_sets", live(stop.manifest))


def out_of_reach(observed: Observation, member: str, *, after: timedelta = timedelta()) -> Observation:
    """Mark a member's node as not ready and advance the clock by `after`."""
    placement = Placement(volume="v", uid="u", retained=False, home=Nodes.NOT_READY, homes="", node=Nodes.NOT_READY)
    return replace(observed, places={member: placement}, at=observed.at + after)


def test_members_do_not_stop_while_a_node_is_unreachable() -> None:
    observed = filling()
    for pod in list(observed.objects.other_pods):
        observed = ended(observed, pod, {"done": FACTS})
    away = out_of_reach(observed, "a-2")
    assert planned(away).steps == ()
    assert "node node-a-2 of a-2 does not answer" in progress(away).message
    assert progress(applied(observed)).state == "Stopping"


def test_members_resume_if_shutdown_cannot_be_confirmed() -> None:
    assert planned(out_of_reach(stopping(), "a-2", after=timedelta(seconds=30))).steps == ()
    observed = applied(out_of_reach(stopping(), "a-2", after=timedelta(seconds=61)))
    assert progress(observed).state == "Filling"
    assert observed.objects.stateful_sets["a"]["spec"]["replicas"] == 3


@pytest.mark.parametrize(("upgraded", "version"), [(3, "3.7.4"), (2, "3.7.3")])
def test_cutover_uses_version_that_all_members_run(upgraded: int, version: str) -> None:
    """etcd may have migrated its data to the new version before the operator records the upgrade as done."""
    observed = with_spec(stopping(), version="3.7.4")
    desired = judged(observed).desired
    moved = {
        name: replace(desired.member_records[name], revision=desired.target_revision)
        for name in desired.members[:upgraded]
    }
    desired = replace(desired, member_records={**desired.member_records, **moved})
    observed = with_object(observed, "config_maps", live(with_hash(config_map(desired))))
    observed = replace(observed, answers={}, objects=replace(observed.objects, pods={}))
    for _ in range(2):  # The first step updates the StatefulSet.
        (step,) = planned(observed).steps
        assert isinstance(step, Apply)
        observed, annotations = (
            with_object(observed, "stateful_sets", live(step.manifest)),
            step.manifest["metadata"]["annotations"],
        )
    assert json.loads(annotations[n.RESTORED])["version"] == version
    member_records = json.loads(annotations[n.ROSTER]).values()
    assert {member_record["revision"] for member_record in member_records} == {
        desired.target_revision if upgraded == 3 else desired.revision
    }


def test_stalled_shutdown_is_reported() -> None:
    paused = told(with_spec(stopping(), paused=True))
    late = told(replace(stopping(), at=NOW + timedelta(minutes=2)))
    for found, reason in ((paused, "spec.paused is false"), (late, "a-0 stops")):
        degraded = next(entry for entry in found.conditions if entry.type == "Degraded")
        assert (degraded.status, reason in degraded.message) == ("True", True)
        assert found.restore is not None
        assert reason in found.restore.message


# --- rejected requests ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("request_", "problem"),
    [
        ({"etcdVersion": "3.8.1"}, "set spec.version to 3.8.1 first"),
        ({"etcdVersion": "3.5.35"}, "restore it into a new EtcdCluster with that version"),
        ({"location": None}, "it names no backup"),
    ],
)
def test_invalid_request_fails_without_steps(request_: dict[str, Any], problem: str) -> None:
    observed = asking(observation(), **request_)
    assert planned(observed).steps == ()
    assert (progress(observed).state, problem in progress(observed).message) == ("Failed", True)


def test_malformed_annotation_is_reported() -> None:
    observed = asking(observation(), text="{")
    assert planned(observed).steps == ()
    progressing = next(entry for entry in told(observed).conditions if entry.type == "Progressing")
    assert (progressing.reason, "is no request for a restore" in progressing.message) == ("RestoreRefused", True)


def test_data_in_memory_is_not_restored_in_place() -> None:
    observed = asking(observation(storage={"medium": "Memory"}))
    assert "data in memory cannot be replaced in place" in progress(observed).message


def test_rollback_without_restore_completes_immediately() -> None:
    result = progress(asking(observation(), rollback=True))
    assert (result.state, "nothing was restored" in result.message) == ("RolledBack", True)


def test_previous_failure_does_not_affect_next_request() -> None:
    observed = applied(ended(filling(), "a-1-restore", {"error": "it is damaged", "final": True}, code=1))
    assert progress(observed).state == "Failed"
    assert progress(asking(observed, id="two")).state == "Filling"


# --- after the cutover ------------------------------------------------------------------------------------------------


def restored(**record: Any) -> Observation:
    """Build a cluster whose members run on restored data."""
    fields: dict[str, Any] = {"id": "one", "state": "Starting", "since": RECORDED, "former": "abc"}
    fields |= {"revision": 40, "latest": 40}
    desired = replace(
        blueprint(), restored=Restored(**{**fields, "keys": 7, **record}), restore_history=frozenset({"one"})
    )
    observed = _with_record(asking(observation()), desired)
    for claim in observed.objects.claims:
        observed = annotated(observed, "claims", claim, restores="one")
    return observed


def with_former_data() -> Observation:
    """Build a restored cluster in which a-0 still has its pre-restore data."""
    return annotated(restored(kept=("a-0/before",)), "claims", "data-a-0", old_data=f"before={RECORDED}")


def _with_record(observed: Observation, desired: DesiredCluster) -> Observation:
    with_ca_digests = judged(observed).desired
    desired = replace(
        desired, peer_authority=with_ca_digests.peer_authority, client_authority=with_ca_digests.client_authority
    )
    observed = with_object(observed, "config_maps", live(with_hash(config_map(desired))))
    return with_object(observed, "stateful_sets", live(with_hash(stateful_set(desired))))


def keys(*hashes: int, count: int | None = 7) -> RestoredKeys:
    fields = {
        member: KeyHash(revision=50, hash=entry, compact_revision=40)
        for member, entry in zip(NAMES.members(3), hashes, strict=False)
    }
    return RestoredKeys(hashes=fields, count=count)


def state_after(observed: Observation) -> str:
    return progress(applied(observed)).state


def test_restore_is_done_when_all_members_match_backup() -> None:
    assert planned(restored()).steps == ()
    assert planned(replace(restored(), restored_keys=keys(1, 1, 2))).steps == ()
    assert planned(replace(restored(), restored_keys=keys(1, 1))).steps == ()
    assert state_after(replace(restored(), restored_keys=keys(1, 1, 1))) == "Done"
    assert state_after(replace(restored(), restored_keys=keys(1, 1, 1, count=None))) == "Done"


def test_key_count_mismatch_fails_and_suggests_rollback() -> None:
    observed = applied(replace(with_former_data(), restored_keys=keys(1, 1, 1, count=6)))
    assert "has 6 keys, and the backup 7" in progress(observed).message
    assert "spec.rollback: true" in progress(observed).message
    gone = annotated(observed, "claims", "data-a-0", old_data="")
    assert "spec.rollback" not in progress(gone).message


def test_rollback_is_not_suggested_after_bootstrap_from_backup() -> None:
    result = progress(applied(replace(restored(former=""), restored_keys=keys(1, 1, 1, count=6))))
    assert (result.state, "an EtcdRestore with clusterRef" in result.message) == ("Failed", True)
    assert "spec.rollback" not in result.message


def test_keys_deleted_during_backup_do_not_fail_restore() -> None:
    """A lease expiry or range deletion can remove any number of keys in one revision."""
    busy = restored(latest=41, keys=5000)
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=4000))) == "Done"
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=5129))) == "Failed"
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=0))) == "Failed"


def test_restored_cluster_without_quorum_reports_remediation() -> None:
    result = progress(down(with_former_data(), "a-0", "a-1"))
    assert result.state == "Starting"
    assert "spec.rollback: true" in result.message
    assert "spec.recovery.forceFrom" in result.message


def test_rollback_is_refused_without_old_data() -> None:
    observed = asking(restored(state="Done", kept=("a-0/before",)), rollback=True)
    assert planned(observed).steps == ()
    assert "the data of before is gone" in progress(observed).message


def test_restore_starts_over_when_the_cluster_catches_up_with_its_revision() -> None:
    observed = filling()
    before = judged(observed).desired.restore
    assert before is not None
    observed = replace(
        observed, answers={name: answer(blueprint(), name, revision=before.raised) for name in observed.answers}
    )
    after = judged(applied(observed)).desired.restore
    assert after is not None
    assert after.raised == before.raised + 1_000_000


def test_key_count_is_skipped_after_compaction() -> None:
    later = restored(revision=30, latest=30)
    assert state_after(replace(later, restored_keys=keys(1, 1, 1, count=6))) == "Done"


@pytest.mark.parametrize(("state", "goes"), [("Starting", False), ("Failed", True), ("Done", True)])
def test_old_data_is_kept_until_restore_ends(state: str, goes: bool) -> None:
    observed = with_spec(restored(state=state), healing={"keepOldData": "0s"})
    claim = observed.objects.claims["data-a-1"]
    noted = {**claim["metadata"]["annotations"], n.OLD_DATA: f"before={RECORDED}"}
    observed = with_object(observed, "claims", live(claim, annotations=noted))
    assert (planned(observed).rule == "delete_old_data") is goes


def test_restore_recorded_on_claims_is_not_repeated() -> None:
    desired = replace(blueprint(), restore_history=frozenset({"one"}))
    assert volume_annotations(desired, "a-0", "1")[n.RESTORES] == "one"
    observed = annotated(asking(observation()), "claims", "data-a-0", restores="one")
    assert standing(ClusterState.of(observed)) is None
    assert (planned(observed).rule, progress(observed).state) == ("record_volumes", "Done")


# --- bootstrap from a backup ------------------------------------------------------------------------------------------


def test_bootstrap_from_backup_never_starts_empty_cluster() -> None:
    source = {"from": {"location": {"store": STORE, "name": "old"}}}
    observed = with_spec(observation(recorded=False), bootstrap=source)
    plan = planned(observed)
    assert plan.rule == "keep_objects_right"
    (files,) = (
        step.manifest for step in plan.steps if isinstance(step, Apply) and step.manifest["kind"] == "ConfigMap"
    )
    assert all('"existing"' in text and '"new"' not in text for text in files["data"].values())


def test_failed_bootstrap_from_backup_is_retried_unless_incompatible() -> None:
    source = {"from": {"location": {"store": STORE, "name": "old"}}}
    observed = replace(with_spec(observation(recorded=False), bootstrap=source), agent_image="operator:1")
    request = asked(judged(observed))
    assert request
    failed = Restore(id=request.id, wish=wish_of(request), state="Failed", since=timestamp(NOW), problem="no backup")
    for minutes, begins in ((4, False), (5, True)):
        state = judged(replace(observed, at=NOW + timedelta(minutes=minutes)))
        state = replace(state, desired=replace(state.desired, restore=failed))
        assert bool(fill_from_backup(state)) is begins
    incompatible = replace(state, desired=replace(state.desired, restore=replace(failed, misfit=True)))
    assert not fill_from_backup(incompatible), "the same backup would be fetched again and again"


def test_missing_backup_is_reported_and_blocks_bootstrap() -> None:
    observed = with_spec(observation(recorded=False), bootstrap={"from": {"backupRef": {"name": "none"}}})
    observed = replace(observed, no_backup=not_there("EtcdBackup", "none"))
    observed = with_object(observed, "config_maps", live(planned(observed).steps[0].manifest))  # type: ignore[union-attr]
    assert planned(observed).steps == ()
    assert "there is no EtcdBackup none" in planned(observed).waiting
