"""Finds out whether a backup of an EtcdCluster is in progress."""

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.resources import PODS
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.status import task_containers
from etcd_operator.core.kube.names import CLIENT_OF, PURPOSE_LABEL, Names
from etcd_operator.core.kube.views import Pod


async def is_backup_running(cache: WatchCache, names: Names) -> bool:
    """Whether the watch cache has a backup pod that is working. The result is False while the watch is broken.

    A live read would not be conclusive either, because a backup can start at any time.
    """
    if not cache.is_synced(PODS, names.namespace):
        return False
    pods = await cache.list(PODS, names.namespace, labels={CLIENT_OF: names.name, PURPOSE_LABEL: Purpose.BACKUP_SAVE})
    return any(container.running for pod in pods for container in task_containers(Pod(pod)))
