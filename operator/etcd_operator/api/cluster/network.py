"""EtcdCluster `spec.network`: how the members are exposed, and which connections are allowed."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field, WithJsonSchema

from etcd_operator.api.base import ATOMIC, CIDR, ApiModel, Rule

#: Kubernetes syntax for label keys and values.
_LABEL_KEY_PATTERN = "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"
_LABEL_VALUE_PATTERN = "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$"
_LABELS_SCHEMA = {
    "type": "object",
    "maxProperties": 16,
    "additionalProperties": {"type": "string", "maxLength": 63, "pattern": _LABEL_VALUE_PATTERN},
}
_LABEL = Annotated[str, Field(max_length=63, pattern=_LABEL_VALUE_PATTERN)]


class LabelRequirement(ApiModel):
    """A label selector requirement."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "(self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)",
            "is required for In and NotIn, and must be empty for Exists and DoesNotExist",
            field_path=".values",
        ),
    )

    key: Annotated[str, Field(min_length=1, max_length=316, pattern=_LABEL_KEY_PATTERN)]
    """Label key that the requirement applies to."""
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    """Relationship between the key and the values: In, NotIn, Exists or DoesNotExist."""
    values: Annotated[tuple[_LABEL, ...], Field(max_length=32, json_schema_extra=ATOMIC)] | None = None
    """Label values. Required for In and NotIn. Must be empty for Exists and DoesNotExist."""


class LabelSelector(ApiModel):
    """A standard label selector. An empty selector matches everything."""

    match_labels: Annotated[dict[str, str], WithJsonSchema(_LABELS_SCHEMA)] | None = None
    """Label keys and values that must all match."""
    match_expressions: (
        Annotated[tuple[LabelRequirement, ...], Field(max_length=16, json_schema_extra=ATOMIC)] | None
    ) = None
    """Label selector requirements that must all match."""


class IPBlock(ApiModel):
    """An IP address range with optional exceptions."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.except) || !isCIDR(self.cidr)"
            " || self.except.all(each, !isCIDR(each) || cidr(self.cidr).containsCIDR(each))",
            "must be within cidr",
            field_path=".except",
        ),
    )

    cidr: CIDR
    """IP address range in CIDR notation, such as 192.0.2.0/24."""
    except_: Annotated[tuple[CIDR, ...], Field(max_length=32, json_schema_extra=ATOMIC)] | None = Field(
        default=None, alias="except"
    )
    """Ranges to exclude. They must be within cidr."""


class NetworkPolicyPeer(ApiModel):
    """A source or destination of traffic, as in a NetworkPolicy."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))",
            "must specify either ipBlock, or at least one of podSelector and namespaceSelector",
        ),
    )

    pod_selector: LabelSelector | None = None
    """Selects pods in the EtcdCluster's namespace, or in the namespaces that namespaceSelector selects."""
    namespace_selector: LabelSelector | None = None
    """Selects namespaces by label. An empty selector ({}) selects all namespaces."""
    ip_block: IPBlock | None = None
    """Selects addresses that do not belong to pods."""


Peers = Annotated[tuple[NetworkPolicyPeer, ...], Field(max_length=32, json_schema_extra=ATOMIC)]


class NetworkPolicySpec(ApiModel):
    """The NetworkPolicies of the cluster."""

    enabled: bool = True
    """Whether the operator creates NetworkPolicies.

    The policies restrict both ingress and egress. A sidecar that opens its own connections needs an additional policy.
    """


class NetworkSpec(ApiModel):
    """Network access to the cluster. Members, proxies, the operator and kubelets always have access.

    Restrictions apply only if the network plugin enforces NetworkPolicies. Clients still need a client certificate.
    """

    policy: NetworkPolicySpec = Field(default_factory=NetworkPolicySpec)
    """The NetworkPolicies that enforce from, metricsFrom and backupsTo."""
    from_: Annotated[Peers, Field(alias="from")] = ()
    """Clients that may connect to the proxies and members, in addition to bound API servers. If empty, all sources are
    allowed. Traffic through a node port or load balancer may have a node's IP address as its source.
    """
    member_exposure: Literal["Internal", "NodePort"] = "Internal"
    """How individual members are exposed: inside the Kubernetes cluster only (Internal), or on a port of every node
    (NodePort). External addresses appear in status.members.

    An API server in another cluster needs NodePort if its ApiServerBinding sets endpoints to Members. The server
    certificates then include node addresses; see spec.proxy.service.type. If spec.tls.client.mode is Disabled, clients
    cannot verify which etcd answers on a member or proxy node port, so use node ports only on trusted networks.
    """
    metrics_from: Peers = ()
    """Sources, such as Prometheus, that may read member and proxy metrics and the HAProxy statistics page.

    The operator and the namespaces in its METRICS_NAMESPACES setting are always allowed.
    """
    backups_to: Peers = ()
    """Destinations that backup and restore pods may connect to: the object store, and the service that issues its
    credentials. For an EtcdMigration, also list its source etcd. If empty, all destinations are allowed.
    """
