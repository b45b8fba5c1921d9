"""The behavior of real etcd on which a migration relies: the fence, leases, and logins with a password."""

import asyncio
from dataclasses import replace
from pathlib import Path

import aiohttp
import grpc.aio
import pytest
from aetcd import rpc

from etcd_operator.clients.etcd.snapshot import snapshot
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import Alarm, AlarmKind, Login
from integration.etcd_processes import OLDEST_SOURCE_VERSION, SOURCE_VERSIONS, etcd_program
from integration.foreign_etcd import PASSWORD, ForeignEtcd, foreign_etcd, run_program

pytestmark = pytest.mark.parametrize("version", SOURCE_VERSIONS)

FENCE = fence_alarm(fence_id("test"))
NO_SPACE = Alarm(member_id=1, kind=AlarmKind.NOSPACE)
DELETE = rpc.DeleteRangeRequest(key=b"a")
WRITES = (
    ("KV/Put", rpc.PutRequest(key=b"a", value=b"2")),
    ("KV/DeleteRange", DELETE),
    ("KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_delete_range=DELETE)])),
    ("KV/Compact", rpc.CompactionRequest(revision=2)),
    ("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=60)),
    ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=1)),
)


def is_before_3_6(version: str) -> bool:
    return version.startswith(("3.4.", "3.5."))


async def assert_writes_are_rejected(etcd: ForeignEtcd) -> None:
    for method, request in WRITES:
        with pytest.raises(EtcdError) as raised:
            await etcd.send(method, request)
        assert raised.value.kind == ErrorKind.CORRUPT, method
    assert await etcd.client.is_write_blocked(etcd.endpoint())


async def http_status(etcd: ForeignEtcd, path: str) -> int:
    async with aiohttp.ClientSession() as session, session.get(etcd.urls[0] + path) as response:
        return response.status


async def first_watched_value(etcd: ForeignEtcd, key: bytes) -> bytes:
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, start_revision=1))
    async with grpc.aio.insecure_channel(etcd.endpoint().address, [("grpc.enable_http_proxy", 0)]) as channel:
        async for response in rpc.WatchStub(channel).Watch(iter([request]), timeout=15):
            if response.events:
                return bytes(response.events[0].kv.value)
    raise AssertionError("the watch ended")


@pytest.mark.slow
async def test_fence_stops_writes_but_not_reads_until_etcdctl_disarms_it(tmp_path: Path, version: str) -> None:
    async with foreign_etcd(tmp_path, version) as etcd:
        client, endpoint = etcd.client, etcd.endpoint()
        await etcd.send("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=600))
        revision = await client.put(endpoint, b"a", b"1")
        assert not await client.is_write_blocked(endpoint)

        await client.raise_alarm(endpoint, FENCE)
        await client.raise_alarm(endpoint, FENCE)
        assert await client.alarms(endpoint) == (FENCE,)
        await assert_writes_are_rejected(etcd)
        assert await client.get(endpoint, b"a") == b"1"
        assert await first_watched_value(etcd, b"a") == b"1"
        assert (await client.hash_kv(endpoint)).revision == revision
        assert [block async for block in snapshot(endpoint)]
        assert await http_status(etcd, "/health") == 503
        if version != OLDEST_SOURCE_VERSION:
            assert (await http_status(etcd, "/readyz"), await http_status(etcd, "/livez")) == (503, 200)

        await etcd.stop()
        await etcd.start()
        await assert_writes_are_rejected(etcd)

        await run_program(etcd_program(version, "etcdctl"), f"--endpoints={etcd.urls[0]}", "alarm", "disarm")
        assert await client.put(endpoint, b"a", b"2") == revision + 1


@pytest.mark.slow
async def test_fenced_etcd_renews_leases_and_keeps_expired_ones(tmp_path: Path, version: str) -> None:
    async with foreign_etcd(tmp_path, version) as etcd, asyncio.timeout(60):
        client, endpoint = etcd.client, etcd.endpoint()
        for lease_id in (1, 2):
            await etcd.send("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease_id, TTL=3))
        await etcd.send("KV/Put", rpc.PutRequest(key=b"a", value=b"1", lease=1))
        await client.raise_alarm(endpoint, FENCE)
        while (await client.lease_time(endpoint, 1)).remaining_seconds >= 0:
            await client.renew_lease(endpoint, 2)
            await asyncio.sleep(0.2)
        assert (await client.lease_time(endpoint, 2)).remaining_seconds > 0
        assert (await client.lease_time(endpoint, 1)).granted_seconds == 3
        assert await client.lease_ids(endpoint) == (1, 2)
        assert await client.get(endpoint, b"a") == b"1"

        await client.disarm(endpoint, FENCE)
        while await client.get(endpoint, b"a"):  # noqa: ASYNC110
            await asyncio.sleep(0.1)


async def test_nospace_is_no_fence_and_disables_one_before_3_6(tmp_path: Path, version: str) -> None:
    async with foreign_etcd(tmp_path, version) as etcd:
        client, endpoint = etcd.client, etcd.endpoint()
        await client.put(endpoint, b"a", b"1")
        await client.raise_alarm(endpoint, NO_SPACE)
        assert (await etcd.send("KV/DeleteRange", DELETE)).deleted == 1

        await client.raise_alarm(endpoint, FENCE)
        assert await client.is_write_blocked(endpoint)
        await client.disarm(endpoint, NO_SPACE)
        assert await client.alarms(endpoint) == (FENCE,)
        assert await client.is_write_blocked(endpoint) is not is_before_3_6(version)


async def test_users_can_change_behind_the_fence(tmp_path: Path, version: str) -> None:
    async with foreign_etcd(tmp_path, version) as etcd:
        await etcd.enable_auth()
        await etcd.client.raise_alarm(etcd.endpoint(), FENCE)
        await etcd.send("Auth/UserAdd", rpc.AuthUserAddRequest(name="late", password="x"))
        assert await etcd.client.user_names(etcd.endpoint()) == {"root", "late"}

        # In 3.4 and older patches of 3.5, the alarm replaces the layer that checks who may change users.
        unprivileged = replace(etcd.endpoint(), login=Login(user="late", password="x"))
        grant = etcd.client.send(
            unprivileged, "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="late", role="root")
        )
        outcome: object = (await asyncio.gather(grant, return_exceptions=True))[0]
        assert isinstance(outcome, EtcdError) is (version != OLDEST_SOURCE_VERSION), outcome
        with pytest.raises(EtcdError, match="denied"):
            await etcd.client.get(etcd.anonymous(), b"a")


@pytest.mark.parametrize("token_type", ["simple", "jwt"])
async def test_client_logs_in_again_when_its_token_is_rejected(tmp_path: Path, version: str, token_type: str) -> None:
    (tmp_path / "key").write_text("signing key")
    provider = f"jwt,sign-method=HS256,priv-key={tmp_path}/key" if token_type == "jwt" else "simple"
    async with foreign_etcd(tmp_path, version, tls="server", flags=[f"--auth-token={provider}"]) as etcd:
        client = etcd.client
        assert not await client.is_auth_enabled(etcd.endpoint())
        await etcd.enable_auth()
        endpoint = etcd.endpoint()
        await client.put(endpoint, b"a", b"1")
        assert await client.is_auth_enabled(endpoint)
        first_token = client.token(endpoint)

        # This ends the user's simple tokens, and raises the revision that a JSON Web Token must have.
        change = rpc.AuthUserChangePasswordRequest(name="root", password=PASSWORD)
        await etcd.send("Auth/UserChangePassword", change)
        assert await asyncio.gather(*(client.get(endpoint, b"a") for _ in range(3))) == [b"1"] * 3
        assert client.token(endpoint) != first_token
        assert [block async for block in snapshot(endpoint, client.token(endpoint))]
        with pytest.raises(EtcdError):
            await anext(snapshot(endpoint))

        wrong = replace(endpoint, login=Login(user="root", password="wrong-password"))
        with pytest.raises(EtcdError, match="authentication failed") as raised:
            await client.get(wrong, b"a")
        assert "wrong-password" not in f"{wrong!r} {raised.value!r} {raised.value.detail}"
