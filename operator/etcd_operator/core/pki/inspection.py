"""Parses certificates, keys and bundles, verifies signatures, and decides when to renew a certificate."""

import base64
import hashlib
import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import zip_longest

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, PublicKeyAlgorithmOID

from etcd_operator.core.pki.cache import cache_by_size

SigningKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey

#: RFC 5280, ub-common-name. Longer names are truncated.
MAX_COMMON_NAME_CHARS = 64
#: The organization in the subject of a CA that the operator creates. The organizational unit is the namespace.
MANAGED_CA_ORGANIZATION = "externaletcd.io"

#: Limits for one PEM value with certificates.
MAX_BUNDLE_BYTES = 64 * 1024
MAX_BUNDLE_CERTIFICATES = 32
#: Limit for a leaf and its intermediate CAs. It is low, because each of them is verified against every CA of a bundle.
MAX_CHAIN_CERTIFICATES = 6
#: The cost of a signature grows with the cube of the key size. An RSA key of 4096 bits has 3.3 KiB as PEM.
MAX_KEY_BYTES = 4 * 1024
MAX_RSA_SIGNING_BITS = 4096
#: The limits of Go's crypto/tls and crypto/rsa, and so of etcd.
MAX_RSA_VERIFYING_BITS = 8192
_MAX_RSA_EXPONENT = 2**31 - 1

#: Loading a key of another type, such as Diffie-Hellman, can run primality tests that take seconds.
_PUBLIC_KEY_ALGORITHMS = (
    PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5,
    PublicKeyAlgorithmOID.RSASSA_PSS,
    PublicKeyAlgorithmOID.EC_PUBLIC_KEY,
    PublicKeyAlgorithmOID.ED25519,
)
_PRIVATE_KEY_BLOCK = re.compile(rb"-----BEGIN ([A-Z ]*PRIVATE KEY)-----([^-]*)-----END \1-----")
#: The start of a PKCS #8 key (RFC 5958) whose algorithm is RSA, EC or Ed25519.
_SUPPORTED_PKCS8_KEY = re.compile(
    rb"\x30(?:[\x00-\x7f]|\x81.|\x82..)\x02\x01.\x30.\x06"
    rb"(?:\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01|\x07\x2a\x86\x48\xce\x3d\x02\x01|\x03\x2b\x65\x70)",
    re.DOTALL,
)


class PKIError(ValueError):
    """A certificate or key cannot be parsed or issued. The message contains no secrets."""


@dataclass(frozen=True, kw_only=True, slots=True)
class CertInfo:
    """The fields of a certificate. Times are UTC. The SHA-256 fingerprint is hexadecimal.

    For a leaf that is followed by intermediate CAs, `pem` is the whole chain and `not_after` is its earliest expiry.
    `managed_namespace` is the namespace for which the operator created a CA, or "" for any other certificate.
    """

    pem: bytes
    common_name: str
    managed_namespace: str
    not_before: datetime
    not_after: datetime
    dns_names: tuple[str, ...]
    ip_addresses: tuple[str, ...]
    fingerprint: str
    is_ca: bool
    has_name_constraints: bool
    server: bool
    client: bool

    @property
    def names(self) -> frozenset[str]:
        """DNS names and IP addresses together."""
        return frozenset(self.dns_names + self.ip_addresses)

    def renewal_time(self, renew_before: timedelta) -> datetime:
        """Return when renewal is due. This is never in the first half of the lifetime."""
        return self.not_after - min(renew_before, (self.not_after - self.not_before) / 2)


@cache_by_size  # Every reconcile inspects the same certificates many times.
def inspect(cert_pem: bytes) -> CertInfo:
    """Return the fields of the first certificate in the PEM text. Raises `PKIError` if there is none."""
    certificate = load_certificate(cert_pem)
    try:
        extensions = {extension.value.__class__: extension.value for extension in certificate.extensions}
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise PKIError(f"the certificate's extensions cannot be read: {error}") from None
    names = extensions.get(x509.SubjectAlternativeName)
    constraints = extensions.get(x509.BasicConstraints)
    usages = extensions.get(x509.ExtendedKeyUsage)
    is_ca = bool(constraints and constraints.ca)
    is_managed = _subject_field(certificate, NameOID.ORGANIZATION_NAME) == MANAGED_CA_ORGANIZATION
    chain = [certificate] if is_ca else _load_all(cert_pem)
    return CertInfo(
        pem=b"".join(link.public_bytes(serialization.Encoding.PEM) for link in chain),
        common_name=_subject_field(certificate, NameOID.COMMON_NAME),
        managed_namespace=_subject_field(certificate, NameOID.ORGANIZATIONAL_UNIT_NAME) if is_managed else "",
        not_before=certificate.not_valid_before_utc,
        not_after=min(link.not_valid_after_utc for link in chain),
        dns_names=tuple(names.get_values_for_type(x509.DNSName)) if names else (),
        ip_addresses=tuple(str(address) for address in names.get_values_for_type(x509.IPAddress)) if names else (),
        fingerprint=certificate.fingerprint(hashes.SHA256()).hex(),
        is_ca=is_ca,
        has_name_constraints=x509.NameConstraints in extensions,
        server=bool(usages and ExtendedKeyUsageOID.SERVER_AUTH in usages),
        client=bool(usages and ExtendedKeyUsageOID.CLIENT_AUTH in usages),
    )


@cache_by_size
def signed_by(leaf_pem: bytes, ca_pem: bytes) -> bool:
    """Return whether any CA in the bundle signed the leaf, directly or through the intermediate CAs that follow it."""
    chain, cas = _load_all(leaf_pem), _load_all(ca_pem)
    if len(chain) > MAX_CHAIN_CERTIFICATES:
        raise PKIError(f"the chain has more than {MAX_CHAIN_CERTIFICATES} certificates")
    for certificate, following in zip_longest(chain, chain[1:]):
        if any(_is_issued_by(certificate, ca) for ca in cas):
            return True
        if following is None or not _is_issued_by(certificate, following):
            break
    return False


def _is_issued_by(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    try:
        _public_key(ca)
        certificate.verify_directly_issued_by(ca)
    except (InvalidSignature, UnsupportedAlgorithm, ValueError, TypeError):
        return False
    return True


def _public_key(certificate: x509.Certificate) -> CertificatePublicKeyTypes:
    """Return the certificate's key. Raises `PKIError` if it is invalid, or too costly to use."""
    if certificate.public_key_algorithm_oid not in _PUBLIC_KEY_ALGORITHMS:
        raise PKIError("the certificate's key is not an RSA, ECDSA or Ed25519 key")
    try:
        key = certificate.public_key()
    except (ValueError, UnsupportedAlgorithm):
        raise PKIError("the certificate's key cannot be read") from None
    if isinstance(key, rsa.RSAPublicKey) and (
        key.key_size > MAX_RSA_VERIFYING_BITS or key.public_numbers().e > _MAX_RSA_EXPONENT
    ):
        raise PKIError(f"the certificate's RSA key has more than {MAX_RSA_VERIFYING_BITS} bits, or a large exponent")
    return key


def key_matches(cert_pem: bytes, key_pem: bytes) -> bool:
    """Return whether the private key matches the certificate. Return False if either cannot be parsed."""
    try:
        certificate, key = load_certificate(cert_pem), load_key(key_pem)
        return _public_key(certificate) == key.public_key()
    except PKIError:
        return False


def split_bundle(pem: bytes) -> tuple[bytes, ...]:
    """Split a PEM bundle into its certificates. The result is empty if the text has none."""
    if b"-----BEGIN CERTIFICATE-----" not in pem:
        return ()
    return tuple(certificate.public_bytes(serialization.Encoding.PEM) for certificate in _load_all(pem))


def bundle(*pems: bytes) -> bytes:
    """Concatenate certificates into one PEM bundle, in order and without duplicates."""
    return b"".join(dict.fromkeys(certificate for pem in pems for certificate in split_bundle(pem)))


def needs_renewal(
    info: CertInfo,
    *,
    common_name: str,
    desired_names: Collection[str],
    now: datetime,
    renew_before: timedelta,
    ca: bytes,
) -> str | None:
    """Return a user-facing reason to reissue the certificate, or None if there is none.

    A certificate that expires together with its CA is not renewed because of its age. A replacement could not last
    longer, so the renewals would become ever more frequent and keep the CA rotation from running. This caused a quorum
    loss in an experiment.

    Args:
        common_name: The desired common name, or "" for none.
        desired_names: DNS names and IP addresses. A missing or an extra name requires renewal.
        renew_before: How long before expiry to renew. It is capped at half the lifetime, so that a new certificate is
            never due.
        ca: PEM certificate of the current signing CA, against which the signature is verified.
    """
    if now >= info.renewal_time(renew_before) and info.not_after < inspect(ca).not_after:
        return f"{'expired' if now >= info.not_after else 'expires'} at {info.not_after:%Y-%m-%d %H:%M} UTC"
    if now < info.not_before:
        return f"is not valid before {info.not_before:%Y-%m-%d %H:%M} UTC"
    if not signed_by(info.pem, ca):
        return "is signed by another CA"
    if info.common_name != common_name[:MAX_COMMON_NAME_CHARS]:
        return f"must have the common name {common_name}" if common_name else "must not have a common name"
    actual, desired = _normalize_names(info.names), _normalize_names(desired_names)
    if missing := sorted(desired - actual):
        return f"does not include {', '.join(missing)}"
    if surplus := sorted(actual - desired):
        return f"still includes {', '.join(surplus)}"
    return None


def _normalize_names(names: Iterable[str]) -> frozenset[str]:
    """Canonicalize IP addresses and lowercase DNS names for comparison."""
    return frozenset(_address(name) or name.lower() for name in names)


def _address(name: str) -> str | None:
    try:
        return str(ipaddress.ip_address(name))
    except ValueError:
        return None


def load_certificate(pem: bytes) -> x509.Certificate:
    """Parse the first certificate in the PEM text. Raises `PKIError` if there is none."""
    return _load_all(pem)[0]


def load_key(pem: bytes) -> SigningKey:
    """Parse an unencrypted PEM private key. Raises `PKIError` if it is invalid or too large, or cannot sign."""
    too_large = f"the private key is too large (the limits are 4 KiB, and {MAX_RSA_SIGNING_BITS} bits for RSA)"
    if len(pem) > MAX_KEY_BYTES:
        raise PKIError(too_large)
    try:
        block = _PRIVATE_KEY_BLOCK.search(pem)
        if block is None or block[1] == b"ENCRYPTED PRIVATE KEY":
            raise ValueError
        is_supported = block[1] in (b"RSA PRIVATE KEY", b"EC PRIVATE KEY") or (
            block[1] == b"PRIVATE KEY" and _SUPPORTED_PKCS8_KEY.match(base64.b64decode(block[2]))
        )
        key = (
            serialization.load_pem_private_key(block[0], password=None, unsafe_skip_rsa_key_validation=True)
            if is_supported
            else None
        )
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise PKIError("the value is not an unencrypted PEM private key") from None
    if not isinstance(key, SigningKey):
        raise PKIError("the private key is not an RSA, ECDSA or Ed25519 key")
    if isinstance(key, rsa.RSAPrivateKey):
        if key.key_size > MAX_RSA_SIGNING_BITS:
            raise PKIError(too_large)
        if not _is_valid_rsa_key(key):
            raise PKIError("the RSA private key is damaged")
    return key


def _is_valid_rsa_key(key: rsa.RSAPrivateKey) -> bool:
    """Let `cryptography` check the key's numbers, and then verify a test signature.

    The library's full validation also tests both primes, which Go's crypto/rsa does not. That takes 300 ms for 4096
    bits and holds the GIL, so a tenant could block the event loop even from another thread.
    """
    try:
        numbers = key.private_numbers()
        if numbers.public_numbers.e > _MAX_RSA_EXPONENT:
            return False
        checked = numbers.private_key(unsafe_skip_rsa_key_validation=True)
        p, q, d = numbers.p, numbers.q, numbers.d
        derived = (rsa.rsa_crt_dmp1(d, p), rsa.rsa_crt_dmq1(d, q), rsa.rsa_crt_iqmp(p, q))
        if (numbers.dmp1, numbers.dmq1, numbers.iqmp) != derived:
            return False
        signature = checked.sign(b"", padding.PKCS1v15(), hashes.SHA256())
        checked.public_key().verify(signature, b"", padding.PKCS1v15(), hashes.SHA256())
    except (InvalidSignature, ValueError):
        return False
    return True


def _load_all(pem: bytes) -> list[x509.Certificate]:
    if len(pem) > MAX_BUNDLE_BYTES or pem.count(b"-----BEGIN") > MAX_BUNDLE_CERTIFICATES:
        raise PKIError(f"the value is larger than 64 KiB, or has more than {MAX_BUNDLE_CERTIFICATES} certificates")
    try:
        return x509.load_pem_x509_certificates(pem)
    except (ValueError, x509.InvalidVersion):
        raise PKIError("the value is not a PEM certificate") from None


def _subject_field(certificate: x509.Certificate, field: x509.ObjectIdentifier) -> str:
    attributes = certificate.subject.get_attributes_for_oid(field)
    return str(attributes[0].value) if attributes else ""


@cache_by_size
def public_key_digest(cert_pem: bytes) -> str:
    """Identify a CA across renewals that keep its key. Return "" if the certificate or its key is unreadable."""
    try:
        key = _public_key(load_certificate(cert_pem))
    except PKIError:
        return ""
    encoded = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(encoded).hexdigest()


def ca_bundle_digest(ca_bundle: bytes) -> str:
    """Hash a ca.crt, to detect a process that started with an outdated CA bundle."""
    return hashlib.sha256(ca_bundle).hexdigest()[:16]


def certificate_digest(access: Mapping[str, bytes]) -> str:
    """Hash the certificate in a client Secret's data, to detect an outdated copy."""
    return hashlib.sha256(access.get("tls.crt", b"")).hexdigest()[:16]
