"""Tests for the operator process: its command line, its restarts, and the clients of its controllers."""

import asyncio
import sys
import tomllib
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

import pytest

from etcd_operator import main
from etcd_operator.clients.kube.caching_client import CachingKube
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import LeadershipLost, Unavailable
from etcd_operator.core.etcd.auth import Action, AuthChange
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.main import Operator, serve
from etcd_operator.runtime import watchdog
from etcd_operator.runtime.controller import BaseController, Context
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.settings import Settings
from etcd_operator.runtime.watchdog import UNREACHABLE_TIMEOUT_SECONDS, ApiServerUnreachableError


def exit_code(monkeypatch: pytest.MonkeyPatch, *arguments: str, lease_namespace: str = "ns") -> object:
    """Run the command outside a pod, and fail if it starts the operator."""
    monkeypatch.setattr(sys, "argv", ["external-etcd-operator", *arguments])
    monkeypatch.setattr(main, "serve", lambda *_: pytest.fail("The operator started."))
    monkeypatch.setenv("LEASE_NAMESPACE", lease_namespace)
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(SystemExit) as caught:
        main.main()
    return caught.value.code


@pytest.mark.parametrize("lease_namespace", ["ns", ""])
@pytest.mark.parametrize("flag", ["--help", "-h"])
def test_help_points_to_the_plugin(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], flag: str, lease_namespace: str
) -> None:
    assert exit_code(monkeypatch, flag, lease_namespace=lease_namespace) == 0
    assert "kubectl etcd" in " ".join(capsys.readouterr().out.split())


def test_version_is_that_of_the_package(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    assert exit_code(monkeypatch, "--version") == 0
    assert capsys.readouterr().out == f"external-etcd-operator {project['version']}\n"


@pytest.mark.parametrize("argument", ["help", "version", "status", "-v", "--kubeconfig=other", ""])
def test_other_argument_is_refused(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], argument: str
) -> None:
    assert exit_code(monkeypatch, argument) == 2
    assert f"unrecognized arguments: {argument}" in capsys.readouterr().err


def test_operator_outside_a_pod_does_not_start_without_the_namespace_of_the_lease(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert exit_code(monkeypatch, lease_namespace="") == 2
    assert "LEASE_NAMESPACE" in capsys.readouterr().err


class SilentServer:
    """An API server whose certificate the operator can no longer verify."""

    async def served_kinds(self, *_: Any) -> frozenset[str]:
        raise Unavailable(status=0, reason="ConnectionFailed", message="certificate verify failed")


def operator() -> Operator:
    return Operator(Settings(lease_namespace="ns"), lambda *_: [])


async def test_crd_wait_requests_restart_after_minute_without_response(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = 1000.0

    async def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds
        assert now < 1000 + 2 * UNREACHABLE_TIMEOUT_SECONDS

    monkeypatch.setattr(asyncio, "sleep", sleep)
    monkeypatch.setattr(main, "ApiServerWatchdog", lambda: watchdog.ApiServerWatchdog(lambda: now))
    with pytest.raises(ApiServerUnreachableError, match="certificate verify failed"):
        await operator()._wait_for_kinds(cast(Kube, SilentServer()), [])
    assert now == 1000 + UNREACHABLE_TIMEOUT_SECONDS


async def test_process_restarts_when_api_server_is_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(*_: Any) -> None:
        raise ApiServerUnreachableError("the API server has not answered")

    restarts: list[bool] = []
    monkeypatch.setattr(Operator, "run", run)
    monkeypatch.setattr(main, "_restart_process", lambda: restarts.append(True))
    await serve(Settings(lease_namespace="ns"), lambda *_: [])
    assert restarts


@pytest.fixture
async def former_leader() -> Context:
    """The context that the controllers of a process without the Lease share."""
    kube = CachingKube(cast(Any, None), may_write=lambda: False)
    controller, *_ = main.create_controllers(kube, cast(Any, None), Settings(lease_namespace="ns"), Metrics())
    assert isinstance(controller, BaseController)
    return controller._context


WRITES: dict[str, tuple[object, ...]] = {
    "raise_alarm": (fence_alarm(1),),
    "disarm": (fence_alarm(1),),
    "member_add": (("https://a:2380",),),
    "member_remove": (1,),
    "member_promote": (1,),
    "move_leader": (1,),
    "defragment": (),
    "enable_downgrade": ("3.6",),
    "cancel_downgrade": (),
    "commit": (),
    "write_nothing": (),
    "change_auth": (AuthChange(action=Action.ENABLE),),
}


@pytest.mark.parametrize("method", WRITES)
async def test_former_leader_sends_no_write_to_etcd(former_leader: Context, method: str) -> None:
    async with former_leader.etcd as etcd:
        with pytest.raises(LeadershipLost):
            await getattr(etcd, method)(Endpoint(address="127.0.0.1:1"), *WRITES[method])
        assert etcd.open_connections == 0


@pytest.mark.parametrize("method", ["status", "alarms", "count"])
async def test_former_leader_can_read_etcd(former_leader: Context, method: str) -> None:
    async with former_leader.etcd as etcd:
        with pytest.raises(EtcdError):
            await getattr(etcd, method)(Endpoint(address="127.0.0.1:1"))


async def test_controllers_use_the_clock_of_the_api_server(
    former_leader: Context, monkeypatch: pytest.MonkeyPatch
) -> None:
    server_time = datetime(2020, 1, 1, tzinfo=UTC)
    monkeypatch.setattr(Kube, "server_time", server_time)
    assert former_leader.clock.now() == server_time
