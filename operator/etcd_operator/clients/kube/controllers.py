"""Reads the controllers of the control planes that use an EtcdCluster. All functions raise `KubeError`."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from etcd_operator.clients.kube.bindings import find_bindings
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid, TooLarge
from etcd_operator.clients.kube.lists import UNFINISHED_PODS, selector_query
from etcd_operator.clients.kube.resources import CONFIGMAPS, DEPLOYMENTS, PODS, STATEFULSETS
from etcd_operator.core.apiserver.controllers import Controllers, may_be_controller
from etcd_operator.core.apiserver.served_data import ApiServer
from etcd_operator.core.kube.names import Manifest, binding_namespaces, cluster_of_binding
from etcd_operator.core.kube.views import KubeObject, Pod, Workload


async def find_controllers(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> tuple[Controllers, ...]:
    """Return an entry without pods for each allowed binding that stores more than Events in the raw EtcdCluster."""
    location = (cluster["metadata"]["namespace"], cluster["metadata"]["name"])
    listed = await find_bindings(cache, binding_namespaces(cluster, watch_namespaces), location, refresh=refresh)
    groups = []
    for binding in (KubeObject(raw) for raw in listed.items if cluster_of_binding(raw) == location):
        # After a disaster recovery, the binding has no status. Only the record shows that it was already bound.
        record = ApiServer.of(binding.raw).record_name
        is_bound = binding.status.get("clusterID") or await cache.get(CONFIGMAPS, binding.namespace, record)
        groups.append(Controllers(binding=binding, is_bound=bool(is_bound)))
    return tuple(groups)


async def with_pods(kube: Kube, groups: Sequence[Controllers]) -> tuple[Controllers, ...]:
    """Add the pods of the control planes that have used the cluster."""

    async def read(group: Controllers) -> Controllers:
        return replace(group, pods=await list_controller_pods(kube, group.binding)) if group.is_bound else group

    return tuple(await asyncio.gather(*map(read, groups)))


async def with_workload(kube: Kube, group: Controllers) -> Controllers:
    """Add the API server's workload, so that a restart keeps it available."""
    api_server = group.api_server
    resource = {"deployment": DEPLOYMENTS, "statefulSet": STATEFULSETS}.get(api_server.kind)
    raw = await kube.get(resource, api_server.namespace, api_server.name) if resource else None
    if raw is None:
        return group
    pods = await kube.list(PODS, api_server.namespace, selector=selector_query(raw["spec"]["selector"]))
    return replace(group, workload=Workload(raw), api_server_uids=frozenset(Pod(pod).uid for pod in pods))


async def list_controller_pods(kube: Kube, binding: KubeObject) -> tuple[Pod, ...]:
    """List the pods that `spec.controllerSelector` selects. A list that a tenant has made unreadable is empty."""
    selector = selector_query(binding.spec.get("controllerSelector") or {})
    if not selector:
        return ()
    try:
        listed = await kube.list(PODS, binding.namespace, selector=selector, fields=UNFINISHED_PODS)
    except (Forbidden, Invalid, TooLarge):
        return ()
    return tuple(filter(may_be_controller, map(Pod, listed)))
