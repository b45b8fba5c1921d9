"""Tests TLS handshakes with a real member: its certificates, the clients it accepts, and cleanup after a rejection."""

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.handshake import probe_tls
from etcd_operator.clients.etcd.probe import probe_members
from etcd_operator.controllers.cluster.observe.identity import IdentityCache
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.pki.inspection import inspect
from etcd_operator.core.pki.issuing import generate_ca, issue
from integration.clients.credentials import context, untrusted_identity
from integration.etcd_processes import VERSIONS, LocalEtcd, local_etcd

CLIENT_PORT_INDEX, PEER_PORT_INDEX = 3, 1


@pytest.fixture
async def one(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        yield etcd


async def test_handshake_reports_the_certificate_and_whether_the_client_is_trusted(one: LocalEtcd) -> None:
    assert one.identity is not None
    ports = one.members["m0"].ports
    address = {side: f"127.0.0.1:{ports[side]}" for side in (CLIENT_PORT_INDEX, PEER_PORT_INDEX)}
    known, unknown = one.identity, untrusted_identity()
    handshakes = await probe_tls(
        {
            "client": (address[CLIENT_PORT_INDEX], known),
            "untrusted": (address[CLIENT_PORT_INDEX], unknown),
            "client among peers": (address[PEER_PORT_INDEX], known),
        },
        timeout=5,
    )
    assert {name: result.accepted for name, result in handshakes.items()} == {
        "client": True,
        "untrusted": False,
        "client among peers": False,
    }
    shown = {name: inspect(result.certificate).fingerprint for name, result in handshakes.items()}
    server, peer = (inspect((one.tls / side / "tls.crt").read_bytes()).fingerprint for side in ("server", "peer"))
    assert shown == {"client": server, "untrusted": server, "client among peers": peer}


@pytest.mark.parametrize("version", VERSIONS)
async def test_peer_port_accepts_the_operator_but_no_other_name_from_its_ca(tmp_path: Path, version: str) -> None:
    """An organization-wide CA also signs certificates of other workloads."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        address = f"127.0.0.1:{etcd.members['m0'].ports[PEER_PORT_INDEX]}"
        targets = {
            name: (address, IdentityCache().signed_by(etcd.peer_ca, etcd.peer_ca.cert_pem, datetime.now(UTC), name))
            for name in ("peer", "workload")
        }
        handshakes = await probe_tls(targets, timeout=5)
    assert {name: result.accepted for name, result in handshakes.items()} == {"peer": True, "workload": False}


async def test_stopped_member_yields_no_result(one: LocalEtcd) -> None:
    await one.members["m0"].stop()
    assert await probe_tls({"m0": (one.members["m0"].client_address, untrusted_identity())}, timeout=5) == {}


@pytest.mark.merge
async def test_rejected_handshake_does_not_break_other_connections_in_the_thread(one: LocalEtcd) -> None:
    """The timeout varies so that some handshakes are canceled just as they finish (8 of 400 in an experiment)."""
    assert one.identity is not None
    member, untrusted = one.members["m0"], untrusted_identity()
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", member.ports[CLIENT_PORT_INDEX], ssl=context(one.identity, one)
    )
    for step in range(300):
        peers = dict.fromkeys(range(3), (f"127.0.0.1:{member.ports[PEER_PORT_INDEX]}", untrusted))
        await probe_tls(peers, timeout=0.001 + 0.00005 * step)
        writer.write(b"GET /version HTTP/1.1\r\nHost: m0\r\n\r\n")
        assert (await reader.readuntil(b"}")).startswith(b"HTTP/1.1 200")
    writer.close()


@pytest.mark.parametrize("version", VERSIONS)
async def test_peer_port_rejects_other_certificates_of_its_ca(tmp_path: Path, version: str) -> None:
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        address = f"127.0.0.1:{etcd.members['m0'].ports[PEER_PORT_INDEX]}"
        # These certificates have no names that etcd 3.5 would look up, so only the common name can reject them.
        identities = IdentityCache()
        targets = {
            name: (address, identities.signed_by(etcd.peer_ca, etcd.peer_ca.cert_pem, datetime.now(UTC), name))
            for name in ("peer", "root", "app")
        }
        handshakes = await probe_tls(targets, timeout=5)
    assert {name for name in targets if handshakes[name].accepted} == {"peer"}


@pytest.mark.parametrize("version", VERSIONS)
async def test_handshake_during_a_certificate_update_needs_an_unchanged_key(tmp_path: Path, version: str) -> None:
    """Replacing only the key file gives what etcd reads if the kubelet updates both files between its two reads."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        key_file = etcd.tls / "server" / "tls.key"

        async def connect_during_update(key_pem: bytes | None) -> None:
            now, day = datetime.now(UTC), timedelta(days=1)
            leaf = issue(
                etcd.client_ca, common_name="a", now=now, lifetime=day, server=True, client=True, key_pem=key_pem
            )
            key_file.write_bytes(leaf.key_pem)
            async with EtcdClient() as client:
                await client.status(etcd.endpoint("m0"))

        await connect_during_update(key_file.read_bytes())
        with pytest.raises(EtcdError, match="the TLS handshake failed"):
            await connect_during_update(None)


async def test_only_health_checks_reuse_a_kept_connection(one: LocalEtcd) -> None:
    async with EtcdClient(idle=0.2) as client:

        async def responds(*, keep_open: bool) -> bool:
            return (await probe_members(client, {"m0": one.endpoint("m0")}, keep_open=keep_open))["m0"].linearizable

        assert await responds(keep_open=True)
        one.write_certificate("server", generate_ca("other", now=datetime.now(UTC), lifetime=timedelta(days=1)))
        await asyncio.sleep(0.5)
        assert await responds(keep_open=True)
        assert not await responds(keep_open=False)
