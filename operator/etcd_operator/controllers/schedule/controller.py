"""The EtcdBackupSchedule reconcile loop: observe, plan, execute, update the status.

A run is one scheduled time, for which the controller creates one EtcdBackup. The controller keeps no essential state in
memory and does not poll between runs. A schedule is requeued for its next run and whenever its EtcdCluster or one of
its EtcdBackups changes.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from etcd_operator.api.schedule import EtcdBackupScheduleStatus
from etcd_operator.clients.kube.backup_users import find_backup_users
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.errors import Conflict, NotFound
from etcd_operator.clients.kube.store_pods import observe_store_run
from etcd_operator.controllers.schedule.execute import ScheduleExecutor
from etcd_operator.controllers.schedule.observe import observe
from etcd_operator.controllers.schedule.plan.backups import parse_schedule_name
from etcd_operator.controllers.schedule.plan.rules import delete_backup, obsolete_backups, plan_run, validated_timetable
from etcd_operator.controllers.schedule.plan.runs import requeue_delay, run_not_started
from etcd_operator.controllers.schedule.plan.store_check import failed_check, plan_store_check
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation
from etcd_operator.controllers.schedule.status import build_invalid_status, build_status
from etcd_operator.core.kube.conditions import has_changed, transition_events
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Plan
from etcd_operator.core.timetable import InvalidScheduleError, Timetable
from etcd_operator.runtime.controller import BaseController, Key, Memory, RejectedError, Result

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
            timetable = validated_timetable(observed.schedule)
        except InvalidScheduleError:
            return None
        plan = plan_run(observed, timetable)
        if plan.steps or observed.store_check or await self._find_prunable(self._cache, observed, timetable):
            return None
        status = build_status(observed, timetable, plan.problem)
        if has_changed(raw, status):
            return None
        await self._update_status(memory.key, observed, status)  # This only updates the metrics.
        return Result(requeue_after=plan.requeue_after or requeue_delay(observed, timetable))

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        observed = await self._observe(memory, self._kube, raw)
        try:
            timetable = validated_timetable(observed.schedule)
        except InvalidScheduleError as error:
            await self._update_status(memory.key, observed, build_invalid_status(observed, str(error)))
            return Result()
        plan = plan_run(observed, timetable)
        executor = ScheduleExecutor.of(self._context, memory, raw)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            problem = run_not_started(rejected.problem.message, transient=False)
            plan = Plan(problem=problem, requeue_after=rejected.problem.requeue_after)
        if plan.steps:  # The new backup changes the status, and can replace others.
            observed = await self._observe(memory, self._kube, raw)
        prunable = await self._find_prunable(self._kube, observed, timetable)
        for record in prunable[:MAX_DELETIONS_PER_RECONCILE]:
            with suppress(Conflict, NotFound):  # The backup changed. The next reconcile evaluates it again.
                await executor.execute(delete_backup(record))
        if observed.store_check:
            store_check = await observe_store_run(self._kube, self._context.agent_image, observed.store_check)
            observed = replace(observed, store_check=store_check)
        store_problem = await self._check_store(executor, observed)
        await self._update_status(memory.key, observed, build_status(observed, timetable, plan.problem, store_problem))
        store_delay = store_problem.requeue_after if store_problem else None
        delays = (plan.requeue_after or requeue_delay(observed, timetable), store_delay)
        return Result(requeue_after=min(filter(None, delays), default=None))

    async def _check_store(self, executor: ScheduleExecutor, observed: Observation) -> Problem | None:
        """Advance the test of the store, and return why it has not passed."""
        plan = plan_store_check(observed)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            if plan.problem is None:
                return None  # Only the cleanup has failed. The next reconcile repeats it.
            return replace(failed_check(rejected.problem.message), requeue_after=rejected.problem.requeue_after)
        return plan.problem

    async def _observe(self, memory: Memory, reader: Reader, raw: Manifest) -> Observation:
        self._set_dependencies(memory, Key("EtcdCluster", memory.key.namespace, raw["spec"]["clusterRef"]["name"]))
        return await observe(reader, raw, self._clock.now())

    async def _find_prunable(self, reader: Reader, observed: Observation, timetable: Timetable) -> list[BackupRecord]:
        """Return the obsolete backups that no restore uses."""
        candidates = obsolete_backups(observed, timetable)
        if not candidates:
            return []
        users = await find_backup_users(reader, observed.schedule.metadata.namespace)
        return [record for record in candidates if record.name not in users]

    async def _update_status(self, key: Key, observed: Observation, new_status: EtcdBackupScheduleStatus) -> None:
        active = [condition for condition in new_status.conditions if condition.status == "True"]
        events = transition_events(observed.schedule.status.conditions, active, "Degraded", warning=True)
        await self._write_status(key, observed.raw, new_status, events)
