"""Tests for the limits on certificates and keys from Secrets and CertificateRequests."""

import base64
import math
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from etcd_operator.core.pki import inspection
from etcd_operator.core.pki.cache import cache_by_size
from etcd_operator.core.pki.inspection import (
    MAX_BUNDLE_BYTES,
    MAX_BUNDLE_CERTIFICATES,
    MAX_CHAIN_CERTIFICATES,
    MAX_KEY_BYTES,
    PKIError,
    load_certificate,
    load_key,
    signed_by,
    split_bundle,
)
from etcd_operator.core.pki.issuing import generate_ca
from support.memory import allocates_at_most

NOW = datetime(2026, 11, 21, tzinfo=UTC)
CA = generate_ca("test", NOW)
FORMATS = [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL]


def rsa_key(p: int, q: int) -> bytes:
    """Build a key from its factors, because generating a large one takes seconds."""
    d = pow(65537, -1, math.lcm(p - 1, q - 1))
    numbers = rsa.RSAPrivateNumbers(
        p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(65537, p * q)
    )
    key = numbers.private_key(unsafe_skip_rsa_key_validation=True)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def test_bundle_limits() -> None:
    assert len(split_bundle(CA.cert_pem * MAX_BUNDLE_CERTIFICATES)) == MAX_BUNDLE_CERTIFICATES
    assert split_bundle(CA.cert_pem.ljust(MAX_BUNDLE_BYTES)) == (CA.cert_pem,)
    for pem in (CA.cert_pem * (MAX_BUNDLE_CERTIFICATES + 1), CA.cert_pem.ljust(MAX_BUNDLE_BYTES + 1)):
        with pytest.raises(PKIError, match="larger than 64 KiB, or has more than 32 certificates"):
            split_bundle(pem)


def test_chain_limit() -> None:
    assert signed_by(CA.cert_pem * MAX_CHAIN_CERTIFICATES, CA.cert_pem)
    with pytest.raises(PKIError, match="more than 6 certificates"):
        signed_by(CA.cert_pem * (MAX_CHAIN_CERTIFICATES + 1), CA.cert_pem)


def test_key_size_limits() -> None:
    load_key(CA.key_pem.ljust(MAX_KEY_BYTES))
    largest = load_key(rsa_key(2**2048 - 1557, 2**2048 - 2543))
    assert isinstance(largest, rsa.RSAPrivateKey)
    assert largest.key_size == 4096
    for pem in (CA.key_pem.ljust(MAX_KEY_BYTES + 1), rsa_key(2**2203 - 1, 2**2281 - 1)):
        with pytest.raises(PKIError, match="too large"):
            load_key(pem)


def test_rsa_key_without_primes_is_rejected() -> None:
    with pytest.raises(PKIError, match="damaged"):
        load_key(rsa_key(2**1023 + 3, 2**1023 + 5))


def test_rsa_key_with_a_changed_modulus_is_rejected() -> None:
    key = rsa.generate_private_key(65537, 1024)
    modulus = key.public_key().public_numbers().n
    der = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    damaged = base64.encodebytes(der.replace(modulus.to_bytes(128), (modulus + 2).to_bytes(128)))
    with pytest.raises(PKIError, match="damaged"):
        load_key(b"-----BEGIN PRIVATE KEY-----\n" + damaged + b"-----END PRIVATE KEY-----\n")


@pytest.mark.parametrize("name", ["d", "dmp1", "dmq1", "iqmp"])
def test_rsa_key_with_inconsistent_numbers_is_rejected(name: str) -> None:
    numbers = rsa.generate_private_key(65537, 1024).private_numbers()
    fields = {field: getattr(numbers, field) for field in ("p", "q", "d", "dmp1", "dmq1", "iqmp", "public_numbers")}
    key = rsa.RSAPrivateNumbers(**fields | {name: fields[name] + 2}).private_key(unsafe_skip_rsa_key_validation=True)
    with pytest.raises(PKIError, match="damaged"):
        load_key(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


@pytest.mark.parametrize("key_format", FORMATS)
def test_common_key_formats_are_loaded(key_format: PrivateFormat) -> None:
    for key in (rsa.generate_private_key(65537, 1024), ec.generate_private_key(ec.SECP521R1())):
        pem = key.private_bytes(Encoding.PEM, key_format, NoEncryption())
        assert load_key(CA.cert_pem + pem.replace(b"\n", b"\r\n")).public_key() == key.public_key()


@pytest.mark.parametrize("key_format", FORMATS)
def test_other_key_types_are_not_loaded(key_format: PrivateFormat, monkeypatch: pytest.MonkeyPatch) -> None:
    pem = dsa.generate_private_key(1024).private_bytes(Encoding.PEM, key_format, NoEncryption())
    monkeypatch.delattr(serialization, "load_pem_private_key")
    with pytest.raises(PKIError, match="not an RSA, ECDSA or Ed25519 key"):
        load_key(pem)


def certificate_for(bits: int, exponent: int) -> x509.Certificate:
    name = load_certificate(CA.cert_pem).subject
    key = rsa.RSAPublicNumbers(exponent, 2**bits - 1).public_key()
    builder = x509.CertificateBuilder(name, name, key, 1, NOW, NOW + timedelta(days=1))
    return builder.sign(load_key(CA.key_pem), hashes.SHA256())


def test_public_key_limits() -> None:
    inspection._public_key(certificate_for(8192, 2**31 - 1))
    for certificate in (certificate_for(8193, 65537), certificate_for(2048, 2**31 + 1)):
        with pytest.raises(PKIError, match="more than 8192 bits, or a large exponent"):
            inspection._public_key(certificate)
        assert not signed_by(CA.cert_pem, certificate.public_bytes(Encoding.PEM))


@pytest.mark.parametrize("size", [100_000, 1024**2])
def test_cache_is_limited_in_bytes(size: int) -> None:
    calls = []

    @cache_by_size
    def length(pem: bytes) -> int:
        calls.append(len(pem))
        return len(pem)

    with allocates_at_most(10):
        for number in range(200):
            length(b"in use")
            length(number.to_bytes(2).ljust(size))
    assert calls.count(len(b"in use")) == 1
