"""Tests for issuing, verifying, and renewing certificates."""

import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from etcd_operator.core.pki.inspection import (
    CertInfo,
    PKIError,
    bundle,
    inspect,
    key_matches,
    needs_renewal,
    signed_by,
    split_bundle,
)
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, issue

NOW = datetime(2026, 11, 21, 9, 0, tzinfo=UTC)
QUARTER = timedelta(days=90)
MONTH = timedelta(days=30)
TEST_CA = generate_ca("lab", NOW)
NAMES = ("*.a-peers.ns.svc.cluster.local", "localhost", "127.0.0.1", "::1")


def leaf(ca: KeyPair = TEST_CA, *, now: datetime = NOW, lifetime: timedelta = QUARTER) -> KeyPair:
    return issue(
        ca,
        common_name="a server",
        dns_names=NAMES[:2],
        ip_addresses=NAMES[2:],
        now=now,
        lifetime=lifetime,
        server=True,
        client=True,
    )


def reason(
    info: CertInfo,
    *,
    common_name: str = "a server",
    names: tuple[str, ...] = NAMES,
    now: datetime = NOW,
    renew_before: timedelta = MONTH,
    ca: KeyPair = TEST_CA,
) -> str | None:
    return needs_renewal(
        info, common_name=common_name, desired_names=names, now=now, renew_before=renew_before, ca=ca.cert_pem
    )


def test_certificate_has_requested_attributes() -> None:
    info = inspect(leaf().cert_pem)
    assert info.common_name == "a server"
    assert info.dns_names + info.ip_addresses == NAMES
    assert info.not_after == NOW + QUARTER
    assert info.not_before == NOW - timedelta(minutes=5)
    assert (info.server, info.client, info.is_ca) == (True, True, False)
    issuer = x509.load_pem_x509_certificate(info.pem).extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    ca = x509.load_pem_x509_certificate(TEST_CA.cert_pem).extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    assert issuer.value.key_identifier == ca.value.digest


def test_certificate_expiring_with_its_ca_is_not_renewed() -> None:
    """Each replacement would be due for renewal sooner than the previous one."""
    ending = generate_ca("lab", NOW, lifetime=MONTH)
    info = inspect(leaf(ending, lifetime=QUARTER).cert_pem)
    assert info.not_after == inspect(ending.cert_pem).not_after
    for days in (0, 15, 29, 31):
        assert reason(info, now=NOW + timedelta(days=days), ca=ending) is None
    assert reason(info, now=NOW) == "is signed by another CA"
    assert "expires at" in str(reason(info, now=NOW + timedelta(days=29)))
    short = inspect(leaf(ending, lifetime=MONTH / 2).cert_pem)
    assert "expires at" in str(reason(short, now=NOW + timedelta(days=14), ca=ending))


def test_new_ca_is_self_signed() -> None:
    info = inspect(TEST_CA.cert_pem)
    assert info.is_ca
    assert (info.server, info.client) == (False, False)
    assert info.not_after == NOW + timedelta(days=3650)
    assert signed_by(TEST_CA.cert_pem, TEST_CA.cert_pem)


def test_certificate_has_requested_usages() -> None:
    access = issue(TEST_CA, common_name="root", now=NOW, lifetime=QUARTER, server=False, client=True)
    info = inspect(access.cert_pem)
    assert (info.server, info.client, info.names) == (False, True, frozenset())
    with pytest.raises(ValueError, match="server usage, client usage or both"):
        issue(TEST_CA, common_name="none", now=NOW, lifetime=QUARTER, server=False, client=False)


def test_openssl_accepts_certificate_and_key(tmp_path: Path) -> None:
    """Checks them with a different TLS implementation from the one that issued them."""
    certificate = leaf()
    chain, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    chain.write_bytes(certificate.cert_pem)
    key.write_bytes(certificate.key_pem)
    context = ssl.create_default_context(cadata=TEST_CA.cert_pem.decode())
    context.load_cert_chain(chain, key)
    assert [found["subject"] for found in context.get_ca_certs()] == [((("commonName", "lab"),),)]


def test_signed_by_verifies_signature() -> None:
    impostor = generate_ca("lab", NOW)  # the same name, another key
    assert signed_by(leaf().cert_pem, TEST_CA.cert_pem)
    assert not signed_by(leaf().cert_pem, impostor.cert_pem)
    assert signed_by(leaf().cert_pem, bundle(impostor.cert_pem, TEST_CA.cert_pem))


def test_certificate_does_not_outlive_ca() -> None:
    short = generate_ca("short", NOW, lifetime=timedelta(days=10))
    info = inspect(leaf(short).cert_pem)
    assert info.not_after == NOW + timedelta(days=10)
    assert reason(info, ca=short) is None, "a new certificate must not be due at once"
    with pytest.raises(PKIError, match="expired at 2026-12-01"):
        leaf(short, now=NOW + timedelta(days=11))


def test_long_name_is_truncated_and_invalid_name_rejected() -> None:
    long = issue(TEST_CA, common_name="x" * 80, now=NOW, lifetime=QUARTER, server=False, client=True)
    assert inspect(long.cert_pem).common_name == "x" * 64
    with pytest.raises(PKIError, match="alternative name is invalid"):
        issue(TEST_CA, common_name="x", dns_names=["bücher"], now=NOW, lifetime=QUARTER, server=True, client=False)


def test_keys_and_certificates_are_matched() -> None:
    certificate = leaf()
    assert key_matches(certificate.cert_pem, certificate.key_pem)
    assert not key_matches(certificate.cert_pem, leaf().key_pem)
    assert not key_matches(certificate.cert_pem, b"garbage")
    assert not key_matches(b"", certificate.key_pem)


@pytest.mark.parametrize("pem", [b"", b"garbage", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"])
def test_invalid_pem_is_rejected(pem: bytes) -> None:
    with pytest.raises(PKIError, match="not a PEM certificate"):
        inspect(pem)


def test_bundles_hold_each_certificate_once_in_order() -> None:
    other = generate_ca("other", NOW)
    both = bundle(other.cert_pem, TEST_CA.cert_pem, other.cert_pem)
    assert split_bundle(both) == (other.cert_pem, TEST_CA.cert_pem)
    assert split_bundle(b"no certificates here") == ()
    assert bundle(both, both) == both


def test_valid_certificate_is_not_renewed() -> None:
    info = inspect(leaf().cert_pem)
    assert reason(info) is None
    assert reason(info, names=("LOCALHOST", NAMES[0], "127.0.0.1", "0:0:0:0:0:0:0:1")) is None


def test_certificate_without_common_name_has_critical_alternative_names() -> None:
    pair = issue(TEST_CA, common_name="", dns_names=["web"], now=NOW, lifetime=QUARTER, server=False, client=True)
    certificate = x509.load_pem_x509_certificate(pair.cert_pem)
    assert not list(certificate.subject)
    assert certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).critical


def test_certificate_with_another_common_name_is_renewed() -> None:
    info = inspect(leaf().cert_pem)
    assert reason(info, common_name="web") == "must have the common name web"
    assert reason(info, common_name="") == "must not have a common name"


def test_reasons_for_renewal() -> None:
    info = inspect(leaf().cert_pem)
    assert reason(info, now=NOW + QUARTER - MONTH) == "expires at 2027-02-19 09:00 UTC"
    assert reason(info, now=NOW + QUARTER - MONTH - timedelta(seconds=1)) is None
    assert reason(info, now=NOW + QUARTER) == "expired at 2027-02-19 09:00 UTC"
    assert reason(info, now=NOW - timedelta(hours=1)) == "is not valid before 2026-11-21 08:55 UTC"
    assert reason(info, names=(*NAMES, "etcd.example")) == "does not include etcd.example"
    assert reason(info, names=NAMES[1:]) == f"still includes {NAMES[0]}"
    assert reason(info, ca=generate_ca("lab", NOW)) == "is signed by another CA"


def test_a_certificate_is_never_due_in_the_first_half_of_its_life() -> None:
    info = inspect(leaf(lifetime=timedelta(hours=1)).cert_pem)
    assert reason(info, renew_before=QUARTER) is None
    assert reason(info, renew_before=QUARTER, now=NOW + timedelta(minutes=31)) is not None


def test_repr_omits_private_keys() -> None:
    assert "KEY" not in f"{TEST_CA!r} {leaf()!r}"


def test_provided_ed25519_ca_can_sign() -> None:
    key = ed25519.Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=provided")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW, NOW + QUARTER)
    certificate = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True).sign(key, None)
    ca = KeyPair(
        cert_pem=certificate.public_bytes(Encoding.PEM),
        key_pem=key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
    )
    assert signed_by(leaf(ca).cert_pem, ca.cert_pem)


def test_ca_key_suits_kamaji_and_a_client_key_suits_java() -> None:
    leaf = issue(TEST_CA, common_name="web", now=NOW, lifetime=MONTH, server=False, client=True)
    assert TEST_CA.key_pem.startswith(b"-----BEGIN EC PRIVATE KEY")
    assert leaf.key_pem.startswith(b"-----BEGIN PRIVATE KEY")
