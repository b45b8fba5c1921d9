"""Tests for filtering out stale and transient warning events."""

import asyncio
from typing import Any, cast

import pytest

from etcd_operator.clients.kube.client import Kube
from etcd_operator.controllers.cluster.observe.events import ObjectWarnings, current_warnings, read_warning_events
from etcd_operator.controllers.cluster.state.observation import Objects
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.kube.warning_events import WarningEvent
from support.builders import EARLIER, edited, observation, pod, without


def read(api: Any, objects: Objects) -> tuple[WarningEvent, ...]:
    warnings = asyncio.run(read_warning_events(cast(Kube, api), "ns", "a", objects, {}, now=0.0, refresh=True))
    return current_warnings(warnings, objects.claims)


async def test_waiting_pod_causes_few_requests() -> None:
    objects = Objects(pods={"a-1": Pod(pod("a-1", state={"waiting": {}}))})
    read_at: list[int] = []

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            read_at.append(now)
            return []

    warnings: dict[str, ObjectWarnings] = {}
    for now in range(101):
        warnings = await read_warning_events(cast(Kube, Events()), "ns", "a", objects, warnings, now=now, refresh=False)
    assert read_at == [5, 10, 20, 40, 70, 100]


def test_event_before_last_readiness_change_is_ignored() -> None:
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": "2026-11-21T10:00:00Z"}
    before = {"reason": "NodeNotReady", "message": "Node is not ready", "lastTimestamp": "2026-11-21T09:59:59Z"}
    after = {"reason": "FailedMount", "message": "no such secret", "lastTimestamp": "2026-11-21T10:00:00Z"}
    waiting_pod = pod("a-1", state={"waiting": {}})
    waiting_pod["status"]["conditions"] = [ready]

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            return [{"metadata": {}, **event} for event in (before, after)]

    warnings = read(Events(), Objects(pods={"a-1": Pod(waiting_pod)}))
    assert [warning.reason for warning in warnings] == ["FailedMount"]


@pytest.mark.parametrize("going", [False, True])
def test_claim_deletion_event_counts_only_while_claim_is_terminating(going: bool) -> None:
    message = "create Pod a-0 in StatefulSet a failed error: pvc data-a-0 is being deleted"

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            event = {"reason": "FailedCreate", "message": message, "lastTimestamp": "2999-01-01T00:00:00Z"}
            return [{"metadata": {}, **event}]

    observed = without(observation(), "pods", "a-0")
    if going:
        observed = edited(
            observed, "claims", "data-a-0", lambda claim: claim["metadata"].update(deletionTimestamp=EARLIER)
        )
    warnings = read(Events(), observed.objects)
    assert [warning.message for warning in warnings] == ([message] if going else [])


def test_secret_cache_sync_event_is_kept_because_it_can_last() -> None:
    message = 'MountVolume.SetUp failed for volume "server" : failed to sync secret cache: timed out'
    waiting_pod = pod("a-1", state={"waiting": {}})

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            reported = [(message, "2999-01-01T00:00:00Z"), ('secret "a-server" not found', "2998-01-01T00:00:00Z")]
            return [
                {"metadata": {}, "reason": "FailedMount", "message": text, "lastTimestamp": at} for text, at in reported
            ]

    reported = read(Events(), Objects(pods={"a-1": Pod(waiting_pod)}))
    assert [warning.message for warning in reported] == [message, 'secret "a-server" not found']
