"""Computes the external URLs of a cluster, and the names that the server certificate needs for them.

A node that cannot be observed may still exist. Its address stays published, and in the certificate, until the node is
known to be gone.

An address is published if the status lists a URL with it.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from urllib.parse import urlsplit

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.secrets import is_ip_address
from etcd_operator.controllers.cluster.state.observation import MAX_CERTIFICATE_NODES, Node, Observation
from etcd_operator.core.etcd.model import bracket_ipv6
from etcd_operator.core.kube.names import CLIENT_PORT, Names
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.cache import cache_by_size
from etcd_operator.core.pki.inspection import PKIError, inspect

#: Three addresses tolerate the loss of one node while another one is drained.
PUBLISHED_NODE_COUNT = 3


def needs_nodes(spec: EtcdClusterSpec, names: Names, services: Iterable[str]) -> bool:
    """Whether the spec requests a NodePort, or a per-member Service still exists."""
    uses_node_port = (
        spec.proxy.enabled and spec.proxy.service.type == "NodePort"
    ) or spec.network.member_exposure == "NodePort"
    return uses_node_port or any(map(names.member_of_service, services))


def discover_external_sans(observed: Observation) -> tuple[str, ...]:
    """Return the sorted Service and load balancer addresses, and the node addresses if a NodePort is used.

    If the node list is incomplete, the result also keeps the addresses in the status and in the current certificate.
    A failed read must not break TLS handshakes.
    """
    spec, sans = observed.cluster.spec, set[str]()
    if needs_nodes(spec, observed.names, observed.objects.services):
        sans |= {address for node in _usable_nodes(observed) for address in node.addresses}
        if not _is_node_list_complete(observed):
            hosts = (urlsplit(url).hostname or "" for url in _published_urls(observed))
            certificate = observed.objects.secret_data(observed.names.server_certificate).get("tls.crt", b"")
            sans.update(_parse_ip_sans(certificate) if certificate else ())
            sans.update(filter(is_ip_address, hosts))
    service = observed.objects.services.get(observed.names.client_service)
    if service is not None:
        sans |= {*_cluster_addresses(service), *_load_balancer_addresses(service)}
    return tuple(sorted(sans))


def external_urls(observed: Observation, scheme: str) -> tuple[str, ...]:
    """Return the external URLs of the client Service: its load balancer, or its NodePort on a few nodes.

    A published node stays published while it exists, because clients have it in their configuration. Nodes whose
    existence is unknown do not count toward `PUBLISHED_NODE_COUNT`.
    """
    spec, service = observed.cluster.spec.proxy, observed.objects.services.get(observed.names.client_service)
    if service is None or not spec.enabled:
        return ()
    if spec.service.type == "LoadBalancer":
        return tuple(_url(scheme, name, CLIENT_PORT) for name in _load_balancer_addresses(service))
    port = _node_port(service)
    if spec.service.type == "ClusterIP" or not port:
        return ()
    endpoints = observed.cluster.status.endpoints
    published_urls = (endpoints and endpoints.external) or ()
    addresses = _choose_addresses(_usable_nodes(observed), published_urls)
    if not _is_node_list_complete(observed):
        unverified = [host for url in published_urls if (host := _host(url, scheme, port)) and host not in addresses]
        addresses += unverified[: 2 * PUBLISHED_NODE_COUNT - len(addresses)]
    return tuple(_url(scheme, address, port) for address in sorted(addresses))


def external_member_urls(observed: Observation, scheme: str, members: Sequence[str]) -> dict[str, str]:
    """Return the NodePort URL of each member that has a Service. New URLs are spread across nodes; old ones stay."""
    if observed.cluster.spec.network.member_exposure != "NodePort":
        return {}
    ports = {
        member: _node_port(observed.objects.services.get(observed.names.member_service(member))) for member in members
    }
    nodes = _usable_nodes(observed)
    known = sorted(node.addresses[0] for node in nodes)
    ready = sorted(node.addresses[0] for node in nodes if node.ready) or known
    published_urls = {member.name: member.external or "" for member in observed.cluster.status.members}
    urls, usage = dict[str, str](), Counter[str]()
    for member, port in ports.items():
        previous = _host(published_urls.get(member, ""), scheme, port)
        if previous and _is_node_list_complete(observed) and previous not in known:
            previous = ""
        if port and (previous or ready):
            address = previous or min(ready, key=lambda candidate: (usage[candidate], candidate))
            usage[address] += 1
            urls[member] = _url(scheme, address, port)
    return urls


def may_be_used_by_api_server(observed: Observation, service: KubeObject) -> bool:
    """Whether an API server may still use this Service's NodePort. True if the API servers' endpoints are unknown."""
    port = _node_port(service)
    if not port:
        return False
    return observed.bound_etcd_urls is None or any(_port(url) == port for url in observed.bound_etcd_urls)


def _is_node_list_complete(observed: Observation) -> bool:
    return observed.nodes is not None and len(observed.nodes) <= MAX_CERTIFICATE_NODES


def _usable_nodes(observed: Observation) -> list[Node]:
    """Return the nodes that have an address.

    If the node list is incomplete, return only the nodes whose address is in the status, and enough other ready nodes
    to have `PUBLISHED_NODE_COUNT` ready ones.
    """
    nodes = [node for node in observed.nodes or () if node.addresses]
    if _is_node_list_complete(observed):
        return nodes
    hosts = {urlsplit(url).hostname for url in _published_urls(observed)}
    current = [node for node in nodes if node.addresses[0].lower() in hosts]
    candidates = [node for node in nodes if node.ready and node not in current]
    return [*current, *candidates[: max(0, PUBLISHED_NODE_COUNT - sum(node.ready for node in current))]]


def _published_urls(observed: Observation) -> list[str]:
    """Return all external URLs in the current status."""
    status = observed.cluster.status
    members = [member.external for member in status.members if member.external]
    return [*((status.endpoints and status.endpoints.external) or ()), *members]


@cache_by_size
def _parse_ip_sans(certificate: bytes) -> tuple[str, ...]:
    try:
        return inspect(certificate).ip_addresses
    except PKIError:
        return ()


def _choose_addresses(nodes: Sequence[Node], published_urls: Sequence[str]) -> list[str]:
    """Choose the node addresses to publish: first those already published, then those of ready nodes."""
    addresses = {node.addresses[0]: node for node in nodes}
    current = [address for address in addresses if any(f"//{bracket_ipv6(address)}:" in url for url in published_urls)]
    candidates = [address for address, node in addresses.items() if address not in current and node.ready]
    return sorted([*current, *candidates][:PUBLISHED_NODE_COUNT])


def _url(scheme: str, host: str, port: int) -> str:
    return f"{scheme}://{bracket_ipv6(host)}:{port}"


def _host(url: str, scheme: str, port: int) -> str:
    """Return the URL's host, or "" if its scheme or port differs."""
    host = url.removeprefix(f"{scheme}://").removesuffix(f":{port}").strip("[]")
    return host if host and _url(scheme, host, port) == url else ""


def _port(url: str) -> int | None:
    try:
        return urlsplit(url).port
    except ValueError:
        return None


def _node_port(service: KubeObject | None) -> int:
    """Return the NodePort for gRPC, or 0 if none is assigned."""
    ports = service.spec.get("ports", ()) if service else ()
    return next((int(port.get("nodePort") or 0) for port in ports if port.get("name") == "client"), 0)


def _cluster_addresses(service: KubeObject) -> Iterator[str]:
    spec = service.spec
    yield from (
        address for address in spec.get("clusterIPs") or [spec.get("clusterIP")] if address not in (None, "None")
    )


def _load_balancer_addresses(service: KubeObject) -> Iterator[str]:
    for ingress in (service.status.get("loadBalancer") or {}).get("ingress") or []:
        yield from (ingress[key] for key in ("ip", "hostname") if ingress.get(key))
