"""Tests the recording clients and the checker against three real members."""

import asyncio
import shutil
import time
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from pathlib import Path

import pytest

from integration.etcd_processes import LocalEtcd, local_etcd
from linearizability import checker
from linearizability.checker import Verdict
from linearizability.clients import Answer, Clients, KeyClient
from linearizability.history import Kind, Operation, Recorder
from localcluster.progress import Progress

pytestmark = pytest.mark.merge


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[LocalEtcd]:
    async with local_etcd(tmp_path) as opened:
        await opened.bootstrap(3)
        yield opened


def check_recorded_history(folder: Path) -> Verdict:
    return checker.check_history(checker.program(Progress()), folder / "history.jsonl", html_dir=folder)


async def test_history_is_linearizable_when_members_hang_and_restart(three: LocalEtcd, tmp_path: Path) -> None:
    endpoints = three.endpoints()
    with Recorder(path=tmp_path / "history.jsonl") as recorder:
        clients = Clients(endpoints=lambda: endpoints, recorder=recorder, seed="1", pace=0.01)
        with clients:
            for _ in range(2):
                await asyncio.sleep(1)  # Let the clients run. There is no condition to wait for.
                leader = three.members[await three.leader()]
                leader.freeze()
                await asyncio.sleep(1.5)
                leader.thaw()
                await three.wait_until_healthy()
                follower = min(set(three.members) - {await three.leader()})
                await three.members[follower].stop()
                await three.members[follower].start()
                await three.wait_until_healthy()
        failed_reads = await asyncio.to_thread(clients.read_all)
    verdict = check_recorded_history(tmp_path)
    assert verdict.linearizable, verdict
    assert not failed_reads
    counts = recorder.counts
    assert all(counts[kind, "done"] > 100 for kind in ("put", "get", "cas")), str(recorder)
    assert counts["cas", "differs"] > 5, str(recorder)
    assert counts["put", "unknown"] + counts["cas", "unknown"] > 5, str(recorder)
    assert verdict.operations >= recorder.acknowledged > 500
    assert verdict.unknown == counts["put", "unknown"] + counts["cas", "unknown"]


async def test_key_client_returns_stored_values_and_revisions(three: LocalEtcd) -> None:
    endpoint = three.endpoint("m0")
    async with aclosing(KeyClient()) as client:
        assert (await client.read(endpoint, "k")).found is None
        create_response = await client.swap(endpoint, "k", None, "a")
        assert create_response == Answer(revision=create_response.revision)
        assert await client.read(endpoint, "k") == Answer(
            revision=create_response.revision, found="a", modified=create_response.revision
        )
        failed_swap = await client.swap(endpoint, "k", "x", "b")
        assert failed_swap == Answer(
            revision=create_response.revision, swapped=False, found="a", modified=create_response.revision
        )
        assert (await client.swap(endpoint, "k", None, "b")).swapped is False
        assert (await client.swap(endpoint, "k", "a", "b")).revision == create_response.revision + 1
        assert (await client.write(endpoint, "k", "c")).revision == create_response.revision + 2
        assert (await client.read(endpoint, "k")).found == "c"


async def test_lost_write_is_detected(three: LocalEtcd, tmp_path: Path) -> None:
    """Revert all disks to an earlier state, as a virtual machine snapshot would. etcd does not detect this."""
    endpoint = three.endpoint("m0")

    async def stop_all(then: Callable[[Path, Path], object]) -> None:
        await asyncio.gather(*(member.stop() for member in three.members.values()))
        for member in three.members.values():
            then(member.folder / "i1", tmp_path / f"{member.name}-kept")
        await asyncio.gather(*(member.start() for member in three.members.values()))
        await three.wait_until_healthy()

    def put_back(folder: Path, backup: Path) -> None:
        shutil.rmtree(folder)
        shutil.copytree(backup, folder)

    with Recorder(path=tmp_path / "history.jsonl") as recorder:
        async with aclosing(KeyClient()) as client:
            for value, then in (("old", shutil.copytree), ("new", put_back)):
                call = time.monotonic_ns()
                response = await client.write(endpoint, "k", value)
                recorder.record(completed_operation("put", call, response, value=value))
                await stop_all(then)
            call = time.monotonic_ns()
            read_response = await client.read(endpoint, "k")
            recorder.record(completed_operation("get", call, read_response))
    assert read_response.found == "old"
    verdict = check_recorded_history(tmp_path)
    assert verdict.verdict == "NotLinearizable"
    assert len(verdict.reasons) == 2  # One for the key and one for the decreased revision.


def completed_operation(kind: Kind, call: int, response: Answer, value: str = "") -> Operation:
    """Build an operation that has just succeeded."""
    return Operation(
        client=0,
        kind=kind,
        key="k",
        outcome="done",
        call=call,
        returned=time.monotonic_ns(),
        value=value,
        found=response.found,
        revision=response.revision,
        modified=response.modified,
    )
