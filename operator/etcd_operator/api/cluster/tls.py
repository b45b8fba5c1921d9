"""EtcdCluster `spec.tls`: encryption and authentication."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import SET, ApiModel, LocalObjectReference, Rule
from etcd_operator.api.cel import as_duration, is_duration, min_duration, when_durations
from etcd_operator.api.cluster.access import NamespaceName
from etcd_operator.api.limits import LongText, ShortText
from etcd_operator.api.units import Duration

#: A DNS name, for RE2; the first label may be a wildcard.
_DNS_NAME = "^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"


#: Switching between Managed, Provided and Issuer rotates the CA. Switching to or from Disabled is not supported.
_TLS_ENABLED_UNCHANGED = "(self == 'Disabled') == (oldSelf == 'Disabled')"
_SOURCE_RULES = (
    Rule(
        "(self.mode == 'Provided') == has(self.secretRef)",
        "secretRef is required if mode is Provided, and must be omitted otherwise",
    ),
    Rule(
        "(self.mode == 'Issuer') == has(self.issuerRef)",
        "issuerRef is required if mode is Issuer, and must be omitted otherwise",
    ),
    Rule("self.mode == 'Issuer' || !has(self.caRef)", "caRef must be omitted unless mode is Issuer"),
    # Release 0.2.0 lacked this rule, so a stored cluster may keep its issuer. See `IssuerReference.is_cluster_scoped`.
    Rule(
        "!has(self.issuerRef) || !self.issuerRef.kind.contains('Cluster') || self.?allowClusterIssuer.orValue(false)"
        " || oldSelf.hasValue() && !oldSelf.value().?allowClusterIssuer.orValue(false)"
        " && has(oldSelf.value().issuerRef) && oldSelf.value().issuerRef == self.issuerRef",
        "is cluster-scoped, so anyone who may create a Certificate in any namespace could get access to all keys. Use "
        "an Issuer in this namespace, or consent with allowClusterIssuer next to issuerRef",
        field_path=".issuerRef",
        optional_old_self=True,
    ),
)


class IssuerReference(ApiModel):
    """A reference to a cert-manager issuer."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']",
            "kind must be Issuer or ClusterIssuer. For an external issuer, also set group",
        ),
    )

    name: str = Field(min_length=1, max_length=253)
    """Name of the issuer. A namespaced issuer must be in the namespace of the EtcdCluster."""
    kind: str = Field(default="Issuer", min_length=1, max_length=63)
    """Kind of the issuer: Issuer, ClusterIssuer, or the kind of an external issuer."""
    group: str = Field(default="cert-manager.io", min_length=1, max_length=253)
    """API group of the issuer."""

    @property
    def description(self) -> str:
        """The kind and name, for messages."""
        return f"{self.kind} {self.name}"

    @property
    def is_cluster_scoped(self) -> bool:
        """Whether all namespaces can use the issuer. External issuers follow the naming, as in AWSPCAClusterIssuer."""
        return "Cluster" in self.kind

    @property
    def id(self) -> str:
        """Identifies the issuer in a `CAReservation`."""
        return f"{self.kind}.{self.group}/{self.name}"


ReservationState = Literal["Requested", "Accepted", "Refused"]


class CAReservation(ApiModel):
    """A cluster's use of an issuer or a provided CA."""

    side: Literal["peer", "client"]
    """Whether the CA signs peer or client certificates."""
    issuer: LongText | None = None
    """The issuer as KIND.GROUP/NAME. Omitted for a provided CA."""
    public_key: ShortText | None = None
    """SHA-256 digest of the root CA's public key. Omitted until the issuer has answered."""
    state: ReservationState
    """Requested: the operator is checking whether the CA is in use. Accepted: the cluster may use the CA. Refused: the
    CA was in use by a cluster in another namespace; see spec.tls.sharedWithNamespaces.
    """


class _CertificateSource(ApiModel):
    """The fields that peer and client TLS share. Each side describes and validates its own `mode`."""

    rules: ClassVar[tuple[Rule, ...]] = _SOURCE_RULES

    mode: Literal["Managed", "Provided", "Issuer", "Disabled"] = "Managed"
    secret_ref: LocalObjectReference | None = None
    """Secret with a self-signed CA certificate in tls.crt and its key in tls.key, both PEM. Required for mode Provided.

    You can use the Secret of a cert-manager Certificate with isCA set. Replacing the CA starts a CA rotation.
    """
    issuer_ref: IssuerReference | None = None
    """The cert-manager issuer that signs the certificates. Required for mode Issuer.

    Changing the issuer or its root CA starts a CA rotation.
    """
    allow_cluster_issuer: bool | None = None
    """Consent to use an issuer whose kind contains Cluster, such as a ClusterIssuer. Unless an approval policy prevents
    it, anyone who may create a Certificate in any namespace can then act as root or as a member, and use all keys.
    """
    ca_ref: LocalObjectReference | None = None
    """Secret with the issuer's root CA certificate in ca.crt, as PEM. Set it if the issuer does not return its root CA.

    If it is set, certificates from other CAs are rejected.
    """


class PeerTLS(_CertificateSource):
    """TLS between members."""

    mode: Annotated[
        Literal["Managed", "Provided", "Issuer", "Disabled"],
        Rule(
            _TLS_ENABLED_UNCHANGED,
            "cannot be changed to or from Disabled: members would lose contact. Create a new EtcdCluster instead",
        ),
    ] = "Managed"
    """Source of peer certificates. Cannot be changed to or from Disabled.

    Managed: the operator issues and renews them with a CA dedicated to this EtcdCluster. Provided: it uses the CA in
    secretRef. Issuer: it requests them from the cert-manager issuer in issuerRef. Disabled: peer traffic is neither
    encrypted nor authenticated; use only for testing.

    Provided and Issuer require etcd 3.5.15 or later, which accepts only the members' own common name on the peer port.
    """


class ClientTLS(_CertificateSource):
    """TLS between clients and members."""

    mode: Annotated[
        Literal["Managed", "Provided", "Issuer", "Disabled"],
        Rule(
            _TLS_ENABLED_UNCHANGED,
            "cannot be changed to or from Disabled: clients would lose access. Create a new EtcdCluster instead",
        ),
    ] = "Managed"
    """Source of server and client certificates. Cannot be changed to or from Disabled.

    Managed: the operator issues and renews them, and clients use the Secret <name>-client. Provided: the operator uses
    the CA in secretRef. Issuer: it requests them from the cert-manager issuer in issuerRef. With Provided and Issuer,
    every client certificate from the same root CA is accepted, so clients of clusters that share a CA can access all of
    those clusters; see sharedWithNamespaces. Disabled: anyone who can reach the Service can read and write all keys;
    use only for testing.
    """
    extra_sans: Annotated[
        tuple[
            Annotated[
                str,
                Field(min_length=1, max_length=253),
                Rule(
                    f"isIP(self) || self.matches('{_DNS_NAME}')",
                    "must be an IP address or a DNS name in lowercase, such as etcd.example.com or *.example.com",
                ),
            ],
            ...,
        ],
        Field(alias="extraSANs", max_length=32, json_schema_extra=SET),
    ] = ()
    """Additional DNS names and IP addresses for the server certificates, such as those of your own load balancer."""

    rotation_grace_period: Annotated[
        Duration,
        Rule(is_duration("self"), "must be a duration such as 5m"),
    ] = Duration("5m")
    """How long a client CA rotation waits for clients to reload the Secret <name>-client.

    The rotation waits twice: after adding the new CA to the Secret, and after issuing a certificate from it. Mounted
    Secrets take up to two minutes to update. During each wait, restart clients that read the Secret only at startup.
    """
    binding_timeout: Annotated[Duration, min_duration("1s", "10m")] = Duration("10m")
    """How long bound API servers may take to load a new CA or certificate during a client CA rotation.

    After this time, the cluster is Degraded, and the message lists the outdated ApiServerBindings. The rotation keeps
    waiting for them unless you force it; see status.clientCARotation.
    """


class TLSSpec(ApiModel):
    """TLS encryption and authentication. Enabled by default."""

    rules: ClassVar[tuple[Rule, ...]] = (
        when_durations(
            "self.certificateDuration",
            "self.renewBefore",
            rule=f"{as_duration('self.renewBefore')} < {as_duration('self.certificateDuration')}",
            message="renewBefore must be shorter than certificateDuration",
        ),
        when_durations(
            "self.caDuration",
            "self.caRenewBefore",
            rule=f"{as_duration('self.caRenewBefore')} < {as_duration('self.caDuration')}",
            message="caRenewBefore must be shorter than caDuration",
        ),
    )

    peer: PeerTLS = Field(default_factory=PeerTLS)
    """TLS between members."""
    client: ClientTLS = Field(default_factory=ClientTLS)
    """TLS between clients and members."""
    shared_with_namespaces: Annotated[tuple[NamespaceName, ...], Field(max_length=256, json_schema_extra=SET)] = ()
    """Other namespaces whose EtcdClusters may use the same issuer or provided CA, and so get full access to this one.

    Both clusters must list each other's namespace. Otherwise, the later one gets no certificate from that CA, unless
    both use it only for peers. Removing a namespace does not affect a cluster that already uses the CA.
    """
    certificate_duration: Annotated[Duration, min_duration("10m", "2160h")] = Duration("2160h")
    """Validity period of server, peer and client certificates."""
    renew_before: Annotated[Duration, min_duration("5m", "720h")] = Duration("720h")
    """How long before expiry a certificate is renewed. etcd reloads certificates without a restart."""
    ca_duration: Annotated[Duration, min_duration("10m", "87600h")] = Duration("87600h")
    """Validity period of CAs that the operator creates. A change takes effect at the next CA rotation."""
    ca_renew_before: Annotated[Duration, min_duration("5m", "8760h")] = Duration("8760h")
    """How long before expiry a CA is rotated. A rotation requires two rolling restarts."""
