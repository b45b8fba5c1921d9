"""Issues the certificate that a pod-local etcd and its clients share.

A helper pod runs a temporary etcd on 127.0.0.1 to test a backup or to copy a data directory. That data may have
authentication enabled. etcd then takes the user name from the certificate's common name, which is therefore
`root`. The CA is temporary, and nothing outside the pod trusts it.
"""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcd_operator.core.etcd.model import ROOT_USER
from etcd_operator.core.pki.issuing import generate_ca, issue

#: Longer than any of these helper pods can run.
LIFETIME = timedelta(days=30)


def write_identity(folder: Path) -> None:
    """Write a new ca.crt, tls.crt and tls.key to the folder."""
    now = datetime.now(UTC)
    ca = generate_ca("loopback", now, LIFETIME)
    leaf = issue(
        ca,
        common_name=ROOT_USER,
        now=now,
        lifetime=LIFETIME,
        ip_addresses=["127.0.0.1"],
        server=True,
        client=True,
    )
    folder.mkdir(mode=0o700, exist_ok=True)
    for name, content in (("ca.crt", ca.cert_pem), ("tls.crt", leaf.cert_pem), ("tls.key", leaf.key_pem)):
        (folder / name).write_bytes(content)
