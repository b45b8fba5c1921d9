"""One reconcile of one EtcdBackup: observe, judge, act, status.

Holds nothing that matters: what it remembers between rounds (who waits for which EtcdCluster) comes back by itself. The
operator may die at any point: the Job goes on, and its name leads back to it.
"""

from collections.abc import Iterable
from datetime import datetime

import structlog

from etcd_operator.clients.kube import Conflict, EventRecorder, Forbidden, Invalid, Kube, NotFound
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.annotations import ensure_annotation
from etcd_operator.clients.kube.finalizers import keep_finalizer
from etcd_operator.clients.kube.resources import JOBS
from etcd_operator.controllers.backup import plan
from etcd_operator.controllers.backup.finalizer import Removal
from etcd_operator.controllers.backup.observe import Observer
from etcd_operator.controllers.backup.plan import Obstacle
from etcd_operator.controllers.backup.resources import lookup_job, saving_job
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.controllers.backup.status import Verdict, status, verdict
from etcd_operator.core.backup.identity import backup_id_annotation, has_unreadable_id, is_recreated
from etcd_operator.core.kube.conditions import as_json, has_changed, status_manifest
from etcd_operator.core.kube.names import BACKUP_ID, STORED_BACKUP
from etcd_operator.runtime.controller import Key, Result
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

#: Seconds until the next look while something that no watch reports is in the way.
IN_THE_WAY = 10.0
#: The same while a Job runs: a share of the time that it has run, within these bounds. Its end comes by a watch.
SHORTEST, LONGEST, SHARE = 2.0, 15.0, 0.1


class EtcdBackupController:
    """Has Jobs save what EtcdBackups ask for, and tells how they fare."""

    kind = "EtcdBackup"

    def __init__(self, *, kube: Kube, events: EventRecorder, settings: Settings) -> None:
        self._kube = kube
        self._events = events
        images = AgentImage(kube, given=settings.agent_image, namespace=settings.pod_namespace, pod=settings.pod_name)
        self._observer = Observer(kube, images)
        self._removal = Removal(kube, events, self._observer)
        #: The EtcdCluster that each backup waits for.
        self._waiting: dict[Key, Key] = {}

    def followers(self, key: Key) -> Iterable[Key]:
        """The backups that wait for an EtcdCluster."""
        return [backup for backup, cluster in self._waiting.items() if cluster == key]

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """One round; raises what kept it from being carried out."""
        observed = await self._observer.seen(key.namespace, key.name)
        self._waiting.pop(key, None)
        if observed is None:
            return Result()
        try:
            if observed.backup.metadata.deletion_timestamp:
                return Result(requeue_after=await self._removal.go_on(observed))
            return await self._keep(key, observed)
        except Conflict as error:
            log.info("backup.conflict", error=str(error))  # somebody was faster: look again
            return Result(requeue_after=0.2)

    async def _keep(self, key: Key, observed: Observation) -> Result:
        wanted = observed.backup.spec.deletion_policy == "Delete"
        if await keep_finalizer(self._kube, observed.raw, STORED_BACKUP, wanted=wanted):
            return Result(requeue_after=0.0)
        if observed.ended:
            return Result()
        stands: Obstacle | None = None
        if observed.job is None:
            stands = plan.obstacle(observed) or await self._begin(observed)
        elif observed.job_state == "Complete" and observed.result is None:
            # Its pod was gone before anybody read how it ended: the next one finds the backup and tells it again.
            await self._kube.delete(JOBS, key.namespace, observed.job["metadata"]["name"], propagation="Background")
            return Result(requeue_after=SHORTEST)
        if stands is not None:
            self._waiting[key] = Key("EtcdCluster", key.namespace, observed.backup.spec.cluster_ref.name)
        told = verdict(observed, stands)
        if observed.job is not None and observed.lost_node:
            # Else it begins anew once the node is back. It stays until its pod is gone, which may be writing still.
            await self._kube.delete(JOBS, key.namespace, observed.job["metadata"]["name"], propagation="Foreground")
        if told.state in ("Complete", "Failed") and not has_unreadable_id(observed.backup):
            # The annotation comes first, because a finished backup is not evaluated again.
            await ensure_annotation(
                self._kube, observed.raw, BACKUP_ID, backup_id_annotation(observed.backup, observed.backup_id)
            )
        await self._tell(observed, told)
        if told.state in ("Complete", "Failed"):
            return Result()
        return Result(requeue_after=IN_THE_WAY if stands else _next_look(observed))

    async def _begin(self, observed: Observation) -> Obstacle | None:
        """Create the Job; what the API server has against it."""
        if is_recreated(observed.backup):
            job = lookup_job(observed.backup, observed.cluster, image=observed.image)
            message = "looking for the stored backup of this recreated EtcdBackup"
        else:
            assert observed.cluster is not None
            job = saving_job(observed.backup, observed.cluster, image=observed.image)
            message = f"saving EtcdCluster {observed.cluster.metadata.name}"
        try:
            await self._kube.create(job)
        except (Forbidden, Invalid) as error:
            return Obstacle(reason="Refused", summary="Waiting: the API server refused the Job", message=error.message)
        self._events.emit(observed.raw, "Normal", "Started", message)
        return None

    async def _tell(self, observed: Observation, told: Verdict) -> None:
        new = status(observed, told)
        if not has_changed(observed.raw, new):
            return
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new)))
        except NotFound:
            return
        before = {each.reason for each in observed.backup.status.conditions if each.type == "Complete"}
        if told.reason not in before:
            log.info("backup.status", summary=told.summary, reason=told.reason)
            if told.state == "Complete" or told.reason in ("Failed", "TryingAgain"):
                self._events.emit(
                    observed.raw, "Normal" if told.state == "Complete" else "Warning", told.reason, told.message
                )


def _next_look(observed: Observation) -> float:
    """Seconds until a running Job is asked again how far it is."""
    began = datetime.fromisoformat(observed.job["metadata"]["creationTimestamp"]) if observed.job else observed.at
    return min(max(SHARE * (observed.at - began).total_seconds(), SHORTEST), LONGEST)
