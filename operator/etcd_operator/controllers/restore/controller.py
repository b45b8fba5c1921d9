"""One reconcile of one EtcdRestore: observe, judge, act, status.

Holds nothing that matters: which other objects each restore follows comes back with the next look.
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
    """Has EtcdClusters restored from backups."""

    kind = "EtcdRestore"

    def __init__(self, *, kube: Kube, events: EventRecorder) -> None:
        self._kube = kube
        self._events = events
        self._observer = Observer(kube)
        self._hands = Hands(kube)
        #: What each restore that is not over waits for: its EtcdCluster, its backup, its schedule.
        self._followed: dict[Key, frozenset[Key]] = {}

    def followers(self, key: Key) -> Iterable[Key]:
        """The restores that wait for an object."""
        return [restore for restore, followed in self._followed.items() if key in followed]

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """One round; raises what kept it from being carried out."""
        observed = await self._observer.seen(key.namespace, key.name)
        if observed is None:  # gone, or over: nothing is read for it any more
            self._followed.pop(key, None)
            return Result()
        self._followed[key] = _followed(key, observed)
        step = move(observed)
        try:
            if observed.condemned:  # before the restore tells that it failed: after that nobody looks again
                await self._give_up_backup(observed, observed.condemned)
            if observed.restore.metadata.deletion_timestamp or is_over(observed.restore):
                await self._let_go(observed)
                return Result()
            acted = await self._carry_out(observed, step)
        except Conflict as error:
            log.info("restore.conflict", error=str(error))  # somebody was faster: look again
            return Result(requeue_after=0.1)
        except (Forbidden, Invalid) as error:
            acted = False
            step = Obstacle(reason="Refused", summary="The API server refused it", message=error.message)
        told = await self._tell(observed, step)
        if acted or told:
            return Result(requeue_after=0.0)
        return Result(requeue_after=step.again if isinstance(step, Obstacle) else None)

    async def _carry_out(self, observed: Observation, step: Move) -> bool:
        """Take the step; whether that changed something."""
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
        found = f"found by EtcdRestore {observed.restore.metadata.name}: {observed.damage}"
        self._events.emit(backup, "Warning", "Damaged", found)

    def _note(self, observed: Observation, step: Ask) -> None:
        log.info("restore.asked", rollback=step.request.rollback)
        if step.request.rollback:
            self._events.emit(
                observed.raw, "Normal", "RollingBack", f"EtcdCluster {observed.cluster_name} gets its former data"
            )
            return
        assert step.request.location is not None
        told = f"EtcdCluster {observed.cluster_name} gets the data of {step.request.location.name}"
        missing = f"; there is no safety snapshot: {step.without}" if step.without else ""
        self._events.emit(observed.raw, "Warning" if missing else "Normal", "Restoring", told + missing)

    async def _let_go(self, observed: Observation) -> None:
        """The restore is over, or deleted: ask for nothing any more.

        That withdraws it until the members are switched. A request that could not be carried out must not stay either:
        it might become possible one day, and bring old data back when nobody thinks of it.
        """
        if observed.request:
            await self._hands.withdraw(observed)
        if is_over(observed.restore):
            observed = await self._hands.mark_finished(observed)
        await self._hands.keep_finalizer(observed, wanted=False)

    async def _tell(self, observed: Observation, step: Move) -> bool:
        """Write the status where it changed; whether it did."""
        new, before = status(observed, step), observed.restore.status
        if not has_changed(observed.raw, new):
            return False
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new)))
        except NotFound:
            return False
        log.info("restore.status", state=new.state, summary=new.summary)
        reason = new.conditions[0].reason
        stood = {each.reason for each in before.conditions if each.type == "Restored"}
        if reason not in stood and not isinstance(step, Ask):
            needs_person = new.conditions[1].status == "True"
            self._events.emit(observed.raw, "Warning" if needs_person else "Normal", reason, new.conditions[0].message)
        return True


def _followed(key: Key, observed: Observation) -> frozenset[Key]:
    """The objects whose changes may let a restore go on."""
    said = observed.restore.spec.from_
    names = [("EtcdCluster", observed.cluster_name), ("EtcdBackup", observed.snapshot_name)]
    names += [("EtcdBackup", said.backup_ref.name)] if said.backup_ref else []
    names += [("EtcdBackupSchedule", said.schedule_ref.name)] if said.schedule_ref else []
    return frozenset(Key(kind, key.namespace, name) for kind, name in names)
