"""What the operator's program does when it cannot go on by itself."""

import asyncio
from typing import Any, cast

import pytest

from etcd_operator import main
from etcd_operator.clients.kube import Kube, Unavailable
from etcd_operator.main import Operator, serve
from etcd_operator.runtime import watchdog
from etcd_operator.runtime.settings import Settings
from etcd_operator.runtime.watchdog import PATIENCE, SilenceError


class SilentServer:
    """An API server whose certificate nobody here can verify any more."""

    async def served_kinds(self, *_: Any) -> frozenset[str]:
        raise Unavailable(status=0, reason="ConnectionFailed", message="certificate verify failed")


def operator() -> Operator:
    return Operator(Settings(lease_namespace="ns"), lambda *_: [])


async def test_who_hears_nothing_for_a_minute_while_waiting_for_the_kinds_wants_a_new_process(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = 1000.0

    async def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds
        assert now < 1000 + 2 * PATIENCE

    monkeypatch.setattr(asyncio, "sleep", sleep)
    monkeypatch.setattr(main, "Silence", lambda: watchdog.Silence(lambda: now))
    with pytest.raises(SilenceError, match="certificate verify failed"):
        await operator()._wait_for_kinds(cast(Kube, SilentServer()), [])
    assert now == 1000 + PATIENCE


async def test_a_new_process_takes_over_where_the_api_server_is_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(*_: Any) -> None:
        raise SilenceError("the API server has not answered")

    begun: list[bool] = []
    monkeypatch.setattr(Operator, "run", run)
    monkeypatch.setattr(main, "_begin_anew", lambda: begun.append(True))
    await serve(Settings(lease_namespace="ns"), lambda *_: [])
    assert begun
