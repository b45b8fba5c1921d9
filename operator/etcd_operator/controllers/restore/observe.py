"""Reads an EtcdRestore and its dependencies from Kubernetes. Never contacts etcd or a backup store."""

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
    """Reads EtcdRestores."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube

    async def seen(self, namespace: str, name: str) -> Observation | None:
        """Read the restore and its dependencies. Return None if it does not exist, or is finished and finalized."""
        raw = await self._kube.get(ETCDRESTORES, namespace, name)
        restore = EtcdRestore.model_validate(raw) if raw else None
        if raw is None or restore is None:
            return None
        if is_over(restore) and is_marked_finished(restore) and RESTORE_FINALIZER not in restore.metadata.finalizers:
            return None
        source = await self._source(restore)
        observed = Observation(restore=restore, raw=raw, at=datetime.now(UTC), cluster=None, source=source)
        cluster = await self._kube.get(ETCDCLUSTERS, namespace, observed.cluster_name)
        if cluster is None:
            return observed
        observed = replace(observed, cluster=EtcdCluster.model_validate(cluster))
        observed = replace(observed, condemned=await self._condemned(observed))
        if restore.spec.new_cluster or (observed.request and not restore.spec.rollback):
            return observed  # From here on, only the EtcdCluster matters.
        # A rollback uses the recorded name. The derived name depends on the cluster ID, which the restore changed.
        recorded_name = restore.status.safety_snapshot if restore.spec.rollback else None
        snapshot = await self._kube.get(ETCDBACKUPS, namespace, recorded_name or observed.snapshot_name)
        return replace(
            observed,
            snapshot=snapshot_of(EtcdBackup.model_validate(snapshot)) if snapshot else None,
            holder=await self._holder(observed),
        )

    async def _source(self, restore: EtcdRestore) -> RestoreSource | Obstacle:
        """Return the source recorded in the status, or else resolve `spec.from`."""
        source, namespace = restore.spec.from_, restore.metadata.namespace
        if restore.status.source:
            return restore.status.source
        if source.location:
            return RestoreSource(location=source.location)
        reference = source.backup_ref
        if source.schedule_ref:
            last_backup = await self._last_of(namespace, source.schedule_ref.name)
            if isinstance(last_backup, Obstacle):
                return last_backup
            reference = last_backup
        assert reference is not None, "the API server lets no restore through that names no backup"
        raw = await self._kube.get(ETCDBACKUPS, namespace, reference.name)
        return source_of(EtcdBackup.model_validate(raw)) if raw else not_there("EtcdBackup", reference.name)

    async def _last_of(self, namespace: str, name: str) -> LocalObjectReference | Obstacle:
        """Return the last good backup according to the schedule's status."""
        raw = await self._kube.get(ETCDBACKUPSCHEDULES, namespace, name)
        if raw is None:
            return not_there("EtcdBackupSchedule", name)
        last = EtcdBackupSchedule.model_validate(raw).status.last_backup
        return LocalObjectReference(name=last.name) if last else nothing_good_yet(name)

    async def _condemned(self, observed: Observation) -> Manifest | None:
        """See `Observation.damaged_backup`. The digest rules out a different backup that has the same name."""
        if not observed.damage or not isinstance(observed.source, RestoreSource):
            return None
        raw = await self._kube.get(ETCDBACKUPS, observed.restore.metadata.namespace, observed.source.location.name)
        status = EtcdBackup.model_validate(raw).status if raw else None
        is_same_backup = (
            status
            and status.state == "Complete"
            and status.snapshot_sha256
            and status.snapshot_sha256 == observed.source.sha256
        )
        return raw if is_same_backup else None

    async def _holder(self, observed: Observation) -> str:
        """Describe the other restore that the EtcdCluster is processing, or return "" if there is none."""
        assert observed.cluster is not None
        other_ids = others_of(observed.cluster, observed.id)
        if not other_ids:
            return ""
        manifests = await self._kube.list(ETCDRESTORES, observed.restore.metadata.namespace)
        restores = map(EtcdRestore.model_validate, manifests)
        return holder(observed.cluster, other_ids, {restore.request_id: restore.metadata.name for restore in restores})
