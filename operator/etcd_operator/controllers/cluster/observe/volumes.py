"""Reads a cluster's PersistentVolumes. They are not watched, so they are read only while something may be due."""

from dataclasses import dataclass

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import NAMESPACES, PVS
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.state.observation import ObservedVolumes
from etcd_operator.controllers.cluster.state.retained_volumes import recorded_claims, volume_patches
from etcd_operator.core.apiserver.served_data import is_other_data_accepted
from etcd_operator.core.kube.names import client_labels
from etcd_operator.core.kube.retained_volumes import PersistentVolume, find_leftovers, identify_namespace
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class VolumeObserver:
    """Remembers for one cluster which reads are not needed again."""

    #: The `_digest` for which the volumes were last seen to be up to date.
    _synced_digest: int | None = None
    #: A new process evaluates all clusters at once, and must do so without requests. The next evaluation catches up.
    _is_first: bool = True

    async def observe(self, kube: Kube, settings: Settings, inventory: Inventory, *, refresh: bool) -> ObservedVolumes:
        """Raises `KubeError` only if a new cluster must wait for the result."""
        cluster = inventory.cluster
        is_new = cluster.status.bootstrap is None and not is_other_data_accepted(cluster)
        is_deferred = self._is_first and not refresh and not is_new
        self._is_first = False
        if not settings.may_use_cluster_resources:
            return ObservedVolumes(is_forbidden=True)
        if is_deferred or self._synced_digest == _digest(inventory):
            return ObservedVolumes()
        try:
            volumes = await _read(kube, inventory)
        except Forbidden:
            return ObservedVolumes(is_forbidden=True)
        except KubeError as error:
            if is_new:
                raise
            log.info("volumes.read_failed", error=str(error))
            return ObservedVolumes()
        are_marked = all(volume.is_marked_superseded for volume in volumes.leftovers)
        is_synced = are_marked and not volume_patches(cluster, inventory.objects, volumes)
        self._synced_digest = _digest(inventory) if is_synced else None
        return volumes


def _digest(inventory: Inventory) -> int:
    versions = frozenset((claim.uid, claim.metadata["resourceVersion"]) for claim in recorded_claims(inventory.objects))
    return hash((inventory.cluster.spec.storage.deletion_policy, versions))


async def _read(kube: Kube, inventory: Inventory) -> ObservedVolumes:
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
    return ObservedVolumes(by_name=volumes, leftovers=leftovers, namespace_id=identify_namespace(namespace))
