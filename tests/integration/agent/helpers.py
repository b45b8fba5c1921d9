"""Certificates and etcd members for the tests of the agent."""

import asyncio
import os
import shutil
import sys
import urllib.request
from dataclasses import replace
from pathlib import Path

from etcd_operator.controllers.cluster.operations.recovery.recovery_pod import recovery_pod
from etcd_operator.controllers.cluster.resources.records import Recovery
from etcd_operator.core.etcd.config import recovery_file
from integration.etcd_processes import FAST_ELECTION_OPTIONS, LocalEtcd, MemberProcess
from support.builders import NAMES, make_applied


def certificate(etcd: LocalEtcd) -> dict[str, bytes]:
    identity = etcd.identity
    assert identity
    assert identity.cert
    assert identity.key
    return {"ca.crt": identity.ca, "tls.crt": identity.cert, "tls.key": identity.key}


async def commit(directory: Path) -> None:
    """Run the recovery pod's init container program on a data directory."""
    pod = recovery_pod(
        make_applied(),
        Recovery(quorum_lost_at="", confirmed_id="loss", member="a-0", phase="ForcingNewCluster", revision=0),
        "operator:1",
    )
    (container,) = pod["spec"]["initContainers"]
    python, *words, data_dir = container["command"]
    assert (python, data_dir) == ("python3", NAMES.data_directory("first"))
    process = await asyncio.create_subprocess_exec(
        sys.executable, *words, directory, f"--result={directory.parent / 'result'}", env=os.environ
    )
    assert await process.wait() == 0


async def start_recovered_member(etcd: LocalEtcd, member: MemberProcess, name: str) -> MemberProcess:
    """Start a single-member cluster on a copy of the member's data."""
    folder = etcd.folder / name
    shutil.copytree(member.folder / "i1", folder / "i1")
    copy = etcd.members[name] = replace(member, name=name, folder=folder, process=None)
    await commit(folder / "i1")
    text = recovery_file(
        name=member.name,
        data_dir="/var/lib/etcd/i1",
        version=member.version,
        peer_url=member.peer_url,
        client_url=member.client_url,
        token="lab-i1",
        options=FAST_ELECTION_OPTIONS,
    )
    for port, real in zip((2379, 2380, 2381), member.ports, strict=False):
        text = text.replace(f".0.1:{port}", f".0.1:{real}").replace(f"0.0.0.0:{port}", f"127.0.0.1:{real}")
    (folder / "etcd.yaml").write_text(text.replace("/var/lib/etcd", str(folder)))
    await copy.start()
    return copy


async def wait_for_startup_probe(command: list[str], path: str) -> None:
    """Poll `path` on the command's metrics URL until it succeeds, like the sidecar's startup probe."""
    (url,) = (word.partition("=")[2] for word in command if word.startswith("--listen-metrics-urls="))
    async with asyncio.timeout(30):
        while True:
            try:
                with await asyncio.to_thread(urllib.request.urlopen, f"{url}{path}", timeout=2):
                    return
            except OSError:
                await asyncio.sleep(0.05)
