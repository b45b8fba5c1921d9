"""The behavior of real etcd on which defragmentation relies."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import aiohttp
import pytest

from etcd_operator.clients.etcd.probe import probe_members
from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from integration.etcd_processes import VERSIONS, local_etcd
from integration.support import until

MI = 2**20


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_member_looks_hung_until_its_defragmentation_ends(tmp_path: Path, version: str) -> None:
    """An unread snapshot stream makes the defragmentation last. For the same reason, a backup postpones one."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(3)
        client, leader = etcd.client, await etcd.leader()
        follower = next(name for name in etcd.members if name != leader)
        endpoint = etcd.endpoint(follower)
        for _ in range(48):
            revision = await client.put(endpoint, b"key", bytes(MI))
        await etcd.etcdctl("compaction", "--physical", str(revision))

        async def has_unused_space() -> bool:
            await client.put(endpoint, b"small", b"")  # The space in use is updated by the next commit.
            return (await client.status(endpoint)).db_size_in_use < 8 * MI

        await until(has_unused_space)
        assert (await client.status(endpoint)).db_size > 48 * MI

        async with aclosing(snapshot(endpoint)) as stream:
            await anext(stream)
            with pytest.raises(EtcdError) as raised:
                await client.defragment(endpoint, timeout=1)
            assert raised.value.kind == ErrorKind.TIMEOUT
            answer = (await probe_members(client, {follower: endpoint}, timeout=0.3))[follower]
            assert answer.status is None
            assert answer.error is not None
            assert answer.error.kind == ErrorKind.TIMEOUT
            await client.put(etcd.endpoint(leader), b"meanwhile", b"written")
            assert await is_alive(etcd.members[follower].ports[2])

        assert (await client.status(endpoint, timeout=30)).db_size < 8 * MI
        assert await client.get(endpoint, b"meanwhile") == b"written"


async def is_alive(metrics_port: int) -> bool:
    """Whether the member passes the liveness probe of its pod."""
    url = f"http://127.0.0.1:{metrics_port}/livez?exclude=serializable_read"
    async with asyncio.timeout(5), aiohttp.ClientSession() as session, session.get(url) as response:
        return response.status == 200
