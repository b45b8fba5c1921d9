"""Determines which CA the members trust and which one can sign."""

from datetime import datetime
from functools import lru_cache

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    authority_name,
    peer_leaf,
    server_leaf,
)
from etcd_operator.controllers.cluster.state.ca import HeldAuthority, authority_problem, has_expired, held
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.views import secret_data
from etcd_operator.core.pki import PKIError, key_matches, signed_by, split_bundle


def expired_ca(observed: Observation, desired: DesiredCluster, side: Side) -> HeldAuthority | None:
    """The authority of that side where it has expired, by the operator's clock and by the API server's.

    One clock alone may be wrong, and an authority that is taken away too early takes the quorum along. Nor is one that
    a stray hand put there the members': they trust another, which has not expired.
    """
    own = held(side, secret_data(observed.objects.secrets.get(authority_name(desired, side))))
    if own is None or not has_expired(own.signer.cert_pem, earliest_time(observed)):
        return None
    trusted, following = trusted_bundle(observed, desired, side), own.next.cert_pem if own.next else b""
    return own if is_in_bundle(following, trusted) else None


def earliest_time(observed: Observation) -> datetime:
    """The time of now, by the clock that is behind: a certificate of a time that is yet to come lets nobody in."""
    return min(observed.at, observed.server_time or observed.at)


def is_ca_usable(observed: Observation, desired: DesiredCluster, side: Side) -> bool:
    """Whether the authority's Secret holds one that can sign, and the one that is trusted already, if any is."""
    data = secret_data(observed.objects.secrets.get(authority_name(desired, side)))
    trusted = trusted_bundle(observed, desired, side)
    return (
        not authority_problem(data)
        and is_in_bundle(data["tls.crt"], trusted)
        and not expired_ca(observed, desired, side)
    )


def is_in_bundle(certificate: bytes, trusted: bytes) -> bool:
    """Whether it is among those that are trusted, or none is."""
    return not trusted or certificate in bundle_certificates(trusted)


@lru_cache(maxsize=4096)
def bundle_certificates(certificates: bytes) -> tuple[bytes, ...]:
    try:
        return split_bundle(certificates)
    except PKIError:
        return ()


def authority(observed: Observation, desired: DesiredCluster, side: Side) -> HeldAuthority | None:
    """The authority that signs certificates of that side now; `None` while none can."""
    if not is_ca_usable(observed, desired, side):
        return None
    return held(side, secret_data(observed.objects.secrets.get(authority_name(desired, side))))


def trusted_bundle(observed: Observation, desired: DesiredCluster, side: Side) -> bytes:
    """The authorities that members and clients of that side trust now, by their own Secret; empty for none.

    One that has expired is none: whoever trusts it lets nobody in by it.
    """
    if not desired.bootstrapped:
        return b""
    for request in member_leaf_requests(desired, side):
        data = secret_data(observed.objects.secrets.get(request.secret))
        trusted = data.get("ca.crt", b"")
        if trusted and not key_pair_problem(data.get("tls.crt", b""), data.get("tls.key", b""), trusted):
            return b"".join(
                each for each in bundle_certificates(trusted) if not has_expired(each, earliest_time(observed))
            )
    return b""


def member_leaf_requests(desired: DesiredCluster, side: Side) -> list[LeafRequest]:
    return [peer_leaf(desired)] if side == "peer" else [server_leaf(desired)]


@lru_cache(maxsize=4096)
def key_pair_problem(cert: bytes, key: bytes, authority: bytes) -> str:
    try:
        if not signed_by(cert, authority):
            return "the certificate is not signed by the authority"
        return "" if key_matches(cert, key) else "the key does not belong to the certificate"
    except PKIError as error:
        return str(error)
