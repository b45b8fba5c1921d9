"""Parses certificates, keys and bundles, and verifies signatures."""

from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

SigningKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey


class PKIError(ValueError):
    """A certificate or key cannot be parsed or issued. The message contains no secrets."""


@dataclass(frozen=True, kw_only=True, slots=True)
class CertInfo:
    """The fields of a certificate. Times are UTC. Key IDs and the SHA-256 fingerprint are hex.

    `key_id` and `authority_key_id` are the X.509 subject and authority key identifiers, or "" if absent. They are not
    verified. Use `signed_by` to prove the issuer.
    """

    pem: bytes
    common_name: str
    not_before: datetime
    not_after: datetime
    dns_names: tuple[str, ...]
    ip_addresses: tuple[str, ...]
    issuer: str
    key_id: str
    authority_key_id: str
    fingerprint: str
    is_ca: bool
    has_name_constraints: bool
    server: bool
    client: bool

    @property
    def names(self) -> frozenset[str]:
        """DNS names and IP addresses together."""
        return frozenset(self.dns_names + self.ip_addresses)


@lru_cache(maxsize=1024)  # Every reconcile inspects the same certificates many times.
def inspect(cert_pem: bytes) -> CertInfo:
    """Return the fields of the first certificate in the PEM text. Raises `PKIError` if there is none."""
    certificate = load_certificate(cert_pem)
    try:
        extensions = {extension.value.__class__: extension.value for extension in certificate.extensions}
    except ValueError as error:
        raise PKIError(f"the certificate's extensions cannot be read: {error}") from None
    names = extensions.get(x509.SubjectAlternativeName)
    key_id = extensions.get(x509.SubjectKeyIdentifier)
    authority_key_id = extensions.get(x509.AuthorityKeyIdentifier)
    constraints = extensions.get(x509.BasicConstraints)
    usages = extensions.get(x509.ExtendedKeyUsage)
    return CertInfo(
        pem=certificate.public_bytes(serialization.Encoding.PEM),
        common_name=_common_name(certificate),
        not_before=certificate.not_valid_before_utc,
        not_after=certificate.not_valid_after_utc,
        dns_names=tuple(names.get_values_for_type(x509.DNSName)) if names else (),
        ip_addresses=tuple(str(address) for address in names.get_values_for_type(x509.IPAddress)) if names else (),
        issuer=certificate.issuer.rfc4514_string(),
        key_id=key_id.digest.hex() if key_id else "",
        authority_key_id=(authority_key_id.key_identifier or b"").hex() if authority_key_id else "",
        fingerprint=certificate.fingerprint(hashes.SHA256()).hex(),
        is_ca=bool(constraints and constraints.ca),
        has_name_constraints=x509.NameConstraints in extensions,
        server=bool(usages and ExtendedKeyUsageOID.SERVER_AUTH in usages),
        client=bool(usages and ExtendedKeyUsageOID.CLIENT_AUTH in usages),
    )


@lru_cache(maxsize=1024)
def signed_by(leaf_pem: bytes, ca_pem: bytes) -> bool:
    """Return whether the leaf has a valid signature from any CA in the bundle."""
    leaf = load_certificate(leaf_pem)
    for ca in _load_all(ca_pem):
        try:
            leaf.verify_directly_issued_by(ca)
        except (InvalidSignature, UnsupportedAlgorithm, ValueError, TypeError):
            continue
        return True
    return False


def key_matches(cert_pem: bytes, key_pem: bytes) -> bool:
    """Return whether the private key matches the certificate. Return False if either cannot be parsed."""
    try:
        certificate, key = load_certificate(cert_pem), load_key(key_pem)
        return _spki(certificate.public_key()) == _spki(key.public_key())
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


def load_certificate(pem: bytes) -> x509.Certificate:
    """Parse the first certificate in the PEM text. Raises `PKIError` if there is none."""
    return _load_all(pem)[0]


def load_key(pem: bytes) -> SigningKey:
    """Parse an unencrypted PEM private key. Raises `PKIError` if it is invalid or cannot sign."""
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise PKIError("not an unencrypted private key in PEM form") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey):
        raise PKIError(f"a key of this kind cannot sign certificates: {type(key).__name__}")
    return key


def _load_all(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        raise PKIError("not a certificate in PEM form") from None


def _common_name(certificate: x509.Certificate) -> str:
    attributes = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(attributes[0].value) if attributes else ""


def _spki(key: object) -> bytes:
    public: bytes = key.public_bytes(  # type: ignore[attr-defined]
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return public
