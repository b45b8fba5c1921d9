"""Reconciles an EtcdCluster: observe, plan, execute, and update the status.

`_sync_live` is the whole loop: `_evaluate` observes and plans, and `_execute` sends the steps and writes the status.
The controller's in-memory state is safe to lose. `polling` decides when a cluster is reconciled without an event.
An evaluation of cached objects may conclude that there is nothing to do. Anything else is planned again from a live
read.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

import structlog

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.clients.kube.errors import Conflict, Forbidden, KubeError, LeadershipLost
from etcd_operator.controllers.cluster.controller.dependencies import binding_keys, dependency_keys
from etcd_operator.controllers.cluster.controller.disk_monitor import DiskMonitor
from etcd_operator.controllers.cluster.controller.etcd_requests import RecentRequests
from etcd_operator.controllers.cluster.controller.finalizer import (
    REBIND_GRACE_SECONDS,
    ClusterFinalizer,
    CopiesFinalizer,
    release_terminating_namespace,
)
from etcd_operator.controllers.cluster.controller.fleet import Fleet
from etcd_operator.controllers.cluster.controller.health_check import HealthCheck
from etcd_operator.controllers.cluster.controller.missing_pods import MissingPods
from etcd_operator.controllers.cluster.controller.polling import (
    MAX_CLUSTERS_WITH_COMPLETE_CHECKS,
    MAX_CLUSTERS_WITH_OPEN_CONNECTIONS,
    PollSchedule,
    is_impaired,
    is_progress,
    objects_digest,
    processes_digest,
    schedule_polls,
)
from etcd_operator.controllers.cluster.execute.executor import AcceptedMutations, ClusterExecutor
from etcd_operator.controllers.cluster.execute.proxy_drain import Proxies
from etcd_operator.controllers.cluster.observe.clients import ClientObserver
from etcd_operator.controllers.cluster.observe.members import Responses
from etcd_operator.controllers.cluster.observe.objects import Inventory, PreviousRead
from etcd_operator.controllers.cluster.observe.observer import Observer
from etcd_operator.controllers.cluster.observe.template_check import TemplateCheck
from etcd_operator.controllers.cluster.observe.volumes import VolumeObserver
from etcd_operator.controllers.cluster.operations.common.rejections import STATUS_WRITE, summarize
from etcd_operator.controllers.cluster.operations.common.steps import Outcome, Plan, RecordBootstrap, Step
from etcd_operator.controllers.cluster.operations.deletion.rules import sync_finalizer
from etcd_operator.controllers.cluster.operations.order import decide, derive_state
from etcd_operator.controllers.cluster.operations.recovery.preconditions import is_live_read_due
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fleet import Turn
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.status.build import build_cluster_status, has_changed
from etcd_operator.controllers.cluster.status.events import (
    events_for_new_timeline,
    events_for_status_change,
    events_for_steps,
)
from etcd_operator.controllers.cluster.status.expected_outages import has_had_clients
from etcd_operator.core.confirmation import Unconfirmed
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, MemberProbe
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import CLUSTER_FINALIZER, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.rejections import FailedWrites
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Priority, Result
from etcd_operator.runtime.executor import Failure

log = structlog.get_logger(__name__)

#: Delay between the cleanup steps of a terminating cluster.
FINALIZE_POLL_SECONDS = 1.0
#: If the members' responses are older than this, as after throttled reads, a plan with steps is made again.
MAX_RESPONSE_AGE_SECONDS = 2.0


@dataclass(frozen=True, kw_only=True, slots=True)
class PendingEvaluation:
    """When the next full evaluation is due (in monotonic seconds), and the health check that runs until then."""

    due_at: float
    schedule: PollSchedule
    health_check: HealthCheck


@dataclass(kw_only=True, slots=True)
class ClusterMemory(Memory):
    """The in-memory state of one EtcdCluster. Times are monotonic seconds."""

    previous_read: PreviousRead = field(default_factory=PreviousRead)
    #: Whether the next evaluation skips the watch cache. The cache lacks unlabeled objects, and it may lack a write
    #: that only seemed to fail.
    needs_live_read: bool = False
    #: A plan that repeats these steps is no progress, because they had no effect.
    last_steps: tuple[Step, ...] = ()
    #: None if the last evaluation did not finish.
    pending: PendingEvaluation | None = None
    #: When the cluster last made progress: a step was executed, or an object or a condition changed.
    idle_since: float = 0.0
    #: The results of the functions with these names in the previous evaluation.
    objects_digest: int | None = None
    processes_digest: int | None = None
    #: Whether the cluster could begin its restart for an operator upgrade when the last status was built.
    turn: Turn = field(default_factory=Turn)
    #: No object can be created in a terminating namespace.
    namespace_terminating: bool = False
    #: Since when no binding has used the deleted cluster, in monotonic seconds.
    unbound_since: float | None = None
    #: The generation of the spec for which `failed_writes` failed.
    generation: int = 0
    #: See `Observation.unconfirmed`.
    unconfirmed: Unconfirmed | None = None
    etcd_requests: RecentRequests = field(default_factory=RecentRequests)
    accepted_mutations: AcceptedMutations = field(default_factory=dict)
    template_check: TemplateCheck = field(default_factory=TemplateCheck)
    missing_pods: MissingPods = field(default_factory=MissingPods)
    disks: DiskMonitor = field(default_factory=DiskMonitor)
    volumes: VolumeObserver = field(default_factory=VolumeObserver)

    def have_pods_changed(self, inventory: Inventory) -> bool:
        return processes_digest(inventory.objects) != self.processes_digest

    def remember(self, inventory: Inventory, now: float) -> None:
        """Note what has changed since the previous evaluation."""
        self.previous_read = PreviousRead(known_cas=inventory.known_cas, warnings=inventory.warnings)
        self.processes_digest = processes_digest(inventory.objects)
        if (digest := objects_digest(inventory.cluster, inventory.names, inventory.objects)) != self.objects_digest:
            self.objects_digest = digest
            self.idle_since = now
        if self.generation != inventory.cluster.metadata.generation:
            # A change of the spec may fix the rejected writes, so it ends their backoff.
            self.generation = inventory.cluster.metadata.generation
            self.failed_writes = FailedWrites()


@dataclass(frozen=True, slots=True)
class Evaluation:
    """What one reconcile observed and planned."""

    memory: ClusterMemory
    inventory: Inventory
    state: ClusterState
    plan: Plan


class EtcdClusterController(BaseController[ClusterMemory]):
    """Reconciles all EtcdClusters that this operator watches."""

    kind = "EtcdCluster"
    memory_type = ClusterMemory
    live_conditions = ("Available", "Degraded", "UpToDate")
    unknown_phase = "Unknown"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._observer = Observer(context)
        self._clients = ClientObserver(context)
        self._finalizer = ClusterFinalizer(context)
        self._copies_finalizer = CopiesFinalizer(context, self._clients)
        self._fleet = Fleet(context)

    async def sync(self, memory: ClusterMemory, raw: Manifest) -> Result:
        """Reconcile once. Raises KubeError for a failure that may be transient; rejections go into the status."""
        return await self._sync_live(memory, raw)

    async def sync_cached(self, memory: ClusterMemory, raw: Manifest, recent: Responses | None = None) -> Result | None:
        """Evaluate the cached objects. If there is anything to write, start again from a live read.

        That read reuses the members' responses. None means that the cache was not used, and the caller runs `sync`.
        """
        if memory.namespace_terminating or memory.needs_live_read:
            return None
        cached = await self._evaluate(memory, raw, recent, refresh=False)
        if not cached.plan.steps and not cached.plan.checks and not is_live_read_due(cached.state):
            status = self._build_status(cached)
            if not self._is_status_due(cached, status):
                self._report_confirmed_requests(cached)
                self._on_object(memory.key, {**raw, "status": as_json(status)})
                return self._schedule_next_reconcile(cached, status)
        responses = Responses(cached.state.observed.answers, cached.state.observed.answered_at)
        return await self._read_and_run(memory.key, partial(self._sync_live, recent=responses))

    async def poll(self, memory: ClusterMemory) -> Result:
        """Check the members' health. Evaluate the cluster only if that is due or something has changed."""
        pending, key = memory.pending, memory.key
        if (
            pending is None
            or self._clock.monotonic() >= pending.due_at
            or self._fleet.needs_evaluation(key.namespace, key.name, memory.turn)
        ):
            return await super().poll(memory)
        all_members = len(self._memories) <= MAX_CLUSTERS_WITH_COMPLETE_CHECKS
        responses = await self._observer.probe_members(
            pending.health_check.next_endpoints(all_members=all_members),
            keep_open=len(self._memories) <= MAX_CLUSTERS_WITH_OPEN_CONNECTIONS,
        )
        has_slow_disk = await self._sample_disks(memory, pending.health_check.endpoints, responses.answers)
        if not pending.health_check.has_changed(responses.answers) and not has_slow_disk:
            return self._next_poll(pending)
        # Reuse the members' responses. Querying an unresponsive member again would only delay the status update.
        reusable = responses if all_members else None
        return await self._run_cached_or_live(
            key, partial(self.sync_cached, recent=reusable), partial(self._sync_live, recent=reusable)
        )

    def dependents(self, key: Key) -> Iterable[Key]:
        """Return the clusters to reconcile when `key` changes.

        A change of an EtcdCluster may be the end of its restart for an operator upgrade. It therefore queues the
        waiting clusters that may now start theirs.
        """
        if key.kind == "ApiServerBinding":
            return {cluster for alias in binding_keys(self._cache, key) for cluster in self._dependents.get(alias, ())}
        if key.kind != self.kind:
            return super().dependents(key)
        return [Key(self.kind, *name) for name in self._fleet.next_clusters()]

    async def finalize(self, memory: ClusterMemory, raw: Manifest) -> Result:
        """Reconcile as usual while a binding uses the cluster. Then clean up, with one finalizer at a time."""
        if CLUSTER_FINALIZER in raw["metadata"].get("finalizers", ()):
            if not memory.namespace_terminating and await self._finalizer.must_wait(raw):
                memory.unbound_since = None
                result = await self._sync_live(memory, raw)
                return Result(requeue_after=0.0) if memory.namespace_terminating else result
            if memory.unbound_since is None:
                memory.unbound_since = self._clock.monotonic()
            remaining = memory.unbound_since + REBIND_GRACE_SECONDS - self._clock.monotonic()
            if remaining > 0 and not memory.namespace_terminating and await self._finalizer.was_in_use(raw):
                return Result(requeue_after=min(remaining, FINALIZE_POLL_SECONDS))
            await self._finalizer.finalize(raw)
            return Result(requeue_after=0.0)
        self._fleet.forget(memory.key.namespace, memory.key.name)
        finalized = await self._copies_finalizer.finalize(raw)
        return Result(requeue_after=None if finalized else FINALIZE_POLL_SECONDS)

    async def release(self, memory: ClusterMemory) -> None:
        self._observer.forget(memory.key.namespace, memory.key.name)
        self._fleet.forget(memory.key.namespace, memory.key.name)

    def _keeps_phase(self, raw: Manifest) -> bool:
        """A missing phase identifies a recreated cluster, and other controllers wait for outages and restores."""
        cluster = KubeObject(raw)
        phase = cluster.status.get("phase")
        return phase in (None, "Restoring", "Recovering") or cluster.condition("Available").status == "False"

    async def _sync_live(self, memory: ClusterMemory, raw: Manifest, recent: Responses | None = None) -> Result:
        """Read the cluster's objects from the API server and act on them."""
        if memory.namespace_terminating:
            memory.pending = None
            return Result()
        current = await self._evaluate(memory, raw, recent, refresh=True)
        memory.needs_live_read = current.inventory.has_unwatched_objects
        if _may_be_in_terminating_namespace(current):
            memory.namespace_terminating = await release_terminating_namespace(self._kube, memory.key.namespace)
            if memory.namespace_terminating:
                return Result()
        return await self._execute(await self._with_recent_responses(current))

    async def _evaluate(
        self, memory: ClusterMemory, raw: Manifest, recent: Responses | None, *, refresh: bool
    ) -> Evaluation:
        """Observe and plan, from live objects if `refresh`. `recent` has reusable responses of all members."""
        memory.pending = None
        inventory = await self._observer.read_objects(raw, memory.previous_read, refresh=refresh)
        if memory.have_pods_changed(inventory):
            recent = None  # The responses may come from pods that no longer exist.
        memory.remember(inventory, self._clock.monotonic())
        state = await self._observe(memory, inventory, recent, refresh=refresh)
        return Evaluation(memory, inventory, state, self._plan(memory, state))

    async def _observe(
        self, memory: ClusterMemory, inventory: Inventory, recent: Responses | None, *, refresh: bool
    ) -> ClusterState:
        """Query the members, add what this process remembers about earlier writes, and derive the state."""
        await self._fleet.load(inventory.cluster)
        started_at = self._clock.monotonic()
        observed, client_secrets, volumes = await asyncio.gather(
            self._observer.observe(inventory, recent, refresh=refresh),
            self._clients.observe(inventory.cluster, inventory.objects.secrets, refresh=refresh),
            memory.volumes.observe(self._context, inventory, refresh=refresh),
        )
        await self._sample_disks(memory, self._observer.endpoints(inventory), observed.answers)
        observed = replace(
            memory.disks.add_to(memory.etcd_requests.add_to(observed, started_at)),
            client_secrets=client_secrets,
            volumes=volumes,
            unconfirmed=memory.unconfirmed,
            accepted_mutations=memory.accepted_mutations,
            # The rules themselves decide what follows from these, such as replacing a volume that cannot expand.
            handled_rejections=memory.failed_writes.rejections(self._clock.monotonic(), handled=True),
            is_status_rejected=STATUS_WRITE in memory.failed_writes.rejections(self._clock.monotonic()),
        )
        self._set_dependencies(memory, *dependency_keys(inventory, observed))
        state = derive_state(observed)
        if rejected_pods := await memory.template_check.find_rejections(self._kube, state, self._clock.monotonic()):
            state = derive_state(replace(observed, template_rejections=rejected_pods))
        return memory.missing_pods.add_to(state)

    async def _sample_disks(
        self, memory: ClusterMemory, endpoints: Mapping[str, Endpoint], answers: Mapping[str, MemberProbe]
    ) -> bool:
        return await memory.disks.sample(self._context.prober, endpoints, answers, self._clock.now())

    def _plan(self, memory: ClusterMemory, state: ClusterState) -> Plan:
        """Plan around the rejected writes, and forget those that are no longer needed."""
        decision = decide(state, memory.failed_writes.rejections(self._clock.monotonic()))
        # While requests to etcd are paused, the rules do not propose them even if they are still needed.
        if not state.observed.etcd_request_pause:
            for write in decision.obsolete:
                memory.failed_writes.forget(write)
        return decision.plan

    async def _with_recent_responses(self, current: Evaluation) -> Evaluation:
        """Plan again if steps rely on old responses. A member that has failed since must not count toward quorum."""
        observed = current.state.observed
        if not current.plan.steps or self._clock.monotonic() - observed.answered_at <= MAX_RESPONSE_AGE_SECONDS:
            return current
        state = derive_state(await self._observer.query_again(current.inventory, observed))
        return replace(current, state=state, plan=self._plan(current.memory, state))

    async def _execute(self, current: Evaluation) -> Result:
        memory, plan = current.memory, current.plan
        structlog.contextvars.bind_contextvars(rule=plan.rule)
        for check in plan.checks:  # Dry runs that must pass before any step is sent.
            if failure := await self._build_executor(current).attempt(check, plan.rule):
                return await self._handle_failures(current, [failure])
        self._report_confirmed_requests(current)
        if plan.steps:
            memory.needs_live_read = True  # It stays set if a step fails, because the write may have taken effect.
            if failures := await self._execute_steps(current):
                return await self._handle_failures(current, failures)
            # After progress, the next evaluation probably has something to write. Starting from the cache wastes CPU.
            memory.needs_live_read = current.inventory.has_unwatched_objects or is_progress(plan)
        return self._schedule_next_reconcile(current, await self._update_status(current))

    async def _execute_steps(self, current: Evaluation) -> list[Failure]:
        """Execute the plan's steps, emit the events of those that succeed, and return the failures."""
        plan, executor = current.plan, self._build_executor(current)
        log.info("cluster.executing_plan", reasons=list(dict.fromkeys(step.reason for step in plan.steps)))
        results = await executor.attempt_concurrently(plan)
        completed = []
        for step, failure in zip(plan.steps, results, strict=True):
            current.memory.etcd_requests.record(step, failure.error if failure else None)
            if failure is None and not executor.has_handled_rejection(step):
                completed.append(step)
        self._report_steps(current, replace(plan, steps=tuple(completed)))
        return [failure for failure in results if failure]

    async def _handle_failures(self, current: Evaluation, failures: list[Failure]) -> Result:
        """Decide how to continue after failed steps.

        A rejection goes into the status, and other rules continue. A transient error from etcd pauses the requests to
        etcd. A conflict or a transient error from Kubernetes is raised, so that the base class retries.
        """
        memory, error = current.memory, failures[0].error
        if isinstance(error, Forbidden) and error.namespace_terminating:
            # The EtcdCluster will be deleted with its namespace, so do not recreate its objects.
            log.info("cluster.namespace_terminating")
            if CLUSTER_FINALIZER in current.inventory.cluster.metadata.finalizers:
                await release_terminating_namespace(self._kube, memory.key.namespace)
            memory.namespace_terminating = True
            return Result()
        self._report_new_rejections(current, failures)
        if isinstance(error, Conflict):
            raise error
        if any(failure.rejection for failure in failures):
            # This plan is only for the status. Work continues from a new observation, as steps may have taken effect.
            await self._update_status(replace(current, plan=self._plan(memory, current.state)))
        elif isinstance(error, EtcdError):
            log.info("cluster.etcd_request_failed", code=error.kind.value, error=error.message, detail=error.detail)
            memory.etcd_requests.pause(error, self._clock.monotonic())
        else:
            await self._update_status(current)
            raise error
        return _continue_now(current)

    def _build_executor(self, current: Evaluation) -> ClusterExecutor:
        memory, inventory, state = current.memory, current.inventory, current.state
        return ClusterExecutor(
            context=self._context,
            raw=inventory.raw,
            failed_writes=memory.failed_writes,
            endpoints=self._observer.endpoints(inventory),
            cluster_id=state.applied.cluster_id,
            objects=inventory.objects,
            accepted_mutations=memory.accepted_mutations,
            proxies=Proxies.of(state),
        )

    def _report_new_rejections(self, current: Evaluation, failures: list[Failure]) -> None:
        for failure in failures:
            if failure.rejection and failure.is_new:
                self._events.emit(current.inventory.raw, "Warning", failure.rejection.reason, failure.rejection.message)

    def _report_confirmed_requests(self, current: Evaluation) -> None:
        confirmed = current.memory.etcd_requests.pop_confirmed(current.state.membership)
        self._report_steps(current, Plan(steps=confirmed))

    def _report_steps(self, current: Evaluation, completed: Plan) -> None:
        self._emit_events(current.inventory.raw, events_for_steps(completed, published=has_had_clients(current.state)))

    def _build_status(self, current: Evaluation) -> EtcdClusterStatus:
        rejections = current.memory.failed_writes.rejections(self._clock.monotonic())
        outcome = Outcome(plan=current.plan, rejection=summarize(rejections))
        cluster = current.inventory.cluster
        current.memory.turn = self._fleet.turn(cluster)
        status = build_cluster_status(current.state, outcome, current.memory.turn)
        self._fleet.record(cluster, status)
        return status

    def _is_status_due(self, current: Evaluation, new: EtcdClusterStatus) -> bool:
        # A rejected update is retried even without a change, because restores wait for a success. They
        # record the new cluster ID in status.bootstrap.
        if rejection := current.memory.failed_writes.rejections(self._clock.monotonic()).get(STATUS_WRITE):
            return rejection.retry_due
        inventory = current.inventory
        return has_changed(
            as_json(new), inventory.raw.get("status"), inventory.cluster.spec.options.quota_backend_bytes
        )

    async def _update_status(self, current: Evaluation) -> EtcdClusterStatus:
        """Write the status if it is outdated. Return it, even if it was not written."""
        memory, inventory = current.memory, current.inventory
        if any(isinstance(step, RecordBootstrap) for step in current.plan.steps):
            # The step just wrote status.bootstrap. The next reconcile updates the rest.
            return inventory.cluster.status
        new = self._build_status(current)
        if new.quorum_lost is None or current.state.is_blocked(Scope.EVERYTHING):
            # The ID can outlast its loss in the status, if this write fails or the block freezes the field.
            memory.unconfirmed = None
        elif not inventory.cluster.spec.recovery.confirms(new.quorum_lost.id):
            memory.unconfirmed = Unconfirmed(id=new.quorum_lost.id, at=current.state.observed.at)
        started_at = self._clock.monotonic()
        is_due = self._is_status_due(current, new)
        events = events_for_status_change(inventory.cluster.status, new)
        events += events_for_new_timeline(current.state.applied.new_timeline_cause, inventory.cluster.status, new)
        try:
            updated = await self._write_status(memory.key, inventory.raw, new, events, is_due=is_due)
        except LeadershipLost:
            raise
        except KubeError as error:
            memory.needs_live_read = True
            failure = self._build_executor(current).record_failure(STATUS_WRITE, error, started_at)
            if failure.rejection is None:
                raise
            self._report_new_rejections(current, [failure])
            return new
        if updated is not None:
            memory.failed_writes.forget(STATUS_WRITE)
            if new.conditions != inventory.cluster.status.conditions:
                memory.idle_since = self._clock.monotonic()
        return new

    def _schedule_next_reconcile(self, current: Evaluation, status: EtcdClusterStatus) -> Result:
        memory, plan, now = current.memory, current.plan, self._clock.monotonic()
        is_repeated = plan.steps == memory.last_steps
        memory.last_steps = plan.steps
        if is_progress(plan) and not is_repeated:
            memory.idle_since = now
            return _continue_now(current)
        schedule = schedule_polls(
            current.state,
            plan,
            status,
            has_rejections=bool(memory.failed_writes.rejections(now)),
            idle_seconds=now - memory.idle_since,
            cluster_count=len(self._memories),
        )
        health_check = HealthCheck(self._observer.endpoints(current.inventory), current.state)
        memory.pending = PendingEvaluation(
            due_at=now + schedule.evaluation_delay, schedule=schedule, health_check=health_check
        )
        return self._next_poll(memory.pending)

    def _next_poll(self, pending: PendingEvaluation) -> Result:
        schedule = pending.schedule
        delay = pending.due_at - self._clock.monotonic()
        if pending.health_check.endpoints:
            delay = min(delay, schedule.health_check_interval(len(self._memories)))
        return Result(requeue_after=delay, priority=schedule.priority, are_events_urgent=schedule.are_events_urgent)


def _may_be_in_terminating_namespace(current: Evaluation) -> bool:
    """Whether a cluster that has or gets the finalizer has lost all its pods, as when its namespace is deleted."""
    cluster = current.inventory.cluster
    has_finalizer = CLUSTER_FINALIZER in cluster.metadata.finalizers or current.plan.rule == sync_finalizer.__name__
    has_pods = any(not pod.is_terminating for pod in current.inventory.objects.pods.values())
    return has_finalizer and cluster.status.bootstrap is not None and not has_pods


def _continue_now(current: Evaluation) -> Result:
    priority = Priority.URGENT if is_impaired(current.state, current.plan) else Priority.NORMAL
    return Result(requeue_after=0.0, priority=priority)
