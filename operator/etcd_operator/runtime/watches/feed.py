"""Passes what the watches report to the watch cache, and converts their events to work queue keys."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from http import HTTPStatus

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry, Location, is_watched, version_of
from etcd_operator.clients.kube.resources import OWN_KINDS, Resource
from etcd_operator.core.kube.names import (
    CLIENT_CLUSTER,
    CLIENT_NAMESPACE,
    CLUSTER_LABEL,
    COPY_BINDING_ANNOTATION,
    HELPER_FOR,
    Manifest,
)
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.runtime.controller import Key

#: What one watch covers: a resource and a namespace, or None for all.
Scope = tuple[Resource, str | None]


def event_keys(resource: Resource, raw: Manifest) -> Iterator[Key]:
    """Yield the key of a changed object, and the keys of the custom resources that it belongs to."""
    changed = KubeObject(raw)
    yield Key(resource.kind, changed.namespace, changed.name)
    if resource.kind in OWN_KINDS:
        return
    kind, _, name = changed.annotations.get(HELPER_FOR, "").partition("/")
    if kind in OWN_KINDS and name:
        yield Key(kind, changed.namespace, name)
    if binding := changed.annotations.get(COPY_BINDING_ANNOTATION):
        yield Key("ApiServerBinding", changed.namespace, binding)
    if cluster := changed.labels.get(CLUSTER_LABEL):
        yield Key("EtcdCluster", changed.namespace, cluster)
    elif cluster := changed.labels.get(CLIENT_CLUSTER):
        yield Key("EtcdCluster", changed.labels.get(CLIENT_NAMESPACE, ""), cluster)


class Feed:
    """Receives objects in Kopf's thread, and updates the cache on the controllers' event loop, in the same order.

    Args:
        namespaces: The watched namespaces. Empty means all.
        call_soon: Schedules a function with its arguments on the controllers' event loop.
        on_change, on_list, on_status: See `Watcher`.
    """

    def __init__(
        self,
        cache: WatchCache,
        namespaces: Sequence[str],
        *,
        call_soon: Callable[..., object],
        on_change: Callable[[Key], None],
        on_list: Callable[[], None],
        on_status: Callable[[Scope, int], None],
    ) -> None:
        self._cache = cache
        self._namespaces = namespaces
        self._call_soon = call_soon
        self._on_change = on_change
        self._on_list = on_list
        self._on_status = on_status
        cache.on_forget = lambda resource, raw: self._report_changes(event_keys(resource, raw))

    def put(self, resource: Resource, raw: Manifest) -> None:
        """Report an object that was added or changed."""
        keys = list(event_keys(resource, raw))
        self._call_soon(self._cache.put, resource, Entry.of(resource, raw))
        self._call_soon(self._report_changes, keys)

    def delete(self, resource: Resource, raw: Manifest) -> None:
        """Report an object that was deleted, or that the cache must not hold."""
        keys = list(event_keys(resource, raw))
        location = (raw["metadata"]["namespace"], raw["metadata"]["name"])
        self._call_soon(self._forget, resource, location, version_of(raw))
        self._call_soon(self._report_changes, keys)

    def add_page(self, scope: Scope, items: Iterable[Manifest], *, is_first: bool) -> None:
        """Report one page of a list."""
        resource, _ = scope
        entries = [Entry.of(resource, raw) for raw in items if is_watched(resource, raw)]
        if is_first:
            self._call_soon(self._cache.begin_list, *scope)
        self._call_soon(self._cache.add_page, *scope, entries)

    def end_list(self, scope: Scope, version: int) -> None:
        """Report that the list of this resourceVersion is complete."""
        self._call_soon(self._cache.end_list, *scope, version)
        self._call_soon(self._on_list)

    def set_status(self, scope: Scope, status: int) -> None:
        """Report the HTTP status of a watch or of a failed list, or 0 if there was no response."""
        self._call_soon(self._cache.set_watching, *scope, status == HTTPStatus.OK)
        self._call_soon(self._on_status, scope, status)

    def _forget(self, resource: Resource, location: Location, version: int) -> None:
        """Drop an object from the cache, and tell its former owner. The event may no longer have the labels."""
        namespace, name = location
        cached = self._cache.entries(resource, namespace, name=name)
        self._cache.delete(resource, location, version)
        self._report_changes(key for entry in cached if entry.content for key in event_keys(resource, entry.parse()))

    def _report_changes(self, keys: Iterable[Key]) -> None:
        for key in keys:
            if self._watches_namespace(key.namespace):
                self._on_change(key)

    def _watches_namespace(self, namespace: str) -> bool:
        """Return whether the operator watches `namespace`, which can come from a label that anyone can set."""
        return bool(namespace) and (not self._namespaces or namespace in self._namespaces)
