"""The EtcdKeyRestore reconcile loop: observe, plan, execute, update the status."""

from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.controllers.keyrestore.observe import observe
from etcd_operator.controllers.keyrestore.plan import cleanup_steps, current_phase, plan_key_restore
from etcd_operator.controllers.keyrestore.resources import expiry_of
from etcd_operator.controllers.keyrestore.state import KeyRestorePlan, snapshot_name
from etcd_operator.controllers.keyrestore.status import build_status, refresh_finished_status
from etcd_operator.core.apiserver.controllers import warning_events
from etcd_operator.core.kube.conditions import transition_events
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import BaseController, Key, Memory, RejectedError, Result
from etcd_operator.runtime.executor import Executor


class EtcdKeyRestoreController(BaseController[Memory]):
    """Runs a pod for the preview and, after the confirmation, one that writes the keys."""

    kind = "EtcdKeyRestore"
    memory_type = Memory
    final_phases = ("Completed", "Failed")

    async def finalize(self, memory: Memory, raw: Manifest) -> Result:
        return await self.sync(memory, raw)  # A deleted restore needs the same cleanup as a finished one.

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        restore = EtcdKeyRestore.model_validate(raw)
        observed = await observe(self._context, restore, self._clock.now())
        executor = Executor.of(self._context, memory, raw)
        if observed.has_ended:
            self._set_dependencies(memory)
            await executor.execute(cleanup_steps(observed))
            if not memory.terminating:
                await self._write_status(memory.key, raw, refresh_finished_status(observed), ())
            return Result()
        self._set_dependencies(memory, *_dependency_keys(restore))
        plan = plan_key_restore(observed)
        try:
            await executor.execute(plan.steps)
        except RejectedError as rejected:
            plan = KeyRestorePlan(phase=current_phase(observed), problem=rejected.problem, warning=plan.warning)
        assert plan.problem is not None
        status = build_status(observed, plan)
        events = transition_events(
            restore.status.conditions, status.conditions, "Ready", warning=not plan.problem.transient
        )
        events += warning_events(status.warning, restore.status.warning)
        if await self._write_status(memory.key, raw, status, events):
            return Result(requeue_after=0.0)
        delays = (plan.problem.requeue_after, max((expiry_of(restore) - observed.at).total_seconds(), 0))
        return Result(requeue_after=min(filter(None, delays), default=None))


def _dependency_keys(restore: EtcdKeyRestore) -> list[Key]:
    """Return the objects whose changes can unblock or end the restore."""
    source = restore.spec.from_
    names: list[tuple[str, str]] = [
        (restore.spec.cluster_ref.kind, restore.spec.cluster_ref.name),
        ("EtcdBackup", snapshot_name(restore)),
    ]
    names += [("EtcdBackup", source.backup_ref.name)] if source.backup_ref else []
    names += [("EtcdBackupSchedule", source.schedule_ref.name)] if source.schedule_ref else []
    return [Key(kind, restore.metadata.namespace, name) for kind, name in names]
