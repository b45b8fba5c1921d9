"""What bindings count on: a kube-apiserver takes up a client certificate that was renewed in its files by itself."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.core.pki import Leaf, new_authority
from integration.api_server import ApiServer
from integration.etcd_processes import Lab, lab, leaf_of, until

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def hold(folder: Path, leaf: Leaf) -> None:
    """What the kubelet does with a Secret that has changed."""
    (folder / "tls.crt").write_bytes(leaf.cert_pem)
    (folder / "tls.key").write_bytes(leaf.key_pem)


def writes(server: ApiServer, name: str) -> bool:
    return server.answers("POST", CONFIG_MAPS, json.dumps({"metadata": {"name": name}}))


async def trust_only(etcd: Lab, authority: bytes) -> None:
    """Have etcd start again with another authority of clients; it reads that at its start alone."""
    (etcd.tls / "server" / "ca.crt").write_bytes(authority)
    (member,) = etcd.members.values()
    await member.stop()
    await member.start()


async def test_a_renewed_client_certificate_is_used_without_a_restart(tmp_path: Path, kubernetes_version: str) -> None:
    held, own = tmp_path / "held", tmp_path / "api-server"
    held.mkdir()
    own.mkdir()
    async with lab(tmp_path) as etcd:
        await etcd.bootstrap(1)
        (held / "ca.crt").write_bytes(etcd.authority.cert_pem)
        hold(held, leaf_of(etcd.authority, "root", server=False))
        flags = {"cafile": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
        files = {f"etcd-{flag}": str(held / name) for flag, name in flags.items()}
        server = ApiServer(
            own, etcd={"etcd-servers": etcd.members["m0"].client_url, **files}, version=kubernetes_version
        )
        try:
            await asyncio.to_thread(server.start)
            assert writes(server, "before")
            assert server.answers("GET", "/readyz/etcd")
            later = new_authority("later", datetime.now(UTC))
            await trust_only(etcd, later.cert_pem)
            # It may still have the connection that is about to end.
            await until(lambda: not server.answers("GET", "/readyz/etcd"), within=60)
            assert not writes(server, "refused")

            hold(held, leaf_of(later, "root", server=False))
            await until(lambda: writes(server, "after"), within=60)
        finally:
            await asyncio.to_thread(server.close)
