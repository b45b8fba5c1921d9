"""Feeds the operator's real watch cache from the store, with the delays and losses of real watches."""

from collections import deque
from collections.abc import Callable
from functools import partial

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry, Location, is_watched, version_of
from etcd_operator.clients.kube.resources import APISERVERBINDINGS, CLUSTER_KINDS, ETCDCLUSTERS, Resource
from etcd_operator.core.kube.names import Manifest
from model.simulator.store import Store

WATCHED_KINDS = {ETCDCLUSTERS.kind: ETCDCLUSTERS, **CLUSTER_KINDS}


class Watches:
    """One watch for each kind. Each delivers its events in order, independently of the others."""

    def __init__(self, store: Store, cache: WatchCache) -> None:
        self._store = store
        self._cache = cache
        #: The kinds whose events are held back. The cache does not know that.
        self.lagging: set[str] = set()
        self._broken: set[str] = set()
        self._pending: dict[str, deque[Callable[[], None]]] = {}
        #: The last version that has an event, by kind and location.
        self._versions: dict[str, dict[Location, int]] = {}
        self._kinds: dict[str, Resource] = {}
        self._recorded_version = -1
        for resource in (*WATCHED_KINDS.values(), APISERVERBINDINGS):
            self.start(resource)

    def start(self, resource: Resource) -> None:
        """Watch a kind. The operator reads all other kinds from the API server."""
        self._kinds[resource.kind] = resource
        self._cache.expect(resource, None)
        self.relist(resource.kind)

    def record_changes(self) -> None:
        """Queue an event for each object that changed since the last call."""
        if self._recorded_version == self._store.version:
            return
        self._recorded_version = self._store.version
        for kind, resource in self._kinds.items():
            objects, versions = self._watched_objects(resource), self._versions[kind]
            for location in sorted(versions.keys() - objects.keys()):
                self._pending[kind].append(partial(self._cache.delete, resource, location, self._store.version))
            for location, raw in objects.items():
                if version_of(raw) != versions.get(location):
                    self._pending[kind].append(partial(self._cache.put, resource, Entry.of(resource, raw)))
            self._versions[kind] = {location: version_of(raw) for location, raw in objects.items()}

    def deliver(self) -> bool:
        """Deliver the events of the kinds that do not lag, and return whether there were any."""
        counts = [self.deliver_oldest(kind, len(self._pending[kind])) for kind in self._kinds.keys() - self.lagging]
        return any(counts)

    def deliver_oldest(self, kind: str, count: int) -> int:
        """Deliver up to `count` events, which can be older than the operator's own writes. Return how many."""
        pending = self._pending[kind]
        count = min(count, len(pending))
        for _ in range(count):
            pending.popleft()()
        return count

    def lose_events(self, kind: str) -> None:
        """Drop the undelivered events, including deletions. Only a relist or a live read corrects the cache."""
        self.record_changes()
        self._pending[kind].clear()
        self._broken.add(kind)

    def fail(self, kind: str) -> None:
        """Break the watch in a way that the operator notices, until `recover`."""
        self._cache.set_watching(self._kinds[kind], None, False)
        self.lose_events(kind)
        self.lagging.add(kind)

    @property
    def is_faulty(self) -> bool:
        """Whether the cache can be out of date after `deliver`."""
        return bool(self.lagging or self._broken)

    def recover(self) -> None:
        """End all delays, and list the kinds again that failed or lost events."""
        self.lagging.clear()
        while self._broken:
            self.relist(self._broken.pop())

    def relist(self, kind: str) -> None:
        resource = self._kinds[kind]
        objects = self._watched_objects(resource)
        self._cache.begin_list(resource, None)
        self._cache.add_page(resource, None, [Entry.of(resource, raw) for raw in objects.values()])
        self._cache.end_list(resource, None, self._store.version)
        self._cache.set_watching(resource, None, True)
        self._versions[kind] = {location: version_of(raw) for location, raw in objects.items()}
        self._pending[kind] = deque([lambda: None])  # A list causes a resync.

    def _watched_objects(self, resource: Resource) -> dict[Location, Manifest]:
        watched = (raw for raw in self._store.all(resource.kind) if is_watched(resource, raw))
        return {(raw["metadata"]["namespace"], raw["metadata"]["name"]): raw for raw in watched}
