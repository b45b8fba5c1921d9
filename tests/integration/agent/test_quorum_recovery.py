"""Tests that quorum recovery preserves every acknowledged write in the source member's log.

The tests use the recovery pod's configuration file and program with a real etcd of each supported version.
"""

import asyncio
import contextlib
import itertools
import re
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from etcd_operator.agent.datadir.wal import Kind, Log, frame
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.failures import FailureKind, diagnose_exit
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.protobuf import encode_fields
from integration.agent.helpers import start_recovered_member
from integration.etcd_processes import FAST_ELECTION_OPTIONS, VERSIONS, LocalEtcd, MemberProcess, local_etcd, until
from localcluster.versions import PREVIOUS_DEFAULT_ETCD

#: Number of acknowledged writes before the first member is killed, and before the others are killed.
INITIAL_WRITES, TOTAL_WRITES = 100, 300


class Writers:
    """Concurrent clients that write keys and record which writes etcd acknowledged."""

    def __init__(self, opened: LocalEtcd) -> None:
        self._lab = opened
        self._numbers = itertools.count()
        self.acknowledged: set[bytes] = set()

    async def write(self, members: Sequence[str], *, until: int, then_kill: Sequence[str]) -> None:
        """Write through `members`, and kill `then_kill` as soon as `until` writes are acknowledged."""

        async def put(member: str) -> None:
            while len(self.acknowledged) < until:
                key = b"key-%05d" % next(self._numbers)
                with contextlib.suppress(EtcdError):  # An unacknowledged write may be lost.
                    await self._lab.client.put(self._lab.endpoint(member), key, b"value")
                    self.acknowledged.add(key)
                    if len(self.acknowledged) == until:
                        for name in then_kill:
                            self._lab.members[name].kill()

        await asyncio.gather(*(put(member) for member in [*members] * 4))


async def read_keys(etcd: LocalEtcd, member: MemberProcess) -> set[bytes]:
    """Wait until the member serves reads, and return all keys that the test wrote to it."""
    endpoint = Endpoint(address=member.client_address)
    async with asyncio.timeout(30):
        while True:
            try:
                page = await etcd.client.range(endpoint, b"key-", b"key.", limit=10 * TOTAL_WRITES)
                return {pair.key for pair in page.pairs}
            except EtcdError:
                assert member.process is not None
                assert member.process.returncode is None, member.last_log()
                await asyncio.sleep(0.05)


@pytest.mark.merge
@pytest.mark.parametrize("version", VERSIONS)
async def test_intact_member_is_silent_after_a_power_cut_but_has_every_write(tmp_path: Path, version: str) -> None:
    options = replace(FAST_ELECTION_OPTIONS, snapshot_count=20)
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(3, options=options)
        intact = etcd.members[await etcd.leader()]
        old, without_log = (member for member in etcd.members.values() if member is not intact)
        database = old.folder / "i1/member/snap/db"
        old_content = database.read_bytes()
        writers = Writers(etcd)
        await writers.write([intact.name], until=INITIAL_WRITES, then_kill=list(etcd.members))
        for member in etcd.members.values():
            await member.exit_code()
            member.write(etcd.tls, initial_cluster={member.name: member.peer_url}, state="existing", options=options)
        database.write_bytes(old_content)
        shutil.rmtree(without_log.folder / "i1/member/wal")

        await asyncio.gather(*(member.start() for member in etcd.members.values()))
        for member, kind in ((old, FailureKind.CORRUPT), (without_log, FailureKind.BOOTSTRAP_GUARD)):
            code = await member.exit_code()
            assert diagnose_exit(member.last_log(), code).kind == kind
        await until(lambda: intact.log.read_text().count("newRaft") == 2, within=20)
        with pytest.raises(EtcdError) as error:
            await etcd.client.status(etcd.endpoint(intact.name), timeout=3)
        assert error.value.kind == ErrorKind.TIMEOUT
        await intact.stop()
        recovered = await start_recovered_member(etcd, intact, "recovered")
        assert await read_keys(etcd, recovered) >= writers.acknowledged


@pytest.mark.merge
@pytest.mark.parametrize("version", VERSIONS)
async def test_recovery_preserves_acknowledged_writes_in_the_source_log(tmp_path: Path, version: str) -> None:
    """With two of three members left, a write is acknowledged only after both have it."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(3)
        leader, writers = await etcd.leader(), Writers(etcd)
        lost, *left = sorted(etcd.members, key=lambda name: name == leader)
        await writers.write([lost, *left], until=INITIAL_WRITES, then_kill=[lost])
        await writers.write(left, until=TOTAL_WRITES, then_kill=left)
        for name in (lost, *left):
            member = etcd.members[name]
            await member.exit_code()
            (log,) = (member.folder / "i1/member/wal").glob("*.wal")
            logged_keys = writers.acknowledged & set(re.findall(rb"key-\d{5}", log.read_bytes()))
            assert name == lost or logged_keys == writers.acknowledged
            copy = await start_recovered_member(etcd, member, f"{name}-alone")
            assert logged_keys - await read_keys(etcd, copy) == set()
            await copy.stop()


@pytest.mark.parametrize("version", VERSIONS)
async def test_recovery_tolerates_uncommitted_self_removal_and_a_torn_write(tmp_path: Path, version: str) -> None:
    """Committing the removal would stop the member permanently, and the removal was never acknowledged."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1)
        member = etcd.members["m0"]
        await Writers(etcd).write(["m0"], until=INITIAL_WRITES, then_kill=["m0"])
        await member.exit_code()
        (path,) = (member.folder / "i1/member/wal").glob("*.wal")
        with path.open("r+b") as segment:
            log = Log()
            log.read(segment, path.stat().st_size, last=True)
            segment.seek(log.offset)
            change = encode_fields({1: 7, 2: 1, 3: log.member})
            removal = frame(Kind.ENTRY, encode_fields({1: 1, 2: log.term, 3: log.index + 1, 4: change}), log.crc)
            segment.write(removal + frame(Kind.ENTRY, b"torn" * 1000, 0)[:1000])
        copy = await start_recovered_member(etcd, member, "alone")
        assert len(await read_keys(etcd, copy)) >= INITIAL_WRITES


@pytest.mark.merge
@pytest.mark.parametrize("version", [*VERSIONS, pytest.param(PREVIOUS_DEFAULT_ETCD, marks=pytest.mark.slow)])
async def test_recovery_keeps_the_writes_of_a_database_that_is_ahead_of_its_log(tmp_path: Path, version: str) -> None:
    """A follower can apply entries before it has saved them. A crash then leaves them only in the database."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(3)
        leader, writers = await etcd.leader(), Writers(etcd)
        survivor = next(member for member in etcd.members.values() if member.name != leader)
        await writers.write([survivor.name], until=INITIAL_WRITES, then_kill=[])
        (log,) = (survivor.folder / "i1/member/wal").glob("*.wal")
        shorter_log = log.read_bytes()
        await writers.write([survivor.name], until=TOTAL_WRITES, then_kill=[])
        await etcd.client.defragment(etcd.endpoint(survivor.name), timeout=30)  # This commits the database.
        await survivor.stop()
        log.write_bytes(shorter_log)

        recovered = await start_recovered_member(etcd, survivor, "recovered")
        assert await read_keys(etcd, recovered) >= writers.acknowledged
        await etcd.client.put(Endpoint(address=recovered.client_address), b"key-new", b"value")
        await recovered.stop()
        copy = await start_recovered_member(etcd, recovered, "copy")  # As for the revision bump.
        assert await read_keys(etcd, copy) >= {*writers.acknowledged, b"key-new"}
