"""Tests the etcd behavior that the operator relies on when authentication is enabled.

`test_backup_verification.py` and `test_restore_staging.py` cover backups, test restores, and rollbacks with it enabled.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeVar

import pytest

from etcd_operator.clients.etcd.probe import fetch_key_hashes, probe_members
from etcd_operator.controllers.cluster.observe.identity import IdentityCache
from etcd_operator.controllers.cluster.resources.stateful_set import STANDALONE_READINESS_PATH
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, TLSIdentity
from integration.agent.helpers import start_recovered_member, wait_for_startup_probe
from integration.etcd_processes import VERSIONS, LocalEtcd, MemberProcess, issue_test_certificate, local_etcd

T = TypeVar("T")

pytestmark = pytest.mark.parametrize("version", VERSIONS)


@pytest.fixture
async def etcd(tmp_path: Path, version: str) -> AsyncIterator[LocalEtcd]:
    """One member with authentication enabled. The client presents the operator's own certificate."""
    async with local_etcd(tmp_path, version) as opened:
        opened.identity = IdentityCache().signed_by(opened.client_ca, opened.client_ca.cert_pem, datetime.now(UTC))
        await opened.bootstrap(1)
        await opened.enable_auth()
        yield opened


async def retry(request: Callable[[], Awaitable[T]], *transient: ErrorKind) -> T:
    async with asyncio.timeout(30):
        while True:
            try:
                return await request()
            except EtcdError as error:
                if error.kind not in transient:
                    raise
            await asyncio.sleep(0.1)


async def wait_for_probe(member: MemberProcess, path: str) -> None:
    await wait_for_startup_probe([f"--listen-metrics-urls=http://127.0.0.1:{member.ports[2]}"], path)


@pytest.mark.slow
async def test_operator_can_change_membership(etcd: LocalEtcd) -> None:
    client = etcd.client
    first = etcd.endpoint("m0")
    joiner = etcd.add("m1")
    second = etcd.endpoint("m1")

    added, _ = await client.member_add(first, (joiner.peer_url,))
    joiner.write(etcd.tls, initial_cluster=etcd.urls(), state="existing")
    await joiner.start()
    assert (await retry(lambda: client.status(second), ErrorKind.REFUSED, ErrorKind.TIMEOUT)).is_learner
    await retry(lambda: client.member_promote(first, added.id), ErrorKind.LEARNER_NOT_READY)
    await wait_for_probe(joiner, "/readyz")
    await client.move_leader(first, added.id)
    assert await etcd.leader() == "m1"

    first_id = (await client.status(first)).member_id
    remaining = await retry(lambda: client.member_remove(second, first_id), ErrorKind.UNHEALTHY_CLUSTER)
    assert [member.id for member in remaining.members] == [added.id]


async def test_operator_can_run_maintenance(etcd: LocalEtcd) -> None:
    endpoint = etcd.endpoint("m0")
    await etcd.etcdctl("put", "key", "value")
    await etcd.client.commit(endpoint)  # Raises and disarms an alarm.
    await etcd.client.write_nothing(endpoint)
    await etcd.client.defragment(endpoint)
    assert await etcd.client.alarms(endpoint) == ()
    assert await etcd.client.count(endpoint) == (1, 2)
    assert (await fetch_key_hashes(etcd.client, etcd.endpoints(), 2, size_bytes=0)).keys() == {"m0"}


async def test_root_cannot_lose_its_permissions_while_auth_is_enabled(etcd: LocalEtcd) -> None:
    await etcd.etcdctl("role", "add", "root")
    for command in ("user delete root", "role delete root", "user revoke-role root root"):
        with pytest.raises(RuntimeError, match="invalid auth management"):
            await etcd.etcdctl(*command.split())

    await etcd.etcdctl("auth", "disable")
    await etcd.etcdctl("user", "delete", "root")
    with pytest.raises(RuntimeError, match="root user does not exist"):
        await etcd.etcdctl("auth", "enable")
    assert await etcd.client.hash_kv(etcd.endpoint("m0"))


async def test_requests_of_other_users_are_definitely_denied(etcd: LocalEtcd) -> None:
    await etcd.etcdctl("user", "add", "unprivileged", "--no-password")
    client = etcd.client
    for user in ("unknown", "unprivileged"):
        leaf = issue_test_certificate(etcd.client_ca, user, server=False)
        identity = TLSIdentity(ca=etcd.client_ca.cert_pem, cert=leaf.cert_pem, key=leaf.key_pem)
        endpoint = replace(etcd.endpoint("m0"), tls=identity)
        results = await asyncio.gather(
            client.member_add(endpoint, ("https://127.0.0.1:1",)),
            client.member_remove(endpoint, 1),
            client.member_promote(endpoint, 1),
            client.move_leader(endpoint, 1),
            client.write_nothing(endpoint),
            client.defragment(endpoint),
            fetch_key_hashes(client, {"m0": endpoint}, 0, size_bytes=0),
            return_exceptions=True,
        )
        for result in results:
            assert isinstance(result, EtcdError), results
            assert (result.kind, result.uncertain) == (ErrorKind.AUTH, False), results


async def test_recovery_pod_becomes_ready_although_clients_without_tls_are_denied(etcd: LocalEtcd) -> None:
    await etcd.members["m0"].stop()
    recovered = await start_recovered_member(etcd, etcd.members["m0"], "recovered")
    await wait_for_probe(recovered, STANDALONE_READINESS_PATH)

    answers = await probe_members(etcd.client, {"m0": Endpoint(address=recovered.client_address)})
    error = answers["m0"].error
    assert error is not None
    assert error.kind == ErrorKind.AUTH
    assert "user name is empty" in error.original_message
