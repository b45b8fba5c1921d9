"""Server certificates for 127.0.0.1 as other tools create them, sorted by whether Go's TLS client accepts them."""

import ssl
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcd_operator.clients.memory_file import memory_file
from etcd_operator.core.pki.inspection import load_certificate, load_key
from etcd_operator.core.pki.issuing import KeyPair, generate_key

_IS_CA = x509.BasicConstraints(ca=True, path_length=None)
_SIGNS_CERTIFICATES = x509.KeyUsage(True, False, False, False, False, True, False, False, False)
_LOOPBACK = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
_ELSEWHERE = x509.SubjectAlternativeName([x509.DNSName("elsewhere.test")])
_CLIENT_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])


@dataclass(frozen=True)
class Case:
    """The certificate of a server, and the one that its client trusts."""

    server: KeyPair
    trusted: KeyPair

    def server_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with memory_file(self.server.cert_pem + self.server.key_pem) as path:
            context.load_cert_chain(path)
        return context

    def write(self, folder: Path) -> None:
        (folder / "ca.crt").write_bytes(self.trusted.cert_pem)
        (folder / "tls.crt").write_bytes(self.server.cert_pem)
        (folder / "tls.key").write_bytes(self.server.key_pem)


def _certificate(
    name: str,
    issuer: KeyPair | None,
    *extensions: x509.ExtensionType,
    key_pem: bytes = b"",
    age_days: int = 1,
    has_key_identifiers: bool = True,
    is_critical: bool = True,
) -> KeyPair:
    """Create a certificate that lasts for ten days. Without an issuer, it is self-signed."""
    key_pem = key_pem or generate_key()
    public_key = load_key(key_pem).public_key()
    signer = load_key(issuer.key_pem if issuer else key_pem)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    start = datetime.now(UTC) - timedelta(days=age_days)
    builder = x509.CertificateBuilder(
        issuer_name=load_certificate(issuer.cert_pem).subject if issuer else subject,
        subject_name=subject,
        public_key=public_key,
        serial_number=x509.random_serial_number(),
        not_valid_before=start,
        not_valid_after=start + timedelta(days=10),
    )
    if has_key_identifiers:
        extensions += (
            x509.SubjectKeyIdentifier.from_public_key(public_key),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
        )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=is_critical and extension is _IS_CA)
    algorithm = None if isinstance(signer, Ed25519PrivateKey) else hashes.SHA256()
    cert_pem = builder.sign(signer, algorithm).public_bytes(serialization.Encoding.PEM)
    return KeyPair(cert_pem=cert_pem, key_pem=key_pem)


def self_signed_ca(key_pem: bytes = b"") -> KeyPair:
    """Create a server certificate that is marked as a CA, as `openssl req -x509` does."""
    return _certificate("self-signed", None, _LOOPBACK, _IS_CA, key_pem=key_pem)


def _signed_by(ca: KeyPair, *, has_key_identifiers: bool = True) -> Case:
    return Case(_certificate("server", ca, _LOOPBACK, has_key_identifiers=has_key_identifiers), ca)


_ROOT = _certificate("root", None, _IS_CA, _SIGNS_CERTIFICATES)
_SELF_SIGNED = _certificate("server", None, _LOOPBACK)
_SELF_SIGNED_CA = self_signed_ca()
_BUNDLE = _SELF_SIGNED_CA.cert_pem + "# Autorité\n".encode() + _ROOT.cert_pem.replace(b"\n", b"\r\n")

ACCEPTED = {
    "ordinary CA": _signed_by(_ROOT),
    "CA without key usage": _signed_by(_certificate("root", None, _IS_CA)),
    "no key identifiers": _signed_by(
        _certificate("root", None, _IS_CA, _SIGNS_CERTIFICATES, has_key_identifiers=False), has_key_identifiers=False
    ),
    "non-critical constraints": _signed_by(_certificate("root", None, _IS_CA, _SIGNS_CERTIFICATES, is_critical=False)),
    "intermediate CA": _signed_by(_certificate("intermediate", _ROOT, _IS_CA, _SIGNS_CERTIFICATES)),
    "bundle with a comment": Case(_signed_by(_ROOT).server, replace(_ROOT, cert_pem=_BUNDLE)),
    "self-signed": Case(_SELF_SIGNED, _SELF_SIGNED),
    "self-signed CA": Case(_SELF_SIGNED_CA, _SELF_SIGNED_CA),
}
REJECTED = {
    "expired": Case(_certificate("server", _ROOT, _LOOPBACK, age_days=11), _ROOT),
    "not yet valid": Case(_certificate("server", _ROOT, _LOOPBACK, age_days=-2), _ROOT),
    "wrong name": Case(_certificate("server", _ROOT, _ELSEWHERE), _ROOT),
    "no alternative name": Case(_certificate("127.0.0.1", _ROOT), _ROOT),
    "client certificate": Case(_certificate("server", _ROOT, _LOOPBACK, _CLIENT_ONLY), _ROOT),
    "unknown CA": Case(_signed_by(_ROOT).server, _certificate("other", None, _IS_CA)),
    "replaced CA": Case(_signed_by(_ROOT).server, _certificate("root", None, _IS_CA)),
    "unknown self-signed": Case(_SELF_SIGNED, _ROOT),
    "wrong name and expired": Case(_certificate("server", _ROOT, _ELSEWHERE, age_days=11), _ROOT),
    "unknown and expired": Case(_certificate("server", None, _LOOPBACK, age_days=11), _ROOT),
}
CASES = ACCEPTED | REJECTED
