"""Creates and deletes the objects of restore scenarios."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.controllers.restore.controller import EtcdRestoreController
from etcd_operator.core.kube import names as n
from etcd_operator.runtime.controller import Key
from model.simulator.operator import StoreKube
from model.simulator.world import World
from support.fakes.context import make_context


def from_backup(name: str) -> dict[str, object]:
    return {"from": {"store": {"s3": {"bucket": "b"}}, "name": name}}


def restore_manifest(name: str, backup: str = "old", **fields: Any) -> n.Manifest:
    source = {"store": {"s3": {"bucket": "b"}}, "name": backup}
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdRestore",
        "metadata": {"name": name, "namespace": "ns"},
        "spec": {"from": source, "safetySnapshot": False, "clusterRef": {"name": "a"}, **fields},
    }


def rollback_manifest(name: str = "undo", before: str = "one", **fields: Any) -> n.Manifest:
    fields["from"] = {"beforeRestore": before}
    return restore_manifest(name, **fields)


def reconcile_restores(world: World) -> bool:
    """Run the EtcdRestore controller until it waits, and return whether it wrote anything."""
    kube = StoreKube(world.store, lambda: None)
    events = cast(EventRecorder, SimpleNamespace(emit=lambda *_: None))
    controller = EtcdRestoreController(make_context(kube, events=events, clock=world.operator.context.clock))
    for restore in world.store.all("EtcdRestore"):
        for _ in range(4):
            asyncio.run(controller.reconcile(Key("EtcdRestore", "ns", restore["metadata"]["name"]), changed=True))
    return bool(kube.writes)


def settle(world: World) -> None:
    reconcile_restores(world)
    for _ in range(10):
        world.settle()
        if not reconcile_restores(world):
            return
    raise AssertionError("the restores do not reach a steady state")


def create(world: World, *manifests: n.Manifest) -> None:
    for manifest in manifests:
        world.store.create(manifest)
    settle(world)


def delete_restores(world: World) -> None:
    for restore in world.store.all("EtcdRestore"):
        world.store.remove(restore)


def delete_all_but_volumes(world: World) -> None:
    delete_restores(world)
    world.delete("EtcdCluster", "a")
    world.settle()
