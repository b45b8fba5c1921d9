"""During a scale-up, it is safe to create the next pod before its member is added to etcd."""

from collections.abc import Iterator

import pytest

from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders import run_until, spec
from model.simulator.world import CLAIM, World

DELETE = {"deletionPolicy": "Delete"}


@pytest.fixture
def world() -> Iterator[World]:
    """A three-member cluster in which a fourth pod cannot be scheduled."""
    created = World()
    created.apply(spec(3, storage=DELETE))
    created.settle()
    created.kubernetes.nodes.unschedulable.add("a-3")
    yield created
    created.close()


def replicas(world: World) -> int:
    count: int = (world.store.get("StatefulSet", "a") or {})["spec"]["replicas"]
    return count


def request_early_pod(world: World) -> None:
    """Scale up until a-3 is joining and the StatefulSet includes a-4, which is not yet a member."""
    world.apply(spec(5, storage=DELETE))
    run_until(world, lambda: replicas(world) == 5)
    assert len(world.membership.members) == 4


def track_replicas(world: World, count: int) -> list[int]:
    """Reconcile `count` times, and return the StatefulSet's replicas after each."""
    counts = []
    for _ in range(count):
        world.reconcile()
        world.tick()
        counts.append(replicas(world))
    return counts


@pytest.mark.parametrize("wanted", [3, 7])
def test_pod_that_starts_too_early_is_deleted_but_keeps_its_claim(world: World, wanted: int) -> None:
    request_early_pod(world)
    world.apply(spec(7, storage=DELETE))
    assert track_replicas(world, 10)[-5:] == [4] * 5
    assert world.store.get("Pod", "a-4") is None
    created = world.store.get(CLAIM, "data-a-4")
    assert created is not None
    world.kubernetes.nodes.unschedulable.clear()
    world.apply(spec(wanted, storage=DELETE))
    world.settle()
    assert len(world.membership.voters) == len(world.store.all("Pod")) == len(world.store.all(CLAIM)) == wanted
    if wanted == 7:
        assert world.store.get(CLAIM, "data-a-4") == created | {
            "metadata": (world.store.get(CLAIM, "data-a-4") or {})["metadata"]
        }


def test_pod_that_starts_just_before_member_add_joins_normally(world: World) -> None:
    request_early_pod(world)
    world.tick()
    assert "terminated" in state_of(world.store.get("Pod", "a-4"))
    world.kubernetes.nodes.unschedulable.clear()
    world.tick()
    world.apply(spec(7, storage=DELETE))
    while len(world.membership.voters) < 7:
        world.reconcile()
        world.tick()
        waiting = [member for member in world.membership.members.values() if not member.started]
        assert len(waiting) <= 1, "one after the other"
    world.settle()
    assert not [event for event in world.operator.events if "configuration" in event]


def state_of(pod: Manifest | None) -> Manifest:
    state: Manifest = (pod or {})["status"]["containerStatuses"][0]["state"]
    return state


@pytest.mark.parametrize("size", ["8Gi", "1Gi"])
def test_no_early_pod_is_created_for_a_claim_that_has_data_or_is_too_small(world: World, size: str) -> None:
    recorded = {"externaletcd.io/cluster-id": world.cluster_id} if size == "8Gi" else {}
    labels = {} if recorded else {"externaletcd.io/cluster": "a"}
    metadata = {"name": "data-a-4", "namespace": "ns", "annotations": recorded, "labels": labels}
    resources = {"requests": {"storage": size}}
    claim_spec = {"accessModes": ["ReadWriteOnce"], "resources": resources}
    world.store.create({"kind": CLAIM, "metadata": metadata, "spec": claim_spec, "status": {"phase": "Pending"}})
    world.apply(spec(5, storage=DELETE))
    assert max(track_replicas(world, 20)) == 4
    assert len(world.membership.members) == 4


@pytest.mark.parametrize("meanwhile", ["nothing", "paused", "restart"])
def test_early_claim_is_deleted_when_scale_up_is_canceled(world: World, meanwhile: str) -> None:
    request_early_pod(world)
    world.tick()
    assert world.store.get(CLAIM, "data-a-4") is not None
    options = {"snapshotCount": 5} if meanwhile == "restart" else {}
    if meanwhile != "nothing":
        world.apply(spec(5, storage=DELETE, paused=meanwhile == "paused", options=options))
        track_replicas(world, 5)
    world.apply(spec(3, storage=DELETE, options=options))
    world.kubernetes.nodes.unschedulable.clear()
    world.settle()
    assert [claim["metadata"]["name"] for claim in world.store.all(CLAIM)] == ["data-a-0", "data-a-1", "data-a-2"]
