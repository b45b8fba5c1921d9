"""Reads return the finished helper pods that someone else has deleted, and no other deleted pod."""

from typing import Any, cast

import pytest

from etcd_operator.clients.kube import finished_helpers
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.finished_helpers import RETRY_SECONDS, UNUSED_SECONDS
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, PODS
from etcd_operator.core.helper.pod import Purpose, helper_pod
from etcd_operator.core.kube.names import CLUSTER_LABEL, HELPER_FOR, PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.views import Pod
from support.helpers import agent_result, status_with_sidecar

DELETED = {"deletionTimestamp": "2026-01-01T00:00:00Z"}


def pod(version: int, phase: str = "Succeeded", **fields: Any) -> Manifest:
    owner = {"kind": "EtcdCluster", "name": "a", "uid": "first"}
    metadata = {"name": "p", "namespace": "ns", "uid": "u", "resourceVersion": str(version), "ownerReferences": [owner]}
    labeled = {**metadata, "labels": {CLUSTER_LABEL: "a"}, **fields}
    container = {"name": "main", "command": ["true"]}
    manifest = helper_pod(Purpose.RESTORE, "task", metadata=labeled, spec={}, containers=[container])
    return {**manifest, "status": {"phase": phase}}


class Watched:
    """A cache that watches pods and the EtcdCluster that owns them."""

    def __init__(self) -> None:
        self.now = 0.0
        self.cache = WatchCache(cast(Kube, None), clock=lambda: self.now)
        for resource in (PODS, ETCDCLUSTERS):
            self.cache.expect(resource, None)
            self.cache.set_watching(resource, None, True)
        self.set_owner("first", 1)

    def set_owner(self, uid: str, version: int, **fields: str) -> None:
        metadata = {"name": "a", "namespace": "ns", "uid": uid, "resourceVersion": str(version), **fields}
        self.cache.record(ETCDCLUSTERS, {"metadata": metadata})

    def report(self, *versions: Manifest, is_gone: bool = True) -> None:
        for raw in versions:
            self.cache.put(PODS, Entry.of(PODS, raw))
        if is_gone:
            metadata = versions[-1]["metadata"]
            self.cache.delete(PODS, ("ns", metadata["name"]), int(metadata["resourceVersion"]) + 1)

    async def phases(self, cluster: str = "a") -> list[str]:
        return [Pod(raw).phase for raw in await self.cache.list(PODS, "ns", labels={CLUSTER_LABEL: cluster})]


@pytest.fixture
def watched() -> Watched:
    return Watched()


@pytest.mark.parametrize("is_gone", [False, True])
@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
async def test_deletion_of_a_finished_pod_is_not_visible(watched: Watched, phase: str, is_gone: bool) -> None:
    watched.report(pod(1, "Running"), pod(2, phase), pod(3, phase, **DELETED), is_gone=is_gone)
    assert await watched.cache.get(PODS, "ns", "p") == pod(2, phase)
    assert (await watched.phases(), await watched.phases("b")) == ([phase], [])


@pytest.mark.parametrize(("phase", "remaining"), [("Succeeded", ["Succeeded"]), ("Failed", [])])
async def test_late_deletion_of_a_failed_pod_asks_for_a_retry(
    watched: Watched, phase: str, remaining: list[str]
) -> None:
    watched.report(pod(1, phase), is_gone=False)
    watched.now += RETRY_SECONDS + 1
    watched.report(pod(1, phase), pod(2, phase, **DELETED))
    assert await watched.phases() == remaining


async def test_pod_that_is_deleted_before_its_phase_follows_has_finished(watched: Watched) -> None:
    watched.report(pod(1) | {"status": status_with_sidecar(pod(1), agent_result({}))})
    assert await watched.phases() == ["Succeeded"]


async def test_interrupted_pod_is_not_kept(watched: Watched) -> None:
    watched.report(pod(1, "Running"), pod(2, "Running", **DELETED), pod(3, "Succeeded", **DELETED))
    assert await watched.phases() == []


async def test_pod_of_a_member_is_not_kept(watched: Watched) -> None:
    member = pod(1, "Failed")
    del member["metadata"]["labels"][PURPOSE_LABEL]
    watched.report(member)
    assert await watched.phases() == []


@pytest.mark.parametrize("is_gone", [False, True])
async def test_own_deletion_is_final_despite_late_events(watched: Watched, is_gone: bool) -> None:
    watched.report(pod(2), is_gone=is_gone)
    watched.cache.invalidate(PODS, "ns", "p")
    watched.report(pod(2), pod(3, **DELETED))
    assert await watched.phases() == []


async def test_late_result_does_not_outlive_the_next_pod(watched: Watched) -> None:
    watched.cache.record(PODS, pod(5, "Running", uid="next"))
    watched.report(pod(2))
    watched.cache.delete(PODS, ("ns", "p"), 6)
    assert await watched.phases() == []


async def test_pod_ends_with_its_owner(watched: Watched) -> None:
    watched.report(pod(2))
    watched.set_owner("second", 5)
    assert await watched.phases() == []


async def test_pod_without_owner_is_kept_only_for_a_terminating_object(watched: Watched) -> None:
    watched.report(pod(2, ownerReferences=[], annotations={HELPER_FOR: "EtcdCluster/a"}))
    assert await watched.phases() == []
    watched.set_owner("first", 5, **DELETED)
    assert await watched.phases() == ["Succeeded"]


async def test_pod_is_forgotten_only_if_it_is_not_read(watched: Watched) -> None:
    watched.report(pod(2), pod(3, name="unread"))
    watched.cache.delete(PODS, ("ns", "p"), 5)
    for _ in range(2):
        watched.now += UNUSED_SECONDS * 0.6
        assert await watched.cache.get(PODS, "ns", "p")
    assert await watched.cache.get(PODS, "ns", "unread") is None


async def test_number_of_pods_is_limited(watched: Watched, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(finished_helpers, "MAX_OBJECTS", 2)
    for number in range(3):
        watched.report(pod(10 * number + 1, name=f"p{number}"))
    assert len(await watched.phases()) == 2
