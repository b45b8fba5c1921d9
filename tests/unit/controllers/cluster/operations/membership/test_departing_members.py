"""Tests that members with terminating pods count toward quorum until they stop."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.controllers.cluster.observe.members import MemberObserver
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.operations.common.steps import Outcome, Plan
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint
from support.builders import NAMES, answer, make_applied, make_state, member_id, observation, pod, with_object
from support.fakes.context import make_context
from support.status import status_for


class SlowEtcdClient(EtcdClient):
    """A fake client that responds after `delay` seconds and reports a-1 as the leader after `election` seconds."""

    def __init__(self, delay: float = 0.0, election: float = 0.0) -> None:
        super().__init__()
        self._delay, self._elected = delay, asyncio.get_running_loop().time() + election

    async def _respond(self, endpoint: Endpoint, limit: float) -> Any:
        await asyncio.sleep(min(self._delay, limit))
        if self._delay > limit:
            raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")
        leads = member_id(make_applied(), "a-1") if asyncio.get_running_loop().time() >= self._elected else 0
        return answer(make_applied(), endpoint.address.partition(":")[0], leader_id=leads)

    async def status(self, endpoint: Endpoint, **limits: float) -> Any:
        return (await self._respond(endpoint, limits["timeout"])).status

    async def members(self, endpoint: Endpoint, **limits: Any) -> Any:
        return (await self._respond(endpoint, limits["timeout"])).members


async def probe_terminating(observed: Observation, client: EtcdClient, *terminating: str) -> Observation:
    for member in terminating:
        new_pod = pod(member, deletionTimestamp="2026-11-21T12:00:00Z")
        new_pod["status"]["podIP"] = member
        new_pod["status"]["containerStatuses"][0]["started"] = True
        observed = with_object(observed, "pods", new_pod)
    live = cast(Inventory, SimpleNamespace(cluster=observed.cluster, names=NAMES, objects=observed.objects))
    responses = await MemberObserver(make_context(None, etcd=client)).query(live)
    return replace(observed, answers=responses.answers)


@pytest.mark.merge
@pytest.mark.parametrize("late", [{"delay": 0.5}, {"election": 1.0}])
async def test_terminating_members_keep_quorum_until_they_stop(late: dict[str, float]) -> None:
    observed = await probe_terminating(observation(), SlowEtcdClient(**late), "a-0", "a-1", "a-2")
    cluster_status = status_for(make_state(observed), Outcome(plan=Plan()))
    assert next(entry.status for entry in cluster_status.conditions if entry.type == "Available") == "True", (
        cluster_status.message
    )
