"""Finds the backups that are being restored, whose stored data must not be deleted."""

from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, ETCDRESTORES
from etcd_operator.core.kube.names import Manifest


async def find_backup_users(reader: Reader, namespace: str) -> dict[str, str]:
    """Return, by backup name, an unfinished restore or cluster bootstrap that uses the backup, as "KIND NAME"."""
    by_restore = await reader.scan(ETCDRESTORES, namespace, _used_by_restore)
    by_cluster = await reader.scan(ETCDCLUSTERS, namespace, _used_by_bootstrap)
    return {name: user for users in (*by_cluster, *by_restore) for name, user in users.items()}


def _used_by_restore(manifest: Manifest) -> dict[str, str] | None:
    restore = EtcdRestore.model_validate(manifest)
    if restore.status.phase in FINISHED_RESTORE_PHASES:
        return None
    source = restore.spec.from_
    names = [restore.status.backup, *(entry.name for entry in (source.backup_ref, source.location) if entry)]
    return {name: f"EtcdRestore {restore.metadata.name}" for name in names if name}


def _used_by_bootstrap(cluster: Manifest) -> dict[str, str] | None:
    if (cluster.get("status") or {}).get("bootstrap"):
        return None
    source = ((cluster.get("spec") or {}).get("bootstrap") or {}).get("from") or {}
    names = [(source.get(field) or {}).get("name") for field in ("backupRef", "location")]
    return {name: f"EtcdCluster {cluster['metadata']['name']}" for name in names if name}
