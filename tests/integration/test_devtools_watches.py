"""Tests the watches of `hack/bench backup` against a real etcd."""

import asyncio
import re
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from devtools.bench.watches import open_watches
from integration.etcd_processes import MemberProcess, local_etcd, until


def watcher_count(member: MemberProcess) -> int:
    with urllib.request.urlopen(f"http://127.0.0.1:{member.ports[2]}/metrics", timeout=5) as response:
        (count,) = re.findall(r"^etcd_debugging_mvcc_watcher_total (\d+)", response.read().decode(), re.MULTILINE)
    return int(count)


async def test_watches_stay_open_and_return_after_a_restart(tmp_path: Path) -> None:
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1)
        member = etcd.members["m0"]
        with ExitStack() as stack:
            await asyncio.to_thread(stack.enter_context, open_watches([etcd.endpoint("m0")] * 3))
            await etcd.client.put(etcd.endpoint("m0"), b"key", b"value")
            assert watcher_count(member) == 3
            await member.stop()
            await member.start()
            await etcd.wait_until_healthy()
            await until(lambda: watcher_count(member) == 3, within=10)
        await until(lambda: watcher_count(member) == 0, within=10)
