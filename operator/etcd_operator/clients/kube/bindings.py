"""Finds the ApiServerBindings of an EtcdCluster, in the watch cache or in the API server.

A namespace whose bindings are too large or forbidden is reported in the result, and does not cause an error.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.cache_index import OVERSIZED_TERM, cluster_term, index_terms, target_terms
from etcd_operator.clients.kube.cache_store import Entry, Location
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.lists import BoundedList
from etcd_operator.clients.kube.resources import APISERVERBINDINGS
from etcd_operator.core.kube.names import Manifest

#: Bindings in more namespaces than this are read with one list of all namespaces.
MAX_NAMESPACE_LISTS = 4


@dataclass(kw_only=True, slots=True)
class ListedBindings:
    """The result of `find_bindings`. The two sets name the namespaces whose bindings are unknown."""

    items: list[Manifest] = field(default_factory=list)
    oversized: set[str] = field(default_factory=set)
    forbidden: set[str] = field(default_factory=set)


async def find_bindings(
    cache: WatchCache,
    namespaces: Sequence[str] | None,
    cluster: Location,
    *,
    same_target_as: Manifest | None = None,
    refresh: bool,
) -> ListedBindings:
    """List the ApiServerBindings that reference an EtcdCluster, as their main cluster or in an override.

    Args:
        namespaces: Where to look. None means all namespaces.
        same_target_as: A binding. The result then includes those that may configure the same API servers.
        refresh: Whether to read from the API server instead of the cache.
    """
    terms = {OVERSIZED_TERM, cluster_term(cluster)}
    if same_target_as:
        terms.update(target_terms(same_target_as))
    wanted: Sequence[str | None] = (None,) if namespaces is None else namespaces
    if refresh or not all(cache.is_synced(APISERVERBINDINGS, namespace) for namespace in wanted):
        return await _read_live(cache, namespaces, terms)
    return await _read_cached(cache, wanted, terms)


async def _read_cached(cache: WatchCache, namespaces: Sequence[str | None], terms: set[str]) -> ListedBindings:
    entries = {
        entry.location: entry
        for namespace in namespaces
        for term in terms
        for entry in cache.find(APISERVERBINDINGS, namespace, term)
    }
    bounded = BoundedList[Entry](APISERVERBINDINGS, None)
    for _, entry in sorted(entries.items()):
        if OVERSIZED_TERM in entry.terms:
            bounded.omit(entry.namespace)
        bounded.add(entry, entry.namespace, size_bytes=entry.size_bytes, values=entry.values)
    listed = ListedBindings(oversized=bounded.omitted_namespaces)
    for entry in bounded.items:
        try:
            if raw := await cache.get(APISERVERBINDINGS, *entry.location):
                listed.items.append(raw)
        except TooLarge:
            listed.oversized.add(entry.namespace)
    return listed


async def _read_live(cache: WatchCache, namespaces: Sequence[str] | None, terms: set[str]) -> ListedBindings:
    def matches(raw: Manifest) -> bool:
        is_wanted = namespaces is None or raw["metadata"]["namespace"] in namespaces
        return is_wanted and not terms.isdisjoint(index_terms(APISERVERBINDINGS, raw))

    if namespaces is None:
        return await _list_all_namespaces(cache.kube, matches)
    if len(namespaces) > MAX_NAMESPACE_LISTS and cache.watches_all_namespaces(APISERVERBINDINGS):
        with contextlib.suppress(TooLarge):  # The cause can be in a namespace that is not wanted.
            return await _list_all_namespaces(cache.kube, matches)
    return await _list_each_namespace(cache.kube, namespaces, matches)


async def _list_all_namespaces(kube: Kube, matches: Callable[[Manifest], bool]) -> ListedBindings:
    omitted: set[str] = set()
    bindings = await kube.list(APISERVERBINDINGS, None, keep=matches, omitted_namespaces=omitted)
    return ListedBindings(items=bindings, oversized=omitted)


async def _list_each_namespace(
    kube: Kube, namespaces: Sequence[str], matches: Callable[[Manifest], bool]
) -> ListedBindings:
    listed = ListedBindings()

    async def list_namespace(namespace: str) -> Sequence[Manifest]:
        try:
            return [raw for raw in await kube.list(APISERVERBINDINGS, namespace) if matches(raw)]
        except TooLarge:
            listed.oversized.add(namespace)
        except Forbidden:
            listed.forbidden.add(namespace)
        return ()

    for bindings in await asyncio.gather(*map(list_namespace, namespaces)):
        listed.items += bindings
    return listed
