"""When a defragmentation starts, waits and ends. The quota is 2Gi, and it is Saturday, 12:00 UTC."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.defragmentation import DefragmentationStatus
from etcd_operator.controllers.cluster.operations.defragmentation.operation import DEFRAGMENTATION
from etcd_operator.controllers.cluster.operations.defragmentation.runs import Defragment, defragmentation_status
from etcd_operator.controllers.cluster.state.observation import Observation, RequestResult
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.kube.names import DEFRAGMENT
from support.builders import NOW, annotated, down, make_state, with_answer, with_pod, with_spec
from support.plans import only_step, plan_for
from support.status import progressing_condition, status_for, with_reported_status
from unit.controllers.cluster.operations.defragmentation.builders import MI, cluster, with_reports

CLOSED_WINDOW = {"window": {"schedule": "0 2 * * *"}}


def with_request(observed: Observation, value: str | None = "1") -> Observation:
    metadata = observed.cluster.metadata.model_copy(update={"annotations": {DEFRAGMENT: value} if value else {}})
    return replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))


def status_of(observed: Observation) -> DefragmentationStatus:
    return defragmentation_status(make_state(observed))


def deadlines(observed: Observation) -> list[datetime]:
    state = make_state(observed)
    return list(DEFRAGMENTATION.deadlines(state, status_for(state)))


def started_by(observed: Observation) -> str | None:
    run = status_of(observed).run
    return run.trigger if run and run.phase == "Running" else None


def outcome(observed: Observation) -> str:
    run = status_of(observed).run
    assert run is not None
    return f"{run.phase}: {run.message}"


@pytest.mark.parametrize(
    ("size", "in_use", "spec", "trigger"),
    [
        (1000, 550, {}, "UnusedSpace"),
        (1000, 551, {}, None),
        (120, 21, {}, None),
        (120, 21, {"defragmentation": {"minUnusedSize": "50Mi"}}, "UnusedSpace"),
        (1000, 800, {"defragmentation": {"minUnusedPercent": 20}}, "UnusedSpace"),
        (1700, 1490, {}, "NearQuota"),
        (1700, 1500, {}, None),
        (1600, 1300, {}, None),
        (1900, 500, {"defragmentation": {"enabled": False}}, None),
        (1900, 500, {"members": 1}, None),
        (1900, 500, {"members": 1, "defragmentation": {"enabled": True}}, "NearQuota"),
        (1000, 500, {"defragmentation": CLOSED_WINDOW}, None),
        (1700, 500, {"defragmentation": CLOSED_WINDOW}, None),
        (1900, 500, {"defragmentation": CLOSED_WINDOW}, "NearQuota"),
        (1000, 500, {"defragmentation": {"window": {"schedule": "0 12 * * 6"}}}, "UnusedSpace"),
        (1000, 500, {"defragmentation": {"window": {"schedule": "0 11 * * *"}}}, None),
        (1000, 500, {"defragmentation": {"window": {"schedule": "0 23 * * 5", "duration": "14h"}}}, "UnusedSpace"),
        (1000, 500, {"defragmentation": {"window": {"schedule": "0 21 * * *", "timeZone": "Japan"}}}, "UnusedSpace"),
    ],
)
def test_thresholds_and_window(size: int, in_use: int, spec: dict[str, Any], trigger: str | None) -> None:
    assert started_by(cluster(size, in_use, **spec)) == trigger


def test_space_must_stay_unused_except_near_the_quota() -> None:
    recent = {"fragmentedSince": NOW - timedelta(minutes=9)}
    assert (
        status_of(cluster(1000, recorded=recent)).waiting_for
        == "The next defragmentation is due at 2026-11-21T12:01:00Z."
    )
    assert status_of(cluster(1000, 900, recorded=recent)) == DefragmentationStatus()
    assert started_by(cluster(1700, recorded={"fragmentedSince": None})) == "NearQuota"


@pytest.mark.parametrize(
    ("size", "phase", "duration_seconds", "pause_seconds"),
    [
        (1000, "Completed", 5, 6 * 3600),
        (1700, "Completed", 0, 10),
        (1700, "Completed", 5, 50),
        (1700, "Completed", 1000, 3600),
        (1700, "Failed", 5, 600),
    ],
)
def test_pause_between_runs(size: int, phase: str, duration_seconds: int, pause_seconds: int) -> None:
    started_at = NOW - timedelta(seconds=duration_seconds)
    run = {"phase": phase, "trigger": "Request", "startedAt": started_at, "finishedAt": NOW}
    observed, due_at = cluster(size, recorded={"run": run}), NOW + timedelta(seconds=pause_seconds)
    assert deadlines(observed) == [due_at]
    assert not started_by(replace(observed, at=due_at - timedelta(seconds=1)))
    assert started_by(replace(observed, at=due_at))


def test_request_ignores_the_settings() -> None:
    observed = cluster(10, 10, defragmentation={"enabled": False, **CLOSED_WINDOW})
    assert started_by(with_request(observed)) == "Request"


def test_invalid_window_is_reported_and_never_opens() -> None:
    window = {"window": {"schedule": "* * * * *", "timeZone": "Mars/Base"}}
    observed = with_spec(cluster(), defragmentation=window)
    assert not started_by(observed)
    assert "Set spec.defragmentation.window.timeZone" in progressing_condition(make_state(observed)).message


@pytest.mark.parametrize(
    ("observed", "cause"),
    [
        (cluster(paused=True), "paused"),
        (down(cluster(), "a-2"), "Pod a-2 is missing"),
        (with_pod(cluster(), "a-2", ready=False), "a-2 is not an endpoint"),
        (with_reports(cluster(), "a-0", raft_index=10**6, raft_applied_index=10**6), "a-1 is catching up"),
        (replace(cluster(), is_backup_running=True), "A backup is running"),
        (with_spec(cluster(), members=5), "membership change"),
        (with_spec(cluster(), options={"snapshotCount": 5}), "rolling restart"),
        (cluster(version="3.5.22"), "Upgrade to 3.5.23"),
        (cluster(version="3.6.4"), "Upgrade to 3.6.5"),
        (cluster(storage={"size": "2500Mi"}), "Raise spec.storage.size."),
        (
            annotated(cluster(storage={"size": "4Gi"}), "claims", "data-a-1", old_data="x=2026-11-21T11:00:00Z"),
            "oldDataRetention",
        ),
    ],
)
def test_request_waits_until_it_is_safe(observed: Observation, cause: str) -> None:
    status = status_of(with_request(observed))
    assert (status.run, status.accepted_request) == (None, None)
    assert cause in (status.waiting_for or "")


def test_alarm_overrides_the_settings_and_a_backup() -> None:
    observed = cluster(2048, version="3.5.22", defragmentation={"enabled": False, **CLOSED_WINDOW})
    observed = with_reports(replace(observed, is_backup_running=True), errors=("memberID:17 alarm:NOSPACE ",))
    assert started_by(observed) == "NoSpaceAlarm"


def test_member_is_recorded_before_it_gets_the_request() -> None:
    assert plan_for(cluster()).steps == ()
    recorded = with_reported_status(cluster())
    assert isinstance(only_step(recorded), Defragment)
    reasons = [member.reason for member in recorded.cluster.status.members]
    assert (reasons, recorded.cluster.status.phase) == ([None, "Defragmenting", None], "Ready")


def test_recorded_member_is_skipped_if_it_became_the_leader() -> None:
    observed = with_reports(with_reported_status(cluster()), leader_id=0x11)
    assert plan_for(observed).steps == ()
    assert only_step(with_reported_status(observed)).member == "a-0"


def test_timeout_is_a_failure_only_if_the_file_did_not_shrink() -> None:
    observed = with_reported_status(cluster())
    result = RequestResult(attempt=only_step(observed).attempt, error=EtcdError(ErrorKind.TIMEOUT, "timed out"))
    observed = replace(observed, last_result=result)
    assert outcome(observed).startswith("Failed: Defragmenting a-1 freed no space")
    assert outcome(with_reports(observed, "a-1", db_size=500 * MI)).startswith("Running: Defragmenting a-2 (33%).")


def test_timeout_is_a_success_if_the_file_was_already_compact() -> None:
    observed = with_reported_status(with_request(cluster(1000, 990)))
    result = RequestResult(attempt=only_step(observed).attempt, error=EtcdError(ErrorKind.TIMEOUT, "timed out"))
    assert outcome(replace(observed, last_result=result)).startswith("Running: Defragmenting a-2 (33%).")


def test_timeout_means_defragmenting_only_without_evidence_of_the_end() -> None:
    def reason(observed: Observation) -> str:
        return make_state(observed).membership.members[1].unhealthy_reason

    observed = with_reported_status(cluster())
    success = RequestResult(attempt=only_step(observed).attempt, error=None)
    answer = replace(observed.answers["a-1"], linearizable=False, error=EtcdError(ErrorKind.TIMEOUT, "timed out"))
    silent = with_answer(observed, "a-1", replace(answer, status=None, members=None))
    assert reason(silent) == "Defragmenting"
    assert reason(with_answer(observed, "a-1", answer)) == "HealthCheckFailed"
    assert reason(replace(silent, last_result=success)) == "HealthCheckFailed"
    assert outcome(replace(silent, last_result=success)).startswith("Running: Waiting to defragment a-2.")


def test_cluster_stays_ready_briefly_while_the_last_pod_becomes_ready() -> None:
    run = {"phase": "Completed", "trigger": "Request", "startedAt": NOW, "finishedAt": NOW}
    observed = with_pod(with_reported_status(cluster(10, 10, recorded={"run": run})), "a-0", ready=False)
    assert with_reported_status(observed).cluster.status.phase == "Ready"
    assert deadlines(observed) == [NOW + timedelta(seconds=30)]
    assert with_reported_status(replace(observed, at=NOW + timedelta(minutes=1))).cluster.status.phase == "Updating"


def test_run_is_canceled_when_its_reason_ends() -> None:
    automatic = with_reported_status(cluster())
    assert "window is closed" in outcome(with_spec(automatic, defragmentation=CLOSED_WINDOW))
    assert "is disabled" in outcome(with_spec(automatic, defragmentation={"enabled": False}))
    assert outcome(with_request(with_reported_status(with_request(cluster())), None)).startswith("Canceled")
