"""Handles API servers that store some resources in other etcd clusters (--etcd-servers-overrides).

A binding with overrides uses several EtcdClusters. To each of them, it must look like an ordinary binding, so that it
gets the same protections. `clusters_of_binding` names the clusters, and `as_binding_of` returns that ordinary binding.

Resources have the names that kubectl accepts, such as "events" or "leases.coordination.k8s.io".
"""

from collections.abc import Mapping, Sequence

from etcd_operator.core.apiserver import arguments
from etcd_operator.core.kube.names import Manifest, cluster_of_binding

OVERRIDES_FLAG = "etcd-servers-overrides"
#: Events expire after an hour and no controller depends on them, so they can move without their data. This resource
#: also covers the group events.k8s.io, which shares its storage.
EVENTS = "events"
LEASES = "leases.coordination.k8s.io"
#: The resources whose keys do not start with their name (SpecialDefaultResourcePrefixes in k8s.io/kubernetes,
#: pkg/kubeapiserver/default_storage_factory_builder.go).
_KEY_SEGMENTS = {"nodes": "minions", "endpoints": "services/endpoints"}


def format_overrides(servers_by_resource: Mapping[str, Sequence[str]]) -> str | None:
    """Return the value of the flag, such as "/events#https://a:2379;https://b:2379". None without any resource."""
    entries = []
    for resource, servers in sorted(servers_by_resource.items()):
        plural, _, group = resource.partition(".")
        entries.append(f"{group}/{plural}#{';'.join(servers)}")
    return ",".join(entries) or None


def parse_overrides(value: str | None) -> dict[str, tuple[str, ...]]:
    """Return the servers by resource. A malformed entry is kept, so that it is never mistaken for no override.

    The last entry for a resource wins (SetEtcdLocation in k8s.io/apiserver, pkg/server/storage/storage_factory.go).
    """
    servers_by_resource = {}
    for entry in arguments.split_servers(value or ""):
        name, _, servers = entry.partition("#")
        group, _, plural = name.rpartition("/")
        servers_by_resource[f"{plural}.{group}" if group else plural] = tuple(servers.split(";"))
    return servers_by_resource


def container_overrides(container: Manifest) -> dict[str, tuple[str, ...]]:
    """Return the servers of each resource that a container overrides. Raises `UnreadableArgumentsError`."""
    return parse_overrides(arguments.flags(container).get(OVERRIDES_FLAG))


def resource_key_prefix(prefix: str, resource: str) -> str:
    """Return the start of all etcd keys of a built-in resource."""
    return f"{prefix}/{_KEY_SEGMENTS.get(resource, resource.partition('.')[0])}/"


def requested_overrides(binding: Manifest) -> dict[str, str]:
    """Return the name of the EtcdCluster for each resource in `spec.overrides` of a raw ApiServerBinding."""
    entries = (binding.get("spec") or {}).get("overrides") or ()
    return {entry["resource"]: entry["clusterRef"]["name"] for entry in entries}


def override_statuses(binding: Manifest) -> dict[str, Manifest]:
    """Return the entries of `status.overrides` of a raw ApiServerBinding, by the name of their EtcdCluster."""
    return {entry["name"]: entry for entry in (binding.get("status") or {}).get("overrides") or ()}


def reported_overrides(binding: Manifest) -> dict[str, str]:
    """Return the name of the EtcdCluster for each resource in `status.overrides` of a raw ApiServerBinding."""
    entries = override_statuses(binding).items()
    return {resource: cluster for cluster, entry in entries for resource in entry.get("resources") or ()}


def clusters_of_binding(binding: Manifest) -> list[tuple[str, str]]:
    """Return the namespace and name of each EtcdCluster that a raw ApiServerBinding requests or still uses.

    The main cluster, which `spec.clusterRef` names, is first.
    """
    namespace, main = cluster_of_binding(binding)
    others = {*requested_overrides(binding).values(), *override_statuses(binding)} - {main}
    return [(namespace, name) for name in (main, *sorted(others))]


def as_binding_of(binding: Manifest, cluster: str) -> Manifest:
    """Return a raw ApiServerBinding as the EtcdCluster with this name sees it. The result must never be written.

    For the cluster of an override, the reference, the published arguments and the recorded etcd cluster ID are those of
    the override. The result has arguments only if the binding has reserved its prefix in that cluster.
    """
    if cluster == cluster_of_binding(binding)[1]:
        return binding
    spec, status = binding["spec"], binding.get("status") or {}
    override = override_statuses(binding).get(cluster, {})
    published = []
    if status.get("arguments") and override.get("servers"):
        published = [f"--etcd-servers={','.join(override['servers'])}"]
    return {
        **binding,
        "spec": {**spec, "clusterRef": {**spec["clusterRef"], "name": cluster}, "overrides": []},
        "status": {**status, "arguments": published, "etcdClusterID": override.get("etcdClusterID"), "overrides": []},
    }
