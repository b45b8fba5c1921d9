"""The EtcdBackupSchedule reconcile loop: observe, plan, execute, update the status.

A run is one scheduled time, for which the controller creates one EtcdBackup. The controller keeps no essential state in
memory and does not poll between runs. A schedule is requeued for its next run and whenever its EtcdCluster or one of
its EtcdBackups changes.
"""

from collections.abc import Iterable
from dataclasses import replace

import structlog

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.schedule import SCHEDULE_LABEL, EtcdBackupSchedule, EtcdBackupScheduleStatus
from etcd_operator.clients.kube.backup_users import find_backup_users
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.errors import Conflict, Forbidden, Invalid, NotFound
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDCLUSTERS
from etcd_operator.controllers.schedule.plan.backups import (
    build_backup,
    parse_backup_record,
    parse_schedule_name,
    sort_backups,
)
from etcd_operator.controllers.schedule.plan.retention import expired_backups
from etcd_operator.controllers.schedule.plan.runs import Run, find_due_run, requeue_delay, run_not_started
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.controllers.schedule.status import build_invalid_status, build_status
from etcd_operator.core.backup.encryption import describe_invalid_recipient
from etcd_operator.core.helper.settings import helper_problems
from etcd_operator.core.kube.conditions import has_changed, transition_events
from etcd_operator.core.kube.names import STORED_BACKUP_FINALIZER, Manifest
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.timetable import InvalidScheduleError, Timetable
from etcd_operator.runtime.controller import BaseController, Key, Memory, Result

log = structlog.get_logger(__name__)

#: Delay before retrying an EtcdBackup that could not be created.
CREATE_RETRY_SECONDS = 30.0
#: Leaves time for the status update. Each deletion causes a watch event, so the next reconcile continues.
MAX_DELETIONS_PER_RECONCILE = 100


class EtcdBackupScheduleController(BaseController[Memory]):
    """Creates EtcdBackups when they are due and deletes them when they expire."""

    kind = "EtcdBackupSchedule"
    memory_type = Memory
    live_conditions = ("Ready", "UpToDate", "Degraded")

    def dependents(self, key: Key) -> Iterable[Key]:
        """Return the schedules to requeue. An EtcdBackup's name identifies its schedule, even if the backup is new."""
        if key.kind != "EtcdBackup":
            return super().dependents(key)
        schedule = Key(self.kind, key.namespace, parse_schedule_name(key.name))
        return [schedule] if schedule in self._memories else []

    async def sync_cached(self, memory: Memory, raw: Manifest) -> Result | None:
        """Wait for the next run if nothing is due. A backup is created or deleted only after an uncached read."""
        observed = await self._observe(memory, self._cache, raw)
        try:
            timetable = _validated_timetable(observed.schedule)
        except InvalidScheduleError:
            return None
        run = find_due_run(observed, timetable)
        if isinstance(run, Run) or await self._find_prunable(self._cache, observed, timetable):
            return None
        status = build_status(observed, timetable, run)
        if has_changed(raw, status):
            return None
        await self._update_status(memory.key, observed, status)  # This only updates the metrics.
        return Result(requeue_after=requeue_delay(observed, timetable))

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        observed = await self._observe(memory, self._kube, raw)
        try:
            timetable = _validated_timetable(observed.schedule)
        except InvalidScheduleError as error:
            await self._update_status(memory.key, observed, build_invalid_status(observed, str(error)))
            return Result()
        run, should_retry = find_due_run(observed, timetable), False
        if isinstance(run, Run):
            observed, run = await self._create_backup(observed, run)
            should_retry = run is not None
        prunable = await self._find_prunable(self._kube, observed, timetable)
        for record in prunable[:MAX_DELETIONS_PER_RECONCILE]:
            await self._delete(memory.key.namespace, record)
        await self._update_status(memory.key, observed, build_status(observed, timetable, run))
        return Result(requeue_after=CREATE_RETRY_SECONDS if should_retry else requeue_delay(observed, timetable))

    async def _observe(self, memory: Memory, reader: Reader, raw: Manifest) -> Observation:
        metadata = raw["metadata"]
        labels = {SCHEDULE_LABEL: metadata["name"]}
        schedule = EtcdBackupSchedule.model_validate(raw)
        cluster_key = Key("EtcdCluster", metadata["namespace"], schedule.spec.cluster_ref.name)
        self._set_dependencies(memory, cluster_key)
        cluster = await reader.get(ETCDCLUSTERS, cluster_key.namespace, cluster_key.name)
        cluster_status = EtcdClusterStatus.model_validate((cluster or {}).get("status") or {})

        def parse_own_backup(manifest: Manifest) -> BackupRecord | None:
            """An earlier schedule with this name may have backed up a different EtcdCluster. Ignore those backups."""
            is_own = manifest["spec"]["clusterRef"]["name"] == schedule.spec.cluster_ref.name
            return parse_backup_record(manifest) if is_own else None

        backups = await reader.scan(ETCDBACKUPS, metadata["namespace"], parse_own_backup, labels=labels)
        now = self._clock.now()
        return Observation(
            schedule=schedule, raw=raw, at=now, backups=sort_backups(backups, now), cluster=cluster_status
        )

    async def _create_backup(self, observed: Observation, run: Run) -> tuple[Observation, Problem | None]:
        """Create the EtcdBackup. Return the updated observation and, if it was not created, the cause."""
        manifest = build_backup(observed.schedule, run)
        name = manifest["metadata"]["name"]
        restore = observed.cluster.restore
        if restore and restore.phase in ("Stopping", "Starting", "RollingBack"):  # The cluster ID is about to change.
            return observed, run_not_started("The next backup is waiting for a restore to finish.")
        try:
            created = parse_backup_record(await self._kube.create(manifest))
        except (Conflict, Forbidden, Invalid) as error:
            message = f"Cannot create EtcdBackup {name}: {sentences(error.message)}"
            return observed, run_not_started(message, transient=False)
        log.info("schedule.backup_created", backup=name)
        for record in run.replaces:
            message = f"EtcdBackup {name} replaces {record.name}, which has not finished. {record.message}".strip()
            self._events.emit(observed.raw, "Normal", "BackupReplaced", message)
        return replace(observed, backups=(*observed.backups, created)), None

    async def _find_prunable(self, reader: Reader, observed: Observation, timetable: Timetable) -> list[BackupRecord]:
        """Return the expired and replaced backups that no restore uses."""
        expired = expired_backups(observed.backups, observed.schedule.spec.retention, timetable, observed.succession)
        candidates = [record for record in (*observed.replaced_backups, *expired) if not record.terminating]
        if not candidates:
            return []
        users = await find_backup_users(reader, observed.schedule.metadata.namespace)
        return [record for record in candidates if record.name not in users]

    async def _delete(self, namespace: str, record: BackupRecord) -> None:
        """Delete an EtcdBackup and its stored data. A backup that never started has no data.

        `spec.deletionPolicy` changes to Delete only now, so that deleting the namespace by mistake keeps stored data.
        """
        try:
            if not record.pending and (
                record.deletion_policy == "Retain" or STORED_BACKUP_FINALIZER not in record.finalizers
            ):
                metadata = {
                    "resourceVersion": record.resource_version,
                    "finalizers": sorted({*record.finalizers, STORED_BACKUP_FINALIZER}),
                }
                patch = {"metadata": metadata, "spec": {"deletionPolicy": "Delete"}}
                await self._kube.patch(ETCDBACKUPS, namespace, record.name, patch, kind="merge")
            await self._kube.delete(ETCDBACKUPS, namespace, record.name, uid=record.uid)
            log.info("schedule.backup_deleted", backup=record.name)
        except (Conflict, NotFound):
            pass  # The backup changed. The next reconcile evaluates it again.

    async def _update_status(self, key: Key, observed: Observation, new_status: EtcdBackupScheduleStatus) -> None:
        active = [condition for condition in new_status.conditions if condition.status == "True"]
        events = transition_events(observed.schedule.status.conditions, active, "Degraded", warning=True)
        await self._write_status(key, observed.raw, new_status, events)


def _validated_timetable(schedule: EtcdBackupSchedule) -> Timetable:
    """Return the schedule's run times. Raises `InvalidScheduleError` if its spec cannot produce a backup."""
    spec = schedule.spec
    if spec.encryption and (message := describe_invalid_recipient(spec.encryption.recipients)):
        raise InvalidScheduleError(message)
    if problems := helper_problems(HelperSpec(resources=spec.resources, pod_template=spec.pod_template), "spec"):
        raise InvalidScheduleError(sentences(*problems))
    return Timetable(spec.schedule, spec.time_zone)
