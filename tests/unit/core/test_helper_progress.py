"""The progress of a helper pod follows from its containers and from its agent's report, which is untrusted."""

from typing import Any

import pytest

from etcd_operator.clients.progress import ProgressReader
from etcd_operator.core.helper.progress import NoProgress, ProgressReport, Stage, is_reporting, measure_progress
from etcd_operator.core.kube.views import Pod

STAGES = (
    Stage("fetch", "Downloading", "Downloading"),
    Stage("fetch", "Reading", "Reading"),
    Stage("restore", "Building"),
    Stage("finish", "Flushing"),
)
RUNNING: dict[str, Any] = {"running": {}}
DONE = {"terminated": {"exitCode": 0}}
STARTING = {"waiting": {"reason": "PodInitializing"}}


def pod(**states: dict[str, Any]) -> Pod:
    statuses = [{"name": name, "state": state} for name, state in states.items()]
    return Pod({"metadata": {"uid": "1"}, "status": {"podIP": "10.0.0.1", "containerStatuses": statuses}})


@pytest.mark.parametrize(
    ("phase", "done", "total", "expected"),
    [
        ("Downloading", 1, 2, "Downloading (12%)."),
        ("Reading", 1, 2, "Reading (37%)."),
        ("Reading", 5, 0, "Reading (25%)."),
        ("Reading", 10**400, 2, "Reading (50%)."),
        ("Reading", -5, 2, "Reading (25%)."),
        ("<script>", 1, 2, "Downloading (0%)."),
    ],
)
def test_report_moves_the_progress_only_within_its_stage(phase: str, done: int, total: int, expected: str) -> None:
    report = ProgressReport(phase=phase, done=done, total=total)
    assert str(measure_progress(STAGES, pod(fetch=RUNNING), report)) == expected


@pytest.mark.parametrize("state", [RUNNING, STARTING])
def test_container_without_a_report_counts_by_its_position(state: dict[str, Any]) -> None:
    building = pod(fetch=DONE, restore=state)
    assert str(measure_progress(STAGES, building, None)) == "Building (50%)."
    assert not is_reporting(STAGES, building)


@pytest.mark.parametrize(
    "states",
    [
        {"fetch": STARTING},
        {"fetch": DONE, "restore": {"terminated": {"exitCode": 1}}},
        {"fetch": DONE, "restore": {"waiting": {"reason": "ErrImagePull"}}},
        {"fetch": DONE, "restore": DONE, "finish": DONE},
    ],
)
def test_pod_that_is_not_working_has_no_progress(states: dict[str, Any]) -> None:
    assert measure_progress(STAGES, pod(**states), None) is None


@pytest.mark.parametrize(("seconds", "expected"), [(5, "Reading (37%)."), (60, "Downloading (0%).")])
async def test_missed_response_does_not_move_the_progress_back(seconds: float, expected: str) -> None:
    responses: list[ProgressReport | NoProgress] = [NoProgress.SILENT, ProgressReport(phase="Reading", done=1, total=2)]
    now = 0.0

    async def fetch(_: str) -> ProgressReport | NoProgress:
        return responses.pop()

    reader = ProgressReader(fetch, lambda: now)
    await reader.measure(STAGES, pod(fetch=RUNNING))
    now += seconds
    assert str(await reader.measure(STAGES, pod(fetch=RUNNING))) == expected
