"""The ApiServerBinding reconcile loop: observe, plan, execute, update the status.

The in-memory state, such as recent drift corrections and the EtcdCluster of each binding, is safe to lose on restart.
"""

from collections import deque
from collections.abc import Callable, Iterable
from time import monotonic

import structlog

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube import Conflict, EventRecorder, Forbidden, Invalid, Kube, NotFound
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.controllers.binding.execute import FINALIZER, Hands, NodeHands, NotOursError
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.observe.observer import Observer
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.control_plane import another_cluster
from etcd_operator.controllers.binding.plan.kubeadm import DropAgent, DropSecret, StartAgent, Wait
from etcd_operator.controllers.binding.plan.kubeadm_config import configured, restored
from etcd_operator.controllers.binding.plan.problem import Obstacle, target_name
from etcd_operator.controllers.binding.plan.steady_state import rests
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import Wiring
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.owners import manager_of_arguments
from etcd_operator.controllers.binding.status import has_changed, instances, status, verdict
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.etcd.comparison import Comparison
from etcd_operator.core.kube.conditions import as_json, status_manifest
from etcd_operator.runtime.controller import Key, Result
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

#: Poll intervals during a rollout, while blocked, and in steady state. The steady poll only needs to detect edits to
#: the workload, because a watch reports changes to the EtcdCluster.
UNDER_WAY, IN_THE_WAY, RESTING = 1.0, 5.0, 10.0
#: Poll interval for an unreachable target cluster. Each attempt occupies a worker for several seconds.
FAR_AWAY = 30.0
#: Scales the steady poll interval with the number of bindings. With 1,000 bindings, each is polled once a minute.
RESTING_PER_BINDING = 0.06
#: If an API server used the desired etcd this recently, that data takes precedence over anything it wrote to another
#: etcd since. This covers the steady poll interval for up to 2,000 bindings.
LATELY = 120.0
#: How long to reuse a data comparison that blocks the change.
AGAIN = 60.0
#: How long to retry Forbidden errors from the target cluster during deletion. Each step restarts an API server, and an
#: API server that has just started has not loaded its RBAC rules yet.
REFUSED = 120.0
#: Tells the user how to unblock a deletion.
_GIVE_UP = "set spec.onDelete: Keep to leave the API servers as they are"
#: After this many drift corrections within the window, the operator reports a conflict instead of correcting again.
CORRECTIONS, WITHIN = 3, 600.0


class ApiServerBindingController:
    """Configures each binding's API servers to use the EtcdCluster that it references."""

    kind = "ApiServerBinding"

    def __init__(
        self, *, kube: Kube, events: EventRecorder, settings: Settings, on_etcd_call: Callable[[str, str], None]
    ) -> None:
        self._kube = kube
        self._events = events
        self._etcd = EtcdClient(count=on_etcd_call)
        self._planes = ControlPlanes(kube)
        images = AgentImage(kube, given=settings.agent_image, namespace=settings.pod_namespace, pod=settings.pod_name)
        self._observer = Observer(
            kube=kube, etcd=self._etcd, namespaces=settings.watch_namespaces, planes=self._planes, images=images
        )
        self._hands = Hands(kube)
        self._node_hands = NodeHands(self._planes)
        #: The EtcdCluster that each binding references.
        self._followed: dict[Key, Key] = {}
        #: Bindings whose last reconcile had nothing to do.
        self._at_rest: set[Key] = set()
        #: Recent drift corrections as (time, actor), by binding and node. The node is "" for a workload.
        self._corrections: dict[tuple[Key, str], deque[tuple[float, str]]] = {}
        #: Digest of the last configuration applied to each workload. Replacing a workload drops its annotations.
        self._given: dict[Key, str] = {}
        #: The data location (see `_data_location`) and time at which each workload last had the desired configuration.
        self._in_place: dict[Key, tuple[tuple[str | None, ...], float]] = {}
        #: The last data comparison as (time, whether the API server was stopped, result).
        self._compared: dict[Key, tuple[float, bool, Comparison]] = {}
        #: When the target cluster of a terminating binding started to return Forbidden.
        self._refused: dict[Key, float] = {}

    def followers(self, key: Key) -> Iterable[Key]:
        """Return the bindings that reference this EtcdCluster."""
        return [binding for binding, cluster in self._followed.items() if cluster == key]

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """Reconcile one ApiServerBinding. Unexpected errors propagate."""
        observed = await self._look(key, changed=changed)
        if observed is None:
            self._at_rest.discard(key)
            for cache in (self._followed, self._given, self._in_place, self._compared, self._refused):
                cache.pop(key, None)
            self._corrections = {target: history for target, history in self._corrections.items() if target[0] != key}
            await self._planes.forget(key.namespace, key.name)
            return Result()
        reference = observed.binding.spec.cluster_ref
        self._followed[key] = Key("EtcdCluster", reference.namespace or key.namespace, reference.name)
        if observed.binding.metadata.deletion_timestamp:
            return await self._let_go(key, observed)
        desired = client_config.wiring(observed)
        problem = rules.obstacle(observed, desired)
        acted, wait = False, None
        if problem is None and desired is not None:
            try:
                if observed.control_plane is not None:
                    problem, acted, wait = await self._wire_nodes(key, observed, desired)
                else:
                    problem, acted = await self._bring_about(key, observed, desired)
            except Conflict as error:
                log.info("binding.conflict", error=str(error))
                return Result(requeue_after=0.1)
            except NotOursError as error:
                problem = Obstacle(reason="NameTaken", summary="A Secret is in the way", message=str(error))
            except (Forbidden, Invalid) as error:
                problem = Obstacle(reason="Refused", summary="The API server refused it", message=error.message)
        await self._tell(observed, desired, problem, pending=acted, note=wait.message if wait else "")
        (self._at_rest.discard if acted or wait or problem else self._at_rest.add)(key)
        if wait:
            return Result(requeue_after=wait.seconds)
        return Result(requeue_after=0.0 if acted else self._next_look(observed, desired, problem))

    async def _look(self, key: Key, *, changed: bool) -> Observation | None:
        """Observe the binding. In steady state, read other bindings only if a partial read shows pending work."""
        if key in self._at_rest and not changed:
            observed = await self._observer.seen(key.namespace, key.name, alone=True)
            if observed is None or rests(observed):
                return observed
        return await self._observer.seen(key.namespace, key.name)

    async def _bring_about(self, key: Key, observed: Observation, desired: Wiring) -> tuple[Obstacle | None, bool]:
        """Run the next step for a workload or manual target. Return the blocking problem and whether it progressed."""
        if await self._hands.keep_finalizer(observed) or await self._hands.keep_copy(observed, desired):
            return None, True
        if observed.workload is None:
            probe_errors = await self._observer.answers(observed, desired) if _is_new(observed, desired) else {}
            return rules.obstacle_by_etcd(observed, desired, probe_errors, None), False
        patch = client_config.wiring_patch(observed, desired)
        if patch is None:
            self._in_place[key] = _place(observed), monotonic()
            return None, False
        is_drift = "spec" in patch and (
            client_config.was_given(observed, desired) or self._given.get(key) == desired.digest
        )
        if is_drift and (contender := self._contender(key)):
            return rules.contested(observed, contender), False
        probe_errors = await self._observer.answers(observed, desired)
        problem = rules.obstacle_by_etcd(observed, desired, probe_errors, None)
        skip_comparison = observed.binding.spec.accept_different_data or self._was_here_lately(key, observed)
        if problem is None and rules.needs_comparison(observed) and not skip_comparison:
            problem = rules.obstacle_by_etcd(
                observed, desired, probe_errors, await self._compare(key, observed, desired)
            )
        # Claim the prefix in the status first. The next reconcile checks for competing claims before it patches.
        if problem is None and observed.binding.status.arguments == desired.arguments:
            drifted_by = manager_of_arguments(observed) if is_drift else ""
            await self._hands.patch(observed, patch)
            self._given[key] = desired.digest
            self._note(key, observed, desired, drifted_by)
        return problem, problem is None

    async def _wire_nodes(
        self, key: Key, observed: Observation, desired: Wiring
    ) -> tuple[Obstacle | None, bool, Wait | None]:
        """Run the next step for a kubeadm target. As for workloads, the status claims the prefix first.

        Returns:
            The blocking problem, whether the binding progressed, and what it waits for.
        """
        if await self._hands.keep_finalizer(observed):
            return None, True, None
        step = kubeadm.move(observed, desired)
        match step:
            case Obstacle():
                return step, False, None
            case Wait():
                return None, False, step
            case None:
                return None, await self._configure(observed, desired), None
        node = "" if isinstance(step, DropSecret) else step.node
        if node and (contender := self._contender(key, node)):
            return rules.contested(observed, contender), False, None
        published = observed.binding.status
        if (
            published.arguments == desired.arguments
            and observed.control_plane
            and published.cluster_uid == observed.control_plane.uid
        ):
            await self._node_hands.carry_out(observed, step)
            self._note_step(key, observed, desired, step)
        return None, True, None

    async def _configure(self, observed: Observation, desired: Wiring) -> bool:
        """Record the etcd in kubeadm's ClusterConfiguration, and return whether that changed it."""
        assert observed.control_plane is not None
        patch = configured(observed.control_plane.configuration or {}, desired, observed.identity)
        if patch is None:
            return False
        await self._node_hands.configure(observed, patch)
        return True

    def _was_here_lately(self, key: Key, observed: Observation) -> bool:
        """Return whether the API server used the desired data location until a recent external edit.

        Its data is then still in that location. Returns False if the desired location itself has changed.
        """
        location, timestamp = self._in_place.get(key, ((), 0.0))
        return location == _place(observed) and monotonic() - timestamp < LATELY

    async def _compare(self, key: Key, observed: Observation, desired: Wiring) -> Comparison:
        """Compare the current and desired etcd. A cached result can block a change but never allows one."""
        stopped = rules.is_stopped(observed)
        timestamp, was_stopped, cached = self._compared.get(key, (0.0, False, None))
        fresh = cached is not None and was_stopped == stopped and monotonic() - timestamp < AGAIN
        if cached and fresh and rules.obstacle_by_etcd(observed, desired, {}, cached) is not None:
            return cached
        comparison = await self._observer.comparison(observed, desired)
        self._compared[key] = (monotonic(), stopped, comparison)
        return comparison

    async def _let_go(self, key: Key, observed: Observation) -> Result:
        """Revert the API server's arguments if `spec.onDelete` is Restore, then remove the finalizer."""
        if FINALIZER not in observed.binding.metadata.finalizers:
            return Result()
        try:
            if observed.binding.spec.on_delete == "Restore":
                if observed.binding.spec.target.kubeadm and not await self._restore_nodes(key, observed):
                    return Result(requeue_after=UNDER_WAY)
                patch = client_config.unwiring_patch(observed)
                if patch is not None:
                    await self._hands.patch(observed, patch)
                    self._events.emit(
                        observed.raw, "Normal", "Restored", "the API server has its former etcd arguments again"
                    )
        except (UnreadableArgumentsError, ValueError, Forbidden, Invalid, NotFound) as error:
            # A retry cannot fix these errors, so do not block the deletion of the binding or its namespace.
            self._events.emit(observed.raw, "Warning", "NotRestored", f"the API server is left as it is: {error}")
        await self._hands.drop_finalizer(observed)
        return Result()

    async def _restore_nodes(self, key: Key, observed: Observation) -> bool:
        """Call `_revert_next_node`, tolerating Forbidden errors during a grace period."""
        if (
            observed.unreachable is not None
            and observed.unreachable.reason == "KubeconfigForbidden"
            and self._may_pass(key)
        ):
            return False
        try:
            done = await self._restore_next_node(observed)
        except Forbidden:
            if self._may_pass(key):
                return False
            raise
        self._refused.pop(key, None)
        return done

    def _may_pass(self, key: Key) -> bool:
        """Return whether a Forbidden error may still be transient. The first call starts the grace period."""
        return monotonic() - self._refused.setdefault(key, monotonic()) < REFUSED

    async def _restore_next_node(self, observed: Observation) -> bool:
        """Run one step of reverting the nodes to their original arguments, and return whether all are done.

        An unreachable cluster or a failing node is retried until the user sets `spec.onDelete` to Keep.

        Raises:
            ValueError: A retry cannot succeed.
        """
        if problem := another_cluster(observed, None):
            raise ValueError(problem.message)
        if observed.unreachable is not None:
            if not observed.unreachable.waits or observed.unreachable.reason == "KubeconfigNotFound":
                raise ValueError(observed.unreachable.message)
            self._events.emit(observed.raw, "Warning", "NotRestored", f"{observed.unreachable.message}; {_GIVE_UP}")
            return False
        step = kubeadm.move_back(observed)
        match step:
            case Obstacle():
                self._events.emit(observed.raw, "Warning", "NotRestored", f"{step.message}; {_GIVE_UP}")
                return False
            case Wait():
                return False
            case None:
                assert observed.control_plane is not None
                if patch := restored(observed.control_plane.configuration or {}, observed.identity):
                    await self._node_hands.configure(observed, patch)
                self._events.emit(
                    observed.raw, "Normal", "Restored", "all API servers have their former etcd arguments again"
                )
                return True
        await self._node_hands.carry_out(observed, step)
        return False

    def _note_step(
        self, key: Key, observed: Observation, desired: Wiring, step: StartAgent | DropAgent | DropSecret
    ) -> None:
        match step:
            case StartAgent(node=node):
                log.info("binding.node", node=node, servers=desired.servers)
                message = f"node {node} gets --etcd-servers={','.join(desired.servers)}"
                self._events.emit(observed.raw, "Normal", "Wiring", message)
            case DropAgent(node=node, drifted=True):
                actor = f"somebody on node {node}"
                self._corrections.setdefault((key, node), deque(maxlen=CORRECTIONS)).append((monotonic(), actor))
                message = f"{actor} had changed the etcd arguments in its manifest"
                self._events.emit(observed.raw, "Warning", "DriftCorrected", message)

    def _note(self, key: Key, observed: Observation, desired: Wiring, drifted_by: str) -> None:
        log.info("binding.wired", servers=desired.servers, drifted_by=drifted_by)
        target = target_name(observed.binding)
        if drifted_by:
            self._corrections.setdefault((key, ""), deque(maxlen=CORRECTIONS)).append((monotonic(), drifted_by))
            self._events.emit(
                observed.raw, "Warning", "DriftCorrected", f"{drifted_by} had changed the etcd arguments of {target}"
            )
        else:
            self._events.emit(
                observed.raw, "Normal", "Wired", f"{target} gets --etcd-servers={','.join(desired.servers)}"
            )

    def _contender(self, key: Key, node: str = "") -> str:
        """Return who caused the last drift if the correction limit is reached, otherwise an empty string."""
        recent_actors = [
            actor for timestamp, actor in self._corrections.get((key, node), ()) if monotonic() - timestamp < WITHIN
        ]
        return recent_actors[-1] if len(recent_actors) >= CORRECTIONS else ""

    async def _tell(
        self, observed: Observation, desired: Wiring | None, problem: Obstacle | None, *, pending: bool, note: str
    ) -> None:
        pods = instances(observed, desired)
        report = verdict(observed, desired, problem, pods, pending=pending, note=note)
        new_status = status(observed, desired, report, pods, allowed=problem is None, settled=not note)
        old_status = observed.binding.status
        if not has_changed(new_status, observed):
            return
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new_status)))
        except NotFound:
            return
        log.info("binding.status", summary=report.summary, reason=report.reason)
        if report.reason not in {condition.reason for condition in old_status.conditions if condition.type == "Bound"}:
            self._events.emit(
                observed.raw, "Warning" if report.needs_person else "Normal", report.reason, report.message
            )

    def _next_look(self, observed: Observation, desired: Wiring | None, problem: Obstacle | None) -> float:
        if problem is not None:
            return FAR_AWAY if observed.unreachable else IN_THE_WAY
        report = verdict(observed, desired, None, instances(observed, desired), pending=False)
        return UNDER_WAY if report.bound == "False" else max(RESTING, RESTING_PER_BINDING * len(self._followed))


def _is_new(observed: Observation, desired: Wiring) -> bool:
    """Return whether the desired arguments differ from those published in the status."""
    return observed.binding.status.arguments != desired.arguments


def _place(observed: Observation) -> tuple[str | None, ...]:
    """Identify where the API server's data should be, by binding, workload UID, etcd cluster ID, and prefix.

    A recreated workload counts as a new location, because it may be a different API server with its own data.
    """
    bootstrap = observed.cluster.status.bootstrap if observed.cluster else None
    workload = observed.workload["metadata"]["uid"] if observed.workload else None
    return observed.identity, workload, bootstrap.cluster_id if bootstrap else None, observed.binding.spec.prefix
