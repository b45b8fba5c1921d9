"""The EtcdMigration reconcile loop: observe, plan, execute, update the status."""

from dataclasses import dataclass, field, replace
from datetime import datetime

import structlog

from etcd_operator.api.migration import MIGRATION_LABEL, EtcdMigration, EtcdMigrationStatus
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.clients.kube.resources import PODS
from etcd_operator.controllers.migration.execute import MigrationExecutor
from etcd_operator.controllers.migration.observe import Observer
from etcd_operator.controllers.migration.plan.rules import ACTIVE_PHASES, plan_migration
from etcd_operator.controllers.migration.plan.steps import Plan
from etcd_operator.controllers.migration.resources import attempt_name
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.controllers.migration.status import build_status, status_events
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.confirmation import Unconfirmed
from etcd_operator.core.helper.status import has_finished
from etcd_operator.core.kube.names import MIGRATION_FINALIZER, Manifest
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import sentences
from etcd_operator.core.steps import Patch
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Priority, Result

log = structlog.get_logger(__name__)

#: Watches report all progress of a cutover. This poll notices deadlines, and changes of the target's alarms.
CUTOVER_POLL_SECONDS = 2.0
#: The initial poll interval before a cutover. Polling is needed because no watch reports changes to the user's Secrets.
PREFLIGHT_POLL_SECONDS = 10.0
STEP_RETRY_SECONDS = 0.5
#: A cancellation that has a problem polls less often while its status does not change.
CANCEL_POLL_BACKOFF = Backoff(minimum=CUTOVER_POLL_SECONDS, maximum=10.0, factor=0.25)


@dataclass(kw_only=True, slots=True)
class MigrationMemory(Memory):
    #: See `Observation.unfinished_at`. After an operator restart, the age of a verification result is measured from the
    #: creation of its pod instead.
    unfinished_at: dict[str, datetime] = field(default_factory=dict)
    #: See `Observation.unconfirmed`.
    unconfirmed: Unconfirmed | None = None


class EtcdMigrationController(BaseController[MigrationMemory]):
    """Moves the data of a running etcd into an EtcdCluster."""

    kind = "EtcdMigration"
    memory_type = MigrationMemory
    final_phases = ("Completed", "Canceled")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._observer = Observer(context)

    async def finalize(self, memory: MigrationMemory, raw: Manifest) -> Result:
        return await self.sync(memory, raw)  # The rules cancel or finish a cutover before they remove the finalizer.

    async def sync_cached(self, memory: MigrationMemory, raw: Manifest) -> Result | None:
        """Skip a migration that has completed and has nothing left to clean up."""
        migration = EtcdMigration.model_validate(raw)
        metadata, status = migration.metadata, migration.status
        has_ended = status.phase == "Completed" and status.observed_generation == metadata.generation
        if not has_ended or MIGRATION_FINALIZER in metadata.finalizers:
            return None
        if await self._cache.list(PODS, metadata.namespace, labels={MIGRATION_LABEL: metadata.name}):
            return None
        self._set_dependencies(memory)
        return Result()

    async def sync(self, memory: MigrationMemory, raw: Manifest) -> Result:
        # The dependencies come first, so that a change during the reads causes another reconcile.
        self._set_dependencies(memory, *_dependency_keys(EtcdMigration.model_validate(raw)))
        observed = _with_pod_history(memory, await self._observer.observe(raw))
        observed = replace(observed, unconfirmed=memory.unconfirmed)
        plan = plan_migration(observed)
        executor = MigrationExecutor(
            context=self._context, raw=raw, failed_writes=memory.failed_writes, observed=observed
        )
        failures = await executor.attempt_all(plan.steps)
        if rejection := next((failure.rejection for failure in failures if failure.rejection), None):
            observed = replace(observed, rejection=rejection.message)
            plan = replace(plan_migration(observed), steps=())
        elif failures:
            # The next reconcile observes what took effect. Unlike an exception, this adds no backoff to the downtime.
            cause = executor.describe_error(failures[0].error)
            waiting = sentences(plan.waiting, f"A request failed and is retried: {cause}")
            plan = replace(plan, steps=(), waiting=waiting)
        elif any(isinstance(step, Patch) and step.kind == self.kind for step in plan.steps):
            if observed.is_terminating and observed.record:
                log.error("migration.fence_left", record=f"{observed.record.namespace}/{observed.record.name}")
            return Result(requeue_after=0.0)  # A status write would conflict with that patch.
        status = build_status(observed, plan)
        if status.cutover_id and status.cutover_id != observed.migration.spec.confirm:
            memory.unconfirmed = Unconfirmed(id=status.cutover_id, at=observed.at)
        await self._update_status(memory.key, observed, status)
        return self._next_run(memory, plan, status, has_errors=bool(failures))

    async def _update_status(self, key: Key, observed: Observation, status: EtcdMigrationStatus) -> None:
        """Write the status unless the object has changed, for example because the user has just canceled."""
        try:
            await self._write_status(key, observed.raw, status, status_events(observed.status, status), is_cached=True)
        except (Forbidden, Invalid) as error:
            # The operator disarms the fence of the target or of the source only after it has recorded that decision in
            # the status.
            self._on_object(key, observed.raw)
            command = observed.status.lift_fence_command
            message = sentences(
                f"The migration cannot continue, because the API server rejected its status: {error.message}",
                f"The source may be fenced. To lift the fence yourself, run `{command}`" if command else "",
            )
            self._events.emit(observed.raw, "Warning", MigrationReason.STATUS_REJECTED, message)
            raise

    def _next_run(
        self, memory: MigrationMemory, plan: Plan, status: EtcdMigrationStatus, *, has_errors: bool
    ) -> Result:
        delay = 0.0 if plan.steps else plan.requeue_after
        if status.phase in ACTIVE_PHASES:
            # Clients may be unable to write during these phases, so this reconcile must not wait behind other work.
            if delay is None and status.phase == "Canceling" and plan.problem:
                delay = CANCEL_POLL_BACKOFF.after(self._clock.monotonic() - memory.status_changed_at)
            elif delay is None:
                delay = STEP_RETRY_SECONDS if has_errors else CUTOVER_POLL_SECONDS
            return Result(requeue_after=delay, priority=Priority.URGENT, are_events_urgent=True)
        if delay is not None:
            return Result(requeue_after=delay)
        if not has_errors and (memory.terminating or status.phase == "Completed"):
            return Result()
        # A canceled migration is polled too, because the age of the next confirmation counts from the last read.
        return self._retry_blocked(memory, PREFLIGHT_POLL_SECONDS)


def _with_pod_history(memory: MigrationMemory, observed: Observation) -> Observation:
    known = {pod.uid: memory.unfinished_at[pod.uid] for pod in observed.pods if pod.uid in memory.unfinished_at}
    memory.unfinished_at = known | {pod.uid: observed.at for pod in observed.pods if not has_finished(pod)}
    return replace(observed, unfinished_at=memory.unfinished_at)


def _dependency_keys(migration: EtcdMigration) -> list[Key]:
    """Return the custom resources whose changes must trigger a reconcile of the migration.

    Pods and claims are not listed, because their own metadata names the migration.
    """
    metadata, attempt = migration.metadata, migration.status.attempt
    names = {"EtcdCluster": migration.spec.cluster_ref.name, "ApiServerBinding": metadata.name}
    if reference := migration.spec.source.unmanaged_etcd_ref:
        names["UnmanagedEtcd"] = reference.name
    if attempt:
        names["EtcdRestore"] = attempt_name(migration, attempt)
    return [Key(kind, metadata.namespace, name) for kind, name in names.items()]
