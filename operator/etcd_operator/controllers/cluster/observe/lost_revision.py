"""Compares etcd's revision with those of the cluster's EtcdBackups, to notice a rollback of its volumes.

Such volumes keep the cluster ID. Once clients have written past the last backup's revision, only a recorder can
notice the loss.
"""

import asyncio
from collections.abc import Mapping

import structlog

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_index import cluster_term
from etcd_operator.clients.kube.resources import ETCDBACKUPS
from etcd_operator.controllers.cluster.observe.members import MEMBER_REQUEST_TIMEOUT_SECONDS
from etcd_operator.core.backup.restore_history import LostRevision
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, MemberProbe, hex_id
from etcd_operator.core.kube.names import Names
from etcd_operator.core.kube.timestamps import parse_timestamp
from etcd_operator.core.kube.views import KubeObject

log = structlog.get_logger(__name__)


async def find_lost_revision(
    etcd: EtcdClient,
    cache: WatchCache,
    names: Names,
    answers: Mapping[str, MemberProbe],
    endpoints: Mapping[str, Endpoint],
) -> LostRevision | None:
    """Return the revision of the last backup that is ahead of etcd. Return None unless a quorum confirms that."""
    reports = {name: answer.status for name, answer in answers.items() if answer.status and answer.linearizable}
    member = max(sorted(reports.keys() & endpoints.keys()), key=lambda name: reports[name].revision, default=None)
    if member is None:
        return None
    cluster_id = hex_id(reports[member].cluster_id)
    stored = await _read_stored_revisions(cache, names, cluster_id)
    backups = [item for item in stored if item.revision > reports[member].revision]
    if not backups:
        return None
    # The report can lag, or be older than a backup. A linearizable read that starts after the backup cannot.
    try:
        page = await etcd.range(
            endpoints[member], b"\0", b"\1", limit=1, keys_only=True, timeout=MEMBER_REQUEST_TIMEOUT_SECONDS
        )
    except EtcdError as error:
        log.info("cluster.revision_unconfirmed", error=str(error))
        return None
    lost = (item for item in backups if item.revision > page.revision)
    return max(lost, key=lambda item: (item.time, item.revision), default=None)


async def _read_stored_revisions(cache: WatchCache, names: Names, cluster_id: str) -> list[LostRevision]:
    """Return the revision of each intact backup. It never changes, so the cache can be outdated."""
    stored = []
    for entry in cache.find(ETCDBACKUPS, names.namespace, cluster_term((names.namespace, names.name))):
        status = KubeObject(entry.parse()).status if entry.content else {}
        is_intact = status.get("phase") != "Failed" and status.get("warning") != "Corrupt"
        if is_intact and status.get("clusterID") == cluster_id and status.get("startedAt"):
            time = parse_timestamp(status["startedAt"])
            stored.append(LostRevision(cluster_id=cluster_id, revision=status["revision"], time=time))
        await asyncio.sleep(0)
    return stored
