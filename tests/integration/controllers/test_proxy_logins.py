"""The endpoint for password logins, with the real HAProxy in front of a real member."""

import asyncio
import contextlib
import json
import os
import re
import signal
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aiohttp
import pytest

from etcd_operator.controllers.cluster.resources.haproxy import AUTH_CONFIRMATION_SECONDS
from etcd_operator.core.etcd.config import TOKEN_KEY_FILE
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.issuing import generate_key, issue
from integration.etcd_processes import (
    FAST_ELECTION_OPTIONS,
    NEWEST_ETCD_VERSION,
    VERSIONS,
    LocalEtcd,
    etcd_program,
    free_ports,
    local_etcd,
)
from integration.haproxy_process import Ports, RunningProxy, listen_on, running_proxy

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


@dataclass
class Endpoint:
    etcd: LocalEtcd
    proxy: RunningProxy
    url: str

    async def post(self, path: str, body: Manifest, **headers: str) -> str:
        """Return the first line of the response, or "" if the connection is closed. No header is implied."""
        tls = ssl.create_default_context(cadata=self.etcd.client_ca.cert_pem.decode())
        tls.set_alpn_protocols(["h2", "http/1.1"])  # As curl does.
        with contextlib.suppress(aiohttp.ClientConnectionError):
            async with (
                asyncio.timeout(15),
                aiohttp.ClientSession(skip_auto_headers=["Accept"]) as session,
                session.post(f"{self.url}/v3/{path}", json=body, headers=headers, ssl=tls) as response,
            ):
                return (await response.content.readline()).decode()
        return ""

    async def log_in(self) -> str:
        """Wait until the endpoint is open, and return a token."""
        async with asyncio.timeout(30):
            while "token" not in (response := await self.post("auth/authenticate", LOGIN)):  # noqa: ASYNC110
                await asyncio.sleep(0.2)
        return str(json.loads(response)["token"])

    async def etcdctl(self, *arguments: str) -> tuple[bool, str]:
        """Return whether the command succeeded, and its output."""
        flags = (f"--endpoints={self.url}", f"--cacert={self.etcd.tls}/server/ca.crt")
        program = etcd_program(self.etcd.version, "etcdctl")
        process = await asyncio.create_subprocess_exec(
            "timeout",
            "15",
            program,
            *flags,
            *arguments,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        return process.returncode == 0, output.decode()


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
async def endpoint(tmp_path: Path, version: str, transport: str, http_on_client_port: bool) -> AsyncIterator[Endpoint]:
    """An open endpoint. The user `web` may use /web/, which has one key."""
    ports = Ports(*free_ports(3))
    async with local_etcd(tmp_path, version) as etcd:
        (etcd.tls / "token").mkdir()
        (etcd.tls / "token" / TOKEN_KEY_FILE).write_bytes(generate_key())
        member = etcd.add("m0")
        options = replace(FAST_ELECTION_OPTIONS, signs_tokens=True, http_on_client_port=http_on_client_port)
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
        async with running_proxy(tmp_path, ports, accelerated=False, login=(transport, secret)) as proxy:
            await proxy.route_to(MEMBER)
            opened = Endpoint(
                etcd, proxy, f"{'https' if transport == 'TLS' else 'http'}://127.0.0.1:{proxy.login_port}"
            )
            await opened.log_in()
            yield opened


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["TLS", "PlainText"])
async def test_one_port_serves_both_protocols_and_a_login_survives_a_restart(endpoint: Endpoint) -> None:
    assert await endpoint.etcdctl("--user=web:secret", "get", KEY) == (True, f"{KEY}\n{VALUE}\n")
    assert "permission denied" in (await endpoint.etcdctl("--user=web:secret", "get", "/other"))[1]
    token = await endpoint.log_in()
    member = endpoint.etcd.members["m0"]
    await member.stop(signal.SIGTERM)
    await member.start()
    await endpoint.log_in()
    assert ENCODED_VALUE in await endpoint.post("kv/range", {"key": ENCODED_KEY}, Authorization=token)


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("http_on_client_port", [False, pytest.param(True, marks=pytest.mark.slow)])
async def test_health_checks_leave_nothing_in_the_log_of_a_member(endpoint: Endpoint) -> None:
    log = endpoint.etcd.members["m0"].log
    earlier = len(log.read_text())
    await asyncio.sleep(3)  # Each backend checks once a second.
    assert [line for line in log.read_text()[earlier:].splitlines() if not LOAD_OR_STARTUP.search(line)] == []


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["TLS", "PlainText"])
async def test_caller_without_a_valid_password_reads_and_writes_no_key(endpoint: Endpoint, tmp_path: Path) -> None:
    etcd, key = endpoint.etcd, {"key": ENCODED_KEY}
    await endpoint.post("lease/grant", {"ID": 7, "TTL": 600}, Authorization=await endpoint.log_in())
    await etcd.etcdctl("put", KEY, VALUE, "--lease=7")
    revision = (await etcd.client.status(etcd.endpoint("m0"))).revision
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
    assert (await etcd.client.status(etcd.endpoint("m0"))).revision == revision


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_anonymous_caller_can_do_what_the_security_policy_lists(endpoint: Endpoint) -> None:
    requests: dict[str, Manifest] = {
        "cluster/member/list": {},
        "maintenance/status": {},
        "maintenance/alarm": {},
        "auth/status": {},
        "lease/grant": {"ID": 8, "TTL": 60},
        "lease/leases": {},
        "lease/keepalive": {"ID": 8},
        "lease/timetolive": {"ID": 8},
        "lease/revoke": {"ID": 8},
    }
    refused = {path for path, body in requests.items() if '"header"' not in await endpoint.post(path, body)}
    assert refused == (set() if endpoint.etcd.version.startswith("3.7") else {"auth/status"})


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("http_on_client_port", [False, True])
async def test_endpoint_is_closed_while_authentication_is_disabled(endpoint: Endpoint) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", endpoint.proxy.login_port)
    writer.write(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    assert b"200 OK" in await reader.readline()
    await endpoint.etcd.etcdctl("auth", "disable")
    with contextlib.suppress(ConnectionResetError), contextlib.closing(writer):
        await asyncio.wait_for(reader.read(), 10)

    # HAProxy takes a member that it discovers for healthy until the first check.
    endpoint.proxy.publish(["127.0.0.12"])
    await asyncio.sleep(AUTH_CONFIRMATION_SECONDS + 1)
    endpoint.proxy.publish(["127.0.0.12", MEMBER])
    for _ in range(200):
        assert await endpoint.post("kv/range", {"key": ENCODED_KEY}) == ""
        await asyncio.sleep(0.02)
    assert not (await endpoint.etcdctl("get", KEY))[0]

    await endpoint.etcd.etcdctl("auth", "enable")
    await endpoint.log_in()
