"""Counts the leftover PersistentVolumes for a metric. No reconcile can, because they outlive their EtcdCluster."""

import asyncio

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.resources import PVS
from etcd_operator.core.kube.names import CLIENT_CLUSTER, Manifest
from etcd_operator.core.kube.retained_volumes import PersistentVolume, classify_released
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

COUNT_INTERVAL_SECONDS = 60.0


async def count_leftovers(kube: Kube, settings: Settings, metrics: Metrics) -> None:
    """Run until canceled. After a failed request, the metric keeps its values."""

    def is_counted(raw: Manifest) -> bool:
        volume = PersistentVolume(raw)
        is_watched = not settings.watch_namespaces or volume.cluster[0] in settings.watch_namespaces
        return is_watched and volume.released_at is not None

    while True:
        try:
            if settings.may_use_cluster_resources:
                listed = await kube.list(PVS, None, selector=CLIENT_CLUSTER, keep=is_counted)
                released = classify_released(map(PersistentVolume, listed))
                metrics.record_leftover_volumes((*volume.cluster, state.value) for volume, state in released)
        except KubeError as error:
            log.info("volumes.count_failed", error=str(error))
        await asyncio.sleep(COUNT_INTERVAL_SECONDS)
