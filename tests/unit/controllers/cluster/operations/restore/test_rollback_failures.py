"""Tests that a rollback gives up on a member's data only if a retry or spec change cannot help."""

from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.restore.rollback import (
    PERSISTENT_FAILURE_RESTARTS,
    diagnose_rollback_pod,
    is_crash_looping,
)
from etcd_operator.core.kube.views import Pod

CORRUPT = '{"level":"panic","msg":"failed to open database","error":"invalid database"}'
DISK = '{"level":"fatal","msg":"discovery failed","error":"read /var/lib/etcd: input/output error"}'
DENIED = '{"level":"panic","msg":"failed to open database","error":"open member/snap/db: permission denied"}'
FULL = '{"level":"fatal","msg":"cannot write","error":"no space left on device"}'


def crash_looping_pod(message: str = "", *, code: int = 1, restarts: int = 1) -> Pod:
    """Build a rollback pod whose etcd container is crash-looping."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    status = {"name": "source", "state": state, "lastState": ended, "restartCount": restarts}
    return Pod({"status": {"phase": "Pending", "initContainerStatuses": [{"name": "prepare", "state": {}}, status]}})


def failed_restore_pod(message: str, *, code: int) -> Pod:
    """Build a rollback pod whose restore container failed."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    return Pod({"status": {"phase": "Failed", "initContainerStatuses": [{"name": "restore", "state": ended}]}})


@pytest.mark.parametrize(
    ("pod", "is_cause"),
    [
        (crash_looping_pod(CORRUPT), True),
        (crash_looping_pod(DISK), False),
        (crash_looping_pod(DISK, restarts=PERSISTENT_FAILURE_RESTARTS), False),
        (crash_looping_pod(DENIED, code=2, restarts=PERSISTENT_FAILURE_RESTARTS), False),
        (crash_looping_pod(code=255, restarts=PERSISTENT_FAILURE_RESTARTS), False),
        (crash_looping_pod("goroutine 1 [running]:", code=2), False),
        (crash_looping_pod("goroutine 1 [running]:", code=2, restarts=PERSISTENT_FAILURE_RESTARTS), True),
        (crash_looping_pod(code=137, restarts=PERSISTENT_FAILURE_RESTARTS), False),
        (crash_looping_pod(FULL, restarts=PERSISTENT_FAILURE_RESTARTS), False),
        (failed_restore_pod("goroutine 1 [running]:", code=2), True),
    ],
)
def test_data_is_abandoned_only_if_it_caused_the_failure(pod: Pod, is_cause: bool) -> None:
    result = diagnose_rollback_pod(pod)
    assert result is not None
    assert result[0].startswith(("its", "the", "etcd"))
    assert result[1] is is_cause


@pytest.mark.parametrize("log", [DENIED, FULL])
def test_etcdutl_panic_with_an_external_cause_is_not_damage(log: str) -> None:
    assert diagnose_rollback_pod(failed_restore_pod(log, code=2)) is None


@pytest.mark.parametrize("status", [{}, {"initContainerStatuses": [{"name": "source", "state": {"running": {}}}]}])
def test_running_etcd_is_not_a_problem(status: dict[str, Any]) -> None:
    assert diagnose_rollback_pod(Pod({"status": status})) is None


def test_repeatedly_killed_pod_counts_as_failing() -> None:
    assert not is_crash_looping(crash_looping_pod(code=137))
    assert is_crash_looping(crash_looping_pod(code=137, restarts=PERSISTENT_FAILURE_RESTARTS))
