"""EtcdCluster `spec.proxy`: the HAProxy load balancer in front of the members."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field, WithJsonSchema

from etcd_operator.api.base import CIDR, SET, ApiModel, Rule
from etcd_operator.api.cluster.metadata import QUALIFIED_NAME_PATTERN
from etcd_operator.api.cluster.resources import ResourceRequirements
from etcd_operator.api.limits import string_map_schema
from etcd_operator.api.pods import IMAGE_PATTERN, PodTemplate, UserPodTemplate


class ProxyService(ApiModel):
    """Service that exposes the proxy to clients."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.nodePort) || self.type != 'ClusterIP'",
            "may be set only if type is NodePort or LoadBalancer",
            field_path=".nodePort",
        ),
        Rule(
            "!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0"
            " || self.type == 'LoadBalancer'",
            "may be set only if type is LoadBalancer",
            field_path=".loadBalancerSourceRanges",
        ),
        Rule(
            "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'",
            "may be set only if type is LoadBalancer",
            field_path=".loadBalancerClass",
        ),
        Rule(
            "self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer'"
            " || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass)"
            " && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)",
            "cannot change while type is LoadBalancer. First set type to ClusterIP, which deletes the load balancer",
            field_path=".loadBalancerClass",
        ),
    )

    type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Service: ClusterIP, NodePort or LoadBalancer.

    The server certificates include the load balancer address or, for NodePort, the addresses of all nodes. With more
    than 100 nodes, the certificates keep the addresses that they already have, and gain only those that the status
    lists (at least three nodes, if that many are ready). Add other addresses that clients use to
    spec.tls.client.extraSANs. If the operator has no permission to read nodes, you must add all node addresses there.
    """
    ip_family_policy: Literal["PreferDualStack", "SingleStack"] = "PreferDualStack"
    """Whether the Service has an address of every IP family of the Kubernetes cluster (PreferDualStack), or only of the
    primary family (SingleStack). Use SingleStack if your load balancer does not support dual-stack Services.
    """
    annotations: Annotated[dict[str, str], WithJsonSchema(string_map_schema(max_value_length=4096))] = Field(
        default_factory=dict
    )
    """Annotations to add to the Service, for example to configure a load balancer."""
    node_port: Annotated[int, Field(ge=1, le=65535)] | None = None
    """Node port for gRPC. If omitted, Kubernetes allocates one."""
    load_balancer_class: Annotated[str, Field(max_length=253, pattern=QUALIFIED_NAME_PATTERN)] | None = None
    """Implementation of the load balancer, such as service.k8s.aws/nlb. If omitted, the default one is used.

    As in a Service, it can be set, changed or removed only together with a change of type.
    """
    load_balancer_source_ranges: Annotated[tuple[CIDR, ...], Field(max_length=32, json_schema_extra=SET)] = ()
    """Client IP ranges that the load balancer allows. If empty, all sources are allowed."""
    traffic_distribution: Literal["PreferSameZone", "PreferSameNode", "PreferClose"] | None = None
    """Prefers endpoints in the client's zone or on its node, as in a Service. Kubernetes before 1.34 accepts only
    PreferClose, which is the older name of PreferSameZone.

    The endpoints are the proxies, which forward to members in all zones. If spec.proxy.enabled is false, they are the
    members.
    """


class ProxySpec(ApiModel):
    """HAProxy load balancer that gives clients one stable address.

    The proxy passes TLS through and routes each new connection to a member that serves linearizable reads. It discovers
    members through DNS, so membership changes need no reload and do not interrupt connections to other members.

    The proxy never closes a connection for being idle. It closes the connections of a failed member, and those whose
    peer has not responded for two minutes.
    """

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self.enabled || self.service.type == 'ClusterIP'",
            "must be ClusterIP while spec.proxy.enabled is false. For external access, enable the proxy or set "
            "spec.network.memberExposure to NodePort",
            field_path=".service.type",
        ),
    )

    enabled: bool = True
    """Whether the Service named after the EtcdCluster routes to the proxy. If false, it routes directly to the ready
    members and cannot be exposed outside the Kubernetes cluster.
    """
    replicas: Annotated[int, Field(ge=1, le=9)] = 2
    """Number of proxy pods."""
    image: Annotated[
        str,
        Field(min_length=1, max_length=512),
        Rule(f"self.matches('{IMAGE_PATTERN}')", "must be an image reference, such as registry.example/haproxy:3.0"),
    ] = "docker.io/library/haproxy:3.0"
    """Container image of HAProxy 2.6 or later. It must have the same layout as the official image.

    The proxy uses the pull secrets in spec.image.pullSecrets. To change its pull policy, use podTemplate.
    """
    resources: ResourceRequirements = ResourceRequirements(requests={"cpu": "50m", "memory": "64Mi"})
    """Compute resources of each proxy. 1,000 connections use about 40 MiB of memory."""
    pod_template: UserPodTemplate = Field(default_factory=PodTemplate)
    """Customizations for proxy pods, whose container is named haproxy. They take precedence over what the proxies
    inherit from spec.podTemplate.
    """
    service: ProxyService = Field(default_factory=ProxyService)
    """Service that exposes the proxy to clients."""
