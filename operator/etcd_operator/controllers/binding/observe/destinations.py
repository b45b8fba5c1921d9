"""Resolves the etcd URLs of a binding to addresses that the operator may connect to on behalf of its namespace.

NetworkPolicies admit the operator where they do not admit a tenant. The operator therefore connects only to pods of the
binding's namespace, to EtcdClusters that allow that namespace, and to networks that the administrator lists. It finds
pods through the Kubernetes API instead of DNS, because a tenant can point its own Service at any address.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address

from etcd_operator.clients.dns import look_up_addresses
from etcd_operator.clients.etcd.keyspace import StorageConfig, parse_endpoint
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, TooLarge
from etcd_operator.clients.kube.lists import UNFINISHED_PODS
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, PODS, SERVICES
from etcd_operator.controllers.binding.state.destinations import (
    ServiceName,
    backend_address,
    has_own_address,
    service_names,
)
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.task import tls_identity
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import bracket_ipv6
from etcd_operator.core.kube.names import Names, allows_bindings_from
from etcd_operator.core.kube.views import KubeObject, Pod
from etcd_operator.core.networks import Network, is_allowed_address

#: Each server costs several requests. An etcd cluster rarely has more than seven members.
MAX_SERVERS = 16


@dataclass(frozen=True, slots=True)
class Resolution:
    """The result for a list of URLs. Each URL is in exactly one of the fields.

    Attributes:
        addresses: The `ip:port` to dial, by URL.
        unavailable: The error, for an allowed Service that has no pod to dial.
        refused: The error, for a URL that is invalid or not allowed. It reveals nothing about what is at that address.
    """

    addresses: dict[str, str] = field(default_factory=dict)
    unavailable: dict[str, str] = field(default_factory=dict)
    refused: dict[str, str] = field(default_factory=dict)


class _RefusedError(Exception):
    """The operator may not connect to a server."""


class Destinations:
    """Resolves etcd URLs for all bindings. `networks` are the allowed addresses outside a binding's namespace."""

    def __init__(self, kube: Kube, *, domain: str, networks: Sequence[Network]) -> None:
        self._kube = kube
        self._domain = domain
        self._networks = networks

    async def resolve(self, servers: Sequence[str], namespace: str) -> Resolution:
        """Resolve the URLs for a binding in `namespace`. Raises `KubeError`."""
        if len(servers) > MAX_SERVERS:
            return Resolution(refused=dict.fromkeys(servers, f"at most {MAX_SERVERS} servers are supported"))
        result = Resolution()
        for server in servers:
            try:
                address = await self._resolve(server, namespace)
            except EtcdError as error:
                result.refused[server] = error.message
            except _RefusedError:
                result.refused[server] = (
                    f"{server} is not a pod or Service of namespace {namespace}, an EtcdCluster that allows this"
                    " namespace, or an address in the operator's chart value bindings.etcdNetworks"
                )
            else:
                if address:
                    result.addresses[server] = address
                else:
                    result.unavailable[server] = "no pod is ready to serve this address"
        return result

    async def _resolve(self, server: str, namespace: str) -> str | None:
        host, _, port = parse_endpoint(server, None).address.rpartition(":")
        try:
            ip = str(ip_address(host.strip("[]")))
        except ValueError:
            return await self._resolve_name(host, int(port), namespace)
        return await self._resolve_ip(ip, int(port), namespace)

    async def _resolve_name(self, host: str, port: int, namespace: str) -> str | None:
        is_service = False
        for name in service_names(host, namespace, self._domain):
            if name.namespace != namespace and not await self._is_shared_with(name, namespace):
                continue
            service = KubeObject.optional(await self._kube.get(SERVICES, name.namespace, name.service))
            if service and _selects_pods(service):
                is_service = True
                if address := await self._find_backend(service, name.hostname, port):
                    return address
        if is_service:
            return None
        for ip in await look_up_addresses(host) if self._networks else ():
            if is_allowed_address(ip, self._networks):
                return f"{bracket_ipv6(ip)}:{port}"
        raise _RefusedError

    async def _resolve_ip(self, ip: str, port: int, namespace: str) -> str | None:
        if "%" in ip:  # An IPv6 zone can contain any text, which would become part of a field selector.
            raise _RefusedError
        address = f"{bracket_ipv6(ip)}:{port}"
        if is_allowed_address(ip, self._networks):
            return address
        for pod in map(Pod, await self._kube.list(PODS, namespace, fields=f"status.podIP={ip}")):
            if pod.ip == ip and has_own_address(pod):
                return address
        for service in map(KubeObject, await self._kube.list(SERVICES, namespace, fields=f"spec.clusterIP={ip}")):
            if _selects_pods(service):
                return await self._find_backend(service, "", port)
        raise _RefusedError

    async def _is_shared_with(self, name: ServiceName, namespace: str) -> bool:
        """Whether the Service belongs to an EtcdCluster that allows bindings from `namespace`."""
        peer_suffix = Names(name="", namespace="", domain="").peer_service
        cluster_name = name.service.removesuffix(peer_suffix) if name.hostname else name.service
        try:
            cluster = await self._kube.get(ETCDCLUSTERS, name.namespace, cluster_name)
        except (Forbidden, TooLarge):
            return False
        return cluster is not None and allows_bindings_from(cluster, namespace)

    async def _find_backend(self, service: KubeObject, hostname: str, port: int) -> str | None:
        pods = await self._kube.list(PODS, service.namespace, labels=service.spec["selector"], fields=UNFINISHED_PODS)
        return backend_address(service, map(Pod, pods), hostname, port)


def _selects_pods(service: KubeObject) -> bool:
    return bool(service.spec.get("selector")) and service.spec.get("type") != "ExternalName"


def desired_storage(observed: Observation, resolved: Resolution) -> StorageConfig:
    """Return how to reach the API server's keys in the EtcdCluster at the resolved addresses."""
    return StorageConfig(
        servers=tuple(resolved.addresses),
        addresses=resolved.addresses,
        tls=tls_identity(observed.client_secret_data),
        prefix=observed.binding.spec.prefix,
    )
