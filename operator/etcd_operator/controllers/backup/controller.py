"""The EtcdBackup reconcile loop: observe, plan, execute, update the status.

The operator can restart at any point. The Job keeps running and is found again by its name.
"""

from dataclasses import dataclass, replace

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.backup.observe import Observer
from etcd_operator.controllers.backup.plan.deletion import blocked, plan_deletion, remove_finalizer
from etcd_operator.controllers.backup.plan.rules import BackupPlan, plan_backup
from etcd_operator.controllers.backup.plan.stalls import Activity, find_stall, track_activity
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.controllers.backup.status import (
    build_status,
    deletion_status,
    evaluate_backup,
    refresh_finished_status,
    status_events,
)
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Create
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, RejectedError, Result
from etcd_operator.runtime.executor import Executor

#: The initial poll interval while the backup is blocked by a problem that no watch reports. It grows over time.
BLOCKED_POLL_SECONDS = 10.0
#: The seconds between polls of a running Job, by its age. A watch reports its completion.
JOB_POLL_BACKOFF = Backoff(minimum=2.0, maximum=15.0, factor=0.1)
#: Applies while the Job waits for a pod, because no watch reports the Events that explain the wait.
POD_START_POLL_BACKOFF = Backoff(minimum=2.0, maximum=5.0, factor=0.1)


@dataclass(kw_only=True, slots=True)
class BackupMemory(Memory):
    """Adds since when the running container has made no progress."""

    activity: Activity | None = None


class EtcdBackupController(BaseController[BackupMemory]):
    """Runs a Job for each EtcdBackup and reports its progress."""

    kind = "EtcdBackup"
    memory_type = BackupMemory
    final_phases = ("Completed", "Failed")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._observer = Observer(context)

    async def sync_cached(self, memory: BackupMemory, raw: Manifest) -> Result | None:
        """Skip a finished backup. Any other needs uncached reads, because its result is recorded only once."""
        observed = Observation(backup=EtcdBackup.model_validate(raw), raw=raw, at=self._clock.now())
        if not observed.is_finished or not observed.is_status_current or plan_backup(observed).steps:
            return None
        self._set_dependencies(memory)
        return Result()

    async def sync(self, memory: BackupMemory, raw: Manifest) -> Result:
        observed = await self._observe(memory, raw)
        plan = plan_backup(observed)
        executor = Executor.of(self._context, memory, raw)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            if not isinstance(rejected.step, Create):
                raise  # The Job may be running, so the backup must not be reported as Pending.
            plan = BackupPlan(problem=replace(rejected.problem, reason=BackupReason.JOB_REJECTED))
        if plan.requeue_after is not None:
            return Result(requeue_after=plan.requeue_after)
        result = await self._report(memory, observed, plan.problem)
        await executor.execute(plan.after_status)
        return result

    async def finalize(self, memory: BackupMemory, raw: Manifest) -> Result:
        observed = await self._observe(memory, raw)
        plan = plan_deletion(observed)
        executor = Executor.of(self._context, memory, raw)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            if not isinstance(rejected.step, Create):
                raise
            if isinstance(rejected.error, Forbidden) and rejected.error.namespace_terminating:
                await executor.execute(remove_finalizer(observed))
                return Result()
            plan = blocked(rejected.problem.message)
        if plan.problem:
            self._events.emit(raw, "Warning", plan.problem.reason, plan.problem.message)
        status = deletion_status(observed, plan.problem)
        if plan.requeue_after is not None and status != observed.backup.status:
            await self._write_status(memory.key, raw, status, ())
        return Result(requeue_after=plan.requeue_after)

    async def _observe(self, memory: BackupMemory, raw: Manifest) -> Observation:
        observed = await self._observer.observe(raw, self._clock.now())
        now = self._clock.monotonic()
        memory.activity = track_activity(memory.activity, observed, now)
        return replace(observed, new_stall=find_stall(memory.activity, observed, now))

    async def _report(self, memory: BackupMemory, observed: Observation, problem: Problem | None) -> Result:
        """Update the status, and return when to reconcile again."""
        key, backup = memory.key, observed.backup
        waits_for = [Key(backup.spec.cluster_ref.kind, key.namespace, backup.spec.cluster_ref.name)] if problem else []
        self._set_dependencies(memory, *waits_for)
        if observed.is_finished:
            if not observed.is_status_current:
                await self._write_status(key, observed.raw, refresh_finished_status(backup), ())
            return Result()
        report = evaluate_backup(observed, problem)
        status = build_status(observed, report)
        await self._write_status(key, observed.raw, status, status_events(observed, status, report))
        if report.phase in ("Completed", "Failed"):
            return Result()
        if problem is not None:
            return self._retry_blocked(memory, BLOCKED_POLL_SECONDS)
        job_age = (observed.at - observed.job.created_at).total_seconds() if observed.job else 0.0
        if observed.is_waiting_for_pod:
            return self._retry_blocked(memory, POD_START_POLL_BACKOFF.after(job_age))
        return Result(requeue_after=JOB_POLL_BACKOFF.after(job_age))
