"""Runs the programs of a migration against real etcd."""

import asyncio
import contextlib
import itertools
import json
import os
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from aetcd import rpc

from etcd_operator.agent.backup import source as backup_source
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.migration import cluster, leases
from etcd_operator.agent.migration.check import check
from etcd_operator.agent.migration.cluster import open_client
from etcd_operator.agent.migration.copy import copy
from etcd_operator.agent.migration.lift import lift
from etcd_operator.agent.migration.verify import verify
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.reading import read_stored_snapshot, restorable_manifest
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.limits import MAX_DATA_BYTES
from etcd_operator.clients.etcd.snapshot import Block, snapshot
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import Alarm, AlarmKind, Endpoint
from etcd_operator.core.helper.protocol import STORE_VARIABLE, ErrorCode, Succeeded, parse_result
from etcd_operator.core.migration.protocol import (
    MIGRATION_TASK_VARIABLE,
    CheckReason,
    CheckResult,
    CheckTask,
    Connection,
    CopyResult,
    CopyTask,
    LeasesTask,
    LiftTask,
    MigrationTask,
    VerifyResult,
    VerifyTask,
    decode_result,
    encode_task,
)
from integration.etcd_processes import OLDEST_SOURCE_VERSION, SOURCE_VERSIONS, free_ports
from integration.foreign_etcd import PASSWORD, ForeignEtcd, TLSMode, foreign_etcd, grpc_proxy

FENCE_ID = fence_id("this migration")
FENCE = fence_alarm(FENCE_ID)
OTHER_FENCE = fence_alarm(fence_id("another migration"))
Request = tuple[str, Any]


@pytest.fixture
async def client() -> AsyncIterator[EtcdClient]:
    """The programs' client, which shares no connection or token with the test."""
    async with open_client() as opened:
        yield opened


@pytest.fixture
async def source(tmp_path: Path) -> AsyncIterator[ForeignEtcd]:
    async with foreign_etcd(tmp_path / "source") as etcd:
        yield etcd


@pytest.fixture
async def target(tmp_path: Path) -> AsyncIterator[ForeignEtcd]:
    async with foreign_etcd(tmp_path / "target") as etcd:
        yield etcd


async def copy_task(source: ForeignEtcd) -> CopyTask:
    return CopyTask(
        source=source.connection,
        source_cluster_id=await source.cluster_id(),
        fence_id=FENCE_ID,
        backup_name="copy",
        uid="uid",
        namespace="default",
        name="move",
    )


def lift_task(task: CopyTask) -> LiftTask:
    return LiftTask(source=task.source, source_cluster_id=task.source_cluster_id, fence_id=FENCE_ID)


def verify_task(task: CopyTask, target: ForeignEtcd, revision: int, empty_cluster_id: str = "1") -> VerifyTask:
    return VerifyTask(
        source=task.source,
        source_cluster_id=task.source_cluster_id,
        target=target.connection,
        empty_target_cluster_id=empty_cluster_id,
        fence_id=FENCE_ID,
        revision=revision,
    )


async def restore(target: ForeignEtcd, store: Folder) -> None:
    chunks = read_stored_snapshot(store, await restorable_manifest(store, "copy"))
    (target.folder / "snapshot.db").write_bytes(b"".join([chunk async for chunk in chunks]))
    await target.restore(target.folder / "snapshot.db")


def put(key: str, value: str = "1", lease: int = 0) -> Request:
    return "KV/Put", rpc.PutRequest(key=key.encode(), value=value.encode(), lease=lease)


def grant(lease_id: int, ttl: int = 600) -> Request:
    return "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease_id, TTL=ttl)


def add_user(name: str) -> Request:
    return "Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password="secret")


def add_role(name: str) -> Request:
    return "Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name)


def permit(role: str, key: bytes) -> Request:
    return "Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name=role, perm=rpc.Permission(key=key))


async def send_all(etcd: ForeignEtcd, requests: Sequence[Request]) -> None:
    for method, request in requests:
        await etcd.send(method, request)


@contextlib.contextmanager
def fails_with(code: ErrorCode, match: str | None = None) -> Any:
    with pytest.raises(AgentError, match=match) as raised:
        yield
    assert raised.value.code == code, raised.value


def reasons(result: CheckResult) -> tuple[list[str], list[str]]:
    return [item.reason for item in result.blockers], [item.reason for item in result.warnings]


@dataclass
class Writer:
    """Writes, compacts and lets leases expire through one member until the fence stops it."""

    etcd: ForeignEtcd
    index: int
    acknowledged: dict[bytes, int]

    async def run(self) -> None:
        client, endpoint = self.etcd.client, self.etcd.endpoint(self.index)
        for number in itertools.count():
            key = f"writer-{self.index}-{number}".encode()
            try:
                self.acknowledged[key] = await client.put(endpoint, key, key)
                if number % 10 == 0:
                    await client.send(endpoint, "KV/Compact", rpc.CompactionRequest(revision=self.acknowledged[key]))
                    await client.send(endpoint, *grant(0, ttl=2))
            except EtcdError as error:
                if error.kind == ErrorKind.CORRUPT:
                    return


@pytest.mark.slow
@pytest.mark.parametrize("version", SOURCE_VERSIONS)
async def test_copy_has_every_acknowledged_write_although_a_member_lags(
    tmp_path: Path, version: str, client: EtcdClient
) -> None:
    store = Folder(tmp_path / "store")
    target_version = "3.5.37" if version == OLDEST_SOURCE_VERSION else version
    async with (
        foreign_etcd(tmp_path / "source", version, size=3, tls="server") as source,
        foreign_etcd(tmp_path / "target", target_version, tls="mutual") as target,
    ):
        await send_all(
            source, [grant(7), put("locked", lease=7), add_user("app"), add_role("app"), permit("app", b"a")]
        )
        await source.enable_auth()
        checked = await check(CheckTask(source=replace(source.connection, endpoints=source.urls[:1])), client)
        assert reasons(checked) == ([], [])
        assert checked.facts
        assert set(checked.facts.endpoints) == set(source.urls), "the members' own addresses are discovered"
        assert (checked.facts.version, checked.facts.members, checked.facts.auth_enabled) == (version, 3, True)
        assert (checked.facts.keys, checked.facts.leases) == (1, 1)

        task = await copy_task(source)
        source.members[0].freeze()
        acknowledged: dict[bytes, int] = {}
        writers = asyncio.gather(*(Writer(source, index, acknowledged).run() for index in (1, 2)))
        async with asyncio.timeout(60):
            while len(acknowledged) < 50:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            copied = await copy(task, store, client, Progress())
            await writers
        assert copied.revision >= max(acknowledged.values())

        source.members[0].thaw()
        verifying = verify(verify_task(task, target, copied.revision, await target.cluster_id()), client, Progress())
        proof, _ = await asyncio.wait_for(asyncio.gather(verifying, restore(target, store)), 90)
        assert (proof.revision, proof.keys, proof.leases) == (copied.revision, copied.keys, copied.leases)
        assert proof.target_cluster_id == await target.cluster_id()
        page = await target.client.range(target.endpoint(), b"writer-", b"writer.", limit=100_000)
        assert acknowledged.items() <= {pair.key: pair.mod_revision for pair in page.pairs}.items()
        with pytest.raises(EtcdError, match="CORRUPT"):
            await target.client.put(target.endpoint(), b"a", b"1")

        await source.members[1].stop()
        await lift(lift_task(task), client)
        assert await source.client.put(source.endpoint(), b"a", b"1", timeout=15) > copied.revision
        assert await target.client.alarms(target.endpoint()) == (FENCE,)


async def test_snapshot_of_a_lagging_member_is_rejected(
    tmp_path: Path, source: ForeignEtcd, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A load balancer can send the stream to another member than the requests before it."""
    stale = [block async for block in snapshot(source.endpoint())]
    await send_all(source, [put("late")])

    async def stale_snapshot(*_: object) -> AsyncIterator[Block]:
        monkeypatch.undo()
        for block in stale:
            yield block

    monkeypatch.setattr(backup_source, "snapshot", stale_snapshot)
    store = Folder(tmp_path / "store")
    await copy(await copy_task(source), store, client, Progress())
    chunks = read_stored_snapshot(store, await restorable_manifest(store, "copy"))
    assert b"\x0a\x04late" in b"".join([chunk async for chunk in chunks])


async def test_copy_survives_a_lost_response_and_does_not_fence_twice(
    tmp_path: Path, source: ForeignEtcd, client: EtcdClient
) -> None:
    class LosesFirstResponse(EtcdClient):
        requests = 0

        async def raise_alarm(self, endpoint: Endpoint, alarm: Alarm, **options: Any) -> None:
            await super().raise_alarm(endpoint, alarm, **options)
            self.requests += 1
            if self.requests == 1:
                raise EtcdError(ErrorKind.TIMEOUT, "the request timed out")

    task, store = await copy_task(source), Folder(tmp_path / "store")
    async with LosesFirstResponse() as unlucky:
        first = await copy(task, store, unlucky, Progress())
    assert await copy(task, store, client, Progress()) == first

    await lift(lift_task(task), client)
    with fails_with(ErrorCode.FENCE_LIFTED):
        await copy(task, store, client, Progress())
    await send_all(source, [put("a")])
    await client.raise_alarm(source.endpoint(), FENCE)
    with fails_with(ErrorCode.SOURCE_CHANGED):
        await copy(task, store, client, Progress())


async def test_copy_that_cannot_succeed_does_not_fence(
    tmp_path: Path, source: ForeignEtcd, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    task, store = await copy_task(source), Folder(tmp_path / "store")
    (tmp_path / "file").touch()
    with fails_with(ErrorCode.STORE_ERROR):
        await copy(task, Folder(tmp_path / "file"), client, Progress())
    with monkeypatch.context() as patch, fails_with(ErrorCode.WRONG_CLUSTER):
        patch.setattr(cluster, "SOURCE_TIMEOUT_SECONDS", 1.0)
        await copy(replace(task, source_cluster_id="1"), store, client, Progress())
    await client.raise_alarm(source.endpoint(), OTHER_FENCE)
    with fails_with(ErrorCode.SOURCE_ALARM, "Another migration"):
        await copy(task, store, client, Progress())
    assert await client.alarms(source.endpoint()) == (OTHER_FENCE,)


async def test_lift_disarms_only_its_fence_on_its_cluster(
    source: ForeignEtcd, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    task = lift_task(await copy_task(source))
    for alarm in (FENCE, OTHER_FENCE):
        await client.raise_alarm(source.endpoint(), alarm)
    with monkeypatch.context() as patch, fails_with(ErrorCode.WRONG_CLUSTER):
        patch.setattr(cluster, "SOURCE_TIMEOUT_SECONDS", 1.0)
        await lift(replace(task, source_cluster_id="1"), client)
    assert FENCE in await client.alarms(source.endpoint())
    for _ in range(2):
        await lift(task, client)
        assert await client.alarms(source.endpoint()) == (OTHER_FENCE,)
    assert await client.is_write_blocked(source.endpoint())


#: The requests to the source and to the target, and the expected message. Only the last case changes the revision.
DIFFERENCES: tuple[tuple[list[Request], list[Request], str], ...] = (
    ([put("a", "1")], [put("a", "2")], "At least one key"),
    ([put("a")], [put("b")], "At least one key"),
    ([put("a"), put("b")], [put("b"), put("a")], "At least one key"),
    ([put("a"), put("b")], [put("a"), put("a")], "has 2 keys, but the target has 1"),
    ([put("a"), put("a")], [put("a"), put("b")], "has 1 keys, but the target has 2"),
    ([grant(1), put("a", lease=1)], [grant(1), put("a")], "At least one key"),
    ([grant(1)], [], "Lease 1 exists only on the source"),
    ([], [grant(1)], "Lease 1 exists only on the target"),
    ([grant(1, 600)], [grant(1, 300)], "TTL of 300"),
    ([add_user("app")], [], "User app"),
    ([add_role("app"), permit("app", b"a")], [add_role("app"), permit("app", b"b")], "Role app"),
    ([put("a")], [], "but the target is at revision"),
)


async def replace_content(etcd: ForeignEtcd, requests: Sequence[Request]) -> int:
    """Delete everything, send the requests, and fence the cluster. Return its revision."""
    client, endpoint = etcd.client, etcd.endpoint()
    await client.disarm(endpoint, FENCE)
    await etcd.send("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    for lease_id in await client.lease_ids(endpoint):
        await etcd.send("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease_id))
    for user in await client.user_names(endpoint):
        await etcd.send("Auth/UserDelete", rpc.AuthUserDeleteRequest(name=user))
    for role in await client.role_names(endpoint):
        await etcd.send("Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=role))
    await send_all(etcd, requests)
    await client.raise_alarm(endpoint, FENCE)
    return (await client.count(endpoint))[1]


async def test_verify_detects_each_difference(source: ForeignEtcd, target: ForeignEtcd, client: EtcdClient) -> None:
    task = await copy_task(source)
    revision = await replace_content(source, [put("a"), add_user("managed"), add_role("externaletcd.io/managed")])
    await replace_content(target, [put("a"), add_user("root"), add_role("more")])
    assert (await verify(verify_task(task, target, revision), client, Progress())).keys == 1

    for on_source, on_target, message in DIFFERENCES:
        revision = await replace_content(source, on_source)
        await replace_content(target, on_target)
        with fails_with(ErrorCode.VERIFICATION_FAILED, message):
            await verify(verify_task(task, target, revision), client, Progress())


async def test_verify_needs_both_fences(source: ForeignEtcd, target: ForeignEtcd, client: EtcdClient) -> None:
    task = verify_task(await copy_task(source), target, await replace_content(source, []))
    with fails_with(ErrorCode.TARGET_NOT_FENCED):
        await verify(task, client, Progress())
    with fails_with(ErrorCode.WRONG_CLUSTER, "leads to the source"):
        await verify(replace(task, target=source.connection), client, Progress())

    # The empty target is fenced and equals the empty source, but it is not the copy.
    await replace_content(target, [])
    waiting = asyncio.create_task(
        verify(replace(task, empty_target_cluster_id=await target.cluster_id()), client, Progress())
    )
    await asyncio.wait([waiting], timeout=0.5)
    await client.disarm(source.endpoint(), FENCE)
    with fails_with(ErrorCode.FENCE_LIFTED):
        await asyncio.wait_for(waiting, 15)


@pytest.mark.slow
async def test_live_leases_are_renewed_on_the_target(
    tmp_path: Path, source: ForeignEtcd, target: ForeignEtcd, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    held, abandoned = 1, 2
    await send_all(source, [grant(held, 4), grant(abandoned, 4), put("a", lease=held), put("b", lease=abandoned)])
    task, store = await copy_task(source), Folder(tmp_path / "store")
    lease_task = LeasesTask(
        source=task.source,
        source_cluster_id=task.source_cluster_id,
        target=target.connection,
        empty_target_cluster_id=await target.cluster_id(),
        fence_id=FENCE_ID,
    )

    async def hold() -> None:
        while True:
            await source.client.renew_lease(source.endpoint(), held, timeout=15)
            await asyncio.sleep(0.3)

    async with asyncio.timeout(90), asyncio.TaskGroup() as group:
        holder = group.create_task(hold())
        await copy(task, store, client, Progress())
        keeper = group.create_task(leases.keep_leases(lease_task, client))
        await restore(target, store)
        await target.client.disarm(target.endpoint(), FENCE)
        while await target.client.get(target.endpoint(), b"b"):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await asyncio.wait([keeper], timeout=2)
        assert await target.client.get(target.endpoint(), b"a")
        assert not keeper.done()

        with monkeypatch.context() as patch:
            patch.setattr(leases, "LEASE_RENEWAL_SECONDS", 0.1)
            await leases.keep_leases(lease_task, client)  # It ends although the lease is alive.
        holder.cancel()
        await keeper


async def test_check_reports_each_problem_and_changes_nothing(
    source: ForeignEtcd, target: ForeignEtcd, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcd_operator.agent.migration.check.CONNECT_RETRY_SECONDS", 0)
    await send_all(source, [put("/custom/pods/default/check"), put("/registry/namespaces/kube-system", "k8s\0uid-1")])
    await send_all(source, [put("/secret/namespaces/kube-system", "k8s:enc:aescbc:v1:key:...")])
    before = await client.hash_kv(source.endpoint())
    good = CheckTask(
        source=source.connection, target=target.connection, own_pod="default/other", kubernetes_uid="uid-1"
    )
    (closed,) = (f"http://127.0.0.1:{port}" for port in free_ports(1))

    def at(*urls: str) -> CheckTask:
        return replace(good, source=Connection(endpoints=urls))

    cases: tuple[tuple[CheckTask, list[str], list[str]], ...] = (
        (good, [], []),
        (at(closed), [CheckReason.SOURCE_UNREACHABLE], []),
        (at(source.urls[0].replace("http", "https")), [CheckReason.SOURCE_UNREACHABLE], []),
        (at(closed, *source.urls), [], [CheckReason.MEMBER_UNREACHABLE]),
        (at(*source.urls, *target.urls), [CheckReason.WRONG_ENDPOINTS], []),
        (replace(good, target_cluster_id=await source.cluster_id()), [CheckReason.WRONG_ENDPOINTS], []),
        (replace(good, target=Connection(endpoints=(closed,))), [CheckReason.TARGET_UNREACHABLE], []),
        (replace(good, own_pod="default/check"), [CheckReason.HOST_CLUSTER], []),
        (replace(good, kubernetes_uid="uid-2"), [CheckReason.WRONG_ENDPOINTS], []),
        (replace(good, kubernetes_prefix="/"), [CheckReason.WRONG_ENDPOINTS], []),
        (replace(good, kubernetes_prefix="secret/"), [], [CheckReason.KUBERNETES_CLUSTER_UNCONFIRMED]),
    )
    for task, blockers, warnings in cases:
        assert reasons(await check(task, client)) == (blockers, warnings), task
    assert await client.hash_kv(source.endpoint()) == before
    assert await client.alarms(source.endpoint()) == ()

    await client.raise_alarm(source.endpoint(), FENCE)
    assert reasons(await check(good, client)) == ([CheckReason.ALREADY_FENCED], [])
    await client.raise_alarm(source.endpoint(), Alarm(member_id=1, kind=AlarmKind.NOSPACE))
    assert reasons(await check(good, client)) == ([CheckReason.SOURCE_ALARM], [])


@pytest.mark.parametrize("version", SOURCE_VERSIONS)
async def test_source_with_authentication_needs_root(
    tmp_path: Path, version: str, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with foreign_etcd(tmp_path, version) as source:
        unneeded = replace(source.connection, password_folder=source.login_folder("root", PASSWORD))
        assert reasons(await check(CheckTask(source=unneeded), client)) == ([], [])
        await send_all(source, [add_user("app")])
        await source.enable_auth()
        task = await copy_task(source)
        for folder, reason in (
            ("", CheckReason.INVALID_CREDENTIALS),
            (source.login_folder("root", "wrong"), CheckReason.INVALID_CREDENTIALS),
            (source.login_folder("root", ""), CheckReason.INVALID_CREDENTIALS),
            (source.login_folder("app", "secret"), CheckReason.INVALID_CREDENTIALS),
        ):
            connection = replace(source.connection, password_folder=folder)
            assert reasons(await check(CheckTask(source=connection), client)) == ([reason], [])
        monkeypatch.setattr(cluster, "SOURCE_TIMEOUT_SECONDS", 1.0)
        with fails_with(ErrorCode.ETCD_ERROR, "denied"):
            await copy(replace(task, source=connection), Folder(tmp_path / "store"), client, Progress())
        assert await client.alarms(source.endpoint()) == ()


@pytest.mark.parametrize("version", SOURCE_VERSIONS)
@pytest.mark.parametrize(("tls", "token_type"), [("none", "jwt"), ("server", "simple"), ("mutual", "jwt")])
async def test_check_reports_how_clients_log_in(
    tmp_path: Path, version: str, tls: TLSMode, token_type: str, client: EtcdClient
) -> None:
    (tmp_path / "key").write_text("signing key")
    provider = f"jwt,sign-method=HS256,priv-key={tmp_path}/key" if token_type == "jwt" else "simple"
    async with foreign_etcd(tmp_path, version, tls=tls, flags=[f"--auth-token={provider}"]) as source:

        async def observe(password: str) -> tuple[bool, str | None]:
            folder = source.login_folder("root", password) if password else ""
            result = await check(CheckTask(source=replace(source.connection, password_folder=folder)), client)
            assert result.facts, result.blockers
            return result.facts.requires_certificate, result.facts.token_type

        assert await observe(PASSWORD) == (tls == "mutual", None)
        await source.enable_auth()
        assert await observe(PASSWORD) == (tls == "mutual", token_type)
        if tls == "mutual":
            assert await observe("") == await observe("wrong") == (True, None)
        if tls == "server":  # The migration has a certificate that the source does not ask for.
            for name in ("tls.crt", "tls.key"):
                (tmp_path / "client" / name).write_bytes((tmp_path / "server" / name).read_bytes())
            assert await observe(PASSWORD) == (False, token_type)


@pytest.mark.slow
@pytest.mark.parametrize("version", SOURCE_VERSIONS)
async def test_check_reports_the_largest_value_and_the_last_compaction(
    tmp_path: Path, version: str, client: EtcdClient
) -> None:
    async with foreign_etcd(tmp_path, version, flags=["--max-request-bytes=3145728"]) as source:

        async def observe() -> tuple[int, int, bool]:
            facts = (await check(CheckTask(source=source.connection), client)).facts
            assert facts
            return facts.largest_pair_bytes, facts.compacted_revision, facts.is_compacted_by_kubernetes

        assert await observe() == (0, 0, False)
        await send_all(source, [put(f"/a/{number}") for number in range(300)])
        await source.send("KV/Put", rpc.PutRequest(key=b"/z", value=bytes(2**21)))
        assert await observe() == (2**21 + 2, 0, False)
        await source.send("KV/Compact", rpc.CompactionRequest(revision=200))
        await source.send("KV/Put", rpc.PutRequest(key=b"compact_rev_key", value=b"200"))
        assert await observe() == (2**21 + 2, 200, True)


@pytest.mark.parametrize("version", SOURCE_VERSIONS)
async def test_grpc_proxy_is_named_as_a_wrong_endpoint(tmp_path: Path, client: EtcdClient, version: str) -> None:
    async with foreign_etcd(tmp_path, version) as source:
        with grpc_proxy(source) as proxy:
            for endpoints in ((proxy,), (*source.urls, proxy)):
                result = await check(CheckTask(source=Connection(endpoints=endpoints)), client)
                assert reasons(result) == ([CheckReason.WRONG_ENDPOINTS], [])
                assert f"{proxy} is an etcd grpc-proxy" in result.blockers[0].message


@pytest.mark.slow
async def test_source_without_quorum_is_blocked(tmp_path: Path, client: EtcdClient) -> None:
    async with foreign_etcd(tmp_path, size=2) as source:
        await source.members[1].stop()
        assert reasons(await check(CheckTask(source=source.connection), client)) == ([CheckReason.NO_QUORUM], [])


async def run_agent(task: MigrationTask, folder: Path, **variables: str) -> dict[str, Any]:
    """Run a program as its container does, and return its result."""
    store = json.dumps({"kind": "volume", "folder": str(folder / "store")})
    environment = {**os.environ, **variables, MIGRATION_TASK_VARIABLE: encode_task(task), STORE_VARIABLE: store}
    environment.pop("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", None)
    command = (sys.executable, "-m", "etcd_operator.agent", task.subcommand, f"--result={folder}/result")
    pipe, to_stdout = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(*command, env=environment, stdout=pipe, stderr=to_stdout)
    output = (await process.communicate())[0].decode()
    print(output)
    assert PASSWORD not in output
    outcome = parse_result((folder / "result").read_text())
    assert isinstance(outcome, Succeeded), output
    return outcome.result


@pytest.mark.slow
async def test_programs_migrate_large_values_with_the_system_roots(tmp_path: Path) -> None:
    flags = [f"--max-request-bytes={2 * MAX_DATA_BYTES}"]
    async with (
        foreign_etcd(tmp_path / "source", tls="server", flags=flags) as source,
        foreign_etcd(tmp_path / "target", tls="mutual") as target,
    ):
        for batch in range(25):
            puts = [rpc.RequestOp(request_put=put(f"{batch:02}-{number}")[1]) for number in range(120)]
            await source.send("KV/Txn", rpc.TxnRequest(success=puts))
        await send_all(source, [put("10-huge", "x" * (MAX_DATA_BYTES + 1)), put("20-large", "x" * 1_000_000)])
        await source.enable_auth()
        roots = {"SSL_CERT_FILE": str(source.folder / "client" / "ca.crt")}
        task = replace(await copy_task(source), source=replace(source.connection, tls_folder=""))

        checked = decode_result(CheckResult, await run_agent(CheckTask(source=task.source), tmp_path, **roots))
        assert checked
        assert reasons(checked) == ([], [])
        copied = decode_result(CopyResult, await run_agent(task, tmp_path, **roots))
        assert copied
        await restore(target, Folder(tmp_path / "store"))
        proof = decode_result(
            VerifyResult, await run_agent(verify_task(task, target, copied.revision), tmp_path, **roots)
        )
        assert proof
        assert proof.keys == 3002
        lease_task = LeasesTask(
            source=task.source,
            source_cluster_id=task.source_cluster_id,
            target=target.connection,
            empty_target_cluster_id="1",
            fence_id=FENCE_ID,
        )
        await run_agent(lease_task, tmp_path, **roots)
        await run_agent(lift_task(task), tmp_path, **roots)
        assert await source.client.alarms(source.endpoint()) == ()


async def test_source_is_fenced_only_while_the_target_is(
    source: ForeignEtcd, target: ForeignEtcd, client: EtcdClient, tmp_path: Path
) -> None:
    task, store = replace(await copy_task(source), target=target.connection), Folder(tmp_path / "store")
    with fails_with(ErrorCode.TARGET_NOT_FENCED):
        await copy(task, store, client, Progress())
    assert await source.client.alarms(source.endpoint()) == ()
    await target.client.raise_alarm(target.endpoint(), FENCE)
    await copy(task, store, client, Progress())
    assert await source.client.alarms(source.endpoint()) == (FENCE,)
