"""Runs the agent's backup programs as processes, against etcd and a store."""

import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from devtools.s3_server import S3Server
from etcd_operator.agent.backup.save import read_tls_identity
from etcd_operator.agent.common.loopback import write_identity
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id
from etcd_operator.core.helper.pod import loopback_tls
from etcd_operator.core.helper.protocol import NAME_VARIABLE, TASK_VARIABLE
from integration.etcd_processes import NEWEST_ETCD_VERSION, LocalEtcd, etcd_program, free_ports

BUCKET = "etcd"
MIB = 1 << 20


@dataclass(frozen=True, kw_only=True, slots=True)
class ProgramResult:
    """Exit code, result file content, and peak memory of a finished program."""

    code: int
    output: dict[str, Any]
    peak_mib: int

    @property
    def done(self) -> dict[str, Any]:
        assert self.code == 0, self.output
        result: dict[str, Any] = self.output["result"]
        return result


def environment(
    store: Mapping[str, Any], name: str, folder: Path, keys: Mapping[str, str], ca: bytes
) -> dict[str, str]:
    """Return the backup container's environment, with its mounted files redirected to `folder`."""
    access = store_access(Store.model_validate(store), name)
    (folder / "ca.crt").write_bytes(ca)
    variables = {
        variable["name"]: str(variable["value"]).replace("/store/ca", str(folder))
        for variable in access.env
        if "value" in variable
    }
    return {**os.environ, **variables, **keys}


async def run(
    program: str,
    environ: Mapping[str, str],
    result: Path,
    *arguments: str,
    python: Sequence[str | Path] = (sys.executable,),
) -> ProgramResult:
    """Run an agent program in a subprocess, as its container does."""
    command = [*python, "-m", "etcd_operator.agent", program, *arguments, f"--result={result}"]
    return await asyncio.to_thread(_run, command, environ, result)


def _run(command: Sequence[str | Path], environ: Mapping[str, str], result: Path) -> ProgramResult:
    done = subprocess.run(
        command, env={**environ, "MALLOC_ARENA_MAX": "2"}, capture_output=True, text=True, check=False
    )
    print(done.stdout, done.stderr)
    peak = re.search(r"peak memory (\d+) MiB", done.stdout)
    assert peak, done.stderr
    return ProgramResult(code=done.returncode, output=json.loads(result.read_text()), peak_mib=int(peak[1]))


async def save_task(etcd: LocalEtcd, name: str, uid: str, *, verify: str, recipients: Sequence[str] = ()) -> str:
    """Write the client certificate files, and return the JSON task of the save program."""
    certificate = etcd.folder / "client"
    certificate.mkdir(exist_ok=True)
    identity = etcd.identity
    assert identity
    for file, content in (("ca.crt", identity.ca), ("tls.crt", identity.cert), ("tls.key", identity.key)):
        (certificate / file).write_bytes(content or b"")
    task = {
        "name": name,
        "backup_uid": uid,
        "cluster": "a",
        "cluster_id": await cluster_id(etcd),
        "endpoints": {member_name: member.client_address for member_name, member in etcd.members.items()},
        "certificate": str(certificate),
        "verify": verify,
        "recipients": recipients,
    }
    return json.dumps(task)


async def cluster_id(etcd: LocalEtcd) -> str:
    for endpoint in etcd.endpoints().values():
        with contextlib.suppress(EtcdError):  # The test may have killed this member.
            return hex_id((await etcd.client.status(endpoint)).cluster_id)
    raise AssertionError("no member runs")


@dataclass(slots=True)
class BackupHarness:
    """Runs the backup programs between one etcd cluster and one bucket."""

    etcd: LocalEtcd
    s3: S3Server
    folder: Path
    verify: str = "Checksum"

    async def environ(self, name: str, uid: str = "uid", **differs: Any) -> dict[str, str]:
        s3_spec = {"bucket": BUCKET, "prefix": "tenant-a/", "endpoint": self.s3.url, "caRef": {"name": "ca"}, **differs}
        environ = environment({"s3": s3_spec}, name, self.folder, self.s3.keys, self.s3.ca.cert_pem)
        return {**environ, TASK_VARIABLE: await save_task(self.etcd, name, uid, verify=self.verify)}

    async def save(self, name: str, **given: Any) -> ProgramResult:
        return await run("save", await self.environ(name, **given), self.folder / "save.json")

    async def fetch(self, name: str, path: Path) -> ProgramResult:
        environ = await self.environ(name)
        return await run("fetch", {**environ, NAME_VARIABLE: name}, self.folder / "fetch.json", str(path))

    def object_path(self, name: str) -> Path:
        return self.s3.data / BUCKET / "tenant-a" / name

    async def write_keys(self, count: int, size: int = 1000) -> None:
        """Write `count` keys, each with a value of `size` random bytes."""
        leader = self.etcd.endpoint(await self.etcd.leader())
        for number in range(count):
            await self.etcd.client.put(leader, f"{number:08}".encode(), os.urandom(size), timeout=20)


def status_of(snapshot: Path, version: str = NEWEST_ETCD_VERSION) -> dict[str, Any]:
    """Return the output of `etcdutl snapshot status`."""
    program = etcd_program(version, "etcdutl")
    result = subprocess.run([program, "snapshot", "status", snapshot, "-w", "json"], capture_output=True, check=True)
    status: dict[str, Any] = json.loads(result.stdout)
    return status


@asynccontextmanager
async def run_restored_etcd(folder: Path, version: str) -> AsyncIterator[Endpoint]:
    """Restore `snapshot.db` and run a standalone etcd on it, as the backup pod does."""
    client, peer = free_ports(2)
    data, url = folder / "restored", f"http://localhost:{peer}"
    member_flags = [f"--data-dir={data}", f"--initial-cluster=default={url}", f"--initial-advertise-peer-urls={url}"]
    program = str(etcd_program(version, "etcdutl"))
    command = [program, "snapshot", "restore", str(folder / "snapshot.db"), *member_flags]
    await asyncio.to_thread(subprocess.run, command, check=True, capture_output=True)
    write_identity(folder / "tls")
    serve = [f"--listen-client-urls=https://127.0.0.1:{client}", f"--advertise-client-urls=https://127.0.0.1:{client}"]
    serve += [f"--listen-peer-urls=http://127.0.0.1:{peer}", "--log-level=error", *loopback_tls(str(folder / "tls"))]
    process = await asyncio.create_subprocess_exec(etcd_program(version), *member_flags, *serve)
    try:
        yield Endpoint(address=f"127.0.0.1:{client}", tls=read_tls_identity(folder / "tls"))
    finally:
        process.kill()
        await process.wait()
