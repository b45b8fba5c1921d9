"""Reads a CA and the phase of its rotation from its Secret.

etcd loads trusted CAs only at startup, so a rotation has three phases. Each begins with one write of the Secret, whose
keys are the only record of the phase:

1. TRUST (`next.crt`, `next.key`): the members restart to trust the new CA. The old CA still signs.
2. REISSUE (`previous.crt`): the new CA signs. The old CA is trusted until no member presents a certificate from it.
3. DROP (`dropped.crt`): the members restart to stop trusting the old CA.

For the CA of a cert-manager issuer, the keys `*.issuer`, `*.operator.crt` and `*.operator.key` replace `*.key`.

A side is `peer` (traffic between members) or `client`. Each side has its own CA.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum
from typing import Self

from pydantic import ValidationError

from etcd_operator.api.cluster.tls import IssuerReference
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.secrets import Side
from etcd_operator.core.kube.names import CLIENT_CA_DIGEST, PEER_CA_DIGEST
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.pki.cache import cache_by_size
from etcd_operator.core.pki.inspection import PKIError, bundle, inspect, key_matches, load_key, signed_by, split_bundle
from etcd_operator.core.pki.issuing import KeyPair


class Phase(Enum):
    """The phase of a CA rotation."""

    IDLE = "rest"
    TRUST = "trust"
    REISSUE = "reissue"
    DROP = "drop"


@dataclass(frozen=True, kw_only=True, slots=True)
class IssuerCA:
    """The root CA of a cert-manager issuer, and the certificate that the operator obtained from it for itself."""

    cert_pem: bytes = field(repr=False)
    issuer: IssuerReference
    operator: KeyPair

    @property
    def not_after(self) -> datetime:
        """When the operator's certificate or the CA expires. An issuer may sign beyond the expiry of its CA."""
        return min(inspect(self.operator.cert_pem).not_after, inspect(self.cert_pem).not_after)

    def renewal_time(self, renew_before: timedelta) -> datetime:
        """Return when to ask the issuer again."""
        return replace(inspect(self.operator.cert_pem), not_after=self.not_after).renewal_time(renew_before)


CA = KeyPair | IssuerCA


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredCA:
    """The contents of the peer or client CA Secret. `previous` and `dropped` are PEM certificates, or empty."""

    side: Side
    signer: CA
    next: CA | None = None
    previous: bytes = b""
    dropped: bytes = b""

    @property
    def phase(self) -> Phase:
        if self.next is not None:
            return Phase.TRUST
        if self.previous:
            return Phase.REISSUE
        return Phase.DROP if self.dropped else Phase.IDLE

    @property
    def newest(self) -> CA:
        """The CA that signs after the rotation."""
        return self.next or self.signer

    @property
    def trust_bundle(self) -> bytes:
        """The CAs to trust now. The older one is first, so the bundle does not change when the new one takes over."""
        return _bundle(self.previous, self.signer.cert_pem, self.next.cert_pem if self.next else b"")

    @property
    def data(self) -> dict[str, bytes]:
        """The content of the Secret."""
        next_data = _ca_data("next", self.next) if self.next else {}
        old_certificates = {"previous.crt": self.previous, "dropped.crt": self.dropped}
        signer = _ca_data("tls", self.signer)
        return signer | next_data | {key: value for key, value in old_certificates.items() if value}

    def start_rotation(self, next_ca: CA) -> Self:
        """Return the TRUST phase of a rotation to `next_ca`. A CA whose certificates may be in use stays trusted."""
        return type(self)(side=self.side, signer=self.signer, next=next_ca, previous=self.previous)

    def with_newest(self, ca: CA) -> Self:
        """Return a copy in the same phase, with `newest` replaced by `ca`. The CA certificate is expected to match."""
        return replace(self, next=ca) if self.next else replace(self, signer=ca)

    def replace_without_rotation(self, new_ca: CA) -> Self:
        """Make `new_ca` the signer and skip to DROP. This is for when the old CA can no longer issue certificates."""
        return type(self)(side=self.side, signer=new_ca, dropped=self.signer.cert_pem)

    def advance_rotation(self) -> Self:
        """Return the next phase of the current rotation."""
        if self.next is not None:
            return type(self)(side=self.side, signer=self.next, previous=_bundle(self.previous, self.signer.cert_pem))
        return type(self)(side=self.side, signer=self.signer, dropped=self.previous)


def parse_stored_ca(side: Side, data: Mapping[str, bytes]) -> StoredCA | None:
    """Parse the data of a CA Secret. Return `None` if the signing CA is unusable."""
    signer = _parse_ca("tls", data)
    if signer is None:
        return None
    return StoredCA(
        side=side,
        signer=signer,
        next=_parse_ca("next", data),
        previous=_bundle_or_empty(data.get("previous.crt", b"")),
        dropped=_bundle_or_empty(data.get("dropped.crt", b"")),
    )


def _ca_data(prefix: str, ca: CA) -> dict[str, bytes]:
    if isinstance(ca, KeyPair):
        return {f"{prefix}.crt": ca.cert_pem, f"{prefix}.key": ca.key_pem}
    return {
        f"{prefix}.crt": ca.cert_pem,
        f"{prefix}.issuer": ca.issuer.model_dump_json().encode(),
        f"{prefix}.operator.crt": ca.operator.cert_pem,
        f"{prefix}.operator.key": ca.operator.key_pem,
    }


def _parse_ca(prefix: str, data: Mapping[str, bytes]) -> CA | None:
    """The inverse of `_ca_data`. Return `None` if the CA is absent or unusable."""
    cert, key = data.get(f"{prefix}.crt", b""), data.get(f"{prefix}.key", b"")
    if key:
        return None if ca_key_pair_problem(cert, key) else KeyPair(cert_pem=cert, key_pem=key)
    if f"{prefix}.issuer" not in data:
        return None
    operator = KeyPair(
        cert_pem=data.get(f"{prefix}.operator.crt", b""), key_pem=data.get(f"{prefix}.operator.key", b"")
    )
    return _parse_issuer_ca(cert, data[f"{prefix}.issuer"], operator)


@cache_by_size
def _parse_issuer_ca(cert: bytes, issuer: bytes, operator: KeyPair) -> IssuerCA | None:
    try:
        if not signed_by(operator.cert_pem, cert) or not key_matches(operator.cert_pem, operator.key_pem):
            return None
        return IssuerCA(cert_pem=cert, issuer=IssuerReference.model_validate_json(issuer), operator=operator)
    except (PKIError, ValidationError):
        return None


@cache_by_size
def ca_key_pair_problem(cert: bytes, key: bytes) -> str | None:
    """Return why the certificate and key do not form a CA, or `None` if they do."""
    try:
        if not inspect(cert).is_ca:
            return "the certificate is not a CA certificate"
        if key_matches(cert, key):
            return None
        load_key(key)  # Raises the specific error for an unusable key.
        return "the key does not belong to the certificate"
    except PKIError as error:
        return str(error)


def has_expired(certificate: bytes, now: datetime) -> bool:
    """Whether the certificate has expired. An unreadable certificate does not count as expired."""
    try:
        return now >= inspect(certificate).not_after
    except PKIError:
        return False


def is_successor(before: Mapping[str, bytes], after: Mapping[str, bytes]) -> bool:
    """Whether a rotation step, as opposed to an external change, can explain this change of a CA Secret."""
    if after.get("dropped.crt") == before.get("tls.crt"):
        return True
    return after.get("tls.crt") in (before.get("tls.crt"), before.get("next.crt", b"-"))


@cache_by_size
def trust_digest(certificates: bytes) -> str:
    """Return dot-separated short hashes of a bundle's certificates for an annotation, or "" for an empty bundle."""
    if not certificates:
        return ""
    try:
        pems: Iterable[bytes] = split_bundle(certificates) or (certificates,)
    except PKIError:
        pems = (certificates,)
    return ".".join(hashlib.sha256(pem).hexdigest()[:16] for pem in pems)


def sides_to_restart_for(applied: AppliedCluster, pod: Pod) -> tuple[Side, ...]:
    """Return the sides on which the pod must restart to load the current CA bundle.

    A side is included if the pod's trusted CAs differ from the desired ones but overlap with them. A rolling restart
    cannot fix a pod whose CAs are unknown or have no overlap.
    """
    return tuple(
        side
        for side, actual, expected in _actual_and_desired_digests(applied, pod)
        if actual != expected and actual & expected
    )


def trusts_only(pod: Pod, side: Side, certificate: bytes) -> bool:
    """Whether `certificate` is the only CA that the pod trusts on this side."""
    key = PEER_CA_DIGEST if side == "peer" else CLIENT_CA_DIGEST
    return pod.annotations.get(key) == trust_digest(certificate)


def has_disjoint_trust(applied: AppliedCluster, pod: Pod) -> bool:
    """Whether there is a side on which the pod trusts none of the desired CAs."""
    return any(not actual & expected for _, actual, expected in _actual_and_desired_digests(applied, pod))


def _actual_and_desired_digests(applied: AppliedCluster, pod: Pod) -> list[tuple[Side, set[str], set[str]]]:
    annotations = pod.annotations
    sides: tuple[tuple[Side, str, str], ...] = (
        ("peer", PEER_CA_DIGEST, applied.peer_ca_digest),
        ("client", CLIENT_CA_DIGEST, applied.client_ca_digest),
    )
    return [
        (side, set(annotations.get(key, "").split(".")), set(expected.split(".")))
        for side, key, expected in sides
        if expected
    ]


@cache_by_size
def _bundle(*pems: bytes) -> bytes:
    return bundle(*pems)


def _bundle_or_empty(certificate: bytes) -> bytes:
    try:
        return _bundle(certificate)
    except PKIError:
        return b""
