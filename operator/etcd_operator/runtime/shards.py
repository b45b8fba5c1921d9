"""Lets a shard reconcile only the objects that it holds, and moves objects between shards.

A shard is an operator Deployment with its own leader election Lease. An object's `status.shard`, called the assignment,
names the shard that holds the object (see `core.kube.shards`). The dependents of an EtcdCluster are the backups,
schedules, restores, migrations and bindings that refer to it. They move to the shard of their cluster.

An object moves from an old shard to a new shard in one of two ways:

- The old shard releases the object between two reconciles, and the new shard acquires it.
- If the old shard has no leader, the new shard marks the assignment as revoked, reads the old shard's Lease again, and
  then acquires the object.

The second way is safe even if the old shard elects a leader meanwhile, because a leader acquires the Lease before it
reads any object. Either that leader sees the revocation, or the new shard sees the changed Lease and waits. A former
leader cannot write (`LeaderElector.may_write`).
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

import structlog

from etcd_operator.clients.kube.cache import version_of
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, NotFound, TooLarge
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, LEASES, OWN_KINDS
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.shards import (
    Action,
    ClusterSharding,
    ShardAssignment,
    decide,
    dependent_target,
    referenced_cluster,
    select_shard,
)
from etcd_operator.runtime.controller import CONFLICT_RETRY_SECONDS, BaseController, Context, Key, Priority, Result
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

#: Interval between reads of another shard's Lease. It is read only while an object waits for that shard.
LEASE_POLL_SECONDS = 1.0
#: A shard has no leader after its Lease is unchanged for this many lease durations. One duration is not enough, because
#: the new shard does not acquire that Lease. A renewal that is sent at the last moment can therefore still succeed,
#: which lets the old leader write for longer.
TAKEOVER_LEASE_DURATIONS = 2
#: An older observation is discarded, because the Lease may have been created and deleted since.
MAX_OBSERVATION_AGE_SECONDS = 120.0
#: Interval between checks whether the running reconciles of a cluster's dependents have ended.
DRAIN_POLL_SECONDS = 0.2


@dataclass(frozen=True, kw_only=True, slots=True)
class _LeaseObservation:
    """The last read of a Lease. Times are monotonic seconds."""

    #: The resourceVersion, or None if the Lease does not exist.
    version: str | None
    duration: float
    unchanged_since: float
    read_at: float
    has_leader: bool


class ShardLeases:
    """Finds out whether another shard can still act. It measures time locally and ignores the Lease's timestamps."""

    def __init__(self, kube: Kube, settings: Settings, clock: Callable[[], float]) -> None:
        self._kube = kube
        self._settings = settings
        self._clock = clock
        self._observations: dict[str, _LeaseObservation] = {}

    async def has_leader_cached(self, shard: str) -> bool:
        """Like `has_leader`, but reuse a read from the last `LEASE_POLL_SECONDS`."""
        last = self._observations.get(shard)
        if last is not None and self._clock() - last.read_at < LEASE_POLL_SECONDS:
            return last.has_leader
        return await self.has_leader(shard)

    async def has_leader(self, shard: str) -> bool:
        """Read the shard's Lease. Return False if none of its past or present holders can write. Raises `KubeError`."""
        sent_at = self._clock()
        lease = await self._kube.get(LEASES, self._settings.lease_namespace, self._settings.lease_name_of(shard))
        self._observations = {
            name: observation
            for name, observation in self._observations.items()
            if sent_at - observation.read_at < MAX_OBSERVATION_AGE_SECONDS
        }
        last = self._observations.get(shard)
        spec = (lease or {}).get("spec") or {}
        version = lease["metadata"]["resourceVersion"] if lease else None
        duration = spec.get("leaseDurationSeconds") or (last.duration if last else 0)
        duration = max(duration, self._settings.lease_duration_seconds)
        unchanged_since = last.unchanged_since if last and last.version == version else self._clock()
        # A missing Lease must expire too, because its holder may keep writing until its next renewal.
        is_released = lease is not None and not spec.get("holderIdentity")
        has_leader = not is_released and sent_at - unchanged_since < TAKEOVER_LEASE_DURATIONS * duration
        self._observations[shard] = _LeaseObservation(
            version=version, duration=duration, unchanged_since=unchanged_since, read_at=sent_at, has_leader=has_leader
        )
        return has_leader


class ShardGate:
    """Decides for the controllers of all kinds whether this shard may reconcile an object."""

    def __init__(self, context: Context) -> None:
        self._kube = context.kube
        self._cache = context.cache
        self._events = context.events
        self._shard = context.settings.shard_name
        self._shards = context.settings.shards
        self._namespaces = context.settings.watch_namespaces
        self._leases = ShardLeases(context.kube, context.settings, context.clock.monotonic)
        #: The EtcdClusters that this shard held when it last read them. While this process is the leader, the shard
        #: loses a cluster only by releasing it.
        self._held_clusters: set[Key] = set()
        #: For each EtcdCluster, its dependents, and the cluster's sharding at the last reconcile of each dependent.
        self._dependents: dict[Key, dict[Key, ClusterSharding | None]] = {}
        self._cluster_of: dict[Key, Key] = {}
        #: The number of running reconciles of each EtcdCluster's dependents.
        self._running: Counter[Key] = Counter()
        #: The resourceVersion of each object when this shard sent the request to release it. A cached copy up to that
        #: version still names this shard, although the release may have taken effect.
        self._released_at: dict[Key, int] = {}

    def outdated_dependents(self, cluster: Key, kind: str) -> list[Key]:
        """Return the objects of one kind that may have to change their shard, because their EtcdCluster did."""
        dependents = {key: last for key, last in self._dependents.get(cluster, {}).items() if key.kind == kind}
        entries = self._cache.entries(ETCDCLUSTERS, cluster.namespace, name=cluster.name) if dependents else ()
        if not entries or not entries[0].content:
            return list(dependents)
        current = self._sharding(cluster, entries[0].parse())
        return [key for key, last in dependents.items() if last != current]

    async def reconcile(self, controller: BaseController[Any], key: Key, *, changed: bool) -> Result:
        """Run the controller if this shard holds the object. Otherwise, take the next step of the object's move."""
        if not changed and key in self._held_clusters:
            return await controller.reconcile(key, changed=False)
        self._held_clusters.discard(key)
        try:
            raw = await self._cache.get(OWN_KINDS[key.kind], key.namespace, key.name)
        except TooLarge as error:
            await controller.report_too_large(key, error)
            raise
        if raw is None:
            self._unlink(key)
            self._released_at.pop(key, None)
            await controller.forget(key)
            return Result()
        target = await self._find_target(key, raw)
        action = decide(self._shard, ShardAssignment.of(raw), target)
        if action is Action.RECONCILE and self._may_be_released(key, raw):
            action = Action.RELEASE
        if action is Action.RECONCILE:
            return await self._run(controller, key, changed=changed)
        await controller.forget(key)
        try:
            return await self._move(action, key, raw, target)
        except (Conflict, NotFound):
            return Result(requeue_after=CONFLICT_RETRY_SECONDS)

    async def _find_target(self, key: Key, raw: Manifest) -> str | None:
        """Return the shard that should manage the object. For a dependent, also record which cluster it has."""
        if key.kind == ETCDCLUSTERS.kind:
            return select_shard(raw, self._shards)
        cluster = Key(ETCDCLUSTERS.kind, *referenced_cluster(raw))
        is_watched = not self._namespaces or cluster.namespace in self._namespaces
        try:
            raw_cluster = await self._cache.get(ETCDCLUSTERS, cluster.namespace, cluster.name) if is_watched else None
        except TooLarge:
            raw_cluster = None  # The controller reports it, unless that would reveal another namespace's cluster.
        sharding = self._sharding(cluster, raw_cluster) if raw_cluster else None
        self._unlink(key)
        self._cluster_of[key] = cluster
        self._dependents.setdefault(cluster, {})[key] = sharding
        return dependent_target(self._shard, key.namespace, sharding)

    def _sharding(self, cluster: Key, raw: Manifest) -> ClusterSharding:
        sharding = ClusterSharding.of(raw, self._shards)
        if sharding.assignment == ShardAssignment(self._shard) and self._may_be_released(cluster, raw):
            return replace(sharding, assignment=ShardAssignment(self._shard, "Released"))
        return sharding

    def _may_be_released(self, key: Key, raw: Manifest) -> bool:
        return version_of(raw) <= self._released_at.get(key, 0)

    def _unlink(self, key: Key) -> None:
        if cluster := self._cluster_of.pop(key, None):
            del self._dependents[cluster][key]
            if not self._dependents[cluster]:
                del self._dependents[cluster]

    async def _run(self, controller: BaseController[Any], key: Key, *, changed: bool) -> Result:
        if key.kind == ETCDCLUSTERS.kind:
            self._held_clusters.add(key)
            return await controller.reconcile(key, changed=changed)
        cluster = self._cluster_of[key]
        sharding = self._dependents[cluster][key]
        # A binding that is not allowed to use the cluster must not delay the cluster's move to another shard.
        if sharding is None or key.namespace not in sharding.allowed_namespaces:
            return await controller.reconcile(key, changed=changed)
        self._running[cluster] += 1
        try:
            return await controller.reconcile(key, changed=changed)
        finally:
            self._running[cluster] -= 1
            if not self._running[cluster]:
                del self._running[cluster]

    async def _move(self, action: Action, key: Key, raw: Manifest, target: str | None) -> Result:
        match action:
            case Action.RELEASE if key in self._running:
                return Result(requeue_after=DRAIN_POLL_SECONDS)
            case Action.RELEASE:
                self._released_at[key] = max(version_of(raw), self._released_at.get(key, 0))
                await self._write_assignment(key, raw, ShardAssignment(self._shard, "Released"))
                message = (
                    f"Shard {self._shard} released the cluster. It is not managed until shard {target} acquires it."
                )
                self._emit(raw, "ShardReleased", message)
                return Result()
            case Action.ACQUIRE:
                await self._write_assignment(key, raw, ShardAssignment(self._shard))
                self._emit(raw, "ShardAcquired", f"Shard {self._shard} manages the cluster.")
                return Result(requeue_after=CONFLICT_RETRY_SECONDS)
            case Action.AWAIT_HOLDER:
                return await self._take_over(key, raw)
            case _:
                return Result()

    async def _take_over(self, key: Key, raw: Manifest) -> Result:
        """Take the object from its holder if that shard has no leader."""
        assignment = ShardAssignment.of(raw)
        if await self._leases.has_leader_cached(assignment.shard):
            return Result(requeue_after=LEASE_POLL_SECONDS, priority=Priority.BACKGROUND)
        if assignment.state != "Revoked":
            raw = await self._write_assignment(key, raw, ShardAssignment(assignment.shard, "Revoked"))
        # This read must follow the revocation. A leader that was elected before the revocation may still be acting on
        # the object.
        if await self._leases.has_leader(assignment.shard):
            return Result(requeue_after=LEASE_POLL_SECONDS)
        await self._write_assignment(key, raw, ShardAssignment(self._shard))
        message = f"Shard {self._shard} took over the cluster, because shard {assignment.shard} has no leader."
        self._emit(raw, "ShardAcquired", message)
        return Result(requeue_after=CONFLICT_RETRY_SECONDS)

    async def _write_assignment(self, key: Key, raw: Manifest, assignment: ShardAssignment) -> Manifest:
        """Replace the assignment. Raises `Conflict` if the object has changed since `raw`.

        A merge patch gives the field its own owner, so that the controllers' server-side apply does not remove it.
        """
        version = raw["metadata"]["resourceVersion"]
        patch = {"metadata": {"resourceVersion": version}, "status": {"shard": assignment.as_json()}}
        resource = OWN_KINDS[key.kind]
        updated = await self._kube.patch(resource, key.namespace, key.name, patch, subresource="status")
        if key in self._released_at:
            # The write proves that `raw` was current, even if a restored API server has lowered the versions.
            self._released_at[key] = version_of(raw)
        log.info("shard.assignment_changed", shard=assignment.shard, state=assignment.state)
        return updated

    def _emit(self, raw: Manifest, reason: str, message: str) -> None:
        # A cluster can have hundreds of backups, which move with it.
        if raw["kind"] == ETCDCLUSTERS.kind:
            self._events.emit(raw, "Normal", reason, message)


class ShardedController:
    """A controller behind a `ShardGate`."""

    def __init__(self, controller: BaseController[Any], gate: ShardGate) -> None:
        self._controller = controller
        self._gate = gate
        self.kind = controller.kind

    def dependents(self, key: Key) -> Iterable[Key]:
        return (*self._controller.dependents(key), *self._gate.outdated_dependents(key, self.kind))

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        return await self._gate.reconcile(self._controller, key, changed=changed)


def with_shard_gate(context: Context, controllers: Iterable[BaseController[Any]]) -> list[ShardedController]:
    """Put the controllers of one process behind a common gate."""
    gate = ShardGate(context)
    return [ShardedController(controller, gate) for controller in controllers]
