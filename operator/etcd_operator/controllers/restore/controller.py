"""The EtcdRestore reconcile loop: observe, plan, execute, update the status.

The only in-memory state is the dependencies of each restore, which every reconcile recomputes.
"""

from collections.abc import Iterable

import structlog

from etcd_operator.clients.kube import Conflict, EventRecorder, Forbidden, Invalid, Kube, Manifest, NotFound
from etcd_operator.controllers.restore.execute import Hands
from etcd_operator.controllers.restore.observe import Observer
from etcd_operator.controllers.restore.plan import Ask, CreateCluster, Move, TakeSnapshot, Withdraw, move
from etcd_operator.controllers.restore.state import Observation, is_over
from etcd_operator.controllers.restore.status import status
from etcd_operator.core.backup.restorable import Obstacle
from etcd_operator.core.kube.conditions import as_json, has_changed, status_manifest
from etcd_operator.runtime.controller import Key, Result

log = structlog.get_logger(__name__)


class EtcdRestoreController:
    """Submits restore requests to EtcdClusters and reports their progress."""

    kind = "EtcdRestore"

    def __init__(self, *, kube: Kube, events: EventRecorder) -> None:
        self._kube = kube
        self._events = events
        self._observer = Observer(kube)
        self._hands = Hands(kube)
        #: The EtcdCluster, backups, and schedule that each unfinished restore depends on.
        self._followed: dict[Key, frozenset[Key]] = {}

    def followers(self, key: Key) -> Iterable[Key]:
        """Return the restores that depend on this object."""
        return [restore for restore, dependencies in self._followed.items() if key in dependencies]

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """Reconcile one EtcdRestore. A write conflict requeues it, and unexpected errors propagate."""
        observed = await self._observer.seen(key.namespace, key.name)
        if observed is None:  # The restore is deleted or finished.
            self._followed.pop(key, None)
            return Result()
        self._followed[key] = _followed(key, observed)
        step = move(observed)
        try:
            if observed.condemned:  # Do this first: a restore is not evaluated again after it reports failure.
                await self._give_up_backup(observed, observed.condemned)
            if observed.restore.metadata.deletion_timestamp or is_over(observed.restore):
                await self._let_go(observed)
                return Result()
            acted = await self._carry_out(observed, step)
        except Conflict as error:
            log.info("restore.conflict", error=str(error))
            return Result(requeue_after=0.1)
        except (Forbidden, Invalid) as error:
            acted = False
            step = Obstacle(reason="Refused", summary="The API server refused it", message=error.message)
        status_changed = await self._tell(observed, step)
        if acted or status_changed:
            return Result(requeue_after=0.0)
        return Result(requeue_after=step.again if isinstance(step, Obstacle) else None)

    async def _carry_out(self, observed: Observation, step: Move) -> bool:
        """Execute the step and return whether it wrote anything."""
        match step:
            case TakeSnapshot():
                await self._hands.take_snapshot(observed, step)
            case Ask():
                await self._hands.keep_finalizer(observed, wanted=True)
                await self._hands.ask(observed, step.request)
                self._note(observed, step)
            case CreateCluster():
                await self._hands.create_cluster(observed, step.source)
                self._events.emit(observed.raw, "Normal", "Creating", f"creating EtcdCluster {observed.cluster_name}")
            case Withdraw():
                await self._hands.withdraw(observed)
            case _:
                return False
        return True

    async def _give_up_backup(self, observed: Observation, backup: Manifest) -> None:
        await self._hands.give_up_backup(observed, backup)
        log.info("restore.damaged", backup=backup["metadata"]["name"])
        message = f"found by EtcdRestore {observed.restore.metadata.name}: {observed.damage}"
        self._events.emit(backup, "Warning", "Damaged", message)

    def _note(self, observed: Observation, step: Ask) -> None:
        log.info("restore.asked", rollback=step.request.rollback)
        if step.request.rollback:
            self._events.emit(
                observed.raw, "Normal", "RollingBack", f"EtcdCluster {observed.cluster_name} gets its former data"
            )
            return
        assert step.request.location is not None
        message = f"EtcdCluster {observed.cluster_name} gets the data of {step.request.location.name}"
        warning = f"; there is no safety snapshot: {step.without}" if step.without else ""
        self._events.emit(observed.raw, "Warning" if warning else "Normal", "Restoring", message + warning)

    async def _let_go(self, observed: Observation) -> None:
        """Withdraw the request of a finished or deleted restore, then remove the finalizer.

        Before the cutover, withdrawing cancels the restore. A failed request is also withdrawn, because it could
        succeed much later and restore old data unexpectedly.
        """
        if observed.request:
            await self._hands.withdraw(observed)
        if is_over(observed.restore):
            observed = await self._hands.mark_finished(observed)
        await self._hands.keep_finalizer(observed, wanted=False)

    async def _tell(self, observed: Observation, step: Move) -> bool:
        """Write the status if it changed, and return whether it was written."""
        new_status, old_status = status(observed, step), observed.restore.status
        if not has_changed(observed.raw, new_status):
            return False
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new_status)))
        except NotFound:
            return False
        log.info("restore.status", state=new_status.state, summary=new_status.summary)
        reason = new_status.conditions[0].reason
        previous_reasons = {condition.reason for condition in old_status.conditions if condition.type == "Restored"}
        if reason not in previous_reasons and not isinstance(step, Ask):
            is_degraded = new_status.conditions[1].status == "True"
            self._events.emit(
                observed.raw, "Warning" if is_degraded else "Normal", reason, new_status.conditions[0].message
            )
        return True


def _followed(key: Key, observed: Observation) -> frozenset[Key]:
    """Return the objects whose changes can unblock the restore."""
    source = observed.restore.spec.from_
    names = [("EtcdCluster", observed.cluster_name), ("EtcdBackup", observed.snapshot_name)]
    names += [("EtcdBackup", source.backup_ref.name)] if source.backup_ref else []
    names += [("EtcdBackupSchedule", source.schedule_ref.name)] if source.schedule_ref else []
    return frozenset(Key(kind, key.namespace, name) for kind, name in names)
