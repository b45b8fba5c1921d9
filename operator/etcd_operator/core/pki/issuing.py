"""Issues CAs and leaf certificates, and creates signing requests for other issuers.

All keys are ECDSA P-256, which every relevant TLS stack supports. Its handshakes are much cheaper than RSA's.
"""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcd_operator.core.pki.inspection import (
    MANAGED_CA_ORGANIZATION,
    MAX_COMMON_NAME_CHARS,
    PKIError,
    SigningKey,
    load_certificate,
    load_key,
)

#: Certificates are backdated by this much, because node clocks differ.
CLOCK_SKEW_ALLOWANCE = timedelta(minutes=5)

#: The lifetime is long because etcd and kube-apiserver read a CA only at startup, so a rotation requires restarts.
DEFAULT_CA_LIFETIME = timedelta(days=3650)


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyPair:
    """A CA or leaf certificate and its private key. The repr omits both, because the key must not be logged."""

    cert_pem: bytes = field(repr=False)
    key_pem: bytes = field(repr=False)


def generate_ca(
    common_name: str, now: datetime, lifetime: timedelta = DEFAULT_CA_LIFETIME, *, namespace: str = ""
) -> KeyPair:
    """Create a self-signed CA that cannot sign intermediate CAs. `now` must be timezone-aware.

    With a `namespace`, the subject records that the operator created the CA for that namespace. See
    `CertInfo.managed_namespace`.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    subject = _name(common_name)
    if namespace:
        organization = x509.NameAttribute(NameOID.ORGANIZATION_NAME, MANAGED_CA_ORGANIZATION)
        subject = x509.Name([organization, x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, namespace), *subject])
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    certificate = (
        _builder(key, subject, issuer=subject, not_before=now - CLOCK_SKEW_ALLOWANCE, not_after=now + lifetime)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )
    # Older versions of Kamaji read an elliptic curve CA key only as SEC 1. Java clients need PKCS #8 for their own key.
    return KeyPair(cert_pem=_pem(certificate), key_pem=_key_pem(key, serialization.PrivateFormat.TraditionalOpenSSL))


def issue(
    ca: KeyPair,
    *,
    common_name: str,
    now: datetime,
    lifetime: timedelta,
    dns_names: Iterable[str] = (),
    ip_addresses: Iterable[str] = (),
    server: bool,
    client: bool,
    key_pem: bytes | None = None,
) -> KeyPair:
    """Issue a certificate for `key_pem`, or by default for a new key. It expires no later than the CA.

    A member's certificate needs both `server` and `client`, because etcd's JSON gateway also uses it as a client
    certificate. An empty `common_name` gives an empty subject.

    Raises `PKIError` if the CA is unreadable or expired, or if a name is invalid.
    """
    signer, signer_key = load_certificate(ca.cert_pem), load_key(ca.key_pem)
    not_after = min(now + lifetime, signer.not_valid_after_utc)
    if not_after <= now:
        raise PKIError(f"the CA expired at {signer.not_valid_after_utc:%Y-%m-%d %H:%M} UTC")
    key = load_key(key_pem) if key_pem else ec.generate_private_key(ec.SECP256R1())
    builder = (
        _builder(
            key, _name(common_name), issuer=signer.subject, not_before=now - CLOCK_SKEW_ALLOWANCE, not_after=not_after
        )
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(_usages(server=server, client=client)), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(_issuer_key_identifier(signer), critical=False)
    )
    if names := _alternative_names(dns_names, ip_addresses):
        # RFC 5280, 4.2.1.6: the extension must be critical if the subject is empty.
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not common_name)
    # Ed25519 has a fixed hash function.
    algorithm = None if isinstance(signer_key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    return KeyPair(cert_pem=_pem(builder.sign(signer_key, algorithm)), key_pem=_key_pem(key))


def generate_key() -> bytes:
    """Create a private key, as PEM."""
    return _key_pem(ec.generate_private_key(ec.SECP256R1()))


def is_p256_key(pem: bytes) -> bool:
    """Whether the value is a private key of the type that `generate_key` creates."""
    try:
        key = load_key(pem)
    except PKIError:
        return False
    return isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1)


def public_key(key_pem: bytes) -> bytes:
    """Return the public half of a private key, as PEM. Raises `PKIError` if the key is unreadable."""
    key = load_key(key_pem).public_key()
    return key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)


def signing_request(
    key_pem: bytes, *, common_name: str, dns_names: Iterable[str], ip_addresses: Iterable[str]
) -> bytes:
    """Return a PEM certificate signing request. Raises `PKIError` if the key is unreadable or a name is invalid."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(_name(common_name))
    if names := _alternative_names(dns_names, ip_addresses):
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not common_name)
    return builder.sign(load_key(key_pem), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _builder(
    key: SigningKey, subject: x509.Name, *, issuer: x509.Name, not_before: datetime, not_after: datetime
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(not_before)
        .not_valid_after(not_after)
    )


def _name(common_name: str) -> x509.Name:
    if not common_name:
        return x509.Name([])
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name[:MAX_COMMON_NAME_CHARS])])


def _usages(*, server: bool, client: bool) -> list[x509.ObjectIdentifier]:
    usages = [(server, ExtendedKeyUsageOID.SERVER_AUTH), (client, ExtendedKeyUsageOID.CLIENT_AUTH)]
    enabled = [usage for enabled, usage in usages if enabled]
    if not enabled:
        raise ValueError("a certificate requires server usage, client usage or both")
    return enabled


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _issuer_key_identifier(signer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    """Copy the CA's subject key identifier, because it need not be a hash of the key. If it has none, hash the key."""
    try:
        key_id = signer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())  # type: ignore[arg-type]
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id)


def _alternative_names(dns_names: Iterable[str], ip_addresses: Iterable[str]) -> list[x509.GeneralName]:
    names: list[x509.GeneralName] = []
    try:
        names += [x509.DNSName(name) for name in dict.fromkeys(dns_names)]
        names += [x509.IPAddress(ipaddress.ip_address(address)) for address in dict.fromkeys(ip_addresses)]
    except ValueError as error:
        raise PKIError(f"a subject alternative name is invalid: {error}") from None
    return names


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _key_pem(key: SigningKey, key_format: serialization.PrivateFormat = serialization.PrivateFormat.PKCS8) -> bytes:
    return key.private_bytes(serialization.Encoding.PEM, key_format, serialization.NoEncryption())
