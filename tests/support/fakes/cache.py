"""Fills the real watch cache from the objects of a fake API server."""

from collections.abc import Collection

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_store import Entry, is_watched
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.watches.handlers import OWNED_RESOURCES


def sync_cache(cache: WatchCache, stored: Collection[Manifest]) -> None:
    """Make the cache equal to the watched objects in `stored`. It misses all later changes until the next call."""
    for resource in (*OWN_KINDS.values(), *OWNED_RESOURCES):
        objects = [raw for raw in stored if raw["kind"] == resource.kind and is_watched(resource, raw)]
        cache.expect(resource, None)
        cache.begin_list(resource, None)
        cache.add_page(resource, None, [Entry.of(resource, raw) for raw in objects])
        cache.set_watching(resource, None, True)
