"""Builds the peer Service, the client Service and the per-member NodePort Services.

Services for clients have every IP family of the Kubernetes cluster. Headless Services have only the primary family, so
that each member has one address.
"""

from etcd_operator.api.cluster.proxy import ProxyService
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, owned_object
from etcd_operator.core.kube.names import (
    CLIENT_PORT,
    HTTP_PORT,
    METRICS_PORT,
    PEER_PORT,
    POD_NAME,
    SERVING_LABEL,
    Manifest,
    proxy_selector,
    selector_labels,
)


def peer_service(applied: AppliedCluster) -> Manifest:
    """Build the headless Service. It publishes unready members, which must find each other to become ready."""
    spec = {
        "clusterIP": "None",
        "publishNotReadyAddresses": True,
        "selector": selector_labels(applied.names.name),
        "ports": [
            service_port("client", CLIENT_PORT),
            service_port("peer", PEER_PORT),
            service_port("metrics", METRICS_PORT),
            service_port("http", HTTP_PORT),
        ],
    }
    return owned_object(applied, "Service", applied.names.peer_service, spec=spec)


def client_service(applied: AppliedCluster, *, through_proxy: bool = False) -> Manifest | None:
    """Build the Service that routes clients to the ready proxies or members.

    Returns `None` until bootstrap is recorded, so that no client writes to a cluster that may be abandoned.
    """
    if not applied.bootstrapped:
        return None
    name, service = applied.names.name, applied.proxy.service if applied.proxy.enabled else ProxyService()
    ranges = {"loadBalancerSourceRanges": list(service.load_balancer_source_ranges)}
    distribution = applied.proxy.service.traffic_distribution  # It also applies without the proxy.
    spec = {
        "type": service.type,
        "ipFamilyPolicy": service.ip_family_policy,
        "selector": proxy_selector(name) if through_proxy else {**selector_labels(name), SERVING_LABEL: "true"},
        "ports": [
            service_port("client", CLIENT_PORT, node_port=service.node_port),
            service_port("http", HTTP_PORT),
        ],
        **(ranges if service.load_balancer_source_ranges else {}),
        **({"loadBalancerClass": service.load_balancer_class} if service.load_balancer_class else {}),
        **({"trafficDistribution": distribution} if distribution else {}),
    }
    return owned_object(applied, "Service", applied.names.client_service, service.annotations, spec=spec)


def member_services(applied: AppliedCluster) -> list[Manifest]:
    """Build one Service per member if `spec.network.memberExposure` is NodePort."""
    if not applied.bootstrapped or applied.spec.network.member_exposure != "NodePort":
        return []
    return [_member_service(applied, member) for member in applied.members]


def _member_service(applied: AppliedCluster, member: str) -> Manifest:
    selector = {**selector_labels(applied.names.name), SERVING_LABEL: "true", POD_NAME: member}
    spec = {
        "type": "NodePort",
        "ipFamilyPolicy": "PreferDualStack",
        "selector": selector,
        "ports": [service_port("client", CLIENT_PORT)],
    }
    return owned_object(applied, "Service", applied.names.member_service(member), spec=spec)


def service_port(name: str, number: int, *, node_port: int | None = None) -> Manifest:
    """Build a Service port that targets the container port of the same name."""
    port: Manifest = {"name": name, "port": number, "targetPort": name, "protocol": "TCP"}
    return port if node_port is None else {**port, "nodePort": node_port}
