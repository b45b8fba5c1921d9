"""Tests that kube-apiserver reloads a renewed etcd client certificate from disk. Bindings rely on this."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcd_operator.core.pki.issuing import KeyPair, generate_ca
from integration.api_server import ApiServer
from integration.etcd_processes import LocalEtcd, issue_test_certificate, local_etcd, until

pytestmark = pytest.mark.merge

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def write_client_certificate(folder: Path, leaf: KeyPair) -> None:
    """Overwrite the certificate files, as the kubelet does when a mounted Secret changes."""
    (folder / "tls.crt").write_bytes(leaf.cert_pem)
    (folder / "tls.key").write_bytes(leaf.key_pem)


def can_write(server: ApiServer, name: str) -> bool:
    return server.request_succeeds("POST", CONFIG_MAPS, json.dumps({"metadata": {"name": name}}))


async def trust_only(etcd: LocalEtcd, ca_pem: bytes) -> None:
    """Restart etcd with a different client CA. etcd reads the CA only at startup."""
    (etcd.tls / "server" / "ca.crt").write_bytes(ca_pem)
    (member,) = etcd.members.values()
    await member.stop()
    await member.start()


async def test_a_renewed_client_certificate_is_used_without_a_restart(tmp_path: Path, kubernetes_version: str) -> None:
    cert_dir, server_dir = tmp_path / "held", tmp_path / "api-server"
    cert_dir.mkdir()
    server_dir.mkdir()
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        (cert_dir / "ca.crt").write_bytes(etcd.client_ca.cert_pem)
        write_client_certificate(cert_dir, issue_test_certificate(etcd.client_ca, "root", server=False))
        flags = {"cafile": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
        files = {f"etcd-{flag}": str(cert_dir / name) for flag, name in flags.items()}
        server = ApiServer(
            server_dir, etcd={"etcd-servers": etcd.members["m0"].client_url, **files}, version=kubernetes_version
        )
        try:
            await asyncio.to_thread(server.start)
            assert can_write(server, "before")
            assert server.request_succeeds("GET", "/readyz/etcd")
            next_ca = generate_ca("later", datetime.now(UTC))
            await trust_only(etcd, next_ca.cert_pem)
            # The API server may briefly keep its old connection.
            await until(lambda: not server.request_succeeds("GET", "/readyz/etcd"), within=60)
            assert not can_write(server, "refused")

            write_client_certificate(cert_dir, issue_test_certificate(next_ca, "root", server=False))
            await until(lambda: can_write(server, "after"), within=60)
        finally:
            await asyncio.to_thread(server.close)
