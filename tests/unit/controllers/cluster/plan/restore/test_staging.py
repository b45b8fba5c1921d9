"""Restores from backups: what is asked for, what is refused and why, and that nothing else waits for them."""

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
    """With the annotation that asks for a restore of the backup `old`."""
    told = {"id": "one", "location": {"store": STORE, "name": "old"}, **request}
    annotations = {n.RESTORE: json.dumps(told) if text is None else text}
    metadata = seen.cluster.metadata.model_copy(update={"annotations": annotations})
    cluster = seen.cluster.model_copy(update={"metadata": metadata})
    return replace(seen, cluster=cluster, agent_image="operator:1")


def told(observed: Observation) -> EtcdClusterStatus:
    looked = judged(observed)
    return status(looked, Outcome(plan=plan(looked)))


def progress(observed: Observation) -> RestoreProgress:
    found = told(observed).restore
    assert found is not None
    return found


def applied(observed: Observation) -> Observation:
    """After the ConfigMap that is planned now was written, and the StatefulSet has followed."""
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
    """A restore whose directories are reserved, and whose pods are made."""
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
    """The pod after its first container ended so; with 0 all others did as well."""
    state = {
        "terminated": {"exitCode": code, "message": json.dumps(message), "finishedAt": f"{NOW:%Y-%m-%dT%H:%M:%SZ}"}
    }
    phase = "Failed" if code else "Succeeded"
    found = {
        **observed.objects.other_pods[pod],
        "status": {"phase": phase, "initContainerStatuses": [{"name": "fetch", "state": state}]},
    }
    return replace(observed, objects=replace(observed.objects, other_pods={**observed.objects.other_pods, pod: found}))


# --- what a cluster that is not restored is spared --------------------------------------------------------------------


def test_a_cluster_that_nobody_restores_is_at_rest() -> None:
    assert planned(observation()).rule == "at_rest"
    assert told(observation()).restore is None


# --- filling ----------------------------------------------------------------------------------------------------------


def test_no_member_is_defragmented_on_a_volume_that_is_being_filled() -> None:
    """Both need room for a whole database, beside the log of the etcd that serves on; and it is a restore that runs."""
    observed = filling()
    full: dict[str, Any] = {"db_size": 2 * 2**30, "db_size_in_use": 2**30, "errors": ("memberID:17 alarm:NOSPACE ",)}
    observed = replace(observed, answers={name: answer(blueprint(), name, **full) for name in observed.answers})
    assert planned(observed).rule == "wait_for_restore"
    assert {each.type: each.reason for each in told(observed).conditions}["Progressing"] == "Restoring"


def test_a_restore_begins_with_its_record_and_reserves_directories_before_it_makes_them() -> None:
    observed = asking(observation())
    made = planned(observed)
    assert made.rule == "fill_from_backup"
    assert [type(step) for step in planned(applied(observed)).steps] == [Annotate] * 3
    assert set(filling().objects.other_pods) == {"a-0-restore", "a-1-restore", "a-2-restore"}


def test_the_pods_make_each_member_of_the_restored_etcd_with_a_revision_above_all() -> None:
    pod = filling().objects.other_pods["a-1-restore"]
    fetch, restore = pod["spec"]["initContainers"]
    assert {"name": "BACKUP_NAME", "value": "old"} in fetch["env"]
    command = restore["command"]
    assert "--name=a-1" in command
    assert "--initial-cluster-token=a-fresh" in command
    assert "--mark-compacted" in command
    assert f"--bump-revision={revision_bump(source=0, highest=50, now=NOW, configured=None)}" in command
    assert pod["spec"]["nodeName"] == "node-a-1"


def test_the_pods_take_on_the_identity_that_the_store_names() -> None:
    store = {"s3": {"bucket": "b", "serviceAccountName": "backups"}}
    pods = filling(location={"store": store, "name": "old"}).objects.other_pods.values()
    assert {pod["spec"]["serviceAccountName"] for pod in pods} == {"backups"}


def test_the_pods_ask_azure_for_that_identity_and_stay_no_members() -> None:
    store = {"azure": {"account": "etcd", "container": "etcd", "serviceAccountName": "backups"}}
    for pod in filling(location={"store": store, "name": "old"}).objects.other_pods.values():
        labels = pod["metadata"]["labels"]
        assert labels.pop("azure.workload.identity/use") == "true"
        assert labels == n.helper_labels("a", "restore")


def test_healing_goes_before_filling() -> None:
    observed = down(filling(), "a-1")
    made = planned(observed)
    assert made.rule != "fill_from_backup"


def test_a_store_that_does_not_answer_is_told_and_tried_again() -> None:
    observed = ended(filling(), "a-1-restore", {"error": "no answer in time", "final": False}, code=1)
    assert planned(observed).steps == ()
    assert progress(observed).state == "Filling"
    assert "a-1: no answer in time" in progress(observed).message


def test_a_volume_is_filled_when_the_last_program_has_ended_well() -> None:
    observed = filling()
    for code, filled in ((1, 0), (0, 1)):
        last = {"name": "finish", "state": {"terminated": {"exitCode": code}}}
        pod = merged(
            observed.objects.other_pods["a-1-restore"], {"status": {"phase": "Running", "containerStatuses": [last]}}
        )
        found = replace(
            observed, objects=replace(observed.objects, other_pods={**observed.objects.other_pods, "a-1-restore": pod})
        )
        assert f"{filled} of 3 volumes filled" in progress(found).message


def test_a_pod_that_waits_for_the_volume_with_the_backups_is_told_with_where_to_look() -> None:
    observed = filling()
    made = datetime.fromisoformat(observed.objects.other_pods["a-1-restore"]["metadata"]["creationTimestamp"])
    assert "kubectl" not in progress(replace(observed, at=made + timedelta(seconds=30))).message
    late = replace(observed, at=made + timedelta(minutes=2))
    assert "a-1: its pod does not start yet: `kubectl describe pod a-1-restore` tells why" in progress(late).message


def test_a_damaged_backup_ends_the_restore_and_frees_the_volumes() -> None:
    observed = applied(ended(filling(), "a-1-restore", {"error": "backup old is damaged", "final": True}, code=1))
    assert progress(observed).state == "Failed"
    assert "backup old is damaged; the members serve what they did before" in progress(observed).message
    assert planned(observed).rule == "take_away_fillers"


def test_what_the_manifest_tells_is_judged_before_anybody_stops() -> None:
    observed = filling()
    for pod in observed.objects.other_pods:
        observed = ended(observed, pod, {"done": {**FACTS, "etcd_version": "3.8.0"}})
    assert "the backup is of etcd 3.8.0" in progress(applied(observed)).message


def test_members_stop_once_all_volumes_are_filled() -> None:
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
    """All volumes are filled, and the StatefulSet is to run nobody; the pods are still there."""
    observed = filling()
    for pod in list(observed.objects.other_pods):
        observed = ended(observed, pod, {"done": FACTS})
    observed = applied(observed)
    observed = replace(observed, objects=replace(observed.objects, other_pods={}))
    (stop,) = planned(observed).steps
    assert isinstance(stop, Apply)
    return with_object(observed, "stateful_sets", live(stop.manifest))


def out_of_reach(observed: Observation, member: str, *, after: timedelta = timedelta()) -> Observation:
    """The node of a member does not answer."""
    place = Placement(volume="v", uid="u", retained=False, home=Nodes.NOT_READY, homes="", node=Nodes.NOT_READY)
    return replace(observed, places={member: place}, at=observed.at + after)


def test_nobody_stops_while_a_node_could_not_tell_that_its_pods_have_ended() -> None:
    observed = filling()
    for pod in list(observed.objects.other_pods):
        observed = ended(observed, pod, {"done": FACTS})
    away = out_of_reach(observed, "a-2")
    assert planned(away).steps == ()
    assert "node node-a-2 of a-2 does not answer" in progress(away).message
    assert progress(applied(observed)).state == "Stopping"


def test_members_that_cannot_be_proved_gone_start_again_as_they_were() -> None:
    assert planned(out_of_reach(stopping(), "a-2", after=timedelta(seconds=30))).steps == ()
    observed = applied(out_of_reach(stopping(), "a-2", after=timedelta(seconds=61)))
    assert progress(observed).state == "Filling"
    assert observed.objects.stateful_sets["a"]["spec"]["replicas"] == 3


@pytest.mark.parametrize(("upgraded", "version"), [(3, "3.7.4"), (2, "3.7.3")])
def test_what_all_members_run_is_what_reads_their_data_and_what_they_start_again_with(
    upgraded: int, version: str
) -> None:
    """An upgrade counts as done only later, and etcd may have taken its data to the new version already."""
    observed = with_spec(stopping(), version="3.7.4")
    plan_ = judged(observed).desired
    moved = {
        name: replace(plan_.member_records[name], revision=plan_.target_revision) for name in plan_.members[:upgraded]
    }
    plan_ = replace(plan_, member_records={**plan_.member_records, **moved})
    observed = with_object(observed, "config_maps", live(with_hash(config_map(plan_))))
    observed = replace(observed, answers={}, objects=replace(observed.objects, pods={}))
    for _ in range(2):  # the StatefulSet follows first
        (step,) = planned(observed).steps
        assert isinstance(step, Apply)
        observed, told = (
            with_object(observed, "stateful_sets", live(step.manifest)),
            step.manifest["metadata"]["annotations"],
        )
    assert json.loads(told[n.RESTORED])["version"] == version
    seats = json.loads(told[n.ROSTER]).values()
    assert {seat["revision"] for seat in seats} == {plan_.target_revision if upgraded == 3 else plan_.revision}


def test_what_holds_up_members_that_are_stopped_is_told() -> None:
    paused = told(with_spec(stopping(), paused=True))
    late = told(replace(stopping(), at=NOW + timedelta(minutes=2)))
    for found, reason in ((paused, "spec.paused is false"), (late, "a-0 stops")):
        degraded = next(each for each in found.conditions if each.type == "Degraded")
        assert (degraded.status, reason in degraded.message) == ("True", True)
        assert found.restore is not None
        assert reason in found.restore.message


# --- what is refused --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("request_", "problem"),
    [
        ({"etcdVersion": "3.8.1"}, "set spec.version to 3.8.1 first"),
        ({"etcdVersion": "3.5.35"}, "restore it into a new EtcdCluster with that version"),
        ({"location": None}, "it names no backup"),
    ],
)
def test_what_cannot_be_done_is_told_and_nothing_is_begun(request_: dict[str, Any], problem: str) -> None:
    observed = asking(observation(), **request_)
    assert planned(observed).steps == ()
    assert (progress(observed).state, problem in progress(observed).message) == ("Failed", True)


def test_an_annotation_that_is_no_request_is_told() -> None:
    observed = asking(observation(), text="{")
    assert planned(observed).steps == ()
    progressing = next(each for each in told(observed).conditions if each.type == "Progressing")
    assert (progressing.reason, "is no request for a restore" in progressing.message) == ("RestoreRefused", True)


def test_data_in_memory_is_not_restored_in_place() -> None:
    observed = asking(observation(storage={"medium": "Memory"}))
    assert "data in memory cannot be replaced in place" in progress(observed).message


def test_a_rollback_of_what_was_never_restored_is_done_already() -> None:
    found = progress(asking(observation(), rollback=True))
    assert (found.state, "nothing was restored" in found.message) == ("RolledBack", True)


def test_what_failed_before_is_not_told_of_the_next_request() -> None:
    observed = applied(ended(filling(), "a-1-restore", {"error": "it is damaged", "final": True}, code=1))
    assert progress(observed).state == "Failed"
    assert progress(asking(observed, id="two")).state == "Filling"


# --- after the switch -------------------------------------------------------------------------------------------------


def restored(**record: Any) -> Observation:
    """Members that run with restored data."""
    told: dict[str, Any] = {"id": "one", "state": "Starting", "since": RECORDED, "former": "abc"}
    told |= {"revision": 40, "latest": 40}
    plan_ = replace(blueprint(), restored=Restored(**{**told, "keys": 7, **record}), restore_history=frozenset({"one"}))
    observed = _with_record(asking(observation()), plan_)
    for claim in observed.objects.claims:
        observed = annotated(observed, "claims", claim, restores="one")
    return observed


def with_former_data() -> Observation:
    """The same, with what one of them had before."""
    return annotated(restored(kept=("a-0/before",)), "claims", "data-a-0", old_data=f"before={RECORDED}")


def _with_record(observed: Observation, plan_: DesiredCluster) -> Observation:
    authorities = judged(observed).desired
    plan_ = replace(plan_, peer_authority=authorities.peer_authority, client_authority=authorities.client_authority)
    observed = with_object(observed, "config_maps", live(with_hash(config_map(plan_))))
    return with_object(observed, "stateful_sets", live(with_hash(stateful_set(plan_))))


def keys(*hashes: int, count: int | None = 7) -> RestoredKeys:
    found = {
        member: KeyHash(revision=50, hash=each, compact_revision=40)
        for member, each in zip(NAMES.members(3), hashes, strict=False)
    }
    return RestoredKeys(hashes=found, count=count)


def state_after(observed: Observation) -> str:
    return progress(applied(observed)).state


def test_a_restore_is_done_once_all_members_have_the_same_keys_as_the_backup() -> None:
    assert planned(restored()).steps == ()
    assert planned(replace(restored(), restored_keys=keys(1, 1, 2))).steps == ()
    assert planned(replace(restored(), restored_keys=keys(1, 1))).steps == ()
    assert state_after(replace(restored(), restored_keys=keys(1, 1, 1))) == "Done"
    assert state_after(replace(restored(), restored_keys=keys(1, 1, 1, count=None))) == "Done"


def test_another_number_of_keys_is_a_failure_with_a_way_out() -> None:
    observed = applied(replace(with_former_data(), restored_keys=keys(1, 1, 1, count=6)))
    assert "has 6 keys, and the backup 7" in progress(observed).message
    assert "spec.rollback: true" in progress(observed).message
    gone = annotated(observed, "claims", "data-a-0", old_data="")
    assert "spec.rollback" not in progress(gone).message


def test_an_etcd_that_began_with_a_backup_has_nothing_to_roll_back_to() -> None:
    found = progress(applied(replace(restored(former=""), restored_keys=keys(1, 1, 1, count=6))))
    assert (found.state, "an EtcdRestore with clusterRef" in found.message) == ("Failed", True)
    assert "spec.rollback" not in found.message


def test_keys_that_went_while_the_backup_began_are_no_failure() -> None:
    """A lease that ends, or a range that is deleted, takes any number of keys within one revision."""
    busy = restored(latest=41, keys=5000)
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=4000))) == "Done"
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=5129))) == "Failed"
    assert state_after(replace(busy, restored_keys=keys(1, 1, 1, count=0))) == "Failed"


def test_a_restored_etcd_without_a_quorum_tells_its_ways_out() -> None:
    found = progress(down(with_former_data(), "a-0", "a-1"))
    assert found.state == "Starting"
    assert "spec.rollback: true" in found.message
    assert "spec.recovery.forceFrom" in found.message


def test_kept_data_that_is_gone_cannot_be_rolled_back_to() -> None:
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


def test_keys_are_not_counted_once_clients_have_compacted_what_the_backup_had() -> None:
    later = restored(revision=30, latest=30)
    assert state_after(replace(later, restored_keys=keys(1, 1, 1, count=6))) == "Done"


@pytest.mark.parametrize(("state", "goes"), [("Starting", False), ("Failed", True), ("Done", True)])
def test_what_was_there_before_stays_until_a_restore_is_over(state: str, goes: bool) -> None:
    observed = with_spec(restored(state=state), healing={"keepOldData": "0s"})
    claim = observed.objects.claims["data-a-1"]
    noted = {**claim["metadata"]["annotations"], n.OLD_DATA: f"before={RECORDED}"}
    observed = with_object(observed, "claims", live(claim, annotations=noted))
    assert (planned(observed).rule == "delete_old_data") is goes


def test_volumes_tell_what_was_carried_out_where_nothing_else_is_left() -> None:
    plan_ = replace(blueprint(), restore_history=frozenset({"one"}))
    assert volume_annotations(plan_, "a-0", "1")[n.RESTORES] == "one"
    observed = annotated(asking(observation()), "claims", "data-a-0", restores="one")
    assert standing(ClusterState.of(observed)) is None
    assert (planned(observed).rule, progress(observed).state) == ("record_volumes", "Done")


# --- beginning with a backup ------------------------------------------------------------------------------------------


def test_members_that_are_to_begin_with_a_backup_found_nothing() -> None:
    source = {"from": {"location": {"store": STORE, "name": "old"}}}
    observed = with_spec(observation(recorded=False), bootstrap=source)
    made = planned(observed)
    assert made.rule == "keep_objects_right"
    (files,) = (
        step.manifest for step in made.steps if isinstance(step, Apply) and step.manifest["kind"] == "ConfigMap"
    )
    assert all('"existing"' in text and '"new"' not in text for text in files["data"].values())


def test_a_backup_that_could_not_be_begun_with_is_tried_again_as_its_store_may_have_been_corrected() -> None:
    source = {"from": {"location": {"store": STORE, "name": "old"}}}
    observed = replace(with_spec(observation(recorded=False), bootstrap=source), agent_image="operator:1")
    request = asked(judged(observed))
    assert request
    failed = Restore(id=request.id, wish=wish_of(request), state="Failed", since=timestamp(NOW), problem="no backup")
    for minutes, begins in ((4, False), (5, True)):
        looked = judged(replace(observed, at=NOW + timedelta(minutes=minutes)))
        looked = replace(looked, desired=replace(looked.desired, restore=failed))
        assert bool(fill_from_backup(looked)) is begins
    misfit = replace(looked, desired=replace(looked.desired, restore=replace(failed, misfit=True)))
    assert not fill_from_backup(misfit), "the same backup would be fetched again and again"


def test_a_backup_that_is_not_there_is_told_and_nothing_is_founded() -> None:
    observed = with_spec(observation(recorded=False), bootstrap={"from": {"backupRef": {"name": "none"}}})
    observed = replace(observed, no_backup=not_there("EtcdBackup", "none"))
    observed = with_object(observed, "config_maps", live(planned(observed).steps[0].manifest))  # type: ignore[union-attr]
    assert planned(observed).steps == ()
    assert "there is no EtcdBackup none" in planned(observed).waiting
