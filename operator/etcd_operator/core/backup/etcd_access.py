"""How a helper pod reaches the etcd of an EtcdCluster or of an UnmanagedEtcd."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from etcd_operator.api.base import EtcdKind, EtcdReference
from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.core.backup.store_access import StoreAccess, secret_files
from etcd_operator.core.backup.unmanaged import UnmanagedClusterSpec, unmanaged_spec
from etcd_operator.core.helper.protocol import SYSTEM_ROOTS
from etcd_operator.core.kube.names import CLIENT_OF, Names

ETCD_CLIENT_PATH = "/etcd-client"
_PASSWORD_PATH = "/etcd-password"


@dataclass(frozen=True, kw_only=True, slots=True)
class EtcdAccess:
    """Addresses as `host:port`, and the names of Secrets, which are "" if there is none.

    Attributes:
        members: The address of each member by its name.
        clients: The addresses for a long-running client. It tries them in turn.
    """

    kind: EtcdKind = "EtcdCluster"
    name: str
    members: Mapping[str, str] = field(default_factory=dict)
    clients: tuple[str, ...] = ()
    has_tls: bool = False
    tls_secret: str = ""
    password_secret: str = ""

    @property
    def is_managed(self) -> bool:
        """Whether the operator grants egress to etcd. A tenant must not gain any by naming an address."""
        return self.kind == "EtcdCluster"

    @property
    def certificate(self) -> str:
        """The value of a task's `certificate`. See `agent.common.credentials.read_endpoint`."""
        if not self.has_tls:
            return ""
        return ETCD_CLIENT_PATH if self.tls_secret else SYSTEM_ROOTS

    @property
    def password(self) -> str:
        """The value of a task's `password`."""
        return _PASSWORD_PATH if self.password_secret else ""

    def add_to(self, access: StoreAccess) -> StoreAccess:
        """Mount the credentials, and add the label that an EtcdCluster's NetworkPolicies admit."""
        if self.is_managed:
            access = replace(access, labels={**access.labels, CLIENT_OF: self.name})
        for name, path, secret in (
            ("etcd-client", ETCD_CLIENT_PATH, self.tls_secret),
            ("etcd-password", _PASSWORD_PATH, self.password_secret),
        ):
            if secret:
                mounts, volumes = secret_files(name, path, secret)
                access = replace(access, mounts=(*access.mounts, *mounts), volumes=(*access.volumes, *volumes))
        return access


def etcd_access(name: str, spec: EtcdClusterSpec, status: EtcdClusterStatus) -> EtcdAccess:
    """Return the access to an EtcdCluster, or to the view of an UnmanagedEtcd."""
    members = status.endpoints.members if status.endpoints else ()
    clients = (status.endpoints.client,) if status.endpoints and status.endpoints.client else ()
    has_tls = any(url.startswith("https://") for url in (*members, *clients))
    addresses = tuple(map(address_of, members))
    if isinstance(spec, UnmanagedClusterSpec):
        tls_ref, password_ref = spec.unmanaged.tls_ref, spec.unmanaged.password_ref
        return EtcdAccess(
            kind="UnmanagedEtcd",
            name=name,
            members={address: address for address in addresses},
            clients=addresses,
            has_tls=has_tls,
            tls_secret=tls_ref.name if tls_ref else "",
            password_secret=password_ref.name if password_ref else "",
        )
    return EtcdAccess(
        name=name,
        members={address.partition(".")[0]: address for address in addresses},
        clients=tuple(map(address_of, clients)),
        has_tls=has_tls,
        tls_secret=Names(name=name, namespace="", domain="").client_access if has_tls else "",
    )


def reference_to(cluster: EtcdCluster) -> EtcdReference:
    """Return the value of `spec.clusterRef` for an EtcdCluster, or for the view of an UnmanagedEtcd."""
    return EtcdReference(kind="UnmanagedEtcd" if unmanaged_spec(cluster) else "EtcdCluster", name=cluster.metadata.name)


def describe_missing(reference: EtcdReference) -> str:
    hint = " (a reference to an UnmanagedEtcd needs spec.clusterRef.kind)" if reference.kind == "EtcdCluster" else ""
    return f"{reference} does not exist in this namespace{hint}."


def address_of(url: str) -> str:
    return url.partition("://")[2]
