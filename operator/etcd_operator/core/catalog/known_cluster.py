"""Reads what a selection needs from the status of an EtcdCluster. The agent gets the result, and loads no API model."""

from collections.abc import Iterable

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.core.backup.restore_history import cluster_id_entries, timeline_id_of
from etcd_operator.core.catalog.timelines import KnownCluster


def known_cluster_of(key: str, status: EtcdClusterStatus | None, accepted: Iterable[str] = ()) -> KnownCluster:
    """`status` is None if the cluster does not exist. `accepted` has the entries that its EtcdBackups record."""
    history = cluster_id_entries(status.restore_history or ()) if status else frozenset()
    cluster_id = status.bootstrap.cluster_id if status and status.bootstrap else ""
    timeline_id = timeline_id_of(cluster_id, history)
    return KnownCluster(key=key, timeline_id=timeline_id, history=tuple(sorted(history.union(accepted))))
