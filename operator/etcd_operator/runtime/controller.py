"""The interface between the runtime and controllers, and the base class of all controllers.

Controllers are level-triggered. They receive an object's key instead of the event, so lost or duplicate events do not
affect the result.
"""

import secrets
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from enum import IntEnum
from functools import cached_property
from typing import Generic, Protocol, TypeVar

import structlog
from pydantic import ValidationError

from etcd_operator.api.base import API_VERSION, ApiModel
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, KubeError, NotFound, TooLarge
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.clients.kube.store_pods import StoreRunReader
from etcd_operator.clients.prober import Prober
from etcd_operator.clients.progress import ProgressFetcher, ProgressReader, fetch_progress
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.kube.annotations import annotation_warnings
from etcd_operator.core.kube.conditions import (
    INPUT_TOO_LARGE,
    Event,
    as_json,
    has_changed,
    mark_too_large,
    status_manifest,
)
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.shards import ShardAssignment
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem
from etcd_operator.core.rejections import FailedWrites
from etcd_operator.core.steps import Step
from etcd_operator.runtime.clock import SYSTEM_CLOCK, Clock
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

#: Delay before an object is read again after another writer changed it.
CONFLICT_RETRY_SECONDS = 0.1
#: The seconds before a blocked object is retried, by the time since its status changed.
BLOCKED_BACKOFF = Backoff(minimum=0.0, maximum=120.0, factor=0.25)


@dataclass(frozen=True, slots=True)
class Key:
    """Identifies one of the operator's custom resources."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class Priority(IntEnum):
    """How soon a reconcile runs when the operator is busy. The values are listed from highest to lowest."""

    #: Restores the availability or fault tolerance of a running cluster.
    URGENT = 3
    #: Handles a watch event, or continues an operation.
    NORMAL = 2
    #: A resync, a health check, or a retry of something that is blocked.
    BACKGROUND = 1


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """Result of a successful reconcile."""

    #: Seconds until the next reconcile. None waits for a watch event or a resync.
    requeue_after: float | None = None
    #: The priority of the next reconcile. A watch event raises it to at least NORMAL.
    priority: Priority = Priority.NORMAL
    #: Whether a watch event raises the priority to URGENT, because it may report a failure.
    are_events_urgent: bool = False


class RejectedError(Exception):
    """The write of `step` was rejected. Unless the controller reports `problem` in the status, it becomes an event."""

    def __init__(self, step: Step, problem: Problem, error: Exception) -> None:
        super().__init__(problem.message)
        self.step = step
        self.problem = problem
        self.error = error


class Controller(Protocol):
    """Reconciles the objects of one kind."""

    @property
    def kind(self) -> str:
        """The kind that this controller reconciles, such as `EtcdCluster`."""
        ...

    def dependents(self, key: Key) -> Iterable[Key]:
        """Return this controller's keys that need a reconcile when `key`, an object of another kind, changes."""
        ...

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """Reconcile one object, which may have been deleted. Calls for the same key never overlap.

        After an exception, the runtime backs off and retries with `changed` preserved. A timeout or shutdown can cancel
        the call at any await.

        Args:
            changed: Whether a resync, or a watch event for the object or something it owns, occurred since the last
                successful reconcile. False if only `requeue_after` elapsed.
        """
        ...


@dataclass(frozen=True, kw_only=True)
class Context:
    """The clients, settings, and sources of time and IDs that controllers use."""

    kube: Kube
    #: Answers reads without a request, but can be out of date. `kube` always asks the API server.
    cache: WatchCache
    #: Like `kube`, it raises `LeadershipLost` instead of sending a write if this process may no longer be the leader.
    etcd: EtcdClient
    events: EventRecorder
    settings: Settings
    #: Updates the metrics. It receives each object with its latest computed status, even if that status is not written
    #: to the API server. It receives None after the object's deletion.
    on_object: Callable[[Key, Manifest | None], None]
    #: Updates the metric of a schedule's recorder. It receives the EtcdCluster's name, and seconds or None.
    on_recorder_lag: Callable[[Key, str, float | None], None] = lambda key, cluster, seconds: None
    prober: Prober = field(default_factory=Prober)
    fetch_progress: ProgressFetcher = fetch_progress
    clock: Clock = SYSTEM_CLOCK
    #: Returns a new ID of ten hexadecimal digits.
    new_id: Callable[[], str] = lambda: secrets.token_hex(5)

    @cached_property
    def progress(self) -> ProgressReader:
        """The progress of helper pods."""
        return ProgressReader(self.fetch_progress, self.clock.monotonic)

    @cached_property
    def store_runs(self) -> StoreRunReader:
        """The pods with which controllers access backup stores."""
        return StoreRunReader(
            kube=self.kube,
            images=self.agent_image,
            progress=self.progress,
            operator_namespace=self.settings.pod_namespace,
        )

    @cached_property
    def agent_image(self) -> AgentImage:
        """The image for helper pods."""
        settings = self.settings
        return AgentImage(
            self.kube, configured=settings.agent_image, namespace=settings.pod_namespace, pod=settings.pod_name
        )


@dataclass(kw_only=True, slots=True)
class Memory:
    """What a controller keeps about one object between reconciles. It must be safe to lose.

    A subclass adds fields with defaults. The memory is dropped when the object is deleted or recreated.
    """

    key: Key
    uid: str
    #: The monotonic time of the last status write, or of the first reconcile.
    status_changed_at: float = 0.0
    terminating: bool = False
    failed_writes: FailedWrites = field(default_factory=FailedWrites)
    dependencies: tuple[Key, ...] = ()
    annotation_warnings: tuple[str, ...] = ()
    #: Since when every reconcile has failed with `TooLarge`.
    too_large_since: datetime | None = None
    #: The last known `spec.clusterRef`. It provides the metric labels if the object becomes too large to read.
    cluster_ref: Manifest | None = None


MemoryT = TypeVar("MemoryT", bound=Memory)
ResultT = TypeVar("ResultT", bound=Result | None)


class BaseController(ABC, Generic[MemoryT]):
    """Handles deletion, per-object memory, write conflicts, unparsable objects, and status updates for one kind.

    A subclass sets `kind` and `memory_type`, and implements `sync`. It can override `sync_cached`, `poll`, `finalize`
    and `release`. `sync` and `finalize` receive an object that was just read from the API server.
    """

    kind: str
    memory_type: type[MemoryT]
    #: The conditions that become Unknown while a reconcile needs an object or list that is too large to read. Backups
    #: and restores have none, because their conditions record an outcome instead of the current health.
    live_conditions: tuple[str, ...] = ()
    #: The phase that is reported together with those Unknown conditions.
    unknown_phase = "Degraded"

    def __init__(self, context: Context) -> None:
        self._context = context
        self._kube = context.kube
        self._cache = context.cache
        self._events = context.events
        self._clock = context.clock
        self._on_object = context.on_object
        self._shard = context.settings.shard_name
        self._memories: dict[Key, MemoryT] = {}
        #: The reverse index of `Memory.dependencies`.
        self._dependents: dict[Key, set[Key]] = {}

    @abstractmethod
    async def sync(self, memory: MemoryT, raw: Manifest) -> Result:
        """Observe, plan, execute, and update the status of an object that was just read and is not terminating."""

    async def sync_cached(self, memory: MemoryT, raw: Manifest) -> Result | None:
        """Reconcile from the watch cache, which can be out of date. Return None to continue with `sync`.

        Override this to save requests when there is nothing to do, and return None if something must be written.
        """
        return None

    async def poll(self, memory: MemoryT) -> Result:
        """Reconcile an object that had no watch event since the last reconcile. Override this to save work."""
        return await self._run_cached_or_live(memory.key, self.sync_cached, self.sync)

    async def finalize(self, memory: MemoryT, raw: Manifest) -> Result:
        """Run the next cleanup step for a terminating object. A result without `requeue_after` ends the cleanup."""
        return Result()

    async def release(self, memory: MemoryT) -> None:
        """Free the resources of a deleted object that are not part of its `Memory`, such as connections."""

    def dependents(self, key: Key) -> Iterable[Key]:
        return tuple(self._dependents.get(key, ()))

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        memory = self._memories.get(key)
        try:
            if memory is not None and memory.too_large_since is not None:
                # Cached objects are smaller, so only a read from the API server shows that the problem is gone.
                result = await self._read_and_run(key, self.sync)
                memory.too_large_since = None
                return result
            if changed or memory is None or memory.terminating:
                return await self._run_cached_or_live(key, self.sync_cached, self.sync)
            return await self.poll(memory)
        except Conflict as error:
            log.info("reconcile.conflict", error=str(error))
            return Result(requeue_after=CONFLICT_RETRY_SECONDS)
        except TooLarge as error:
            await self.report_too_large(key, error)
            raise

    async def _run_cached_or_live(
        self,
        key: Key,
        sync_cached: Callable[[MemoryT, Manifest], Awaitable[Result | None]],
        sync: Callable[[MemoryT, Manifest], Awaitable[Result]],
    ) -> Result:
        """Reconcile from the watch cache. If that gives no result, read the object from the API server instead."""
        return await self._run_cached(key, sync_cached) or await self._read_and_run(key, sync)

    async def _run_cached(
        self, key: Key, sync: Callable[[MemoryT, Manifest], Awaitable[Result | None]]
    ) -> Result | None:
        """Pass the cached object to `sync`. Return None if it must be read from the API server, as on deletion."""
        resource, memory = OWN_KINDS[self.kind], self._memories.get(key)
        if not self._cache.is_synced(resource, key.namespace):
            return None
        raw = await self._cache.get(resource, key.namespace, key.name)
        if raw is None:
            return None if memory else Result()
        is_recreated = memory is not None and memory.uid != raw["metadata"]["uid"]
        if is_recreated or raw["metadata"].get("deletionTimestamp") or ShardAssignment.of(raw).shard != self._shard:
            return None
        return await self._run(await self._remember(key, raw), raw, sync)

    async def _read_and_run(self, key: Key, sync: Callable[[MemoryT, Manifest], Awaitable[Result]]) -> Result:
        """Read the object from the API server. Pass it to `sync`, or to `finalize` if it is terminating."""
        raw = await self._kube.get(OWN_KINDS[self.kind], key.namespace, key.name)
        # `ShardGate` reads the cache, which may not show yet that the object was recreated in another shard.
        if raw is None or ShardAssignment.of(raw).shard != self._shard:
            await self.forget(key)
            return Result()
        memory = await self._remember(key, raw)
        try:
            result = await self._run(memory, raw, self.finalize if memory.terminating else sync)
        except RejectedError as rejected:
            self._events.emit(raw, "Warning", rejected.problem.reason, rejected.problem.message)
            return Result(requeue_after=rejected.problem.requeue_after)
        if memory.terminating and result.requeue_after is None:
            await self.forget(key)
        return result

    async def _remember(self, key: Key, raw: Manifest) -> MemoryT:
        """Return the object's `Memory`. Create a new one if the object is new or was recreated."""
        memory = self._memories.get(key)
        if memory is None or memory.uid != raw["metadata"]["uid"]:
            await self.forget(key)
            memory = self.memory_type(key=key, uid=raw["metadata"]["uid"], status_changed_at=self._clock.monotonic())
            self._memories[key] = memory
            self._on_object(key, raw)  # Export the stored status. That of a finished object is not computed again.
        memory.terminating = bool(raw["metadata"].get("deletionTimestamp"))
        memory.cluster_ref = (raw.get("spec") or {}).get("clusterRef")
        self._report_ignored_annotations(memory, raw)
        return memory

    async def _run(
        self, memory: MemoryT, raw: Manifest, handler: Callable[[MemoryT, Manifest], Awaitable[ResultT]]
    ) -> ResultT:
        try:
            return await handler(memory, raw)
        except ValidationError as error:
            self._report_unparsable(raw, error)
            raise

    async def forget(self, key: Key) -> None:
        """Drop the memory, metrics and connections of an object that was deleted or belongs to another shard."""
        if memory := self._memories.pop(key, None):
            self._set_dependencies(memory)
            self._on_object(key, None)
            await self.release(memory)

    def _set_dependencies(self, memory: MemoryT, *dependencies: Key) -> None:
        """Replace the set of objects whose changes trigger a reconcile of this object."""
        for dependency in memory.dependencies:
            self._dependents[dependency].remove(memory.key)
            if not self._dependents[dependency]:
                del self._dependents[dependency]
        memory.dependencies = tuple(set(dependencies))
        for dependency in memory.dependencies:
            self._dependents.setdefault(dependency, set()).add(memory.key)

    def _retry_blocked(self, memory: MemoryT, min_seconds: float) -> Result:
        """Poll with a growing delay for the end of a problem that no watch reports."""
        delay = BLOCKED_BACKOFF.after(self._clock.monotonic() - memory.status_changed_at)
        return Result(requeue_after=max(delay, min_seconds), priority=Priority.BACKGROUND)

    async def _write_status(
        self,
        key: Key,
        raw: Manifest,
        status: ApiModel,
        events: Iterable[Event],
        *,
        is_due: bool | None = None,
        is_cached: bool = False,
    ) -> Manifest | None:
        """Write the status if it differs from the one in `raw`. Return the updated object, or None without a write.

        Args:
            events: Emitted after the write. Only the first event with each type and reason is used.
            is_due: Whether to write, for a kind that ignores some changes. None writes if the status has changed.
            is_cached: Whether `raw` is from the watch cache. The write then fails if the object has changed.

        Raises:
            KubeError: The write failed.
        """
        fields = as_json(status)
        self._on_object(key, {**raw, "status": fields})
        if is_due is None:
            is_due = has_changed(raw, status)
        if not is_due:
            return None
        manifest = status_manifest(raw, fields)
        if is_cached:
            manifest["metadata"]["resourceVersion"] = raw["metadata"]["resourceVersion"]
        try:
            updated = await self._kube.apply_status(manifest)
        except NotFound:
            return None
        if memory := self._memories.get(key):
            memory.status_changed_at = self._clock.monotonic()
        distinct: dict[tuple[str, str], Event] = {}
        for event in events:
            distinct.setdefault((event.type, event.reason), event)
        has_warning = any(event.type == "Warning" for event in distinct.values())
        write_log = log.warning if has_warning else log.info
        write_log("status.updated", phase=fields.get("phase"), message=fields.get("message"))
        self._emit_events(raw, distinct.values())
        return updated

    def _emit_events(self, raw: Manifest, events: Iterable[Event]) -> None:
        for event in events:
            self._events.emit(raw, event.type, event.reason, event.message)

    def _report_ignored_annotations(self, memory: MemoryT, raw: Manifest) -> None:
        """Emit one event for each new annotation that looks like an instruction to the operator but has no effect."""
        warnings = annotation_warnings(self.kind, KubeObject(raw))
        for warning in warnings:
            if warning not in memory.annotation_warnings:
                self._events.emit(raw, "Warning", "AnnotationIgnored", warning)
        memory.annotation_warnings = warnings

    async def report_too_large(self, key: Key, error: TooLarge) -> None:
        """Report an oversized object or list in an event, and set the `live_conditions` to Unknown."""
        memory = self._memories.get(key)
        uid = memory.uid if memory else error.details.get("uid")
        metadata = {"namespace": key.namespace, "name": key.name, "uid": uid}
        message = (
            f"Cannot read the response to {error.request}: {error.message}. The operator does not reconcile this "
            f"{self.kind}, and its status is out of date. If one object is too large, make it smaller. "
            "If a list is too large, delete the objects in it that are no longer needed."
        )
        involved = {"apiVersion": API_VERSION, "kind": self.kind, "metadata": metadata}
        self._events.emit(involved, "Warning", INPUT_TOO_LARGE, message)
        # An object without a `Memory` may belong to another shard, so its status must not be written.
        if memory is not None and self.live_conditions:
            try:
                await self._mark_unknown(memory, message)
            except KubeError as write_error:
                log.warning("status.update_failed", error=str(write_error))

    def _conditions_to_mark(self, raw: Manifest) -> tuple[str, ...]:
        return self.live_conditions

    async def _mark_unknown(self, memory: MemoryT, message: str) -> None:
        """Patch only the phase, the message and the conditions. Other status fields are records that must survive."""
        key, resource = memory.key, OWN_KINDS[self.kind]
        memory.too_large_since = memory.too_large_since or self._clock.now()
        try:
            raw = await self._kube.get(resource, key.namespace, key.name)
            if raw is None or ShardAssignment.of(raw).shard != self._shard:
                return
        except TooLarge as error:
            raw = {"metadata": error.details, "spec": {"clusterRef": memory.cluster_ref}}
        if raw["metadata"].get("uid") != memory.uid:
            return
        marked = mark_too_large(raw, self._conditions_to_mark(raw), message, memory.too_large_since)
        fields = {"phase": self.unknown_phase, "message": message, "conditions": marked}
        stored = raw.get("status") or {}
        self._on_object(key, {**raw, "status": stored | fields})
        if stored | fields != stored:
            patch = {"metadata": {"resourceVersion": raw["metadata"]["resourceVersion"]}, "status": fields}
            with suppress(TooLarge):  # The write has taken effect.
                await self._kube.patch(resource, key.namespace, key.name, patch, subresource="status")

    def _report_unparsable(self, raw: Manifest, error: ValidationError) -> None:
        """Report an unparsable field of this or a related object. Use an event, as a status write could erase it."""
        if error.title not in OWN_KINDS:
            return  # The operator built an invalid model. The dispatcher logs this bug.
        path = ".".join(str(part) for part in error.errors()[0]["loc"])
        message = (
            f"Cannot read {path} of an {error.title}. The operator does not reconcile this {self.kind}, and its "
            "status is out of date. If a newer operator version wrote the field, upgrade the operator."
        )
        self._events.emit(raw, "Warning", "RecordUnreadable", message)
