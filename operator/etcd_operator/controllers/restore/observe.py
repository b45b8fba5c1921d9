"""Reading what a restore is judged by. I/O with Kubernetes; nothing is asked of any etcd or store.

Of a restore that is over nothing but itself is read.
"""

from dataclasses import replace
from datetime import UTC, datetime

from etcd_operator.api import (
    EtcdBackup,
    EtcdBackupSchedule,
    EtcdCluster,
    EtcdRestore,
    LocalObjectReference,
    RestoreSource,
)
from etcd_operator.clients.kube import Kube, Manifest
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDBACKUPSCHEDULES, ETCDCLUSTERS, ETCDRESTORES
from etcd_operator.controllers.restore.state import (
    Observation,
    holder,
    is_marked_finished,
    is_over,
    nothing_good_yet,
    others_of,
    snapshot_of,
)
from etcd_operator.core.backup.restorable import Obstacle, not_there, source_of
from etcd_operator.core.kube.names import RESTORE_FINALIZER


class Observer:
    """Reads for the controller."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube

    async def seen(self, namespace: str, name: str) -> Observation | None:
        """The restore with all that it depends on; `None` when it is gone, or over."""
        raw = await self._kube.get(ETCDRESTORES, namespace, name)
        restore = EtcdRestore.model_validate(raw) if raw else None
        if raw is None or restore is None:
            return None
        if is_over(restore) and is_marked_finished(restore) and RESTORE_FINALIZER not in restore.metadata.finalizers:
            return None
        source = await self._source(restore)
        found = Observation(restore=restore, raw=raw, at=datetime.now(UTC), cluster=None, source=source)
        cluster = await self._kube.get(ETCDCLUSTERS, namespace, found.cluster_name)
        if cluster is None:
            return found
        found = replace(found, cluster=EtcdCluster.model_validate(cluster))
        found = replace(found, condemned=await self._condemned(found))
        if restore.spec.new_cluster or (found.request and not restore.spec.rollback):
            return found  # from now on nothing but the EtcdCluster counts
        # On the way back it is the one that was made before the restore; the etcd is another one since.
        made = restore.status.safety_snapshot if restore.spec.rollback else None
        snapshot = await self._kube.get(ETCDBACKUPS, namespace, made or found.snapshot_name)
        return replace(
            found,
            snapshot=snapshot_of(EtcdBackup.model_validate(snapshot)) if snapshot else None,
            holder=await self._holder(found),
        )

    async def _source(self, restore: EtcdRestore) -> RestoreSource | Obstacle:
        """The backup that the status tells, or else the one that is meant now."""
        said, namespace = restore.spec.from_, restore.metadata.namespace
        if restore.status.source:
            return restore.status.source
        if said.location:
            return RestoreSource(location=said.location)
        reference = said.backup_ref
        if said.schedule_ref:
            found = await self._last_of(namespace, said.schedule_ref.name)
            if isinstance(found, Obstacle):
                return found
            reference = found
        assert reference is not None, "the API server lets no restore through that names no backup"
        raw = await self._kube.get(ETCDBACKUPS, namespace, reference.name)
        return source_of(EtcdBackup.model_validate(raw)) if raw else not_there("EtcdBackup", reference.name)

    async def _last_of(self, namespace: str, name: str) -> LocalObjectReference | Obstacle:
        """The last good backup of a schedule, as that tells it."""
        raw = await self._kube.get(ETCDBACKUPSCHEDULES, namespace, name)
        if raw is None:
            return not_there("EtcdBackupSchedule", name)
        last = EtcdBackupSchedule.model_validate(raw).status.last_backup
        return LocalObjectReference(name=last.name) if last else nothing_good_yet(name)

    async def _condemned(self, observed: Observation) -> Manifest | None:
        """See `Seen.condemned`. One that was made anew under the name, or lies elsewhere, has another digest."""
        if not observed.damage or not isinstance(observed.source, RestoreSource):
            return None
        raw = await self._kube.get(ETCDBACKUPS, observed.restore.metadata.namespace, observed.source.location.name)
        told = EtcdBackup.model_validate(raw).status if raw else None
        same = (
            told
            and told.state == "Complete"
            and told.snapshot_sha256
            and told.snapshot_sha256 == observed.source.sha256
        )
        return raw if same else None

    async def _holder(self, observed: Observation) -> str:
        """Whose restore the EtcdCluster is busy with, in words; empty where it is not."""
        assert observed.cluster is not None
        others = others_of(observed.cluster, observed.id)
        if not others:
            return ""
        listed = await self._kube.list(ETCDRESTORES, observed.restore.metadata.namespace)
        restores = map(EtcdRestore.model_validate, listed)
        return holder(observed.cluster, others, {restore.request_id: restore.metadata.name for restore in restores})
