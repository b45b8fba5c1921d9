"""Reads a cluster's PersistentVolumes. They are not watched, so they are read only while something may be due."""

from dataclasses import dataclass

import structlog

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import NAMESPACES, PODS, PVS
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.state.observation import ObservedVolumes
from etcd_operator.controllers.cluster.state.retained_volumes import recorded_claims, volume_patches
from etcd_operator.core.apiserver.served_data import is_other_data_accepted
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import CLIENT_OF, CLUSTER_ID, PURPOSE_LABEL, Names, client_labels
from etcd_operator.core.kube.retained_volumes import PersistentVolume, find_leftovers, identify_namespace
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.controller import Context

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class VolumeObserver:
    """Remembers for one cluster which reads are not needed again."""

    #: The `_digest` for which the volumes were last seen to be up to date, and the leftovers to be settled.
    _synced_digest: int | None = None
    #: A new process evaluates all clusters at once, and must do so without requests. The next evaluation catches up.
    _is_first: bool = True

    async def observe(self, context: Context, inventory: Inventory, *, refresh: bool) -> ObservedVolumes:
        """Raises `KubeError` only if a new cluster must wait for the result."""
        cluster = inventory.cluster
        is_new = cluster.status.bootstrap is None and not is_other_data_accepted(cluster)
        is_deferred = self._is_first and not refresh and not is_new
        self._is_first = False
        if not context.settings.may_use_cluster_resources:
            return ObservedVolumes(is_forbidden=True)
        has_recorder = await _has_recorder(context.cache, inventory.names)
        digest = _digest(inventory, has_recorder=has_recorder)
        if is_deferred or self._synced_digest == digest:
            return ObservedVolumes()
        try:
            volumes = await _read(context.kube, inventory, has_recorder=has_recorder)
        except Forbidden:
            return ObservedVolumes(is_forbidden=True)
        except KubeError as error:
            if is_new:
                raise
            log.info("volumes.read_failed", error=str(error))
            return ObservedVolumes()
        claimed = {claim.volume_name for claim in inventory.objects.claims.values()}
        are_settled = all(volume.is_marked_superseded and volume.name not in claimed for volume in volumes.leftovers)
        is_synced = are_settled and not volume_patches(cluster, inventory.objects, volumes)
        self._synced_digest = digest if is_synced else None
        return volumes


def _digest(inventory: Inventory, *, has_recorder: bool | None) -> int:
    claims = (claim for claim in inventory.objects.claims.values() if CLUSTER_ID in claim.annotations)
    versions = frozenset((claim.uid, claim.metadata["resourceVersion"]) for claim in claims)
    return hash((inventory.cluster.spec.storage.deletion_policy, versions, has_recorder))


async def _has_recorder(cache: WatchCache, names: Names) -> bool | None:
    if not cache.is_synced(PODS, names.namespace):
        return None
    pods = await cache.list(PODS, names.namespace, labels={CLIENT_OF: names.name, PURPOSE_LABEL: Purpose.RECORDER})
    return any(not KubeObject(pod).is_terminating for pod in pods)


async def _read(kube: Kube, inventory: Inventory, *, has_recorder: bool | None) -> ObservedVolumes:
    names = inventory.names
    namespace = KubeObject.optional(await kube.get(NAMESPACES, None, names.namespace))
    if namespace is None:
        return ObservedVolumes()
    volumes = PersistentVolume.by_name(await kube.list(PVS, None, labels=client_labels(names.namespace, names.name)))
    leftovers = tuple(find_leftovers(volumes.values(), inventory.objects.claims.values()))
    if inventory.cluster.spec.storage.deletion_policy == "Retain":
        for claim in recorded_claims(inventory.objects):
            if claim.volume_name not in volumes and (raw := await kube.get(PVS, None, claim.volume_name)):
                volumes[claim.volume_name] = PersistentVolume(raw)
    return ObservedVolumes(
        by_name=volumes,
        leftovers=leftovers,
        namespace_id=identify_namespace(namespace),
        has_recorder=None if namespace.is_terminating else has_recorder,
    )
