"""Tests for the credentials and the supervision of the watches, and for mapping events to keys by untrusted labels."""

import asyncio
import ssl
import threading
import time
from datetime import timedelta
from pathlib import Path

import aiohttp
import kopf
import pytest
from aiohttp import test_utils, web

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.resources import SECRETS
from etcd_operator.core.kube.names import CLIENT_CLUSTER, CLIENT_NAMESPACE, CLUSTER_LABEL
from etcd_operator.core.pki.issuing import issue
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.watches import workarounds
from etcd_operator.runtime.watches.watcher import Watcher
from etcd_operator.runtime.watches.workarounds import Activity, WatchError
from unit.clients.kube.kubeconfigs import CA, CLUSTER, NOW, OTHER, encoded, kubeconfig
from unit.runtime.watch_session import NO_API, new_feed, open_watch_session

A = Key("EtcdCluster", "ns", "a")


async def keys_of(labels: dict[str, str], namespaces: tuple[str, ...]) -> list[Key]:
    keys: list[Key] = []
    metadata = {"name": "s", "namespace": "x", "labels": labels, "resourceVersion": "1"}
    new_feed(namespaces, keys).put(SECRETS, {"metadata": metadata})
    await asyncio.sleep(0)
    return keys


@pytest.mark.parametrize(
    ("labels", "namespaces", "expected"),
    [
        pytest.param({CLUSTER_LABEL: "a"}, (), [Key("EtcdCluster", "x", "a")], id="in its own namespace"),
        pytest.param({CLIENT_CLUSTER: "a", CLIENT_NAMESPACE: "ns"}, (), [A], id="a client's copy"),
        pytest.param({CLIENT_CLUSTER: "a", CLIENT_NAMESPACE: "ns"}, ("ns", "x"), [A], id="watched namespace"),
        pytest.param({CLIENT_CLUSTER: "a", CLIENT_NAMESPACE: "ns"}, ("x",), [], id="unwatched namespace"),
        pytest.param({CLIENT_CLUSTER: "a"}, (), [], id="copy without an owner"),
        pytest.param({CLIENT_CLUSTER: "a", CLIENT_NAMESPACE: ""}, (), [], id="copy without a source namespace"),
        pytest.param({}, (), [], id="no labels"),
    ],
)
def test_labels_map_to_cluster_key(labels: dict[str, str], namespaces: tuple[str, ...], expected: list[Key]) -> None:
    assert asyncio.run(keys_of(labels, namespaces)) == [Key("Secret", "x", "s"), *expected]


async def test_new_client_certificate_is_used_after_401(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def authenticate(request: web.BaseRequest) -> web.Response:
        subject = request.get_extra_info("peercert")["subject"]
        return web.Response(status=200 if (("commonName", "other"),) in subject else 401)

    serving = issue(
        CA,
        common_name="api",
        now=NOW,
        lifetime=timedelta(days=1),
        ip_addresses=("127.0.0.1",),
        server=True,
        client=False,
    )
    (tmp_path / "server.pem").write_bytes(serving.cert_pem + serving.key_pem)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=CA.cert_pem.decode())
    tls.load_cert_chain(tmp_path / "server.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    server = test_utils.RawTestServer(authenticate)
    await server.start_server(ssl=tls)
    url = f"https://127.0.0.1:{server.port}"
    config = tmp_path / "kubeconfig"
    config.write_bytes(kubeconfig({**CLUSTER, "server": url}))
    monkeypatch.setenv("KUBECONFIG", str(config))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr("etcd_operator.clients.kube.connection.RELOAD_INTERVAL_SECONDS", 0)
    login = await open_watch_session()

    renewed = {"client-certificate-data": encoded(OTHER.cert_pem), "client-key-data": encoded(OTHER.key_pem)}
    config.write_bytes(kubeconfig({**CLUSTER, "server": url}, renewed))
    async with server, login.aiohttp_session as session:
        with pytest.raises(aiohttp.ClientConnectionError, match="401"):
            await session.get(url)
        assert (await session.get(url)).status == 200


@pytest.fixture
async def impatient_watcher(monkeypatch: pytest.MonkeyPatch) -> Watcher:
    """A watcher that gives up on Kopf after five heartbeats of 10 ms without a request."""
    monkeypatch.setattr(workarounds, "HEARTBEAT_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(workarounds, "MAX_IDLE_HEARTBEATS", 5)
    return Watcher(("EtcdCluster",), (), cache=WatchCache(NO_API), on_change=lambda key: None, on_list=lambda: None)


async def test_watches_continue_after_the_process_was_suspended(
    impatient_watcher: Watcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run_with_a_pause(**_: object) -> None:
        time.sleep(0.1)  # noqa: ASYNC251 - stops the event loop, as SIGSTOP would
        await asyncio.sleep(0.015)

    monkeypatch.setattr(kopf, "operator", run_with_a_pause)
    await impatient_watcher.run()


async def test_stuck_kopf_is_reported_without_a_traceback_of_its_thread(
    impatient_watcher: Watcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads: list[threading.Thread] = []
    uncaught: list[threading.ExceptHookArgs] = []

    async def hang(**_: object) -> None:
        threads.append(threading.current_thread())
        await asyncio.Event().wait()

    monkeypatch.setattr(kopf, "operator", hang)
    monkeypatch.setattr(threading, "excepthook", uncaught.append)
    with pytest.raises(WatchError, match="did not exit"):
        await impatient_watcher.run()
    await asyncio.to_thread(threads[0].join)
    assert not uncaught


async def test_silent_watch_counts_as_activity_until_it_is_closed() -> None:
    async def stream(request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await finished.wait()
        return response

    finished = asyncio.Event()
    activity = Activity()
    async with test_utils.RawTestServer(stream) as server, aiohttp.ClientSession(middlewares=[activity.track]) as http:
        async with http.get(server.make_url("/")):
            assert [activity.check(), activity.check()] == [True, True]
        assert not activity.check()
        finished.set()


async def test_throttled_watches_count_as_active() -> None:
    async def throttle(_: web.BaseRequest) -> web.Response:
        return web.Response(status=429, headers={"Retry-After": "30"})

    activity = Activity()
    middlewares = [activity.track]
    async with test_utils.RawTestServer(throttle) as server, aiohttp.ClientSession(middlewares=middlewares) as http:
        (await http.get(server.make_url("/"))).close()
    assert [activity.check(), activity.check()] == [True, True]
