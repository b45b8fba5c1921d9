"""Holds the objects of the watch cache, and decides which of two updates is newer.

Updates arrive in any order, because they come from a watch and from the responses to the operator's own requests.
Objects are stored as compressed JSON, because parsed objects are many times larger.
"""

import json
import zlib
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import NamedTuple

from etcd_operator.api.limits import TOO_LARGE
from etcd_operator.clients.kube.cache_index import index_terms
from etcd_operator.clients.kube.resources import OWN_KINDS, Resource
from etcd_operator.core.budget import count_values
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, MANAGER, Manifest

#: Limit for the JSON of one object. The operator's own objects have about 10 KiB, but anyone can set its labels.
MAX_OBJECT_BYTES = 128 * 1024
#: Limits for the compressed objects of one namespace, and of all namespaces.
MAX_NAMESPACE_BYTES, MAX_TOTAL_BYTES = 48 * 1024**2, 128 * 1024**2
#: How long a deletion is remembered. It must outlast any request, whose response could bring the object back.
TOMBSTONE_SECONDS = 120.0

#: The namespace and name of an object.
Location = tuple[str, str]


@dataclass(frozen=True, kw_only=True, slots=True)
class Entry:
    """One version of an object.

    Attributes:
        version: The resourceVersion. Within one kind, a later change has a higher number.
        terms: The terms under which the index lists the object.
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
            terms=index_terms(resource, raw),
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


class MemoryUsage:
    """The bytes of content in all stores of one cache."""

    def __init__(self) -> None:
        self.total_bytes = 0
        self._namespace_bytes: Counter[str] = Counter()

    def free_bytes(self, namespace: str) -> int:
        return min(MAX_NAMESPACE_BYTES - self._namespace_bytes[namespace], MAX_TOTAL_BYTES - self.total_bytes)

    def add(self, namespace: str, size_bytes: int) -> None:
        """Count more bytes, or fewer if `size_bytes` is negative."""
        self.total_bytes += size_bytes
        self._namespace_bytes[namespace] += size_bytes
        if not self._namespace_bytes[namespace]:
            del self._namespace_bytes[namespace]


class WatchState(Enum):
    LISTING = auto()
    WATCHING = auto()
    FAILED = auto()


class _Tombstone(NamedTuple):
    version: int
    deleted_at: float


class Store:
    """The objects of one watch, which covers one kind in one namespace or in all namespaces."""

    def __init__(self, usage: MemoryUsage) -> None:
        self.state = WatchState.LISTING
        self._usage = usage
        #: By namespace and name.
        self._entries: dict[str, dict[str, Entry]] = {}
        #: Names by term and namespace.
        self._index: dict[str, dict[str, set[str]]] = {}
        #: Recent deletions, oldest first.
        self._tombstones: dict[Location, _Tombstone] = {}
        #: The version of the last complete list. An object up to this version that is not stored has been deleted.
        self._list_version = 0
        #: The objects that the running list has returned so far.
        self._listed: set[Location] = set()

    def get(self, namespace: str, name: str) -> Entry | None:
        return self._entries.get(namespace, {}).get(name)

    def find(self, namespace: str | None, term: str = "") -> list[Entry]:
        """Return the entries in one namespace or in all, sorted. An empty `term` matches every entry."""
        names: Mapping[str, Iterable[str]] = self._index.get(term, {}) if term else self._entries
        namespaces = sorted(names) if namespace is None else [namespace]
        return [self._entries[where][name] for where in namespaces for name in sorted(names.get(where, ()))]

    def put(self, entry: Entry) -> None:
        """Store an entry, unless it is outdated. If the memory is used up, store it without its content."""
        if self._is_outdated(entry):
            return
        self._remove(*entry.location)
        if len(entry.content) > self._usage.free_bytes(entry.namespace):
            entry = replace(entry, content=b"")
        self._entries.setdefault(entry.namespace, {})[entry.name] = entry
        for term in entry.terms:
            self._index.setdefault(term, {}).setdefault(entry.namespace, set()).add(entry.name)
        self._usage.add(entry.namespace, len(entry.content))

    def delete(self, location: Location, version: int, now: float) -> None:
        """Remove an object unless a later version is stored, and remember the deletion. `now` is a monotonic time."""
        if (entry := self.get(*location)) and entry.version <= version:
            self._remove(*location)
        if previous := self._tombstones.pop(location, None):
            version = max(version, previous.version)
        self._tombstones[location] = _Tombstone(version, now)
        self._expire_tombstones(now)

    def begin_list(self) -> None:
        """Discard all objects and versions, because resourceVersions can be lower after an etcd restore."""
        for entry in self.find(None):
            self._remove(*entry.location)
        self.state = WatchState.LISTING
        self._tombstones = {}
        self._list_version = 0
        self._listed = set()

    def add_page(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            self._listed.add(entry.location)
            self.put(entry)

    def end_list(self, version: int) -> None:
        """Complete a list of this resourceVersion, and drop the deleted objects that late responses have added."""
        for entry in self.find(None):
            if entry.version <= version and entry.location not in self._listed:
                self._remove(*entry.location)
        self._listed = set()
        self._list_version = version

    def _is_outdated(self, entry: Entry) -> bool:
        """Return whether a later version of the object is stored, or whether it was deleted since."""
        if known := self.get(*entry.location):
            return entry.version < known.version
        tombstone = self._tombstones.get(entry.location)
        if tombstone and entry.version <= tombstone.version:
            return True
        return entry.version <= self._list_version

    def _expire_tombstones(self, now: float) -> None:
        while self._tombstones:
            location, oldest = next(iter(self._tombstones.items()))
            if now - oldest.deleted_at <= TOMBSTONE_SECONDS:
                return
            del self._tombstones[location]

    def _remove(self, namespace: str, name: str) -> None:
        entry = self._entries.get(namespace, {}).pop(name, None)
        if entry is None:
            return
        if not self._entries[namespace]:
            del self._entries[namespace]
        for term in entry.terms:
            by_namespace = self._index[term]
            by_namespace[namespace].remove(name)
            if not by_namespace[namespace]:
                del by_namespace[namespace]
            if not by_namespace:
                del self._index[term]
        self._usage.add(namespace, -len(entry.content))


def is_watched(resource: Resource, raw: Manifest) -> bool:
    """Return whether the cache holds the object, provided that its kind has a watch."""
    return resource.kind in OWN_KINDS or (raw["metadata"].get("labels") or {}).get(MANAGED_BY_LABEL) == MANAGER


def version_of(raw: Manifest) -> int:
    """Return the resourceVersion of an object or list as a number (Kubernetes API concepts, "Resource versions")."""
    return int(raw["metadata"]["resourceVersion"])
