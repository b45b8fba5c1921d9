"""The ApiServerBinding reconcile loop: observe, plan, execute, update the status."""

import random
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from etcd_operator.api.binding import ApiServerBinding, ApiServerBindingStatus, has_migration
from etcd_operator.clients.kube.domain import cluster_domain
from etcd_operator.clients.kube.errors import Forbidden, NotFound, Unavailable
from etcd_operator.clients.kube.resources import BY_KIND, Resource
from etcd_operator.controllers.binding.execute import BindingExecutor
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.observe.destinations import Destinations
from etcd_operator.controllers.binding.observe.drift import DriftHistory
from etcd_operator.controllers.binding.observe.history import TemplateHistory
from etcd_operator.controllers.binding.observe.leases import LeaseReader, LeaseWatch, ProcessKey
from etcd_operator.controllers.binding.observe.observer import Observer, workload_key
from etcd_operator.controllers.binding.plan import deletion, migration, rules
from etcd_operator.controllers.binding.plan.configuration import Missing
from etcd_operator.controllers.binding.plan.migration import MigrationPlan
from etcd_operator.controllers.binding.plan.order import plan_binding
from etcd_operator.controllers.binding.plan.steps import BindingPlan
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.status import (
    build_deletion_status,
    build_migration_status,
    build_status,
    has_changed,
    status_events,
    withdraw_readiness,
)
from etcd_operator.core.apiserver.overrides import clusters_of_binding
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.kube.names import BINDING_FINALIZER, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Step, update_metadata
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Priority, RejectedError, Result

#: Poll intervals during a rollout, when first blocked, and in steady state.
ROLLOUT_POLL_SECONDS, BLOCKED_POLL_SECONDS, STEADY_POLL_SECONDS = 1.0, 5.0, 10.0
#: Poll interval for an unreachable kubeadm cluster. Each attempt occupies a worker for several seconds.
UNREACHABLE_POLL_SECONDS = 30.0
#: Scales the steady poll interval with the number of bindings.
STEADY_POLL_SECONDS_PER_BINDING = 0.1
#: While the watch of its workload works, a steady binding skips its polls for this long. The remaining ones find
#: changes of pods that the workload's status does not show. Each costs two requests.
MIN_WATCHED_SECONDS, WATCHED_SECONDS_PER_BINDING = 60.0, 2.0
#: How long to reuse a data comparison that blocks the change.
COMPARISON_TTL_SECONDS = 60.0
#: How long to retry Forbidden errors from the kubeadm cluster during deletion. Each step restarts an API server, and an
#: API server that has just started has not loaded its RBAC rules yet.
FORBIDDEN_GRACE_SECONDS = 120.0
#: How long the agents or API servers of a migration may fail to respond before ReadyForCutover becomes False.
RESPONSE_GRACE_SECONDS = 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class WatchedWorkload:
    """The kind of a steady binding's workload, and the monotonic time at which it is read without an event."""

    resource: Resource
    read_at: float


@dataclass(kw_only=True, slots=True)
class BindingMemory(Memory):
    """The in-memory state of one binding. Times are monotonic seconds."""

    #: Whether the last reconcile wrote or waited for something, so that the next one is unlikely to be idle.
    needs_live_read: bool = False
    #: The rejected writes that the status does not report yet, by `Step.action`. They are retried after it does.
    rejections: dict[str, Problem] = field(default_factory=dict)
    #: Whether this process has created the tenant markers.
    is_tenant_marked: bool = False
    drift: DriftHistory = field(default_factory=DriftHistory)
    #: The last data comparison as (time, whether the API server was stopped, result).
    comparison: tuple[float, bool, Comparison | None] = (0.0, False, None)
    #: When the kubeadm cluster of the terminating binding started to return Forbidden.
    forbidden_since: float | None = None
    #: Since when an agent or the API server of a migration has not responded.
    unresponsive_since: float | None = None
    #: The API servers that have not renewed a lease in the EtcdCluster yet.
    lease_watches: dict[ProcessKey, LeaseWatch] = field(default_factory=dict)
    history: TemplateHistory = field(default_factory=TemplateHistory)
    #: None unless the last reconcile found a workload that needs no change.
    watched: WatchedWorkload | None = None


class ApiServerBindingController(BaseController[BindingMemory]):
    """Configures each binding's API servers to use the EtcdCluster that it references."""

    kind = "ApiServerBinding"
    memory_type = BindingMemory
    live_conditions = ("Bound",)
    unknown_phase = "Degraded"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._control_planes = ControlPlanes(context.kube, context.settings.kubeconfig_networks)
        domain = context.settings.cluster_domain or cluster_domain()
        destinations = Destinations(context.kube, domain=domain, networks=context.settings.etcd_networks)
        self._leases = LeaseReader(context.etcd, destinations, domain)
        self._observer = Observer(context, self._control_planes, destinations)

    async def poll(self, memory: BindingMemory) -> Result:
        """Read nothing if the watch of the workload shows that it has not changed."""
        watched, now = memory.watched, self._clock.monotonic()
        if watched and now < watched.read_at and self._cache.is_synced(watched.resource, memory.key.namespace):
            memory.drift.record_unchanged(now)
            return self._next_steady_poll()
        return await super().poll(memory)

    async def sync_cached(self, memory: BindingMemory, raw: Manifest) -> Result | None:
        """Finish without further reads if the binding is steady or blocked, and its status already says so."""
        if memory.needs_live_read or has_migration(raw):
            return None
        observed = await self._observe(memory, raw, refresh=False)
        desired = client_config.desired_client_config(observed)
        plan = plan_binding(observed, desired)
        if isinstance(plan, Missing) or not plan.is_idle:
            return None
        if has_changed(build_status(observed, desired, plan.problem), observed):
            return None
        return await self._report(memory, observed, desired, plan)

    async def sync(self, memory: BindingMemory, raw: Manifest) -> Result:
        observed = await self._observe(memory, raw, refresh=True)
        desired = client_config.desired_client_config(observed)
        while isinstance(plan := plan_binding(observed, desired), Missing):
            observed = await self._read_missing(memory, observed, desired, plan)
        memory.needs_live_read = not plan.is_idle
        try:
            await self._execute(memory, observed, plan.steps)
        except RejectedError as rejected:
            memory.rejections[rejected.step.action()] = rejected.problem
            return await self._defer_status(memory, observed, desired, plan.problem or rejected.problem)
        except Unavailable:
            # During a migration, the API server may still use the etcd whose writes are blocked.
            if not isinstance(plan, MigrationPlan):
                raise
        memory.is_tenant_marked |= plan.marks_tenants
        if plan.defers_status:
            return await self._defer_status(memory, observed, desired, plan.problem)
        if isinstance(plan, MigrationPlan):
            return await self._report_migration(memory, observed, desired, plan)
        return await self._report(memory, observed, desired, plan)

    async def finalize(self, memory: BindingMemory, raw: Manifest) -> Result:
        """Revert the API server's arguments if `spec.deletionPolicy` is Revert, then remove the finalizer.

        A binding of a migration deletes its waiting agents instead.
        """
        observed = await self._observer.observe(raw, self._clock.now())
        binding = observed.binding
        if BINDING_FINALIZER not in binding.metadata.finalizers:
            return Result()
        plan = BindingPlan()
        if binding.migration is not None:
            plan = await self._withdraw_agents(memory, observed)
        elif binding.spec.deletion_policy == "Revert":
            plan = await self._revert(memory, observed)
        self._emit_events(raw, plan.events)
        if plan.requeue_after is None:
            await self._execute(memory, observed, update_metadata(binding, finalizers={BINDING_FINALIZER: False}))
        elif plan.problem or plan.waiting:
            status = build_deletion_status(observed, plan)
            await self._write_status(memory.key, raw, status, (), is_due=has_changed(status, observed))
        return Result(requeue_after=plan.requeue_after)

    async def release(self, memory: BindingMemory) -> None:
        await self._control_planes.forget(memory.key.namespace, memory.key.name)

    def _conditions_to_mark(self, raw: Manifest) -> tuple[str, ...]:
        # A patch must not add a temporary condition, because a server-side apply could not remove it.
        is_reported = bool(KubeObject(raw).condition("ReadyForCutover").status)
        return (*self.live_conditions, "ReadyForCutover") if is_reported else self.live_conditions

    async def _observe(self, memory: BindingMemory, raw: Manifest, *, refresh: bool) -> Observation:
        """Read the Kubernetes objects. Add the evidence of where the API server stores its data, and the memory."""
        memory.watched = None
        self._set_dependencies(memory, *_dependency_keys(raw))  # Before the reads, so that no later event is lost.
        observed = await self._observer.observe(raw, self._clock.now(), refresh=refresh)
        desired = client_config.desired_client_config(observed)
        since = memory.unresponsive_since
        is_overdue = since is not None and self._clock.monotonic() - since >= RESPONSE_GRACE_SECONDS
        return replace(
            observed,
            leases=await self._leases.read(observed, desired, memory.lease_watches, self._clock.monotonic()),
            revisions=await memory.history.read(self._kube, observed),
            drift=memory.drift.summarize(observed, self._clock.monotonic()),
            operator_namespace=self._context.settings.lease_namespace,
            rejections=dict(memory.rejections),
            is_tenant_marked=memory.is_tenant_marked,
            is_response_overdue=is_overdue,
        )

    async def _read_missing(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None, missing: Missing
    ) -> Observation:
        """Add what the plan needs to know from etcd."""
        assert desired is not None
        if missing is Missing.PROBE_ERRORS:
            return replace(observed, probe_errors=await self._observer.probe_endpoints(observed, desired))
        return replace(observed, comparison=await self._compare(memory, observed, desired))

    async def _compare(self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig) -> Comparison:
        """Compare the current and desired etcd. A cached result can block a change but never allows one."""
        stopped = rules.is_stopped(observed)
        timestamp, was_stopped, cached = memory.comparison
        fresh = was_stopped == stopped and self._clock.monotonic() - timestamp < COMPARISON_TTL_SECONDS
        if cached and fresh and rules.find_etcd_problem(observed, {}, cached) is not None:
            return cached
        comparison = await self._observer.compare_data(observed, desired)
        memory.comparison = (self._clock.monotonic(), stopped, comparison)
        return comparison

    async def _execute(self, memory: BindingMemory, observed: Observation, steps: Iterable[Step]) -> None:
        """Send the steps in order. Raises `RejectedError` or `KubeError`."""
        executor = BindingExecutor(
            context=self._context,
            raw=observed.raw,
            failed_writes=memory.failed_writes,
            observed=observed,
            control_planes=self._control_planes,
        )
        await executor.execute(steps)

    async def _withdraw_agents(self, memory: BindingMemory, observed: Observation) -> BindingPlan:
        plan = deletion.withdraw_agents(observed)
        try:
            await self._execute(memory, observed, plan.steps)
        except RejectedError as rejected:
            return deletion.retry_withdrawal(observed, _failed_withdrawal(rejected.error))
        except Unavailable as error:
            return deletion.retry_withdrawal(observed, _failed_withdrawal(error))
        return plan

    async def _revert(self, memory: BindingMemory, observed: Observation) -> BindingPlan:
        """Run the next step of the revert. A kubeadm cluster's Forbidden errors are tolerated during a grace period."""
        is_forbidden = observed.unreachable and observed.unreachable.reason == Reason.KUBECONFIG_FORBIDDEN
        if is_forbidden and self._is_within_forbidden_grace(memory):
            return deletion.RETRY
        plan = deletion.revert_arguments(observed)
        try:
            await self._execute(memory, observed, plan.steps)
        except RejectedError as rejected:
            may_be_starting = observed.control_plane is not None and isinstance(rejected.error, Forbidden)
            if may_be_starting and self._is_within_forbidden_grace(memory):
                return deletion.RETRY
            return deletion.abandon_revert(str(rejected.error))
        except NotFound as error:
            return deletion.abandon_revert(str(error))
        memory.forbidden_since = None
        return plan

    def _is_within_forbidden_grace(self, memory: BindingMemory) -> bool:
        """Return whether a Forbidden error may still be transient. The first call starts the grace period."""
        if memory.forbidden_since is None:
            memory.forbidden_since = self._clock.monotonic()
        return self._clock.monotonic() - memory.forbidden_since < FORBIDDEN_GRACE_SECONDS

    async def _report(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None, plan: BindingPlan
    ) -> Result:
        """Publish the outcome of a plan whose steps have all succeeded, and schedule the next reconcile."""
        memory.drift.record(observed, plan, self._clock.monotonic())
        self._emit_events(observed.raw, plan.events)
        status = build_status(observed, desired, plan.problem, pending=plan.is_pending, note=plan.waiting)
        await self._publish(memory, observed, status)
        if plan.requeue_after is not None:
            return Result(requeue_after=plan.requeue_after)
        # Stray writes keep the phase Degraded during a rollout, and a terminating pod can still turn out to be stray.
        is_rolling_out = (
            status.phase == "Updating"
            or any(not (instance.bound and instance.verified) for instance in status.instances)
            or any(pod.is_terminating for pod in observed.pods)
        )
        if is_rolling_out and plan.problem is None:
            return self._retry_blocked(memory, ROLLOUT_POLL_SECONDS)
        is_steady = plan.is_configured and plan.problem is None and not observed.lacks_controllers
        if is_steady and (workload := workload_key(observed.binding)):
            seconds = max(MIN_WATCHED_SECONDS, WATCHED_SECONDS_PER_BINDING * len(self._memories))
            memory.watched = WatchedWorkload(resource=BY_KIND[workload.kind], read_at=self._clock.monotonic() + seconds)
        return self._next_poll(memory, observed, is_blocked=plan.problem is not None)

    async def _report_migration(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None, plan: MigrationPlan
    ) -> Result:
        if not plan.is_unresponsive:
            memory.unresponsive_since = None
        elif memory.unresponsive_since is None:
            memory.unresponsive_since = self._clock.monotonic()
        if migration.has_opened(observed):
            # Reconnect. A load balancer keeps a connection on one API server, which may never switch away from the
            # migration's source etcd.
            await self.release(memory)
        await self._publish(memory, observed, build_migration_status(observed, desired, plan))
        if observed.is_standby or plan.steps:
            return Result(requeue_after=ROLLOUT_POLL_SECONDS)
        return self._next_poll(memory, observed, is_blocked=bool(plan.problem or plan.waiting_for))

    async def _defer_status(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None, problem: Problem | None
    ) -> Result:
        """Leave the status to an immediate next reconcile, except for a Ready condition that is no longer true."""
        if status := withdraw_readiness(observed, desired, problem):
            await self._write_status(memory.key, observed.raw, status, status_events(observed, status))
        return Result(requeue_after=0.0)

    async def _publish(self, memory: BindingMemory, observed: Observation, status: ApiServerBindingStatus) -> None:
        events = status_events(observed, status)
        await self._write_status(memory.key, observed.raw, status, events, is_due=has_changed(status, observed))
        memory.rejections.clear()

    def _next_poll(self, memory: BindingMemory, observed: Observation, *, is_blocked: bool) -> Result:
        if is_blocked:
            min_seconds = UNREACHABLE_POLL_SECONDS if observed.unreachable else BLOCKED_POLL_SECONDS
            return self._retry_blocked(memory, min_seconds)
        return self._next_steady_poll()

    def _next_steady_poll(self) -> Result:
        interval = max(STEADY_POLL_SECONDS, STEADY_POLL_SECONDS_PER_BINDING * len(self._memories))
        return Result(requeue_after=interval * random.uniform(0.8, 1.0), priority=Priority.BACKGROUND)


def _dependency_keys(raw: Manifest) -> Iterator[Key]:
    binding = ApiServerBinding.model_validate(raw)
    yield from (Key("EtcdCluster", *cluster) for cluster in clusters_of_binding(raw))
    if workload := workload_key(binding):
        yield workload


def _failed_withdrawal(error: Exception) -> Problem:
    return Problem(
        reason=Reason.REQUEST_REJECTED, message=sentences(str(error)), transient=isinstance(error, Unavailable)
    )
