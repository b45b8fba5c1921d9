"""The EtcdRestore reconcile loop: observe, plan, execute, update the status.

The controller requests a restore by writing an annotation on the EtcdCluster, and withdraws the request by removing it.
"""

import structlog

from etcd_operator.api.cluster.restore import RestoreRequest
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.clients.kube.metadata import ensure_annotations, ensure_finalizer
from etcd_operator.controllers.restore import execute
from etcd_operator.controllers.restore.observe import is_finalized, observe
from etcd_operator.controllers.restore.plan import (
    CreateCluster,
    RestoreStep,
    SubmitRequest,
    TakeSnapshot,
    WithdrawRequest,
    plan_next_step,
)
from etcd_operator.controllers.restore.state import Observation, is_finished
from etcd_operator.controllers.restore.status import build_status, refresh_finished_status
from etcd_operator.core.backup.reasons import BackupReason, RestoreReason
from etcd_operator.core.kube.conditions import transition_events
from etcd_operator.core.kube.names import FINISHED_REQUEST, RESTORE_FINALIZER, Manifest
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.runtime.controller import BaseController, Key, Memory, Result

log = structlog.get_logger(__name__)

#: Delay before a rejected cleanup is retried. No watch reports a change of permissions or admission policies.
CLEANUP_RETRY_SECONDS = 30.0


class EtcdRestoreController(BaseController[Memory]):
    """Submits restore requests to EtcdClusters and reports their progress."""

    kind = "EtcdRestore"
    memory_type = Memory

    async def finalize(self, memory: Memory, raw: Manifest) -> Result:
        return await self.sync(memory, raw)  # A deleted restore needs the same cleanup as a finished one.

    async def sync_cached(self, memory: Memory, raw: Manifest) -> Result | None:
        """Skip a finished restore. Every step of a running restore is planned from uncached reads."""
        if not is_finalized(EtcdRestore.model_validate(raw)):
            return None
        self._set_dependencies(memory)
        return Result()

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        observed = await observe(self._kube, raw, self._clock.now())
        if observed is None:
            self._set_dependencies(memory)
            return Result()
        self._set_dependencies(memory, *_dependency_keys(memory.key, observed))
        step = plan_next_step(observed)
        try:
            if observed.damaged_backup:  # Do this first: a restore is not evaluated again after it reports failure.
                await self._mark_backup_damaged(observed, observed.damaged_backup)
            if observed.is_failure_unrecorded and not memory.terminating:
                await self._record_failure(observed)
                return Result()
            if memory.terminating or is_finished(observed.restore):
                await self._clean_up(observed)
                if not memory.terminating:
                    await self._write_status(memory.key, raw, refresh_finished_status(observed), ())
                return Result()
            acted = await self._execute(observed, step)
        except (Forbidden, Invalid) as error:
            acted = False
            message = f"The API server rejected a request: {sentences(error.message)}"
            if memory.terminating or is_finished(observed.restore):
                self._events.emit(raw, "Warning", RestoreReason.REQUEST_REJECTED, message)
                return Result(requeue_after=CLEANUP_RETRY_SECONDS)
            step = Problem(reason=RestoreReason.REQUEST_REJECTED, message=message)
        status_changed = await self._update_status(memory.key, observed, step)
        if acted or status_changed:
            return Result(requeue_after=0.0)
        delays = (step.requeue_after if isinstance(step, Problem) else None, observed.seconds_until_expiry)
        return Result(requeue_after=min(filter(None, delays), default=None))

    async def _execute(self, observed: Observation, step: RestoreStep) -> bool:
        """Execute the step and return whether it wrote anything."""
        match step:
            case TakeSnapshot():
                await execute.create_if_missing(self._kube, execute.safety_snapshot(observed, step.name))
            case SubmitRequest():
                await ensure_finalizer(self._kube, observed.raw, RESTORE_FINALIZER, wanted=True)
                await execute.set_request(self._kube, observed, step.request)
                self._record_request(observed, step)
            case CreateCluster():
                await execute.create_if_missing(self._kube, execute.new_cluster(observed, step.source))
                message = f"Created EtcdCluster {observed.cluster_name}."
                self._events.emit(observed.raw, "Normal", "ClusterCreated", message)
            case WithdrawRequest():
                await execute.set_request(self._kube, observed, None)
            case _:
                return False
        return True

    async def _mark_backup_damaged(self, observed: Observation, backup: Manifest) -> None:
        await execute.mark_backup_damaged(self._kube, observed, backup)
        log.info("restore.backup_damaged", backup=backup["metadata"]["name"])
        message = f"EtcdRestore {observed.restore.metadata.name} rejected this backup: {sentences(observed.damage)}"
        self._events.emit(backup, "Warning", BackupReason.DAMAGED, message)

    def _record_request(self, observed: Observation, step: SubmitRequest) -> None:
        log.info("restore.requested", rollback=step.request.rollback)
        if step.request.rollback:
            self._events.emit(
                observed.raw, "Normal", "RollingBack", f"Requested a rollback of EtcdCluster {observed.cluster_name}."
            )
            return
        assert step.request.location is not None
        message = f"Restoring backup {step.request.location.stored_name} to EtcdCluster {observed.cluster_name}."
        if observed.restore.spec.safety_snapshot and observed.snapshot is None:
            message += " No safety snapshot was taken, because no member has data."
        self._events.emit(observed.raw, "Normal", "Restoring", message)

    async def _record_failure(self, observed: Observation) -> None:
        """Submit a request that has expired and names no backup. The EtcdCluster refuses it and adds it to its history.

        Otherwise the restore would be a new request when a GitOps tool recreates it from its manifest.
        """
        if observed.request or observed.blocking_restore:
            return
        await ensure_finalizer(self._kube, observed.raw, RESTORE_FINALIZER, wanted=True)
        expired = RestoreRequest(id=observed.id, expires_at=observed.restore.metadata.creation_timestamp)
        await execute.set_request(self._kube, observed, expired)

    async def _clean_up(self, observed: Observation) -> None:
        """Withdraw the request of a finished or deleted restore, then remove the finalizer.

        Until the members switch to the restored data, withdrawing cancels the restore. A failed request is also
        withdrawn, because it could succeed much later and restore old data unexpectedly.
        """
        if observed.request:
            await execute.set_request(self._kube, observed, None)
        annotations = {FINISHED_REQUEST: observed.restore.request_id} if is_finished(observed.restore) else {}
        await ensure_annotations(self._kube, observed.raw, annotations, without_finalizer=RESTORE_FINALIZER)

    async def _update_status(self, key: Key, observed: Observation, step: RestoreStep) -> bool:
        """Write the status if it changed, and return whether it was written."""
        status = build_status(observed, step)
        events = []
        if not isinstance(step, SubmitRequest):  # That step emits its own event.
            is_degraded = any(item.type == "Degraded" and item.status == "True" for item in status.conditions)
            before = observed.restore.status.conditions
            events = transition_events(before, status.conditions, "Restored", warning=is_degraded)
        return await self._write_status(key, observed.raw, status, events) is not None


def _dependency_keys(key: Key, observed: Observation) -> frozenset[Key]:
    """Return the objects whose changes can unblock the restore."""
    source = observed.restore.spec.from_
    names = [("EtcdCluster", observed.cluster_name), ("EtcdBackup", observed.snapshot_name)]
    names += [("EtcdBackup", source.backup_ref.name)] if source.backup_ref else []
    names += [("EtcdBackupSchedule", source.schedule_ref.name)] if source.schedule_ref else []
    return frozenset(Key(kind, key.namespace, name) for kind, name in names)
