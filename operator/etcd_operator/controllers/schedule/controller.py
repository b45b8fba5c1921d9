"""One reconcile of one EtcdBackupSchedule: observe, judge, act, status.

Holds nothing that matters. Between two moments a schedule costs nothing: the work queue wakes it for the next one, and
its EtcdBackups do by their events.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime

import structlog

from etcd_operator.api import SCHEDULE_LABEL, EtcdBackupSchedule, EtcdBackupScheduleStatus
from etcd_operator.clients.kube import Conflict, EventRecorder, Forbidden, Invalid, Kube, Manifest, NotFound
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDBACKUPSCHEDULES, ETCDCLUSTERS, ETCDRESTORES
from etcd_operator.controllers.schedule.plan.backups import backup, in_order, in_use, made_of, schedule_of
from etcd_operator.controllers.schedule.plan.retention import expired
from etcd_operator.controllers.schedule.plan.runs import Run, Waits, due, next_look
from etcd_operator.controllers.schedule.state.observation import Made, Observation
from etcd_operator.controllers.schedule.state.timetable import Timetable, UnusableError
from etcd_operator.controllers.schedule.status import status, unusable
from etcd_operator.core.kube.conditions import as_json, has_changed, status_manifest
from etcd_operator.core.kube.names import STORED_BACKUP
from etcd_operator.runtime.controller import Key, Result

log = structlog.get_logger(__name__)

#: Seconds until an EtcdBackup that could not be created is tried again.
AGAIN = 30.0

#: Told a schedule's key and what `Metrics.backups` takes.
BackupObserver = Callable[[Key, tuple[float | None, bool] | None], None]
ConditionObserver = Callable[[Key, Mapping[str, str] | None], None]


class EtcdBackupScheduleController:
    """Makes EtcdBackups when they are due, and deletes those that have had their time."""

    kind = "EtcdBackupSchedule"

    def __init__(
        self,
        *,
        kube: Kube,
        events: EventRecorder,
        on_conditions: ConditionObserver,
        on_backups: BackupObserver,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._kube = kube
        self._events = events
        self._on_conditions = on_conditions
        self._on_backups = on_backups
        self._now = now
        self._known: set[Key] = set()

    def followers(self, key: Key) -> Iterable[Key]:
        """The schedule of an EtcdBackup."""
        schedule = Key(self.kind, key.namespace, schedule_of(key.name)) if key.kind == "EtcdBackup" else None
        return [schedule] if schedule in self._known else []

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """One round; raises what kept it from being carried out."""
        raw = await self._kube.get(ETCDBACKUPSCHEDULES, key.namespace, key.name)
        if raw is None or raw["metadata"].get("deletionTimestamp"):
            self._known.discard(key)
            self._on_conditions(key, None)
            self._on_backups(key, None)
            return Result()
        self._known.add(key)
        observed = await self._seen(raw)
        try:
            timetable = Timetable(observed.schedule.spec.schedule, observed.schedule.spec.time_zone)
        except UnusableError as error:
            await self._tell(key, observed, unusable(observed, str(error)))
            return Result()
        run, refused = due(observed, timetable), False
        if isinstance(run, Run):
            observed, run = await self._begin(observed, run)
            refused = run is not None
        await self._clean_up(observed, timetable)
        await self._tell(key, observed, status(observed, timetable, run))
        return Result(requeue_after=AGAIN if refused else next_look(observed, timetable))

    async def _seen(self, raw: Manifest) -> Observation:
        metadata = raw["metadata"]
        labels = {SCHEDULE_LABEL: metadata["name"]}
        listed = await self._kube.list(ETCDBACKUPS, metadata["namespace"], labels=labels)
        schedule = EtcdBackupSchedule.model_validate(raw)
        # A former schedule of the name may have been for another EtcdCluster: those are not its own.
        own = [each for each in listed if each["spec"]["clusterRef"]["name"] == schedule.spec.cluster_ref.name]
        now = self._now()
        return Observation(schedule=schedule, raw=raw, at=now, backups=in_order(map(made_of, own), now))

    async def _begin(self, observed: Observation, run: Run) -> tuple[Observation, Waits | None]:
        """Create the EtcdBackup; what is seen now, or why there is none."""
        manifest = backup(observed.schedule, run)
        name = manifest["metadata"]["name"]
        if await self._is_switching(observed.schedule):
            return observed, Waits("the next backup waits until the etcd has been restored")
        try:
            created = made_of(await self._kube.create(manifest))
        except Conflict:
            return observed, Waits(f"EtcdBackup {name}, which is not of this schedule, has the name of the next one")
        except (Forbidden, Invalid) as error:
            return observed, Waits(f"the API server refused EtcdBackup {name}: {error.message}")
        log.info("schedule.run", backup=name)
        for each in run.replaces:
            had = f"which waited: {each.waiting}" if each.waiting else "which still ran"
            self._events.emit(observed.raw, "Normal", "Replaced", f"{name} takes the place of {each.name}, {had}")
        return replace(observed, backups=(*observed.backups, created)), None

    async def _is_switching(self, schedule: EtcdBackupSchedule) -> bool:
        """Whether the EtcdCluster changes to restored data just now: its members are another etcd's in a moment."""
        raw = await self._kube.get(ETCDCLUSTERS, schedule.metadata.namespace, schedule.spec.cluster_ref.name)
        told = ((raw or {}).get("status") or {}).get("restore") or {}
        return told.get("state") in ("Stopping", "Starting", "RollingBack")

    async def _clean_up(self, observed: Observation, timetable: Timetable) -> None:
        """Delete the backups that have had their time, or whose place was taken, from the store as well."""
        old = [
            each for each in expired(observed.backups, observed.schedule.spec.retention, timetable) if not each.going
        ]
        gone = [*observed.replaced, *old]
        if not gone:
            return
        namespace = observed.schedule.metadata.namespace
        used = in_use(await self._kube.list(ETCDRESTORES, namespace), await self._kube.list(ETCDCLUSTERS, namespace))
        for each in gone:
            if each.name not in used:
                await self._delete(namespace, each)

    async def _delete(self, namespace: str, each: Made) -> None:
        """Delete an EtcdBackup, and have it take its data along; one that has never begun has none.

        Not before now: a namespace that is deleted by mistake must leave the store alone.
        """
        try:
            if not each.waiting and (each.policy == "Retain" or STORED_BACKUP not in each.finalizers):
                held = {"resourceVersion": each.version, "finalizers": sorted({*each.finalizers, STORED_BACKUP})}
                patch = {"metadata": held, "spec": {"deletionPolicy": "Delete"}}
                await self._kube.patch(ETCDBACKUPS, namespace, each.name, patch, kind="merge")
            await self._kube.delete(ETCDBACKUPS, namespace, each.name, uid=each.uid)
            log.info("schedule.deleted", backup=each.name)
        except (Conflict, NotFound):
            pass  # somebody changed it: the next look judges anew

    async def _tell(self, key: Key, observed: Observation, new: EtcdBackupScheduleStatus) -> None:
        told = {each.type: each for each in new.conditions}
        self._on_conditions(key, {name: each.status for name, each in told.items()})
        last = new.last_backup.time.timestamp() if new.last_backup else None
        # Where no backup can begin the last one gets too old unseen: nobody looks again until the spec is changed.
        self._on_backups(key, (last, told["UpToDate"].status == "False" or told["UpToDate"].reason == "InvalidSpec"))
        if not has_changed(observed.raw, new):
            return
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new)))
        except NotFound:
            return
        degraded = told["Degraded"]
        if degraded.status == "True" and degraded.reason not in {e.reason for e in observed.schedule.status.conditions}:
            self._events.emit(observed.raw, "Warning", degraded.reason, degraded.message)
