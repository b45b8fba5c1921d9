"""Continuous backup and point-in-time recovery, together with the other operations."""

import re
from datetime import datetime, timedelta

import pytest

from etcd_operator.core.etcd.version import minor
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL, ROTATE_CLIENT, Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.store.segments import Segment
from model.scenarios.product.continuous_backup import (
    FROM_SCHEDULE,
    FROM_STORE,
    LATEST,
    RESTORE,
    SCHEDULE,
    keys,
    record,
    restore,
    wait_until_recording,
    windows,
)
from model.simulator.product.backup_store import IDENTITY_SUFFIX
from model.simulator.product.operations import NEWER, OLDER
from model.simulator.product.simulation import Simulation
from support.encryption import RECIPIENT


@pytest.fixture(autouse=True)
def cluster(world: Simulation, request: pytest.FixtureRequest) -> None:
    """The parameter has fields of the spec. With `is_empty`, the cluster has neither keys nor a client."""
    fields = dict(getattr(request, "param", {}))
    is_empty = fields.pop("is_empty", False)
    world.user.create_cluster("a", **fields)
    world.settle()
    if not is_empty:
        world.applications.add("a")
        world.user.fill("a", 100)


def reason(world: Simulation, kind: str, name: str) -> str:
    return KubeObject(world.store.get(kind, name) or {}).condition("Ready").reason


def revision(world: Simulation) -> int:
    return max(process.data.revision for process in world.members("a"))


def stored_segments(world: Simulation) -> set[str]:
    """Return the names of the segments, without the markers, which never expire."""
    return {name for name in world.bucket.segment_names() if Segment.parse(name.partition("/")[2])}


def pass_a_moment(world: Simulation) -> tuple[Manifest, frozenset[str]]:
    """Return a target, and the keys at its time. More keys are written afterward."""
    world.run(3)
    target, expected = {"time": timestamp(world.now)}, keys(world)
    world.run(15)
    world.applications.clear()
    assert keys(world) > expected
    return target, expected


def lose_cluster(world: Simulation) -> None:
    world.user.delete("EtcdCluster", "a")
    world.settle()
    world.user.delete_data("a")
    world.settle()


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("source", [FROM_SCHEDULE, FROM_STORE], ids=["schedule", "store"])
@pytest.mark.sampled(every=3)
def test_cluster_returns_to_a_time(world: Simulation, source: Manifest, encrypted: bool) -> None:
    record(world, encrypted=encrypted)
    target, expected = pass_a_moment(world)
    assert restore(world, target, source) == "Completed"
    assert keys(world) == expected
    assert f"as of {target['time']}" in world.status(*RESTORE)["message"]
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})


def test_steady_recording_causes_no_writes(world: Simulation) -> None:
    record(world)
    assert len(world.store.all("EtcdBackup")) == 1
    assert [world.step(20) for _ in range(20)] == [[]] * 20


def test_restore_starts_a_new_window_and_the_old_one_stays_restorable(world: Simulation) -> None:
    record(world)
    early, _ = pass_a_moment(world)
    world.applications.add("a")
    late, expected = pass_a_moment(world)
    restore(world, early)
    wait_until_recording(world)
    assert [window["clusterID"] == world.status("EtcdCluster", "a")["clusterID"] for window in windows(world)] == [
        False,
        True,
    ]
    assert restore(world, late, name="a-again") == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("how", ["store", "schedule"])
@pytest.mark.sampled(every=2)
def test_disaster_loses_only_the_unrecorded_writes(world: Simulation, how: str) -> None:
    record(world)
    pass_a_moment(world)
    world.run(12)
    expected = keys(world)
    if how == "store":
        world.user.delete(*SCHEDULE)
    lose_cluster(world)
    world.user.rebuild("a", FROM_STORE if how == "store" else FROM_SCHEDULE)
    world.settle()
    assert world.is_ready("EtcdCluster", "a")
    assert keys(world) == expected
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    assert any("at revision" in event for event in world.operator.events)


@pytest.mark.parametrize("cluster", [{"members": 3}], indirect=True)
@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("operation", ["restore", "rollback", "recovery", "rebuild"])
@pytest.mark.sampled(every=5)
def test_first_base_of_a_timeline_is_continued_by_a_late_recorder(
    world: Simulation, operation: str, is_restarted: bool
) -> None:
    record(world)
    target, _ = pass_a_moment(world)
    if operation == "rollback":
        restore(world, target)
        wait_until_recording(world)
    world.recorders.hang = True
    if operation == "restore":
        restore(world, target)
    elif operation == "rollback":
        world.user.roll_back(RESTORE[1])
    elif operation == "recovery":
        for member in ("a-0", "a-2"):
            world.faults.wipe(member)
        world.run_until(lambda: world.status("EtcdCluster", "a").get("quorumLost"))
        world.run(5, seconds=20)
        world.user.recover("a", "a-1")
    else:
        lose_cluster(world)
        world.user.rebuild("a", FROM_SCHEDULE)
    world.settle()
    world.wait_for_scheduled_backups(1)
    world.user.fill("a", 5)
    expected = keys(world)
    world.jobs.hang = True  # No further base can close a gap.
    if is_restarted:
        world.faults.kill_recorders()
    world.recorders.hang = False
    wait_until_recording(world)
    world.user.delete(*SCHEDULE)
    lose_cluster(world)
    world.faults.end_all()
    world.user.rebuild("a", FROM_STORE)
    world.settle()
    assert keys(world) == expected


def test_target_of_a_new_cluster_can_be_corrected(world: Simulation) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    spec = world.user.specs["EtcdCluster", "a"]
    lose_cluster(world)
    bootstrap = {"from": {**FROM_SCHEDULE, "time": "2025-01-01T00:00:00Z"}}
    world.user.create("EtcdCluster", "a", {**spec, "bootstrap": bootstrap})
    world.settle()
    assert "The nearest recovery point is" in world.status("EtcdCluster", "a")["message"]
    assert world.leader("a") is None
    world.user.edit("EtcdCluster", "a", bootstrap={"from": target})
    world.settle()
    assert keys(world) == expected


def test_time_before_a_cluster_was_recreated_is_restorable(world: Simulation) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    lose_cluster(world)
    world.user.apply_again("EtcdCluster", "a")
    world.settle()
    world.run(20, seconds=3)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("offset", [-3600, 3600])
def test_target_outside_the_windows_fails_and_never_runs_later(world: Simulation, offset: int) -> None:
    record(world)
    cluster_id = world.status("EtcdCluster", "a")["clusterID"]
    assert restore(world, {"time": timestamp(world.now + timedelta(seconds=offset))}) == "Failed"
    assert reason(world, *RESTORE) == "PointNotRestorable"
    world.wait_for_scheduled_backups(3)
    world.user.delete(*RESTORE)
    world.run(2)
    world.user.apply_again(*RESTORE)
    world.settle()
    assert (world.phase(*RESTORE), world.status("EtcdCluster", "a")["clusterID"]) == ("Skipped", cluster_id)


def test_missed_compaction_is_a_gap_that_an_extra_base_ends(world: Simulation) -> None:
    record(world)
    in_gap = world.now + timedelta(seconds=60)
    world.faults.compact_behind_recorder("a")
    assert reason(world, *SCHEDULE) == "NotRecording"
    assert "end" in windows(world)[-1]
    wait_until_recording(world)
    first, second = windows(world)
    assert datetime.fromisoformat(first["end"]) < in_gap < datetime.fromisoformat(second["start"])
    assert restore(world, {"time": timestamp(in_gap)}) == "Failed"
    assert f"{first['end']} and {second['start']}" in world.status(*RESTORE)["message"]


def test_recording_continues_during_an_alarm(world: Simulation) -> None:
    record(world)
    world.user.edit("EtcdCluster", "a", paused=True)  # The operator would disarm the alarm at once.
    world.run(2)
    world.faults.raise_nospace_alarm("a")
    world.run(10, seconds=20)
    assert " until now." in world.status(*SCHEDULE)["message"]
    target, expected = {"time": timestamp(world.now)}, keys(world)
    world.applications.clear()
    world.user.edit("EtcdCluster", "a", paused=False)
    world.run(30, seconds=10)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("fault", ["store", "recorder"])
def test_status_says_until_when_it_has_recorded_soon_after_the_recording_stops(world: Simulation, fault: str) -> None:
    record(world)
    world.run(10, seconds=2)
    stopped_at = world.now
    if fault == "store":
        world.bucket.set_state("unreachable")
    else:
        world.recorders.hang = True
    world.user.fill("a", 1)
    world.run(9, seconds=2)
    status = world.status(*SCHEDULE)
    end = status["recoveryWindows"][-1]["end"]
    assert re.search(rf"The recovery window is from \S+ until {end}\.", status["message"])
    assert datetime.fromisoformat(end) <= stopped_at
    assert not world.is_ready(*SCHEDULE)


def test_store_outage_is_reported_and_leaves_no_gap(world: Simulation) -> None:
    record(world)
    world.bucket.set_state("unreachable")
    world.run(10, seconds=10)
    target, expected = pass_a_moment(world)
    world.run(10, seconds=50)
    assert (world.phase(*SCHEDULE), reason(world, *SCHEDULE)) == ("Degraded", "NotRecording")
    assert windows(world)[-1]["end"] < target["time"]
    world.bucket.set_state("up")
    wait_until_recording(world)
    assert len(windows(world)) == 1
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


def test_window_is_closed_if_neither_the_operator_nor_the_recorder_knows_its_end(world: Simulation) -> None:
    record(world)
    world.faults.stop_operator()
    world.recorders.hang = True
    stopped_at = timestamp(world.now)
    world.run(10, seconds=30)
    world.faults.repair_operator()
    world.operator.restart()
    world.run(3, seconds=30)
    assert not world.is_ready(*SCHEDULE)
    assert windows(world)[-1]["end"] <= stopped_at


def test_hibernation_stops_the_recorder_and_is_no_problem(world: Simulation) -> None:
    record(world)
    world.user.edit("EtcdCluster", "a", hibernation={"enabled": True})
    world.settle()
    world.run(3, seconds=300)
    assert (world.is_ready(*SCHEDULE), world.recorders.pods(), len(windows(world))) == (True, [], 1)
    world.user.edit("EtcdCluster", "a", hibernation={"enabled": False})
    world.settle()
    wait_until_recording(world)
    world.applications.add("a")
    world.recorders.hang = True
    world.run(3, seconds=20)
    world.recorders.hang = False
    wait_until_recording(world)
    assert [window.get("afterHibernation") for window in windows(world)] == [None, True, None]


@pytest.mark.parametrize(("retention", "minutes"), [({"keepLast": 3}, 60), ({"maxAge": "70m"}, 70)], ids=str)
def test_retention_keeps_its_period_restorable_and_deletes_older_segments(
    world: Simulation, retention: Manifest, minutes: int
) -> None:
    record(world, retention=retention)
    first_segments = stored_segments(world)
    world.wait_for_scheduled_backups(6)
    world.settle()
    assert first_segments.isdisjoint(world.bucket.segment_names())
    (window,) = windows(world)
    assert world.now - datetime.fromisoformat(window["start"]) >= timedelta(minutes=minutes)
    assert restore(world, {"time": window["start"]}) == "Completed"


def test_wipe_keeps_the_segments_from_before_it(world: Simulation) -> None:
    record(world, keep_last=1)
    target, expected = pass_a_moment(world)
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(3)
    assert reason(world, *SCHEDULE) == "RetentionPaused"
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


def test_nothing_expires_while_a_replay_waits_for_its_key(world: Simulation) -> None:
    record(world, keep_last=1, encrypted=True)
    target, expected = pass_a_moment(world)
    spec = {"clusterRef": {"name": "a"}, "from": {**FROM_SCHEDULE, **target}, "expiresAfter": "24h"}
    world.user.create(*RESTORE, spec)
    world.wait_for_scheduled_backups(2)
    assert "no private key was provided" in world.status(*RESTORE)["message"]
    assert "spec.decryption" in world.status(*RESTORE)["message"]
    world.user.edit(*RESTORE, decryption={"identityRef": {"name": f"a{IDENTITY_SUFFIX}"}})
    world.settle()
    assert keys(world) == expected


@pytest.mark.parametrize(("is_damaged", "attempts"), [(False, 1), (True, 1), (True, 2)])
def test_scheduled_test_replays_the_segments_and_never_fails_the_base(
    world: Simulation, is_damaged: bool, attempts: int
) -> None:
    world.jobs.attempts_per_step = attempts
    record(world, keep_last=1, verify="Restore")
    pass_a_moment(world)
    world.run(12)
    if is_damaged:
        damage_last_writes(world)
    world.wait_for_scheduled_backups(1)
    world.settle()
    status = world.status(*SCHEDULE)
    assert status["lastReplayTest"]["backup"] == status["lastBackup"]["name"]
    assert reason(world, *SCHEDULE) == ("ReplayTestFailed" if is_damaged else "Scheduled")
    assert [raw["status"]["phase"] for raw in world.store.all("EtcdBackup")] == ["Completed"]
    assert any(name.endswith(".invalid") for name in world.bucket.segment_names()) == is_damaged


def test_volume_that_only_one_node_can_mount_is_refused(world: Simulation) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"metadata": {"name": "a-backups", "namespace": "ns"}, "spec": spec, "status": {"phase": "Pending"}}
    world.store.create({"kind": "PersistentVolumeClaim", **claim})
    world.user.schedule("a", 2, continuous={"enabled": True}, store={"volume": {"claimName": "a-backups"}})
    world.run(5)
    assert "ReadWriteMany" in world.status(*SCHEDULE)["message"]
    assert not world.recorders.pods()


def test_old_recorder_and_old_bases_do_not_vouch_for_a_new_store(world: Simulation) -> None:
    record(world)
    world.user.edit(*SCHEDULE, store={"s3": None, "volume": {"claimName": "absent"}})
    world.step(1)
    assert windows(world) == []
    world.run(5)
    assert (windows(world), world.recorders.pods()) == ([], [])


@pytest.mark.parametrize("obstacle", ["none", "new pods are rejected", "the recipient has a typo"])
def test_no_segment_is_stored_in_plain_text_after_encryption_is_enabled(world: Simulation, obstacle: str) -> None:
    record(world)
    world.recorders.are_new_pods_rejected = obstacle == "new pods are rejected"
    recipient = f"{RECIPIENT[:-4]}qqqq" if obstacle == "the recipient has a typo" else RECIPIENT
    world.user.edit(*SCHEDULE, encryption={"recipients": [recipient]}, allowUnencrypted=None)
    world.run(3)
    earlier = set(world.bucket.segment_names())
    world.run(10, seconds=10)
    assert all(name.endswith(".age") for name in set(world.bucket.segment_names()) - earlier)
    assert world.is_ready(*SCHEDULE) == (obstacle == "none")
    assert any(backup.manifest.recipients for backup in world.bucket.backups.values()) == (obstacle == "none")


def test_network_policy_of_a_user_is_left_alone(world: Simulation) -> None:
    metadata = {"name": "a-auto-recorder", "namespace": "ns"}
    world.store.create({"kind": "NetworkPolicy", "metadata": metadata, "spec": {"podSelector": {}}})
    record(world)
    world.user.edit(*SCHEDULE, suspend=True)
    world.settle()
    assert (world.store.get("NetworkPolicy", "a-auto-recorder") or {}).get("spec") == {"podSelector": {}}


@pytest.mark.parametrize("schedule", ["a-auto", "another"])
@pytest.mark.slow
def test_stuck_bootstrap_pauses_only_the_retention_of_its_source_and_is_named(world: Simulation, schedule: str) -> None:
    record(world, keep_last=1)
    bootstrap = {"from": {"scheduleRef": {"name": schedule}, "time": "2025-01-01T00:00:00Z"}}
    world.user.create("EtcdCluster", "a-copy", {"bootstrap": bootstrap})
    world.wait_for_scheduled_backups(2)
    world.run(10, seconds=3)
    is_paused = schedule == "a-auto"
    assert len(world.store.all("EtcdBackup")) == (3 if is_paused else 1)
    assert ("EtcdCluster a-copy" in world.status(*SCHEDULE)["message"]) == is_paused


@pytest.mark.slow
def test_recreated_schedule_continues_the_recording(world: Simulation) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    world.user.delete(*SCHEDULE)
    world.settle()
    assert not world.recorders.pods()
    world.user.fill("a", 5)
    world.user.apply_again(*SCHEDULE)
    wait_until_recording(world)
    assert windows(world)[0]["start"] <= target["time"] <= windows(world)[0]["end"]
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.slow
def test_disabling_stops_the_recorder_and_keeps_what_it_stored(world: Simulation) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    world.user.edit(*SCHEDULE, continuous={"enabled": False})
    world.settle()
    (window,) = windows(world)
    assert (world.is_ready(*SCHEDULE), world.recorders.pods()) == (True, [])
    assert window["end"] <= timestamp(world.now)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("end", ["deletion", "timeout"])
@pytest.mark.sampled(every=2)
def test_replay_that_hangs_changes_nothing_and_releases_the_backups(world: Simulation, end: str) -> None:
    record(world, keep_last=1)
    target, _ = pass_a_moment(world)
    expected = keys(world)
    world.jobs.hang = True
    world.user.restore("a-back", {**FROM_SCHEDULE, **target}, expiresAfter="10m")
    world.run(3)
    assert "Any write ends that wait" in world.status(*RESTORE)["message"]
    if end == "deletion":
        world.user.delete(*RESTORE)
    world.run(3, seconds=300)
    assert world.phase(*RESTORE) == ("" if end == "deletion" else "Failed")
    assert not world.store.all("Pod", {PURPOSE_LABEL: Purpose.STORE})
    world.jobs.hang = False
    world.wait_for_scheduled_backups(2)
    world.settle()
    assert (keys(world), len(world.store.all("EtcdBackup"))) == (expected, 1)


@pytest.mark.slow
def test_rollback_returns_the_later_writes_and_is_recorded(world: Simulation) -> None:
    record(world)
    target, _ = pass_a_moment(world)
    expected = keys(world)
    restore(world, target)
    wait_until_recording(world)
    world.user.roll_back(RESTORE[1])
    world.settle()
    world.run(10, seconds=10)
    wait_until_recording(world)
    assert len({window["clusterID"] for window in windows(world)}) == 3
    assert restore(world, LATEST, name="a-again") == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("cluster", [{"members": 3}], indirect=True)
@pytest.mark.slow
def test_quorum_recovery_starts_a_new_window(world: Simulation) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    for member in ("a-0", "a-2"):
        world.faults.wipe(member)
    world.run_until(lambda: world.status("EtcdCluster", "a").get("quorumLost"))
    world.run(5, seconds=20)
    assert not world.is_ready(*SCHEDULE)
    assert "end" in windows(world)[-1]
    world.user.recover("a", "a-1")
    world.settle()
    wait_until_recording(world)
    old, new = windows(world)
    assert old["clusterID"] != new["clusterID"] == world.status("EtcdCluster", "a")["clusterID"]
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("cluster", [{"members": 3, "client_ca": "Managed"}], indirect=True)
@pytest.mark.slow
def test_ca_rotation_and_access_control_keep_the_recorder_and_its_window(world: Simulation) -> None:
    record(world)
    (window,), (pod,) = windows(world), world.recorders.pods()
    world.user.annotate("EtcdCluster", "a", ROTATE_CLIENT)
    world.user.edit("EtcdCluster", "a", accessControl={"enabled": True})
    world.settle()
    world.run(5, seconds=10)
    world.settle()
    assert world.is_ready("EtcdCluster", "a")
    assert (windows(world), world.recorders.pods()) == ([window], [pod])


@pytest.mark.slow
def test_named_base_recovers_the_writes_that_a_restore_has_undone(world: Simulation) -> None:
    record(world)
    base = world.status(*SCHEDULE)["lastBackup"]["name"]
    target, _ = pass_a_moment(world)
    world.run(12)
    expected, end = keys(world), {"name": base, "revision": revision(world)}
    restore(world, target)
    wait_until_recording(world)
    assert restore(world, end, name="a-again") == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("cluster", [{"is_empty": True}], indirect=True)
@pytest.mark.parametrize("source", [FROM_SCHEDULE, FROM_STORE], ids=["schedule", "store"])
@pytest.mark.sampled(every=2)
def test_latest_point_has_the_lost_data_that_only_segments_have(world: Simulation, source: Manifest) -> None:
    record(world)
    world.user.fill("a", 100)
    world.run(4, seconds=3)
    expected = keys(world)
    lose_cluster(world)
    assert [backup.manifest.keys for backup in world.bucket.backups.values()] == [0]
    world.user.apply_again("EtcdCluster", "a")
    world.settle()
    world.run(20, seconds=3)
    assert restore(world, LATEST, source) == "Completed"
    assert keys(world) == expected


@pytest.mark.parametrize("cluster", [{"is_empty": True}], indirect=True)
def test_wipe_of_a_new_cluster_keeps_its_first_data(world: Simulation) -> None:
    record(world, keep_last=1)
    world.user.fill("a", 100)
    world.run(20, seconds=5)
    target, expected = {"time": timestamp(world.now)}, keys(world)
    world.run(5)
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(2)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


def test_accepted_backup_allows_the_latest_point_and_keeps_no_segments(world: Simulation) -> None:
    record(world, keep_last=1)
    lose_cluster(world)
    world.user.apply_again("EtcdCluster", "a")
    world.settle()
    world.user.fill("a", 200)
    world.wait_for_scheduled_backups(1)
    world.user.accept("a")
    world.wait_for_scheduled_backups(1)
    cluster_id = world.status("EtcdCluster", "a")["clusterID"]
    early = {name for name in stored_segments(world) if cluster_id in name}
    world.wait_for_scheduled_backups(3)
    wait_until_recording(world)
    assert early.isdisjoint(world.bucket.segment_names())
    assert restore(world, LATEST) == "Completed"


@pytest.mark.parametrize("cluster", [{"version": NEWER}], indirect=True)
@pytest.mark.slow
def test_downgrade_starts_a_new_window(world: Simulation) -> None:
    record(world)
    world.user.edit("EtcdCluster", "a", version=OLDER, allowDowngradeTo=minor(OLDER))
    world.settle()
    world.run(10, seconds=10)
    wait_until_recording(world)
    target, expected = pass_a_moment(world)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


def test_other_endpoint_with_the_same_bucket_name_gets_a_base(world: Simulation) -> None:
    world.applications.clear()
    record(world, store={"s3": {"bucket": "etcd", "endpoint": "https://old.example"}})
    world.user.edit(*SCHEDULE, store={"s3": {"endpoint": "https://new.example"}})
    world.bucket.lose_all_objects()
    world.run(10, seconds=10)
    wait_until_recording(world)
    world.applications.add("a")
    target, expected = pass_a_moment(world)
    assert restore(world, target) == "Completed"
    assert keys(world) == expected


@pytest.mark.slow
def test_damaged_base_names_the_way_to_an_earlier_one(world: Simulation) -> None:
    record(world)
    first = world.status(*SCHEDULE)["lastBackup"]["name"]
    world.wait_for_scheduled_backups(1)
    world.run(5)
    target, expected = pass_a_moment(world)
    world.bucket.damage(world.bucket.backups[world.status(*SCHEDULE)["lastBackup"]["name"]].manifest.data_name)
    assert restore(world, target) == "Failed"
    assert "set from.name" in world.status(*RESTORE)["message"]
    assert restore(world, {**target, "name": first}, name="a-again") == "Completed"
    assert keys(world) == expected


@pytest.mark.slow
def test_locked_segments_do_not_keep_earlier_ones(world: Simulation) -> None:
    world.bucket.lock_period = timedelta(minutes=70)
    record(world, keep_last=1)
    first_segments = stored_segments(world)
    for _ in range(48):
        world.step(300)
        world.run(4)
    assert first_segments.isdisjoint(world.bucket.segment_names())


@pytest.mark.slow
def test_idle_time_before_an_outage_can_be_restored(world: Simulation) -> None:
    record(world)
    pass_a_moment(world)
    world.run(10, seconds=20)
    time, expected = timestamp(world.now - timedelta(seconds=60)), keys(world)
    world.faults.outage("a")
    world.run(3)
    lose_cluster(world)
    world.faults.end_all()
    world.user.rebuild("a", {**FROM_STORE, "time": time})
    world.settle()
    assert keys(world) == expected


def damage_last_writes(world: Simulation) -> None:
    segments = {name: Segment.parse(name.partition("/")[2]) for name in world.bucket.segment_names()}
    names = [name for name, item in segments.items() if item and item.span.first_revision <= item.span.last_revision]
    world.bucket.damage(names[-1])


def test_damage_that_a_restore_finds_ends_the_window(world: Simulation) -> None:
    record(world)
    world.run(12)
    damage_last_writes(world)
    damaged_at = timestamp(world.now)
    target, _ = pass_a_moment(world)
    assert restore(world, target) == "Failed"
    world.run(20, seconds=20)
    wait_until_recording(world)
    assert windows(world)[-1]["start"] > damaged_at


@pytest.mark.parametrize("file", ["snapshot", "manifest", "segment"])
def test_truncated_file_ends_the_window_without_a_restore(world: Simulation, file: str) -> None:
    record(world)
    world.run(12)
    base = world.bucket.backups[world.status(*SCHEDULE)["lastBackup"]["name"]].manifest
    names = {"snapshot": base.data_name, "manifest": f"{base.name}.json", "segment": max(stored_segments(world))}
    world.bucket.truncate(names[file])
    damaged_at = timestamp(world.now)
    pass_a_moment(world)
    world.run(20, seconds=20)
    wait_until_recording(world)
    assert windows(world)[-1]["start"] > damaged_at


def test_failed_test_ends_the_window_at_once(world: Simulation) -> None:
    record(world, verify="Restore")
    pass_a_moment(world)
    damage_last_writes(world)
    damaged_at = timestamp(world.now)
    world.wait_for_scheduled_backups(1)
    world.run(3, seconds=20)
    assert reason(world, *SCHEDULE) == "ReplayTestFailed"
    assert windows(world)[-1]["start"] > damaged_at


@pytest.mark.parametrize("cluster", [{"is_empty": True}], indirect=True)
def test_wipe_before_any_backup_has_data_keeps_the_segments(world: Simulation) -> None:
    record(world, keep_last=1)
    world.user.fill("a", 100)
    world.run(3)
    target, expected = {"time": timestamp(world.now)}, keys(world)
    world.run(3)
    world.user.delete_all_keys("a")
    world.wait_for_scheduled_backups(2)
    assert {backup.manifest.keys for backup in world.bucket.backups.values()} == {0}
    assert reason(world, *SCHEDULE) == "RetentionPaused"
    assert "segments" in world.status(*SCHEDULE)["message"]
    assert restore(world, target) == "Completed"
    assert keys(world) == expected
    world.run(30, seconds=5)
    wait_until_recording(world)


@pytest.mark.parametrize("source", [FROM_SCHEDULE, FROM_STORE], ids=["schedule", "store"])
@pytest.mark.sampled(every=2)
def test_latest_point_does_not_undo_a_restore_that_was_not_recorded(world: Simulation, source: Manifest) -> None:
    record(world)
    target, expected = pass_a_moment(world)
    world.run(12)
    world.user.edit(*SCHEDULE, suspend=True)
    assert restore(world, target) == "Completed"
    world.user.fill("a", 5)
    assert restore(world, LATEST, source, name="a-again") == "Completed"
    assert keys(world) == expected
