"""Determines which CA the members trust and which one can sign.

A side is `peer` (traffic between members) or `client`. Each side has its own CA.
"""

from datetime import datetime

from etcd_operator.api.cluster.tls import CAReservation, IssuerReference
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.secrets import Side, ca_common_name, ca_secret_name
from etcd_operator.controllers.cluster.state.ca import StoredCA, has_expired, parse_stored_ca
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.names import Names
from etcd_operator.core.pki.cache import cache_by_size
from etcd_operator.core.pki.inspection import PKIError, inspect, key_matches, signed_by, split_bundle


def expired_ca(observed: Observation, applied: AppliedCluster, side: Side) -> StoredCA | None:
    """Return the side's CA if it has expired by both the operator's and the API server's clock, otherwise `None`.

    One clock can be wrong, and replacing a CA too early breaks the quorum. If someone has overwritten the CA Secret
    with an expired CA, the result is `None`, because the members still trust their valid CA.
    """
    ca = parse_stored_ca(side, observed.objects.secret_data(ca_secret_name(applied, side)))
    if ca is None or not has_expired(ca.signer.cert_pem, earliest_time(observed)):
        return None
    trusted, next_cert = trusted_bundle(observed, applied, side), ca.next.cert_pem if ca.next else b""
    return ca if is_in_bundle(next_cert, trusted) else None


def is_foreign_managed_ca(names: Names, side: Side, certificate: bytes) -> bool:
    """Whether the operator created this CA for another cluster or for the other side. Raises `PKIError`.

    The subject identifies the CA in any copy. No other object is read.
    """
    info = inspect(certificate)
    is_own = (info.managed_namespace, info.common_name) == (names.namespace, ca_common_name(names, side))
    return bool(info.managed_namespace) and not is_own


def contains_foreign_ca(names: Names, ca: StoredCA) -> bool:
    """Whether a CA Secret would make the members trust a CA that the operator created for another purpose."""
    certificates = bundle_certificates(ca.trust_bundle)
    return any(is_foreign_managed_ca(names, ca.side, certificate) for certificate in certificates)


def accepted_reservations(observed: Observation, side: Side) -> list[CAReservation]:
    """Return the reservations that the stored status lists as accepted. See `ca_reservations`."""
    return [
        reservation
        for reservation in observed.cluster.status.internal.ca_reservations or ()
        if (reservation.side, reservation.state) == (side, "Accepted")
    ]


def is_issuer_accepted(observed: Observation, side: Side, issuer: IssuerReference) -> bool:
    return any(reservation.issuer == issuer.id for reservation in accepted_reservations(observed, side))


def earliest_time(observed: Observation) -> datetime:
    """Return the earlier of the operator's and the API server's time, so that new certificates are valid at once."""
    return min(observed.at, observed.local_time or observed.at)


def is_in_bundle(certificate: bytes, trusted: bytes) -> bool:
    """Whether the bundle contains the certificate or is empty."""
    return not trusted or certificate in bundle_certificates(trusted)


@cache_by_size
def bundle_certificates(certificates: bytes) -> tuple[bytes, ...]:
    try:
        return split_bundle(certificates)
    except PKIError:
        return ()


def signing_ca(observed: Observation, applied: AppliedCluster, side: Side) -> StoredCA | None:
    """Return the CA that signs this side's certificates, or `None` if it is invalid, expired or not trusted."""
    ca = parse_stored_ca(side, observed.objects.secret_data(ca_secret_name(applied, side)))
    if ca is None or expired_ca(observed, applied, side):
        return None
    trusted = trusted_bundle(observed, applied, side)
    # After `replace_without_rotation`, the bundle still has only the dropped CA until the members get new certificates.
    return ca if is_in_bundle(ca.signer.cert_pem, trusted) or is_in_bundle(ca.dropped, trusted) else None


def trusted_bundle(observed: Observation, applied: AppliedCluster, side: Side) -> bytes:
    """Return the unexpired CAs in the Secret that the members mount for this side, or b"" if there are none."""
    if not applied.bootstrapped:
        return b""
    names = applied.names
    data = observed.objects.secret_data(names.peer_certificate if side == "peer" else names.server_certificate)
    trusted = data.get("ca.crt", b"")
    if not trusted or key_pair_problem(data.get("tls.crt", b""), data.get("tls.key", b""), trusted):
        return b""
    return b"".join(cert for cert in bundle_certificates(trusted) if not has_expired(cert, earliest_time(observed)))


@cache_by_size
def key_pair_problem(cert: bytes, key: bytes, ca_bundle: bytes) -> str | None:
    try:
        if not signed_by(cert, ca_bundle):
            return "the certificate is not signed by the CA"
        return None if key_matches(cert, key) else "the key does not belong to the certificate"
    except PKIError as error:
        return str(error)
