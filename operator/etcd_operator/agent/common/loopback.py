"""A certificate for an etcd that serves within one pod, and for the programs that ask it there.

Where authentication was enabled in the data that it serves, etcd takes a client for the user whom the certificate
names, and lets `root` do all. Nobody else trusts its authority, which goes with the folder.
"""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcd_operator.core.etcd.model import ROOT_USER
from etcd_operator.core.pki import issue, new_authority

#: Longer than a pod that fills a volume, or tries a backup, can take.
LIFETIME = timedelta(days=30)


def write_identity(folder: Path) -> None:
    """Put the files into the folder that both sides read."""
    now = datetime.now(UTC)
    authority = new_authority("loopback", now, LIFETIME)
    leaf = issue(
        authority,
        common_name=ROOT_USER,
        now=now,
        lifetime=LIFETIME,
        ip_addresses=["127.0.0.1"],
        server=True,
        client=True,
    )
    folder.mkdir(mode=0o700, exist_ok=True)
    for name, content in (("ca.crt", authority.cert_pem), ("tls.crt", leaf.cert_pem), ("tls.key", leaf.key_pem)):
        (folder / name).write_bytes(content)
