"""Runs an etcd that the operator does not manage, and saves the files that a user would import."""

import asyncio
import json
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Alarm, AlarmKind, Endpoint
from integration.etcd_processes import etcd_program, free_ports

#: Enough for branch pages. `greeting`, `leased` and `large` exist in addition.
NUMBERED_KEYS = 300
KEY_COUNT = NUMBERED_KEYS + 3
PASSWORD = "secret"


@dataclass(frozen=True, kw_only=True)
class SavedEtcd:
    """The files of a stopped etcd, and its `etcdctl endpoint status` at the time of the snapshot."""

    snapshot: Path
    member_file: Path
    status: dict[str, Any]
    lease: str


async def output_of(*command: str | Path) -> str:
    """Run a command and return its output. It must succeed."""
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    output, errors = await asyncio.wait_for(process.communicate(), 60)
    assert process.returncode == 0, errors.decode()
    return output.decode()


async def save_source_etcd(folder: Path, version: str) -> SavedEtcd:
    """Save an etcd with history, a lease, authentication, the user `app`, and alarms for member 0 and for itself."""
    client_url, peer_url = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    endpoint = Endpoint(address=client_url.removeprefix("http://"))
    flags = [
        f"--data-dir={folder / 'data'}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--initial-cluster=default={peer_url}",
        "--heartbeat-interval=20",
        "--election-timeout=100",
        "--bcrypt-cost=4",
    ]

    async def etcdctl(*arguments: str) -> str:
        return await output_of(etcd_program(version, "etcdctl"), f"--endpoints={client_url}", *arguments)

    with (folder / "log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(etcd_program(version), *flags, stdout=log, stderr=log)
    try:
        async with EtcdClient() as client:
            await _write_keys(client, endpoint)
            await etcdctl("del", "--prefix", "deleted/")
            await etcdctl("compact", "--physical", str(NUMBERED_KEYS))
            lease = (await etcdctl("lease", "grant", "3600")).split()[1]
            await etcdctl("put", f"--lease={lease}", "leased", "yes")
            await etcdctl("role", "add", "reader")
            await etcdctl("role", "grant-permission", "reader", "read", "greeting")
            for user, role in (("root", "root"), ("app", "reader")):
                await etcdctl("user", "add", f"{user}:{PASSWORD}")
                await etcdctl("user", "grant-role", user, role)
            own_id = (await client.status(endpoint)).member_id
            for member_id, kind in ((0, AlarmKind.NOSPACE), (own_id, AlarmKind.NOSPACE), (0, AlarmKind.CORRUPT)):
                await client.raise_alarm(endpoint, Alarm(member_id=member_id, kind=kind))
        await etcdctl("auth", "enable")
        await etcdctl(f"--user=root:{PASSWORD}", "snapshot", "save", str(folder / "snapshot.db"))
        (report,) = json.loads(await etcdctl(f"--user=root:{PASSWORD}", "endpoint", "status", "--write-out=json"))
    finally:
        process.terminate()
        await process.wait()
    shutil.copy(folder / "data/member/snap/db", folder / "db")
    return SavedEtcd(snapshot=folder / "snapshot.db", member_file=folder / "db", status=report["Status"], lease=lease)


async def _write_keys(client: EtcdClient, endpoint: Endpoint) -> None:
    async with asyncio.timeout(30):
        while True:
            try:
                await client.put(endpoint, b"greeting", b"overwritten")
                break
            except EtcdError:
                await asyncio.sleep(0.05)
    for prefix in ("key", "deleted"):
        keys = (f"{prefix}/{number}".encode() for number in range(NUMBERED_KEYS))
        await asyncio.gather(*(client.put(endpoint, key, b"x" * 200) for key in keys))
    await client.put(endpoint, b"large", os.urandom(1_000_000))
    await client.put(endpoint, b"greeting", b"imported")
