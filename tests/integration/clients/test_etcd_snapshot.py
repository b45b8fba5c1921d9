"""A snapshot as it streams from a real etcd. That a whole one can be restored, test_backup_programs tells."""

import dataclasses
import hashlib
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity
from etcd_operator.core.pki import new_authority
from integration.etcd_processes import free_ports, lab

CHECKSUM = 32


async def received(endpoint: Endpoint) -> bytes:
    """All of a snapshot, each block of which told truly how much of the database would follow."""
    blocks = [block async for block in snapshot(endpoint)]
    whole = b"".join(content for content, _ in blocks)
    passed = 0
    for content, remaining in blocks:
        passed += len(content)
        assert remaining == max(len(whole) - CHECKSUM - passed, 0)
    return whole


@pytest.mark.parametrize("tls", [True, False])
async def test_it_comes_whole_with_and_without_tls(tmp_path: Path, tls: bool) -> None:
    async with lab(tmp_path) as opened:
        member = opened.add("m0")
        url = member.client_url if tls else f"http://{member.client_address}"
        member.write(opened.tls, initial_cluster=opened.urls(), state="new", tls_client=tls, client_url=url)
        await member.start()
        endpoint = opened.endpoint("m0") if tls else Endpoint(address=member.client_address)
        while True:
            try:
                for number in range(40):
                    await opened.client.put(endpoint, f"k{number}".encode(), bytes([number]) * 100_000)
                break
            except EtcdError:
                assert member.process is not None
                assert member.process.returncode is None, member.last_log()
        whole = await received(endpoint)
    assert len(whole) > 4_000_000
    assert hashlib.sha256(whole[:-CHECKSUM]).digest() == whole[-CHECKSUM:]


async def test_why_there_is_none_is_told(tmp_path: Path) -> None:
    async with lab(tmp_path) as opened:
        await opened.bootstrap(1)
        good = opened.endpoint("m0")
        assert good.tls is not None
        [nobody] = free_ports(1)
        stranger = new_authority("stranger", datetime.now(UTC)).cert_pem
        wrong = {
            "nothing listens there": dataclasses.replace(good, address=f"127.0.0.1:{nobody}"),
            "not signed by the expected authority": dataclasses.replace(good, tls=TLSIdentity(ca=stranger)),
            "does not carry its name": dataclasses.replace(good, server_name="elsewhere.test"),
            "refused the certificate": dataclasses.replace(good, tls=TLSIdentity(ca=good.tls.ca)),
        }
        for words, endpoint in wrong.items():
            with pytest.raises(EtcdError, match=words) as raised:
                await received(endpoint)
            assert raised.value.kind in ("refused", "tls")
