"""What Kubernetes says of what does not come up, as far as it still holds."""

import asyncio
from typing import Any, cast

import pytest

from etcd_operator.clients.kube import Kube
from etcd_operator.controllers.cluster.observe.events import complaints
from etcd_operator.controllers.cluster.state.observation import Objects
from etcd_operator.core.kube.names import Manifest
from support.builders import EARLIER, edited, observation, pod, without


def test_what_was_said_of_a_pod_before_it_last_became_ready_is_overcome() -> None:
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": "2026-11-21T10:00:00Z"}
    before = {"reason": "NodeNotReady", "message": "Node is not ready", "lastTimestamp": "2026-11-21T09:59:59Z"}
    after = {"reason": "FailedMount", "message": "no such secret", "lastTimestamp": "2026-11-21T10:00:00Z"}
    going = pod("a-1", state={"waiting": {}})
    going["status"]["conditions"] = [ready]

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            return [{"metadata": {}, **event} for event in (before, after)]

    told = asyncio.run(complaints(cast(Kube, Events()), "ns", "a", Objects(pods={"a-1": going})))
    assert [complaint.reason for complaint in told] == ["FailedMount"]


@pytest.mark.parametrize("going", [False, True])
def test_a_claim_that_is_not_being_deleted_any_more_keeps_no_pod_away(going: bool) -> None:
    said = "create Pod a-0 in StatefulSet a failed error: pvc data-a-0 is being deleted"

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            event = {"reason": "FailedCreate", "message": said, "lastTimestamp": "2999-01-01T00:00:00Z"}
            return [{"metadata": {}, **event}]

    observed = without(observation(), "pods", "a-0")
    if going:
        observed = edited(
            observed, "claims", "data-a-0", lambda claim: claim["metadata"].update(deletionTimestamp=EARLIER)
        )
    told = asyncio.run(complaints(cast(Kube, Events()), "ns", "a", observed.objects))
    assert [complaint.message for complaint in told] == ([said] if going else [])


def test_a_node_that_has_not_read_a_new_secret_yet_is_no_complaint() -> None:
    said = 'MountVolume.SetUp failed for volume "server" : failed to sync secret cache: timed out'
    going = pod("a-1", state={"waiting": {}})

    class Events:
        async def list(self, *_: Any, **__: Any) -> list[Manifest]:
            told = [(said, "2999-01-01T00:00:00Z"), ('secret "a-server" not found', "2998-01-01T00:00:00Z")]
            return [
                {"metadata": {}, "reason": "FailedMount", "message": text, "lastTimestamp": at} for text, at in told
            ]

    told = asyncio.run(complaints(cast(Kube, Events()), "ns", "a", Objects(pods={"a-1": going})))
    assert [complaint.message for complaint in told] == ['secret "a-server" not found']
