"""The operator's own way into etcd: a client certificate, made from the cluster's client authority.

Pure but for the clock that is handed in. It is kept in memory only; where the authority is lost or has
expired, the certificate that applications use, or the members' own, has to serve.

The certificate names the user `root`, so it also works after someone enables authentication or restores a backup that
has it enabled. etcd enables authentication only if that user has the role `root`, and then refuses to delete either
(AuthEnable, UserDelete, UserRevokeRole and RoleDelete in server/auth/store.go).
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.state.ca import has_expired, held
from etcd_operator.controllers.cluster.state.observation import Named
from etcd_operator.core.etcd.model import ROOT_USER, TLSIdentity
from etcd_operator.core.kube.names import Names
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import Authority, issue

#: How long a certificate of the operator's own is used before it makes a new one.
LIFETIME = timedelta(days=1)


class Identities:
    """One TLS identity per authority and whom it trusts, made when first needed, and anew after half its life."""

    def __init__(self) -> None:
        self._made: dict[tuple[bytes, bytes], tuple[datetime, TLSIdentity]] = {}

    def identity(self, names: Names, secrets: Named, now: datetime) -> TLSIdentity | None:
        """The identity for a cluster, from its live Secrets; `None` while there is nothing to make it from."""
        authority = held("client", secret_data(secrets.get(names.client_authority)))
        if authority and not has_expired(authority.signer.cert_pem, now):
            return self.signed(authority.signer, authority.trusted, now)
        for name in (names.client_access, names.server_certificate):
            leaf = secret_data(secrets.get(name))
            if {"ca.crt", "tls.crt", "tls.key"} <= leaf.keys():
                return TLSIdentity(ca=leaf["ca.crt"], cert=leaf["tls.crt"], key=leaf["tls.key"])
        return None

    def signed(self, authority: Authority, trusted: bytes, now: datetime) -> TLSIdentity:
        """An identity that this authority signed, and that trusts these (PEM)."""
        made_at, identity = self._made.get(key := (authority.cert_pem, trusted), (None, None))
        if identity is None or made_at is None or now - made_at > LIFETIME / 2:
            # Members whose clocks are far behind take it as well, and as it never leaves memory that costs nothing.
            since, lifetime = now - LIFETIME / 2, 1.5 * LIFETIME
            leaf = issue(authority, common_name=ROOT_USER, now=since, lifetime=lifetime, server=False, client=True)
            identity = TLSIdentity(ca=trusted, cert=leaf.cert_pem, key=leaf.key_pem)
            self._made = {of: made for of, made in self._made.items() if now - made[0] < LIFETIME}
            self._made[key] = (now, identity)
        return identity
