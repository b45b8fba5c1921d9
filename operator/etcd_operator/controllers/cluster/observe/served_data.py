"""Reads which data the API servers of an earlier EtcdCluster with this name used."""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace

from etcd_operator.clients.kube.cache import Reader, WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.resources import CONFIGMAPS, DEPLOYMENTS, STATEFULSETS
from etcd_operator.controllers.cluster.observe.objects import ObservedObjects
from etcd_operator.controllers.cluster.state.observation import ApiServerUse, ApiServerUses
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData, is_other_data_accepted, record_labels
from etcd_operator.core.kube.names import Names, binding_namespaces
from etcd_operator.core.kube.views import KubeObject, Workload

_WORKLOAD_KINDS = {"deployment": DEPLOYMENTS, "statefulSet": STATEFULSETS}
_OBJECT_NAME = re.compile("[a-z0-9][a-z0-9.-]*")
#: Each workload costs a request, and tenants can create records. Any further API server is assumed to be in use.
MAX_WORKLOAD_READS = 32


async def read_api_server_uses(
    kube: Kube, cache: WatchCache, watch_namespaces: Sequence[str], live: ObservedObjects, *, refresh: bool
) -> ApiServerUses:
    """Read the records in the allowed namespaces, unless the cluster has started already. Raises `KubeError`."""
    if live.cluster.status.bootstrap is not None or is_other_data_accepted(live.cluster):
        return ApiServerUses()
    names, namespaces = live.names, binding_namespaces(live.raw, watch_namespaces)
    reader = kube if refresh else cache
    lists = await asyncio.gather(*(_list_records(reader, namespace, names) for namespace in namespaces))
    bindings = await cache.list_bindings(namespaces, (names.namespace, names.name), refresh=refresh)
    copies = filter(None, map(ServedData.from_status, bindings.items))
    records = {served.api_server: served for served in copies}
    for namespace, listed in zip(namespaces, lists, strict=True):
        for served in listed or ():
            is_original = served.api_server.namespace == namespace
            if is_original or served.api_server.namespace not in namespaces:
                records[served.api_server] = served
    bound = set(map(ApiServer.of, bindings.items))
    unknown_bindings = bindings.oversized | bindings.forbidden
    uses = [
        ApiServerUse(served=served, has_binding=api_server in bound or api_server.namespace in unknown_bindings)
        for api_server, served in records.items()
    ]
    uses[:MAX_WORKLOAD_READS] = await asyncio.gather(*(_with_workload(kube, use) for use in uses[:MAX_WORKLOAD_READS]))
    unreadable = tuple(namespace for namespace, listed in zip(namespaces, lists, strict=True) if listed is None)
    return ApiServerUses(items=tuple(uses), unreadable_namespaces=unreadable)


async def _list_records(reader: Reader, namespace: str, names: Names) -> list[ServedData] | None:
    try:
        config_maps = await reader.list(CONFIGMAPS, namespace, labels=record_labels(names.namespace, names.name))
    except (Forbidden, TooLarge):
        return None
    return [ServedData.from_config_map(KubeObject(raw)) for raw in config_maps]


async def _with_workload(kube: Kube, use: ApiServerUse) -> ApiServerUse:
    """Add the workload that a deleted binding has left behind."""
    api_server = use.served.api_server
    resource = _WORKLOAD_KINDS.get(api_server.kind)
    is_valid = all(map(_OBJECT_NAME.fullmatch, (api_server.namespace, api_server.name)))
    if use.has_binding or resource is None or not is_valid:
        return use
    try:
        raw = await kube.get(resource, api_server.namespace, api_server.name)
    except (Forbidden, TooLarge):
        return use
    return replace(use, workload=Workload.optional(raw), is_workload_gone=raw is None)
