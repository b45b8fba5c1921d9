"""Tests which certificates of a real etcd the gRPC client accepts, and how it describes the others."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.handshake import probe_tls
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint
from integration.etcd_processes import LocalEtcd, issue_test_certificate, local_etcd
from support.certificates import ACCEPTED, REJECTED, Case, self_signed_ca

ED25519 = self_signed_ca(Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


@pytest.fixture
async def etcd(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    async with local_etcd(tmp_path) as running:
        await running.bootstrap(1)
        yield running


async def outcome(etcd: LocalEtcd, case: Case) -> str:
    """Return the error message, or "". etcd reads its certificate in every handshake, but its CA only at startup."""
    case.write(etcd.tls / "server")
    assert etcd.identity
    member = etcd.members["m0"]
    identity = replace(etcd.identity, ca=case.trusted.cert_pem)
    # A certificate rotation must also see the certificates that are invalid.
    handshakes = await probe_tls({"m0": (f"127.0.0.1:{member.ports[3]}", identity)}, timeout=10)
    assert handshakes["m0"].certificate == case.server.cert_pem
    try:
        async with EtcdClient() as client:
            await client.status(Endpoint(address=member.client_address, tls=identity))
    except EtcdError as error:
        return error.message if error.kind == ErrorKind.TLS else repr(error)
    return ""


async def test_certificates_that_go_accepts_are_accepted(etcd: LocalEtcd) -> None:
    assert {name: await outcome(etcd, case) for name, case in ACCEPTED.items()} == dict.fromkeys(ACCEPTED, "")


async def test_certificates_from_a_provided_ca_are_accepted(etcd: LocalEtcd) -> None:
    names = ("CA without key usage", "no key identifiers", "non-critical constraints")
    for ca in (ED25519, *(ACCEPTED[name].trusted for name in names)):
        assert await outcome(etcd, Case(issue_test_certificate(ca, "server", server=True), ca)) == ""


async def test_rejection_names_its_cause(etcd: LocalEtcd) -> None:
    ordinary = ACCEPTED["ordinary CA"]
    cases = REJECTED | {
        "Ed25519 key": Case(ED25519, ED25519),
        "damaged CA": Case(ordinary.server, replace(ordinary.trusted, cert_pem=b"damaged")),
    }
    expected = {
        "expired": "the member's certificate or its CA has expired",
        "not yet valid": "the member's certificate or its CA is not yet valid",
        "wrong name": "the member's certificate does not match its host name",
        "no alternative name": "the member's certificate does not match its host name",
        "client certificate": "the member's certificate is invalid (unsupported certificate purpose)",
        "unknown CA": "the member's certificate is not signed by the expected CA",
        "replaced CA": "the member's certificate is not signed by the expected CA",
        "unknown self-signed": "the member's certificate is not signed by the expected CA",
        "Ed25519 key": "the member requires a client certificate, or has an unsupported key type or cipher suite",
        "damaged CA": "the CA, the client certificate or its key cannot be read",
    }
    assert {name: await outcome(etcd, cases[name]) for name in expected} == expected
