"""The EtcdRestore reconcile loop: observe, plan, execute, update the status.

The controller requests a restore by writing an annotation on the EtcdCluster, and withdraws the request by removing it.
"""

from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.controllers.restore.observe import is_finalized, observe
from etcd_operator.controllers.restore.plan.rules import plan_restore
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.controllers.restore.status import build_status, refresh_finished_status
from etcd_operator.core.apiserver.controllers import warning_events
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.kube.conditions import find_condition, transition_events
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.steps import MergePatch, Plan
from etcd_operator.runtime.controller import BaseController, Key, Memory, RejectedError, Result
from etcd_operator.runtime.executor import Executor


class EtcdRestoreController(BaseController[Memory]):
    """Submits restore requests to EtcdClusters and reports their progress."""

    kind = "EtcdRestore"
    memory_type = Memory
    final_phases = FINISHED_RESTORE_PHASES

    async def finalize(self, memory: Memory, raw: Manifest) -> Result:
        return await self.sync(memory, raw)  # A deleted restore needs the same cleanup as a finished one.

    async def sync_cached(self, memory: Memory, raw: Manifest) -> Result | None:
        """Skip a finished restore. Every step of a running restore is planned from uncached reads."""
        if not is_finalized(EtcdRestore.model_validate(raw)):
            return None
        self._set_dependencies(memory)
        return Result()

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        observed = await observe(self._kube, self._context.store_runs, raw, self._clock.now())
        if observed is None:
            self._set_dependencies(memory)
            return Result()
        self._set_dependencies(memory, *_dependency_keys(memory.key, observed))
        plan = plan_restore(observed)
        try:
            await Executor.of(self._context, memory, raw).execute(plan.steps)
        except RejectedError as rejected:
            if observed.has_ended:
                raise  # A final status does not change.
            plan = Plan(problem=rejected.problem)
        if observed.has_ended:
            if not memory.terminating and not observed.is_failure_unrecorded:
                await self._write_status(memory.key, raw, refresh_finished_status(observed), ())
            return Result()
        if await self._update_status(memory.key, observed, plan) or plan.steps:
            return Result(requeue_after=0.0)
        problem_delay = plan.problem.requeue_after if plan.problem else None
        delays = (problem_delay, observed.seconds_until_expiry, observed.seconds_until_staging_is_slow)
        return Result(requeue_after=min(filter(None, delays), default=None))

    async def _update_status(self, key: Key, observed: Observation, plan: Plan) -> bool:
        """Write the status if it changed, and return whether it was written."""
        status = build_status(observed, plan.problem)
        events = []
        # The patch that submits a request emits its own event.
        if not any(isinstance(step, MergePatch) and step.event for step in plan.steps):
            is_degraded = any(item.type == "Degraded" and item.status == "True" for item in status.conditions)
            before = observed.restore.status.conditions
            events = transition_events(before, status.conditions, "Restored", warning=is_degraded)
        degraded = find_condition(status.conditions, "Degraded")
        if degraded and degraded.reason == RestoreReason.CONTROLLERS_NOT_RESTARTED:
            previous = find_condition(observed.restore.status.conditions, "Degraded")
            events += warning_events(degraded.message, previous.message if previous else None)
        return await self._write_status(key, observed.raw, status, events) is not None


def _dependency_keys(key: Key, observed: Observation) -> frozenset[Key]:
    """Return the objects whose changes can unblock the restore."""
    source = observed.restore.spec.from_
    names = [("EtcdCluster", observed.cluster_name), ("EtcdBackup", observed.snapshot_name)]
    names += [("EtcdBackup", source.backup_ref.name)] if source.backup_ref else []
    names += [("EtcdBackupSchedule", source.schedule_ref.name)] if source.schedule_ref else []
    names += [("EtcdRestore", source.before_restore)] if source.before_restore else []
    names += [("EtcdBackupSchedule", name) for name in observed.schedules]
    return frozenset(Key(kind, key.namespace, name) for kind, name in names)
