"""A real API server accepts the objects and the statuses that the migration controller writes in the simulator."""

import asyncio
from typing import Any

from etcd_operator.api.migration import MIGRATION_LABEL
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDMIGRATIONS, NAMESPACES
from etcd_operator.core.kube.conditions import status_manifest
from etcd_operator.core.kube.names import Manifest
from model.scenarios.builders_migration import migration_in
from model.simulator.migration_world import KUBEADM


def record_writes() -> tuple[list[Manifest], list[Manifest]]:
    """Cancel one cutover and complete another. Return the created objects, and each version of the EtcdMigration."""
    world = migration_in("Preparing", tls=True, kubeadm=KUBEADM)
    objects: dict[Any, Manifest] = {}
    versions: dict[Any, Manifest] = {}

    def record() -> None:
        assert world.migration is not None
        versions[world.status.phase, world.status.message] = world.migration
        for raw in world.store.all(None, {MIGRATION_LABEL: "m"}):
            objects[raw["metadata"]["uid"], raw["metadata"]["generation"]] = raw

    world.operator.kube.before_write = record
    world.run_to("Verifying")
    world.set_spec(confirm=None)
    world.assert_canceled()
    world.confirm()
    world.assert_completed()
    world.close()
    return list(objects.values()), list(versions.values())


def as_new_object(raw: Manifest, namespace: str) -> Manifest:
    metadata = {key: raw["metadata"].get(key) for key in ("name", "labels", "annotations", "ownerReferences")}
    content: Manifest = {key: raw[key] for key in ("apiVersion", "kind", "spec", "data") if key in raw}
    return {**content, "metadata": {**metadata, "namespace": namespace}}


async def test_objects_and_statuses_are_valid_in_a_restricted_namespace(kube: Kube, namespace: str) -> None:
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    await kube.patch(NAMESPACES, None, namespace, {"metadata": {"labels": labels}})
    objects, versions = await asyncio.to_thread(record_writes)
    kinds = {"Pod", "PersistentVolumeClaim", "NetworkPolicy", "EtcdRestore", "ApiServerBinding", "Secret"}
    assert {raw["kind"] for raw in objects} == kinds
    for raw in objects:
        await kube.create(as_new_object(raw, namespace), dry_run=True)
    migration = await kube.create(as_new_object(versions[0], namespace))
    for version in versions:
        written = await kube.apply_status(status_manifest(migration, version["status"]))
        assert written["status"] == version["status"]
    await kube.delete(ETCDMIGRATIONS, namespace, "m")
