"""Finds the backups that are being restored, whose stored data must not be deleted."""

from etcd_operator.api.key_restore import AnyRestore, EtcdKeyRestore
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.api.source import Source
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, ETCDKEYRESTORES, ETCDRESTORES
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.kube.names import Manifest


def any_base_of(source: str) -> str:
    """Return a wildcard for a backup that is not selected yet. `source` is a schedule's name, or a store's URL."""
    return f"any of {source}"


async def find_backup_users(reader: Reader, namespace: str) -> dict[str, str]:
    """Return, by backup name, an unfinished restore or cluster bootstrap that uses the backup, as "KIND NAME"."""
    by_restore = await reader.scan(ETCDRESTORES, namespace, _used_by_restore)
    by_key_restore = await reader.scan(ETCDKEYRESTORES, namespace, _used_by_key_restore)
    by_cluster = await reader.scan(ETCDCLUSTERS, namespace, _used_by_bootstrap)
    return {name: user for users in (*by_cluster, *by_key_restore, *by_restore) for name, user in users.items()}


def _used_by_restore(manifest: Manifest) -> dict[str, str] | None:
    restore = EtcdRestore.model_validate(manifest)
    return None if restore.status.phase in FINISHED_RESTORE_PHASES else _sources_of(restore, restore.status.backup)


def _used_by_key_restore(manifest: Manifest) -> dict[str, str] | None:
    restore = EtcdKeyRestore.model_validate(manifest)
    selected = restore.status.source.location.name if restore.status.source else None
    return None if restore.is_finished else _sources_of(restore, selected)


def _sources_of(restore: AnyRestore, selected: str | None) -> dict[str, str]:
    source = restore.spec.from_
    names = [selected, *_named_backups(source), None if restore.status.source else _unselected_base(source)]
    return {name: f"{restore.kind} {restore.metadata.name}" for name in names if name}


def _used_by_bootstrap(cluster: Manifest) -> dict[str, str] | None:
    if (cluster.get("status") or {}).get("bootstrap"):
        return None
    source = Source.model_validate(((cluster.get("spec") or {}).get("bootstrap") or {}).get("from") or {})
    names = [*_named_backups(source), _unselected_base(source)]
    return {name: f"EtcdCluster {cluster['metadata']['name']}" for name in names if name}


def _named_backups(source: Source) -> tuple[str | None, ...]:
    return source.name, source.backup_ref.name if source.backup_ref else None


def _unselected_base(source: Source) -> str | None:
    """Return a wildcard for the base backups that a selection may pick. A named backup keeps its own segments."""
    if source.name or not source.needs_selection:
        return None
    if source.schedule_ref:
        return any_base_of(source.schedule_ref.name)
    return any_base_of(store_url(source.store)) if source.store else None
