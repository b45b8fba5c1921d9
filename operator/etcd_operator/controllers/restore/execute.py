"""Carrying out what a restore needs, each write guarded against edits in between.

I/O with Kubernetes; decides nothing.
"""

import contextlib
from dataclasses import replace

from etcd_operator.api import RESTORE_ANNOTATION, SAFETY_SNAPSHOT_LABEL, EtcdBackup, RestoreRequest, RestoreSource
from etcd_operator.clients.kube import Conflict, Kube, Manifest, NotFound
from etcd_operator.clients.kube.annotations import ensure_annotation
from etcd_operator.clients.kube.finalizers import keep_finalizer
from etcd_operator.clients.kube.resources import ETCDCLUSTERS
from etcd_operator.controllers.restore.plan import TakeSnapshot
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.restorable import as_damaged
from etcd_operator.core.kube.conditions import as_json, status_manifest
from etcd_operator.core.kube.names import FINISHED_REQUEST, GROUP, MADE_BY, RESTORE_FINALIZER


class Hands:
    """What a restore's rounds may write."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube

    async def keep_finalizer(self, observed: Observation, *, wanted: bool) -> bool:
        """Have our finalizer on the restore just while it can be withdrawn; whether that was a change."""
        return await keep_finalizer(self._kube, observed.raw, RESTORE_FINALIZER, wanted=wanted)

    async def mark_finished(self, observed: Observation) -> Observation:
        """Record on the EtcdRestore that its request has finished, and return the updated observation."""
        raw = await ensure_annotation(self._kube, observed.raw, FINISHED_REQUEST, observed.restore.request_id)
        return replace(observed, raw=raw)

    async def ask(self, seen: Observation, request: RestoreRequest) -> None:
        """Ask the EtcdCluster; raises `Conflict` when it changed since it was read, maybe by another's request."""
        await self._annotate(seen, request.model_dump_json(by_alias=True, exclude_none=True))

    async def withdraw(self, observed: Observation) -> None:
        """Take the request back; raises `Conflict` like `ask`: the members may have begun to change."""
        await self._annotate(observed, None)

    async def _annotate(self, observed: Observation, value: str | None) -> None:
        assert observed.cluster is not None
        metadata = observed.cluster.metadata
        told = {"resourceVersion": metadata.resource_version, "annotations": {RESTORE_ANNOTATION: value}}
        await self._kube.patch(ETCDCLUSTERS, metadata.namespace, metadata.name, {"metadata": told}, kind="merge")

    async def take_snapshot(self, observed: Observation, step: TakeSnapshot) -> None:
        """Create the EtcdBackup of what the etcd has now; one that is there already is the one."""
        assert isinstance(observed.source, RestoreSource)
        await self._create(safety_snapshot(observed, observed.source, step.name))

    async def give_up_backup(self, observed: Observation, backup: Manifest) -> None:
        """Have an EtcdBackup tell that it is damaged: no schedule counts it as good then, and no restore takes it."""
        new = as_damaged(EtcdBackup.model_validate(backup), observed.damage, observed.at)
        with contextlib.suppress(NotFound):  # it was deleted meanwhile
            await self._kube.apply_status(status_manifest(backup, as_json(new)))

    async def create_cluster(self, observed: Observation, source: RestoreSource) -> None:
        """Create the EtcdCluster that begins with the backup."""
        await self._create(new_cluster(observed, source))

    async def _create(self, manifest: Manifest) -> None:
        try:
            await self._kube.create(manifest)
        except Conflict as error:
            if not error.already_exists:
                raise


def safety_snapshot(observed: Observation, source: RestoreSource, name: str) -> Manifest:
    """The EtcdBackup of what the etcd has before it is restored, in the store that the backup is from.

    It has no owner and no end: only a person knows when what was there before is not needed any more.
    """
    store = source.location.store.model_dump(by_alias=True, exclude_none=True, mode="json")
    return {
        "apiVersion": f"{GROUP}/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {
            "name": name,
            "namespace": observed.restore.metadata.namespace,
            "labels": {SAFETY_SNAPSHOT_LABEL: observed.restore.metadata.name},
        },
        "spec": {"clusterRef": {"name": observed.cluster_name}, "store": store},
    }


def new_cluster(observed: Observation, source: RestoreSource) -> Manifest:
    """The EtcdCluster of `spec.newCluster`, to begin with the backup. It outlives the restore: nobody owns it."""
    wanted = observed.restore.spec.new_cluster
    assert wanted is not None
    location = source.location.model_dump(by_alias=True, exclude_none=True, mode="json")
    return {
        "apiVersion": f"{GROUP}/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": {
            "name": wanted.name,
            "namespace": observed.restore.metadata.namespace,
            "annotations": {MADE_BY: observed.restore.request_id},
        },
        "spec": {**wanted.spec, "bootstrap": {"from": {"location": location}}},
    }
