"""Client Secrets are copied only to namespaces that opt in, and are cleaned up despite operator crashes."""

from collections.abc import Iterator
from typing import cast

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.observe.clients import CLIENT_CACHE_TTL_SECONDS
from etcd_operator.core.kube.names import ACCEPTS_CLIENTS, CLIENT_COPIES_FINALIZER
from model.simulator.operator import Fault
from model.simulator.world import World
from support.manifests import secret_data

COPY = "ns.a-client-web"
CLIENTS = [{"name": "web", "namespaces": ["shop"]}]
FAULTS = cast(list[Fault], ["crash before", "crash after", "fail before", "fail after"])


def spec(clients: object = CLIENTS) -> EtcdClusterSpec:
    return EtcdClusterSpec.model_validate(
        {"members": 1, "clients": clients, "accessControl": {"allowRootForBindings": True}}
    )


@pytest.fixture
def world() -> Iterator[World]:
    created = World()
    created.store.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    set_opt_in(created)
    created.apply(spec())
    yield created
    created.close()


def set_opt_in(world: World, *, agrees: bool = True) -> None:
    value = "ns" if agrees else None
    world.store.patch("Namespace", "shop", {"metadata": {"labels": {ACCEPTS_CLIENTS: value}}})
    world.tick(CLIENT_CACHE_TTL_SECONDS)  # No watch reports the label.


def has_client_finalizer(world: World) -> bool:
    assert world.cluster is not None
    return CLIENT_COPIES_FINALIZER in (world.cluster["metadata"].get("finalizers") or [])


def has_copy(world: World) -> bool:
    return world.store.get("Secret", COPY) is not None


def run(world: World, fault: Fault, at: int) -> None:
    """Reconcile until steady state, with the fault at write number `at`. 0 injects no fault."""
    for _ in range(6):
        writes = world.reconcile({at: fault} if at > 0 else {})
        at -= len(writes)
        world.tick()
        assert has_client_finalizer(world) or not has_copy(world) if world.cluster else not has_copy(world)
    if world.cluster:
        world.settle()


def test_client_secret_is_copied_to_another_namespace_once(world: World) -> None:
    world.settle()
    assert secret_data(world.store.get("Secret", COPY)) == secret_data(world.store.get("Secret", "a-client-web"))
    assert has_client_finalizer(world)
    world.operator.restart()
    assert [world.reconcile() for _ in range(3)] == [[], [], []]


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("at", [1, 2, 3])
def test_opt_out_and_opt_in_survive_any_fault(world: World, fault: Fault, at: int) -> None:
    world.settle()
    set_opt_in(world, agrees=False)
    run(world, fault, at)
    assert (has_copy(world), has_client_finalizer(world)) == (False, False)
    assert world.has_condition_reason("ClientSecretSyncFailed")
    set_opt_in(world)
    run(world, fault, at)
    assert (has_copy(world), has_client_finalizer(world)) == (True, True)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("at", [1, 2, 3])
def test_removing_a_client_deletes_its_secret_and_the_copy(world: World, fault: Fault, at: int) -> None:
    world.settle()
    world.apply(spec([]))
    run(world, fault, at)
    assert (has_copy(world), has_client_finalizer(world)) == (False, False)
    assert world.store.get("Secret", "a-client-web") is None


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("at", [1, 2])
def test_deleting_the_cluster_deletes_secret_copies(world: World, fault: Fault, at: int) -> None:
    world.settle()
    world.delete("EtcdCluster", "a")
    assert world.cluster is not None
    run(world, fault, at)
    assert world.cluster is None
    assert not has_copy(world)


def test_cluster_deleted_before_first_copy_leaves_no_copy(world: World) -> None:
    for _ in range(60):
        if has_client_finalizer(world):
            break
        world.reconcile()
        world.tick()
    assert has_client_finalizer(world)
    world.delete("EtcdCluster", "a")
    run(world, "crash after", 0)
    assert world.cluster is None
    assert not has_copy(world)
