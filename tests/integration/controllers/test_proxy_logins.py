"""The endpoint for password logins, with the real HAProxy in front of a real member."""

import asyncio
import contextlib
import json
import os
import re
import signal
import ssl
from base64 import b64encode
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import aiohttp
import grpc.aio
import pytest
from aetcd import rpc

from etcd_operator.controllers.cluster.resources.haproxy import (
    AUTH_CONFIRMATION_SECONDS,
    HALF_CLOSED_SECONDS,
    PUBLIC_KEY_FILE,
)
from etcd_operator.controllers.cluster.resources.login_filter import (
    LOGIN_PERIOD_SECONDS,
    MAX_GUESSES,
    MAX_REPEATED_LOGINS,
    MAX_UNKNOWN_LOGINS,
)
from etcd_operator.core.etcd.config import TOKEN_KEY_FILE
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.issuing import generate_key, issue, public_key
from integration.etcd_processes import (
    FAST_ELECTION_OPTIONS,
    NEWEST_ETCD_VERSION,
    VERSIONS,
    LocalEtcd,
    MemberProcess,
    etcd_program,
    free_ports,
    local_etcd,
)
from integration.haproxy_process import Ports, RunningProxy, listen_on, running_proxy
from integration.support import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="HAProxy runs with chroot.")

MEMBER = "127.0.0.11"
KEY, VALUE = "/web/key", "confidential"
ENCODED_KEY, ENCODED_VALUE = (b64encode(text.encode()).decode() for text in (KEY, VALUE))
LOGIN = {"name": "web", "password": "secret"}
REFUSAL = re.compile(
    "permission denied|user name is empty|user (name )?not found|invalid auth token|authentication failed"
)
#: What a member logs by itself on a busy machine, or in its first seconds.
LOAD_OR_STARTUP = re.compile("took too long|slow fdatasync|request stats|trace|heartbeat|version")
#: A token for root without a signature.
FORGED_TOKEN = "eyJhbGciOiJub25lIn0.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6OTl9."
LARGE_VALUE = b"x" * 1_400_000
PUT, AUTHENTICATE = "/etcdserverpb.KV/Put", "/etcdserverpb.Auth/Authenticate"
TOO_MANY = "too many failed logins"
#: The proxy cannot verify the tokens of a user's own `auth-token`.
BOTH_TOKEN_TYPES = pytest.mark.parametrize(
    "extra_options", [{}, pytest.param({"auth-token": "simple"}, marks=pytest.mark.slow)], ids=["signed", "simple"]
)


@dataclass
class Endpoint:
    etcd: LocalEtcd
    proxy: RunningProxy
    url: str

    @property
    def member(self) -> MemberProcess:
        return self.etcd.members["m0"]

    @property
    def tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.etcd.client_ca.cert_pem.decode())
        context.set_alpn_protocols(["h2", "http/1.1"])  # As curl does.
        return context

    def channel(self) -> Any:
        """Return a gRPC channel with a connection of its own."""
        scheme, address = self.url.split("://")
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        if scheme == "http":
            return grpc.aio.insecure_channel(address, options)
        return grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(self.etcd.client_ca.cert_pem), options)

    async def send(self, request_line: str, *headers: str, body: bytes = b"", source: str = "127.0.0.1") -> str:
        """Send an HTTP/1.1 request literally, and return the start of the response."""
        tls = self.tls if self.url.startswith("https") else None
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.proxy.login_port, ssl=tls, local_addr=(source, 0)
        )
        lines = (f"{request_line} HTTP/1.1", "Host: a", f"Content-Length: {len(body)}", *headers, "", "")
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            writer.write("\r\n".join(lines).encode() + body)
            return (await asyncio.wait_for(reader.read(4096), 15)).decode(errors="replace")
        return ""

    async def raft_index(self) -> int:
        return (await self.etcd.client.status(self.etcd.endpoint("m0"))).raft_index

    async def metric(self, pattern: str) -> float:
        """Return the sum of the member's samples whose name and labels match."""
        async with (
            aiohttp.ClientSession() as session,
            session.get(f"http://{MEMBER}:{self.proxy.member_ports.metrics}/metrics") as response,
        ):
            return sum(map(float, re.findall(rf"^{pattern}\S* (\S+)$", await response.text(), re.MULTILINE)))

    async def wait_for_watchers(self, count: int) -> None:
        async def is_reached() -> bool:
            return await self.metric("etcd_debugging_mvcc_watcher_total") == count

        await until(is_reached, every=0.2)

    def failed_logins(self) -> int:
        return self.member.log.read_text().count("invalid authentication was requested")

    async def post(self, path: str, body: Manifest, **headers: str) -> str:
        """Return the first line of the response, or "" if the connection is closed. No header is implied."""
        with contextlib.suppress(aiohttp.ClientConnectionError):
            async with (
                asyncio.timeout(15),
                aiohttp.ClientSession(skip_auto_headers=["Accept"]) as session,
                session.post(f"{self.url}/v3/{path}", json=body, headers=headers, ssl=self.tls) as response,
            ):
                return (await response.content.readline()).decode()
        return ""

    async def log_in(self) -> str:
        """Wait until the endpoint is open, and return a token."""
        async with asyncio.timeout(30):
            while "token" not in (response := await self.post("auth/authenticate", LOGIN)):  # noqa: ASYNC110
                await asyncio.sleep(0.2)
        return str(json.loads(response)["token"])

    async def start_etcdctl(self, *arguments: str, seconds: int) -> asyncio.subprocess.Process:
        flags = (f"--endpoints={self.url}", f"--cacert={self.etcd.tls}/server/ca.crt")
        program = etcd_program(self.etcd.version, "etcdctl")
        return await asyncio.create_subprocess_exec(
            "timeout",
            str(seconds),
            program,
            *flags,
            *arguments,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )

    async def etcdctl(self, *arguments: str) -> tuple[bool, str]:
        """Return whether the command succeeded, and its output."""
        process = await self.start_etcdctl(*arguments, seconds=15)
        output, _ = await process.communicate()
        return process.returncode == 0, output.decode()


async def call(channel: Any, method: str, request: Any, *metadata: tuple[str, str]) -> str:
    """Send a gRPC request, and return "OK", or the code and the message of its error."""
    try:
        await channel.unary_unary(method)(request.SerializeToString(), metadata=metadata, timeout=30)
    except grpc.aio.AioRpcError as error:
        return f"{error.code().name} {error.details()}"
    return "OK"


async def authenticate(channel: Any, password: str = LOGIN["password"]) -> str:
    return await call(channel, AUTHENTICATE, rpc.AuthenticateRequest(name="web", password=password))


@pytest.fixture
def version() -> str:
    return NEWEST_ETCD_VERSION


@pytest.fixture
def transport() -> str:
    return "PlainText"


@pytest.fixture
def http_on_client_port() -> bool:
    return False


@pytest.fixture
def extra_options() -> dict[str, Any]:
    return {}


@pytest.fixture
async def endpoint(
    tmp_path: Path, version: str, transport: str, http_on_client_port: bool, extra_options: dict[str, Any]
) -> AsyncIterator[Endpoint]:
    """An open endpoint. The user `web` may use /web/, which has one key."""
    ports = Ports(*free_ports(3))
    async with local_etcd(tmp_path, version) as etcd:
        (etcd.tls / "token").mkdir()
        token_key = generate_key()
        (etcd.tls / "token" / TOKEN_KEY_FILE).write_bytes(token_key)
        member = etcd.add("m0")
        extra = {"bcrypt-cost": 4, **extra_options}  # The tests log in hundreds of times.
        options = replace(
            FAST_ELECTION_OPTIONS, signs_tokens=True, http_on_client_port=http_on_client_port, extra=extra
        )
        member.write(etcd.tls, initial_cluster=etcd.urls(), state="new", options=options)
        listen_on(member, MEMBER, ports)
        await member.start()
        await etcd.wait_until_healthy()
        for command in (
            f"put {KEY} {VALUE}",
            "user add web:secret",
            "role add web",
            "role grant-permission web --prefix readwrite /web/",
            "user grant-role web web",
        ):
            await etcd.etcdctl(*command.split())
        await etcd.enable_auth()
        leaf = issue(
            etcd.client_ca,
            common_name="",
            ip_addresses=["127.0.0.1"],
            now=datetime.now(UTC),
            lifetime=timedelta(days=1),
            server=True,
            client=True,
        )
        secret = {"ca.crt": etcd.client_ca.cert_pem, "tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem}
        if "auth-token" not in extra_options:
            secret[PUBLIC_KEY_FILE] = public_key(token_key)
        async with running_proxy(tmp_path, ports, accelerated=False, login=(transport, secret)) as proxy:
            await proxy.route_to(MEMBER)
            opened = Endpoint(
                etcd, proxy, f"{'https' if transport == 'TLS' else 'http'}://127.0.0.1:{proxy.login_port}"
            )
            await opened.log_in()
            yield opened


@pytest.mark.merge
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["TLS", "PlainText"])
async def test_one_port_serves_both_protocols_and_a_login_survives_a_restart(endpoint: Endpoint) -> None:
    assert await endpoint.etcdctl("--user=web:secret", "get", KEY) == (True, f"{KEY}\n{VALUE}\n")
    assert "permission denied" in (await endpoint.etcdctl("--user=web:secret", "get", "/other"))[1]
    token = await endpoint.log_in()
    await endpoint.member.stop(signal.SIGTERM)
    await endpoint.member.start()
    await endpoint.log_in()
    assert ENCODED_VALUE in await endpoint.post("kv/range", {"key": ENCODED_KEY}, Authorization=token)


@pytest.mark.merge
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("http_on_client_port", [False, pytest.param(True, marks=pytest.mark.slow)])
async def test_health_checks_leave_nothing_in_the_log_of_a_member(endpoint: Endpoint) -> None:
    log = endpoint.member.log
    earlier = len(log.read_text())
    await asyncio.sleep(3)  # Each backend checks once a second.
    assert [line for line in log.read_text()[earlier:].splitlines() if not LOAD_OR_STARTUP.search(line)] == []


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["TLS", "PlainText"])
@BOTH_TOKEN_TYPES
async def test_caller_without_a_valid_password_is_refused_before_the_raft_log(
    endpoint: Endpoint, tmp_path: Path
) -> None:
    etcd, key = endpoint.etcd, {"key": ENCODED_KEY}
    await endpoint.post("lease/grant", {"ID": 7, "TTL": 600}, Authorization=await endpoint.log_in())
    await etcd.etcdctl("put", KEY, VALUE, "--lease=7")
    revision = (await etcd.client.status(etcd.endpoint("m0"))).revision
    index = await endpoint.raft_index()
    requests: list[tuple[str, Manifest]] = [
        ("kv/range", key),
        ("kv/put", {**key, "prev_kv": True}),
        ("kv/deleterange", {**key, "prev_kv": True}),
        ("kv/txn", {"compare": [key]}),
        ("kv/txn", {"success": [{"request_txn": {"success": [{"request_range": key}, {"request_put": key}]}}]}),
        ("kv/compaction", {"revision": revision}),
        ("watch", {"create_request": {**key, "start_revision": 1}}),
        ("lease/timetolive", {"ID": 7, "keys": True}),
        ("lease/revoke", {"ID": 7}),
        ("lock/lock", {"name": ENCODED_KEY, "lease": 7}),
        ("lock/unlock", key),
        ("election/leader", {"name": b64encode(b"/web").decode()}),
        ("election/campaign", {"name": ENCODED_KEY, "lease": 7}),
        ("maintenance/snapshot", {}),
        ("maintenance/hash", {}),
        ("maintenance/defragment", {}),
        ("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1}),
        ("maintenance/downgrade", {"action": "ENABLE", "version": "3.4"}),
        ("maintenance/transfer-leadership", {"targetID": 1}),
        ("cluster/member/add", {"peerURLs": ["https://127.0.0.1:1"], "isLearner": True}),
        ("auth/user/changepw", {"name": "web", "password": "stolen"}),
        ("auth/disable", {}),
        *((path, {"ID": 8, "TTL": 60}) for path in ("lease/grant", "lease/keepalive", "lease/leases")),
        *((path, {}) for path in ("cluster/member/list", "maintenance/status", "maintenance/alarm", "auth/status")),
        *(("auth/authenticate", {"name": name, "password": ""}) for name in ("web", "root", "")),
    ]
    allowed = []
    for headers in ({}, {"Accept": "*/*"}, {"Authorization": FORGED_TOKEN}):
        for path, body in requests:
            if not REFUSAL.search(response := await endpoint.post(path, body, **headers)):
                allowed.append((path, str(headers), response))
    commands = [f"get {KEY}", f"put {KEY} x", f"del {KEY}", f"watch {KEY} --rev=1", "lease revoke 7", "auth disable"]
    commands += [f"snapshot save {tmp_path}/copy", "defrag", f"compact {revision}", "lease timetolive 7 --keys"]
    commands += [f"--user=web:wrong get {KEY}", f"--user=root:x get {KEY}"]
    results = await asyncio.gather(*(endpoint.etcdctl(*command.split()) for command in commands))
    for command, (has_succeeded, output) in zip(commands, results, strict=True):
        if has_succeeded or not REFUSAL.search(output):
            allowed.append((command, "gRPC", output))
    assert allowed == []
    assert await endpoint.raft_index() == index


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["TLS"])
@pytest.mark.parametrize("http_on_client_port", [False, pytest.param(True, marks=pytest.mark.slow)])
@BOTH_TOKEN_TYPES
async def test_no_header_or_path_brings_an_anonymous_write_into_the_raft_log(endpoint: Endpoint) -> None:
    token = await endpoint.log_in()
    index = await endpoint.raft_index()
    put = rpc.PutRequest(key=KEY.encode(), value=b"x")
    async with endpoint.channel() as channel:
        for name in ("token", "authorization", "grpc-metadata-token", "grpcgateway-authorization"):
            for values in ([], [""], ["", "x"], ["x", ""], ["Bearer "], [FORGED_TOKEN]):
                assert REFUSAL.search(await call(channel, PUT, put, *((name, value) for value in values)))
        for method in (PUT[1:], f"/{PUT}", f"{PUT}?{AUTHENTICATE}", f"{AUTHENTICATE}/../..{PUT}", "/v3/kv/put"):
            assert await call(channel, method, put) != "OK"

    json_body = json.dumps({"key": ENCODED_KEY}).encode()
    grpc_body = bytes(1) + put.ByteSize().to_bytes(4) + put.SerializeToString()
    for headers in (
        [],
        ["Accept: */*"],
        [f"token: {token}"],
        [f"token: {token}", "Content-Type: application/grpc"],
        [f"token: {token}", "Content-Type: application/grpc-web"],
        ["Grpc-Metadata-Token:", "Authorization:"],
        ["Authorization:", "Authorization: x"],
        ["Authorization: é"],
        ["Authorization: x", "Connection: Authorization"],
    ):
        for path in ("/v3/kv/put", "/v3beta/kv/put", "/v3/auth/authenticate/../../kv/put", "/version/../v3/kv/put"):
            await endpoint.send(f"POST {path}", *headers, body=json_body)
    for headers in ([], ["token: x", "Connection: token"], ["Authorization: x", "Connection: Authorization"]):
        await endpoint.send(f"POST {PUT}", "Content-Type: application/grpc", *headers, body=grpc_body)

    upgrade = ["Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Authorization: x"]
    upgrade.append(f"Sec-WebSocket-Key: {b64encode(bytes(16)).decode()}")
    for request_line in ("GET /v3/kv/put", "POST /v3/kv/put", "GET /v3/auth/authenticate", "GET /version"):
        assert not (await endpoint.send(request_line, *upgrade)).startswith("HTTP/1.1 101")
    assert await endpoint.raft_index() == index


@pytest.mark.parametrize("version", VERSIONS)
async def test_only_the_version_and_health_checks_are_public(endpoint: Endpoint) -> None:
    token = await endpoint.log_in()
    index = await endpoint.raft_index()
    for path in ("/version", "/health", "/health?serializable=true", "/livez", "/readyz"):
        assert (await endpoint.send(f"GET {path}")).startswith("HTTP/1.1 200")
    async with endpoint.channel() as channel:
        assert await call(channel, "/grpc.health.v1.Health/Check", rpc.StatusRequest()) == "OK"
    for path in ("/metrics", "/debug/vars", "/debug/pprof/", "/v3/../metrics", "/v2/keys"):
        for method in ("GET", "POST"):
            assert (await endpoint.send(f"{method} {path}", f"Authorization: {token}")).startswith("HTTP/1.1 404")
    assert await endpoint.raft_index() == index


@pytest.mark.merge
@pytest.mark.parametrize("transport", ["TLS"])
async def test_large_request_reaches_a_member_only_with_a_signed_token(endpoint: Endpoint) -> None:
    token = await endpoint.log_in()
    put = rpc.PutRequest(key=KEY.encode(), value=LARGE_VALUE)
    body = {"key": ENCODED_KEY, "value": b64encode(LARGE_VALUE).decode()}
    forged = token[:-10] + "A" * 10
    received = "etcd_network_client_grpc_received_bytes_total"
    async with endpoint.channel() as channel:
        assert await call(channel, PUT, put) == "INVALID_ARGUMENT etcdserver: user name is empty"
        assert await call(channel, PUT, put, ("token", forged)) == "UNAUTHENTICATED etcdserver: invalid auth token"
        assert "too large" in await authenticate(channel, LARGE_VALUE.decode())
        assert "too large" in await call(channel, "/grpc.health.v1.Health/Check", put)
        await endpoint.post("kv/put", body, Authorization=forged)
        await endpoint.post("auth/authenticate", {"name": LARGE_VALUE.decode()})
        assert await endpoint.metric(received) < len(LARGE_VALUE)

        for metadata in (("token", token), ("authorization", token)):
            assert await call(channel, PUT, put, metadata) == "OK"
        assert "header" in await endpoint.post("kv/put", body, Authorization=token)
        response = await rpc.KVStub(channel).Range(rpc.RangeRequest(key=put.key), metadata=[("token", token)])
        assert response.kvs[0].value == LARGE_VALUE
        assert await endpoint.metric(received) > len(LARGE_VALUE)


@pytest.mark.merge
@pytest.mark.parametrize("http_on_client_port", [False, pytest.param(True, marks=pytest.mark.slow)])
async def test_guesses_are_limited_and_known_credentials_still_work(endpoint: Endpoint) -> None:
    async with endpoint.channel() as application, endpoint.channel() as stranger:
        assert await authenticate(application) == "OK"
        answers = await asyncio.gather(*(authenticate(stranger, f"guess {number}") for number in range(200)))
        assert any(TOO_MANY in answer for answer in answers)
        for path in ("v3/auth/authenticate", "v3beta/auth/authenticate", "v3/auth/%61uthenticate"):
            for number in range(20):
                body = json.dumps({"name": f"user {number}"}).encode()
                await endpoint.send(f"POST /{path}", "Authorization: x", body=body)
        assert endpoint.failed_logins() < 2 * MAX_UNKNOWN_LOGINS  # The period may have ended.

    async with endpoint.channel() as reconnected:
        assert await authenticate(reconnected) == "OK"
    assert "token" in await endpoint.post("auth/authenticate", LOGIN)
    other_address = await endpoint.send("POST /v3/auth/authenticate", body=b"{}", source="127.0.0.2")
    assert other_address.startswith("HTTP/1.1 400")


@pytest.mark.merge
async def test_many_workers_log_in_at_once(endpoint: Endpoint) -> None:
    async with endpoint.channel() as channel:
        answers = await asyncio.gather(*(authenticate(channel) for _ in range(2 * MAX_UNKNOWN_LOGINS)))
    assert set(answers) == {"OK"}


@pytest.mark.slow
async def test_flood_of_guesses_does_not_reveal_known_credentials(endpoint: Endpoint) -> None:
    async with endpoint.channel() as application, endpoint.channel() as stranger:
        assert await authenticate(application) == "OK"
        for batch in range(2 * MAX_GUESSES // 200):
            await asyncio.gather(*(authenticate(stranger, f"guess {batch} {number}") for number in range(200)))
        assert TOO_MANY in await authenticate(stranger)
        assert await authenticate(application) == "OK"


@pytest.mark.slow
@pytest.mark.parametrize("http_on_client_port", [False, True])
async def test_outdated_password_is_limited_and_locks_out_no_neighbor(endpoint: Endpoint) -> None:
    async with endpoint.channel() as outdated, endpoint.channel() as updated:
        assert await authenticate(outdated) == "OK"
        await endpoint.etcd.etcdctl("user", "delete", "web")
        await endpoint.etcd.etcdctl("user", "add", "web:new")
        assert "authentication failed" in await authenticate(outdated)
        for _ in range(2 * MAX_GUESSES // 700 + 1):
            await asyncio.gather(*(authenticate(outdated) for _ in range(700)))
        assert endpoint.failed_logins() <= 2 * MAX_REPEATED_LOGINS
        # A client may log in for each request.
        assert Counter([await authenticate(updated, "new") for _ in range(50)]) == {"OK": 50}

        await endpoint.etcd.etcdctl("user", "delete", "web")
        await endpoint.etcd.etcdctl("user", "add", "web:secret")
        await asyncio.sleep(LOGIN_PERIOD_SECONDS)
        assert await authenticate(outdated) == "OK"


@pytest.mark.slow
async def test_write_is_not_repeated_when_its_member_fails(endpoint: Endpoint) -> None:
    """gRPC repeats a request that HAProxy reports as unprocessed, although etcd may have applied it."""
    metadata = ("token", await endpoint.log_in())
    put = rpc.PutRequest(key=KEY.encode())
    options = [("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
    async with grpc.aio.insecure_channel(endpoint.url.removeprefix("http://"), options) as channel:
        assert await call(channel, PUT, put, metadata) == "OK"
        endpoint.member.freeze()
        pending = asyncio.create_task(call(channel, PUT, put, metadata))
        await asyncio.sleep(0.5)
        endpoint.member.kill()
        assert re.fullmatch("UNAVAILABLE .*502.*", await pending)


@pytest.mark.slow
@pytest.mark.parametrize("extra_options", [{"auth-token-ttl": 1}])
async def test_client_learns_that_it_must_log_in_again(endpoint: Endpoint) -> None:
    expired = await endpoint.log_in()
    await asyncio.sleep(2)
    errors: Counter[str] = Counter()
    async with endpoint.channel() as channel:
        for token in [expired, FORGED_TOKEN] * 25:
            errors[await call(channel, PUT, rpc.PutRequest(key=KEY.encode(), value=LARGE_VALUE), ("token", token))] += 1
            renewal = rpc.LeaseStub(channel).LeaseKeepAlive(metadata=[("token", token)], timeout=30)
            if token == expired:  # The proxy refuses the other token before the first message.
                await renewal.write(rpc.LeaseKeepAliveRequest(ID=7))
            errors[f"{(await renewal.code()).name} {await renewal.details()}"] += 1
    assert errors == {"UNAUTHENTICATED etcdserver: invalid auth token": 100}
    for token in (expired, FORGED_TOKEN):
        assert "invalid auth token" in await endpoint.post("kv/put", {"key": ENCODED_KEY}, Authorization=token)


@pytest.mark.slow
@pytest.mark.parametrize("transport", ["TLS"])
@pytest.mark.parametrize("extra_options", [{"auth-token-ttl": 5}])
async def test_go_client_keeps_its_watch_and_lease(endpoint: Endpoint) -> None:
    async def expect_event(value: str) -> None:
        await endpoint.etcd.etcdctl("put", KEY, value)
        assert watch.stdout
        await asyncio.wait_for(watch.stdout.readuntil(f"{KEY}\n{value}\n".encode()), 30)

    await endpoint.post("lease/grant", {"ID": 7, "TTL": 10}, Authorization=await endpoint.log_in())
    watch = await endpoint.start_etcdctl("--user=web:secret", "watch", KEY, seconds=180)
    renewal = await endpoint.start_etcdctl("--user=web:secret", "lease", "keep-alive", "7", seconds=180)
    try:
        await endpoint.wait_for_watchers(1)
        await asyncio.sleep(HALF_CLOSED_SECONDS + 5)
        await expect_event("after the token has expired")

        await endpoint.proxy.close_connections()
        await expect_event("after the proxy has closed the member's connections")
        for how in (signal.SIGKILL, signal.SIGTERM):
            await endpoint.member.stop(how)
            await asyncio.sleep(2)
            await endpoint.member.start()
            await endpoint.etcd.wait_until_healthy()
            await expect_event(f"after {how.name}")
        await asyncio.sleep(12)
        assert renewal.returncode is None
        assert await endpoint.etcd.client.lease_ids(endpoint.etcd.endpoint("m0")) == (7,)
    finally:
        for process in (watch, renewal):
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
            await process.communicate()


@pytest.mark.slow
@pytest.mark.parametrize("transport", ["TLS"])
async def test_idle_watches_last_as_long_as_their_clients(endpoint: Endpoint) -> None:
    token = await endpoint.log_in()
    create = {"create_request": {"key": ENCODED_KEY}}
    async with endpoint.channel() as channel, aiohttp.ClientSession(headers={"Authorization": token}) as session:
        streams = [rpc.WatchStub(channel).Watch(metadata=[("token", token)]) for _ in range(150)]
        async with asyncio.timeout(30):
            for stream in streams:
                await stream.write(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=KEY.encode())))
                assert (await stream.read()).created
        response = await session.post(f"{endpoint.url}/v3/watch", json=create, ssl=endpoint.tls)
        assert b"created" in await response.content.readline()

        await asyncio.sleep(HALF_CLOSED_SECONDS + 5)
        await endpoint.etcd.etcdctl("put", KEY, VALUE)
        assert ENCODED_VALUE.encode() in await response.content.readline()
        assert all([(await stream.read()).events for stream in streams])

        streams[0].cancel()
        response.close()
        await endpoint.wait_for_watchers(len(streams) - 1)
    await endpoint.wait_for_watchers(0)


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("http_on_client_port", [False, True])
async def test_endpoint_is_closed_while_authentication_is_disabled(endpoint: Endpoint) -> None:
    token = await endpoint.log_in()
    put = rpc.PutRequest(key=KEY.encode())
    async with endpoint.channel() as channel:
        watch = rpc.WatchStub(channel).Watch(metadata=[("token", token)])
        await watch.write(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=KEY.encode())))
        assert (await watch.read()).created
        await endpoint.etcd.etcdctl("auth", "disable")
        assert await asyncio.wait_for(watch.code(), 10) != grpc.StatusCode.OK
        assert (await call(channel, PUT, put, ("token", token))).startswith("UNAVAILABLE")

    # HAProxy takes a member that it discovers for healthy until the first check.
    endpoint.proxy.publish(["127.0.0.12"])
    await asyncio.sleep(AUTH_CONFIRMATION_SECONDS + 1)
    endpoint.proxy.publish(["127.0.0.12", MEMBER])
    for _ in range(200):
        response = await endpoint.send("POST /v3/kv/range", f"Authorization: {token}", body=b'{"key": "AA=="}')
        assert response.startswith("HTTP/1.1 503")
        await asyncio.sleep(0.02)
    assert not (await endpoint.etcdctl("get", KEY))[0]

    await endpoint.etcd.etcdctl("auth", "enable")
    await endpoint.log_in()
