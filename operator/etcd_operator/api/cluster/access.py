"""EtcdCluster `spec.clients` and `spec.accessControl`: who can connect, and to which keys."""

from typing import Annotated, Any, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import BY_NAME, SET, ApiModel, LocalObjectReference, Rule
from etcd_operator.api.cel import min_duration
from etcd_operator.api.cluster.network import Peers
from etcd_operator.api.limits import LongText, ShortText, Truncated
from etcd_operator.api.units import Duration

#: A DNS label, for RE2.
_DNS_LABEL_PATTERN = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
#: Common names in the operator's certificates, and "ca", which would collide with the Secret `<cluster>-client-ca`.
RESERVED_CLIENTS = ("root", "external-etcd-operator", "ca")

NamespaceName = Annotated[str, Field(min_length=1, max_length=63, pattern=_DNS_LABEL_PATTERN)]


#: By minor version, the first release without known ways to bypass permissions. Source: etcd's changelogs. The
#: latest fix is https://github.com/etcd-io/etcd/pull/23024.
#: The proxy's check for password logins also relies on these releases, because older ones let anyone call MoveLeader.
MIN_ACCESS_CONTROL_VERSIONS = {(3, 5): "3.5.37", (3, 6): "3.6.18", (3, 7): "3.7.5"}

#: A permission that includes this prefix covers the Secrets of an API server with default settings.
KUBERNETES_PREFIX = "/registry/"

_BY_PREFIX: dict[str, Any] = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["prefix"]}


class KeyPermission(ApiModel):
    """Access to all keys that start with a prefix."""

    prefix: Annotated[str, Field(max_length=256)]
    """Start of the keys, such as /web/. Include the final slash, because /web also matches /webhooks. The empty prefix
    matches all keys. There are no wildcards.
    """
    access: Literal["Read", "ReadWrite"]
    """Read allows reading and watching the keys. ReadWrite also allows writing and deleting them."""


class PasswordReference(LocalObjectReference):
    """A key of a Secret in the same namespace."""

    key: Annotated[str, Field(min_length=1, max_length=253)] = "password"
    """Key whose value is the password. It must have 1 to 72 bytes of UTF-8."""


class ClientPassword(ApiModel):
    """Source of a client's password."""

    secret_ref: PasswordReference | None = None
    """Your own Secret with the password. Change it to rotate the password. While it is missing or invalid, the client
    keeps its current password.

    If omitted, the operator generates a password unless the Secret <cluster>-client-<name> has one. To rotate that
    password, delete that Secret.
    """


class ClientAccess(ApiModel):
    """An application that receives its own certificate or password, and the connection details, in a Secret."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!has(self.password) || has(self.permissions) && size(self.permissions) > 0",
            "must list at least one prefix for a client with a password",
            field_path=".permissions",
        ),
        Rule(
            "!has(self.password) || !has(self.certificateDuration)",
            "cannot be set together with password: such a client gets no certificate",
            field_path=".certificateDuration",
        ),
    )

    name: Annotated[
        str,
        Field(min_length=1, max_length=63),
        Rule(
            f"self.matches('{_DNS_LABEL_PATTERN}')",
            "must consist of lowercase letters, digits and hyphens, such as web",
        ),
        Rule(
            f"!(self in [{', '.join(repr(name) for name in RESERVED_CLIENTS)}])",
            f"must not be a reserved name ({', '.join(RESERVED_CLIENTS)})",
        ),
    ]
    """Name of the client and of its etcd user. It is the common name of the certificate.

    The Secret <cluster>-client-<name> contains ca.crt, tls.crt, tls.key, endpoints (gRPC) and http-endpoints (JSON
    gateway). It is renewed automatically.
    """
    certificate_duration: Annotated[Duration, min_duration("10m", "43800h")] | None = None
    """Validity period of this client's certificate. Defaults to spec.tls.certificateDuration. Choose a long period for
    a program that reads its certificate only at startup. No certificate outlives its CA.

    A new value replaces the certificate at once. With a cert-manager issuer, it applies at the next renewal, or when
    you delete the client's Secret.
    """
    password: ClientPassword | None = None
    """If set, the client logs in with a password at the endpoint of spec.accessControl.passwordLogin. Its Secret has
    username and password instead of tls.crt and tls.key. With {}, the operator generates the password.

    Changing or removing a password causes a rolling restart, which ends the watches that were opened with it.
    """
    namespaces: Annotated[tuple[NamespaceName, ...], Field(max_length=32, json_schema_extra=SET)] = ()
    """Other namespaces that receive a copy of the Secret, named <cluster namespace>.<cluster>-client-<name>.

    This requires spec.accessControl.enabled and permissions that do not include all of /registry/, or
    spec.accessControl.allowRootForBindings.

    Each namespace must opt in with a label whose value is the namespace of the EtcdCluster:

        kubectl label namespace NAME externaletcd.io/accept-clients-from=NAMESPACE

    Separate multiple namespaces in the value with underscores. A copy is deleted when you remove the label, this entry
    or the EtcdCluster. The namespace of the EtcdCluster always has the Secret and needs no label.
    """
    permissions: Annotated[tuple[KeyPermission, ...], Field(max_length=16, json_schema_extra=_BY_PREFIX)] | None = None
    """Keys that the client may use. A nonempty list requires spec.accessControl.enabled, which in turn requires
    this field.

    The certificate is issued after the operator has created the etcd user. With an empty list, the operator creates no
    user, and you can manage one with this name yourself. Removing read access causes a rolling restart, which ends the
    client's open watches.
    """


class PasswordLogin(ApiModel):
    """An endpoint at the proxy for clients that have a password and no certificate."""

    enabled: bool = False
    """If true, the Service <cluster>-login serves gRPC and the JSON gateway on port 2379. Every etcd user that has a
    password can log in there. The endpoint accepts connections only while etcd confirms that authentication is enabled.

    A change restarts the proxies, and the members one at a time. While it is true, the members issue JSON Web Tokens,
    which stay valid across restarts. They expire after 10 minutes, or after auth-token-ttl in spec.options.extra.
    """
    transport: Literal["TLS", "PlainText"] = "TLS"
    """TLS presents a server certificate from the client CA. PlainText exposes passwords and keys to the network between
    a client and the proxy. The proxy always reaches the members with mutual TLS.
    """
    from_: Annotated[Peers, Field(alias="from")] = ()
    """Sources that the NetworkPolicy admits to this endpoint. It always admits the pods of this namespace that have the
    label externaletcd.io/client-of=<cluster>. spec.network.from does not apply.
    """


class AccessControlSpec(ApiModel):
    """etcd users and roles that the operator manages."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self.enabled || !self.passwordLogin.enabled",
            "must be false while spec.accessControl.enabled is false: etcd would not ask for a password",
            field_path=".passwordLogin.enabled",
        ),
    )

    enabled: bool = False
    """If true, the operator enables etcd's authentication. Each entry of spec.clients is limited to its permissions,
    and each ApiServerBinding to its prefix. The Secret <cluster>-client keeps full access.

    It requires client TLS and etcd 3.5.37, 3.6.18, 3.7.5 or a later patch. Enabling it on a running cluster restarts
    the members and bound API servers, and rotates a managed client CA. Users that the operator did not create are not
    changed. Setting it back to false disables authentication, unless that was already enabled before.
    """
    allow_root_for_bindings: bool | None = None
    """Consent to give other namespaces access to all keys. While enabled is false, spec.bindingNamespaces and the
    namespaces of spec.clients require it. So do the namespaces of a client whose permissions include all of /registry/.
    """
    password_login: PasswordLogin = Field(default_factory=PasswordLogin)
    """An endpoint at the proxy for clients that have a password and no certificate."""


AccessControlPhase = Literal["Pending", "Revoking", "Enforced", "Disabling", "Unknown"]
UserState = Literal["Pending", "Applied", "Retained", "Deleting", "Refused", "Unknown"]


class UserStatus(ApiModel):
    """The etcd user of an entry of spec.clients or of an ApiServerBinding."""

    name: ShortText
    """Name of the etcd user, which is the common name of its certificate."""
    binding: ShortText | None = None
    """The ApiServerBinding as namespace/name. Omitted for an entry of spec.clients."""
    secret_name: ShortText | None = None
    """Name of the Secret with the certificate or the password, in the namespace of the EtcdCluster."""
    state: UserState
    """Pending: the user or its Secret is being written. Applied: both are up to date. Refused: see message.
    Retained: the binding was deleted, and its API server keeps access until you delete the Secret.
    Deleting: the user is no longer requested, but still has access. Unknown: etcd's users cannot be read.
    """
    message: LongText | None = None
    """Why the user is refused or lacks its password, or what its deletion waits for."""


class PrefixOwner(ApiModel):
    """The namespace whose ApiServerBindings may use a key prefix."""

    prefix: ShortText
    """Start of the keys."""
    namespace: ShortText
    """The namespace that used the prefix first, or to which it was handed over."""


class AccessControlStatus(ApiModel):
    """Observed state of etcd's users and roles."""

    phase: AccessControlPhase
    """Pending: etcd differs from the spec. Revoking: etcd matches the spec, but watches that were opened with earlier
    permissions, or root certificates from before access control, may still work. Enforced: etcd matches the spec,
    except for refused users. Disabling: spec.accessControl.enabled was set to false. Unknown: etcd's users cannot be
    read.
    """
    authentication_enabled: bool | None = None
    """Whether authentication is enabled in etcd. Omitted if unknown."""
    users: Annotated[tuple[UserStatus, ...], Truncated(512), Field(json_schema_extra=BY_NAME)] = ()
    """The users that the spec and the ApiServerBindings request, and those that the operator has yet to delete."""
