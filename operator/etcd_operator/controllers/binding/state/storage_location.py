"""Determines from its arguments where a pod or pod template stores its objects."""

from collections.abc import Sequence
from urllib.parse import urlsplit

from etcd_operator.controllers.binding.state.client_config import is_cluster_endpoint, published_servers
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.overrides import EVENTS, container_overrides, unsupported_resources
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
        return _other_override_location(container)
    return f"prefix {prefix} of {servers}"[:_MAX_LOCATION_CHARS]


def _other_override_location(container: Manifest) -> str | None:
    """Describe the etcd of an unsupported override. Events are not worth an incident."""
    overrides = container_overrides(container)
    locations = (f"{','.join(overrides[resource])} for {resource}" for resource in unsupported_resources(overrides))
    return " and ".join(locations)[:_MAX_LOCATION_CHARS] or None


def stores_events_as_requested(observed: Observation, container: Manifest | None) -> bool:
    """Return whether a `readable_container` is known to store Events where the spec says."""
    if container is None:
        return False
    urls = container_overrides(container).get(EVENTS, ())
    return is_own_etcd(observed.events, urls) if observed.events else not urls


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
