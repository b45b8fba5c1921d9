"""TLS credentials for the tests of the clients."""

import ssl
from datetime import UTC, datetime, timedelta

from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.pki.issuing import generate_ca, issue
from integration.etcd_processes import LocalEtcd, issue_test_certificate


def untrusted_identity() -> TLSIdentity:
    ca = generate_ca("somebody else", datetime.now(UTC))
    leaf = issue_test_certificate(ca, "root", server=False)
    return TLSIdentity(ca=ca.cert_pem, cert=leaf.cert_pem, key=leaf.key_pem)


def context(identity: TLSIdentity, etcd: LocalEtcd) -> ssl.SSLContext:
    tls_context = ssl.create_default_context(cadata=identity.ca.decode() if identity.ca else None)
    tls_context.check_hostname = False
    files = etcd.folder / "identity.pem"
    files.write_bytes((identity.cert or b"") + b"\n" + (identity.key or b""))
    tls_context.load_cert_chain(files)
    return tls_context


def client_secret(etcd: LocalEtcd, *, common_name: str) -> dict[str, bytes]:
    leaf = issue(
        etcd.client_ca,
        common_name=common_name,
        dns_names=["patroni"],
        now=datetime.now(UTC),
        lifetime=timedelta(days=1),
        server=False,
        client=True,
    )
    return {"ca.crt": etcd.client_ca.cert_pem, "tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem}
