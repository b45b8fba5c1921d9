"""An indexed copy of the watched objects, which all controllers share.

The cache can lag behind the API server, by a different amount for each kind. It holds all of the operator's watched
custom resources. For other kinds, it holds only objects with the operator's managed-by label. An object may therefore
exist although the cache does not return it. See docs/design.md for the guarantees to callers.

Whatever the cache cannot answer is read from the API server: a kind without a working watch, and an object whose entry
has no content, because it exceeds a size limit or has changed in an unknown way.

Reads also return the finished helper pods and Jobs that someone else has deleted. See `finished_helpers`.

This module chooses between memory and the API server. `cache_store` holds the objects, and `cache_index` says how they
are found.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from time import monotonic
from typing import TypeVar

from etcd_operator.clients.kube.cache_index import INDEXED_LABELS, UNHEALTHY_TERM, copy_term, label_term
from etcd_operator.clients.kube.cache_store import (
    Entry,
    Location,
    MemoryUsage,
    Store,
    WatchState,
    is_watched,
    version_of,
)
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.finished_helpers import FinishedHelpers
from etcd_operator.clients.kube.lists import SCAN_BUDGET, BoundedList
from etcd_operator.clients.kube.resources import BY_KIND, ETCDCLUSTERS, SECRETS, STATEFULSETS, Resource
from etcd_operator.core.kube.names import HELPER_FOR, Manifest
from etcd_operator.core.kube.views import KubeObject

#: A scan sends a GET for each object whose content is not cached. Above this many, it lists all objects instead.
MAX_SCAN_READS = 100

T = TypeVar("T")


class WatchCache:
    """Serves reads from memory. Use it on one event loop. Every read returns new objects that the caller may keep."""

    def __init__(self, kube: Kube, *, clock: Callable[[], float] = monotonic) -> None:
        """`kube` answers the reads that the cache cannot. Until a watch is working, it answers all reads."""
        self.kube = kube
        self._clock = clock
        #: One store for each watch, by its resource and namespace.
        self._stores: dict[tuple[Resource, str | None], Store] = {}
        self._finished: dict[Store, FinishedHelpers] = {}
        self._usage = MemoryUsage()
        self._state_changed = asyncio.Event()
        #: Called when the operator deletes a finished helper that was already gone, because no watch reports that.
        self.on_forget: Callable[[Resource, Manifest], None] = lambda resource, raw: None

    # --- Reads that fall back to the API server

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        """Return the object, or None if the watch does not know it. Raises `KubeError` if a live read fails."""
        if store := self._synced_store(resource, namespace):
            entry = store.get(namespace, name)
            if entry is None or entry.content:
                manifests = self.with_finished(resource, namespace, [entry.parse()] if entry else [], name=name)
                return next(iter(manifests), None)
        return await self.kube.get(resource, namespace, name)

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: Mapping[str, str] | None = None
    ) -> list[Manifest]:
        """List objects like `Kube.list`. The keys of `labels` must be one of `INDEXED_LABELS`."""
        if store := self._synced_store(resource, namespace):
            entries = _within_budget(resource, namespace, _select(store, namespace, labels))
            if all(entry.content for entry in entries):
                return [*self.with_finished(resource, namespace, [entry.parse() for entry in entries], labels=labels)]
        return await self.kube.list(resource, namespace, labels=labels)

    async def scan(
        self,
        resource: Resource,
        namespace: str,
        summarize: Callable[[Manifest], T | None],
        *,
        labels: Mapping[str, str] | None = None,
    ) -> Sequence[T]:
        """Summarize objects like `Kube.scan`. The keys of `labels` must be one of `INDEXED_LABELS`."""
        store = self._synced_store(resource, namespace)
        entries = _select(store, namespace, labels) if store else []
        if store is None or sum(not entry.content for entry in entries) > MAX_SCAN_READS:
            return await self.kube.scan(resource, namespace, summarize, labels=labels)
        summaries = BoundedList[T](resource, namespace, SCAN_BUDGET)
        for entry in entries:
            raw = entry.parse() if entry.content else await self.kube.get(resource, *entry.location)
            if raw is not None and (summary := summarize(raw)) is not None:
                summaries.add_summary(summary)
            await asyncio.sleep(0)
        return summaries.items

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[Location]:
        """Return the namespace and name of every object, like `Kube.names`."""
        if store := self._synced_store(resource, namespace):
            return [entry.location for entry in store.find(namespace)]
        return await self.kube.names(resource, namespace)

    # --- Reads from memory only

    def find(self, resource: Resource, namespace: str | None, term: str) -> Sequence[Entry]:
        """Return the entries with a term of `cache_index`. Unless `is_synced`, they can be outdated or incomplete."""
        store = self._store(resource, namespace)
        return store.find(namespace, term) if store else ()

    def find_copies(self, namespace: str | None, cluster: Location, uid: str) -> tuple[Sequence[Manifest], bool]:
        """Return the cached copies of one EtcdCluster's client Secrets, and whether that list is complete.

        The list is incomplete if no watch works, or if the watch reported a copy whose content is not cached.
        """
        store = self._synced_store(SECRETS, namespace)
        if store is None:
            return (), False
        entries = store.find(namespace, copy_term(cluster, uid))
        stored = _within_budget(SECRETS, None, (entry for entry in entries if entry.content))
        return [entry.parse() for entry in stored], len(stored) == len(entries)

    def unhealthy_clusters(self, namespace: str | None) -> Sequence[Location]:
        """Return the cached EtcdClusters that are degraded, or whose StatefulSet has lost a ready pod since."""
        clusters = self.find(ETCDCLUSTERS, namespace, UNHEALTHY_TERM)
        stateful_sets = self.find(STATEFULSETS, namespace, UNHEALTHY_TERM)
        return sorted({entry.location for entry in (*clusters, *stateful_sets)})

    def entries(
        self, resource: Resource, namespace: str | None, *, name: str = "", labels: Mapping[str, str] | None = None
    ) -> Sequence[Entry]:
        """Return the entries that a live read with these arguments must return, unless the objects have changed."""
        store = self._store(resource, namespace)
        return _match(store, namespace, name, labels) if store else ()

    def with_finished(
        self,
        resource: Resource,
        namespace: str | None,
        manifests: Sequence[Manifest],
        *,
        name: str = "",
        labels: Mapping[str, str] | None = None,
    ) -> Sequence[Manifest]:
        """Add the finished helpers that someone else has deleted, or is deleting, to the result of a read."""
        store = self._store(resource, namespace)
        if store is None or namespace is None:
            return manifests
        finished, by_name = self._finished[store], {raw["metadata"]["name"]: raw for raw in manifests}
        entries = _within_budget(resource, namespace, _match(finished.store, namespace, name, labels))
        kept = [KubeObject(entry.parse()) for entry in entries if entry.content]
        kept = [helper for helper in kept if self._has_owner(helper)]
        finished.mark_used((namespace, helper.name) for helper in kept)
        for helper in kept:
            live = KubeObject(by_name.setdefault(helper.name, helper.raw))
            if live.is_terminating and live.uid == helper.uid:
                by_name[helper.name] = helper.raw
        return [*by_name.values()]

    def _has_owner(self, helper: KubeObject) -> bool:
        """Whether the garbage collector would have kept the helper."""
        if helper.owners:
            owner = helper.owners[0]
            return any(item.uid == owner["uid"] for item in self._known(owner["kind"], helper.namespace, owner["name"]))
        # A migration that is being deleted does not own its pods.
        kind, _, name = helper.annotations.get(HELPER_FOR, "").partition("/")
        return any(item.is_terminating for item in self._known(kind, helper.namespace, name))

    def _known(self, kind: str, namespace: str, name: str) -> Sequence[KubeObject]:
        """Return the cached object and the finished helper with this name, if they exist."""
        store = self._store(BY_KIND[kind], namespace) if kind in BY_KIND else None
        entries = (store.get(namespace, name), self._finished[store].store.get(namespace, name)) if store else ()
        return [KubeObject(entry.parse()) for entry in entries if entry and entry.content]

    # --- The state of the watches

    def is_synced(self, resource: Resource, namespace: str | None) -> bool:
        """Return whether a working watch covers the kind in this namespace, or in all if `namespace` is None."""
        return self._synced_store(resource, namespace) is not None

    def watches_all_namespaces(self, resource: Resource) -> bool:
        """Return whether the kind has one watch for all namespaces, even if it does not work."""
        return (resource, None) in self._stores

    @property
    def total_bytes(self) -> int:
        """The size of all stored content."""
        return self._usage.total_bytes

    async def wait_for_lists(self, seconds: float) -> None:
        """Wait until every watch either works or has failed, for at most `seconds`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while any(store.state is WatchState.LISTING for store in self._stores.values()):
                    self._state_changed.clear()
                    await self._state_changed.wait()

    def synced_kinds(self) -> dict[str, bool]:
        """Return, by kind, whether all of its watches work."""
        synced: dict[str, bool] = {}
        for (resource, _), store in self._stores.items():
            synced[resource.kind] = synced.get(resource.kind, True) and store.state is WatchState.WATCHING
        return synced

    # --- Updates from the watches. `namespace` is the watched namespace, or None for all.

    def expect(self, resource: Resource, namespace: str | None) -> None:
        """Announce a watch that is about to start."""
        store = self._stores.setdefault((resource, namespace), Store(self._usage))
        store.state = WatchState.LISTING
        self._finished.setdefault(store, FinishedHelpers(self._usage, self._clock))

    def begin_list(self, resource: Resource, namespace: str | None) -> None:
        """Discard the watch's objects. Until the list has ended and the watch is open, reads of them are live."""
        store = self._stores[resource, namespace]
        store.begin_list()
        self._finished[store].store.begin_list()

    def add_page(self, resource: Resource, namespace: str | None, entries: Sequence[Entry]) -> None:
        store = self._stores[resource, namespace]
        store.add_page(entries)
        for entry in entries:
            self._finished[store].update(entry)

    def end_list(self, resource: Resource, namespace: str | None, version: int) -> None:
        self._stores[resource, namespace].end_list(version)

    def set_watching(self, resource: Resource, namespace: str | None, is_watching: bool) -> None:
        """Record that the watch after a complete list is open, or that a request of the watch has failed."""
        self._stores[resource, namespace].state = WatchState.WATCHING if is_watching else WatchState.FAILED
        self._state_changed.set()

    def put(self, resource: Resource, entry: Entry) -> None:
        """Store an object, unless a later version or its deletion is known."""
        if store := self._store(resource, entry.namespace):
            store.put(entry)
            self._finished[store].update(entry)

    def delete(self, resource: Resource, location: Location, version: int) -> None:
        """Record that an object was deleted or lost the managed-by label at this resourceVersion."""
        namespace, _ = location
        if store := self._store(resource, namespace):
            store.delete(location, version, self._clock())
            self._finished[store].note_deletion(location)

    # --- Updates from the operator's own requests, which the watches report only later

    def record(self, resource: Resource, raw: Manifest) -> None:
        """Store an object that a write or a live read returned."""
        metadata = raw["metadata"]
        store = self._store(resource, metadata.get("namespace"))
        if store is None:
            return
        known = store.get(metadata["namespace"], metadata["name"])
        if known and known.content and known.version >= version_of(raw):
            return
        if is_watched(resource, raw):
            self.put(resource, Entry.of(resource, raw))
        elif known:
            self.delete(resource, known.location, version_of(raw))

    def record_read(self, resource: Resource, expected: Iterable[Entry], manifests: Sequence[Manifest]) -> None:
        """Store the result of a live read. `expected` is the result of `entries` from before the request was sent."""
        returned = {(raw["metadata"].get("namespace"), raw["metadata"]["name"]) for raw in manifests}
        for entry in expected:
            store = self._store(resource, entry.namespace)
            if store and entry.location not in returned and store.get(*entry.location) is entry:
                self.delete(resource, entry.location, entry.version)
        for raw in manifests:
            self.record(resource, raw)

    def invalidate(self, resource: Resource, namespace: str | None, name: str) -> None:
        """Record that the operator has deleted an object, or has tried to. It is read from the API server next time."""
        store, location = self._store(resource, namespace), (namespace or "", name)
        if store is None:
            return
        if entry := store.get(*location):
            store.put(replace(entry, content=b""))
        else:
            for helper in self._known(resource.kind, *location):
                self.on_forget(resource, helper.raw)
        self._finished[store].forget(location, entry.version if entry else 0)

    # --- Finding the store of a watch

    def _store(self, resource: Resource, namespace: str | None) -> Store | None:
        """Return the store of the watch that covers the kind in this namespace, or None if there is no such watch."""
        return self._stores.get((resource, None)) or self._stores.get((resource, namespace))

    def _synced_store(self, resource: Resource, namespace: str | None) -> Store | None:
        store = self._store(resource, namespace)
        return store if store and store.state is WatchState.WATCHING else None


#: A source of objects: the API server or the cache.
Reader = Kube | WatchCache


def _match(store: Store, namespace: str | None, name: str, labels: Mapping[str, str] | None) -> Sequence[Entry]:
    """Return the entries of a read by name or by labels. There are none for labels without an index."""
    if name:
        return [entry] if (entry := store.get(namespace or "", name)) else []
    return () if labels and tuple(sorted(labels)) not in INDEXED_LABELS else _select(store, namespace, labels)


def _select(store: Store, namespace: str | None, labels: Mapping[str, str] | None) -> list[Entry]:
    return store.find(namespace, label_term(labels) if labels else "")


def _within_budget(resource: Resource, namespace: str | None, entries: Iterable[Entry]) -> list[Entry]:
    """Apply the budget of a list before its entries are parsed. Raises `TooLarge`."""
    listed = BoundedList[Entry](resource, namespace)
    for entry in entries:
        listed.add(entry, entry.namespace, size_bytes=entry.size_bytes, values=entry.values)
    return listed.items
