"""Issues the operator's own etcd client certificate from the cluster's client CA.

The certificate exists only in memory, unless a cert-manager issuer signed it. If the CA is lost or expired, the
operator falls back to the applications' client certificate or the members' server certificate.

The certificate names the user `root`, so it also works after someone enables authentication or restores a backup that
has it enabled. etcd enables authentication only if that user has the role `root`, and then refuses to delete either
(AuthEnable, UserDelete, UserRevokeRole and RoleDelete in server/auth/store.go).
"""

from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.state.ca import CA, IssuerCA, has_expired, parse_stored_ca
from etcd_operator.controllers.cluster.state.observation import Objects
from etcd_operator.core.etcd.model import ROOT_USER, TLSIdentity
from etcd_operator.core.kube.names import Names
from etcd_operator.core.pki.issuing import issue

#: How long the operator's certificate is valid after it is issued.
IDENTITY_LIFETIME = timedelta(days=1)


def can_identify(ca: CA, now: datetime) -> bool:
    """Whether the operator has or can issue an unexpired certificate from this CA."""
    return now < ca.not_after if isinstance(ca, IssuerCA) else not has_expired(ca.cert_pem, now)


class IdentityCache:
    """Caches one TLS identity per CA and trust bundle. Each is issued on demand and renewed at half its lifetime."""

    def __init__(self) -> None:
        #: In the order of issuance.
        self._cache: dict[tuple[bytes, bytes, str], tuple[datetime, TLSIdentity]] = {}

    def identity(self, names: Names, objects: Objects, now: datetime) -> TLSIdentity | None:
        """Return the identity for a cluster, or None if its Secrets contain no usable CA or certificate."""
        ca = parse_stored_ca("client", objects.secret_data(names.client_ca))
        if ca and can_identify(ca.signer, now):
            return self.signed_by(ca.signer, ca.trust_bundle, now)
        for name in (names.client_access, names.server_certificate):
            leaf = objects.secret_data(name)
            if {"ca.crt", "tls.crt", "tls.key"} <= leaf.keys():
                return TLSIdentity(ca=leaf["ca.crt"], cert=leaf["tls.crt"], key=leaf["tls.key"])
        return None

    def signed_by(self, ca: CA, trust_bundle: bytes, now: datetime, common_name: str = ROOT_USER) -> TLSIdentity:
        """Return an identity that is signed by `ca` and trusts the given PEM bundle."""
        if isinstance(ca, IssuerCA):
            return TLSIdentity(ca=trust_bundle, cert=ca.operator.cert_pem, key=ca.operator.key_pem)
        issued_at, identity = self._cache.get(key := (ca.cert_pem, trust_bundle, common_name), (None, None))
        if identity is None or issued_at is None or now - issued_at > IDENTITY_LIFETIME / 2:
            # Backdate the certificate for members whose clocks are behind. This is safe, as it never leaves memory.
            not_before, lifetime = now - IDENTITY_LIFETIME / 2, 1.5 * IDENTITY_LIFETIME
            leaf = issue(ca, common_name=common_name, now=not_before, lifetime=lifetime, server=False, client=True)
            identity = TLSIdentity(ca=trust_bundle, cert=leaf.cert_pem, key=leaf.key_pem)
            self._cache.pop(key, None)
            self._cache[key] = (now, identity)
            while now - self._cache[oldest := next(iter(self._cache))][0] >= IDENTITY_LIFETIME:
                del self._cache[oldest]
        return identity
