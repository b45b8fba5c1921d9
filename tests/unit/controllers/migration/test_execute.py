"""Tests for the requests that raise and lift a fence."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import LeadershipLost
from etcd_operator.controllers.migration.execute import MigrationExecutor
from etcd_operator.controllers.migration.plan.steps import FenceStep, FenceTarget, LiftSource, OpenTarget
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.rejections import FailedWrites
from support.fakes.context import make_context


@pytest.mark.parametrize("step_type", [FenceTarget, OpenTarget, LiftSource])
async def test_fence_is_not_changed_after_leadership_may_be_lost(step_type: type[FenceStep]) -> None:
    kube = Kube(cast(Any, None), may_write=lambda: False)
    etcd = EtcdClient(before_write=kube.require_leadership)
    executor = MigrationExecutor(
        context=make_context(kube, etcd=etcd),
        raw={},
        failed_writes=FailedWrites(),
        observed=cast(Any, SimpleNamespace(fresh_id="0123456789")),
    )
    step = step_type(endpoint=Endpoint(address="127.0.0.1:1"), fence=fence_alarm(1))
    with pytest.raises(LeadershipLost):
        await executor.attempt_all([step])
    assert etcd.open_connections == 0
