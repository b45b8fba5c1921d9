"""When a rollback gives up the data of a member: never for what another try, or another spec, may cure."""

from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.restore.rollback import RESTARTS, goes_on_failing, reading_trouble
from etcd_operator.core.kube.names import Manifest

CORRUPT = '{"level":"panic","msg":"failed to open database","error":"invalid database"}'
DISK = '{"level":"fatal","msg":"discovery failed","error":"read /var/lib/etcd: input/output error"}'
FULL = '{"level":"fatal","msg":"cannot write","error":"no space left on device"}'


def serving(message: str = "", *, code: int = 1, restarts: int = 1) -> Manifest:
    """The pod of a rollback whose etcd ended and is started again."""
    ended = {"terminated": {"exitCode": code, "message": message}}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    status = {"name": "before", "state": state, "lastState": ended, "restartCount": restarts}
    return {"status": {"phase": "Pending", "initContainerStatuses": [{"name": "prepare", "state": {}}, status]}}


def reading(message: str, *, code: int) -> Manifest:
    """The same when another etcd was to be made of what was served."""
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
def test_the_data_is_given_up_only_where_it_is_to_blame(pod: Manifest, to_blame: bool) -> None:
    found = reading_trouble(pod)
    assert found is not None
    assert found[0].startswith(("its", "the", "etcd"))
    assert found[1] is to_blame


@pytest.mark.parametrize("status", [{}, {"initContainerStatuses": [{"name": "before", "state": {"running": {}}}]}])
def test_an_etcd_that_runs_is_no_trouble(status: dict[str, Any]) -> None:
    assert reading_trouble({"status": status}) is None


def test_another_pod_is_made_where_more_memory_may_help() -> None:
    assert not goes_on_failing(serving(code=137))
    assert goes_on_failing(serving(code=137, restarts=RESTARTS))
