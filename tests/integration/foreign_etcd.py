"""Runs etcd clusters as a user would outside the operator: with flags, in any version, with or without TLS."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Literal

from aetcd import rpc

from etcd_operator.agent.common.credentials import Credentials
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id
from etcd_operator.core.migration.protocol import Connection
from etcd_operator.core.pki.issuing import generate_ca
from integration.etcd_processes import (
    NEWEST_ETCD_VERSION,
    MemberProcess,
    etcd_program,
    free_ports,
    issue_test_certificate,
)
from integration.server_process import run_server

TOKEN = "foreign"
PASSWORD = "correct-hörse"
TLSMode = Literal["none", "server", "mutual"]


class RawClient(EtcdClient):
    """Sends the requests that the operator never needs."""

    async def send(self, endpoint: Endpoint, method: str, request: Any) -> Any:
        """Call a method such as `KV/DeleteRange`, and return the parsed response."""
        response_type = getattr(rpc, type(request).__name__.replace("Request", "Response"))
        service, name = method.split("/")
        return await self._call(endpoint, service, name, request, response_type, 15.0)


@dataclass(slots=True)
class FlagMember(MemberProcess):
    """A member without a configuration file. Its peers use plain text."""

    flags: Sequence[str] = ()

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.ports[1]}"

    async def start(self, wrapper: Sequence[str] = ()) -> None:
        with self.log.open("ab") as log:
            program = etcd_program(self.version)
            self.process = await asyncio.create_subprocess_exec(*wrapper, program, *self.flags, stdout=log, stderr=log)


@dataclass(slots=True)
class ForeignEtcd:
    """A cluster, and the files with which a migration's pods connect to it."""

    folder: Path
    client: RawClient
    version: str
    tls: TLSMode
    members: list[FlagMember] = field(default_factory=list)
    has_password: bool = False

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(f"{'http' if self.tls == 'none' else 'https'}://{item.client_address}" for item in self.members)

    @property
    def connection(self) -> Connection:
        return Connection(
            endpoints=self.urls,
            tls_folder="" if self.tls == "none" else str(self.folder / "client"),
            password_folder=self.login_folder("root", PASSWORD) if self.has_password else "",
        )

    def login_folder(self, user: str, password: str) -> str:
        """Write the files of a password Secret, and return their directory."""
        folder = self.folder / f"login-{user}-{len(password)}"
        folder.mkdir(exist_ok=True)
        (folder / "username").write_text(user)
        (folder / "password").write_bytes(f"{password}\n".encode())
        return str(folder)

    def endpoint(self, index: int = 0) -> Endpoint:
        return Credentials.read(self.connection.tls_folder, self.connection.password_folder).endpoint(self.urls[index])

    async def send(self, method: str, request: Any) -> Any:
        return await self.client.send(self.endpoint(), method, request)

    async def cluster_id(self) -> str:
        return hex_id((await self.client.status(self.endpoint(), timeout=15)).cluster_id)

    def configure(self, size: int, flags: Sequence[str]) -> None:
        """Choose the ports, and write the certificates."""
        for index in range(size):
            (self.folder / f"m{index}").mkdir(parents=True)
            self.members.append(FlagMember(f"m{index}", self.folder / f"m{index}", self.version))
        tls_flags = self._write_certificates() if self.tls != "none" else []
        for member, url in zip(self.members, self.urls, strict=True):
            urls = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
            tuning = ("--heartbeat-interval=50", "--election-timeout=1000", "--bcrypt-cost=4")
            listener = f"--listen-peer-urls={member.peer_url}"
            member.flags = (*self._membership_flags(member), listener, *urls, *tuning, *tls_flags, *flags)

    def _membership_flags(self, member: FlagMember, token: str = TOKEN) -> list[str]:
        return [
            f"--name={member.name}",
            f"--data-dir={member.folder}/data",
            f"--initial-advertise-peer-urls={member.peer_url}",
            f"--initial-cluster={','.join(f'{item.name}={item.peer_url}' for item in self.members)}",
            f"--initial-cluster-token={token}",
        ]

    def _write_certificates(self) -> list[str]:
        ca = generate_ca("foreign", datetime.now(UTC))
        for side, name in (("server", "server"), ("client", "root")):
            leaf = issue_test_certificate(ca, name, server=side == "server")
            (self.folder / side).mkdir()
            (self.folder / side / "ca.crt").write_bytes(ca.cert_pem)
            if side == "server" or self.tls == "mutual":
                (self.folder / side / "tls.crt").write_bytes(leaf.cert_pem)
                (self.folder / side / "tls.key").write_bytes(leaf.key_pem)
        server = self.folder / "server"
        client_flags = ["--client-cert-auth", f"--trusted-ca-file={server}/ca.crt"] if self.tls == "mutual" else []
        return [f"--cert-file={server}/tls.crt", f"--key-file={server}/tls.key", *client_flags]

    async def start(self) -> None:
        """Start all members, and wait until each has a quorum."""
        await asyncio.gather(*(member.start() for member in self.members))
        async with asyncio.timeout(60):
            for index, member in enumerate(self.members):
                while not await self.has_quorum(index):
                    assert member.process
                    assert member.process.returncode is None, member.last_log()
                    await asyncio.sleep(0.05)

    async def has_quorum(self, index: int) -> bool:
        try:
            await self.client.alarms(self.endpoint(index))
        except EtcdError:
            return False
        return True

    async def stop(self) -> None:
        await asyncio.gather(*(member.stop() for member in self.members))

    async def restore(self, snapshot: Path, *, token: str = "restored", bump: int = 0) -> None:
        """Replace the data of all members. The cluster gets a new ID, unless the token is `TOKEN`."""
        await self.stop()
        for member in self.members:
            with contextlib.suppress(FileNotFoundError):
                (member.folder / "data").rename(member.folder / "previous")
            flags = self._membership_flags(member, token=token)
            flags += [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
            await run_program(etcd_program(self.version, "etcdutl"), "snapshot", "restore", str(snapshot), *flags)
        await self.start()

    async def enable_auth(self) -> None:
        """Add root with a password, and enable authentication."""
        await self.send("Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password=PASSWORD))
        await self.send("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="root"))
        await self.send("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        await self.send("Auth/AuthEnable", rpc.AuthEnableRequest())
        self.has_password = self.tls != "mutual"

    def anonymous(self) -> Endpoint:
        return replace(self.endpoint(), login=None)


async def run_program(program: Path, *arguments: str) -> None:
    """Run a program, and fail with its output unless it succeeds."""
    pipe, to_stdout = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(program, *arguments, stdout=pipe, stderr=to_stdout)
    output, _ = await process.communicate()
    assert process.returncode == 0, output.decode()


@contextlib.asynccontextmanager
async def foreign_etcd(
    folder: Path, version: str = NEWEST_ETCD_VERSION, *, size: int = 1, tls: TLSMode = "none", flags: Sequence[str] = ()
) -> AsyncIterator[ForeignEtcd]:
    """Yield a running cluster, and stop its members on exit."""
    async with contextlib.aclosing(RawClient()) as client:
        etcd = ForeignEtcd(folder, client, version, tls)
        etcd.configure(size, flags)
        try:
            await etcd.start()
            yield etcd
        finally:
            await etcd.stop()


@contextlib.contextmanager
def grpc_proxy(etcd: ForeignEtcd, *flags: str) -> Iterator[str]:
    """Yield the URL of an `etcd grpc-proxy` in front of a cluster without TLS."""
    (port,) = free_ports(1)
    folder = etcd.folder / f"proxy-{port}"
    folder.mkdir()

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    addresses = (f"--endpoints={','.join(etcd.urls)}", f"--listen-addr=127.0.0.1:{port}")
    with run_server([str(etcd_program(etcd.version)), "grpc-proxy", "start", *addresses, *flags], folder, is_listening):
        yield f"http://127.0.0.1:{port}"
