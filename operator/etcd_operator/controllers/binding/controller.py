"""The ApiServerBinding reconcile loop: observe, plan, execute, update the status."""

import random
from collections import deque
from dataclasses import dataclass, field, replace
from datetime import timedelta

import structlog

from etcd_operator.api.binding import ApiServerBindingStatus, has_migration
from etcd_operator.clients.kube.domain import cluster_domain
from etcd_operator.clients.kube.errors import Forbidden, Invalid, KubeError, NotFound, Unavailable
from etcd_operator.clients.kube.metadata import ensure_finalizer
from etcd_operator.controllers.binding.execute import Executor, SecretConflictError, is_secret_copy_current
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.observe.destinations import Destinations
from etcd_operator.controllers.binding.observe.history import TemplateHistory
from etcd_operator.controllers.binding.observe.leases import LeaseReader, LeaseWatch, ProcessKey
from etcd_operator.controllers.binding.observe.observer import Observer
from etcd_operator.controllers.binding.plan import field_managers, kubeadm, migration, rules, served_data, stray_writes
from etcd_operator.controllers.binding.plan.control_plane import check_cluster_uid
from etcd_operator.controllers.binding.plan.kubeadm import AgentStep, DeleteAgent, DeleteAgentSecret, StartAgent, Wait
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch, kubeadm_revert_patch
from etcd_operator.controllers.binding.plan.messages import target_name
from etcd_operator.controllers.binding.plan.migration import MigrationPlan
from etcd_operator.controllers.binding.plan.steady_state import is_steady
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.status import build_migration_status, build_status, has_changed
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.kube.conditions import Event, transition_events
from etcd_operator.core.kube.names import BINDING_FINALIZER, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem
from etcd_operator.runtime.controller import BaseController, Context, Key, Memory, Priority, Result

log = structlog.get_logger(__name__)

#: Poll intervals during a rollout, when first blocked, and in steady state. The steady poll only needs to detect edits
#: to the workload, because a watch reports changes to the EtcdCluster.
ROLLOUT_POLL_SECONDS, BLOCKED_POLL_SECONDS, STEADY_POLL_SECONDS = 1.0, 5.0, 10.0
#: Poll interval for an unreachable target cluster. Each attempt occupies a worker for several seconds.
UNREACHABLE_POLL_SECONDS = 30.0
#: Scales the steady poll interval with the number of bindings. With 1,000 bindings, each is polled once a minute.
STEADY_POLL_SECONDS_PER_BINDING = 0.06
#: If an external edit points an API server to another etcd, and it used the desired etcd this recently, the edit is
#: undone without a data comparison. This time covers the steady poll interval for up to 2,000 bindings.
RECENTLY_BOUND_SECONDS = 120.0
#: How long to reuse a data comparison that blocks the change.
COMPARISON_TTL_SECONDS = 60.0
#: How long to retry Forbidden errors from the target cluster during deletion. Each step restarts an API server, and an
#: API server that has just started has not loaded its RBAC rules yet.
FORBIDDEN_GRACE_SECONDS = 120.0
#: How long the agents or API servers of a migration may fail to respond before ReadyForCutover becomes False.
RESPONSE_GRACE_SECONDS = 10.0
#: How long a terminating binding tries to delete the node agents of an aborted migration. Agents that are left behind
#: never switch their API servers.
WITHDRAWAL_TIMEOUT = timedelta(minutes=10)
#: Tells the user how to unblock a deletion.
_RETAIN_HINT = "To delete the binding without reverting, set spec.deletionPolicy to Retain."
#: After this many drift corrections within the window, the operator reports a conflict instead of correcting again.
MAX_DRIFT_CORRECTIONS, DRIFT_WINDOW_SECONDS = 3, 600.0

#: What blocks a binding or what it waits for. None if there is nothing to do.
Outcome = Problem | Wait | None
#: The binding made progress, and the next step can follow immediately.
_CONTINUE = Wait(message="", seconds=0.0)


@dataclass(kw_only=True, slots=True)
class BindingMemory(Memory):
    """The in-memory state of one binding. Times are monotonic seconds."""

    #: Whether the last reconcile wrote something, or needed more than the watch cache to find its outcome.
    needs_live_read: bool = False
    #: Whether this process has ensured the tenant marker. It is lost if the operator's namespace is recreated.
    is_tenant_marked: bool = False
    #: Recent drift corrections as (time, actor), by node. The node is "" for a workload.
    corrections: dict[str, deque[tuple[float, str]]] = field(default_factory=dict)
    #: Digest of the last configuration applied to the workload. Replacing a workload drops its annotations.
    applied_digest: str | None = None
    #: The data location (see `_data_location`) and time at which the workload last had the desired configuration.
    last_location: tuple[tuple[str | None, ...], float] = ((), 0.0)
    #: The last data comparison as (time, whether the API server was stopped, result).
    comparison: tuple[float, bool, Comparison | None] = (0.0, False, None)
    #: When the target cluster of the terminating binding started to return Forbidden.
    forbidden_since: float | None = None
    #: Since when an agent or the API server of a migration has not responded.
    unresponsive_since: float | None = None
    #: The API servers that have not renewed a lease in the EtcdCluster yet.
    lease_watches: dict[ProcessKey, LeaseWatch] = field(default_factory=dict)
    history: TemplateHistory = field(default_factory=TemplateHistory)

    def record_correction(self, node: str, actor: str, now: float) -> None:
        self.corrections.setdefault(node, deque(maxlen=MAX_DRIFT_CORRECTIONS)).append((now, actor))


class ApiServerBindingController(BaseController[BindingMemory]):
    """Configures each binding's API servers to use the EtcdCluster that it references."""

    kind = "ApiServerBinding"
    memory_type = BindingMemory
    live_conditions = ("Ready", "Bound")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._control_planes = ControlPlanes(context.kube, context.settings.kubeconfig_networks)
        domain = context.settings.cluster_domain or cluster_domain()
        destinations = Destinations(context.kube, domain=domain, networks=context.settings.etcd_networks)
        self._leases = LeaseReader(context.etcd, destinations, domain)
        self._observer = Observer(
            kube=context.kube,
            cache=context.cache,
            etcd=context.etcd,
            namespaces=context.settings.watch_namespaces,
            planes=self._control_planes,
            images=context.agent_image,
            destinations=destinations,
        )
        self._executor = Executor(context.kube, self._control_planes, context.settings)

    async def sync_cached(self, memory: BindingMemory, raw: Manifest) -> Result | None:
        """Finish without further reads if the binding is steady or blocked, and its status already says so."""
        if memory.needs_live_read or has_migration(raw):
            return None
        observed = await self._observe(memory, raw, refresh=False)
        if served_data.record_to_write(observed) or _must_mark_tenant(memory, observed):
            return None
        desired = client_config.desired_client_config(observed)
        problem = rules.find_problem(observed, desired)
        if problem is None and (desired is None or not _has_nothing_to_write(observed, desired)):
            return None
        if has_changed(build_status(observed, desired, problem), observed) or _stray_record_patch(observed, problem):
            return None
        if problem is None and observed.workload is not None:
            memory.last_location = _data_location(observed), self._clock.monotonic()
        return await self._report(memory, observed, desired, problem)

    async def sync(self, memory: BindingMemory, raw: Manifest) -> Result:
        observed = await self._observe(memory, raw, refresh=True)
        desired = client_config.desired_client_config(observed)
        rejection = None
        try:
            if patch := served_data.restart_patch(observed):
                await self._executor.patch_workload(observed, patch)
                return Result(requeue_after=0.0)
            observed = await self._record_served_data(observed)
            if observed.data_record and _must_mark_tenant(memory, observed):
                await self._executor.mark_tenant(observed.data_record)
                memory.is_tenant_marked = True
        except (Forbidden, Invalid) as error:
            rejection = _rejected(error)
        if observed.binding.migration is not None:
            return await self._sync_migration(memory, observed, desired)
        outcome: Outcome = rules.find_problem(observed, desired) or rejection
        memory.needs_live_read = outcome is None
        if outcome is None and desired is not None:
            outcome = await self._configure(memory, observed, desired)
            memory.needs_live_read = outcome is not None
        return await self._report(memory, observed, desired, outcome)

    async def _observe(self, memory: BindingMemory, raw: Manifest, *, refresh: bool) -> Observation:
        """Read the Kubernetes objects, and add the evidence of where the API server stores its data."""
        observed = await self._observer.observe(raw, self._clock.now(), refresh=refresh)
        desired = client_config.desired_client_config(observed)
        leases = await self._leases.read(observed, desired, memory.lease_watches, self._clock.monotonic())
        return replace(observed, leases=leases, revisions=await memory.history.read(self._kube, observed))

    async def _record_served_data(self, observed: Observation, *, is_switching: bool = False) -> Observation:
        """Update the record of the API server's data if necessary, and return the observation with that record."""
        record = served_data.record_to_write(observed, is_switching=is_switching)
        if record is None:
            return observed
        await self._executor.record_served_data(record)
        return replace(observed, data_record=record)

    async def release(self, memory: BindingMemory) -> None:
        await self._control_planes.forget(memory.key.namespace, memory.key.name)

    def _conditions_to_mark(self, raw: Manifest) -> tuple[str, ...]:
        """Return the conditions that become Unknown when an object that the binding needs is too large to read.

        A Bound condition that is False is kept, because its reason can be the only record of a check that blocks the
        change.
        """
        binding = KubeObject(raw)
        types = ("Ready",) if binding.condition("Bound").status == "False" else self.live_conditions
        return (*types, "ReadyForCutover") if has_migration(raw) else types

    async def _sync_migration(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None
    ) -> Result:
        now = self._clock.monotonic()
        unresponsive_since = now if memory.unresponsive_since is None else memory.unresponsive_since
        plan = migration.plan_migration(
            observed, desired, is_overdue=now - unresponsive_since >= RESPONSE_GRACE_SECONDS
        )
        memory.unresponsive_since = unresponsive_since if plan.is_unresponsive else None
        memory.needs_live_read = True
        needs_finalizer = observed.is_standby or migration.plan_withdrawal(observed) != ()
        if await ensure_finalizer(self._kube, observed.raw, BINDING_FINALIZER, wanted=needs_finalizer):
            return Result(requeue_after=0.0)
        try:
            await self._execute_migration(observed, desired, plan)
        except (Forbidden, Invalid) as error:
            plan = replace(plan, problem=_rejected(error))
        except Unavailable as error:  # The API server may still use the etcd whose writes the migration blocks.
            log.info("binding.write_failed", error=str(error))
        if migration.has_opened(observed):
            # Reconnect. A load balancer keeps a connection on one API server, which may never switch away from the
            # migration's source etcd.
            await self.release(memory)
        await self._publish(memory, observed, build_migration_status(observed, desired, plan))
        if observed.is_standby or plan.steps:
            return Result(requeue_after=ROLLOUT_POLL_SECONDS)
        return self._next_poll(memory, observed, plan.problem or plan.waiting_for, is_rolling_out=False)

    async def _execute_migration(
        self, observed: Observation, desired: EtcdClientConfig | None, plan: MigrationPlan
    ) -> None:
        for step in plan.steps:
            if not isinstance(step, StartAgent):
                await self._executor.execute(observed, step)
            elif desired is not None and _is_reservation_published(observed, desired):
                await self._executor.execute(observed, step)
                message = f"Started an agent on node {step.node} that waits for the cutover."
                self._events.emit(observed.raw, "Normal", "ConfiguringNode", message)
        # Update kubeadm-config as soon as one node has switched, because another node may be down. Until this write,
        # kubeadm join would add a member to the migration's source etcd.
        if plan.has_switched and desired is not None:
            patch = kubeadm_config_patch(observed.kubeadm_config, desired, observed.identity)
            if patch is not None:
                await self._executor.patch_kubeadm_config(observed, patch)

    async def _withdraw_agents(self, observed: Observation) -> bool:
        """Delete the node agents that wait for a migration. Return whether the binding's deletion can continue."""
        steps = migration.plan_withdrawal(observed)
        problem = observed.unreachable or check_cluster_uid(observed, None)
        if steps is not None and problem is None:
            try:
                for step in steps:
                    await self._executor.execute(observed, step)
            except (Forbidden, Invalid, Unavailable) as error:
                problem = replace(_rejected(error), transient=isinstance(error, Unavailable))
            else:
                return True
        may_recover = problem is None or (problem.transient and problem.reason != Reason.KUBECONFIG_INVALID)
        deleted_at = observed.binding.metadata.deletion_timestamp or observed.at
        if may_recover and observed.at - deleted_at < WITHDRAWAL_TIMEOUT:
            return False
        cause = problem.message if problem else "The EtcdCluster is still fenced."
        message = (
            f"Cannot delete the node agents. {cause} If the migration was aborted, delete the pods and Secrets"
            " kube-system/external-etcd-NODE in the target cluster."
        )
        self._events.emit(observed.raw, "Warning", "RevertFailed", message)
        return True

    async def _report(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig | None, outcome: Outcome
    ) -> Result:
        if patch := _stray_record_patch(observed, outcome):
            try:
                await self._executor.patch_record(observed, patch)
            except (Forbidden, Invalid) as error:
                outcome = outcome if isinstance(outcome, Problem) else _rejected(error)
        if isinstance(outcome, Wait):
            status = build_status(observed, desired, None, pending=outcome is _CONTINUE, note=outcome.message)
        else:
            status = build_status(observed, desired, outcome)
        await self._publish(memory, observed, status)
        # Stray writes keep the phase Degraded during a rollout, and a terminating pod can still turn out to be stray.
        is_rolling_out = (
            status.phase == "RollingOut"
            or any(not (instance.bound and instance.verified) for instance in status.instances)
            or any(pod.is_terminating for pod in observed.pods)
        )
        return self._next_poll(memory, observed, outcome, is_rolling_out=is_rolling_out)

    async def _publish(self, memory: BindingMemory, observed: Observation, status: ApiServerBindingStatus) -> None:
        reference = observed.binding.spec.cluster_ref
        self._set_dependencies(memory, Key("EtcdCluster", reference.namespace or memory.key.namespace, reference.name))
        before = observed.binding.status.conditions
        events = transition_events(before, status.conditions, "Bound", warning=status.phase == "Degraded")
        incident = status.stray_writes
        if incident and incident != observed.binding.status.stray_writes:
            message = stray_writes.describe_incident(observed, incident)
            events.insert(0, Event(type="Warning", reason=Reason.STRAY_WRITES, message=message))
        if status.stacked_etcd != observed.binding.status.stacked_etcd:
            message = "No node runs a stacked etcd any more. The data directories are kept."
            events.append(Event(type="Normal", reason="StackedEtcdRetired", message=message))
        await self._write_status(memory.key, observed.raw, status, events, is_due=has_changed(status, observed))

    async def _configure(self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig) -> Outcome:
        try:
            needs_finalizer = observed.binding.spec.deletion_policy == "Revert"
            if await ensure_finalizer(self._kube, observed.raw, BINDING_FINALIZER, wanted=needs_finalizer):
                return _CONTINUE
            if observed.control_plane is not None:
                return await self._configure_nodes(memory, observed, desired)
            return await self._configure_workload(memory, observed, desired)
        except SecretConflictError as error:
            return Problem(reason=Reason.NAME_CONFLICT, message=str(error))
        except (Forbidden, Invalid) as error:
            return _rejected(error)

    async def _configure_workload(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig
    ) -> Outcome:
        """Run the next step for a workload or manual target."""
        if await self._executor.sync_secret_copy(observed, desired):
            return _CONTINUE
        if observed.workload is None:
            is_published = observed.binding.status.arguments == desired.arguments
            probe_errors = {} if is_published else await self._observer.probe_endpoints(observed, desired)
            problem = rules.find_etcd_problem(observed, probe_errors, None)
            if problem is None and observed.data_record is None:
                await self._record_served_data(observed, is_switching=True)
                return _CONTINUE
            return problem
        patch = client_config.workload_patch(observed, desired)
        if patch is None:
            memory.last_location = _data_location(observed), self._clock.monotonic()
            return None
        is_drift = "spec" in patch and (
            client_config.was_applied(observed, desired) or memory.applied_digest == desired.digest
        )
        if is_drift and (contender := self._competing_writer(memory)):
            return rules.contention_problem(observed, contender)
        may_switch_back = self._was_recently_bound(memory, observed) or stray_writes.may_switch_back(observed)
        if not may_switch_back and (missing_consent := stray_writes.check_consent(observed)):
            return missing_consent
        probe_errors = await self._observer.probe_endpoints(observed, desired)
        problem = rules.find_etcd_problem(observed, probe_errors, None)
        skip_comparison = observed.binding.spec.accept_different_data or may_switch_back
        if problem is None and rules.needs_comparison(observed) and not skip_comparison:
            problem = rules.find_etcd_problem(observed, probe_errors, await self._compare(memory, observed, desired))
        if problem is None:
            await self._record_served_data(observed, is_switching=True)
        # Reserve the prefix in the status first. The next reconcile checks for other reservations before it patches.
        if problem is None and observed.binding.status.arguments == desired.arguments:
            drifted_by = field_managers.manager_of_arguments(observed) if is_drift else ""
            await self._executor.patch_workload(observed, patch)
            memory.applied_digest = desired.digest
            self._record_workload_patch(memory, observed, desired, drifted_by)
            if warning := field_managers.describe_takeover(observed, patch):
                self._events.emit(observed.raw, "Warning", "ArgumentsShared", warning)
        return problem or _CONTINUE

    async def _configure_nodes(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig
    ) -> Outcome:
        """Run the next step for a kubeadm target. As for workloads, the status reserves the prefix first."""
        step = stray_writes.check_consent(observed) or kubeadm.plan_node_step(observed, desired)
        if isinstance(step, Problem | Wait):
            return step
        if step is None:
            if patch := kubeadm_config_patch(observed.kubeadm_config, desired, observed.identity):
                await self._executor.patch_kubeadm_config(observed, patch)
            return _CONTINUE if patch else None
        node = "" if isinstance(step, DeleteAgentSecret) else step.node
        if node and (contender := self._competing_writer(memory, node)):
            return rules.contention_problem(observed, contender)
        if _is_reservation_published(observed, desired):
            await self._executor.execute(observed, step)
            self._record_node_step(memory, observed, desired, step)
        return _CONTINUE

    def _was_recently_bound(self, memory: BindingMemory, observed: Observation) -> bool:
        """Return whether the API server used the desired data location until a recent external edit.

        Its data is then still in that location. Returns False if the desired location itself has changed.
        """
        location, timestamp = memory.last_location
        return location == _data_location(observed) and self._clock.monotonic() - timestamp < RECENTLY_BOUND_SECONDS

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

    async def finalize(self, memory: BindingMemory, raw: Manifest) -> Result:
        """Revert the API server's arguments if `spec.deletionPolicy` is Revert, then remove the finalizer.

        A binding of a migration deletes its waiting agents instead.
        """
        observed = await self._observer.observe(raw, self._clock.now())
        if BINDING_FINALIZER not in observed.binding.metadata.finalizers:
            return Result()
        if observed.binding.migration is not None and not await self._withdraw_agents(observed):
            return Result(requeue_after=ROLLOUT_POLL_SECONDS)
        try:
            if observed.binding.spec.deletion_policy == "Revert" and observed.binding.migration is None:
                if observed.binding.spec.target.kubeadm and not await self._revert_nodes(memory, observed):
                    return Result(requeue_after=ROLLOUT_POLL_SECONDS)
                patch = client_config.workload_revert_patch(observed)
                if patch is not None:
                    await self._executor.patch_workload(observed, patch)
                    self._events.emit(observed.raw, "Normal", "Reverted", "Restored the original etcd arguments.")
        except (UnreadableArgumentsError, ValueError, Forbidden, Invalid, NotFound) as error:
            # A retry cannot fix these errors, so do not block the deletion of the binding or its namespace.
            message = f"Cannot restore the original etcd arguments. {error}"
            self._events.emit(observed.raw, "Warning", "RevertFailed", message)
        await ensure_finalizer(self._kube, observed.raw, BINDING_FINALIZER, wanted=False)
        return Result()

    async def _revert_nodes(self, memory: BindingMemory, observed: Observation) -> bool:
        """Call `_revert_next_node`, tolerating Forbidden errors during a grace period."""
        is_forbidden = observed.unreachable and observed.unreachable.reason == Reason.KUBECONFIG_FORBIDDEN
        if is_forbidden and self._is_within_forbidden_grace(memory):
            return False
        try:
            done = await self._revert_next_node(observed)
        except Forbidden:
            if self._is_within_forbidden_grace(memory):
                return False
            raise
        memory.forbidden_since = None
        return done

    def _is_within_forbidden_grace(self, memory: BindingMemory) -> bool:
        """Return whether a Forbidden error may still be transient. The first call starts the grace period."""
        if memory.forbidden_since is None:
            memory.forbidden_since = self._clock.monotonic()
        return self._clock.monotonic() - memory.forbidden_since < FORBIDDEN_GRACE_SECONDS

    async def _revert_next_node(self, observed: Observation) -> bool:
        """Run one step of reverting the nodes to their original arguments, and return whether all are done.

        An unreachable cluster or a failing node is retried until the user sets `spec.deletionPolicy` to Retain.

        Raises:
            ValueError: A retry cannot succeed.
        """
        if problem := check_cluster_uid(observed, None):
            raise ValueError(problem.message)
        unreachable = observed.unreachable
        if unreachable and unreachable.reason not in (Reason.API_SERVER_UNREACHABLE, Reason.TARGET_RESPONSE_INVALID):
            raise ValueError(unreachable.message)
        step = unreachable or kubeadm.plan_revert_step(observed)
        match step:
            case Problem():
                self._events.emit(observed.raw, "Warning", "RevertFailed", f"{step.message} {_RETAIN_HINT}")
                return False
            case Wait():
                return False
            case None:
                if patch := kubeadm_revert_patch(observed.kubeadm_config, observed.identity):
                    await self._executor.patch_kubeadm_config(observed, patch)
                message = "Restored the original etcd arguments on all nodes."
                self._events.emit(observed.raw, "Normal", "Reverted", message)
                return True
        await self._executor.execute(observed, step)
        return False

    def _record_node_step(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig, step: AgentStep
    ) -> None:
        match step:
            case StartAgent(node=node):
                log.info("binding.configuring_node", node=node, servers=desired.servers)
                message = f"Setting --etcd-servers={','.join(desired.servers)} on node {node}."
                self._events.emit(observed.raw, "Normal", "ConfiguringNode", message)
            case DeleteAgent(node=node, drifted=True):
                actor = f"a process on node {node}"
                memory.record_correction(node, actor, self._clock.monotonic())
                message = (
                    f"Correcting the etcd arguments in the static pod manifest, which {actor} had changed."
                    " This is expected once after kubeadm has rewritten the manifest."
                )
                self._events.emit(observed.raw, "Warning", "DriftCorrected", message)

    def _record_workload_patch(
        self, memory: BindingMemory, observed: Observation, desired: EtcdClientConfig, drifted_by: str
    ) -> None:
        log.info("binding.configured", servers=desired.servers, drifted_by=drifted_by)
        target = target_name(observed.binding)
        if drifted_by:
            memory.record_correction("", drifted_by, self._clock.monotonic())
            message = f"Corrected the etcd arguments of {target}, which {drifted_by} had changed."
            self._events.emit(observed.raw, "Warning", "DriftCorrected", message)
        else:
            message = f"Set --etcd-servers={','.join(desired.servers)} on {target}."
            self._events.emit(observed.raw, "Normal", "Configured", message)

    def _competing_writer(self, memory: BindingMemory, node: str = "") -> str:
        """Return who caused the last drift if the correction limit is reached, otherwise an empty string."""
        recent_actors = [
            actor
            for timestamp, actor in memory.corrections.get(node, ())
            if self._clock.monotonic() - timestamp < DRIFT_WINDOW_SECONDS
        ]
        return recent_actors[-1] if len(recent_actors) >= MAX_DRIFT_CORRECTIONS else ""

    def _next_poll(
        self, memory: BindingMemory, observed: Observation, outcome: Outcome, *, is_rolling_out: bool
    ) -> Result:
        if isinstance(outcome, Wait):
            return Result(requeue_after=outcome.seconds)
        if outcome is not None:
            min_seconds = UNREACHABLE_POLL_SECONDS if observed.unreachable else BLOCKED_POLL_SECONDS
            return self._retry_blocked(memory, min_seconds)
        if is_rolling_out:
            return self._retry_blocked(memory, ROLLOUT_POLL_SECONDS)
        interval = max(STEADY_POLL_SECONDS, STEADY_POLL_SECONDS_PER_BINDING * len(self._memories))
        return Result(requeue_after=interval * random.uniform(0.8, 1.0), priority=Priority.BACKGROUND)


def _rejected(error: KubeError) -> Problem:
    return Problem(reason=Reason.REQUEST_REJECTED, message=f"Kubernetes rejected a write ({error.message}).")


def _stray_record_patch(observed: Observation, outcome: Outcome) -> Manifest | None:
    is_blocked = isinstance(outcome, Problem)
    record = stray_writes.plan_record(observed, is_configured=outcome is None, is_blocked=is_blocked)
    return stray_writes.record_patch(observed, record, is_blocked=is_blocked)


def _is_reservation_published(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Return whether the status names the target cluster and the arguments, which must precede any change of a node."""
    published = observed.binding.status
    is_uid_published = observed.control_plane is not None and published.cluster_uid == observed.control_plane.uid
    return is_uid_published and published.arguments == desired.arguments


def _must_mark_tenant(memory: BindingMemory, observed: Observation) -> bool:
    has_record = observed.data_record is not None
    return has_record and client_config.is_cross_namespace(observed) and not memory.is_tenant_marked


def _has_nothing_to_write(observed: Observation, desired: EtcdClientConfig) -> bool:
    has_finalizer = BINDING_FINALIZER in observed.binding.metadata.finalizers
    if has_finalizer != (observed.binding.spec.deletion_policy == "Revert"):
        return False
    return is_steady(observed) and (observed.control_plane is not None or is_secret_copy_current(observed, desired))


def _data_location(observed: Observation) -> tuple[str | None, ...]:
    """Identify where the API server's data should be, by binding, workload UID, etcd cluster ID, and prefix.

    A recreated workload counts as a new location, because it may be a different API server with its own data.
    """
    bootstrap = observed.cluster.status.bootstrap if observed.cluster else None
    workload = observed.workload.uid if observed.workload else None
    return observed.identity, workload, bootstrap.cluster_id if bootstrap else None, observed.binding.spec.prefix
