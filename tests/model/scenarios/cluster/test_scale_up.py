"""The two members of a scale-up get their volumes together, and their joins overlap."""

from collections.abc import Callable, Iterator

import pytest

from etcd_operator.core.kube.names import REPLACE_VOLUME
from model.scenarios.builders import condition, run, spec
from model.simulator.world import World


@pytest.fixture
def world() -> Iterator[World]:
    """A cluster that is about to grow from three members to five."""
    created = World()
    created.apply(spec(3, storage={"deletionPolicy": "Delete"}))
    created.settle()
    created.etcd.join_steps = 1000
    created.apply(spec(5, storage={"deletionPolicy": "Delete"}))
    yield created
    created.close()


def reaches(world: World, condition: Callable[[], bool]) -> bool:
    for _ in range(20):
        for _ in range(4):
            world.reconcile()
        world.tick()
        if condition():
            return True
    return False


def count_members(world: World) -> int:
    (leader,) = world.etcd.leaders.values()
    return len(leader.data.membership.members)


def count_claims(world: World) -> int:
    return len(list(world.store.all("PersistentVolumeClaim")))


def test_second_learner_starts_before_the_first_serves_clients(world: World) -> None:
    assert reaches(world, lambda: count_claims(world) == 5)
    assert count_members(world) == 4
    assert reaches(world, lambda: "a-4" in world.etcd.processes)
    assert world.etcd.processes["a-3"].silent_steps


def test_second_learner_waits_while_the_first_may_serve_an_old_member_list(world: World) -> None:
    world.etcd.on_start = lambda process: setattr(process, "lagging", True)
    assert not reaches(world, lambda: count_members(world) == 5)
    assert "a-3" in world.etcd.processes


def test_withdrawn_scale_up_leaves_no_volume(world: World) -> None:
    assert reaches(world, lambda: count_claims(world) == 5)
    world.apply(spec(3, storage={"deletionPolicy": "Delete"}))
    world.settle()
    assert (count_members(world), count_claims(world)) == (3, 3)


def test_no_pod_mounts_a_foreign_claim_in_advance(world: World) -> None:
    while count_members(world) == 3:
        world.reconcile()
    metadata = {"name": "data-a-4", "namespace": "ns", "labels": {"app": "other"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    world.store.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim})
    assert not reaches(world, lambda: world.store.get("Pod", "a-4") is not None)


def test_exit_of_the_early_pod_is_not_reported_as_a_fault(world: World) -> None:
    world.etcd.on_start = lambda process: setattr(process, "lagging", process.name == "a-3")
    assert not reaches(world, lambda: count_members(world) == 5)
    world.etcd.end_faults()
    world.etcd.processes["a-3"].silent_steps = 0
    for _ in range(15):
        world.tick()
        world.reconcile()
        assert world.cluster is not None
        assert world.cluster["status"]["phase"] == "Scaling"
    assert "a-4" in world.etcd.processes


def fail_node_of(world: World, member: str) -> None:
    """Fail the member's node, and evict its pod as Kubernetes does. The pod stays terminating."""
    pod = world.store.get("Pod", member)
    assert pod is not None
    world.kubernetes.fail_node(pod["spec"]["nodeName"])
    world.store.delete("Pod", member)


def fail_node_of_early_pod(world: World) -> None:
    world.etcd.join_steps = 0
    assert reaches(world, lambda: count_claims(world) == 5)
    fail_node_of(world, "a-4")


def test_status_names_the_failed_node_of_a_learner(world: World) -> None:
    fail_node_of_early_pod(world)
    assert reaches(world, lambda: count_members(world) == 5)
    run(world, 3)
    assert "Its node n4 is not ready" in condition(world, "Progressing")["message"]


def test_learner_on_a_failed_node_is_replaced_on_request(world: World) -> None:
    fail_node_of_early_pod(world)
    run(world, 20)
    world.apply(spec(5))
    claim = world.store.get("PersistentVolumeClaim", "data-a-4")
    assert claim is not None
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {REPLACE_VOLUME: f"{claim['metadata']['uid']}/1"}}})
    run(world, 60, until=lambda: "a-4" in world.etcd.processes)
    assert "a-4" in world.etcd.processes


def test_learner_on_a_failed_node_moves_when_its_claim_is_deleted(world: World) -> None:
    fail_node_of_early_pod(world)
    run(world, 20)
    world.store.delete("PersistentVolumeClaim", "data-a-4")
    run(world, 60, until=lambda: "a-4" in world.etcd.processes)
    assert "a-4" in world.etcd.processes


def test_scale_up_waits_until_the_replacement_for_a_failed_node_has_started(world: World) -> None:
    """A listed member without an address would keep the replacement from starting."""
    world.etcd.join_steps = 0
    fail_node_of(world, "a-0")
    world.apply(spec(5, healing={"replaceAfter": "2m"}))
    for _ in range(200):
        world.reconcile()
        if count_members(world) > 3:
            break
        world.tick()
    assert count_members(world) > 3
    assert "a-0" in world.etcd.processes
