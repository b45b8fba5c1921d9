"""The monitor, a backup and the recorder against a real etcd that the operator does not run."""

import asyncio
import contextlib
import shutil
import socket
from collections.abc import AsyncIterator
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path

import grpc
import pytest
from aetcd import rpc

from etcd_operator.agent.backup.save import Task, save
from etcd_operator.agent.catalog.selection import select_point
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import Progress
from etcd_operator.agent.continuous import recorder
from etcd_operator.agent.monitor.main import check
from etcd_operator.agent.replay.fetch import fetch
from etcd_operator.agent.replay.merging import MergeTarget
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.segments import read_recording
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.backup.etcd_access import address_of
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.helper.monitor import MonitorReport, MonitorTask
from etcd_operator.core.snapshot.database import CurrentKeys
from etcd_operator.core.store.continuous import RecorderTask
from etcd_operator.core.store.raft_position import RaftPosition
from etcd_operator.core.store.selection import Query
from integration.etcd_processes import OLDEST_SOURCE_VERSION, etcd_program, free_ports
from integration.foreign_etcd import (
    PASSWORD,
    TOKEN,
    ForeignEtcd,
    RawClient,
    TLSMode,
    foreign_etcd,
    grpc_proxy,
    run_program,
)
from integration.server_process import run_server
from integration.support import until
from localcluster import versions
from support.past import SYSTEM_NAMESPACE, stored_object

pytestmark = pytest.mark.slow


def monitor_task(etcd: ForeignEtcd, *urls: str) -> MonitorTask:
    connection = etcd.connection
    return MonitorTask(
        endpoints=urls or etcd.urls, certificate=connection.tls_folder, password=connection.password_folder
    )


async def check_once(task: MonitorTask) -> MonitorReport:
    async with EtcdClient() as client:
        return await check(task, client)


async def put(etcd: ForeignEtcd, key: bytes, value: bytes = b"value", member: int = 0) -> int:
    response = await etcd.client.send(etcd.endpoint(member), "KV/Put", rpc.PutRequest(key=key, value=value))
    return int(response.header.revision)


async def test_monitor_follows_the_member_list_and_changes_nothing(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path, size=3, tls="mutual", flags=["--quota-backend-bytes=100000000"]) as etcd:
        revision = await put(etcd, SYSTEM_NAMESPACE, stored_object("Namespace"))
        task = monitor_task(etcd, etcd.urls[0])
        report = await check_once(task)
        assert report.facts, report.message
        assert {member.url for member in report.facts.members} == set(etcd.urls)
        assert (report.facts.revision, report.facts.quota_bytes) == (revision, 100_000_000)
        assert report.facts.data_id
        assert (report.certificate_expiry or 0) > datetime.now(UTC).timestamp()

        await etcd.members[0].stop()
        task = replace(task, discovered_endpoints=etcd.urls[1:])

        async def has_quorum_without_the_given_member() -> bool:
            facts = (await check_once(task)).facts
            return facts is not None and facts.revision == revision

        await until(has_quorum_without_the_given_member)
        await etcd.members[1].stop()
        assert (await check_once(task)).reason == "NoQuorum"


@pytest.mark.parametrize("version", versions.ETCD_VERSIONS)
async def test_each_mistake_in_the_credentials_has_its_reason(tmp_path: Path, version: str) -> None:
    async with foreign_etcd(tmp_path, version, tls="server") as etcd:
        await etcd.send("Auth/UserAdd", rpc.AuthUserAddRequest(name="reader", password="reads"))
        await etcd.enable_auth()
        task = monitor_task(etcd)
        assert (await check_once(task)).facts
        (tmp_path / "empty").mkdir()
        for mistake, reason, advice in (
            (replace(task, password=""), "InvalidCredentials", "Set spec.passwordRef"),
            (replace(task, password=etcd.login_folder("root", "typo")), "InvalidCredentials", "rejected"),
            (replace(task, password=etcd.login_folder("reader", "reads")), "PermissionDenied", "role root"),
            (replace(task, password=str(tmp_path / "empty")), "InvalidCredentials", "keys username and password"),
            (replace(task, certificate="system"), "InvalidCredentials", "spec.tlsRef"),
        ):
            report = await check_once(mistake)
            assert (report.reason, advice in report.message) == (reason, True), report.message


async def test_token_from_before_a_restore_is_replaced_by_the_next_check(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path) as etcd, EtcdClient() as client:
        await etcd.enable_auth()
        snapshot, root = tmp_path / "snapshot.db", (f"--endpoints={etcd.urls[0]}", f"--user=root:{PASSWORD}")
        await run_program(etcd_program(etcd.version, "etcdctl"), *root, "snapshot", "save", str(snapshot))
        for _ in range(100):
            await put(etcd, b"key")
        assert (await check(monitor_task(etcd), client)).facts

        async with contextlib.aclosing(RawClient()) as etcd.client:
            await etcd.restore(snapshot)
        await check(monitor_task(etcd), client)  # The monitor reports a problem only if the next check has it too.
        report = await check(monitor_task(etcd), client)
        assert report.facts, report.message


async def back_up(etcd: ForeignEtcd, store: Folder, name: str, last: RaftPosition | None = None) -> RaftPosition:
    task = Task(
        name=name,
        backup_uid=name,
        namespace="ns",
        cluster="a",
        cluster_id=await etcd.cluster_id(),
        endpoints={address: address for address in map(address_of, etcd.urls)},
        is_managed=False,
        last_position=asdict(last) if last else None,
    )
    position = RaftPosition.find_in([(await save(task, store, etcd.client, Progress()))["raft_position"]])
    assert position
    return position


async def monitored_position(etcd: ForeignEtcd) -> RaftPosition:
    facts = (await check_once(monitor_task(etcd))).facts
    assert facts
    return RaftPosition(revision=facts.revision, max_index=facts.raft_index)


@pytest.mark.parametrize("version", versions.ETCD_VERSIONS)
@pytest.mark.parametrize(("bump", "later_writes"), [(0, 0), (0, 200), (10**9, 0), (10**9, 200)])
async def test_restore_with_the_old_token_is_noticed(
    tmp_path: Path, version: str, bump: int, later_writes: int
) -> None:
    store = Folder(tmp_path / "store")
    async with foreign_etcd(tmp_path, version) as etcd:
        for number in range(50):
            await put(etcd, b"kept-%d" % number)
        first = await back_up(etcd, store, "restored")
        await put(etcd, b"discarded")
        last = await back_up(etcd, store, "discarded", first)
        await fetch(store, "restored", tmp_path / "snapshot.db")
        async with contextlib.aclosing(RawClient()) as etcd.client:
            await etcd.restore(tmp_path / "snapshot.db", token=TOKEN, bump=bump)
            for _ in range(later_writes):
                revision = await put(etcd, b"new")
            if later_writes:
                await etcd.send("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
            assert not (await monitored_position(etcd)).can_follow(last)
            with pytest.raises(AgentError, match="etcd was restored or reinstalled"):
                await back_up(etcd, store, "refused", last)
            await asyncio.sleep(1)  # Manifests have times in seconds.
            await back_up(etcd, store, "without-etcd-backups")
    with pytest.raises(AgentError, match="Raft index decreased"):
        await select_point(Query(), store)


@pytest.mark.parametrize("version", versions.ETCD_VERSIONS)
async def test_maintenance_under_load_is_not_mistaken_for_a_restore(tmp_path: Path, version: str) -> None:
    store = Folder(tmp_path / "store")
    async with foreign_etcd(tmp_path, version, size=3) as etcd:

        async def write() -> None:
            while True:
                with contextlib.suppress(EtcdError):
                    await put(etcd, b"key")

        async def compact() -> None:
            await etcd.send("KV/Compact", rpc.CompactionRequest(revision=await put(etcd, b"key"), physical=True))

        async def restart() -> None:
            await etcd.stop()
            await etcd.start()

        last = await back_up(etcd, store, "first")
        steps = [compact, lambda: etcd.client.defragment(etcd.endpoint(), timeout=30), restart, *[compact] * 10]
        for number, step in enumerate(steps):
            await step()
            writers = [asyncio.create_task(write()) for _ in range(8)]
            try:
                assert (await monitored_position(etcd)).can_follow(last)
                last = await back_up(etcd, store, f"later-{number}", last)
            finally:
                for writer in writers:
                    writer.cancel()
                await asyncio.gather(*writers, return_exceptions=True)
    assert (await select_point(Query(), store))["name"].startswith("later-")


async def test_missing_client_certificate_is_reported(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path, tls="mutual") as etcd:
        (tmp_path / "ca").mkdir()
        shutil.copy(tmp_path / "client" / "ca.crt", tmp_path / "ca")
        report = await check_once(replace(monitor_task(etcd), certificate=str(tmp_path / "ca")))
        assert (report.facts, "spec.tlsRef" in report.message) == (None, True), report.message


async def test_endpoints_of_two_clusters_are_refused_unless_one_was_only_discovered(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path / "a") as first, foreign_etcd(tmp_path / "b") as second:
        assert (await check_once(monitor_task(first, *first.urls, *second.urls))).reason == "WrongEndpoints"
        facts = (await check_once(replace(monitor_task(first), discovered_endpoints=second.urls))).facts
        assert facts
        assert facts.cluster_id == await first.cluster_id()


@pytest.mark.parametrize("version", versions.ETCD_VERSIONS)
@pytest.mark.parametrize("flags", [(), ("--resolver-prefix=proxies", "--resolver-ttl=60")], ids=["plain", "registered"])
async def test_grpc_proxy_is_named_instead_of_a_lost_quorum(
    tmp_path: Path, version: str, flags: tuple[str, ...]
) -> None:
    async with foreign_etcd(tmp_path, version) as etcd:
        with grpc_proxy(etcd, *flags) as proxy:
            report = await check_once(monitor_task(etcd, proxy))
            assert (report.reason, f"{proxy} is an etcd grpc-proxy" in report.message) == ("WrongEndpoints", True)
            facts = (await check_once(monitor_task(etcd, proxy, *etcd.urls))).facts
            assert facts
            assert [member.url for member in facts.members] == list(etcd.urls)


async def test_lost_quorum_is_reported_beside_a_grpc_proxy(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path, size=2) as etcd:
        with grpc_proxy(etcd) as proxy:
            await etcd.members[1].stop()
            assert (await check_once(monitor_task(etcd, proxy, etcd.urls[0]))).reason == "NoQuorum"


async def test_old_etcd_is_refused(tmp_path: Path) -> None:
    async with foreign_etcd(tmp_path, OLDEST_SOURCE_VERSION) as etcd:
        report = await check_once(monitor_task(etcd))
        assert (report.reason, "3.5 or later" in report.message) == ("UnsupportedServer", True)


@pytest.mark.parametrize("has_status", [False, True])
async def test_server_that_is_not_etcd_is_refused(has_status: bool) -> None:
    """kine responds to Status with an etcd version, but without a cluster ID."""

    async def status(*_: object) -> bytes:
        return bytes(rpc.StatusResponse(version="3.5.13").SerializeToString())

    server, (port,) = grpc.aio.server(), free_ports(1)
    methods = {"Status": grpc.unary_unary_rpc_method_handler(status)} if has_status else {}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("etcdserverpb.Maintenance", methods)])
    server.add_insecure_port(f"127.0.0.1:{port}")
    await server.start()
    try:
        report = await check_once(MonitorTask(endpoints=(f"http://127.0.0.1:{port}",)))
    finally:
        await server.stop(None)
    assert (report.reason, "not etcd" in report.message) == ("UnsupportedServer", True)


@contextlib.asynccontextmanager
async def recording(etcd: ForeignEtcd, store: Folder, cluster_id: str, *urls: str) -> AsyncIterator[recorder.Recorder]:
    first, *others = map(address_of, urls or etcd.urls)
    task = RecorderTask(
        namespace="ns",
        schedule="auto",
        cluster="a",
        address=first,
        other_addresses=tuple(others),
        cluster_id=cluster_id,
        certificate=etcd.connection.tls_folder,
        password=etcd.connection.password_folder,
        interval_seconds=0.2,
    )
    running = recorder.Recorder(task, lambda: store)
    work = asyncio.create_task(running.run())

    async def has_result() -> bool:
        return bool(running.report().idle or running.report().problem)

    try:
        await until(has_result)
        yield running
    finally:
        work.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await work


@pytest.mark.parametrize(("tls", "flags"), [("none", ()), ("server", ("--auth-token-ttl=2",))])
async def test_backup_with_a_password_continues_through_a_killed_member(
    tmp_path: Path, tls: TLSMode, flags: tuple[str, ...]
) -> None:
    store = Folder(tmp_path / "store")
    async with foreign_etcd(tmp_path, size=3, tls=tls, flags=flags) as etcd:
        await etcd.enable_auth()
        cluster_id = await etcd.cluster_id()
        async with recording(etcd, store, cluster_id):
            await put(etcd, b"before")
            task = Task(
                name="base",
                backup_uid="u",
                namespace="ns",
                cluster="a",
                cluster_id=cluster_id,
                endpoints={address: address for address in map(address_of, etcd.urls)},
                certificate=etcd.connection.tls_folder,
                password=etcd.connection.password_folder,
            )
            await save(task, store, etcd.client, Progress())
            await etcd.members[0].stop()
            await until(lambda: etcd.has_quorum(1))
            revision = await put(etcd, b"after", member=1)

            async def is_stored() -> bool:
                return (await read_recording(store, "auto")).last_revision(f"ns.{cluster_id}") == revision

            await until(is_stored)
    point = await select_point(Query(), store)
    await fetch(store, "base", tmp_path / "latest.db", target=MergeTarget(revision=point["replayed_revision"]))
    with (tmp_path / "latest.db").open("rb") as file:
        assert set(CurrentKeys(file)) == {b"before", b"after"}


async def test_recorder_stores_nothing_of_another_cluster_at_the_same_address(tmp_path: Path) -> None:
    store = Folder(tmp_path / "store")
    async with foreign_etcd(tmp_path) as etcd, recording(etcd, store, "e1") as running:
        await put(etcd, b"key")
        assert await etcd.cluster_id() in running.report().problem
    assert (await read_recording(store, "auto")).spans == ()


async def test_recorder_watches_through_a_grpc_proxy(tmp_path: Path) -> None:
    store, (port,) = Folder(tmp_path / "store"), free_ports(1)

    def is_listening() -> bool:
        with socket.socket() as connection:
            return connection.connect_ex(("127.0.0.1", port)) == 0

    async with foreign_etcd(tmp_path) as etcd:
        cluster_id = await etcd.cluster_id()
        flags = (f"--endpoints={address_of(etcd.urls[0])}", f"--listen-addr=127.0.0.1:{port}")
        with run_server((str(etcd_program(etcd.version)), "grpc-proxy", "start", *flags), tmp_path, is_listening):
            async with recording(etcd, store, cluster_id, f"http://127.0.0.1:{port}") as running:
                revisions = [await put(etcd, b"key") for _ in range(5)]

                async def is_stored() -> bool:
                    return (await read_recording(store, "auto")).reach(f"ns.{cluster_id}", 1) == revisions[-1]

                await until(is_stored, seconds=10)
                assert running.report().problem == ""
