"""Runs the real HAProxy with the generated configuration. It discovers the members through a real CoreDNS.

Free ports replace the standard ones. As pods do, the members have their own addresses and share their port numbers.
"""

import asyncio
import contextlib
import csv
import os
import re
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import aiohttp

from etcd_operator.api.units import Duration
from etcd_operator.controllers.cluster.execute.proxy_drain import Proxies
from etcd_operator.controllers.cluster.resources import haproxy
from etcd_operator.controllers.cluster.resources.login_filter import LOGIN_SCRIPT, LOGIN_SCRIPT_FILE, TOKEN_PUBLIC_KEY
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT, METRICS_PORT, Names
from integration.etcd_processes import MemberProcess, free_ports
from integration.support import until
from localcluster.build import artifacts, programs
from localcluster.build.haproxy import PROGRAM
from localcluster.progress import Progress

NAMES = Names(name="a", namespace="ns", domain="cluster.local")
#: No timer of a connection is longer than this in an accelerated proxy.
MAX_TIMER_SECONDS = 4
_ACCELERATION = 30


class Ports(NamedTuple):
    client: int
    http: int
    metrics: int


def listen_on(member: MemberProcess, address: str, ports: Ports) -> None:
    """Add listeners on the member's own address to its configuration."""
    file = member.folder / "etcd.yaml"
    config = file.read_text()
    http_setting = "client-http" if "listen-client-http-urls" in config else "client"
    for setting, port in zip(("client", http_setting, "metrics"), ports, strict=True):
        config = re.sub(rf'(listen-{setting}-urls: "(https?)://[^"]+)', rf"\1,\2://{address}:{port}", config)
    file.write_text(config)


def copy_image(folder: Path) -> Path:
    """Return a new directory in `folder` with the file system of the HAProxy image."""
    root = folder / "root"
    subprocess.run(["cp", "--archive", artifacts.ensure_haproxy_root(Progress()), root], check=True)
    return root


def _accelerate(config: str) -> str:
    """Shorten every long timer of the client ports, so that seconds show what would happen after hours."""

    def shorten(match: re.Match[str]) -> str:
        seconds = Duration(match[2]).total_seconds()
        if seconds <= MAX_TIMER_SECONDS:
            return match[0]
        return f"{match[1]} {min(max(1, round(seconds / _ACCELERATION)), MAX_TIMER_SECONDS)}s"

    client_ports, separator, stats = config.partition("frontend stats")
    return re.sub(r"(timeout [a-z-]+|tcpka-idle|tcpka-intvl|tcp-ut) (\d\w+)", shorten, client_ports) + separator + stats


@dataclass
class RunningProxy:
    """A proxy that listens on `ports` of 127.0.0.1. Its `metrics` port serves the statistics."""

    zone_file: Path
    member_ports: Ports
    ports: Ports = field(default_factory=lambda: Ports(*free_ports(3)))
    login_port: int = field(default_factory=lambda: free_ports(1)[0])
    _zone_serial: int = 0

    @property
    def admin(self) -> Proxies:
        """The operator's view of this proxy."""
        url = f"http://127.0.0.1:{self.ports.metrics}{haproxy.STATS_PATH}"
        return Proxies((url,), f"Basic {b64encode(b'user:password').decode()}")

    def publish(self, addresses: Collection[str]) -> None:
        """Set the addresses of the headless Service."""
        self._zone_serial += 1
        records = [f"$ORIGIN {NAMES.members_domain}.", f"@ 1 IN SOA dns admin {self._zone_serial} 60 60 60 1"]
        for address in addresses:
            host = address.replace(".", "-")
            records.append(f"{host} 1 IN A {address}")
            records.append(f"_client._tcp 1 IN SRV 0 50 {self.member_ports.client} {host}")
            records.append(f"_http._tcp 1 IN SRV 0 50 {self.member_ports.http} {host}")
        draft = self.zone_file.with_suffix(".draft")
        draft.write_text("\n".join(records) + "\n")
        draft.replace(self.zone_file)

    async def route_to(self, *addresses: str) -> None:
        """Publish these members, and wait until all backends use exactly them."""
        self.publish(addresses)

        async def is_routed() -> bool:
            with contextlib.suppress(aiohttp.ClientConnectionError):
                slots = await self._servers()
                wanted = sorted([(address, "UP") for address in addresses] * len({row["pxname"] for row in slots}))
                servers = [row for row in slots if not row["status"].startswith("MAINT")]
                return sorted((row["addr"].partition(":")[0], row["status"]) for row in servers) == wanted
            return False

        await until(is_routed, seconds=60, every=0.2)

    async def open_connections(self) -> set[tuple[str, str]]:
        """Return the backend and the slot of each server that has connections."""
        return {(row["pxname"], row["svname"]) for row in await self._servers() if row["scur"] != "0"}

    async def count(self, column: str) -> int:
        """Return the number of connections to members: `scur` for the open ones, and `stot` for all since the start."""
        return sum(int(row[column]) for row in await self._servers())

    async def close_connections(self) -> None:
        """Close all connections to members, as the operator does before a defragmentation."""
        async with aiohttp.ClientSession(headers={"Authorization": self.admin.authorization}) as session:
            for backend, slot in await self.open_connections():
                command = {"s": slot, "action": "shutdown", "b": backend}
                async with session.post(self.admin.stats_urls[0], data=command, allow_redirects=False) as response:
                    assert response.headers["Location"].endswith("DONE")

    async def _servers(self) -> list[dict[str, str]]:
        async with (
            aiohttp.ClientSession(headers={"Authorization": self.admin.authorization}) as session,
            session.get(f"{self.admin.stats_urls[0]};csv") as response,
        ):
            rows = csv.DictReader((await response.text()).removeprefix("# ").splitlines())
        return [row for row in rows if row["svname"].startswith("member")]


@contextlib.asynccontextmanager
async def running_proxy(
    folder: Path, member_ports: Ports, *, accelerated: bool = True, login: tuple[str, Mapping[str, bytes]] | None = None
) -> AsyncIterator[RunningProxy]:
    """Yield a proxy without members. It requires root. `login` is the transport and the Secret for password logins."""
    proxy = RunningProxy(folder / "zone", member_ports)
    proxy.publish(())
    (dns_port,) = free_ports(1)
    zone = f"file {proxy.zone_file} {NAMES.members_domain} {{\nreload 200ms\n}}"
    (folder / "Corefile").write_text(f".:{dns_port} {{\nbind 127.0.0.1\n{zone}\n}}\n")

    config = haproxy.haproxy_config(NAMES).replace("parse-resolv-conf", f"nameserver dns 127.0.0.1:{dns_port}")
    config = config.replace(f"port {METRICS_PORT}", f"port {member_ports.metrics}")
    config = config.replace(f"port {CLIENT_PORT} ", f"port {member_ports.client} ")
    config = config.replace(f":{haproxy.LOGIN_PORT}", f":{proxy.login_port}")
    for standard, free in zip((CLIENT_PORT, HTTP_PORT, haproxy.STATS_PORT), proxy.ports, strict=True):
        config = re.sub(rf":{standard}\b", f":{free}", config)
    root = copy_image(folder)
    (root / "haproxy.cfg").write_text(_accelerate(config) if accelerated else config)
    environment = {haproxy.POD_IP: "127.0.0.9", haproxy.POD_IPS: "127.0.0.9", "PATH": os.environ["PATH"]}
    environment |= {haproxy.STATS_USER: "user", haproxy.STATS_PASSWORD: "password"}
    if login:
        environment[haproxy.LOGIN_TRANSPORT], secret = login
        mount = root / haproxy.LOGIN_FOLDER.lstrip("/")
        mount.mkdir()
        (root / LOGIN_SCRIPT_FILE).write_text(LOGIN_SCRIPT)
        for key, content in secret.items():
            (mount / haproxy.LOGIN_FILES[key]).write_bytes(content)
        if haproxy.PUBLIC_KEY_FILE in secret:
            environment[TOKEN_PUBLIC_KEY] = f"{haproxy.LOGIN_FOLDER}/{haproxy.PUBLIC_KEY_FILE}"

    commands: list[list[str | Path]] = [
        [programs.coredns(Progress()), "-quiet", "-conf", folder / "Corefile"],
        ["chroot", root, PROGRAM, "-f", "/haproxy.cfg"],
    ]
    async with contextlib.AsyncExitStack() as cleanup:
        for command in commands:
            process = await asyncio.create_subprocess_exec(*command, env=environment)
            cleanup.push_async_callback(process.wait)
            cleanup.callback(process.kill)
        yield proxy
