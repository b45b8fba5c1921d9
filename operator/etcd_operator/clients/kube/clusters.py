"""Reads the etcd that a backup, a schedule or a key restore refers to."""

from etcd_operator.api.base import EtcdReference
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.unmanaged import UnmanagedEtcd
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.core.backup.unmanaged import cluster_view


async def read_cluster(reader: Reader, namespace: str, reference: EtcdReference) -> EtcdCluster | None:
    """Return the EtcdCluster or the view of the UnmanagedEtcd, or None if it does not exist. Raises `KubeError`."""
    raw = await reader.get(OWN_KINDS[reference.kind], namespace, reference.name)
    if raw is None:
        return None
    if reference.kind == "UnmanagedEtcd":
        return cluster_view(UnmanagedEtcd.model_validate(raw))
    return EtcdCluster.model_validate(raw)
