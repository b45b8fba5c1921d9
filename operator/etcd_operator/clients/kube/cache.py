"""An indexed copy of the watched objects, which all controllers share.

The cache can lag behind the API server, by a different amount for each kind. It holds all of the operator's watched
custom resources. For other kinds, it holds only objects with the operator's managed-by label. An object may therefore
exist although the cache does not return it. See docs/design.md for what callers may conclude.

Whatever the cache cannot answer is read from the API server: a kind without a working watch, and an object that
exceeds a size limit. Objects are stored as compressed JSON, because parsed objects are many times larger.
"""

import asyncio
import contextlib
import json
import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from time import monotonic
from typing import TypeVar

from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.api.migration import MIGRATION_LABEL
from etcd_operator.api.schedule import SCHEDULE_LABEL
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.lists import SCAN_BUDGET, BoundedList, is_left_out
from etcd_operator.clients.kube.resources import (
    APISERVERBINDINGS,
    ETCDCLUSTERS,
    OWN_KINDS,
    SECRETS,
    STATEFULSETS,
    Resource,
)
from etcd_operator.core.apiserver.overrides import clusters_of_binding
from etcd_operator.core.budget import count_values
from etcd_operator.core.kube.names import (
    CLIENT_CLUSTER,
    CLIENT_NAMESPACE,
    CLIENT_OF,
    CLIENT_UID,
    CLUSTER_LABEL,
    MANAGED_BY_LABEL,
    MANAGER,
    PURPOSE_LABEL,
    STORE_POD_LABEL,
    Manifest,
)
from etcd_operator.core.kube.views import KubeObject

#: Limit for the JSON of one object. The operator's own objects have about 10 KiB, but anyone can set its labels.
MAX_OBJECT_BYTES = 128 * 1024
#: Limits for the compressed objects of one namespace, and of all namespaces.
MAX_NAMESPACE_BYTES, MAX_TOTAL_BYTES = 48 * 1024**2, 128 * 1024**2
#: How long a deletion is remembered. It must outlast any request, whose response could bring the object back.
TOMBSTONE_SECONDS = 120.0
#: The label combinations that `WatchCache.list` can select by.
INDEXED_LABELS = (
    (CLUSTER_LABEL,),
    (SCHEDULE_LABEL,),
    (MIGRATION_LABEL,),
    (STORE_POD_LABEL,),
    (CLIENT_OF, PURPOSE_LABEL),
    (CLIENT_CLUSTER, CLIENT_NAMESPACE),
)
#: Bindings in more namespaces than this are read with one list of all namespaces.
MAX_NAMESPACE_LISTS = 4
#: A scan sends a GET for each object whose content is not cached. Above this many, it lists all objects instead.
MAX_SCAN_READS = 100
#: The index key for ApiServerBindings that are too large to parse, so that the cluster they reference is unknown.
_OVERSIZED_TERM = "oversized"
#: The index key for degraded EtcdClusters, and for StatefulSets that lack a ready pod.
_UNHEALTHY_TERM = "unhealthy"

T = TypeVar("T")

#: The namespace and name of an object.
Location = tuple[str, str]


@dataclass(frozen=True, kw_only=True, slots=True)
class Entry:
    """One version of an object.

    Attributes:
        version: The resourceVersion. Within one kind, a later change has a higher number.
        terms: The keys under which the index lists the object.
        content: The compressed JSON. Empty if the object must be read from the API server.
        size_bytes: The size of the JSON without compression.
        values: An upper bound for the number of values in the JSON.
    """

    namespace: str
    name: str
    version: int
    terms: tuple[str, ...] = ()
    content: bytes = field(default=b"", repr=False)
    size_bytes: int = 0
    values: int = 0

    @classmethod
    def of(cls, resource: Resource, raw: Manifest) -> "Entry":
        """Serialize an object without its managedFields. Safe to call from any thread."""
        metadata = {key: value for key, value in raw["metadata"].items() if key != "managedFields"}
        stored = {**raw, "apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}
        text = json.dumps(stored, separators=(",", ":")).encode()
        return cls(
            namespace=metadata["namespace"],
            name=metadata["name"],
            version=version_of(raw),
            terms=_index_terms(resource, raw),
            content=zlib.compress(text, 1) if len(text) <= MAX_OBJECT_BYTES and TOO_LARGE not in raw else b"",
            size_bytes=len(text),
            values=count_values(text),
        )

    @property
    def location(self) -> Location:
        return self.namespace, self.name

    def parse(self) -> Manifest:
        manifest: Manifest = json.loads(zlib.decompress(self.content))
        return manifest


@dataclass(kw_only=True, slots=True)
class ListedBindings:
    """The result of `WatchCache.list_bindings`. The two sets name the namespaces whose bindings are unknown."""

    items: list[Manifest] = field(default_factory=list)
    oversized: set[str] = field(default_factory=set)
    forbidden: set[str] = field(default_factory=set)


class _State(Enum):
    LISTING = auto()
    WATCHING = auto()
    FAILED = auto()


@dataclass(kw_only=True, slots=True)
class _Scope:
    """What one watch has delivered: the objects of one kind, in one namespace or in all."""

    state: _State = _State.LISTING
    #: By namespace and name.
    entries: dict[str, dict[str, Entry]] = field(default_factory=dict)
    #: Names by index term and namespace.
    index: dict[str, dict[str, set[str]]] = field(default_factory=dict)
    #: The version and monotonic time of recent deletions, oldest first.
    tombstones: dict[Location, tuple[int, float]] = field(default_factory=dict)
    #: The version of the last complete list. An object up to this version that is not stored has been deleted.
    list_version: int = 0
    #: The objects that the running list has returned so far.
    listed: set[Location] = field(default_factory=set)

    def get(self, namespace: str, name: str) -> Entry | None:
        return self.entries.get(namespace, {}).get(name)

    def find(self, namespace: str | None, term: str = "") -> list[Entry]:
        """Return the entries in one namespace or in all, sorted. An empty `term` matches every entry."""
        names: Mapping[str, Iterable[str]] = self.index.get(term, {}) if term else self.entries
        namespaces = sorted(names) if namespace is None else [namespace]
        return [self.entries[where][name] for where in namespaces for name in sorted(names.get(where, ()))]


class WatchCache:
    """Serves reads from memory. Use it on one event loop. Every read returns new objects that the caller may keep."""

    def __init__(self, kube: Kube, *, clock: Callable[[], float] = monotonic) -> None:
        """`kube` answers the reads that the cache cannot. Until a watch is working, it answers all reads."""
        self._kube = kube
        self._clock = clock
        self._scopes: dict[tuple[Resource, str | None], _Scope] = {}
        self._namespace_bytes: Counter[str] = Counter()
        self._state_changed = asyncio.Event()
        #: The size of all stored content.
        self.total_bytes = 0

    # --- Reads

    def is_synced(self, resource: Resource, namespace: str | None) -> bool:
        """Return whether a working watch covers the kind in this namespace, or in all if `namespace` is None."""
        return self._synced_scope(resource, namespace) is not None

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        """Return the object, or None if the watch does not know it. Raises `KubeError` if a live read fails."""
        if scope := self._synced_scope(resource, namespace):
            entry = scope.get(namespace, name)
            if entry is None:
                return None
            if entry.content:
                return entry.parse()
        return await self._kube.get(resource, namespace, name)

    async def list(
        self, resource: Resource, namespace: str | None, *, labels: Mapping[str, str] | None = None
    ) -> list[Manifest]:
        """List objects like `Kube.list`. The keys of `labels` must be one of `INDEXED_LABELS`."""
        if scope := self._synced_scope(resource, namespace):
            entries = _within_budget(resource, namespace, scope.find(namespace, _label_term(labels) if labels else ""))
            if all(entry.content for entry in entries):
                return [entry.parse() for entry in entries]
        return await self._kube.list(resource, namespace, labels=labels)

    async def scan(
        self,
        resource: Resource,
        namespace: str,
        summarize: Callable[[Manifest], T | None],
        *,
        labels: Mapping[str, str] | None = None,
    ) -> Sequence[T]:
        """Summarize objects like `Kube.scan`. The keys of `labels` must be one of `INDEXED_LABELS`."""
        scope = self._synced_scope(resource, namespace)
        entries = scope.find(namespace, _label_term(labels) if labels else "") if scope else []
        if scope is None or sum(not entry.content for entry in entries) > MAX_SCAN_READS:
            return await self._kube.scan(resource, namespace, summarize, labels=labels)
        summaries = BoundedList[T](resource, namespace, SCAN_BUDGET)
        for entry in entries:
            raw = entry.parse() if entry.content else await self._kube.get(resource, *entry.location)
            if raw is not None and (summary := summarize(raw)) is not None:
                summaries.add_summary(summary)
            await asyncio.sleep(0)
        return summaries.items

    def find_copies(self, namespace: str | None, cluster: Location, uid: str) -> tuple[Sequence[Manifest], bool]:
        """Return the cached copies of one EtcdCluster's client Secrets, and whether that list is complete.

        The list is incomplete if no watch works, or if the watch reported a copy whose content is not cached.
        """
        scope = self._synced_scope(SECRETS, namespace)
        if scope is None:
            return (), False
        entries = scope.find(namespace, _copy_term(cluster, uid))
        stored = _within_budget(SECRETS, None, (entry for entry in entries if entry.content))
        return [entry.parse() for entry in stored], len(stored) == len(entries)

    async def list_bindings(
        self,
        namespaces: Sequence[str] | None,
        cluster: Location,
        *,
        same_target_as: Manifest | None = None,
        refresh: bool,
    ) -> ListedBindings:
        """List the ApiServerBindings that reference an EtcdCluster, as their main one or in an override.

        A namespace whose bindings are too large or forbidden is reported in the result, and does not cause an error.

        Args:
            namespaces: Where to look. None means all namespaces.
            same_target_as: A binding. The result then includes those that may configure the same API servers.
            refresh: Whether to read from the API server instead of the cache.
        """
        terms = {_OVERSIZED_TERM, _cluster_term(cluster), *(_target_terms(same_target_as) if same_target_as else ())}
        wanted: Sequence[str | None] = (None,) if namespaces is None else namespaces
        scopes = {where: scope for where in wanted if (scope := self._synced_scope(APISERVERBINDINGS, where))}
        if refresh or len(scopes) < len(wanted):
            return await self._list_live_bindings(namespaces, terms)
        entries = {
            entry.location: entry
            for where, scope in scopes.items()
            for term in terms
            for entry in scope.find(where, term)
        }
        bounded = BoundedList[Entry](APISERVERBINDINGS, None)
        for _, entry in sorted(entries.items()):
            if _OVERSIZED_TERM in entry.terms:
                bounded.omit(entry.namespace)
            bounded.add(entry, entry.namespace, size_bytes=entry.size_bytes, values=entry.values)
        listed = ListedBindings(oversized=bounded.omitted_namespaces)
        for entry in bounded.items:
            try:
                if raw := await self.get(APISERVERBINDINGS, *entry.location):
                    listed.items.append(raw)
            except TooLarge:
                listed.oversized.add(entry.namespace)
        return listed

    async def _list_live_bindings(self, namespaces: Sequence[str] | None, terms: set[str]) -> ListedBindings:
        def matches(raw: Manifest) -> bool:
            is_wanted = namespaces is None or raw["metadata"]["namespace"] in namespaces
            return is_wanted and not terms.isdisjoint(_index_terms(APISERVERBINDINGS, raw))

        async def list_all() -> ListedBindings:
            omitted: set[str] = set()
            bindings = await self._kube.list(APISERVERBINDINGS, None, keep=matches, omitted_namespaces=omitted)
            return ListedBindings(items=bindings, oversized=omitted)

        if namespaces is None:
            return await list_all()
        if len(namespaces) > MAX_NAMESPACE_LISTS and (APISERVERBINDINGS, None) in self._scopes:
            with contextlib.suppress(TooLarge):  # The cause can be in a namespace that is not wanted.
                return await list_all()
        listed = ListedBindings()

        async def list_namespace(namespace: str) -> Sequence[Manifest]:
            try:
                return [raw for raw in await self._kube.list(APISERVERBINDINGS, namespace) if matches(raw)]
            except TooLarge:
                listed.oversized.add(namespace)
            except Forbidden:
                listed.forbidden.add(namespace)
            return ()

        for bindings in await asyncio.gather(*map(list_namespace, namespaces)):
            listed.items += bindings
        return listed

    async def names(self, resource: Resource, namespace: str | None) -> Sequence[Location]:
        """Return the namespace and name of every object, like `Kube.names`."""
        if scope := self._synced_scope(resource, namespace):
            return [entry.location for entry in scope.find(namespace)]
        return await self._kube.names(resource, namespace)

    def unhealthy_clusters(self, namespace: str | None) -> Sequence[Location]:
        """Return the cached EtcdClusters that are degraded, or whose StatefulSet has lost a ready pod since."""
        scopes = filter(None, (self._scope(resource, namespace) for resource in (ETCDCLUSTERS, STATEFULSETS)))
        return sorted({entry.location for scope in scopes for entry in scope.find(namespace, _UNHEALTHY_TERM)})

    async def wait_for_lists(self, seconds: float) -> None:
        """Wait until every watch either works or has failed, for at most `seconds`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while any(scope.state is _State.LISTING for scope in self._scopes.values()):
                    self._state_changed.clear()
                    await self._state_changed.wait()

    def synced_kinds(self) -> dict[str, bool]:
        """Return, by kind, whether all of its watches work."""
        synced: dict[str, bool] = {}
        for (resource, _), scope in self._scopes.items():
            synced[resource.kind] = synced.get(resource.kind, True) and scope.state is _State.WATCHING
        return synced

    # --- Updates from the watches. `namespace` is that of the watch, and None for all namespaces.

    def expect(self, resource: Resource, namespace: str | None) -> None:
        """Announce a watch that is about to start."""
        self._scopes.setdefault((resource, namespace), _Scope()).state = _State.LISTING

    def begin_list(self, resource: Resource, namespace: str | None) -> None:
        """Discard the watch's objects and versions, because resourceVersions can be lower after an etcd restore."""
        previous = self._scopes[resource, namespace]
        for entry in previous.find(None):
            self._remove(previous, entry.namespace, entry.name)
        self._scopes[resource, namespace] = _Scope()

    def add_page(self, resource: Resource, namespace: str | None, entries: Iterable[Entry]) -> None:
        scope = self._scopes[resource, namespace]
        for entry in entries:
            scope.listed.add(entry.location)
            self._store(scope, entry)

    def end_list(self, resource: Resource, namespace: str | None, version: int) -> None:
        """Complete a list of this resourceVersion, and drop the deleted objects that late responses have added."""
        scope = self._scopes[resource, namespace]
        for entry in scope.find(None):
            if entry.version <= version and entry.location not in scope.listed:
                self._remove(scope, entry.namespace, entry.name)
        scope.listed = set()
        scope.list_version = version

    def set_watching(self, resource: Resource, namespace: str | None, is_watching: bool) -> None:
        """Record that the watch after a complete list is open, or that a request of the watch has failed."""
        self._scopes[resource, namespace].state = _State.WATCHING if is_watching else _State.FAILED
        self._state_changed.set()

    def put(self, resource: Resource, entry: Entry) -> None:
        """Store an object, unless a later version or its deletion is known."""
        if scope := self._scope(resource, entry.namespace):
            self._store(scope, entry)

    def delete(self, resource: Resource, location: Location, version: int) -> None:
        """Record that an object was deleted or lost the managed-by label at this resourceVersion."""
        scope = self._scope(resource, location[0])
        if scope is None:
            return
        if (entry := scope.get(*location)) and entry.version <= version:
            self._remove(scope, *location)
        now = self._clock()
        previous_version, _ = scope.tombstones.pop(location, (0, now))
        scope.tombstones[location] = (max(version, previous_version), now)
        while now - scope.tombstones[oldest := next(iter(scope.tombstones))][1] > TOMBSTONE_SECONDS:
            del scope.tombstones[oldest]

    # --- Updates from the operator's own requests, which the watches report only later

    def record(self, resource: Resource, raw: Manifest) -> None:
        """Store an object that a write or a live read returned."""
        metadata = raw["metadata"]
        scope = self._scope(resource, metadata.get("namespace"))
        if scope is None:
            return
        known = scope.get(metadata["namespace"], metadata["name"])
        if known and known.content and known.version >= version_of(raw):
            return
        if is_watched(resource, raw):
            self._store(scope, Entry.of(resource, raw))
        elif known:
            self.delete(resource, known.location, version_of(raw))

    def entries(
        self, resource: Resource, namespace: str | None, *, name: str = "", labels: Mapping[str, str] | None = None
    ) -> Sequence[Entry]:
        """Return the entries that a live read with these arguments must return, unless the objects have changed."""
        scope = self._scope(resource, namespace)
        if scope is None or (labels and tuple(sorted(labels)) not in INDEXED_LABELS):
            return ()
        if name:
            return [entry] if (entry := scope.get(namespace or "", name)) else []
        return scope.find(namespace, _label_term(labels) if labels else "")

    def record_read(self, resource: Resource, expected: Iterable[Entry], manifests: Sequence[Manifest]) -> None:
        """Store the result of a live read. `expected` is what `entries` returned before the request was sent."""
        returned = {(raw["metadata"].get("namespace"), raw["metadata"]["name"]) for raw in manifests}
        for entry in expected:
            scope = self._scope(resource, entry.namespace)
            if scope and entry.location not in returned and scope.get(*entry.location) is entry:
                self.delete(resource, entry.location, entry.version)
        for raw in manifests:
            self.record(resource, raw)

    def invalidate(self, resource: Resource, namespace: str | None, name: str) -> None:
        """Read an object from the API server next time, because it changed in an unknown way."""
        scope = self._scope(resource, namespace)
        if scope and (entry := scope.get(namespace or "", name)):
            self._store(scope, replace(entry, content=b""))

    # --- Storage

    def _scope(self, resource: Resource, namespace: str | None) -> _Scope | None:
        return self._scopes.get((resource, None)) or self._scopes.get((resource, namespace))

    def _synced_scope(self, resource: Resource, namespace: str | None) -> _Scope | None:
        scope = self._scope(resource, namespace)
        return scope if scope and scope.state is _State.WATCHING else None

    def _store(self, scope: _Scope, entry: Entry) -> None:
        known = scope.get(entry.namespace, entry.name)
        deleted_version, _ = scope.tombstones.get(entry.location, (0, 0.0))
        oldest_accepted = known.version if known else max(deleted_version, scope.list_version) + 1
        if entry.version < oldest_accepted:
            return
        self._remove(scope, entry.namespace, entry.name)
        free_bytes = min(
            MAX_NAMESPACE_BYTES - self._namespace_bytes[entry.namespace], MAX_TOTAL_BYTES - self.total_bytes
        )
        if len(entry.content) > free_bytes:
            entry = replace(entry, content=b"")
        scope.entries.setdefault(entry.namespace, {})[entry.name] = entry
        for term in entry.terms:
            scope.index.setdefault(term, {}).setdefault(entry.namespace, set()).add(entry.name)
        self._count_bytes(entry.namespace, len(entry.content))

    def _remove(self, scope: _Scope, namespace: str, name: str) -> None:
        entry = scope.entries.get(namespace, {}).pop(name, None)
        if entry is None:
            return
        if not scope.entries[namespace]:
            del scope.entries[namespace]
        for term in entry.terms:
            by_namespace = scope.index[term]
            by_namespace[namespace].remove(name)
            if not by_namespace[namespace]:
                del by_namespace[namespace]
            if not by_namespace:
                del scope.index[term]
        self._count_bytes(namespace, -len(entry.content))

    def _count_bytes(self, namespace: str, change: int) -> None:
        self.total_bytes += change
        self._namespace_bytes[namespace] += change
        if not self._namespace_bytes[namespace]:
            del self._namespace_bytes[namespace]


#: A source of objects: the API server or the cache.
Reader = Kube | WatchCache


def is_watched(resource: Resource, raw: Manifest) -> bool:
    """Return whether the cache holds the object, provided that its kind has a watch."""
    return resource.kind in OWN_KINDS or (raw["metadata"].get("labels") or {}).get(MANAGED_BY_LABEL) == MANAGER


def version_of(raw: Manifest) -> int:
    """Return the resourceVersion of an object or list as a number (Kubernetes API concepts, "Resource versions")."""
    return int(raw["metadata"]["resourceVersion"])


def _within_budget(resource: Resource, namespace: str | None, entries: Iterable[Entry]) -> list[Entry]:
    """Apply the budget of a list before its entries are parsed. Raises `TooLarge`."""
    listed = BoundedList[Entry](resource, namespace)
    for entry in entries:
        listed.add(entry, entry.namespace, size_bytes=entry.size_bytes, values=entry.values)
    return listed.items


def _index_terms(resource: Resource, raw: Manifest) -> tuple[str, ...]:
    if is_left_out(resource, raw):
        return ()
    labels = raw["metadata"].get("labels") or {}
    terms = [
        _label_term({key: labels[key] for key in keys}) for keys in INDEXED_LABELS if all(key in labels for key in keys)
    ]
    if resource == APISERVERBINDINGS:
        terms += [_OVERSIZED_TERM] if TOO_LARGE in raw else _binding_terms(raw)
    uid = (raw["metadata"].get("annotations") or {}).get(CLIENT_UID)
    if resource == SECRETS and uid:
        terms.append(_copy_term((labels.get(CLIENT_NAMESPACE, ""), labels.get(CLIENT_CLUSTER, "")), uid))
    if _is_unhealthy(resource, KubeObject(raw)):
        terms.append(_UNHEALTHY_TERM)
    return tuple(terms)


def _is_unhealthy(resource: Resource, item: KubeObject) -> bool:
    if resource == STATEFULSETS:
        return bool(item.status.get("readyReplicas", 0) < item.spec.get("replicas", 0))
    conditions = item.status.get("conditions", ()) if resource == ETCDCLUSTERS else ()
    return any((condition["type"], condition["status"]) == ("Degraded", "True") for condition in conditions)


def _copy_term(cluster: Location, uid: str) -> str:
    """Return the index key of a Secret copy. The UID is truncated, because anyone can set a long annotation."""
    return f"copy:{'/'.join(cluster)}/{uid[:64]}"


def _label_term(labels: Mapping[str, str]) -> str:
    keys = tuple(sorted(labels))
    return f"{INDEXED_LABELS.index(keys)}:{'/'.join(labels[key] for key in keys)}"


def _binding_terms(binding: Manifest) -> list[str]:
    return [*map(_cluster_term, clusters_of_binding(binding)), *_target_terms(binding)]


def _target_terms(binding: Manifest) -> list[str]:
    """Return the index keys for the API servers that a binding configures.

    All kubeadm targets share one key, because two kubeconfigs can point to one cluster.
    """
    target = (binding.get("spec") or {}).get("target") or {}
    if "kubeadm" in target:
        return ["kubeadm"]
    kinds = [kind for kind in ("deployment", "statefulSet") if kind in target]
    return [f"{kind}:{binding['metadata']['namespace']}/{target[kind].get('name')}" for kind in kinds]


def _cluster_term(cluster: Location) -> str:
    return f"cluster:{'/'.join(cluster)}"
