"""The recorder's pod, and the extra bases that a schedule takes for it."""

import asyncio
import socket
import subprocess
import sys
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.agent.common.progress import serve_reports
from etcd_operator.api.cluster.status import Bootstrap
from etcd_operator.api.units import parse_quantity
from etcd_operator.controllers.schedule.plan.expiry import expired_after, expiry_run, failed_expiry, is_expiry_due
from etcd_operator.controllers.schedule.plan.recorder import find_extra_base, find_recording_problem, plan_recorder
from etcd_operator.controllers.schedule.plan.replay_check import find_due_test, last_test_result, plan_replay_test
from etcd_operator.controllers.schedule.plan.rules import expire_backup, obsolete_backups, plan_run, validated_timetable
from etcd_operator.controllers.schedule.plan.runs import find_due_run
from etcd_operator.controllers.schedule.plan.store_check import store_check_record
from etcd_operator.controllers.schedule.resources import startup_probe
from etcd_operator.controllers.schedule.state.observation import Observation, RecorderState
from etcd_operator.controllers.schedule.state.recording import current_span, present_base, recovery_windows
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.helper.deployment import liveness_probe
from etcd_operator.core.kube.names import PRUNE_SEGMENTS
from etcd_operator.core.kube.views import KubeObject, Pod, Workload
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Apply, MergePatch
from etcd_operator.core.store.continuous import BUFFER_PATH, MAX_BUFFER_BYTES, RecorderReport
from etcd_operator.core.store.key_ages import KeyAges
from etcd_operator.core.store.segments import Recording, Span, to_milliseconds
from etcd_operator.core.timetable import InvalidScheduleError
from support.encryption import RECIPIENT, containers_with_secret
from support.helpers import agent_error, agent_result
from support.merge_patch import merged
from support.restores import store_run
from support.schedules import NOW, RUNNING, backup_series, make_backup, protected_etcd
from unit.controllers.schedule.world import patched, recorded, recording_until, with_backup, with_recorder


@pytest.mark.parametrize(
    ("base_revision", "revision", "is_due"),
    [(10**7, 11 * 10**6 - 1, False), (10**7, 11 * 10**6, True), (100, 999, False), (100, 1000, True), (99, 101, True)],
)
def test_extra_base_follows_a_gap_or_many_revisions(base_revision: int, revision: int, is_due: bool) -> None:
    assert bool(find_extra_base(recording_until(revision, make_backup(revision=base_revision)))) == is_due


@pytest.mark.parametrize(
    ("is_stored", "attempts", "minutes"), [(False, 3, 5), (True, 1, 10), (True, 3, 40), (True, 20, 1280)]
)
def test_delay_doubles_with_each_unusable_base_that_stays_in_the_store(
    is_stored: bool, attempts: int, minutes: int
) -> None:
    for age, is_due in ((timedelta(minutes=minutes, seconds=-1), False), (timedelta(minutes=minutes), True)):
        failed = backup_series(attempts, last=NOW - age, state="failed", completed=is_stored)
        assert bool(find_extra_base(recording_until(200, *failed))) == is_due


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(("restored_seconds_ago", "is_due"), [(5, True), (15, False), (-60, False)])
def test_backup_from_the_disaster_does_not_delay_the_base_of_the_restored_data(
    restored_seconds_ago: int, is_due: bool, is_running: bool
) -> None:
    (backup,) = backup_series(1, last=NOW - timedelta(seconds=10), state="failed")
    observed = recording_until(200, replace(backup, running=is_running))
    bootstrap = Bootstrap(cluster_id="e1", id="d2", recorded_at=NOW - timedelta(seconds=restored_seconds_ago))
    observed = replace(observed, cluster=replace(observed.cluster, bootstrap=bootstrap))
    assert bool(find_extra_base(observed)) == is_due


def test_run_that_waits_for_a_backup_from_the_disaster_does_not_delay_the_base() -> None:
    (backup,) = backup_series(1, last=NOW - timedelta(hours=3), state="failed")
    observed = recording_until(200, replace(backup, running=True))
    bootstrap = Bootstrap(cluster_id="e1", id="d2", recorded_at=NOW - timedelta(seconds=5))
    observed = replace(observed, cluster=replace(observed.cluster, bootstrap=bootstrap))
    timetable = validated_timetable(observed.schedule)
    assert isinstance(find_due_run(observed, timetable), Problem)
    assert plan_run(observed, timetable).steps


@pytest.mark.parametrize(
    ("switched_to", "available", "is_due"), [("e1", "True", True), ("e1", "False", False), (None, "True", False)]
)
def test_restored_data_gets_its_base_as_soon_as_clients_can_write(
    switched_to: str | None, available: str, is_due: bool
) -> None:
    observed = recording_until(200)
    status = RUNNING | {
        "restore": {"id": "r", "phase": "Starting", "message": "m", "since": NOW, "clusterID": switched_to},
        "conditions": [
            {"type": "Available", "status": available, "reason": "R", "message": "m", "lastTransitionTime": NOW}
        ],
    }
    observed = replace(observed, cluster=protected_etcd(None, **status))
    assert bool(plan_run(observed, validated_timetable(observed.schedule)).steps) == is_due


async def passes(probe: dict[str, Any]) -> bool:
    _, *arguments = probe["exec"]["command"]
    try:
        process = await asyncio.to_thread(subprocess.run, [sys.executable, *arguments], timeout=1, check=False)
    except subprocess.TimeoutExpired:
        return False
    return process.returncode == 0


@pytest.mark.merge
async def test_liveness_probe_fails_if_only_the_kernel_accepts_the_connection() -> None:
    async with await serve_reports(RecorderReport, 0) as server:
        port = next(item.getsockname()[1] for item in server.sockets if item.family == socket.AF_INET)
        assert await passes(liveness_probe(port))
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        assert not await passes(liveness_probe(frozen.getsockname()[1]))


@pytest.mark.merge
@pytest.mark.parametrize("recording", [None, Recording()])
async def test_new_recorder_replaces_the_old_one_only_after_it_has_reached_the_store(
    recording: Recording | None,
) -> None:
    async with await serve_reports(lambda: RecorderReport(recording=recording), 0) as server:
        port = next(item.getsockname()[1] for item in server.sockets if item.family == socket.AF_INET)
        assert await passes(startup_probe(port, wait_seconds=1)) == (recording is not None)


@pytest.mark.parametrize(
    "changes",
    [
        {"store": "another"},
        {"has_released_segments": True},
        {"etcd_version": "3.7.0"},
        {"terminating": True},
        {"timeline_id": "e0", "revision": 150},
    ],
)
def test_unusable_base_gives_no_recovery_window(changes: dict[str, Any]) -> None:
    assert (find_recording_problem(recorded(1)), find_extra_base(recorded(1))) == (None, None)
    observed = with_backup(recorded(1), 0, **changes)
    assert recovery_windows(observed) == ()
    assert find_recording_problem(observed)
    assert find_extra_base(observed)


def test_extra_bases_follow_a_change_of_keys_one_at_a_time() -> None:
    observed = with_backup(recorded(2), 0, good=False)
    assert not find_extra_base(observed)
    observed = with_backup(observed, 1, recipients=("previous",), created_at=NOW)
    assert find_extra_base(observed)
    assert not find_extra_base(with_backup(observed, 0, running=True))
    assert not find_extra_base(with_backup(observed, 1, is_extra=True))


@pytest.mark.parametrize(
    "changes",
    [{"lag_seconds": 3600}, {"idle": None}, {"idle": Span(timeline="ns.e0", first_revision=1, last_revision=0)}],
)
def test_window_is_open_only_while_the_recorder_is_current(changes: dict[str, Any]) -> None:
    observed = recorded(1)
    assert observed.recorder.report
    assert [window.end for window in recovery_windows(observed)] == [None]
    observed = with_recorder(observed, report=replace(observed.recorder.report, **changes))
    assert current_span(observed) is None
    assert [window.end for window in recovery_windows(observed)] == [NOW]


def test_window_before_a_gap_is_closed() -> None:
    end = NOW - timedelta(minutes=5)
    span = Span(timeline="ns.e1", first_revision=101, last_revision=120, since_ms=1, until_ms=to_milliseconds(end))
    observed = with_recorder(recorded(1), recording=Recording(spans=(span,)))
    assert [window.end for window in recovery_windows(observed)] == [end]


@pytest.mark.parametrize("changes", [{"timeline_id": "e0"}, {"completed_at": NOW}])
def test_window_of_a_stopped_recorder_ends_with_its_base(changes: dict[str, Any]) -> None:
    window = {"clusterID": "e1", "start": NOW - timedelta(hours=1), "end": NOW}
    observed = replace(patched(recorded(1), status={"recoveryWindows": [window]}), recorder=RecorderState())
    assert recovery_windows(observed)
    assert not recovery_windows(with_backup(observed, 0, **changes))


@pytest.mark.parametrize(
    ("report", "first_base"),
    [(agent_result({}), 0), (agent_error("Differs.", code="SegmentDamaged"), 1), (agent_error("Timeout."), 0)],
)
def test_revisions_that_failed_their_test_leave_the_window(report: dict[str, Any], first_base: int) -> None:
    observed = replace(recorded(2, verify="Restore"), replay_test=store_run(report))
    (window,) = recovery_windows(patched(observed, status={"lastReplayTest": last_test_result(observed)}))
    assert window.start == observed.backups[first_base].created_at + timedelta(seconds=1)


@pytest.mark.parametrize("changes", [{"timeline_id": "e2"}, {"revision": 100}, {"revision": 151}])
def test_replay_is_tested_only_between_connected_bases(changes: dict[str, Any]) -> None:
    assert find_due_test(recorded(2, verify="Restore"))
    assert not find_due_test(with_backup(recorded(2, verify="Restore"), 1, **changes))


@pytest.mark.parametrize(("report", "is_checked"), [(agent_result({}), True), (agent_error(""), False), (None, False)])
def test_store_counts_as_checked_only_after_a_success(report: dict[str, Any] | None, is_checked: bool) -> None:
    assert bool(store_check_record(replace(recorded(1), store_check=store_run(report))).checked_store) == is_checked


def test_nothing_is_recorded_for_a_mistyped_public_key() -> None:
    assert validated_timetable(recorded(1).schedule)
    with pytest.raises(InvalidScheduleError, match="not a valid age public key"):
        validated_timetable(recorded(1, encryption={"recipients": ["age1" + "q" * 58]}).schedule)


def obsolete_revisions(observed: Observation) -> list[int]:
    return [backup.revision for backup in obsolete_backups(observed, validated_timetable(observed.schedule))]


def test_base_does_not_expire_while_it_is_needed_or_locked() -> None:
    observed = recorded(3, retention={"keepLast": 1})
    assert obsolete_revisions(observed) == [100, 110]
    assert obsolete_revisions(patched(observed, spec={"verify": "Restore"})) == [100]
    assert obsolete_revisions(with_backup(observed, 1, locked_until=NOW)) == [100]
    by_age = patched(observed, spec={"retention": {"maxAge": "1m"}})
    assert obsolete_revisions(by_age) == [100]
    assert obsolete_revisions(with_backup(by_age, 1, good=False)) == [110]
    assert obsolete_revisions(with_backup(by_age, 1, terminating=True)) == []


def pruned_before(observed: Observation, index: int) -> list[str | None]:
    """Expire one backup. Return the revision up to which each patched backup gives up the segments."""
    steps = expire_backup(observed, observed.backups[index], [observed.backups[index]])
    patches = (step.body["metadata"] for step in steps if isinstance(step, MergePatch))
    return [patch.get("annotations", {}).get(PRUNE_SEGMENTS) for patch in patches]


def test_segments_are_pruned_only_up_to_the_oldest_remaining_base() -> None:
    observed = recorded(3)
    assert pruned_before(observed, 0) == ["110"]
    assert pruned_before(observed, 1) == ["100"]
    assert pruned_before(with_backup(observed, 0, timeline_id="e0"), 0) == [None]
    more_keys = KeyAges.of([1, 1], sampled=False)  # The largest backup is a reference.
    referenced = with_backup(observed, 1, contents=replace(observed.backups[1].contents, key_ages=more_keys))
    assert pruned_before(referenced, 0) == ["110"]
    assert pruned_before(with_backup(referenced, 0, has_released_segments=True), 2) == [None]


@pytest.mark.parametrize(
    "spec", [{"suspend": True}, {"continuous": {"enabled": False}}, {"store": {"volume": {"claimName": "other"}}}]
)
def test_outdated_recorder_is_stopped_unless_it_belongs_to_something_else(spec: dict[str, Any]) -> None:
    step = plan_recorder(recorded(1))[-1]
    assert isinstance(step, Apply)
    own = Workload(merged(step.manifest, {"metadata": {"uid": "u"}}))
    foreign = Workload(merged(own.raw, {"metadata": {"ownerReferences": [{"uid": "another"}]}}))
    assert plan_recorder(with_recorder(recorded(1), deployment=own)) == ()
    observed = recorded(1, **spec)
    assert plan_recorder(with_recorder(observed, deployment=own))[-1].action() == f"delete Deployment {own.name}"
    assert plan_recorder(with_recorder(observed, deployment=foreign)) == ()


def test_recorder_does_not_take_a_volume_from_the_backups() -> None:
    assert plan_recorder(recorded(1))
    assert not plan_recorder(with_recorder(recorded(1), claim=KubeObject({"spec": {"accessModes": ["ReadWriteOnce"]}})))


def test_failed_replay_is_reported_and_recorded_before_its_pod_is_replaced() -> None:
    run = store_run(agent_error("Differs.", code="SegmentDamaged"))
    assert run.pod
    observed = replace(
        recorded(2, verify="Restore"),
        replay_test=replace(run, pod=Pod(merged(run.pod.raw, {"status": {"phase": "Failed"}}))),
    )
    assert plan_replay_test(patched(observed, status={"lastReplayTest": last_test_result(observed)})).steps
    plan = plan_replay_test(observed)
    assert plan.problem
    assert (plan.problem.reason, plan.steps) == ("ReplayTestFailed", ())


@pytest.mark.parametrize(("containers", "has_egress"), [([], True), ([{"name": "extra", "image": "extra"}], False)])
def test_replay_test_grants_no_egress_to_a_sidecar(containers: list[dict[str, str]], has_egress: bool) -> None:
    store = {"volume": None, "s3": {"bucket": "etcd"}}
    observed = recorded(2, verify="Restore", store=store, helpers={"podTemplate": {"spec": {"containers": containers}}})
    for index in range(2):
        observed = with_backup(observed, index, store=store_identity(observed.schedule.spec.store))
    run = find_due_test(observed)
    assert run
    assert (run.task.network is not None) == has_egress


def test_recorder_follows_new_settings_unless_the_schedule_is_suspended() -> None:
    step = plan_recorder(recorded(1))[-1]
    assert isinstance(step, Apply)
    assert plan_recorder(with_recorder(recorded(1), deployment=Workload(step.manifest), image="operator:2"))
    assert not plan_recorder(recorded(1, suspend=True))


def test_only_the_download_of_a_replay_test_gets_the_private_keys() -> None:
    encryption = {"recipients": [RECIPIENT], "identityRef": {"name": "age-keys"}}
    run = find_due_test(recorded(2, verify="Restore", encryption=encryption))
    assert run
    pod = run.task.build_pod("agent", {})["spec"]
    names = [container["name"] for container in (*pod["initContainers"], *pod["containers"])]
    assert names == ["fetch", "restore", "etcd", "store"]
    assert containers_with_secret(pod, "age-keys") == ["fetch"]


@pytest.mark.parametrize(("completed_at", "index"), [(NOW - timedelta(seconds=1), 1), (NOW, 0)])
def test_earlier_base_is_needed_until_the_recording_has_a_time_after_the_new_one(
    completed_at: datetime, index: int
) -> None:
    observed = with_backup(recorded(2), 1, completed_at=completed_at)
    assert present_base(observed) == observed.backups[index]


def message_of(observed: Observation) -> str:
    problem = find_recording_problem(observed)
    assert problem is not None
    assert problem.transient
    return problem.message


def test_recorder_that_has_just_caught_up_waits_for_no_backup() -> None:
    observed, now_ms = recorded(1), to_milliseconds(NOW) - 500
    caught_up = Span(timeline="ns.e1", first_revision=101, last_revision=150)
    recording = Recording(spans=(caught_up,))
    idle = replace(caught_up, first_revision=151, since_ms=now_ms, until_ms=now_ms)
    observed = with_recorder(observed, report=RecorderReport(recording=recording, idle=idle), recording=recording)
    assert message_of(observed) == "Waiting for the recorder to store its next segment."


@pytest.mark.parametrize(("interval", "lag_seconds"), [("10s", 16), ("5m", 310)])
def test_late_recorder_gives_its_cause_before_the_schedule_is_degraded(interval: str, lag_seconds: int) -> None:
    observed = recorded(1, continuous={"enabled": True, "interval": interval})
    assert observed.recorder.report is not None
    report = replace(observed.recorder.report, lag_seconds=lag_seconds, problem="The store is down.")
    assert "The store is down. The recovery window is from" in message_of(with_recorder(observed, report=report))


def test_no_delay_is_reported_while_the_base_after_a_gap_is_running() -> None:
    earlier = backup_series(5, every=timedelta(minutes=2), last=NOW - timedelta(minutes=30), revision=50, is_extra=True)
    observed = recording_until(150, *earlier, make_backup(NOW, state="running", is_extra=True))
    assert "waiting for a base backup" in message_of(observed)


def test_recorder_has_a_size_limited_buffer_that_does_not_block_the_autoscaler() -> None:
    step = plan_recorder(recorded(1))[-1]
    assert isinstance(step, Apply)
    pod = step.manifest["spec"]["template"]
    (volume,) = [volume for volume in pod["spec"]["volumes"] if "emptyDir" in volume]
    assert (parse_quantity(volume["emptyDir"]["sizeLimit"]) or 0) > 1.2 * MAX_BUFFER_BYTES
    assert {"name": volume["name"], "mountPath": BUFFER_PATH} in pod["spec"]["containers"][0]["volumeMounts"]
    annotations = pod["metadata"]["annotations"]
    assert annotations["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"] == volume["name"]


def test_recorder_has_time_to_upload_a_full_buffer_unless_it_is_frozen() -> None:
    step = plan_recorder(recorded(1))[-1]
    assert isinstance(step, Apply)
    pod = step.manifest["spec"]["template"]["spec"]
    assert pod["terminationGracePeriodSeconds"] >= 120
    assert pod["containers"][0]["livenessProbe"]["terminationGracePeriodSeconds"] <= 10


def test_packed_segments_are_deleted_once_for_each_backup_even_without_retention() -> None:
    observed = recorded(1, retention=None)
    assert observed.recorder.report is not None
    assert not is_expiry_due(observed)
    observed = with_recorder(observed, report=replace(observed.recorder.report, has_packs=True))
    assert is_expiry_due(observed)
    assert expiry_run(observed, ()).task.arguments == ["expire", "--packs-of=a"]
    assert failed_expiry(observed, "The quota is exceeded.") is None
    assert not is_expiry_due(patched(observed, status={"internal": {"expiredAfter": observed.backups[0].name}}))


def with_packs(observed: Observation, *, orphaned_backups: int = 0) -> Observation:
    assert observed.recorder.report is not None
    observed = with_recorder(observed, report=replace(observed.recorder.report, has_packs=True))
    return with_backup(observed, 0, orphaned_backups=orphaned_backups)


def after_expiry(observed: Observation, report: dict[str, Any] | None) -> Observation:
    run_id = expired_after(replace(observed, expiry=store_run(report)))
    return patched(observed, status={"internal": {"expiredAfter": run_id}})


def test_run_for_packs_does_not_postpone_the_expiry_of_orphans() -> None:
    observed = after_expiry(with_packs(recorded(1, retention={"keepLast": 3})), agent_result({}))
    assert not is_expiry_due(observed)
    observed = with_packs(observed, orphaned_backups=1)
    assert is_expiry_due(observed)
    observed = after_expiry(observed, agent_result({}))
    assert not is_expiry_due(observed)
    assert not is_expiry_due(with_packs(observed))


@pytest.mark.parametrize("orphaned_backups", [0, 1])
def test_failed_run_waits_for_the_next_backup_only_if_it_is_for_packs(orphaned_backups: int) -> None:
    observed = with_packs(recorded(1, retention={"keepLast": 3}), orphaned_backups=orphaned_backups)
    assert is_expiry_due(after_expiry(observed, None))
    assert is_expiry_due(after_expiry(observed, agent_error("Out of memory."))) == bool(orphaned_backups)
    rejected = replace(observed, is_expiry_rejected=True)
    assert is_expiry_due(after_expiry(rejected, None)) == bool(orphaned_backups)
