"""The etcd user and the Secret that an ApiServerBinding gets from a cluster with access control."""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Self

from etcd_operator.core.apiserver.arguments import DEFAULT_PREFIX
from etcd_operator.core.kube.names import Manifest, Names

#: Tenants choose the hashed values, so finding another input with the same hash must be infeasible.
_HASH_CHARS = 24
#: A common name has at most 64 characters (RFC 5280, ub-common-name). This many remain for the namespace and name.
_READABLE_CHARS = 31
#: Matches no user from an EtcdCluster's `spec.clients`, because those names cannot contain a colon.
_USER_PATTERN = re.compile(f"binding:.{{1,{_READABLE_CHARS}}}:[0-9a-f]{{{_HASH_CHARS}}}")


@dataclass(frozen=True, kw_only=True, order=True, slots=True)
class BindingIdentity:
    """Identifies an API server to etcd. A binding that is recreated with the same name and prefix is the same user."""

    namespace: str
    name: str
    prefix: str

    @classmethod
    def of(cls, binding: Manifest) -> Self:
        """Return the identity of a raw ApiServerBinding."""
        metadata, spec = binding["metadata"], binding.get("spec") or {}
        return cls(namespace=metadata["namespace"], name=metadata["name"], prefix=spec.get("prefix") or DEFAULT_PREFIX)

    @classmethod
    def from_secret(cls, names: Names, secret: str, data: Mapping[str, bytes]) -> Self | None:
        """Return the identity that a Secret stores, or None if the name of the Secret does not match its data."""
        namespace, _, name = data.get("binding", b"").decode(errors="replace").partition("/")
        identity = cls(namespace=namespace, name=name, prefix=data.get("prefix", b"").decode(errors="replace"))
        return identity if identity.secret_name(names) == secret else None

    @property
    def binding(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def user(self) -> str:
        """The etcd user, which is also the common name of the certificate."""
        readable = f"{self.namespace}:{self.name}"[:_READABLE_CHARS]
        return f"binding:{readable}:{self._hash}"

    @property
    def key_prefix(self) -> str:
        """The start of all keys of the API server. Without the slash, /a would also match the keys of /ab."""
        return f"{self.prefix}/"

    @property
    def secret_data(self) -> dict[str, bytes]:
        """The keys from which `from_secret` reads the identity after its binding was deleted."""
        return {"binding": self.binding.encode(), "prefix": self.prefix.encode()}

    def secret_name(self, names: Names) -> str:
        """Return the name of the Secret with the certificate, in the namespace of the EtcdCluster."""
        return names.binding_secret_prefix + self._hash

    @property
    def _hash(self) -> str:
        return hashlib.sha256(f"{self.binding}:{self.prefix}".encode()).hexdigest()[:_HASH_CHARS]


def is_binding_user(user: str) -> bool:
    """Whether the operator generated this user name."""
    return _USER_PATTERN.fullmatch(user) is not None


def client_secret_of(cluster: Manifest, binding: Manifest) -> str:
    """Return the name of the Secret with the certificate that a raw EtcdCluster provides for a raw binding.

    A cluster with access control never provides its root certificate, even while it cannot create the binding's user.
    """
    names = Names(name=cluster["metadata"]["name"], namespace=cluster["metadata"]["namespace"], domain="")
    is_confined = ((cluster.get("spec") or {}).get("accessControl") or {}).get("enabled")
    return BindingIdentity.of(binding).secret_name(names) if is_confined else names.client_access
