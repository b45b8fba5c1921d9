"""Tests that kube-apiserver reloads a renewed etcd client certificate from disk. Bindings rely on this."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.core.pki import Leaf, new_authority
from integration.api_server import ApiServer
from integration.etcd_processes import Lab, lab, leaf_of, until

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def hold(folder: Path, leaf: Leaf) -> None:
    """Overwrite the certificate files, as the kubelet does when a mounted Secret changes."""
    (folder / "tls.crt").write_bytes(leaf.cert_pem)
    (folder / "tls.key").write_bytes(leaf.key_pem)


def writes(server: ApiServer, name: str) -> bool:
    return server.answers("POST", CONFIG_MAPS, json.dumps({"metadata": {"name": name}}))


async def trust_only(etcd: Lab, ca_pem: bytes) -> None:
    """Restart etcd with a different client CA. etcd reads the CA only at startup."""
    (etcd.tls / "server" / "ca.crt").write_bytes(ca_pem)
    (member,) = etcd.members.values()
    await member.stop()
    await member.start()


async def test_a_renewed_client_certificate_is_used_without_a_restart(tmp_path: Path, kubernetes_version: str) -> None:
    cert_dir, server_dir = tmp_path / "held", tmp_path / "api-server"
    cert_dir.mkdir()
    server_dir.mkdir()
    async with lab(tmp_path) as etcd:
        await etcd.bootstrap(1)
        (cert_dir / "ca.crt").write_bytes(etcd.authority.cert_pem)
        hold(cert_dir, leaf_of(etcd.authority, "root", server=False))
        flags = {"cafile": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
        files = {f"etcd-{flag}": str(cert_dir / name) for flag, name in flags.items()}
        server = ApiServer(
            server_dir, etcd={"etcd-servers": etcd.members["m0"].client_url, **files}, version=kubernetes_version
        )
        try:
            await asyncio.to_thread(server.start)
            assert writes(server, "before")
            assert server.answers("GET", "/readyz/etcd")
            next_ca = new_authority("later", datetime.now(UTC))
            await trust_only(etcd, next_ca.cert_pem)
            # The API server may briefly keep its old connection.
            await until(lambda: not server.answers("GET", "/readyz/etcd"), within=60)
            assert not writes(server, "refused")

            hold(cert_dir, leaf_of(next_ca, "root", server=False))
            await until(lambda: writes(server, "after"), within=60)
        finally:
            await asyncio.to_thread(server.close)
