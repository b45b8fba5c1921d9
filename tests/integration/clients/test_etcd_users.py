"""Tests the operator's requests for users and roles, and the etcd behavior that access control relies on."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from pathlib import Path

import grpc.aio
import pytest
from aetcd import rpc

from etcd_operator.clients.etcd import limits
from etcd_operator.clients.etcd.auth import check_password, read_auth_store
from etcd_operator.clients.etcd.client import open_channel
from etcd_operator.clients.etcd.keyspace import StorageConfig, check_read_access, compare_keyspaces
from etcd_operator.core.etcd.auth import (
    Access,
    AuthStore,
    PasswordCheck,
    Permission,
    changes_to_disable,
    changes_to_enforce,
)
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, Login, TLSIdentity
from integration.etcd_processes import VERSIONS, LocalEtcd, issue_test_certificate, local_etcd

pytestmark = pytest.mark.parametrize("version", VERSIONS)

WEB = {"web": frozenset({Permission.for_prefix("/web/", Access.READ_WRITE)})}


@pytest.fixture
async def etcd(tmp_path: Path, version: str) -> AsyncIterator[LocalEtcd]:
    async with local_etcd(tmp_path, version) as opened:
        await opened.bootstrap(1)
        yield opened


def endpoint_of(etcd: LocalEtcd, user: str) -> Endpoint:
    leaf = issue_test_certificate(etcd.client_ca, user, server=False)
    return replace(
        etcd.endpoint("m0"), tls=TLSIdentity(ca=etcd.client_ca.cert_pem, cert=leaf.cert_pem, key=leaf.key_pem)
    )


async def read_store(etcd: LocalEtcd) -> AuthStore:
    root = etcd.endpoint("m0")
    return await read_auth_store(etcd.client, root, await etcd.client.auth_status(root), lambda user: user == "web")


async def enforce(etcd: LocalEtcd, wanted: Mapping[str, frozenset[Permission]]) -> None:
    """Send the changes, and assert that none remains."""
    store = await read_store(etcd)
    for change in changes_to_enforce(store, wanted, store.roles):
        await etcd.client.change_auth(etcd.endpoint("m0"), change)
    store = await read_store(etcd)
    assert changes_to_enforce(store, wanted, store.roles) == []


async def may(etcd: LocalEtcd, endpoint: Endpoint, key: str, *, write: bool = False) -> bool:
    try:
        await (etcd.client.put(endpoint, key.encode(), b"v") if write else etcd.client.get(endpoint, key.encode()))
    except EtcdError as error:
        if error.kind != ErrorKind.AUTH:
            raise
        return False
    return True


async def test_users_are_confined_to_their_permissions_until_authentication_is_disabled(etcd: LocalEtcd) -> None:
    web, audit = endpoint_of(etcd, "web"), endpoint_of(etcd, "audit")
    await enforce(etcd, {**WEB, "audit": frozenset({Permission.for_prefix("", Access.READ)})})
    assert await may(etcd, web, "/web/\U0010ffff", write=True)
    assert not any([await may(etcd, web, key) for key in ("/web", "/web0", "/webhooks")])
    assert all([await may(etcd, audit, key) for key in ("\0", "/web/a", "\U0010ffff")])
    assert not await may(etcd, audit, "/web/a", write=True)

    await enforce(etcd, {"web": frozenset({Permission.for_prefix("/web/", Access.READ)})})
    assert await may(etcd, web, "/web/a")
    assert not await may(etcd, web, "/web/a", write=True)
    assert not await may(etcd, audit, "/web/a")

    store = await read_store(etcd)
    for change in changes_to_disable(store, store.roles):
        await etcd.client.change_auth(etcd.endpoint("m0"), change)
    assert await may(etcd, audit, "/web/a", write=True)
    assert set((await read_store(etcd)).users) == {"root"}


async def test_status_reveals_every_drift_and_foreign_users_survive_its_correction(etcd: LocalEtcd) -> None:
    await etcd.etcdctl("user", "add", "kamaji", "--no-password")
    await enforce(etcd, WEB)
    root = etcd.endpoint("m0")
    for command in (
        "role grant-permission externaletcd.io/web read /other",
        "user grant-role web root",
        "role delete externaletcd.io/web",
        "user delete web",
        "auth disable",
    ):
        before = await etcd.client.auth_status(root)
        await etcd.etcdctl(*command.split())
        assert await etcd.client.auth_status(root) != before, command
        await enforce(etcd, WEB)
        assert not await may(etcd, endpoint_of(etcd, "web"), "/other"), command
    assert await etcd.client.user_names(root) == {"root", "web", "kamaji"}


async def test_password_is_added_changed_and_removed(etcd: LocalEtcd) -> None:
    root = etcd.endpoint("m0")
    await enforce(etcd, WEB)

    async def check(password: str) -> PasswordCheck:
        return await check_password(etcd.client, root, Login(user="web", password=password))

    for password in ("first", "é" * 36, ""):
        store = replace(await read_store(etcd), passwords={"web": await check(password)})
        for change in changes_to_enforce(store, WEB, store.roles, {"web": password}):
            await etcd.client.change_auth(root, change)
        assert await check(password) is (PasswordCheck.ACCEPTED if password else PasswordCheck.NO_PASSWORD)
        assert await check("") is not PasswordCheck.ACCEPTED
        assert await may(etcd, endpoint_of(etcd, "web"), "/web/a")


async def test_empty_password_of_root_is_disabled(etcd: LocalEtcd) -> None:
    root, login = etcd.endpoint("m0"), Login(user="root", password="")
    await etcd.client._call(root, "Auth", "UserAdd", rpc.AuthUserAddRequest(name="root"), rpc.AuthUserAddResponse, 5.0)
    await enforce(etcd, {})
    store = replace(await read_store(etcd), passwords={"root": await check_password(etcd.client, root, login)})
    (change,) = changes_to_enforce(store, {}, ())
    await etcd.client.change_auth(root, change)
    assert await check_password(etcd.client, root, login) is PasswordCheck.REJECTED


async def test_reading_changes_no_revision_and_works_without_space(etcd: LocalEtcd) -> None:
    root = etcd.endpoint("m0")
    alarm = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=1, alarm=rpc.NOSPACE)
    await etcd.client._call(root, "Maintenance", "Alarm", alarm, rpc.AlarmResponse, 5.0)
    await enforce(etcd, WEB)
    assert (await read_store(etcd)).status == (await read_store(etcd)).status
    assert (await etcd.client.status(root)).revision == 1


async def test_checks_of_a_binding_work_with_confined_certificates(etcd: LocalEtcd) -> None:
    await enforce(etcd, {**WEB, "new": frozenset({Permission.for_prefix("/new/", Access.READ_WRITE)})})
    current, desired = (
        StorageConfig(servers=(etcd.members["m0"].client_url,), tls=endpoint_of(etcd, user).tls, prefix=f"/{user}")
        for user in ("web", "new")
    )
    assert not any((await check_read_access(etcd.client, desired)).values())
    comparison = await compare_keyspaces(etcd.client, current=current, desired=desired, timeout_seconds=10)
    assert (comparison.problem, comparison.before) == ("", comparison.target)


async def test_only_root_may_compact(etcd: LocalEtcd) -> None:
    await enforce(etcd, {"web": frozenset({Permission.for_prefix("", Access.READ_WRITE)})})
    request = rpc.CompactionRequest(revision=1)
    with pytest.raises(EtcdError, match="permission denied"):
        await etcd.client._call(endpoint_of(etcd, "web"), "KV", "Compact", request, rpc.CompactionResponse, 5.0)


async def test_watch_of_a_deleted_user_ends_only_with_a_restart(etcd: LocalEtcd) -> None:
    await enforce(etcd, WEB)
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/web/a"))
    async with open_channel(endpoint_of(etcd, "web"), grpc.aio, max_bytes=4096) as channel, asyncio.timeout(30):
        watch = rpc.WatchStub(channel).Watch()
        await watch.write(request)
        assert not (await watch.read()).canceled

        await enforce(etcd, {})
        await etcd.client.put(etcd.endpoint("m0"), b"/web/a", b"leaked")
        assert (await watch.read()).events[0].kv.value == b"leaked"

        await etcd.members["m0"].stop()
        with pytest.raises(grpc.aio.AioRpcError):
            await watch.read()
        await etcd.members["m0"].start()
        await etcd.wait_until_healthy()
        watch = rpc.WatchStub(channel).Watch(wait_for_ready=True)
        await watch.write(request)
        assert "permission denied" in (await watch.read()).cancel_reason


async def test_oversized_store_is_refused(etcd: LocalEtcd, monkeypatch: pytest.MonkeyPatch) -> None:
    await enforce(etcd, WEB)
    for limit, message in (("MAX_AUTH_STORE_BYTES", "too much data"), ("MAX_MANAGED_USERS", "more than 1 users")):
        monkeypatch.setattr(limits, limit, 1)
        with pytest.raises(EtcdError, match=message):
            await read_store(etcd)
