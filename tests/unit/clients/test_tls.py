"""Tests which certificates the clients that use Python's `ssl` accept, and how they describe the others."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from ipaddress import ip_network
from pathlib import Path
from typing import Any, cast

import aiohttp
import pytest
from aiohttp import test_utils, web

from etcd_operator.agent.restore.relay import Relay
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.errors import Unavailable
from etcd_operator.clients.kube.resources import NAMESPACES
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.core.problem import Problem
from etcd_operator.runtime.watches.watcher import Watcher
from support.certificates import ACCEPTED, REJECTED, Case
from unit.clients.kube.kubeconfigs import encoded, kubeconfig
from unit.controllers.binding.builders import binding
from unit.controllers.binding.fakes import secret
from unit.controllers.binding.kubeadm_world import CrashingKube, CrashPoint, Scenario
from unit.runtime.watch_session import open_watch_session

CAUSES = {
    "expired": "certificate has expired",
    "not yet valid": "certificate is not yet valid",
    "wrong name": "not valid for '127.0.0.1'",
    "no alternative name": "not valid for '127.0.0.1'",
    "client certificate": "certificate purpose",
    "unknown CA": "unable to get local issuer",
    "replaced CA": "unable to get local issuer",
    "unknown self-signed": "self.signed certificate",
}
#: Sends a request to a port, with the files that `serve` has written to a directory.
Client = Callable[[Path, int], Awaitable[None]]


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Give every Python the strictest defaults: the checks of 3.13, and only roots as trust anchors, as before 3.13."""
    create = ssl.create_default_context

    def create_strict(*args: Any, **options: Any) -> ssl.SSLContext:
        context = create(*args, **options)
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr("etcd_operator.clients.kube.connection.RELOAD_INTERVAL_SECONDS", 0)


@asynccontextmanager
async def serve(case: Case, folder: Path, server_name: str = "") -> AsyncIterator[int]:
    """Yield the port of a server that has no objects."""

    async def answer(request: web.BaseRequest) -> web.Response:
        return web.json_response({"kind": "Status", "reason": "NotFound"}, status=404)

    server = test_utils.RawTestServer(answer)
    await server.start_server(ssl=case.server_context())
    assert server.port
    cluster = {
        "server": f"https://127.0.0.1:{server.port}",
        "certificate-authority-data": encoded(case.trusted.cert_pem),
        "tls-server-name": server_name,
    }
    (folder / "kubeconfig").write_bytes(kubeconfig(cluster))
    case.write(folder)
    async with server:
        yield server.port


async def read_namespace(connection: Connection) -> None:
    try:
        assert await Kube(connection, retry_delays=()).get(NAMESPACES, None, "a") is None
    finally:
        await connection.close()


async def host_client(folder: Path, port: int) -> None:
    await read_namespace(await Connection.open())


async def reloaded_host_client(folder: Path, port: int) -> None:
    connection = await Connection.open()
    assert await connection.reload()
    await read_namespace(connection)


async def target_client(folder: Path, port: int) -> None:
    await read_namespace(Connection.from_kubeconfig((folder / "kubeconfig").read_bytes(), origin="a test"))


def new_watcher() -> Watcher:
    cache = WatchCache(cast(Kube, None))
    return Watcher(("EtcdCluster",), (), cache=cache, on_change=lambda key: None, on_list=lambda: None)


async def watch_client(folder: Path, port: int) -> None:
    login = await open_watch_session()
    async with login.aiohttp_session as session:
        assert (await session.get(login.server)).status == 404


async def relay_client(folder: Path, port: int) -> None:
    relay = Relay(token="uid", address="127.0.0.1", port=port, certificate=str(folder), host="127.0.0.1")
    assert await relay.get("a.json") is None


API_CLIENTS = (host_client, reloaded_host_client, target_client, watch_client)
CLIENTS = (*API_CLIENTS, relay_client)


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("name", ACCEPTED)
async def test_certificate_that_go_accepts_is_accepted(tmp_path: Path, client: Client, name: str) -> None:
    async with serve(ACCEPTED[name], tmp_path) as port:
        await client(tmp_path, port)


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("name", CAUSES)
async def test_rejection_names_its_cause(tmp_path: Path, client: Client, name: str) -> None:
    async with serve(REJECTED[name], tmp_path) as port:
        with pytest.raises((Unavailable, StoreError, aiohttp.ClientError), match=CAUSES[name]):
            await client(tmp_path, port)


@pytest.mark.parametrize("client", API_CLIENTS)
async def test_server_name_of_the_kubeconfig_is_verified(tmp_path: Path, client: Client) -> None:
    async with serve(REJECTED["wrong name"], tmp_path, "elsewhere.test") as port:
        await client(tmp_path, port)


@pytest.mark.slow
async def test_watches_log_the_cause(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with serve(REJECTED["expired"], tmp_path), asyncio.timeout(30):
        watcher = new_watcher()
        running = asyncio.create_task(watcher.run())
        try:
            while CAUSES["expired"] not in caplog.text:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        finally:
            watcher.stop()
            await running


@pytest.mark.parametrize("name", REJECTED)
async def test_binding_does_not_reveal_a_server_with_a_rejected_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    host = Scenario(monkeypatch=monkeypatch).host
    planes = ControlPlanes(cast(Kube, CrashingKube(host, CrashPoint())), [ip_network("127.0.0.0/8")])
    bound = binding(target={"kubeadm": {"kubeconfigRef": {"name": "admin"}}})
    async with serve(REJECTED[name], tmp_path):
        host.put("Secret", "admin", secret({"kubeconfig": (tmp_path / "kubeconfig").read_bytes()}))
        problem = await planes.observe(bound)
    closed_port = await planes.observe(bound)
    await planes.forget(bound.metadata.namespace, bound.metadata.name)
    assert isinstance(problem, Problem)
    assert problem == closed_port
