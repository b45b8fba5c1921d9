"""Reading what a restore needs to be judged, and only while there is one: the backup, and the keys that came of it."""

import asyncio
from collections.abc import Callable, Mapping

from etcd_operator.api import EtcdBackup, EtcdCluster, RestoreRequest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.probe import compare
from etcd_operator.clients.kube import Kube
from etcd_operator.clients.kube.resources import ETCDBACKUPS
from etcd_operator.controllers.cluster.resources.restore_records import BOOTSTRAP
from etcd_operator.controllers.cluster.state.observation import Objects, RestoredKeys
from etcd_operator.controllers.cluster.state.records.cluster import annotations
from etcd_operator.core.backup.restorable import Obstacle, not_there, request_for, source_of
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Answer, Endpoint, KeyHash
from etcd_operator.core.kube.names import RESTORE, RESTORED


def concerns_restore(cluster: EtcdCluster, objects: Objects) -> bool:
    """Whether a restore is asked for or under way."""
    begins = cluster.status.bootstrap is None and cluster.spec.bootstrap.from_ is not None
    recorded = any(RESTORE in annotations(each) for each in objects.config_maps.values())
    return begins or recorded or RESTORE in cluster.metadata.annotations


def awaited_backup(cluster: EtcdCluster) -> str:
    """The name of the EtcdBackup that an etcd is to begin with; empty where it names none, or has begun."""
    source = cluster.spec.bootstrap.from_
    if cluster.status.bootstrap is not None or source is None or source.backup_ref is None:
        return ""
    return source.backup_ref.name


class RestoreObserver:
    """Reads for the restores of one operator's clusters."""

    def __init__(self, kube: Kube, etcd: EtcdClient) -> None:
        self._kube = kube
        self._etcd = etcd
        #: By cluster: the comparison of its members' keys that is under way.
        self._compared: dict[tuple[str, str], asyncio.Task[RestoredKeys]] = {}

    async def backup(self, cluster: EtcdCluster) -> tuple[RestoreRequest | None, Obstacle | None]:
        """The backup that `spec.bootstrap.from` refers to, of an etcd that has not begun; or why there is none."""
        if not (name := awaited_backup(cluster)):
            return None, None
        raw = await self._kube.get(ETCDBACKUPS, cluster.metadata.namespace, name)
        found = source_of(EtcdBackup.model_validate(raw)) if raw else not_there("EtcdBackup", name)
        return (None, found) if isinstance(found, Obstacle) else (request_for(found, request=BOOTSTRAP), None)

    async def restored_keys(
        self,
        cluster: EtcdCluster,
        objects: Objects,
        answers: Mapping[str, Answer],
        endpoints: Callable[[], Mapping[str, Endpoint]],
    ) -> RestoredKeys | None:
        """What members that were just restored have; `None` while they are not all there, or hash their keys.

        Raises `EtcdError` if etcd denies access.
        """
        key = (cluster.metadata.namespace, cluster.metadata.name)
        records = (annotations(each).get(RESTORED, "") for each in objects.config_maps.values())
        checked = any('"state":"Starting"' in record for record in records)
        reports = [answer.status for answer in answers.values() if answer.status and answer.linearizable]
        if not checked or not reports or len(reports) < len(objects.pods):
            if (stale := self._compared.pop(key, None)) is not None:
                stale.cancel()
            return None
        if key not in self._compared:
            revision = min(report.revision for report in reports)
            self._compared[key] = asyncio.create_task(self._compare(endpoints(), revision))
        task = self._compared[key]
        await asyncio.wait({task}, timeout=1.0)
        return self._compared.pop(key).result() if task.done() else None

    async def _compare(self, endpoints: Mapping[str, Endpoint], revision: int) -> RestoredKeys:
        hashes = await compare(self._etcd, endpoints, revision)
        try:
            return RestoredKeys(hashes=hashes, count=await self._count(endpoints, hashes))
        except EtcdError:
            return RestoredKeys(hashes={}, count=None)  # all is asked again

    async def _count(self, endpoints: Mapping[str, Endpoint], hashes: Mapping[str, KeyHash]) -> int | None:
        """How many keys there were when the etcd began: a restore marks that revision as compacted, so it is known.

        Once clients have compacted further, the count is unknown. Raises `EtcdError` if no member answers.
        """
        failed: EtcdError | None = None
        for name, told in hashes.items():
            try:
                return (await self._etcd.count(endpoints[name], revision=told.compact_revision))[0]
            except EtcdError as error:
                failed = error
        if failed is not None and failed.kind != "compacted":
            raise failed
        return None
