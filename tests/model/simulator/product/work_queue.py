"""Decides which objects the simulated operator reconciles, as the runtime's watches and work queue do.

An object is reconciled only after an event, at the time that its controller requested, or in a resync. A controller
that misses a dependency or a deadline therefore stalls here too.
"""

from collections.abc import Callable

from etcd_operator.clients.kube.cache_store import is_watched
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.watches.feed import event_keys
from etcd_operator.runtime.watches.handlers import OWNED_RESOURCES, WORKLOAD_RESOURCES
from model.simulator.operator import Fault, Operator
from model.simulator.store import Store

WATCHED = {resource.kind: resource for resource in (*OWN_KINDS.values(), *OWNED_RESOURCES)}
#: How often one object can be reconciled before Kubernetes and etcd run again.
_MAX_PASSES = 3
_RETRY_SECONDS = 1.0


class WorkQueue:
    """Runs the reconciles that are due, one at a time."""

    def __init__(self, operator: Operator, store: Store) -> None:
        self._operator = operator
        self._store = store
        #: The faults for the next writes of any controller. The key 1 means the next write.
        self.faults: dict[int, Fault] = {}
        #: Called after each reconcile that ended without an error.
        self.on_reconciled: Callable[[Key], None] = lambda key: None
        self._start()

    def _start(self) -> None:
        self._process = self._operator.kube
        self._process.cache.on_forget = lambda resource, raw: self._queue(tuple(event_keys(resource, raw)))
        for resource in WATCHED.values():
            self._operator.watches.start(resource)
        #: By UID, the last resource version that had an event, and the keys that such an event queues.
        self._seen: dict[str, tuple[str, tuple[Key, ...]]] = {}
        self._seen_version = -1
        self._changed: dict[Key, None] = {}
        self._due_at: dict[Key, float] = {}
        self._resync_at = 0.0

    def resync(self) -> None:
        """Queue every object, as the operator does after a watch has listed its objects again."""
        self._resync_at = 0.0

    def run(self) -> list[str]:
        """Reconcile everything that is due now, and return the attempted writes."""
        if self._process is not self._operator.kube:
            self._start()
        writes: list[str] = []
        for _ in range(_MAX_PASSES):
            for key in self._due_keys():
                writes += self._reconcile(key)
                if self._process is not self._operator.kube:
                    return writes
        return writes

    def _due_keys(self) -> list[Key]:
        now = self._store.now.timestamp()
        self._queue_events()
        if now >= self._resync_at:
            self._resync_at = now + self._operator.context.settings.resync_seconds
            for kind, resource in OWN_KINDS.items():
                self._changed |= dict.fromkeys(
                    key for raw in self._store.all(kind) for key in event_keys(resource, raw)
                )
        return list(self._changed | dict.fromkeys(key for key, due_at in self._due_at.items() if due_at <= now))

    def _queue_events(self) -> None:
        if self._seen_version == self._store.version:
            return
        self._seen_version = self._store.version
        previous, self._seen = self._seen, {}
        for raw in self._store.all():
            resource = WATCHED.get(raw["kind"])
            if resource and (resource in WORKLOAD_RESOURCES or is_watched(resource, raw)):
                uid, version = raw["metadata"]["uid"], raw["metadata"]["resourceVersion"]
                seen_version, keys = previous.pop(uid, ("", ()))
                if version != seen_version:
                    keys = tuple(event_keys(resource, raw))
                    self._queue(keys)
                self._seen[uid] = (version, keys)
        for _, keys in previous.values():
            self._queue(keys)

    def _queue(self, keys: tuple[Key, ...]) -> None:
        for key in keys:
            if key.kind in OWN_KINDS:
                self._changed[key] = None
            for controller in self._operator.controllers.values():
                self._changed |= dict.fromkeys(sorted(controller.dependents(key), key=str))

    def _reconcile(self, key: Key) -> list[str]:
        is_poll = key not in self._changed
        self._changed.pop(key, None)
        self._due_at.pop(key, None)
        writes = self._operator.run(self.faults, key=key, is_poll=is_poll)
        self.faults = {number - len(writes): fault for number, fault in self.faults.items() if number > len(writes)}
        delay = _RETRY_SECONDS if self._operator.has_failed else self._operator.result.requeue_after
        if delay is not None:
            self._due_at[key] = self._store.now.timestamp() + delay
        if self._operator.has_failed:
            self._changed |= {} if is_poll else {key: None}
        else:
            self.on_reconciled(key)
        return writes
