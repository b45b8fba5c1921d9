"""Reads which data the API servers of an earlier EtcdCluster with this name used."""

import asyncio
import re
from dataclasses import replace

from etcd_operator.clients.kube.cache import Reader, WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.lists import UNFINISHED_PODS
from etcd_operator.clients.kube.resources import CONFIGMAPS, DEPLOYMENTS, PODS, STATEFULSETS
from etcd_operator.controllers.cluster.observe.bindings import list_bindings
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.state.observation import ApiServerUse, ApiServerUses
from etcd_operator.core.apiserver.served_data import (
    ApiServer,
    ServedData,
    is_other_data_accepted,
    is_record,
    marked_bootstraps,
    marked_tenant,
)
from etcd_operator.core.kube.names import Manifest, Names, binding_namespaces, client_labels
from etcd_operator.core.kube.views import KubeObject, Pod, Workload
from etcd_operator.runtime.settings import Settings

_WORKLOAD_KINDS = {"deployment": DEPLOYMENTS, "statefulSet": STATEFULSETS}
_OBJECT_NAME = re.compile("[a-z0-9][a-z0-9.-]*")
#: Each workload costs a request, and tenants can create records. Any further API server is assumed to be in use.
MAX_WORKLOAD_READS = 32
#: As many as `spec.bindingNamespaces` can list.
MAX_FORMER_TENANTS = 256


async def read_api_server_uses(
    kube: Kube, cache: WatchCache, settings: Settings, inventory: Inventory, *, refresh: bool
) -> ApiServerUses:
    """Read the records of present and former tenants, unless the cluster has started already. Raises `KubeError`."""
    if inventory.cluster.status.bootstrap is not None:
        return ApiServerUses()
    names, namespaces = inventory.names, binding_namespaces(inventory.raw, settings.watch_namespaces)
    reader = kube if refresh else cache
    markers = await _list_config_maps(reader, settings.lease_namespace, names)
    bootstraps = None if markers is None else marked_bootstraps(markers)
    without_records = ApiServerUses(bootstraps=bootstraps, marker_namespace=settings.lease_namespace)
    if is_other_data_accepted(inventory.cluster):
        return without_records
    former_tenants = [tenant for tenant in _marked_tenants(markers) if tenant not in namespaces]
    tenants = (*namespaces, *former_tenants[:MAX_FORMER_TENANTS])
    lists = await asyncio.gather(*(_list_config_maps(reader, namespace, names) for namespace in tenants))
    bindings = await list_bindings(cache, settings.watch_namespaces, inventory.raw, refresh=refresh)
    copies = filter(None, map(ServedData.from_status, bindings.items))
    records = {served.api_server: served for served in copies}
    originals = (item for listed in lists for item in listed or () if is_record(item))
    records |= {served.api_server: served for served in map(ServedData.from_config_map, originals)}
    bound = set(map(ApiServer.of, bindings.items))
    unknown_bindings = bindings.oversized | bindings.forbidden
    uses = [
        ApiServerUse(served=served, has_binding=api_server in bound or api_server.namespace in unknown_bindings)
        for api_server, served in records.items()
    ]
    uses[:MAX_WORKLOAD_READS] = await asyncio.gather(*(_with_workload(kube, use) for use in uses[:MAX_WORKLOAD_READS]))
    required = {settings.lease_namespace: markers, **dict(zip(tenants, lists, strict=True))}
    unreadable = tuple(namespace for namespace, listed in required.items() if listed is None)
    return replace(without_records, items=tuple(uses), unreadable_namespaces=unreadable)


async def read_former_uses(kube: Kube, settings: Settings, raw: Manifest, names: Names) -> ApiServerUses:
    """Read the records of the API servers that have used a deleted EtcdCluster. Raises `KubeError`.

    A tenant whose records are gone counts as unreadable, because a kubeadm control plane outlives that namespace.
    """
    markers = await _list_config_maps(kube, settings.lease_namespace, names)
    marked = _marked_tenants(markers)
    unknown = [settings.lease_namespace] if markers is None else []
    uses = []
    for namespace in dict.fromkeys((*binding_namespaces(raw, settings.watch_namespaces), *marked[:MAX_FORMER_TENANTS])):
        listed = await _list_config_maps(kube, namespace, names)
        records = [ServedData.from_config_map(item) for item in listed or () if is_record(item)]
        uses += [ApiServerUse(served=served, has_binding=False) for served in records]
        if listed is None or (namespace in marked and not records):
            unknown.append(namespace)
    uses[:MAX_WORKLOAD_READS] = await asyncio.gather(*(_with_workload(kube, use) for use in uses[:MAX_WORKLOAD_READS]))
    return ApiServerUses(items=tuple(uses), unreadable_namespaces=tuple(unknown))


def _marked_tenants(markers: list[KubeObject] | None) -> list[str]:
    marked = {tenant for config_map in markers or () if (tenant := marked_tenant(config_map))}
    return sorted(filter(_OBJECT_NAME.fullmatch, marked))


async def _list_config_maps(reader: Reader, namespace: str, names: Names) -> list[KubeObject] | None:
    """Return the cluster's records and markers in a namespace, or None if they cannot be read."""
    try:
        listed = await reader.list(CONFIGMAPS, namespace, labels=client_labels(names.namespace, names.name))
    except (Forbidden, TooLarge):
        return None
    return [KubeObject(raw) for raw in listed]


async def _with_workload(kube: Kube, use: ApiServerUse) -> ApiServerUse:
    """Add the workload that a deleted binding has left behind, or else the pods that may have outlived it."""
    api_server = use.served.api_server
    resource = _WORKLOAD_KINDS.get(api_server.kind)
    if use.has_binding or resource is None or not _OBJECT_NAME.fullmatch(api_server.name):
        return use

    def has_container(pod: Manifest) -> bool:
        return any(container["name"] == api_server.container for container in pod["spec"]["containers"])

    try:
        if raw := await kube.get(resource, api_server.namespace, api_server.name):
            return replace(use, workload=Workload(raw))
        pods = await kube.list(PODS, api_server.namespace, fields=UNFINISHED_PODS, keep=has_container)
    except (Forbidden, TooLarge):
        return use
    return replace(use, remaining_pods=tuple(map(Pod, pods)))
