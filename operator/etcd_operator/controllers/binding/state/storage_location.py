"""Determines from its arguments where a pod or pod template stores its objects."""

from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from etcd_operator.controllers.binding.state.client_config import is_cluster_endpoint, published_servers
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.overrides import EVENTS, OVERRIDES_FLAG, container_overrides
from etcd_operator.core.apiserver.program import check_direct_start
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod

UNKNOWN_LOCATION = "an unknown etcd"
#: Keeps the record of several locations small. A pod's arguments can have 32 KiB.
_MAX_LOCATION_CHARS = 256


def readable_container(observed: Observation, pod: Pod) -> Manifest | None:
    """Return the API server's container, or None if it is missing or its arguments may not be those of the process."""
    if container := observed.container_of(pod):
        try:
            check_direct_start(pod, container)
        except UnreadableArgumentsError:
            return None
    return container


def other_location(observed: Observation, pod: Pod) -> str | None:
    """Describe the pod's etcd and prefix. Return None if they are the binding's, or if the pod cannot start."""
    container = readable_container(observed, pod)
    if container is None:
        return UNKNOWN_LOCATION
    servers, prefix = arguments.servers_and_prefix(container)
    urls = arguments.split_servers(servers)
    # The EtcdCluster's addresses can change while an API server still has the previous ones.
    was_verified = any(
        instance.verified and (instance.name, instance.etcd_servers) == (pod.metadata.get("name"), servers)
        for instance in observed.binding.status.instances
    )
    if not urls:
        return None
    if (was_verified or is_own_etcd(observed, urls)) and prefix == observed.binding.spec.prefix:
        return _other_override_location(observed, pod, container)
    return f"prefix {prefix} of {servers}"[:_MAX_LOCATION_CHARS]


def _other_override_location(observed: Observation, pod: Pod, container: Manifest) -> str | None:
    """Describe where the pod stores a resource that the record places elsewhere. Events are not worth an incident."""
    served, flags = observed.served_data, arguments.flags(container)
    was_verified = any(
        instance.verified
        and (instance.name, instance.etcd_servers_overrides) == (pod.metadata.get("name"), flags.get(OVERRIDES_FLAG))
        for instance in observed.binding.status.instances
    )
    if served is None or was_verified:
        return None
    actual = container_overrides(container)
    without_addresses = {override.cluster_name for override in observed.overrides if not override.has_cluster_addresses}
    undecided = {resource for resource in actual if served.overrides.get(resource) in without_addresses}
    moving = {*served.moving_resources, *served.planned_moves}
    misplaced = misplaced_resources(observed, actual, served.overrides) - undecided - moving - {EVENTS}
    if not misplaced:
        return None
    resource = min(misplaced)
    servers = ",".join(actual.get(resource, ())) or flags["etcd-servers"]
    return f"{servers} for {resource}"[:_MAX_LOCATION_CHARS]


def misplaced_resources(
    observed: Observation, actual: Mapping[str, Sequence[str]], placement: Mapping[str, str]
) -> frozenset[str]:
    """Return the resources that an API server does not store where `placement` says.

    Args:
        actual: The URLs of each resource in its --etcd-servers-overrides.
        placement: The name of the EtcdCluster for each resource that does not belong in the main one.
    """
    placed = {
        resource
        for resource, urls in actual.items()
        for override in observed.overrides
        if override.cluster_name == placement.get(resource) and is_own_etcd(override, urls)
    }
    return frozenset({*actual, *placement} - placed)


def is_own_etcd(observed: Observation, urls: Sequence[str]) -> bool:
    """Return whether the URLs lead to the observed EtcdCluster."""
    own_urls = [url for url in urls if _is_own_server(observed, url)]
    # A kubeadm node may still list a removed member, whose external address is no longer known.
    return bool(own_urls) and (observed.control_plane is not None or len(own_urls) == len(urls))


def _is_own_server(observed: Observation, url: str) -> bool:
    cluster = observed.cluster
    if url in published_servers(observed) or (cluster is not None and is_cluster_endpoint(url, cluster)):
        return True
    namespace, name = observed.binding_summary.cluster
    short_names = {f"{name}.{namespace}", *([name] if namespace == observed.binding.metadata.namespace else [])}
    try:
        return observed.workload is not None and urlsplit(url).hostname in short_names
    except ValueError:
        return False
