"""Tests clients of etcd's JSON gateway against real members: on the client port, and with authentication."""

import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from etcd_operator.clients.etcd.handshake import probe_tls
from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.etcd.model import TLSIdentity
from integration.clients.credentials import client_secret, context, untrusted_identity
from integration.etcd_processes import FAST_ELECTION_OPTIONS, VERSIONS, LocalEtcd, local_etcd

pytestmark = pytest.mark.parametrize("version", VERSIONS)

CLIENT_PORT_INDEX, HTTP_PORT_INDEX = 0, 3


@pytest.fixture
async def etcd(tmp_path: Path, version: str) -> AsyncIterator[LocalEtcd]:
    """One member that serves HTTP on its client port."""
    async with local_etcd(tmp_path, version) as opened:
        await opened.bootstrap(1, options=replace(FAST_ELECTION_OPTIONS, http_on_client_port=True))
        yield opened


def address(etcd: LocalEtcd, port_index: int) -> str:
    return f"127.0.0.1:{etcd.members['m0'].ports[port_index]}"


def identity(etcd: LocalEtcd, *, common_name: str) -> TLSIdentity:
    secret = client_secret(etcd, common_name=common_name)
    return TLSIdentity(ca=secret["ca.crt"], cert=secret["tls.crt"], key=secret["tls.key"])


async def post(url: str, body: dict[str, str], tls: ssl.SSLContext) -> tuple[int, str]:
    """Return the status and the text of the response."""
    async with aiohttp.ClientSession() as session, session.post(url, json=body, ssl=tls) as response:
        return response.status, await response.text()


async def test_both_ports_serve_http_and_the_operator_still_works(etcd: LocalEtcd) -> None:
    trusted = identity(etcd, common_name="web")
    await etcd.client.put(etcd.endpoint("m0"), b"k", b"v")
    for port_index in (CLIENT_PORT_INDEX, HTTP_PORT_INDEX):
        gateway = f"https://{address(etcd, port_index)}/v3"
        status, text = await post(f"{gateway}/kv/range", {"key": "aw=="}, context(trusted, etcd))
        assert (status, '"value":"dg=="' in text) == (200, True), text

    assert sum([len(piece) async for piece in snapshot(etcd.endpoint("m0"))]) > 0
    probed = address(etcd, HTTP_PORT_INDEX)
    results = await probe_tls({"trusted": (probed, trusted), "other": (probed, untrusted_identity())}, timeout=5)
    assert {name: result.accepted for name, result in results.items()} == {"trusted": True, "other": False}


async def test_with_auth_the_gateway_refuses_a_common_name(etcd: LocalEtcd) -> None:
    await etcd.enable_auth()
    url = f"https://{address(etcd, CLIENT_PORT_INDEX)}/v3/kv/range"
    status, text = await post(url, {"key": "aw=="}, context(identity(etcd, common_name="root"), etcd))
    assert (status, "CommonName of client" in text) == (400, True), text


async def test_without_tls_the_client_port_serves_both_protocols(tmp_path: Path, version: str) -> None:
    async with local_etcd(tmp_path, version) as etcd:
        etcd.identity = None
        await etcd.bootstrap(1, tls_client=False)
        await etcd.client.put(etcd.endpoint("m0"), b"k", b"v")
        for port_index in (CLIENT_PORT_INDEX, HTTP_PORT_INDEX):
            url = f"http://{address(etcd, port_index)}/v3/kv/range"
            async with aiohttp.request("POST", url, json={"key": "aw=="}) as response:
                assert (await response.json())["kvs"][0]["value"] == "dg=="
