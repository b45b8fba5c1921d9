"""Reads an EtcdBackupSchedule's EtcdCluster and EtcdBackups."""

from datetime import datetime

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.api.schedule import SCHEDULE_LABEL, EtcdBackupSchedule
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDCLUSTERS, PODS
from etcd_operator.controllers.schedule.plan.backups import parse_backup_record, sort_backups
from etcd_operator.controllers.schedule.plan.store_check import store_check_task
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.kube.names import Manifest


async def observe(reader: Reader, raw: Manifest, now: datetime) -> Observation:
    """Parse the schedule, and read the status of its EtcdCluster and its backups."""
    schedule = EtcdBackupSchedule.model_validate(raw)
    namespace, cluster_name = schedule.metadata.namespace, schedule.spec.cluster_ref.name
    cluster = await reader.get(ETCDCLUSTERS, namespace, cluster_name)
    cluster_status = EtcdClusterStatus.model_validate((cluster or {}).get("status") or {})

    def parse_own_backup(manifest: Manifest) -> BackupRecord | None:
        """An earlier schedule with this name may have backed up a different EtcdCluster. Ignore those backups."""
        return parse_backup_record(manifest) if manifest["spec"]["clusterRef"]["name"] == cluster_name else None

    labels = {SCHEDULE_LABEL: schedule.metadata.name}
    backups = await reader.scan(ETCDBACKUPS, namespace, parse_own_backup, labels=labels)
    return Observation(
        schedule=schedule,
        raw=raw,
        at=now,
        backups=sort_backups(backups, now),
        cluster=cluster_status,
        has_cluster=cluster is not None,
        store_check=await _find_store_check(reader, schedule, cluster),
    )


async def _find_store_check(reader: Reader, schedule: EtcdBackupSchedule, cluster: Manifest | None) -> StoreRun | None:
    """Return the test of the store if it is needed or still has a pod. See `observe_store_run` for its state."""
    task = store_check_task(schedule, EtcdClusterSpec.model_validate((cluster or {}).get("spec") or {}))
    is_needed = not schedule.spec.suspend and schedule.status.checked_store != task.id
    if is_needed or await reader.get(PODS, schedule.metadata.namespace, task.name):
        return StoreRun(owner=schedule, task=task)
    return None
