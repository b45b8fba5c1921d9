"""Tests that a rollback gives up on a member's data only if a retry or spec change cannot help."""

from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.restore.rollback import RESTARTS, goes_on_failing, reading_trouble
from etcd_operator.core.kube.names import Manifest

CORRUPT = '{"level":"panic","msg":"failed to open database","error":"invalid database"}'
DISK = '{"level":"fatal","msg":"discovery failed","error":"read /var/lib/etcd: input/output error"}'
FULL = '{"level":"fatal","msg":"cannot write","error":"no space left on device"}'


def serving(message: str = "", *, code: int = 1, restarts: int = 1) -> Manifest:
    """Build a rollback pod whose etcd container is crash-looping."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    status = {"name": "before", "state": state, "lastState": ended, "restartCount": restarts}
    return {"status": {"phase": "Pending", "initContainerStatuses": [{"name": "prepare", "state": {}}, status]}}


def reading(message: str, *, code: int) -> Manifest:
    """Build a rollback pod whose restore container failed."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    return {"status": {"phase": "Failed", "initContainerStatuses": [{"name": "restore", "state": ended}]}}


@pytest.mark.parametrize(
    ("pod", "to_blame"),
    [
        (serving(CORRUPT), True),
        (serving(DISK), False),
        (serving(DISK, restarts=RESTARTS), True),
        (serving("goroutine 1 [running]:", code=2), False),
        (serving("goroutine 1 [running]:", code=2, restarts=RESTARTS), True),
        (serving(code=137, restarts=RESTARTS), False),
        (serving(FULL, restarts=RESTARTS), False),
        (reading("goroutine 1 [running]:", code=2), True),
    ],
)
def test_data_is_abandoned_only_if_it_caused_the_failure(pod: Manifest, to_blame: bool) -> None:
    result = reading_trouble(pod)
    assert result is not None
    assert result[0].startswith(("its", "the", "etcd"))
    assert result[1] is to_blame


@pytest.mark.parametrize("status", [{}, {"initContainerStatuses": [{"name": "before", "state": {"running": {}}}]}])
def test_running_etcd_is_not_a_problem(status: dict[str, Any]) -> None:
    assert reading_trouble({"status": status}) is None


def test_repeatedly_killed_pod_counts_as_failing() -> None:
    assert not goes_on_failing(serving(code=137))
    assert goes_on_failing(serving(code=137, restarts=RESTARTS))
